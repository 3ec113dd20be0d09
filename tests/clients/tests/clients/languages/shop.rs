//! The programs that publish, see and bill orders.

use bellwether_tests::Lab;

use super::{code, start};
use crate::nats_nodes::start_three;

const SECTION: &str = "Orders without loss";

include!("../../../programs/shop.rs");

#[tokio::test]
async fn the_program_in_python_loses_nothing_over_a_killed_node() {
    check_failover("python").await;
}

#[tokio::test]
async fn the_program_in_javascript_loses_nothing_over_a_killed_node() {
    check_failover("javascript").await;
}

#[tokio::test]
async fn the_program_in_go_loses_nothing_over_a_killed_node() {
    check_failover("go").await;
}

/// Kills the program's first node, which is the home of its stream.
async fn check_failover(language: &str) {
    let lab = Lab::default();
    let mut nodes = start_three(&lab).await;
    let Some(mut program) = start(&lab, &nodes, (language, SECTION)).await else {
        return;
    };
    for order in 1..=8 {
        program.until(&format!("seen {order}\n"), 1).await;
        program.until(&format!("billed {order}\n"), 1).await;
        if order == 2 {
            nodes[0].kill().await;
        }
    }
}

#[tokio::test]
async fn the_program_in_go_and_the_others_share_their_orders_whichever_is_first() {
    assert_eq!(code(("rust", SECTION)), include_str!("../../../programs/shop.rs"));
    tokio::join!(
        check_sharing(["python", "rust", "go", "javascript"]),
        check_sharing(["rust", "javascript", "python", "go"])
    );
}

/// Runs one program after the other. All have to use the same work group, and to write and read orders of the same form.
async fn check_sharing(languages: [&str; 4]) {
    let lab = Lab::default();
    let nodes = start_three(&lab).await;
    let mut orders = nodes[0].client().await.open("pattern=events/orders:*").await;
    for language in languages {
        if language == "rust" {
            shop(&nodes[0].url()).await.expect("it sees and bills an order");
        } else if let Some(mut program) = start(&lab, &nodes, (language, SECTION)).await {
            program.until("seen 2\n", 1).await;
            program.until("billed 2\n", 1).await;
        }
    }
    let mut client = nodes[0].client().await;
    client.publish("events", "orders:end", "").await;
    let mut count = 0;
    while let order = orders.next_json().await
        && order["topic"] != "orders:end"
    {
        if order["id"].is_string() {
            assert!(
                order["event"] == "order_placed" && order["payload"]["number"].is_u64(),
                "{order}"
            );
            count += 1;
        }
    }
    assert!(count >= languages.len(), "{count}");
    let groups: Vec<serde_json::Value> = client.list("/v1/groups").await;
    assert_eq!(
        Vec::from_iter(groups.iter().map(|group| &group["group"])),
        ["ORDERS-billing", "ORDERS-report"]
    );
}
