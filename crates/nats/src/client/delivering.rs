//! Moves deliveries from the subscriptions of the client to its output buffer.

use std::task::{Context, Poll, ready};
use std::time::Duration;

use bellwether::Delivery;
use bellwether::subscriptions::GapCause;
use bellwether_delivery::Inserted;

use super::Client;
use crate::fault::{Fault, Quoted};
use crate::message_encoder::{HeaderChoice, MessageEncoder};
use crate::subscriptions::Subscriptions;

/// Bytes taken from one subscription before the others have their turn.
const TURN_BYTES: usize = 64 * 1024;
/// Output bytes of all subscriptions together before the socket has its turn.
const ROUND_BYTES: usize = 256 * 1024;
/// Longest wait for the answers to a client that is disconnected. Most wait for the disk.
const ANSWERED_WITHIN: Duration = Duration::from_secs(2);

/// The result of reading one subscription.
enum Taken {
    /// More may be ready.
    Some,
    /// The subscription has had its maximum.
    Maximum(u64),
    /// Nothing will follow.
    All,
}

impl Client {
    /// Ready when a subscription or a consumer has something for the client.
    pub(crate) fn poll_woken(&self, context: &mut Context<'_>) -> Poll<()> {
        // Without space for their output, they have to wait.
        let jetstream = self.jetstream.as_ref().filter(|_| !self.has_enough());
        let consumers = jetstream.map_or(Poll::Pending, |jetstream| jetstream.poll_woken(context));
        match self.subscriptions.parts.poll_woken(context) {
            Poll::Pending => consumers,
            ready @ Poll::Ready(()) => ready,
        }
    }

    /// Whether so much output is pending that the socket should have its turn before more deliveries are taken.
    pub(crate) fn has_enough(&self) -> bool {
        !self.output.has_room(ROUND_BYTES)
    }

    /// Moves deliveries from the subscriptions to the output buffer, up to a bound. Returns whether there were any.
    pub(crate) fn pump(&mut self) -> bool {
        let awaits_pulls = self.is_leaving && self.end_pulls();
        while self.is_leaving
            && !awaits_pulls
            && !self.awaits_answers()
            && !self.turn.is_over()
            && let Some(number) = self.subscriptions.next_to_end()
        {
            self.finish_subscription(number);
        }
        let until = self.output.bytes() + self.output.place().batch_bytes(ROUND_BYTES);
        let mut has_taken = false;
        while self.output.bytes() < until && !self.turn.is_over() {
            match self.take_deliveries() {
                None => {
                    self.is_closing |= self.is_leaving && self.subscriptions.is_empty();
                    break;
                }
                Some(Ok(())) => has_taken = true,
                Some(Err(fault)) => {
                    self.fail(fault);
                    break;
                }
            }
        }
        has_taken
    }

    /// Whether a client that the node is about to disconnect will soon get the answers to what it has sent. Otherwise it
    /// would publish those messages again at another node.
    fn awaits_answers(&self) -> bool {
        let is_awaited = self.jetstream.as_ref().is_some_and(|jetstream| jetstream.has_calls());
        is_awaited && self.server.now().saturating_sub(self.input_at) < ANSWERED_WITHIN
    }

    /// Takes deliveries from the subscription whose turn it is. `None`: no subscription has any.
    fn take_deliveries(&mut self) -> Option<Result<(), Fault>> {
        let session = self.session.as_ref().filter(|_| self.subscriptions.parts.has_woken())?;
        self.rights.refresh(session);
        let rights = (session.caller(), self.rights.version);
        let limit = self.rights.limits.queued_bytes;
        let node = self.server.node.id();
        let choice = self.header_choice();
        if self.output.is_empty() {
            self.progress_at = self.server.now();
        }
        let until = self.output.bytes() + self.output.place().batch_bytes(TURN_BYTES);
        let Subscriptions { entries, parts, .. } = &mut self.subscriptions;
        let (key, taken) = parts.next(|part, context| {
            let Some(entry) = entries.get_mut(&part.entry) else {
                return Poll::Pending;
            };
            while part.has_taken() || (!self.turn.is_over() && self.output.bytes() < until) {
                let (max_bytes, pool) = (until.saturating_sub(self.output.bytes()), self.output.place().pool());
                let Some((delivery, destination)) = ready!(part.poll_next(context, pool, max_bytes)) else {
                    return Poll::Ready(Ok(Taken::All));
                };
                let is_written = match delivery {
                    Delivery::Message(envelope) => {
                        self.turn.count(envelope.payload().len());
                        let is_own = !self.options.echo
                            && envelope.source().node == *node
                            && self.own_messages.contains(envelope.instance(), envelope.seq());
                        let is_wanted = !is_own && destination.admits(envelope, rights, (&entry.pattern, &*entry.sid));
                        if is_wanted {
                            let encoder = &mut self.encoder;
                            self.output.add(|out| encoder.write(destination, envelope, choice, out));
                        }
                        is_wanted
                    }
                    Delivery::Gap(gap) => {
                        if gap.cause == GapCause::SlowSubscriber {
                            self.server.node.internals().client_memory().lost.add(gap.count);
                            let line = self.dropped.count(gap.count).and_then(|all| Fault::Dropped(all).line());
                            self.output.tail().extend(line.unwrap_or_default().as_bytes());
                        }
                        if let Some(lost) = self.server.lost_messages.count(gap.count) {
                            let subject = Quoted::new(entry.pattern.as_str().as_bytes());
                            tracing::warn!(
                                client = self.options.name(), %subject, cause = %gap.cause, messages = gap.count, lost,
                                "messages did not reach a NATS client"
                            );
                        }
                        if gap.cause == GapCause::Disconnected {
                            return Poll::Ready(Err(Fault::SlowConsumer));
                        }
                        false
                    }
                    _ => false,
                };
                part.remove_next();
                if !is_written {
                    continue;
                }
                if !entry.count.deliver() {
                    return Poll::Ready(Ok(Taken::Maximum(part.entry)));
                }
                if self.output.bytes() > limit {
                    return Poll::Ready(Err(Fault::SlowConsumer));
                }
            }
            Poll::Ready(Ok(Taken::Some))
        })?;
        Some(taken.map(|taken| match taken {
            Taken::Some => {}
            Taken::Maximum(subscription) => self.end_subscription(subscription),
            Taken::All => {
                // Only a node that has stopped ends a subscription. The other subscriptions may still have messages.
                self.is_leaving |= self.subscriptions.remove_part(key);
            }
        }))
    }

    /// Writes something for a subscription, which counts it as a message.
    pub(super) fn write_to(
        &mut self,
        number: u64,
        write: impl FnOnce(&mut MessageEncoder, &[u8], &mut Vec<u8>) -> Inserted,
    ) {
        let Some(entry) = self.subscriptions.entry(number) else {
            return;
        };
        let (encoder, sid) = (&mut self.encoder, &*entry.sid);
        self.output.add(|out| write(encoder, sid, out));
        if !entry.count.deliver() {
            self.end_subscription(number);
        }
    }

    pub(super) fn header_choice(&self) -> HeaderChoice {
        match self.server.settings.origin_headers && !self.server.settings.own_subjects {
            _ if !self.options.headers => HeaderChoice::None,
            true => HeaderChoice::WithOrigin,
            false => HeaderChoice::OfPublisher,
        }
    }

    /// Counts and logs that the client loses its connection, because it reads too little.
    pub(crate) fn on_too_slow(&self) {
        self.server.node.internals().client_memory().closed.add(1);
        if let Some(occasions) = self.server.slow_clients.count(1) {
            tracing::warn!(
                client = self.options.name(),
                user = self.session.as_ref().map(|session| session.caller().name()),
                subject = self
                    .subscriptions
                    .busiest()
                    .map(|subject| Quoted::new(subject.as_bytes()))
                    .map(tracing::field::display),
                pending_bytes = self.output.bytes(),
                occasions,
                "disconnected a NATS client that does not read its messages"
            );
        }
    }
}
