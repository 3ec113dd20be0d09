//! A stream whose writer remembers what was answered.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bellwether::streams::{Append, Expect, ReadStream, StreamInfo, StreamName, StreamSettings};
use bellwether::{Draft, Instance, Node, Pattern, Topic};
use bellwether_full_stack::workloads::Copies;
use bellwether_lock::Mutex;
use tokio::time::{Instant, sleep};

use crate::fleet::{Fleet, HEALED_WITHIN, number};

/// Pause of a writer between two appends.
const PAUSE: Duration = Duration::from_millis(200);

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct Ledger {
    pub(crate) name: StreamName,
    written: Arc<Mutex<Written>>,
}

#[derive(Default)]
struct Written {
    sent: u64,
    /// The number and the text of each answered append, with the time of the answer.
    answered: Vec<(u64, String, Instant)>,
}

impl Ledger {
    /// Creates the stream, with a first message.
    pub(crate) async fn create(node: &Node, name: &str, copies: Copies) -> Self {
        let settings = StreamSettings::new(Instance::Events, [Pattern::new(name).unwrap()]);
        let (name, written) = (StreamName::new(name).unwrap(), Arc::default());
        copies.create(node, &name, settings).await.unwrap();
        let ledger = Self { name, written };
        ledger.append(node, 0).await.unwrap();
        ledger
    }

    /// Appends a message with this number of further bytes.
    pub(crate) async fn append(&self, node: &Node, padding: usize) -> Result<(), String> {
        let text = {
            let mut written = self.written.lock();
            written.sent += 1;
            format!("entry of {} {}{}", self.name, written.sent, " ".repeat(padding))
        };
        let draft = Draft::new(Topic::new(self.name.as_str()).unwrap(), "entry").text(text.clone());
        let appended = node.streams().append(&self.name, Append::new(draft, Expect::Any)).await;
        let appended = appended.map_err(|err| err.to_string())?;
        assert!(!appended.is_repeated, "message {} was sent only once", appended.last);
        self.written.lock().answered.push((appended.last, text, Instant::now()));
        Ok(())
    }

    /// Appends until it is dropped.
    pub(crate) async fn write(self, node: Node) {
        loop {
            // Only answered appends have to be there.
            let _ = self.append(&node, 0).await;
            sleep(PAUSE).await;
        }
    }

    /// The longest time without an answered append, from `since` until now.
    pub(crate) fn longest_pause(&self, since: Instant) -> Duration {
        let written = self.written.lock();
        let answers = written.answered.iter().map(|(.., at)| *at).filter(|at| *at > since);
        let times: Vec<Instant> = [since].into_iter().chain(answers).chain([Instant::now()]).collect();
        times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap()
    }

    /// The numbers of the answered appends, in the order in which the appends were sent.
    pub(crate) fn numbers(&self) -> Vec<u64> {
        let mut answered = self.written.lock().answered.clone();
        answered.sort_by_key(|(_, text, _)| text.split_whitespace().last().unwrap().parse::<u64>().unwrap());
        answered.into_iter().map(|(number, ..)| number).collect()
    }

    pub(crate) fn info(&self, node: &Node) -> StreamInfo {
        node.streams().get(&self.name).unwrap()
    }

    /// The home and the holders, as a node knows them.
    pub(crate) fn keepers(&self, node: &Node) -> BTreeSet<usize> {
        let info = self.info(node);
        info.holders.iter().chain([&info.home]).map(number).collect()
    }

    /// The hosts that have any of its messages on their disks.
    pub(crate) fn disks(&self, fleet: &Fleet) -> BTreeSet<usize> {
        let mark = format!("entry of {} ", self.name);
        let has_mark = |bytes: &Vec<u8>| bytes.windows(mark.len()).any(|part| part == mark.as_bytes());
        let hosts = fleet.hosts.iter();
        let hosts = hosts.filter(|(_, machine)| machine.disk.files().values().any(has_mark));
        hosts.map(|(host, _)| *host).collect()
    }

    /// Checks that every answered message is in the stream, or in a branch that has an alert. Returns the number of branches.
    pub(crate) async fn check_with_branches(&self, node: &Node, event: &str) -> usize {
        let (mut found, mut branches) = (BTreeSet::new(), 0);
        for StreamInfo { name, .. } in node.streams().list() {
            let is_branch = name.as_str().starts_with(&format!("{}-", self.name))
                && node.alerts().is_raised(&format!("stream_branched:{name}"));
            if is_branch || name == self.name {
                found.extend(messages(node, &name).await.into_iter().map(|(_, text)| text));
                branches += usize::from(is_branch);
            }
        }
        for (_, text, _) in &self.written.lock().answered {
            assert!(found.contains(text.as_bytes()), "`{text}` is lost after {event}");
        }
        branches
    }

    /// Checks that the stream soon takes an append, and has every answered message under its number.
    pub(crate) async fn check(&self, node: &Node, event: &str) {
        let (name, deadline) = (&self.name, Instant::now() + HEALED_WITHIN);
        while let Err(err) = self.append(node, 0).await {
            let info = node.streams().get(name);
            assert!(Instant::now() < deadline, "{name} after {event}: {err}; {info:?}");
            sleep(PAUSE).await;
        }
        let answered = self.written.lock().answered.clone();
        let found = messages(node, name).await;
        for (number, text, _) in answered {
            let is_there = found.contains(&(number, text.into_bytes()));
            assert!(is_there, "message {number} of {name} is lost after {event}");
        }
    }
}

/// The numbers and payloads of all messages of a stream.
async fn messages(node: &Node, name: &StreamName) -> BTreeSet<(u64, Vec<u8>)> {
    let (mut read, mut found) = (ReadStream::new([]), BTreeSet::new());
    loop {
        let page = node.streams().read(name, &read).await.unwrap();
        let messages = page.messages.iter();
        found.extend(messages.map(|message| (message.number, message.envelope.payload().to_vec())));
        read.after = page.through;
        if page.is_end {
            return found;
        }
    }
}
