//! `bellwether pub`: publishes one message, each line of a file or of standard input, or the journal.

mod journal;
mod lasting;
mod pace;
mod tally;

use std::collections::VecDeque;
use std::num::NonZeroU32;
use std::path::PathBuf;
use std::pin::pin;
use std::time::Duration;

use anyhow::Context;
use bellwether::catalogue::level;
use bellwether::config::host_name;
use bellwether::look_alike_warning;
use bellwether_client::{PublishError, PublishedLater};
use bellwether_message::{Draft, Due, IDEMPOTENCY_KEY, Instance, NodeId, Timestamp, Topic};
use bellwether_text::Line;
use bytes::Bytes;
use clap::Args;

pub(crate) use self::lasting::NOT_SHIPPING;
use self::lasting::{Outcomes, Patience, Sender, report_absences};
use self::pace::Pace;
use self::tally::{LineError, NOT_TEXT, Tally};
use crate::arguments::error;
use crate::arguments::publishing::unreached_warning;
use crate::arguments::publishing::{AssuranceOptions, DraftOptions};
use crate::arguments::slips::dots_warning;
use crate::arguments::values::id;
use crate::ask::NodeOptions;
use crate::duration;
use crate::failure::{Failure, print_stderr, print_warnings};
use crate::input::{Input, Lines};
use crate::output::{self, Format};
use crate::runtime::{StopSignals, block_on};
use crate::stderr::Progress;
use crate::systemd::Systemd;

/// Most lines in one batch. Only lines that have already been read are combined. The node publishes the first while the client
/// sends the last, and further lines are read meanwhile.
const BATCH_LINES: usize = 4096;
const BATCH_BYTES: usize = 1024 * 1024;

/// Publish a message, each line of a file or a pipe, or the journal
#[derive(Debug, Args)]
pub(crate) struct Publish {
    /// Instance to publish to, one of the ten that `bellwether instances` shows
    #[arg(required = true, conflicts_with = "journal")]
    instance: Option<Instance>,
    /// Topic to publish to: levels joined by `:`, such as `orders:new`
    #[arg(required = true, conflicts_with = "journal")]
    topic: Option<Topic>,
    /// Payload: text, `@FILE`, or `@-` for standard input [default: empty]
    #[arg(default_value = "", hide_default_value = true)]
    payload: Input,
    #[command(flatten)]
    draft: DraftOptions,
    /// Node where the event originated [default: the node that publishes it]
    #[arg(long, value_name = "NODE")]
    originating_node: Option<NodeId>,
    /// Correlation ID, shared by all messages that belong together
    #[arg(long, value_name = "ID", value_parser = id)]
    correlation_id: Option<String>,
    /// ID of the message that caused this one
    #[arg(long, value_name = "ID", value_parser = id)]
    causation_id: Option<String>,
    /// Where to send replies: `INSTANCE/TOPIC`
    #[arg(long, value_name = "PLACE", value_parser = reply_to)]
    reply_to: Option<String>,
    /// Text by which the node recognizes this message if it is published again within two minutes; it is then not
    /// published twice [default: one that only counts while this command repeats a lost request]
    #[arg(long, value_name = "KEY", value_parser = id, conflicts_with = "lines")]
    idempotency_key: Option<String>,
    /// Publish the message after this time, such as `10m` or `1h 30m`, up to a year; prints an ID for
    /// `bellwether later`
    #[arg(long, value_name = "TIME", value_parser = duration::parse, conflicts_with_all = ["lines", "deliver_at"])]
    delay: Option<Duration>,
    /// Publish the message at this time, such as `2026-11-21T10:57:54Z`, up to a year from now
    #[arg(long, value_name = "TIME", conflicts_with = "lines")]
    deliver_at: Option<Timestamp>,
    /// Publish each line of this file, or of standard input (`-`), as a separate message; blank lines are skipped, and
    /// gzip and zstd are unpacked
    #[arg(long, value_name = "FILE", group = "many", conflicts_with = "payload", value_parser = Input::file)]
    lines: Option<Input>,
    /// Maximum number of lines per second, evenly spaced [default: no limit]
    #[arg(long, value_name = "N", requires = "lines", conflicts_with = "payload")]
    rate: Option<NonZeroU32>,
    /// Exit with code 1 if the node is lost, instead of waiting until it is back
    #[arg(long, requires = "lines", conflicts_with = "payload")]
    no_reconnect: bool,
    /// With --lines, never give up, as a log shipper needs it: wait for a node that has not started, for room on its disk or
    /// in a spool, and for a valid token; after a crash of the node, the last lines may be published twice
    #[arg(long, requires = "many", conflicts_with_all = ["payload", "no_reconnect"])]
    keep_trying: bool,
    /// Follow the journal of systemd from where the last run has ended, and publish each record on
    /// `logging journal:HOST`; implies --keep-trying
    #[arg(long, group = "many", conflicts_with_all = [
        "payload", "content_type", "idempotency_key", "delay", "deliver_at", "rate", "no_reconnect"
    ])]
    journal: bool,
    /// File that keeps the position in the journal [default: `cursor` in $STATE_DIRECTORY, or else in
    /// ~/.local/state/bellwether/journal]
    #[arg(long, value_name = "FILE", requires = "journal", conflicts_with_all = ["payload", "lines"])]
    cursor_file: Option<PathBuf>,
    #[command(flatten)]
    assurance: AssuranceOptions,
    #[command(flatten)]
    node: NodeOptions,
}

impl Publish {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let template = self.template()?;
        print_warnings(self.topic.as_ref().and_then(dots_warning));
        block_on(async {
            match &self.lines {
                Some(source) => self.publish_lines(&template, source.lines().await?).await,
                None if self.journal => journal::publish(&self, &template).await,
                None => self.publish_one(&template, self.payload.read()?).await,
            }
        })
    }

    fn instance(&self) -> Instance {
        self.instance.unwrap_or(Instance::Logging)
    }

    fn patience(&self) -> Patience {
        match self.lines {
            _ if self.keep_trying => Patience::Endless,
            _ if self.no_reconnect => Patience::None,
            Some(Input::Stdin) => Patience::Start,
            _ => Patience::Restarts,
        }
    }

    /// The message without its payload.
    fn template(&self) -> Result<Draft, Failure> {
        let of_journal = || Topic::new(&format!("journal:{}", level(host_name().as_str()))).map_err(Failure::usage);
        let mut draft = self.draft.draft(self.topic.clone().map_or_else(of_journal, Ok)?)?;
        draft.originating_node.clone_from(&self.originating_node);
        draft.correlation_id.clone_from(&self.correlation_id);
        draft.causation_id.clone_from(&self.causation_id);
        draft.reply_to.clone_from(&self.reply_to);
        if let Some(key) = &self.idempotency_key {
            draft.headers.replace(IDEMPOTENCY_KEY, key).map_err(error)?;
        }
        Ok(draft)
    }

    async fn publish_one(&self, template: &Draft, payload: Bytes) -> Result<(), Failure> {
        let published = self.publish(template, payload).await;
        let mut tally = Tally::default();
        tally.count(published.is_ok());
        tally.id = published.as_ref().ok().cloned();
        match (self.node.format(), &published) {
            (Format::Json, _) => tally.print(Format::Json)?,
            (Format::Text, Ok(id)) => output::print(id)?,
            (Format::Text, Err(_)) => {}
        }
        published.map(drop)
    }

    /// Publishes a message, now or later, and returns its ID.
    async fn publish(&self, template: &Draft, payload: Bytes) -> Result<String, Failure> {
        let client = self.node.connect().await?;
        client.reach().await?;
        let draft = self.with_payload(template, payload);
        // Not from the answer: the client has no warning for a delayed message.
        let own_warning = look_alike_warning(self.instance(), &draft);
        print_warnings(own_warning.map(str::to_owned));
        let assurance = self.assurance.assurance();
        let Some(due) = self.delay.map(Due::After).or(self.deliver_at.map(Due::At)) else {
            let published = client.publish_assured(self.instance(), &draft, &assurance).await?;
            print_warnings(unreached_warning(&published));
            print_warnings(published.warning.clone().filter(|_| own_warning.is_none()));
            return Ok(published.id.to_string());
        };
        match client.publish_later(self.instance(), &draft, due, &assurance).await? {
            PublishedLater::Waiting { id, .. } => Ok(id.to_string()),
            PublishedLater::Published(id) => Ok(id.to_string()),
        }
    }

    /// Publishes until the input ends, a signal arrives or, with `--no-reconnect`, the node is lost. However it ends, the last line on standard
    /// output has the correct totals.
    async fn publish_lines(&self, template: &Draft, lines: Lines) -> Result<(), Failure> {
        let mut tally = Tally::default();
        let outcome = self.publish_each(template, lines, &mut tally).await;
        let printed = tally.print(self.node.format());
        outcome?;
        printed?;
        if tally.failed > 0 {
            return Err(Failure::new(tally.failure_summary()));
        }
        Ok(())
    }

    async fn publish_each(&self, template: &Draft, mut lines: Lines, tally: &mut Tally) -> Result<(), Failure> {
        let mut sender = Sender::connect(self, self.patience()).await?;
        let mut signals = StopSignals::new()?;
        let mut pace = Pace::new(self.rate);
        let mut progress = Progress::new();
        // A client of its own, since it holds a connection all the time.
        let watcher = self.node.client()?;
        let mut absences = pin!(report_absences(&watcher, Systemd::default()));
        loop {
            let line = tokio::select! {
                biased;
                signal = signals.next() => return Err(stopped_by(signal)),
                line = lines.next() => line.context("cannot read the input any further")?,
                err = sender.client.unreachable(), if self.no_reconnect => return Err(err.into()),
                never = &mut absences, if !self.no_reconnect => match never {},
            };
            let Some(line) = line else { return Ok(()) };
            let mut pending = PendingBatch::default();
            self.add_line(template, &mut pending, line);
            let publishing = async {
                pace.wait().await;
                // Add the lines that are available by now, without waiting for more.
                while pending.has_capacity() && lines.has_next() && pace.take_if_due() {
                    match lines.next().await.context("cannot read the input any further")? {
                        Some(line) => self.add_line(template, &mut pending, line),
                        None => break,
                    }
                }
                Ok::<_, anyhow::Error>(sender.publish_all(&pending.drafts).await)
            };
            let published = tokio::select! {
                biased;
                signal = signals.next() => Err(stopped_by(signal)),
                published = publishing => published.map_err(Failure::from),
                never = &mut absences, if !self.no_reconnect => match never {},
            };
            let batch = published.inspect_err(|_| tally.failed += pending.count())?;
            pending.count_outcomes(batch, !self.no_reconnect, tally)?;
            let (published, failed) = (tally.published, tally.failed);
            progress.report(format_args!("{published} published, {failed} failed so far"));
        }
    }

    fn add_line(&self, template: &Draft, pending: &mut PendingBatch, line: Line) {
        match line {
            Line::Whole(payload) if payload.trim_ascii().is_empty() => pending.blanks.push_back(pending.drafts.len()),
            Line::Whole(payload) => {
                pending.bytes += payload.len();
                if pending.first_not_text.is_none() && self.draft.needs_content_type(&payload) {
                    pending.first_not_text = Some(pending.lines() as u64);
                }
                let content_type = self.draft.content_type_of(&payload);
                let draft = template.clone().payload(content_type, payload);
                pending.drafts.push((self.instance(), draft));
            }
            Line::TooLong { .. } => pending.refused = Some(LineError::TooLong),
            Line::Malformed => pending.refused = Some(LineError::Malformed),
        }
    }

    fn with_payload(&self, template: &Draft, payload: Bytes) -> Draft {
        let (content_type, payload) = self.draft.typed_payload(payload);
        if self.draft.needs_content_type(&payload) {
            print_stderr(format_args!("the payload is {NOT_TEXT}"));
        }
        template.clone().payload(content_type, payload)
    }
}

fn reply_to(text: &str) -> Result<String, String> {
    let (instance, topic) = text
        .split_once('/')
        .ok_or("write INSTANCE/TOPIC, such as `events/answers:7`")?;
    instance.parse::<Instance>().map_err(|err| err.to_string())?;
    topic.parse::<Topic>().map_err(|err| err.to_string())?;
    Ok(text.to_owned())
}

/// Lines to publish as one batch.
#[derive(Debug, Default)]
struct PendingBatch {
    drafts: Vec<(Instance, Draft)>,
    /// Total size of the payloads.
    bytes: usize,
    /// Why the line after them cannot be sent.
    refused: Option<LineError>,
    /// For each blank line, the number of drafts before it.
    blanks: VecDeque<usize>,
    /// Index of the first line that is not text.
    first_not_text: Option<u64>,
}

impl PendingBatch {
    fn has_capacity(&self) -> bool {
        self.lines() < BATCH_LINES && self.bytes < BATCH_BYTES && self.refused.is_none()
    }

    fn lines(&self) -> usize {
        self.drafts.len() + self.blanks.len()
    }

    /// Counts the blank lines before the draft with this index.
    fn skip_blanks(&mut self, index: usize, tally: &mut Tally) {
        while self.blanks.pop_front_if(|before| *before <= index).is_some() {
            tally.skipped += 1;
        }
    }

    fn count(&self) -> u64 {
        self.drafts.len() as u64 + u64::from(self.refused.is_some())
    }

    /// Counts the outcomes. Returns an error if further lines would fail too. `waits`: the command waits for a lost node.
    fn count_outcomes(mut self, (outcomes, failure): Outcomes, waits: bool, tally: &mut Tally) -> Result<(), Failure> {
        if let Some(index) = self.first_not_text {
            tally.warn_of_encoding(index);
        }
        let unanswered = (self.drafts.len() - outcomes.len()) as u64;
        let mut fatal = None;
        let answered = outcomes.len();
        let mut outcomes = outcomes.into_iter().enumerate().peekable();
        while let Some((index, outcome)) = outcomes.next() {
            self.skip_blanks(index, tally);
            tally.warn_once(outcome.as_ref().ok());
            match outcome {
                Err(err @ PublishError::Ambiguous { .. }) if waits => {
                    let further = || outcomes.next_if(|(_, next)| matches!(next, Err(PublishError::Ambiguous { .. })));
                    let last = std::iter::from_fn(further).last().map_or(index, |(last, _)| last);
                    let first_line = tally.line() + 1;
                    self.skip_blanks(last, tally);
                    tally.record_unknown(first_line, (last - index + 1) as u64, &err);
                }
                outcome => fatal = fatal.or(tally.record(outcome.map(drop).map_err(LineError::Publish)).err()),
            }
        }
        self.skip_blanks(answered, tally);
        let first_line = tally.line() + 1;
        self.skip_blanks(usize::MAX, tally);
        match failure {
            Some(err @ PublishError::Ambiguous { .. }) if waits => tally.record_unknown(first_line, unanswered, &err),
            failure => {
                tally.failed += unanswered;
                fatal = failure.map(Failure::from).or(fatal);
            }
        }
        if let Some(err) = self.refused {
            let counted = tally.record(Err(err));
            fatal = fatal.or(counted.err());
        }
        fatal.map_or(Ok(()), Err)
    }
}

fn stopped_by(signal: &str) -> Failure {
    Failure::new(format!("stopped by {signal} before the input ended"))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bellwether_client::{Assurance, Confirm};
    use bellwether_message::ContentType;

    use super::*;
    use crate::arguments::tests::parsed;

    #[test]
    fn a_message_has_the_given_attributes() {
        let publish: Publish = parsed(
            "ex_esdb_alerts system_alerts:critical --event critical_alert --originating-node b --correlation-id 7 \
             --causation-id 6 --reply-to events/answers:7 --content-type text/csv -H 'Trace-Id: 17' --header a: \
             -H 'Trace-Id:a: b ' --idempotency-key k 1;2",
        );
        assert_eq!(publish.instance(), Instance::Alerts);
        let draft = publish.with_payload(&publish.template().unwrap(), publish.payload.read().unwrap());
        assert_eq!(
            (draft.topic.as_str(), &*draft.event),
            ("system_alerts:critical", "critical_alert")
        );
        assert_eq!(draft.originating_node, Some(NodeId::new("b").unwrap()));
        let ids = [&draft.correlation_id, &draft.causation_id, &draft.reply_to].map(Option::as_deref);
        assert_eq!(ids, [Some("7"), Some("6"), Some("events/answers:7")]);
        assert_eq!(draft.content_type, ContentType::from_name("text/csv"));
        assert_eq!(draft.payload[..], b"1;2"[..]);
        let headers: Vec<_> = draft.headers.view().iter().collect();
        assert_eq!(
            headers,
            [
                ("Trace-Id", "17"),
                ("a", ""),
                ("Trace-Id", "a: b"),
                ("idempotency-key", "k")
            ]
        );
    }

    #[test]
    fn options_for_waiting_and_confirming_are_parsed() {
        let nothing = Assurance::default();
        let seconds = Duration::from_secs;
        for (line, expected) in [
            ("", nothing),
            ("--wait", nothing.wait(seconds(30))),
            ("--wait 5", nothing.wait(seconds(5))),
            ("--confirm none", nothing.confirm(Confirm::None)),
            ("--confirm local", nothing.confirm(Confirm::Local)),
            ("--confirm all", nothing.confirm(Confirm::All)),
            ("--ttl 10m", nothing.ttl(seconds(600))),
            (
                "--confirm 2 --confirm-within 3",
                nothing.confirm(Confirm::Peers(2)).within(seconds(3)),
            ),
        ] {
            let publish: Publish = parsed(&format!("events t x {line}"));
            assert_eq!(publish.assurance.assurance(), expected, "{line}");
        }
    }
}
