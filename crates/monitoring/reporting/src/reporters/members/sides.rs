//! Carries out the verdicts on [losses](crate::rules::losses): on the smaller side, only the subscribers of this node are
//! told of each member.

use bellwether_catalogue::alert::{NODE_FAILURE, key};
use bellwether_mesh::{Life, Mesh};
use bellwether_message::{NodeId, Source};

use super::Reporter;
use super::pages::SidePage;
use crate::alerts::Audience;
use crate::reporters::ReportersPart;
use crate::reporters::lives::OTHERS_START_WITHIN;
use crate::rules::cluster_watch::{Announcement, Change, HEARTBEAT, Liveness};
use crate::rules::losses::{Epochs, Verdict};

impl Reporter {
    /// Holds the announcements of the watch until there is a verdict. Call it before each call of the watch.
    pub(super) fn judge_losses(&mut self, node: &ReportersPart) {
        let now = self.now();
        if node.doubts_itself() {
            self.losses.start_over(now);
            return self.watch.hold(now + HEARTBEAT);
        }
        let Some(verdict_at) = self.losses.verdict_at() else {
            return;
        };
        self.watch.hold(verdict_at.max(now));
        if let Some(Verdict::SmallerSide(lost)) = self.losses.judge(now) {
            self.on_smaller_side(node, lost);
        }
    }

    /// Has the failures announced that no node has seen or reported, such as that of a host which stays off after a power cut.
    pub(super) fn check_unreported(&mut self, node: &ReportersPart, mesh: &Mesh) {
        let now = self.now();
        if !self.unreported.is_due(now) {
            return;
        }
        let can_tell = node.keeper().is_ready()
            && node.known_alerts().is_up_to_date()
            && !node.doubts_itself()
            && !mesh.is_ephemeral(node.id())
            && !mesh.is_alone_among_too_old()
            && !self.missed.is_smaller_side();
        let mut down = if can_tell {
            unreported(node, down_members(mesh, node.id()))
        } else {
            Epochs::new()
        };
        if !down.is_empty() {
            let (unlinked, others) = (mesh.unlinked(), of_other_zones(mesh));
            let had_time = |member: &NodeId| {
                node.uptime() >= OTHERS_START_WITHIN || self.lasting.iter().any(|seen| seen.node == *member)
            };
            down.retain(|member, epoch| {
                let is_retired = node.known_alerts().is_retired(&Source {
                    node: member.clone(),
                    epoch: *epoch,
                });
                let runs = unlinked.iter().any(|other| other.node == *member);
                had_time(member) && !(runs || is_retired || others.contains(member))
            });
        }
        let overdue = self.unreported.on_check(down, now);
        let living = self.lasting.iter().filter(|member| member.state != Liveness::Down);
        match living.count() < overdue.len() {
            true => self.on_smaller_side(node, overdue),
            false => self.announce_late(overdue),
        }
    }

    fn announce_late(&mut self, failed: Epochs) {
        self.losses.on_left_over(&failed);
        for (member, epoch) in failed {
            self.watch.resume_failure(&member, epoch, self.now());
        }
    }

    fn on_smaller_side(&mut self, node: &ReportersPart, lost: Epochs) {
        let side = self.lasting.iter().filter(|member| member.state != Liveness::Down);
        let side: Vec<NodeId> = side.map(|member| member.node.clone()).collect();
        let mut new = self.missed.add(unreported(node, lost.clone()));
        if let Some(cause) = self.guest_pages.on_cut_off(node, &lost, &mut new) {
            node.standing.side.lock().key = Some(cause);
        } else {
            node.standing.side.lock().key = SidePage::key_of(&side);
            self.side_page.on_verdict(node, side);
        }
        lost.keys().for_each(|member| self.watch.dismiss_failure(member));
        self.tell_locally(node, Change::Failed, new);
    }

    /// Tells the subscribers of this node of missed members that are back, and follows the alert about the side. Call it
    /// after each call of the watch.
    pub(super) fn follow_side(&mut self, node: &ReportersPart, mesh: &Mesh) {
        let now = self.now();
        if !self.missed.is_smaller_side() && self.missed.members().is_empty() && self.back.is_empty() {
            return;
        }
        let down = down_members(mesh, node.id());
        let mut back = self
            .missed
            .update(&self.lasting, |member| down.contains_key(member), now);
        self.guest_pages.on_back(node, &mut back);
        self.back.append(&mut back);
        self.tell_of_returns(node);
        match self.missed.is_smaller_side() {
            true => self.side_page.raise_if_due(node, self.missed.members()),
            false => self.end_side_page(node, mesh),
        }
        let left_over = self.missed.take_left_over(|member| down.contains_key(member), now);
        // An ephemeral node may have been away for long, and leaves that to the lasting nodes.
        if !mesh.is_ephemeral(node.id()) {
            let mut left_over = unreported(node, left_over);
            left_over.retain(|member, _| mesh.unlinked().iter().all(|other| other.node != *member));
            self.announce_late(left_over);
        }
        let mut side = node.standing.side.lock();
        side.is_smaller = self.missed.is_smaller_side();
        side.key.take_if(|_| !self.missed.is_smaller_side());
        side.missed = down
            .into_keys()
            .filter(|member| self.missed.members().contains_key(member))
            .collect();
    }

    /// Takes over and ends the alerts about several members. Call it about once a second.
    pub(super) fn check_pages(&mut self, node: &ReportersPart, mesh: &Mesh) {
        if let Some((key, missing)) = self.side_page.adopt(node) {
            let mut down = unreported(node, down_members(mesh, node.id()));
            down.retain(|member, _| missing.as_ref().is_none_or(|missing| missing.contains(member)));
            self.missed.add(down);
            node.standing.side.lock().key = Some(key);
        }
        if !self.missed.is_smaller_side() {
            self.end_side_page(node, mesh);
        }
        self.group_page.check(node);
        self.guest_pages.check(node);
    }

    fn end_side_page(&mut self, node: &ReportersPart, mesh: &Mesh) {
        self.side_page.end(node, |missing| {
            let mut down = down_members(mesh, node.id());
            down.retain(|member, _| missing.is_none_or(|missing| missing.contains(member)));
            let living = self.lasting.iter().filter(|member| member.state != Liveness::Down);
            living.count() < down.len()
        });
    }

    /// Tells the subscribers of this node as much of each return as no announcement has.
    fn tell_of_returns(&mut self, node: &ReportersPart) {
        let now = self.now();
        let mut untold = Epochs::new();
        for (member, epoch) in self.back.extract_if(.., |member, _| !self.watch.is_return_due(member)) {
            match self.watch.just_announced(&member, now) {
                Some(Change::Recovered) => {}
                // That has no alert, since the mesh has had none about the failure.
                Some(Change::Returned) => {
                    let (change, census) = (Change::Recovered, self.watch.census());
                    let back = Announcement {
                        change,
                        node: member,
                        epoch,
                        census,
                    };
                    Self::alert(&node.keeper(), &back, Audience::Local, None);
                }
                _ => _ = untold.insert(member, epoch),
            }
        }
        self.tell_locally(node, Change::Recovered, untold);
    }

    fn tell_locally(&self, node: &ReportersPart, change: Change, members: Epochs) {
        if members.is_empty() {
            return;
        }
        let census = self.watch.census();
        for (member, epoch) in members {
            let census = census.clone();
            let announcement = Announcement {
                change,
                node: member,
                epoch,
                census,
            };
            Self::announce(node, &announcement, Audience::Local, None);
        }
    }
}

/// The members without an alert about their failure.
fn unreported(node: &ReportersPart, mut members: Epochs) -> Epochs {
    members.retain(|member, _| !node.known_alerts().is_raised(&key(NODE_FAILURE, member.as_str())));
    members
}

/// The lasting members that are down and not forgotten. A node that has restarted during a cut may only remember them. What
/// an ephemeral node remembers may be long out of date. A member that is refused for its release runs, and has its own alert.
fn down_members(mesh: &Mesh, own: &NodeId) -> Epochs {
    let remembered = mesh.missing_members().into_iter().filter(|_| !mesh.is_ephemeral(own));
    let mut down: Epochs = remembered.map(|(member, _)| (member.node, member.epoch)).collect();
    for member in mesh.lives() {
        match member.life == Life::Down && !member.is_ephemeral {
            true => down.insert(member.node, member.epoch),
            false => down.remove(&member.node),
        };
    }
    let too_old = mesh.too_old();
    down.retain(|member, _| !too_old.contains(member));
    down
}

/// The members of other zones, which these zones report.
fn of_other_zones(mesh: &Mesh) -> Vec<NodeId> {
    let remembered = mesh
        .missing_members()
        .into_iter()
        .map(|(member, _)| (member.node, member.zone));
    let all = mesh
        .lives()
        .into_iter()
        .map(|member| (member.node, member.zone))
        .chain(remembered);
    let others = all.filter(|(_, zone)| zone.is_some() && zone.as_ref() != mesh.zone());
    others.map(|(member, _)| member).collect()
}
