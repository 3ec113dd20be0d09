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
        let ranked = mesh.ranked_for(node.id().as_str()).into_iter();
        let lasting = ranked.filter(|other| other != node.id() && !mesh.is_ephemeral(other));
        let candidates = lasting.filter_map(|other| epochs.get(&other).map(|epoch| (other, *epoch)));
        let (before, now) = (std::mem::take(&mut self.sent), node.uptime());
        for candidate in candidates.take(MAX_TRIED) {
            let is_current =
                |sent: &&Sent| (sent.version == self.version || !sent.is_kept) && now < sent.at + RENEW_EVERY;
            let sent = match before.get(&candidate).filter(is_current) {
                Some(sent) => *sent,
                None => match mesh.ask(&KEEP_CARD, &candidate.0, &self.card(node)).await {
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

    fn card(&self, node: &ServicesPart) -> Card {
        let table = node.state.table.lock();
        let entries = table.entries();
        let services = entries.map(|entry| (entry.service.clone(), entry.node.clone(), entry.topic.clone()));
        Card {
            node: node.id().clone(),
            version: (node.epoch(), self.version),
            tags: self.content.1.clone(),
            services: services.collect(),
        }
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
