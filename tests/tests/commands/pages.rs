//! Runs the examples of the pages as a reader does, each page with new nodes that are started as it says. The test
//! reads the pages themselves: the README, and all in `crates` and `deploy`.

mod start;

use std::cell::RefCell;
use std::path::{Path, PathBuf};

use bellwether_tests::Lab;

use self::start::Start;
use super::markdown::Page;
use super::reader::{Reader, Tally};

/// These pages start their own nodes, or are generated.
const WITH_OWN_TESTS: [&str; 5] = [
    "tutorial.md",
    "publishing.md",
    "authentication.md",
    "watch.md",
    "settings.md",
];
/// The languages of the programs that other tests run or compile.
const LANGUAGES: [&str; 6] = ["rust", "python", "js", "ts", "go", "elixir"];
/// The programs of these pages have their node inside.
const WITH_EMBEDDED_NODES: [&str; 2] = ["rust-node.md", "webhooks.md"];
/// Code with one of these is that of a NATS client.
const SIGNS_OF_NATS: [&str; 4] = [".jetstream()", "nats.connect(", "nats://", "@nats-io/"];

#[tokio::test]
async fn the_examples_of_all_pages_work() {
    let has_own_test = |page: &PathBuf| WITH_OWN_TESTS.iter().any(|name| page.ends_with(name));
    let pages = RefCell::new(pages().into_iter().filter(|page| !has_own_test(page)));
    let next_page = || pages.borrow_mut().next();
    let read = async || {
        let mut tallies = Vec::new();
        while let Some(page) = next_page() {
            tallies.push(follow(&page).await);
        }
        tallies
    };
    // Three readers at once, since some commands take seconds, such as `top`.
    let tallies: [Vec<Tally>; 3] = tokio::join!(read(), read(), read()).into();
    let tallies: Vec<Tally> = tallies.into_iter().flatten().collect();
    let ran: usize = tallies.iter().map(|tally| tally.ran).sum();
    let parsed: usize = tallies.iter().map(|tally| tally.parsed).sum();
    println!("{ran} examples ran, {parsed} were only parsed");
    assert!(ran > 0 && parsed > 0);
    let wrong: Vec<String> = tallies.into_iter().flat_map(|tally| tally.wrong).collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
}

#[test]
fn each_program_follows_a_start_of_nodes_that_serve_its_protocol() {
    let mut wrong = Vec::new();
    for path in pages() {
        let markdown = std::fs::read_to_string(&path).unwrap();
        let starts = Start::all_in(&markdown);
        let embeds_node = WITH_EMBEDDED_NODES.iter().any(|name| path.ends_with(name));
        for block in Page::parse(&markdown).blocks {
            let at = format!("{}:{}", path.display(), block.line);
            let start = starts.iter().rfind(|start| start.line <= block.line);
            let needs_node = LANGUAGES.contains(&block.language.as_str()) && !embeds_node;
            let uses_nats = SIGNS_OF_NATS.iter().any(|sign| block.code.contains(sign));
            if needs_node && start.is_none() {
                wrong.push(format!("{at}: the page names no start before this program"));
            } else if uses_nats && !start.is_some_and(Start::serves_nats) {
                wrong.push(format!("{at}: the last start before this program lacks `--nats`"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Tries the examples of a page with the first nodes that it names.
async fn follow(path: &Path) -> Tally {
    let name = path.strip_prefix(root()).unwrap().display().to_string();
    let markdown = std::fs::read_to_string(path).unwrap();
    let page = Page::parse(&markdown);
    let lab = Lab::default();
    let http = lab.free_address();
    let mut reader = Reader::new(&lab, http).await;
    let has_commands = page.blocks.iter().any(|block| block.language == "sh");
    let start = Start::all_in(&markdown).into_iter().next();
    let Some(start) = start.filter(|_| has_commands) else {
        return reader.follow(&name, &page).await;
    };
    let nodes = start.run(&lab, http, reader.folder()).await;
    // The README shows what the nodes can do before it starts them.
    let line = if name == "README.md" { 0 } else { start.line };
    reader.use_node(&nodes.first_name, line);
    let tally = reader.follow(&name, &page).await;
    nodes.kill().await;
    tally
}

/// Returns the paths of all pages.
pub(super) fn pages() -> Vec<PathBuf> {
    let mut pages = vec![root().join("README.md")];
    let mut folders = vec![root().join("crates"), root().join("deploy")];
    while let Some(folder) = folders.pop() {
        for entry in folder.read_dir().unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "md") {
                pages.push(path);
            }
        }
    }
    pages.sort();
    pages
}

/// The folder of the workspace.
pub(super) fn root() -> &'static Path {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR"));
    tests.parent().expect("the tests are a folder of the workspace")
}
