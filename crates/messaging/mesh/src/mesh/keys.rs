//! The keyring of a running node, and the keys that members have reported.
//!
//! A keyring is replaced as a whole. First comes the identity for new connections, then the keyring that existing
//! connections and streams are checked against, then the key that signs. Connections whose keys remain in the keyring
//! stay up.

use std::sync::Arc;

use bellwether_message::{KeyId, KeyRing, NodeId};
use bellwether_protocol::member::MemberState;
use tokio::sync::watch;

use crate::members::away::state_in;
use crate::network::identity::{Identity, IdentityError};
use crate::shared::Mesh;
use crate::zones::in_other_zone;

/// The keys of another member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberKeys {
    /// Node id of the member.
    pub node: NodeId,
    /// Liveness of the member, as far as this node knows.
    pub state: MemberState,
    /// Ids of its keys, the signing key first, as reported on its link; `None` while that is not up.
    pub keys: Option<Vec<KeyId>>,
}

impl Mesh {
    /// Replaces the keyring, and returns the previous one. From now on the first key of `keyring` signs and certifies
    /// this node, and all its keys verify.
    ///
    /// Links whose peer has authenticated with a key that is no longer there are closed and dialed again. All other
    /// links stay up: their streams continue under the new signing key, and nothing is lost or sent twice. The key of
    /// stateless resets stays the same until the node is restarted.
    ///
    /// # Errors
    /// [`IdentityError`]; nothing has changed.
    pub fn replace_keyring(&self, keyring: Arc<KeyRing>) -> Result<Arc<KeyRing>, IdentityError> {
        let shared = &self.shared;
        let _one_at_a_time = shared.replacing_keyring.lock();
        let identity = Identity::new(
            &keyring,
            &shared.own.node,
            &shared.cluster,
            (self.zone(), shared.lives.own_domain()),
            shared.features,
        )?;
        shared.endpoints.replace_identity(identity);
        let before = shared.keyring.send_replace(keyring.clone());
        shared.broker.replace_keyring(&keyring);
        Ok(before)
    }

    /// The keyring, as a receiver that is notified when it is replaced.
    pub fn watch_keyring(&self) -> watch::Receiver<Arc<KeyRing>> {
        self.shared.keyring.subscribe()
    }

    /// The keys of the other members, sorted by node id. An absent member counts as down, and its keys are unknown.
    pub fn member_keys(&self) -> Vec<MemberKeys> {
        let keys = |node: &NodeId| match in_other_zone(&self.shared, node) {
            Some(other) => Some(other.keys?.into_iter().map(KeyId).collect()),
            None => self.shared.sources.of(node)?.carrier.keys.lock().clone(),
        };
        let members = self.members();
        let of_member = self.others().into_iter().map(|node| MemberKeys {
            keys: keys(&node),
            state: state_in(&members, &node).unwrap_or(MemberState::Down),
            node,
        });
        of_member.collect()
    }
}
