//! Parses the message that a push asks to publish.
//!
//! | push | publishes |
//! | --- | --- |
//! | event `publish`, payload `{"event","payload",…}` | the payload unchanged, on `topic` or the channel's own topic |
//! | event of a catalogue type, JSON payload | a message of that type: validated, missing fields filled in |
//! | any other event, JSON payload | the payload unchanged, with that event tag, on the channel's own topic |
//! | any event, binary payload | the bytes, with that event tag, on the channel's own topic |

use std::collections::BTreeMap;
use std::num::NonZeroU16;

use bellwether::catalogue::{MessageType, type_of};
use bellwether::event_types::NEWEST;
use bellwether::messages::{ContentType, DEFAULT_EVENT};
use bellwether::{Draft, Headers, Topic};
use bellwether_delivery::{Publication, Reason, Refusal, check_destination, with_publish_options};
use bellwether_text::excerpt;
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

use crate::http::body::{parse_beside, parse_typed};
use crate::messaging::phoenix::frame::Payload;
use crate::messaging::phoenix::payload::without_metadata;
use crate::messaging::phoenix::topic::ChannelTopic;
use crate::messaging::publication::parse_node;

with_publish_options! {
    /// The payload of a `publish` push.
    #[derive(Debug, Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Request<'a> {
        /// As a channel topic: `events:orders:new`.
        topic: Option<String>,
        event: Option<String>,
        #[serde(borrow)]
        payload: Option<&'a RawValue>,
        originating_node: Option<String>,
        correlation_id: Option<String>,
        causation_id: Option<String>,
        schema_version: Option<NonZeroU16>,
        /// The channel topic for the reply.
        reply_to: Option<String>,
        #[serde(default)]
        headers: BTreeMap<String, Values>,
    }
}

/// One or several values of a header.
#[derive(Debug, Deserialize)]
#[serde(untagged)]
enum Values {
    One(String),
    Several(Vec<String>),
}

/// Parses a push to the given channel. `typed` builds a message of a catalogue type.
pub(crate) fn parse(
    channel: &ChannelTopic,
    event: String,
    payload: Payload<'_>,
    typed: impl FnOnce(&'static MessageType, Value, Topic) -> Result<Draft, Refusal>,
) -> Result<Publication, Refusal> {
    if event.starts_with("phx_") {
        let words = format!(
            "`{}` is reserved for the protocol; a client cannot publish it",
            excerpt(&event)
        );
        return Err(Refusal::new(Reason::BadJson, words));
    }
    let mut draft = match payload {
        Payload::Json(json) if event == "publish" => return from_request(channel, json),
        Payload::Json(json) => {
            let (topic, json) = (own_topic(channel)?, without_metadata(json));
            match type_of(channel.instance, &event) {
                Some(found) => {
                    let (value, numbers) = parse_typed(json.as_bytes(), 1).map_err(bad_payload)?;
                    let drafted = typed(found, value, topic);
                    let mut draft =
                        drafted.map_err(|refusal| refusal.map_words(|words| numbers.restore_in_error(words)))?;
                    numbers.restore_payload(&mut draft);
                    draft
                }
                None => Draft::new(topic, event).json(json),
            }
        }
        Payload::Bytes(bytes) => Draft::new(own_topic(channel)?, event).payload(ContentType::Bytes, bytes),
    };
    draft.schema_version = NEWEST;
    Ok(Publication::new(channel.instance, draft))
}

fn from_request(channel: &ChannelTopic, json: &str) -> Result<Publication, Refusal> {
    let mut request: Request<'_> = parse_beside(json.as_bytes(), "payload").map_err(bad_payload)?;
    let options = request.take_options();
    let (instance, topic) = match &request.topic {
        None => (channel.instance, own_topic(channel)?),
        Some(topic) => {
            let bad = |words| Refusal::new(Reason::BadTopic, words);
            let parsed = ChannelTopic::parse(topic).map_err(|err| bad(err.to_string()))?;
            let exact = own_topic(&parsed).map_err(|refusal| match refusal.reason() {
                Reason::BadTopic => bad(format!("`{}` has wildcards; name one topic", excerpt(topic))),
                _ => refusal,
            })?;
            (parsed.instance, exact)
        }
    };
    let mut draft = match request.event {
        Some(event) => Draft::new(topic, event),
        None => Draft::new(topic, DEFAULT_EVENT),
    };
    draft.payload = match request.payload {
        Some(payload) => without_metadata(payload.get()).into(),
        None => b"{}".to_vec(),
    };
    draft.originating_node = request.originating_node.as_deref().map(parse_node).transpose()?;
    draft.correlation_id = request.correlation_id;
    draft.causation_id = request.causation_id;
    draft.schema_version = request.schema_version.map_or(NEWEST, NonZeroU16::get);
    draft.reply_to = request.reply_to.as_deref().map(reply_to).transpose()?;
    draft.headers = headers(&request.headers)?;
    let assurance = options.assurance();
    Ok(Publication {
        instance,
        draft,
        assurance: assurance.map_err(|refusal| Refusal::bad_field(refusal.words()))?,
    })
}

/// The channel's topic, if it can be published to.
fn own_topic(channel: &ChannelTopic) -> Result<Topic, Refusal> {
    let Some(topic) = &channel.topic else {
        let words = "this channel has a topic with wildcards: push `publish` and name one `topic`";
        return Err(Refusal::new(Reason::BadTopic, words));
    };
    check_destination(channel.instance, topic)?;
    Ok(topic.clone())
}

/// Converts the address of a reply to the form in messages, `instance/topic`.
fn reply_to(text: &str) -> Result<String, Refusal> {
    let parsed = ChannelTopic::parse(text).map_err(|err| Refusal::bad_field(format!("`reply_to` is wrong: {err}")))?;
    match (parsed.pattern.queue(), parsed.topic) {
        (None, Some(topic)) => Ok(format!("{}/{topic}", parsed.instance)),
        _ => Err(Refusal::bad_field("`reply_to` must name one topic, without wildcards")),
    }
}

fn headers(given: &BTreeMap<String, Values>) -> Result<Headers, Refusal> {
    let mut headers = Headers::default();
    for (name, values) in given {
        let values = match values {
            Values::One(value) => std::slice::from_ref(value),
            Values::Several(values) => values,
        };
        for value in values {
            headers
                .push(name, value)
                .map_err(|err| Refusal::bad_field(format!("a header is wrong: {err}")))?;
        }
    }
    Ok(headers)
}

fn bad_payload(err: Refusal) -> Refusal {
    let reason = match err.reason() {
        Reason::TooLarge => Reason::TooLarge,
        _ => Reason::BadJson,
    };
    let (_, words) = err.words().split_once(": ").unwrap_or_default();
    Refusal::new(reason, format!("the payload is wrong: {words}"))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bellwether::{Confirm, Instance, NodeId};
    use bellwether_tests::table::rows;

    use super::*;

    /// Stands for the node: marks a typed message by its correlation id.
    fn typed(found: &'static MessageType, payload: Value, topic: Topic) -> Result<Draft, Refusal> {
        let draft = Draft::new(topic, found.tag).json(payload.to_string());
        Ok(draft.correlation_id("typed"))
    }

    fn of(channel: &str, event: &str, json: &str) -> Result<Publication, Refusal> {
        let channel = ChannelTopic::parse(channel).unwrap();
        parse(&channel, event.to_owned(), Payload::Json(json), typed)
    }

    #[test]
    fn a_publish_push_can_set_every_field() {
        let parsed = of(
            "events:orders:*",
            "publish",
            r#"{"topic":"audit:a:b","event":"made","payload":{"n": 1.0},"originating_node":"x","correlation_id":"c",
                "causation_id":"d","schema_version":3,"reply_to":"events:answers:7","headers":{"A":"1","B":["2","3"]},
                "wait":5,"confirm":2,"confirm_within":7}"#,
        )
        .unwrap();
        assert_eq!((parsed.instance, parsed.draft.topic.as_str()), (Instance::Audit, "a:b"));
        assert_eq!(
            (parsed.assurance.wait, parsed.assurance.confirm),
            (Some(Duration::from_secs(5)), Confirm::Peers(2))
        );
        assert_eq!(parsed.assurance.within, Duration::from_secs(7));
        let draft = parsed.draft;
        assert_eq!((&*draft.event, &*draft.payload), ("made", &b"{\"n\": 1.0}"[..]));
        assert_eq!(draft.originating_node, Some(NodeId::new("x").unwrap()));
        assert_eq!(
            (draft.correlation_id.as_deref(), draft.causation_id.as_deref()),
            (Some("c"), Some("d"))
        );
        assert_eq!(
            (draft.schema_version, draft.reply_to.as_deref()),
            (3, Some("events/answers:7"))
        );
        let headers: Vec<_> = draft.headers.view().iter().collect();
        assert_eq!(headers, [("A", "1"), ("B", "2"), ("B", "3")]);
    }

    #[test]
    fn missing_fields_default_to_the_channel() {
        let parsed = of("events:orders", "publish", "{}").unwrap();
        assert_eq!(
            (parsed.instance, parsed.assurance.wait, parsed.assurance.confirm),
            (Instance::Events, None, Confirm::Local)
        );
        let draft = parsed.draft;
        assert_eq!((draft.topic.as_str(), &*draft.event), ("orders", "message"));
        assert_eq!((&*draft.payload, draft.content_type), (&b"{}"[..], ContentType::Json));
    }

    #[test]
    fn any_event_is_published_and_catalogue_events_are_typed() {
        let plain = of("events:orders", "made", "[1]").unwrap().draft;
        assert_eq!((&*plain.event, &*plain.payload), ("made", &b"[1]"[..]));
        let typed_draft = of("alerts:system_alerts", "system_alert", "{}").unwrap().draft;
        assert_eq!(
            (&*typed_draft.event, typed_draft.correlation_id.as_deref()),
            ("system_alert", Some("typed"))
        );
        // The type exists in another instance only.
        let plain = of("events:system_alerts", "system_alert", "{}").unwrap().draft;
        assert_eq!((&*plain.event, plain.correlation_id), ("system_alert", None));
        // A reply to a NATS client, and a member of a queue group.
        let answer = of("events:a", "publish", r#"{"topic":"events:$nats:_INBOX:x:1"}"#)
            .unwrap()
            .draft;
        assert_eq!(answer.topic.as_str(), "$nats:_INBOX:x:1");
        assert_eq!(
            of("events:$queue:w:orders", "made", "1").unwrap().draft.topic.as_str(),
            "orders"
        );
        let channel = ChannelTopic::parse("events:orders").unwrap();
        let bytes = parse(&channel, "publish".to_owned(), Payload::Bytes(&[0, 255]), typed)
            .unwrap()
            .draft;
        assert_eq!((&*bytes.event, &*bytes.payload), ("publish", &[0, 255][..]));
        assert_eq!(bytes.content_type, ContentType::Bytes);
    }

    #[test]
    fn an_invalid_push_is_refused_with_the_reason() {
        let cases = r#"
            events:a     | publish   | {"topic":"alerts:$nats:x"}       | ReservedTopic | mesh itself
            events:a     | publish   | {"reply_to":"events/a"}          | BadField      | `reply_to` is wrong
            events:a     | publish   | {"reply_to":"events:*"}          | BadField      | one topic
            events:a     | publish   | {"reply_to":"events:$queue:w:a"} | BadField      | one topic
            events:a     | publish   | {"headers":{"A:":"x"}}           | BadField      | a header is wrong
            events:a     | publish   | {"headers":{"A":7}}              | BadJson       | the payload is wrong
            events:*     | made      | {}                               | BadTopic      | push `publish`
            events:*     | publish   | {}                               | BadTopic      | name one `topic`
            events:a     | publish   | {"topic":"a"}                    | BadTopic      | one level
            events:a     | publish   | {"topic":"events:+"}             | BadTopic      | has wildcards
            events:a     | publish   | {"topic":"events:$bw:x"}         | ReservedTopic | mesh itself
            events:$bw:x | made      | {}                               | ReservedTopic | mesh itself
            events:a     | publish   | []                               | BadJson       | the payload is wrong
            events:a     | publish   | {"evnet":"x"}                    | BadJson       | evnet
            events:a     | publish   | {"wait":31}                      | BadField      | up to 30
            events:a     | publish   | {"confirm":"some"}               | BadField      | none, local, all
            events:a     | publish   | {"confirm_within":0}             | BadField      | 1 to 60
            events:a     | publish   | {"originating_node":"A B"}       | BadField      | originating_node
            events:a     | phx_reply | {}                               | BadJson       | reserved for the protocol
        "#;
        for [channel, event, json, reason, words] in rows(cases) {
            let refusal = of(channel, event, json).unwrap_err();
            assert_eq!(
                format!("{:?}", refusal.reason()),
                reason,
                "{channel} {event} {json}: {}",
                refusal.words()
            );
            assert!(
                refusal.words().contains(words),
                "{channel} {event} {json}: {}",
                refusal.words()
            );
        }
    }
}
