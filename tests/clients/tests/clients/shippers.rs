//! The log shippers of the page "Logs and health of a fleet", with its configurations.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use bellwether_tests::deadline::{patiently, under_load};
use bellwether_tests::environment::skip;
use bellwether_tests::program::{Finished, find_built, signal};
use bellwether_tests::{Lab, Process};
use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::Value;
use tokio::net::UnixDatagram;
use tokio::process::{Child, Command};

use crate::program::{build_go, is_installed_from_conda, programs, target};

const PAGE: &str = include_str!("../../../../crates/manual/watching/logs.md");
/// Has characters that JSON must escape.
const LINE: &str = r#"disk "a\b" is full"#;
/// Records while the node is stopped: more than a pipe and the default queue of an action of rsyslog hold.
const BACKLOG: usize = 5000;

/// The example of the page that begins with this text, for this node.
pub(crate) fn example(begin: &str, node: &Process) -> String {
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

/// A program that ends with its test, together with the programs that it has started.
struct Running(Child);

impl Running {
    fn start(command: &mut Command, node: &Process) -> Self {
        Self(
            command
                .env("BELLWETHER_NODE", node.url())
                .process_group(0)
                .spawn()
                .expect("it starts"),
        )
    }

    async fn stop(mut self) {
        signal(&self.0, Signal::TERM);
        assert!(under_load("the stop", self.0.wait()).await.expect("it ends").success());
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(group) = self.0.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
            let _ = kill_process_group(group, Signal::KILL);
        }
    }
}

async fn start_again(lab: &Lab, stopped: &Process) -> Process {
    lab.node("a").http(stopped.http()).start().await
}

async fn send(socket: &Path, record: &str) {
    let sender = UnixDatagram::unbound().expect("a socket");
    patiently("the socket", async || sender.connect(socket).is_ok()).await;
    under_load("logging", sender.send(record.as_bytes()))
        .await
        .expect("it is logged");
}

/// The texts of the first records of the program `shop` at a node. Their topic must name this host.
async fn received(node: &Process, [topic, program, text]: [&str; 3], count: usize) -> Vec<String> {
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").expect("this is Linux");
    let mut lines = node
        .client()
        .await
        .open(&format!("pattern=logging/{topic}:*&from=earliest"))
        .await;
    let mut texts = Vec::new();
    let receiving = async {
        while texts.len() < count {
            let message: Value =
                serde_json::from_str(&lines.next_without_deadline().await.expect("a line")).expect("JSON");
            if message["payload"][program] == "shop" {
                assert_eq!(message["topic"], format!("{topic}:{}", host.trim()));
                texts.push(message["payload"][text].as_str().expect("a text").trim().to_owned());
            }
        }
    };
    under_load("the records", receiving).await;
    texts
}

/// Starts a shipper before its node, as at a boot, and then stops the node for many records. The shipper listens at
/// `log.sock`, and also writes to `local.log`.
async fn expect_all_records(lab: &Lab, mut node: Process, mut shipper: Command, fields: [&str; 3]) {
    let (mut running, mut logged) = (None, 0);
    for count in [3, BACKLOG] {
        node.terminate().await;
        running.get_or_insert_with(|| Running::start(&mut shipper, &node));
        let texts = BTreeSet::from_iter((logged..logged + count).map(|number| format!("{LINE} {number}")));
        for text in &texts {
            send(&lab.folder().join("log.sock"), &format!("<11>shop: {text}")).await;
        }
        logged += count;
        let local = || std::fs::read_to_string(lab.folder().join("local.log")).unwrap_or_default();
        patiently("the host's own log", async || local().matches(LINE).count() == logged).await;
        node = start_again(lab, &node).await;
        assert_eq!(BTreeSet::from_iter(received(&node, fields, count).await), texts);
    }
}

#[tokio::test]
async fn syslog_ng_sends_batches_to_the_path_of_a_topic() {
    let Some((mut shipper, libraries)) = unpacked("syslog-ng") else {
        return;
    };
    let lab = Lab::default();
    let (node, folder) = (lab.node("a").start().await, lab.folder().display());
    let recipe = example("```syslog-ng\n", &node).replace("disk-buffer(", &format!("disk-buffer(dir('{folder}') "));
    let config = format!(
        "@version: current\nsource s_src {{ unix-dgram('{folder}/log.sock'); }};\n{recipe}\
         log {{ source(s_src); destination {{ file('{folder}/local.log'); }}; }};\n"
    );
    let config = lab.write("syslog-ng.conf", &config);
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
    expect_all_records(&lab, node, shipper, ["syslog", "PROGRAM", "MESSAGE"]).await;
}

#[tokio::test]
async fn rsyslog_writes_to_the_command() {
    let Some((mut shipper, libraries)) = unpacked("rsyslogd") else {
        return;
    };
    let lab = Lab::default();
    let (node, folder) = (lab.node("a").start().await, lab.folder().display());
    // As in Debian, the files of `rsyslog.d` come before the rules for the local files.
    let config = format!(
        "global(workDirectory=\"{folder}\")\nmodule(load=\"imuxsock\" SysSock.Use=\"off\")\n\
         input(type=\"imuxsock\" Socket=\"{folder}/log.sock\")\n{}*.* -{folder}/local.log\n",
        example("```rsyslog\n", &node)
    );
    let config = lab.write("rsyslog.conf", &config);
    let modules = libraries.join(format!("{}-linux-gnu/rsyslog", std::env::consts::ARCH));
    shipper.args(["-n", "-iNONE", "-f"]).arg(config).arg("-M").arg(modules);
    expect_all_records(&lab, node, shipper, ["syslog", "program", "message"]).await;
}

/// A command on a host whose journal is in the folder of the lab, after this number of boots.
fn on_own_host(lab: &Lab, boot: u8, line: &str) -> Command {
    let script = format!(
        "mount --bind machine-id /etc/machine-id; mount --bind boot-{boot} /proc/sys/kernel/random/boot_id\n\
         mount --no-mtab --bind log /var/log; mount --no-mtab --bind run /run; exec {line}"
    );
    let mut command = Command::new("unshare");
    command
        .args(["--mount", "sh", "-ec", &script])
        .current_dir(lab.folder())
        .env("STATE_DIRECTORY", lab.folder());
    command
}

/// A lab for [`on_own_host`], with two boots; `None` if the test must be skipped.
async fn lab_with_journal() -> Option<Lab> {
    let may_mount = Command::new("unshare").args(["--mount", "true"]).status().await;
    if !Path::new("/lib/systemd/systemd-journald").exists() || !may_mount.is_ok_and(|status| status.success()) {
        skip(format_args!("a journal of the test's own needs systemd and root"));
        return None;
    }
    let lab = Lab::default();
    for folder in ["log/journal", "run/systemd/journald.conf.d"] {
        std::fs::create_dir_all(lab.folder().join(folder)).expect("the lab is writable");
    }
    lab.write(
        "run/systemd/journald.conf.d/own.conf",
        "[Journal]\nReadKMsg=no\nAudit=\nForwardToWall=no\n",
    );
    lab.write("machine-id", &format!("{:032}\n", 7));
    for boot in [1, 2] {
        lab.write(
            &format!("boot-{boot}"),
            &format!("00000000-0000-4000-8000-{boot:012}\n"),
        );
    }
    Some(lab)
}

#[tokio::test]
async fn the_journal_arrives_whole_and_once_over_a_stop_of_the_node_and_a_boot() {
    let Some(lab) = lab_with_journal().await else { return };
    let config = lab.write("node.toml", "[instances.logging]\nmax_payload_bytes = 50000");
    let mut node = lab.node("a").config(&config).start().await;
    let journald =
        |boot, node: &Process| Running::start(&mut on_own_host(&lab, boot, "/lib/systemd/systemd-journald"), node);
    let line = format!("{} pub --journal", find_built("bellwether").display());
    let shipper = |boot, node: &Process| Running::start(&mut on_own_host(&lab, boot, &line), node);
    let socket = lab.folder().join("run/systemd/journal/socket");
    let log = async |boot, text: &str| {
        send(&socket, &format!("SYSLOG_IDENTIFIER=shop\nMESSAGE={text}\n")).await;
        assert!(
            on_own_host(&lab, boot, "journalctl --sync")
                .status()
                .await
                .unwrap()
                .success()
        );
    };
    let fields = ["journal", "SYSLOG_IDENTIFIER", "MESSAGE"];

    let journal = journald(1, &node);
    let texts = [LINE.repeat(1000), format!("\x1b[31m{LINE}\x1b[0m"), "x".repeat(60_000)];
    for text in &texts {
        log(1, text).await;
    }
    let shipping = shipper(1, &node);
    let arrived = received(&node, fields, 3).await;
    assert_eq!(arrived[..2], texts[..2]);
    assert!(arrived[2].ends_with("x… (43616 more bytes are in the journal)"));

    node.terminate().await;
    log(1, "without a node").await;
    shipping.stop().await;
    log(1, "at the shutdown").await;
    // Moves the records from memory to disk, which changes their cursors.
    assert!(
        on_own_host(&lab, 1, "journalctl --flush")
            .status()
            .await
            .unwrap()
            .success()
    );
    journal.stop().await;
    let _journal = journald(2, &node);
    log(2, "at the boot").await;
    let _shipping = shipper(2, &node);
    let node = start_again(&lab, &node).await;
    assert_eq!(
        received(&node, fields, 3).await,
        ["without a node", "at the shutdown", "at the boot"]
    );
}

/// What a command prints on the host of a lab, in its first boot.
async fn printed(lab: &Lab, line: &str) -> String {
    let finished = Finished::of(&mut on_own_host(lab, 1, line)).await;
    assert_eq!(finished.code, Some(0), "{line}: {finished:?}");
    finished.stdout
}

/// The words after `#`, by which the programs `loggers.*` tell their lines apart. They have no order: under load, the journal
/// can stamp some lines so late that the time in the line counts.
fn marks(output: &str) -> BTreeSet<String> {
    let marks = output
        .lines()
        .filter_map(|line| line.split_once('#')?.1.split([' ', '"']).next());
    marks.map(str::to_owned).collect()
}

#[tokio::test]
async fn lines_of_real_loggers_that_are_shipped_late_are_found_as_they_were_written() {
    let Some(lab) = lab_with_journal().await.filter(|_| is_installed_from_conda("go")) else {
        return;
    };
    let go = build_go(&programs().join("loggers.go"), lab.folder()).await;
    let node = lab.node("a").start().await;
    let _journal = Running::start(&mut on_own_host(&lab, 1, "/lib/systemd/systemd-journald"), &node);
    let socket = lab.folder().join("run/systemd/journal/socket");
    let journalctl = async |options: &str| printed(&lab, &format!("journalctl --quiet {options}")).await;
    let now = async || printed(&lab, "date +@%s.%3N").await.trim().to_owned();
    let has_logged = async |mark| patiently(mark, async || journalctl("").await.contains(mark)).await;

    send(
        &socket,
        "SYSLOG_IDENTIFIER=db\nPRIORITY=4\nMESSAGE=ERROR is not my level #stated\n",
    )
    .await;
    has_logged("#stated").await;
    printed(
        &lab,
        &format!(
            "systemd-cat -t shop-cart python3 {}",
            programs().join("loggers.py").display()
        ),
    )
    .await;
    has_logged("#printed").await;
    let begin = now().await;
    printed(&lab, &format!("systemd-cat -t shop-pay {}", go.display())).await;
    has_logged("#json-failed").await;
    let period = format!("--since {begin} --until {}", now().await);
    node.client().await.publish("logging", "app", "#direct").await;
    let line = format!("{} pub --journal", find_built("bellwether").display());
    let _shipper = Running::start(&mut on_own_host(&lab, 1, &line), &node);
    let logs = async |options: &str| marks(&node.run(&format!("logs {options}")).await.stdout);
    patiently("shipping", async || logs("--arrival").await.contains("json-failed")).await;

    let failed = "basic-failed timed-failed plain-failed logfmt-failed json-failed";
    for (options, written) in [
        ("-p err", failed),
        ("-g status=503", failed),
        (
            "-p warning -u db -u *-cart",
            "stated basic-slow basic-failed timed-slow timed-failed",
        ),
        ("-g #printed -C 1", "timed-failed printed"),
        ("-g # -n 1", "direct"),
        ("-g # -n 1 --arrival", "json-failed"),
        (&format!("{period} --arrival"), ""),
    ] {
        assert_eq!(
            logs(options).await,
            written.split_whitespace().map(str::to_owned).collect(),
            "{options}"
        );
    }
    for (ours, theirs) in [
        (&*period, &*period),
        ("-u shop-*", "-t shop-cart -t shop-pay"),
        ("-u shop-cart -n 2", "-t shop-cart -n 2"),
        ("-E (json|timed)-f", "-g '(json|timed)-f'"),
    ] {
        let [found, expected] = [logs(ours).await, marks(&journalctl(theirs).await)];
        assert!(!expected.is_empty(), "{theirs}");
        assert_eq!(found, expected, "{ours}");
    }
    for (form, words) in [
        ("short", 3),
        ("short-precise", 3),
        ("short-iso-precise", 1),
        ("short-full", 4),
        ("short-unix", 1),
    ] {
        let line = journalctl(&format!("-t db -o {form}")).await;
        let time = Vec::from_iter(line.split(' ').take(words)).join(" ");
        let [since, until] = ["--since", "--until"].map(|end| node.command(&format!("logs -u db {end}")));
        for (mut command, expected) in [(since, 1), (until, 0)] {
            let found = Finished::of(command.arg(&time)).await;
            assert_eq!((found.code, marks(&found.stdout).len()), (Some(0), expected), "{time}");
        }
    }
}

#[tokio::test]
async fn a_cursor_that_is_damaged_or_ahead_does_not_stop_the_journal() {
    let Some(lab) = lab_with_journal().await else { return };
    let node = lab.node("a").start().await;
    let _journal = Running::start(&mut on_own_host(&lab, 1, "/lib/systemd/systemd-journald"), &node);
    send(
        &lab.folder().join("run/systemd/journal/socket"),
        "SYSLOG_IDENTIFIER=shop\nMESSAGE=booted\n",
    )
    .await;
    printed(&lab, "journalctl --sync").await;
    let of_2100 = format!("s={0:032};i=1;b={0:032};m=1;t={1:x};x=1", 9, 4_102_444_800_000_000_u64);
    for (cursor, count) in [of_2100.as_bytes(), b"s=12", b"\0\0\0\xff\0"].into_iter().zip(1..) {
        std::fs::write(lab.folder().join("given"), cursor).unwrap();
        let line = format!(
            "{} pub --journal --cursor-file given 2>said",
            find_built("bellwether").display()
        );
        let shipper = Running::start(&mut on_own_host(&lab, 1, &line), &node);
        received(&node, ["journal", "SYSLOG_IDENTIFIER", "MESSAGE"], count).await;
        shipper.stop().await;
        assert!(
            printed(&lab, "cat said")
                .await
                .contains("from the beginning of this boot")
        );
    }
}
