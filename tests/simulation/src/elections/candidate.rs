//! Runs the real [`Candidate`] on the small numbers of the model. Each of its states is kept, with the next one after each
//! event: millions of states of the model have the same candidate.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

use bellwether_message::{Epoch, Pattern};
use bellwether_streams::candidate::{Attempt, Ballot, Candidate, Event, Occasion, Polled, Step};
use bellwether_streams::election::Standing as RealStanding;
use bellwether_streams::{Erasures, LogOutline, Offer, Purge as RealPurge, Removed, Rewritten};

use super::Map;
use super::rules::{Rules, id, model_term, place, real, real_term};
use super::state::{Defined, Files, Log, MAX_NODES, Purge, Standing, Term};

/// The place of a state of a candidate among the [`Candidates`].
pub(super) type Standpoint = u32;

/// What a candidate has asked for last.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Next {
    /// Votes in a term. Has a bit for each node that is asked, and has not voted.
    Votes(Term, u8),
    /// That its files become these.
    Fetch(Files),
    /// That its files are marked as those of the home in a term, if they have this number of groups.
    MarkAsHome(Term, u8),
    Store(Defined),
    /// Nothing: it has lost.
    End,
}

/// The events of a candidate after its poll.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Happened {
    Voted(usize, Standing, Files),
    /// The time for the other votes is over.
    Timeout,
    Fetched,
    Marked(bool),
}

#[derive(Debug, Clone)]
struct Running {
    real: Candidate,
    own: usize,
    /// The files of each node when it has voted, until the count.
    votes: [Option<Files>; MAX_NODES],
    next: Next,
}

#[derive(Debug, Default)]
pub(super) struct Candidates {
    all: Vec<Running>,
    /// By a hash of all that a candidate has.
    places: Map<u64, Standpoint>,
    polled: Map<(Defined, usize, Term), Standpoint>,
    followers: Map<(Standpoint, Happened), Standpoint>,
}

impl Rules {
    /// A candidate after its poll, in which a voter has told it of a promise in the term `promised`. The answers to a poll
    /// may be of any age, so all voters seem to be there. It goes on whatever else they say, as if its home had asked it to.
    pub(super) fn poll(&mut self, stream: Defined, own: usize, promised: Term) -> Standpoint {
        if let Some(known) = self.candidates.polled.get(&(stream, own, promised)) {
            return *known;
        }
        let attempt = Attempt {
            stream: self.definition(stream).clone(),
            own: id(own),
            occasion: Occasion::Asked,
            failures: 0,
            running: (0..MAX_NODES).map(id).collect(),
            ranking: Vec::new(),
        };
        let voters = attempt.stream.voters.clone();
        let (mut real, _) = Candidate::begin(attempt, Duration::ZERO);
        let answers = voters.into_iter().flat_map(|voter| {
            let standing = RealStanding {
                copy: voter.copy,
                promised: real_term(promised),
                copied_in: 0,
            };
            let polled = Polled {
                standing,
                ..Polled::default()
            };
            real.on(Event::Polled(voter.node, Some(polled)), Duration::ZERO)
        });
        let steps = answers.collect();
        let (votes, next) = ([None; MAX_NODES], Next::End);
        let polled = self.keep(Running { real, own, votes, next }, steps);
        self.candidates.polled.insert((stream, own, promised), polled);
        polled
    }

    /// The state of a candidate after an event.
    pub(super) fn after(&mut self, candidate: Standpoint, happened: Happened) -> Standpoint {
        if let Some(known) = self.candidates.followers.get(&(candidate, happened)) {
            return *known;
        }
        let mut running = self.candidates.all[candidate as usize].clone();
        let (event, now) = match happened {
            Happened::Voted(voter, standing, files) => {
                running.votes[voter] = Some(files);
                if let Next::Votes(_, asked) = &mut running.next {
                    *asked &= !(1 << voter);
                }
                let ballot = Box::new(ballot(voter, standing, files));
                (Event::Voted(id(voter), Some(ballot)), Duration::ZERO)
            }
            Happened::Timeout => (Event::Tick, running.real.next_due().expect("it waits for votes")),
            Happened::Fetched => (Event::Fetched, Duration::ZERO),
            Happened::Marked(has_all) => (Event::Marked(has_all), Duration::ZERO),
        };
        let steps = running.real.on(event, now);
        let follower = self.keep(running, steps);
        self.candidates.followers.insert((candidate, happened), follower);
        follower
    }

    pub(super) fn next_of(&self, candidate: Standpoint) -> Next {
        self.candidates.all[candidate as usize].next
    }

    /// Notes the steps that a candidate has returned, and finds its place.
    fn keep(&mut self, mut running: Running, steps: Vec<Step>) -> Standpoint {
        for step in steps {
            running.next = match (step, running.next) {
                (Step::AskForVote(voter, _), Next::Votes(term, asked)) => Next::Votes(term, asked | 1 << place(&voter)),
                (Step::AskForVote(voter, term), _) => Next::Votes(model_term(term), 1 << place(&voter)),
                (Step::Poll(_) | Step::Inherit(_), next) => next,
                (Step::Fetch { source, cut, removed }, _) => {
                    let [own, source] = [running.own, place(&source)].map(|node| running.votes[node].expect("a vote"));
                    // The model cuts a log where it differs from its source.
                    assert_eq!(cut.last, own.log.agreed_with(source.log) as u64, "a wrong cut");
                    let purge = purge_of(&removed);
                    Next::Fetch(Files { purge, ..source })
                }
                (Step::MarkAsHome { term, last }, _) => Next::MarkAsHome(model_term(term), last as u8),
                (Step::Win { elected, .. }, _) => Next::Store(self.intern(*elected)),
                (Step::Lose(_), _) => Next::End,
            };
        }
        if !matches!(running.next, Next::Votes(..)) {
            running.votes = [None; MAX_NODES];
        }
        let Candidates { all, places, .. } = &mut self.candidates;
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(format!("{running:?}"));
        *places.entry(hash).or_insert_with(|| {
            all.push(running);
            (all.len() - 1).try_into().expect("few candidates")
        })
    }
}

/// A group is one message, its epoch is its term, and the purge is that of the topic of the first group, in round 1.
fn ballot(voter: usize, standing: Standing, files: Files) -> Ballot {
    let mut removed = Removed::default();
    if files.purge == Purge::Stored {
        removed.add(RealPurge {
            pattern: Some(Pattern::new("first").expect("a valid pattern")),
            from: None,
            through: 1,
        });
    }
    let forgotten = u64::from(files.purge == Purge::Forgotten);
    removed.erasures = Erasures {
        round: u64::from(files.purge != Purge::None),
        forgotten,
        forgotten_through: forgotten,
    };
    let (node, log) = (id(voter), outline(files.log));
    Ballot {
        offer: Offer { node, log, removed },
        standing: real(standing),
        lost_through: files.lost_through.into(),
        rewritten: Rewritten {
            through: files.is_erased.into(),
            erased: files.is_erased.into(),
            ..Rewritten::default()
        },
    }
}

fn outline(log: Log) -> LogOutline {
    let groups = log.0[..log.len()].iter().zip(1..);
    let mut epochs: Vec<_> = groups.map(|(term, first)| (Epoch((*term).into()), first)).collect();
    epochs.dedup_by_key(|(epoch, _)| *epoch);
    let last = log.len() as u64;
    LogOutline { epochs, last }
}

fn purge_of(removed: &Removed) -> Purge {
    if removed.erasures.forgotten > 0 {
        Purge::Forgotten
    } else if removed.purges().next().is_some() {
        Purge::Stored
    } else {
        Purge::None
    }
}
