//! The list of backends, by HTTP and WebSocket, and who may take one out.

use bellwether_access::{Access, Grant, Policy};
use bellwether_tests::json::AssertHas;
use bellwether_tests::rights::all_rights;
use serde_json::json;

use crate::server::TestServer;
use crate::socket_client::Socket;

const JSON: &str = "application/json";

#[tokio::test]
async fn only_an_administrator_takes_a_backend_out_and_puts_it_back() {
    let access = Access::new(Policy::closed().with_anonymous(all_rights()), None);
    let server = TestServer::with_access(access.clone()).await;
    server.node.integration().enable();
    let mut client = server.client().await;
    let mut lines = server
        .client()
        .await
        .open_path("/v1/watch/backends?services=shop")
        .await;
    assert_eq!(lines.next_json().await, json!({"backends": [], "cut_off": false}));
    for (service, details) in [
        ("portless", json!({})),
        ("odd", json!({"port": 65_536})),
        ("shop", json!({"port": "8080", "log": "x".repeat(2_000)})),
    ] {
        let report = json!({"component": service, "status": "degraded", "details": details});
        assert_eq!(
            client
                .post("/v1/broadcast/health_update", JSON, report.to_string())
                .await
                .status,
            200
        );
    }
    let list = lines.next_json().await;
    list["backends"][0].assert_has(json!({"service": "shop", "node": server.node.id(), "port": 8080, "state": "in"}));
    assert_eq!(client.get("/v1/backends").await.json(), list);
    assert_eq!(
        client.get("/v1/backends?tags=role=db").await.json()["backends"],
        json!([])
    );
    let mut socket = Socket::connect(server.addr).await;
    let answer = socket.ask(&json!({"op": "watch_backends", "id": "b"})).await;
    answer.assert_has(json!({"op": "backends", "id": "b", "backends": list["backends"]}));

    let silence = |maintenance: bool| {
        let select = json!({"hosts": [server.node.id()]});
        json!({"select": select, "for": "1h", "reason": "disk", "maintenance": maintenance}).to_string()
    };
    let made = client.post("/v1/silences", JSON, silence(true)).await.json();
    let end = format!("DELETE /v1/silences/{}", made["id"].as_str().unwrap());
    assert_eq!(socket.next().await["backends"][0]["state"], "maintenance");
    let operator = Grant {
        administer: false,
        ..all_rights()
    };
    access.set_policy(Policy::closed().with_anonymous(operator));
    assert_eq!(
        client.post("/v1/silences", JSON, silence(true)).await.json()["reason"],
        "denied"
    );
    assert_eq!(client.call(&end).await.json()["reason"], "denied");
    assert_eq!(client.post("/v1/silences", JSON, silence(false)).await.status, 200);
    access.set_policy(Policy::closed().with_anonymous(all_rights()));
    assert_eq!(client.call(&end).await.status, 200);
    assert_eq!(socket.next().await["backends"][0]["state"], "in");
}
