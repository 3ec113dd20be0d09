//! What the users of an application may not do, whatever their topics, and the stamp on their messages.

use bellwether::messages::{HeaderError, IDEMPOTENCY_KEY};
use bellwether::{Draft, Headers, Instance};
use bellwether_access::Caller;
use bellwether_message::{RequestTerms, TIME_LIMIT, USER, USER_DATA_PREFIX};

use crate::refusal::{Reason, Refusal};

/// Beginnings of the headers that streams, buckets, work groups and processes write, and then rely on.
const OF_NODES: [&str; 11] = [
    "appended-as",
    "bellwether-",
    "copied-from-topic",
    "dead-letter-",
    "kv-operation",
    "origin-id",
    "origin-stated",
    "process-run",
    "process-topic",
    "stream-version",
    "unchecked-condition",
];
/// Beginning of the headers by which a message could delete others in a stream.
const OF_NATS: &str = "nats-";

/// Fails if the client is a user. `action` continues the sentence "A user cannot".
///
/// # Errors
/// [`Reason::Denied`]
pub fn refuse_user(caller: &Caller, action: &str) -> Result<(), Refusal> {
    let Some(name) = caller.user_name() else { return Ok(()) };
    let words = format!("the user `{name}` cannot {action}; a user's token can only publish and subscribe on `events`");
    Err(Refusal::new(Reason::Denied, words))
}

/// Names the user in a message of a user, and removes that header from the messages of other clients.
pub(crate) fn stamp(caller: &Caller, draft: &mut Draft) -> Result<(), Refusal> {
    draft.headers.remove(USER);
    let Some(name) = caller.user_name() else { return Ok(()) };
    let is_of_nats = |header: &str| {
        header
            .get(..OF_NATS.len())
            .is_some_and(|start| start.eq_ignore_ascii_case(OF_NATS))
    };
    if draft.headers.view().iter().any(|(header, _)| is_of_nats(header)) {
        refuse_user(caller, "set headers of NATS")?;
    }
    // The responder would publish there with its own rights.
    let is_own = |address: &str| {
        address
            .strip_prefix("events/")
            .is_some_and(|topic| caller.has_topic_permission(Instance::Events, topic))
    };
    if draft.reply_to.as_deref().is_some_and(|address| !is_own(address)) {
        refuse_user(caller, "ask for a reply on a topic to which it may not publish")?;
    }
    // Its selection would become data, and the request would run on all hosts.
    if draft.reply_to.is_some() && RequestTerms::read(draft.headers.view())?.is_selective() {
        refuse_user(caller, "select the hosts of a request")?;
    }
    draft.originating_node = None;
    let too_long = |err| Refusal::bad_field(format!("a header is wrong: {err}"));
    if let Some(mut key) = draft.headers.view().idempotency_key().map(str::to_owned) {
        keep_apart(caller, &mut key);
        draft.headers.replace(IDEMPOTENCY_KEY, &key).map_err(too_long)?;
    }
    draft.headers = headers_of_user(name, &draft.headers).map_err(too_long)?;
    Ok(())
}

/// The name comes first, because a copy of a message that lacks space loses its last headers.
fn headers_of_user(name: &str, given: &Headers) -> Result<Headers, HeaderError> {
    let mut headers = Headers::default();
    headers.push(USER, name)?;
    for (header, value) in given.view().iter() {
        // In the environment of a worker's command, case and punctuation do not tell headers apart.
        let plain = header
            .to_ascii_lowercase()
            .replace(|c: char| !c.is_ascii_alphanumeric(), "-");
        // By its time limit, a user can only hold back its own request.
        let is_of_nodes = OF_NODES.iter().any(|own| plain.starts_with(own)) && !header.eq_ignore_ascii_case(TIME_LIMIT);
        match is_of_nodes {
            true => headers.push(&format!("{USER_DATA_PREFIX}{header}"), value)?,
            false => headers.push(header, value)?,
        }
    }
    Ok(headers)
}

/// Puts the name of a user before its idempotency key. Otherwise the user could have a later message of another client dropped
/// as a repetition.
pub(crate) fn keep_apart(caller: &Caller, key: &mut String) {
    if caller.user_name().is_some() {
        *key = format!("{}/{key}", caller.name());
    }
}
