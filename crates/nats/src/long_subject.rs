//! Subjects that are too long for a topic, such as long keys and the names of objects. Only streams take them.
//!
//! The topic of such a message has digests in place of some tokens, and a header has the subject. As much as possible
//! stays as it is, so that filters with wildcards still match: first, tokens of over 64 bytes are replaced, from the last
//! one on. If that is not enough, the tokens at the end become one digest together. Streams store these topics, so the rule
//! must not change.

use std::borrow::Cow;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bellwether::{Envelope, Topic};
use bellwether_message::{LONG_SUBJECT, MAX_TOPIC_BYTES, MAX_TOPIC_LEVELS};
use sha2::{Digest, Sha256};

use crate::subject::level_of;
use crate::token::write_nats_token;

/// Maximum length of a subject in bytes. It takes that much of the 4 KiB of a message's headers.
pub(crate) const MAX_SUBJECT_BYTES: usize = 2048;
/// Begins a level that is a digest. The level of a token never does: its `%` would be encoded.
const MARK: &str = "%%";
/// Length of such a level, with 128 bits.
const DIGEST_BYTES: usize = MARK.len() + 22;
/// Tokens of up to this many bytes, such as the names of buckets, are not replaced one by one.
const KEPT_BYTES: usize = 64;

/// The topic of a subject that names no instance and is too long. `None` if a token is invalid or a wildcard.
pub(crate) fn topic_of(subject: &str) -> Option<Topic> {
    let tokens = subject.split('.').map(|token| level_of(token, true));
    let mut levels: Vec<Cow<'_, str>> = [Some(Topic::NATS.into())]
        .into_iter()
        .chain(tokens)
        .collect::<Option<_>>()?;
    let mut bytes = levels.iter().map(|level| level.len() + 1).sum::<usize>() - 1;
    for level in levels.iter_mut().rev().filter(|level| level.len() > KEPT_BYTES) {
        if bytes > MAX_TOPIC_BYTES {
            bytes -= level.len() - DIGEST_BYTES;
            *level = digest(level).into();
        }
    }
    if bytes > MAX_TOPIC_BYTES || levels.len() > MAX_TOPIC_LEVELS {
        let mut bytes = DIGEST_BYTES;
        let fitting = levels.iter().take(MAX_TOPIC_LEVELS - 1).take_while(|level| {
            bytes += level.len() + 1;
            bytes <= MAX_TOPIC_BYTES
        });
        let rest = levels.split_off(fitting.count());
        levels.push(digest(&rest.join(":")).into());
    }
    Topic::new(&levels.join(":")).ok()
}

fn digest(text: &str) -> String {
    let digest = Sha256::digest(text);
    format!("{MARK}{}", URL_SAFE_NO_PAD.encode(digest.get(..16).unwrap_or_default()))
}

/// Whether a topic stands for a long subject.
pub(crate) fn is_shortened(topic: &str) -> bool {
    topic.starts_with(Topic::NATS) && topic.split(':').any(|level| level.starts_with(MARK))
}

/// Writes the subject of a message on a [shortened](is_shortened) topic. If it lacks the right header, as a marker does, the
/// subject has the digests.
pub(crate) fn write_subject(message: &Envelope, topic: &str, out: &mut Vec<u8>) -> bool {
    let head = message.head();
    let is_its_own = |subject: &&str| topic_of(subject).is_some_and(|own| own.as_str() == topic);
    if let Some(subject) = head.headers().values(LONG_SUBJECT).find(is_its_own) {
        out.extend_from_slice(subject.as_bytes());
        return true;
    }
    let is_digest = |level: &str| {
        let digest = level.strip_prefix(MARK).filter(|_| level.len() == DIGEST_BYTES);
        digest.is_some_and(|digest| URL_SAFE_NO_PAD.decode(digest).is_ok())
    };
    topic.split(':').skip(1).enumerate().all(|(at, level)| {
        out.extend((at > 0).then_some(b'.'));
        if is_digest(level) {
            out.extend_from_slice(level.as_bytes());
        }
        is_digest(level) || write_nats_token(level, out)
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_topic_keeps_all_tokens_that_it_can() {
        let (long, middle) = ("k".repeat(300), "m".repeat(100));
        let topic = |subject: String| topic_of(&subject).unwrap().to_string();
        let expected = format!("$nats:$KV:cfg:{middle}:%%F7FtjvSUBg_vo2pqQVZ7jA:end");
        assert_eq!(topic(format!("$KV.cfg.{middle}.{long}.end")), expected);
        let expected = format!("$nats{}:{}", ":a".repeat(14), digest("a:a:a"));
        assert_eq!(topic(["a"; 17].join(".")), expected);
        assert_eq!(topic_of(&format!("{long}.*")), None);
    }

    proptest! {
        #[test]
        fn different_subjects_get_different_topics(
            tokens in prop::collection::vec("[ab%:]{1,4}|[ab]{60,70}|a{230,250}", 1..24),
            changed in any::<prop::sample::Index>(),
        ) {
            let mut others = tokens.clone();
            changed.get_mut(&mut others).push('c');
            let [one, other] = [tokens, others].map(|tokens| topic_of(&tokens.join(".")));
            prop_assert!(one.is_some() && other.is_some());
            prop_assert_ne!(one, other);
        }
    }
}
