//! The connections of a check.

use std::io::ErrorKind;
use std::net::{SocketAddr, ToSocketAddrs};
use std::time::Duration;

use anyhow::{Context, anyhow};
use bellwether::Timestamp;
use bellwether_transport::{DialError, connect_tcp};
use rustls::pki_types::UnixTime;
use rustls::{AlertDescription, CertificateError};
use tokio::net::TcpStream;

use super::Progress;
use super::blocking::Blocking;

/// Connects to `HOST:PORT`.
pub(super) async fn connect(
    address: &str,
    blocking: &mut Blocking,
    progress: &mut Progress,
) -> anyhow::Result<TcpStream> {
    let addresses = match address.parse::<SocketAddr>() {
        Ok(address) => vec![address],
        Err(_) => {
            progress.waits_for = Some("the name server");
            let name = address.to_owned();
            let found = blocking.call(move || name.to_socket_addrs()).await?;
            found.context("the name cannot be resolved")?.collect()
        }
    };
    progress.waits_for = Some("the connection");
    Ok(connect_tcp(&addresses[..]).await?)
}

/// Says in plain words why a handshake has failed, and which setting helps.
pub(super) fn explain(err: DialError, name: &str) -> anyhow::Error {
    let DialError::Tls(cause) = &err else { return err.into() };
    match cause.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>()) {
        Some(rustls::Error::InvalidCertificate(reason)) => {
            anyhow!("its certificate {}", about_certificate(reason, name))
        }
        Some(rustls::Error::InvalidMessage(_)) => anyhow!("the server does not speak TLS on this port; try http://"),
        Some(rustls::Error::AlertReceived(AlertDescription::UnrecognisedName)) => {
            anyhow!("the server has no certificate for {name}; set `tls_server_name`")
        }
        Some(rustls::Error::AlertReceived(_) | rustls::Error::PeerIncompatible(_)) => anyhow!(
            "the server refuses TLS: it may need another `tls_server_name`, a client certificate, or an outdated version \
             or cipher ({cause})"
        ),
        _ if cause.kind() == ErrorKind::UnexpectedEof => {
            anyhow!("the server has closed the connection before TLS was set up")
        }
        _ => anyhow!("TLS could not be set up: {cause}"),
    }
}

fn about_certificate(reason: &CertificateError, name: &str) -> String {
    let date = |time: &UnixTime| Timestamp::from_millis(0).after(Duration::from_secs(time.as_secs()));
    match reason {
        CertificateError::ExpiredContext { not_after, .. } => format!("expired at {}", date(not_after)),
        CertificateError::NotValidYetContext { not_before, .. } => {
            format!("is only valid from {}; check the clock of this host", date(not_before))
        }
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
            format!("is not for {name}; set `tls_server_name` to a name that it has")
        }
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            "is not from a trusted authority, or lacks an intermediate certificate; name the authority in `tls_ca_file`"
                .to_owned()
        }
        // As `openssl req -x509` makes it. rustls has no variant for this reason.
        CertificateError::Other(other) if format!("{other:?}").contains("CaUsedAsEndEntity") => {
            "is self-signed as an authority; issue one with CA:FALSE, or set `tls_skip_verify`".to_owned()
        }
        other => format!("cannot be verified ({other}); replace it, or set `tls_skip_verify`"),
    }
}
