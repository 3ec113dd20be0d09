//! Generates tables of the manual from the code, and checks that the pages have them. `UPDATE_PAGES=1` writes them into the pages.

use std::fmt::Write;

use bellwether::config::InstanceSettings;
use bellwether::processes::{MAX_OPEN_RUNS, MAX_PROCESS_NAME_BYTES, MAX_START_BYTES, MAX_STEP_NAME_BYTES};
use bellwether::streams::{MAX_APPENDED, MAX_COPIES, MAX_MESSAGES_PER_TOPIC, MAX_STREAM_PATTERNS, MAX_STREAMS};
use bellwether_message::{
    DEFAULT_MAX_PAYLOAD_BYTES, Instance, MAX_CONTENT_TYPE_BYTES, MAX_EVENT_BYTES, MAX_HEADERS_BYTES, MAX_ID_BYTES,
    MAX_NODE_ID_BYTES, MAX_NODE_LABEL_BYTES, MAX_PAYLOAD_BYTES, MAX_REPLY_TO_BYTES, MAX_TOPIC_BYTES, MAX_TOPIC_LEVELS,
};
use bellwether_problems::Kind;
use bellwether_tests::program::{Finished, shell};

use super::pages::root;

const MIB: usize = 1024 * 1024;
const END: &str = "<!-- end -->";

#[tokio::test]
async fn the_manual_has_the_settings_of_the_program() {
    let example = Finished::of(&mut shell("bellwether config show --example")).await;
    example.expect(0, &[]);
    check("reference/settings.md", &[("settings", settings(&example.stdout))]);
}

#[test]
fn the_runbooks_begin_with_the_table_of_problems() {
    check("operations/runbooks.md", &[("problems", problems())]);
}

#[test]
fn the_manual_has_the_limits_of_the_code() {
    let tables = [
        ("messages", messages()),
        ("backlogs", backlogs()),
        ("streams", streams()),
        ("processes", processes()),
    ];
    check("reference/limits.md", &tables);
}

/// Compares each table with the text between its marks in the page.
fn check(page: &str, tables: &[(&str, String)]) {
    let file = root().join("crates/manual").join(page);
    let present = std::fs::read_to_string(&file).unwrap();
    let mut wanted = present.clone();
    for (name, table) in tables {
        let mark = format!("<!-- generated: {name} -->");
        let (before, rest) = wanted.split_once(&mark).expect(&mark);
        let (_, after) = rest.split_once(END).expect(END);
        wanted = format!("{before}{mark}\n\n{}\n\n{END}{after}", table.trim());
    }
    if std::env::var_os("UPDATE_PAGES").is_some() {
        std::fs::write(file, wanted).unwrap();
    } else {
        let remedy = "UPDATE_PAGES=1 scripts/test -E 'test(generated)'";
        assert!(present == wanted, "{page} is out of date; run {remedy}");
    }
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

fn messages() -> String {
    format!(
        "| what | limit |\n\
         | --- | --- |\n\
         | payload | `max_payload_bytes` of the node that accepts the message: {} MiB by default, up to {} MiB |\n\
         | topic or pattern | {MAX_TOPIC_BYTES} bytes and {MAX_TOPIC_LEVELS} levels |\n\
         | event tag | {MAX_EVENT_BYTES} bytes |\n\
         | content type | {MAX_CONTENT_TYPE_BYTES} bytes |\n\
         | correlation id, causation id | {MAX_ID_BYTES} bytes each |\n\
         | `reply_to` | {MAX_REPLY_TO_BYTES} bytes |\n\
         | all headers together | {} bytes |\n\
         | node name | {MAX_NODE_ID_BYTES} bytes, with at most {MAX_NODE_LABEL_BYTES} between two dots |",
        DEFAULT_MAX_PAYLOAD_BYTES / MIB,
        MAX_PAYLOAD_BYTES / MIB,
        grouped(MAX_HEADERS_BYTES),
    )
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

fn streams() -> String {
    format!(
        "| what | limit |\n\
         | --- | --- |\n\
         | streams and buckets in a mesh | {}; one client may be [limited to half](rights.md#shares) |\n\
         | one stream | {MAX_STREAM_PATTERNS} patterns, and {MAX_COPIES} copies besides the original |\n\
         | `max_messages_per_topic` | {} |\n\
         | messages of one append | {} |",
        grouped(MAX_STREAMS),
        grouped(MAX_MESSAGES_PER_TOPIC),
        grouped(MAX_APPENDED),
    )
}

fn processes() -> String {
    format!(
        "| what | limit |\n\
         | --- | --- |\n\
         | names | {MAX_PROCESS_NAME_BYTES} bytes for a process, {MAX_STEP_NAME_BYTES} for a step |\n\
         | open runs, including stuck runs | {}; further events wait in their stream |\n\
         | event that starts a run | {} MiB; with a larger event, the run ends as undone before its first step |",
        grouped(MAX_OPEN_RUNS),
        MAX_START_BYTES / MIB,
    )
}

/// A number with commas between its thousands.
fn grouped(number: impl ToString) -> String {
    let mut digits = number.to_string();
    for at in (1..digits.len()).rev().skip(2).step_by(3) {
        digits.insert(at, ',');
    }
    digits
}
