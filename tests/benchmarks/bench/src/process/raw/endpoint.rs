//! QUIC endpoints configured as in the mesh, except for the packet size: quinn's default of at most 1452 bytes.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quinn::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use quinn::{ClientConfig, Endpoint, EndpointConfig, ServerConfig, TokioRuntime, TransportConfig, VarInt};
use rustls::RootCertStore;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::version::TLS13;
use socket2::{Domain, Protocol, Socket, Type};

/// The host name in the certificate.
pub(super) const SERVER_NAME: &str = "raw.bench";
const ALPN: &[u8] = b"bellwether-bench/1";
/// As in the mesh: kernel buffers, unread bytes of one stream, and unacknowledged bytes of a connection.
const SOCKET_BUFFER: usize = 4 * 1024 * 1024;
const STREAM_WINDOW: u32 = 4 * 1024 * 1024;
const SEND_WINDOW: u64 = 8 * 1024 * 1024;

/// Creates a listening endpoint, and writes its certificate to the folder shared by the three processes.
pub(super) fn server(folder: &Path) -> anyhow::Result<Endpoint> {
    let certified = rcgen::generate_simple_self_signed([SERVER_NAME.to_owned()])?;
    let certificate = certified.cert.der().clone();
    fs::write(certificate_file(folder), &certificate)?;
    let key = PrivateKeyDer::from(PrivatePkcs8KeyDer::from(certified.signing_key.serialize_der()));
    let mut tls = rustls::ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])?
        .with_no_client_auth()
        .with_single_cert(vec![certificate], key)?;
    tls.alpn_protocols = vec![ALPN.to_vec()];
    let mut config = ServerConfig::with_crypto(Arc::new(QuicServerConfig::try_from(tls)?));
    config.transport_config(Arc::new(transport()));
    endpoint(Some(config))
}

/// Creates an endpoint for dialing that trusts the certificate in the folder.
pub(super) fn client(folder: &Path) -> anyhow::Result<Endpoint> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from(fs::read(certificate_file(folder))?))?;
    let mut tls = rustls::ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])?
        .with_root_certificates(roots)
        .with_no_client_auth();
    tls.alpn_protocols = vec![ALPN.to_vec()];
    let mut config = ClientConfig::new(Arc::new(QuicClientConfig::try_from(tls)?));
    config.transport_config(Arc::new(transport()));
    let mut endpoint = endpoint(None)?;
    endpoint.set_default_client_config(config);
    Ok(endpoint)
}

fn endpoint(server: Option<ServerConfig>) -> anyhow::Result<Endpoint> {
    let socket = Socket::new(Domain::IPV4, Type::DGRAM, Some(Protocol::UDP))?;
    // Errors are ignored, as in the mesh.
    let _ = socket.set_recv_buffer_size(SOCKET_BUFFER);
    let _ = socket.set_send_buffer_size(SOCKET_BUFFER);
    socket.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, 0)).into())?;
    let socket = UdpSocket::from(socket);
    let runtime = Arc::new(TokioRuntime);
    Ok(Endpoint::new(EndpointConfig::default(), server, socket, runtime)?)
}

fn transport() -> TransportConfig {
    let mut transport = TransportConfig::default();
    transport
        .stream_receive_window(VarInt::from_u32(STREAM_WINDOW))
        .send_window(SEND_WINDOW)
        .datagram_receive_buffer_size(None);
    transport
}

fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

fn certificate_file(folder: &Path) -> PathBuf {
    folder.join("raw-certificate.der")
}
