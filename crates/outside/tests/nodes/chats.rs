//! The services that get text over HTTP, as receivers that enforce the limits in their documentation. The clock is paused.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bellwether::alerts::{NewSilence, Selector};
use bellwether::catalogue::families::metrics::PerformanceMetric;
use bellwether::metrics::{Threshold, ThresholdKind, ThresholdRule, ThresholdScope};
use bellwether::{Draft, Instance, Node, Topic};
use bellwether_outside::{Endpoints, Settings};
use bellwether_tests::Lab;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::network::*;

/// The secret in each path.
const TOKEN: &str = "private0123456789";
const MARKUP: &str = "@everyone @ann <@1> <!here> **b** [x](http://y) {{DATE(0)}} <at>Ann</at>\n🔴 forged";

struct Service {
    /// Also the name of the endpoint, and of its host.
    kind: &'static str,
    path: &'static str,
    /// Messages, and the seconds in which no more are accepted.
    rate: (usize, u64),
    /// What a person reads. `None` if the request is too large, or lets the service interpret the text.
    read: fn(&Received) -> Option<String>,
    /// The parts of [`MARKUP`] that the service interprets all the same.
    active: &'static [&'static str],
    /// Asks for a pause of 30 s.
    busy: fn() -> Behaviour,
}

static SERVICES: [Service; 5] = [
    Service {
        kind: "slack",
        path: "/private0123456789",
        rate: (1, 1),
        read: |request| field(request, "text", 16_383).filter(|_| request.json()["mrkdwn"] == false),
        active: &["@everyone", "@ann", "<", "]("],
        busy: retry_after,
    },
    Service {
        kind: "ntfy",
        path: "/private0123456789",
        // Once the first 60 are used up.
        rate: (2, 10),
        read: |request| {
            let title = request.headers["x-title"]
                .strip_prefix("=?UTF-8?B?")?
                .strip_suffix("?=")?;
            let text = [&STANDARD.decode(title).ok()?[..], b"\n", &request.body].concat();
            String::from_utf8(text).ok().filter(|_| request.body.len() < 4096)
        },
        active: &[],
        busy: retry_after,
    },
    Service {
        kind: "telegram",
        path: "/bot12:private0123456789/sendMessage",
        rate: (2, 6),
        read: |request| {
            field(request, "text", 4096)
                .filter(|_| request.json()["chat_id"] == "-100" && request.json()["parse_mode"].is_null())
        },
        active: &["@everyone", "@ann"],
        busy: || {
            Behaviour::Judge(|_, _| {
                (
                    429,
                    r#"{"ok":false,"error_code":429,"parameters":{"retry_after":30}}"#.into(),
                )
            })
        },
    },
    Service {
        kind: "discord",
        path: "/private0123456789?wait=true",
        rate: (2, 4),
        read: |request| {
            field(request, "content", 2000).filter(|_| request.json()["allowed_mentions"] == json!({"parse": []}))
        },
        active: &["@everyone", " <", "**", " ["],
        busy: || Behaviour::Judge(|_, _| (429, r#"{"retry_after":30.25,"global":false}"#.into())),
    },
    Service {
        kind: "teams",
        path: "/private0123456789",
        rate: (2, 24),
        read: |request| {
            let body = request.json();
            let blocks = body["attachments"][0]["content"]["body"].as_array()?.iter();
            let lines: Option<Vec<_>> = blocks.map(|block| block["inlines"][0]["text"].as_str()).collect();
            (request.body.len() <= 28_000 && body["type"] == "message").then_some(lines?.join("\n"))
        },
        active: &["{{", "<at>"],
        busy: retry_after,
    },
];

fn field(request: &Received, name: &str, most: usize) -> Option<String> {
    let text = request.json()[name].as_str()?.to_owned();
    (1..=most).contains(&text.encode_utf16().count()).then_some(text)
}

fn retry_after() -> Behaviour {
    Behaviour::Answer(429, vec![("retry-after", "30")])
}

fn enforce(request: &Received, earlier: &[Received]) -> (u16, String) {
    let service = SERVICES
        .iter()
        .find(|service| service.kind == request.headers["host"])
        .unwrap();
    let recent = earlier
        .iter()
        .filter(|one| one.status == 200 && one.at.elapsed().as_secs() < service.rate.1);
    let status = match (service.read)(request) {
        _ if request.path != service.path => 404,
        _ if recent.count() >= service.rate.0 => 429,
        Some(_) => 200,
        None => 400,
    };
    (status, "{}".to_owned())
}

/// A node with all services.
struct Stage {
    node: Node,
    endpoints: Endpoints,
    network: TestNetwork,
    _lab: Lab,
}

impl Stage {
    async fn start() -> Self {
        let (lab, network) = (Lab::default(), TestNetwork::default());
        let mut config = lab.config("a");
        let reports = &mut config.integration;
        (reports.enabled, reports.report_health, reports.report_metrics) = (true, false, false);
        config.endpoint_networks = vec!["10.0.0.0/16".to_owned()];
        let settings = Settings::read(&config).unwrap();
        let node = Node::start(config).await.unwrap();
        let endpoints = Endpoints::start_on(&node, settings, Arc::new(network.clone()));
        let stage = Self {
            node,
            endpoints,
            network,
            _lab: lab,
        };
        for (index, &Service { kind, .. }) in SERVICES.iter().enumerate() {
            stage.network.add(kind, &format!("10.0.{index}.1:80"));
            let fields = match kind {
                "telegram" => {
                    json!({"kind": kind, "url": "http://telegram", "to": -100, "secrets": [format!("12:{TOKEN}")]})
                }
                _ => json!({"kind": kind, "url": format!("http://{kind}/{TOKEN}")}),
            };
            stage.set(kind, &fields).await;
        }
        stage.behave(|_| Behaviour::Judge(enforce));
        sleep(Duration::from_secs(1)).await;
        stage
    }

    async fn set(&self, name: &str, fields: &Value) {
        let fields = fields.as_object().unwrap().clone();
        self.endpoints.set(&name.parse().unwrap(), fields, "ann").await.unwrap();
    }

    fn behave(&self, behaviour: impl Fn(&Service) -> Behaviour) {
        SERVICES
            .iter()
            .for_each(|service| self.network.behave(service.kind, behaviour(service)));
    }

    fn fail(&self, service: &str, host: &str, severity: &str, title: &str) {
        let context = json!({"service": service, "output": "\"é<*".repeat(150)});
        let program = self.node.integration().about_node(host);
        program
            .broadcast_alert("service_health_failure", severity, title, context)
            .unwrap();
    }

    /// The texts that a service has accepted, and the number of its refusals.
    fn told(&self, service: &Service) -> (Vec<String>, usize) {
        let requests = self.network.received(service.kind).into_iter();
        let (accepted, refused): (Vec<_>, Vec<_>) = requests.partition(|request| request.status == 200);
        (accepted.iter().filter_map(service.read).collect(), refused.len())
    }
}

#[tokio::test(start_paused = true)]
async fn each_service_is_told_each_state_of_what_is_routed_to_it_and_not_silenced() {
    let (stage, step) = (Stage::start().await, Duration::from_secs(30));
    let alerts = stage.node.alerts();
    for service in &SERVICES {
        stage.set(service.kind, &json!({"services": ["db"]})).await;
    }
    let silence = NewSilence::new(Selector::default().host("quiet"), Duration::from_hours(1), "new disk");
    alerts.silences().add(silence, "ann").await.unwrap();
    for (service, host, severity) in [
        ("shop", "h0", "error"),
        ("db", "quiet", "error"),
        ("db", "h1", "error"),
        ("db", "h2", "error"),
    ] {
        sleep(step).await;
        stage.fail(service, host, severity, &format!("{host} {MARKUP}"));
    }
    sleep(step).await;
    let id = alerts.one("service_health_failure:db").unwrap().alert_id;
    for resolution in [None, Some("repaired")] {
        alerts.acknowledge(&id, "ann", None, resolution).unwrap();
        sleep(step).await;
    }
    for service in &SERVICES {
        let (texts, refused) = stage.told(service);
        assert_eq!((texts.len(), refused), (4, 0), "{}: {texts:?}", service.kind);
        for (text, state) in texts
            .iter()
            .zip(["ERROR: h1", "UPDATE: h1", "ACKNOWLEDGED: h1", "OVER (was: h1"])
        {
            let is_active = service.active.iter().any(|markup| text.contains(markup));
            assert!(
                text.contains(state) && text.contains(" 🔴 forged") && !is_active,
                "{}: {text}",
                service.kind
            );
        }
        let told = stage.endpoints.notifications(&id).into_iter();
        assert_eq!(told.filter(|one| one.recipient == service.kind).count(), 5);
    }
}

#[tokio::test(start_paused = true)]
async fn a_quoted_line_stays_text_and_each_page_of_a_full_message_has_one() {
    let stage = Stage::start().await;
    for service in &SERVICES {
        stage.set(service.kind, &json!({"quote_logs": true})).await;
    }
    sleep(Duration::from_secs(5)).await;
    for number in 0..20 {
        let (name, text) = (format!("s{number}"), MARKUP.replace('\n', "\r").repeat(50));
        let record = Draft::new(Topic::new(&format!("logs:{name}:error")).unwrap(), "log");
        let record = record.text(format!("no{number}. {text}"));
        stage.node.publish(Instance::Logging, &record).unwrap();
        let context = json!({"service": name, "status": "unhealthy", "output": "x".repeat(500)});
        let program = stage.node.integration();
        program
            .broadcast_alert("service_health_failure", "error", "it fails", context)
            .unwrap();
    }
    sleep(Duration::from_secs(45)).await;
    for service in &SERVICES {
        let (texts, refused) = stage.told(service);
        let text = texts.join("\n");
        let quoted = Vec::from_iter(text.lines().filter(|line| line.starts_with("Log at ")));
        let remedies = text.matches("\nTo do: ").count();
        assert_eq!((quoted.len(), remedies, refused), (20, 20, 0), "{text}");
        let is_text = |line: &&str| !line.contains('\r') && !service.active.iter().any(|markup| line.contains(markup));
        assert!(quoted.iter().all(is_text), "{}: {text}", service.kind);
    }
}

#[tokio::test(start_paused = true)]
async fn a_repeated_page_gives_the_time_of_a_value_whose_series_has_gone_silent() {
    let stage = Stage::start().await;
    let mut rule = ThresholdRule::new("full", "used", ThresholdKind::Max);
    rule.critical = Some(90.0);
    let scope = ThresholdScope::Node;
    let threshold = Threshold { rule, scope };
    stage.node.internals().metric_table().set(threshold).unwrap();
    let metric = PerformanceMetric::new("used", 97_u32, "percent");
    stage.node.publish_typed(&metric, None).unwrap();
    sleep(Duration::from_mins(20)).await;
    let texts = stage.told(&SERVICES[0]).0;
    assert_eq!(texts.len(), 2, "{texts:?}");
    assert!(
        texts[0].contains("is 97, above") && texts[1].contains("is 97 as of 20"),
        "{texts:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_problem_that_gets_worse_is_not_called_over() {
    let stage = Stage::start().await;
    for severity in ["error", "critical"] {
        stage.fail("db", "h", severity, "db fails");
        sleep(Duration::from_secs(30)).await;
    }
    for service in &SERVICES {
        let text = stage.told(service).0.concat();
        assert!(
            text.contains("CRITICAL") && text.contains("REPLACED") && !text.contains("OVER"),
            "{text}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn fifty_long_pages_arrive_within_45_seconds_and_all_limits_the_most_severe_first() {
    let stage = Stage::start().await;
    stage.fail("first", "h", "error", "uses up the rate");
    sleep(Duration::from_secs(1)).await;
    for number in 0..50 {
        let title = format!("no{number}. {}", MARKUP.repeat(5));
        stage.fail(&format!("s{number}"), "h", ["error", "critical"][number % 2], &title);
    }
    sleep(Duration::from_secs(45)).await;
    for service in &SERVICES {
        let (texts, refused) = stage.told(service);
        let text = texts.concat();
        let arrived = (0..50).filter(|number| text.matches(&format!(": no{number}. ")).count() == 1);
        assert_eq!(
            (arrived.count(), text.matches("\nTo do: ").count(), refused),
            (50, 51, 0),
            "{}",
            service.kind
        );
        assert!(text.rfind("CRITICAL: no") < text.find("ERROR: no"), "{text}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_service_gets_the_pause_for_which_it_asks_and_then_one_message() {
    let stage = Stage::start().await;
    stage.behave(|service| (service.busy)());
    stage.fail("db", "h", "error", "early");
    sleep(Duration::from_secs(28)).await;
    stage.fail("shop", "h", "critical", "late");
    stage.behave(|_| Behaviour::Judge(enforce));
    sleep(Duration::from_secs(6)).await;
    for service in &SERVICES {
        let (texts, refused) = stage.told(service);
        assert_eq!((texts.len(), refused), (1, 1), "{}", service.kind);
        assert!(texts[0].find("late").unwrap() < texts[0].find("early").unwrap());
    }
}

#[tokio::test(start_paused = true)]
async fn a_test_is_accepted_and_a_refusal_shows_no_token() {
    let stage = Stage::start().await;
    for service in &SERVICES {
        let tested = stage.endpoints.test(&service.kind.parse().unwrap()).await.unwrap();
        assert!(
            tested.ok && stage.told(service).0.len() == 2,
            "{}: {tested:?}",
            service.kind
        );
    }
    stage.behave(|_| Behaviour::Judge(|request, _| (404, format!("unknown {}", request.path.replace(':', "%3A")))));
    stage.fail("db", "h", "error", "db fails");
    sleep(Duration::from_secs(3)).await;
    for view in stage.endpoints.list().await {
        assert_eq!(view.kind, Some(view.name.as_str()));
        for shown in [json!(stage.endpoints.test(&view.name).await.unwrap()), json!(view)].map(|one| one.to_string()) {
            assert!(shown.contains("unknown") && !shown.contains("private"), "{shown}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn pages_and_tests_follow_a_group_of_telegram_to_its_new_id() {
    let stage = Stage::start().await;
    let upgraded = Behaviour::Judge(|request, _| match request.json()["chat_id"] == "-1004000000002" {
        true => (200, r#"{"ok":true}"#.into()),
        false => (
            400,
            r#"{"ok":false,"parameters":{"migrate_to_chat_id":-1004000000002}}"#.into(),
        ),
    });
    stage.network.behave("telegram", upgraded);
    for service in ["db", "shop"] {
        stage.fail(service, "h", "error", "it fails");
        sleep(Duration::from_secs(5)).await;
    }
    let statuses = stage.network.received("telegram").into_iter().map(|one| one.status);
    assert_eq!(Vec::from_iter(statuses), [400, 200, 200]);
    assert!(stage.endpoints.test(&"telegram".parse().unwrap()).await.unwrap().ok);
}

#[tokio::test(start_paused = true)]
async fn mail_goes_only_to_an_allowed_address_and_does_not_wait_for_ever() {
    let stage = Stage::start().await;
    // A server for HTTP never greets.
    for (address, words) in [
        ("10.0.9.1:587", "no answer within 120 s"),
        ("10.1.0.1:587", "not in the `endpoint_networks`"),
    ] {
        stage.network.add("mail", address);
        stage
            .set(
                "mail",
                &json!({"kind": "email", "url": "smtp://mail", "from": "a@b.test", "to": "c@b.test"}),
            )
            .await;
        let tested = stage.endpoints.test(&"mail".parse().unwrap()).await.unwrap();
        assert!(tested.answer.contains(words), "{tested:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_unanswered_page_rings_again_at_each_escalation() {
    let stage = Stage::start().await;
    stage.fail("db", "h", "error", "db fails");
    stage.fail("shop", "h", "error", "shop fails");
    sleep(Duration::from_mins(20)).await;
    let alerts = stage.node.alerts();
    alerts
        .acknowledge("service_health_failure:shop", "ann", None, None)
        .unwrap();
    sleep(Duration::from_mins(40)).await;
    for service in &SERVICES {
        let text = stage.told(service).0.concat();
        let counts = ["ERROR: db", "ERROR: shop", "Nobody has acknowledged"].map(|words| text.matches(words).count());
        assert_eq!(counts, [3, 2, 3], "{}: {text}", service.kind);
    }
}

#[tokio::test(start_paused = true)]
async fn a_problem_is_called_over_only_when_it_has_no_alert_and_its_figure_alone_sends_nothing() {
    let stage = Stage::start().await;
    stage.set("slack", &json!({"severity": "warning"})).await;
    let mut rule = ThresholdRule::new("full", "used", ThresholdKind::Max);
    (rule.warning, rule.critical) = (Some(75.0), Some(90.0));
    let scope = ThresholdScope::Node;
    stage
        .node
        .internals()
        .metric_table()
        .set(Threshold { rule, scope })
        .unwrap();
    for percent in [80_u32, 91, 100, 80, 10] {
        for _ in 0..6 {
            let metric = PerformanceMetric::new("used", percent, "percent");
            stage.node.publish_typed(&metric, None).unwrap();
            sleep(Duration::from_secs(20)).await;
        }
        for alert in stage.node.alerts().open() {
            assert!(alert.title.contains(&format!("is {percent},")), "{alert:?}");
            assert_eq!(
                (alert.context["value"].as_f64(), alert.count),
                (Some(percent.into()), 1)
            );
        }
    }
    let states = |service| {
        let text = stage.told(service).0.join("\n");
        let firsts = text.lines().filter(|line| line.starts_with(['🟡', '🔴', '🟠', '🟢']));
        Vec::from_iter(firsts.map(|line| line.split([' ', ':']).nth(1).unwrap().to_owned())).join(" ")
    };
    assert_eq!(states(&SERVICES[0]), "WARNING CRITICAL REPLACED WARNING REPLACED OVER");
    assert_eq!(states(&SERVICES[1]), "CRITICAL CHANGED");
}
