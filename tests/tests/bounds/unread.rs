//! A NATS client asks for much and reads nothing. It holds at most `queued_bytes`, and gets everything once it reads.

use crate::clients::NatsClient;
use crate::server::{Server, owner};
use crate::{MIB, peak_of, settled};

/// The default of `queued_bytes`, and what reads take while they run.
const BOUND: usize = (64 + 32) * MIB;
const MESSAGES: usize = 8;
const MESSAGE_BYTES: usize = 1_000_000;

async fn server() -> Server {
    let server = Server::start().await;
    let stream = r#"STREAM.CREATE.JS {"name":"JS","subjects":["js.*"],"allow_direct":true}"#;
    server.prepare([stream]).await;
    let payload = "x".repeat(MESSAGE_BYTES);
    server
        .prepare((0..MESSAGES).map(|nth| format!("js.{nth} {payload}")))
        .await;
    server
}

/// Sends all requests, waits, and then reads until `expected` large messages have come.
async fn assert_bounded(client: &mut NatsClient, requests: impl Iterator<Item = String>, expected: usize) {
    let asking = async {
        for request in requests {
            client.request(&request).await;
        }
        settled().await;
        for _ in 0..expected {
            while client.next().await.0 < MESSAGE_BYTES {}
        }
    };
    let (peak, ()) = peak_of(asking).await;
    println!("{} MiB", peak / MIB);
    assert!(peak <= BOUND, "{} MiB", peak / MIB);
}

#[tokio::test]
async fn gets_that_are_not_read_wait() {
    let server = server().await;
    for (request, messages) in [
        (r#"DIRECT.GET.JS {"seq":1,"batch":3}"#, 3),
        (r#"DIRECT.GET.JS {"multi_last":["js.1","js.2"]}"#, 2),
        (r#"DIRECT.GET.JS {"seq":1}"#, 1),
        (r#"STREAM.MSG.GET.JS {"seq":1}"#, 1),
    ] {
        println!("{request}");
        let mut client = NatsClient::connect(server.nats, &owner()).await;
        assert_bounded(
            &mut client,
            std::iter::repeat_n(request.to_owned(), 150),
            150 * messages,
        )
        .await;
    }
}

#[tokio::test]
async fn readers_that_are_not_read_wait_and_idle_readers_hold_up_no_other() {
    const READERS: usize = 120;
    let server = server().await;
    let mut client = NatsClient::connect(server.nats, &owner()).await;
    for nth in 0..READERS {
        // Without the marks of an ordered consumer, it would be a work group.
        let marks = r#""num_replicas":1,"mem_storage":true,"inactive_threshold":300000000000"#;
        let config = format!(r#"{{"name":"r{nth}","ack_policy":"none",{marks}}}"#);
        let created = client
            .ask(&format!(r#"CONSUMER.CREATE.JS.r{nth} {{"config":{config}}}"#))
            .await;
        assert!(!created.contains(r#""error""#), "{created}");
    }
    // After each round, the readers that have a page keep the rest of it.
    for _ in 0..2 {
        let pulls = (0..READERS).map(|nth| format!("CONSUMER.MSG.NEXT.JS.r{nth} 1"));
        assert_bounded(&mut client, pulls, READERS).await;
    }
    for nth in 0..READERS {
        let info = client.ask(&format!("CONSUMER.INFO.JS.r{nth}")).await;
        assert!(info.contains(&format!(r#""num_pending":{}"#, MESSAGES - 2)), "{info}");
    }
}

#[tokio::test]
async fn pull_requests_with_long_subjects_are_refused_beyond_their_memory() {
    let server = Server::start().await;
    server
        .prepare([r#"STREAM.CREATE.JS {"name":"JS","subjects":["js.*"]}"#])
        .await;
    let mut client = NatsClient::connect(server.nats, &owner()).await;
    let reply = format!("r.{}", "x".repeat(3_000));
    // Each consumer stays within its own 512 requests.
    for nth in 0..4 {
        let config = format!(r#"{{"durable_name":"c{nth}","ack_policy":"explicit"}}"#);
        server
            .prepare([format!(r#"CONSUMER.CREATE.JS.c{nth} {{"config":{config}}}"#)])
            .await;
        for _ in 0..400 {
            client
                .request_for(&reply, &format!("CONSUMER.MSG.NEXT.JS.c{nth}"))
                .await;
        }
    }
    assert!(client.next().await.1.contains("409 Exceeded MaxWaiting"));
}
