//! Streams with a home: one node keeps the messages of a stream, numbers them 1, 2, 3, … and checks conditions on them.
//!
//! ```rust,no_run
//! use bellwether::streams::{Append, Expect, ReadStream, StreamName, StreamSettings};
//! use bellwether::{Draft, Instance, Node, Pattern, Topic};
//!
//! # async fn example(node: Node) -> Result<(), Box<dyn std::error::Error>> {
//! let (streams, orders) = (node.streams(), StreamName::new("orders")?);
//! streams.set(&orders, StreamSettings::new(Instance::Events, [Pattern::new("orders:*")?])).await?;
//! let placed = Draft::new(Topic::new("orders:7")?, "order_placed").json(r#"{"total":12}"#);
//! let appended = streams.append(&orders, Append::new(placed, Expect::Version(0))).await?;
//! assert_eq!(appended.version, 1);
//! let mut reader = streams.follow(&orders, ReadStream::new([Pattern::new("orders:7")?])).await?;
//! while let Some(message) = reader.next().await? {
//!     println!("{}: {} bytes", message.number, message.envelope.payload().len());
//! }
//! # Ok(())
//! # }
//! ```
//!
//! A message is on disk before anything is answered, and before it can be read. A request that is repeated with its key
//! is answered like the first one.

use std::sync::Arc;

use bellwether_broker::PublishObserver;
use bellwether_catalogue::alert::mark_as_end;
use bellwether_message::{Draft, Instance, NodeId};
use bellwether_reporting::ReportingNode;
use bellwether_reporting::alerts::{Followed, OwnAlert};
use bellwether_streams::{Host, KnownAlerts, ProblemWatch};
use serde_json::json;

#[doc(inline)]
pub use bellwether_streams::{
    APPENDED_AS, AdoptError, Append, AppendError, Appended, Bucket, BucketError, BucketValues, DefinitionError, Expect,
    Keeps, KeyCondition, KeyError, Limit, Lineage, MAX_APPENDED, MAX_COPIES, MAX_MESSAGES_PER_TOPIC,
    MAX_STREAM_NAME_BYTES, MAX_STREAM_PATTERNS, MAX_STREAMS, MoveError, Newest, ORIGIN, Page, PurgeError, ReadStream,
    Removal, STREAM_VERSION, SetOptions, SetOutcome, SetStreamError, SettingsError, StreamError, StreamFigures,
    StreamInfo, StreamItem, StreamMessage, StreamName, StreamNameError, StreamReader, StreamSettings, Streams,
    TooFewCopies, TooManyPurges, UNCHECKED, WhenDone, WhenFull, WrongVersion, is_of_stream,
};
#[doc(hidden)]
pub use bellwether_streams::{
    Additions, Examination, KeyOutcome, Level, ORIGIN_STATED, Protected, Protections, Republish, Views, overlap,
};
#[doc(inline)]
pub use bellwether_streams::{Failover, ProblemKind, ProblemLevel, StreamProblem, VoterInfo, VoterState};
#[doc(hidden)]
pub use bellwether_work::rules::is_done_before;

use crate::event_types::{CheckError, EventTypes};
use crate::node::Node;

impl Node {
    /// The streams of the mesh.
    pub fn streams(&self) -> Streams {
        self.streams_state().streams()
    }
}

/// Gives streams the event types and the alerts of their node.
#[derive(Debug)]
pub(crate) struct HostOfStreams {
    pub(crate) id: NodeId,
    pub(crate) event_types: EventTypes,
    pub(crate) reporting: ReportingNode,
    pub(crate) spans: Option<Arc<dyn PublishObserver>>,
}

impl Host for HostOfStreams {
    fn name_version(&self, instance: Instance, draft: &mut Draft) {
        self.event_types.name_version(instance, draft);
    }

    fn check(&self, instance: Instance, draft: &Draft) -> Result<(), CheckError> {
        self.event_types.check(instance, draft).map(drop)
    }

    fn spans(&self) -> Option<&dyn PublishObserver> {
        self.spans.as_deref()
    }

    fn raise_alert(&self, alert_type: &str, stream: &StreamName, message: &str) {
        let context = json!({"alert_key": format!("{alert_type}:{stream}"), "stream": stream});
        let message = &format!("at {}, {message}", self.id);
        // A failed broadcast has already been logged.
        let _ = self
            .reporting
            .integration()
            .broadcast_alert(alert_type, "error", message, context);
    }

    fn end_alert(&self, alert_type: &str, stream: &StreamName, message: &str) {
        let key = format!("{alert_type}:{stream}");
        if self.reporting.alerts().is_raised(&key) {
            let context = mark_as_end(json!({"stream": stream}), &key);
            let _ = self
                .reporting
                .integration()
                .broadcast_alert(alert_type, "info", message, context);
        }
    }
}

/// Raises and ends the alerts about problems of streams, for as long as the node runs.
pub(crate) async fn report_problems(node: Node) {
    let (mut watch, mut raised) = (ProblemWatch::default(), Followed::default());
    let mut ticks = node.interval(ProblemWatch::PERIOD);
    loop {
        ticks.tick().await;
        if !node.integration().enabled() {
            continue;
        }
        let living = node.living().into_iter().map(|(member, _)| member).collect();
        let known = AlertsOfNode(&node, &raised);
        for found in watch.check(&node.streams().examine(), (node.id(), &living), &known) {
            let alert = OwnAlert {
                alert_type: found.alert_type,
                subject: found.subject,
                severity: found.severity,
                message: found.message,
                context: found.context,
            };
            let end = alert.message.clone();
            alert.follow(&node, found.is_open, &mut raised, &end);
        }
    }
}

struct AlertsOfNode<'a>(&'a Node, &'a Followed);

impl KnownAlerts for AlertsOfNode<'_> {
    fn own_subjects(&self, alert_type: &str) -> Vec<String> {
        let followed = self
            .1
            .keys()
            .filter_map(|key| key.strip_prefix(alert_type)?.strip_prefix(':'));
        followed
            .map(str::to_owned)
            .chain(self.0.subjects_to_end(alert_type))
            .collect()
    }

    fn is_raised(&self, key: &str) -> bool {
        self.0.alerts().is_raised(key)
    }
}
