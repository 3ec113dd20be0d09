//! Lists the backends for all watchers of a gateway or a bus. It asks no other node.

use std::sync::Arc;
use std::time::Duration;

use bellwether_message::views::backends::{BackendFollower, BackendList};
use bellwether_message::views::member_list::MemberList;
use bellwether_reporting::rules::backends::BackendFacts;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::messaging::member_lists::{MemberLists, Newest, OnDemand};
use crate::node::Node;

/// Interval at which the profiles and silences are looked at.
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// Time in which the profiles and silences of the other nodes arrive, after the start or a cut.
const RECORDS_WITHIN: Duration = Duration::from_secs(4);

/// Runs one task that lists the backends, as long as it has a watcher.
pub struct BackendLists(OnDemand<BackendList>);

impl BackendLists {
    pub fn new(stop: CancellationToken) -> Self {
        Self(OnDemand::new(stop))
    }

    /// The task is one more watcher of the `members`.
    pub fn subscribe(&self, node: &Node, members: &MemberLists) -> Newest<BackendList> {
        self.0
            .subscribe(|sender| follow(node.clone(), members.subscribe(node), sender))
    }
}

async fn follow(node: Node, mut lists: Newest<MemberList>, sender: watch::Sender<Option<Arc<BackendList>>>) {
    let mut ticks = node.internals().interval(LOOK_EVERY);
    let mut follower = BackendFollower::default();
    let mut cut_off_at = Duration::ZERO;
    // What the last list was made from.
    let mut listed: Option<(Arc<MemberList>, BackendFacts, bool)> = None;
    while !sender.is_closed() {
        tokio::select! {
            biased;
            has_next = lists.has_next() => if !has_next { return },
            _ = ticks.tick() => {}
        }
        let Some(members) = lists.list() else { continue };
        if members.cut_off {
            cut_off_at = node.uptime();
        }
        let awaits_records = members.members.len() > 1 && node.uptime() < cut_off_at + RECORDS_WITHIN;
        let cut_off = members.cut_off || awaits_records;
        let facts = node.services().backend_facts();
        let is_listed = listed
            .as_ref()
            .is_some_and(|(listed_members, listed_facts, was_cut_off)| {
                Arc::ptr_eq(listed_members, &members) && facts.are_like(listed_facts) && *was_cut_off == cut_off
            });
        if is_listed {
            continue;
        }
        if let Some(list) = follower.on_list(BackendList::new(facts.list(&members.members), cut_off)) {
            sender.send_replace(Some(Arc::new(list)));
        }
        listed = Some((members, facts, cut_off));
    }
}
