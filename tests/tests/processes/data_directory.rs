//! The files in a data directory besides messages: damage costs one record, and one node at a time uses them.

use std::fs;
use std::path::{Path, PathBuf};

use bellwether_tests::program::{Finished, bellwether};
use bellwether_tests::{Lab, Process};
use serde_json::Value;

/// Number of messages and groups that a node has.
const RECORDS: usize = 10;

/// Publishes a message later, and creates a group.
async fn add(node: &Process, number: usize) {
    let mut client = node.client().await;
    let later = format!("/v1/publish/audit/later:{number}?delay=1h");
    assert_eq!(client.post(&later, "text/plain", "x").await.status, 202);
    let group = format!(r#"PUT /v1/groups/g{number} {{"instance":"audit","patterns":["jobs:{number}"]}}"#);
    assert!(client.call(&group).await.status.is_success());
}

/// The newest file of a journal.
fn newest(folder: &Path, name: &str) -> PathBuf {
    let files = fs::read_dir(folder)
        .expect("a folder")
        .map(|file| file.expect("a file").path());
    let is_named = |file: &PathBuf| {
        file.file_name()
            .is_some_and(|file| file.to_string_lossy().starts_with(name))
    };
    files.filter(is_named).max().expect("a journal")
}

/// Goal: a flipped bit costs one record of a journal, and the log, `store verify` and `doctor` name the file, also once
/// the node has replaced it.
#[tokio::test]
async fn a_flipped_bit_costs_one_record_and_is_named() {
    let lab = Lab::default();
    let data = lab.folder().join("a");
    let check = async |command: &str| {
        let mut program = bellwether();
        program.args(command.split(' ')).env("BELLWETHER_DATA_DIR", &data);
        Finished::of(&mut program).await
    };
    let mut a = lab.node("a").start().await;
    for number in 1..RECORDS {
        add(&a, number).await;
    }
    assert_eq!(a.terminate().await, 0);
    // The next change writes all records again, as the first ones of a new file.
    let mut a = lab.node("a").start().await;
    add(&a, RECORDS).await;
    assert_eq!(a.terminate().await, 0);

    let damaged = [
        newest(&data.join("later"), "messages"),
        newest(&data.join("groups/a"), "definitions"),
    ];
    for file in &damaged {
        let mut content = fs::read(file).expect("it can be read");
        let middle = content.len() / 2;
        content[middle] ^= 1;
        fs::write(file, content).expect("it can be written");
    }
    let is_named = |text: &str| {
        damaged
            .iter()
            .all(|file| text.contains(&*file.with_extension("").to_string_lossy()))
    };
    let verified = check("store verify").await;
    assert!(verified.code == Some(1) && is_named(&verified.stderr), "{verified:?}");

    let a = lab.node("a").start().await;
    assert!(
        is_named(&a.log().lines_with("cannot be read").concat()),
        "{}",
        a.log().text()
    );
    let mut client = a.client().await;
    for path in ["/v1/later", "/v1/groups"] {
        let left: Vec<Value> = client.list(path).await;
        assert_eq!(left.len(), RECORDS - 1, "{path}: {left:?}");
    }
    add(&a, RECORDS + 1).await;
    for command in ["store verify", "doctor --offline"] {
        let found = check(command).await;
        assert!(
            found.code != Some(0) && is_named(&(found.stdout.clone() + &found.stderr)),
            "{found:?}"
        );
    }
}

/// Goal: a second process on the data directory of a running node ends with an error that names both, and a crash leaves
/// no lock behind.
#[tokio::test]
async fn one_process_uses_a_data_directory() {
    let lab = Lab::default();
    let mut a = lab.node("a").start().await;
    let data = lab.folder().join("a");
    let owner = format!("{} is in use by process {}, node `a`", data.display(), a.pid());
    lab.node("a").without_secret().fail().await.expect(1, &[&owner]);
    a.client().await.publish("audit", "t", "x").await;
    a.kill().await;
    lab.node("a").start().await;
}

#[tokio::test]
async fn a_throwaway_node_ignores_its_environment_ends_with_its_parent_and_leaves_no_files() {
    use bellwether_tests::Client;
    use bellwether_tests::deadline::{patiently, under_load};
    use bellwether_tests::program::{shell, spawn};
    use tokio::io::{AsyncBufReadExt, BufReader};

    let lab = Lab::default();
    let folder = lab.folder().join("empty");
    fs::create_dir(&folder).unwrap();
    let mut command = shell("bellwether start --throwaway; exit");
    command.envs(["HOME", "TMPDIR", "XDG_STATE_HOME", "BELLWETHER_CONFIG"].map(|name| (name, &folder)));
    let mut parent = spawn(command.env("SECRET_KEY_BASE", lab.secret()).current_dir(&folder));
    let mut lines = BufReader::new(parent.stdout.take().unwrap()).lines();
    let line = under_load("its addresses", lines.next_line()).await.unwrap().unwrap();
    let addresses: Value = serde_json::from_str(&line).unwrap();
    assert!(addresses["nats"].is_string() && addresses["mesh"].is_null(), "{line}");
    let http = addresses["http"].as_str().unwrap().trim_start_matches("http://");
    let mut client = Client::connect(http.parse().unwrap()).await;
    client.publish("audit", "t", "on disk").await;
    let series = client.get("/v1/series").await.body;
    assert!(!series.contains("bellwether.memory_percent"), "{series}");
    assert_eq!(folder.read_dir().unwrap().count(), 1);

    parent.kill().await.unwrap();
    assert_eq!(under_load("its end", lines.next_line()).await.unwrap(), None);
    patiently("its data is gone", async || folder.read_dir().unwrap().count() == 0).await;
}

#[tokio::test]
async fn a_throwaway_node_makes_tokens_and_does_not_wait_for_clients_to_switch() {
    use bellwether_tests::Client;
    use bellwether_tests::deadline::under_load;
    use bellwether_tests::program::{signal, spawn};
    use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

    let lab = Lab::default();
    let config = lab.write("test.toml", "log = 'info'");
    let mut node = spawn(bellwether().args(["start", "--throwaway", "--config"]).arg(config));
    let mut lines = BufReader::new(node.stdout.take().unwrap()).lines();
    let line = under_load("its addresses", lines.next_line()).await.unwrap().unwrap();
    let addresses: Value = serde_json::from_str(&line).unwrap();
    let address = |of: &str| {
        addresses[of]
            .as_str()
            .unwrap()
            .rsplit('/')
            .next()
            .unwrap()
            .parse()
            .unwrap()
    };
    let wanted = r#"POST /v1/tokens {"name":"ann","allow_publish":["events:own"]}"#;
    let made = Client::connect(address("http")).await.call(wanted).await.json();
    let mut ann = Client::connect(address("http"))
        .await
        .with_token(made["token"].as_str().unwrap());
    for (topic, status) in [("own", 200), ("other", 403)] {
        assert_eq!(
            ann.call(&format!("POST /v1/publish/events/{topic} x")).await.status,
            status
        );
    }

    let mut nats = BufReader::new(tokio::net::TcpStream::connect(address("nats")).await.unwrap());
    under_load("its greeting", nats.read_line(&mut String::new()))
        .await
        .unwrap();
    nats.write_all(b"CONNECT {\"protocol\":1}\r\n").await.unwrap();
    signal(&node, rustix::process::Signal::TERM);
    Finished::from_child(node).await.expect(0, &["leaving at once"]);
}
