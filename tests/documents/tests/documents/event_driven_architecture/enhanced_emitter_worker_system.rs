//! Lines and banners of the classic theme, as `bellwether sub` prints them for received messages. There are no colours,
//! since the output is not a terminal; the unit tests of the theme cover those.

use bellwether::catalogue::Message;
use bellwether::catalogue::families::raw::{HealthSummary, SubscriptionHealth};
use bellwether::emitters::{EmitterPool, EmitterSettings, StoreSubscription};
use bellwether::{Instance, Node};
use bellwether_tests::deadline::soon;
use bellwether_tests::program::{Finished, bellwether, spawn};
use bellwether_tests::{Lab, Process};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Child;

use crate::lab::topic;

/// A node running as a process, on which `bellwether sub` subscribes, and an embedded node that publishes.
struct Terminal {
    _lab: Lab,
    process: Process,
    node: Node,
}

impl Terminal {
    async fn new() -> Self {
        let lab = Lab::default();
        let process = lab
            .node("b")
            .variable("BELLWETHER_INTEGRATION_ENABLED", "false")
            .start()
            .await;
        let node = lab
            .builder("a")
            .seed(process.mesh().to_string())
            .integration(|integration| integration.report_members = false)
            .start()
            .await
            .unwrap();
        crate::lab::until("both nodes are linked", || {
            node.members()
                .iter()
                .filter(|member| member.inbound && member.outbound)
                .count()
                == 2
        })
        .await;
        Self {
            _lab: lab,
            process,
            node,
        }
    }

    /// Starts `bellwether sub` for `count` messages, and waits until the subscription is live.
    async fn start_subscriber(&self, wanted: &[&str], count: usize) -> Child {
        let mut command = bellwether();
        command.args(["--node", &self.process.url(), "sub"]).args(wanted);
        command.args(["--theme", "classic", "--format", "text", "--count", &count.to_string()]);
        let mut shown = spawn(&mut command);
        let mut errors = BufReader::new(shown.stderr.take().unwrap()).lines();
        let line = soon("the subscription is live", errors.next_line()).await.unwrap();
        assert_eq!(line.as_deref(), Some("subscribed, live on 2 of 2 nodes"));
        shown
    }

    fn publish<M: Message>(&self, message: &M, on: &str) {
        self.node.publish_typed(message, Some(topic(on))).unwrap();
    }
}

/// Returns the printed lines without the component that they begin with.
async fn lines(shown: Child) -> Vec<String> {
    let finished = Finished::from_child(shown).await;
    assert_eq!(finished.code, Some(0), "{finished:?}");
    let text = |line: &str| line.split_once(" [EMITTER] ").map_or(line, |(_, text)| text).to_owned();
    finished.stdout.lines().map(text).collect()
}

fn subscription_event(event_type: &str, metadata: Value) -> SubscriptionHealth {
    SubscriptionHealth::new("my_store", "subscription_name", event_type).metadata(metadata)
}

#[tokio::test]
async fn health_event_monitoring() {
    let terminal = Terminal::new().await;
    let wanted = ["health", "store_health:my_store", "health", "health_summary:my_store"];
    let shown = terminal.start_subscriber(&wanted, 3).await;
    let success = subscription_event("registration_success", json!({"attempts": 1}));
    terminal.publish(&success, "store_health:my_store");
    let failed = subscription_event("registration_failed", json!({"error": "timeout"}));
    terminal.publish(&failed, "store_health:my_store");
    let summary = HealthSummary::new("my_store", 7_u64).healthy(5_u64).failed(2_u64);
    terminal.publish(&summary, "health_summary:my_store");
    assert_eq!(
        lines(shown).await,
        [
            "🩺 SUBSCRIBED to health events for store: my_store",
            "📡 HEALTH EVENT: subscription_name -> registration_success (attempts=1)",
            "🏥 HEALTH IMPACT: subscription_name is HEALTHY (registration_success)",
            "📡 HEALTH EVENT: subscription_name -> registration_failed (error=timeout)",
            "🏥 HEALTH IMPACT: subscription_name is UNHEALTHY (registration_failed)",
            "📈 HEALTH SUMMARY: Store my_store - 5/7 healthy subscriptions",
        ]
    );
}

/// The banners of a running emitter pool.
#[tokio::test]
async fn lifecycle_events_of_a_running_emitter() {
    let terminal = Terminal::new().await;
    terminal.node.integration().enable();
    let shown = terminal
        .start_subscriber(&["lifecycle", "process_lifecycle:*"], 4)
        .await;
    let settings = EmitterSettings::new("my_store", StoreSubscription::ByStream, "stream_name", "$stream_name");
    let emitter = EmitterPool::start(&terminal.node, settings).unwrap();
    crate::lab::until("its worker has reported its start", || {
        terminal.node.counters(Instance::Lifecycle).published.value() == 2
    })
    .await;
    emitter.stop("shutdown").await;
    let shown = lines(shown).await;
    let titles: Vec<&String> = shown.iter().filter(|line| line.contains("EMITTER ")).collect();
    let expected = [
        "🚀 EMITTER POOL STARTUP 🚀",
        "★ EMITTER WORKER ACTIVATION ★",
        "💀 EMITTER WORKER TERMINATION 💀",
        "🚨 EMITTER POOL SHUTDOWN 🚨",
    ];
    assert_eq!(titles.len(), expected.len(), "{shown:#?}");
    assert!(
        titles.iter().zip(expected).all(|(line, title)| line.contains(title)),
        "{shown:#?}"
    );
    for field in ["my_store:$stream_name", "my_store", "shutdown", "$stream_name"] {
        assert!(shown.iter().any(|line| line.contains(field)), "{field}: {shown:#?}");
    }
}
