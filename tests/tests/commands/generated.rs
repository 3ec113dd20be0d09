//! Generates parts of the manual from the code, and checks that the pages have them. `UPDATE_PAGES=1` writes the pages.

mod constants;
mod template;

use std::fmt::Write;
use std::path::PathBuf;

use bellwether::config::InstanceSettings;
use bellwether_message::Instance;
use bellwether_problems::Kind;
use bellwether_tests::program::{Finished, shell};

use self::template::{fill, grouped};
use super::pages::root;

const MIB: usize = 1024 * 1024;
const END: &str = "<!-- end -->";
const LIMITS: &str = "tests/tests/commands/generated/limits.md.in";

#[tokio::test]
async fn the_manual_has_the_settings_of_the_program() {
    let example = Finished::of(&mut shell("bellwether config show --example")).await;
    example.expect(0, &[]);
    check_table("reference/settings.md", "settings", &settings(&example.stdout));
}

#[test]
fn the_runbooks_begin_with_the_table_of_problems() {
    check_table("operations/runbooks.md", "problems", &problems());
}

#[test]
fn the_manual_has_the_limits_of_the_code() {
    let template = std::fs::read_to_string(root().join(LIMITS)).unwrap();
    let page = fill(&template, &root().join("crates")).unwrap_or_else(|why| panic!("{LIMITS}, {why}"));
    let page = page.replace("<!-- backlogs -->\n", &backlogs());
    check("reference/limits.md", &page, LIMITS);
}

/// Compares a table with the text between its marks in the page.
fn check_table(page: &str, name: &str, table: &str) {
    let present = std::fs::read_to_string(file_of(page)).unwrap();
    let mark = format!("<!-- generated: {name} -->");
    let (before, rest) = present.split_once(&mark).expect(&mark);
    let (_, after) = rest.split_once(END).expect(END);
    let wanted = format!("{before}{mark}\n\n{}\n\n{END}{after}", table.trim());
    check(page, &wanted, "the code");
}

/// Compares a page with the text that is generated from `origin`.
fn check(page: &str, wanted: &str, origin: &str) {
    if std::env::var_os("UPDATE_PAGES").is_some() {
        std::fs::write(file_of(page), wanted).unwrap();
    } else {
        let present = std::fs::read_to_string(file_of(page)).unwrap();
        let remedy = "UPDATE_PAGES=1 scripts/test -E 'test(generated)'";
        assert!(
            present == wanted,
            "{page} is out of date; to write it from {origin}, run {remedy}"
        );
    }
}

fn file_of(page: &str) -> PathBuf {
    root().join("crates/manual").join(page)
}

/// Each paragraph of the example file has a description, and then a table's name, keys, or both, as comments.
fn settings(example: &str) -> String {
    const COLUMNS: &str = "| key | value | meaning |\n| --- | --- | --- |\n";
    let mut page = format!("## Before the first table\n\n{COLUMNS}");
    for paragraph in example.split("\n\n") {
        let (description, disabled): (Vec<_>, Vec<_>) = paragraph
            .lines()
            .partition(|line| *line == "#" || line.starts_with("# "));
        let description = Vec::from_iter(description.iter().map(|line| line[1..].trim()));
        let mut meaning = as_markdown(&description.join(" "));
        for line in disabled {
            match line[1..].split_once(" = ") {
                Some((key, value)) => writeln!(page, "| `{key}` | `{value}` | {meaning} |").unwrap(),
                None => write!(page, "\n## `{}`\n\n{meaning}\n\n{COLUMNS}", &line[1..]).unwrap(),
            }
            meaning = "See above.".to_owned();
        }
    }
    page
}

/// Escapes a text for a cell. Its parts in backquotes are code already.
fn as_markdown(text: &str) -> String {
    let parts = text.split('`').enumerate().map(|(index, part)| match index % 2 {
        0 => part.replace('*', "\\*").replace('<', "\\<").replace('$', "\\$"),
        _ => part.to_owned(),
    });
    Vec::from_iter(parts).join("`").replace('|', "\\|")
}

fn problems() -> String {
    let mut kinds = Kind::ALL;
    kinds.sort_by_key(ToString::to_string);
    let mut table = "| alert or problem | what to do first |\n| --- | --- |\n".to_owned();
    for kind in kinds {
        let row = kind.row();
        writeln!(table, "| [`{kind}`](#{}) | {} |", row.runbook, as_markdown(row.remedy)).unwrap();
    }
    table
}

fn backlogs() -> String {
    let mut table = "| instance | backlog | buffer |\n| --- | --- | --- |\n".to_owned();
    for instance in Instance::ALL {
        let defaults = InstanceSettings::default_for(instance);
        writeln!(
            table,
            "| `{}` | {} messages, {} MiB, {} min | {} messages, {} MiB |",
            instance.name(),
            grouped(defaults.backlog_messages),
            defaults.backlog_bytes / MIB,
            defaults.backlog_age.as_secs() / 60,
            grouped(defaults.queue_messages),
            defaults.queue_bytes / MIB,
        )
        .unwrap();
    }
    table
}
