//! Carries out the requests of the JetStream API. The steps for only one kind of stream are in [`home`](super::home) and
//! [`view`](super::view).

mod consumers;
mod messages;
mod rights;
mod saved_reader;
mod stream_consumer;

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bellwether::audit::Change;
use bellwether::catalogue::tree;
use bellwether::streams::{StreamError, StreamName};
use bellwether::{Node, ReaderKind, Timestamp};
use bellwether_access::Session;
use bellwether_delivery::ReadySet;
use serde_json::{Map, Value, json};
use tokio::time::{Instant, timeout};

pub(crate) use self::messages::{direct_headers, publish_error};
pub(crate) use self::rights::may_purge;
pub(crate) use self::saved_reader::SavedReader;
pub(crate) use self::stream_consumer::{GroupConsumer, NewConsumer, StreamConsumer};
use crate::client::info::API_LEVEL;
use crate::jetstream::error::ApiError;
use crate::jetstream::frames::{Frame, Response};
use crate::jetstream::home::home_name;
use crate::jetstream::outbox::{Outbox, Room};
use crate::jetstream::stream::Stream;
use crate::jetstream::subjects::{Kind, Request};
use crate::server_context::ServerContext;

/// Time for all reading for one request. Messages that were not read by then are left out.
pub(super) const READ_WITHIN: Duration = Duration::from_secs(2);
/// A list waits this long for the state of a stream, as during an election. Client libraries wait 5 s for the list.
const LISTED_WITHIN: Duration = Duration::from_secs(4);
/// Streams or consumers in one response with their state, and in one with names only.
const PAGE: usize = 256;
const NAMES_PAGE: usize = 1024;
/// The time that clients read as "none".
pub(super) const NEVER: &str = "0001-01-01T00:00:00Z";

/// Type of the resource on `audit`.
pub(super) const STREAM: &str = "stream";

/// A request of one client.
pub(crate) struct Call {
    pub(super) server: Arc<ServerContext>,
    pub(super) session: Arc<Session>,
    pub(super) request: Request<'static>,
    subject: String,
    pub(super) payload: Vec<u8>,
    /// The consumer to create.
    new: Option<NewConsumer>,
    /// Nothing is read for it after this time.
    pub(super) until: Instant,
    /// While memory is short, a value above this size is not loaded.
    pub(super) max_loaded: Option<usize>,
    /// The size of a value that was not loaded. The answer is void then.
    pub(super) unloaded: OnceLock<usize>,
}

/// Headers and payload of the response to a request that fails.
pub(crate) fn refusal(kind: Kind, err: ApiError) -> (String, Vec<u8>) {
    match kind {
        // Its response is the message itself, so clients look for an error in the status.
        Kind::DirectGet => (err.status(), Vec::new()),
        _ => (String::new(), response(kind, Err(err))),
    }
}

/// Writes a response, or the error in its place.
pub(crate) fn response(kind: Kind, result: Result<Value, ApiError>) -> Vec<u8> {
    let mut response = Map::new();
    response.insert(
        "type".to_owned(),
        format!("io.nats.jetstream.api.v1.{}", kind.response()).into(),
    );
    match result {
        Ok(Value::Object(fields)) => response.extend(fields),
        Ok(_) => {}
        Err(err) => {
            response.insert("error".to_owned(), json!(err));
        }
    }
    Value::Object(response).to_string().into_bytes()
}

/// Reads the payload of a request; nothing stands for an empty object.
pub(super) fn read(payload: &[u8]) -> Result<Map<String, Value>, ApiError> {
    match payload.trim_ascii() {
        [] => Ok(Map::new()),
        payload => tree::parse(payload).map_err(|_| ApiError::BAD_JSON),
    }
}

pub(super) fn text<'a>(request: &'a Map<String, Value>, name: &str) -> Option<&'a str> {
    request
        .get(name)
        .and_then(Value::as_str)
        .filter(|text| !text.is_empty())
}

impl Call {
    pub(crate) fn new(
        server: Arc<ServerContext>,
        session: Arc<Session>,
        (request, subject): (&Request<'_>, &[u8]),
        payload: &[u8],
        new: Option<NewConsumer>,
    ) -> Self {
        Self {
            server,
            session,
            request: request.to_static(),
            subject: String::from_utf8_lossy(subject).into_owned(),
            payload: payload.to_vec(),
            new,
            until: Instant::now() + READ_WITHIN,
            max_loaded: None,
            unloaded: OnceLock::new(),
        }
    }

    /// Headers and payload of the response. If there are several, all of them go `to` the client as frames.
    pub(crate) async fn answer(mut self, to: String, outbox: Outbox) -> Option<(String, Vec<u8>)> {
        let (kind, request_bytes) = (self.request.kind, tree::size(&self.payload));
        // Only gets wait for the pool. Other requests must not be overtaken by later appends.
        let mut room = match kind {
            Kind::DirectGet | Kind::MessageGet => outbox.room_for_message(request_bytes, ReaderKind::Request).await,
            _ => outbox.room_for_request(request_bytes).await,
        };
        // A value that has to wait for memory is not loaded before.
        self.max_loaded = room.max_kept();
        let mut answer = self.try_to_answer(&to, &outbox, &mut room).await;
        let unloaded = self.unloaded.take();
        if !room.keeps(unloaded.unwrap_or(answer.1.len())) || unloaded.is_some() {
            answer.1 = Vec::new();
            self.max_loaded = None;
            room.end_trial().await;
            answer = self.try_to_answer(&to, &outbox, &mut room).await;
        }
        let (headers, payload) = answer;
        if kind != Kind::DirectGet || headers.starts_with("\r\n") {
            return Some((headers, payload));
        }
        // A status ends a batch, and must not overtake its messages. A client that is gone needs none.
        outbox.send(Frame::Response(Response { to, headers, payload })).await;
        None
    }

    async fn try_to_answer(&mut self, to: &str, outbox: &Outbox, room: &mut Room) -> (String, Vec<u8>) {
        let kind = self.request.kind;
        self.until = Instant::now() + READ_WITHIN;
        let answered = match kind {
            _ if let Err(err) = self.look_for_stream().await.and_then(|()| self.check_rights()) => Err(err),
            Kind::DirectGet => match self.stream() {
                Ok(ref stream @ Stream::Home(ref home)) => {
                    self.get_from_home(&home.name, stream, to, (outbox, room)).await
                }
                _ => self.get_directly().await,
            },
            _ => self
                .result()
                .await
                .map(|result| (String::new(), response(kind, Ok(result)))),
        };
        answered.unwrap_or_else(|err| refusal(kind, err))
    }

    /// Asks the other nodes for a stream that this one does not know. Fails if this node has not joined them: a client
    /// that hears "not found" creates the stream.
    async fn look_for_stream(&self) -> Result<(), ApiError> {
        // A new stream may have taken the place of an instance.
        let stream = self.stream().ok();
        let is_known = stream
            .as_ref()
            .is_some_and(|known| known.created().is_some() || self.request.kind != Kind::StreamInfo);
        let name = home_name(self.request.stream());
        let Some(name) = name.filter(|_| self.request.kind != Kind::StreamCreate && !is_known) else {
            return Ok(());
        };
        match self.server.node.streams().find(&name).await {
            Err(err @ StreamError::NotJoined { .. }) if stream.is_none() => Err(ApiError::of_stream(err)),
            _ => Ok(()),
        }
    }

    async fn result(&self) -> Result<Value, ApiError> {
        match self.request.kind {
            Kind::StreamCreate | Kind::StreamUpdate if self.is_for_home() => self.set_home_stream().await,
            Kind::AccountInfo => Ok(self.account()),
            Kind::StreamNames => self.stream_names(),
            Kind::StreamList => self.stream_list().await,
            Kind::StreamCreate | Kind::StreamUpdate => self.set_view().await,
            Kind::StreamInfo => match self.stream()? {
                Stream::Home(home) => self.home_info(&home.name, &read(&self.payload)?).await,
                // A program that finds no stream creates its own, which then takes the place of the instance.
                Stream::View(view) if !self.is_in_use(&view) => Err(ApiError::STREAM_NOT_FOUND),
                Stream::View(view) => self.view_info(&view).await,
            },
            Kind::StreamDelete => self.delete_stream().await.inspect(|_| self.release_stream()),
            Kind::MessageGet => self.get_message().await,
            Kind::ConsumerCreate | Kind::DurableCreate => self.create_consumer().await,
            Kind::ConsumerInfo => self.consumer_info(&self.group_consumer()?).await,
            Kind::ConsumerDelete => self.delete_consumer(),
            Kind::ConsumerPause => self.pause_consumer(),
            Kind::ConsumerNames => self.consumer_names(),
            Kind::ConsumerList => self.consumer_list().await,
            Kind::StreamPurge | Kind::MessageDelete => match self.stream()? {
                Stream::Home(home) if self.request.kind == Kind::StreamPurge => self.purge(&home.name).await,
                Stream::Home(home) => self.delete_message(&home.name).await,
                Stream::View(_) => Err(ApiError::bad_request(
                    "messages cannot be deleted: the nodes keep them for as long as their instance is configured",
                )),
            },
            Kind::StepDown => match self.stream()? {
                Stream::Home(home) => self.step_down(&home.name).await,
                Stream::View(_) => Err(ApiError::bad_request(
                    "this stream has no leader: each node keeps its own messages",
                )),
            },
            Kind::ConsumerReset => self.reset_consumer().await,
            Kind::Next | Kind::DirectGet => Err(ApiError::bad_request("not supported")),
        }
    }

    /// Records on `audit` what the client has done.
    pub(in crate::jetstream) fn audit(&self, change: Change) {
        self.server.node.internals().audit(self.session.caller().name(), change);
    }

    /// Records that the client has created, changed or deleted a stream with a home, and tells subscribers of advisories.
    /// `before` and `after` are its configurations, or `null`.
    pub(in crate::jetstream) fn audit_stream(
        &self,
        (stream, given_name): (&StreamName, &str),
        before: &Value,
        after: &Value,
    ) {
        let change = Change::between(STREAM, stream.as_str(), before, after);
        self.server.advise_stream(given_name, change.action());
        self.audit(change);
    }

    fn stream(&self) -> Result<Stream, ApiError> {
        self.server.stream(self.request.stream())
    }

    fn account(&self) -> Value {
        let (mut memory, mut storage) = (0, 0);
        for info in self.server.node.instances() {
            match self.server.node.store_figures(info.instance) {
                Some(metrics) => storage += metrics.bytes,
                None => memory += info.backlog_bytes,
            }
        }
        let consumers = self.server.node.groups().len();
        json!({
            "memory": memory, "storage": storage,
            "streams": self.server.streams(None).len(), "consumers": consumers,
            "limits": {
                "max_memory": -1, "max_storage": -1, "max_streams": -1, "max_consumers": -1, "max_ack_pending": -1,
                "memory_max_stream_bytes": -1, "storage_max_stream_bytes": -1, "max_bytes_required": false,
            },
            "api": {"level": API_LEVEL, "total": 0, "errors": 0},
        })
    }

    fn stream_names(&self) -> Result<Value, ApiError> {
        let request = read(&self.payload)?;
        let streams = self.server.streams(text(&request, "subject"));
        let names: Vec<&str> = streams.iter().map(Stream::name).collect();
        Ok(page(&request, "streams", &names))
    }

    async fn stream_list(&self) -> Result<Value, ApiError> {
        let request = read(&self.payload)?;
        let mut streams = self.server.streams(text(&request, "subject"));
        // Clients ask for the next page at the number of streams that they have got, so missing streams come last.
        streams.sort_by_key(|stream| self.is_home_away(stream));
        let (offset, mut total) = (offset(&request), streams.len());
        let on_page: Vec<&Stream> = streams.iter().skip(offset).take(PAGE).collect();
        let (request, mut states) = (&request, Vec::new());
        for stream in &on_page {
            states.push(async move {
                let state = timeout(LISTED_WITHIN, self.home_info(stream.home_name()?, request)).await;
                state.ok()
            });
        }
        let states = all_at_once(states).await;
        let (mut infos, mut missing) = (Vec::new(), Vec::new());
        for (stream, state) in on_page.into_iter().zip(states) {
            match (stream, state) {
                (Stream::View(view), _) => infos.push(self.view_info(view).await?),
                (_, Some(Ok(info))) => infos.push(info),
                // It was deleted meanwhile.
                (_, Some(Err(err))) if err == ApiError::STREAM_NOT_FOUND => total -= 1,
                _ => missing.push(stream.name()),
            }
        }
        // Only streams are left that the previous page has named as missing. Clients would ask for them without end.
        if offset > 0 && infos.is_empty() && offset.saturating_add(missing.len()) == total {
            (total, missing) = (offset, Vec::new());
        }
        let mut list = json!({"total": total, "offset": offset, "limit": PAGE, "streams": infos});
        if let Some(list) = list.as_object_mut().filter(|_| !missing.is_empty()) {
            list.insert("missing".to_owned(), missing.into());
        }
        Ok(list)
    }

    fn is_home_away(&self, stream: &Stream) -> bool {
        let node = &self.server.node;
        let home = stream.home_name().and_then(|name| node.streams().get(name));
        home.zip(node.internals().mesh())
            .is_some_and(|(info, mesh)| mesh.is_away(&info.home))
    }

    /// Deletes a stream with the consumers that clients have created there.
    async fn delete_stream(&self) -> Result<Value, ApiError> {
        let stream = self.stream()?;
        match &stream {
            Stream::Home(home) => self.delete_home_stream(&home.name, &stream).await?,
            Stream::View(view) => self.delete_view(view)?,
        }
        Ok(json!({"success": true}))
    }
}

/// Waits for the entries of a list at the same time, since each may wait for a silent node. Keeps their order.
async fn all_at_once<T>(entries: Vec<impl Future<Output = T>>) -> Vec<T> {
    let (mut open, mut done) = (ReadySet::default(), BTreeMap::new());
    for entry in entries {
        open.insert(Box::pin(entry));
    }
    while !open.is_empty() {
        let next = poll_fn(|context| open.poll_next(context, |entry, context| entry.as_mut().poll(context)));
        let (key, entry) = next.await;
        open.remove(key);
        done.insert(key, entry);
    }
    done.into_values().collect()
}

/// When a node has started.
pub(super) fn started(node: &Node) -> Timestamp {
    i64::try_from(node.epoch().0).map_or(Timestamp::from_millis(0), Timestamp::from_millis)
}

fn offset(request: &Map<String, Value>) -> usize {
    let offset = request.get("offset").and_then(Value::as_u64).unwrap_or(0);
    usize::try_from(offset).unwrap_or(usize::MAX)
}

/// The part of a list of names that a client asks for.
fn page(request: &Map<String, Value>, what: &str, names: &[&str]) -> Value {
    let offset = offset(request);
    let page: Vec<&str> = names.iter().copied().skip(offset).take(NAMES_PAGE).collect();
    json!({"total": names.len(), "offset": offset, "limit": NAMES_PAGE, what: page})
}
