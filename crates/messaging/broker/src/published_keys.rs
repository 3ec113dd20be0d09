//! The idempotency keys of messages that this node has published, by which it recognizes repeated messages.
//!
//! A key counts for one topic. So programs that may not publish to it cannot take its keys, and two programs can count
//! their messages from 1.
//!
//! A flood displaces keys within a fraction of a second. But its keys are usually *numbered*, as `SERIES/17` or `SERIES/17/3`, and a key
//! whose number is above all displaced ones of its series is certainly not forgotten.

use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::num::NonZeroU64;
use std::sync::MutexGuard;
use std::time::Duration;

use bellwether_lock::Mutex;
use bellwether_message::Epoch;
use bellwether_message::user_share::USER_PREFIX;

use crate::broker::PublishError;

/// How long a key is remembered after its message was published.
pub const KEY_WINDOW: Duration = Duration::from_secs(2 * 60);
/// Number of parts that the keys are divided into. Keys with the same text before their first `/` are in the same part,
/// so a publisher that numbers a flood of messages does not displace the keys of others. Applications' users have as many parts again.
const PARTS: usize = 16;
/// Maximum number of keys in one part. When it is full, the oldest is forgotten, and its message can be published
/// again. A key takes about 100 bytes.
const PART_KEYS: usize = 16_384;
/// Maximum number of series of which one part knows the displaced numbers.
const PART_SERIES: usize = 1_024;
/// Maximum time for which a request may be on its way. Covers also that the broker's time lags behind by up to a
/// second.
const ON_THE_WAY: Duration = Duration::from_secs(1);

/// The keys of one instance. Times are measured from the start of the node.
#[derive(Debug, Default)]
pub(crate) struct PublishedKeys {
    /// Randomly keyed, so that clients cannot construct two texts with the same digest.
    hashers: [RandomState; 2],
    parts: [Mutex<Part>; 2 * PARTS],
}

/// Hash of a topic and a key.
type Digest = [u64; 2];

/// A key on its topic, as it is remembered.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Key {
    digest: Digest,
    numbered: Option<Numbered>,
}

#[derive(Debug, Clone, Copy)]
struct Numbered {
    /// Hash of the text before the numbers.
    series: NonZeroU64,
    numbers: (u32, u32),
}

/// What a part has forgotten of one series.
#[derive(Debug, Default)]
struct Displaced {
    highest: (u32, u32),
    /// Its keys of this time or later are known.
    complete_since: Duration,
}

#[derive(Debug, Default)]
pub(crate) struct Part {
    messages: HashMap<Digest, (Epoch, u64), foldhash::fast::RandomState>,
    /// Keys with the time of their message, oldest first.
    ages: VecDeque<(Key, Duration)>,
    displaced: HashMap<NonZeroU64, Displaced, foldhash::fast::RandomState>,
    /// The keys of all messages published at this time or later are known, except as `displaced` says.
    complete_since: Duration,
    /// Whether the keys of earlier epochs are known, too. False once a key was removed because the part was full.
    knows_earlier: bool,
}

impl PublishedKeys {
    pub(crate) fn key(&self, topic: &str, key: &str) -> Key {
        if let Some((prefix, number)) = split_number(key) {
            return self.keys_after(topic, prefix)(number);
        }
        let digest = self.hashers.each_ref().map(|hasher| hasher.hash_one((topic, key)));
        Key { digest, numbered: None }
    }

    /// Gives the key `PREFIX/NUMBER` for each number. Texts are hashed only once for all of them.
    pub(crate) fn keys_after(&self, topic: &str, prefix: &str) -> impl Fn(u32) -> Key + use<> {
        let [hasher, _] = &self.hashers;
        let outer = split_number(prefix);
        let series = NonZeroU64::MIN | hasher.hash_one(outer.map_or(prefix, |(series, _)| series));
        let outer = outer.map(|(_, number)| number);
        // The third field tells it from the key that is the prefix alone.
        let [first, second] = self
            .hashers
            .each_ref()
            .map(|hasher| hasher.hash_one((topic, prefix, b'/')));
        move |number| Key {
            digest: [first, second ^ u64::from(number)],
            numbered: Some(Numbered {
                series,
                numbers: outer.map_or((number, 0), |outer| (outer, number)),
            }),
        }
    }

    /// Locks the part that has this key.
    pub(crate) fn part_of(&self, key: &str) -> MutexGuard<'_, Part> {
        match key.split_once('/') {
            Some((prefix, _)) => self.part_after(prefix),
            None => self.part(key, false),
        }
    }

    /// Locks the part that has the keys which begin with `PREFIX/`.
    pub(crate) fn part_after(&self, prefix: &str) -> MutexGuard<'_, Part> {
        let series = prefix.split_once('/').map_or(prefix, |(series, _)| series);
        self.part(series, series.starts_with(USER_PREFIX))
    }

    fn part(&self, series: &str, is_of_user: bool) -> MutexGuard<'_, Part> {
        let ([hasher, _], [first, ..]) = (&self.hashers, &self.parts);
        let part = (self.parts).get(hasher.hash_one(series) as usize % PARTS + usize::from(is_of_user) * PARTS);
        part.unwrap_or(first).lock()
    }

    /// Records that the keys of earlier epochs have been added.
    pub(crate) fn set_earlier_known(&self) {
        for part in &self.parts {
            let mut part = part.lock();
            part.knows_earlier = part.complete_since.is_zero();
        }
    }
}

/// The text before the last number of a key, and that number. It must be written in the usual way: `7` and `07` are different keys.
fn split_number(key: &str) -> Option<(&str, u32)> {
    let (prefix, number) = key.rsplit_once('/')?;
    let is_usual = number == "0" || !number.starts_with(['0', '+']);
    Some((prefix, number.parse().ok().filter(|_| is_usual)?))
}

impl Part {
    /// The message that was published with this key: its epoch and seq.
    pub(crate) fn find(&mut self, key: Key, now: Duration) -> Option<(Epoch, u64)> {
        while let Some((oldest, _)) = self.ages.front().filter(|(_, at)| now > *at + KEY_WINDOW) {
            self.messages.remove(&oldest.digest);
            self.ages.pop_front();
        }
        self.messages.get(&key.digest).copied()
    }

    /// Like [`find`](Self::find), for a message that was sent first some time ago.
    pub(crate) fn find_attempt(
        &mut self,
        key: Key,
        first_sent: Option<Duration>,
        now: Duration,
    ) -> Result<Option<(Epoch, u64)>, PublishError> {
        match (self.find(key, now), first_sent) {
            (None, Some(ago)) if !self.is_complete_for(key, ago, now) => Err(PublishError::UnknownOutcome),
            (found, _) => Ok(found),
        }
    }

    /// Whether this key would be known if an attempt to publish had used it. The attempt was made `ago` before `now`.
    fn is_complete_for(&self, key: Key, ago: Duration, now: Duration) -> bool {
        let ago = ago.saturating_add(ON_THE_WAY);
        let displaced = key.numbered.and_then(|Numbered { series, numbers }| {
            self.displaced
                .get(&series)
                .filter(|displaced| numbers <= displaced.highest)
        });
        let is_known = match now.checked_sub(ago) {
            Some(attempt) => attempt >= self.complete_since && displaced.is_none_or(|it| attempt >= it.complete_since),
            None => self.knows_earlier && displaced.is_none(),
        };
        is_known && ago <= KEY_WINDOW
    }

    /// Adds the key of a message. If it is known already, the first message counts.
    pub(crate) fn add(&mut self, key: Key, message: (Epoch, u64), now: Duration) {
        if self.messages.contains_key(&key.digest) {
            return;
        }
        if self.ages.len() >= PART_KEYS
            && let Some((oldest, at)) = self.ages.pop_front()
        {
            self.displace(oldest, at + ON_THE_WAY);
        }
        self.messages.insert(key.digest, message);
        self.ages.push_back((key, now));
    }

    /// Forgets a key before its time.
    fn displace(&mut self, key: Key, complete_since: Duration) {
        self.messages.remove(&key.digest);
        let Some(Numbered { series, numbers }) = key.numbered else {
            return self.set_incomplete_before(complete_since);
        };
        if self.displaced.len() >= PART_SERIES && !self.displaced.contains_key(&series) {
            let latest = self
                .displaced
                .drain()
                .map(|(_, displaced)| displaced.complete_since)
                .max();
            self.set_incomplete_before(latest.unwrap_or_default());
        }
        let displaced = self.displaced.entry(series).or_default();
        displaced.highest = displaced.highest.max(numbers);
        displaced.complete_since = complete_since;
    }

    fn set_incomplete_before(&mut self, time: Duration) {
        self.knows_earlier = false;
        self.complete_since = self.complete_since.max(time);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn seconds(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn a_key_is_forgotten_after_its_time_or_when_its_part_is_full() {
        let keys = PublishedKeys::default();
        let digest = |n: u64| keys.key("t", &format!("series/{n}"));
        let mut part = keys.part_of("series/0");
        part.add(digest(0), (Epoch(1), 1), seconds(10));
        part.add(digest(0), (Epoch(1), 2), seconds(11));
        assert_eq!(part.find(digest(0), seconds(130)), Some((Epoch(1), 1)));
        assert_eq!(part.find(digest(0), seconds(131)), None);
        assert!(
            part.is_complete_for(digest(0), seconds(100), seconds(131)),
            "it was forgotten in time"
        );

        for n in 1..=PART_KEYS as u64 {
            part.add(digest(n), (Epoch(1), n), seconds(200));
        }
        assert!(part.is_complete_for(digest(1), seconds(50), seconds(201)));
        part.add(digest(0), (Epoch(1), 9), seconds(203));
        assert_eq!(part.find(digest(1), seconds(203)), None);
        assert!(part.find(digest(2), seconds(203)).is_some());
        assert!(!part.is_complete_for(digest(1), seconds(2), seconds(203)));
        assert!(part.is_complete_for(digest(1), seconds(1), seconds(203)));
    }

    #[test]
    fn in_a_flood_only_the_displaced_numbers_of_its_series_are_in_doubt() {
        let keys = PublishedKeys::default();
        let mut part = Part::default();
        let now = seconds(9);
        for line in 1..=40_000 {
            part.add(keys.key("t", &format!("flood/7/{line}")), (Epoch(1), line), now);
        }
        let mut repeat = |key| part.find_attempt(keys.key("t", key), Some(seconds(1)), now).ok();
        assert_eq!(repeat("flood/7/40000"), Some(Some((Epoch(1), 40_000))));
        for unpublished in ["flood/7/40001", "flood/8/1", "flood/8", "other/1", "order-17"] {
            assert_eq!(repeat(unpublished), Some(None), "{unpublished}");
        }
        for doubtful in ["flood/7/1", "flood/7/23616", "flood/6/99999"] {
            assert_eq!(repeat(doubtful), None, "{doubtful}");
        }
    }

    #[test]
    fn no_displaced_key_is_taken_for_new_however_many_series_there_are() {
        let keys = PublishedKeys::default();
        let now = seconds(9);
        for form in ["series-{}/1", "order-{}", "series/{}0000000000"] {
            let mut part = Part::default();
            let key = |n: usize| keys.key("t", &form.replace("{}", &n.to_string()));
            let count = PART_KEYS + 3 * PART_SERIES;
            (0..count).for_each(|n| part.add(key(n), (Epoch(1), 1), now));
            assert!(part.displaced.len() <= PART_SERIES);
            assert!((0..count).all(|n| !matches!(part.find_attempt(key(n), Some(seconds(1)), now), Ok(None))));
        }
    }

    #[test]
    fn no_number_of_users_displaces_the_key_of_another_client() {
        let keys = PublishedKeys::default();
        let add = |key: &str| keys.part_of(key).add(keys.key("t", key), (Epoch(1), 1), seconds(1));
        add("order-17");
        (0..20 * PART_KEYS).for_each(|n| add(&format!("user:{n}/1")));
        let has = |key| keys.part_of(key).find(keys.key("t", key), seconds(1)).is_some();
        assert!(has("order-17") && !has("user:0/1"));
    }

    #[test]
    fn what_an_earlier_epoch_published_is_only_known_if_its_keys_were_recalled() {
        let keys = PublishedKeys::default();
        let is_complete = |ago, now| {
            keys.part_of("k")
                .is_complete_for(keys.key("t", "k"), seconds(ago), seconds(now))
        };
        assert!(is_complete(4, 5) && !is_complete(5, 5));
        keys.set_earlier_known();
        assert!(is_complete(5, 5) && is_complete(119, 5));
        assert!(!is_complete(120, 500), "longer ago than any key is remembered");
    }
}
