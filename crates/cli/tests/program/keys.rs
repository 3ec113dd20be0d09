use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bellwether_lock::Mutex;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::program::fake_node::{FakeNode, accept, read_request, respond};
use crate::program::node::RunningNode;
use crate::program::run::{Run, bellwether, run, words};

const OLD: &str = "a-secret-of-the-cluster-with-enough-bytes";
const NEW: &str = "the-secret-that-is-to-take-the-olds-place";

/// A key file in a temporary directory.
struct TestKeyFile {
    _folder: TempDir,
    file: PathBuf,
}

impl TestKeyFile {
    fn new(secrets: &[&str]) -> Self {
        let folder = TempDir::new().unwrap();
        let file = folder.path().join("secrets");
        fs::write(&file, secrets.join("\n")).unwrap();
        fs::set_permissions(&file, fs::Permissions::from_mode(0o600)).unwrap();
        Self { _folder: folder, file }
    }

    fn path(&self) -> &str {
        self.file.to_str().unwrap()
    }

    fn text(&self) -> String {
        let mode = fs::metadata(&self.file).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        fs::read_to_string(&self.file).unwrap()
    }

    /// `bellwether keys …`, with a text on its standard input.
    fn keys(&self, node: &str, arguments: &[&str], input: &str) -> Run {
        let mut command = bellwether(&[&["--node", node, "keys"], arguments, &["--file", self.path()]].concat());
        let run = Run::with_input(&mut command, input);
        for secret in [OLD, NEW] {
            assert!(!run.stdout.contains(secret) && !run.stderr.contains(secret), "{run:?}");
        }
        run
    }
}

/// The state of a fake node: its reports, and how often it was asked to reload.
#[derive(Default)]
struct FakeState {
    /// Keys of the node itself; a reload reads them from the file.
    keys: Vec<String>,
    /// Name, state and keys of each member.
    members: Vec<(&'static str, &'static str, Option<Vec<String>>)>,
    reloads: usize,
    /// The node does not support `POST /v1/reload`.
    lacks_reload: bool,
    /// The caller may make the node reload its file, but may not list its keys.
    denies_listing: bool,
}

fn listed(ids: &[String]) -> Value {
    let keys = ids.iter().enumerate();
    keys.map(|(place, id)| json!({"id": id, "signs": place == 0})).collect()
}

/// Runs a fake node that answers requests about keys until the test ends.
fn run_fake_node(state: FakeState, file: &Path) -> (String, Arc<Mutex<FakeState>>) {
    let (state, file) = (Arc::new(Mutex::new(state)), file.to_owned());
    let node = FakeNode::bind();
    let (url, shared) = (node.url.clone(), state.clone());
    node.run_script(move |listener: &TcpListener| {
        loop {
            let (mut connection, shared, file) = (accept(listener), shared.clone(), file.clone());
            std::thread::spawn(move || {
                while let Some(request) = read_request(&mut connection) {
                    let mut state = shared.lock();
                    match request.first_line.as_str() {
                        "GET /v1/keys HTTP/1.1" if state.denies_listing => {
                            let response = json!({"error": "the token is not valid", "reason": "unauthenticated"});
                            respond(&mut connection, "401 Unauthorized", &response.to_string());
                        }
                        "GET /v1/keys HTTP/1.1" => {
                            let members = state.members.iter().map(|(node, state, keys)| {
                                json!({"node": node, "state": state, "keys": keys.as_deref().map(listed)})
                            });
                            let members: Vec<Value> = members.collect();
                            let response = json!({"keys": listed(&state.keys), "members": members});
                            respond(&mut connection, "200 OK", &response.to_string());
                        }
                        "POST /v1/reload HTTP/1.1" if state.lacks_reload => {
                            let response = json!({"error": "nothing is at /v1/reload", "reason": "unknown_path"});
                            respond(&mut connection, "404 Not Found", &response.to_string());
                        }
                        "POST /v1/reload HTTP/1.1" => {
                            state.reloads += 1;
                            state.keys = ids_of(&file);
                            respond(&mut connection, "200 OK", r#"{"changed":["secrets"]}"#);
                        }
                        other => panic!("{other}"),
                    }
                }
            });
        }
    });
    (url, state)
}

/// The IDs of the keys in a file.
fn ids_of(file: &Path) -> Vec<String> {
    let unreachable = "http://127.0.0.1:1";
    let listed = run(&words(&format!(
        "--node {unreachable} keys list --file {} --format json",
        file.display()
    )));
    assert_eq!(listed.code, Some(0), "{listed:?}");
    let rows: Vec<Value> = serde_json::from_str(&listed.stdout).unwrap();
    rows.iter().map(|row| row["key"].as_str().unwrap().to_owned()).collect()
}

fn id(secret: &str) -> String {
    ids_of(&TestKeyFile::new(&[secret]).file).remove(0)
}

#[test]
fn a_secret_is_replaced_in_three_steps_while_the_node_follows() {
    let key_file = TestKeyFile::new(&[OLD]);
    let (old, new) = (id(OLD), id(NEW));
    let members = vec![("b", "alive", Some(vec![old.clone()]))];
    let state = FakeState {
        keys: vec![old.clone()],
        members,
        ..FakeState::default()
    };
    let (node, state) = run_fake_node(state, &key_file.file);
    let keys = |arguments: &[&str], input: &str| key_file.keys(&node, arguments, input);

    let added = keys(&["add"], &format!("{NEW}\n"));
    assert_eq!(added.output().trim(), new.as_str());
    assert_eq!(key_file.text(), format!("{OLD}\n{NEW}\n"));
    assert_eq!(state.lock().reloads, 1);

    // b still lacks the new key.
    let refused = keys(&["promote", &new], "");
    refused.expect_failure(1, &["not promoted: b would refuse"]);
    assert_eq!(key_file.text(), format!("{OLD}\n{NEW}\n"));
    let rows = keys(&["list", "--format", "json"], "").json();
    let expected = json!([
        {"key": old, "signs": true, "loaded": true, "lacking": [], "signers": ["b"], "tokens": []},
        {"key": new, "signs": false, "loaded": true, "lacking": ["b"], "signers": [], "tokens": []},
    ]);
    assert_eq!(rows, expected);

    state.lock().members[0].2 = Some(vec![old.clone(), new.clone()]);
    let promoted = keys(&["promote", &new], "");
    assert_eq!(promoted.output().trim(), new.as_str());
    assert_eq!(key_file.text(), format!("{NEW}\n{OLD}\n"));

    let refused = keys(&["remove", &old], "");
    refused.expect(1, &["not removed: b would be refused"]);
    state.lock().members[0].2 = Some(vec![new.clone(), old.clone()]);
    keys(&["remove", &old], "").output();
    assert_eq!(key_file.text(), format!("{NEW}\n"));
    let state = state.lock();
    assert_eq!((state.reloads, &state.keys), (3, &vec![new]));
}

/// The command for the new key, the keys of the node itself, the state of another member and the keys that it reports,
/// and the error.
const REFUSED: &str = "\
promote: old new: suspect => the keys of b are not known: no link
promote: old: suspect old new => the running node has no key
promote: old new: down => it is down, and may come back with other keys
remove: old new: suspect => the keys of b are not known: no link
remove: new old: suspect old new => still signs with it
remove: other: suspect old new => the running node has no key
remove: old new: down => it is down, and may come back with other keys";

#[test]
fn a_change_that_would_cut_off_a_member_is_refused_unless_forced() {
    let (old, new) = (id(OLD), id(NEW));
    let ids = |names: &str| -> Vec<String> {
        let id_of = |name| match name {
            "old" => old.clone(),
            "new" => new.clone(),
            _ => id(&NEW.to_uppercase()),
        };
        names.split(' ').map(id_of).collect()
    };
    for case in REFUSED.lines() {
        let (case, expected) = case.split_once(" => ").unwrap();
        let [command, own, member] = case.split(": ").collect::<Vec<_>>()[..] else {
            panic!("{case}")
        };
        let (state, reported) = match member.split_once(' ') {
            Some((_, reported)) => ("suspect", Some(ids(reported))),
            None if member == "down" => ("down", None),
            None => ("suspect", None),
        };
        let key_file = TestKeyFile::new(&[OLD, NEW]);
        let state = FakeState {
            keys: ids(own),
            members: vec![("b", state, reported)],
            ..FakeState::default()
        };
        let (node, _state) = run_fake_node(state, &key_file.file);
        key_file.keys(&node, &[command, &new], "").expect(1, &[expected]);
        assert_eq!(key_file.text(), format!("{OLD}\n{NEW}"), "{expected}");
        let forced = [command, &new, "--force", "--no-reload"];
        key_file.keys(&node, &forced, "").output();
        assert_ne!(key_file.text(), format!("{OLD}\n{NEW}"), "{expected}");
    }
}

#[test]
fn the_signing_key_and_an_unknown_key_are_refused_even_if_forced() {
    let key_file = TestKeyFile::new(&[OLD, NEW]);
    let unreachable = "http://127.0.0.1:1";
    for (arguments, expected) in [
        (["remove", &id(OLD)], "the signing key"),
        (["remove", "0123456789abcdef"], "has no key 0123456789abcdef"),
        (["promote", "0123456789abcdef"], "has no key 0123456789abcdef"),
    ] {
        let refused = key_file.keys(unreachable, &[&arguments[..], &["--force", "--no-reload"]].concat(), "");
        refused.expect(1, &[expected]);
    }
    let wrong = key_file.keys(unreachable, &["promote", "0123"], "");
    wrong.expect(2, &["16 hexadecimal digits"]);
    assert_eq!(key_file.text(), format!("{OLD}\n{NEW}"));
}

#[test]
fn a_key_file_that_is_missing_or_readable_by_others_is_refused() {
    let key_file = TestKeyFile::new(&[OLD]);
    fs::set_permissions(&key_file.file, fs::Permissions::from_mode(0o644)).unwrap();
    let refused = key_file.keys("http://127.0.0.1:1", &["add", "--no-reload"], NEW);
    refused.expect(2, &["mode 0644"]);
    let nowhere = run(&["keys", "list"]);
    nowhere.expect(2, &["no key file is named"]);
    let valued = Run::of(bellwether(&["keys", "list"]).env("SECRET_KEY_BASE", OLD));
    valued.expect(2, &["SECRET_KEY_BASE, which this program cannot change"]);
    fs::set_permissions(&key_file.file, fs::Permissions::from_mode(0o600)).unwrap();
    let named = Run::of(
        bellwether(&["--node", "http://127.0.0.1:1", "keys", "list"]).env("SECRET_KEY_BASE_FILE", &key_file.file),
    );
    assert_eq!(named.code, Some(0), "{named:?}");
    assert!(
        named.stdout.contains(&id(OLD)) && named.stderr.contains("only what is in the file"),
        "{named:?}"
    );
}

#[test]
fn a_node_that_cannot_reload_is_reported_as_a_failure() {
    let key_file = TestKeyFile::new(&[OLD]);
    let old_node = FakeState {
        keys: vec![id(OLD)],
        lacks_reload: true,
        ..FakeState::default()
    };
    let (node, _state) = run_fake_node(old_node, &key_file.file);
    let added = key_file.keys(&node, &["add"], NEW);
    assert_eq!(added.code, Some(1), "{added:?}");
    assert_eq!(added.stdout.trim(), id(NEW).as_str(), "{added:?}");
    assert!(
        added.stderr.contains("the key file is changed, but") && added.stderr.contains("SIGHUP"),
        "{added:?}"
    );
    assert_eq!(key_file.text(), format!("{OLD}\n{NEW}\n"));
}

#[test]
fn a_step_that_has_failed_after_the_change_of_the_file_can_be_repeated() {
    let key_file = TestKeyFile::new(&[OLD]);
    let loaded = FakeState {
        keys: vec![id(OLD)],
        ..FakeState::default()
    };
    let (node, state) = run_fake_node(loaded, &key_file.file);
    for (step, input, keys) in [(&["add"][..], NEW, 2), (&["remove", &id(NEW)], "", 1)] {
        state.lock().lacks_reload = true;
        key_file
            .keys(&node, step, input)
            .expect(1, &["the key file is changed"]);
        state.lock().lacks_reload = false;
        key_file.keys(&node, step, input).expect(0, &[]);
        assert_eq!(state.lock().keys.len(), keys);
    }
}

#[test]
fn a_key_stays_until_the_tokens_that_it_has_signed_are_replaced() {
    let key_file = TestKeyFile::new(&[NEW, OLD]);
    let config = key_file.file.with_file_name("node.toml");
    fs::write(&config, "[access]\nanonymous = [\"look\", \"administer\"]\n").unwrap();
    let files = ["--secret-file", key_file.path(), "--config", config.to_str().unwrap()];
    let node = RunningNode::start_with(&[&files[..], &["--listen", "127.0.0.1:0"]].concat());
    let use_token_of = |secret: &str| {
        let mut new = bellwether(&words("token new --name billing --allow-publish events:*"));
        let token = Run::of(new.env("SECRET_KEY_BASE", secret));
        node.run(&["pub", "events", "t", "x", "--token", token.output().trim()])
            .output();
    };
    use_token_of(OLD);
    let listed = key_file.keys(&node.url, &["list", "--format", "json"], "").json();
    assert!(
        listed[1]["tokens"][0].as_str().unwrap().starts_with("billing ("),
        "{listed}"
    );
    let remove = || key_file.keys(&node.url, &["remove", &id(OLD)], "");
    remove().expect(1, &["billing (", "--force"]);
    use_token_of(NEW);
    remove().expect(0, &[]);
    node.stop();
}

/// The caller's token may have become invalid with the key that was removed.
#[test]
fn a_caller_who_may_not_list_the_keys_gets_a_note_and_no_failure() {
    let key_file = TestKeyFile::new(&[OLD, NEW]);
    let closed = FakeState {
        keys: vec![id(OLD), id(NEW)],
        denies_listing: true,
        ..FakeState::default()
    };
    let (node, state) = run_fake_node(closed, &key_file.file);
    let removed = key_file.keys(&node, &["remove", &id(NEW), "--force"], "");
    assert_eq!(state.lock().reloads, 1);
    let invalid = format!("tokens signed with {} are no longer valid", id(NEW));
    removed.expect(0, &[&invalid, "but they could not be checked"]);
}

/// A node without a socket for its key file.
#[test]
fn a_change_that_cannot_be_seen_at_the_node_is_a_failure() {
    let key_file = TestKeyFile::new(&[OLD]);
    let other_file = TestKeyFile::new(&[OLD]);
    let (node, _state) = run_fake_node(FakeState::default(), &other_file.file);
    let replaced = key_file.keys(&node, &["replace"], NEW);
    replaced.expect(1, &["they are not those of the file"]);
    assert_eq!(key_file.text(), format!("{NEW}\n"));
}

/// The IDs that are computed from the file are those that a real node reports.
#[test]
fn a_running_node_shows_the_keys_of_its_file() {
    let key_file = TestKeyFile::new(&[NEW, OLD]);
    let node = RunningNode::start_with(&["--secret-file", key_file.path(), "--listen", "127.0.0.1:0"]);
    let list = key_file.keys(&node.url, &["list"], "");
    assert_eq!((list.code, list.stderr.as_str()), (Some(0), ""), "{list:?}");
    let rows: Vec<Vec<&str>> = list
        .stdout
        .lines()
        .map(|line| line.split_whitespace().collect())
        .collect();
    assert_eq!(rows[0], ["KEY", "SIGNS", "LOADED", "LACKING", "SIGNERS", "TOKENS"]);
    assert_eq!(rows[1][..3], [id(NEW).as_str(), "yes", "yes"]);
    assert_eq!(rows[2][..3], [id(OLD).as_str(), "no", "yes"]);
}
