//! The keeper of a node's own alerts. Sources say what they observe; the keeper compares that with the book, and publishes
//! the difference. So no source remembers what it has raised, and an alert stays until a source has seen its problem end.

mod causes;
mod forgotten;
mod messages;

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bellwether_catalogue::alert::PAGED_AS;
use bellwether_message::token_bucket::TokenBucket;
use bellwether_message::{NodeId, Severity};
use bellwether_problems::{About, Course, Kind, Problem};
use serde_json::{Map, Value, json};

pub(crate) use self::messages::{Audience, NODE_RECOVERED};
use crate::alerts::AlertsPart;
use crate::context::LivingMembers;
use crate::rules::alert_book::{MAX_ALERTS, MAX_KEY_BYTES, Ongoing};
use crate::rules::keeping::{Cause, Held, Listed, Situation, Step};
use crate::rules::peer_troubles::turn;

/// Alerts of one kind that a node raises: 33 at once, then one a second. Further alerts wait.
const RAISING: TokenBucket = TokenBucket::one_in(Duration::from_secs(1), 33);
/// Problems of one kind that are followed, and ends that wait. A further problem takes the place of a problem that has had
/// its alert; if there is none, it is dropped, as are further ends.
const MAX_OF_KIND: usize = MAX_ALERTS;
/// Step of the turns in which nodes that observe the same act on it.
const TURN: Duration = Duration::from_secs(2);
/// A node that has just started knows too little to end the alerts of other nodes.
const KNOWS_MESH_AFTER: Duration = Duration::from_secs(10);

/// Raises and ends the alerts of this node. Cheap to clone.
#[doc(hidden)]
#[derive(Debug, Clone)]
pub struct Keeper {
    pub(super) node: AlertsPart,
}

/// An alert of any node that is not over.
#[doc(hidden)]
#[derive(Debug, Clone)]
pub struct OpenAlert {
    pub subject: String,
    pub severity: Severity,
    pub reporter: NodeId,
    /// Whether this node has raised it since its start.
    pub is_of_this_epoch: bool,
    /// What it is about, if other nodes can observe that under another subject.
    pub observed: Option<String>,
    pub context: Map<String, Value>,
}

/// What the keeper knows about the problems of one kind, by subject.
#[derive(Debug)]
pub(super) struct Kept {
    held: BTreeMap<String, Held>,
    /// Ends that wait until the integration is enabled, the book is up to date, and they can be published.
    ended: BTreeMap<String, Problem>,
    /// The subjects in `ended` whose end the disk has refused: the book has that end, but subscribers still need it.
    unsent: BTreeSet<String>,
    /// Since when the problems of alerts of absent nodes are seen as over.
    over_since: BTreeMap<String, Duration>,
    /// Takes the place of the book at a node that does not collect alerts.
    published: BTreeMap<String, OpenAlert>,
    budget: TokenBucket,
}

impl Default for Kept {
    fn default() -> Self {
        Self {
            held: BTreeMap::new(),
            ended: BTreeMap::new(),
            unsent: BTreeSet::new(),
            over_since: BTreeMap::new(),
            published: BTreeMap::new(),
            budget: RAISING,
        }
    }
}

impl Keeper {
    /// Says that these are all problems of a kind that this node observes now. Other alerts of the kind end as by
    /// [`end_where`](Self::end_where).
    pub fn report(
        &self,
        kind: Kind,
        problems: impl IntoIterator<Item = Problem>,
        is_over: impl Fn(&OpenAlert) -> bool,
    ) {
        let problems = Vec::from_iter(problems);
        let subjects = BTreeSet::from_iter(problems.iter().map(|problem| fitted(kind, &problem.subject)));
        self.with(kind, |kept| kept.held.retain(|subject, _| subjects.contains(subject)));
        problems.into_iter().for_each(|problem| self.hold(problem));
        self.end_where(kind, is_over);
    }

    /// Says that a problem holds, until it is [ended](Self::end) or [released](Self::release).
    pub fn hold(&self, problem: Problem) {
        self.observe(problem, false);
    }

    /// Like [`hold`](Self::hold), but first ends an open alert whose context has another value in `field`. An open alert never
    /// gets less severe, and its subscribers are not told of a new title.
    pub fn hold_anew_if_differs(&self, field: &str, problem: Problem) {
        let (kind, subject) = (problem.kind, fitted(problem.kind, &problem.subject));
        let listed = self.with(kind, |kept| self.listed(kept, kind, &subject));
        if let Some(outdated) = listed.filter(|alert| alert.context.get(field) != problem.context.get(field)) {
            let words = format!("{} has changed, and is raised again", problem.key());
            self.end(outdated.into_problem(kind, words));
        }
        self.hold(problem);
    }

    /// Like [`hold`](Self::hold), for something that has just happened: it is published even if its alert is open.
    pub fn happened(&self, problem: Problem) {
        self.observe(problem, true);
    }

    /// Says that this node has seen a problem end, whichever node has raised it. The words of `over` say so.
    pub fn end(&self, over: Problem) {
        let subject = fitted(over.kind, &over.subject);
        self.with(over.kind, |kept| {
            kept.held.remove(&subject);
            self.end_if_listed(kept, over);
        });
    }

    /// Says that this node no longer observes a problem. Its alert stays.
    pub fn release(&self, kind: Kind, subject: &str) {
        self.with(kind, |kept| kept.held.remove(&fitted(kind, subject)));
    }

    /// The open alerts of a kind that this node may end: its own, of any epoch, and those of absent nodes if others can
    /// observe their problem. A running node may see what this node does not.
    pub fn offered(&self, kind: Kind) -> Vec<OpenAlert> {
        let (mut open, members) = (self.open(kind), LazyCell::new(|| LivingMembers::of(&self.node)));
        open.retain(|alert| self.is_ours(kind, alert, &members));
        open
    }

    /// Ends the [offered](Self::offered) alerts that this node does not hold, and that `is_over` has seen end. Call it at
    /// intervals.
    pub fn end_where(&self, kind: Kind, is_over: impl Fn(&OpenAlert) -> bool) {
        if !self.is_ready() {
            return;
        }
        let mut over = self.offered(kind);
        if over.is_empty() {
            return self.with(kind, |kept| kept.over_since.clear());
        }
        let (members, now) = (LazyCell::new(|| LivingMembers::of(&self.node)), self.node.uptime());
        self.with(kind, |kept| {
            over.retain(|alert| !kept.held.contains_key(&alert.subject))
        });
        over.retain(is_over);
        self.with(kind, |kept| {
            let before = std::mem::take(&mut kept.over_since);
            for alert in over {
                let since = before.get(&alert.subject).copied().unwrap_or(now);
                if alert.reporter != *self.node.id() && now < since + turn(members.rank(), TURN) {
                    kept.over_since.insert(alert.subject, since);
                } else if !kept.held.contains_key(&alert.subject) {
                    self.end_if_listed(kept, alert.into_end(kind));
                }
            }
        });
    }

    /// The alerts of a kind that are not over. For services: those that fail at this node.
    pub fn open(&self, kind: Kind) -> Vec<OpenAlert> {
        let alerts = &self.node.state;
        if !alerts.are_collected {
            return self.with(kind, |kept| kept.published.values().cloned().collect());
        }
        let book = alerts.book.lock();
        // The usual case, and sources ask for dozens of kinds each second.
        if book.ongoing_from(kind.name()).next().is_none() {
            return Vec::new();
        }
        let prefix = kind.key("");
        let ongoing = book.ongoing_from(&prefix).filter(|alert| alert.kind().is_some());
        let keys = BTreeSet::from_iter(ongoing.map(|alert| alert.key.to_owned()));
        drop(book);
        keys.iter().filter_map(|key| self.in_book(kind, key)).collect()
    }

    /// The subjects of a kind that are [open](Self::open), or that this node holds.
    pub fn subjects(&self, kind: Kind) -> BTreeSet<String> {
        let mut subjects: BTreeSet<String> = self.with(kind, |kept| kept.held.keys().cloned().collect());
        subjects.extend(self.open(kind).into_iter().map(|alert| alert.subject));
        subjects
    }

    /// Whether something has [happened](Self::happened) whose alert is not published yet.
    pub fn is_waiting(&self, kind: Kind, subject: &str) -> bool {
        self.with(kind, |kept| {
            kept.held.get(&fitted(kind, subject)).is_some_and(|held| held.is_news)
        })
    }

    /// Publishes what has had to wait, and what has become due. Call it once a second.
    pub(crate) fn tick(&self) {
        let members = LazyCell::new(|| LivingMembers::of(&self.node));
        for (kind, kept) in self.node.state.kept.lock().iter_mut() {
            if self.is_ready() {
                for over in std::mem::take(&mut kept.ended).into_values() {
                    self.end_if_listed(kept, over);
                }
            }
            for subject in Vec::from_iter(kept.held.keys().cloned()) {
                self.take_step(kept, *kind, &subject, &members);
            }
        }
    }

    /// Whether this node publishes, and knows which alerts are open.
    pub(crate) fn is_ready(&self) -> bool {
        let alerts = &self.node.state;
        self.node.integration().enabled() && (!alerts.are_collected || alerts.is_up_to_date())
    }

    fn with<T>(&self, kind: Kind, change: impl FnOnce(&mut Kept) -> T) -> T {
        change(self.node.state.kept.lock().entry(kind).or_default())
    }

    fn observe(&self, problem: Problem, is_news: bool) {
        let (kind, subject, now) = (problem.kind, fitted(problem.kind, &problem.subject), self.node.uptime());
        self.with(kind, |kept| {
            kept.ended.remove(&subject);
            kept.unsent.remove(&subject);
            let is_due = match kept.held.get_mut(&subject) {
                Some(held) => {
                    let is_worse = problem.severity > held.problem.severity;
                    (held.problem, held.is_news) = (problem, held.is_news || is_news);
                    held.has_new_figures = true;
                    is_worse || is_news
                }
                None => {
                    let mut held = Held::new(problem, now);
                    held.is_news = is_news;
                    kept.add(&subject, held)
                }
            };
            if is_due {
                self.take_step(kept, kind, &subject, &LazyCell::new(|| LivingMembers::of(&self.node)));
            }
        });
    }

    fn take_step(&self, kept: &mut Kept, kind: Kind, subject: &str, members: &Members<impl FnOnce() -> LivingMembers>) {
        let (listed, now) = (self.listed(kept, kind, subject), self.node.uptime());
        let is_ready = |held: &&mut Held| self.is_ready() || (held.is_news && self.node.integration().enabled());
        let Some(held) = kept.held.get_mut(subject).filter(is_ready) else {
            return;
        };
        let situation = Situation {
            listed: listed.map(|alert| Listed {
                severity: alert.severity,
                has_cause: alert.context.contains_key(PAGED_AS) && blames_others(kind),
                is_ours: self.is_ours(kind, &alert, members),
            }),
            cause: self.cause(&held.problem),
            is_in_doubt: blames_others(kind) && !self.node.may_blame_others(),
            delay: self.delay(kind),
            turn: match is_seen_by_others(kind) {
                true => turn(members.rank(), TURN),
                false => Duration::ZERO,
            },
        };
        if let Some(step) = held.step(&situation, now)
            && kept.budget.take(1, now)
        {
            let mut problem = held.problem.clone();
            if step == Step::Replace {
                let words = format!("{} has outlasted its cause, and is raised again", problem.key());
                self.publish_end(&Problem {
                    words,
                    ..problem.clone()
                });
            }
            if let Cause::Paged(key) = situation.cause {
                problem.context.insert(PAGED_AS.to_owned(), key.into());
            }
            if !self.node.state.are_collected && kept.published.len() < MAX_OF_KIND {
                let alert = self.own_alert(subject, problem.severity, problem.context.clone());
                kept.published.insert(subject.to_owned(), alert);
            }
            if self.publish_alert(&problem, Audience::Mesh) {
                held.on_raised(now);
            }
        }
        // The title about lost nodes says who was lost, and not who is still missing.
        let is_revised = situation.listed.is_some_and(|listed| listed.is_ours) && kind != Kind::NodesLost;
        if is_revised {
            let alerts = self.node.state.book.lock().count();
            if let Some(repeats) = held.take_revision(alerts, now) {
                self.revise(&kind.key(subject), &held.problem, repeats);
            }
        }
        // An event that goes on, such as a loss, is held until its alert has the new count.
        let awaits_revision = is_revised && held.has_new_figures;
        if kind.row().course == Course::Event && held.listed_at().is_some() && !awaits_revision {
            kept.held.remove(subject);
        }
    }

    /// An end that cannot be published now is kept for the next tick: its source may say it only once.
    fn end_if_listed(&self, kept: &mut Kept, over: Problem) {
        let subject = fitted(over.kind, &over.subject);
        let is_listed = |kept: &Kept| self.listed(kept, over.kind, &subject).is_some();
        let is_due = match kept.unsent.remove(&subject) {
            // A listed alert is newer than this end.
            true => !is_listed(kept),
            false => is_listed(kept),
        };
        if self.is_ready() && (!is_due || self.publish_end(&over)) {
            kept.published.remove(&subject);
        } else if kept.ended.len() < MAX_OF_KIND {
            if is_due && !is_listed(kept) {
                kept.unsent.insert(subject.clone());
            }
            kept.ended.insert(subject, over);
        }
    }

    fn listed(&self, kept: &Kept, kind: Kind, subject: &str) -> Option<OpenAlert> {
        match self.node.state.are_collected {
            true => self.in_book(kind, &kind.key(subject)),
            false => kept.published.get(subject).cloned(),
        }
    }

    fn in_book(&self, kind: Kind, key: &str) -> Option<OpenAlert> {
        let (book, (_, subject)) = (self.node.state.book.lock(), key.split_once(':')?);
        let worst: Ongoing<'_> = book.ongoing_of(key).max_by_key(|alert| alert.severity)?;
        if kind.has_parts() {
            // Each node raises and ends its own part of that alert.
            let context = Map::from_iter([("service".to_owned(), json!(subject))]);
            let fails_here = book.fails_at(key, self.node.id().as_str());
            return fails_here.then(|| self.own_alert(subject, worst.severity, context));
        }
        Some(OpenAlert {
            subject: subject.to_owned(),
            severity: worst.severity,
            reporter: worst.reporter.clone(),
            is_of_this_epoch: (worst.reporter, worst.epoch) == (self.node.id(), self.node.epoch()),
            observed: worst.observed.map(str::to_owned),
            context: worst.context.clone(),
        })
    }

    fn own_alert(&self, subject: &str, severity: Severity, context: Map<String, Value>) -> OpenAlert {
        OpenAlert {
            subject: subject.to_owned(),
            severity,
            reporter: self.node.id().clone(),
            is_of_this_epoch: true,
            observed: None,
            context,
        }
    }

    /// Whether this node has raised an alert, or stands in for the node that has. Behind a cut, that node only seems absent.
    fn is_ours(&self, kind: Kind, alert: &OpenAlert, members: &Members<impl FnOnce() -> LivingMembers>) -> bool {
        let (node, reporter) = (&self.node, &alert.reporter);
        let knows_mesh = || node.uptime() >= KNOWS_MESH_AFTER && !node.standing.is_smaller_side();
        reporter == node.id()
            || (is_seen_by_others(kind) && !members.has_node(reporter) && knows_mesh() && !self.is_unlinked(reporter))
    }

    /// The delay of the table, unless a setting takes its place.
    fn delay(&self, kind: Kind) -> Duration {
        let settings = self.node.integration.settings.borrow();
        match kind {
            _ if kind.has_parts() => settings.alerting.service_after,
            Kind::SubscriberAbsent | Kind::WorkersAbsent => settings.alerting.absent_after,
            _ => kind.row().delay,
        }
    }
}

/// The living members, which are only listed if an alert needs them.
type Members<F> = LazyCell<LivingMembers, F>;

impl Kept {
    /// Returns false if there is no room.
    fn add(&mut self, subject: &str, held: Held) -> bool {
        if self.held.len() >= MAX_OF_KIND {
            let alerted = self
                .held
                .iter()
                .filter_map(|(subject, held)| Some((held.listed_at()?, subject)));
            let Some((_, oldest)) = alerted.min() else {
                return false;
            };
            self.held.remove(&oldest.clone());
        }
        self.held.insert(subject.to_owned(), held);
        true
    }
}

impl OpenAlert {
    /// A text in its context.
    pub fn text(&self, field: &str) -> Option<&str> {
        self.context.get(field)?.as_str()
    }

    /// The end of its problem, with the same context.
    pub fn into_end(self, kind: Kind) -> Problem {
        let words = format!("{kind} of {} is over", self.subject);
        self.into_problem(kind, words)
    }

    /// Its problem in other words, with the same context.
    pub(crate) fn into_problem(mut self, kind: Kind, words: String) -> Problem {
        self.context
            .retain(|field, _| ![PAGED_AS, "remedy", "tags", "services"].contains(&field.as_str()));
        Problem::new(kind, self.subject, words).context(self.context.into())
    }
}

/// The subject as the book has it, which cuts long keys off.
fn fitted(kind: Kind, subject: &str) -> String {
    bellwether_text::shortened(subject, MAX_KEY_BYTES - kind.name().len() - 1).to_owned()
}

fn is_seen_by_others(kind: Kind) -> bool {
    matches!(kind.row().about, About::Member | About::Mesh)
}

/// Whether a problem says that other nodes do not answer. The cause may be the node that observes it.
fn blames_others(kind: Kind) -> bool {
    kind.row().explained_by.contains(&Kind::NodeCutOff)
}
