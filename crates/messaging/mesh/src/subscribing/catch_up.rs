//! Runs the [catch-ups](bellwether_protocol::catch_up) of this node's subscriptions, and tells other nodes its history.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::{MAX_HOLD_END, Scope, Waiting};
use bellwether_message::{Instance, NodeId, Source};
use bellwether_protocol::catch_up::{CatchUp, Fetched, History, Question};
use bellwether_protocol::lane::Lane;
use tokio::time::{Instant, sleep, timeout};

use crate::feeds::replay::Replays;
use crate::linking::reader::{MAX_HOLD, wait_for_capacity};
use crate::questions::{Missing, NoAnswer, Subject};
use crate::shared::Mesh;

/// The history of a node in an instance.
const HISTORY: Subject<Question, History> = Subject::new("history", Lane::Urgent).within(Duration::from_secs(2));
/// Delay after a request has failed. A change of the members ends it, since that may be the missing link.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(500);
/// Time for which a node that is no member is awaited for its history, after its groups have gone on without it.
const AWAITED_FOR: Duration = Duration::from_secs(5 * 60);
/// Interval at which it is checked whether groups have room for what they hold back.
const CHECK_EVERY: Duration = Duration::from_millis(20);

impl Mesh {
    /// Answers the questions for this node's history, and runs catch-ups from now on.
    pub(crate) fn start_catch_ups(&self) {
        let (broker, started) = (self.shared.broker.clone(), self.shared.started);
        self.answer(&HISTORY, move |question| {
            std::future::ready(Some(History::of(&broker, &question, started.elapsed())))
        });
        let mesh = self.clone();
        self.shared.supervisor.spawn_forever("catch-ups", async move {
            loop {
                mesh.shared.broker.has_waiting().await;
                let mut by_feed: BTreeMap<(Arc<Source>, Instance), Vec<Waiting>> = BTreeMap::new();
                for waiting in mesh.shared.broker.take_waiting() {
                    let feed = (waiting.missed.source.clone(), waiting.missed.instance);
                    by_feed.entry(feed).or_default().push(waiting);
                }
                for (feed, waiting) in by_feed {
                    mesh.shared
                        .supervisor
                        .spawn("catch-up", mesh.clone().catch_up(feed, waiting));
                }
            }
        });
    }

    /// The histories of these nodes, which may include this one, as far as they tell them at once.
    pub(crate) async fn histories(
        &self,
        instance: Instance,
        nodes: Vec<NodeId>,
    ) -> (BTreeMap<NodeId, History>, Missing) {
        let (shared, question) = (&self.shared, Question::new(instance, &[]));
        let (own, others): (Vec<_>, Vec<_>) = nodes.into_iter().partition(|node| *node == shared.own.node);
        let (mut asked, mut answers) = (self.ask_all(&HISTORY, others, &question), Vec::new());
        while let Some((node, history)) = asked.next().await {
            answers.push((node, history, Instant::now()));
        }
        let mut histories = BTreeMap::new();
        for (node, mut history, arrived_at) in answers {
            // Ages count from now, also for an answer that has waited for a slower one.
            history.timeline.extend(arrived_at.elapsed());
            histories.insert(node, history);
        }
        let own_history = || History::of(&shared.broker, &question, self.uptime());
        histories.extend(own.into_iter().map(|own| (own, own_history())));
        (histories, asked.all().await.1)
    }

    async fn catch_up(self, (source, instance): (Arc<Source>, Instance), waiting: Vec<Waiting>) {
        let held = Vec::from_iter(waiting.iter().filter(|of| of.missed.held_end.is_some()).cloned());
        if !held.is_empty() {
            let broker = self.shared.broker.clone();
            self.shared.supervisor.spawn("held ends", async move {
                sleep(MAX_HOLD_END).await;
                held.iter().for_each(|waiting| broker.report_held_end(waiting));
            });
        }
        let Some(history) = self.history_of(&source.node, instance, &waiting).await else {
            return;
        };
        for catch_up in CatchUp::plan(waiting, history.as_ref(), self.own_now()) {
            let fetching = self.clone().fetch(source.clone(), instance, catch_up);
            self.shared.supervisor.spawn("catch-up", fetching);
        }
    }

    /// Asks a node for its history, also after the groups have gone on: only the node can name the epochs that they have
    /// missed. Returns `Some(None)` for a release that tells none, and `None` if no answer is needed any more.
    async fn history_of(&self, node: &NodeId, instance: Instance, waiting: &[Waiting]) -> Option<Option<History>> {
        let (mut members, mut known_at) = (self.watch_members(), Instant::now());
        while waiting.iter().any(Waiting::is_subscribed) {
            members.mark_unchanged();
            let is_member = self.shared.members.is_in_any_zone(node);
            match self.ask(&HISTORY, node, &Question::new(instance, waiting)).await {
                Ok(history) => return Some(Some(history)),
                Err(NoAnswer::Refused) => return Some(None),
                Err(NoAnswer::Away | NoAnswer::NotLinked | NoAnswer::Lost) => {}
            }
            if is_member {
                known_at = Instant::now();
            } else if known_at.elapsed() >= AWAITED_FOR {
                let broker = &self.shared.broker;
                waiting
                    .iter()
                    .for_each(|waiting| broker.end_catch_up(waiting, false, &[]));
                break;
            }
            let _ = timeout(if is_member { ASK_AGAIN_AFTER } else { AWAITED_FOR }, members.changed()).await;
        }
        None
    }

    async fn fetch(self, source: Arc<Source>, instance: Instance, mut catch_up: CatchUp) {
        let (broker, mut members) = (&self.shared.broker, self.watch_members());
        let mut hold_budget = MAX_HOLD;
        catch_up.flush(broker);
        'requests: while let Some((patterns, start, through)) = catch_up.request(broker) {
            members.borrow_and_update();
            let mut answer = self.replay(&source, instance, (patterns, None), start, through, Replays::Retained);
            let err = loop {
                let part = match timeout(ASK_AGAIN_AFTER, answer.recv()).await {
                    _ if !catch_up.is_awaited(broker) => break 'requests,
                    Ok(Some(Ok(part))) => part,
                    Ok(Some(Err(err))) => break err,
                    // The node is stopping.
                    Ok(None) => break 'requests,
                    Err(_) => continue,
                };
                wait_for_capacity(broker, instance, Scope::Mesh, &mut hold_budget).await;
                let fetched = Fetched {
                    epoch: part.source.epoch,
                    deliveries: part.deliveries,
                    seen: part.seen,
                    is_last: part.is_last,
                    is_cut: part.is_cut,
                };
                if !catch_up.on_fetched(fetched, broker) {
                    continue 'requests;
                }
            };
            tracing::debug!(%source, %instance, err = &err as &dyn std::error::Error, "missed messages cannot be fetched");
            if !err.may_pass() || !self.shared.members.is_in_any_zone(&source.node) {
                break;
            }
            let _ = timeout(ASK_AGAIN_AFTER, members.changed()).await;
        }
        // The broker ends this wait when the deliveries have been held back for too long.
        while !catch_up.can_end(broker) {
            sleep(CHECK_EVERY).await;
        }
        catch_up.end(broker);
        self.shared.confirmations.send_replace(());
        self.shared.reach_changed.send_replace(());
    }
}
