//! The tokens that clients use, so that operators learn of those that expire soon, or would end with their key.

use std::collections::HashMap;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use bellwether_lock::Mutex;
use bellwether_message::{KeyId, Timestamp};
use serde::Serialize;

use crate::claims::{Claims, TokenId};

/// Tokens that are remembered, so that there is an alert before they expire. When full, the token that was used longest
/// ago is forgotten, a short-lived one first.
const MAX_TOKENS: usize = 1024;
/// A token counts as in use for this long after a client has used it.
const IN_USE: Duration = Duration::from_secs(86_400);
/// A token that was used within this time is not yet taken for replaced.
const CHECKED_WITHIN: Duration = Duration::from_secs(2);
/// Tokens that last for less than this get no alert: programs renew them all the time, and the token before
/// still counts as in use when it expires.
const SHORTEST: Duration = Duration::from_secs(7 * 86_400);

/// A token that a client has used within the last day.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenInUse {
    /// Id of the token.
    pub id: TokenId,
    /// Name of the principal that it was made for.
    pub principal: String,
    /// When it was made.
    pub issued_at: Timestamp,
    /// When it expires.
    pub expires_at: Timestamp,
}

/// A token in use that ends when its key is removed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct TokenOfKey {
    /// Id of the token.
    pub id: TokenId,
    /// Name of the principal that it was made for.
    pub principal: String,
    /// The key that has signed it.
    pub key: KeyId,
    /// When a client has last used it.
    pub used_at: Timestamp,
}

/// The tokens that clients use.
#[derive(Debug, Default)]
pub(crate) struct TokensInUse(Mutex<HashMap<TokenId, Used>>);

#[derive(Debug)]
struct Used {
    token: TokenInUse,
    key: KeyId,
    at: Timestamp,
    /// Whether it has asked who it is, as the dashboard does. The dashboard then tells its holder when it expires.
    is_personal: bool,
    /// Each open session has a clone.
    sessions: Arc<()>,
}

impl Used {
    fn is_open(&self) -> bool {
        Arc::strong_count(&self.sessions) > 1
    }

    fn lasts(&self) -> bool {
        self.token.expires_at.since(self.token.issued_at) >= SHORTEST
    }

    fn is_recent(&self, now: Timestamp) -> bool {
        now.since(self.at) < IN_USE
    }
}

impl TokensInUse {
    /// A client uses a valid token, which this key has signed.
    pub(crate) fn on_used(&self, claims: &Claims, key: KeyId, now: Timestamp) {
        let mut tokens = self.0.lock();
        if let Some(used) = tokens.get_mut(&claims.id) {
            used.at = now;
            return;
        }
        if tokens.len() >= MAX_TOKENS {
            let oldest = tokens.iter().min_by_key(|(_, used)| {
                (
                    used.lasts() && (used.is_open() || used.is_recent(now)),
                    used.is_open(),
                    used.at,
                )
            });
            if let Some(id) = oldest.map(|(id, _)| *id) {
                tokens.remove(&id);
            }
        }
        let at = |seconds: u64| {
            let seconds = i64::try_from(seconds).unwrap_or(i64::MAX);
            Timestamp::from_millis(seconds.saturating_mul(1_000))
        };
        let token = TokenInUse {
            id: claims.id,
            principal: claims.name.clone(),
            issued_at: at(claims.issued_at),
            expires_at: at(claims.expires_at),
        };
        tokens.insert(
            claims.id,
            Used {
                token,
                key,
                at: now,
                is_personal: false,
                sessions: Arc::default(),
            },
        );
    }

    pub(crate) fn on_personal_use(&self, id: TokenId) {
        self.0.lock().entry(id).and_modify(|used| used.is_personal = true);
    }

    /// The tokens that people use, however long they last.
    pub(crate) fn personal(&self) -> Vec<TokenInUse> {
        let tokens = self.0.lock();
        Vec::from_iter(
            tokens
                .values()
                .filter(|used| used.is_personal)
                .map(|used| used.token.clone()),
        )
    }

    /// The token counts as in use while the result is kept.
    pub(crate) fn hold(&self, id: TokenId) -> Option<Arc<()>> {
        Some(self.0.lock().get(&id)?.sessions.clone())
    }

    /// The tokens, of which those with an open session are used just now.
    fn at(&self, now: Timestamp) -> MutexGuard<'_, HashMap<TokenId, Used>> {
        let mut tokens = self.0.lock();
        tokens
            .values_mut()
            .filter(|used| used.is_open())
            .for_each(|used| used.at = now);
        tokens
    }

    /// The tokens of programs that are in use and not short-lived, the first to expire first.
    pub(crate) fn all(&self, now: Timestamp) -> Vec<TokenInUse> {
        let tokens = self.at(now);
        let lasting = tokens
            .values()
            .filter(|used| used.lasts() && used.is_recent(now) && !used.is_personal);
        let mut all: Vec<TokenInUse> = lasting.map(|used| used.token.clone()).collect();
        all.sort_unstable_by_key(|token| (token.expires_at, token.id));
        all
    }

    /// The tokens that are in use and have not expired, by principal. A token without a session is left out once its
    /// principal has gone on with a token of another key.
    pub(crate) fn with_keys(&self, now: Timestamp) -> Vec<TokenOfKey> {
        let tokens = self.at(now);
        let is_replaced = |old: &Used| {
            let replaces =
                |new: &Used| new.key != old.key && new.at > old.at && new.token.principal == old.token.principal;
            now.since(old.at) > CHECKED_WITHIN && tokens.values().any(replaces)
        };
        let valid = tokens
            .values()
            .filter(|used| used.is_recent(now) && used.token.expires_at > now);
        let mut all: Vec<TokenOfKey> = valid
            .filter(|used| !is_replaced(used))
            .map(|used| TokenOfKey {
                id: used.token.id,
                principal: used.token.principal.clone(),
                key: used.key,
                used_at: used.at,
            })
            .collect();
        all.sort_unstable_by(|a, b| (&a.principal, a.id).cmp(&(&b.principal, b.id)));
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::Grant;

    const DAY: Duration = Duration::from_secs(86_400);

    fn at(days: u32) -> Timestamp {
        Timestamp::from_millis(0).after(DAY * days)
    }

    fn key(number: u8) -> KeyId {
        format!("{number:016x}").parse().unwrap()
    }

    #[test]
    fn a_token_counts_for_its_key_until_it_has_expired_or_is_replaced() {
        let tokens = TokensInUse::default();
        let keys = |now| -> Vec<KeyId> { tokens.with_keys(now).iter().map(|token| token.key).collect() };
        let later = |seconds| at(0).after(Duration::from_secs(seconds));
        tokens.on_used(&claims(1, 1), key(1), at(0));
        assert_eq!(keys(later(3_600)), [key(1)]);
        tokens.on_used(&claims(2, 1), key(2), later(1));
        assert_eq!(keys(later(1)), [key(1), key(2)], "the first may still have a session");
        assert_eq!(keys(later(3)), [key(2)]);
        assert_eq!(keys(at(1)), []);
    }

    fn claims(id: u8, days: u32) -> Claims {
        Claims::new(TokenId::new([id; 8]), "web", Grant::default(), at(0), DAY * days).unwrap()
    }

    #[test]
    fn a_token_is_in_use_for_a_day_and_the_first_to_expire_comes_first() {
        let tokens = TokensInUse::default();
        let mut short = claims(3, 7);
        short.expires_at -= 1;
        for claims in [&claims(1, 30), &claims(2, 10), &short] {
            tokens.on_used(claims, key(1), at(0));
        }
        let expire = |now| -> Vec<Timestamp> { tokens.all(now).iter().map(|token| token.expires_at).collect() };
        assert_eq!(expire(at(0)), [at(10), at(30)]);
        tokens.on_used(&claims(1, 30), key(1), at(1));
        assert_eq!(expire(at(1)), [at(30)]);
        assert!(expire(at(2)).is_empty());
        let _session = tokens.hold(claims(1, 30).id);
        assert_eq!(expire(at(9)), [at(30)]);
    }

    #[test]
    fn a_personal_token_needs_no_alert_and_still_counts_for_its_key() {
        let tokens = TokensInUse::default();
        for id in [1, 2] {
            tokens.on_used(&claims(id, 30), key(1), at(0));
        }
        tokens.on_personal_use(claims(1, 30).id);
        assert_eq!(
            Vec::from_iter(tokens.all(at(0)).iter().map(|token| token.id)),
            [claims(2, 30).id]
        );
        assert_eq!(tokens.with_keys(at(0)).len(), 2);
    }

    #[test]
    fn memory_is_bounded() {
        let tokens = TokensInUse::default();
        for number in 0..2 * MAX_TOKENS as u64 {
            let mut claims = claims(0, 30);
            claims.id = TokenId::new(number.to_le_bytes());
            tokens.on_used(&claims, key(1), at(0));
        }
        assert_eq!(tokens.all(at(0)).len(), MAX_TOKENS);
    }
}
