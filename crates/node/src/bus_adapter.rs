//! The [`Bus`] of an embedded node.

use bellwether_broker::{Attempt, Delivery, GapCause, PublishError};
use bellwether_bus::{Adapter, Bus, Error, MemberList, Opening, Received};
use bellwether_mesh::Subscription;
use bellwether_message::{Draft, Instance, MessageId, Pattern};
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use tokio_util::sync::CancellationToken;

use crate::messaging::publishing::Searched;
use crate::monitoring::member_lists::MemberLists;
use crate::node::Node;

const NOT_JOINED: &str =
    "the node has not joined its mesh; check its secret, and that one of its seeds is on another host";

/// # Begin here
impl Node {
    /// A new [`Bus`] at this node. [Closing](Bus::close) it shuts the node down.
    pub fn bus(&self) -> Bus {
        Bus::new(OfNode(self.clone(), MemberLists::new(CancellationToken::new())))
    }
}

struct OfNode(Node, MemberLists);

impl OfNode {
    /// Waits for the first join if the node has just started. Otherwise a short program would find no responders, or exit before
    /// any peer knows it.
    async fn has_joined(&self) -> bool {
        let Some(mesh) = self.0.mesh().filter(|mesh| !mesh.has_joined()) else {
            return true;
        };
        let left = mesh.join_timeout().saturating_sub(self.0.uptime());
        !left.is_zero() && tokio::time::timeout(left, mesh.joined()).await.is_ok()
    }
}

impl Adapter for OfNode {
    fn publish(&self, instance: Instance, draft: Draft) -> BoxFuture<'_, Result<MessageId, Error>> {
        Box::pin(async move {
            // A loop of publishes must leave time to the links, which may share its thread.
            tokio::task::coop::consume_budget().await;
            let has_joined = self.has_joined().await;
            if draft.reply_to.is_some() && !self.0.is_wanted(instance, draft.topic.as_str()) {
                return Err(if has_joined {
                    Error::NoResponders
                } else {
                    Error::failed(NOT_JOINED)
                });
            }
            let searching = self
                .0
                .internals()
                .search_elsewhere(instance, &draft, Attempt::default(), false);
            let _under_way = match searching.await.map_err(failure)? {
                Searched::New(under_way) => under_way,
                Searched::Published(id) => return Ok(id),
                Searched::Later(_) => return Err(Error::failed("a delayed message has this idempotency key")),
            };
            self.0.internals().spool_room(instance, &draft.topic).await;
            let id = self
                .0
                .publish_once(instance, &draft, Attempt::default())
                .map_err(failure)?
                .id;
            (self.0.stored(&id).await).map_err(|err| Error::Uncertain(err.into()))?;
            Ok(id)
        })
    }

    fn subscribe(&self, instance: Instance, pattern: Pattern, at_once: bool) -> Opening<'_, Received> {
        Box::pin(async move {
            let subscription = match at_once {
                true => self.0.internals().subscribe_at_once(instance, [pattern.clone()], None),
                false => self.0.subscribe(instance, [pattern.clone()]).await.map(|it| it.0),
            };
            let reader = Reader {
                node: self.0.clone(),
                subscription: subscription.map_err(Error::failed)?,
                pattern,
            };
            Ok(stream::unfold(Some(reader), |reader| async { reader?.next().await }).boxed())
        })
    }

    fn watch_members(&self) -> Opening<'_, MemberList> {
        let lists = stream::unfold(self.1.subscribe(&self.0), |newest| async {
            let mut newest = newest.changed().await?;
            Some((newest.list().map(|list| Ok(MemberList::clone(&list))), newest))
        });
        Box::pin(async { Ok(lists.filter_map(std::future::ready).boxed()) })
    }

    fn close(&self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async {
            let (has_joined, stopped) = (self.has_joined().await, self.0.shutdown().await);
            let words = match stopped.unconfirmed.first() {
                _ if !has_joined => NOT_JOINED.to_owned(),
                Some(peer) => format!("not all peers have confirmed the last messages, among them {peer}"),
                None => return Ok(()),
            };
            Err(Error::Uncertain(words.into()))
        })
    }
}

fn failure(err: PublishError) -> Error {
    match err {
        PublishError::UnknownOutcome => Error::Uncertain(err.into()),
        _ => Error::failed(err),
    }
}

struct Reader {
    node: Node,
    subscription: Subscription,
    pattern: Pattern,
}

impl Reader {
    /// The next item, and the reader unless that item is the last.
    async fn next(mut self) -> Option<(Result<Received, Error>, Option<Self>)> {
        let item = loop {
            let delivery = tokio::select! {
                biased;
                delivery = self.subscription.next() => delivery?,
                reason = self.node.supervisor().failed() => return Some((Err(Error::failed(reason)), None)),
            };
            match delivery {
                Delivery::Message(message) => {
                    break Ok(Received {
                        id: message.id(),
                        timestamp: message.timestamp(),
                        draft: message.to_draft(),
                    });
                }
                // The instance's policy has ended the subscription, which reads too slowly.
                Delivery::Gap(gap) if gap.cause == GapCause::Disconnected => {
                    match self
                        .node
                        .internals()
                        .subscribe_at_once(gap.instance, [self.pattern.clone()], None)
                    {
                        Ok(subscription) => self.subscription = subscription,
                        Err(err) => return Some((Err(Error::failed(err)), None)),
                    }
                    break Err(Error::NotResumed);
                }
                Delivery::Gap(gap) => break Err(Error::Gap(gap.view())),
                Delivery::EpochEnded(ended) if ended.tail_unknown => {
                    break Err(Error::TailUnknown(ended.source.node.clone()));
                }
                _ => {}
            }
        };
        Some((item, Some(self)))
    }
}
