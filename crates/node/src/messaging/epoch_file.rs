//! The file that makes a node's epoch rise at every start, even when the clock was set back, and the list of its epochs.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use bellwether_message::{Epoch, WallClock};
use bellwether_store::replace_file;
use bellwether_store::states::{EPOCH, EPOCHS, read_epoch};

/// Maximum number of epochs in the list. When full, the oldest is forgotten: a subscriber that has missed it is not told.
const MAX_LISTED: usize = 256;

/// Takes and stores the epoch of this start: the last one plus 1, or the time in milliseconds if that is higher.
///
/// # Errors
/// [`EpochError`]. The caller may continue with [`from_clock`], and should log that.
pub(crate) fn next(directory: &Path, clock: WallClock) -> Result<Epoch, EpochError> {
    replace(directory, |last| from_clock(clock).0.max(last.saturating_add(1)))
}

/// Stores `newer`, an epoch of this node that a peer knows, so that the next start takes a higher one.
pub(crate) fn raise(directory: &Path, newer: Epoch) -> Result<(), EpochError> {
    replace(directory, |last| newer.0.max(last)).map(drop)
}

/// Stores the result of `choose` for the stored epoch, or for 0.
fn replace(directory: &Path, choose: impl FnOnce(u64) -> u64) -> Result<Epoch, EpochError> {
    let path = directory.join(EPOCH);
    let fail = |action| {
        move |source| EpochError {
            action,
            path: directory.join(EPOCH),
            source,
        }
    };
    fs::create_dir_all(directory).map_err(fail("create the directory of"))?;
    let last: u64 = match fs::read(&path) {
        Ok(text) => read_epoch(&text).map_or_else(
            || {
                let found = String::from_utf8_lossy(&text);
                tracing::warn!(path = %path.display(), ?found, "the epoch file is damaged: taking the epoch from the clock");
                0
            },
            |epoch| epoch.0,
        ),
        Err(err) if err.kind() == io::ErrorKind::NotFound => 0,
        Err(err) => return Err(fail("read")(err)),
    };
    let epoch = choose(last);
    replace_file(&path, format!("{epoch}\n").as_bytes()).map_err(fail("write"))?;
    Ok(Epoch(epoch))
}

/// The epochs of the earlier starts, the oldest first. Call it before this start takes its epoch. Damaged lines are left out.
pub(crate) fn earlier(directory: &Path) -> Vec<Epoch> {
    // The last epoch is missing in the list if an earlier release has taken it.
    let files = [EPOCHS, EPOCH].map(|name| fs::read(directory.join(name)).unwrap_or_default());
    let lines = files.iter().flat_map(|text| text.split(|byte| *byte == b'\n'));
    let epochs: BTreeSet<Epoch> = lines.filter_map(read_epoch).collect();
    epochs.into_iter().collect()
}

/// Stores the list of the `earlier` epochs and the `present` one. Returns the earlier epochs that it has.
pub(crate) fn remember(directory: &Path, mut earlier: Vec<Epoch>, present: Epoch) -> Vec<Epoch> {
    earlier.retain(|epoch| *epoch < present);
    earlier.drain(..earlier.len().saturating_sub(MAX_LISTED - 1));
    // The file of the last epoch has the present one.
    if !earlier.is_empty() {
        let lines: Vec<String> = earlier.iter().chain([&present]).map(Epoch::to_string).collect();
        let path = directory.join(EPOCHS);
        if let Err(err) = replace_file(&path, (lines.join("\n") + "\n").as_bytes()) {
            tracing::warn!(path = %path.display(), %err, "cannot store the list of epochs: subscribers may not be told of one that they have missed");
        }
    }
    earlier
}

/// The epoch by the clock alone: milliseconds since 1970, at least 1.
pub(crate) fn from_clock(clock: WallClock) -> Epoch {
    Epoch(u64::try_from(clock().as_millis()).unwrap_or(1).max(1))
}

/// The epoch file could not be read or written.
#[derive(Debug, thiserror::Error)]
#[error("cannot {action} {path}")]
pub(crate) struct EpochError {
    action: &'static str,
    path: PathBuf,
    source: io::Error,
}

#[cfg(test)]
mod tests {
    use bellwether_message::Timestamp;

    use super::*;

    const CLOCK: WallClock = || Timestamp::from_millis(1_800_000_000_000);

    #[test]
    fn epochs_rise_even_when_the_clock_was_set_back() {
        let directory = tempfile::tempdir().unwrap();
        let data = directory.path().join("new/state");
        assert_eq!(next(&data, CLOCK).unwrap(), Epoch(1_800_000_000_000));
        let set_back = || Timestamp::from_millis(-5);
        assert_eq!(next(&data, set_back).unwrap(), Epoch(1_800_000_000_001));
        fs::write(data.join(EPOCH), "99999999999999\n").unwrap();
        assert_eq!(next(&data, CLOCK).unwrap(), Epoch(100_000_000_000_000));
        assert_eq!(next(&data, CLOCK).unwrap(), Epoch(100_000_000_000_001));
    }

    #[test]
    fn an_epoch_after_a_raise_is_higher() {
        let directory = tempfile::tempdir().unwrap();
        for newer in [99_999_999_999_999, 7, 99_999_999_999_999] {
            raise(directory.path(), Epoch(newer)).unwrap();
        }
        assert_eq!(next(directory.path(), CLOCK).unwrap(), Epoch(100_000_000_000_000));
    }

    /// Returns the earlier epochs, counted from the first.
    fn start(directory: &Path) -> Vec<u64> {
        let earlier = earlier(directory);
        let earlier = remember(directory, earlier, next(directory, CLOCK).unwrap());
        earlier.iter().map(|epoch| epoch.0 - 1_800_000_000_000).collect()
    }

    #[test]
    fn a_start_knows_the_latest_epochs_before_it() {
        let directory = tempfile::tempdir().unwrap();
        let directory = directory.path();
        assert_eq!([start(directory), start(directory)], [vec![], vec![0]]);
        // An earlier release does not write the list.
        next(directory, CLOCK).unwrap();
        assert_eq!(start(directory), [0, 1, 2]);
        let lines = (0..300).map(|nth| format!("{}\r\n", 1_800_000_000_000_u64 + nth));
        fs::write(
            directory.join(EPOCHS),
            "half a num\n".to_owned() + &lines.collect::<String>(),
        )
        .unwrap();
        raise(directory, Epoch(1_800_000_000_299)).unwrap();
        assert_eq!(start(directory), Vec::from_iter(301 - MAX_LISTED as u64..300));
    }

    #[test]
    fn a_damaged_file_is_replaced() {
        let directory = tempfile::tempdir().unwrap();
        for damaged in [&b"half a num"[..], b"", b"\xb1800000000000\n"] {
            fs::write(directory.path().join(EPOCH), damaged).unwrap();
            assert_eq!(next(directory.path(), CLOCK).unwrap(), Epoch(1_800_000_000_000));
        }
    }

    #[test]
    fn a_directory_that_cannot_be_written_is_an_error_that_names_it() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("file");
        fs::write(&file, "").unwrap();
        let err = next(&file, CLOCK).unwrap_err();
        assert!(err.to_string().contains("file"), "{err}");
    }
}
