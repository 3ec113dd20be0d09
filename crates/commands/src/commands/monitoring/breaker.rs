//! `bellwether breaker`: circuit breakers for scripts, and their state.

use std::num::NonZeroU32;
use std::time::Duration;

use bellwether_client::Path;
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use serde::Deserialize;
use serde_json::json;

use crate::ask::{Method, NodeOptions};
use crate::duration;
use crate::failure::Failure;
use crate::table::Columns;

const PATH: &str = "/v1/circuit_breakers";
const COLUMNS: Columns = Columns("SERVICE STATE GUARDS");
const CHANGED: Columns = Columns("SERVICE STATE");

/// Protect a service by a circuit breaker, or list those of a node
#[derive(Debug, Args)]
pub(crate) struct Breaker {
    #[command(subcommand)]
    action: Option<Action>,
    #[command(flatten)]
    node: NodeOptions,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List the circuit breakers of a node; the default command
    List,
    /// Ask for permission to call a service; exit code 1 if it is refused
    Permit(Permit),
    /// Report that a call has succeeded
    Success(Service),
    /// Report that a call has failed
    Failure(Service),
    /// Close a circuit breaker
    Reset(Service),
}

#[derive(Debug, Args)]
struct Service {
    /// Name of the service
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    service: String,
}

#[derive(Debug, Args)]
struct Permit {
    #[command(flatten)]
    service: Service,
    /// Consecutive failures that open a new breaker [default: that of the node's configuration, 5]
    #[arg(long, value_name = "N")]
    failures: Option<NonZeroU32>,
    /// How long a new breaker refuses calls, such as `30s` [default: that of the node's configuration, 1m]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    open_for: Option<Duration>,
}

/// Whether a call is permitted.
#[derive(Deserialize)]
struct Decision {
    permitted: bool,
    retry_in_ms: Option<u64>,
}

impl Breaker {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let (service, action, body) = match &self.action {
            None | Some(Action::List) => return self.node.print_list(PATH, COLUMNS),
            Some(Action::Permit(permit)) => (&permit.service, "permit", permit.options()),
            Some(Action::Success(service)) => (service, "success", String::new()),
            Some(Action::Failure(service)) => (service, "failure", String::new()),
            Some(Action::Reset(service)) => (service, "reset", String::new()),
        };
        let path = Path::new(PATH).segment(&service.service).segment(action);
        let answer = self.node.ask(Method::Post, &path, body)?;
        match answer.parse::<Decision>() {
            Ok(Decision {
                permitted: false,
                retry_in_ms,
            }) => {
                let seconds = retry_in_ms.unwrap_or_default().div_ceil(1000);
                answer.print_as(format_args!("refused; a call may be permitted in {seconds} s"))?;
                Err(Failure::Reported { code: 1 })
            }
            Ok(_) => answer.print_as("permitted; report the outcome"),
            Err(_) => answer.print_row(CHANGED),
        }
    }
}

impl Permit {
    /// The options of a new breaker as JSON.
    fn options(&self) -> String {
        let open_ms = self.open_for.map(duration::millis);
        json!({"failure_threshold": self.failures, "open_ms": open_ms}).to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arguments::tests::parsed;

    #[test]
    fn the_options_of_a_new_breaker_are_sent() {
        let options = |line: &str| match parsed::<Breaker>(line).action {
            Some(Action::Permit(permit)) => permit.options(),
            other => panic!("{line}: {other:?}"),
        };
        assert_eq!(options("permit rates"), r#"{"failure_threshold":null,"open_ms":null}"#);
        assert_eq!(
            options("permit rates --failures 3 --open-for 30s"),
            r#"{"failure_threshold":3,"open_ms":30000}"#
        );
    }
}
