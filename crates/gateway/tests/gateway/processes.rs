//! Processes and views over HTTP.

use bellwether::Instance;
use bellwether_access::Grant;
use bellwether_tests::Client;
use bellwether_tests::deadline::{eventually, soon};
use bellwether_tests::embedded::{next_json, subscribe};
use bellwether_tests::json::AssertHas;
use bellwether_tests::rights::all_rights;
use serde_json::{Value, json};

use crate::access::{closed_server, grant, looking, named_token};
use crate::server::TestServer;

const ORDERS: &str = r#"PUT /v1/streams/orders {"instance":"events","patterns":["orders:*"]}"#;
const CHECKOUT: &str = r#"PUT /v1/processes/checkout {"stream":"orders","start":"placed","steps":[{"name":"charge","undo":true,"within":"1h","max_deliveries":2},{"name":"ship"}]}"#;
const PLACE: &str = "POST /v1/append/orders/orders:7?expect=any&event=placed x";

async fn succeed(client: &mut Client, request: &str) -> Value {
    let answer = client.call(request).await;
    assert!(answer.status.is_success(), "{request}: {answer:?}");
    answer.json()
}

/// Takes the next job of a group, and answers it.
async fn work(client: &mut Client, group: &str, op: &str) -> Value {
    let job = succeed(client, &format!("POST /v1/work/{group}/take?wait=20")).await[0].take();
    let answer = json!({"op": op, "job": job["job"]});
    succeed(client, &format!("POST /v1/work/{group}/answer {answer}")).await;
    job
}

#[tokio::test]
async fn a_process_is_a_resource_whose_runs_can_be_shown_and_continued() {
    let [a, b] = TestServer::pair().await;
    let (mut home, mut client) = (a.client().await, b.client().await);
    succeed(&mut home, ORDERS).await;
    let created = client.call(CHECKOUT).await;
    assert_eq!(created.status, 201, "{created:?}");
    let mut process = created.json();
    let groups = ["checkout-charge", "checkout-charge-undo", "checkout-ship"];
    process.assert_has(json!({"process": "checkout", "home": "a", "version": 1, "groups": groups, "running": 0}));
    client
        .get("/v1/groups/checkout-charge")
        .await
        .json()
        .assert_has(json!({"max_deliveries": 2}));
    // The answer can be changed and sent back.
    process["steps"][0]["undo"] = false.into();
    let changed = succeed(&mut client, &format!("PUT /v1/processes/checkout {process}")).await;
    assert!(
        changed["warning"]
            .as_str()
            .unwrap()
            .starts_with("`charge` cannot be undone")
    );
    succeed(&mut client, CHECKOUT).await.assert_has(json!({"version": 3}));
    succeed(&mut client, CHECKOUT).await.assert_has(json!({"version": 3}));

    succeed(&mut client, PLACE).await;
    let job = work(&mut client, "checkout-charge", "give_up").await;
    job["message"]["headers"].assert_has(json!({"process-run": "1", "process-topic": "orders:7"}));
    work(&mut client, "checkout-charge-undo", "give_up").await;
    let run = succeed(&mut client, "GET /v1/processes/checkout/runs/orders:7?wait=20").await;
    run.assert_has(json!({"run": 1, "state": "stuck", "step": "charge", "steps": ["charge", "ship"]}));
    let stuck = succeed(&mut client, "GET /v1/processes/checkout/runs?state=stuck").await;
    stuck[0].assert_has(json!({"run": 1, "topic": "orders:7"}));
    assert_eq!(
        succeed(&mut client, "GET /v1/processes/checkout/runs?after=1").await,
        json!([])
    );
    let metric = r#"bellwether_process_stuck_runs{process="checkout"}"#;
    eventually("it is counted", async || home.metric(metric).await == 1).await;
    client.expect_errors(r#"
        DELETE /v1/processes/checkout                               | 409 process_conflict | run 1 has not ended
        POST /v1/processes/checkout/runs/1/continue {"with":"undo"} | 409 process_conflict | choose `retry` or `skip`
        POST /v1/processes/checkout/runs/2/continue {"with":"skip"} | 404 unknown_run      | no run 2
        POST /v1/processes/checkout/runs/1/continue {"with":"go"}   | 400 bad_field        | `retry`, `skip`, `undo`
        GET /v1/processes/checkout/runs/orders:8                    | 404 unknown_run      | no event `placed` on `orders:8`
        GET /v1/processes/checkout/runs/a::b                        | 400 bad_field        | its number or a topic
        GET /v1/processes/checkout/runs?state=done                  | 400 bad_query        | `run_done`
        GET /v1/processes/checkout/runs?max=0                       | 400 bad_query        | 1 to 1000
        GET /v1/processes/orders                                    | 404 unknown_process  | no process `orders`
        DELETE /v1/groups/checkout-ship                             | 409 other_group      | change or delete the process
        DELETE /v1/streams/checkout                                 | 409 stream_conflict  | log of a process
        DELETE /v1/streams/checkout/messages                        | 409 stream_conflict  | log of a process
        POST /v1/append/checkout/processes:checkout:a?expect=any x  | 409 stream_conflict  | log of a process
    "#).await;
    let continued = succeed(
        &mut client,
        r#"POST /v1/processes/checkout/runs/1/continue {"with":"skip"}"#,
    )
    .await;
    continued.assert_has(json!({"state": "undone"}));
    succeed(&mut client, "DELETE /v1/processes/checkout").await;
    assert_eq!(succeed(&mut client, "GET /v1/processes").await, json!([]));
}

#[tokio::test]
async fn a_number_that_the_stream_has_given_again_names_a_run_only_with_exact() {
    let [a, _b] = TestServer::pair().await;
    let mut client = a.client().await;
    let earlier = "GET /v1/processes/checkout/runs/1?exact";
    for request in [ORDERS, CHECKOUT, PLACE] {
        succeed(&mut client, request).await;
    }
    work(&mut client, "checkout-charge", "done").await;
    for request in [
        "DELETE /v1/streams/orders",
        ORDERS,
        &PLACE.replace("orders:7", "orders:8"),
    ] {
        succeed(&mut client, request).await;
    }
    client
        .expect_errors(
            r#"
        GET /v1/processes/checkout/runs/1                           | 409 process_conflict | as 1000000001
        POST /v1/processes/checkout/runs/1/continue {"with":"undo"} | 409 process_conflict | with `exact`
    "#,
        )
        .await;
    succeed(&mut client, earlier)
        .await
        .assert_has(json!({"topic": "orders:7"}));
    let undo = r#"POST /v1/processes/checkout/runs/1/continue?exact {"with":"undo"}"#;
    succeed(&mut client, undo)
        .await
        .assert_has(json!({"topic": "orders:7"}));
}

#[tokio::test]
async fn mistakes_in_a_definition_are_named_with_their_step() {
    let (_server, mut client) = TestServer::with_client().await;
    succeed(&mut client, ORDERS).await;
    succeed(
        &mut client,
        r#"PUT /v1/streams/other {"instance":"events","patterns":["other"]}"#,
    )
    .await;
    succeed(
        &mut client,
        r#"PUT /v1/groups/p-taken {"instance":"events","patterns":["a"]}"#,
    )
    .await;
    succeed(&mut client, CHECKOUT).await;
    let table = r#"
        PUT /v1/processes/p []                                           | 400 bad_field | a process is a JSON object
        PUT /v1/processes/p {"stream":"orders","steps":[]}               | 400 bad_field | missing field `start`
        PUT /v1/processes/p {"step":[],STEPS[]}                          | 400 bad_field | no setting `step`; it has stream
        PUT /v1/processes/p {STEPS[]}                                    | 400 bad_field | has 0 steps
        PUT /v1/processes/p {STEPS["a"]}                                 | 400 bad_field | step 1: a step is a JSON object
        PUT /v1/processes/p {STEPS[{"name":"a"},{"name":"a"}]}           | 400 bad_field | step 2, `a`: an earlier step
        PUT /v1/processes/p {STEPS[{"name":"a-b"}]}                      | 400 bad_field | such as `charge_card`
        PUT /v1/processes/p {STEPS[{"name":"undo"}]}                     | 400 bad_field | is not `undo`
        PUT /v1/processes/p {STEPS[{"name":"a","timeout":1}]}            | 400 bad_field | step 1: a step has no setting `timeout`
        PUT /v1/processes/p {STEPS[{"name":"a","undo":"refund"}]}        | 400 bad_field | step 1: `undo`: it must be true
        PUT /v1/processes/p {STEPS[{"name":"a","within":"soon"}]}        | 400 bad_field | step 1: `within`: `soon` is not a duration
        PUT /v1/processes/p {STEPS[{"name":"a","within":0}]}             | 400 bad_field | leave it out for no limit
        PUT /v1/processes/p {STEPS[{"name":"a","ack_wait":"8d"}]}        | 400 bad_field | from 1 ms to 7 days
        PUT /v1/processes/p {"max_running":0,STEPS[{"name":"a"}]}        | 400 bad_field | from 1 to 100000
        PUT /v1/processes/p {"max_running":"n/a",STEPS[{"name":"a"}]}    | 400 bad_field | `max_running` must be a whole number
        PUT /v1/processes/p {"begin":"then",STEPS[{"name":"a"}]}         | 400 bad_field | `begin`: unknown variant
        PUT /v1/processes/p {"keep":null,"copies":1.0,STEPS[{"name":"a"}]}             | 409 stream_conflict | choose fewer
        PUT /v1/processes/p {STEPS[{"name":"taken"}]}                    | 409 process_conflict | work group `p-taken`
        PUT /v1/processes/a.b {STEPS[{"name":"a"}]}                      | 400 bad_field | name of the process contains '.'
        PUT /v1/processes/a_name_that_has_more_than_32_bytes {STEPS[{"name":"a"}]} | 400 bad_field | at most 32 bytes
        PUT /v1/processes/orders {STEPS[{"name":"a"}]}                   | 400 bad_field | choose another name
        PUT /v1/processes/other {STEPS[{"name":"a"}]}                    | 409 process_conflict | there is a stream `other`
        PUT /v1/processes/p {"stream":"none","start":"a","steps":[{"name":"a"}]}         | 404 unknown_stream | `none`
        PUT /v1/processes/checkout {"stream":"other","start":"a","steps":[{"name":"a"}]} | 409 process_conflict | cannot be changed
    "#;
    client
        .expect_errors(&table.replace("STEPS", r#""stream":"orders","start":"placed","steps":"#))
        .await;
    assert_eq!(client.list::<Value>("/v1/processes").await.len(), 1);
}

#[tokio::test]
async fn a_program_waits_until_a_view_has_its_event() {
    let (_server, mut client) = TestServer::with_client().await;
    succeed(&mut client, ORDERS).await;
    succeed(
        &mut client,
        r#"PUT /v1/groups/totals {"stream":"orders","begin":"earliest"}"#,
    )
    .await;
    succeed(
        &mut client,
        r#"PUT /v1/groups/plain {"instance":"events","patterns":["a"]}"#,
    )
    .await;
    for op in ["done", "give_up"] {
        succeed(&mut client, PLACE).await;
        work(&mut client, "totals", op).await;
    }
    for (query, outcome) in [
        ("number=1&wait=20", "done"),
        ("number=2&wait=20", "dead"),
        ("through=0", "done"),
        ("through=2", "dead"),
        ("number=3&wait=10ms", "open"),
        ("through=18446744073709551615", "open"),
    ] {
        let answer = succeed(&mut client, &format!("GET /v1/groups/totals/outcome?{query}")).await;
        assert_eq!(answer, json!({"group": "totals", "outcome": outcome}), "{query}");
    }
    client
        .expect_errors(
            "
        GET /v1/groups/totals/outcome                    | 400 bad_query     | name either the `number`
        GET /v1/groups/totals/outcome?number=0           | 400 bad_query     | from 1 on
        GET /v1/groups/totals/outcome?number=1&wait=1h   | 400 bad_query     | up to 30
        GET /v1/groups/plain/outcome?number=1            | 409 other_group   | works on no stream
        GET /v1/groups/none/outcome?number=1             | 404 unknown_group | `none`
    ",
        )
        .await;
}

#[tokio::test]
async fn a_process_shows_events_only_to_clients_that_may_read_them() {
    let (server, _) = closed_server().await;
    let admin = |allowed| Grant {
        administer: true,
        ..grant(allowed, &[])
    };
    let mut all = server.client_with(&admin(&["*"])).await;
    succeed(&mut all, ORDERS).await;
    succeed(&mut all, CHECKOUT).await;
    succeed(&mut all, PLACE).await;
    work(&mut all, "checkout-charge", "done").await;
    let mut without_orders = server.client_with(&admin(&["events:processes:*"])).await;
    without_orders.call(CHECKOUT).await.expect_error("403 denied", "orders");
    succeed(&mut without_orders, "GET /v1/processes/checkout/runs/1?wait=20ms").await;
    succeed(&mut without_orders, "GET /v1/groups/checkout-ship/outcome?number=1").await;
    let mut looker = server.client_with(&looking()).await;
    succeed(&mut looker, "GET /v1/processes/checkout").await;
    let mut stranger = server.client_with(&grant(&["events:a"], &[])).await;
    for path in ["checkout/runs", "checkout/runs/1"] {
        looker
            .get(&format!("/v1/processes/{path}"))
            .await
            .expect_error("403 denied", "");
    }
    for path in [
        "processes/none/runs",
        "groups/checkout-ship/outcome?number=1",
        "groups/none/outcome?number=1",
    ] {
        stranger
            .get(&format!("/v1/{path}"))
            .await
            .expect_error("403 denied", "");
    }
}

/// A server with the process `checkout`, whose first run has its first job; and an administrator.
async fn with_run() -> (TestServer, Client) {
    let (server, _) = closed_server().await;
    server.node.integration().enable();
    let mut administrator = server.client_with(&all_rights()).await;
    for request in [ORDERS, CHECKOUT, &PLACE.replace(" x", " confidential")] {
        succeed(&mut administrator, request).await;
    }
    (server, administrator)
}

#[tokio::test]
async fn a_denial_follows_an_event_into_jobs_records_dead_letters_and_further_processes() {
    let (server, mut administrator) = with_run().await;
    let mut alerts = subscribe(&server.node, Instance::Alerts, "*").await;
    for request in [
        r#"PUT /v1/streams/failures {"instance":"events","patterns":["dead_letters:mail"]}"#,
        r#"PUT /v1/processes/repair {"stream":"failures","start":"placed","steps":[{"name":"mend"}]}"#,
        r#"PUT /v1/groups/mail {"instance":"events","patterns":["orders:*"],"begin":"earliest"}"#,
        "POST /v1/publish/events/orders:7?delay=1h x",
    ] {
        succeed(&mut administrator, request).await;
    }
    for group in ["mail", "repair-mend", "checkout-charge", "checkout-charge-undo"] {
        let job = work(&mut administrator, group, "give_up").await;
        assert!(job.to_string().contains("confidential"), "{job}");
    }
    let alert = loop {
        let (_, alert) = next_json(&mut alerts).await;
        if alert.to_string().contains("run 1 of the process checkout") {
            break alert.to_string();
        }
    };
    assert!(!alert.contains("orders:7"), "{alert}");

    let everything = "pattern=events/*&from=earliest";
    let mut all = server.client_with(&all_rights()).await.open(everything).await;
    let mut copies = vec![
        "checkout:do:charge",
        "checkout:runs:1",
        "repair:do:mend",
        "dead_letters:mail",
    ];
    soon("the copies", async {
        while !copies.is_empty() {
            let line = all.next().await.unwrap();
            copies.retain(|topic| !line.contains(topic));
        }
    })
    .await;
    server.publish(Instance::Events, "t", "the end");
    let denied = Grant {
        look: true,
        administer_endpoints: true,
        ..grant(&["events:*"], &["events:orders:*"])
    };
    let mut received = server.client_with(&denied).await.open(everything).await;
    while let Some(line) = received.next().await.filter(|line| !line.contains("the end")) {
        assert!(!line.contains("confidential") && !line.contains("orders:7"), "{line}");
    }
    // Another principal than the administrator, since each sees its own delayed messages.
    let mut client = server.client().await.with_token(&named_token("denied", 2, denied));
    for (request, status) in [
        ("GET /v1/topics?limit=1000", 200),
        ("GET /v1/groups/mail/dead", 200),
        ("GET /v1/streams/checkout/messages", 403),
        ("GET /v1/streams/repair/messages?pattern=processes:repair:do:*", 403),
        ("GET /v1/later", 200),
        ("GET /v1/processes/repair/runs", 403),
        ("GET /v1/processes/checkout/runs", 403),
        ("GET /v1/processes/checkout/runs/1", 403),
        ("POST /v1/work/checkout-ship/take", 403),
        (
            r#"PUT /v1/endpoints/e {"kind":"webhook","url":"http://10.0.0.1/","patterns":["events/processes:*"],"secrets":["whsec_AAAAAAKQ9r8GKYqrTwjUPD8ILPZIo2La"]}"#,
            403,
        ),
    ] {
        let answer = client.call(request).await;
        let is_shown = ["confidential", "orders:7"].map(|secret| answer.body.contains(secret));
        assert_eq!(
            (answer.status.as_u16(), is_shown),
            (status, [false; 2]),
            "{request}: {answer:?}"
        );
    }
}

#[tokio::test]
async fn a_worker_needs_no_permission_for_the_events_and_may_be_denied_others() {
    let (server, _) = with_run().await;
    let mut worker = server
        .client_with(&grant(&["events:processes:checkout:do:*"], &["events:salaries:*"]))
        .await;
    let job = work(&mut worker, "checkout-charge", "done").await;
    assert_eq!(job["message"]["payload"], "confidential");
}

#[tokio::test]
async fn clients_cannot_speak_for_a_process_or_a_stream() {
    let (server, mut client) = with_run().await;
    client
        .expect_errors(
            r#"
        POST /v1/publish/events/processes:checkout:do:charge x | 403 reserved_topic | belong to the process `checkout`
        POST /v1/publish/events/processes:checkout:x?delay=1s x | 403 reserved_topic | belong to the process `checkout`
    "#,
        )
        .await;
    for topic in [
        "events/processes:other:do:x",
        "events/processes:checkout",
        "metrics/processes:checkout:cpu",
    ] {
        succeed(&mut client, &format!("POST /v1/publish/{topic} x")).await;
    }
    let forged =
        json!({"instance": "events", "topic": "orders:8", "payload": 1, "headers": {"appended-as": "orders/1"}});
    let mut received = subscribe(&server.node, Instance::Events, "orders:8").await;
    client
        .post("/v1/publish", "application/x-ndjson", forged.to_string())
        .await;
    let (message, _) = next_json(&mut received).await;
    assert!(!message.has_headers(), "{message:?}");
    eventually("the stream has it", async || {
        succeed(&mut client, "GET /v1/streams/orders").await["messages"] == 2
    })
    .await;
}
