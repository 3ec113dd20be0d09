//! `bellwether metrics`: the series of all hosts, with their values and their courses.

use std::time::Duration;

use bellwether_client::Path;
use bellwether_message::Instance;
use bellwether_message::views::roster::span;
use bellwether_message::views::trends::{ListedSeries, MAX_POINTS, SeriesList};
use clap::Args;
use clap::builder::NonEmptyStringValueParser;

use crate::arguments;
use crate::ask::{Method, NodeOptions};
use crate::commands::messaging::subscribe::notice::unsearched_zones;
use crate::failure::{Failure, NOT_JOINED, print_stderr, print_warnings};
use crate::output::{self, Format, Paint, listed, printable};
use crate::past::{End, Period, local};
use crate::runtime::block_on;
use crate::service_list::TagOptions;
use crate::table::{TextColumn, fits, lay_out_unsplit};

/// Characters in the plot of the last hour, and in that of a chosen period.
const SMALL_PLOT: u16 = 16;
const LARGE_PLOT: u16 = 37;
/// Longer than the node waits for the other nodes, and then for the holders of copies.
const ANSWER_WITHIN: Duration = Duration::from_secs(30);

const BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
const HOLE: char = '·';

/// Show the metrics of all hosts, and their course
#[derive(Debug, Args)]
pub(crate) struct Metrics {
    /// Names of the series; `*` at the end matches any rest [default: all]
    #[arg(value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    names: Vec<String>,
    /// On a terminal, also list the series about the bus itself: messages of the instances, and round trips between nodes
    #[arg(long)]
    all: bool,
    /// Only series of this host; repeatable, or with commas
    #[arg(long = "host", value_name = "HOST", value_delimiter = ',', value_parser = NonEmptyStringValueParser::new())]
    hosts: Vec<String>,
    #[command(flatten)]
    tags: TagOptions,
    /// Only series of this component; repeatable
    #[arg(long = "component", value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    components: Vec<String>,
    /// Only series with this label; repeatable
    #[arg(long = "label", value_name = "NAME=VALUE", value_parser = label)]
    labels: Vec<String>,
    #[command(flatten)]
    period: Period,
    /// With --since: the most steps of a course [default: 37, or 2100 as JSON]
    #[arg(long, value_name = "N", requires = "since", value_parser = clap::value_parser!(u16).range(2..=MAX_POINTS as i64))]
    points: Option<u16>,
    #[command(flatten)]
    node: NodeOptions,
}

impl Metrics {
    pub(crate) fn run(self) -> Result<(), Failure> {
        self.period.check()?;
        if self.period.until.is_some() && self.period.since.is_none() {
            return Err(arguments::error("`--until` needs `--since`, such as `--since 24h`"));
        }
        block_on(async {
            let client = self.node.connect_with_timeout(ANSWER_WITHIN).await?;
            let answer = self.node.send(&client, Method::Get, &self.path(), "").await?;
            let mut list: SeriesList = answer.parse()?;
            let found = list.series.len();
            if self.hides_bus() {
                list.series.retain(|series| !is_of_bus(series));
            }
            answer.print(|| self.print(&list))?;
            if let hidden @ 1.. = found - list.series.len() {
                print_stderr(format_args!(
                    "note: series about the bus itself: {hidden}. `--all` lists them"
                ));
            }
            print_warnings(warnings(&list));
            match found == 0 && self.selectors().iter().any(|(_, given)| given.is_some()) {
                true => Err(Failure::new("no series matches; `bellwether metrics --all` lists all")),
                false => Ok(()),
            }
        })
    }

    /// Scripts get all series, and so does a person who selects some by name or component.
    fn hides_bus(&self) -> bool {
        let is_asked_for = self.all || !self.names.is_empty() || !self.components.is_empty();
        !is_asked_for && self.node.format() == Format::Text && output::columns().is_some()
    }

    fn selectors(&self) -> [(&'static str, Option<String>); 5] {
        let list = |items: &[String]| {
            let escaped = items.iter().map(|item| item.replace('\\', r"\\").replace(',', r"\,"));
            (!items.is_empty()).then(|| Vec::from_iter(escaped).join(","))
        };
        [
            ("names", list(&self.names)),
            ("hosts", list(&self.hosts)),
            ("components", list(&self.components)),
            ("labels", list(&self.labels)),
            ("tags", self.tags.parameter()),
        ]
    }

    fn path(&self) -> String {
        let is_text = self.node.format() == Format::Text;
        let (since, points) = match self.period.since {
            Some(since) => (Some(since.to_string()), self.points.or(is_text.then_some(LARGE_PLOT))),
            None => is_text.then(|| ("1h".to_owned(), SMALL_PLOT)).unzip(),
        };
        let until = match self.period.until {
            Some(End::Before(end)) => Some(end.to_string()),
            _ => None,
        };
        let course = [
            ("since", since),
            ("until", until),
            ("points", points.map(|points| points.to_string())),
        ];
        let mut query = Path::new("/v1/series").query();
        for (name, value) in self.selectors().into_iter().chain(course) {
            query.add_given(name, value.as_deref());
        }
        (*query).to_owned()
    }

    fn print(&self, list: &SeriesList) -> Result<(), Failure> {
        let column = |title: &str, is_number, cell: &dyn Fn(&ListedSeries) -> Option<String>| {
            let cells = list
                .series
                .iter()
                .map(|series| cell(series).filter(|text| !text.is_empty()));
            let cells = cells.map(|text| printable(text.as_deref().unwrap_or("-")).into_owned());
            TextColumn::new(title, cells.collect(), is_number)
        };
        let mut columns = vec![
            column("NAME", false, &|series| Some(series.name.clone())),
            column("HOST", false, &|series| Some(series.host.clone())),
            column("COMPONENT", false, &|series| Some(series.component.clone())),
            column("LABELS", false, &|series| Some(labels(series))),
        ];
        let unit = column("UNIT", false, &|series| Some(series.unit.clone()));
        if let (Some(_), Some(from), Some(step_s)) = (self.period.since, list.from, list.step_s) {
            let (from, minutes) = (local(from).strftime("%Y-%m-%d %H:%M").to_string(), step_s / 60);
            print_stderr(format_args!("the courses begin at {from}, in steps of {minutes} min"));
            columns.extend([
                column("MIN", true, &|series| known(&series.min).reduce(f64::min).map(number)),
                column("MEAN", true, &|series| mean(&series.mean).map(number)),
                column("MAX", true, &|series| known(&series.max).reduce(f64::max).map(number)),
                unit,
                column("COURSE", false, &|series| Some(plot(&series.mean))),
            ]);
        } else {
            columns.extend([
                column("VALUE", true, &|series| series.value.map(number)),
                unit,
                column("AGE", true, &|series| {
                    series.last_report.map(|at| span(list.now.since(at)))
                }),
                column("LAST HOUR", false, &|series| Some(plot(&series.mean))),
            ]);
        }
        let width = output::columns().unwrap_or(usize::MAX);
        if !fits(&columns, width) {
            // One column takes the place of NAME, COMPONENT and LABELS, since its text can be broken into lines.
            columns.drain(2..4);
            columns[0] = column("SERIES", false, &|series| Some(full_name(series)));
        }
        output::write(lay_out_unsplit(&columns, Paint::for_stdout(), width))
    }
}

fn labels(series: &ListedSeries) -> String {
    Vec::from_iter(series.labels.iter().map(|(name, value)| format!("{name}={value}"))).join(" ")
}

/// What tells a series from the others of its host, such as `depth (shop) queue=mail`.
fn full_name(series: &ListedSeries) -> String {
    let component = match series.component.as_str() {
        "" => String::new(),
        component => format!(" ({component})"),
    };
    format!("{}{component} {}", series.name, labels(series))
        .trim_end()
        .to_owned()
}

/// Whether a node reports the series about its own instances or links. The dashboard has the same rule.
fn is_of_bus(series: &ListedSeries) -> bool {
    let is_instance = |name: &str| Instance::ALL.iter().any(|instance| instance.name() == name);
    let name = series.name.as_str();
    let is_count = name.rsplit_once('_').is_some_and(|(instance, what)| {
        is_instance(instance) && ["published", "delivered", "forwarded", "received"].contains(&what)
    });
    let is_of_buffers = name.split('.').next() == Some("queue_depth") || name.starts_with("dropped_");
    series.labels.is_empty()
        && (name.starts_with("round_trip:")
            || is_count && series.component.is_empty()
            || is_of_buffers && is_instance(&series.component))
}

fn warnings(list: &SeriesList) -> Vec<String> {
    let all = [
        list.is_joining.then(|| NOT_JOINED.to_owned()),
        listed(&list.missing)
            .map(|nodes| format!("no answer from {nodes}: of the series there, only copied courses are known")),
        unsearched_zones(&list.unreached_zones),
        list.has_withheld
            .then(|| "some series are not shown, since this client may not see them".to_owned()),
        list.is_truncated
            .then(|| "there are too many series to show all; select by name or host, or lower `--points`".to_owned()),
    ];
    all.into_iter().flatten().collect()
}

fn known(steps: &[Option<f64>]) -> impl Iterator<Item = f64> {
    steps.iter().flatten().copied()
}

fn mean(steps: &[Option<f64>]) -> Option<f64> {
    let count = known(steps).count() as f64;
    known(steps).map(|value| value / count).reduce(|sum, share| sum + share)
}

/// A bar for each step. The scale includes zero, so that noise does not look like a change.
fn plot(steps: &[Option<f64>]) -> String {
    // Halved, since the distance between two numbers can be infinite.
    let (low, high) = (
        known(steps).fold(0.0, f64::min) / 2.0,
        known(steps).fold(0.0, f64::max) / 2.0,
    );
    let bar = |value: f64| {
        let share = (value / 2.0 - low) / (high - low).max(f64::MIN_POSITIVE);
        BARS[(share * (BARS.len() - 1) as f64).round() as usize]
    };
    steps.iter().map(|step| step.map_or(HOLE, bar)).collect()
}

/// Four significant digits, or all before the point.
fn number(value: f64) -> String {
    if value != 0.0 && !(1e-4..1e15).contains(&value.abs()) {
        return format!("{value:.3e}");
    }
    let decimals = (3.0 - value.abs().log10().floor()).clamp(0.0, 7.0) as usize;
    let text = format!("{value:.decimals$}");
    match decimals {
        0 => text,
        _ => text.trim_end_matches('0').trim_end_matches('.').to_owned(),
    }
}

fn label(text: &str) -> Result<String, String> {
    match text.split_once('=') {
        Some((name, _)) if !name.is_empty() => Ok(text.to_owned()),
        _ => Err("write NAME=VALUE, such as queue=mail".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plot_tells_a_hole_from_zero() {
        assert_eq!(plot(&[Some(0.0), None, Some(3.0), Some(7.0)]), "▁·▄█");
        assert_eq!(plot(&[Some(0.0), Some(0.0)]), "▁▁");
        assert_eq!(plot(&[Some(50.0), Some(50.1)]), "██");
        assert_eq!(plot(&[Some(f64::MIN), Some(f64::MAX)]), "▁█");
    }

    #[test]
    fn a_series_of_a_program_is_not_taken_for_one_of_the_bus() {
        for (name, component, labels, expected) in [
            ("round_trip:b", "avg", "", true),
            ("events_forwarded", "", "", true),
            ("queue_depth", "events", "", true),
            ("queue_depth.deepest", "events", "", true),
            ("dropped_slow_subscriber", "logging", "", true),
            ("orders_received", "", "", false),
            ("events_received", "shop", "", false),
            ("queue_depth", "shop", "", false),
            ("queue_depth", "events", r#""queue":"mail""#, false),
            ("bellwether.network_received", "", "", false),
        ] {
            let json = format!(
                r#"{{"name":"{name}","component":"{component}","labels":{{{labels}}},"host":"a","topic":"t",
                    "reporting_node":"a","unit":""}}"#
            );
            assert_eq!(is_of_bus(&serde_json::from_str(&json).unwrap()), expected, "{json}");
        }
    }

    #[test]
    fn numbers_are_short() {
        let shown = [0.0, 100.0, -12.3456, 0.001_234_56, 1_234_500.2, 1e300].map(number);
        assert_eq!(shown, ["0", "100", "-12.35", "0.001235", "1234500", "1.000e300"]);
    }
}
