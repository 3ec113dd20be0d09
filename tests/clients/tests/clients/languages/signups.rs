//! The programs that publish and subscribe.

use bellwether_tests::json::AssertHas;
use bellwether_tests::{Lab, wait_until_linked};
use serde_json::json;

use super::{Running, start};

const SECTION: &str = "Publish and subscribe";

/// The programs' node is stopped, and later killed. Each time, another node publishes meanwhile.
#[tokio::test]
async fn the_program_in_go_and_the_others_survive_odd_messages_resume_and_tell_of_gaps() {
    let lab = Lab::default();
    let a = lab.node("a").with_nats().start().await;
    let b = lab.node("b").with_nats().seed(a.mesh());
    let mut nodes = [a, b.variable("BELLWETHER_EVENTS_BACKLOG_MESSAGES", "16").start().await];
    wait_until_linked(&nodes).await;
    let mut signups = nodes[1].client().await.open("pattern=events/signups:*").await;
    let mut programs = Vec::new();
    for language in ["go", "python", "javascript", "rust"] {
        let Some(mut program) = start(&lab, &nodes, (language, SECTION)).await else {
            continue;
        };
        program.until("ann", 1).await;
        programs.push(program);
        let mut item = signups.next_json().await;
        while item["id"].is_null() {
            item = signups.next_json().await;
        }
        item.assert_has(json!({"event": "signed_up", "payload": {"user": "ann"}}));
    }

    let mut other = nodes[1].client().await;
    let path = "/v1/publish/events/signups:odd";
    for odd in [r#""\ud83d""#, "\"a\u{2028}b\"", "null", "1e999", &"9".repeat(100_000)] {
        assert_eq!(other.post(path, "application/json", odd.to_owned()).await.status, 200);
    }
    assert_eq!(other.post(path, "image/png", vec![0xff, 0]).await.status, 200);
    other.publish("events", "signups:new", "before the stop").await;
    all_print(&mut programs, "before the stop").await;

    nodes[0].terminate().await;
    other.publish("events", "signups:new", "during the stop").await;
    nodes[0] = lab.restart(&nodes[0], &nodes[1]).await;
    all_print(&mut programs, "during the stop").await;
    nodes[0]
        .client()
        .await
        .publish("events", "signups:new", "before the crash")
        .await;
    all_print(&mut programs, "before the crash").await;

    nodes[0].kill().await;
    for number in 1..=100 {
        other.publish("events", "signups:new", format!("user {number}")).await;
    }
    nodes[0] = lab.restart(&nodes[0], &nodes[1]).await;
    all_print(&mut programs, "user 100").await;
    all_print(&mut programs, "backlog_overrun").await;
    for program in &programs {
        let printed = program.printed.concat();
        for once in ["before the stop", "during the stop", "before the crash"] {
            assert_eq!(printed.matches(once).count(), 1, "{printed}");
        }
    }
    let mut in_rust = programs.pop().unwrap();
    in_rust.until("tail_unknown: true", 1).await;
    all_print(&mut programs, r#""tail_unknown":true"#).await;
}

async fn all_print(programs: &mut [Running], text: &str) {
    for program in programs {
        program.until(text, 1).await;
    }
}
