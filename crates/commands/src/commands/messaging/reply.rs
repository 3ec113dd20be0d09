//! `bellwether reply`: answers requests.

mod command;

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use bellwether_client::bus::{FAILED_EVENT, REPORT_FAILURE, UNPUBLISHED_REPLY};
use bellwether_client::{Client, Delivery, Message, PublishError, ReplyError, StreamError, Subscription};
use bellwether_message::{Instance, Pattern};
use bellwether_text::with_causes;
use bytes::Bytes;
use clap::Args;
use futures_util::{Stream, StreamExt, stream};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;
use tokio::time::sleep;

use self::command::Failed;
use crate::arguments::values::in_queue;
use crate::ask::NodeOptions;
use crate::commands::messaging::subscribe::notice::{gap_text, subscribed_text};
use crate::duration;
use crate::failure::{Failure, print_stderr, print_warnings};
use crate::input::{self, Input};
use crate::message_line;
use crate::output::printable;
use crate::program::Guard;

/// Event tag of the replies.
const EVENT: &str = "reply";
/// After SIGTERM: the time for reading the requests that are on their way from the node, and their maximum number.
const RECEIVED_WITHIN: Duration = Duration::from_millis(20);
const MAX_RECEIVED: usize = 4096;

/// Answer requests until Ctrl-C
///
/// After SIGTERM it takes no new request, and finishes those that it has received. A second SIGTERM ends it at once.
#[derive(Debug, Args)]
pub(crate) struct Reply {
    /// Instance to answer on, one of the ten that `bellwether instances` shows
    instance: Instance,
    /// Topic pattern of the requests to answer, as for `bellwether sub`
    pattern: Pattern,
    /// Reply to every request: text, `@FILE`, or `@-` for standard input
    #[arg(required_unless_present_any = ["command", "echo"])]
    payload: Option<Input>,
    /// Reply with the output of this shell command, run once per request with the payload on standard input and
    /// BELLWETHER_TOPIC, _INSTANCE, _EVENT, _ID, _REPLY_TO, _CORRELATION_ID, _CONTENT_TYPE, _ORIGINATING_NODE,
    /// _REPORTING_NODE and _HEADER_BELLWETHER_USER in its environment; if it fails, only a request with the header
    /// `Report-Failure: true` gets a reply, with the event tag `reply_failed` and the last line of its errors
    #[arg(long, value_name = "COMMAND", conflicts_with_all = ["payload", "echo"])]
    command: Option<String>,
    /// Reply with the payload of the request
    #[arg(long, conflicts_with = "payload")]
    echo: bool,
    /// Join this queue group: each request goes to only one of the mesh's subscribers with this group and pattern
    #[arg(long, value_name = "NAME")]
    queue: Option<String>,
    /// Requests to answer at once; further ones wait at the node
    #[arg(long, value_name = "N", default_value = "8")]
    jobs: NonZeroUsize,
    /// Time limit for each run of the command; at the limit it is killed, and has failed
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = duration::parse)]
    timeout: Duration,
    /// Exit after this many messages
    #[arg(long, value_name = "N")]
    count: Option<u64>,
    #[command(flatten)]
    node: NodeOptions,
}

enum ReplySource {
    Payload(Bytes),
    Echo,
    /// The output of a command.
    Command {
        command: String,
        /// Time limit, after which the command is killed.
        time_limit: Duration,
        guard: Guard,
    },
}

impl Reply {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let pattern = in_queue(self.pattern.clone(), self.queue.as_deref())?;
        let source = Arc::new(self.source()?);
        self.node.with_lasting_client(self.count.is_none(), async |client| {
            let mut requests = client.subscribe([(self.instance, pattern)]).open().await?;
            let mut terminate = signal(SignalKind::terminate()).context("cannot listen for SIGTERM")?;
            let mut responder = Responder {
                command: &self,
                client: &client,
                source,
                jobs: JoinSet::new(),
                remaining: self.count,
            };
            let mut received = Vec::new();
            tokio::select! {
                answered = responder.answer(&mut requests) => answered?,
                _ = terminate.recv() => received = take_received(&mut requests).await,
            }
            drop(requests);
            let finishing = async {
                responder.answer(&mut stream::iter(received)).await?;
                while responder.jobs.join_next().await.is_some() {}
                Ok(())
            };
            tokio::select! {
                finished = finishing => finished,
                _ = terminate.recv() => Err(Failure::new("stopped by SIGTERM before all requests were answered")),
            }
        })
    }

    fn source(&self) -> Result<ReplySource, Failure> {
        Ok(match (&self.payload, &self.command) {
            (Some(payload), _) => ReplySource::Payload(payload.read()?),
            (None, Some(command)) => ReplySource::Command {
                command: command.clone(),
                time_limit: self.timeout,
                guard: Guard::start()?,
            },
            // clap requires one of the three.
            (None, None) => ReplySource::Echo,
        })
    }
}

/// An item of the subscription to the requests.
type Item = Result<Delivery, StreamError>;

struct Responder<'a> {
    command: &'a Reply,
    client: &'a Client,
    source: Arc<ReplySource>,
    jobs: JoinSet<()>,
    /// The number of messages after which it exits.
    remaining: Option<u64>,
}

impl Responder<'_> {
    /// Starts a job for each request, until there are no more. Cancel safe.
    async fn answer(&mut self, requests: &mut (impl Stream<Item = Item> + Unpin)) -> Result<(), Failure> {
        while self.remaining != Some(0) {
            // While all jobs are busy, further requests wait at the node.
            if self.jobs.len() >= self.command.jobs.get() {
                self.jobs.join_next().await;
                continue;
            }
            let delivery = tokio::select! {
                biased;
                Some(_) = self.jobs.join_next() => continue,
                delivery = requests.next() => delivery,
            };
            match delivery.transpose()? {
                None => break,
                Some(Delivery::Message(request)) => {
                    self.remaining = self.remaining.map(|remaining| remaining.saturating_sub(1));
                    message_line::print(request.as_json(), self.command.node.format())?;
                    let client = self.client.clone();
                    let source = self.source.clone();
                    self.jobs
                        .spawn(async move { send_reply(&client, &source, request).await });
                }
                Some(other) => print_status(&other),
            }
        }
        Ok(())
    }
}

/// The requests that the node has sent already. In a queue group, no other member gets them.
async fn take_received(requests: &mut Subscription) -> Vec<Item> {
    let items = requests.take(MAX_RECEIVED).take_until(sleep(RECEIVED_WITHIN));
    items.filter(|item| std::future::ready(item.is_ok())).collect().await
}

/// Reports the state of the subscription and gaps on stderr.
fn print_status(delivery: &Delivery) {
    match delivery {
        Delivery::Subscribed(report) => {
            print_stderr(format_args!("subscribed, {}", subscribed_text(report)));
            print_warnings(report.warning.clone());
        }
        Delivery::Lost(loss) => print_stderr(format_args!("{loss}; trying until it is back")),
        Delivery::Reconnected(again) => print_stderr(format_args!("the node is back: {}", again.how)),
        Delivery::Gap(gap) => print_stderr(gap_text(gap)),
        _ => {}
    }
}

/// Answers a request, or reports on stderr why it could not.
async fn send_reply(client: &Client, source: &ReplySource, request: Message) {
    let (instance, draft) = match request.reply(EVENT) {
        Ok(reply) => reply,
        // Without `reply_to` it is not a request.
        Err(ReplyError::NotWanted) => return,
        Err(err) => return print_stderr(format_args!("cannot reply to {}: {err}", request.id)),
    };
    let payload = match source {
        ReplySource::Payload(payload) => Ok(payload.clone()),
        ReplySource::Echo => Ok(request.payload.clone()),
        ReplySource::Command {
            command,
            time_limit,
            guard,
        } => command::run(guard, command, *time_limit, &request).await,
    };
    let (cause, detail) = match payload {
        Ok(payload) => {
            let (content_type, payload) = match source {
                ReplySource::Echo => (request.content_type.clone(), payload),
                _ => input::typed_payload(payload, None),
            };
            match client
                .publish(instance, &draft.clone().payload(content_type, payload))
                .await
            {
                Ok(_) => return,
                Err(err @ (PublishError::Ambiguous { .. } | PublishError::Unconfirmed { .. })) => {
                    return print_stderr(format_args!("the reply to {} may be lost: {err}", request.id));
                }
                Err(err) => (UNPUBLISHED_REPLY.to_owned(), with_causes(err)),
            }
        }
        Err(Failed { cause, last_error }) => (format!("{cause:#}"), last_error),
    };
    let why = match detail.is_empty() {
        true => cause.clone(),
        false => format!("{cause}: {detail}"),
    };
    let headers = request.headers.view();
    if headers.values(REPORT_FAILURE).next() != Some("true") {
        return print_stderr(format_args!("no reply to {}: {}", request.id, printable(&why)));
    }
    print_stderr(format_args!("cannot answer {}: {}", request.id, printable(&why)));
    // The user of an application is a stranger to this host.
    let mut failure = draft.text(if headers.user().is_some() { cause } else { why });
    failure.event = FAILED_EVENT.into();
    if let Err(err) = client.publish(instance, &failure).await {
        print_stderr(format_args!("the reply to {} was not published: {err}", request.id));
    }
}
