//! Finds out who has what, for the plan of a replay. Only this module looks at the members, and asks them questions.

use std::collections::BTreeMap;

use bellwether_broker::Broker;
use bellwether_message::{Epoch, Instance, NodeId, Pattern, Source, SubscriptionScope};
use bellwether_protocol::feature::Feature;
use bellwether_protocol::history::Survey;
use bellwether_protocol::life::EndedEpochs;
use bellwether_protocol::replay::plan::{Absence, Availability, Coverage, Fate, Plan, Sighting, Standing, Told};

use crate::feeds::copies::{find_copies, has_copies};
use crate::lives::Absentee;
use crate::shared::Mesh;

/// The node that reads an instance, and the questions that it has asked.
#[derive(Debug, Clone)]
pub(in crate::subscribing::subscription) struct Locator {
    pub(super) broker: Broker,
    pub(super) mesh: Option<Mesh>,
    pub(super) instance: Instance,
    has_copies: bool,
    has_pieces: bool,
}

impl Locator {
    /// Also returns what this node knows without asking.
    pub(in crate::subscribing::subscription) fn new(
        broker: &Broker,
        mesh: Option<Mesh>,
        instance: Instance,
    ) -> (Self, Coverage) {
        let this = Self {
            broker: broker.clone(),
            mesh,
            instance,
            has_copies: false,
            has_pieces: false,
        };
        let mut coverage = Coverage {
            own: broker.source().node.clone(),
            is_stored_here: broker.store(instance).is_some(),
            now: broker.timestamp(),
            nodes: BTreeMap::new(),
            copies: BTreeMap::new(),
            survey: Survey::default(),
            unlisted: BTreeMap::new(),
            witnessed: BTreeMap::new(),
        };
        this.look(&mut coverage);
        (this, coverage)
    }

    /// Like [`new`](Self::new), for all zones.
    pub(super) fn in_all_zones(&self, instance: Instance) -> (Self, Coverage) {
        let mesh = self.mesh.as_ref().map(|mesh| mesh.in_scope(SubscriptionScope::Mesh));
        Self::new(&self.broker, mesh, instance)
    }

    /// Notes how the nodes stand now.
    pub(super) fn look(
        &self,
        Coverage {
            now,
            nodes,
            unlisted,
            witnessed,
            ..
        }: &mut Coverage,
    ) {
        fn of<'a>(nodes: &'a mut BTreeMap<NodeId, Standing>, node: &NodeId) -> &'a mut Standing {
            nodes.entry(node.clone()).or_default()
        }
        let sighting = |source: &Source, last, is_whole, at| {
            let epoch = source.epoch;
            Some(Sighting {
                epoch,
                last,
                is_whole,
                at,
            })
        };
        let (own, index) = (self.broker.source(), self.instance.index());
        (*now, *nodes) = (self.broker.timestamp(), BTreeMap::new());
        // Without a mesh, the start is unknown: any period may reach into an earlier epoch.
        let started = self.mesh.as_ref().map_or(*now, |mesh| now.before(mesh.uptime()));
        of(nodes, &own.node).member = Some(own.epoch);
        of(nodes, &own.node).arriving = sighting(own, 0, false, started);
        let Some(mesh) = &self.mesh else { return };
        for member in mesh.members() {
            let standing = of(nodes, &member.node);
            (standing.member, standing.is_unlinked) = (Some(member.epoch), !member.inbound);
            if unlisted.contains_key(&member.node) {
                standing.earlier = mesh.epochs_before(&member.node, member.epoch);
                standing.is_ephemeral = mesh.is_ephemeral(&member.node);
            }
        }
        for upstream in mesh.shared.sources.all() {
            let seen = upstream.feed(self.instance).seen();
            of(nodes, &upstream.source.node).arriving = sighting(&upstream.source, seen, false, upstream.linked_at);
        }
        for past in mesh.past_epochs() {
            let (last, is_whole) = past.last.into_iter().zip(past.is_whole).nth(index).unwrap_or_default();
            of(nodes, &past.source.node).past = sighting(&past.source, last, is_whole, past.ended_at);
        }
        let missed = mesh.absent_members();
        for Absentee { source, fate } in mesh.all_absentees() {
            let (node, epoch) = (&source.node, source.epoch);
            let (standing, published) = (of(nodes, node), mesh.published_by(node, epoch).get(index).copied());
            standing.absence = Some(Absence { epoch, fate, published });
            standing.earlier = mesh.epochs_before(node, epoch);
            (standing.is_missed, standing.is_ephemeral) = (missed.binary_search(node).is_ok(), mesh.is_ephemeral(node));
            if let Some(run) = witnessed.get(node) {
                standing.on_witnessed(*run);
            }
        }
    }

    /// Asks once for the configured copies of writers that cannot be asked themselves.
    pub(in crate::subscribing::subscription) async fn find_copies(&mut self, coverage: &mut Coverage) {
        let Some(mesh) = &self.mesh else { return };
        if std::mem::replace(&mut self.has_copies, true) || !has_copies(&mesh.shared, self.instance) {
            return;
        }
        for found in find_copies(&mesh.shared, self.instance, None).await {
            let runs = |node: &NodeId| (coverage.nodes.get(node)).is_some_and(|of| of.running().is_some());
            if let Some(writer) = NodeId::new(&found.holding.node).ok().filter(|node| !runs(node)) {
                let (newest, _) = coverage.copies.entry(writer).or_insert((Epoch(0), found.holder));
                *newest = Epoch(found.holding.last_epoch).max(*newest);
            }
        }
    }

    /// Asks all members once for their pieces of history.
    pub(in crate::subscribing::subscription) async fn find_pieces(&mut self, coverage: &mut Coverage) {
        let (Some(mesh), false) = (&self.mesh, std::mem::replace(&mut self.has_pieces, true)) else {
            return;
        };
        let members = mesh.members().into_iter().map(|member| member.node);
        let able = members.filter(|node| !mesh.is_without(node, Feature::History));
        for (node, listing) in mesh.listings(self.instance, able.collect()).await {
            match listing {
                Ok(listing) => coverage.survey.add(&node, listing),
                Err(reason) => drop(coverage.unlisted.insert(node, reason)),
            }
        }
    }

    /// Asks the nodes for their pieces that could not be asked at first, as far as the plan needs them.
    pub(super) async fn find_late_pieces(&self, plan: &mut Plan) {
        let (Some(mesh), true) = (&self.mesh, plan.request.reads_history) else {
            return;
        };
        for (node, listing) in mesh.listings(self.instance, plan.to_list()).await {
            if let Ok(listing) = listing {
                plan.on_listed(&node, listing);
            }
        }
    }

    /// Asks running writers for their earlier epochs, if a program wants to know.
    pub(super) async fn ask_for_epochs(&self, nodes: Vec<NodeId>) -> BTreeMap<NodeId, Told> {
        let Some(mesh) = &self.mesh else {
            let (earlier, ends) = (EndedEpochs::of(&self.broker), self.broker.earlier_ends(self.instance));
            let own = self.broker.source().node.clone();
            return BTreeMap::from([(own, Told::Alone(earlier.collect(), ends.collect()))]);
        };
        if !self.broker.catches_up() {
            return BTreeMap::new();
        }
        let (histories, missing) = mesh.histories(self.instance, nodes).await;
        let silent = missing.into_keys().map(|node| (node, Told::Silent));
        let told = histories.into_iter().map(|(node, history)| {
            let known = mesh.epochs_before(&node, history.epoch);
            (node, Told::History(Box::new(history), known))
        });
        told.chain(silent).collect()
    }

    /// What arrives from each awaited node, and its fate if it is absent. Cheaper than a [look](Self::look) at all nodes.
    pub(super) fn awaited(&self, nodes: &[NodeId], patterns: &[Pattern]) -> Vec<(Availability, Option<Fate>)> {
        let Some(mesh) = &self.mesh else { return Vec::new() };
        let absent = self.broker.catches_up().then(|| mesh.absentees(nodes.to_vec()));
        let fates = BTreeMap::from_iter(absent.into_iter().flatten().map(|of| (of.source.node, of.fate)));
        let describe = |node| {
            (
                mesh.availability(node, self.instance, patterns),
                fates.get(node).copied(),
            )
        };
        nodes.iter().map(describe).collect()
    }

    /// Whether a node that does not answer may be restarting.
    pub(super) fn may_return(&self, node: &NodeId) -> bool {
        self.mesh.as_ref().is_some_and(|mesh| !mesh.is_away(node))
    }
}
