//! Keeps epochs that have long been silent out of the gossip that this node sends.
//!
//! chitchat names a dead epoch for minutes, and each node that starts meanwhile learns it, dials it, and names it for minutes
//! in turn. In a fleet whose hosts come and go, no epoch would ever be forgotten.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use bellwether_message::Epoch;
use chitchat::ChitchatId;
use tokio::time::Instant;

use super::message::GossipMessage;

/// An epoch is named for this long after gossip has ceased to take it for live, or has first heard of it.
const NAMED_FOR: Duration = Duration::from_secs(10);
/// Minimum time between two looks at the dead epochs.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// An epoch at its address, which no two nodes have at the same time.
type Key = (SocketAddr, Epoch);

/// The epochs that chitchat takes for dead, and so bounded like them.
#[derive(Debug, Default)]
pub(super) struct Silent {
    since: BTreeMap<Key, Instant>,
    left_out: BTreeSet<Key>,
    checked_at: Option<Instant>,
}

impl Silent {
    /// Takes the epochs that are dead at present.
    pub(super) fn note<'a>(&mut self, dead: impl Iterator<Item = &'a ChitchatId>) {
        let now = Instant::now();
        if self.checked_at.is_some_and(|at| now < at + CHECK_EVERY) {
            return;
        }
        self.checked_at = Some(now);
        let keys = dead.map(|id| (id.gossip_advertise_addr, Epoch(id.generation_id)));
        self.since = keys
            .map(|key| (key, self.since.get(&key).copied().unwrap_or(now)))
            .collect();
        let old = self.since.iter().filter(|(_, since)| now >= **since + NAMED_FOR);
        self.left_out = old.map(|(key, _)| *key).collect();
    }

    /// Returns a message without the epochs that have been dead for [`NAMED_FOR`].
    pub(super) fn leave_out(&self, bytes: Vec<u8>) -> Vec<u8> {
        let without = |message: GossipMessage| {
            message.bytes_with(&message.entries_where(|entry| !self.left_out.contains(&(entry.address, entry.epoch))))
        };
        match self.left_out.is_empty() {
            true => bytes,
            false => GossipMessage::parse(bytes.clone()).and_then(without).unwrap_or(bytes),
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::super::message::tests::syn;
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_dead_epoch_is_named_for_a_while_and_again_when_it_is_back() {
        let epochs = [1, 2].map(|host| (format!("n{host}"), 7, SocketAddr::from(([192, 0, 2, host], 7400))));
        let dead = ChitchatId::new(epochs[1].0.as_str(), 7, epochs[1].2);
        let (all, mut silent) = (syn("c", &epochs), Silent::default());
        for (is_dead, expected) in [
            (true, all.clone()),
            (true, syn("c", &epochs[..1])),
            (false, all.clone()),
        ] {
            silent.note(is_dead.then_some(&dead).into_iter());
            assert_eq!(silent.leave_out(all.clone()), expected);
            advance(NAMED_FOR).await;
        }
    }
}
