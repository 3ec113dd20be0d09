use crate::program::fake_node::{FakeNode, accept, read_request, respond};
use crate::program::run::{run, words};

#[test]
fn every_secret_is_new_and_long_enough() {
    let (one, other) = (run(&["secret", "new"]), run(&["secret", "new"]));
    for secret in [&one, &other] {
        assert_eq!(secret.code, Some(0));
        assert!(secret.stdout.trim_end().len() >= 32, "{secret:?}");
        assert_eq!(secret.stdout.lines().count(), 1);
        assert_eq!(secret.stderr, "");
    }
    assert_ne!(one.stdout, other.stdout);
}

#[test]
fn malformed_arguments_are_refused_before_a_node_is_dialed() {
    for (line, hint) in [
        ("pub alrts system_alerts:critical x", "did you mean `alerts`"),
        ("--node 127.0.0.1/v1 members", "http://127.0.0.1:7480"),
        ("start --seed nowhere:", "the port is missing"),
        ("start --name A_b", "--name"),
        ("start --seed 127.0.0.1:7400", "bellwether secret new"),
    ] {
        let run = run(&words(line));
        run.expect_failure(2, &[hint]);
    }
}

#[test]
fn without_a_node_every_client_command_suggests_how_to_start_one() {
    let closed = FakeNode::bind().url;
    let commands = "members; instances; subscribers; sub alerts * --count 1; tail --count 1; trace 7; top; \
                    pub alerts a x; pub alerts a --lines /dev/null; say health NodeHealth; broadcast health_update; \
                    broadcast --batch /dev/null; integration status; integration disable; request events a x; \
                    reply events a x --count 1; work mail --idle 1s; groups; alerts; ack 7; thresholds; health; \
                    health main; breaker; breaker permit rates; thresholds remove x; thresholds set x --metric m --max --warning 1";
    for command in commands.split("; ") {
        let run = run(&words(&format!("--node {closed} {command}")));
        run.expect(1, &["bellwether start"]);
        assert!(
            run.stderr
                .starts_with(&format!("error: cannot reach a node at {closed}: ")),
            "{command}: {run:?}"
        );
    }
    let by_tls = closed.to_string().replace("http:", "https:");
    run(&["--node", &by_tls, "members"]).expect(1, &["run the command there", "--team-url", "--ca"]);
}

#[test]
fn an_answer_that_no_node_gives_is_an_error_and_not_an_empty_table() {
    for (command, answer) in [("members", "[null]"), ("reload", "[]"), ("groups show mail", "\"ok\"")] {
        let (url, script) = FakeNode::run(move |listener| {
            let mut connection = accept(listener);
            read_request(&mut connection).unwrap();
            respond(&mut connection, "200 OK", answer);
        });
        let run = run(&words(&format!("--node {url} {command}")));
        run.expect_failure(1, &["does not have the expected form"]);
        script.join().unwrap();
    }
}

#[test]
fn a_payload_file_that_is_missing_is_named() {
    let run = run(&["pub", "events", "a", "@/nowhere/order.json"]);
    run.expect(1, &["cannot read /nowhere/order.json"]);
}
