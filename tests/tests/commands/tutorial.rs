//! Types the commands of the tutorial into one shell, with other ports. A command whose comment begins with a quotation is
//! repeated until it prints that, as a reader does who was too quick.

use std::process::Stdio;

use bellwether_tests::Lab;
use bellwether_tests::deadline::patiently;
use bellwether_tests::program::shell;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

use super::markdown::Page;
use super::pages::root;
use super::reader::quotation;

#[tokio::test]
async fn the_tutorial_works_as_it_is_printed() {
    let lab = Lab::default();
    let mut text = std::fs::read_to_string(root().join("crates/manual/tutorial.md")).unwrap();
    let mut first = String::new();
    for number in [7480, 7481, 7482, 7400, 7401, 7402, 4222, 4223, 4224] {
        let address = lab.free_address().to_string();
        text = text.replace(&format!("127.0.0.1:{number} "), &format!("{address} "));
        if number == 7480 {
            first = format!("http://{address}");
        }
    }
    // The shell ends with its input, also after a panic, and then ends its nodes.
    let mut terminal = shell("trap 'kill -KILL 0' EXIT; sh 2>&1");
    terminal
        .current_dir(lab.folder())
        .env("HOME", lab.folder())
        .env("BELLWETHER_NODE", first);
    terminal.process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut terminal = terminal.spawn().unwrap();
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
    for example in blocks.iter().flat_map(|block| block.examples()) {
        let command = &example.command;
        match quotation(&example) {
            "" => assert!(enter(command).await.ends_with("exit code 0\n"), "{command}"),
            expected => patiently(command, async || enter(command).await.contains(expected)).await,
        }
    }
    assert!(!blocks.is_empty());
}
