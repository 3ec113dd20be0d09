//! Gives backups the consumers of NATS clients, and takes them back, also at a node without a listener.

use std::sync::Arc;

use bellwether::streams::{AdoptError, StreamName, Views};
use bellwether::{Node, Timestamp};
use bellwether_mesh::{BoxFuture, StoredRegister};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use crate::jetstream::definitions::{Consumer, Definitions};
use crate::jetstream::exchange;
use crate::jetstream::home::home_name;

/// The definitions at a node that serves no NATS clients.
struct WithoutListener(Arc<StoredRegister<Definitions>>);

/// Keeps the consumers of the mesh's NATS clients at a node that serves none, so that a backup or a restore there has them.
/// Runs until `stop` is cancelled. [`Nats::serve`](crate::Nats::serve) does this by itself.
pub fn keep_consumers(node: Node, stop: CancellationToken) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let kept = Arc::new(WithoutListener(exchange::new_register(&node)));
        // Most meshes have no NATS clients, and get no folder for them.
        if let Err(err) = kept.0.load_if_there() {
            tracing::warn!(%err, "the consumers of NATS clients cannot be kept on disk");
        }
        node.streams().set_views(Arc::<WithoutListener>::downgrade(&kept));
        exchange::share_and_store(&node, &kept.0, &stop).await;
        // Without a journal that ends at once, and backups still need the definitions.
        stop.cancelled().await;
    })
}

impl Views for WithoutListener {
    fn consumers_of(&self, stream: &StreamName) -> Vec<Value> {
        consumers_of(&self.0.read(), stream)
    }

    fn restore_consumers(&self, stream: &StreamName, consumers: Vec<Value>) {
        // The listener at which a temporary consumer was defined deletes it when it is unused. Here nobody would.
        let is_lasting = |consumer: &Consumer| consumer.config.inactive_after().is_none();
        restore_consumers(&mut self.0.write(), stream, consumers, is_lasting);
        self.0.notify();
    }

    fn adopt(self: Arc<Self>, _: StreamName) -> BoxFuture<'static, Result<(), AdoptError>> {
        Box::pin(async { Err(AdoptError::NoListener) })
    }
}

pub(super) fn consumers_of(definitions: &Definitions, stream: &StreamName) -> Vec<Value> {
    let own = definitions.consumers().filter(|known| is_of(known, stream));
    own.map(|known| json!(known)).collect()
}

/// Defines the `saved` consumers of a stream that this node `can_keep`.
pub(super) fn restore_consumers(
    definitions: &mut Definitions,
    stream: &StreamName,
    saved: Vec<Value>,
    can_keep: fn(&Consumer) -> bool,
) {
    let consumers = saved.into_iter().flat_map(serde_json::from_value::<Consumer>);
    for consumer in consumers.filter(|saved| is_of(saved, stream)) {
        if !can_keep(&consumer) {
            tracing::warn!(%stream, consumer = consumer.name, "only a node with a NATS listener restores a temporary consumer");
        } else if let Err(err) = definitions.set_consumer(&consumer, Timestamp::now()) {
            tracing::warn!(%stream, consumer = consumer.name, ?err, "a consumer is restored only as a work group: create it again");
        }
    }
}

/// Whether a consumer belongs to a stream. The consumer has the name that NATS clients use, which the mesh may have shortened.
fn is_of(consumer: &Consumer, stream: &StreamName) -> bool {
    home_name(&consumer.stream).as_ref() == Some(stream)
}
