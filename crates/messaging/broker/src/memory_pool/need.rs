//! How far a message may overdraw a pool. The less of it is likely to stay there, the further.
//!
//! | message | waits from this use of the pool on |
//! | --- | --- |
//! | above 256 KiB | its size |
//! | up to 256 KiB, for a client that has shown to be slow | a quarter more |
//! | up to 256 KiB for any other client, or larger for one that has taken as much promptly | the end of the *reserve* |
//!
//! The reserve ends between one and a half and twice the size of the pool: for each message at a point of its own. So a crowd
//! leaves room for all that is smaller, and for clients that have taken more. It also leaves room for readers of another
//! [kind](ReaderKind), and for those that come apart from it.

use std::time::Duration;

use bellwether_message::user_share::for_users;

/// A message or an answer up to this size is small: a mobile line takes it within a second.
#[doc(hidden)]
pub const SMALL_BYTES: usize = 16 * 1024;
/// A message above this size is large.
pub(super) const LARGE_BYTES: usize = 256 * 1024;
/// An overdraft is counted in these parts of the pool. A message gets one less for each [`SMALL_BYTES`] that it may leave there.
const PARTS: usize = 2 * LARGE_BYTES / SMALL_BYTES;
/// The overdraft of slow clients, and the least overdraft in the reserve.
const SLOW_PARTS: usize = PARTS / 4;
const RESERVE_PARTS: usize = PARTS / 2;
/// Large messages get this much of a pool, however many others pass them.
const LEAST_LARGE_PARTS: usize = PARTS / 8;
/// The largest overdraft with which a reader passes a crowd. It leaves room for messages up to twice [`SMALL_BYTES`].
const MOST_PASSING_PARTS: usize = PARTS - 3;
/// The overdraft of a [scan](ReaderKind::Scan). A crowd of scans holds its memory for long, so readers must be able to pass it.
const SCAN_PARTS: usize = MOST_PASSING_PARTS - 2;
/// A replay learns the size of a message only by reading it. So replays leave this much of the reserve, and at most a quarter of a
/// small pool, for what the last of them has read.
const REPLAY_HEADROOM_BYTES: usize = 1024 * 1024;
/// A client is slow if it needs longer than this for a message. Until the node has waited as long for it, it has shown nothing.
const PROMPT_WITHIN: Duration = Duration::from_secs(1);
/// Beyond this much waiting, all that a client has shown counts half. So its pace follows a change of its line.
const REMEMBERED_WAIT: Duration = Duration::from_secs(8);

/// What a client has shown of its speed.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, Default)]
pub struct Pace {
    taken_bytes: u64,
    waited: Duration,
}

impl Pace {
    /// Notes that the client has taken these bytes.
    #[inline]
    pub fn on_taken(&mut self, bytes: usize) {
        self.taken_bytes += bytes as u64;
    }

    /// Notes that the client has kept the node waiting.
    pub fn on_waited(&mut self, time: Duration) {
        self.waited += time;
        while self.waited > REMEMBERED_WAIT {
            self.waited /= 2;
            self.taken_bytes /= 2;
        }
    }

    fn is_slow_for(self, bytes: usize) -> bool {
        let has_shown = self.waited >= PROMPT_WITHIN;
        let bytes_in_time = self.taken_bytes as f64 * PROMPT_WITHIN.div_duration_f64(self.waited);
        bytes > SMALL_BYTES && has_shown && bytes as f64 > bytes_in_time
    }

    /// The bytes of a message that are likely to stay in the pool: all for a new client, half if it has taken as much before, and
    /// so on. For such a client, no message counts as large.
    fn likely_left(self, bytes: usize) -> usize {
        let doubt = bytes as f64 / (bytes as u64 + self.taken_bytes).max(1) as f64;
        (bytes.min(2 * LARGE_BYTES) as f64 * doubt) as usize
    }
}

/// How a client reads. The clients of a crowd all do the same, such as the pages of one application after a restart.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReaderKind {
    /// It gets live messages.
    Subscriber,
    /// It gets jobs.
    Worker,
    /// It has asked for one answer, such as a value.
    Request,
    /// It reads a stream.
    Follower,
    /// It gets earlier messages of a subscription.
    Replay,
    /// It is a replay that looks for its next messages. That takes as long as the node needs to read them, whatever the client does.
    Scan,
}

/// What memory is asked for.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Need {
    /// In [`PARTS`].
    overdraft: usize,
    is_large: bool,
    /// It is for an application's user, who leaves an eighth to other clients.
    is_user: bool,
    /// Set only in the reserve. Elsewhere, all kinds wait in one order.
    kind: Option<ReaderKind>,
    is_replay: bool,
    /// Its reader has not come within a crowd of its kind.
    is_apart: bool,
}

impl Need {
    /// It stays within the size of the pool.
    pub const STRICT: Self = Self {
        overdraft: 0,
        is_large: false,
        is_user: false,
        kind: None,
        is_replay: false,
        is_apart: false,
    };
    /// A message of any size, for a backend that may be slow.
    pub const LARGE: Self = Self {
        is_large: true,
        ..Self::STRICT
    };
    /// A read, which is held at the pace of the node, or a short answer.
    pub const READ: Self = Self {
        overdraft: PARTS,
        ..Self::STRICT
    };

    /// A message of this size, for a client with this pace.
    pub fn of(bytes: usize, is_user: bool, pace: Pace) -> Self {
        let is_large = bytes > LARGE_BYTES;
        let left = pace.likely_left(bytes);
        let overdraft = match (pace.is_slow_for(bytes), is_large) {
            (false, _) if left <= LARGE_BYTES => PARTS - left.div_ceil(SMALL_BYTES),
            (_, false) => SLOW_PARTS,
            (_, true) => 0,
        };
        Self {
            overdraft,
            is_large,
            is_user,
            ..Self::STRICT
        }
    }

    /// This need, for a reader of this kind.
    #[must_use]
    pub fn by(self, kind: ReaderKind) -> Self {
        if kind == ReaderKind::Scan {
            return Self {
                overdraft: self.overdraft.min(SCAN_PARTS),
                is_replay: true,
                kind: Some(kind),
                ..self
            };
        }
        Self {
            // Further down, nothing comes near the end of the reserve, and replays wait in one order with all others.
            is_replay: kind == ReaderKind::Replay && self.overdraft > RESERVE_PARTS,
            kind: self.serves_newest_first().then_some(kind),
            ..self
        }
    }

    /// This need, for a reader that has not come within a crowd of its kind.
    pub(super) fn apart(self) -> Self {
        Self { is_apart: true, ..self }
    }

    /// This need while a crowd waits. Only its kind and the time of its arrival tell a new client from a crowd of new sleepers with
    /// messages of its size. So it goes one part beyond the crowd's overdraft if it has come apart. If the crowd is of another kind, it
    /// goes two parts, since a few more sleepers may take the first. A scan passes even a crowd with small messages, since its own may be smaller.
    pub(super) fn beside(self, crowd: Self) -> Self {
        let further = match self.kind.zip(crowd.kind) {
            Some((own, other)) if own != other => 2,
            Some(_) if self.is_apart => 1,
            _ => return self,
        };
        let most = if self.is_scan() { PARTS } else { MOST_PASSING_PARTS };
        let passing = (crowd.overdraft + further).min(most);
        let overdraft = self.overdraft.max(passing);
        Self { overdraft, ..self }
    }

    /// Whether a pool of this size has room. `used_by_large` is the part of `used` that large messages hold.
    pub(super) fn fits(self, size: usize, used: usize, used_by_large: usize) -> bool {
        // Prompt clients may all become slow at once. Their large messages then leave the reserve to others.
        if self.is_large && used_by_large >= size + parts_of(size, SLOW_PARTS) {
            return false;
        }
        let is_crowded_out = self.is_large && used_by_large < parts_of(size, LEAST_LARGE_PARTS);
        let least = if is_crowded_out { RESERVE_PARTS } else { 0 };
        let headroom = if self.is_replay {
            REPLAY_HEADROOM_BYTES.min(size / 4)
        } else {
            0
        };
        used < self.ceiling(size, self.overdraft.max(least)).min(2 * size - headroom)
    }

    /// Among the waiters that fit, the highest rank is served first.
    pub fn rank(self) -> usize {
        self.ceiling(PARTS * PARTS, self.overdraft)
    }

    /// Whether the last to ask is served first. A client that falls asleep in the reserve holds its place for seconds, so a crowd of
    /// them would keep each later client waiting for minutes. Small messages, reads and scans wait for no client, and go in order.
    pub(super) fn serves_newest_first(self) -> bool {
        (RESERVE_PARTS..PARTS - 1).contains(&self.overdraft) && !self.is_scan()
    }

    fn is_scan(self) -> bool {
        self.kind == Some(ReaderKind::Scan)
    }

    fn ceiling(self, size: usize, overdraft: usize) -> usize {
        let ceiling = size + parts_of(size, overdraft);
        if self.is_user { for_users(ceiling) } else { ceiling }
    }
}

fn parts_of(size: usize, parts: usize) -> usize {
    (size as u128 * parts as u128 / PARTS as u128) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    const POOL: usize = 25 << 20;

    fn pace(bytes: usize, seconds: u64) -> Pace {
        let mut pace = Pace::default();
        pace.on_taken(bytes);
        pace.on_waited(Duration::from_secs(seconds));
        pace
    }

    /// Whether a message fits once a crowd has taken all that it gets.
    fn passes((bytes, pace): (usize, Pace), (of_crowd, pace_of_crowd): (usize, Pace)) -> bool {
        let large_part = |used| if of_crowd > LARGE_BYTES { used } else { 0 };
        let mut used = 0;
        while Need::of(of_crowd, false, pace_of_crowd).fits(POOL, used, large_part(used)) {
            used += of_crowd;
        }
        assert!(used < 2 * POOL + of_crowd);
        Need::of(bytes, false, pace).fits(POOL, used, large_part(used))
    }

    #[test]
    fn no_message_up_to_256_kib_waits_behind_slow_readers() {
        let new = Pace::default();
        let slow = pace(100_000, 5);
        let once_prompt = pace(1 << 30, 0);
        for bytes in [1, SMALL_BYTES, 20_000, 200_000, LARGE_BYTES] {
            for crowd in [(900_000, new), (900_000, slow), (900_000, once_prompt), (30_000, slow)] {
                assert!(passes((bytes, new), crowd), "{bytes} behind {crowd:?}");
            }
            assert!(passes((bytes, slow), (900_000, slow)), "{bytes}");
        }
        assert!(!passes((LARGE_BYTES + 1, new), (900_000, slow)));
    }

    #[test]
    fn new_clients_leave_room_for_smaller_messages_and_for_clients_that_have_taken_something() {
        let sleepers = (200_000, Pace::default());
        assert!(!passes(sleepers, sleepers));
        assert!(passes((180_000, Pace::default()), sleepers));
        assert!(passes((200_000, pace(32 * 1024, 0)), sleepers));
        assert!(passes((900_000, pace(2_000_000, 0)), sleepers));
    }

    #[test]
    fn slow_readers_of_smaller_messages_do_not_crowd_out_large_ones() {
        let slow = pace(100_000, 5);
        assert!(passes((900_000, slow), (200_000, slow)));
        assert!(!Need::STRICT.fits(POOL, POOL, 0));
    }

    #[test]
    fn replays_leave_room_for_what_the_last_of_them_reads() {
        let almost_full = 2 * POOL - REPLAY_HEADROOM_BYTES;
        assert!(Need::READ.fits(POOL, almost_full, 0));
        assert!(!Need::READ.by(ReaderKind::Replay).fits(POOL, almost_full, 0));
        assert!(Need::READ.by(ReaderKind::Replay).fits(POOL, almost_full - 1, 0));
    }

    #[test]
    fn a_pace_follows_a_change_of_the_line() {
        let mut pace = pace(1 << 30, 0);
        for _ in 0..60 {
            pace.on_taken(20_000);
            pace.on_waited(Duration::from_secs(1));
        }
        assert!(pace.is_slow_for(200_000) && !pace.is_slow_for(SMALL_BYTES));
        pace.on_taken(8 * 200_000);
        assert!(!pace.is_slow_for(200_000));
    }
}
