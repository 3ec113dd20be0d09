//! `bellwether logs` in a mesh of processes: with hosts that have died, other zones, the last release, and permissions.

use std::ops::Range;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use bellwether_tests::deadline::{eventually, soon, until};
use bellwether_tests::environment::last_release;
use bellwether_tests::program::{Finished, bellwether, find_built, spawn};
use bellwether_tests::{Lab, Process, wait_until_linked};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;

/// Publishes the lines `NAME 0`, `NAME 1`, … Every tenth is an error of `db`, the others are of `web`.
async fn log(node: &Process, numbers: Range<u32>) {
    let line = |number: u32| {
        let (level, program) = if number.is_multiple_of(10) {
            ("err", "db")
        } else {
            ("info", "web")
        };
        json!({"level": level, "program": program, "message": format!("{} {number}", node.name())}).to_string() + "\n"
    };
    let lines: String = numbers.map(line).collect();
    Finished::reading(&mut node.command("pub logging app --lines -"), lines.as_bytes())
        .await
        .expect(0, &[]);
}

/// Whether a line of `writer` is on the disk of `holder`.
fn has_copy(lab: &Lab, holder: &str, writer: &str, number: u32) -> bool {
    let files = lab
        .folder()
        .join(holder)
        .join("history/logging")
        .join(writer)
        .read_dir();
    let mut contents = files.into_iter().flatten().flat_map(|file| std::fs::read(file?.path()));
    contents.any(|bytes| String::from_utf8_lossy(&bytes).contains(&format!("{writer} {number}")))
}

fn text(line: &str) -> &str {
    line.rsplit("  ").next().unwrap()
}

fn texts(finished: &Finished) -> String {
    Vec::from_iter(finished.stdout.lines().map(text)).join(", ")
}

/// Expects these texts, and that nothing is said to be missing.
async fn finds(node: &Process, options: &str, expected: &str) {
    let found = node.run(&format!("logs {options}")).await;
    found.expect(0, &[]);
    assert_eq!(
        (&*texts(&found), &*found.stderr),
        (expected, ""),
        "{options} at {}",
        node.name()
    );
}

#[tokio::test]
async fn lines_are_filtered_counted_and_followed_in_all_zones() {
    let lab = Lab::default();
    let tagged = lab.write("tagged.toml", "[tags]\nrole = \"db\"\n");
    let a = lab.node("a").option("--zone", "x").start().await;
    let b = lab
        .node("b")
        .option("--zone", "x")
        .config(&tagged)
        .seed(a.mesh())
        .start()
        .await;
    let c = lab.node("c").option("--zone", "y").seed(a.mesh()).start().await;
    wait_until_linked(&[&a, &b, &c]).await;
    for node in [&a, &b, &c] {
        log(node, 0..25).await;
    }
    b.run("pub logging app --originating-node switch jammed")
        .await
        .expect(0, &[]);
    let last_error = a.ask("logs --host b -u db -n 1").await;
    assert_eq!(
        last_error["record"],
        json!({"text": "b 20", "level": "error", "program": "db"})
    );
    let time = c.ask("logs -n 1").await["timestamp"].as_str().unwrap().to_owned();
    for node in [&a, &b, &c] {
        finds(node, "-n 2", "c 24, jammed").await;
        finds(node, "-p err -n 4", "b 20, c 0, c 10, c 20").await;
        finds(node, "-g 17", "a 17, b 17, c 17").await;
    }
    finds(&a, "--host a,c -u web -g 21", "a 21, c 21").await;
    finds(&a, "--tag role=db -u db", "b 0, b 10, b 20").await;
    finds(&a, &format!("--until {time} -n 1"), "c 24").await;
    finds(&a, &format!("--since {time} -n 5"), "jammed").await;
    assert_eq!(
        a.run("logs --host switch").await.stdout,
        format!("{time}  switch  -  -  jammed\n")
    );
    a.run("logs --tag role=web")
        .await
        .expect(1, &["none of the hosts has the tag"]);
    a.run("logs -g nowhere").await.expect(0, &["no lines were found"]);
    a.run("logs --host b,c,bb -g nowhere")
        .await
        .expect(0, &["-- bb: no member has this name"]);

    let mut following = spawn(&mut a.command("logs -f -n 1 --host b -p 3"));
    let mut lines = BufReader::new(following.stdout.take().unwrap()).lines();
    for number in [20, 30, 40] {
        let line = soon("a line follows", lines.next_line()).await.unwrap().unwrap();
        assert_eq!(text(&line), format!("b {number}"));
        log(&a, 0..1).await;
        log(&b, number + 5..number + 15).await;
    }
}

#[tokio::test]
async fn files_and_copies_are_searched_and_only_the_named_hosts_are_missed() {
    let lab = Lab::default();
    let [a, mut b, mut c] = lab.three().await;
    log(&b, 0..500).await;
    assert_eq!(b.terminate().await, 0);
    let b = lab.node("b").seed(a.mesh()).start().await;
    wait_until_linked(&[&a, &b, &c]).await;
    log(&b, 500..502).await;
    log(&c, 0..500).await;
    let has_last_line = |holder| has_copy(&lab, holder, "c", 499);
    until("the lines of c are copied", || has_last_line("a") || has_last_line("b")).await;
    let last_time = c.ask("logs --host c -n 1").await["timestamp"]
        .as_str()
        .unwrap()
        .to_owned();
    c.kill().await;
    for node in [&a, &b] {
        finds(node, "--host b -n 3", "b 499, b 500, b 501").await;
        finds(node, "--host b -g 77", "b 77, b 177, b 277, b 377, b 477").await;
        assert_eq!(texts(&node.run("logs --host c -n 2").await), "c 498, c 499");
        let found = node.run("logs -g 77 -n 6").await;
        assert_eq!(texts(&found), "b 477, c 77, c 177, c 277, c 377, c 477");
        assert!(
            found.stderr.starts_with("-- c: ")
                && found.stderr.contains(&format!(" after {last_time}"))
                && found.stderr.lines().count() == 1,
            "{found:?}"
        );
    }
    for (origin, code) in [("a", 0), ("c", 1)] {
        let tail = a
            .run(&format!("tail logging --origin {origin} --since 1h --until now"))
            .await;
        tail.expect(code, &[]);
        assert_eq!(tail.stdout.is_empty(), origin == "a", "{tail:?}");
    }
}

#[tokio::test]
async fn a_host_that_cannot_write_its_history_is_read_from_its_copy_and_its_memory() {
    let lab = Lab::default();
    std::fs::create_dir_all(lab.folder().join("b/history/logging")).unwrap();
    lab.write("b/history/logging/b", "a file in place of the folder");
    let config = lab.write("b.toml", "[instances.logging]\nbacklog_messages = 100\n");
    let a = lab.node("a").start().await;
    let b = lab.node("b").config(&config).seed(a.mesh()).start().await;
    wait_until_linked(&[&a, &b]).await;
    log(&b, 0..90).await;
    until("the lines are copied", || has_copy(&lab, "a", "b", 89)).await;
    log(&b, 90..178).await;
    finds(&a, "-g 77", "b 77, b 177").await;
    finds(&b, "-n 1", "b 177").await;
}

/// The oldest file with a node's own logs.
fn oldest_file(lab: &Lab, node: &str) -> Option<PathBuf> {
    let files = lab
        .folder()
        .join(node)
        .join("history/logging")
        .join(node)
        .read_dir()
        .ok()?;
    files.flatten().map(|file| file.path()).min()
}

fn is_packed(lab: &Lab, node: &str) -> bool {
    oldest_file(lab, node).is_some_and(|file| std::fs::read(file).unwrap().starts_with(b"BWFEED\x02"))
}

#[tokio::test]
async fn packed_history_is_searched_and_read_from_the_disk_of_a_dead_host() {
    let lab = Lab::default();
    let mut a = lab.node("a").start().await;
    log(&a, 0..1200).await;
    assert_eq!(a.terminate().await, 0);
    let mut a = lab.node("a").start().await;
    until("the file is packed", || is_packed(&lab, "a")).await;
    finds(&a, "-p err -g 77", "a 770").await;
    finds(&a, "-u db -n 2", "a 1180, a 1190").await;
    a.kill().await;
    let store = async |words: &str| {
        Finished::of(
            bellwether()
                .arg("store")
                .args(words.split(' '))
                .arg("--data-dir")
                .arg(lab.folder().join("a")),
        )
        .await
    };
    store("export logging").await.expect(0, &["add `--history`"]);
    assert_eq!(store("export logging app --history").await.stdout.lines().count(), 1200);
    assert!(store("list --history").await.stdout.contains("logging"));
    store("verify --history").await.expect(0, &[]);
    let file = oldest_file(&lab, "a").unwrap();
    let bytes = std::fs::read(&file).unwrap();
    std::fs::write(&file, &bytes[..bytes.len() / 2]).unwrap();
    store("verify --history").await.expect(1, &[]);
    store("export logging --history").await.expect(1, &["cannot be read"]);
}

/// Lines with a level, in all combinations of what loggers write before it. Each ends with its number.
fn generated_formats() -> Vec<String> {
    const TIMES: &str = "|2027-01-05 09:12:01,402 |[2027-01-05T09:12:01Z] |09:12:01 |2027-01-05T09:12:01Z web shop[7]: |\
        2027-01-05T09:12:01.4Z stderr F ";
    const NAMES: &str = "|shop:|shop.|- shop - |/srv/shop/pay.py:12 |- /srv/pay.py[line:12] - |/srv/pay.py:12:|\"shop\" |'shop' |\
        `shop` |web shop pay |[main] |(shop/pay) |10.0.0.7 |pid=7 ";
    const LEVELS: &str = "ERROR |ERROR: |ERROR:|[ERROR] |[error] |[error    ] |[CRITICAL] |ERROR/MainProcess] ";
    let mut lines = Vec::new();
    for time in TIMES.split('|') {
        for name in NAMES.split('|') {
            for level in LEVELS.split('|') {
                lines.push(format!("{time}{name}{level}card declined #{}.", lines.len()));
            }
        }
    }
    lines
}

#[tokio::test]
async fn a_line_that_the_last_release_reads_as_an_error_is_still_an_error() {
    let Some(earlier) = last_release() else { return };
    let (lab, lines) = (Lab::default(), generated_formats());
    let file = lab.write("lines", &lines.join("\n"));
    let errors_of = async |name: &str, program: &Path| {
        let node = lab.node(name).program(program).start().await;
        // The commands read levels, too, so they are of the same release.
        let run = async |arguments: &str| {
            let mut command = Command::new(program);
            command.env_clear().args(["--node", &node.url()]);
            Finished::of(command.args(arguments.split(' '))).await
        };
        let published = run(&format!("pub logging app --lines {}", file.display())).await;
        published.expect(0, &[]);
        let found = run("logs -p err -n 1000").await.stdout;
        let has = |number: &usize| found.contains(&format!("declined #{number}."));
        Vec::from_iter((0..lines.len()).filter(has))
    };
    let errors = errors_of("new", &find_built("bellwether")).await;
    assert!(errors.len() > lines.len() * 3 / 4, "{}", errors.len());
    let mut lost = errors_of("old", &earlier).await;
    assert_eq!(lost.first(), Some(&0), "the last release reads the plainest line");
    lost.retain(|number| !errors.contains(number));
    assert_eq!(Vec::from_iter(lost.iter().map(|number| &*lines[*number])), [""; 0]);
}

#[tokio::test]
async fn lines_that_a_client_may_not_receive_are_neither_shown_nor_counted() {
    let lab = Lab::default();
    let a = lab.node("a").start().await;
    for (topic, line) in [("app", "one"), ("app", "two"), ("secret", "three"), ("secret", "four")] {
        a.client().await.publish("logging", topic, line).await;
    }
    let b = lab
        .node("b")
        .config(&lab.write("b.toml", "[access]\n"))
        .seed(a.mesh())
        .start()
        .await;
    let new_token = "token new --name web --allow-subscribe logging:* --deny-subscribe logging:secret";
    let token = Finished::of(
        bellwether()
            .args(new_token.split(' '))
            .env("SECRET_KEY_BASE", lab.secret()),
    )
    .await;
    finds(&b, &format!("-n 1 --token {}", token.last_line()), "two").await;
    let client = b.client().await.with_token(token.last_line());
    let mut answer = client.open("pattern=logging/*&text=three&until=now").await;
    assert_ne!(answer.next_json().await["subscribed"], Value::Null);
    assert_eq!(answer.next_json().await["live"]["replayed"], 0);
    assert_eq!(answer.next().await, None);

    for errors in [json!([{"message": "three"}]), json!([])] {
        let summary = json!({"top_errors": errors}).to_string();
        Finished::of(a.command("pub logging log_summary").arg(summary))
            .await
            .expect(0, &[]);
    }
    let client = b.client().await.with_token(token.last_line());
    let mut summaries = client.open("pattern=logging/log_summary&from=earliest").await;
    summaries.next_json().await;
    assert_eq!(summaries.next_json().await["payload"], json!({"top_errors": []}));
}

#[tokio::test]
async fn a_record_in_latin_1_is_found_and_a_wrong_search_is_refused() {
    let lab = Lab::default();
    let a = lab.node("a").start().await;
    let record = b"{\"level\":\"err\",\"message\":\"M\xfcller\"}\n";
    Finished::reading(&mut a.command("pub logging app --lines -"), record)
        .await
        .expect(0, &[]);
    finds(&a, "-p err -g ller", "M\u{FFFD}ller").await;
    let tail = a.run("tail logging --until now --severity error --grep ller").await;
    assert!(tail.stdout.contains("M\u{FFFD}ller"), "{tail:?}");
    for (query, words) in [
        ("last=0", "from 1 to 65536"),
        ("regex=a(", "unclosed group"),
        ("gap_times=true&pattern=alerts/*", "one instance"),
        ("text=", "1 to 512 bytes"),
        ("until=soon", "`until` is `soon`"),
        ("until=now&from=live", "leave `from` out"),
        ("host=a&origin=a", "not both"),
        (&["service=s"; 65].join("&"), "up to 64 times"),
    ] {
        let answer = a
            .client()
            .await
            .get(&format!("/v1/subscribe?pattern=logging/*&{query}"))
            .await;
        answer.expect_error("400 bad_query", words);
    }
}

#[tokio::test]
async fn the_lowest_level_selects_plain_lines_and_summaries_are_no_lines() {
    let lab = Lab::default();
    let a = lab.node("a").start().await;
    for line in ["pub logging app plain", "pub logging log_summary counts"] {
        a.run(line).await.expect(0, &[]);
    }
    assert_eq!(texts(&a.run("logs -n 1 -p debug --since -1h").await), "plain");
}

#[tokio::test]
async fn the_absent_holder_of_a_forgotten_host_is_named() {
    let lab = Lab::default();
    let [a, b, mut c] = lab.three().await;
    log(&c, 0..1).await;
    let has_line = |holder| has_copy(&lab, holder, "c", 0);
    until("the line is copied", || has_line("a") || has_line("b")).await;
    let (mut holder, other) = if has_line("a") { (a, b) } else { (b, a) };
    assert_eq!(c.terminate().await, 0);
    eventually("c is forgotten", async || other.run("forget c").await.code == Some(0)).await;
    finds(&other, "--host c", "c 0").await;
    assert_eq!(holder.terminate().await, 0);
    let words = format!("-- {}: the node does not answer", holder.name());
    other.run("logs --host c").await.expect(1, &[&words]);
    let tail = other
        .run("tail logging --origin c --since 1h --until now --format json")
        .await;
    tail.expect(1, &[]);
    let end: Value = serde_json::from_str(tail.last_line()).unwrap();
    assert_eq!(end["live"]["incomplete"], json!([holder.name()]));
}

/// Publishes lines as the journal of each node would ship them, late and out of order, and searches them at both nodes.
async fn expect_lines_as_written(a: &Process, b: &Process) {
    wait_until_linked(&[a, b]).await;
    for (node, second, line) in [
        (a, 4, "level=error msg=effect status=503"),
        (a, 3, "level=info msg=waiting"),
        (b, 5, "level=info msg=recovered"),
        (b, 2, "level=error msg=cause"),
        (b, 1, "level=info msg=started"),
    ] {
        let record = json!({
            "MESSAGE": line, "PRIORITY": "6", "CONTAINER_NAME": format!("shop-{}", node.name()),
            "__REALTIME_TIMESTAMP": format!("170000000{second}000000"),
        });
        node.client()
            .await
            .publish("logging", "journal", record.to_string())
            .await;
    }
    for node in [a, b] {
        for (options, expected) in [
            ("-u shop-*", "started, cause, waiting, effect, recovered"),
            ("--host b --arrival", "recovered, cause, started"),
            ("-n 2", "effect, recovered"),
            ("-p err", "cause, effect"),
            ("--since @1700000002 --until @1700000004", "cause, waiting"),
            ("-g status=50 --until tomorrow", "effect [status=503]"),
            ("-E -g ^(cau|rec)", "cause, recovered"),
            ("-p err -n 1 -C 1", "waiting, effect"),
            ("-u shop-a,shop-b -p err", "cause, effect"),
        ] {
            finds(node, options, expected).await;
        }
    }
}

#[tokio::test]
async fn late_lines_have_their_own_time_and_a_search_in_vain_gets_a_hint() {
    let lab = Lab::default();
    let a = lab.node("a").start().await;
    let b = lab.node("b").seed(a.mesh()).start().await;
    expect_lines_as_written(&a, &b).await;
    a.run("logs -g cause|effect").await.expect(0, &["use -E"]);
    a.run("logs -E (").await.expect(2, &["unclosed group"]);
    for line in ["tail --origin bb", "tail --host bb", "logs -f -n 0 --host bb"] {
        let mut following = spawn(&mut a.command(line));
        let mut said = BufReader::new(following.stderr.take().unwrap()).lines();
        let hint = soon("the hint", said.next_line()).await.unwrap().unwrap();
        assert!(hint.starts_with("-- bb: no member has this name"), "{line}: {hint}");
    }
}

#[tokio::test]
async fn nodes_and_commands_of_the_last_release_find_the_same_lines() {
    let Some(earlier) = last_release() else { return };
    let lab = Lab::default();
    let a = lab.node("a").start().await;
    let b = lab.node("b").program(&earlier).seed(a.mesh()).start().await;
    expect_lines_as_written(&a, &b).await;
    for node in [&a, &b] {
        let mut search = Command::new(&earlier);
        search.env_clear().args(["logs", "--node", &node.url(), "-p", "err"]);
        assert_eq!(texts(&Finished::of(&mut search).await), "cause, effect");
    }
}

#[tokio::test]
async fn lines_around_the_matches_of_several_programs_are_in_the_order_of_time() {
    let lab = Lab::default();
    let a = lab.node("a").start().await;
    for (program, text) in [("web", "one"), ("db", "two!"), ("db", "three"), ("web", "four!")] {
        let line = format!("app={program} msg={text}");
        a.client().await.publish("logging", "app", line).await;
    }
    for options in ["-g ! -C 1", "-g ! -C 1 --arrival"] {
        finds(&a, options, "one, two!, three, four!").await;
    }
}

/// A script stands in for `journalctl`, and refuses the options that these versions of systemd refuse.
#[tokio::test]
async fn the_shipper_resumes_with_each_version_of_systemd_and_a_crash_is_found_whole() {
    let crash = [
        "ERROR no stock",
        "Traceback (most recent call last):",
        "\tpay()",
        "Declined",
    ];
    let record = |(number, text): (usize, &&str)| {
        let cursor = format!("s=1;b=2;m={number}");
        json!({"__CURSOR": cursor, "_TRANSPORT": "stdout", "PRIORITY": "6", "MESSAGE": text}).to_string() + "\n"
    };
    let journal = [&["shipped", "starting"][..], &crash, &["again"]].concat();
    for (version, refusal) in [
        (239, "*--boot=all*) exit 1;;"),
        (252, "*--follow*--boot=all*) ;; *--follow*--merge*) exit 1;;"),
    ] {
        let lab = Lab::default();
        let a = lab.node("a").start().await;
        let records = lab.write("records", &String::from_iter(journal.iter().enumerate().map(record)));
        // When it follows, it ends once the shipper has closed the pipe.
        let script = format!(
            "#!/bin/sh\ncase \"$*\" in {refusal} esac\n/bin/cat {records:?}\n\
             case \"$*\" in *--follow*) while /bin/sleep 1; do echo idle || exit; done;; esac\n"
        );
        std::fs::set_permissions(lab.write("journalctl", &script), PermissionsExt::from_mode(0o700)).unwrap();
        let cursor = lab.write("cursor", "s=1;b=2;m=0\n");
        let mut shipper = a.command("pub --journal --cursor-file");
        let _shipper = spawn(shipper.arg(cursor).env("PATH", lab.folder()));
        let is_shipped = async || a.run("logs").await.stdout.contains("again");
        eventually(&format!("the journal of systemd {version} is shipped"), is_shipped).await;
        finds(&a, "-p err", &crash.join(", ").replace('\t', "\\t")).await;
        let cut = a.run("logs -p err -n 2").await;
        assert!(cut.stderr.contains("the end of a traceback"), "{}", cut.stderr);
        finds(&a, "-p err -n 4", &crash.join(", ").replace('\t', "\\t")).await;
        finds(&a, "-E ^(shipped|starting)", "starting").await;
    }
}
