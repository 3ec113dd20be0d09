//! `bellwether lock` as a user meets it. `networks/locks.rs` has the faults.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::ExitStatusExt;
use std::process::Stdio;

use bellwether_tests::deadline::{eventually, patiently, soon};
use bellwether_tests::program::{Finished, find_built, shell, signal, spawn};
use bellwether_tests::{Lab, Process, wait_until_linked};
use rustix::process::Signal;
use tokio::io::{AsyncBufReadExt, AsyncRead, BufReader, Lines};
use tokio::process::{Child, Command};

const PAGE: &str = include_str!("../../../crates/manual/members.md");

fn lock(node: &Process, arguments: &str, script: &str) -> Command {
    let mut command = node.command(&format!("lock {arguments} -- sh -c"));
    command.arg(script).stdin(Stdio::null());
    command
}

async fn with_bucket(lab: &Lab) -> Process {
    let node = lab.node("a").start().await;
    node.run("kv create locks").await.expect(0, &[]);
    node
}

fn lines<R: AsyncRead>(pipe: Option<R>) -> Lines<BufReader<R>> {
    BufReader::new(pipe.unwrap()).lines()
}

/// `None` once all processes that could write have ended.
async fn next(lines: &mut Lines<BufReader<impl AsyncRead + Unpin>>) -> Option<String> {
    soon("a line", lines.next_line()).await.unwrap()
}

#[tokio::test]
async fn the_bucket_is_never_created_and_input_output_and_exit_code_pass() {
    let lab = Lab::default();
    let node = lab.node("a").start().await;
    for options in ["", "--nonblock ", "--at-least 1m "] {
        let refused = node.run(&format!("lock {options}job -- true")).await;
        refused.expect(1, &["`bellwether kv create locks`"]);
    }
    node.run("kv create locks").await.expect(0, &[]);
    let script = "cat; echo $BELLWETHER_LOCK_REVISION; exit 7";
    let ran = Finished::reading(&mut lock(&node, "job", script), b"revision ").await;
    ran.expect(7, &["warning: all locks depend on the node a", "failover"]);
    assert_eq!(ran.stdout, "revision 1\n");
    Finished::of(&mut lock(&node, "-n job", "kill -9 $$"))
        .await
        .expect(137, &[]);
    let missing = node.run("lock --at-least 1h job -- ./missing").await;
    missing.expect(127, &["cannot run `./missing`"]);
    node.run("lock -n job -- /").await.expect(126, &[]);
    node.run("lock a:b -- true").await.expect(2, &["<NAME>"]);
    node.run("lock -n --at-least 1m job -- true").await.expect(2, &[]);
}

#[tokio::test]
async fn a_second_command_waits_or_gives_up_and_the_first_gets_signals() {
    let lab = Lab::default();
    let node = with_bucket(&lab).await;
    let script =
        "trap 'echo usr1' USR1; trap 'echo hup' HUP; trap 'exit 3' TERM; echo ready; while :; do sleep 0.05; done";
    let mut first = spawn(&mut lock(&node, "job", script));
    let mut output = lines(first.stdout.take());
    assert_eq!(next(&mut output).await.unwrap(), "ready");
    let holder = format!("process {}", first.id().unwrap());
    let refused = node.run("lock --nonblock job -- echo ran").await;
    refused.expect(1, &["the lock `job` is held by", &holder]);
    assert_eq!(refused.stdout, "");
    node.run("lock --nonblock other -- true").await.expect(0, &[]);

    let mut second = spawn(&mut lock(&node, "job", "echo ran"));
    let mut notices = lines(second.stderr.take());
    assert!(next(&mut notices).await.unwrap().contains(&holder));
    // If Ctrl-Z stopped `lock`, it would pass on no further signal.
    signal(&first, Signal::TSTP);
    for (sent, trapped) in [(Signal::USR1, "usr1"), (Signal::HUP, "hup")] {
        signal(&first, sent);
        assert_eq!(next(&mut output).await.unwrap(), trapped);
    }
    assert!(second.try_wait().unwrap().is_none());
    signal(&first, Signal::TERM);
    Finished::from_child(first).await.expect(3, &[]);
    assert_eq!(Finished::from_child(second).await.stdout, "ran\n");
}

#[tokio::test]
async fn no_process_of_the_command_outlives_its_lock() {
    let lab = Lab::default();
    let node = with_bucket(&lab).await;
    let start = async |name, script: &str| {
        // `timeout` and `setsid` make process groups of their own, and `env -i` removes the mark.
        let steps = "sleep 600 & (setsid sleep 600 &); env -i timeout 600 sh -c 'echo ready; exec sleep 600' &";
        let mut child = spawn(&mut lock(&node, name, &format!("trap '' TERM; {steps} {script}")));
        let mut output = lines(child.stdout.take());
        assert_eq!(next(&mut output).await.unwrap(), "ready");
        (child, output)
    };
    let (killed, mut output) = start("killed", "wait").await;
    signal(&killed, Signal::KILL);
    assert_eq!(next(&mut output).await, None);

    let (robbed, mut output) = start("robbed", "wait").await;
    node.run("kv set locks robbed other").await.expect(0, &[]);
    assert_eq!(next(&mut output).await, None);
    Finished::from_child(robbed)
        .await
        .expect(1, &["the lock `robbed` is lost"]);
    assert_eq!(node.run("kv get locks robbed").await.stdout, "other\n");
}

#[tokio::test]
async fn the_lock_is_held_until_the_last_process_of_its_group_has_ended() {
    let lab = Lab::default();
    let node = with_bucket(&lab).await;
    let script = "(until [ -e go-on ]; do sleep 0.05; done; echo whole) & exit 0";
    let mut holder = spawn(lock(&node, "dump", script).current_dir(lab.folder()));
    let mut notices = lines(holder.stderr.take());
    while !next(&mut notices).await.unwrap().contains("holding the lock for sh") {}
    node.run("lock -w 0.1 dump -- true").await.expect(1, &["is held by"]);
    let held = node.run("lock -w 100ms -E 75 dump -- true").await;
    assert_eq!(held.code, Some(75));
    let skipped = node.run("lock -n -E 0 dump -- echo ran").await;
    assert_eq!((skipped.code, &*skipped.stdout, &*skipped.stderr), (Some(0), "", ""));
    lab.write("go-on", "");
    let ended = Finished::from_child(holder).await;
    assert_eq!((ended.code, &*ended.stdout), (Some(0), "whole\n"));
    node.run("lock -n -E 75 dump -- true").await.expect(0, &[]);
}

#[tokio::test]
async fn our_own_commands_run_under_a_lock_and_an_interrupt_is_passed_to_the_caller() {
    let lab = Lab::default();
    let node = with_bucket(&lab).await;
    let check = format!("{:?} config check", find_built("bellwether"));
    Finished::of(&mut lock(&node, "job", &check)).await.expect(0, &[]);

    let mut holder = spawn(&mut lock(&node, "job", "echo ready; exec sleep 600"));
    assert_eq!(next(&mut lines(holder.stdout.take())).await.unwrap(), "ready");
    signal(&holder, Signal::INT);
    let exit = soon("its end", holder.wait()).await.unwrap();
    assert_eq!(exit.signal(), Some(Signal::INT.as_raw()));
    node.run("lock -n job -- true").await.expect(0, &[]);
}

#[tokio::test]
async fn at_least_keeps_the_lock_for_that_time_and_does_not_wait_for_a_bucket() {
    let lab = Lab::default();
    let [mut a, b] = lab.two().await;
    a.run("kv create locks").await.expect(0, &[]);
    let run = async |name: &str| b.run(&format!("lock --at-least {name} -- echo ran")).await;
    assert_eq!(run("1h long").await.stdout, "ran\n");
    assert_eq!(run("1s short").await.stdout, "ran\n");
    eventually("the short lock is free", async || {
        run("1s short").await.stdout == "ran\n"
    })
    .await;
    let skipped = run("1h long").await;
    assert_eq!((skipped.code, &*skipped.stdout, &*skipped.stderr), (Some(0), "", ""));
    a.terminate().await;
    run("1h long").await.expect(1, &["cannot take the lock `long`"]);
}

/// Starts the line of the page that follows `after` at each node. Its program appends to the file `runs`, and then runs `script`.
fn start_recipe(lab: &Lab, nodes: &[Process], after: &str, program: &str, script: &str) -> Vec<Child> {
    let file = lab.write(
        program,
        &format!("#!/bin/sh\necho $BELLWETHER_NODE >> runs\n{script}\n"),
    );
    fs::set_permissions(file, fs::Permissions::from_mode(0o700)).unwrap();
    let mut lines = PAGE.lines().filter_map(|line| line.strip_prefix(after));
    let line = lines.find(|line| line.contains(program)).unwrap();
    let line = format!(
        "exec {}",
        line.replace("/usr/local/bin/", "./").replace("/usr/bin/", "")
    );
    let start = |node: &Process| {
        spawn(
            shell(&line)
                .current_dir(lab.folder())
                .env("BELLWETHER_NODE", node.url()),
        )
    };
    nodes.iter().map(start).collect()
}

#[tokio::test]
async fn a_job_under_a_lock_has_the_health_of_its_last_run_also_at_a_host_that_was_off() {
    let lab = Lab::default();
    let config = lab.write("job.toml", "[checks.backup]\nevery_ms = '24h'");
    let declaring = |name| lab.node(name).config(&config).with_integration();
    let a = declaring("a").start().await;
    let mut b = declaring("b").seed(a.mesh()).start().await;
    wait_until_linked(&[&a, &b]).await;
    a.run("kv create locks").await.expect(0, &[]);
    let program = find_built("bellwether");
    let night = async |node: &Process, job: &str| {
        let mut run = node.command(&format!(
            "run backup -- {} lock --at-least 1h backup -- {job}",
            program.display()
        ));
        Finished::of(run.env("BELLWETHER_NODE", node.url()).env("PATH", "/usr/bin:/bin")).await
    };
    let shows = async |health: &str, has_alert: bool| {
        patiently(health, async || {
            let is_alerted = a.run("alerts").await.stdout.contains("service_health_failure:backup");
            a.run("services").await.stdout.contains(health) && is_alerted == has_alert
        })
        .await;
    };
    night(&b, "false").await.expect(1, &[]);
    shows("2 unhealthy", true).await;
    night(&b, "true")
        .await
        .expect(1, &["skipped", "whose command has failed"]);
    assert!(b.run("services").await.stdout.contains("2 unhealthy"));

    b.terminate().await;
    a.run("kv unset locks backup").await.expect(0, &[]);
    night(&a, "true").await.expect(0, &[]);
    let _b = declaring("b").seed(a.mesh()).start().await;
    shows("2 healthy", false).await;
}

#[tokio::test]
async fn the_recipes_run_a_job_once_and_a_daemon_on_one_host_after_the_other() {
    let lab = Lab::default();
    let config = lab.write("job.toml", "[checks.backup]\nevery_ms = '24h'");
    let nodes = lab.three_with(|node| node.config(&config).with_integration()).await;
    nodes[0].run("kv create locks").await.expect(0, &[]);
    for node in &nodes {
        eventually("the bucket has failover", async || {
            node.client().await.get("/v1/kv/locks").await.json()["failover"]["on"] == true
        })
        .await;
    }
    let runs = || fs::read_to_string(lab.folder().join("runs")).unwrap_or_default();
    for job in start_recipe(&lab, &nodes, "0 3 * * * ", "backup", "") {
        let job = Finished::from_child(job).await;
        assert_eq!((job.code, &*job.stderr), (Some(0), ""));
    }
    assert_eq!(runs().lines().count(), 1);
    eventually("the run counts for each host", async || {
        nodes[0].run("services").await.stdout.contains("3 healthy")
    })
    .await;

    let daemons = start_recipe(&lab, &nodes, "ExecStart=", "scheduler", "exec sleep 600");
    let mut daemons = Vec::from_iter(daemons.into_iter().map(Some));
    for count in 2..=4 {
        eventually("the next daemon runs", async || runs().lines().count() == count).await;
        let at = nodes.iter().position(|node| runs().lines().last() == Some(&node.url()));
        let daemon = daemons[at.unwrap()].take().unwrap();
        signal(&daemon, Signal::TERM);
        Finished::from_child(daemon).await.expect(143, &[]);
    }
}
