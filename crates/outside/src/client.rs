//! HTTP requests to one endpoint. The name is resolved, the addresses are checked, and the connection is made to an
//! address that has passed. Redirects are not followed.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bellwether::{Node, Timestamp};
use bellwether_lock::Mutex;
use bellwether_transport::{DialError, Dialler, HttpConnection, TlsClient};
use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::header::{HOST, HeaderMap, HeaderValue, RETRY_AFTER, USER_AGENT};
use hyper::{Method, Request};
use tokio::time::{Instant, timeout};

use crate::network::Network;
use crate::rules::address::{self, AddressError, Reach};
use crate::rules::{Endpoint, SecretError, Url};

/// Longest time of a request, from the look-up of the name to the end of the answer. The Standard Webhooks
/// specification recommends 15 to 30 s.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// Longest time to connect to one address, before the next one is tried.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of addresses of a name that are tried.
const MAX_ADDRESSES: usize = 4;
/// Longest wait for the body of an answer. The result is known before: by the status.
const BODY_TIMEOUT: Duration = Duration::from_secs(2);
/// A connection without requests is kept open for this long.
const IDLE_FOR: Duration = Duration::from_secs(20);
/// Bytes of an answer that are read. Beyond them the connection is closed; the status counts.
const ANSWER_BYTES: usize = 16 * 1024;
/// Part of an answer that is shown to people, in characters.
const EXCERPT_CHARS: usize = 200;
const AGENT: HeaderValue = HeaderValue::from_static(concat!("Bellwether/", env!("CARGO_PKG_VERSION")));

/// The network, and the trusted authorities, which take some milliseconds to read.
#[derive(Debug)]
pub(crate) struct Transport {
    /// For its clock.
    pub(crate) node: Node,
    pub(crate) network: Arc<dyn Network>,
    pub(crate) tls: TlsClient,
}

/// Sends requests to one endpoint, over connections that it keeps open between them.
#[derive(Debug)]
pub(crate) struct Client {
    transport: Arc<Transport>,
    url: Url,
    reach: Reach,
    /// Connections without a request, each with the time of its last response.
    idle: Mutex<Vec<(HttpConnection, Instant)>>,
}

/// An HTTP answer.
#[derive(Debug)]
pub(crate) struct HttpAnswer {
    pub(crate) status: u16,
    pub(crate) retry_after: Option<Duration>,
    /// The beginning of the body.
    text: String,
}

impl Client {
    pub(crate) fn new(transport: Arc<Transport>, url: Url, reach: Reach) -> Self {
        Self {
            transport,
            url,
            reach,
            idle: Mutex::default(),
        }
    }

    /// Sends a request, and waits for the answer.
    pub(crate) async fn post(&self, headers: HeaderMap, body: Bytes) -> Result<HttpAnswer, PostError> {
        match timeout(REQUEST_TIMEOUT, self.exchange(headers, body)).await {
            Ok(answered) => answered,
            Err(_) => Err(PostError::TimedOut),
        }
    }

    async fn exchange(&self, headers: HeaderMap, body: Bytes) -> Result<HttpAnswer, PostError> {
        // The endpoint may have closed an idle connection in the meantime. If it has received the request all the same,
        // it gets it twice, with the same id.
        if let Some(connection) = self.take_idle()
            && let Ok(answer) = self.send(connection, self.request(&headers, &body)?).await
        {
            return Ok(answer);
        }
        let connection = self.connect().await?;
        self.send(connection, self.request(&headers, &body)?).await
    }

    /// Sends a request over a connection, and keeps that for the next one, unless it is closed.
    async fn send(
        &self,
        mut connection: HttpConnection,
        request: Request<Full<Bytes>>,
    ) -> Result<HttpAnswer, PostError> {
        connection.ready().await.map_err(PostError::lost)?;
        let sent = connection.send(request).await;
        let response = sent.map_err(|err| PostError::lost(err.into_error()))?;
        let status = response.status().as_u16();
        let header = response
            .headers()
            .get(RETRY_AFTER)
            .and_then(|value| value.to_str().ok());
        let retry_after = header.and_then(|text| retry_after(text, self.transport.node.timestamp()));
        let body = Limited::new(response.into_body(), ANSWER_BYTES).collect();
        let body = match timeout(BODY_TIMEOUT, body).await {
            Ok(Ok(body)) => Some(body.to_bytes()),
            _ => None,
        };
        if body.is_some() && !connection.is_closed() {
            self.idle.lock().push((connection, Instant::now()));
        }
        Ok(HttpAnswer {
            status,
            retry_after,
            text: String::from_utf8_lossy(&body.unwrap_or_default()).into_owned(),
        })
    }

    fn request(&self, headers: &HeaderMap, body: &Bytes) -> Result<Request<Full<Bytes>>, PostError> {
        let request = Request::builder().method(Method::POST).uri(self.url.path());
        let mut request = request.body(Full::new(body.clone())).map_err(|_| PostError::Invalid)?;
        *request.headers_mut() = headers.clone();
        let host = HeaderValue::from_str(&self.url.authority()).map_err(|_| PostError::Invalid)?;
        request.headers_mut().insert(HOST, host);
        request.headers_mut().insert(USER_AGENT, AGENT);
        Ok(request)
    }

    fn take_idle(&self) -> Option<HttpConnection> {
        let mut idle = self.idle.lock();
        idle.retain(|(connection, used_at)| used_at.elapsed() < IDLE_FOR && !connection.is_closed());
        idle.pop().map(|(connection, _)| connection)
    }

    async fn connect(&self) -> Result<HttpConnection, PostError> {
        let mut last = PostError::NoAddress;
        for address in self.addresses().await?.into_iter().take(MAX_ADDRESSES) {
            match timeout(CONNECT_TIMEOUT, self.connect_to(address)).await {
                Ok(Ok(connection)) => return Ok(connection),
                Ok(Err(err)) => last = err,
                Err(_) => last = PostError::Silent { address },
            }
        }
        Err(last)
    }

    /// The addresses of the endpoint to which a connection is allowed.
    async fn addresses(&self) -> Result<Vec<SocketAddr>, PostError> {
        let (host, port) = (self.url.host(), self.url.port());
        let resolved = match host.parse::<IpAddr>() {
            Ok(address) => vec![SocketAddr::new(address, port)],
            Err(_) => {
                let resolving = self.transport.network.resolve(host, port);
                resolving.await.map_err(|source| PostError::Unresolved {
                    host: host.to_owned(),
                    source,
                })?
            }
        };
        let (mut allowed, mut refused) = (Vec::new(), None);
        for address in resolved {
            match address::check(address.ip(), self.url.is_tls(), &self.reach) {
                Ok(()) => allowed.push(address),
                Err(err) => refused = Some(err),
            }
        }
        match refused {
            Some(err) if allowed.is_empty() => Err(err.into()),
            _ => Ok(allowed),
        }
    }

    async fn connect_to(&self, address: SocketAddr) -> Result<HttpConnection, PostError> {
        let connecting = self.transport.network.connect(address);
        let stream = connecting
            .await
            .map_err(|source| PostError::Unreachable { address, source })?;
        let host = self.url.host();
        let dialler = match self.url.is_tls() {
            true => Dialler::default().with_tls(&self.transport.tls, host),
            false => Dialler::default(),
        };
        dialler.open(stream).await.map_err(|err| match err {
            DialError::Authorities(source) | DialError::Tls(source) => PostError::Tls {
                host: host.to_owned(),
                source,
            },
            DialError::Http(source) => PostError::Lost { source },
        })
    }
}

impl HttpAnswer {
    /// The part of the body for people: its beginning, in printable characters, without the secrets of the endpoint.
    pub(crate) fn excerpt(&self, endpoint: &Endpoint) -> String {
        // Shortened last, since a part of a secret is not recognised.
        let text = endpoint.redact(&self.text);
        text.trim().escape_debug().take(EXCERPT_CHARS).collect()
    }
}

/// Why a request has no answer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PostError {
    #[error("the name `{host}` cannot be resolved: {source}")]
    Unresolved { host: String, source: io::Error },
    #[error("the name of the endpoint has no address")]
    NoAddress,
    #[error(transparent)]
    Address(#[from] AddressError),
    #[error("no connection with {address}: {source}")]
    Unreachable { address: SocketAddr, source: io::Error },
    #[error("no connection with {address} within {} s", CONNECT_TIMEOUT.as_secs())]
    Silent { address: SocketAddr },
    #[error("no TLS connection with `{host}`: {source}")]
    Tls { host: String, source: io::Error },
    #[error("the connection ended before the answer: {source}")]
    Lost { source: hyper::Error },
    #[error("no answer within {} s", REQUEST_TIMEOUT.as_secs())]
    TimedOut,
    #[error("the URL of the endpoint cannot be requested")]
    Invalid,
    #[error("the request cannot be signed: {0}")]
    Secret(#[from] SecretError),
}

impl PostError {
    fn lost(source: hyper::Error) -> Self {
        Self::Lost { source }
    }
}

/// Reads the value of `Retry-After`: seconds, or a date such as `Wed, 21 Oct 2026 07:28:00 GMT`.
fn retry_after(text: &str, now: Timestamp) -> Option<Duration> {
    const MONTHS: [&str; 12] = [
        "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec",
    ];

    if let Ok(seconds) = text.trim().parse() {
        return Some(Duration::from_secs(seconds));
    }
    let words: Vec<&str> = text.split_whitespace().collect();
    let [_, day, month, year, time, "GMT"] = words[..] else {
        return None;
    };
    let month = MONTHS.iter().position(|known| *known == month)? + 1;
    let date: Timestamp = format!("{year}-{month:02}-{day}T{time}Z").parse().ok()?;
    Some(date.since(now))
}

#[cfg(test)]
mod tests {
    use crate::rules::Kind;

    use super::*;

    #[test]
    fn an_excerpt_has_no_part_of_a_secret() {
        let path = "/hook/0123456789abcdef";
        let endpoint = Endpoint::new(Kind::Slack).with_secrets([&*format!("https://a.example{path}")]);
        let before = "x".repeat(EXCERPT_CHARS - 10);
        let answer = HttpAnswer {
            status: 404,
            retry_after: None,
            text: format!(" {before}{path}\n"),
        };
        assert_eq!(answer.excerpt(&endpoint.unwrap()), before + "…");
    }

    #[test]
    fn both_forms_of_retry_after_are_read() {
        let now: Timestamp = "2026-10-21T07:27:00Z".parse().unwrap();
        let read = |text| retry_after(text, now).map(|wait| wait.as_secs());
        assert_eq!(read("120"), Some(120));
        assert_eq!(read("Wed, 21 Oct 2026 07:28:00 GMT"), Some(60));
        assert_eq!(read("Wed, 21 Oct 2015 07:28:00 GMT"), Some(0));
        for text in [
            "",
            "soon",
            "-1",
            "Wed, 21 Okt 2026 07:28:00 GMT",
            "Wed, 99 Oct 2026 07:28:00 GMT",
        ] {
            assert_eq!(read(text), None, "{text}");
        }
    }
}
