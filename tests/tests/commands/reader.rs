//! Tries the examples of the pages, as a reader does:
//!
//! - `sh`: a command line of only [`PROGRAMS`] runs, and must succeed. A comment that begins with a quotation is the
//!   output that it prints. In all other lines, and in code within the text, the arguments of `bellwether` are parsed.
//!   So are those in a script, which begins with `set -e`: its lines depend on each other, so another test runs it whole.
//! - `json`, `text`: the output of a command before it in the same section. An error there means that it fails.
//! - `toml`: a configuration file, or the dependencies of a program.
//! - The frames that the table of a WebSocket's client lists are sent.
//!
//! A command of `bellwether` or `curl` that would run is wrong unless the page has named the start of its nodes before.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use bellwether_tests::Lab;
use bellwether_tests::account::as_account;
use bellwether_tests::deadline::soon;
use bellwether_tests::program::{Finished, shell, spawn};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

use super::markdown::{Block, Example, Page};
use super::pages::root;
use super::web_socket::WebSocket;

/// The programs that examples may run here. Others need root, another host, Docker or Kubernetes.
const PROGRAMS: [&str; 9] = [
    "bellwether",
    "cat",
    "curl",
    "cut",
    "export",
    "mv",
    "printf",
    "rm",
    "umask",
];
/// The commands after `sudo bellwether` that need only more rights at the node. Others need the files of a packaged host.
const RUN_WITH_SUDO: [&str; 7] = [
    "catalogue",
    "say",
    "services",
    "silence",
    "streams",
    "token block",
    "token unblock",
];
/// The reader's account, which no host lists.
const UID: u32 = 424_242;
/// Arguments of commands that run until they are ended.
const ENDLESS: [&str; 6] = ["sub", "tail", "reply", "--follow", "--watch", "-N"];
/// The output of these commands once they run.
const RUNNING: [&str; 3] = ["subscribed", "following", "watching"];
/// The files that the examples and the installed service expect. With this `.curlrc`, an error status is an exit code.
const FILES: &str = r#"
mkdir -p etc/bellwether var/lib var/log
(umask 077 && bellwether secret new > etc/bellwether/secret)
sed "s|/etc/bellwether/|$PWD&|; s|/var/lib/|$PWD&|" "$PAGES/deploy/systemd/bellwether.toml" > bellwether.toml
cp bellwether.toml etc/bellwether
echo 'a line' > var/log/syslog
printf '%s\n' fail-with-body silent show-error 'noproxy = "*"' > .curlrc
"#;

/// Tries the examples of a page, as a reader does.
pub(super) struct Reader {
    /// The address of the node on the reader's host. Nothing listens there if the page names no start.
    http: SocketAddr,
    node_name: String,
    /// The line in which the page names the start of its nodes.
    start_line: Option<usize>,
    /// Leads to the node by connections of an ordinary account. The node's own address if the test cannot make those.
    url_of_account: String,
    /// The address for the present command.
    url: String,
    folder: PathBuf,
    /// The commands of the program.
    commands: Vec<String>,
    /// The variables exported in the present block.
    exported: Vec<(String, String)>,
    /// The commands of the present block that run until they are ended. Their output stays open.
    running: Vec<(Child, Lines<BufReader<ChildStdout>>)>,
    tally: Tally,
}

/// What has become of the examples of a page.
#[derive(Default)]
pub(super) struct Tally {
    pub(super) ran: usize,
    pub(super) parsed: usize,
    /// The examples that do not work, and why.
    pub(super) wrong: Vec<String>,
}

impl Reader {
    pub(super) async fn new(lab: &Lab, http: SocketAddr) -> Self {
        let of_account = as_account(UID, http).await.unwrap_or(http);
        let mut reader = Self {
            http,
            node_name: "a".to_owned(),
            start_line: None,
            url_of_account: format!("http://{of_account}"),
            url: format!("http://{http}"),
            folder: lab.folder().join("reader"),
            commands: Vec::new(),
            exported: Vec::new(),
            running: Vec::new(),
            tally: Tally::default(),
        };
        std::fs::create_dir(&reader.folder).unwrap();
        reader.run(FILES).await.expect(0, &[]);
        let help = reader.run("bellwether --help").await.stdout;
        // Groups of commands, each below a heading that is not indented.
        let (_, commands) = help.split_once("\nCommands:\n").expect("the help lists the commands");
        let (commands, _) = commands.split_once("\nOptions:\n").expect("options follow");
        reader.commands = commands
            .lines()
            .filter_map(|line| Some(line.strip_prefix("  ")?.split_whitespace().next()?.to_owned()))
            .collect();
        reader
    }

    /// Stands for the root folder of the reader's host.
    pub(super) fn folder(&self) -> &Path {
        &self.folder
    }

    /// Lets the examples from `start_line` on use the node, which now runs under this name.
    pub(super) fn use_node(&mut self, name: &str, start_line: usize) {
        name.clone_into(&mut self.node_name);
        self.start_line = Some(start_line);
    }

    /// Tries all examples of a page.
    pub(super) async fn follow(mut self, name: &str, page: &Page) -> Tally {
        let mut section = 0;
        let mut printed = Vec::new();
        for (index, block) in page.blocks.iter().enumerate() {
            if block.section != section {
                section = block.section;
                printed.clear();
            }
            let at = format!("{name}:{}", block.line);
            match block.language.as_str() {
                "sh" => {
                    let next = page.blocks.get(index + 1);
                    let fails = next.is_some_and(|next| next.code.starts_with(r#"{"error""#));
                    printed = self.try_all(name, block, fails).await;
                }
                "json" | "text" => self.compare(&at, block, &printed),
                "toml" => self.configure(&at, &block.code).await,
                // Documentation tests compile Rust; the others run with the tests of clients.
                "rust" | "python" | "js" | "ts" | "go" | "elixir" | "nginx" | "syslog-ng" | "rsyslog" => {}
                // A part of Prometheus' configuration; `scripts/check-deploy` checks the whole.
                "yaml" => {}
                other => self.report(&at, &format!("no test knows examples in `{other}`")),
            }
        }
        for code in page.inline_code() {
            self.parse(name, code).await;
        }
        self.send_frames(name, &page.text).await;
        self.tally
    }

    /// Tries the commands of a block. Returns the output of each.
    async fn try_all(&mut self, name: &str, block: &Block, fails: bool) -> Vec<String> {
        let mut printed = Vec::new();
        let is_script = block.code.starts_with("set -e\n");
        for example in block.examples() {
            let at = format!("{name}:{}: {}", example.line, example.command);
            let mut command = example.command.clone();
            for privileged in RUN_WITH_SUDO {
                command = command.replace(
                    &format!("sudo bellwether {privileged}"),
                    &format!("bellwether {privileged}"),
                );
            }
            // The reader of the README has started the nodes.
            let is_ordinary = command == example.command && name != "README.md";
            self.url = if is_ordinary {
                self.url_of_account.clone()
            } else {
                format!("http://{}", self.http)
            };
            let command = self.localise(&command);
            if is_script || !self.can_run(&command) {
                self.parse(&at, &example.command).await;
                self.parse(&at, &example.comment).await;
                continue;
            }
            let needs_start = command.contains("bellwether ") || command.contains("curl ");
            if needs_start && self.start_line.is_none_or(|line| line > example.line) {
                self.report(&at, "the page names no start of nodes before this example");
                continue;
            }
            self.tally.ran += 1;
            let outcome = self.try_one(&command).await;
            let has_failed = outcome.is_err();
            let (Ok(output) | Err(output)) = outcome;
            if has_failed != fails {
                self.report(&at, &output);
            } else if !output.contains(quotation(&example)) {
                self.report(&at, &format!("{} is not in its output: {output}", example.comment));
            }
            printed.push(output);
        }
        self.url = format!("http://{}", self.http);
        self.exported.clear();
        self.running.clear();
        printed
    }

    /// Runs a command, or starts an endless one. Returns its output; as an error, if it failed.
    async fn try_one(&mut self, command: &str) -> Result<String, String> {
        // With `--until`, they end by themselves.
        if !command.contains(" --until ") && command.split(' ').any(|word| ENDLESS.contains(&word)) {
            return self.start(command.trim_end_matches('&')).await;
        }
        let exported = command.strip_prefix("export ").and_then(|rest| rest.split_once('='));
        let finished = match exported {
            // An empty value is that of a command that failed.
            Some((name, _)) => self.run(&format!("{command}; printenv {name} | grep .")).await,
            None => self.run(command).await,
        };
        if let Some((name, _)) = exported {
            let value = finished.stdout.trim().to_owned();
            self.exported.push((name.to_owned(), value));
        }
        // `doctor` may warn of this host (1), such as of small UDP buffers, or be unable to check something (3).
        let rates_host = command.contains(" doctor") && matches!(finished.code, Some(1 | 3));
        let output = finished.stdout + &finished.stderr;
        match finished.code {
            Some(0) => Ok(output),
            _ if rates_host => Ok(output),
            _ => Err(output),
        }
    }

    /// Starts an endless command, and waits until it runs.
    async fn start(&mut self, command: &str) -> Result<String, String> {
        let mut child = spawn(&mut self.shell(&format!("exec 2>&1; exec {command}")));
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let mut output = String::new();
        while let Some(line) = soon(command, lines.next_line()).await.unwrap() {
            output.push_str(&line);
            output.push('\n');
            if RUNNING.iter().any(|word| line.contains(word)) {
                self.running.push((child, lines));
                return Ok(output);
            }
        }
        Err(output)
    }

    /// Parses the command lines of `bellwether` in a text, without running them.
    async fn parse(&mut self, at: &str, text: &str) {
        let text = self.localise(text).replace(['(', ')'], " ").replace("; ", ", ");
        // Comments continue after a command, as in "or: bellwether reload, or SIGHUP".
        for text in text.split(", ") {
            let words: Vec<&str> = text.split_whitespace().collect();
            for (index, pair) in words.windows(2).enumerate() {
                // The name may also be that of a container, a user or a namespace.
                let is_program = match index {
                    0 => pair[1].starts_with(|first: char| first.is_ascii_lowercase()),
                    _ => self.commands.iter().any(|command| command == pair[1]),
                };
                if pair[0] != "bellwether" || !is_program {
                    continue;
                }
                self.tally.parsed += 1;
                let is_argument = |word: &&&str| !word.starts_with(['|', '<', '>', '&']);
                let arguments: Vec<&str> = words[index..].iter().take_while(is_argument).copied().collect();
                let finished = self.run(&format!("{} --help", arguments.join(" "))).await;
                if finished.code != Some(0) {
                    self.report(at, &finished.stderr);
                }
            }
        }
    }

    /// Compares a block with the output of the commands before it.
    fn compare(&mut self, at: &str, block: &Block, printed: &[String]) {
        if block.language == "json"
            && let Err(err) = serde_json::from_str::<Value>(&block.code)
        {
            self.report(at, &err.to_string());
        }
        // In the pages, the node is `a`.
        let shown = comparable(&block.code.replace("/a/", &format!("/{}/", self.node_name)));
        if !printed.is_empty() && !printed.iter().any(|output| comparable(output).contains(&shown)) {
            self.report(at, &format!("the commands before have printed: {}", printed.join("\n")));
        }
    }

    /// Checks a configuration file, or the dependencies of a program.
    async fn configure(&mut self, at: &str, toml: &str) {
        if toml.starts_with("[dependencies]") {
            for line in toml.lines() {
                let Some((name, path)) = line.split_once(r#" = { path = "../bellwether/"#) else {
                    continue;
                };
                let manifest = root().join(path.trim_end_matches(r#"" }"#)).join("Cargo.toml");
                let manifest = std::fs::read_to_string(manifest).unwrap_or_default();
                if !manifest.contains(&format!("name = \"{name}\"\n")) {
                    self.report(at, &format!("there is no package {name}"));
                }
            }
            return;
        }
        std::fs::write(self.folder.join("example.toml"), self.localise(toml)).unwrap();
        self.tally.ran += 1;
        let mut check = self.shell("bellwether config check --config example.toml");
        if toml.starts_with("team_url") {
            // A line to add to a node that has its secret already.
            check.env("SECRET_KEY_BASE_FILE", self.folder.join("etc/bellwether/secret"));
        }
        let finished = Finished::of(&mut check).await;
        if finished.code != Some(0) {
            self.report(at, &finished.stderr);
        }
    }

    /// Sends the frames that a WebSocket's client may send, and waits for the answers in the second column.
    async fn send_frames(&mut self, name: &str, text: &str) {
        let Some((_, table)) = text.split_once("| the client sends |") else {
            return;
        };
        let mut socket = WebSocket::connect(self.http).await;
        for row in table.lines().skip(2).take_while(|line| line.starts_with('|')) {
            let mut code = row.split('`').skip(1).step_by(2);
            let frame = code.next().unwrap_or_default();
            self.tally.ran += 1;
            socket.send(frame).await;
            if let Some(expected) = code.next()
                && let Err(received) = socket.answer(expected).await
            {
                self.report(&format!("{name}: {frame}"), &received);
            }
        }
    }

    /// Replaces addresses, files and placeholders of the pages by those of this test.
    fn localise(&self, text: &str) -> String {
        let (node, folder) = (self.url.clone(), self.folder.display());
        let replacements: [(&str, &str); 16] = [
            ("http://127.0.0.1:7480", &node),
            (" /var/", &format!(" {folder}/var/")),
            ("/etc/bellwether/", &format!("{folder}/etc/bellwether/")),
            // The whole log, without waiting for more.
            ("tail -F", "cat"),
            // Only `start` has this option. With two spaces, the next replacement leaves it alone.
            ("bellwether start --throwaway", "bellwether  start --throwaway"),
            // It has the same options, and other hosts are not needed for it.
            ("bellwether start", "bellwether config check"),
            ("NEW-ID", "5d41402abc4b2a76"),
            ("OLD-ID", "7d793037a0760186"),
            ("INSTANCE", "alerts"),
            (" NODE", " b"),
            ("=HOST", "=b"),
            (" ZONE", " west"),
            (" SIZE", " 1GiB"),
            (" NUMBER", " 7"),
            (" AGE", " 30d"),
            ("--copies N", "--copies 1"),
        ];
        let replace = |text: String, (from, to): &(&str, &str)| text.replace(from, to);
        replacements.iter().fold(text.to_owned(), replace)
    }

    /// Whether a command uses only [`PROGRAMS`], nodes of this host, and files in the reader's folder.
    fn can_run(&self, command: &str) -> bool {
        let unquoted: String = command.split('\'').step_by(2).collect();
        let mut commands = unquoted.split(['|', '&', ';', '(', ')']);
        let is_known = |command: &str| {
            let program = command.split_whitespace().find(|word| !word.contains('='));
            program.is_none_or(|program| PROGRAMS.contains(&program))
        };
        let mut addresses = command.split("://").skip(1);
        let mut files = unquoted
            .split([' ', '=', '<', '>'])
            .filter(|word| word.starts_with('/'));
        commands.all(is_known)
            && addresses.all(|address| address.starts_with(&format!("{}:", self.http.ip())))
            && files.all(|file| Path::new(file).starts_with(&self.folder))
    }

    async fn run(&self, command: &str) -> Finished {
        Finished::of(&mut self.shell(command)).await
    }

    fn shell(&self, command: &str) -> Command {
        // If a command takes too long, this line shows which one.
        println!("{}: {command}", self.http);
        let mut shell = shell(command);
        shell.current_dir(&self.folder);
        shell.env("HOME", &self.folder).env("CURL_HOME", &self.folder);
        shell.env_remove("XDG_CONFIG_HOME").env_remove("XDG_STATE_HOME");
        shell.env("BELLWETHER_NODE", &self.url).env("PAGES", root());
        shell.envs(self.exported.iter().map(|(name, value)| (name, value)));
        shell
    }

    fn report(&mut self, at: &str, why: &str) {
        self.tally.wrong.push(format!("{at}\n{}", why.trim_end()));
    }
}

/// The quotation with which an example's comment begins: the output of the command.
pub(super) fn quotation(example: &Example) -> &str {
    let quotes = ['"', '`'];
    let quoted = example.comment.strip_prefix(quotes);
    quoted.and_then(|text| text.split(quotes).next()).unwrap_or_default()
}

/// Returns an output without the parts that differ each time: spaces, the digits of ids and times, which are in strings,
/// and cursors.
fn comparable(output: &str) -> String {
    let output = output.replace("\\\"", "");
    let mut key = "";
    let parts = output.split('"').enumerate().map(|(index, part)| {
        let is_string = index % 2 == 1;
        if is_string && std::mem::replace(&mut key, part) == "cursor" {
            return String::new();
        }
        let differs = |char: &char| char.is_whitespace() || (is_string && char.is_ascii_digit());
        part.chars().filter(|char| !differs(char)).collect::<String>()
    });
    parts.collect::<Vec<_>>().join("\"")
}
