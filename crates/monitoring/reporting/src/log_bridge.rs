//! Publishing a program's log records to the mesh.

mod admission;
mod attached;
mod bounded_text;
mod entries;
mod fields;
mod filters_file;
mod head;
mod layer;
mod min_level_filter;
mod published_filters;
mod publisher;
mod queue;
mod record;
mod reentry_guard;
mod settings;
mod shared;

use std::sync::Arc;

use bellwether_catalogue::families::logging::LogRotation;
use bellwether_message::TopicError;
use tracing::Subscriber;
use tracing_subscriber::Layer;
use tracing_subscriber::registry::LookupSpan;

#[doc(inline)]
pub use crate::rules::log_filter::{LogRule, LogRuleError, RuleAction, RuleBy};

use self::attached::Attached;
pub(crate) use self::entries::{LogsState, run as filter_entries};
pub(crate) use self::filters_file::{restore as restore_filters, write as write_filters};
use self::layer::Recorder;
pub(crate) use self::published_filters::{LOG_FILTERS, check as check_filter};
use self::publisher::Attachment;
use self::reentry_guard::ReentryGuard;
pub use self::settings::LogBridgeSettings;
pub use self::shared::LogBridgeCounts;
use self::shared::Shared;
use crate::context::Part;
use crate::integration::Outcome;

/// A `tracing` layer that publishes a program's log records on the instance `logging`: each record as a
/// [`LogEntry`](bellwether_catalogue::families::logging::LogEntry) on `logs:{service}:{level}`. A subscription to
/// `log_entry` on that instance receives the records of all services.
///
/// ```no_run
/// # use bellwether_reporting::log_bridge::{LogBridge, LogBridgeSettings};
/// use tracing_subscriber::prelude::*;
///
/// # async fn run(node: bellwether_reporting::ReportingNode) -> Result<(), Box<dyn std::error::Error>> {
/// let mut settings = LogBridgeSettings::default();
/// settings.service = Some("shop".to_owned());
/// let (layer, bridge) = LogBridge::new(settings);
/// tracing_subscriber::registry().with(layer).init();
///
/// node.integration().enable();
/// bridge.attach(&node)?; // a `Node` that has been started
/// tracing::info!(order = 42, "an order came in"); // on `logs:shop:info`
///
/// bridge.flush(); // before the node is shut down
/// # Ok(())
/// # }
/// ```
///
/// Logging never waits for the mesh: a record is formatted, buffered and published by a task of the node. Records from
/// before [`attach`](Self::attach) wait in the buffer. A bridge is cheap to clone; all clones share their state.
///
/// # Contents of an entry
///
/// The target becomes the entry's `module`, and the record's fields become its `metadata`, with their JSON types;
/// fields with only a `Debug` representation become strings. The metadata also contain `file` and `spans`: up to 16
/// enclosing spans, the outermost first, each as `{"name", "fields"}`. If there are more, the outermost are omitted and
/// counted in `spans_left_out`. `line` and a field `function` have their own places in the entry. Records of the `log`
/// crate keep their own targets and lines.
///
/// An entry has at most 16 KiB of JSON. A message is truncated after 8 KiB and ends with `…`. Fields that do not fit,
/// and fields of a span beyond 2 KiB, are omitted and named in `left_out`. Fields of the record that are themselves
/// called `file`, `spans`, `spans_left_out` or `left_out` get a `_` appended.
///
/// **Records are published as they are.** Secrets are neither detected nor removed, so keep them out of records, as for
/// any other log. Records travel to every node with a matching subscription.
///
/// # Records that are not published
///
/// - Records below the [minimum level](LogBridgeSettings::min_level). They cost nothing, and other layers still receive
///   them.
/// - Records excluded by a [filter](Self::filters). Any node may publish a
///   [`LogFilter`](bellwether_catalogue::families::logging::LogFilter), which then applies to the bridges of all nodes,
///   and to the log entries that programs publish there without one:
///   `node.publish_typed(&LogFilter::new("module", "shop::cart", "exclude"), None)`. The integration must be enabled.
///   Nodes store the filter, and those that start later apply it too. A filter replaces an equal
///   one with another id. One with `enabled` set to false removes the filter with its `filter_id`, or else an equal
///   one. For a `rate_limit`, `per_second` in the metadata gives the rate.
/// - Records over the [rate limit](LogBridgeSettings::per_second), and the newest records while the buffer is full:
///   1,024 records or 4 MiB. Their number is published at most once a second.
/// - All records while the [integration](crate::integration::Integration) is disabled.
/// - Records logged by the thread that is publishing a record, and records of the mesh itself beyond a few per second.
///   This prevents a record from causing further records without end.
///
/// Filtered and rate-limited records are still counted in a
/// [`LogSummary`](bellwether_catalogue::families::logging::LogSummary), published after every
/// [`summary_interval`](LogBridgeSettings::summary_interval) with any records.
#[derive(Debug, Clone)]
pub struct LogBridge {
    shared: Arc<Shared>,
}

pub(crate) type LogsPart = Part<LogsState>;

impl LogBridge {
    /// Creates the layer, for a [`Registry`](tracing_subscriber::Registry) or a subscriber built on one, and the
    /// bridge, to be attached to a node. The layer's filter does not affect other layers.
    pub fn new<S>(settings: LogBridgeSettings) -> (impl Layer<S> + Send + Sync + 'static, Self)
    where
        S: Subscriber + for<'a> LookupSpan<'a>,
    {
        let shared = Arc::new(Shared::new(settings));
        let layer = Recorder::new(shared.clone()).with_filter(shared.min_level_filter.clone());
        (layer, Self { shared })
    }

    pub(crate) fn attach_to(&self, node: &LogsPart) -> Result<(), AttachError> {
        if tokio::runtime::Handle::try_current().is_err() {
            return Err(AttachError::NoRuntime);
        }
        let attached = Arc::new(Attached::new(node, self.shared.settings.service.as_deref())?);
        if !self.shared.attach(attached.clone()) {
            return Err(AttachError::Attached);
        }
        let attachment = Attachment {
            shared: self.shared.clone(),
            attached,
        };
        let supervisor = &node.supervisor;
        supervisor.spawn_forever("publish log records", publisher::run(attachment));
        let shared = self.shared.clone();
        let following = published_filters::follow(node.clone(), move |filters| shared.admission.lock().follow(filters));
        supervisor.spawn_forever("apply log filters", following);
        Ok(())
    }

    /// The filters in force, both published and [set here](Self::set_filter), in the order in which they were first
    /// set. There are at most 256 ([`MAX_RULES`](crate::rules::log_filter::MAX_RULES)); further ones are refused.
    pub fn filters(&self) -> Vec<LogRule> {
        self.shared.admission.lock().filters.rules().cloned().collect()
    }

    /// Sets a filter for this program only. It replaces a filter with the same id, or one with the same condition and
    /// action.
    ///
    /// # Errors
    /// [`LogRuleError`]; nothing has changed.
    pub fn set_filter(&self, rule: LogRule) -> Result<(), LogRuleError> {
        self.shared.admission.lock().filters.set(rule)
    }

    /// Removes a filter for this program only. A published filter returns when it is published again. Returns `false`
    /// if the id is unknown.
    pub fn remove_filter(&self, id: &str) -> bool {
        self.shared.admission.lock().filters.remove(id)
    }

    /// The counts of the records since the bridge was created, by outcome.
    pub fn counts(&self) -> LogBridgeCounts {
        *self.shared.counts.lock()
    }

    /// Publishes all buffered records on the calling thread. Call it before the node is shut down. Does nothing if no
    /// node is attached.
    pub fn flush(&self) {
        if let Some(attached) = self.shared.attached() {
            while publisher::publish_batch(&self.shared, &attached) {}
        }
    }

    /// Reports that a log file was replaced by a new one, as a [`LogRotation`] on `log_rotations`. `size` and `entries`
    /// are the bytes and records of the closed file, if known. Returns
    /// [`Sent::Disabled`](crate::integration::Sent::Disabled) also if no node is attached.
    ///
    /// # Errors
    /// [`PublishTypedError`](crate::integration::PublishTypedError); nothing was published.
    pub fn rotated(
        &self,
        log_type: &str,
        old_file: &str,
        new_file: &str,
        size: Option<u64>,
        entries: Option<u64>,
    ) -> Outcome {
        let Some(attached) = self.shared.attached() else {
            return Ok(crate::integration::Sent::Disabled);
        };
        let _guard = ReentryGuard::enter();
        attached.integration.publish(|| {
            let mut rotation = LogRotation::new(log_type, old_file, new_file);
            rotation.file_size = size;
            rotation.entries_count = entries;
            rotation
        })
    }
}

/// Why a bridge was not attached. Nothing has changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AttachError {
    /// The call was made outside a tokio runtime.
    #[error("a log bridge needs a tokio runtime: attach it from a task")]
    NoRuntime,
    /// The bridge is attached to a running node.
    #[error("the bridge is already attached: stop its node first, or create another bridge")]
    Attached,
    /// The name of the service is too long for a topic.
    #[error("invalid service name: {0}")]
    Service(#[from] TopicError),
}

#[cfg(test)]
mod tests;
