//! `bellwether request`: sends a request and prints the replies.

mod all;

use std::io::IsTerminal;
use std::num::NonZeroU64;
use std::time::Duration;

use bellwether_client::bus::{FAILED_EVENT, REPORT_FAILURE};
use bellwether_client::{Message, RequestError};
use bellwether_message::{Instance, RequestTerms, Topic};
use clap::Args;
use tokio::time::Instant;

use crate::arguments::publishing::DraftOptions;
use crate::ask::NodeOptions;
use crate::duration;
use crate::failure::{Failure, print_stderr};
use crate::input::Input;
use crate::output::{Format, Output, printable};
use crate::service_list::TagOptions;

/// Send a request and print the replies
#[derive(Debug, Args)]
#[command(mut_arg("tags", |tags| tags.requires("all").help("With --all: ask only the hosts with this tag; repeatable")))]
pub(crate) struct Request {
    /// Instance to publish to, one of the ten that `bellwether instances` shows
    instance: Instance,
    /// Topic of the request: levels joined by `:`, such as `prices:eur`
    topic: Topic,
    /// Payload of the request: text, `@FILE`, or `@-` for standard input [default: empty]
    #[arg(default_value = "", hide_default_value = true)]
    payload: Input,
    /// How long to wait for all replies together, such as `500ms` or `2s`. A host that the request reaches later does not run it
    #[arg(long, value_name = "DURATION", default_value = "2s", value_parser = duration::parse)]
    timeout: Duration,
    /// Number of replies to wait for
    #[arg(long, value_name = "N", default_value = "1")]
    replies: NonZeroU64,
    /// Wait for one reply from each member that --host and --tag select [default: all but ephemeral members]. Other hosts do
    /// not get the request
    #[arg(long, conflicts_with = "replies")]
    all: bool,
    /// With --all: ask only this host; repeatable
    #[arg(long = "host", value_name = "HOST", value_delimiter = ',', requires = "all")]
    hosts: Vec<String>,
    #[command(flatten)]
    tags: TagOptions,
    #[command(flatten)]
    draft: DraftOptions,
    #[command(flatten)]
    node: NodeOptions,
}

impl Request {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let (content_type, payload) = self.draft.typed_payload(self.payload.read()?);
        let mut request = self.draft.draft(self.topic.clone())?.payload(content_type, payload);
        request
            .headers
            .replace(REPORT_FAILURE, "true")
            .map_err(Failure::usage)?;
        let terms = RequestTerms {
            time_limit: Some(self.timeout),
            ..RequestTerms::default()
        };
        terms.write(&mut request.headers).map_err(Failure::usage)?;
        self.node.with_client(async |client| {
            if self.all {
                return self.ask_all(&client, request).await;
            }
            let mut inbox = client.inbox().await?;
            let pending = inbox.ask(self.instance, &request).await?;
            let deadline = Instant::now() + self.timeout;
            let mut output = Output::stdout();
            let mut received = 0;
            let mut has_failures = false;
            while received < self.replies.get() {
                let remaining = deadline.saturating_duration_since(Instant::now());
                match inbox.answer(&pending, remaining).await {
                    // Another responder may still answer.
                    Ok(reply) if reply.event == FAILED_EVENT => {
                        has_failures = true;
                        let why = String::from_utf8_lossy(&reply.payload);
                        print_stderr(printable(&format!("{}: {why}", reply.reporting_node)));
                    }
                    Ok(reply) => {
                        self.print(&mut output, &reply)?;
                        received += 1;
                    }
                    Err(RequestError::TimedOut { .. }) => return Err(self.too_few(received, has_failures)),
                    Err(err) => return Err(err.into()),
                }
            }
            Ok(())
        })
    }

    fn print(&self, output: &mut Output, reply: &Message) -> Result<(), Failure> {
        match self.node.format() {
            Format::Json => output.line(reply.as_json())?,
            Format::Text => write_payload(output, &reply.payload)?,
        }
        output.flush()
    }

    fn too_few(&self, received: u64, has_failures: bool) -> Failure {
        let within = self.timeout.as_millis();
        match (received, self.replies.get()) {
            (0, 1) if has_failures => Failure::new(format!("no reply within {within} ms, only failures")),
            (0, 1) => Failure::new(format!("no reply within {within} ms"))
                .hint("`bellwether subscribers INSTANCE TOPIC` lists who would receive the request."),
            (received, wanted) => Failure::new(format!("{received} of {wanted} replies arrived within {within} ms")),
        }
    }
}

/// Writes a payload, and a line break if it has none. Programs get it unchanged; on a terminal it is escaped, so that it
/// cannot move the cursor.
pub(crate) fn write_payload(output: &mut Output, payload: &[u8]) -> Result<(), Failure> {
    if std::io::stdout().is_terminal() {
        let text = String::from_utf8_lossy(payload);
        return text.lines().try_for_each(|line| output.line(&*printable(line)));
    }
    let end: &[u8] = if payload.ends_with(b"\n") { b"" } else { b"\n" };
    output.bytes(&[payload, end].concat())
}
