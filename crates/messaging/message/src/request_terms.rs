//! Where and until when a request is meant. Its headers say so, and the node of each responder holds it to them.

use std::time::Duration;

use crate::views::Tags;
use crate::{DraftError, Envelope, HeaderError, Headers, HeadersView, NodeId};

/// Header with the milliseconds for which the asker waits, counted from the timestamp of the request.
pub const TIME_LIMIT: &str = "bellwether-timeout-ms";
/// Headers with lists that are separated by commas: the hosts that are meant, the tags that they need, and hosts that are not meant.
const HOSTS: &str = "bellwether-hosts";
const TAGS: &str = "bellwether-tags";
const EXCEPT_HOSTS: &str = "bellwether-except-hosts";

/// All these headers.
pub const TERM_HEADERS: [&str; 4] = [TIME_LIMIT, HOSTS, TAGS, EXCEPT_HOSTS];

/// A selection of hosts, by their names and tags.
///
/// ```
/// use bellwether_message::Hosts;
///
/// let staging = Hosts::all().with_tag("env", "staging");
/// let two = Hosts::all().named("web-1").named("web-2");
/// ```
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Hosts {
    names: Vec<String>,
    tags: Vec<(String, String)>,
}

impl Hosts {
    /// All hosts.
    pub fn all() -> Self {
        Self::default()
    }

    /// Only the host with this name, and those that were named before.
    #[must_use]
    pub fn named(mut self, name: &str) -> Self {
        self.names.push(name.trim().to_owned());
        self
    }

    /// Only the hosts that also have this tag.
    #[must_use]
    pub fn with_tag(mut self, name: &str, value: &str) -> Self {
        self.tags.push((name.trim().to_owned(), value.trim().to_owned()));
        self
    }

    /// Whether the host with this name and these tags is selected.
    pub fn has(&self, node: &str, tags: &Tags) -> bool {
        let is_named = self.names.is_empty() || self.names.iter().any(|name| name == node);
        is_named && self.tags.iter().all(|(name, value)| tags.get(name) == Some(value))
    }

    /// The names, in the order in which they were given.
    #[doc(hidden)]
    pub fn names(&self) -> &[String] {
        &self.names
    }

    /// The tags as `dc=fra1,role=web`; `None` without any.
    #[doc(hidden)]
    pub fn tags_text(&self) -> Option<String> {
        let tags = Vec::from_iter(self.tags.iter().map(|(name, value)| format!("{name}={value}")));
        (!tags.is_empty()).then(|| tags.join(","))
    }
}

/// What the headers of a request say. A message without `reply_to` has no terms, whatever its headers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RequestTerms {
    /// How long the asker waits.
    pub time_limit: Option<Duration>,
    /// The hosts that are meant.
    pub hosts: Hosts,
    /// Hosts that are not meant, although `hosts` selects them.
    pub except: Vec<String>,
}

impl RequestTerms {
    /// Reads the headers of a request.
    ///
    /// # Errors
    /// [`DraftError::RequestHeader`]
    pub fn read(headers: HeadersView<'_>) -> Result<Self, DraftError> {
        let mut terms = Self::default();
        for (header, text) in headers.iter() {
            let wrong = |header, example| DraftError::RequestHeader { header, example };
            if header.eq_ignore_ascii_case(TIME_LIMIT) {
                let millis = text.trim().parse().map_err(|_| wrong(TIME_LIMIT, "2000"))?;
                terms.time_limit = Some(Duration::from_millis(millis));
            } else if header.eq_ignore_ascii_case(HOSTS) {
                terms
                    .hosts
                    .names
                    .extend(names(text).ok_or(wrong(HOSTS, "web-1,web-2"))?);
            } else if header.eq_ignore_ascii_case(EXCEPT_HOSTS) {
                terms
                    .except
                    .extend(names(text).ok_or(wrong(EXCEPT_HOSTS, "web-1,web-2"))?);
            } else if header.eq_ignore_ascii_case(TAGS) {
                for tag in text.split(',') {
                    let tag = tag.split_once('=').filter(|(name, _)| !name.trim().is_empty());
                    let (name, value) = tag.ok_or(wrong(TAGS, "env=staging,role=web"))?;
                    terms.hosts = terms.hosts.with_tag(name, value);
                }
            }
        }
        Ok(terms)
    }

    /// Sets the headers of the terms that it has.
    ///
    /// # Errors
    /// [`HeaderError`]
    pub fn write(&self, headers: &mut Headers) -> Result<(), HeaderError> {
        let list = |names: &[String]| (!names.is_empty()).then(|| names.join(","));
        let millis = |limit: Duration| u64::try_from(limit.as_millis()).unwrap_or(u64::MAX).to_string();
        for (header, text) in [
            (TIME_LIMIT, self.time_limit.map(millis)),
            (HOSTS, list(&self.hosts.names)),
            (TAGS, self.hosts.tags_text()),
            (EXCEPT_HOSTS, list(&self.except)),
        ] {
            if let Some(text) = text {
                headers.remove(header);
                headers.push(header, &text)?;
            }
        }
        Ok(())
    }

    /// Whether the request is not meant for every host.
    pub fn is_selective(&self) -> bool {
        self.hosts != Hosts::all() || !self.except.is_empty()
    }

    /// Whether the request is meant for a host. `tags` is called only if they matter.
    pub fn is_for(&self, node: &NodeId, tags: impl FnOnce() -> Tags) -> bool {
        let tags = if self.hosts.tags.is_empty() {
            Tags::new()
        } else {
            tags()
        };
        self.hosts.has(node.as_str(), &tags) && !self.except.iter().any(|name| name == node.as_str())
    }
}

/// `None` if one is no name. An empty variable in a script must not select everything.
fn names(list: &str) -> Option<impl Iterator<Item = String>> {
    let names = list.split(',').map(str::trim);
    let is_complete = names.clone().all(|name| NodeId::new(name).is_ok());
    is_complete.then(|| names.map(str::to_owned))
}

impl Envelope {
    /// The headers of a request that has any. Quick for a message without headers.
    #[doc(hidden)]
    pub fn request_headers(&self) -> Option<HeadersView<'_>> {
        let head = self.has_headers().then(|| self.head())?;
        head.reply_to().map(|_| head.headers())
    }

    /// Whether it is a request with a time limit.
    #[doc(hidden)]
    pub fn has_time_limit(&self) -> bool {
        self.request_headers()
            .is_some_and(|headers| headers.values(TIME_LIMIT).next().is_some())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Draft, Topic};

    fn request(headers: &[(&str, &str)]) -> Draft {
        let mut draft = Draft::new(Topic::new("deploy").unwrap(), "e").reply_to("events/_inbox:1");
        for (name, value) in headers {
            draft.headers.push(name, value).unwrap();
        }
        draft
    }

    #[test]
    fn terms_are_read_as_they_were_written() {
        let terms = RequestTerms {
            time_limit: Some(Duration::from_millis(1_500)),
            hosts: Hosts::all().named("a").named("b").with_tag("env", "a=b"),
            except: vec!["b".to_owned()],
        };
        let mut draft = request(&[("Bellwether-Hosts", "c"), ("Trace", "7")]);
        terms.write(&mut draft.headers).unwrap();
        assert_eq!(RequestTerms::read(draft.headers.view()), Ok(terms));
    }

    #[test]
    fn a_host_needs_its_name_and_all_tags_and_must_not_be_excepted() {
        let tags = || Tags::from([("env".to_owned(), "staging".to_owned())]);
        for (headers, is_for_b) in [
            (&[][..], true),
            (&[("Bellwether-Hosts", "a, b")], true),
            (&[("bellwether-hosts", "a"), ("bellwether-hosts", "b")], true),
            (&[("bellwether-hosts", "a,bb")], false),
            (&[("bellwether-tags", " env = staging ")], true),
            (&[("bellwether-tags", "env=staging,role=web")], false),
            (&[("bellwether-tags", "env=staging"), ("bellwether-hosts", "a")], false),
            (&[("bellwether-except-hosts", "b")], false),
        ] {
            let terms = RequestTerms::read(request(headers).headers.view()).unwrap();
            assert_eq!(terms.is_for(&NodeId::new("b").unwrap(), tags), is_for_b, "{headers:?}");
        }
    }

    #[test]
    fn a_request_with_terms_that_cannot_be_read_is_refused() {
        for header in [
            (TIME_LIMIT, "2s"),
            (TIME_LIMIT, "-1"),
            (HOSTS, ""),
            (HOSTS, "a,,b"),
            (TAGS, ""),
            (TAGS, "web"),
            (TAGS, "=web"),
            (HOSTS, "a b"),
            (EXCEPT_HOSTS, " "),
        ] {
            let mut draft = request(&[header]);
            assert!(draft.check(0).unwrap_err().to_string().contains(header.0), "{header:?}");
            draft.reply_to = None;
            assert_eq!(draft.check(0), Ok(()));
        }
    }
}
