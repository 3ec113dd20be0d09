//! `bellwether backup` and `restore`, and `store` on the files of streams.

mod comparison;
mod mesh;

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use bellwether_tests::Lab;
use bellwether_tests::deadline::SOON;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::program::node::RunningNode;
use crate::program::run::{Run, run, words};

fn on(node: &RunningNode, line: &str) -> Run {
    node.run(&words(line))
}

/// Repeats `attempt` until it succeeds. Panics with its last error if that takes far too long.
#[track_caller]
#[expect(clippy::disallowed_methods, reason = "these tests have no runtime")]
fn eventually<T>(mut attempt: impl FnMut() -> Result<T, String>) -> T {
    let deadline = Instant::now() + 3 * SOON;
    loop {
        match attempt() {
            Ok(value) => return value,
            Err(why) => assert!(Instant::now() < deadline, "{why}"),
        }
        sleep(Duration::from_millis(50));
    }
}

/// A node with two streams, a bucket, work groups and event types.
fn filled() -> RunningNode {
    let node = RunningNode::start();
    for line in [
        r#"catalogue set paid {"type":"object"} --topic orders:*"#,
        r#"catalogue set paid {"required":["total"]}"#,
        r#"catalogue set paid {"type":"object"}"#,
        r#"catalogue set sent {"type":"object"} --topic letters:*"#,
        "streams create orders events orders:* --max-age 365d",
        "streams create bills events bills:*",
        "groups set totals --stream orders --max-deliveries 9",
        "groups set mail events letters:*",
        "streams append orders orders:1 --expect 0 order-one",
        "streams append orders orders:2 --expect 0 a-password",
        "streams append orders orders:1 --expect 1 order-three",
        "streams purge orders orders:2",
        "streams append bills bills:1 --expect 0 bill-one",
        "streams append bills bills:1 --expect 1 bill-two",
        "streams append bills bills:1 --expect 2 bill-three",
        "kv create settings",
        "kv set settings theme old-value",
        "kv set settings theme dark",
    ] {
        on(&node, line).output();
    }
    node
}

fn position_of(text: &str, bytes: &[u8]) -> Option<usize> {
    bytes.windows(text.len()).position(|bytes| bytes == text.as_bytes())
}

/// The file of a stream that has this text.
fn file_with(data_dir: &Path, text: &str) -> PathBuf {
    let folders = fs::read_dir(data_dir.join("streams/a")).unwrap().flatten();
    let files = folders.flat_map(|folder| fs::read_dir(folder.path()).into_iter().flatten().flatten());
    let mut files = files.map(|file| file.path());
    let has_text = |file: &PathBuf| fs::read(file).is_ok_and(|bytes| position_of(text, &bytes).is_some());
    files.find(has_text).unwrap()
}

fn damage(file: &Path, text: &str) {
    let mut bytes = fs::read(file).unwrap();
    let at = position_of(text, &bytes).unwrap();
    bytes[at] ^= 1;
    fs::write(file, bytes).unwrap();
}

/// Each stream with its state, whatever the exit code.
fn states(run: &Run) -> String {
    let rows: Vec<Value> = serde_json::from_str(&run.stdout).unwrap_or_else(|_| panic!("{run:?}"));
    let state = |row: &Value| format!("{} {}", row["stream"].as_str().unwrap(), row["state"].as_str().unwrap());
    rows.iter().map(state).collect::<Vec<_>>().join(", ")
}

fn store(data_dir: &Path, line: &str) -> Run {
    run(&words(&format!("store {line} --data-dir {}", data_dir.display())))
}

/// Stops a node, and returns the lab with its data.
fn stopped(node: RunningNode) -> Lab {
    let lab = node.lab.clone();
    node.stop();
    lab
}

#[test]
fn everything_is_restored_at_another_node_and_nothing_is_overwritten() {
    let (node, folder) = (filled(), TempDir::new().unwrap());
    let path = folder.path().join("all");
    let file = path.display();
    let saved = on(&node, &format!("backup {file} --format json"));
    saved.expect(0, &["saving orders (", " of 3)"]);
    assert_eq!(states(&saved), "KV_settings saved, bills saved, orders saved");
    let bytes = fs::read(&path).unwrap();
    assert_eq!(
        ["a-password", "old-value"].map(|text| position_of(text, &bytes)),
        [None; 2]
    );
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o077, 0);
    on(&node, &format!("backup {file}")).expect_failure(1, &["exists already"]);
    on(&node, &format!("backup {file}2 nosuch")).expect_failure(1, &["there is no stream `nosuch`"]);
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);

    let (other, _) = RunningNode::in_lab(Lab::default(), &["--name", "b"], &[]);
    on(&other, &format!("restore {file} orders")).expect(0, &["restoring orders (1 of 1)"]);
    assert_eq!(on(&other, "catalogue sent").code, on(&other, "catalogue nosuch").code);
    on(&other, "streams append orders orders:1 --expect 2 later").output();
    let again = on(&other, &format!("restore {file}"));
    again.expect_failure(1, &["the mesh has the stream `orders`", "--skip-existing"]);
    on(&other, "streams read bills").expect_failure(1, &["there is no stream"]);
    let rest = on(&other, &format!("restore {file} --skip-existing --format json"));
    rest.expect(0, &[]);
    assert_eq!(states(&rest), "KV_settings restored, bills restored, orders skipped");

    for line in [
        "streams read orders --count 2",
        "streams read bills",
        "kv read settings",
        "catalogue paid --format json",
        "catalogue paid --schema-version 2 --format json",
        "catalogue sent --format json",
    ] {
        assert_eq!(on(&other, line).output(), on(&node, line).output(), "{line}");
    }
    let groups = on(&other, "groups --format json").json();
    let fields = [&groups[0]["group"], &groups[1]["stream"], &groups[1]["max_deliveries"]];
    assert_eq!(json!(fields), json!(["mail", "orders", 9]));
    assert_eq!(
        on(&other, "kv set settings theme light --revision 2").output(),
        "revision 3\n"
    );
    assert!(store(other.lab.folder(), "verify").output().contains("\nKV_settings "));
}

#[test]
fn a_damaged_or_cut_archive_is_refused_and_gives_its_whole_streams_by_name() {
    let (node, folder) = (filled(), TempDir::new().unwrap());
    let path = folder.path().join("all");
    let file = path.display();
    on(&node, &format!("backup {file}")).output();
    let whole = fs::read(&path).unwrap();
    let check = || run(&words(&format!("restore {file} --check --format json")));
    check().expect(0, &["event types: 2; groups without a stream: 1"]);

    let other = RunningNode::start();
    for (length, expected) in [
        (0, "is not an archive"),
        (10, "is cut off"),
        (position_of("bill-two", &whole).unwrap(), "is cut off"),
        (whole.len() - 1, "is cut off"),
    ] {
        fs::write(&path, &whole[..length]).unwrap();
        check().expect(1, &[expected]);
        on(&other, &format!("restore {file}")).expect_failure(1, &[expected]);
    }
    fs::write(&path, &whole).unwrap();
    damage(&path, "bill-two");
    assert_eq!(states(&check()), "KV_settings whole, bills failed, orders whole");
    on(&other, &format!("restore {file}")).expect_failure(1, &["is damaged at byte", "Nothing was restored"]);
    on(&other, &format!("restore {file} bills orders")).expect_failure(1, &["lacks the stream `bills`"]);
    assert_eq!(on(&other, "streams --format json").json(), json!([]));
    on(&other, &format!("restore {file} orders")).expect(0, &["but not in these streams"]);
    assert!(on(&other, "streams read orders").output().contains("order-three"));
}

#[test]
fn all_that_is_whole_in_a_damaged_archive_is_restored_and_the_rest_is_named() {
    let (node, folder) = (filled(), TempDir::new().unwrap());
    let path = folder.path().join("all");
    on(&node, &format!("backup {}", path.display())).output();
    let whole = fs::read(&path).unwrap();
    let flipped = |text: &str| {
        let mut bytes = whole.clone();
        bytes[position_of(text, &whole).unwrap()] ^= 1;
        bytes
    };
    let cut_at = |text: &str| whole[..position_of(text, &whole).unwrap()].to_vec();
    let all = "KV_settings restored, bills restored, orders restored";
    // The file, the exit code, the streams, and whether the event types and the group without a stream come back.
    for (bytes, code, streams, has_definitions) in [
        (
            flipped("bill-two"),
            1,
            "KV_settings restored, bills failed, orders restored",
            true,
        ),
        (
            cut_at("dark"),
            1,
            "KV_settings failed, bills failed, orders failed",
            true,
        ),
        (whole[..whole.len() - 1].to_vec(), 0, all, true),
        (flipped("BWBACKUP"), 0, all, true),
        (flipped("begun_at"), 1, all, false),
    ] {
        fs::write(&path, bytes).unwrap();
        let other = RunningNode::start();
        let restored = on(
            &other,
            &format!("restore {} --skip-damaged --format json", path.display()),
        );
        restored.expect(code, &["warning: "]);
        assert_eq!(states(&restored), streams);
        let has_type = on(&other, "catalogue sent").code == Some(0);
        let has_group = on(&other, "groups --format json").output().contains(r#""mail""#);
        let is_warned = restored
            .stderr
            .contains("work groups without a stream, cannot be restored");
        assert_eq!([has_type, has_group, !is_warned], [has_definitions; 3], "{restored:?}");
    }
}

#[test]
fn a_restore_of_named_streams_names_what_it_leaves_out() {
    let (node, folder) = (filled(), TempDir::new().unwrap());
    let file = folder.path().join("all");
    on(&node, &format!("backup {}", file.display())).output();
    let restored = on(&RunningNode::start(), &format!("restore {} orders", file.display()));
    restored.expect(0, &[]);
    let left_out = restored
        .stderr
        .lines()
        .filter_map(|line| line.strip_prefix("left out: the "));
    let expected = [
        "stream `KV_settings`",
        "stream `bills`",
        "event type `sent`",
        "work group `mail`",
    ];
    assert_eq!(left_out.collect::<Vec<_>>(), expected);
}

#[test]
fn the_nightly_recipe_works_each_night_and_a_failure_keeps_the_previous_file() {
    let page = include_str!("../../../manual/recipes.md");
    let (_, section) = page.split_once("\n## A backup\n").unwrap();
    let recipe = section.split("```").nth(1).unwrap().strip_prefix("sh\n").unwrap();
    let folder = TempDir::new().unwrap();
    let programs = Path::new(env!("CARGO_BIN_EXE_bellwether")).parent().unwrap();
    let search_path = format!("{}:{}", programs.display(), std::env::var("PATH").unwrap());
    let night = |node: &RunningNode| {
        let mut shell = Command::new("sh");
        shell.args(["-c", recipe]).current_dir(folder.path()).env_clear();
        Run::of(shell.env("PATH", &search_path).env("BELLWETHER_NODE", &node.url))
    };
    let saved = || fs::read(folder.path().join("nightly.backup")).unwrap();

    let node = RunningNode::start();
    on(&node, "streams create accounts events accounts:*").output();
    on(&node, "kv create preferences").output();
    for value in ["first-night", "second-night"] {
        on(&node, &format!("kv set preferences theme {value}")).output();
        night(&node).output();
        assert!(position_of(value, &saved()).is_some());
    }

    let (good, lab) = (saved(), stopped(node));
    fs::remove_dir_all(file_with(lab.folder(), "second-night").parent().unwrap()).unwrap();
    let (node, _) = RunningNode::in_lab(lab, &["--name", "a"], &[]);
    night(&node).expect(1, &["lacks these streams: KV_preferences"]);
    assert_eq!(saved(), good);

    on(&node, "kv delete preferences").output();
    on(&node, "kv create preferences").output();
    on(&node, "kv set preferences theme fourth-night").output();
    night(&node).output();
    assert!(position_of("fourth-night", &saved()).is_some());
}

#[test]
fn streams_that_are_damaged_or_lost_are_named_and_the_others_are_saved() {
    let (lab, folder) = (stopped(filled()), TempDir::new().unwrap());
    damage(&file_with(lab.folder(), "bill-two"), "bill-two");
    fs::remove_dir_all(file_with(lab.folder(), "dark").parent().unwrap()).unwrap();
    let verified = store(lab.folder(), "verify");
    verified.expect(1, &[]);
    for problem in ["messages 2 to 2 are damaged", "its files are missing"] {
        assert!(verified.stdout.contains(problem), "{verified:?}");
    }

    let (node, _) = RunningNode::in_lab(lab, &["--name", "a"], &[]);
    let path = folder.path().join("all");
    let file = path.display();
    let saved = on(&node, &format!("backup {file} --format json"));
    saved.expect(
        1,
        &[
            "lacks these streams: KV_settings, bills",
            "has lost the files",
            "damaged",
        ],
    );
    assert_eq!(states(&saved), "KV_settings failed, bills failed, orders saved");
    let other = RunningNode::start();
    let restored = on(&other, &format!("restore {file} --format json"));
    restored.expect(1, &["not restored: KV_settings, bills"]);
    assert_eq!(states(&restored), "KV_settings failed, bills failed, orders restored");
    assert!(on(&other, "streams read orders").output().contains("order-three"));
}

#[test]
fn the_files_of_streams_are_exported_and_removal_is_told_from_damage() {
    let (node, folder) = (filled(), TempDir::new().unwrap());
    // The files of a restored stream lack what is removed, as rewritten files do.
    let (other, file) = (RunningNode::start(), folder.path().join("all"));
    on(&node, &format!("backup {}", file.display())).output();
    on(&other, &format!("restore {}", file.display())).output();
    let exported = |data_dir: &Path, arguments: &str| {
        let lines = store(data_dir, &format!("export {arguments}"));
        let line = |line| {
            let line: Value = serde_json::from_str(line).unwrap();
            json!([line["number"], line["version"], line["message"]["payload"]])
        };
        json!(lines.stdout.lines().map(line).collect::<Vec<_>>())
    };
    for node in [node, other] {
        let data_dir = node.lab.folder();
        let feeds = store(data_dir, "verify --format json").json();
        assert!(feeds.as_array().unwrap().iter().all(|row| row["stream"].is_null()));
        let verified = store(data_dir, "verify").stdout;
        let streams = verified.lines().skip_while(|line| !line.starts_with("STREAM")).skip(1);
        let streams = streams.map(|line| line.split_whitespace().collect::<Vec<_>>());
        let counts: Vec<_> = streams.map(|cells| (cells[0], cells[2])).collect();
        assert_eq!(counts, [("KV_settings", "1"), ("bills", "3"), ("orders", "2")]);
        let orders = json!([[1, 1, "order-one"], [3, 2, "order-three"]]);
        assert_eq!(exported(data_dir, "--stream orders"), orders);
        assert_eq!(exported(data_dir, "--stream KV_settings"), json!([[2, 2, "dark"]]));
        assert_eq!(exported(data_dir, "--stream orders orders:9"), json!([]));
        store(data_dir, "export audit --stream orders").expect_failure(2, &["cannot be used with"]);
        store(data_dir, "export --stream nosuch").expect_failure(1, &["no files of a stream `nosuch`"]);

        // The last message, which a crash could also have cut off.
        let lab = stopped(node);
        damage(&file_with(lab.folder(), "bill-three"), "bill-three");
        store(lab.folder(), "verify").expect(1, &[]);
        store(lab.folder(), "verify --format json").expect(1, &["stream bills: "]);
        store(lab.folder(), "export --stream bills").expect(1, &["bills: messages 3 to 3 are damaged"]);
        assert_eq!(exported(lab.folder(), "--stream bills")[1], json!([2, 2, "bill-two"]));
    }
}
