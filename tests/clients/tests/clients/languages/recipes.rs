//! The recipes that are whole programs in Python.

use bellwether_tests::{Lab, Process};
use tokio::process::Command;

use super::{Running, save};
use crate::program::installed;

/// Uses the cache for a database that is the file `row`. It prints each change, and first writes its argument if it has one.
const USER: &str = r#"
import pathlib, sys
database, loads, last = pathlib.Path("row"), [], ""
cache = Cache(lambda key: loads.append(key) or database.read_text())
for row in sys.argv[1:]:
    database.write_text(row)
    cache.changed("7")
while True:
    loads.clear()
    row = cache.get("7")
    line = f"{'loaded' if loads else 'cached'} {row}"
    if line != last:
        print(last := line)
    time.sleep(0.02)
"#;

fn python(lab: &Lab, node: &Process, (heading, rest): (&str, &str), arguments: &[&str]) -> Running {
    let name = format!("at_{}.py", node.name());
    let printed = save(lab, std::slice::from_ref(node), ("../recipes", heading), &name);
    let file = lab.write(&name, &(std::fs::read_to_string(printed).expect("it was saved") + rest));
    let mut command = Command::new(installed().join("python/bin/python"));
    Running::start(command.arg("-u").arg(file).args(arguments).current_dir(lab.folder()))
}

#[tokio::test]
async fn the_cache_is_right_during_and_after_the_silence_and_the_crash_of_a_node() {
    let lab = Lab::default();
    let [a, b, mut c] = lab.three().await;
    lab.write("row", "1");
    let mut reader = python(&lab, &a, ("A cache", USER), &[]);
    reader.until("cached 1", 1).await;
    let _writer = python(&lab, &c, ("A cache", USER), &["2"]);
    reader.until("cached 2", 1).await;

    c.pause();
    lab.write("row", "3");
    reader.until("loaded 3", 1).await;
    c.resume();
    reader.until("cached 3", 1).await;

    c.kill().await;
    lab.write("row", "4");
    reader.until("loaded 4", 1).await;
    let _c = lab.restart(&c, &b).await;
    reader.until("cached 4", 1).await;
}

#[tokio::test]
async fn the_example_of_the_cache_prints_the_price_that_another_program_has_set() {
    let lab = Lab::default();
    let nodes = [lab.node("a").start().await];
    save(&lab, &nodes, ("../recipes", "A cache"), "cache.py");
    let page = include_str!("../../../../../crates/manual/recipes.md");
    let mut programs = page.split("```").filter_map(|block| block.strip_prefix("python\n"));
    let example = programs.find(|code| code.contains("from cache import"));
    let file = lab.write("price.py", example.expect("the page has it"));
    let start = |price: &str| {
        let mut command = Command::new(installed().join("python/bin/python"));
        Running::start(command.arg("-u").arg(&file).arg(price).current_dir(lab.folder()))
    };
    let mut first = start("10");
    first.until("10\n", 2).await;
    let _second = start("12");
    first.until("12\n", 1).await;
}

#[tokio::test]
async fn a_request_gets_its_reply() {
    let lab = Lab::default();
    let [a, _b] = lab.two().await;
    python(&lab, &a, ("Request and reply", ""), &[])
        .until("{'price': 12}", 1)
        .await;
}
