//! The [`Bus`] of a client. All but its locks goes by one [socket](crate::socket).

mod key;
mod lists;
mod reader;

use std::sync::Arc;
use std::time::Duration;

use bellwether_bus::{Adapter, BackendList, Bus, Error, Failures, Feed, Key, Lists, MemberList, Received, Wanted};
use bellwether_message::{Draft, Instance, MessageId};
use futures_util::future::BoxFuture;
use serde_json::json;

use self::key::ClientKey;
use self::reader::Reader;
use crate::outbox::Flow;
use crate::request::NO_RESPONDERS;
use crate::{Assurance, CallError, Client, PublishError};

/// Longest wait of a sender's message for subscribers that are behind. A node takes no longer one.
const ROOM_WITHIN: Duration = Duration::from_secs(30);

impl Client {
    /// A new [`Bus`] at the node of this client. The buses of a client and its clones share one connection, a WebSocket. They need
    /// a node of release 0.10.0 or later.
    pub fn bus(&self) -> Bus {
        Bus::new(OfClient(self.clone()))
    }
}

struct OfClient(Client);

impl Adapter for OfClient {
    fn publish(&self, instance: Instance, draft: Draft) -> BoxFuture<'_, Result<MessageId, Error>> {
        Box::pin(async move {
            let published = self.0.publish_by_socket(instance, &draft).await;
            Ok(published.map_err(bus_error)?.id)
        })
    }

    fn flow(&self, failures: Arc<Failures>) -> Box<dyn bellwether_bus::Flow> {
        let assurance = Assurance::default().wait(ROOM_WITHIN);
        Box::new(Flow::of_sender(&self.0, &assurance, failures))
    }

    fn subscribe(&self, wanted: Wanted) -> BoxFuture<'_, Result<Box<dyn Feed<Received>>, Error>> {
        Box::pin(async move { Ok(Box::new(Reader::open(&self.0, wanted).await?) as _) })
    }

    fn watch_members(&self) -> BoxFuture<'_, Result<Lists<MemberList>, Error>> {
        Box::pin(lists::watch(self.0.clone(), json!({"op": "watch_members"})))
    }

    fn watch_backends(&self, service: &str) -> BoxFuture<'_, Result<Lists<BackendList>, Error>> {
        let frame = json!({"op": "watch_backends", "services": service});
        Box::pin(lists::watch(self.0.clone(), frame))
    }

    fn key(&self, bucket: &str, name: &str) -> Result<Box<dyn Key>, Error> {
        Ok(Box::new(ClientKey {
            bucket: self.0.bucket(bucket),
            name: name.to_owned(),
        }))
    }

    /// The node has each message whose publish has returned.
    fn close(&self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async {
            self.0.outbox().flush().await;
            Ok(())
        })
    }
}

impl bellwether_bus::Flow for Flow {
    fn try_send(&mut self, instance: Instance, draft: &Draft) -> bool {
        Self::try_send(self, instance, draft)
    }

    fn send<'a>(&'a mut self, instance: Instance, draft: &'a Draft) -> BoxFuture<'a, ()> {
        Box::pin(Self::send(self, instance, draft))
    }

    fn flush(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(Self::flush(self))
    }
}

pub(crate) fn bus_error(err: PublishError) -> Error {
    match err {
        _ if err.call().and_then(CallError::reason) == Some(NO_RESPONDERS) => Error::NoResponders,
        PublishError::Draft { .. } | PublishError::NotPublished { .. } => Error::failed(err),
        _ => Error::Uncertain(err.into()),
    }
}
