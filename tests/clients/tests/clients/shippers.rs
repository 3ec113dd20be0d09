//! The log shippers of the page "Logs and health of a fleet", with its configurations.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use bellwether_tests::deadline::patiently;
use bellwether_tests::environment::skip;
use bellwether_tests::program::find_built;
use bellwether_tests::{Lab, Process};
use tokio::net::UnixDatagram;
use tokio::process::Command;

use crate::program::target;

const PAGE: &str = include_str!("../../../../crates/manual/operations/fleet.md");
/// Has characters that JSON must escape.
const LINE: &str = r#"disk "a\b" is full"#;

/// The example of the page that begins with this text, for this node.
fn example(begin: &str, node: &Process) -> String {
    let (_, rest) = PAGE.split_once(begin).expect("the page has the example");
    let (example, _) = rest.split_once("```").expect("it ends");
    let program = find_built("bellwether");
    let example = example.replace("127.0.0.1:7480", &node.http().to_string());
    example.replace("/usr/bin/bellwether", program.to_str().expect("UTF-8"))
}

/// A shipper that `scripts/install-deploy-tools` has unpacked, and the folder of its libraries.
fn unpacked(program: &str) -> Option<(Command, PathBuf)> {
    let root = target().join("deploy-tools/shippers");
    let (path, libraries) = (root.join("usr/sbin").join(program), root.join("usr/lib"));
    if !path.is_file() {
        skip(format_args!(
            "{program} is not unpacked; run scripts/install-deploy-tools"
        ));
        return None;
    }
    let of_machine = format!("{}-linux-gnu", std::env::consts::ARCH);
    let folders = [
        libraries.join("syslog-ng"),
        libraries.join(&of_machine),
        root.join("lib").join(&of_machine),
    ];
    let mut command = Command::new(path);
    command.env("LD_LIBRARY_PATH", std::env::join_paths(folders).expect("no colons"));
    Some((command, libraries))
}

/// Starts a shipper, and logs to its socket until the line arrives as a field of a message's JSON.
async fn expect_line(node: &Process, mut shipper: Command, socket: &Path, (topics, field): (&str, &str)) {
    let mut messages = node.client().await.open(&format!("pattern=logging/{topics}")).await;
    let shipper = shipper
        .env("BELLWETHER_NODE", node.url())
        // Child processes inherit this variable, so the test can find them.
        .env("SHIPPER_SOCKET", socket)
        .stdin(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .expect("the shipper starts");
    let logging = patiently("the line to arrive", async || {
        let _ = UnixDatagram::unbound()
            .expect("a socket")
            .send_to(format!("<11>shop: {LINE}").as_bytes(), socket)
            .await;
        false
    });
    let receiving =
        async { while messages.next_json().await["payload"][field].as_str().map(str::trim) != Some(LINE) {} };
    tokio::select! {
        () = logging => {}
        () = receiving => {}
    }
    drop(shipper);
    // A `pub --lines` with an unanswered line would wait for its node to come back, and outlive the test.
    let variable = format!("SHIPPER_SOCKET={}", socket.display());
    patiently("the programs of the shipper to end", async || {
        !is_in_any_environment(&variable)
    })
    .await;
}

fn is_in_any_environment(variable: &str) -> bool {
    let processes = std::fs::read_dir("/proc").expect("this is Linux").flatten();
    let mut environments = processes.filter_map(|process| std::fs::read(process.path().join("environ")).ok());
    environments.any(|environment| String::from_utf8_lossy(&environment).contains(variable))
}

#[tokio::test]
async fn syslog_ng_sends_batches_to_the_path_of_a_topic() {
    let Some((mut shipper, libraries)) = unpacked("syslog-ng") else {
        return;
    };
    let lab = Lab::default();
    let (node, socket) = (lab.node("a").start().await, lab.folder().join("log.sock"));
    let source = format!(
        "@version: current\nsource s_src {{ unix-dgram(\"{}\"); }};\n",
        socket.display()
    );
    let config = lab.write("syslog-ng.conf", &(source + &example("```syslog-ng\n", &node)));
    let versions = libraries
        .join("syslog-ng")
        .read_dir()
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let modules = std::env::join_paths(versions.filter(|path| path.is_dir())).unwrap();
    shipper
        .args(["--foreground", "--no-caps", "--stderr", "--cfgfile"])
        .arg(config)
        .arg("--module-path")
        .arg(modules);
    for option in ["persist-file", "pidfile", "control"] {
        shipper.arg(format!("--{option}")).arg(lab.folder().join(option));
    }
    expect_line(&node, shipper, &socket, ("syslog:*", "MESSAGE")).await;
}

#[tokio::test]
async fn rsyslog_writes_to_the_command() {
    let Some((mut shipper, libraries)) = unpacked("rsyslogd") else {
        return;
    };
    let lab = Lab::default();
    let (node, socket) = (lab.node("a").start().await, lab.folder().join("log.sock"));
    let source = format!(
        "module(load=\"imuxsock\" SysSock.Use=\"off\")\ninput(type=\"imuxsock\" Socket=\"{}\")\n",
        socket.display()
    );
    let config = lab.write("rsyslog.conf", &(source + &example("```rsyslog\n", &node)));
    let modules = libraries.join(format!("{}-linux-gnu/rsyslog", std::env::consts::ARCH));
    shipper.args(["-n", "-iNONE", "-f"]).arg(config).arg("-M").arg(modules);
    expect_line(&node, shipper, &socket, ("syslog:*", "message")).await;
}

#[tokio::test]
async fn journalctl_writes_to_the_command() {
    let may_mount = Command::new("unshare").args(["--mount", "true"]).status().await;
    if !Path::new("/lib/systemd/systemd-journald").exists() || !may_mount.is_ok_and(|status| status.success()) {
        return skip(format_args!("a journal of the test's own needs systemd and root"));
    }
    let lab = Lab::default();
    let (node, run) = (lab.node("a").start().await, lab.folder().join("run"));
    std::fs::create_dir_all(run.join("systemd/journal")).unwrap();
    // A journal of its own, in namespaces that end with their first process.
    let script = format!(
        "mount --bind {} /run; mount -t tmpfs none /var/log; /lib/systemd/systemd-journald &\n\
         until [ -S /run/systemd/journal/dev-log ] && [ -d /run/log/journal ]; do sleep 0.1; done; sleep 1\n\
         PATH={}:$PATH; journalctl{}",
        run.display(),
        find_built("bellwether").parent().unwrap().display(),
        example("```sh\njournalctl", &node)
    );
    let mut shipper = Command::new("unshare");
    shipper.args(["--mount", "--pid", "--mount-proc", "--kill-child", "sh", "-c", &script]);
    expect_line(
        &node,
        shipper,
        &run.join("systemd/journal/dev-log"),
        ("journal:*", "MESSAGE"),
    )
    .await;
}
