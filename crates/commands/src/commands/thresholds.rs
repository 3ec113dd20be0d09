//! `bellwether thresholds`: lists or changes the metric thresholds of a node.

use bellwether::{ThresholdKind, ThresholdRule};
use bellwether_client::Path;
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};

use crate::arguments;
use crate::ask::{Method, NodeOptions};
use crate::failure::Failure;
use crate::output::printable;
use crate::table::Columns;

const PATH: &str = "/v1/thresholds";
const COLUMNS: Columns =
    Columns("THRESHOLD=id METRIC=metric_name COMPONENT KIND WARNING CRITICAL SUSTAINED HYSTERESIS ENABLED");

/// List or change the metric thresholds of a node
#[derive(Debug, Args)]
pub(crate) struct Thresholds {
    #[command(subcommand)]
    action: Option<Action>,
    #[command(flatten)]
    node: NodeOptions,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List the thresholds of a node; the default command
    List,
    /// Add a threshold, or replace the one with the same ID, until the node stops
    Set(Rule),
    /// Remove a threshold until the node stops
    Remove {
        /// ID of the threshold
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        id: String,
    },
}

#[derive(Debug, Args)]
struct Rule {
    /// ID of the threshold
    id: String,
    /// Name of the metric, operation or resource to watch
    #[arg(long, value_name = "NAME")]
    metric: String,
    /// Watch only this component, or this percentile of a latency [default: each one separately]
    #[arg(long, value_name = "NAME")]
    component: Option<String>,
    #[command(flatten)]
    kind: Kind,
    /// Limit beyond which a value raises a warning
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = finite)]
    warning: Option<f64>,
    /// Limit beyond which a value is critical
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = finite)]
    critical: Option<f64>,
    /// Consecutive values that must be beyond a limit to raise an alert, up to 3600
    #[arg(long, value_name = "N", default_value = "1")]
    sustained: u32,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct Kind {
    /// Raise an alert for values above the limits
    #[arg(long)]
    max: bool,
    /// Raise an alert for values below the limits
    #[arg(long)]
    min: bool,
}

impl Rule {
    fn checked(&self) -> Result<ThresholdRule, Failure> {
        let kind = match self.kind.max {
            true => ThresholdKind::Max,
            false => ThresholdKind::Min,
        };
        let mut rule = ThresholdRule::new(&self.id, &self.metric, kind);
        rule.component.clone_from(&self.component);
        rule.warning = self.warning;
        rule.critical = self.critical;
        rule.sustained = self.sustained;
        rule.check().map_err(arguments::error)?;
        Ok(rule)
    }
}

fn finite(text: &str) -> Result<f64, String> {
    let number: Option<f64> = text.parse().ok();
    number
        .filter(|number| number.is_finite())
        .ok_or_else(|| "write a number such as 100 or 0.5".to_owned())
}

impl Thresholds {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match &self.action {
            None | Some(Action::List) => self.node.print_list(PATH, COLUMNS),
            Some(Action::Set(rule)) => {
                let rule = rule.checked()?;
                let body = serde_json::to_vec(&rule).map_err(anyhow::Error::from)?;
                let answer = self.node.ask(Method::Put, &path_of(&rule.id), body)?;
                answer.print_row(COLUMNS)
            }
            Some(Action::Remove { id }) => {
                let answer = self.node.ask(Method::Delete, &path_of(id), "")?;
                answer.print_as(format_args!("removed {}", printable(id)))
            }
        }
    }
}

fn path_of(id: &str) -> Path {
    Path::new(PATH).segment(id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arguments::tests::parsed;
    use crate::output::Format;

    #[test]
    fn all_fields_of_a_threshold_are_parsed() {
        let rule = |line: &str| match parsed::<Thresholds>(&format!("set free --metric free_percent {line}")).action {
            Some(Action::Set(rule)) => rule.checked().unwrap(),
            other => panic!("{line}: {other:?}"),
        };
        let mut expected = ThresholdRule::new("free", "free_percent", ThresholdKind::Min);
        expected.warning = Some(-5.5);
        assert_eq!(rule("--min --warning -5.5"), expected);
        expected.kind = ThresholdKind::Max;
        expected.component = Some("api".to_owned());
        expected.critical = Some(9.0);
        expected.sustained = 3;
        assert_eq!(
            rule("--max --warning -5.5 --component api --critical 9 --sustained 3"),
            expected
        );
    }

    #[test]
    fn the_format_is_accepted_before_and_after_the_action() {
        for line in ["--format json", "--format json list", "list --format json"] {
            assert_eq!(parsed::<Thresholds>(line).node.format(), Format::Json, "{line}");
        }
    }
}
