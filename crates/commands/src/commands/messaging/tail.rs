//! `bellwether tail`: follows the messages of the whole mesh, with filters.

use bellwether::ReplayFrom;
use bellwether_client::Beginning;
use bellwether_message::{Instance, NodeId, Pattern, Severity, SubscriptionScope};
use bellwether_text::with_causes;
use clap::Args;

use crate::arguments::values::{event, not_empty, scope, severity};
use crate::commands::messaging::subscribe::Subscribe;
use crate::commands::messaging::subscribe::filter::Filter;
use crate::connect::ConnectOptions;
use crate::failure::Failure;
use crate::past::Period;
use crate::theme::PrintOptions;

/// Follow the messages of all instances, or search recent ones
#[derive(Debug, Args)]
pub(crate) struct Tail {
    /// Instances to follow, each with an optional topic pattern [default: all that you may read]
    #[arg(value_name = "INSTANCE[/PATTERN]", value_parser = instance_pattern)]
    patterns: Vec<(Instance, Pattern)>,
    /// Start with the last N messages of each instance that the nodes retain, one instance after the other; counted
    /// before filtering, up to 65536
    #[arg(
        long,
        value_name = "N",
        value_parser = clap::value_parser!(u32).range(1..=i64::from(ReplayFrom::MAX_LAST)),
        conflicts_with = "since"
    )]
    last: Option<u32>,
    #[command(flatten)]
    period: Period,
    /// Show only messages with this event tag; repeatable
    #[arg(long = "event", value_name = "TAG", value_parser = event)]
    events: Vec<String>,
    /// Show only messages that originated on this host or were published by it, and without --last only its gaps;
    /// repeatable
    #[arg(long = "host", visible_alias = "origin", value_name = "HOST", value_delimiter = ',')]
    origins: Vec<NodeId>,
    /// Show only messages with this text in their topic, event or payload; case-sensitive if it contains a capital
    /// letter
    #[arg(long, value_name = "TEXT", value_parser = text)]
    grep: Option<String>,
    /// Show only messages of this severity or a higher one
    #[arg(long, value_parser = severity())]
    severity: Option<Severity>,
    /// With `zone`, receive only the messages of the nodes in the zone of the node that is asked
    #[arg(long, value_parser = scope(), default_value = "mesh")]
    scope: SubscriptionScope,
    /// Exit after printing this many messages
    #[arg(long, value_name = "N")]
    count: Option<u64>,
    #[command(flatten)]
    print: PrintOptions,
    #[command(flatten)]
    node: ConnectOptions,
}

impl Tail {
    pub(crate) fn run(self) -> Result<(), Failure> {
        self.subscribe()?.run()
    }

    fn subscribe(self) -> Result<Subscribe, Failure> {
        let is_reserved = |(_, pattern): &(Instance, Pattern)| pattern.as_str().starts_with('$');
        Ok(Subscribe {
            from: self.period.beginning(self.last.map(Beginning::Last))?,
            until: self.period.until,
            filter: Filter {
                events: self.events,
                without_reserved: !self.patterns.iter().any(is_reserved),
                ..Filter::new(&self.origins, &self.grep.unwrap_or_default(), self.severity)
            },
            skips_closed_instances: self.patterns.is_empty(),
            patterns: match self.patterns.is_empty() {
                true => Instance::ALL.map(|instance| (instance, all_topics())).into(),
                false => self.patterns,
            },
            node: self.node,
            severity: None,
            scope: self.scope,
            terse: true,
            count: self.count,
            reconnect: true,
            print: self.print,
        })
    }
}

/// The pattern that matches every topic of an instance.
pub(crate) fn all_topics() -> Pattern {
    Pattern::new("*").expect("it is a pattern")
}

fn instance_pattern(text: &str) -> Result<(Instance, Pattern), String> {
    let (instance, pattern) = text.split_once('/').unwrap_or((text, "*"));
    Ok((
        instance.parse().map_err(with_causes)?,
        pattern.parse().map_err(with_causes)?,
    ))
}

fn text(text: &str) -> Result<String, String> {
    not_empty(text, "give the text to search for")?;
    Ok(text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arguments::tests::parsed;

    #[test]
    fn every_instance_is_followed_unless_some_are_named() {
        let tail = |line: &str| parsed::<Tail>(line).subscribe().unwrap();
        let all = tail("");
        assert_eq!(all.patterns.len(), Instance::ALL.len());
        assert!(all.patterns.iter().all(|(_, pattern)| pattern.matches_everything()));
        assert!(all.reconnect && all.filter.without_reserved);
        assert_eq!(all.from, None);
        let pattern = |text| Pattern::new(text).unwrap();
        assert_eq!(
            tail("alerts health/node_health:*").patterns,
            [
                (Instance::Alerts, pattern("*")),
                (Instance::Health, pattern("node_health:*"))
            ]
        );
        assert!(!tail("diagnostics/$bw:*").filter.without_reserved);
    }
}
