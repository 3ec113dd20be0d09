//! Opens the team listener, with a certificate of the node's own making if none is configured, and announces its URL.

use std::convert::Infallible;
use std::fs::{self, Permissions};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use bellwether::config::{TeamUrl, TlsFiles};
use bellwether::{Config, Node};
use bellwether_delivery::sockets::{listen, listen_with};
use bellwether_gateway::{Gateway, TeamListener};
use bellwether_problems::{Kind, Problem};
use bellwether_store::replace_private_file;
use rcgen::{CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair};
use rustls::ServerConfig;
use rustls::client::verify_server_name;
use rustls::pki_types::ServerName;
use rustls::server::ParsedCertificate;
use serde_json::json;
use tokio::sync::watch;

use super::files::ListenerTls;

/// Pause between two looks for an address that the host does not have yet.
const LOOK_AFTER: Duration = Duration::from_secs(5);

/// Binds the team listener, if there is one. `tls` has the configured certificate. A node must watch its host whether or not
/// people can reach it, so the error of the socket is only returned, for [`announce`].
pub(super) fn bind(
    config: &Config,
    tls: Option<watch::Receiver<Arc<ServerConfig>>>,
) -> anyhow::Result<(Option<Gateway>, Option<io::Error>)> {
    let Some(url) = &config.team_url else {
        return Ok((None, None));
    };
    let address = url.listen_address();
    let (listener, failure) = match listen(address) {
        Ok(listener) => (Some(listener), None),
        // A cloud translates the public address of a host to the address of an interface.
        Err(err) if err.kind() == ErrorKind::AddrNotAvailable && is_public(address.ip()) => {
            tracing::info!(%address, "no interface has the address in `team_url`; listening at all addresses");
            let listener = listen((Ipv4Addr::UNSPECIFIED, address.port()).into());
            listener.map_or_else(|err| (None, Some(err)), |listener| (Some(listener), None))
        }
        // A private address may be that of a VPN which starts later. Other networks must not get in instead.
        Err(err) if err.kind() == ErrorKind::AddrNotAvailable => bind_ahead(address).map_or_else(
            |other| (None, Some(io::Error::other(other))),
            |listener| (Some(listener), Some(err)),
        ),
        Err(err) => (None, Some(err)),
    };
    let Some(listener) = listener else {
        return Ok((None, failure));
    };
    let tls = match tls {
        Some(tls) => tls,
        None => watch::channel(own_certificate(&config.data_directory(), url.host())?.http).1,
    };
    let host = url.host().into();
    Ok((Some(Gateway::for_team(TeamListener { listener, host, tls })), failure))
}

/// Listens at an address that the host does not have yet. Only Linux allows that.
fn bind_ahead(address: SocketAddr) -> io::Result<TcpListener> {
    listen_with(address, |_socket| {
        #[cfg(target_os = "linux")]
        _socket.set_freebind_v4(true)?;
        Ok(())
    })
}

/// Tells the other nodes the URL, for the links in their pages. While nobody can reach the listener, there is an alert instead.
pub(super) async fn announce(node: &Node, url: Option<TeamUrl>, failure: Option<io::Error>) -> Infallible {
    let Some(url) = url else {
        return std::future::pending().await;
    };
    if let Some(err) = failure {
        let (own, address) = (node.id(), url.listen_address());
        let remedy = match err.kind() {
            ErrorKind::PermissionDenied => "a port from 1024 on, such as 7443",
            ErrorKind::AddrInUse => "a port that nothing else uses",
            _ => "an address of that host, or a name",
        };
        tracing::error!(%address, %err, remedy, "cannot listen for `team_url`");
        let problem =
            |words| Problem::new(Kind::ReloadRefused, format!("{own}:team_url"), words).context(json!({"node": own}));
        node.internals().keeper().hold(problem(format!(
            "{own} cannot listen at {address} for `team_url`: {err}. To do: write {remedy}, and restart the node"
        )));
        while err.kind() != ErrorKind::AddrNotAvailable || TcpListener::bind((address.ip(), 0)).is_err() {
            tokio::time::sleep(LOOK_AFTER).await;
        }
        node.internals()
            .keeper()
            .end(problem(format!("{own} listens at {address}")));
    }
    node.internals().team().announce(url.to_string()).await
}

/// Whether an address is outside the ranges of private networks and VPNs.
fn is_public(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(ip) => {
            !(ip.is_private() || ip.is_link_local() || ip.is_loopback() || matches!(ip.octets(), [100, 64..128, ..]))
        }
        // Clouds do not translate these addresses.
        IpAddr::V6(_) => false,
    }
}

/// The certificate in the data directory. It is made anew if it is missing, damaged, or for another host.
fn own_certificate(data_dir: &Path, host: &str) -> anyhow::Result<ListenerTls> {
    let files = TlsFiles {
        certificate: data_dir.join("team.pem"),
        key: data_dir.join("team.key"),
    };
    let file = files.certificate.display();
    match ListenerTls::of(&files).and_then(|kept| check_host(kept, host)) {
        Ok(kept) => return Ok(kept),
        Err(err) if files.certificate.exists() => {
            tracing::warn!(%file, %err, "replacing the certificate for `team_url`; clients need the new file");
        }
        Err(_) => tracing::info!(%file, "making a certificate for `team_url`"),
    }
    make(data_dir, &files, host)
        .with_context(|| format!("cannot make {file} for `team_url`; check `data_dir`, or give `team_certificate`"))?;
    ListenerTls::of(&files)
}

fn check_host(tls: ListenerTls, host: &str) -> anyhow::Result<ListenerTls> {
    let own = tls.certified.chain().first().context("there is no certificate")?;
    verify_server_name(&ParsedCertificate::try_from(own)?, &ServerName::try_from(host)?)?;
    Ok(tls)
}

/// The certificate does not expire, since a renewal would lock out all clients that have its file.
fn make(data_dir: &Path, files: &TlsFiles, host: &str) -> anyhow::Result<()> {
    let (key, mut wanted) = (KeyPair::generate()?, CertificateParams::new([host.to_owned()])?);
    // Clients look a certificate up by this name, which has up to 64 characters, in a file with those of several nodes.
    wanted
        .distinguished_name
        .push(DnType::CommonName, format!("Bellwether {host:.53}"));
    // Whoever trusts the certificate trusts it for this host alone.
    wanted.is_ca = IsCa::ExplicitNoCa;
    wanted.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    let certificate = wanted.self_signed(&key)?.pem();
    fs::create_dir_all(data_dir)?;
    replace_private_file(&files.key, key.serialize_pem().as_bytes(), |_| Ok(()))?;
    let for_all = |file: &fs::File| file.set_permissions(Permissions::from_mode(0o644));
    Ok(replace_private_file(
        &files.certificate,
        certificate.as_bytes(),
        for_all,
    )?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_public_address_may_stand_for_all_addresses_of_the_host() {
        assert!(is_public([203, 0, 113, 7].into()));
        for private in [
            "10.8.0.1",
            "192.168.1.1",
            "100.100.0.1",
            "169.254.0.1",
            "127.0.0.2",
            "fd00::1",
        ] {
            assert!(!is_public(private.parse().unwrap()), "{private}");
        }
    }

    #[test]
    fn the_certificate_is_kept_until_its_host_changes_or_it_is_damaged() {
        let folder = tempfile::tempdir().unwrap();
        let data_dir = folder.path().join("new");
        let of = |host| own_certificate(&data_dir, host).unwrap().certified;
        let mut last = of("a");
        for host in ["web_1.example", "10.0.0.1", "fd00::1"] {
            assert_ne!(std::mem::replace(&mut last, of(host)), last);
            assert_eq!(of(host), last);
        }
        let key = data_dir.join("team.key");
        assert_eq!(fs::metadata(&key).unwrap().permissions().mode() & 0o777, 0o600);
        fs::write(key, KeyPair::generate().unwrap().serialize_pem()).unwrap();
        assert_ne!(of("fd00::1"), last);
    }
}
