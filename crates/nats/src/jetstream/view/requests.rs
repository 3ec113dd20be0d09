//! Requests about views and their messages.

use std::sync::Arc;

use bellwether::audit::Change;
use bellwether::{Envelope, ReplayFrom, Timestamp};
use bellwether_delivery::may_receive_all;
use serde_json::{Map, Value, json};

use super::View;
use super::config::{StreamStorage, ViewConfig};
use super::sequence::{is_before, time_of};
use super::survey::{self, Survey, count, newest};
use crate::jetstream::api::{Call, NEVER, STREAM, read, started, text};
use crate::jetstream::config::patterns_of;
use crate::jetstream::error::ApiError;
use crate::jetstream::stream::{Stream, sequence_of};
use crate::jetstream::subjects::Kind;
use crate::subject_pattern::SubjectPattern;

/// Maximum number of messages that are counted to describe a view. For a view with more, this number is reported.
const MAX_COUNTED: u64 = 10_000;

impl Call {
    /// Creates a view, or changes it.
    pub(in crate::jetstream) async fn set_view(&self) -> Result<Value, ApiError> {
        let (config, instance) = ViewConfig::read(read(&self.payload)?)?;
        if config.name != self.request.stream() {
            return Err(ApiError::STREAM_NAME);
        }
        let is_update = self.request.kind == Kind::StreamUpdate;
        let known = self.server.definitions().check_view(&config, instance, is_update)?;
        let known = known.filter(|known| known.created.is_some());
        // Programs that only read create their stream at each start, which changes nothing.
        if is_update || known.as_ref().is_none_or(|known| known.config.storage < config.storage) {
            self.may_store(instance, &patterns_of(&config.subjects, self.server.naming))?;
        }
        let _claim = known.is_none().then(|| self.claim_stream()).transpose()?;
        let before = json!(self.view().ok().as_ref().map(|view| &view.config));
        if config.storage != StreamStorage::Memory
            && let Err(err) = self.server.node.internals().keep_on_disk(instance).await
            && config.storage == StreamStorage::File
        {
            return Err(ApiError::stream_config(format!(
                "storage `file` is not possible: {err}"
            )));
        }
        let is_new = self
            .server
            .change_definitions(|definitions| definitions.set_view(config, instance, is_update, Timestamp::now()))?;
        let view = self.view()?;
        if is_new || is_update {
            let before = if is_new { &Value::Null } else { &before };
            self.audit(Change::between(STREAM, view.name(), before, &json!(view.config)));
        }
        if is_update {
            self.update_patterns(&view);
        }
        let mut info = self.view_info(&view).await?;
        if let (Value::Object(info), false) = (&mut info, is_update) {
            info.insert("did_create".to_owned(), is_new.into());
        }
        Ok(info)
    }

    /// Whether a client has created a view, or it has a consumer. Work groups of other protocols count, because some libraries
    /// ask for the stream before they bind to its consumer.
    pub(in crate::jetstream) fn is_in_use(&self, view: &Arc<View>) -> bool {
        !self.server.is_unused(view) || !self.all_consumers(&Stream::View(view.clone())).is_empty()
    }

    /// The response to a request for the state of a view.
    pub(in crate::jetstream) async fn view_info(&self, view: &Arc<View>) -> Result<Value, ApiError> {
        let node = &self.server.node;
        let selection = view.selection(self.until);
        let mut survey = Survey::default();
        if may_receive_all(self.session.caller(), view.instance, &selection.patterns).is_ok() {
            let is_inside = |envelope: &Envelope| view.subject_of(envelope).is_some();
            survey = count(node, selection.clone(), MAX_COUNTED, is_inside).await?;
            if survey.messages >= MAX_COUNTED {
                survey.last = newest(node, selection).await.ok().flatten().or(survey.last);
            }
        }
        let place = |envelope: &Option<Envelope>| match envelope {
            Some(envelope) => (sequence_of(envelope), envelope.timestamp().to_string()),
            None => (0, NEVER.to_owned()),
        };
        let ((first_seq, first_ts), (last_seq, last_ts)) = (place(&survey.first), place(&survey.last));
        let mut config = view.config.clone();
        config.storage = match node.is_on_disk(view.instance) {
            true => StreamStorage::File,
            false => StreamStorage::Memory,
        };
        let created = view.created.unwrap_or_else(|| started(node));
        let consumers = self.consumer_names_of(&Stream::View(view.clone()));
        Ok(json!({
            "config": config, "created": created.to_string(), "ts": Timestamp::now().to_string(),
            "state": {
                "messages": survey.messages, "bytes": survey.bytes, "first_seq": first_seq, "first_ts": first_ts,
                "last_seq": last_seq, "last_ts": last_ts, "consumer_count": consumers.len(),
            },
        }))
    }

    /// Deletes the consumers that clients have created in a view, and then the view. Fails for an instance.
    pub(in crate::jetstream) fn delete_view(&self, view: &Arc<View>) -> Result<(), ApiError> {
        if view.created.is_some() {
            let stream = Stream::View(view.clone());
            self.delete_consumers(&stream, &self.created_consumers(&stream));
        }
        self.server
            .change_definitions(|definitions| definitions.delete_view(view.name(), Timestamp::now()))?;
        self.audit(Change::between(STREAM, view.name(), &json!(view.config), &Value::Null));
        Ok(())
    }

    /// Finds the message that a request names, with its subject.
    pub(in crate::jetstream) async fn find_in_view(
        &self,
        view: &View,
        request: &Map<String, Value>,
    ) -> Result<(Envelope, String), ApiError> {
        let number = request.get("seq").and_then(Value::as_u64).unwrap_or(0);
        let (last, next) = (text(request, "last_by_subj"), text(request, "next_by_subj"));
        let filter = last.or(next);
        let pattern = SubjectPattern::parse(filter.unwrap_or(">").as_bytes(), self.server.naming);
        let pattern = pattern.map_err(|err| ApiError::bad_request(err.to_string()))?;
        let mut selection = view.selection(self.until);
        if let Some(filter) = filter.filter(|filter| *filter != ">") {
            selection.patterns = patterns_of(&[filter.to_owned()], self.server.naming);
        }
        may_receive_all(self.session.caller(), view.instance, &selection.patterns)?;
        if filter.is_none() && number == 0 {
            let why = "name the message: seq, last_by_subj or next_by_subj";
            return Err(ApiError::bad_request(why));
        }
        let time = time_of(number);
        selection.from = match number {
            _ if last.is_some() => ReplayFrom::Last(1),
            0 => selection.from,
            _ => ReplayFrom::Time(time),
        };
        let caller = self.session.caller();
        let mut found = None;
        survey::read(&self.server.node, selection, |envelope| {
            let has_number = match (last, next) {
                (Some(_), _) => true,
                (None, Some(_)) => !is_before(&envelope, number),
                (None, None) => sequence_of(&envelope) == number,
            };
            let is_over = filter.is_none() && envelope.timestamp() > time;
            let subject = view.subject_of(&envelope).filter(|subject| {
                has_number && pattern.matches(subject.as_bytes()) && caller.may_receive_message(&envelope)
            });
            found = subject.map(|subject| (envelope, subject));
            found.is_none() && !is_over
        })
        .await?;
        found.ok_or(ApiError::MESSAGE_NOT_FOUND)
    }

    fn view(&self) -> Result<Arc<View>, ApiError> {
        self.server.definitions().view(self.request.stream())
    }
}
