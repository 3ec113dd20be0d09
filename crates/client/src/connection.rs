//! One connection to a node: HTTP/1.1 over TCP, TLS or a Unix socket.

use std::io::{self, ErrorKind};
use std::time::Duration;

use bellwether_http::{DialError, Dialler, HttpConnection, connect_tcp};
use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::header::{AUTHORIZATION, HOST, HeaderValue, USER_AGENT};
use hyper::{Request, Response};
use serde::Deserialize;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::NodeAddress;
use crate::address::Socket;
use crate::error::{CallError, describe_loss, means_away};
use crate::options::Settings;
use crate::token::Token;

/// Longest answer that is not a stream, in bytes. A list of a thousand members has about 150 KiB.
const ANSWER_BYTES: usize = 64 * 1024 * 1024;
/// How often the kernel checks that the node's host is still there, on a connection without traffic.
const KEEPALIVE: Duration = Duration::from_secs(10);
/// Bytes from the node that are buffered until they are read.
const READ_BUFFER_BYTES: usize = 256 * 1024;

/// Carries one request after the other. Dropping it closes the connection, even while a request is under way.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) node: NodeAddress,
    host: HeaderValue,
    authorization: Option<HeaderValue>,
    user_agent: Option<HeaderValue>,
    http: HttpConnection,
}

/// Why a request has no answer.
pub(crate) enum SendError {
    /// The connection was closed before, and nothing was sent. Contains the request.
    NotSent(Box<Request<Full<Bytes>>>),
    /// The request was sent, at least in part.
    Failed(CallError),
}

impl Connection {
    /// Opens a connection. Must be called on a tokio runtime.
    pub(crate) async fn dial(settings: &Settings) -> Result<Self, CallError> {
        let Settings { node, options, .. } = settings;
        let authorization = match &options.token {
            None => None,
            Some(token) => Some(token.header().map_err(misconfigured)?),
        };
        let header = |text: &str| {
            HeaderValue::from_bytes(text.as_bytes()).map_err(|source| CallError::Unsendable { source: source.into() })
        };
        let host = header(&node.authority())?;
        let user_agent = options.user_agent.as_deref().map(header).transpose()?;
        let http = match timeout(options.connect_timeout, Self::open(settings)).await {
            Ok(opened) => opened?,
            Err(_) => {
                let message = format!("no answer within {} s", options.connect_timeout.as_secs());
                return Err(CallError::Unreachable {
                    node: node.clone(),
                    source: io::Error::new(ErrorKind::TimedOut, message),
                });
            }
        };
        Ok(Self {
            node: node.clone(),
            host,
            authorization,
            user_agent,
            http,
        })
    }

    async fn open(settings: &Settings) -> Result<HttpConnection, CallError> {
        let node = &settings.node;
        let unreachable = |source| CallError::Unreachable {
            node: node.clone(),
            source,
        };
        let dialler = Dialler::default().with_buffer(READ_BUFFER_BYTES);
        let opened = match &node.0 {
            Socket::Tcp { host, port, tls } => {
                let stream = connect_tcp((host.as_str(), *port)).await.map_err(unreachable)?;
                keep_alive(&stream).map_err(unreachable)?;
                let dialler = match tls {
                    false => dialler,
                    #[cfg(feature = "tls")]
                    true => dialler.with_tls(&settings.tls, crate::address::without_zone(host)),
                    #[cfg(not(feature = "tls"))]
                    true => {
                        let words = format!("{node} needs TLS, and this program was built without the feature `tls`");
                        return Err(CallError::Misconfigured { words });
                    }
                };
                dialler.open(stream).await
            }
            #[cfg(unix)]
            Socket::Unix(path) => {
                let stream = tokio::net::UnixStream::connect(path).await.map_err(unreachable)?;
                dialler.open(stream).await
            }
            #[cfg(not(unix))]
            Socket::Unix(_) => {
                let words = format!("{node} is a Unix socket, which this system does not support");
                return Err(CallError::Misconfigured { words });
            }
        };
        opened.map_err(|err| match err {
            DialError::Authorities(err) => misconfigured(err),
            DialError::Tls(err) => unreachable(err),
            DialError::Http(err) => CallError::Lost {
                node: node.clone(),
                words: describe_loss(&err),
            },
        })
    }

    /// Sends a request and waits up to `longest` for the head of the answer.
    pub(crate) async fn send(
        &mut self,
        request: Request<Full<Bytes>>,
        longest: Duration,
    ) -> Result<Response<Incoming>, SendError> {
        let failed = |err| Err(SendError::Failed(err));
        match timeout(longest, self.http.send(request)).await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(mut err)) => match err.take_message() {
                Some(request) => Err(SendError::NotSent(Box::new(request))),
                None if err.error().is_parse() => failed(self.not_a_node("something that is not HTTP")),
                None => failed(self.lost(err.error())),
            },
            Err(_) => failed(self.silent(longest)),
        }
    }

    /// Adds the headers that depend on the connection, such as `Host` and `Authorization`.
    pub(crate) fn complete(&self, request: &mut Request<Full<Bytes>>) {
        let headers = request.headers_mut();
        headers.insert(HOST, self.host.clone());
        for (name, value) in [(AUTHORIZATION, &self.authorization), (USER_AGENT, &self.user_agent)] {
            if let Some(value) = value {
                headers.insert(name, value.clone());
            }
        }
    }

    /// Whether the token is another by now than when the connection was opened.
    pub(crate) fn is_renewed(&self, token: &Token) -> bool {
        token.header().is_ok_and(|present| Some(present) != self.authorization)
    }

    /// Reads the whole body of an answer.
    pub(crate) async fn read(&self, response: Response<Incoming>, longest: Duration) -> Result<Bytes, CallError> {
        let body = Limited::new(response.into_body(), ANSWER_BYTES).collect();
        match timeout(longest, body).await {
            Ok(Ok(body)) => Ok(body.to_bytes()),
            Ok(Err(err)) => match err.downcast::<hyper::Error>() {
                Ok(source) => Err(self.lost(&source)),
                Err(_) => Err(self.not_a_node("an answer that is too long")),
            },
            Err(_) => Err(self.silent(longest)),
        }
    }

    /// The error in an answer whose status is not a success.
    pub(crate) async fn refusal(&self, response: Response<Incoming>, longest: Duration) -> CallError {
        #[derive(Deserialize)]
        struct Refusal {
            error: String,
            reason: String,
            version: Option<u64>,
        }

        let status = response.status();
        let body = match self.read(response, longest).await {
            Ok(body) => body,
            Err(err) => return err,
        };
        match serde_json::from_slice::<Refusal>(&body) {
            Ok(Refusal { error, reason, version }) => match version {
                Some(version) => CallError::wrong_version(version, &error),
                None => CallError::refusal(status, &reason, &error),
            },
            Err(_) if means_away(status) => CallError::Away {
                node: self.node.clone(),
                answer: status.to_string(),
            },
            Err(_) => self.not_a_node(&status.to_string()),
        }
    }

    /// Waits until a request may be sent. False if the connection is closed.
    pub(crate) async fn ready(&mut self) -> bool {
        self.http.ready().await.is_ok()
    }

    /// Waits until the connection is closed. Cancel safe.
    pub(crate) async fn closed(&mut self) {
        self.http.closed().await;
    }

    /// Whether the connection is known to be closed.
    pub(crate) fn is_closed(&self) -> bool {
        self.http.is_closed()
    }

    pub(crate) fn lost(&self, err: &hyper::Error) -> CallError {
        CallError::Lost {
            node: self.node.clone(),
            words: describe_loss(err),
        }
    }

    pub(crate) fn silent(&self, waited: Duration) -> CallError {
        CallError::Silent {
            node: self.node.clone(),
            waited,
        }
    }

    pub(crate) fn not_a_node(&self, answer: &str) -> CallError {
        CallError::NotANode {
            node: self.node.clone(),
            answer: answer.to_owned(),
        }
    }
}

/// Makes the kernel notice a host that has vanished.
fn keep_alive(stream: &TcpStream) -> io::Result<()> {
    let keepalive = TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE);
    SockRef::from(stream).set_tcp_keepalive(&keepalive)
}

fn misconfigured(err: io::Error) -> CallError {
    CallError::Misconfigured { words: err.to_string() }
}
