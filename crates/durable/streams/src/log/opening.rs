//! Opens the files of a stream, and finds out what a crash has left.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bellwether_message::planted::{Planted, is_planted};
use bellwether_message::{Envelope, Timestamp};
use bellwether_store::{FeedLog, StreamLog, StreamOrigin, StreamScan, StreamTopics};

use super::bridge::Bridge;
use super::index::{add_row, write_rows};
use super::reading::Listings;
use super::removing::{Snapshot, StoredPurge};
use super::stream::{Opened, State, Stream};
use super::stub::is_stub;
use super::writer::{AwaitingCopies, Writer};
use crate::context::random;
use crate::directory::Directory;
use crate::requests::{message_id, request_key, version_of};
use crate::rules::replication::Event;
use crate::rules::{Appended, AppendedKeys, Definition, KEY_WINDOW, MessageIds, Purge, Removed, StreamName, Usage};

/// Maximum size in bytes of the messages whose idempotency keys are read; up to one file more is read.
const RECALLED_BYTES: u64 = 64 * 1024 * 1024;
/// The same for a longer duplicate window. The stream is not served while they are read.
const RECALLED_BYTES_OF_IDS: u64 = 1024 * 1024 * 1024;
/// Folder of the index, in that of the log.
pub(crate) const TOPICS: &str = "topics";

/// Opens a stream. After a crash, reads the messages whose rows were not written. If the index is missing, these are
/// all.
///
/// # Errors
/// Any error of the file system, and files of a later program.
pub(crate) fn open_files(
    directory: &Arc<Directory>,
    listings: &Arc<Listings>,
    definition: &Definition,
) -> io::Result<Arc<Stream>> {
    let (node, id) = (directory.node.clone(), definition.id);
    // Only streams that are not deleted are opened.
    let settings = definition.settings.clone().ok_or(io::ErrorKind::NotFound)?;
    let instance = settings.instance;
    node.space.make_room();
    let (mut journal, mut removed, mut after_purge) = StoredPurge::read_all(&node, id)?;
    removed.add(Purge::all_through(settings.additions.begins_after));

    let folder = node.folder_of(id);
    let newest = FeedLog::newest_epoch(&*node.disk, &folder)?.unwrap_or_default();
    let epoch = definition.next_epoch(node.broker.source().epoch, newest, node.broker.timestamp());
    let origin = StreamOrigin {
        cluster: node.cluster.clone(),
        instance,
        writer: id.writer(),
        epoch,
    };
    let (log, writer, last) = StreamLog::open(node.disk.clone(), folder.clone(), origin, random(id.0))?;
    // If all messages were purged, there are no files.
    let last = last.max(removed.through());
    if let Some(then) = after_purge
        .as_mut()
        .filter(|then| then.last > last && !then.is_incomplete)
    {
        // The snapshot counts messages that the log has lost. If it stayed on disk, it would look valid again once other
        // messages have got their numbers.
        *then = then.unknown_after();
        StoredPurge::write(&mut journal, (*then, removed.erasures), |_| removed.purges().collect())?;
    }
    let bridge = Bridge::open(&node, definition, last)?;
    let folder = folder.join(TOPICS);
    node.disk.create_folder(&folder)?;
    let topics = StreamTopics::open(node.disk.clone(), folder)?;

    let (known, rows_until) = choose_snapshot(&topics, after_purge, &mut removed, last)?;
    removed.add(Purge::all_through(known.removed));
    if let Some(first) = log.first_in_files().filter(|first| *first > removed.through() + 1) {
        // The oldest file is missing.
        log.note_damaged(removed.through() + 1, first - 1);
    }
    let mut state = State::new(&definition.name, settings, removed, known);
    if let Some(told) = node.told_clocks.lock().get_mut(&id) {
        state.ages.clocks = told.take_over(last, node.broker.timestamp(), node.uptime());
    }
    let (rewrites, round) = (log.rewrites(), state.removed.erasures.round);
    state.rewritten = rewrites.through;
    state.has_old_purges = round == 0 && state.removed.purges().next().is_some();
    state.dirty.extend((round > rewrites.erased).then_some((1, u64::MAX)));
    let window = state.protections.duplicate_window;
    let keys = recent_keys(
        &log,
        (&definition.name, window),
        (node.broker.timestamp(), node.uptime()),
    )?;
    let writer = Writer::new(
        writer,
        node.receipt_of(id)?,
        keys,
        log.age_clock(),
        &node.broker.sealer(instance),
    );
    let opened = Opened {
        log,
        topics,
        journal,
        bridge,
        state,
        writer,
        epoch,
        first: last + 1,
    };
    let stream = Arc::new(Stream::new(definition, directory, listings, opened));
    let has_gaps = catch_up(&stream, rows_until, known.last)?;
    let has_limit = stream.with_state(|state| {
        state.last = last;
        state.settings.max_messages_per_topic.is_some()
    });
    if (has_gaps || (rows_until < known.last && rewrites.through > known.last)) && has_limit {
        // The count may include a message that was replaced, if a rewrite has taken that message or its successor out of
        // the files. So the messages are counted again.
        let usage = stream.moment().count_all()?;
        stream.with_state(|state| state.usage = usage);
    }
    stream.writer.lock().apply_limits(&stream);
    stream.stored.send_modify(|stored| stored.last = last);
    stream.copying.on(Event::Written(last));
    stream
        .copying
        .on(Event::Purged(stream.with_state(|state| state.purges)));
    // The last messages may have been on their way to the copies when the node ended.
    stream.writer.lock().awaiting_copies = stream.await_copies().then_some(AwaitingCopies::Other);
    Ok(stream)
}

/// Chooses the snapshot from which a stream goes on: that of its index, or the later one of its last purge. Clears an index
/// that does not fit the log, which ends at `last`. Also returns the number up to which the index has rows.
fn choose_snapshot(
    topics: &StreamTopics,
    after_purge: Option<Snapshot>,
    removed: &mut Removed,
    last: u64,
) -> io::Result<(Snapshot, u64)> {
    let written = topics.written();
    let written = written.filter(|(first, to, _)| *first <= removed.through() + 1 && *to <= last);
    let indexed = written.and_then(|(_, _, state)| serde_json::from_slice::<Snapshot>(&state).ok());
    let newest = after_purge.filter(|then| indexed.is_none_or(|indexed| then.purges > indexed.purges));
    // A snapshot beyond the end of the log counts messages that the disk has lost, so it cannot be used.
    let mut known = newest
        .or(indexed)
        .filter(|known| known.last <= last || known.is_incomplete)
        .unwrap_or_default();
    let is_incomplete = known.is_incomplete || indexed.is_some_and(|indexed| indexed.is_incomplete);
    if is_incomplete {
        (known.last, known.usage) = (0, Usage::default());
    }
    let rows_until = match indexed {
        Some(indexed) if known != Snapshot::default() && !is_incomplete => indexed.last,
        _ => {
            if is_planted(Planted::PurgeUndoneByIndex) {
                *removed = Removed::default();
            }
            topics.clear(removed.through() + 1)?;
            removed.through()
        }
    };
    Ok((known, rows_until))
}

/// Adds the messages after `rows_until` to the index. Those up to `counted` are counted already. Returns whether any of
/// the others are missing.
fn catch_up(stream: &Arc<Stream>, rows_until: u64, counted: u64) -> io::Result<bool> {
    let mut scan = StreamScan::new(stream.log.clone(), rows_until + 1);
    let note_blind = || {
        let damaged = stream.log.damaged().into_iter();
        let unread = damaged.map(|(first, last)| (first.max(rows_until + 1), last));
        stream.with_state(|state| state.blind.extend(unread));
    };
    let mut added = 0;
    while let Some(part) = scan.next_part()? {
        note_blind();
        for (message, place) in part.messages {
            if !has_row(&message, |number| {
                stream.with_state(|state| state.removed.single().contains(number))
            }) {
                continue;
            }
            added += u64::from(message.seq() > counted);
            let row = place.row(message.seq(), version_of(&message));
            match row.number <= counted {
                true => stream.with_state(|state| {
                    stream.topics.add(message.topic(), row);
                    state.last = row.number;
                }),
                false => _ = add_row(stream, message.topic(), row)?,
            }
        }
        write_rows(stream)?;
    }
    note_blind();
    Ok(added < (scan.next_number() - 1).saturating_sub(rows_until.max(counted)))
}

/// Whether the index has a row for a message. Of stubs, only one that was removed alone still gives its topic a version.
pub(crate) fn has_row(message: &Envelope, was_removed_alone: impl FnOnce(u64) -> bool) -> bool {
    !is_stub(message) || was_removed_alone(message.seq())
}

/// The idempotency keys of the last appends, and the ids in the duplicate window. The keys are remembered for two minutes
/// from the start on: how long the node was stopped is not known for certain, since its clock may have been set.
fn recent_keys(
    log: &StreamLog,
    (stream, window): (&StreamName, Option<Duration>),
    (time, uptime): (Timestamp, Duration),
) -> io::Result<(AppendedKeys, MessageIds)> {
    let (mut keys, mut ids) = (AppendedKeys::default(), MessageIds::default());
    ids.set_window(window);
    let recent = log.recent_from(KEY_WINDOW, RECALLED_BYTES);
    let recent = recent.filter(|_| !is_planted(Planted::RetryAppendedTwice));
    let keys_from = recent.map_or(u64::MAX, |(from, _)| from);
    let in_window = window.filter(|window| *window > KEY_WINDOW);
    let in_window = in_window.and_then(|window| log.recent_from(window, RECALLED_BYTES_OF_IDS));
    if let Some((from, true)) = in_window {
        tracing::warn!(%stream, from, "the `duplicate_window` of a stream has over 1 GiB: duplicates of earlier messages are stored again");
    }
    // The messages of an append follow each other and have its key. A key counts for the topic of the append's first
    // message, which the log does not mark, so it is added for each of their topics.
    let (mut key, mut appends) = (None::<String>, BTreeMap::<String, Appended>::new());
    let mut scan = in_window.or(recent).map(|(from, _)| StreamScan::new(log.clone(), from));
    while let Some(scan) = &mut scan
        && let Some(part) = scan.next_part()?
    {
        for (message, _) in part.messages {
            let (head, number) = (message.head(), message.seq());
            let appended = Appended {
                first: number,
                last: number,
                version: version_of(&message),
                is_repeated: false,
            };
            if let Some(id) = message_id(head.headers()) {
                ids.add(id, appended, time.since(message.timestamp()), uptime);
            }
            if number < keys_from {
                continue;
            }
            let present = head.headers().idempotency_key().map(str::to_owned);
            let follows = appends.values().all(|append| append.last + 1 == number);
            if present != key || !follows {
                std::mem::take(&mut appends)
                    .iter()
                    .for_each(|(key, appended)| keys.add(key, *appended, Duration::ZERO));
            }
            if let Some(present) = &present {
                appends.entry(request_key(message.topic(), present)).or_insert(appended);
                for append in appends.values_mut() {
                    (append.last, append.version) = (appended.last, appended.version);
                }
            }
            key = present;
        }
    }
    appends
        .iter()
        .for_each(|(key, appended)| keys.add(key, *appended, Duration::ZERO));
    if recent.is_none_or(|(_, is_cut)| !is_cut) {
        keys.set_earlier_known();
    }
    Ok((keys, ids))
}
