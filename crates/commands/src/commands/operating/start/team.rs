//! Opens the team listener, with a certificate of the node's own making if none is configured, and announces its URL.

use std::convert::Infallible;
use std::fs::{self, Permissions};
use std::io::ErrorKind;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, anyhow};
use bellwether::config::{TeamUrl, TlsFiles};
use bellwether::{Config, Node};
use bellwether_gateway::{Gateway, TeamListener};
use bellwether_store::replace_private_file;
use rcgen::{CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair};
use rustls::ServerConfig;
use rustls::client::verify_server_name;
use rustls::pki_types::ServerName;
use rustls::server::ParsedCertificate;
use tokio::sync::watch;

use super::files::ListenerTls;

/// Binds the team listener, if there is one. `tls` has the configured certificate.
pub(super) fn bind(
    config: &Config,
    tls: Option<watch::Receiver<Arc<ServerConfig>>>,
) -> anyhow::Result<Option<Gateway>> {
    let Some(url) = &config.team_url else { return Ok(None) };
    let address = url.listen_address();
    let listener = TcpListener::bind(address).map_err(|err| {
        let remedy = match err.kind() {
            ErrorKind::AddrNotAvailable => "write an address of this host, or a name",
            ErrorKind::PermissionDenied => "write a port from 1024 on, such as 7443",
            _ => "write a port that nothing else uses",
        };
        anyhow!("cannot listen at {address} for `team_url`: {err}; {remedy}")
    })?;
    let tls = match tls {
        Some(tls) => tls,
        None => watch::channel(own_certificate(&config.data_directory(), url.host())?.http).1,
    };
    let host = url.host().into();
    Ok(Some(Gateway::for_team(TeamListener { listener, host, tls })))
}

/// Tells the other nodes the URL, for the links in their pages.
pub(super) async fn announce(node: &Node, url: Option<TeamUrl>) -> Infallible {
    match url {
        Some(url) => node.alerts().team().announce(url.to_string()).await,
        None => std::future::pending().await,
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
