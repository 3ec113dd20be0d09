//! Copies the feeds of other nodes to this node's disk.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bellwether_message::{Epoch, NodeId, Place, StreamHeader};
use bellwether_protocol::control::MAX_FRAME;
use bellwether_protocol::copies::{ALL_EPOCHS, CopyFrame, CopyRequest, GroupHead};
use bellwether_protocol::lane::Lane;
use bellwether_store::Groups;
use quinn::RecvStream;
use tokio::time::{sleep, timeout};

use super::find::{Found, Questions};
use super::kept::{KeepError, Kept};
use super::{Copies, find_copies, request};
use crate::blocking::blocking;
use crate::linking::dial::LinkError;
use crate::network::control_stream::{self, ControlError};
use crate::shared::Shared;

/// Time after which a copy that was interrupted is continued.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// Interval at which a copy whose writer is away looks for more messages on other nodes, and time after which a failed
/// write is tried again.
const IDLE: Duration = Duration::from_secs(10);
/// Maximum size in bytes of groups that are sent together: half a MiB, and a group with the largest message.
const MAX_BYTES: usize = 24 * 1024 * 1024;

/// Keeps a copy up to date until it is stopped, or nothing can be added any more.
pub(super) async fn follow(shared: Arc<Shared>, kept: Kept) {
    kept.stop.run_until_cancelled(follow_writer(&shared, &kept)).await;
}

async fn follow_writer(shared: &Arc<Shared>, kept: &Kept) {
    let Some(copies) = &shared.copies else { return };
    let (instance, writer) = (kept.instance, kept.origin());
    let mut has_failed = false;
    loop {
        match follow_once(shared, copies, kept).await {
            // Nothing can be added now. If a copy with more messages appears, this copy is continued.
            Ok(()) if !shared.members.any(|member| member.node == *writer) => return kept.stop.cancel(),
            Ok(()) => {
                let _ = timeout(IDLE, linked(shared, writer)).await;
            }
            Err(FollowError::Keep(KeepError::Write(err))) => {
                if err.is_final() {
                    tracing::error!(%instance, %writer, err = &err as &dyn std::error::Error, "a copy is given up until this node is restarted");
                    return;
                }
                if !std::mem::replace(&mut has_failed, true) {
                    tracing::warn!(%instance, %writer, err = &err as &dyn std::error::Error, "a copy cannot be written; it is tried again");
                }
                sleep(IDLE).await;
            }
            Err(err) => {
                tracing::debug!(%instance, %writer, err = &err as &dyn std::error::Error, "a copy was interrupted");
                sleep(RETRY_AFTER).await;
            }
        }
    }
}

/// Copies from the writer of the feeds or, while it is away, from the node with the newest messages. Returns if no node
/// has more.
async fn follow_once(shared: &Arc<Shared>, copies: &Copies, kept: &Kept) -> Result<(), FollowError> {
    let writer = kept.origin();
    if is_linked(shared, writer) {
        tokio::select! {
            received = receive(shared, writer, kept) => received?,
            () = add_earlier(shared, copies, kept) => {}
        }
        // The writer does not end its answer.
        return Err(ControlError::Malformed.into());
    }
    let place = kept.place().await?;
    let found = find_copies(shared, kept.instance, Some(writer)).await;
    let Some(best) = more_complete(found, &shared.own.node, place) else {
        return Ok(());
    };
    let history = async {
        // An error would mean that the semaphore was closed, which it never is.
        let _turn = copies.histories.acquire().await;
        receive(shared, &best.holder, kept).await
    };
    tokio::select! {
        received = history => received,
        () = linked(shared, writer) => Ok(()),
    }
}

/// The copy from which the copy of the node `own` is continued at `place`. `found` begins with the copy that has the
/// newest messages.
fn more_complete(found: Vec<Found>, own: &NodeId, place: Place) -> Option<Found> {
    // A damaged copy of this node is continued at the damage, and its own messages after that are no longer read. So
    // the other copy has to reach at least as far.
    let own_end = found
        .iter()
        .find(|found| found.holder == *own)
        .map(|own| own.holding.end);
    let best = found.into_iter().find(|found| found.holder != *own)?;
    (best.holding.end > place && Some(best.holding.end) >= own_end).then_some(best)
}

fn is_linked(shared: &Shared, node: &NodeId) -> bool {
    shared.members.any(|member| member.node == *node && member.outbound)
}

async fn linked(shared: &Shared, node: &NodeId) {
    let mut members = shared.members.watch_zone();
    while !is_linked(shared, node) {
        // An error would mean that the node is gone, and this task with it.
        let _ = members.changed().await;
    }
}

/// Continues a copy from the node `from`. If that is the writer itself, and all epochs are wanted, this ends only
/// when the link is lost, or the writer is found down.
async fn receive(shared: &Shared, from: &NodeId, kept: &Kept) -> Result<(), FollowError> {
    let receiving = pin!(receive_until(shared, from, kept, false));
    let received = shared.members.unless_away(from, receiving).await;
    received.ok_or(LinkError::NoAnswer)?.map(drop)
}

/// Continues a copy from several others, each of which may have messages that the rest lack. What is damaged in one is
/// left out only if none of the others has it.
pub(super) async fn receive_from_all(shared: &Shared, holders: &[NodeId], kept: &Kept) -> Result<(), FollowError> {
    let mut damaged = Vec::new();
    for holder in holders {
        if !receive_until(shared, holder, kept, true).await? {
            damaged.push(holder);
        }
    }
    for holder in damaged {
        receive(shared, holder, kept).await?;
    }
    Ok(())
}

/// Returns false if it has stopped at a hole.
async fn receive_until(shared: &Shared, from: &NodeId, kept: &Kept, stops_at_hole: bool) -> Result<bool, FollowError> {
    let (instance, writer, before) = (kept.instance, kept.origin(), kept.log.source().epoch.0);
    let wanted = CopyRequest::Feeds {
        instance: instance.index() as u8,
        node: writer.to_string(),
        from: kept.place().await?,
        before,
    };
    let (mut send, mut recv) = request(shared, from, Lane::of(instance), wanted).await?;
    let is_followed = from == writer && before == ALL_EPOCHS;
    loop {
        let mut history = 0;
        let place = match control_stream::read(&mut recv, MAX_FRAME).await? {
            CopyFrame::Groups {
                stream,
                hash_before,
                groups,
                is_history,
            } => {
                let stream = StreamHeader::decode(&stream).filter(|stream| {
                    stream.source.node == *writer && stream.instance == instance && stream.source.epoch.0 < before
                });
                let stream = stream.ok_or(ControlError::Malformed)?;
                let groups = read_groups(&mut recv, stream, hash_before, groups).await?;
                if stops_at_hole && groups.begins_beyond(kept.place().await?) {
                    return Ok(false);
                }
                history = if is_history { groups.frames().len() } else { 0 };
                let retention = shared.broker.settings(instance).into();
                kept.append(groups, retention, shared.broker.timestamp()).await?
            }
            CopyFrame::Ended { epoch, last } => kept.end_epoch(Epoch(epoch), last).await?,
            CopyFrame::Complete => return Ok(true),
        };
        if is_followed {
            control_stream::write(&mut send, &place).await?;
        }
        if let Some(copies) = shared.copies.as_ref().filter(|_| history > 0) {
            sleep(copies.pace(history, shared.started.elapsed())).await;
        }
    }
}

/// Reads the frames that follow a [`CopyFrame::Groups`].
pub(super) async fn read_groups(
    recv: &mut RecvStream,
    stream: StreamHeader,
    hash_before: [u8; 32],
    heads: Vec<GroupHead>,
) -> Result<Groups, ControlError> {
    let bytes = heads.iter().map(|head| head.bytes as usize).sum();
    if bytes > MAX_BYTES {
        return Err(ControlError::Malformed);
    }
    let mut frames = vec![0; bytes];
    recv.read_exact(&mut frames).await.map_err(ControlError::Read)?;
    Groups::new(stream, hash_before, heads, frames.into()).ok_or(ControlError::Malformed)
}

/// Asks the writer of a copy again and again for earlier feeds, and adds them: a writer that has lost its disk gets
/// them back from other copies, perhaps long after this copy was begun. Does not return.
async fn add_earlier(shared: &Shared, copies: &Copies, kept: &Kept) {
    let (instance, writer) = (kept.instance, kept.origin());
    let mut questions = Questions::new(shared);
    // The first epoch of the copy when the writer was last asked.
    let mut begin = Epoch(u64::MAX);
    loop {
        let first = kept.log.epochs().map(|(first, _)| first);
        // A copy that begins later than before has deleted its oldest feeds, and one that is half full may have.
        let is_half_full = kept.log.bytes() > shared.broker.settings(instance).retain_bytes / 2;
        if let Some(first) = first.filter(|first| *first <= begin && !is_half_full) {
            begin = first;
            if let Err(err) = add_before(shared, copies, first, kept).await {
                tracing::debug!(%instance, %writer, err = &err as &dyn std::error::Error, "earlier feeds were not added to a copy");
                if err.is_final() {
                    return std::future::pending().await;
                }
            }
        }
        questions.pause().await;
    }
}

/// Adds the writer's epochs before the first one of the copy.
async fn add_before(shared: &Shared, copies: &Copies, first: Epoch, kept: &Kept) -> Result<(), FollowError> {
    let wanted = (Place::default(), first);
    // A writer without earlier feeds refuses the request, or replies at once that there are no more.
    if !matches!(next_epoch(shared, kept.origin(), kept, wanted).await, Ok(Some(_))) {
        return Ok(());
    }
    // An error would mean that the semaphore was closed, which it never is.
    let _turn = copies.histories.acquire().await;
    let log = kept.log.clone();
    let earlier = blocking(kept.log.disk(), move || log.open_earlier(first)).await;
    let earlier = earlier.map_err(KeepError::from)?;
    receive(shared, kept.origin(), &Kept::new(kept.instance, earlier.clone())).await?;
    let log = kept.log.clone();
    let added = blocking(kept.log.disk(), move || log.add_earlier(&earlier)).await;
    added.map_err(KeepError::from)?;
    tracing::info!(instance = %kept.instance, writer = %kept.origin(), "added earlier messages to a copy");
    Ok(())
}

/// The epoch of the first messages that a node has of these feeds, from `begin` on and before the epoch `before`.
pub(super) async fn next_epoch(
    shared: &Shared,
    node: &NodeId,
    kept: &Kept,
    (begin, before): (Place, Epoch),
) -> Result<Option<Epoch>, FollowError> {
    let question = CopyRequest::Feeds {
        instance: kept.instance.index() as u8,
        node: kept.origin().to_string(),
        from: begin,
        before: before.0,
    };
    let (_send, mut recv) = request(shared, node, Lane::of(kept.instance), question).await?;
    loop {
        match control_stream::read(&mut recv, MAX_FRAME).await? {
            CopyFrame::Groups { stream, .. } => {
                let stream = StreamHeader::decode(&stream).ok_or(ControlError::Malformed)?;
                return Ok(Some(stream.source.epoch));
            }
            CopyFrame::Ended { .. } => {}
            CopyFrame::Complete => return Ok(None),
        }
    }
}

/// Why a copy does not continue at present.
#[derive(Debug, thiserror::Error)]
pub(super) enum FollowError {
    #[error(transparent)]
    Link(#[from] LinkError),
    #[error("the stream has ended")]
    Stream(#[from] ControlError),
    #[error(transparent)]
    Keep(#[from] KeepError),
}

impl FollowError {
    /// Whether a sync has failed. Nothing shows any more what of the files is on disk, until the node is restarted.
    pub(super) fn is_final(&self) -> bool {
        matches!(self, Self::Keep(KeepError::Write(err)) if err.is_final())
    }
}

#[cfg(test)]
mod tests {
    use bellwether_protocol::copies::Holding;

    use super::*;

    #[test]
    fn a_damaged_copy_is_not_replaced_by_one_that_ends_earlier() {
        let place = |seq| Place { epoch: Epoch(1), seq };
        let found = |holder: &str, next| Found {
            holder: NodeId::new(holder).unwrap(),
            holding: Holding {
                node: "writer".to_owned(),
                first_epoch: 1,
                last_epoch: 1,
                end: place(next),
            },
        };
        let own = NodeId::new("own").unwrap();
        let continued_from = |found: Vec<Found>, next| {
            let best = more_complete(found, &own, place(next))?;
            Some(best.holder.to_string())
        };
        // Its message 8 is damaged.
        assert_eq!(continued_from(vec![found("own", 21), found("b", 11)], 8), None);
        assert_eq!(
            continued_from(vec![found("b", 21), found("own", 21)], 8).as_deref(),
            Some("b")
        );
        assert_eq!(continued_from(vec![found("b", 21)], 1).as_deref(), Some("b"));
        assert_eq!(continued_from(vec![found("own", 21), found("b", 21)], 21), None);
    }
}
