//! The header block of a message: the line `NATS/1.0`, lines `Name: value`, and an empty line.

use bellwether_message::cloud_event;

/// The beginning of every block; a status may follow.
const VERSION: &str = "NATS/1.0";
/// Prefix of the mesh's own headers. They are written by the node that delivers a message, so that no publisher can
/// impersonate another node.
const OWN_PREFIX: &str = "Bellwether-";

/// Name of the header that carries the status of a block through the mesh. No header of a client has it by accident. It
/// is empty for a block without a status and headers.
pub(crate) const STATUS: &str = VERSION;

pub(crate) const CONTENT_TYPE: &str = "Content-Type";
/// Header with the time for which a message is of use.
pub(crate) const TTL: &str = "Nats-TTL";

/// One line of a block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Line<'a> {
    /// The text after the version: `503 No Responders`.
    Status(&'a str),
    /// Name and value.
    Header(&'a str, &'a str),
}

impl Line<'_> {
    /// Whether it is a header with this name, in upper or lower case.
    pub(crate) fn is_named(&self, name: &str) -> bool {
        matches!(self, Self::Header(given, _) if given.eq_ignore_ascii_case(name))
    }

    /// Whether it is a header whose name begins like this, in upper or lower case.
    pub(crate) fn begins_with(&self, prefix: &str) -> bool {
        let Self::Header(name, _) = self else { return false };
        name.get(..prefix.len())
            .is_some_and(|begin| begin.eq_ignore_ascii_case(prefix))
    }
}

/// Parses a block. A value is everything after the colon and one space, so that it is delivered as it was sent.
///
/// # Errors
/// A description of the problem.
pub(crate) fn parse(block: &[u8]) -> Result<Vec<Line<'_>>, &'static str> {
    const INCOMPLETE: &str = "headers begin with the line NATS/1.0 and end with an empty line";
    let block = std::str::from_utf8(block).map_err(|_| "headers must be UTF-8")?;
    let body = block.strip_suffix("\r\n\r\n").or_else(|| block.strip_suffix("\n\n"));
    let mut lines = body
        .ok_or(INCOMPLETE)?
        .split('\n')
        .map(|line| line.strip_suffix('\r').unwrap_or(line));
    let status = lines.next().and_then(|line| line.strip_prefix(VERSION));
    let status = status.ok_or(INCOMPLETE)?.trim();
    let mut parsed = Vec::new();
    if !status.is_empty() {
        parsed.push(Line::Status(status));
    }
    for line in lines {
        let (name, value) = line.split_once(':').ok_or("a header is a line `Name: value`")?;
        parsed.push(Line::Header(name, value.strip_prefix(' ').unwrap_or(value)));
    }
    Ok(parsed)
}

/// The rest of a name that begins with [`OWN_PREFIX`], such as `Event`. Ignores case, as clients do, so that no variant
/// of a name can deceive them.
pub(crate) fn own_name(name: &str) -> Option<&str> {
    let (prefix, rest) = name.split_at_checked(OWN_PREFIX.len())?;
    prefix.eq_ignore_ascii_case(OWN_PREFIX).then_some(rest)
}

/// Whether clients would take a header for more than data: for the status of the server, which their libraries keep in `Status`
/// and `Description`, for the type of the payload, or for an attribute of a CloudEvent.
pub(crate) fn has_meaning(name: &str) -> bool {
    let line = Line::Header(name, "");
    let mut names = [STATUS, "Status", "Description", CONTENT_TYPE].into_iter();
    names.any(|known| line.is_named(known)) || line.begins_with(cloud_event::PREFIX)
}

/// Writes the first line of a block, with the status unless that is empty.
pub(crate) fn begin(status: &str, out: &mut Vec<u8>) {
    out.extend_from_slice(VERSION.as_bytes());
    if !status.is_empty() {
        out.push(b' ');
        out.extend_from_slice(status.as_bytes());
    }
    out.extend_from_slice(b"\r\n");
}

/// Writes one header line.
pub(crate) fn write(name: &str, value: &str, out: &mut Vec<u8>) {
    out.extend_from_slice(name.as_bytes());
    out.extend_from_slice(b": ");
    out.extend_from_slice(value.as_bytes());
    out.extend_from_slice(b"\r\n");
}

/// Writes the empty line that ends a block.
pub(crate) fn end(out: &mut Vec<u8>) {
    out.extend_from_slice(b"\r\n");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_keeps_order_case_and_duplicates() {
        let block = b"NATS/1.0\r\nA: 1\r\na:2\r\nA:  3 \r\nEmpty:\r\n\r\n";
        let headers =
            [("A", "1"), ("a", "2"), ("A", " 3 "), ("Empty", "")].map(|(name, value)| Line::Header(name, value));
        assert_eq!(parse(block).unwrap(), headers);
        assert_eq!(parse(b"NATS/1.0\r\n\r\n").unwrap(), []);
        assert_eq!(parse(b"NATS/1.0 503\r\n\r\n").unwrap(), [Line::Status("503")]);
        assert_eq!(parse(b"NATS/1.0 100 Idle Heartbeat\r\nA:b\r\n\r\n").unwrap().len(), 2);
    }

    #[test]
    fn a_malformed_block_is_refused() {
        for block in [
            &b""[..],
            b"\r\n\r\n",
            b"NATS/1.0",
            b"NATS/1.0\r\n",
            b"NATS/2.0\r\n\r\n",
            b"NATS/1.0\r\nA\r\n\r\n",
            b"NATS/1.0\r\nA: \xff\r\n\r\n",
            b"NATS/1.0\r\n\r\nA: b\r\n\r\n",
        ] {
            assert!(parse(block).is_err(), "{}", block.escape_ascii());
        }
    }

    #[test]
    fn own_names_are_recognized_in_any_case() {
        assert_eq!(own_name("Bellwether-Event"), Some("Event"));
        assert_eq!(own_name("bellwether-reporting-node"), Some("reporting-node"));
        assert_eq!(own_name("Bellwether"), None);
        assert_eq!(own_name("X-Bellwether-Event"), None);
    }
}
