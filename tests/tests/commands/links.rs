//! Checks the links between pages.

use std::path::Path;

use super::markdown::Page;
use super::pages::{pages, root};

#[test]
fn every_link_leads_to_a_file_and_a_heading_and_none_leaves_the_manual() {
    let manual = root().join("crates/manual").canonicalize().unwrap();
    let changelog = root().join("crates/CHANGELOG.md").canonicalize().unwrap();
    // Archives and packages have only the manual, with the changelog beside it.
    let is_shipped = |file: &Path| file.starts_with(&manual) || file == changelog;
    let of_developers = [
        "tests/README.md",
        "tests/benchmarks/README.md",
        "tests/PROMISES.md",
        ".github/CONTRIBUTING.md",
        ".github/SECURITY.md",
    ];
    let (mut links, mut wrong) = (0, Vec::new());
    for page in pages().into_iter().chain(of_developers.map(|page| root().join(page))) {
        let page = page.canonicalize().unwrap();
        let text = read(&page).text;
        for link in text
            .split("](")
            .skip(1)
            .filter_map(|rest| Some(rest.split_once(')')?.0))
        {
            if link.starts_with("https://") {
                continue;
            }
            links += 1;
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() {
                page.clone()
            } else {
                page.with_file_name(file)
            };
            let why = match target.canonicalize() {
                Err(_) => "there is no such file",
                Ok(target) if is_shipped(&page) && !is_shipped(&target) => "it leaves the manual",
                Ok(target) if !anchor.is_empty() && !has_heading(&target, anchor) => "there is no such heading",
                Ok(_) => continue,
            };
            wrong.push(format!("{}: {link}: {why}", page.display()));
        }
    }
    assert!(links > 0 && wrong.is_empty(), "{}", wrong.join("\n"));
}

fn read(page: &Path) -> Page {
    Page::parse(&std::fs::read_to_string(page).unwrap())
}

/// Whether a heading has this anchor, as GitHub makes them.
fn has_heading(page: &Path, anchor: &str) -> bool {
    read(page)
        .text
        .lines()
        .filter(|line| line.starts_with('#'))
        .any(|line| {
            let words = line.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
            words.replace(|char: char| !char.is_alphanumeric() && !"-_".contains(char), "") == anchor
        })
}
