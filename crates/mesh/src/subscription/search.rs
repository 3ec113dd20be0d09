//! A search: a subscription that wants only some messages, of some hosts.

use std::collections::BTreeSet;

use bellwether_broker::{Broker, Delivery, GapCause};
use bellwether_lock::Mutex;
use bellwether_message::{Envelope, Instance, NodeId, Source};
use bellwether_protocol::history::Survey;
use bellwether_protocol::replay::{Filter, Query};

use super::NoticeTimes;
use crate::mesh::Mesh;

/// What a subscription searches for. Retained messages are filtered by the nodes that have them, new ones by this node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Search {
    /// The conditions. Its `until` and `last` need a replay from a time.
    pub query: Query,
    /// Only the feeds of these nodes are read; all feeds if empty. A host without a node publishes through others, so if a
    /// name is of no known node, all feeds are searched for these origins.
    pub hosts: BTreeSet<NodeId>,
    /// Gets the times of the gaps and ends in the replay.
    pub times: NoticeTimes,
}

/// A [`Search`] whose hosts were looked up.
#[derive(Debug)]
pub(super) struct Wanted {
    pub(super) query: Query,
    pub(super) filter: Filter,
    pub(super) times: NoticeTimes,
    /// The nodes whose feeds are read; all if empty.
    read: BTreeSet<NodeId>,
    /// The nodes whose missing messages are reported; all that are read if empty.
    reported: Vec<String>,
    /// The nodes that do not answer, and may hold the copy of a wanted host that is gone for good.
    silent_holders: BTreeSet<NodeId>,
    /// The result of [`Mesh::absent_writers`], if the look-up has needed it.
    pub(super) absent_writers: Option<Vec<Source>>,
    /// The result of [`Mesh::survey`], if the look-up has needed it. The replay takes it.
    pub(super) survey: Mutex<Option<(Survey, BTreeSet<NodeId>)>>,
}

impl Wanted {
    pub(super) async fn look_up(search: &Search, instance: Instance, broker: &Broker, mesh: Option<&Mesh>) -> Self {
        let Search {
            mut query,
            mut hosts,
            times,
        } = search.clone();
        let mut known = BTreeSet::from([broker.source().node.clone()]);
        let (mut silent_holders, mut absent_writers, mut surveyed) = (BTreeSet::new(), None, None);
        known.extend(mesh.into_iter().flat_map(Mesh::others));
        let mut origins = query.origins.iter().flat_map(|name| NodeId::new(name));
        let are_members = hosts.is_subset(&known) && origins.all(|origin| known.contains(&origin));
        if let Some(mesh) = mesh.filter(|_| !are_members) {
            // Only its copies may be left of a host.
            let gone = mesh.absentees(hosts.clone()).into_iter().map(|absent| absent.source);
            let copied = mesh.absent_writers(instance).await;
            known.extend(gone.chain(copied.clone()).map(|source| source.node));
            let (survey, unlisted) = mesh.survey(instance).await;
            known.extend(survey.silent_writers());
            silent_holders.extend(unlisted.iter().cloned().chain(mesh.absent_members()));
            silent_holders.retain(|node| !mesh.is_ephemeral(node));
            (absent_writers, surveyed) = (Some(copied), Some((survey, unlisted)));
        }
        let reported = query.origins.clone();
        if !hosts.is_subset(&known) && hosts.len() <= Query::MAX_NAMES {
            query.origins = std::mem::take(&mut hosts).iter().map(NodeId::to_string).collect();
        }
        Self {
            filter: Filter::new(&query),
            query,
            times,
            read: hosts,
            reported,
            silent_holders,
            absent_writers,
            survey: Mutex::new(surveyed),
        }
    }

    pub(super) fn reads(&self, node: &NodeId) -> bool {
        self.read.is_empty() || self.read.contains(node)
    }

    pub(super) fn matches(&self, message: &Envelope) -> bool {
        self.reads(&message.source().node) && self.filter.matches(message)
    }

    /// Whether the subscriber gets a delivery. Takes the nodes that were not asked for out of the end of a replay.
    pub(super) fn keeps(&self, delivery: &mut Delivery, is_replayed: bool) -> bool {
        let is_reported = |node: &NodeId| {
            self.reads(node) && (self.reported.is_empty() || self.reported.iter().any(|name| name == node.as_str()))
        };
        match delivery {
            Delivery::Message(message) => is_replayed || self.matches(message),
            // A disconnection ends the subscription, whichever feed it names.
            Delivery::Gap(gap) => is_reported(&gap.source.node) || gap.cause == GapCause::Disconnected,
            Delivery::EpochEnded(ended) => is_reported(&ended.source.node),
            Delivery::Live(live) => {
                let reported = BTreeSet::from_iter(live.incomplete.drain(..).filter(is_reported));
                live.incomplete.extend(reported.union(&self.silent_holders).cloned());
                true
            }
            _ => true,
        }
    }
}
