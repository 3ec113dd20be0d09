//! Certificates of nodes: how they are issued, and the meaning of their names.

use bellwether_message::{NodeId, ZoneName};
use bellwether_protocol::feature::Features;
use quinn::Connection;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ED25519, SerialNumber,
};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use webpki::EndEntityCert;

use super::IdentityError;

/// A name that every node's certificate contains, for dialing a seed whose id is not known yet.
pub(crate) const COMMON_NAME: &str = "any.bellwether";
/// Suffix that turns a node id into the DNS name of its certificate. Without it the last label could be a number, which
/// is not valid.
const ID_SUFFIX: &str = ".node";
/// Suffix of the name that states the cluster in a node's certificate, for nodes that do not trust it.
const CLUSTER_SUFFIX: &str = ".cluster";
/// Suffix of the names that state the node's features in its certificate.
const FEATURE_SUFFIX: &str = ".feature";
/// Suffix of the name that states the node's zone, if it has one.
const ZONE_SUFFIX: &str = ".zone";
/// Suffix of the name that states the node's failure domain, if it has one.
const DOMAIN_SUFFIX: &str = ".domain";
/// Longest part of the cluster's name in one label of that name. A label has at most 63 bytes.
const CLUSTER_LABEL_BYTES: usize = 32;
/// PKCS #8 v1 header that precedes a raw Ed25519 seed (RFC 8410).
const PKCS8_ED25519: [u8; 16] = [
    0x30, 0x2e, 0x02, 0x01, 0x00, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x04, 0x22, 0x04, 0x20,
];

/// A certificate authority that a secret gives on every node.
pub(super) struct Authority {
    issuer: Issuer<'static, KeyPair>,
    pub(super) certificate: CertificateDer<'static>,
}

impl Authority {
    pub(super) fn new(seed: &[u8]) -> Result<Self, IdentityError> {
        let der = [&PKCS8_ED25519[..], seed].concat();
        let key = KeyPair::from_pkcs8_der_and_sign_algo(&PrivatePkcs8KeyDer::from(der), &PKCS_ED25519)?;
        let mut params = CertificateParams::new(Vec::new())?;
        params.distinguished_name = distinguished_name("bellwether mesh");
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        params.serial_number = Some(SerialNumber::from(1));
        wide_validity(&mut params);
        let certificate = params.self_signed(&key)?.der().clone();
        Ok(Self {
            issuer: Issuer::new(params, key),
            certificate,
        })
    }

    pub(super) fn issue(
        &self,
        node: &NodeId,
        cluster: &str,
        (zone, domain): (Option<&ZoneName>, Option<&ZoneName>),
        features: Features,
    ) -> Result<(CertificateDer<'static>, KeyPair), IdentityError> {
        // With Ed25519, certificates and signatures have a constant length.
        let key = KeyPair::generate_for(&PKCS_ED25519)?;
        let mut names = vec![name_of(node), COMMON_NAME.to_owned(), cluster_name(cluster)];
        names.extend(features.names().map(|name| format!("{name}{FEATURE_SUFFIX}")));
        names.extend(zone.map(|zone| format!("{zone}{ZONE_SUFFIX}")));
        names.extend(domain.map(|domain| format!("{domain}{DOMAIN_SUFFIX}")));
        let mut params = CertificateParams::new(names)?;
        params.distinguished_name = distinguished_name("bellwether node");
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        // The default serial number is derived from the key, and a leading zero would shorten the certificate.
        let [first, rest @ ..] = rand::random::<[u8; 16]>();
        let serial: Vec<u8> = std::iter::once(first & 0x3f | 0x40).chain(rest).collect();
        params.serial_number = Some(SerialNumber::from(serial));
        wide_validity(&mut params);
        Ok((params.signed_by(&key, &self.issuer)?.der().clone(), key))
    }
}

fn distinguished_name(common: &str) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    name.push(DnType::CommonName, common);
    name
}

/// Makes a certificate valid from 1970 to 4000. Membership must not depend on clocks that agree: the secret decides who
/// may join, not dates.
fn wide_validity(params: &mut CertificateParams) {
    params.not_before = rcgen::date_time_ymd(1970, 1, 1);
    params.not_after = rcgen::date_time_ymd(4000, 1, 1);
}

/// The name in the certificate of a node by which it is dialed.
pub(super) fn name_of(node: &NodeId) -> String {
    format!("{node}{ID_SUFFIX}")
}

/// Returns the node id in the certificate that the other end has proven to own.
pub(crate) fn certified_node(connection: &Connection) -> Option<NodeId> {
    NodeId::new(&label(certificate_chain(connection)?.first()?, ID_SUFFIX)?).ok()
}

/// The node id and the zone in a certificate.
pub(crate) fn node_and_zone(leaf: &CertificateDer<'_>) -> Option<(NodeId, Option<ZoneName>)> {
    let zone = label(leaf, ZONE_SUFFIX).and_then(|zone| ZoneName::new(&zone).ok());
    Some((NodeId::new(&label(leaf, ID_SUFFIX)?).ok()?, zone))
}

/// The zone in the certificate that the other end has proven to own. A node that names one answers requests about zones.
pub(crate) fn certified_zone(connection: &Connection) -> Option<ZoneName> {
    certified_label(connection, ZONE_SUFFIX)
}

/// The failure domain in the certificate that the other end has proven to own.
pub(crate) fn certified_domain(connection: &Connection) -> Option<ZoneName> {
    certified_label(connection, DOMAIN_SUFFIX)
}

fn certified_label(connection: &Connection, suffix: &str) -> Option<ZoneName> {
    ZoneName::new(&label(certificate_chain(connection)?.first()?, suffix)?).ok()
}

/// The first name in a certificate with this suffix, without the suffix.
fn label(leaf: &CertificateDer<'_>, suffix: &str) -> Option<String> {
    let leaf = EndEntityCert::try_from(leaf).ok()?;
    leaf.valid_dns_names()
        .find_map(|name| name.strip_suffix(suffix))
        .map(str::to_owned)
}

/// The features in the certificate that the other end has proven to own.
pub(crate) fn certified_features(connection: &Connection) -> Features {
    let chain = certificate_chain(connection).unwrap_or_default();
    let leaf = chain.first().and_then(|leaf| EndEntityCert::try_from(leaf).ok());
    let names = leaf.iter().flat_map(|leaf| leaf.valid_dns_names());
    Features::from_names(names.filter_map(|name| name.strip_suffix(FEATURE_SUFFIX)))
}

/// The name in a certificate that states the cluster. Each part of it is put between two letters, because a label must
/// not begin or end with `-`.
fn cluster_name(cluster: &str) -> String {
    let bytes = cluster.as_bytes().chunks(CLUSTER_LABEL_BYTES);
    let labels: Vec<String> = bytes
        .map(|part| format!("c{}c", String::from_utf8_lossy(part)))
        .collect();
    format!("{}{CLUSTER_SUFFIX}", labels.join("."))
}

/// The cluster that an unverified certificate states. For messages to people only.
pub(super) fn certified_cluster(certificate: &CertificateDer<'_>) -> Option<String> {
    let name = label(certificate, CLUSTER_SUFFIX)?;
    name.split('.')
        .map(|label| label.strip_prefix('c')?.strip_suffix('c'))
        .collect()
}

pub(super) fn certificate_chain(connection: &Connection) -> Option<Vec<CertificateDer<'static>>> {
    let chain = connection.peer_identity()?;
    chain.downcast().ok().map(|chain| *chain)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use rustls::RootCertStore;
    use rustls::client::WebPkiServerVerifier;
    use rustls::client::danger::ServerCertVerifier;
    use rustls::pki_types::{ServerName, UnixTime};

    use super::*;

    fn leaf(cluster: &str) -> CertificateDer<'static> {
        let authority = Authority::new(&[7; 32]).unwrap();
        authority
            .issue(
                &NodeId::new("a").unwrap(),
                cluster,
                (None, None),
                Features::announced(|_| true),
            )
            .unwrap()
            .0
    }

    #[test]
    fn a_certificate_names_its_cluster() {
        let longest = "-".repeat(64);
        for cluster in ["bellwether", "c", "7", "a-cluster-whose-name-has-exactly", &longest] {
            assert_eq!(certified_cluster(&leaf(cluster)).as_deref(), Some(cluster));
        }
    }

    /// The clock of a host without a battery begins in 1970.
    #[test]
    fn certificates_hold_from_1970_on() {
        let authority = Authority::new(&[7; 32]).unwrap();
        let mut roots = RootCertStore::empty();
        roots.add(authority.certificate.clone()).unwrap();
        let provider = Arc::new(super::super::provider());
        let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider)
            .build()
            .unwrap();
        let name = ServerName::try_from(COMMON_NAME).unwrap();
        for seconds in [0, 1, 4_000_000_000] {
            let now = UnixTime::since_unix_epoch(Duration::from_secs(seconds));
            let verified = verifier.verify_server_cert(&leaf("c"), &[], &name, &[], now);
            assert!(verified.is_ok(), "{seconds}: {verified:?}");
        }
    }
}
