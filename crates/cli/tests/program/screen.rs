//! Runs the program on a pseudo-terminal, whose other end the test reads and writes.

use std::fs::File;
use std::io::{Read, Write};
use std::process::{Child, Command};
use std::time::Instant;

use bellwether_tests::deadline::SOON;
use rustix::fs::{Mode, OFlags, open};
use rustix::io::{FdFlags, fcntl_setfd};
use rustix::process::Signal;
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
use rustix::termios::{LocalModes, OptionalActions, Winsize, tcgetattr, tcsetattr, tcsetwinsize};

use crate::program::node::RunningNode;
use crate::program::run::{bellwether, signal, words};

/// Escape sequences that enter and leave the alternate screen.
const ENTER_SCREEN: &str = "\x1b[?1049h";
const LEAVE_SCREEN: &str = "\x1b[?1049l";

/// A program on a terminal of its own.
struct Terminal {
    child: Child,
    ours: File,
    /// What the program has drawn, up to the text of the last wait.
    drawn: String,
}

impl Terminal {
    fn run(command: &mut Command) -> Self {
        Self::with_width(120, command)
    }

    fn with_width(columns: u16, command: &mut Command) -> Self {
        let ours = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).unwrap();
        // Or the program would keep its own terminal alive.
        fcntl_setfd(&ours, FdFlags::CLOEXEC).unwrap();
        grantpt(&ours).unwrap();
        unlockpt(&ours).unwrap();
        let name = ptsname(&ours, Vec::new()).unwrap();
        let theirs = open(name, OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC, Mode::empty()).unwrap();
        let size = Winsize {
            ws_row: 24,
            ws_col: columns,
            ws_xpixel: 0,
            ws_ypixel: 0,
        };
        tcsetwinsize(&theirs, size).unwrap();
        // Switch off echo, so that the terminal does not repeat the test's input.
        let mut modes = tcgetattr(&theirs).unwrap();
        modes.local_modes -= LocalModes::ECHO;
        tcsetattr(&theirs, OptionalActions::Now, &modes).unwrap();
        let end = || theirs.try_clone().unwrap();
        // Keep none of the program's ends open: if it exits too soon, the next read fails instead of blocking forever.
        let child = command
            .env("TERM", "xterm-256color")
            .stdin(end())
            .stdout(end())
            .stderr(end())
            .spawn()
            .unwrap();
        Self {
            child,
            ours: File::from(ours),
            drawn: String::new(),
        }
    }

    /// Waits until `text` is drawn. It reads no further, so the next wait sees all that follows.
    fn wait_for(&mut self, text: &str) {
        let (mut since, mut byte) = (Vec::new(), [0]);
        while !since.ends_with(text.as_bytes()) {
            self.ours.read_exact(&mut byte).unwrap();
            since.extend(byte);
        }
        self.drawn += &String::from_utf8_lossy(&since);
    }

    fn press(&mut self, keys: &str) {
        self.ours.write_all(keys.as_bytes()).unwrap();
    }

    /// Whether the terminal edits lines, which it does not in raw mode.
    fn is_cooked(&self) -> bool {
        tcgetattr(&self.ours).unwrap().local_modes.contains(LocalModes::ICANON)
    }
}

/// All that a command prints on a terminal.
fn on_terminal(node: &RunningNode, line: &str) -> String {
    on_terminal_of(120, node, line)
}

fn on_terminal_of(columns: u16, node: &RunningNode, line: &str) -> String {
    let mut terminal = Terminal::with_width(
        columns,
        bellwether(&words(&format!("--node {} {line}", node.url))).env("NO_COLOR", "1"),
    );
    let mut bytes = Vec::new();
    // On Linux, the end of a terminal is an error.
    let _ = terminal.ours.read_to_end(&mut bytes);
    assert_eq!(terminal.child.wait().unwrap().code(), Some(0), "{line}");
    String::from_utf8(bytes).unwrap().replace('\r', "")
}

/// Waits until a command prints a text into a pipe.
fn until_piped(node: &RunningNode, line: &str, text: &str) {
    let began = Instant::now();
    while !node.run(&words(line)).stdout.contains(text) {
        assert!(began.elapsed() < SOON, "{line}: {text}");
    }
}

#[test]
fn alerts_have_five_columns_and_the_rest_on_request() {
    let node = RunningNode::start();
    let alert = r#"{"alert_id":"x1","severity":"error","title":"no shop","metadata":{"output":"refused"}}"#;
    node.run(&["pub", "alerts", "shop", "--event", "system_alert", alert])
        .output();
    until_piped(&node, "alerts", "no shop");
    let squeezed = |line| Vec::from_iter(on_terminal(&node, line).split_whitespace()).join(" ");
    let table = squeezed("alerts");
    assert!(table.contains(" RAISED SEVERITY TITLE ALERT HOST "), "{table}");
    assert!(table.ends_with(" error no shop x1 a"), "{table}");
    let details = squeezed("alerts --details");
    assert!(
        details.contains(" HOST a CONTEXT output=refused STATE open "),
        "{details}"
    );

    assert!(squeezed("ack x1 --by ann --note looking").ends_with(" no shop x1 a acknowledged"));
    assert!(squeezed("alerts --all").ends_with(" no shop x1 a acknowledged"));
    let history = squeezed("alerts --since 1h");
    assert!(history.ends_with(" acknowledged by ann: looking x1"), "{history}");
    assert!(
        history.contains(" error no shop a x1 ") && !history.contains('{'),
        "{history}"
    );
    assert!(node.run(&words("alerts --since 1h")).output().contains(alert));
}

#[test]
fn a_terminal_lists_the_series_of_the_bus_only_on_request() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "[integration]\nmetrics_broadcast_interval_ms = 100").unwrap();
    let node = RunningNode::start_with(&["--config", file.path().to_str().unwrap()]);
    let began = Instant::now();
    while !node.run(&["metrics"]).stdout.contains("events_published") {
        assert!(began.elapsed() < SOON, "the node does not count its messages");
        node.run(&words("pub events t x")).output();
    }
    let own = r#"broadcast metrics {"component":"shop","metrics":{"queue_depth":3}}"#;
    node.run(&words(own)).output();
    until_piped(&node, "metrics --component shop", "queue_depth");
    let table = on_terminal(&node, "metrics --host a");
    assert!(
        table.contains("queue_depth") && table.contains("`--all` lists them"),
        "{table}"
    );
    assert!(!table.contains("_published"), "{table}");
    for line in ["metrics --all", "metrics events_*", "metrics --format json"] {
        assert!(on_terminal(&node, line).contains("events_published"), "{line}");
    }
}

#[test]
fn each_series_stays_in_one_place_on_a_narrow_terminal() {
    let node = RunningNode::start();
    let report = r#"{"component":"shop","metrics":{"jobs_that_wait_for_a_worker":3,"queue":"newsletter"}}"#;
    node.run(&["broadcast", "metrics", report]).output();
    until_piped(&node, "metrics jobs_*", "queue=newsletter");
    for line in ["metrics jobs_*", "metrics jobs_* --since 24h"] {
        let table = on_terminal_of(80, &node, line);
        assert!(table.lines().all(|line| line.chars().count() <= 80), "{table}");
        for part in [
            "SERIES",
            "HOST",
            "jobs_that_wait_for_a_worker",
            "(shop)",
            "queue=newsletter",
            "█",
        ] {
            assert_eq!(table.matches(part).count(), 1, "{part}: {table}");
        }
        assert!(on_terminal_of(160, &node, line).contains("COMPONENT"));
    }
}

#[test]
fn what_has_happened_comes_first() {
    let node = RunningNode::start();
    let alert = r#"{"severity":"critical","title":"Node c is down","metadata":{"alert_key":"c"}}"#;
    node.run(&["pub", "alerts", "node:c", "--event", "system_alert", alert])
        .output();
    let untagged = r#"{"message":"disk full"}"#;
    node.run(&["pub", "alerts", "system_alerts:critical", untagged])
        .output();
    let shown = |arguments: &[&str], text: &str| {
        let mut command = bellwether(&[&["--node", &node.url], arguments].concat());
        let mut terminal = Terminal::run(command.env("NO_COLOR", "1"));
        terminal.wait_for(text);
        assert_eq!(terminal.child.wait().unwrap().code(), Some(0), "{arguments:?}");
    };
    let first = "  critical  Node c is down  ";
    let rest = "alerts/node:c  system_alert  a→a  {\"severity\"";
    shown(&["tail", "alerts/node:*", "--until", "now"], &format!("{first}{rest}"));
    shown(
        &["sub", "alerts", "node:*", "--until", "now"],
        &format!("{first}{rest}"),
    );
    shown(&["alerts", "--since", "1h", "--details"], &format!("{first}{rest}"));
    shown(&["alerts", "--since", "1h"], "  critical  disk full  a\r\n");
    let columns = ["sub", "alerts", "node:*", "--until", "now", "--theme", "plain"];
    shown(&columns, "  alerts       node:c                    system_alert  ");
}

#[test]
fn a_terminal_shows_problems_and_clients_and_scripts_get_their_columns() {
    let node = RunningNode::start();
    for (command, on_terminal, in_pipe) in [
        (
            "members",
            "NODE  STATE  PROBLEMS",
            "NODE EPOCH ADDRESS STATE IN OUT VERSION",
        ),
        ("subscribers", "CLIENT", "NODE INSTANCE OWN PATTERNS QUEUE BYTES"),
    ] {
        let mut shown = bellwether(&["--node", &node.url, command]);
        let mut terminal = Terminal::run(shown.env("NO_COLOR", "1"));
        terminal.wait_for(on_terminal);
        assert_eq!(terminal.child.wait().unwrap().code(), Some(0), "{command}");
        let piped = node.run(&[command]).stdout;
        let titles: Vec<&str> = piped.lines().next().unwrap().split_whitespace().collect();
        assert_eq!(titles.join(" "), in_pipe);
    }
}

#[test]
fn top_reacts_to_keys_and_restores_the_terminal() {
    let node = RunningNode::start();
    for end in ["q", "\x03", "SIGTERM"] {
        let mut terminal = Terminal::run(&mut bellwether(&["--node", &node.url, "top"]));
        terminal.wait_for(ENTER_SCREEN);
        terminal.wait_for("SERVICE");
        terminal.press("\t");
        terminal.wait_for("alive");
        assert!(!terminal.is_cooked());
        terminal.press("\t\t");
        terminal.wait_for("diagnostics");
        match end {
            "SIGTERM" => signal(&terminal.child, Signal::TERM),
            keys => terminal.press(keys),
        }
        terminal.wait_for(LEAVE_SCREEN);
        assert_eq!(terminal.child.wait().unwrap().code(), Some(0), "{end:?}");
        assert!(terminal.is_cooked(), "{end:?}");
        assert_eq!(terminal.drawn.matches(ENTER_SCREEN).count(), 1);
    }
}

#[test]
fn top_ends_with_its_terminal() {
    let node = RunningNode::start();
    let mut terminal = Terminal::run(&mut bellwether(&["--node", &node.url, "top"]));
    terminal.wait_for("SERVICE");
    // It gets no SIGHUP, since this is not its controlling terminal.
    let Terminal { mut child, ours, .. } = terminal;
    drop(ours);
    assert_eq!(child.wait().unwrap().code(), Some(0));
}

#[test]
fn a_first_node_says_where_it_listens_and_a_subscriber_names_both_nodes_of_a_message() {
    let lab = bellwether_tests::Lab::default();
    let (http, mesh) = (lab.free_address(), lab.free_address());
    let line = format!(
        "start --name a --data-dir {} --http {http} --listen {mesh}",
        lab.folder().display()
    );
    let mut node = Terminal::run(bellwether(&words(&line)).env("SECRET_KEY_BASE", lab.secret()));
    node.wait_for(&format!("the dashboard is at http://{http}/dashboard"));
    let advice = format!(
        "no other host reaches it. For other hosts, start it with --listen 0.0.0.0:{}",
        mesh.port()
    );
    let mut subscriber = Terminal::run(&mut bellwether(&words(&format!("sub events t --node {http}"))));
    subscriber.wait_for("ORIGINATING NODE");
    for child in [&mut subscriber.child, &mut node.child] {
        child.kill().unwrap();
        child.wait().unwrap();
    }
    assert!(node.drawn.contains(&advice), "{}", node.drawn);
}

#[test]
fn a_member_and_a_cause_each_have_one_line() {
    let node = RunningNode::start();
    let alert = format!(
        r#"{{"alert_id":"x1","severity":"critical","title":"{}"}}"#,
        "no shop ".repeat(20)
    );
    node.run(&["pub", "alerts", "shop", "--event", "system_alert", &alert])
        .output();
    until_piped(&node, "alerts", "no shop");
    let members = on_terminal_of(80, &node, "members");
    let fits = |line: &str| line.chars().count() <= 80;
    assert!(
        members.lines().count() == 2 && members.lines().all(fits) && members.contains('…'),
        "{members}"
    );
    let top = on_terminal(&node, "top --once");
    assert!(top.contains("\ncritical: no shop"), "{top}");
}

#[test]
fn a_search_of_logs_that_nobody_ships_says_how_to_ship_them() {
    let found = on_terminal(&RunningNode::start(), "logs");
    assert!(found.contains("bellwether-journal"), "{found}");
}

#[test]
fn json_on_a_terminal_has_no_column_titles() {
    let node = RunningNode::start();
    node.run(&words("pub events t hello")).output();
    for command in [
        "sub events t --from last:1",
        "tail events --last 1",
        "tail events --last 1 --theme plain",
    ] {
        let text = on_terminal(&node, &format!("{command} --count 1"));
        let json = on_terminal(&node, &format!("{command} --count 1 --format json"));
        assert!(text.contains("TIME"), "{command}: {text}");
        assert!(json.contains("hello") && !json.contains("TIME"), "{command}: {json}");
    }
}

#[cfg(target_os = "linux")]
#[test]
fn a_command_under_a_lock_has_the_terminal_and_ctrl_c_ends_the_calling_script() {
    let node = RunningNode::start();
    node.run(&words("kv create locks")).output();
    let program = bellwether(&[]).get_program().to_owned();
    let lock = format!("{program:?} --node {} lock deploy -- sh -c", node.url);
    let script = format!(
        "set -m; {lock} 'read word </dev/tty' & wait; set +m
        {lock} 'echo word?; read word </dev/tty; echo got $word; exec sleep 600'
        exit 3"
    );
    let mut terminal = Terminal::run(Command::new("setsid").args(["--ctty", "bash", "-c", &script]));
    terminal.wait_for("it asks at the terminal");
    terminal.wait_for("word?");
    terminal.press("sesame\n");
    terminal.wait_for("got sesame");
    terminal.press("\x03");
    let exit = terminal.child.wait().unwrap();
    assert_eq!(
        std::os::unix::process::ExitStatusExt::signal(&exit),
        Some(Signal::INT.as_raw())
    );
    assert_eq!(node.run(&words("lock -n deploy -- true")).code, Some(0));
}
