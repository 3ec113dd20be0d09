//! Computes which part of a pattern's topics is permitted. It checks one topic of every kind that the patterns
//! distinguish, so the result is exact unless the search has to give up.
//!
//! Patterns are compared level by level. After some levels, a pattern has failed, has matched for good (a last `*`), or
//! has further levels to match. Of the infinitely many texts that a level can have, only those matter that a pattern
//! names there; one text that no pattern names stands for all others.

use std::collections::BTreeSet;

use bellwether_catalogue::spelling::patterns_of_names;
use bellwether_message::dead_letter::DEAD_LETTERS;
use bellwether_message::{Instance, MAX_TOPIC_LEVELS, Pattern, Topic};

/// Steps after which the search gives up, and each delivery is checked instead. The policies and tokens that people
/// write need a few dozen; only rules made to be slow need more.
const MAX_STEPS: usize = 4096;

/// Stands for a level that no pattern names: no topic can have it.
const OTHER: &str = "";
/// Stands for a level that begins with `$`, and that no pattern names.
const OTHER_RESERVED: &str = "$\0";
/// The first token of the subjects on which NATS clients get replies.
const INBOX: &str = "_INBOX";

/// The part of a pattern's topics that a caller may receive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Coverage {
    /// Everything, by the policy as it is now.
    All,
    /// Some of it: [`Caller::may_receive`](crate::Caller::may_receive) decides for each delivery.
    Partial,
}

/// Says which levels the wildcards of a permission cover. Other levels are allowed only by a permission that names them.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Wildcards {
    pub(crate) instance: Instance,
    pub(crate) are_of_user: bool,
}

impl From<Instance> for Wildcards {
    fn from(instance: Instance) -> Self {
        let are_of_user = false;
        Self { instance, are_of_user }
    }
}

impl Wildcards {
    /// They never cover reserved topics. Those of a user also leave out the buckets, JetStream and the replies of NATS clients.
    fn cover(self, depth: usize, level: &str, is_below_nats: bool) -> bool {
        match depth {
            0 => !Topic::is_reserved_level(self.instance, level),
            1 => !(self.are_of_user && is_below_nats && (level.starts_with('$') || level == INBOX)),
            _ => true,
        }
    }

    /// Whether a permission names each level of a topic or pattern that its wildcards do not cover.
    fn reach(self, permission: &Pattern, text: &str) -> bool {
        let mut levels = text.split(':');
        let first = levels.next().unwrap_or_default();
        let reaches = |depth, level| {
            self.cover(depth, level, first == Topic::NATS) || permission.levels().nth(depth) == Some(level)
        };
        reaches(0, first) && (!self.are_of_user || levels.next().is_none_or(|second| reaches(1, second)))
    }
}

/// Whether a pattern that allows something covers a topic.
pub(crate) fn allows(wildcards: Wildcards, pattern: &Pattern, topic: &str) -> bool {
    pattern.matches(topic) && wildcards.reach(pattern, topic)
}

/// Whether streams or work groups with the `wider` patterns get all messages that they get with the `narrower` ones.
pub fn covers_all(instance: Instance, wider: &[Pattern], narrower: &[Pattern]) -> bool {
    let wider = Vec::from_iter(wider.iter().flat_map(|pattern| patterns_of_names(instance, pattern)));
    let is_covered = |pattern: Pattern| {
        wider.contains(&pattern) || coverage(instance, (&pattern, Selected::Work), &wider, &[]) == Some(Coverage::All)
    };
    let mut narrower = narrower.iter().flat_map(|pattern| patterns_of_names(instance, pattern));
    narrower.all(is_covered)
}

/// The narrowest pattern that matches all topics of `wanted` that a permission allows. `None` if there are no such topics.
pub(crate) fn allowed_part(wildcards: Wildcards, permission: &Pattern, wanted: &Pattern) -> Option<Pattern> {
    let (allowed, wanted) = (Vec::from_iter(permission.levels()), Vec::from_iter(wanted.levels()));
    let (mut rests, mut common) = ((&allowed[..], &wanted[..]), Vec::new());
    loop {
        match rests {
            ([], []) => break,
            (["*"], rest @ [_, ..]) | (rest @ [_, ..], ["*"]) => break common.extend(rest),
            (["*" | "+", one @ ..], [level, other @ ..]) | ([level, one @ ..], ["*" | "+", other @ ..]) => {
                common.push(*level);
                rests = (one, other);
            }
            ([level, one @ ..], [same, other @ ..]) if level == same => {
                common.push(*level);
                rests = (one, other);
            }
            _ => return None,
        }
    }
    // If the pattern is too long, so is each topic that it would match.
    let common = Some(common.join(":")).filter(|common| wildcards.reach(permission, common))?;
    Pattern::new(&common).ok()
}

/// The topics that a pattern selects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Selected {
    /// The topics that the pattern matches.
    Matching,
    /// The topics that a work group with the pattern hands out: a wildcard as first level leaves out dead letters and
    /// the topics of the mesh.
    Work,
}

/// How much of `wanted` is allowed and not denied; `None`: nothing.
pub(crate) fn coverage(
    wildcards: impl Into<Wildcards>,
    (wanted, selected): (&Pattern, Selected),
    allow: &[Pattern],
    deny: &[Pattern],
) -> Option<Coverage> {
    if allow.is_empty() {
        return None;
    }
    let mut search = Search {
        wildcards: wildcards.into(),
        selected,
        wanted: wanted.levels().collect(),
        allow: allow.iter().map(|pattern| pattern.levels().collect()).collect(),
        deny: deny.iter().map(|pattern| pattern.levels().collect()).collect(),
        visited: BTreeSet::new(),
        findings: Findings::default(),
    };
    search.visit(0, Progress::start(allow.len(), deny.len()));
    match (search.findings.allowed, search.findings.refused) {
        (true, false) => Some(Coverage::All),
        (true, true) => Some(Coverage::Partial),
        (false, _) => None,
    }
}

/// How far one pattern has matched.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum MatchState {
    Failed,
    /// All levels so far match.
    Matching,
    /// The pattern matches, whatever follows.
    Matched,
}

/// How far all patterns have matched.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Progress {
    /// Whether the only level so far is [`Topic::NATS`].
    is_below_nats: bool,
    wanted: MatchState,
    allow: Vec<MatchState>,
    deny: Vec<MatchState>,
}

impl Progress {
    fn start(allow: usize, deny: usize) -> Self {
        Self {
            is_below_nats: false,
            wanted: MatchState::Matching,
            allow: vec![MatchState::Matching; allow],
            deny: vec![MatchState::Matching; deny],
        }
    }
}

/// Whether a wanted topic was found that is permitted, and one that is not.
#[derive(Debug, Default)]
struct Findings {
    allowed: bool,
    refused: bool,
}

struct Search<'a> {
    wildcards: Wildcards,
    selected: Selected,
    wanted: Vec<&'a str>,
    allow: Vec<Vec<&'a str>>,
    deny: Vec<Vec<&'a str>>,
    visited: BTreeSet<(usize, Progress)>,
    findings: Findings,
}

impl<'a> Search<'a> {
    /// Checks the topics of `depth` levels that lead to `progress`, and those that continue from there.
    fn visit(&mut self, depth: usize, progress: Progress) {
        let is_decided = self.findings.allowed && self.findings.refused;
        if is_decided || progress.wanted == MatchState::Failed || self.visited.contains(&(depth, progress.clone())) {
            return;
        }
        if self.visited.len() >= MAX_STEPS {
            (self.findings.allowed, self.findings.refused) = (true, true);
            return;
        }
        if depth > 0 && is_match(&self.wanted, progress.wanted, depth) {
            let any = |patterns: &[Vec<&str>], states: &[MatchState]| {
                let mut pairs = patterns.iter().zip(states);
                pairs.any(|(levels, state)| is_match(levels, *state, depth))
            };
            match any(&self.allow, &progress.allow) && !any(&self.deny, &progress.deny) {
                true => self.findings.allowed = true,
                false => self.findings.refused = true,
            }
        }
        let states = || {
            [progress.wanted]
                .into_iter()
                .chain(progress.allow.iter().chain(&progress.deny).copied())
        };
        // If no pattern has further levels to match, longer topics have the same result.
        if depth < MAX_TOPIC_LEVELS && (progress.is_below_nats || states().any(|state| state == MatchState::Matching)) {
            for level in self.levels_at(depth, &progress) {
                let next = self.step(depth, &progress, level);
                self.visit(depth + 1, next);
            }
        }
        self.visited.insert((depth, progress));
    }

    /// One text for each kind of level that the patterns distinguish here.
    fn levels_at(&self, depth: usize, progress: &Progress) -> BTreeSet<&'a str> {
        let named = |levels: &Vec<&'a str>, state: &MatchState| -> Option<&'a str> {
            let level = levels.get(depth).copied().filter(|_| *state == MatchState::Matching);
            level.filter(|level| !matches!(*level, "*" | "+"))
        };
        if let Some(level) = named(&self.wanted, &progress.wanted) {
            return BTreeSet::from([level]);
        }
        let allow = self.allow.iter().zip(&progress.allow);
        let rules = allow.chain(self.deny.iter().zip(&progress.deny));
        let mut levels: BTreeSet<&str> = rules.filter_map(|(levels, state)| named(levels, state)).collect();
        levels.insert(OTHER);
        if progress.is_below_nats {
            levels.extend([OTHER_RESERVED, INBOX]);
        }
        if depth == 0 {
            levels.extend([OTHER_RESERVED, Topic::NATS]);
            if self.selected == Selected::Work {
                levels.retain(|level| *level != DEAD_LETTERS && self.wildcards.cover(0, level, false));
            }
        }
        levels
    }

    fn step(&self, depth: usize, progress: &Progress, level: &str) -> Progress {
        let wildcards_match = self.wildcards.cover(depth, level, progress.is_below_nats);
        let each = |patterns: &[Vec<&str>], states: &[MatchState], wildcards_match: bool| {
            let pairs = patterns.iter().zip(states);
            pairs
                .map(|(levels, state)| advance(levels, *state, depth, level, wildcards_match))
                .collect()
        };
        Progress {
            is_below_nats: depth == 0 && level == Topic::NATS,
            wanted: advance(&self.wanted, progress.wanted, depth, level, true),
            allow: each(&self.allow, &progress.allow, wildcards_match),
            deny: each(&self.deny, &progress.deny, true),
        }
    }
}

/// Whether a pattern matches a topic of `depth` levels.
fn is_match(levels: &[&str], state: MatchState, depth: usize) -> bool {
    match state {
        MatchState::Failed => false,
        MatchState::Matching => levels.len() == depth,
        MatchState::Matched => true,
    }
}

/// How far a pattern has matched after one more level. Its wildcards match the level only if `wildcards_match`.
fn advance(levels: &[&str], state: MatchState, depth: usize, level: &str, wildcards_match: bool) -> MatchState {
    let is_last = levels.len() == depth + 1;
    match (state, levels.get(depth).copied()) {
        (MatchState::Matched, _) | (MatchState::Matching, Some("*" | "+")) if !wildcards_match => MatchState::Failed,
        (MatchState::Matched, _) => MatchState::Matched,
        (MatchState::Failed, _) | (MatchState::Matching, None) => MatchState::Failed,
        (MatchState::Matching, Some("*")) if is_last => MatchState::Matched,
        (MatchState::Matching, Some("*" | "+")) => MatchState::Matching,
        (MatchState::Matching, Some(named)) if named == level => MatchState::Matching,
        (MatchState::Matching, Some(_)) => MatchState::Failed,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn pattern(text: &str) -> Pattern {
        Pattern::new(text).unwrap()
    }

    fn patterns(texts: &[&str]) -> Vec<Pattern> {
        texts.iter().copied().map(pattern).collect()
    }

    fn matching(instance: Instance, wanted: &Pattern, allow: &[Pattern], deny: &[Pattern]) -> Option<Coverage> {
        coverage(instance, (wanted, Selected::Matching), allow, deny)
    }

    #[test]
    fn a_pattern_is_refused_only_if_no_topic_of_it_is_permitted() {
        for (wanted, allow, deny, expected) in [
            ("a:b", &["a:*"][..], &[][..], Some(Coverage::All)),
            ("a", &["a:*"], &[], None),
            ("a:*", &["a:b"], &[], Some(Coverage::Partial)),
            ("*", &["a:b"], &[], Some(Coverage::Partial)),
            ("*", &["*"], &[], Some(Coverage::Partial)), // not the topics of the mesh itself
            ("$bw:*", &["*"], &[], None),
            ("$bw:*", &["+:*"], &[], None),
            ("$bw:*", &["$bw:*"], &[], Some(Coverage::All)),
            ("$nats:*", &["*"], &[], Some(Coverage::All)),
            ("a:*", &["a:*"], &["a:b"], Some(Coverage::Partial)),
            ("a:b", &["a:*"], &["a:b"], None),
            ("a:b", &["a:*"], &["*"], None),
            ("a:+", &["a:b", "a:c"], &[], Some(Coverage::Partial)),
            ("a:*", &["a:+", "a:+:*"], &[], Some(Coverage::All)), // together they allow all
            ("a:*", &["a:*"], &["a:+:*", "a:+"], None),           // together they deny all
            ("a:+:c", &["a:b:*"], &["+:b:c"], None),
            ("a", &[], &[], None),
        ] {
            let found = matching(Instance::Events, &pattern(wanted), &patterns(allow), &patterns(deny));
            assert_eq!(found, expected, "{wanted} with {allow:?} without {deny:?}");
        }
        let nats = matching(Instance::Metrics, &pattern("$nats:*"), &patterns(&["*"]), &[]);
        assert_eq!(nats, None, "only `events` has topics of NATS subjects");
    }

    #[test]
    fn a_worker_needs_no_permission_for_what_its_group_leaves_out() {
        for (wanted, allow, deny, expected) in [
            ("*", &["*"][..], &[][..], Some(Coverage::All)),
            ("*", &["*"], &["dead_letters:*"], Some(Coverage::All)),
            ("*", &["*"], &["secret"], Some(Coverage::Partial)),
            ("$bw:*", &["*"], &[], None),
            ("dead_letters:*", &["*"], &[], Some(Coverage::All)),
            ("dead_letters:*", &["*"], &["dead_letters:*"], None),
        ] {
            let wanted_pattern = pattern(wanted);
            let work = (&wanted_pattern, Selected::Work);
            let found = coverage(Instance::Events, work, &patterns(allow), &patterns(deny));
            assert_eq!(found, expected, "{wanted} with {allow:?} without {deny:?}");
        }
    }

    #[test]
    fn a_policy_made_to_be_slow_is_checked_at_each_delivery() {
        // Every subset of the rules leads to a search state of its own.
        let rule = |at: usize| {
            let levels: Vec<String> = (0..16).map(|n| if n == at { "x".into() } else { "+".into() }).collect();
            pattern(&levels.join(":"))
        };
        let deny: Vec<Pattern> = (0..16).map(rule).collect();
        let allow = patterns(&[&["+"; 16].join(":")]);
        let found = matching(Instance::Events, &pattern("*"), &allow, &deny);
        assert_eq!(found, Some(Coverage::Partial));
    }

    const NAMES: [&str; 6] = ["a", INBOX, "$bw", "$nats", "*", "+"];

    fn any_pattern() -> impl Strategy<Value = Pattern> {
        prop::collection::vec(prop::sample::select(&NAMES[..]), 1..=3).prop_map(|levels| pattern(&levels.join(":")))
    }

    fn any_patterns() -> impl Strategy<Value = Vec<Pattern>> {
        prop::collection::vec(any_pattern(), 0..=3)
    }

    /// Every topic of up to four levels, made of the names above and of others.
    fn topics() -> Vec<String> {
        let names = ["a", INBOX, "c", "$bw", "$nats", "$other"];
        let mut all: Vec<String> = names.map(str::to_owned).to_vec();
        let mut last = all.clone();
        for _ in 1..4 {
            last = last
                .iter()
                .flat_map(|topic| names.map(|name| format!("{topic}:{name}")))
                .collect();
            all.extend(last.iter().cloned());
        }
        all
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(512))]

        #[test]
        fn coverage_agrees_with_a_check_of_every_topic(
            wanted in any_pattern(),
            allow in any_patterns(),
            deny in any_patterns(),
            in_events in any::<bool>(),
            are_of_user in any::<bool>(),
        ) {
            let instance = if in_events { Instance::Events } else { Instance::Metrics };
            let wildcards = Wildcards { instance, are_of_user };
            let may = |topic: &str| {
                allow.iter().any(|pattern| allows(wildcards, pattern, topic))
                    && !deny.iter().any(|pattern| pattern.matches(topic))
            };
            let (allowed, refused): (Vec<_>, Vec<_>) =
                topics().into_iter().filter(|topic| wanted.matches(topic)).partition(|topic| may(topic));
            let expected = match (allowed.is_empty(), refused.is_empty()) {
                (true, _) => None,
                (false, true) => Some(Coverage::All),
                (false, false) => Some(Coverage::Partial),
            };
            prop_assert_eq!(
                coverage(wildcards, (&wanted, Selected::Matching), &allow, &deny), expected,
                "allowed {:?}, refused {:?}", allowed.first(), refused.first()
            );
        }

        #[test]
        fn the_allowed_part_of_a_pattern_has_its_allowed_topics_and_none_beyond_the_permission(
            wanted in any_pattern(),
            permission in any_pattern(),
        ) {
            let wildcards = Wildcards { instance: Instance::Events, are_of_user: true };
            let (part, mut is_any_allowed) = (allowed_part(wildcards, &permission, &wanted), false);
            for topic in topics() {
                let is_in_part = part.as_ref().is_some_and(|part| part.matches(&topic));
                let is_allowed = wanted.matches(&topic) && allows(wildcards, &permission, &topic);
                prop_assert!(!is_allowed || is_in_part, "{topic} is not in {part:?}");
                prop_assert!(!is_in_part || wanted.matches(&topic) && permission.matches(&topic), "{topic} is in {part:?}");
                is_any_allowed |= is_allowed;
            }
            prop_assert_eq!(part.is_some(), is_any_allowed);
        }
    }
}
