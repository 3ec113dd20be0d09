//! The claims of an access token: its id, holder, lifetime and permissions.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use bellwether_message::{KeyId, Timestamp, string_conversions};
use serde::{Deserialize, Serialize};

use crate::limits::LimitsOverride;
use crate::policy::Principal;
use crate::rules::Grant;
use crate::user::MAX_USER_NAME_BYTES;

/// The longest time that a token can be valid: a year.
pub const MAX_TOKEN_AGE: Duration = Duration::from_secs(365 * 86_400);
/// Most permissions in one token, all kinds together. The token of a user may have more.
pub const MAX_TOKEN_PERMISSIONS: usize = 64;

/// Identifies a token in logs and in the list of revoked ones: 16 hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct TokenId([u8; 8]);

impl TokenId {
    /// The id with these bytes, which should be random for a new token.
    pub fn new(random: [u8; 8]) -> Self {
        Self(random)
    }

    /// Marks the id as made after the end of a user's tokens at `ended_ms`, by the last 32 bits of that time. `issued_at` cannot
    /// show that within a second, or by a clock that is behind, and released nodes refuse a further claim.
    pub(crate) fn made_after(mut self, ended_ms: u64) -> Self {
        self.0[..4].copy_from_slice(&ended_ms.to_be_bytes()[4..]);
        self
    }
}

impl fmt::Display for TokenId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        KeyId(self.0).fmt(f)
    }
}

impl fmt::Debug for TokenId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TokenId({self})")
    }
}

impl FromStr for TokenId {
    type Err = ClaimsError;

    fn from_str(text: &str) -> Result<Self, ClaimsError> {
        // The ids of keys have the same form.
        let id: KeyId = text.parse().map_err(|_| ClaimsError::Id)?;
        Ok(Self(id.0))
    }
}

string_conversions!(TokenId);

/// The content of a token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
// A claim that is not understood may be a restriction, so a token with one is rejected.
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Claims {
    /// Id of the token.
    pub id: TokenId,
    /// Name of the principal that it was made for.
    pub name: String,
    /// The cluster where it is valid.
    pub cluster: String,
    /// When it was made, as Unix time in seconds.
    pub issued_at: u64,
    /// When it expires, as Unix time in seconds.
    pub expires_at: u64,
    /// The permissions of its holder.
    #[serde(rename = "may")]
    pub grant: Grant,
    /// For the token of a user: the principal that has asked a node for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub maker: Option<String>,
    /// The token of the maker, if it had one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub maker_token: Option<TokenId>,
    /// The limits that the maker has given its user.
    #[serde(default, skip_serializing_if = "LimitsOverride::is_empty")]
    pub limits: LimitsOverride,
}

impl Claims {
    /// The claims of a token that is valid from `now` on for `age`. Signing fills in the cluster.
    ///
    /// # Errors
    /// [`ClaimsError`] if the name is invalid, `age` is zero or longer than [`MAX_TOKEN_AGE`], or there are too many
    /// permissions.
    pub fn new(id: TokenId, name: &str, grant: Grant, now: Timestamp, age: Duration) -> Result<Self, ClaimsError> {
        Principal::check_name(name)?;
        if age.is_zero() || age > MAX_TOKEN_AGE {
            return Err(ClaimsError::Age);
        }
        let lists = [
            &grant.allow_publish,
            &grant.allow_subscribe,
            &grant.deny_publish,
            &grant.deny_subscribe,
        ];
        let given = lists.iter().map(|list| list.len()).sum();
        if given > MAX_TOKEN_PERMISSIONS {
            return Err(ClaimsError::TooManyPermissions { given });
        }
        let issued_at = seconds(now);
        Ok(Self {
            id,
            name: name.to_owned(),
            cluster: String::new(),
            issued_at,
            expires_at: issued_at.saturating_add(age.as_secs()),
            grant,
            maker: None,
            maker_token: None,
            limits: LimitsOverride::default(),
        })
    }

    /// Whether the token has expired.
    pub fn is_expired(&self, now: Timestamp) -> bool {
        seconds(now) >= self.expires_at
    }
}

/// Unix time in seconds; 0 for times before 1970.
fn seconds(at: Timestamp) -> u64 {
    u64::try_from(at.as_millis() / 1_000).unwrap_or(0)
}

/// Why a token cannot have these claims.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ClaimsError {
    /// The name is invalid.
    #[error(
        "`{given}` cannot be a name; use 1 to 64 characters out of a-z, A-Z, 0-9, `.`, `_`, `@` and `-`, but not `anonymous`"
    )]
    Name {
        /// The name that was given, shortened.
        given: String,
    },
    /// The time that it is valid is too short or too long.
    #[error("a token can be valid for a second to a year (365d)")]
    Age,
    /// The claims have too many permissions.
    #[error("{given} permissions are too many; a token holds at most {MAX_TOKEN_PERMISSIONS}: use wildcards")]
    TooManyPermissions {
        /// The number that was given.
        given: usize,
    },
    /// The text is not a token id.
    #[error("a token id has 16 hexadecimal digits")]
    Id,
    /// The name of a user is invalid.
    #[error(
        "`{given}` cannot be a name of a user; use 1 to {MAX_USER_NAME_BYTES} bytes of printable text without `:`, `*`, `/` \
         and outer blanks, but not `+` alone"
    )]
    UserName {
        /// The name that was given, shortened.
        given: String,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_expires_at_the_exact_second() {
        let (now, age) = (Timestamp::from_millis(1_000_000_500), Duration::from_secs(60));
        let claims = Claims::new(TokenId::new([7; 8]), "web", Grant::default(), now, age).unwrap();
        assert!(!claims.is_expired(Timestamp::from_millis(1_000_059_999)));
        assert!(claims.is_expired(Timestamp::from_millis(1_000_060_000)));
    }

    #[test]
    fn invalid_claims_are_refused() {
        let now = Timestamp::from_millis(0);
        let make = |name: &str, permissions: usize, age: Duration| {
            let grant = Grant {
                deny_subscribe: vec!["events:*".parse().unwrap(); permissions],
                ..Grant::default()
            };
            Claims::new(TokenId::new([0; 8]), name, grant, now, age).map(drop)
        };
        let day = Duration::from_secs(86_400);
        assert_eq!(make("a.b-c_d@e", 64, MAX_TOKEN_AGE), Ok(()));
        assert_eq!(make("web", 0, Duration::ZERO), Err(ClaimsError::Age));
        assert_eq!(make("web", 0, MAX_TOKEN_AGE + day), Err(ClaimsError::Age));
        assert_eq!(make("web", 65, day), Err(ClaimsError::TooManyPermissions { given: 65 }));
        for name in ["", "a b", "anonymous", "ä", &"x".repeat(65), "a\nb"] {
            assert!(matches!(make(name, 0, day), Err(ClaimsError::Name { .. })), "{name}");
        }
    }
}
