//! Scenes in which the programs that use a mesh fail.

use std::time::Duration;

use bellwether_problems::Kind;
use bellwether_tests::WebhookReceiver;
use bellwether_tests::program::{Finished, bellwether};
use hyper::StatusCode;
use serde_json::json;
use tokio::net::TcpListener;
use tokio::time::sleep;

use super::clients::Clients;
use super::driver::{Alert, check};
use super::faulty_host::FaultyHost;
use super::stage::Stage;
use crate::processes::checks::{Site, mock_systemctl};

pub(super) async fn fail(mut stage: Stage) {
    const SUBSCRIBE: &str = "pattern=events/orders&store=main&session=mailer";
    const HEALTH: &str = "POST /v1/subscription_health/main/billing";
    let depth = |value: u32| {
        let metric = json!({"metric_name": "depth", "value": value, "unit": "jobs", "component": "queue"});
        format!("say metrics PerformanceMetric {metric}")
    };
    let database = stage.lab.free_address();
    let threshold = "thresholds = [{id = 'deep', metric_name = 'depth', kind = 'max', critical = 10}]";
    stage.configure(
        "a",
        &format!("{threshold}\nchecks.db = {{tcp = '{database}', interval_ms = 1000}}"),
    );
    stage.join("w a").await;
    stage.run("a", &depth(50)).await;
    let mut client = stage.node("a").client().await;
    assert!(
        client
            .call(&format!("{HEALTH}/proxy_crashed"))
            .await
            .status
            .is_success()
    );
    client.open(SUBSCRIBE).await.next().await;
    let caller = Clients::of(stage.node("a").http())
        .repeat("POST /v1/circuit_breakers/rates/permit")
        .repeat("POST /v1/circuit_breakers/rates/failure");

    let keys = "service_health_failure:db metric_critical:a:deep:queue circuit_breaker_open:a:rates
        subscription_failed:main:billing subscriber_absent:main:mailer";
    let mut running = None;
    check(&mut stage, keys, async |stage| {
        drop(caller);
        stage.run("a", &depth(1)).await;
        stage.run("a", "breaker reset rates").await;
        let mut client = stage.node("a").client().await;
        assert!(
            client
                .call(&format!("{HEALTH}/proxy_started"))
                .await
                .status
                .is_success()
        );
        running = Some((client.open(SUBSCRIBE).await, TcpListener::bind(database).await.unwrap()));
    })
    .await;
}

pub(super) async fn one_reports_too_much(mut stage: Stage) {
    stage.join("w a").await;
    stage
        .run("w", "thresholds set deep --mesh --metric depth --max --warning 10")
        .await;
    let report = json!({"component": "shop", "metrics": {"depth": 50, "queue": "mail", "trace": "x".repeat(600)}});
    let shop = Clients::of(stage.node("a").http()).repeat(&format!("POST /v1/broadcast/metrics {report}"));
    check(&mut stage, "metric_warning:a:deep:shop series_limit:a", async |stage| {
        drop(shop);
        stage
            .run(
                "a",
                r#"broadcast metrics {"component":"shop","metrics":{"depth":1,"queue":"mail"}}"#,
            )
            .await;
    })
    .await;
}

pub(super) async fn work_badly(mut stage: Stage) {
    let health = |status| format!(r#"broadcast health_update {{"component":"db","status":"{status}"}}"#);
    let deliver = async |stage: &Stage, outcome: &str| {
        let request = format!("POST /v1/subscription_health/main/billing/event_delivery_{outcome}");
        assert!(stage.node("a").client().await.call(&request).await.status.is_success());
    };
    let _receiver = send_to_receiver(&mut stage, StatusCode::OK).await;
    let commands = r#"endpoints pause shop
        pub audit orders held
        broadcast alert {"alert_type":"payout_failure","severity":"error","message":"refused"}"#;
    stage.run("a", commands).await;
    stage.run("a", &health("degraded")).await;
    deliver(&stage, "failed").await;
    let keys = "service_degraded:db subscription_degraded:main:billing endpoint_held:shop payout_failure:a";
    check(&mut stage, keys, async |stage| {
        let commands = r#"endpoints enable shop
            broadcast alert {"alert_type":"payout_recovered","severity":"info","message":"paid"}"#;
        stage.run("a", commands).await;
        stage.run("a", &health("healthy")).await;
        deliver(stage, "success").await;
    })
    .await;
}

pub(super) async fn one_would_page_nobody(mut stage: Stage) {
    let receiver = WebhookReceiver::start().await;
    let pager = |severity| {
        format!(
            "endpoints = [{{name = 'duty', kind = 'slack', url = '{}', severity = '{severity}'}}]",
            receiver.url("/")
        )
    };
    stage.configure("a", &pager("critical"));
    stage.join("w a").await;
    stage
        .run("a", r#"broadcast health_update {"component":"db","status":"healthy"}"#)
        .await;
    check(&mut stage, "services_unrouted:mesh", async |stage| {
        stage.configure("a", &pager("error"));
        stage.reload("a").await;
    })
    .await;
}

pub(super) async fn read_too_slowly(mut stage: Stage) {
    let settings = "instances.events.queue_messages = 2
        instances.logging = {queue_messages = 2, overflow = 'disconnect'}";
    stage.configure("a", settings);
    stage.join("w a").await;
    let clients = Clients::of(stage.node("a").http())
        .repeat("GET /v1/subscribe?pattern=events/orders")
        .repeat("GET /v1/subscribe?pattern=logging/lines")
        .publish_batches("events/orders", 20)
        .publish_batches("logging/lines", 20);
    let keys = "messages_dropped:a:events:slow_subscriber
        bus_consumer_lagging:a:events bus_consumer_disconnected:a:logging";
    check(&mut stage, keys, async |_| drop(clients)).await;
}

pub(super) async fn one_is_refused(mut stage: Stage) {
    stage.configure("a", "limits.connections = 1");
    stage.join("w a").await;
    let subscribe = "GET /v1/subscribe?pattern=events/orders";
    let clients = Clients::of(stage.node("a").http()).repeat(subscribe).repeat(subscribe);
    check(&mut stage, "clients_limited:a", async |_| drop(clients)).await;
}

pub(super) async fn one_floods(mut stage: Stage) {
    stage.configure("a", "alerting.volume_floor = 2");
    let mut host = FaultyHost::new(&stage.lab, 0).await;
    let library = host.library.clone();
    stage.host("a").command = Box::new(move |node| node.variable("LD_PRELOAD", &library));
    // Alone, since it would take its peers for silent while its clock is fast.
    stage.start("a").await;
    // The node learns the usual rate from its first four samples.
    sleep(Duration::from_secs(25)).await;
    let publisher = Clients::of(stage.node("a").http()).publish_batches("events/orders", 100);
    // A flood of less than five minutes is no problem. Each second has its messages, however fast the machine is.
    let mut client = stage.node("a").client().await;
    for _ in 0..330 {
        for _ in 0..10 {
            client.publish("events", "orders", "{}").await;
        }
        host.skip_second();
        // The node notices the time only when it wakes up.
        sleep(Duration::from_millis(10)).await;
    }
    stage.join("w").await;
    check(&mut stage, "bus_volume_high:a:events", async |_| drop(publisher)).await;
}

pub(super) async fn one_shows_an_old_certificate(mut stage: Stage) {
    let site = Site::start(&stage.lab, 1).await;
    stage.configure("a", &site.check);
    stage.join("w a").await;
    check(&mut stage, "site_certificate_expiring:a:shop", async |stage| {
        site.renew(&stage.lab, 89)
    })
    .await;
}

pub(super) async fn the_shipper_is_stopped(mut stage: Stage) {
    const UNIT: &str = "bellwether-journal.service";
    let path = mock_systemctl(&stage.lab);
    stage
        .lab
        .write(UNIT, "ActiveState=inactive\nUnitFileState=enabled\nJob=");
    // By this variable, a node knows that it is the packaged service. Its flag names another data directory.
    stage.host("a").command = Box::new(move |node| {
        node.variable("PATH", &path)
            .variable("STATE_DIRECTORY", "/var/lib/bellwether")
    });
    stage.join("w a").await;
    check(&mut stage, "journal_not_shipped:a", async |stage| {
        stage
            .lab
            .write(UNIT, "ActiveState=inactive\nUnitFileState=disabled\nJob=");
    })
    .await;
}

pub(super) async fn one_has_an_old_token(mut stage: Stage) {
    stage.configure("a", "access.anonymous = ['look']");
    stage.join("w a").await;
    let mut issue = bellwether();
    issue.args("token new --name web --look --expires 30d".split(' '));
    issue.env("SECRET_KEY_BASE", stage.lab.secret());
    let new = Finished::of(&mut issue).await.stdout;
    let twenty_days_ago = FaultyHost::new(&stage.lab, 20 * 86_400).await;
    let old = Finished::of(issue.env("LD_PRELOAD", &twenty_days_ago.library))
        .await
        .stdout;
    let node = stage.node("a").http();
    let using = |token: &str| {
        Clients::of(node).repeat_with(&format!("Authorization: Bearer {}", token.trim()), "GET /v1/members")
    };
    let mut client = using(&old);
    check(&mut stage, "token_expiring:web", async |stage| {
        client = using(&new);
        // Otherwise the old token counts as in use for another day.
        stage.restart("a").await;
    })
    .await;
}

pub(super) async fn leave_jobs_undone(mut stage: Stage) {
    let settings = "instances.logging = {backlog_bytes = '4MiB', retain_bytes = '16MiB'}
        instances.audit.retain_messages = 6000";
    stage.configure("a", settings);
    stage.join("w a").await;
    // The first step cannot be undone, and the second finds no worker.
    let commands = r#"groups set billing events orders
        pub events orders unsynced
        streams create shop audit shop:* --home a
        processes set checkout {"stream":"shop","start":"placed","steps":[{"name":"charge"},{"name":"ship","within":"1s"}]}
        streams append shop shop:1 --expect any --event placed {}
        work checkout-charge --count 1 --command cat
        groups set mail audit mails
        pub audit mails waiting"#;
    stage.run("a", commands).await;
    stage.kill("a").await;
    // The host has lost its power.
    std::fs::write(stage.data_dir("a").join("spools/unsynced"), "another boot").unwrap();
    stage.join("a").await;

    stage.run("a", "groups set index logging lines").await;
    let long_lines = format!("\"{}\"\n", "x".repeat(100_000)).repeat(200);
    for (instance, lines) in [("logging", long_lines), ("audit", "{}\n".repeat(5000))] {
        let lines = stage.lab.write("lines", &lines);
        stage
            .run("a", &format!("pub {instance} lines --lines {}", lines.display()))
            .await;
    }
    // A check that has met the spool half full has raised an alert that is about to be replaced.
    Alert::critical(stage.node("w"), "spool_filling:a:group:index").await;
    let epoch = stage.node("a").epoch().await;
    let keys = format!(
        "workers_absent:mail process_stuck:checkout work_lost:a:{epoch}:unsynced jobs_deleted:index
        jobs_at_risk:mail spool_filling:a:group:index"
    );
    check(&mut stage, &keys, async |stage| {
        stage.run("w", "groups delete index").await;
        stage.run("w", "work mail --count 1 --command cat").await;
        stage.run("w", "processes continue checkout skip --stuck").await;
    })
    .await;
}

pub(super) async fn give_up_a_job(stage: Stage) {
    give_up_a_job_of(stage, "events").await;
}

#[tokio::test]
async fn dead_letters_of_an_instance_on_disk_are_shown_until_they_are_sent_again() {
    give_up_a_job_of(Stage::new(vec![Kind::DeadLetters]), "audit").await;
}

async fn give_up_a_job_of(mut stage: Stage, instance: &str) {
    stage.join("w a").await;
    stage
        .run("a", &format!("groups set print {instance} letters --max-deliveries 1"))
        .await;
    stage.run("a", &format!("pub {instance} letters unreadable")).await;
    stage.run("a", "work print --count 1 --command false").await;
    check(&mut stage, "dead_letters:print", async |stage| {
        let dead = stage.node("w").ask("groups dead print").await;
        let id = dead[0]["id"].as_str().unwrap();
        stage.run("w", &format!("groups again print {id}")).await;
        stage.run("w", "work print --count 1 --command cat").await;
    })
    .await;
}

pub(super) async fn a_receiver_is_gone(mut stage: Stage) {
    let _gone = send_to_receiver(&mut stage, StatusCode::GONE).await;
    let working = WebhookReceiver::start().await;
    check(&mut stage, "endpoint_disabled:shop", async |stage| {
        configure_webhook(stage, &working);
        stage.reload("a").await;
        stage.run("a", "endpoints enable shop").await;
    })
    .await;
}

pub(super) async fn the_last_on_call_service_goes(mut stage: Stage) {
    let receiver = WebhookReceiver::start().await;
    let url = receiver.url("/");
    stage.configure(
        "a",
        &format!("endpoints = [{{name = 'duty', kind = 'slack', url = '{url}'}}]"),
    );
    stage.join("w a").await;
    stage.run_when_possible("w", "endpoints show duty").await;
    stage.configure("a", "");
    stage.reload("a").await;
    check(&mut stage, "endpoint_failing:duty", async |stage| {
        stage.run("w", "endpoints remove duty").await;
    })
    .await;
}

/// Starts a mesh in which the node a sends a message to a receiver that answers with this status.
async fn send_to_receiver(stage: &mut Stage, status: StatusCode) -> WebhookReceiver {
    let receiver = WebhookReceiver::answering(status).await;
    configure_webhook(stage, &receiver);
    stage.join("w a").await;
    stage.run_when_possible("a", "groups show webhook-shop-audit").await;
    stage.run("a", "pub audit orders {}").await;
    receiver
}

fn configure_webhook(stage: &mut Stage, receiver: &WebhookReceiver) {
    let secret = stage.lab.write("secret", "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw");
    let target = format!("url = '{}', secret_file = {secret:?}", receiver.url("/"));
    let webhook = format!("endpoints = [{{name = 'shop', kind = 'webhook', patterns = ['audit/orders'], {target}}}]");
    stage.configure("a", &webhook);
}
