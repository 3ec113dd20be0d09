//! A feed on this node while it is read for a replay: one of its own, or a copy of another node's.

use std::collections::VecDeque;
use std::io;

use bellwether_broker::{Broker, Delivery};
use bellwether_message::{BatchBuilder, Instance, Segment};
use bellwether_protocol::replay::ReplayCursor;
use tokio::time::sleep;

use super::Part;
use super::search_turns::{SearchTurn, in_turn};
use crate::blocking::{READ_AGAIN_AFTER, feed_may_block, read_feed, search_feed};

/// The messages of a part may keep this many times their own size in memory.
const KEPT_PER_BYTE: usize = 4;

/// A feed on this node. If it is on disk, it is searched and read on a thread that may wait.
pub(crate) struct LocalFeed {
    broker: Broker,
    instance: Instance,
    /// The place up to which the feed was read.
    pub(crate) cursor: ReplayCursor,
}

impl LocalFeed {
    /// Opens the feed that `search` finds. The function passed to it returns false once the result is not needed any
    /// more.
    pub(crate) async fn open(
        broker: &Broker,
        instance: Instance,
        search: impl Fn(&Broker, &dyn Fn() -> bool) -> io::Result<Option<ReplayCursor>> + Clone + Send + 'static,
    ) -> Option<Box<Self>> {
        let cursor = match feed_may_block(broker, Some(instance)) {
            true => {
                let begin = move |turn: SearchTurn| {
                    let search = search.clone();
                    search_feed(broker, Some(instance), move |broker, is_awaited| {
                        let _kept_by_the_thread = &turn;
                        search(broker, is_awaited)
                    })
                };
                Box::pin(in_turn(begin)).await?
            }
            false => search_feed(broker, Some(instance), search).await?,
        };
        Some(Box::new(Self {
            broker: broker.clone(),
            instance,
            cursor,
        }))
    }

    /// Reads the next part. Waits while the disk cannot be read.
    pub(crate) async fn read(&mut self) -> Part {
        loop {
            let empty = ReplayCursor::empty(self.cursor.source(), self.instance);
            let mut cursor = std::mem::replace(&mut self.cursor, empty);
            let (cursor, mut deliveries, more) = read_feed(&self.broker, Some(self.instance), move |broker| {
                let mut deliveries = VecDeque::new();
                let more = cursor.read_deliveries(broker, &mut deliveries);
                (cursor, deliveries, more)
            })
            .await;
            self.cursor = cursor;
            match more {
                Ok(more) => {
                    if self.broker.is_for_client() {
                        self.detach(&mut deliveries);
                    }
                    return Part {
                        source: self.cursor.source().clone(),
                        deliveries,
                        seen: Some(self.cursor.next() - 1),
                        is_last: !more,
                        is_cut: !self.cursor.is_end_known(),
                    };
                }
                Err(err) => tracing::debug!(%err, "a feed cannot be read at present"),
            }
            sleep(READ_AGAIN_AFTER).await;
        }
    }

    /// A client may keep messages for long, and each keeps the memory of its neighbours in the feed, which does not count. So they
    /// are copied if the neighbours are many, or memory is short.
    fn detach(&self, deliveries: &mut VecDeque<Delivery>) {
        let bytes: usize = deliveries.iter().map(Delivery::cost).sum();
        let mut messages = Vec::from_iter(deliveries.iter_mut().filter_map(|delivery| match delivery {
            Delivery::Message(message) if !BatchBuilder::is_alone(message.body()) => Some(message),
            _ => None,
        }));
        let pieces = messages.chunk_by(|one, next| one.piece() == next.piece());
        let kept: usize = pieces.flat_map(<[_]>::first).map(|first| first.piece().bytes).sum();
        if kept > KEPT_PER_BYTE * bytes || !self.broker.client_memory().output.is_ample() {
            let mut memory = Segment::default();
            messages
                .iter_mut()
                .for_each(|message| **message = message.moved_to(&mut memory));
        }
    }
}
