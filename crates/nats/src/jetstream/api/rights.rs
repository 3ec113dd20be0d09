//! What a request that changes a stream or a consumer needs beyond the right to receive. The table of all operations is
//! in `crates/manual/reference/rights.md`.

use std::time::Duration;

use bellwether::streams::{MAX_STREAMS, StreamInfo, WhenDone};
use bellwether::work::MAX_GROUPS;
use bellwether::{Instance, Pattern, Timestamp};
use bellwether_access::Caller;
use bellwether_delivery::may_define;

use super::Call;
use super::stream_consumer::GroupConsumer;
use crate::jetstream::error::ApiError;
use crate::jetstream::stream::Stream;
use crate::jetstream::subjects::Kind;
use crate::server_context::ServerContext;
use crate::subject::topic_of_request;

/// Streams and consumers that a principal without the right to administer may have: half of what the mesh allows.
const OWN_STREAMS: usize = MAX_STREAMS / 2;
const OWN_CONSUMERS: usize = MAX_GROUPS / 2;
/// Time after which the creation of a stream has succeeded or failed.
const CREATED_WITHIN: Duration = Duration::from_secs(60);

/// Fails unless the client may publish on the subject of its request, as a NATS server requires.
pub(super) fn may_request(caller: &Caller, subject: &str) -> Result<(), ApiError> {
    let allowed = caller.may_publish(Instance::Events, &topic_of_request(subject));
    let why = "this needs the right to publish on the subject of the request, such as `events:$nats:$JS:API:*`";
    allowed.map_err(|err| ApiError::denied(format!("{why}: {err}")))
}

/// Fails unless the client may remove messages of a stream by a request on this subject, or change or delete it.
pub(crate) fn may_purge(
    server: &ServerContext,
    caller: &Caller,
    subject: &str,
    stream: &Stream,
) -> Result<(), ApiError> {
    may_request(caller, subject)?;
    may_change_others(server, caller, stream)?;
    may_store(caller, stream.instance(), &stream.patterns())
}

/// Fails if a client of another protocol has created the stream, and this client may not administer.
fn may_change_others(server: &ServerContext, caller: &Caller, stream: &Stream) -> Result<(), ApiError> {
    if home_of(server, stream).is_none_or(|info| info.settings.extra.is_some()) {
        return Ok(());
    }
    let allowed = caller.may_administer();
    allowed.map_err(|err| ApiError::denied(format!("no NATS client has created this stream: {err}")))
}

fn may_store(caller: &Caller, instance: Instance, patterns: &[Pattern]) -> Result<(), ApiError> {
    let mut needed = patterns.iter().filter(|_| !caller.has_administer_permission());
    let allowed = needed.try_for_each(|pattern| caller.may_publish_all(instance, pattern));
    allowed.map_err(|err| {
        ApiError::denied(format!(
            "this needs the right to publish on all subjects of the stream, or to administer: {err}"
        ))
    })
}

fn home_of(server: &ServerContext, stream: &Stream) -> Option<StreamInfo> {
    server.node.streams().get(stream.home_name()?)
}

impl Call {
    /// Checks the rights that depend on what exists. Call it once this node has looked for the stream.
    pub(super) fn check_rights(&self) -> Result<(), ApiError> {
        match self.request.kind {
            Kind::StreamCreate => self.may_request(),
            Kind::StreamUpdate | Kind::StreamDelete | Kind::StreamPurge | Kind::MessageDelete | Kind::StepDown => {
                match self.stream() {
                    Ok(stream) => may_purge(&self.server, self.session.caller(), &self.subject, &stream),
                    Err(_) => self.may_request(),
                }
            }
            Kind::ConsumerCreate | Kind::DurableCreate => self.may_set_consumer(),
            Kind::ConsumerDelete | Kind::ConsumerPause | Kind::ConsumerReset => {
                let name = self.request.consumer().unwrap_or_default();
                if let Ok(present) = GroupConsumer::find(&self.server, self.request.stream(), name) {
                    present.consumer.check_access(&self.session)?;
                }
                self.may_change_consumer(name)
            }
            _ => Ok(()),
        }
    }

    fn may_request(&self) -> Result<(), ApiError> {
        may_request(self.session.caller(), &self.subject)
    }

    /// Fails unless the client may have a stream with these topics: that stores their messages, and answers or refuses
    /// their publishers.
    pub(in crate::jetstream) fn may_store(&self, instance: Instance, patterns: &[Pattern]) -> Result<(), ApiError> {
        may_store(self.session.caller(), instance, patterns)
    }

    fn may_set_consumer(&self) -> Result<(), ApiError> {
        let Some(new) = self.new.as_ref().map(|new| &new.consumer) else {
            return Ok(());
        };
        // What a consumer of a queue has acknowledged is gone for all others.
        let is_queue = |info: StreamInfo| info.settings.when_done != WhenDone::Keep;
        if home_of(&self.server, &new.stream).is_some_and(is_queue) {
            self.may_request()?;
            may_change_others(&self.server, self.session.caller(), &new.stream)?;
        } else if new.config.outlives_its_client() {
            self.may_request()?;
        }
        let present = GroupConsumer::find(&self.server, self.request.stream(), &new.name).ok();
        let present = present.as_ref().map(|present| present.consumer.selecting());
        may_define(self.session.caller(), new.selecting(), present)?;
        self.may_change_consumer(&new.name)
    }

    /// A principal may change its own temporary consumers. All others need the right for the request.
    fn may_change_consumer(&self, name: &str) -> Result<(), ApiError> {
        let known = self.server.definitions().consumer(self.request.stream(), name).cloned();
        let is_of_another = |owner: &String| owner != self.session.caller().name();
        match known {
            Some(known) if known.config.outlives_its_client() || known.owner.iter().any(is_of_another) => {
                self.may_request()
            }
            _ => Ok(()),
        }
    }

    /// Fails if the client has its share of the consumers.
    pub(super) fn may_add_consumer(&self) -> Result<(), ApiError> {
        let Some(owner) = self.limited_owner() else {
            return Ok(());
        };
        let definitions = self.server.definitions();
        let own = definitions
            .consumers()
            .filter(|consumer| consumer.owner.as_deref() == Some(owner));
        match own.count() < OWN_CONSUMERS {
            true => Ok(()),
            false => Err(ApiError::because(
                400,
                10026,
                share_used(owner, OWN_CONSUMERS, "consumers"),
            )),
        }
    }

    /// Counts the stream of the request as the client's, before it is created, so that requests at the same time see it.
    /// Fails if the client has its share of the streams.
    pub(in crate::jetstream) fn claim_stream(&self) -> Result<Claim<'_>, ApiError> {
        let (name, now) = (self.request.stream(), Timestamp::now());
        let exists = |name: &str| self.server.stream(name).is_ok();
        let Some(owner) = self.limited_owner() else {
            self.server
                .change_definitions(|definitions| definitions.set_owner(name, None, now));
            return Ok(Claim(self));
        };
        let mut own = self.server.definitions().streams_of(owner);
        if own.len() >= OWN_STREAMS {
            // A stream that was deleted over HTTP still has its owner record.
            let is_gone = |(name, since): &mut (String, Timestamp)| now.since(*since) > CREATED_WITHIN && !exists(name);
            for (gone, _) in own.extract_if(.., is_gone) {
                self.server
                    .change_definitions(|definitions| definitions.set_owner(&gone, None, now));
            }
        }
        if own.len() >= OWN_STREAMS {
            return Err(ApiError::because(400, 10027, share_used(owner, OWN_STREAMS, "streams")));
        }
        self.server
            .change_definitions(|definitions| definitions.set_owner(name, Some(owner), now));
        Ok(Claim(self))
    }

    /// Ends the claim on the stream of the request, if that was deleted or could not be created.
    pub(super) fn release_stream(&self) {
        if self.stream().ok().is_none_or(|stream| stream.created().is_none()) {
            let (name, now) = (self.request.stream(), Timestamp::now());
            self.server
                .change_definitions(|definitions| definitions.set_owner(name, None, now));
        }
    }

    /// The name of the client, unless it may administer, or is a local account.
    fn limited_owner(&self) -> Option<&str> {
        let caller = self.session.caller();
        (!caller.has_define_permission()).then(|| caller.name())
    }
}

/// A stream that is being created. If it does not exist when this is dropped, it does not count.
pub(in crate::jetstream) struct Claim<'a>(&'a Call);

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        self.0.release_stream();
    }
}

fn share_used(owner: &str, most: usize, what: &str) -> String {
    let owner = owner.escape_debug();
    format!("`{owner}` has created {most} {what}, and more needs the right to administer: delete some")
}
