//! TLS for listeners: the certificate and its key, read from two PEM files.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, io};

use bellwether_text::pem::Pem;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConfig, sign};

/// The parser stumbles over the headers of an encrypted key in OpenSSL's traditional format.
pub(crate) const BESIDE_ENCRYPTED_KEY: &str =
    "the file also has a private key with a passphrase; give a file with only the certificates";

/// A certificate chain and its private key.
#[derive(PartialEq, Eq)]
pub struct CertifiedKey {
    files: [PathBuf; 2],
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
}

impl fmt::Debug for CertifiedKey {
    /// Omits the key.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CertifiedKey")
            .field("files", &self.files)
            .finish_non_exhaustive()
    }
}

impl CertifiedKey {
    /// Reads both files. The certificates may be in any order; the one of the key comes first. Whether there is one is
    /// only checked by [`server_config`](Self::server_config).
    ///
    /// # Errors
    /// [`TlsError`]
    pub fn read(certificate: &Path, key: &Path) -> Result<Self, TlsError> {
        let read = |file: &Path| Pem::read(file).map_err(|source| TlsError::Unreadable(file.to_owned(), source));
        let pem = read(certificate)?;
        let chain = CertificateDer::pem_slice_iter(pem.text.as_bytes()).collect::<Result<Vec<_>, _>>();
        // The parser's message may contain part of the key.
        let chain = chain.map_err(|_| match pem.has_encrypted_key() {
            true => TlsError::Unreadable(certificate.to_owned(), io::Error::other(BESIDE_ENCRYPTED_KEY)),
            false => TlsError::NotPem(certificate.to_owned()),
        })?;
        if chain.is_empty() {
            return Err(TlsError::Missing(certificate.to_owned(), "certificate"));
        }
        let pem = read(key)?;
        let file = || key.to_owned();
        let key = PrivateKeyDer::from_pem_slice(pem.text.as_bytes()).map_err(|err| match err {
            _ if pem.has_encrypted_key() => TlsError::Encrypted(file()),
            pem::Error::NoItemsFound => TlsError::Missing(file(), "private key"),
            _ => TlsError::NotPem(file()),
        })?;
        Ok(Self {
            files: [certificate.to_owned(), file()],
            chain: with_own_first(chain, &key),
            key,
        })
    }

    /// The certificates, beginning with the key's own.
    pub fn chain(&self) -> &[CertificateDer<'static>] {
        &self.chain
    }

    /// Builds the settings of a listener for TLS 1.3, and for 1.2 if rustls has the feature `tls12`, as in a node, since
    /// browsers and NATS clients support both. `protocols` are those offered by ALPN; if empty, any protocol a client
    /// asks for is accepted. A TLS session started under other settings cannot be resumed under these.
    ///
    /// # Errors
    /// [`TlsError::Unusable`]
    pub fn server_config(&self, protocols: &[&str]) -> Result<Arc<ServerConfig>, TlsError> {
        let unusable = |source| {
            let [certificate, key] = self.files.clone();
            TlsError::Unusable(certificate, key, source)
        };
        let mut config = ServerConfig::builder_with_provider(Arc::new(crate::provider()))
            .with_safe_default_protocol_versions()
            .map_err(unusable)?
            .with_no_client_auth()
            .with_single_cert(self.chain.clone(), self.key.clone_key())
            .map_err(unusable)?;
        config.alpn_protocols = protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
        Ok(Arc::new(config))
    }
}

/// Why a certificate cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TlsError {
    /// A file cannot be read.
    #[error("cannot read {}", .0.display())]
    Unreadable(PathBuf, #[source] io::Error),
    /// A file is not in PEM format.
    #[error("{} is not a PEM file", .0.display())]
    NotPem(PathBuf),
    /// A file contains no certificate, or no private key.
    #[error("{} has no {} in it; give a PEM file with one", .0.display(), .1)]
    Missing(PathBuf, &'static str),
    /// The private key is encrypted.
    #[error(
        "the private key in {} has a passphrase, which a node cannot ask for; remove it with \
         `openssl pkey -in {} -out FILE`",
        .0.display(), .0.display()
    )]
    Encrypted(PathBuf),
    /// Certificate and key, in this order, do not match, or have an unsupported type.
    #[error("the certificate in {} does not go with the key in {}", .0.display(), .1.display())]
    Unusable(PathBuf, PathBuf, #[source] rustls::Error),
}

/// Moves the certificate of the key to the front, where clients expect it. If it was last, the chain was written from
/// its root, and is reversed.
fn with_own_first(
    mut chain: Vec<CertificateDer<'static>>,
    key: &PrivateKeyDer<'static>,
) -> Vec<CertificateDer<'static>> {
    let Ok(key) = crate::provider().key_provider.load_private_key(key.clone_key()) else {
        return chain;
    };
    let is_own = |certificate: &CertificateDer<'static>| {
        let certified = sign::CertifiedKey::new(vec![certificate.clone()], Arc::clone(&key));
        certified.keys_match().is_ok()
    };
    match chain.iter().position(is_own) {
        None | Some(0) => {}
        Some(own) if own + 1 == chain.len() => chain.reverse(),
        Some(own) => chain[..=own].rotate_right(1),
    }
    chain
}
