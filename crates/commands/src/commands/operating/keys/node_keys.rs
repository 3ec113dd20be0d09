//! The keys of a running node and of the other members, as the node reports them.

use std::time::Duration;

use bellwether_message::{KeyId, NodeId};
use serde::Deserialize;
use tokio::time::{Instant, sleep};

use super::running_node::RunningNode;
use crate::failure::Failure;
use crate::output::printable;

/// Time limit for members to report their keys, since a link may just be reconnecting.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Interval between queries until then.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Advice if the node uses other keys than the file has.
const RELOAD: &str = "Make it reload its file with SIGHUP, or name the right node with --node.";

/// The response to `GET /v1/keys`.
#[derive(Debug, Deserialize)]
pub(super) struct NodeKeys {
    keys: Vec<Key>,
    members: Vec<Member>,
    #[serde(default)]
    tokens: Vec<Token>,
    /// Only the node's socket names it.
    pub(super) cluster: Option<String>,
}

/// A token that clients of the node use.
#[derive(Debug, Deserialize)]
struct Token {
    id: String,
    principal: String,
    key: KeyId,
}

#[derive(Debug, Deserialize)]
struct Key {
    id: KeyId,
}

#[derive(Debug, Deserialize)]
struct Member {
    node: NodeId,
    state: String,
    /// The keys of the member, the signing one first. None while no link from it is up.
    keys: Option<Vec<Key>>,
}

impl NodeKeys {
    /// Waits until every live member has reported its keys, and no token of the key `unused` is left: one that was just
    /// replaced counts for some seconds. Returns what is known then, or after [`TIMEOUT`].
    pub(super) async fn fetch_settled(node: &RunningNode, unused: Option<KeyId>) -> Result<Self, Failure> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let known = node.keys().await?;
            let is_settled = known.unreported().is_empty() && unused.is_none_or(|key| known.tokens(key).is_empty());
            if is_settled || Instant::now() >= deadline {
                return Ok(known);
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Whether the node itself has loaded the key.
    pub(super) fn has(&self, key: KeyId) -> bool {
        self.keys.iter().any(|known| known.id == key)
    }

    /// Whether the node has exactly these keys, in this order.
    pub(super) fn are(&self, ids: &[KeyId]) -> bool {
        self.keys.iter().map(|key| &key.id).eq(ids)
    }

    /// The live members that have reported their keys, and lack `key`.
    pub(super) fn lacking(&self, key: KeyId) -> Vec<String> {
        self.live_members_where(|keys| keys.is_some_and(|keys| keys.iter().all(|known| known.id != key)))
    }

    /// The live members that sign with the key.
    pub(super) fn signers(&self, key: KeyId) -> Vec<String> {
        self.live_members_where(|keys| keys.and_then(<[Key]>::first).is_some_and(|first| first.id == key))
    }

    /// The tokens in use that the key has signed, each as its principal and id.
    pub(super) fn tokens(&self, key: KeyId) -> Vec<String> {
        let signed = self.tokens.iter().filter(|token| token.key == key);
        signed
            .map(|token| format!("{} ({})", token.principal, token.id))
            .collect()
    }

    /// Fails if clients of the node use tokens that would end with the key.
    pub(super) fn check_no_tokens(&self, key: KeyId) -> Result<(), Failure> {
        let tokens = self.tokens(key).join(", ");
        if tokens.is_empty() {
            return Ok(());
        }
        let words = format!(
            "{key} is not removed: clients of this node use tokens that it has signed: {}",
            printable(&tokens)
        );
        let hint = "Give them new tokens with the same names (`bellwether token new`), or cut them off with --force.";
        Err(Failure::new(words).hint(hint))
    }

    /// The members from which a link is up.
    pub(super) fn linked(&self) -> Vec<String> {
        self.live_members_where(|keys| keys.is_some())
    }

    /// The live members that have not reported their keys.
    fn unreported(&self) -> Vec<String> {
        self.live_members_where(|keys| keys.is_none())
    }

    /// The members that are down. Their keys after a restart cannot be known.
    fn down(&self) -> Vec<String> {
        let down = self.members.iter().filter(|member| member.state == "down");
        down.map(|member| member.node.to_string()).collect()
    }

    fn live_members_where(&self, matches: impl Fn(Option<&[Key]>) -> bool) -> Vec<String> {
        let live = self.members.iter().filter(|member| member.state != "down");
        let matching = live.filter(|member| matches(member.keys.as_deref()));
        matching.map(|member| member.node.to_string()).collect()
    }

    /// Fails if the node has not loaded the key: it has not reloaded the file yet, or uses another file.
    pub(super) fn check_loaded(&self, key: KeyId) -> Result<(), Failure> {
        match self.has(key) {
            true => Ok(()),
            false => Err(Failure::new(format!(
                "the running node has no key {key}: it has not reloaded the key file, or it uses another one"
            ))
            .hint(RELOAD)),
        }
    }

    /// Fails if the node signs with the key, which it does until it has reloaded a file with another key first.
    pub(super) fn check_signs_with_another(&self, key: KeyId) -> Result<(), Failure> {
        match self.keys.first().is_some_and(|first| first.id == key) {
            false => Ok(()),
            true => {
                Err(Failure::new(format!("{key} is not removed: the running node still signs with it")).hint(RELOAD))
            }
        }
    }

    /// Fails if the keys of any member are not known.
    pub(super) fn check_all_reported(&self) -> Result<(), Failure> {
        let unknown = |members: &[String], why: &str| {
            Failure::new(format!("the keys of {} are not known: {why}", members.join(", ")))
        };
        let (unreported, down) = (self.unreported(), self.down());
        if !unreported.is_empty() {
            let failure = unknown(&unreported, "no link from there is up");
            return Err(failure.hint("Try again when it is, or skip this check with --force."));
        }
        if !down.is_empty() {
            let failure = unknown(&down, "it is down, and may come back with other keys");
            let hint = "Try again when it is back or forgotten (`bellwether forget`), or skip this check with --force.";
            return Err(failure.hint(hint));
        }
        Ok(())
    }
}
