//! `bellwether backup`

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Context;
use bellwether::backup::{BackupCursor, BackupPart, Definitions};
use bellwether::streams::{StreamName, StreamSettings};
use bellwether_client::Client;
use bellwether_message::Timestamp;
use bellwether_store::ArchiveWriter;
use clap::Args;
use serde::Deserialize;
use tokio::time::sleep;

use super::progress::Progress;
use super::{CONTENTS, Contents, END, End, Outcome, PART, Size, report};
use crate::ask::NodeOptions;
use crate::failure::{Failure, print_stderr};
use crate::output::printable;
use crate::runtime::{StopSignals, block_on};

/// Longest wait for a part. The home may have to make the index of the stream first.
const PART_WITHIN: Duration = Duration::from_secs(600);
/// Longest time in which parts bring nothing, or do not gain on the appends.
const STUCK_FOR: Duration = Duration::from_secs(60);
/// Pause after a part that has brought nothing.
const PAUSE: Duration = Duration::from_millis(100);
/// How often the backup of a stream may begin.
const MAX_BEGINNINGS: usize = 5;

/// Save streams, buckets, work groups and event types in a file
#[derive(Debug, Args)]
pub(crate) struct Backup {
    /// The file to write. It must not exist
    file: PathBuf,
    /// The streams to save; a bucket is the stream `KV_BUCKET`, and a process that of its name [default: all]
    #[arg(value_name = "STREAM")]
    streams: Vec<StreamName>,
    #[command(flatten)]
    options: NodeOptions,
}

/// What the node has.
#[derive(Deserialize)]
struct Offered {
    streams: Vec<OfferedStream>,
    definitions: Definitions,
}

#[derive(Deserialize)]
struct OfferedStream {
    stream: StreamName,
    settings: StreamSettings,
}

impl Backup {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let shown = self.file.display();
        if self.file == Path::new("-") {
            return Err(Failure::misuse(
                "a backup cannot be written to standard output: name a file",
            ));
        }
        if self.file.symlink_metadata().is_ok() {
            return Err(
                Failure::new(format!("{shown} exists already")).hint("Choose another name, or delete it first.")
            );
        }
        let cannot_write = || format!("cannot write {shown}");
        let folder = self.file.parent().filter(|folder| *folder != Path::new(""));
        let folder = folder.unwrap_or(Path::new("."));
        // Only its owner can read it. It gets its name once it is complete.
        let temporary = tempfile::Builder::new().prefix(".backup-").tempfile_in(folder);
        let temporary = temporary.with_context(cannot_write)?;
        let archive = temporary.reopen().and_then(ArchiveWriter::new);
        let mut archive = archive.with_context(cannot_write)?;
        let outcomes = block_on(async {
            let mut signals = StopSignals::new()?;
            tokio::select! {
                saved = self.save(&mut archive) => saved,
                _ = signals.next() => Err(Failure::new(format!("interrupted: {shown} was not written"))),
            }
        })?;
        let keep = || {
            temporary.as_file().sync_all()?;
            temporary.persist_noclobber(&self.file)?;
            // Not every file system can do that.
            let _ = File::open(folder).and_then(|folder| folder.sync_all());
            io::Result::Ok(())
        };
        keep().with_context(cannot_write)?;
        print_stderr(format_args!("wrote {shown}, {} bytes", archive.position()));
        report(outcomes, self.options.format(), "the file lacks these streams")
    }

    async fn save(&self, archive: &mut ArchiveWriter) -> Result<Vec<Outcome>, Failure> {
        let client = self.options.connect_with_timeout(PART_WITHIN).await?;
        let offered = match client.get("/v1/backup").await {
            // A cut-off node cannot list all streams, but can still save named streams that have no other voters.
            // With the parameter, a node does not wait until it knows all definitions, so it is not sent at first.
            Err(err) if !self.streams.is_empty() => client.get("/v1/backup?partial").await.or(Err(err)),
            offered => offered,
        };
        let contents = self.select(offered?)?;
        let cannot_write = || format!("cannot write {}", self.file.display());
        let add = |archive: &mut ArchiveWriter, kind, json: serde_json::Result<Vec<u8>>| archive.add(kind, &json?);
        add(archive, CONTENTS, serde_json::to_vec(&contents)).with_context(cannot_write)?;
        let (mut outcomes, mut end, count) = (Vec::new(), End::default(), contents.streams.len());
        for (nth, name) in (1..).zip(contents.streams) {
            let (begin, progress) = (
                archive.position(),
                Progress::begin(format!("saving {name} ({nth} of {count})")),
            );
            let saved = save_stream(&client, &name, archive, progress).await;
            let saved = saved.with_context(cannot_write)?;
            if let Err(why) = &saved {
                print_stderr(format_args!("{name} is not saved: {}", printable(why)));
                archive.cut(begin).with_context(cannot_write)?;
                end.failed.insert(name.clone(), why.clone());
            }
            outcomes.push(Outcome::new(name, "saved", saved));
        }
        add(archive, END, serde_json::to_vec(&end)).with_context(cannot_write)?;
        Ok(outcomes)
    }

    /// What is to be saved, in the order of the node.
    fn select(&self, offered: Offered) -> Result<Contents, Failure> {
        let (mut streams, mut definitions) = (offered.streams, offered.definitions);
        let known: BTreeSet<&StreamName> = streams.iter().map(|known| &known.stream).collect();
        if let Some(name) = self.streams.iter().find(|name| !known.contains(name)) {
            let hint = "`bellwether streams` lists them; a bucket is the stream `KV_BUCKET`.";
            return Err(Failure::new(format!("there is no stream `{name}`")).hint(hint));
        }
        if !self.streams.is_empty() {
            streams.retain(|known| self.streams.contains(&known.stream));
            definitions.narrow_to(&streams.iter().map(|known| &known.settings).collect::<Vec<_>>());
        }
        Ok(Contents {
            begun_at: Timestamp::now(),
            streams: streams.into_iter().map(|known| known.stream).collect(),
            definitions,
        })
    }
}

/// Adds the parts of a stream. The inner error says why the stream cannot be saved.
async fn save_stream(
    client: &Client,
    name: &StreamName,
    archive: &mut ArchiveWriter,
    mut progress: Progress,
) -> io::Result<Result<Size, String>> {
    let (begin, mut after, mut beginnings) = (archive.position(), None::<BackupCursor>, 0);
    // The fewest messages that were left, and when.
    let (mut fewest, mut gained_at, mut saved) = (u64::MAX, Instant::now(), 0);
    loop {
        let query = after.map(|after| format!("?after={after}")).unwrap_or_default();
        let bytes = match client.get_bytes(&format!("/v1/backup/{name}{query}")).await {
            Ok(bytes) => bytes,
            Err(err) => return Ok(Err(err.to_string())),
        };
        let Some(part) = BackupPart::decode(&bytes) else {
            return Ok(Err("the answer of the node is not a part of a backup".to_owned()));
        };
        if part.is_first() {
            (beginnings, fewest) = (beginnings + 1, u64::MAX);
            if beginnings > MAX_BEGINNINGS {
                let why = "its home was restarted, or has forgotten purges, during each attempt: try again later";
                return Ok(Err(why.to_owned()));
            }
            archive.cut(begin)?;
        }
        archive.add(PART, &bytes)?;
        let ((through, last), bytes) = (part.progress(), archive.position() - begin);
        if part.is_last() {
            let messages = part.stream_messages();
            return Ok(Ok(Size { messages, last, bytes }));
        }
        progress.show((through, last), bytes);
        if last - through < fewest {
            (fewest, gained_at) = (last - through, Instant::now());
        } else if gained_at.elapsed() > STUCK_FOR {
            return Ok(Err(format!(
                "it has not come nearer to its end for {} s, at number {through} of {last}: the stream grows faster \
                 than it is read, or see the log of its home",
                STUCK_FOR.as_secs()
            )));
        }
        if std::mem::replace(&mut saved, through) == through {
            sleep(PAUSE).await;
        }
        after = Some(part.cursor());
    }
}
