//! A request is delivered or refused, and runs only where and when it was meant.

use std::time::Duration;

use bellwether_broker::{Broker, Withheld};
use bellwether_catalogue::spelling::canonical_topic;
use bellwether_lock::Mutex;
use bellwether_message::views::Tags;
use bellwether_message::{Envelope, Instance, RequestTerms, Topic};

use crate::internals::Internals;

/// The longest wait for the patterns of a member.
const PATTERNS_WITHIN: Duration = Duration::from_secs(2);
/// Interval at which a waiting request looks for them.
const LOOK_EVERY: Duration = Duration::from_millis(5);
/// After this long without a request that lacks patterns, the next one may meet another member's join.
const NEW_DOUBT_AFTER: Duration = Duration::from_secs(5);

/// Withholds from subscriptions the requests that do not select this host, or whose time has passed.
pub(crate) struct RequestGuard {
    pub(crate) broker: Broker,
    /// The tags of this host, which a reload may change.
    pub(crate) tags: Box<dyn Fn() -> Tags + Send + Sync>,
}

impl Withheld for RequestGuard {
    fn has(&self, message: &Envelope) -> bool {
        let Some(headers) = message.request_headers() else {
            return false;
        };
        let is_meant = |terms: RequestTerms| {
            let is_in_time = |limit| self.broker.least_age(message) <= limit;
            terms.is_for(&self.broker.source().node, &self.tags) && terms.time_limit.is_none_or(is_in_time)
        };
        let is_withheld = !RequestTerms::read(headers).is_ok_and(is_meant);
        if is_withheld {
            self.broker.counters(message.instance()).withheld_requests.add(1);
        }
        is_withheld
    }
}

impl std::fmt::Debug for RequestGuard {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RequestGuard").finish_non_exhaustive()
    }
}

/// A time in which requests find no responder while the patterns of a member are unknown. They share one wait: a member that stays
/// unreachable would otherwise hold up each of them, and with it all later messages of its client.
#[derive(Debug, Default)]
pub(crate) struct Doubt(Mutex<Option<Span>>);

#[derive(Debug, Clone, Copy)]
struct Span {
    first: Duration,
    last: Duration,
}

impl Doubt {
    /// Whether a request that is in doubt now waits.
    fn may_wait(&self, now: Duration) -> bool {
        let mut span = self.0.lock();
        let lasting = span.filter(|span| now < span.last + NEW_DOUBT_AFTER);
        let first = lasting.map_or(now, |span| span.first);
        *span = Some(Span { first, last: now });
        now < first + PATTERNS_WITHIN
    }

    fn end(&self) {
        *self.0.lock() = None;
    }
}

impl Internals<'_> {
    /// Whether a subscription of the mesh is known to match the topic of a request.
    pub fn has_responder(self, instance: Instance, topic: &Topic) -> bool {
        let topic = canonical_topic(instance, topic);
        self.node.broker().is_wanted(instance, topic.as_str())
            || (self.node.mesh()).is_some_and(|mesh| mesh.is_known_to_want(instance, topic.as_str()))
    }

    /// Whether a request should [wait](Self::wait_for_responder): it has no responder, but a member whose patterns are about to arrive
    /// may have one. A queue group chooses its member when the request is published, so it would never get there.
    pub fn expects_responder(self, instance: Instance, topic: &Topic) -> bool {
        let Some(mesh) = self.node.mesh().filter(|_| !self.has_responder(instance, topic)) else {
            return false;
        };
        let doubt = &self.node.messaging().doubt;
        if mesh.knows_all_patterns() {
            doubt.end();
            return false;
        }
        doubt.may_wait(self.node.uptime())
    }

    /// Waits while a responder is [expected](Self::expects_responder), at most 2 s. Cancel safe.
    pub async fn wait_for_responder(self, instance: Instance, topic: &Topic) {
        let mut waited = Duration::ZERO;
        while waited < PATTERNS_WITHIN && self.expects_responder(instance, topic) {
            tokio::time::sleep(LOOK_EVERY).await;
            waited += LOOK_EVERY;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_share_one_wait_for_a_member_that_stays_unknown() {
        let doubt = Doubt::default();
        let waits = |seconds| doubt.may_wait(Duration::from_secs(seconds));
        assert_eq!([10, 11, 12, 16, 20].map(waits), [true, true, false, false, false]);
        assert!(waits(25), "after a pause");
        assert!(!waits(28));
        doubt.end();
        assert!(waits(29), "after all were known");
    }
}
