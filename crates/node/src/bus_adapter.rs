//! The [`Bus`] of an embedded node.

mod flow;
mod key;
mod reader;

use std::sync::Arc;

use bellwether_broker::{Attempt, PublishError};
use bellwether_bus::{
    Adapter, BackendList, Bus, Error, Failures, Feed, Flow, Key, Lists, MemberList, Received, Wanted,
};
use bellwether_message::{Draft, Instance, MessageId};
use bellwether_streams::Bucket;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use tokio_util::sync::CancellationToken;

use self::flow::NodeFlow;
use self::key::NodeKey;
use self::reader::Reader;
use crate::messaging::member_lists::{MemberLists, Newest};
use crate::messaging::publishing::Searched;
use crate::monitoring::backend_lists::BackendLists;
use crate::node::Node;

const NOT_JOINED: &str =
    "the node has not joined its mesh; check its secret, and that one of its seeds is on another host";

/// # Begin here
impl Node {
    /// A new [`Bus`] at this node. [Closing](Bus::close) it shuts the node down.
    pub fn bus(&self) -> Bus {
        Bus::new(OfNode {
            node: self.clone(),
            members: MemberLists::new(CancellationToken::new()),
            backends: BackendLists::new(CancellationToken::new()),
        })
    }
}

struct OfNode {
    node: Node,
    members: MemberLists,
    backends: BackendLists,
}

impl Adapter for OfNode {
    fn publish(&self, instance: Instance, draft: Draft) -> BoxFuture<'_, Result<MessageId, Error>> {
        Box::pin(async move {
            // A loop of publishes must leave time to the links, which may share its thread.
            tokio::task::coop::consume_budget().await;
            let id = publish_now(&self.node, instance, &draft).await?;
            if id.node == *self.node.id() {
                (self.node.stored(&id).await).map_err(|err| Error::Uncertain(err.into()))?;
            }
            Ok(id)
        })
    }

    fn flow(&self, failures: Arc<Failures>) -> Box<dyn Flow> {
        Box::new(NodeFlow::new(self.node.clone(), failures))
    }

    fn subscribe(&self, wanted: Wanted) -> BoxFuture<'_, Result<Box<dyn Feed<Received>>, Error>> {
        Box::pin(async move { Ok(Box::new(Reader::open(&self.node, wanted).await?) as _) })
    }

    fn watch_members(&self) -> BoxFuture<'_, Result<Lists<MemberList>, Error>> {
        Box::pin(async { Ok(lists_of(self.members.subscribe(&self.node))) })
    }

    fn watch_backends(&self, _service: &str) -> BoxFuture<'_, Result<Lists<BackendList>, Error>> {
        Box::pin(async { Ok(lists_of(self.backends.subscribe(&self.node, &self.members))) })
    }

    fn key(&self, bucket: &str, name: &str) -> Result<Box<dyn Key>, Error> {
        let bucket = Bucket::new(bucket).map_err(Error::failed)?;
        Ok(Box::new(NodeKey {
            bucket: self.node.streams().bucket(&bucket),
            name: name.to_owned(),
        }))
    }

    fn close(&self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async {
            let (has_joined, stopped) = (has_joined(&self.node).await, self.node.shutdown().await);
            let words = match stopped.unconfirmed.first() {
                _ if !has_joined => NOT_JOINED.to_owned(),
                Some(peer) => format!("not all peers have confirmed the last messages, among them {peer}"),
                None => return Ok(()),
            };
            Err(Error::Uncertain(words.into()))
        })
    }
}

fn lists_of<L: Clone + Send + Sync + 'static>(newest: Newest<L>) -> Lists<L> {
    let lists = stream::unfold(newest, |newest| async {
        let mut newest = newest.changed().await?;
        Some((newest.list().map(|list| Ok(L::clone(&list))), newest))
    });
    lists.filter_map(std::future::ready).boxed()
}

/// Waits for the first join if the node has just started. Otherwise a short program would find no responders, or exit before
/// any peer knows it.
async fn has_joined(node: &Node) -> bool {
    let Some(mesh) = node.mesh().filter(|mesh| !mesh.has_joined()) else {
        return true;
    };
    let left = mesh.join_timeout().saturating_sub(node.uptime());
    !left.is_zero() && tokio::time::timeout(left, mesh.joined()).await.is_ok()
}

/// Publishes a message without waiting for its disk.
async fn publish_now(node: &Node, instance: Instance, draft: &Draft) -> Result<MessageId, Error> {
    let has_joined = has_joined(node).await;
    if draft.reply_to.is_some() {
        node.internals().wait_for_responder(instance, &draft.topic).await;
    }
    if draft.reply_to.is_some() && !node.internals().has_responder(instance, &draft.topic) {
        return Err(match has_joined {
            true => Error::NoResponders,
            false => Error::failed(NOT_JOINED),
        });
    }
    let searching = (node.internals()).search_elsewhere(instance, draft, Attempt::default(), false);
    let _under_way = match searching.await.map_err(failure)? {
        Searched::New(under_way) => under_way,
        Searched::Published(id) => return Ok(id),
        Searched::Later(_) => return Err(Error::failed("a delayed message has this idempotency key")),
    };
    node.internals().spool_room(instance, &draft.topic).await;
    let published = node.publish_once(instance, draft, Attempt::default());
    Ok(published.map_err(failure)?.id)
}

fn failure(err: PublishError) -> Error {
    match err {
        PublishError::UnknownOutcome => Error::Uncertain(err.into()),
        _ => Error::failed(err),
    }
}
