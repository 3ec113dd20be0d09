//! The members that a node remembers for its next start. The rules are in [`bellwether_protocol::known_members`].

use std::net::SocketAddr;
use std::ops::Deref;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bellwether_message::{NodeId, Source};
use bellwether_protocol::known_members::{KnownMember, KnownMembers};
use tokio::sync::watch;

use super::Members;
use crate::shared::Mesh;

impl Members {
    /// Locks the remembered members for reading. Take no other lock meanwhile.
    pub(crate) fn remembered(&self) -> impl Deref<Target = KnownMembers> {
        self.remembered.lock()
    }

    /// Whether this node remembers a member that has not left.
    pub(crate) fn expects_any(&self) -> bool {
        self.remembered().expected().next().is_some()
    }

    /// Remembers the members that are `living` now, and those that have left the roster. Wakes the watchers.
    pub(crate) fn remember(&self, living: &[KnownMember]) {
        let left: Vec<_> = self.roster().left().collect();
        let mut remembered = self.remembered.lock();
        left.iter().for_each(|source| remembered.on_left(source));
        remembered.on_members(living, self.started.elapsed());
        drop(remembered);
        self.remembered_changed.send_replace(());
    }

    /// Remembers that an epoch has left. Wakes no watcher: the change of the members leads to [`remember`](Self::remember).
    pub(crate) fn remember_left(&self, source: &Source) {
        self.remembered.lock().on_left(source);
    }

    /// Forgets a node that leaves for good. Like [`remember_left`](Self::remember_left), it wakes no watcher.
    pub(crate) fn forget_remembered(&self, node: &NodeId) {
        self.remembered.lock().forget(node);
    }

    /// Forgets a node that was given up. It may be no member any more, so this wakes the watchers itself.
    pub(crate) fn on_forgotten(&self, node: &NodeId) {
        self.forget_remembered(node);
        self.remembered_changed.send_replace(());
    }

    /// The addresses of the sought members that are to be dialed now. See [`KnownMembers::due`].
    pub(crate) fn due_for_dial(
        &self,
        is_sought: impl Fn(&KnownMember) -> bool,
        is_alone: bool,
        now: Duration,
    ) -> Vec<SocketAddr> {
        self.remembered.lock().due(is_sought, is_alone, now, rand::random)
    }

    /// Ends the waits between the dials of remembered members.
    pub(crate) fn dial_remembered_again(&self) {
        self.remembered.lock().begin_again(self.started.elapsed());
    }
}

impl Mesh {
    /// The members to remember for the next start; none after [`forget_members`](Self::forget_members).
    pub fn known_members(&self) -> Vec<KnownMember> {
        match self.leaves_for_good() {
            true => Vec::new(),
            false => self.shared.members.remembered().members(),
        }
    }

    /// A receiver that is notified when the [known members](Self::known_members) may have changed.
    pub fn watch_known_members(&self) -> watch::Receiver<()> {
        self.shared.members.remembered_changed.subscribe()
    }

    /// Records that an epoch which has failed is not expected to return, so that the first join no longer waits for it.
    pub fn on_retired(&self, source: &Source) {
        self.shared.members.remember_left(source);
        self.shared.members.remembered_changed.send_replace(());
    }

    /// Whether the coming stop is [for good](Self::forget_members).
    pub fn leaves_for_good(&self) -> bool {
        self.shared.members.leaves_for_good.load(Ordering::Acquire)
    }

    /// Sets whether the coming stop is for good: this node remembers no member, and the members forget this node.
    pub fn forget_members(&self, forgets: bool) {
        self.shared.members.leaves_for_good.store(forgets, Ordering::Release);
    }
}
