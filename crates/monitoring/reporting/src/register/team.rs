//! What all nodes know for the people who share a mesh: which names are blocked, whose tokens are ended, and the URLs of the
//! team listeners. All are in the shared [register](super).

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bellwether_access::MAX_USER_TOKEN_AGE;
use bellwether_config::TeamUrl;
use bellwether_mesh::records::register::{MAX_REMOVED, Record};
use bellwether_mesh::{MemberState, Mesh, RegisterState};
use bellwether_message::{Digest, Epoch, NodeId, Timestamp};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Records;
use crate::audit::Change;
use crate::context::Context;

/// Maximum number of blocked principals, and of blocked users. A node refuses further names; each side of a cut counts its own.
const MAX_BLOCKED: usize = 1_000;
/// Maximum number of users with ended tokens that may not have expired yet. A node refuses further users.
const MAX_ENDED: usize = 100_000;
/// How often a node checks that its URL is still on record. Another node removes it if the host is forgotten.
const ANNOUNCE_EVERY: Duration = Duration::from_secs(10);
/// First parts of the keys.
const BLOCKED: &str = "blocked/";
const ENDED: &str = "ended/";
const URLS: &str = "team_url/";
/// Type of the resource on `audit`.
const PRINCIPAL: &str = "principal";

/// The blocked names and the team listeners of the mesh. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Team {
    node: Arc<Context>,
    records: Records,
}

/// A name whose clients no node serves.
#[derive(Debug, Serialize, Deserialize)]
pub struct BlockedName {
    name: String,
    blocked_by: String,
    blocked_at: Timestamp,
}

/// How far the change of a rule for all nodes, such as a block, has come.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct BlockChange {
    /// The nodes that have not confirmed that it is on their disks.
    pub missing: Vec<NodeId>,
    /// Always empty. The commands of 0.9.0 cannot read an answer without it.
    pub earlier_nodes: Vec<NodeId>,
}

/// Why a block was not made or lifted, or tokens were not ended. Nothing has changed.
#[derive(Debug, thiserror::Error)]
pub enum BlockError {
    /// The maximum number of names is blocked.
    #[error("{MAX_BLOCKED} names are blocked already, which is the limit; unblock a name whose tokens have expired")]
    TooMany,
    /// As far as the node knows, the name has never been blocked.
    #[error("this node knows no block of that name; `bellwether token blocked` lists the names")]
    Unknown,
    /// The tokens of the maximum number of users are ended.
    #[error("the tokens of {MAX_ENDED} users were ended within a day, which is the limit; block the user instead")]
    TooManyEnded,
}

/// The URL of a team listener. It holds for one epoch, since the node may start again without that listener.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Announced {
    url: String,
    epoch: Epoch,
}

impl Team {
    pub(crate) fn new(node: Arc<Context>, records: Records) -> Self {
        Self { node, records }
    }

    /// The blocked names, in alphabetical order.
    pub fn blocked(&self) -> Vec<BlockedName> {
        let all = self.records.read().register().all(BLOCKED);
        all.into_iter().map(|(_, blocked)| blocked).collect()
    }

    /// Returns a function that says whether a name is blocked at the time of its call. A block that this release cannot
    /// read counts, too.
    pub fn block_check(&self) -> impl Fn(&str) -> bool + Send + Sync + use<> {
        let records = self.records.clone();
        move |name| {
            let known = records.read();
            let record = known.register().record(&format!("{BLOCKED}{name}"));
            record.is_some_and(|record| record.value.is_some())
        }
    }

    /// A number that changes whenever the blocked names or ended tokens may have changed.
    #[doc(hidden)]
    pub fn version(&self) -> u64 {
        self.records.read().register().changes()
    }

    /// Blocks a name, and waits for up to 2 s until the running nodes have stored that. A blocked name is blocked anew,
    /// which overrides an earlier lifting on the other side of a cut.
    ///
    /// # Errors
    /// [`BlockError::TooMany`].
    pub async fn block(&self, name: &str, by: &str) -> Result<BlockChange, BlockError> {
        let mut blocked = self.blocked();
        // Only the names of users have a colon.
        blocked.retain(|other| other.name.contains(':') == name.contains(':'));
        if blocked.len() >= MAX_BLOCKED && blocked.iter().all(|other| other.name != name) {
            return Err(BlockError::TooMany);
        }
        let block = BlockedName {
            name: name.to_owned(),
            blocked_by: by.to_owned(),
            blocked_at: self.node.now(),
        };
        self.change(name, Some(json!(block)), by).await
    }

    /// Lifts a block, and waits like [`block`](Self::block).
    ///
    /// # Errors
    /// [`BlockError::Unknown`].
    pub async fn unblock(&self, name: &str, by: &str) -> Result<BlockChange, BlockError> {
        self.change(name, None, by).await
    }

    async fn change(&self, name: &str, block: Option<Value>, by: &str) -> Result<BlockChange, BlockError> {
        let (node, action) = (&self.node, if block.is_some() { "block" } else { "unblock" });
        let record = self
            .records
            .put(&format!("{BLOCKED}{name}"), block, node)
            .ok_or(BlockError::Unknown)?;
        node.audit(by, Change::new(PRINCIPAL, name, action));
        // The client may go before all nodes are asked.
        self.records.publish(vec![record.clone()], node);
        Ok(self.records.enforce(record, node).await)
    }

    /// Returns a function that says when a maker has last ended the tokens of a user, in milliseconds since 1970.
    pub fn end_check(&self) -> impl Fn(&str, &str) -> Option<u64> + Send + Sync + use<> {
        let records = self.records.clone();
        move |maker, user| {
            let known = records.read();
            let record = known.register().record(&end_key(maker, user))?;
            record.value.as_ref().and(Some(record.version))
        }
    }

    /// Ends the tokens that `maker` has made for the principal `user`, and waits like [`block`](Self::block).
    ///
    /// # Errors
    /// [`BlockError::TooManyEnded`].
    pub async fn end_tokens(&self, maker: &str, user: &str) -> Result<BlockChange, BlockError> {
        let (node, key, now) = (&self.node, end_key(maker, user), self.node.now());
        if self.has_no_room_for(&key) {
            return Err(BlockError::TooManyEnded);
        }
        node.audit(maker, Change::new(PRINCIPAL, user, "end_tokens"));
        let (mut change, latest) = self.records.end_tokens(&key, now, node).await;
        // A node whose clock is ahead has made tokens that seem to be later.
        if latest.as_millis() / 1_000 > now.as_millis() / 1_000 {
            (change, _) = self.records.end_tokens(&key, latest, node).await;
        }
        Ok(change)
    }

    fn has_no_room_for(&self, key: &str) -> bool {
        let since = ends_needed_since(&self.node);
        let known = self.records.read();
        let counts = |record: &&Record| is_end(record) && record.at >= since;
        known.register().records().len() >= MAX_ENDED
            && known.register().record(key).filter(counts).is_none()
            && known.register().records().filter(counts).count() >= MAX_ENDED
    }

    /// Tells all nodes the URL of this node's team listener, for as long as the future is polled. A URL on loopback is
    /// left out: it is for a proxy, and no person can follow a link to it.
    pub async fn announce(&self, url: String) -> Infallible {
        if is_on_loopback(&url) {
            return std::future::pending().await;
        }
        let node = &self.node;
        let (key, own) = (
            format!("{URLS}{}", node.id()),
            Announced {
                url,
                epoch: node.epoch(),
            },
        );
        let mut ticks = node.interval(ANNOUNCE_EVERY);
        loop {
            let known: Option<Announced> = self.records.read().register().get(&key);
            if known.as_ref() != Some(&own) {
                let changed = self.records.put(&key, Some(json!(own)), node);
                self.records.publish(Vec::from_iter(changed), node);
            }
            ticks.tick().await;
        }
    }

    /// The running nodes that have a team listener, with its URL, in the order of their names.
    pub fn urls(&self) -> Vec<(NodeId, String)> {
        let members = self.node.members().into_iter();
        let known = self.records.read();
        members
            .filter(|member| matches!(member.state, MemberState::Own | MemberState::Alive))
            .filter_map(|member| {
                let announced: Announced = known.register().get(&format!("{URLS}{}", member.node))?;
                (announced.epoch == member.epoch).then_some((member.node, announced.url))
            })
            .collect()
    }
}

/// A digest of the names, so that [`MAX_ENDED`] records stay small: a node that joins takes all of them. If two
/// users have the same key, one of them fetches a new token needlessly.
fn end_key(maker: &str, user: &str) -> String {
    format!("{ENDED}{:016x}", Digest::of(format!("{maker}/{user}").bytes()))
}

fn is_end(record: &Record) -> bool {
    record.value.is_some() && record.key.starts_with(ENDED)
}

/// The tokens of earlier ends have expired, also by a clock that is a minute behind.
fn ends_needed_since(node: &Context) -> Timestamp {
    node.mesh_time().before(MAX_USER_TOKEN_AGE + Duration::from_secs(60))
}

/// Removes ends whose tokens have expired, no more at once than nodes remember as removed. Returns the changed records.
pub(crate) fn remove_expired_ends(records: &Records, node: &Context) -> Vec<Record> {
    let since = ends_needed_since(node);
    records.change(|known| {
        let expired = known.register().records().filter(|it| is_end(it) && it.at < since);
        let keys = Vec::from_iter(expired.take(MAX_REMOVED).map(|record| record.key.clone()));
        keys.iter().filter_map(|key| known.set(key, None, node)).collect()
    })
}

fn is_on_loopback(url: &str) -> bool {
    url.parse()
        .is_ok_and(|url: TeamUrl| url.listen_address().ip().to_canonical().is_loopback())
}

/// Removes the URLs of the hosts that are no members any more. Returns the changed records.
pub(crate) fn remove_former_urls(records: &Records, node: &Context) -> Vec<Record> {
    let mut hosts = records.read().register().all::<Value>(URLS);
    for member in node
        .mesh()
        .into_iter()
        .flat_map(Mesh::others)
        .chain([node.id().clone()])
    {
        hosts.retain(|(host, _)| host != member.as_str());
    }
    hosts
        .iter()
        .filter_map(|(host, _)| records.put(&format!("{URLS}{host}"), None, node))
        .collect()
}
