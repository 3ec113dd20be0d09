//! `POST /v1/publish` with lines of JSON: many messages in one request, each answered by a line. The manual
//! (`reference/http.md`) describes the lines.
//!
//! Memory holds only the current lines, the messages that wait for confirmations, and the answers that the client has
//! not [read](unread) yet, so a body may have any length. An idle client may stay as long as its connection.

mod unread;

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};

use axum::body::{Body, HttpBody};
use axum::http::HeaderMap;
use axum::response::Response;
use bellwether::publishing::{NumberedKeys, Wakeups};
use bellwether_access::Caller;
use bellwether_delivery::{
    Alike, Outcome, PendingPublishes, Publication, PublishOptions, PublishReceipt, Reason, Refusal,
};
use bellwether_message::socket::MAX_RUN_MESSAGES;
use bellwether_text::{Line, Lines};
use bytes::Bytes;
use serde::Serialize;
use tokio::time::{Sleep, sleep};

use self::unread::UnreadAnswers;
use crate::api::Api;
use crate::http::body::{Share, refusal_of_body};
use crate::http::client::Client;
use crate::http::stream::{self, ItemStream, Items, Output};
use crate::http::stream_format::StreamFormat;
use crate::messaging::message_line::MessageLine;
use crate::messaging::shared_headers::SharedHeaders;

/// Answers are sent in chunks of at least this size, or as soon as nothing more is ready.
const CHUNK_BYTES: usize = 16 * 1024;
/// Clients send bodies of up to this size whether the node reads them or not: the kernel has buffers for them.
const ALWAYS_SENT_BYTES: u64 = 32 * 1024;
/// Lines are parsed ahead up to this size, so that those which are alike are published together.
const PARSED_BYTES: usize = 16 * 1024;
/// Maximum length of `ref`.
const MAX_REF_BYTES: usize = 128;
/// Header of a client whose lines wait at its rate limit. If it sent refused lines again, they would lose their order.
const SLOW_DOWN: &str = "bellwether-slow-down";

/// Starts a batch. Its answer is a stream that publishes while it is polled. `begin` is the part of the body that was
/// read already, `body` the rest.
pub(crate) fn publish(
    api: Api,
    client: &Client,
    mut defaults: PublishOptions,
    headers: &HeaderMap,
    begin: &Bytes,
    (body, share): (Body, Share),
) -> Result<Response, Refusal> {
    let mut lines = Lines::new(api.max_line_bytes());
    lines.push(begin);
    let slows_down = headers.get(SLOW_DOWN).is_some_and(|value| value == "true");
    let headers = SharedHeaders::of(headers).with_key(defaults.assurance()?.key);
    let is_always_sent = body.size_hint().upper().is_some_and(|bytes| bytes <= ALWAYS_SENT_BYTES);
    defaults.idempotency_key = None;
    let batch = Batch {
        lines,
        body: Some(body),
        share,
        unread_bytes: Arc::default(),
        slows_down,
        held_back: None,
        parsed: VecDeque::new(),
        defaults,
        headers,
        pending: PendingPublishes::default(),
        tally: Tally::default(),
        refusal: None,
        api,
    };
    let format = StreamFormat::Ndjson;
    if is_always_sent {
        return Ok(stream::respond(batch, format, client));
    }
    let content_type = format.content_type();
    let max_unread = client.session().limits().queued_bytes;
    let answers = UnreadAnswers::of(ItemStream::new(batch, format, client), max_unread);
    Ok(stream::respond_with(content_type, Body::from_stream(answers)))
}

struct Batch {
    api: Api,
    defaults: PublishOptions,
    headers: SharedHeaders,
    /// `None` once the body has ended.
    body: Option<Body>,
    share: Share,
    /// Size of the answers that wait for the client.
    unread_bytes: Arc<AtomicUsize>,
    lines: Lines,
    slows_down: bool,
    /// The next message, while it waits for the client's rate.
    held_back: Option<(Pin<Box<Sleep>>, Label, Publication)>,
    parsed: VecDeque<(Label, Result<Publication, Refusal>)>,
    /// Messages that were published together have one outcome, with the id of the first.
    pending: PendingPublishes<Vec<Label>>,
    tally: Tally,
    /// Why the rest of the lines is not published.
    refusal: Option<Refusal>,
}

/// How the client identifies a message.
#[derive(Debug, Clone)]
struct Label {
    line: u64,
    reference: Option<String>,
}

#[derive(Debug, Default, Clone, Copy, Serialize)]
struct Tally {
    published: u64,
    failed: u64,
}

/// The answer line of a message.
#[derive(Serialize)]
struct AnswerLine<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    line: Option<u64>,
    #[serde(rename = "ref", skip_serializing_if = "Option::is_none")]
    reference: Option<String>,
    #[serde(flatten)]
    receipt: Option<&'a PublishReceipt>,
    #[serde(flatten)]
    error: Option<&'a Refusal>,
}

impl Items for Batch {
    const TURN_ITEMS: usize = 128;

    /// Publishes available lines and writes finished answers.
    fn fill(&mut self, out: &mut Output, context: &mut Context<'_>) {
        while out.chunk.has_room(CHUNK_BYTES) && !out.has_ended && !out.turn.is_over() {
            if let Poll::Ready((labels, mut outcome)) = self.pending.poll_first(context) {
                for label in labels {
                    self.answer(label, &outcome, out);
                    if let Ok(PublishReceipt { id: Some(id), .. }) = &mut outcome {
                        id.seq += 1;
                    }
                }
                continue;
            }
            if self.pending.poll_capacity(context).is_pending() {
                return;
            }
            if self
                .held_back
                .as_mut()
                .is_some_and(|(wait, ..)| wait.as_mut().poll(context).is_pending())
            {
                return;
            }
            if let Some((_, label, publication)) = self.held_back.take() {
                self.start(label, Ok(publication), out, context);
                continue;
            }
            if self.start_together(out) {
                continue;
            }
            if let Some((label, publication)) = self.parsed.pop_front() {
                self.start(label, publication, out, context);
                continue;
            }
            if self.parse_lines(out) {
                continue;
            }
            self.update_share();
            let Some(body) = &mut self.body else {
                // Pending publishes wake this task.
                if self.pending.is_empty() {
                    match &self.refusal {
                        None => out.format.notice("done", self.tally, None, out.chunk.tail()),
                        Some(refusal) => out.refuse(refusal),
                    }
                    out.has_ended = true;
                }
                return;
            };
            match Pin::new(body).poll_frame(context) {
                Poll::Pending => return,
                Poll::Ready(Some(Ok(frame))) => {
                    if let Ok(data) = frame.into_data() {
                        self.lines.push(&data);
                    }
                }
                Poll::Ready(Some(Err(err))) => {
                    out.refuse(&refusal_of_body(&err));
                }
                Poll::Ready(None) => {
                    self.body = None;
                    self.lines.end();
                }
            }
        }
    }

    /// Each message is checked when it is published.
    fn check_access(&self, _: &Caller) -> Result<(), Refusal> {
        Ok(())
    }
}

impl Batch {
    /// Parses some of the lines that have arrived. False if there are none.
    fn parse_lines(&mut self, out: &mut Output) -> bool {
        let mut bytes = 0;
        for count in 0..MAX_RUN_MESSAGES {
            let Some((number, line)) = (bytes < PARSED_BYTES).then(|| self.lines.next_line()).flatten() else {
                return count > 0;
            };
            let length = match &line {
                Line::Whole(text) if text.trim_ascii().is_empty() => continue,
                Line::Whole(text) => text.len(),
                Line::TooLong { .. } | Line::Malformed => 0,
            };
            bytes += length;
            out.turn.count(length);
            self.parse_line(number, line);
        }
        true
    }

    /// Publishes the next lines together, if they are alike and need no wait.
    fn start_together(&mut self, out: &Output) -> bool {
        let [(first, Ok(model)), (_, Ok(second)), ..] = &*self.parsed.make_contiguous() else {
            return false;
        };
        // For any other key, the node has to ask its peers.
        let is_new = model.assurance.request_key.is_none() || model.assurance.is_first_attempt(&model.draft);
        let Some(number) = u32::try_from(first.line)
            .ok()
            .filter(|_| is_new && second.is_like(model))
        else {
            return false;
        };
        let mut own_model = model.clone();
        let lines = self.parsed.iter().zip(u64::from(number)..);
        let payloads = lines.map_while(|((label, publication), expected)| {
            let model = self.parsed.front()?.1.as_ref().ok()?;
            let next = publication
                .as_ref()
                .ok()
                .filter(|next| label.line == expected && next.is_like(model))?;
            Some(&next.draft.payload[..])
        });
        let alike = Alike {
            payloads,
            is_detected: false,
            keys: self.headers.key().map(|prefix| NumberedKeys { prefix, first: number }),
        };
        let labels = |count| Vec::from_iter(self.parsed.iter().take(count).map(|(label, _)| label.clone()));
        let client = (&self.api.node, &**out.watch.session());
        let count = (self.pending).start_together(labels, &mut own_model, alike, client, &mut Wakeups::default());
        self.parsed.drain(..count);
        count > 0
    }

    fn parse_line(&mut self, number: u64, line: Line) {
        let mut reference = None;
        let publication = match line {
            Line::TooLong { limit } => {
                let words = format!("the line has more than {limit} bytes, which is this node's maximum");
                Err(Refusal::new(Reason::TooLarge, words))
            }
            Line::Malformed => Err(Refusal::new(Reason::BadJson, Line::MALFORMED)),
            Line::Whole(text) => MessageLine::parse(&text).and_then(|mut line| {
                reference = line.reference.take();
                // An oversized `ref` is not repeated.
                if let Some(long) = reference.take_if(|text| text.len() > MAX_REF_BYTES) {
                    let words = format!("`ref` has {} bytes; at most {MAX_REF_BYTES} are allowed", long.len());
                    return Err(Refusal::new(Reason::BadId, words));
                }
                let mut publication = line.into_publication(&self.defaults)?;
                self.headers.apply_to(&mut publication, number);
                Ok(publication)
            }),
        };
        let label = Label {
            line: number,
            reference,
        };
        self.parsed.push_back((label, publication));
    }

    fn start(
        &mut self,
        label: Label,
        publication: Result<Publication, Refusal>,
        out: &Output,
        context: &mut Context<'_>,
    ) {
        let (node, session) = (&self.api.node, out.watch.session());
        let slowed = publication.as_ref().ok().filter(|_| self.slows_down);
        let wait = slowed.map(|next| session.time_until(next.draft.payload.len(), node.uptime()));
        match (publication, wait) {
            (Ok(next), Some(wait)) if !wait.is_zero() => self.held_back = Some((Box::pin(sleep(wait)), label, next)),
            (publication, _) => self.pending.start(context, vec![label], publication, node, session),
        }
    }

    fn update_share(&self) {
        let unread = self.unread_bytes.load(Ordering::Relaxed);
        self.share
            .set(self.lines.buffered_bytes() + self.pending.bytes() + unread);
    }

    fn answer(&mut self, label: Label, outcome: &Outcome, out: &mut Output) {
        let is_published = outcome.is_ok();
        match is_published {
            true => self.tally.published += 1,
            false => self.tally.failed += 1,
        }
        let answer = AnswerLine {
            line: (!is_published).then_some(label.line),
            reference: label.reference,
            receipt: outcome.as_ref().ok(),
            error: outcome.as_ref().err(),
        };
        out.format.item("answer", &answer, out.chunk.tail());
    }
}
