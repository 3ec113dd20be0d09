//! Connections other than the links between nodes: HTTP/1.1 to a server, and TLS with rustls and ring. The certificate
//! that a listener shows and the authorities that a client trusts are read from PEM files.

#[cfg(feature = "tls")]
mod certified_key;
mod dialler;
#[cfg(feature = "tls")]
mod tls_client;
#[cfg(feature = "tls")]
mod unverified;

#[cfg(feature = "tls")]
pub use self::certified_key::{CertifiedKey, TlsError};
pub use self::dialler::{DialError, Dialler, HttpConnection, connect_tcp};
#[cfg(feature = "tls")]
pub use self::tls_client::TlsClient;

/// The cryptography of all TLS connections.
#[cfg(feature = "tls")]
#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange, but builds with any C compiler: see DECISIONS"
)]
fn provider() -> rustls::crypto::CryptoProvider {
    rustls::crypto::ring::default_provider()
}
