//! `POST /v1/publish/{instance}/{topic}` with many records, as log shippers send them. Each becomes a message on that topic.
//!
//! Shippers only read the status: they repeat a batch after 429 or 5xx, and drop it after another error. So the status is
//! 200 only if nothing could be gained by a repetition, and some record was published.

use std::future::poll_fn;
use std::pin::pin;
use std::task::{Context, Poll};

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::Response;
use bellwether::messages::ContentType;
use bellwether::publishing::Wakeups;
use bellwether_delivery::{Alike, Outcome, PendingPublishes, Publication, Reason, Refusal, SessionWatch, Turn};
use bellwether_text::{Line, Lines, marked_text};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::api::Api;
use crate::http::body::{
    BODY_READ_TIMEOUT, List, Share, Span, check_list_length, discard, next_piece, read_within, with_tree,
};
use crate::http::client::Client;
use crate::http::response::json;
use crate::messaging::shared_headers::SharedHeaders;

/// Largest list, which is read as a whole. Shippers send up to 10 MB. Lines have no such limit.
const LIST_BYTES: usize = 16 * 1024 * 1024;
pub(crate) const MAX_LIST_ITEMS: usize = 100_000;
/// Failed records that the answer names. Further ones are only counted.
const MAX_ERRORS: usize = 10;
/// Records that are published before other clients have their turn.
const TURN_RECORDS: usize = 128;
/// Records and bytes that are collected to be published together. That takes about as long as a turn of single records.
const RUN_RECORDS: usize = 512;
const RUN_BYTES: usize = 128 * 1024;

/// How a body is divided into records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Split {
    Lines,
    List,
}

#[derive(Debug, Default, Serialize)]
pub(crate) struct Tally {
    published: u64,
    failed: u64,
    /// Log entries that a published filter leaves out.
    excluded: u64,
    errors: Vec<Failed>,
    /// The first warning about a record.
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<&'static str>,
    #[serde(skip)]
    is_unconfirmed: bool,
}

#[derive(Debug, Serialize)]
struct Failed {
    /// Number of the line, or of the item of the list, from 1.
    record: u64,
    #[serde(flatten)]
    refusal: Refusal,
}

/// Publishes the records of one request in order.
pub(crate) struct Records<'a> {
    api: &'a Api,
    client: &'a Client,
    headers: SharedHeaders,
    /// Each with the number of its first record, and how many they are.
    pending: PendingPublishes<(u64, usize)>,
    turn: Turn,
    tally: Tally,
}

/// Publishes the records of a body in order, each like `model`.
pub(crate) async fn publish(
    (api, client): (&Api, &Client),
    mut model: Publication,
    headers: SharedHeaders,
    split: Split,
    (mut body, share): (Body, Share),
) -> Result<Response, Refusal> {
    let mut records = Records::new(api, client, headers.with_key(model.assurance.key.take()));
    let outcome = match split {
        Split::Lines => records.publish_lines(&model, &mut body, &share).await,
        Split::List => records.publish_list(&model, std::mem::take(&mut body)).await,
    };
    let is_unread = outcome.is_err();
    let tally = records.finish(outcome).await;
    if is_unread {
        // A stream of lines may never end.
        let _ = tokio::time::timeout(BODY_READ_TIMEOUT, discard(&mut body)).await;
    }
    let tally = tally?;
    let mut response = json(&tally);
    if tally.is_unconfirmed {
        *response.status_mut() = StatusCode::ACCEPTED;
    }
    Ok(response)
}

/// Reads a body whose records are divided only when it is complete.
pub(crate) async fn read_list(body: Body) -> Result<Bytes, Refusal> {
    read_within(body, LIST_BYTES).await.map_err(|err| match err.reason() {
        Reason::TooLarge => err.map_words(|_| format!("a list has at most {LIST_BYTES} bytes; send smaller batches")),
        _ => err,
    })
}

impl<'a> Records<'a> {
    pub(crate) fn new(api: &'a Api, client: &'a Client, headers: SharedHeaders) -> Self {
        Self {
            api,
            client,
            headers,
            pending: PendingPublishes::default(),
            turn: Turn::new(TURN_RECORDS),
            tally: Tally::default(),
        }
    }

    /// The client may pause for as long as its token is valid.
    async fn publish_lines(&mut self, model: &Publication, body: &mut Body, share: &Share) -> Result<(), Refusal> {
        let mut lines = Lines::new(self.api.node.max_payload_bytes(model.instance));
        let mut watch = SessionWatch::new(self.client.session().clone());
        loop {
            let reading = poll_fn(|context| {
                if let Poll::Ready(refusal) = watch.poll_unauthenticated(context) {
                    return Poll::Ready(Err(refusal));
                }
                // Earlier records go on during a pause.
                let _ = self.poll_capacity(context)?;
                share.set(lines.buffered_bytes() + self.pending.bytes());
                pin!(next_piece(body)).poll(context).map(Option::transpose)
            });
            let piece = reading.await?;
            match &piece {
                Some(piece) => lines.push(piece),
                None => lines.end(),
            }
            let records = std::iter::from_fn(|| lines.next_line()).filter_map(|(number, line)| match line {
                Line::Whole(text) => (!text.trim_ascii().is_empty()).then_some((number, Ok(text))),
                Line::Malformed => Some((number, Err(Refusal::new(Reason::BadJson, Line::MALFORMED)))),
                Line::TooLong { limit } => {
                    let words = format!("the line has more than {limit} bytes (`max_payload_bytes`)");
                    Some((number, Err(Refusal::new(Reason::TooLarge, words))))
                }
            });
            self.start_all(model, records).await?;
            if piece.is_none() {
                return Ok(());
            }
        }
    }

    async fn publish_list(&mut self, model: &Publication, body: Body) -> Result<(), Refusal> {
        let body = read_list(body).await?;
        let whole = body.clone();
        let items = with_tree(body, move |json| {
            let whole = marked_text(json).map_or(whole, Bytes::from);
            let List { items, count } = List::parse(&whole, MAX_LIST_ITEMS, "a list of records")?;
            check_list_length(count, MAX_LIST_ITEMS, "records")?;
            let spans = Vec::from_iter(items.iter().map(|item| Span::of(item.get().as_bytes(), &whole)));
            Ok((whole, spans))
        });
        let (whole, spans) = items.await?;
        let records = spans.into_iter().zip(1..).map(|(span, number)| {
            let item = whole.slice(span.range());
            let text = item
                .starts_with(b"\"")
                .then(|| serde_json::from_slice::<String>(&item).ok());
            (number, Ok(text.flatten().map_or(item, Bytes::from)))
        });
        self.start_all(model, records).await
    }

    /// Starts to publish records with their numbers, each like `model`.
    async fn start_all(
        &mut self,
        model: &Publication,
        records: impl Iterator<Item = (u64, Result<Bytes, Refusal>)>,
    ) -> Result<(), Refusal> {
        let (mut run, mut bytes) = (Vec::new(), 0);
        for (number, record) in records {
            // A line that is not the JSON which its request announces is still worth keeping.
            let added = record.map(|payload| {
                bytes += payload.len();
                run.push((number, ContentType::detect(&payload), payload));
            });
            if added.is_err() || run.len() >= RUN_RECORDS || bytes >= RUN_BYTES {
                self.start_run(model, &run).await?;
                run.clear();
                bytes = 0;
            }
            if let Err(refusal) = added {
                self.start(number, Err(refusal)).await?;
            }
        }
        self.start_run(model, &run).await
    }

    /// Publishes as many records together as possible, and starts the others one by one.
    async fn start_run(&mut self, model: &Publication, mut run: &[(u64, ContentType, Bytes)]) -> Result<(), Refusal> {
        while let [(number, content_type, payload), ..] = run {
            poll_fn(|context| self.poll_capacity(context)).await?;
            poll_fn(|context| self.turn.poll_next(context)).await;
            let together = self.publish_together(model, run);
            if together == 0 {
                let publication = Publication {
                    instance: model.instance,
                    draft: model.draft.clone().payload(content_type.clone(), &payload[..]),
                    assurance: model.assurance.clone(),
                };
                self.start(*number, Ok(publication)).await?;
            }
            run = &run[together.max(1)..];
        }
        Ok(())
    }

    fn publish_together(&mut self, model: &Publication, run: &[(u64, ContentType, Bytes)]) -> usize {
        let Some((_, content_type, _)) = run.first().filter(|_| self.headers.is_empty()) else {
            return 0;
        };
        let mut model = model.clone();
        model.draft.content_type = content_type.clone();
        let mut wakeups = Wakeups::default();
        let mut published = 0;
        while let Some(rest @ [(number, ..), ..]) = run.get(published..)
            && !self.pending.is_full()
        {
            let of_one_type = rest.iter().take_while(|(_, its_type, _)| its_type == content_type);
            let alike = Alike {
                payloads: of_one_type.map(|(.., payload)| &payload[..]),
                is_detected: true,
                keys: None,
            };
            let client = (&self.api.node, &**self.client.session());
            match (self.pending).start_together(|count| (*number, count), &mut model, alike, client, &mut wakeups) {
                0 => break,
                count => published += count,
            }
        }
        self.turn.count_work(published);
        published
    }

    /// Starts to publish a record, once there is capacity. Fails if an earlier record may succeed when it is repeated.
    pub(crate) async fn start(&mut self, number: u64, mut record: Result<Publication, Refusal>) -> Result<(), Refusal> {
        let mut bytes = 0;
        if let Ok(publication) = &mut record {
            bytes = publication.draft.payload.len();
            self.headers.apply_to(publication, number);
        }
        poll_fn(|context| self.poll_capacity(context)).await?;
        self.count_work(bytes).await;
        // A batch above the client's rate would otherwise fail at the same record each time that it is repeated.
        while let wait = self.client.session().time_until(bytes, self.api.node.uptime())
            && !wait.is_zero()
        {
            tokio::time::sleep(wait).await;
        }
        let mut record = Some(record);
        poll_fn(|context| {
            if let Some(record) = record.take() {
                self.pending
                    .start(context, (number, 1), record, &self.api.node, self.client.session());
            }
            Poll::Ready(Ok(()))
        })
        .await
    }

    /// Counts the work on this many bytes, and lets other clients have their turn.
    pub(crate) async fn count_work(&mut self, bytes: usize) {
        poll_fn(|context| self.turn.poll_next(context)).await;
        self.turn.count(bytes);
    }

    /// Waits for the pending records. `outcome` says whether all records were started.
    pub(crate) async fn finish(mut self, mut outcome: Result<(), Refusal>) -> Result<Tally, Refusal> {
        while !self.pending.is_empty() {
            let (number, result) = poll_fn(|context| {
                let _ = self.pending.poll_capacity(context);
                self.pending.poll_first(context)
            })
            .await;
            outcome = outcome.and(self.tally.count(number, result));
        }
        let published = self.tally.published;
        outcome.map_err(|err| {
            err.map_words(|words| format!("{words}; {published} records of this request were published"))
        })?;
        match self.tally.failures() {
            Some((_, first)) if published == 0 => {
                Err(first.map_words(|words| format!("{words}; no record was published")))
            }
            _ => Ok(self.tally),
        }
    }

    /// Counts the records that are finished. Ready when another record may start.
    fn poll_capacity(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Refusal>> {
        let mut capacity = self.pending.poll_capacity(context);
        while let Poll::Ready((number, outcome)) = self.pending.poll_first(context) {
            self.tally.count(number, outcome)?;
            capacity = self.pending.poll_capacity(context);
        }
        capacity.map(Ok)
    }
}

impl Tally {
    /// Counts a record. Fails if it may succeed when it is repeated.
    fn count(&mut self, (record, together): (u64, usize), outcome: Outcome) -> Result<(), Refusal> {
        match outcome {
            Ok(receipt) => {
                self.published += together as u64;
                self.warning = self.warning.or(receipt.warning);
                self.is_unconfirmed |= !receipt.is_confirmed;
            }
            Err(refusal) if refusal.reason() == Reason::Excluded => self.excluded += 1,
            Err(refusal) if matches!(refusal.reason().status(), 429 | 500..) => return Err(at_record(record, refusal)),
            Err(refusal) => {
                self.failed += 1;
                if self.errors.len() < MAX_ERRORS {
                    self.errors.push(Failed { record, refusal });
                }
            }
        }
        Ok(())
    }

    /// The number of failed records, and why the first has failed.
    pub(crate) fn failures(&self) -> Option<(u64, Refusal)> {
        let first = self.errors.first()?;
        Some((self.failed, at_record(first.record, first.refusal.clone())))
    }
}

fn at_record(record: u64, refusal: Refusal) -> Refusal {
    refusal.map_words(|words| format!("record {record}: {words}"))
}
