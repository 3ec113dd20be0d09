//! Has messages removed once they are too old, and appends markers for topics that become empty by age.
//!
//! A message with an age of its own has its end in a header, so a new home finds all of them in the log. Copies get
//! the removals as purges.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bellwether_message::bucket::sets_value;
use bellwether_message::{Envelope, Pattern, Timestamp, Topic};
use bellwether_store::StreamScan;
use tokio::time::sleep;

use super::queue::{Request, Waiting};
use super::stream::Stream;
use super::writer::Writer;
use crate::requests::{PurgeError, version_of};
use crate::rules::admission::marker_append;
use crate::rules::{Ages, Expect, Expiring, Marker, Purge, Ranges, SteadyClock};

/// Messages that are removed before the stream serves its other requests.
const AT_ONCE: usize = 128;
/// Shortest time between two rounds.
const PAUSE: Duration = Duration::from_millis(20);
/// Longest sleep: the clock may be set meanwhile. Also the pause after an error.
pub(super) const MAX_PAUSE: Duration = Duration::from_secs(10);
/// Pause before what cannot be removed yet is tried again: too few copies answer, the clock is doubted, or a marker has
/// to be appended first.
pub(super) const AGAIN_AFTER: Duration = Duration::from_millis(250);
/// Markers that wait to be appended. When there are this many, nothing more is removed for its age.
pub(super) const MAX_MARKERS: usize = 1_024;

impl Stream {
    /// Has the writer look for messages that are too old at this time, or earlier.
    pub(super) fn expire_by(&self, time: Timestamp) {
        self.next_expiry.send_if_modified(|next| {
            let is_earlier = next.is_none_or(|next| time < next);
            if is_earlier {
                *next = Some(time);
            }
            is_earlier
        });
    }
}

/// Asks the writer to remove messages whenever one has expired, until the stream ends.
pub(crate) async fn run_expiry(stream: Arc<Stream>) {
    let (mut next, mut stored) = (stream.next_expiry.subscribe(), stream.stored.subscribe());
    let asking = async {
        let mut shown = stream.node.broker.timestamp();
        loop {
            let (due, now) = (*next.borrow_and_update(), stream.node.broker.timestamp());
            let left = due.map(|due| due.since(now));
            // What was put off while the clock was ahead must not wait until the clock shows that time again.
            let is_set_back = now < std::mem::replace(&mut shown, now);
            if is_set_back || left.is_some_and(|left| left.is_zero()) {
                // The writer answers by setting `next_expiry`. Waiting for that keeps further requests from piling
                // up in the queue.
                stream.ask(Request::Expire);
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
    // Until the stream has a limit of age, this task waits only for changes of the settings. Waiting on `stored`,
    // as below, would wake it for each append.
    let mut settings = stream.bridge.settings.subscribe();
    while !stream.with_state(|state| state.ages.has_limit()) {
        tokio::select! {
            _ = settings.changed() => {}
            () = stream.bridge.has_ended() => return,
        }
    }
    stream.ask(Request::Expire);
    tokio::select! {
        () = asking => {}
        _ = stored.wait_for(|stored| stored.has_ended) => {}
    }
}

impl Writer {
    /// Removes some messages that have expired, and announces when the next ones do.
    pub(super) fn remove_expired(&mut self, stream: &Arc<Stream>) {
        let ages = stream.with_state(|state| state.ages);
        if !ages.has_own {
            self.expiring = Expiring::default();
            stream.next_expiry.send_replace(None);
            return;
        }
        let now = stream.node.broker.timestamp();
        // Only records the time. A jump of the wall clock is found by comparing it with the previous record, so there
        // has to be one from before the first value expires.
        self.steady_clock.is_steady(stream.node.uptime(), now, Duration::ZERO);
        if self.put_off_at.take_if(|at| now < *at).is_some() {
            self.expiring = Expiring::default();
        }
        if self.awaiting_copies.is_some() {
            // The log ends with messages that are not committed. Nothing is removed until enough copies are back.
            stream.next_expiry.send_replace(Some(now.after(AGAIN_AFTER)));
            return;
        }
        // Whether another purge fits is checked first, because after an error in `remove_due` the whole log is read
        // again. A bucket goes on even if none fits: its values are ended by markers, which need no purge.
        if let Err(err) = stream.with_state(|state| state.removed.check(&Purge::between((1, 1))))
            && !ages.is_bucket
        {
            tracing::warn!(stream = %stream.name(), %err, "messages of a stream have expired, and stay");
            stream.next_expiry.send_replace(Some(now.after(MAX_PAUSE)));
            return;
        }
        let next = match self.remove_due(stream, ages.is_bucket, now) {
            Ok(()) => self.expiring.next_due(),
            Err(err) => {
                tracing::warn!(stream = %stream.name(), %err, "messages of a stream have expired and cannot be removed: this is tried again");
                self.expiring = Expiring::default();
                Some(now.after(MAX_PAUSE))
            }
        };
        stream.next_expiry.send_replace(next);
    }

    fn remove_due(&mut self, stream: &Arc<Stream>, is_bucket: bool, now: Timestamp) -> Result<(), PurgeError> {
        let storage = |err| stream.storage_error(err);
        if self.expiring.needs_log(now) {
            self.read_expiring(stream).map_err(storage)?;
        }
        let due: Vec<u64> = std::iter::from_fn(|| self.expiring.take(now)).take(AT_ONCE).collect();
        let (mut numbers, mut purges, mut emptied) = (Ranges::default(), Vec::new(), Vec::new());
        let mut singles = Vec::new();
        let has_space = stream.with_state(|state| state.removed.has_plenty_of_space());
        for number in due {
            let Some(message) = find(stream, number).map_err(storage)? else {
                continue;
            };
            let Ok(topic) = Topic::new(message.topic()) else {
                continue;
            };
            let expires_at = message.head().headers().expires_at();
            let age = expires_at.map_or(Duration::ZERO, |end| end.since(message.timestamp()));
            if !self.steady_clock.is_steady(stream.node.uptime(), now, age) {
                self.expiring.add(now.after(SteadyClock::doubt_for(age)), number);
                self.put_off_at = Some(now);
                continue;
            }
            let is_value = sets_value(message.head().headers());
            let is_of_key = is_bucket && stream.newest(topic.as_str()).map_err(storage)?.number == number;
            let has_history = version_of(&message) > 1 && stream.settings().max_messages_per_topic != Some(1);
            // Removing the newest value of a key would make an earlier value the newest. So a marker is appended first,
            // and the expired value is looked at again a moment later.
            if is_of_key && is_value {
                let marker = stream.with_state(|state| state.ages.marker_by_own_age);
                self.markers.extend(marker.map(|marker| (topic, marker)));
                self.expiring.add(now.after(AGAIN_AFTER), number);
            } else if is_of_key && (has_history || has_space) {
                // The key has no value, and its last message has expired, so its whole topic is purged. Unlike the
                // purge of a single number, that purge can be forgotten later.
                let (pattern, from, through) = (Some(Pattern::from(topic)), None, number);
                purges.push(Purge { pattern, from, through });
            } else {
                emptied.extend(is_value.then(|| topic.clone()));
                singles.push((topic, number));
            }
        }
        // A message whose whole key is purged above gets no purge of its own, or it would be counted twice.
        for (topic, number) in singles {
            let has_it = |purge: &Purge| purge.pattern.as_ref().is_some_and(|key| key.matches(topic.as_str()));
            if !purges.iter().any(has_it) {
                numbers.insert(number, number);
            }
        }
        purges.extend(numbers.iter().map(Purge::between));
        if is_bucket {
            // Purges that do not fit are left out. Their messages stay, but are not read as values, and their removal
            // is tried again after the next start.
            purges.retain(|purge| stream.with_state(|state| state.removed.check(purge).is_ok()));
        }
        self.purge_expired(stream, purges)?;
        for topic in emptied {
            let noted = self.on_too_old(stream, topic, |ages| ages.marker_by_own_age);
            noted.map_err(storage)?;
        }
        Ok(())
    }

    /// Finds the messages that expire next in the log.
    fn read_expiring(&mut self, stream: &Stream) -> io::Result<()> {
        self.expiring.clear();
        let first = stream.with_state(|state| state.removed.through()) + 1;
        let ages = stream.with_state(|state| state.ages);
        let mut scan = StreamScan::new(stream.log.clone(), first);
        while let Some(part) = scan.next_part()? {
            for (message, _) in part.messages {
                if let Some(time) = ages.own_end(&message)
                    && stream.moment().has_stored(&message)?
                {
                    self.expiring.add(time, message.seq());
                }
            }
        }
        Ok(())
    }

    /// A value on a topic was removed for its age. If that was the last message there, a marker may follow.
    pub(super) fn on_too_old(
        &mut self,
        stream: &Stream,
        topic: Topic,
        marker: impl FnOnce(&Ages) -> Option<Marker>,
    ) -> io::Result<()> {
        if let Some(marker) = stream.with_state(|state| marker(&state.ages))
            && stream.newest(topic.as_str())?.number == 0
        {
            self.markers.push((topic, marker));
        }
        Ok(())
    }

    /// Appends the markers that wait, each unless its topic has got another message.
    pub(super) fn append_markers(&mut self, stream: &Arc<Stream>) {
        if self.markers.is_empty() || self.awaiting_copies.is_some() {
            return;
        }
        let now = stream.node.broker.timestamp();
        let markers = std::mem::take(&mut self.markers).into_iter().map(|(topic, marker)| {
            let (append, bytes) = marker_append(marker, topic, Expect::Number(0), now);
            Waiting::new(append, bytes).0
        });
        self.append(stream, markers.collect());
    }
}

/// The message with a number, unless it is removed.
fn find(stream: &Stream, number: u64) -> io::Result<Option<Envelope>> {
    // Messages mostly expire in their order, so the scan goes on where the last one has ended.
    let mut scan = stream.scan(number);
    let mut part = scan.next_part()?.into_iter().flat_map(|part| part.messages);
    stream.remember(&scan);
    let Some((message, _)) = part.find(|(message, _)| message.seq() == number) else {
        return Ok(None);
    };
    Ok(stream.moment().has_stored(&message)?.then_some(message))
}
