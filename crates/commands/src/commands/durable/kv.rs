//! `bellwether kv`: key-value buckets.

mod watch;

use std::time::Duration;

use bellwether_client::{BucketChange, BucketHandle, BucketValue, Client, Path};
use bellwether_message::NodeId;
use bellwether_text::quantity::Unit;
use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::streams::{age, copies, keep_default_copies, limit, print_settings, print_with_problems, with_home};
use crate::ask::{Fields, Method, NodeOptions, given};
use crate::commands::messaging::request::write_payload;
use crate::duration;
use crate::failure::Failure;
use crate::input::Input;
use crate::output::{Format, Output, print, printable};
use crate::table::Columns;

const PATH: &str = "/v1/kv";
const COLUMNS: Columns = Columns("BUCKET HISTORY VALUES BYTES HOME");
/// The fields shown of one bucket, in this order.
const SHOWN: &str = "bucket home created_at history max_age_ms max_bytes copies default_copies failover term voters values bytes problem";
/// The settings of a bucket that are sent back with a change, since a node removes some that a request leaves out.
const SETTINGS: [&str; 4] = ["history", "max_age_ms", "max_bytes", "copies"];

/// Keep the newest value of each key in buckets: set, get, watch
#[derive(Debug, Args)]
pub(crate) struct Kv {
    #[command(subcommand)]
    action: Option<Action>,
    #[command(flatten)]
    node: NodeOptions,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List all buckets; the default command
    List,
    /// Create a bucket, or change the settings that are given
    Create(Create),
    /// Set the value of a key
    Set(Set),
    /// Print the value of a key
    Get {
        /// Name of the bucket
        bucket: String,
        /// The key, such as `ui.theme`
        key: String,
        /// Take what the home has, also without a majority of the bucket's voters
        #[arg(long)]
        stale: bool,
    },
    /// Remove the value of a key
    Unset {
        /// Name of the bucket
        bucket: String,
        /// The key, such as `ui.theme`
        key: String,
        /// Also remove earlier values for good
        #[arg(long)]
        purge: bool,
        /// Only if the key still has this revision
        #[arg(long, value_name = "N", conflicts_with = "purge")]
        revision: Option<u64>,
    },
    /// Print all keys with their values
    Read {
        /// Name of the bucket
        bucket: String,
        /// Print only this key, or all below it, such as `ui.*`
        #[arg(default_value = "*", hide_default_value = true)]
        keys: String,
        /// Take what the home has, also without a majority of the bucket's voters
        #[arg(long)]
        stale: bool,
    },
    /// Print all keys with their values, and then each change
    Watch {
        /// Name of the bucket
        bucket: String,
        /// Exit after this many lines
        #[arg(long, value_name = "N")]
        count: Option<u64>,
        /// Run this shell command at the start and after changes, with all keys and values as JSON on standard input. Runs never
        /// overlap, and a failed run is repeated
        #[arg(long, value_name = "COMMAND", conflicts_with = "count")]
        command: Option<String>,
    },
    /// Delete a bucket with all its values
    Delete {
        /// Name of the bucket
        bucket: String,
    },
}

#[derive(Debug, Args)]
struct Create {
    /// Name of the bucket: letters, digits, `_` and `-`
    bucket: String,
    /// Number of values to keep of each key, up to 1000 [default: 1]
    #[arg(long, value_name = "N")]
    history: Option<u64>,
    /// Remove values that were set longer ago, such as `30d`; `none`: no limit, the default
    #[arg(long, value_name = "AGE", value_parser = age)]
    max_age: Option<Value>,
    /// Maximum size of all values together, such as `1GiB`; `none`: no limit, the default
    #[arg(long, value_name = "SIZE", value_parser = |text: &str| limit(text, Unit::Bytes))]
    max_bytes: Option<Value>,
    /// Number of other nodes that keep a copy, up to 4. A new bucket gets 2 if three nodes of its zone vote, and otherwise 0
    #[arg(long, value_name = "N", value_parser = copies)]
    copies: Option<Value>,
    /// Node that is to keep a new bucket [default: the node that is asked]
    #[arg(long, value_name = "NODE")]
    home: Option<NodeId>,
}

#[derive(Debug, Args)]
struct Set {
    /// Name of the bucket
    bucket: String,
    /// The key: parts joined by dots, such as `ui.theme`
    key: String,
    /// The value: text, `@FILE`, or `@-` for standard input
    value: Input,
    /// Only if the key still has this revision, which `get --format json` shows; 0: only if it has no value
    #[arg(long, value_name = "N")]
    revision: Option<u64>,
    /// The value ends after this time, such as `10s`, unless the key is set again
    #[arg(long, value_name = "AGE", value_parser = duration::parse)]
    max_age: Option<Duration>,
}

impl Kv {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match &self.action {
            None | Some(Action::List) => print_with_problems(&self.node.ask(Method::Get, PATH, "")?, COLUMNS),
            Some(Action::Create(create)) => self.create(create),
            Some(Action::Set(set)) => self.set(set),
            Some(Action::Get { bucket, key, stale }) => self.get(bucket, key, *stale),
            Some(Action::Unset {
                bucket,
                key,
                revision: Some(revision),
                ..
            }) => self.unset_if(bucket, key, *revision),
            Some(Action::Unset { bucket, key, purge, .. }) => {
                let mut query = path_of(bucket).segment("keys").segment(key).query();
                query.add_given("purge", purge.then_some("true"));
                let answer = self.node.ask(Method::Delete, &query, "")?;
                let removed = answer.parse::<Value>()?;
                super::streams::warn_of_remainders(&removed);
                match removed["removed"] == true {
                    true => answer.print_as(format_args!("removed {key}")),
                    false => Err(no_value(bucket, key)),
                }
            }
            Some(Action::Read { bucket, keys, stale }) => self.node.with_client(async |client| {
                let values = reader(&client, bucket, *stale).read(keys).await?;
                let mut output = Output::stdout();
                for value in values {
                    self.line(&mut output, &BucketChange::Set(value))?;
                }
                output.flush()
            }),
            Some(Action::Watch { bucket, count, command }) => self.watch(bucket, *count, command.as_deref()),
            Some(Action::Delete { bucket }) => {
                let answer = self.node.ask(Method::Delete, &path_of(bucket), "")?;
                answer.print_as(format_args!("deleted {bucket}"))
            }
        }
    }

    fn create(&self, create: &Create) -> Result<(), Failure> {
        let answer = self.node.with_client(async |client| {
            let mut settings: Fields = match client.get(&path_of(&create.bucket)).await {
                Ok(known) => known,
                // The next request says what is wrong, if anything is.
                Err(err) if err.reason().is_some() => Fields::new(),
                Err(err) => return Err(err.into()),
            };
            keep_default_copies(&mut settings);
            settings.retain(|field, _| SETTINGS.contains(&field.as_str()));
            settings.extend(given([
                ("history", create.history.map(Value::from)),
                ("max_age_ms", create.max_age.clone()),
                ("max_bytes", create.max_bytes.clone()),
                ("copies", create.copies.clone()),
            ]));
            let (path, body) = (
                with_home(path_of(&create.bucket), create.home.as_ref()),
                Value::from(settings),
            );
            Ok(self.node.send(&client, Method::Put, &path, body.to_string()).await?)
        })?;
        answer.print(|| print_settings(&answer.parse()?, SHOWN))
    }

    fn unset_if(&self, bucket: &str, key: &str, revision: u64) -> Result<(), Failure> {
        let is_removed = self.node.with_client(async |client| {
            client.reach().await?;
            Ok(client.bucket(bucket).remove_if(key, revision).await?)
        })?;
        match (is_removed, self.node.format()) {
            (false, _) => Err(other_revision(bucket, key)),
            (true, Format::Json) => print(json!({"key": key, "removed": true}).to_string()),
            (true, Format::Text) => print(format!("removed {key}")),
        }
    }

    fn set(&self, set: &Set) -> Result<(), Failure> {
        let Set {
            bucket, key, revision, ..
        } = set;
        let value = set.value.read()?;
        let changed = self.node.with_client(async |client| {
            client.reach().await?;
            let mut settings = client.bucket(bucket);
            if let Some(age) = set.max_age {
                settings = settings.max_age(age);
            }
            let changed = match revision {
                Some(revision) => settings.set_if(key, *revision, value).await,
                None => settings.set(key, value).await.map(Some),
            };
            Ok(changed?)
        })?;
        let changed = changed.ok_or_else(|| other_revision(bucket, key))?;
        let json = json!({"key": key, "revision": changed});
        self.node.format().print(&json, &format!("revision {changed}"))
    }

    fn get(&self, bucket: &str, key: &str, is_stale: bool) -> Result<(), Failure> {
        let found = self
            .node
            .with_client(async |client| Ok(reader(&client, bucket, is_stale).get(key).await?))?;
        let value = found.ok_or_else(|| no_value(bucket, key))?;
        let mut output = Output::stdout();
        match self.node.format() {
            Format::Json => self.line(&mut output, &BucketChange::Set(value))?,
            Format::Text => write_payload(&mut output, &value.message.payload)?,
        }
        output.flush()
    }

    fn line(&self, output: &mut Output, change: &BucketChange) -> Result<(), Failure> {
        match (self.node.format(), change) {
            (Format::Json, BucketChange::Set(value)) => output.line(as_json(value)),
            (Format::Json, BucketChange::Removed { key, revision, .. }) => {
                output.line(json!({"key": key, "revision": revision, "removed": true}).to_string())
            }
            (Format::Text, BucketChange::Set(value)) => {
                let text = String::from_utf8_lossy(&value.message.payload);
                output.line(format!(
                    "{}  {}  {}",
                    value.revision,
                    printable(&value.key),
                    printable(&text)
                ))
            }
            (Format::Text, BucketChange::Removed { key, revision, .. }) => {
                output.line(format!("{revision}  {}  removed", printable(key)))
            }
            _ => Ok(()),
        }
    }
}

fn as_json(value: &BucketValue) -> Vec<u8> {
    let key = Value::from(value.key.as_str());
    let before = format!(r#"{{"key":{key},"revision":{},"message":"#, value.revision);
    [before.as_bytes(), value.message.as_json(), b"}"].concat()
}

fn reader(client: &Client, bucket: &str, is_stale: bool) -> BucketHandle {
    let bucket = client.bucket(bucket);
    if is_stale { bucket.stale() } else { bucket }
}

fn path_of(bucket: &str) -> Path {
    Path::new(PATH).segment(bucket)
}

fn no_value(bucket: &str, key: &str) -> Failure {
    Failure::new(format!("the key `{key}` has no value in the bucket `{bucket}`"))
}

fn other_revision(bucket: &str, key: &str) -> Failure {
    let hint = format!("`bellwether kv get {bucket} {key} --format json` shows its revision.");
    Failure::new(format!("nothing has changed: `{key}` has another revision")).hint(hint)
}
