//! Commands of the program, as real processes beside the simulated clock.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::Path;

use bellwether_tests::deadline::soon;
use bellwether_tests::operations::commands_in;
use bellwether_tests::program::{Finished, bellwether};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::stage::STEP;
use crate::table::Answer;

/// The commands that work on files or start nodes, and ask no mesh.
const WITHOUT_MESH: &str = "start, demo, completions, man, config, context list, context show, context select, \
    context remove, endpoints secret, secret, store, token new, token show, token revoke";

/// All other commands, with their subcommands in their place.
pub(crate) async fn that_call_a_node() -> Vec<String> {
    let (mut open, mut found) = (vec![String::new()], Vec::new());
    while let Some(command) = open.pop() {
        let help = Finished::of(bellwether().args(command.split_whitespace()).arg("--help")).await;
        let below = commands_in(&help.stdout);
        let names = below.iter().map(|name| format!("{command} {name}").trim().to_owned());
        open.extend(names.filter(|name| !WITHOUT_MESH.split(", ").any(|known| known == name)));
        found.extend(below.is_empty().then_some(command));
    }
    assert!(found.contains(&"groups dead".to_owned()), "{found:?}");
    found
}

/// Runs a command in a folder until it exits or, if the expected code is `runs`, until it has printed the expected text.
///
/// The simulated clock stands still while the process works or waits for a processor. While it sleeps, the clock goes on,
/// and not faster than the real one, by which the process measures its own time limits.
pub(crate) async fn run(node: SocketAddr, folder: &Path, line: &str, expected: (&str, &str)) -> Answer {
    let path = folder.join("output");
    let output = File::create(&path).unwrap();
    let mut command = bellwether();
    command.args(["--node", &format!("http://{node}")]);
    command.args(line.split(' ')).current_dir(folder).kill_on_drop(true);
    command.env("XDG_CONFIG_HOME", folder);
    command.stdin(File::open(folder.join("input")).unwrap());
    let mut child = command
        .stdout(output.try_clone().unwrap())
        .stderr(output)
        .spawn()
        .unwrap();
    let id = child.id().unwrap();
    let running = async {
        loop {
            // A paused clock does not advance while a blocking task runs.
            spawn_blocking(move || until_asleep(id)).await.unwrap();
            let status = child.try_wait().unwrap();
            let text = fs::read_to_string(&path).unwrap();
            match status {
                Some(status) => return (status.code().unwrap().to_string(), text),
                None if expected.0 == "runs" && text.contains(expected.1) => return ("runs".to_owned(), text),
                None => sleep(STEP).await,
            }
        }
    };
    soon(line, running).await
}

/// Blocks for a step, and then until no thread of a process runs or waits for the disk.
fn until_asleep(process: u32) {
    let is_busy = |thread: fs::DirEntry| {
        let stat = fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
        stat.rsplit_once(") ")
            .is_some_and(|(_, fields)| fields.starts_with(['R', 'D']))
    };
    let threads = || {
        fs::read_dir(format!("/proc/{process}/task"))
            .into_iter()
            .flatten()
            .flatten()
    };
    std::thread::park_timeout(STEP);
    while threads().any(is_busy) {
        std::thread::park_timeout(STEP);
    }
}
