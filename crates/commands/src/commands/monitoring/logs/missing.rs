//! Sums up what a search of logs lacks: for each host, when and why. Pure.

use std::collections::{BTreeMap, BTreeSet};

use bellwether::subscriptions::{MissingSpan, NodeTimes};
use bellwether_client::Delivery;
use bellwether_message::{NodeId, Timestamp};
use bellwether_problems::words::shortened;
use serde::Deserialize;

use crate::commands::messaging::subscribe::notice::{cause_text, unsearched_zones};

/// Places of one host and reason that are named with their times. Further places are counted.
const MAX_PLACES: usize = 3;
/// Places of one host and reason that are kept until their times are known. Further places are counted.
const MAX_KEPT: usize = 256;

#[derive(Debug, Clone, Default)]
pub(super) struct Missing {
    unsaid: BTreeMap<(NodeId, Reason), Places>,
    /// What the node has said about the times of its last replay.
    times: BTreeMap<NodeId, NodeTimes>,
    /// The hosts that are known not to answer.
    silent: BTreeSet<NodeId>,
    has_unknown_tags: bool,
    /// The zones that were not searched, and whether that is still to be said.
    zones: Vec<String>,
    are_zones_unsaid: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Reason {
    /// Retained lines that no history has.
    NotKept,
    /// The node had no room for the last matches.
    NoMemory,
    /// With its cause.
    Gap(String),
    UnknownEnd,
    NoAnswer,
    UnknownTags,
}

#[derive(Debug, Clone, Default)]
struct Places {
    first: Vec<MissingSpan>,
    further: usize,
}

#[derive(Deserialize)]
struct GapTimes {
    gap_times: BTreeMap<NodeId, NodeTimes>,
}

impl Missing {
    /// Takes a notice among the retained lines.
    pub(super) fn on_retained(&mut self, notice: &Delivery) {
        self.on_notice(notice, None);
    }

    /// Takes a notice among the new lines of `hosts`, or of all hosts if none is named.
    pub(super) fn on_followed(&mut self, notice: &Delivery, now: Timestamp, hosts: &[NodeId]) {
        match notice {
            Delivery::Subscribed(report) => {
                self.set_silent(
                    report
                        .unreached
                        .iter()
                        .filter(|host| hosts.is_empty() || hosts.contains(host)),
                );
            }
            notice => self.on_notice(notice, Some(now)),
        }
    }

    fn on_notice(&mut self, notice: &Delivery, now: Option<Timestamp>) {
        let (host, reason, epoch, first) = match notice {
            Delivery::Gap(gap) => {
                let reason = match (&*gap.cause, now) {
                    ("backlog_overrun", None) => Reason::NotKept,
                    ("slow_subscriber", None) => Reason::NoMemory,
                    _ => Reason::Gap(gap.cause.clone()),
                };
                (&gap.node, reason, gap.epoch, gap.first)
            }
            Delivery::EpochEnded(end) if end.tail_unknown => {
                (&end.node, Reason::UnknownEnd, end.epoch, end.last_seq.saturating_add(1))
            }
            Delivery::Live(live) => return self.set_silent(live.incomplete.iter()),
            Delivery::Unknown(json) if let Ok(GapTimes { gap_times }) = serde_json::from_slice(json) => {
                self.times = gap_times;
                return;
            }
            _ => return,
        };
        let places = self.add(host, reason);
        match places.first.len() == MAX_KEPT {
            true => places.further += 1,
            false => places.first.push(MissingSpan {
                epoch,
                first,
                after: None,
                before: now,
            }),
        }
    }

    /// Takes the zones that the node does not reach. It may know none of their hosts.
    pub(super) fn on_unreached_zones(&mut self, zones: &[String]) {
        (self.zones, self.are_zones_unsaid) = (zones.to_vec(), !zones.is_empty());
    }

    pub(super) fn on_unknown_tags<'a>(&mut self, hosts: impl Iterator<Item = &'a NodeId>) {
        for host in hosts {
            self.has_unknown_tags = true;
            self.add(host, Reason::UnknownTags);
        }
    }

    /// The lines that were not taken yet. Hosts with the same words share a line.
    pub(super) fn take_lines(&mut self, show: impl Fn(Timestamp) -> String) -> Vec<String> {
        let (all_times, no_times) = (std::mem::take(&mut self.times), NodeTimes::default());
        let (mut lines, mut losses) = (Vec::new(), BTreeMap::<_, Vec<NodeId>>::new());
        let mut begun = BTreeSet::new();
        for (
            (host, reason),
            Places {
                first: mut spans,
                further,
            },
        ) in std::mem::take(&mut self.unsaid)
        {
            let times = all_times.get(&host).unwrap_or(&no_times);
            let dated = |span: &MissingSpan| {
                times
                    .missing
                    .iter()
                    .find(|known| (known.epoch, known.first) == (span.epoch, span.first))
            };
            let is_leading =
                |span: &MissingSpan| span.first == 1 && dated(span).is_some_and(|known| known.after.is_none());
            spans.iter_mut().for_each(|span| *span = *dated(span).unwrap_or(span));
            // Whole runs expire, too. Without a later line, the node may have no history at all.
            let has_expired = |span: &MissingSpan| match &reason {
                Reason::Gap(cause) => cause == "restarted" && span.before.is_some(),
                other => *other == Reason::NotKept,
            };
            if let Some(span) = spans.first().filter(|span| has_expired(span) && is_leading(span))
                && begun.insert(host.clone())
            {
                lines.push(match span.before {
                    Some(time) => format!("-- logs of {host} begin at {}", show(time)),
                    None => format!("-- logs of {host} are no longer kept"),
                });
            }
            let has_places = !spans.is_empty();
            // Runs of the node before the beginning of its logs have expired, too.
            spans.retain(|span| !(begun.contains(&host) && is_leading(span)));
            if has_places && spans.is_empty() && further == 0 {
                continue;
            }
            let words = match reason {
                Reason::NoAnswer => reason.words(
                    &times
                        .last
                        .map(|last| format!(" after {}", show(last)))
                        .unwrap_or_default(),
                ),
                _ => reason.words(&when(&spans, further, &show)),
            };
            losses.entry((reason, words)).or_default().push(host);
        }
        lines.extend(
            losses
                .into_iter()
                .map(|((_, words), hosts)| format!("-- {}: {words}", shortened(hosts, ", "))),
        );
        if std::mem::take(&mut self.are_zones_unsaid) {
            lines.extend(unsearched_zones(&self.zones).map(|words| format!("-- {words}")));
        }
        lines
    }

    /// Whether a host that was not asked may have further lines.
    pub(super) fn may_be_elsewhere(&self) -> bool {
        self.has_unknown_tags || !self.silent.is_empty() || !self.zones.is_empty()
    }

    /// Whether the node has given up some of the last matches.
    pub(super) fn lacks_memory(&self) -> bool {
        self.unsaid.keys().any(|(_, reason)| *reason == Reason::NoMemory)
    }

    fn set_silent<'a>(&mut self, hosts: impl Iterator<Item = &'a NodeId>) {
        let before = std::mem::replace(&mut self.silent, hosts.cloned().collect());
        for host in &self.silent - &before {
            self.add(&host, Reason::NoAnswer);
        }
    }

    fn add(&mut self, host: &NodeId, reason: Reason) -> &mut Places {
        self.unsaid.entry((host.clone(), reason)).or_default()
    }
}

impl Reason {
    fn words(&self, when: &str) -> String {
        let cause = match self {
            Self::NotKept if when.is_empty() => "they have expired, or history did not take them",
            Self::NotKept => "history did not take them, as in a flood, on a full disk, or while a copy was cut off",
            Self::NoMemory => "the node that was asked had no memory for them",
            Self::Gap(cause) => match cause.as_str() {
                "restarted" => "they are of an earlier run of the node, and have expired or were not stored",
                "unreachable" => "the node was out of reach, or is gone for good",
                cause => &cause_text(cause),
            },
            Self::UnknownEnd => {
                return format!(
                    "lines may be missing{when}: no stored end was found for a run of the node, which may have crashed"
                );
            }
            Self::NoAnswer => return format!("the node does not answer, and may have further lines{when}"),
            Self::UnknownTags => return "not searched: the node does not answer, and its tags are unknown".to_owned(),
        };
        format!("lines are missing{when}: {cause}")
    }
}

/// Such as ` between A and B, after C`; empty if no time is known.
fn when(spans: &[MissingSpan], further: usize, show: impl Fn(Timestamp) -> String) -> String {
    let place = |span: &MissingSpan| match (span.after.map(&show), span.before.map(&show)) {
        (Some(after), Some(before)) => Some(format!(" between {after} and {before}")),
        (Some(after), None) => Some(format!(" after {after}")),
        (None, before) => Some(format!(" before {}", before?)),
    };
    let mut places = Vec::from_iter(spans.iter().take(MAX_PLACES).filter_map(place));
    let unnamed = spans.len() + further - places.len();
    places.dedup();
    if !places.is_empty() && unnamed > 0 {
        places.push(format!(" and later ({unnamed} more)"));
    }
    places.join(",")
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn said(missing: &mut Missing, notices: &[Value]) -> Vec<String> {
        for notice in notices {
            missing.on_retained(&Delivery::of(&notice.to_string().into()));
        }
        missing.take_lines(|time| time.as_millis().to_string())
    }

    fn ended(node: &str, epoch: u64, last_seq: u64, is_lost: bool) -> Value {
        json!({"epoch_ended": {"instance": "logging", "node": node, "epoch": epoch, "last_seq": last_seq, "tail_unknown": is_lost}})
    }

    #[test]
    fn each_reason_is_said_once_with_its_hosts() {
        let live = || json!({"live": {"instance": "logging", "replayed": 0, "incomplete": ["d"]}});
        let mut missing = Missing::default();
        let lines = said(
            &mut missing,
            &[
                ended("a", 1, 1, true),
                ended("b", 1, 1, true),
                ended("a", 2, 1, true),
                ended("c", 1, 1, false),
                live(),
            ],
        );
        assert_eq!(
            Vec::from_iter(lines.iter().filter_map(|line| line.split(':').next())),
            ["-- a, b", "-- d"]
        );
        assert!(said(&mut missing, &[live()]).is_empty() && missing.may_be_elsewhere());
    }

    #[test]
    fn logs_begin_after_a_run_that_has_expired_as_a_whole() {
        let gap = json!({"gap": {
            "instance": "logging", "node": "c", "epoch": 1, "first": 1, "last": 9, "count": 9,
            "cause": "restarted", "exact": false,
        }});
        let span = json!({"epoch": 1, "first": 1, "before": Timestamp::from_millis(10)});
        let times = json!({"gap_times": {"c": {"missing": [span]}}});
        assert_eq!(
            said(&mut Missing::default(), &[gap, times]),
            ["-- logs of c begin at 10"]
        );
    }

    #[test]
    fn expiry_is_the_beginning_of_the_logs_and_a_loss_has_its_time() {
        let gap = |first: u64| {
            json!({"gap": {
                "instance": "logging", "node": "c", "epoch": 2, "first": first, "last": first, "count": 1,
                "cause": "backlog_overrun", "exact": false,
            }})
        };
        let spans = [
            (1, 1, None, Some(10)),
            (2, 1, None, Some(10)),
            (2, 5, Some(20), Some(30)),
            (2, 9, Some(40), None),
        ];
        let spans = spans.map(|(epoch, first, after, before)| {
            let [after, before] = [after, before].map(|time| time.map(Timestamp::from_millis));
            json!({"epoch": epoch, "first": first, "after": after, "before": before})
        });
        let times = json!({"gap_times": {"c": {"missing": spans}}});
        let lines = said(
            &mut Missing::default(),
            &[ended("c", 1, 0, true), gap(1), gap(5), ended("c", 2, 8, true), times],
        );
        assert_eq!(
            Vec::from_iter(lines.iter().filter_map(|line| line.rsplitn(2, ": ").last())),
            [
                "-- logs of c begin at 10",
                "-- c: lines are missing between 20 and 30",
                "-- c: lines may be missing after 40"
            ]
        );
    }
}
