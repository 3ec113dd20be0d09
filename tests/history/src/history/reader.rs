//! Reads a history, event by event.
//!
//! Checks at once each event against earlier ones: levels, panics, epochs, and views at `quiet`. Deliveries to
//! subscribers are only collected, and checked later.

mod processes;
mod publishing;
mod subscribing;

use std::sync::Arc;

use bellwether_message::Instance;

use super::History;
use super::moment::{Clock, Moment};
use super::names::{FastMap, Names};
use super::settle::{Call, settle};
use crate::checks::{check_idle, check_size, check_views};
use crate::event::Event;
use crate::invariant::Invariant;
use crate::kind::Kind;
use crate::report::Report;
use crate::rules::Rules;
use crate::violation::Findings;

/// Reads all events.
pub(crate) fn read<'e>(
    events: &'e [Event],
    rules: &Rules,
    report: &mut Report,
    findings: &mut Findings,
) -> History<'e> {
    let mut reader = Reader {
        rules,
        report,
        findings,
        calls: Vec::new(),
        by_call: FastMap::default(),
        by_feed: FastMap::default(),
        by_subscription: FastMap::default(),
        fault_names: Names::default(),
        last_change: 0,
        has_changed: false,
        history: History {
            events,
            clock: Clock::new(rules.clock_tolerance),
            nodes: Names::default(),
            topics: Names::default(),
            patterns: Default::default(),
            processes: Default::default(),
            ledgers: Vec::new(),
            subscriptions: Vec::new(),
            faults: Default::default(),
            downs: Default::default(),
            has_views: false,
            quiet: None,
            end: 0,
        },
    };
    for (at, event) in events.iter().enumerate() {
        reader.on_event(at, event);
    }
    let Reader { calls, mut history, .. } = reader;
    settle(&mut history, calls, findings);
    history
}

struct Reader<'e, 'r> {
    rules: &'r Rules,
    report: &'r mut Report,
    findings: &'r mut Findings,
    calls: Vec<Call>,
    /// Indices of the calls, by node, epoch and call number.
    by_call: FastMap<(usize, u64, u64), usize>,
    by_feed: FastMap<(usize, u64, u8), usize>,
    by_subscription: FastMap<u64, usize>,
    fault_names: Names<'e>,
    /// Time of the last end of a fault, or start or end of a node.
    last_change: u64,
    /// Whether such a change, or the beginning of a fault, came after the last `quiet`.
    has_changed: bool,
    history: History<'e>,
}

impl<'e> Reader<'e, '_> {
    fn on_event(&mut self, at: usize, event: &'e Event) {
        self.report.events += 1;
        let node = self.history.nodes.number(&event.node);
        let now = Moment { t: event.t, at, node };
        if event.t < self.history.end {
            self.malformed(
                now,
                "its time is before that of the previous event: merge the histories first",
            );
        }
        self.history.end = self.history.end.max(event.t);
        match &event.kind {
            Kind::Deliver { .. } | Kind::Gap { .. } | Kind::EpochEnded { .. } | Kind::Live { .. } => {
                self.on_item(now, &event.kind);
            }
            Kind::PublishCall { .. } | Kind::PublishAck { .. } | Kind::PublishFail { .. } => {
                self.on_publish(now, event.epoch, &event.kind);
            }
            Kind::Stored { instance, seq } => self.on_stored(now, event.epoch, *instance, *seq),
            Kind::SubscribeCall {
                sub,
                instance,
                patterns,
                from,
            } => self.on_subscribe(now, event.epoch, *sub, (*instance, patterns.as_slice()), from),
            Kind::SubscribeOk { .. }
            | Kind::Confirmed { .. }
            | Kind::Resumed { .. }
            | Kind::Unsubscribe { .. }
            | Kind::StreamEnded { .. } => self.on_subscription(now, &event.kind),
            Kind::Start {}
            | Kind::OtherData {}
            | Kind::Stop { .. }
            | Kind::Kill {}
            | Kind::Exit { .. }
            | Kind::Panicked { .. } => self.on_process(now, event.epoch, &event.kind),
            Kind::MemberUp { .. } | Kind::MemberDown { .. } | Kind::MemberLeft { .. } | Kind::View { .. } => {
                self.on_view(now, event.epoch, &event.kind);
            }
            Kind::FaultBegin { .. } | Kind::FaultEnd { .. } | Kind::Quiet {} => self.on_driver(now, &event.kind),
            // Jobs are checked once all faults are known.
            Kind::WorkGroup { .. } | Kind::JobBegun { .. } | Kind::JobEnded { .. } | Kind::DeadLetter { .. } => {}
            // And these once the ends of all subscriptions are known.
            Kind::WouldConfirm { .. } => {}
            Kind::Size { what, value, bound } => {
                self.report.sizes += 1;
                check_size(now, &event.node, what, *value, *bound, self.findings);
            }
            Kind::Idle {
                what,
                before,
                after,
                slack,
            } => {
                self.report.idles += 1;
                check_idle(now, &event.node, what, [*before, *after], *slack, self.findings);
            }
        }
    }

    fn on_driver(&mut self, now: Moment, kind: &'e Kind) {
        match kind {
            Kind::FaultBegin { fault, nodes } => {
                self.report.faults += 1;
                self.has_changed = true;
                let (fault, nodes) = (self.fault_names.number(fault), self.sorted_numbers(nodes));
                self.history.faults.begin(fault, nodes, now.t);
            }
            Kind::FaultEnd { fault, nodes } => {
                self.on_change(now);
                let (fault, nodes) = (self.fault_names.number(fault), self.sorted_numbers(nodes));
                if !self.history.faults.end(fault, &nodes, now.t) {
                    self.malformed(now, "no fault with this name and nodes is active");
                }
            }
            _ => {
                self.report.quiets += 1;
                // Where only probes came in between, a later `quiet` just shows that the run went on for long enough.
                if self.history.quiet.is_none() || self.has_changed {
                    self.history.quiet = Some(now);
                }
                self.has_changed = false;
                if self.rules.liveness && self.history.has_views {
                    let checked = check_views(&self.history, self.rules, now, self.last_change, self.findings);
                    self.report.views_agreed += checked;
                }
            }
        }
    }

    fn on_change(&mut self, now: Moment) {
        self.last_change = now.t;
        self.has_changed = true;
    }

    fn ledger(&mut self, node: usize, epoch: u64, instance: Instance) -> usize {
        let History { ledgers, processes, .. } = &mut self.history;
        let key = (node, epoch, instance as u8);
        *self.by_feed.entry(key).or_insert_with(|| {
            ledgers.push(super::Ledger {
                node,
                epoch,
                instance,
                process: processes.find(node, epoch),
                messages: Vec::new(),
                unplaced: 0,
                stored: Vec::new(),
            });
            ledgers.len() - 1
        })
    }

    fn subscription(&mut self, now: Moment, sub: u64) -> Option<usize> {
        let known = self.by_subscription.get(&sub).copied();
        if known.is_none() {
            self.malformed(now, &format!("there is no subscribe_call with the number {sub}"));
        }
        known
    }

    fn numbers(&mut self, names: &'e [Arc<str>]) -> Vec<usize> {
        names.iter().map(|name| self.history.nodes.number(name)).collect()
    }

    fn sorted_numbers(&mut self, names: &'e [Arc<str>]) -> Vec<usize> {
        let mut numbers = self.numbers(names);
        numbers.sort_unstable();
        numbers
    }

    fn malformed(&mut self, now: Moment, description: &str) {
        let name = self.history.nodes.name(now.node);
        let description = format!("the history is wrong about {name}: {description}");
        self.findings.add(Invariant::Form, now.at, now.t, description);
    }
}
