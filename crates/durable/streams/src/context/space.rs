//! The space on the disk that streams leave to others, and some that they keep for the day when others have taken all.
//!
//! Appends are refused while less than the *reserve* is free. So a stream never takes the last space from `audit` and
//! `alerts`, and its files can always be rewritten. If something else fills the disk, the *spare* file is deleted: purges,
//! expiry and finished jobs have to write a little before they free anything.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bellwether_lock::Mutex;
use bellwether_store::{Disk, DiskSpace};

use super::random;

/// While this many bytes may be appended, the disk is asked at most once in this time. No disk writes as much in that time.
const PLENTY: (u64, Duration) = (4 * DiskSpace::MAX_RESERVE, Duration::from_millis(50));
/// Name of the spare file, in the folder of the streams.
const SPARE: &str = "spare";
/// Name of the file that tests whether the disk takes writes. It is deleted at once.
const PROBE: &str = "probe";
/// Smallest size of the spare file in bytes, and the size of its steps. With less free space, the disk counts as full.
const SPARE_STEP: u64 = 256 * 1024;
/// The spare file grows to a sixteenth of the streams, up to the size of one of their files.
const MAX_SPARE: u64 = 32 * 1024 * 1024;

/// The disk with the streams of a node. Methods that ask the disk may block.
#[derive(Debug)]
pub(crate) struct Space {
    disk: Arc<dyn Disk>,
    folder: PathBuf,
    /// What the disk had at the last look.
    known: Mutex<Option<DiskSpace>>,
    /// The node's uptime when the disk was last asked for [room](Self::room).
    asked_at: Mutex<Duration>,
    /// Size of the spare file in bytes. `None` before the first look.
    spare: Mutex<Option<u64>>,
    is_short: AtomicBool,
    /// Size in bytes of the last append that was refused.
    refused: AtomicU64,
}

/// Bytes that can be written without taking the reserve, or half of it.
fn room_in(space: DiskSpace, takes_half: bool) -> u64 {
    space.free.saturating_sub(space.reserve() >> u8::from(takes_half))
}

impl Space {
    pub(super) fn new(disk: Arc<dyn Disk>, folder: PathBuf) -> Self {
        Self {
            disk,
            folder,
            known: Mutex::default(),
            asked_at: Mutex::default(),
            spare: Mutex::default(),
            is_short: AtomicBool::new(false),
            refused: AtomicU64::new(0),
        }
    }

    /// Asks the disk.
    fn look(&self) -> Option<DiskSpace> {
        let space = self.disk.space(&self.folder);
        *self.known.lock() = space;
        let is_short = space.is_some_and(|space| room_in(space, false) < space.reserve());
        self.is_short.store(is_short, Ordering::Relaxed);
        space
    }

    /// How many bytes may be appended, and how many by appends that remove a value or by a copy. Asks the disk, unless it has
    /// just had [plenty](PLENTY). `now` is the node's uptime.
    pub(crate) fn room(&self, now: Duration) -> (u64, u64) {
        let room = |space| (room_in(space, false), room_in(space, true));
        let ((plenty, lasts), known) = (PLENTY, self.known.lock().map(room));
        let is_recent = now < *self.asked_at.lock() + lasts;
        known
            .filter(|(bytes, _)| is_recent && *bytes >= plenty)
            .unwrap_or_else(|| {
                *self.asked_at.lock() = now;
                self.look().map_or((u64::MAX, u64::MAX), room)
            })
    }

    /// Bytes that could be appended at the last look. 0 while the last append that was refused would not fit.
    pub(super) fn known_room(&self) -> u64 {
        let room = self.known.lock().map_or(u64::MAX, |space| room_in(space, false));
        match room > self.refused.load(Ordering::Relaxed) {
            true => room,
            false => 0,
        }
    }

    /// Whether the disk was ever asked. A node that has had no stream does not ask it.
    pub(super) fn is_in_use(&self) -> bool {
        self.known.lock().is_some()
    }

    /// Asks the disk for its free space.
    pub(super) fn refresh(&self) {
        self.look();
    }

    /// Asks the disk for its free space, and writes to it.
    pub(super) fn probe(&self) {
        let path = self.folder.join(PROBE);
        // The health of the disk notes the errors.
        if let Ok(file) = self
            .disk
            .create_folder(&self.folder)
            .and_then(|()| self.disk.create(&path))
        {
            let _ = file.write_at(&[1], 0);
            let _ = self.disk.remove(&path);
        }
        self.refresh();
    }

    /// Whether copies had used up most of their half of the reserve at the last look. The rest may be too small for a batch.
    pub(super) fn refuses_copies(&self) -> bool {
        self.known
            .lock()
            .is_some_and(|space| room_in(space, true) < space.reserve() / 4)
    }

    /// Notes that an append of this size was refused, because there was less room.
    pub(crate) fn on_refused(&self, bytes: u64) {
        self.refused.store(bytes, Ordering::Relaxed);
    }

    /// Whether less than twice the reserve was free at the last look.
    pub(crate) fn is_short(&self) -> bool {
        self.is_short.load(Ordering::Relaxed)
    }

    /// Deletes the spare file if the disk is nearly full. Returns whether it [is short](Self::is_short).
    pub(crate) fn make_room(&self) -> bool {
        if self.look().is_some_and(|space| room_in(space, true) == 0) {
            self.give_up_spare();
        }
        self.is_short()
    }

    /// Deletes the spare file if a write has failed for a full disk. Returns whether to write again.
    pub(crate) fn make_room_after(&self, err: &io::Error) -> bool {
        matches!(err.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) && self.give_up_spare()
    }

    /// Deletes the spare file. Returns whether there was one.
    fn give_up_spare(&self) -> bool {
        let mut spare = self.spare.lock();
        spare.replace(0) != Some(0) && self.disk.remove(&self.folder.join(SPARE)).is_ok()
    }

    /// Gives the spare file its size for streams with this number of bytes, or deletes it if the disk is full.
    pub(crate) fn keep_spare(&self, stream_bytes: u64) -> io::Result<()> {
        let Some(space) = self.look() else { return Ok(()) };
        if space.free < SPARE_STEP {
            self.give_up_spare();
            return Ok(());
        }
        let wanted = (stream_bytes / 16).next_power_of_two().clamp(SPARE_STEP, MAX_SPARE);
        let (wanted, mut spare) = (wanted.min(space.capacity / 16), self.spare.lock());
        let listed = || {
            let mut files = self.disk.list(&self.folder)?.into_iter();
            io::Result::Ok(files.find(|(name, _)| name == SPARE).map_or(0, |(_, bytes)| bytes))
        };
        let has = spare.map_or_else(listed, Ok)?;
        *spare = Some(has);
        if (wanted..=4 * wanted).contains(&has) || room_in(space, false) < wanted {
            return Ok(());
        }
        *spare = Some(wanted);
        let file = self.disk.create(&self.folder.join(SPARE))?;
        // Not zeros, which some file systems store in no space.
        let mut state = random(wanted) | 1;
        let mut next = || {
            state = state.wrapping_mul(0x2545_f491_4f6c_dd1d).wrapping_add(1);
            state.to_be_bytes()
        };
        let piece: Vec<u8> = (0..SPARE_STEP / 8).flat_map(|_| next()).collect();
        (0..wanted.div_ceil(SPARE_STEP)).try_for_each(|nth| file.write_at(&piece, nth * SPARE_STEP))
    }
}

#[cfg(test)]
mod tests {
    use bellwether_store::recorded_disk::RecordedDisk;

    use super::*;

    #[test]
    fn the_disk_is_asked_for_each_write_unless_it_has_just_had_plenty() {
        let (disk, (plenty, lasts)) = (RecordedDisk::default(), PLENTY);
        let space = Space::new(Arc::new(disk.clone()), PathBuf::new());
        let room_with = |room: u64, now| {
            disk.show_capacity((room + DiskSpace::MAX_RESERVE) as usize);
            space.room(now).0
        };
        assert_eq!(room_with(3 * plenty, lasts), 3 * plenty);
        assert_eq!(room_with(2 * plenty, lasts + lasts / 2), 3 * plenty);
        assert_eq!(room_with(2 * plenty, 2 * lasts), 2 * plenty);
        assert!(room_with(plenty / 2, 3 * lasts) < plenty);
        assert!(room_with(0, 3 * lasts) < DiskSpace::MAX_RESERVE);
    }
}
