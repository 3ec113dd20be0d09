use std::fs;
use std::io::{Read, Write};

use crate::program::node::RunningNode;
use crate::program::run::words;

#[test]
fn a_lost_bucket_and_a_full_stream_are_named_with_their_remedies() {
    let node = RunningNode::start();
    node.run(&words("kv create flags")).output();
    let folders = fs::read_dir(node.lab.folder().join("streams/a")).unwrap();
    let mut folders = folders.flatten().filter(|entry| entry.file_name().len() == 16);
    fs::remove_dir_all(folders.next().unwrap().path()).unwrap();
    let (node, _) = node.replace(&["--name", "a"]);
    let run = |line: &str| node.run(&words(line));
    run("streams create orders events orders:* --max-messages 1 --when-full refuse").output();
    run("streams append orders orders:7 --expect any x").output();

    let (lost, deleting) = ("the bucket flags is lost", "`bellwether kv delete flags`");
    let (full, raising) = ("the stream orders is full", "streams set orders --max-messages N`");
    let doctor = run("doctor");
    assert_eq!(doctor.code, Some(2), "{doctor:?}");
    let top = run("top --view streams");
    let row = |line: &str| line.split_whitespace().take(4).collect::<Vec<_>>().join(" ");
    let rows: Vec<String> = top.stdout.lines().skip(1).map(row).collect();
    assert_eq!(rows, ["flags bucket a lost", "orders stream a near_limit"]);
    for told in [doctor.stdout, top.stderr, run("top").stderr, run("streams").stderr] {
        let has_all = [lost, deleting, full, raising].iter().all(|words| told.contains(words));
        assert!(has_all, "{told}");
    }
    for command in ["doctor", "top", "top --view services"] {
        let json: serde_json::Value = serde_json::from_str(&run(&format!("{command} --format json")).stdout).unwrap();
        let keys = Vec::from_iter(
            json["problems"]
                .as_array()
                .unwrap()
                .iter()
                .map(|problem| &problem["key"]),
        );
        assert_eq!(
            keys.iter().filter(|key| **key == "stream_lost:KV_flags").count(),
            1,
            "{json}"
        );
    }
    assert!(run("kv").stderr.contains(deleting));

    let (mut connection, mut metrics) = (node.connect(), String::new());
    let request = b"GET /metrics HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n\r\n";
    connection.write_all(request).unwrap();
    connection.read_to_string(&mut metrics).unwrap();
    for sample in [
        r#"_problem{stream="KV_flags",kind="bucket",name="flags",home="a",problem="lost",level="critical"} 1"#,
        r#"bellwether_stream_limit_used_ratio{stream="orders"} 1"#,
        "\nbellwether_streams_free_bytes ",
    ] {
        assert!(metrics.contains(sample), "{sample}: {metrics}");
    }

    run("kv delete flags").output();
    run("streams set orders --max-messages 10").output();
    // An alert counts until the node's next check has ended it.
    let is_well = || run("doctor").stdout.contains("streams without problems: 1; buckets: 0");
    assert!((0..30).any(|_| is_well()), "{:?}", run("doctor"));
}
