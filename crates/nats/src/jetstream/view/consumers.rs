//! Consumers of views: where they begin, what they select, and how many messages wait for them.

use std::sync::Arc;

use bellwether::work::{GroupBegin, GroupSettings};
use bellwether::{Envelope, Node, Pattern, ReplayFrom};
use tokio::time::Instant;

use super::View;
use super::sequence::is_before;
use super::survey::{Selection, count, newest};
use crate::jetstream::api::{Call, READ_WITHIN, StreamConsumer};
use crate::jetstream::config::{ConsumerConfig, DeliverPolicy};
use crate::jetstream::error::ApiError;
use crate::jetstream::stream::Stream;

/// Maximum number of messages that are counted to describe a consumer that only reads. Clients create such a consumer for
/// each batch.
const MAX_COUNTED_PENDING: u64 = 1_000;

impl Call {
    /// The settings of a consumer's work group in a view. `is_new`: the group does not exist yet.
    pub(in crate::jetstream) async fn view_group_settings(
        &self,
        view: &View,
        config: &ConsumerConfig,
        patterns: Vec<Pattern>,
        is_new: bool,
    ) -> Result<GroupSettings, ApiError> {
        let mut last = None;
        if config.deliver_policy == DeliverPolicy::Last && is_new {
            let selection = Selection {
                patterns: patterns.clone(),
                ..view.selection(self.until)
            };
            last = newest(&self.server.node, selection)
                .await?
                .map(|newest| newest.timestamp());
        }
        Ok(config.settings(view.instance, patterns, config.begin(view.begin(), last)))
    }

    /// Updates the consumers that select a whole view to its present subjects.
    pub(super) fn update_patterns(&self, view: &Arc<View>) {
        let stream = &Stream::View(view.clone());
        // Also consumers that the client may not see: they would miss the messages on new subjects.
        for found in self.all_consumers(stream) {
            if found.is_foreign || !found.consumer.config.filters().is_empty() {
                continue;
            }
            let Some(mut settings) = self.server.node.group(&found.group) else {
                continue;
            };
            let before = self.server.consumer_settings(stream, &found.consumer.name);
            settings.patterns = stream.patterns();
            if let Err(err) = self.server.node.set_group(&found.group, settings) {
                tracing::warn!(%err, group = %found.group, "a consumer of a NATS client does not get the new subjects of its stream");
            }
            self.audit_consumer(stream, &found.consumer.name, &before);
        }
    }
}

impl View {
    /// Counts the retained messages with which a consumer that only reads begins.
    pub(in crate::jetstream) async fn count_pending(
        &self,
        node: &Node,
        consumer: &StreamConsumer,
    ) -> Result<u64, ApiError> {
        let from = match consumer.config.begin(self.begin(), None) {
            GroupBegin::Now => return Ok(0),
            GroupBegin::Earliest => ReplayFrom::Earliest,
            GroupBegin::Time(time) => ReplayFrom::Time(time),
        };
        let selection = Selection {
            instance: self.instance,
            patterns: consumer.patterns.clone(),
            from,
            until: Instant::now() + READ_WITHIN,
        };
        let first = consumer.config.opt_start_seq.unwrap_or(0);
        let is_pending = |envelope: &Envelope| !is_before(envelope, first) && self.subject_of(envelope).is_some();
        Ok(count(node, selection, MAX_COUNTED_PENDING, is_pending).await?.messages)
    }
}
