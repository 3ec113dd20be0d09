//! The [`Bus`] of a client. All but its locks goes by one [socket](crate::socket).

mod key;
mod reader;

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use bellwether_bus::{Adapter, Bus, Error, Failures, Feed, Key, MemberList, Received, Wanted};
use bellwether_message::{Draft, Instance, MessageId};
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, stream};

use self::key::ClientKey;
use self::reader::Reader;
use crate::lasting_stream::{Change, Dialing, LastingStream};
use crate::outbox::Flow;
use crate::request::NO_RESPONDERS;
use crate::socket::{Channel, Event, Notice};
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

    fn watch_members(&self) -> BoxFuture<'_, Result<BoxStream<'static, Result<MemberList, Error>>, Error>> {
        Box::pin(async move {
            let channel = Channel::watch_members(self.0.clone()).await.map_err(Error::failed)?;
            let watch = (self.0.clone(), LastingStream::new(channel));
            let lists = stream::unfold(watch, |(client, mut channel)| async move {
                let list = next_list(&client, &mut channel).await?;
                Some((list, (client, channel)))
            });
            Ok(lists.boxed())
        })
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

/// While the node is away, the list is empty and cut off.
async fn next_list(client: &Client, watch: &mut LastingStream<Channel>) -> Option<Result<MemberList, Error>> {
    let dial = || -> Dialing<Channel> { Box::pin(Channel::watch_members(client.clone())) };
    loop {
        while let Some(event) = watch.open().and_then(Channel::received) {
            if let Event::Notice(notice, _) = event
                && let Notice::Members(list) = *notice
            {
                watch.on_progress();
                return Some(Ok(list));
            }
        }
        match poll_fn(|context| watch.poll(context, dial)).await? {
            Change::Received | Change::Reconnected { .. } => {}
            Change::Lost(_) => return Some(Ok(MemberList::new(Vec::new(), true))),
            Change::Failed(err) | Change::NotResumed(err) => return Some(Err(Error::failed(err))),
        }
    }
}
