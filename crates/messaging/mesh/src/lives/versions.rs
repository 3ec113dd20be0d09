//! The versions that members have run last, for their notices.

use bellwether_message::{Epoch, NodeId};
use bellwether_protocol::known_members::KnownMember;

use crate::shared::Mesh;

impl Mesh {
    /// The version of an epoch, from the list of members, its notice, the roll of its zone, or the remembered members.
    pub fn version_of(&self, node: &NodeId, epoch: Epoch) -> Option<String> {
        let shared = &self.shared;
        let of_known = |known: &KnownMember| {
            known
                .version
                .clone()
                .filter(|_| known.node == *node && known.epoch == epoch)
        };
        let listed = || {
            let members = shared.members.all();
            let member = members
                .iter()
                .find(|member| member.node == *node && member.epoch == epoch);
            member.map(|member| member.version.clone())
        };
        listed()
            .or_else(|| {
                shared
                    .lives
                    .notice_of(node)
                    .filter(|notice| notice.epoch == epoch)?
                    .version
            })
            .or_else(|| {
                shared
                    .lives
                    .register
                    .read()
                    .rolls
                    .hosts
                    .get(node)
                    .and_then(|entry| of_known(&entry.host))
            })
            .or_else(|| shared.members.remembered().members().iter().find_map(of_known))
    }
}
