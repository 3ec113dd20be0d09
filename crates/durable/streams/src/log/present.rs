//! The one way to say what a stream has at present.
//!
//! A home that was cut off may have been replaced without knowing it. So whatever other folders read from a stream is
//! [`Unconfirmed`], and they have to choose: [`present`](Unconfirmed::present) waits until a majority of the voters has
//! answered an update, and [`stale`](Unconfirmed::stale) does not. All answers that wait share that round, and no disk is
//! written for it.

use std::time::Duration;

use tokio::time::sleep;

use super::moment::Moment;
use super::stream::Stream;
use crate::requests::{Page, ReadStream, StreamError};
use crate::rules::replication::Event;

/// Longest wait for a round. Voters that have failed are known to be missing soon after that.
const CONFIRMED_WITHIN: Duration = Duration::from_secs(5);

/// Something that was read from the files of this node. Another home may have changed the stream since.
#[derive(Debug)]
#[must_use = "choose `present` or `stale`"]
pub(crate) struct Unconfirmed<T>(T);

impl<T> Unconfirmed<T> {
    pub(super) fn new(found: T) -> Self {
        Self(found)
    }

    /// Returns it once it is certain that this node was still the home of `stream` when it was read.
    pub(crate) async fn present(self, stream: &Stream) -> Result<T, StreamError> {
        stream.confirm().await.map(|()| self.0)
    }

    /// Returns it without a round, unless most voters are known to be missing. For lists of all streams.
    pub(crate) fn unless_cut_off(self, stream: &Stream) -> Result<T, StreamError> {
        if stream.copying.confirmed.borrow().lacks_majority {
            return Err(stream.too_few_copies(false).into());
        }
        Ok(self.0)
    }

    /// Returns it although it may be outdated: for the node's own decisions, and for what it says about itself.
    pub(crate) fn stale(self) -> T {
        self.0
    }
}

impl Unconfirmed<Page> {
    /// Returns a page as its `read` has asked for it. Without a majority, its messages are still given, since they never
    /// change, but not as the last ones.
    pub(super) async fn for_read(self, stream: &Stream, read: &ReadStream) -> Result<Page, StreamError> {
        // A read whose message was not loaded is repeated, and confirmed then.
        if read.is_stale || self.0.unloaded.is_some() {
            return Ok(self.stale());
        }
        let page = self.0;
        match stream.confirm().await {
            Err(StreamError::NoMajority(_)) if !read.last_per_topic && !page.messages.is_empty() => {
                Ok(Page { is_end: false, ..page })
            }
            confirmed => confirmed.map(|()| page),
        }
    }
}

impl Stream {
    /// Reads the stream as it is at one moment.
    pub(crate) fn look<T>(&self, read: impl FnOnce(Moment<'_>) -> T) -> Unconfirmed<T> {
        Unconfirmed(read(self.moment()))
    }

    /// Makes sure that no other node was the home when this was called, and that a majority has all that was read before.
    pub(crate) async fn confirm(&self) -> Result<(), StreamError> {
        if !self.copying.quorum().has_rounds() {
            return Ok(());
        }
        // Boxed, because this future would otherwise enlarge the future of every read.
        Box::pin(await_round(self)).await
    }
}

async fn await_round(stream: &Stream) -> Result<(), StreamError> {
    stream.copying.on(Event::Round);
    let round = *stream.copying.round.borrow();
    let (mut confirmed, mut stored) = (stream.copying.confirmed.subscribe(), stream.stored.subscribe());
    tokio::select! {
        biased;
        _ = confirmed.wait_for(|confirmed| confirmed.round >= round || confirmed.lacks_majority) => {}
        _ = stored.wait_for(|stored| stored.has_ended) => {}
        () = sleep(CONFIRMED_WITHIN) => {}
    }
    let (is_confirmed, has_ended) = (confirmed.borrow().round >= round, stored.borrow().has_ended);
    match (is_confirmed, has_ended) {
        (true, _) => Ok(()),
        (false, true) => Err(stream.gone()),
        (false, false) => Err(stream.too_few_copies(false).into()),
    }
}
