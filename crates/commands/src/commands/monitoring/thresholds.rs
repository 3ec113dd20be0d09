//! `bellwether thresholds`: lists or changes the metric thresholds of a node.

use std::collections::BTreeMap;

use bellwether::config::thresholds::check_labels;
use bellwether::metrics::{ThresholdKind, ThresholdRule};
use bellwether_client::Path;
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use serde_json::{Value, json};

use crate::arguments;
use crate::ask::{Method, NodeOptions, print_table};
use crate::failure::{Failure, print_warnings};
use crate::output::printable;
use crate::table::Columns;

const PATH: &str = "/v1/thresholds";
const COLUMNS: Columns =
    Columns("THRESHOLD=id METRIC=metric_name COMPONENT KIND WARNING CRITICAL SUSTAINED HYSTERESIS ENABLED");
/// For thresholds of which some select labels, or are those of the mesh.
const ALL_COLUMNS: Columns = Columns(
    "THRESHOLD=id METRIC=metric_name COMPONENT KIND WARNING CRITICAL SUSTAINED HYSTERESIS ENABLED LABELS SCOPE SERIES",
);
/// The lists of nodes in an answer, and what each means for a threshold of the mesh.
const EXCEPTIONS: [(&str, &str); 2] = [
    (
        "missing",
        "is not confirmed by these nodes, which learn of changes when they are back",
    ),
    (
        "overridden",
        "does not hold at these nodes, which have their own threshold with that ID",
    ),
];

/// List or change the metric thresholds of a node or of the mesh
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
    /// Add a threshold, or replace the one with the same ID
    Set(Rule),
    /// Remove a threshold of the node, or else of the mesh, and end its alerts
    Remove {
        /// ID of the threshold
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        id: String,
        /// Remove that of the mesh, even if the node has its own with this ID
        #[arg(long)]
        mesh: bool,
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
    /// Watch only series with this label; may be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = label)]
    label: Vec<(String, String)>,
    /// Store it on all nodes [default: only on this node]
    #[arg(long)]
    mesh: bool,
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

    fn body(&self) -> Result<Value, Failure> {
        let (mut body, labels) = (json!(self.checked()?), BTreeMap::from_iter(self.label.clone()));
        check_labels(&labels).map_err(arguments::error)?;
        if labels.len() < self.label.len() {
            return Err(arguments::error(
                "a series has one value for each label: give each name once, or set two thresholds",
            ));
        }
        if !labels.is_empty() {
            body["labels"] = json!(labels);
        }
        Ok(body)
    }
}

fn label(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("write NAME=VALUE, such as queue=mail")?;
    Ok((name.trim().to_owned(), value.trim().to_owned()))
}

fn finite(text: &str) -> Result<f64, String> {
    let number: Option<f64> = text.parse().ok();
    number
        .filter(|number| number.is_finite())
        .ok_or_else(|| "write a number such as 100 or 0.5".to_owned())
}

impl Thresholds {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let list = || self.node.ask(Method::Get, &format!("{PATH}?status=true"), "");
        match &self.action {
            None | Some(Action::List) => {
                let answer = list()?;
                answer.print(|| print(&answer.parse::<Vec<Value>>()?))
            }
            Some(Action::Set(rule)) => {
                let path = path_of(&rule.id, rule.mesh);
                let answer = self.node.ask(Method::Put, &path, rule.body()?.to_string())?;
                answer.print(|| {
                    print(&[answer.parse()?])?;
                    // Only the list says what a node's own threshold matches. Not every client may read it.
                    if let Some(Ok(listed)) = (!rule.mesh).then(list) {
                        let is_it = |it: &&Value| it["id"] == *rule.id && it["scope"] != "mesh";
                        listed.parse::<Vec<Value>>()?.iter().filter(is_it).for_each(warn_of);
                    }
                    Ok(())
                })
            }
            Some(Action::Remove { id, mesh }) => {
                let answer = self.node.ask(Method::Delete, &path_of(id, *mesh), "")?;
                warn_of(&answer.parse()?);
                answer.print_as(format_args!("removed {}", printable(id)))
            }
        }
    }
}

fn path_of(id: &str, is_for_mesh: bool) -> String {
    let mut query = Path::new(PATH).segment(id).query();
    query.add_given("mesh", is_for_mesh.then_some("true"));
    query.as_str().to_owned()
}

fn print(thresholds: &[Value]) -> Result<(), Failure> {
    let needs_all = thresholds
        .iter()
        .any(|it| it["scope"] == "mesh" || it["labels"].is_object());
    print_table(if needs_all { ALL_COLUMNS } else { COLUMNS }, thresholds)?;
    thresholds.iter().for_each(warn_of);
    Ok(())
}

/// Says where a threshold has no effect.
fn warn_of(threshold: &Value) {
    let id = threshold["id"].as_str().unwrap_or_default();
    if threshold["series"] == 0 && threshold["enabled"] == true {
        let place = match threshold["missing"][0].is_null() {
            true => "so far",
            false => "at the nodes that have answered",
        };
        print_warnings([format!(
            "`{id}` matches no series {place}; `bellwether metrics` has their names and labels"
        )]);
    }
    for (field, meaning) in EXCEPTIONS {
        let nodes = Vec::from_iter(
            threshold[field]
                .as_array()
                .into_iter()
                .flatten()
                .filter_map(Value::as_str),
        );
        print_warnings((!nodes.is_empty()).then(|| format!("`{id}` {meaning}: {}", nodes.join(", "))));
    }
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
