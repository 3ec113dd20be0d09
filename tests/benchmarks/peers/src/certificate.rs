//! The certificate for transports that use TLS.

use std::fs;
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;

/// File name of the certificate in PEM, in the folder shared by the three processes. Listeners present it, and the
/// others trust it.
pub(crate) const CERTIFICATE: &str = "certificate.pem";
/// File name of the key in PEM, in the same folder.
pub(crate) const KEY: &str = "key.pem";

/// Writes a certificate for the loopback address, and its key.
pub(crate) fn write(folder: &Path) -> anyhow::Result<()> {
    let name = IpAddr::from(Ipv4Addr::LOCALHOST).to_string();
    let made = rcgen::generate_simple_self_signed([name])?;
    fs::write(folder.join(CERTIFICATE), made.cert.pem())?;
    fs::write(folder.join(KEY), made.signing_key.serialize_pem())?;
    Ok(())
}
