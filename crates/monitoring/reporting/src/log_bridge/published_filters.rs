//! Log filters that are published for the whole mesh.
//!
//! A node takes filters that are published on it from the messages, and shares them with the other nodes beside
//! its alerts. So no node has to subscribe to `logging`, which would open a lane to every other.

use std::num::NonZeroU32;

use bellwether_broker::Delivery;
use bellwether_catalogue::Message;
use bellwether_catalogue::families::logging::{LogFilter, LogFilterAction};
use bellwether_catalogue::spelling::canonical_topic;
use bellwether_catalogue::tree::skimmed;
use bellwether_catalogue::word::Word;
use bellwether_mesh::ReplayFrom;
use bellwether_message::{Draft, Instance, Pattern, Timestamp};
use serde_json::{Value, json};
use tokio::sync::watch;

use crate::audit::Change;
use crate::log_bridge::LogsPart;
use crate::rules::alert_book::Moment;
use crate::rules::log_filter::{
    FilterBook, LogRule, LogRuleError, MAX_RULE_ID_BYTES, MAX_RULES, PublishedFilter, RuleAction, RuleBy,
};

/// Name of the list in which nodes share the filters.
pub(crate) const LOG_FILTERS: &str = "log_filters";
/// Number of messages that are read again: as many as there can be filters in force.
const REPLAYED: u32 = 256;
const _: () = assert!(MAX_RULES == REPLAYED as usize);

/// The published filters that a node knows of.
#[derive(Debug, Default)]
pub(crate) struct PublishedFilters(watch::Sender<FilterBook>);

impl PublishedFilters {
    /// Everything that this node knows, for others.
    pub(crate) fn share(&self) -> Vec<PublishedFilter> {
        self.0.borrow().share()
    }

    /// Adds the filter of another node.
    pub(crate) fn learn(&self, filters: Vec<PublishedFilter>) {
        self.0.send_if_modified(|book| {
            let learned = filters.into_iter().filter(|filter| book.learn(filter.clone()));
            learned.count() > 0
        });
    }

    /// A digest of the filters in force, and whether none was ever published.
    pub(crate) fn digest(&self) -> (u64, bool) {
        let book = self.0.borrow();
        (book.digest(), book.is_empty())
    }

    /// Tells of each change from now on.
    pub(super) fn changes(&self) -> watch::Receiver<FilterBook> {
        self.0.subscribe()
    }

    /// Returns as soon as a filter was published.
    pub(crate) async fn until_any(&self) {
        // Cannot fail: the sender is borrowed here.
        let _ = self.changes().wait_for(|book| !book.is_empty()).await;
    }

    /// Applies a message about a filter. Returns the changes. `is_new`: this node has just published it.
    fn publish(&self, payload: &[u8], at: Moment, is_new: bool) -> Result<Vec<PublishedFilter>, PublishedFilterError> {
        let rule = read(payload)?;
        let mut published = Ok(Vec::new());
        self.0.send_if_modified(|book| {
            let at = if is_new { book.after_known(at) } else { at };
            published = book.publish(rule, at);
            matches!(&published, Ok(changes) if !changes.is_empty())
        });
        Ok(published?)
    }
}

impl LogsPart {
    /// If a message that this node has published in `logging` is a log filter, applies it here and on the other nodes.
    pub(crate) fn apply_log_filter(&self, draft: &Draft, seq: u64) {
        if !is_filter(draft.topic.as_str(), &draft.event) {
            return;
        }
        let at = Moment {
            time_ms: self.now().as_millis(),
            seq,
        };
        match self.state.published_filters.publish(&draft.payload, at, true) {
            Ok(changes) => self.share_now(LOG_FILTERS, changes),
            Err(err) => tracing::warn!(%err, "log filter ignored"),
        }
    }

    pub(crate) fn log_filters(&self) -> Vec<Value> {
        let in_force = self.state.published_filters.0.borrow().in_force();
        in_force.iter().map(fields_of).collect()
    }

    /// The change that a message in `logging` is about to make, if it is a log filter.
    pub(crate) fn change_of_log_filter(&self, draft: &Draft) -> Option<Change> {
        if draft.event != LogFilter::TYPE.tag
            || canonical_topic(Instance::Logging, &draft.topic).as_str() != LogFilter::TYPE.topic
        {
            return None;
        }
        let rule = read(&draft.payload).ok().filter(|rule| rule.check().is_ok())?;
        // A filter replaces the filter with its id, and an equal filter with another id.
        let is_replaced = |known: &Value| {
            let is_equal = known["filter_type"] == json!(rule.by)
                && known["filter_value"] == json!(rule.value)
                && known["action"] == rule.action.name();
            is_equal || known["filter_id"] == rule.id.as_str()
        };
        let previous = self.log_filters().into_iter().find(is_replaced);
        let action = match (rule.enabled, &previous) {
            (false, _) => "delete",
            (true, Some(_)) => "update",
            (true, None) => "create",
        };
        let at = Moment {
            time_ms: self.now().as_millis(),
            seq: 0,
        };
        // Programs read the new values in `changes` as they are, so the old values are not paired with them.
        let change = Change::new("log_filter", rule.id.as_str(), action).details(json!({"previous": previous}));
        Some(change.fields(fields_of(&PublishedFilter { at, rule })))
    }
}

/// Passes the published filters that are in force to `apply`, now and whenever they change. `apply` returns the filters
/// that it refuses.
pub(super) async fn follow(node: LogsPart, apply: impl Fn(Vec<PublishedFilter>) -> Vec<(String, LogRuleError)>) {
    let mut filters = node.state.published_filters.changes();
    loop {
        let in_force = filters.borrow_and_update().in_force();
        for (filter, err) in apply(in_force) {
            tracing::warn!(filter, %err, "log filter ignored");
        }
        if filters.changed().await.is_err() {
            // Does not happen: the node has the sender.
            return std::future::pending().await;
        }
    }
}

/// Reads the filters that this node has published before its start and still has, since other nodes may not know them.
pub(super) async fn read_own_messages(node: &LogsPart) {
    let broker = node.broker();
    if broker.head(Instance::Logging) == 0 && broker.store(Instance::Logging).is_none() {
        return;
    }
    let Ok(pattern) = Pattern::new(LogFilter::TYPE.topic) else {
        return;
    };
    let supervisor = &node.supervisor;
    let from = ReplayFrom::Last(REPLAYED);
    let subscribed =
        bellwether_mesh::subscribe(broker, None, supervisor, Instance::Logging, vec![pattern], None, from).await;
    let mut subscription = match subscribed {
        Ok(subscription) => subscription,
        Err(err) => {
            tracing::warn!(%err, "cannot read the log filters that were published");
            return;
        }
    };
    while let Some(delivery) = subscription.next().await {
        match delivery {
            Delivery::Message(envelope) if is_filter(envelope.topic(), envelope.head().event) => {
                if let Err(err) = node
                    .state
                    .published_filters
                    .publish(envelope.payload(), Moment::of(&envelope), false)
                {
                    tracing::warn!(node = envelope.reporting_node(), %err, "log filter ignored");
                }
            }
            Delivery::Live(_) => return,
            _ => {}
        }
    }
}

fn is_filter(topic: &str, event: &str) -> bool {
    event == LogFilter::TYPE.tag && topic == LogFilter::TYPE.topic
}

fn read(payload: &[u8]) -> Result<LogRule, PublishedFilterError> {
    rule_of(&LogFilter::read(&skimmed(payload))?)
}

/// Checks that a filter can take effect, before it is published.
pub(crate) fn check(payload: &Value) -> Result<(), (&'static str, String)> {
    let checked = read(payload.to_string().as_bytes()).and_then(|rule| Ok(rule.check()?));
    checked.map_err(|err| (err.field(), err.to_string()))
}

/// The rule that a message describes.
fn rule_of(filter: &LogFilter) -> Result<LogRule, PublishedFilterError> {
    let by = RuleBy::from_name(filter.filter_type.as_str()).ok_or(PublishedFilterError::Kind)?;
    let value = match &filter.filter_value {
        Value::String(text) => text.clone(),
        Value::Number(number) => number.to_string(),
        Value::Bool(flag) => flag.to_string(),
        Value::Null | Value::Array(_) | Value::Object(_) => return Err(PublishedFilterError::Value),
    };
    let action = match &filter.action {
        LogFilterAction::Include => RuleAction::Include,
        LogFilterAction::Exclude => RuleAction::Exclude,
        LogFilterAction::RateLimit => RuleAction::RateLimit {
            per_second: per_second(filter)?,
        },
        LogFilterAction::Other(_) => return Err(PublishedFilterError::Action),
    };
    let id = match &filter.filter_id {
        Some(id) => id.clone(),
        None => generated_id(by, &value, filter.action.as_str()),
    };
    Ok(LogRule {
        id,
        by,
        value,
        action,
        enabled: filter.enabled,
    })
}

/// The fields of the message that has set a filter.
fn fields_of(PublishedFilter { at, rule }: &PublishedFilter) -> Value {
    let metadata = match rule.action {
        RuleAction::RateLimit { per_second } => json!({"per_second": per_second}),
        RuleAction::Include | RuleAction::Exclude => json!({}),
    };
    json!({
        "filter_id": rule.id, "filter_type": rule.by, "filter_value": rule.value, "action": rule.action.name(),
        "metadata": metadata, "timestamp": Timestamp::from_millis(at.time_ms),
    })
}

/// A message that removes a filter need not contain its rate.
fn per_second(filter: &LogFilter) -> Result<NonZeroU32, PublishedFilterError> {
    match filter.metadata.get("per_second") {
        None if !filter.enabled => Ok(NonZeroU32::MIN),
        value => {
            let count = value.and_then(Value::as_u64).ok_or(PublishedFilterError::PerSecond)?;
            NonZeroU32::new(u32::try_from(count).unwrap_or(u32::MAX)).ok_or(PublishedFilterError::PerSecond)
        }
    }
}

/// The id of a filter published without one: equal filters get equal ids.
fn generated_id(by: RuleBy, value: &str, action: &str) -> String {
    let mut id = format!("{}:{action}:{value}", by.name());
    id.truncate(id.floor_char_boundary(MAX_RULE_ID_BYTES));
    id
}

/// Why a filter is not applied.
#[derive(Debug, thiserror::Error)]
enum PublishedFilterError {
    #[error(transparent)]
    Message(#[from] bellwether_catalogue::Invalid),
    #[error("its type must be level, module, pattern or node")]
    Kind,
    #[error("its value must be text")]
    Value,
    #[error("its action must be include, exclude or rate_limit")]
    Action,
    #[error("a rate_limit needs `per_second` in its metadata, the permitted records per second: a whole number from 1")]
    PerSecond,
    #[error(transparent)]
    Rule(#[from] LogRuleError),
}

impl PublishedFilterError {
    /// The field of the message that is wrong.
    fn field(&self) -> &'static str {
        match self {
            Self::Kind => "filter_type",
            Self::Action => "action",
            Self::PerSecond => "metadata",
            Self::Rule(LogRuleError::Length { what: "id", .. }) => "filter_id",
            Self::Message(_) | Self::Value | Self::Rule(_) => "filter_value",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The rule of a filter that excludes warnings, with other values for some fields.
    fn read(others: Value) -> Result<LogRule, String> {
        let mut message = json!({
            "filter_type": "level", "filter_value": "warn", "action": "exclude", "filter_id": "f1", "metadata": {},
            "timestamp": "2026-01-01T00:00:00.000Z",
        });
        for (field, value) in others.as_object().unwrap() {
            message[field.as_str()] = value.clone();
        }
        super::read(message.to_string().as_bytes()).map_err(|err| err.to_string())
    }

    #[test]
    fn a_message_is_converted_to_its_rule() {
        let expected = LogRule {
            id: "f1".to_owned(),
            by: RuleBy::Level,
            value: "warn".to_owned(),
            action: RuleAction::Exclude,
            enabled: true,
        };
        assert_eq!(read(json!({})), Ok(expected));
        for by in RuleBy::ALL {
            assert_eq!(read(json!({"filter_type": by})).unwrap().by, by);
        }
        assert_eq!(read(json!({"filter_value": 404})).unwrap().value, "404");
        assert_eq!(read(json!({"action": "include"})).unwrap().action, RuleAction::Include);
        let limited = json!({"action": "rate_limit", "metadata": {"per_second": 7}});
        let per_second = NonZeroU32::new(7).unwrap();
        assert_eq!(read(limited).unwrap().action, RuleAction::RateLimit { per_second });
        let removed = json!({"action": "rate_limit", "enabled": false});
        assert!(!read(removed).unwrap().enabled, "that needs no rate");
    }

    #[test]
    fn invalid_filters_are_refused_with_the_reason() {
        for (others, words) in [
            (json!({"filter_type": "colour"}), "its type"),
            (json!({"filter_value": ["warn"]}), "its value"),
            (json!({"filter_value": null}), "filter_value"),
            (json!({"action": "hide"}), "its action"),
            (json!({"action": "rate_limit"}), "per_second"),
            (
                json!({"action": "rate_limit", "metadata": {"per_second": 0}}),
                "per_second",
            ),
            (
                json!({"action": "rate_limit", "metadata": {"per_second": "9"}}),
                "per_second",
            ),
        ] {
            let err = read(others.clone()).unwrap_err();
            assert!(err.contains(words), "{others}: {err}");
        }
    }

    #[test]
    fn a_generated_id_is_stable_and_bounded() {
        let id = |value: &str| read(json!({"filter_id": null, "filter_value": value})).unwrap().id;
        assert_eq!([id("x"), id("x")], ["level:exclude:x"; 2]);
        assert!(id(&"é".repeat(200)).len() <= MAX_RULE_ID_BYTES);
    }
}
