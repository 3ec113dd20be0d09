//! The stream that a program reads.

use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use futures_util::{FutureExt, Stream, StreamExt};

use crate::message::Parse;
use crate::{Bus, Cursor, Error, Feed, Message, Received};

/// A [`Stream`] of messages, or of lists of members. Dropping it unsubscribes.
///
/// Each possible loss is an [`Error`] in its place, and so is a payload that does not parse. The stream goes on after these. It
/// ends after an [`Error::Failed`], after a [drain](Self::drain), when the bus is closed, or when an embedded node has stopped.
#[must_use = "nothing is received unless it is polled; dropping it unsubscribes"]
pub struct Subscription<T> {
    items: Box<dyn Feed<T>>,
    /// The items would end with the last handle of their bus.
    bus: Bus,
    /// Only wakes the reader.
    closed: BoxFuture<'static, ()>,
}

impl<T> Subscription<T> {
    pub(crate) fn new(items: impl Feed<T> + 'static, bus: &Bus) -> Self {
        Self {
            items: Box::new(items),
            bus: bus.clone(),
            closed: bus.closed().boxed(),
        }
    }

    /// The next item; `None` after the end. Cancel safe.
    ///
    /// ```no_run
    /// # use bellwether_bus::*;
    /// # async fn run(mut orders: Subscription<Message<u32>>) {
    /// while let Some(item) = orders.next().await {
    ///     println!("{item:?}");
    /// }
    /// # }
    /// ```
    pub async fn next(&mut self) -> Option<Result<T, Error>> {
        poll_fn(|context| self.poll_item(context)).await
    }

    fn poll_item(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<T, Error>>> {
        if self.bus.is_closed() {
            return Poll::Ready(None);
        }
        match self.items.poll_next(context) {
            Poll::Pending => self.closed.poll_unpin(context).map(|()| None),
            item => item,
        }
    }
}

impl<T> Subscription<Message<T>> {
    /// The position after the last item. Store it once that item is processed, and [resume](Bus::after) there after a restart of the
    /// program. It also moves past messages that do not match, so store it once more before you stop. `None` in a queue group.
    ///
    /// ```no_run
    /// # use bellwether_bus::*;
    /// # async fn run(mut orders: Subscription<Message<u32>>) -> Result<(), Box<dyn std::error::Error>> {
    /// while let Some(order) = orders.next().await.transpose()? {
    ///     println!("{}", order.payload);
    ///     if let Some(cursor) = orders.cursor() {
    ///         std::fs::write("orders.cursor", cursor.as_str())?;
    ///     }
    /// }
    /// # Ok(()) }
    /// ```
    pub fn cursor(&mut self) -> Option<Cursor> {
        self.items.cursor().filter(|_| !self.bus.is_in_queue())
    }

    /// Takes no new messages. The stream ends after those that are meant for it already. A queue group gives all later ones to its
    /// other members, so a responder that stops this way leaves no request unanswered.
    ///
    /// ```no_run
    /// # use bellwether_bus::*;
    /// # async fn run(mut requests: Subscription<Message<u32>>) -> Result<(), Box<dyn std::error::Error>> {
    /// requests.drain();
    /// while let Some(request) = requests.next().await.transpose()? {
    ///     request.reply(&995).await?;
    /// }
    /// # Ok(()) }
    /// ```
    pub fn drain(&mut self) {
        self.items.drain();
    }
}

impl<T> Stream for Subscription<T> {
    type Item = Result<T, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.poll_item(context)
    }
}

impl<T> fmt::Debug for Subscription<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Subscription").field(&self.bus).finish_non_exhaustive()
    }
}

/// Messages whose payloads are parsed as they are read.
pub(crate) struct Parsed<T> {
    pub(crate) received: Box<dyn Feed<Received>>,
    pub(crate) parse: Parse<T>,
    pub(crate) bus: Bus,
}

impl<T> Feed<Message<T>> for Parsed<T> {
    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Message<T>, Error>>> {
        let parse = |item: Result<Received, Error>| Message::parse(item?, &self.bus, self.parse);
        self.received.poll_next(context).map(|item| item.map(parse))
    }

    fn cursor(&mut self) -> Option<Cursor> {
        self.received.cursor()
    }

    fn drain(&mut self) {
        self.received.drain();
    }
}

impl<T> Feed<T> for BoxStream<'static, Result<T, Error>> {
    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<T, Error>>> {
        self.poll_next_unpin(context)
    }
}
