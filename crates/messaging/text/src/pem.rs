//! PEM files, checked so that a parser overlooks none of their parts.

use std::fmt;
use std::io::{self, ErrorKind};
use std::path::Path;

use crate::encoding::{EncodingError, refuse_nul, to_utf8};
use crate::file::read;

/// Largest PEM file that is read, in bytes. All certificate authorities of a system together have about 250 KB.
const MAX_BYTES: usize = 16 << 20;

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";

/// The text of a PEM file in which each `BEGIN` mark starts a part.
///
/// Parsers skip a part in silence if its mark follows other text, as in files that were joined without a line end or
/// indented.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Pem {
    /// The parts, and the remarks between them.
    pub text: String,
}

/// Omits the text, which may have a private key.
impl fmt::Debug for Pem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pem").finish_non_exhaustive()
    }
}

impl Pem {
    /// Reads a PEM file of up to 16 MiB, whose path may begin with `~`.
    ///
    /// # Errors
    /// If the file cannot be read, is too large, has NUL, or has a mark that belongs to no complete part.
    pub fn read(path: &Path) -> io::Result<Self> {
        Self::parse(&read(path, MAX_BYTES)?).map_err(|err| io::Error::new(ErrorKind::InvalidData, err))
    }

    fn parse(bytes: &[u8]) -> Result<Self, PemError> {
        let bytes = to_utf8(bytes).map_err(PemError::Encoding)?;
        refuse_nul(&bytes).map_err(PemError::Encoding)?;
        // Only remarks can have other characters than ASCII, and nothing reads them.
        let text = String::from_utf8_lossy(&bytes).into_owned();
        check_marks(&text)?;
        Ok(Self { text })
    }

    /// Whether there is a private key that is encrypted with a passphrase.
    pub fn has_encrypted_key(&self) -> bool {
        self.text.contains("-----BEGIN ENCRYPTED") || self.text.contains("Proc-Type: 4,ENCRYPTED")
    }
}

/// Checks that `BEGIN` and `END` marks alternate, each at the start of a line.
fn check_marks(text: &str) -> Result<(), PemError> {
    let mut open_since = None;
    for (number, line) in (1..).zip(text.lines()) {
        // For parsers, a carriage return alone ends a line, too.
        for line in line.split('\r') {
            let is_misplaced = |mark| line.rfind(mark).is_some_and(|at| at > 0);
            if is_misplaced(BEGIN) || is_misplaced(END) {
                return Err(PemError::Misplaced(number));
            }
            match (line.starts_with(BEGIN), line.starts_with(END), open_since) {
                (true, _, None) => open_since = Some(number),
                (true, _, Some(begin)) => return Err(PemError::Incomplete(begin)),
                (_, true, Some(_)) => open_since = None,
                (_, true, None) => return Err(PemError::Incomplete(number)),
                (false, false, _) => {}
            }
        }
    }
    open_since.map_or(Ok(()), |begin| Err(PemError::Incomplete(begin)))
}

/// Why a file is not PEM. The messages name a line, but never quote it, since it may be part of a key.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum PemError {
    #[error("{0}; if the file is in DER format, convert it to PEM")]
    Encoding(EncodingError),
    #[error(
        "in line {0}, a `-----BEGIN` or `-----END` mark follows other text, blanks or a byte order mark, as in files \
         that were joined or indented; put each mark at the start of a line of its own"
    )]
    Misplaced(usize),
    #[error("the part at line {0} lacks its `-----BEGIN` or `-----END` line; copy the certificate or key again, whole")]
    Incomplete(usize),
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIDY: &str = "-----BEGIN CERTIFICATE-----\nMIIB\nAAAA\n-----END CERTIFICATE-----\n\
                        -----BEGIN EC PRIVATE KEY-----\nMHcC\n-----END EC PRIVATE KEY-----\n";

    #[test]
    fn a_file_with_whole_parts_stays_as_it_is() {
        let between = TIDY.replace("-----\n-----BEGIN EC", "-----\n\nkey: EC\n-----BEGIN EC");
        let remarks = format!("subject=CN = a\n{between}trailer\n");
        let (windows, returns) = (TIDY.replace('\n', "\r\n"), TIDY.replace('\n', "\r"));
        for text in [TIDY, TIDY.trim_end(), &remarks, &windows, &returns, "nothing"] {
            let pem = Pem::parse(text.as_bytes()).unwrap();
            assert_eq!((pem.text.as_str(), pem.has_encrypted_key()), (text, false));
        }
        let with_latin_1 = [b"friendlyName: J\xF6rg\n", TIDY.as_bytes()].concat();
        assert!(Pem::parse(&with_latin_1).unwrap().text.ends_with(TIDY));
    }

    #[test]
    fn a_part_that_a_parser_would_skip_is_refused_with_its_line() {
        for (text, expected) in [
            (TIDY.replace("-----\n-----", "----------"), PemError::Misplaced(4)),
            (
                TIDY.replace("\n-----BEGIN", "\n\u{FEFF}-----BEGIN"),
                PemError::Misplaced(5),
            ),
            (TIDY.replace('\n', "\r\n  "), PemError::Misplaced(4)),
            (TIDY.replace('\n', " "), PemError::Misplaced(1)),
            (TIDY.replace('\n', "\\n"), PemError::Misplaced(1)),
            (TIDY.replace("-----END CERTIFICATE-----\n", ""), PemError::Incomplete(1)),
            (
                TIDY.replace("-----END EC PRIVATE KEY-----\n", ""),
                PemError::Incomplete(5),
            ),
            (TIDY.replace("-----BEGIN EC", "----BEGIN EC"), PemError::Incomplete(7)),
            (format!("{TIDY}-\0-\0"), PemError::Encoding(EncodingError::Nul(8))),
        ] {
            assert_eq!(Pem::parse(text.as_bytes()).err(), Some(expected), "{text}");
        }
    }

    #[test]
    fn an_encrypted_key_is_reported() {
        let pkcs8 = "-----BEGIN ENCRYPTED PRIVATE KEY-----\nMIIB\n-----END ENCRYPTED PRIVATE KEY-----";
        let openssl = "-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,00\n\nMIIB\n\
                       -----END RSA PRIVATE KEY-----";
        for key in [pkcs8, openssl] {
            let pem = Pem::parse(format!("{key}\n{TIDY}").as_bytes()).unwrap();
            assert!(pem.has_encrypted_key(), "{key}");
        }
    }
}
