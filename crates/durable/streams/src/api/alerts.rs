//! Decides when the alerts about problems of streams are raised and ended. Pure.
//!
//! A home reports on its own streams. All other nodes watch for a home that is away; the one with the lowest name
//! reports it first, and the next ones if it has not.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bellwether_message::{NodeId, Severity};
use bellwether_problems::{Kind, Problem};
use serde_json::json;

use super::examining::Examination;
use crate::rules::{ProblemKind, ProblemLevel, StreamProblem, majority};

/// Checks in a row after which a stream counts as clear of a limit, so that a queue that fills and empties keeps one alert.
const STEADY_AFTER: usize = 3;
/// Most checks by which a node lets nodes with lower names go first. These may have alerts switched off.
const MAX_TURN: usize = 3;
/// Most streams of a home with one problem that have an alert each. More have one alert together.
const MAX_SINGLE: usize = 5;
/// Begins the subject of an alert about several streams of a home. No stream has a colon in its name.
const OF_HOME: &str = "node:";

/// The kind of a problem, and the subject of its alert.
type Key = (Kind, String);

/// What a check says about the problem of an open alert.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Sight {
    /// It holds, or this node cannot tell.
    MayHold,
    /// This node no longer has it. Another node that has raised the alert may see more.
    OverHere,
    /// It is over, as this node knows since it is the home.
    Over,
}

/// For how many checks in a row each problem has been there, and has been gone.
#[derive(Debug, Default)]
pub struct ProblemWatch {
    checks: usize,
    /// The recent problems, with the number of checks in a row that have found each, and the last of these checks.
    seen: BTreeMap<Key, (usize, usize)>,
}

impl ProblemWatch {
    /// Time between two checks.
    pub const PERIOD: Duration = Duration::from_secs(5);

    /// The kinds of problems that it finds.
    pub fn kinds() -> impl Iterator<Item = Kind> {
        ProblemKind::ALL.into_iter().map(kind_of)
    }

    /// The problems that are due for an alert. The rule of replication knows when missing copies are, and has named these
    /// streams as `short_of_copies`.
    pub fn check(
        &mut self,
        streams: &[Examination],
        (node, living): (&NodeId, &BTreeSet<NodeId>),
        short_of_copies: &BTreeSet<String>,
    ) -> Vec<Problem> {
        let turn = living.iter().take(MAX_TURN).filter(|member| *member < node).count();
        self.checks += 1;
        self.seen.retain(|_, (_, last)| self.checks - *last < STEADY_AFTER);
        let mut found = problems_of(streams, living);
        found.retain(|problem| {
            let (in_a_row, last) = self.seen.entry((problem.kind, problem.subject.clone())).or_default();
            *in_a_row = if *last + 1 == self.checks { *in_a_row + 1 } else { 1 };
            *last = self.checks;
            let lasts_for = |checks: usize| Self::PERIOD.saturating_mul(checks as u32) >= problem.kind.row().delay;
            match problem.kind {
                Kind::StreamCopiesMissing => short_of_copies.contains(&problem.subject),
                Kind::StreamAway | Kind::StreamNoMajority => lasts_for(in_a_row.saturating_sub(turn)),
                _ => lasts_for(*in_a_row),
            }
        });
        found
    }

    /// What the last check says about an alert. A stream stays damaged while its home is away or is opening it.
    pub fn sight(
        &self,
        (kind, subject): (Kind, &str),
        streams: &[Examination],
        (node, living): (&NodeId, &BTreeSet<NodeId>),
    ) -> Sight {
        let last = self.seen.get(&(kind, subject.to_owned())).map_or(0, |(_, last)| *last);
        let is_of_limit = matches!(kind, Kind::StreamNearLimit | Kind::StreamLowSpace);
        if self.checks - last < if is_of_limit { STEADY_AFTER } else { 1 } {
            return Sight::MayHold;
        }
        let of_stream = |stream: &Examination| {
            let (home, voters) = (&stream.info.home, &stream.info.voters);
            let running = voters.iter().filter(|voter| living.contains(*voter)).count();
            let is_over = match kind {
                Kind::StreamAway => living.contains(home) || stream.problems.is_some(),
                Kind::StreamNoMajority if home == node => stream.problems.is_some(),
                Kind::StreamNoMajority => voters.is_empty() || running >= majority(voters.len()),
                _ if stream.figures.is_some() => return Sight::Over,
                _ => false,
            };
            if is_over { Sight::OverHere } else { Sight::MayHold }
        };
        let sight = match subject.strip_prefix(OF_HOME) {
            Some(home) => {
                let of_home = streams.iter().filter(|stream| stream.info.home.as_str() == home);
                of_home.map(of_stream).min()
            }
            None => Examination::find(streams, subject).map(of_stream),
        };
        sight.unwrap_or(Sight::OverHere)
    }
}

fn kind_of(kind: ProblemKind) -> Kind {
    match kind {
        ProblemKind::Lost => Kind::StreamLost,
        ProblemKind::Failed => Kind::StreamFailed,
        ProblemKind::Away => Kind::StreamAway,
        ProblemKind::NoMajority => Kind::StreamNoMajority,
        ProblemKind::Damaged => Kind::StreamDamaged,
        ProblemKind::LowSpace => Kind::StreamLowSpace,
        ProblemKind::NearLimit => Kind::StreamNearLimit,
        ProblemKind::CopiesMissing => Kind::StreamCopiesMissing,
    }
}

/// The problems of these streams, one for each alert.
fn problems_of(streams: &[Examination], living: &BTreeSet<NodeId>) -> Vec<Problem> {
    let mut alike: BTreeMap<_, Vec<(&Examination, &StreamProblem)>> = BTreeMap::new();
    let mut found = Vec::new();
    for stream in streams {
        for problem in stream.problems.iter().flatten() {
            match stream.figures.filter(|_| problem.kind == ProblemKind::CopiesMissing) {
                Some(figures) => found.push(
                    stream
                        .info
                        .examined()
                        .shortage(figures.measured().missing_copies, living),
                ),
                None => alike
                    .entry((problem.kind, &stream.info.home))
                    .or_default()
                    .push((stream, problem)),
            }
        }
    }
    for ((kind, home), mut affected) in alike {
        let size = |stream: &Examination| stream.figures.map(|figures| figures.file_bytes);
        affected.sort_by_key(|(stream, problem)| std::cmp::Reverse((problem.level, size(stream))));
        let is_of_home = affected.len() > MAX_SINGLE || kind == ProblemKind::LowSpace;
        for together in affected.chunks(if is_of_home { affected.len() } else { 1 }) {
            let [(stream, problem), others @ ..] = together else {
                continue;
            };
            let subject = match is_of_home {
                true => format!("{OF_HOME}{home}"),
                false => stream.info.name.to_string(),
            };
            let voters = together.iter().flat_map(|(stream, _)| &stream.info.voters);
            let needed = voters.filter(|_| kind == ProblemKind::NoMajority).chain([home]);
            let absent = BTreeSet::from_iter(needed.filter(|node| !living.contains(*node)).cloned());
            found.push(alert(&subject, stream, problem, others.len()).nodes(absent));
        }
    }
    found
}

/// The alert about a stream, and about this number of others of its home.
fn alert(subject: &str, stream: &Examination, problem: &StreamProblem, others: usize) -> Problem {
    let StreamProblem { words, remedy, .. } = problem;
    let mut context = json!({"node": stream.info.home, "stream": stream.info.name, "remedy": remedy});
    let (kind, name) = stream.info.known_as();
    if kind == "bucket"
        && let Some(context) = context.as_object_mut()
    {
        context.insert(kind.to_owned(), name.into());
    }
    let likewise = match others {
        0 => String::new(),
        _ => format!(" (likewise {others} more: `bellwether top --view streams`)"),
    };
    // A pager shows only the title, so that has to say where to look.
    let home = stream.info.home.as_str();
    let at_home = match words.split([' ', ',', ':', '`']).any(|word| word == home) {
        true => String::new(),
        false => format!(" (home: {home})"),
    };
    let kind = kind_of(problem.kind);
    let severity = match problem.level {
        ProblemLevel::Critical => kind.row().severity.max(Severity::Error),
        ProblemLevel::Warning => Severity::Warning,
    };
    Problem::new(kind, subject, format!("{words}{at_home}{likewise}. To do: {remedy}"))
        .severity(severity)
        .context(context)
}
