//! `bellwether kv watch`: prints the values of a bucket and their changes, and runs a command after them.

use anyhow::Context;
use bellwether_client::{BucketChange, BucketWatch, Client};
use serde_json::Value;
use tokio::sync::Notify;

use super::{Kv, as_json, path_of};
use crate::commands::messaging::subscribe::notice::print_cut;
use crate::failure::{Failure, print_warnings};
use crate::output::Output;
use crate::watcher::with_command;

impl Kv {
    pub(super) fn watch(&self, bucket: &str, count: Option<u64>, command: Option<&str>) -> Result<(), Failure> {
        self.node.with_lasting_client(count.is_none(), async |client| {
            let watch = match client.bucket(bucket).watch().await {
                // That error names the stream. One for the list of keys names the bucket, and needs the same right.
                Err(err) if err.reason() != Some("denied") => {
                    let keys: Result<Value, _> = client.get(&path_of(bucket).segment("keys")).await;
                    return Err(keys.err().unwrap_or(err).into());
                }
                opened => opened?,
            };
            let input = async || all_values(&client, bucket).await;
            with_command(command, input, async |changes| self.follow(watch, count, changes).await).await
        })
    }

    async fn follow(&self, mut watch: BucketWatch, count: Option<u64>, changes: &Notify) -> Result<(), Failure> {
        let mut output = Output::stdout();
        let mut printed = 0;
        // The first run, also for an empty bucket.
        changes.notify_one();
        while count != Some(printed) {
            let Some(change) = watch.next().await else { break };
            match change? {
                BucketChange::CutOff { is_over } => {
                    print_cut(is_over);
                    continue;
                }
                BucketChange::Missed { first, last } => print_warnings([format!(
                    "changes between revision {first} and {last} were removed before they were read"
                )]),
                change => {
                    self.line(&mut output, &change)?;
                    output.flush()?;
                    printed += 1;
                }
            }
            changes.notify_one();
        }
        Ok(())
    }
}

/// Read for each run: a watch does not say when it has given all values, and a read fails while the node is cut off.
async fn all_values(client: &Client, bucket: &str) -> anyhow::Result<String> {
    let values = client.bucket(bucket).read("*").await;
    let values = values.context("the command was not run, since the bucket cannot be read")?;
    let rows = Vec::from_iter(values.iter().map(as_json)).join(&b","[..]);
    Ok(format!("[{}]", String::from_utf8_lossy(&rows)))
}
