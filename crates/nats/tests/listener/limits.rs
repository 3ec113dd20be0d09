//! Refused input, the error for each, and whether the connection stays open.

use std::time::{Duration, Instant as Clock};

use bellwether::Instance;
use bellwether_access::{Access, Limits, Policy};
use bellwether_tests::deadline::until;

use crate::test_server::TestServer;
use crate::wire::Wire;

#[tokio::test]
async fn invalid_operations_end_the_connection() {
    let server = TestServer::single().await;
    let long = format!("SUB {} 1\r\n", "x".repeat(5000));
    for (sent, error) in [
        ("HELLO\r\n", "Unknown Protocol Operation"),
        ("\u{16}\u{3}\u{1}", "Unknown Protocol Operation"),
        ("PUB a x\r\n", "Parser Error"),
        ("PUB a 1\r\nxy\r\n", "Parser Error"),
        ("CONNECT nonsense\r\n", "Parser Error"),
        ("PUB a 1048577\r\n", "Maximum Payload Violation: max_payload is 1048576"),
        ("CONNECT {\"protocol\":7}\r\n", "Invalid Client Protocol"),
        (
            "CONNECT {\"no_responders\":true}\r\n",
            "No Responders Requires Headers Support",
        ),
        (long.as_str(), "Maximum Control Line Exceeded"),
    ] {
        let mut wire = server.plain_client().await;
        wire.send(sent).await;
        wire.expect_end(&format!("-ERR '{error}'")).await;
    }
}

#[tokio::test]
async fn a_client_gets_the_error_even_while_its_large_payload_is_still_arriving() {
    let server = TestServer::single().await;
    let mut wire = server.plain_client().await;
    let message = format!("PUB a 3000000\r\n{}\r\n", "x".repeat(3_000_000));
    wire.send(&message).await;
    wire.expect_end("-ERR 'Maximum Payload Violation: max_payload is 1048576'")
        .await;
}

/// Client libraries survive only a permissions violation. nats-py expects the error of a NATS server for an invalid
/// subscription.
#[tokio::test]
async fn a_refused_message_or_subscription_does_not_end_the_connection() {
    let server = TestServer::single().await;
    let mut wire = server.plain_client().await;
    for (sent, error) in [
        ("SUB a..b 1", "Invalid Subject"),
        ("SUB a.>.b 1", "Invalid Subject"),
        (
            "SUB events.user:1 1",
            "Permissions Violation for Subscription to \"events.user:1\": below `events`, a token must not contain any of : % \
             * > + or a control character; other subjects may. The escapes %2E %20 %2A %3E %25 are allowed",
        ),
        (
            "SUB events.$queue.w.a 1",
            "Permissions Violation for Subscription to \"events.$queue.w.a\": the subject is reserved for the mesh",
        ),
        (
            "PUB a.* 0\r\n",
            "Permissions Violation for Publish to \"a.*\": Invalid Publish Subject",
        ),
        (
            "PUB events.user:1 0\r\n",
            "Permissions Violation for Publish to \"events.user:1\": below `events`, a token must not contain any of : % * > \
             + or a control character; other subjects may. The escapes %2E %20 %2A %3E %25 are allowed",
        ),
        (
            "PUB a.b.c.d.e.f.g.h.i.j.k.l.m.n.o.p.q 0\r\n",
            "Permissions Violation for Publish to \"a.b.c.d.e.f.g.h.i.j.k.l.m.n.o.p.q\": the subject stands for a topic, \
             which has at most 240 bytes and 16 levels",
        ),
        (
            "PUB a > 0\r\n",
            "Permissions Violation for Publish to \"a\": reply subject: Invalid Publish Subject",
        ),
        (
            "PUB events.$queue.w.a 0\r\n",
            "Permissions Violation for Publish to \"events.$queue.w.a\"",
        ),
        (
            "PUB diagnostics.$bw.nats.b 0\r\n",
            "Permissions Violation for Publish to \"diagnostics.$bw.nats.b\"",
        ),
    ] {
        wire.send(&format!("{sent}\r\n")).await;
        wire.expect(&format!("-ERR '{error}'")).await;
    }
    wire.send_bytes(b"SUB > \xff 1\r\n").await;
    wire.expect("-ERR 'Permissions Violation for Subscription to \">\": the name of the queue group is not UTF-8'")
        .await;
    wire.send("SUB a 1\r\nPUB a 2\r\nok\r\n").await;
    wire.expect_message("MSG a 1", "ok").await;
}

#[tokio::test]
async fn json_that_subscribers_could_not_parse_is_refused() {
    let server = TestServer::single().await;
    let mut wire = server.client().await;
    let nested = |depth: usize| format!("{}{}", "[".repeat(depth), "]".repeat(depth));
    let headers = "NATS/1.0\r\nContent-Type: application/json\r\n\r\n";
    let publish = |payload: &str| {
        let bytes = headers.len() + payload.len();
        format!("HPUB a {} {bytes}\r\n{headers}{payload}\r\n", headers.len())
    };
    wire.send("SUB a 1\r\n").await;
    wire.send(&publish(&nested(200))).await;
    let error = wire.line().await;
    assert!(
        error.contains("Permissions Violation for Publish to \"a\": the payload has"),
        "{error}"
    );
    wire.send(&publish(&nested(100))).await;
    assert_eq!(wire.message().await.payload, nested(100));
    wire.send(&format!("PUB a 400\r\n{}\r\n", nested(200))).await;
    assert_eq!(
        wire.message().await.payload,
        nested(200),
        "it does not claim to be JSON"
    );
}

#[tokio::test]
async fn a_payload_of_the_maximum_size_is_accepted_and_delivered() {
    let server = TestServer::single().await;
    let mut wire = server.plain_client().await;
    let payload = "x".repeat(1 << 20);
    wire.send(&format!("SUB a 1\r\nPUB a {}\r\n{payload}\r\n", payload.len()))
        .await;
    wire.expect_message("MSG a 1", &payload).await;
    wire.sync().await;
}

#[tokio::test]
async fn a_silent_client_is_pinged_twice_and_then_disconnected() {
    let server = TestServer::start("a", &[], |settings| settings.ping_interval = Duration::from_millis(600)).await;
    let mut wire = server.plain_client().await;
    wire.expect("PING").await;
    wire.send("PONG\r\n").await;
    wire.expect("PING").await;
    wire.expect("PING").await;
    wire.expect_end("-ERR 'Stale Connection'").await;
}

#[tokio::test]
async fn a_client_beyond_the_idle_connections_gets_an_error() {
    let server = TestServer::start("a", &[], |settings| settings.max_idle = 2).await;
    let _one = Wire::connect(server.addr).await;
    let mut two = Wire::connect(server.addr).await;
    Wire::connect(server.addr)
        .await
        .expect_end("-ERR 'Maximum Connections Exceeded'")
        .await;
    two.sync().await;
    drop(two);
    // Capacity is free again once the listener has noticed that the client is gone.
    for attempt in 0.. {
        assert!(attempt < 500, "the listener still counts a client that is gone");
        let mut wire = Wire::connect(server.addr).await;
        wire.send("PING\r\n").await;
        if wire.line().await == "PONG" {
            break;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test]
async fn a_client_beyond_its_rate_is_slowed_and_loses_nothing() {
    let mut limits = Limits::default();
    limits.bytes_per_second = Some(10_000);
    let server = TestServer::with_access(Access::new(Policy::open().with_limits(limits), None)).await;
    let mut wire = server.plain_client().await;
    let large = "x".repeat(14_000);
    let started = Clock::now();
    wire.send(&format!("SUB a 1\r\nPUB a 14000\r\n{large}\r\nPUB a 1\r\nx\r\n"))
        .await;
    wire.expect_message("MSG a 1", &large).await;
    wire.expect_message("MSG a 1", "x").await;
    // The large payload used up the allowance of 1.4 seconds, of which one was saved up.
    assert!(started.elapsed() >= Duration::from_millis(400));
    wire.sync().await;
}

#[tokio::test]
async fn requests_to_jetstream_count_as_messages_and_are_refused_in_its_own_form() {
    let mut limits = Limits::default();
    limits.messages_per_second = Some(1);
    for (request, refusal) in [("STREAM.NAMES", "\"code\":429"), ("DIRECT.GET.EVENTS", "NATS/1.0 429 ")] {
        let server = TestServer::with_access(Access::new(Policy::open().with_limits(limits), None)).await;
        let mut wire = server.client().await;
        let request = format!("PUB $JS.API.{request} r 0\r\n\r\n");
        wire.send(&format!("SUB r 1\r\n{}", request.repeat(2))).await;
        let mut refused = 0;
        for _ in 0..2 {
            let response = wire.message().await;
            refused += usize::from(format!("{}{}", response.headers, response.payload).contains(refusal));
        }
        assert_eq!(refused, 1, "{request}");
        // Pull requests and answers are about messages that the client receives.
        wire.send("PUB $JS.API.CONSUMER.MSG.NEXT.EVENTS.none r 0\r\n\r\n").await;
        assert!(wire.message().await.headers.starts_with("NATS/1.0 503"));
        wire.sync().await;
    }
}

/// Goal: a client that publishes without a pause delays others by its turn only. Method: all share one thread. While
/// the flood is published, another client gets its answer.
#[tokio::test]
async fn a_busy_client_does_not_stall_others() {
    const FLOOD: u64 = 40_000;
    let server = TestServer::single().await;
    let (mut busy, mut other) = (server.plain_client().await, server.plain_client().await);
    let published = || server.node.instances()[Instance::Events.index()].published;
    let flood = "PUB a 0\r\n\r\n".repeat(usize::try_from(FLOOD).unwrap());
    let asking = async {
        while published() == 0 {
            tokio::task::yield_now().await;
        }
        other.sync().await;
        assert!(published() < FLOOD / 2, "{} messages were published first", published());
    };
    tokio::join!(busy.send(&flood), asking);
    busy.sync().await;
    assert_eq!(published(), FLOOD);
}

/// Publishes `messages` messages of `bytes` bytes each to the subscribers of `flood`.
async fn flood(server: &TestServer, messages: usize, bytes: usize) {
    let text = "x".repeat(bytes);
    for _ in 0..messages {
        server.publish(Instance::Events, "flood", &text);
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

#[tokio::test]
async fn a_slow_client_gets_whole_messages_and_then_the_end_so_that_it_reconnects() {
    let server = TestServer::single().await;
    let (mut stuck, mut reader) = (server.plain_client().await, server.plain_client().await);
    for wire in [&mut stuck, &mut reader] {
        wire.carry_out("SUB events.flood 1\r\n").await;
    }
    // No more than it takes: once it is found slow, the client has only two seconds to read the rest.
    for sent in 0.. {
        assert!(sent < 100, "the client is not found slow");
        flood(&server, 1, 1 << 20).await;
        // The other client gets everything meanwhile.
        assert_eq!(reader.message().await.payload.len(), 1 << 20);
        if server.node.subscribers(Some(Instance::Events), None).len() < 2 {
            break;
        }
    }
    let mut messages = 0;
    loop {
        // The next line belongs to a message, or is empty at the end.
        let line = stuck.line().await;
        if line.starts_with("MSG ") {
            assert_eq!(stuck.line().await.len(), 1 << 20);
            messages += 1;
            continue;
        }
        assert_eq!(line, "");
        break;
    }
    assert!(messages < 64, "{messages}");
    flood(&server, 1, 7).await;
    assert_eq!(reader.message().await.payload.len(), 7);
}

#[tokio::test]
async fn a_client_that_reads_nothing_is_disconnected_after_the_deadline() {
    let server = TestServer::start("a", &[], |settings| {
        settings.write_deadline = Duration::from_millis(200)
    })
    .await;
    let mut stuck = server.plain_client().await;
    stuck.carry_out("SUB events.flood 1\r\n").await;
    // More than the socket buffers take, less than the client's limit.
    flood(&server, 20, 1 << 20).await;
    until("its subscription is removed", || {
        server.node.subscribers(Some(Instance::Events), None).is_empty()
    })
    .await;
}
