use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bellwether_message::KeyRing;
use bellwether_protocol::control::{FromAcceptor, Hello, MAX_FRAME, WIRE_VERSION};
use bellwether_protocol::feature::Features;
use bellwether_protocol::lane::Lane;
use tokio::time::timeout;

use super::*;
use crate::mesh::MeshSettings;
use crate::network::close::Close;
use crate::network::control_stream;
use crate::network::endpoint::QuicEndpoints;
use crate::network::host::UdpSockets;
use crate::network::identity::{COMMON_NAME, Identity};
use crate::shared::Mesh;
use crate::supervisor::Supervisor;
use crate::testing::{broker, source};
use crate::wakeup_schedule::WakeupSchedule;

const DEADLINE: Duration = Duration::from_secs(30);

fn keyring() -> Arc<KeyRing> {
    Arc::new(KeyRing::new("c", ["0123456789abcdef0123456789abcdef"]).unwrap())
}

fn peer() -> NodeId {
    NodeId::new("peer").unwrap()
}

/// All that a node of 0.8.0 can name.
fn before_0_9() -> Features {
    let present = Features::announced(|_| true);
    Features::from_names(present.names().filter(|name| *name != "roll"))
}

fn endpoints_of_peer(features: Features) -> QuicEndpoints {
    let identity = Identity::new(&keyring(), &peer(), "c", (None, None), features).unwrap();
    let any = "127.0.0.1:0".parse().unwrap();
    let wakeups = WakeupSchedule::default();
    QuicEndpoints::bind(Arc::new(UdpSockets), identity, any, None, &Arc::default(), &wakeups).unwrap()
}

async fn start(seeds: Vec<String>, supervisor: &Supervisor) -> Mesh {
    let mut settings = MeshSettings::new("c", keyring(), "127.0.0.1:0".parse().unwrap());
    settings.seeds = seeds;
    let broker = broker(&source("today", 1), Some(&keyring()));
    let starting = Mesh::start(settings, broker, supervisor.clone(), Arc::new(UdpSockets));
    starting.await.unwrap()
}

/// Dials the mesh, and claims a late version. Returns why the connection was closed; `None` after a welcome.
async fn dial(mesh: &Mesh, features: Features) -> Option<Close> {
    let endpoints = endpoints_of_peer(features);
    let handshake = endpoints.connect(Lane::Urgent, mesh.address(), COMMON_NAME).unwrap();
    let connection = handshake.finish().await.unwrap();
    let (mut send, mut recv) = connection.open_bi().await.unwrap();
    let hello = Hello {
        wire_version: WIRE_VERSION,
        cluster: "c".to_owned(),
        node: peer().to_string(),
        epoch: 1,
        advertise: endpoints.listen()[0].to_string(),
        link: 1,
        lane: Lane::Urgent as u8,
        joined: false,
        program_version: "9.0.0".to_owned(),
    };
    control_stream::write(&mut send, &hello).await.unwrap();
    match control_stream::read(&mut recv, MAX_FRAME).await {
        Ok(FromAcceptor::Welcome(_)) => None,
        _ => Some(Close::of(&connection.closed().await).unwrap()),
    }
}

#[tokio::test]
async fn a_node_that_is_too_old_gets_no_welcome_until_it_is_upgraded() {
    let test = async {
        let supervisor = Supervisor::default();
        let mesh = start(Vec::new(), &supervisor).await;
        assert_eq!(dial(&mesh, before_0_9()).await, Some(Close::UnsupportedVersion));
        assert_eq!(mesh.too_old(), BTreeSet::from([peer()]));
        assert!(mesh.is_alone_among_too_old());

        assert_eq!(dial(&mesh, Features::announced(|_| false)).await, None);
        assert_eq!(mesh.too_old(), BTreeSet::new());
    };
    timeout(DEADLINE, test).await.unwrap();
}

#[tokio::test]
async fn a_seed_that_is_too_old_gets_no_hello() {
    let test = async {
        let seed = endpoints_of_peer(before_0_9());
        let supervisor = Supervisor::default();
        let mesh = start(vec![seed.listen()[0].to_string()], &supervisor).await;
        let incoming = seed.servers()[0].accept().await.unwrap();
        let first_stream = async { incoming.await?.accept_bi().await };
        assert!(first_stream.await.is_err());
        assert_eq!(mesh.too_old(), BTreeSet::from([peer()]));
        assert_eq!(mesh.members().len(), 1);
    };
    timeout(DEADLINE, test).await.unwrap();
}
