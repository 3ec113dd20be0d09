//! Streams with a home: one node numbers their messages, keeps their limits and checks conditions.
//!
//! Clients that create a stream get one of these. What they set beside the settings of the stream is kept with it, so all
//! nodes return the configuration as it was sent.

pub(crate) mod adopting;
pub(crate) mod atomic;
pub(crate) mod config;
mod direct;
pub(crate) mod fast;
mod info;
pub(crate) mod publishing;
pub(crate) mod reader;
pub(crate) mod reading;
mod republish;
pub(crate) mod requests;

use std::collections::HashMap;
use std::error::Error;
use std::sync::Arc;

use bellwether::streams::{
    AppendError, DefinitionError, Limit, MAX_STREAM_NAME_BYTES, MAX_STREAMS, PurgeError, SetStreamError, StreamError,
    StreamInfo, StreamName,
};
use bellwether::{Instance, Pattern, Timestamp};
use bellwether_delivery::Refusal;
use bellwether_lock::Mutex;
use bellwether_text::with_causes;

use self::config::HomeConfig;
use super::error::ApiError;
use super::stream::{Stream, fitted};
use super::subjects::is_name;
use crate::server_context::ServerContext;
use crate::subject::Naming;

/// A stream with a home.
#[derive(Debug)]
pub(crate) struct HomeStream {
    pub(crate) name: StreamName,
    /// The name that NATS clients use, of which `name` is the [fitted](home_name) form.
    pub(crate) given_name: String,
    pub(crate) instance: Instance,
    pub(crate) subjects: Vec<String>,
    pub(crate) patterns: Vec<Pattern>,
    pub(crate) created: Timestamp,
    /// As it was when the stream was looked up. [`ServerContext::home_config`] has the present configuration.
    config: Arc<HomeConfig>,
}

/// The streams that requests have named, each with the definition that it was made from: parsing the configuration costs
/// more than getting a value. Cleared when full.
#[derive(Debug, Default)]
pub(crate) struct HomeCache(Mutex<HashMap<StreamName, (StreamInfo, Arc<HomeStream>)>>);

/// The name under which the mesh knows a stream of NATS clients. `None` if NATS does not allow the name.
pub(crate) fn home_name(given: &str) -> Option<StreamName> {
    StreamName::new(&fitted(given, MAX_STREAM_NAME_BYTES))
        .ok()
        .filter(|_| is_name(given))
}

impl ServerContext {
    pub(super) fn home_stream(&self, name: &str) -> Option<Arc<HomeStream>> {
        let info = self.node.streams().get(&home_name(name)?)?;
        Some(self.cached_home(info)).filter(|stream| stream.given_name == name)
    }

    /// The stream that a definition describes. Its configuration is parsed only if the definition has changed.
    pub(super) fn cached_home(&self, info: StreamInfo) -> Arc<HomeStream> {
        let mut known = self.home_cache.0.lock();
        if let Some((_, stream)) = known.get(&info.name).filter(|(before, _)| *before == info) {
            return stream.clone();
        }
        if known.len() >= MAX_STREAMS {
            known.clear();
        }
        let stream = Arc::new(HomeStream::of(&info, self.naming));
        known.insert(info.name.clone(), (info, stream.clone()));
        stream
    }

    /// The configuration of a stream with a home.
    pub(crate) fn home_config(&self, name: &StreamName) -> Result<Arc<HomeConfig>, ApiError> {
        let info = self.node.streams().get(name).ok_or(ApiError::STREAM_NOT_FOUND)?;
        Ok(self.cached_home(info).config.clone())
    }

    /// Whether the mesh has no other node. Then clients get the errors of a NATS server without a cluster.
    pub(crate) fn is_alone(&self) -> bool {
        self.node.internals().mesh().is_none_or(|mesh| mesh.others().is_empty())
    }
}

impl HomeStream {
    fn of(info: &StreamInfo, naming: Naming) -> Self {
        let config = HomeConfig::of(info, naming);
        Self {
            name: info.name.clone(),
            instance: info.settings.instance,
            given_name: config.name().to_owned(),
            subjects: config.subjects(),
            patterns: info.settings.patterns.clone(),
            created: info.created_at,
            config: Arc::new(config),
        }
    }
}

impl Stream {
    pub(crate) fn with_home(info: &StreamInfo, naming: Naming) -> Self {
        Self::Home(Arc::new(HomeStream::of(info, naming)))
    }
}

impl ApiError {
    /// Why a stream with a home was not created or changed.
    pub(crate) fn not_set(err: &SetStreamError) -> Self {
        match err {
            SetStreamError::Definition(DefinitionError::Overlap { .. }) => Self::SUBJECTS_OVERLAP,
            SetStreamError::Definition(DefinitionError::TooMany) => Self::TOO_MANY_STREAMS,
            SetStreamError::TooFewNodes { .. } => Self::TOO_FEW_NODES,
            SetStreamError::Definition(_)
            | SetStreamError::MoreOnEachTopic { .. }
            | SetStreamError::NoSuchNode { .. }
            | SetStreamError::Stream(StreamError::Refused { .. }) => Self::stream_config(err.to_string()),
            err => Self::unavailable(with_causes(err)),
        }
    }

    /// Why a stream with a home cannot be used.
    pub(crate) fn of_stream(err: StreamError) -> Self {
        match err {
            StreamError::Unknown { .. } => Self::STREAM_NOT_FOUND,
            StreamError::Stopping => Self::STOPPING,
            err => Self::unavailable(with_causes(&err)),
        }
    }

    /// Why nothing was purged.
    pub(crate) fn not_purged(err: PurgeError) -> Self {
        match err {
            PurgeError::Stream(err) => Self::of_stream(err),
            err => Self::unavailable(with_causes(&err as &dyn Error)),
        }
    }

    /// Why a message was not appended.
    pub(crate) fn not_appended(err: AppendError, expects_key: bool) -> Self {
        match err {
            AppendError::WrongVersion(wrong) => Self::wrong_last(&wrong.newest.number.to_string()),
            AppendError::WrongLast { key, .. } if expects_key => Self::wrong_last_key(&key.unwrap_or_default()),
            AppendError::WrongLast { last, .. } => Self::wrong_last(&last.to_string()),
            AppendError::Full(Limit::Messages(_)) => Self::FULL_MESSAGES,
            AppendError::Full(Limit::Bytes(_)) => Self::FULL_BYTES,
            AppendError::Full(Limit::OnTopic(_)) => Self::FULL_SUBJECT,
            AppendError::Stream(err) => Self::of_stream(err),
            AppendError::EventType(err) => Self::bad_request(err.to_string()),
            err => Refusal::from(err).into(),
        }
    }
}
