//! The access policy of a node as it is configured.

use std::str::FromStr;

use bellwether_text::excerpt;
use bellwether_text::value::trim;

use crate::claims::ClaimsError;
use crate::limits::{Limits, LimitsOverride};
use crate::local::AccountPolicy;
use crate::permission::{Permission, PermissionError};
use crate::rules::Grant;
use crate::user::{USER_PREFIX, check_user_name};

/// The name of clients without credentials.
pub const ANONYMOUS: &str = "anonymous";

const MAX_NAME_BYTES: usize = 64;

/// The permissions and limits of clients.
#[derive(Debug, Clone, Default)]
pub struct Policy {
    /// `None`: clients need no credentials.
    pub(crate) closed: Option<Closed>,
    /// Limits the clients of a policy that is not closed.
    pub(crate) accounts: Option<AccountPolicy>,
    pub(crate) limits: Limits,
}

/// The clients that a policy serves, if not all may do everything.
#[derive(Debug, Clone, Default)]
pub(crate) struct Closed {
    pub(crate) anonymous: Option<Grant>,
    pub(crate) principals: Vec<Principal>,
}

impl Policy {
    /// Every client may do everything, within limits. Credentials are not verified.
    pub fn open() -> Self {
        Self::default()
    }

    /// Clients may do only what a principal or a token grants.
    pub fn closed() -> Self {
        Self {
            closed: Some(Closed::default()),
            ..Self::default()
        }
    }

    /// Closes the policy, and adds a principal.
    #[must_use]
    pub fn with_principal(mut self, principal: Principal) -> Self {
        self.closed.get_or_insert_default().principals.push(principal);
        self
    }

    /// Closes the policy, and grants permissions to clients without credentials.
    #[must_use]
    pub fn with_anonymous(mut self, grant: Grant) -> Self {
        self.closed.get_or_insert_default().anonymous = Some(grant);
        self
    }

    /// Gives clients rights by their accounts, unless the policy is closed.
    #[doc(hidden)]
    #[must_use]
    pub fn with_accounts(mut self, accounts: AccountPolicy) -> Self {
        self.accounts = Some(accounts);
        self
    }

    /// Sets the general limits, for principals that have none of their own.
    #[must_use]
    pub fn with_limits(mut self, limits: Limits) -> Self {
        self.limits = limits;
        self
    }

    /// Whether every client may do everything.
    pub fn is_open(&self) -> bool {
        self.closed.is_none() && self.accounts.is_none()
    }
}

/// A named client, or group of clients. On a Unix socket it is recognized by user or group, elsewhere by a token with
/// its name. Such a token adds its own permissions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Principal {
    pub(crate) name: String,
    pub(crate) uids: Vec<u32>,
    pub(crate) gids: Vec<u32>,
    pub(crate) grant: Grant,
    pub(crate) limits: LimitsOverride,
}

impl Principal {
    /// A principal with these permissions.
    pub fn new(name: impl Into<String>, grant: Grant) -> Self {
        Self {
            name: name.into(),
            uids: Vec::new(),
            gids: Vec::new(),
            grant,
            limits: LimitsOverride::default(),
        }
    }

    /// Recognizes clients on a Unix socket by this user. Users take precedence over groups, and the first match counts.
    #[must_use]
    pub fn with_uid(mut self, uid: u32) -> Self {
        self.uids.push(uid);
        self
    }

    /// Recognizes clients on a Unix socket by this group.
    #[must_use]
    pub fn with_gid(mut self, gid: u32) -> Self {
        self.gids.push(gid);
        self
    }

    /// Sets limits of its own, in place of the general ones.
    #[must_use]
    pub fn with_limits(mut self, limits: LimitsOverride) -> Self {
        self.limits = limits;
        self
    }

    /// The principal's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The users that it is recognized by.
    pub fn uids(&self) -> &[u32] {
        &self.uids
    }

    /// The groups that it is recognized by.
    pub fn gids(&self) -> &[u32] {
        &self.gids
    }

    /// The principal's permissions.
    pub fn grant(&self) -> &Grant {
        &self.grant
    }

    /// The principal's own limits.
    pub fn limits(&self) -> &LimitsOverride {
        &self.limits
    }

    /// Checks whether a text can be the name of a principal or token. Names appear in logs and messages.
    ///
    /// # Errors
    /// [`ClaimsError::Name`] if it cannot.
    pub fn check_name(name: &str) -> Result<(), ClaimsError> {
        let allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'@' | b'-');
        let is_name = (1..=MAX_NAME_BYTES).contains(&name.len()) && name.bytes().all(allowed) && name != ANONYMOUS;
        match is_name {
            true => Ok(()),
            false => Err(ClaimsError::Name { given: excerpt(name) }),
        }
    }

    /// Checks whether a text is a name that can be blocked: that of a principal, or `user:NAME`.
    ///
    /// # Errors
    /// [`ClaimsError::Name`] or [`ClaimsError::UserName`] if it is not.
    pub fn check_name_to_block(name: &str) -> Result<(), ClaimsError> {
        match name.strip_prefix(USER_PREFIX) {
            Some(user) => check_user_name(user),
            None => Self::check_name(name),
        }
    }
}

/// One permission of clients without credentials: `look`, `administer`, `administer_endpoints`, `publish metrics:*`,
/// `subscribe alerts:*`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AnonymousRight {
    /// `look`
    Look,
    /// `administer`
    Administer,
    /// `administer_endpoints`
    AdministerEndpoints,
    /// `publish INSTANCE:PATTERN`
    Publish(Permission),
    /// `subscribe INSTANCE:PATTERN`
    Subscribe(Permission),
}

impl AnonymousRight {
    /// Adds the permission to a grant.
    pub fn add_to(self, grant: &mut Grant) {
        match self {
            Self::Look => grant.look = true,
            Self::Administer => grant.administer = true,
            Self::AdministerEndpoints => grant.administer_endpoints = true,
            Self::Publish(permission) => grant.allow_publish.push(permission),
            Self::Subscribe(permission) => grant.allow_subscribe.push(permission),
        }
    }
}

impl FromStr for AnonymousRight {
    type Err = AnonymousRightError;

    fn from_str(text: &str) -> Result<Self, AnonymousRightError> {
        let text = trim(text);
        match text.split_once(char::is_whitespace) {
            None if text == "look" => Ok(Self::Look),
            None if text == "administer" => Ok(Self::Administer),
            None if text == "administer_endpoints" => Ok(Self::AdministerEndpoints),
            Some(("publish", permission)) => Ok(Self::Publish(permission.parse()?)),
            Some(("subscribe", permission)) => Ok(Self::Subscribe(permission.parse()?)),
            _ => Err(AnonymousRightError::Unknown { given: excerpt(text) }),
        }
    }
}

/// Why a text is not a valid permission of clients without credentials.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AnonymousRightError {
    /// The text is not a valid right.
    #[error(
        "`{given}` is not a valid right; write look, administer, administer_endpoints, `publish INSTANCE:PATTERN` or `subscribe \
         INSTANCE:PATTERN`"
    )]
    Unknown {
        /// The text that was given.
        given: String,
    },
    /// The instance or topic pattern is invalid.
    #[error(transparent)]
    Permission(#[from] PermissionError),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rights_of_anonymous_clients_are_parsed() {
        let mut grant = Grant::default();
        for text in [" look ", "publish  metrics:*", "subscribe alerts/system_alerts:*"] {
            text.parse::<AnonymousRight>().unwrap().add_to(&mut grant);
        }
        assert!(grant.look && !grant.administer);
        assert_eq!(grant.allow_publish[0].to_string(), "metrics:*");
        assert_eq!(grant.allow_subscribe[0].to_string(), "alerts:system_alerts:*");
        for text in [
            "",
            "Look",
            "publish",
            "publish metrics",
            "read metrics:*",
            "look administer",
        ] {
            assert!(text.parse::<AnonymousRight>().is_err(), "{text}");
        }
    }
}
