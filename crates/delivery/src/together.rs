//! Publishes messages that differ only in their payloads: checked once, and under one lock.

use std::ops::Range;

use bellwether::catalogue::spelling::canonical_topic;
use bellwether::publishing::{NumberedKeys, Publisher, Wakeups};
use bellwether::{Confirm, Instance, Node, look_alike_warning};
use bellwether_access::Session;
use bellwether_message::socket::MAX_RUN_MESSAGES;
use bellwether_message::{Epoch, Head, Timestamp};

use crate::assurance::Assurance;
use crate::publication::{Publication, check_head, check_json, check_json_depth, check_not_of_process};

/// The largest payload that is published together with others, in bytes. A larger one is signed before the lock is taken.
const MAX_PAYLOAD_BYTES: usize = 4 * 1024;

/// Messages that are like one [`Publication`], but for their payloads and keys.
#[derive(Debug)]
pub struct Alike<'a, P> {
    /// Their payloads, in order.
    pub payloads: P,
    /// Whether the content type was [detected](bellwether::messages::ContentType::detect) from each payload, so that JSON is known to be valid.
    pub is_detected: bool,
    /// Their idempotency keys, if they have any. The client has not sent these before.
    pub keys: Option<NumberedKeys<'a>>,
}

impl Publication {
    /// Publishes up to [`MAX_RUN_MESSAGES`] messages like this one at once, and returns their seqs. It stops at the first that may
    /// have to wait or be refused: [publish](Self::publish) that one by itself. Their answer has to wait for their spools.
    pub fn publish_together<'a>(
        &mut self,
        alike: Alike<'_, impl Iterator<Item = &'a [u8]>>,
        node: &Node,
        session: &Session,
        wakeups: &mut Wakeups,
    ) -> Range<u64> {
        let instance = self.instance;
        let most = MAX_PAYLOAD_BYTES
            .min(session.limits().payload_bytes)
            .min(node.max_payload_bytes(instance));
        let is_json = self.draft.content_type.is_json();
        let is_valid = |payload: &[u8]| match (is_json, alike.is_detected) {
            (false, _) => true,
            (true, true) => check_json_depth(payload).is_ok(),
            (true, false) => check_json(payload).is_ok(),
        };
        let mut payloads = alike.payloads.take(MAX_RUN_MESSAGES).peekable();
        let passes = payloads.peek().is_some_and(|first| first.len() <= most)
            && self.is_plain(node, session)
            && check_head(instance, &mut self.draft, node, session).is_ok()
            && check_not_of_process(node, instance, &self.draft.topic).is_ok()
            && self.has_room(node);
        if !passes {
            return 0..0;
        }
        // Checked before the lock is taken.
        let mut checked = [&[][..]; MAX_RUN_MESSAGES];
        let mut count = 0;
        for payload in payloads.take_while(|payload| payload.len() <= most && is_valid(payload)) {
            checked[count] = payload;
            count += 1;
        }
        let payloads = checked.into_iter().take(count);
        let draft = &mut self.draft;
        match alike.keys {
            Some(keys) => (node.internals()).publish_many_once(instance, draft, keys, payloads, wakeups),
            None => {
                (node.internals())
                    .publish_many(Publisher::Answered, instance, draft, payloads, wakeups)
                    .0
            }
        }
    }

    /// Whether two messages differ in nothing but their payloads, and the keys of their requests.
    pub fn is_like(&self, other: &Self) -> bool {
        let head = |of| Head::new(of, 0, Epoch(0), Timestamp::from_millis(0));
        let options = |of: &Assurance| Assurance {
            request_key: None,
            key: of.key.clone(),
            ..*of
        };
        self.instance == other.instance
            && head(&self.draft) == head(&other.draft)
            && options(&self.assurance) == options(&other.assurance)
    }

    /// Whether the node neither counts nor reads such messages, and their answers are only their ids.
    fn is_plain(&self, node: &Node, session: &Session) -> bool {
        let Self {
            instance,
            draft,
            assurance,
        } = self;
        let limits = session.limits();
        let is_counted = limits.messages_per_second.is_some() || limits.bytes_per_second.is_some();
        let has_conditions = assurance.confirm != Confirm::Local
            || assurance.key.is_some()
            || assurance.first_attempt.is_some()
            || assurance.ttl.is_some()
            || assurance.due.is_some();
        *instance == Instance::Events
            && !is_counted
            && !has_conditions
            && draft.headers.is_empty()
            && draft.reply_to.is_none()
            && session.user().is_none()
            // Unlike the check that follows, this counts no refusal.
            && session.caller().has_topic_permission(*instance, draft.topic.as_str())
            && !node.is_on_disk(*instance)
            && node.internals().mesh().is_none_or(|mesh| mesh.has_joined())
            && node.event_types().of(*instance, draft).is_none()
            && look_alike_warning(*instance, draft).is_none()
    }

    /// Whether a single message would be admitted without a wait.
    fn has_room(&self, node: &Node) -> bool {
        let topic = canonical_topic(self.instance, &self.draft.topic);
        match self.assurance.wait {
            Some(_) => node.internals().has_capacity(self.instance, topic.as_str()),
            None => !node.internals().is_held_by_spools(self.instance, topic.as_str()),
        }
    }
}
