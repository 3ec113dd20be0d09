//! Types the commands of a page that starts its own nodes into one shell, with other ports. A command is repeated until it prints what
//! the page shows, as a reader does who was too quick. That is the quotation in its comment, or the block of text after it.

use std::process::Stdio;

use bellwether_tests::Lab;
use bellwether_tests::deadline::patiently;
use bellwether_tests::program::terminal;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

use super::markdown::Page;
use super::pages::root;
use super::reader::quotation;

#[tokio::test]
async fn the_tutorial_works_as_it_is_printed() {
    type_in("tutorial.md").await;
}

#[tokio::test]
async fn publishing_and_subscribing_works_as_it_is_printed() {
    type_in("publishing.md").await;
}

#[tokio::test]
async fn authentication_works_as_it_is_printed() {
    type_in("operations/authentication.md").await;
}

async fn type_in(page: &str) {
    let lab = Lab::default();
    let mut text = std::fs::read_to_string(root().join("crates/manual").join(page)).unwrap();
    let mut first = String::new();
    for number in [7480, 7481, 7482, 7400, 7401, 7402, 4222, 4223, 4224] {
        let address = lab.free_address().to_string();
        for end in [' ', '/'] {
            text = text.replace(&format!("127.0.0.1:{number}{end}"), &format!("{address}{end}"));
        }
        if number == 7480 {
            first = format!("http://{address}");
        }
    }
    let mut terminal = terminal("sh 2>&1");
    terminal
        .current_dir(lab.folder())
        .env("HOME", lab.folder())
        .env("BELLWETHER_NODE", first);
    let mut terminal = terminal.stdout(Stdio::piped()).spawn().unwrap();
    let mut input = terminal.stdin.take().unwrap();
    let mut output = BufReader::new(terminal.stdout.take().unwrap()).lines();
    let mut enter = async |command: &str| {
        input
            .write_all(format!("{command}\necho \"exit code $?\"\n").as_bytes())
            .await
            .unwrap();
        let mut printed = String::new();
        while !printed.contains("exit code ") {
            printed += &output.next_line().await.unwrap().expect("the shell runs");
            printed.push('\n');
        }
        println!("$ {command}\n{printed}");
        printed
    };
    let blocks = Page::parse(&text).blocks;
    for (index, block) in blocks.iter().enumerate().filter(|(_, block)| block.language == "sh") {
        let shown = blocks.get(index + 1).filter(|next| next.language == "text");
        let mut examples = block.examples().into_iter().peekable();
        while let Some(example) = examples.next() {
            let command = &example.command;
            match (quotation(&example), shown.filter(|_| examples.peek().is_none())) {
                (_, Some(shown)) => patiently(command, async || has_lines(&enter(command).await, &shown.code)).await,
                ("", None) => assert!(enter(command).await.ends_with("exit code 0\n"), "{command}"),
                (expected, None) => patiently(command, async || enter(command).await.contains(expected)).await,
            }
        }
    }
    assert!(!blocks.is_empty());
}

/// Whether an output has all lines that a page shows, apart from the widths of columns, and from times and epochs.
fn has_lines(output: &str, shown: &str) -> bool {
    let comparable = |text: &str| -> String {
        let words = text.split(|char: char| char.is_whitespace() || char == '/');
        let is_time = |word: &str| word.starts_with(|char: char| char.is_ascii_digit()) && word.len() > 12;
        words.filter(|word| !is_time(word)).collect()
    };
    let output = comparable(output);
    shown.lines().all(|line| output.contains(&comparable(line)))
}
