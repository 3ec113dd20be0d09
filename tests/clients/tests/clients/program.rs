//! Runs the programs of `programs/` with the clients that `scripts/install-clients` has installed.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use bellwether_tests::Client;
use bellwether_tests::deadline::patiently;
use bellwether_tests::environment::skip;
use bellwether_tests::program::find_installed;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

/// Time after which a program counts as hanging.
const WITHIN: Duration = Duration::from_secs(60);
/// Time after which a program that gives orders to the test counts as hanging. The browser shares two cores with the
/// nodes.
const ORDERS_WITHIN: Duration = Duration::from_secs(150);

/// Runs a Python program of `programs/` until it exits. Panics unless it succeeds. Returns its output.
pub(crate) async fn python(name: &str, arguments: &[&str]) -> String {
    run(&installed().join("python/bin/python"), name, arguments).await
}

/// Runs a JavaScript program of `programs/` in Node.js until it exits. Panics unless it succeeds.
pub(crate) async fn node_js(name: &str, arguments: &[&str]) {
    run(Path::new("node"), name, arguments).await;
}

/// Runs a JavaScript program that never ends, until it has written this number of lines for which `counts` holds.
pub(crate) async fn node_js_until(name: &str, lines: usize, counts: impl Fn(&str) -> bool) {
    let mut command = Command::new("node");
    command.arg(name).stdout(Stdio::piped()).kill_on_drop(true);
    let mut child = command.spawn().expect("Node.js is installed");
    let mut output = BufReader::new(child.stdout.take().expect("its output is a pipe")).lines();
    let mut counted = 0;
    let counting = async {
        while counted < lines {
            let line = output.next_line().await.expect("the output is UTF-8");
            let line = line.unwrap_or_else(|| panic!("{name} has ended"));
            counted += usize::from(counts(&line));
        }
    };
    let ran = tokio::time::timeout(WITHIN, counting).await;
    assert!(
        ran.is_ok(),
        "{name} has written {counted} of {lines} lines within {WITHIN:?}"
    );
}

/// A command that runs a program of `programs/`.
pub(crate) fn command(interpreter: &Path, name: &str) -> Command {
    let mut command = Command::new(interpreter);
    command.arg(programs().join(name)).kill_on_drop(true);
    // Node.js looks for modules beside the program and above it, but ours are elsewhere.
    command.env("BELLWETHER_NODE_MODULES", installed().join("node/node_modules"));
    command
}

async fn run(interpreter: &Path, name: &str, arguments: &[&str]) -> String {
    let mut command = command(interpreter, name);
    let ran = tokio::time::timeout(WITHIN, command.args(arguments).output()).await;
    let output = ran
        .unwrap_or_else(|_| panic!("{name} did not end within {} s", WITHIN.as_secs()))
        .unwrap_or_else(|err| {
            panic!(
                "cannot start {} ({err}): run scripts/install-clients",
                interpreter.display()
            )
        });
    assert!(
        output.status.success(),
        "{name} {}\n--- stdout\n{}\n--- stderr\n{}",
        output.status,
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Runs a JavaScript program of `programs/` that gives orders to the test, until it exits. Each line it writes is a
/// verb and the name of a node. It is passed to `execute`, and answered when that is done. Lines that begin with `log:`
/// are printed. Screenshots are saved in `target/screenshots`.
pub(crate) async fn node_js_with_orders(name: &str, arguments: &[String], mut execute: impl AsyncFnMut(&str, &str)) {
    let mut command = command(Path::new("node"), name);
    command
        .args(arguments)
        .env("BELLWETHER_SCREENSHOTS", target().join("screenshots"));
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.spawn().expect("Node.js is installed");
    let mut input = child.stdin.take().expect("its input is a pipe");
    let mut lines = BufReader::new(child.stdout.take().expect("its output is a pipe")).lines();
    let running = async {
        while let Some(line) = lines.next_line().await.expect("the output is UTF-8") {
            match line.split_once(' ') {
                Some(("log:", words)) => println!("{name}: {words}"),
                Some((verb, node)) => {
                    execute(verb, node).await;
                    input.write_all(b"done\n").await.expect("the program reads its input");
                }
                None => panic!("unexpected output of {name}: {line}"),
            }
        }
        child.wait().await.expect("the exit status is known")
    };
    let ended = tokio::time::timeout(ORDERS_WITHIN, running).await;
    let status = ended.unwrap_or_else(|_| panic!("{name} did not end within {} s", ORDERS_WITHIN.as_secs()));
    assert!(status.success(), "{name}: {status}");
}

/// The target folder of the build, which is not in version control.
pub(crate) fn target() -> &'static Path {
    let target = Path::new(env!("CARGO_TARGET_TMPDIR")).parent();
    target.expect("the temporary folder is in the target folder")
}

/// A program that `scripts/install-deploy-tools` unpacks, unless the system has it. If neither does, prints that the
/// test is skipped, or panics in CI.
pub(crate) fn deploy_tool(name: &str) -> Option<PathBuf> {
    let unpacked = target().join("deploy-tools/prometheus/usr/bin").join(name);
    let found = find_installed(name).or_else(|| unpacked.is_file().then_some(unpacked));
    if found.is_none() {
        skip(format_args!(
            "{name} is not installed; run scripts/install-deploy-tools"
        ));
    }
    found
}

/// Starts a server of the Prometheus project with this configuration, and waits until it is ready. Returns it with a
/// client.
pub(crate) async fn start_server(
    mut command: Command,
    file: &Path,
    config: &str,
    address: SocketAddr,
) -> (Child, Client) {
    std::fs::write(file, config).expect("a file in the test's folder");
    let log = std::fs::File::create(file.with_extension("log")).expect("a file in the test's folder");
    command.arg(format!("--config.file={}", file.display()));
    command.arg(format!("--web.listen-address={address}"));
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
    let child = command.kill_on_drop(true).spawn().expect("the program is installed");
    patiently("it listens", async || TcpStream::connect(address).await.is_ok()).await;
    let mut client = Client::connect(address).await;
    patiently("it is ready", async || client.get("/-/ready").await.status == 200).await;
    (child, client)
}

/// The folder of the programs.
pub(crate) fn programs() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("programs")
}

/// The folder into which `scripts/install-clients` installs.
pub(crate) fn installed() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("installed")
}

/// Whether `scripts/install-clients` has installed a program from conda-forge. If not, prints that the test is skipped.
pub(crate) fn is_installed_from_conda(name: &str) -> bool {
    // Written once the installation is complete.
    if installed().join(format!("{name}.txt")).is_file() {
        return true;
    }
    let reason = format!("{name} is not installed; scripts/install-clients installs it with micromamba");
    // `skip` fails in CI, which is right only where the tests could have run.
    match find_installed("micromamba") {
        Some(_) => skip(reason),
        None => println!("skipped: {reason}"),
    }
    false
}

/// Builds a program of Go into a folder, and returns its path.
pub(crate) async fn build_go(source: &Path, folder: &Path) -> PathBuf {
    let mut go = Command::new(installed().join("go/bin/go"));
    // Without optimisation: most of the time goes into building the standard library.
    go.args(["build", "-gcflags=all=-N -l -dwarf=false", "-ldflags=-w"])
        .arg(source)
        .current_dir(folder);
    go.env("GOCACHE", installed().join("go-builds"))
        .env("GOTOOLCHAIN", "local")
        .env("CGO_ENABLED", "0");
    assert!(go.status().await.expect("it is installed").success());
    folder.join(source.file_stem().expect("it is a file"))
}
