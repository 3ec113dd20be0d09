//! `bellwether sub`: subscribes to patterns of topics.

use bellwether_client::Beginning;
use bellwether_message::{Instance, Pattern, Severity, SubscriptionScope};
use clap::Args;

use crate::arguments;
use crate::arguments::values::{beginning, in_queue, scope, severity};
use crate::commands::messaging::subscribe::Subscribe;
use crate::commands::messaging::subscribe::filter::Filter;
use crate::connect::ConnectOptions;
use crate::failure::Failure;
use crate::past::Period;
use crate::theme::PrintOptions;

/// Subscribe to topics and print messages as they arrive
#[derive(Debug, Args)]
pub(crate) struct Sub {
    /// Instance and topic pattern; repeatable. `*` as the last level matches one or more levels; `*` elsewhere and `+`
    /// match exactly one
    #[arg(required = true, num_args = 2.., value_names = ["INSTANCE", "PATTERN"])]
    patterns: Vec<String>,
    /// Where to start in the messages that the nodes retain: `live` (only new ones), `earliest`, `last:N`, `id:ID`
    /// (after this message ID or cursor) or `time:RFC3339` [default: live]
    #[arg(long, value_name = "FROM", value_parser = beginning, conflicts_with = "since")]
    from: Option<Beginning>,
    #[command(flatten)]
    period: Period,
    /// Join this queue group: each message goes to only one of the mesh's subscribers with this group and pattern; new
    /// messages only
    #[arg(long, value_name = "NAME", conflicts_with_all = ["from", "since", "until"])]
    queue: Option<String>,
    /// Receive only messages of this severity or a higher one, and none without a severity
    #[arg(long, value_parser = severity())]
    severity: Option<Severity>,
    /// With `zone`, receive only the messages of the nodes in the zone of the node that is asked
    #[arg(long, value_parser = scope(), default_value = "mesh")]
    scope: SubscriptionScope,
    /// Exit after this many messages
    #[arg(long, value_name = "N")]
    count: Option<u64>,
    /// Exit with code 1 when the connection to the node is lost, instead of reconnecting
    #[arg(long)]
    no_reconnect: bool,
    #[command(flatten)]
    print: PrintOptions,
    #[command(flatten)]
    node: ConnectOptions,
}

impl Sub {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let subscribe = Subscribe {
            skips_closed_instances: false,
            patterns: self.patterns()?,
            node: self.node,
            from: self.period.beginning(self.from)?,
            until: self.period.until,
            severity: self.severity,
            scope: self.scope,
            filter: Filter::default(),
            terse: false,
            count: self.count,
            reconnect: !self.no_reconnect,
            print: self.print,
        };
        subscribe.run()
    }

    fn patterns(&self) -> Result<Vec<(Instance, Pattern)>, Failure> {
        let mut patterns = pairs(&self.patterns).map_err(arguments::error)?;
        match &mut patterns[..] {
            [(_, pattern)] => *pattern = in_queue(pattern.clone(), self.queue.as_deref())?,
            _ if self.queue.is_some() => {
                return Err(arguments::error("`--queue` takes exactly one pattern of one instance"));
            }
            _ => {}
        }
        Ok(patterns)
    }
}

/// Parses instances that are each followed by a pattern. A second pattern after one instance is an error and no pattern
/// of that instance, since it may as well be a misspelled instance.
pub(crate) fn pairs(words: &[String]) -> Result<Vec<(Instance, Pattern)>, String> {
    let mut pairs: Vec<(Instance, Pattern)> = Vec::new();
    for pair in words.chunks(2) {
        let (name, pattern) = (&pair[0], pair.get(1));
        let instance = name.parse().map_err(|err| match pairs.last() {
            None => format!("invalid value '{}' for INSTANCE: {err}", name.escape_debug()),
            Some((instance, first)) => format!(
                "{err}. Each pattern needs its instance: for two patterns of {instance}, write \
                 `{instance} '{first}' {instance} '{}'`",
                name.escape_debug()
            ),
        })?;
        let pattern = pattern.ok_or_else(|| {
            format!("the instance `{instance}` has no pattern: write `{instance} '*'` to receive all of its topics")
        })?;
        let invalid = |err| format!("invalid value '{}' for PATTERN: {err}", pattern.escape_debug());
        pairs.push((instance, pattern.parse().map_err(invalid)?));
    }
    Ok(pairs)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arguments::tests::parsed;

    #[test]
    fn a_subscription_takes_pairs_of_instance_and_pattern() {
        let sub: Sub = parsed("alerts system_alerts:* ex_esdb_events +:new --count 1 --no-reconnect");
        let pair = |instance, pattern| (instance, Pattern::new(pattern).unwrap());
        assert_eq!(
            sub.patterns().unwrap(),
            [
                pair(Instance::Alerts, "system_alerts:*"),
                pair(Instance::Events, "+:new")
            ]
        );
        assert_eq!((sub.count, sub.no_reconnect, sub.from), (Some(1), true, None));
    }

    #[test]
    fn a_queue_group_is_part_of_the_pattern() {
        let sub: Sub = parsed("events orders:* --queue workers");
        let patterns = sub.patterns().unwrap();
        assert_eq!(patterns[0].1.queue(), Some("workers"));
        assert_eq!(patterns[0].1.without_queue().as_str(), "orders:*");
    }

    #[test]
    fn the_start_position_is_parsed() {
        for from in [
            "live",
            "earliest",
            "last:10",
            "time:2026-11-21T09:00:00+01:00",
            "id:alerts/a/1/7",
        ] {
            let sub: Sub = parsed(&format!("alerts a --from {from}"));
            assert_eq!(sub.from, Some(from.parse().unwrap()));
        }
    }
}
