//! Gossip by chitchat: how nodes learn of each other. It only supplies addresses to dial;
//! [`bellwether_protocol::roster`] decides which nodes are members.
//!
//! chitchat does not authenticate senders, so it must not read anything from an unauthenticated peer. Its transport is
//! a queue that only accepted links fill. Nor does chitchat bound the epochs that it keeps, so epochs are
//! [selected](bellwether_protocol::gossip_bounds) before it reads them.

mod message;
mod rest;
mod rounds;
mod silent;
mod transport;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bellwether_lock::Mutex;
use bellwether_message::Source;
use bellwether_protocol::roster::Gossiped;
use chitchat::{Chitchat, ChitchatConfig, ChitchatHandle, ChitchatId, FailureDetectorConfig, NodeState};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

pub(crate) use self::message::GossipMessage;
use self::rest::Rest;
pub(crate) use self::rounds::RoundTrips;
use self::rounds::Rounds;
use self::silent::Silent;
use self::transport::{Inbox, LinkSocket, LinkTransport, SendGossip, State};
use crate::wakeup_schedule::WakeupSchedule;

/// Maximum number of gossip messages received and not yet handled. When full, a further one is dropped, like a
/// datagram.
pub(crate) const INBOX: usize = 256;
/// Maximum length of a gossip message in bytes. chitchat keeps its messages below the size of a UDP datagram.
pub(crate) const MAX_MESSAGE: usize = 70_000;
/// Value of phi above which a node is suspect. Phi is the time since its last heartbeat arrived, divided by the mean
/// interval between heartbeats, so the limit adapts to how often nodes gossip. With 4, nodes become suspect under load.
const PHI: f64 = 8.0;
/// Number of heartbeats over which the interval is averaged.
const WINDOW: usize = 100;
/// Number of members with which gossip begins again after this node has moved.
const FIRST_CONTACTS: usize = 16;
/// Time after which a dead epoch is removed from gossip.
const DEAD_GRACE: Duration = Duration::from_secs(300);

/// A gossip message and the advertised address of the node that sent it.
pub(crate) type Received = (SocketAddr, GossipMessage);

pub(crate) struct GossipSettings {
    pub(crate) own: Source,
    pub(crate) advertise: SocketAddr,
    pub(crate) cluster: String,
    pub(crate) interval: Duration,
    /// The moments at which this node wakes up. They begin with the first round of gossip.
    pub(crate) wakeups: WakeupSchedule,
    pub(crate) round_trips: RoundTrips,
}

/// The gossip of a node.
pub(crate) struct Gossip {
    settings: GossipSettings,
    send: SendGossip,
    inbox: Inbox,
    /// Replaced when the node moves, because chitchat has the address in the id of its node.
    running: Mutex<Arc<Running>>,
}

/// A running instance of chitchat, and the nodes that are [missed](Rest::missed) before it notices.
struct Running(ChitchatHandle, watch::Receiver<BTreeSet<ChitchatId>>);

impl Gossip {
    /// Starts gossiping. Messages are sent by `send`, and received ones arrive through `inbox`.
    pub(crate) async fn start(
        settings: GossipSettings,
        send: SendGossip,
        inbox: mpsc::Receiver<Received>,
    ) -> Result<Self, anyhow::Error> {
        let inbox = Arc::new(Mutex::new(inbox));
        let running = Running::start(&settings, settings.advertise, &send, &inbox).await?;
        Ok(Self {
            settings,
            send,
            inbox,
            running: Mutex::new(Arc::new(running)),
        })
    }

    /// Passes the nodes that gossip at present to `on_change`, and again whenever they have changed. This node may be
    /// among them. When its `address` changes, gossip begins again with the addresses of the `members`.
    ///
    /// Returns only if gossip has ended by itself, which it must not, with the reason.
    pub(crate) async fn run(
        &self,
        mut address: watch::Receiver<SocketAddr>,
        members: impl Fn() -> Vec<SocketAddr>,
        mut on_change: impl FnMut(Vec<Gossiped>),
    ) -> String {
        loop {
            let running = self.running();
            let mut live = running.0.with_chitchat(|chitchat| chitchat.live_nodes_watcher()).await;
            let watching = async {
                let (mut missed, mut changed) = (running.1.clone(), Ok(()));
                while changed.is_ok() {
                    let now = gossiped(&live.borrow_and_update(), &missed.borrow_and_update());
                    on_change(now);
                    changed = tokio::select! {
                        biased;
                        changed = live.changed() => changed,
                        changed = missed.changed() => changed,
                    };
                }
                std::future::pending::<()>().await;
            };
            let own = running.0.chitchat_id().gossip_advertise_addr;
            let moved = async {
                address
                    .wait_for(|address| *address != own)
                    .await
                    .map(|address| *address)
            };
            let restarted = tokio::select! {
                biased;
                ended = running.0.termination_watcher() => ended.and_then(|()| Err(anyhow::anyhow!("without an error"))),
                Ok(address) = moved => self.restart(&running, address).await,
                () = watching => Ok(()),
            };
            if let Err(err) = restarted {
                return format!("gossip ended: {err:#}");
            }
            for address in members().into_iter().take(FIRST_CONTACTS) {
                self.gossip_with(address);
            }
        }
    }

    async fn restart(&self, old: &Running, address: SocketAddr) -> Result<(), anyhow::Error> {
        old.0.initiate_shutdown()?;
        old.0.termination_watcher().await?;
        let heartbeat = old
            .0
            .with_chitchat(|chitchat| chitchat.self_node_state().heartbeat())
            .await;
        let new = Running::start(&self.settings, address, &self.send, &self.inbox).await?;
        // Others may remember this node at the address from an earlier time, and ignore heartbeats that are not higher.
        let go_on = |chitchat: &mut Chitchat| chitchat.self_node_state().try_set_heartbeat(heartbeat);
        new.0.with_chitchat(go_on).await;
        *self.running.lock() = Arc::new(new);
        Ok(())
    }

    /// Starts gossiping with an address where there may be a node.
    pub(crate) fn gossip_with(&self, address: SocketAddr) {
        // An error means that gossip begins again, or has ended, which `run` reports.
        let _ = self.running().0.gossip(address);
    }

    fn running(&self) -> Arc<Running> {
        self.running.lock().clone()
    }
}

impl Running {
    async fn start(
        settings: &GossipSettings,
        address: SocketAddr,
        send: &SendGossip,
        inbox: &Inbox,
    ) -> Result<Self, anyhow::Error> {
        let (own, interval) = (&settings.own, settings.interval);
        let config = ChitchatConfig {
            chitchat_id: ChitchatId::new(own.node.as_str(), own.epoch.0, address),
            cluster_id: settings.cluster.clone(),
            gossip_interval: interval,
            listen_addr: address,
            // Seeds are resolved by the mesh, which then gossips with them.
            seed_nodes: Vec::new(),
            failure_detector_config: FailureDetectorConfig {
                phi_threshold: PHI,
                sampling_window_size: WINDOW,
                max_interval: Duration::from_secs(10),
                initial_interval: interval,
                dead_node_grace_period: DEAD_GRACE,
            },
            marked_for_deletion_grace_period: DEAD_GRACE,
            catchup_callback: None,
            extra_liveness_predicate: None,
        };
        let state = State::default();
        let (missed, watched) = watch::channel(BTreeSet::new());
        let socket = LinkSocket {
            rest: Rest::new(config.chitchat_id.clone(), interval, Instant::now()),
            missed,
            send: send.clone(),
            inbox: inbox.clone(),
            state: state.clone(),
            rounds: Rounds::new(interval, settings.round_trips.clone()),
            silent: Silent::default(),
            wakeups: settings.wakeups.clone(),
        };
        let transport = LinkTransport(Mutex::new(Some(socket)));
        let handle = chitchat::spawn_chitchat(config, Vec::new(), &transport).await?;
        // Set once: nothing else has the transport.
        let _ = state.set(handle.chitchat());
        Ok(Self(handle, watched))
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Returns the nodes in chitchat's view, without those that are missed or have an invalid node id or address.
fn gossiped(states: &BTreeMap<ChitchatId, NodeState>, missed: &BTreeSet<ChitchatId>) -> Vec<Gossiped> {
    let usable = |id: &ChitchatId| {
        let address = id.gossip_advertise_addr;
        is_dialable(&address).then_some(Gossiped {
            source: Source::new(&id.node_id, id.generation_id).ok()?,
            address,
        })
    };
    states
        .keys()
        .filter(|id| !missed.contains(id))
        .filter_map(usable)
        .collect()
}

fn is_dialable(address: &SocketAddr) -> bool {
    !address.ip().is_unspecified() && address.port() != 0
}

/// Counts of gossip messages since the node started.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct GossipFigures {
    /// Messages passed to links.
    pub sent: u64,
    /// Messages read from links.
    pub received: u64,
    /// Messages read, but dropped because the inbox was full. Gossip repeats them.
    pub dropped: u64,
}

#[cfg(test)]
mod tests {
    use bellwether_message::MAX_NODE_ID_BYTES;
    use chitchat::{ChitchatMessage, Deserializable, Serializable};

    use super::message::tests::syn;
    use super::transport::{EMPTY_ACK, select};
    use super::*;

    fn address(host: u8) -> SocketAddr {
        ([192, 0, 2, host], 7400).into()
    }

    #[test]
    fn an_empty_ack_is_recognised() {
        let ack = ChitchatMessage::deserialize(&mut &EMPTY_ACK[..]).unwrap();
        assert!(matches!(ack, ChitchatMessage::Ack { .. }));
        assert_eq!(ack.serialize_to_vec(), EMPTY_ACK);
    }

    /// An address, and the message that is sent there.
    type Sent = (SocketAddr, Vec<u8>);

    /// Starts gossip. Also returns the ends of the channels through which gossip receives and sends messages.
    async fn start() -> (Gossip, mpsc::Sender<Received>, mpsc::Receiver<Sent>) {
        let settings = GossipSettings {
            own: Source::clone(&crate::testing::source("healthy", 1)),
            advertise: address(200),
            cluster: "c".to_owned(),
            interval: Duration::from_secs(1),
            wakeups: WakeupSchedule::default(),
            round_trips: Arc::new(Vec::new),
        };
        let (inbox, received) = mpsc::channel(INBOX);
        let (outbox, sent) = mpsc::channel(INBOX);
        let send = move |to, message, _: &dyn Fn() -> Vec<Source>| drop(outbox.try_send((to, message)));
        let gossip = Gossip::start(settings, Arc::new(send), received).await;
        (gossip.unwrap(), inbox, sent)
    }

    #[tokio::test(start_paused = true)]
    async fn only_newer_heartbeats_of_known_nodes_are_read() {
        let (gossip, inbox, mut sent) = start().await;
        let known = syn("c", &[("b".to_owned(), 1, address(201))]);
        let message = GossipMessage::parse(known.clone()).unwrap();
        inbox.send((address(201), message)).await.unwrap();
        sent.recv().await.expect("it is answered");
        let mut newer = known.clone();
        // Before the two versions and the name of the cluster.
        let heartbeat = newer.len() - "c".len() - 2 - 3 * 8;
        newer[heartbeat] += 1;
        for (message, read) in [(known, syn("c", &[])), (newer.clone(), newer)] {
            let message = GossipMessage::parse(message).unwrap();
            let selected = gossip
                .running()
                .0
                .with_chitchat(|chitchat| select(chitchat, &message))
                .await;
            assert_eq!(selected.unwrap().serialize_to_vec(), read);
        }
    }

    /// Without a bound, chitchat ends with a panic after some 400 epochs of nodes with long names.
    #[tokio::test(start_paused = true)]
    async fn crash_loops_of_many_nodes_do_not_end_gossip() {
        const NODES: u8 = 50;
        const RESTARTS: u64 = 40;
        let (gossip, inbox, mut sent) = start().await;
        let peer = address(201);
        let name = |node: u8| format!("n{node:03}.{}.{}", "x".repeat(60), "y".repeat(60));
        assert!(name(0).len() > MAX_NODE_ID_BYTES - 8);
        for epoch in 1..=RESTARTS {
            let digest: Vec<_> = (0..NODES).map(|node| (name(node), epoch, address(node))).collect();
            let message = GossipMessage::parse(syn("c", &digest)).unwrap();
            inbox.send((peer, message)).await.unwrap();
            // Each message is answered, with a digest that leaves chitchat the capacity that it needs.
            let answer = loop {
                let (to, message) = sent.recv().await.expect("gossip runs");
                if to == peer {
                    break GossipMessage::parse(message).unwrap();
                }
            };
            let known = answer.newest();
            assert_eq!(known.len(), usize::from(NODES) + 1, "every node is known");
        }
        let states = gossip
            .running()
            .0
            .with_chitchat(|chitchat| chitchat.node_states().len())
            .await;
        assert!(states <= usize::from(NODES) * 4 + 1, "{states}");
    }
}
