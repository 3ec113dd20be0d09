//! The workers of several groups fail all their jobs. The jobs that wait for a retry are bounded, and none is lost.

use std::collections::BTreeSet;

use bellwether::config::Storage;
use bellwether::{Draft, Instance, Topic};
use bellwether_tests::Lab;
use bellwether_tests::deadline::patiently;
use tokio::task::JoinSet;

use crate::clients::Http;
use crate::server::{Server, owner};
use crate::{MIB, nowhere, peak_of, settled};

const GROUPS: usize = 6;
const JOBS: usize = 1_000;
const JOB_BYTES: usize = 20_000;
const BUDGET: usize = 32 * MIB;
/// The budget, and the reads that are in progress. All jobs together have 115 MiB.
const BOUND: usize = 2 * BUDGET;

/// A worker on a WebSocket.
pub(crate) struct Worker(Http);

impl Worker {
    pub(crate) async fn start(mut socket: Http, group: &str) -> Self {
        socket.0.get_ref().set_nodelay(true).unwrap();
        let work = format!(r#"{{"op":"work","id":"w","group":"{group}","capacity":8}}"#);
        socket.send_frame(&work).await;
        Self(socket)
    }

    /// Creates a group with these settings, and its worker.
    async fn of(server: &Server, group: &str, settings: &str) -> Self {
        server
            .prepare([format!(r#"PUT /v1/groups/{group} {{{settings},"begin":"earliest"}}"#)])
            .await;
        Self::start(Http::web_socket(server.http, &owner(), "/v1/socket").await, group).await
    }

    /// Answers the next job with a retry after this time, such as `1h`.
    pub(crate) async fn fail(&mut self, after: &str) {
        let (job, _) = self.next().await;
        self.answer(&job, &format!(r#""op":"retry","after":"{after}""#)).await;
    }

    async fn answer(&mut self, job: &str, fields: &str) {
        self.0
            .send_frame(&format!(r#"{{{fields},"id":"w","job":"{job}"}}"#))
            .await;
    }

    /// The id of the next job, and the beginning of its frame.
    async fn next(&mut self) -> (String, String) {
        loop {
            let frame = self.0.frame().await;
            if frame.starts_with(r#"{"op":"job""#) {
                return (between(&frame, r#""job":""#, '"').to_owned(), frame);
            }
        }
    }
}

fn between<'a>(text: &'a str, before: &str, after: char) -> &'a str {
    text.split_once(before).unwrap().1.split_once(after).unwrap().0
}

/// A node with jobs on ten topics. Each payload begins with its number.
async fn server(storage: Storage, stream: Option<&str>) -> Server {
    let lab = Lab::default();
    let builder = lab
        .builder("a")
        .instance(Instance::Events, |events| events.storage = storage);
    let node = builder.start().await.unwrap();
    node.internals().client_memory().set_limit(BUDGET);
    let endpoints = nowhere::endpoints(&node);
    let server = Server::serve(lab, node, endpoints);
    server.prepare(stream).await;
    for number in 0..JOBS {
        let topic = Topic::new(&format!("jobs:{}", number % 10)).unwrap();
        let draft = Draft::new(topic, "e").text(format!("<{number}>{}", "x".repeat(JOB_BYTES)));
        server.node.publish(Instance::Events, &draft).unwrap();
    }
    server.node.all_stored(Instance::Events).await.unwrap();
    if stream.is_some() {
        let last = format!("GET /v1/streams/jobs/messages?after={}", JOBS - 1);
        patiently("the stream has all", async || {
            server.ask(&owner(), &last).await.contains("xxx")
        })
        .await;
    }
    server
}

/// The first delivery of each job fails. With `order_by`, only that of the first job of each key does.
async fn assert_bounded_and_complete(server: Server, settings: &str) {
    let is_ordered = settings.contains("order_by");
    let mut workers = JoinSet::new();
    let working = async {
        for group in 0..GROUPS {
            let mut worker = Worker::of(&server, &format!("g{group}"), settings).await;
            workers.spawn(async move {
                let mut open = BTreeSet::from_iter(0..JOBS);
                while !open.is_empty() {
                    let (job, frame) = worker.next().await;
                    let number: usize = between(&frame, "<", '>').parse().unwrap();
                    if job.ends_with("#1") && (!is_ordered || number < 10) {
                        worker.answer(&job, r#""op":"retry","after":"4s""#).await;
                        continue;
                    }
                    assert!(open.remove(&number), "{job}");
                    assert!(!is_ordered || open.range(..number).all(|earlier| earlier % 10 != number % 10));
                    worker.answer(&job, r#""op":"done""#).await;
                }
            });
        }
        workers.join_all().await;
    };
    let (peak, ()) = peak_of(working).await;
    println!("{} MiB", peak / MIB);
    assert!(peak <= BOUND, "{} MiB", peak / MIB);
}

const STREAM: Option<&str> = Some(r#"PUT /v1/streams/jobs {"instance":"events","patterns":["jobs:*"]}"#);
const OF_INSTANCE: &str = r#""instance":"events","patterns":["jobs:*"]"#;

#[tokio::test]
async fn jobs_of_a_stream_are_read_again() {
    assert_bounded_and_complete(server(Storage::Memory, STREAM).await, r#""stream":"jobs""#).await;
}

#[tokio::test]
async fn jobs_behind_a_retry_are_read_again_in_their_order() {
    let settings = r#""stream":"jobs","order_by":"level:2""#;
    assert_bounded_and_complete(server(Storage::Memory, STREAM).await, settings).await;
}

#[tokio::test]
async fn jobs_of_an_instance_on_disk_are_read_again() {
    assert_bounded_and_complete(server(Storage::Disk, None).await, OF_INSTANCE).await;
}

#[tokio::test]
async fn groups_in_memory_wait_but_leave_room_for_others_and_go_on_when_there_is_more() {
    let server = server(Storage::Memory, None).await;
    let mut failing = JoinSet::new();
    let (peak, ()) = peak_of(async {
        for group in 0..GROUPS {
            let mut worker = Worker::of(&server, &format!("g{group}"), OF_INSTANCE).await;
            failing.spawn(async move {
                for _ in 0..JOBS {
                    worker.fail("1h").await;
                }
            });
        }
        settled().await;
    })
    .await;
    assert!(peak <= BOUND, "{} MiB", peak / MIB);
    assert!(!server.node.internals().client_memory().jobs.is_full());

    // The worker of another group gets as many jobs at once as it can hold.
    let mut sound = Worker::of(&server, "sound", OF_INSTANCE).await;
    for _ in 0..8 {
        sound.next().await;
    }

    server.node.internals().client_memory().set_limit(10 * BUDGET);
    failing.join_all().await;
}
