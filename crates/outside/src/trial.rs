//! Test requests, by which an operator checks whether an endpoint works.

use std::time::Duration;

use bellwether::Node;
use bytes::Bytes;
use hyper::HeaderMap;
use hyper::header::HeaderValue;
use serde::Serialize;
use serde_json::{Map, json};
use tokio::time::{Instant, sleep, timeout};

use crate::client::{Client, PostError};
use crate::endpoints::Inner;
use crate::rules::endpoint::{Body, Endpoint};
use crate::rules::incident::{Event, Incident, Notice};
use crate::rules::notice::{Request, TEST_KEY};
use crate::rules::{EndpointName, notice};
use crate::sending::Assignment;
use crate::{on_call, webhook};

/// Pause before a person is sent the end of the test: Slack and Telegram take one message in a second.
const BEFORE_END: Duration = Duration::from_millis(1100);
/// A page waits longer for a slow mail server than a person does for a test.
const ANSWERED_WITHIN: Duration = Duration::from_mins(2);

/// The result of a test request.
#[derive(Debug, Clone, Serialize)]
pub struct Tested {
    /// Whether the endpoint has accepted it.
    pub ok: bool,
    /// The HTTP status or the reply code of SMTP, if there was an answer.
    pub status: Option<u16>,
    /// The answer of the endpoint, or why there is none.
    pub answer: String,
    /// How long it took.
    pub milliseconds: u64,
}

/// Sends a test. An on-call service gets an alert, and its end at once.
pub(crate) async fn run(inner: &Inner, name: &EndpointName, Assignment { endpoint, reach }: Assignment) -> Tested {
    let mut began = Instant::now();
    let answered = async {
        let client = Client::of(&inner.transport, &endpoint, reach).ok_or(PostError::Invalid)?;
        let mut last = None;
        for request in requests(&inner.node, name, &endpoint)? {
            if last.is_some() && endpoint.kind.gets_text() {
                sleep(BEFORE_END).await;
                began += BEFORE_END;
            }
            let answer = timeout(ANSWERED_WITHIN, client.post(|| Ok(request))).await;
            let answer = answer.map_err(|_| PostError::TimedOut(ANSWERED_WITHIN))??;
            let is_refused = !(200..300).contains(&answer.status);
            last = Some(answer);
            if is_refused {
                break;
            }
        }
        last.ok_or(PostError::Invalid)
    };
    let (ok, status, answer) = match answered.await {
        Ok(answer) => (answer.is_accepted(), Some(answer.status), answer.excerpt(&endpoint)),
        Err(err) => (false, None, endpoint.redact(&err.to_string())),
    };
    Tested {
        ok,
        status,
        answer,
        milliseconds: began.elapsed().as_millis() as u64,
    }
}

fn requests(node: &Node, name: &EndpointName, endpoint: &Endpoint) -> Result<Vec<(HeaderMap, Bytes)>, PostError> {
    let now = node.internals().timestamp();
    let id = format!("test_{name}_{}", now.as_millis());
    if endpoint.kind.is_on_call() {
        let incident = Incident {
            of_alert: None,
            id,
            key: format!("{TEST_KEY}{name}"),
            severity: endpoint.severity,
            title: format!("This is a test of the endpoint {name}"),
            source: "bellwether".to_owned(),
            node: node.id().to_string(),
            context: Map::new(),
            raised_at: now,
            acknowledged_by: None,
        };
        let mut notices = notice::with_stories(
            &[Notice::new(Event::Trigger, incident)],
            &node.internals().team().urls(),
        );
        let requests = [Event::Trigger, Event::Resolve].into_iter().map(|event| {
            let id = rand::random();
            notices[0].event = event;
            notice::prepare(endpoint, &mut notices, id);
            on_call::for_client(Request::of(endpoint, node.cluster(), &notices, id, now))
        });
        return requests.collect();
    }
    let data = json!({"test": true, "endpoint": name});
    let (content_type, body) = match endpoint.body {
        Body::Payload => ("application/json", data),
        Body::CloudEvents => (
            "application/cloudevents+json",
            json!({
                "specversion": "1.0", "id": id, "source": node.id(), "type": "dev.bellwether.test",
                "time": now, "datacontenttype": "application/json", "data": data,
            }),
        ),
    };
    let body = Bytes::from(body.to_string());
    let headers = webhook::headers(endpoint, &id, HeaderValue::from_static(content_type), &body, now)?;
    Ok(vec![(headers, body)])
}
