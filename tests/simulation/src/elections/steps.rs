//! What may happen next. A step is at most one write to a disk, in the order of the tasks in `streams`. A candidate
//! says itself what its next step is.
//!
//! A home learns of an answer, and commits, as soon as it can: to do so later would only promise less.

use std::fmt;

use bellwether_message::planted::{Planted, is_planted};

use super::candidate::{Happened, Next, Standpoint};
use super::rules::{NAMES, Question, Rules};
use super::state::{Ack, Defined, Files, Home, MAX_GROUPS, MAX_NODES, Node, Purge, Role, State, Term};

/// A node, what it does, and for which other node.
#[derive(Debug, Clone, Copy)]
pub(super) struct Step(usize, &'static str, Option<usize>);

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", NAMES[self.0], self.1)?;
        self.2.map_or(Ok(()), |other| write!(f, " {}", NAMES[other]))
    }
}

/// What a step has done; `None` if it cannot happen.
type Done = Option<&'static str>;

fn spend(left: &mut u8) -> Option<()> {
    left.checked_sub(1).map(|rest| *left = rest)
}

impl State {
    pub(super) fn successors(&self, rules: &mut Rules, all: &mut Vec<(Step, Self)>) {
        let count = 3 + usize::from(self.left.spares);
        let mut add = |rules: &mut Rules, node, other, step: &dyn Fn(&mut Self, &mut Rules) -> Done| {
            let mut next = *self;
            if let Some(done) = step(&mut next, rules).filter(|_| next != *self) {
                next.forget_unused();
                all.push((Step(node, done, other), next));
            }
        };
        for (at, node) in self.nodes.iter().enumerate().take(count) {
            let others = (0..count).filter(|other| *other != at);
            if self.left.elections > 0 {
                for (told, polled) in (0..count).flat_map(|told| (0..count).map(move |polled| (told, polled))) {
                    let (told_by, polled_at) = (&self.nodes[told], &self.nodes[polled]);
                    if (told == at || told_by.known != node.known)
                        && (polled == at || polled_at.standing.promised > node.standing.promised)
                    {
                        add(rules, at, None, &|next, rules| next.stand(at, told, polled, rules));
                    }
                }
            }
            for is_stored in [false, true].into_iter().filter(|_| self.left.crashes > 0) {
                add(rules, at, None, &|next, _| next.crash(at, is_stored));
                add(rules, at, None, &|next, _| next.crash_before_sync(at, is_stored));
            }
            add(rules, at, None, &|next, _| next.lose_disk(at));
            add(rules, at, None, &|next, _| next.lose_last_group(at));
            match node.role {
                Role::Holder => {}
                Role::Candidate(candidate) => {
                    for voter in others {
                        add(rules, voter, Some(at), &|next, rules| {
                            next.vote(voter, at, candidate, rules)
                        });
                    }
                    add(rules, at, None, &|next, rules| next.take_step(at, candidate, rules));
                }
                Role::Home(home) => {
                    for to in others {
                        if self.nodes[to].follows == Some(at as u8) {
                            add(rules, to, Some(at), &|next, rules| next.update(to, at, rules));
                            add(rules, to, None, &|next, _| next.rewrite_copy(to, at));
                            continue;
                        }
                        for stream in home.earlier.into_iter().chain([node.known]) {
                            add(rules, to, Some(at), &|next, rules| next.survey(to, at, stream, rules));
                        }
                    }
                    add(rules, at, None, &|next, _| next.append(at));
                    add(rules, at, None, &|next, rules| next.sync(at, rules));
                    add(rules, at, None, &|next, _| next.purge(at));
                    add(rules, at, None, &|next, rules| next.read(at, rules));
                    if self.left.changes > 0 {
                        for stream in rules.next_changes((node.known, node.standing.copy, home.acks)).to_vec() {
                            add(rules, at, None, &|next, _| next.change_voters(at, stream));
                        }
                    }
                }
            }
        }
    }

    /// Makes states equal that have the same future.
    fn forget_unused(&mut self) {
        let homes = self.nodes.map(|node| matches!(node.role, Role::Home(_)));
        for node in &mut self.nodes {
            node.follows = node.follows.filter(|home| homes[usize::from(*home)]);
            if self.left.crashes == 0 {
                (node.stored, node.synced) = (node.known, 0);
            }
        }
    }

    fn home(&mut self, at: usize) -> Option<&mut Home> {
        match &mut self.nodes[at].role {
            Role::Home(home) => Some(home),
            _ => None,
        }
    }

    /// What was learned is stored in the background, so it may be on the disk or not.
    fn crash(&mut self, at: usize, is_stored: bool) -> Done {
        spend(&mut self.left.crashes)?;
        let node = &mut self.nodes[at];
        node.known = if is_stored { node.known } else { node.stored };
        (node.stored, node.standing.promised) = (node.known, node.synced);
        (node.role, node.follows) = (Role::Holder, None);
        Some("crashes")
    }

    fn crash_before_sync(&mut self, at: usize, is_stored: bool) -> Done {
        self.home(at)?.is_unsynced.then_some(())?;
        let log = &mut self.nodes[at].files.log;
        log.0[log.len() - 1] = 0;
        self.crash(at, is_stored).map(|_| "crashes, and loses its last group")
    }

    fn lose_disk(&mut self, at: usize) -> Done {
        spend(&mut self.left.emptied)?;
        self.nodes[at] = Node::default();
        Some("loses its disk")
    }

    /// A node is restarted, and finds its last group damaged. A home has a receipt only for what it has committed.
    fn lose_last_group(&mut self, at: usize) -> Done {
        spend(&mut self.left.damaged)?;
        let node = &mut self.nodes[at];
        let groups = node.files.log.len();
        node.files.log.0[groups.checked_sub(1)?] = 0;
        let has_receipt = match node.role {
            Role::Home(home) => home.committed.is_none_or(|committed| usize::from(committed) == groups),
            Role::Holder | Role::Candidate(_) => true,
        };
        if has_receipt {
            node.files.lost_through = node.files.lost_through.max(groups as u8);
        }
        (node.role, node.follows) = (Role::Holder, None);
        Some("loses its last group")
    }

    /// A node stands with the definition that `told` knows, in a term above the one that `polled` has promised.
    fn stand(&mut self, at: usize, told: usize, polled: usize, rules: &mut Rules) -> Done {
        spend(&mut self.left.elections)?;
        let stream = rules.learn(self.nodes[at].known, self.nodes[told].known);
        let promised = self.nodes[at]
            .standing
            .promised
            .max(self.nodes[polled].standing.promised);
        let candidate = rules.poll(stream, at, promised);
        self.nodes[at].known = stream;
        self.vote(at, at, candidate, rules)?;
        Some("stands")
    }

    fn promise(&mut self, at: usize, stream: Defined, term: Term, rules: &mut Rules) -> Option<()> {
        let node = &mut self.nodes[at];
        node.known = rules.learn(node.known, stream);
        let votes = rules.ask(Question::Votes(at, node.standing, node.known, stream, term));
        (node.standing.promised, node.role, node.follows) = (term, Role::Holder, None);
        if !is_planted(Planted::VoteNotSynced) {
            node.synced = term;
        }
        votes.then_some(())
    }

    /// A node votes if the candidate at the node `of` has asked it to.
    fn vote(&mut self, at: usize, of: usize, candidate: Standpoint, rules: &mut Rules) -> Done {
        let Next::Votes(term, asked) = rules.next_of(candidate) else {
            return None;
        };
        (asked & 1 << at != 0).then_some(())?;
        self.promise(at, self.nodes[of].known, term, rules)?;
        let Node { standing, files, .. } = self.nodes[at];
        self.tell(of, candidate, Happened::Voted(at, standing, files), rules);
        Some("votes for")
    }

    /// Reports an event to the candidate at a node, and returns its next state.
    fn tell(&mut self, at: usize, candidate: Standpoint, happened: Happened, rules: &mut Rules) -> Standpoint {
        let candidate = rules.after(candidate, happened);
        self.nodes[at].role = match rules.next_of(candidate) {
            Next::End => Role::Holder,
            _ => Role::Candidate(candidate),
        };
        candidate
    }

    /// Makes the next write that the candidate at a node asks for.
    fn take_step(&mut self, at: usize, candidate: Standpoint, rules: &mut Rules) -> Done {
        let happened = match rules.next_of(candidate) {
            Next::Votes(..) => Happened::Timeout,
            Next::Fetch(best) if self.copy_next(at, best).is_some() => return Some("fetches a part of the best log"),
            Next::Fetch(_) => Happened::Fetched,
            Next::MarkAsHome(_, last) if self.nodes[at].files.log.len() < last.into() => Happened::Marked(false),
            Next::MarkAsHome(term, _) => {
                (self.nodes[at].standing.copied_in, self.nodes[at].synced) = (term, term);
                self.nodes[at].files.lost_through = 0;
                self.tell(at, candidate, Happened::Marked(true), rules);
                return Some("marks its files as those of the home");
            }
            Next::Store(elected) => return self.become_home(at, elected),
            // A candidate that has lost is like one that takes no further step.
            Next::End => return None,
        };
        // Nothing was written, so the next step follows at once.
        let candidate = self.tell(at, candidate, happened, rules);
        self.take_step(at, candidate, rules)
    }

    fn become_home(&mut self, at: usize, elected: Defined) -> Done {
        let node = &mut self.nodes[at];
        let home = Home {
            waits: true,
            ..Home::default()
        };
        (node.known, node.stored, node.role) = (elected, elected, Role::Home(home));
        let term = node.standing.copied_in;
        if self.terms & 1 << term != 0 {
            self.broken = Some("a term has two homes");
        }
        self.terms |= 1 << term;
        Some("stores the definition of its term")
    }

    /// Makes the next write that brings the files of a node closer to `source`.
    fn copy_next(&mut self, at: usize, source: Files) -> Done {
        let files = &mut self.nodes[at].files;
        let (agreed, last) = (files.log.agreed_with(source.log), files.log.len());
        if agreed < last {
            if last - agreed > 1 {
                self.broken = Some("an election leaves a branch");
            }
            files.log.0[agreed..].fill(0);
            files.lost_through = 0;
            Some("cuts its log for")
        } else if last == 0 && files.is_erased != source.is_erased {
            files.is_erased = source.is_erased;
            Some("notes what is erased at")
        } else if files.purge != source.purge {
            files.purge = source.purge;
            Some("stores the purges of")
        } else if last < source.log.len() {
            files.log.0[last] = source.log.0[last];
            if usize::from(files.lost_through) <= last + 1 {
                files.lost_through = 0;
            }
            Some("stores a group of")
        } else {
            None
        }
    }

    /// Whether a node stores the definition of a home, and takes its updates.
    fn accept(&mut self, at: usize, stream: Defined, rules: &mut Rules) -> Option<()> {
        let node = &mut self.nodes[at];
        node.known = rules.learn(node.known, stream);
        node.stored = node.known;
        let accepts = rules.ask(Question::HasTermOf(node.known, stream))
            && rules.ask(Question::MayFollow(at, node.standing, stream));
        accepts.then_some(())
    }

    fn survey(&mut self, at: usize, from: usize, stream: Defined, rules: &mut Rules) -> Done {
        self.accept(at, stream, rules)?;
        (self.nodes[at].follows, self.nodes[at].role) = (Some(from as u8), Role::Holder);
        Some("begins a session with")
    }

    fn update(&mut self, at: usize, from: usize, rules: &mut Rules) -> Done {
        let (home, stored) = (self.nodes[from], self.nodes[at].stored);
        let term = home.standing.copied_in;
        self.accept(at, home.known, rules)?;
        let node = &mut self.nodes[at];
        let has_slept = home.files.purge == Purge::Forgotten && !node.files.is_erased && node.files.log.len() > 0;
        let done = if node.stored != stored {
            Some("stores the definition of")
        } else if has_slept {
            match std::mem::take(&mut node.standing.copy) {
                0 => node.files.log.0 = [0; MAX_GROUPS],
                _ => node.standing.copied_in = 0,
            }
            return Some("empties its copy for");
        } else if node.standing.copy == 0 {
            self.copies += 1;
            (node.standing.copy, node.standing.copied_in) = (self.copies, 0);
            Some("begins a copy for")
        } else if node.standing.copied_in != term && is_planted(Planted::TermBeforeMessages) {
            node.standing.copied_in = term;
            Some("stores the term of")
        } else {
            self.copy_next(at, home.files)
        };
        let node = &mut self.nodes[at];
        let lacks_term = node.standing.copied_in != term && !is_planted(Planted::CountsBeforeTerm);
        let has_all = (node.files.log, node.files.purge) == (home.files.log, home.files.purge);
        if done.is_some() && (lacks_term || !has_all || node.standing.copy == 0) {
            return done;
        }
        if lacks_term {
            node.standing.copied_in = term;
        }
        node.files.lost_through = 0;
        let copy = node.standing.copy;
        self.on_ack(from, at, copy, rules)?;
        done.or(Some("stores the term of, and answers"))
    }

    fn on_ack(&mut self, at: usize, from: usize, copy: u8, rules: &mut Rules) -> Option<()> {
        let home = self.home(at)?;
        let is_complete = true;
        home.acks[from] = Some(Ack { copy, is_complete });
        home.round.iter_mut().for_each(|round| round[from] = copy);
        self.commit(at, rules)
    }

    fn sync(&mut self, at: usize, rules: &mut Rules) -> Done {
        std::mem::take(&mut self.home(at)?.is_unsynced).then_some(())?;
        self.commit(at, rules).map(|()| "syncs its group")
    }

    fn commit(&mut self, at: usize, rules: &mut Rules) -> Option<()> {
        let Node {
            known, files, standing, ..
        } = self.nodes[at];
        let home = self.home(at)?;
        let complete = home.acks.map(|ack| ack.filter(|ack| ack.is_complete));
        if home.waits
            && !home.is_unsynced
            && rules.ask(Question::Commits(
                known,
                complete.map(|ack| ack.map_or(0, |ack| ack.copy)),
            ))
        {
            (home.waits, home.committed) = (false, Some(files.log.len() as u8));
            let (before, last) = (self.answered.len(), files.log.len());
            if files.log.agreed_with(self.answered) < before.min(last) {
                self.broken = Some("a number has two messages");
            } else if last > before {
                self.answered = files.log;
                self.answered_in[before..last].fill(standing.copied_in);
            }
            if files.purge != Purge::None && self.purged_in == 0 {
                self.purged_in = standing.copied_in;
            }
        }
        self.confirm(at, rules)
    }

    /// No copy has what the home has just written.
    fn on_write(&mut self, at: usize) -> Option<&mut Home> {
        let home = self.home(at)?;
        home.acks.iter_mut().flatten().for_each(|ack| ack.is_complete = false);
        Some(home)
    }

    /// The writer takes one request after the other.
    fn begin_write(&mut self, at: usize) -> Option<()> {
        (!std::mem::replace(&mut self.on_write(at)?.waits, true)).then_some(())
    }

    fn append(&mut self, at: usize) -> Done {
        spend(&mut self.left.groups)?;
        self.begin_write(at)?;
        // Only a crash shows the difference.
        self.home(at)?.is_unsynced = self.left.crashes > 0;
        let Node { files, standing, .. } = &mut self.nodes[at];
        files.log.0[files.log.len()] = standing.copied_in;
        Some("writes a group")
    }

    fn purge(&mut self, at: usize) -> Done {
        let is_committed = !self.home(at)?.waits;
        let files = &mut self.nodes[at].files;
        match (files.purge, files.is_erased) {
            _ if !is_committed || files.log.len() == 0 => None,
            (Purge::None, _) => {
                files.purge = Purge::Stored;
                spend(&mut self.left.purges)?;
                self.begin_write(at).map(|()| "purges")
            }
            (Purge::Stored, false) => {
                files.is_erased = true;
                Some("rewrites its file")
            }
            // Without waiting for any holder, so each one may sleep through it.
            (Purge::Stored, true) => {
                files.purge = Purge::Forgotten;
                Some("forgets the purge")
            }
            (Purge::Forgotten, _) => None,
        }
    }

    fn rewrite_copy(&mut self, at: usize, home: usize) -> Done {
        let is_ordered = self.nodes[home].files.is_erased;
        let files = &mut self.nodes[at].files;
        files.is_erased |= is_ordered && files.purge == Purge::Stored;
        Some("rewrites its file")
    }

    fn change_voters(&mut self, at: usize, next: Defined) -> Done {
        spend(&mut self.left.changes)?;
        self.on_write(at)?.earlier = Some(self.nodes[at].known);
        (self.nodes[at].known, self.nodes[at].stored) = (next, next);
        Some("changes the voters")
    }

    /// Only reads that would be stale begin: no other one can break anything.
    fn read(&mut self, at: usize, rules: &mut Rules) -> Done {
        spend(&mut self.left.reads)?;
        let lacks_purge = self.purged_in != 0 && self.nodes[at].files.purge == Purge::None;
        let (answered, home) = (self.answered.len(), self.home(at)?);
        let is_stale = usize::from(home.committed?) < answered || lacks_purge;
        home.round = Some(is_stale.then_some([0; MAX_NODES])?);
        self.confirm(at, rules).map(|()| "is read")
    }

    fn confirm(&mut self, at: usize, rules: &mut Rules) -> Option<()> {
        let (known, round) = (self.nodes[at].known, self.home(at)?.round);
        if round.is_some_and(|round| rules.ask(Question::Confirms(known, round))) {
            self.broken = Some("a read lacks what was answered before it");
        }
        Some(())
    }
}
