//! Alerts about a problem that several nodes have.

use proptest::prelude::*;

use super::*;

const KEY: &str = "store_failure:orders";

/// Applies steps such as `0 fail a`, `1 recover a` and `2 ack zed`, each with its minute. `first` is the seq of the first.
fn apply_steps(book: &mut AlertBook, first: u64, steps: &str) {
    for (seq, step) in (first..).zip(steps.split(", ")) {
        let [minute, verb, name] = step.split(' ').collect::<Vec<_>>()[..] else {
            panic!("{step}")
        };
        let now = minutes(minute.parse().unwrap());
        let at = moment(now.as_millis() as i64, seq);
        match verb {
            "fail" => book.on_raised(failure(name, at), now),
            "recover" => drop(book.on_recovered(KEY, name, at, now)),
            "clear" => drop(book.on_cleared(name, at, now)),
            "expire" => drop(book.expire(now)),
            "ack" => book.on_acknowledged("1", Acknowledgement { at, ..ack(name) }, now),
            _ => panic!("{step}"),
        }
    }
}

fn failure(name: &str, at: Moment) -> Alert {
    Alert {
        affected_node: Some(name.to_owned()),
        is_per_node: true,
        title: format!("failed on {name}"),
        former_key: Some(format!("store_failure:{name}")),
        context: serde_json::Map::from_iter([("disk".to_owned(), name.into())]),
        at,
        ..alert(&at.seq.to_string(), KEY, Critical, at.time_ms)
    }
}

/// The alerts that are not over, each as its state and the nodes that have the problem.
fn ongoing(book: &AlertBook) -> String {
    let alerts = book
        .all()
        .into_iter()
        .filter(|alert| alert.state != AlertState::Cleared);
    let described = alerts.map(|alert| {
        let nodes: Vec<&str> = alert.unrecovered_nodes().collect();
        format!("{} {}", alert.state, nodes.join("+"))
    });
    described.collect::<Vec<_>>().join(", ")
}

fn after_steps(steps: &str) -> AlertBook {
    let mut book = book();
    apply_steps(&mut book, 1, steps);
    book
}

/// Passes on everything that one book knows, as JSON.
fn share(from: &AlertBook, to: &mut AlertBook) {
    let json = serde_json::to_string(&from.share(minutes(500))).unwrap();
    for record in serde_json::from_str::<Vec<SharedRecord>>(&json).unwrap() {
        to.learn(record, minutes(500));
    }
}

#[test]
fn an_alert_ends_when_all_its_nodes_have_recovered() {
    for (steps, expected) in [
        ("0 fail a, 0 fail b", "open a+b"),
        ("0 fail a, 0 fail b, 1 recover a", "open b"),
        ("0 fail a, 0 fail b, 1 recover a, 1 recover a, 2 recover c", "open b"),
        ("0 fail a, 0 fail b, 1 recover a, 2 fail a, 3 recover b", "open a"),
        ("0 fail a, 0 fail b, 1 recover b, 2 recover a", ""),
        ("0 fail a, 1 recover a, 2 fail b", "open b"),
        // Too far apart to be one alert, also after the first alert has expired.
        ("0 fail a, 10 fail b, 11 recover a", "open b"),
        ("0 fail a, 10 fail b, 11 recover b", "open a"),
        ("0 fail a, 10 fail b, 11 recover a, 80 expire -, 90 recover a", "open b"),
        // The store has moved, or its program has reached another node.
        ("0 fail a, 1 recover b", ""),
        ("0 fail a, 1 recover b, 2 fail b", "open b"),
        ("0 fail b, 1 recover b, 2 fail a, 3 recover b", ""),
        ("0 fail a, 0 fail b, 1 clear store_failure:orders", ""),
        ("0 fail a, 0 fail b, 1 clear store_failure:b", "open a+b"),
        // An acknowledgement covers the nodes that have failed until then.
        ("0 fail a, 1 ack ann, 2 fail a", "acknowledged a"),
        ("0 fail a, 1 ack ann, 2 fail b", "open a+b"),
        ("0 fail a, 1 ack ann, 2 fail b, 3 ack zed", "acknowledged a+b"),
        ("0 fail a, 0 fail b, 1 recover a, 2 ack ann, 3 fail a", "open a+b"),
        ("0 fail a, 0 fail b, 1 ack ann, 2 recover a, 3 fail a", "open a+b"),
        (
            "0 fail a, 0 fail b, 1 recover a, 2 fail a, 3 ack ann, 4 fail a",
            "acknowledged a+b",
        ),
    ] {
        let (original, mut copy) = (after_steps(steps), book());
        assert_eq!(ongoing(&original), expected, "{steps}");
        share(&original, &mut copy);
        assert_eq!(
            (copy.all(), copy.digest()),
            (original.all(), original.digest()),
            "{steps}"
        );
    }
}

#[test]
fn an_alert_shows_a_node_that_still_has_the_problem() {
    let alert = after_steps("0 fail a, 0 fail b, 1 recover a").open().remove(0);
    assert_eq!((alert.alert_id.as_str(), alert.count), ("1", 2));
    assert_eq!(alert.title, "failed on b");
    assert_eq!(
        (alert.affected_node.as_str(), &alert.context["disk"]),
        ("b", &"b".into())
    );
}

#[test]
fn nodes_are_kept_when_their_alerts_are_only_counted() {
    let steps = |verb: &str| Vec::from_iter((0..40).map(|host| format!("1 {verb} n{host}"))).join(", ");
    let mut book = book();
    apply_steps(&mut book, 1, &steps("fail"));
    // It was published among the counted alerts, and arrives late.
    apply_steps(&mut book, 0, "1 fail early");
    book.on_raised(
        Alert {
            alert_id: "late".to_owned(),
            ..failure("late", moment(60_000, 5))
        },
        minutes(2),
    );
    assert_eq!(book.open()[0].nodes.len(), 42);
    apply_steps(&mut book, 100, &steps("recover"));
    assert_eq!(ongoing(&book), "open early+late");
}

#[test]
fn a_recovery_on_one_side_of_a_partition_does_not_end_a_failure_on_the_other() {
    let (mut one, mut other) = (after_steps("0 fail a, 2 recover a"), book());
    apply_steps(&mut other, 10, "1 fail b");
    share(&one, &mut other);
    share(&other, &mut one);
    assert_eq!([ongoing(&one), ongoing(&other)], ["open b"; 2]);
    assert_eq!(one.digest(), other.digest());
}

/// Earlier releases have stored a recovery as the end of the key.
#[test]
fn a_book_agrees_with_a_stored_end_of_the_key_once_it_has_that_end() {
    let earlier = after_steps("0 fail a, 1 clear store_failure:orders");
    let mut book = after_steps("0 fail a, 1 recover a");
    share(&earlier, &mut book);
    assert_eq!(book.digest(), earlier.digest());
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    /// The messages of one node arrive in order, but the nodes in any order.
    #[test]
    fn the_nodes_whose_last_message_is_a_failure_have_the_problem(
        steps in prop::collection::vec((0..3_usize, 0..3_u64), 1..40),
        order in Just([0, 1, 2]).prop_shuffle(),
    ) {
        let (mut has_failed, mut minute, mut of_nodes) = ([false; 3], 0, [const { Vec::new() }; 3]);
        for (seq, (host, pause)) in (1..).zip(steps) {
            has_failed[host] = !has_failed[host];
            minute += 3 * pause;
            let verb = if has_failed[host] { "fail" } else { "recover" };
            of_nodes[host].push((seq, format!("{minute} {verb} {host}")));
        }
        let mut book = book();
        for (seq, step) in order.iter().flat_map(|host| &of_nodes[*host]) {
            apply_steps(&mut book, *seq, step);
        }
        let open = book.open();
        for (host, has_failed) in has_failed.into_iter().enumerate() {
            let is_listed = open.iter().flat_map(AlertView::unrecovered_nodes).any(|node| node == host.to_string());
            prop_assert_eq!(is_listed, has_failed, "{}: {:?}", host, open);
        }
    }
}

#[test]
fn the_failure_of_a_member_is_resolved_only_by_an_administrator_and_only_afterwards() {
    const RAISE: &str = "raise 1 node_failure:b critical";
    for (events, expected) in [
        (format!("1 {RAISE}, 2 resolve 1 ann"), "1 cleared(ann) 1"),
        (format!("0 resolve 1 ann, 1 {RAISE}"), "1 open 1"),
        (format!("0 propose 1 eve, 1 {RAISE}"), "1 open 1"),
        (format!("1 {RAISE}, 2 propose 1 eve"), "1 acknowledged(eve) 1"),
        // The messages of one node overtake those of another.
        (format!("2 resolve 1 ann, 1 {RAISE}"), "1 cleared(ann) 1"),
        (format!("2 propose 1 eve, 1 {RAISE}"), "1 acknowledged(eve) 1"),
        ("1 raise 1 k error, 2 propose 1 eve".to_owned(), "1 cleared(eve) 1"),
        ("2 propose 1 eve, 1 raise 1 k error".to_owned(), "1 cleared(eve) 1"),
    ] {
        assert_eq!(shown(&after(&events)), expected, "{events}");
    }
}

#[test]
fn the_resolution_of_a_failure_does_not_cover_the_next_failure_of_that_epoch() {
    let (mut book, key) = (book(), "node_failure:b");
    let failure = |id| Alert {
        observed: Some("b/1".to_owned()),
        ..alert(id, key, Critical, 5)
    };
    raise(&mut book, failure("1"), minutes(0));
    apply(&mut book, "1 resolve 1 ann");
    assert!(book.is_resolved(key, "b/1"));
    raise(&mut book, failure("2"), minutes(2));
    assert!(!book.is_resolved(key, "b/1"));
}
