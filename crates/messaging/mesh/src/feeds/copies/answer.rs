//! Serves nodes that copy feeds from this node, or ask for its copies.

use std::sync::Arc;

use bellwether_broker::Broker;
use bellwether_message::{Epoch, Instance, NodeId, Place};
use bellwether_protocol::control::{self, MAX_FRAME};
use bellwether_protocol::copies::{ALL_EPOCHS, COPY_REQUEST, CopyFrame, CopyRequest, HOLDINGS_PER_FRAME, Holding};
use bellwether_protocol::replay::{ReplayRequest, ReplayWriter};
use bellwether_store::{FeedLog, FeedPart, GroupReader, Groups};
use quinn::{RecvStream, SendStream};

use super::Copies;
use super::find::{down_members, find_here};
use super::holders::Holder;
use crate::blocking::blocking;
use crate::feeds::replay::answer_with;
use crate::linking::requests::{AnswerError, finish, refuse};
use crate::network::control_stream::{self, ControlError};
use crate::shared::Shared;

/// Priority of a stream with feeds to copy: below every feed on the lane, above replays. A copy must not delay live
/// messages, but publishers may wait for it.
const PRIORITY: i32 = -5;

/// Answers a request for copies from `peer`. `bytes` begin with its kind.
pub(crate) async fn answer(
    shared: &Arc<Shared>,
    peer: &NodeId,
    bytes: &[u8],
    mut send: SendStream,
    recv: RecvStream,
) -> Result<(), AnswerError> {
    let request = control::decode::<(u8, CopyRequest)>(bytes).filter(|(kind, _)| *kind == COPY_REQUEST);
    let Some((copies, (_, request))) = shared.copies.as_ref().zip(request) else {
        return refuse(&mut send);
    };
    match request {
        CopyRequest::Holdings { instance, node } => {
            let writer = Some(NodeId::new(&node)).filter(|_| !node.is_empty()).transpose();
            let (Some(instance), Ok(writer)) = (Instance::from_index(instance), writer) else {
                return refuse(&mut send);
            };
            send_holdings(shared, (instance, writer), &mut send).await
        }
        CopyRequest::Feeds {
            instance,
            node,
            from,
            before,
        } => {
            let (Some(instance), Ok(node)) = (Instance::from_index(instance), NodeId::new(&node)) else {
                return refuse(&mut send);
            };
            send.set_priority(PRIORITY).ok();
            if node == shared.own.node && before == ALL_EPOCHS {
                return send_own(shared, copies, (instance, peer, from), (send, recv)).await;
            }
            let log = match node == shared.own.node {
                true => copies.log(instance).cloned().filter(|log| has_earlier(log, before)),
                false => copies.copy_of(instance, &node),
            };
            match log {
                Some(log) => send_feeds(&log, (from, before), &mut send, None).await,
                None => refuse(&mut send),
            }
        }
        CopyRequest::Replay {
            node,
            present,
            before,
            replay,
        } => {
            let copy = Instance::from_index(replay.instance)
                .zip(NodeId::new(&node).ok())
                .and_then(|(instance, writer)| copies.copy_of(instance, &writer));
            match copy {
                Some(copy) => send_replay(shared, copy, (Epoch(present), Epoch(before)), replay, send).await,
                None => refuse(&mut send),
            }
        }
    }
}

fn has_earlier(log: &FeedLog, epoch: u64) -> bool {
    log.epochs().is_some_and(|(first, _)| first.0 < epoch)
}

async fn send_holdings(
    shared: &Arc<Shared>,
    (instance, writer): (Instance, Option<NodeId>),
    send: &mut SendStream,
) -> Result<(), AnswerError> {
    let holdings = find_here(shared, instance, writer.as_ref()).await;
    for part in holdings.chunks(HOLDINGS_PER_FRAME) {
        control_stream::write(send, &part.to_vec()).await?;
    }
    control_stream::write(send, &Vec::<Holding>::new()).await?;
    let down: Vec<String> = down_members(shared).iter().map(NodeId::to_string).collect();
    control_stream::write(send, &down).await?;
    finish(send).await;
    Ok(())
}

/// Sends this node's own feeds to a node that keeps a copy of them, until the stream ends.
async fn send_own(
    shared: &Shared,
    copies: &Copies,
    (instance, peer, from): (Instance, &NodeId, Place),
    (mut send, recv): (SendStream, RecvStream),
) -> Result<(), AnswerError> {
    copies.compared(instance).await;
    // A copy has to continue with the messages that this node is getting back, or it would miss some of them for good.
    let is_waiting = copies.lacking(instance).iter().any(|lacking| from.epoch < lacking.end);
    let Some(log) = copies.log(instance).filter(|_| !is_waiting) else {
        return refuse(&mut send);
    };
    let own = log.clone();
    if blocking(log.disk(), move || own.is_behind(from)).await? {
        log.compare_again(from.epoch);
        copies.has_more.send_replace(());
    }
    if from == Place::default() {
        copies.newcomers.lock().insert((instance, peer.clone()));
    }
    let holder = copies.holders.begin(instance, peer, from);
    // It may have synced messages before the last link was lost, and publishers wait for that.
    shared.links.acknowledgements.send_replace(());
    tokio::select! {
        sent = send_feeds(log, (from, ALL_EPOCHS), &mut send, Some(&holder)) => sent,
        ended = read_places(shared, &holder, recv) => ended.map_err(AnswerError::from),
    }
}

/// Reads how far the copy is on the disk of its holder, until the stream ends.
async fn read_places(shared: &Shared, holder: &Holder<'_>, mut recv: RecvStream) -> Result<(), ControlError> {
    loop {
        holder.set_place(control_stream::read(&mut recv, MAX_FRAME).await?);
        shared.links.acknowledgements.send_replace(());
    }
}

/// Sends feeds from a place on. To a holder, it also sends later messages, until the stream ends.
async fn send_feeds(
    log: &FeedLog,
    (from, before): (Place, u64),
    send: &mut SendStream,
    holder: Option<&Holder<'_>>,
) -> Result<(), AnswerError> {
    let mut changes = log.changes();
    let opened = log.clone();
    let opening = blocking(log.disk(), move || (opened.end(), GroupReader::new(opened, from)));
    let (end, mut reader) = opening.await;
    let end = end?;
    loop {
        changes.borrow_and_update();
        let part;
        (reader, part) = blocking(log.disk(), move || {
            let part = reader.read();
            (reader, part)
        })
        .await;
        match (part?, holder) {
            (Some(FeedPart::Groups(groups)), _) if groups.end().epoch.0 < before => {
                let is_history = end.is_some_and(|end| groups.end() <= end);
                send_groups(&groups, is_history, send).await?;
            }
            (Some(FeedPart::Ended { epoch, last }), _) if epoch < before => {
                control_stream::write(send, &CopyFrame::Ended { epoch, last }).await?;
            }
            (None, Some(holder)) => {
                holder.set_caught_up();
                // The node has the log as long as it runs, so this ends only with the stream.
                tokio::select! {
                    _ = changes.changed() => {}
                    _ = send.stopped() => return Ok(()),
                }
            }
            _ => {
                control_stream::write(send, &CopyFrame::Complete).await?;
                finish(send).await;
                return Ok(());
            }
        }
    }
}

async fn send_groups(groups: &Groups, is_history: bool, send: &mut SendStream) -> Result<(), AnswerError> {
    let frame = CopyFrame::Groups {
        stream: groups.stream().encode(),
        hash_before: groups.hash_before(),
        groups: groups.heads().to_vec(),
        is_history,
    };
    let head = control::encode(&frame).ok_or(ControlError::Malformed)?;
    // Without a time limit: the receiver reads histories at a bounded rate.
    send.write_chunk(head.into()).await?;
    send.write_chunk(groups.frames().clone()).await?;
    Ok(())
}

/// Replays a copy for a reader whose source is away. `present` is the present epoch of its writer, `before` the first
/// one that is not wanted.
async fn send_replay(
    shared: &Shared,
    copy: FeedLog,
    (present, before): (Epoch, Epoch),
    request: ReplayRequest,
    send: SendStream,
) -> Result<(), AnswerError> {
    let instance = Instance::from_index(request.instance);
    let takes_progress = request.takes_progress();
    let search = move |broker: &Broker, is_awaited: &dyn Fn() -> bool| {
        let writer = ReplayWriter::of_copy(broker, &copy, &request, present, is_awaited);
        writer.map(|writer| writer.filter(|writer| writer.source().epoch < before))
    };
    answer_with(&shared.broker, instance, takes_progress, search, send).await
}
