//! The team listener, roles and blocked names.

use std::net::{SocketAddr, TcpListener};

use bellwether_access::{Access, Grant, Policy, Role};
use bellwether_gateway::{Gateway, TeamListener};
use bellwether_tests::Client;
use bellwether_tests::deadline::until;
use bellwether_tests::environment::raise_file_limit;
use bellwether_tests::rights::all_rights;
use bellwether_tests::table::rows;
use serde_json::json;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::access::{closed_server, keys, named_token};
use crate::listeners::{certified, connector};
use crate::server::TestServer;
use crate::socket_client::Socket;

const HOST: &str = "team.example";

/// The first role that may send a request, from 0 for a viewer to 3 for nobody.
const ROLES: &str = r#"
    0 | GET /v1/problems
    0 | GET /v1/subscribe?pattern=health/*&pattern=lifecycle/*&pattern=alerts/*&pattern=logging/*&pattern=metrics/*
    1 | POST /v1/alerts/x/acknowledge {}
    1 | POST /v1/silences {"select":{"hosts":["a"]},"for":"1h","reason":"disk"}
    1 | DELETE /v1/silences/x
    2 | DELETE /v1/endpoints/duty
    2 | POST /v1/endpoints/duty/pause
    2 | POST /v1/publish/alerts/system_alerts x
    2 | GET /v1/subscribe?pattern=events/*
    2 | GET /v1/subscribe?pattern=audit/*
    2 | PUT /v1/blocked/bob
    3 | POST /v1/publish/audit/t x
"#;

pub(crate) struct TeamDialer(SocketAddr, TlsConnector);

impl TeamDialer {
    pub(crate) async fn connect(&self) -> Client {
        let stream = TcpStream::connect(self.0).await.unwrap();
        stream.set_nodelay(true).unwrap();
        Client::over(self.1.connect(HOST.try_into().unwrap(), stream).await.unwrap(), HOST).await
    }
}

/// A server whose clients use the team listener.
pub(crate) async fn team_server(policy: Policy) -> (TestServer, Access) {
    let (certificate, listener) = (certified(HOST), TcpListener::bind("127.0.0.1:0").unwrap());
    let dialer = TeamDialer(
        listener.local_addr().unwrap(),
        connector(&[&certificate.root], rustls::ALL_VERSIONS),
    );
    let team = Gateway::for_team(TeamListener {
        listener,
        host: HOST.into(),
        tls: certificate.config,
    });
    let access = Access::new(policy, Some(keys()));
    let mut server = TestServer::adjusted(access.clone(), |local| local.merge(team)).await;
    server.node.integration().enable();
    server.team = Some(dialer);
    (server, access)
}

#[tokio::test]
async fn only_the_team_listener_asks_for_a_token_and_takes_its_name() {
    for policy in [Policy::open(), Policy::closed().with_anonymous(all_rights())] {
        let (server, _) = team_server(policy).await;
        let mut stranger = server.team.as_ref().unwrap().connect().await;
        for path in ["/", "/healthz", "/dashboard"] {
            assert_eq!(stranger.get(path).await.status, 200, "{path}");
        }
        let probed = server.client().await.begin("GET", "/healthz", &[], "").await;
        assert_eq!(probed.headers()["www-authenticate"], "Bearer");
        stranger
            .get("/metrics")
            .await
            .expect_error("401 unauthenticated", "requires a token; make one");
        stranger
            .get(&format!("/metrics?token={}", named_token("ann", 2, all_rights())))
            .await
            .expect_error("401 unauthenticated", "`Authorization: Bearer TOKEN`");
        for method in ["GET", "POST"] {
            let polled = stranger.send(method, "/socket/longpoll?vsn=2.0.0", &[], "").await;
            assert_eq!(polled.json()["status"], 403);
        }
        stranger
            .with_token("any")
            .get("/metrics")
            .await
            .expect_error("401 unauthenticated", "not valid");

        Client::connect(server.addr).await.publish("events", "t", "x").await;
        let mut by_name = Client::over(TcpStream::connect(server.addr).await.unwrap(), HOST).await;
        assert_eq!(by_name.get("/v1/members").await.json()["reason"], "bad_host");
    }
}

#[tokio::test]
async fn a_reload_to_an_open_policy_gives_a_stream_at_the_team_listener_no_further_messages() {
    let (server, access) = team_server(Policy::closed()).await;
    let may = crate::access::grant(&["events:open"], &[]);
    let mut lines = server.client_with(&may).await.open("pattern=events/*").await;
    lines.next_json().await;
    access.set_policy(Policy::open());
    for topic in ["hidden", "open"] {
        server.publish(bellwether::Instance::Events, topic, "x");
    }
    assert_eq!(lines.next_json().await["topic"], "open");
}

#[tokio::test]
async fn each_role_may_do_its_work_and_no_more() {
    let (server, _) = team_server(Policy::open()).await;
    for (rank, role) in [Role::Viewer, Role::Operator, Role::Admin].into_iter().enumerate() {
        for [first, request] in rows(ROLES) {
            let mut parts = request.splitn(3, ' ');
            let [method, path, body] = std::array::from_fn(|_| parts.next().unwrap_or_default());
            let status = server
                .client_with(&role.grant())
                .await
                .begin(method, path, &[], body)
                .await
                .status();
            let expected: &[u16] = if rank < first.parse::<usize>().unwrap() {
                &[403]
            } else {
                &[200, 202, 404]
            };
            assert!(expected.contains(&status.as_u16()), "{role:?}: {request}: {status}");
        }
        let mut me = server.client_with(&role.grant()).await.get("/v1/me").await.json();
        assert!(me.as_object_mut().unwrap().remove("expires_at").unwrap().is_string());
        let closed = me.as_object_mut().unwrap().remove("closed_instances").unwrap();
        assert_eq!(
            closed.as_array().unwrap().len(),
            if role == Role::Admin { 0 } else { 5 }
        );
        assert_eq!(
            me,
            json!({
                "name": "web", "may_acknowledge": rank > 0, "may_silence": rank > 0, "may_administer": role == Role::Admin,
                "may_administer_endpoints": role == Role::Admin, "team_urls": [], "accounts_unknown": false,
            })
        );
    }
    let mut operator = server.client_with(&Role::Operator.grant()).await;
    for (body, by) in [("{}", "web"), (r#"{"by":"bob"}"#, "bob")] {
        let answer = operator.post("/v1/alerts/y/acknowledge", "", body).await;
        assert_eq!(answer.json()["acknowledged_by"], by);
    }
}

#[tokio::test]
async fn only_a_client_that_may_look_learns_where_the_team_signs_in() {
    let (server, _) = team_server(Policy::open()).await;
    let team = server.node.internals().team();
    let url = "https://a.example:7443";
    let announcing = tokio::spawn(async move { team.announce(url.to_owned()).await });
    until("the URL is known", || !server.node.internals().team().urls().is_empty()).await;
    for (grant, urls) in [(Role::Viewer.grant(), json!([url])), (Grant::default(), json!([]))] {
        let me = server.client_with(&grant).await.get("/v1/me").await.json();
        assert_eq!(me["team_urls"], urls);
    }
    announcing.abort();
}

#[tokio::test]
async fn a_token_that_has_asked_who_it_is_is_personal() {
    let (server, access) = closed_server().await;
    let mut ann = server.client().await.with_token(&named_token("ann", 2, all_rights()));
    for (path, personal) in [("/v1/members", 0), ("/v1/me", 1), ("/v1/members", 1)] {
        assert_eq!(ann.get(path).await.status, 200);
        assert_eq!(access.personal_tokens().len(), personal);
    }
}

#[tokio::test]
async fn a_block_ends_the_streams_sockets_and_waiting_requests_of_one_name() {
    let (server, access) = closed_server().await;
    let token = |id| named_token("ann", id, all_rights());
    let ann = async |id| server.client().await.with_token(&token(id));
    let mut lines = ann(2).await.open("pattern=events/*").await;
    lines.next_json().await;
    let mut socket = Socket::connect_as(server.addr, &token(3)).await;
    let (mut worker, mut admin) = (ann(4).await, server.client_with(&all_rights()).await);
    let block = async {
        until("the worker waits", || access.open_sessions() == 3).await;
        admin.call("PUT /v1/blocked/ann").await.json()
    };
    let (taken, change) = tokio::join!(worker.call("POST /v1/work/g/take?pattern=events/jobs&wait=30s"), block);
    assert_eq!(change, json!({"missing": [], "earlier_nodes": []}));
    let words = "the name `ann` is blocked";
    taken.expect_error("401 unauthenticated", words);
    assert!(lines.next().await.unwrap().contains(words));
    assert_eq!(lines.next().await, None);
    assert_eq!(socket.next().await["error"], words);
    ann(5)
        .await
        .get("/v1/me")
        .await
        .expect_error("401 unauthenticated", words);

    assert_eq!(admin.get("/v1/blocked").await.json()[0]["blocked_by"], "web");
    let errors = "
        PUT /v1/blocked/anonymous | 422 invalid_fields name | cannot be a name
        PUT /v1/blocked/a%0Ab     | 422 invalid_fields name | cannot be a name
        DELETE /v1/blocked/bob    | 404 unknown_block       | no block
    ";
    admin.expect_errors(errors).await;
    admin.call("DELETE /v1/blocked/ann").await;
    assert_eq!(ann(2).await.get("/v1/me").await.status, 200);
}

#[tokio::test]
async fn on_loopback_the_team_listener_takes_a_crowd_that_has_not_sent_its_requests_yet() {
    raise_file_limit();
    let (server, _) = team_server(Policy::open()).await;
    let (team, mut crowd) = (server.team.as_ref().unwrap(), Vec::new());
    // More than the listener takes on another address, with its reserve.
    for _ in 0..600 {
        crowd.push(TcpStream::connect(team.0).await.unwrap());
    }
    let mut last = server.client_with(&all_rights()).await.open("pattern=events/t").await;
    assert_eq!(last.next_json().await["subscribed"]["live"], 1);
}
