//! Answers to jobs, in the JSON form that requests and sockets have in common: `{"op":"done","job":ID}`, or `retry`,
//! `working` and `give_up`.

use std::borrow::Cow;
use std::future::ready;
use std::pin::Pin;
use std::str::FromStr;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bellwether::work::{Answer, AnswerError, GroupName, JobId, MAX_ACK_WAIT};
use bellwether::{MessageId, Node};
use bellwether_delivery::Refusal;
use bellwether_text::{excerpt, quantity, without_middle};
use serde::Deserialize;
use serde_json::Value;

/// The answers, as they are written.
pub(crate) const ANSWERS: [&str; 4] = ["done", "retry", "working", "give_up"];
/// How the client package begins an answer to a job that is done, up to the id.
const DONE: &str = r#"{"op":"done","job":""#;

/// An answer as the client has written it.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct AnswerFields<'a> {
    #[serde(borrow)]
    op: Cow<'a, str>,
    /// The work on a socket that the job belongs to. A request names the group in its path.
    pub(crate) id: Option<String>,
    /// Repeated in the reply of a socket.
    #[serde(rename = "ref")]
    pub(crate) reference: Option<String>,
    #[serde(borrow)]
    pub(crate) job: Cow<'a, str>,
    /// Seconds, or a duration with its unit.
    after: Option<Value>,
    reason: Option<String>,
    #[serde(default)]
    last: bool,
}

/// A job and its answer.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct JobAnswer {
    pub(crate) job: JobId,
    pub(crate) answer: Answer,
    /// Whether its worker gets no more jobs.
    is_last: bool,
}

/// Ready once the node that has published the message has the answer.
pub(crate) type Answering = Pin<Box<dyn Future<Output = Result<(), Refusal>> + Send>>;

impl AnswerFields<'_> {
    pub(crate) fn parse(&self) -> Result<JobAnswer, Refusal> {
        let job = self.job.parse::<JobId>();
        let job = job.map_err(|err| Refusal::bad_field(without_middle(err)))?;
        if self.after.is_some() && self.op != "retry" {
            return Err(Refusal::bad_field("`after` is for the answer `retry` only"));
        }
        if self.reason.is_some() && self.op != "retry" && self.op != "give_up" {
            return Err(Refusal::bad_field(
                "`reason` is for the answers `retry` and `give_up` only",
            ));
        }
        let answer = match self.op.as_ref() {
            "done" => Answer::Done,
            "working" => Answer::Working,
            "retry" => Answer::Retry {
                after: self.after.as_ref().map(parse_pause).transpose()?.unwrap_or_default(),
                reason: self.reason.clone().unwrap_or_default(),
            },
            "give_up" => Answer::GiveUp {
                reason: self
                    .reason
                    .clone()
                    .unwrap_or_else(|| "the worker has given up".to_owned()),
            },
            other => {
                let (given, answers) = (excerpt(other), ANSWERS.join(", "));
                return Err(Refusal::bad_field(format!(
                    "`op` is `{given}`; a job is answered with {answers}"
                )));
            }
        };
        Ok(JobAnswer {
            job,
            answer,
            is_last: self.last,
        })
    }
}

impl JobAnswer {
    /// Gives many answers to the node. Returns the outcomes in the same order.
    pub(crate) async fn send_all(answers: Vec<Self>, node: &Node, group: &GroupName) -> Vec<Result<(), AnswerError>> {
        for answer in answers.iter().filter(|answer| answer.is_last) {
            node.internals().end_worker_of(group, &answer.job);
        }
        let answers = answers.into_iter().map(|answered| (answered.job, answered.answer));
        node.answer_jobs(group, answers).await
    }

    /// Gives the answer to the node at once, and not only when the result is awaited: the worker may end before that,
    /// and would hand the job back.
    pub(crate) fn send(self, node: &Node, group: &GroupName) -> Answering {
        if self.is_last {
            node.internals().end_worker_of(group, &self.job);
        }
        let (node, group) = (node.clone(), group.clone());
        let mut answering: Answering =
            Box::pin(async move { Ok(node.answer_job(&group, &self.job, self.answer).await?) });
        match answering.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(outcome) => Box::pin(ready(outcome)),
            Poll::Pending => answering,
        }
    }
}

/// Parses a list of jobs that are all done, written as the client package does it: `[{"op":"done","job":ID},…]`. Most
/// lists are like this, and serde takes several times as long. Returns the answers, each with the id as it was written;
/// `None` for anything else, errors included.
pub(crate) fn parse_done(json: &[u8]) -> Option<Vec<(Cow<'_, str>, JobAnswer)>> {
    let mut rest = std::str::from_utf8(json.strip_prefix(b"[")?).ok()?;
    let (mut done, mut ids) = (Vec::new(), JobIds::default());
    loop {
        let (id, after) = rest.strip_prefix(DONE)?.split_once('"')?;
        let answered = JobAnswer {
            job: ids.parse(id)?,
            answer: Answer::Done,
            is_last: false,
        };
        done.push((Cow::Borrowed(id), answered));
        rest = after.strip_prefix('}')?;
        if rest == "]" {
            return Some(done);
        }
        rest = rest.strip_prefix(',')?;
    }
}

/// Parses the ids of many jobs. Nearly all are about messages of the same feed: then only the numbers differ.
#[derive(Debug, Default)]
struct JobIds<'a> {
    /// The last id that was parsed in full, and its text before the seq.
    last: Option<(JobId, &'a str)>,
}

impl<'a> JobIds<'a> {
    fn parse(&mut self, text: &'a str) -> Option<JobId> {
        if let Some(id) = self.parse_numbers(text) {
            return Some(id);
        }
        let id: JobId = text.parse().ok()?;
        let (feed, _) = text.rsplit_once('/')?;
        self.last = Some((id.clone(), feed));
        Some(id)
    }

    fn parse_numbers(&self, text: &str) -> Option<JobId> {
        let (last, feed) = self.last.as_ref()?;
        let (seq, delivery) = text.strip_prefix(feed)?.strip_prefix('/')?.split_once('#')?;
        let (seq, delivery) = (parse_number(seq)?, parse_number(delivery)?);
        let message = MessageId {
            seq,
            ..last.message.clone()
        };
        Some(JobId { message, delivery })
    }
}

/// Parses a number from 1 on in the one form that ids have: without a sign or leading zeros.
fn parse_number<T: FromStr>(text: &str) -> Option<T> {
    let is_number = text.starts_with(|first: char| matches!(first, '1'..='9'));
    text.parse().ok().filter(|_| is_number)
}

fn parse_pause(value: &Value) -> Result<Duration, Refusal> {
    let pause = match value {
        Value::Number(seconds) => seconds.as_u64().map(Duration::from_secs),
        Value::String(text) => quantity::seconds(text),
        _ => None,
    };
    pause.filter(|pause| *pause <= MAX_ACK_WAIT).ok_or_else(|| {
        let words = "`after` must be a whole number of seconds, or a duration such as 500ms or 10m, up to 7 days";
        Refusal::bad_field(words)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(json: &str) -> Result<Answer, String> {
        let fields: AnswerFields<'_> = serde_json::from_str(json).map_err(|err| err.to_string())?;
        let parsed = fields.parse().map_err(|err| err.words().to_owned())?;
        assert_eq!(parsed.job.to_string(), "events/a/1/17#2");
        Ok(parsed.answer)
    }

    #[test]
    fn each_answer_has_its_own_fields() {
        let job = r#""job":"events/a/1/17#2""#;
        let failed = |ms, reason: &str| {
            Ok(Answer::Retry {
                after: Duration::from_millis(ms),
                reason: reason.to_owned(),
            })
        };
        let retry = |ms| failed(ms, "");
        for (rest, expected) in [
            (r#""op":"done""#, Ok(Answer::Done)),
            (r#""op":"working","ref":"7","id":"w1""#, Ok(Answer::Working)),
            (r#""op":"retry""#, retry(0)),
            (r#""op":"retry","after":10"#, retry(10_000)),
            (r#""op":"retry","after":"10""#, retry(10_000)),
            (r#""op":"retry","after":"1.5s""#, retry(1_500)),
            (r#""op":"retry","reason":"no""#, failed(0, "no")),
            (
                r#""op":"give_up","reason":"no""#,
                Ok(Answer::GiveUp {
                    reason: "no".to_owned(),
                }),
            ),
        ] {
            assert_eq!(parse(&format!("{{{rest},{job}}}")), expected, "{rest}");
        }
        for (rest, expected) in [
            (r#""op":"ack""#, "done, retry, working, give_up"),
            (r#""op":"done","after":1"#, "`retry` only"),
            (r#""op":"done","reason":"no""#, "`retry` and `give_up` only"),
            (r#""op":"retry","after":"8d""#, "up to 7 days"),
            (r#""op":"retry","after":-1"#, "up to 7 days"),
            (r#""op":"retry","after":[]"#, "up to 7 days"),
            (r#""op":"done","why":1"#, "unknown field"),
        ] {
            let err = parse(&format!("{{{rest},{job}}}")).unwrap_err();
            assert!(err.contains(expected), "{rest}: {err}");
        }
        let err = parse(r#"{"op":"done","job":"events/a/1/17"}"#).unwrap_err();
        assert!(err.contains("the number of the delivery"), "{err}");
    }

    #[test]
    fn a_plain_list_of_jobs_that_are_done_is_parsed_without_serde() {
        let done = |id: &str| format!(r#"{{"op":"done","job":"{id}"}}"#);
        let ids = [
            "events/a/1/17#1",
            "events/a/1/18#2",
            "events/a/12/1#1",
            "events/b/1/18#1",
            "alerts/b/1/18446744073709551615#4294967295",
        ];
        let json = format!("[{}]", ids.map(done).join(","));
        let parsed = parse_done(json.as_bytes()).unwrap();
        let serde: Vec<AnswerFields<'_>> = serde_json::from_str(&json).unwrap();
        let expected = serde.iter().map(|fields| (fields.job.clone(), fields.parse().unwrap()));
        assert_eq!(parsed, expected.collect::<Vec<_>>());

        let first = done(ids[0]);
        for wrong in [
            "17",
            "17#",
            "17#0",
            "17#01",
            "17#+1",
            "017#1",
            "0#1",
            "+17#1",
            "17#1#1",
            "1/17#1",
            "17#4294967296",
        ] {
            let json = format!("[{first},{}]", done(&format!("events/a/1/{wrong}")));
            assert_eq!(parse_done(json.as_bytes()), None, "{json}");
        }
        for other in [
            String::new(),
            "[]".to_owned(),
            first.clone(),
            format!("[{first}"),
            format!("[{first},]"),
            format!("[{first}] "),
            format!(r#"[{first},{{"op":"retry","job":"events/a/1/18#1"}}]"#),
            format!(r#"[{first},{{"op":"done","job":"events/a/1/18#1","last":true}}]"#),
        ] {
            assert_eq!(parse_done(other.as_bytes()), None, "{other}");
        }
    }
}
