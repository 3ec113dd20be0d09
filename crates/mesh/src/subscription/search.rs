//! A search: a subscription that wants only some messages, of some hosts.

use std::collections::BTreeSet;

use bellwether_broker::{Broker, Delivery, GapCause};
use bellwether_message::{Envelope, Instance, NodeId};
use bellwether_protocol::replay::{Filter, Query};

use crate::mesh::Mesh;

/// What a subscription searches for. Retained messages are filtered by the nodes that have them, new ones by this node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Search {
    /// The conditions. Its `until` and `last` need a replay from a time.
    pub query: Query,
    /// Only the feeds of these nodes are read; all feeds if empty. A host without a node publishes through others, so if a
    /// name is of no known node, all feeds are searched for these origins.
    pub hosts: BTreeSet<NodeId>,
}

/// A [`Search`] whose hosts were looked up.
#[derive(Debug)]
pub(super) struct Wanted {
    pub(super) query: Query,
    pub(super) filter: Filter,
    /// The nodes whose feeds are read; all if empty.
    read: BTreeSet<NodeId>,
    /// The nodes whose missing messages are reported; all that are read if empty.
    reported: Vec<String>,
}

impl Wanted {
    pub(super) async fn look_up(search: &Search, instance: Instance, broker: &Broker, mesh: Option<&Mesh>) -> Self {
        let Search { mut query, mut hosts } = search.clone();
        let mut known = BTreeSet::from([broker.source().node.clone()]);
        if let Some(mesh) = mesh {
            known.extend(mesh.members().into_iter().map(|member| member.node));
            known.extend(
                mesh.absentees(hosts.clone())
                    .into_iter()
                    .map(|absent| absent.source.node),
            );
            if !hosts.is_subset(&known) {
                // Only its copies may be left of a host.
                known.extend(
                    mesh.absent_writers(instance)
                        .await
                        .into_iter()
                        .map(|source| source.node),
                );
                known.extend(mesh.survey(instance).await.0.silent_writers());
            }
        }
        let reported = query.origins.clone();
        if !hosts.is_subset(&known) && hosts.len() <= Query::MAX_NAMES {
            query.origins = std::mem::take(&mut hosts).iter().map(NodeId::to_string).collect();
        }
        Self {
            filter: Filter::new(&query),
            query,
            read: hosts,
            reported,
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
                live.incomplete.retain(is_reported);
                true
            }
            _ => true,
        }
    }
}
