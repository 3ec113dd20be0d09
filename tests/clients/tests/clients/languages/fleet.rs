//! The programs that report, and follow the mesh.

use std::cell::RefCell;

use bellwether_tests::deadline::patiently;
use bellwether_tests::{Lab, wait_until_linked};

use super::{code, start};

const SECTION: &str = "Report, and follow the mesh";

thread_local! {
    /// The output of the program in Rust.
    static PRINTED: RefCell<String> = const { RefCell::new(String::new()) };
}

mod in_rust {
    macro_rules! println {
        ($($parts:tt)*) => { super::PRINTED.with_borrow_mut(|printed| *printed += &(format!($($parts)*) + "\n")) };
    }

    include!("../../../programs/fleet.rs");

    pub(super) async fn run(node: String) {
        fleet(&node).await.expect("it does not fail");
    }
}

/// The programs' node is killed. Meanwhile another node publishes an alert, and more log entries than it retains.
#[tokio::test]
async fn the_program_in_go_and_the_others_read_each_other_resume_and_tell_of_gaps() {
    assert_eq!(code(("rust", SECTION)), include_str!("../../../programs/fleet.rs"));
    let lab = Lab::default();
    let a = lab.node("a").with_nats().with_integration().start().await;
    let b = lab.node("b").with_nats().seed(a.mesh());
    let mut nodes = [a, b.variable("BELLWETHER_LOGGING_BACKLOG_MESSAGES", "16").start().await];
    wait_until_linked(&nodes).await;
    let mut programs = Vec::new();
    for language in ["go", "python", "javascript"] {
        programs.extend(start(&lab, &nodes, (language, SECTION)).await);
    }
    // Last: compiling the program in Go can take longer than a node retains a log entry.
    tokio::spawn(in_rust::run(nodes[0].url()));
    let reporters = programs.len() + 1;
    let mut all_print = async |text: &str, count: usize| {
        for program in &mut programs {
            program.until(text, count).await;
        }
        let in_rust = || PRINTED.with_borrow(|printed| printed.lines().filter(|line| line.contains(text)).count());
        patiently(text, async || in_rust() >= count).await;
    };
    all_print("the shop is open", reporters).await;
    all_print("the bank is slow", reporters).await;
    // In the health reports, and in the log entries.
    all_print("shop", 2 * reporters).await;
    let mut other = nodes[1].client().await;
    for instance in ["alerts", "logging"] {
        other.publish(instance, "t", "before the crash").await;
    }
    all_print("before the crash", 2).await;

    nodes[0].kill().await;
    other.publish("alerts", "t", "during the outage").await;
    for number in 1..=100 {
        other.publish("logging", "t", format!("line {number}")).await;
    }
    let _a = lab.restart(&nodes[0], &nodes[1]).await;
    all_print("during the outage", 1).await;
    all_print("line 100", 1).await;
    all_print("tail_unknown", 1).await;
    let outputs = programs.iter().map(|program| program.printed.concat());
    for printed in outputs.chain([PRINTED.take()]) {
        assert_eq!(printed.matches("before the crash").count(), 2, "{printed}");
        let is_gap = |line: &str| line.starts_with("missed") && line.contains("backlog_overrun");
        assert!(printed.lines().any(is_gap), "{printed}");
    }
}
