//! The members or the backends of the mesh, as a stream from one node that survives its restarts.

use std::future::poll_fn;
use std::marker::PhantomData;

use hyper::Request;
use serde::de::DeserializeOwned;

use crate::client::Client;
use crate::error::CallError;
use crate::event_stream::{EventStream, Loss};
use crate::lasting_stream::{Change, Dialing, LastingStream};

impl Client {
    /// Watches a list, by the path and query of its route below `/v1/watch`.
    #[doc(hidden)]
    pub async fn watch_list<L>(&self, path_and_query: &str) -> Result<ListWatch<L>, CallError> {
        let client = self.clone();
        let target = path_and_query.to_owned();
        let dial = move || -> Dialing {
            let (client, request) = (client.clone(), Request::get(target.as_str()));
            Box::pin(async move { EventStream::open(&client, request).await })
        };
        Ok(ListWatch {
            stream: LastingStream::new(dial().await?),
            dial: Box::new(dial),
            lists: PhantomData,
        })
    }
}

/// A stream of lists. Dropping it ends the stream.
#[doc(hidden)]
pub struct ListWatch<L> {
    stream: LastingStream,
    dial: Box<dyn Fn() -> Dialing + Send + Sync>,
    lists: PhantomData<L>,
}

impl<L: DeserializeOwned> ListWatch<L> {
    /// The next list. After a loss that [may heal](Loss::may_heal), the next call returns the first list of a new connection,
    /// which has no `changes`. After any other loss, it waits for ever. Cancel safe.
    pub async fn next(&mut self) -> Result<L, Loss> {
        loop {
            while let Some(event) = self.stream.received() {
                // The only other item is an error before the end. If it lasts, the next connection is refused with it.
                if let Ok(list) = serde_json::from_slice(&event.data) {
                    self.stream.on_progress();
                    return Ok(list);
                }
            }
            match poll_fn(|context| self.stream.poll(context, &self.dial)).await {
                Some(Change::Received | Change::Reconnected { .. }) => {}
                Some(Change::Lost(loss)) => return Err(loss),
                Some(Change::Failed(err) | Change::NotResumed(err)) => return Err(err.into()),
                None => std::future::pending().await,
            }
        }
    }
}

impl<L> std::fmt::Debug for ListWatch<L> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ListWatch").finish_non_exhaustive()
    }
}
