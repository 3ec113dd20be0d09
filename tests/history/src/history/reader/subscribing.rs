//! Reads the calls of subscribers and their deliveries.

use std::sync::Arc;

use bellwether_message::Instance;

use super::Reader;
use crate::history::moment::Moment;
use crate::history::subscription::{Accepted, Item, Subscription};
use crate::kind::Kind;

impl<'e> Reader<'e, '_> {
    pub(super) fn on_subscribe(
        &mut self,
        now: Moment,
        epoch: u64,
        sub: u64,
        (instance, patterns): (Instance, &'e [Arc<str>]),
        from: &str,
    ) {
        let patterns = match self.history.patterns.set(patterns.iter().map(|text| &**text)) {
            Ok(set) => set,
            Err(err) => return self.malformed(now, &format!("invalid pattern: {err}")),
        };
        let ago_ms: Option<u64> = from.strip_prefix("ago:").and_then(|ms| ms.parse().ok());
        self.history.subscriptions.push(Subscription {
            id: sub,
            node: now.node,
            process: self.history.processes.find(now.node, epoch),
            instance,
            patterns,
            is_in_queue: self.history.patterns.is_queue(patterns),
            called: now,
            looks_back_to: ago_ms.map(|ms| now.t.saturating_sub(ms.saturating_mul(1_000))),
            asked_for_all: (from == "earliest").then_some(now),
            accepted: None,
            of: None,
            closed: None,
            items: Vec::new(),
        });
        let index = self.history.subscriptions.len() - 1;
        if self.by_subscription.insert(sub, index).is_some() {
            self.malformed(now, "the subscription's number is already used");
        }
    }

    pub(super) fn on_subscription(&mut self, now: Moment, kind: &'e Kind) {
        let (Kind::SubscribeOk { sub, .. }
        | Kind::Confirmed { sub, .. }
        | Kind::Resumed { sub, .. }
        | Kind::Unsubscribe { sub }
        | Kind::StreamEnded { sub }) = kind
        else {
            return;
        };
        let Some(index) = self.subscription(now, *sub) else {
            return;
        };
        match kind {
            Kind::SubscribeOk { unconfirmed, .. } => {
                self.report.subscriptions += 1;
                let view = self.history.subscriptions[index].process;
                let view = view.map(|process| &self.history.processes.get(process).view);
                let seen = view.filter(|view| view.is_reported).map(|view| view.epochs().to_vec());
                let accepted = Accepted {
                    moment: now,
                    unconfirmed: self.numbers(unconfirmed),
                    seen,
                };
                self.history.subscriptions[index].accepted = Some(accepted);
            }
            Kind::Confirmed { .. } => {}
            Kind::Resumed { of, .. } => {
                self.report.resumed += 1;
                if let Some(earlier) = self.subscription(now, *of) {
                    if earlier >= index {
                        return self.malformed(now, "it resumes a subscription that was made later");
                    }
                    self.history.subscriptions[earlier].close(now);
                    self.history.subscriptions[index].of = Some(earlier);
                }
            }
            _ => self.history.subscriptions[index].close(now),
        }
    }

    pub(super) fn on_item(&mut self, now: Moment, kind: &'e Kind) {
        let (sub, feed) = match kind {
            Kind::Deliver { sub, feed, .. } | Kind::Gap { sub, feed, .. } | Kind::EpochEnded { sub, feed, .. } => {
                (*sub, Some(feed))
            }
            Kind::Live { sub, .. } => (*sub, None),
            _ => return,
        };
        let Some(subscription) = self.subscription(now, sub) else {
            return;
        };
        let ledger = feed.map(|feed| {
            let origin = self.history.nodes.number(&feed.origin);
            self.ledger(origin, feed.origin_epoch, feed.instance)
        });
        let items = &mut self.history.subscriptions[subscription].items;
        items.push(Item { at: now.at, ledger });
    }
}
