//! Runs the program on a pseudo-terminal, whose other end the test reads and writes.

use std::fs::File;
use std::io::{Read, Write};
use std::process::{Child, Command};

use rustix::fs::{Mode, OFlags, open};
use rustix::io::{FdFlags, fcntl_setfd};
use rustix::process::Signal;
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
use rustix::termios::{LocalModes, OptionalActions, Winsize, tcgetattr, tcsetattr, tcsetwinsize};

use crate::program::node::RunningNode;
use crate::program::run::{bellwether, signal};

/// Escape sequences that enter and leave the alternate screen.
const ENTER_SCREEN: &str = "\x1b[?1049h";
const LEAVE_SCREEN: &str = "\x1b[?1049l";

/// A program on a terminal of its own.
struct Terminal {
    child: Child,
    ours: File,
    /// Everything that the program has drawn so far.
    drawn: String,
}

impl Terminal {
    fn run(command: &mut Command) -> Self {
        let ours = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).unwrap();
        // Or the program would keep its own terminal alive.
        fcntl_setfd(&ours, FdFlags::CLOEXEC).unwrap();
        grantpt(&ours).unwrap();
        unlockpt(&ours).unwrap();
        let name = ptsname(&ours, Vec::new()).unwrap();
        let theirs = open(name, OFlags::RDWR | OFlags::NOCTTY, Mode::empty()).unwrap();
        let size = Winsize {
            ws_row: 24,
            ws_col: 120,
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

    /// Waits until `text` has been drawn since the last wait.
    fn wait_for(&mut self, text: &str) {
        let mut since = String::new();
        let mut bytes = [0; 4096];
        while !since.contains(text) {
            let count = self.ours.read(&mut bytes).unwrap();
            since.push_str(&String::from_utf8_lossy(&bytes[..count]));
        }
        self.drawn += &since;
    }

    fn press(&mut self, keys: &str) {
        self.ours.write_all(keys.as_bytes()).unwrap();
    }

    /// Whether the terminal edits lines, which it does not in raw mode.
    fn is_cooked(&self) -> bool {
        tcgetattr(&self.ours).unwrap().local_modes.contains(LocalModes::ICANON)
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
    let rest = "alerts/node:c  system_alert  a  {\"severity\"";
    shown(&["tail", "alerts/node:*", "--until", "now"], &format!("{first}{rest}"));
    shown(
        &["sub", "alerts", "node:*", "--until", "now"],
        &format!("{first}{rest}"),
    );
    shown(&["alerts", "--since", "1h"], &format!("{first}{rest}"));
    shown(
        &["alerts", "--since", "1h"],
        "  critical  disk full  alerts/system_alerts:critical  a",
    );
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
