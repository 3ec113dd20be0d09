//! Export of traces: to a collector, and the log lines if nothing is exported.

use std::io::Write;

use crate::program::node::RunningNode;

const ENDPOINT: &str = "OTEL_EXPORTER_OTLP_ENDPOINT";

#[test]
fn a_start_without_opentelemetry_variables_records_and_logs_nothing_about_traces() {
    let (node, logged) = RunningNode::start_in(&[]);
    let mut connection = node.connect();
    connection
        .write_all(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
        .unwrap();
    let metrics = std::io::read_to_string(connection).unwrap();
    assert!(
        metrics.contains("bellwether_ready") && !metrics.contains("bellwether_spans"),
        "{metrics}"
    );
    let rest = node.stop();
    let log = [logged.concat(), rest].concat();
    assert!(!log.contains("trace") && !log.contains("OpenTelemetry"), "{log}");
}

#[test]
fn the_program_is_built_with_traces_unless_that_is_declined() {
    let manifest: toml::Table = include_str!("../../Cargo.toml").parse().unwrap();
    assert_eq!(manifest["features"]["default"], toml::Value::from(vec!["otel"]));
}

#[cfg(feature = "otel")]
mod exported {
    use std::io::{BufReader, Read};
    use std::net::TcpStream;
    use std::path::Path;
    use std::sync::Arc;

    use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
    use rustls::pki_types::PrivateKeyDer;
    use rustls::{ServerConfig, ServerConnection, StreamOwned};

    use super::*;
    use crate::program::fake_node::{FakeNode, Request, read_request, respond};

    const TRACE: [u8; 16] = *b"\x4b\xf9\x2f\x35\x77\xb3\x4d\xa6\xa3\xce\x92\x9d\x0e\x0e\x47\x36";
    const PARENT: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

    fn contains(body: &[u8], part: &[u8]) -> bool {
        body.windows(part.len()).any(|window| window == part)
    }

    /// Publishes a message that is part of a trace, and waits until a subscriber has it.
    fn publish(node: &RunningNode) {
        let mut subscriber = node.connect();
        subscriber
            .write_all(b"GET /v1/subscribe?pattern=events/* HTTP/1.1\r\nHost: localhost\r\n\r\n")
            .unwrap();
        read_until(&mut subscriber, "\"subscribed\"");
        let mut publisher = node.connect();
        write!(
            publisher,
            "POST /v1/publish/events/orders:new HTTP/1.1\r\nHost: localhost\r\nTraceparent: {PARENT}\r\nContent-Length: 1\r\n\r\nx"
        )
        .unwrap();
        read_until(&mut publisher, "200 OK");
        read_until(&mut subscriber, "orders:new");
    }

    fn read_until(stream: &mut TcpStream, text: &str) {
        let mut read = Vec::new();
        while !contains(&read, text.as_bytes()) {
            let mut piece = [0; 4096];
            let bytes = stream.read(&mut piece).unwrap();
            assert_ne!(bytes, 0, "it ended before `{text}`: {}", String::from_utf8_lossy(&read));
            read.extend_from_slice(&piece[..bytes]);
        }
    }

    /// Reads one request and accepts it, as a collector does.
    fn accept_request(stream: impl Read + Write) -> Request {
        let mut connection = BufReader::new(stream);
        let request = read_request(&mut connection).unwrap();
        respond(&mut connection, "200 OK", "");
        request
    }

    #[test]
    fn a_collector_receives_the_spans_of_a_message_when_the_node_stops() {
        let collector = FakeNode::bind();
        let url = collector.url.clone();
        let collecting = collector.run_script(|listener| accept_request(listener.accept().unwrap().0));
        let (node, logged) = RunningNode::start_in(&[
            (ENDPOINT, &url),
            ("OTEL_SERVICE_NAME", "shop-mesh"),
            ("OTEL_RESOURCE_ATTRIBUTES", "deployment.environment.name=test"),
            // Spans are sent only when the node stops.
            ("OTEL_BSP_SCHEDULE_DELAY", "3600000"),
            // No limit.
            ("OTEL_EXPORTER_OTLP_TIMEOUT", "0"),
        ]);
        assert!(logged.concat().contains("traces are exported"), "{logged:?}");
        publish(&node);
        let log = node.stop();
        assert!(log.contains("exported=2 lost=0"), "{log}");
        let request = collecting.join().unwrap();
        assert_eq!(request.first_line, "POST /v1/traces HTTP/1.1");
        assert_eq!(request.content_type.as_deref(), Some("application/x-protobuf"));
        for part in [
            &TRACE[..],
            b"publish events",
            b"deliver events",
            b"events/orders:new",
            b"service.instance.id",
            b"shop-mesh",
            b"deployment.environment.name",
        ] {
            assert!(contains(&request.body, part), "{}", part.escape_ascii());
        }
        // One span belongs to the given trace, the other links to it.
        let named = request
            .body
            .windows(TRACE.len())
            .filter(|window| *window == TRACE)
            .count();
        assert_eq!(named, 2);
    }

    /// Creates a TLS configuration for a server, and writes the certificate of its CA to the file `authority`.
    #[expect(deprecated, reason = "ring is the only provider")]
    fn certified(authority: &Path) -> ServerConfig {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        std::fs::write(authority, issuer.pem()).unwrap();
        let key = KeyPair::generate().unwrap();
        let params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
        let certificate = params.signed_by(&key, &issuer).unwrap();
        ServerConfig::builder()
            .with_no_client_auth()
            .with_single_cert(
                vec![certificate.der().clone()],
                PrivateKeyDer::Pkcs8(key.serialize_der().into()),
            )
            .unwrap()
    }

    #[test]
    fn a_collector_is_reached_over_tls_if_its_authority_is_trusted() {
        let directory = tempfile::tempdir().unwrap();
        let [ours, other] = ["ours.pem", "other.pem"].map(|name| directory.path().join(name));
        let config = Arc::new(certified(&ours));
        certified(&other);
        for (trusted, timeout, totals) in [
            (&ours, "10000", "exported=2 lost=0"),
            (&other, "500", "exported=0 lost=2"),
        ] {
            let collector = FakeNode::bind();
            let url = collector.url.replace("http:", "https:");
            let (config, is_ours) = (config.clone(), *trusted == ours);
            let collecting = collector.run_script(move |listener| {
                let connection = ServerConnection::new(config).unwrap();
                let mut stream = StreamOwned::new(connection, listener.accept().unwrap().0);
                match is_ours {
                    true => assert_eq!(accept_request(stream).first_line, "POST /v1/traces HTTP/1.1"),
                    false => assert!(stream.read(&mut [0]).is_err(), "the certificate is refused"),
                }
            });
            let (node, _) = RunningNode::start_in(&[
                (ENDPOINT, &url),
                ("OTEL_EXPORTER_OTLP_CERTIFICATE", trusted.to_str().unwrap()),
                ("OTEL_EXPORTER_OTLP_TIMEOUT", timeout),
                ("OTEL_BSP_SCHEDULE_DELAY", "3600000"),
            ]);
            publish(&node);
            let log = node.stop();
            assert!(log.contains(totals), "{log}");
            collecting.join().unwrap();
        }
    }

    #[test]
    fn spans_that_a_collector_rejects_are_lost_and_an_empty_variable_is_unset() {
        let collector = FakeNode::bind();
        let url = collector.url.clone();
        let collecting = collector.run_script(|listener| {
            let mut connection = listener.accept().unwrap().0;
            let mut head = [0; 1024];
            while !contains(&head, b"\r\n\r\n") {
                connection.peek(&mut head).unwrap();
            }
            let mut connection = BufReader::new(&mut connection);
            read_request(&mut connection).unwrap();
            respond(&mut connection, "200 OK", "\x0a\x09\x08\x01\x12\x05quota");
            head
        });
        let (node, _) = RunningNode::start_in(&[
            (ENDPOINT, &url),
            ("OTEL_BSP_SCHEDULE_DELAY", "3600000"),
            ("OTEL_EXPORTER_OTLP_TRACES_HEADERS", ""),
            ("OTEL_EXPORTER_OTLP_HEADERS", "x-key=a%20b"),
        ]);
        publish(&node);
        let log = node.stop();
        assert!(
            log.contains("rejected some: quota") && log.contains("exported=1 lost=1"),
            "{log}"
        );
        assert!(contains(&collecting.join().unwrap(), b"x-key: a b\r\n"));
    }

    #[test]
    fn the_sampler_is_named_in_any_case() {
        let (node, _) =
            RunningNode::start_in(&[(ENDPOINT, "http://127.0.0.1:1"), ("OTEL_TRACES_SAMPLER", "ALWAYS_OFF")]);
        publish(&node);
        let log = node.stop();
        assert!(log.contains("exported=0 lost=0"), "{log}");
    }

    #[test]
    fn an_unreachable_collector_loses_spans_and_nothing_else() {
        let unreachable = FakeNode::bind();
        let url = unreachable.url.clone();
        drop(unreachable);
        let (node, _) = RunningNode::start_in(&[(ENDPOINT, &url), ("OTEL_EXPORTER_OTLP_TIMEOUT", "100")]);
        publish(&node);
        let log = node.stop();
        let warnings = log.matches("the collector does not accept spans").count();
        assert_eq!(warnings, 1, "{log}");
        assert!(log.contains("exported=0 lost=2"), "{log}");
    }

    #[test]
    fn a_node_starts_with_unsupported_variables_and_warns_about_them() {
        let endpoint = (ENDPOINT, "http://127.0.0.1:4317");
        for (variables, expected) in [
            (
                &[endpoint, ("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc")][..],
                "no traces are exported err=\"OTEL_EXPORTER_OTLP_PROTOCOL is `grpc`",
            ),
            (&[(ENDPOINT, "localhost:4318")], "such as http://127.0.0.1:4318"),
            (
                &[(ENDPOINT, "http://[")],
                "no traces are exported err=\"invalid exporter configuration",
            ),
            (
                &[endpoint, ("OTEL_EXPORTER_OTLP_COMPRESSION", "gzip")],
                "unsupported value variable=\"OTEL_EXPORTER_OTLP_COMPRESSION\" given=\"gzip\" supported=\"none\"",
            ),
            (
                &[endpoint, ("OTEL_EXPORTER_OTLP_CLIENT_KEY", "client.key")],
                "does not have it variable=\"OTEL_EXPORTER_OTLP_CLIENT_KEY\"",
            ),
        ] {
            let (_node, logged) = RunningNode::start_in(variables);
            let warnings: Vec<_> = logged.iter().filter(|line| line.contains(" WARN ")).collect();
            assert!(warnings.iter().any(|line| line.contains(expected)), "{logged:?}");
        }
    }
}
