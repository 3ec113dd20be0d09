use bellwether::Instance;

use bellwether_access::{Access, Policy};
use bellwether_tests::table::rows;
use tokio::sync::watch;

use crate::access::{keys, looking};
use crate::server::TestServer;

#[tokio::test]
async fn other_host_names_are_refused() {
    let (server, mut client) = TestServer::with_client().await;
    for (method, path) in [
        ("GET", "/"),
        ("GET", "/v1/members"),
        ("GET", "/nothing"),
        ("POST", "/v1/publish/alerts/t"),
        ("PUT", "/v1/integration"),
        ("POST", "/v1/broadcast/alert"),
        ("POST", "/v1/messages/alerts/SystemAlert"),
        ("POST", "/v1/alerts/x/acknowledge"),
        ("PUT", "/v1/thresholds/x"),
        ("DELETE", "/v1/thresholds/x"),
    ] {
        let headers = [("host", "evil.example:7480")];
        let answer = client.send(method, path, &headers, r#"{"enabled":true}"#).await;
        answer.expect_error("421 bad_host", "must be an IP address or localhost");
    }
    assert!(!server.node.integration().enabled());
    let headers = [("host", "127.0.0.1"), ("host", "evil.example")];
    let twice = client.send("GET", "/", &headers, "").await;
    twice.expect_error("421 bad_host", "exactly one Host");
    for host in ["localhost:1", "127.0.0.1", "[::1]:7480", "192.168.1.7:7480"] {
        let answer = client.send("GET", "/healthz", &[("host", host)], "").await;
        assert_eq!(answer.status, 200, "{host}");
    }
    assert_eq!(server.published(Instance::Alerts), 0);
}

#[tokio::test]
async fn a_page_of_another_origin_is_refused() {
    let (server, mut client) = TestServer::with_client().await;
    for origin in ["http://evil.example", "null", "http://127.0.0.1:1"] {
        for (method, path, body) in [
            ("POST", "/v1/publish/alerts/t", "x"),
            ("PUT", "/v1/integration", r#"{"enabled":true}"#),
            (
                "PUT",
                "/v1/thresholds/kept",
                r#"{"metric_name":"m","kind":"max","warning":1}"#,
            ),
            ("DELETE", "/v1/thresholds/kept", ""),
        ] {
            let answer = client.send(method, path, &[("origin", origin)], body).await;
            answer.expect_error("403 bad_origin", "another origin");
        }
    }
    assert!(!server.node.integration().enabled());
    assert_eq!(server.published(Instance::Alerts), 0);
    let own = format!("http://{}", server.addr);
    let headers = [("origin", own.as_str())];
    let answer = client.send("POST", "/v1/publish/alerts/t", &headers, "x").await;
    assert_eq!(answer.status, 200);
}

#[tokio::test]
async fn the_host_in_the_request_line_is_checked_and_a_host_is_required() {
    let server = TestServer::start().await;
    for request in [
        "GET http://evil.example/healthz HTTP/1.1\r\nhost: 127.0.0.1\r\nconnection: close\r\n\r\n",
        "GET /healthz HTTP/1.1\r\nconnection: close\r\n\r\n",
        "GET /v1/members HTTP/1.0\r\n\r\n",
        "GET /healthz HTTP/1.0\r\norigin: http://evil.example\r\n\r\n",
        "GET /healthz HTTP/1.0\r\nhost: evil.example\r\n\r\n",
    ] {
        let answer = server.raw(request).await;
        assert!(answer.contains(" 421 ") && answer.contains("bad_host"), "{answer}");
    }
}

/// HAProxy and the plugins of Nagios send such requests.
#[tokio::test]
async fn a_probe_in_http_1_0_needs_no_host() {
    let server = TestServer::start().await;
    for path in ["/healthz", "/readyz", "/metrics"] {
        let answer = server.raw(&format!("GET {path} HTTP/1.0\r\n\r\n")).await;
        assert!(answer.starts_with("HTTP/1.0 200 "), "{path}: {answer}");
    }
}

/// A proxy with a password of its own passes it on.
#[tokio::test]
async fn an_open_node_ignores_credentials_that_are_not_for_it() {
    let (_server, mut client) = TestServer::with_client().await;
    for value in ["Basic b3BzOnNlY3JldA==", "Digest username=\"ops\"", "secret"] {
        let answer = client.send("GET", "/v1/members", &[("authorization", value)], "").await;
        assert_eq!(answer.status, 200, "{value}: {answer:?}");
    }
}

#[tokio::test]
async fn a_foreign_page_cannot_act_by_an_image_a_frame_or_a_link() {
    let (server, mut client) = TestServer::with_client().await;
    let cases = "
        /v1/work/planted?pattern=events/* | cross-site  | image    | 403
        /v1/work/planted?pattern=events/* | same-site   | empty    | 403
        /v1/work/planted?pattern=events/* | cross-site  | document | 403
        /v1/members                       | cross-site  | document | 403
        /socket/longpoll?vsn=2.0.0        | cross-site  | document | 403
        /dashboard                        | cross-site  | iframe   | 403
        /metrics                          | cross-site  | script   | 403
        /dashboard                        | cross-site  | document | 200
        /metrics                          | same-site   | document | 200
        /v1/members                       | none        | document | 200
        /v1/members                       | same-origin | empty    | 200
    ";
    for [path, site, destination, status] in rows(cases) {
        let headers = [("sec-fetch-site", site), ("sec-fetch-dest", destination)];
        let answer = client.send("GET", path, &headers, "").await;
        assert_eq!(
            answer.status.as_str(),
            status,
            "{path} {site} {destination}: {answer:?}"
        );
    }
    assert!(server.node.groups().is_empty());
}

#[tokio::test]
async fn a_browser_that_marks_nothing_takes_messages_only_for_a_page_of_the_node() {
    let (server, mut client) = TestServer::with_client().await;
    let cases = "
        /v1/work/none   | Mozilla/5.0 (KHTML, like Gecko) Chrome/140 |                         | 403
        /v1/subscribe   | Mozilla/5.0 Gecko/20100101 Firefox/140.0   | http://page.example/OWN | 403
        /v1/work/none   | Mozilla/5.0 Gecko/20100101 Firefox/140.0   | http://OWN/dashboard    | 404
        /v1/work/none   | Mozilla/5.0 WindowsPowerShell/5.1          |                         | 404
        /v1/subscribers | Mozilla/5.0 Gecko/20100101 Firefox/140.0   |                         | 200
    ";
    for [path, agent, page, status] in rows(cases) {
        let page = page.replace("OWN", &server.addr.to_string());
        let headers = [("user-agent", agent), ("referer", &page)];
        let answer = client
            .send("GET", path, &headers[..2 - usize::from(page.is_empty())], "")
            .await;
        assert_eq!(answer.status.as_str(), status, "{path} {agent} {page}: {answer:?}");
    }
}

#[tokio::test]
async fn a_page_of_an_allowed_origin_reads_answers_and_errors_until_the_setting_changes() {
    const PAGE: &str = "http://localhost:5173";
    let (allowed, origins) = watch::channel([PAGE.to_owned()].into());
    let access = Access::new(Policy::closed(), Some(keys()));
    let server = TestServer::adjusted(access, |gateway| gateway.watch_origins(origins)).await;
    let asking = [
        ("origin", PAGE),
        ("access-control-request-method", "PUT"),
        ("access-control-request-headers", "authorization"),
    ];
    let preflight = server
        .client()
        .await
        .begin("OPTIONS", "/v1/groups/mail", &asking, "")
        .await;
    assert_eq!(preflight.status(), 204);
    assert_eq!(preflight.headers()["access-control-allow-methods"], "PUT");
    assert_eq!(preflight.headers()["access-control-allow-headers"], "authorization");
    for (mut client, status) in [
        (server.client().await, 401),
        (server.client_with(&looking()).await, 200),
    ] {
        let answer = client.begin("GET", "/v1/members", &asking[..1], "").await;
        assert_eq!(answer.status(), status);
        assert_eq!(answer.headers()["access-control-allow-origin"], PAGE);
    }
    allowed.send_replace([].into());
    let refused = server
        .client()
        .await
        .begin("OPTIONS", "/v1/groups/mail", &asking, "")
        .await;
    assert_eq!(refused.status(), 403);
    assert!(!refused.headers().contains_key("access-control-allow-origin"));
}
