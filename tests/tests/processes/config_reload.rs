//! Changes of a running node's configuration.

use std::path::{Path, PathBuf};

use bellwether_tests::deadline::{eventually, soon, until};
use bellwether_tests::program::{Finished, bellwether, spawn};
use bellwether_tests::{Item, Lab, Process};
use rcgen::{CertificateParams, KeyPair};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader};

const RELOADED: &str = "configuration reloaded";
const INVALID: &str = "invalid configuration; nothing was changed";
const REPLACED: &str = "certificate replaced";

/// The configuration file of one node.
struct ConfigFile(PathBuf);

impl ConfigFile {
    fn new(lab: &Lab, text: &str) -> Self {
        Self(lab.write("bellwether.toml", text))
    }

    fn write(&self, text: &str) {
        std::fs::write(&self.0, text).unwrap();
    }

    async fn start(&self, lab: &Lab, name: &str) -> Process {
        lab.node(name).config(&self.0).start().await
    }
}

/// Sends SIGHUP, and waits until the log contains another line with `words`.
async fn reload_by_signal(node: &Process, words: &str) {
    let before = node.log().lines_with(words).len();
    node.send_sighup();
    logged(node, words, before + 1).await;
}

/// Waits until the log contains at least `count` lines with `words`.
async fn logged(node: &Process, words: &str, count: usize) {
    until(words, || node.log().lines_with(words).len() >= count).await;
}

#[tokio::test]
async fn changed_permissions_apply_to_open_connections() {
    let lab = Lab::default();
    let rights = |rights: &str| format!("[access]\nanonymous = [\"look\", {rights}]\n");
    let file = ConfigFile::new(&lab, &rights("\"publish events:*\", \"subscribe events:*\""));
    let a = file.start(&lab, "a").await;
    // These connections are opened before the changes, and stay open.
    let mut open = a.client().await;
    let mut narrowed = a.client().await.subscribe(&["events/*"]).await;
    open.publish("events", "t", "1").await;
    assert_eq!(narrowed.message().await.text(), "1");

    file.write(&rights(
        "\"publish events:*\", \"publish audit:*\", \"subscribe events:open\"",
    ));
    reload_by_signal(&a, RELOADED).await;
    open.publish("audit", "t", "allowed now").await;
    open.publish("events", "t", "withheld").await;
    open.publish("events", "open", "2").await;
    assert_eq!(narrowed.message().await.text(), "2");

    file.write(&rights("\"subscribe events:*\""));
    reload_by_signal(&a, RELOADED).await;
    let refused = open.post("/v1/publish/events/t", "text/plain", "x").await;
    refused.expect_error("403 denied", "may not publish to events/t");

    // From now on, clients without credentials are refused.
    file.write("[access]\n[[access.principals]]\nname = \"new\"\n");
    reload_by_signal(&a, RELOADED).await;
    assert_eq!(open.get("/v1/members").await.status, 401);
    let rest = narrowed.rest().await;
    assert!(
        matches!(&rest[..], [.., Item::Error(reason)] if reason == "unauthenticated"),
        "{rest:?}"
    );
}

#[tokio::test]
async fn an_invalid_file_changes_nothing_and_is_reported_with_its_line() {
    let lab = Lab::default();
    let file = ConfigFile::new(&lab, "[limits]\npayload_bytes = 10\n");
    let a = file.start(&lab, "a").await;
    let large = async || {
        let answer = a
            .client()
            .await
            .post("/v1/publish/events/t", "text/plain", "x".repeat(11))
            .await;
        answer.status.as_u16()
    };
    assert_eq!(large().await, 413);

    let too_large = "#".repeat(1 << 20) + "\n";
    for (number, (text, words)) in [
        (too_large.as_str(), "it has more than 1048576 bytes"),
        (
            "[limits]\npayload_bytes = 20\nqueued = 1\n",
            "bellwether.toml:3: unknown key `limits.queued`",
        ),
        (
            "[limits]\npayload_bytes = 20\n[instances.events]\nqueue_messages = 0\n",
            "bellwether.toml:4: `instances.events.queue_messages` is 0",
        ),
        (
            "log = \"=,=\"\n[limits]\npayload_bytes = 20\n",
            "bellwether.toml:1: `log` must be a log filter",
        ),
        (
            "tls_certificate = \"/nowhere.pem\"\ntls_key = \"/nowhere.key\"\n",
            "cannot read /nowhere.pem",
        ),
        (
            "[access]\nanonymous = [\"administer\"]\nrevoked_tokens = \"/\"\n",
            "cannot read the revoked tokens in /",
        ),
    ]
    .into_iter()
    .enumerate()
    {
        file.write(text);
        reload_by_signal(&a, INVALID).await;
        let entry = a.log().lines_with(INVALID).pop().unwrap();
        assert!(entry.contains(words), "{entry}");
        a.run("reload").await.expect(1, &[words]);
        // The log is written in the background: both reloads must be there before the next one is waited for.
        logged(&a, INVALID, 2 * (number + 1)).await;
        assert_eq!(large().await, 413, "{text}");
    }

    file.write("[limits]\npayload_bytes = 20\n");
    assert_eq!(a.ask("reload").await["changed"], json!(["limits.payload_bytes"]));
    assert_eq!(large().await, 200);
    std::fs::remove_file(&file.0).unwrap();
    a.run("reload").await.expect(1, &["cannot read the configuration file"]);
    assert_eq!(large().await, 200);
}

#[tokio::test]
async fn settings_that_need_a_restart_are_reported_until_then() {
    let lab = Lab::default();
    let file = ConfigFile::new(&lab, "");
    let a = file.start(&lab, "a").await;
    let nothing = a.ask("reload").await;
    assert_eq!(nothing["changed"], json!([]));
    assert_eq!(nothing["needs_restart"], json!([]));

    file.write(
        "seeds = [\"127.0.0.1:1\"]\ndrain_timeout_ms = 5000\n\
         [instances.events]\nmax_payload_bytes = 7\nqueue_messages = 99\n",
    );
    let first = a.ask("reload").await;
    assert_eq!(
        first["changed"],
        json!([
            "drain_timeout_ms",
            "instances.events.queue_messages",
            "instances.events.max_payload_bytes"
        ])
    );
    assert_eq!(first["needs_restart"], json!(["seeds"]));
    let all = nothing["unchanged"].as_u64().unwrap();
    assert_eq!(first["unchanged"].as_u64().unwrap(), all - 4);
    let instances: Vec<Value> = a.client().await.list("/v1/instances").await;
    assert_eq!(instances[0]["instance"], "events");
    assert_eq!(
        (
            &instances[0]["max_payload_bytes"],
            &instances[0]["queue_limit_messages"]
        ),
        (&7.into(), &99.into())
    );
    let large = a
        .client()
        .await
        .post("/v1/publish/events/t", "text/plain", "12345678")
        .await;
    large.expect_error("413 too_large", "at most 7");

    let again = a.ask("reload").await;
    assert_eq!(again["changed"], json!([]));
    assert_eq!(again["needs_restart"], json!(["seeds"]));
    let text = a.run("reload").await;
    text.expect(0, &[]);
    let lines: Vec<&str> = text.stdout.lines().collect();
    assert!(lines[0].starts_with("CHANGED  NEEDS RESTART  UNCHANGED"), "{text:?}");
    assert!(lines[1].starts_with("-        seeds"), "{text:?}");
}

#[tokio::test]
async fn changed_secrets_are_validated_and_applied() {
    let lab = Lab::default();
    let write = |text: &str| lab.write("secrets", text);
    let start = lab.node("a").without_secret();
    let a = start.option("--secret-file", write(lab.secret())).start().await;
    let b = lab.node("b").seed(a.mesh()).start().await;
    bellwether_tests::wait_until_linked(&[&a, &b]).await;
    write(&format!("{}\n{}\n", lab.secret(), lab.secret().to_uppercase()));
    assert_eq!(a.ask("reload").await["changed"], json!(["secrets"]));
    write("too short");
    a.run("reload").await.expect(1, &["9 bytes"]);
    let mut on_b = b.client().await.subscribe(&["events/*"]).await;
    assert_eq!(on_b.live(), (2, 2));
    a.client().await.publish("events", "t", "still signed").await;
    assert!(on_b.message().await.signed);
}

#[tokio::test]
async fn the_log_level_can_be_changed() {
    let lab = Lab::default();
    let file = ConfigFile::new(&lab, "");
    let a = file.start(&lab, "a").await;
    assert_eq!(a.log().lines_with(" DEBUG "), [""; 0]);
    file.write("log = \"debug\"\n");
    assert_eq!(a.ask("reload").await["changed"], json!(["log"]));
    eventually("the log has debug lines", async || {
        // The end of a client's connection is logged at debug level.
        drop(a.client().await.subscribe(&["events/*"]).await);
        !a.log().lines_with("DEBUG").is_empty()
    })
    .await;
    file.write("log = \"error\"\n");
    a.ask("reload").await;
    let before = a.log().lines_with(RELOADED).len();
    file.write("");
    // This reload is still logged at the previous level, and so not at all; the next one is.
    a.ask("reload").await;
    reload_by_signal(&a, RELOADED).await;
    assert!(a.log().lines_with(RELOADED).len() > before);
}

/// Creates a self-signed certificate for the lab's address. Returns it and its key in PEM.
fn certificate(lab: &Lab) -> [String; 2] {
    let key = KeyPair::generate().unwrap();
    let certificate = CertificateParams::new([lab.ip().to_string()]).unwrap();
    [certificate.self_signed(&key).unwrap().pem(), key.serialize_pem()]
}

#[tokio::test]
async fn a_new_certificate_is_used_for_new_connections_only() {
    let lab = Lab::default();
    let files = ["server.pem", "server.key"].map(|name| lab.folder().join(name));
    let install = |[certificate, key]: &[String; 2]| {
        std::fs::write(&files[0], certificate).unwrap();
        std::fs::write(&files[1], key).unwrap();
    };
    let [old, new] = [certificate(&lab), certificate(&lab)];
    let authorities = [lab.write("old.pem", &old[0]), lab.write("new.pem", &new[0])];
    install(&old);
    let start = lab.node("a").option("--tls-certificate", &files[0]);
    let a = start.option("--tls-key", &files[1]).start().await;
    let started = a.log().lines_with("http=\"https://").pop();
    let started = started.expect("the node listens with TLS");
    let url = started
        .split("http=\"")
        .nth(1)
        .and_then(|rest| rest.split('"').next())
        .unwrap();
    let trusting = |authority: &Path, arguments: &[&str]| {
        let mut command = bellwether();
        command.args(["--node", url, "--ca"]).arg(authority).args(arguments);
        command
    };
    let mut stream = spawn(&mut trusting(
        &authorities[0],
        &["sub", "events", "*", "--no-reconnect"],
    ));
    let mut errors = BufReader::new(stream.stderr.take().unwrap()).lines();
    let live = errors.next_line().await.unwrap().unwrap();
    assert!(live.contains("live on 1 of 1"), "{live}");

    install(&new);
    logged(&a, REPLACED, 1).await;
    let by_old = Finished::of(&mut trusting(&authorities[0], &["members"])).await;
    assert_eq!(by_old.code, Some(1), "{by_old:?}");
    let publish = ["pub", "events", "t", "both are open"];
    Finished::of(&mut trusting(&authorities[1], &publish))
        .await
        .expect(0, &[]);
    let mut lines = BufReader::new(stream.stdout.take().unwrap()).lines();
    let line = soon("the old stream still receives messages", lines.next_line()).await;
    let line = line.unwrap().unwrap();
    assert!(line.contains("both are open"), "{line}");

    // A key that does not match the certificate is refused, and the listener keeps the previous certificate.
    std::fs::write(&files[1], &old[1]).unwrap();
    logged(&a, "the certificate on disk cannot be used", 1).await;
    reload_by_signal(&a, INVALID).await;
    let entry = a.log().lines_with(INVALID).pop().unwrap();
    assert!(entry.contains("does not go with the key"), "{entry}");
    Finished::of(&mut trusting(&authorities[1], &publish))
        .await
        .expect(0, &[]);

    // The other file follows. The reload may come first and is then the one that takes the certificate over.
    std::fs::write(&files[0], &old[0]).unwrap();
    reload_by_signal(&a, RELOADED).await;
    let by_reload = a.log().lines_with(RELOADED).pop().unwrap().contains("tls_certificate");
    logged(&a, REPLACED, if by_reload { 1 } else { 2 }).await;
    Finished::of(&mut trusting(&authorities[0], &publish))
        .await
        .expect(0, &[]);
}

/// Several reloads at the same time, by clients and by a signal, are carried out one after the other.
#[tokio::test]
async fn concurrent_reloads_run_one_after_the_other() {
    let lab = Lab::default();
    let file = ConfigFile::new(&lab, "");
    let a = file.start(&lab, "a").await;
    file.write("[limits]\nconnections = 77\n");
    let (mut one, mut other, mut third) = (a.client().await, a.client().await, a.client().await);
    a.send_sighup();
    let path = "/v1/reload";
    let (one, other, third) = tokio::join!(
        one.post(path, "", ""),
        other.post(path, "", ""),
        third.post(path, "", "")
    );
    let mut changed = 0;
    for answer in [one, other, third] {
        assert_eq!(answer.status, 200, "{answer:?}");
        changed += answer.parse::<Value>()["changed"].as_array().unwrap().len();
    }
    // Only the first one has changed anything.
    logged(&a, RELOADED, 4).await;
    let by_signal = a.log().lines_with("by=\"SIGHUP\"").pop().unwrap();
    assert_eq!(
        changed + usize::from(by_signal.contains("limits.connections")),
        1,
        "{by_signal}"
    );
}
