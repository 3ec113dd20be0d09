//! Lists the members for all watchers of a gateway or a bus, and keeps a cut of this node from looking like the loss of the others.
//!
//! A node that is cut off finds the members down one after the other, and knows that it is cut off only after the last. So a
//! loss is passed on only once another member has answered.

mod newest;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bellwether_mesh::{CLOCK, Mesh, NoAnswer, Raw};
use bellwether_message::views::member_list::{MemberList, WatchedMember};
use bellwether_message::views::roster::LifeState;
use rand::seq::IteratorRandom;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

pub use self::newest::Newest;
pub(crate) use self::newest::OnDemand;
use crate::hooks;
use crate::node::Node;

/// Interval at which the members are listed while they are watched. Changes of tags wake nobody.
const LIST_EVERY: Duration = Duration::from_millis(400);
/// Members that are asked. They are drawn at random, since some may have failed together with the lost member.
const PROBED: usize = 8;
/// Time in which the tags of the hosts arrive, after a cut or the first join.
const TAGS_WITHIN: Duration = Duration::from_secs(1);
/// Time in which the members that run are linked again, after the first of them. Dials leave pauses of up to four seconds.
const RELINKED_WITHIN: Duration = Duration::from_secs(5);

/// Runs one task that lists the members, as long as it has a watcher.
pub struct MemberLists(OnDemand<MemberList>);

impl MemberLists {
    pub fn new(stop: CancellationToken) -> Self {
        Self(OnDemand::new(stop))
    }

    pub fn subscribe(&self, node: &Node) -> Newest<MemberList> {
        self.0.subscribe(|sender| follow(node.clone(), sender))
    }
}

async fn follow(node: Node, sender: watch::Sender<Option<Arc<MemberList>>>) {
    let mut ticks = node.internals().interval(LIST_EVERY);
    let mut trust = Trust::default();
    while !sender.is_closed() {
        ticks.tick().await;
        let seen = members_of(&node);
        let is_connected = match node.mesh() {
            None => true,
            Some(mesh) if mesh.is_leaving() => return,
            Some(mesh) if !mesh.has_joined() || mesh.is_cut_off() => false,
            Some(mesh) => !trust.needs_answer(&seen) || is_answered(&node, mesh, &seen).await,
        };
        let list = Some(Arc::new(trust.on_members(seen, is_connected, node.uptime())));
        if *sender.borrow() != list {
            sender.send_replace(list);
        }
    }
}

fn members_of(node: &Node) -> Vec<WatchedMember> {
    let member = |name, state, address, epoch| {
        let tags = hooks::tags_of(node, &name);
        WatchedMember::new(name, state, address, epoch, tags)
    };
    if node.mesh().is_none() {
        let own = node.members().into_iter();
        return Vec::from_iter(own.map(|own| member(own.node, LifeState::Alive, own.address, own.epoch)));
    }
    let lives = node.member_lives().into_iter().map(|life| {
        let state = LifeState::from_name(life.life.name()).unwrap_or(LifeState::Unknown);
        let mut member = member(life.node, state, life.address, life.epoch);
        (member.zone, member.ephemeral) = (life.zone.map(|zone| zone.to_string()), life.is_ephemeral);
        member
    });
    lives.collect()
}

/// Whether another member answers now, or none is expected to.
async fn is_answered(node: &Node, mesh: &Mesh, seen: &[WatchedMember]) -> bool {
    let others = seen.iter().filter(|member| member.runs() && member.node != *node.id());
    let others = others
        .map(|member| member.node.clone())
        .sample(&mut rand::rng(), PROBED);
    if others.is_empty() {
        return !mesh.is_cut_off();
    }
    // The cheapest question that the nodes of all zones answer. Only the arrival of the answer counts.
    let mut asked = mesh.ask_all(&CLOCK, others, &Raw::default());
    // A node that is starting refuses the question, which also shows that it is reached.
    asked.next().await.is_some() || asked.all().await.1.values().any(|why| *why == NoAnswer::Refused)
}

/// Decides which list the watchers get. Pure rules.
#[derive(Debug, Default)]
struct Trust {
    /// The last list that was passed on without `cut_off`.
    trusted: Option<Vec<WatchedMember>>,
    /// When the node was last found cut off, until its list is trusted again.
    cut_off_at: Option<Duration>,
}

impl Trust {
    /// Whether only an answer of another member shows that this node is connected.
    fn needs_answer(&self, seen: &[WatchedMember]) -> bool {
        self.cut_off_at.is_some() || self.has_losses(seen)
    }

    /// Whether a member is down or gone that ran in the trusted list. Without that list, any member may have run.
    fn has_losses(&self, seen: &[WatchedMember]) -> bool {
        let is_down = |member: &WatchedMember| member.state == LifeState::Down;
        let Some(trusted) = &self.trusted else {
            return seen.iter().any(is_down);
        };
        let kept = BTreeSet::from_iter(seen.iter().filter(|it| !is_down(it)).map(|it| &it.node));
        trusted.iter().any(|it| it.runs() && !kept.contains(&it.node))
    }

    fn on_members(&mut self, seen: Vec<WatchedMember>, is_connected: bool, now: Duration) -> MemberList {
        let settles_in = if self.has_losses(&seen) {
            RELINKED_WITHIN
        } else {
            TAGS_WITHIN
        };
        self.cut_off_at = match is_connected {
            true => self.cut_off_at.filter(|at| now < *at + settles_in),
            false => Some(now),
        };
        let cut_off = self.cut_off_at.is_some();
        if !cut_off {
            self.trusted = Some(seen.clone());
        }
        MemberList::new(self.trusted.clone().unwrap_or(seen), cut_off)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The members `a`, `b` and so on: alive for each `+`, and down for each `-`.
    fn members(states: &str) -> Vec<WatchedMember> {
        let member = |(state, node)| {
            let state = if state == '+' { "alive" } else { "down" };
            json!({"node": node, "state": state, "address": "", "epoch": 1, "ephemeral": false, "tags": {}})
        };
        serde_json::from_value(states.chars().zip('a'..).map(member).collect()).unwrap()
    }

    /// Each step is a second: what the node sees, whether a member would answer, and what watchers get, with `!` for `cut_off`.
    fn check(steps: &[(&str, bool, &str)]) {
        let mut trust = Trust::default();
        for (second, (seen, answers, expected)) in (0..).zip(steps) {
            let is_connected = *answers || !trust.needs_answer(&members(seen));
            let list = trust.on_members(members(seen), is_connected, Duration::from_secs(second));
            let expected = (members(expected.trim_end_matches('!')), expected.ends_with('!'));
            assert_eq!((list.members, list.cut_off), expected, "second {second}");
        }
    }

    #[test]
    fn a_loss_is_passed_on_at_once_if_another_member_answers() {
        check(&[("+++", true, "+++"), ("+-+", true, "+-+"), ("+-", true, "+-")]);
    }

    #[test]
    fn the_list_stays_while_members_go_down_and_return_one_by_one_in_a_cut() {
        check(&[
            ("+++", true, "+++"),
            ("+-+", false, "+++!"),
            ("+--", false, "+++!"),
            ("+", false, "+++!"),
            ("++-", true, "+++!"),
            ("+++", true, "+++"),
        ]);
    }

    #[test]
    fn a_member_that_does_not_return_after_a_cut_is_down() {
        let mut steps = vec![("+++", true, "+++"), ("+--", false, "+++!")];
        steps.extend([("++-", true, "+++!"); 4]);
        steps.push(("++-", true, "++-"));
        check(&steps);
    }

    #[test]
    fn a_first_list_is_not_trusted_in_a_cut() {
        check(&[("+-+", false, "+-+!"), ("++-", true, "++-!"), ("+++", true, "+++")]);
    }
}
