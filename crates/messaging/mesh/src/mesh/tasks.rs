//! The lasting tasks of the mesh, in the order in which they start.

use std::sync::Arc;

use crate::feeds::copies;
use crate::gossip::Gossip;
use crate::joining::own_address::AddressKeeper;
use crate::joining::{known_members, roster, seeds};
use crate::linking::update::update;
use crate::lives::SharedNotices;
use crate::serving::inbound;
use crate::shared::{Mesh, Shared};
use crate::zones;

impl Mesh {
    pub(super) fn spawn_tasks(&self, gossip: Arc<Gossip>, seeds: Vec<String>, address: AddressKeeper) {
        let shared = &self.shared;
        let supervisor = &shared.supervisor;
        // Before the first link, so that no peer's question is refused.
        self.start_catch_ups();
        self.start_lives();
        supervisor.spawn_forever("lives of members", self.clone().keep_lives());
        self.answer_about_zones();
        self.answer_for_history();
        supervisor.spawn_forever("reach", self.clone().announce_reach());
        supervisor.spawn_forever("absences", self.clone().note_absences());

        let pending = Arc::default();
        for endpoint in shared.endpoints.servers() {
            let accept = inbound::accept(shared.clone(), endpoint, Arc::clone(&pending));
            supervisor.spawn_forever("accept", accept);
        }
        supervisor.spawn_forever("gossip", follow_gossip(shared.clone(), gossip.clone()));
        supervisor.spawn_forever("roster", roster::run(shared.clone()));
        copies::start(shared);
        zones::start(shared, gossip.clone());
        supervisor.spawn_forever("seeds", seeds::run(shared.clone(), gossip.clone(), seeds));
        supervisor.spawn_forever("known members", known_members::run(shared.clone(), gossip));
        let starting = known_members::start_first(shared.clone(), address.sockets.clone());
        supervisor.spawn("start without members", starting);
        supervisor.spawn_forever("own address", address.run(shared.clone()));
    }

    /// Shares the notices about members, and acts on them. Never returns.
    async fn keep_lives(self) {
        let notices = SharedNotices(self.clone());
        tokio::select! {
            biased;
            () = self.share(&notices) => {}
            () = self.clone().follow_lives() => {}
        }
    }
}

/// Tells the roster which nodes gossip names. Fails the node if gossip ends.
async fn follow_gossip(shared: Arc<Shared>, gossip: Arc<Gossip>) {
    let on_change = |live| update(&shared, |roster, now| roster.on_gossip(live, now));
    let members = || shared.members.in_zone().iter().map(|member| member.address).collect();
    let reason = gossip.run(shared.advertised.watch(), members, on_change).await;
    shared.supervisor.fail(reason);
}
