//! The lists of a watch on the socket, through restarts of the node.

use std::future::poll_fn;

use bellwether_bus::{BackendList, Error, Lists, MemberList};
use futures_util::{StreamExt, stream};
use serde_json::Value;

use crate::Client;
use crate::lasting_stream::{Change, Dialing, LastingStream};
use crate::socket::{Channel, Event, Notice};

/// A list that can be watched.
pub(super) trait List: Sized + Send + 'static {
    fn of(notice: Notice) -> Option<Self>;

    /// Stands for the list while the node is away.
    fn cut_off() -> Self;
}

impl List for MemberList {
    fn of(notice: Notice) -> Option<Self> {
        let Notice::Members(list) = notice else { return None };
        Some(list)
    }

    fn cut_off() -> Self {
        Self::new(Vec::new(), true)
    }
}

impl List for BackendList {
    fn of(notice: Notice) -> Option<Self> {
        let Notice::Backends(list) = notice else { return None };
        Some(list)
    }

    fn cut_off() -> Self {
        Self::new(Vec::new(), true)
    }
}

struct Watch {
    client: Client,
    /// Asks for the lists.
    frame: Value,
    channel: LastingStream<Channel>,
}

pub(super) async fn watch<L: List>(client: Client, frame: Value) -> Result<Lists<L>, Error> {
    let channel = Channel::watch(client.clone(), frame.clone()).await;
    let channel = LastingStream::new(channel.map_err(Error::failed)?);
    let lists = stream::unfold(Watch { client, frame, channel }, |mut watch| async move {
        let list = watch.next().await?;
        Some((list, watch))
    });
    Ok(lists.boxed())
}

impl Watch {
    async fn next<L: List>(&mut self) -> Option<Result<L, Error>> {
        let Self { client, frame, channel } = self;
        let dial = || -> Dialing<Channel> { Box::pin(Channel::watch(client.clone(), frame.clone())) };
        loop {
            while let Some(event) = channel.open().and_then(Channel::received) {
                if let Event::Notice(notice, _) = event
                    && let Some(list) = L::of(*notice)
                {
                    channel.on_progress();
                    return Some(Ok(list));
                }
            }
            match poll_fn(|context| channel.poll(context, dial)).await? {
                Change::Received | Change::Reconnected { .. } => {}
                Change::Lost(_) => return Some(Ok(L::cut_off())),
                Change::Failed(err) | Change::NotResumed(err) => return Some(Err(Error::failed(err))),
            }
        }
    }
}
