//! The messages that a group works on at this node: those that it publishes, or a stream that it keeps.

use std::io;
use std::time::Duration;

use bellwether_message::{Envelope, Place, Timestamp};
use bellwether_streams::{StreamFeed, StreamPart};
use tokio::time::{Instant, sleep_until};

use super::feed::{OwnFeeds, Part};
use super::group::Group;

/// Maximum number of messages that are counted at once.
const COUNTED_MESSAGES: usize = 1_024;

/// Time for which counting holds up nobody, and the pause after a longer one: this many times as long as it took.
const QUICK_COUNT: Duration = Duration::from_millis(20);
const COUNT_PAUSE: u32 = 20;
/// Shortest pause between two searches for jobs whose messages were removed. A stream with limits removes one with each
/// append. No such job is handed out meanwhile.
const SEARCH_INTERVAL: Duration = Duration::from_millis(50);

/// The messages that the task of a group reads, in their order.
#[derive(Debug)]
pub(super) enum Source {
    Own {
        feeds: OwnFeeds,
        /// Counts the messages behind those that were read.
        counting: Option<Box<OwnFeeds>>,
    },
    Stream(Box<GroupStream>),
}

/// A stream, if this node is its home. Otherwise there is nothing to read.
#[derive(Debug)]
pub(super) struct GroupStream {
    next: Place,
    feed: Option<StreamFeed>,
    /// When messages may be counted again, after a count that took long; and whether there is something to count.
    count_at: Option<Instant>,
    is_uncounted: bool,
    /// When the jobs may be searched for removed messages again, and whether that is necessary.
    search_at: Instant,
    needs_search: bool,
}

impl Source {
    /// Reads from a place on.
    pub(super) fn new(group: &Group, next: Place) -> Self {
        match group.stream() {
            None => Self::Own {
                feeds: group.own_feeds(next),
                counting: None,
            },
            Some(_) => Self::Stream(Box::new(GroupStream {
                next,
                feed: None,
                count_at: None,
                is_uncounted: false,
                search_at: Instant::now(),
                needs_search: false,
            })),
        }
    }

    /// The next place that is read.
    pub(super) fn next(&self) -> Place {
        match self {
            Self::Own { feeds, .. } => feeds.next(),
            Self::Stream(stream) => stream.next,
        }
    }

    /// Continues at another place.
    pub(super) fn skip_to(&mut self, place: Place) {
        match self {
            Self::Own { feeds, .. } => feeds.skip_to(place),
            Self::Stream(stream) => stream.next = place,
        }
    }

    /// Whether messages may be missing that were published before the first one that is there, and whether any others.
    pub(super) fn may_get_more(&self) -> (bool, bool) {
        match self {
            Self::Own { feeds, .. } => (feeds.may_get_earlier(), feeds.may_get_later()),
            Self::Stream(_) => (false, false),
        }
    }

    /// Moves to a place before which nothing was published at this time or later.
    pub(super) async fn seek(self, group: &Group, time: Timestamp) -> Self {
        match self {
            Self::Own { feeds, counting } => Self::Own {
                feeds: feeds.seek(time).await,
                counting,
            },
            Self::Stream(mut stream) => {
                // If the stream cannot be opened, reading begins at the first message, and the dispatcher leaves out
                // the messages before `time`.
                if let Ok(Some(feed)) = stream.open(group).await {
                    let number = feed.number_at(time).await;
                    stream.next.seq = stream.next.seq.max(number);
                }
                Self::Stream(stream)
            }
        }
    }

    /// Reads on, up to `max` messages or some more. Nothing if there is nothing more at present.
    pub(super) async fn read(self, group: &Group, max: usize) -> (Self, io::Result<Vec<Part>>) {
        match self {
            Self::Own { feeds, mut counting } => {
                let (feeds, read) = feeds.read(max).await;
                counting = counting.filter(|counting| counting.next() > feeds.next());
                (Self::Own { feeds, counting }, read)
            }
            Self::Stream(mut stream) => {
                let read = stream.read(group, max).await;
                (Self::Stream(stream), read.map(|part| part.into_iter().collect()))
            }
        }
    }

    /// Reads the messages of unloaded jobs again, and gives them to the group. The places are in order.
    pub(super) async fn read_again(&mut self, group: &Group, mut places: &[Place]) -> io::Result<()> {
        while let Some(&first) = places.first() {
            let run = group.lock().dispatcher.first_run(places);
            let (messages, next) = self.read_run(group, first, run).await?;
            let read;
            (read, places) = places.split_at(places.partition_point(|place| *place < next));
            if read.is_empty() {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            group.change(|state, _| state.dispatcher.on_read_again(read, &messages));
        }
        Ok(())
    }

    /// Reads about `count` messages from `first` on, without moving. Also returns the place behind what it has read.
    async fn read_run(&mut self, group: &Group, first: Place, count: usize) -> io::Result<(Vec<Envelope>, Place)> {
        if let Self::Stream(stream) = self {
            let feed = stream.open(group).await?.ok_or(io::ErrorKind::NotFound)?;
            let read = feed.read_again(first.seq, first.seq + count as u64 - 1).await;
            let (messages, through) = read.map_err(io::Error::other)?;
            return Ok((messages, Place::after(first.epoch, through)));
        }
        let (feeds, parts) = group.own_feeds(first).read(count).await;
        let messages = parts?.iter().flat_map(Part::messages).cloned().collect();
        Ok((messages, feeds.next()))
    }

    /// Counts some of the messages that are not read yet. Returns whether these were all.
    pub(super) async fn count(self, group: &Group) -> (Self, bool) {
        match self {
            Self::Own { feeds, counting } => {
                let mut counting = counting.map_or_else(|| feeds.again(), |counting| *counting);
                let (next, matching) = group.next_match(counting.next());
                counting.skip_to(next);
                let (counting, read) = counting.read(matching.min(COUNTED_MESSAGES)).await;
                let parts = read.unwrap_or_default();
                for part in &parts {
                    group.lock().dispatcher.count_ahead(part.messages());
                }
                let counting = Some(Box::new(counting));
                (Self::Own { feeds, counting }, parts.is_empty())
            }
            Self::Stream(mut stream) => {
                let began = Instant::now();
                stream.is_uncounted = stream.count_at.is_some_and(|at| at > began);
                if let (Some(feed), false) = (&stream.feed, stream.is_uncounted) {
                    group.count_stream(feed).await;
                    // With a million topics, a count takes seconds, in which the group reads no messages. So a slow
                    // count is followed by a long pause.
                    let took = Some(began.elapsed()).filter(|took| *took > QUICK_COUNT);
                    stream.count_at = took.map(|took| Instant::now() + took * COUNT_PAUSE);
                }
                (Self::Stream(stream), true)
            }
        }
    }

    /// Drops the jobs of a group whose messages were removed since.
    pub(super) fn drop_removed(&mut self, group: &Group) {
        let Self::Stream(stream) = self else { return };
        stream.needs_search |= stream.feed.as_mut().is_some_and(|feed| feed.has_removed());
        if stream.needs_search && stream.search_at <= Instant::now() {
            group.change(|state, _| state.dispatcher.drop_removed());
            (stream.search_at, stream.needs_search) = (Instant::now() + SEARCH_INTERVAL, false);
        }
    }

    /// Opens the stream again if it has ended here.
    pub(super) async fn reopen(&mut self, group: &Group) {
        if let Self::Stream(stream) = self
            && stream.feed.is_some()
        {
            // If that fails, so does the next read, which is then tried again.
            let _ = stream.open(group).await;
        }
    }

    /// Waits until something matching was published since the last read. Cancel safe.
    pub(super) async fn changed(&mut self, group: &Group) {
        match self {
            Self::Own { .. } => group.watch.changed().await,
            Self::Stream(stream) => {
                let count_at = stream.count_at.filter(|_| stream.is_uncounted);
                let search_at = stream.needs_search.then_some(stream.search_at);
                let due = [count_at, search_at].into_iter().flatten().min();
                let is_due = async {
                    match due {
                        Some(at) => sleep_until(at).await,
                        None => std::future::pending().await,
                    }
                };
                // Without a feed, another node hands out the messages.
                let Some(feed) = &stream.feed else {
                    return std::future::pending().await;
                };
                let oldest_job = group.lock().dispatcher.oldest().map(Envelope::seq);
                tokio::select! {
                    () = feed.changed(oldest_job, stream.next.seq) => {}
                    () = is_due => {}
                }
            }
        }
    }
}

impl GroupStream {
    async fn open(&mut self, group: &Group) -> io::Result<Option<&mut StreamFeed>> {
        if self.feed.as_ref().is_none_or(|feed| feed.has_ended()) {
            self.feed = group.feed().await?;
            if let Some(feed) = &self.feed {
                group.lock().dispatcher.set_removals(feed.removals());
                self.needs_search = true;
            }
        }
        Ok(self.feed.as_mut())
    }

    async fn read(&mut self, group: &Group, max: usize) -> io::Result<Option<Part>> {
        let next = self.next.seq;
        let Some(feed) = self.open(group).await? else {
            return Ok(None);
        };
        let selection = group.selection();
        if let Some(through) = selection.after.filter(|after| next <= *after) {
            self.next.seq = through + 1;
            let messages = Vec::new();
            return Ok(Some(Part::Stream {
                first: next,
                messages,
                through,
            }));
        }
        let newest_through = selection.newest_through.unwrap_or_default();
        let read = feed.read(next, max, &selection.patterns, newest_through).await;
        group.set_stream_watch(feed.watch());
        let Some(mut part) = read.map_err(io::Error::other)? else {
            return Ok(None);
        };
        if let StreamPart::Messages(messages, _) = &mut part {
            group.keep_open_jobs(messages).await?;
        }
        let part = match part {
            StreamPart::Removed(last) => Part::Deleted {
                epoch: self.next.epoch,
                first: next,
                last,
            },
            StreamPart::Messages(messages, through) => Part::Stream {
                first: next,
                messages,
                through,
            },
        };
        let (Part::Deleted { last, .. } | Part::Stream { through: last, .. }) = &part else {
            return Ok(None);
        };
        self.next.seq = last + 1;
        Ok(Some(part))
    }
}
