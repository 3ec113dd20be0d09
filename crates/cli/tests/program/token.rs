use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;
use std::path::Path;

use serde_json::Value;
use tempfile::TempDir;

use crate::program::fake_node::FakeNode;
use crate::program::node::RunningNode;
use crate::program::run::{Run, bellwether, run, words};

const SECRET: &str = "a-secret-of-the-cluster-with-enough-bytes";

/// The program with the secret of the nodes.
fn with_secret(arguments: &[&str]) -> Run {
    Run::of(bellwether(arguments).env("SECRET_KEY_BASE", SECRET))
}

fn new_token(arguments: &[&str]) -> String {
    let created = with_secret(&[&["token", "new", "--name", "web"], arguments].concat());
    assert_eq!((created.code, created.stderr.as_str()), (Some(0), ""), "{created:?}");
    created.stdout.trim_end().to_owned()
}

fn show(token: &str) -> (Run, Value) {
    let shown = with_secret(&["token", "show", token]);
    let json = serde_json::from_str(&shown.stdout).unwrap();
    (shown, json)
}

/// Runs the program with a text on its standard input.
fn with_stdin(arguments: &[&str], text: &str) -> Run {
    Run::with_input(bellwether(arguments).env("SECRET_KEY_BASE", SECRET), text)
}

#[test]
fn a_token_shows_the_arguments_that_it_was_created_with() {
    let token = new_token(&words(
        "--allow-publish metrics:* --allow-publish events/orders:+ --deny-subscribe * --look --expires 12h",
    ));
    assert!(token.starts_with("bwt1_"), "{token}");
    let (shown, json) = show(&token);
    assert_eq!(shown.code, Some(0), "{shown:?}");
    assert_eq!((&json["name"], &json["cluster"]), (&"web".into(), &"bellwether".into()));
    assert_eq!((&json["verified"], &json["expired"]), (&true.into(), &false.into()));
    let lasts = json["expires_at"].as_u64().unwrap() - json["issued_at"].as_u64().unwrap();
    assert_eq!(lasts, 12 * 3_600);
    let may = serde_json::json!({
        "allow_publish": ["metrics:*", "events:orders:+"], "deny_subscribe": ["*"], "look": true
    });
    assert_eq!(json["may"], may);
    assert_eq!(
        with_stdin(&["token", "show", "-"], &format!("{token}\n")).stdout,
        shown.stdout
    );

    let (_, json) = show(&new_token(&[]));
    let lasts = json["expires_at"].as_u64().unwrap() - json["issued_at"].as_u64().unwrap();
    assert_eq!(lasts, 30 * 86_400);
}

#[test]
fn a_token_of_another_secret_or_cluster_is_not_verified() {
    let token = new_token(&[]);
    let other = Run::of(bellwether(&["token", "show", &token]).env("SECRET_KEY_BASE", SECRET.to_uppercase()));
    other.expect(1, &["not signed with the secret"]);
    assert!(other.stdout.contains("\"verified\": false"), "{other:?}");
    let other = with_secret(&["token", "show", "--cluster", "lab", &token]);
    assert_eq!(other.code, Some(1), "{other:?}");
    let unknown = run(&["token", "show", &token]);
    assert_eq!(unknown.code, Some(1), "{unknown:?}");
    assert!(unknown.stdout.contains("\"verified\": null"), "{unknown:?}");
    let none = with_secret(&["token", "show", "bwt1_abc"]);
    assert_eq!((none.code, none.stdout.as_str()), (Some(1), ""), "{none:?}");
    assert!(!none.stderr.contains("abc"), "{none:?}");
}

#[test]
fn invalid_arguments_for_a_token_are_refused() {
    for (arguments, expected) in [
        (&["--allow-publish", "metric:*"][..], "no instance `metric`"),
        (&["--allow-subscribe", "metrics"], "names no topics"),
        (&["--expires", "366d"], "up to a year"),
        (&["--expires", "0s"], "up to a year"),
        (&["--expires", "500ms"], "up to a year"),
        (&["--expires", "soon"], "`30d`"),
    ] {
        let refused = with_secret(&[&["token", "new", "--name", "web"], arguments].concat());
        refused.expect_failure(2, &[expected]);
    }
    let unnamed = with_secret(&["token", "new", "--name", "a b"]);
    unnamed.expect(2, &["`a b` cannot be a name"]);
    let secretless = run(&["token", "new", "--name", "web"]);
    secretless.expect(2, &["SECRET_KEY_BASE"]);
}

#[test]
fn a_revoked_token_is_on_the_list_once() {
    let folder = TempDir::new().unwrap();
    let list = folder.path().join("revoked");
    let file = list.to_str().unwrap();
    let revoke = |token: &str, input: &str| with_stdin(&["token", "revoke", token, "--file", file], input);
    let token = new_token(&[]);
    let id = show(&token).1["id"].as_str().unwrap().to_owned();
    assert_eq!(revoke(&id, "").output().trim_end(), id.as_str());
    revoke("-", &token).output();
    assert_eq!(fs::read_to_string(&list).unwrap(), format!("{id}\n"));
    revoke(&new_token(&[]), "").output();
    let text = fs::read_to_string(&list).unwrap();
    assert_eq!(text.lines().count(), 2, "{text}");
    assert!(!text.contains("bwt1_"), "{text}");
    revoke("deadbeef", "").expect(2, &[]);
}

#[test]
fn a_link_needs_no_node_stands_for_its_token_and_warns_if_it_gives_no_rights() {
    let new = format!(
        "token new --name ann --link https://a.example --node {}",
        FakeNode::bind().url
    );
    with_secret(&words(&new)).expect(0, &["warning: this link gives no rights", "--role viewer"]);
    let made = with_secret(&words(&format!("{new} --role viewer")));
    made.expect(0, &["no links for other hosts", "cannot reach a node"]);
    assert!(!made.stderr.contains("warning"), "{made:?}");
    let link = made.stdout.trim_end();
    let (shown, json) = show(link.strip_prefix("https://a.example/dashboard#token=").unwrap());
    assert_eq!(show(link).0.output(), shown.stdout);

    let folder = TempDir::new().unwrap();
    let list = folder.path().join("revoked");
    let both = format!("{link}\n{}\n", link.replace("a.example", "b.example"));
    for (given, input) in [(link, ""), ("-", both.as_str())] {
        let revoked = with_stdin(&["token", "revoke", given, "--file", list.to_str().unwrap()], input);
        assert_eq!(revoked.output().trim_end(), json["id"]);
    }
}

/// A node with this configuration, the secret and a listener of each kind, and the folder of its files.
fn node_with_listeners(text: &str) -> (RunningNode, TempDir) {
    let folder = TempDir::new().unwrap();
    let path = |name: &str| folder.path().join(name).display().to_string();
    let (config, socket) = (path("bellwether.toml"), path("a.sock"));
    fs::write(&config, text.replace("{folder}", &folder.path().display().to_string())).unwrap();
    let arguments = format!("--config {config} --listen 127.0.0.1:0 --nats 127.0.0.1:0 --socket {socket}");
    let (node, _) = RunningNode::started(&words(&arguments), &[("SECRET_KEY_BASE", SECRET)]);
    (node, folder)
}

/// Sends a request. Returns the status, and the stream to read on from.
fn send_request(stream: impl Read + Write, request: &str, token: Option<&str>) -> (u16, impl BufRead) {
    let mut stream = BufReader::new(stream);
    let bearer = token.map_or(String::new(), |token| format!("Authorization: Bearer {token}\r\n"));
    let head = format!("{request} HTTP/1.1\r\nHost: 127.0.0.1\r\n{bearer}Content-Length: 0\r\n\r\n");
    stream.get_mut().write_all(head.as_bytes()).unwrap();
    let mut line = String::new();
    stream.read_line(&mut line).unwrap();
    (line.split(' ').nth(1).unwrap().parse().unwrap(), stream)
}

#[test]
fn a_node_requires_tokens_recognizes_local_users_and_rejects_revoked_tokens() {
    let own = fs::metadata(TempDir::new().unwrap().path()).unwrap().uid();
    let (node, folder) = node_with_listeners(&format!(
        "[access]\nrevoked_tokens = \"{{folder}}/revoked\"\n[[access.principals]]\nname = \"me\"\nuid = [{own}]\nlook = true\n"
    ));
    assert!(node.field("nats").starts_with("nats://127.0.0.1:"));
    assert!(Path::new(node.field("socket")).exists());

    let token = new_token(&["--allow-publish", "events:*", "--allow-subscribe", "events:*"]);
    let publish = "POST /v1/publish/events/a";
    assert_eq!(send_request(node.connect(), publish, None).0, 401);
    assert_eq!(send_request(node.connect(), publish, Some(&token)).0, 200);
    assert_eq!(
        send_request(node.connect(), "POST /v1/publish/alerts/a", Some(&token)).0,
        403
    );
    assert_eq!(send_request(node.connect(), "GET /healthz", None).0, 200);
    let socket = || UnixStream::connect(node.field("socket")).unwrap();
    assert_eq!(send_request(socket(), "GET /v1/members", None).0, 200);
    assert_eq!(send_request(socket(), publish, None).0, 403);

    let list = folder.path().join("revoked");
    assert_eq!(
        run(&["token", "revoke", &token, "--file", list.to_str().unwrap()]).code,
        Some(0)
    );
    // Wait until the node has noticed the change.
    while send_request(node.connect(), publish, Some(&token)).0 != 401 {}

    // The token stays revoked while the list is missing, even if the node reloads its configuration.
    fs::remove_file(&list).unwrap();
    let ops = new_token(&["--administer"]);
    assert_eq!(send_request(node.connect(), "POST /v1/reload", Some(&ops)).0, 200);
    assert_eq!(send_request(node.connect(), publish, Some(&token)).0, 401);

    let path = node.field("socket").to_owned();
    let log = node.stop();
    assert!(!Path::new(&path).exists());
    assert!(log.contains("clients are refused"), "{log}");
    assert!(log.contains("revoked_token"), "{log}");
    assert!(!log.contains("bwt1_") && !log.contains(SECRET), "{log}");
}

#[test]
fn a_listener_for_other_hosts_needs_tls_and_access_control() {
    for listener in ["--http", "--nats"] {
        let refused = run(&["start", "--name", "a", listener, "0.0.0.0:0"]);
        refused.expect(2, &[listener, "tls_certificate"]);
    }
    let missing = run(&words(
        "start --name a --tls-certificate /nowhere.pem --tls-key /nowhere.key",
    ));
    missing.expect(1, &["cannot read /nowhere.pem"]);
}

#[test]
fn a_socket_that_is_in_use_is_reported() {
    let folder = TempDir::new().unwrap();
    let path = folder.path().join("a.sock");
    let _taken = std::os::unix::net::UnixListener::bind(&path).unwrap();
    let refused = run(&words(&format!(
        "start --name a --http off --socket {}",
        path.display()
    )));
    refused.expect(1, &["already in use", "--socket"]);
}

#[test]
fn watching_a_bucket_needs_only_the_right_to_receive_its_keys() {
    let folder = TempDir::new().unwrap();
    let config = folder.path().join("node.toml");
    fs::write(&config, "[access]\n").unwrap();
    let arguments = ["--config", config.to_str().unwrap(), "--listen", "127.0.0.1:0"];
    let (node, _) = RunningNode::started(&arguments, &[("SECRET_KEY_BASE", SECRET)]);
    let run_as = |rights: &str, line: &str| node.run(&words(&format!("{line} --token {}", new_token(&words(rights)))));
    for line in ["kv create config", "kv set config rate 17"] {
        run_as("--look --administer --allow-publish *", line).expect(0, &[]);
    }
    let watched = run_as(
        "--allow-subscribe events:$nats:$KV:config:*",
        "kv watch config --count 1",
    );
    assert_eq!(watched.output(), "1  rate  17\n");
    node.stop();
}
