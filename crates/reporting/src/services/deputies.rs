//! Sends the [card](Card) of this node to a few others, and keeps theirs.

use std::collections::BTreeMap;
use std::time::Duration;

use bellwether_mesh::{Lane, Life, Mesh, NoAnswer, Subject};
use bellwether_message::views::Tags;
use bellwether_message::{Epoch, NodeId};

use crate::rules::services::{Card, RENEW_EVERY};
use crate::services::ServicesPart;

/// The lane that every link has.
const KEEP_CARD: Subject<Card, bool> = Subject::new("services.card", Lane::Urgent).within(Duration::from_secs(2));
/// Nodes that keep the card of a node.
const DEPUTIES: usize = 2;
/// Nodes that are tried, since those of earlier releases refuse cards.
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
        let epochs: BTreeMap<NodeId, Epoch> = node.living().into_iter().collect();
        let candidates = candidates(node, mesh).filter_map(|other| epochs.get(&other).map(|epoch| (other, *epoch)));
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
        let (subject, nodes) = (
            KEEP_CARD.within(HAND_OVER_WITHIN),
            candidates(node, mesh).take(KEEPERS_OF_LAST_CARD),
        );
        let asked = mesh.ask_all(&subject, nodes, &card(node, u64::MAX));
        let _ = asked.all().await;
    }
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
    Card {
        node: node.id().clone(),
        version: (node.epoch(), version),
        tags,
        services: services.collect(),
        severities: severities.collect(),
    }
}

fn prune(node: &ServicesPart, mesh: &Mesh) {
    let cards = &node.state.cards;
    if cards.lock().all().next().is_none() {
        return;
    }
    let members = mesh.lives().into_iter().filter(|member| member.life != Life::Forgotten);
    let runs: BTreeMap<NodeId, bool> = members.map(|member| (member.node, member.life.runs())).collect();
    let now = node.uptime();
    cards.lock().prune(|node| runs.get(node).copied(), now);
}
