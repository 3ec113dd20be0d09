//! The work groups, streams, buckets and processes of the folder `main`, also as NATS clients see them.

use bellwether_tests::Process;
use bellwether_tests::deadline::eventually;
use serde_json::{Value, json};

use super::archive::Archive;
use super::asking::{
    assert_kept, by, call, fields, get, has_messages, items, jetstream_shows, lists, numbers, request, shows, take,
    text,
};

/// Where a job has the number that its publisher gave the message.
const IN_PAYLOAD: &str = "/message/payload/n";
/// Where a job has the number of its message in a stream.
pub(super) const IN_STREAM: &str = "/number";
/// The name of the process, and of the stream with its log.
const PROCESS: &str = "checkout";

pub(super) async fn check_data_directory(node: &Process, archive: &Archive) {
    let expected = &archive.expected;
    groups_of_instances_go_on(node, expected).await;
    for (name, view) in fields(&expected["views"]) {
        consumer_goes_on(node, name, view).await;
    }
    if !archive.has("streams") {
        return consumer_goes_on(node, "ORDERS", &expected["nats"]).await;
    }
    for (name, stream) in fields(&expected["streams"]).filter(|(name, _)| !has_expired(archive, name)) {
        shows(node, &format!("/v1/streams/{name}"), &stream["settings"]).await;
    }
    for (name, shown) in fields(&expected["nats_settings"]) {
        jetstream_shows(node, &format!("STREAM.INFO.{name}"), "", shown).await;
    }
    shows(node, "/v1/kv/flags", &expected["bucket"]["settings"]).await;
    copy_becomes_the_stream(node, &expected["held"]).await;
    check_streams(node, archive, &["held"]).await;
}

pub(super) async fn check_restored(node: &Process, archive: &Archive) {
    check_streams(node, archive, &[]).await;
}

/// What a data directory and its backup have in common. `further` names the streams that `expected.json` does not list.
async fn check_streams(node: &Process, archive: &Archive, further: &[&str]) {
    let expected = &archive.expected;
    let listed = by("stream", get(node, "/v1/streams").await);
    let names = fields(&listed).map(|(name, _)| name);
    let names = Vec::from_iter(names.filter(|name| !further.contains(&name.as_str())));
    assert_eq!(
        names,
        Vec::from_iter(fields(&expected["streams"]).map(|(name, _)| name))
    );
    for (name, stream) in fields(&expected["streams"]).filter(|(name, _)| !has_expired(archive, name)) {
        has_messages(node, name, &stream["messages"]).await;
    }
    for (group, jobs) in fields(&expected["stream_jobs"]) {
        take(node, group, IN_STREAM, jobs).await;
    }
    consumer_goes_on(node, "ORDERS", &expected["nats"]).await;
    appends_go_on(node, &expected["streams"]["accounts"]).await;
    buckets_have_their_values(node, expected).await;
    object_has_its_chunks(node).await;
    process_goes_on(node, archive).await;
    if let Some(long) = expected.get("long_subject") {
        let subject = format!("STREAM.MSG.GET.{}", text(&long["stream"]));
        let body = json!({"last_by_subj": long["subject"]}).to_string();
        // The data is `far down`.
        let message = json!({"message": {"subject": long["subject"], "data": "ZmFyIGRvd24="}});
        jetstream_shows(node, &subject, &body, &message).await;
    }
    if let Some(consumer) = expected.get("consumer_of_instance") {
        jetstream_shows(node, "CONSUMER.INFO.AUDIT.archive", "", consumer).await;
    }
}

/// After 3,650 days, the process drops its ended runs and gives up on an undo.
fn has_expired(archive: &Archive, stream: &str) -> bool {
    stream == PROCESS && archive.age_in_years() >= 9
}

async fn groups_of_instances_go_on(node: &Process, expected: &Value) {
    lists(node, "/v1/groups", "group", &expected["groups"]).await;
    for (group, open) in fields(&expected["open_letters"]) {
        shows(node, &format!("/v1/groups/{group}"), &json!({"dead_open": open})).await;
    }
    for job in take(node, "mail", IN_PAYLOAD, &expected["jobs"]["mail"]).await {
        assert_eq!(job["delivery"], 2, "it has failed once: {job}");
    }
    let letters = items(&expected["dead_letters"]["mail"]).iter();
    let letters = letters.map(|id| json!({"headers": {"dead-letter-id": id}}));
    shows(node, "/v1/groups/mail/dead", &letters.collect()).await;
    for (group, jobs) in fields(&expected["changed_patterns"]) {
        take(node, group, IN_PAYLOAD, jobs).await;
    }
    // The group is on an instance in memory, whose jobs a clean stop has written.
    if let Some(kept) = expected.get("kept_work") {
        take(node, "probes", IN_PAYLOAD, &kept["jobs"]).await;
        let letters = get(node, "/v1/groups/probes/dead").await;
        assert_eq!(numbers(items(&letters), "/payload/n"), kept["dead"]);
    }
}

/// A stream and its durable consumer have their settings, and the consumer gets its next message with the stored number.
async fn consumer_goes_on(node: &Process, stream: &str, expected: &Value) {
    jetstream_shows(node, &format!("STREAM.INFO.{stream}"), "", &expected["stream"]).await;
    let consumer = format!("{stream}.billing");
    jetstream_shows(node, &format!("CONSUMER.INFO.{consumer}"), "", &expected["consumer"]).await;
    let (reply, payload) = request(node, &format!("$JS.API.CONSUMER.MSG.NEXT.{consumer}"), "1").await;
    let next = json!({"payload": String::from_utf8(payload).unwrap(), "number": reply.rsplit('.').nth(3)});
    assert_eq!(next, expected["next"], "{consumer}");
}

/// The node takes over a stream whose home is lost: with its messages, its purges and the progress of its work group.
async fn copy_becomes_the_stream(node: &Process, held: &Value) {
    let moved = call(node, "POST /v1/streams/held/move?to=a&lost").await;
    assert_eq!(moved.status, 200, "{moved:?}");
    has_messages(node, "held", &held["messages"]).await;
    take(node, "held-view", IN_STREAM, &held["jobs"]).await;
}

/// The index finds the messages of a topic, and numbers and versions continue.
async fn appends_go_on(node: &Process, accounts: &Value) {
    // The second topic was purged.
    for topic in ["accounts:7", "accounts:8", "accounts:9"] {
        let all = items(&accounts["messages"]).iter();
        let of_topic = Vec::from_iter(all.filter(|kept| kept["message"]["topic"] == topic));
        let path = format!("/v1/streams/accounts/messages?pattern={topic}");
        shows(node, &path, &json!({"messages": of_topic})).await;
    }
    let next = accounts["settings"]["last"].as_u64().unwrap() + 1;
    for (version, expected) in [
        (4, json!({"reason": "wrong_version", "version": 5})),
        (5, json!({"number": next, "version": 6})),
    ] {
        let answer = call(
            node,
            &format!("POST /v1/append/accounts/accounts:7?expect={version} {{}}"),
        )
        .await;
        assert_kept("an append", &answer.json(), &expected);
    }
}

async fn buckets_have_their_values(node: &Process, expected: &Value) {
    let values = by("key", get(node, "/v1/kv/flags/keys").await["values"].take());
    let revisions = fields(&values).map(|(key, value)| (key.clone(), value["revision"].clone()));
    assert_eq!(Value::from_iter(revisions), expected["bucket"]["revisions"]);
    assert_eq!(call(node, "GET /v1/kv/flags/keys/ui.theme").await.body, "blue");
    for key in ["gone", "purged"] {
        assert_eq!(call(node, &format!("GET /v1/kv/flags/keys/{key}")).await.status, 404);
    }
    // The files of this bucket were rewritten without the replaced values.
    for (key, value) in fields(&expected["rewritten"]) {
        shows(node, &format!("/v1/kv/counters/keys/{key}"), value).await;
    }
    if expected.get("rewritten").is_some() {
        // Only a stub is left of the last message of this topic.
        let answer = call(node, "POST /v1/append/ERASED/$nats:erased:deleted?expect=2 {}").await;
        assert_kept("an append", &answer.json(), &json!({"number": 6, "version": 3}));
    }
}

async fn object_has_its_chunks(node: &Process) {
    let about = json!({"name": "logo", "description": "a logo", "nuid": "chunks1", "chunks": 3});
    jetstream_shows(node, "DIRECT.GET.OBJ_files.$O.files.M.bG9nbw==", "", &about).await;
    let mut content = Vec::new();
    for seq in 1..=3 {
        let body = json!({"seq": seq, "next_by_subj": "$O.files.C.chunks1"}).to_string();
        content.extend(request(node, "$JS.API.DIRECT.GET.OBJ_files", &body).await.1);
    }
    assert_eq!(content, Vec::from_iter(0..=u8::MAX).repeat(6));
}

/// The process has its definition and its runs. Run 5 waits for its second step, and ends when workers do the rest.
async fn process_goes_on(node: &Process, archive: &Archive) {
    let process = &archive.expected["process"];
    let path = format!("/v1/processes/{PROCESS}");
    shows(node, &path, &json!({"steps": process["definition"]["steps"]})).await;
    if !has_expired(archive, PROCESS) {
        shows(node, &path, &process["definition"]).await;
        for (run, shown) in fields(&process["runs"]) {
            shows(node, &format!("{path}/runs/{run}"), shown).await;
        }
    }
    for step in ["charge", "ship"] {
        let group = format!("/v1/work/{PROCESS}-{step}");
        let job = eventually(&format!("a job of {group}"), async || {
            let jobs = call(node, &format!("POST {group}/take?wait=1")).await.json();
            jobs.get(0).cloned()
        })
        .await;
        assert_eq!(job["message"]["headers"]["process-run"], "5");
        let done = json!({"op": "done", "job": job["job"]});
        assert_eq!(call(node, &format!("POST {group}/answer {done}")).await.status, 200);
    }

    shows(node, &format!("{path}/runs/5"), &json!({"state": "done"})).await;
}
