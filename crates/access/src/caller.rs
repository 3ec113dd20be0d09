//! An authenticated client.

use std::collections::BTreeSet;
use std::sync::Arc;

use bellwether_catalogue::alert::{named_severity_topic, severity_topic};
use bellwether_catalogue::store_health::subscription_topic;
use bellwether_lock::RwLock;
use bellwether_message::copy::source_topics;
use bellwether_message::dead_letter::{is_of_dead_letters, original_topic};
use bellwether_message::{Envelope, Instance, Pattern, Timestamp};

use crate::access::{Access, AuthenticateError};
use crate::active_policy::{Presented, Rights, VerifiedToken};
use crate::coverage::Coverage;
use crate::denied::{Action, Denied, TO_BE_TRUSTED, words_for_account};
use crate::limits::{LimitExceeded, Limits};
use crate::role::SILENCES;
use crate::rules::{AccessRequest, Grant, Rules};
use crate::session::Session;
use crate::user::USER_PREFIX;

/// Sessions of a principal beyond its limit of connections, reserved for probes and operators.
pub const OPERATOR_SESSIONS: u32 = 64;

/// An authenticated client, with methods that check its permissions. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Caller(Arc<Identity>);

/// The identity of a caller, and its permissions by the policy that was in force when they were last read.
#[derive(Debug)]
struct Identity {
    access: Access,
    name: Arc<str>,
    presented: Presented,
    cached_rights: RwLock<VersionedRights>,
}

/// The version of a policy, and the permissions that it gives a caller; an error if it does not serve the caller.
pub(crate) type VersionedRights = (u64, Result<Rights, AuthenticateError>);

impl Identity {
    /// Reads the permissions by the policy in force. They are cached, and evaluated again after a change of the policy.
    fn with_rights<T>(&self, read: impl FnOnce(&Result<Rights, AuthenticateError>) -> T) -> T {
        {
            let cached = self.cached_rights.read();
            if cached.0 == self.access.version() {
                return read(&cached.1);
            }
        }
        let active_policy = self.access.active_policy();
        let rights = active_policy.resolve_again(&self.presented, &self.name);
        let mut cached = self.cached_rights.write();
        // Another thread may have stored the rights of a newer version meanwhile.
        if cached.0 < active_policy.version {
            *cached = (active_policy.version, rights);
        }
        read(&cached.1)
    }
}

impl Caller {
    pub(crate) fn new(access: &Access, name: Arc<str>, presented: Presented, rights: VersionedRights) -> Self {
        Self(Arc::new(Identity {
            access: access.clone(),
            name,
            presented,
            cached_rights: RwLock::new(rights),
        }))
    }

    /// The principal's name, for logs and lists.
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// The name in the caller's token. `None` without a token, or if the token was not verified.
    pub fn token_name(&self) -> Option<&str> {
        self.0.presented.token().map(|token| token.claims.name.as_str())
    }

    /// Notes that a person uses the caller's token, and is told when it expires. It then needs no alert.
    #[doc(hidden)]
    pub fn note_personal_use(&self) {
        self.0.access.on_personal_use(&self.0.presented);
    }

    /// The application's name for the caller, if it holds the [token of a user](Self::make_user_token). Its principal is
    /// called `user:NAME`.
    pub fn user_name(&self) -> Option<&str> {
        self.0.presented.maker().and(self.name().strip_prefix(USER_PREFIX))
    }

    pub(crate) fn token(&self) -> Option<&VerifiedToken> {
        self.0.presented.token()
    }

    pub(crate) fn access(&self) -> &Access {
        &self.0.access
    }

    /// The caller's permissions as they are now. `None`: everything is permitted.
    pub(crate) fn rules(&self) -> Option<Arc<Rules>> {
        self.0.with_rights(|rights| match rights {
            Ok(rights) => rights.rules.clone(),
            Err(_) => Some(Arc::new(Rules::new(&Grant::default()))),
        })
    }

    /// Whether the caller's name, or the maker of its token, has been blocked since it was authenticated.
    pub fn is_blocked(&self) -> bool {
        self.check_blocks() == Err(AuthenticateError::Blocked)
    }

    /// Fails if the caller [is blocked](Self::is_blocked), or the maker of its token has ended the token. This counts no refusal.
    #[doc(hidden)]
    pub fn check_blocks(&self) -> Result<(), AuthenticateError> {
        self.0.access.check_blocks(self.name(), &self.0.presented)
    }

    /// Checks that the caller is still served: its token is not expired, revoked or ended, its name is not blocked, and the
    /// policy serves it under the same name. A listener calls this when access has changed or the token expires, and
    /// ends the session with its protocol's own error.
    ///
    /// # Errors
    /// [`AuthenticateError`]: why the session must end.
    pub fn check(&self, now: Timestamp) -> Result<(), AuthenticateError> {
        let Identity { access, name, .. } = &*self.0;
        self.check_blocks().map_err(|err| access.count_auth_error(err, name))?;
        let served = self
            .0
            .with_rights(|rights| rights.as_ref().map(drop).map_err(|err| *err));
        let served = served.and_then(|()| access.check_token(&self.0.presented, now));
        served.map_err(|err| access.count_auth_error(err, name))
    }

    /// Notified when the result of a [check](Self::check), or the permissions, may have changed by anything but time.
    #[doc(hidden)]
    pub fn changes(&self) -> tokio::sync::watch::Receiver<()> {
        self.0.access.changes()
    }

    /// Time until the caller's token expires. `None` without a token.
    #[doc(hidden)]
    pub fn expires_in(&self, now: Timestamp) -> Option<std::time::Duration> {
        let at = std::time::Duration::from_secs(self.0.presented.token_in_force()?.claims.expires_at);
        Some(at.saturating_sub(now.since(Timestamp::from_millis(0))))
    }

    /// Whether the caller may publish to a topic, under any of its names.
    ///
    /// # Errors
    /// [`Denied`] if it may not.
    pub fn may_publish(&self, instance: Instance, topic: &str) -> Result<(), Denied> {
        let request = AccessRequest::Publish(instance, topic);
        self.require(request, Action::Publish, Some((instance, topic)))
            .map(drop)
    }

    /// Whether the caller may publish to all topics of a stream with this pattern.
    ///
    /// # Errors
    /// [`Denied`] if it may not.
    pub fn may_publish_all(&self, instance: Instance, pattern: &Pattern) -> Result<(), Denied> {
        match self.permitted(|rules| rules.append_coverage(instance, pattern)) {
            Some(Coverage::All) => Ok(()),
            _ => Err(self.deny(Action::Publish, Some((instance, pattern.as_str())))),
        }
    }

    /// Whether the caller may publish to some topic of an instance, or of any instance. For requests whose topics are in a
    /// body that is not read yet.
    ///
    /// # Errors
    /// [`Denied`] if it may not.
    pub fn may_publish_some(&self, instance: Option<Instance>) -> Result<(), Denied> {
        let asked = instance.as_ref().map_or(&Instance::ALL[..], std::slice::from_ref);
        if asked.iter().any(|instance| self.has_publish_permission(*instance)) {
            return Ok(());
        }
        Err(self.count_denial(self.denial(Action::Publish, instance)))
    }

    /// Whether the caller may publish to some topic of an instance. For answers that name these instances: unlike
    /// [`may_publish`](Self::may_publish), this counts no refusal.
    pub fn has_publish_permission(&self, instance: Instance) -> bool {
        self.permitted(|rules| rules.publish_coverage(instance)).is_some()
    }

    /// Whether the caller may subscribe to a pattern: live, in a queue group, by resume or by replay. It may not if
    /// nothing that the pattern matches is permitted.
    ///
    /// # Errors
    /// [`Denied`] if it may not.
    pub fn may_subscribe(&self, instance: Instance, pattern: &Pattern) -> Result<Coverage, Denied> {
        let request = AccessRequest::Subscribe(instance, pattern);
        self.require(request, Action::Subscribe, Some((instance, pattern.as_str())))
    }

    /// The patterns to subscribe to, if the caller [may subscribe](Self::may_subscribe) to each of these. Those of a user are narrowed
    /// to its permissions, so that its node does not fetch, count and replay the messages of others.
    ///
    /// # Errors
    /// [`Denied`] if it may not.
    #[doc(hidden)]
    pub fn narrow(&self, instance: Instance, patterns: Vec<Pattern>) -> Result<Vec<Pattern>, Denied> {
        let (rules, mut narrowed) = (self.user_name().and_then(|_| self.rules()), BTreeSet::new());
        for pattern in &patterns {
            let parts = match (self.may_subscribe(instance, pattern)?, &rules) {
                (_, None) => continue,
                (Coverage::All, _) => vec![pattern.clone()],
                (Coverage::Partial, Some(rules)) => rules.allowed_parts(instance, pattern),
            };
            if parts.is_empty() {
                return Err(self.deny(Action::Subscribe, Some((instance, pattern.as_str()))));
            }
            narrowed.extend(parts);
        }
        Ok(rules.map_or(patterns, |_| Vec::from_iter(narrowed)))
    }

    /// Whether an existing subscription may continue. Once nothing that its patterns match is permitted any more, it
    /// must end. Withholding each message is not enough, because a queue group would still choose the subscription.
    /// Call this when a [`PolicyWatch`](crate::PolicyWatch) reports a change.
    ///
    /// # Errors
    /// [`Denied`] if it may not.
    pub fn may_stay_subscribed(&self, instance: Instance, patterns: &[Pattern]) -> Result<(), Denied> {
        let is_allowed = |pattern: &Pattern| self.evaluate(AccessRequest::Subscribe(instance, pattern)).is_some();
        match patterns.first() {
            Some(first) if !patterns.iter().any(is_allowed) => {
                Err(self.deny(Action::Subscribe, Some((instance, first.as_str()))))
            }
            _ => Ok(()),
        }
    }

    /// The part of a work group's messages for a pattern that the caller may receive. Unlike a subscription, a worker
    /// needs [`Coverage::All`]: a job that it may not receive would be handed to it again and again. Anything less
    /// counts as a refusal.
    ///
    /// # Errors
    /// [`Denied`] if it may receive nothing.
    pub fn may_work(&self, instance: Instance, pattern: &Pattern) -> Result<Coverage, Denied> {
        self.may_take(instance, pattern, Rules::work_coverage)
    }

    /// Whether the caller may receive all of a work group's messages for a pattern. Unlike [`may_work`](Self::may_work), this
    /// counts no refusal.
    pub fn has_work_permission(&self, instance: Instance, pattern: &Pattern) -> bool {
        self.permitted(|rules| rules.work_coverage(instance, pattern)) == Some(Coverage::All)
    }

    /// The part of a work group's messages for a pattern that may go to an endpoint that the caller defines. Only
    /// [`Coverage::All`] is enough to define one: the messages are not checked one by one, as they are for a worker.
    /// For the same reason, a denial of one severity of alerts, such as `alerts:system_alerts:critical`, counts for all
    /// topics of `alerts`.
    ///
    /// # Errors
    /// [`Denied`] if it may receive nothing.
    pub fn may_forward(&self, instance: Instance, pattern: &Pattern) -> Result<Coverage, Denied> {
        self.may_take(instance, pattern, Rules::forward_coverage)
    }

    /// Whether all messages for a pattern may go to an endpoint of the caller. Unlike [`may_forward`](Self::may_forward), this
    /// counts no refusal.
    pub fn has_forward_permission(&self, instance: Instance, pattern: &Pattern) -> bool {
        self.permitted(|rules| rules.forward_coverage(instance, pattern)) == Some(Coverage::All)
    }

    fn may_take(
        &self,
        instance: Instance,
        pattern: &Pattern,
        coverage: fn(&Rules, Instance, &Pattern) -> Option<Coverage>,
    ) -> Result<Coverage, Denied> {
        let permitted = self.permitted(|rules| coverage(rules, instance, pattern));
        match permitted.filter(|_| self.user_name().is_none()) {
            Some(Coverage::All) => Ok(Coverage::All),
            less => {
                let denied = self.deny(Action::Subscribe, Some((instance, pattern.as_str())));
                less.ok_or(denied)
            }
        }
    }

    pub(crate) fn policy_version(&self) -> u64 {
        self.0.access.version()
    }

    /// Whether the caller may receive a message that was published to a topic. Cheap: call it for each delivery,
    /// whatever the [`Coverage`] of the subscription.
    pub fn may_receive(&self, instance: Instance, topic: &str) -> bool {
        self.evaluate(AccessRequest::Receive(instance, topic)).is_some()
    }

    /// Like [`may_receive`](Self::may_receive) for a whole message. A permission or denial of a severity of alerts,
    /// such as `alerts:system_alerts:critical`, covers all alerts of that severity; a permission for the health of
    /// subscriptions, `health:subscription_health:*`, also covers the health of their stores.
    ///
    /// A dead letter of a work group needs the permission for its own topic, and for the topic on which its message was
    /// first published. Other [copies](bellwether_message::copy) need the permission for their own topic, and no denial
    /// of the topics that they come from.
    pub fn may_receive_message(&self, message: &Envelope) -> bool {
        self.may_receive_as(message, message.topic())
            && original_topic(message).is_none_or(|topic| self.may_receive_as(message, topic))
    }

    /// Whether the caller may receive a message as if it had been published on this topic. Used for each job of a
    /// worker, because its message may be a dead letter that was sent again.
    pub fn may_receive_as(&self, message: &Envelope, topic: &str) -> bool {
        let instance = message.instance();
        let other_name = |topic: &str| match instance {
            Instance::Alerts => {
                severity_topic(topic, message.head().event, message.payload()).or_else(|| named_severity_topic(topic))
            }
            Instance::Health => subscription_topic(topic, message.payload()),
            _ => None,
        };
        let other = other_name(topic);
        let request = match (instance, &other) {
            (Instance::Alerts, Some(by_severity)) => AccessRequest::ReceiveAlert([topic, by_severity]),
            (Instance::Health, Some(of_store)) => AccessRequest::ReceiveHealth([topic, of_store]),
            _ => AccessRequest::Receive(instance, topic),
        };
        let is_copy_of_denied = |rules: &Rules| {
            let is_denied = |source: &str| {
                rules.denies(instance, source) || other_name(source).is_some_and(|other| rules.denies(instance, &other))
            };
            !rules.denials(instance).is_empty() && source_topics(message).any(is_denied)
        };
        let is_withheld = |rules: &Rules| {
            is_copy_of_denied(rules) || rules.denies_named_topic(message) || rules.denies_quoted_errors(message, topic)
        };
        self.permitted(|rules| rules.evaluate(request).filter(|_| !is_withheld(rules)))
            .is_some()
    }

    /// Whether the caller is denied to receive some topic of an instance. Then any message there may be a copy that it
    /// may not receive, and each has to be [checked](Self::may_receive_message). For `audit`, whose records name topics of
    /// all instances, any denial counts.
    pub fn has_denials(&self, instance: Instance) -> bool {
        self.is_denied_by(|rules| {
            !rules.denials(instance).is_empty() || (instance == Instance::Audit && rules.has_denials())
        })
    }

    /// Whether a denial forbids the caller to receive a topic. For lists, which leave these topics out.
    pub fn is_denied(&self, instance: Instance, topic: &str) -> bool {
        self.is_denied_by(|rules| rules.denies(instance, topic))
    }

    /// Whether a denial forbids the caller to receive some topic of a stream with this pattern.
    pub fn is_denied_part(&self, instance: Instance, pattern: &Pattern) -> bool {
        self.is_denied_by(|rules| rules.denies_part(instance, pattern))
    }

    fn is_denied_by(&self, denies: impl FnOnce(&Rules) -> bool) -> bool {
        self.permitted(|rules| (!denies(rules)).then_some(Coverage::All))
            .is_none()
    }

    /// Whether [`may_receive_message`](Self::may_receive_message) depends on the payloads of an instance. If not, the
    /// answer is the same for all messages on a topic, unless the caller [has denials](Self::has_denials).
    pub fn depends_on_payload(instance: Instance) -> bool {
        matches!(instance, Instance::Alerts | Instance::Health)
    }

    /// Whether [`may_receive_message`](Self::may_receive_message) has to be asked for each message on a topic. If not,
    /// the answer is the same for all of them, unless the caller [has denials](Self::has_denials).
    pub fn must_check_each(instance: Instance, topic: &str) -> bool {
        Self::depends_on_payload(instance) || is_of_dead_letters(topic)
    }

    /// Whether the caller has the permission `look`. For answers that leave something out without it: unlike
    /// [`may_look`](Self::may_look), this counts no refusal.
    pub fn has_look_permission(&self) -> bool {
        self.evaluate(AccessRequest::Look).is_some()
    }

    /// Whether the caller has the permission `administer`, where others may do less. This counts no refusal.
    pub fn has_administer_permission(&self) -> bool {
        self.evaluate(AccessRequest::Administer).is_some()
    }

    /// Whether the caller [may define](Self::may_define). This counts no refusal.
    #[doc(hidden)]
    pub fn has_define_permission(&self) -> bool {
        self.has_administer_permission() || self.only_defines()
    }

    /// Whether the caller is a local account that may define, but not administer.
    #[doc(hidden)]
    pub fn only_defines(&self) -> bool {
        self.rules().is_some_and(|rules| rules.only_define())
    }

    /// Whether the caller may define streams, buckets, work groups, processes, event types and thresholds, and make backups. One that
    /// [only defines](Self::only_defines) must not discard anything by that, which its listener has to check.
    ///
    /// # Errors
    /// [`Denied`] if it may not.
    #[doc(hidden)]
    pub fn may_define(&self) -> Result<(), Denied> {
        match self.only_defines() {
            true => Ok(()),
            false => self.may_administer(),
        }
    }

    /// Why the caller may receive nothing of an instance; `None` if it may receive something. This counts no refusal.
    #[doc(hidden)]
    pub fn exclusion_from(&self, instance: Instance) -> Option<Denied> {
        let everything = Pattern::new("*").ok()?;
        let coverage = self.evaluate(AccessRequest::Subscribe(instance, &everything));
        coverage
            .is_none()
            .then(|| self.denial(Action::Subscribe, Some(instance)))
    }

    /// Says that the caller may not do `what`, and how it could, if its rights are those of its account.
    #[doc(hidden)]
    pub fn refusal_of_account(&self, what: &str) -> Option<String> {
        words_for_account(&self.account_name()?, what, TO_BE_TRUSTED)
    }

    /// The name of the caller's account in refusals, if that limits its rights.
    fn account_name(&self) -> Option<String> {
        let Presented::Local(client, _) = &self.0.presented else {
            return None;
        };
        let is_limited = self.rules().is_some_and(|rules| rules.are_of_account());
        is_limited.then(|| client.account().principal())
    }

    /// Whether the caller has the permission `administer_endpoints`. This counts no refusal.
    pub fn has_endpoints_permission(&self) -> bool {
        self.evaluate(AccessRequest::AdministerEndpoints).is_some()
    }

    /// Whether the caller may publish to a topic. Unlike [`may_publish`](Self::may_publish), this counts no refusal.
    pub fn has_topic_permission(&self, instance: Instance, topic: &str) -> bool {
        self.evaluate(AccessRequest::Publish(instance, topic)).is_some()
    }

    /// Whether the caller may add and end silences: by `administer_endpoints`, or by the permission to publish to
    /// `alerts:$silences`. This counts no refusal.
    pub fn has_silence_permission(&self) -> bool {
        self.has_endpoints_permission() || self.has_topic_permission(Instance::Alerts, SILENCES)
    }

    /// Whether the caller may see members, instances, subscribers, alerts and metrics.
    ///
    /// # Errors
    /// [`Denied`] if it may not.
    pub fn may_look(&self) -> Result<(), Denied> {
        self.require(AccessRequest::Look, Action::Look, None).map(drop)
    }

    /// Whether the caller may administer the node: thresholds, the integration's switch, circuit breakers.
    ///
    /// # Errors
    /// [`Denied`] if it may not.
    pub fn may_administer(&self) -> Result<(), Denied> {
        self.require(AccessRequest::Administer, Action::Administer, None)
            .map(drop)
    }

    /// Whether the caller may change endpoints, which send messages to systems outside the mesh.
    ///
    /// # Errors
    /// [`Denied`] if it may not.
    pub fn may_administer_endpoints(&self) -> Result<(), Denied> {
        let request = AccessRequest::AdministerEndpoints;
        self.require(request, Action::AdministerEndpoints, None).map(drop)
    }

    /// Opens a session, for one connection.
    ///
    /// # Errors
    /// [`LimitExceeded::Connections`] if the principal has reached its limit.
    pub fn open_session(&self) -> Result<Session, LimitExceeded> {
        self.open_session_beyond(0)
    }

    /// Opens a session for a probe or an operator. There are [`OPERATOR_SESSIONS`] beyond the limit of the principal,
    /// so that its programs cannot lock them out.
    ///
    /// # Errors
    /// [`LimitExceeded::Connections`] if these are in use, too.
    pub fn open_operator_session(&self) -> Result<Session, LimitExceeded> {
        self.open_session_beyond(OPERATOR_SESSIONS)
    }

    fn open_session_beyond(&self, reserve: u32) -> Result<Session, LimitExceeded> {
        let limits = self.limits();
        let limit = limits.connections;
        // A caller that is not served has a limit of 0, and gets none of the reserve either. Nor does a user.
        let reserve = if limit == 0 || self.user_name().is_some() {
            0
        } else {
            reserve
        };
        let account = self.0.access.account(&self.0.name, &limits);
        match account.add_connection(limit, reserve) {
            Ok(slots) => Ok(Session::new(
                self.clone(),
                account,
                slots,
                self.0.access.hold_token(&self.0.presented),
            )),
            Err(err) => Err(self.count_limit_error(err)),
        }
    }

    /// The caller's limits as they are now. A caller that is not served has no connections, subscriptions and payloads.
    pub(crate) fn limits(&self) -> Limits {
        self.0.with_rights(|rights| match rights {
            Ok(rights) => rights.limits,
            Err(_) => Limits {
                connections: 0,
                subscriptions: 0,
                payload_bytes: 0,
                ..Limits::default()
            },
        })
    }

    /// Counts a refusal because of a limit.
    pub(crate) fn count_limit_error(&self, err: LimitExceeded) -> LimitExceeded {
        self.0.access.count_refusal(err.into(), &self.0.name, None);
        err
    }

    /// Evaluates a request, and counts its refusal.
    fn require(
        &self,
        request: AccessRequest<'_>,
        action: Action,
        target: Option<(Instance, &str)>,
    ) -> Result<Coverage, Denied> {
        self.evaluate(request).ok_or_else(|| self.deny(action, target))
    }

    fn evaluate(&self, request: AccessRequest<'_>) -> Option<Coverage> {
        self.permitted(|rules| rules.evaluate(request))
    }

    /// All permission checks go through here.
    fn permitted(&self, check: impl FnOnce(&Rules) -> Option<Coverage>) -> Option<Coverage> {
        self.0.with_rights(|rights| match &rights.as_ref().ok()?.rules {
            None => Some(Coverage::All),
            Some(rules) => check(rules),
        })
    }

    fn deny(&self, action: Action, target: Option<(Instance, &str)>) -> Denied {
        self.count_denial(Denied {
            topic: target.map(|(_, topic)| topic.to_owned()),
            ..self.denial(action, target.map(|(instance, _)| instance))
        })
    }

    fn denial(&self, action: Action, instance: Option<Instance>) -> Denied {
        Denied {
            action,
            instance,
            topic: None,
            principal: self.account_name().unwrap_or_else(|| self.name().to_owned()),
        }
    }

    fn count_denial(&self, denied: Denied) -> Denied {
        let principal = denied.principal.as_str().into();
        self.0
            .access
            .count_refusal(denied.action.into(), &principal, denied.instance);
        denied
    }
}
