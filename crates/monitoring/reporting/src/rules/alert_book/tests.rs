mod agreement;
mod bounds;
mod expiry;
mod nodes;
mod several_nodes;

use std::sync::atomic::{AtomicU64, Ordering};

use bellwether_message::Timestamp;

use super::Severity::{Critical, Error, Info, Warning};
use super::*;

fn book() -> AlertBook {
    AlertBook::new(AlertSettings {
        dedupe_for: minutes(5),
        escalate_after: minutes(15),
    })
}

fn minutes(minutes: u64) -> Duration {
    Duration::from_secs(60 * minutes)
}

fn node(name: &str) -> NodeId {
    NodeId::new(name).unwrap()
}

/// An alert published at `ms` by node `n`, which requires an acknowledgement if it is an error or critical.
fn alert(alert_id: &str, key: &str, severity: Severity, ms: i64) -> Alert {
    Alert {
        alert_id: alert_id.to_owned(),
        key: key.to_owned(),
        former_key: None,
        severity,
        title: format!("title of {alert_id}"),
        source: "test".to_owned(),
        affected_node: None,
        is_per_node: false,
        context: serde_json::Map::new(),
        node: node("n"),
        epoch: Epoch(1),
        requires_ack: severity >= Error,
        observed: None,
        timestamp: Timestamp::from_millis(ms),
        at: moment(0, 0),
    }
}

fn ack(by: &str) -> Acknowledgement {
    Acknowledgement {
        resolution: None,
        by: by.to_owned(),
        note: None,
        at: moment(0, 0),
    }
}

fn resolution(by: &str) -> Acknowledgement {
    Acknowledgement {
        resolution: Some("restarted".to_owned()),
        ..ack(by)
    }
}

fn moment(time_ms: i64, seq: u64) -> Moment {
    Moment { time_ms, seq }
}

/// The moment of the next message, if messages arrive in the order and at the time of their publication.
fn published(now: Duration) -> Moment {
    static SEQ: AtomicU64 = AtomicU64::new(1);
    moment(now.as_millis() as i64, SEQ.fetch_add(1, Ordering::Relaxed))
}

fn raise(book: &mut AlertBook, alert: Alert, now: Duration) {
    let at = published(now);
    book.on_raised(Alert { at, ..alert }, now);
}

fn acknowledge(book: &mut AlertBook, alert_id: &str, ack: Acknowledgement, now: Duration) {
    let at = published(now);
    book.on_acknowledged(alert_id, Acknowledgement { at, ..ack }, now);
}

fn clear(book: &mut AlertBook, key: &str, now: Duration) -> usize {
    book.on_cleared(key, published(now), now)
}

/// Applies events, each after its minute: `0 raise 1 k error` has the id, key and severity of an alert, `3 ack 1 ann`,
/// `3 resolve 1 ann` and `3 propose 1 ann` who does it, `7 clear k` a key. Also `90 expire`.
fn apply(book: &mut AlertBook, events: &str) {
    for event in events.split(", ") {
        let words: Vec<&str> = event.split(' ').collect();
        let now = minutes(words[0].parse().unwrap());
        match words[1..] {
            ["raise", id, key, severity] => raise(book, alert(id, key, severity.parse().unwrap(), 5), now),
            ["ack", id, by] => acknowledge(book, id, ack(by), now),
            ["resolve", id, by] => acknowledge(book, id, resolution(by), now),
            ["propose", id, by] => {
                let at = published(now);
                book.on_proposed(id, Acknowledgement { at, ..resolution(by) }, now);
            }
            ["clear", key] => drop(clear(book, key, now)),
            ["expire"] => drop(book.expire(now)),
            _ => panic!("{event}"),
        }
    }
}

fn after(events: &str) -> AlertBook {
    let mut book = book();
    apply(&mut book, events);
    book
}

/// All alerts in order: `1 open 3` has the id, the state and the count. `acknowledged(ann)` has the name.
fn shown(book: &AlertBook) -> String {
    let alerts = book.all().into_iter().map(|alert| {
        let by = alert.acknowledged_by.map(|by| format!("({by})")).unwrap_or_default();
        format!("{} {}{by} {}", alert.alert_id, alert.state, alert.count)
    });
    alerts.collect::<Vec<_>>().join(", ")
}

/// Events, and the alerts after them.
const LIFE_CYCLES: &str = "
    Alerts are one if each comes within five minutes of the last. A duplicate id is ignored.
    0 raise 1 k error, 1 raise 1 k error, 4 raise 2 k error, 8 raise 3 k info => 1 open 3
    0 raise 1 k error, 5 raise 2 k error, 5 raise 3 other error => 1 open 1, 2 open 1, 3 open 1

    A repetition does not open an acknowledged alert, but a more severe one does.
    0 raise 1 k warning, 1 ack 1 ann, 2 raise 2 k warning => 1 acknowledged(ann) 2
    0 raise 1 k warning, 1 ack 1 ann, 2 raise 2 k critical => 2 open 2
    0 raise 1 k warning, 1 ack 1 ann, 2 raise 2 k critical, 3 ack 2 bob => 2 acknowledged(bob) 2

    A resolution ends the alert that it covers, and the next is new. It wins over other acknowledgements.
    0 raise 1 k critical, 1 resolve 1 ann, 2 raise 2 k critical => 1 cleared(ann) 1, 2 open 1
    0 raise 1 k warning, 1 raise 2 k critical, 2 resolve 1 ann => 2 open 2
    0 raise 1 k error, 1 ack 1 bob, 1 resolve 1 zoe, 1 ack 1 ann => 1 cleared(zoe) 1

    Either may arrive before its alert.
    0 ack 1 ann, 1 raise 1 k error => 1 acknowledged(ann) 1
    0 resolve 1 ann, 0 raise 1 k critical, 0 raise 2 k critical => 1 cleared(ann) 1, 2 open 1

    A clear ends all alerts with its key, and the next is new.
    0 raise 1 k error, 10 raise 2 k error, 11 clear k, 12 raise 3 k error => 1 cleared 1, 2 cleared 1, 3 open 1
    0 raise 1 k error, 1 clear k, 2 ack 1 ann => 1 cleared(ann) 1

    An alert that expires does not end an earlier one.
    0 raise 1 k critical, 10 raise 2 k critical, 11 ack 2 ann, 71 expire => 1 open 1
";

#[test]
fn alerts_are_raised_acknowledged_and_cleared() {
    for (events, expected) in LIFE_CYCLES.lines().filter_map(|line| line.split_once(" => ")) {
        assert_eq!(shown(&after(events.trim_start())), expected, "{events}");
    }
}

#[test]
fn an_alert_is_shown_with_all_its_fields() {
    let mut book = book();
    raise(&mut book, alert("1", "k", Critical, 5), minutes(0));
    raise(&mut book, alert("2", "k", Info, 11), minutes(1));
    let shown = book.get("2").unwrap();
    assert_eq!(book.open(), std::slice::from_ref(&shown));
    let mut expected = serde_json::json!({
        "alert_id": "1", "key": "k", "severity": "critical", "title": "title of 1", "source": "test", "node": "n",
        "nodes": [{"node": "n", "title": "title of 1", "recovered": false, "context": {}}],
        "reporter": "n", "context": {},
        "raised_at": "1970-01-01T00:00:00.005Z", "last_seen": "1970-01-01T00:00:00.011Z", "count": 2, "state": "open",
        "level": "level1", "acknowledged_by": null, "ack_note": null, "resolution": null, "requires_ack": true,
    });
    assert_eq!(serde_json::to_value(&shown).unwrap(), expected);
    let mut resolution = resolution("ann");
    resolution.note = Some("disk".to_owned());
    acknowledge(&mut book, "1", resolution, minutes(2));
    expected["state"] = "cleared".into();
    expected["acknowledged_by"] = "ann".into();
    expected["ack_note"] = "disk".into();
    expected["resolution"] = "restarted".into();
    expected["nodes"][0]["recovered"] = true.into();
    assert_eq!(serde_json::to_value(book.get("1")).unwrap(), expected);
    assert_eq!((book.open(), book.get("3")), (vec![], None));
}

#[test]
fn an_alert_is_not_cleared_by_its_former_key() {
    let mut book = book();
    let formerly = |id: &str, key: &str| Alert {
        former_key: Some("store:a".to_owned()),
        ..alert(id, key, Error, 5)
    };
    raise(&mut book, formerly("1", "store:main"), minutes(0));
    raise(&mut book, formerly("2", "store:other"), minutes(0));
    apply(&mut book, "0 raise 3 store:a error");
    assert_eq!(clear(&mut book, "store:a", minutes(1)), 1);
    assert_eq!(shown(&book), "1 open 1, 2 open 1, 3 cleared 1");
    assert_eq!(clear(&mut book, "store:a", minutes(2)), 0);
    assert_eq!(shown(&book), "1 open 1, 2 open 1, 3 cleared 1");
}

#[test]
fn rules_can_clear_alerts_by_their_key_and_reporter() {
    let mut book = after("0 raise 1 k error");
    let is_old = |alert: &Ongoing<'_>| alert.key == "k" && alert.epoch == Epoch(1);
    assert!(book.ongoing_from("").any(|alert| is_old(&alert)));
    let mut again = alert("2", "k", Error, 5);
    again.epoch = Epoch(2);
    raise(&mut book, again, minutes(1));
    assert_eq!(book.clear_where("", is_old, minutes(3)), 0);
    assert_eq!(
        book.clear_where("", |alert| alert.reporter == &node("n"), minutes(3)),
        1
    );
    assert_eq!(book.clear_where("", |_| true, minutes(3)), 0);
    assert_eq!(shown(&book), "1 cleared 2");
}

#[test]
fn an_unacknowledged_alert_is_escalated_twice_by_one_node_only() {
    let mut book = after("0 raise 1 k critical, 0 raise 2 warn warning");
    apply(&mut book, "0 raise 3 ack critical, 1 ack 3 ann");
    apply(&mut book, "0 raise 4 clear critical, 1 clear clear");
    let is_mine = |of: &NodeId, epoch: Epoch| *of == node("n") && epoch == Epoch(1);
    assert_eq!(book.next_due(), Some(minutes(15)));
    assert_eq!(book.due(minutes(15) - Duration::from_millis(1), is_mine), []);
    let is_later = |of: &NodeId, epoch: Epoch| *of == node("n") && epoch == Epoch(2);
    assert_eq!(book.due(minutes(15), is_later), []);
    let step = |from, to| Escalation {
        alert_id: "1".to_owned(),
        from,
        to,
    };
    assert_eq!(book.due(minutes(15), is_mine), [step(Level::Level1, Level::Level2)]);
    assert_eq!(book.due(minutes(29), is_mine), []);
    assert_eq!(book.due(minutes(40), is_mine), [step(Level::Level2, Level::Level3)]);
    assert_eq!((book.due(minutes(400), is_mine), book.next_due()), (vec![], None));
    assert_eq!(book.get("1").unwrap().level, Level::Level3);
}

#[test]
fn an_escalation_by_another_node_is_not_repeated_and_levels_never_fall() {
    let mut book = book();
    book.on_escalated("1", Level::Level2, minutes(0));
    apply(&mut book, "14 raise 1 k critical");
    assert_eq!(book.due(minutes(28), |_, _| true), []);
    assert_eq!(book.due(minutes(29), |_, _| true).len(), 1);
    book.on_escalated("1", Level::Level2, minutes(30));
    assert_eq!(book.get("1").unwrap().level, Level::Level3);
}

#[test]
fn only_a_worse_alert_delays_the_escalation() {
    let repeated = after("0 raise 1 k critical, 4 raise 2 k critical");
    assert_eq!(repeated.next_due(), Some(minutes(15)));
    let reopened = after("0 raise 1 k warning, 5 ack 1 ann, 8 raise 2 k critical");
    assert_eq!(reopened.next_due(), Some(minutes(23)));
}

#[test]
fn alerts_that_need_no_action_expire_after_an_hour() {
    let mut book = book();
    let mut asks = alert("asks", "asks", Info, 5);
    asks.requires_ack = true;
    raise(&mut book, asks, minutes(0));
    apply(&mut book, "0 raise 1 a info, 0 raise 2 b warning, 0 raise 3 c error");
    apply(&mut book, "0 raise 4 d critical, 30 ack 4 ann");
    apply(&mut book, "0 raise 5 e critical, 30 clear e");
    let expired = [59, 60, 89, 90, 10_000].map(|minute| book.expire(minutes(minute)));
    assert_eq!(expired, [0, 2, 0, 2, 0]);
    apply(&mut book, "10000 raise 6 e error");
    assert_eq!(shown(&book), "asks open 1, 3 open 1, 6 open 1");
}

#[test]
fn open_alerts_are_sorted_by_severity() {
    let mut book = book();
    for (id, severity, ms) in [("1", Warning, 9), ("2", Critical, 1), ("3", Critical, 2)] {
        raise(&mut book, alert(id, id, severity, ms), minutes(0));
    }
    let order: Vec<String> = book.open().into_iter().map(|view| view.alert_id).collect();
    assert_eq!(order, ["3", "2", "1"]);
}
