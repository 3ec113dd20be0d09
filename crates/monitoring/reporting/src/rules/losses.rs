//! Members that are lost at about the same time have one cause, and call for one page.
//!
//! A node cannot tell whether its peers have failed, or its own network. It takes the smaller side to be the one that is
//! lost. Only lasting members count, so every view here is without the ephemeral members.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bellwether_message::{Epoch, NodeId};

use super::cluster_watch::{Liveness, ObservedMember};

/// Most members that are lost together and page by themselves.
const MAX_SINGLE: usize = 5;
/// A loss within this time of the previous loss has the same cause.
const TOGETHER_WITHIN: Duration = Duration::from_secs(5);
/// A cut takes members one by one. So losses are judged when no member has gone or come back for this long, or for
/// the second time if members are suspect.
const SETTLED_AFTER: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(3));
/// A heartbeat from before a cut may arrive late, by way of another member, and make a suspect alive again for some seconds. If the
/// side depends on such members, losses are judged only after this time.
const REVIVED_FOR: Duration = Duration::from_secs(6);
/// Losses are judged after this time in any case.
const MAX_UNJUDGED: Duration = Duration::from_secs(15);
/// When a cut ends, members come back one by one. Members that have not within this time of the last are really down.
const BACK_WITHIN: Duration = Duration::from_secs(10);
/// Interval of the checks for members that are down without an alert.
const CHECK_EVERY: Duration = Duration::from_secs(10);
/// Such a member is announced after this time. It is longer than the usual announcement takes, and than pauses of gossip.
const UNREPORTED_FOR: Duration = Duration::from_secs(40);

/// Members with their epochs.
pub type Epochs = BTreeMap<NodeId, Epoch>;

/// What a node makes of the members that it has lost.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// Each is a failure by itself.
    Single,
    /// They are so many that they [page together](Losses::together).
    Together,
    /// This node is on the smaller side, and misses these members.
    SmallerSide(Epochs),
}

/// The recent losses of one node.
#[derive(Debug, Default)]
pub struct Losses {
    up: Epochs,
    suspects: BTreeSet<NodeId>,
    /// The members that are up, and when each has last turned from suspect to alive, if that was lately.
    revived: BTreeMap<NodeId, Duration>,
    /// The members that were lost by the latest cause, and are still down.
    lost: Epochs,
    lost_at: Duration,
    /// While there are losses without a verdict: the time of the first of them, and of the last change.
    unjudged: Option<(Duration, Duration)>,
    /// The members that are down, and were lost together with many others.
    together: BTreeSet<NodeId>,
}

impl Losses {
    /// Takes the lasting members; call it at each change.
    pub fn on_members(&mut self, view: &[ObservedMember], now: Duration) {
        let before = std::mem::replace(&mut self.up, up(view));
        self.follow_suspects(view, now);
        let down = view.iter().filter(|member| member.state == Liveness::Down);
        let down: Epochs = down.map(|member| (member.node.clone(), member.epoch)).collect();
        self.together.retain(|node| down.contains_key(node));
        let has_shrunk = self.lost.extract_if(.., |node, _| !down.contains_key(node)).count() > 0;
        let mut new = down;
        new.retain(|node, _| before.contains_key(node));
        if !new.is_empty() {
            if self.unjudged.is_none() && now >= self.lost_at + TOGETHER_WITHIN {
                self.lost.clear();
            }
            self.lost_at = now;
            self.lost.append(&mut new);
            self.unjudged = Some((self.unjudged.map_or(now, |(first, _)| first), now));
        } else if has_shrunk && let Some((_, changed_at)) = &mut self.unjudged {
            *changed_at = now;
        }
    }

    fn follow_suspects(&mut self, view: &[ObservedMember], now: Duration) {
        let suspects = view.iter().filter(|member| member.state == Liveness::Suspect);
        let before = std::mem::replace(&mut self.suspects, suspects.map(|member| member.node.clone()).collect());
        let revived = before.difference(&self.suspects);
        self.revived.extend(revived.map(|node| (node.clone(), now)));
        (self.revived).retain(|node, at| self.up.contains_key(node) && now < *at + REVIVED_FOR);
    }

    /// Begins the wait for the verdict again, because this node doubts itself.
    pub fn start_over(&mut self, now: Duration) {
        self.unjudged = self.unjudged.map(|_| (now, now));
    }

    /// When the next verdict is due. No failure is to be announced before.
    pub fn verdict_at(&self) -> Option<Duration> {
        let (first_at, changed_at) = self.unjudged?;
        let wait = if self.suspects.is_empty() {
            SETTLED_AFTER.0
        } else {
            SETTLED_AFTER.1
        };
        let is_smaller_without = |members: usize| self.up.len() - members < self.lost.len() + members;
        let decides_side = is_smaller_without(self.revived.len()) && !is_smaller_without(0);
        let revived_at = self.revived.values().max().filter(|_| decides_side);
        let proven_at = revived_at.map_or(Duration::ZERO, |at| *at + REVIVED_FOR);
        Some((changed_at + wait).max(proven_at).min(first_at + MAX_UNJUDGED))
    }

    /// Returns the verdict if it is due.
    pub fn judge(&mut self, now: Duration) -> Option<Verdict> {
        self.verdict_at().filter(|at| *at <= now)?;
        self.unjudged = None;
        // A side of ephemeral nodes alone is smaller than a single member.
        Some(if self.up.len() < self.lost.len() {
            Verdict::SmallerSide(self.lost.clone())
        } else if self.lost.len() > MAX_SINGLE {
            self.together.extend(self.lost.keys().cloned());
            Verdict::Together
        } else {
            Verdict::Single
        })
    }

    /// Takes members that have turned out to be down after a cut has ended.
    pub fn on_left_over(&mut self, members: &Epochs) {
        if members.len() > MAX_SINGLE {
            self.together.extend(members.keys().cloned());
        }
    }

    /// The members whose failures page together.
    pub fn together(&self) -> &BTreeSet<NodeId> {
        &self.together
    }
}

/// The members that a node on the smaller side misses. Only its own subscribers know of that.
#[derive(Debug, Default)]
pub struct Missed {
    members: Epochs,
    is_smaller_side: bool,
    /// When a member has last come back, or the side has stopped being the smaller one.
    changed_at: Duration,
}

impl Missed {
    /// Records that this node is on the smaller side. Returns the members that it did not miss before.
    pub fn add(&mut self, mut members: Epochs) -> Epochs {
        members.retain(|node, _| !self.members.contains_key(node));
        self.members.extend(members.clone());
        self.is_smaller_side = true;
        members
    }

    /// Takes the lasting members, and whether a member is still known as down. Returns the members that are back.
    pub fn update(&mut self, view: &[ObservedMember], is_down: impl Fn(&NodeId) -> bool, now: Duration) -> Epochs {
        let mut back = up(view);
        let living = back.len();
        back.retain(|node, _| self.members.remove(node).is_some());
        let missed = self.members.keys().filter(|node| is_down(node)).count();
        let has_ended = self.is_smaller_side && living >= missed.max(1);
        self.is_smaller_side &= !has_ended;
        if has_ended || !back.is_empty() {
            self.changed_at = now;
        }
        back
    }

    /// Some time after the end of a cut, returns the members that are still down. They are to be announced to all.
    pub fn take_left_over(&mut self, is_down: impl Fn(&NodeId) -> bool, now: Duration) -> Epochs {
        if self.is_smaller_side || now < self.changed_at + BACK_WITHIN {
            return Epochs::new();
        }
        let mut left_over = std::mem::take(&mut self.members);
        left_over.retain(|node, _| is_down(node));
        left_over
    }

    /// Whether this node is on the smaller side.
    pub fn is_smaller_side(&self) -> bool {
        self.is_smaller_side
    }

    /// The members that are missed.
    pub fn members(&self) -> &Epochs {
        &self.members
    }
}

/// The members that are down, and have no alert.
#[derive(Debug, Default)]
pub struct Unreported {
    since: BTreeMap<NodeId, Duration>,
    checked_at: Duration,
}

impl Unreported {
    /// Whether the next check is due.
    pub fn is_due(&self, now: Duration) -> bool {
        now >= self.checked_at + CHECK_EVERY
    }

    /// Takes all such members. Returns those that have just become overdue.
    pub fn on_check(&mut self, mut members: Epochs, now: Duration) -> Epochs {
        let checked_at = std::mem::replace(&mut self.checked_at, now);
        self.since.retain(|member, _| members.contains_key(member));
        members.retain(|member, _| {
            let due_at = *self.since.entry(member.clone()).or_insert(now) + UNREPORTED_FOR;
            checked_at < due_at && due_at <= now
        });
        members
    }
}

fn up(view: &[ObservedMember]) -> Epochs {
    let up = view.iter().filter(|member| member.state != Liveness::Down);
    up.map(|member| (member.node.clone(), member.epoch)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// A member for each character: `.` is alive, `?` suspect and `!` down.
    fn view(states: &str) -> Vec<ObservedMember> {
        let member = |(number, state)| ObservedMember {
            node: NodeId::new(&format!("n{number}")).unwrap(),
            epoch: Epoch(1),
            state: match state {
                '.' => Liveness::Alive,
                '?' => Liveness::Suspect,
                _ => Liveness::Down,
            },
        };
        states.chars().enumerate().map(member).collect()
    }

    /// The verdicts with their seconds, for a view in each second. The last view stays.
    fn verdicts(views: &str) -> String {
        let (mut losses, views) = (Losses::default(), Vec::from_iter(views.split(' ')));
        let verdicts = (0..40).filter_map(|second| {
            losses.on_members(&view(views[second.min(views.len() - 1)]), SECOND * second as u32);
            Some(match losses.judge(SECOND * second as u32)? {
                Verdict::Single => format!("{second}: single"),
                Verdict::Together => format!("{second}: {} together", losses.together().len()),
                Verdict::SmallerSide(missed) => format!("{second}: misses {}", missed.len()),
            })
        });
        verdicts.collect::<Vec<_>>().join(", ")
    }

    #[test]
    fn the_verdict_depends_on_the_members_that_were_alive_just_before() {
        for (views, expected) in [
            (".. .!", "2: single"),
            ("... .!!", "2: misses 2"),
            (".... ..!!", "2: single"),
            ("..... ..!!!", "2: misses 3"),
            (". !", "2: misses 1"),
            ("..!!! .!!!!", "2: single"),
            ("............ .......!!!!!", "2: single"),
            ("............ ......!!!!!!", "2: 6 together"),
            ("... ..! ..! ..! ..! ..! .!!", "2: single, 7: single"),
            ("... ..! ..! ..! .!!", "2: single, 5: misses 2"),
        ] {
            assert_eq!(verdicts(views), expected, "{views}");
        }
    }

    #[test]
    fn the_verdict_waits_for_a_revived_suspect_only_if_the_side_depends_on_it() {
        let late_heartbeat = "...... ..???? ..!!!. ..!!!. ..!!!. ..!!!? ..!!!!";
        assert_eq!(verdicts(late_heartbeat), "7: misses 4");
        assert_eq!(verdicts("...... ..???? ..!!!."), "8: single");
        assert_eq!(verdicts("...... ....?? ....!."), "3: single");
    }

    #[test]
    fn the_verdict_waits_while_members_are_suspect_go_or_come_back() {
        assert_eq!(verdicts(".... .??! .??! .?!! .!!!"), "5: misses 3");
        assert_eq!(verdicts(".... ..?!"), "4: single");
        assert_eq!(verdicts(".... .!!! ..!! ...!"), "4: single");
        let flapping = ["...!", "..!!"].repeat(10).join(" ");
        assert!(verdicts(&format!(".... {flapping}")).starts_with("16: single"));
    }

    #[test]
    fn members_that_stay_away_after_a_cut_are_left_over_unless_they_are_forgotten() {
        let mut missed = Missed::default();
        let mut lost = up(&view("....."));
        lost.pop_first();
        assert_eq!(missed.add(lost.clone()).len(), 4);
        assert!(missed.add(lost).is_empty());
        assert_eq!(missed.update(&view("..!!!"), |_| true, SECOND).len(), 1);
        assert!(missed.is_smaller_side() && missed.take_left_over(|_| true, SECOND * 99).is_empty());
        let is_down = |node: &NodeId| node.as_str() != "n4";
        missed.update(&view("..!!"), is_down, SECOND * 100);
        assert!(!missed.is_smaller_side() && missed.take_left_over(is_down, SECOND * 109).is_empty());
        assert_eq!(missed.take_left_over(is_down, SECOND * 110).len(), 2);
        assert!(missed.members().is_empty());
    }
}
