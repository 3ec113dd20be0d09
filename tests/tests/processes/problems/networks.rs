//! Scenes with faults between running nodes, and between zones.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bellwether_lock::Mutex;
use bellwether_tests::{Lab, Net};
use tokio::net::UdpSocket;
use tokio::time::sleep;

use super::clients::Clients;
use super::driver::check;
use super::stage::{Stage, WITNESS};

/// Time for which the slow path holds each packet, in both directions. A list of services waits 800 ms for a node.
const DELAY: Duration = Duration::from_millis(420);

pub(super) async fn a_pair_is_cut(mut stage: Stage) {
    let Some(net) = on_hosts(&mut stage) else { return };
    stage.join("w a b").await;
    net.cut("a", "b");
    check(&mut stage, "link_missing:a:b", async |_| net.heal()).await;
}

pub(super) async fn one_node_carries(mut stage: Stage) {
    let Some(net) = on_hosts(&mut stage) else { return };
    stage.configure("w", "carry = true");
    net.cut("a", "b");
    stage.join("w a b").await;
    check(&mut stage, "single_carrier:w", async |stage| {
        net.heal();
        // A carried link tries the direct way only every 30 s.
        stage.stop("a").await;
        stage.join("a").await;
    })
    .await;
}

pub(super) async fn two_zones_cannot_meet(mut stage: Stage) {
    let Some(net) = on_hosts(&mut stage) else { return };
    for name in ["w", "a", "b"] {
        stage.configure(name, &format!("zone = 'of-{name}'"));
    }
    net.cut("a", "b");
    stage.start("w a b").await;
    check(&mut stage, "zones_apart:mesh", async |stage| {
        for search in ["logs", "logs --host b"] {
            stage
                .node("a")
                .run(search)
                .await
                .expect(1, &["were not searched: of-b"]);
        }
        for list in ["services", "metrics"] {
            let listed = stage.node("a").run(list).await;
            assert!(listed.stderr.contains("were not searched: of-b"), "{listed:?}");
        }
        stage.run("a", "logs --host w").await;
        net.heal();
    })
    .await;
}

pub(super) async fn a_line_is_narrow(mut stage: Stage) {
    let Some(net) = on_hosts(&mut stage) else { return };
    stage.configure("w a", "zone = 'here'");
    stage.configure("b", "zone = 'far'\ninstances.events.backlog_bytes = '8MiB'");
    stage.join("w a b").await;
    net.limit("b", 1);
    let _subscriber = Clients::of(stage.node("w").http()).repeat("GET /v1/subscribe?pattern=events/scans");
    let scan = format!("POST /v1/publish/events/scans {}", "x".repeat(400_000));
    let publisher = Clients::of(stage.node("b").http()).repeat(&scan);
    check(&mut stage, "zone_slow:here:far", async |_| {
        drop(publisher);
        net.limit("b", 1000);
    })
    .await;
}

/// Only the node itself can be asked.
pub(super) async fn an_address_is_gone(mut stage: Stage) {
    let Some(net) = on_hosts(&mut stage) else { return };
    // The scene is on that host, and its loopback address stays.
    stage.host("w").command = Box::new(|node| node);
    stage.start("w").await;
    let change = |verb| drop(net.shell("w", &format!("ip address {verb} {}/24 dev eth0", net.ip("w"))));
    change("delete");
    check(&mut stage, "address_lost:w", async |_| change("add")).await;
}

pub(super) async fn only_small_packets_pass(mut stage: Stage) {
    let Some(net) = on_hosts(&mut stage) else { return };
    net.shell("a", "ip link set eth0 mtu 1280");
    stage.join("w a").await;
    check(&mut stage, "packets_small:mesh", async |stage| {
        net.shell("a", "ip link set eth0 mtu 1500");
        // A connection tries larger packets again only after ten minutes.
        stage.stop("a").await;
        stage.join("a").await;
    })
    .await;
}

pub(super) async fn copies_come_back_slowly(mut stage: Stage) {
    let Some(net) = on_hosts(&mut stage) else { return };
    stage.configure("w a", "instances.audit.copies = 1");
    stage.join("w a").await;
    let mut client = stage.node("a").client().await;
    // Three minutes of the narrow link.
    for _ in 0..100 {
        client.publish("audit", "scans", "x".repeat(225_000)).await;
    }
    stage.run_when_possible("a", "pub audit scans last --confirm 1").await;
    stage.stop("a").await;
    std::fs::remove_dir_all(stage.data_dir("a")).unwrap();
    net.limit("w", 1);
    stage.start("a").await;
    check(&mut stage, "restoring:a", async |_| net.limit("w", 1000)).await;
}

/// Gives the nodes a, b and w a host each, and moves the scene to the host of the witness. `None` if the scene is skipped.
fn on_hosts(stage: &mut Stage) -> Option<Rc<Net>> {
    let names = ["a", "b", WITNESS];
    let net = Rc::new(Net::of(&names)?);
    net.enter(WITNESS);
    for name in names {
        let (host, net) = (stage.host(name), Rc::clone(&net));
        host.mesh = net.address(name);
        host.command = Box::new(move |node| node.on_host(&net, name));
    }
    Some(net)
}

pub(super) async fn a_zone_is_dead_and_another_has_a_twin(mut stage: Stage) {
    stage.configure("w a b", "zone = 'here'");
    stage.configure("c", "zone = 'lost'");
    stage.configure("d", "zone = 'twins'");
    stage.join("w a b c d").await;
    let elsewhere = Lab::default();
    let twin = elsewhere.node("b").secret(stage.lab.secret()).option("--zone", "twins");
    let mut twin = twin.seed(stage.host("d").mesh).start().await;
    stage.kill("c").await;
    let keys = "zone_unreachable:here:lost zone_duplicate_names:here:twins";
    check(&mut stage, keys, async |stage| {
        twin.terminate().await;
        stage.start("c").await;
    })
    .await;
}

/// Behind a slow path, the confirmation of one pattern arrives only after the next is wanted.
pub(super) async fn answers_are_late(mut stage: Stage) {
    let entrance = UdpSocket::bind(stage.lab.any_port()).await.unwrap();
    stage.configure("a", &format!("advertise = '{}'", entrance.local_addr().unwrap()));
    let delay = Delay::default();
    tokio::spawn(slow_path(Arc::new(entrance), stage.host("a").mesh, delay.clone()));
    stage.join("w a").await;
    *delay.0.lock() = DELAY;
    let node = stage.node("a").http();
    let subscribing = tokio::spawn(async move {
        let mut subscribers = VecDeque::new();
        for number in 0_u32.. {
            subscribers.push_front(Clients::of(node).repeat(&format!("GET /v1/subscribe?pattern=events/t{number}")));
            subscribers.truncate(10);
            sleep(DELAY / 2).await;
        }
    });
    check(
        &mut stage,
        "bus_instance_unavailable:w not_checked:services",
        async |_| {
            subscribing.abort();
            *delay.0.lock() = Duration::ZERO;
        },
    )
    .await;
}

/// Passes packets on to a node, and its answers back, each after the delay. Not every kernel can delay packets.
async fn slow_path(entrance: Arc<UdpSocket>, node: SocketAddr, delay: Delay) {
    let (mut exits, mut packet) = (BTreeMap::new(), vec![0; 65_536]);
    while let Ok((length, sender)) = entrance.recv_from(&mut packet).await {
        let exit = exits.entry(sender).or_insert_with(|| {
            let exit = std::net::UdpSocket::bind((sender.ip(), 0)).unwrap();
            exit.set_nonblocking(true).unwrap();
            let exit = Arc::new(UdpSocket::from_std(exit).unwrap());
            tokio::spawn(pass_back(
                Arc::clone(&exit),
                Arc::clone(&entrance),
                sender,
                delay.clone(),
            ));
            exit
        });
        delay.send(exit, &packet[..length], node);
    }
}

async fn pass_back(exit: Arc<UdpSocket>, entrance: Arc<UdpSocket>, sender: SocketAddr, delay: Delay) {
    let mut packet = vec![0; 65_536];
    while let Ok((length, _)) = exit.recv_from(&mut packet).await {
        delay.send(&entrance, &packet[..length], sender);
    }
}

#[derive(Clone, Default)]
struct Delay(Arc<Mutex<Duration>>);

impl Delay {
    fn send(&self, socket: &Arc<UdpSocket>, packet: &[u8], to: SocketAddr) {
        let (socket, packet, delay) = (Arc::clone(socket), packet.to_vec(), *self.0.lock());
        tokio::spawn(async move {
            sleep(delay).await;
            socket.send_to(&packet, to).await
        });
    }
}
