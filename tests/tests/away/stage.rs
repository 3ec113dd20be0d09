//! A mesh with listeners, in which the member `c` has something of everything, and then goes away.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bellwether::config::{Secrets, Storage};
use bellwether::host::Host;
use bellwether::status::MemberState;
use bellwether::{Instance, Node, NodeId, Timestamp};
use bellwether_access::Access;
use bellwether_full_stack::clock;
use bellwether_full_stack::net::{self, Condition, HostSockets, Hosts, Impairment, SimNet};
use bellwether_gateway::{Control, ControlRequest, Gateway, Reloaded};
use bellwether_nats::{Nats, NatsSettings};
use bellwether_store::recorded_disk::RecordedDisk;
use bellwether_tests::deadline::until;
use bellwether_tests::embedded::wait_until_linked;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::sync::{mpsc, watch};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::{http, jetstream, nowhere};

/// Longest jump of the simulated clock. It would otherwise jump to the next timer while bytes wait in a real socket.
pub(crate) const STEP: Duration = Duration::from_millis(1);
/// Names of streams and of what belongs to them, each with its home and its number of copies. In one zone, `c` is a voter of
/// `voted`.
pub(crate) const HOMES: [(&str, &str, usize); 3] = [("near", "b", 0), ("voted", "b", 2), ("far", "c", 0)];
/// The nodes, in the order of their hosts. `e` runs only in a second zone, and keeps the line to it up.
const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];
const SECRETS: [&str; 2] = [
    "the-secret-of-a-simulated-cluster-long-enough",
    "the-next-secret-of-that-cluster-long-enough",
];
/// Time after which a mesh has settled, and after which a member has been away for a while.
const SETTLED_AFTER: Duration = Duration::from_secs(3);
const A_WHILE: Duration = Duration::from_secs(15);

/// How `c` is away. A host that is cut off looks to all others like one that has crashed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Absence {
    /// It was found down a moment ago, and the link to it has not timed out yet.
    JustDown,
    LongDown,
    InOtherZone,
    Stopped,
}

pub(crate) struct Server {
    node: Node,
    pub(crate) http: SocketAddr,
    pub(crate) nats: SocketAddr,
}

pub(crate) struct Stage {
    absence: Absence,
    net: SimNet,
    /// Real sockets with the addresses that the nodes have in the simulation: `doctor` probes that of a member that is down.
    reserved: Vec<(UdpSocket, TcpListener)>,
    folder: TempDir,
    servers: BTreeMap<&'static str, Server>,
    /// Ids that the tables name in braces.
    ids: BTreeMap<&'static str, String>,
    cut: Option<u64>,
    has_gone: bool,
}

impl Stage {
    pub(crate) async fn prepare(absence: Absence) -> Self {
        clock::begin();
        let net = SimNet::new(
            1,
            net::Path {
                delay_ms: 1,
                jitter_ms: 0,
                mtu: 1452,
            },
            false,
        );
        tokio::spawn(net.clone().run());
        tokio::spawn(async {
            loop {
                sleep(STEP).await;
            }
        });
        let mut this = Self {
            absence,
            net,
            reserved: NAMES.into_iter().map(reserve).collect(),
            folder: tempfile::tempdir().unwrap(),
            servers: BTreeMap::new(),
            ids: BTreeMap::new(),
            cut: None,
            has_gone: false,
        };
        let third = "a-third-secret-of-that-cluster-long-enough";
        for (file, secrets) in [("keys", &*SECRETS.join("\n")), ("input", third)] {
            fs::write(this.folder().join(file), secrets).unwrap();
            fs::set_permissions(this.folder().join(file), Permissions::from_mode(0o600)).unwrap();
        }
        for name in NAMES
            .into_iter()
            .filter(|name| *name != "e" || absence == Absence::InOtherZone)
        {
            let node = this.start(name).await;
            this.servers
                .insert(name, Server::start(node, this.folder().join("keys")));
        }
        this.until_settled().await;
        this.define_streams().await;
        this.leave_messages().await;
        sleep(SETTLED_AFTER).await;
        this
    }

    pub(crate) fn server(&self, name: &str) -> &Server {
        &self.servers[name]
    }

    pub(crate) fn folder(&self) -> &Path {
        self.folder.path()
    }

    pub(crate) fn fill_in(&self, request: &str) -> String {
        let fill = |request: String, (name, id): (&&str, &String)| request.replace(name, id);
        self.ids.iter().fold(request.to_owned(), fill)
    }

    /// Takes `c` away, unless it is away as it should be.
    pub(crate) async fn keep_away(&mut self) {
        let a = &self.server("a").node;
        let is_linked = |name: &str| {
            a.internals()
                .mesh()
                .unwrap()
                .links()
                .iter()
                .any(|link| link.peer.as_str() == name)
        };
        // Without a link to `b`, the table has come to the stops.
        let has_timed_out = self.absence == Absence::JustDown && !is_linked("c") && is_linked("b");
        if std::mem::replace(&mut self.has_gone, true) && !has_timed_out {
            return;
        }
        if let Some(cut) = self.cut.take() {
            self.net.lift(cut);
            self.until_settled().await;
        }
        if self.absence == Absence::Stopped {
            self.server("c").node.shutdown().await;
        } else {
            self.cut_off("c");
            self.until_down().await;
        }
        if matches!(self.absence, Absence::LongDown | Absence::Stopped) {
            sleep(A_WHILE).await;
        }
    }

    pub(crate) fn cut_off(&mut self, name: &str) {
        let host = Hosts::of([host_of(name)]);
        self.cut = Some(
            self.net
                .impose(Condition::both_ways(host, host.others(), Impairment::Cut)),
        );
    }

    /// Waits until all other nodes have found `c` down.
    pub(crate) async fn until_down(&self) {
        for (_, Server { node, .. }) in self.servers.iter().filter(|(name, _)| **name != "c") {
            let is_down = || node.members().iter().any(|member| member.state == MemberState::Down);
            until("the member is down", is_down).await;
        }
    }

    fn address_of(&self, name: &str) -> SocketAddr {
        self.reserved[host_of(name) - 1].0.local_addr().unwrap()
    }

    async fn until_settled(&self) {
        wait_until_linked(self.servers.values().map(|server| &server.node)).await;
        sleep(SETTLED_AFTER).await;
    }

    async fn start(&self, name: &str) -> Node {
        let (sockets, has_zones) = (
            Arc::new(HostSockets::new(&self.net)),
            self.absence == Absence::InOtherZone,
        );
        let mut builder = Node::builder(NodeId::new(name).unwrap())
            .secrets(SECRETS)
            .unwrap()
            .listen(self.address_of(name))
            .data_dir(self.folder().join(name))
            .disk(Arc::new(RecordedDisk::default()))
            .instance(Instance::Audit, |audit| {
                (audit.storage, audit.copies) = (Storage::Disk, 2)
            })
            .stream_votes(name != "d" || has_zones)
            .host(Host {
                sockets,
                clock: Timestamp::now,
            });
        if name != "a" {
            builder = builder.seed(self.address_of("a").to_string());
        }
        if has_zones {
            builder = builder.zone(if ["c", "e"].contains(&name) { "west" } else { "east" });
        }
        let node = builder.start().await.unwrap();
        node.integration().enable();
        node
    }

    async fn call(&self, node: &str, request: &str) -> Value {
        let (status, text) = http::call(self.server(node).http, request, "").await;
        assert!(status.starts_with('2'), "{request}: {text}");
        serde_json::from_str(&text).unwrap_or_default()
    }

    /// Creates a stream, a group, a bucket, a process, and a stream of JetStream with a consumer at each of the homes.
    async fn define_streams(&self) {
        for (name, home, copies) in HOMES {
            let stream = json!({"instance": "events", "patterns": [format!("{name}:*")], "copies": copies});
            let process = json!({"stream": name, "start": "placed", "steps": [{"name": "x"}], "copies": copies});
            for request in [
                format!("PUT /v1/streams/{name} {stream}"),
                format!("PUT /v1/groups/{name} {}", json!({"stream": name})),
                format!("PUT /v1/processes/p-{name} {process}"),
                format!("POST /v1/append/{name}/{name}:1?expect=0&event=placed x"),
                format!("PUT /v1/kv/{name} {}", json!({"copies": copies})),
                format!("PUT /v1/kv/{name}/keys/k v"),
            ] {
                self.call(home, &request).await;
            }
            let subjects = [format!("js.{name}.*")];
            let stream = json!({"name": format!("js-{name}"), "subjects": subjects, "num_replicas": copies + 1, "allow_direct": true});
            let consumer = json!({"config": {"durable_name": "bill", "ack_policy": "explicit"}});
            for request in [
                format!("STREAM.CREATE.js-{name} {stream}"),
                format!("CONSUMER.CREATE.js-{name}.bill {consumer}"),
                format!("js.{name}.1 x"),
            ] {
                let (code, text) = jetstream::call(self.server(home).nats, &request).await;
                assert_eq!(code, "ok", "{request}: {text}");
            }
        }
    }

    /// Has `c` publish a message, a job that `a` holds, a dead letter and a delayed message.
    async fn leave_messages(&mut self) {
        let mail = r#"PUT /v1/groups/mail {"instance":"events","patterns":["letters"],"ack_wait_ms":3600000}"#;
        self.call("c", mail).await;
        sleep(SETTLED_AFTER).await;
        self.call("c", "POST /v1/publish/audit/kept x").await;
        let mut jobs = Vec::new();
        for name in ["{message}", "{letter}"] {
            let published = self.call("c", "POST /v1/publish/events/letters x").await;
            jobs.push(self.call("a", "POST /v1/work/mail/take?wait=5").await[0]["job"].take());
            self.note(name, &published["id"]);
        }
        self.note("{job}", &jobs[0]);
        let give_up = json!({"op": "give_up", "job": jobs[1]});
        self.call("a", &format!("POST /v1/work/mail/answer {give_up}")).await;
        for (name, node) in [("{later at b}", "b"), ("{later at c}", "c")] {
            let later = self.call(node, "POST /v1/publish/events/t?delay=1h x").await;
            self.note(name, &later["later"]);
        }
        let keys = self.call("a", "GET /v1/keys").await;
        self.note("{next key}", &keys["keys"][1]["id"]);
    }

    fn note(&mut self, name: &'static str, id: &Value) {
        self.ids.insert(name, id.as_str().unwrap().to_owned());
    }
}

fn host_of(name: &str) -> usize {
    1 + NAMES.iter().position(|known| *known == name).unwrap()
}

/// Binds a port for UDP and TCP. The simulation takes the last byte of the address for the number of the host.
fn reserve(name: &str) -> (UdpSocket, TcpListener) {
    loop {
        let socket = UdpSocket::bind(format!("127.0.0.{}:0", host_of(name))).unwrap();
        if let Ok(listener) = TcpListener::bind(socket.local_addr().unwrap()) {
            return (socket, listener);
        }
    }
}

impl Server {
    fn start(node: Node, key_file: PathBuf) -> Self {
        let any_port: SocketAddr = ([127, 0, 0, 1], 0).into();
        let endpoints = nowhere::endpoints(&node);
        let (control, requests, stage) = Control::new();
        let gateway = Gateway::bind(any_port)
            .unwrap()
            .with_endpoints(endpoints)
            .controlled_by(control);
        let nats = Nats::bind(NatsSettings::new(any_port)).unwrap();
        let (addresses, stop) = (
            (gateway.local_addr().unwrap(), nats.local_addr()),
            CancellationToken::new(),
        );
        tokio::spawn(gateway.serve(node.clone(), Access::open(), stop.clone()));
        tokio::spawn(nats.serve(node.clone(), Access::open(), stop.clone()));
        tokio::spawn(obey(node.clone(), key_file, (requests, stage), stop));
        let (http, nats) = addresses;
        Self { node, http, nats }
    }
}

/// Reloads and stops a node, in the place of the program.
async fn obey(
    node: Node,
    key_file: PathBuf,
    (mut requests, stage): (mpsc::Receiver<ControlRequest>, watch::Sender<bellwether_gateway::Stage>),
    stop: CancellationToken,
) {
    loop {
        match requests.recv().await {
            Some(ControlRequest::Reload { reply, .. }) => {
                let secrets = Secrets::new(fs::read_to_string(&key_file).unwrap().lines()).unwrap();
                node.replace_secrets(&secrets).unwrap();
                drop(reply.send(Ok(Reloaded::default())));
            }
            Some(ControlRequest::RunChecks { reply, .. }) => drop(reply.send(Ok(Vec::new()))),
            _ => break,
        }
    }
    let unconfirmed = node.shutdown().await.unconfirmed;
    stage.send_replace(bellwether_gateway::Stage::Stopped { unconfirmed });
    stop.cancel();
}
