//! An HTTP client: one connection to a node, one request at a time.

use std::net::SocketAddr;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HOST};
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use crate::deadline::soon;
use crate::lines::Lines;
use crate::stream::Stream;
use crate::table::rows;

/// Header by which a client resumes a stream after the event with this id.
const LAST_EVENT_ID: &str = "last-event-id";

/// A connection to a node. Methods panic on errors, unless noted otherwise.
#[derive(Debug)]
pub struct Client {
    host: String,
    token: Option<String>,
    sender: SendRequest<Full<Bytes>>,
    check: fn(&str, &str, &Answer),
}

/// A complete response.
#[derive(Debug)]
pub struct Answer {
    /// The status code.
    pub status: StatusCode,
    /// The value of `Content-Type`; empty without one.
    pub content_type: String,
    /// The response body.
    pub body: String,
}

impl Client {
    /// Connects to a node's HTTP address.
    pub async fn connect(address: SocketAddr) -> Self {
        let connect = async {
            let stream = TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            std::io::Result::Ok(stream)
        };
        let connected = soon("connecting to the node", connect).await;
        let stream = connected.unwrap_or_else(|err| panic!("cannot connect to {address}: {err}"));
        Self::over(stream, &address.to_string()).await
    }

    /// Uses any connection, and sends `host` in the `Host` header.
    pub async fn over(stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static, host: &str) -> Self {
        let made = handshake(TokioIo::new(stream)).await;
        let (sender, connection) = made.expect("a new connection takes requests");
        // Errors of the connection are returned by the pending request.
        tokio::spawn(connection);
        Self {
            host: host.to_owned(),
            token: None,
            sender,
            check: |_, _, _| {},
        }
    }

    /// Sends an access token from now on.
    pub fn with_token(mut self, token: &str) -> Self {
        self.token = Some(token.to_owned());
        self
    }

    /// Passes each complete answer to `check`, with the method and target of its request.
    pub fn checked_by(mut self, check: fn(&str, &str, &Answer)) -> Self {
        self.check = check;
        self
    }

    /// Publishes a text. Returns the message's id.
    pub async fn publish(&mut self, instance: &str, topic: &str, text: impl Into<Bytes>) -> String {
        let path = format!("/v1/publish/{instance}/{topic}?event=test");
        self.publish_to(&path, text).await
    }

    /// Publishes a text to a path and query that specify everything else. Returns the message's id.
    pub async fn publish_to(&mut self, path_and_query: &str, text: impl Into<Bytes>) -> String {
        #[derive(Deserialize)]
        struct Published {
            id: String,
        }

        let answer = self.post(path_and_query, "text/plain", text).await;
        assert_eq!(answer.status, StatusCode::OK, "{path_and_query}: {answer:?}");
        answer.parse::<Published>().id
    }

    /// Sends a request that is written as `METHOD PATH BODY`.
    pub async fn call(&mut self, request: &str) -> Answer {
        let mut parts = request.splitn(3, ' ');
        let [method, path, body] = std::array::from_fn(|_| parts.next().unwrap_or_default());
        self.send(method, path, &[], body.to_owned()).await
    }

    /// Sends the requests of a table and expects their errors: `METHOD PATH BODY | STATUS REASON | MESSAGE`, as in
    /// [`Answer::expect_error`].
    pub async fn expect_errors(&mut self, table: &str) {
        for [request, error, words] in rows(table) {
            println!("{request}");
            self.call(request).await.expect_error(error, words);
        }
    }

    /// Sends a GET request.
    pub async fn get(&mut self, path_and_query: &str) -> Answer {
        self.send("GET", path_and_query, &[], "").await
    }

    /// Sends a POST request.
    pub async fn post(&mut self, path_and_query: &str, content_type: &str, body: impl Into<Bytes>) -> Answer {
        let headers = [(CONTENT_TYPE.as_str(), content_type)];
        self.send("POST", path_and_query, &headers, body).await
    }

    /// Posts a text to a node that may end meanwhile. Returns `None` without a response; it is then unknown whether the
    /// node handled the request.
    pub async fn try_post(&mut self, path_and_query: &str, text: impl Into<Bytes>) -> Option<Answer> {
        let headers = [(CONTENT_TYPE.as_str(), "text/plain")];
        self.try_send("POST", path_and_query, &headers, text).await
    }

    /// Sends a request to a node that may end meanwhile. Returns `None` without a response.
    pub async fn try_send(
        &mut self,
        method: &str,
        path_and_query: &str,
        headers: &[(&str, &str)],
        body: impl Into<Bytes>,
    ) -> Option<Answer> {
        let request = self.request(method, path_and_query, headers, body.into());
        let answered = soon("a response or the end of the connection", async {
            self.sender.ready().await.ok()?;
            let response = self.sender.send_request(request).await.ok()?;
            Answer::read(response).await.ok()
        });
        answered.await
    }

    /// Gets a list at a path.
    pub async fn list<T: DeserializeOwned>(&mut self, path_and_query: &str) -> Vec<T> {
        let answer = self.get(path_and_query).await;
        assert_eq!(answer.status, StatusCode::OK, "{path_and_query}: {answer:?}");
        answer.parse()
    }

    /// Returns the value of a metric, by its name and labels as they appear in `/metrics`.
    pub async fn metric(&mut self, name: &str) -> u64 {
        let answer = self.get("/metrics").await;
        let value = answer
            .body
            .lines()
            .find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
        value.unwrap_or_else(|| panic!("no metric {name}: {answer:?}"))
    }

    /// Sends a request. `Host` is that of the connection unless given.
    pub async fn send(
        &mut self,
        method: &str,
        path_and_query: &str,
        headers: &[(&str, &str)],
        body: impl Into<Bytes>,
    ) -> Answer {
        let response = self.begin(method, path_and_query, headers, body).await;
        let answer = soon("a response body", Answer::read(response)).await;
        let answer = answer.unwrap_or_else(|err| panic!("the response to {path_and_query} was cut off: {err}"));
        (self.check)(method, path_and_query, &answer);
        answer
    }

    /// Sends a request and returns as soon as the response header has arrived.
    pub async fn begin(
        &mut self,
        method: &str,
        path_and_query: &str,
        headers: &[(&str, &str)],
        body: impl Into<Bytes>,
    ) -> Response<Incoming> {
        let request = self.request(method, path_and_query, headers, body.into());
        let answered = soon("a response", async {
            self.sender.ready().await?;
            self.sender.send_request(request).await
        });
        let answered = answered.await;
        answered.unwrap_or_else(|err| panic!("no response to {path_and_query} from {}: {err}", self.host))
    }

    /// Subscribes to patterns, each written `instance/pattern`. Reads the first item of the stream, which reports on
    /// how many nodes the subscription is live.
    pub async fn subscribe(self, patterns: &[&str]) -> Stream {
        self.stream(patterns, "", &[]).await
    }

    /// Subscribes with server-sent events, from the position `from`.
    pub async fn subscribe_from(self, patterns: &[&str], from: &str) -> Stream {
        self.stream(patterns, &format!("&format=sse&from={from}"), &[]).await
    }

    /// Resumes an earlier stream by its resume token, as browsers do.
    pub async fn resume(self, patterns: &[&str], token: &str) -> Stream {
        self.stream(patterns, "&format=sse", &[(LAST_EVENT_ID, token)]).await
    }

    async fn stream(self, patterns: &[&str], rest: &str, headers: &[(&str, &str)]) -> Stream {
        // In a query, a plain `+` stands for a space.
        let parameter = |pattern: &&str| format!("pattern={}", pattern.replace('+', "%2B"));
        let patterns: Vec<String> = patterns.iter().map(parameter).collect();
        let path_and_query = format!("/v1/subscribe?{}{rest}", patterns.join("&"));
        Stream::begin(self.open_at(&path_and_query, headers).await).await
    }

    /// Subscribes with the given query. Nothing of the stream is read.
    pub async fn open(self, query: &str) -> Lines {
        self.open_path(&format!("/v1/subscribe?{query}")).await
    }

    /// Subscribes to server-sent events, optionally after the event with an id. Expects `subscribed` as the first event
    /// and returns its id.
    pub async fn events(self, query: &str, behind: Option<&str>) -> (Lines, Option<String>) {
        let headers: Vec<_> = behind.into_iter().map(|id| (LAST_EVENT_ID, id)).collect();
        let path_and_query = format!("/v1/subscribe?format=sse&{query}");
        let mut lines = self.open_at(&path_and_query, &headers).await;
        let subscribed = lines.next_event().await.expect("the stream is open");
        assert_eq!(subscribed.name, "subscribed");
        (lines, subscribed.id)
    }

    /// Opens a stream at any path.
    pub async fn open_path(self, path_and_query: &str) -> Lines {
        self.open_at(path_and_query, &[]).await
    }

    async fn open_at(mut self, path_and_query: &str, headers: &[(&str, &str)]) -> Lines {
        let response = self.begin("GET", path_and_query, headers, "").await;
        assert_eq!(response.status(), StatusCode::OK, "{path_and_query}: {response:?}");
        Lines::new(response.into_body(), self)
    }

    fn request(
        &self,
        method: &str,
        path_and_query: &str,
        headers: &[(&str, &str)],
        body: Bytes,
    ) -> Request<Full<Bytes>> {
        let mut request = Request::builder().method(method).uri(path_and_query);
        if !headers.iter().any(|(name, _)| *name == HOST.as_str()) {
            request = request.header(HOST, &self.host);
        }
        if let Some(token) = &self.token {
            request = request.header(AUTHORIZATION, format!("Bearer {token}"));
        }
        for (name, value) in headers {
            request = request.header(*name, value.as_bytes());
        }
        request.body(Full::new(body)).expect("the test requests a valid path")
    }
}

impl Answer {
    async fn read(response: Response<Incoming>) -> hyper::Result<Self> {
        let status = response.status();
        let content_type = response.headers().get(CONTENT_TYPE);
        let content_type = content_type.map_or("", |value| value.to_str().expect("it is text"));
        let content_type = content_type.to_owned();
        let body = response.into_body().collect().await?.to_bytes();
        Ok(Self {
            status,
            content_type,
            body: String::from_utf8(body.to_vec()).expect("responses are UTF-8"),
        })
    }

    /// Panics unless this is an error with this status and reason, written as `STATUS REASON`, whose message contains
    /// `words`. With status 422, the names of the invalid fields follow the reason.
    pub fn expect_error(&self, error: &str, words: &str) {
        let form = self.json();
        let text = |value: &Value| value.as_str().expect("it is text").to_owned();
        let mut shown = format!("{} {}", self.status.as_u16(), text(&form["reason"]));
        let mut parts = 2;
        if self.status == 422 {
            parts = 3;
            for field in form["fields"].as_array().expect("a list of fields") {
                shown = format!("{shown} {}", text(field));
            }
        }
        assert_eq!(shown, error, "{self:?}");
        assert_eq!(form.as_object().map(|form| form.len()), Some(parts), "{form}");
        assert!(text(&form["error"]).contains(words), "{form} does not contain: {words}");
    }

    /// The body, which must be declared as JSON.
    pub fn json(&self) -> Value {
        assert_eq!(self.content_type, "application/json", "{self:?}");
        self.parse()
    }

    /// Parses the body as JSON.
    pub fn parse<T: DeserializeOwned>(&self) -> T {
        serde_json::from_str(&self.body).unwrap_or_else(|err| panic!("{err}: {self:?}"))
    }
}
