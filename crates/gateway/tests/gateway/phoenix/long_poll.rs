//! Sockets of clients that cannot open a WebSocket.

use std::collections::VecDeque;
use std::time::Duration;

use bellwether::Instance;
use bellwether_access::{Access, Policy};
use bellwether_tests::Client;
use bellwether_tests::deadline::until;
use bellwether_tests::json::AssertHas;
use serde_json::{Value, json};

use super::start;
use crate::server::TestServer;

pub(crate) struct PollingClient {
    http: Client,
    path: String,
    frames: VecDeque<Value>,
}

/// Sends a request that is answered with status 200, and returns the JSON.
async fn answer(http: &mut Client, request: &str) -> Value {
    let answer = http.call(request).await;
    assert_eq!(answer.status, 200, "{answer:?}");
    answer.json()
}

impl PollingClient {
    async fn open(server: &TestServer) -> Self {
        Self::over(server.client().await).await
    }

    pub(crate) async fn over(mut http: Client) -> Self {
        // So phoenix.js writes a token that is null.
        let opened = answer(&mut http, "GET /socket/longpoll?vsn=2.0.0&").await;
        assert_eq!(opened["status"], 410);
        Self {
            http,
            path: format!("/socket/longpoll?vsn=2.0.0&token={}", opened["token"].as_str().unwrap()),
            frames: VecDeque::new(),
        }
    }

    /// Sends lines, and returns the status in the answer.
    async fn send(&mut self, lines: &[String]) -> Value {
        let request = format!("POST {} {}", self.path, lines.join("\n"));
        answer(&mut self.http, &request).await["status"].clone()
    }

    /// The next frame: event and payload. An error is the status of the answer.
    async fn next(&mut self) -> Result<(String, Value), Value> {
        while self.frames.is_empty() {
            let answer = answer(&mut self.http, &format!("GET {}", self.path)).await;
            if answer["status"] != 200 {
                return Err(answer["status"].clone());
            }
            let messages = answer["messages"].as_array().unwrap().iter();
            let frames = messages.map(|text| serde_json::from_str::<Value>(text.as_str().unwrap()).unwrap());
            self.frames.extend(frames);
        }
        let frame = self.frames.pop_front().unwrap();
        Ok((frame[3].as_str().unwrap().to_owned(), frame[4].clone()))
    }

    pub(crate) async fn join(&mut self, topic: &str) {
        let join = json!(["1", "1", topic, "phx_join", {}]).to_string();
        assert_eq!(self.send(&[join]).await, 200);
        let (event, payload) = self.next().await.unwrap();
        assert_eq!((&*event, &payload["status"]), ("phx_reply", &json!("ok")), "{payload}");
    }
}

#[tokio::test]
async fn a_polling_client_publishes_and_receives_in_order() {
    let server = start().await;
    let mut client = PollingClient::open(&server).await;
    client.join("events:a").await;
    let push = |n: u64| json!(["1", null, "events:a", "made", {"n": n}]).to_string();
    assert_eq!(client.send(&(0..100).map(push).collect::<Vec<_>>()).await, 200);
    for n in 0..100 {
        let (event, payload) = client.next().await.unwrap();
        assert_eq!((&*event, &payload["n"]), ("made", &json!(n)));
    }
    // A binary frame in base64: a push with the bytes 255 and 0.
    let frame = "AAEACAUxZXZlbnRzOmFpbWFnZf8A";
    assert_eq!(client.send(&[frame.to_owned()]).await, 200);
    let (event, payload) = client.next().await.unwrap();
    assert_eq!((&*event, &payload["payload_base64"]), ("image", &json!("/wA=")));
    assert!(payload["_bellwether"]["cursor"].is_string(), "{payload}");
}

/// A load balancer passes each request to another node.
#[tokio::test]
async fn a_session_goes_on_at_every_node() {
    let [a, b] = TestServer::pair().await;
    let mut client = PollingClient::open(&a).await;
    client.join("events:a").await;
    for (n, server) in [&b, &a, &b].into_iter().enumerate() {
        client.http = server.client().await;
        let push = json!(["1", null, "events:a", "made", {"n": n}]).to_string();
        assert_eq!(client.send(&[push]).await, 200);
        let (event, payload) = client.next().await.unwrap();
        assert_eq!((&*event, &payload["n"]), ("made", &json!(n)));
    }
    a.node.shutdown().await;
    assert_eq!(client.send(&["[]".to_owned()]).await, 410);
}

#[tokio::test]
async fn the_token_of_a_session_can_be_in_a_header() {
    let server = start().await;
    let client = PollingClient::open(&server).await;
    let (_, token) = client.path.split_once("token=").unwrap();
    for (token, status) in [(token, 200), ("poll_7", 410)] {
        let request = format!(
            "POST /socket/longpoll?vsn=2.0.0&token=secret HTTP/1.1\r\nHost: localhost\r\n\
             X-Phoenix-Longpoll-Token: {token}\r\nContent-Length: 0\r\n\r\n"
        );
        let answer = server.raw(&request).await;
        assert!(answer.contains(&format!(r#"{{"status":{status}"#)), "{answer}");
    }
}

#[tokio::test]
async fn a_polling_client_gets_what_is_left_before_its_session_ends() {
    let server = start().await;
    let mut client = PollingClient::open(&server).await;
    client.join("events:a").await;
    for n in 0..10 {
        server.publish_event(Instance::Events, "a", "made", json!({"n": n}).to_string());
    }
    server.node.shutdown().await;
    for n in 0..10 {
        assert_eq!(client.next().await.unwrap().1["n"], n);
    }
    let end = loop {
        match client.next().await {
            Ok((event, _)) => assert_eq!(event, "epoch_ended"),
            Err(status) => break status,
        }
    };
    assert_eq!(end, 410);
    assert_eq!(client.send(&["[]".to_owned()]).await, 410);
}

#[tokio::test]
async fn a_polling_client_without_access_is_refused() {
    let server = TestServer::with_access(Access::new(Policy::closed(), None)).await;
    let mut client = server.client().await;
    for (version, http_status, status, reason) in
        [("2.0.0", 403, 403, "unauthenticated"), ("1.0.0", 400, 500, "bad_query")]
    {
        let refused = client.get(&format!("/socket/longpoll?vsn={version}")).await;
        assert_eq!(refused.status, http_status, "{refused:?}");
        refused.json().assert_has(json!({"status": status, "reason": reason}));
    }
    for method in ["GET", "POST"] {
        let request = format!("{method} /socket/longpoll?vsn=2.0.0&token=poll_7");
        assert_eq!(answer(&mut client, &request).await["status"], 410, "{method}");
    }
}

#[tokio::test]
async fn a_client_that_stops_polling_is_unsubscribed() {
    let server = start().await;
    let mut client = PollingClient::open(&server).await;
    client.join("events:a").await;
    assert_eq!(server.node.subscribers(Some(Instance::Events), None).len(), 1);
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(61)).await;
    until("its subscription is gone", || {
        server.node.subscribers(Some(Instance::Events), None).is_empty()
    })
    .await;
}
