//! Moves the [backlogs](kept) that releases up to 0.9.0 have saved at a stop into the spools of their streams.

use std::io;

use bellwether_broker::matcher::Matcher;
use bellwether_broker::{FeedStore, Stored};
use bellwether_message::{Envelope, Epoch, Instance};
use bellwether_store::{FeedLog, kept};

use super::StreamSpool;
use crate::durable::streams::APPENDED_AS;
use crate::messaging::Messaging;

/// Blocks. Files that cannot be moved stay for the next start.
pub(super) fn move_to_spools(bus: &Messaging, streams: &[StreamSpool]) {
    for instance in Instance::ALL {
        match move_instance(bus, instance, streams) {
            Err(err) if err.kind() != io::ErrorKind::NotADirectory => {
                tracing::error!(%instance, %err, "cannot move the messages that the last stop has kept for streams: their files stay");
            }
            _ => {}
        }
    }
}

fn move_instance(bus: &Messaging, instance: Instance, streams: &[StreamSpool]) -> io::Result<()> {
    let source = bus.broker.source();
    let folder = kept::folder(&bus.data_dir, instance, &source.node);
    if FeedLog::newest_epoch(&**bus.disk(), &folder)?.is_none() {
        return Ok(());
    }
    let log = FeedLog::open(bus.disk().clone(), folder, source.clone())?;
    let mut topics = Matcher::default();
    for (index, stream) in streams
        .iter()
        .enumerate()
        .filter(|(_, stream)| stream.spool.instance() == instance)
    {
        stream.patterns.iter().for_each(|pattern| topics.insert(pattern, index));
    }
    let mut from = Epoch(0);
    while let Some(mut feed) = FeedStore::open(&log, from, 1) {
        let mut messages: Vec<Vec<Envelope>> = vec![Vec::new(); streams.len()];
        while let Some(stored) = feed.read()? {
            let Stored::Messages(batch) = stored else { continue };
            // A stream has what it has published itself.
            for message in batch
                .envelopes()
                .filter(|message| message.head().headers().get(APPENDED_AS).is_none())
            {
                topics.for_each_match(message.topic(), |index| messages[*index].push(message.clone()));
            }
        }
        for (stream, mut messages) in streams.iter().zip(messages) {
            // Several patterns of a stream may match.
            messages.dedup_by_key(|message| message.seq());
            stream.spool.adopt(&messages);
        }
        from = feed.source().epoch.next();
    }
    bus.spools.writer.flush()?;
    log.delete_all().map(drop)
}
