//! The folders beside `main`. Each has a node that is left of a small mesh, except for the three voters of a stream.

use bellwether_tests::deadline::eventually;
use bellwether_tests::{Lab, Process};
use serde_json::{Value, json};

use super::archive::{Archive, assert_all_read};
use super::asking::{assert_kept, by, call, fields, get, has_messages, lists, messages, numbers, replay, shows, take};
use super::node::claims;
use super::work::IN_STREAM;

/// A time before the first release.
const LONG_AGO: &str = "time:2020-01-01T00:00:00Z";

pub(super) async fn check(archive: &Archive) {
    if archive.has("voters") {
        voters_elect_a_home(archive).await;
    }
    for folder in ["fleet", "site", "shop", "portal", "crew"] {
        let Some(expected) = archive.expected.get(folder) else {
            continue;
        };
        println!("the folder {folder}");
        let lab = Lab::default();
        let mut command = archive.install(&lab, folder, "a");
        if folder == "site" {
            command = command.option("--zone", "east").argument("--carry");
            // The stored address of the team listener has a fixed port.
            command = command.variable("BELLWETHER_TEAM_URL", format!("https://{}", lab.free_address()));
        }
        let mut node = command.start().await;
        match folder {
            "fleet" => check_fleet(&node, expected).await,
            "site" => check_site(&node, expected).await,
            "shop" => check_shop(&node, expected).await,
            "portal" => check_portal(&node, expected).await,
            _ => check_crew(&node, expected).await,
        }
        for (name, token) in fields(&expected["users"]) {
            claims(archive, folder, token, &format!("user:{name}")).await;
        }
        node.kill().await;
        assert_all_read(lab.folder());
    }
}

/// Two of three voters start without seeds: a has stopped, and c is a former home that lacks the last changes. They find each
/// other, and elect a home that has everything. Then b, the last home, follows.
async fn voters_elect_a_home(archive: &Archive) {
    let expected = &archive.expected["voters"];
    let lab = Lab::default();
    let addresses = ["a", "b", "c"].map(|name| (name, lab.free_address()));
    let address_of = |name: &str| addresses.iter().find(|(known, _)| *known == name).unwrap().1;
    let start = async |name: &str| {
        let node = archive.install_among(&lab, &format!("voter-{name}"), name, address_of);
        node.listen(address_of(name)).start().await
    };
    let (_a, c) = tokio::join!(start("a"), start("c"));
    eventually("an election", async || {
        let term = get(&c, "/v1/streams/ledger").await["failover"]["term"].as_u64();
        term > expected["term"].as_u64()
    })
    .await;
    has_messages(&c, "ledger", &expected["messages"]).await;
    take(&c, "ledger-view", IN_STREAM, &expected["jobs"]).await;
    // The stop of a has kept the last two, because the home of their stream was away.
    let remarks = [0, 1, 2].map(|n| json!({"message": {"payload": {"n": n}}}));
    has_messages(&c, "remarks", &json!(remarks)).await;
    // The log of the process lacks the end of a step, which only the work group has.
    if let Some(reason) = archive.expected["end_of_step"].as_str() {
        let has_ended = async || call(&c, "GET /v1/processes/refund/runs/1").await.body.contains(reason);
        eventually("the step has ended", has_ended).await;
    }
    let b = start("b").await;
    has_messages(&b, "ledger", &expected["messages"]).await;
}

/// The messages that `bellwether logs` finds.
async fn search(node: &Process, options: &str) -> Vec<Value> {
    let found = node.run(&format!("logs {options} --format json")).await;
    let lines = found.stdout.lines().map(|line| serde_json::from_str(line).unwrap());
    messages(&Vec::from_iter(lines))
}

/// The values at a JSON pointer in each message.
fn each(messages: &[Value], pointer: &str) -> Value {
    messages.iter().map(|message| json!(message.pointer(pointer))).collect()
}

/// The node has history, silences and an on-call service with a route. Its peer b has died with logs and work.
async fn check_fleet(node: &Process, expected: &Value) {
    // First, because the node deletes ended silences a minute after its start.
    let mut silences = expected["silences"].clone();
    for silence in silences.as_array_mut().unwrap() {
        // It depends on the day of the test.
        silence.as_object_mut().unwrap().remove("state");
    }
    lists(node, "/v1/silences?all", "id", &by("id", silences)).await;
    shows(node, "/v1/endpoints/database-team", &expected["route"]).await;
    let failure = json!({"node_failure:b": expected["alerts"]["node_failure:b"]});
    lists(node, "/v1/alerts", "key", &failure).await;

    let patterns = ["logging/*", "audit/*", "health/*", "lifecycle/*"];
    let (history, lines) = tokio::join!(replay(node, &patterns, LONG_AGO), search(node, "-g Grüße"));
    let history = by("id", messages(&history).into());
    assert_kept("history", &history, &by("id", expected["history"].clone()));
    assert_eq!(each(&lines, "/payload/n"), json!([0, 1, 2, 0, 1, 2, 3, 4, 5]));

    let mut forgotten = call(node, "DELETE /v1/members/b").await.json();
    let left_behind = by("kind", forgotten["left_behind"].take());
    let inventory = json!({"delayed": {"count": 1}, "jobs": {"count": 3}});
    assert_kept("the inventory of b", &left_behind, &inventory);
}

/// The node was killed while it appended. It has packed history, also of its stopped peer b, and knows the lost zone `west`.
async fn check_site(node: &Process, expected: &Value) {
    has_messages(node, "ticks", &expected["ticks"]).await;
    let appended = call(node, "POST /v1/append/ticks/ticks:1?expect=100 {}").await;
    assert_eq!(appended.json()["number"], 101, "{appended:?}");
    shows(node, "/v1/thresholds", &expected["threshold"]).await;
    shows(node, "/v1/endpoints/mail", &expected["channel"]).await;
    shows(node, "/v1/blocked", &expected["blocked"]).await;
    let mailer = json!({"services": [expected["services"][1]]});
    shows(node, "/v1/services?names=mailer", &mailer).await;

    let (errors, of_cron) = tokio::join!(search(node, "-g für -p err"), search(node, "-g für -u cron"));
    assert_eq!(numbers(&errors, "/payload/n"), json!([7, 7, 1400, 1400]));
    assert_eq!(numbers(&of_cron, "/payload/n"), json!([800, 800]));

    let mut answer = call(node, "DELETE /v1/members?zone=west").await.json();
    let forgotten = by("node", answer["forgotten"].take());
    assert_eq!(
        Vec::from_iter(fields(&forgotten).map(|(name, _)| name)),
        ["c", "d", "e"]
    );
}

/// The node has a traceback in its logs, escalated alerts, a channel that quotes logs, and blocked names.
async fn check_shop(node: &Process, expected: &Value) {
    lists(node, "/v1/alerts", "key", &expected["alerts"]).await;
    shows(node, "/v1/endpoints/mail", &expected["channel"]).await;
    lists(
        node,
        "/v1/blocked",
        "name",
        &json!({"user:mallory": {}, "old-shop": {}}),
    )
    .await;
    let mut errors = search(node, "-p err").await;
    errors.retain(|line| line["payload"]["MESSAGE"].is_string());
    assert_eq!(each(&errors, "/payload/MESSAGE"), expected["traceback"]);
}

/// The node has users with the names of a login service, and packed lines whose level follows a path.
async fn check_portal(node: &Process, expected: &Value) {
    lists(node, "/v1/blocked", "name", &json!({"user:eve+1@shop.test": {}})).await;
    let notes = messages(&replay(node, &["events/notes:*"], "earliest").await);
    let headers = json!([{"bellwether-user": "Doe,José", "user-stream-version": "7"}]);
    assert_eq!(each(&notes, "/headers"), headers);
    let errors = search(node, "-p err -g order").await;
    assert_eq!(each(&errors, "/payload"), expected["errors"]);
}

/// The key of the node was replaced. Its peers b and c were killed after it had stopped.
async fn check_crew(node: &Process, expected: &Value) {
    shows(node, "/v1/keys", &json!({"keys": [{"id": expected["key"]}]})).await;
    has_messages(node, "keyed", &expected["keyed"]).await;
    let (orders, errors) = tokio::join!(
        replay(node, &["events/orders:*"], "earliest"),
        search(node, "--host a -p err -g table")
    );
    assert_eq!(each(&messages(&orders), "/payload/n"), json!([1, 2, 3]));
    assert_eq!(each(&errors, "/payload"), expected["errors"]);
    let lives = json!({"b": {"state": "down"}, "c": {"state": "down"}});
    lists(node, "/v1/lives", "node", &lives).await;
}
