use bellwether::{Draft, Instance, Pattern, Topic};
use bellwether_tests::deadline::{until, without_timers};
use bellwether_tests::json::AssertHas;
use serde_json::json;

use crate::server::TestServer;

#[tokio::test]
async fn members_and_instances_are_arrays() {
    let (_server, mut client) = TestServer::with_client().await;
    let members = client.get("/v1/members").await.json();
    assert_eq!(members.as_array().unwrap().len(), 1);
    members[0].assert_has(json!({"node": "a", "state": "self", "problems": []}));
    let instances = client.get("/v1/instances").await.json();
    let names = instances.as_array().unwrap().iter();
    let names: Vec<_> = names.map(|info| info["instance"].as_str().unwrap()).collect();
    assert_eq!(names, Instance::ALL.map(Instance::name));
    assert_eq!(instances[0]["max_payload_bytes"], 1000);
    assert_eq!(instances[0]["overflow"], "drop_oldest");
}

#[tokio::test]
async fn subscribers_can_be_filtered_by_instance_and_topic() {
    let server = TestServer::start().await;
    let _alerts = server.subscribe("pattern=alerts/a:*").await;
    let _audit = server.subscribe("pattern=audit/*").await;
    let mut client = server.client().await;
    for (query, instances) in [
        ("", vec!["alerts", "audit"]),
        ("?instance=audit", vec!["audit"]),
        ("?topic=a:b", vec!["alerts", "audit"]),
        ("?topic=b", vec!["audit"]),
        ("?instance=alerts&topic=b", vec![]),
    ] {
        let subscribers = client.get(&format!("/v1/subscribers{query}")).await.json();
        let found = subscribers.as_array().unwrap().iter();
        let found: Vec<_> = found.map(|one| one["instance"].as_str().unwrap()).collect();
        assert_eq!(found, instances, "{query}");
    }
    let refused = "
        GET /v1/subscribers?instance=x | 400 bad_instance | unknown instance `x`
        GET /v1/subscribers?topic=a:*  | 400 bad_topic    | the wildcard `*`
        GET /v1/subscribers?topik=a    | 400 bad_query    | unknown field `topik`
    ";
    client.expect_errors(refused).await;
}

#[tokio::test]
async fn a_subscription_names_its_client() {
    let (server, mut client) = TestServer::with_client().await;
    let _lines = server.subscribe("pattern=audit/*&session=billing&store=main").await;
    let subscribers = client.get("/v1/subscribers?instance=audit").await.json();
    subscribers[0]["client"].assert_has(json!({"user": "anonymous", "session": "main/billing"}));
    let address = subscribers[0]["client"]["address"].as_str().unwrap();
    assert!(address.starts_with("127.0.0.1:"), "{subscribers}");
}

#[tokio::test]
async fn health_and_readiness_are_reported() {
    let (_server, mut client) = TestServer::with_client().await;
    let health = client.get("/healthz").await;
    assert_eq!((health.status.as_u16(), health.body.as_str()), (200, "ok"));
    let ready = client.get("/readyz").await;
    assert_eq!(ready.status, 200);
    assert_eq!(ready.json(), json!({"ready": true, "waiting_for": ""}));
    let verbose = client.get("/readyz?verbose").await.json();
    let checks = verbose["checks"].as_array().unwrap().iter();
    let checks: Vec<_> = checks
        .map(|check| (check["name"].as_str().unwrap(), check["ok"].as_bool().unwrap()))
        .collect();
    let expected = ["joined", "linked", "confirmed", "members", "seeds", "names"].map(|name| (name, true));
    assert_eq!(checks, expected, "{verbose}");
}

#[tokio::test]
async fn the_busiest_topics_come_first() {
    let (server, mut client) = TestServer::with_client().await;
    for (topic, messages) in [("a", 1), ("b", 3), ("c", 2)] {
        for _ in 0..messages {
            server.publish(Instance::Events, topic, "x");
        }
    }
    server.publish(Instance::Alerts, "d", "x");
    let mut topics = async |query: &str| -> Vec<String> {
        let rows = client.get(&format!("/v1/topics{query}")).await.json();
        let rows = rows.as_array().unwrap().iter();
        rows.map(|row| format!("{}/{} {}", row["instance"], row["topic"], row["messages"]).replace('"', ""))
            .collect()
    };
    assert_eq!(topics("?limit=2").await, ["events/b 3", "events/c 2"]);
    assert_eq!(topics("?instance=alerts").await, ["alerts/d 1"]);
    assert_eq!(topics("").await.len(), 4);
    let wrong = client.get("/v1/topics?limit=1001").await;
    wrong.expect_error("400 bad_query", "at most 1000");
}

#[tokio::test]
async fn the_index_lists_every_path_and_others_are_unknown() {
    let (_server, mut client) = TestServer::with_client().await;
    let index = client.get("/").await;
    assert_eq!(index.content_type, "text/plain; charset=utf-8");
    for part in ["POST /v1/alerts/{alert_id}/acknowledge", "by, note, resolution"] {
        assert!(index.body.contains(part), "{}", index.body);
    }
    let refused = "
        GET /v1                  | 404 unknown_path | nothing is at /v1
        GET /v1/members/         | 404 unknown_path | nothing is at /v1/members/
        GET /v1/publish/alerts   | 404 unknown_path | nothing is at /v1/publish/alerts
        GET /v1/publish/alerts/  | 404 unknown_path | nothing is at /v1/publish/alerts/
        GET /favicon.ico         | 404 unknown_path | nothing is at /favicon.ico
        GET /v1/publish/alerts/t | 405 wrong_method | does not take GET
        POST /v1/subscribe       | 405 wrong_method | does not take POST
        OPTIONS /v1/members      | 405 wrong_method | OPTIONS
    ";
    client.expect_errors(refused).await;
}

#[tokio::test]
async fn the_mesh_view_has_the_snapshots_of_all_nodes() {
    let server = TestServer::start().await;
    let stuck = server
        .node
        .subscribe(Instance::Alerts, [Pattern::new("a:*").unwrap()])
        .await;
    server.publish(Instance::Alerts, "a:b", "x");
    // A snapshot that was not published by the node it describes is ignored, even on the right topic.
    let forged = Draft::new(Topic::new("$bw:snapshot:b").unwrap(), "node_snapshot").json(r#"{"node":"b"}"#);
    let mut events = server.client().await.open_path("/v1/mesh?format=sse").await;
    server.node.publish(Instance::Diagnostics, &forged).unwrap();
    for _ in 0..2 {
        let event = events.next_event().await.unwrap();
        assert_eq!((&*event.name, &event.data["node"]), ("snapshot", &"a".into()));
    }
    let view = server.client().await.get("/v1/mesh").await.json();
    let snapshots = view["snapshots"].as_array().unwrap();
    assert_eq!((snapshots.len(), &view["missing"]), (1, &json!([])));
    let one = &snapshots[0];
    one.assert_has(json!({"node": "a", "ready": true}));
    assert_eq!(one["members"][0]["state"], "self");
    let mut instances = one["instances"].as_array().unwrap().iter();
    let alerts = instances.find(|row| row["instance"] == "alerts").unwrap();
    alerts.assert_has(json!({"published": 1, "worst": {"patterns": ["a:*"], "queue_messages": 1}}));
    assert!(one["process"]["resident_bytes"].as_u64().unwrap() > 0);
    drop(stuck);
    // Requests every second are answered at once, with the latest ones.
    let mut client = server.client().await;
    assert_eq!(client.get("/v1/mesh?max_age=2").await.json()["missing"], json!([]));
    tokio::time::pause();
    let asking = async {
        for _ in 0..50 {
            let view = client.get("/v1/mesh?max_age=2").await.json();
            assert_eq!(view["snapshots"][0]["node"], "a");
        }
    };
    without_timers("no request waits for a new snapshot", asking).await;
    tokio::time::resume();
    let wrong = client.get("/v1/mesh?max_age=11").await;
    wrong.expect_error("400 bad_query", "up to 10");
    let wrong = server.client().await.get("/v1/mesh?format=xml").await;
    wrong.expect_error("400 bad_query", "json or sse");
}

#[tokio::test]
async fn nodes_publish_snapshots_only_while_someone_subscribes() {
    let server = TestServer::start().await;
    let published = || server.published(Instance::Diagnostics);
    server.client().await.get("/v1/mesh").await;
    let before = published();
    assert!(before > 0);
    until("the view is gone", || server.node.subscribers(None, None).is_empty()).await;
    let after = published();
    tokio::time::sleep(std::time::Duration::from_millis(2500)).await;
    assert_eq!(published(), after);
}
