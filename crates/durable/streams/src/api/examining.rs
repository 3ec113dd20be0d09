//! Applies the [rule of problems](crate::rules::StreamProblem) to what a node knows of its streams.

use std::collections::BTreeMap;

use bellwether_mesh::{Feature, living};
use bellwether_message::NodeId;

use super::Streams;
use crate::directory::info;
use crate::requests::{StreamError, StreamFigures, StreamInfo, outage_of};
use crate::rules::{Failover, Outage, StreamId, StreamName, StreamProblem, VoterInfo, VoterState, majority};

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

impl Examination {
    /// Finds a stream in the result of [`Streams::examine`].
    pub fn find<'a>(streams: &'a [Self], name: &str) -> Option<&'a Self> {
        streams.get(
            streams
                .binary_search_by(|stream| stream.info.name.as_str().cmp(name))
                .ok()?,
        )
    }
}

impl Streams {
    /// Whether a stream goes on by itself when its home is lost, with its voters as far as its [figures](Self::figures) tell.
    pub fn failover(&self, info: &StreamInfo, figures: Option<&StreamFigures>) -> Failover {
        let (node, running) = (&self.0.node, self.0.node.running());
        let state = |(nth, voter): (u32, &NodeId)| match figures {
            Some(_) if *voter == info.home => VoterState::Home,
            None if !running.contains(voter) && node.misses_gossip() => VoterState::Unknown,
            _ if !running.contains(voter) && !node.misses_gossip() => VoterState::Away,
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
            false => node.has_role(other, Feature::StreamVotes) == Some(false),
        };
        let without_votes = Vec::from_iter([&info.home].into_iter().chain(&info.holders).filter(lacks_vote));
        info.examined().failover(info.term, voters.collect(), &without_votes)
    }

    /// Like [`StreamInfo::problems`], but tells nodes that are away from nodes that only this node does not reach.
    #[doc(hidden)]
    pub fn problems(&self, info: &StreamInfo, figures: Result<&StreamFigures, &StreamError>) -> Vec<StreamProblem> {
        info.problems_with(figures, |lacked| self.0.node.doubt_about(lacked))
    }

    /// Whether a stream has voters, and this node reaches no majority of them. Another home may have later messages then.
    #[doc(hidden)]
    pub fn is_cut_off_from_voters(&self, name: &StreamName) -> bool {
        let stream = self.0.directory.known(name).ok().flatten();
        stream.is_some_and(|stream| stream.has_elections() && self.0.node.check_voters(&stream).is_err())
    }

    /// Examines all streams, in the order of their names, without waiting for a disk or another node.
    #[doc(hidden)]
    pub fn examine(&self) -> Vec<Examination> {
        let (node, serving) = (&self.0.node, &self.0.serving);
        let all: Vec<(StreamId, StreamInfo)> = self.0.directory.with_table(|table| {
            let present = table.definitions.present();
            present.filter_map(|known| Some((known.id, info(known)?))).collect()
        });
        let homes: BTreeMap<StreamId, &NodeId> = all.iter().map(|(id, info)| (*id, &info.home)).collect();
        let mut outages = serving.outages.of_own(|id| homes.get(id) == Some(&node.own()));
        if all.is_empty() {
            return Vec::new();
        }
        let members = node.members();
        let mut is_running: BTreeMap<NodeId, bool> = members.iter().map(|of| (of.node.clone(), false)).collect();
        is_running.extend(living(members).into_iter().map(|(member, _)| (member, true)));
        // Sites behind NAT never reach each other. Nodes that reach all zones tell when a home there is away.
        let zones = node.mesh.iter().flat_map(|mesh| mesh.other_zones());
        let may_be_out_of_sight = zones.into_iter().any(|zone| zone.never_reached);
        // The streams of a lost node mostly lack the same nodes.
        let mut doubts = BTreeMap::new();
        let examine = |(id, info): (StreamId, StreamInfo)| {
            let (figures, outage) = match info.home == *node.own() {
                true => match serving
                    .opened(id)
                    .map(|stream| stream.figures().unless_cut_off(&stream))
                {
                    Some(Err(cut_off)) => (None, outage_of(&cut_off)),
                    figures => (figures.and_then(Result::ok), outages.remove(&id)),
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
            let doubt = outage.as_ref().and_then(|outage| {
                let known = doubts.entry(info.examined().lacked(outage));
                known.or_insert_with_key(|lacked| node.doubt_about(lacked)).clone()
            });
            let state = figures.map(|figures| Ok(figures.measured())).or(outage.map(Err));
            Examination {
                problems: state.map(|state| info.examined().problems(state, doubt.as_ref())),
                info,
                figures,
            }
        };
        all.into_iter().map(examine).collect()
    }
}
