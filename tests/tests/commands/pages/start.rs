//! Finds the nodes that a page names for its examples, and starts them as printed, with other addresses and folders.

use std::net::SocketAddr;
use std::path::Path;

use bellwether_tests::deadline::eventually;
use bellwether_tests::program::terminal;
use bellwether_tests::{Client, Lab, Member};
use tokio::net::TcpStream;
use tokio::process::Child;

use super::root;
use crate::commands::markdown::{Block, Page};

const START: &str = "bellwether start";
/// The end of a link to the tutorial's nodes.
const TUTORIAL: &str = "tutorial.md#three-nodes)";
/// The ends of links to the installed service.
const SERVICE: [&str; 2] = ["#debian-package)", "#systemd)"];
/// How the pages write the address at which their first, second and third node listen for other nodes.
const MESH: [&[&str]; 3] = [
    &["127.0.0.1:7400", "0.0.0.0:7400", "10.0.0.1", "10.1.0.1"],
    &["127.0.0.1:7401", "10.2.0.1"],
    &["127.0.0.1:7402"],
];
const HTTP: [&str; 3] = ["127.0.0.1:7480", "127.0.0.1:7481", "127.0.0.1:7482"];
/// The listeners for NATS and for the team, which no example in the shell uses.
const OTHER_LISTENERS: [&str; 4] = ["127.0.0.1:4222", "127.0.0.1:4223", "127.0.0.1:4224", "127.0.0.1:7443"];

/// A place where a page names nodes: `bellwether start` in its text or in a block, or a link to the tutorial's nodes or
/// to the installed service.
pub(super) struct Start {
    pub(super) line: usize,
    /// The commands that start nodes, after the commands that prepare them.
    commands: Vec<String>,
}

impl Start {
    /// Returns all starts that a page names, in its order.
    pub(super) fn all_in(markdown: &str) -> Vec<Self> {
        let at = |offset: usize, commands| Self {
            line: markdown[..offset].matches('\n').count() + 1,
            commands,
        };
        let blocks = Page::parse(markdown).blocks;
        let mut starts: Vec<Self> = blocks.iter().filter_map(Self::in_block).collect();
        for (offset, _) in markdown.match_indices(&format!("`{START}")) {
            let code = markdown[offset..].split('`').nth(1).unwrap();
            starts.push(at(offset, vec![code.replace('\n', " ")]));
        }
        for (offset, _) in markdown.match_indices(TUTORIAL) {
            starts.push(at(offset, commands_of_tutorial()));
        }
        for (offset, _) in SERVICE.iter().flat_map(|link| markdown.match_indices(link)) {
            starts.push(at(offset, vec![command_of_service()]));
        }
        starts.sort_by_key(|start| start.line);
        starts
    }

    fn in_block(block: &Block) -> Option<Self> {
        if block.language != "sh" {
            return None;
        }
        let mut commands: Vec<String> = block.examples().into_iter().map(|example| example.command).collect();
        let last = commands.iter().rposition(|command| starts_node(command))?;
        commands.truncate(last + 1);
        Some(Self {
            line: block.line,
            commands,
        })
    }

    pub(super) fn serves_nats(&self) -> bool {
        self.commands.iter().any(|command| command.contains(" --nats "))
    }

    /// Starts the nodes, and waits until they are linked. The first node serves HTTP at `first`, and `host` stands for
    /// the root folder of its host.
    pub(super) async fn run(&self, lab: &Lab, first: SocketAddr, host: &Path) -> Nodes {
        let addresses = Addresses {
            lab,
            mesh: MESH.map(|_| lab.free_address()),
            http: [first, lab.free_address(), lab.free_address()],
        };
        let mut script = String::new();
        let mut count = 0;
        for command in &self.commands {
            let command = addresses.localise(command);
            let command = command.replace(" /etc/", &format!(" {}/etc/", host.display()));
            if starts_node(&command) {
                script += &addresses.in_background(&command, count);
                count += 1;
            } else {
                script += &command;
            }
            script.push('\n');
        }
        script += "cat";
        println!("{script}");
        let mut terminal = terminal(&script);
        terminal.current_dir(lab.folder()).env_remove("XDG_STATE_HOME");
        let terminal = terminal.spawn().unwrap();
        let mut names = Vec::new();
        for &http in &addresses.http[..count] {
            names.push(eventually(&script, async || name_once_linked(http, count).await).await);
        }
        Nodes {
            terminal,
            first_name: names.remove(0),
        }
    }
}

/// The running nodes of a page.
pub(super) struct Nodes {
    terminal: Child,
    pub(super) first_name: String,
}

impl Nodes {
    pub(super) async fn kill(mut self) {
        // This closes the shell's input.
        self.terminal.wait().await.unwrap();
    }
}

/// The addresses that replace those of the pages.
struct Addresses<'a> {
    lab: &'a Lab,
    mesh: [SocketAddr; 3],
    http: [SocketAddr; 3],
}

impl Addresses<'_> {
    fn localise(&self, command: &str) -> String {
        let localise_word = |word: &str| {
            let printed = word.trim_start_matches("https://");
            let address = if let Some(node) = MESH.iter().position(|forms| forms.contains(&printed)) {
                self.mesh[node]
            } else if let Some(node) = HTTP.iter().position(|form| *form == printed) {
                self.http[node]
            } else if OTHER_LISTENERS.contains(&printed) {
                self.lab.free_address()
            } else {
                assert!(word.matches('.').count() < 3, "an unknown address: {command}");
                return word.to_owned();
            };
            word.replace(printed, &address.to_string())
        };
        command.split(' ').map(localise_word).collect::<Vec<_>>().join(" ")
    }

    /// Returns a line that starts the node with this index. Its variables replace only default addresses and folders.
    fn in_background(&self, command: &str, node: usize) -> String {
        let command = command.split_once(" & ").map_or(command, |(command, _)| command);
        let home = self.lab.folder().join(format!("home-{node}"));
        format!(
            "(export HOME='{}' BELLWETHER_LISTEN={} BELLWETHER_HTTP={}; {command}) &",
            home.display(),
            self.mesh[node],
            self.http[node]
        )
    }
}

fn starts_node(command: &str) -> bool {
    command.split(" && ").any(|part| part.starts_with(START))
}

fn commands_of_tutorial() -> Vec<String> {
    let tutorial = std::fs::read_to_string(root().join("crates/manual/tutorial.md")).unwrap();
    let (_, section) = tutorial.split_once("\n## Three nodes\n").unwrap();
    let start = Start::in_block(&Page::parse(section).blocks[0]);
    start.expect("the section starts nodes").commands
}

fn command_of_service() -> String {
    let unit = std::fs::read_to_string(root().join("deploy/systemd/bellwether.service")).unwrap();
    let command = unit.lines().find_map(|line| line.strip_prefix("ExecStart=/usr/bin/"));
    command.expect("the unit starts a node").to_owned()
}

/// Returns the name of a node if it is linked in a mesh of `count` nodes.
async fn name_once_linked(http: SocketAddr, count: usize) -> Option<String> {
    let stream = TcpStream::connect(http).await.ok()?;
    let mut client = Client::over(stream, &http.to_string()).await;
    let members: Vec<Member> = client.list("/v1/members").await;
    let is_linked = members.len() == count && members.iter().all(Member::is_linked);
    let own = members.into_iter().find(|member| member.state == "self")?;
    is_linked.then_some(own.node)
}
