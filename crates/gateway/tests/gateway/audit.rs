//! Every request that changes something is on `audit`, with the client and the old and new values.

use std::pin::Pin;
use std::sync::Arc;

use bellwether::streams::{AdoptError, StreamName, StreamSettings, Views};
use bellwether::{Instance, Node, Subscription};
use bellwether_access::{Access, Grant, Policy};
use bellwether_gateway::{Control, openapi_document};
use bellwether_tests::Client;
use bellwether_tests::deadline::{eventually, soon, until};
use bellwether_tests::embedded::{next_json, pattern, subscribe};
use bellwether_tests::operations::routes_without;
use bellwether_tests::table::rows;
use serde_json::{Value, json};

use crate::access::{grant, keys};
use crate::server::TestServer;

/// Requests, each with the type, id and action of its record, and a part of the record. A request with `-` has no record.
const CHANGES: &str = r#"
    PUT /v1/groups/mail {"instance":"events","patterns":["a"]}      | work_group mail create | "patterns":[null,["a"]]
    PUT /v1/groups/mail {"instance":"events","patterns":["b"]}      | work_group mail update | "changes":{"patterns":[["a"],["b"]]}
    POST /v1/groups/mail/rewind {"begin":"now"}                     | work_group mail rewind | "metadata":{"begin":"now"}
    DELETE /v1/groups/mail                                          | work_group mail delete | "patterns":[["b"],null]
    POST /v1/work/own/take?pattern=events/own                       | work_group own create  | "patterns":[null,["own"]]
    PUT /v1/streams/orders {"instance":"events","patterns":["o:*"]} | stream orders create   | "patterns":[null,["o:*"]]
    POST /v1/streams/orders/move?to=a                               | stream orders move     | "lost":false
    PUT /v1/processes/pay {"stream":"orders","start":"placed","steps":[{"name":"x","undo":true}]} | process pay create | "start":[null,"placed"]
    PUT /v1/processes/pay {"stream":"orders","start":"made","steps":[{"name":"x","undo":true}]}   | process pay update | "start":["placed","made"]
    POST /v1/append/orders/o:7?expect=any&event=made x              | -                      |
    GIVE_UP pay-x                                                   | -                      |
    GIVE_UP pay-x-undo                                              | -                      |
    GET /v1/processes/pay/runs/1?wait=20                            | -                      |
    POST /v1/processes/pay/runs/1/continue {"with":"skip"}          | run pay/1 skip         | "state":["stuck","undone"]
    DELETE /v1/processes/pay                                        | process pay delete     | "start":["made",null]
    DELETE /v1/streams/orders/messages?pattern=o:7                  | stream orders purge    | "pattern":"o:7","purged":1
    DELETE /v1/streams/orders                                       | stream orders delete   | "patterns":[["o:*"],null]
    POST /v1/streams/view/adopt                                     | stream view adopt      | "home":[null,"a"]
    PUT /v1/kv/settings {"history":2}                               | bucket settings create | "history":[null,2]
    PUT /v1/kv/settings {"history":1}                               | bucket settings update | "changes":{"history":[2,1]}
    DELETE /v1/kv/settings                                          | bucket settings delete | "history":[1,null]
    PUT /v1/thresholds/x {"metric_name":"m","kind":"max","warning":1} | threshold x create   | "warning":[null,1.0]
    PUT /v1/thresholds/x {"metric_name":"m","kind":"max","warning":2} | threshold x update   | "changes":{"warning":[1.0,2.0]}
    DELETE /v1/thresholds/x                                         | threshold x delete     | "warning":[2.0,null]
    POST /v1/broadcast/health_update {"component":"web","status":"healthy"} | -              |
    DELETE /v1/services/web                                         | service web forget     | "nodes":["a"]
    POST /v1/publish/health/report_intervals?event=report_intervals_configured {"health_broadcast_interval_ms":9000} | integration a update | "health_broadcast_interval":[30000,9000]
    PUT /v1/catalogue/events/paid {"schema":{}}                     | event_type paid create | "schema":[null,{}]
    PUT /v1/catalogue/events/paid {"schema":{"type":"object"}}      | event_type paid update | "schema":[{},{"type":"object"}]
    DELETE /v1/catalogue/events/paid                                | event_type paid delete | "version":[2,null]
    POST /v1/messages/logging/LogFilter {"filter_id":"q","filter_type":"level","filter_value":"debug","action":"exclude"} | log_filter q create | "filter_value":"debug"
    POST /v1/messages/logging/LogFilter {"filter_id":"q","filter_type":"level","filter_value":"info","action":"exclude"}  | log_filter q update | "previous":{"action":"exclude","filter_id":"q","filter_type":"level","filter_value":"debug"
    POST /v1/publish/health/health_monitoring:o?event=health_monitoring_configured {"enabled":false} | health_monitoring o update | "changes":{"enabled":[null,false]}
    POST /v1/circuit_breakers/rates/permit {"failure_threshold":1}  | -                      |
    POST /v1/circuit_breakers/rates/failure                         | -                      |
    POST /v1/circuit_breakers/rates/reset                           | circuit_breaker rates reset | "state":["open","closed"]
    PUT /v1/endpoints/e {"kind":"webhook","url":"http://10.0.0.1/hidden1","secrets":["whsec_hiddenKQ9r8GKYqrTwjUPD8ILPZIo2La"],"patterns":["events/e"]} | endpoint e create | "address":[null,"http://10.0.0.1"]
    PUT /v1/endpoints/e {"url":"http://10.0.0.1/hidden2","max_requests":2} | endpoint e update | "max_requests":[8,2],"url":["not shown","not shown"]
    POST /v1/endpoints/e/pause                                      | endpoint e pause       | "state":["active","paused"]
    POST /v1/endpoints/e/disable {"reason":"moved"}                 | endpoint e disable     | "reason":[null,"moved"]
    POST /v1/endpoints/e/enable                                     | endpoint e enable      | "state":["disabled","active"]
    POST /v1/endpoints/e/send_again {"from":"2026-01-01T00:00:00Z"} | endpoint e send_again  | "from":"2026-01-01T00:00:00.000Z"
    DELETE /v1/endpoints/e                                          | endpoint e delete      | "kind":["webhook",null]
    POST /v1/restore {"definitions":{"groups":{"old":{"instance":"events","patterns":["o"]}}}} | work_group old restore | "patterns":[null,["o"]]
    PUT /v1/integration {"enabled":false}                           | integration a disable  | "enabled":[true,false]
"#;

/// The operations that publish, append or answer messages, or report on a call. What they do is in those messages.
const OF_MESSAGES: &str = "acknowledge answer_jobs append broadcast broadcast_batch delete_bucket_value permit_call publish \
    export_logs publish_body publish_typed receive_alerts report_failure report_subscription_health report_success set_bucket_value \
    run_checks test_endpoint validate";
/// A token for a user changes nothing, and each user needs one again and again.
const OF_USERS: &str = "make_token";
/// The program records a reload, which it also does on a signal. Its own tests check that.
const OF_THE_PROGRAM: &str = "reload";

/// Stands in for the listener for NATS clients, which gives a view its home.
struct Adopter(Node);

impl Views for Adopter {
    fn adopt(self: Arc<Self>, name: StreamName) -> Pin<Box<dyn Future<Output = Result<(), AdoptError>> + Send>> {
        Box::pin(async move {
            let settings = StreamSettings::new(Instance::Events, [pattern("view")]);
            self.0.streams().set(&name, settings).await.unwrap();
            Ok(())
        })
    }
}

/// An administrator, and the records of its changes.
struct Auditor {
    client: Client,
    records: Subscription,
    /// The requests that had a record.
    recorded: Vec<String>,
}

impl Auditor {
    async fn call(&mut self, request: &str) -> Value {
        let answer = self.client.call(request).await;
        assert!(answer.status.is_success(), "{request}: {answer:?}");
        answer.json()
    }

    async fn give_up(&mut self, group: &str) {
        let job = self.call(&format!("POST /v1/work/{group}/take?wait=20")).await[0]["job"].take();
        self.call(&format!(
            "POST /v1/work/{group}/answer {}",
            json!({"op": "give_up", "job": job})
        ))
        .await;
    }

    /// Checks the next record, which is that of this request.
    async fn expect(&mut self, request: &str, subject: &str, part: &str) {
        let (_, record) = next_json(&mut self.records).await;
        let fields = ["user_id", "resource_type", "resource_id", "action"].map(|field| record[field].as_str().unwrap());
        assert_eq!(fields.join(" "), format!("web {subject}"), "{request}");
        let text = record.to_string();
        assert!(text.contains(part) && !text.contains("hidden"), "{request}: {text}");
        self.recorded.push(request.to_owned());
    }
}

#[tokio::test]
async fn no_operation_that_changes_something_lacks_a_record() {
    let (control, mut stops, _stage) = Control::new();
    let access = Access::new(Policy::closed(), Some(keys()));
    let server = TestServer::in_mesh(access, |gateway| gateway.controlled_by(control)).await;
    let gone = server.lab.start("gone", &[&server.node]).await;
    until("it is a member", || server.node.members().len() == 2).await;
    gone.shutdown().await;
    until("it has left", || server.node.members().len() == 1).await;
    server.node.integration().enable();
    let adopter: Arc<dyn Views> = Arc::new(Adopter(server.node.clone()));
    server.node.streams().set_views(Arc::downgrade(&adopter));
    let may = Grant {
        look: true,
        administer: true,
        administer_endpoints: true,
        ..grant(&["events:*", "events:$tokens", "health:*", "logging:*"], &[])
    };
    let mut auditor = Auditor {
        client: server.client_with(&may).await,
        records: subscribe(&server.node, Instance::Audit, "*").await,
        recorded: Vec::new(),
    };
    for [request, subject, part] in rows(CHANGES) {
        match request.strip_prefix("GIVE_UP ") {
            Some(group) => auditor.give_up(group).await,
            None => drop(auditor.call(request).await),
        }
        if subject != "-" {
            auditor.expect(request, subject, part).await;
        }
    }
    assert_eq!(auditor.call("GET /v1/log_filters").await[0]["filter_value"], "info");

    let add = r#"POST /v1/silences {"select":{"hosts":["a"]},"for":"1h","reason":"disk"}"#;
    let silence = auditor.call(add).await;
    let id = silence["id"].as_str().unwrap();
    auditor
        .expect(add, &format!("silence {id} create"), r#""reason":[null,"disk"]"#)
        .await;
    let end = format!("DELETE /v1/silences/{id}");
    auditor.call(&end).await;
    auditor
        .expect(&end, &format!("silence {id} end"), r#""ended_by":[null,"web"]"#)
        .await;

    for (request, action) in [("PUT /v1/blocked/ann", "block"), ("DELETE /v1/blocked/ann", "unblock")] {
        auditor.call(request).await;
        auditor.expect(request, &format!("principal ann {action}"), "").await;
    }

    let end = "DELETE /v1/tokens/ann";
    auditor.call(end).await;
    auditor.expect(end, "principal user:ann end_tokens", "").await;

    let later = auditor.call("POST /v1/publish/events/t?delay=1h hidden").await;
    let id = later["later"].as_str().unwrap();
    let cancel = format!("DELETE /v1/later/{id}");
    auditor.call(&cancel).await;
    auditor
        .expect(&cancel, &format!("later {id} cancel"), r#""topic":["t",null]"#)
        .await;

    server.publish(Instance::Events, "own", "hidden");
    auditor.give_up("own").await;
    let letter = eventually("a dead letter", async || {
        auditor.call("GET /v1/groups/own/dead").await.get(0).cloned()
    })
    .await;
    let again = format!("POST /v1/groups/own/again {}", json!({"id": letter["id"]}));
    auditor.call(&again).await;
    auditor
        .expect(&again, "work_group own send_again", &letter["id"].to_string())
        .await;

    assert_eq!(
        auditor.client.begin("GET", "/v1/backup/view", &[], "").await.status(),
        200
    );
    auditor.expect("GET /v1/backup/view", "stream view back_up", "").await;
    let view = StreamName::new("view").unwrap();
    let part = server.node.internals().save_part(&view, None).await.unwrap().encode();
    server.node.streams().delete(&view).await.unwrap();
    auditor.client = server.client_with(&may).await;
    auditor.client.send("POST", "/v1/restore/view", &[], part).await;
    auditor
        .expect(
            "POST /v1/restore/view",
            "stream view restore",
            r#""patterns":[null,["view"]]"#,
        )
        .await;

    let request = "DELETE /v1/members/gone";
    eventually("it is forgotten", async || {
        auditor.client.call(request).await.status == 200
    })
    .await;
    auditor.expect(request, "node gone forget", "").await;

    // With its runtime, a node goes without a word.
    let (builder, seed) = (
        server.lab.builder("dead"),
        server.node.listen_addr().unwrap().to_string(),
    );
    let (kill, killed) = tokio::sync::oneshot::channel::<()>();
    let host = std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        let _dead = runtime.block_on(async { (builder.seed(seed).start().await.unwrap(), killed.await) });
        runtime.shutdown_background();
    });
    until("it is a member", || server.node.members().len() == 2).await;
    drop(kill);
    host.join().unwrap();
    let refused = auditor.client.call("DELETE /v1/members").await;
    refused.expect_error("400 bad_query", "?down");
    let request = "DELETE /v1/members?down&force";
    eventually("it is forgotten", async || {
        auditor.call(request).await["forgotten"] == json!([{"node": "dead", "home_of": []}])
    })
    .await;
    auditor.expect(request, "node dead forget", "").await;

    for action in ["drain", "leave"] {
        let (request, mut client) = (format!("POST /v1/{action}"), server.client_with(&may).await);
        // The answer would come when the node has stopped.
        tokio::select! {
            answer = client.call(&request) => panic!("{answer:?}"),
            _ = soon("the request to stop", stops.recv()) => {}
        }
        auditor
            .expect(&request, &format!("node a {action}"), r#""forget":false"#)
            .await;
    }

    let mut missing = routes_without(&openapi_document(), &auditor.recorded);
    let is_known = |id: &str| {
        OF_MESSAGES
            .split(' ')
            .chain([OF_USERS, OF_THE_PROGRAM])
            .any(|known| known == id)
    };
    missing.retain(|route| !route.template.starts_with("GET ") && !is_known(&route.id));
    assert!(
        missing.is_empty(),
        "record these on `audit`, and add them to CHANGES: {missing:?}"
    );
}
