//! Records changes of one node's view of the mesh.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bellwether::status::MemberState;
use bellwether::{Member, Node};
use bellwether_history::{Kind, NodeEpoch};
use bellwether_lock::Mutex;

use crate::record::Record;

/// How often the view is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Compares a node's membership view with the one polled before.
#[derive(Debug, Clone)]
pub struct Watcher {
    node: Node,
    node_epoch: NodeEpoch,
    record: Record,
    seen: Arc<Mutex<BTreeMap<String, Member>>>,
    /// Members that were away at some time since [`begin_stop`](Self::begin_stop).
    missed: Arc<Mutex<BTreeSet<String>>>,
    /// A node that stops closes its links itself.
    is_stopping: Arc<AtomicBool>,
}

impl Watcher {
    /// Creates a watcher that has not polled yet.
    pub fn new(node: &Node, node_epoch: &NodeEpoch, record: &Record) -> Self {
        Self {
            node: node.clone(),
            node_epoch: node_epoch.clone(),
            record: record.clone(),
            seen: Arc::default(),
            missed: Arc::default(),
            is_stopping: Arc::default(),
        }
    }

    /// Polls the view repeatedly. Never returns.
    pub async fn run(self) {
        loop {
            self.record_changes();
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Begins to collect the members that are away while the node stops.
    pub fn begin_stop(&self) {
        self.missed.lock().clear();
        self.record_changes();
        self.is_stopping.store(true, Ordering::Relaxed);
        let away = |member: &Member| member.state == MemberState::Down;
        let seen = self.seen.lock();
        let missed = seen
            .iter()
            .filter(|(_, member)| away(member))
            .map(|(name, _)| name.clone());
        self.missed.lock().extend(missed);
    }

    /// Members that were considered down, or were unknown, at some time since [`begin_stop`](Self::begin_stop).
    pub fn missed(&self) -> BTreeSet<String> {
        self.missed.lock().clone()
    }

    /// Records the changes since the last call.
    pub fn record_changes(&self) {
        let members = self.node.members();
        let mut seen = self.seen.lock();
        let mut changed = false;
        for member in members.iter().filter(|member| member.state != MemberState::Own) {
            let before = seen.insert(member.node.to_string(), member.clone());
            if member.state == MemberState::Down || before.is_none() {
                self.missed.lock().insert(member.node.to_string());
            }
            changed |= self.record_member(before.as_ref(), member);
        }
        let is_there = |name: &str| members.iter().any(|member| member.node.as_str() == name);
        let gone: Vec<String> = seen.keys().filter(|name| !is_there(name)).cloned().collect();
        for name in gone {
            let Some(member) = seen.remove(&name) else { continue };
            if member.state == MemberState::Down {
                self.record.reached("forgotten after five minutes down");
            } else {
                changed = true;
                self.record_member_event(&member, |member, member_epoch| Kind::MemberLeft {
                    member,
                    member_epoch,
                });
            }
        }
        if changed {
            let living = seen.values().filter(|member| member.state != MemberState::Down);
            let members = living.map(|member| member.node.as_str().into()).collect();
            self.record.node_event(&self.node_epoch, Kind::View { members });
        }
    }

    /// Records changes of one member. Returns true if the set of living members has changed.
    fn record_member(&self, before: Option<&Member>, member: &Member) -> bool {
        let is_down = member.state == MemberState::Down;
        let was_up = before.filter(|before| before.state != MemberState::Down);
        if let Some(before) = before {
            if before.epoch != member.epoch {
                self.record.reached("restart seen");
            } else if (before.inbound && !member.inbound || before.outbound && !member.outbound)
                && !is_down
                && !self.is_stopping.load(Ordering::Relaxed)
            {
                self.record.reached("link lost to a member that is not down");
            }
            if before.state == MemberState::Down && !is_down && before.epoch == member.epoch {
                self.record.reached("back after it was down");
            }
        }
        if member.state == MemberState::Suspect {
            self.record.reached("a member is suspect");
        }
        let has_changed = match is_down {
            true => was_up.is_some(),
            false => was_up.is_none_or(|before| before.epoch != member.epoch),
        };
        if has_changed {
            self.record_member_event(member, |member, member_epoch| match is_down {
                true => Kind::MemberDown { member, member_epoch },
                false => Kind::MemberUp { member, member_epoch },
            });
        }
        has_changed
    }

    fn record_member_event(&self, member: &Member, kind: impl FnOnce(Arc<str>, u64) -> Kind) {
        let kind = kind(member.node.as_str().into(), member.epoch.0);
        self.record.node_event(&self.node_epoch, kind);
    }
}
