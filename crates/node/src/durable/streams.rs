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
use bellwether_message::{Draft, Instance};
use bellwether_problems::{Kind, Problem};
use bellwether_reporting::ReportingNode;
use bellwether_reporting::alerts::OpenAlert;
use bellwether_streams::{Host, ProblemWatch, Sight};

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
    Additions, Examination, Hiding, KeyOutcome, Level, ORIGIN_STATED, Protected, Protections, QueuedAppend, Republish,
    Views, overlap,
};
#[doc(inline)]
pub use bellwether_streams::{Failover, ProblemKind, ProblemLevel, StreamProblem, VoterInfo, VoterState};
#[doc(hidden)]
pub use bellwether_work::rules::is_done_before;

use crate::messaging::event_types::{CheckError, EventTypes};
use crate::node::Node;

/// # Streams and buckets
impl Node {
    /// The streams of the mesh.
    pub fn streams(&self) -> Streams {
        self.streams_state().streams()
    }
}

/// Gives streams the event types and the alerts of their node.
#[derive(Debug)]
pub(crate) struct HostOfStreams {
    pub(crate) event_types: EventTypes,
    pub(crate) reporting: ReportingNode,
    pub(crate) spans: Option<Arc<dyn PublishObserver>>,
    pub(crate) with_history: Vec<Instance>,
}

impl Host for HostOfStreams {
    fn reads_history(&self, instance: Instance) -> bool {
        self.with_history.contains(&instance)
    }

    fn name_version(&self, instance: Instance, draft: &mut Draft) {
        self.event_types.name_version(instance, draft);
    }

    fn check(&self, instance: Instance, draft: &Draft) -> Result<(), CheckError> {
        self.event_types.check(instance, draft).map(drop)
    }

    fn spans(&self) -> Option<&dyn PublishObserver> {
        self.spans.as_deref()
    }

    fn on_problem(&self, problem: Problem) {
        self.reporting.keeper().hold(problem);
    }

    fn on_event(&self, problem: Problem) {
        self.reporting.keeper().happened(problem);
    }

    fn on_over(&self, over: Problem) {
        self.reporting.keeper().end(over);
    }
}

/// Reports the problems of streams, for as long as the node runs.
pub(crate) async fn report_problems(node: &Node) {
    let (mut watch, mut ticks) = (ProblemWatch::default(), node.reporting().interval(ProblemWatch::PERIOD));
    loop {
        ticks.tick().await;
        if node.integration().enabled() {
            check(node, &mut watch);
        }
    }
}

fn check(node: &Node, watch: &mut ProblemWatch) {
    let (keeper, streams) = (node.reporting().keeper(), node.streams().examine());
    let living = node
        .reporting()
        .living()
        .into_iter()
        .map(|(member, _)| member)
        .collect();
    let found = watch.check(
        &streams,
        (node.id(), &living),
        &keeper.subjects(Kind::StreamCopiesMissing),
    );
    let home_of = |name: &str| Some(&Examination::find(&streams, name)?.info.home);
    // The task of the stream or process finds these problems, and ends with a move.
    for kind in [Kind::StreamCopiesMissing, Kind::ProcessStuck] {
        let moved = keeper
            .subjects(kind)
            .into_iter()
            .filter(|name| home_of(name) != Some(node.id()));
        moved.for_each(|name| keeper.release(kind, &name));
    }
    keeper.end_where(Kind::ProcessStuck, |alert| home_of(&alert.subject).is_none());
    for kind in ProblemWatch::kinds() {
        let sight = |alert: &OpenAlert| watch.sight((kind, &alert.subject), &streams, (node.id(), &living));
        for alert in keeper
            .open(kind)
            .into_iter()
            .filter(|alert| sight(alert) == Sight::Over)
        {
            keeper.end(alert.into_end(kind));
        }
        let of_kind = found.iter().filter(|problem| problem.kind == kind).cloned();
        if kind == Kind::StreamCopiesMissing {
            // It stays held while the stream cannot be examined: its task reports it only once.
            of_kind.for_each(|problem| keeper.hold(problem));
            keeper.end_where(kind, |alert| sight(alert) != Sight::MayHold);
        } else {
            keeper.report(kind, of_kind, |alert| sight(alert) != Sight::MayHold);
        }
    }
}
