//! Parses jobs as nodes write them: `{"job":ID,"delivery":2,"pending":3,"message":{…}}`, with a `"number"` at the end if the
//! message is one of a stream.

use bytes::Bytes;
use serde::Deserialize;

use crate::enclosed::{Enclosed, MESSAGE_FIELD};
use crate::message::Message;

/// How nodes begin a job. Everything else is a notice.
const JOB: &[u8] = b"{\"job\":";

/// The fields of a job without its message.
#[derive(Deserialize)]
pub(super) struct JobFields {
    /// Id of this delivery of the message.
    pub(super) job: String,
    pub(super) delivery: u32,
    pub(super) pending: u64,
    #[serde(default)]
    pub(super) number: Option<u64>,
}

/// Whether an item from the stream of a worker is a job.
pub(super) fn is_job(json: &[u8]) -> bool {
    json.starts_with(JOB)
}

pub(super) fn parse_job(json: &Bytes) -> Result<(JobFields, Box<Message>), serde_json::Error> {
    let (fields, enclosed) = match JobFields::before_message(json) {
        Some((fields, at)) => (Some(fields), Enclosed::at(json, at)?),
        None => (None, Enclosed::find(json)?),
    };
    let fields = match fields {
        Some(fields) if enclosed.is_last_field() => fields,
        _ => enclosed.other_fields()?,
    };
    Ok((fields, Box::new(enclosed.message)))
}

impl JobFields {
    /// Parses the fields before the message, in the form in which nodes write it: `{"job":ID,"delivery":2,"pending":3`.
    /// Also returns where the message begins. `None` for any other form, which serde has to parse.
    fn before_message(json: &[u8]) -> Option<(Self, usize)> {
        let rest = json.strip_prefix(JOB)?.strip_prefix(b"\"")?;
        // At an escape or a control character, the prefix below does not match.
        let end = rest.iter().position(|byte| matches!(byte, b'"' | b'\\' | 0..b' '))?;
        let (job, rest) = rest.split_at_checked(end)?;
        let (delivery, rest) = split_number(rest.strip_prefix(b"\",\"delivery\":")?)?;
        let (pending, rest) = split_number(rest.strip_prefix(b",\"pending\":")?)?;
        let message = rest.strip_prefix(MESSAGE_FIELD)?;
        let fields = Self {
            job: std::str::from_utf8(job).ok()?.to_owned(),
            delivery: u32::try_from(delivery).ok()?,
            pending,
            number: None,
        };
        Some((fields, json.len() - message.len()))
    }
}

/// Splits off the number at the beginning. `None` unless it is valid JSON, which has no leading zeros.
fn split_number(json: &[u8]) -> Option<(u64, &[u8])> {
    let digits = json.iter().take_while(|byte| byte.is_ascii_digit()).count();
    let (digits, rest) = json.split_at_checked(digits)?;
    let number = std::str::from_utf8(digits).ok()?.parse().ok()?;
    (digits == b"0" || !digits.starts_with(b"0")).then_some((number, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_usual_beginning_of_a_job_is_parsed_without_serde() {
        let before = r#"{"job":"events/a/1/17#2","delivery":2,"pending":18446744073709551615"#;
        let json = format!(r#"{before},"message":{{"id":"events/a/1/17"}}}}"#);
        let (fields, at) = JobFields::before_message(json.as_bytes()).unwrap();
        assert_eq!(
            (fields.job.as_str(), fields.delivery, fields.pending),
            ("events/a/1/17#2", 2, u64::MAX)
        );
        assert_eq!(json.get(at..), Some(r#"{"id":"events/a/1/17"}}"#));
        for (given, other) in [
            ("events/a", r"events\/a"),
            ("events/a", "events/\ta"),
            (":2,", ":,"),
            (":2,", ":02,"),
            (":2,", ":4294967296,"),
            (":2,", ":2.0,"),
            (":2,", ":-2,"),
            (":2,", r#":2,"new":[],"#),
            ("18446744073709551615", "18446744073709551616"),
            (r#","message""#, r#" ,"message""#),
        ] {
            let json = json.replace(given, other);
            assert!(JobFields::before_message(json.as_bytes()).is_none(), "{json}");
        }
    }
}
