//! One client's watch of a list of the mesh, by HTTP or on a WebSocket: its selection, at once and after each change.

use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::http::HeaderMap;
use axum::response::Response;
use bellwether::member_lists::Newest;
use bellwether_access::{Caller, Permit, Session};
use bellwether_delivery::{Reason, Refusal};
use futures_core::future::BoxFuture;
use serde::Serialize;

use crate::api::Api;
use crate::http::client::Client;
use crate::http::request::accepts_sse;
use crate::http::stream::{self, Items, Output};
use crate::http::stream_format::StreamFormat;

/// The part of a list that a client wants.
pub(crate) trait Selection: Send + Unpin + 'static {
    type List: Serialize + Send + Sync;

    /// The name of its server-sent events.
    const EVENT: &str;

    fn subscribe(api: &Api) -> Newest<Self::List>;

    fn select(&self, all: &Self::List) -> Self::List;

    /// The item for a client that has had the list `before`, unless nothing has changed for it.
    fn news(before: &Self::List, list: Self::List) -> Option<Self::List>;
}

pub(crate) fn format(given: Option<&str>, headers: &HeaderMap) -> Result<StreamFormat, Refusal> {
    match given {
        Some("sse") => Ok(StreamFormat::Sse),
        None if accepts_sse(headers) => Ok(StreamFormat::Sse),
        None | Some("ndjson") => Ok(StreamFormat::Ndjson),
        Some(_) => Err(Refusal::bad_query("`format` must be ndjson or sse")),
    }
}

pub(crate) fn respond(
    api: &Api,
    client: &Client,
    selection: impl Selection,
    format: StreamFormat,
) -> Result<Response, Refusal> {
    let watch = ListWatch::open(api, client.session(), selection)?;
    Ok(stream::respond(watch, format, client))
}

/// It has no queue: a client that reads slowly skips lists.
pub(crate) struct ListWatch<S: Selection> {
    selection: S,
    /// The whole list from which the previous item was made. Shared with other watchers.
    sent: Option<Arc<S::List>>,
    next: BoxFuture<'static, Option<Newest<S::List>>>,
    _permit: Permit,
}

impl<S: Selection> ListWatch<S> {
    pub(crate) fn open(api: &Api, session: &Session, selection: S) -> Result<Self, Refusal> {
        session.caller().may_look()?;
        Ok(Self {
            _permit: session.permit_subscription()?,
            selection,
            sent: None,
            next: Box::pin(S::subscribe(api).changed()),
        })
    }

    /// The next list that differs for this client. After an error, it must not be polled again.
    pub(crate) fn poll_list(&mut self, context: &mut Context<'_>) -> Poll<Result<S::List, Refusal>> {
        loop {
            let Some(mut newest) = ready!(self.next.as_mut().poll(context)) else {
                return Poll::Ready(Err(Refusal::new(Reason::Stopping, "the node is shutting down")));
            };
            let all = newest.list();
            self.next = Box::pin(newest.changed());
            let Some(all) = all else { continue };
            let list = self.selection.select(&all);
            let news = match self.sent.replace(all) {
                Some(before) => S::news(&self.selection.select(&before), list),
                None => Some(list),
            };
            if let Some(list) = news {
                return Poll::Ready(Ok(list));
            }
        }
    }
}

impl<S: Selection> Items for ListWatch<S> {
    const TURN_ITEMS: usize = 1;

    /// Writes only heartbeats: at the beginning, no list has been sent.
    fn begin(&mut self, out: &mut Output) {
        if let Some(all) = &self.sent {
            out.format.item(S::EVENT, &self.selection.select(all), out.chunk.tail());
        }
    }

    fn fill(&mut self, out: &mut Output, context: &mut Context<'_>) {
        match self.poll_list(context) {
            Poll::Ready(Ok(list)) => out.format.item(S::EVENT, &list, out.chunk.tail()),
            Poll::Ready(Err(refusal)) => out.refuse(&refusal),
            Poll::Pending => {}
        }
    }

    fn check_access(&self, caller: &Caller) -> Result<(), Refusal> {
        Ok(caller.may_look()?)
    }
}
