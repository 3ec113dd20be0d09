//! The folder `main`: a node with every kind of message and setting, and its backup.

use std::collections::BTreeMap;
use std::fs;

use bellwether_tests::deadline::eventually;
use bellwether_tests::{Lab, Process};
use serde_json::{Map, Value, json};

use super::archive::{Archive, assert_all_read};
use super::asking::{assert_kept, by, call, fields, get, items, lists, messages, replay, shows, text};
use super::work;

const MAIN: &str = "main";
const PATTERNS: [&str; 4] = ["events/*", "audit/*", "lifecycle/*", "alerts/*"];

pub(super) async fn check_data_directory(archive: &Archive) {
    let expected = &archive.expected;
    files_have_their_hashes(archive).await;
    keys_and_contexts_are_listed(archive).await;

    let lab = Lab::default();
    let mut node = archive.install(&lab, MAIN, "a").start().await;
    assert!(node.epoch().await > expected["epoch"].as_u64().unwrap());
    messages_are_replayed(&node, expected).await;
    cursors_resume(&node, expected).await;
    delayed_messages_wait_or_are_published(&node, expected).await;
    alerts_are_open(&node, expected).await;
    tokens_hold_unless_revoked(&node, archive).await;
    webhook_has_its_backlog(&node, &expected["endpoint"]).await;
    work::check_data_directory(&node, archive).await;
    if archive.has("types") {
        event_types_check_messages(&node, archive).await;
    }
    if archive.has("services") {
        let services = json!({"services": expected["services"]});
        shows(&node, "/v1/services?names=shop,mailer", &services).await;
    }
    if archive.has("notice") {
        let mut notice = expected["notice"].clone();
        // The member has an address of the lab now.
        notice.as_object_mut().unwrap().remove("address");
        lists(&node, "/v1/lives", "node", &json!({"b": notice})).await;
    }

    assert_eq!(node.terminate().await, 0);
    let read = |file: &str| fs::read_to_string(lab.folder().join("a").join(file)).unwrap();
    if archive.has("mesh") {
        let mesh: Value = serde_json::from_str(&read("mesh.json")).unwrap();
        assert_eq!(mesh["id"], expected["mesh"]);
    }
    if archive.has("epochs") {
        let epochs = read("epochs");
        let mut earlier = Vec::from_iter(epochs.split_whitespace());
        earlier.pop();
        assert_eq!(json!(earlier), expected["epochs"]);
    }
    assert_all_read(lab.folder());
}

/// A node with an empty data directory restores the backup.
pub(super) async fn check_backup(archive: &Archive) {
    let lab = Lab::default();
    let node = archive.configure(&lab, MAIN, "a").start().await;
    eventually("the node is ready", async || {
        call(&node, "GET /readyz").await.status == 200
    })
    .await;
    let file = archive.path(MAIN).join(text(&archive.expected["backup"]));
    let restored = node.run(&format!("restore {} --copies 0", file.display())).await;
    // The home of this stream was away during the backup.
    restored.expect(1, &["held"]);
    work::check_restored(&node, archive).await;
    if archive.has("types") {
        event_types_check_messages(&node, archive).await;
    }
}

async fn files_have_their_hashes(archive: &Archive) {
    let verified = archive.run(MAIN, "store verify --data-dir data --format json", "");
    let found = verified.await.json();
    for feed in items(&archive.expected["feeds"]) {
        let is_same = |other: &&Value| ["instance", "node", "epoch"].iter().all(|key| other[key] == feed[key]);
        let found = items(&found).iter().find(is_same).unwrap_or(&Value::Null);
        let mut feed = feed.clone();
        // `store verify` of 0.2.0 finds fault with a file that is sound.
        feed["problems"] = json!([]);
        assert_kept("a feed", found, &feed);
    }
}

async fn keys_and_contexts_are_listed(archive: &Archive) {
    let table = archive.run(MAIN, "keys list --file secret", "").await.stdout;
    let id_and_signs = |row| Vec::from_iter(str::split_whitespace(row).take(2));
    let keys = Vec::from_iter(table.lines().skip(1).map(id_and_signs));
    assert_eq!(json!(keys), archive.expected["keys"]);
    let contexts = archive.run(MAIN, "context list --format json", "").await.json();
    assert_kept("contexts", &contexts, &archive.expected["contexts"]);
}

/// The seqs of each feed, in the order of the ids. There is no order between feeds.
fn by_feed<'a>(ids: impl IntoIterator<Item = &'a Value>) -> BTreeMap<&'a str, Vec<&'a str>> {
    let mut feeds = BTreeMap::<_, Vec<_>>::new();
    for id in ids {
        let (feed, seq) = text(id).rsplit_once('/').unwrap();
        feeds.entry(feed).or_default().push(seq);
    }
    feeds
}

/// The ids of the replayed messages that the release has stored. The node has published others since its start.
fn stored_ids<'a>(replayed: &'a [Value], expected: &'a Value) -> impl Iterator<Item = &'a Value> {
    let is_stored = |id: &&Value| items(&expected["messages"]).iter().any(|message| message["id"] == **id);
    replayed.iter().map(|item| &item["id"]).filter(is_stored)
}

async fn messages_are_replayed(node: &Process, expected: &Value) {
    let replayed = replay(node, &PATTERNS, "earliest").await;
    let found = by("id", messages(&replayed).into());
    assert_kept("messages", &found, &by("id", expected["messages"].clone()));
    let ids = items(&expected["messages"]).iter().map(|message| &message["id"]);
    assert_eq!(by_feed(stored_ids(&replayed, expected)), by_feed(ids));
    assert_eq!(replayed.iter().find_map(|item| item.get("gap")), None);

    let ends = replayed.iter().filter_map(|item| item.get("epoch_ended"));
    let ends = Vec::from_iter(ends.map(|end| json!([end["instance"], end["node"], end["epoch"], end["last_seq"]])));
    for end in items(&expected["ended"]) {
        assert!(ends.contains(end), "{end} is not among {ends:?}");
    }
}

async fn cursors_resume(node: &Process, expected: &Value) {
    for cursor in items(&expected["resume"]) {
        let replayed = replay(node, &PATTERNS, &format!("id:{}", text(&cursor["token"]))).await;
        assert_eq!(
            by_feed(stored_ids(&replayed, expected)),
            by_feed(items(&cursor["next"]))
        );
    }
}

/// They are due a year after the release. The check holds before and after that day.
async fn delayed_messages_wait_or_are_published(node: &Process, expected: &Value) {
    for delayed in items(&expected["later"]) {
        let pattern = format!("{}/{}", text(&delayed["instance"]), text(&delayed["topic"]));
        eventually(&format!("{delayed} waits or is published"), async || {
            let waiting = by("id", get(node, "/v1/later").await);
            if let Some(found) = waiting.get(text(&delayed["id"])) {
                // The end of a delay moves with corrections of the clock, so only the year and the month are compared.
                assert_eq!(text(&found["due"])[..7], text(&delayed["due"])[..7]);
                let mut delayed = delayed.clone();
                delayed["due"] = found["due"].clone();
                assert_kept("a delayed message", found, &delayed);
                return true;
            }
            let published = messages(&replay(node, &[&pattern], "earliest").await);
            matches!(&published[..], [message] if message["payload"]["text"] == "Grüße")
        })
        .await;
    }
}

/// Only the open alerts of programs: the node ends its own alerts as it sees fit, and forgets closed alerts after an hour.
async fn alerts_are_open(node: &Process, expected: &Value) {
    let keys = ["disk:db-1", "queue:db-2", "store_failure:main"];
    let of_programs = fields(&expected["alerts"]).filter(|(key, _)| keys.contains(&key.as_str()));
    let mut open: Value = Map::from_iter(of_programs.map(|(key, alert)| (key.clone(), alert.clone()))).into();
    assert_eq!(open["disk:db-1"]["state"], "open");
    if let Some(recoveries) = expected.get("recoveries") {
        open["store_failure:main"]["nodes"] = recoveries.clone();
    }
    lists(node, "/v1/alerts", "key", &open).await;
}

/// The claims of a token, which must have a valid signature and this name. It may have expired.
pub(super) async fn claims(archive: &Archive, folder: &str, token: &Value, name: &str) -> Value {
    let shown = archive.run(folder, "token show - --secret-file secret", text(token));
    let claims = shown.await.json();
    assert_kept("claims", &claims, &json!({"name": name, "verified": true}));
    claims
}

async fn tokens_hold_unless_revoked(node: &Process, archive: &Archive) {
    for (name, token) in fields(&archive.expected["tokens"]) {
        let has_expired = claims(archive, MAIN, token, name).await["expired"] == true;
        let answer = node.client().await.with_token(text(token)).get("/v1/members").await;
        let status = if name == "revoked" || has_expired { 401 } else { 200 };
        assert_eq!(answer.status, status, "{name}: {answer:?}");
    }
}

async fn webhook_has_its_backlog(node: &Process, webhook: &Value) {
    let mut expected = webhook.clone();
    // A node never shows it.
    expected.as_object_mut().unwrap().remove("secret");
    shows(node, "/v1/endpoints/billing", &expected).await;
}

async fn event_types_check_messages(node: &Process, archive: &Archive) {
    for (name, shown) in fields(&archive.expected["types"]) {
        shows(node, &format!("/v1/catalogue/events/{name}"), shown).await;
    }
    // The type `invoice_sent` was removed, and `invoice_due` was rolled back to its first version.
    let mut cases = vec![
        (r#"invoice_paid {"cents":1}"#, 200),
        (r#"invoice_paid {"total":1}"#, 422),
        (r#"invoice_paid&schema_version=1 {"total":19.99}"#, 200),
        ("invoice_sent {}", 200),
    ];
    if archive.has("rollback") {
        shows(node, "/v1/catalogue/events/invoice_due", &archive.expected["rollback"]).await;
        cases.extend([
            (r#"invoice_due {"date":1}"#, 200),
            (r#"invoice_due {"days":1}"#, 422),
            (r#"invoice_due&schema_version=2 {"days":1}"#, 200),
        ]);
    }
    for (message, status) in cases {
        let answer = call(node, &format!("POST /v1/publish/events/invoices:1?event={message}")).await;
        assert_eq!(answer.status, status, "{message}: {answer:?}");
    }
}
