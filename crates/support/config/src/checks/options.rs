//! The settings of a check beside its target and its times: those of its alert, and those of HTTP.

use std::path::PathBuf;
use std::time::Duration;

use bellwether_message::Severity;
use bellwether_text::with_causes;

use super::{CheckKind, Probe};
use crate::secrets::read_lines_by;

const HEADER_FORM: &str = "write each header as `Name: value`";

/// The further settings of a check. [`CheckLayer`](super::CheckLayer) describes them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "each field is named after its key")]
pub struct CheckOptions {
    pub degraded_is_unhealthy: Option<bool>,
    pub(super) severity: Option<String>,
    pub grace: Option<Duration>,
    pub(super) headers: Option<Vec<String>>,
    pub headers_file: Option<PathBuf>,
    pub(super) expect_status: Option<Vec<String>>,
    pub expect_text: Option<String>,
    pub follow_redirects: bool,
    pub tls_ca_file: Option<PathBuf>,
    pub tls_server_name: Option<String>,
    pub tls_skip_verify: bool,
}

impl CheckOptions {
    /// The severity of its alert, if the check has its own.
    pub fn severity(&self) -> Option<Severity> {
        Severity::from_word(self.severity.as_ref()?).filter(|severity| *severity > Severity::Info)
    }

    /// Whether `expect_status` has this status; `None` without that setting.
    pub fn expects(&self, status: u16) -> Option<bool> {
        let forms = [status.to_string(), format!("{}xx", status / 100)];
        let mut expected = self.expect_status.as_ref()?.iter();
        Some(expected.any(|expected| forms.contains(&expected.to_ascii_lowercase())))
    }

    /// The names and values of all headers. Blocks while it reads `headers_file`.
    ///
    /// # Errors
    /// What is wrong with that file, without its content.
    pub fn read_headers(&self) -> Result<Vec<(String, String)>, String> {
        let mut headers = Vec::from_iter(self.headers.iter().flatten().filter_map(|line| header(line)));
        if let Some(file) = &self.headers_file {
            // Not by the rules for single secrets, which refuse `X-Api-Key: …` as an assignment.
            let lines = read_lines_by(file, |line| {
                Ok(Some(line.trim_ascii()).filter(|line| !matches!(line, [] | [b'#', ..])))
            });
            for (line, _) in lines.map_err(with_causes)? {
                let read = std::str::from_utf8(&line).ok().and_then(header);
                headers.push(read.ok_or_else(|| format!("{}: {HEADER_FORM}", file.display()))?);
            }
        }
        Ok(headers)
    }

    /// Returns the key that is wrong, and why.
    pub(super) fn check(&self, kind: &CheckKind) -> Result<(), (&'static str, String)> {
        let misplaced = self
            .first_of_http()
            .filter(|_| !matches!(kind, CheckKind::Probe(Probe::Http(_))));
        let are_statuses = |all: &Vec<String>| !all.is_empty() && all.iter().all(|text| is_status(text));
        let (key, problem) = if let Some(key) = misplaced {
            (key, "this key is only for a check with `http`")
        } else if self.severity.is_some() && self.severity().is_none() {
            ("severity", r#"write "warning", "error" or "critical""#)
        } else if self.headers.iter().flatten().any(|line| header(line).is_none()) {
            ("headers", HEADER_FORM)
        } else if !self.expect_status.as_ref().is_none_or(are_statuses) {
            (
                "expect_status",
                r#"write statuses from 200 to 599, such as 200 or ["2xx", 401]"#,
            )
        } else if self.expect_text.as_deref() == Some("") {
            ("expect_text", "the text is empty, so every body would have it")
        } else if !self.tls_server_name.as_deref().is_none_or(is_host_name) {
            (
                "tls_server_name",
                r#"write a host name without a port, such as "shop.example""#,
            )
        } else if self.tls_skip_verify && self.tls_ca_file.is_some() {
            (
                "tls_skip_verify",
                "with this key, `tls_ca_file` has no effect; remove one of the two",
            )
        } else {
            return Ok(());
        };
        Err((key, problem.to_owned()))
    }

    /// The first key that is set, and needs `http`.
    fn first_of_http(&self) -> Option<&'static str> {
        let keys = [
            ("headers", self.headers.is_some()),
            ("headers_file", self.headers_file.is_some()),
            ("expect_status", self.expect_status.is_some()),
            ("expect_text", self.expect_text.is_some()),
            ("follow_redirects", self.follow_redirects),
            ("tls_ca_file", self.tls_ca_file.is_some()),
            ("tls_server_name", self.tls_server_name.is_some()),
            ("tls_skip_verify", self.tls_skip_verify),
        ];
        keys.into_iter().find_map(|(key, is_set)| is_set.then_some(key))
    }
}

fn header(line: &str) -> Option<(String, String)> {
    let (name, value) = line.split_once(':').map(|(name, value)| (name.trim(), value.trim()))?;
    let is_of_name = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte);
    let is_valid = !name.is_empty() && name.bytes().all(is_of_name) && !value.contains(char::is_control);
    is_valid.then(|| (name.to_owned(), value.to_owned()))
}

fn is_status(text: &str) -> bool {
    matches!(
        text.as_bytes(),
        [b'2'..=b'5', b'0'..=b'9', b'0'..=b'9'] | [b'2'..=b'5', b'x' | b'X', b'x' | b'X']
    )
}

fn is_host_name(text: &str) -> bool {
    !text.is_empty()
        && text
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
}
