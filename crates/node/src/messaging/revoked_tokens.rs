//! Shares the ids of revoked tokens, so that a token on the list of one node is refused by all.
//!
//! Each id has one record, however many nodes list it. A node removes a record when its own list no longer has the id, and a node
//! whose list still has it sets it again. While no node lists a token, nothing is published or written.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bellwether_access::{Access, Revoked, TokenId};
use bellwether_mesh::records::agreement::{Part, SharedRecords, Summary};
use bellwether_mesh::records::listing::Listing;
use bellwether_mesh::records::register::{Record, Register};
use bellwether_mesh::{Mesh, RegisterState, StoredRegister};
use bellwether_message::{NodeId, Timestamp};
use bellwether_store::states::StateFolder;
use serde_json::Value;
use tokio_util::sync::CancellationToken;

use crate::internals::Internals;
use crate::node::Node;

/// Beginning of the key of a record. The id of the token follows.
const KEY: &str = "revoked/";
/// Maximum number of shared ids. Further ones are refused only by the nodes that list them.
const MAX_SHARED: usize = 100_000;
/// More changes at once would crowd out other messages of `system`. Nodes find them by comparing their records.
const MAX_PUBLISHED: usize = 1_000;

#[derive(Debug, Default)]
struct State(Register);

impl RegisterState for State {
    const JOURNAL: &'static str = "revoked";
    const LIST: &'static str = "revoked";

    fn register(&self) -> &Register {
        &self.0
    }

    fn register_mut(&mut self) -> &mut Register {
        &mut self.0
    }
}

impl State {
    /// The revoked tokens, each with the node that has shared it.
    fn ids(&self) -> impl Iterator<Item = (TokenId, &NodeId)> {
        let present = self.0.records().filter(|record| record.value.is_some());
        present.filter_map(|record| Some((record.key.strip_prefix(KEY)?.parse().ok()?, &record.node)))
    }

    /// Brings the records in step with the list of the node `own`, which was `before` at the last call. Returns the changed ones.
    fn follow_list(&mut self, before: &Revoked, listed: &Revoked, own: &NodeId, now: Timestamp) -> Vec<Record> {
        let is_withdrawn = |(id, by): &(TokenId, &NodeId)| !listed.contains(id) && (*by == own || before.contains(id));
        let withdrawn = Vec::from_iter(self.ids().filter(is_withdrawn).map(|(id, _)| (id, None)));
        let shared = Revoked::from_iter(self.ids().map(|(id, _)| id));
        let room = (MAX_SHARED + withdrawn.len()).saturating_sub(shared.len());
        let added = listed.iter().filter(|id| !shared.contains(id)).take(room);
        let changes = withdrawn
            .into_iter()
            .chain(added.map(|id| (id, Some(Value::Bool(true)))));
        let records = changes.filter_map(|(id, value)| self.0.set(&format!("{KEY}{id}"), value, own, now));
        records.collect()
    }
}

struct Sharing {
    register: Arc<StoredRegister<State>>,
    /// Whether another node has published about revoked tokens.
    is_used: AtomicBool,
}

impl SharedRecords for Sharing {
    const TOPIC: &'static str = "$bw:revoked";
    const EVENT: &'static str = "revoked_tokens_known";

    fn summary(&self) -> Summary {
        self.register.summary()
    }

    fn list(&self, listing: &mut Listing<'_>) {
        self.register.list(listing);
    }

    fn learn_part(&self, part: &mut Part) {
        self.is_used.store(true, Ordering::Relaxed);
        if self.register.write().learn(part.take(State::LIST)) {
            self.register.notify();
        }
    }

    fn is_used(&self) -> bool {
        self.is_used.load(Ordering::Relaxed) || !self.register.read().0.is_empty()
    }
}

impl Sharing {
    /// Shares the changes of this node's list, and has the tokens of all lists refused.
    fn exchange(&self, node: &Node, access: &Access, before: &Revoked, listed: &Revoked) {
        let now = node.broker().timestamp();
        let changed = self.register.write().follow_list(before, listed, node.id(), now);
        let shared = Revoked::from_iter(self.register.read().ids().map(|(id, _)| id));
        let unshared = listed.iter().filter(|id| !shared.contains(id)).count();
        if unshared > 0 && before != listed {
            tracing::error!(
                tokens = unshared,
                "more than {MAX_SHARED} tokens are revoked, so other nodes do not learn of these: take expired tokens off the lists"
            );
        }
        access.set_revoked_elsewhere(shared);
        if changed.is_empty() {
            return;
        }
        self.register.notify();
        if let Some(mesh) = node.mesh().filter(|_| changed.len() <= MAX_PUBLISHED) {
            mesh.publish_changed(self, State::LIST, changed);
        }
    }

    async fn follow(&self, node: &Node, access: &Access) {
        let mut records = self.register.changes();
        let mut lists = access.watch_revoked();
        let mut before = Arc::default();
        loop {
            let listed = lists.borrow_and_update().clone();
            self.exchange(node, access, &before, &listed);
            before = listed;
            // `self` and `access` have the senders.
            tokio::select! {
                _ = records.changed() => {}
                _ = lists.changed() => {}
            }
        }
    }

    async fn run(&self, node: &Node, mesh: &Mesh, access: &Access) {
        let never = CancellationToken::new();
        tokio::join!(
            self.follow(node, access),
            mesh.share(self),
            self.register.keep_stored(&never)
        );
    }
}

impl Internals<'_> {
    /// Has `access` refuse the tokens that other nodes were known to have revoked. Blocks. The future shares the list of `access`,
    /// follows those of the other nodes, and never ends.
    pub fn share_revoked_tokens(self, access: Access) -> impl Future<Output = ()> + Send + use<> {
        let node = self.node.clone();
        let folder = StateFolder::revoked_tokens(node.data_dir());
        let register = StoredRegister::new(State::default(), self.disk().clone(), folder);
        if let Err(err) = register.load_if_there() {
            tracing::warn!(%err, "cannot read which tokens other nodes have revoked: they are accepted until a node tells this one");
        }
        let sharing = Sharing {
            register,
            is_used: AtomicBool::new(false),
        };
        let listed = access.watch_revoked().borrow().clone();
        if node.mesh().is_some() {
            sharing.exchange(&node, &access, &listed, &listed);
        }
        async move {
            match node.mesh() {
                Some(mesh) => sharing.run(&node, mesh, &access).await,
                None => pending().await,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(numbers: impl IntoIterator<Item = usize>) -> Revoked {
        let ids = numbers
            .into_iter()
            .map(|number| format!("{number:016x}").parse().unwrap());
        ids.collect()
    }

    /// Returns the number of changed records, and the shared ids.
    fn follow(state: &mut State, node: &str, before: &Revoked, listed: &Revoked) -> (usize, Revoked) {
        let changed = state.follow_list(before, listed, &NodeId::new(node).unwrap(), Timestamp::from_millis(1));
        (changed.len(), state.ids().map(|(id, _)| id).collect())
    }

    #[test]
    fn a_token_is_revoked_while_any_node_lists_it() {
        let mut state = State::default();
        let none = list([]);
        assert_eq!(follow(&mut state, "a", &none, &list([1, 2])), (2, list([1, 2])));
        assert_eq!(follow(&mut state, "b", &none, &list([2, 3])), (1, list([1, 2, 3])));
        assert_eq!(follow(&mut state, "c", &none, &none), (0, list([1, 2, 3])));
        // The list of a was emptied while it was stopped.
        assert_eq!(follow(&mut state, "a", &none, &none), (2, list([3])));
        assert_eq!(follow(&mut state, "b", &list([2, 3]), &list([2, 3])), (1, list([2, 3])));
        assert_eq!(follow(&mut state, "a", &none, &none), (0, list([2, 3])));
        // b is gone for good.
        assert_eq!(follow(&mut state, "c", &list([3]), &none), (1, list([2])));
    }

    #[test]
    fn only_so_many_are_shared_and_a_withdrawn_one_makes_room() {
        let mut state = State::default();
        let none = list([]);
        let most = list(0..MAX_SHARED);
        assert_eq!(follow(&mut state, "a", &none, &most).0, MAX_SHARED);
        assert_eq!(follow(&mut state, "b", &none, &list([MAX_SHARED])).0, 0);
        let moved = list(1..=MAX_SHARED);
        assert!(follow(&mut state, "a", &most, &moved) == (2, moved));
    }
}
