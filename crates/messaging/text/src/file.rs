//! Text files of limited size.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

use crate::encoding::decode;
use crate::home::expand_home;

/// Allocated before reading. Files up to this size are read without a copy, of which a secret would remain in memory.
const INITIAL_BYTES: usize = 64 << 10;

/// Reads and decodes a text file, whose path may begin with `~`.
///
/// # Errors
/// If the file cannot be read, has more than `limit` bytes, or is no text, see [`decode`].
pub fn read_text(path: &Path, limit: usize) -> io::Result<String> {
    let bytes = read(path, limit)?;
    let text = decode(&bytes).map_err(|err| io::Error::new(ErrorKind::InvalidData, err))?;
    Ok(text.into_owned())
}

/// Reads a file, whose path may begin with `~`.
///
/// # Errors
/// If the file cannot be read or has more than `limit` bytes.
pub fn read(path: &Path, limit: usize) -> io::Result<Vec<u8>> {
    read_from(File::open(expand_home(path)?)?, limit)
}

/// Reads a file or stream to its end, but not beyond `limit`.
///
/// # Errors
/// If it cannot be read or has more than `limit` bytes.
pub fn read_from(source: impl Read, limit: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(limit.min(INITIAL_BYTES) + 1);
    source.take(limit as u64 + 1).read_to_end(&mut bytes)?;
    match bytes.len() > limit {
        false => Ok(bytes),
        true => {
            let message = format!("it has more than {limit} bytes; is it the right file?");
            Err(io::Error::new(ErrorKind::FileTooLarge, message))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_of_the_maximum_size_is_read_and_a_larger_one_refused() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "\u{FEFF}Jörg").unwrap();
        assert_eq!(read_text(file.path(), 8).unwrap(), "Jörg");
        let err = read_text(file.path(), 7).unwrap_err();
        assert_eq!(err.to_string(), "it has more than 7 bytes; is it the right file?");
        std::fs::write(file.path(), b"a\nJ\xF6rg").unwrap();
        let err = read_text(file.path(), 8).unwrap_err();
        assert!(err.to_string().contains("line 2"), "{err}");
        // An endless source ends at the limit.
        assert!(read_from(io::repeat(b'x'), 1 << 20).is_err());
    }
}
