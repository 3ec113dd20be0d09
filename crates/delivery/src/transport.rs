//! How a client is connected, and who it is.

use bellwether::Timestamp;
use bellwether_access::{Access, AuthenticateError, Caller, Claims, Credentials};

use crate::refusal::Refusal;

/// How a client is connected. Together with the token that it sends, this decides as which principal it is
/// authenticated.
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

impl Transport {
    /// The credentials to authenticate: the token if there is one, else the process at the Unix socket.
    pub fn credentials(self, token: Option<&str>) -> Credentials<'_> {
        match (token, self) {
            (Some(token), _) => Credentials::Token(token),
            (None, Self::Unix { uid, gid }) => Credentials::Peer { uid, gid },
            (None, Self::Tcp | Self::Tls | Self::Team) => Credentials::Anonymous,
        }
    }

    /// Authenticates a client by these credentials. The error names the holder of a token that has expired, was
    /// revoked or is blocked.
    ///
    /// # Errors
    /// [`Refusal`]
    pub fn authenticate(self, access: &Access, token: Option<&str>) -> Result<Caller, Refusal> {
        let authenticated = match self {
            Self::Team => access.require_token(token, Timestamp::now()),
            _ => access.authenticate(self.credentials(token), Timestamp::now()),
        };
        authenticated.map_err(|err| {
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
    use super::*;

    #[test]
    fn a_token_takes_precedence_over_unix_credentials() {
        let unix = Transport::Unix { uid: 1, gid: 2 };
        assert!(matches!(Transport::Tcp.credentials(None), Credentials::Anonymous));
        assert!(matches!(unix.credentials(None), Credentials::Peer { uid: 1, gid: 2 }));
        assert!(matches!(unix.credentials(Some("t")), Credentials::Token("t")));
        assert!(matches!(Transport::Tls.credentials(Some("t")), Credentials::Token("t")));
    }
}
