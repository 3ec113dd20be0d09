//! Applies the [rule of problems](crate::rules::StreamProblem) to what a node knows of its streams.

use std::collections::BTreeMap;

use bellwether_lock::Mutex;
use bellwether_mesh::{Feature, living};
use bellwether_message::NodeId;
use bellwether_text::with_causes;

use super::Streams;
use crate::directory::info;
use crate::requests::{StreamError, StreamFigures, StreamInfo};
use crate::rules::{
    Examined, Failover, Measured, Outage, Space, StreamId, StreamProblem, Usage, VoterInfo, VoterState, majority,
};
use crate::serving::HOME_BYTES;

/// Why the last attempts to open streams of this node have failed. Opening may take long, so checks do not try it.
#[derive(Debug, Default)]
pub(crate) struct Outages(Mutex<BTreeMap<StreamId, Outage>>);

impl Outages {
    /// Whether the last attempt to open a stream has failed.
    pub(crate) fn has(&self, id: StreamId) -> bool {
        self.0.lock().contains_key(&id)
    }

    /// Records the outcome of an attempt.
    pub(crate) fn on_opened(&self, id: StreamId, failure: Option<&StreamError>) {
        // `Away` from an attempt to open a stream means that it moves to another node, which is no outage.
        let outage = failure.and_then(outage_of).filter(|outage| *outage != Outage::Away);
        let mut known = self.0.lock();
        match outage {
            Some(outage) => known.insert(id, outage),
            None => known.remove(&id),
        };
    }
}

/// What a node knows about a stream without asking another node.
#[derive(Debug, Clone)]
#[non_exhaustive]
#[doc(hidden)]
pub struct Examination {
    pub info: StreamInfo,
    /// Only at its home, while it is open.
    pub figures: Option<StreamFigures>,
    /// `None` if its home is another running node, or is still opening it.
    pub problems: Option<Vec<StreamProblem>>,
}

impl Streams {
    /// Whether a stream goes on by itself when its home is lost, with its voters as far as its [figures](Self::figures) tell.
    pub fn failover(&self, info: &StreamInfo, figures: Option<&StreamFigures>) -> Failover {
        let (node, running) = (&self.0.node, self.0.node.running());
        let state = |(nth, voter): (u32, &NodeId)| match figures {
            Some(_) if *voter == info.home => VoterState::Home,
            _ if !running.contains(voter) => VoterState::Away,
            Some(figures) if figures.current_voters.unbounded_shr(nth) & 1 == 1 => VoterState::Current,
            Some(_) => VoterState::Behind,
            None if *voter == info.home => VoterState::Home,
            None => VoterState::Unknown,
        };
        let voters = (0..).zip(&info.voters).map(|voter| VoterInfo {
            node: voter.1.clone(),
            state: state(voter),
        });
        let lacks_vote = |other: &&NodeId| match *other == node.own() {
            true => !node.may_vote(),
            false => node.lacks(other, Feature::StreamVotes),
        };
        let without_votes = Vec::from_iter([&info.home].into_iter().chain(&info.holders).filter(lacks_vote));
        info.examined().failover(info.term, voters.collect(), &without_votes)
    }

    /// Examines all streams, without waiting for a disk or another node.
    #[doc(hidden)]
    pub fn examine(&self) -> Vec<Examination> {
        let (node, homed) = (&self.0.node, &self.0.homed);
        let all: Vec<(StreamId, StreamInfo)> = self.0.directory.with_table(|table| {
            let present = table.definitions.present();
            present.filter_map(|known| Some((known.id, info(known)?))).collect()
        });
        let homes: BTreeMap<StreamId, &NodeId> = all.iter().map(|(id, info)| (*id, &info.home)).collect();
        let mut outages = {
            let mut outages = homed.outages.0.lock();
            outages.retain(|id, _| homes.get(id) == Some(&node.own()));
            outages.clone()
        };
        if all.is_empty() {
            return Vec::new();
        }
        let members = node.members();
        let mut is_running: BTreeMap<NodeId, bool> = members.iter().map(|of| (of.node.clone(), false)).collect();
        is_running.extend(living(members).into_iter().map(|(member, _)| (member, true)));
        // Sites behind NAT never reach each other. Nodes that reach all zones tell when a home there is away.
        let zones = node.mesh.iter().flat_map(|mesh| mesh.other_zones());
        let may_be_out_of_sight = zones.into_iter().any(|zone| zone.never_reached);
        let examine = |(id, info): (StreamId, StreamInfo)| {
            let (figures, outage) = match info.home == *node.own() {
                true => match homed.opened(id) {
                    Some(stream) if stream.copying.with_rule(|rule, now| rule.missing_voters(now).is_some()) => {
                        (None, outage_of(&stream.too_few_copies(false).into()))
                    }
                    open => (open.map(|stream| stream.figures()), outages.remove(&id)),
                },
                false => {
                    let runs = |node: &NodeId| is_running.get(node).copied().unwrap_or(may_be_out_of_sight);
                    let (left, missing): (Vec<NodeId>, _) = info.voters.iter().cloned().partition(runs);
                    let outage = match !missing.is_empty() && left.len() < majority(info.voters.len()) {
                        true => Outage::NoMajority(missing, left.into_iter().next()),
                        false => Outage::Away,
                    };
                    (None, (!runs(&info.home)).then_some(outage))
                }
            };
            let state = figures.map(|figures| Ok(figures.measured())).or(outage.map(Err));
            Examination {
                problems: state.map(|state| info.examined().problems(state)),
                info,
                figures,
            }
        };
        all.into_iter().map(examine).collect()
    }
}

impl StreamInfo {
    /// What is wrong with the stream, the most urgent first, by its [figures](Streams::figures) or by why there are none.
    pub fn problems(&self, figures: Result<&StreamFigures, &StreamError>) -> Vec<StreamProblem> {
        let state = match figures {
            Ok(figures) => Some(Ok(figures.measured())),
            Err(err) => outage_of(err).map(Err),
        };
        state.map(|state| self.examined().problems(state)).unwrap_or_default()
    }

    /// Whether users know the stream as a `stream`, a `bucket` or a `process`, and by which name.
    pub fn known_as(&self) -> (&'static str, String) {
        self.examined().known_as()
    }

    /// The part of `max_bytes` or `max_messages` that is used, whichever is greater. `None` if the stream refuses nothing
    /// at a limit.
    pub fn limit_used(&self, figures: &StreamFigures) -> Option<f64> {
        self.examined().limit_used(figures.measured().usage)
    }

    pub(crate) fn examined(&self) -> Examined<'_> {
        Examined {
            name: &self.name,
            home: &self.home,
            holders: &self.holders,
            has_elections: !self.voters.is_empty(),
            settings: &self.settings,
        }
    }
}

impl StreamFigures {
    /// Bytes by which all streams of the home can still grow, as far as it is known.
    #[doc(hidden)]
    pub fn space_left(&self) -> Option<u64> {
        Some(self.space()?.free)
    }

    fn measured(&self) -> Measured {
        let (messages, bytes) = (self.messages, self.bytes);
        Measured {
            usage: Usage { messages, bytes },
            missing_copies: self.missing_copies,
            damaged_messages: self.damaged_messages,
            space: self.space(),
        }
    }

    fn space(&self) -> Option<Space> {
        let used = self.home_file_bytes?;
        let to_limit = HOME_BYTES.saturating_sub(used);
        let free = self.free_bytes.map_or(to_limit, |free| free.min(to_limit));
        // `used` and `free_bytes` are not measured at the same moment. So the disk counts as the tighter limit only if
        // the difference is more than 1% of `HOME_BYTES`.
        let is_of_disk = to_limit - free > HOME_BYTES / 100;
        Some(Space { used, free, is_of_disk })
    }
}

/// `None` if the error says nothing about the stream.
fn outage_of(err: &StreamError) -> Option<Outage> {
    match err {
        StreamError::HomeAway { .. } => Some(Outage::Away),
        StreamError::Lost { .. } => Some(Outage::Lost(0)),
        StreamError::CopiesAway { present, .. } => Some(Outage::Lost(*present)),
        StreamError::NoMajority(too_few) => Some(Outage::NoMajority(too_few.missing.clone(), too_few.left.clone())),
        StreamError::Storage { source, .. } => Some(Outage::Failed(with_causes(source))),
        StreamError::Refused { words, .. } => Some(Outage::Failed(words.clone())),
        _ => None,
    }
}
