//! A request costs no more because there are many subjects or subscriptions. A search through them copies their names, so the
//! memory of a request stands for its cost, and no time is measured.

use std::time::Duration;

use bellwether::streams::{Append, Expect, StreamName};
use bellwether_tests::embedded::draft;
use tokio::time::{self, sleep, timeout};

use crate::clients::NatsClient;
use crate::server::{Server, owner};
use crate::{ALLOCATOR, peak_of};

const MESSAGES: usize = 100_000;
/// A request to the stream with few subjects takes less memory.
const UNDISTURBED_BYTES: usize = 128 * 1024;
/// The check of files reads this much at once, many times a second, for some seconds.
const CHECK_BYTES: usize = 256 * 1024;

/// The median memory of some repetitions of a request, and the answer. The first repetition may search, and another may seem
/// to take nothing because a buffer was freed meanwhile.
async fn cost(client: &mut NatsClient, request: &str) -> (usize, String) {
    let mut all = Vec::new();
    for _ in 0..9 {
        let asking = async {
            let answer = client.ask(request).await;
            if request.contains("batch") {
                client.next().await;
            }
            answer
        };
        all.push(peak_of(asking).await);
    }
    all.sort();
    all.swap_remove(4)
}

/// Waits until the node has done its work on the disk. A paused clock stands still until then.
async fn settle() {
    time::pause();
    sleep(Duration::from_secs(2)).await;
    time::resume();
}

/// Lets time pass until the node has ended a check of its files, whose memory would count for any request meanwhile. The next
/// check is then about a minute away or more.
async fn wait_for_check_of_files() {
    let is_busy = async || peak_of(sleep(Duration::from_secs(1))).await.0 >= CHECK_BYTES;
    time::pause();
    let checked = timeout(Duration::from_secs(500), async {
        while !(is_busy().await && is_busy().await) {}
        while is_busy().await || is_busy().await || is_busy().await {}
    });
    checked.await.expect("a check of files begins and ends");
    time::resume();
}

#[tokio::test]
async fn requests_cost_no_more_with_100_000_subjects_than_with_100() {
    let server = Server::start().await;
    for (stream, subjects) in [("FEW", 100), ("MANY", MESSAGES)] {
        let config = format!(r#"{{"name":"{stream}","subjects":["{stream}.>"],"allow_direct":true}}"#);
        server.prepare([format!("STREAM.CREATE.{stream} {config}")]).await;
        let kind = |nth: usize| if nth.is_multiple_of(2) { "placed" } else { "paid" };
        let topic = |nth: usize| format!("$nats:{stream}:{}:{}", nth % subjects / 2, kind(nth));
        for first in (0..MESSAGES).step_by(100) {
            let append = Append::new(draft(&topic(first), "x"), Expect::Any);
            let append =
                (first + 1..first + 100).fold(append, |all, nth| all.and(draft(&topic(nth), "x"), Expect::Any));
            let name = StreamName::new(stream).unwrap();
            server.node.streams().append(&name, append).await.unwrap();
        }
    }
    settle().await;
    wait_for_check_of_files().await;
    for stream in ["FEW", "MANY"] {
        for (name, policy) in [("durable_name", "explicit"), ("name", "none")] {
            let config = format!(
                r#"{{"{name}":"{policy}","ack_policy":"{policy}","filter_subject":"{stream}.*.paid","inactive_threshold":600000000000}}"#
            );
            server
                .prepare([format!(r#"CONSUMER.CREATE.{stream}.{policy} {{"config":{config}}}"#)])
                .await;
        }
    }
    settle().await;
    let mut client = NatsClient::connect(server.nats, &owner()).await;
    for (request, expected) in [
        ("CONSUMER.INFO.@.explicit", r#""num_pending":50000"#),
        ("CONSUMER.INFO.@.none", r#""num_pending":50000"#),
        (
            r#"DIRECT.GET.@ {"last_by_subj":"@.*.placed"}"#,
            "Nats-Sequence: 99999\r",
        ),
        (r#"DIRECT.GET.@ {"last_by_subj":">"}"#, "Nats-Sequence: 100000\r"),
        (r#"DIRECT.GET.@ {"last_by_subj":"@.49.*"}"#, ".49.paid"),
        (
            r#"DIRECT.GET.@ {"seq":101,"next_by_subj":"@.*.paid"}"#,
            "Nats-Sequence: 102\r",
        ),
        (r#"DIRECT.GET.@ {"next_by_subj":"@.49.*"}"#, "Nats-Sequence: 99\r"),
        (
            r#"DIRECT.GET.@ {"seq":1,"next_by_subj":"@.*.paid","batch":1}"#,
            "Nats-Num-Pending: 49999",
        ),
    ] {
        let few = cost(&mut client, &request.replace('@', "FEW")).await;
        let many = cost(&mut client, &request.replace('@', "MANY")).await;
        println!("{request}: {} and {} bytes", few.0, many.0);
        assert!(
            few.1.contains(expected) && many.1.contains(expected),
            "{request}: {few:?}, {many:?}"
        );
        assert!(
            few.0 < UNDISTURBED_BYTES && many.0 <= 5 * few.0,
            "{request}: {} and {} bytes",
            few.0,
            many.0
        );
    }
}

#[tokio::test]
async fn a_subscription_to_everything_makes_no_request_search_the_others() {
    let server = Server::start().await;
    let connect = async || NatsClient::connect(server.nats, &owner()).await;
    let (mut devices, mut watcher, mut client) = (connect().await, connect().await, connect().await);
    for nth in 10..5_000 {
        devices.send(&format!("SUB devices.{nth}.> {nth}\r\n")).await;
    }
    devices.ask("INFO").await;
    let (alone, _) = cost(&mut client, "INFO").await;
    watcher.send("SUB > 3\r\n").await;
    watcher.ask("INFO").await;
    let (beside, _) = cost(&mut client, "INFO").await;
    assert!(beside <= 5 * alone, "{alone} and {beside} bytes");
}

#[tokio::test]
async fn a_quiet_subscription_takes_little_memory_also_after_a_message() {
    const TOPICS: usize = 25_000;
    let server = Server::start().await;
    let mut client = NatsClient::connect(server.nats, &owner()).await;
    // The route of a topic and the backlog take memory without any subscription, too.
    let publish = |nth: usize| format!("PUB events.user.{nth} 0\r\n\r\n");
    client.send(&String::from_iter((0..TOPICS).map(publish))).await;
    client.ask("INFO").await;
    let before = ALLOCATOR.current_usage();
    let bytes_of_each = async || {
        // Until the subscriptions are confirmed, and empty rings are freed.
        time::pause();
        sleep(Duration::from_secs(61)).await;
        time::resume();
        ALLOCATOR.current_usage().saturating_sub(before) / TOPICS
    };
    for nth in 0..TOPICS {
        client.send(&format!("SUB events.user.{nth} {}\r\n", nth + 10)).await;
    }
    client.ask("INFO").await;
    let quiet = bytes_of_each().await;
    for nth in 0..TOPICS {
        client.send(&publish(nth)).await;
        let (_, message) = client.next().await;
        assert!(message.starts_with("NATS/1.0\r\n"), "{message}");
    }
    client.ask("INFO").await;
    let used = bytes_of_each().await;
    println!("{quiet} and {used} bytes");
    assert!(quiet < 1_600 && used < quiet + 450, "{quiet} and {used} bytes");
}
