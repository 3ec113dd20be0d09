//! Sends the [card](Card) of this node to a few others, and keeps theirs. A node that has lost its disk asks for its card.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bellwether_mesh::{Lane, Life, Mesh, NoAnswer, Subject};
use bellwether_message::views::Tags;
use bellwether_message::{Epoch, NodeId};

use crate::rules::services::{Card, RENEW_EVERY, Reported};
use crate::services::ServicesPart;

/// The lane that every link has.
const KEEP_CARD: Subject<Card, bool> = Subject::new("services.card", Lane::Urgent).within(Duration::from_secs(2));
const RECALL_CARD: Subject<NodeId, Option<Card>> =
    Subject::new("services.recall", Lane::Urgent).within(Duration::from_secs(2));
/// Time in which a node that has started has found the running members.
const MEMBERS_KNOWN_AFTER: Duration = Duration::from_secs(60);
/// Nodes that keep the card of a node.
const DEPUTIES: usize = 2;
/// Nodes that are tried, since some may refuse the card or not answer.
const MAX_TRIED: usize = 8;
/// Nodes that get the card of a node that stops, and the longest wait for them.
const KEEPERS_OF_LAST_CARD: usize = 16;
const HAND_OVER_WITHIN: Duration = Duration::from_millis(300);
/// Interval at which the deputies are chosen again while the card stays the same.
const CHOOSE_EVERY: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct Deputies {
    /// What the card is made of: the version of the names in the table, and the tags.
    content: (u64, Tags),
    /// Rises with each change of the content.
    version: u64,
    sent: BTreeMap<(NodeId, Epoch), Sent>,
    choose_at: Duration,
}

#[derive(Debug, Clone, Copy)]
struct Sent {
    version: u64,
    at: Duration,
    is_kept: bool,
}

pub(super) fn answer_nodes(node: &ServicesPart) {
    let (Some(mesh), node) = (node.mesh(), node.clone()) else {
        return;
    };
    let state = node.state.clone();
    mesh.answer(&RECALL_CARD, move |asking| {
        let card = state.cards.lock().all().find(|card| card.node == asking).cloned();
        std::future::ready(Some(card))
    });
    mesh.answer(&KEEP_CARD, move |card| {
        let now = node.uptime();
        node.state.cards.lock().keep(card, now);
        std::future::ready(Some(true))
    });
}

impl Deputies {
    pub(super) async fn check(&mut self, node: &ServicesPart) {
        let (Some(mesh), now) = (node.mesh(), node.uptime()) else {
            return;
        };
        recall(node, mesh, &RECALL_CARD).await;
        let names_version = node.state.table.lock().names_version;
        let content = (names_version, node.tags());
        if self.content != content {
            (self.content, self.version) = (content, self.version + 1);
        } else if now < self.choose_at {
            return;
        }
        self.choose_at = now + CHOOSE_EVERY;
        prune(node, mesh);
        // Nobody misses the services of an ephemeral node.
        if self.version > 0 && !mesh.is_ephemeral(node.id()) {
            self.send(node, mesh).await;
        }
    }

    async fn send(&mut self, node: &ServicesPart, mesh: &Mesh) {
        let epochs: BTreeMap<NodeId, Epoch> = node.living().iter().cloned().collect();
        let candidates = recipients(node, mesh).filter_map(|other| epochs.get(&other).map(|epoch| (other, *epoch)));
        let (before, now) = (std::mem::take(&mut self.sent), node.uptime());
        for candidate in candidates.take(MAX_TRIED) {
            let is_current =
                |sent: &&Sent| (sent.version == self.version || !sent.is_kept) && now < sent.at + RENEW_EVERY;
            let sent = match before.get(&candidate).filter(is_current) {
                Some(sent) => *sent,
                None => match mesh.ask(&KEEP_CARD, &candidate.0, &card(node, self.version)).await {
                    answer @ (Ok(_) | Err(NoAnswer::Refused)) => Sent {
                        version: self.version,
                        at: now,
                        is_kept: answer.is_ok(),
                    },
                    Err(_) => continue,
                },
            };
            self.sent.insert(candidate, sent);
            if self.sent.values().filter(|sent| sent.is_kept).count() >= DEPUTIES {
                return;
            }
        }
        // Nodes that start together have not found each other yet.
        if node.uptime() < CHOOSE_EVERY {
            self.choose_at = now;
        }
    }
}

/// Sends the last card of this epoch to many nodes, since the deputies may be shut down together with this node.
pub(super) async fn hand_over(node: &ServicesPart) {
    let has_had_services = node.state.table.lock().names_version > 0;
    let is_missed = |mesh: &&Mesh| has_had_services && !mesh.is_ephemeral(node.id()) && !mesh.leaves_for_good();
    if let Some(mesh) = node.mesh().filter(is_missed) {
        recall(node, mesh, &RECALL_CARD.within(HAND_OVER_WITHIN)).await;
        let (subject, nodes) = (
            KEEP_CARD.within(HAND_OVER_WITHIN),
            recipients(node, mesh).take(KEEPERS_OF_LAST_CARD),
        );
        let asked = mesh.ask_all(&subject, nodes, &card(node, u64::MAX));
        let _ = asked.all().await;
    }
}

/// Lets a node that has started without its file expect the services on its former card. Asks each candidate once, until the
/// card is found, or no member is left that could have it.
async fn recall(node: &ServicesPart, mesh: &Mesh, subject: &Subject<NodeId, Option<Card>>) {
    let state = &node.state;
    let Some(mut asked) = state.recalling.lock().clone() else {
        return;
    };
    let first = BTreeSet::from_iter(candidates(node, mesh).take(KEEPERS_OF_LAST_CARD));
    asked.retain(|other| first.contains(other));
    let unasked = Vec::from_iter(first.difference(&asked).cloned());
    let (answers, mut failures) = mesh.ask_all(subject, unasked, node.id()).all().await;
    failures.retain(|_, why| *why == NoAnswer::Refused);
    asked.extend(answers.keys().cloned().chain(failures.into_keys()));
    let former = answers
        .into_values()
        .flatten()
        .filter(|card| card.version.0 != node.epoch());
    let (at, now) = (node.now(), node.uptime());
    let is_done = match former.max_by_key(Card::newness) {
        Some(card) => {
            state.table.lock().restore(card.into_expected(at), at, now);
            true
        }
        // A seed knows nobody until the other members dial it.
        None => now >= MEMBERS_KNOWN_AFTER && !first.is_empty() && asked == first && mesh.absent_members().is_empty(),
    };
    *state.recalling.lock() = (!is_done).then_some(asked);
    if is_done {
        let mut table = state.table.lock();
        table.version += u64::from(table.names_version > 0);
    }
}

/// The candidates at which a new card replaces no card that this node still has to [`recall`].
fn recipients(node: &ServicesPart, mesh: &Mesh) -> impl Iterator<Item = NodeId> + use<> {
    let asked = node.state.recalling.lock().clone();
    candidates(node, mesh).filter(move |other| asked.as_ref().is_none_or(|asked| asked.contains(other)))
}

/// The nodes that may keep the card of this node, the first choice first.
fn candidates(node: &ServicesPart, mesh: &Mesh) -> std::vec::IntoIter<NodeId> {
    let mut ranked = mesh.ranked_for(node.id().as_str());
    ranked.retain(|other| other != node.id() && !mesh.is_ephemeral(other));
    ranked.into_iter()
}

fn card(node: &ServicesPart, version: u64) -> Card {
    let (tags, table) = (node.tags(), node.state.table.lock());
    let services = table
        .entries()
        .map(|entry| (entry.service.clone(), entry.node.clone(), entry.topic.clone()));
    let checked = table.entries().filter(|entry| entry.is_configured());
    let severities =
        checked.filter_map(|entry| Some((entry.service.clone(), table.check_alert(&entry.service).severity?)));
    let reported = table
        .entries()
        .filter(|entry| !entry.is_configured())
        .map(|entry| Reported {
            key: entry.key(),
            interval_ms: entry.interval_ms,
            last_report: entry.last_report,
        });
    Card {
        node: node.id().clone(),
        version: (node.epoch(), version),
        tags,
        services: services.collect(),
        severities: severities.collect(),
        reported: reported.collect(),
    }
}

fn prune(node: &ServicesPart, mesh: &Mesh) {
    let cards = &node.state.cards;
    if cards.lock().all().next().is_none() {
        return;
    }
    let mut members = mesh.lives();
    for gone in members.extract_if(.., |member| member.life == Life::Forgotten) {
        cards.lock().forget(&gone.node, gone.epoch);
    }
    let runs: BTreeMap<NodeId, bool> = members
        .into_iter()
        .map(|member| (member.node, member.life.runs()))
        .collect();
    let now = node.uptime();
    cards.lock().prune(|node| runs.get(node).copied(), now);
}
