//! The home and the holders of a stream elect its next home. The rules are those of Raft, with the voters kept beside the
//! log, in the [definition](Definition).
//!
//! 1. A node serves a stream only in a term that it has won since it started.
//! 2. A voter [votes](Standing::check_vote) only in a term above the one that it has promised, and not for a candidate with
//!    an earlier definition. It first stops serving or copying the stream, and syncs the vote.
//! 3. The winner takes the [best](best) log of a majority, and the purges of all. Only then it stores the definition of its
//!    term, with the same voters.
//! 4. A holder stores that it has caught up in a term after the messages and purges, and counts only from then on. Nothing
//!    is read or answered until a majority that counts has it.
//! 5. The home [changes one voter at a time](next_change), while a majority has its definition and all that is written.
//! 6. An answer that writes nothing waits until a majority has accepted an update that was sent after the request.
//! 7. A voter that has [lost the end of its log](Vote::lost_through) counts only if a whole log among the votes reaches as
//!    far. Otherwise the lost messages may have been committed, and only the voters that are away can tell.
//! 8. Clocks and gossip decide only when a node stands for election.
//!
//! If the home is the only voter, there are no elections, and the rules of [`Holders`](crate::Holders) apply.

use bellwether_message::NodeId;
use bellwether_message::planted::{Planted, is_planted};
use serde::{Deserialize, Serialize};

use crate::rules::{Definition, majority};

/// From this term on, a definition has voters. It is above any term that a stream without elections reaches, so a definition
/// with voters is always the later one.
pub const FIRST_TERM: u64 = 1 << 32;
/// A stream that goes on from a last copy leaves out this many terms: the lost voters may have had some more elections.
pub const TERMS_AFTER_LOSS: u64 = 1_000;

/// A node whose copy of a stream counts in elections.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Voter {
    /// The node.
    pub node: NodeId,
    /// The [id of its copy](Standing::copy). 0 while the home is the only voter.
    pub copy: u64,
}

/// What a node has stored about the elections of a stream.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct Standing {
    /// A random number that is drawn whenever a copy is begun, so a node that has lost its files is no voter. 0 without one.
    pub copy: u64,
    /// The highest term in which it has voted.
    pub promised: u64,
    /// The last term in which it had caught up with a home, or was the home.
    pub copied_in: u64,
}

/// Why a node does not vote.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Objection {
    /// It knows a later definition than the candidate.
    LaterDefinition,
    /// It has voted in this term, or has heard of it.
    Promised(u64),
    /// Its copy is not the one that the definition lists.
    NoVoter,
}

impl Standing {
    /// Whether the copy of `node` with this standing is a voter of the stream.
    pub fn counts(self, node: &NodeId, stream: &Definition) -> bool {
        stream.voter(node).is_some_and(|voter| voter.is(self.copy))
    }

    /// Checks whether `node`, which has the definition `known`, may vote in `term` for a candidate that has `of_candidate`.
    ///
    /// # Errors
    /// [`Objection`]
    pub fn check_vote(
        self,
        node: &NodeId,
        known: &Definition,
        of_candidate: &Definition,
        term: u64,
    ) -> Result<(), Objection> {
        let promised = self.promised.max(known.term);
        if known.replaces(of_candidate) && !is_planted(Planted::EarlierDefinitionGetsVote) {
            Err(Objection::LaterDefinition)
        } else if term <= promised {
            Err(Objection::Promised(promised))
        } else if !self.counts(node, of_candidate) {
            Err(Objection::NoVoter)
        } else {
            Ok(())
        }
    }

    /// Whether `node` may take updates from the home in a definition. If not, that home has to win a later term.
    pub fn may_follow(self, node: &NodeId, stream: &Definition) -> bool {
        self.promised <= stream.term || !stream.has_elections() || !self.counts(node, stream)
    }
}

impl Voter {
    /// Whether a copy of its node with this id is the one that votes.
    pub fn is(&self, copy: u64) -> bool {
        (self.copy == copy && copy != 0) || is_planted(Planted::EmptiedCopyKeepsId)
    }
}

/// What a voter has when it votes.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Vote {
    /// The voter.
    pub node: NodeId,
    /// Its standing.
    pub standing: Standing,
    /// Number of its last message.
    pub last: u64,
    /// If its log lacks messages at the end that it has acknowledged, the number of the last of these; otherwise 0.
    pub lost_through: u64,
}

impl Vote {
    fn is_whole(&self) -> bool {
        self.lost_through == 0 || is_planted(Planted::LostTailCounts)
    }

    /// The higher one is the better log. A longer one from an earlier term may lack what was answered since.
    pub fn rank(&self) -> (u64, u64) {
        match is_planted(Planted::LongestLogWins) {
            true => (0, self.last),
            false => (self.standing.copied_in, self.last),
        }
    }
}

/// Whether more than half of the voters of a stream meet a condition.
pub fn is_majority(stream: &Definition, meets: impl Fn(&Voter) -> bool) -> bool {
    stream.voters.iter().filter(|voter| meets(voter)).count() >= majority(stream.voters.len())
}

/// The vote whose log the `candidate` takes: its own, if none is better. `None` if it has not won.
pub fn best<'a>(stream: &Definition, candidate: &NodeId, votes: &'a [Vote]) -> Option<&'a Vote> {
    let listed = || votes.iter().filter(|vote| vote.standing.counts(&vote.node, stream));
    let best = listed().filter(|vote| vote.is_whole());
    let best = best.max_by_key(|vote| (vote.rank(), vote.node == *candidate))?;
    let counts = |vote: &Vote| vote.is_whole() || (vote.standing.copied_in, vote.lost_through) <= best.rank();
    let is_counted = |voter: &Voter| listed().any(|vote| vote.node == voter.node && counts(vote));
    (listed().any(|vote| vote.node == *candidate) && is_majority(stream, is_counted)).then_some(best)
}

/// The term in which a candidate stands, if voters have these standings.
pub fn next_term(stream: &Definition, standings: impl IntoIterator<Item = Standing>) -> u64 {
    let terms = standings.into_iter().flat_map(|of| [of.promised, of.copied_in]);
    terms.fold(stream.term, u64::max).saturating_add(1)
}

/// How far the copy of a node is, as the home knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Progress {
    /// The node does not answer, or cannot write.
    Away,
    /// It has not caught up in this term.
    Filling,
    /// It has caught up, but lacks the last write or the last definition.
    Following,
    /// It has the present definition, and all that is written.
    Complete,
}

/// A node to which the home sends the stream.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Seen {
    /// The node, with the id of the copy that it has now.
    pub voter: Voter,
    /// How far that copy is.
    pub progress: Progress,
    /// Whether the node may vote, and is in the zone of the home.
    pub is_suitable: bool,
}

/// The next definition, with one voter more or less; `None` if they stay. Nothing more may be committed until it is stored.
///
/// `own_copy` is the id of the home's copy. A `successor`, to which the stream is to move, is added beyond the copies.
pub fn next_change(
    stream: &Definition,
    own_copy: u64,
    seen: &[Seen],
    successor: Option<&NodeId>,
) -> Option<Definition> {
    if !may_change(stream, seen) {
        return None;
    }
    let progress = |voter: &Voter| progress_of(voter, seen);
    let is_successor = |node: &NodeId| Some(node) == successor;
    let is_ready = |seen: &&Seen| {
        let counts = stream
            .voter(&seen.voter.node)
            .is_some_and(|voter| voter.is(seen.voter.copy));
        !counts && seen.progress >= Progress::Following && (seen.is_suitable || is_successor(&seen.voter.node))
    };
    let ready: Vec<&Voter> = seen.iter().filter(is_ready).map(|seen| &seen.voter).collect();
    let wanted = stream.wanted_voters();
    if !stream.has_elections() {
        // Two voters stand still when either one fails, so the first is added only if the others can follow.
        let suitable = seen.iter().filter(is_ready).filter(|seen| seen.is_suitable);
        let suitable: Vec<&Seen> = suitable.collect();
        let first = suitable
            .first()
            .filter(|_| wanted > 1 && suitable.len() + 1 >= wanted)?;
        return Some(with_voter(stream, own_copy, &first.voter));
    }
    if let Some(returned) = ready.iter().find(|voter| stream.voter(&voter.node).is_some()) {
        // A voter has returned with a new copy. The node is removed as a voter but stays a holder, and a later change
        // adds it again with the id of the new copy.
        let holders = stream.holders.clone();
        return Some(Definition {
            holders,
            ..without_voter(stream, &returned.node)
        });
    }
    let is_missing = |voter: &&&Voter| stream.voters.len() < wanted || is_successor(&voter.node);
    if let Some(new) = ready.iter().find(is_missing) {
        return Some(with_voter(stream, own_copy, new));
    }
    let others = stream.voters.iter();
    let others = others.filter(|voter| voter.node != stream.home && !is_successor(&voter.node));
    let faults = |voter: &Voter| {
        let of_node = seen.iter().find(|seen| seen.voter.node == voter.node);
        of_node.map_or((false, false), |seen| {
            (seen.progress == Progress::Away, !seen.is_suitable)
        })
    };
    // Among voters with the same faults, the previous home of the stream is removed first.
    let was_home = |voter: &Voter| stream.earlier_homes.last().is_some_and(|(home, _)| *home == voter.node);
    let worst = others.max_by_key(|voter| (faults(voter), was_home(voter), progress(voter) != Progress::Complete))?;
    let successor_votes = stream.voters.iter().any(|voter| is_successor(&voter.node));
    let has_too_many = stream.voters.len() > wanted + usize::from(successor_votes);
    let replacement = ready.first().filter(|_| faults(worst) != (false, false));
    let next = (has_too_many || replacement.is_some()).then(|| without_voter(stream, &worst.node))?;
    // Of two voters that stop, one may be gone already without anybody having noticed. If the other one was removed first,
    // it would go, too, and no majority would be left to add the new voter.
    let is_sound = |voter: &Voter| voter.node == stream.home || faults(voter) == (false, false);
    let (is_away, _) = faults(worst);
    let is_needed = stream.voters.len() == wanted && !is_away && !is_majority(&next, is_sound);
    if let Some(new) = replacement.filter(|_| is_needed) {
        return Some(with_voter(stream, own_copy, new));
    }
    Some(match replacement.filter(|_| is_planted(Planted::TwoVotersAtOnce)) {
        Some(new) => Definition {
            change: next.change,
            ..with_voter(&next, own_copy, new)
        },
        None => next,
    })
}

/// The next definition without one of the voters that `go`, although no other copy is ready; `None` if there is none. It
/// keeps a majority for a home that stays, which ends as the only voter if all others go.
pub fn shrunk(stream: &Definition, seen: &[Seen], go: impl Fn(&NodeId) -> bool) -> Option<Definition> {
    let going = stream.voters.iter();
    let going = going.filter(|voter| voter.node != stream.home && go(&voter.node));
    // The voters that still answer are needed for the next change.
    let first = going.min_by_key(|voter| progress_of(voter, seen))?;
    may_change(stream, seen).then(|| without_voter(stream, &first.node))
}

/// Whether a majority has the present definition, and all that is written.
fn may_change(stream: &Definition, seen: &[Seen]) -> bool {
    let is_complete = |voter: &Voter| voter.node == stream.home || progress_of(voter, seen) == Progress::Complete;
    is_majority(stream, is_complete) || is_planted(Planted::VotersChangedAlone)
}

fn progress_of(voter: &Voter, seen: &[Seen]) -> Progress {
    let is_it = |seen: &&Seen| seen.voter.node == voter.node && voter.is(seen.voter.copy);
    seen.iter().find(is_it).map_or(Progress::Filling, |seen| seen.progress)
}

fn with_voter(stream: &Definition, own_copy: u64, new: &Voter) -> Definition {
    let mut next = stream.changed(stream.settings.clone());
    let home = next.voters.iter_mut().filter(|voter| voter.node == stream.home);
    home.for_each(|voter| voter.copy = own_copy);
    next.voters.push(new.clone());
    next.voters.sort_unstable();
    if next.voters.len() >= next.wanted_voters() {
        next.holders = next.other_voters();
    } else if !next.holders.contains(&new.node) {
        next.holders.push(new.node.clone());
        next.holders.sort_unstable();
    }
    next
}

fn without_voter(stream: &Definition, node: &NodeId) -> Definition {
    let mut next = stream.changed(stream.settings.clone());
    next.voters.retain(|voter| voter.node != *node);
    next.holders.retain(|holder| holder != node);
    if !next.has_elections() {
        // The removed node was one of only two voters, so nothing was committed without it. It can stay as the holder.
        next.holders = [node.clone()].into_iter().take(stream.copies()).collect();
    }
    next
}

#[cfg(test)]
mod tests {
    use bellwether_message::{Instance, Timestamp};

    use super::Progress::{Away, Complete, Filling, Following};
    use super::*;
    use crate::rules::{StreamId, StreamName, StreamSettings};

    fn node(name: char) -> NodeId {
        NodeId::new(&name.to_string()).unwrap()
    }

    /// `a` is the home, and each copy has the id 1.
    fn stream(voters: &str, copies: usize) -> Definition {
        let mut settings = StreamSettings::new(Instance::Events, ["a".parse().unwrap()]);
        settings.copies = copies;
        let name = StreamName::new("orders").unwrap();
        let mut stream =
            Definition::new(name, StreamId(7), node('a'), Timestamp::from_millis(0)).changed(Some(settings));
        stream.term = FIRST_TERM;
        stream.voters = voters
            .chars()
            .map(|name| Voter {
                node: node(name),
                copy: 1,
            })
            .collect();
        stream.holders = stream.other_voters();
        stream
    }

    fn vote(name: char, copy: u64, copied_in: u64, last: u64) -> Vote {
        let standing = Standing {
            copy,
            promised: 0,
            copied_in,
        };
        Vote {
            node: node(name),
            standing,
            last,
            lost_through: 0,
        }
    }

    /// The voters and the holders after the next change.
    fn changed(stream: &Definition, seen: &[(char, u64, Progress)], successor: Option<char>) -> Option<String> {
        let seen = seen.iter().map(|&(name, copy, progress)| Seen {
            voter: Voter { node: node(name), copy },
            progress,
            is_suitable: true,
        });
        let next = next_change(stream, 1, &seen.collect::<Vec<_>>(), successor.map(node).as_ref())?;
        assert!(next.is_next_in_term_of(stream));
        let voters: String = next.voters.iter().map(|voter| voter.node.as_str()).collect();
        Some(format!(
            "{voters} {}",
            next.holders.iter().map(NodeId::as_str).collect::<String>()
        ))
    }

    #[test]
    fn a_voter_votes_once_in_a_term_and_not_for_an_earlier_definition() {
        let (known, b) = (stream("abc", 2), node('b'));
        let standing = Standing {
            copy: 1,
            promised: FIRST_TERM + 1,
            copied_in: FIRST_TERM,
        };
        let check =
            |standing: Standing, later: &Definition, term| standing.check_vote(&b, later, &known, FIRST_TERM + term);
        assert_eq!(check(standing, &known, 2), Ok(()));
        assert_eq!(check(standing, &known, 1), Err(Objection::Promised(FIRST_TERM + 1)));
        assert_eq!(
            check(standing, &known.changed(known.settings.clone()), 2),
            Err(Objection::LaterDefinition)
        );
        assert_eq!(
            check(Standing { copy: 2, ..standing }, &known, 2),
            Err(Objection::NoVoter)
        );
        assert!(!standing.may_follow(&b, &known));
        assert!(standing.may_follow(&b, &known.elected(node('c'), FIRST_TERM + 1, 0)));
        assert_eq!(next_term(&known, [standing]), FIRST_TERM + 2);
    }

    #[test]
    fn the_winner_takes_the_log_of_the_latest_term_from_a_majority() {
        let (stream, b) = (stream("abc", 2), node('b'));
        let source = |votes: &[Vote]| best(&stream, &b, votes).map(|vote| vote.node.to_string());
        assert_eq!(source(&[vote('b', 1, 5, 9)]), None);
        assert_eq!(
            source(&[vote('b', 1, 5, 9), vote('c', 2, 5, 9)]),
            None,
            "its disk was lost"
        );
        assert_eq!(
            source(&[vote('a', 1, 5, 9), vote('c', 1, 5, 9)]),
            None,
            "its own vote is missing"
        );
        assert_eq!(source(&[vote('b', 1, 5, 9), vote('c', 1, 5, 9)]).unwrap(), "b");
        assert_eq!(source(&[vote('b', 1, 5, 9), vote('c', 1, 6, 8)]).unwrap(), "c");
        assert_eq!(source(&[vote('b', 1, 5, 9), vote('c', 1, 5, 10)]).unwrap(), "c");
    }

    #[test]
    fn voters_are_added_one_by_one_once_all_can_follow() {
        let (b, c) = (('b', 1, Complete), ('c', 1, Following));
        assert_eq!(changed(&stream("a", 2), &[b, ('c', 1, Filling)], None), None);
        assert_eq!(changed(&stream("a", 1), &[b, c], None), None);
        assert_eq!(changed(&stream("a", 2), &[b, c], None).unwrap(), "ab b");
        assert_eq!(changed(&stream("ab", 2), &[('b', 1, Following), c], None), None);
        assert_eq!(changed(&stream("ab", 2), &[b, c], None).unwrap(), "abc bc");
        assert_eq!(changed(&stream("abc", 2), &[b, c], None), None);
    }

    #[test]
    fn a_voter_goes_only_when_a_majority_has_everything_and_another_copy_is_ready() {
        let (three, b, away, d) = (stream("abc", 2), ('b', 1, Complete), ('c', 1, Away), ('d', 1, Complete));
        assert_eq!(changed(&three, &[b, away], None), None);
        assert_eq!(changed(&three, &[('b', 1, Away), away, d], None), None);
        assert_eq!(changed(&three, &[b, away, d], None).unwrap(), "ab b");
        assert_eq!(changed(&three, &[b, ('c', 2, Filling)], None), None);
        assert_eq!(changed(&three, &[b, ('c', 2, Complete)], None).unwrap(), "ab bc");
        assert_eq!(changed(&three, &[('b', 2, Complete), ('c', 2, Complete)], None), None);
    }

    #[test]
    fn a_successor_is_added_and_fewer_copies_leave_the_home_alone() {
        let all = [('b', 1, Complete), ('c', 1, Complete), ('d', 1, Complete)];
        assert_eq!(changed(&stream("abc", 2), &all, Some('d')).unwrap(), "abcd bcd");
        let mut four = stream("abcd", 2);
        assert_eq!(changed(&four, &all, Some('d')), None);
        four.earlier_homes.push((node('b'), 0));
        assert_eq!(changed(&four, &all, None).unwrap(), "acd cd");
        assert_eq!(changed(&stream("ab", 1), &all[..1], None).unwrap(), "a b");
        assert_eq!(changed(&stream("ab", 0), &all[..1], None).unwrap(), "a ");
    }
}
