//! What the streams tell an operator whose node stops or retires.

use std::time::Duration;

use bellwether_message::NodeId;
use bellwether_store::DiskTrouble;
use serde::Serialize;

use super::NodeStreams;
use crate::directory::info;
use crate::rules::advice::ASK_DOCTOR;
use crate::rules::election::is_majority;
use crate::rules::{COPIES_FOR_FAILOVER, Definition, StreamName};
use crate::serving::Departure;

/// A stream that cannot be used until nodes that have stopped are back.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct StrandedStream {
    /// Its name.
    pub stream: StreamName,
    /// Its number of copies.
    pub copies: usize,
    /// The nodes whose data directories it needs: its home, or those of its voters that do not stay.
    pub needs: Vec<NodeId>,
}

/// A stream that a node has to pass on before it retires.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeptStream {
    /// Its name.
    pub name: StreamName,
    /// Whether the node is its home. Otherwise it has a copy.
    pub is_home: bool,
    /// Whether its default copies end, because fewer than three nodes remain.
    pub loses_copies: bool,
    /// Why it cannot be passed on, with the remedy.
    pub obstacle: Option<String>,
}

impl NodeStreams {
    /// Before a stop: waits until the streams with copies can do without this node, for up to `within`, and for up to
    /// `for_copies` more while copies grow. Returns the streams that cannot, and the streams whose copy was cut short.
    pub async fn before_stop(&self, within: Duration, for_copies: Duration) -> (Vec<StrandedStream>, Vec<StreamName>) {
        let unfinished = self.departure().before_stop(within, for_copies).await;
        let cut_short = unfinished.iter().filter(|left| left.is_cut_short);
        let cut_short = cut_short.map(|left| left.stream.name.clone()).collect();
        let stranded = unfinished
            .into_iter()
            .filter(|left| left.is_stranded)
            .map(|left| left.stream);
        let describe = |known: Definition| {
            let staying = self.node.placement(known.id).outlook(&known).candidates;
            let mut needs: Vec<NodeId> = known.voters.iter().map(|voter| voter.node.clone()).collect();
            needs.retain(|node| !staying.contains(node));
            StrandedStream {
                copies: known.copies(),
                needs: if known.has_elections() { needs } else { vec![known.home] },
                stream: known.name,
            }
        };
        (stranded.map(describe).collect(), cut_short)
    }

    /// For a node that retires: passes its streams on, as long as it is kept.
    pub fn departure(&self) -> Departure {
        Departure::new(&self.serving)
    }

    /// The streams that this node still has to pass on before it retires.
    pub fn to_pass_on(&self) -> Vec<KeptStream> {
        let describe = |known: Definition| {
            let placement = self.node.placement(known.id);
            // The placement leaves out this node, and has the home of the stream among the others.
            let loses_copies =
                known.has_default_copies && known.copies() > 0 && placement.lasting_voters <= COPIES_FOR_FAILOVER;
            let able = match known.has_elections() && !loses_copies {
                true => placement.voting(),
                false => placement.prospects.len(),
            };
            KeptStream {
                is_home: known.home == *self.node.own(),
                loses_copies,
                obstacle: self.obstacle(&known, able, if loses_copies { 0 } else { known.copies() }),
                name: known.name,
            }
        };
        self.serving.kept().into_iter().map(describe).collect()
    }

    /// A full disk is no obstacle: a hand-over only reads.
    fn cannot_serve(&self, stream: &Definition) -> bool {
        let trouble = self.node.health.trouble();
        matches!(trouble, Some(DiskTrouble::Fails(_) | DiskTrouble::Hangs)) || self.serving.outages.has(stream.id)
    }

    /// Why a stream cannot have a home and this number of `copies` on the `able` other nodes.
    fn obstacle(&self, stream: &Definition, able: usize, copies: usize) -> Option<String> {
        let (own, home, running) = (self.node.own(), &stream.home, self.node.running());
        if able == 0 {
            Some("this node reaches no other that can take it: start one, mend the network, or add a node".to_owned())
        } else if able <= copies {
            let lower = info(stream)?.examined().change_copies(&(able - 1).to_string());
            Some(format!(
                "with its copies it needs {} nodes, and {able} would be running: start or add a node, or {lower}",
                copies + 1
            ))
        } else if stream.has_elections() && !is_majority(stream, |voter| running.contains(&voter.node)) {
            Some("most of its voters are away: start them".to_owned())
        } else if !stream.has_elections() && !running.contains(home) {
            Some(format!("its home {home} is away: start it. {ASK_DOCTOR}"))
        } else if home == own && !stream.has_elections() && self.cannot_serve(stream) {
            Some("this node cannot open it or write to it: mend its disk, as `bellwether doctor` says".to_owned())
        } else {
            None
        }
    }
}
