//! The answer to a request for a replay, as its source writes it.

use std::io;
use std::sync::Arc;

use bellwether_broker::{Broker, Delivery, FeedStore, Gap, GapCause};
use bellwether_message::{Epoch, Instance, SealError, Sealer, Source, StreamHeader};
use bytes::BytesMut;

use super::{BATCH_BYTES, ReplayCursor, ReplayRequest, Searched};
use crate::frame::{put_mark, put_message};
use crate::mark::Mark;

/// Writes the answer to a request.
#[derive(Debug)]
pub struct ReplayWriter {
    cursor: ReplayCursor,
    /// Signs the whole answer, whichever key signed a message before or signs now.
    sealer: Arc<Sealer>,
    accounted_through: u64,
    /// Whether the requester knows [`Mark::Damaged`].
    knows_damage: bool,
    /// Whether this node has written the feed, so that its clock has made the timestamps.
    is_own: bool,
}

impl ReplayWriter {
    /// Creates an answer; `None` if the request is malformed, or asks for a later epoch. If the instance is
    /// [on disk](Broker::store), creating and filling it may block. For `is_awaited` see [`ReplayCursor::new`].
    ///
    /// # Errors
    /// As for [`ReplayCursor::new`].
    pub fn new(broker: &Broker, request: &ReplayRequest, is_awaited: &dyn Fn() -> bool) -> io::Result<Option<Self>> {
        let Some((instance, patterns)) = Instance::from_index(request.instance).zip(request.patterns()) else {
            return Ok(None);
        };
        let start = (Epoch(request.epoch), request.start);
        let open = |start| ReplayCursor::new(broker, instance, &patterns, start, request.through, is_awaited);
        let cursor = ReplayCursor::search(
            request.query.0.as_deref(),
            Searched::Own(broker),
            start,
            is_awaited,
            open,
        )?;
        let knows_damage =
            request.epoch < broker.source().epoch.0 || cursor.as_ref().is_some_and(ReplayCursor::is_for_stream);
        Ok(cursor.map(|cursor| Self::with_cursor(broker, cursor, knows_damage)))
    }

    /// Creates an answer from a copy; see [`ReplayCursor::of_copy`]. `present` is the present epoch of the writer.
    ///
    /// # Errors
    /// As for [`ReplayCursor::new`].
    pub fn of_copy(
        broker: &Broker,
        copy: &dyn FeedStore,
        request: &ReplayRequest,
        present: Epoch,
        is_awaited: &dyn Fn() -> bool,
    ) -> io::Result<Option<Self>> {
        let Some((instance, patterns)) = Instance::from_index(request.instance).zip(request.patterns()) else {
            return Ok(None);
        };
        let start = (Epoch(request.epoch), request.start);
        let through = (present, request.through);
        let open = |start| ReplayCursor::of_copy(copy, instance, &patterns, start, through, is_awaited);
        let cursor = ReplayCursor::search(
            request.query.0.as_deref(),
            Searched::Copy(copy),
            start,
            is_awaited,
            open,
        )?;
        Ok(cursor.map(|cursor| Self::with_cursor(broker, cursor, true)))
    }

    fn with_cursor(broker: &Broker, cursor: ReplayCursor, knows_damage: bool) -> Self {
        let sealer = broker.sealer(cursor.instance);
        Self {
            is_own: cursor.source().node == broker.source().node,
            accounted_through: cursor.next() - 1,
            sealer: match cursor.is_on_disk_only() {
                true => Arc::new(sealer.for_source(cursor.source().clone())),
                false => sealer,
            },
            cursor,
            knows_damage,
        }
    }

    /// Writer of the feed.
    pub fn source(&self) -> &Arc<Source> {
        self.cursor.source()
    }

    /// Header that the stream announces; `None` when unsigned.
    pub fn header(&self) -> Option<&StreamHeader> {
        self.sealer.header()
    }

    /// First seq that the stream accounts for.
    pub fn start(&self) -> u64 {
        self.accounted_through + 1
    }

    /// Appends frames. Returns false once the last one was appended.
    ///
    /// # Errors
    /// [`FillError`]. After [`FillError::Read`], the answer can be continued later.
    pub fn fill(&mut self, broker: &Broker, out: &mut BytesMut) -> Result<bool, FillError> {
        let (sealer, accounted_through, mut failed) = (&self.sealer, &mut self.accounted_through, None);
        let knows_damage = self.knows_damage;
        let mut untold = self.is_own.then(|| broker.time_to_tell(self.cursor.instance));
        let more = self.cursor.read(broker, |delivery| {
            match delivery {
                Delivery::Message(envelope) => {
                    if let Some(time) = untold.take_if(|_| envelope.has_time_limit()) {
                        match sealer.seal_mark(&Mark::Time(time.into())) {
                            Ok(mark) => put_mark(&mark, out),
                            Err(err) => failed = Some(err),
                        }
                    }
                    put_message(envelope.seq() - *accounted_through, &sealer.body_of(&envelope), out);
                    *accounted_through = envelope.seq();
                }
                Delivery::Gap(Gap { first, last, cause, .. }) => {
                    let gap = match cause {
                        GapCause::Storage if knows_damage => Mark::Damaged { first, last },
                        _ => Mark::Gap {
                            first,
                            last,
                            resumed: true,
                        },
                    };
                    match sealer.seal_mark(&gap) {
                        Ok(mark) => put_mark(&mark, out),
                        Err(err) => failed = Some(err),
                    }
                    *accounted_through = last;
                }
                // A feed has nothing else.
                _ => {}
            }
            out.len() < BATCH_BYTES
        });
        if let Some(err) = failed {
            return Err(FillError::Seal(err));
        }
        let more = more?;
        let passed = self
            .cursor
            .passed
            .take()
            .filter(|passed| passed.seq() > *accounted_through);
        if let Some(envelope) = passed.filter(|_| more && out.is_empty()) {
            // The requester gives up if nothing arrives while a long feed is searched. It leaves out what does not
            // match.
            put_message(envelope.seq() - *accounted_through, &sealer.body_of(&envelope), out);
            *accounted_through = envelope.seq();
        }
        if !more {
            let through = self.cursor.next().saturating_sub(1).max(self.accounted_through);
            let end = match self.cursor.is_end_known() {
                true => Mark::EpochEnded { last: through },
                false => Mark::Skipped { through },
            };
            put_mark(&sealer.seal_mark(&end)?, out);
        }
        Ok(more)
    }
}

/// Why nothing was appended to an answer.
#[derive(Debug, thiserror::Error)]
pub enum FillError {
    /// A mark cannot be sealed. The answer must be given up.
    #[error("a mark cannot be encoded")]
    Seal(#[from] SealError),
    /// The disk cannot be read at present; see [`StoredFeed::read`](bellwether_broker::StoredFeed::read).
    #[error("the feed cannot be read at present")]
    Read(#[from] io::Error),
}
