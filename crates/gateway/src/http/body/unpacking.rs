//! Unpacks compressed bodies while they are read, so that the limits of each route apply to what is unpacked.

use std::io::{self, BufRead, ErrorKind, Read};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::http::header;
use bellwether_delivery::{Reason, Refusal};
use bellwether_text::excerpt;
use bytes::{Buf, Bytes};
use flate2::bufread::MultiGzDecoder;
use futures_core::Stream;

use super::{BODY_READ_TIMEOUT, Unreadable, discard};

/// Largest size of a body after unpacking, also for routes that take any length.
const MAX_UNPACKED_BYTES: usize = 64 * 1024 * 1024;
/// Size of the pieces. Other clients have their turn after each.
const PIECE_BYTES: usize = 32 * 1024;
/// The window of zstd has at most 8 MiB in HTTP (RFC 9659).
const ZSTD_WINDOW_LOG: u32 = 23;

/// Replaces a compressed body by its content. Returns how many of the unpacked bytes the decoder keeps.
pub(crate) async fn unpack(request: &mut Request) -> Result<usize, Refusal> {
    let values = request.headers().get_all(header::CONTENT_ENCODING).iter();
    let values: Vec<String> = values
        .map(|value| String::from_utf8_lossy(value.as_bytes()).to_ascii_lowercase())
        .collect();
    let mut encodings: Vec<&str> = values
        .iter()
        .flat_map(|value| value.split(','))
        .map(str::trim)
        .collect();
    encodings.retain(|encoding| !["", "identity"].contains(encoding));
    let encoding = match encodings[..] {
        [] => return Ok(0),
        ["gzip" | "x-gzip"] => Encoding::Gzip,
        ["zstd"] => Encoding::Zstd,
        _ => {
            let words = format!(
                "the body has the Content-Encoding `{}`; use gzip, zstd or none",
                excerpt(&encodings.join(", "))
            );
            // The answer does not depend on whether the client sends the rest.
            let _ = Box::pin(tokio::time::timeout(BODY_READ_TIMEOUT, discard(request.body_mut()))).await;
            return Err(Refusal::new(Reason::BadContentEncoding, words));
        }
    };
    *request.body_mut() = Body::from_stream(Unpacked {
        body: std::mem::take(request.body_mut()),
        encoding,
        decoder: None,
        bytes: 0,
        has_yielded: true,
        has_ended: false,
    });
    Ok(match encoding {
        Encoding::Gzip => 0,
        Encoding::Zstd => 1 << ZSTD_WINDOW_LOG,
    })
}

#[derive(Debug, Clone, Copy)]
enum Encoding {
    Gzip,
    Zstd,
}

/// The part of the body that has arrived and is not unpacked. Reading beyond it would block.
#[derive(Default)]
struct Arrived {
    bytes: Bytes,
    has_ended: bool,
}

impl BufRead for Arrived {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        match self.bytes.is_empty() && !self.has_ended {
            true => Err(ErrorKind::WouldBlock.into()),
            false => Ok(&self.bytes),
        }
    }

    fn consume(&mut self, bytes: usize) {
        self.bytes.advance(bytes);
    }
}

impl Read for Arrived {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let bytes = self.fill_buf()?.read(into)?;
        self.consume(bytes);
        Ok(bytes)
    }
}

enum Decoder {
    Gzip(Box<MultiGzDecoder<Arrived>>),
    Zstd(zstd::Decoder<'static, Arrived>),
}

impl Decoder {
    fn new(encoding: Encoding) -> io::Result<Self> {
        Ok(match encoding {
            Encoding::Gzip => Self::Gzip(Box::new(MultiGzDecoder::new(Arrived::default()))),
            Encoding::Zstd => {
                let mut decoder = zstd::Decoder::with_buffer(Arrived::default())?;
                decoder.window_log_max(ZSTD_WINDOW_LOG)?;
                Self::Zstd(decoder)
            }
        })
    }

    fn arrived(&mut self) -> &mut Arrived {
        match self {
            Self::Gzip(decoder) => decoder.get_mut(),
            Self::Zstd(decoder) => decoder.get_mut(),
        }
    }

    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Gzip(decoder) => decoder.read(into),
            Self::Zstd(decoder) => decoder.read(into),
        }
    }
}

struct Unpacked {
    body: Body,
    encoding: Encoding,
    /// Made at the first read: a client without the right for its route takes no memory.
    decoder: Option<Decoder>,
    bytes: usize,
    has_yielded: bool,
    has_ended: bool,
}

impl Unpacked {
    fn poll_piece(&mut self, context: &mut Context<'_>) -> Poll<Result<Bytes, Refusal>> {
        let name = match self.encoding {
            Encoding::Gzip => "gzip",
            Encoding::Zstd => "zstd",
        };
        let invalid = |err| {
            Refusal::new(
                Reason::BadBody,
                format!("the body is not valid {name}, as its Content-Encoding says: {err}"),
            )
        };
        let decoder = match &mut self.decoder {
            Some(decoder) => decoder,
            none => none.insert(Decoder::new(self.encoding).map_err(invalid)?),
        };
        let mut piece = vec![0; PIECE_BYTES];
        loop {
            match decoder.read(&mut piece) {
                Ok(bytes) => {
                    piece.truncate(bytes);
                    return Poll::Ready(Ok(piece.into()));
                }
                Err(err) if err.kind() == ErrorKind::WouldBlock => {}
                Err(err) => return Poll::Ready(Err(invalid(err))),
            }
            match ready!(Pin::new(&mut self.body).poll_frame(context)) {
                Some(frame) => {
                    decoder.arrived().bytes = frame
                        .map_err(|err| super::refusal_of_body(&err))?
                        .into_data()
                        .unwrap_or_default()
                }
                None => decoder.arrived().has_ended = true,
            }
        }
    }
}

impl Stream for Unpacked {
    type Item = Result<Bytes, Unreadable>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.has_ended {
            return Poll::Ready(None);
        }
        if !std::mem::replace(&mut self.has_yielded, true) {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        let piece = ready!(self.poll_piece(context)).and_then(|piece| {
            self.bytes += piece.len();
            let words = || {
                format!("the body has more than {MAX_UNPACKED_BYTES} bytes when it is unpacked; send smaller batches")
            };
            match self.bytes > MAX_UNPACKED_BYTES {
                true => Err(Refusal::new(Reason::TooLarge, words())),
                false => Ok(piece),
            }
        });
        self.has_yielded = false;
        self.has_ended = piece.as_ref().is_ok_and(Bytes::is_empty) || piece.is_err();
        Poll::Ready(Some(piece.map_err(Unreadable)))
    }
}
