//! All that the bus tells or asks durable work and monitoring. No file in `messaging` names them otherwise.

use std::sync::Arc;

use bellwether_broker::{PublishError, Withheld};
use bellwether_message::views::Tags;
use bellwether_message::{Draft, Instance, NodeId};
use bellwether_reporting::ReportingNode;
use bellwether_streams::StreamName;

use crate::members::Kept;
use crate::node::Node;

/// Refuses a log entry that the log filters leave out.
pub(crate) fn admit(node: &Node, instance: Instance, draft: &Draft) -> Result<(), PublishError> {
    ReportingNode::admit_log_entry(node.reporting(), instance, draft)
}

pub(crate) fn on_refused(node: &Node, instance: Instance, draft: &Draft, err: &PublishError) {
    ReportingNode::on_refused(node.reporting(), instance, draft, err);
}

pub(crate) fn on_published(node: &Node, instance: Instance, draft: &Draft, seq: u64) {
    ReportingNode::on_published(node.reporting(), instance, draft, seq);
}

/// A delayed message waits in memory because the disk is broken, where a crash would lose it.
pub(crate) fn on_delayed(node: &Node) {
    node.inventories().on_delayed();
}

/// Returns the work that only the forgotten member had.
pub(crate) fn on_forgotten(node: &Node, member: &NodeId) -> Vec<Kept> {
    node.report_forgotten(member)
}

/// The messages that were purged from streams.
pub(crate) fn withheld_from_replays(node: &Node) -> Arc<dyn Withheld> {
    node.streams_state().purged()
}

/// Withholds the requests that are not meant for this host, whose tags are a setting of monitoring.
pub(crate) fn request_guard(node: &Node) -> Arc<dyn Withheld> {
    node.monitoring().request_guard.clone()
}

/// The tags of a host, which are part of its profile in monitoring.
pub(crate) fn tags_of(node: &Node, member: &NodeId) -> Tags {
    node.services().tags_of(member)
}

/// A stream whose copy has to be filled before the node is ready.
pub(crate) fn awaited_copy(node: &Node) -> Option<StreamName> {
    node.streams_state().filling()
}
