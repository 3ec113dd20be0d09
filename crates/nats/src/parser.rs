//! Parses the input of a connection into operations.
//!
//! The parser keeps no state between calls and copies nothing: it reads the input from the beginning of an operation
//! and returns slices of it. Invalid input is rejected before more is waited for and before buffer space is reserved.

use crate::operation::{Operation, Publish};

/// The names of the operations, the most frequent ones first.
const VERBS: [&[u8]; 7] = [b"PUB", b"HPUB", b"SUB", b"UNSUB", b"PING", b"PONG", b"CONNECT"];
/// Longest control line in bytes, without its line end.
pub const MAX_CONTROL_LINE_BYTES: usize = 4096;
/// Longest `CONNECT` in bytes: an access token has up to 8 KiB, and other credentials may be sent with it.
pub const MAX_CONNECT_BYTES: usize = 32 * 1024;

/// The result of parsing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Parsed<'a> {
    /// A complete operation.
    Operation {
        /// The parsed operation.
        operation: Operation<'a>,
        /// How many bytes of the input it takes.
        used: usize,
    },
    /// The input is empty, or ends within an operation.
    Incomplete {
        /// How many bytes the whole operation has, as far as is known. More than the input has, and never more than the
        /// limits allow.
        needed: usize,
    },
}

/// Why input is invalid. Nothing after it can be parsed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ParseError {
    /// The name of the operation is unknown.
    #[error("Unknown Protocol Operation")]
    UnknownOperation,
    /// The control line is longer than [`MAX_CONTROL_LINE_BYTES`], or [`MAX_CONNECT_BYTES`].
    #[error("Maximum Control Line Exceeded")]
    ControlLine,
    /// Headers and payload together are larger than allowed.
    #[error("Maximum Payload Violation")]
    Payload,
    /// The operation has too many or too few fields, an invalid number, or no line end after its payload.
    #[error("Parser Error")]
    Malformed,
}

/// Parses the operation at the beginning of `input`. Headers and payload together may have `max_payload` bytes.
///
/// Never panics, whatever the bytes are, and gives the same operations however they were split: it can be fuzzed with
/// any input.
///
/// # Errors
/// [`ParseError`] if the input is invalid.
pub fn parse(input: &[u8], max_payload: usize) -> Result<Parsed<'_>, ParseError> {
    // The usual case for a client that waits for each answer.
    if input.is_empty() {
        return Ok(Parsed::Incomplete { needed: 1 });
    }
    if let Some((line, control)) = parse_plain_publish(input) {
        return parse_body(input, control, line, max_payload);
    }
    let is_connect = input.get(..7).is_some_and(|verb| verb.eq_ignore_ascii_case(b"CONNECT"));
    let max_line = if is_connect {
        MAX_CONNECT_BYTES
    } else {
        MAX_CONTROL_LINE_BYTES
    };
    // The line end has at most two bytes.
    let window = input.get(..max_line + 2).unwrap_or(input);
    let Some(end) = window.iter().position(|byte| *byte == b'\n') else {
        check_prefix(window)?;
        return match window.len() < max_line + 2 {
            true => Ok(Parsed::Incomplete {
                needed: input.len() + 1,
            }),
            false => Err(ParseError::ControlLine),
        };
    };
    let (line, _) = window.split_at(end);
    let line = line.strip_suffix(b"\r").unwrap_or(line);
    let (verb, arguments) = split_verb(line);
    let verb = VERBS.into_iter().find(|known| known.eq_ignore_ascii_case(verb));
    let verb = verb.ok_or(ParseError::UnknownOperation)?;
    if line.len() > max_line {
        return Err(ParseError::ControlLine);
    }
    let control = end + 1;
    let done = |operation| {
        Ok(Parsed::Operation {
            operation,
            used: control,
        })
    };
    let publish = |subject, reply, headers: Option<&[u8]>, bytes| {
        let number = |text| number(text).ok_or(ParseError::Malformed);
        let line = PublishLine {
            subject,
            reply,
            headers: headers.map(number).transpose()?,
            bytes: number(bytes)?,
        };
        parse_body(input, control, line, max_payload)
    };
    let mut fields = fields(arguments);
    let fields: [_; 5] = std::array::from_fn(|_| fields.next());
    match (verb, fields) {
        (b"PUB", [Some(subject), Some(bytes), None, ..]) => publish(subject, None, None, bytes),
        (b"PUB", [Some(subject), reply @ Some(_), Some(bytes), None, _]) => publish(subject, reply, None, bytes),
        (b"HPUB", [Some(subject), headers @ Some(_), Some(bytes), None, _]) => publish(subject, None, headers, bytes),
        (b"HPUB", [Some(subject), reply, headers @ Some(_), Some(bytes), None]) => {
            publish(subject, reply, headers, bytes)
        }
        (b"CONNECT", _) => done(Operation::Connect(arguments.trim_ascii())),
        (b"PING", [None, ..]) => done(Operation::Ping),
        (b"PONG", [None, ..]) => done(Operation::Pong),
        (b"SUB", [Some(subject), Some(sid), None, ..]) => done(Operation::Subscribe {
            subject,
            queue: None,
            sid,
        }),
        (b"SUB", [Some(subject), queue @ Some(_), Some(sid), None, _]) => {
            done(Operation::Subscribe { subject, queue, sid })
        }
        (b"UNSUB", [Some(sid), max, None, ..]) => {
            let max = max.map(|max| number(max).ok_or(ParseError::Malformed)).transpose()?;
            done(Operation::Unsubscribe { sid, max })
        }
        _ => Err(ParseError::Malformed),
    }
}

/// The fields of a `PUB` or `HPUB` line.
struct PublishLine<'a> {
    subject: &'a [u8],
    reply: Option<&'a [u8]>,
    /// Size of the headers.
    headers: Option<u64>,
    /// Size of headers and payload together.
    bytes: u64,
}

/// How clients write the beginning of almost all messages.
const PLAIN_PUBLISH: &[u8] = b"PUB ";

/// Parses a message on a known subject, in less time than [`parse`]: most messages have the subject of the previous
/// message. Returns the payload, and the length of the whole operation. `None`: [`parse`] has to determine what the
/// input is.
pub(crate) fn parse_publish_to<'a>(input: &'a [u8], subject: &[u8], max_payload: usize) -> Option<(&'a [u8], usize)> {
    let size = input
        .strip_prefix(PLAIN_PUBLISH)?
        .strip_prefix(subject)?
        .strip_prefix(b" ")?;
    let (bytes, size_len) = parse_size(size)?;
    let bytes = usize::try_from(bytes).ok().filter(|bytes| *bytes <= max_payload)?;
    let (payload, end) = size.get(size_len..)?.split_at_checked(bytes)?;
    let used = PLAIN_PUBLISH.len() + subject.len() + 1 + size_len + bytes + 2;
    end.starts_with(b"\r\n").then_some((payload, used))
}

/// Parses the line of almost all messages, `PUB subject bytes` with single blanks and CR LF, in one pass. Also returns
/// the length of the line. `None`: it has another form, or is incomplete.
fn parse_plain_publish(input: &[u8]) -> Option<(PublishLine<'_>, usize)> {
    let rest = input.strip_prefix(PLAIN_PUBLISH)?;
    let end = rest
        .iter()
        .take(MAX_CONTROL_LINE_BYTES / 2)
        .position(|byte| *byte <= b' ')?;
    let (subject, rest) = rest.split_at_checked(end).filter(|(subject, _)| !subject.is_empty())?;
    let (bytes, size_len) = parse_size(rest.strip_prefix(b" ")?)?;
    let line = PublishLine {
        subject,
        reply: None,
        headers: None,
        bytes,
    };
    Some((line, PLAIN_PUBLISH.len() + end + 1 + size_len))
}

/// Parses the size at the end of a line, directly followed by CR LF. Also returns the length of both.
fn parse_size(text: &[u8]) -> Option<(u64, usize)> {
    /// A size with more digits is over any limit.
    const MAX_DIGITS: usize = 9;
    let mut bytes = 0;
    for (at, byte) in text.iter().enumerate().take(MAX_DIGITS + 1) {
        match byte {
            b'0'..=b'9' => bytes = bytes * 10 + u64::from(byte - b'0'),
            b'\r' if at > 0 && text.get(at + 1) == Some(&b'\n') => return Some((bytes, at + 2)),
            _ => return None,
        }
    }
    None
}

/// Parses the headers and payload that follow that line.
fn parse_body<'a>(
    input: &'a [u8],
    control: usize,
    line: PublishLine<'a>,
    max_payload: usize,
) -> Result<Parsed<'a>, ParseError> {
    let headers = line.headers;
    if headers.is_some_and(|headers| headers > line.bytes) {
        return Err(ParseError::Malformed);
    }
    let bytes = usize::try_from(line.bytes)
        .ok()
        .filter(|bytes| *bytes <= max_payload)
        .ok_or(ParseError::Payload)?;
    let headers = headers.map(|headers| usize::try_from(headers).unwrap_or(bytes));
    let used = control + bytes + 2;
    let rest = input.get(control..).unwrap_or_default();
    let Some((body, end)) = rest.split_at_checked(bytes) else {
        return Ok(Parsed::Incomplete { needed: used });
    };
    match end {
        [b'\r', b'\n', ..] => {}
        [] | [b'\r'] => return Ok(Parsed::Incomplete { needed: used }),
        _ => return Err(ParseError::Malformed),
    }
    let (headers, payload) = match headers {
        Some(headers) => {
            let (headers, payload) = body.split_at_checked(headers).ok_or(ParseError::Malformed)?;
            (Some(headers), payload)
        }
        None => (None, body),
    };
    let operation = Operation::Publish(Publish {
        subject: line.subject,
        reply: line.reply,
        headers,
        payload,
    });
    Ok(Parsed::Operation { operation, used })
}

/// Checks whether an incomplete line can still become an operation.
fn check_prefix(line: &[u8]) -> Result<(), ParseError> {
    let (verb, rest) = split_verb(line);
    let is_whole = !rest.is_empty();
    let verb = verb.strip_suffix(b"\r").unwrap_or(verb);
    let may_be = |name: &[u8]| match is_whole {
        true => name.eq_ignore_ascii_case(verb),
        false => name
            .get(..verb.len())
            .is_some_and(|begin| begin.eq_ignore_ascii_case(verb)),
    };
    match VERBS.into_iter().any(may_be) {
        true => Ok(()),
        false => Err(ParseError::UnknownOperation),
    }
}

/// The name of the operation, and the rest of the line from the blank on.
fn split_verb(line: &[u8]) -> (&[u8], &[u8]) {
    let end = line.iter().position(is_blank).unwrap_or(line.len());
    line.split_at(end)
}

fn fields(arguments: &[u8]) -> impl Iterator<Item = &[u8]> {
    arguments.split(is_blank).filter(|field| !field.is_empty())
}

fn is_blank(byte: &u8) -> bool {
    matches!(byte, b' ' | b'\t')
}

/// Parses a number. Only digits are allowed, up to 18, which is enough for every size and count.
fn number(text: &[u8]) -> Option<u64> {
    if text.is_empty() || text.len() > 18 {
        return None;
    }
    text.iter().try_fold(0_u64, |number, digit| match digit {
        b'0'..=b'9' => Some(number * 10 + u64::from(digit - b'0')),
        _ => None,
    })
}

#[cfg(test)]
mod tests;
