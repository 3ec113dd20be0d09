//! Publishes several messages together.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Waker;
use std::time::Duration;

use bellwether_message::{Draft, Envelope, Headers, Instance, Timestamp, check_payload_size};

use super::state::State;
use super::{Broker, Exchange, PublishError};
use crate::counters::DropReason;
use crate::signal::Signal;
use crate::spool::Publisher;

/// The readers of messages that were [published together](Broker::publish_many). They are woken when this is dropped, and
/// nobody else wakes them meanwhile, so keep it only while more is published at once. A reader that is woken after each part
/// contends for the lock of the next part, and sends small packets.
#[derive(Debug, Default)]
pub struct Wakeups {
    pub(super) wakers: Vec<Waker>,
    pub(super) raised: Vec<Arc<Signal>>,
}

impl Drop for Wakeups {
    fn drop(&mut self) {
        self.wakers.drain(..).for_each(Waker::wake);
        self.raised.iter().for_each(|signal| signal.notify());
    }
}

impl Broker {
    /// Publishes one message for each payload, in order. Everything but the payload is taken from `draft`; an
    /// idempotency key has no effect. Stops at the first payload that is refused: earlier messages are published, and
    /// no further payload is taken. Returns the seqs of the published messages, and the reason for the refusal. A spool
    /// refuses all of them or none, before any is taken.
    ///
    /// The messages share the lock of the instance, a reading of the clock, and the `wakeups` of their readers.
    /// `payloads` is read under that lock. So pass a few dozen small ones or a few large ones, and do not use the broker
    /// to produce them.
    pub fn publish_many<'a>(
        &self,
        publisher: Publisher,
        instance: Instance,
        draft: &Draft,
        mut payloads: impl Iterator<Item = &'a [u8]>,
        wakeups: &mut Wakeups,
    ) -> (Range<u64>, Result<(), PublishError>) {
        let exchange = self.exchange(instance);
        let append = |state: &mut State, limit, times| {
            draft.check(usize::MAX)?;
            let topic = state.routes.find(draft.topic.as_str().as_bytes());
            exchange.admit(state, topic, publisher)?;
            payloads.try_for_each(|payload| state.append((draft, payload), limit, times))
        };
        let deliver = |state: &mut State, seqs, wake: &mut _| {
            exchange.deliver_all(state, publisher, draft.topic.as_str(), seqs, wake)
        };
        let (seqs, outcome) = exchange.publish_together(append, deliver, self.now(), wakeups);
        if outcome.is_err() {
            exchange.counters.dropped(DropReason::Refused).add(1);
        }
        (seqs, outcome)
    }

    /// Publishes messages that were [appended](Publisher::Appended) to a stream as new messages, together as in [`publish_many`](Self::publish_many).
    /// `change_headers` is called for each, under the lock of the instance. Returns only the seqs: the caller
    /// [publishes](Self::publish) the remaining messages one by one, which reports and counts a refusal.
    #[doc(hidden)]
    pub fn publish_each(
        &self,
        instance: Instance,
        messages: &[&Envelope],
        mut change_headers: impl FnMut(&Envelope, &mut Headers),
    ) -> Range<u64> {
        let Some(mut draft) = messages.first().map(|first| first.to_draft()) else {
            return 0..0;
        };
        let exchange = self.exchange(instance);
        let append = |state: &mut State, limit, times| {
            messages.iter().try_for_each(|message| {
                message.copy_head_to(&mut draft);
                change_headers(message, &mut draft.headers);
                let topic = state.routes.find(message.topic().as_bytes());
                exchange.admit(state, topic, Publisher::Appended)?;
                // The head has been checked when the message was first published or received.
                state.append((&draft, message.payload()), limit, times)
            })
        };
        let deliver = |state: &mut State, seqs: Range<u64>, wake: &mut _| {
            let mut envelopes = Vec::with_capacity(messages.len());
            envelopes.extend(state.backlog.envelopes_from(seqs.start));
            envelopes
                .into_iter()
                .zip(messages)
                .fold(false, |has_left, (envelope, message)| {
                    let topic = state.routes.find(message.topic().as_bytes());
                    has_left
                        | exchange.deliver_own(
                            state,
                            Publisher::Appended,
                            topic,
                            (envelope.seq(), Some(envelope)),
                            wake,
                        )
                })
        };
        exchange
            .publish_together(append, deliver, self.now(), &mut Wakeups::default())
            .0
    }
}

impl Exchange {
    /// `append` adds messages to the backlog, and gets the limit of a payload. `deliver` gets their seqs, and returns the
    /// result of [`deliver_own`](Self::deliver_own).
    fn publish_together(
        &self,
        append: impl FnOnce(&mut State, usize, (Duration, Timestamp)) -> Result<(), PublishError>,
        deliver: impl FnOnce(&mut State, Range<u64>, &mut Vec<Waker>) -> bool,
        now: Duration,
        wakeups: &mut Wakeups,
    ) -> (Range<u64>, Result<(), PublishError>) {
        let max_payload = self.max_payload_bytes.load(Ordering::Relaxed);
        let (seqs, outcome, has_left) = {
            let mut locked = self.lock();
            let state = &mut *locked;
            // Read here, so that the times of the feed rise.
            let times = (now, (self.clock)());
            let first = state.backlog.head() + 1;
            let outcome = append(state, max_payload, times);
            let seqs = first..state.backlog.head() + 1;
            let has_left = !seqs.is_empty() && deliver(state, seqs.clone(), &mut wakeups.wakers);
            state.open_run.finish(&self.spools, self.instance);
            state.backlog.enforce_bounds(&state.settings);
            self.counters.published.add_locked(seqs.end - seqs.start);
            wakeups.raised.extend(state.raise_signals());
            (seqs, outcome, has_left)
        };
        if has_left {
            self.interest.announce();
        }
        (seqs, outcome)
    }

    /// [Delivers](Self::deliver_own) the newest messages. They are read only now, so that they are signed side by side,
    /// and the subscriptions share the memory of the backlog.
    fn deliver_all(
        &self,
        state: &mut State,
        publisher: Publisher,
        topic: &str,
        seqs: Range<u64>,
        wake: &mut Vec<Waker>,
    ) -> bool {
        let topic = state.routes.find(topic.as_bytes());
        let mut envelopes = Vec::new();
        let route = state.routes.route(topic, 0);
        if !route.is_empty() || route.spools.is_some() {
            envelopes.reserve_exact((seqs.end - seqs.start) as usize);
            envelopes.extend(state.backlog.envelopes_from(seqs.start));
        }
        let mut envelopes = envelopes.into_iter();
        seqs.fold(false, |has_left, seq| {
            has_left | self.deliver_own(state, publisher, topic, (seq, envelopes.next()), wake)
        })
    }
}

impl State {
    /// Seals and retains the next message of the feed.
    fn append(
        &mut self,
        (draft, payload): (&Draft, &[u8]),
        limit: usize,
        times: (Duration, Timestamp),
    ) -> Result<(), PublishError> {
        check_payload_size(payload, limit)?;
        self.check_open()?;
        let appended = self.backlog.publish_with_others(&self.sealer, (draft, payload), times);
        appended.map(drop).map_err(|source| PublishError::Seal { source })
    }
}
