//! The cluster keys of a running node: replaced without losing a message, and listed by id.

use std::sync::Arc;

use bellwether_config::Secrets;
#[doc(inline)]
pub use bellwether_mesh::IdentityError;
use bellwether_mesh::MemberState;
use bellwether_message::NodeId;
#[doc(inline)]
pub use bellwether_message::{KeyId, KeyIdError, KeyRing, SecretError};
use serde::Serialize;
use tokio::sync::watch;

use crate::internals::Internals;
use crate::node::Node;

/// The keys of this node and those that the other members have reported. Serialized, it is the response to `GET
/// /v1/keys`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Keys {
    /// Keys of this node, the signing one first; empty without a cluster secret.
    pub keys: Vec<KeyInfo>,
    /// The other members, by node id, including those that are down. A member that has stopped counts as down.
    pub members: Vec<MemberKeys>,
}

/// One key. Nodes with the same secret and cluster name derive the same id for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct KeyInfo {
    /// 16 hexadecimal digits; the secret cannot be computed from them.
    pub id: KeyId,
    /// Whether the node signs its messages with this key. Every key of the list verifies.
    pub signs: bool,
}

/// The keys of another member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct MemberKeys {
    /// The member's id.
    pub node: NodeId,
    /// The member's state as this node sees it.
    pub state: MemberState,
    /// Keys of the member, the signing one first; `None` while no link from it is up.
    pub keys: Option<Vec<KeyInfo>>,
}

/// The result of replacing a node's secrets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Rotation {
    /// The key that signs from now on.
    pub signing: KeyId,
    /// Keys that were added.
    pub added: Vec<KeyId>,
    /// Keys that were removed.
    pub removed: Vec<KeyId>,
    /// Living members whose reported keys do not include the signing one. They refuse this node, and it may refuse
    /// them.
    pub lacking: Vec<NodeId>,
}

/// # Keys
impl Node {
    /// Replaces the secrets of a running node without losing a message. The first one signs.
    ///
    /// From its return on, messages are signed with the first secret, all listed secrets verify, and any other is
    /// refused. Links whose peer has authenticated with a removed key are closed and dialed again; messages in transit
    /// on them are sent again. It blocks the
    /// calling thread for some milliseconds.
    ///
    /// To replace the secret of a whole mesh, go through all nodes three times: add the new secret after the old one,
    /// move the new one to the first place, remove the old one. Other members are not consulted: one that lacks the
    /// first key refuses this node, and is named in [`Rotation::lacking`].
    ///
    /// # Errors
    /// [`ReplaceSecretsError`]; the keys are unchanged.
    pub fn replace_secrets(&self, secrets: &Secrets) -> Result<Rotation, ReplaceSecretsError> {
        let mesh = self.mesh().ok_or(ReplaceSecretsError::NoMesh)?;
        let ring = Arc::new(KeyRing::new(self.cluster(), secrets.iter())?);
        let signing = ring.ids().next().ok_or(SecretError::Missing)?;
        let before = mesh.replace_keyring(ring.clone())?;
        let lacks = |keys: &[KeyId]| !keys.contains(&signing);
        let living = mesh.member_keys().into_iter();
        let living = living.filter(|member| member.state != MemberState::Down);
        let rotation = Rotation {
            signing,
            added: ring.ids().filter(|id| !before.contains(*id)).collect(),
            removed: before.ids().filter(|id| !ring.contains(*id)).collect(),
            lacking: living
                .filter(|member| member.keys.as_deref().is_some_and(lacks))
                .map(|member| member.node)
                .collect(),
        };
        rotation.log(before.ids().next() != Some(signing));
        Ok(rotation)
    }

    /// The keys of this node and of the other members, by id.
    pub fn keys(&self) -> Keys {
        let Some(mesh) = self.mesh() else {
            return Keys::default();
        };
        let members = mesh.member_keys().into_iter().map(|member| MemberKeys {
            node: member.node,
            state: member.state,
            keys: member.keys.map(infos),
        });
        Keys {
            keys: infos(mesh.watch_keyring().borrow().ids()),
            members: members.collect(),
        }
    }
}

impl Internals<'_> {
    /// Watches the keyring; the receiver is notified when the secrets are replaced. It is for listeners whose own keys
    /// derive from the cluster's. `None` without a cluster secret.
    pub fn watch_key_ring(self) -> Option<watch::Receiver<Arc<KeyRing>>> {
        self.node.mesh().map(bellwether_mesh::Mesh::watch_keyring)
    }
}

fn infos(ids: impl IntoIterator<Item = KeyId>) -> Vec<KeyInfo> {
    let infos = ids.into_iter().enumerate();
    infos.map(|(index, id)| KeyInfo { id, signs: index == 0 }).collect()
}

impl Rotation {
    fn log(&self, signing_key_changed: bool) {
        let Self {
            signing,
            added,
            removed,
            lacking,
        } = self;
        if signing_key_changed || !added.is_empty() || !removed.is_empty() {
            tracing::info!(%signing, ?added, ?removed, "cluster keys replaced");
        }
        if !lacking.is_empty() {
            tracing::warn!(%signing, members = ?lacking, "members without the signing key refuse this node: add the key there");
        }
    }
}

/// Why the secrets were not replaced. The keys are unchanged.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReplaceSecretsError {
    /// The node was started without a secret.
    #[error("this node was started without a secret, so it has no mesh: restart it with the secret")]
    NoMesh,
    /// The list of secrets is empty, or one of them is invalid.
    #[error("the cluster secret is not usable")]
    Secret(#[from] SecretError),
    /// No identity for the mesh could be derived from the first secret.
    #[error("cannot create the node's identity")]
    Identity(#[from] IdentityError),
}
