//! Clients that use streams and buckets until their node is gone, and note each answer in the ledger.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bellwether_tests::deadline::patiently;
use bellwether_tests::{Answer, Client, Process};
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::ledger::{Ledger, Message, Numbered, StreamAnswers};

/// The errors that a client may get because other nodes are killed or have just started.
const OUTAGES: [&str; 3] = ["home_away", "unknown_outcome", "too_few_copies"];

/// Running clients. Each waits for an answer before it sends the next request.
pub(super) struct Load {
    ledger: Ledger,
    round: usize,
    clients: JoinSet<Option<()>>,
    /// Name and number of successes of each client that writes.
    writers: Vec<(String, Arc<AtomicUsize>)>,
    is_over: CancellationToken,
}

/// The connection of one client.
struct Caller {
    client: Client,
    ledger: Ledger,
    /// Unique in a test.
    name: String,
    payloads: usize,
    successes: Arc<AtomicUsize>,
    is_over: CancellationToken,
}

impl Load {
    pub(super) fn new(ledger: &Ledger, round: usize) -> Self {
        Self {
            ledger: ledger.clone(),
            round,
            clients: JoinSet::new(),
            writers: Vec::new(),
            is_over: CancellationToken::new(),
        }
    }

    /// Appends to the topic of a node, each time with the version that the last answer had.
    pub(super) async fn append(&mut self, node: &Process, stream: &'static str) {
        let mut caller = self.writer(node, &format!("append-{stream}")).await;
        let topic = format!("{stream}:{}", node.name());
        self.clients.spawn(async move {
            let mut version = 0;
            loop {
                let (path, payload) = (
                    format!("/v1/append/{stream}/{topic}?expect={version}"),
                    caller.payload(),
                );
                let answer = caller.send("POST", &path, "text/plain", &payload).await?;
                if answer.json()["reason"] == "wrong_version" {
                    let present = answer.json()["version"].as_u64().unwrap();
                    assert!(present > version, "{topic} had version {version}: {answer:?}");
                    version = present;
                } else if let Some(appended) = served(&answer) {
                    version += 1;
                    assert_eq!(appended["version"], version);
                    let (number, topic) = (appended["number"].as_u64().unwrap(), topic.clone());
                    let appended = Numbered {
                        number,
                        version,
                        message: Message { topic, payload },
                    };
                    caller.note(stream, |answers| answers.appended.push(appended));
                }
            }
        });
    }

    /// Publishes on a topic of a stream, for its home to capture.
    pub(super) async fn publish(&mut self, node: &Process, stream: &'static str) {
        let mut caller = self.writer(node, &format!("publish-{stream}")).await;
        self.clients.spawn(async move {
            loop {
                let (path, payload) = (format!("/v1/publish/audit/{stream}:published"), caller.payload());
                let answer = caller.send("POST", &path, "text/plain", &payload).await?;
                assert_eq!(answer.status, 200, "{answer:?}");
                caller.note(stream, |answers| answers.published.push(payload));
            }
        });
    }

    /// Works on the work group that has the name of its stream.
    pub(super) async fn work(&mut self, node: &Process, stream: &'static str) {
        let mut caller = self.caller(node, "work").await;
        self.clients.spawn(async move {
            loop {
                let take = format!("/v1/work/{stream}/take?max=100&wait=1");
                let answer = caller.send("POST", &take, "text/plain", "").await?;
                assert_eq!(answer.status, 200, "{answer:?}");
                let mut done = Vec::new();
                for mut job in answer.parse::<Vec<Value>>() {
                    let message = serde_json::from_value(job["message"].take()).unwrap();
                    let number = job["number"].as_u64().unwrap();
                    caller.note(stream, |answers| answers.jobs.push((number, message)));
                    done.push(json!({"op": "done", "job": job["job"]}));
                }
                if !done.is_empty() {
                    let (path, done) = (format!("/v1/work/{stream}/answer"), json!(done).to_string());
                    let answer = caller.send("POST", &path, "application/json", &done).await?;
                    assert_eq!(answer.status, 200, "{answer:?}");
                }
            }
        });
    }

    /// Sets one key again and again. No later round sets it, which would hide a loss.
    pub(super) async fn set_values(&mut self, node: &Process, bucket: &'static str) {
        let mut caller = self.writer(node, "set").await;
        self.clients.spawn(async move {
            loop {
                let (key, value) = (caller.name.clone(), caller.payload());
                let path = format!("/v1/kv/{bucket}/keys/{key}");
                if let Some(set) = served(&caller.send("PUT", &path, "text/plain", &value).await?) {
                    let revision = set["revision"].as_u64().unwrap();
                    caller.ledger.lock().values.insert(key, (revision, value));
                    caller.successes.fetch_add(1, Ordering::Relaxed);
                }
            }
        });
    }

    /// Waits until each client that writes has had `more` further successes.
    pub(super) async fn until_answered(&mut self, more: usize) {
        let count = |successes: &AtomicUsize| successes.load(Ordering::Relaxed);
        let goals: Vec<usize> = self.writers.iter().map(|writer| count(&writer.1) + more).collect();
        for ((name, successes), goal) in self.writers.iter().zip(goals) {
            patiently(&format!("{name} is answered"), async || {
                let ended = self.clients.try_join_next();
                assert!(ended.is_none(), "a client has ended: {ended:?}");
                count(successes) >= goal
            })
            .await;
        }
    }

    /// Ends the clients after their present requests.
    pub(super) async fn finish(self) {
        self.is_over.cancel();
        self.clients.join_all().await;
    }

    async fn writer(&mut self, node: &Process, role: &str) -> Caller {
        let caller = self.caller(node, role).await;
        self.writers.push((caller.name.clone(), caller.successes.clone()));
        caller
    }

    async fn caller(&self, node: &Process, role: &str) -> Caller {
        Caller {
            client: node.client().await,
            ledger: self.ledger.clone(),
            name: format!("{role}-{}-{}", node.name(), self.round),
            payloads: 0,
            successes: Arc::default(),
            is_over: self.is_over.clone(),
        }
    }
}

impl Caller {
    fn payload(&mut self) -> String {
        self.payloads += 1;
        format!("{}-{}", self.name, self.payloads)
    }

    /// Returns `None` if the node is gone or the load is over.
    async fn send(&mut self, method: &str, path: &str, content_type: &str, body: &str) -> Option<Answer> {
        if self.is_over.is_cancelled() {
            return None;
        }
        let headers = [("content-type", content_type)];
        self.client.try_send(method, path, &headers, body.to_owned()).await
    }

    fn note(&self, stream: &'static str, note: impl FnOnce(&mut StreamAnswers)) {
        note(self.ledger.lock().streams.entry(stream).or_default());
        self.successes.fetch_add(1, Ordering::Relaxed);
    }
}

/// Returns the body of a success, or `None` for one of the [`OUTAGES`]. Panics on other errors.
pub(super) fn served(answer: &Answer) -> Option<Value> {
    let body = answer.json();
    let is_outage = OUTAGES.iter().any(|reason| body["reason"] == *reason);
    assert!(answer.status.is_success() || is_outage, "{answer:?}");
    (!is_outage).then_some(body)
}
