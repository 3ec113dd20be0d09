//! The carriers whose loss explains that of other members.

use std::collections::BTreeSet;

use bellwether_message::NodeId;
use bellwether_protocol::life::{Life, MemberLife};
use bellwether_protocol::member::{Member, MemberState};

use crate::shared::Mesh;

impl Mesh {
    /// The carriers that were the last to lead to these members, and may be among them. Empty if any of those carriers is alive,
    /// or a member needed none. Carriers that are forgotten are left out.
    pub fn lost_carriers_of<'a>(&self, members: impl IntoIterator<Item = &'a NodeId>) -> Vec<MemberLife> {
        let shared = &self.shared;
        let carried = self.carried();
        let mut carriers = BTreeSet::<NodeId>::new();
        for member in members {
            // Links are not remembered over a restart, nor for longer than their members are listed.
            let remembered = || {
                let is_listed = shared.members.any(|row| row.node == *member);
                shared
                    .lives
                    .carriers_of(&shared.own.node)
                    .filter(|_| !is_listed)
                    .map(Vec::from_iter)
            };
            match carried.get(member).cloned().or_else(remembered) {
                Some(last) => carriers.extend(last),
                None => return Vec::new(),
            }
        }
        let is_alive =
            |row: &Member| carriers.contains(&row.node) && matches!(row.state, MemberState::Own | MemberState::Alive);
        if carriers.is_empty() || shared.members.any(is_alive) {
            return Vec::new();
        }
        let mut lost = self.lives();
        lost.retain(|carrier| carriers.contains(&carrier.node) && carrier.life != Life::Forgotten);
        lost
    }
}
