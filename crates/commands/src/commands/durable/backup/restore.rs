//! `bellwether restore`

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use bellwether::backup::Definitions;
use bellwether::streams::{MAX_COPIES, StreamName};
use bellwether_client::Client;
use clap::Args;
use serde::Deserialize;
use serde_json::json;

use super::archive::{Archive, Whole};
use super::progress::Progress;
use super::{Outcome, report};
use crate::ask::NodeOptions;
use crate::failure::{Failure, print_stderr};
use crate::output::printable;
use crate::runtime::block_on;

/// Longest wait for an answer. After the last part of a stream, the node reads all of it to make the index.
const ANSWER_WITHIN: Duration = Duration::from_secs(3_600);

/// Bring back what a backup has saved, and overwrite nothing
#[derive(Debug, Args)]
pub(crate) struct Restore {
    /// A file that `bellwether backup` has written
    file: PathBuf,
    /// The streams to restore, with their work groups and event types [default: everything in the file]
    #[arg(value_name = "STREAM")]
    streams: Vec<StreamName>,
    /// Only check the file, and list its streams. Needs no node
    #[arg(long, conflicts_with_all = ["copies", "skip_existing", "skip_damaged"])]
    check: bool,
    /// Number of copies of each stream [default: as it had]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(0..=MAX_COPIES as i64))]
    copies: Option<u8>,
    /// Leave out what the mesh has already, in place of refusing
    #[arg(long)]
    skip_existing: bool,
    /// Restore all that is whole in a damaged file, in place of refusing
    #[arg(long)]
    skip_damaged: bool,
    #[command(flatten)]
    options: NodeOptions,
}

/// The answer to the beginning of a restore.
#[derive(Deserialize)]
struct Begun {
    streams: Vec<StreamName>,
    skipped: Vec<String>,
    event_types: usize,
    groups: usize,
    #[serde(default)]
    left_out: Vec<String>,
}

/// The answer to a part.
#[derive(Deserialize)]
struct Taken {
    #[serde(default)]
    left_out: Vec<String>,
}

impl Restore {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let (shown, format) = (self.file.display(), self.options.format());
        let mut archive =
            Archive::read(&self.file, self.skip_damaged).with_context(|| format!("cannot read {shown}"))?;
        let is_wanted = |name: &StreamName| self.streams.is_empty() || self.streams.contains(name);
        let (mut whole, mut missing) = (archive.whole.clone(), archive.missing());
        whole.retain(|whole| is_wanted(&whole.name));
        missing.retain(|name, _| is_wanted(name));
        for name in self
            .streams
            .iter()
            .filter(|name| whole.iter().all(|whole| whole.name != **name))
        {
            let why = missing.get(name).map_or("`--check` lists its streams", String::as_str);
            if !self.check || !missing.contains_key(name) {
                return Err(Failure::new(format!(
                    "{shown} lacks the stream `{name}`: {}",
                    printable(why)
                )));
            }
        }
        let failed = missing.into_iter().map(|(name, why)| Outcome::new(name, "", Err(why)));
        let mut outcomes: Vec<Outcome> = failed.collect();
        let problem = archive.problem().map(|problem| format!("{shown} {problem}"));
        if self.check {
            if let Some(contents) = &archive.contents {
                let Definitions {
                    groups, event_types, ..
                } = &contents.definitions;
                let (types, groups, time) = (event_types.len(), groups.len(), contents.begun_at);
                print_stderr(format_args!(
                    "begun at {time}; event types: {types}; groups without a stream: {groups}"
                ));
            }
            outcomes.extend(
                whole
                    .into_iter()
                    .map(|whole| Outcome::new(whole.name, "whole", Ok(whole.size))),
            );
            let reported = report(outcomes, format, "the file lacks these streams");
            return problem.map_or(reported, |problem| Err(Failure::new(problem)));
        }
        let (wants_all, has_contents) = (self.streams.is_empty(), archive.contents.is_some());
        match problem {
            Some(problem) if wants_all && !self.skip_damaged => {
                let hint = "Nothing was restored. `--check` lists the streams that are whole, and --skip-damaged restores \
                            all that is whole.";
                return Err(Failure::new(problem).hint(hint));
            }
            Some(problem) if !has_contents => print_stderr(format_args!(
                "warning: {problem}; its event types, and its work groups without a stream, cannot be restored"
            )),
            Some(problem) if wants_all => print_stderr(format_args!("warning: {problem}")),
            Some(problem) => print_stderr(format_args!("warning: {problem}, but not in these streams")),
            None => {}
        }
        outcomes.extend(block_on(self.restore(&mut archive, whole))?);
        let reported = report(outcomes, format, "these streams are not restored");
        if wants_all && !has_contents && !matches!(reported, Err(Failure::Failed { .. })) {
            let words = format!("{shown} has lost its list of contents, so more may be missing than is named here");
            return Err(Failure::new(words));
        }
        reported
    }

    async fn restore(&self, archive: &mut Archive, streams: Vec<Whole>) -> Result<Vec<Outcome>, Failure> {
        let client = self.options.connect_with_timeout(ANSWER_WITHIN).await?;
        let definitions = archive.contents.as_ref().map(|contents| contents.definitions.clone());
        let mut definitions = definitions.unwrap_or_default();
        let mut unwanted = Vec::new();
        if !self.streams.is_empty() {
            let others = archive.whole.iter().map(|whole| whole.name.clone());
            let others = others.chain(archive.missing().into_keys());
            let others = others.filter(|name| !self.streams.contains(name));
            unwanted.extend(others.map(|name| format!("the stream `{name}`")));
            let all = names_in(&definitions);
            definitions.narrow_to(&streams.iter().map(|whole| &whole.settings).collect::<Vec<_>>());
            unwanted.extend(all.difference(&names_in(&definitions)).cloned());
        }
        let names: Vec<&StreamName> = streams.iter().map(|whole| &whole.name).collect();
        let body = json!({"streams": names, "definitions": definitions, "skip_existing": self.skip_existing});
        let begun = client.post::<Begun>("/v1/restore", body.to_string()).await;
        let begun = begun.map_err(|err| match err.reason() {
            Some("stream_conflict") => Failure::from(err)
                .hint("Nothing was restored. Delete these first, name other streams, or add --skip-existing."),
            _ => err.into(),
        })?;
        for skipped in &begun.skipped {
            print_stderr(format_args!("{} exists, and stays as it is", printable(skipped)));
        }
        print_left_out(&unwanted);
        print_left_out(&begun.left_out);
        let (types, groups) = (begun.event_types, begun.groups);
        print_stderr(format_args!(
            "restored event types: {types}; groups without a stream: {groups}"
        ));

        let (mut outcomes, count) = (Vec::new(), streams.len());
        // A process was saved before the stream with its events, and needs that first.
        for (nth, whole) in (1..).zip(streams.into_iter().rev()) {
            let name = whole.name.clone();
            if !begun.streams.contains(&name) {
                outcomes.push(Outcome::new(name, "skipped", Ok(whole.size)));
                continue;
            }
            let progress = Progress::begin(format!("restoring {name} ({nth} of {count})"));
            let restored = self.send(&client, archive, &whole, progress).await;
            match &restored {
                Ok(left_out) => print_left_out(left_out),
                Err(why) => print_stderr(format_args!("{name} is not restored: {}", printable(why))),
            }
            outcomes.push(Outcome::new(name, "restored", restored.map(|_| whole.size)));
        }
        Ok(outcomes)
    }

    /// Sends the parts of a stream. Returns what the node has left out.
    async fn send(
        &self,
        client: &Client,
        archive: &mut Archive,
        whole: &Whole,
        mut progress: Progress,
    ) -> Result<Vec<String>, String> {
        let query = self
            .copies
            .map(|copies| format!("?copies={copies}"))
            .unwrap_or_default();
        let (path, mut position) = (format!("/v1/restore/{}{query}", whole.name), whole.begin);
        let mut left_out = Vec::new();
        while position < whole.begin + whole.size.bytes {
            let (part, next) = archive
                .part_from(position)
                .map_err(|err| format!("cannot read {}: {err}", self.file.display()))?;
            let sent = client.post_bytes::<Taken>(&path, part).await;
            left_out.extend(sent.map_err(|err| err.to_string())?.left_out);
            position = next;
            progress.show((position - whole.begin, whole.size.bytes), position - whole.begin);
        }
        Ok(left_out)
    }
}

/// The event types and the work groups, for people.
fn names_in(definitions: &Definitions) -> BTreeSet<String> {
    let types = definitions.event_types.iter();
    let types = types.map(|saved| format!("the event type `{}`", saved.name()));
    let groups = definitions.groups.keys().map(|name| format!("the work group `{name}`"));
    types.chain(groups).collect()
}

fn print_left_out(left_out: &[String]) {
    for what in left_out {
        print_stderr(format_args!("left out: {}", printable(what)));
    }
}
