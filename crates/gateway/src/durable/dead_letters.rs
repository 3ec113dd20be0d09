//! `GET /v1/groups/{group}/dead` and `POST /v1/groups/{group}/again`: the messages that workers could not finish.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use bellwether::audit::Change;
use bellwether::messages::MessageJson;
use bellwether::work::DEAD_LETTERS;
use bellwether::{Delivery, Envelope, MessageId, Pattern};
use bellwether_delivery::{
    Beginning, ClientSubscription, Reason, Refusal, SubscriptionEvent, SubscriptionFilter, may_affect_endpoint,
};
use bellwether_message::Place;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::time::timeout;

use crate::durable::groups::{self, GROUP, GROUP_NAME, parse_name};
use crate::http::body::read_json;
use crate::http::request::{Call, InPath};
use crate::http::response::{incomplete_if, json, json_list};
use crate::routes::list_routes;

/// Dead letters that are returned by default, and at most.
const DEFAULT_LAST: u32 = 100;
const MAX_LAST: u32 = 1_000;
/// Longest wait for the dead letters of all nodes. Then the rest is missing, as a header of the response shows.
const WITHIN: Duration = Duration::from_secs(10);
/// Maximum size of the id of a dead letter as JSON.
const ID_BYTES: usize = 4096;

list_routes! {
    /// The dead letters of a work group
    /// ?last 1..1000 - maximum number; default: 100
    /// 200 Message[] - the last ones that the nodes still have, oldest first; their headers describe them. The header
    ///   `Bellwether-Incomplete: true` of the response means that some are missing: a node has not answered in time, or
    ///   there are too many. Each has `sent_again`, which is null if the node that has published the letter has not told
    GET "/v1/groups/{group}/dead" dead_letters = list, is building(4), with GROUP_NAME,
        errors BadField UnknownGroup LimitExceeded Stopping;

    /// Hand a dead letter out again
    /// body exactly {id: text (events/a/1767225600000/17)}
    /// 200 {id: text} - it is a job again
    POST "/v1/groups/{group}/again" send_dead_letter_again = send_again, needs Administer, with GROUP_NAME,
        errors BadQuery UnknownGroup UnknownDeadLetter Unreachable;
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct LettersQuery {
    last: Option<u32>,
}

/// Returns the last dead letters of a group that the nodes still have, oldest first. A header shows if some are
/// missing.
pub(crate) async fn list(Call { api, client, query }: Call<LettersQuery>, path: InPath) -> Result<Response, Refusal> {
    let name = parse_name(path)?;
    let last = query.last.unwrap_or(DEFAULT_LAST);
    if !(1..=MAX_LAST).contains(&last) {
        let words = format!("`last` must be a number of dead letters, 1 to {MAX_LAST}");
        return Err(Refusal::bad_query(words));
    }
    let group = api.node.group(&name).ok_or_else(|| groups::unknown(&name))?;
    let pattern = Pattern::new(&format!("{DEAD_LETTERS}:{name}"))
        .map_err(|err| Refusal::new(Reason::Internal, err.to_string()))?;
    let patterns = BTreeMap::from([(group.instance, vec![pattern])]);
    let (node, session) = (api.node.clone(), client.session().clone());
    let opened = ClientSubscription::open(
        node,
        session,
        patterns,
        Beginning::last(last),
        SubscriptionFilter::default(),
        false,
    );
    let (mut subscription, _) = opened.await?;
    let most_bytes = client.session().limits().queued_bytes;
    let (mut letters, mut bytes) = (Vec::<Envelope>::new(), 0);
    let reading = async {
        while bytes < most_bytes {
            match poll_fn(|context| subscription.poll_event(context, true)).await {
                SubscriptionEvent::Delivery(Delivery::Message(letter)) => {
                    if client.may_receive_message(&letter) {
                        bytes += letter.payload().len();
                        letters.push(letter);
                    }
                }
                SubscriptionEvent::Live(_)
                | SubscriptionEvent::Heartbeat
                | SubscriptionEvent::Presence(_)
                | SubscriptionEvent::Delivery(Delivery::Gap(_) | Delivery::EpochEnded(_)) => {}
                // The end of the retained messages.
                SubscriptionEvent::Delivery(Delivery::Live(live)) => return live.incomplete.is_empty(),
                SubscriptionEvent::Delivery(_) | SubscriptionEvent::Refused(_) | SubscriptionEvent::Ended(_) => break,
            }
        }
        false
    };
    // After a timeout, those that were received are returned.
    let (read, (kept, has_all_kept), sent_again) = tokio::join!(
        timeout(WITHIN, reading),
        api.node.kept_dead_letters(&name, last as usize),
        api.node.internals().dead_letters_sent_again(&name)
    );
    let mut is_complete = read.unwrap_or(false) && has_all_kept;
    let known: BTreeSet<MessageId> = letters.iter().map(Envelope::id).collect();
    let others = kept.into_iter().rev();
    for letter in others.filter(|letter| !known.contains(&letter.id()) && client.may_receive_message(letter)) {
        is_complete &= bytes < most_bytes;
        if bytes < most_bytes {
            bytes += letter.payload().len();
            letters.push(letter);
        }
    }
    if letters.len() > known.len() {
        letters.sort_by_key(|letter| (letter.timestamp(), letter.id()));
        letters.drain(..letters.len().saturating_sub(last as usize));
    }
    let response = json_list(&letters, |letter, out| {
        let of_origin = sent_again.get(&letter.source().node);
        write_letter(letter, of_origin.map(|places| places.contains(&Place::of(letter))), out);
    });
    Ok(incomplete_if(!is_complete, response))
}

/// Appends the JSON of a message, with the further field `sent_again`.
fn write_letter(letter: &Envelope, is_sent_again: Option<bool>, out: &mut Vec<u8>) {
    let message = MessageJson::new(letter);
    let content_type = message.write_before_payload(out);
    out.extend_from_slice(format!(r#","sent_again":{}"#, Value::from(is_sent_again)).as_bytes());
    message.write_payload(&content_type, out);
    out.push(b'}');
}

/// Hands a dead letter out again, to the workers of its group.
pub(crate) async fn send_again(Call { api, client, .. }: Call, path: InPath, body: Body) -> Result<Response, Refusal> {
    #[derive(Deserialize, Serialize)]
    #[serde(deny_unknown_fields)]
    struct DeadLetter {
        id: MessageId,
    }

    let name = parse_name(path)?;
    may_affect_endpoint(client.caller(), &name)?;
    let letter: DeadLetter = read_json(body, ID_BYTES).await?;
    api.node.send_dead_letter_again(&name, &letter.id).await?;
    client
        .audit(Change::new(GROUP, name.as_str(), "send_again").details(serde_json::json!({"dead_letter": letter.id})));
    Ok(json(&letter))
}
