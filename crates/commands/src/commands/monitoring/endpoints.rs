//! `bellwether endpoints`: webhooks and on-call services, which get the messages and alerts of the mesh.

use std::path::PathBuf;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bellwether::config::read_secret_lines;
use bellwether_client::Path;
use bellwether_message::{Severity, Timestamp};
use bellwether_outside::rules::endpoint::Selection;
use bellwether_outside::rules::{Endpoint, EndpointName, EndpointUrl, Kind, Secret};
use clap::{Args, Subcommand};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::arguments;
use crate::arguments::values::severity;
use crate::ask::{Fields, Method, NodeOptions, given};
use crate::commands::operating::secret::random_bytes;
use crate::duration;
use crate::failure::{Failure, succeed_if};
use crate::output::{self, printable};
use crate::table::Columns;

const PATH: &str = "/v1/endpoints";
const COLUMNS: Columns =
    Columns("ENDPOINT=name KIND STATE SENDER LAST_SUCCESS FAILING_SINCE WAITING OLDEST ADDRESS REASON");
const FAILURES: Columns = Columns("FAILED=at MESSAGE TRY=tries REASON");
/// Time limit for the answer to a test. A mail server may take minutes.
const TEST_TIMEOUT: Duration = Duration::from_mins(5);
/// Size of the key of a new secret. A multiple of three, so that its base64 needs no padding.
const KEY_BYTES: usize = 48;

/// Send messages and alerts to webhooks and on-call services
#[derive(Debug, Args)]
pub(crate) struct Endpoints {
    #[command(subcommand)]
    action: Option<Action>,
    #[command(flatten)]
    node: NodeOptions,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List the endpoints of the mesh; the default command
    List,
    /// Show an endpoint with its last failures
    Show(Name),
    /// Define an endpoint on all nodes, or change some settings of one
    Set(Box<Set>),
    /// Remove an endpoint, and forget what waits for it
    Remove(Name),
    /// Send a test to an endpoint; exit code 1 if it is not accepted
    Test(Name),
    /// Send nothing for a while; messages wait
    Pause {
        #[command(flatten)]
        name: Name,
        /// How long, such as `1h` [default: until it is enabled]
        #[arg(long = "for", value_name = "DURATION", value_parser = duration::parse)]
        duration: Option<Duration>,
    },
    /// Send nothing until the endpoint is enabled; messages wait
    Disable {
        #[command(flatten)]
        name: Name,
        /// Why, for others who see the list
        #[arg(long, value_name = "TEXT")]
        reason: Option<String>,
    },
    /// Continue with an endpoint that is paused or disabled
    Enable(Name),
    /// Send all messages again that were published since a time
    SendAgain {
        #[command(flatten)]
        name: Name,
        /// Time in RFC 3339, such as `2026-11-21T09:00:00Z`
        #[arg(long, value_name = "TIME")]
        from: Timestamp,
    },
    /// Print a new secret for a webhook, and nothing else
    Secret,
}

#[derive(Debug, Args)]
struct Name {
    /// Name of the endpoint
    name: EndpointName,
}

#[derive(Debug, Args)]
struct Set {
    #[command(flatten)]
    name: Name,
    /// What it is: `webhook`, `email`, `ntfy`, `telegram`, `discord`, `teams`, `slack`, `pagerduty` or `alertmanager`
    #[arg(long)]
    kind: Option<Kind>,
    /// Where requests are sent, for mail `smtp://HOST`; if it is secret, put it into the file of `--secret-file`
    #[arg(long, value_name = "URL")]
    url: Option<EndpointUrl>,
    /// Address from which mail is sent
    #[arg(long, value_name = "ADDRESS")]
    from: Option<String>,
    /// Address that gets mail, repeatable; or the id of a chat of Telegram
    #[arg(long, value_name = "RECIPIENT", value_delimiter = ',', allow_negative_numbers = true)]
    to: Vec<String>,
    /// File with the secrets, one per line: `whsec_…` for a webhook, otherwise a key, token or password
    #[arg(long, value_name = "FILE")]
    secret_file: Option<PathBuf>,
    /// Messages that a webhook gets; repeatable
    #[arg(long = "pattern", value_name = "INSTANCE/PATTERN")]
    patterns: Vec<Selection>,
    /// What a webhook gets: `cloudevents`, or only the `payload`
    #[arg(long, value_parser = ["cloudevents", "payload"])]
    body: Option<String>,
    /// Send messages with the same key in order: `level:N` of the topic, or `header:NAME`
    #[arg(long, value_name = "KEY")]
    order_by: Option<String>,
    /// Requests that may be under way at once, 1 to 64
    #[arg(long, value_name = "N")]
    max_requests: Option<u32>,
    /// The least severe alerts that it gets; a webhook also gets messages without a severity
    #[arg(long, value_parser = severity())]
    severity: Option<Severity>,
    /// Escalation level from which on an on-call service gets an alert, 1 to 3
    #[arg(long, value_name = "N")]
    level: Option<u8>,
    /// An on-call service gets only the alerts of this service and its hosts; repeatable
    #[arg(long = "service", value_name = "NAME", value_delimiter = ',')]
    services: Vec<String>,
    /// An on-call service gets only the alerts on hosts with this tag; repeatable
    #[arg(long = "tag", value_name = "NAME=VALUE", value_delimiter = ',')]
    tags: Vec<String>,
    /// Remove the services and tags that were set before
    #[arg(long)]
    reset_route: bool,
    /// Whether notifications quote the logged error behind their alert
    #[arg(long, value_name = "BOOL")]
    quote_logs: Option<bool>,
}

impl Set {
    /// The fields that are given, as the node takes them.
    fn fields(&self) -> Result<Fields, Failure> {
        let secrets = self.secret_file.as_deref().map(read_secret_lines).transpose();
        let secrets = secrets.map_err(Failure::usage)?.unwrap_or_default();
        let lines = secrets.iter().map(|line| std::str::from_utf8(line).unwrap_or_default());
        // The URL may be one of the secrets, except for mail. A change need not name the kind, so `--url` shows that.
        let mut endpoint = Endpoint::new(match self.url {
            Some(EndpointUrl::Mail(_)) => Kind::Email,
            _ => Kind::Webhook,
        });
        endpoint.url.clone_from(&self.url);
        let endpoint = endpoint.with_secrets(lines).map_err(Failure::usage)?;
        let url = endpoint.url.map(String::from);
        let secrets: Vec<&str> = endpoint.secrets.iter().map(Secret::expose).collect();
        let patterns: Vec<String> = self.patterns.iter().map(Selection::to_string).collect();
        let route = |values: &[String]| (self.reset_route || !values.is_empty()).then(|| json!(values));
        let fields = given([
            ("kind", self.kind.map(|kind| kind.name().into())),
            ("url", url.map(Value::from)),
            ("from", self.from.clone().map(Value::from)),
            ("to", (!self.to.is_empty()).then(|| json!(self.to))),
            ("secrets", (!secrets.is_empty()).then(|| secrets.into())),
            ("patterns", (!patterns.is_empty()).then(|| patterns.into())),
            ("body", self.body.clone().map(Value::from)),
            ("order_by", self.order_by.clone().map(Value::from)),
            ("max_requests", self.max_requests.map(Value::from)),
            ("severity", self.severity.map(|severity| severity.name().into())),
            ("level", self.level.map(Value::from)),
            ("services", route(&self.services)),
            ("tags", route(&self.tags)),
            ("quote_logs", self.quote_logs.map(Value::from)),
        ]);
        match fields.is_empty() {
            true => Err(arguments::error("give at least one setting, such as --url")),
            false => Ok(fields),
        }
    }
}

/// How an endpoint has answered a test.
#[derive(Debug, Deserialize)]
struct Tested {
    ok: bool,
    status: Option<u16>,
    answer: String,
    milliseconds: u64,
}

impl Endpoints {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let (name, action, body) = match &self.action {
            None | Some(Action::List) => return self.node.print_list(PATH, COLUMNS),
            Some(Action::Secret) => return output::print(new_secret()?),
            Some(Action::Show(name)) => return self.show(name),
            Some(Action::Remove(name)) => {
                let answer = self.node.ask(Method::Delete, &path_of(name), "")?;
                return answer.print_as(format_args!("removed {}", name.name));
            }
            Some(Action::Test(name)) => return self.test(name),
            Some(Action::Set(set)) => {
                let fields = Value::from(set.fields()?).to_string();
                let answer = self.node.ask(Method::Put, &path_of(&set.name), fields)?;
                return answer.print_row(COLUMNS);
            }
            Some(Action::Pause { name, duration }) => {
                let duration = duration.map(|duration| format!("{}ms", duration.as_millis()));
                (name, "pause", json!({"for": duration}).to_string())
            }
            Some(Action::Disable { name, reason }) => (name, "disable", json!({"reason": reason}).to_string()),
            Some(Action::Enable(name)) => (name, "enable", String::new()),
            Some(Action::SendAgain { name, from }) => (name, "send_again", json!({"from": from}).to_string()),
        };
        let path = path_of(name).segment(action);
        self.node.ask(Method::Post, &path, body)?.print_row(COLUMNS)
    }

    fn show(&self, name: &Name) -> Result<(), Failure> {
        let answer = self.node.ask(Method::Get, &path_of(name), "")?;
        answer.print(|| {
            let settings = answer.parse::<Value>()?["settings"].to_string();
            answer.print_row(COLUMNS)?;
            output::print(format!("\n{}\n", printable(&settings)))?;
            answer.print_field("failures", FAILURES)
        })
    }

    fn test(&self, name: &Name) -> Result<(), Failure> {
        let path = path_of(name).segment("test");
        let answer = self.node.post_with_timeout(&path, TEST_TIMEOUT)?;
        let tested: Tested = answer.parse()?;
        let verdict = if tested.ok { "accepted" } else { "not accepted" };
        let status = tested
            .status
            .map_or_else(String::new, |status| format!(", status {status}"));
        let colon = if tested.answer.is_empty() { "" } else { ": " };
        answer.print_as(format_args!(
            "{verdict} after {} ms{status}{colon}{}",
            tested.milliseconds,
            printable(&tested.answer)
        ))?;
        succeed_if(tested.ok)
    }
}

fn path_of(name: &Name) -> Path {
    Path::new(PATH).segment(name.name.as_str())
}

/// A new secret by the Standard Webhooks specification.
fn new_secret() -> Result<String, Failure> {
    Ok(format!("whsec_{}", STANDARD.encode(random_bytes::<KEY_BYTES>()?)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arguments::tests::parsed;

    #[test]
    fn only_the_given_settings_are_sent() {
        let fields = |line: &str| match parsed::<Endpoints>(&format!("set billing {line}")).action {
            Some(Action::Set(set)) => Value::from(set.fields().unwrap()),
            other => panic!("{line}: {other:?}"),
        };
        assert_eq!(fields("--max-requests 2"), json!({"max_requests": 2}));
        assert_eq!(fields("--quote-logs false"), json!({"quote_logs": false}));
        assert_eq!(
            fields("--kind webhook --url https://a.example/x --pattern events/a --pattern alerts/* --body payload"),
            json!({"kind": "webhook", "url": "https://a.example/x", "patterns": ["events/a", "alerts/*"], "body": "payload"})
        );
        assert_eq!(
            fields("--kind telegram --to -100"),
            json!({"kind": "telegram", "to": ["-100"]})
        );
        assert_eq!(
            fields("--severity high --level 2"),
            json!({"severity": "error", "level": 2})
        );
    }

    #[test]
    fn a_new_secret_signs_webhooks() {
        assert_eq!(
            Secret::new(&new_secret().unwrap()).signing_key().unwrap().len(),
            KEY_BYTES
        );
    }
}
