//! Access control of a node: principals, tokens, permissions and limits.
//!
//! This crate is pure: no sockets, no tasks, no clock; time is passed in. One function ([`Rules::evaluate`]) decides
//! for every protocol (HTTP, WebSocket, NATS, Phoenix channels) and every kind of request (exact topic, pattern, queue
//! group, resume, replay, administration).
//!
//! A listener turns the data that a client presents into [`Credentials`] and authenticates them, which gives a
//! [`Caller`]. It then opens a [`Session`], asks the caller before each publish, subscribe and delivery, and
//! [checks](Caller::check) after each change of access, and when the token expires, that the caller is still served.
//!
//! ```
//! use bellwether_access::{Access, Credentials, Grant, Policy, Principal};
//! use bellwether_message::{Instance, Timestamp};
//!
//! let mut grant = Grant::default();
//! grant.allow_publish = vec!["metrics:*".parse()?];
//! let policy = Policy::closed().with_principal(Principal::new("collector", grant).with_uid(1000));
//! let access = Access::new(policy, None);
//!
//! let caller = access.authenticate(Credentials::Peer { uid: 1000, gid: 1000 }, Timestamp::from_millis(0))?;
//! assert!(caller.may_publish(Instance::Metrics, "cpu:load").is_ok());
//! assert!(caller.may_publish(Instance::Events, "orders").is_err());
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod access;
mod account;
mod active_policy;
mod caller;
mod claims;
mod coverage;
mod denied;
mod limits;
mod local;
mod permission;
mod policy;
mod policy_watch;
#[doc(hidden)]
pub mod rate_limiter;
mod refusals;
mod revoked;
mod role;
mod rules;
mod session;
mod token;
mod tokens_in_use;
mod user;
mod user_account;

pub use self::access::{Access, AuthenticateError, Credentials};
pub use self::caller::{Caller, OPERATOR_SESSIONS};
pub use self::claims::{Claims, ClaimsError, MAX_TOKEN_AGE, MAX_TOKEN_PERMISSIONS, TokenId};
pub use self::coverage::Coverage;
#[doc(hidden)]
pub use self::coverage::covers_all;
pub use self::denied::{Action, Denied};
pub use self::limits::{LimitExceeded, Limits, LimitsOverride};
#[doc(hidden)]
pub use self::local::{AccountPolicy, LocalAccount, LocalClient};
pub use self::permission::{Permission, PermissionError};
pub use self::policy::{ANONYMOUS, AnonymousRight, AnonymousRightError, Policy, Principal};
pub use self::policy_watch::PolicyWatch;
pub use self::refusals::{Refusal, RefusalReport};
pub use self::revoked::{Revoked, RevokedError};
pub use self::role::Role;
pub use self::rules::{AccessRequest, Grant, Rules};
pub use self::session::{Permit, Session};
pub use self::token::{MAX_TOKEN_BYTES, TOKEN_PREFIX, TokenError, TokenKeys};
pub use self::tokens_in_use::{TokenInUse, TokenOfKey};
pub use self::user::{MAX_USER_TOKEN_AGE, UserTokenError, UserTokenRequest};
#[doc(hidden)]
pub use self::user_account::{Held, Tally, UserAccount};

/// Compiles the examples of the crate's page in the manual.
#[cfg(doctest)]
#[doc = include_str!("../../manual/reference/access.md")]
struct Readme;
