//! Unix sockets and TLS.

use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;

use bellwether::Instance;
use bellwether_access::{Access, Grant, Policy, Principal};
use bellwether_gateway::Gateway;
use bellwether_http::CertifiedKey;
use bellwether_tests::Client;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::net::{TcpStream, UnixStream};
use tokio::sync::watch;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::server::TestServer;

#[tokio::test]
async fn clients_of_a_unix_socket_are_identified_by_user_id() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("a.sock");
    // The user that runs this test owns the files it creates.
    let own = std::fs::metadata(folder.path()).unwrap();
    let grant = Grant {
        allow_publish: vec!["events:*".parse().unwrap()],
        ..Grant::default()
    };
    let policy = Policy::closed().with_principal(Principal::new("me", grant).with_uid(own.uid()));
    let socket = Gateway::bind_socket(&path).unwrap();
    assert_eq!(socket.socket_path(), Some(&*path));
    assert_eq!(socket.local_addr(), None);
    let server = TestServer::adjusted(Access::new(policy, None), |tcp| tcp.merge(socket)).await;

    let stream = UnixStream::connect(&path).await.unwrap();
    let mut client = Client::over(stream, "any name").await;
    // No web page can reach a Unix socket, so `Host` and `Origin` are not checked.
    let headers = [("origin", "http://evil.example")];
    let published = client.send("POST", "/v1/publish/events/a", &headers, "x").await;
    assert_eq!(published.status, 200, "{published:?}");
    let refused = client.post("/v1/publish/alerts/a", "", "x").await;
    refused.expect_error("403 denied", "`me`");
    // TCP has no peer credentials.
    let refused = server.client().await.post("/v1/publish/events/a", "", "x").await;
    refused.expect_error("401 unauthenticated", "token");
    assert_eq!(server.published(Instance::Events), 1);

    drop(client);
    server.stop.cancel();
    server.serving.await.unwrap().unwrap();
    assert!(!path.exists(), "the socket is removed with its node");
}

pub(crate) struct TestCertificate {
    _folder: tempfile::TempDir,
    pub(crate) config: watch::Receiver<Arc<rustls::ServerConfig>>,
    sender: watch::Sender<Arc<rustls::ServerConfig>>,
    pub(crate) root: CertificateDer<'static>,
}

pub(crate) fn certified(name: &str) -> TestCertificate {
    let folder = tempfile::tempdir().unwrap();
    let key = KeyPair::generate().unwrap();
    let certificate = CertificateParams::new([name.to_owned()])
        .unwrap()
        .self_signed(&key)
        .unwrap();
    let (chain, private) = (folder.path().join("a.pem"), folder.path().join("a.key"));
    std::fs::write(&chain, certificate.pem()).unwrap();
    std::fs::write(&private, key.serialize_pem()).unwrap();
    let config = CertifiedKey::read(&chain, &private).unwrap();
    let (sender, config) = watch::channel(config.server_config(&["http/1.1"]).unwrap());
    TestCertificate {
        config,
        sender,
        root: certificate.der().clone(),
        _folder: folder,
    }
}

/// Serves HTTPS for `events.example`.
async fn tls_server(config: watch::Receiver<Arc<rustls::ServerConfig>>) -> (TestServer, SocketAddr) {
    let bound = Gateway::bind_tls("127.0.0.1:0".parse().unwrap(), config).unwrap();
    assert!(bound.is_tls());
    let addr = bound.local_addr().unwrap();
    let (_, hosts) = watch::channel(Arc::from(["events.example".to_owned()]));
    let adjust = |tcp: Gateway| tcp.merge(bound).watch_hosts(hosts);
    (TestServer::adjusted(Access::open(), adjust).await, addr)
}

/// Creates a connector whose connections would resume a TLS session.
pub(crate) fn connector(
    trusted: &[&CertificateDer<'static>],
    versions: &[&'static rustls::SupportedProtocolVersion],
) -> TlsConnector {
    let mut roots = RootCertStore::empty();
    for root in trusted {
        roots.add((*root).clone()).unwrap();
    }
    #[expect(deprecated, reason = "ring is the only provider")]
    let mut config = ClientConfig::builder_with_protocol_versions(versions)
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Arc::new(config).into()
}

async fn connect(connector: &TlsConnector, addr: SocketAddr) -> TlsStream<TcpStream> {
    let stream = TcpStream::connect(addr).await.unwrap();
    let name = ServerName::try_from("events.example").unwrap();
    connector.connect(name, stream).await.unwrap()
}

#[tokio::test]
async fn tls_1_2_and_1_3_are_supported() {
    let certified = certified("events.example");
    let (server, addr) = tls_server(certified.config).await;
    for version in [&rustls::version::TLS12, &rustls::version::TLS13] {
        let connector = connector(&[&certified.root], &[version]);
        let stream = connect(&connector, addr).await;
        assert_eq!(stream.get_ref().1.alpn_protocol(), Some(&b"http/1.1"[..]));
        let mut client = Client::over(stream, "events.example").await;
        let published = client.post("/v1/publish/events/a", "", "x").await;
        assert_eq!(published.status, 200, "{published:?}");
        let own_page = [("origin", "https://events.example")];
        assert_eq!(client.send("GET", "/healthz", &own_page, "").await.status, 200);
        let mut other_host = Client::over(connect(&connector, addr).await, "other.example").await;
        let refused = other_host.get("/healthz").await;
        refused.expect_error("421 bad_host", "http_hosts");
    }
    assert_eq!(server.published(Instance::Events), 2);
}

#[tokio::test]
async fn a_new_certificate_applies_to_new_connections_only() {
    let (old, new) = (certified("events.example"), certified("events.example"));
    let (_server, addr) = tls_server(old.config).await;
    let connector = connector(&[&old.root, &new.root], rustls::DEFAULT_VERSIONS);
    let shown = |stream: &TlsStream<TcpStream>| stream.get_ref().1.peer_certificates().unwrap()[0].clone().into_owned();
    let stream = connect(&connector, addr).await;
    assert_eq!(shown(&stream), old.root);
    let mut client = Client::over(stream, "events.example").await;
    assert_eq!(client.get("/healthz").await.status, 200);

    old.sender.send_replace(new.config.borrow().clone());
    assert_eq!(client.get("/healthz").await.status, 200);
    assert_eq!(shown(&connect(&connector, addr).await), new.root);
}

#[tokio::test]
async fn clients_without_a_handshake_do_not_block_others() {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    let bound = Gateway::bind_tls("127.0.0.1:0".parse().unwrap(), certified("a.example").config).unwrap();
    let addr = bound.local_addr().unwrap();
    let server = TestServer::adjusted(Access::open(), |tcp| tcp.merge(bound)).await;
    let _silent = TcpStream::connect(addr).await.unwrap();
    let mut plain = TcpStream::connect(addr).await.unwrap();
    plain
        .write_all(b"GET /v1/members HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n")
        .await
        .unwrap();
    let mut answer = Vec::new();
    let _ = plain.read_to_end(&mut answer).await;
    assert!(!answer.starts_with(b"HTTP"), "nothing is sent unencrypted");
    assert_eq!(server.client().await.get("/healthz").await.status, 200);
}

#[test]
fn invalid_certificate_files_are_reported() {
    let folder = tempfile::tempdir().unwrap();
    let key = KeyPair::generate().unwrap();
    let certificate = CertificateParams::new(["a".to_owned()])
        .unwrap()
        .self_signed(&key)
        .unwrap();
    let write = |name: &str, text: &str| {
        let path = folder.path().join(name);
        std::fs::write(&path, text).unwrap();
        path
    };
    let chain = write("a.pem", &certificate.pem());
    let private = write("a.key", &key.serialize_pem());
    let other = write("b.key", &KeyPair::generate().unwrap().serialize_pem());
    let empty = write("empty", "nothing\n");
    let broken = write(
        "broken",
        "-----BEGIN PRIVATE KEY-----\nsecret!\n-----END PRIVATE KEY-----\n",
    );
    let encrypted = write(
        "encrypted",
        "-----BEGIN ENCRYPTED PRIVATE KEY-----\nMIIB\n-----END ENCRYPTED PRIVATE KEY-----\n",
    );
    for (certificate, key, words) in [
        (&chain, &encrypted, "has a passphrase"),
        (&folder.path().join("none"), &private, "cannot read"),
        (&chain, &folder.path().join("none"), "cannot read"),
        (&empty, &private, "has no certificate in it"),
        (&private, &private, "has no certificate in it"),
        (&chain, &empty, "has no private key in it"),
        (&chain, &broken, "is not a PEM file"),
        (&chain, &other, "does not go with the key"),
    ] {
        let config = CertifiedKey::read(certificate, key).and_then(|read| read.server_config(&[]));
        let err = config.unwrap_err();
        assert!(err.to_string().contains(words), "{err}");
        assert!(!err.to_string().contains("secret!"));
    }
    let read = || CertifiedKey::read(&chain, &private).unwrap();
    assert!(read().server_config(&[]).is_ok());
    assert_eq!(read(), read());
    assert_ne!(read(), CertifiedKey::read(&chain, &other).unwrap());
    let key = key.serialize_pem();
    let shown = format!("{:?}", read());
    assert!(shown.contains("a.key") && !key.lines().any(|line| shown.contains(line)));
}

#[test]
fn certificates_may_be_in_any_order_but_need_line_ends_between_them() {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
    let key = KeyPair::generate().unwrap();
    let own = CertificateParams::new(["a".to_owned()])
        .unwrap()
        .signed_by(&key, &authority)
        .unwrap();
    let folder = tempfile::tempdir().unwrap();
    let (chain, private) = (folder.path().join("a.pem"), folder.path().join("a.key"));
    std::fs::write(&private, format!("\u{FEFF}{}", key.serialize_pem().trim_end())).unwrap();
    let read = |text: String| {
        std::fs::write(&chain, text).unwrap();
        let certified = CertifiedKey::read(&chain, &private).unwrap();
        certified.server_config(&[]).unwrap();
        certified
    };
    let (own, authority) = (own.pem(), authority.pem());
    let usual = read(format!("{own}{authority}"));
    assert_ne!(usual, read(own.clone()));
    for text in [
        format!("\u{FEFF}{own}{authority}").replace('\n', "\r\n"),
        format!("{authority}{own}"),
    ] {
        assert_eq!(usual, read(text));
    }
    // Editors save a file without a last line end, and `cat` then joins two lines.
    std::fs::write(&chain, format!("{}{authority}", own.trim_end())).unwrap();
    let refusal = bellwether_text::with_causes(CertifiedKey::read(&chain, &private).unwrap_err());
    assert!(refusal.contains("put each mark at the start of a line"), "{refusal}");
}
