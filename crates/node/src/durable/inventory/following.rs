//! Keeps the shared inventory of this node current, and reports the inventories whose work is lost.
//!
//! An inventory is removed only after its alert, so another node takes over if the reporting node fails.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use bellwether_mesh::{Life, MemberLife, Mesh};
use bellwether_message::{Epoch, Instance, NodeId};
use bellwether_problems::Kind;

use super::rough::Rough;
use super::{Inventory, Item};
use crate::durable::kept::{Kept, KeptKind};
use crate::durable::uncaptured::Counted;
use crate::durable::work::{GroupName, Loss, raise_work_lost, report_crash};
use crate::node::Node;

const PERIOD: Duration = Duration::from_secs(1);
/// Number of nodes that count their work in one period. In a larger mesh, each counts less often.
const COUNTING_AT_ONCE: usize = 32;
/// Work that has ended stays in the inventory for a period for each member, and at least for this long.
const MIN_HOLD: Duration = Duration::from_secs(4);
/// A node that has just started may have outdated inventories, and may not know all work groups.
const KNOWS_MESH_AFTER: Duration = Duration::from_secs(10);
/// Time that a node leaves to each node before it to report a loss, the first of which is the node that was told to forget.
const TURN: Duration = Duration::from_secs(3);
/// A node that raises no alerts leaves a loss to other nodes for this long. Then it only logs the loss.
const LOGGED_AFTER: Duration = Duration::from_secs(600);
/// A node that nobody has to forget counts as gone for good after this time, when it also leaves the list of members.
const VANISHED_AFTER: Duration = Duration::from_secs(300);

struct Follower {
    node: Node,
    rough: Rough,
    /// Since when each other node with an inventory is gone.
    gone_since: BTreeMap<NodeId, Duration>,
    /// The inventories that this node has reported, and not yet removed.
    reported: BTreeSet<(NodeId, Epoch)>,
}

/// Reports what a crash of the previous epoch has cost. The result runs for as long as the node.
pub(crate) fn follow_inventories(node: Node) -> impl Future<Output = ()> {
    let mut follower = Follower {
        node,
        rough: Rough::default(),
        gone_since: BTreeMap::new(),
        reported: BTreeSet::new(),
    };
    let lost = follower.report_earlier_epochs();
    report_crash(&follower.node, lost);
    follower.run()
}

impl Follower {
    async fn run(mut self) {
        let (node, mut skipped) = (self.node.clone(), 0);
        let mut ticks = node.reporting().interval(PERIOD);
        let mut members = 1;
        loop {
            let is_due = tokio::select! {
                biased;
                _ = ticks.tick() => skipped >= members / COUNTING_AT_ONCE,
                () = node.inventories().is_outdated.notified() => true,
            };
            skipped = if is_due { 0 } else { skipped + 1 };
            node.inventories().store_soon();
            if !is_due {
                continue;
            }
            members = node.mesh().map_or(1, |mesh| mesh.watch_members().borrow().len());
            self.share_own(MIN_HOLD.max(PERIOD * members as u32));
            // A node that stops cannot raise alerts.
            if node.broker().refuses_publishes_in(Instance::System) {
                continue;
            }
            self.remove_reported();
            let lost = self.report_earlier_epochs();
            if !lost.is_empty() {
                report_crash(&node, lost);
            }
            if let Some(mesh) = node.mesh().filter(|_| node.uptime() >= KNOWS_MESH_AFTER) {
                self.report_gone(mesh);
            }
        }
    }

    fn share_own(&mut self, hold: Duration) {
        let node = &self.node;
        let exact = node.count_work(Counted::Waiting);
        let items = self.rough.update(exact, hold, node.uptime());
        let has_delayed = items
            .iter()
            .any(|item| item.kind == KeptKind::Delayed && item.in_memory > 0);
        node.inventories().lists_delayed.store(has_delayed, Ordering::Relaxed);
        node.inventories().share(&node.inventory(items, false));
    }

    /// Reports the work of epochs that had another data directory. Returns what other epochs have lost because their disk
    /// was broken.
    fn report_earlier_epochs(&mut self) -> Vec<Item> {
        let (node, broker, mut lost) = (&self.node, self.node.broker(), Vec::new());
        for mut inventory in node.inventories().of(node.id()) {
            let epoch = inventory.epoch;
            if epoch >= node.epoch() || !self.reported.insert((node.id().clone(), epoch)) || broker.has_continued(epoch)
            {
                continue;
            }
            let has_stopped = broker.earlier_ends(Instance::Events).any(|(ended, _)| ended == epoch);
            if !broker.earlier_epochs().any(|earlier| earlier == epoch) {
                inventory.items.retain(|item| !item.has_copies);
                raise_work_lost(node, Loss::NewDisk, &inventory);
            } else if inventory.has_unwritten || (!inventory.is_final && !has_stopped) {
                // An earlier release has noted better numbers for its jobs.
                let is_tallied = |item: &Item| item.is_of_group() && !node.groups_state().lost_in_crash().is_empty();
                inventory.items.retain(|item| item.in_memory > 0 && !is_tallied(item));
                lost.extend(
                    inventory
                        .items
                        .iter()
                        .map(|item| Item::new(item.kind, &item.name, item.in_memory)),
                );
            }
        }
        lost
    }

    /// Reports the work of the nodes that are gone for good, when this node has the turn.
    fn report_gone(&mut self, mesh: &Mesh) {
        let (node, before) = (&self.node, std::mem::take(&mut self.gone_since));
        let mut owners = node.inventories().owners();
        let lives = if owners.is_empty() { Vec::new() } else { mesh.lives() };
        let life_of = |name: &NodeId| Some(lives.get(lives.binary_search_by(|of| of.node.cmp(name)).ok()?)?.life);
        owners.retain(|owner| !life_of(owner).is_some_and(Life::runs));
        for owner in owners {
            let Some(last) = node.inventories().of(&owner).pop() else {
                continue;
            };
            let (loss, patience) = match life_of(&owner) {
                Some(Life::Forgotten) => (Loss::Forgotten, Duration::ZERO),
                _ if has_vanished(&last, mesh, &lives) => (Loss::Vanished, VANISHED_AFTER),
                _ => continue,
            };
            let since = before.get(&owner).copied().unwrap_or(node.uptime());
            if node.uptime() >= since + patience + turn(node, &lives) {
                for inventory in node.inventories_of_absent(&owner) {
                    if self.reported.insert((owner.clone(), inventory.epoch)) && !has_alert(node, &inventory) {
                        raise_work_lost(node, loss, &inventory);
                    }
                }
            }
            self.gone_since.insert(owner, since);
        }
    }

    fn remove_reported(&mut self) {
        let node = &self.node;
        self.reported.retain(|(owner, epoch)| {
            let mut known = node.inventories().of(owner).into_iter();
            let Some(inventory) = known.find(|inventory| inventory.epoch == *epoch) else {
                return false;
            };
            let waits = node.integration().enabled()
                && node
                    .reporting()
                    .keeper()
                    .is_waiting(Kind::WorkLost, &inventory.subject());
            if !waits {
                node.inventories().remove(inventory);
            }
            waits
        });
    }
}

/// Whether the absent node of an inventory is ephemeral or unknown, and this node can tell: it is in the same zone, and not on
/// the smaller side of a cut.
fn has_vanished(inventory: &Inventory, mesh: &Mesh, lives: &[MemberLife]) -> bool {
    let is_near = |member: &&MemberLife| member.zone.is_none() || member.zone.as_ref() == mesh.zone();
    let lasting = || lives.iter().filter(is_near).filter(|member| !member.is_ephemeral);
    let running = lasting().filter(|member| member.life.runs()).count();
    inventory.zone.as_ref() == mesh.zone()
        && !(running == 0 && mesh.is_cut_off())
        && lasting().filter(|member| member.life == Life::Down).count() <= running
        && (inventory.is_ephemeral || !mesh.absent_members().contains(&inventory.node))
}

/// How long this node leaves a report to other nodes.
fn turn(node: &Node, lives: &[MemberLife]) -> Duration {
    let up_to_own = lives
        .iter()
        .filter(|member| member.life.runs() && member.node <= *node.id());
    let turn = TURN * up_to_own.count() as u32;
    if node.integration().enabled() {
        turn
    } else {
        turn + LOGGED_AFTER
    }
}

fn has_alert(node: &Node, inventory: &Inventory) -> bool {
    let subject = inventory.subject();
    node.reporting()
        .keeper()
        .open(Kind::WorkLost)
        .iter()
        .any(|alert| alert.subject == subject)
}

impl Inventory {
    /// The subject of the alert about its loss. The same epoch may have reported a crash, in an alert of its own.
    pub(crate) fn subject(&self) -> String {
        format!("{}:{}:gone", self.node, self.epoch)
    }
}

impl Node {
    /// Raises the alert for the work of a member that this node has just forgotten, and returns that work.
    pub(crate) fn report_forgotten(&self, member: &NodeId) -> Vec<Kept> {
        let mut lost = Vec::new();
        for inventory in self.inventories_of_absent(member) {
            lost.extend(
                inventory
                    .items
                    .iter()
                    .map(|item| Kept::left_with(item, inventory.is_final)),
            );
            if !has_alert(self, &inventory) {
                raise_work_lost(self, Loss::Forgotten, &inventory);
            }
            // Otherwise the inventory stays for the next node whose turn it is.
            if self.integration().enabled()
                && !self
                    .reporting()
                    .keeper()
                    .is_waiting(Kind::WorkLost, &inventory.subject())
            {
                self.inventories().remove(inventory);
            }
        }
        lost
    }

    /// The inventories of an absent member, without the work groups that were deleted since.
    fn inventories_of_absent(&self, member: &NodeId) -> Vec<Inventory> {
        let is_deleted = |item: &Item| {
            let is_unknown = GroupName::new(&item.name).is_ok_and(|name| self.group(&name).is_none());
            item.is_of_group() && is_unknown && self.uptime() >= KNOWS_MESH_AFTER
        };
        let mut all = self.inventories().of(member);
        all.iter_mut()
            .for_each(|inventory| inventory.items.retain(|item| !is_deleted(item)));
        all
    }
}
