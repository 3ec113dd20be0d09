//! The answer to a request for a replay, as the requester reads it.

use std::collections::VecDeque;
use std::sync::Arc;

use bellwether_broker::{Broker, Delivery, Gap, GapCause};
use bellwether_message::{Epoch, Instance, KeyRing, Opener, Source, StreamHeader};
use bytes::Bytes;

use crate::feed_reader::ReceiveError;
use crate::frame::{Frame, FrameParser};
use crate::incoming_feed::{IncomingFeed, Opened, OrderError};
use crate::mark::Mark;

/// Reads the answer to a request.
pub struct ReplayReader {
    /// Writer of the feed: the peer, in its present epoch or an earlier one.
    source: Arc<Source>,
    instance: Instance,
    opener: Opener,
    parser: FrameParser,
    feed: IncomingFeed,
    is_complete: bool,
    has_ended: bool,
}

impl ReplayReader {
    /// Begins to read an answer that announced `header` and starts at seq `start`. `source` is the authenticated peer.
    /// The header must name the same node, in epoch `from` or a later epoch.
    ///
    /// # Errors
    /// [`ReceiveError`].
    pub fn begin(
        header: &StreamHeader,
        start: u64,
        (cluster, keyring): (&str, &KeyRing),
        (source, from): (&Arc<Source>, Epoch),
        instance: Instance,
    ) -> Result<Self, ReceiveError> {
        let is_of_source = header.source.node == source.node && (from..=source.epoch).contains(&header.source.epoch);
        if !is_of_source || header.instance != instance {
            return Err(ReceiveError::Header);
        }
        let mut feed = IncomingFeed::default();
        feed.on_start(start)?;
        Ok(Self {
            source: Arc::new(header.source.clone()),
            instance,
            opener: Opener::new(Some(keyring), cluster, header).map_err(ReceiveError::Unverified)?,
            parser: FrameParser::default(),
            feed,
            is_complete: false,
            has_ended: false,
        })
    }

    /// Takes the next bytes of the stream, and appends their deliveries to `out`. `broker` gets the times that the source tells.
    ///
    /// # Errors
    /// [`ReceiveError`]; messages from before the error are in `out`.
    pub fn take(&mut self, chunk: Bytes, broker: &Broker, out: &mut VecDeque<Delivery>) -> Result<(), ReceiveError> {
        let gap =
            |first, last, cause| Delivery::Gap(Gap::up_to(self.source.clone(), self.instance, first, last, cause));
        self.parser.push(chunk);
        while let Some(frame) = self.parser.next_frame()? {
            if self.is_complete {
                return Err(OrderError.into());
            }
            match frame {
                Frame::Message { delta, body } => match self.feed.on_opened(delta, self.opener.open(body))? {
                    Opened::Message(verified) => out.push_back(Delivery::Message(self.opener.envelope(verified, body))),
                    Opened::Unverified { seq } => out.push_back(gap(seq, seq, GapCause::Unverified)),
                },
                Frame::Mark { body } => match self.opener.open_mark(body).map_err(ReceiveError::Unverified)? {
                    // Of a later version, which does not rely on it here.
                    None => {}
                    Some(Mark::Gap { first, last, .. }) => {
                        self.feed.on_gap(first, last)?;
                        out.push_back(gap(first, last, GapCause::BacklogOverrun));
                    }
                    Some(Mark::Damaged { first, last }) => {
                        self.feed.on_gap(first, last)?;
                        out.push_back(gap(first, last, GapCause::Storage));
                    }
                    Some(Mark::Time(time)) => broker.on_time_told(&self.source.node, self.instance, time.into()),
                    Some(Mark::Skipped { through }) => {
                        self.feed.on_skipped(through)?;
                        self.is_complete = true;
                    }
                    Some(Mark::EpochEnded { last }) => {
                        self.feed.on_skipped(last)?;
                        (self.is_complete, self.has_ended) = (true, true);
                    }
                    Some(Mark::Live { .. } | Mark::QueueGroup { .. } | Mark::Key { .. } | Mark::Dropped { .. }) => {
                        return Err(OrderError.into());
                    }
                },
            }
        }
        Ok(())
    }

    /// Writer of the feed that is read: the peer, in its present epoch or an earlier one.
    pub fn source(&self) -> &Arc<Source> {
        &self.source
    }

    /// Last seq that was accounted for.
    pub fn seen(&self) -> u64 {
        self.feed.seen()
    }

    /// Whether the source has reported the end of the feed after the last message.
    pub fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// Whether the whole answer has arrived.
    pub fn is_complete(&self) -> bool {
        self.is_complete
    }
}
