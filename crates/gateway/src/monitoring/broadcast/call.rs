//! Parses a call of a helper.

use bellwether::catalogue::{Broadcast, LongNumbers, NodeName};
use bellwether::{Instance, Topic};
use bellwether_delivery::{Reason, Refusal};
use bellwether_text::{excerpt, without_middle};
use serde_json::{Map, Value};

use crate::http::body::parse_typed;
use crate::http::request::parse_topic;

/// Accepted aliases of arguments, by helper. A parsed call only has the real names.
const ALIASES: [(&str, &str); 2] = [("system_lifecycle", "system"), ("store_health", "store_id")];

/// A parsed call with its options.
#[derive(Debug)]
pub(super) struct HelperCall {
    pub(super) broadcast: Broadcast,
    /// Replaces the helper's default topic. Ignored for store and cluster health.
    pub(super) topic: Option<Topic>,
    /// The node that the message is about, if it is another node.
    pub(super) node: Option<NodeName>,
    /// Numbers in the arguments that were set aside.
    pub(super) numbers: LongNumbers,
}

pub(super) fn helper(name: &str) -> Result<&'static str, Refusal> {
    let found = Broadcast::NAMES.into_iter().find(|helper| *helper == name);
    found.ok_or_else(|| Refusal::new(Reason::UnknownHelper, unknown(name)))
}

/// The instance on which a helper publishes.
pub(super) fn instance_of(helper: &str) -> Instance {
    match helper {
        "system_lifecycle" | "system_config" => Instance::System,
        "metrics" => Instance::Metrics,
        "alert" => Instance::Alerts,
        "audit_event" => Instance::Audit,
        "lifecycle_event" => Instance::Lifecycle,
        "diagnostic" => Instance::Diagnostics,
        _ => Instance::Health,
    }
}

/// The arguments of a helper, without `topic` and `node`, in the notation of routes.
pub(crate) fn arguments_of(helper: &str) -> &'static str {
    match helper {
        "system_lifecycle" => "event: 'starting'|'started'|'stopping'|'stopped', system_name version: text",
        "system_config" => "component changed_by?: text, changes previous_config?: object",
        "store_health" => "store component: text, status: 'healthy'|'degraded'|'unhealthy'|'unknown', details?: object",
        "health_update" => "component: text, status: 'healthy'|'degraded'|'unhealthy'|'unknown', details?: object",
        "cluster_health" => "nodes failed_nodes: text[], event_type: text",
        "metrics" => "component: text, metrics: object",
        "alert" => "alert_type message: text, severity: 'info'|'warning'|'error'|'critical', context?: object",
        "audit_event" => "event_type actor resource action: text, details?: object",
        "lifecycle_event" => "event: text (started), process_name: text, details?: object",
        _ => "type component: text, data: object",
    }
}

fn unknown(name: &str) -> String {
    let (given, names) = (excerpt(name), Broadcast::NAMES.join(", "));
    format!("there is no helper `{given}`; there are {names}")
}

impl HelperCall {
    /// Parses the arguments, including the options `topic` and `node`. Null counts as missing.
    pub(super) fn parse(helper: &'static str, arguments: Value, numbers: LongNumbers) -> Result<Self, Refusal> {
        let Value::Object(mut arguments) = arguments else {
            return Err(invalid("the arguments of a helper are a JSON object"));
        };
        arguments.retain(|_, value| !value.is_null());
        let topic = take_text(&mut arguments, "topic")?;
        let node = take_text(&mut arguments, "node")?;
        let given: Vec<String> = arguments.keys().cloned().collect();
        let call = Value::Object(Map::from_iter([(helper.to_owned(), arguments.into())]));
        let broadcast: Broadcast = serde_json::from_value(call).map_err(|err| invalid(&format!("{helper}: {err}")))?;
        refuse_unknown_arguments(helper, &given, &broadcast)?;
        Ok(Self {
            broadcast,
            topic: topic.as_deref().map(parse_topic).transpose()?,
            node: node.map(NodeName::from),
            numbers,
        })
    }

    /// Parses an item of a batch, `{"helper":{…}}`.
    pub(super) fn parse_item(item: &[u8]) -> Result<Self, Refusal> {
        let parsed = parse_typed(item, 2);
        let (item, numbers) = parsed.map_err(|err| err.map_words(|words| words.replace("the body", "the item")))?;
        let Value::Object(item) = item else {
            return Err(no_item());
        };
        let mut entries = item.into_iter();
        match (entries.next(), entries.next()) {
            (Some((name, arguments)), None) => match helper(&name) {
                Ok(helper) => Self::parse(helper, arguments, numbers),
                Err(err) => Err(Refusal::new(Reason::UnknownEventType, err.words())),
            },
            _ => Err(no_item()),
        }
    }
}

fn no_item() -> Refusal {
    let words = "an item is an object with one key, the name of a helper: {\"health_update\":{…}}";
    Refusal::new(Reason::UnknownEventType, words)
}

/// Rejects arguments that the helper does not have, such as `detail`, instead of ignoring them silently.
fn refuse_unknown_arguments(helper: &str, given: &[String], parsed: &Broadcast) -> Result<(), Refusal> {
    let parsed = serde_json::to_value(parsed).unwrap_or_default();
    let known = |name: &String| ALIASES.contains(&(helper, name)) || parsed[helper].get(name).is_some();
    match given.iter().find(|name| !known(name)) {
        None => Ok(()),
        Some(unexpected) => {
            let unexpected = excerpt(unexpected);
            let names: Vec<&str> = parsed[helper]
                .as_object()
                .map(|arguments| arguments.keys().map(String::as_str).collect())
                .unwrap_or_default();
            Err(invalid(&format!(
                "{helper} has no argument `{unexpected}`; it has {}, and topic and node",
                names.join(", ")
            )))
        }
    }
}

fn take_text(arguments: &mut Map<String, Value>, name: &str) -> Result<Option<String>, Refusal> {
    match arguments.remove(name) {
        None => Ok(None),
        Some(Value::String(text)) => Ok(Some(text)),
        Some(_) => Err(invalid(&format!("`{name}` must be text"))),
    }
}

fn invalid(words: &str) -> Refusal {
    let reason = bellwether::catalogue::Reason::InvalidPayload;
    Refusal::new(Reason::Invalid(reason), without_middle(words))
}

#[cfg(test)]
mod tests {
    use bellwether::Timestamp;
    use bellwether::catalogue::{Options, Stamp};
    use serde_json::json;

    use super::*;

    fn error(helper: &'static str, arguments: Value) -> (&'static str, String) {
        let err = HelperCall::parse(helper, arguments, LongNumbers::default()).unwrap_err();
        (err.reason().code(), err.words().to_owned())
    }

    #[test]
    fn every_helper_accepts_its_arguments_and_aliases() {
        let calls = [
            (
                "system_lifecycle",
                json!({"event": "started", "system": "s", "version": "1"}),
            ),
            (
                "system_config",
                json!({"component": "c", "changes": {}, "previous_config": {}, "changed_by": "me"}),
            ),
            (
                "store_health",
                json!({"store_id": "s", "component": "c", "status": "healthy", "details": {}}),
            ),
            ("health_update", json!({"component": "c", "status": "healthy"})),
            (
                "cluster_health",
                json!({"nodes": [], "failed_nodes": [], "event_type": "e"}),
            ),
            ("metrics", json!({"component": "c", "metrics": {}})),
            (
                "alert",
                json!({"alert_type": "t", "severity": "info", "message": "m", "context": null}),
            ),
            (
                "audit_event",
                json!({"event_type": "t", "actor": "a", "resource": "r", "action": "read"}),
            ),
            ("lifecycle_event", json!({"event": "started", "process_name": "p"})),
            ("diagnostic", json!({"type": "t", "component": "c", "data": {}})),
        ];
        assert_eq!(calls.each_ref().map(|(helper, _)| *helper), Broadcast::NAMES);
        for (helper, mut arguments) in calls {
            arguments["topic"] = "here".into();
            arguments["node"] = "b".into();
            let call = HelperCall::parse(helper, arguments, LongNumbers::default()).unwrap();
            let stamp = Stamp {
                node: "a".into(),
                now: Timestamp::from_millis(0),
                random: 0,
            };
            let addressed = call.broadcast.addressed(&Options::default(), &stamp).unwrap();
            assert_eq!(addressed.instance(), instance_of(helper));
            assert_eq!(call.topic.unwrap().as_str(), "here", "{helper}");
            assert_eq!(call.node.unwrap().as_str(), "b", "{helper}");
        }
    }

    #[test]
    fn an_unknown_argument_is_reported_and_not_ignored() {
        let (code, words) = error(
            "health_update",
            json!({"component": "c", "status": "healthy", "detail": {}}),
        );
        assert_eq!(code, "invalid_payload");
        assert!(
            words.contains("no argument `detail`") && words.contains("details"),
            "{words}"
        );
        let (_, words) = error(
            "health_update",
            json!({"component": "c", "status": "healthy", "store_id": "main"}),
        );
        assert!(words.contains("no argument `store_id`"), "another helper's: {words}");
        let (_, words) = error("health_update", json!({"component": "c"}));
        assert!(words.contains("health_update: missing field `status`"), "{words}");
        let (_, words) = error("metrics", json!({"component": "c", "metrics": "x".repeat(5000)}));
        assert!(words.len() < 300 && words.ends_with("expected a map"), "{words}");
        assert_eq!(error("metrics", json!([])).0, "invalid_payload");
        assert_eq!(error("health_update", json!({"node": 5})).1, "`node` must be text");
    }

    #[test]
    fn an_unknown_name_is_quoted_only_in_part() {
        let (name, quoted) = ("x".repeat(65), format!("`{}…`", "x".repeat(64)));
        let err = helper(&name).unwrap_err();
        assert!(err.words().contains(&quoted), "{}", err.words());
        let mut arguments = json!({"component": "c", "status": "healthy"});
        arguments[name] = json!({});
        let (_, words) = error("health_update", arguments);
        assert!(words.contains(&quoted), "{words}");
    }

    #[test]
    fn an_item_that_cannot_be_parsed_is_refused_with_the_reason() {
        let item = format!(r#"{{"metrics":{}{}}}"#, "[".repeat(200), "]".repeat(200));
        let err = HelperCall::parse_item(item.as_bytes()).unwrap_err();
        assert!(err.words().contains("recursion limit"), "{}", err.words());
    }

    #[test]
    fn an_item_names_one_helper() {
        for item in [
            "{}",
            "5",
            "\"alert\"",
            "{\"a\":{}}",
            "{\"alert\":{},\"metrics\":{}}",
            "[]",
        ] {
            assert_eq!(
                HelperCall::parse_item(item.as_bytes()).unwrap_err().reason().code(),
                "unknown_event_type",
                "{item}"
            );
        }
    }
}
