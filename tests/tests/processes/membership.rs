//! A killed node is noticed, and is back after its restart. How soon is checked on a simulated clock, in
//! `tests/full-stack/tests/fleet.rs`.

use bellwether_tests::deadline::eventually;
use bellwether_tests::{Lab, wait_until_linked};

#[tokio::test]
async fn a_killed_node_is_noticed_and_returns_with_a_higher_epoch() {
    let lab = Lab::default();
    let [a, mut b, c] = lab.three().await;
    let before = b.epoch().await;

    b.kill().await;
    for node in [&a, &c] {
        let what = format!("{} notices that b is dead", node.name());
        let is_down = async || node.member("b").await.is_some_and(|member| member.state == "down");
        eventually(&what, is_down).await;
    }
    assert_eq!(a.member("b").await.unwrap().epoch, before);

    let b = lab.restart(&b, &a).await;
    wait_until_linked(&[&a, &b, &c]).await;
    assert!(a.member("b").await.unwrap().epoch > before);
}
