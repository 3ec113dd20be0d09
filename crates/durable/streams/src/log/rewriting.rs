//! The home has the files of a stream rewritten: its own, and by [orders](Order) those of its holders.
//!
//! 1. The writer ends the present file, and waits until enough copies have all messages and purges.
//! 2. Reads that have begun before are told to begin again.
//! 3. The senders pass the order on, and each node makes a [pass](Pass) over its own files.
//! 4. If there are many purges, the home forgets them once all holders have erased their messages.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use bellwether_lock::Mutex;
use bellwether_mesh::on_disk;
use bellwether_message::NodeId;
use bellwether_store::{Row, RowFilter, StreamRewriter, StreamTopics};
use tokio::sync::{oneshot, watch};
use tokio::time::sleep;

use super::index::write_index;
use super::pass::Pass;
use super::queue::Request;
use super::removing::{Oldest, erase_all, forget_purges};
use super::stream::Stream;
use super::writer::{AwaitingCopies, Writer};
use crate::context::random;
use crate::rules::rewriting::{Due, Fill, Horizon, Order, Schedule, keeps_version};
use crate::rules::{Ranges, Removed, Usage};

/// A pass waits this long at most for messages that are not published yet, and for listings.
const WAIT: Duration = Duration::from_secs(10);
/// Pause between two looks meanwhile.
const LOOK_AFTER: Duration = Duration::from_millis(50);
/// A listing counts as ended when it has read no page for this long.
const LISTING_PAUSE: Duration = Duration::from_secs(1);
/// Purges are forgotten this long after their erasure. By then, reads and work groups have let go of their messages.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(10);

/// What the tasks that rewrite a stream share.
#[derive(Debug, Default)]
pub(crate) struct Rewriting {
    pub(crate) schedule: Mutex<Schedule>,
    /// The last order since the stream was opened, for the senders.
    pub(crate) order: watch::Sender<Option<Arc<Issued>>>,
    /// The round up to which each node that gets a copy has erased it.
    pub(crate) erased: Mutex<BTreeMap<NodeId, u64>>,
    /// Purges whose messages have left the files of the home, and from when on they may be forgotten.
    to_forget: Mutex<Option<(Arc<Removed>, Duration)>>,
}

/// An order with the purges that count for it.
#[derive(Debug)]
pub(crate) struct Issued {
    /// 1, 2, 3, … since the stream was opened.
    pub(crate) number: u64,
    pub(crate) order: Order,
    pub(crate) removed: Arc<Removed>,
}

/// The files and the state of a stream between two appends.
#[derive(Debug)]
pub(crate) struct Sealed {
    rewriter: StreamRewriter,
    horizon: Horizon,
    removed: Arc<Removed>,
    usage: Usage,
    dirty: Ranges,
}

impl Writer {
    /// Ends the present file. Answers once enough copies have everything, and not at all if that is overdue.
    pub(super) fn seal(&mut self, stream: &Arc<Stream>, erases_all: bool, answer: oneshot::Sender<io::Result<Sealed>>) {
        if self.awaiting_copies.is_some() {
            return;
        }
        let erased = if erases_all { erase_all(stream) } else { Ok(()) };
        if let Err(err) = erased.and_then(|()| stream.note_removed()) {
            return drop(answer.send(Err(err)));
        }
        let (rewriter, keys_from) = (self.log.seal(random(stream.id.0)), self.note_keys(stream));
        self.oldest.close();
        let sealed = stream.with_state(|state| Sealed {
            rewriter,
            horizon: Horizon {
                last: state.last,
                limit: state.settings.max_messages_per_topic,
                keys_from,
                ..Horizon::default()
            },
            removed: state.removed.clone(),
            usage: state.usage,
            dirty: std::mem::take(&mut state.dirty),
        });
        match stream.await_copies() {
            true => self.awaiting_copies = Some(AwaitingCopies::Seal(answer, Box::new(sealed))),
            false => drop(answer.send(Ok(sealed))),
        }
    }

    /// Forgets purges whose messages no file has any more.
    pub(super) fn forget(&mut self, stream: &Stream, erased: &Removed) {
        if let Err(err) = forget_purges(stream, erased) {
            tracing::warn!(stream = %stream.name(), %err, "the purges of a stream cannot be stored");
        }
        self.oldest = Oldest::default();
    }
}

/// Begins a pass if one is due. Returns when to look again, at the latest.
pub(crate) fn rewrite_if_due(stream: &Arc<Stream>) -> Option<Duration> {
    let (now, rewrites) = (stream.node.uptime(), stream.log.rewrites());
    let (files, first) = (stream.log.bytes(), stream.log.first_in_files().unwrap_or(u64::MAX));
    let (fill, has_many) = stream.with_state(|state| {
        let fill = Fill {
            files,
            kept: state.usage.bytes,
            has_removed: state.usage.messages < (state.last + 1).saturating_sub(first),
            owes_erasure: state.removed.erasures.round > rewrites.erased || rewrites.is_unfinished,
            is_short: stream.node.space.is_short(),
        };
        (fill, state.removed.has_many(state.usage.messages))
    });
    let forget_at = forget_if_due(stream, now);
    // Earlier releases have purged messages without erasing their payloads. A pass over all files makes up for
    // that.
    let has_old_purges = fill.has_removed && stream.with_state(|state| state.has_old_purges);
    let forgets = has_many && forget_at.is_none();
    let mut schedule = stream.rewriting.schedule.lock();
    if (forgets || has_old_purges) && !schedule.is_running() {
        schedule.want();
    }
    let is_whole = match schedule.take(fill, now) {
        Due::Nothing => return forget_at,
        Due::At(time) => return Some(forget_at.map_or(time, |other| other.min(time))),
        due => due == Due::Whole,
    };
    let rewriting = rewrite(stream.clone(), is_whole, forgets || has_old_purges);
    stream.node.supervisor.spawn("rewriting of a stream", rewriting);
    forget_at
}

/// Has the writer forget purges that all holders have erased. Returns when to look again, if any wait for that.
fn forget_if_due(stream: &Arc<Stream>, now: Duration) -> Option<Duration> {
    let (removed, at) = stream.rewriting.to_forget.lock().clone()?;
    let holders = stream.copying.definition.borrow().holders.clone();
    let has_erased = |node| stream.rewriting.erased.lock().get(node) >= Some(&removed.erasures.round);
    if now >= at && holders.iter().all(has_erased) {
        *stream.rewriting.to_forget.lock() = None;
        stream.ask(Request::Forget(removed));
    }
    Some(at.max(now + FORGOTTEN_AFTER / 4))
}

async fn rewrite(stream: Arc<Stream>, is_whole: bool, erases_all: bool) {
    let _permit = stream.node.permit_to_rewrite(is_whole).await;
    let (began, before) = (stream.node.uptime(), stream.log.bytes());
    let passed = try_rewrite(&stream, is_whole, erases_all).await;
    let now = stream.node.uptime();
    match passed {
        Ok(overhead) => {
            tracing::debug!(stream = %stream.name(), before, after = stream.log.bytes(), took = ?now - began, "the files of a stream were rewritten");
            let overhead = Some(overhead).filter(|_| is_whole);
            let window = stream.with_state(|state| state.protections.duplicate_window);
            let mut schedule = stream.rewriting.schedule.lock();
            schedule.set_duplicate_window(window.unwrap_or_default());
            schedule.on_end(overhead, now - began, now);
        }
        Err(err) => {
            if err.kind() != ErrorKind::Interrupted && !stream.is_ending() {
                tracing::warn!(stream = %stream.name(), %err, "the files of a stream cannot be rewritten, and keep what is removed: this is tried again");
            }
            stream.with_state(|state| state.dirty.insert(1, u64::MAX));
            stream.rewriting.schedule.lock().on_failure(is_whole, now);
        }
    }
    stream.node.wake_keeper();
}

/// Returns the bytes that are left beside the kept messages, and whether some are needed only for a time.
async fn try_rewrite(stream: &Arc<Stream>, is_whole: bool, erases_all: bool) -> io::Result<(u64, bool)> {
    let (answer, answered) = oneshot::channel();
    stream.ask(Request::Seal { erases_all, answer });
    let sealed = answered.await.map_err(|_| ErrorKind::Interrupted)??;
    let until = stream.node.uptime() + WAIT;
    while is_awaited_by_readers(stream, sealed.horizon) && stream.node.uptime() < until && !stream.is_ending() {
        sleep(LOOK_AFTER).await;
    }
    let (published, captured) = stream.bridge.store().await.ok_or(ErrorKind::Interrupted)?;
    let horizon = Horizon {
        published,
        captured,
        ..sealed.horizon
    };
    stream.with_state(|state| state.on_rewrite(horizon.last));
    let earlier = stream.rewriting.order.borrow().as_ref().map_or(0, |last| last.number);
    let issued = Arc::new(Issued {
        number: earlier + 1,
        order: Order {
            horizon,
            is_whole,
            dirty: sealed.dirty.iter().collect(),
            since: stream.log.rewrites().erased,
            round: sealed.removed.erasures.round,
        },
        removed: sealed.removed,
    });
    stream.rewriting.order.send_replace(Some(issued.clone()));
    let this = stream.clone();
    let passed = on_disk(&*stream.node.disk, move || {
        let pass = Pass {
            rewriter: &sealed.rewriter,
            order: &issued.order,
            removed: &issued.removed,
            max_bytes: this.settings().max_bytes,
            is_short: this.node.space.make_room(),
            now: this.node.broker.timestamp(),
        };
        let passed = pass.run()?;
        if is_whole {
            write_index(&this)?;
            compact_rows(&this.topics, horizon, &issued.removed)?;
        }
        pass.finish()?;
        if erases_all && issued.removed.has_many(sealed.usage.messages) {
            let at = this.node.uptime() + FORGOTTEN_AFTER;
            *this.rewriting.to_forget.lock() = Some((issued.removed.clone(), at));
        }
        Ok::<_, io::Error>(passed)
    });
    let passed = passed.await?;
    Ok((passed.bytes.saturating_sub(sealed.usage.bytes), passed.has_left_some))
}

/// Whether somebody is about to read messages that a pass would take.
fn is_awaited_by_readers(stream: &Stream, horizon: Horizon) -> bool {
    let listed_at = stream.with_state(|state| state.listed_at);
    let is_listed = listed_at.is_some_and(|at| stream.node.uptime() < at + LISTING_PAUSE);
    stream.bridge.published() < horizon.last || (is_listed && horizon.limit.is_some())
}

/// Takes the rows of removed messages out of an index.
pub(crate) fn compact_rows(topics: &StreamTopics, horizon: Horizon, removed: &Removed) -> io::Result<()> {
    let keeps = |topic: &str, row: &Row, is_last: bool| {
        !removed.has(topic, row.number) || (is_last && keeps_version(removed, topic, row.number, row.version))
    };
    topics.compact(&RowFilter {
        through: horizon.last,
        limit: horizon.limit,
        keeps: &keeps,
    })
}
