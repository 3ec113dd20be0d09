//! Spans of messages with a trace context, as received by an exporter of the OpenTelemetry SDK.

use std::sync::Arc;
use std::time::Duration;

use bellwether::messages::TraceParent;
use bellwether::status::SPANS_PER_SECOND;
use bellwether::streams::{Append, Expect, StreamName, StreamSettings};
use bellwether::{Delivery, Draft, Headers, Instance, Node, NodeBuilder, Pattern, Subscription};
use bellwether_lock::Mutex;
use bellwether_tests::embedded::*;
use opentelemetry::InstrumentationScope;
use opentelemetry::global::BoxedTracer;
use opentelemetry::trace::{SpanContext, SpanKind, Status, TracerProvider};
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider, SpanData, SpanExporter};

const PARENT: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
const STATE: &str = "vendor=1";

/// An exporter that keeps all spans.
#[derive(Debug, Clone, Default)]
struct CollectingExporter(Arc<Mutex<Vec<SpanData>>>);

impl SpanExporter for CollectingExporter {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        self.0.lock().extend(batch);
        Ok(())
    }
}

impl CollectingExporter {
    /// The spans of one kind with the nodes that recorded them, sorted by node.
    fn of_kind(&self, kind: &SpanKind) -> Vec<(String, SpanData)> {
        let spans = self.0.lock();
        let of_kind = spans.iter().filter(|span| span.span_kind == *kind);
        let with_node = of_kind.map(|span| (attribute(span, "messaging.client.id"), span.clone()));
        let mut found: Vec<_> = with_node.collect();
        found.sort_by(|(one, _), (other, _)| one.cmp(other));
        found
    }

    fn count(&self) -> usize {
        self.0.lock().len()
    }

    fn traced(&self, builder: NodeBuilder) -> NodeBuilder {
        self.sampled(builder, Sampler::ParentBased(Box::new(Sampler::AlwaysOn)))
    }

    fn sampled(&self, builder: NodeBuilder, sampler: Sampler) -> NodeBuilder {
        let provider = SdkTracerProvider::builder()
            .with_sampler(sampler)
            .with_simple_exporter(self.clone())
            .build();
        let scope = InstrumentationScope::builder("test").build();
        builder.tracer(BoxedTracer::new(Box::new(provider.tracer_with_scope(scope))))
    }
}

fn attribute(span: &SpanData, name: &str) -> String {
    let known = span.attributes.iter().find(|each| each.key.as_str() == name);
    known.map_or_else(String::new, |each| each.value.as_str().into_owned())
}

fn trace_parent_of(context: &SpanContext) -> TraceParent {
    TraceParent {
        trace_id: context.trace_id().to_bytes(),
        span_id: context.span_id().to_bytes(),
        flags: context.trace_flags().to_u8(),
    }
}

fn with_headers(headers: &[(&str, &str)]) -> Draft {
    let mut of_draft = Headers::default();
    for (name, value) in headers {
        of_draft.push(name, value).unwrap();
    }
    draft("t", "x").correlation_id("story").headers(of_draft)
}

/// Waits for the next message and returns its headers.
async fn next_headers(subscription: &mut Subscription) -> String {
    next_message(subscription).await.head().headers().as_str().to_owned()
}

#[tokio::test]
async fn each_delivery_span_is_linked_to_the_producer_span() {
    let lab = Lab::default();
    let exporter = CollectingExporter::default();
    let a = exporter.traced(lab.builder("a")).start().await.unwrap();
    let join = |name| exporter.traced(lab.builder(name)).seed(address(&a)).start();
    let (b, c) = tokio::join!(join("b"), join("c"));
    let [a, b, c] = linked([a.clone(), b.unwrap(), c.unwrap()]).await;
    let mut at_b = subscribe(&b, Instance::Events, "t").await;
    let mut at_c = subscribe(&c, Instance::Events, "$queue:workers:*").await;
    a.publish(Instance::Events, &draft("t", "without headers")).unwrap();
    let carried = [("n", "1"), ("Traceparent", PARENT), ("tracestate", STATE)];
    let id = a.publish(Instance::Events, &with_headers(&carried)).unwrap();

    let published = exporter.of_kind(&SpanKind::Producer);
    let [(node, producer)] = &published[..] else {
        panic!("{published:?}")
    };
    assert_eq!((node.as_str(), producer.name.as_ref()), ("a", "publish events"));
    let given = TraceParent::parse(PARENT).unwrap();
    let context = trace_parent_of(&producer.span_context);
    assert_eq!(context.trace_id, given.trace_id);
    assert_eq!(producer.parent_span_id.to_bytes(), given.span_id);
    assert!(producer.parent_span_is_remote);
    assert_eq!(producer.span_context.trace_state().header(), STATE);
    assert_eq!(producer.status, Status::Unset);
    for (name, value) in [
        ("messaging.system", "bellwether"),
        ("messaging.operation.name", "publish"),
        ("messaging.operation.type", "send"),
        ("messaging.destination.name", "events/t"),
        ("messaging.message.id", &id.to_string()),
        ("messaging.message.body.size", "1"),
        ("messaging.message.conversation_id", "story"),
    ] {
        assert_eq!(attribute(producer, name), value, "{name}");
    }

    let forwarded = format!("n: 1\r\nTraceparent: {context}\r\ntracestate: {STATE}\r\n");
    for subscription in [&mut at_b, &mut at_c] {
        assert_eq!(next_headers(subscription).await, "");
        assert_eq!(next_headers(subscription).await, forwarded);
    }
    let delivered = exporter.of_kind(&SpanKind::Consumer);
    let at: Vec<_> = delivered.iter().map(|(node, _)| node.as_str()).collect();
    assert_eq!(at, ["b", "c"]);
    for (node, consumer) in &delivered {
        assert_eq!(consumer.name, "deliver events");
        let links = consumer.links.iter().map(|link| trace_parent_of(&link.span_context));
        assert!(links.eq([context]));
        // It has a trace of its own.
        assert_ne!(trace_parent_of(&consumer.span_context).trace_id, given.trace_id);
        assert_eq!(consumer.parent_span_id.to_bytes(), [0; 8]);
        assert_eq!(attribute(consumer, "messaging.message.id"), id.to_string());
        assert_eq!(attribute(consumer, "messaging.operation.type"), "process");
        let group = attribute(consumer, "messaging.consumer.group.name");
        assert_eq!(group, if node == "c" { "workers" } else { "" });
    }
    assert_eq!(exporter.count(), 3);
    let counts = [&a, &b].map(|node| node.span_counts().unwrap());
    let counts = counts.map(|counts| (counts.published, counts.delivered, counts.left_out));
    assert_eq!(counts, [(1, 0, 0), (0, 1, 0)]);
}

/// Starts a node without peers.
async fn alone(lab: &Lab, traced: impl FnOnce(NodeBuilder) -> NodeBuilder) -> Node {
    traced(lab.without_secret("a")).start().await.unwrap()
}

fn text_of(headers: &[(&str, &str)]) -> String {
    let lines = headers.iter().map(|(name, value)| format!("{name}: {value}\r\n"));
    lines.collect()
}

#[tokio::test]
async fn unsampled_or_invalid_contexts_are_forwarded_unchanged_without_spans() {
    let lab = Lab::default();
    let exporter = CollectingExporter::default();
    let node = alone(&lab, |builder| exporter.traced(builder)).await;
    let mut subscription = node
        .internals()
        .subscribe_at_once(Instance::Events, [pattern("t")], None)
        .unwrap();
    let unsampled = PARENT.replace("-01", "-00");
    let upper = PARENT.to_uppercase();
    for headers in [
        &[("traceparent", unsampled.as_str()), ("tracestate", STATE)][..],
        &[("traceparent", upper.as_str())],
        &[("traceparent", "")],
        &[("traceparent", PARENT), ("Traceparent", PARENT)],
        &[("tracestate", STATE)],
        &[("other", PARENT)],
    ] {
        node.publish(Instance::Events, &with_headers(headers)).unwrap();
        assert_eq!(next_headers(&mut subscription).await, text_of(headers));
    }
    assert_eq!(exporter.count(), 0);
    assert_eq!(node.span_counts(), Some(bellwether::status::SpanCounts::default()));
}

#[tokio::test]
async fn a_context_declined_by_the_sampler_is_forwarded_unchanged() {
    let lab = Lab::default();
    let exporter = CollectingExporter::default();
    let node = alone(&lab, |builder| exporter.sampled(builder, Sampler::AlwaysOff)).await;
    let mut subscription = node
        .internals()
        .subscribe_at_once(Instance::Events, [pattern("t")], None)
        .unwrap();
    let headers = [("traceparent", PARENT)];
    node.publish(Instance::Events, &with_headers(&headers)).unwrap();
    assert_eq!(next_headers(&mut subscription).await, text_of(&headers));
    assert_eq!(exporter.count(), 0);
}

#[tokio::test]
async fn a_refused_message_has_a_span_with_an_error_status() {
    let lab = Lab::default();
    let exporter = CollectingExporter::default();
    let node = alone(&lab, |builder| exporter.traced(builder)).await;
    let mut draft = with_headers(&[("traceparent", PARENT)]);
    draft.event = "".into();
    let refused = node.publish(Instance::Events, &draft).unwrap_err();
    let published = exporter.of_kind(&SpanKind::Producer);
    assert_eq!(published[0].1.status, Status::error(refused.to_string()));
    assert_eq!(attribute(&published[0].1, "error.type"), "refused");
}

/// The clock is paused, so that everything happens within one second.
#[tokio::test(start_paused = true)]
async fn spans_are_limited_per_second_and_all_messages_are_delivered() {
    const MORE: u64 = 5;

    let lab = Lab::default();
    let exporter = CollectingExporter::default();
    let node = alone(&lab, |builder| exporter.traced(builder)).await;
    let mut subscription = node
        .internals()
        .subscribe_at_once(Instance::Events, [pattern("t")], None)
        .unwrap();
    let draft = with_headers(&[("traceparent", PARENT)]);
    let mut publish = || {
        node.publish(Instance::Events, &draft).unwrap();
        match subscription.try_next() {
            Some(Delivery::Message(envelope)) => TraceParent::of(envelope.head().headers()).unwrap(),
            other => panic!("{other:?}"),
        }
    };
    let given = TraceParent::parse(PARENT).unwrap();
    let limit = u64::from(SPANS_PER_SECOND.get());
    for _ in 0..limit {
        assert_ne!(publish(), given);
    }
    for _ in 0..MORE {
        assert_eq!(publish(), given, "forwarded unchanged");
    }
    let totals = || {
        let counts = node.span_counts().unwrap();
        (counts.published, counts.delivered, counts.left_out)
    };
    assert_eq!(totals(), (limit, limit, 2 * MORE));
    assert_eq!(exporter.count() as u64, 2 * limit);
    tokio::time::advance(Duration::from_secs(1)).await;
    assert_ne!(publish(), given);
    assert_eq!(totals(), (limit + 1, limit + 1, 2 * MORE));
}

#[tokio::test]
async fn each_way_to_publish_records_one_span_whose_context_the_message_carries() {
    let (lab, exporter) = (Lab::default(), CollectingExporter::default());
    let node = exporter.traced(lab.builder("a")).start().await.unwrap();
    node.integration().enable();
    let (name, traced) = (StreamName::new("s").unwrap(), with_headers(&[("traceparent", PARENT)]));
    let settings = StreamSettings::new(Instance::Events, [Pattern::new("t").unwrap()]);
    node.streams().set(&name, settings).await.unwrap();
    let mut events = subscribe(&node, Instance::Events, "t").await;
    let mut alerts = subscribe(&node, Instance::Alerts, "import_failed").await;

    let append = Append::new(draft("t", "plain"), Expect::Any).and(traced.clone(), Expect::Any);
    node.streams().append(&name, append).await.unwrap();
    next_headers(&mut events).await;
    let mut carried = vec![next_headers(&mut events).await];
    let integration = node.integration().with_headers(traced.headers.clone());
    let sent = integration.broadcast_alert("import_failed", "info", "bad rows", serde_json::json!({}));
    sent.unwrap();
    carried.push(next_headers(&mut alerts).await);
    node.publish(Instance::Events, &traced).unwrap();
    carried.push(next_headers(&mut events).await);
    let late = Append::new(traced, Expect::Version(9));
    node.streams().append(&name, late).await.unwrap_err();

    let spans = exporter.of_kind(&SpanKind::Producer);
    let names = Vec::from_iter(spans.iter().map(|(_, span)| span.name.as_ref()));
    assert_eq!(
        names,
        ["publish events", "publish alerts", "publish events", "publish events"]
    );
    assert_eq!(attribute(&spans[0].1, "messaging.message.id"), "s/2");
    assert_eq!(attribute(&spans[3].1, "error.type"), "refused");
    for (headers, (_, span)) in carried.iter().zip(&spans) {
        let context = trace_parent_of(&span.span_context).to_string();
        assert!(headers.contains(&context), "{headers}");
    }
}
