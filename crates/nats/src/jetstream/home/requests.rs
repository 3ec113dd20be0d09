//! Requests about streams with a home and their messages.

use bellwether::Instance;
use bellwether::audit::Change;
use bellwether::streams::{
    Hiding, MoveError, ReadStream, SetOptions, SetStreamError, StreamInfo, StreamMessage, StreamName, StreamSettings,
    overlap,
};
use bellwether::{NodeId, Pattern};
use bellwether_delivery::{Selecting, may_define};
use bellwether_delivery::{may_receive_all, may_receive_stored};
use serde_json::{Map, Value, json};

use super::config::HomeConfig;
use super::home_name;
use super::reading::PAGE;
use crate::jetstream::api::{Call, STREAM, read, text};
use crate::jetstream::config::{patterns_of, patterns_of_filter};
use crate::jetstream::error::ApiError;
use crate::jetstream::stream::Stream;
use crate::jetstream::subjects::Kind;
use crate::jetstream::view::View;
use crate::subject::Naming;

impl Call {
    /// Whether a request to create or change a stream is about a stream with a home. Such a stream takes the place of an
    /// unused instance.
    pub(in crate::jetstream) fn is_for_home(&self) -> bool {
        match self.server.stream(self.request.stream()) {
            Ok(Stream::View(view)) => self.server.is_unused(&view),
            Ok(Stream::Home(_)) | Err(_) => true,
        }
    }

    /// Creates a stream, or changes it.
    pub(in crate::jetstream) async fn set_home_stream(&self) -> Result<Value, ApiError> {
        let (streams, mut request) = (self.server.node.streams(), read(&self.payload)?);
        let (given_name, naming) = (self.request.stream(), self.server.naming);
        let name = home_name(given_name);
        let known = match &name {
            Some(name) => streams.find(name).await.ok(),
            None => None,
        };
        let before = known.as_ref().map(|known| HomeConfig::of(known, naming));
        let mut options = SetOptions::default();
        options.keeps = HomeConfig::complete(&mut request, before.as_ref());
        let (config, settings) = HomeConfig::read(request, naming)?;
        let name = name
            .filter(|_| config.name() == given_name)
            .ok_or(ApiError::STREAM_NAME)?;
        let views: Vec<_> = self.server.definitions().created_views().cloned().collect();
        // A listener with own subjects shows no views, but others do.
        let is_view = views.iter().any(|view| view.name() == given_name);
        if is_view || before.as_ref().is_some_and(|before| before.name() != given_name) {
            return Err(ApiError::NAME_IN_USE);
        }
        if views.iter().any(|view| overlaps(view, &config, &settings, naming)) {
            return Err(ApiError::SUBJECTS_OVERLAP);
        }
        let is_update = self.request.kind == Kind::StreamUpdate;
        if settings.additions.republish.is_some() {
            // The home publishes whatever the stream gets, with no client's rights. An account has all but some on `logging`.
            let caller = self.session.caller();
            let allowed = match settings.instance {
                Instance::Logging => caller.may_administer(),
                _ => caller.may_define(),
            };
            allowed.map_err(|err| ApiError::denied(format!("republish needs the right to administer: {err}")))?;
        }
        if config.flag("sealed") && !is_update {
            return Err(ApiError::stream_config("a stream cannot be sealed when it is created"));
        }
        let is_new = match known.as_ref().zip(before.as_ref()) {
            // An instance is there, so a client may update it in place of creating the stream.
            None if is_update && self.server.stream(given_name).is_err() => return Err(ApiError::STREAM_NOT_FOUND),
            Some((known, before)) if !is_update => {
                match *before == config || suits_adopted(known, &config, &settings) {
                    true => false,
                    false => return Err(ApiError::NAME_IN_USE),
                }
            }
            both => {
                both.iter()
                    .try_for_each(|(known, before)| config.check_update(known, before))?;
                self.may_store(settings.instance, &settings.patterns)?;
                let present = known.as_ref().map(|known| Selecting::Stream(&known.settings));
                may_define(self.session.caller(), Selecting::Stream(&settings), present)?;
                let _claim = known.is_none().then(|| self.claim_stream()).transpose()?;
                options.home = config.home()?;
                let set = streams
                    .set_with(&name, settings, options)
                    .await
                    .map_err(|err| match err {
                        SetStreamError::TooFewNodes { .. } if self.server.is_alone() => ApiError::TOO_MANY_REPLICAS,
                        err => ApiError::not_set(&err),
                    })?;
                let config_of = |info: &StreamInfo| HomeConfig::of(info, naming).to_json();
                let [before, after] = [&known, &streams.get(&name)].map(|info| json!(info.as_ref().map(config_of)));
                self.audit_stream((&name, given_name), &before, &after);
                set.is_new
            }
        };
        let mut info = self.home_info(&name, &Map::new()).await?;
        if let (Value::Object(info), false) = (&mut info, is_update) {
            info.insert("did_create".to_owned(), is_new.into());
        }
        Ok(info)
    }

    /// Deletes a stream, and then the consumers that clients have created there.
    pub(in crate::jetstream) async fn delete_home_stream(
        &self,
        name: &StreamName,
        stream: &Stream,
    ) -> Result<(), ApiError> {
        let consumers = self.created_consumers(stream);
        let before = json!(self.server.home_config(name).ok().map(|config| config.to_json()));
        let is_deleted = self.server.node.streams().delete(name).await;
        if !is_deleted.map_err(ApiError::of_stream)? {
            return Err(ApiError::STREAM_NOT_FOUND);
        }
        self.audit_stream((name, stream.name()), &before, &Value::Null);
        self.delete_consumers(stream, &consumers);
        Ok(())
    }

    /// Gives a stream another of its voters as the home: the preferred one, or any that has caught up.
    pub(in crate::jetstream) async fn step_down(&self, name: &StreamName) -> Result<Value, ApiError> {
        let (streams, request) = (self.server.node.streams(), read(&self.payload)?);
        let before = streams.find(name).await.map_err(ApiError::of_stream)?;
        let placement = request.get("placement").and_then(Value::as_object);
        let moved = match placement.and_then(|placement| text(placement, "preferred")) {
            Some(preferred) => {
                let is_meant = |voter: &&NodeId| voter.as_str() == preferred && **voter != before.home;
                let why =
                    "the preferred server must be a replica of a stream that has three or more, and not its leader";
                let next = before
                    .voters
                    .iter()
                    .find(is_meant)
                    .ok_or_else(|| ApiError::bad_request(why))?;
                streams.move_to(name, next).await.map(|()| next.clone())
            }
            None => streams.step_down(name).await,
        };
        let next = moved.map_err(|err| match err {
            MoveError::Stream(err) => ApiError::of_stream(err),
            err => ApiError::bad_request(err.to_string()),
        })?;
        let change = Change::new(STREAM, name.as_str(), "move");
        self.audit(change.values(&json!({"home": before.home}), &json!({"home": next})));
        Ok(json!({"success": true}))
    }

    /// Finds the message that a request names, with its subject.
    pub(in crate::jetstream) async fn find_in_home(
        &self,
        name: &StreamName,
        stream: &Stream,
        request: &Map<String, Value>,
    ) -> Result<(StreamMessage, String), ApiError> {
        let number = request.get("seq").and_then(Value::as_u64).unwrap_or(0);
        let (last, next) = (text(request, "last_by_subj"), text(request, "next_by_subj"));
        let patterns = match last.or(next).filter(|filter| *filter != ">") {
            Some(filter) => {
                // No message has an invalid subject. Object stores look for the empty name in this way.
                patterns_of_filter(filter, self.server.naming).map_err(|_| ApiError::MESSAGE_NOT_FOUND)?
            }
            None => Vec::new(),
        };
        let selected = if patterns.is_empty() {
            stream.patterns()
        } else {
            patterns.clone()
        };
        may_receive_all(self.session.caller(), stream.instance(), &selected)?;
        let found = match (last, next) {
            (Some(_), _) => {
                // With wildcards, the message that is too large may not be the last.
                let names_topics = !patterns.is_empty() && patterns.iter().all(|pattern| pattern.is_literal());
                let max_loaded = self.max_loaded.filter(|_| names_topics);
                let mut page = self.server.last_page_of(name, &patterns, max_loaded).await?;
                if let Some(bytes) = page.unloaded_bytes() {
                    self.unloaded.get_or_init(|| bytes);
                }
                page.messages.pop()
            }
            (None, Some(_)) => {
                self.server
                    .next_after(name, number.saturating_sub(1), &patterns)
                    .await?
            }
            (None, None) if number == 0 => {
                let why = "name the message: seq, last_by_subj or next_by_subj";
                return Err(ApiError::bad_request(why));
            }
            (None, None) => {
                let found = self.server.next_after(name, number - 1, &[]).await?;
                found.filter(|found| found.number == number)
            }
        };
        let found = found.ok_or(ApiError::MESSAGE_NOT_FOUND)?;
        may_receive_stored(self.session.caller(), &found.envelope)?;
        let subject = self.server.naming.subject_of_message(&found.envelope);
        Ok((found, subject.ok_or(ApiError::MESSAGE_NOT_FOUND)?))
    }

    /// Removes the messages that a request selects: on some subjects, before a number, or all but the newest.
    pub(in crate::jetstream) async fn purge(&self, name: &StreamName) -> Result<Value, ApiError> {
        let request = read(&self.payload)?;
        self.check_config(name, "deny_purge", ApiError::NO_PURGE)?;
        let number = |field: &str| request.get(field).and_then(Value::as_u64).filter(|number| *number > 0);
        let (before, keep) = (number("seq"), number("keep"));
        if before.is_some() && keep.is_some() {
            return Err(ApiError::bad_request("seq and keep cannot be used together"));
        }
        let patterns: Vec<_> = match text(&request, "filter").filter(|filter| *filter != ">") {
            Some(filter) => {
                let patterns = patterns_of_filter(filter, self.server.naming);
                let patterns = patterns.map_err(|err| ApiError::bad_request(err.to_string()))?;
                patterns.into_iter().map(Some).collect()
            }
            None => vec![None],
        };
        let streams = self.server.node.streams();
        let mut purged = 0;
        let instance = self.server.stream(self.request.stream())?.instance();
        for pattern in patterns.iter().cloned() {
            let through = match keep {
                Some(keep) => match self.before_newest(name, pattern.clone(), keep).await? {
                    Some(through) => Some(through),
                    None => continue,
                },
                None => before.map(|before| before - 1),
            };
            purged += streams
                .purge_hiding(name, pattern, through, self.hiding())
                .await
                .map_err(ApiError::not_purged)?;
        }
        let details = json!({"filter": text(&request, "filter"), "before": before, "keep": keep, "purged": purged});
        let change = Change::new(STREAM, name.as_str(), "purge").details(details);
        self.audit(change.naming(instance, patterns.iter().flatten()));
        Ok(json!({"success": true, "purged": purged}))
    }

    fn hiding(&self) -> Hiding {
        Hiding::of_client(self.session.caller().has_administer_permission())
    }

    /// Number of the last message before the newest `keep` ones; `None` if there is none.
    async fn before_newest(
        &self,
        name: &StreamName,
        pattern: Option<Pattern>,
        keep: u64,
    ) -> Result<Option<u64>, ApiError> {
        let mut read = ReadStream::new(pattern).max(PAGE).counting();
        loop {
            let page = self.server.node.streams().read(name, &read).await;
            let page = page.map_err(ApiError::of_stream)?;
            let newer = page.messages.len() as u64 + page.pending;
            if page.pending <= keep || page.is_end {
                let before = newer.checked_sub(keep).and_then(|before| before.checked_sub(1));
                let at = before.and_then(|at| page.messages.get(usize::try_from(at).unwrap_or(usize::MAX)));
                // Otherwise it is the last message of the page before.
                return Ok(at
                    .map(|message| message.number)
                    .or((newer == keep && read.after > 0).then_some(read.after)));
            }
            read.after = page.through;
        }
    }

    pub(in crate::jetstream) async fn delete_message(&self, name: &StreamName) -> Result<Value, ApiError> {
        self.check_config(name, "deny_delete", ApiError::NO_DELETE)?;
        let number = read(&self.payload)?
            .get("seq")
            .and_then(Value::as_u64)
            .unwrap_or_default();
        let removed = self
            .server
            .node
            .streams()
            .remove_message_hiding(name, number, self.hiding())
            .await;
        match removed.map_err(ApiError::not_purged)? {
            true => {
                self.audit(Change::new(STREAM, name.as_str(), "purge").details(json!({"number": number, "purged": 1})));
                Ok(json!({"success": true}))
            }
            false => Err(ApiError::MESSAGE_NOT_FOUND),
        }
    }

    /// Fails if a stream is sealed, or with `denied` if its configuration has this flag.
    fn check_config(&self, name: &StreamName, flag: &str, denied: ApiError) -> Result<(), ApiError> {
        let config = self.server.home_config(name)?;
        match (config.flag("sealed"), config.flag(flag)) {
            (true, _) => Err(ApiError::SEALED),
            (false, true) => Err(denied),
            (false, false) => Ok(()),
        }
    }
}

/// Whether a message could be both in a view and in a stream.
fn overlaps(view: &View, config: &HomeConfig, settings: &StreamSettings, naming: Naming) -> bool {
    let has = |pattern: &Pattern| settings.patterns.iter().any(|own| overlap(own, pattern));
    // With `nats_own_subjects`, subjects mean other topics here than in the view, so topics are compared in place of subjects.
    match naming.shows_views() {
        true => view.overlaps(&config.subjects()),
        false => view.instance == settings.instance && view.patterns().iter().any(has),
    }
}

/// Whether a stream was a view, and a client creates it as it did then. A view has not kept all of its configuration, and has
/// had no limits: those that it has got since do not count.
fn suits_adopted(known: &StreamInfo, config: &HomeConfig, wanted: &StreamSettings) -> bool {
    let has = HomeConfig::of(known, Naming::Instances);
    // These would have no effect.
    let mut flags = ["allow_msg_ttl", "allow_atomic", "allow_batched", "allow_rollup_hdrs"].into_iter();
    let size = config.number("max_msg_size");
    if flags.any(|flag| config.flag(flag) && !has.flag(flag)) || (size > 0 && size != has.number("max_msg_size")) {
        return false;
    }
    let mut plain = StreamSettings::new(known.settings.instance, wanted.patterns.clone());
    plain.extra.clone_from(&wanted.extra);
    plain.additions.removes_expired = wanted.additions.removes_expired;
    let has_subjects = patterns_of(&has.subjects(), Naming::Instances) == wanted.patterns;
    known.settings.additions.captures_from.is_some() && has_subjects && plain == *wanted
}
