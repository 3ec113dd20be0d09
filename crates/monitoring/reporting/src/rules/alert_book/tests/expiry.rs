//! Time ends no problem, also with the records that releases up to 0.4.0 have stored.

use serde_json::{Value, json};

use super::*;

const DISK: &str = "disk_slow:n";
const SERVICE: &str = "service_health_failure:db";

fn own(alert_id: &str, severity: Severity) -> Alert {
    let mut alert = alert(alert_id, DISK, severity, 0);
    alert.context.insert("node".to_owned(), "n".into());
    alert
}

fn at_host(key: &str, host: &str) -> Alert {
    let mut alert = alert(host, key, Error, 0);
    (alert.affected_node, alert.is_per_node) = (Some(host.to_owned()), true);
    alert.context.insert("status".to_owned(), "unhealthy".into());
    alert
}

/// The only record of a book, as it is sent.
fn sent(book: &AlertBook, minute: u64) -> Value {
    json!(book.share(minutes(minute))[0])
}

fn learn(book: &mut AlertBook, record: &Value, minute: u64) {
    book.learn(serde_json::from_value(record.clone()).unwrap(), minutes(minute));
}

/// The record as a node of 0.4.0 has stored it that has just put an end at its last alert.
fn ended_by_0_4_0(mut record: Value, is_listed: bool) -> Value {
    record["end"] = json!({"at": record["raised"].as_array().unwrap().last().unwrap()["last"], "known_since": 0});
    if !is_listed {
        record["raised"] = json!([]);
    }
    record
}

fn has_ended(book: &AlertBook, alert_id: &str, host: &str) -> bool {
    book.has_ended("k", alert_id, host, Timestamp::from_millis(0))
}

#[test]
fn the_latest_alert_of_a_node_or_of_prometheus_stays_until_it_is_over() {
    let mut book = book();
    let mut firing = alert("p", "prometheus:Slow:1", Warning, 0);
    firing.source = "prometheus".to_owned();
    raise(&mut book, firing, minutes(0));
    raise(&mut book, own("1", Warning), minutes(0));
    apply(&mut book, "100 expire");
    assert_eq!(shown(&book), "p open 1, 1 open 1");
    raise(&mut book, own("2", Error), minutes(100));
    apply(&mut book, "101 ack 2 ann, 200 expire, 99999 expire");
    assert_eq!(shown(&book), "p open 1, 2 acknowledged(ann) 1");
    apply(
        &mut book,
        "100000 clear disk_slow:n, 100000 resolve p ann, 100060 expire",
    );
    assert_eq!(shown(&book), "");
}

#[test]
fn a_flood_evicts_no_alert_of_a_node_and_ends_nothing() {
    let mut book = after("0 raise 1 k error, 0 ack 1 ann");
    raise(&mut book, own("own", Warning), minutes(0));
    apply(&mut book, "0 ack own ann");
    for index in 0..MAX_ALERTS {
        apply(&mut book, &format!("1 raise f{index} f{index} critical"));
    }
    assert!(book.is_raised(DISK) && !book.is_raised("k") && !has_ended(&book, "1", "n"));
    apply(&mut book, "2 resolve k ann");
    assert!(has_ended(&book, "1", "n"));
}

#[test]
fn an_expired_alert_ends_only_by_a_clear_or_a_resolution_at_every_node() {
    for end in ["300 clear k", "300 resolve 1 bob", "300 resolve k bob"] {
        let (mut one, mut cut_off) = (after("0 raise 1 k error"), book());
        learn(&mut cut_off, &sent(&one, 0), 0);
        apply(&mut one, "1 ack 1 ann, 61 expire, 70 raise 2 k warning, 130 expire");
        learn(&mut cut_off, &sent(&one, 130), 130);
        for book in [&mut one, &mut cut_off] {
            // A replay brings the message again.
            book.on_raised(alert("1", "k", Error, 0), minutes(140));
            assert!(book.all().is_empty() && !has_ended(book, "1", "n"));
        }
        assert_eq!(one.digest(), cut_off.digest());
        apply(&mut one, end);
        assert_ne!(one.digest(), cut_off.digest(), "{end}");
        learn(&mut cut_off, &sent(&one, 300), 300);
        assert!(has_ended(&one, "1", "n") && has_ended(&cut_off, "1", "n"), "{end}");
        assert_eq!(cut_off.unlisted("1").unwrap().state, AlertState::Cleared);
    }
}

#[test]
fn a_key_does_not_name_an_ended_alert_in_place_of_a_later_alert_that_has_expired() {
    let (mut one, mut away) = (after("0 raise 1 k error, 1 clear k, 10 raise 2 k error"), book());
    learn(&mut away, &sent(&one, 10), 10);
    apply(&mut one, "11 ack 2 ann, 71 expire");
    learn(&mut away, &sent(&one, 80), 80);
    assert_eq!(shown(&away), "1 cleared 1");
    assert_eq!(away.find("k"), None);
    assert_eq!(away.unlisted("k").unwrap().alert_id, "2");
}

#[test]
fn an_end_is_known_after_its_alert_has_left_the_list() {
    for end in ["clear k", "resolve 1 ann"] {
        let book = after(&format!("0 raise 1 k error, 1 {end}, 61 expire"));
        assert!(book.all().is_empty() && has_ended(&book, "1", "n"));
        assert!(!book.has_ended("k", "later", "n", Timestamp::from_millis(600_000)));
    }
}

#[test]
fn an_expired_alert_waits_for_the_recovery_of_its_own_node() {
    let mut book = book();
    raise(&mut book, at_host("k", "a"), minutes(0));
    apply(&mut book, "1 ack a ann, 61 expire");
    raise(&mut book, at_host("k", "b"), minutes(70));
    book.on_recovered("k", "b", published(minutes(71)), minutes(71));
    apply(&mut book, "140 expire");
    assert!(has_ended(&book, "b", "b") && !has_ended(&book, "a", "a"));
    assert!(book.awaits_recovery("k", "a"));
    book.on_recovered("k", "a", published(minutes(200)), minutes(200));
    assert!(has_ended(&book, "a", "a"));
}

#[test]
fn an_expiry_stored_by_0_4_0_is_undone_for_an_alert_of_a_node() {
    let (mut one, mut other) = (book(), book());
    for host in ["a", "b", "c"] {
        raise(&mut one, at_host(SERVICE, host), minutes(0));
        if host == "b" {
            one.on_recovered(SERVICE, "a", published(minutes(0)), minutes(0));
        }
    }
    apply(&mut one, "1 ack a ann");
    learn(&mut other, &sent(&one, 1), 1);
    for (minute, is_listed) in [(61, false), (62, false), (122, true)] {
        let before = sent(&one, minute);
        learn(&mut one, &ended_by_0_4_0(before.clone(), is_listed), minute);
        learn(&mut one, &before, minute);
        learn(&mut other, &sent(&one, minute), minute);
        for book in [&one, &other] {
            assert_eq!(shown(book), "a acknowledged(ann) 3");
            assert!(book.all()[0].unrecovered_nodes().eq(["b", "c"]));
            assert_eq!(sent(book, minute)["raised"][0]["seen_at"], 0, "it would expire at once");
        }
        assert_eq!(one.digest(), other.digest());
    }
}

#[test]
fn an_expiry_stored_by_0_4_0_unlists_an_alert_of_a_program() {
    let mut book = after("0 raise 1 k error, 1 ack 1 ann");
    let expired = ended_by_0_4_0(sent(&book, 60), false);
    learn(&mut book, &expired, 60);
    assert!(book.all().is_empty() && !has_ended(&book, "1", "n"));
}

#[test]
fn an_end_that_a_node_has_seen_is_not_undone() {
    let (mut one, mut with_old_end, mut cut_off) = (book(), book(), book());
    raise(&mut one, own("1", Warning), minutes(0));
    learn(&mut with_old_end, &ended_by_0_4_0(sent(&one, 10), true), 10);
    learn(&mut cut_off, &sent(&one, 0), 0);
    apply(&mut one, "100 resolve 1 ann, 160 expire");
    learn(&mut cut_off, &sent(&one, 160), 160);
    assert_eq!([shown(&with_old_end), shown(&cut_off)], ["1 cleared 1"; 2]);
}
