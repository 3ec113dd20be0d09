//! Exchanges the addresses of NATS listeners between nodes, so that a client that loses its node can go to another
//! (`connect_urls`).
//!
//! A node publishes its address on `system`, topic `$bw:nats:NODE`, once its subscription to other nodes' addresses is
//! live, and then every ten seconds. Nodes that receive an address for the first time answer with their own, so each
//! knows all addresses soon after a node has joined. An address is used while its node is a member. Which node it
//! belongs to is taken from the authenticated link, not from the topic.
//!
//! Every link has the lane of `system`, so the exchange opens no further connection.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bellwether::{Delivery, Draft, Envelope, Instance, Node, NodeId, Pattern, Subscription, Topic};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use crate::server_context::Urls;

/// How often membership is checked. Addresses of nodes that are gone are removed with at most this delay.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Membership checks from one announcement to the next.
const CHECKS_PER_ANNOUNCEMENT: u32 = 10;
/// Announcements in a row after a member has joined, one per membership check: it may not be subscribed yet.
const ANNOUNCE_TO_NEWCOMERS: u32 = 4;
/// When nodes start together, one answer serves all that announce themselves within this time.
const ANSWER_AFTER: Duration = Duration::from_millis(50);
/// Longest address in bytes: a host name has at most 253.
const MAX_URL_BYTES: usize = 260;
const EVENT: &str = "nats_door";
const INSTANCE: Instance = Instance::System;

#[derive(Debug, Serialize, Deserialize)]
struct Announcement {
    /// `host:port`; empty for a node without an address, which only requests the addresses of others.
    url: String,
}

/// Announces this node's address, if it has one, and sends the addresses of all members to `urls`, for as long as it is
/// polled.
pub(crate) async fn run(node: Node, advertise: Option<String>, urls: watch::Sender<Urls>) {
    let Some(announcements) = subscribe(&node) else {
        return;
    };
    let mut live = pin!(node.internals().became_live(&announcements));
    let mut announcements = Some(announcements);
    let mut addresses = AddressBook::new(node.id().clone(), advertise.clone());
    let mut checks = node.internals().interval(CHECK_INTERVAL);
    let (mut countdown, mut newcomers) = (0, 0);
    let (mut has_introduced, mut answer_at) = (false, None);
    loop {
        tokio::select! {
            delivery = next(&mut announcements) => {
                if let Delivery::Message(envelope) = delivery {
                    if addresses.on_announcement(&envelope) && answer_at.is_none() {
                        answer_at = Some(Instant::now() + ANSWER_AFTER);
                    }
                    if addresses.on_members(members(&node)) {
                        newcomers = ANNOUNCE_TO_NEWCOMERS;
                    }
                }
            }
            // Now the answers of all others reach this node.
            _ = &mut live, if !has_introduced => {
                has_introduced = true;
                announce(&node, advertise.as_deref().unwrap_or_default());
            }
            () = sleep_until(answer_at.unwrap_or_else(Instant::now)), if answer_at.is_some() => {
                answer_at = None;
                if let Some(url) = &advertise {
                    announce(&node, url);
                }
            }
            _ = checks.tick() => {
                if addresses.on_members(members(&node)) {
                    newcomers = ANNOUNCE_TO_NEWCOMERS;
                }
                if countdown == 0 || newcomers > 0 {
                    countdown = CHECKS_PER_ANNOUNCEMENT;
                    newcomers = newcomers.saturating_sub(1);
                    if let Some(url) = &advertise {
                        announce(&node, url);
                    }
                }
                countdown -= 1;
            }
        }
        let current = addresses.urls();
        if **urls.borrow() != *current {
            urls.send_replace(current);
        }
    }
}

fn members(node: &Node) -> BTreeSet<NodeId> {
    node.internals().living().into_iter().map(|(node, _)| node).collect()
}

/// Waits for the next delivery; forever once the subscription has ended. Cancel safe.
async fn next(subscription: &mut Option<Subscription>) -> Delivery {
    if let Some(open) = subscription
        && let Some(delivery) = open.next().await
    {
        return delivery;
    }
    *subscription = None;
    std::future::pending().await
}

fn subscribe(node: &Node) -> Option<Subscription> {
    let pattern = Pattern::new("$bw:nats:*").ok()?;
    let subscribed = node.internals().subscribe_at_once(INSTANCE, [pattern], None);
    subscribed
        .inspect_err(|err| tracing::warn!(%err, "NATS clients will not get the addresses of other nodes"))
        .ok()
}

/// Publishes an address.
fn announce(node: &Node, url: &str) {
    if !node.is_signed() {
        // There is no mesh.
        return;
    }
    let Ok(topic) = Topic::new(&format!("$bw:nats:{}", node.id())) else {
        return;
    };
    let announcement = Announcement { url: url.to_owned() };
    let Ok(text) = serde_json::to_string(&announcement) else {
        return;
    };
    let draft = Draft::new(topic, EVENT).json(text);
    if let Err(err) = node.publish(INSTANCE, &draft) {
        tracing::debug!(%err, "cannot announce this node's address for NATS clients");
    }
}

/// The known addresses of NATS listeners.
#[derive(Debug)]
struct AddressBook {
    own: NodeId,
    advertise: Option<String>,
    members: BTreeSet<NodeId>,
    /// Addresses of members, and of nodes that may become members soon.
    by_node: BTreeMap<NodeId, String>,
}

/// Addresses that are kept, more than there can be members. When full, addresses of further nodes are ignored.
const MAX_ADDRESSES: usize = 512;

impl AddressBook {
    fn new(own: NodeId, advertise: Option<String>) -> Self {
        Self {
            own,
            advertise,
            members: BTreeSet::new(),
            by_node: BTreeMap::new(),
        }
    }

    /// Records the address of a node. Returns whether that node may lack this node's address: it has announced itself
    /// for the first time, or has no address.
    fn on_announcement(&mut self, envelope: &Envelope) -> bool {
        let node = &envelope.source().node;
        let parsed = serde_json::from_slice::<Announcement>(envelope.payload());
        let Ok(announcement) = parsed else { return false };
        self.insert(node, announcement.url)
    }

    fn insert(&mut self, node: &NodeId, url: String) -> bool {
        if *node == self.own {
            return false;
        }
        if url.is_empty() {
            self.by_node.remove(node);
            return true;
        }
        let is_known = self.by_node.contains_key(node);
        if !is_url(&url) || (!is_known && self.by_node.len() >= MAX_ADDRESSES) {
            // Two nodes that do not keep each other's address would otherwise answer each other without end.
            return false;
        }
        self.by_node.insert(node.clone(), url);
        !is_known
    }

    /// Replaces the set of members. Returns whether one has joined.
    fn on_members(&mut self, members: BTreeSet<NodeId>) -> bool {
        let has_joined = members.iter().any(|member| !self.members.contains(member));
        let gone: Vec<_> = self.members.difference(&members).cloned().collect();
        for node in gone {
            self.by_node.remove(&node);
        }
        self.members = members;
        has_joined
    }

    /// This node's address first, then the addresses of the other members by name.
    fn urls(&self) -> Urls {
        let others = self.by_node.iter().filter(|(node, _)| self.members.contains(*node));
        let others = others.map(|(_, url)| url);
        self.advertise.iter().chain(others).cloned().collect::<Arc<[String]>>()
    }
}

/// Whether text is a valid `host:port`, so that no client fails to parse it.
fn is_url(text: &str) -> bool {
    let is_host = |host: &str| {
        !host.is_empty()
            && host
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_' | b':' | b'[' | b']'))
    };
    let is_port = |port: &str| port.parse::<u16>().is_ok_and(|port| port > 0);
    text.len() <= MAX_URL_BYTES
        && text
            .rsplit_once(':')
            .is_some_and(|(host, port)| is_host(host) && is_port(port))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(name: &str) -> NodeId {
        NodeId::new(name).unwrap()
    }

    fn members(names: &[&str]) -> BTreeSet<NodeId> {
        names.iter().map(|name| node(name)).collect()
    }

    #[test]
    fn an_address_is_used_while_its_node_is_a_member() {
        let mut addresses = AddressBook::new(node("a"), Some("a:1".to_owned()));
        assert!(addresses.on_members(members(&["a"])));
        assert!(
            addresses.insert(&node("b"), "b:1".to_owned()),
            "a node that was not known gets an answer"
        );
        assert!(!addresses.insert(&node("b"), "b:1".to_owned()));
        assert_eq!(*addresses.urls(), ["a:1"]);
        assert!(addresses.on_members(members(&["a", "b"])));
        assert_eq!(*addresses.urls(), ["a:1", "b:1"]);
        assert!(!addresses.on_members(members(&["a"])));
        assert!(addresses.on_members(members(&["a", "b"])));
        // The node may have another address now.
        assert_eq!(*addresses.urls(), ["a:1"]);
    }

    #[test]
    fn foreign_addresses_of_this_node_and_invalid_ones_are_ignored() {
        let mut addresses = AddressBook::new(node("a"), None);
        addresses.on_members(members(&["a", "b"]));
        addresses.insert(&node("a"), "evil:1".to_owned());
        for url in [
            "",
            "b",
            "b:",
            ":1",
            "b:0",
            "b:99999",
            "b c:1",
            "b\r\n:1",
            "nats://b:1",
            &"x".repeat(300),
        ] {
            let is_answered = addresses.insert(&node("b"), url.to_owned());
            assert_eq!(is_answered, url.is_empty(), "{url}");
        }
        assert!(addresses.urls().is_empty());
        addresses.insert(&node("b"), "[::1]:4222".to_owned());
        assert_eq!(*addresses.urls(), ["[::1]:4222"]);
    }

    #[test]
    fn the_address_book_is_bounded() {
        let mut addresses = AddressBook::new(node("a"), None);
        for number in 0..MAX_ADDRESSES + 10 {
            addresses.insert(&node(&format!("n{number}")), "b:1".to_owned());
        }
        assert_eq!(addresses.by_node.len(), MAX_ADDRESSES);
    }
}
