//! Subscribers: each reads at its own pace, and its deliveries are recorded.

use bellwether_broker::{Delivery, GapCause, Subscription};
use bellwether_history::Kind;
use bellwether_message::Instance;

use crate::marker::Marker;
use crate::names::hash;
use crate::process::ProcessId;
use crate::time::MS;
use crate::world::{Step, World};

/// Number of deliveries that a slow subscriber reads at a time.
const SLOW_ITEMS: usize = 3;

impl World {
    /// Lets all subscribers of a node read to the end, before the node stops.
    pub(crate) fn read_to_end(&mut self, process: ProcessId) {
        for sub in self.processes[process].subs.clone() {
            self.read(sub, usize::MAX);
        }
    }

    pub(crate) fn wake_all_readers(&mut self, process: ProcessId) {
        for nth in 0..self.plan.instances.len() {
            self.wake_readers(process, self.plan.instances[nth]);
        }
    }

    /// Schedules reading for the subscribers of an instance.
    pub(crate) fn wake_readers(&mut self, process: ProcessId, instance: Instance) {
        for nth in 0..self.processes[process].subs.len() {
            let at = self.processes[process].subs[nth];
            let (now, sub) = (self.now, &mut self.subs[at]);
            if sub.instance != instance || std::mem::replace(&mut sub.is_reading, true) {
                continue;
            }
            let pause = if sub.is_slow && self.is_busy {
                self.random.between(MS, 400 * MS)
            } else {
                self.random.below(MS)
            };
            let due = (now + pause).max(sub.sleeps_until);
            self.at(due, Step::Read(at));
        }
    }

    pub(crate) fn on_read(&mut self, sub: usize) {
        let most = if self.subs[sub].is_slow && self.is_busy {
            SLOW_ITEMS
        } else {
            usize::MAX
        };
        self.subs[sub].is_reading = false;
        if self.read(sub, most) {
            let (process, instance) = (self.subs[sub].process, self.subs[sub].instance);
            self.wake_readers(process, instance);
        }
    }

    /// Reads up to `most` deliveries. Returns true if there may be more.
    fn read(&mut self, sub: usize, most: usize) -> bool {
        for _ in 0..most {
            let Some(delivery) = self.subs[sub].subscription.as_mut().and_then(Subscription::try_next) else {
                return false;
            };
            self.on_delivery(sub, delivery);
        }
        true
    }

    pub(crate) fn on_delivery(&mut self, sub: usize, delivery: Delivery) {
        let process = self.subs[sub].process;
        let sub = sub as u64;
        let kind = match delivery {
            Delivery::Message(envelope) => {
                self.tally.delivered += 1;
                let feed = self.names.feed(envelope.source(), envelope.instance());
                let topic = self.names.topic(envelope.topic());
                Kind::deliver(sub, feed, envelope.seq(), topic, hash(envelope.payload()))
            }
            Delivery::Gap(gap) => {
                self.count_gap(gap.cause);
                let (feed, cause) = (self.names.feed(&gap.source, gap.instance), self.names.cause(gap.cause));
                Kind::gap(sub, feed, gap.first..=gap.last, gap.count, gap.exact, cause)
            }
            Delivery::EpochEnded(ended) => {
                let (total, marker) = match ended.tail_unknown {
                    true => (&mut self.tally.unknown_ends, Marker::UnknownEnd),
                    false => (&mut self.tally.clean_ends, Marker::CleanEnd),
                };
                *total += 1;
                self.reach(marker);
                let feed = self.names.feed(&ended.source, ended.instance);
                Kind::epoch_ended(sub, feed, ended.last_seq, ended.tail_unknown)
            }
            other => {
                self.errors.push(format!("a delivery of an unknown kind: {other:?}"));
                return;
            }
        };
        self.record(process, kind);
    }

    fn count_gap(&mut self, cause: GapCause) {
        let (total, marker) = match cause {
            GapCause::SlowSubscriber => (&mut self.tally.slow_subscriber_gaps, Marker::SlowSubscriber),
            GapCause::LinkOverrun => (&mut self.tally.link_overrun_gaps, Marker::LinkOverrun),
            GapCause::BacklogOverrun => (&mut self.tally.backlog_overrun_gaps, Marker::BacklogOverrun),
            GapCause::Unreachable => (&mut self.tally.other_gaps, Marker::Unreachable),
            GapCause::Unverified => {
                self.errors
                    .push("a message of an honest node failed verification".to_owned());
                return;
            }
            _ => {
                self.tally.other_gaps += 1;
                return;
            }
        };
        *total += 1;
        self.reach(marker);
    }
}
