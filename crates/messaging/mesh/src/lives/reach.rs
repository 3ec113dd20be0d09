//! The nodes whose messages do not arrive here at present, and whether that is all of them.

use std::collections::BTreeSet;
use std::time::Duration;

use bellwether_message::NodeId;
use bellwether_protocol::feature::Feature;
use bellwether_protocol::member::{Member, MemberState};
use bellwether_protocol::roster::Unlinked;
use tokio::sync::watch;

use crate::shared::Mesh;
use crate::zones::in_other_zone;

/// When a cut begins or ends, many links change within this time. Clients are told once.
const SETTLE_FOR: Duration = Duration::from_millis(300);

impl Mesh {
    /// The known nodes from which nothing arrives: the [absent members](Self::absent_members), and members that have no link to
    /// this node. `members` are the present [members](Self::members).
    pub fn unreached(&self, members: &[Member]) -> BTreeSet<NodeId> {
        let mut nodes = BTreeSet::from_iter(self.absent_members());
        for member in members {
            match member.inbound {
                true => nodes.remove(&member.node),
                false => nodes.insert(member.node.clone()),
            };
        }
        nodes
    }

    /// The nodes of this zone that run, as their gossip shows, and with which a link is missing in either direction.
    pub fn unlinked(&self) -> Vec<Unlinked> {
        let mut unlinked = self.shared.members.roster().unlinked();
        unlinked.retain(|other| in_other_zone(&self.shared, &other.node).is_none());
        unlinked
    }

    /// The [unlinked](Self::unlinked) nodes, and the members whose links are up but [lack a lane](Self::with_failed_lanes).
    pub fn with_failing_links(&self) -> Vec<Unlinked> {
        let mut members = self.zone_members();
        members.retain(|member| member.inbound && member.outbound);
        let mut members = self.with_failed_lanes(members);
        members.retain(|member| !(member.inbound && member.outbound));
        let without_lane = members.into_iter().map(|member| Unlinked {
            node: member.node,
            epoch: member.epoch,
            address: member.address,
            inbound: member.inbound,
            outbound: member.outbound,
        });
        without_lane.chain(self.unlinked()).collect()
    }

    /// Members as operators see them: a link of which a lane cannot be dialed is down. Its other lanes still work, so this is
    /// not for choosing among members.
    pub fn with_failed_lanes(&self, mut members: Vec<Member>) -> Vec<Member> {
        for member in members.iter_mut().filter(|member| member.state == MemberState::Alive) {
            if let Some(session) = self.shared.links.to_node(&member.node) {
                member.outbound &= !session.lacks_lane();
            }
            if let Some(upstream) = self.shared.sources.of(&member.node) {
                let link = *upstream.carrier.link_without_lane.lock();
                member.inbound &= link.is_none_or(|link| !upstream.is_current(link));
            }
        }
        members
    }

    /// Whether this node knows other nodes, and all of them are down or missing.
    pub fn is_cut_off(&self) -> bool {
        let is_missing_any = self.shared.members.remembered().missing().next().is_some();
        let members = self.shared.members.all();
        let is_away = |member: &Member| matches!(member.state, MemberState::Own | MemberState::Down);
        members.iter().all(is_away) && (members.len() > 1 || is_missing_any)
    }

    /// Whether this node is ephemeral, and reaches a member that does not reach it: a laptop behind a router.
    pub fn is_unreachable_ephemeral(&self) -> bool {
        let is_one_way = |row: &Member| row.outbound && !row.inbound;
        self.own_features().has(Feature::Ephemeral)
            && self.with_failed_lanes(self.zone_members()).iter().any(is_one_way)
    }

    /// Notified when the [unreached](Self::unreached) nodes change, when [`is_cut_off`](Self::is_cut_off) changes, and when subscriptions
    /// have caught up with a node.
    pub fn watch_reach(&self) -> watch::Receiver<()> {
        self.shared.reach_changed.subscribe()
    }

    /// Notifies the [watchers](Self::watch_reach) of changes. Never returns.
    pub(crate) async fn announce_reach(self) {
        let mut members = self.watch_members();
        let mut remembered = self.watch_known_members();
        let mut before = None;
        loop {
            members.mark_unchanged();
            let listed = self.members();
            let unreached = self.unreached(&listed);
            let lacks_link = |node: &NodeId| listed.iter().any(|member| member.node == *node && !member.outbound);
            (self.shared.links).retain_interest(|node| unreached.contains(node) || lacks_link(node));
            let now = Some((self.is_cut_off(), unreached));
            if std::mem::replace(&mut before, now) != before {
                self.shared.reach_changed.send_replace(());
            }
            tokio::select! {
                _ = members.changed() => {}
                _ = remembered.changed() => {}
            }
            tokio::time::sleep(SETTLE_FOR).await;
        }
    }
}
