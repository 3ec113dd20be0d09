//! The access policy of a running node.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bellwether_lock::RwLock;
use bellwether_message::{Instance, KeyRing, Timestamp};
use tokio::sync::watch;

use crate::account::{Account, Accounts};
use crate::active_policy::{ActivePolicy, LocalToken, Presented};
use crate::caller::Caller;
use crate::claims::{Claims, TokenId};
use crate::limits::Limits;
use crate::local::LocalClient;
use crate::policy::{ANONYMOUS, Policy};
use crate::refusals::{Refusal, RefusalReport, Refusals};
use crate::revoked::Revoked;
use crate::token::TokenKeys;
use crate::tokens_in_use::{TokenInUse, TokenOfKey, TokensInUse};
use crate::user::USER_PREFIX;

/// Authenticates clients by the access policy of a node. Cheap to clone; clones share their state.
#[derive(Debug, Clone)]
pub struct Access {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    active_policy: RwLock<Arc<ActivePolicy>>,
    /// The version of `active_policy`. Read for every permission check, and so without the lock.
    version: AtomicU64,
    /// The list of this node.
    revoked: watch::Sender<Arc<Revoked>>,
    revoked_elsewhere: RwLock<Revoked>,
    blocked: RwLock<Option<Lookup<IsBlocked>>>,
    ended: RwLock<Option<Lookup<EndedMs>>>,
    accounts: Accounts,
    refusals: Refusals,
    tokens_in_use: TokensInUse,
    changes: watch::Sender<()>,
    has_served_forwarded: AtomicBool,
}

type IsBlocked = dyn Fn(&str) -> bool + Send + Sync;
type EndedMs = dyn Fn(&str, &str) -> Option<u64> + Send + Sync;

/// Reads the records of the node, so that a record holds from the moment at which it arrives.
struct Lookup<F: ?Sized>(Box<F>);

impl<F: ?Sized> fmt::Debug for Lookup<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Lookup")
    }
}

/// Credentials that a client presents.
#[derive(Debug, Clone, Copy)]
pub enum Credentials<'a> {
    /// The client presented nothing.
    Anonymous,
    /// User and group of the process at the other end of a Unix socket, as the system reports them.
    Peer {
        /// User id.
        uid: u32,
        /// Group id.
        gid: u32,
    },
    /// A token, as `bellwether token new` prints it.
    Token(&'a str),
}

impl Default for Access {
    fn default() -> Self {
        Self::open()
    }
}

impl Access {
    /// Every client may do everything.
    pub fn open() -> Self {
        Self::new(Policy::open(), None)
    }

    /// Serves clients by a policy. The keys come from the cluster secret; without them every token is rejected.
    pub fn new(policy: Policy, keys: Option<TokenKeys>) -> Self {
        let active_policy = ActivePolicy::new(0, policy, keys.map(Arc::new));
        let inner = Inner {
            version: AtomicU64::new(active_policy.version),
            active_policy: RwLock::new(Arc::new(active_policy)),
            revoked: watch::Sender::default(),
            revoked_elsewhere: RwLock::default(),
            blocked: RwLock::default(),
            ended: RwLock::default(),
            accounts: Accounts::default(),
            refusals: Refusals::default(),
            tokens_in_use: TokensInUse::default(),
            changes: watch::Sender::default(),
            has_served_forwarded: AtomicBool::new(false),
        };
        Self { inner: Arc::new(inner) }
    }

    /// Whether every client may do everything.
    pub fn is_open(&self) -> bool {
        self.active_policy().is_open()
    }

    /// Whether principals and tokens alone give rights.
    #[doc(hidden)]
    pub fn is_closed(&self) -> bool {
        self.active_policy().is_closed()
    }

    /// Whether the rights of clients depend on their accounts.
    #[doc(hidden)]
    pub fn knows_accounts(&self) -> bool {
        self.active_policy()
            .accounts
            .as_ref()
            .is_some_and(|accounts| !accounts.is_blind)
    }

    /// Whether rights should depend on accounts, but the system does not name them.
    #[doc(hidden)]
    pub fn is_blind_to_accounts(&self) -> bool {
        self.active_policy()
            .accounts
            .as_ref()
            .is_some_and(|accounts| accounts.is_blind)
    }

    /// Whether a forwarded request must not get the rights of the proxy's account.
    #[doc(hidden)]
    pub fn distrusts_proxies(&self) -> bool {
        self.active_policy()
            .accounts
            .as_ref()
            .is_some_and(|accounts| !accounts.trusts_proxies)
    }

    /// Whether clients without credentials are served. For listeners that announce beforehand whether a token is
    /// required.
    pub fn serves_anonymous(&self) -> bool {
        self.active_policy().serves_anonymous()
    }

    /// The largest payload in bytes that any client may publish. For listeners that announce a limit before they know
    /// the client.
    pub fn max_payload_bytes(&self) -> usize {
        self.active_policy().max_payload_bytes()
    }

    /// Replaces the policy, for open sessions too: their next permission check uses the new one. If it no longer serves
    /// the client of a session, or makes it another principal, the next [check](Caller::check) fails and the session
    /// ends.
    pub fn set_policy(&self, policy: Policy) {
        self.replace(|old, version| ActivePolicy::new(version, policy, old.keys.clone()));
    }

    /// Replaces the keys that verify tokens by the keys of a keyring. Sessions whose tokens were made with a key that
    /// is gone end at the next [check](Caller::check). A node without keys does not get any.
    pub fn replace_keyring(&self, keyring: &KeyRing) {
        self.replace(|old, version| old.with_keyring(version, keyring));
    }

    fn replace(&self, make: impl FnOnce(&ActivePolicy, u64) -> ActivePolicy) {
        let mut current = self.inner.active_policy.write();
        let version = current.version + 1;
        *current = Arc::new(make(&current, version));
        self.inner.version.store(version, Ordering::Release);
        self.announce_change();
    }

    /// Has all open sessions [checked](Caller::check) again. For changes that only the node sees: of blocks, and of its clock.
    #[doc(hidden)]
    pub fn announce_change(&self) {
        self.inner.changes.send_replace(());
    }

    pub(crate) fn changes(&self) -> watch::Receiver<()> {
        self.inner.changes.subscribe()
    }

    /// The version of the policy in force. After a change, other threads may briefly see the version before.
    pub(crate) fn version(&self) -> u64 {
        self.inner.version.load(Ordering::Acquire)
    }

    pub(crate) fn active_policy(&self) -> Arc<ActivePolicy> {
        Arc::clone(&self.inner.active_policy.read())
    }

    /// Replaces the list of revoked tokens. Open sessions with such a token end at the next [check](Caller::check).
    /// Returns whether the list has changed.
    pub fn set_revoked(&self, revoked: Revoked) -> bool {
        let revoked = Arc::new(revoked);
        let differs = self.inner.revoked.send_replace(revoked.clone()) != revoked;
        if differs {
            self.announce_change();
        }
        differs
    }

    /// Adds to the revoked tokens, for a list with invalid lines: until it is corrected, tokens that were revoked
    /// before stay revoked. Returns how many tokens are revoked.
    pub fn add_revoked(&self, revoked: Revoked) -> usize {
        let mut total = 0;
        let has_grown = self.inner.revoked.send_if_modified(|current| {
            let before = current.len();
            Arc::make_mut(current).extend(revoked);
            total = current.len();
            total > before
        });
        if has_grown {
            self.announce_change();
        }
        total
    }

    /// Follows the list of revoked tokens of this node.
    #[doc(hidden)]
    pub fn watch_revoked(&self) -> watch::Receiver<Arc<Revoked>> {
        self.inner.revoked.subscribe()
    }

    /// Replaces the tokens that are refused because other nodes list them as revoked.
    #[doc(hidden)]
    pub fn set_revoked_elsewhere(&self, revoked: Revoked) {
        if *self.inner.revoked_elsewhere.read() != revoked {
            *self.inner.revoked_elsewhere.write() = revoked;
            self.announce_change();
        }
    }

    fn is_revoked(&self, id: TokenId) -> bool {
        self.inner.revoked.borrow().contains(&id) || self.inner.revoked_elsewhere.read().contains(&id)
    }

    /// Refuses the principals whose names are blocked. Their open sessions end at the next [check](Caller::check).
    pub fn block_where(&self, is_blocked: impl Fn(&str) -> bool + Send + Sync + 'static) {
        *self.inner.blocked.write() = Some(Lookup(Box::new(is_blocked)));
        self.announce_change();
    }

    /// Refuses the tokens that a maker has made for a user before it ended them. `ended_ms` gets both names, and returns the time
    /// of the latest end, in milliseconds since 1970.
    #[doc(hidden)]
    pub fn end_tokens_where(&self, ended_ms: impl Fn(&str, &str) -> Option<u64> + Send + Sync + 'static) {
        *self.inner.ended.write() = Some(Lookup(Box::new(ended_ms)));
    }

    /// When the maker of a token has ended the tokens of its user. `None` if the token is from a later second.
    pub(crate) fn ended_ms(&self, claims: &Claims) -> Option<u64> {
        let maker = claims.maker.as_ref()?;
        self.inner.ended.read().as_ref()?.0(maker, &claims.name).filter(|ms| claims.issued_at <= ms / 1_000)
    }

    /// Checks that neither the name of a client nor the maker of its token is blocked, and that the maker has not ended the token.
    pub(crate) fn check_blocks(&self, name: &str, presented: &Presented) -> Result<(), AuthenticateError> {
        let holder = presented.token_in_force().map(|token| token.claims.name.as_str());
        if self.is_blocked(holder.unwrap_or(name)) || presented.maker().is_some_and(|maker| self.is_blocked(maker)) {
            return Err(AuthenticateError::Blocked);
        }
        let claims = presented.token().map(|token| &token.claims);
        match claims.and_then(|claims| Some((claims.id, self.ended_ms(claims)?))) {
            Some((id, ms)) if id != id.made_after(ms) => Err(AuthenticateError::Ended),
            _ => Ok(()),
        }
    }

    fn is_blocked(&self, name: &str) -> bool {
        let blocked = self.inner.blocked.read();
        name != ANONYMOUS && blocked.as_ref().is_some_and(|blocked| blocked.0(name))
    }

    /// The refusals that are due to be logged or published, as each report indicates. `now` is any monotonic clock.
    /// Call this from one task, every few seconds.
    pub fn take_refusals(&self, now: Duration) -> Vec<RefusalReport> {
        self.inner.refusals.take(now)
    }

    /// Notes that a listener without access control has served a request that a proxy has forwarded.
    #[doc(hidden)]
    pub fn note_forwarded(&self) {
        self.inner.has_served_forwarded.store(true, Ordering::Relaxed);
    }

    /// Whether a forwarded request was [noted](Self::note_forwarded) since the previous call.
    #[doc(hidden)]
    pub fn take_forwarded(&self) -> bool {
        self.inner.has_served_forwarded.swap(false, Ordering::Relaxed)
    }

    /// The number of open sessions, of all principals together.
    pub fn open_sessions(&self) -> usize {
        self.inner.accounts.connections()
    }

    /// The tokens that clients have used within the last day, the first to expire first. Tokens made for less than a
    /// week, and [personal tokens](Self::personal_tokens), are left out.
    pub fn tokens_in_use(&self, now: Timestamp) -> Vec<TokenInUse> {
        let mut tokens = self.inner.tokens_in_use.all(now);
        tokens.retain(|token| !self.is_blocked(&token.principal));
        tokens
    }

    /// The tokens that [people have used](Caller::note_personal_use).
    #[doc(hidden)]
    pub fn personal_tokens(&self) -> Vec<TokenInUse> {
        self.inner.tokens_in_use.personal()
    }

    pub(crate) fn on_personal_use(&self, presented: &Presented) {
        if let Some(token) = presented.token_in_force() {
            self.inner.tokens_in_use.on_personal_use(token.claims.id);
        }
    }

    /// The valid tokens that clients have used within the last day, with their keys. A token is left out once its principal
    /// has gone on with a token of another key.
    pub fn tokens_of_keys(&self, now: Timestamp) -> Vec<TokenOfKey> {
        let mut tokens = self.inner.tokens_in_use.with_keys(now);
        tokens.retain(|token| !self.is_revoked(token.id) && !self.is_blocked(&token.principal));
        tokens
    }

    /// Authenticates a client.
    ///
    /// # Errors
    /// [`AuthenticateError`] if the credentials are missing, invalid, or no longer valid.
    pub fn authenticate(&self, credentials: Credentials<'_>, now: Timestamp) -> Result<Caller, AuthenticateError> {
        let active_policy = self.active_policy();
        self.admit(&active_policy, active_policy.verify(credentials), now)
    }

    /// Authenticates a client on TCP. Unless the policy is closed, a valid token adds to the rights of its account, and an invalid
    /// one is ignored.
    ///
    /// # Errors
    /// [`AuthenticateError`] if the credentials are missing, invalid, or no longer valid.
    #[doc(hidden)]
    pub fn authenticate_local(
        &self,
        client: LocalClient,
        token: Option<&str>,
        now: Timestamp,
    ) -> Result<Caller, AuthenticateError> {
        let active_policy = self.active_policy();
        let Some(text) = token else {
            return self.admit(&active_policy, Ok(Presented::Local(client, LocalToken::Absent)), now);
        };
        let verified = match active_policy.verify(Credentials::Token(text)) {
            Ok(Presented::UnverifiedToken) => Ok(self.with_added_token(&active_policy, client, text, now)),
            verified => verified,
        };
        self.admit(&active_policy, verified, now)
    }

    fn with_added_token(&self, policy: &ActivePolicy, client: LocalClient, text: &str, now: Timestamp) -> Presented {
        let is_limited = policy
            .accounts
            .as_ref()
            .is_some_and(|accounts| !accounts.trusts(client.account()));
        let token = is_limited.then(|| policy.verify_token(text).ok()).flatten();
        let adding = token.map(|token| Presented::Local(client.clone(), LocalToken::Adding(token)));
        let is_valid =
            |adding: &Presented| self.check_blocks(ANONYMOUS, adding).is_ok() && self.check_token(adding, now).is_ok();
        adding
            .filter(is_valid)
            .unwrap_or(Presented::Local(client, LocalToken::Ignored))
    }

    /// Authenticates a client that must have a token, whatever the policy. Its rights apply even if the policy is open.
    ///
    /// # Errors
    /// [`AuthenticateError`] if the token is missing, invalid, or no longer valid.
    pub fn require_token(&self, token: Option<&str>, now: Timestamp) -> Result<Caller, AuthenticateError> {
        let active_policy = self.active_policy();
        let verified = token
            .ok_or(AuthenticateError::Missing)
            .and_then(|token| active_policy.verify_token(token));
        self.admit(&active_policy, verified.map(Presented::RequiredToken), now)
    }

    fn admit(
        &self,
        active_policy: &ActivePolicy,
        verified: Result<Presented, AuthenticateError>,
        now: Timestamp,
    ) -> Result<Caller, AuthenticateError> {
        let presented = verified.map_err(|err| self.count_auth_error(err, &ANONYMOUS.into()))?;
        let resolved = self.check_token(&presented, now);
        let resolved = resolved.and_then(|()| active_policy.resolve(&presented));
        let (name, rights) = resolved.map_err(|err| self.count_auth_error(err, &presented.name()))?;
        self.check_blocks(&name, &presented)
            .map_err(|err| self.count_auth_error(err, &name))?;
        Ok(Caller::new(self, name, presented, (active_policy.version, Ok(rights))))
    }

    /// Checks that a client's token, if it has one, has neither expired nor was revoked.
    pub(crate) fn check_token(&self, presented: &Presented, now: Timestamp) -> Result<(), AuthenticateError> {
        let Some(token) = presented.token_in_force() else {
            return Ok(());
        };
        if self.is_revoked(token.claims.id) || token.claims.maker_token.is_some_and(|id| self.is_revoked(id)) {
            return Err(AuthenticateError::Revoked);
        }
        if token.claims.is_expired(now) {
            return Err(AuthenticateError::Expired);
        }
        // Users are many, and get their next token without an operator.
        if token.claims.maker.is_none() {
            self.inner.tokens_in_use.on_used(&token.claims, token.key, now);
        }
        Ok(())
    }

    /// The token of a client counts as in use while the result is kept.
    pub(crate) fn hold_token(&self, presented: &Presented) -> Option<Arc<()>> {
        self.inner.tokens_in_use.hold(presented.token_in_force()?.claims.id)
    }

    pub(crate) fn account(&self, name: &Arc<str>, limits: &Limits) -> Arc<Account> {
        self.inner.accounts.get_or_create(name, limits)
    }

    pub(crate) fn count_auth_error(&self, err: AuthenticateError, principal: &Arc<str>) -> AuthenticateError {
        if Refusal::from(err) != Refusal::ExpiredToken || !principal.starts_with(USER_PREFIX) {
            self.count_refusal(err.into(), principal, None);
        }
        err
    }

    pub(crate) fn count_refusal(&self, refusal: Refusal, principal: &Arc<str>, instance: Option<Instance>) {
        self.inner.refusals.count(refusal, principal, instance);
    }
}

/// Why a client is not served. The messages never contain the token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AuthenticateError {
    /// The client presented nothing, and the policy does not serve anonymous clients.
    #[error("this node requires a token; make one with `bellwether token new`")]
    Missing,
    /// The text is not a token, or was changed, or another cluster made it.
    #[error("the token is not valid in this cluster")]
    Invalid,
    /// The token has expired.
    #[error("the token has expired")]
    Expired,
    /// The token is on the list of revoked ones.
    #[error("the token was revoked")]
    Revoked,
    /// The node has no keys to verify tokens with.
    #[error("this node has no cluster secret to verify tokens with; set SECRET_KEY_BASE or `secret_file`")]
    NoSecret,
    /// The policy has changed since the session began: the client is another principal now, or its token was never
    /// verified.
    #[error("the access policy of this node has changed; connect and authenticate again")]
    Changed,
    /// The name of the principal is blocked.
    #[error("the name of this client is blocked")]
    Blocked,
    /// The maker of a user's token has ended it.
    #[error("the backend has ended this token; fetch a new one")]
    Ended,
}

#[cfg(test)]
mod tests;
