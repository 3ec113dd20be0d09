//! A state of the model, and its invariants.

use super::Bounds;
use super::candidate::Standpoint;

pub(super) const MAX_NODES: usize = 4;
pub(super) const MAX_GROUPS: usize = 3;

/// A term, from 1. 0 is none.
pub(super) type Term = u8;
/// The place of a definition among those that the [rules](super::Rules) have made.
pub(super) type Defined = u16;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct State {
    pub(super) nodes: [Node; MAX_NODES],
    /// What may still happen.
    pub(super) left: Bounds,
    /// Number of the ids of copies so far.
    pub(super) copies: u8,
    /// A bit for each term that has had a home.
    pub(super) terms: u8,
    /// The groups that were answered, and the term in which each one was.
    pub(super) answered: Log,
    pub(super) answered_in: [Term; MAX_GROUPS],
    /// The term in which the purge was answered.
    pub(super) purged_in: Term,
    /// What the last step has done wrong.
    pub(super) broken: Option<&'static str>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(super) struct Node {
    pub(super) standing: Standing,
    pub(super) files: Files,
    /// The definition in its memory, and that on its disk.
    pub(super) known: Defined,
    pub(super) stored: Defined,
    /// The promise on its disk.
    pub(super) synced: Term,
    /// The home with which it has a session.
    pub(super) follows: Option<u8>,
    pub(super) role: Role,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(super) struct Standing {
    pub(super) copy: u8,
    pub(super) promised: Term,
    pub(super) copied_in: Term,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(super) struct Files {
    pub(super) log: Log,
    pub(super) purge: Purge,
    /// If the log has lost groups that its receipt names, the number of groups that it had; otherwise 0.
    pub(super) lost_through: u8,
    /// Whether the log is rewritten without the messages of its first group.
    pub(super) is_erased: bool,
}

/// The term in which each group was written, and then zeros.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(super) struct Log(pub(super) [Term; MAX_GROUPS]);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Purge {
    #[default]
    None,
    Stored,
    /// It hides nothing any longer.
    Forgotten,
}

/// A role is always one of the definition that the node knows.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(super) enum Role {
    #[default]
    Holder,
    Candidate(Standpoint),
    Home(Home),
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(super) struct Home {
    /// The definition before the last change in this term, with which a session may still begin.
    pub(super) earlier: Option<Defined>,
    pub(super) acks: [Option<Ack>; MAX_NODES],
    /// Number of the groups that are committed; `None` before the first commit of the term.
    pub(super) committed: Option<u8>,
    /// Whether a write waits for its commit.
    pub(super) waits: bool,
    /// Whether a crash can take the last group. Holders may have it already.
    pub(super) is_unsynced: bool,
    /// While a stale read waits: the copies that have answered since, by their ids.
    pub(super) round: Option<[u8; MAX_NODES]>,
}

/// What a home knows of a copy that has caught up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Ack {
    pub(super) copy: u8,
    /// Whether it has the last write and the last definition.
    pub(super) is_complete: bool,
}

impl Log {
    pub(super) fn len(self) -> usize {
        self.0.iter().take_while(|term| **term != 0).count()
    }

    pub(super) fn agreed_with(self, other: Self) -> usize {
        let pairs = self.0.iter().zip(other.0);
        pairs.take_while(|(own, other)| **own != 0 && *own == other).count()
    }
}

impl State {
    pub(super) fn first(left: Bounds) -> Self {
        let (mut nodes, mut home) = ([Node::default(); MAX_NODES], Home::default());
        for (node, ack) in nodes.iter_mut().zip(&mut home.acks).take(3) {
            (node.standing.copy, node.standing.copied_in, node.follows) = (1, 1, Some(0));
            *ack = Some(Ack {
                copy: 1,
                is_complete: true,
            });
        }
        (home.acks[0], home.committed) = (None, Some(0));
        (nodes[0].role, nodes[0].follows) = (Role::Home(home), None);
        Self {
            nodes,
            left,
            copies: 1,
            terms: 1 << 1,
            answered: Log::default(),
            answered_in: [0; MAX_GROUPS],
            purged_in: 0,
            broken: None,
        }
    }

    pub(super) fn violation(&self) -> Option<&'static str> {
        let mut homes = self.nodes.iter().filter(|node| matches!(node.role, Role::Home(_)));
        self.broken.or_else(|| homes.find_map(|home| self.lacks(home)))
    }

    /// A home has all that was answered up to its term.
    fn lacks(&self, home: &Node) -> Option<&'static str> {
        let (
            Files {
                log, purge, is_erased, ..
            },
            up_to_its_term,
        ) = (home.files, 1..=home.standing.copied_in);
        let mut lacked = self.answered_in.iter().skip(log.agreed_with(self.answered));
        if lacked.any(|term| up_to_its_term.contains(term)) {
            Some("an answered message is lost")
        } else if up_to_its_term.contains(&self.purged_in) && purge != Purge::Stored && !is_erased {
            Some("a purged message is back")
        } else {
            None
        }
    }
}
