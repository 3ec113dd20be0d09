//! The error for an action without permission.

use std::fmt;

use bellwether_message::Instance;

use crate::local::{ACCOUNT_PREFIX, UNKNOWN};

// Neither step names the group `bellwether`, whose members can read the cluster secret.
pub(crate) const TO_BE_TRUSTED: &str = "use sudo, or add the account to `trusted_accounts` in the node's configuration";
const TO_READ_LOGS: &str = "use sudo, or add the account to the group `systemd-journal` or to `trusted_accounts`";
/// Without an account, only a token helps.
const TO_BE_KNOWN: &str =
    "send a token, or connect from an account that the node's container knows, and wait for the answer";

/// An action that needs a permission.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// To publish messages.
    Publish,
    /// To subscribe to messages.
    Subscribe,
    /// To see the state of the node and its mesh.
    Look,
    /// To administer the node.
    Administer,
    /// To change endpoints.
    AdministerEndpoints,
}

/// The policy does not permit an action.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub struct Denied {
    /// The action that was refused.
    pub action: Action,
    /// The instance, if the action concerns messages.
    pub instance: Option<Instance>,
    /// The topic or pattern as it was given, if the action concerns messages.
    pub topic: Option<String>,
    /// Name of the principal that asked, or `account:NAME` for an account of the node's host.
    pub principal: String,
}

impl fmt::Display for Denied {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let target = match (self.instance, &self.topic) {
            (Some(instance), Some(topic)) => format!("{instance}/{}", topic.escape_debug()),
            (Some(instance), None) => instance.to_string(),
            (None, _) => "any topic".to_owned(),
        };
        let (what, permission) = match self.action {
            Action::Publish => (format!("publish to {target}"), None),
            Action::Subscribe => (format!("receive anything on {target}"), None),
            Action::Look => ("look".to_owned(), Some("look")),
            Action::Administer => ("administer".to_owned(), Some("administer")),
            Action::AdministerEndpoints => ("administer endpoints".to_owned(), Some("administer_endpoints")),
        };
        let is_about_logs = self.action == Action::Subscribe && self.instance == Some(Instance::Logging);
        let step = if is_about_logs { TO_READ_LOGS } else { TO_BE_TRUSTED };
        if let Some(words) = words_for_account(&self.principal, &what, step) {
            return f.write_str(&words);
        }
        write!(f, "`{}` may not {what}", self.principal.escape_debug())?;
        permission.map_or(Ok(()), |permission| {
            write!(f, "; that needs the permission `{permission}`")
        })
    }
}

/// `None` if the principal is no account.
pub(crate) fn words_for_account(principal: &str, what: &str, step: &str) -> Option<String> {
    Some(match principal.strip_prefix(ACCOUNT_PREFIX)? {
        UNKNOWN => format!("a client whose account the node cannot see may not {what}; {TO_BE_KNOWN}"),
        name => format!("the account `{}` may not {what}; {step}", name.escape_debug()),
    })
}
