//! Authentication between nodes: derives TLS identities from the cluster secret.
//!
//! Every secret gives, by HKDF, an Ed25519 certificate authority that is the same on every node with the secret. Each
//! node issues a certificate for itself when it starts, with its node id as name, and both ends of a connection require
//! a chain to one of the authorities. Without the secret, no peer gets past the handshake; with it, no certificate
//! files are needed.

mod certificate;
mod peer_verifier;
mod trusted;

use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bellwether_message::{KeyRing, NodeId, ZoneName};
use bellwether_protocol::feature::Features;
use quinn::Connection;
use quinn::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use rcgen::KeyPair;
use ring::hmac;
use rustls::client::WebPkiServerVerifier;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::time_provider::TimeProvider;
use rustls::{CipherSuite, NamedGroup, RootCertStore, version::TLS13};

use self::certificate::{Authority, certificate_chain, name_of};
pub(crate) use self::certificate::{
    COMMON_NAME, certified_domain, certified_features, certified_node, certified_zone, node_and_zone,
};
use self::peer_verifier::PeerVerifier;
pub(crate) use self::peer_verifier::UnrelatedNode;
use self::trusted::Trusted;

/// Protocol name and major version, agreed in the TLS handshake.
const ALPN: &[u8] = b"bellwether/1";
/// Protocol name and major version of tunnels.
const TUNNEL_ALPN: &[u8] = b"bellwether-tunnel/1";
/// Time at which certificates are verified, as time since 1970: in 2026. They do not expire, so the clock does not
/// matter: on a host without a battery, it begins in 1970.
const VALID_AT: Duration = Duration::from_secs(1_767_225_600);

/// TLS identity of a node, with which it dials and accepts connections.
pub(crate) struct Identity {
    pub(crate) server: Arc<QuicServerConfig>,
    tunnel_server: Arc<rustls::ServerConfig>,
    client: rustls::ClientConfig,
    server_verifier: Arc<WebPkiServerVerifier>,
    trusted: Arc<Trusted>,
    /// Signs stateless resets (RFC 9000, section 10.3), by which a restarted node shows peers at once that old
    /// connections are gone. One per node id, never shared.
    pub(crate) reset_key: hmac::Key,
    /// Makes connection ids recognisable after a restart, which stateless resets need.
    pub(crate) cid_key: u64,
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Identity [redacted]")
    }
}

impl Identity {
    /// Creates the identity of `node` in `cluster`, which `keyring` belongs to.
    ///
    /// # Errors
    /// [`IdentityError`] if the libraries refuse a derived key or certificate, which no valid secret causes.
    pub(crate) fn new(
        keyring: &KeyRing,
        node: &NodeId,
        cluster: &str,
        zone_and_domain: (Option<&ZoneName>, Option<&ZoneName>),
        features: Features,
    ) -> Result<Self, IdentityError> {
        let provider = Arc::new(provider());
        let mut roots = RootCertStore::empty();
        let mut issuer = None;
        for seed in keyring.derive("bellwether link authority v1") {
            let authority = Authority::new(seed.as_slice())?;
            roots.add(authority.certificate.clone()).map_err(IdentityError::Tls)?;
            issuer.get_or_insert(authority);
        }
        let issuer = issuer.ok_or(IdentityError::NoKey)?;
        let (leaf, key) = issuer.issue(node, cluster, zone_and_domain, features)?;
        let reset = keyring
            .derive(&format!("bellwether reset key v1 {node}"))
            .next()
            .ok_or(IdentityError::NoKey)?;
        let (cid_key, _) = reset.split_first_chunk::<8>().ok_or(IdentityError::NoKey)?;
        let roots = Arc::new(roots);
        let server_verifier = WebPkiServerVerifier::builder_with_provider(roots.clone(), provider.clone()).build();
        let server_verifier = server_verifier.map_err(|_| IdentityError::NoKey)?;
        let client_verifier = WebPkiClientVerifier::builder_with_provider(roots, provider.clone()).build();
        let trusted = Arc::new(Trusted::new(client_verifier.map_err(|_| IdentityError::NoKey)?));
        let server = server_config(&provider, trusted.clone(), leaf.clone(), &key)?;
        let mut tunnel_server = server.clone();
        tunnel_server.alpn_protocols = vec![TUNNEL_ALPN.to_vec()];
        Ok(Self {
            server: Arc::new(QuicServerConfig::try_from(server).map_err(|_| IdentityError::NoKey)?),
            tunnel_server: Arc::new(tunnel_server),
            client: client_config(&Arc::new(provider_of_dialer()), server_verifier.clone(), leaf, &key)?,
            server_verifier,
            trusted,
            cid_key: u64::from_le_bytes(*cid_key),
            reset_key: hmac::Key::new(hmac::HMAC_SHA256, reset.as_slice()),
        })
    }

    /// Configuration for one dial. If the node that answers is not of this cluster, the second value names it.
    pub(crate) fn client(&self) -> (Arc<QuicClientConfig>, Arc<OnceLock<UnrelatedNode>>) {
        let unrelated = Arc::<OnceLock<UnrelatedNode>>::default();
        let mut config = self.client.clone();
        config.dangerous().set_certificate_verifier(Arc::new(PeerVerifier {
            inner: self.server_verifier.clone(),
            trusted: self.trusted.clone(),
            unrelated: unrelated.clone(),
        }));
        let config = QuicClientConfig::try_from(config).expect("`ring` has QUIC's initial cipher suite");
        (Arc::new(config), unrelated)
    }

    pub(crate) fn tunnel_server(&self) -> Arc<rustls::ServerConfig> {
        self.tunnel_server.clone()
    }

    pub(crate) fn tunnel_client(&self) -> Arc<rustls::ClientConfig> {
        let mut config = self.client.clone();
        config.alpn_protocols = vec![TUNNEL_ALPN.to_vec()];
        Arc::new(config)
    }

    /// Server name for dialing a node; `None` stands for a node whose id is not known.
    pub(crate) fn server_name(node: Option<&NodeId>) -> String {
        node.map_or_else(|| COMMON_NAME.to_owned(), name_of)
    }

    /// Whether the certificate that the other end has proven to own was issued by an authority that is trusted now. The
    /// keyring may have been replaced since the handshake.
    pub(crate) fn trusts(&self, connection: &Connection) -> bool {
        let leaf = certificate_chain(connection).and_then(|chain| chain.into_iter().next());
        leaf.is_some_and(|leaf| self.trusts_certificate(&leaf))
    }

    /// Whether a certificate was issued by an authority that is trusted now.
    pub(crate) fn trusts_certificate(&self, leaf: &CertificateDer<'_>) -> bool {
        self.trusted.has(leaf, UnixTime::since_unix_epoch(VALID_AT))
    }
}

/// The time at which TLS verifies certificates.
#[derive(Debug)]
struct FixedTime;

impl TimeProvider for FixedTime {
    fn current_time(&self) -> Option<UnixTime> {
        Some(UnixTime::since_unix_epoch(VALID_AT))
    }
}

/// Prefers AES-128, which is faster than AES-256, and as strong as the Ed25519 keys that it depends on.
#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange, but builds with any C compiler: see DECISIONS"
)]
fn provider() -> CryptoProvider {
    let mut provider = rustls::crypto::ring::default_provider();
    let suites = &mut provider.cipher_suites;
    suites.sort_by_key(|suite| suite.suite() != CipherSuite::TLS13_AES_128_GCM_SHA256);
    provider
}

/// A dialer offers only X25519, which is as strong as these keys, too. A server takes the strongest group that it is offered, whatever
/// their order, and P-384 takes many times as long.
fn provider_of_dialer() -> CryptoProvider {
    let mut provider = provider();
    provider.kx_groups.retain(|group| group.name() == NamedGroup::X25519);
    provider
}

fn server_config(
    provider: &Arc<CryptoProvider>,
    verifier: Arc<dyn ClientCertVerifier>,
    leaf: CertificateDer<'static>,
    key: &KeyPair,
) -> Result<rustls::ServerConfig, IdentityError> {
    let mut config = rustls::ServerConfig::builder_with_details(provider.clone(), Arc::new(FixedTime))
        .with_protocol_versions(&[&TLS13])?
        .with_client_cert_verifier(verifier)
        .with_single_cert(vec![leaf], private_key(key))?;
    config.alpn_protocols = vec![ALPN.to_vec()];
    // No resumption, so that the removal of a secret takes effect at once.
    config.session_storage = Arc::new(rustls::server::NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}

fn client_config(
    provider: &Arc<CryptoProvider>,
    verifier: Arc<WebPkiServerVerifier>,
    leaf: CertificateDer<'static>,
    key: &KeyPair,
) -> Result<rustls::ClientConfig, IdentityError> {
    let mut config = rustls::ClientConfig::builder_with_details(provider.clone(), Arc::new(FixedTime))
        .with_protocol_versions(&[&TLS13])?
        .with_webpki_verifier(verifier)
        .with_client_auth_cert(vec![leaf], private_key(key))?;
    config.alpn_protocols = vec![ALPN.to_vec()];
    config.resumption = rustls::client::Resumption::disabled();
    config.enable_early_data = false;
    Ok(config)
}

fn private_key(key: &KeyPair) -> PrivateKeyDer<'static> {
    PrivatePkcs8KeyDer::from(key.serialize_der()).into()
}

/// Why an identity could not be created.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum IdentityError {
    /// A key or verifier could not be derived from the secret.
    #[error("no link key can be derived from the cluster secret")]
    NoKey,
    /// A certificate could not be created.
    #[error("cannot create the node's certificate")]
    Certificate(#[from] rcgen::Error),
    /// TLS refused the certificate.
    #[error("the node's certificate is not usable")]
    Tls(#[from] rustls::Error),
}
