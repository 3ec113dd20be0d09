//! How a client is connected, and who it is.

use std::sync::Arc;

use bellwether::Timestamp;
use bellwether_access::{Access, AuthenticateError, Caller, Claims, Credentials, LocalAccount, LocalClient};

use crate::refusal::{Reason, Refusal};

/// How a client is connected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Transport {
    /// TCP without TLS.
    Tcp,
    /// TCP with TLS.
    Tls,
    /// TCP with TLS, at the team listener. Only a token counts there, whatever the policy.
    Team,
    /// A Unix socket, with the peer credentials that the kernel reports.
    Unix {
        /// User id of the client process.
        uid: u32,
        /// Group id of the client process.
        gid: u32,
    },
}

/// How a request has reached the node. Together with its token, this decides the rights of its client.
#[derive(Debug, Clone)]
pub struct Arrival {
    /// The kind of its connection.
    pub transport: Transport,
    /// The [owner](crate::account_of) of a TCP connection, if that is known.
    pub account: Option<Arc<LocalAccount>>,
    /// Whether a proxy has forwarded it. Its sender may then be anybody.
    pub is_forwarded: bool,
}

impl From<Transport> for Arrival {
    fn from(transport: Transport) -> Self {
        Self {
            transport,
            account: None,
            is_forwarded: false,
        }
    }
}

impl Arrival {
    /// Whether only a verified token counts, whatever the policy grants to others.
    pub fn has_only_rights_of_token(&self, access: &Access) -> bool {
        self.transport == Transport::Team || (self.is_forwarded && access.distrusts_proxies())
    }

    /// Whether a client without a token has nothing else by which it could be served.
    pub fn needs_token(&self, access: &Access) -> bool {
        let has_credentials = matches!(self.transport, Transport::Unix { .. });
        self.has_only_rights_of_token(access) || !(has_credentials || access.serves_anonymous())
    }

    /// Authenticates a client. The error names the holder of a token that has expired, was revoked or is blocked.
    ///
    /// # Errors
    /// [`Refusal`]
    pub fn authenticate(&self, access: &Access, token: Option<&str>) -> Result<Caller, Refusal> {
        let now = Timestamp::now();
        let authenticated = match (self.transport, token) {
            _ if self.has_only_rights_of_token(access) => access.require_token(token, now),
            (Transport::Unix { .. }, Some(token)) => access.authenticate(Credentials::Token(token), now),
            (Transport::Unix { uid, gid }, None) => access.authenticate(Credentials::Peer { uid, gid }, now),
            _ => {
                let client = LocalClient {
                    account: self.account.clone(),
                    is_forwarded: self.is_forwarded,
                };
                access.authenticate_local(client, token, now)
            }
        };
        authenticated.map_err(|err| {
            if err == AuthenticateError::Missing && self.is_forwarded && access.distrusts_proxies() {
                let words = "a request that a proxy has forwarded needs a token; make one with `bellwether token new`";
                return Refusal::new(Reason::Unauthenticated, words);
            }
            // The signature was verified before, so the name is not forged.
            let is_verified = matches!(
                err,
                AuthenticateError::Expired | AuthenticateError::Revoked | AuthenticateError::Blocked
            );
            let claims = token.filter(|_| is_verified).map(Claims::read_unverified);
            let name = claims.and_then(|claims| Some(claims.ok()?.name));
            Refusal::unauthenticated(err, name.as_deref())
        })
    }
}

#[cfg(test)]
mod tests {
    use bellwether_access::{Grant, Policy, Principal};

    use super::*;

    #[test]
    fn a_token_takes_precedence_over_unix_credentials() {
        let policy = Policy::closed().with_principal(Principal::new("shop", Grant::default()).with_uid(1));
        let access = Access::new(policy, None);
        let unix = Arrival::from(Transport::Unix { uid: 1, gid: 2 });
        assert_eq!(unix.authenticate(&access, None).unwrap().name(), "shop");
        assert!(unix.authenticate(&access, Some("t")).is_err());
        assert!(Arrival::from(Transport::Tcp).authenticate(&access, None).is_err());
    }
}
