//! The bridge: what passes between a stream and its topics, at the home of the stream.
//!
//! - **Capture.** The home subscribes to the patterns of the stream, and adds each message that is published there. The
//!   publisher's own node delivers it at once and needs no answer, so it goes on while the home is away. The home then
//!   resumes, and skips what the log has already: each captured message has the id of the published one.
//!   A node that was restarted is first asked for the rest of its earlier epochs. What a backlog has dropped comes from the
//!   node's spool for this stream.
//! - **Publishing.** Appended messages are published on their topics once they are on disk, in the order of the stream.
//!
//! The home stores once a second how far it is. After a crash, appended messages of the last second may be published
//! again; their header [`APPENDED_AS`] has the same number then.

use std::fmt::Write;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bellwether_broker::{PublishError, Publisher, StorageProblem};
use bellwether_mesh::on_disk;
use bellwether_message::{BatchBuilder, Draft, Envelope, Headers, Instance};
use bellwether_store::{Journal, StreamScan};
use tokio::time::sleep;

use super::capture::capture;
use super::republishing::republished;
use crate::log::{Phase, Stream, is_stub, origin_of};
use crate::requests::APPENDED_AS;

/// How often the progress is stored while there is any.
const STORED_EVERY: Duration = Duration::from_secs(1);
/// Pause while the disk or another stream is behind with the published messages.
const CATCH_UP_PAUSE: Duration = Duration::from_millis(10);
/// Pause after an error.
pub(super) const PAUSE: Duration = Duration::from_secs(1);

/// Exchanges messages with the topics until the stream ends.
pub(super) async fn run_bridge(stream: Arc<Stream>) {
    let Some(journal) = stream.bridge.journal.lock().take() else {
        return;
    };
    let publishing = async {
        publish_appended(&stream).await;
        std::future::pending::<()>().await;
    };
    let capturing = async {
        if !stream.copying.definition.borrow().is_branch && stream.settings().process.is_none() {
            capture(&stream).await;
        }
        *stream.bridge.published.lock() = None;
        stream.bridge.raise(Phase::Finished);
        std::future::pending::<()>().await;
    };
    tokio::select! {
        () = store_progress(&stream, journal) => {}
        () = publishing => {}
        () = capturing => {}
    }
    stream.bridge.raise(Phase::Ended);
}

/// Stores the progress whenever it has changed, and after the end of the stream.
async fn store_progress(stream: &Stream, mut journal: Journal) {
    let mut stored = stream.bridge.progress.lock().clone();
    let mut ended = stream.stored.subscribe();
    loop {
        let progressed = async {
            stream.bridge.has_progress.notified().await;
            sleep(STORED_EVERY).await;
        };
        let (has_ended, is_needed) = tokio::select! {
            _ = ended.wait_for(|stored| stored.has_ended) => (true, false),
            () = stream.bridge.is_needed.notified() => (false, true),
            () = progressed => (false, false),
        };
        let progress = stream.bridge.progress.lock().clone();
        let mut is_stored = false;
        if progress != stored || is_needed {
            let record = progress.clone();
            // After a crash, messages that count as published are not published again.
            for instance in [stream.settings().instance, Instance::Events] {
                stream
                    .node
                    .broker
                    .spools()
                    .written(instance, 0..=stream.node.broker.head(instance))
                    .await;
            }
            let writing = move || {
                let written = record.write(&mut journal);
                let written = written.and_then(|()| if is_needed { journal.sync() } else { Ok(()) });
                (journal, written)
            };
            stream.copying.progressed.send_replace(());
            let written;
            (journal, written) = on_disk(&*stream.node.disk, writing).await;
            match written {
                Ok(()) => (stored, is_stored) = (progress, true),
                Err(err) => {
                    stream.node.wake_keeper();
                    journal.want_rewrite();
                    tracing::warn!(stream = %stream.name(), %err, "cannot store how far a stream has read its topics");
                }
            }
        }
        if is_needed {
            stream.bridge.written.send_replace(is_stored.then(|| stored.clone()));
        }
        if stream.bridge.has_subscribed.load(Ordering::Relaxed) {
            stream.bridge.raise(Phase::Live);
        }
        if has_ended {
            return;
        }
    }
}

/// Publishes appended messages on their topics.
async fn publish_appended(stream: &Arc<Stream>) {
    let (mut stored, mut scan) = (stream.stored.subscribe(), None);
    loop {
        let last = stored.borrow_and_update().last;
        let after = stream.bridge.progress.lock().published;
        if after >= last {
            scan.iter_mut().for_each(StreamScan::close);
            if stored.changed().await.is_err() {
                return;
            }
            continue;
        }
        let (messages, through) = match next_stored(stream, after, &mut scan).await {
            Ok(next) => next,
            Err(err) => {
                tracing::warn!(stream = %stream.name(), %err, "appended messages cannot be read: they are published on their topics later");
                sleep(PAUSE).await;
                continue;
            }
        };
        for draft in republished(stream, &messages).await {
            if !publish(stream, Publisher::Patient, Instance::Events, &draft).await {
                return;
            }
        }
        let appended = Vec::from_iter(messages.iter().filter(|message| origin_of(message).is_none()));
        let (mut add_number, instance) = (number_adder(stream), stream.settings().instance);
        let together = publish_together(stream, instance, &appended, &mut add_number);
        if let Some(last) = appended.iter().take(together).next_back() {
            stream.bridge.set_published(last.seq());
        }
        for message in appended.iter().skip(together) {
            let mut draft = message.to_draft();
            add_number(message, &mut draft.headers);
            if !publish(stream, Publisher::Appended, instance, &draft).await {
                return;
            }
            stream.bridge.set_published(message.seq());
        }
        stream.bridge.set_published(through);
    }
}

/// Returns a function that adds the header [`APPENDED_AS`] of an appended message.
fn number_adder(stream: &Stream) -> impl FnMut(&Envelope, &mut Headers) {
    let mut place = format!("{}/", stream.name());
    let name_bytes = place.len();
    move |message, headers| {
        place.truncate(name_bytes);
        // Writing to memory cannot fail, and the header fits: space for it was left when the append was checked.
        let _ = write!(place, "{}", message.seq());
        let _ = headers.push(APPENDED_AS, &place);
    }
}

/// Publishes appended messages under one lock, so that they are signed side by side. Returns how many: it stops at the first
/// that is refused, and leaves large ones to [`publish`], which signs them outside of that lock.
fn publish_together(
    stream: &Stream,
    instance: Instance,
    messages: &[&Envelope],
    add_number: impl FnMut(&Envelope, &mut Headers),
) -> usize {
    if messages.len() < 2 || messages.iter().any(|message| BatchBuilder::is_large(message.payload())) {
        return 0;
    }
    // Held until the seqs are noted, as in `publish`.
    let mut own = stream.bridge.published.lock();
    let seqs = stream.node.broker.publish_each(instance, messages, add_number);
    own.iter_mut().for_each(|own| own.extend(seqs.clone()));
    seqs.count()
}

/// Publishes a message, as soon as the disk and the spools take it. Returns false if the node is stopping.
async fn publish(stream: &Stream, publisher: Publisher, instance: Instance, draft: &Draft) -> bool {
    loop {
        let published = {
            // The lock is held until the seq is noted. The stream's own subscription may receive the message at
            // once, and has to recognise it so as not to capture it.
            let mut own = stream.bridge.published.lock();
            let published = stream.node.broker.publish_as(publisher, instance, draft);
            // Only the seqs of appended messages are noted. Republished messages do not come back to the stream's
            // subscription, so their seqs would stay in the list.
            if let (Ok(id), Some(own), Some(_)) = (&published, &mut *own, draft.headers.view().get(APPENDED_AS)) {
                own.push_back(id.seq);
            }
            published
        };
        match published {
            Ok(_) => return true,
            Err(PublishError::Closed) => return false,
            Err(PublishError::Storage(StorageProblem::Behind)) => sleep(CATCH_UP_PAUSE).await,
            Err(PublishError::Storage(_) | PublishError::SpoolFull { .. }) => sleep(PAUSE).await,
            Err(err) => {
                tracing::warn!(stream = %stream.name(), topic = %draft.topic, %err, "an appended message cannot be published on its topic");
                return true;
            }
        }
    }
}

/// The next messages after a number, also those that were removed since, and the number up to which these are all.
/// `scan` is kept from one call to the next while they are on disk: a new one reads its file from the beginning.
async fn next_stored(stream: &Stream, after: u64, scan: &mut Option<StreamScan>) -> io::Result<(Vec<Envelope>, u64)> {
    let continued = scan.take().filter(|scan| scan.next_number() == after + 1);
    let in_memory = stream.with_state(|state| state.tail_after(after)?.next().cloned());
    if let Some(batch) = in_memory {
        let messages = batch.envelopes().filter(|message| message.seq() > after);
        return Ok((messages.collect(), batch.last_seq()));
    }
    let mut reading = continued.unwrap_or_else(|| StreamScan::new(stream.log.clone(), after + 1));
    let (next, reading) = on_disk(&*stream.node.disk, move || (reading.next_part(), reading)).await;
    let next = next?;
    *scan = next.is_some().then_some(reading);
    Ok(match next {
        Some(part) => {
            let messages = part.messages.into_iter().map(|(message, _)| message);
            (messages.filter(|message| !is_stub(message)).collect(), part.through)
        }
        // What follows was removed or is damaged.
        None => (Vec::new(), stream.stored.borrow().last),
    })
}
