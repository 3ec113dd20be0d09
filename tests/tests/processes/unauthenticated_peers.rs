//! Unauthenticated peers: they are not admitted, and receive nothing.

use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bellwether_tests::deadline::{eventually, until};
use bellwether_tests::{Lab, Process};
use chitchat::transport::UdpTransport;
use chitchat::{ChitchatConfig, ChitchatHandle, ChitchatId, FailureDetectorConfig};
use serde_json::Value;

/// The default name of the cluster, which an attacker may know.
const CLUSTER: &str = "bellwether";
/// Number of connection attempts to wait for.
const ATTEMPTS: u64 = 5;

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "only Linux has several loopback addresses")]
async fn a_node_with_another_secret_receives_nothing_and_is_logged_once() {
    let lab = Lab::default();
    let [a, b, c] = lab.three().await;
    let address = lab.host(9);
    let outsider = lab.node("outsider").secret("another secret that is long enough, too");
    let outsider = outsider.listen(format!("{address}:0")).seed(a.mesh()).start().await;
    eventually("the other node has tried several times", async || {
        a.client().await.metric("bellwether_strangers_total").await >= ATTEMPTS
    })
    .await;
    let warnings = a.log().lines_with("unauthenticated peer");
    assert_eq!(warnings.len(), 1, "{warnings:#?}");
    assert!(
        warnings[0].contains("WARN") && warnings[0].contains(&format!("address={address}:")),
        "{warnings:?}"
    );

    // Subscribing waits for the first join, which fails here.
    let mut subscription = outsider.client().await.subscribe(&["events/*"]).await;
    assert_eq!(subscription.live(), (1, 1));

    assert_the_mesh_works(&a, &b).await;
    outsider.client().await.publish("events", "of:outsider", "my own").await;
    assert_eq!(subscription.message().await.text(), "my own");
    assert_eq!(received(&outsider).await, 0);
    assert_eq!(outsider.members().await.len(), 1);
    for node in [&a, &b, &c] {
        assert_eq!(node.member("outsider").await, None);
        assert_eq!(node.members().await.len(), 3);
    }
}

#[tokio::test]
async fn unencrypted_gossip_is_not_answered() {
    let lab = Lab::default();
    let [a, b, c] = lab.three().await;
    // The first bits of chitchat's datagrams are those of a QUIC packet, so nodes do not count them as foreign.
    let (relay, forwarded) = forward_datagrams(a.mesh());
    let chitchat = gossip(lab.free_address(), relay).await;
    until("chitchat has gossiped several times", || {
        forwarded.load(Ordering::SeqCst) >= ATTEMPTS
    })
    .await;

    assert_the_mesh_works(&a, &b).await;
    let known = chitchat.with_chitchat(|chitchat| chitchat.node_states().len()).await;
    assert_eq!(known, 1, "chitchat must know only itself");
    for node in [&a, &b, &c] {
        assert_eq!(node.members().await.len(), 3);
        assert_eq!(node.log().lines_with("unauthenticated peer"), [""; 0]);
    }
    chitchat.abort();
}

/// Starts to forward datagrams to a node. Returns the address to send them to, and the number forwarded so far.
fn forward_datagrams(node: SocketAddr) -> (SocketAddr, Arc<AtomicU64>) {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.set_nonblocking(true).unwrap();
    let socket = tokio::net::UdpSocket::from_std(socket).unwrap();
    let (address, count) = (socket.local_addr().unwrap(), Arc::new(AtomicU64::new(0)));
    let counted = count.clone();
    tokio::spawn(async move {
        let mut datagram = vec![0; 65_536];
        while let Ok((bytes, from)) = socket.recv_from(&mut datagram).await {
            // Responses of the node are dropped.
            if from != node && socket.send_to(&datagram[..bytes], node).await.is_ok() {
                counted.fetch_add(1, Ordering::SeqCst);
            }
        }
    });
    (address, count)
}

/// Starts a program that gossips without encryption, and knows the cluster's name and the address of a node.
async fn gossip(own: SocketAddr, seed: SocketAddr) -> ChitchatHandle {
    let config = ChitchatConfig {
        chitchat_id: ChitchatId::new("bare", 1, own),
        cluster_id: CLUSTER.to_owned(),
        gossip_interval: Duration::from_millis(50),
        listen_addr: own,
        seed_nodes: vec![seed.to_string()],
        failure_detector_config: FailureDetectorConfig::default(),
        marked_for_deletion_grace_period: Duration::from_secs(60),
        catchup_callback: None,
        extra_liveness_predicate: None,
    };
    chitchat::spawn_chitchat(config, Vec::new(), &UdpTransport)
        .await
        .unwrap()
}

/// Checks that b receives messages published on a.
async fn assert_the_mesh_works(a: &Process, b: &Process) {
    let mut on_b = b.client().await.subscribe(&["events/*"]).await;
    assert_eq!(on_b.live(), (3, 3));
    let mut publisher = a.client().await;
    for number in 0..100 {
        publisher.publish("events", "of:a", number.to_string()).await;
    }
    for number in 0..100 {
        assert_eq!(on_b.message().await.text(), number.to_string());
    }
}

/// Number of messages that a node has received from others.
async fn received(node: &Process) -> u64 {
    let instances: Vec<Value> = node.client().await.list("/v1/instances").await;
    instances
        .iter()
        .map(|instance| instance["received"].as_u64().unwrap())
        .sum()
}
