//! The classic theme: the console output of ExESDB, an event store, and of its gateway ExESDB Gater, whose events a mesh
//! can carry.
//!
//! Each component prints its process ID in a colour. Emitters, the workers that broadcast the events of a store, print
//! banners when they start and stop. [`Message::report`] and [`Message::banner`] select the format of a message: a text
//! with names of fields, which [`Message::fill`] replaces by their values.

use std::collections::{HashMap, HashSet};
use std::slice;
use std::time::Duration;

use bellwether_message::{Instance, Pattern, Timestamp};
use bellwether_reporting::rules::emission::Emission;
use bellwether_reporting::rules::subscription_health::{
    HealthEvent, HealthSettings, HealthState, Observation, SubscriptionHealth,
};
use serde_json::Value;

use super::line::{Colours, DOUBLE_LINE, HEAVY_LINE, RULES, SINGLE_LINE, Screen, boxed, cut, paint};
use crate::message_line;
use crate::output::printable;

/// Largest payload that is parsed, in bytes: as a tree of values it takes many times its size. Typed messages are far
/// smaller.
const MAX_PAYLOAD_BYTES: usize = 1024 * 1024;
/// Longest process ID that is shown, in columns. Some publishers put a process name there.
const MAX_PID_COLUMNS: usize = 48;
/// Most events of a batch that are shown; the others are counted.
const MAX_EVENTS: usize = 64;
/// Most subscriptions in [`Classic::is_on`]. When full, all are forgotten, so that the next event of each is reported as
/// a change once more.
const MAX_SUBSCRIPTIONS: usize = 4096;
/// Longest name that is compared with the names of components, in bytes.
const MAX_NAME_BYTES: usize = 256;
/// Longest text that is read as a status, in bytes. Longer text is prose.
const MAX_STATUS_BYTES: usize = 128;

/// Shown for a field that is absent, null or empty.
const ABSENT: &str = "-";

const TEXT: Colours = (7, 0);
/// Labels of emitters, and titles of banners.
const LABEL: Colours = (3, 0);

// The classes of messages, each with the colours of the process ID.
const SUCCESS: Colours = (7, 2);
const WORKER_SUCCESS: Colours = (7, 4);
const FAILURE: Colours = (7, 1);
const ACTION: Colours = (7, 214);
const HEALTH: Colours = (7, 6);
/// Messages of an emitter that belong to no other class.
const EMITTER: Colours = (15, 1);

/// Words in events and statuses that suggest a class.
const FAILURE_WORDS: &str = "critical crashed down emergency error errors fail failed failure fatal nodedown unhealthy";
const SUCCESS_WORDS: &str = "healthy nodeup ok pass reconnected recovered resolved started succeeded success";

/// A component of ExESDB or ExESDB Gater that prints to the console.
struct Component {
    name: &'static str,
    /// Shown in brackets after the process ID.
    label: &'static str,
    /// Colours of the process ID. `None` for emitters, whose banner has the colours of the class, labels and text.
    colours: Option<Colours>,
}

static COMPONENTS: [Component; 13] = [
    Component::new("EmitterSystem", "EMITTER SYSTEM", None),
    Component::new("EmitterPool", "EMITTER POOL", None),
    Component::new("EmitterWorker", "EMITTER", None),
    Component::new("NodeMonitor", "NodeMonitor", Some((3, 5))),
    Component::new("PersistenceWorker", "PersistenceWorker", Some((4, 3))),
    Component::new("Store", "Store", Some((0, 2))),
    Component::new("PubSub", "PubSub", Some((0, 6))),
    Component::new("SubscriptionHealthTracker", "SubscriptionHealthTracker", Some((2, 0))),
    Component::new("LeaderWorker", "LeaderWorker", Some((0, 5))),
    Component::new("GaterApp", "Gater App", Some((4, 0))),
    Component::new("GaterSystem", "Gater System", Some((5, 0))),
    Component::new("GaterApi", "Gater API", Some((2, 0))),
    Component::new("ClusterMonitor", "ClusterMonitor", Some((6, 0))),
];

impl Component {
    const fn new(name: &'static str, label: &'static str, colours: Option<Colours>) -> Self {
        Self { name, label, colours }
    }

    /// The component with this name. `node_monitor`, `NodeMonitor` and `Elixir.ExESDB.NodeMonitor` name the same one,
    /// and so does a process named after it, such as `persistence_worker_main` after `PersistenceWorker`.
    fn named(name: &str) -> Option<&'static Self> {
        if name.len() > MAX_NAME_BYTES {
            return None;
        }
        let last = name.rsplit('.').next().unwrap_or_default();
        let plain = last.replace('_', "").to_ascii_lowercase();
        let plain = match &*plain {
            "app" | "system" | "api" if name.contains("ExESDBGater.") => format!("gater{plain}"),
            "persistence" | "emitter" => format!("{plain}worker"),
            "clusternode" => "nodemonitor".to_owned(),
            _ => plain,
        };
        COMPONENTS.iter().find(|component| match component.name {
            "Store" => matches!(&*plain, "store" | "storeworker" | "khepristore"),
            name => plain.starts_with(&name.to_ascii_lowercase()),
        })
    }
}

/// Renders messages as the console of ExESDB shows them.
#[derive(Debug)]
pub(crate) struct Classic {
    health: SubscriptionHealth,
    /// Whether events are emitted to each subscription, by store and name, as last reported.
    is_on: HashMap<(String, String), bool>,
}

impl Default for Classic {
    fn default() -> Self {
        Self {
            health: SubscriptionHealth::new(HealthSettings::default(), Duration::ZERO),
            is_on: HashMap::new(),
        }
    }
}

impl Classic {
    /// Renders a message, given in its JSON form. An event without a format, or without the fields that it needs, is
    /// shown with all its fields.
    pub(super) fn render(&mut self, json: &[u8], screen: Screen) -> Result<String, serde_json::Error> {
        let envelope: message_line::Message<'_> = serde_json::from_slice(json)?;
        let payload = envelope.payload.filter(|raw| raw.get().len() <= MAX_PAYLOAD_BYTES);
        // Null if it is not JSON, or too large or too deeply nested to be parsed.
        let payload = payload.and_then(|raw| serde_json::from_str(raw.get()).ok());
        let message = Message {
            envelope: &envelope,
            payload: &payload.unwrap_or_default(),
        };
        let lines = match message.banner(screen).or_else(|| self.lines(message)) {
            Some(lines) => lines,
            None => {
                let component = message.component();
                let class = message.class(component);
                vec![line(&message.pid(), component, class, &[&message_line::compact(json)?])]
            }
        };
        let lines = lines.iter().map(|line| screen.show(line));
        Ok(lines.collect::<Vec<_>>().join("\n"))
    }

    /// The lines of an event with a format.
    fn lines(&mut self, message: Message<'_>) -> Option<Vec<String>> {
        let (component, class, texts) = match &*message.envelope.event {
            "subscription_health" => ("EmitterWorker", HEALTH, self.subscription_health(message)?),
            "events" => ("EmitterWorker", ACTION, message.broadcasts()?),
            "log_event" => message.log_event()?,
            _ => message.report()?,
        };
        let (pid, component) = (message.pid(), Component::named(component));
        let lines = texts.iter().map(|text| match &message.envelope.received_on {
            Some(node) => line(&pid, component, class, &[text, &format!(" (on {node})")]),
            None => line(&pid, component, class, &[text]),
        });
        Some(lines.collect())
    }

    /// An event of a subscription, and a second text if it switches emission on or off.
    fn subscription_health(&mut self, message: Message<'_>) -> Option<Vec<String>> {
        message.value("subscription_name|event_type")?;
        let fields = ["{@store}", "{subscription_name|@subscription}", "{event_type}"];
        let [store, name, event_type] = fields.map(|field| message.fill(field));
        let metadata = message.payload.get("metadata").map_or(ABSENT.to_owned(), format_value);
        let mut texts = vec![format!("📡 HEALTH EVENT: {name} -> {event_type} ({metadata})")];
        if let Some(is_on) = self.on_health_event(&store, &name, &event_type) {
            let state = if is_on { "HEALTHY" } else { "UNHEALTHY" };
            texts.push(format!("🏥 HEALTH IMPACT: {name} is {state} ({event_type})"));
        }
        Some(texts)
    }

    /// Tracks by the rules of the nodes whether events are emitted to a subscription. Returns whether they are, if that
    /// has changed or the subscription was not known. While it is neither healthy nor paused, nothing is reported.
    fn on_health_event(&mut self, store: &str, subscription: &str, event_type: &str) -> Option<bool> {
        let observation = Observation {
            store,
            subscription,
            event: HealthEvent::from_name(event_type),
            error: None,
            at: Timestamp::from_millis(0),
        };
        // Nodes do not track names that are too long either.
        self.health.observe(observation, Duration::ZERO).ok()?;
        let is_healthy = self.health.record(store, subscription)?.current_status == HealthState::Healthy;
        let key = (store.to_owned(), subscription.to_owned());
        let was_on = self.is_on.get(&key).copied();
        let is_on = match self.health.emission(store, subscription) {
            Emission::Paused => false,
            // The first heartbeat is no news.
            _ if is_healthy && (was_on.is_some() || event_type != "periodic_heartbeat") => true,
            _ => return None,
        };
        if self.is_on.len() >= MAX_SUBSCRIPTIONS && was_on.is_none() {
            self.is_on.clear();
        }
        self.is_on.insert(key, is_on);
        (was_on != Some(is_on)).then_some(is_on)
    }
}

const CLUSTER_HEALTH: &str = "CLUSTER HEALTH: {status} - {healthy_nodes}/{total_nodes} healthy nodes\
                              [, degraded: {degraded_nodes}][, unhealthy: {unhealthy_nodes}][, quorum: {quorum_status}]";
const CLUSTER_MEMBERSHIP: &str = "CLUSTER MEMBERSHIP: {event} ({affected_nodes})[ - {total_nodes} nodes]";

// Banners: the title, and a row for each line.
const WORKER_STARTS: &str = "★ EMITTER WORKER ACTIVATION ★
Topic:      {topic|sub_topic}
Store:      {store|store_id}
Scheduler:  {scheduler_id|scheduler}
PID:        {pid}
Subscriber: {subscriber|subscriber_pid}";
const WORKER_STOPS: &str = "💀 EMITTER WORKER TERMINATION 💀
Reason:     {reason}
Store:      {store|store_id}
Selector:   {selector|sub_topic}
Subscriber: {subscriber|subscriber_pid}
PID:        {pid}";
const POOL_STARTS: &str = "🚀 EMITTER POOL STARTUP 🚀
Pool Name: {pool_name|name|@pool}
Store ID:  {store|store_id}
Topic:     {sub_topic|topic}
Workers:   {emitter_count|workers}
PID:       {pid}";
const POOL_STOPS: &str = "🚨 EMITTER POOL SHUTDOWN 🚨
Pool Name: {pool_name|name|@pool}
Store ID:  {store|store_id}
Topic:     {sub_topic|topic}
Reason:    {reason}";
const SYSTEM_STARTS: &str = "🔥 EMITTER SYSTEM STARTUP 🔥
{message}
Components:   {components}
Max Restarts: {max_restarts}";
const SYSTEM_STOPS: &str = "🚨 EMITTER SYSTEM SHUTDOWN 🚨
{message}
Reason: {reason}";

/// What is printed for a message: the name of the component that prints it, the class, and the text of each line.
type Printed = (&'static str, Colours, Vec<String>);

/// A message, and the payload or the part of it whose fields are shown.
#[derive(Clone, Copy)]
struct Message<'a> {
    envelope: &'a message_line::Message<'a>,
    payload: &'a Value,
}

impl<'a> Message<'a> {
    /// A report about a store, a node or the cluster. `None` for other events and unknown states.
    fn report(self) -> Option<Printed> {
        let event = &*self.envelope.event;
        let is_health = event.ends_with("_health_updated");
        let state = self.word(if is_health { "status" } else { "event" });
        let has = |keys| self.value(keys).is_some();
        let is_store = self.value("is_ex_esdb") == Some(&Value::Bool(true));
        let is_node_monitor = |key| {
            let component = self.word(key).and_then(Component::named);
            component.is_some_and(|component| component.name == "NodeMonitor")
        };
        let is_failed_node = self.alert_type().as_deref() == Some("node_failure");
        #[rustfmt::skip]
        let (symbol, text) = match (event, state.unwrap_or_default()) {
            ("health_summary", _) if has("total_subscriptions|healthy|healthy_subscriptions|unhealthy_subscriptions") =>
                ("📈", "HEALTH SUMMARY: Store {@store} - {healthy_subscriptions|healthy}/{total_subscriptions|@total} \
                        healthy subscriptions"),
            ("store_metrics", _) if has("metric_name|value") =>
                ("📈", "METRICS EVENT: {@store} -> {metric_name}={value} @{@time}"),
            ("metrics_summary", _) if has("events_per_second|total_events|active_subscriptions") =>
                ("📉", "METRICS SUMMARY: Store {@store} - {events_per_second} eps, {total_events} total, \
                        {active_subscriptions} active subs"),
            ("health_summary" | "store_metrics" | "metrics_summary", _) => return None,

            // The `node` of an alert is the one that raised it; the failed one is in the metadata.
            _ if is_failed_node =>
                ("❌", "NODE FAILED: {.node|.failed_node|failed_node|node|@origin} ({reason|description|message})"),

            ("cluster_event" | "cluster_state_changed", "nodeup" | "node_up" | "node_join") if is_store =>
                ("✅", "EVENT STORE NODE FOUND: {node}[ - {total_nodes} other nodes]"),
            ("cluster_event" | "cluster_state_changed", "nodeup" | "node_up" | "node_join") =>
                ("🟢", "CONNECTED: {node}[ - {total_nodes} other nodes]"),
            ("cluster_event" | "cluster_state_changed", "nodedown" | "node_down") if is_store =>
                ("❌", "EVENT STORE NODE LOST: {node}[ - {total_nodes} other nodes]"),
            ("cluster_event" | "cluster_state_changed", "nodedown" | "node_down") =>
                ("🔴", "DISCONNECTED: {node}[ - {total_nodes} other nodes]"),
            ("cluster_event" | "cluster_state_changed", "node_leave") =>
                ("⚠️", "SHUTDOWN: {node}[ - {total_nodes} other nodes]"),

            ("node_lifecycle_event", "joining" | "joined" | "reconnected") =>
                ("🟢", "NODE UP: {node} ({event})[ - cluster of {cluster_size}]"),
            ("node_lifecycle_event", "leaving" | "left") =>
                ("⚠️", "NODE SHUTDOWN: {node} ({event})[ - cluster of {cluster_size}]"),
            ("node_lifecycle_event", "down") =>
                ("🔴", "NODE DOWN: {node} ({event})[ - cluster of {cluster_size}]"),

            ("node_health_updated", "healthy") => ("🟢", "NODE HEALTH: {node} is healthy"),
            ("node_health_updated", "degraded") => ("🟠", "NODE HEALTH: {node} is degraded"),
            ("node_health_updated", "unhealthy") => ("🔴", "NODE HEALTH: {node} is unhealthy"),

            ("cluster_health_updated", "healthy") => ("🟢", CLUSTER_HEALTH),
            ("cluster_health_updated", "degraded") => ("🟠", CLUSTER_HEALTH),
            ("cluster_health_updated", "unhealthy") => ("❌", CLUSTER_HEALTH),

            ("cluster_membership_changed", "node_added" | "partition_healed") => ("🟢", CLUSTER_MEMBERSHIP),
            ("cluster_membership_changed", "node_removed") => ("🔴", CLUSTER_MEMBERSHIP),
            ("cluster_membership_changed", "partition_detected") => ("❌", CLUSTER_MEMBERSHIP),

            // Results of probes by the node monitor.
            ("component_health_updated", _) if !is_node_monitor("component") => return None,
            ("component_health_updated", "healthy") => ("🟢", "NODE UP: {.node|node} ({reason|event})"),
            ("component_health_updated", "degraded") if has("failure_count") =>
                ("🟠", "NODE DEGRADED: {.node|node} - probe failed {failure_count}/{threshold}"),
            ("component_health_updated", "degraded") => ("🟠", "NODE DEGRADED: {.node|node} ({reason|event})"),
            ("component_health_updated", "unhealthy") => ("🔴", "NODE DOWN: {.node|node} ({reason|event})"),

            // The shutdown of the node monitor itself.
            ("process_lifecycle_event", "stopped" | "stopping" | "terminated")
                if ["module", "name", "pid"].into_iter().any(is_node_monitor) => ("⚠️", "SHUTDOWN: {event} ({reason})"),
            _ => return None,
        };
        let (component, class) = match event {
            "health_summary" => ("EmitterWorker", HEALTH),
            "store_metrics" | "metrics_summary" => ("EmitterWorker", ACTION),
            "cluster_event" | "cluster_state_changed" if !is_failed_node => ("ClusterMonitor", ACTION),
            _ => ("NodeMonitor", ACTION),
        };
        Some((component, class, vec![format!("{symbol} {}", self.fill(text))]))
    }

    /// A batch of events that emitters broadcast.
    fn broadcasts(self) -> Option<Vec<String>> {
        let events = match self.payload {
            Value::Array(events) => events.as_slice(),
            event => slice::from_ref(event),
        };
        let event = |payload| Self { payload, ..self };
        let is_event = |payload| event(payload).value("event_id|event_type").is_some();
        if events.is_empty() || !events.iter().all(is_event) {
            return None;
        }
        let shown = events.iter().take(MAX_EVENTS);
        let shown = shown.map(|payload| event(payload).fill("Event: {event_id}({event_type})"));
        let left_out = events.len().saturating_sub(MAX_EVENTS);
        let rest = (left_out > 0).then(|| format!("{left_out} more events"));
        let text = |what| format!("⚡ BROADCASTING {what} - Topic: {}", self.envelope.topic);
        Some(shown.chain(rest).map(text).collect())
    }

    /// A log event of a known component.
    fn log_event(self) -> Option<Printed> {
        let Component { name, colours, .. } = *Component::named(self.word("component")?)?;
        let [event_type, store, text] = ["{event_type}", "{store_id|store}", "{message}"].map(|field| self.fill(field));
        let (class, kind) = match &*event_type {
            "error" => (FAILURE, String::new()),
            "health" => (HEALTH, ":Health".to_owned()),
            "action" | ABSENT => (ACTION, String::new()),
            other => (ACTION, format!(":{other}")),
        };
        let text = match colours {
            Some(_) => text,
            None => format!("[{name}:{store}{kind}] {text}"),
        };
        Some((name, class, vec![text]))
    }

    /// The banner of an emitter that starts or stops, from its log event or process lifecycle event.
    fn banner(self, screen: Screen) -> Option<Vec<String>> {
        let (emitter, event) = match &*self.envelope.event {
            "log_event" => (
                Component::named(self.word("component")?)?.name,
                self.text("event_type")?,
            ),
            "process_lifecycle_event" | "lifecycle_event" => ("", self.word("event|event_type")?.to_owned()),
            _ => return None,
        };
        let (class, frame, text) = match (emitter, &*event) {
            ("EmitterWorker", "startup") | ("", "emitter_worker_started") => {
                (WORKER_SUCCESS, SINGLE_LINE, WORKER_STARTS)
            }
            ("EmitterWorker", "shutdown") | ("", "emitter_worker_terminated") => (FAILURE, DOUBLE_LINE, WORKER_STOPS),
            ("EmitterPool", "startup") | ("", "emitter_pool_started") => (SUCCESS, HEAVY_LINE, POOL_STARTS),
            ("EmitterPool", "shutdown") | ("", "emitter_pool_stopped") => (FAILURE, HEAVY_LINE, POOL_STOPS),
            ("EmitterSystem", "startup") => (SUCCESS, RULES, SYSTEM_STARTS),
            ("EmitterSystem", "shutdown") => (FAILURE, RULES, SYSTEM_STOPS),
            _ => return None,
        };
        let (title, rows) = text.split_once('\n')?;
        // The process ID comes last, so that it is cut off first.
        let title = format!("{} [{}]", paint(LABEL, title), paint(class, &self.pid()));
        let rows = rows.lines().map(|row| paint(TEXT, &self.fill(row)));
        Some(boxed(frame, std::iter::once(title).chain(rows).collect(), screen))
    }

    /// Fills in the fields of a text. `{a|b}` stands for the first of these that the message has, or `-`. A part in
    /// brackets is left out if the message lacks its field.
    fn fill(self, text: &str) -> String {
        let part = |(nth, part): (usize, &str)| {
            let is_optional = nth % 2 == 1;
            let pieces = part.split(['{', '}']).enumerate().map(|(nth, piece)| match nth % 2 {
                0 => Some(piece.to_owned()),
                _ => self.text(piece).or_else(|| (!is_optional).then(|| ABSENT.to_owned())),
            });
            pieces.collect::<Option<String>>().unwrap_or_default()
        };
        text.split(['[', ']']).enumerate().map(part).collect()
    }

    /// The first of these fields that the message has, for people. Names with `@` are not from the payload alone.
    fn text(self, keys: &str) -> Option<String> {
        let envelope = self.envelope;
        // Topics are such as `health_summary:main` and `subscription_health:main:orders`.
        let topic_level = |index| {
            let level = envelope.topic.split(':').nth(index)?;
            (!level.is_empty()).then(|| level.to_owned())
        };
        keys.split('|').find_map(|key| match key {
            "@origin" => Some(envelope.originating_node.to_string()),
            "@store" => self.text("store_id|store").or_else(|| topic_level(1)),
            "@subscription" => topic_level(2),
            "@total" => Some(self.sum_of_subscriptions()?.to_string()),
            "@time" => self.time().or_else(|| Some(envelope.timestamp.to_string())),
            "@pool" => {
                let (store, topic) = (self.text("store|store_id")?, self.text("sub_topic|topic")?);
                // Log events have the store in the topic.
                let topic = topic.strip_prefix(&format!("{store}:")).unwrap_or(&topic);
                Some(format!("{store}:{topic}_emitter_pool"))
            }
            // An empty list of nodes is left out.
            "degraded_nodes" | "unhealthy_nodes" | "quorum_status" => {
                self.value(key).map(format_value).filter(|text| text != ABSENT)
            }
            key => self.value(key).map(format_value),
        })
    }

    /// The value of the first of these keys that is present, such as `store|store_id`. Each is looked up at the top
    /// level of the payload, then in `metadata`, `details` and `context`; `.node` only in these.
    fn value(self, keys: &str) -> Option<&'a Value> {
        let field = |object: &'a Value, key: &str| {
            let value = object.get(key)?;
            (!value.is_null() && value.as_str() != Some("")).then_some(value)
        };
        let nested = |key| {
            let mut objects = ["metadata", "details", "context"].into_iter();
            objects.find_map(|object| field(self.payload.get(object)?, key))
        };
        keys.split('|').find_map(|key| match key.strip_prefix('.') {
            Some(key) => nested(key),
            None => field(self.payload, key).or_else(|| nested(key)),
        })
    }

    /// Like [`value`](Self::value), if it is a text.
    fn word(self, keys: &str) -> Option<&'a str> {
        self.value(keys).and_then(Value::as_str)
    }

    /// The time in the payload: text, or seconds, milliseconds, microseconds or nanoseconds since 1970.
    fn time(self) -> Option<String> {
        let value = self.value("timestamp")?;
        let number = value.as_f64().or_else(|| value.as_str()?.trim().parse().ok());
        let time = number.and_then(Timestamp::from_unix);
        Some(time.map_or_else(|| format_value(value), |time| time.to_string()))
    }

    /// The total number of subscriptions, if the message only has the number in each state.
    fn sum_of_subscriptions(self) -> Option<u64> {
        let count = |keys| self.value(keys)?.as_u64();
        if let Some(unhealthy) = count("unhealthy_subscriptions") {
            return count("healthy_subscriptions|healthy")?.checked_add(unhealthy);
        }
        let states = ["healthy", "degraded", "failed", "registering", "unknown"];
        let counts: Vec<u64> = states.into_iter().filter_map(count).collect();
        (counts.len() > 1).then(|| counts.into_iter().fold(0, u64::saturating_add))
    }

    /// The process ID, or else the reporting node.
    fn pid(self) -> String {
        let pid = self.text("pid");
        let pid = pid.as_deref().unwrap_or(&self.envelope.reporting_node);
        cut(&printable(pid), MAX_PID_COLUMNS)
    }

    /// The type of an alert, from its payload, its event or its topic, which has the same name.
    fn alert_type(self) -> Option<String> {
        let envelope = self.envelope;
        let named = self.text("alert_type|event_type").into_iter();
        let mut types = named.chain([&envelope.event, &envelope.topic].map(ToString::to_string));
        let found =
            types.find(|name| matches!(&**name, "node_failure" | "persistence_failure") || name.starts_with("store_"));
        found.filter(|_| envelope.instance == "alerts")
    }

    /// The component that sent the message, if its contents identify it.
    fn component(self) -> Option<&'static Component> {
        match self.alert_type().as_deref() {
            Some("node_failure") => return Component::named("NodeMonitor"),
            Some("persistence_failure") => return Component::named("PersistenceWorker"),
            Some(_) => return Component::named("Store"),
            None => {}
        }
        // The most reliable first.
        let mut fields = "component module process_type name pid source metric_name".split(' ');
        let named = fields.find_map(|key| Component::named(self.word(key)?));
        named.or_else(|| match (self.word("event"), self.word("package")) {
            (Some("store_started" | "store_stopping" | "store_stopped" | "store_terminated"), _) => {
                Component::named("Store")
            }
            // Telemetry messages name the package that sent them.
            (_, Some("ex_esdb_gater")) => Component::named("GaterSystem"),
            _ => None,
        })
    }

    /// The class of a message from `component` that has no format of its own: what the words of the event, the status
    /// fields and, for an alert, the topic suggest. Failure takes precedence over success.
    fn class(self, component: Option<&Component>) -> Colours {
        let envelope = self.envelope;
        let fields = "severity status level event event_type result state".split(' ');
        let statuses = fields.filter_map(|key| self.word(key)).chain([&*envelope.event]);
        let texts = statuses.chain((envelope.instance == "alerts").then_some(&*envelope.topic));
        let texts = texts.filter(|text| text.len() <= MAX_STATUS_BYTES);
        let words = texts.flat_map(|text| text.split(|character: char| !character.is_alphanumeric()));
        let words: HashSet<String> = words.map(str::to_ascii_lowercase).collect();
        let has_any = |known: &str| known.split(' ').any(|known| words.contains(known));
        let is_worker = component.is_some_and(|component| component.name == "EmitterWorker");
        match &*envelope.instance {
            _ if has_any(FAILURE_WORDS) => FAILURE,
            _ if has_any(SUCCESS_WORDS) && is_worker => WORKER_SUCCESS,
            _ if has_any(SUCCESS_WORDS) => SUCCESS,
            "health" => HEALTH,
            _ if component.is_some_and(|component| component.colours.is_none()) => EMITTER,
            _ => ACTION,
        }
    }
}

/// Formats a value for people: text unquoted, lists with commas, objects as `key=value`, and values nested in these as
/// JSON.
fn format_value(value: &Value) -> String {
    let nested = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let field = |(key, value): (&String, &Value)| format!("{key}={}", nested(value));
    let parts: Vec<String> = match value {
        Value::Null => Vec::new(),
        Value::Array(values) => values.iter().map(nested).collect(),
        Value::Object(fields) => fields.iter().map(field).collect(),
        value => return nested(value),
    };
    match parts.is_empty() {
        true => ABSENT.to_owned(),
        false => parts.join(", "),
    }
}

/// A line of texts after their sender: the process ID, in the colours of the class, and the label of the component.
fn line(pid: &str, component: Option<&Component>, class: Colours, texts: &[&str]) -> String {
    let painted: String = texts.iter().map(|text| paint(TEXT, text)).collect();
    match component {
        None => format!("[{}] {painted}", paint(class, pid)),
        Some(Component { label, colours, .. }) => match colours {
            None => format!("[{}] [{}] {painted}", paint(class, pid), paint(LABEL, label)),
            Some(colours) => format!("[{}] [{label}] {}", paint(*colours, pid), printable(&texts.concat())),
        },
    }
}

/// The lines that emitters print once they have subscribed: one per store and kind of topic, in the order of the
/// patterns.
pub(super) fn subscribed(patterns: &[(Instance, Pattern)], pid: &str, screen: Screen) -> Vec<String> {
    let mut lines = Vec::new();
    for (instance, pattern) in patterns {
        let (topic, store) = pattern.as_str().split_once(':').unwrap_or_default();
        let (class, text) = match (instance, topic) {
            (Instance::Health, "store_health" | "health_summary") => (WORKER_SUCCESS, "🩺 SUBSCRIBED to health events"),
            (Instance::System | Instance::Metrics, "store_metrics" | "metrics_summary") => {
                (ACTION, "📈 SUBSCRIBED to metrics events")
            }
            _ => continue,
        };
        let emitter = Component::named("EmitterWorker");
        let line = line(pid, emitter, class, &[&format!("{text} for store: {store}")]);
        if !lines.contains(&line) {
            lines.push(line);
        }
    }
    lines.iter().map(|line| screen.show(line)).collect()
}

#[cfg(test)]
mod tests;
