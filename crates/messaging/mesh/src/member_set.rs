//! Sets of members, such as those that are up. A dozen tasks ask for them each second, so they are listed only after a change.

use std::collections::BTreeSet;
use std::sync::Arc;

use bellwether_lock::Mutex;
use bellwether_message::{Epoch, NodeId};
use bellwether_protocol::member::{Member, MemberState};
use tokio::sync::watch;

/// Members with their epochs. Cheap to clone.
pub type MemberSet = Arc<BTreeSet<(NodeId, Epoch)>>;

/// The members that meet a condition.
pub(crate) struct CachedMembers {
    is_meant: fn(&Member) -> bool,
    listed: Mutex<Option<(watch::Receiver<Vec<Member>>, MemberSet)>>,
}

impl CachedMembers {
    pub(crate) fn living() -> Self {
        Self::new(|member| member.state != MemberState::Down)
    }

    /// The other members that are alive, and to which a link is up.
    pub(crate) fn linked() -> Self {
        Self::new(|member| member.state == MemberState::Alive && member.outbound)
    }

    /// The [linked](Self::linked) members that have no link to this node.
    pub(crate) fn linked_one_way() -> Self {
        Self::new(|member| member.state == MemberState::Alive && member.outbound && !member.inbound)
    }

    fn new(is_meant: fn(&Member) -> bool) -> Self {
        let listed = Mutex::default();
        Self { is_meant, listed }
    }

    /// `view` must be the same in each call.
    pub(crate) fn of(&self, view: &watch::Sender<Vec<Member>>) -> MemberSet {
        if let Some((seen, members)) = &*self.listed.lock()
            && matches!(seen.has_changed(), Ok(false))
        {
            return members.clone();
        }
        let mut seen = view.subscribe();
        let members = self.select(&seen.borrow_and_update());
        *self.listed.lock() = Some((seen, members.clone()));
        members
    }

    pub(crate) fn select(&self, members: &[Member]) -> MemberSet {
        let meant = members.iter().filter(|member| (self.is_meant)(member));
        Arc::new(meant.map(|member| (member.node.clone(), member.epoch)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_listed_again_after_each_change_and_only_then() {
        let (view, living, linked) = (
            watch::Sender::default(),
            CachedMembers::living(),
            CachedMembers::linked(),
        );
        for (state, outbound, counts) in [
            (MemberState::Alive, false, (1, 0)),
            (MemberState::Alive, true, (1, 1)),
            (MemberState::Suspect, true, (1, 0)),
            (MemberState::Down, false, (0, 0)),
        ] {
            view.send_replace(vec![Member {
                node: NodeId::new("b").unwrap(),
                epoch: Epoch(1),
                address: ([192, 0, 2, 1], 7400).into(),
                state,
                inbound: true,
                outbound,
                version: String::new(),
            }]);
            assert_eq!((living.of(&view).len(), linked.of(&view).len()), counts, "{state:?}");
            assert!(Arc::ptr_eq(&living.of(&view), &living.of(&view)));
        }
    }
}
