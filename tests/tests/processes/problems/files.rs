//! Finds and damages the files with messages.

use std::fs;
use std::path::{Path, PathBuf};

/// Flips a bit of a payload, in the file that [`find_payload`] finds. Returns that file.
pub(super) fn damage(folder: &Path, payload: &str) -> PathBuf {
    let (file, offset) = find_payload(folder, payload);
    let mut content = fs::read(&file).unwrap();
    content[offset] ^= 1;
    fs::write(&file, content).unwrap();
    file
}

/// The file in a subfolder that has this payload, and the offset in it.
pub(super) fn find_payload(folder: &Path, payload: &str) -> (PathBuf, usize) {
    let entries = |folder| {
        fs::read_dir(folder)
            .into_iter()
            .flatten()
            .map(|entry| entry.unwrap().path())
    };
    let found = entries(folder.to_owned()).flat_map(entries).find_map(|file: PathBuf| {
        let content = fs::read(&file).ok()?;
        let offset = content
            .windows(payload.len())
            .position(|bytes| bytes == payload.as_bytes())?;
        Some((file, offset))
    });
    found.expect(payload)
}
