//! `bellwether pub --journal`: follows the journal of systemd, from a cursor that moves only past what the node has answered.

mod cursor_file;
mod record;
mod tracebacks;

use std::pin::pin;
use std::process::Stdio;
use std::time::Duration;

use anyhow::Context;
use bellwether_client::{CallError, PublishError, Published};
use bellwether_message::{ContentType, Draft};
use bellwether_text::Line;
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep, timeout_at};

use self::cursor_file::CursorFile;
use self::record::{Record, boot_of, lasting_part, shortened};
use self::tracebacks::Tracebacks;
use super::lasting::{Patience, Sender, report_absences};
use super::tally::{LineError, Tally};
use super::{PendingBatch, Publish};
use crate::failure::{Failure, print_warnings};
use crate::input::Lines;
use crate::runtime::StopSignals;
use crate::systemd::Systemd;

/// Time for the node to answer the last records after a signal. Without an answer, the next run sends them again.
const LAST_ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// Time for which a record waits for further ones. `journalctl` writes them one by one, and a batch costs more than a record.
const COLLECT_FOR: Duration = Duration::from_millis(50);
/// In systemd 250 to 252, as in RHEL 9, `--follow` implies `--boot`, which `--merge` refuses. This option undoes that if it follows.
const ALL_BOOTS: &str = "--boot=all";

/// Publishes records until a signal arrives.
pub(super) async fn publish(options: &Publish, template: &Draft) -> Result<(), Failure> {
    let cursor = CursorFile::open(options.cursor_file.as_deref())?;
    let mut start = cursor.get();
    if let Some(given) = start
        && !is_usable(given).await
    {
        let path = cursor.path().display();
        print_warnings([format!(
            "the cursor in {path} is damaged, or ahead of the journal; going on from the beginning of this boot, so records \
             of earlier boots may be missing"
        )]);
        start = None;
    }
    // Without `--all`, fields beyond 4 KiB are `null`.
    let mut arguments = vec!["--follow", "--no-tail", "--all"];
    if start.is_some() && knows_all_boots().await {
        arguments.push(ALL_BOOTS);
    }
    let (_journalctl, lines) = read(start, &arguments).context("cannot run `journalctl`, which comes with systemd")?;
    let mut shipper = Shipper {
        options,
        template,
        sender: Sender::connect(options, Patience::Endless).await?,
        lines,
        expected_first: start.map(str::to_owned),
        cursor,
        tracebacks: Tracebacks::default(),
        tally: Tally::default(),
    };
    let watcher = options.node.client()?;
    let outcome = tokio::select! {
        outcome = shipper.run() => outcome,
        never = report_absences(&watcher, Systemd::from_environment()) => match never {},
    };
    outcome
        .and(shipper.cursor.save())
        .and(shipper.tally.print(options.node.format()))
}

/// Whether `journalctl` takes [`ALL_BOOTS`]. Before systemd 242, as in RHEL 8 and Debian 10, it neither takes nor needs it.
async fn knows_all_boots() -> bool {
    let mut probe = journalctl(&[ALL_BOOTS, "--lines=0"]);
    let status = probe.stdout(Stdio::null()).stderr(Stdio::null()).status().await;
    status.is_ok_and(|status| status.success())
}

/// Whether reading from a cursor brings all new records. If the journal no longer has its record, `journalctl` seeks the time
/// in the cursor. After a clock that was ahead, it would skip all records up to that time.
async fn is_usable(cursor: &str) -> bool {
    let first = first_record(None, &[]).await;
    let first = first.as_deref().unwrap_or_default();
    match boot_of(first).filter(|boot| Some(*boot) != boot_of(cursor)) {
        Some(boot) => {
            let reached = first_record(Some(cursor), &[&format!("_BOOT_ID={boot}")]).await;
            reached.is_some_and(|reached| lasting_part(&reached) == lasting_part(first))
        }
        None => first_record(Some(cursor), &[]).await.is_some(),
    }
}

/// The cursor of the first record that [`read`] gives.
async fn first_record(cursor: Option<&str>, matches: &[&str]) -> Option<String> {
    let (_journalctl, mut lines) = read(cursor, matches).ok()?;
    match lines.next().await.ok()?? {
        Line::Whole(line) => Record::parse(&line, &mut Tracebacks::default()).cursor,
        _ => None,
    }
}

/// Starts `journalctl` at the record of a cursor, or else at the beginning of this boot.
fn read(cursor: Option<&str>, arguments: &[&str]) -> std::io::Result<(Child, Lines)> {
    let mut command = journalctl(arguments);
    command.arg("--output=json");
    match cursor {
        // In some versions, `--follow` leaves out earlier boots unless it has `--merge`, and `--after-cursor` skips a record
        // if the record of the cursor is gone.
        Some(cursor) => command.args(["--merge", "--cursor", cursor]).args(own_machine()),
        None => command.arg("--boot"),
    };
    let (reader, writer) = std::io::pipe()?;
    Ok((command.stdout(writer).spawn()?, Lines::new(reader)))
}

fn journalctl(arguments: &[&str]) -> Command {
    let mut command = Command::new("journalctl");
    command.args(arguments).stdin(Stdio::null());
    command.env("SYSTEMD_COLORS", "0").env_remove("NOTIFY_SOCKET");
    // In a group of its own, Ctrl-C does not end it before this command knows why.
    command.process_group(0).kill_on_drop(true);
    command
}

/// A match that leaves out the journals of other machines, which `--merge` would add.
fn own_machine() -> Option<String> {
    let id = std::fs::read_to_string("/etc/machine-id").ok()?;
    (id.trim().len() == 32).then(|| format!("_MACHINE_ID={}", id.trim()))
}

struct Shipper<'a> {
    options: &'a Publish,
    template: &'a Draft,
    sender: Sender,
    lines: Lines,
    cursor: CursorFile,
    /// Cursor of the last record of the previous run, until the first record is read.
    expected_first: Option<String>,
    tracebacks: Tracebacks,
    tally: Tally,
}

impl Shipper<'_> {
    async fn run(&mut self) -> Result<(), Failure> {
        let mut signals = StopSignals::new()?;
        loop {
            let line = tokio::select! {
                biased;
                _ = signals.next() => return Ok(()),
                () = self.cursor.due() => {
                    self.cursor.save_or_warn();
                    continue;
                }
                line = self.lines.next() => line.context("cannot read the journal")?,
            };
            let Some(line) = line else {
                let hint = "It needs root or the group systemd-journal.";
                return Err(Failure::new("`journalctl` has ended").hint(hint));
            };
            let mut shipping = pin!(self.ship_from(line));
            tokio::select! {
                shipped = &mut shipping => shipped?,
                _ = signals.next() => return tokio::select! {
                    shipped = shipping => shipped,
                    () = sleep(LAST_ANSWER_WITHIN) => Ok(()),
                },
            }
        }
    }

    /// Publishes this line and the lines that follow it closely, and then moves the cursor.
    async fn ship_from(&mut self, first: Line) -> Result<(), Failure> {
        let mut batch = PendingBatch::default();
        let mut last = self.add(first, &mut batch);
        let until = Instant::now() + COLLECT_FOR;
        while batch.has_capacity()
            && let Ok(next) = timeout_at(until, self.lines.next()).await
            && let Some(line) = next.context("cannot read the journal")?
        {
            last = self.add(line, &mut batch).or(last);
        }
        let (outcomes, failure) = self.sender.publish_all(&batch.drafts).await;
        failure.map_or(Ok(()), Err)?;
        for (mut outcome, (instance, draft)) in outcomes.into_iter().zip(batch.drafts) {
            if reason_of(&outcome) == Some("too_large")
                && let Some(payload) = shortened(&draft.payload)
            {
                outcome = self
                    .sender
                    .publish(instance, &draft.payload(ContentType::Json, payload))
                    .await;
            }
            if reason_of(&outcome) != Some("excluded") {
                self.tally.record(outcome.map(drop).map_err(LineError::Publish))?;
            }
        }
        if batch.refused.is_some() {
            self.tally.record(Err(LineError::TooLong))?;
        }
        if let Some(cursor) = last {
            self.cursor.set(cursor);
        }
        Ok(())
    }

    /// Adds the record of a line, if it is to be published. Returns its cursor.
    fn add(&mut self, line: Line, batch: &mut PendingBatch) -> Option<String> {
        let Line::Whole(line) = line else {
            // `journalctl` writes UTF-8, so no line is malformed UTF-16.
            batch.refused = Some(LineError::TooLong);
            return None;
        };
        let record = Record::parse(&line, &mut self.tracebacks);
        match self.expected_first.take_if(|_| record.cursor.is_some()) {
            None => {}
            Some(published) if record.is_at(&published) => return None,
            Some(_) => print_warnings([
                "the journal no longer has the last published record; records after it may have been deleted, too"
                    .to_owned(),
            ]),
        }
        if !record.is_own_debug_line {
            batch.bytes += record.payload.len();
            let draft = self.template.clone().payload(record.content_type, record.payload);
            batch.drafts.push((self.options.instance(), draft));
        }
        record.cursor
    }
}

fn reason_of(outcome: &Result<Published, PublishError>) -> Option<&str> {
    outcome.as_ref().err()?.call().and_then(CallError::reason)
}
