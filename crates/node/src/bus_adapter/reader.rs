//! A subscription of the bus of an embedded node.

use std::slice;
use std::task::{Context, Poll, ready};

use bellwether_broker::{Delivery, GapCause, SubscribeError};
use bellwether_bus::{Absences, Cursor, Error, Feed, Received, Wanted};
use bellwether_mesh::{ReplayFrom, StreamPosition, Subscription};
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt};

use crate::messaging::drain::Drain;
use crate::messaging::reach::Reach;
use crate::messaging::selection::SubscribeOptions;
use crate::node::Node;

pub(super) struct Reader {
    node: Node,
    wanted: Wanted,
    /// `None` after the last item.
    subscription: Option<Subscription>,
    position: StreamPosition,
    failure: BoxFuture<'static, String>,
    /// Set if it tells of absences.
    next_reach: Option<BoxFuture<'static, Reach>>,
    absences: Absences,
    drain: Option<Drain>,
}

impl Reader {
    pub(super) async fn open(node: &Node, wanted: Wanted) -> Result<Self, Error> {
        let from = match &wanted.after {
            Some(cursor) => ReplayFrom::after_token(cursor.as_str()).map_err(Error::failed)?,
            None => ReplayFrom::Live,
        };
        let from = from.for_instance(wanted.instance);
        let options = SubscribeOptions {
            from: from.clone(),
            reads_history: true,
            ..SubscribeOptions::default()
        };
        let subscription = match wanted.at_once {
            true => subscribe_at_once(node, &wanted),
            false => {
                let patterns = [wanted.pattern.clone()];
                (node.subscribe_with(wanted.instance, patterns, options).await).map(|(subscription, _)| subscription)
            }
        };
        let subscription = subscription.map_err(Error::failed)?;
        let supervisor = node.supervisor().clone();
        let first_reach = || std::future::ready(node.reach(&subscription)).boxed();
        Ok(Self {
            node: node.clone(),
            position: position_of(node, &subscription, &from),
            failure: async move { supervisor.failed().await }.boxed(),
            next_reach: wanted.tells_of_absences.then(first_reach),
            absences: Absences::default(),
            drain: None,
            subscription: Some(subscription),
            wanted,
        })
    }

    /// The next item; the caller ends the subscription after the last one.
    fn poll_open(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Received, Error>>> {
        while let Some(subscription) = &mut self.subscription {
            while let Some(next_reach) = &mut self.next_reach
                && let Poll::Ready(reach) = next_reach.poll_unpin(context)
            {
                *next_reach = self.node.reach_changed(subscription, &reach).boxed();
                if let Some(news) = self.absences.on_report(reach.unreached, reach.is_cut_off) {
                    return Poll::Ready(Some(Err(news)));
                }
            }
            if (self.drain.as_mut()).is_some_and(|drain| drain.is_over(slice::from_ref(subscription), context)) {
                break;
            }
            let delivery = match subscription.poll_next_unpin(context) {
                Poll::Ready(Some(delivery)) => delivery,
                Poll::Ready(None) => break,
                Poll::Pending => {
                    return Poll::Ready(Some(Err(Error::failed(ready!(self.failure.poll_unpin(context))))));
                }
            };
            self.position.record(&delivery);
            self.drain.iter_mut().for_each(Drain::on_delivered);
            let item = match delivery {
                Delivery::Message(message) => Ok(Received {
                    id: message.id(),
                    timestamp: message.timestamp(),
                    draft: message.to_draft(),
                }),
                // The instance's policy has ended the subscription, which reads too slowly.
                Delivery::Gap(gap) if gap.cause == GapCause::Disconnected => Err(self.subscribe_again()),
                Delivery::Gap(gap) => Err(Error::Gap(gap.view())),
                Delivery::EpochEnded(ended) if ended.tail_unknown => Err(Error::TailUnknown(ended.source.node.clone())),
                Delivery::Live(_) => {
                    self.position.on_replayed(subscription);
                    continue;
                }
                _ => continue,
            };
            return Poll::Ready(Some(item));
        }
        Poll::Ready(None)
    }

    /// Returns the item that reports it.
    fn subscribe_again(&mut self) -> Error {
        match subscribe_at_once(&self.node, &self.wanted) {
            Ok(subscription) => {
                self.position = position_of(&self.node, &subscription, &ReplayFrom::Live);
                self.subscription = Some(subscription).filter(|_| self.drain.is_none());
                Error::NotResumed
            }
            Err(err) => Error::failed(err),
        }
    }

    /// Moves the position past the messages that do not match.
    fn follow(&mut self) {
        if let Some(subscription) = &self.subscription {
            if self.position.has_unplaced() {
                self.position.place(subscription);
            }
            self.position.follow(subscription, self.node.mesh());
        }
    }
}

impl Feed<Received> for Reader {
    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Received, Error>>> {
        let item = ready!(self.poll_open(context));
        if matches!(item, None | Some(Err(Error::Failed(_)))) {
            self.follow();
            self.subscription = None;
        }
        Poll::Ready(item)
    }

    fn cursor(&mut self) -> Option<Cursor> {
        self.follow();
        let mut text = Vec::new();
        self.position.token()?.write(&mut text);
        Cursor::new(text.into())
    }

    fn drain(&mut self) {
        let begin = || Drain::begin(&self.node, self.subscription.as_slice());
        self.drain.get_or_insert_with(begin);
    }
}

/// Subscribes without waiting for other nodes. What they publish before they learn of it is fetched from them: a request may reach
/// its responder before the pattern for its reply does.
fn subscribe_at_once(node: &Node, wanted: &Wanted) -> Result<Subscription, SubscribeError> {
    let patterns = [wanted.pattern.clone()];
    let subscription = node.internals().subscribe_at_once(wanted.instance, patterns, None)?;
    drop(subscription.answering());
    Ok(subscription)
}

fn position_of(node: &Node, subscription: &Subscription, from: &ReplayFrom) -> StreamPosition {
    let mut position = StreamPosition::default();
    let nodes = (&**node.broker().source(), node.mesh());
    position.add_subscription(subscription, from, nodes, node.is_on_disk(subscription.instance()));
    position
}
