//! What is wrong with a JSON value, as a short list made from the validator's tree of errors.

use std::fmt;

use bellwether_text::{shortened, without_middle};
use boon::{ErrorKind, ValidationError};

/// Maximum number of problems that are listed. Further problems are counted.
const MAX_PROBLEMS: usize = 20;
/// A longer path is cut, in bytes.
const MAX_PATH_BYTES: usize = 256;

/// One thing that is wrong with a JSON value.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Problem {
    /// The place as a JSON Pointer, such as `/items/0/price`; empty for the whole value.
    pub path: String,
    /// What is wrong there.
    pub words: String,
}

impl Problem {
    /// A problem of the whole value.
    pub(super) fn of_whole(words: String) -> Self {
        let path = String::new();
        Self { path, words }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.path.is_empty() {
            true => f.write_str(&self.words),
            false => write!(f, "`{}`: {}", without_middle(&self.path), self.words),
        }
    }
}

/// The problems in one line, with the number of further problems.
pub(super) fn listed(problems: &[Problem], more: usize) -> String {
    let mut parts: Vec<String> = problems.iter().map(ToString::to_string).collect();
    if more > 0 {
        parts.push(format!("and {more} more"));
    }
    parts.join("; ")
}

/// The first problems of an error, at least one, and the number of further problems.
pub(super) fn of(error: &ValidationError<'_, '_>) -> (Vec<Problem>, usize) {
    let mut found = Found::default();
    found.add(error);
    found.problems.sort_unstable();
    found.problems.dedup();
    (found.problems, found.more)
}

/// A name as one step of a JSON Pointer.
pub(super) fn step(name: &str) -> String {
    format!("/{}", name.replace('~', "~0").replace('/', "~1"))
}

#[derive(Default)]
struct Found {
    problems: Vec<Problem>,
    more: usize,
}

impl Found {
    fn add(&mut self, error: &ValidationError<'_, '_>) {
        match &error.kind {
            ErrorKind::Group | ErrorKind::Schema { .. } | ErrorKind::Reference { .. } | ErrorKind::AllOf
                if !error.causes.is_empty() =>
            {
                error.causes.iter().for_each(|cause| self.add(cause));
            }
            ErrorKind::AnyOf | ErrorKind::OneOf(None) => match intended_alternative(error) {
                Some(cause) => self.add(cause),
                None => self.push(error, None, "matches none of the alternatives"),
            },
            ErrorKind::Required { want: names }
            | ErrorKind::Dependency { missing: names, .. }
            | ErrorKind::DependentRequired { missing: names, .. } => {
                names.iter().for_each(|name| self.push(error, Some(name), "missing"));
            }
            ErrorKind::AdditionalProperties { got } => {
                got.iter().for_each(|name| self.push(error, Some(name), "not allowed"));
            }
            ErrorKind::FalseSchema | ErrorKind::Not => self.push(error, None, "not allowed"),
            ErrorKind::Type { got, want } => {
                let want: Vec<String> = want.iter().map(|kind| kind.to_string()).collect();
                self.push(error, None, format_args!("must be {}, not {got}", want.join(" or ")));
            }
            ErrorKind::Format { want, err, .. } if want.starts_with(super::standalone::DECIMALS) => {
                self.push(error, None, err);
            }
            kind => self.push(error, None, kind),
        }
    }

    /// Adds a problem at the place of an error, or at a field of the object there.
    fn push(&mut self, error: &ValidationError<'_, '_>, field: Option<&str>, words: impl fmt::Display) {
        if self.problems.len() >= MAX_PROBLEMS {
            self.more += 1;
            return;
        }
        let path = format!("{}{}", error.instance_location, field.map(step).unwrap_or_default());
        self.problems.push(Problem {
            path: shortened(&path, MAX_PATH_BYTES).to_owned(),
            words: without_middle(words),
        });
    }
}

/// The error of the only alternative that has the value's type, such as the object in "an object or null".
fn intended_alternative<'a, 's, 'v>(error: &'a ValidationError<'s, 'v>) -> Option<&'a ValidationError<'s, 'v>> {
    let depth = error.instance_location.tokens.len();
    let has_other_type = |cause: &ValidationError<'_, '_>| {
        matches!(cause.kind, ErrorKind::Type { .. }) && cause.instance_location.tokens.len() == depth
    };
    let mut intended = error.causes.iter().filter(|cause| !has_other_type(cause));
    intended.next().filter(|_| intended.next().is_none())
}
