//! The health of services on several hosts: reports, checks, tags, and their alert.

use std::net::SocketAddr;

use bellwether_tests::deadline::{eventually, patiently, until};
use bellwether_tests::{Lab, Process, WebhookReceiver, wait_until_linked};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

/// `NODE STATUS` for each host of a service, the worst first.
async fn hosts(at: &Process, service: &str) -> Vec<String> {
    let list = at
        .client()
        .await
        .get(&format!("/v1/services?names={service}"))
        .await
        .json();
    let hosts = list["services"][0]["hosts"].as_array().cloned().unwrap_or_default();
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    hosts
        .iter()
        .map(|host| text(&host["node"]) + " " + &text(&host["status"]))
        .collect()
}

async fn shows(at: &Process, service: &str, expected: &[&str]) {
    patiently(&format!("{service}: {expected:?}"), async || {
        hosts(at, service).await == expected
    })
    .await;
}

async fn report(at: &Process, report: Value) {
    at.run(&format!("broadcast health_update {report}"))
        .await
        .expect(0, &[]);
}

async fn prints(at: &Process, arguments: &str, code: i32, text: &str) {
    let finished = at.run(arguments).await;
    assert!(
        finished.code == Some(code) && finished.stdout.contains(text),
        "{finished:?}"
    );
}

async fn open_alerts(at: &Process) -> Vec<Value> {
    let mut alerts: Vec<Value> = at.client().await.list("/v1/alerts").await;
    alerts.retain(|alert| alert["key"].as_str().unwrap().starts_with("service_"));
    alerts
}

#[tokio::test]
async fn a_service_that_fails_on_two_hosts_pages_once_and_is_known_after_a_crash() {
    let (lab, pager) = (Lab::default(), WebhookReceiver::start().await);
    let secrets = lab.write("routing-key", "0123456789abcdef0123456789abcdef");
    let config = |role: &str| {
        let text = format!(
            "[tags]\nrole = '{role}'\n[alerting]\nservice_after_ms = 1000\ndedupe_ms = 1\n[reporters]\nhealth = false\n\
             [[endpoints]]\nname = 'pager'\nkind = 'pagerduty'\nurl = '{}'\nsecret_file = '{}'\n",
            pager.url("/v2/enqueue"),
            secrets.display()
        );
        lab.write(&format!("{role}.toml"), &text)
    };
    let (db, web) = (config("db"), config("web"));
    let a = lab.node("a").config(&db).with_integration().start().await;
    let start = async |name| {
        lab.node(name)
            .config(&web)
            .with_integration()
            .seed(a.mesh())
            .start()
            .await
    };
    let (b, mut c) = (start("b").await, start("c").await);
    wait_until_linked(&[&a, &b, &c]).await;
    let calls = |action: &str| {
        let received = pager.received().into_iter().map(|call| call.body);
        Vec::from_iter(received.filter(|body| body["event_action"] == action))
    };

    report(&a, json!({"component": "shop", "status": "healthy"})).await;
    report(&b, json!({"component": "shop", "status": "unhealthy"})).await;
    until("the page", || !calls("trigger").is_empty()).await;
    report(
        &c,
        json!({"component": "shop", "status": "healthy", "details": {"interval_ms": 100}}),
    )
    .await;
    let names_both = |alert: &Value| alert["title"] == "shop is unhealthy on b, and also fails on c";
    let alerts = patiently("both hosts", async || {
        Some(open_alerts(&a).await).filter(|all| all.iter().any(names_both))
    })
    .await;
    assert_eq!(
        (alerts.len(), &alerts[0]["context"]["tags"]),
        (1, &json!({"role": "web"}))
    );
    prints(&a, "services", 1, "1 healthy, 1 unhealthy, 1 silent").await;
    prints(&a, "services --host a", 0, "1 healthy").await;
    prints(&a, "services shop --host a,c", 1, "silent").await;
    a.run("services --host x")
        .await
        .expect(1, &["no host named x has a service"]);
    a.run("alerts --host x")
        .await
        .expect(0, &["x: no member has this name"]);
    for period in ["", " --since 1h"] {
        for (host, is_listed) in [("a", false), ("b", true), ("x,c", true)] {
            let listed = a.run(&format!("alerts --host {host}{period}")).await;
            assert_eq!(
                (listed.code, listed.stdout.contains("shop")),
                (Some(0), is_listed),
                "{listed:?}"
            );
        }
    }
    prints(&a, "services shop --tag role=db", 0, "role=db").await;
    a.run("services nothing")
        .await
        .expect(1, &["nothing is not known to work on any host"]);
    a.run("services --tag role=wep")
        .await
        .expect(1, &["no host with role=wep has a service"]);
    let named = a.ask("members --host b").await;
    assert_eq!((named.as_array().unwrap().len(), &named[0]["node"]), (1, &json!("b")));
    let members = a.ask("members --tag role=web").await;
    assert_eq!(
        (members.as_array().unwrap().len(), &members[1]["tags"]["role"]),
        (2, &json!("web"))
    );

    b.run(r#"broadcast system_lifecycle {"event":"stopped","system_name":"shop","version":"1"}"#)
        .await
        .expect(0, &[]);
    shows(&a, "shop", &["c silent", "a healthy"]).await;
    report(&c, json!({"component": "shop", "status": "degraded"})).await;
    until("the end of the page", || !calls("resolve").is_empty()).await;
    let incident = calls("resolve").remove(0)["dedup_key"].take();
    assert!(calls("trigger").iter().all(|call| call["dedup_key"] == incident));
    let told = "pager: trigger sent for service_health_failure:shop on b";
    prints(&c, "alerts --since 1h", 0, told).await;
    prints(&c, "alerts --since 1h --host b", 0, told).await;
    patiently("the end is shown as told", async || {
        c.run("alerts --all").await.stdout.contains("pager: resolve sent at")
    })
    .await;
    assert_eq!(calls("trigger")[0]["payload"]["summary"], "shop is unhealthy on b");

    let has_stored = |node: &str, text: &str| {
        std::fs::read(lab.folder().join(node).join("services.json"))
            .is_ok_and(|file| String::from_utf8_lossy(&file).contains(text))
    };
    until("the files", || {
        has_stored("c", "degraded") && has_stored("a", r#"["shop","c""#)
    })
    .await;
    c.kill().await;
    shows(&b, "shop", &["c unknown", "a healthy"]).await;
    assert_eq!(
        b.client().await.get("/v1/hosts").await.json()["hosts"]["c"]["tags"]["role"],
        "web"
    );
    let c = lab.restart(&c, &a).await;
    shows(&b, "shop", &["c degraded", "a healthy"]).await;
    prints(&b, "services shop --forget --on c", 0, "shop is forgotten on c").await;
    shows(&c, "shop", &["a healthy"]).await;
}

/// A server that answers each request with the status that is its path, and never for `/hang`.
async fn status_server(lab: &Lab) -> SocketAddr {
    let listener = TcpListener::bind(lab.any_port()).await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut socket, _)) = listener.accept().await {
            tokio::spawn(async move {
                let mut request = [0; 1024];
                while let Ok(9..) = socket.read(&mut request).await {
                    let status = String::from_utf8_lossy(&request[5..8]);
                    if status != "han" {
                        let _ = socket
                            .write_all(format!("HTTP/1.1 {status} X\r\ncontent-length: 0\r\n\r\n").as_bytes())
                            .await;
                    }
                }
            });
        }
    });
    address
}

#[tokio::test]
async fn each_kind_of_check_has_its_status_harms_nothing_and_ends_with_a_reload() {
    let lab = Lab::default();
    let (server, closed, pid_file) = (status_server(&lab).await, lab.free_address(), lab.folder().join("pid"));
    let shell = |script: &str| format!("command = ['sh', '-c', '{script}']");
    let leaves_child = shell(&format!("sleep 600 & echo $! >> {}; wait", pid_file.display()));
    let checks = [
        (format!("http = 'http://{server}/302'"), "healthy", "answers 302"),
        (format!("http = 'http://{server}/429'"), "degraded", "answers 429"),
        (format!("http = 'http://{server}/503'"), "unhealthy", "answers 503"),
        (
            format!("http = 'http://{server}/hang'\ntimeout_ms = 200"),
            "unhealthy",
            "no result within 200 ms",
        ),
        (format!("tcp = '{server}'"), "healthy", "connected"),
        (format!("tcp = '{closed}'"), "unhealthy", "refused"),
        (
            "command = ['echo', '$HOME; exit 2']".to_owned(),
            "healthy",
            "$HOME; exit 2",
        ),
        (shell("echo \"[$SECRET_KEY_BASE]\"; exit 1"), "unhealthy", "[]"),
        (shell("echo broken >&2; exit 3"), "unhealthy", "broken"),
        (shell("sleep 600 & echo started"), "healthy", "started"),
        ("command = ['yes']".to_owned(), "unhealthy", "more than 65536 bytes"),
        ("command = ['/no/such']".to_owned(), "unhealthy", "No such file"),
        (format!("{leaves_child}\ntimeout_ms = 1000"), "unhealthy", "no result"),
    ];
    let tables = checks
        .iter()
        .enumerate()
        .map(|(n, (keys, ..))| format!("[checks.c{n}]\ninterval_ms = 1000\n{keys}\n"));
    let file = lab.write("a.toml", &tables.collect::<String>());
    let a = lab.node("a").config(&file).start().await;
    let mut client = a.client().await;
    for (n, (keys, status, output)) in checks.iter().enumerate() {
        patiently(keys, async || {
            let list = client.get(&format!("/v1/services?names=c{n}")).await.json();
            let host = &list["services"][0]["hosts"][0];
            host["status"] == *status
                && host["details"]["output"]
                    .as_str()
                    .is_some_and(|text| text.contains(output))
        })
        .await;
    }

    lab.write(
        "a.toml",
        &format!("[checks.new]\ntcp = '{server}'\n[tags]\nrole = 'web'"),
    );
    prints(&a, "reload", 0, "tags, checks").await;
    shows(&a, "new&tags=role=web", &["a healthy"]).await;
    assert_eq!(
        client.get("/v1/services").await.json()["services"]
            .as_array()
            .unwrap()
            .len(),
        1
    );
    for pid in std::fs::read_to_string(pid_file).unwrap().lines() {
        // The command line of a process that has ended is empty, also before it is reaped.
        let has_ended = || {
            std::fs::read(format!("/proc/{pid}/cmdline"))
                .unwrap_or_default()
                .is_empty()
        };
        eventually("the end of the check's child", async || has_ended()).await;
    }
}

#[tokio::test]
async fn a_node_that_has_not_joined_says_that_its_list_may_lack_hosts() {
    let lab = Lab::default();
    let seed = lab.free_address();
    let b = lab.node("b").seed(seed).start().await;
    b.run("services").await.expect(0, &["has not joined its mesh"]);
    let _a = lab.node("a").listen(seed).start().await;
    eventually("the warning ends", async || {
        !b.run("services").await.stderr.contains("joined")
    })
    .await;
}

#[tokio::test]
async fn members_have_tags_and_are_selected_by_them_in_all_zones() {
    let lab = Lab::default();
    let node = |name: &str, settings: &str| lab.node(name).config(&lab.write(&format!("{name}.toml"), settings));
    let a = node("a", "zone = 'near'\n[tags]\nrole = 'web'").start().await;
    let start = async |name, settings| node(name, settings).seed(a.mesh()).start().await;
    let mut b = start(
        "b",
        "zone = 'near'\nephemeral = true\n[tags]\nrole = 'web'\ndisk = 'ssd'",
    )
    .await;
    let c = start("c", "zone = 'far'\nephemeral = true\n[tags]\nrole = 'web'").await;
    let _d = start("d", "zone = 'far'").await;
    let selected = async |at: &Process, query: &str| {
        let rows: Vec<Value> = at.client().await.list(&format!("/v1/members?{query}")).await;
        String::from_iter(rows.iter().map(|row| row["node"].as_str().unwrap()))
    };
    for at in [&a, &c] {
        patiently("the members and their tags are known", async || {
            selected(at, "tags=role=web").await == "abc" && selected(at, "unknown=1").await == "abcd"
        })
        .await;
        for (query, expected) in [
            ("tags=role=web,disk=ssd", "b"),
            ("tags=role=db", ""),
            ("hosts=d,a,x", "ad"),
            ("hosts=c,d&tags=role=web", "c"),
        ] {
            assert_eq!(selected(at, query).await, expected, "{query}");
        }
    }
    let rows = c.client().await.get("/v1/members").await.json();
    assert_eq!(rows[1]["tags"], json!({"role": "web", "disk": "ssd"}));
    assert_eq!(rows[3].get("tags"), None);
    assert_eq!(c.client().await.get("/v1/members?tags=web").await.status, 400);

    // No node can be asked for the tags of an ephemeral host that is lost.
    b.kill().await;
    eventually("the lost host is listed with its tags", async || {
        let rows = a.ask("members --tag disk=ssd").await;
        (&rows[0]["state"], &rows[0]["tags"]["role"], rows.get(1)) == (&json!("down"), &json!("web"), None)
    })
    .await;
}
