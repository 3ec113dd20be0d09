//! Requests to the program that runs the node.

use bellwether::NodeId;
use bellwether_access::Access;
use bellwether_gateway::{Control, ControlRequest, Reloaded, Stage, Stop};
use bellwether_tests::deadline::soon;
use tokio::sync::{mpsc, watch};

use crate::server::TestServer;

const PATHS: [&str; 3] = ["/v1/reload", "/v1/drain", "/v1/leave"];

async fn controlled() -> (TestServer, mpsc::Receiver<ControlRequest>, watch::Sender<Stage>) {
    let (control, requests, stage) = Control::new();
    let server = TestServer::adjusted(Access::open(), |gateway| gateway.controlled_by(control)).await;
    (server, requests, stage)
}

#[tokio::test]
async fn a_reload_is_answered_with_its_result() {
    let (server, mut requests, _stage) = controlled().await;
    let mut client = server.client().await;
    let program = async {
        let Some(ControlRequest::Reload { reply, .. }) = requests.recv().await else {
            panic!("a reload was requested")
        };
        let mut reloaded = Reloaded::default();
        reloaded.changed.push("access".to_owned());
        reloaded.unchanged = 7;
        reply.send(Ok(reloaded)).unwrap();
        let Some(ControlRequest::Reload { reply, .. }) = requests.recv().await else {
            panic!("a reload was requested")
        };
        reply.send(Err("bellwether.toml:3: unknown key".to_owned())).unwrap();
    };
    let calls = async {
        let answer = client.post("/v1/reload", "", "").await.json();
        let expected = serde_json::json!({"changed": ["access"], "needs_restart": [], "unchanged": 7});
        assert_eq!(answer, expected);
        let refused = client.post("/v1/reload", "", "").await;
        refused.expect_error("409 bad_configuration", "bellwether.toml:3: unknown key");
    };
    soon("all answers", async { tokio::join!(program, calls) }).await;
}

#[tokio::test]
async fn a_drain_reports_its_progress_and_is_answered_at_the_end() {
    let (server, mut requests, stage) = controlled().await;
    let mut observer = server.client().await;
    assert_eq!(observer.get("/v1/stopping").await.json()["stage"], "running");
    assert_eq!(observer.get("/readyz").await.status, 200);
    let post = |path| {
        let addr = server.addr;
        tokio::spawn(async move { bellwether_tests::Client::connect(addr).await.post(path, "", "").await })
    };
    let first = post("/v1/drain");
    let request = soon("the request", requests.recv()).await;
    assert!(
        matches!(request, Some(ControlRequest::Stop(Stop::Drain))),
        "{request:?}"
    );
    let b = || vec![NodeId::new("b").unwrap()];
    stage.send_replace(Stage::HandingOver { to: b() });
    let seen = observer.get("/v1/stopping").await.json();
    assert_eq!(seen, serde_json::json!({"stage": "handing_over", "to": ["b"]}));
    assert_eq!(observer.get("/readyz").await.status, 503);
    // A client that asks later receives the same answer without making another request.
    let second = post("/v1/leave");
    stage.send_replace(Stage::Stopped { unconfirmed: b() });
    for request in [first, second] {
        let answer = soon("the answer", request).await.unwrap();
        assert_eq!(answer.status, 200);
        assert_eq!(answer.json(), serde_json::json!({"unconfirmed": ["b"]}));
    }
    requests.close();
    assert!(requests.recv().await.is_none());
    observer
        .post("/v1/reload", "", "")
        .await
        .expect_error("503 stopping", "");
}

#[tokio::test]
async fn an_embedded_node_cannot_be_reloaded_or_stopped() {
    let (_server, mut client) = TestServer::with_client().await;
    for path in PATHS {
        let refused = client.post(path, "", "").await;
        refused.expect_error("501 not_controlled", "part of another program");
    }
    assert_eq!(client.get("/v1/stopping").await.json()["stage"], "running");
}

#[tokio::test]
async fn a_node_that_refuses_to_leave_has_not_forgotten_its_members() {
    let (server, requests, _stage) = controlled().await;
    let members = server.node.data_dir().join("members.json");
    std::fs::write(&members, "{}").unwrap();
    drop(requests);
    let refused = server.client().await.post("/v1/leave?forget=true", "", "").await;
    refused.expect_error("503 stopping", "stopping");
    assert!(members.exists());
    assert_eq!(server.published(bellwether::Instance::Audit), 0);
}
