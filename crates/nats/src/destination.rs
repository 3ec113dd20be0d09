//! The subject under which a subscription gets the messages on a topic, and whether it gets them at all.

use bellwether::{Envelope, Instance, Topic};
use bellwether_access::Caller;

use crate::subject::is_under;
use crate::subject_pattern::SubjectPattern;

/// Data that all messages on one topic share. Kept while messages on that topic follow.
#[derive(Debug, Default)]
pub(crate) struct Destination {
    instance: Option<Instance>,
    topic: String,
    /// Version of the policy by which it was determined.
    policy: u64,
    /// A blank, the subject, a blank and the sid.
    line: Vec<u8>,
    is_delivered: bool,
    /// Whether the permission depends on each message.
    is_checked_each: bool,
    names_instance: bool,
}

impl Destination {
    /// Whether a subscription delivers the message. Afterwards, [`line`](Self::line) is the line for its subject.
    pub(crate) fn admits(
        &mut self,
        envelope: &Envelope,
        (caller, policy): (&Caller, u64),
        (pattern, sid): (&SubjectPattern, &[u8]),
    ) -> bool {
        let (instance, topic) = (envelope.instance(), envelope.topic());
        if self.instance != Some(instance) || self.topic != topic || self.policy != policy {
            self.instance = Some(instance);
            self.topic.clear();
            self.topic.push_str(topic);
            self.policy = policy;
            self.is_checked_each = Caller::must_check_each(instance, topic) || caller.has_denials(instance);
            let is_permitted = self.is_checked_each || caller.may_receive(instance, topic);
            self.is_delivered = is_permitted && self.write_line(envelope, pattern, sid);
        }
        self.is_delivered && (!self.is_checked_each || caller.may_receive_message(envelope))
    }

    /// Writes the beginning of the `MSG` line. Returns false if the topic has no subject, or none that matches the
    /// pattern.
    fn write_line(&mut self, envelope: &Envelope, pattern: &SubjectPattern, sid: &[u8]) -> bool {
        self.names_instance = envelope.instance() != Instance::Events || !is_under(&self.topic, Topic::NATS);
        let mut subject = Vec::with_capacity(self.topic.len());
        let has_subject = pattern.naming().write_subject_of(envelope, &self.topic, &mut subject);
        if !has_subject || !pattern.admits(&self.topic, &subject) {
            return false;
        }
        self.line.clear();
        for part in [&b" "[..], pattern.prefix().as_bytes(), subject.as_slice(), b" ", sid] {
            self.line.extend_from_slice(part);
        }
        true
    }

    /// The part of a `MSG` line between its name and its sizes.
    pub(crate) fn line(&self) -> &[u8] {
        &self.line
    }

    /// Whether the subject names an instance.
    pub(crate) fn names_instance(&self) -> bool {
        self.names_instance
    }
}
