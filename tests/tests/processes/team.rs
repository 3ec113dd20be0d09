//! A team shares a mesh: the listener for other hosts, links in pages, and blocked names.

use std::fs;
use std::net::Ipv4Addr;
use std::path::PathBuf;

use bellwether_tests::deadline::{eventually, patiently, soon};
use bellwether_tests::environment::last_release;
use bellwether_tests::program::{Finished, bellwether, find_built};
use bellwether_tests::{Lab, Process, WebhookReceiver, port, wait_until_linked};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

/// A person who uses the team listener of one node.
struct Colleague {
    url: String,
    token: String,
    ca: PathBuf,
    /// The node's configuration.
    config: PathBuf,
}

impl Colleague {
    /// The operator `ann`. The node's configuration ends with `more`.
    async fn at(lab: &Lab, node: &str, more: &str) -> Self {
        Self::with_url(lab, node, format!("https://{}", lab.free_address()), more).await
    }

    /// The operator `ann` at a listener with a name. She dials its address, so the certificate is for that.
    async fn at_named(lab: &Lab, node: &str) -> (String, Self) {
        let port = port::free_on(&[Ipv4Addr::UNSPECIFIED.into()]);
        let made = rcgen::generate_simple_self_signed([lab.ip().to_string()]).unwrap();
        let ca = lab.write(&format!("{node}.pem"), &made.cert.pem());
        let key = lab.write(&format!("{node}.key"), &made.signing_key.serialize_pem());
        let more = format!("team_certificate = {ca:?}\nteam_key = {key:?}");
        let ann = Self::with_url(lab, node, format!("https://{node}.test:{port}"), &more).await;
        let url = format!("https://{}:{port}", lab.ip());
        (ann.url.clone(), Self { url, ca, ..ann })
    }

    async fn with_url(lab: &Lab, node: &str, url: String, more: &str) -> Self {
        let config = lab.write(&format!("{node}.toml"), &format!("team_url = '{url}'\n{more}"));
        let mut new = bellwether();
        new.args("token new --name ann --role operator --link --config".split(' '));
        let link = Finished::of(new.arg(&config).env("SECRET_KEY_BASE", lab.secret())).await;
        link.expect(0, &[]);
        let token = link.stdout.strip_prefix(&format!("{url}/dashboard#token=")).unwrap();
        Self {
            url,
            token: token.trim().to_owned(),
            ca: lab.folder().join(node).join("team.pem"),
            config,
        }
    }

    async fn run(&self, arguments: &str) -> Finished {
        let mut command = bellwether();
        command.env("USER", "ann-at-home");
        command.args(["--node", &self.url, "--token", &self.token, "--ca"]);
        Finished::of(command.arg(&self.ca).args(arguments.split(' '))).await
    }
}

#[tokio::test]
async fn a_colleague_gets_a_link_for_each_host_to_which_a_page_may_lead() {
    let lab = Lab::default();
    let ((url_of_a, at_a), (url_of_b, at_b)) = (
        Colleague::at_named(&lab, "a").await,
        Colleague::at_named(&lab, "b").await,
    );
    let a = lab.node("a").with_integration().config(&at_a.config).start().await;
    let node = |name| lab.node(name).with_integration().seed(a.mesh());
    let b = node("b").config(&at_b.config).start().await;
    let c = node("c").config(&lab.write("c.toml", "[access]")).start().await;
    let new = async |node: &Process, link: &str| {
        let mut new = node.command("token");
        new.args(format!("new --name ann --role viewer {link}").split(' '));
        Finished::of(new.env("SECRET_KEY_BASE", lab.secret())).await
    };
    // The host c has no `team_url`, and serves nobody without a token.
    let with_url = format!("--link {url_of_b}");
    for (node, link, own, other) in [
        (&b, &*with_url, &url_of_b, &url_of_a),
        (&c, "--link", &url_of_a, &url_of_b),
    ] {
        let made = patiently("the links of both hosts", async || {
            Some(new(node, link).await).filter(|made| made.stderr.contains(other.as_str()))
        })
        .await;
        made.expect(0, &[]);
        let rest = made.stdout.strip_prefix(own.as_str()).unwrap();
        assert_eq!(rest.lines().count(), 1);
        assert_eq!(made.stderr.split_once('\n').unwrap().1, format!("{other}{rest}"));
    }
}

#[tokio::test]
async fn the_page_about_a_lost_host_links_to_a_running_node_where_an_operator_acknowledges() {
    let (lab, pager) = (Lab::default(), WebhookReceiver::start().await);
    let ((url_of_a, lost), (url_of_b, ann)) = (
        Colleague::at_named(&lab, "a").await,
        Colleague::at_named(&lab, "b").await,
    );
    let duty = format!(
        "[[endpoints]]\nname = 'duty'\nkind = 'slack'\nurl = '{}'",
        pager.url("/hooks/x")
    );
    let node = |name| lab.node(name).with_integration();
    let c = node("c").config(&lab.write("c.toml", &duty)).start().await;
    let mut a = node("a").config(&lost.config).seed(c.mesh()).start().await;
    let b = node("b").config(&ann.config).seed(c.mesh()).start().await;
    wait_until_linked(&[&a, &b, &c]).await;
    // The rest of the first link that begins like this.
    let link = |url: &str, query: &str| {
        let start = format!("Story: {url}/dashboard#story?{query}");
        let mut calls = pager.received().into_iter();
        calls.find_map(|call| {
            Some(
                call.body["text"]
                    .as_str()?
                    .lines()
                    .find_map(|line| line.strip_prefix(&start))?
                    .to_owned(),
            )
        })
    };
    let test_links_to = async |url| {
        c.run("endpoints test duty").await;
        link(url, "host=c").is_some()
    };
    patiently("a link to the first node", async || test_links_to(&url_of_a).await).await;

    a.kill().await;
    let id = patiently("the page", async || link(&url_of_b, "host=a&alert=")).await;
    eventually("the alert at b", async || {
        ann.run("alerts --format json").await.stdout.contains(&id)
    })
    .await;
    let resolved = ann
        .run(&format!("ack {id} --resolution gone --format json"))
        .await
        .json();
    assert_eq!(
        (&resolved["state"], &resolved["ack_note"]),
        (&"acknowledged".into(), &"gone".into())
    );
    assert_eq!(
        ann.run(&format!("ack {id} --format json")).await.json()["acknowledged_by"],
        "ann-at-home"
    );
    let message = format!(r#"{{"alert_id":"{id}","ack_by":"ann","resolution":"gone"}}"#);
    ann.run(&format!(
        "pub alerts acknowledgements {message} --event alert_acknowledged"
    ))
    .await
    .expect(1, &["`administer`"]);
    ann.run("silence add --host a --for 1h --reason disk")
        .await
        .expect(0, &[]);
    ann.run("endpoints pause duty").await.expect(1, &["may not"]);

    let on_loopback = Colleague::at(&lab, "a", "").await;
    let a = node("a").config(&on_loopback.config).seed(c.mesh()).start().await;
    wait_until_linked(&[&a, &b, &c]).await;
    patiently("no link to a listener that is gone, or on loopback", async || {
        test_links_to(&url_of_b).await
    })
    .await;
}

#[tokio::test]
async fn a_block_reaches_a_node_that_was_away_and_survives_its_crash() {
    let lab = Lab::default();
    let ann = Colleague::at(&lab, "b", "").await;
    let mut a = lab.node("a").start().await;
    let seed = a.mesh();
    let start_b = async || lab.node("b").config(&ann.config).seed(seed).start().await;
    let mut b = start_b().await;
    wait_until_linked(&[&a, &b]).await;
    ann.run("members").await.expect(0, &[]);
    let certificate = fs::read(&ann.ca).unwrap();
    b.terminate().await;
    a.run("token block ann").await.expect(1, &["not stored by b"]);

    let mut b = start_b().await;
    patiently("the block", async || {
        ann.run("members").await.stderr.contains("is blocked")
    })
    .await;
    patiently("all disks", async || a.run("token block ann").await.code == Some(0)).await;
    tokio::join!(a.kill(), b.kill());

    let b = start_b().await;
    ann.run("members").await.expect(1, &["the name `ann` is blocked"]);
    assert_eq!(b.ask("token blocked").await[0]["name"], "ann");
    b.run("token unblock ann").await.expect(1, &["not stored by a"]);
    ann.run("members").await.expect(0, &[]);
    assert_eq!(fs::read(&ann.ca).unwrap(), certificate);
}

#[tokio::test]
async fn a_given_certificate_is_renewed_and_leaves_the_local_listener_alone() {
    let lab = Lab::default();
    let renew = || {
        let made = rcgen::generate_simple_self_signed([lab.ip().to_string()]).unwrap();
        (
            lab.write("own.pem", &made.cert.pem()),
            lab.write("own.key", &made.signing_key.serialize_pem()),
        )
    };
    let (certificate, key) = renew();
    let mut ann = Colleague::at(
        &lab,
        "a",
        &format!("team_certificate = {certificate:?}\nteam_key = {key:?}"),
    )
    .await;
    ann.ca = certificate;
    let node = || lab.node("a").config(&ann.config);
    node().without_secret().fail().await.expect(2, &["team_url", "secret"]);
    let a = node().start().await;
    a.client().await.publish("events", "t", "x").await;
    ann.run("members").await.expect(0, &[]);
    renew();
    eventually("the new certificate", async || ann.run("members").await.code == Some(0)).await;
}

#[tokio::test]
async fn a_node_that_cannot_listen_for_its_team_runs_and_says_so() {
    let lab = Lab::default();
    let ann = Colleague::at(&lab, "a", "").await;
    let taken = std::net::TcpListener::bind(ann.url.trim_start_matches("https://")).unwrap();
    let node = || lab.node("a").config(&ann.config).with_integration();
    let mut a = node().start().await;
    let is_shown = async |node: &Process| {
        node.run("alerts")
            .await
            .stdout
            .contains("a port that nothing else uses")
    };
    eventually("the alert", async || is_shown(&a).await).await;
    a.terminate().await;
    drop(taken);
    let a = node().start().await;
    ann.run("members").await.expect(0, &[]);
    eventually("its end", async || !is_shown(&a).await).await;
}

async fn token_of_ann(node: &Process) -> String {
    let made = node
        .client()
        .await
        .call(r#"POST /v1/tokens {"name":"ann"}"#)
        .await
        .json();
    made["token"].as_str().unwrap().to_owned()
}

async fn end_tokens_of_ann(node: &Process) -> Value {
    node.client().await.call("DELETE /v1/tokens/ann").await.json()
}

async fn accepts(node: &Process, token: &str) -> bool {
    node.client().await.with_token(token).get("/v1/me").await.status == 200
}

#[tokio::test]
async fn the_end_of_tokens_reaches_a_node_that_was_away_and_survives_its_crash() {
    let lab = Lab::default();
    let mut a = lab.node("a").start().await;
    let seed = a.mesh();
    let start_b = async || lab.node("b").seed(seed).start().await;
    let mut b = start_b().await;
    wait_until_linked(&[&a, &b]).await;
    let before = token_of_ann(&b).await;
    b.terminate().await;
    let missing = end_tokens_of_ann(&a).await["missing"].take();
    assert!(missing.as_array().unwrap().contains(&json!("b")), "{missing}");

    let mut b = start_b().await;
    patiently("the end", async || !accepts(&b, &before).await).await;
    patiently("all disks", async || {
        end_tokens_of_ann(&a).await["missing"] == json!([])
    })
    .await;
    let after = token_of_ann(&a).await;
    tokio::join!(a.kill(), b.kill());
    let b = start_b().await;
    assert!(!accepts(&b, &before).await && accepts(&b, &after).await);
}

/// Publishes the resolution of an alert by the route, by `pub` and by NATS.
async fn resolve_by_all_ways(node: &Process, ids: [&str; 3]) {
    node.run(&format!("ack {} --resolution gone", ids[0])).await;
    let message = |id| format!(r#"{{"alert_id":"{id}","ack_by":"eve","resolution":"gone"}}"#);
    node.run(&format!(
        "pub alerts acknowledgements {} --event alert_acknowledged",
        message(ids[1])
    ))
    .await;
    let (headers, payload) = (
        "NATS/1.0\r\nBellwether-Event: alert_acknowledged\r\n\r\n",
        message(ids[2]),
    );
    let sizes = format!("{} {}", headers.len(), headers.len() + payload.len());
    let mut nats = TcpStream::connect(node.nats()).await.unwrap();
    let text = format!(
        "CONNECT {{\"headers\":true}}\r\nHPUB alerts.acknowledgements {sizes}\r\n{headers}{payload}\r\nPING\r\n"
    );
    nats.write_all(text.as_bytes()).await.unwrap();
    let mut lines = BufReader::new(nats).lines();
    while soon("an answer", lines.next_line())
        .await
        .unwrap()
        .is_some_and(|line| line != "PONG")
    {}
}

#[tokio::test]
async fn no_release_takes_the_resolution_of_a_failure_from_a_client_that_may_not_administer() {
    for program in last_release().into_iter().chain([find_built("bellwether")]) {
        let lab = Lab::default();
        let config = lab.write("a.toml", "access.anonymous = ['look', 'publish *']");
        let a = lab
            .node("a")
            .config(&config)
            .with_integration()
            .with_nats()
            .start()
            .await;
        let b = lab.node("b").program(&program).with_integration().seed(a.mesh());
        let b = b.start().await;
        wait_until_linked(&[&a, &b]).await;
        let raise = async |id: &str, key: &str| {
            let alert = json!({"alert_id": id, "severity": "critical", "title": "t", "source": "s", "context": {"alert_key": key}});
            b.run(&format!(
                "pub alerts system_alerts:critical {alert} --event system_alert"
            ))
            .await
            .expect(0, &[]);
        };
        let is_resolved = async |node: &Process, id: &str| {
            let alert = node.client().await.get(&format!("/v1/alerts/{id}")).await.json();
            alert["state"].as_str().map(|state| state == "cleared")
        };
        let until_both = async |id: &str, expected: bool| {
            for node in [&a, &b] {
                patiently(id, async || is_resolved(node, id).await == Some(expected)).await;
            }
        };

        // The node a does not know these alerts yet.
        let (failures, others) = (["f1", "f2", "f3"], ["o1", "o2", "o3"]);
        resolve_by_all_ways(&a, failures).await;
        resolve_by_all_ways(&a, others).await;
        for (failure, other) in failures.into_iter().zip(others) {
            raise(failure, &format!("node_failure:{failure}")).await;
            raise(other, other).await;
            until_both(other, true).await;
            until_both(failure, false).await;
        }

        // Now it knows them.
        resolve_by_all_ways(&a, failures).await;
        let known = ["k1", "k2", "k3"];
        for id in known {
            raise(id, id).await;
            until_both(id, false).await;
        }
        resolve_by_all_ways(&a, known).await;
        for (failure, id) in failures.into_iter().zip(known) {
            until_both(id, true).await;
            until_both(failure, false).await;
        }

        b.run("ack f1 --resolution gone").await.expect(0, &[]);
        until_both("f1", true).await;
    }
}

/// A node of the last release leaves the resolution out if it does not know the version of a member, even of an absent one.
#[tokio::test]
async fn subscribers_get_the_resolution_of_an_unknown_alert() {
    let programs = Vec::from_iter(last_release().into_iter().chain([find_built("bellwether")]));
    for (program, zone) in programs
        .iter()
        .flat_map(|program| [(program, "here"), (program, "far")])
    {
        let lab = Lab::default();
        let config = "zone = 'here'\naccess.anonymous = ['look', 'publish *', 'subscribe *']";
        let config = lab.write("a.toml", config);
        let start_a = || {
            lab.node("a")
                .program(program)
                .config(&config)
                .with_integration()
                .with_nats()
        };
        let mut a = start_a().listen(lab.free_address()).start().await;
        let of_b = lab.write("b.toml", &format!("zone = '{zone}'"));
        let mut b = lab.node("b").config(&of_b).seed(a.mesh()).start().await;
        wait_until_linked(&[&a, &b]).await;
        eventually("a remembers b", async || {
            fs::read_to_string(lab.folder().join("a/members.json")).is_ok_and(|known| known.contains(r#""b""#))
        })
        .await;
        let check = async |a: &Process, state: &str| {
            let mut nats = TcpStream::connect(a.nats()).await.unwrap();
            let request = b"CONNECT {}\r\nSUB alerts.acknowledgements 1\r\nPING\r\n";
            nats.write_all(request).await.unwrap();
            let mut lines = BufReader::new(nats).lines();
            let mut line_with = async |beginning: &str| loop {
                let line = soon(beginning, lines.next_line()).await.unwrap().unwrap();
                if line.starts_with(beginning) {
                    return line;
                }
            };
            line_with("PONG").await;
            resolve_by_all_ways(a, ["x1", "x2", "x3"]).await;
            for _ in 0..3 {
                let ack: Value = serde_json::from_str(&line_with("{").await).unwrap();
                let found = [&ack["proposed_resolution"], &ack["resolution"]];
                let expected = [&json!("gone"), &json!("gone")];
                assert_eq!(
                    found,
                    expected,
                    "at {}, b in `{zone}` {state}: {ack}",
                    program.display()
                );
            }
        };
        check(&a, "runs").await;
        b.terminate().await;
        eventually("b has left", async || a.member("b").await.is_none()).await;
        check(&a, "has stopped").await;
        a.terminate().await;
        let a = start_a().listen(a.mesh()).start().await;
        check(&a, "has stopped, and a has restarted").await;
    }
}
