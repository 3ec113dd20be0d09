//! Parses the frames of a client.

use bellwether::work::GroupName;
use bellwether_delivery::{Beginning, MAX_CAPACITY, Reason, Refusal, SubscriptionFilter};
use bellwether_text::excerpt;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::lists::{MAX_BYTES, MAX_FRAMES};
use crate::durable::job_answer::{ANSWERS, AnswerFields, JobAnswer};
use crate::http::body::{parse_beside, parse_flat, parse_json};
use crate::messaging::message_line::MessageLine;
use crate::messaging::patterns::Patterns;
use crate::messaging::subscribe::{parse_choice, parse_from};
use crate::operating::backends::BackendSelection;
use crate::operating::views::HostSelection;

/// Maximum length of a subscription's id and of `ref`.
const MAX_ID_BYTES: usize = 128;
/// Maximum length of `hosts`, and of `tags`. A watch keeps them.
const MAX_SELECTION_BYTES: usize = 4096;

/// A frame from the client.
#[derive(Debug)]
pub(crate) enum ClientFrame<'a> {
    Subscribe(Subscribe),
    Credit {
        id: String,
        credit: u32,
    },
    Drain {
        id: String,
    },
    Unsubscribe {
        id: String,
    },
    /// Boxed, because most other requests are far smaller.
    Publish(Box<MessageLine<'a>>),
    Ping {
        reference: Option<String>,
    },
    Work(StartWork),
    Capacity {
        id: String,
        jobs: u32,
    },
    Answer(Box<Answered>),
    WatchMembers {
        id: String,
        selection: HostSelection,
    },
    WatchBackends {
        id: String,
        selection: BackendSelection,
    },
}

/// A request to subscribe.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Subscribe {
    pub(crate) id: String,
    pub(crate) patterns: Patterns,
    pub(crate) from: Beginning,
    pub(crate) filter: SubscriptionFilter,
    /// `None`: unlimited.
    pub(crate) credit: Option<u32>,
}

/// A request to work on a group.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct StartWork {
    pub(crate) id: String,
    pub(crate) group: GroupName,
    /// The topics of the group, for one that does not exist yet.
    pub(crate) topics: Patterns,
    pub(crate) capacity: u32,
}

/// An answer to a job.
#[derive(Debug)]
pub(crate) struct Answered {
    pub(crate) id: String,
    reference: Option<String>,
    pub(crate) answer: JobAnswer,
}

/// An invalid frame: the error, and the request that it concerns.
#[derive(Debug)]
pub(crate) struct RequestError {
    pub(crate) request: RequestId,
    pub(crate) err: Refusal,
}

/// Identifies the request that an answer belongs to.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub(crate) struct RequestId {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) id: Option<String>,
    #[serde(rename = "ref", skip_serializing_if = "Option::is_none")]
    pub(crate) reference: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) job: Option<Box<str>>,
}

/// Fields common to all frames. All other fields are parsed once `op` is known.
#[derive(Deserialize)]
struct Head {
    op: String,
    id: Option<String>,
    #[serde(rename = "ref")]
    reference: Option<String>,
}

/// The fields of most requests.
#[derive(Deserialize)]
#[serde(tag = "op", rename_all = "snake_case", deny_unknown_fields)]
enum Fields {
    Subscribe {
        id: String,
        patterns: Vec<String>,
        from: Option<String>,
        severity: Option<String>,
        scope: Option<String>,
        echo: Option<bool>,
        credit: Option<u32>,
        presence: Option<bool>,
        enter: Option<Value>,
        at_once: Option<bool>,
    },
    Drain {
        id: String,
    },
    Credit {
        id: String,
        n: u32,
    },
    Unsubscribe {
        id: String,
    },
    Ping {
        #[serde(rename = "ref")]
        reference: Option<String>,
    },
    Work {
        id: String,
        group: String,
        #[serde(default)]
        patterns: Vec<String>,
        capacity: Option<u32>,
    },
    Capacity {
        id: String,
        n: u32,
    },
    WatchMembers {
        id: String,
        hosts: Option<String>,
        tags: Option<String>,
    },
    WatchBackends {
        id: String,
        services: Option<String>,
        hosts: Option<String>,
        tags: Option<String>,
    },
}

impl<'a> ClientFrame<'a> {
    pub(crate) fn parse(text: &'a str) -> Result<Self, RequestError> {
        let frame = text.as_bytes();
        let head = parse_head(frame).map_err(|err| RequestError {
            request: RequestId::default(),
            err,
        })?;
        let parsed = check_ids(&head).and_then(|()| Self::parse_fields(&head.op, frame));
        parsed.map_err(|err| {
            // Oversized ids are not repeated.
            let is_short = |text: &String| text.len() <= MAX_ID_BYTES;
            let request = RequestId {
                id: head.id.filter(is_short),
                reference: head.reference.filter(is_short),
                job: None,
            };
            RequestError { request, err }
        })
    }

    /// The id of the subscription, if the frame is a `credit`.
    pub(crate) fn credited(text: &str) -> Option<String> {
        parse_head(text.as_bytes()).ok().filter(|head| head.op == "credit")?.id
    }

    fn parse_fields(op: &str, frame: &'a [u8]) -> Result<Self, Refusal> {
        match op {
            "publish" => Ok(Self::Publish(Box::new(
                parse_beside(frame, "payload").map_err(of_frame)?,
            ))),
            "subscribe" | "credit" | "drain" | "unsubscribe" | "ping" | "work" | "capacity" | "watch_members"
            | "watch_backends" => Self::from_fields(parse(frame)?),
            answer if ANSWERS.contains(&answer) => Ok(Self::Answer(Box::new(Answered::parse(parse(frame)?)?))),
            other => {
                let words = format!(
                    "`op` is `{}`; use subscribe, credit, drain, unsubscribe, publish, watch_members, watch_backends or ping, \
                     and for work groups work, capacity, done, retry, working or give_up",
                    excerpt(other)
                );
                Err(Refusal::new(Reason::BadFrame, words))
            }
        }
    }

    fn from_fields(fields: Fields) -> Result<Self, Refusal> {
        Ok(match fields {
            Fields::Subscribe {
                id,
                patterns,
                from,
                severity,
                scope,
                echo,
                credit,
                presence,
                enter,
                at_once,
            } => Self::Subscribe(Subscribe {
                id,
                patterns: parse_patterns(&patterns)?,
                from: from.as_deref().map(parse_from).transpose()?.unwrap_or_default(),
                filter: SubscriptionFilter {
                    skips_history: false,
                    answers_at_once: at_once == Some(true),
                    skips_own: echo == Some(false),
                    search: None,
                    presence: Patterns::presence(
                        patterns.first().map(String::as_str),
                        presence == Some(true),
                        enter.map(|data| data.to_string()).as_deref(),
                    )?,
                    severity: severity.map(|text| parse_choice("severity", &text)).transpose()?,
                    scope: scope
                        .map(|text| parse_choice("scope", &text))
                        .transpose()?
                        .unwrap_or_default(),
                },
                credit,
            }),
            Fields::Credit { id, n } => Self::Credit { id, credit: n },
            Fields::Drain { id } => Self::Drain { id },
            Fields::Unsubscribe { id } => Self::Unsubscribe { id },
            Fields::Ping { reference } => Self::Ping { reference },
            Fields::Work {
                id,
                group,
                patterns,
                capacity,
            } => Self::Work(StartWork {
                id,
                group: GroupName::new(&group).map_err(Refusal::bad_field)?,
                topics: match patterns.is_empty() {
                    true => Patterns::default(),
                    false => parse_patterns(&patterns)?,
                },
                capacity: check_capacity(capacity.unwrap_or(1))?,
            }),
            Fields::Capacity { id, n } => Self::Capacity {
                id,
                jobs: check_capacity(n)?,
            },
            Fields::WatchMembers { id, hosts, tags } => {
                check_selection(&[&hosts, &tags])?;
                let selection = HostSelection::parse(hosts.as_deref(), tags.as_deref());
                let selection = selection.map_err(|err| Refusal::bad_field(err.words()))?;
                Self::WatchMembers { id, selection }
            }
            Fields::WatchBackends {
                id,
                services,
                hosts,
                tags,
            } => {
                check_selection(&[&services, &hosts, &tags])?;
                let selection = BackendSelection::parse(services.as_deref(), hosts.as_deref(), tags.as_deref());
                let selection = selection.map_err(|err| Refusal::bad_field(err.words()))?;
                Self::WatchBackends { id, selection }
            }
        })
    }
}

fn check_selection(fields: &[&Option<String>]) -> Result<(), Refusal> {
    if fields
        .iter()
        .copied()
        .flatten()
        .any(|text| text.len() > MAX_SELECTION_BYTES)
    {
        let words = format!("`services`, `hosts` and `tags` may each have up to {MAX_SELECTION_BYTES} bytes");
        return Err(Refusal::bad_field(words));
    }
    Ok(())
}

impl Answered {
    fn parse(fields: AnswerFields<'_>) -> Result<Self, Refusal> {
        let answer = fields.parse()?;
        let Some(id) = fields.id else {
            let words = "`id` is missing: give that of the work which the job belongs to";
            return Err(Refusal::bad_field(words));
        };
        Ok(Self {
            id,
            reference: fields.reference,
            answer,
        })
    }

    /// The fields that the reply to this answer repeats, so that the client recognises it.
    pub(crate) fn request(&self) -> RequestId {
        RequestId {
            id: Some(self.id.clone()),
            reference: self.reference.clone(),
            job: Some(self.answer.job.to_string().into()),
        }
    }
}

impl RequestId {
    pub(crate) fn subscription(id: impl Into<String>) -> Self {
        Self {
            id: Some(id.into()),
            ..Self::default()
        }
    }

    pub(crate) fn reference(reference: Option<String>) -> Self {
        Self {
            reference,
            ..Self::default()
        }
    }
}

/// Requires an object: serde would also accept a list, as the fields in order.
fn parse_head(frame: &[u8]) -> Result<Head, Refusal> {
    if frame.trim_ascii_start().first() != Some(&b'{') {
        let words = format!(
            "a frame is a JSON object such as {{\"op\":\"ping\"}}; a list has 1 to {MAX_FRAMES} of them, in up to {} KiB",
            MAX_BYTES / 1024
        );
        return Err(Refusal::new(Reason::BadFrame, words));
    }
    parse_flat(frame).map_err(of_frame)
}

fn parse<'a, T: Deserialize<'a>>(frame: &'a [u8]) -> Result<T, Refusal> {
    parse_json(frame).map_err(of_frame)
}

fn of_frame(err: Refusal) -> Refusal {
    err.map_words(|words| words.replace("the body", "the frame"))
}

fn check_ids(head: &Head) -> Result<(), Refusal> {
    for (name, text) in [("id", &head.id), ("ref", &head.reference)] {
        match text {
            Some(text) if text.len() > MAX_ID_BYTES || (name == "id" && text.is_empty()) => {
                let words = format!("`{name}` has {} bytes; 1 to {MAX_ID_BYTES} are allowed", text.len());
                return Err(Refusal::new(Reason::BadId, words));
            }
            _ => {}
        }
    }
    Ok(())
}

/// Parses `instance/pattern` texts, of which there must be some.
fn parse_patterns(texts: &[String]) -> Result<Patterns, Refusal> {
    let mut patterns = Patterns::default();
    for pattern in texts {
        patterns.add(pattern)?;
    }
    patterns.check()?;
    Ok(patterns)
}

fn check_capacity(jobs: u32) -> Result<u32, Refusal> {
    match jobs <= MAX_CAPACITY {
        true => Ok(jobs),
        false => {
            let words = format!("the capacity must be a number of jobs up to {MAX_CAPACITY}; 0 pauses");
            Err(Refusal::bad_field(words))
        }
    }
}

#[cfg(test)]
mod tests {
    use bellwether::subscriptions::SubscriptionScope;

    use super::*;

    #[test]
    fn a_subscription_has_the_scope_that_its_frame_names() {
        let scope = |field: &str| {
            let frame = format!(r#"{{"op":"subscribe","id":"s","patterns":["events/t"]{field}}}"#);
            match ClientFrame::parse(&frame) {
                Ok(ClientFrame::Subscribe(subscribe)) => Some(subscribe.filter.scope),
                _ => None,
            }
        };
        assert_eq!(scope(""), Some(SubscriptionScope::Mesh));
        assert_eq!(scope(r#","scope":"zone""#), Some(SubscriptionScope::Zone));
        assert_eq!(scope(r#","scope":"fra1""#), None);
    }
}
