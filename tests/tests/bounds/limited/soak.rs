//! The situations that take minutes.

use std::time::Duration;

use tokio::time::sleep;

use super::{LIMITS, under, under_limits};
use crate::retrying::Worker;
use crate::steady_crowd::SteadyCrowd;

#[tokio::test]
async fn a_few_clients_stall_on_much() {
    for (protocol, users, messages) in [
        ("WebSocket without credit", 6, (100, 100_000)),
        ("HTTP", 100, (50, 60_000)),
        ("NATS", 130, (100, 30_000)),
        ("HTTP", 2_000, (20, 10_000)),
    ] {
        let name = format!("{users} by {protocol}");
        under_limits(&name, async |scene| scene.stall(protocol, users, messages).await).await;
    }
}

#[tokio::test]
async fn clients_of_jetstream_stall() {
    let gets = Vec::from_iter((1..=12).map(|seq| ("DIRECT.GET.JS", format!(r#"{{"seq":{seq}}}"#))));
    let consumer = |marks| {
        let config = format!(r#"{{"config":{{"ack_policy":"none","deliver_subject":"to.USER"{marks}}}}}"#);
        vec![("CONSUMER.CREATE.JS", config)]
    };
    for (name, messages, clients, requests) in [
        ("gets", (12, 800_000), 60, gets),
        (
            "ordered consumers",
            (12, 800_000),
            250,
            consumer(r#","num_replicas":1,"mem_storage":true"#),
        ),
        ("work groups", (100, 50_000), 250, consumer("")),
        ("work groups with large jobs", (12, 800_000), 250, consumer("")),
        (
            "work groups with jobs too small to share",
            (100, 30_000),
            250,
            consumer(""),
        ),
    ] {
        under_limits(name, async |scene| {
            scene.stall_at_jetstream(messages, clients, &requests).await
        })
        .await;
    }
}

#[tokio::test]
async fn one_client_asks_for_the_last_messages_many_times() {
    under_limits("last:N", async |scene| {
        scene.publish((0..100).map(|_| "board".to_owned()), 60_000).await;
        let mut page = scene.doors.web_socket("/v1/socket").await;
        for id in 0..256 {
            let fields = r#""patterns":["events/board"],"from":"last:100","credit":1"#;
            page.send_frame(&format!(r#"{{"op":"subscribe","id":"{id}",{fields}}}"#))
                .await;
        }
        // Until half of them have a message. The node may end those that have.
        let mut delivered = 0;
        while delivered < 128 {
            delivered += usize::from(page.frame().await.starts_with(r#"{"op":"deliver""#));
        }
        vec![page]
    })
    .await;
}

#[tokio::test]
async fn phones_fall_asleep_over_values_of_their_own() {
    for (phones, bytes) in [(2_000, 200_000), (500, 900_000)] {
        under_limits("asleep over values", async |scene| {
            scene.fall_asleep_over_values(phones, bytes).await
        })
        .await;
    }
}

#[tokio::test]
async fn all_admitted_clients_stall_in_256_mib() {
    all_admitted_clients_stall(LIMITS[0]).await;
}

#[tokio::test]
async fn all_admitted_clients_stall_in_1_gib() {
    all_admitted_clients_stall(LIMITS[1]).await;
}

async fn all_admitted_clients_stall(limit: (usize, usize)) {
    for protocol in crate::crowd::PROTOCOLS {
        for messages @ (_, bytes) in [(40, 2_000), (3, 60_000)] {
            let name = format!("all by {protocol}, messages of {bytes} bytes");
            under(&[limit], &name, async |scene| {
                scene.stall(protocol, scene.subscribers, messages).await
            })
            .await;
        }
    }
}

#[tokio::test]
async fn steady_readers_need_ten_times_the_budget() {
    for protocol in ["HTTP", "WebSocket", "Phoenix"] {
        for (limit, readers) in LIMITS.into_iter().zip([600, 2_400]) {
            under(&[limit], protocol, async |scene| {
                scene.read_steadily(protocol, readers).await
            })
            .await;
        }
    }
}

/// They take far less than the pool, so none has to go.
#[tokio::test]
async fn clients_pause_for_half_a_minute() {
    under(&LIMITS[..1], "pausing", async |scene| {
        let mut paused = Vec::new();
        for protocol in ["HTTP", "WebSocket", "Phoenix", "NATS"] {
            paused.extend(scene.stall(protocol, 10, (1, 300_000)).await);
        }
        sleep(Duration::from_secs(30)).await;
        let mut crowd = SteadyCrowd::new();
        crowd.extend(paused);
        crowd.finish().await;
        Vec::new()
    })
    .await;
}

/// Together the jobs of all groups have 240 MB.
#[tokio::test]
async fn workers_retry_all_their_jobs() {
    const JOBS: usize = 2_000;
    under_limits("retrying", async |scene| {
        let stream = r#"PUT /v1/streams/jobs {"instance":"events","patterns":["job"]}"#;
        assert!(scene.publishers[0].call(stream).await.status.is_success());
        for _ in 0..JOBS {
            let append = format!("POST /v1/append/jobs/job?expect=any {}", "x".repeat(20_000));
            assert!(scene.publishers[0].call(&append).await.status.is_success());
        }
        for group in (0..6).map(|nth| format!("g{nth}")) {
            let create = format!(r#"PUT /v1/groups/{group} {{"stream":"jobs","begin":"earliest"}}"#);
            assert!(scene.publishers[0].call(&create).await.status.is_success());
            let mut worker = Worker::start(scene.doors.web_socket("/v1/socket").await, &group).await;
            for _ in 0..JOBS {
                worker.fail("1h").await;
            }
        }
        Vec::new()
    })
    .await;
}
