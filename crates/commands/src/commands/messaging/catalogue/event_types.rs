//! The part of `bellwether catalogue` that needs a node: the event types that users define.

use std::num::NonZeroU16;
use std::time::Duration;

use bellwether::event_types::check_name;
use bellwether_client::{EventType, Path};
use bellwether_message::Pattern;
use clap::Subcommand;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::ask::{Answer, Method, NodeOptions};
use crate::failure::{Failure, print_warnings};
use crate::input::Input;
use crate::output::{Colour, Paint, printable};
use crate::runtime::block_on;

const PATH: &str = "/v1/catalogue/events";
/// Longest wait for the event types of a node. The built-in types are shown without them.
const LISTED_WITHIN: Duration = Duration::from_secs(5);

#[derive(Debug, Subcommand)]
pub(super) enum Action {
    /// Define an event type on all nodes, or add a version to it
    Set {
        /// Name of the type, and event tag of its messages, such as `order_paid`
        #[arg(value_parser = name)]
        name: String,
        /// JSON Schema of the payload: JSON, `@FILE`, or `@-` for standard input
        schema: Input,
        /// Check the messages on these topics of `events`; repeatable [default: as before; all for a new type]
        #[arg(long = "topic", value_name = "PATTERN")]
        topics: Vec<Pattern>,
    },
    /// Remove an event type with all its versions
    Remove {
        /// Name of the type
        #[arg(value_parser = name)]
        name: String,
    },
}

fn name(text: &str) -> Result<String, String> {
    check_name(text)
        .map(|()| text.to_owned())
        .map_err(|err| err.to_string())
}

impl Action {
    pub(super) fn run(&self, node: &NodeOptions) -> Result<(), Failure> {
        match self {
            Self::Set { name, schema, topics } => {
                let schema: Value = serde_json::from_slice(&schema.read_json()?).map_err(|err| {
                    Failure::new(format!("the schema is not JSON: {err}")).hint("write `@FILE` for a file")
                })?;
                let topics: Vec<&str> = topics.iter().map(Pattern::as_str).collect();
                let definition = json!({"schema": schema, "topics": topics}).to_string();
                let answer = node.ask(Method::Put, &Path::new(PATH).segment(name), definition)?;
                let set: EventType = answer.parse()?;
                let is_new = answer.parse::<Value>()?["new"] == true;
                let (state, topics) = (if is_new { "new" } else { "as before" }, set.topics.join(" "));
                let (version, topics) = (set.version, printable(&topics));
                answer.print_as(format_args!("{name}: version {version} ({state}), on {topics}"))
            }
            Self::Remove { name } => {
                let answer = node.ask(Method::Delete, &Path::new(PATH).segment(name), "")?;
                answer.print_warning();
                answer.print_as(format_args!("removed {name}"))
            }
        }
    }
}

/// The event types of the node, as it describes them. Without a node there are none. The reason is printed, unless
/// no node was named: the built-in types need none.
pub(super) fn listed(node: &NodeOptions) -> Vec<Value> {
    #[derive(Deserialize)]
    struct Listed {
        #[serde(default)]
        event_types: Vec<Value>,
    }

    let mut is_expected = node.is_named();
    let listed = block_on(async {
        let listing = async {
            let client = node.connect().await?;
            is_expected = true;
            Ok(client.get::<Listed>(PATH).await?.event_types)
        };
        let listed = tokio::time::timeout(LISTED_WITHIN, listing).await;
        listed.unwrap_or_else(|_| Err(Failure::new("the node does not answer")))
    });
    listed.unwrap_or_else(|failure| {
        let words = || format!("event types are left out: {:#}", failure.into_error());
        print_warnings(is_expected.then(words));
        Vec::new()
    })
}

/// Fetches one version of a type; by default the newest.
pub(super) fn fetch(node: &NodeOptions, name: &str, version: Option<NonZeroU16>) -> Result<Answer, Failure> {
    let mut query = Path::new(PATH).segment(name).query();
    query.add_given("schema_version", version.map(|version| version.to_string()).as_deref());
    node.ask(Method::Get, query.as_str(), "")
}

/// The row of a type in the table of all types.
pub(super) fn row(listed: &Value) -> Value {
    let name = &listed["name"];
    json!({"instance": listed["instance"], "name": name, "tag": name, "topic": listed["topics"]})
}

/// A description of a type: name, version, topics and schema.
pub(super) fn describe(found: &EventType, paint: Paint) -> String {
    let name = printable(&found.name).to_string();
    let name = paint.paint(Colour::Bold, &name);
    let newest = found.versions.last().unwrap_or(&found.version);
    let topics: Vec<String> = found.topics.iter().map(|topic| format!("events/{topic}")).collect();
    let (version, topics, schema) = (found.version, topics.join(" "), format!("{:#}", found.schema));
    let schema: String = schema.lines().map(|line| format!("{}\n", printable(line))).collect();
    format!(
        "{name}  version {version} of {newest}  {}\n\n{schema}",
        printable(&topics)
    )
}
