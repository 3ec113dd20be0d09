//! A node with its gateway, for one test.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;

use bellwether::{Config, Draft, Instance, MessageId, Node, Topic};
use bellwether_access::{Access, Grant};
use bellwether_gateway::{Gateway, ServeError};
use bellwether_outside::{Connection, Endpoints, Network, Pending, Settings};
use bellwether_tests::deadline::soon;
use bellwether_tests::embedded::{address, wait_until_linked};
use bellwether_tests::{Client, Lab, Lines};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::access::token;
use crate::openapi::check_answer;
use crate::team::TeamDialer;

/// Payload limit of `events`. Small, so that payloads beyond it stay small too.
pub(crate) const MAX_PAYLOAD_BYTES: usize = 1000;

pub(crate) struct TestServer {
    pub(crate) node: Node,
    pub(crate) addr: SocketAddr,
    pub(crate) stop: CancellationToken,
    pub(crate) serving: JoinHandle<Result<(), ServeError>>,
    pub(crate) lab: Lab,
    /// The team listener, if clients use that.
    pub(crate) team: Option<TeamDialer>,
}

impl TestServer {
    pub(crate) async fn start() -> Self {
        Self::configured(|_| {}).await
    }

    /// A server, and a client that is connected to it.
    pub(crate) async fn with_client() -> (Self, Client) {
        let server = Self::start().await;
        let client = server.client().await;
        (server, client)
    }

    /// A server, and a client's subscription with the given query.
    pub(crate) async fn subscribed(query: &str) -> (Self, Lines) {
        let server = Self::start().await;
        let lines = server.subscribe(query).await;
        (server, lines)
    }

    pub(crate) async fn configured(configure: impl FnOnce(&mut Config)) -> Self {
        Self::launch(Lab::default(), "a", Access::open(), configure, |gateway| gateway).await
    }

    /// Two servers of one mesh.
    pub(crate) async fn pair() -> [Self; 2] {
        let lab = Lab::default();
        let start = async |name: &str, seeds: Vec<String>| {
            let join = |config: &mut Config| (config.secrets, config.seeds) = (lab.secrets(), seeds);
            Self::launch(lab.clone(), name, Access::open(), join, |gateway| gateway).await
        };
        let a = start("a", Vec::new()).await;
        let b = start("b", vec![address(&a.node)]).await;
        wait_until_linked([&a.node, &b.node]).await;
        [a, b]
    }

    pub(crate) async fn with_access(access: Access) -> Self {
        Self::adjusted(access, |gateway| gateway).await
    }

    pub(crate) async fn adjusted(access: Access, adjust: impl FnOnce(Gateway) -> Gateway) -> Self {
        Self::launch(Lab::default(), "a", access, |_| {}, adjust).await
    }

    /// Like [`adjusted`](Self::adjusted), with a node that others can join.
    pub(crate) async fn in_mesh(access: Access, adjust: impl FnOnce(Gateway) -> Gateway) -> Self {
        let lab = Lab::default();
        Self::launch(
            lab.clone(),
            "a",
            access,
            |config| config.secrets = lab.secrets(),
            adjust,
        )
        .await
    }

    pub(crate) async fn launch(
        lab: Lab,
        name: &str,
        access: Access,
        configure: impl FnOnce(&mut Config),
        adjust: impl FnOnce(Gateway) -> Gateway,
    ) -> Self {
        let mut config = lab.config(name);
        config.instances[Instance::Events.index()].max_payload_bytes = MAX_PAYLOAD_BYTES;
        // No reports by the node itself once the integration is enabled, so that a test can count its own messages.
        let reports = &mut config.integration;
        (reports.report_system, reports.report_health) = (false, false);
        (reports.report_members, reports.report_metrics) = (false, false);
        configure(&mut config);
        let node = Node::start(config).await.unwrap();
        let settings = Settings {
            networks: ["10.0.0.0/8".parse().unwrap()].into_iter().collect(),
            ..Settings::default()
        };
        let endpoints = Endpoints::start_on(&node, settings, Arc::new(Nowhere));
        let gateway = Gateway::bind(lab.any_port()).unwrap();
        let gateway = adjust(gateway.with_endpoints(endpoints));
        let addr = gateway.local_addr().unwrap();
        let stop = CancellationToken::new();
        let serving = tokio::spawn(gateway.serve(node.clone(), access, stop.clone()));
        Self {
            node,
            addr,
            stop,
            serving,
            lab,
            team: None,
        }
    }

    pub(crate) async fn client(&self) -> Client {
        let client = match &self.team {
            Some(team) => team.connect().await,
            None => Client::connect(self.addr).await,
        };
        client.checked_by(check_answer)
    }

    /// A client with an access token for these permissions.
    pub(crate) async fn client_with(&self, may: &Grant) -> Client {
        self.client().await.with_token(&token(may.clone()))
    }

    /// The number of messages that were published to an instance.
    pub(crate) fn published(&self, instance: Instance) -> u64 {
        self.node.counters(instance).published.value()
    }

    /// Sends raw text and returns the response, read until its JSON is complete or the connection is closed.
    pub(crate) async fn raw(&self, request: &str) -> String {
        let mut stream = TcpStream::connect(self.addr).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = Vec::new();
        while !answer.ends_with(b"}") && !answer.ends_with(b"}\n") {
            if soon("the response", stream.read_buf(&mut answer)).await.unwrap() == 0 {
                break;
            }
        }
        String::from_utf8(answer).unwrap()
    }

    /// A new client's subscription with the given query.
    pub(crate) async fn subscribe(&self, query: &str) -> Lines {
        let mut lines = self.client().await.open(query).await;
        let subscribed = lines.next_json().await;
        assert_eq!(subscribed["subscribed"]["live"], 1, "{subscribed}");
        lines
    }

    /// Publishes a text at the node.
    pub(crate) fn publish(&self, instance: Instance, topic: &str, text: impl Into<String>) -> MessageId {
        let draft = Draft::new(Topic::new(topic).unwrap(), "tag").text(text);
        self.node.publish(instance, &draft).unwrap()
    }
}

/// The network of the endpoints: nothing can be reached.
#[derive(Debug)]
struct Nowhere;

impl Network for Nowhere {
    fn resolve(&self, _: &str, _: u16) -> Pending<io::Result<Vec<SocketAddr>>> {
        Box::pin(async { Err(ErrorKind::NotFound.into()) })
    }

    fn connect(&self, _: SocketAddr) -> Pending<io::Result<Connection>> {
        Box::pin(async { Err(ErrorKind::ConnectionRefused.into()) })
    }
}
