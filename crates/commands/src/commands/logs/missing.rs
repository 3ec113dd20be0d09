//! Sums up what a search of logs lacks: one line for each reason, with its hosts. Pure.

use std::collections::{BTreeMap, BTreeSet};

use bellwether_client::Delivery;
use bellwether_message::NodeId;
use bellwether_problems::words::shortened;

use crate::commands::subscribe::notice::cause_text;

#[derive(Debug, Default)]
pub(super) struct Missing {
    unsaid: BTreeMap<Reason, BTreeSet<NodeId>>,
    /// The hosts that are known not to answer.
    silent: BTreeSet<NodeId>,
    has_unknown_tags: bool,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Reason {
    /// With its cause.
    Gap(String),
    UnknownEnd,
    NoAnswer,
    UnknownTags,
    NoMember,
}

impl Missing {
    /// `is_followed` tells whether new lines of a host are awaited.
    pub(super) fn on_notice(&mut self, notice: &Delivery, is_followed: impl Fn(&NodeId) -> bool) {
        match notice {
            Delivery::Gap(gap) => self.add(Reason::Gap(gap.cause.clone()), &gap.node),
            Delivery::EpochEnded(ended) if ended.tail_unknown => self.add(Reason::UnknownEnd, &ended.node),
            Delivery::Live(live) => self.set_silent(live.incomplete.iter()),
            Delivery::Subscribed(report) => self.set_silent(report.unreached.iter().filter(|host| is_followed(host))),
            _ => {}
        }
    }

    pub(super) fn on_unknown_tags<'a>(&mut self, hosts: impl Iterator<Item = &'a NodeId>) {
        for host in hosts {
            self.has_unknown_tags = true;
            self.add(Reason::UnknownTags, host);
        }
    }

    /// Notes hosts that were searched in vain and are no members: nothing shows whether they ever had lines.
    pub(super) fn on_no_members(&mut self, hosts: Vec<&NodeId>) {
        hosts.into_iter().for_each(|host| self.add(Reason::NoMember, host));
    }

    /// The lines that were not taken yet.
    pub(super) fn take_lines(&mut self) -> Vec<String> {
        let line = |(reason, hosts): (Reason, BTreeSet<NodeId>)| {
            let hosts = shortened(hosts, ", ");
            match reason {
                Reason::Gap(cause) => format!("-- {hosts}: lines are missing: {}", cause_text(&cause)),
                Reason::UnknownEnd => {
                    format!("-- {hosts}: lines from before a crash or stop of the node may be missing")
                }
                Reason::NoAnswer => format!("-- {hosts}: the node does not answer, and may have further lines"),
                Reason::NoMember => {
                    format!(
                        "-- {hosts}: no member has this name. If the host has left, the copy of its lines may be gone"
                    )
                }
                Reason::UnknownTags => {
                    format!("-- {hosts}: not searched: the node does not answer, and its tags are unknown")
                }
            }
        };
        std::mem::take(&mut self.unsaid).into_iter().map(line).collect()
    }

    /// Whether a host that was not asked may have further lines.
    pub(super) fn may_be_elsewhere(&self) -> bool {
        self.has_unknown_tags || !self.silent.is_empty()
    }

    fn set_silent<'a>(&mut self, hosts: impl Iterator<Item = &'a NodeId>) {
        let before = std::mem::replace(&mut self.silent, hosts.cloned().collect());
        for host in &self.silent - &before {
            self.add(Reason::NoAnswer, &host);
        }
    }

    fn add(&mut self, reason: Reason, host: &NodeId) {
        self.unsaid.entry(reason).or_default().insert(host.clone());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_reason_is_said_once_with_its_hosts() {
        let ended = |node, is_lost| {
            format!(
                r#"{{"epoch_ended":{{"instance":"logging","node":"{node}","last_seq":1,"tail_unknown":{is_lost}}}}}"#
            )
        };
        let live = || r#"{"live":{"instance":"logging","replayed":0,"incomplete":["d"]}}"#.to_owned();
        let mut missing = Missing::default();
        for json in [
            ended("a", true),
            ended("b", true),
            ended("a", true),
            ended("c", false),
            live(),
        ] {
            missing.on_notice(&Delivery::of(&json.into()), |_| true);
        }
        let lines = missing.take_lines();
        assert_eq!(
            Vec::from_iter(lines.iter().filter_map(|line| line.split(':').next())),
            ["-- a, b", "-- d"]
        );
        missing.on_notice(&Delivery::of(&live().into()), |_| true);
        assert!(missing.take_lines().is_empty() && missing.may_be_elsewhere());
    }
}
