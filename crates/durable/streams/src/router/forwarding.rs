//! A node that is not the home passes appends on in their order, all that wait together. If the link breaks, it sends them
//! again: each request has an idempotency key, so nothing is appended twice.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bellwether_lock::Mutex;
use bellwether_mesh::NoAnswer;
use bellwether_message::{Absorbed, Batch, BatchBuilder, Envelope, Sealer};
use tokio::time::{Instant, timeout};

use super::Router;
use crate::log::Waiting;
use crate::questions::{self, AppendHead, Outcomes, Question, Refused, frame, unframe};
use crate::requests::{Append, AppendError, ReadStream};
use crate::rules::rewriting::{MAX_FORWARDED, forwarded_key};
use crate::rules::{Definition, Expect, StreamId};

/// Appends are passed on together up to this size in bytes. One that is larger is sent alone.
const TOGETHER_BYTES: usize = 4 * 1024 * 1024;

/// Longest wait for the messages that show who has used a key first. After it, appends count as the first with their keys.
const COMPARE_WITHIN: Duration = Duration::from_secs(2);

/// For each stream, the number of the last message that a forwarded append has added.
#[derive(Debug, Default)]
pub(super) struct LastForwarded(Mutex<BTreeMap<StreamId, u64>>);

impl LastForwarded {
    fn of(&self, id: StreamId) -> u64 {
        self.0.lock().get(&id).copied().unwrap_or(0)
    }

    fn note(&self, id: StreamId, outcomes: &Outcomes, exists: impl Fn(StreamId) -> bool) {
        let Some(newest) = outcomes.iter().flatten().rfind(|appended| !appended.is_repeated) else {
            return;
        };
        let mut all = self.0.lock();
        // Deleted streams are dropped whenever the list has doubled.
        if all.insert(id, newest.last).is_none() && all.len().is_power_of_two() {
            all.retain(|id, _| exists(*id));
        }
    }
}

/// What is known of appends that their home has not answered.
#[derive(Debug, Clone, Copy)]
enum Unanswered {
    NotSent,
    MayHaveArrived,
}

/// Takes the first appends of a queue, as many as are forwarded together.
pub(super) fn take_together(queue: &mut VecDeque<Waiting>) -> Vec<Waiting> {
    let (mut taken, mut bytes, mut messages) = (Vec::new(), 0, 0);
    while let Some(next) = queue.front()
        && (taken.is_empty() || bytes + next.bytes <= TOGETHER_BYTES)
        && messages + next.append.messages.len() <= MAX_FORWARDED
    {
        bytes += next.bytes;
        messages += next.append.messages.len();
        taken.extend(queue.pop_front());
    }
    taken
}

impl Router {
    /// Sends appends to the home until it has answered, and answers their senders.
    pub(super) async fn forward(self: &Arc<Self>, stream: &Definition, mut appends: Vec<Waiting>) {
        let Some(settings) = &stream.settings else { return };
        let had_keys = Vec::from_iter(appends.iter().map(|waiting| waiting.append.key.is_some()));
        // A request that was sent before without an idempotency key gets none now. The home would not know the new key,
        // and would append the messages a second time.
        for waiting in appends.iter_mut().filter(|waiting| waiting.append.first_sent.is_none()) {
            waiting.append.key.get_or_insert_with(|| self.next_key());
        }
        // Messages need no signature on a link.
        let sealer = Sealer::new("", None, self.node.broker.source().clone(), settings.instance);
        let (time, mut batch) = (self.node.broker.timestamp(), BatchBuilder::new(sealer.source().clone()));
        for ((draft, _), seq) in appends.iter().flat_map(|waiting| &waiting.append.messages).zip(1..) {
            let sealed = sealer.seal(Absorbed::default(), draft, seq, time, &mut batch);
            sealed.expect("a checked draft can be sealed");
        }
        let messages: Vec<Envelope> = batch.finish().iter().flat_map(Batch::envelopes).collect();
        let answer = self.send_appends(stream, &appends, &messages).await;
        let (name, home) = (
            &stream.name,
            &self.directory.home_of(stream.id).unwrap_or_else(|| stream.home.clone()),
        );
        match answer {
            Ok((mut outcomes, was_sent_again)) => {
                for (outcome, had_key) in outcomes.iter_mut().zip(had_keys) {
                    if let Ok(appended) = outcome {
                        // Without a key of its caller, only this node can have repeated the append.
                        appended.is_repeated &= had_key;
                    }
                }
                if was_sent_again {
                    Box::pin(self.unmark_own_repetitions(stream, &appends, &mut outcomes)).await;
                }
                self.last_forwarded
                    .note(stream.id, &outcomes, |id| self.directory.home_of(id).is_some());
                for (waiting, outcome) in appends.into_iter().zip(outcomes) {
                    let outcome = outcome.map_err(|refused| match refused {
                        Refused::WrongVersion(_) | Refused::WrongLast(..) if waiting.append.is_only_repetition => {
                            AppendError::NotRepeated
                        }
                        refused => refused.of_append(name, home),
                    });
                    // A caller that has gone needs no answer, here and below.
                    let _ = waiting.answer.send(outcome);
                }
            }
            Err(unanswered) => {
                for waiting in appends {
                    let _ = waiting.answer.send(Err(match unanswered {
                        Unanswered::MayHaveArrived => AppendError::HomeLost { home: home.clone() },
                        Unanswered::NotSent => self.directory.away(stream.id, home.clone()).into(),
                    }));
                }
            }
        }
    }

    /// The home also calls an append a duplicate if only this node has sent it twice. So it stays a duplicate only if something
    /// shows another request: the caller says so, the message is older, or it came from another node or with another payload.
    async fn unmark_own_repetitions(
        self: &Arc<Self>,
        stream: &Definition,
        appends: &[Waiting],
        outcomes: &mut Outcomes,
    ) {
        let last_before = self.last_forwarded.of(stream.id);
        let (mut seen, mut unmarked) = (BTreeSet::new(), BTreeMap::new());
        for (Waiting { append, .. }, outcome) in appends.iter().zip(outcomes) {
            // Of two appends with one key that were sent together, the second is a duplicate.
            if let Ok(appended) = outcome
                && seen.insert(appended.first)
                && appended.is_repeated
                && appended.first > last_before
                && append.first_sent.is_none()
                && !append.is_only_repetition
                && let Some((draft, _)) = append.messages.first()
            {
                appended.is_repeated = false;
                unmarked.insert(appended.first, (draft, appended));
            }
        }
        let comparing = async {
            while let Some(first) = unmarked.keys().next().copied() {
                let mut read = ReadStream::new([]);
                (read.after, read.max) = (first - 1, read.max.min(unmarked.len()));
                let Ok(page) = self.page_of((stream.id, &stream.name), &stream.home, &read).await else {
                    return;
                };
                for stored in page.messages {
                    if let Some((draft, appended)) = unmarked.remove(&stored.number) {
                        let origin = draft.originating_node.as_ref().unwrap_or(self.node.own());
                        appended.is_repeated = stored.envelope.originating_node() != origin.as_str()
                            || stored.envelope.payload()[..] != draft.payload[..];
                    }
                }
                // These messages have been removed since.
                unmarked.retain(|number, _| *number > page.through.max(first));
            }
        };
        let _ = timeout(COMPARE_WITHIN, comparing).await;
    }

    /// An idempotency key for an append without one.
    fn next_key(&self) -> String {
        let (random, next) = &self.keys;
        forwarded_key(*random, next.fetch_add(1, Ordering::Relaxed))
    }

    /// Returns the outcomes, and whether an earlier attempt may have arrived. While the home is away, tries again for some seconds.
    async fn send_appends(
        self: &Arc<Self>,
        stream: &Definition,
        appends: &[Waiting],
        messages: &[Envelope],
    ) -> Result<(Outcomes, bool), Unanswered> {
        let (first_sent, mut may_have_arrived, mut lost_at) = (Instant::now(), false, None);
        loop {
            let heads = appends.iter().map(|waiting| {
                let again = may_have_arrived.then(|| first_sent.elapsed());
                let earlier = waiting
                    .append
                    .first_sent
                    .map(|ago| ago.saturating_add(first_sent.elapsed()));
                AppendHead {
                    expect: conditions_of(&waiting.append),
                    key: waiting.append.key.clone(),
                    first_sent_ms: earlier.max(again).map(millis),
                    expect_last: waiting.append.expect_last,
                    expect_last_key: waiting.append.expect_last_key.clone(),
                    expect_newest: waiting.append.expect_newest.clone(),
                    max_age_ms: waiting.append.max_age.map(millis),
                }
            });
            let question = questions::Append(stream.id, heads.collect());
            let home = self.directory.home_of(stream.id).unwrap_or_else(|| stream.home.clone());
            let framed = frame(&Question::from(question), messages);
            let answer = self.send_unless_replaced(stream.id, &home, &framed).await;
            match answer.and_then(|answer| Ok(unframe::<Outcomes>(&answer.0).ok_or(NoAnswer::Refused)?.0)) {
                Ok(outcomes) if !outcomes.iter().any(|outcome| matches!(outcome, Err(Refused::Stopping))) => {
                    // With these errors the home could not check for duplicates, so the outcome is unknown.
                    let is_closed = |outcome: &_| match outcome {
                        Err(Refused::TooFewCopies(too_few)) => !too_few.may_be_stored,
                        other => matches!(
                            other,
                            Err(Refused::CopiesAway(..) | Refused::Lost | Refused::Storage(_))
                        ),
                    };
                    return match may_have_arrived && outcomes.iter().all(is_closed) {
                        true => Err(Unanswered::MayHaveArrived),
                        false => Ok((outcomes, may_have_arrived)),
                    };
                }
                // The home is stopping, so all appends are sent again. It may have stored those that have another
                // outcome than `Stopping`.
                Ok(outcomes) => {
                    may_have_arrived |= outcomes
                        .iter()
                        .any(|outcome| !matches!(outcome, Err(Refused::Stopping)));
                }
                Err(err) => may_have_arrived |= err == NoAnswer::Lost,
            }
            let patience = self.directory.patience(stream.id);
            if lost_at.get_or_insert_with(Instant::now).elapsed() >= patience || self.directory.is_stopping() {
                return Err(match may_have_arrived {
                    true => Unanswered::MayHaveArrived,
                    false => Unanswered::NotSent,
                });
            }
            self.pause(Some(stream.id), &home).await;
        }
    }
}

/// The conditions as they are sent. A question has no field for an append that counts only as a repetition, so such an append
/// gets a condition that no topic meets.
fn conditions_of(append: &Append) -> Vec<Expect> {
    let never = append.is_only_repetition.then_some(Expect::Number(u64::MAX));
    append
        .messages
        .iter()
        .map(|(_, expect)| never.unwrap_or(*expect))
        .collect()
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
