//! Removes single messages once they have expired, and appends markers for topics that become empty by age.
//!
//! Each message has its time in a header, so a new home finds all of them in the log. Copies get the removals as purges.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bellwether_message::bucket::sets_value;
use bellwether_message::{DEFAULT_EVENT, Draft, EXPIRES_AT, Envelope, Timestamp, Topic};
use bellwether_store::StreamScan;
use bellwether_streams::{Expect, Expiring, Purge, Ranges};
use tokio::time::sleep;

use super::queue::{Request, Waiting};
use super::reading::version_of;
use super::stream::Stream;
use super::writer::Writer;
use super::{Append, PurgeError};

/// Messages that are removed before the stream serves its other requests. Each may take a sync.
const AT_ONCE: usize = 128;
/// Shortest time between two rounds.
const PAUSE: Duration = Duration::from_millis(20);
/// Longest sleep: the clock may be set meanwhile. Also the pause after an error.
const MAX_PAUSE: Duration = Duration::from_secs(10);
/// Pause while too few copies answer.
const COPIES_PAUSE: Duration = Duration::from_secs(1);
/// Markers that wait to be appended. When there are this many, nothing more is removed for its age.
pub(super) const MAX_MARKERS: usize = 1_024;

impl Stream {
    /// Asks the writer to remove messages whenever one has expired, until the stream ends.
    pub(super) async fn run_expiry(self: Arc<Self>) {
        let (mut next, mut stored) = (self.next_expiry.subscribe(), self.stored.subscribe());
        let asking = async {
            loop {
                let due = *next.borrow_and_update();
                let left = due.map(|due| due.since(self.node.broker.timestamp()));
                if left.is_some_and(|left| left.is_zero()) {
                    // The writer answers by the next time, so only one request waits.
                    self.ask(Request::Expire);
                    let _ = next.changed().await;
                    sleep(PAUSE).await;
                    continue;
                }
                tokio::select! {
                    _ = next.changed() => {}
                    () = sleep(left.unwrap_or_default().min(MAX_PAUSE)), if left.is_some() => {}
                }
            }
        };
        // A stream that never expires anything is not woken by each append.
        let mut settings = self.exchange.settings.subscribe();
        while !self.settings().additions.removes_expired {
            tokio::select! {
                _ = settings.changed() => {}
                () = self.exchange.has_ended() => return,
            }
        }
        self.ask(Request::Expire);
        tokio::select! {
            () = asking => {}
            _ = stored.wait_for(|stored| stored.has_ended) => {}
        }
    }
}

impl Writer {
    /// Remembers when a message that was appended expires.
    pub(super) fn on_expiring(&mut self, stream: &Stream, time: Timestamp, number: u64) {
        self.expiring.add(time, number);
        stream.next_expiry.send_if_modified(|next| {
            let is_earlier = next.is_none_or(|next| time < next);
            if is_earlier {
                *next = Some(time);
            }
            is_earlier
        });
    }

    /// Removes some messages that have expired, and announces when the next ones do.
    pub(super) fn remove_expired(&mut self, stream: &Arc<Stream>) {
        if !stream.settings().additions.removes_expired {
            self.expiring = Expiring::default();
            stream.next_expiry.send_replace(None);
            return;
        }
        let now = stream.node.broker.timestamp();
        if self.uncopied.is_some() {
            // The log has messages that do not count yet, until enough copies are back.
            stream.next_expiry.send_replace(Some(now.after(COPIES_PAUSE)));
            return;
        }
        let one = Purge {
            pattern: None,
            from: Some(1),
            through: 1,
        };
        // First: after an error, the whole log is read again.
        if let Err(err) = stream.with_state(|state| state.removed.check(&one)) {
            tracing::warn!(stream = %stream.name(), %err, "messages of a stream have expired, and stay");
            stream.next_expiry.send_replace(Some(now.after(MAX_PAUSE)));
            return;
        }
        let next = match self.remove_due(stream, now) {
            Ok(()) => self.expiring.next_due(),
            Err(err) => {
                tracing::warn!(stream = %stream.name(), %err, "messages of a stream have expired and cannot be removed: this is tried again");
                self.expiring = Expiring::default();
                Some(now.after(MAX_PAUSE))
            }
        };
        stream.next_expiry.send_replace(next);
    }

    fn remove_due(&mut self, stream: &Arc<Stream>, now: Timestamp) -> Result<(), PurgeError> {
        let storage = |err| stream.storage_error(err);
        if self.expiring.needs_log(now) {
            self.read_expiring(stream).map_err(storage)?;
        }
        let (mut numbers, mut messages) = (Ranges::default(), Vec::new());
        for number in std::iter::from_fn(|| self.expiring.take(now)).take(AT_ONCE) {
            if let Some(message) = find(stream, number).map_err(storage)? {
                numbers.insert(number, number);
                messages.push(message);
            }
        }
        for (first, through) in numbers.iter() {
            self.purge(
                stream,
                Purge {
                    pattern: None,
                    from: Some(first),
                    through,
                },
            )?;
        }
        for message in messages.iter().filter(|message| sets_value(message.head().headers())) {
            self.on_too_old(stream, message.topic()).map_err(storage)?;
        }
        Ok(())
    }

    /// Finds the messages that expire next in the log.
    fn read_expiring(&mut self, stream: &Stream) -> io::Result<()> {
        self.expiring.clear();
        let first = stream.with_state(|state| state.removed.through()) + 1;
        let mut scan = StreamScan::new(stream.log.clone(), first);
        while let Some(part) = scan.next_part()? {
            for (message, _) in part.messages {
                if let Some(time) = message.head().headers().expires_at()
                    && stream.has(message.topic(), message.seq(), version_of(&message))?
                {
                    self.expiring.add(time, message.seq());
                }
            }
        }
        Ok(())
    }

    /// A value on a topic was removed for its age. If that was the last message there, a marker may follow.
    pub(super) fn on_too_old(&mut self, stream: &Stream, topic: &str) -> io::Result<()> {
        if stream.settings().additions.marker_seconds.is_some() && stream.newest(topic)?.number == 0 {
            self.markers.extend(Topic::new(topic));
        }
        Ok(())
    }

    /// Appends the markers that wait, each unless its topic has got another message.
    pub(super) fn append_markers(&mut self, stream: &Arc<Stream>) {
        if self.markers.is_empty() || self.uncopied.is_some() {
            return;
        }
        let seconds = stream.settings().additions.marker_seconds.unwrap_or_default();
        let expires_at = stream.node.broker.timestamp().after(Duration::from_secs(seconds));
        let (ttl, expires_at) = (format!("{seconds}s"), expires_at.to_string());
        let markers = std::mem::take(&mut self.markers).into_iter().map(|topic| {
            let mut draft = Draft::new(topic, DEFAULT_EVENT);
            for (name, value) in [
                ("Nats-Marker-Reason", "MaxAge"),
                ("Nats-TTL", &ttl),
                (EXPIRES_AT, &expires_at),
            ] {
                // They are short and valid.
                let _ = draft.headers.push(name, value);
            }
            let bytes = draft.topic.as_str().len() + 256;
            Waiting::new(Append::new(draft, Expect::Number(0)), bytes, None).0
        });
        self.append(stream, markers.collect());
    }
}

/// The message with a number, unless it is removed.
fn find(stream: &Stream, number: u64) -> io::Result<Option<Envelope>> {
    let Some(message) = stream.log.find(number)? else {
        return Ok(None);
    };
    Ok(stream
        .has(message.topic(), number, version_of(&message))?
        .then_some(message))
}
