//! Clients stall or read slowly at a process in a cgroup with a limit of memory. It lives, and a reader of another topic gets
//! everything.
//!
//! These tests need root. Only `scripts/soak memory` runs those in the module `soak`.

mod soak;

use std::fs::{create_dir, read_to_string, remove_dir, write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use bellwether_tests::environment::{raise_file_limit, skip};
use bellwether_tests::{Client, Lab, Process, wait_until_linked};
use tokio::time::sleep;

use crate::MIB;
use crate::clients::{Http, NatsClient};
use crate::crowd::Doors;
use crate::paces::WITNESS_BYTES;
use crate::steady_crowd::{END, SteadyCrowd};

/// The limits, each with the number of subscribers that it must admit.
const LIMITS: [(usize, usize); 2] = [(256 * MIB, 2_500), (1024 * MIB, 12_500)];

struct Cgroup(PathBuf);

impl Cgroup {
    /// Named like a unit, whose limit the node reads.
    fn new(limit: usize) -> Option<Self> {
        let (parent, file) = match Path::new("/sys/fs/cgroup/cgroup.controllers").exists() {
            true => ("/sys/fs/cgroup", "memory.max"),
            false => ("/sys/fs/cgroup/memory", "memory.limit_in_bytes"),
        };
        let folder = Path::new(parent).join(format!("bellwether-{}.service", std::process::id()));
        create_dir(&folder).ok()?;
        write(folder.join(file), limit.to_string()).unwrap();
        // Each version has only one of these. The second makes version 1 count the sockets.
        let _ = write(folder.join("memory.swap.max"), "0");
        let _ = write(folder.join("memory.kmem.tcp.limit_in_bytes"), (1_u64 << 40).to_string());
        Some(Self(folder))
    }

    /// The bytes that cannot be reclaimed. Version 1 does not hold those of sockets against the limit.
    fn used(&self) -> usize {
        let read = |file| read_to_string(self.0.join(file)).unwrap_or_default();
        let stat = read("memory.stat");
        let is_counted = |(name, _): &(&str, &str)| ["rss", "anon", "kernel", "sock"].contains(name);
        let of_stat = stat.lines().filter_map(|line| line.split_once(' ')).filter(is_counted);
        let of_files = ["memory.kmem.usage_in_bytes", "memory.kmem.tcp.usage_in_bytes"].map(read);
        let all = of_stat
            .map(|(_, bytes)| bytes)
            .chain(of_files.iter().map(|bytes| bytes.trim()));
        all.filter_map(|bytes| bytes.parse::<usize>().ok()).sum()
    }
}

impl Drop for Cgroup {
    /// Its node is killed first, and takes a moment to end.
    #[expect(clippy::disallowed_methods, reason = "the test is over")]
    fn drop(&mut self) {
        for _ in (0..100).take_while(|_| remove_dir(&self.0).is_err()) {
            std::thread::sleep(Duration::from_millis(50));
        }
    }
}

/// The limited node, and a peer. Both publish.
struct Scene {
    doors: Doors,
    subscribers: usize,
    publishers: [Client; 2],
    reader: bellwether_tests::Stream,
    batches: usize,
}

impl Scene {
    /// Publishes a message of this size on each topic. After each batch, the reader gets one of [`WITNESS_BYTES`].
    async fn publish(&mut self, topics: impl IntoIterator<Item = String>, bytes: usize) {
        let line = |topic: &str, bytes| {
            let payload = "x".repeat(bytes) + END;
            format!("{{\"instance\":\"events\",\"topic\":\"{topic}\",\"payload\":\"{payload}\"}}\n")
        };
        for some in Vec::from_iter(topics).chunks((MIB / bytes).max(1)) {
            // Both sizes come from both nodes.
            let awake = line("awake", WITNESS_BYTES[self.batches / 2 % 2]);
            let lines = String::from_iter(some.iter().map(|topic| line(topic, bytes))) + &awake;
            self.batches += 1;
            let publisher = &mut self.publishers[self.batches % 2];
            let answer = publisher.post("/v1/publish", "application/x-ndjson", lines).await;
            assert!(answer.body.contains(r#""failed":0"#), "{answer:.300?}");
            self.reader.message().await;
        }
    }

    /// Each of these users has a topic of its own, reads nothing, and gets this many messages of this size.
    async fn stall(&mut self, protocol: &str, users: usize, (messages, bytes): (usize, usize)) -> Vec<Http> {
        let crowd = self.doors.subscribers(protocol, 0..users).await;
        let topics = (0..messages)
            .flat_map(|_| 0..users)
            .map(|user| Doors::topic(protocol, user));
        self.publish(topics, bytes).await;
        crowd
    }

    /// Each of these users gets a message of 900 kB on a topic of its own, or a gap. It reads slowly until all are published.
    async fn read_steadily(&mut self, protocol: &str, users: usize) -> Vec<Http> {
        let mut crowd = SteadyCrowd::by(protocol);
        crowd.extend(self.doors.subscribers(protocol, 0..users).await);
        self.publish((0..users).map(|user| Doors::topic(protocol, user)), 900_000)
            .await;
        sleep(Duration::from_secs(10)).await;
        crowd.finish().await;
        Vec::new()
    }

    /// Each of these phones asks for a value of its own, and falls asleep. New clients get their values meanwhile.
    async fn fall_asleep_over_values(&mut self, phones: usize, bytes: usize) -> Vec<Http> {
        let of_phones = (0..phones).map(|phone| (format!("phone{phone}"), bytes));
        let of_witnesses = WITNESS_BYTES.map(|bytes| (format!("witness{bytes}"), bytes));
        assert!(self.publishers[0].call("PUT /v1/kv/b").await.status.is_success());
        for (key, bytes) in of_phones.chain(of_witnesses) {
            let put = format!("PUT /v1/kv/b/keys/{key} {}", "x".repeat(bytes));
            assert!(self.publishers[0].call(&put).await.status.is_success());
        }
        let mut crowd = Vec::new();
        for phone in 0..phones {
            let get = format!("GET /v1/kv/b/keys/phone{phone}");
            crowd.push(self.doors.request(&get, "\r\n").await);
        }
        for bytes in WITNESS_BYTES.into_iter().cycle().take(20) {
            let mut witness = Client::connect(self.doors.http).await;
            let value = witness.get(&format!("/v1/kv/b/keys/witness{bytes}")).await;
            assert_eq!(value.body.len(), bytes);
            self.publish(["other".to_owned()], bytes).await;
        }
        crowd
    }

    async fn prepare(&self, requests: impl IntoIterator<Item = String>) {
        let mut client = NatsClient::connect(self.doors.nats, "").await;
        for request in requests {
            let answer = client.ask(&request).await;
            assert!(!answer.contains(r#""error""#), "{answer}");
        }
    }

    /// A stream with this many messages of this size, which each client asks for with these requests, one client after the other.
    async fn stall_at_jetstream(
        &mut self,
        (messages, bytes): (usize, usize),
        clients: usize,
        requests: &[(&str, String)],
    ) -> Vec<Http> {
        let stream = r#"STREAM.CREATE.JS {"name":"JS","subjects":["js.*"],"allow_direct":true}"#.to_owned();
        let messages = (0..messages).map(|nth| format!("js.{nth} {}", "x".repeat(bytes)));
        self.prepare([stream].into_iter().chain(messages)).await;
        let mut crowd = Vec::new();
        for user in 0..clients {
            crowd.push(self.doors.ask_jetstream(user, requests).await);
            sleep(Duration::from_millis(20)).await;
        }
        crowd
    }
}

/// Plays a situation under each limit. Its clients stay for some seconds after it.
async fn under_limits(name: &str, situation: impl AsyncFn(&mut Scene) -> Vec<Http>) {
    under(&LIMITS, name, situation).await;
}

async fn under(limits: &[(usize, usize)], name: &str, situation: impl AsyncFn(&mut Scene) -> Vec<Http>) {
    for &(limit, subscribers) in limits {
        raise_file_limit();
        let Some(cgroup) = Cgroup::new(limit) else {
            return skip("a cgroup needs root");
        };
        let lab = Lab::default();
        let a = lab
            .node("a")
            .with_integration()
            .with_nats()
            .in_cgroup(&cgroup.0)
            .start()
            .await;
        let b = lab.node("b").with_integration().seed(a.mesh()).start().await;
        wait_until_linked(&[&a, &b]).await;
        let mut peak = 0;
        tokio::select! {
            () = play(&a, &b, subscribers, &situation) => {}
            () = async {
                loop {
                    peak = peak.max(cgroup.used());
                    sleep(Duration::from_millis(20)).await;
                }
            } => {}
        }
        println!("{name}: {} of {} MiB", peak / MIB, limit / MIB);
        assert!((MIB..limit).contains(&peak), "{name}");
        let found = a.run("doctor").await.stdout;
        assert!(found.contains(&format!("it may use {} MiB", limit / MIB)), "{found}");
    }
}

async fn play(a: &Process, b: &Process, subscribers: usize, situation: &impl AsyncFn(&mut Scene) -> Vec<Http>) {
    let mut scene = Scene {
        doors: Doors::of_process(a),
        subscribers,
        publishers: [a.client().await, b.client().await],
        reader: a.client().await.subscribe(&["events/awake"]).await,
        batches: 0,
    };
    let _crowd = situation(&mut scene).await;
    for _ in 0..50 {
        scene.publish(["other".to_owned()], 10_000).await;
        sleep(Duration::from_millis(100)).await;
    }
}

/// Together they need ten times the budget of 51 MiB.
#[tokio::test]
async fn a_node_of_256_mib_serves_a_steady_crowd_beside_stalled_clients() {
    under(&LIMITS[..1], "steady and stalled", async |scene| {
        let stalled = scene.stall("NATS", 30, (1, 900_000)).await;
        scene.read_steadily("HTTP", 570).await;
        stalled
    })
    .await;
}

#[tokio::test]
async fn a_node_of_256_mib_serves_new_clients_beside_phones_that_fall_asleep() {
    under(&LIMITS[..1], "asleep over values", async |scene| {
        scene.fall_asleep_over_values(400, 200_000).await
    })
    .await;
}
