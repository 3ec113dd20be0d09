//! The transport of chitchat: its messages travel on links. Received ones are filtered before chitchat reads them.

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use bellwether_lock::Mutex;
use bellwether_message::{Epoch, NodeId, Source};
use bellwether_protocol::gossip_bounds::{admits, entry_bytes};
use chitchat::transport::{Socket, Transport};
use chitchat::{Chitchat, ChitchatId, ChitchatMessage, Serializable};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use super::message::{Entry, GossipMessage};
use super::rest::Rest;
use super::rounds::Rounds;
use super::silent::Silent;
use super::{Received, is_dialable};
use crate::wakeup_schedule::WakeupSchedule;

/// chitchat's `Ack` of a `SynAck`, if the other node already knows everything: a third of all messages in a quiet mesh.
/// It need not be sent.
pub(super) const EMPTY_ACK: [u8; 5] = [0x53, 0xb0, 0, 2, 0];

/// Sends a gossip message to an address, or drops it. The last parameter returns the epochs that have advertised the
/// address, as far as gossip knows. They may have ended.
pub(super) type SendGossip = Arc<dyn Fn(SocketAddr, Vec<u8>, &dyn Fn() -> Vec<Source>) + Send + Sync>;

/// The gossip messages that have arrived. It outlives an instance of chitchat; one at a time reads it.
pub(super) type Inbox = Arc<Mutex<mpsc::Receiver<Received>>>;

/// The state of chitchat, once it has started.
pub(super) type State = Arc<OnceLock<Arc<tokio::sync::Mutex<Chitchat>>>>;

/// Has the socket until `open` takes it, which chitchat calls once.
pub(super) struct LinkTransport(pub(super) Mutex<Option<LinkSocket>>);

#[async_trait]
impl Transport for LinkTransport {
    async fn open(&self, address: SocketAddr) -> anyhow::Result<Box<dyn Socket>> {
        let socket = self.0.lock().take();
        let socket = socket.ok_or_else(|| anyhow::anyhow!("the transport of {address} is open already"))?;
        Ok(Box::new(socket))
    }
}

/// The socket with which chitchat sends and receives.
pub(super) struct LinkSocket {
    pub(super) send: SendGossip,
    pub(super) inbox: Inbox,
    pub(super) state: State,
    pub(super) rounds: Rounds,
    pub(super) rest: Rest,
    pub(super) missed: watch::Sender<BTreeSet<ChitchatId>>,
    pub(super) silent: Silent,
    pub(super) wakeups: WakeupSchedule,
}

#[async_trait]
impl Socket for LinkSocket {
    async fn send(&mut self, to: SocketAddr, message: ChitchatMessage) -> anyhow::Result<()> {
        match message {
            ChitchatMessage::Syn { .. } => self.contacts(to).into_iter().for_each(|to| self.send_to(to, &message)),
            ChitchatMessage::SynAck { .. } => {
                self.rest.on_asked();
                self.send_to(to, &message);
            }
            _ => self.send_to(to, &message),
        }
        Ok(())
    }

    async fn recv(&mut self) -> anyhow::Result<(SocketAddr, ChitchatMessage)> {
        // chitchat calls this for the first time right after it has started its interval.
        self.wakeups.begin();
        loop {
            // An error would end gossip for good. Without a sender the node is stopping, and this task with it.
            let Some((from, message)) = poll_fn(|context| self.inbox.lock().poll_recv(context)).await else {
                return std::future::pending().await;
            };
            if let Some(message) = self.read_state(|chitchat| select(chitchat, &message)).flatten() {
                return Ok((from, message));
            }
            tracing::debug!(%from, "dropped a gossip message");
        }
    }
}

impl LinkSocket {
    fn send_to(&self, to: SocketAddr, message: &ChitchatMessage) {
        // Each link keeps the last message, so it must not have spare capacity.
        let mut bytes = Vec::with_capacity(message.serialized_len());
        message.serialize(&mut bytes);
        if bytes == EMPTY_ACK {
            return;
        }
        let bytes = self.silent.leave_out(bytes);
        let owners = || {
            let owners: Option<Vec<Source>> = self.read_state(|chitchat| {
                let known = chitchat.node_states().keys();
                let at_address = known.filter(|id| id.gossip_advertise_addr == to);
                let sources = at_address.map(|id| Source::new(&id.node_id, id.generation_id));
                sources.filter_map(Result::ok).collect()
            });
            owners.unwrap_or_default()
        };
        (self.send)(to, bytes, &owners);
    }

    /// Where to send the digest that chitchat wants to send to an address. Only live nodes can be left out: chitchat
    /// contacts others rarely, and they may be back.
    fn contacts(&mut self, to: SocketAddr) -> Vec<SocketAddr> {
        let Some(chitchat) = self.state.get().and_then(|state| state.try_lock().ok()) else {
            return vec![to];
        };
        self.silent.note(chitchat.dead_nodes());
        let mut contacts = Vec::new();
        if self.rest.begins_round(Instant::now()) {
            let with_heartbeat = |id| Some((id, chitchat.node_state(id)?.heartbeat().into()));
            let is_close = |address| self.rounds.may_rest_with(address);
            contacts = self
                .rest
                .on_round(chitchat.live_nodes().filter_map(with_heartbeat), is_close);
            let now = self.rest.missed();
            self.missed
                .send_if_modified(|missed| std::mem::replace(missed, now) != *missed);
        }
        let is_live = |address| chitchat.live_nodes().any(|id| id.gossip_advertise_addr == address);
        let counts = (chitchat.node_states().len(), chitchat.live_nodes().count());
        contacts.extend(match is_live(to) {
            // Also called at rest, since it measures the links.
            true => self
                .rounds
                .contact(to, counts, is_live)
                .filter(|_| !self.rest.is_resting()),
            false => Some(to),
        });
        contacts
    }

    /// Reads chitchat's state. Its task does not hold the lock while it sends or receives, and nothing else takes it
    /// once gossip has started.
    fn read_state<T>(&self, read: impl FnOnce(&Chitchat) -> T) -> Option<T> {
        let state = self.state.get()?.try_lock().ok()?;
        Some(read(&state))
    }
}

/// Decodes a message without the epochs that chitchat must not take up. `None` if it is malformed.
pub(super) fn select(chitchat: &Chitchat, message: &GossipMessage) -> Option<ChitchatMessage> {
    let (states, own) = (chitchat.node_states(), chitchat.self_chitchat_id());
    // Usually all of them are known. chitchat sends them in the order in which it keeps them.
    let (mut known, mut are_all_known) = (states.iter(), true);
    let newer = message.entries_where(|entry| {
        let state = known.find(|(id, _)| entry.is(id)).map(|(_, state)| state);
        are_all_known &= state.is_some();
        // A heartbeat that is not newer would change nothing.
        entry.heartbeat.is_none() || entry.heartbeat > state.map(|state| u64::from(state.heartbeat()))
    });
    if are_all_known {
        return message.decode_with(&newer);
    }
    let size = |id: &ChitchatId| entry_bytes(&id.node_id, &id.gossip_advertise_addr);
    let mut digest_bytes: usize = states.keys().map(size).sum();
    let newest = message.newest();
    let mut added = BTreeSet::new();
    message.decode_where(|entry| {
        let Entry {
            node, epoch, address, ..
        } = entry;
        let id = ChitchatId::new(*node, epoch.0, *address);
        if states.contains_key(&id) {
            return true;
        }
        let is_usable = **node != *own.node_id && is_dialable(address) && NodeId::new(node).is_ok();
        if !is_usable || newest.get(node).is_some_and(|newest| newest > epoch) || added.contains(*node) {
            return false;
        }
        let first = ChitchatId::new(*node, 0, SocketAddr::from(([0; 4], 0)));
        let of_node = states.range(first..).map(|(id, _)| id);
        let known = of_node
            .take_while(|id| *id.node_id == **node)
            .map(|id| Epoch(id.generation_id));
        let is_admitted = admits(*epoch, known, digest_bytes + size(&id));
        if is_admitted {
            digest_bytes += size(&id);
            added.insert((*node).to_owned());
        }
        is_admitted
    })
}
