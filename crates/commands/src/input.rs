//! Payloads from arguments, files and standard input.

mod packed;

use std::convert::Infallible;
use std::fs::File;
use std::io::{self, Cursor, ErrorKind, Read};
use std::path::PathBuf;

use anyhow::Context as _;
use bellwether_message::{ContentType, MAX_PAYLOAD_BYTES};
use bellwether_text::{Line, decode, expand_home, marked_text};
use bytes::Bytes;
use tokio::sync::mpsc;

use crate::failure::Failure;

/// Bytes read from a file or standard input at a time.
const READ_BYTES: usize = 64 * 1024;

/// A payload or JSON, as the command line gives it.
#[derive(Debug, Clone)]
pub(crate) enum Input {
    /// The text itself.
    Text(Bytes),
    Stdin,
    File(PathBuf),
}

impl From<&str> for Input {
    /// Parses text, `@FILE`, or `@-` for standard input.
    fn from(text: &str) -> Self {
        let Some(name) = text.strip_prefix('@') else {
            return Self::Text(text.to_owned().into());
        };
        let Ok(file) = Self::file(name);
        file
    }
}

impl Input {
    /// Parses the name of a file, or `-` for standard input.
    pub(crate) fn file(name: &str) -> Result<Self, Infallible> {
        match name {
            "-" => Ok(Self::Stdin),
            file => Ok(Self::File(file.into())),
        }
    }

    /// Reads everything as one payload, up to the largest that a node can be configured to accept.
    pub(crate) fn read(&self) -> Result<Bytes, Failure> {
        let read = match self {
            Self::Text(text) => Ok(text.clone()),
            Self::Stdin => read_payload(io::stdin().lock()),
            Self::File(path) => expand_home(path)
                .map_err(anyhow::Error::from)
                .and_then(|path| Ok(File::open(path)?))
                .and_then(read_payload),
        };
        Ok(read.with_context(|| self.unreadable())?)
    }

    /// Reads JSON, however it was saved.
    pub(crate) fn read_json(&self) -> Result<Bytes, Failure> {
        let bytes = self.read()?;
        let text = decode(&bytes).with_context(|| self.unreadable())?;
        Ok(Bytes::copy_from_slice(text.as_bytes()))
    }

    fn unreadable(&self) -> String {
        match self {
            Self::File(path) => format!("cannot read {}", path.display()),
            _ => "cannot read standard input".to_owned(),
        }
    }

    /// Opens the input for reading line by line.
    pub(crate) async fn lines(&self) -> Result<Lines, Failure> {
        Ok(match self {
            Self::Text(text) => Lines::new(Cursor::new(text.clone())),
            Self::Stdin => Lines::new(io::stdin()),
            Self::File(path) => {
                let path = expand_home(path).with_context(|| self.unreadable())?;
                let file = tokio::fs::File::open(path).await;
                Lines::new(file.with_context(|| self.unreadable())?.into_std().await)
            }
        })
    }
}

fn read_payload(source: impl Read) -> anyhow::Result<Bytes> {
    let mut payload = Vec::new();
    source.take(MAX_PAYLOAD_BYTES as u64 + 1).read_to_end(&mut payload)?;
    anyhow::ensure!(
        payload.len() <= MAX_PAYLOAD_BYTES,
        "it has more than {MAX_PAYLOAD_BYTES} bytes, the most that a node can be configured to accept; `--lines` publishes \
         a text file line by line"
    );
    Ok(payload.into())
}

/// Returns a payload as it is published, with its content type, which is detected if none is given. Text with a byte
/// order mark becomes UTF-8 without one. Other payloads are not changed.
pub(crate) fn typed_payload(payload: Bytes, content_type: Option<ContentType>) -> (ContentType, Bytes) {
    let may_be_text = content_type
        .as_ref()
        .is_none_or(|given| given.is_json() || given.is_text());
    let payload = match marked_text(&payload) {
        Some(text) if may_be_text => text.into(),
        _ => payload,
    };
    (content_type.unwrap_or_else(|| ContentType::detect(&payload)), payload)
}

/// Reads a stream line by line, and unpacks it if it is compressed.
pub(crate) struct Lines {
    /// From the thread that reads, which waits while one piece is not taken.
    pieces: mpsc::Receiver<io::Result<Vec<u8>>>,
    lines: bellwether_text::Lines,
    has_ended: bool,
}

impl Lines {
    pub(crate) fn new(source: impl Read + Send + 'static) -> Self {
        let (sender, pieces) = mpsc::channel(1);
        std::thread::spawn(move || {
            let read = packed::unpacked(source).and_then(|mut content| {
                let mut buffer = vec![0; READ_BYTES];
                while read_piece(&mut content, &mut buffer)?
                    .is_some_and(|piece| sender.blocking_send(Ok(piece)).is_ok())
                {}
                Ok(())
            });
            if let Err(err) = read {
                let _ = sender.blocking_send(Err(err));
            }
        });
        Self {
            pieces,
            lines: bellwether_text::Lines::new(MAX_PAYLOAD_BYTES),
            has_ended: false,
        }
    }

    /// Whether a complete line was read, so that [`next`](Self::next) returns it without waiting.
    pub(crate) fn has_next(&self) -> bool {
        self.lines.has_next()
    }

    /// Reads the next line; `None` at the end. Cancel safe.
    pub(crate) async fn next(&mut self) -> io::Result<Option<Line>> {
        loop {
            if let Some((_, line)) = self.lines.next_line() {
                return Ok(Some(line));
            }
            if self.has_ended {
                return Ok(None);
            }
            match self.pieces.recv().await.transpose()? {
                None => {
                    self.has_ended = true;
                    self.lines.end();
                }
                Some(piece) => self.lines.push(&piece),
            }
        }
    }
}

/// Waits for some bytes; `None` at the end.
fn read_piece(source: &mut impl Read, buffer: &mut [u8]) -> io::Result<Option<Vec<u8>>> {
    let bytes = loop {
        match source.read(buffer) {
            Err(err) if err.kind() == ErrorKind::Interrupted => {}
            read => break read?,
        }
    };
    Ok((bytes > 0).then(|| buffer[..bytes].to_vec()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_stream_is_read_line_by_line() {
        let mut text = vec![b'x'; MAX_PAYLOAD_BYTES + 1];
        text.extend_from_slice(b"\n{}\r\n\nlast");
        let mut lines = Lines::new(Cursor::new(text));
        let limit = MAX_PAYLOAD_BYTES;
        assert_eq!(lines.next().await.unwrap(), Some(Line::TooLong { limit }));
        for expected in ["{}", "", "last"] {
            assert_eq!(lines.next().await.unwrap(), Some(Line::Whole(expected.into())));
        }
        assert_eq!(lines.next().await.unwrap(), None);
    }

    #[test]
    fn text_with_a_byte_order_mark_becomes_plain_utf_8() {
        let utf16: Vec<u8> = "\u{FEFF}{}".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for saved in ["\u{FEFF}{}".as_bytes(), &utf16] {
            let saved = Bytes::copy_from_slice(saved);
            let json = (ContentType::Json, Bytes::from_static(b"{}"));
            assert_eq!(typed_payload(saved.clone(), None), json);
            assert_eq!(typed_payload(saved.clone(), Some(ContentType::Json)), json);
            let bytes = (ContentType::Bytes, saved.clone());
            assert_eq!(typed_payload(saved, Some(ContentType::Bytes)), bytes);
        }
    }
}
