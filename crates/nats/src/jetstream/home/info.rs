//! Describes a stream with a home: its messages, and the nodes that keep it.

use std::collections::BTreeMap;

use bellwether::Timestamp;
use bellwether::streams::{ReadStream, StreamFigures, StreamInfo, StreamMessage, StreamName};
use bellwether_delivery::{DeniedTopics, may_receive_all};
use bellwether_mesh::living;
use serde_json::{Map, Value, json};

use super::reading::PAGE;
use crate::jetstream::api::{Call, NEVER, text};
use crate::jetstream::config::patterns_of_filter;
use crate::jetstream::error::ApiError;
use crate::jetstream::stream::Stream;
use crate::long_subject::is_shortened;
use crate::subject_pattern::is_subset;

/// The subjects of a stream with larger files are counted only on request: that reads its whole index.
const COUNTED_BYTES: u64 = 1024 * 1024;
/// Deleted messages whose numbers a client can ask for.
const MAX_DELETED: u64 = 100_000;

impl Call {
    /// The response to a request for the state of a stream.
    pub(in crate::jetstream) async fn home_info(
        &self,
        name: &StreamName,
        request: &Map<String, Value>,
    ) -> Result<Value, ApiError> {
        let streams = self.server.node.streams();
        let info = streams.find(name).await.map_err(ApiError::of_stream)?;
        let home = self.server.cached_home(info.clone());
        let (config, stream) = (home.config.clone(), Stream::Home(home));
        if config.follows_interest() {
            // Clients look at the state right after they have published or acknowledged.
            self.server.node.internals().remove_unneeded(name).await;
        }
        let may_read = may_receive_all(self.session.caller(), stream.instance(), &stream.patterns()).is_ok();
        let figures = match may_read || info.settings.copies > 0 {
            true => streams.figures(name).await.map_err(ApiError::of_stream)?,
            false => StreamFigures::default(),
        };
        let mut state = match may_read {
            true => self.state_of(&info, figures, request).await?,
            false => {
                json!({"messages": 0, "bytes": 0, "first_seq": 0, "first_ts": NEVER, "last_seq": 0, "last_ts": NEVER})
            }
        };
        if let Value::Object(state) = &mut state {
            state.insert(
                "consumer_count".to_owned(),
                self.consumer_names_of(&stream).len().into(),
            );
        }
        Ok(json!({
            "config": config.to_json(), "created": info.created_at.to_string(),
            "ts": Timestamp::now().to_string(), "state": state, "cluster": self.cluster_of(&info, figures),
        }))
    }

    /// The home of a stream as its leader, and the holders as its replicas.
    fn cluster_of(&self, info: &StreamInfo, figures: StreamFigures) -> Value {
        if info.holders.is_empty() {
            return json!({"leader": info.home});
        }
        let running = living(self.server.node.members());
        let is_running = |holder| running.iter().any(|(node, _)| node == holder);
        // The home only says how many are behind. If more are than are away, it may be any of them.
        let present = info.holders.iter().filter(|holder| is_running(*holder)).count();
        let are_current = present + figures.missing_copies <= info.settings.copies;
        let replicas = info.holders.iter().map(|holder| {
            let is_running = is_running(holder);
            json!({"name": holder, "current": is_running && are_current, "offline": !is_running, "active": 0})
        });
        json!({"leader": info.home, "replicas": replicas.collect::<Vec<_>>()})
    }

    async fn state_of(
        &self,
        info: &StreamInfo,
        figures: StreamFigures,
        request: &Map<String, Value>,
    ) -> Result<Value, ApiError> {
        let name = &info.name;
        // Without the payloads: a list asks for the states of many streams at once.
        let place = |message: StreamMessage| (message.number, message.envelope.timestamp());
        let first = self.server.next_after(name, figures.first - 1, &[]).await?.map(place);
        let last = match figures.last {
            0 => None,
            last => self.server.next_after(name, last - 1, &[]).await?.map(place),
        };
        let time =
            |place: &Option<(u64, Timestamp)>| place.map_or_else(|| NEVER.to_owned(), |(_, time)| time.to_string());
        let first_seq = first.map_or(figures.first, |(number, _)| number);
        let deleted = (figures.last + 1)
            .saturating_sub(first_seq)
            .saturating_sub(figures.messages);
        let mut state = json!({
            "messages": figures.messages, "bytes": figures.bytes, "first_seq": first_seq, "first_ts": time(&first),
            "last_seq": figures.last, "last_ts": time(&last), "num_deleted": deleted,
        });
        let Value::Object(fields) = &mut state else {
            return Ok(state);
        };
        if let Some(filter) = text(request, "subjects_filter") {
            let (all, subjects) = self.subjects_of(info, filter).await?;
            fields.insert("num_subjects".to_owned(), all.into());
            if !subjects.is_empty() {
                fields.insert("subjects".to_owned(), json!(subjects));
            }
        } else if figures.messages > 0 && figures.file_bytes <= COUNTED_BYTES {
            let topics = self.server.node.streams().topics(name, None).await;
            fields.insert(
                "num_subjects".to_owned(),
                topics.map_err(ApiError::of_stream)?.len().into(),
            );
        }
        if deleted > 0 && request.get("deleted_details") == Some(&Value::Bool(true)) {
            if deleted > MAX_DELETED {
                return Err(ApiError::bad_request(format!(
                    "deleted_details lists at most {MAX_DELETED} messages, and {deleted} are deleted"
                )));
            }
            fields.insert(
                "deleted".to_owned(),
                self.deleted_of(name, first_seq, deleted).await?.into(),
            );
        }
        Ok(state)
    }

    /// The number of all subjects, and those that match a filter, each with its number of messages.
    async fn subjects_of(&self, info: &StreamInfo, filter: &str) -> Result<(usize, BTreeMap<String, u64>), ApiError> {
        let naming = self.server.naming;
        patterns_of_filter(filter, naming).map_err(|err| ApiError::bad_request(err.to_string()))?;
        let topics = self.server.node.streams().topics(&info.name, None).await;
        let mut topics = topics.map_err(ApiError::of_stream)?;
        let (caller, instance) = (self.session.caller(), info.settings.instance);
        let denied = DeniedTopics::of(&self.server.node, caller, instance);
        // The stream may have had other subjects before, and may have copies.
        topics.retain(|(topic, _)| caller.may_receive(instance, topic.as_str()) && !denied.has(topic.as_str()));
        let (filter, mut subjects) = (naming.without_prefix(filter.as_bytes()), BTreeMap::new());
        for (topic, messages) in &topics {
            let mut subject = Vec::new();
            let subject = match naming.write_subject(instance, topic.as_str(), &mut subject) {
                true => String::from_utf8(subject).ok(),
                // Only its messages have the whole subject.
                false if is_shortened(topic.as_str()) => {
                    let last = self.server.last_of(&info.name, &[topic.clone().into()]).await?;
                    last.and_then(|last| naming.subject_of_message(&last.envelope))
                }
                false => None,
            };
            let subject = subject.filter(|subject| is_subset(subject.as_bytes(), filter));
            subjects.extend(subject.map(|subject| (subject, *messages)));
        }
        Ok((topics.len(), subjects))
    }

    /// The first `count` numbers from `first` on that have no message.
    async fn deleted_of(&self, name: &StreamName, first: u64, count: u64) -> Result<Vec<u64>, ApiError> {
        let (mut read, mut deleted) = (ReadStream::new([]).after(first - 1).max(PAGE), Vec::new());
        let count = usize::try_from(count).unwrap_or(usize::MAX);
        loop {
            let page = self.server.node.streams().read(name, &read).await;
            let page = page.map_err(ApiError::of_stream)?;
            let is_missing = |number: &u64| {
                page.messages
                    .binary_search_by_key(number, |message| message.number)
                    .is_err()
            };
            let left = count - deleted.len();
            deleted.extend((read.after + 1..=page.through).filter(is_missing).take(left));
            read.after = page.through;
            if page.is_end || deleted.len() == count {
                return Ok(deleted);
            }
        }
    }
}
