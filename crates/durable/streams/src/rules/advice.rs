//! All advice to give up the data of a stream. Errors, alerts, lists and `doctor` take theirs from here.
//!
//! A node cannot tell a lost host from a broken network. So the advice begins with what the node [doubts](Doubt), and offers
//! nothing to give up while somebody may still reach a missing node.

use bellwether_message::NodeId;
use serde::{Deserialize, Serialize};

use crate::rules::StreamName;

/// For errors that know too little to advise giving anything up.
pub(crate) const ASK_DOCTOR: &str = "`bellwether doctor` says what else can be done";

/// Why the nodes that a stream lacks may not be lost. The first field is the node that misses them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Doubt {
    /// Another member or zone reaches these nodes.
    NoLink(NodeId, Vec<NodeId>),
    /// A zone is out of reach, and the other zones have not said whether they reach the nodes.
    NoWitness(NodeId),
    /// The node reaches a member whose gossip does not arrive, so it cannot know who runs.
    OneWay(NodeId),
    /// The node reaches no majority of the members.
    CutOff(NodeId),
    /// These nodes run, and say that they cannot write.
    Disks(NodeId, Vec<NodeId>),
}

/// A way to go on without nodes or files.
#[derive(Debug, Clone, Copy)]
pub(crate) enum LastResort<'a> {
    /// Go on from the copies, at a holder, without the home.
    TakeOver {
        stream: &'a StreamName,
        home: &'a NodeId,
        holder: &'a NodeId,
    },
    /// Go on from the copy of this node alone.
    AcceptLoss(&'a StreamName, &'a NodeId),
    /// Delete the `stream`, `bucket` or `process` with this name.
    Delete(&'a (&'static str, String)),
    /// A deletion waits for the home for as long as the home is listed as a member.
    ForgetAndDelete(&'a NodeId, &'a (&'static str, String)),
    /// Remove the messages that cannot be read.
    PurgeDamaged(&'a StreamName),
}

impl LastResort<'_> {
    /// What to do. On its own, it is only for a loss that a home has found on its own disk.
    pub(crate) fn words(self) -> String {
        match self {
            Self::TakeOver { stream, home, holder } => format!(
                "continue from the copies with {}, or with `bellwether streams move --from={home} --lost` for all its streams",
                command("streams move", "--lost", &format!("{stream} {holder}"))
            ),
            Self::AcceptLoss(stream, node) => {
                let moving = command("streams move", "--lost --accept-loss", &format!("{stream} {node}"));
                format!("{moving} goes on from the last copy")
            }
            Self::Delete((kind, name)) => {
                let verb = match *kind {
                    "bucket" => "kv delete",
                    "process" => "processes delete",
                    _ => "streams delete",
                };
                format!(
                    "delete it with {}, then restore a backup or create it again",
                    command(verb, "", name)
                )
            }
            Self::ForgetAndDelete(home, known_as) => {
                format!(
                    "there is no copy: run `bellwether forget {home}`, then {}",
                    Self::Delete(known_as).words()
                )
            }
            Self::PurgeDamaged(stream) => {
                let purging = command("streams purge", "--damaged", stream.as_str());
                format!("restore a backup, or accept the loss with {purging}")
            }
        }
    }
}

/// What to do about missing nodes: the `harmless` remedy, and a last resort with its condition.
pub(crate) fn advice(doubt: Option<&Doubt>, harmless: &str, last_resort: Option<(&str, LastResort<'_>)>) -> String {
    let usual = match last_resort {
        Some((condition, resort)) => format!(
            "{harmless}. If {condition}, {}. Never do that for a node that is only cut off",
            resort.words()
        ),
        None => harmless.to_owned(),
    };
    match doubt {
        Some(Doubt::NoLink(node, others)) => format!(
            "allow UDP between {node} and {}, which other nodes reach. Until then, let the clients of {node} use another node",
            listed(others)
        ),
        Some(Doubt::NoWitness(node)) => {
            format!("{node} is cut off from a zone, where all may be well: run `bellwether doctor` in another zone")
        }
        Some(Doubt::OneWay(node)) => format!(
            "other nodes do not reach {node}, so it cannot tell which of them run: check its `advertise`, and allow UDP to it, \
             or start the seeds with --carry. Until then, let the clients of {node} use another node"
        ),
        Some(Doubt::CutOff(node)) => format!(
            "{node} may be the one that is cut off, since it reaches no majority of the members: first check its network, and \
             ask another node. Otherwise {usual}"
        ),
        Some(Doubt::Disks(_, others)) => {
            format!("first free or repair the disk of {}. Otherwise {usual}", listed(others))
        }
        None => usual,
    }
}

pub(super) fn listed(nodes: &[NodeId]) -> String {
    Vec::from_iter(nodes.iter().map(NodeId::as_str)).join(", ")
}

/// A command to paste. Names have no characters that a shell reads, but they may look like an option.
pub(super) fn command(verb: &str, flags: &str, names: &str) -> String {
    let words = match names.split(' ').any(|name| name.starts_with('-')) {
        true => [verb, flags, "--", names],
        false => [verb, names, flags, ""],
    };
    let words: Vec<&str> = words.into_iter().filter(|word| !word.is_empty()).collect();
    format!("`bellwether {}`", words.join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_doubt_comes_first_and_a_node_that_may_be_reached_is_not_given_up() {
        let ([a, b], flags) = (
            ["a", "b"].map(|node| NodeId::new(node).unwrap()),
            ("bucket", "flags".to_owned()),
        );
        for (doubt, beginning, gives_up) in [
            (None, "start b", true),
            (Some(Doubt::CutOff(a.clone())), "a may be the one that is cut off", true),
            (
                Some(Doubt::Disks(a.clone(), vec![b.clone()])),
                "first free or repair the disk of b",
                true,
            ),
            (Some(Doubt::NoWitness(a.clone())), "a is cut off from a zone", false),
            (Some(Doubt::NoLink(a, vec![b])), "allow UDP between a and b", false),
        ] {
            let words = advice(
                doubt.as_ref(),
                "start b",
                Some(("it is lost", LastResort::Delete(&flags))),
            );
            assert!(words.starts_with(beginning), "{words}");
            assert_eq!(
                [words.contains("kv delete flags"), words.contains("start b")],
                [gives_up; 2],
                "{words}"
            );
        }
    }
}
