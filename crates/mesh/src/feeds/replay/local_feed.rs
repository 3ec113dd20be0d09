//! A feed on this node while it is read for a replay: one of its own, or a copy of another node's.

use std::collections::VecDeque;
use std::io;

use bellwether_broker::Broker;
use bellwether_message::Instance;
use bellwether_protocol::replay::ReplayCursor;
use tokio::time::sleep;

use super::Part;
use crate::blocking::{READ_AGAIN_AFTER, read_feed, search_feed};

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
        let cursor = search_feed(broker, Some(instance), search).await?;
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
            let (cursor, deliveries, more) = read_feed(&self.broker, Some(self.instance), move |broker| {
                let mut deliveries = VecDeque::new();
                let more = cursor.read_deliveries(broker, &mut deliveries);
                (cursor, deliveries, more)
            })
            .await;
            self.cursor = cursor;
            match more {
                Ok(more) => {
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
}
