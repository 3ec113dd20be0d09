//! Collects the messages that are ready for one subscription into a binary frame.

use std::sync::Arc;
use std::task::{Context, Poll};

use bellwether::{Delivery, Envelope};
use bellwether_delivery::{ClientSubscription, Inserted, SubscriptionEvent, write_payload};
use bellwether_message::socket::{write_cursor, write_head, write_source, write_subscription};

/// A frame ends with the message that reaches this size. The client returns credit for whole frames.
pub(super) const FRAME_BYTES: usize = 32 * 1024;
/// Messages that are looked at for one frame.
const FRAME_MESSAGES: usize = 256;
/// Changes of the feed in one frame. A cursor inside the frame names each feed.
const FRAME_SOURCES: usize = 16;
/// Capacity of a frame beside its first payload, so that one with a single message is allocated once.
const AROUND_PAYLOAD_BYTES: usize = 512;

/// Messages of one subscription.
pub(super) struct MessageFrame {
    /// Empty if the client wants none of them.
    pub(super) bytes: Vec<u8>,
    pub(super) inserted: Inserted,
    /// How many messages were looked at.
    pub(super) messages: usize,
    /// The event that has followed them.
    pub(super) next: Option<SubscriptionEvent>,
}

impl MessageFrame {
    /// Takes the messages that follow `first` at once, until the frame has `max_bytes`.
    pub(super) fn collect(
        (id, subscription): (&str, &mut ClientSubscription),
        first: Envelope,
        max_bytes: usize,
        is_wanted: impl Fn(&Delivery) -> bool,
        context: &mut Context<'_>,
    ) -> Self {
        let mut this = Self {
            bytes: Vec::new(),
            inserted: None,
            messages: 0,
            next: None,
        };
        let mut previous = None;
        let mut sources = 0;
        let mut delivery = Delivery::Message(first);
        loop {
            this.messages += 1;
            if is_wanted(&delivery)
                && let Delivery::Message(envelope) = delivery
            {
                let is_new_source = !previous
                    .as_ref()
                    .is_some_and(|previous| is_same_feed(previous, &envelope));
                sources += usize::from(is_new_source);
                this.add(id, &envelope, is_new_source);
                previous = Some(envelope);
            }
            // A frame shares at most one large payload.
            let is_full = this.inserted.is_some()
                || this.bytes.len() >= max_bytes
                || this.messages >= FRAME_MESSAGES
                || sources >= FRAME_SOURCES;
            if is_full {
                break;
            }
            match subscription.poll_event(context, true) {
                Poll::Ready(SubscriptionEvent::Delivery(next @ Delivery::Message(_))) => delivery = next,
                // The token has moved past this event already, so it has to come with that.
                Poll::Ready(next) => {
                    this.next = Some(next);
                    return this;
                }
                Poll::Pending => break,
            }
        }
        if !this.bytes.is_empty()
            && let Some(token) = subscription.cursor()
        {
            write_cursor(&token, &mut this.bytes);
        }
        this
    }

    fn add(&mut self, id: &str, envelope: &Envelope, is_new_source: bool) {
        if self.bytes.is_empty() {
            self.bytes.reserve(AROUND_PAYLOAD_BYTES);
            write_subscription(id, &mut self.bytes);
        }
        if is_new_source {
            write_source(envelope, &mut self.bytes);
        }
        write_head(envelope, &mut self.bytes);
        self.inserted = write_payload(envelope, envelope.payload(), &mut self.bytes);
    }

    /// Its size as the client gets it.
    pub(super) fn size(&self) -> usize {
        self.bytes.len() + self.inserted.as_ref().map_or(0, |(_, large)| large.len())
    }
}

fn is_same_feed(one: &Envelope, other: &Envelope) -> bool {
    one.instance() == other.instance() && (Arc::ptr_eq(one.source(), other.source()) || one.source() == other.source())
}
