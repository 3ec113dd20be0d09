//! A message that a client publishes, whatever protocol and format it used.

use std::collections::BTreeMap;

use bellwether::catalogue::alert;
use bellwether::catalogue::spelling::canonical_topic;
use bellwether::event_types::Checked;
use bellwether::later::{AcceptedLater, Due, Later, LaterError, Share};
use bellwether::look_alike_warning;
use bellwether::messages::{EXPIRES_AT, HeaderError, IDEMPOTENCY_KEY};
use bellwether::publishing::{PublishedOnce, Searched};
use bellwether::streams::APPENDED_AS;
use bellwether::{Confirm, Draft, Instance, MessageId, Node, Timestamp, Topic};
use bellwether_access::{Caller, Session};
use serde_json::value::RawValue;

use crate::assurance::Assurance;
use crate::publish_receipt::{Confirmations, PublishReceipt};
use crate::refusal::{Reason, Refusal};
use crate::user_share::spend_headers;
use crate::users::{keep_apart, refuse_user, stamp};

/// Maximum depth of lists and objects in a JSON payload. Common parsers read 128 levels, of which the JSON around a
/// payload needs some.
const MAX_JSON_DEPTH: usize = 120;

const NOT_JOINED: &str =
    "this node has not joined its mesh yet, so other hosts do not have the message; `bellwether doctor` says why";
const NO_SUBSCRIBER: &str =
    "no subscriber, stream or work group is known for this topic, so none has received the message";

/// A message, its instance, and the options of its publisher.
#[derive(Debug, Clone)]
pub struct Publication {
    /// The instance to publish in.
    pub instance: Instance,
    /// The message.
    pub draft: Draft,
    /// The options of the publisher.
    pub assurance: Assurance,
}

impl Publication {
    /// A publication without options.
    pub fn new(instance: Instance, draft: Draft) -> Self {
        let assurance = Assurance::default();
        Self {
            instance,
            draft,
            assurance,
        }
    }

    /// Publishes the message, and waits as its publisher asks.
    ///
    /// # Errors
    /// [`Refusal`]; nothing was published, except with [`Reason::NotStored`].
    pub async fn publish(&mut self, node: &Node, session: &Session) -> Result<PublishReceipt, Refusal> {
        let searched = self.search(node, session).await?;
        let _checked = self.admit(&searched, node, session).await?;
        self.publish_admitted(searched, node, session, &|_| {}).await
    }

    /// Checks the client's permission and the message, and then whether another node has it already.
    ///
    /// # Errors
    /// [`Refusal`]
    pub(crate) async fn search(&mut self, node: &Node, session: &Session) -> Result<Searched, Refusal> {
        self.check(node, session)?;
        let is_first = self.assurance.is_first_attempt(&self.draft);
        let searching =
            node.internals()
                .search_elsewhere(self.instance, &self.draft, self.assurance.attempt(), is_first);
        Ok(searching.await?)
    }

    fn check(&mut self, node: &Node, session: &Session) -> Result<(), Refusal> {
        if self.assurance.due.is_some() {
            refuse_user(session.caller(), "delay messages")?;
        }
        if let Some(key) = &mut self.assurance.request_key {
            keep_apart(session.caller(), key);
        }
        self.add_headers().map_err(Refusal::bad_field)?;
        check_message(self.instance, &mut self.draft, node, session)?;
        check_not_of_process(node, self.instance, &self.draft.topic)
    }

    /// Counts the message against the client's limits, and checks it against its event type. Then it waits while the disk or
    /// the stream of its topic is behind, for the responder of a request, and for subscribers if its publisher asks for that. Keep the result until the message is published.
    ///
    /// # Errors
    /// [`Refusal`]
    pub(crate) async fn admit(&self, searched: &Searched, node: &Node, session: &Session) -> Result<Checked, Refusal> {
        // A message that was published before must not be refused: its publisher would take it for unpublished.
        if !matches!(searched, Searched::New(_)) || !self.is_new(node)? {
            return Ok(Checked::default());
        }
        session.spend(self.draft.payload.len(), node.uptime())?;
        spend_headers(node, session, &self.draft);
        let checking = node
            .event_types()
            .check_ahead(self.instance, &self.draft, &self.draft.payload);
        let checked = checking.ended().await;
        if self.draft.reply_to.is_some() && self.assurance.due.is_none() {
            node.internals()
                .wait_for_responder(self.instance, &self.draft.topic)
                .await;
        }
        let Some(within) = self.assurance.wait else {
            // A delayed message meets its spools when it is due.
            if self.assurance.due.is_none() {
                node.internals().spool_room(self.instance, &self.draft.topic).await;
            }
            return Ok(checked);
        };
        let topic = canonical_topic(self.instance, &self.draft.topic);
        if !node.room(self.instance, topic.as_str(), within).await {
            let words = format!(
                "no capacity within {} s: a peer, a stream or a subscriber reads more slowly than you publish; nothing was published",
                within.as_secs()
            );
            return Err(Refusal::new(Reason::NoRoom, words));
        }
        Ok(checked)
    }

    /// Adds the idempotency key and the end of the lifetime to the headers.
    fn add_headers(&mut self) -> Result<(), HeaderError> {
        let headers = &mut self.draft.headers;
        if let Some(key) = &self.assurance.key {
            headers.replace(IDEMPOTENCY_KEY, key)?;
        }
        if let Some(ttl) = self.assurance.ttl {
            let now = Timestamp::now();
            let published_at = match self.assurance.due {
                None => now,
                Some(Due::At(time)) => time.max(now),
                Some(Due::After(delay)) => now.after(delay),
            };
            headers.replace(EXPIRES_AT, &published_at.after(ttl).to_string())?;
        }
        Ok(())
    }

    /// Whether no earlier attempt has published the message. Fails with [`Reason::UnknownOutcome`] if that is unknown.
    fn is_new(&self, node: &Node) -> Result<bool, Refusal> {
        let before = node
            .internals()
            .published_before(self.instance, &self.draft, self.assurance.attempt())?;
        Ok(before.is_none())
    }

    /// Publishes an [admitted](Self::admit) message on the first poll, then waits for the disk and for the
    /// confirmations asked for. With [`Confirm::None`] it waits for neither. `on_published` is called before the wait.
    ///
    /// # Errors
    /// [`Refusal`]; nothing was published, except with [`Reason::NotStored`].
    pub(crate) async fn publish_admitted(
        &self,
        searched: Searched,
        node: &Node,
        session: &Session,
        on_published: &(dyn Fn(&MessageId) + Sync),
    ) -> Result<PublishReceipt, Refusal> {
        let change = node.internals().change_by(self.instance, &self.draft);
        let lacks_subscriber = || self.assurance.confirm == Confirm::All && !self.has_receiver(node);
        // Asked before and after: a subscriber may leave with the message, or become known with the confirmations.
        let had_no_subscriber = lacks_subscriber();
        let mut receipt = self.publish_searched(searched, node, session, on_published).await?;
        let is_alone = !receipt.duplicate
            && node
                .internals()
                .mesh()
                .is_some_and(|mesh| !mesh.has_joined() && mesh.living().len() == 1);
        let is_confirmed_now = receipt.is_confirmed && receipt.id.is_some() && !receipt.duplicate;
        let is_unheard = is_confirmed_now && had_no_subscriber && lacks_subscriber();
        receipt.warning = look_alike_warning(self.instance, &self.draft)
            .or(is_alone.then_some(NOT_JOINED))
            .or(is_unheard.then_some(NO_SUBSCRIBER));
        if let Some(change) = change.filter(|_| !receipt.duplicate) {
            node.internals().audit(session.caller().name(), *change);
        }
        Ok(receipt)
    }

    /// Whether a subscription, a stream or a work group is known to take the message.
    fn has_receiver(&self, node: &Node) -> bool {
        let topic = canonical_topic(self.instance, &self.draft.topic);
        node.internals().has_responder(self.instance, &topic)
            || node.streams().stream_of(self.instance, &topic).is_some()
            || node.internals().has_work_group(self.instance, &topic)
    }

    async fn publish_searched(
        &self,
        searched: Searched,
        node: &Node,
        session: &Session,
        on_published: &(dyn Fn(&MessageId) + Sync),
    ) -> Result<PublishReceipt, Refusal> {
        let _under_way = match searched {
            Searched::New(under_way) => under_way,
            Searched::Published(id) => return Ok(PublishReceipt::of_other_node(id, self.assurance.confirm)),
            Searched::Later(accepted) => return Ok(accepted.into()),
        };
        let (instance, draft, attempt) = (self.instance, &self.draft, self.assurance.attempt());
        let Assurance {
            confirm, within, due, ..
        } = self.assurance;
        if let Some(due) = due {
            let (caller, publisher) = (session.caller(), session.caller().name());
            let share = if caller.has_define_permission() {
                Share::All
            } else {
                Share::Half
            };
            let later = Later {
                due,
                publisher,
                attempt,
                share,
            };
            return receipt_of(node.publish_later(instance, draft, later).await);
        }
        // Check for responders first: after "no responders" the request must not be delivered.
        if draft.reply_to.is_some() && !node.internals().has_responder(instance, &draft.topic) && self.is_new(node)? {
            let words = "the message asks for a reply (`reply_to`), but no subscription in the mesh matches its topic; \
                         nothing was published";
            return Err(Refusal::new(Reason::NoResponders, words));
        }
        if matches!(confirm, Confirm::None | Confirm::Local) {
            let PublishedOnce { id, is_duplicate } = node.publish_once(instance, draft, attempt)?;
            if !is_duplicate {
                on_published(&id);
            }
            if confirm == Confirm::Local {
                node.stored(&id).await?;
            }
            return Ok(PublishReceipt {
                id: Some(id),
                duplicate: is_duplicate,
                is_confirmed: confirm != Confirm::None,
                ..PublishReceipt::default()
            });
        }
        let (confirmed, duplicate) = node
            .internals()
            .publish_once_confirmed(instance, draft, attempt, (confirm, within), on_published)
            .await?;
        let mesh = node.internals().mesh().filter(|_| confirm == Confirm::All);
        Ok(PublishReceipt {
            duplicate,
            is_confirmed: confirmed.is_confirmed(),
            confirmations: Some(Confirmations {
                confirmed: confirmed.confirmed(),
                required: confirmed.required,
                peers: confirmed.peers,
                unreached: mesh.map(|mesh| mesh.out_of_reach()).unwrap_or_default(),
            }),
            id: Some(confirmed.id),
            ..PublishReceipt::default()
        })
    }
}

/// Checks a message, and that the client may publish it. Removes a byte order mark before JSON and the header
/// [`APPENDED_AS`], [stamps](stamp) the message, and gives it a schema version if it names none. The node checks it against
/// its event type.
pub(crate) fn check_message(
    instance: Instance,
    draft: &mut Draft,
    node: &Node,
    session: &Session,
) -> Result<(), Refusal> {
    if draft.content_type.is_json() {
        let mark = draft.payload.len() - without_byte_order_mark(&draft.payload).len();
        draft.payload.drain(..mark);
    }
    check_head(instance, draft, node, session)?;
    if let Some(marked) = check_resolution(node, session.caller(), (instance, &draft.event), &draft.payload)? {
        draft.payload = marked;
    }
    match draft.content_type.is_json() {
        true => check_json(&draft.payload),
        false => Ok(()),
    }
}

/// The part of [`check_message`] that does not read the payload.
pub(crate) fn check_head(instance: Instance, draft: &mut Draft, node: &Node, session: &Session) -> Result<(), Refusal> {
    // With it, streams would take the message for one that they have already.
    draft.headers.remove(APPENDED_AS);
    session.caller().may_publish(instance, draft.topic.as_str())?;
    stamp(session.caller(), draft)?;
    draft.check(node.max_payload_bytes(instance))?;
    node.event_types().name_version(instance, draft);
    Ok(())
}

/// Checks a payload whose content type is JSON.
pub(crate) fn check_json(payload: &[u8]) -> Result<(), Refusal> {
    serde_json::from_slice::<&RawValue>(payload).map_err(|err| {
        let words = format!("the payload is not JSON, although that is its content type: {err}");
        Refusal::new(Reason::BadJson, words)
    })?;
    check_json_depth(payload)
}

/// The receipt for a message that is published when it is due.
fn receipt_of(accepted: Result<AcceptedLater, LaterError>) -> Result<PublishReceipt, Refusal> {
    match accepted {
        Ok(accepted) => Ok(accepted.into()),
        Err(LaterError::Published { id }) => Ok(PublishReceipt {
            id: Some(id),
            duplicate: true,
            is_confirmed: true,
            ..PublishReceipt::default()
        }),
        Err(err) => Err(err.into()),
    }
}

/// Refuses JSON that subscribers could not parse because it is nested too deeply. Whether it is valid is not checked.
///
/// # Errors
/// [`Reason::BadJson`]
pub fn check_json_depth(json: &[u8]) -> Result<(), Refusal> {
    // The compiler counts with vector instructions if the sum fits into a byte.
    let opened_in = |part: &[u8]| {
        part.iter().fold(0_u8, |sum, byte| {
            sum.wrapping_add(u8::from((*byte == b'[') | (*byte == b'{')))
        })
    };
    if json.len() <= 2 * MAX_JSON_DEPTH
        || json.chunks(128).map(opened_in).map(usize::from).sum::<usize>() <= MAX_JSON_DEPTH
    {
        return Ok(());
    }
    let (mut depth, mut in_text, mut is_escaped) = (0_usize, false, false);
    for byte in json {
        match byte {
            _ if std::mem::take(&mut is_escaped) => {}
            b'\\' => is_escaped = true,
            b'"' => in_text = !in_text,
            b'[' | b'{' if !in_text => depth += 1,
            b']' | b'}' if !in_text => depth = depth.saturating_sub(1),
            _ => {}
        }
        if depth > MAX_JSON_DEPTH {
            let words = format!(
                "the payload has lists or objects in more than {MAX_JSON_DEPTH} levels, which is the maximum: common \
                 parsers read no more"
            );
            return Err(Refusal::new(Reason::BadJson, words));
        }
    }
    Ok(())
}

/// Removes the byte order mark that some editors write before JSON. Parsers may refuse it (RFC 8259, section 8.1).
pub fn without_byte_order_mark(json: &[u8]) -> &[u8] {
    json.strip_prefix(b"\xEF\xBB\xBF").unwrap_or(json)
}

/// The largest payload that any instance accepts now, in bytes.
pub fn max_payload_bytes(node: &Node) -> usize {
    let each = Instance::ALL.map(|instance| node.max_payload_bytes(instance));
    each.into_iter().max().unwrap_or_default()
}

/// Refuses the topics that clients may not publish to.
///
/// # Errors
/// [`Reason::ReservedTopic`]
pub fn check_destination(instance: Instance, topic: &Topic) -> Result<(), Refusal> {
    if topic.is_reserved_in(instance) {
        return Err(Refusal::new(Reason::ReservedTopic, Topic::RESERVED));
    }
    Ok(())
}

/// Refuses the topics of an existing process: subscribers would take a client's message there for a job or a record.
///
/// # Errors
/// [`Reason::ReservedTopic`]
pub fn check_not_of_process(node: &Node, instance: Instance, topic: &Topic) -> Result<(), Refusal> {
    let Some(process) = node.processes().owner_of(instance, topic.as_str()) else {
        return Ok(());
    };
    let words = format!("the topics `processes:{process}:*` belong to the process `{process}`; choose another topic");
    Err(Refusal::new(Reason::ReservedTopic, words))
}

/// Returns the payload to publish instead, if a client without the right `administer` resolves an alert. Its resolution is marked
/// as proposed, so that no node forgets a member for it. The field `resolution` stays for subscribers; nodes read the mark first.
///
/// # Errors
/// [`Reason::Denied`] if the alert is known to be a `node_failure`.
pub fn check_resolution(
    node: &Node,
    caller: &Caller,
    (instance, event): (Instance, &str),
    payload: &[u8],
) -> Result<Option<Vec<u8>>, Refusal> {
    const RESOLUTION: &str = "resolution";
    const FORGETTING: &str = "resolve `node_failure`, which makes the mesh forget the node";
    if instance != Instance::Alerts || event != "alert_acknowledged" || caller.has_administer_permission() {
        return Ok(None);
    }
    // As the nodes read it.
    let ack = alert::fields(event, payload);
    if ack[RESOLUTION].is_null() {
        return Ok(None);
    }
    let (alerts, id) = (node.alerts(), ack["alert_id"].as_str().unwrap_or_default());
    if alerts.is_node_failure(id) == Some(true) {
        let words =
            "to resolve `node_failure` makes the mesh forget the node, and so needs the permission `administer`";
        let of_account = caller.refusal_of_account(FORGETTING);
        return Err(Refusal::new(Reason::Denied, of_account.as_deref().unwrap_or(words)));
    }
    let bad_json = |err| Refusal::new(Reason::BadJson, format!("the acknowledgement is no JSON object: {err}"));
    let mut fields: BTreeMap<String, &RawValue> = serde_json::from_slice(payload).map_err(bad_json)?;
    if let Some(resolution) = fields.get(RESOLUTION).copied() {
        fields.insert("proposed_resolution".to_owned(), resolution);
    }
    serde_json::to_vec(&fields).map(Some).map_err(bad_json)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_that_subscribers_could_not_parse_is_refused() {
        let nested = |depth: usize| format!("{}{}", "[".repeat(depth), "]".repeat(depth));
        for fine in [
            nested(MAX_JSON_DEPTH),
            format!("[{},{}]", nested(MAX_JSON_DEPTH - 1), nested(MAX_JSON_DEPTH - 1)),
            format!(r#"["{}\"{}"]"#, "[".repeat(200), "{".repeat(200)),
        ] {
            serde_json::from_str::<serde_json::Value>(&fine).unwrap();
            assert_eq!(check_json_depth(fine.as_bytes()), Ok(()), "{fine}");
        }
        assert_eq!(
            check_json_depth("]".repeat(300).as_bytes()),
            Ok(()),
            "it is not JSON at all"
        );
        let refusal = check_json_depth(nested(MAX_JSON_DEPTH + 1).as_bytes()).unwrap_err();
        assert!(refusal.words().contains("more than 120 levels"), "{}", refusal.words());
    }
}
