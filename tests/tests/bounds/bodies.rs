//! Each operation gets the largest body that it takes, in several shapes. The bounds are those of `limits.md`.

use std::fmt::Write;

use bellwether::catalogue::all_types;
use bellwether::{Draft, Instance, Topic};
use bellwether_access::Grant;
use bellwether_gateway::openapi_document;
use bellwether_tests::Client;
use bellwether_tests::deadline::soon;
use bellwether_tests::operations::{jetstream_requests, routes_without};
use bellwether_tests::rights::{Protocol, entries};

use crate::clients::{Http, NatsClient};
use crate::server::{Server, owner, permissions, token};
use crate::{MIB, peak_of};

/// Memory of a request, beside four times its body: an alert has its context twice, each as a tree and as a typed message. And
/// the memory of the check of an event type.
pub(crate) const REQUEST_BYTES: usize = 128 * MIB;
const CHECK_BYTES: usize = 160 * MIB;
/// Memory that the node takes to read a message that was published.
const READER_BYTES: usize = 40 * MIB;
/// The largest line or frame with one message, and the largest request of JetStream.
const LINE_BYTES: usize = MIB / 3 * 4 + 64 * 1024;
const JETSTREAM_BYTES: usize = 64 * 1024;

const DEFINITIONS: [&str; 7] = [
    r#"PUT /v1/streams/orders {"instance":"events","patterns":["orders:*"]}"#,
    r#"PUT /v1/groups/mail {"instance":"events","patterns":["letters:*"]}"#,
    r#"PUT /v1/processes/pay {"stream":"orders","start":"placed","steps":[{"name":"charge"}]}"#,
    r#"PUT /v1/catalogue/events/paid {"schema":{"type":["array","object","string"]}}"#,
    "PUT /v1/kv/settings",
    r#"STREAM.CREATE.JS {"name":"JS","subjects":["js.*"],"allow_direct":true}"#,
    r#"CONSUMER.CREATE.JS.bill {"config":{"durable_name":"bill","ack_policy":"explicit"}}"#,
];

#[derive(Debug, Clone, Copy)]
enum Shape {
    SmallObjects,
    /// An object with as many small objects as a tree may have, and a text that fills the rest.
    WidestAllowed,
    Deep,
    Numbers,
    LongText,
}

const SHAPES: [Shape; 5] = [
    Shape::SmallObjects,
    Shape::WidestAllowed,
    Shape::Deep,
    Shape::Numbers,
    Shape::LongText,
];

impl Shape {
    /// A text of up to `bytes`, with a value of this shape for the `@` of a template.
    fn fill(self, template: &str, bytes: usize) -> String {
        let room = bytes - template.len() - 16;
        let list = |item: &str| format!("[{}0]", format!("{item},").repeat(room / (item.len() + 1)));
        let value = match self {
            Self::SmallObjects => list(r#"{"a":0}"#),
            Self::Deep => list(&format!("{}0{}", r#"{"":"#.repeat(100), "}".repeat(100))),
            Self::Numbers => list("0"),
            Self::LongText => format!(r#""{}""#, "x".repeat(room)),
            Self::WidestAllowed => {
                let mut fields = String::new();
                for nth in 0..(room / 16).min(38_000) {
                    write!(fields, r#""{nth}":{{"a":0}},"#).unwrap();
                }
                format!(r#"{{{fields}"x":"{}"}}"#, "x".repeat(room - fields.len()))
            }
        };
        template.replace('@', &value)
    }
}

/// The lines of a section of `bodies.txt`.
fn section(name: &str) -> Vec<&'static str> {
    let (_, rest) = include_str!("bodies.txt").split_once(&format!("[{name}]\n")).unwrap();
    rest.lines().take_while(|line| !line.is_empty()).collect()
}

/// A token that may only receive what the tests need for their answers.
fn nobody() -> String {
    let grant = Grant {
        allow_subscribe: permissions(&["events:$nats:r", "events:$nats:r:*", "health:r"]),
        ..Grant::default()
    };
    token("nobody", grant)
}

async fn prepared_server() -> Server {
    let server = Server::start().await;
    server.prepare(DEFINITIONS).await;
    server
}

/// Collects what has taken too much, so that one run names all of it.
#[derive(Default)]
struct Excesses(Vec<String>);

impl Excesses {
    fn check(&mut self, what: (&str, Shape), (peak, answer): (usize, impl std::fmt::Display), bound: usize) {
        let line = format!("{what:?}: {} of {} MiB; {answer:.150}", peak / MIB, bound / MIB);
        println!("{line}");
        self.0.extend((peak > bound).then_some(line));
    }

    fn assert_none(self) {
        assert!(self.0.is_empty(), "{}", self.0.join("\n"));
    }
}

async fn try_routes(lines: Vec<&str>) {
    let (server, mut excesses) = (prepared_server().await, Excesses::default());
    for line in lines {
        let (request, template) = line.split_at(line.match_indices(' ').nth(1).unwrap().0);
        let typed = template.strip_prefix(" as ").and_then(|rest| rest.split_once(' '));
        let (media_type, template) = typed.unwrap_or(("application/json", template.trim()));
        let begin = async |token: String, bytes: usize| {
            let headers = format!("content-type: {media_type}\r\ncontent-length: {bytes}\r\n");
            Http::begin(server.http, &token, request, &headers).await
        };
        // The body never comes.
        if !request.contains("/validate/") {
            let mut refused = begin(nobody(), 1_000).await;
            assert_eq!(soon(line, refused.status()).await, 403, "{line}");
        }
        let largest = match media_type {
            "application/x-ndjson" => LINE_BYTES,
            _ => {
                let mut refused = begin(owner(), 1024 * MIB).await;
                assert_eq!(soon(line, refused.status()).await, 413, "{line}");
                let words = refused.glance().await;
                let (_, limit) = words.split_once("at most ").unwrap();
                limit.split(' ').next().unwrap().parse().unwrap()
            }
        };
        for shape in SHAPES {
            let body = shape.fill(template, largest);
            let sending = async {
                let mut client = begin(owner(), body.len()).await;
                client.send(body.as_bytes()).await;
                client.status().await;
                client.glance().await
            };
            let of_tree = if request.contains("/events/paid") {
                CHECK_BYTES
            } else {
                REQUEST_BYTES
            };
            excesses.check((line, shape), peak_of(sending).await, of_tree + 4 * largest);
        }
    }
    excesses.assert_none();
}

#[tokio::test]
async fn no_body_of_a_route_takes_more_memory_than_stated_or_is_read_without_a_right() {
    try_routes(section("http")).await;
}

#[tokio::test]
async fn no_body_of_a_restore_takes_more_memory_than_stated_or_is_read_without_a_right() {
    try_routes(section("restore")).await;
}

#[tokio::test]
async fn the_table_has_each_route_with_a_body_and_the_others_read_none() {
    let requests: Vec<String> = [section("http"), section("restore")]
        .concat()
        .into_iter()
        .map(String::from)
        .collect();
    let (server, document) = (prepared_server().await, openapi_document());
    for route in routes_without(&document, &requests) {
        let (method, path) = route.template.split_once(' ').unwrap();
        let operation = &document["paths"][path][method.to_lowercase()];
        assert!(operation["requestBody"].is_null(), "add {route:?} to bodies.txt");
        let request = route.template.replace(['{', '}'], "");
        for token in [nobody(), owner()] {
            // The body never comes.
            let mut client = Http::begin(server.http, &token, &request, "content-length: 1000000\r\n").await;
            let (peak, status) = peak_of(soon(&request, client.status())).await;
            assert!(
                status != 408 && peak < REQUEST_BYTES,
                "{request}: {status}, {peak} bytes"
            );
        }
    }
}

#[tokio::test]
async fn no_frame_of_a_websocket_takes_more_memory_than_stated() {
    let (server, lines, mut excesses) = (prepared_server().await, section("websocket"), Excesses::default());
    // The error for an unknown request lists all others.
    let mut socket = Http::web_socket(server.http, &owner(), "/v1/socket").await;
    socket.send_frame(r#"{"op":"?"}"#).await;
    let mut refusal = String::new();
    while !refusal.contains("; use ") {
        refusal = socket.frame().await;
    }
    let known = refusal.split_once("; use ").unwrap().1.split('"').next().unwrap();
    for op in known.replace("and for work groups", "").split([' ', ',']) {
        let is_tried = lines.iter().any(|line| line.starts_with(&format!(r#"{{"op":"{op}""#)));
        assert!(is_tried || ["", "or"].contains(&op), "add `{op}` to bodies.txt");
    }
    for (line, shape, token) in attempts(&lines) {
        let frame = shape.fill(line, if line.contains("payload") { MIB } else { LINE_BYTES });
        let mut socket = Http::web_socket(server.http, &token, "/v1/socket").await;
        let sending = async {
            socket.send_frame(&frame).await;
            socket.send_frame(r#"{"op":"ping","ref":"end"}"#).await;
            while !socket.frame().await.contains(r#""end""#) {}
            "answered"
        };
        excesses.check((line, shape), peak_of(sending).await, REQUEST_BYTES);
    }
    excesses.assert_none();
}

#[tokio::test]
async fn no_frame_of_phoenix_takes_more_memory_than_stated() {
    let (server, lines, mut excesses) = (prepared_server().await, section("phoenix"), Excesses::default());
    for event in entries(Protocol::Phoenix).iter().map(|entry| entry.request) {
        let is_tried = lines.iter().any(|line| line.contains(&format!(r#","{event}","#)));
        assert!(is_tried, "add `{event}` to bodies.txt");
    }
    for (line, shape, token) in attempts(&lines) {
        let frame = shape.fill(line, MIB);
        let mut socket = Http::web_socket(server.http, &token, "/socket/websocket?vsn=2.0.0").await;
        socket.send_frame(r#"["1","1","health:r","phx_join",{}]"#).await;
        assert!(socket.frame().await.contains(r#""status":"ok""#));
        let sending = async {
            socket.send_frame(&frame).await;
            loop {
                let answer = socket.frame().await;
                if answer.contains(r#","2","#) {
                    return answer;
                }
            }
        };
        excesses.check((line, shape), peak_of(sending).await, REQUEST_BYTES);
    }
    excesses.assert_none();
}

#[tokio::test]
async fn no_request_of_jetstream_takes_more_memory_than_stated() {
    /// Requests that are sent before any answer is read. Their trees together would exceed the bound.
    const AT_ONCE: usize = 24;
    let (server, lines, mut excesses) = (prepared_server().await, section("nats"), Excesses::default());
    for subject in jetstream_requests() {
        let is_tried = |line: &&str| {
            line.strip_prefix(subject)
                .is_some_and(|rest| rest.starts_with([' ', '.']))
        };
        assert!(lines.iter().any(is_tried), "add `{subject}` to bodies.txt");
    }
    for (line, shape, token) in attempts(&lines) {
        let (largest, longer) = (shape.fill(line, JETSTREAM_BYTES), shape.fill(line, MIB));
        let mut client = NatsClient::connect(server.nats, &token).await;
        let at_once = if matches!(shape, Shape::Deep) { AT_ONCE } else { 1 };
        let sending = async {
            for request in std::iter::repeat_n(&largest, at_once).chain([&longer]) {
                client.request(request).await;
            }
            for _ in 0..at_once {
                client.next().await;
            }
            client.next().await.1
        };
        excesses.check((line, shape), peak_of(sending).await, REQUEST_BYTES);
    }
    excesses.assert_none();
}

/// Each line in each shape, without rights and with all.
fn attempts<'a>(lines: &[&'a str]) -> impl Iterator<Item = (&'a str, Shape, String)> {
    let shaped = lines.iter().flat_map(|line| SHAPES.map(|shape| (*line, shape)));
    shaped.flat_map(|(line, shape)| [nobody(), owner()].map(|token| (line, shape, token)))
}

/// Nodes read some fields of the typed messages, whoever has published them: for alerts, health, filters and rights.
#[tokio::test]
async fn no_published_message_takes_more_memory_than_stated_where_it_is_read() {
    let (server, mut excesses) = (Server::start().await, Excesses::default());
    let patterns = Instance::ALL.map(|instance| format!("pattern={instance}/*")).join("&");
    let subscriber = Client::connect(server.http).await.with_token(&owner());
    let _filtered = subscriber.open(&format!("{patterns}&severity=critical")).await;
    for known in all_types() {
        let example = known.example();
        let topic = Topic::new(&known.topic_of(&example)).unwrap();
        let mut fields = example.as_object().unwrap().keys();
        let object = fields.find(|field| example[field].is_object());
        for field in ["severity"].into_iter().chain(object.map(String::as_str)) {
            let mut template = example.clone();
            template[field] = "LARGE".into();
            let template = template.to_string().replace('@', "").replace(r#""LARGE""#, "@");
            let draft = Draft::new(topic.clone(), known.tag).json(Shape::SmallObjects.fill(&template, MIB));
            let publishing = async {
                let _ = server.node.publish(known.instance, &draft);
                // The test has one thread, so the tasks that read the message have their turn meanwhile.
                server.call(&owner(), "GET /v1/alerts").await.status
            };
            let what = format!("{} in {field}", known.tag);
            excesses.check((&what, Shape::SmallObjects), peak_of(publishing).await, READER_BYTES);
        }
    }
    excesses.assert_none();
}

#[tokio::test]
async fn a_long_list_within_a_field_is_published_whole() {
    let server = Server::start().await;
    let subscriber = Client::connect(server.http).await.with_token(&owner());
    let mut alerts = subscriber.open("pattern=alerts/*").await;
    // An alert has its context twice, and must fit into one payload.
    let rows = Shape::SmallObjects.fill("@", 500_000);
    let arguments = format!(r#"{{"alert_type":"t","severity":"error","message":"m","context":{{"rows":{rows}}}}}"#);
    server.prepare([format!("POST /v1/broadcast/alert {arguments}")]).await;
    while !alerts.next().await.unwrap().contains(&rows) {}
    assert_eq!(server.node.alerts().open()[0].title, "m");
}
