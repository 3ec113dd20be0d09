//! Nodes that do not answer a replay. The subscription goes live without them, and their messages follow as soon as they
//! are back.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::GapCause;
use bellwether_message::{NodeId, Source};
use bellwether_protocol::replay::ReplayStart;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until};

use super::lost_epochs::Owed;
use super::positions::Start;
use super::round::Sink;
use super::{Item, ReplayTask, Unsubscribed};
use crate::lives::Fate;
use crate::mesh::Availability;

/// Time for which a node is awaited that does not belong to the mesh. A member is awaited until it is forgotten.
const AWAITED_FOR: Duration = Duration::from_secs(5 * 60);
/// Time for which a node is asked whose new messages arrive, and are held back until the earlier ones are replayed. Then
/// these count as missing.
const ASKED_FOR: Duration = Duration::from_secs(15);
/// Time after which a node is asked again.
const ASK_AGAIN_AFTER: Duration = Duration::from_secs(1);

/// A silent node while it is awaited.
#[derive(Debug, Default)]
struct Awaited {
    /// Since when it is not a member.
    unknown_since: Option<Instant>,
    /// Since when its new messages arrive.
    arriving_since: Option<Instant>,
    asked_at: Option<Instant>,
}

/// The next step for a silent node.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    /// Ask it. If it `is_last`, the messages that are still missing afterwards are given up.
    Ask { is_last: bool },
    /// Check again at this time; `None`: when the members or their links change.
    Wait(Option<Instant>),
}

impl Awaited {
    fn next_step(&mut self, availability: Availability, now: Instant) -> Step {
        if availability != Availability::Unknown {
            self.unknown_since = None;
        }
        match availability {
            Availability::Unknown => {
                let until = *self.unknown_since.get_or_insert(now) + AWAITED_FOR;
                match now >= until {
                    true => Step::Ask { is_last: true },
                    false => Step::Wait(Some(until)),
                }
            }
            Availability::Away => {
                self.arriving_since = None;
                Step::Wait(None)
            }
            Availability::Arriving { is_linked } => {
                let until = *self.arriving_since.get_or_insert(now) + ASKED_FOR;
                let ask_at = self.asked_at.filter(|_| is_linked).map(|at| at + ASK_AGAIN_AFTER);
                if now >= until || is_linked && ask_at.is_none_or(|at| now >= at) {
                    self.asked_at = Some(now);
                    return Step::Ask { is_last: now >= until };
                }
                Step::Wait(Some(ask_at.unwrap_or(until).min(until)))
            }
        }
    }
}

impl ReplayTask<'_> {
    /// Reads the messages of the silent nodes, of each as soon as it is back.
    pub(super) async fn read_silent_nodes(&mut self) -> Result<(), Unsubscribed> {
        let Some(mesh) = self.mesh else { return Ok(()) };
        let silent = std::mem::take(&mut self.silent).into_iter();
        let mut silent: BTreeMap<NodeId, Awaited> = silent.map(|node| (node, Awaited::default())).collect();
        let (mut members, mut confirmations) = (mesh.watch_members(), mesh.watch_confirmations());
        while !silent.is_empty() {
            members.borrow_and_update();
            confirmations.borrow_and_update();
            let mut check_at: Option<Instant> = None;
            let mut next = None;
            let absent = self
                .mesh_for_programs()
                .map(|mesh| mesh.absentees(silent.keys().cloned()));
            let absent = absent.into_iter().flatten();
            let fates: BTreeMap<NodeId, Fate> = absent.map(|absent| (absent.source.node, absent.fate)).collect();
            for (node, awaited) in &mut silent {
                let step = match (mesh.availability(node, self.instance, &self.patterns), fates.get(node)) {
                    (Availability::Unknown, Some(Fate::Forgotten(_))) => Step::Ask { is_last: true },
                    (_, Some(fate)) if fate.is_member() => awaited.next_step(Availability::Away, Instant::now()),
                    (availability, _) => awaited.next_step(availability, Instant::now()),
                };
                match step {
                    Step::Ask { is_last } => {
                        next = Some((node.clone(), is_last));
                        break;
                    }
                    Step::Wait(at) => check_at = check_at.into_iter().chain(at).min(),
                }
            }
            if let Some((node, is_last)) = next {
                if self.read_silent_node(&node, is_last).await? {
                    silent.remove(&node);
                }
                continue;
            }
            // Every new subscription brings confirmations, and a member may be absent for weeks.
            let is_any_back = silent.keys().any(|node| !fates.contains_key(node));
            tokio::select! {
                () = self.items.closed() => return Err(Unsubscribed),
                _ = members.changed() => {}
                _ = confirmations.changed(), if is_any_back => {}
                () = sleep_until(check_at.unwrap_or_else(Instant::now)), if check_at.is_some() => {}
            }
        }
        Ok(())
    }

    /// Reads the missing messages of a silent node, while the subscription goes on with the messages of other nodes.
    /// Returns whether its live messages follow now.
    async fn read_silent_node(&mut self, node: &NodeId, is_last: bool) -> Result<bool, Unsubscribed> {
        (self.only, self.replayed, self.gives_up) = (Some(node.clone()), 0, false);
        self.unanswered.clear();
        self.history.unlisted.remove(node);
        self.account.untold.clear();
        self.catch_up(Sink::Deliver).await?;
        if self.silent.remove(node) && !is_last {
            return Ok(false);
        }
        // From here on, live messages wait in their buffer.
        let (reply, paused) = oneshot::channel();
        self.items.send(Item::Pause(reply)).await.map_err(|_| Unsubscribed)?;
        let paused = paused.await.map_err(|_| Unsubscribed)?;
        self.gives_up = is_last;
        if is_last && self.current_sources().is_empty() {
            self.report_lost(node).await?;
        }
        self.go_live(paused).await?;
        Ok(!self.silent.remove(node))
    }

    /// Reports what is known to be missing of a node that has not come back.
    async fn report_lost(&mut self, node: &NodeId) -> Result<(), Unsubscribed> {
        match self.named.contains(node) {
            true => self.given_up.insert(node.clone()),
            false => self.incomplete.remove(node),
        };
        let mut owed = self.account.of(node).unwrap_or(Owed::Retained);
        if let Some(Start {
            epoch,
            at: ReplayStart::Seq(next),
        }) = self.positions.of_node(node)
        {
            let node = node.clone();
            let source = Arc::new(Source { node, epoch });
            let last = self.mesh.map_or(0, |mesh| mesh.last_seen(&source, self.instance));
            self.positions.set(&source, Start::after(&source, last.max(next - 1)));
            self.account.seen.push((source, next - 1));
            if owed == Owed::Retained || epoch < owed.epoch() {
                owed = Owed::From(epoch);
            }
        }
        let mut absent = self.mesh.into_iter().flat_map(|mesh| mesh.absentees([node.clone()]));
        match absent.find(|absent| absent.source.node == *node) {
            Some(absent) => self.report_last_epochs(&absent, owed, GapCause::Unreachable).await,
            None => {
                let epochs = self.owed_as_known_here(node, owed);
                self.report_epochs(node, epochs, GapCause::Unreachable).await
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const LINKED: Availability = Availability::Arriving { is_linked: true };
    const ONE_WAY: Availability = Availability::Arriving { is_linked: false };

    #[test]
    fn a_node_is_asked_once_it_is_back_and_again_until_its_new_messages_have_waited_long_enough() {
        let (mut awaited, back) = (Awaited::default(), Instant::now());
        assert_eq!(awaited.next_step(Availability::Away, back - SECOND), Step::Wait(None));
        assert_eq!(awaited.next_step(LINKED, back), Step::Ask { is_last: false });
        let again = back + ASK_AGAIN_AFTER;
        assert_eq!(awaited.next_step(LINKED, back + SECOND / 2), Step::Wait(Some(again)));
        assert_eq!(awaited.next_step(LINKED, again), Step::Ask { is_last: false });
        assert_eq!(awaited.next_step(LINKED, back + ASKED_FOR), Step::Ask { is_last: true });
        // It went away in between.
        assert_eq!(
            awaited.next_step(Availability::Away, back + ASKED_FOR),
            Step::Wait(None)
        );
        let later = back + 2 * ASKED_FOR;
        assert_eq!(awaited.next_step(LINKED, later), Step::Ask { is_last: false });
    }

    #[test]
    fn a_node_that_cannot_be_asked_or_does_not_come_back_is_given_up() {
        let (mut awaited, now) = (Awaited::default(), Instant::now());
        assert_eq!(awaited.next_step(ONE_WAY, now), Step::Wait(Some(now + ASKED_FOR)));
        assert_eq!(awaited.next_step(ONE_WAY, now + ASKED_FOR), Step::Ask { is_last: true });
        let mut awaited = Awaited::default();
        let until = now + AWAITED_FOR;
        assert_eq!(awaited.next_step(Availability::Unknown, now), Step::Wait(Some(until)));
        assert_eq!(
            awaited.next_step(Availability::Unknown, until),
            Step::Ask { is_last: true }
        );
    }
}
