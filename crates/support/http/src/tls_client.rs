//! Connections to servers whose certificate is from a trusted authority.

use std::fmt::Display;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bellwether_lock::Mutex;
use bellwether_text::pem::Pem;
use rustls::client::Resumption;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::certified_key::BESIDE_ENCRYPTED_KEY;

/// The authorities that a client trusts: the authorities in a PEM file, or by default the system's.
#[derive(Debug, Default)]
pub struct TlsClient {
    ca_file: Option<PathBuf>,
    trusts_all: bool,
    never_resumes: bool,
    /// The configuration, once it was needed, and the text of the CA file from which it was made.
    last: Mutex<Option<(Pem, Arc<ClientConfig>)>>,
}

impl TlsClient {
    /// Trusts only the authorities in this file, if there is one.
    pub fn new(ca_file: Option<PathBuf>) -> Self {
        Self {
            ca_file,
            ..Self::default()
        }
    }

    /// Accepts every server, whatever its certificate.
    pub fn dangerous_unverified() -> Self {
        Self {
            trusts_all: true,
            ..Self::default()
        }
    }

    /// Does a whole handshake for each connection. In a resumed session, a server does not show its present certificate.
    #[must_use]
    pub fn without_resumption(mut self) -> Self {
        self.never_resumes = true;
        self
    }

    /// Reads the authorities now, and not only for the first connection.
    ///
    /// # Errors
    /// If there are no authorities, or the file is invalid.
    pub fn check(&self) -> io::Result<()> {
        self.config().map(drop)
    }

    /// Does the handshake with the server of this name or IP address, for another protocol than HTTP.
    ///
    /// # Errors
    /// If there are no authorities, the server has no valid certificate for the name, or the connection is lost.
    pub async fn secure<S>(&self, host: &str, stream: S) -> io::Result<impl AsyncRead + AsyncWrite + Unpin + use<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        connect(self.config()?, host, stream).await
    }

    /// The configuration for the next connection. The CA file is read each time, so it can be replaced while the
    /// program runs. If the new file is invalid, the previous one applies.
    ///
    /// # Errors
    /// If there are no authorities, or the file is invalid.
    pub(crate) fn config(&self) -> io::Result<Arc<ClientConfig>> {
        let mut last = self.last.lock();
        let read = match &self.ca_file {
            Some(path) => Pem::read(path).map_err(|err| unusable(path, &err)),
            None => Ok(Pem::default()),
        };
        let made = read.and_then(|pem| {
            let config = match &*last {
                Some((made_from, config)) if pem == *made_from => config.clone(),
                _ => {
                    let mut config = self.make_config(&pem)?;
                    if self.never_resumes {
                        Arc::make_mut(&mut config).resumption = Resumption::disabled();
                    }
                    config
                }
            };
            Ok((pem, config))
        });
        match made {
            Ok(made) => Ok(last.insert(made).1.clone()),
            Err(err) => last.as_ref().map(|(_, config)| config.clone()).ok_or(err),
        }
    }

    fn make_config(&self, pem: &Pem) -> io::Result<Arc<ClientConfig>> {
        if self.trusts_all {
            return crate::unverified::dangerous_unverified_config();
        }
        let roots = match &self.ca_file {
            Some(path) => roots_from_file(path, pem)?,
            None => system_roots()?,
        };
        let config = ClientConfig::builder_with_provider(Arc::new(crate::provider()))
            .with_safe_default_protocol_versions()
            .map_err(io::Error::other)?
            .with_root_certificates(roots)
            .with_no_client_auth();
        Ok(Arc::new(config))
    }
}

/// Does the handshake with the server of this name or IP address.
///
/// # Errors
/// If the server has no valid certificate for the name, or the connection is lost.
pub(crate) async fn connect<S>(config: Arc<ClientConfig>, host: &str, stream: S) -> io::Result<TlsStream<S>>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let name = ServerName::try_from(host.to_owned())
        .map_err(|_| io::Error::new(ErrorKind::InvalidInput, "TLS needs a DNS name or an IP address"))?;
    TlsConnector::from(config).connect(name, stream).await
}

fn roots_from_file(path: &Path, pem: &Pem) -> io::Result<RootCertStore> {
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(pem.text.as_bytes()) {
        let certificate = certificate.map_err(|err| match pem.has_encrypted_key() {
            true => unusable(path, &BESIDE_ENCRYPTED_KEY),
            false => unusable(path, &err),
        })?;
        roots.add(certificate).map_err(|err| unusable(path, &err))?;
    }
    if roots.is_empty() {
        let what = "it holds no certificate in PEM (`-----BEGIN CERTIFICATE-----`)";
        return Err(unusable(path, &what));
    }
    Ok(roots)
}

fn unusable(path: &Path, what: &dyn Display) -> io::Error {
    let message = format!("the certificates in {} cannot be used: {what}", path.display());
    io::Error::new(ErrorKind::InvalidData, message)
}

fn system_roots() -> io::Result<RootCertStore> {
    let mut roots = RootCertStore::empty();
    // Certificates that cannot be read or used are skipped: systems have some of them.
    let (added, _) = roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    if added == 0 {
        let message =
            "this system has no CA certificates; install them, or give a file with the CA certificate of the server";
        return Err(io::Error::new(ErrorKind::NotFound, message));
    }
    Ok(roots)
}
