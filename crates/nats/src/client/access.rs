//! The identity of the client, and its permissions.

use std::sync::Arc;
use std::time::Duration;

use bellwether::Timestamp;
use bellwether_access::{AuthenticateError, LimitExceeded, Limits, PolicyWatch, Session};
use bellwether_delivery::{Arrival, Transport, refuse_user};

use super::{Client, Outcome};
use crate::connect::ConnectOptions;
use crate::fault::{Fault, Quoted};

/// Where a token is required, a client must authenticate within this time of connecting.
const AUTHENTICATE_WITHIN: Duration = Duration::from_secs(2);

/// The limits of the client, read again only when the policy has changed.
#[derive(Default)]
pub(super) struct Rights {
    watch: PolicyWatch,
    /// Rises when the policy changes, from 1 on.
    pub(super) version: u64,
    pub(super) limits: Limits,
}

impl Rights {
    pub(super) fn refresh(&mut self, session: &Session) {
        if self.watch.has_changed(session.caller()) {
            self.version += 1;
            self.limits = session.limits();
        }
    }

    /// Whether a message has to be counted, or refused, by the limits.
    pub(super) fn has_limit_for(&self, payload: usize) -> bool {
        let limits = &self.limits;
        limits.messages_per_second.is_some() || limits.bytes_per_second.is_some() || payload > limits.payload_bytes
    }
}

impl Client {
    pub(super) fn on_connect(&mut self, json: &[u8]) -> Result<Outcome, Fault> {
        let mut options = ConnectOptions::parse(json)?;
        self.authenticate(options.token(), options.name())?;
        options.clear_token();
        self.options = options;
        self.has_connected = true;
        tracing::debug!(client = self.options.name(), "NATS client connected");
        Ok(self.acknowledge())
    }

    /// `name` is what the client calls itself.
    pub(super) fn authenticate(&mut self, token: Option<&str>, name: &str) -> Result<(), Fault> {
        let arrival = Arrival {
            account: self.account.clone(),
            ..Transport::Tcp.into()
        };
        let authenticated = arrival.authenticate(&self.server.access, token);
        let authenticated = authenticated.and_then(|caller| refuse_user(&caller, "use NATS").map(|()| caller));
        let caller = authenticated.map_err(|refusal| {
            tracing::debug!(err = refusal.words(), "NATS client refused");
            Fault::Authorization
        })?;
        // Closes the earlier session of this connection first, which would count towards the limit.
        self.session = None;
        let opened = caller
            .open_session()
            .inspect_err(|_| self.server.node.internals().client_memory().refused.add(1));
        let session = opened.map_err(|err| match err {
            LimitExceeded::Connections { limit } => Fault::PrincipalConnections(limit),
            _ => Fault::Connections,
        })?;
        session.identify(&self.peer.to_string(), name, "");
        // The client may be another principal now.
        self.rights.watch.reset();
        self.rights.refresh(&session);
        self.session = Some(Arc::new(session));
        self.policy.reset();
        self.update_payload_limit();
        Ok(())
    }

    /// Fails if the client's token has become invalid, or is late.
    pub(super) fn check_authentication(&self, now: Duration) -> Result<(), Fault> {
        match &self.session {
            Some(session) => session.caller().check(Timestamp::now()).map_err(|err| match err {
                AuthenticateError::Expired => Fault::AuthenticationExpired,
                _ => Fault::AuthenticationRevoked,
            }),
            None if self.must_authenticate && now.saturating_sub(self.opened_at) >= AUTHENTICATE_WITHIN => {
                Err(Fault::AuthenticationTimeout)
            }
            None => Ok(()),
        }
    }

    /// Ends subscriptions that may not receive anything any more, if the policy has changed since the last check.
    pub(super) fn end_denied_subscriptions(&mut self) {
        let Some(session) = &self.session else { return };
        let caller = session.caller();
        if !self.policy.has_changed(caller) {
            return;
        }
        let denied = self
            .subscriptions
            .take_denied(|part| caller.may_stay_subscribed(part.instance(), part.patterns()).is_ok());
        for entry in denied {
            let subject = Quoted::new(entry.pattern.as_str().as_bytes());
            self.fail(Fault::MayNotSubscribe(subject));
        }
        self.end_denied_consumers();
    }
}
