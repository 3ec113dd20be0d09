//! The sets of members for which tasks ask each second.

use bellwether_protocol::member::Member;

use super::Members;
use crate::member_set::{CachedMembers, MemberSet};

/// Which members are meant.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Listed {
    /// Those that are not down.
    Living,
    /// See [`CachedMembers::linked`].
    Linked,
    /// See [`CachedMembers::linked_one_way`].
    LinkedOneWay,
}

impl Members {
    /// The members of all zones that are meant. They are listed anew only after a change.
    pub(crate) fn listed(&self, which: Listed) -> MemberSet {
        self.cached(which).of(self.widest())
    }

    /// Those of some members that are meant.
    pub(crate) fn select(&self, which: Listed, members: &[Member]) -> MemberSet {
        self.cached(which).select(members)
    }

    fn cached(&self, which: Listed) -> &CachedMembers {
        match which {
            Listed::Living => &self.living,
            Listed::Linked => &self.linked,
            Listed::LinkedOneWay => &self.linked_one_way,
        }
    }
}
