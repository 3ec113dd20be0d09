//! Webhooks: each message of a work group is a request.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bellwether::work::{GroupError, GroupName, GroupSettings, Job};
use bellwether::{Instance, MessageId, Node, Timestamp};
use bellwether_message::USER;
use bellwether_message::cloud_event::CloudEvent;
use bytes::Bytes;
use hyper::HeaderMap;
use hyper::header::{CONTENT_TYPE, HeaderName, HeaderValue};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use crate::client::REQUEST_TIMEOUT;
use crate::rules::endpoint::Body;
use crate::rules::pace::Next;
use crate::rules::signature::{ID, SIGNATURE, TIMESTAMP, sign, webhook_id};
use crate::rules::{Endpoint, EndpointName, SecretError, endpoint_of};
use crate::sending::{Sending, Subject};

/// Time after which a message is sent by another worker, unless the present worker reports that it [still has
/// it](WORKING_EVERY).
const ACK_WAIT: Duration = Duration::from_secs(3 * REQUEST_TIMEOUT.as_secs());
/// How often a worker reports that it still has a message, which waits for its turn or for the answer.
const WORKING_EVERY: Duration = REQUEST_TIMEOUT;
/// Header of a dead letter with the id of the original message.
const ORIGINAL_ID: &str = "dead-letter-id";
const CLOUD_EVENT: HeaderValue = HeaderValue::from_static("application/cloudevents+json");

/// Creates the work groups of a webhook, or changes their settings. From then on, messages wait for it.
///
/// `configured_at` is when this node's configuration was changed, if that has the webhook. The newest configuration in
/// the mesh decides which messages it gets. A group for which the endpoint has no patterns stays, since a newer
/// configuration may have some.
pub(crate) fn set_groups(
    node: &Node,
    name: &EndpointName,
    endpoint: &Endpoint,
    configured_at: Option<Timestamp>,
) -> Result<(), GroupError> {
    for (instance, patterns) in endpoint.by_instance() {
        let Some(group) = name.group(instance) else { continue };
        let mut settings = GroupSettings::new(instance, patterns);
        settings.ack_wait = ACK_WAIT;
        // The endpoint decides how often a message is tried.
        settings.max_deliveries = 0;
        settings.order_by.clone_from(&endpoint.order_by);
        let Some(changed_at) = configured_at else {
            node.set_group(&group, settings)?;
            continue;
        };
        node.internals().configure_group(&group, settings.clone(), changed_at)?;
        if node.group(&group).is_some_and(|used| used != settings) {
            tracing::info!(
                endpoint = %name,
                %instance,
                "a webhook has other patterns than in this node's configuration: another node has a newer one"
            );
        }
    }
    Ok(())
}

/// The work groups of a webhook.
pub(crate) fn groups_of(node: &Node, name: &EndpointName) -> Vec<GroupName> {
    let groups = node.groups().into_keys();
    groups
        .filter(|group| endpoint_of(group.as_str()) == Some(name.as_str()))
        .collect()
}

/// Deletes the work groups of a webhook, except those that it still needs. `None`: it is removed.
pub(crate) fn delete_groups(node: &Node, name: &EndpointName, endpoint: Option<&Endpoint>) {
    let needed = endpoint.map(Endpoint::by_instance).unwrap_or_default();
    let needed: Vec<GroupName> = needed.into_keys().filter_map(|instance| name.group(instance)).collect();
    for group in groups_of(node, name) {
        if !needed.contains(&group) {
            node.delete_group(&group);
        }
    }
}

/// Sends the messages of one instance, until this node has to stop.
pub(crate) async fn run(sending: Arc<Sending>, instance: Instance) {
    let worker = sending.name.group(instance).map(|group| sending.node.work(&group));
    let Some(Ok(mut worker)) = worker else { return };
    let mut changes = sending.changes();
    let mut requests = JoinSet::new();
    loop {
        let paused_until = sending.paused_until();
        let most = match paused_until {
            Some(_) => 0,
            None => sending.max_requests(),
        };
        worker.set_capacity(most);
        tokio::select! {
            () = sending.stop.cancelled() => break,
            Some(_) = requests.join_next() => {}
            _ = changes.changed() => {}
            () = sleep_until(paused_until.unwrap_or_else(Instant::now)), if paused_until.is_some() => {}
            job = worker.next(), if requests.len() < most as usize => match job {
                Some(job) if !takes(&sending.endpoint, &job) => job.done(),
                Some(job) => drop(requests.spawn(deliver(sending.clone(), job))),
                None => break,
            }
        }
    }
    // Requests under way are answered before the worker hands back its jobs.
    worker.set_capacity(0);
    while requests.join_next().await.is_some() {}
}

/// Whether the endpoint is sent a message of its work group.
fn takes(endpoint: &Endpoint, job: &Job) -> bool {
    let envelope = job.envelope();
    endpoint.takes(
        envelope.instance(),
        job.topic(),
        envelope.head().event,
        envelope.payload(),
    )
}

async fn deliver(sending: Arc<Sending>, job: Job) {
    // A dead letter that is sent again has the id of the original message.
    let envelope = job.envelope();
    let original = (job.topic() != envelope.topic())
        .then(|| envelope.head().headers().get(ORIGINAL_ID)?.parse::<MessageId>().ok())
        .flatten();
    let id = original.unwrap_or_else(|| envelope.id());
    let subject = Subject {
        id: &id.to_string(),
        since: envelope.timestamp(),
        tries: job.delivery(),
        has_quote: false,
    };
    let request = || {
        let (content_type, body) = body(&sending.endpoint, &job, &id);
        let mut headers = headers(
            &sending.endpoint,
            &webhook_id(&id),
            content_type,
            &body,
            sending.node.internals().timestamp(),
        )?;
        headers.extend(user_header(&job));
        Ok((headers, body))
    };
    let next = {
        let mut answered = pin!(sending.send(subject, request));
        loop {
            tokio::select! {
                next = &mut answered => break next,
                () = sleep(WORKING_EVERY) => job.working(),
            }
        }
    };
    match next {
        Next::Done => job.done(),
        Next::Retry(after) => job.retry(after),
        Next::GiveUp => job.give_up("the endpoint has refused it on every try"),
        // The endpoint is disabled now, so the message waits until it is enabled.
        Next::Gone => job.retry(Duration::ZERO),
    }
}

/// Names the user who has published a message. Servers disagree about other bytes than ASCII in a header, and many
/// decoders take `+` for a blank.
fn user_header(job: &Job) -> Option<(HeaderName, HeaderValue)> {
    const ENCODED: &AsciiSet = &CONTROLS.add(b'%').add(b'+');

    let user = job.envelope().head().headers().user()?;
    let encoded = utf8_percent_encode(user, ENCODED).to_string();
    Some((HeaderName::from_static(USER), encoded.try_into().ok()?))
}

fn body(endpoint: &Endpoint, job: &Job, id: &MessageId) -> (HeaderValue, Bytes) {
    let envelope = job.envelope();
    match endpoint.body {
        Body::CloudEvents => {
            let event = CloudEvent::new(envelope).repeating(id, job.topic());
            // Only text and numbers: this cannot fail.
            (CLOUD_EVENT, serde_json::to_vec(&event).unwrap_or_default().into())
        }
        Body::Payload => {
            let content_type = HeaderValue::from_bytes(envelope.head().content_type().name().as_bytes());
            let content_type = content_type.unwrap_or(HeaderValue::from_static("application/octet-stream"));
            (content_type, Bytes::copy_from_slice(envelope.payload()))
        }
    }
}

/// The headers of a request. Each try is signed again, since the signature includes the time.
pub(crate) fn headers(
    endpoint: &Endpoint,
    id: &str,
    content_type: HeaderValue,
    body: &[u8],
    now: Timestamp,
) -> Result<HeaderMap, SecretError> {
    let time_s = now.as_millis().div_euclid(1000);
    let signature = sign(&endpoint.secrets, id, time_s, body)?;
    let text = |text: &str| HeaderValue::from_bytes(text.as_bytes()).map_err(|_| SecretError::Characters);
    Ok(HeaderMap::from_iter([
        (CONTENT_TYPE, content_type),
        (HeaderName::from_static(ID), text(id)?),
        (HeaderName::from_static(TIMESTAMP), time_s.into()),
        (HeaderName::from_static(SIGNATURE), text(&signature)?),
    ]))
}
