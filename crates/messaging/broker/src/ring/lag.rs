//! Messages that cursors have missed since they fell behind.

use std::collections::VecDeque;

use bellwether_message::planted::{Planted, is_planted};

use super::{Ring, insert};
use crate::delivery::{Delivery, EpochEnded, Gap, GapCause};

/// Messages missed by the cursors that fell behind at the same item.
#[derive(Debug)]
pub(super) struct Lag {
    /// Number of these cursors that have not read the gaps yet.
    cursors: usize,
    feeds: Vec<Missed>,
}

/// Messages missed of one feed.
#[derive(Debug, Clone)]
pub(super) struct Missed {
    gap: Gap,
    ended: Option<EpochEnded>,
}

impl Ring {
    /// Marks the rearmost cursors as lagging, because the first item, which they have not read, is dropped.
    pub(super) fn fall_behind(&mut self) {
        let cursors = self.rearmost.cursors;
        let lag = Lag {
            cursors,
            feeds: Vec::new(),
        };
        let lag = insert(&mut self.held.lags, lag) as u32;
        for cursor in self.cursors.iter_mut().flatten() {
            if cursor.keeps_up() && cursor.position <= self.start {
                cursor.lag = Some(lag);
            }
        }
        self.held.lagging += cursors;
        self.find_rearmost(self.start);
    }

    /// Appends what a cursor with this lag has missed to `out`: a gap for each feed, and its end. The cursor no longer
    /// lags.
    pub(super) fn report_missed(&mut self, lag: u32, cause: GapCause, out: &mut VecDeque<Delivery>) {
        for mut missed in self.leave_lag(lag) {
            missed.gap.count += u64::from(is_planted(Planted::GapCountOff));
            if missed.gap.count > 0 {
                out.push_back(Delivery::Gap(Gap { cause, ..missed.gap }));
            }
            if let Some(ended) = missed.ended {
                out.push_back(Delivery::EpochEnded(ended));
            }
        }
    }

    /// Takes one cursor out of a lag, which is dropped with the last one.
    pub(super) fn leave_lag(&mut self, index: u32) -> Vec<Missed> {
        self.held.lagging -= 1;
        let Some(slot) = self.held.lags.get_mut(index as usize) else {
            return Vec::new();
        };
        match slot {
            Some(lag) if lag.cursors > 1 => {
                lag.cursors -= 1;
                lag.feeds.clone()
            }
            _ => slot.take().map(|lag| lag.feeds).unwrap_or_default(),
        }
    }
}

impl Lag {
    /// Records that the cursors have missed an item.
    pub(super) fn miss(&mut self, item: &Delivery) {
        let (source, instance, first, last, count, exact, ended) = match item {
            Delivery::Message(envelope) => {
                let seq = envelope.seq();
                (envelope.source(), envelope.instance(), seq, seq, 1, true, None)
            }
            Delivery::Gap(gap) => (
                &gap.source,
                gap.instance,
                gap.first,
                gap.last,
                gap.count,
                gap.exact,
                None,
            ),
            Delivery::EpochEnded(ended) => {
                let seq = ended.last_seq;
                (&ended.source, ended.instance, seq, seq, 0, true, Some(ended))
            }
            // Never in a ring: a replay ends before its subscription begins to read.
            Delivery::Live(_) => return,
        };
        let known = self.feeds.iter_mut().find(|missed| missed.gap.source == *source);
        match known {
            Some(missed) => {
                // The gaps of a queue group may overlap, and may be about earlier messages.
                if missed.gap.count == 0 || count > 0 && first < missed.gap.first {
                    missed.gap.first = first;
                }
                missed.gap.last = missed.gap.last.max(last);
                let seqs = missed.gap.last.saturating_sub(missed.gap.first).saturating_add(1);
                missed.gap.count = missed.gap.count.saturating_add(count).min(seqs);
                missed.gap.exact &= exact;
                missed.ended = ended.cloned().or(missed.ended.take());
            }
            None => self.feeds.push(Missed {
                gap: Gap {
                    source: source.clone(),
                    instance,
                    first,
                    last,
                    count,
                    exact,
                    cause: GapCause::SlowSubscriber,
                },
                ended: ended.cloned(),
            }),
        }
    }
}
