//! Channel topics: an instance and a pattern inside it, joined by `:`.

use bellwether::{Instance, Pattern, Topic};
use bellwether_text::excerpt;

/// The topics that a channel receives, and on which it publishes: `health:cluster_health`, `alerts:system_alerts:*`.
///
/// The first level names the instance (`ex_esdb_health` and `:ex_esdb_health` mean `health`, as everywhere in
/// Bellwether); the rest is a pattern, which may have wildcards. Clients do not interpret the wildcards: all frames of
/// a channel carry the topic that was joined. `events:$queue:workers:orders:*` joins the queue group `workers`, of
/// which one member in the whole mesh receives each message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ChannelTopic {
    /// The instance to subscribe to and publish in.
    pub(crate) instance: Instance,
    /// The pattern to subscribe to.
    pub(crate) pattern: Pattern,
    /// The topic to publish to; `None` if the pattern has wildcards.
    pub(crate) topic: Option<Topic>,
}

impl ChannelTopic {
    /// Parses a channel topic.
    pub(crate) fn parse(text: &str) -> Result<Self, ChannelTopicError> {
        let invalid = |words: String| ChannelTopicError {
            given: excerpt(text),
            words,
        };
        // The colon of an Elixir atom.
        let Some((instance, pattern)) = text.strip_prefix(':').unwrap_or(text).split_once(':') else {
            return Err(invalid("it has one level".to_owned()));
        };
        let instance = instance.parse::<Instance>().map_err(|err| invalid(err.to_string()))?;
        let pattern = Pattern::new(pattern).map_err(|err| invalid(format!("after the instance, {err}")))?;
        let topic = Topic::new(pattern.without_queue().as_str()).ok();
        Ok(Self {
            instance,
            pattern,
            topic,
        })
    }
}

/// Why text is not a valid channel topic. Quoted input is escaped and cut.
#[derive(Debug, thiserror::Error)]
#[error("`{given}` is not a valid channel topic: {words}; write INSTANCE:TOPIC, for example health:cluster_health")]
pub(crate) struct ChannelTopicError {
    given: String,
    words: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_level_is_the_instance_and_the_rest_a_pattern() {
        for (text, instance, pattern, is_exact) in [
            ("health:cluster_health", Instance::Health, "cluster_health", true),
            (
                "ex_esdb_health:cluster_health",
                Instance::Health,
                "cluster_health",
                true,
            ),
            (":ex_esdb_health:a:b", Instance::Health, "a:b", true),
            ("alerts:system_alerts:*", Instance::Alerts, "system_alerts:*", false),
            ("events:orders:+:new", Instance::Events, "orders:+:new", false),
            ("events:*", Instance::Events, "*", false),
            ("events:$queue:w:a:*", Instance::Events, "$queue:w:a:*", false),
            ("events:$queue:w:a", Instance::Events, "$queue:w:a", true),
            ("events:a b:ä", Instance::Events, "a b:ä", true),
        ] {
            let topic = ChannelTopic::parse(text).unwrap();
            assert_eq!((topic.instance, topic.pattern.as_str()), (instance, pattern), "{text}");
            assert_eq!(topic.topic.is_some(), is_exact, "{text}");
        }
    }

    #[test]
    fn an_invalid_channel_topic_is_refused_with_the_reason() {
        for (text, words) in [
            ("", "one level"),
            ("health", "one level"),
            ("room:lobby", "room"),
            ("Health:x", "Health"),
            ("health:", "empty"),
            ("health::x", "level 1 is empty"),
            ("health:x\n", "control character"),
            (":health", "one level"),
        ] {
            let err = ChannelTopic::parse(text).unwrap_err().to_string();
            assert!(err.contains("write INSTANCE:TOPIC"), "{text:?}: {err}");
            assert!(err.contains(words), "{text:?}: {err}");
        }
        let long = ChannelTopic::parse(&format!("events:{}", "x".repeat(241))).unwrap_err();
        assert!(long.to_string().contains("at most 240"), "{long}");
    }
}
