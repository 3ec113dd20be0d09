//! The content of a history as objects: processes, feeds, subscriptions, faults. Read once, then checked.

mod downs;
mod faults;
mod ledger;
mod moment;
mod names;
mod patterns;
mod processes;
mod reader;
mod settle;
mod subscription;
mod view;

pub(crate) use self::downs::Downs;
pub(crate) use self::faults::Faults;
pub(crate) use self::ledger::{Ledger, Message};
pub(crate) use self::moment::{Clock, Moment};
pub(crate) use self::names::{FastMap, Names};
pub(crate) use self::patterns::Patterns;
pub(crate) use self::processes::{EndKind, Process, Processes};
pub(crate) use self::reader::read;
pub(crate) use self::subscription::{Item, Subscription};

use crate::event::Event;

/// The content of a history. Objects refer to each other by index.
#[derive(Debug)]
pub(crate) struct History<'e> {
    pub(crate) events: &'e [Event],
    pub(crate) clock: Clock,
    pub(crate) nodes: Names<'e>,
    pub(crate) topics: Names<'e>,
    pub(crate) patterns: Patterns<'e>,
    pub(crate) processes: Processes,
    pub(crate) ledgers: Vec<Ledger>,
    pub(crate) subscriptions: Vec<Subscription>,
    pub(crate) faults: Faults,
    pub(crate) downs: Downs,
    /// Whether any node reported its membership view. If none did, every node is assumed to see every other.
    pub(crate) has_views: bool,
    /// The last `quiet`, or the first of several with only probes between them.
    pub(crate) quiet: Option<Moment>,
    /// Time of the last event, in microseconds.
    pub(crate) end: u64,
}

impl History<'_> {
    /// Formats a feed's name as `a/7 events`.
    pub(crate) fn feed_name(&self, ledger: usize) -> String {
        let ledger = &self.ledgers[ledger];
        format!("{}/{} {}", self.nodes.name(ledger.node), ledger.epoch, ledger.instance)
    }

    /// Returns the node and epoch of a subscription; the epoch is 0 if the history does not contain it.
    pub(crate) fn node_epoch_of(&self, subscription: &Subscription) -> (usize, u64) {
        let process = subscription.process.map(|process| self.processes.get(process));
        (subscription.node, process.map_or(0, |process| process.epoch))
    }

    /// Formats a subscription's name as `subscription 3 on b`.
    pub(crate) fn subscription_name(&self, subscription: &Subscription) -> String {
        format!(
            "subscription {} on {}",
            subscription.id,
            self.nodes.name(subscription.node)
        )
    }
}
