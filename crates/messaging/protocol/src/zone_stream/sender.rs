//! The sending side of a zone stream: encodes the items of a tap, and applies the reader's patterns to it.

use std::sync::Arc;

use bellwether_broker::{Broker, Dropped, SubscribeError, Tap, Tapped};
use bellwether_message::{Instance, Pattern, Sealer, Source};
use bytes::{Bytes, BytesMut};

use super::{FromSender, Positions, ToSender, decode, put};
use crate::frame::{Frame, FrameError, FrameParser, put_message};
use crate::zones::crosses_zones;

/// Encodes the items of a tap.
#[derive(Debug, Default)]
pub struct ZoneSender {
    /// By the number of the feed: the sealer whose header was announced.
    sealers: Vec<Option<Sealer>>,
}

impl ZoneSender {
    /// Appends the frames of items of a tap of `broker`. Messages are sent as their
    /// origin has signed them; they are signed again only if that was with another key, or the key is not known.
    pub fn put(
        &mut self,
        items: impl IntoIterator<Item = Tapped>,
        broker: &Broker,
        instance: Instance,
        out: &mut BytesMut,
    ) {
        let own = broker.sealer(instance);
        for item in items {
            match item {
                Tapped::Live {
                    feed,
                    source,
                    version,
                    from,
                    is_first,
                } => {
                    if is_first {
                        self.announce(feed, own.for_source(source), out);
                    }
                    put(&FromSender::Live(feed as u32, version, from), out);
                }
                Tapped::Message(feed, envelope) => {
                    let Some(sealer) = self.sealers.get_mut(feed).and_then(Option::as_mut) else {
                        continue;
                    };
                    if let Some(key) = own.key().filter(|key| sealer.key() != Some(*key)) {
                        *sealer = own.for_source(Arc::clone(sealer.source()));
                        put(&FromSender::Key(feed as u32, key.0), out);
                    }
                    if envelope.has_time_limit()
                        && let Some(time) = broker.time_told_after(&envelope)
                    {
                        put(&FromSender::Time(feed as u32, time.into()), out);
                    }
                    put_message(feed as u64, &sealer.body_of(&envelope), out);
                }
                Tapped::Chosen(group) => put(&FromSender::Chosen(group.as_str()), out),
                Tapped::Gap(feed, gap) => put(
                    &FromSender::Gap(feed as u32, gap.first, gap.last, gap.cause.name()),
                    out,
                ),
                Tapped::LostChoices(feed, first, last) => put(&FromSender::LostChoices(feed as u32, first, last), out),
                Tapped::Dropped(feed, group, Dropped { first, last, count }) => {
                    put(
                        &FromSender::Dropped(feed as u32, group.as_str(), first, last, count),
                        out,
                    );
                }
                Tapped::Skipped(feed, through) => put(&FromSender::Skipped(feed as u32, through), out),
                Tapped::Ended(feed, last) => put(&FromSender::Ended(feed as u32, last), out),
            }
        }
    }

    fn announce(&mut self, feed: usize, sealer: Sealer, out: &mut BytesMut) {
        // Without a key there is no mesh, so there is a header.
        if let Some(header) = sealer.header() {
            put(&FromSender::Feed(feed as u32, &header.encode()), out);
        }
        if self.sealers.len() <= feed {
            self.sealers.resize(feed + 1, None);
        }
        if let Some(known) = self.sealers.get_mut(feed) {
            *known = Some(sealer);
        }
    }
}

/// Applies the frames of the reader to a tap.
#[derive(Debug, Default)]
pub struct PatternReceiver {
    parser: FrameParser,
}

impl PatternReceiver {
    /// Takes the next bytes of the stream. Returns the positions in them.
    ///
    /// # Errors
    /// [`TapError`]; the stream must be given up.
    pub fn take(&mut self, chunk: Bytes, tap: &Tap) -> Result<Positions, TapError> {
        let mut positions = Positions::default();
        self.parser.push(chunk);
        while let Some(frame) = self.parser.next_frame()? {
            let Frame::Mark { body } = frame else {
                return Err(FrameError::Malformed.into());
            };
            match decode(body)? {
                Some(ToSender::Add(added, pattern)) => {
                    let pattern = Pattern::new(pattern).map_err(|_| FrameError::Malformed)?;
                    // Other patterns are live without any message.
                    if crosses_zones(&pattern) {
                        tap.add(added, pattern)?;
                    }
                }
                Some(ToSender::Remove(added)) => tap.remove(added),
                Some(ToSender::Stalled(added, is_stalled)) => tap.set_stalled(added, is_stalled),
                Some(ToSender::Commit(version)) => tap.commit(version),
                Some(ToSender::Credit(until, is_filling)) => tap.set_credit(until, is_filling),
                Some(ToSender::Position(node, epoch, next)) => {
                    positions.add(Source::new(node, epoch).map_err(|_| FrameError::Malformed)?, next);
                }
                None => {}
            }
        }
        Ok(positions)
    }
}

/// Why the frames of a reader cannot be applied.
#[derive(Debug, thiserror::Error)]
pub enum TapError {
    /// A frame is malformed.
    #[error(transparent)]
    Frame(#[from] FrameError),
    /// The readers want more patterns than a relay may have.
    #[error("subscriptions want too many distinct patterns through one relay: use wildcards")]
    TooManyPatterns(#[from] SubscribeError),
}
