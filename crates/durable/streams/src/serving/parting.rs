//! What a node does for its streams before it stops or retires: it hands over those whose home it is, and asks the homes of
//! the others whether it may go. The homes decide by their [outlook](crate::rules::outlook).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bellwether_mesh::Mesh;
use bellwether_message::NodeId;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};

use super::Serving;
use super::replicating::look_at_members;
use crate::log::Stream;
use crate::questions::MayGo;
use crate::rules::election::is_majority;
use crate::rules::outlook::{Going, Leave};
use crate::rules::patience::Patience;
use crate::rules::replication::Event;
use crate::rules::{Definition, StreamId};

/// Pause between two questions to the homes, and between two attempts to hand a stream over.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(25);
/// Pause between two questions to the homes while a large copy is filled.
const ASK_SLOWLY_AFTER: Duration = Duration::from_millis(200);
/// Number of streams that a retiring node moves at once.
const MOVED_AT_ONCE: usize = 16;
/// Pause of a retiring node after a move that has failed.
const MOVE_AGAIN_AFTER: Duration = Duration::from_millis(250);

/// The voters to which a stream may be handed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Successors {
    ThatCanWrite,
    /// Those that can write are preferred. The others still give reads.
    Any,
}

/// A node on its way out. When it is dropped, no further move begins.
#[derive(Debug)]
pub struct Departure {
    serving: Arc<Serving>,
    /// A task for each stream that is being handed over.
    moves: JoinSet<StreamId>,
    moving: BTreeSet<StreamId>,
}

/// What a node that stops has found out about its streams.
struct Stop {
    began: Instant,
    patience: Patience,
    /// What each home has said last, or would have said.
    said: BTreeMap<StreamId, Leave>,
    /// The streams of this node that it has tried to hand over.
    tried: BTreeSet<StreamId>,
}

/// A stream that a node has not finished with when it stops.
#[derive(Debug)]
pub(crate) struct Unfinished {
    pub(crate) stream: Definition,
    /// Whether the stream cannot go on without the node.
    pub(crate) is_stranded: bool,
    /// Whether it was being copied to a node that stays.
    pub(crate) is_cut_short: bool,
}

impl Departure {
    pub(crate) fn new(serving: &Arc<Serving>) -> Self {
        Self {
            serving: serving.clone(),
            moves: JoinSet::new(),
            moving: BTreeSet::new(),
        }
    }

    /// Waits until the streams with copies can do without this node: for up to `within`, and for up to `for_copies` more while
    /// copies grow. Returns the streams that cannot, among them those without copies.
    pub(crate) async fn before_stop(&mut self, within: Duration, for_copies: Duration) -> Vec<Unfinished> {
        self.serving.elections.leave();
        let node = &self.serving.node;
        if node.mesh.as_ref().is_none_or(Mesh::stops_with_all) || node.running().len() == 1 {
            return Vec::new();
        }
        // A stream that this node could not open is not handed over.
        let mut tried: BTreeSet<StreamId> = self.serving.own_streams().into_iter().collect();
        tried.retain(|id| self.serving.outages.has(*id));
        let (began, patience, said) = (Instant::now(), Patience::new(within, for_copies), BTreeMap::new());
        let mut stop = Stop {
            began,
            patience,
            said,
            tried,
        };
        loop {
            self.hand_over_own(&mut stop);
            // A home that stays shrinks its voters early, because this node may be killed before the copies are filled. As a
            // holder, this node still confirms appends.
            let hurries = began.elapsed() >= within * 2 / 3;
            let asked = timeout_at(began + stop.patience.deadline(), self.ask_to_go(&mut stop, hurries)).await;
            let left = stop.patience.deadline().saturating_sub(began.elapsed());
            let waits = stop
                .said
                .values()
                .any(|leave| matches!(leave, Leave::Soon | Leave::NotYet));
            if left.is_zero() || (asked == Ok(false) && self.moving.is_empty()) {
                break;
            } else if waits || !self.moving.is_empty() {
                sleep(left.min(if began.elapsed() < within {
                    ASK_AGAIN_AFTER
                } else {
                    ASK_SLOWLY_AFTER
                }))
                .await;
            }
        }
        let unfinished = self.serving.kept().into_iter().filter_map(|stream| {
            let leave = stop
                .said
                .get(&stream.id)
                .copied()
                .unwrap_or_else(|| self.guess(&stream));
            let is_stranded = matches!(leave, Leave::NotYet | Leave::Needed);
            let is_cut_short = leave != Leave::Granted
                && stop.patience.is_copying(stream.id)
                && !self.serving.node.placement(stream.id).prospects.is_empty();
            (is_stranded || is_cut_short).then_some(Unfinished {
                stream,
                is_stranded,
                is_cut_short,
            })
        });
        unfinished.collect()
    }

    /// Begins to hand over the streams with copies whose home this node is, and notes how their copies grow. Call it in each turn,
    /// because a move to this node may have been under way when it began to stop.
    fn hand_over_own(&mut self, stop: &mut Stop) {
        self.collect();
        let mut own = self.serving.kept();
        own.retain(|known| known.home == *self.serving.node.own() && (known.copies() > 0 || known.has_elections()));
        for id in own.iter().map(|known| known.id) {
            let filled = self
                .serving
                .opened(id)
                .and_then(|stream| (stream.copying).with_rule(|rule, now| rule.is_filling(now).then(|| rule.filled())));
            stop.patience.on_copy(id, filled, stop.began.elapsed());
            if (stop.tried.insert(id) || filled.is_some()) && self.moving.insert(id) {
                stop.said.remove(&id);
                self.moves.spawn(hand_over_before_stop(self.serving.clone(), id));
            }
        }
    }

    /// Asks the homes that have not given their last word. Returns whether there were any.
    async fn ask_to_go(&self, stop: &mut Stop, hurries: bool) -> bool {
        let is_open = |known: &Definition| !matches!(stop.said.get(&known.id), Some(Leave::Granted | Leave::Needed));
        let mut open = self.serving.kept();
        open.retain(|known| known.home != *self.serving.node.own() && is_open(known));
        let answers = self.ask_homes(&open, hurries).await;
        for known in &open {
            let answer = answers.get(&known.id).copied();
            stop.said
                .insert(known.id, answer.map_or_else(|| self.guess(known), |(leave, _)| leave));
            if let Some((leave, filled)) = answer {
                // The holder of a single copy is no voter, and its restart must not take the time of a copy.
                let waits = matches!(leave, Leave::Soon | Leave::NotYet) && known.wanted_voters() > 1;
                stop.patience
                    .on_copy(known.id, waits.then_some(filled), stop.began.elapsed());
            }
        }
        !open.is_empty()
    }

    /// One turn of a node that retires: begins to move further streams whose home it is. Returns a number that changes
    /// while any of the streams that it keeps is being copied.
    pub async fn pass_on(&mut self) -> u64 {
        self.collect();
        let (own, held): (Vec<_>, Vec<_>) = self
            .serving
            .kept()
            .into_iter()
            .partition(|known| known.home == *self.serving.node.own());
        for id in own.iter().map(|known| known.id) {
            if self.moving.len() < MOVED_AT_ONCE && self.moving.insert(id) {
                let this = self.serving.clone();
                self.moves.spawn(async move {
                    if let Ok(stream) = this.open_own(id).await {
                        hand_to_any_node(&this, &stream).await;
                    }
                    if this.directory.own_definition(id).is_ok() {
                        sleep(MOVE_AGAIN_AFTER).await;
                    }
                    id
                });
            }
        }
        let open = own.iter().filter_map(|known| self.serving.opened(known.id));
        let here: u64 = open
            .map(|stream| stream.copying.with_rule(|rule, _| rule.filled()))
            .sum();
        let elsewhere = self.ask_homes(&held, false).await.into_values();
        elsewhere.fold(here, |sum, (_, filled)| sum.wrapping_add(filled))
    }

    /// What the home would say, as far as this node can tell.
    fn guess(&self, stream: &Definition) -> Leave {
        let node = &self.serving.node;
        if !stream.has_elections() {
            if stream.home == *node.own() {
                return Leave::Needed;
            }
            // A home that runs may be handing the stream over, or opening it. Without this holder, appends would then pause.
            let may_answer = node.is_linked(&stream.home)
                && !matches!(node.going(&stream.home), Some(Going::Absent | Going::Unreliable))
                && node.running().contains(&stream.home);
            return if may_answer { Leave::Soon } else { Leave::Granted };
        }
        let staying = node.placement(stream.id).outlook(stream).candidates;
        // The home may be between two elections. It can replace voters only while most of them run.
        let may_answer = node.check_voters(stream).is_ok();
        if is_majority(stream, |voter| staying.contains(&voter.node)) {
            Leave::Granted
        } else if may_answer && (stream.has_extra_voter() || staying.iter().any(|node| stream.voter(node).is_none())) {
            Leave::NotYet
        } else {
            Leave::Needed
        }
    }

    /// Asks each home once. Homes that do not answer, or have not opened a stream, are left out.
    async fn ask_homes(&self, streams: &[Definition], hurries: bool) -> BTreeMap<StreamId, (Leave, u64)> {
        let mut by_home: BTreeMap<&NodeId, Vec<StreamId>> = BTreeMap::new();
        for stream in streams {
            by_home.entry(&stream.home).or_default().push(stream.id);
        }
        let Some(mesh) = &self.serving.node.mesh else {
            return BTreeMap::new();
        };
        by_home.retain(|home, _| self.serving.node.is_linked(home));
        let asked = mesh.ask_each(by_home.keys().map(|home| (*home).clone()), |home| {
            let (node, ids) = (
                self.serving.node.clone(),
                by_home.get(&home).cloned().unwrap_or_default(),
            );
            async move { node.ask_once(&home, MayGo(node.own().clone(), ids, hurries)).await }
        });
        let answers = asked.all().await.0.into_values().flatten();
        answers.map(|(id, leave, filled)| (id, (leave, filled))).collect()
    }

    fn collect(&mut self) {
        while let Some(ended) = self.moves.try_join_next() {
            if let Ok(id) = ended {
                self.moving.remove(&id);
            }
        }
    }
}

/// Tries to hand a stream over for as long as a node that stays is being filled.
async fn hand_over_before_stop(serving: Arc<Serving>, id: StreamId) -> StreamId {
    while serving.directory.own_definition(id).is_ok() {
        // After a hand-over that has failed, the stream is opened again.
        let Ok(stream) = serving.open_own(id).await else { break };
        look_at_members(&serving, &stream);
        let known = stream.copying.definition.borrow().clone();
        let is_filling = stream.copying.with_rule(|rule, now| rule.is_filling(now));
        // Without voters, the successor takes appends only if a further node can keep its copy.
        if known.has_elections() || serving.node.placement(id).prospects.len() > 1 {
            hand_to_any_node(&serving, &stream).await;
        }
        if !is_filling {
            break;
        }
        sleep(ASK_AGAIN_AFTER).await;
    }
    id
}

/// Hands a stream to a node that stays: to a voter, or else to a holder, or else to any node that can be its home.
async fn hand_to_any_node(serving: &Arc<Serving>, stream: &Arc<Stream>) {
    if stream.copying.definition.borrow().has_elections() {
        return serving.hand_to_any_voter(stream, Successors::Any).await;
    }
    let (current, mut prospects) = (
        stream.copying.current_holders(),
        serving.node.placement(stream.id).prospects,
    );
    prospects.sort_by_key(|prospect| (!current.contains(&prospect.node), !prospect.may_vote));
    for prospect in prospects {
        if stream.is_ending() || serving.hand_over(stream.id, prospect.node).await.is_ok() {
            return;
        }
    }
}

impl Serving {
    /// The streams whose home this node is, or of which it is a holder.
    pub(crate) fn kept(&self) -> Vec<Definition> {
        let own = self.node.own();
        self.directory.with_table(|table| {
            let is_kept = |known: &&Definition| known.home == *own || known.holders.contains(own);
            table.definitions.present().filter(is_kept).cloned().collect()
        })
    }

    /// Answers a holder that stops or retires.
    pub(crate) fn on_may_go(&self, MayGo(node, ids, hurries): MayGo) -> Vec<(StreamId, Leave, u64)> {
        let open = ids.into_iter().filter_map(|id| self.opened(id));
        let answer = |stream: Arc<Stream>| {
            // The notices of the holder, and of any other that was told that it may go, have arrived before this question.
            // The task of the stream may not have seen them yet.
            look_at_members(self, &stream);
            if hurries {
                stream.copying.on(Event::Hurries(node.clone()));
            }
            (stream.copying).with_rule(|rule, now| (stream.id, rule.leave_of(&node, now), rule.filled()))
        };
        open.filter(|stream| !stream.is_ending()).map(answer).collect()
    }

    /// Hands a stream with elections to a voter that has caught up, and is not about to go.
    pub(super) async fn hand_to_any_voter(self: &Arc<Self>, stream: &Arc<Stream>, successors: Successors) {
        let (current, mut unwritable) = (stream.copying.current_holders(), Vec::new());
        // The order of the prospects differs from stream to stream, so the streams of this node go to several nodes.
        let prospects = self.node.placement(stream.id).prospects.into_iter();
        let mut voters: Vec<NodeId> = prospects.map(|prospect| prospect.node).collect();
        voters.retain(|node| current.contains(node));
        // A voter without a link is asked last, since its answer is unlikely.
        voters.sort_by_key(|node| !self.node.is_linked(node));
        for node in voters {
            let known = stream.copying.definition.borrow().clone();
            match self.elections.poll(&node, &known).await {
                Ok(polled) if polled.is_leaving => {}
                Ok(polled) if polled.cannot_write => unwritable.push(node),
                Ok(_) if self.hand_over(stream.id, node).await.is_ok() => return,
                _ => {}
            }
        }
        for node in unwritable.into_iter().filter(|_| successors == Successors::Any) {
            if self.hand_over(stream.id, node).await.is_ok() {
                return;
            }
        }
    }
}
