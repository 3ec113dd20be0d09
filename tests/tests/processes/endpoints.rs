//! Webhooks and on-call services of the configuration, against servers on the loopback interface.

use std::fs;

use bellwether_tests::deadline::{eventually, patiently};
use bellwether_tests::{Lab, WebhookReceiver};
use hyper::StatusCode;
use serde_json::Value;

const SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";
const NEW_SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSwMfKQ9r8G";

#[tokio::test]
async fn a_webhook_is_paused_and_gets_a_new_secret_while_the_node_runs() {
    let (lab, receiver) = (Lab::default(), WebhookReceiver::start().await);
    let secrets = lab.write("secrets", SECRET);
    let config = format!(
        "[[endpoints]]\nname = \"shop\"\nkind = \"webhook\"\nurl = \"{}\"\nsecret_file = \"{}\"\npatterns = [\"events/orders:*\"]\n",
        receiver.url("/in"),
        secrets.display()
    );
    let config = lab.write("bellwether.toml", &config);
    let node = lab.node("a").config(&config).start().await;
    let mut client = node.client().await;
    let first = client.publish("events", "orders:1", "first").await;
    let received = eventually("the first order arrives", async || receiver.received().pop()).await;
    assert_eq!(
        (&received.body["messageid"], &received.body["data"]),
        (&first.into(), &"first".into())
    );
    assert_eq!(received.headers["webhook-signature"].split(' ').count(), 1);

    let paused = node.ask("endpoints pause shop").await;
    assert_eq!(
        (&paused["state"], &paused["address"]),
        (&"paused".into(), &receiver.url("").into())
    );
    client.publish("events", "orders:1", "second").await;
    eventually("the second order waits", async || {
        let waiting = node.ask("endpoints show shop").await["waiting"].as_u64();
        waiting == Some(1)
    })
    .await;
    fs::write(&secrets, format!("{SECRET}\n{NEW_SECRET}\n")).unwrap();
    assert_eq!(node.ask("reload").await["changed"], serde_json::json!(["endpoints"]));
    node.ask("endpoints enable shop").await;
    let received = eventually("the second order arrives", async || {
        receiver.received().into_iter().nth(1)
    })
    .await;
    assert_eq!(received.body["data"], "second");
    assert_eq!(received.headers["webhook-signature"].split(' ').count(), 2);
    assert!(node.ask("endpoints test shop").await["ok"] == true);
}

/// Goal: an alert reaches people once with each of its states, whatever dies. Method: of three nodes, one raises it,
/// the one that sends acknowledges it and is killed, and the third resolves it.
#[tokio::test]
async fn an_alert_is_resolved_at_the_on_call_service_after_its_sender_was_killed() {
    let (lab, receiver) = (Lab::default(), WebhookReceiver::start().await);
    let config = format!(
        "[[endpoints]]\nname = \"pager\"\nkind = \"pagerduty\"\nurl = \"{}\"\nsecret_file = \"{}\"\n",
        receiver.url("/v2/enqueue"),
        lab.write("key", "routing-key").display()
    );
    let config = lab.write("bellwether.toml", &config);
    let nodes = lab.three_with(|node| node.with_integration().config(&config));
    let mut nodes = Vec::from(nodes.await);
    let sender = eventually("all nodes can send", async || {
        let pager = nodes[0].ask("endpoints show pager").await;
        let is_known = pager["nodes"].as_array().unwrap().len() == 3;
        is_known.then(|| pager["sender"].as_str().unwrap().to_owned())
    })
    .await;
    let sender = nodes.iter().position(|node| node.name() == sender).unwrap();
    let mut sender = nodes.remove(sender);

    let alert = r#"{"alert_type":"disk","severity":"critical","message":"full","context":{"alert_key":"disk:db"}}"#;
    nodes[0].ask(&format!("broadcast alert {alert}")).await;
    let events = |action: &str| {
        let received = receiver.received().into_iter().map(|webhook| webhook.body);
        let of_alert = received.filter(|body| body["event_action"] == action);
        of_alert.collect::<Vec<Value>>()
    };
    let is_ours = |body: &Value| body["payload"]["custom_details"]["key"] == "disk:db";
    let trigger = patiently("the service gets the alert", async || {
        events("trigger").into_iter().find(is_ours)
    })
    .await;
    let key = &trigger["dedup_key"];
    let id = trigger["payload"]["custom_details"]["alert_id"].as_str().unwrap();
    sender.ask(&format!("ack {id}")).await;
    let has = |action: &str| events(action).iter().filter(|body| body["dedup_key"] == *key).count();
    patiently("the service gets the acknowledgement", async || has("acknowledge") > 0).await;
    sender.kill().await;
    nodes[1].ask(&format!("ack {id} --resolution replaced")).await;
    patiently("the service gets the end", async || has("resolve") > 0).await;
    assert_eq!((has("trigger"), has("acknowledge"), has("resolve")), (1, 1, 1));
}

#[tokio::test]
async fn a_webhook_with_a_severity_gets_no_receipts_of_pages() {
    let (lab, pager) = (Lab::default(), WebhookReceiver::start().await);
    let (all, urgent) = (WebhookReceiver::start().await, WebhookReceiver::start().await);
    let secret = lab.write("secret", SECRET);
    let webhook =
        |severity| format!("kind = 'webhook'\npatterns = ['alerts/*']\nmax_requests = 1\nseverity = '{severity}'");
    let endpoints = [
        ("pager", &pager, "kind = 'pagerduty'".to_owned()),
        ("all", &all, webhook("info")),
        ("urgent", &urgent, webhook("critical")),
    ];
    let tables = endpoints.map(|(name, receiver, rest)| {
        let url = receiver.url("/");
        format!("[[endpoints]]\nname = '{name}'\nurl = '{url}'\nsecret_file = {secret:?}\n{rest}\n")
    });
    let config = lab.write(
        "bellwether.toml",
        &format!("reporters.health = false\n{}", tables.concat()),
    );
    let node = lab.node("a").with_integration().config(&config).start().await;
    let first_recipient = async |receiver: &WebhookReceiver| {
        eventually("a notification arrives", async || {
            let mut received = receiver.received().into_iter();
            received.find_map(|webhook| webhook.body["data"].get("recipient").cloned())
        })
        .await
    };
    node.ask(r#"broadcast alert {"alert_type":"lag","severity":"error","message":"behind"}"#)
        .await;
    assert_eq!(first_recipient(&all).await, "pager");

    // What a program says of its own notifications has no severity.
    let status = r#"{"alert_id":"1","recipient":"ann","delivery_method":"email","status":"sent"}"#;
    node.run(&format!(
        "pub alerts notifications {status} --event notification_status"
    ))
    .await
    .expect(0, &[]);
    assert_eq!(first_recipient(&urgent).await, "ann");
}

#[tokio::test]
async fn the_answer_of_a_webhook_is_shown_only_to_those_who_may_read_its_messages() {
    let (lab, receiver) = (
        Lab::default(),
        WebhookReceiver::answering(StatusCode::UNPROCESSABLE_ENTITY).await,
    );
    let (url, secrets) = (receiver.url("/in"), lab.write("secrets", SECRET));
    let configure = |rights: &str| {
        let config = format!(
            "access.anonymous = ['look', 'publish events:*', {rights}]\n[[endpoints]]\nname = 'pay'\nkind = 'webhook'\n\
             url = '{url}'\nsecret_file = {secrets:?}\npatterns = ['events/salaries:*']\nbody = 'payload'"
        );
        lab.write("bellwether.toml", &config)
    };
    let node = lab.node("a").config(&configure("'subscribe events:*'")).start().await;
    let mut client = node.client().await;
    client.publish("events", "salaries:bob", "91000 a year").await;
    eventually("the failure", async || {
        client.get("/v1/endpoints/pay").await.body.contains("a year")
    })
    .await;
    for (rights, is_shown) in [
        ("'subscribe alerts:*'", false),
        ("'subscribe events:salaries:*', 'administer_endpoints'", true),
        ("'subscribe events:orders:*', 'administer_endpoints'", false),
    ] {
        configure(rights);
        node.send_sighup();
        for path in ["/v1/endpoints", "/v1/endpoints/pay"] {
            eventually(rights, async || {
                let body = client.get(path).await.body;
                body.contains("status 422") && body.contains("a year") == is_shown
            })
            .await;
        }
        assert!(is_shown || !client.get("/v1/problems").await.body.contains("a year"));
    }
}
