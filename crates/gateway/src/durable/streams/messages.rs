//! `GET /v1/streams/{stream}/messages`: reads a page of a stream, or follows it.
//!
//! The node keeps nothing for a reader: it names the last number that it has, and continues after it at any time.

use std::task::{Context, Poll};

use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse, Response};
use bellwether::messages::MessageJson;
use bellwether::streams::{
    Lineage, MAX_STREAM_PATTERNS, Page, ReadStream, StreamError, StreamInfo, StreamMessage, StreamReader, Streams,
};
use bellwether::{Node, Pattern, ReadRoom, ReaderKind, Reservation};
use bellwether_access::{Caller, Permit};
use bellwether_delivery::{
    Changes, PAGE_BYTES, Place, Reason, Refusal, keeps_page, max_payload_bytes, may_receive_all, may_receive_stored,
    write_message,
};
use bellwether_message::json::JsonWriter;
use serde::Serialize;
use serde_json::json;
use tokio_util::sync::ReusableBoxFuture;

use super::{STREAM_NAME, parse_name};
use crate::http::request::{Call, InPath, accepts, accepts_sse, path_parameter, query_flag};
use crate::http::response::push_list;
use crate::http::stream::{self, Items, Output};
use crate::http::stream_format::StreamFormat;
use crate::messaging::patterns::parse_pattern;
use crate::routes::list_routes;

/// Maximum number of messages in a page. The next page continues after it.
const MAX_PAGE: usize = 1_000;
/// A chunk is sent once it has this size, or nothing more is ready. One message may exceed the limit.
const CHUNK_BYTES: usize = 64 * 1024;
/// Header with the number of the last message received, which browsers send when they reconnect.
const LAST_EVENT_ID: &str = "last-event-id";

list_routes! {
    /// Read a stream
    /// As JSON: one page of messages, and whether the stream has more. As JSON lines or server-sent events: an endless
    /// stream, each item a StreamMessage; `{"following"}` comes first, again while there is nothing else, and when
    /// its field `cut_off` changes: whether this node reaches no other, or too few voters of the stream. It ends
    /// with `{"error","reason"}` if the stream is deleted or set back, or the client loses its access.
    /// `removed` names messages that were removed before they were read, and `beyond_end` a position that the stream has
    /// not reached: fields of a page, items of an endless stream.
    /// The range in `removed` may include topics that were not selected. `replaced` is true if each message was only
    /// replaced by a newer one on its topic, and `damaged` names messages that the disk has damaged. A message that was
    /// published, not appended, has its first id in `origin-id` among its headers.
    /// ?pattern text[] (orders:7) - only on these topics, at most 256 times
    /// ?after count (4711) - only after this number; default: from the first message on
    /// ?lineage text (00000000000000a7-19b76daa800) - as it came with that number; refuses one that was given again
    /// ?last_per_topic boolean - only the newest message of each topic
    /// ?stale boolean - take what the home has, without a majority of the stream's voters: later messages may exist
    /// ?max 1..1000 - maximum number of messages in the page; default: 1,000
    /// ?format 'json'|'ndjson'|'sse' - default: by the Accept header, else json
    /// header last-event-id text - the `id:` of the last event received, its number; the stream continues after it
    /// 200 {messages: StreamMessage[], through: count, end: boolean, lineage?: text, beyond_end?: {last: count},
    ///   removed?: {first last: count, replaced: boolean, damaged?: count[]}} - a page. The next one is `after` the
    ///   number in `through`, unless this is the `end`
    /// 200 application/x-ndjson text - lines
    /// 200 text/event-stream text - server-sent events
    /// StreamMessage = {number version: count, message: Message, lineage?: text}
    GET "/v1/streams/{stream}/messages" read_stream = read, is for_programs building(4), with STREAM_NAME,
        errors BadPattern TooManyPatterns BadField BadToken UnknownStream OtherLineage HomeAway StreamLost TooFewCopies StorageFailed Stopping;
}

pub(crate) async fn read(
    Call { api, client, query }: Call<Vec<(String, String)>>,
    path: InPath,
    headers: HeaderMap,
) -> Result<Response, Refusal> {
    let request = ReadRequest::parse(&query, &headers)?;
    let info = api.node.streams().find(&parse_name(&path_parameter(path)?)?).await?;
    let patterns = match request.read.patterns.is_empty() {
        true => info.settings.patterns.clone(),
        false => request.read.patterns.clone(),
    };
    may_receive_all(client.caller(), info.settings.instance, &patterns)?;
    let streams = api.node.streams();
    let Some(format) = request.follows else {
        let page = streams.read(&info.name, &request.read).await?;
        for message in &page.messages {
            may_receive_stored(client.caller(), &message.envelope)?;
        }
        return Ok(([(header::CONTENT_TYPE, "application/json")], write_page(&page)).into_response());
    };
    let permit = client.session().permit_subscription()?;
    let after = request.read.after;
    let reader = streams.follow(&info.name, request.read).await?;
    let following = Following {
        next: ReusableBoxFuture::new(next(reader, api.node.clone())),
        after,
        lineage: None,
        reach: Changes::new(api.node.internals().watch_reach()),
        is_cut_off: false,
        node: api.node.clone(),
        streams,
        info,
        patterns,
        page: None,
        _permit: permit,
    };
    Ok(stream::respond(following, format, &client))
}

fn write_page(page: &Page) -> Vec<u8> {
    let mut body = br#"{"messages":"#.to_vec();
    push_list(&mut body, &page.messages, |message, out| {
        write_numbered(message, None, out, |out| MessageJson::new(&message.envelope).write(out))
    });
    body.extend_from_slice(format!(r#","through":{},"end":{}"#, page.through, page.is_end).as_bytes());
    let beyond_end = page.beyond_end().map(|last| json!({"last": last}));
    // It would vouch for a position that is not of this stream.
    let lineage = page.lineage.filter(|_| beyond_end.is_none());
    for (name, value) in [
        ("lineage", lineage.map(|lineage| json!(lineage))),
        ("removed", page.removed.map(|removed| json!(removed))),
        ("beyond_end", beyond_end),
    ] {
        if let Some(value) = value {
            body.extend_from_slice(format!(r#","{name}":{value}"#).as_bytes());
        }
    }
    body.push(b'}');
    body
}

/// Writes a message as `{"number","version","message"}`, with `"lineage"` if that is given. `write` appends the message itself.
fn write_numbered<T>(
    message: &StreamMessage,
    lineage: Option<&str>,
    out: &mut Vec<u8>,
    write: impl FnOnce(&mut Vec<u8>) -> T,
) -> T {
    let mut json = JsonWriter(out);
    json.raw(r#"{"number":"#).number(message.number);
    json.raw(r#","version":"#).number(message.version);
    json.raw(r#","message":"#);
    let written = write(out);
    if let Some(lineage) = lineage {
        JsonWriter(out).raw(r#","lineage":"#).string(lineage);
    }
    out.push(b'}');
    written
}

/// The parameters of a request to read.
#[derive(Debug)]
struct ReadRequest {
    read: ReadStream,
    /// The format of an endless stream. `None`: one page.
    follows: Option<StreamFormat>,
}

impl ReadRequest {
    fn parse(pairs: &[(String, String)], headers: &HeaderMap) -> Result<Self, Refusal> {
        let mut read = ReadStream::new([]).max(MAX_PAGE);
        let (mut max, mut format) = (None, None);
        for (name, value) in pairs {
            match name.as_str() {
                "pattern" => read.patterns.push(parse_topics(value)?),
                "after" => {
                    let words = "`after` must be the number of a message, or 0";
                    read.after = value.parse().map_err(|_| Refusal::bad_query(words))?;
                }
                "lineage" => read.lineage = Some(value.parse().map_err(Refusal::bad_query)?),
                "last_per_topic" => read.last_per_topic = query_flag(name, Some(value))?,
                "stale" => read.is_stale = query_flag(name, Some(value))?,
                "max" => {
                    let messages = value.parse().ok().filter(|messages| (1..=MAX_PAGE).contains(messages));
                    let words = || Refusal::bad_query(format!("`max` must be a number of messages, 1 to {MAX_PAGE}"));
                    max = Some(messages.ok_or_else(words)?);
                }
                "format" => format = Some(value.as_str()),
                other => {
                    let words = format!(
                        "unknown parameter `{}`; this path takes pattern, after, lineage, last_per_topic, stale, max and format",
                        other.escape_debug()
                    );
                    return Err(Refusal::bad_query(words));
                }
            }
        }
        if read.patterns.len() > MAX_STREAM_PATTERNS {
            let words = format!("at most {MAX_STREAM_PATTERNS} patterns are allowed: use wildcards");
            return Err(Refusal::new(Reason::TooManyPatterns, words));
        }
        let follows = match format {
            Some("json") => None,
            Some("ndjson") => Some(StreamFormat::Ndjson),
            Some("sse") => Some(StreamFormat::Sse),
            None if accepts_sse(headers) => Some(StreamFormat::Sse),
            None if accepts(headers, "application/x-ndjson") => Some(StreamFormat::Ndjson),
            None => None,
            Some(_) => return Err(Refusal::bad_query("`format` must be json, ndjson or sse")),
        };
        match (max, &follows) {
            (Some(_), Some(_)) => {
                let words = "`max` is for a single page, `format=json`; close an endless stream when you have enough";
                return Err(Refusal::bad_query(words));
            }
            (Some(max), None) => read.max = max,
            (None, _) => {}
        }
        // On a reconnect the query is the same, and the header has the current position.
        if let Some(id) = headers.get(LAST_EVENT_ID).filter(|id| !id.is_empty()) {
            let number = id.to_str().ok().and_then(|id| id.parse().ok());
            let words = "the header Last-Event-ID is not the number of a message";
            read.after = number.ok_or_else(|| Refusal::new(Reason::BadToken, words))?;
            // The home may have been restarted since the number in the query. The lineage still names the stream.
            read.lineage = read.lineage.map(Lineage::of_any_epoch);
        }
        Ok(Self { read, follows })
    }
}

fn parse_topics(text: &str) -> Result<Pattern, Refusal> {
    let pattern = parse_pattern(text, "`pattern`")?;
    match pattern.queue() {
        None => Ok(pattern),
        Some(_) => {
            let words = "a pattern with `$queue:` belongs to a queue group: leave that part out";
            Err(Refusal::new(Reason::BadPattern, words))
        }
    }
}

/// A page with its memory, or `None` at the end, and the reader that continues after it.
type Read = (StreamReader, Result<Option<(Page, ReadRoom)>, StreamError>);

async fn next(mut reader: StreamReader, node: Node) -> Read {
    let room = |refused| reserve_read(&node, refused);
    let page = reader.next_page_in(room, ReadRoom::max_kept, keeps_page).await;
    (reader, page)
}

/// Memory for the next read, and the number of messages that fit. A client that reads slowly must not keep a page that others
/// wait for.
async fn reserve_read(node: &Node, refused: Option<ReadRoom>) -> (usize, ReadRoom) {
    let (pool, message_bytes) = (&node.internals().client_memory().output, max_payload_bytes(node));
    if let Some(mut room) = refused {
        room.end_trial().await;
        return (1, room);
    }
    match ReadRoom::for_speed(pool, PAGE_BYTES + message_bytes) {
        Some(room) => (MAX_PAGE, room),
        None => {
            let pace = Place::current().pace();
            (
                1,
                ReadRoom::reserve(pool, message_bytes, pace, ReaderKind::Follower).await,
            )
        }
    }
}

/// The messages of a stream for one client, which waits for new ones. They are read from the disk as fast as the client
/// reads.
struct Following {
    next: ReusableBoxFuture<'static, Read>,
    /// Number of the last message that was sent.
    after: u64,
    /// The lineage of that message, also as text.
    lineage: Option<(Lineage, String)>,
    reach: Changes,
    /// Whether the client was last told that new messages may not arrive.
    is_cut_off: bool,
    node: Node,
    streams: Streams,
    info: StreamInfo,
    /// Patterns of everything that may be sent.
    patterns: Vec<Pattern>,
    /// The rest of the last page. The next one is read after it.
    page: Option<(std::vec::IntoIter<StreamMessage>, Reservation)>,
    _permit: Permit,
}

impl Following {
    /// Whether this node reaches no other, or no majority of the stream's voters. Another home may have later messages then.
    fn finds_cut(&self) -> bool {
        self.node.is_cut_off() || self.streams.is_cut_off_from_voters(&self.info.name)
    }

    /// Takes a page, and writes its notices.
    fn on_page(&mut self, page: Page, reserved: Reservation, out: &mut Output) {
        if let Some(last) = page.beyond_end() {
            out.format
                .notice("beyond_end", json!({"last": last}), None, out.chunk.tail());
        }
        if let Some(removed) = page.removed {
            out.format.notice("removed", removed, None, out.chunk.tail());
        }
        self.page = Some((page.messages.into_iter(), reserved));
    }

    /// The next message of the page. From here on, the output counts it.
    fn take_message(&mut self) -> Option<StreamMessage> {
        let (messages, reserved) = self.page.as_mut()?;
        let message = messages.next()?;
        reserved.set(reserved.bytes().saturating_sub(message.envelope.cost()));
        Some(message)
    }

    /// Why there are no more messages.
    fn ended(&self) -> Refusal {
        let present = self.streams.get(&self.info.name);
        let err = match present.is_some_and(|present| present.created_at == self.info.created_at) {
            true => StreamError::Stopping,
            false => StreamError::Unknown {
                name: self.info.name.clone(),
            },
        };
        err.into()
    }
}

impl Items for Following {
    const TURN_ITEMS: usize = 256;

    fn begin(&mut self, out: &mut Output) {
        #[derive(Serialize)]
        struct Position<'a> {
            stream: &'a str,
            after: u64,
            #[serde(skip_serializing_if = "std::ops::Not::not")]
            cut_off: bool,
        }

        self.is_cut_off = self.finds_cut();
        let (stream, after, cut_off) = (self.info.name.as_str(), self.after, self.is_cut_off);
        out.format
            .notice("following", Position { stream, after, cut_off }, None, out.chunk.tail());
    }

    fn fill(&mut self, out: &mut Output, context: &mut Context<'_>) {
        if self.reach.has_changed(context) && self.finds_cut() != self.is_cut_off {
            self.begin(out);
        }
        while out.chunk.has_room(CHUNK_BYTES) && !out.turn.is_over() {
            let Some(message) = self.take_message() else {
                self.page = None;
                let Poll::Ready((reader, read)) = self.next.poll(context) else {
                    return;
                };
                match read {
                    Ok(Some((page, room))) => self.on_page(page, room.reserved, out),
                    Ok(None) => return out.refuse(&self.ended()),
                    Err(err) => return out.refuse(&err.into()),
                }
                if reader.lineage() != self.lineage.as_ref().map(|(known, _)| *known) {
                    self.lineage = reader.lineage().map(|lineage| (lineage, lineage.to_string()));
                }
                self.next.set(next(reader, self.node.clone()));
                continue;
            };
            if let Err(refusal) = may_receive_stored(out.watch.session().caller(), &message.envelope) {
                return out.refuse(&refusal);
            }
            out.turn.count(message.envelope.payload().len());
            self.after = message.number;
            if let StreamFormat::Sse = out.format {
                out.chunk
                    .tail()
                    .extend_from_slice(format!("id: {}\n", message.number).as_bytes());
            }
            let lineage = self.lineage.as_ref().map(|(_, text)| text.as_str());
            let write = |chunk: &mut Vec<u8>| write_message(&message.envelope, true, chunk);
            out.event("message", |chunk| write_numbered(&message, lineage, chunk, write));
        }
    }

    fn check_access(&self, caller: &Caller) -> Result<(), Refusal> {
        may_receive_all(caller, self.info.settings.instance, &self.patterns)
    }
}
