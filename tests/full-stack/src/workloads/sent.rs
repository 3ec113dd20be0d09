//! The messages that clients have sent, and which of them may not be lost.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Result, bail};
use bellwether::messages::Epoch;
use bellwether::streams::{Append, Expect, StreamName};
use bellwether::{Draft, Instance, Node, NodeId, Topic};
use bellwether_lock::Mutex;
use tokio::time::Instant;

use super::{Client, Kill};
use crate::record::Record;
use crate::streams::may_be_stored;

/// Event tag of all messages.
pub(super) const EVENT: &str = "sent";
/// A message of an instance in memory is synced within this time after its answer: a second, and the wait for the disk.
const SYNCED_WITHIN: Duration = Duration::from_secs(2);

/// The messages of a workload.
#[derive(Debug, Default)]
pub(super) struct Sent {
    /// By the text of the message.
    fates: Mutex<BTreeMap<String, Fate>>,
    /// The epochs that have not ended with a clean stop.
    kills: Mutex<BTreeMap<(NodeId, Epoch), (Kill, Instant)>>,
}

/// What a client was told about a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Fate {
    /// It may be there or not.
    Unknown,
    /// It must not be there.
    Refused,
    /// It is published, and its publisher waits for the answer. Only a kill of this epoch may lose it.
    Unanswered(NodeId, Epoch),
    /// It was answered at this time. Only a power cut before its sync may lose it, or the loss of the host.
    Written(NodeId, Epoch, Instant),
    /// Nothing may lose it.
    Kept,
}

impl Fate {
    /// The fate of a message that a node has answered just now.
    pub(super) fn of_answered(node: &Node, instance: Instance) -> Self {
        match node.is_on_disk(instance) {
            true => Self::Kept,
            false => Self::Written(node.id().clone(), node.epoch(), Instant::now()),
        }
    }
}

impl Sent {
    /// Appends a new message to a stream.
    pub(super) async fn append(&self, client: &mut Client, stream: &StreamName, topic: &str) {
        let (text, draft) = self.begin(client, topic);
        match client
            .node
            .streams()
            .append(stream, Append::new(draft, Expect::Any))
            .await
        {
            Ok(_) => self.set(&text, Fate::Kept),
            Err(err) if may_be_stored(&err) => {}
            Err(_) => self.set(&text, Fate::Refused),
        }
    }

    /// Publishes a new message.
    pub(super) async fn publish(&self, client: &mut Client, instance: Instance, topic: &str) {
        let (text, draft) = self.begin(client, topic);
        let node = &client.node;
        let Ok(id) = node.publish(instance, &draft) else {
            return self.set(&text, Fate::Refused);
        };
        if !node.is_on_disk(instance) {
            self.set(&text, Fate::Unanswered(node.id().clone(), node.epoch()));
        }
        if node.stored(&id).await.is_ok() {
            self.set(&text, Fate::of_answered(node, instance));
        }
    }

    /// Creates a message, of which nothing is known until there is an answer. Also returns its text.
    pub(super) fn begin(&self, client: &mut Client, topic: &str) -> (String, Draft) {
        let text = client.next_text();
        self.set(&text, Fate::Unknown);
        let topic = Topic::new(topic).expect("a valid topic");
        (text.clone(), Draft::new(topic, EVENT).text(text))
    }

    pub(super) fn set(&self, text: &str, fate: Fate) {
        self.fates.lock().insert(text.to_owned(), fate);
    }

    /// An epoch of a node has ended just now, without a clean stop.
    pub(super) fn on_kill(&self, node: &NodeId, epoch: Epoch, kill: Kill) {
        self.kills.lock().insert((node.clone(), epoch), (kill, Instant::now()));
    }

    /// Whether an epoch of a node has ended without a clean stop.
    pub(super) fn was_killed(&self, node: &NodeId, epoch: Epoch) -> bool {
        self.kills.lock().contains_key(&(node.clone(), epoch))
    }

    /// Whether a message may have been unsynced at a kill of this kind. After a crash, the next epoch may lose its power.
    fn was_unsynced_at(&self, kind: Kill, fate: &Fate) -> bool {
        let Fate::Written(node, epoch, answered_at) = fate else {
            return false;
        };
        let is_soon = |((killed, ended), (kill, at)): (&(NodeId, Epoch), &(Kill, Instant))| {
            killed == node && ended >= epoch && *kill == kind && *at < *answered_at + SYNCED_WITHIN
        };
        // A clean stop syncs everything.
        self.was_killed(node, *epoch) && self.kills.lock().iter().any(is_soon)
    }

    fn must_be_there(&self, fate: &Fate) -> bool {
        match fate {
            Fate::Unknown | Fate::Refused => false,
            Fate::Unanswered(node, epoch) => !self.was_killed(node, *epoch),
            Fate::Written(..) => !self.was_unsynced_at(Kill::PowerCut, fate),
            Fate::Kept => true,
        }
    }

    /// Records what kills have done to the messages that were answered just before them.
    pub(super) fn record_markers(&self, found: &BTreeSet<String>, record: &Record) {
        for (text, fate) in &*self.fates.lock() {
            match found.contains(text) {
                true if self.was_unsynced_at(Kill::Crash, fate) => record.reached("unsynced message kept in a crash"),
                false if self.was_unsynced_at(Kill::PowerCut, fate) => {
                    record.reached("unsynced message missing after a power cut");
                }
                _ => {}
            }
        }
    }

    /// Checks that `found` has every message that may not be lost, and none that was refused or never sent.
    pub(super) fn check(&self, found: &BTreeSet<String>) -> Result<()> {
        let all = self.fates.lock();
        for text in found {
            match all.get(text) {
                None => bail!("nobody has sent `{text}`"),
                Some(Fate::Refused) => bail!("`{text}` was refused or cancelled, and is there"),
                Some(_) => {}
            }
        }
        let mut missing = all
            .iter()
            .filter(|(text, fate)| !found.contains(*text) && self.must_be_there(fate));
        match missing.next() {
            Some((text, fate)) => bail!("`{text}` ({fate:?}) is missing, and {} more", missing.count()),
            None => Ok(()),
        }
    }

    /// Like [`check`](Self::check), for messages that were read from a disk: each is there once, and has to stay.
    pub(super) fn check_stored(&self, texts: impl IntoIterator<Item = String>) -> Result<()> {
        let mut found = BTreeSet::new();
        for text in texts {
            if let Some(twice) = found.replace(text) {
                bail!("`{twice}` is there twice");
            }
        }
        self.check(&found)?;
        found.iter().for_each(|text| self.set(text, Fate::Kept));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(sent: &Sent, found: &[&str]) -> String {
        let checked = sent.check_stored(found.iter().map(ToString::to_string));
        checked.err().map(|err| err.to_string()).unwrap_or_default()
    }

    /// Whether a message that epoch 2 of n1 has answered may be missing after these kills, each after a pause in milliseconds.
    async fn is_excused(kills: &[(u64, &str, u64, Kill)]) -> bool {
        let sent = Sent::default();
        sent.set("a", Fate::Written(NodeId::new("n1").unwrap(), Epoch(2), Instant::now()));
        for (pause, node, epoch, kill) in kills {
            tokio::time::sleep(Duration::from_millis(*pause)).await;
            sent.on_kill(&NodeId::new(node).unwrap(), Epoch(*epoch), *kill);
        }
        check(&sent, &[]).is_empty()
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_power_cut_of_its_own_node_before_the_sync_excuses_an_answered_message() {
        assert!(is_excused(&[(1_900, "n1", 2, Kill::PowerCut)]).await);
        assert!(is_excused(&[(0, "n1", 2, Kill::Crash), (100, "n1", 3, Kill::PowerCut)]).await);
        assert!(!is_excused(&[(0, "n1", 2, Kill::Crash)]).await);
        assert!(!is_excused(&[(2_000, "n1", 2, Kill::PowerCut)]).await);
        assert!(!is_excused(&[(0, "n2", 2, Kill::PowerCut)]).await);
        assert!(!is_excused(&[(0, "n1", 1, Kill::PowerCut), (0, "n1", 2, Kill::Crash)]).await);
        assert!(!is_excused(&[(0, "n1", 2, Kill::Crash), (2_000, "n1", 3, Kill::PowerCut)]).await);
        // Epoch 2 has stopped cleanly.
        assert!(!is_excused(&[(100, "n1", 3, Kill::PowerCut)]).await);
    }

    #[test]
    fn only_a_kill_of_its_own_epoch_excuses_an_unanswered_message() {
        let [one, other] = ["n1", "n2"].map(|name| NodeId::new(name).unwrap());
        let sent = Sent::default();
        sent.set("a", Fate::Unanswered(one.clone(), Epoch(2)));
        sent.on_kill(&other, Epoch(2), Kill::Crash);
        sent.on_kill(&one, Epoch(1), Kill::Crash);
        sent.on_kill(&one, Epoch(3), Kill::Crash);
        assert!(check(&sent, &[]).contains("is missing"));
        sent.on_kill(&one, Epoch(2), Kill::Crash);
        assert_eq!(check(&sent, &[]), "");
    }

    #[test]
    fn a_stored_message_was_sent_is_there_once_and_stays() {
        let sent = Sent::default();
        sent.set("a", Fate::Unknown);
        sent.set("b", Fate::Refused);
        assert!(check(&sent, &["a", "a"]).contains("twice"));
        assert!(check(&sent, &["b"]).contains("was refused"));
        assert!(check(&sent, &["c"]).contains("nobody has sent"));
        assert_eq!(check(&sent, &["a"]), "");
        assert!(check(&sent, &[]).contains("is missing"));
    }
}
