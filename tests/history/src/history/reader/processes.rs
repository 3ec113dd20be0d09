//! Reads the starts and ends of nodes, and their membership views.

use super::Reader;
use crate::history::moment::Moment;
use crate::history::processes::EndKind;
use crate::invariant::Invariant;
use crate::kind::Kind;

impl<'e> Reader<'e, '_> {
    pub(super) fn on_process(&mut self, now: Moment, epoch: u64, kind: &'e Kind) {
        if matches!(kind, Kind::Start {}) {
            self.report.starts += 1;
            self.on_change(now);
            if let Err(known) = self.history.processes.begin(now.node, epoch, now) {
                let name = self.history.nodes.name(now.node);
                let description = format!("{name} starts with epoch {epoch} after epoch {known}: epochs must rise");
                self.findings.add(Invariant::I8, now.at, now.t, description);
            }
            return;
        }
        let Some(process) = self.history.processes.find(now.node, epoch) else {
            return self.malformed(now, "its epoch has not started");
        };
        match kind {
            Kind::Stop { unconfirmed } => {
                self.report.stops += 1;
                self.on_change(now);
                let unconfirmed = self.numbers(unconfirmed);
                let view = &self.history.processes.get(process).view;
                let seen = view.is_reported.then(|| view.epochs().to_vec());
                self.history
                    .processes
                    .end(process, now, EndKind::Stopped { unconfirmed, seen });
            }
            Kind::Kill {} => {
                self.report.kills += 1;
                self.on_change(now);
                self.history.processes.get_mut(process).killed = true;
                self.history.processes.end(process, now, EndKind::Dead);
            }
            Kind::OtherData {} => self.history.processes.get_mut(process).has_forgotten = true,
            Kind::Exit { code } => {
                self.history.processes.get_mut(process).exit = Some((now.at, *code));
                self.history.processes.end(process, now, EndKind::Dead);
            }
            Kind::Panicked { text } => {
                let name = self.history.nodes.name(now.node);
                let description = format!("{name} panicked: {text}");
                self.findings.add(Invariant::I14, now.at, now.t, description);
            }
            _ => {}
        }
    }

    pub(super) fn on_view(&mut self, now: Moment, epoch: u64, kind: &'e Kind) {
        self.history.has_views = true;
        let Some(observer) = self.history.processes.find(now.node, epoch) else {
            return self.malformed(now, "its epoch has not started");
        };
        match kind {
            Kind::MemberUp { member, member_epoch } => {
                let member = self.history.nodes.number(member);
                let epoch = self.epoch(member, *member_epoch);
                self.history.processes.get_mut(observer).view.up(member, epoch, now);
                self.end_down(observer, member, epoch, now.t);
            }
            Kind::MemberDown { member, member_epoch } => {
                self.report.downs += 1;
                let (member, epoch) = (self.history.nodes.number(member), *member_epoch);
                let processes = &mut self.history.processes;
                processes.get_mut(observer).view.down(member, epoch, now);
                if let Some(process) = processes.find(member, epoch)
                    && !processes.get(process).ended_by(now.t)
                {
                    self.history.downs.begin(observer, process, now);
                }
            }
            Kind::MemberLeft { member, member_epoch } => {
                let member = self.history.nodes.number(member);
                let observer = self.history.processes.get_mut(observer);
                observer.view.down(member, *member_epoch, now);
            }
            Kind::View { members } => {
                let members: Vec<(usize, u64)> = self
                    .numbers(members)
                    .into_iter()
                    .filter(|member| *member != now.node)
                    .map(|member| (member, self.epoch(member, 0)))
                    .collect();
                self.history.processes.get_mut(observer).view.set(&members, now);
                for (member, epoch) in members {
                    self.end_down(observer, member, epoch, now.t);
                }
            }
            _ => {}
        }
    }

    /// Returns `given`, or the epoch that is running if `given` is 0.
    fn epoch(&self, node: usize, given: u64) -> u64 {
        let process = self.history.processes.find(node, given);
        process.map_or(given, |process| self.history.processes.get(process).epoch)
    }

    fn end_down(&mut self, observer: usize, member: usize, epoch: u64, t: u64) {
        if let Some(process) = self.history.processes.find(member, epoch) {
            self.history.downs.end(observer, process, t);
        }
    }
}
