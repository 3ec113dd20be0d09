//! The policy in force. A change replaces it as a whole.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use bellwether_lock::Mutex;
use bellwether_message::{Instance, KeyId, KeyRing};

use crate::access::{AuthenticateError, Credentials};
use crate::claims::Claims;
use crate::limits::Limits;
use crate::local::{AccountPolicy, AccountRules, LocalClient};
use crate::policy::{ANONYMOUS, Policy, Principal};
use crate::rules::{Grant, Rules};
use crate::token::TokenKeys;
use crate::user;

/// Verified tokens that are cached with their rules. When full, the cache is cleared.
const MAX_CACHED_TOKENS: usize = 1024;

/// A policy with the keys that verify tokens. Never modified: a change makes a new one.
#[derive(Debug)]
pub(crate) struct ActivePolicy {
    /// Rises with each replacement.
    pub(crate) version: u64,
    /// `None`: clients need no credentials.
    closed: Option<Closed>,
    /// `None` if the policy is closed.
    pub(crate) accounts: Option<AccountPolicy>,
    limits: Limits,
    pub(crate) keys: Option<Arc<TokenKeys>>,
    /// Tokens of this cluster that were verified, by their tags.
    tokens: Mutex<HashMap<[u8; 32], Arc<VerifiedToken>>>,
}

/// The clients that the policy serves, with their permissions prepared for checks.
#[derive(Debug, Clone)]
struct Closed {
    anonymous: Option<Arc<Rules>>,
    principals: Vec<(Arc<Rules>, Principal)>,
}

/// A verified token.
#[derive(Debug)]
pub(crate) struct VerifiedToken {
    pub(crate) claims: Claims,
    /// The key that it was made with.
    pub(crate) key: KeyId,
    name: Arc<str>,
    rights: Rights,
    /// The rules of accounts that present it.
    with_account: OnceLock<AccountRules>,
}

/// The credentials of a client, as far as they were verified: enough to evaluate them again by another policy.
#[derive(Debug, Clone)]
pub(crate) enum Presented {
    Nothing,
    Peer {
        uid: u32,
        gid: u32,
    },
    Token(Arc<VerifiedToken>),
    /// A token whose rights apply even if the policy is open.
    RequiredToken(Arc<VerifiedToken>),
    /// A token that was not verified, because every client could do everything.
    UnverifiedToken,
    /// A client of a policy that goes by accounts. It stays anonymous, so its limits and what it owns do not depend on a token.
    Local(LocalClient, LocalToken),
}

/// What has become of the token of a client whose account counts.
#[derive(Debug, Clone)]
pub(crate) enum LocalToken {
    Absent,
    /// It is invalid, or the account may do everything anyway.
    Ignored,
    Adding(Arc<VerifiedToken>),
}

impl Presented {
    /// The name in a verified token. All other clients are anonymous until the policy gives them a name.
    pub(crate) fn name(&self) -> Arc<str> {
        self.token()
            .map_or_else(|| ANONYMOUS.into(), |token| Arc::clone(&token.name))
    }

    pub(crate) fn token(&self) -> Option<&VerifiedToken> {
        match self {
            Self::Token(token) | Self::RequiredToken(token) => Some(token),
            Self::Nothing | Self::Peer { .. } | Self::UnverifiedToken | Self::Local(..) => None,
        }
    }

    /// The token on which some rights depend, also if it does not name the client. The session ends with it.
    pub(crate) fn token_in_force(&self) -> Option<&VerifiedToken> {
        match self {
            Self::Local(_, LocalToken::Adding(token)) => Some(token),
            other => other.token(),
        }
    }

    /// The principal that has made the token, if it is that of a user.
    pub(crate) fn maker(&self) -> Option<&str> {
        self.token()?.claims.maker.as_deref()
    }
}

/// The permissions and limits of a client.
#[derive(Debug, Clone)]
pub(crate) struct Rights {
    /// `None`: everything is permitted.
    pub(crate) rules: Option<Arc<Rules>>,
    pub(crate) limits: Limits,
}

impl ActivePolicy {
    pub(crate) fn new(version: u64, policy: Policy, keys: Option<Arc<TokenKeys>>) -> Self {
        let rules = |grant: &Grant| Arc::new(Rules::new(grant));
        let closed = policy.closed.map(|closed| Closed {
            anonymous: closed.anonymous.as_ref().map(rules),
            principals: closed
                .principals
                .into_iter()
                .map(|principal| (rules(&principal.grant), principal))
                .collect(),
        });
        Self {
            version,
            accounts: policy.accounts.filter(|_| closed.is_none()),
            closed,
            limits: policy.limits,
            keys,
            tokens: Mutex::default(),
        }
    }

    /// Returns this policy with the keys of another keyring.
    pub(crate) fn with_keyring(&self, version: u64, keyring: &KeyRing) -> Self {
        Self {
            version,
            closed: self.closed.clone(),
            accounts: self.accounts.clone(),
            limits: self.limits,
            keys: self.keys.as_ref().map(|keys| Arc::new(keys.with_keyring(keyring))),
            tokens: Mutex::default(),
        }
    }

    pub(crate) fn is_open(&self) -> bool {
        !self.is_closed() && self.accounts.is_none()
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.closed.is_some()
    }

    pub(crate) fn serves_anonymous(&self) -> bool {
        self.closed.as_ref().is_none_or(|closed| closed.anonymous.is_some())
    }

    /// The largest payload in bytes that any client may publish.
    pub(crate) fn max_payload_bytes(&self) -> usize {
        let principals = self.closed.iter().flat_map(|closed| &closed.principals);
        let limits = principals.map(|(_, principal)| principal.limits.over(&self.limits).payload_bytes);
        limits.fold(self.limits.payload_bytes, usize::max)
    }

    /// Verifies credentials, as far as the policy needs them.
    pub(crate) fn verify(&self, credentials: Credentials<'_>) -> Result<Presented, AuthenticateError> {
        Ok(match (credentials, &self.closed) {
            (Credentials::Anonymous, _) => Presented::Nothing,
            (Credentials::Peer { uid, gid }, _) => Presented::Peer { uid, gid },
            (Credentials::Token(text), closed) => match self.verify_token(text) {
                // No policy gives a user more than its token.
                Ok(token) if token.claims.maker.is_some() => Presented::RequiredToken(token),
                _ if closed.is_none() => Presented::UnverifiedToken,
                verified => Presented::Token(verified?),
            },
        })
    }

    /// Resolves credentials to a principal and its permissions.
    pub(crate) fn resolve(&self, presented: &Presented) -> Result<(Arc<str>, Rights), AuthenticateError> {
        let (name, rules, limits) = match (&self.closed, presented) {
            (Some(_), Presented::Token(token)) | (_, Presented::RequiredToken(token)) => {
                self.check_key(token)?;
                return Ok((Arc::clone(&token.name), token.rights.clone()));
            }
            // The token has named its client while the policy was closed. Its account was not asked for then.
            (None, Presented::Token(_)) if self.accounts.is_some() => return Err(AuthenticateError::Changed),
            (None, _) => {
                let rights = Rights {
                    rules: self.rules_of_account(presented)?,
                    limits: self.limits,
                };
                return Ok((ANONYMOUS.into(), rights));
            }
            (
                Some(_),
                Presented::UnverifiedToken | Presented::Local(_, LocalToken::Ignored | LocalToken::Adding(_)),
            ) => {
                return Err(AuthenticateError::Changed);
            }
            (Some(closed), presented) => match closed.principal_of(presented) {
                Some((rules, principal)) => (&*principal.name, rules, principal.limits.over(&self.limits)),
                None => {
                    let rules = closed.anonymous.as_ref().ok_or(AuthenticateError::Missing)?;
                    (ANONYMOUS, rules, self.limits)
                }
            },
        };
        let rules = Some(Arc::clone(rules));
        Ok((name.into(), Rights { rules, limits }))
    }

    /// The rules of a client if the policy is not closed. `None`: everything is permitted.
    fn rules_of_account(&self, presented: &Presented) -> Result<Option<Arc<Rules>>, AuthenticateError> {
        // Whoever may open the Unix socket can read the secret.
        let (Some(accounts), Presented::Local(client, token)) = (&self.accounts, presented) else {
            return Ok(None);
        };
        if client.is_forwarded && !accounts.trusts_proxies {
            return Err(AuthenticateError::Changed);
        }
        if accounts.trusts(client.account()) {
            return Ok(None);
        }
        let rules = match token {
            LocalToken::Absent | LocalToken::Ignored => AccountRules::without_token(),
            LocalToken::Adding(token) => {
                self.check_key(token)?;
                token
                    .with_account
                    .get_or_init(|| AccountRules::with(&token.claims.grant))
            }
        };
        Ok(Some(rules.of(client.account())))
    }

    fn check_key(&self, token: &VerifiedToken) -> Result<(), AuthenticateError> {
        let keys = self.keys.as_ref().ok_or(AuthenticateError::NoSecret)?;
        keys.contains(token.key).then_some(()).ok_or(AuthenticateError::Invalid)
    }

    /// The permissions of a client with an open session, which was called `name` when the session began. A client that
    /// would be another principal now must authenticate again, because its usage counts under its name.
    pub(crate) fn resolve_again(&self, presented: &Presented, name: &str) -> Result<Rights, AuthenticateError> {
        // The cached rules of a token come from another policy.
        let anew = |token: &VerifiedToken| Arc::new(self.evaluate_claims(&token.claims, token.key));
        let (current_name, rights) = match presented {
            Presented::Token(token) => self.resolve(&Presented::Token(anew(token)))?,
            Presented::RequiredToken(token) => self.resolve(&Presented::RequiredToken(anew(token)))?,
            presented => self.resolve(presented)?,
        };
        match !self.is_closed() || *current_name == *name {
            true => Ok(rights),
            false => Err(AuthenticateError::Changed),
        }
    }

    /// Verifies the tag each time, but evaluates the claims only once.
    pub(crate) fn verify_token(&self, text: &str) -> Result<Arc<VerifiedToken>, AuthenticateError> {
        let keys = self.keys.as_ref().ok_or(AuthenticateError::NoSecret)?;
        let (parts, key) = keys.verify_tag(text).map_err(|_| AuthenticateError::Invalid)?;
        let mut tokens = self.tokens.lock();
        if let Some(token) = tokens.get(&parts.tag) {
            return Ok(Arc::clone(token));
        }
        let claims = keys.claims_of(&parts).map_err(|_| AuthenticateError::Invalid)?;
        let token = Arc::new(self.evaluate_claims(&claims, key));
        if tokens.len() >= MAX_CACHED_TOKENS {
            tokens.clear();
        }
        tokens.insert(parts.tag, Arc::clone(&token));
        Ok(token)
    }

    fn evaluate_claims(&self, claims: &Claims, key: KeyId) -> VerifiedToken {
        let mut principals = self.closed.iter().flat_map(|closed| &closed.principals);
        let name = claims.maker.as_ref().unwrap_or(&claims.name);
        let (grant, limits) = match principals.find(|(_, principal)| principal.name == *name) {
            of_maker if claims.maker.is_some() => {
                let mut grant = claims.grant.clone();
                if let Some((rules, _)) = of_maker {
                    rules.add_denials(Instance::Events, &mut grant);
                }
                let most = of_maker.map_or(self.limits, |(_, maker)| maker.limits.over(&self.limits));
                (grant, claims.limits.within(&most).over(&user::limits(&self.limits)))
            }
            Some((_, principal)) => (
                claims.grant.clone().with(&principal.grant),
                principal.limits.over(&self.limits),
            ),
            None => (claims.grant.clone(), self.limits),
        };
        VerifiedToken {
            name: claims.name.as_str().into(),
            rights: Rights {
                rules: Some(Arc::new(Rules::new(&grant).of_user(claims.maker.is_some()))),
                limits,
            },
            claims: claims.clone(),
            with_account: OnceLock::new(),
            key,
        }
    }
}

impl Closed {
    /// The principal for a process's user, or else for its group.
    fn principal_of(&self, presented: &Presented) -> Option<&(Arc<Rules>, Principal)> {
        let Presented::Peer { uid, gid } = presented else {
            return None;
        };
        let principals = || self.principals.iter();
        let of_user = principals().find(|(_, principal)| principal.uids.contains(uid));
        of_user.or_else(|| principals().find(|(_, principal)| principal.gids.contains(gid)))
    }
}
