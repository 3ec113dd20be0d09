//! Access tokens: permissions with a signature.
//!
//! A token is `bwt1_PAYLOAD.TAG`. The payload is [`Claims`] as JSON, in URL-safe base64. The tag is the HMAC-SHA256 of
//! everything before the dot, by a key that every node derives from the cluster secret. So every node can verify a
//! token, and none has to store it.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bellwether_message::{KeyId, KeyRing};
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

use crate::claims::Claims;

/// Prefix of every token.
pub const TOKEN_PREFIX: &str = "bwt1_";
/// Longest token, in bytes.
pub const MAX_TOKEN_BYTES: usize = 8192;

/// Keeps these keys apart from the others that are derived from the cluster secret.
const KEY_PURPOSE: &str = "bellwether client tokens v1";

/// The keys that sign and verify the tokens of a cluster.
#[derive(Clone)]
pub struct TokenKeys {
    cluster: String,
    /// The first one signs, all of them verify.
    keys: Vec<(KeyId, Hmac<Sha256>)>,
}

impl fmt::Debug for TokenKeys {
    /// Never shows the keys.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TokenKeys")
            .field("cluster", &self.cluster)
            .finish_non_exhaustive()
    }
}

impl TokenKeys {
    /// The keys of a cluster, derived from its keyring.
    pub fn new(cluster: &str, keyring: &KeyRing) -> Self {
        let keys = keyring.ids().zip(keyring.derive(KEY_PURPOSE));
        Self {
            cluster: cluster.to_owned(),
            keys: keys
                .filter_map(|(id, key)| Some((id, Hmac::new_from_slice(key.as_slice()).ok()?)))
                .collect(),
        }
    }

    /// The keys of the same cluster, derived from another keyring.
    #[must_use]
    pub fn with_keyring(&self, keyring: &KeyRing) -> Self {
        Self::new(&self.cluster, keyring)
    }

    /// Whether tokens that were made with this key are accepted.
    pub(crate) fn contains(&self, id: KeyId) -> bool {
        self.keys.iter().any(|(known, _)| *known == id)
    }

    /// Makes a token with these claims.
    ///
    /// # Errors
    /// [`TokenError::TooLong`] if it would be longer than [`MAX_TOKEN_BYTES`].
    pub fn sign(&self, claims: Claims) -> Result<String, TokenError> {
        self.sign_with(claims, None)
    }

    /// Makes a token with the key of this id, or else with the first key.
    pub(crate) fn sign_with(&self, mut claims: Claims, id: Option<KeyId>) -> Result<String, TokenError> {
        claims.cluster.clone_from(&self.cluster);
        let payload = serde_json::to_vec(&claims).map_err(|_| TokenError::Malformed)?;
        let mut token = format!("{TOKEN_PREFIX}{}", URL_SAFE_NO_PAD.encode(payload));
        let key = self.keys.iter().find(|(known, _)| id.is_none_or(|id| id == *known));
        let (_, mut key) = key.cloned().ok_or(TokenError::Forged)?;
        key.update(token.as_bytes());
        let tag = key.finalize().into_bytes();
        token.push('.');
        token.push_str(&URL_SAFE_NO_PAD.encode(tag));
        match token.len() {
            ..=MAX_TOKEN_BYTES => Ok(token),
            bytes => Err(TokenError::TooLong { bytes }),
        }
    }

    /// The claims of a token that this cluster has made. Does not check whether it has expired or was revoked.
    ///
    /// # Errors
    /// [`TokenError`] if the token is malformed, was changed, or another cluster made it.
    pub fn verify(&self, token: &str) -> Result<Claims, TokenError> {
        let (parts, _) = self.verify_tag(token)?;
        self.claims_of(&parts)
    }

    /// The claims of a token whose tag was verified.
    pub(crate) fn claims_of(&self, parts: &Parts<'_>) -> Result<Claims, TokenError> {
        let claims = parts.claims()?;
        match claims.cluster == self.cluster {
            true => Ok(claims),
            false => Err(TokenError::Forged),
        }
    }

    /// Verifies the tag of a token. Returns its parts, and the key that it was made with.
    pub(crate) fn verify_tag<'a>(&self, token: &'a str) -> Result<(Parts<'a>, KeyId), TokenError> {
        let parts = parse(token)?;
        let signing_key = self.keys.iter().find(|(_, key)| {
            let mut key = key.clone();
            key.update(parts.signed.as_bytes());
            // Compares in constant time.
            key.verify_slice(&parts.tag).is_ok()
        });
        signing_key.map(|(id, _)| (parts, *id)).ok_or(TokenError::Forged)
    }
}

impl Claims {
    /// Reads the claims of a token without verifying them: they may be forged.
    ///
    /// # Errors
    /// [`TokenError`] if the text does not have the form of a token.
    pub fn read_unverified(token: &str) -> Result<Self, TokenError> {
        parse(token).and_then(|parts| parts.claims())
    }
}

/// The parts of a token.
pub(crate) struct Parts<'a> {
    signed: &'a str,
    payload: &'a str,
    pub(crate) tag: [u8; 32],
}

impl Parts<'_> {
    pub(crate) fn claims(&self) -> Result<Claims, TokenError> {
        let payload = URL_SAFE_NO_PAD
            .decode(self.payload)
            .map_err(|_| TokenError::Malformed)?;
        serde_json::from_slice(&payload).map_err(|_| TokenError::Malformed)
    }
}

fn parse(token: &str) -> Result<Parts<'_>, TokenError> {
    if token.len() > MAX_TOKEN_BYTES {
        return Err(TokenError::TooLong { bytes: token.len() });
    }
    let (signed, tag) = token.split_once('.').ok_or(TokenError::Malformed)?;
    let payload = signed.strip_prefix(TOKEN_PREFIX).ok_or(TokenError::Malformed)?;
    let tag = URL_SAFE_NO_PAD.decode(tag).map_err(|_| TokenError::Malformed)?;
    let tag = tag.try_into().map_err(|_| TokenError::Malformed)?;
    Ok(Parts { signed, payload, tag })
}

/// Why a token is rejected. The messages never contain the token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TokenError {
    /// The text does not have the form of a token.
    #[error("this is not a token; tokens begin with {TOKEN_PREFIX}, as `bellwether token new` prints them")]
    Malformed,
    /// The token is longer than [`MAX_TOKEN_BYTES`].
    #[error("the token has {bytes} bytes; at most {MAX_TOKEN_BYTES} are allowed: use fewer or shorter permissions")]
    TooLong {
        /// Length of the token in bytes.
        bytes: usize,
    },
    /// The token was made by another cluster or with another secret, or was changed.
    #[error("the token was not made with a secret of this cluster, or was changed")]
    Forged,
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bellwether_message::Timestamp;
    use proptest::prelude::*;

    use super::*;
    use crate::claims::TokenId;
    use crate::rules::Grant;

    const SECRET: &str = "0123456789abcdef0123456789abcdef";
    const OTHER: &str = "fedcba9876543210fedcba9876543210";

    fn keys(cluster: &str, secrets: &[&str]) -> TokenKeys {
        TokenKeys::new(cluster, &KeyRing::new(cluster, secrets).unwrap())
    }

    fn claims() -> Claims {
        let grant = Grant {
            allow_publish: vec!["metrics:*".parse().unwrap()],
            look: true,
            ..Grant::default()
        };
        let now = Timestamp::from_millis(1_000_000_500);
        Claims::new(TokenId::new([7; 8]), "web", grant, now, Duration::from_secs(60)).unwrap()
    }

    #[test]
    fn every_node_of_the_cluster_can_verify_a_token() {
        let token = keys("lab", &[SECRET]).sign(claims()).unwrap();
        assert!(token.starts_with(TOKEN_PREFIX), "{token}");
        let is_safe = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
        assert!(token.chars().all(is_safe), "{token}");

        let read = keys("lab", &[SECRET]).verify(&token).unwrap();
        assert_eq!((read.name.as_str(), read.cluster.as_str()), ("web", "lab"));
        assert_eq!((read.issued_at, read.expires_at), (1_000_000, 1_000_060));
        assert_eq!(read.grant, claims().grant);
        assert_eq!(read, Claims::read_unverified(&token).unwrap());
    }

    #[test]
    fn the_first_secret_of_the_cluster_signs_and_all_verify() {
        let old = keys("lab", &[SECRET]).sign(claims()).unwrap();
        let rotated = keys("lab", &[OTHER, SECRET]);
        assert!(rotated.verify(&old).is_ok());
        let new = rotated.sign(claims()).unwrap();
        assert!(keys("lab", &[OTHER]).verify(&new).is_ok());
        assert_eq!(keys("lab", &[SECRET]).verify(&new), Err(TokenError::Forged));
        assert_eq!(keys("staging", &[SECRET]).verify(&old), Err(TokenError::Forged));
    }

    #[test]
    fn neither_errors_nor_debug_output_hold_a_token_or_a_key() {
        let keys = keys("lab", &[SECRET]);
        assert!(!format!("{keys:?}").contains(SECRET));
        let words = keys.verify("bwt1_c2VjcmV0.c2VjcmV0").unwrap_err().to_string();
        assert!(!words.contains("c2VjcmV0"), "{words}");
    }

    #[test]
    fn a_token_with_an_unknown_claim_is_invalid() {
        let keys = keys("lab", &[SECRET]);
        let cluster = "lab".into();
        let mut payload = serde_json::to_value(Claims { cluster, ..claims() }).unwrap();
        payload["only_on_sundays"] = true.into();
        let signed = format!("{TOKEN_PREFIX}{}", URL_SAFE_NO_PAD.encode(payload.to_string()));
        let (_, mut mac) = keys.keys[0].clone();
        mac.update(signed.as_bytes());
        let token = format!("{signed}.{}", URL_SAFE_NO_PAD.encode(mac.finalize().into_bytes()));
        assert_eq!(keys.verify(&token), Err(TokenError::Malformed));
    }

    proptest! {
        #[test]
        fn any_changed_token_is_invalid(at in any::<prop::sample::Index>(), to in "[A-Za-z0-9_.=-]") {
            let keys = keys("lab", &[SECRET]);
            let token = keys.sign(claims()).unwrap();
            let at = at.index(token.len());
            let mut changed = token.clone();
            changed.replace_range(at..=at, &to);
            prop_assume!(changed != token);
            prop_assert!(keys.verify(&changed).is_err(), "{changed}");
        }

        #[test]
        fn any_text_is_rejected_without_a_panic(text in "\\PC{0,200}") {
            prop_assert!(keys("lab", &[SECRET]).verify(&text).is_err());
            let begun = format!("{TOKEN_PREFIX}{text}");
            prop_assert!(keys("lab", &[SECRET]).verify(&begun).is_err());
        }
    }
}
