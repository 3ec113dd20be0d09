//! The subjects of JetStream: requests (`$JS.API.…`), and those to which clients answer (`$JS.ACK.…`, `$JS.FC.…`).

use std::borrow::Cow;
use std::fmt::{self, Write};

use bellwether::messages::Epoch;
use bellwether::{Instance, MessageId, NodeId};

/// A message of a client on a subject of JetStream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Published<'a> {
    Request(Request<'a>),
    /// The answer to a message.
    Ack(AckSubject<'a>),
    /// The client has read the pushed messages.
    FlowControl {
        stream: &'a str,
        consumer: &'a str,
    },
}

impl<'a> Published<'a> {
    /// `None` if nothing answers on this subject.
    pub(crate) fn parse(subject: &'a str) -> Option<Self> {
        let rest = subject.strip_prefix("$JS.")?;
        if let Some(request) = rest.strip_prefix("API.") {
            return Request::parse(request).map(Self::Request);
        }
        if let Some(answer) = rest.strip_prefix("ACK.") {
            return AckSubject::parse(answer).map(Self::Ack);
        }
        let mut tokens = rest.strip_prefix("FC.")?.split('.');
        let (stream, consumer) = (tokens.next()?, tokens.next()?);
        Some(Self::FlowControl { stream, consumer })
    }
}

/// A request to the API: its kind, and the tokens that follow.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Request<'a> {
    pub(crate) kind: Kind,
    /// `STREAM`, `STREAM.CONSUMER` or `STREAM.CONSUMER.FILTER`; empty if nothing follows.
    rest: Cow<'a, str>,
}

/// Defines the kinds of requests with their subjects and the types of their responses.
macro_rules! kinds {
    ($($name:ident $subject:literal $response:literal)*) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub(crate) enum Kind { $($name,)* }

        impl Kind {
            const ALL: &[(&str, Self)] = &[$(($subject, Self::$name),)*];

            /// The last part of `type` in its response.
            pub(crate) fn response(self) -> &'static str {
                match self { $(Self::$name => $response,)* }
            }
        }
    };
}

kinds! {
    AccountInfo "INFO" "account_info_response"
    StreamCreate "STREAM.CREATE" "stream_create_response"
    StreamUpdate "STREAM.UPDATE" "stream_update_response"
    StreamDelete "STREAM.DELETE" "stream_delete_response"
    StreamInfo "STREAM.INFO" "stream_info_response"
    StreamNames "STREAM.NAMES" "stream_names_response"
    StreamList "STREAM.LIST" "stream_list_response"
    StreamPurge "STREAM.PURGE" "stream_purge_response"
    StepDown "STREAM.LEADER.STEPDOWN" "stream_leader_stepdown_response"
    MessageGet "STREAM.MSG.GET" "stream_msg_get_response"
    MessageDelete "STREAM.MSG.DELETE" "stream_msg_delete_response"
    DirectGet "DIRECT.GET" ""
    ConsumerCreate "CONSUMER.CREATE" "consumer_create_response"
    DurableCreate "CONSUMER.DURABLE.CREATE" "consumer_create_response"
    ConsumerInfo "CONSUMER.INFO" "consumer_info_response"
    ConsumerDelete "CONSUMER.DELETE" "consumer_delete_response"
    ConsumerNames "CONSUMER.NAMES" "consumer_names_response"
    ConsumerList "CONSUMER.LIST" "consumer_list_response"
    ConsumerPause "CONSUMER.PAUSE" "consumer_pause_response"
    ConsumerReset "CONSUMER.RESET" "consumer_reset_response"
    Next "CONSUMER.MSG.NEXT" ""
}

impl<'a> Request<'a> {
    fn parse(subject: &'a str) -> Option<Self> {
        let read = |(name, kind): &(&str, Kind)| {
            let rest = match subject.strip_prefix(name)? {
                "" => "",
                rest => rest.strip_prefix('.')?,
            };
            let (kind, rest) = (*kind, rest.into());
            Some(Self { kind, rest })
        };
        Kind::ALL.iter().find_map(read)
    }

    /// Returns this request with a copy of the subject.
    pub(crate) fn to_static(&self) -> Request<'static> {
        let (kind, rest) = (self.kind, self.rest.to_string().into());
        Request { kind, rest }
    }

    pub(crate) fn stream(&self) -> &str {
        self.rest.split('.').next().unwrap_or_default()
    }

    pub(crate) fn consumer(&self) -> Option<&str> {
        self.rest.split('.').nth(1)
    }

    /// The filter of a new consumer. Some clients leave out the name in front of it: then this is only the rest of it.
    pub(crate) fn filter(&self) -> Option<&str> {
        self.rest.splitn(3, '.').nth(2)
    }

    /// The rest of the subject after the name of the stream.
    pub(crate) fn after_stream(&self) -> Option<&str> {
        self.rest.split_once('.').map(|(_, rest)| rest)
    }
}

/// The subject to which a client answers a message, and from which it reads the details of the message:
/// `$JS.ACK.DOMAIN.ORIGIN.STREAM.CONSUMER.DELIVERY.SEQUENCE.NUMBER.TIME.PENDING`.
///
/// A NATS server has the hash of an account in the place of `ORIGIN`. Clients only send it back, so here it is the id
/// of the message: the answer finds its way from any node. For a message that its stream and number identify, and where
/// no answer is expected, `DOMAIN` and `ORIGIN` are left out, as a NATS server does by default: nats.py checks heartbeats
/// only in this form.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct AckSubject<'a> {
    pub(crate) stream: &'a str,
    pub(crate) consumer: &'a str,
    /// Node, epoch and seq of a message that was published there.
    pub(crate) origin: Option<(NodeId, Epoch, u64)>,
    pub(crate) delivery: u32,
    /// The number in the stream.
    pub(crate) sequence: u64,
    /// The number of the delivery by this consumer.
    pub(crate) number: u64,
    /// Nanoseconds since 1970 at which the message was published.
    pub(crate) time: i64,
    pub(crate) pending: u64,
}

/// Between the parts of an origin, and in place of the dots in the name of a node, which have neither.
const SEPARATOR: char = ':';
const DOT: &str = "_";
/// Tokens after `$JS.ACK.` without domain and origin.
const SHORT_ACK_TOKENS: usize = 7;
/// Usual size in bytes of the subject of an answer, without the names of stream and consumer.
const ACK_NUMBERS_BYTES: usize = 96;

impl<'a> AckSubject<'a> {
    /// Reads the tokens after `$JS.ACK.`. A server may have added a token, which has no meaning.
    fn parse(answer: &'a str) -> Option<Self> {
        let (mut tokens, mut origin) = (short_tokens(answer), None);
        if answer.bytes().filter(|byte| *byte == b'.').count() + 1 != SHORT_ACK_TOKENS {
            let _domain = tokens.next()?;
            let mut parts = tokens.next()?.split(SEPARATOR);
            let node = parts.next()?.replace(DOT, ".");
            origin = Some((
                NodeId::new(&node).ok()?,
                Epoch(parts.next()?.parse().ok()?),
                parts.next()?.parse().ok()?,
            ));
        }
        Some(Self {
            stream: tokens.next()?,
            consumer: tokens.next()?,
            origin,
            delivery: tokens.next()?.parse().ok()?,
            sequence: tokens.next()?.parse().ok()?,
            number: tokens.next()?.parse().ok()?,
            time: tokens.next()?.parse().ok()?,
            pending: tokens.next()?.parse().ok()?,
        })
    }

    /// Like `to_string`, with one allocation.
    pub(crate) fn text(&self) -> String {
        let mut text = String::with_capacity(self.stream.len() + self.consumer.len() + ACK_NUMBERS_BYTES);
        // Writing to memory cannot fail.
        let _ = write!(text, "{self}");
        text
    }

    /// The published message that is answered, in this instance.
    pub(crate) fn message(&self, instance: Instance) -> Option<MessageId> {
        let (node, epoch, seq) = self.origin.clone()?;
        Some(MessageId {
            instance,
            node,
            epoch,
            seq,
        })
    }
}

/// The tokens of a subject. They are so short that `str::split` takes several times as long.
fn short_tokens(subject: &str) -> impl Iterator<Item = &str> {
    let mut left = Some(subject);
    std::iter::from_fn(move || {
        let rest = left.take()?;
        let end = rest.bytes().position(|byte| byte == b'.').unwrap_or(rest.len());
        left = rest.get(end + 1..);
        rest.get(..end)
    })
}

impl fmt::Display for AckSubject<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("$JS.ACK.")?;
        if let Some((node, epoch, seq)) = &self.origin {
            let node = node.as_str().replace('.', DOT);
            write!(f, "_.{node}{SEPARATOR}{epoch}{SEPARATOR}{seq}.")?;
        }
        let Self {
            stream,
            consumer,
            delivery,
            sequence,
            number,
            time,
            pending,
            ..
        } = self;
        write!(f, "{stream}.{consumer}.{delivery}.{sequence}.{number}.{time}.{pending}")
    }
}

/// Whether a name can be a token of these subjects.
pub(crate) fn is_name(name: &str) -> bool {
    let is_forbidden = |character: char| {
        character.is_whitespace() || character.is_control() || matches!(character, '.' | '*' | '>' | '/' | '\\')
    };
    !name.is_empty() && name.len() <= 255 && !name.contains(is_forbidden)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_of_rights_has_each_request() {
        let listed = bellwether_tests::rights::entries(bellwether_tests::rights::Protocol::Nats);
        for (request, _) in Kind::ALL {
            assert!(
                listed.iter().any(|entry| entry.request == *request),
                "crates/manual/reference/rights.md lacks {request}"
            );
        }
    }

    #[test]
    fn requests_are_recognized_with_their_arguments() {
        let parse = |subject| match Published::parse(subject) {
            Some(Published::Request(request)) => Some(request),
            _ => None,
        };
        let create = parse("$JS.API.CONSUMER.CREATE.S.c.a.>").unwrap();
        assert_eq!(create.kind, Kind::ConsumerCreate);
        assert_eq!((create.stream(), create.consumer()), ("S", Some("c")));
        assert_eq!((create.after_stream(), create.filter()), (Some("c.a.>"), Some("a.>")));
        let names = parse("$JS.API.STREAM.NAMES").unwrap();
        assert_eq!(
            (names.kind, names.stream(), names.consumer()),
            (Kind::StreamNames, "", None)
        );
        assert_eq!(
            parse("$JS.API.CONSUMER.DURABLE.CREATE.S.c").unwrap().kind,
            Kind::DurableCreate
        );
        assert_eq!(parse("$JS.API.STREAM.MSG.GET.S").unwrap().kind, Kind::MessageGet);
        assert!(parse("$JS.API.INFOS").is_none() && parse("$JS.API").is_none() && parse("$JS.hub.API.INFO").is_none());
    }

    #[test]
    fn an_answer_names_the_delivery_wherever_it_comes_from() {
        let id: MessageId = "events/a.b-1/1767225600000/17".parse().unwrap();
        let ack = AckSubject {
            stream: "ORDERS",
            consumer: "billing",
            origin: Some((id.node.clone(), id.epoch, id.seq)),
            delivery: 2,
            sequence: 9,
            number: 3,
            time: 1_700_000_000_000_000_000,
            pending: 4,
        };
        let subject = ack.to_string();
        assert_eq!(
            subject,
            "$JS.ACK._.a_b-1:1767225600000:17.ORDERS.billing.2.9.3.1700000000000000000.4"
        );
        assert_eq!(Published::parse(&subject), Some(Published::Ack(ack.clone())));
        assert_eq!(
            Published::parse(&format!("{subject}.x1")),
            Some(Published::Ack(ack.clone()))
        );
        assert_eq!(ack.message(Instance::Events), Some(id));
        let short = AckSubject { origin: None, ..ack };
        let subject = short.to_string();
        assert_eq!(subject, "$JS.ACK.ORDERS.billing.2.9.3.1700000000000000000.4");
        assert_eq!(Published::parse(&subject), Some(Published::Ack(short)));
        for foreign in [
            "$JS.ACK._.a:1.ORDERS.billing.1.9.3.1.4",
            "$JS.ACK._.a:1:1.ORDERS.billing.x.9.3.1.4",
            "$JS.ACK.",
        ] {
            assert_eq!(Published::parse(foreign), None, "{foreign}");
        }
    }
}
