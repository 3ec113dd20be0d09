//! Spans of messages with a sampled W3C trace context, recorded with the OpenTelemetry API by its messaging
//! conventions.
//!
//! | span | kind | recorded when | trace |
//! | --- | --- | --- | --- |
//! | `publish {instance}` | producer | this node publishes the message, or accepts it for a stream | child of the message's context |
//! | `deliver {instance}` | consumer | a subscription of this node receives it | new, linked to the message's context |
//!
//! A published message carries the context of its producer span, so that deliveries on all nodes are linked to it. They
//! are links and not children because one message may have any number of receivers, at any later time. The consumer
//! span has no duration, since the arrival of a message is not recorded. `tracestate` is forwarded unchanged.
//!
//! Without an SDK, or if its sampler declines, no span is recorded and the trace context is forwarded unchanged.
//! Messages without headers are not inspected.

use std::fmt::Display;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bellwether_access::rate_limiter::RateLimiter;
use bellwether_broker::{NotPublished, PublishObserver, PublishSpan};
use bellwether_lock::Mutex;
use bellwether_mesh::DeliveryObserver;
use bellwether_message::{
    Draft, Envelope, Epoch, HeadersView, Instance, MessageId, NodeId, Pattern, TRACEPARENT, TRACESTATE, TraceParent,
};
use opentelemetry::global::{self, BoxedSpan, BoxedTracer};
use opentelemetry::trace::{
    Link, Span, SpanBuilder, SpanContext, SpanId, SpanKind, Status, TraceContextExt, TraceFlags, TraceId, TraceState,
};
use opentelemetry::{Context, InstrumentationScope, KeyValue};
use tokio::time::Instant;

use crate::messaging::span_counts::SpanCounts;

/// Limit of spans per second and node, for published and for delivered messages separately. Messages over the limit get
/// no span and are [counted](SpanCounts::left_out).
pub const SPANS_PER_SECOND: NonZeroU32 = NonZeroU32::new(1000).expect("it is not zero");

/// Name of the instrumentation scope.
const SCOPE: &str = "bellwether";

/// Records the spans of one node. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Spans(Option<Arc<Inner>>);

#[derive(Debug)]
struct Inner {
    tracer: Arc<BoxedTracer>,
    node: NodeId,
    started: Instant,
    published: SpanLimit,
    delivered: SpanLimit,
}

impl Spans {
    /// Records nothing, and looks at no message.
    pub(crate) const NONE: Self = Self(None);

    /// Uses the global tracer provider as it is set now.
    pub(crate) fn global(node: &NodeId) -> Self {
        let scope = InstrumentationScope::builder(SCOPE).with_version(env!("CARGO_PKG_VERSION"));
        Self::new(Arc::new(global::tracer_with_scope(scope.build())), node)
    }

    pub(crate) fn new(tracer: Arc<BoxedTracer>, node: &NodeId) -> Self {
        Self(Some(Arc::new(Inner {
            tracer,
            node: node.clone(),
            started: Instant::now(),
            published: SpanLimit::default(),
            delivered: SpanLimit::default(),
        })))
    }

    /// Publishes a message in an instance and epoch, with a span if its headers carry a sampled trace context.
    #[inline]
    pub(crate) fn publish(
        &self,
        (instance, epoch): (Instance, Epoch),
        draft: &Draft,
        publish: impl FnOnce(&Draft) -> Result<u64, Box<NotPublished>>,
    ) -> Result<u64, Box<NotPublished>> {
        let Some(inner) = self.0.as_ref().filter(|_| !draft.headers.is_empty()) else {
            return publish(draft);
        };
        let Some((span, draft)) = inner.begin(instance, draft) else {
            return publish(draft);
        };
        let published = publish(&draft);
        let id = match &published {
            Ok(seq) => Ok(MessageId {
                instance,
                node: inner.node.clone(),
                epoch,
                seq: *seq,
            }),
            Err(not_published) => match &**not_published {
                NotPublished::Before(id) => Ok(id.clone()),
                NotPublished::Refused(err) => Err(err),
            },
        };
        span.end(match &id {
            Ok(id) => Ok(id),
            Err(err) => Err(err),
        });
        published
    }

    /// Records the messages that other parts of the node accept: reports, and appends to streams.
    pub(crate) fn publish_observer(&self) -> Option<Arc<dyn PublishObserver>> {
        Some(self.0.clone()?)
    }

    /// Records the deliveries of a subscription.
    pub(crate) fn observer(&self) -> Option<Arc<dyn DeliveryObserver>> {
        Some(self.0.clone()?)
    }

    pub(crate) fn counts(&self) -> Option<SpanCounts> {
        let inner = self.0.as_ref()?;
        Some(SpanCounts {
            published: inner.published.recorded.load(Ordering::Relaxed),
            delivered: inner.delivered.recorded.load(Ordering::Relaxed),
            left_out: inner.published.left_out() + inner.delivered.left_out(),
        })
    }
}

struct Publishing(BoxedSpan);

impl PublishSpan for Publishing {
    fn end(self: Box<Self>, outcome: Result<&dyn Display, &dyn Display>) {
        let Self(mut span) = *self;
        match outcome {
            Ok(id) => span.set_attribute(KeyValue::new("messaging.message.id", id.to_string())),
            Err(err) => {
                span.set_attribute(KeyValue::new("error.type", "refused"));
                span.set_status(Status::error(err.to_string()));
            }
        }
        span.end();
    }
}

impl PublishObserver for Inner {
    fn begin(&self, instance: Instance, draft: &Draft) -> Option<(Box<dyn PublishSpan>, Draft)> {
        let parent = sampled(draft.headers.view())?;
        if !self.published.take(self.started) {
            return None;
        }
        let mut attributes = self.attributes("publish", "send", instance, draft.topic.as_str(), draft.payload.len());
        attributes.extend(conversation(draft.correlation_id.as_deref()));
        let span = SpanBuilder::from_name(format!("publish {instance}"))
            .with_kind(SpanKind::Producer)
            .with_attributes(attributes)
            .start_with_context(&*self.tracer, &Context::new().with_remote_span_context(parent));
        if !span.is_recording() {
            return None;
        }
        self.published.recorded.fetch_add(1, Ordering::Relaxed);
        let context = span.span_context();
        let outgoing = TraceParent {
            trace_id: context.trace_id().to_bytes(),
            span_id: context.span_id().to_bytes(),
            flags: context.trace_flags().to_u8(),
        };
        let mut draft = draft.clone();
        // The new value is no longer than any valid old one, so it always fits.
        let _ = draft.headers.replace(TRACEPARENT, &outgoing.to_string());
        Some((Box::new(Publishing(span)), draft))
    }
}

impl Inner {
    /// Attributes common to both spans. `messaging.client.id` is the id of the node.
    fn attributes(
        &self,
        name: &'static str,
        kind: &'static str,
        instance: Instance,
        topic: &str,
        payload: usize,
    ) -> Vec<KeyValue> {
        vec![
            KeyValue::new("messaging.system", "bellwether"),
            KeyValue::new("messaging.operation.name", name),
            KeyValue::new("messaging.operation.type", kind),
            KeyValue::new("messaging.destination.name", format!("{instance}/{topic}")),
            KeyValue::new("messaging.client.id", self.node.to_string()),
            KeyValue::new(
                "messaging.message.body.size",
                i64::try_from(payload).unwrap_or(i64::MAX),
            ),
        ]
    }
}

impl DeliveryObserver for Inner {
    #[cold]
    fn on_delivery(&self, envelope: &Envelope, patterns: &[Pattern]) {
        let head = envelope.head();
        let Some(sender) = sampled(head.headers()) else {
            return;
        };
        if !self.delivered.take(self.started) {
            return;
        }
        let instance = envelope.instance();
        let payload = envelope.payload().len();
        let mut attributes = self.attributes("deliver", "process", instance, head.topic, payload);
        attributes.push(KeyValue::new("messaging.message.id", envelope.id().to_string()));
        attributes.extend(conversation(head.correlation_id));
        let group = patterns.iter().find_map(Pattern::queue);
        attributes.extend(group.map(|name| KeyValue::new("messaging.consumer.group.name", name.to_owned())));
        let mut span = SpanBuilder::from_name(format!("deliver {instance}"))
            .with_kind(SpanKind::Consumer)
            .with_attributes(attributes)
            .with_links(vec![Link::with_context(sender)])
            .start_with_context(&*self.tracer, &Context::new());
        if span.is_recording() {
            self.delivered.recorded.fetch_add(1, Ordering::Relaxed);
        }
        span.end();
    }
}

fn conversation(id: Option<&str>) -> Option<KeyValue> {
    id.map(|id| KeyValue::new("messaging.message.conversation_id", id.to_owned()))
}

/// The trace context of a message, if it is valid and sampled.
fn sampled(headers: HeadersView<'_>) -> Option<SpanContext> {
    let parent = TraceParent::of(headers).filter(TraceParent::is_sampled)?;
    let state: Vec<&str> = headers.values(TRACESTATE).collect();
    // An invalid `tracestate` does not invalidate `traceparent`.
    let state: TraceState = state.join(",").parse().unwrap_or_default();
    Some(SpanContext::new(
        TraceId::from_bytes(parent.trace_id),
        SpanId::from_bytes(parent.span_id),
        TraceFlags::new(parent.flags),
        true,
        state,
    ))
}

/// Rate limit and counts for one kind of span.
#[derive(Debug)]
struct SpanLimit {
    limiter: Mutex<RateLimiter>,
    recorded: AtomicU64,
    left_out: AtomicU64,
}

impl Default for SpanLimit {
    fn default() -> Self {
        Self {
            limiter: Mutex::new(RateLimiter::new(SPANS_PER_SECOND, SPANS_PER_SECOND)),
            recorded: AtomicU64::new(0),
            left_out: AtomicU64::new(0),
        }
    }
}

impl SpanLimit {
    fn take(&self, started: Instant) -> bool {
        let now = started.elapsed();
        let is_allowed = self.limiter.lock().take(now);
        if !is_allowed {
            self.left_out.fetch_add(1, Ordering::Relaxed);
        }
        is_allowed
    }

    fn left_out(&self) -> u64 {
        self.left_out.load(Ordering::Relaxed)
    }
}
