//! Nodes that join over both address families, after a clock that was ahead, or not at all, and report why.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::time::{Duration, SystemTime};

use bellwether_tests::deadline::{eventually, soon, until};
use bellwether_tests::program::{Finished, bellwether};
use bellwether_tests::{Client, Lab, port, program, wait_until_linked};
use rustix::process::Signal;

/// Whether this host has IPv6.
fn has_ipv6() -> bool {
    let has = UdpSocket::bind((Ipv6Addr::LOCALHOST, 0)).is_ok();
    if !has {
        println!("skipped: this host has no IPv6");
    }
    has
}

/// Once, a node that had dialed an address of one family could dial none of the other.
#[tokio::test]
async fn nodes_of_both_address_families_form_one_mesh() {
    if !has_ipv6() {
        return;
    }
    let lab = Lab::default();
    let [a, b] = lab.two().await;
    let c = lab.node("c").listen("[::1]:0").seed(a.mesh()).start().await;
    wait_until_linked(&[&a, &b, &c]).await;
    // Listens on every address of both families, and is dialed by IPv4 here and by IPv6 below.
    let port = port::free_on(&[Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()]);
    let everywhere = lab.node("d").listen(format!("[::]:{port}"));
    let advertised = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let d = everywhere.option("--advertise", advertised.to_string());
    let d = d.seed(c.mesh()).start().await;
    let e = lab.node("e").listen("[::1]:0").seed(format!("[::1]:{port}"));
    let e = e.start().await;
    wait_until_linked(&[&a, &b, &c, &d, &e]).await;

    let mut on_c = c.client().await.subscribe(&["events/*"]).await;
    assert_eq!(on_c.live(), (5, 5));
    for node in [&a, &d, &e] {
        node.client().await.publish("events", "t", node.name().to_owned()).await;
        assert_eq!(on_c.message().await.text(), node.name());
    }
}

#[tokio::test]
async fn localhost_serves_clients_and_nodes_of_both_address_families() {
    if !has_ipv6() {
        return;
    }
    let lab = Lab::default();
    let a = lab.node("a").listen("localhost:0").http("localhost:0");
    let a = a.nats("localhost:0").start().await;
    for ip in [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()] {
        let mut client = Client::connect(SocketAddr::new(ip, a.http().port())).await;
        assert_eq!(client.get("/healthz").await.status, 200, "{ip}");
        let nats = SocketAddr::new(ip, a.nats().port());
        let connected = tokio::net::TcpStream::connect(nats).await;
        assert!(connected.is_ok(), "{nats}: {connected:?}");
    }
    let port = a.mesh().port();
    let b = lab.node("b").seed(format!("127.0.0.1:{port}")).start().await;
    let c = lab.node("c").listen("[::1]:0").seed(format!("[::1]:{port}"));
    let c = c.start().await;
    let d = lab.node("d").seed(format!("localhost:{port}")).start().await;
    wait_until_linked(&[a, b, c, d]).await;
}

/// The operator of a node that cannot join looks at that node, not at its seeds.
#[tokio::test]
async fn a_node_that_cannot_join_reports_why() {
    let lab = Lab::default();
    let a = lab.node("a").start().await;
    let (seed, silent) = (a.mesh().to_string(), lab.free_address().to_string());
    let other_secret = lab.node("b").secret("another secret that is long enough, too");
    let other_cluster = lab.node("c").option("--cluster", "other");
    let named = "belongs to the cluster `bellwether`, and this one to `other`";
    let nodes = [
        (other_secret.seed(&seed).start().await, &seed, "another cluster secret"),
        (other_cluster.seed(&seed).start().await, &seed, named),
        (lab.node("d").seed(&silent).start().await, &silent, "no answer"),
        (
            lab.node("e").seed(&silent).start().await,
            &silent,
            "unless it has --listen",
        ),
    ];
    for (node, seed, reason) in &nodes {
        let says_why = |text: &str| text.contains(seed.as_str()) && text.contains(reason);
        let what = format!("{} logs why it cannot join", node.name());
        until(&what, || !node.log().lines_with("WARN").is_empty()).await;
        let warnings = node.log().lines_with("WARN");
        assert!(warnings.len() == 1 && says_why(&warnings[0]), "{warnings:#?}");

        let mut client = node.client().await;
        // The log may have the reason a moment earlier.
        eventually("readiness has the reason", async || {
            let ready = client.get("/readyz?verbose").await;
            assert_eq!(ready.status, 503);
            says_why(&ready.body).then_some(())
        })
        .await;
        node.run("pub events t x")
            .await
            .expect(0, &["has not joined its mesh yet"]);
        let members = node.run("members").await;
        members.expect(0, &[seed, reason]);
        assert_eq!(
            members.stdout.lines().count(),
            2,
            "a heading and the node itself: {members:?}"
        );

        // The settings of this shell, which are not those of the node, are not valid.
        let mut doctor = node.command("doctor --format json");
        let doctor = Finished::of(doctor.env("BELLWETHER_LISTEN", "nonsense")).await;
        assert_eq!(doctor.code, Some(1), "{doctor:?}");
        let report = doctor.json();
        let findings = report["findings"].as_array().unwrap();
        let of_node = findings.iter().find(|finding| finding["check"] == "node").unwrap();
        assert!(says_why(of_node["found"].as_str().unwrap()), "{report}");
        assert!(
            findings.iter().all(|finding| finding["check"] != "configuration"),
            "{report}"
        );
    }
}

#[tokio::test]
async fn a_subscriber_whose_node_stops_is_not_told_that_other_hosts_are_unreached() {
    let lab = Lab::default();
    let [_a, mut b] = lab.two().await;
    let mut subscriber = b.command("sub events t");
    let output = lab.folder().join("subscriber");
    let _subscriber = subscriber
        .stderr(std::fs::File::create(&output).unwrap())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let printed = || std::fs::read_to_string(&output).unwrap();
    until("it has subscribed", || printed().contains("live on 2 of 2")).await;
    b.terminate().await;
    until("it has noticed the stop", || printed().lines().count() > 1).await;
    assert!(!printed().contains("not reached"), "{}", printed());
}

/// The second node ends, so the mesh must report why it is missing.
#[tokio::test]
async fn a_name_that_is_used_twice_is_reported_by_the_mesh() {
    let lab = Lab::default();
    let [a, b] = lab.two().await;
    let address = lab.free_address().to_string();
    let mut second = bellwether();
    second.args(["start", "--name", "b", "--http", "off", "--listen", &address]);
    second
        .args(["--seed", &a.mesh().to_string(), "--data-dir"])
        .arg(lab.folder().join("second"));
    let second = Finished::of(second.env("SECRET_KEY_BASE", lab.secret())).await;
    second.expect(1, &["duplicate_node_id"]);

    let ready = a.client().await.get("/readyz?verbose").await;
    let words = format!("b at {address}");
    assert!(ready.status == 200 && ready.body.contains(&words), "{ready:?}");
    let words = format!("`b` is also the name of a node at {address}");
    a.run("members").await.expect(0, &[&words]);
    let doctor = a.run("doctor").await;
    assert!(doctor.code == Some(2) && doctor.stdout.contains(&words), "{doctor:?}");
    assert!(b.member("a").await.unwrap().is_linked(), "the first node goes on");
}

/// The node had started while its clock was an hour ahead, and its data directory is gone.
#[tokio::test]
async fn a_node_that_peers_know_by_a_later_epoch_continues_above_it() {
    let lab = Lab::default();
    let a = lab.node("a").start().await;
    let data = lab.folder().join("b");
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap();
    let ahead = (now + Duration::from_secs(3600)).as_millis();
    std::fs::create_dir_all(&data).unwrap();
    std::fs::write(data.join("epoch"), ahead.to_string()).unwrap();
    let mut b = lab.node("b").seed(a.mesh()).start().await;
    wait_until_linked(&[&a, &b]).await;
    let before = b.epoch().await;
    assert!(u128::from(before) > ahead);
    b.kill().await;

    std::fs::remove_dir_all(&data).unwrap();
    // It starts twice, and must be found at the same address.
    let b = lab.node("b").http(lab.free_address()).seed(a.mesh());
    let b = b.start().await;
    eventually("b is linked again, in the next epoch", async || {
        let member = a.member("b").await;
        member.is_some_and(|member| member.is_linked() && member.epoch > before)
    })
    .await;
    assert_eq!(a.member("b").await.unwrap().epoch, before + 1);
    assert_eq!(b.log().lines_with("clock was ahead").len(), 1);
    eventually("b is ready", async || {
        b.client().await.get("/readyz").await.status == 200
    })
    .await;
}

/// Names below `.invalid` never resolve (RFC 2606).
#[tokio::test]
async fn a_node_waits_for_the_address_of_its_own_name() {
    let arguments = ["start", "--name", "a", "--advertise", "no-such-host.invalid:7400"];
    let mut command = bellwether();
    let log = tempfile::NamedTempFile::new().unwrap();
    command.args(arguments).stderr(log.reopen().unwrap());
    let mut child = command.kill_on_drop(true).spawn().unwrap();
    until("the node reports what it waits for", || {
        let text = std::fs::read_to_string(log.path()).unwrap();
        text.contains("WARN") && text.contains("no-such-host.invalid:7400")
    })
    .await;
    assert_eq!(child.try_wait().unwrap(), None);
    program::signal(&child, Signal::TERM);
    let ended = soon("the program ends", child.wait()).await;
    assert_eq!(ended.unwrap().code(), Some(0));
}
