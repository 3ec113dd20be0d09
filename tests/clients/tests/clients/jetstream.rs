//! JetStream consumers of the libraries: their own examples, and the schemas of the reference server.

use std::path::PathBuf;

use bellwether_tests::{Lab, Process};

use crate::nats_nodes::url;
use crate::program::{installed, node_js, node_js_until, programs, python};

#[tokio::test]
async fn every_response_fits_the_schemas_of_the_reference_server() {
    let lab = Lab::default();
    let node = lab.node("a").with_nats().start().await;
    python("jetstream_schemas.py", &[&url(&node)]).await;
}

#[tokio::test]
async fn the_example_of_nats_py_runs() {
    let lab = Lab::default();
    let node = lab.node("a").with_nats().start().await;
    let example = example(&lab, "nats_py.py", &[("\"localhost\"", &format!("\"{}\"", url(&node)))]);
    let output = python(&example.display().to_string(), &[]).await;
    // Twenty messages of 14 bytes.
    assert!(output.contains("All data in stream: 280"), "{output}");
}

#[tokio::test]
async fn the_examples_of_nats_js_run() {
    let lab = Lab::default();
    let node = lab.node("a").with_nats().start().await;
    // Node.js looks for modules beside the program.
    let modules = installed().join("node/node_modules");
    std::os::unix::fs::symlink(modules, lab.folder().join("node_modules")).expect("the folder is new");
    std::fs::write(lab.folder().join("package.json"), r#"{"type":"module"}"#).expect("it can be written");
    example(&lab, "util.js", &[]);
    for name in ["01_consumers.js", "02_next.js", "03_batch.js", "08_consume_process.js"] {
        node_js(&js_example(&lab, &node, name), &[]).await;
    }
    // These work forever. Each message that was worked on is a line that begins with its number.
    let is_message = |line: &str| {
        let first = line.split(' ').next().unwrap_or_default();
        first.parse::<u64>().is_ok()
    };
    for (name, messages) in [
        ("04_consume.js", 100),
        ("05_consume.js", 100),
        ("06_heartbeats.js", 100),
        ("07_consume_jobs.js", 10),
    ] {
        node_js_until(&js_example(&lab, &node, name), messages, is_message).await;
    }
}

fn js_example(lab: &Lab, node: &Process, name: &str) -> String {
    let servers = format!("servers: \"{}\"", node.nats());
    let changes = match name {
        "06_heartbeats.js" => ("debug: true", format!("debug: true, {servers}")),
        _ => ("connect()", format!("connect({{ {servers} }})")),
    };
    let transport = ("transport-deno", "transport-node");
    let example = example(lab, name, &[(changes.0, &changes.1), transport]);
    example.display().to_string()
}

/// Copies an example to the folder of the test, with these texts replaced.
fn example(lab: &Lab, name: &str, changes: &[(&str, &str)]) -> PathBuf {
    let text = std::fs::read_to_string(programs().join("jetstream").join(name)).expect("the example is there");
    let text = changes.iter().fold(text, |text, (from, to)| {
        assert!(text.contains(from), "{name} has no {from}");
        text.replace(from, to)
    });
    let copy = lab.folder().join(name);
    std::fs::write(&copy, text).expect("it can be written");
    copy
}
