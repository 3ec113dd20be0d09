//! Publishers that repeat a message at a node which has started since their first attempt.

use bellwether::PublishError;
use bellwether::publishing::{Attempt, Searched};

use super::*;

/// Publishes a sale with an idempotency key, as the listeners do.
async fn sell_once(node: &Node, first_sent: Option<Instant>) -> &'static str {
    let (draft, key) = (sale(1), Some("sale-1"));
    let first_sent = first_sent.map(|at| at.elapsed());
    let attempt = Attempt { key, first_sent };
    match node.internals().search_elsewhere(AUDIT, &draft, attempt, false).await {
        Ok(Searched::New(_under_way)) => {
            node.publish_once(AUDIT, &draft, attempt).unwrap();
            "published"
        }
        Err(PublishError::UnknownOutcome) => "unknown",
        other => panic!("{other:?}"),
    }
}

/// Restarts the first and the third host, so that neither has seen the shop go, or remembers its question.
async fn restart_the_others(hosts: &mut Hosted) {
    for host in [1, 3] {
        hosts.restart(host, false).await;
        let joined = hosts.node(host).internals().mesh().unwrap().joined();
        timeout(WITHIN, joined).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_repetition_is_refused_while_a_host_is_away_that_may_have_the_message() {
    for crashes in [true, false] {
        let mut hosts = Hosted::linked(&["", "", ""]).await;
        let first_sent = Instant::now();
        assert_eq!(sell_once(hosts.node(SHOP), None).await, "published");
        hosts.end(SHOP, crashes).await;
        restart_the_others(&mut hosts).await;
        let outcome = sell_once(hosts.node(3), Some(first_sent)).await;
        assert_eq!(outcome, "unknown", "crashes: {crashes}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_host_that_was_gone_long_before_does_not_hold_up_a_repetition() {
    for crashes in [true, false] {
        let mut hosts = Hosted::linked(&["", "", ""]).await;
        hosts.end(SHOP, crashes).await;
        sleep(FORGOTTEN_AFTER).await;
        let first_sent = Instant::now();
        restart_the_others(&mut hosts).await;
        let outcome = sell_once(hosts.node(3), Some(first_sent)).await;
        assert_eq!(outcome, "published", "crashes: {crashes}");
    }
}
