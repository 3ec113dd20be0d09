//! Writes one data stream: the messages of one instance's feed that a peer wants.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use bellwether_broker::{Broker, FeedWatch, Stored, StoredFeed};
use bellwether_lock::Mutex;
use bellwether_message::{Instance, SealError, Source};
use bellwether_protocol::control::Ack;
use bellwether_protocol::frame::put_preface;
use bellwether_protocol::frame_buffer::FrameBuffer;
use bellwether_protocol::lane::Lane;
use bellwether_protocol::outgoing_feed::{Filled, OutgoingFeed};
use bellwether_protocol::window::{FeedProgress, Window};
use quinn::Connection;
use tokio::time::Instant;

use crate::blocking::{READ_AGAIN_AFTER, read_feed};

/// Time after which unwanted messages are reported to the peer as skipped, if the backlog may soon lose them.
const SKIP_AFTER: Duration = Duration::from_secs(1);
/// While less than half of the backlog is in use, unwanted messages are reported later: after a quarter of the time for
/// which the backlog keeps them. A quiet node publishes reports that no peer wants, and need not write to every peer
/// after each.
const SKIP_AFTER_FRACTION: u32 = 4;
/// The instances in which a quiet node publishes nothing.
const WITHOUT_REPORTS: [Instance; 5] = [
    Instance::Events,
    Instance::Logging,
    Instance::Alerts,
    Instance::Security,
    Instance::Audit,
];
/// Time after which unwanted messages of these instances are reported. The resume tokens of the peer lag by as much.
const SKIP_FOR_CURSORS_AFTER: Duration = Duration::from_secs(5);
/// Parts of a feed, of up to 16 KiB or one message, that are read from disk at once.
const READ_PARTS: usize = 4;

/// A feed that is sent to a peer. Shared by the link's control loop and the stream's writer.
#[derive(Debug)]
pub(crate) struct FeedWriter {
    instance: Instance,
    feed: Mutex<OutgoingFeed>,
    watch: FeedWatch,
    window: Mutex<Window>,
    /// Bytes written to the stream.
    written: AtomicU64,
    /// Whether the end of the feed has been sent.
    ended: AtomicBool,
}

impl FeedWriter {
    pub(crate) fn new(broker: &Broker, instance: Instance, next: u64, peer: Arc<Source>) -> Self {
        let watch = broker.watch_feed(instance);
        let head = broker.head(instance);
        let mut feed = OutgoingFeed::new(instance, next, head);
        feed.set_queue_membership(broker.queue_seat(instance, peer));
        Self {
            instance,
            window: Mutex::new(Window::new(feed.accounted_through())),
            feed: Mutex::new(feed),
            watch,
            written: AtomicU64::new(0),
            ended: AtomicBool::new(false),
        }
    }

    /// Changes the peer's interest, or ends the feed, and wakes the writer. `change` gets the newest seq of the feed,
    /// read while the feed is locked, so that everything published later comes after it.
    pub(crate) fn change(&self, broker: &Broker, change: impl FnOnce(&mut OutgoingFeed, u64)) {
        {
            let mut feed = self.lock();
            let head = broker.head(self.instance);
            change(&mut feed, head);
        }
        self.watch.wake();
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, OutgoingFeed> {
        self.feed.lock()
    }

    pub(crate) fn on_ack(&self, ack: &Ack) {
        self.lock().on_ack(ack.seq);
        self.window.lock().on_ack(ack.seq, ack.capacity_until);
    }

    /// Whether the peer has received the message with this seq, or did not want it any more when its turn came; `None`
    /// if the backlog lost it before it was sent.
    pub(crate) fn is_received(&self, seq: u64) -> Option<bool> {
        let (is_lost, is_skipped) = {
            let feed = self.lock();
            (feed.is_in_last_gap(seq), feed.has_skipped(seq))
        };
        (!is_lost).then(|| is_skipped || self.window.lock().acked() >= seq)
    }

    /// Whether a publisher need not wait for this link.
    pub(crate) fn has_capacity(&self, broker: &Broker, now: Duration) -> bool {
        let progress = {
            let feed = self.lock();
            if !feed.is_wanted() {
                return true;
            }
            FeedProgress {
                head: broker.head(self.instance),
                next: feed.next(),
                accounted_through: feed.accounted_through(),
                gap_through: feed.gap_through(),
                backlog: broker.backlog_size(self.instance),
            }
        };
        let settings = broker.settings(self.instance);
        self.window.lock().has_capacity(progress, &settings, now)
    }

    /// Bytes written to the stream so far.
    pub(crate) fn written(&self) -> u64 {
        self.written.load(Ordering::Relaxed)
    }

    /// Whether the peer has acknowledged everything, including the end of the feed.
    pub(crate) fn is_drained(&self) -> bool {
        self.ended.load(Ordering::Acquire) && self.window.lock().acked() > self.lock().accounted_through()
    }

    /// Writes the feed to a stream of `connection` until the feed or the connection ends.
    pub(crate) async fn write(&self, broker: &Broker, connection: &Connection) -> Result<(), SendError> {
        let mut stream = connection.open_uni().await?;
        stream.set_priority(Lane::priority(self.instance))?;
        let mut batch = FrameBuffer::default();
        let (sealer, start) = {
            let mut feed = self.lock();
            (feed.sealer(broker).clone(), feed.start())
        };
        // Without a key there is no mesh, so every feed on a link is signed and has a header.
        let header = sealer.header().ok_or(SendError::Unsigned)?;
        batch.put(|out| put_preface(header, start, out));
        let mut disk = DiskReader::default();
        // When the first unwanted message was passed that the peer has no report of.
        let mut skipping_since = None;
        loop {
            self.watch.clear();
            let (mut filled, mut messages) = self.lock().fill(broker, &mut batch)?;
            if filled == Filled::OnDisk {
                let next = self.lock().next();
                // Not while the feed is locked: publishers may wait for it.
                match disk.read(broker, self.instance, next).await {
                    Ok(parts) => {
                        messages += self.lock().fill_stored(broker, &parts, &mut batch)?;
                        filled = Filled::More;
                    }
                    Err(err) => tracing::debug!(instance = %self.instance, %err, "a feed cannot be read at present"),
                }
            }
            if !batch.is_empty() {
                broker.counters(self.instance).forwarded.add(messages);
                self.written.fetch_add(batch.len() as u64, Ordering::Relaxed);
                stream.write_all_chunks(&mut batch.take()).await?;
            }
            match filled {
                // Let the connection send earlier data before more is encoded.
                Filled::More => tokio::task::yield_now().await,
                // The disk cannot be read at present.
                Filled::OnDisk => {
                    tokio::select! {
                        () = tokio::time::sleep(READ_AGAIN_AFTER) => {}
                        lost = connection.closed() => return Err(lost.into()),
                    }
                }
                Filled::CaughtUp if self.lock().must_report_skips() => self.lock().report_skips(broker, &mut batch)?,
                Filled::CaughtUp => {
                    let report_at = self.report_skips_at(broker, &mut skipping_since);
                    tokio::select! {
                        () = self.watch.changed() => {}
                        () = tokio::time::sleep_until(report_at.unwrap_or_else(Instant::now)), if report_at.is_some() => {
                            self.lock().report_skips(broker, &mut batch)?;
                        }
                        // A lane may be lost alone. Messages in flight on it are sent again after a resume.
                        lost = connection.closed() => return Err(lost.into()),
                    }
                }
                Filled::Ended => break,
            }
        }
        self.ended.store(true, Ordering::Release);
        stream.finish()?;
        Ok(())
    }

    /// When to report the unwanted messages passed so far; `None` without any. `since` is the time of the first of
    /// them, kept from call to call: messages that follow must not delay the report until the backlog has lost it.
    fn report_skips_at(&self, broker: &Broker, since: &mut Option<Instant>) -> Option<Instant> {
        if !self.lock().has_unreported_skips() {
            *since = None;
            return None;
        }
        let since = *since.get_or_insert_with(Instant::now);
        let settings = broker.settings(self.instance);
        let (messages, bytes) = broker.backlog_size(self.instance);
        let is_half_full = messages >= settings.backlog_messages / 2 || bytes >= settings.backlog_bytes / 2;
        let at_most = settings.backlog_age / SKIP_AFTER_FRACTION;
        Some(match is_half_full {
            true => since + SKIP_AFTER,
            false if WITHOUT_REPORTS.contains(&self.instance) => since + at_most.min(SKIP_FOR_CURSORS_AFTER),
            false => since + at_most,
        })
    }
}

/// Reads messages from disk that the backlog has dropped.
#[derive(Default)]
struct DiskReader {
    /// The feed, and the seq with which it continues.
    open: Option<(Box<dyn StoredFeed>, u64)>,
}

impl DiskReader {
    /// Reads from `next` on. Returns nothing if there is no such message.
    ///
    /// # Errors
    /// The disk cannot be read at present. Reading can be continued later.
    async fn read(&mut self, broker: &Broker, instance: Instance, next: u64) -> io::Result<Vec<Stored>> {
        let open = self.open.take().filter(|(_, at)| *at == next);
        let (open, parts) = read_feed(broker, Some(instance), move |broker| {
            let epoch = broker.source().epoch;
            let open = open.map(|(feed, _)| feed);
            let Some(mut feed) = open.or_else(|| broker.store(instance)?.open(epoch, next)) else {
                return (None, Ok(Vec::new()));
            };
            let parts = feed.read_parts(READ_PARTS);
            let next = match parts.as_ref().map(|parts| parts.last()) {
                Ok(Some(Stored::Messages(batch))) => batch.last_seq() + 1,
                Ok(Some(Stored::Missing { last, .. })) => last + 1,
                Ok(None) => return (None, Ok(Vec::new())),
                Err(_) => next,
            };
            (Some((feed, next)), parts)
        })
        .await;
        self.open = open;
        parts
    }
}

/// Why a feed has stopped on a link. The link is dialed again and resumes.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SendError {
    #[error("the feed is not signed")]
    Unsigned,
    #[error("a frame cannot be encoded")]
    Seal(#[from] SealError),
    #[error("the connection is lost")]
    Connection(#[from] quinn::ConnectionError),
    #[error("the stream cannot be written")]
    Write(#[from] quinn::WriteError),
    #[error("the stream is closed")]
    Closed(#[from] quinn::ClosedStream),
}

#[cfg(test)]
mod tests {
    use bellwether_broker::InstanceSettings;
    use bellwether_message::{Draft, KeyRing, Pattern, Topic};

    use super::*;
    use crate::testing::source;

    #[tokio::test(start_paused = true)]
    async fn unwanted_messages_are_reported_before_the_backlog_loses_them() {
        assert_eq!(
            published_until_reported(Instance::Health).await,
            20,
            "half of the backlog"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn where_quiet_nodes_publish_nothing_they_are_reported_after_five_seconds() {
        assert_eq!(published_until_reported(Instance::Events).await, 11);
    }

    /// Publishes two unwanted messages a second into a backlog of 40.
    async fn published_until_reported(instance: Instance) -> usize {
        let source = source("a", 1);
        let keyring = KeyRing::new("c", ["0123456789abcdef0123456789abcdef"]).unwrap();
        let mut settings = Instance::ALL.map(InstanceSettings::default_for);
        settings[instance.index()].backlog_messages = 40;
        let broker = Broker::new("c", Source::clone(&source), Some(&keyring), &settings);
        let writer = FeedWriter::new(&broker, instance, 1, source);
        let wanted = Pattern::new("wanted").unwrap();
        writer.change(&broker, |feed, head| feed.replace_patterns(vec![(wanted, 1, 0)], head));
        let (draft, mut since) = (Draft::new(Topic::new("other").unwrap(), "e").text("x"), None);
        let mut published = 0;
        loop {
            broker.publish(instance, &draft).unwrap();
            published += 1;
            writer.lock().fill(&broker, &mut FrameBuffer::default()).unwrap();
            if writer.report_skips_at(&broker, &mut since).unwrap() <= Instant::now() {
                break;
            }
            // A single message would be reported later than the next one arrives.
            tokio::time::advance(SKIP_AFTER / 2).await;
        }
        published
    }
}
