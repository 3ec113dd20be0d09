//! Cases: the subscriptions and topics of each row of the table.

use anyhow::{Context, ensure};
use bellwether_broker::{Broker, Delivery, InstanceSettings, Subscription};
use bellwether_message::{ContentType, Draft, Instance, KeyRing, Pattern, Source, Topic};

use crate::process::node::SECRET;

pub(crate) const PAYLOAD_BYTES: usize = 128;
/// Number of levels of a topic that 2^10 patterns match, in which each level is either named or `+`.
const LEVELS: usize = 10;
/// The number of distinct patterns in the goal.
const MANY_PATTERNS: usize = 100_000;

/// Subscriptions, and the topics on which messages are published in turn.
pub(crate) struct Case {
    pub(crate) name: String,
    topics: Vec<String>,
    patterns: Vec<String>,
    /// Number of subscriptions that each message reaches.
    pub(crate) reached: u64,
    /// Percentage of subscriptions read by the publishing thread, with two threads.
    pub(crate) own_percent: Option<usize>,
}

pub(crate) fn cases() -> Vec<Case> {
    let topics: Vec<String> = (0..100).map(|n| format!("orders:shop-{n}:new")).collect();
    let case = |name: &str, topics: &[String], patterns: Vec<String>, reached, own_percent| Case {
        name: name.to_owned(),
        topics: topics.to_vec(),
        patterns,
        reached,
        own_percent,
    };
    let with_patterns = |patterns: usize| Case {
        name: format!("{} patterns, one of which matches", grouped(patterns)),
        topics: (0..patterns).map(|n| format!("device:{n}:state")).collect(),
        patterns: (0..patterns).map(|n| format!("device:{n}:*")).collect(),
        reached: 1,
        own_percent: None,
    };
    let on_some = || (0..10).flat_map(|_| topics.clone()).collect::<Vec<_>>();
    let on_all = |count| vec!["*".to_owned(); count];
    let one_topic = [["level"; LEVELS].join(":")];
    let some = "1,000, each on 1 % of the topics";
    let all = "1,000, all on every topic by the same pattern";
    let each_its_own = "1,000, all on every topic, each by a pattern of its own";
    vec![
        case("1, on every topic", &topics, on_all(1), 1, None),
        case(some, &topics, on_some(), 10, None),
        case(some, &topics, on_some(), 10, Some(10)),
        case(all, &topics, on_all(1_000), 1_000, None),
        case(all, &topics, on_all(1_000), 1_000, Some(50)),
        case(
            each_its_own,
            &one_topic,
            (0..1_000).map(named_or_any).collect(),
            1_000,
            None,
        ),
        with_patterns(10),
        with_patterns(MANY_PATTERNS),
    ]
}

/// Returns a pattern with `+` in each level whose bit is set in `number`, and the name in the others.
fn named_or_any(number: usize) -> String {
    let level = |bit: usize| if number >> bit & 1 == 1 { "+" } else { "level" };
    (0..LEVELS).map(level).collect::<Vec<_>>().join(":")
}

/// Formats a number as `65,536`.
fn grouped(number: usize) -> String {
    match number / 1000 {
        0 => number.to_string(),
        thousands => format!("{},{:03}", grouped(thousands), number % 1000),
    }
}

/// The objects of a case: broker, topics and subscriptions.
pub(crate) struct Setup {
    pub(crate) broker: Broker,
    /// The message, reused for every topic. Separate ones would add cache misses of the benchmark itself.
    pub(crate) draft: Draft,
    pub(crate) topics: Vec<Topic>,
    /// If each message reaches only one subscription: in the order of the topics.
    pub(crate) subscriptions: Vec<Subscription>,
}

impl Case {
    pub(crate) fn set_up(&self) -> anyhow::Result<Setup> {
        let broker = broker()?;
        let patterns = self.patterns.iter().map(|pattern| Pattern::new(pattern));
        let subscriptions = patterns
            .map(|pattern| Ok(broker.subscribe(Instance::Events, [pattern?])?))
            .collect::<anyhow::Result<Vec<Subscription>>>()?;
        let topics = self.topics.iter().map(|topic| Topic::new(topic));
        let topics = topics.collect::<Result<Vec<Topic>, _>>()?;
        let first = topics.first().context("a case has topics")?.clone();
        Ok(Setup {
            broker,
            draft: Draft::new(first, "bench").payload(ContentType::Bytes, vec![b'x'; PAYLOAD_BYTES]),
            topics,
            subscriptions,
        })
    }

    /// Whether each message reaches only one of very many subscriptions, so that reading all of them would dominate.
    pub(crate) fn is_sparse(&self) -> bool {
        self.reached == 1 && self.patterns.len() > 1
    }

    /// Checks that no message was lost.
    pub(crate) fn check(&self, published: u64, delivered: u64) -> anyhow::Result<()> {
        ensure!(
            delivered == published * self.reached,
            "{}: {delivered} deliveries of {published} messages",
            self.name
        );
        Ok(())
    }
}

fn broker() -> anyhow::Result<Broker> {
    let source = Source::new("a", 1)?;
    let ring = KeyRing::new("bench", [SECRET])?;
    let settings = Instance::ALL.map(InstanceSettings::default_for);
    Ok(Broker::new("bench", source, Some(&ring), &settings))
}

/// Reads everything that is buffered. Returns the number of messages.
pub(crate) fn read(subscriptions: &mut [Subscription]) -> anyhow::Result<u64> {
    let mut messages = 0;
    for subscription in subscriptions {
        while let Some(delivery) = subscription.try_next() {
            ensure!(matches!(delivery, Delivery::Message(_)), "lost: {delivery:?}");
            messages += 1;
        }
    }
    Ok(messages)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_numbers_are_grouped() {
        assert_eq!([10, 65_536, 1_000_000].map(grouped), ["10", "65,536", "1,000,000"]);
    }

    #[test]
    fn every_case_reaches_the_declared_number_of_subscriptions() {
        for case in cases() {
            let mut setup = case.set_up().expect("the case can be set up");
            let published = setup.broker.publish(Instance::Events, &setup.draft);
            published.expect("it publishes");
            let delivered = read(&mut setup.subscriptions).expect("nothing is lost");
            assert_eq!(delivered, case.reached, "{}", case.name);
        }
    }
}
