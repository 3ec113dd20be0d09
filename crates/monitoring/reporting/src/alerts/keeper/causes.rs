//! Finds the alert that explains a problem, among the kinds that its row names.

use bellwether_catalogue::alert::PAGED_AS;
use bellwether_mesh::Mesh;
use bellwether_message::{NodeId, Severity};
use bellwether_problems::{Kind, Problem, WHOLE_MESH};
use serde_json::Value;

use super::{Keeper, blames_others};
use crate::context::LivingMembers;
use crate::rules::alert_book::Ongoing;
use crate::rules::keeping::Cause;

impl Keeper {
    pub(super) fn cause(&self, problem: &Problem) -> Cause {
        let side = self.node.standing.side.lock().key.clone();
        if let Some(key) = side.filter(|_| blames_others(problem.kind)) {
            return Cause::Paged(key);
        }
        if blames_others(problem.kind) && self.node.mesh().is_some_and(Mesh::is_alone_among_too_old) {
            return refusal();
        }
        if let Some(mesh) = self.node.mesh().filter(|_| problem.kind == Kind::LinkMissing)
            && let Some(cause) = self.loss_of_carriers(mesh.unlinked().iter().map(|other| &other.node))
        {
            return cause;
        }
        let of_node = |node: &NodeId| {
            let causes = problem.kind.row().explained_by.iter();
            match causes.map(|kind| self.loss_of(*kind, node)).max().unwrap_or_default() {
                // A guest that has started without its carriers has no alerts about the nodes behind them.
                Cause::None if blames_others(problem.kind) => self.loss_of_carriers([node]).unwrap_or_default(),
                cause => cause,
            }
        };
        Cause::of_all(problem.nodes.iter().map(of_node))
    }

    /// The alert about one of the carriers that have led to these nodes, if all those carriers are lost.
    fn loss_of_carriers<'a>(&self, nodes: impl IntoIterator<Item = &'a NodeId>) -> Option<Cause> {
        let carriers = self.node.mesh()?.lost_carriers_of(nodes);
        carriers
            .iter()
            .map(|carrier| self.loss_of(Kind::NodeFailure, &carrier.node))
            .max()
    }

    /// Whether an alert of this kind says why a node does not answer.
    fn loss_of(&self, kind: Kind, node: &NodeId) -> Cause {
        let alerts = &self.node.state;
        let first = |is_meant: &dyn Fn(&Ongoing<'_>) -> bool| {
            let found = alerts.of_type(kind.name(), |alert| is_meant(&alert).then(|| paged(&alert)));
            found.into_iter().next()
        };
        let cause = match kind {
            Kind::NodeFailure => {
                let key = kind.key(node.as_str());
                let failure = alerts.book.lock().ongoing_of(&key).next().as_ref().map(paged);
                // The stop of the last carrier pages.
                let stop = || {
                    let (key, book) = (Kind::NodeStopped.key(node.as_str()), alerts.book.lock());
                    book.ongoing_of(&key)
                        .find(|alert| alert.severity == Severity::Critical)
                        .as_ref()
                        .map(paged)
                };
                let refused = || self.node.mesh()?.too_old().contains(node).then(refusal);
                failure
                    .or_else(stop)
                    .or_else(refused)
                    .or_else(|| self.planned_absence(node))
            }
            // One alert stands for several missing links, and need not name this node.
            Kind::LinkMissing if self.is_unlinked(node) => first(&|_| true).or(Some(Cause::Pending)),
            Kind::ZoneUnreachable => self.node.mesh().and_then(|mesh| {
                let (own, theirs) = (mesh.zone()?, mesh.zone_of(node)?);
                let mut others = mesh.other_zones().into_iter();
                others.find(|other| other.zone == theirs && other.is_cut_off())?;
                // The alert names the own zone if that reaches no other.
                let is_meant = |zone: &Value| *zone == theirs.as_str() || *zone == own.as_str();
                first(&|alert| alert.context.get("zone").is_some_and(is_meant)).or(Some(Cause::Pending))
            }),
            _ => None,
        };
        cause.unwrap_or_default()
    }

    /// A stop pages only when it is overdue, so what follows from it has to, unless a silence shows that somebody knows of it.
    fn planned_absence(&self, node: &NodeId) -> Option<Cause> {
        let is_planned = self.node.is_host_silenced(node.as_str()) && !LivingMembers::of(&self.node).has_node(node);
        is_planned.then(|| Cause::Paged(Kind::NodeStopped.key(node.as_str())))
    }

    /// Whether a node runs, as its gossip shows, and lacks a link with this node, or a lane of a link.
    pub(super) fn is_unlinked(&self, node: &NodeId) -> bool {
        let mut unlinked = self.node.mesh().into_iter().flat_map(Mesh::with_failing_links);
        unlinked.any(|other| other.node == *node)
    }
}

/// The alert about the nodes that are too old.
fn refusal() -> Cause {
    Cause::Paged(Kind::NodeTooOld.key(WHOLE_MESH))
}

/// The alert itself, or the alert that pages in its place.
fn paged(alert: &Ongoing<'_>) -> Cause {
    let other = alert.context.get(PAGED_AS).and_then(Value::as_str);
    Cause::Paged(other.unwrap_or(alert.key).to_owned())
}
