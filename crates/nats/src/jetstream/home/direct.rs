//! Direct gets of several messages of a stream with a home: the next ones, or the last one on each subject.

use std::collections::HashMap;

use bellwether::streams::{ReadStream, StreamMessage, StreamName};
use bellwether::{Pattern, Timestamp};
use bellwether_delivery::may_receive_all;
use serde::Deserialize;

use super::reading::PAGE;
use crate::jetstream::api::{Call, direct_headers};
use crate::jetstream::config::{patterns_of, patterns_of_filter};
use crate::jetstream::error::ApiError;
use crate::jetstream::frames::{Frame, Response};
use crate::jetstream::outbox::{Outbox, Room};
use crate::jetstream::stream::Stream;

/// Subjects whose last messages one request can get, as with a NATS server.
const MAX_LAST: usize = 1_024;
/// Payload in bytes after which a batch ends, unless the client sets a limit.
const DEFAULT_BYTES: usize = 64 * 1024 * 1024;

/// The request.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Wanted {
    seq: u64,
    start_time: Option<Timestamp>,
    next_by_subj: String,
    last_by_subj: String,
    multi_last: Vec<String>,
    up_to_seq: u64,
    up_to_time: Option<Timestamp>,
    batch: usize,
    max_bytes: usize,
}

/// Sends the messages of a batch.
struct Batch<'a> {
    call: &'a Call,
    stream: &'a Stream,
    to: &'a str,
    outbox: &'a Outbox,
    /// Messages and bytes that the client still takes.
    left: (usize, usize),
    /// Number of the last message that was sent, and how many follow it.
    last: u64,
    pending: u64,
}

fn status(code: u16, text: &str) -> ApiError {
    ApiError::because(code, 10003, text)
}

impl Call {
    /// Carries out a direct get. Returns the last response; the messages of a batch are sent before it.
    pub(in crate::jetstream) async fn get_from_home(
        &self,
        name: &StreamName,
        stream: &Stream,
        to: &str,
        (outbox, room): (&Outbox, &mut Room),
    ) -> Result<(String, Vec<u8>), ApiError> {
        let wanted = serde_json::from_slice::<Wanted>(&self.payload);
        let wanted = match self.payload.is_empty() {
            true => Wanted::default(),
            false => wanted.map_err(|err| status(408, &format!("Bad Request - {err}").replace(['\r', '\n'], " ")))?,
        };
        let (has_last, has_next) = (!wanted.last_by_subj.is_empty(), !wanted.next_by_subj.is_empty());
        let (has_many, has_time) = (!wanted.multi_last.is_empty(), wanted.start_time.is_some());
        if self.request.after_stream().is_some() || (has_last && wanted.batch == 0) {
            return self.get_directly().await;
        }
        if has_last || (wanted.seq > 0 && has_time) || (has_many && has_next) {
            return Err(status(408, "Bad Request"));
        }
        if wanted.seq == 0 && !has_next && !has_many && !has_time {
            return Err(status(408, "Empty Request"));
        }
        if wanted.batch == 0 && !has_many && !has_time {
            return self.get_directly().await;
        }
        let filters = match has_next {
            true => std::slice::from_ref(&wanted.next_by_subj),
            false => &wanted.multi_last,
        };
        let patterns = self.selected(stream, filters)?;
        let after = match wanted.start_time {
            Some(time) => self.last_before(name, time).await?,
            None => wanted.seq.saturating_sub(1),
        };
        if wanted.batch == 0 && !has_many {
            let found = self.server.next_after(name, after, &patterns).await?;
            let response =
                found.and_then(|found| Some((self.headers_of(stream, &found)?, found.envelope.payload().to_vec())));
            return response.ok_or(ApiError::MESSAGE_NOT_FOUND);
        }
        // Messages that were sent cannot be dropped and read again.
        room.end_trial().await;
        let or = |given: usize, default: usize| if given == 0 { default } else { given };
        let mut batch = Batch {
            call: self,
            stream,
            to,
            outbox,
            left: (or(wanted.batch, MAX_LAST), or(wanted.max_bytes, DEFAULT_BYTES)),
            last: 0,
            pending: 0,
        };
        let read = ReadStream::new(patterns).after(after);
        let more = match has_many {
            true => format!(
                "\r\nNats-UpTo-Sequence: {}",
                batch.send_last(name, read, &wanted).await?
            ),
            false => batch.send_next(name, read.counting()).await.map(|()| String::new())?,
        };
        match batch.last {
            0 if has_many => Err(status(404, "No Results")),
            0 => Err(ApiError::MESSAGE_NOT_FOUND),
            _ => Ok((format!("204 EOB{}{more}", batch.position()), Vec::new())),
        }
    }

    /// The patterns of filters, if the client may receive them; none for the whole stream.
    fn selected(&self, stream: &Stream, filters: &[String]) -> Result<Vec<Pattern>, ApiError> {
        if filters.len() > MAX_LAST
            || filters
                .iter()
                .any(|filter| patterns_of_filter(filter, self.server.naming).is_err())
        {
            return Err(status(408, "Bad Request"));
        }
        if filters.is_empty() || filters.iter().any(|filter| filter == ">") {
            may_receive_all(self.session.caller(), stream.instance(), &stream.patterns())?;
            return Ok(Vec::new());
        }
        let patterns = patterns_of(filters, self.server.naming);
        if patterns.is_empty() {
            return Err(ApiError::MESSAGE_NOT_FOUND);
        }
        may_receive_all(self.session.caller(), stream.instance(), &patterns)?;
        Ok(patterns)
    }

    async fn last_before(&self, name: &StreamName, time: Timestamp) -> Result<u64, ApiError> {
        let figures = self
            .server
            .node
            .streams()
            .figures(name)
            .await
            .map_err(ApiError::of_stream)?;
        self.server
            .number_before(name, time, (figures.first - 1, figures.last))
            .await
    }

    /// The headers of the response with a message. `None` if it has no subject, or the client may not receive it.
    fn headers_of(&self, stream: &Stream, message: &StreamMessage) -> Option<String> {
        let envelope = Some(&message.envelope).filter(|it| self.session.caller().may_receive_message(it))?;
        Some(direct_headers(
            stream,
            &self.server.naming.subject_of_message(envelope)?,
            envelope,
        ))
    }
}

impl Batch<'_> {
    async fn send_next(&mut self, name: &StreamName, mut read: ReadStream) -> Result<(), ApiError> {
        loop {
            let room = self.outbox.room_for_page().filter(|_| self.left.0 > 1);
            // The request has room for one message.
            let next = match room {
                Some(_) => read.clone().max(self.left.0.min(PAGE)),
                None => read.clone().max(1).looking_up(),
            };
            let page = self.call.server.node.streams().read(name, &next).await;
            let page = page.map_err(ApiError::of_stream)?;
            for (message, later) in page.messages.iter().zip((0..page.messages.len() as u64).rev()) {
                if !self.send(message, later + page.pending).await {
                    return Ok(());
                }
            }
            if page.is_end {
                return Ok(());
            }
            read.after = page.through;
        }
    }

    /// Sends the last message on each subject. Returns the number up to which the stream counts for that.
    async fn send_last(&mut self, name: &StreamName, mut read: ReadStream, wanted: &Wanted) -> Result<u64, ApiError> {
        let (server, streams) = (&self.call.server, self.call.server.node.streams());
        let until = match (wanted.up_to_seq, wanted.up_to_time) {
            (0, None) => None,
            (0, Some(time)) => Some(self.call.last_before(name, time).await?),
            (number, _) => Some(number),
        };
        // The index only knows the last messages of today. Payloads are read again, so that they need no memory.
        read.last_per_topic = until.is_none();
        let mut last = HashMap::new();
        let until = loop {
            let room = self.outbox.room_for_page();
            read.max = if room.is_some() { PAGE } else { 1 };
            let page = streams.read(name, &read).await.map_err(ApiError::of_stream)?;
            let messages = page
                .messages
                .iter()
                .filter(|message| until.is_none_or(|until| message.number <= until));
            last.extend(messages.map(|message| (message.envelope.topic().to_owned(), message.number)));
            if last.len() > MAX_LAST {
                return Err(status(413, "Too Many Results"));
            }
            if page.is_end || until.is_some_and(|until| page.through >= until) {
                break until.unwrap_or(page.through);
            }
            read.after = page.through;
        };
        let mut last: Vec<(String, u64)> = last.into_iter().collect();
        last.sort_unstable_by_key(|(_, number)| *number);
        for ((topic, number), later) in last.iter().zip((0..last.len() as u64).rev()) {
            // If the message was replaced meanwhile, this finds the one in its place.
            let found = server
                .next_after(name, number - 1, Pattern::new(topic).ok().as_slice())
                .await?;
            if let Some(found) = found
                && !self.send(&found, later).await
            {
                break;
            }
        }
        Ok(until)
    }

    /// Sends a message that `pending` others follow. Returns whether the client takes more.
    async fn send(&mut self, message: &StreamMessage, pending: u64) -> bool {
        self.pending = pending;
        let Some(headers) = self.call.headers_of(self.stream, message) else {
            return true;
        };
        let (headers, payload) = (headers + &self.position(), message.envelope.payload());
        let bytes = headers.len() + payload.len();
        self.last = message.number;
        self.left = (self.left.0 - 1, self.left.1.saturating_sub(bytes));
        let response = || {
            Frame::Response(Response {
                to: self.to.to_owned(),
                headers,
                payload: payload.to_vec(),
            })
        };
        self.outbox.send_made(bytes + self.to.len(), response).await && self.left.0 > 0 && self.left.1 > 0
    }

    fn position(&self) -> String {
        format!(
            "\r\nNats-Num-Pending: {}\r\nNats-Last-Sequence: {}",
            self.pending, self.last
        )
    }
}
