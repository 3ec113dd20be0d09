//! Prints the messages that the nodes retain, of all instances in the order of time, and ends.

use std::collections::BTreeMap;

use anyhow::Context;
use bellwether_client::{Beginning, Client, Cursor, Delivery, Item, Subscription};
use bellwether_message::{Instance, Pattern, Timestamp};
use bytes::Bytes;
use tokio::task::JoinSet;

use super::notice::{notice_of, unsearched_zones};
use super::until::Until;
use super::{Printer, Subscribe, next_item};
use crate::failure::{Failure, print_warnings, succeed_if};
use crate::past::End;

impl Subscribe {
    /// Opens a subscription for each instance: a node merges the messages of one instance by time, not of several.
    pub(super) async fn open_each(&self, client: &Client) -> Result<Vec<Subscription>, Failure> {
        let mut instances: BTreeMap<Instance, Vec<(Instance, Pattern)>> = BTreeMap::new();
        for (instance, pattern) in &self.patterns {
            let patterns = instances.entry(*instance).or_default();
            patterns.push((*instance, pattern.clone()));
        }
        // At the same time, since each may wait seconds for other nodes.
        let mut opening = JoinSet::new();
        for patterns in instances.into_values() {
            opening.spawn(self.open(client, patterns));
        }
        let mut subscriptions = Vec::new();
        while let Some(opened) = opening.join_next().await {
            let opened = opened.context("cannot subscribe")?;
            subscriptions.push(opened.map_err(|err| self.subscribe_failure(err))?);
        }
        Ok(subscriptions)
    }
}

/// Prints the retained messages that these subscriptions, one for each instance, return. Exit code 1 if a node could
/// not be asked, or messages of the period are missing.
pub(super) async fn print(
    printer: Printer,
    subscriptions: Vec<Subscription>,
    from: Option<Beginning>,
    until: End,
) -> Result<(), Failure> {
    let mut reader = Reader {
        until: Until::new(until, Timestamp::now()),
        has_cursors: subscriptions.len() == 1,
        has_beginning: matches!(
            from,
            Some(Beginning::Time(_) | Beginning::After(_) | Beginning::Cursor(_))
        ),
        is_complete: true,
        is_loss_known: false,
        printer,
    };
    let mut feeds: Vec<(Subscription, Option<Next>)> = subscriptions.into_iter().map(|each| (each, None)).collect();
    while reader.printer.remaining != Some(0) {
        for (subscription, next) in &mut feeds {
            if next.is_none() {
                *next = reader.next_of(subscription).await?;
            }
        }
        feeds.retain(|(_, next)| next.is_some());
        let earliest = feeds
            .iter_mut()
            .min_by_key(|(_, next)| next.as_ref().map(|next| next.published_at));
        let Some(next) = earliest.and_then(|(_, next)| next.take()) else {
            break;
        };
        reader.printer.print(None, &next.json, next.cursor.as_ref())?;
    }
    reader.printer.output.flush()?;
    succeed_if(reader.is_complete)
}

/// The next message of an instance.
struct Next {
    published_at: Timestamp,
    json: Bytes,
    cursor: Option<Cursor>,
}

/// Reads messages, and prints gaps and other notices between them.
struct Reader {
    printer: Printer,
    until: Until,
    /// Whether to print resume tokens. Each belongs to one subscription, and is no position in the others.
    has_cursors: bool,
    /// Whether the period has a beginning of its own, and not that of what the nodes retain.
    has_beginning: bool,
    /// Whether all nodes have answered, and nothing of the period is missing.
    is_complete: bool,
    /// Whether the loss of the node was reported. All subscriptions lose it together.
    is_loss_known: bool,
}

impl Reader {
    /// The next message of a subscription that belongs to the period; `None` if no more are retained.
    async fn next_of(&mut self, subscription: &mut Subscription) -> Result<Option<Next>, Failure> {
        while let Some(item) = next_item(subscription, &mut self.printer.output).await? {
            let json = match item {
                Item::Json(json) => json,
                Item::Lost(_) if !std::mem::replace(&mut self.is_loss_known, true) => {
                    self.printer.on_item(item, subscription)?;
                    continue;
                }
                Item::Reconnected(_) => {
                    self.until.on_reconnected();
                    continue;
                }
                _ => continue,
            };
            let cursor = subscription.cursor().filter(|_| self.has_cursors);
            match notice_of(&json) {
                None => {
                    if let Some(published_at) = self.until.on_message(&json) {
                        let cursor = cursor.cloned();
                        return Ok(Some(Next {
                            published_at,
                            json,
                            cursor,
                        }));
                    }
                }
                // On how many nodes it is live matters for new messages only.
                Some(Delivery::Subscribed(report)) => {
                    print_warnings(
                        unsearched_zones(&report.unreached_zones)
                            .into_iter()
                            .chain(report.warning),
                    );
                }
                Some(Delivery::Live(mut live)) => {
                    live.incomplete
                        .retain(|node| !self.until.has_passed(live.instance, node));
                    self.is_complete &= live.incomplete.is_empty();
                    self.printer.print(Some(Delivery::Live(live)), &json, cursor)?;
                    return Ok(None);
                }
                Some(notice) if self.until.includes(&notice) => {
                    self.is_complete &= !self.is_hole(&notice);
                    self.printer.print(Some(notice), &json, cursor)?;
                }
                Some(_) => {}
            }
        }
        Ok(None)
    }

    /// Whether a notice says that messages may be missing that were asked for. Without a beginning, only the retained
    /// messages were asked for, and not those that have expired or ended with their node.
    fn is_hole(&self, notice: &Delivery) -> bool {
        match notice {
            Delivery::Gap(gap) => match &*gap.cause {
                // Somebody has deleted them on purpose.
                "purged" => false,
                "backlog_overrun" | "restarted" => self.has_beginning,
                _ => true,
            },
            Delivery::EpochEnded(ended) => self.has_beginning && ended.tail_unknown,
            _ => false,
        }
    }
}
