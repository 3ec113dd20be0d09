//! Names of endpoints.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use bellwether_message::webhook_group::{group_of, webhook_of};
use bellwether_message::{GroupName, Instance, string_conversions};
use bellwether_text::excerpt;
use bellwether_text::value::trim;
use serde::{Deserialize, Serialize};

/// Maximum length of an endpoint's name in bytes. With the instance, it must fit into the name of a work group.
pub const MAX_NAME_BYTES: usize = 40;

/// Name of an endpoint: 1 to [`MAX_NAME_BYTES`] letters, digits, `_` and `-`. Cloning shares the text.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct EndpointName(Arc<str>);

impl EndpointName {
    /// The whole text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The work group whose jobs are the messages of an instance for this endpoint: `webhook-NAME-INSTANCE`.
    pub fn group(&self, instance: Instance) -> Option<GroupName> {
        // Always valid: the parts are, and together they are short enough.
        GroupName::new(&group_of(self.as_str(), instance)).ok()
    }
}

/// Name of the endpoint to which a work group [belongs](EndpointName::group); `None` for other groups.
pub fn endpoint_of(group: &str) -> Option<&str> {
    webhook_of(group)
}

impl FromStr for EndpointName {
    type Err = EndpointNameError;

    fn from_str(text: &str) -> Result<Self, EndpointNameError> {
        let text = trim(text);
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-');
        match (1..=MAX_NAME_BYTES).contains(&text.len()) && text.bytes().all(is_allowed) {
            true => Ok(Self(text.into())),
            false => Err(EndpointNameError { given: excerpt(text) }),
        }
    }
}

impl fmt::Display for EndpointName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

string_conversions!(EndpointName);

/// Text that cannot be the name of an endpoint.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{given}` cannot be the name of an endpoint; use 1 to {MAX_NAME_BYTES} letters, digits, `_` and `-`")]
pub struct EndpointNameError {
    /// The rejected text, escaped and shortened.
    given: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_fits_into_the_name_of_a_group_for_every_instance() {
        let longest: EndpointName = "x".repeat(MAX_NAME_BYTES).parse().unwrap();
        for instance in Instance::ALL {
            let group = longest.group(instance).unwrap();
            assert!(group.as_str().ends_with(instance.name()));
        }
        assert_eq!(" Billing_2 ".parse::<EndpointName>().unwrap().as_str(), "Billing_2");
        for text in ["", "a b", "a/b", "a.b", "é", &"x".repeat(MAX_NAME_BYTES + 1)] {
            assert!(text.parse::<EndpointName>().is_err(), "{text}");
        }
    }

    #[test]
    fn the_group_of_an_endpoint_names_it() {
        for name in ["a", "a-events", "a_b-1"] {
            let name: EndpointName = name.parse().unwrap();
            let group = name.group(Instance::Alerts).unwrap();
            assert_eq!(endpoint_of(group.as_str()), Some(name.as_str()));
        }
        assert_eq!(endpoint_of("billing"), None);
        assert_eq!(endpoint_of("webhook-x"), None);
    }
}
