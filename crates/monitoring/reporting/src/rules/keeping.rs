//! When a problem that a node observes is published as an alert: for the first time, as worse, or again.

use std::time::Duration;

use bellwether_message::{Severity, Timestamp};
use bellwether_problems::Problem;

/// Time in which the consequences of a loss end after it. An alert that is still open then has another cause, and pages.
const CONSEQUENCES_END_WITHIN: Duration = Duration::from_secs(30);
/// Longest wait for the alert about a cause. That of a missing link takes up to 40 s.
const CAUSE_COMES_WITHIN: Duration = Duration::from_secs(60);
/// Time in which a source that observes a problem all the time has looked again.
const LOOKED_AGAIN_WITHIN: Duration = Duration::from_secs(10);
/// Interval at which a warning is repeated. More severe alerts escalate instead.
const REMIND_EVERY: Duration = Duration::from_hours(24);
/// Shortest time between two revisions of an alert's figures.
const REVISE_EVERY: Duration = Duration::from_secs(10);
/// With many alerts, each makes that time this long, so that all nodes together share ten revisions in a second at most.
const REVISING_PER_ALERT: Duration = Duration::from_millis(100);
/// An unchanged revision is shared again after this many periods, for the nodes that have missed it.
const REPEAT_AFTER: u32 = 12;

/// What a problem follows from.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// Nothing that has an alert: the problem pages by itself.
    #[default]
    None,
    /// A loss whose alert is still to come.
    Pending,
    /// The alert with this key, which pages in its place.
    Paged(String),
}

impl Cause {
    /// The cause of a problem that several absent nodes make together. One node without an alert makes it news, since a host
    /// that has been down for a week must not hide what the next host does.
    pub fn of_all(of_nodes: impl Iterator<Item = Self>) -> Self {
        of_nodes.min().unwrap_or_default()
    }
}

/// The alert that the mesh has about a problem.
#[derive(Debug, Clone, Copy)]
pub struct Listed {
    /// Its highest severity.
    pub severity: Severity,
    /// Whether another alert pages in its place.
    pub has_cause: bool,
    /// Whether this node has raised it, or stands in for the node that has.
    pub is_ours: bool,
}

/// What a node knows about a problem, beside the problem itself.
#[derive(Debug, Clone, Default)]
pub struct Situation {
    /// `None` if the problem has no alert, or that is over.
    pub listed: Option<Listed>,
    /// What it follows from at present.
    pub cause: Cause,
    /// Whether the problem blames other nodes, while this node may be the one that is at fault.
    pub is_in_doubt: bool,
    /// The delay of its kind.
    pub delay: Duration,
    /// How long this node leaves a repetition to other nodes that observe the same.
    pub turn: Duration,
}

/// What to publish.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// The alert.
    Raise,
    /// The end of the listed alert, which has outlasted its cause, and then an alert that pages.
    Replace,
}

/// A problem that this node observes.
#[derive(Debug)]
pub struct Held {
    /// The last observation.
    pub problem: Problem,
    /// Whether it has happened once more, so that it is published even if it is listed.
    pub is_news: bool,
    /// Whether the last observation is newer than the figures of its alert.
    pub has_new_figures: bool,
    /// When it was first observed, or last had a cause.
    unexplained_since: Duration,
    /// Until then, the last observation may date from a time of doubt.
    doubted_until: Duration,
    /// `None` until it has had an alert.
    alerted: Option<Alerted>,
    /// When its figures were last compared with those of its alert, and how often that was done.
    revised: (Duration, u32),
}

#[derive(Debug, Clone, Copy)]
struct Alerted {
    raised_at: Duration,
    /// When the alert was last listed, and the last observation until then.
    listed_at: Duration,
    observed_at: Option<Timestamp>,
}

impl Held {
    /// Begins to follow a problem.
    pub fn new(problem: Problem, now: Duration) -> Self {
        Self {
            problem,
            is_news: false,
            has_new_figures: true,
            unexplained_since: now,
            doubted_until: Duration::ZERO,
            alerted: None,
            revised: (now, 0),
        }
    }

    /// Returns what is due. Call it about once a second, and [`on_raised`](Self::on_raised) once the step is taken.
    pub fn step(&mut self, situation: &Situation, now: Duration) -> Option<Step> {
        let Situation { cause, turn, .. } = situation;
        if matches!(cause, Cause::Paged(_)) {
            self.unexplained_since = now;
        }
        if situation.is_in_doubt {
            self.doubted_until = now + LOOKED_AGAIN_WITHIN;
        }
        if now < self.doubted_until {
            return None;
        }
        let waits = *cause == Cause::Pending && now < self.unexplained_since + CAUSE_COMES_WITHIN;
        let Some(listed) = situation.listed else {
            return (!waits && (self.is_news || self.is_missing(situation, now))).then_some(Step::Raise);
        };
        let raised_at = self.alerted.map_or(now, |alerted| alerted.raised_at);
        self.note_listed(raised_at, now);
        let has_outlasted =
            listed.has_cause && !waits && now >= self.unexplained_since + CONSEQUENCES_END_WITHIN + *turn;
        if listed.is_ours && has_outlasted {
            return Some(Step::Replace);
        }
        let reminds = listed.is_ours && listed.severity < Severity::Error && self.problem.observed_at.is_none();
        let is_worse = self.problem.severity > listed.severity;
        (self.is_news || is_worse || (reminds && now >= raised_at + REMIND_EVERY + *turn)).then_some(Step::Raise)
    }

    /// Whether the figures of its alert are due to be revised, and then whether to share them even if they are unchanged. `alerts`
    /// is the number of alerts in the mesh.
    pub fn take_revision(&mut self, alerts: usize, now: Duration) -> Option<bool> {
        let (at, count) = self.revised;
        let period = REVISE_EVERY.max(REVISING_PER_ALERT.saturating_mul(alerts.try_into().unwrap_or(u32::MAX)));
        (now >= at + period).then(|| {
            self.revised = (now, count.wrapping_add(1));
            self.has_new_figures = false;
            count.is_multiple_of(REPEAT_AFTER)
        })
    }

    /// Records that the alert was published.
    pub fn on_raised(&mut self, now: Duration) {
        self.is_news = false;
        self.has_new_figures = false;
        self.note_listed(now, now);
    }

    /// When the alert was last listed; `None` if something is still to be published.
    pub fn listed_at(&self) -> Option<Duration> {
        Some(self.alerted.filter(|_| !self.is_news)?.listed_at)
    }

    fn note_listed(&mut self, raised_at: Duration, listed_at: Duration) {
        self.alerted = Some(Alerted {
            raised_at,
            listed_at,
            observed_at: self.problem.observed_at,
        });
    }

    /// Whether the problem needs the alert that it lacks. If a person or another node has ended its alert, that takes a fresh
    /// observation, and the delay.
    fn is_missing(&self, Situation { delay, turn, .. }: &Situation, now: Duration) -> bool {
        self.alerted.is_none_or(|alerted| match self.problem.observed_at {
            None => now > alerted.listed_at + LOOKED_AGAIN_WITHIN.max(*delay) + *turn,
            observed_at => observed_at != alerted.observed_at && now >= alerted.listed_at + *delay,
        })
    }
}

#[cfg(test)]
mod tests {
    use bellwether_problems::Kind;

    use super::Step::{Raise, Replace};
    use super::*;

    /// The steps of 25 hours, with their seconds. `change` is called before each second.
    fn steps(change: impl Fn(u64, &mut Problem, &mut Situation)) -> Vec<(u64, Step)> {
        let mut held = Held::new(Problem::new(Kind::StreamAway, "orders", ""), Duration::ZERO);
        let mut situation = Situation {
            delay: Duration::from_secs(15),
            ..Situation::default()
        };
        let step = |second| {
            change(second, &mut held.problem, &mut situation);
            let step = held.step(&situation, Duration::from_secs(second))?;
            held.on_raised(Duration::from_secs(second));
            situation.listed = Some(Listed {
                severity: held.problem.severity,
                has_cause: matches!(situation.cause, Cause::Paged(_)),
                is_ours: true,
            });
            Some((second, step))
        };
        (0..90_000).filter_map(step).collect()
    }

    #[test]
    fn an_error_is_raised_once_and_a_warning_daily_until_it_gets_worse() {
        assert_eq!(steps(|_, _, _| {}), [(0, Raise)]);
        let found = steps(|second, problem, _| {
            problem.severity = [Severity::Warning, Severity::Error][usize::from(second >= 88_000)];
        });
        assert_eq!(found, [(0, Raise), (86_400, Raise), (88_000, Raise)]);
    }

    #[test]
    fn a_resolved_problem_is_raised_again_after_its_delay_if_it_is_observed_again() {
        let resolved = |observed_at: fn(u64) -> Option<i64>| {
            steps(|second, problem, situation| {
                problem.observed_at = observed_at(second).map(Timestamp::from_millis);
                situation.listed.take_if(|_| second == 100);
            })
        };
        assert_eq!(resolved(|_| None), [(0, Raise), (115, Raise)]);
        assert_eq!(resolved(|second| Some((second >= 50).into())), [(0, Raise)]);
        assert_eq!(
            resolved(|second| Some((second >= 500).into())),
            [(0, Raise), (500, Raise)]
        );
    }

    #[test]
    fn a_consequence_waits_for_the_alert_of_its_cause_and_pages_if_it_outlasts_that() {
        let found = steps(|second, _, situation| {
            situation.cause = match second {
                ..20 => Cause::Pending,
                20..=9_000 => Cause::Paged("link_missing:a:b".into()),
                _ => Cause::None,
            };
        });
        assert_eq!(found, [(20, Raise), (9_030, Replace)]);
        assert_eq!(steps(|_, _, situation| situation.cause = Cause::Pending), [(60, Raise)]);
    }

    #[test]
    fn a_problem_has_a_cause_only_if_each_of_its_nodes_has() {
        let paged = || Cause::Paged("node_failure:b".into());
        assert_eq!(Cause::of_all([paged(), paged()].into_iter()), paged());
        assert_eq!(Cause::of_all([paged(), Cause::None].into_iter()), Cause::None);
        assert_eq!(Cause::of_all([].into_iter()), Cause::None);
    }
}
