//! The reading side of a zone stream: announces patterns and capacity, verifies messages, and names the holes to
//! request.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::{Broker, Delivery, GapCause, InterestUpdate, MAX_PATTERNS, Scope};
use bellwether_message::{BatchBuilder, Instance, KeyId, KeyRing, NodeId, Opener, Pattern, Source, StreamHeader};
use bytes::{Bytes, BytesMut};

use super::relayed_feed::{Destination, Item, RelayedFeed};
use super::{FromSender, ToSender, decode, put};
use crate::control;
use crate::feed_reader::{ReceiveError, dropped, opener};
use crate::frame::{Frame, FrameError, FrameParser};
use crate::incoming_feed::OrderError;
use crate::replay::{ReplayRequest, ReplayStart};
use crate::upstream::{Carrier, Upstreams};

/// Size in bytes of the items that may wait for holes. When full, the stream is not read, so that a narrow line is left
/// to the replays.
const MAX_HELD_BYTES: usize = 4 * 1024 * 1024;
/// Highest number of a feed: a sender has no more sources.
const MAX_FEED: u32 = 32_768;
/// Time after which a hole is requested again.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(500);
/// A hole becomes a gap once later messages wait for it, and its origin has not answered for this long.
const ASKED_FOR: Duration = Duration::from_secs(15);

/// The parts of the node that a reader works with.
pub struct ReadContext<'a, C> {
    /// Gets the messages, and has the interest.
    pub broker: &'a Broker,
    /// The sources of that broker.
    pub sources: &'a Upstreams<C>,
    /// Name of the cluster.
    pub cluster: &'a str,
    /// Verifies the messages.
    pub keyring: &'a KeyRing,
}

/// Messages that are missing before the place at which a stream has a feed.
#[derive(Debug, Clone)]
pub struct Hole {
    /// Number of the feed in the stream.
    pub feed: u32,
    /// Writer of the feed.
    pub source: Arc<Source>,
    /// Requests the messages from it.
    pub request: ReplayRequest,
}

/// Reads one zone stream.
pub struct ZoneReader<C> {
    parser: FrameParser,
    frames: Frames<C>,
    /// Version of the interest that was announced last; `None` before the first.
    version: Option<u64>,
    /// The highest version that has added an announced pattern.
    committed: u64,
    /// Number of the last resize of a queue group that was announced.
    resize: u64,
    /// The last credit that was sent, and whether buffers were filling up.
    credit: Option<(u64, bool)>,
}

/// The nodes whose feeds a [`ZoneReader`] reads.
#[derive(Debug, Clone)]
pub enum Origins {
    /// These nodes.
    Only(BTreeSet<NodeId>),
    /// All other nodes.
    Except(BTreeSet<NodeId>),
}

impl Origins {
    /// Every node.
    pub const ALL: Self = Self::Except(BTreeSet::new());

    fn contains(&self, node: &NodeId) -> bool {
        match self {
            Self::Only(nodes) => nodes.contains(node),
            Self::Except(nodes) => !nodes.contains(node),
        }
    }
}

/// The parts of a [`ZoneReader`] that process frames, without the parser that splits the stream.
struct Frames<C> {
    instance: Instance,
    origins: Origins,
    announced: BTreeMap<u64, Pattern>,
    feeds: BTreeMap<u32, Feed<C>>,
    /// The feeds with a hole.
    holes: BTreeMap<u32, Asking>,
    /// The feeds whose queue groups may still choose the way of an earlier stream.
    doubted: BTreeSet<u32>,
    /// The feed whose messages are in `bodies`, and their byte ranges in its batch. They are verified together.
    collecting: u32,
    bodies: Vec<Range<usize>>,
    /// Queue groups that have chosen this node, each with the index of the message in `bodies`.
    chosen: Vec<(usize, Pattern)>,
    /// Queue groups that have chosen this node for the next message.
    next_chosen: Vec<Pattern>,
    /// Number of messages of the stream so far.
    taken: u64,
    has_confirmed: bool,
}

struct Feed<C> {
    relayed: RelayedFeed<C>,
    header: StreamHeader,
    /// Created with the first message under the header.
    opening: Option<(Opener, BatchBuilder)>,
}

/// The requests for a hole.
#[derive(Debug, Default)]
struct Asking {
    is_under_way: bool,
    again_at: Duration,
    /// Since when nothing of the hole has arrived, if a request has failed.
    failing_since: Option<Duration>,
}

impl<C: Carrier> ZoneReader<C> {
    /// Begins a stream on which nothing was sent yet.
    pub fn new(instance: Instance) -> Self {
        Self {
            parser: FrameParser::default(),
            frames: Frames {
                instance,
                origins: Origins::ALL,
                announced: BTreeMap::new(),
                feeds: BTreeMap::new(),
                holes: BTreeMap::new(),
                doubted: BTreeSet::new(),
                collecting: 0,
                bodies: Vec::new(),
                chosen: Vec::new(),
                next_chosen: Vec::new(),
                taken: 0,
                has_confirmed: false,
            },
            version: None,
            committed: 0,
            resize: 0,
            credit: None,
        }
    }

    /// Reads only the feeds of these nodes. Two streams must never continue a feed at the same
    /// time: one may not have a pattern yet, and skip what the other has promised.
    #[must_use]
    pub fn limited(mut self, origins: Origins) -> Self {
        self.frames.origins = origins;
        self
    }

    /// Appends the frames that announce the changes of the interest since the last call; at first, all of it.
    pub fn announce(&mut self, broker: &Broker, out: &mut BytesMut) {
        self.announce_patterns(broker, out);
        self.announce_stalls(broker, out);
    }

    fn announce_patterns(&mut self, broker: &Broker, out: &mut BytesMut) {
        let update = {
            let interest = broker.interest();
            match self.version.replace(interest.version()) {
                Some(version) => interest.since(version),
                None => InterestUpdate::Whole(interest.entries().collect()),
            }
        };
        let Frames {
            instance, announced, ..
        } = &mut self.frames;
        // The pattern that a version has added, or `None` if it is removed.
        let changes: Vec<(u64, Option<Pattern>)> = match update {
            InterestUpdate::Changes(changes) => {
                let own = changes.into_iter().filter(|change| change.entry.instance == *instance);
                own.map(|change| (change.entry.added, change.added.then_some(change.entry.pattern)))
                    .collect()
            }
            InterestUpdate::Whole(entries) => {
                let own = entries.into_iter().filter(|entry| entry.instance == *instance);
                let whole: BTreeMap<u64, Pattern> = own.map(|entry| (entry.added, entry.pattern)).collect();
                let gone = announced.keys().filter(|added| !whole.contains_key(added));
                let gone: Vec<_> = gone.map(|added| (*added, None)).collect();
                let new = whole.into_iter().filter(|(added, _)| !announced.contains_key(added));
                gone.into_iter()
                    .chain(new.map(|(added, pattern)| (added, Some(pattern))))
                    .collect()
            }
        };
        if changes.is_empty() {
            return;
        }
        for (added, pattern) in changes {
            match pattern {
                Some(pattern) => {
                    put(&ToSender::Add(added, pattern.as_str()), out);
                    announced.insert(added, pattern);
                    self.committed = self.committed.max(added);
                }
                None => {
                    put(&ToSender::Remove(added), out);
                    announced.remove(&added);
                }
            }
        }
        put(&ToSender::Commit(self.committed), out);
    }

    fn announce_stalls(&mut self, broker: &Broker, out: &mut BytesMut) {
        let interest = broker.interest();
        for (resize, size) in interest.resized_after(self.resize) {
            // The sender would ignore a queue group that it does not know yet.
            if Some(size.entry.added) > self.version {
                break;
            }
            self.resize = resize;
            if size.entry.instance == self.frames.instance {
                put(&ToSender::Stalled(size.entry.added, size.members == 0), out);
            }
        }
    }

    /// Appends the credit of the sender if it has changed much. The stream gets one in `shares` parts of the capacity.
    /// Returns whether buffers are filling up: then the credit may grow without any further message.
    pub fn announce_credit(&mut self, broker: &Broker, shares: usize, now: Duration, out: &mut BytesMut) -> bool {
        let capacity = broker.free_capacity(self.frames.instance, Scope::Mesh, now);
        let share = (capacity.messages / shares.max(1)).max(usize::from(capacity.is_all)) as u64;
        let (until, is_filling) = (self.frames.taken + share, !capacity.is_all);
        let is_known =
            |(before, was_filling): (u64, bool)| until.abs_diff(before) <= share / 4 && was_filling == is_filling;
        if !self.credit.is_some_and(is_known) {
            self.credit = Some((until, is_filling));
            put(&ToSender::Credit(until, is_filling), out);
        }
        is_filling
    }

    /// Takes the next bytes of the stream, and delivers every complete frame.
    ///
    /// # Errors
    /// [`ReceiveError`]; the stream must be given up.
    pub fn take(&mut self, chunk: Bytes, context: &ReadContext<'_, C>) -> Result<(), ReceiveError> {
        self.parser.push(chunk);
        while let Some(frame) = self.parser.next_frame()? {
            match frame {
                Frame::Message { delta, body } => self.frames.on_message(delta, body, context)?,
                Frame::Mark { body } => decode(body)?.map_or(Ok(()), |mark| self.frames.on_mark(mark, context))?,
            }
        }
        self.frames.flush(context)
    }

    /// Continues the feeds that could not be continued before. Call it when members or the interest have changed.
    ///
    /// # Errors
    /// [`OrderError`]; the stream must be given up.
    pub fn look_again(&mut self, context: &ReadContext<'_, C>) -> Result<(), OrderError> {
        let feeds: Vec<u32> = self.frames.feeds.keys().copied().collect();
        let mut feeds = feeds.into_iter();
        feeds.try_for_each(|feed| self.frames.with_feed(feed, context, RelayedFeed::try_to_continue))
    }

    /// Makes the next messages be verified by the keyring that is passed with them.
    pub fn on_new_keyring(&mut self) {
        self.frames.feeds.values_mut().for_each(|feed| feed.opening = None);
    }

    /// Whether more of the stream may be read now.
    pub fn has_room(&self) -> bool {
        let waiting = self.frames.holes.keys().filter_map(|feed| self.frames.feeds.get(feed));
        waiting.map(|feed| feed.relayed.held_bytes).sum::<usize>() < MAX_HELD_BYTES
    }

    /// Whether a source has confirmed a pattern since the last call.
    pub fn take_confirmed(&mut self) -> bool {
        std::mem::take(&mut self.frames.has_confirmed)
    }

    /// Whether [`next_hole`](Self::next_hole) and [`report_doubts`](Self::report_doubts) have to be called now and then, even
    /// if nothing arrives.
    pub fn needs_checks(&self) -> bool {
        !self.frames.holes.is_empty() || !self.frames.doubted.is_empty()
    }

    /// Tells queue groups of the messages that origins may have sent the way of an earlier stream, if that is due.
    pub fn report_doubts(&mut self, context: &ReadContext<'_, C>, now: Duration) {
        let Frames {
            instance,
            announced,
            feeds,
            doubted,
            ..
        } = &mut self.frames;
        let to = destination(context, *instance, announced);
        doubted.retain(|number| {
            feeds
                .get(number)
                .is_some_and(|feed| feed.relayed.report_doubt(&to, now))
        });
    }

    /// Returns a hole to request now. [`on_request_over`](Self::on_request_over) must follow.
    pub fn next_hole(&mut self, context: &ReadContext<'_, C>, now: Duration) -> Option<Hole> {
        let frames = &mut self.frames;
        let due = frames.holes.iter_mut();
        let due = due.filter(|(_, asking)| !asking.is_under_way && asking.again_at <= now);
        let (number, asking) = due.min_by_key(|(_, asking)| asking.again_at)?;
        asking.is_under_way = true;
        let feed = &frames.feeds.get(number)?.relayed;
        let (first, through, patterns) = feed.missing(&destination(context, frames.instance, &frames.announced))?;
        let mut request = ReplayRequest {
            instance: frames.instance as u8,
            epoch: feed.source.epoch.0,
            patterns: patterns.iter().map(Pattern::to_string).collect(),
            start: ReplayStart::Seq(first),
            through,
            query: Default::default(),
        };
        if control::encode(&request).is_none() {
            // More patterns than fit into a frame.
            request.patterns = vec!["*".to_owned(), "$bw:*".to_owned()];
        }
        Some(Hole {
            feed: *number,
            source: feed.source.clone(),
            request,
        })
    }

    /// Delivers a part of the answer for a hole, which accounts for everything up to `seen`.
    ///
    /// # Errors
    /// [`OrderError`]; the stream must be given up.
    pub fn on_replayed(
        &mut self,
        hole: &Hole,
        (deliveries, seen): (VecDeque<Delivery>, u64),
        context: &ReadContext<'_, C>,
    ) -> Result<(), OrderError> {
        let Some(asking) = self.frames.asking(hole) else {
            return Ok(());
        };
        asking.failing_since = None;
        self.frames
            .with_feed(hole.feed, context, |feed, to| feed.on_replayed(deliveries, seen, to))
    }

    /// Records that nothing more of a request arrives. What is still missing is requested again, or becomes a gap.
    ///
    /// # Errors
    /// [`OrderError`]; the stream must be given up.
    pub fn on_request_over(
        &mut self,
        hole: &Hole,
        context: &ReadContext<'_, C>,
        now: Duration,
    ) -> Result<(), OrderError> {
        let Some(asking) = self.frames.asking(hole) else {
            return Ok(());
        };
        let failing_for = now.saturating_sub(*asking.failing_since.get_or_insert(now));
        // An origin that stays away is asked ever more rarely.
        (asking.is_under_way, asking.again_at) = (false, now + ASK_AGAIN_AFTER.max(failing_for.min(ASKED_FOR) / 8));
        self.frames.with_feed(hole.feed, context, |feed, to| {
            match feed.is_over() || (failing_for >= ASKED_FOR && feed.holds_deliveries()) {
                true => feed.give_up(to),
                false => Ok(()),
            }
        })
    }
}

impl<C: Carrier> Frames<C> {
    fn on_message(&mut self, feed: u64, body: &[u8], context: &ReadContext<'_, C>) -> Result<(), ReceiveError> {
        let number = u32::try_from(feed).map_err(|_| OrderError)?;
        let is_large = BatchBuilder::is_large(body);
        if number != self.collecting || is_large {
            self.flush(context)?;
        }
        let feed = self.feeds.get_mut(&number).ok_or(OrderError)?;
        let (_, batch) = match &mut feed.opening {
            Some(opening) => opening,
            none => none.insert((
                opener(context.keyring, context.cluster, &feed.header)?,
                BatchBuilder::signed_by(feed.relayed.source.clone(), Some(feed.header.key)),
            )),
        };
        let (index, at) = (self.bodies.len(), batch.append(body));
        self.chosen
            .extend(self.next_chosen.drain(..).map(|group| (index, group)));
        self.bodies.push(at..at + body.len());
        (self.collecting, self.taken) = (number, self.taken + 1);
        if is_large || batch.is_full() {
            self.flush(context)
        } else {
            Ok(())
        }
    }

    fn on_mark(&mut self, mark: FromSender<'_>, context: &ReadContext<'_, C>) -> Result<(), ReceiveError> {
        if !matches!(mark, FromSender::Chosen(_)) {
            self.flush(context)?;
        }
        let (number, item) = match mark {
            FromSender::Chosen(group) => {
                let group = Pattern::new(group)
                    .ok()
                    .filter(|_| self.next_chosen.len() < MAX_PATTERNS);
                self.next_chosen.push(group.ok_or(FrameError::Malformed)?);
                return Ok(());
            }
            FromSender::Feed(number, header) => {
                let header = StreamHeader::decode(header);
                let header = header.filter(|header| header.instance == self.instance && number <= MAX_FEED);
                let header = header.ok_or(ReceiveError::Header)?;
                let is_read = self.origins.contains(&header.source.node);
                let feed = Feed {
                    relayed: RelayedFeed::new(Arc::new(header.source.clone()), is_read),
                    header,
                    opening: None,
                };
                self.feeds.insert(number, feed);
                self.holes.remove(&number);
                return Ok(());
            }
            FromSender::Key(number, key) => {
                let feed = self.feeds.get_mut(&number).ok_or(OrderError)?;
                (feed.header.key, feed.opening) = (KeyId(key), None);
                return Ok(());
            }
            FromSender::Time(number, time) => {
                let origin = &self.feeds.get(&number).ok_or(OrderError)?.relayed.source.node;
                context.broker.on_time_told(origin, self.instance, time.into());
                return Ok(());
            }
            FromSender::Live(feed, version, from) => (feed, Item::Live(version, from)),
            FromSender::Gap(feed, first, last, cause) => {
                // A later version may know further causes.
                let cause = GapCause::from_name(cause).unwrap_or(GapCause::LinkOverrun);
                (feed, Item::Gap(first, last, cause))
            }
            FromSender::LostChoices(feed, first, last) => (feed, Item::LostChoices(first, last)),
            FromSender::Dropped(feed, group, first, last, count) => {
                let group = Pattern::new(group).map_err(|_| FrameError::Malformed)?;
                (feed, Item::Dropped(group, dropped(first, last, count)?))
            }
            FromSender::Skipped(feed, through) => (feed, Item::Skipped(through)),
            FromSender::Ended(feed, last) => (feed, Item::Ended(last)),
        };
        Ok(self.with_feed(number, context, |feed, to| feed.on_item(item, to))?)
    }

    /// Verifies the messages collected, and passes them to their feed. One that fails ends the stream: the origin's
    /// replay then brings it, or a gap in its place.
    fn flush(&mut self, context: &ReadContext<'_, C>) -> Result<(), ReceiveError> {
        let feed = self.feeds.get_mut(&self.collecting).filter(|_| !self.bodies.is_empty());
        let Some((opener, batch)) = feed.and_then(|feed| feed.opening.as_mut()) else {
            return Ok(());
        };
        let mut opened = Vec::with_capacity(self.bodies.len());
        opener.open_many(self.bodies.iter().map(|body| batch.appended(body.clone())), &mut opened);
        for (body, verified) in self.bodies.drain(..).zip(opened) {
            batch.accept(verified.map_err(ReceiveError::Unverified)?, body.start);
        }
        let Some(batch) = batch.finish() else { return Ok(()) };
        let item = Item::Messages(batch, std::mem::take(&mut self.chosen));
        Ok(self.with_feed(self.collecting, context, |feed, to| feed.on_item(item, to))?)
    }

    /// The requests for a hole, unless it is closed, or the number of its feed stands for another one by now.
    fn asking(&mut self, hole: &Hole) -> Option<&mut Asking> {
        let feed = self.feeds.get(&hole.feed)?;
        let is_same = Arc::ptr_eq(&feed.relayed.source, &hole.source);
        self.holes.get_mut(&hole.feed).filter(|_| is_same)
    }

    /// Changes a feed, and notes whether it has a hole afterwards.
    fn with_feed(
        &mut self,
        number: u32,
        context: &ReadContext<'_, C>,
        change: impl FnOnce(&mut RelayedFeed<C>, &mut Destination<'_, C>) -> Result<(), OrderError>,
    ) -> Result<(), OrderError> {
        let feed = &mut self.feeds.get_mut(&number).ok_or(OrderError)?.relayed;
        let mut to = destination(context, self.instance, &self.announced);
        let changed = change(feed, &mut to);
        self.has_confirmed |= to.has_confirmed;
        if feed.has_doubt(self.instance) {
            self.doubted.insert(number);
        }
        if feed.has_hole() {
            self.holes.entry(number).or_default();
        } else {
            self.holes.remove(&number);
        }
        changed
    }
}

fn destination<'a, C>(
    context: &ReadContext<'a, C>,
    instance: Instance,
    announced: &'a BTreeMap<u64, Pattern>,
) -> Destination<'a, C> {
    Destination {
        broker: context.broker,
        sources: context.sources,
        instance,
        announced,
        has_confirmed: false,
    }
}
