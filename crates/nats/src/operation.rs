//! The operations that a client sends.

/// One operation, borrowed from the input.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation<'a> {
    /// `CONNECT {json}`
    Connect(&'a [u8]),
    /// `PUB` or `HPUB`.
    Publish(Publish<'a>),
    /// `SUB subject [queue] sid`
    Subscribe {
        /// The subject, perhaps with wildcards; not validated yet.
        subject: &'a [u8],
        /// The queue group to join.
        queue: Option<&'a [u8]>,
        /// The client's id for the subscription.
        sid: &'a [u8],
    },
    /// `UNSUB sid [max]`
    Unsubscribe {
        /// The subscription to end.
        sid: &'a [u8],
        /// End it once it has had this many messages since it began. 0 or `None`: at once.
        max: Option<u64>,
    },
    /// `PING`
    Ping,
    /// `PONG`
    Pong,
}

/// A message to publish.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Publish<'a> {
    /// The subject; not validated yet.
    pub subject: &'a [u8],
    /// The subject for replies; not validated yet.
    pub reply: Option<&'a [u8]>,
    /// The header block of an `HPUB`, from the version line to the empty line; not validated yet.
    pub headers: Option<&'a [u8]>,
    /// The payload.
    pub payload: &'a [u8],
}

impl Publish<'_> {
    /// Whether the header block contains a text, in any case. It does not parse the block.
    pub(crate) fn headers_contain(&self, text: &[u8]) -> bool {
        let mut parts = self.headers.unwrap_or_default().windows(text.len());
        parts.any(|part| part.eq_ignore_ascii_case(text))
    }
}
