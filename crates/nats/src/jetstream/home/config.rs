//! The configuration of a stream with a home.

use std::time::Duration;

use bellwether::streams::{Additions, Bucket, Keeps, MAX_COPIES, StreamInfo, StreamSettings, WhenDone, WhenFull};
use bellwether::{Instance, NodeId, Pattern};
use serde_json::{Map, Value, json};

use super::{home_name, republish};
use crate::jetstream::config::{common_instance, is_empty, patterns_of, remove_prefix};
use crate::jetstream::error::ApiError;
use crate::jetstream::subjects::is_name;
use crate::subject::Naming;
use crate::subject_pattern::{overlap, subject_of};

/// Default time for which a repeated publish with the same `Nats-Msg-Id` is recognised, in nanoseconds.
const DUPLICATE_WINDOW_NS: u64 = 120_000_000_000;
/// Fields that a stream can have beside those in [`defaults`].
const OPTIONAL: [&str; 13] = [
    "name",
    "subjects",
    "description",
    "metadata",
    "no_ack",
    "placement",
    "first_seq",
    "discard_new_per_subject",
    "subject_delete_marker_ttl",
    "allow_atomic",
    "allow_batched",
    "republish",
    "persist_mode",
];
/// Highest `first_seq`: JavaScript reads numbers exactly up to 2^53.
const MAX_FIRST: u64 = 1 << 52;
const SECOND_NS: u64 = 1_000_000_000;

/// All fields with a default, as a NATS server returns them.
fn defaults() -> Map<String, Value> {
    let defaults = json!({
        "retention": "limits", "max_consumers": -1, "max_msgs": -1, "max_bytes": -1, "max_age": 0,
        "max_msgs_per_subject": -1, "max_msg_size": -1, "discard": "old", "storage": "file", "num_replicas": 1,
        "duplicate_window": DUPLICATE_WINDOW_NS, "compression": "none", "allow_direct": false, "mirror_direct": false,
        "sealed": false, "deny_delete": false, "deny_purge": false, "allow_rollup_hdrs": false, "consumer_limits": {},
        "allow_msg_ttl": false,
    });
    match defaults {
        Value::Object(fields) => fields,
        _ => Map::new(),
    }
}

/// The configuration of a stream as clients send and receive it.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct HomeConfig(Map<String, Value>);

impl HomeConfig {
    /// Adds to a request what it has left out and must not cost data or copies, as a stream has it. Returns what that is.
    pub(crate) fn complete(request: &mut Map<String, Value>, known: Option<&Self>) -> Keeps {
        let mut keep = |field: &str| {
            let is_left_out = request.get(field).is_none_or(is_empty);
            if let Some(value) = known.and_then(|known| known.0.get(field)).filter(|_| is_left_out) {
                request.insert(field.to_owned(), value.clone());
            }
            is_left_out
        };
        let mut keeps = Keeps::default();
        (keeps.copies, keeps.when_full) = (keep("num_replicas"), keep("discard"));
        keeps
    }

    /// Reads the configuration of a request, and the settings of its stream.
    pub(crate) fn read(request: Map<String, Value>, naming: Naming) -> Result<(Self, StreamSettings), ApiError> {
        let refused = |why: String| Err(ApiError::stream_config(why));
        let given = request.into_iter().filter(|(_, value)| !is_empty(value));
        let mut fields = defaults();
        for (name, value) in given {
            if !fields.contains_key(&name) && !OPTIONAL.contains(&name.as_str()) {
                return refused(format!("`{}` is not supported", name.escape_debug()));
            }
            fields.insert(name, value);
        }
        let mut this = Self(fields);
        let name = this.text("name").to_owned();
        if !is_name(&name) {
            return refused(format!("`{}` cannot be the name of a stream", name.escape_debug()));
        }
        let mut subjects = this.subjects();
        if subjects.is_empty() {
            subjects.push(name);
        }
        subjects.iter_mut().for_each(|subject| remove_prefix(subject, naming));
        let instance = common_instance(&subjects, naming)?;
        let has_requests = |subject: &String| subject.starts_with(['*', '>']) && overlap(subject, "$JS.API.>");
        if subjects.iter().any(has_requests) && !this.flag("no_ack") {
            return refused("subjects that overlap with jetstream api require no-ack to be true".to_owned());
        }
        this.0.insert("subjects".to_owned(), json!(subjects));
        if !["limits", "interest", "workqueue"].contains(&this.text("retention")) {
            return refused("retention must be `limits`, `interest` or `workqueue`".to_owned());
        }
        // With `async`, a stream may answer before it has synced. This one never does.
        match this.0.get("persist_mode").map(Value::as_str) {
            None | Some(Some("async")) => {}
            Some(Some("default")) => drop(this.0.remove("persist_mode")),
            _ => return refused("persist_mode must be `default` or `async`".to_owned()),
        }
        if this.flag("mirror_direct") {
            return refused("stream has no mirror but does have mirror direct".to_owned());
        }
        let settings = this.settings(instance, patterns_of(&subjects, naming), naming)?;
        Ok((this, settings))
    }

    fn settings(
        &mut self,
        instance: Instance,
        patterns: Vec<Pattern>,
        naming: Naming,
    ) -> Result<StreamSettings, ApiError> {
        let limit = |number: i64| u64::try_from(number).ok().filter(|limit| *limit > 0);
        let mut settings = StreamSettings::new(instance, patterns);
        settings.max_messages = limit(self.number("max_msgs"));
        settings.max_bytes = limit(self.number("max_bytes"));
        settings.max_messages_per_topic = limit(self.number("max_msgs_per_subject"));
        let window = limit(self.number("duplicate_window")).unwrap_or(DUPLICATE_WINDOW_NS);
        settings.max_age = limit(self.number("max_age")).map(Duration::from_nanos);
        let shortest = limit(self.number("max_age")).map_or(window, |age| age.min(window));
        // Clients send the default with any `max_age`.
        if window > DUPLICATE_WINDOW_NS.max(shortest) {
            let why = "duplicates window can not be larger then max age";
            return Err(ApiError::stream_config(why));
        }
        self.0.insert("duplicate_window".to_owned(), shortest.into());
        settings.when_full = match self.text("discard") {
            "old" => WhenFull::RemoveOldest,
            "new" => WhenFull::Refuse,
            other => {
                let why = format!("discard `{}` must be `old` or `new`", other.escape_debug());
                return Err(ApiError::stream_config(why));
            }
        };
        if self.is_queue() {
            settings.when_done = WhenDone::Remove;
        }
        let copies = self
            .0
            .get("num_replicas")
            .and_then(Value::as_u64)
            .map(|replicas| replicas.saturating_sub(1));
        let copies = copies
            .and_then(|copies| usize::try_from(copies).ok())
            .filter(|copies| *copies <= MAX_COPIES);
        let refused = || ApiError::stream_config(format!("maximum replicas is {}, and the minimum 1", MAX_COPIES + 1));
        settings.copies = copies.ok_or_else(refused)?;
        settings.additions = self.additions(&settings, naming)?;
        settings.extra = serde_json::to_string(&self.0).ok().map(String::into_boxed_str);
        Ok(settings)
    }

    fn additions(&mut self, settings: &StreamSettings, naming: Naming) -> Result<Additions, ApiError> {
        let refused = |why: &str| Err(ApiError::stream_config(why));
        let refuses_on_full_topic = self.flag("discard_new_per_subject");
        if refuses_on_full_topic && settings.when_full != WhenFull::Refuse {
            return refused("discard new per subject requires discard new policy to be set");
        }
        if refuses_on_full_topic && settings.max_messages_per_topic.is_none() {
            return refused("discard new per subject requires max msgs per subject > 0");
        }
        let Some(first @ 1..=MAX_FIRST) = self.0.get("first_seq").map_or(Some(1), Value::as_u64) else {
            return refused("first_seq must be a number from 1 to 2^52");
        };
        let marker_seconds = match self.0.get("subject_delete_marker_ttl").map(Value::as_u64) {
            None => None,
            Some(Some(nanos @ SECOND_NS..)) => Some(nanos.div_ceil(SECOND_NS)),
            Some(_) => return refused("subject delete marker TTL must be at least 1 second"),
        };
        if marker_seconds.is_some() {
            // The markers expire.
            self.0.insert("allow_msg_ttl".to_owned(), true.into());
        }
        Ok(Additions {
            begins_after: first - 1,
            refuses_on_full_topic,
            removes_expired: self.flag("allow_msg_ttl"),
            marker_seconds,
            captures_from: None,
            republish: self
                .0
                .get("republish")
                .map(|given| republish::read(given, &self.subjects(), naming))
                .transpose()?,
        })
    }

    /// Fails if a stream cannot get this configuration in place of its present one.
    pub(crate) fn check_update(&self, known: &StreamInfo, before: &Self) -> Result<(), ApiError> {
        let refused = |why: &str| Err(ApiError::stream_config(why));
        if before.flag("sealed") && !self.flag("sealed") {
            return Err(ApiError::SEALED);
        }
        if before.flag("allow_msg_ttl") && !self.flag("allow_msg_ttl") {
            return refused("message TTL status can not be disabled");
        }
        if self.number("first_seq").max(1) != before.number("first_seq").max(1) {
            return refused("first_seq can not be changed");
        }
        match self.home()? {
            Some(home) if home != known.home && before.home()?.as_ref() != Some(&home) => refused(&format!(
                "metadata `home` only counts for a new stream: use `bellwether streams move {} {home}`",
                known.name
            )),
            _ => Ok(()),
        }
    }

    /// The node that is to keep a new stream, if the client has chosen one.
    pub(crate) fn home(&self) -> Result<Option<NodeId>, ApiError> {
        let home = self
            .0
            .get("metadata")
            .and_then(|metadata| metadata.get("home")?.as_str());
        home.map(NodeId::new)
            .transpose()
            .map_err(|err| ApiError::stream_config(format!("metadata `home`: {err}")))
    }

    /// A limit for all consumers of the stream.
    pub(crate) fn consumer_limit(&self, name: &str) -> Option<u64> {
        self.0
            .get("consumer_limits")?
            .get(name)?
            .as_u64()
            .filter(|limit| *limit > 0)
    }

    /// The configuration of a stream. What clients of other protocols have changed since is up to date.
    pub(crate) fn of(info: &StreamInfo, naming: Naming) -> Self {
        let settings = &info.settings;
        let sent = settings.extra.as_ref().and_then(|sent| serde_json::from_str(sent).ok());
        let mut this = Self(sent.unwrap_or_else(defaults));
        if settings.extra.is_none() && Bucket::of(&info.name, settings).is_some() {
            // As its clients create a bucket: without rollups, they could not purge a key.
            for flag in ["allow_rollup_hdrs", "deny_delete", "allow_direct"] {
                this.0.insert(flag.to_owned(), true.into());
            }
        }
        let sorted = |mut patterns: Vec<Pattern>| {
            patterns.sort();
            patterns
        };
        if sorted(patterns_of(&this.subjects(), naming)) != sorted(settings.patterns.clone()) {
            let subjects = settings
                .patterns
                .iter()
                .filter_map(|pattern| subject_of(settings.instance, pattern, naming));
            this.0.insert("subjects".to_owned(), subjects.collect());
        }
        let limit = |limit: Option<u64>| limit.map_or(json!(-1), Value::from);
        let age = settings
            .max_age
            .map_or(0, |age| u64::try_from(age.as_nanos()).unwrap_or(u64::MAX));
        let discard = match settings.when_full {
            WhenFull::Refuse => "new",
            WhenFull::RemoveOldest => "old",
        };
        let retention = match settings.when_done {
            WhenDone::Remove => "workqueue",
            WhenDone::Keep if this.follows_interest() => "interest",
            WhenDone::Keep => "limits",
        };
        // A branch, or a stream that was restored under another name, has the configuration of the original.
        let name = match home_name(this.name()).as_ref() == Some(&info.name) {
            true => this.name().to_owned(),
            false => info.name.to_string(),
        };
        for (name, value) in [
            ("retention", retention.into()),
            ("name", name.into()),
            ("max_msgs", limit(settings.max_messages)),
            ("max_bytes", limit(settings.max_bytes)),
            ("max_msgs_per_subject", limit(settings.max_messages_per_topic)),
            ("max_age", age.into()),
            ("discard", discard.into()),
            ("num_replicas", (settings.copies + 1).into()),
        ] {
            this.0.insert(name.to_owned(), value);
        }
        this
    }

    pub(super) fn name(&self) -> &str {
        self.text("name")
    }

    /// Whether messages stay only as long as a consumer needs them.
    pub(crate) fn follows_interest(&self) -> bool {
        self.text("retention") == "interest"
    }

    pub(crate) fn is_queue(&self) -> bool {
        self.text("retention") == "workqueue"
    }

    /// Whether the duplicate window is shorter than the default.
    pub(super) fn has_short_window(&self) -> bool {
        self.number("duplicate_window").unsigned_abs() < DUPLICATE_WINDOW_NS
    }

    /// The configuration for a response.
    pub(crate) fn to_json(&self) -> Value {
        Value::Object(self.0.clone())
    }

    pub(crate) fn number(&self, field: &str) -> i64 {
        self.0.get(field).and_then(Value::as_i64).unwrap_or_default()
    }

    pub(crate) fn flag(&self, field: &str) -> bool {
        self.0.get(field).and_then(Value::as_bool).unwrap_or_default()
    }

    fn text(&self, field: &str) -> &str {
        self.0.get(field).and_then(Value::as_str).unwrap_or_default()
    }

    pub(super) fn subjects(&self) -> Vec<String> {
        let subjects = self.0.get("subjects").and_then(Value::as_array);
        let subjects = subjects.into_iter().flatten().filter_map(Value::as_str);
        subjects.map(str::to_owned).collect()
    }
}
