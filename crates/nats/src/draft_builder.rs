//! Converts a client's messages to drafts.

use std::borrow::Cow;
use std::collections::HashMap;
use std::num::NonZeroU16;
use std::time::Duration;

use bellwether::event_types::NEWEST;
use bellwether::messages::{ContentType, DEFAULT_EVENT, EXPIRES_AT};
use bellwether::publishing::Attempt;
use bellwether::streams::APPENDED_AS;
use bellwether::{Draft, Headers, Instance, Node, NodeId, Timestamp, Topic};
use bellwether_message::LONG_SUBJECT;
use bellwether_text::quantity;

use crate::headers::{self, CONTENT_TYPE, Line, STATUS, TTL};
use crate::long_subject::MAX_SUBJECT_BYTES;
use crate::operation::Publish;
use crate::subject::{Naming, SubjectError};

/// Subjects whose topics are cached per client. When full, the cache is cleared.
const MAX_CACHED_TOPICS: usize = 1024;
/// A payload buffer with more capacity than this is released when a smaller payload follows.
const MAX_KEPT_BYTES: usize = 256 * 1024;
/// Shortest time to live that a NATS server accepts.
const SHORTEST_TTL: Duration = Duration::from_secs(1);

/// Why the mesh does not carry a message.
pub(crate) type Refusal = Cow<'static, str>;

/// Converts the messages of one client to drafts, reusing the memory of one draft.
#[derive(Debug)]
pub(crate) struct DraftBuilder {
    draft: Draft,
    topics: HashMap<Box<[u8]>, (Instance, Topic), foldhash::fast::RandomState>,
    /// The subject and instance that the draft has now.
    last: (Vec<u8>, Option<Instance>),
    /// Version of the policy that permits to publish on the last subject; 0: not checked yet.
    pub(crate) permitted_by: u64,
    /// What is published instead of the payload of the prepared message.
    pub(crate) changed_payload: Option<Vec<u8>>,
    is_plain: bool,
    /// Whether the last subject is [too long for a topic](crate::long_subject).
    pub(crate) is_long: bool,
    naming: Naming,
}

impl DraftBuilder {
    pub(crate) fn new(naming: Naming) -> Option<Self> {
        Some(Self {
            draft: Draft::new(Topic::new("$nats").ok()?, DEFAULT_EVENT),
            topics: HashMap::default(),
            last: (Vec::new(), None),
            permitted_by: 0,
            changed_payload: None,
            is_plain: false,
            is_long: false,
            naming,
        })
    }

    /// Prepares the draft of a message, all but its payload, and returns its instance.
    ///
    /// # Errors
    /// [`Refusal`] if the subject, the reply subject or the headers are invalid.
    pub(crate) fn prepare(&mut self, message: &Publish<'_>) -> Result<Instance, Refusal> {
        let instance = self.set_topic(message.subject).map_err(|err| err.to_string())?;
        let mut address = self.draft.reply_to.take().unwrap_or_default();
        if !self.is_plain {
            self.reset();
        }
        self.draft.schema_version = NEWEST;
        self.is_plain = message.reply.is_none() && message.headers.is_none() && !self.is_long;
        if self.is_long {
            self.add_header(LONG_SUBJECT, &String::from_utf8_lossy(message.subject))?;
        }
        if let Some(reply) = message.reply {
            address.clear();
            let written = self.naming.write_address(reply, &mut address);
            written.map_err(|err| format!("reply subject: {err}"))?;
            self.draft.reply_to = Some(address);
        }
        // Some clients send a block of no bytes for headers that are empty.
        if let Some(block) = message.headers.filter(|block| !block.is_empty()) {
            self.read_headers(block)?;
        }
        Ok(instance)
    }

    /// The instance of the last message, if this version of the policy permits to publish on its subject, and it had
    /// nothing but a small payload. Then further messages like it can be published by [`repeat`](Self::repeat).
    pub(crate) fn repeatable(&self, policy: u64) -> Option<Instance> {
        let is_small = self.draft.payload.capacity() <= MAX_KEPT_BYTES;
        let is_repeatable = self.is_plain && is_small && self.permitted_by == policy;
        self.last.1.filter(|_| is_repeatable)
    }

    /// The subject of the last message, and its draft, in which only the payload has to be replaced.
    pub(crate) fn repeat(&mut self) -> (&[u8], &mut Draft) {
        self.draft.schema_version = NEWEST;
        (&self.last.0, &mut self.draft)
    }

    /// Gives the prepared draft a schema version if it names none, so that the node need not copy it for that.
    pub(crate) fn name_version(&mut self, node: &Node, instance: Instance) {
        node.event_types().name_version(instance, &mut self.draft);
    }

    /// The draft as it was prepared or completed last.
    pub(crate) fn draft(&self) -> &Draft {
        &self.draft
    }

    /// The topic of the prepared draft.
    pub(crate) fn topic(&self) -> &Topic {
        &self.draft.topic
    }

    /// Whether the content type of the prepared draft is JSON.
    pub(crate) fn is_json(&self) -> bool {
        self.draft.content_type.is_json()
    }

    /// Whether a message with the key of the prepared draft was published on its topic before.
    pub(crate) fn is_published(&self, node: &Node, instance: Instance) -> bool {
        let before = node
            .internals()
            .published_before(instance, &self.draft, Attempt::default());
        before.is_ok_and(|message| message.is_some())
    }

    /// The prepared draft, with the payload.
    pub(crate) fn complete(&mut self, payload: &[u8]) -> &Draft {
        let payload = self.changed_payload.as_deref().unwrap_or(payload);
        if self.draft.payload.capacity() > MAX_KEPT_BYTES && payload.len() < MAX_KEPT_BYTES {
            self.draft.payload = Vec::new();
        }
        self.draft.payload.clear();
        self.draft.payload.extend_from_slice(payload);
        &self.draft
    }

    fn set_topic(&mut self, subject: &[u8]) -> Result<Instance, SubjectError> {
        if let (last, Some(instance)) = &self.last
            && last == subject
        {
            return Ok(*instance);
        }
        let place = match self.topics.get(subject) {
            Some(cached) => Ok(cached.clone()),
            None => self.naming.place_of(subject).inspect(|parsed| {
                if self.topics.len() >= MAX_CACHED_TOPICS {
                    self.topics.clear();
                }
                self.topics.insert(subject.into(), parsed.clone());
            }),
        };
        let is_long = place.is_err();
        let (instance, topic) = match place {
            Err(SubjectError::TooLong) if subject.len() > MAX_SUBJECT_BYTES => Err(SubjectError::TooLongForStream),
            Err(err @ SubjectError::TooLong) => Ok((Instance::Events, self.naming.long_topic(subject).ok_or(err)?)),
            place => place,
        }?;
        self.is_long = is_long;
        self.draft.topic = topic;
        self.permitted_by = 0;
        self.last.0.clear();
        self.last.0.extend_from_slice(subject);
        self.last.1 = Some(instance);
        Ok(instance)
    }

    fn reset(&mut self) {
        self.draft.event = Cow::Borrowed(DEFAULT_EVENT);
        self.draft.content_type = ContentType::Bytes;
        self.draft.headers = Headers::default();
        self.draft.originating_node = None;
        (self.draft.correlation_id, self.draft.causation_id) = (None, None);
    }

    fn read_headers(&mut self, block: &[u8]) -> Result<(), Refusal> {
        let lines = headers::parse(block)?;
        if lines.is_empty() {
            self.add_header(STATUS, "")?;
        }
        let types = lines.iter().filter(|line| line.is_named(CONTENT_TYPE)).count();
        for line in lines {
            let (name, value) = match line {
                Line::Status(status) => (STATUS, status),
                Line::Header(name, value) => (name, value),
            };
            if let Some(own) = headers::own_name(name) {
                self.read_own_header(own, value)?;
                continue;
            }
            // With it, streams would take the message for one that they have already.
            if line.is_named(APPENDED_AS) {
                continue;
            }
            if line.is_named(CONTENT_TYPE) && !value.is_empty() && self.draft.content_type == ContentType::Bytes {
                self.draft.content_type = ContentType::from_name(value);
                // The field alone is enough if the same header can be written from it.
                if types == 1 && name == CONTENT_TYPE && self.draft.content_type != ContentType::Bytes {
                    continue;
                }
            }
            self.add_header(name, value)?;
            if line.is_named(TTL) {
                self.set_ttl(value.trim())?;
            }
        }
        Ok(())
    }

    /// Sets how long workers may take the message: seconds, a duration in Go's format, or `never`.
    fn set_ttl(&mut self, ttl: &str) -> Result<(), Refusal> {
        if ttl == "never" {
            return Ok(());
        }
        let time = quantity::seconds(ttl).filter(|time| *time >= SHORTEST_TTL);
        let time = time.ok_or("Nats-TTL must be at least one second, such as 90, 1m30s, or never")?;
        self.add_header(EXPIRES_AT, &Timestamp::now().after(time).to_string())
    }

    fn add_header(&mut self, name: &str, value: &str) -> Result<(), Refusal> {
        let added = self.draft.headers.push(name, value);
        added.map_err(|err| Cow::Owned(err.to_string()))
    }

    /// Takes over the headers with our names that a publisher may set. Other headers with our names are ignored: the
    /// delivering node writes them.
    fn read_own_header(&mut self, name: &str, value: &str) -> Result<(), Refusal> {
        let value = value.trim();
        if name.eq_ignore_ascii_case("Event") {
            self.draft.event = Cow::Owned(value.to_owned());
        } else if name.eq_ignore_ascii_case("Originating-Node") {
            let node = NodeId::new(value).map_err(|err| format!("Bellwether-Originating-Node: {err}"))?;
            self.draft.originating_node = Some(node);
        } else if name.eq_ignore_ascii_case("Correlation-Id") {
            self.draft.correlation_id = Some(value.to_owned());
        } else if name.eq_ignore_ascii_case("Causation-Id") {
            self.draft.causation_id = Some(value.to_owned());
        } else if name.eq_ignore_ascii_case("Schema-Version") {
            let version = value.parse().map(NonZeroU16::get);
            self.draft.schema_version =
                version.or(Err("Bellwether-Schema-Version must be a number from 1 to 65535"))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message<'a>(subject: &'a str, reply: Option<&'a str>, headers: Option<&'a str>) -> Publish<'a> {
        Publish {
            subject: subject.as_bytes(),
            reply: reply.map(str::as_bytes),
            headers: headers.map(str::as_bytes),
            payload: b"",
        }
    }

    #[test]
    fn known_headers_set_draft_fields_and_others_are_kept() {
        let mut drafts = DraftBuilder::new(Naming::Instances).unwrap();
        let block = "NATS/1.0 503\r\nBellwether-Event: critical_alert\r\nbellwether-originating-node: b\r\nContent-Type: \
                     text/plain\r\nBellwether-Correlation-Id: c1\r\nBellwether-Reporting-Node: forged\r\nX: 1\r\nX: 2\r\n\r\n";
        let instance = drafts
            .prepare(&message("alerts.a", Some("_INBOX.x"), Some(block)))
            .unwrap();
        let draft = drafts.complete(b"");
        assert_eq!((instance, draft.topic.as_str()), (Instance::Alerts, "a"));
        assert_eq!(
            (&*draft.event, &draft.content_type),
            ("critical_alert", &ContentType::Text)
        );
        assert_eq!(draft.originating_node.as_ref().unwrap().as_str(), "b");
        assert_eq!(draft.correlation_id.as_deref(), Some("c1"));
        assert_eq!(draft.reply_to.as_deref(), Some("events/$nats:_INBOX:x"));
        let carried: Vec<_> = draft.headers.view().iter().collect();
        assert_eq!(carried, [("NATS/1.0", "503"), ("X", "1"), ("X", "2")]);
    }

    #[test]
    fn a_draft_keeps_nothing_of_the_previous_message() {
        let mut drafts = DraftBuilder::new(Naming::Instances).unwrap();
        let block = "NATS/1.0\r\nBellwether-Event: e\r\nContent-Type: a/b\r\nX: 1\r\n\r\n";
        drafts.prepare(&message("a", Some("r"), Some(block))).unwrap();
        drafts.complete(b"first");
        assert!(drafts.prepare(&message("b", Some("*"), None)).is_err());
        let instance = drafts.prepare(&message("b", None, None)).unwrap();
        let draft = drafts.complete(b"");
        assert_eq!(
            (instance, draft.topic.as_str(), &*draft.event),
            (Instance::Events, "$nats:b", DEFAULT_EVENT)
        );
        assert!(draft.headers.is_empty() && draft.reply_to.is_none());
        assert_eq!(draft.content_type, ContentType::Bytes);
        assert_eq!(draft.payload, b"");
        drafts.prepare(&message("a", None, None)).unwrap();
        assert_eq!(drafts.topic().as_str(), "$nats:a");
    }

    #[test]
    fn invalid_subjects_and_headers_are_refused_with_a_reason() {
        let mut drafts = DraftBuilder::new(Naming::Instances).unwrap();
        let long = format!("NATS/1.0\r\nX: {}\r\n\r\n", "x".repeat(4100));
        for (subject, headers, reason) in [
            ("a.*", None, "Invalid Publish Subject"),
            ("events.user:1", None, "below `events`"),
            ("a", Some("x"), "NATS/1.0"),
            ("a", Some("NATS/1.0\r\na b: 1\r\n\r\n"), "the name of a header"),
            ("a", Some("NATS/1.0\r\na: b\rc\r\n\r\n"), "control character"),
            ("a", Some("NATS/1.0\r\nNats-TTL: 500ms\r\n\r\n"), "at least one second"),
            ("a", Some("NATS/1.0\r\nNats-TTL: soon\r\n\r\n"), "1m30s, or never"),
            (
                "a",
                Some("NATS/1.0\r\nBellwether-Originating-Node: B!\r\n\r\n"),
                "Originating-Node",
            ),
            ("a", Some(&*long), "4105 bytes"),
        ] {
            let refusal = drafts.prepare(&message(subject, None, headers)).unwrap_err();
            assert!(refusal.contains(reason), "{subject}: {refusal}");
        }
    }

    #[test]
    fn a_time_to_live_sets_when_the_message_expires() {
        let mut drafts = DraftBuilder::new(Naming::Instances).unwrap();
        for (ttl, ms) in [("90", Some(90_000)), ("1m30s", Some(90_000)), ("never", None)] {
            let before = Timestamp::now().as_millis();
            let block = format!("NATS/1.0\r\nNats-Msg-Id: 7\r\nNats-TTL: {ttl}\r\n\r\n");
            drafts.prepare(&message("a", None, Some(&block))).unwrap();
            let headers = drafts.complete(b"").headers.view();
            let expires_in = headers.expires_at().map(|at| at.as_millis() - before);
            assert_eq!(expires_in.is_some(), ms.is_some(), "{ttl}");
            assert!(expires_in >= ms, "{ttl}: {expires_in:?}");
            assert_eq!(
                (headers.get("Nats-TTL"), headers.idempotency_key()),
                (Some(ttl), Some("7"))
            );
        }
    }

    #[test]
    fn a_content_type_is_kept_as_it_was_sent() {
        let mut drafts = DraftBuilder::new(Naming::Instances).unwrap();
        for (sent, kind, carried) in [
            ("Content-Type: text/csv", "text/csv", ""),
            ("content-type: text/plain", "text/plain", "content-type: text/plain\r\n"),
            (
                "Content-Type: application/octet-stream",
                "application/octet-stream",
                "Content-Type: application/octet-stream\r\n",
            ),
            (
                "Content-Type: a/b\r\nContent-Type: c/d",
                "a/b",
                "Content-Type: a/b\r\nContent-Type: c/d\r\n",
            ),
        ] {
            let block = format!("NATS/1.0\r\n{sent}\r\n\r\n");
            drafts.prepare(&message("a", None, Some(&block))).unwrap();
            let draft = drafts.complete(b"");
            assert_eq!(
                (draft.content_type.name(), draft.headers.view().as_str()),
                (kind, carried)
            );
        }
    }

    #[test]
    fn more_subjects_than_the_cache_holds_still_work() {
        let mut drafts = DraftBuilder::new(Naming::Instances).unwrap();
        for _ in 0..2 {
            for number in 0..MAX_CACHED_TOPICS + 10 {
                let subject = format!("s.{number}");
                drafts.prepare(&message(&subject, None, None)).unwrap();
                assert_eq!(drafts.topic().as_str(), format!("$nats:s:{number}"));
            }
        }
    }
}
