//! URL paths and queries with encoded parts.

use std::ops::Deref;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// Everything but the unreserved characters of RFC 3986 and `:`, which is allowed in paths and queries, and frequent in
/// topics.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~')
    .remove(b':');

/// The path of a URL. Segments are encoded when they are added.
#[derive(Debug, Clone)]
pub struct Path {
    text: String,
}

impl Path {
    /// A path that is encoded already and does not end with a slash.
    pub fn new(path: impl Into<String>) -> Self {
        Self { text: path.into() }
    }

    /// Adds a segment, encoded.
    #[must_use]
    pub fn segment(mut self, name: &str) -> Self {
        self.text.push('/');
        push_encoded(&mut self.text, name);
        self
    }

    /// Begins a query after the path.
    pub fn query(self) -> Query {
        Query {
            text: self.text,
            separator: '?',
        }
    }

    /// The encoded text.
    pub fn as_str(&self) -> &str {
        &self.text
    }
}

impl Deref for Path {
    type Target = str;

    fn deref(&self) -> &str {
        &self.text
    }
}

/// A path with a query. Values are encoded when they are added.
#[derive(Debug, Clone)]
pub struct Query {
    text: String,
    separator: char,
}

impl Query {
    /// Adds a parameter. The key must not need encoding.
    pub fn add(&mut self, key: &str, value: &str) {
        self.text.push(self.separator);
        self.text.push_str(key);
        self.text.push('=');
        push_encoded(&mut self.text, value);
        self.separator = '&';
    }

    /// Adds a parameter if it has a value.
    pub fn add_given(&mut self, key: &str, value: Option<&str>) {
        if let Some(value) = value {
            self.add(key, value);
        }
    }

    /// The encoded text.
    pub fn as_str(&self) -> &str {
        &self.text
    }
}

impl Deref for Query {
    type Target = str;

    fn deref(&self) -> &str {
        &self.text
    }
}

fn push_encoded(to: &mut String, text: &str) {
    to.extend(utf8_percent_encode(text, ENCODED));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_values_are_encoded() {
        let mut query = Path::new("/v1/thresholds").segment("a/b é?#").query();
        query.add("topic", "50 % full:x&y=z");
        query.add_given("none", None);
        query.add_given("some", Some("+"));
        assert_eq!(
            query.as_str(),
            "/v1/thresholds/a%2Fb%20%C3%A9%3F%23?topic=50%20%25%20full:x%26y%3Dz&some=%2B"
        );
    }
}
