//! Requests to one endpoint, by HTTP or SMTP. Redirects are not followed.

mod connecting;
mod smtp;
mod telegram;
mod tunnel;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use bellwether::{Node, Timestamp};
use bellwether_http::TlsClient;
use bellwether_lock::Mutex;
use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::header::{DATE, HOST, HeaderMap, HeaderValue, PROXY_AUTHORIZATION, RETRY_AFTER, USER_AGENT};
use hyper::{Method, Request};
use tokio::time::{Instant, timeout};

use self::connecting::{CONNECT_TIMEOUT, Connected, Connector};
use self::smtp::Mailer;
use crate::network::Network;
use crate::rules::address::{AddressError, Reach};
use crate::rules::endpoint::{Endpoint, Kind, Proxy, ProxyError};
use crate::rules::{SecretError, Url};

/// Longest time of a request, from the look-up of the name to the end of the answer. The Standard Webhooks
/// specification recommends 15 to 30 s.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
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
    /// For its clock and its proxy.
    pub(crate) node: Node,
    pub(crate) network: Arc<dyn Network>,
    pub(crate) tls: TlsClient,
}

/// Sends requests to one endpoint, over connections that it keeps open between them.
#[derive(Debug)]
pub(crate) struct Client {
    connector: Connector,
    method: Method,
    /// Only for a mail server.
    mailer: Option<Mailer>,
    /// Only for Telegram.
    moved_to: Option<telegram::MovedTo>,
    /// Connections without a request, each with the time of its last response.
    idle: Mutex<Vec<(Connected, Instant)>>,
}

/// The answer of an endpoint.
#[derive(Debug, Default)]
pub(crate) struct Answer {
    pub(crate) status: u16,
    pub(crate) retry_after: Option<Duration>,
    /// The time by the clock of the endpoint, to the second.
    pub(crate) date: Option<Timestamp>,
    /// Whether a mail was accepted for only some of its recipients.
    pub(crate) is_partial: bool,
    /// The beginning of the body.
    pub(crate) text: String,
}

impl Client {
    pub(crate) fn new(transport: Arc<Transport>, url: Url, reach: Reach) -> Self {
        Self {
            connector: Connector::new(transport, url, reach),
            method: Method::POST,
            mailer: None,
            moved_to: None,
            idle: Mutex::default(),
        }
    }

    /// `None` if the endpoint has no URL, which its check prevents.
    pub(crate) fn of(transport: &Arc<Transport>, endpoint: &Endpoint, reach: Reach) -> Option<Self> {
        let mut client = Self::new(transport.clone(), endpoint.target()?, reach);
        if endpoint.kind == Kind::Email {
            client.mailer = Some(Mailer::new(endpoint)?);
        }
        client.moved_to = (endpoint.kind == Kind::Telegram).then(Mutex::default);
        Some(client)
    }

    /// Whether a connection can be opened. No request is sent.
    pub(crate) async fn can_connect(&self) -> bool {
        match &self.mailer {
            Some(mailer) => matches!(
                timeout(REQUEST_TIMEOUT, mailer.connect(&self.connector)).await,
                Ok(Ok(_))
            ),
            None => matches!(timeout(REQUEST_TIMEOUT, self.connector.connect()).await, Ok(Ok(_))),
        }
    }

    /// Sends a single `GET`, and waits for the answer.
    pub(crate) async fn get(mut self) -> Result<Answer, PostError> {
        self.method = Method::GET;
        self.post(|| Ok((HeaderMap::new(), Bytes::new()))).await
    }

    /// Sends a request, and waits for the answer. `request` makes the headers and the body, once there is a connection.
    pub(crate) async fn post(
        &self,
        request: impl FnOnce() -> Result<(HeaderMap, Bytes), PostError>,
    ) -> Result<Answer, PostError> {
        if let Some(mailer) = &self.mailer {
            // In a box, so that the requests to webhooks stay small.
            return Box::pin(mailer.send(&self.connector, || Ok(request()?.1))).await;
        }
        match &self.moved_to {
            Some(moved_to) => Box::pin(telegram::send(self, moved_to, request)).await,
            None => self.post_by_http(request).await,
        }
    }

    async fn post_by_http(
        &self,
        request: impl FnOnce() -> Result<(HeaderMap, Bytes), PostError>,
    ) -> Result<Answer, PostError> {
        let answered = timeout(REQUEST_TIMEOUT, self.exchange(request))
            .await
            .unwrap_or(Err(PostError::TimedOut(REQUEST_TIMEOUT)));
        // The proxy may not reach an endpoint that was only down for a moment.
        if !answered.as_ref().is_ok_and(|answer| answer.status < 300) && self.connector.end_detour() {
            self.idle.lock().clear();
        }
        answered
    }

    async fn exchange(
        &self,
        request: impl FnOnce() -> Result<(HeaderMap, Bytes), PostError>,
    ) -> Result<Answer, PostError> {
        let (connection, was_idle) = match self.take_idle() {
            Some(connection) => (connection, true),
            None => (self.connector.connect().await?, false),
        };
        let (headers, body) = request()?;
        match self.send(connection, &headers, &body).await {
            // The endpoint may have closed an idle connection in the meantime. If it has received the request all the
            // same, it gets it twice, with the same id.
            Err(_) if was_idle => self.send(self.connector.connect().await?, &headers, &body).await,
            answered => answered,
        }
    }

    /// Sends a request over a connection, and keeps that for the next one, unless it is closed.
    async fn send(&self, mut connection: Connected, headers: &HeaderMap, body: &Bytes) -> Result<Answer, PostError> {
        let request = self.request(&connection, headers, body).ok_or(PostError::Invalid)?;
        connection.http.ready().await.map_err(PostError::Lost)?;
        let sent = connection.http.send(request).await;
        let response = sent.map_err(|err| PostError::Lost(err.into_error()))?;
        let status = response.status().as_u16();
        // What a proxy denies is no fault of the message, which must not be given up for that.
        if let (Some((proxy, _)), 403 | 407) = (&connection.forwarder, status) {
            return Err(PostError::Denied(status).at(proxy));
        }
        let [date, asked] = [DATE, RETRY_AFTER].map(|name| response.headers().get(name)?.to_str().ok());
        let date = date.and_then(http_date);
        let now = date.unwrap_or_else(|| self.connector.transport.node.internals().timestamp());
        let retry_after = asked.and_then(|text| retry_after(text, now));
        let body = Limited::new(response.into_body(), ANSWER_BYTES).collect();
        let body = match timeout(BODY_TIMEOUT, body).await {
            Ok(Ok(body)) => Some(body.to_bytes()),
            _ => None,
        };
        if body.is_some() && !connection.http.is_closed() {
            self.idle.lock().push((connection, Instant::now()));
        }
        Ok(Answer {
            status,
            retry_after,
            date,
            is_partial: false,
            text: String::from_utf8_lossy(&body.unwrap_or_default()).into_owned(),
        })
    }

    fn request(&self, connection: &Connected, headers: &HeaderMap, body: &Bytes) -> Option<Request<Full<Bytes>>> {
        let (url, mut headers) = (&self.connector.url, headers.clone());
        headers.insert(HOST, HeaderValue::from_str(&url.authority()).ok()?);
        headers.insert(USER_AGENT, AGENT);
        let mut uri = url.path().to_owned();
        if let Some((proxy, target)) = &connection.forwarder {
            uri = format!("http://{target}{uri}");
            if let Some(login) = &proxy.authorization {
                headers.insert(PROXY_AUTHORIZATION, HeaderValue::from_str(login.expose()).ok()?);
            }
        }
        let mut request = Request::builder()
            .method(self.method.clone())
            .uri(uri)
            .body(Full::new(body.clone()))
            .ok()?;
        *request.headers_mut() = headers;
        Some(request)
    }

    fn take_idle(&self) -> Option<Connected> {
        let mut idle = self.idle.lock();
        idle.retain(|(connection, used_at)| used_at.elapsed() < IDLE_FOR && !connection.http.is_closed());
        idle.pop().map(|(connection, _)| connection)
    }
}

impl Answer {
    /// Whether the endpoint has accepted the request, for all recipients.
    pub(crate) fn is_accepted(&self) -> bool {
        (200..300).contains(&self.status) && !self.is_partial
    }

    /// The part of the body for people: its beginning, in printable characters, without the secrets of the endpoint.
    pub(crate) fn excerpt(&self, endpoint: &Endpoint) -> String {
        // Slack answers with a word. Other services for text repeat the message that they have accepted.
        let repeats_message = endpoint.kind.gets_text() && endpoint.kind != Kind::Slack;
        if repeats_message && self.is_accepted() {
            return String::new();
        }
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
    #[error("the connection ended before the answer: {0}")]
    Lost(#[source] hyper::Error),
    #[error("no answer within {} s", .0.as_secs())]
    TimedOut(Duration),
    #[error("the URL of the endpoint cannot be requested")]
    Invalid,
    #[error("the request cannot be signed: {0}")]
    Secret(#[from] SecretError),
    #[error("the mail server cannot be used: {}", bellwether_text::without_middle(.0))]
    Smtp(#[from] lettre::transport::smtp::Error),
    #[error("status {0}")]
    Denied(u16),
    #[error("through the proxy {proxy}: {failure}")]
    Proxy { proxy: String, failure: Box<Self> },
    #[error("the proxy of the environment cannot be used: {0}")]
    ProxyVariable(ProxyError),
    #[error("{0}; {1}")]
    Both(Box<Self>, Box<Self>),
}

impl PostError {
    fn at(self, proxy: &Proxy) -> Self {
        Self::Proxy {
            proxy: proxy.url.authority(),
            failure: Box::new(self),
        }
    }

    fn and(self, next: Self) -> Self {
        Self::Both(Box::new(self), Box::new(next))
    }
}

/// Reads the value of `Retry-After`: seconds, or a date.
fn retry_after(text: &str, now: Timestamp) -> Option<Duration> {
    match text.trim().parse() {
        Ok(seconds) => Some(Duration::from_secs(seconds)),
        Err(_) => Some(http_date(text)?.since(now)),
    }
}

/// Reads a date such as `Wed, 21 Oct 2026 07:28:00 GMT`.
fn http_date(text: &str) -> Option<Timestamp> {
    let since_1970 = httpdate::parse_http_date(text).ok()?.duration_since(UNIX_EPOCH).ok()?;
    Some(Timestamp::from_millis(0).after(since_1970))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_excerpt_has_no_part_of_a_secret() {
        let path = "/hook/0123456789abcdef";
        let endpoint = Endpoint::new(Kind::Slack).with_secrets([&*format!("https://a.example{path}")]);
        let before = "x".repeat(EXCERPT_CHARS - 10);
        let answer = Answer {
            status: 404,
            text: format!(" {before}{path}\n"),
            ..Answer::default()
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
