//! Carries out the requests of the JetStream API: requests about streams here, all others in the modules.

mod consumers;
mod messages;
mod rights;
mod stream_consumer;

use std::sync::Arc;

use bellwether::audit::Change;
use bellwether::streams::{StreamError, StreamName};
use bellwether::{Envelope, Node, ReplayFrom, Timestamp};
use bellwether_access::Session;
use bellwether_delivery::may_receive_all;
use serde_json::{Map, Value, json};
use tokio::sync::mpsc;
use tokio::time::Instant;

pub(crate) use self::messages::{check_last, direct_headers, publish_answer, publish_error};
pub(crate) use self::rights::may_purge;
pub(crate) use self::stream_consumer::{GroupConsumer, NewConsumer, StreamConsumer};
use crate::client::info::API_LEVEL;
use crate::jetstream::config::patterns_of;
use crate::jetstream::error::ApiError;
use crate::jetstream::frames::{Frame, Response};
use crate::jetstream::stream::Stream;
use crate::jetstream::subjects::{Kind, Request};
use crate::jetstream::view::config::{StreamConfig, StreamStorage};
use crate::jetstream::view::sequence::sequence_of;
use crate::jetstream::view::survey::{READ_WITHIN, Selection, Survey, count, newest};
use crate::server_context::ServerContext;
use crate::subject::write_subject;
use crate::subject_pattern::overlap;

/// Maximum number of messages that are counted to describe a stream. For a stream with more, this number is reported.
const MAX_COUNTED: u64 = 10_000;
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
    until: Instant,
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
        payload => serde_json::from_slice(payload).map_err(|_| ApiError::BAD_JSON),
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
        }
    }

    /// Headers and payload of the response. If there are several, all of them go `to` the client as frames.
    pub(crate) async fn answer(self, to: String, frames: mpsc::Sender<Frame>) -> Option<(String, Vec<u8>)> {
        let kind = self.request.kind;
        let answered = match kind {
            _ if let Err(err) = self.look_for_stream().await.and_then(|()| self.check_rights()) => Err(err),
            Kind::DirectGet => match self.stream() {
                Ok(
                    ref stream @ Stream {
                        home: Some(ref name), ..
                    },
                ) => self.get_from_home(name, stream, &to, &frames).await,
                _ => self.get_directly().await,
            },
            _ => self
                .result()
                .await
                .map(|result| (String::new(), response(kind, Ok(result)))),
        };
        let (headers, payload) = answered.unwrap_or_else(|err| refusal(kind, err));
        if kind != Kind::DirectGet || headers.starts_with("\r\n") {
            return Some((headers, payload));
        }
        // A status ends a batch, and must not overtake its messages. A client that is gone needs none.
        let _ = frames.send(Frame::Response(Response { to, headers, payload })).await;
        None
    }

    /// Asks the other nodes for a stream that this one does not know. Fails if this node has not joined them: a client
    /// that hears "not found" creates the stream.
    async fn look_for_stream(&self) -> Result<(), ApiError> {
        let name = StreamName::new(self.request.stream()).ok();
        let Some(name) = name.filter(|_| self.request.kind != Kind::StreamCreate && self.stream().is_err()) else {
            return Ok(());
        };
        match self.server.node.streams().find(&name).await {
            Err(err @ StreamError::NotJoined { .. }) => Err(ApiError::of_stream(err)),
            _ => Ok(()),
        }
    }

    async fn result(&self) -> Result<Value, ApiError> {
        if let Kind::StreamInfo | Kind::StreamPurge | Kind::MessageDelete = self.request.kind {
            let stream = self.stream()?;
            if let Some(name) = &stream.home {
                return match self.request.kind {
                    Kind::StreamPurge => self.purge(&stream).await,
                    Kind::MessageDelete => self.delete_message(&stream).await,
                    _ => self.home_info(name, &read(&self.payload)?).await,
                };
            }
        }
        match self.request.kind {
            Kind::StreamCreate | Kind::StreamUpdate if self.is_for_home() => self.set_home_stream().await,
            Kind::AccountInfo => Ok(self.account()),
            Kind::StreamNames => self.stream_names(),
            Kind::StreamList => self.stream_list().await,
            Kind::StreamCreate | Kind::StreamUpdate => self.set_stream().await,
            Kind::StreamInfo => self.stream_info(&self.stream()?).await,
            Kind::StreamDelete => self.delete_stream().await.inspect(|_| self.release_stream()),
            Kind::MessageGet => self.get_message().await,
            Kind::ConsumerCreate | Kind::DurableCreate => self.create_consumer().await,
            Kind::ConsumerInfo => self.consumer_info(&self.group_consumer()?).await,
            Kind::ConsumerDelete => self.delete_consumer(),
            Kind::ConsumerPause => self.pause_consumer(),
            Kind::ConsumerNames => self.consumer_names(),
            Kind::ConsumerList => self.consumer_list().await,
            Kind::StreamPurge | Kind::MessageDelete => Err(ApiError::bad_request(
                "messages cannot be deleted: the nodes keep them for as long as their instance is configured",
            )),
            Kind::ConsumerReset => self.reset_consumer().await,
            Kind::Next | Kind::DirectGet => Err(ApiError::bad_request("not supported")),
        }
    }

    /// Records on `audit` what the client has done.
    pub(in crate::jetstream) fn audit(&self, change: Change) {
        self.server.node.audit(self.session.caller().name(), change);
    }

    /// Records that the client has created, changed or deleted a stream with a home, and tells subscribers of advisories.
    /// `before` and `after` are its configurations, or `null`.
    pub(in crate::jetstream) fn audit_stream(&self, stream: &StreamName, before: &Value, after: &Value) {
        let change = Change::between(STREAM, stream.as_str(), before, after);
        self.server.advise_stream(stream.as_str(), change.action());
        self.audit(change);
    }

    fn stream(&self) -> Result<Stream, ApiError> {
        self.server.stream(self.request.stream())
    }

    /// Selects the messages of a stream.
    fn selection(&self, stream: &Stream) -> Selection {
        Selection {
            instance: stream.instance,
            patterns: stream.patterns(),
            from: stream.begin().map_or(ReplayFrom::Earliest, ReplayFrom::Time),
            until: self.until,
        }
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
            "streams": self.server.streams().len(), "consumers": consumers,
            "limits": {
                "max_memory": -1, "max_storage": -1, "max_streams": -1, "max_consumers": -1, "max_ack_pending": -1,
                "memory_max_stream_bytes": -1, "storage_max_stream_bytes": -1, "max_bytes_required": false,
            },
            "api": {"level": API_LEVEL, "total": 0, "errors": 0},
        })
    }

    fn streams(&self, request: &Map<String, Value>) -> Vec<Stream> {
        let mut streams = self.server.streams();
        if let Some(subject) = text(request, "subject") {
            streams.retain(|stream| stream.config.subjects.iter().any(|own| overlap(own, subject)));
        }
        streams
    }

    fn stream_names(&self) -> Result<Value, ApiError> {
        let request = read(&self.payload)?;
        let streams = self.streams(&request);
        let names: Vec<&str> = streams.iter().map(Stream::name).collect();
        Ok(page(&request, "streams", &names))
    }

    async fn stream_list(&self) -> Result<Value, ApiError> {
        let request = read(&self.payload)?;
        let streams = self.streams(&request);
        let mut infos = Vec::new();
        for stream in streams.iter().skip(offset(&request)).take(PAGE) {
            infos.push(match &stream.home {
                // One that was deleted meanwhile, or whose home is away, is left out.
                Some(name) => match self.home_info(name, &request).await {
                    Ok(info) => info,
                    Err(_) => continue,
                },
                None => self.stream_info(stream).await?,
            });
        }
        Ok(json!({"total": streams.len(), "offset": offset(&request), "limit": PAGE, "streams": infos}))
    }

    async fn set_stream(&self) -> Result<Value, ApiError> {
        let (config, instance) = StreamConfig::read(read(&self.payload)?)?;
        if config.name != self.request.stream() {
            return Err(ApiError::STREAM_NAME);
        }
        let is_update = self.request.kind == Kind::StreamUpdate;
        let known = self.server.definitions().check_stream(&config, instance, is_update)?;
        let known = known.filter(|known| known.created.is_some());
        // Programs that only read create their stream at each start, which changes nothing.
        if is_update || known.as_ref().is_none_or(|known| known.config.storage < config.storage) {
            self.may_store(instance, &patterns_of(&config.subjects))?;
        }
        let _claim = known.is_none().then(|| self.claim_stream()).transpose()?;
        let before = json!(self.stream().ok().map(|stream| stream.config));
        if config.storage != StreamStorage::Memory
            && let Err(err) = self.server.node.keep_on_disk(instance).await
            && config.storage == StreamStorage::File
        {
            return Err(ApiError::stream_config(format!(
                "storage `file` is not possible: {err}"
            )));
        }
        let is_new = self
            .server
            .change_definitions(|definitions| definitions.set_stream(config, instance, is_update, Timestamp::now()))?;
        let stream = self.stream()?;
        if is_new || is_update {
            let before = if is_new { &Value::Null } else { &before };
            self.audit(Change::between(STREAM, stream.name(), before, &json!(stream.config)));
        }
        if is_update {
            self.update_patterns(&stream);
        }
        let mut info = self.stream_info(&stream).await?;
        if let (Value::Object(info), false) = (&mut info, is_update) {
            info.insert("did_create".to_owned(), is_new.into());
        }
        Ok(info)
    }

    async fn stream_info(&self, stream: &Stream) -> Result<Value, ApiError> {
        let node = &self.server.node;
        let selection = self.selection(stream);
        let mut survey = Survey::default();
        if may_receive_all(self.session.caller(), stream.instance, &selection.patterns).is_ok() {
            let is_inside = |envelope: &Envelope| subject_in(stream, envelope).is_some();
            survey = count(node, selection.clone(), MAX_COUNTED, is_inside).await?;
            if survey.messages >= MAX_COUNTED {
                survey.last = newest(node, selection).await.ok().flatten().or(survey.last);
            }
        }
        let place = |envelope: &Option<Envelope>| match envelope {
            Some(envelope) => (sequence_of(envelope), envelope.timestamp().to_string()),
            None => (0, NEVER.to_owned()),
        };
        let ((first_seq, first_ts), (last_seq, last_ts)) = (place(&survey.first), place(&survey.last));
        let mut config = stream.config.clone();
        config.storage = match node.is_on_disk(stream.instance) {
            true => StreamStorage::File,
            false => StreamStorage::Memory,
        };
        let created = stream.created.unwrap_or_else(|| started(node));
        Ok(json!({
            "config": config, "created": created.to_string(), "ts": Timestamp::now().to_string(),
            "state": {
                "messages": survey.messages, "bytes": survey.bytes, "first_seq": first_seq, "first_ts": first_ts,
                "last_seq": last_seq, "last_ts": last_ts, "consumer_count": self.consumers(stream).len(),
            },
        }))
    }

    /// Deletes a stream with the consumers that clients have created there.
    async fn delete_stream(&self) -> Result<Value, ApiError> {
        let stream = self.stream()?;
        let consumers: Vec<String> = {
            let definitions = self.server.definitions();
            let of_stream = definitions
                .consumers()
                .filter(|consumer| consumer.stream == stream.name());
            of_stream.map(|consumer| consumer.name.clone()).collect()
        };
        if let Some(home) = &stream.home {
            let before = json!(self.server.home_config(home).ok().map(|config| config.into_json()));
            let is_deleted = self.server.node.streams().delete(home).await;
            if !is_deleted.map_err(ApiError::of_stream)? {
                return Err(ApiError::STREAM_NOT_FOUND);
            }
            self.audit_stream(home, &before, &Value::Null);
        }
        if stream.created.is_some() || stream.home.is_some() {
            for name in consumers {
                self.server
                    .delete_consumer(&stream, &name, self.session.caller().name());
            }
        }
        if stream.home.is_some() {
            return Ok(json!({"success": true}));
        }
        self.server
            .change_definitions(|definitions| definitions.delete_stream(stream.name(), Timestamp::now()))?;
        self.audit(Change::between(
            STREAM,
            stream.name(),
            &json!(stream.config),
            &Value::Null,
        ));
        Ok(json!({"success": true}))
    }
}

/// When a node has started.
fn started(node: &Node) -> Timestamp {
    i64::try_from(node.epoch().0).map_or(Timestamp::from_millis(0), Timestamp::from_millis)
}

/// The subject of a message, if the stream has it.
fn subject_in(stream: &Stream, envelope: &Envelope) -> Option<String> {
    let mut subject = Vec::new();
    let is_inside = stream.reaches_back_to(envelope.timestamp())
        && write_subject(envelope.instance(), envelope.topic(), &mut subject)
        && stream.matches(&subject);
    String::from_utf8(subject).ok().filter(|_| is_inside)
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
