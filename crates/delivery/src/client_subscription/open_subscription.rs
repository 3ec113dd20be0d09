//! The subscriptions behind one subscription of a client: one per instance, read in turns.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::task::{Context, Poll};

use bellwether::subscriptions::{KnownNodes, ResumeToken, StreamPosition, SubscribeOptions, SubscriptionScope};
use bellwether::{Delivery, GapCause, Instance, LiveReport, Node, NodeId, Pattern, ReplayFrom, Subscription};
use bellwether_access::{Caller, Denied, Permit, Session};
use futures_core::Stream;
use tokio::task::JoinSet;

use super::cursor::Cursor;
use super::{Subscribed, SubscriptionEvent, SubscriptionFilter};
use crate::beginning::Beginning;
use crate::reach_watch::ReachWatch;
use crate::refusal::{Reason, Refusal};

/// Deliveries taken from one instance before the next one gets its turn.
const TURN_DELIVERIES: usize = 64;
/// Maximum number of unreached nodes that a report names. All are counted.
const MAX_NAMED: usize = 64;

/// The subscriptions of one client subscription, one per instance.
pub(super) struct OpenSubscription {
    node: Node,
    scope: SubscriptionScope,
    subscriptions: Vec<Subscription>,
    /// Index of the subscription whose turn it is. A turn continues across calls: otherwise a reader whose chunks
    /// always fill up at the same subscription would give that subscription less than its share.
    turn: usize,
    taken_in_turn: usize,
    /// Resolves when the subscriptions are live on every node. `None` once that has been reported.
    live: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
    reach: ReachWatch,
    /// Whether a busy subscription is to look at its reach before the next delivery.
    is_reach_due: bool,
    /// Whether the last report has said that this node is cut off.
    is_cut_off: bool,
    /// The nodes that the last report has named as unreached.
    unreached: Vec<NodeId>,
    /// `None` if no resume tokens are needed.
    cursor: Option<Cursor>,
    last_report: Option<Subscribed>,
    /// A subscription was disconnected for reading too slowly. To continue without it would hide a loss.
    is_disconnected: bool,
    _permits: Vec<Permit>,
}

impl OpenSubscription {
    /// Creates the subscriptions in parallel, since each may wait seconds for its peers. Cancel safe.
    pub(super) async fn open(
        node: &Node,
        session: &Session,
        patterns: BTreeMap<Instance, Vec<Pattern>>,
        from: &Beginning,
        filter: SubscriptionFilter,
    ) -> Result<(Self, Subscribed), Refusal> {
        let mut permits = Vec::new();
        for (instance, patterns) in &patterns {
            for pattern in patterns {
                session.caller().may_subscribe(*instance, pattern)?;
            }
            permits.push(session.permit_subscription()?);
        }
        let mut waiting = JoinSet::new();
        for (instance, patterns) in patterns {
            let from = match from.for_instance(instance) {
                // Other members of a queue group have received the messages that this member missed, so it starts live.
                ReplayFrom::Resume(_) | ReplayFrom::Token(..) | ReplayFrom::After(_)
                    if patterns.iter().any(|pattern| pattern.queue().is_some()) =>
                {
                    ReplayFrom::Live
                }
                from => from,
            };
            let mut options = SubscribeOptions::default();
            (options.from, options.client) = (from, session.client().cloned());
            (options.severity, options.scope) = (filter.severity, filter.scope);
            let node = node.clone();
            waiting.spawn(async move { node.subscribe_without_report(instance, patterns, options).await });
        }
        let mut subscriptions = Vec::new();
        while let Some(subscribed) = waiting.join_next().await {
            let subscription = subscribed.map_err(|err| Refusal::new(Reason::Internal, err.to_string()))??;
            subscriptions.push(subscription);
        }
        let mut this = Self {
            node: node.clone(),
            scope: filter.scope,
            live: None,
            reach: ReachWatch::new(node),
            is_reach_due: false,
            is_cut_off: false,
            unreached: Vec::new(),
            subscriptions,
            turn: 0,
            taken_in_turn: 0,
            cursor: None,
            last_report: None,
            is_disconnected: false,
            _permits: permits,
        };
        let subscribed = this.report();
        this.live = (!subscribed.report.is_complete()).then(|| live_on_all(node, &this.subscriptions));
        Ok((this, subscribed))
    }

    /// See [`ClientSubscription::heartbeat`](super::ClientSubscription::heartbeat).
    pub(super) fn heartbeat(&mut self) -> Subscribed {
        if let Some(cursor) = &mut self.cursor {
            cursor.follow(&self.subscriptions, &self.node);
        }
        self.repeated_report()
    }

    /// The report for a heartbeat. Not every client reads these, so a change is still reported by itself.
    fn repeated_report(&mut self) -> Subscribed {
        let told = (self.is_cut_off, self.unreached.clone());
        let report = self.report();
        self.is_cut_off = told.0;
        self.unreached
            .extend(told.1.into_iter().filter(|node| !report.unreached.contains(node)));
        report
    }

    /// The nodes on which it is live now.
    fn report(&mut self) -> Subscribed {
        let known = self.node.known_nodes(self.scope);
        let reports = self.subscriptions.iter();
        let reports = reports.map(|each| known.report(each.instance(), each.patterns()));
        let report = merge_reports(reports.collect());
        self.is_cut_off = self.finds_cut(&known);
        let unreached: Vec<NodeId> = known.unreached().iter().take(MAX_NAMED).cloned().collect();
        self.unreached.clone_from(&unreached);
        let mut zones = match self.scope {
            SubscriptionScope::Zone => Vec::new(),
            _ => self.node.other_zones(),
        };
        zones.retain(|zone| !matches!(&*zone.state, "up" | "stopped"));
        let subscribed = Subscribed {
            report,
            warning: None,
            known: (!unreached.is_empty()).then(|| known.count()),
            unreached,
            cut_off: self.is_cut_off,
            unreached_zones: zones.into_iter().map(|zone| zone.zone).collect(),
        };
        self.last_report.insert(subscribed).clone()
    }

    /// Whether this node is cut off. That ends only when messages of another node arrive again, not with its first link.
    fn finds_cut(&self, known: &KnownNodes) -> bool {
        let unreached = known.unreached().len();
        let reached = known.count().saturating_sub(unreached);
        self.node.is_cut_off() || self.is_cut_off && reached <= 1 && unreached > 0
    }

    /// Tracks the position of the stream from now on, for [resume tokens](Self::token).
    pub(super) fn track_position(&mut self, node: &Node, from: &Beginning) {
        let position = &mut self.cursor.insert(Cursor::new(StreamPosition::default())).position;
        for subscription in &self.subscriptions {
            let instance = subscription.instance();
            let from = from.for_instance(instance);
            let members = || match subscription.scope() {
                SubscriptionScope::Zone => node.zone_members(),
                _ => node.members(),
            };
            position.add_subscription(subscription, &from, (node.mesh(), node.is_on_disk(instance)), members);
        }
    }

    /// Fails if the client has lost access to everything in one of the instances.
    pub(super) fn check_access(&self, caller: &Caller) -> Result<(), Denied> {
        self.subscriptions
            .iter()
            .try_for_each(|each| caller.may_stay_subscribed(each.instance(), each.patterns()))
    }

    /// The resume token after the last delivery, if the position is tracked and has one.
    pub(super) fn token(&mut self) -> Option<&mut ResumeToken> {
        self.cursor.as_mut()?.position.token()
    }

    /// The next event. Deliveries are only taken if `may_deliver`.
    pub(super) fn poll_event(&mut self, context: &mut Context<'_>, may_deliver: bool) -> Poll<SubscriptionEvent> {
        if let Some(live) = &mut self.live
            && live.as_mut().poll(context).is_ready()
        {
            self.live = None;
            if let Some(Cursor { position, .. }) = &mut self.cursor {
                for subscription in &self.subscriptions {
                    position.update(subscription.instance(), &subscription.positions());
                }
            }
            return Poll::Ready(SubscriptionEvent::Live(self.report()));
        }
        // Not for each delivery: it takes a lock.
        if std::mem::take(&mut self.is_reach_due) && self.has_new_reach(context) {
            return Poll::Ready(SubscriptionEvent::Live(self.report()));
        }
        let polled = match may_deliver {
            true => self.poll_delivery(context),
            false => Poll::Pending,
        };
        let Poll::Ready(delivery) = polled else {
            if self.has_new_reach(context) {
                return Poll::Ready(SubscriptionEvent::Live(self.report()));
            }
            let cursor = self.cursor.as_mut();
            return match cursor.is_some_and(|cursor| cursor.has_moved(&self.subscriptions, &self.node, context)) {
                true => Poll::Ready(SubscriptionEvent::Heartbeat(self.repeated_report())),
                false => Poll::Pending,
            };
        };
        // With the last report, since a node that stops reaches no other.
        if delivery.is_none()
            && self.cursor.as_ref().is_some_and(|cursor| cursor.is_last_due)
            && let Some(report) = self.last_report.take()
        {
            return Poll::Ready(SubscriptionEvent::Heartbeat(report));
        }
        Poll::Ready(match delivery {
            Some(delivery) => SubscriptionEvent::Delivery(delivery),
            None if self.is_disconnected => {
                let words = "the subscription was read too slowly and has ended; resume from its last cursor";
                SubscriptionEvent::Ended(Refusal::new(Reason::SlowSubscriber, words))
            }
            None => SubscriptionEvent::Ended(Refusal::new(Reason::Stopping, "the node is shutting down")),
        })
    }

    /// Whether a report is due: this node was cut off, or a node is back. Also gives the resume token the positions in the
    /// feeds of nodes that are back.
    fn has_new_reach(&mut self, context: &mut Context<'_>) -> bool {
        if !self.reach.has_changed(context) {
            return false;
        }
        let position = self.cursor.as_mut().map(|cursor| &mut cursor.position);
        if let Some(position) = position.filter(|position| position.has_unplaced()) {
            self.subscriptions
                .iter()
                .for_each(|subscription| position.place(subscription));
        }
        let Some(first) = self.subscriptions.first().filter(|_| !self.unreached.is_empty()) else {
            return self.node.is_cut_off() != self.is_cut_off;
        };
        let known = self.node.known_nodes(self.scope);
        let is_any_back = self.unreached.iter().any(|node| !known.unreached().contains(node));
        let is_due = is_any_back || self.finds_cut(&known) != self.is_cut_off;
        if is_due && self.live.is_none() && !known.report(first.instance(), first.patterns()).is_complete() {
            self.live = Some(live_on_all(&self.node, &self.subscriptions));
        }
        is_due
    }

    /// The next delivery of any instance. `None` once the node has stopped and everything is delivered, or one
    /// subscription was disconnected.
    fn poll_delivery(&mut self, context: &mut Context<'_>) -> Poll<Option<Delivery>> {
        let mut pending_in_a_row = 0;
        while pending_in_a_row < self.subscriptions.len() {
            self.turn %= self.subscriptions.len();
            let Some(subscription) = self.subscriptions.get_mut(self.turn) else {
                break;
            };
            match Pin::new(&mut *subscription).poll_next(context) {
                Poll::Ready(Some(delivery)) => {
                    if let Some(cursor) = &mut self.cursor {
                        cursor.record(&delivery, self.taken_in_turn == 0, &self.subscriptions, &self.node);
                    }
                    self.is_disconnected |=
                        matches!(&delivery, Delivery::Gap(gap) if gap.cause == GapCause::Disconnected);
                    self.taken_in_turn += 1;
                    if self.taken_in_turn == TURN_DELIVERIES {
                        self.is_reach_due = true;
                        self.next_turn();
                    }
                    return Poll::Ready(Some(delivery));
                }
                Poll::Ready(None) if self.is_disconnected => return Poll::Ready(None),
                Poll::Ready(None) => {
                    let ended = self.subscriptions.remove(self.turn);
                    if let Some(cursor) = &mut self.cursor {
                        cursor.on_stop(&ended, &self.node);
                    }
                    pending_in_a_row = 0;
                    self.taken_in_turn = 0;
                }
                Poll::Pending => {
                    pending_in_a_row += 1;
                    self.next_turn();
                }
            }
        }
        match self.subscriptions.is_empty() {
            true => Poll::Ready(None),
            false => Poll::Pending,
        }
    }

    fn next_turn(&mut self) {
        self.turn += 1;
        self.taken_in_turn = 0;
    }
}

/// Combines the reports of several subscriptions: a node counts as live only if it is live for each of them.
fn merge_reports(reports: Vec<LiveReport>) -> LiveReport {
    let nodes = reports.iter().map(|report| report.nodes).max().unwrap_or_default();
    let joined = reports.iter().all(|report| report.joined);
    let least_live = reports.iter().map(|report| report.live).min().unwrap_or_default();
    let not_yet: BTreeSet<_> = reports.into_iter().flat_map(|report| report.not_yet).collect();
    LiveReport {
        live: nodes.saturating_sub(not_yet.len()).min(least_live),
        nodes,
        not_yet: not_yet.into_iter().collect(),
        joined,
    }
}

/// Returns a future that does not borrow the subscriptions, since they are read while it is pending.
fn live_on_all(node: &Node, subscriptions: &[Subscription]) -> Pin<Box<dyn Future<Output = ()> + Send>> {
    let each: Vec<_> = subscriptions
        .iter()
        .map(|subscription| node.became_live(subscription))
        .collect();
    Box::pin(async move {
        for live in each {
            live.await;
        }
    })
}

#[cfg(test)]
mod tests {
    use bellwether::NodeId;

    use super::*;

    fn report(live: usize, nodes: usize, not_yet: &[&str]) -> LiveReport {
        LiveReport {
            live,
            nodes,
            not_yet: not_yet.iter().map(|id| NodeId::new(id).unwrap()).collect(),
            joined: true,
        }
    }

    #[test]
    fn a_node_is_live_only_if_every_subscription_is_live_on_it() {
        assert_eq!(
            merge_reports(vec![report(3, 3, &[]), report(3, 3, &[])]),
            report(3, 3, &[])
        );
        assert_eq!(
            merge_reports(vec![report(3, 3, &[]), report(2, 3, &["c"])]),
            report(2, 3, &["c"])
        );
        assert_eq!(
            merge_reports(vec![report(2, 3, &["c"]), report(1, 3, &["b", "c"])]),
            report(1, 3, &["b", "c"])
        );
    }
}
