//! When the messages of a stream are too old, and what its readers are told then.

use std::time::Duration;

use bellwether_message::bucket::{BUCKET_OPERATION, sets_value};
use bellwether_message::{DEFAULT_EVENT, Draft, EXPIRES_AT, Envelope, Timestamp, Topic};

use crate::rules::bucket::Bucket;
use crate::rules::earlier_clocks::EarlierClocks;
use crate::rules::name::StreamName;
use crate::rules::protections::Protections;
use crate::rules::settings::StreamSettings;

/// Header of a marker, as a NATS server writes it.
const REASON: &str = "Nats-Marker-Reason";
/// How long a bucket whose keys have ages of their own keeps a marker, for watchers that are away.
const MARKER_STAYS: Duration = Duration::from_secs(60 * 60);
/// A step of the wall clock up to this size counts at once.
const SMALL_STEP: Duration = Duration::from_secs(1);
/// Longest time for which a larger step forward is doubted.
const MAX_DOUBT: Duration = Duration::from_secs(60 * 60);

/// The limits of age of a stream. A sealed stream has none.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Ages {
    /// The limit for all messages.
    pub max_age: Option<Duration>,
    /// Whether a message also ends at the time in its header `expires-at`.
    pub has_own: bool,
    /// Whether the stream is a bucket: a key whose newest value is too old has none.
    pub is_bucket: bool,
    /// The marker for a topic that has become empty by `max_age`.
    pub marker_by_max_age: Option<Marker>,
    /// The marker for a message that has reached its own age.
    pub marker_by_own_age: Option<Marker>,
    /// The clocks by which the messages of earlier homes reach their own age.
    pub clocks: EarlierClocks,
}

/// A message by which a stream says that a topic has become empty by age.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Marker {
    /// As a JetStream client has asked for it. It stays for this many seconds.
    Asked(u64),
    /// The removal of a key, which all clients of buckets understand. Without a time of its own, `max_age` removes it.
    OfKey(Option<Duration>),
}

impl Ages {
    /// The limits in these settings.
    pub fn of(name: &StreamName, settings: &StreamSettings, protections: &Protections, clocks: EarlierClocks) -> Self {
        if protections.is_sealed {
            return Self::default();
        }
        let (has_own, is_bucket) = (settings.additions.removes_expired, Bucket::of(name, settings).is_some());
        let asked = settings.additions.marker_seconds.map(Marker::Asked);
        let of_key = is_bucket.then_some(Marker::OfKey(has_own.then_some(MARKER_STAYS)));
        Self {
            max_age: settings.max_age,
            has_own,
            is_bucket,
            // A NATS program that has configured its bucket without markers would mistake a marker for an entry. So a
            // bucket with a NATS configuration (`extra`) gets this marker only if it has asked for markers.
            marker_by_max_age: asked.or(of_key.filter(|_| settings.extra.is_none())),
            marker_by_own_age: asked.or(of_key),
            clocks,
        }
    }

    /// Whether messages are removed for their age.
    pub fn has_limit(&self) -> bool {
        self.max_age.is_some() || self.has_own
    }

    /// Whether a key has no value although this is its newest message: it is too old, and not removed yet.
    pub fn hides(&self, message: &Envelope, now: Timestamp) -> bool {
        self.is_bucket && (self.exceeds_max_age(message, now) || self.has_expired(message, now))
    }

    /// The marker for a value that is [hidden](Self::hides), if the bucket has one.
    pub fn marker_for(&self, message: &Envelope, now: Timestamp) -> Option<Marker> {
        let marker = match self.has_expired(message, now) {
            true => self.marker_by_own_age,
            false => self.marker_by_max_age,
        };
        marker.filter(|_| sets_value(message.head().headers()))
    }

    fn exceeds_max_age(&self, message: &Envelope, now: Timestamp) -> bool {
        self.max_age.is_some_and(|age| now.since(message.timestamp()) >= age)
    }

    fn has_expired(&self, message: &Envelope, now: Timestamp) -> bool {
        self.has_own && self.own_end(message).is_some_and(|end| end <= now)
    }

    /// When a message reaches its own age, by the clock of the present home.
    pub fn own_end(&self, message: &Envelope) -> Option<Timestamp> {
        let end = message.head().headers().expires_at()?;
        Some(self.clocks.by_own_clock(message.seq(), end))
    }
}

impl Marker {
    /// The marker for a topic.
    pub fn draft(self, topic: Topic, now: Timestamp) -> Draft {
        let (header, stays) = match self {
            Self::Asked(seconds) => (("Nats-TTL", format!("{seconds}s")), Some(Duration::from_secs(seconds))),
            Self::OfKey(stays) => ((BUCKET_OPERATION, "DEL".to_owned()), stays),
        };
        let end = stays.map(|stays| (EXPIRES_AT, now.after(stays).to_string()));
        let mut draft = Draft::new(topic, DEFAULT_EVENT);
        for (name, value) in [(REASON, "MaxAge".to_owned()), header].into_iter().chain(end) {
            // Cannot fail: these headers are short and valid.
            let _ = draft.headers.push(name, &value);
        }
        draft
    }

    /// Whether a message is a marker.
    pub fn is_one(message: &Envelope) -> bool {
        message.has_headers() && message.head().headers().get(REASON).is_some()
    }

    /// Whether a message is a marker [of a key](Self::OfKey).
    pub fn is_of_key(message: &Envelope) -> bool {
        Self::is_one(message) && message.head().headers().get(BUCKET_OPERATION).is_some()
    }
}

/// Notices when the wall clock is set forward. Then it may be wrong, and must not remove everything at once.
#[derive(Debug, Default)]
pub struct SteadyClock {
    /// Uptime and wall clock at the last call.
    last: Option<(Duration, Timestamp)>,
    /// Uptime at the first call, or at the last step forward.
    since: Duration,
}

impl SteadyClock {
    /// Whether the wall clock has run evenly for an eighth of `age`, or for an hour if that is less.
    pub fn is_steady(&mut self, uptime: Duration, now: Timestamp, age: Duration) -> bool {
        let before = self.last.replace((uptime, now));
        if before.is_none_or(|(then, shown)| now.since(shown) > uptime.saturating_sub(then) + SMALL_STEP) {
            self.since = uptime;
        }
        uptime.saturating_sub(self.since) >= Self::doubt_for(age)
    }

    /// How long a step forward is doubted before messages of this age are removed.
    pub(crate) fn doubt_for(age: Duration) -> Duration {
        MAX_DOUBT.min(age / 8)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clock_is_doubted_after_the_start_and_after_a_step_forward() {
        let mut clock = SteadyClock::default();
        let mut is_steady = |uptime, wall: i64| {
            let now = Timestamp::from_millis(wall * 1_000);
            clock.is_steady(Duration::from_secs(uptime), now, Duration::from_secs(80))
        };
        assert!(!is_steady(0, 1_000) && !is_steady(9, 1_009));
        assert!(is_steady(10, 1_010) && is_steady(500, 1_501));
        assert!(is_steady(501, 900), "a step back removes nothing");
        assert!(!is_steady(502, 1_502) && !is_steady(511, 1_511));
        assert!(is_steady(512, 1_512));
    }

    #[test]
    fn a_bucket_has_markers_unless_a_nats_client_has_configured_it_without() {
        let bucket = Bucket::new("locks").unwrap();
        let mut settings = bucket.settings(1).unwrap();
        settings.max_age = Some(Duration::from_secs(5));
        let ages = |settings: &StreamSettings| {
            Ages::of(
                bucket.stream(),
                settings,
                &Protections::of(settings),
                EarlierClocks::default(),
            )
        };
        assert_eq!(ages(&settings).marker_by_max_age, Some(Marker::OfKey(None)));
        (settings.extra, settings.additions.removes_expired) = (Some("{}".into()), true);
        assert_eq!(ages(&settings).marker_by_max_age, None);
        assert_eq!(
            ages(&settings).marker_by_own_age,
            Some(Marker::OfKey(Some(MARKER_STAYS)))
        );
        settings.additions.marker_seconds = Some(3);
        assert_eq!(ages(&settings).marker_by_max_age, Some(Marker::Asked(3)));
        settings.extra = Some(r#"{"sealed":true}"#.into());
        assert!(!ages(&settings).has_limit());
    }
}
