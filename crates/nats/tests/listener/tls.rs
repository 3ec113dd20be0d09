//! TLS after the first line.

use std::sync::Arc;

use rustls::pki_types::{PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_rustls::TlsConnector;

use crate::test_server::TestServer;
use crate::wire::Wire;

#[expect(deprecated, reason = "ring is the only provider")]
fn configs() -> (watch::Receiver<Arc<ServerConfig>>, Arc<ClientConfig>) {
    let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let certificate = made.cert.der().clone();
    let key = PrivateKeyDer::try_from(made.signing_key.serialize_der()).unwrap();
    let server = ServerConfig::builder();
    let server = server
        .with_no_client_auth()
        .with_single_cert(vec![certificate.clone()], key)
        .unwrap();
    let mut roots = RootCertStore::empty();
    roots.add(certificate).unwrap();
    let client = ClientConfig::builder();
    let client = client.with_root_certificates(roots).with_no_client_auth();
    (watch::channel(Arc::new(server)).1, Arc::new(client))
}

#[tokio::test]
async fn a_client_switches_to_tls_after_info() {
    let (server_config, client_config) = configs();
    let server = TestServer::start("a", &[], |settings| settings.tls = Some(server_config)).await;
    let wire = Wire::connect(server.addr).await;
    assert_eq!(
        (&wire.info["tls_required"], &wire.info["tls_available"]),
        (&true.into(), &true.into())
    );
    let name = ServerName::try_from("localhost").unwrap();
    let stream = TlsConnector::from(client_config)
        .connect(name, wire.into_inner())
        .await
        .unwrap();
    let mut wire = Wire::without_info(stream);
    let payload = "x".repeat(300_000);
    wire.send(&format!(
        "CONNECT {{\"verbose\":false}}\r\nSUB a 1\r\nPUB a {}\r\n{payload}\r\n",
        payload.len()
    ))
    .await;
    wire.expect_message("MSG a 1", &payload).await;
    wire.sync().await;
    wire.send("NONSENSE\r\n").await;
    wire.expect_end("-ERR 'Unknown Protocol Operation'").await;
}

#[tokio::test]
async fn a_plain_client_is_refused_if_tls_is_required() {
    let (server_config, _) = configs();
    let server = TestServer::start("a", &[], |settings| settings.tls = Some(server_config)).await;
    let mut wire = Wire::connect(server.addr).await;
    wire.send("CONNECT {}\r\nPING\r\n").await;
    wire.expect_end("-ERR 'Secure Connection - TLS Required'").await;
}

#[tokio::test]
async fn clients_may_choose_if_tls_is_optional() {
    let (server_config, client_config) = configs();
    let server = TestServer::start("a", &[], |settings| {
        settings.tls = Some(server_config);
        settings.tls_required = false;
    })
    .await;
    let mut plain = Wire::connect(server.addr).await;
    assert!(plain.info.get("tls_required").is_none());
    plain.sync().await;
    let stream = Wire::<TcpStream>::connect(server.addr).await.into_inner();
    let name = ServerName::try_from("localhost").unwrap();
    let mut secure = Wire::without_info(TlsConnector::from(client_config).connect(name, stream).await.unwrap());
    secure.sync().await;
}
