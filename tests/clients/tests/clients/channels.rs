//! Pages for a real mail server, aiosmtpd, and for a real server of ntfy. Both listen on the loopback interface.

#![expect(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

use std::fs;
use std::net::SocketAddr;

use bellwether_tests::deadline::patiently;
use bellwether_tests::program::Finished;
use bellwether_tests::{Client, Lab, Process, wait_until_linked};
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

use crate::program::{command, installed, is_installed_from_conda};

const PASSWORD: &str = "right word";

/// Starts a mail server with a new certificate, which is then in `certificate.pem`.
async fn mail_server(lab: &Lab, scheme: &str) -> (Child, SocketAddr) {
    let address = lab.free_address();
    let made = rcgen::generate_simple_self_signed([address.ip().to_string()]).unwrap();
    lab.write("certificate.pem", &made.cert.pem());
    lab.write("key.pem", &made.signing_key.serialize_pem());
    lab.write("seen", "");
    let mut server = command(&installed().join("python/bin/python"), "mail_server.py");
    server
        .args([scheme, &address.ip().to_string(), &address.port().to_string()])
        .arg(lab.folder());
    (listening(&mut server, address).await, address)
}

async fn listening(server: &mut Command, address: SocketAddr) -> Child {
    let child = server.kill_on_drop(true).spawn().unwrap();
    patiently("the server listens", async || TcpStream::connect(address).await.is_ok()).await;
    child
}

/// What the mail server has noted with this field.
fn seen(lab: &Lab, field: &str) -> Vec<Value> {
    let mut all = json_lines(&fs::read(lab.folder().join("seen")).unwrap());
    all.retain(|one| !one[field].is_null());
    all
}

fn json_lines(text: &[u8]) -> Vec<Value> {
    serde_json::Deserializer::from_slice(text)
        .into_iter()
        .map_while(Result::ok)
        .collect()
}

/// Starts a node that trusts only the present certificate of the mail server.
async fn start(lab: &Lab, name: &str, config: &str, seed: Option<&Process>) -> Process {
    let trusted = lab.write(
        "trusted.pem",
        &fs::read_to_string(lab.folder().join("certificate.pem")).unwrap_or_default(),
    );
    let config = lab.write(
        "bellwether.toml",
        &format!("reporters.health = false\nendpoint_networks = ['127.0.0.0/8']\n{config}"),
    );
    let node = lab
        .node(name)
        .with_integration()
        .config(&config)
        .variable("SSL_CERT_FILE", trusted);
    seed.into_iter()
        .fold(node, |node, seed| node.seed(seed.mesh()))
        .start()
        .await
}

async fn raise(node: &Process, alert_type: &str, title: &str) {
    let alert = json!({"alert_type": alert_type, "severity": "critical", "message": title});
    Finished::of(node.command("broadcast alert").arg(alert.to_string()))
        .await
        .expect(0, &[]);
}

/// Defines an endpoint, and tests it.
async fn test(lab: &Lab, node: &Process, options: &str, secret: Option<&str>) -> Finished {
    let secret = secret.map(|secret| format!(" --secret-file {}", lab.write("secret", secret).display()));
    node.ask(&format!("endpoints set team {options}{}", secret.unwrap_or_default()))
        .await;
    node.run("endpoints test team").await
}

#[track_caller]
fn check(tested: &Finished, code: i32, words: &str) {
    assert!(tested.code == Some(code) && tested.stdout.contains(words), "{tested:?}");
}

fn mail_options(scheme: &str, address: SocketAddr) -> String {
    format!("--kind email --url {scheme}://{address} --from mesh@b.test --to ann@b.test")
}

#[tokio::test]
async fn a_mail_that_is_put_off_arrives_and_another_node_ends_its_thread() {
    let lab = Lab::default();
    let (_server, address) = mail_server(&lab, "smtp").await;
    let (busy, password) = (lab.write("busy", ""), lab.write("password", PASSWORD));
    let config = format!(
        "[[endpoints]]\nname = 'team'\nkind = 'email'\nurl = 'smtp://{address}'\nfrom = 'mesh@b.test'\n\
         to = ['gone@b.test', 'ann@b.test']\nsecret_file = {password:?}"
    );
    let mut a = start(&lab, "a", &config, None).await;
    raise(&a, "disk", "Größe\r\nBcc: eve@b.test\r\n.\r\n=?utf-8?q?x?=").await;
    let shows = async |node: &Process, command, words| node.ask(command).await.to_string().contains(words);
    patiently("it is put off", async || {
        shows(&a, "endpoints show team", "status 451").await
    })
    .await;
    fs::remove_file(busy).unwrap();
    let page = patiently("the page arrives", async || seen(&lab, "text").pop()).await;
    let subject = page["Subject"].as_str().unwrap();
    assert!(
        subject.starts_with("[CRITICAL] Größe") && subject.ends_with("?q?x?=") && page["Bcc"].is_null(),
        "{page}"
    );
    assert_eq!(
        (&page["recipients"], &page["tls"]),
        (&json!(["ann@b.test"]), &json!(true))
    );
    assert_eq!(seen(&lab, "login")[0]["login"], "mesh@b.test");

    let b = start(&lab, "b", &config, Some(&a)).await;
    wait_until_linked(&[&a, &b]).await;
    patiently("b knows who was told", async || {
        shows(&b, "alerts", "not to gone@b.test").await
    })
    .await;
    a.terminate().await;
    b.ask("ack disk:a --resolution done").await;
    let end = patiently("the end arrives", async || seen(&lab, "In-Reply-To").pop()).await;
    assert_eq!(end["In-Reply-To"], page["Message-ID"]);
    assert_eq!(
        Vec::from_iter(end["References"].as_str().unwrap().split_whitespace()),
        ["References", "Message-ID"].map(|header| page[header].as_str().unwrap().trim())
    );
    assert_ne!(end["Message-ID"], page["Message-ID"]);
    assert_eq!(end["Subject"], subject.replace("CRITICAL", "OVER"));
    let tested = b.run("endpoints test team").await;
    check(&tested, 1, "not to gone@b.test");
}

#[tokio::test]
async fn a_password_must_be_right_and_goes_only_over_tls_to_a_trusted_server() {
    for scheme in ["smtp", "smtps"] {
        let lab = Lab::default();
        let (_server, address) = mail_server(&lab, scheme).await;
        let (node, options) = (start(&lab, "a", "", None).await, mail_options(scheme, address));
        let tested = test(&lab, &node, &options, Some("wrong")).await;
        check(&tested, 1, "status 535");
        let tested = test(&lab, &node, &options.replace("://", "://key@"), Some(PASSWORD)).await;
        check(&tested, 0, "status 250");
        assert_eq!(seen(&lab, "login").pop().unwrap()["login"], "key");
        assert_eq!(
            Vec::from_iter(seen(&lab, "text").iter().map(|mail| mail["tls"].clone())),
            [true; 2]
        );
        for untrusted in [scheme, "smtp+plain"] {
            let (_server, address) = mail_server(&lab, untrusted).await;
            let tested = test(&lab, &node, &mail_options(scheme, address), Some(PASSWORD)).await;
            check(&tested, 1, "no TLS connection");
            assert_eq!(seen(&lab, "login").len() + seen(&lab, "text").len(), 0);
        }
    }
}

#[tokio::test]
async fn fifty_pages_that_have_waited_for_a_plain_relay_share_a_mail() {
    let lab = Lab::default();
    let (_server, address) = mail_server(&lab, "smtp+plain").await;
    let node = start(&lab, "a", "", None).await;
    test(&lab, &node, &mail_options("smtp+plain", address), None)
        .await
        .expect(0, &[]);
    node.ask("endpoints pause team").await;
    let alerts = Value::from_iter((0..50).map(|number| json!({"labels": {"alertname": format!("Slow{number}")}})));
    node.client()
        .await
        .post("/api/v2/alerts", "application/json", alerts.to_string())
        .await;
    patiently("all are listed", async || {
        node.ask("alerts").await.to_string().contains("Slow49")
    })
    .await;
    node.ask("endpoints enable team").await;
    let mail = patiently("they arrive", async || seen(&lab, "text").into_iter().nth(2)).await;
    assert_eq!(mail["text"].as_str().unwrap().matches("ERROR: Slow").count(), 50);
    assert!(seen(&lab, "login").is_empty());
}

#[tokio::test]
async fn ntfy_takes_a_long_page_as_text_and_only_with_its_token() {
    const TOKEN: &str = "tk_0123456789abcdefghijklmnopqrs";

    if !is_installed_from_conda("ntfy") {
        return;
    }
    let lab = Lab::default();
    let (address, users) = (lab.free_address(), lab.folder().join("users.db"));
    // The user has no password: its hash is made up.
    let config = format!(
        "listen-http: '{address}'\nauth-file: {users:?}\nauth-default-access: read-only\n\
         auth-users: ['ann:$2a$10${}:admin']\nauth-tokens: ['ann:{TOKEN}']\nvisitor-request-limit-burst: 100000\n",
        "a".repeat(53)
    );
    let mut server = Command::new(installed().join("ntfy/bin/ntfy"));
    let _server = listening(
        server.args(["serve", "--config"]).arg(lab.write("ntfy.yml", &config)),
        address,
    )
    .await;
    let (node, options) = (
        start(&lab, "a", "", None).await,
        format!("--kind ntfy --url http://{address}/pages"),
    );
    let tested = test(&lab, &node, &options, None).await;
    check(&tested, 1, "status 403");
    test(&lab, &node, &options, Some(TOKEN)).await.expect(0, &[]);
    let alert =
        json!([{"labels": {"alertname": "Größe", "severity": "critical"}, "annotations": {"log": "é".repeat(4000)}}]);
    node.client()
        .await
        .post("/api/v2/alerts", "application/json", alert.to_string())
        .await;
    let mut phone = Client::connect(address).await;
    let shown = patiently("the page arrives", async || {
        Some(json_lines(phone.get("/pages/json?poll=1").await.body.as_ref())).filter(|shown| shown.len() == 3)
    })
    .await;
    assert_eq!(
        Vec::from_iter(shown.iter().map(|one| one["priority"].clone())),
        [4, 2, 5]
    );
    assert_eq!(shown[2]["title"], "🔴 CRITICAL: Größe");
    assert!(
        shown[2]["message"].as_str().unwrap().contains("é…\nTo do: "),
        "{shown:?}"
    );
}
