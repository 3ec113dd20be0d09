//! The messages that clients have sent, and which of them may not be lost.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail};
use bellwether::messages::Epoch;
use bellwether::streams::{Append, Expect, StreamName};
use bellwether::{Draft, Instance, NodeId, Topic};
use bellwether_lock::Mutex;

use super::Client;
use crate::streams::may_be_stored;

/// Event tag of all messages.
pub(super) const EVENT: &str = "sent";

/// The messages of a workload.
#[derive(Debug, Default)]
pub(super) struct Sent {
    /// By the text of the message.
    fates: Mutex<BTreeMap<String, Fate>>,
    /// The last epoch of each node that has ended in a crash.
    crashes: Mutex<BTreeMap<NodeId, Epoch>>,
}

/// What a client was told about a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Fate {
    /// It may be there or not.
    Unknown,
    /// It must not be there.
    Refused,
    /// Only a crash of this node may lose it, in this epoch or a later one.
    InMemory(NodeId, Epoch),
    /// Nothing may lose it.
    Kept,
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
        match node.publish(instance, &draft) {
            Ok(_) if !node.is_on_disk(instance) => self.set(&text, Fate::InMemory(node.id().clone(), node.epoch())),
            Ok(id) if node.stored(&id).await.is_ok() => self.set(&text, Fate::Kept),
            Ok(_) => {}
            Err(_) => self.set(&text, Fate::Refused),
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

    /// A node has lost what it had in memory.
    pub(super) fn on_kill(&self, node: &NodeId, epoch: Epoch) {
        self.crashes.lock().insert(node.clone(), epoch);
    }

    /// Checks that `found` has every message that may not be lost, and none that was refused or never sent.
    pub(super) fn check(&self, found: &BTreeSet<String>) -> Result<()> {
        let (all, crashes) = (self.fates.lock(), self.crashes.lock());
        for text in found {
            match all.get(text) {
                None => bail!("nobody has sent `{text}`"),
                Some(Fate::Refused) => bail!("`{text}` was refused or cancelled, and is there"),
                Some(_) => {}
            }
        }
        let is_due = |fate: &Fate| match fate {
            Fate::InMemory(node, epoch) => crashes.get(node).is_none_or(|crashed| crashed < epoch),
            _ => *fate == Fate::Kept,
        };
        let mut missing = all.iter().filter(|(text, fate)| is_due(fate) && !found.contains(*text));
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

    #[test]
    fn only_a_crash_of_its_own_node_excuses_a_message_in_memory() {
        let [one, other] = ["n1", "n2"].map(|name| NodeId::new(name).unwrap());
        let sent = Sent::default();
        sent.set("a", Fate::InMemory(one.clone(), Epoch(2)));
        sent.on_kill(&other, Epoch(2));
        sent.on_kill(&one, Epoch(1));
        assert!(check(&sent, &[]).contains("is missing"));
        sent.on_kill(&one, Epoch(2));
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
