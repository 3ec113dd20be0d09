//! The [`Bus`] of a client.

use bellwether_bus::{Adapter, Bus, Error, MemberList, Opening, Received};
use bellwether_message::{Draft, Instance, MessageId, Pattern};
use futures_util::future::{self, BoxFuture};
use futures_util::{StreamExt, stream};
use tokio::time::{Instant, sleep};

use crate::backoff::Backoff;
use crate::request::NO_RESPONDERS;
use crate::{CallError, Client, Continuation, Delivery, Loss, PublishError};

impl Client {
    /// A new [`Bus`] at the node of this client.
    pub fn bus(&self) -> Bus {
        Bus::new(OfClient(self.clone()))
    }
}

struct OfClient(Client);

impl OfClient {
    /// A service outlives the restarts of its node. So a publish that finds no node waits, as long as one under way does.
    async fn publish_when_there(&self, instance: Instance, draft: &Draft) -> Result<MessageId, PublishError> {
        let began = Instant::now();
        let mut backoff = Backoff::default();
        loop {
            let published = self.0.publish(instance, draft).await;
            let left = self.0.settings().options.repeat_within.saturating_sub(began.elapsed());
            match published {
                Err(PublishError::NotPublished {
                    source: CallError::Unreachable { .. },
                }) if !left.is_zero() => sleep(backoff.next_delay().min(left)).await,
                published => return published,
            }
        }
    }
}

impl Adapter for OfClient {
    fn publish(&self, instance: Instance, draft: Draft) -> BoxFuture<'_, Result<MessageId, Error>> {
        Box::pin(async move {
            self.publish_when_there(instance, &draft)
                .await
                .map_err(|err| match err {
                    _ if err.call().and_then(CallError::reason) == Some(NO_RESPONDERS) => Error::NoResponders,
                    PublishError::Draft { .. } | PublishError::NotPublished { .. } => Error::failed(err),
                    _ => Error::Uncertain(err.into()),
                })
        })
    }

    fn subscribe(&self, instance: Instance, pattern: Pattern, at_once: bool) -> Opening<'_, Received> {
        let is_queue = pattern.queue().is_some();
        let mut subscribe = self.0.subscribe([(instance, pattern)]);
        subscribe.waits_for_nodes = !at_once;
        Box::pin(async move {
            let deliveries = subscribe.open().await.map_err(Error::failed)?;
            let items = deliveries.filter_map(move |delivery| {
                future::ready(delivery.map_or_else(|err| Some(Err(Error::failed(err))), |it| item(it, is_queue)))
            });
            Ok(items.boxed())
        })
    }

    fn watch_members(&self) -> Opening<'_, MemberList> {
        Box::pin(async move {
            let watch = self.0.watch_members(None, None).await.map_err(Error::failed)?;
            let lists = stream::unfold(Some(watch), |watch| async move {
                let mut watch = watch?;
                match watch.next().await {
                    Err(Loss::Call { source }) if !source.may_heal() => Some((Err(Error::failed(source)), None)),
                    list => Some((
                        Ok(list.unwrap_or_else(|_| MemberList::new(Vec::new(), true))),
                        Some(watch),
                    )),
                }
            });
            Ok(lists.boxed())
        })
    }

    /// The node has each message whose publish has returned.
    fn close(&self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(future::ok(()))
    }
}

/// `None` for a notice that means no loss.
fn item(delivery: Delivery, is_queue: bool) -> Option<Result<Received, Error>> {
    Some(Err(match delivery {
        Delivery::Message(message) => {
            let mut draft = Draft::new(message.topic, message.event).headers(message.headers);
            (draft.reply_to, draft.correlation_id) = (message.reply_to, message.correlation_id);
            (draft.originating_node, draft.payload) = (Some(message.originating_node), message.payload.into());
            draft.content_type = message.content_type;
            return Some(Ok(Received {
                id: message.id,
                timestamp: message.timestamp,
                draft,
            }));
        }
        // After a disconnection, the subscription resumes before the gap, or reports that it could not.
        Delivery::Gap(gap) if !gap.is_disconnection() => Error::Gap(gap),
        Delivery::EpochEnded(ended) if ended.tail_unknown => Error::TailUnknown(ended.node),
        // The messages of a queue group are never replayed.
        Delivery::Reconnected(again) if is_queue || again.how != Continuation::Resumed => Error::NotResumed,
        _ => return None,
    }))
}
