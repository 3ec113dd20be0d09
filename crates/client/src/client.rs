//! The handle that programs use, and how its requests are sent.

use std::sync::Arc;
use std::time::Duration;

use bellwether_message::views::{InstanceInfo, Member, Subscriber};
use bellwether_message::{Instance, Topic};
use bytes::Bytes;
use http_body_util::Full;
use hyper::body::{Body, Incoming};
use hyper::header::CONTENT_TYPE;
use hyper::http::request::Builder;
use hyper::{Method, Request, StatusCode};
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep_until};

use crate::NodeAddress;
use crate::backoff::Backoff;
use crate::connection::{Connection, SendError};
use crate::error::{CallError, UNAUTHENTICATED};
use crate::options::{AsAddress, ConnectError, Options, Settings};
use crate::outbox::Outbox;
use crate::pool::{Lease, Pool};
use crate::query::Path;
use crate::socket::CurrentSocket;
use crate::token::Token;

/// Time between two attempts of a stream that [waits for a token](Options::waiting_for_token).
const TOKEN_PAUSE: Duration = Duration::from_secs(1);

/// Pause between two connections that are only opened to notice when the node is gone.
const WATCH_PAUSE: Duration = Duration::from_secs(1);
/// Up to this size, a node reads a body before it answers. It refuses a larger one unread and closes the connection,
/// whose end may then arrive before the answer.
pub(crate) const ALWAYS_READ_BYTES: usize = 64 * 1024;

/// Header of an incomplete answer.
const INCOMPLETE: &str = "bellwether-incomplete";

/// A client of one node.
///
/// Cheap to clone. Clones share a few kept-alive connections ([`Options::connections`]), which are opened when they are
/// needed, and again when the node has closed them. Each open connection has a task of its own, which ends with it; the
/// client does nothing else between calls. Must be used on a tokio runtime with time and IO enabled.
#[derive(Debug, Clone)]
pub struct Client {
    pool: Arc<Pool>,
}

/// The answer to a successful request.
pub(crate) struct ResponseBody {
    pub(crate) body: Bytes,
    is_complete: bool,
}

impl Client {
    /// Connects to the node at `http://HOST[:PORT]`, `https://HOST[:PORT]` or `unix:PATH`, with the default options.
    ///
    /// # Errors
    /// [`ConnectError`] if the address is invalid or the node cannot be reached. There is one attempt;
    /// [`Options::client`] connects later, when it is needed.
    pub async fn connect(node: impl AsAddress) -> Result<Self, ConnectError> {
        Self::options().connect(node).await
    }

    /// Options to connect with: a token, certificates, timeouts.
    pub fn options() -> Options {
        Options::default()
    }

    pub(crate) fn new(settings: Settings) -> Self {
        Self {
            pool: Pool::new(settings),
        }
    }

    /// The address of the node.
    pub fn node(&self) -> &NodeAddress {
        &self.pool.settings.node
    }

    pub(crate) fn settings(&self) -> &Settings {
        &self.pool.settings
    }

    pub(crate) fn shared_settings(&self) -> Arc<Settings> {
        self.pool.settings.clone()
    }

    pub(crate) fn current_socket(&self) -> &CurrentSocket {
        &self.pool.socket
    }

    pub(crate) fn outbox(&self) -> &Arc<Outbox> {
        &self.pool.outbox
    }

    /// An idempotency key for the next request that publishes.
    pub(crate) fn next_key(&self) -> String {
        self.pool.keys.next()
    }

    /// The members that the node knows, including itself.
    ///
    /// # Errors
    /// [`CallError`] if the request fails.
    pub async fn members(&self) -> Result<Vec<Member>, CallError> {
        self.get("/v1/members").await
    }

    /// The ten instances, with their counts on this node and their limits.
    ///
    /// # Errors
    /// [`CallError`] if the request fails.
    pub async fn instances(&self) -> Result<Vec<InstanceInfo>, CallError> {
        self.get("/v1/instances").await
    }

    /// The subscriptions on the node, and those that its peers have announced: all of them, only those in one instance,
    /// or only those that would get a message on one topic.
    ///
    /// # Errors
    /// [`CallError`] if the request fails.
    pub async fn subscribers(
        &self,
        instance: Option<Instance>,
        topic: Option<&Topic>,
    ) -> Result<Vec<Subscriber>, CallError> {
        let mut query = Path::new("/v1/subscribers").query();
        query.add_given("instance", instance.map(Instance::name));
        query.add_given("topic", topic.map(Topic::as_str));
        self.get(query.as_str()).await
    }

    /// Sends a GET request and parses the JSON answer, for everything that has no method here. The path must be encoded
    /// already (see [`Path`]). The request is sent again if a kept-alive connection turns out to be closed, and for a
    /// moment ([`Options::repeat_within`]) while a proxy answers that the node is away.
    ///
    /// # Errors
    /// [`CallError`] if the request fails.
    pub async fn get<T: DeserializeOwned>(&self, path_and_query: &str) -> Result<T, CallError> {
        self.json(Request::get(path_and_query), Bytes::new(), Retry::Safe).await
    }

    /// Sends a GET request like [`get`](Self::get). Also returns whether the answer is complete. A list, such as the
    /// dead letters of a work group, may lack entries of nodes that did not answer in time.
    ///
    /// # Errors
    /// [`CallError`] if the request fails.
    pub async fn get_available<T: DeserializeOwned>(&self, path_and_query: &str) -> Result<(T, bool), CallError> {
        let request = Request::get(path_and_query);
        let answer = self.call(request, Bytes::new(), Duration::ZERO, Retry::Safe).await?;
        let value = serde_json::from_slice(&answer.body).map_err(|_| self.unexpected_json())?;
        Ok((value, answer.is_complete))
    }

    /// Sends a POST request with a JSON body, and parses the JSON answer. Never sent twice.
    ///
    /// # Errors
    /// [`CallError`] if the request fails.
    pub async fn post<T: DeserializeOwned>(&self, path: &str, json: impl Into<Bytes>) -> Result<T, CallError> {
        self.send_json(Method::POST, path, json.into()).await
    }

    /// Sends a PUT request with a JSON body, and parses the JSON answer. Never sent twice.
    ///
    /// # Errors
    /// [`CallError`] if the request fails.
    pub async fn put<T: DeserializeOwned>(&self, path: &str, json: impl Into<Bytes>) -> Result<T, CallError> {
        self.send_json(Method::PUT, path, json.into()).await
    }

    /// Sends a DELETE request, and parses the JSON answer. Never sent twice.
    ///
    /// # Errors
    /// [`CallError`] if the request fails.
    pub async fn delete<T: DeserializeOwned>(&self, path: &str) -> Result<T, CallError> {
        self.json(Request::delete(path), Bytes::new(), Retry::Never).await
    }

    /// Sends a GET request like [`get`](Self::get), and returns the answer as it is.
    #[doc(hidden)]
    pub async fn get_bytes(&self, path_and_query: &str) -> Result<Bytes, CallError> {
        let answer = self.call(Request::get(path_and_query), Bytes::new(), Duration::ZERO, Retry::Safe);
        Ok(answer.await?.body)
    }

    /// Sends a POST request like [`post`](Self::post), with a body that is not JSON.
    #[doc(hidden)]
    pub async fn post_bytes<T: DeserializeOwned>(&self, path_and_query: &str, body: Bytes) -> Result<T, CallError> {
        let request = Request::post(path_and_query).header(CONTENT_TYPE, "application/octet-stream");
        self.json(request, body, Retry::Never).await
    }

    /// Waits until the node cannot be reached any more, for a program that is idle and must notice. Meanwhile it uses
    /// one of the connections for requests ([`Options::connections`]), which is free again when the future is dropped.
    /// Cancel safe.
    pub async fn unreachable(&self) -> CallError {
        loop {
            let mut lease = match self.pool.lease().await {
                Ok(lease) => lease,
                Err(err) => return err,
            };
            lease.closed().await;
            drop(lease);
            // Behind a proxy, connecting may succeed again and again although the node is gone.
            tokio::time::sleep(WATCH_PAUSE).await;
        }
    }

    /// Makes sure that a node answers, for a program that is about to change something: if a proxy refuses a change
    /// because the node behind it is away, it is unknown whether that has received it. So this waits for the node, up
    /// to [`Options::repeat_within`].
    ///
    /// # Errors
    /// [`CallError`] if the node does not answer.
    pub async fn reach(&self) -> Result<(), CallError> {
        let probe = with_body(Request::get("/healthz"), Bytes::new())?;
        // Some proxies pass on only the paths where programs publish and subscribe.
        let below_v1 = with_body(Request::get("/v1/catalogue/health"), Bytes::new())?;
        let answer = self.until_back(|| async {
            match self.call_once(probe.clone(), Duration::ZERO, Retry::Safe).await {
                Err(CallError::Away { .. } | CallError::NotANode { .. }) => {
                    self.call_once(below_v1.clone(), Duration::ZERO, Retry::Safe).await
                }
                answer => answer,
            }
        });
        match answer.await {
            // The node is there. Whether it carries out the change is for its answer to that.
            Err(err) if err.reason().is_some() => Ok(()),
            answer => answer.map(drop),
        }
    }

    /// Opens a connection, and keeps it for the first request.
    #[doc(hidden)]
    pub async fn dial(&self) -> Result<(), CallError> {
        self.pool.dial().await.map(drop)
    }

    async fn send_json<T: DeserializeOwned>(&self, method: Method, path: &str, body: Bytes) -> Result<T, CallError> {
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header(CONTENT_TYPE, "application/json");
        self.json(request, body, Retry::Never).await
    }

    async fn json<T: DeserializeOwned>(&self, request: Builder, body: Bytes, retry: Retry) -> Result<T, CallError> {
        let answer = self.call(request, body, Duration::ZERO, retry).await?;
        serde_json::from_slice(&answer.body).map_err(|_| self.unexpected_json())
    }

    /// Sends a request and reads the whole answer. The node may take `extra_wait` longer than usual.
    ///
    /// A request that was certainly not sent, because a kept-alive connection was closed already, is sent on another
    /// one. A request that may have been sent is repeated only if that is safe: once if its connection was lost, and
    /// for a moment while a proxy answers because the node is away.
    pub(crate) async fn call(
        &self,
        request: Builder,
        body: Bytes,
        extra_wait: Duration,
        retry: Retry,
    ) -> Result<ResponseBody, CallError> {
        let request = with_body(request, body)?;
        match retry {
            Retry::Never => self.call_once(request, extra_wait, retry).await,
            Retry::Safe => {
                self.until_back(|| self.call_once(request.clone(), extra_wait, retry))
                    .await
            }
        }
    }

    async fn call_once(
        &self,
        request: Request<Full<Bytes>>,
        extra_wait: Duration,
        retry: Retry,
    ) -> Result<ResponseBody, CallError> {
        let answer_timeout = self.settings().options.answer_timeout;
        let is_always_read = request.body().size_hint().lower() <= ALWAYS_READ_BYTES as u64;
        let (mut lease, response) = self.send(request, answer_timeout + extra_wait, retry).await?;
        let connection = lease.start_request();
        let status = response.status();
        if status.is_success() {
            let is_complete = !response.headers().contains_key(INCOMPLETE);
            let body = connection.read(response, answer_timeout).await?;
            lease.finish_request();
            return Ok(ResponseBody { body, is_complete });
        }
        let refusal = connection.refusal(response, answer_timeout).await;
        // After a rejected token, the token file may have a new one, which only a new connection reads.
        if refusal.reason().is_some() && is_always_read && status != StatusCode::UNAUTHORIZED {
            lease.finish_request();
        }
        Err(refusal)
    }

    /// Sends a request whose answer is a stream, and takes its connection out of the pool.
    pub(crate) async fn open_stream(&self, request: Builder) -> Result<(Connection, Incoming), CallError> {
        let request = with_body(request, Bytes::new())?;
        let open = || self.until_back(|| self.open_stream_once(request.clone()));
        let Some(report) = self.settings().options.report_token else {
            return open().await;
        };
        match open().await {
            Err(refusal) if self.may_resume_after(&refusal) && !refusal.may_heal() => report(Some(&refusal)),
            opened => return opened,
        }
        loop {
            tokio::time::sleep(TOKEN_PAUSE).await;
            match open().await {
                Err(err) if self.may_resume_after(&err) => {}
                opened => return opened.inspect(|_| report(None)),
            }
        }
    }

    async fn open_stream_once(&self, request: Request<Full<Bytes>>) -> Result<(Connection, Incoming), CallError> {
        let longest = self.settings().options.answer_timeout;
        let (mut lease, response) = self.send(request, longest, Retry::Safe).await?;
        let connection = lease.start_request();
        if response.status() != StatusCode::OK {
            return Err(connection.refusal(response, longest).await);
        }
        Ok((lease.into_connection(), response.into_body()))
    }

    /// Repeats a request that only reads while the node is being restarted: a proxy answers that it is away, or closes the
    /// connection. If no node can be reached from the beginning, the program should learn that at once.
    pub(crate) async fn until_back<T, F>(&self, attempt: impl Fn() -> F) -> Result<T, CallError>
    where
        F: Future<Output = Result<T, CallError>>,
    {
        let until = Instant::now().checked_add(self.settings().options.repeat_within);
        let mut backoff = Backoff::default();
        let mut was_there = false;
        loop {
            let answer = attempt().await;
            match answer {
                Err(CallError::Away { .. } | CallError::Lost { .. }) => was_there = true,
                Err(CallError::Unreachable { .. }) if was_there => {}
                _ => return answer,
            }
            let next = Instant::now() + backoff.next_delay();
            if until.is_some_and(|until| next > until) {
                return answer;
            }
            sleep_until(next).await;
        }
    }

    /// Whether a stream that the node has ended with this error is opened again: the node is stopping, or the token has
    /// expired and its file may have a new token.
    #[doc(hidden)]
    pub fn may_resume_after(&self, err: &CallError) -> bool {
        let Some(Token::File(path)) = self.token_file() else {
            return err.may_heal();
        };
        // The file is empty or missing while it is replaced.
        let is_unreadable =
            matches!(err, CallError::Misconfigured { words } if words.contains(&*path.to_string_lossy()));
        let waits_for_token = self.settings().options.report_token.is_some();
        err.may_heal() || err.reason() == Some(UNAUTHENTICATED) || (is_unreadable && waits_for_token)
    }

    fn token_file(&self) -> Option<&Token> {
        self.settings()
            .options
            .token
            .as_ref()
            .filter(|token| matches!(token, Token::File(_)))
    }

    /// Sends a request and waits up to `longest` for the head of the answer. If the node rejects a token whose file has been
    /// renewed, the request was not executed, and is sent again with the new token.
    pub(crate) async fn send(
        &self,
        request: Request<Full<Bytes>>,
        longest: Duration,
        retry: Retry,
    ) -> Result<(Lease, hyper::Response<Incoming>), CallError> {
        let renewable = self.token_file().map(|token| (token, request.clone()));
        let (mut lease, response) = self.send_on_any(request, longest, retry).await?;
        match renewable {
            Some((token, request))
                if response.status() == StatusCode::UNAUTHORIZED && lease.start_request().is_renewed(token) =>
            {
                drop(lease);
                self.send_on_new(request, longest).await
            }
            _ => Ok((lease, response)),
        }
    }

    /// Sends a request on an idle connection, or else on a new one.
    async fn send_on_any(
        &self,
        mut request: Request<Full<Bytes>>,
        longest: Duration,
        retry: Retry,
    ) -> Result<(Lease, hyper::Response<Incoming>), CallError> {
        let mut lease = self.pool.lease().await?;
        lease.start_request().complete(&mut request);
        let copy = (retry == Retry::Safe && lease.is_reused).then(|| request.clone());
        let request = match lease.start_request().send(request, longest).await {
            Ok(response) => return Ok((lease, response)),
            Err(SendError::NotSent(request)) => *request,
            Err(SendError::Failed(err @ CallError::Lost { .. })) => copy.ok_or(err)?,
            Err(SendError::Failed(err)) => return Err(err),
        };
        drop(lease);
        self.send_on_new(request, longest).await
    }

    async fn send_on_new(
        &self,
        mut request: Request<Full<Bytes>>,
        longest: Duration,
    ) -> Result<(Lease, hyper::Response<Incoming>), CallError> {
        let mut lease = self.pool.dial().await?;
        lease.start_request().complete(&mut request);
        match lease.start_request().send(request, longest).await {
            Ok(response) => Ok((lease, response)),
            Err(SendError::Failed(err)) => Err(err),
            Err(SendError::NotSent(_)) => Err(CallError::Unreachable {
                node: self.node().clone(),
                source: std::io::Error::new(std::io::ErrorKind::ConnectionReset, "it closed the connection"),
            }),
        }
    }

    pub(crate) fn unexpected_json(&self) -> CallError {
        CallError::NotANode {
            node: self.node().clone(),
            answer: "an answer that is not the expected JSON".to_owned(),
        }
    }
}

pub(crate) fn with_body(request: Builder, body: Bytes) -> Result<Request<Full<Bytes>>, CallError> {
    let request = request.body(Full::new(body));
    request.map_err(|source| CallError::Unsendable { source })
}

/// Whether a request that may have been executed can be sent again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Retry {
    /// The request only reads.
    Safe,
    /// The request changes something.
    Never,
}
