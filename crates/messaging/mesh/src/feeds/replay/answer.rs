//! Answers the requests of other nodes for replays.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bellwether_broker::Broker;
use bellwether_message::{Epoch, Instance};
use bellwether_protocol::control;
use bellwether_protocol::frame::put_preface;
use bellwether_protocol::replay::{FillError, ReplayRequest, ReplayWriter, STILL_SEARCHING};
use bytes::BytesMut;
use quinn::SendStream;
use tokio::time::sleep;

use crate::blocking::{READ_AGAIN_AFTER, read_feed, search_feed};
use crate::feeds::copies::lacks;
use crate::linking::requests::{AnswerError, finish, refuse};
use crate::shared::Shared;

/// Priority of the answer's stream, below every feed on the lane: a replay must not delay live messages.
const PRIORITY: i32 = -10;
/// How often a search for the beginning of an answer shows that it advances. The requester waits 30 s for each sign.
const PROGRESS_EVERY: Duration = Duration::from_secs(5);

/// Answers a request with one of this node's feeds. Refuses it if it is malformed, or there is no such feed.
pub(crate) async fn answer(shared: &Shared, request: &[u8], send: SendStream) -> Result<(), AnswerError> {
    let request: Option<ReplayRequest> = control::decode(request);
    let instance = request
        .as_ref()
        .and_then(|request| Instance::from_index(request.instance));
    // Messages that this node's disk lacks are read from copies, by the requester.
    let lacks_any = match request.as_ref().zip(instance) {
        Some((request, instance)) => {
            let start = (Epoch(request.epoch), request.start);
            lacks(shared, instance, start).await.is_some()
        }
        None => false,
    };
    let request = request.filter(|_| !lacks_any);
    let takes_progress = request.as_ref().is_some_and(ReplayRequest::takes_progress);
    let search = move |broker: &Broker, is_awaited: &dyn Fn() -> bool| match &request {
        Some(request) => ReplayWriter::new(broker, request, is_awaited),
        None => Ok(None),
    };
    answer_with(&shared.broker, instance, takes_progress, search, send).await
}

/// Answers a request for a replay with the feed that `search` finds, or refuses it if none is found. `search` may
/// block, and gets a function that returns false once the result is no longer needed. For `takes_progress` see
/// [`ReplayRequest::takes_progress`].
pub(crate) async fn answer_with(
    broker: &Broker,
    instance: Option<Instance>,
    takes_progress: bool,
    search: impl Fn(&Broker, &dyn Fn() -> bool) -> io::Result<Option<ReplayWriter>> + Clone + Send + 'static,
    mut send: SendStream,
) -> Result<(), AnswerError> {
    let progress = Progress::default();
    let noted = progress.clone();
    let mut searching = pin!(search_feed(broker, instance, move |broker, is_awaited| {
        search(broker, &|| {
            noted.note();
            is_awaited()
        })
    }));
    let writer = loop {
        tokio::select! {
            writer = &mut searching => break writer,
            _ = send.stopped() => return Ok(()),
            () = progress.advanced(), if takes_progress => send.write_all(&[STILL_SEARCHING]).await?,
        }
    };
    match writer {
        Some(writer) => send_replay(broker, instance, writer, send).await,
        None => refuse(&mut send),
    }
}

/// Whether a search has read a message lately. A search on a disk that hangs must not seem alive.
#[derive(Clone, Default)]
struct Progress(Arc<AtomicBool>);

impl Progress {
    fn note(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Ready at the end of the next period in which the search advances.
    async fn advanced(&self) {
        loop {
            sleep(PROGRESS_EVERY).await;
            if self.0.swap(false, Ordering::Relaxed) {
                return;
            }
        }
    }
}

async fn send_replay(
    broker: &Broker,
    instance: Option<Instance>,
    mut writer: ReplayWriter,
    mut send: SendStream,
) -> Result<(), AnswerError> {
    send.set_priority(PRIORITY).ok();
    let mut batch = BytesMut::new();
    put_preface(
        writer.header().ok_or(AnswerError::Unsigned)?,
        writer.start(),
        &mut batch,
    );
    loop {
        let filled;
        (writer, batch, filled) = read_feed(broker, instance, move |broker| {
            let filled = writer.fill(broker, &mut batch);
            (writer, batch, filled)
        })
        .await;
        let is_readable = !matches!(filled, Err(FillError::Read(_)));
        let more = !is_readable || filled?;
        send.write_chunk(batch.split().freeze()).await?;
        if !more {
            break;
        }
        match is_readable {
            true => tokio::task::yield_now().await,
            false => sleep(READ_AGAIN_AFTER).await,
        }
    }
    finish(&mut send).await;
    Ok(())
}

#[cfg(test)]
mod tests {
    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_search_that_advances_shows_that_it_is_alive() {
        let progress = Progress::default();
        progress.note();
        assert!(timeout(2 * PROGRESS_EVERY, progress.advanced()).await.is_ok());
        assert!(timeout(20 * PROGRESS_EVERY, progress.advanced()).await.is_err());
    }
}
