//! What clients were told, and its comparison with what streams and buckets have.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};

use bellwether_tests::Process;
use bellwether_tests::deadline::eventually;
use serde::Deserialize;
use serde::de::DeserializeOwned;

/// The answers of all clients of a test. Its clones share them.
#[derive(Debug, Clone, Default)]
pub(super) struct Ledger(Arc<Mutex<Answers>>);

#[derive(Debug, Default)]
pub(super) struct Answers {
    /// By the name of the stream.
    pub(super) streams: BTreeMap<&'static str, StreamAnswers>,
    /// The last revision and value of each key.
    pub(super) values: BTreeMap<String, (u64, String)>,
}

#[derive(Debug, Default)]
pub(super) struct StreamAnswers {
    pub(super) appended: Vec<Numbered>,
    /// Payloads of the publishes that counted as stored.
    pub(super) published: Vec<String>,
    /// Number and message of each job that a worker got.
    pub(super) jobs: Vec<(u64, Message)>,
}

/// A message at its place in a stream.
#[derive(Debug, PartialEq, Deserialize)]
pub(super) struct Numbered {
    pub(super) number: u64,
    pub(super) version: u64,
    pub(super) message: Message,
}

#[derive(Debug, PartialEq, Deserialize)]
pub(super) struct Message {
    pub(super) topic: String,
    /// No two requests of a test have the same payload.
    pub(super) payload: String,
}

impl Ledger {
    pub(super) fn lock(&self) -> MutexGuard<'_, Answers> {
        self.0.lock().expect("no check has failed")
    }

    /// Whether each publish that counted as stored is among the messages.
    pub(super) fn is_captured(&self, stream: &str, messages: &[Numbered]) -> bool {
        let payloads: BTreeSet<&String> = messages.iter().map(|read| &read.message.payload).collect();
        let answers = self.lock();
        let mut published = answers.streams[stream].published.iter();
        published.all(|payload| payloads.contains(payload))
    }

    /// Whether workers have got each of the messages.
    pub(super) fn is_worked_on(&self, stream: &str, messages: &[Numbered]) -> bool {
        let numbers: BTreeSet<u64> = self.lock().streams[stream].jobs.iter().map(|job| job.0).collect();
        messages.iter().all(|read| numbers.contains(&read.number))
    }

    /// Panics unless numbers and versions are 1, 2, 3, …, no message is there twice, and each answered append and each job
    /// is at its number.
    pub(super) fn check_stream(&self, stream: &str, messages: &[Numbered]) {
        let (mut versions, mut payloads) = (BTreeMap::new(), BTreeSet::new());
        for (number, read) in (1..).zip(messages) {
            let version = versions.entry(&read.message.topic).or_insert(0);
            *version += 1;
            assert_eq!((read.number, read.version), (number, *version), "{stream}: {read:?}");
            assert!(
                payloads.insert(&read.message.payload),
                "{stream} has it twice: {read:?}"
            );
        }
        let at = |number: u64| messages.get(usize::try_from(number - 1).unwrap());
        let answers = self.lock();
        let StreamAnswers {
            appended,
            published,
            jobs,
        } = &answers.streams[stream];
        for answered in appended {
            assert_eq!(at(answered.number), Some(answered), "{stream}");
        }
        for (number, job) in jobs {
            assert_eq!(at(*number).map(|read| &read.message), Some(job), "{stream}: {number}");
        }
        let counts = [messages.len(), appended.len(), published.len(), jobs.len()];
        println!("{stream}: messages, answered appends, stored publishes, jobs: {counts:?}");
    }

    /// Panics unless each key has the value that was answered last, or a later one.
    pub(super) async fn check_bucket(&self, node: &Process, bucket: &str) {
        #[derive(Deserialize)]
        struct Entry {
            key: String,
            revision: u64,
            message: Message,
        }

        let entries: Vec<Entry> = read_pages(node, &format!("/v1/kv/{bucket}/keys"), "values").await;
        for (key, (revision, value)) in &self.lock().values {
            let entry = entries.iter().find(|entry| entry.key == *key);
            let entry = entry.unwrap_or_else(|| panic!("{key} is missing"));
            let found = (entry.revision, &entry.message.payload);
            let is_later = found.0 > *revision && found.1 != value;
            assert!(
                is_later || found == (*revision, value),
                "{key} has {found:?} after {revision}, {value}"
            );
        }
    }
}

/// Reads all messages of a stream.
pub(super) async fn read_all(node: &Process, stream: &str) -> Vec<Numbered> {
    read_pages(node, &format!("/v1/streams/{stream}/messages"), "messages").await
}

/// Reads the list in `field` of all pages.
async fn read_pages<T: DeserializeOwned>(node: &Process, path: &str, field: &str) -> Vec<T> {
    let (mut client, mut all, mut after) = (node.client().await, Vec::new(), 0);
    loop {
        let mut page = eventually("the home answers", async || {
            let answer = client.get(&format!("{path}?after={after}")).await;
            super::load::served(&answer)
        })
        .await;
        all.extend(serde_json::from_value::<Vec<T>>(page[field].take()).unwrap());
        if page["end"] == true {
            return all;
        }
        after = page["through"].as_u64().unwrap();
    }
}
