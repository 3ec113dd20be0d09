//! Runs the examples of the pages as a reader does, in a mesh of three nodes. The test reads the pages themselves: the
//! README, and all in `crates` and `deploy`.

use std::cell::RefCell;
use std::path::{Path, PathBuf};

use bellwether_tests::Lab;

use super::reader::Reader;

/// These pages start their own nodes, or are generated.
const WITH_OWN_TESTS: [&str; 5] = [
    "tutorial.md",
    "publishing.md",
    "authentication.md",
    "watch.md",
    "settings.md",
];

#[tokio::test]
async fn the_examples_of_all_pages_work() {
    let lab = Lab::default();
    let nodes = lab.three().await;
    let has_own_test = |page: &PathBuf| WITH_OWN_TESTS.iter().any(|name| page.ends_with(name));
    let pages = RefCell::new(pages().into_iter().filter(|page| !has_own_test(page)));
    let next_page = || pages.borrow_mut().next();
    // One reader at each node, since some commands take seconds, such as `top`.
    let read = async |node| {
        let mut reader = Reader::new(&lab, node).await;
        while let Some(page) = next_page() {
            reader.follow(&page).await;
        }
        reader
    };
    let readers = tokio::join!(read(&nodes[0]), read(&nodes[1]), read(&nodes[2]));
    let readers: [Reader<'_>; 3] = readers.into();
    let ran: usize = readers.iter().map(|reader| reader.ran).sum();
    let parsed: usize = readers.iter().map(|reader| reader.parsed).sum();
    println!("{ran} examples ran, {parsed} were only parsed");
    assert!(ran > 0 && parsed > 0);
    let wrong: Vec<String> = readers.into_iter().flat_map(|reader| reader.wrong).collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
}

#[test]
fn a_page_whose_programs_use_nats_says_how_to_start_nodes_that_serve_it() {
    for page in pages() {
        let text = std::fs::read_to_string(&page).unwrap();
        let uses_nats = text.contains(".jetstream()") || text.contains("nats.connect(");
        let starts_nodes = text.contains("bellwether start --nats ") || text.contains("tutorial.md#three-nodes");
        assert!(starts_nodes || !uses_nats, "{}", page.display());
    }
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
