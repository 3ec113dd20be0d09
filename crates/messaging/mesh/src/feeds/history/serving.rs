//! What nodes ask each other about history, and the answers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::Broker;
use bellwether_message::{Epoch, Instance, NodeId};
use bellwether_protocol::control;
use bellwether_protocol::history::{Addition, HistoryRequest, Limits, Listing};
use bellwether_protocol::lane::Lane;
use bellwether_protocol::replay::ReplayWriter;
use bellwether_protocol::replay::plan::Unlisted;
use quinn::SendStream;
use tokio::time::timeout;

use super::trends::TRENDS;
use super::{HANGS_AFTER, NodeHistory};
use crate::feeds::replay::answer_with;
use crate::linking::requests::{AnswerError, refuse};
use crate::questions::{NoAnswer, Raw, Subject};
use crate::shared::{Mesh, Shared};

const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// What a node has of an instance. No listing: its disk cannot be read at present.
const PIECES: Subject<Instance, Option<Listing>> = Subject::new("history-pieces", Lane::Urgent).within(ANSWER_WITHIN);

/// The changed retention of a writer.
pub(super) const LIMITS: Subject<(Instance, NodeId, Limits), ()> =
    Subject::new("history-limits", Lane::Urgent).within(ANSWER_WITHIN);

/// An [`Addition`] to a copy. The answer is the next seq that the holder needs. A node that cannot hold the copy refuses.
pub(super) fn additions(instance: Instance) -> Subject<Raw, u64> {
    Subject::new("history-addition", lane_of(instance)).within(HANGS_AFTER)
}

/// An [`Addition`] that lies in a hole of a copy, answered like [`additions`]. As an ordinary addition, its
/// messages would be discarded as old.
pub(super) fn fillings(instance: Instance) -> Subject<Raw, u64> {
    Subject::new("history-filling", lane_of(instance)).within(HANGS_AFTER)
}

/// The few records of trends are no reason for an idle node to keep a further connection open.
fn lane_of(instance: Instance) -> Lane {
    if instance == TRENDS {
        Lane::Urgent
    } else {
        Lane::of(instance)
    }
}

impl Mesh {
    pub(crate) fn answer_for_history(&self) {
        let Some(history) = &self.shared.history else { return };
        let here = history.clone();
        self.answer(&PIECES, move |instance| {
            let history = here.clone();
            async move {
                match history.covers(instance) {
                    true => Some(history.listing(instance).await),
                    false => None,
                }
            }
        });
        let here = history.clone();
        self.answer(&LIMITS, move |(instance, writer, limits)| {
            let history = here.clone();
            async move {
                history
                    .change(move |files, _| files.set_limits(instance, writer, limits))
                    .await
                    .ok()
            }
        });
        let here = history.clone();
        // The instance only selects the lane.
        self.answer(&additions(Instance::Logging), move |bytes| here.clone().hold(bytes));
        let here = history.clone();
        self.answer(&fillings(Instance::Logging), move |bytes| here.clone().fill(bytes));
    }

    /// Asks nodes, which may include this one, what they have of the history of an instance. Leaves out those that keep none, or
    /// are down.
    pub(crate) async fn listings(
        &self,
        instance: Instance,
        mut nodes: Vec<NodeId>,
    ) -> BTreeMap<NodeId, Result<Listing, Unlisted>> {
        let own = nodes.extract_if(.., |node| *node == self.shared.own.node).next();
        let asked = self.ask_all(&PIECES, nodes, &instance);
        let own = match own.zip(self.shared.history.as_ref().filter(|history| history.covers(instance))) {
            Some((own, history)) => Some((
                own,
                timeout(ANSWER_WITHIN, history.listing(instance)).await.ok().flatten(),
            )),
            None => None,
        };
        let (listings, missing) = asked.all().await;
        let missing = missing.into_iter().filter_map(|(node, reason)| match reason {
            NoAnswer::NotLinked => Some((node, Err(Unlisted::Unlinked))),
            NoAnswer::Lost => Some((node, Err(Unlisted::Unable))),
            _ => None,
        });
        let listings = listings.into_iter().chain(own);
        (listings.map(|(node, listing)| (node, listing.ok_or(Unlisted::Unable))))
            .chain(missing)
            .collect()
    }
}

impl NodeHistory {
    async fn hold(self: Arc<Self>, bytes: Raw) -> Option<u64> {
        self.add(self.accept(bytes)?).await.ok()
    }

    async fn fill(self: Arc<Self>, bytes: Raw) -> Option<u64> {
        let addition = self.accept(bytes).filter(|addition| !addition.is_end())?;
        self.change(move |files, now| files.fill(addition, now)).await.ok()
    }

    fn accept(&self, Raw(bytes): Raw) -> Option<Addition> {
        let addition = Addition::decode(&bytes.into())?;
        let instance = addition.stream.instance;
        let is_copied = self.copied.contains(&instance) || instance == TRENDS && self.holds_trends();
        let is_held = is_copied && addition.stream.source.node != self.broker.source().node;
        (is_held && !self.hangs()).then_some(addition)
    }

    async fn listing(&self, instance: Instance) -> Option<Listing> {
        if self.hangs() {
            return None;
        }
        self.is_listed.subscribe().wait_for(|is_listed| *is_listed).await.ok()?;
        let present = self.broker.source().epoch;
        let retained_from = match self.broker.store(instance) {
            // What its retention has deleted of an epoch stays deleted.
            Some(store) => (store.oldest().map_or(present, |(epoch, _)| epoch), 1),
            None => (present, self.broker.backlog_extent(instance).oldest),
        };
        Some(Listing {
            pieces: self.files.pieces(instance),
            retained_from,
        })
    }
}

/// Answers a request for a replay that reads history. `bytes` begin with its kind.
pub(crate) async fn answer(shared: &Shared, bytes: &[u8], mut send: SendStream) -> Result<(), AnswerError> {
    let Some((_, HistoryRequest { piece_of, replay })) = control::decode::<(u8, _)>(bytes) else {
        return refuse(&mut send);
    };
    let instance = Instance::from_index(replay.instance);
    let piece = piece_of.map(|writer| shared.history.as_ref()?.log(instance?, &NodeId::new(&writer).ok()?));
    let takes_progress = replay.takes_progress();
    let search = move |broker: &Broker, is_awaited: &dyn Fn() -> bool| match &piece {
        None => ReplayWriter::new(broker, &replay, is_awaited),
        Some(Some(log)) => ReplayWriter::of_copy(broker, log, &replay, Epoch(replay.epoch), is_awaited),
        Some(None) => Ok(None),
    };
    answer_with(
        &shared.broker.reading_history(true),
        instance,
        takes_progress,
        search,
        send,
    )
    .await
}
