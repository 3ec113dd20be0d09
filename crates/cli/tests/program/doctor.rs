use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use bellwether_message::Timestamp;
use bellwether_tests::Lab;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::program::fake_node::FakeNode;
use crate::program::node::RunningNode;
use crate::program::run::{Run, bellwether, words};

const SECRET: &str = "an example secret of more than 32 bytes";

/// Runs `bellwether doctor` with this configuration file and returns its JSON report.
fn doctor(file: &Path, more: &[&str]) -> (Value, Run) {
    let file = file.to_str().unwrap();
    let arguments = [&["doctor", "--config", file, "--format", "json"], more].concat();
    let run = Run::of(&mut bellwether(&arguments));
    (serde_json::from_str(&run.stdout).unwrap_or_default(), run)
}

fn verdict<'a>(report: &'a Value, check: &str) -> &'a str {
    let findings = report["findings"].as_array().unwrap();
    let finding = findings.iter().find(|finding| finding["check"] == check);
    finding.unwrap_or_else(|| panic!("{check}: {report}"))["verdict"]
        .as_str()
        .unwrap()
}

fn exit_code(verdict: &str) -> Option<i32> {
    ["ok", "warning", "critical", "unknown"]
        .iter()
        .position(|name| *name == verdict)
        .map(|code| code as i32)
}

#[test]
fn the_default_settings_are_not_checked_beside_a_node_that_was_started_with_flags() {
    let node = RunningNode::start();
    let report = Run::of(bellwether(&["doctor"]).env("BELLWETHER_NODE", &node.url)).stdout;
    assert!(
        report.contains("started with flags") && !report.contains("data_folder"),
        "{report}"
    );
}

#[test]
fn a_node_without_a_mesh_passes_the_checks() {
    let folder = TempDir::new().unwrap();
    let file = folder.path().join("bellwether.toml");
    fs::write(
        &file,
        format!("name = \"a\"\ndata_dir = {:?}\n", folder.path().join("data")),
    )
    .unwrap();
    let (report, run) = doctor(&file, &["--offline"]);
    for check in ["configuration", "secret", "data_folder"] {
        assert_eq!(verdict(&report, check), "ok", "{report}");
    }
    assert!(run.stdout.contains("none were checked"), "{run:?}");
    // The limit of open files depends on where the test runs.
    let all = report["verdict"].as_str().unwrap();
    assert_eq!(all, verdict(&report, "file_descriptors"));
    assert_eq!(run.code, exit_code(all), "{run:?}");

    let node = RunningNode::start();
    let (report, run) = doctor(&file, &["--node", &node.url]);
    for check in ["node", "members", "links", "versions", "clocks", "mtu", "storage"] {
        assert_eq!(verdict(&report, check), "ok", "{report}");
    }
    assert_eq!(run.code, exit_code(report["verdict"].as_str().unwrap()), "{run:?}");

    // The node of the configuration.
    let address = node.url.strip_prefix("http://").unwrap();
    fs::write(&file, format!("name = \"a\"\nhttp = \"{address}\"\n")).unwrap();
    assert_eq!(verdict(&doctor(&file, &[]).0, "node"), "ok");
}

#[test]
fn problems_are_reported_with_advice() {
    use std::os::unix::fs::PermissionsExt;

    let folder = TempDir::new().unwrap();
    let path = |name: &str| folder.path().join(name);
    let secret = path("secret");
    fs::write(&secret, SECRET).unwrap();
    fs::set_permissions(&secret, fs::Permissions::from_mode(0o600)).unwrap();
    let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    fs::write(path("c.pem"), made.cert.pem()).unwrap();
    fs::write(path("k.pem"), made.signing_key.serialize_pem()).unwrap();
    fs::set_permissions(path("k.pem"), fs::Permissions::from_mode(0o644)).unwrap();
    // The data directory is an existing file.
    let file = path("bellwether.toml");
    let text = format!(
        "name = \"a\"\nlisten = \"127.0.0.1:7400\"\nseeds = [\"192.0.2.9:7400\"]\nsecret_file = {secret:?}\ndata_dir = {secret:?}\n\
         tls_certificate = {:?}\ntls_key = {:?}\n",
        path("c.pem"),
        path("k.pem")
    );
    fs::write(&file, text).unwrap();
    let unreachable = FakeNode::bind().url;
    let (report, run) = doctor(&file, &["--node", &unreachable]);
    for (check, expected) in [
        ("configuration", "ok"),
        ("secret", "ok"),
        ("seeds", "critical"),
        ("certificate", "ok"),
        ("tls_key", "critical"),
        ("data_folder", "critical"),
        ("node", "unknown"),
    ] {
        assert_eq!(verdict(&report, check), expected, "{check}: {report}");
    }
    assert_eq!(run.code, Some(2), "{run:?}");
    assert_eq!(report["verdict"].as_str(), Some("critical"), "{run:?}");
    for finding in report["findings"].as_array().unwrap() {
        let is_explained = finding["why"].is_string() && finding["do"].is_string();
        assert_eq!(is_explained, finding["verdict"] != "ok", "{finding}");
    }
    assert!(!run.stdout.contains(SECRET));
    assert!(run.stdout.contains("; its key is "), "{run:?}");

    let text = Run::of(&mut bellwether(&words(&format!(
        "doctor --offline --config {}",
        file.display()
    ))));
    let first = text.stdout.lines().next().unwrap();
    assert!(first.starts_with("CRITICAL: "), "{text:?}");
    assert!(first.contains("data_folder"), "{text:?}");
    assert!(text.stdout.contains("do:  `chmod 0600"), "{text:?}");
}

#[test]
fn an_invalid_configuration_does_not_stop_the_other_checks() {
    let folder = TempDir::new().unwrap();
    let file = folder.path().join("bellwether.toml");
    fs::write(&file, "lisen = \"127.0.0.1:7400\"\n").unwrap();
    let (report, run) = doctor(&file, &["--offline"]);
    assert_eq!(run.code, Some(2), "{run:?}");
    assert_eq!(verdict(&report, "configuration"), "critical");
    let found = report["findings"][0]["found"].as_str().unwrap();
    assert!(found.contains("did you mean `listen`?"), "{found}");
    assert!(report["findings"].as_array().unwrap().len() > 2, "{report}");
}

/// Both nodes have been in meshes of their own, as their data directories say.
#[test]
fn a_mesh_that_has_joined_by_mistake_is_found_and_what_it_left_is_removed() {
    let now = Timestamp::now();
    let days_ago = |days: u64| now.before(Duration::from_secs(days * 86_400));
    let mesh = Lab::default();
    let listen = mesh.any_port().to_string();
    let start = |name: &str, other: &str, more: &[&str]| {
        let lab = Lab::default();
        let id = |by: &str| json!({"founded": days_ago(30), "by": by});
        let met = json!({"mesh": id(other), "since": days_ago(2), "seen": now});
        let identity = json!({"id": id(name), "has_company": true, "others": {other: met}});
        fs::write(lab.folder().join("mesh.json"), identity.to_string()).unwrap();
        let arguments = [&["--name", name, "--listen", &listen], more].concat();
        RunningNode::in_lab(lab, &arguments, &[("SECRET_KEY_BASE", mesh.secret())]).0
    };
    let test = start("test", "shop", &[]);
    let shop = start("shop", "test", &["--seed", test.field("mesh")]);
    let found = |more: &[&str]| {
        let run = shop.run(&[&["doctor", "--format", "json"], more].concat());
        let report: Value = serde_json::from_str(&run.stdout).unwrap();
        let finding = report["findings"]
            .as_array()
            .unwrap()
            .iter()
            .find(|finding| finding["check"] == "meshes");
        let finding = finding.unwrap_or_else(|| panic!("{report}"));
        (
            finding["verdict"].as_str().unwrap().to_owned(),
            finding["found"].as_str().unwrap().to_owned(),
        )
    };
    let group = test.run(&words("groups set mail events a:*"));
    assert_eq!(group.code, Some(0), "{group:?}");
    let began = Instant::now();
    loop {
        let (verdict, found) = found(&["--remove-foreign"]);
        if found.contains("work group mail") {
            let begins =
                found.starts_with("test came from another mesh, founded by test; changed there: work group mail");
            assert!(verdict == "critical" && begins, "{verdict}: {found}");
            break;
        }
        assert!(began.elapsed() < Duration::from_secs(120), "{found}");
    }
    test.stop();
    let (verdict, left) = found(&[]);
    assert_eq!(verdict, "warning", "{left}");
    let (verdict, removed) = found(&["--remove-foreign"]);
    assert!(verdict == "ok" && removed.contains("removed"), "{removed}");
    assert!(!shop.run(&["groups"]).output().contains("mail"));
}
