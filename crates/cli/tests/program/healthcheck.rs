use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};

use bellwether_tests::environment::has_program;
use rustix::process::Signal;
use tempfile::TempDir;

use crate::program::fake_node::FakeNode;
use crate::program::node::RunningNode;
use crate::program::run::{Run, bellwether, run};

/// For tests that need the address 127.0.0.1, and not that of their lab.
const ON_LOCALHOST: [&str; 2] = ["--http", "127.0.0.1:0"];

/// Creates a certificate that does not name the loopback interface, and its key.
fn certificate(folder: &TempDir) -> [String; 2] {
    let made = rcgen::generate_simple_self_signed(["events.example".to_owned()]).unwrap();
    [("c.pem", made.cert.pem()), ("k.pem", made.signing_key.serialize_pem())].map(|(name, pem)| {
        let path = folder.path().join(name);
        std::fs::write(&path, pem).unwrap();
        path.to_str().unwrap().to_owned()
    })
}

#[test]
fn a_node_with_tls_and_access_control_is_healthy_until_it_hangs() {
    let folder = TempDir::new().unwrap();
    let [certificate, key] = certificate(&folder);
    let config = folder.path().join("bellwether.toml");
    std::fs::write(&config, "[access]\n").unwrap();
    let config = config.to_str().unwrap();
    let tls = ["--tls-certificate", &certificate, "--tls-key", &key, "--config", config];
    let node = RunningNode::start_with(&[&ON_LOCALHOST[..], &tls].concat());
    let address = node.url.strip_prefix("https://").unwrap();

    // By flags, and by variables as in a container, where the node listens on all addresses.
    let healthy = run(&[&["healthcheck", "--http", address][..], &tls].concat());
    assert_eq!(healthy.output(), "ok\n");
    let everywhere = address.replace("127.0.0.1", "0.0.0.0");
    let variables = [
        ("BELLWETHER_HTTP", everywhere.as_str()),
        ("BELLWETHER_CONFIG", config),
        ("BELLWETHER_TLS_CERTIFICATE", &certificate),
        ("BELLWETHER_TLS_KEY", &key),
    ];
    Run::of(bellwether(&["healthcheck"]).envs(variables)).output();

    node.signal(Signal::STOP);
    let hanging = Run::of(bellwether(&["healthcheck"]).envs(variables));
    hanging.expect(1, &["does not answer"]);
}

#[test]
fn the_node_that_is_named_is_checked() {
    let node = RunningNode::start();
    assert_eq!(node.run(&["healthcheck"]).output(), "ok\n");
    Run::of(bellwether(&["healthcheck"]).env("BELLWETHER_NODE", &node.url)).output();
    let address = node.url.strip_prefix("http://").unwrap();
    let other = FakeNode::bind().url;
    let asked = run(&["--node", &other, "healthcheck", "--http", address]);
    asked.expect(1, &["does not answer"]);
}

/// The recipe for a certificate in the documentation, as a user would run it.
#[test]
fn clients_accept_the_certificate_that_the_documentation_creates() {
    if !has_program("openssl") {
        return;
    }
    let page = include_str!("../../../manual/operations/installation.md");
    let (_, recipe) = page.split_once("\nnames=").expect("the recipe sets the names first");
    let (recipe, _) = recipe.split_once("\nEND\n").expect("the recipe ends with its settings");
    let (_, command) = recipe.split_once('\n').unwrap();
    let folder = TempDir::new().unwrap();
    let mut shell = Command::new("sh");
    let script = format!("names=DNS:events.example,IP:127.0.0.1\n{command}\nEND\n");
    shell
        .args(["-c", &script])
        .current_dir(folder.path())
        .stdin(Stdio::null());
    let made = shell.output().expect("sh runs");
    assert!(made.status.success(), "{made:?}");

    let [certificate, key] = ["tls.crt", "tls.key"].map(|name| folder.path().join(name));
    assert_eq!(key.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    let [certificate, key] = [&certificate, &key].map(|path| path.to_str().unwrap());
    let tls = ["--tls-certificate", certificate, "--tls-key", key];
    let node = RunningNode::start_with(&[&ON_LOCALHOST[..], &tls].concat());
    node.run(&["--ca", certificate, "members"]).output();
}
