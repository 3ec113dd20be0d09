//! A home that was cut off may have been replaced without knowing it. So before it says what a stream has at present, a
//! majority of the voters answers an update. All answers that wait share it, and no disk is written for it.

use std::time::Duration;

use tokio::time::sleep;

use super::stream::Stream;
use crate::requests::{Page, ReadStream, StreamError, StreamFigures};
use crate::rules::replication::Event;

/// Longest wait for a round. Voters that have failed are known to be missing soon after that.
const CONFIRMED_WITHIN: Duration = Duration::from_secs(5);

impl Stream {
    /// Makes sure that no other node was the home when this was called, and that a majority has all that was read before.
    pub(crate) async fn confirm(&self) -> Result<(), StreamError> {
        if !self.copying.quorum().has_rounds() {
            return Ok(());
        }
        // Boxed, because this future would otherwise enlarge the future of every read.
        Box::pin(await_round(self)).await
    }

    /// The figures without a round, for a list of all streams. Fails if most voters are known to be missing.
    pub(crate) fn figures_unless_cut_off(&self) -> Result<StreamFigures, StreamError> {
        let lacks_majority = self.copying.confirmed.borrow().lacks_majority;
        match lacks_majority {
            true => Err(self.too_few_copies(false).into()),
            false => Ok(self.figures()),
        }
    }

    pub(crate) async fn confirmed_figures(&self) -> Result<StreamFigures, StreamError> {
        let figures = self.figures();
        self.confirm().await.map(|()| figures)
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

/// Confirms a page. Without a majority, its messages are still given, since they never change, but not as the last ones.
pub(super) async fn confirm_page(stream: &Stream, read: &ReadStream, page: Page) -> Result<Page, StreamError> {
    if read.is_stale {
        return Ok(page);
    }
    match stream.confirm().await {
        Err(StreamError::NoMajority(_)) if !read.last_per_topic && !page.messages.is_empty() => {
            Ok(Page { is_end: false, ..page })
        }
        confirmed => confirmed.map(|()| page),
    }
}
