//! Test requests, by which an operator checks whether an endpoint works.

use std::sync::Arc;

use bellwether::Node;
use bytes::Bytes;
use hyper::HeaderMap;
use hyper::header::HeaderValue;
use serde::Serialize;
use serde_json::{Map, json};
use tokio::time::Instant;

use crate::client::{Client, PostError, Transport};
use crate::rules::endpoint::Body;
use crate::rules::incident::{Event, Incident, Notice};
use crate::rules::{Endpoint, EndpointName, SecretError, notice};
use crate::sending::Assignment;
use crate::{on_call, webhook};

/// The result of a test request.
#[derive(Debug, Clone, Serialize)]
pub struct Tested {
    /// Whether the endpoint has accepted it.
    pub ok: bool,
    /// The HTTP status, if there was an answer.
    pub status: Option<u16>,
    /// The answer of the endpoint, or why there is none.
    pub answer: String,
    /// How long it took.
    pub milliseconds: u64,
}

/// Sends a test. An on-call service gets an alert, and its end at once.
pub(crate) async fn run(
    node: &Node,
    transport: &Arc<Transport>,
    name: &EndpointName,
    Assignment { endpoint, reach, .. }: Assignment,
) -> Tested {
    let began = Instant::now();
    let answered = async {
        let url = endpoint.target().ok_or(PostError::Invalid)?;
        let client = Client::new(transport.clone(), url, reach);
        let mut last = None;
        for request in requests(node, name, &endpoint)? {
            let answer = client.post(|| Ok(request)).await?;
            let is_refused = !(200..300).contains(&answer.status);
            last = Some(answer);
            if is_refused {
                break;
            }
        }
        last.ok_or(PostError::Invalid)
    };
    let (status, answer) = match answered.await {
        Ok(answer) => (Some(answer.status), answer.excerpt(&endpoint)),
        Err(err) => (None, err.to_string()),
    };
    Tested {
        ok: status.is_some_and(|status| (200..300).contains(&status)),
        status,
        answer: endpoint.redact(&answer),
        milliseconds: began.elapsed().as_millis() as u64,
    }
}

fn requests(node: &Node, name: &EndpointName, endpoint: &Endpoint) -> Result<Vec<(HeaderMap, Bytes)>, SecretError> {
    let now = node.timestamp();
    let id = format!("test_{name}_{}", now.as_millis());
    if endpoint.kind.is_on_call() {
        let incident = Incident {
            of_alert: None,
            id,
            key: format!("endpoint_test:{name}"),
            severity: endpoint.severity,
            title: format!("This is a test of the endpoint {name}"),
            source: "bellwether".to_owned(),
            node: node.id().to_string(),
            context: Map::new(),
            raised_at: now,
            acknowledged_by: None,
        };
        let requests = [Event::Trigger, Event::Resolve].map(|event| {
            let incident = incident.clone();
            let body = notice::body(endpoint, node.cluster(), &[Notice { event, incident }], now);
            (on_call::headers(endpoint), body.to_string().into())
        });
        return Ok(requests.into());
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
