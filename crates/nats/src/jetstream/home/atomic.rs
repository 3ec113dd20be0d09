//! Atomic batches: messages wait in their connection until the last one commits them, and are appended all or none.

use std::time::Duration;

use bellwether::streams::{MAX_APPENDED, StreamName};

use super::publishing::{Prepared, Target};
use crate::headers::{self, Line};
use crate::jetstream::error::ApiError;
use crate::operation::Publish;

/// Open batches of a client, and their size in bytes together. Beyond that, messages are refused.
const MAX_OPEN: usize = 50;
const MAX_BYTES: usize = 16 * 1024 * 1024;
pub(super) const MAX_ID_BYTES: usize = 64;
/// A batch without a message for this long is abandoned.
pub(super) const ABANDONED_AFTER: Duration = Duration::from_secs(10);

/// The place of a message in its batch, as its headers name it.
#[derive(Debug)]
pub(crate) struct InBatch<'a> {
    pub(crate) id: &'a str,
    sequence: Option<&'a str>,
    /// `1`, or `eob` if the message itself is not stored.
    commit: Option<&'a str>,
}

impl<'a> InBatch<'a> {
    pub(crate) fn of(message: &Publish<'a>) -> Option<Self> {
        let lines = headers::parse(message.headers?).ok()?;
        let value = |name: &str| {
            lines.iter().find_map(|line| match line {
                Line::Header(_, value) if line.is_named(name) => Some(value.trim()),
                _ => None,
            })
        };
        lines.iter().any(|line| line.begins_with("Nats-Batch-")).then(|| Self {
            id: value("Nats-Batch-Id").unwrap_or_default(),
            sequence: value("Nats-Batch-Sequence"),
            commit: value("Nats-Batch-Commit"),
        })
    }
}

/// The batches of a client that are not committed.
#[derive(Debug, Default)]
pub(crate) struct AtomicBatches(Vec<Open>);

#[derive(Debug)]
struct Open {
    stream: StreamName,
    id: String,
    messages: Prepared,
    last_at: Duration,
}

impl AtomicBatches {
    /// Adds a message. Returns the batch and its number of messages if it is committed. An error abandons the batch.
    pub(crate) fn add(
        &mut self,
        target: &Target,
        place: &InBatch<'_>,
        message: Result<Prepared, ApiError>,
        now: Duration,
    ) -> Result<Option<(Prepared, u64)>, ApiError> {
        self.0.retain(|open| now.saturating_sub(open.last_at) < ABANDONED_AFTER);
        let at = self
            .0
            .iter()
            .position(|open| open.stream == target.name && open.id == place.id);
        let earlier = at.map(|at| self.0.swap_remove(at).messages);
        if !target.allows_atomic {
            return Err(ApiError::NO_ATOMIC);
        }
        if !(1..=MAX_ID_BYTES).contains(&place.id.len()) {
            return Err(ApiError::BATCH_ID);
        }
        let sequence = place.sequence.and_then(|sequence| sequence.parse::<usize>().ok());
        if sequence.ok_or(ApiError::NO_BATCH_SEQUENCE)? != earlier.as_ref().map_or(0, Prepared::count) + 1 {
            return Err(ApiError::INCOMPLETE_BATCH);
        }
        let messages = match (earlier, place.commit) {
            (earlier, Some("eob")) => earlier.ok_or(ApiError::INCOMPLETE_BATCH)?,
            (earlier, None | Some("1")) => join(earlier, message?)?,
            _ => return Err(ApiError::bad_request("Nats-Batch-Commit must be `1` or `eob`")),
        };
        let bytes: usize = self.0.iter().map(|open| open.messages.bytes).sum();
        if messages.count() > MAX_APPENDED || bytes + messages.bytes > MAX_BYTES || self.0.len() >= MAX_OPEN {
            return Err(ApiError::because(
                400,
                10199,
                format!(
                    "atomic publish batch is too large: a batch has at most {MAX_APPENDED} messages, and a connection {MAX_OPEN} open batches with {MAX_BYTES} bytes together"
                ),
            ));
        }
        if place.commit.is_some() {
            let count = messages.count() as u64;
            return Ok(Some((messages, count)));
        }
        self.0.push(Open {
            stream: target.name.clone(),
            id: place.id.to_owned(),
            messages,
            last_at: now,
        });
        Ok(None)
    }
}

fn join(earlier: Option<Prepared>, next: Prepared) -> Result<Prepared, ApiError> {
    let refused = |why: &str| {
        Err(ApiError::because(
            400,
            10177,
            format!("atomic publish unsupported header used: {why}"),
        ))
    };
    match earlier {
        _ if next.is_rollup() => refused("Nats-Rollup"),
        None => Ok(next),
        Some(_) if !next.can_follow() => {
            refused("only the first message can have Nats-Msg-Id, or a condition on other subjects than its own")
        }
        Some(mut messages) => {
            messages.extend(next);
            Ok(messages)
        }
    }
}
