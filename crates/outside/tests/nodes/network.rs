//! A network in memory, whose names lead to servers of the test.

use std::collections::{BTreeMap, HashMap};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bellwether_lock::Mutex;
use bellwether_outside::rules::{Endpoint, EndpointName};
use bellwether_outside::{Connection, Network, Pending, Settings};
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body, Frame, Incoming};
use hyper::header::HeaderName;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::verifier::verify;

pub(crate) const SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";
/// Longest wait for something that happens sooner.
pub(crate) const DEADLINE: Duration = Duration::from_secs(40);

/// A request as a server has received it.
#[derive(Debug, Clone)]
pub(crate) struct Received {
    pub(crate) path: String,
    pub(crate) headers: BTreeMap<String, String>,
    pub(crate) body: Bytes,
    /// The status of the answer; 0 without one.
    pub(crate) status: u16,
    pub(crate) at: Instant,
}

impl Received {
    pub(crate) fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap()
    }
}

/// The behaviour of a server towards requests.
#[derive(Debug, Clone)]
pub(crate) enum Behaviour {
    /// Answers with this status and these headers.
    Answer(u16, Vec<(&'static str, &'static str)>),
    /// Finds the status and the body for a request, given the earlier requests.
    Judge(fn(&Received, &[Received]) -> (u16, String)),
    /// Accepts only requests that this secret has signed.
    Verify(&'static str),
    /// Accepts a request after this time.
    Slow(Duration),
    /// Accepts a request, and closes the connection in the middle of the answer.
    CutOff,
    /// Closes the connection without an answer.
    Close,
    /// Never answers.
    Silence,
    /// Refuses connections.
    Down,
}

#[derive(Debug)]
struct Server {
    behaviour: Behaviour,
    received: Vec<Received>,
}

/// Servers by the name of their host. Names of others cannot be resolved.
#[derive(Debug, Clone, Default)]
pub(crate) struct TestNetwork {
    servers: Arc<Mutex<HashMap<SocketAddr, Server>>>,
    names: Arc<Mutex<HashMap<String, SocketAddr>>>,
    pub(crate) variables: HashMap<&'static str, &'static str>,
}

impl TestNetwork {
    /// Adds a server that accepts everything.
    pub(crate) fn add(&self, name: &str, address: &str) {
        let address = address.parse().unwrap();
        let server = Server {
            behaviour: Behaviour::Answer(200, Vec::new()),
            received: Vec::new(),
        };
        self.servers.lock().insert(address, server);
        self.names.lock().insert(name.to_owned(), address);
    }

    pub(crate) fn behave(&self, name: &str, behaviour: Behaviour) {
        self.with(name, |server| server.behaviour = behaviour);
    }

    pub(crate) fn received(&self, name: &str) -> Vec<Received> {
        self.with(name, |server| server.received.clone())
    }

    fn with<T>(&self, name: &str, with: impl FnOnce(&mut Server) -> T) -> T {
        let address = self.names.lock()[name];
        with(self.servers.lock().get_mut(&address).unwrap())
    }

    async fn serve(self, address: SocketAddr, request: Request<Incoming>) -> io::Result<Response<AnswerBody>> {
        let (parts, body) = request.into_parts();
        let text = |value: &hyper::header::HeaderValue| value.to_str().unwrap().to_owned();
        let mut received = Received {
            path: parts.uri.to_string(),
            headers: parts
                .headers
                .iter()
                .map(|(name, value)| (name.to_string(), text(value)))
                .collect(),
            body: body.collect().await.map_err(io::Error::other)?.to_bytes(),
            status: 0,
            at: Instant::now(),
        };
        let mut text = "answered".to_owned();
        let behaviour = {
            let mut servers = self.servers.lock();
            let server = servers.get_mut(&address).unwrap();
            received.status = match &server.behaviour {
                Behaviour::Answer(status, _) => *status,
                Behaviour::Judge(judge) => {
                    let (status, body) = judge(&received, &server.received);
                    text = body;
                    status
                }
                Behaviour::Verify(secret) if !verify(&received.headers, &received.body, secret) => 401,
                Behaviour::Verify(_) | Behaviour::Slow(_) | Behaviour::CutOff => 200,
                Behaviour::Close | Behaviour::Silence | Behaviour::Down => 0,
            };
            // Connections that were open before end, too.
            if !matches!(server.behaviour, Behaviour::Down) {
                server.received.push(received.clone());
            }
            server.behaviour.clone()
        };
        let body = AnswerBody {
            rest: Some(text.into()),
            is_cut_off: matches!(behaviour, Behaviour::CutOff),
            is_sent: false,
        };
        let mut response = Response::new(body);
        match behaviour {
            Behaviour::Answer(_, headers) => {
                let headers = headers.into_iter();
                let parsed = headers.map(|(name, value)| (name.parse::<HeaderName>().unwrap(), value.parse().unwrap()));
                response.headers_mut().extend(parsed);
            }
            Behaviour::Slow(time) => tokio::time::sleep(time).await,
            Behaviour::Silence => std::future::pending().await,
            Behaviour::Close | Behaviour::Down => return Err(ErrorKind::ConnectionReset.into()),
            Behaviour::Judge(_) | Behaviour::Verify(_) | Behaviour::CutOff => {}
        }
        *response.status_mut() = StatusCode::from_u16(received.status).unwrap();
        Ok(response)
    }
}

/// The body of an answer, which may end too early.
struct AnswerBody {
    rest: Option<Bytes>,
    is_cut_off: bool,
    /// Whether hyper had the time to send the beginning.
    is_sent: bool,
}

impl Body for AnswerBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        match self.rest.take() {
            Some(rest) => Poll::Ready(Some(Ok(Frame::data(rest)))),
            None if !self.is_cut_off => Poll::Ready(None),
            None if self.is_sent => Poll::Ready(Some(Err(ErrorKind::ConnectionReset.into()))),
            None => {
                self.is_sent = true;
                context.waker().wake_by_ref();
                Poll::Pending
            }
        }
    }
}

impl Network for TestNetwork {
    fn variable(&self, name: &str) -> Option<String> {
        self.variables.get(name).map(|value| (*value).to_owned())
    }

    fn resolve(&self, host: &str, _: u16) -> Pending<io::Result<Vec<SocketAddr>>> {
        let found = self.names.lock().get(host).copied();
        Box::pin(async move { Ok(vec![found.ok_or(ErrorKind::NotFound)?]) })
    }

    fn connect(&self, address: SocketAddr) -> Pending<io::Result<Connection>> {
        let this = self.clone();
        Box::pin(async move {
            let is_down = |server: &Server| matches!(server.behaviour, Behaviour::Down);
            if this.servers.lock().get(&address).is_none_or(is_down) {
                return Err(ErrorKind::ConnectionRefused.into());
            }
            let (client, server) = tokio::io::duplex(64 * 1024);
            let service = service_fn(move |request| this.clone().serve(address, request));
            tokio::spawn(async move {
                // A server that closes the connection early is an error here.
                let _ = http1::Builder::new()
                    .serve_connection(TokioIo::new(server), service)
                    .await;
            });
            Ok(Box::new(client) as Connection)
        })
    }
}

/// The settings of a node with these endpoints in its configuration.
pub(crate) fn configured(endpoints: &[(&str, Value)]) -> Settings {
    let endpoints = endpoints.iter().map(|(name, fields)| {
        let name: EndpointName = name.parse().unwrap();
        (
            name,
            Endpoint::from_fields(None, fields.as_object().unwrap().clone()).unwrap(),
        )
    });
    Settings {
        endpoints: endpoints.collect(),
        ..Settings::default()
    }
}

pub(crate) fn webhook(url: &str, pattern: &str) -> Value {
    json!({"kind": "webhook", "url": url, "secrets": [SECRET], "patterns": [pattern]})
}

pub(crate) async fn until(what: &str, mut condition: impl FnMut() -> bool) {
    let began = Instant::now();
    while !condition() {
        assert!(began.elapsed() < DEADLINE, "not in time: {what}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
