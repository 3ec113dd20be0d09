//! Compares this node's feeds with the copies of other nodes after its start, and gets back what its disk lacks: it may
//! have the files of an older backup, or a file without its end. Until everything is back, readers are sent to the
//! copies. Damaged parts inside a file are replaced when a reader meets them.

use std::hash::{BuildHasher, RandomState};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::FeedStore;
use bellwether_message::planted::{Planted, is_planted};
use bellwether_message::{Epoch, Instance, NodeId, Place, StreamHeader};
use bellwether_protocol::control::MAX_FRAME;
use bellwether_protocol::copies::{CopyFrame, CopyRequest, Holding};
use bellwether_protocol::lane::Lane;
use bellwether_store::{FeedLog, Mending};
use tokio::time::timeout;

use super::Copies;
use super::find::{Found, find_copies, request};
use super::follow::{FollowError, next_epoch, read_groups, receive_from_all};
use super::kept::{KeepError, Kept};
use crate::blocking::blocking;
use crate::network::control_stream::{self, ControlError};
use crate::shared::Shared;

/// Time limit for a node to answer whether it has more. Until all nodes have answered, the ends of earlier epochs are
/// unknown.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);

/// The result of a comparison: what the disk lacks.
#[derive(Debug, Default)]
pub(super) struct Comparison {
    parts: Vec<Part>,
    /// Whether no other node can have more.
    is_complete: bool,
}

/// A place in the feeds behind which messages may be missing.
#[derive(Debug)]
struct Part {
    /// The feeds before the next epoch that is here.
    kept: Kept,
    /// The place behind the last message that is here.
    begin: Place,
    /// The nodes that have further ones.
    holders: Vec<NodeId>,
}

impl Part {
    fn before(&self) -> Epoch {
        self.kept.log.source().epoch
    }
}

/// Asks the nodes that have copies for messages that are missing here. `are_all`: no other node can have a copy.
pub(super) async fn compare(
    shared: &Shared,
    copies: &Copies,
    (instance, log): (Instance, &FeedLog),
    (found, are_all): (&[Found], bool),
) -> Result<Comparison, FollowError> {
    if !log.awaits_comparison() {
        return Ok(Comparison::default());
    }
    let is_newcomer = |found: &Found| copies.newcomers.lock().contains(&(instance, found.holder.clone()));
    let mut comparison = Comparison {
        parts: Vec::new(),
        // A node that had no copy before knows nothing that this node has lost.
        is_complete: are_all && !found.iter().all(is_newcomer),
    };
    for before in log.uncompared() {
        let kept = Kept::new(instance, log.open_before(before));
        let begin = match kept.place().await? {
            place if is_planted(Planted::CutFeedNotContinued) => Place::after_epoch(place.epoch),
            place => place,
        };
        let mut part = Part {
            kept,
            begin,
            holders: Vec::new(),
        };
        let mut first: Option<Epoch> = None;
        for Found { holder, holding } in found
            .iter()
            .filter(|found| may_have_more(&found.holding, begin, before))
        {
            let asked = next_epoch(shared, holder, &part.kept, (begin, before));
            match timeout(ANSWER_WITHIN, asked).await {
                Ok(Ok(None)) => {}
                Ok(Ok(Some(epoch))) => {
                    first = Some(first.map_or(epoch, |first| first.min(epoch)));
                    part.holders.push(holder.clone());
                }
                _ => {
                    tracing::debug!(%instance, %holder, ?holding, "a copy cannot be compared yet");
                    comparison.is_complete = false;
                }
            }
        }
        copies.set_lacking(instance, before, first);
        comparison.parts.push(part);
    }
    Ok(comparison)
}

fn may_have_more(holding: &Holding, begin: Place, before: Epoch) -> bool {
    holding.end == Holding::UNKNOWN_END || holding.end > begin && holding.first_epoch < before.0
}

impl Comparison {
    /// Copies the missing messages to the disk. If no other node can have more, marks the ends of feeds that a crash has
    /// cut off, and ends the comparison.
    pub(super) async fn complete(self, shared: &Shared, copies: &Copies, log: &FeedLog) -> Result<(), FollowError> {
        for part in &self.parts {
            let instance = part.kept.instance;
            if !part.holders.is_empty() {
                copies.on_returned(instance, part.begin);
                let received = receive_from_all(shared, &part.holders, &part.kept).await;
                // Also after an error: it is continued there.
                log.add_returned(&part.kept.log, part.begin);
                received?;
                let Place { epoch, seq } = part.begin;
                tracing::warn!(
                    %instance, %epoch, seq, before = %part.before(),
                    "the disk lacked messages that were copied, from this place on: they are restored from the copies"
                );
                copies.on_returned(instance, part.begin);
            } else if self.is_complete && !shared.broker.spoilt_epochs().contains(&part.begin.epoch) {
                part.mark_end().await?;
                log.add_returned(&part.kept.log, part.begin);
            }
            copies.set_lacking(instance, part.before(), None);
        }
        if self.is_complete {
            let compared = log.clone();
            let noted = blocking(log.disk(), move || compared.set_compared()).await;
            noted.map_err(KeepError::from)?;
        }
        Ok(())
    }
}

/// Replaces damaged parts of this node's files, whenever a reader has met some. Never returns.
pub(super) async fn mend(shared: &Arc<Shared>, instance: Instance, log: &FeedLog) {
    log.begin_mending();
    let mut members = shared.members.watch_zone();
    loop {
        let file = tokio::select! {
            file = log.damaged() => file,
            // It may have a copy.
            _ = members.changed() => {
                log.retry_mending();
                continue;
            }
        };
        let mended = mend_file(shared, instance, log, file).await;
        match &mended {
            Ok(true) => {
                tracing::warn!(%instance, epoch = %file.epoch, seq = file.seq, "a damaged file was repaired from copies")
            }
            Ok(false) => {
                tracing::warn!(%instance, epoch = %file.epoch, seq = file.seq, "a file is damaged, and no copy has all of the damaged messages");
            }
            Err(err) => {
                tracing::warn!(%instance, epoch = %file.epoch, seq = file.seq, %err, "a damaged file cannot be repaired")
            }
        }
        log.end_mending(file, !matches!(mended, Ok(true)));
    }
}

/// Replaces the damaged parts of a file. Returns false if anything stays damaged.
async fn mend_file(shared: &Arc<Shared>, instance: Instance, log: &FeedLog, file: Place) -> io::Result<bool> {
    let found = find_copies(shared, instance, Some(&shared.own.node)).await;
    let (mut from, mut is_whole) = (file, true);
    loop {
        let (damaged, salt) = (log.clone(), RandomState::new().hash_one(()));
        let Some(mut mending) = blocking(log.disk(), move || damaged.find_damage(from, salt)).await? else {
            return Ok(is_whole);
        };
        from = mending.end();
        for Found { holder, .. } in &found {
            if let Err(err) = timeout(ANSWER_WITHIN, fill(shared, instance, holder, &mut mending)).await {
                tracing::debug!(%instance, %holder, %err, "a copy does not answer");
            }
        }
        is_whole &= mending.is_whole();
        is_whole &= blocking(log.disk(), move || mending.finish()).await?;
    }
}

/// Takes the missing messages that a node has.
async fn fill(shared: &Shared, instance: Instance, holder: &NodeId, mending: &mut Mending) -> Result<(), FollowError> {
    let wanted = CopyRequest::Feeds {
        instance: instance.index() as u8,
        node: shared.own.node.to_string(),
        from: mending.next(),
        before: mending.next().epoch.0 + 1,
    };
    let (_send, mut recv) = request(shared, holder, Lane::of(instance), wanted).await?;
    while !mending.is_whole()
        && let CopyFrame::Groups {
            stream,
            hash_before,
            groups,
            ..
        } = control_stream::read(&mut recv, MAX_FRAME).await?
    {
        let stream = StreamHeader::decode(&stream).ok_or(ControlError::Malformed)?;
        let groups = read_groups(&mut recv, stream, hash_before, groups).await?;
        if !mending.take(&groups).map_err(KeepError::from)? {
            break;
        }
    }
    Ok(())
}

impl Part {
    /// Marks the end of the last feed, unless the node has done so when it stopped.
    async fn mark_end(&self) -> Result<(), KeepError> {
        let (Place { epoch, seq }, log) = (self.begin, self.kept.log.clone());
        if !blocking(self.kept.log.disk(), move || log.is_end_known(epoch)).await? {
            self.kept.end_epoch(epoch, seq - 1).await?;
        }
        Ok(())
    }
}
