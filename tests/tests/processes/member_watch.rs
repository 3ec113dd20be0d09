//! `members --watch`, its command, and `request --all`.

use bellwether_tests::deadline::{eventually, patiently, soon};
use bellwether_tests::environment::last_release;
use bellwether_tests::program::{Finished, shell, spawn};
use bellwether_tests::{Lab, Process, wait_until_linked};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout};

/// A command that runs until it is dropped.
struct Running {
    _child: Child,
    /// Its standard output and error.
    lines: Lines<BufReader<ChildStdout>>,
}

impl Running {
    fn start(lab: &Lab, node: &Process, arguments: &str) -> Self {
        let mut command = shell(&format!("exec bellwether --node {} {arguments} 2>&1", node.url()));
        let mut child = spawn(command.current_dir(lab.folder()));
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        Self { _child: child, lines }
    }

    async fn next(&mut self) -> String {
        let line = soon("a line", self.lines.next_line()).await;
        line.unwrap().expect("the command still runs")
    }

    /// Reads up to a line that begins with `text`, and returns the lines before it.
    async fn until(&mut self, text: &str) -> Vec<String> {
        let mut before = Vec::new();
        loop {
            let line = soon(&format!("`{text}` after {before:?}"), self.lines.next_line()).await;
            match line.unwrap().expect("the command still runs") {
                line if line.starts_with(text) => return before,
                line => before.push(line),
            }
        }
    }
}

async fn start(lab: &Lab, name: &str, settings: &str, seed: &Process) -> Process {
    let config = lab.write(&format!("{name}.toml"), settings);
    lab.node(name).config(&config).seed(seed.mesh()).start().await
}

#[tokio::test]
async fn each_change_of_a_member_is_printed() {
    let lab = Lab::default();
    let [a, _b] = lab.two().await;
    let mut watch = Running::start(&lab, &a, "members --watch --host a,c");
    let first = watch.until(&format!("listed a alive {} -", a.mesh())).await;
    assert_eq!(first[0], "watching the members");
    let mut c = start(&lab, "c", "", &a).await;
    watch.until("joined c alive").await;
    lab.write("c.toml", "[tags]\nrole = 'web'");
    c.run("reload").await.expect(0, &[]);
    watch.until(&format!("tags c alive {} role=web", c.mesh())).await;
    c.kill().await;
    watch.until("down c down").await;
    let mut c = start(&lab, "c", "", &a).await;
    watch.until("back c alive").await;
    watch.until(&format!("address c alive {}", c.mesh())).await;
    c.terminate().await;
    watch.until("stopped c stopped").await;
    a.run("forget c").await.expect(0, &[]);
    watch.until("gone c").await;
}

#[tokio::test]
async fn a_node_that_is_cut_off_reports_no_loss_although_it_still_lists_another_zone() {
    let lab = Lab::default();
    let a = lab
        .node("a")
        .config(&lab.write("a.toml", "zone = 'near'"))
        .start()
        .await;
    let b = start(&lab, "b", "zone = 'near'", &a).await;
    let c = start(&lab, "c", "zone = 'far'", &a).await;
    patiently("all are members", async || a.members().await.len() == 3).await;
    let mut watch = Running::start(&lab, &a, "members --watch --command 'echo ran'");
    watch.until("ran").await;
    b.pause();
    c.pause();
    assert_eq!(watch.until("cut_off").await, [""; 0]);
    c.resume();
    assert_eq!(watch.until("connected").await, [""; 0]);
    assert_eq!(watch.until("down b").await, [""; 0]);
    watch.until("ran").await;
}

#[tokio::test]
async fn a_watch_goes_on_with_what_has_changed_while_its_node_was_away() {
    let lab = Lab::default();
    let [mut a, b, mut c] = lab.three().await;
    let mut watch = Running::start(&lab, &a, "members --watch --host b,c");
    watch.until("listed c").await;
    a.terminate().await;
    c.terminate().await;
    let _a = lab.restart(&a, &b).await;
    let before = watch.until("stopped c").await;
    assert!(!before.iter().any(|line| line.contains(" b ")), "{before:?}");
}

#[tokio::test]
async fn a_failed_run_is_repeated_and_changes_during_a_run_give_one_more() {
    let lab = Lab::default();
    let a = lab.node("a").config(&lab.write("a.toml", "")).start().await;
    let script = "[ -e failed ] || { touch failed; exit 3; }
        echo began; cat >>lists; until [ -e go ]; do sleep 0.05; done; echo ended";
    let mut watch = Running::start(&lab, &a, &format!("members --watch --command '{script}'"));
    watch
        .until("the command failed: exit status: 3; running it again")
        .await;
    watch.until("began").await;
    for role in ["db", "$(touch injected); x"] {
        lab.write("a.toml", &format!("[tags]\nrole = '{role}'"));
        a.run("reload").await.expect(0, &[]);
        assert_eq!(watch.until("tags a").await, [""; 0]);
    }
    lab.write("go", "");
    assert_eq!(watch.until("ended").await, [""; 0]);
    assert_eq!(watch.until("ended").await, ["began"]);
    let lists = std::fs::read_to_string(lab.folder().join("lists")).unwrap();
    let tags = |list| serde_json::from_str::<Value>(list).unwrap()[0]["tags"].take();
    let expected = [json!({}), json!({"role": "$(touch injected); x"})];
    assert_eq!(Vec::from_iter(lists.lines().map(tags)), expected);
    assert!(!lab.folder().join("injected").exists());
}

#[tokio::test]
async fn a_watcher_waits_for_its_node_and_for_a_good_token() {
    let lab = Lab::default();
    let config = lab.write("a.toml", "[access]");
    let mut a = lab.node("a").config(&config).start().await;
    let mut new_token = shell("bellwether token new --name watcher --look");
    let token = Finished::of(new_token.env("SECRET_KEY_BASE", lab.secret()))
        .await
        .stdout;
    lab.write("token", "expired");
    let mut watch = Running::start(&lab, &a, "members --watch --token-file token");
    assert!(
        watch
            .next()
            .await
            .ends_with("waiting for a good token in the token file")
    );
    // A shell empties the file before its command has made the token.
    lab.write("token", "");
    let mut second = Running::start(&lab, &a, "members --watch --token-file token");
    assert!(second.next().await.contains("is malformed"));
    lab.write("token", &token);
    second.until("listed a alive").await;
    assert_eq!(watch.until("listed a alive").await[0], "the node accepts the token");

    a.kill().await;
    let mut early = Running::start(&lab, &a, "members --watch --token-file token");
    assert!(early.next().await.ends_with("trying until it is there"));
    assert!(early.next().await.contains("bellwether start"));
    let _a = lab.node("a").config(&config).http(a.http()).start().await;
    assert_eq!(early.until("listed a alive").await[0], "the node is there");
}

#[tokio::test]
async fn a_request_to_all_names_each_host_that_has_not_answered() {
    let lab = Lab::default();
    let a = lab.node("a").start().await;
    let web = "[tags]\nrole = 'web'";
    let (b, mut c) = tokio::join!(start(&lab, "b", web, &a), start(&lab, "c", web, &a));
    let guest = start(&lab, "guest", "ephemeral = true\n[tags]\nrole = 'laptop'", &a).await;
    wait_until_linked(&[&a, &b, &c, &guest]).await;
    eventually("the tags are known", async || {
        let tagged = a.members().await.len() == 4 && a.ask("members --tag role=web").await[1].is_object();
        tagged && a.ask("members --tag role=laptop").await[0].is_object()
    })
    .await;
    let mut replies = [(&a, "echo a"), (&b, "echo one; echo two"), (&c, "[ $(cat) = fine ]")]
        .map(|(node, command)| Running::start(&lab, node, &format!("reply events v --command '{command}'")));
    for reply in &mut replies {
        reply.until("subscribed, live on 4").await;
    }
    // The test would end before this timeout does.
    let check = async |arguments: &str, code, stdout: &[&str], stderr: &[&str]| {
        let timeout = if arguments.contains("--timeout") {
            ""
        } else {
            " --timeout 10m"
        };
        let asked = a.run(&format!("request events {arguments} --all{timeout}")).await;
        asked.expect(code, stderr);
        let mut lines = Vec::from_iter(asked.stdout.lines());
        lines.sort_unstable();
        assert_eq!(lines, stdout, "{asked:?}");
    };
    let of_b = ["b: one", "b: two"];
    check("v fine", 0, &["a: a", "b: one", "b: two", "c: "], &[]).await;
    let failed = ["c: the command failed: exit status: 1", "1 of 2 hosts have answered"];
    check("v bad --tag role=web", 1, &of_b, &failed).await;
    check("v fine --host b,typo", 1, &of_b, &["typo: not a member"]).await;
    check("v fine --tag role=laptop --timeout 300ms", 1, &[], &["guest: no reply"]).await;
    check("v fine --tag role=db", 1, &[], &["no member is selected"]).await;
    check("unused --host b", 1, &[], &["no responders", "b: no reply"]).await;
    for (selection, warning) in [
        ("--host b,typo", "no member is named `typo`"),
        ("--tag role=db", "no member has role=db"),
    ] {
        a.run(&format!("members {selection}")).await.expect(0, &[warning]);
    }
    for selection in ["--tag role=web", "--host b"] {
        a.run(&format!("request events v {selection}"))
            .await
            .expect(2, &["--all"]);
    }

    c.kill().await;
    patiently("c is down", async || {
        a.ask("members --host c").await[0]["state"] == "down"
    })
    .await;
    check("v fine --tag role=web", 1, &of_b, &["c: down"]).await;
}

#[tokio::test]
async fn a_request_to_all_waits_for_its_node_to_join_and_says_so_if_it_does_not() {
    let lab = Lab::default();
    let asker = lab.node("asker").seed(lab.free_address()).start().await;
    let mut own = Running::start(&lab, &asker, "reply events own --echo");
    own.until("subscribed").await;
    let alone = asker.run("request events own hello --all --timeout 1s").await;
    alone.expect(1, &["may not know all hosts"]);
    assert_eq!(alone.stdout, "asker: hello\n");

    let settings = lab.write("web.toml", "[tags]\nrole = 'web'");
    let web = lab.node("web").config(&settings).start().await;
    let mut reply = Running::start(&lab, &web, "reply events v --echo");
    reply.until("subscribed").await;
    let new = lab.node("new").seed(web.mesh()).start().await;
    let joining = new
        .run("request events v hello --all --tag role=web --timeout 10m")
        .await;
    joining.expect(0, &[]);
    assert_eq!(joining.stdout, "web: hello\n");
}

#[tokio::test]
async fn a_request_runs_only_on_selected_hosts_unless_their_nodes_are_of_the_last_release() {
    let lab = Lab::default();
    let a = lab.node("a").start().await;
    let b = start(&lab, "b", "[tags]\nrole = 'web'", &a).await;
    wait_until_linked(&[&a, &b]).await;
    eventually("the tags are known", async || {
        a.ask("members --tag role=web").await[0].is_object()
    })
    .await;
    let mut replies = [&a, &b].map(|node| Running::start(&lab, node, "reply events v --echo"));
    for reply in &mut replies {
        reply.until("subscribed, live on 2").await;
    }
    let mut watcher = Running::start(&lab, &a, "sub events v --format json");
    watcher.next().await;
    let ask = async |arguments: &str| {
        a.run(&format!("request events v {arguments} --all --timeout 10m"))
            .await
    };
    for arguments in ["one --host b", "two --tag role=web", "three --host a"] {
        ask(arguments).await.expect(0, &[]);
    }
    assert!(watcher.next().await.contains(r#""payload":"three""#));
    let replay = a.run("sub events v --from earliest --count 3").await;
    assert!(
        ["one", "two"].iter().all(|text| replay.stdout.contains(text)),
        "{replay:?}"
    );

    let Some(earlier) = last_release() else { return };
    let old = lab.node("old").program(&earlier).seed(a.mesh()).start().await;
    wait_until_linked(&[&a, &b, &old]).await;
    let mut slow = Running::start(&lab, &old, "reply events v --command 'sleep 1'");
    slow.until("subscribed, live on 3").await;
    let named = ["old: has answered, although it is not selected"];
    ask("four --host b").await.expect(1, &named);
}
