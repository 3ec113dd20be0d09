//! `bellwether broadcast`: publishes through a broadcast helper, one call or a batch.

use std::convert::Infallible;

use bellwether::catalogue::Broadcast as Helper;
use bellwether_text::nearest;
use bytes::Bytes;
use clap::Args;
use serde::Deserialize;

use crate::ask::{Method, NodeOptions};
use crate::failure::{Failure, print_stderr, print_warnings};
use crate::input::Input;
use crate::output::printable;

/// Failures of a batch that are printed; further ones are only counted.
const MAX_FAILURES_PRINTED: usize = 20;

/// Report the health, an alert or the metrics of a program
#[derive(Debug, Args)]
pub(crate) struct Broadcast {
    /// Helper to call: system_lifecycle, system_config, store_health, health_update, cluster_health, metrics, alert,
    /// audit_event, lifecycle_event or diagnostic
    #[arg(value_parser = helper, required_unless_present = "batch")]
    helper: Option<&'static str>,
    /// Arguments of the helper: a JSON object, `@FILE`, or `@-` for standard input
    #[arg(default_value = "{}")]
    json: Input,
    /// Run a batch: a JSON array of up to 10,000 calls, in this file or on standard input (`-`)
    #[arg(long, value_name = "FILE", conflicts_with_all = ["helper", "json"], value_parser = batch)]
    batch: Option<Input>,
    #[command(flatten)]
    node: NodeOptions,
}

fn helper(text: &str) -> Result<&'static str, String> {
    let known = Helper::NAMES.into_iter().find(|name| *name == text);
    known.ok_or_else(|| match nearest(text, Helper::NAMES) {
        Some(name) => format!("did you mean `{name}`?"),
        None => format!("the helpers are {}", Helper::NAMES.join(", ")),
    })
}

/// Parses the name of a file or `-`, with or without the `@` that JSON arguments need.
fn batch(file: &str) -> Result<Input, Infallible> {
    Input::file(file.strip_prefix('@').unwrap_or(file))
}

impl Broadcast {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match &self.batch {
            Some(calls) => self.publish_batch(calls.read_json()?),
            None => self.publish_one(self.helper.unwrap_or_default(), self.json.read_json()?),
        }
    }

    fn publish_one(&self, helper: &str, arguments: Bytes) -> Result<(), Failure> {
        #[derive(Deserialize)]
        struct Sent {
            id: Option<String>,
            warning: Option<String>,
        }

        let answer = self
            .node
            .ask(Method::Post, &format!("/v1/broadcast/{helper}"), arguments)?;
        let sent: Sent = answer.parse()?;
        print_warnings(sent.warning);
        answer.print_as(printable(sent.id.as_deref().unwrap_or("disabled")))
    }

    fn publish_batch(&self, calls: Bytes) -> Result<(), Failure> {
        let answer = self.node.ask(Method::Post, "/v1/broadcast", calls)?;
        let counts: Counts = answer.parse()?;
        match counts.disabled {
            true => answer.print_as("disabled")?,
            false => answer.print_as(format_args!("{} published, {} failed", counts.success, counts.errors))?,
        }
        if counts.errors == 0 {
            return Ok(());
        }
        for failure in counts.failures.iter().take(MAX_FAILURES_PRINTED) {
            let (reason, error) = (printable(&failure.reason), printable(&failure.error));
            print_stderr(format_args!("call {}: {reason}: {error}", failure.index));
        }
        Err(Failure::new(format!("{} calls failed", counts.errors)))
    }
}

/// The answer to a batch.
#[derive(Deserialize)]
struct Counts {
    success: u64,
    errors: u64,
    #[serde(default)]
    disabled: bool,
    failures: Vec<FailedCall>,
}

#[derive(Deserialize)]
struct FailedCall {
    index: u64,
    reason: String,
    error: String,
}
