//! The settings of checks, their alerts and their processes.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;

use bellwether_tests::deadline::{patiently, until};
use bellwether_tests::environment::skip;
use bellwether_tests::program::{address, find_built};
use bellwether_tests::{Lab, Process};
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, date_time_ymd};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

/// Answers `/STATUS` with that status and the request as the body, `/to?LOCATION` with a redirect, and `/half` with half a body.
async fn server(lab: &Lab) -> SocketAddr {
    let listener = TcpListener::bind(lab.any_port()).await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut socket, _)) = listener.accept().await {
            tokio::spawn(async move {
                let mut request = [0; 4096];
                while let Ok(length @ 1..) = socket.read(&mut request).await {
                    let request = String::from_utf8_lossy(&request[..length]);
                    let path = request
                        .strip_prefix("GET /")
                        .and_then(|rest| rest.split(' ').next())
                        .unwrap_or("400");
                    let answer = match path.strip_prefix("to?") {
                        Some(location) => format!("302 X\r\nlocation: {location}\r\ncontent-length: 0\r\n\r\n"),
                        None if path == "loop" => "302 X\r\nlocation: loop\r\ncontent-length: 0\r\n\r\n".to_owned(),
                        None if path == "half" => "200 X\r\ncontent-length: 4\r\n\r\nha".to_owned(),
                        None => format!("{path} X\r\ncontent-length: {length}\r\n\r\n{request}"),
                    };
                    let _ = socket.write_all(format!("HTTP/1.1 {answer}").as_bytes()).await;
                }
            });
        }
    });
    address
}

/// Runs a check for each line `KEYS | STATUS | PART OF THE OUTPUT`.
async fn expect_results(lab: &Lab, table: &str) -> Process {
    let rows = Vec::from_iter(table.lines().map(|line| Vec::from_iter(line.split('|').map(str::trim))));
    let checks = rows
        .iter()
        .enumerate()
        .map(|(n, row)| format!("checks.c{n:02} = {{{}}}\n", row[0]));
    let node = lab
        .node("a")
        .config(&lab.write("a.toml", &checks.collect::<String>()))
        .start()
        .await;
    let finished = node.run("services --run-checks --format json").await;
    finished.expect(1, &["is unhealthy"]);
    for (n, row) in rows.iter().enumerate() {
        let run = &finished.json()[n];
        assert!(
            run["status"] == row[1] && run["output"].as_str().unwrap().contains(row[2]),
            "{row:?}: {run}"
        );
    }
    node
}

#[tokio::test]
async fn an_http_check_reads_the_body_looks_behind_redirects_and_keeps_its_secrets() {
    let lab = Lab::default();
    let (own, other) = (server(&lab).await, server(&lab).await);
    let file = lab.write(
        "headers",
        "\u{feff}# of the shop\r\nX-Api-Key: hush\r\nAuthorization: Basic aHVzaA==\r\n",
    );
    let (at, follow) = (format!("http = 'http://{own}"), "follow_redirects = true");
    let secret = format!("headers_file = {file:?}, expect_text = 'Basic aHVzaA=='");
    let table = format!(
        "{at}/200', {secret}                               | healthy   | answers 200
        {at}/to?/200', {secret}, {follow}                  | healthy   | after a redirect
        {at}/to?//{other}/200', {secret}, {follow}         | unhealthy | lacks the text
        {at}/200', headers_file = '/no/such'               | unhealthy | /no/such
        {at}/half', timeout_ms = 500                       | unhealthy | no result within 500 ms
        {at}/to?/503'                                      | degraded  | 503
        {at}/to?//shop.test/503', headers = ['Host: shop.test'] | degraded | 503
        {at}/to?/503', degraded_is_unhealthy = true        | unhealthy | 503
        {at}/to?/401'                                      | healthy   | 401
        {at}/to?/401', {follow}                            | unhealthy | 401
        {at}/to?//{other}/503'                             | healthy   | not followed
        {at}/loop'                                         | degraded  | more than 10 times
        {at}/loop', {follow}                               | unhealthy | more than 10 times
        {at}/401', expect_status = 401                     | healthy   | 401
        {at}/to?/200', expect_status = '2xx'               | unhealthy | not in `expect_status`
        http = 'https://{own}', tls_skip_verify = true     | unhealthy | does not speak TLS"
    );
    let node = expect_results(&lab, &table).await;
    let one = node.run("services --run-checks c00").await;
    assert!(
        one.code == Some(0) && one.stdout.contains("answers 200") && !one.stdout.contains("c01"),
        "{one:?}"
    );
    node.run("services --run-checks /bin/true")
        .await
        .expect(1, &["has no check `/bin/true`"]);
    let reloaded = node.run("reload").await;
    assert!(
        reloaded.code != Some(0) && reloaded.stderr.contains("`c03` cannot run"),
        "{reloaded:?}"
    );
}

#[tokio::test]
async fn a_certificate_is_verified_as_the_check_says() {
    let lab = Lab::default();
    let serve = async |name: &str, change: fn(&mut CertificateParams)| {
        let (key, mut made) = (
            KeyPair::generate().unwrap(),
            CertificateParams::new(["shop.test".to_owned()]).unwrap(),
        );
        change(&mut made);
        let certificate = lab.write(&format!("{name}.pem"), &made.self_signed(&key).unwrap().pem());
        let key = lab.write(&format!("{name}.key"), &key.serialize_pem());
        let file = lab.write(
            &format!("{name}.toml"),
            &format!("tls_certificate = {certificate:?}\ntls_key = {key:?}"),
        );
        let node = lab.node(name).config(&file).start().await;
        let listener = address(&node.log().text(), "http=\"https://").unwrap();
        (
            format!("http = 'https://{listener}/healthz'"),
            format!("tls_ca_file = {certificate:?}"),
            node,
        )
    };
    let (good, ca, _good) = serve("good", |_| {}).await;
    let (old, old_ca, _old) = serve("old", |made| made.not_after = date_time_ymd(2020, 1, 2)).await;
    let (root, root_ca, _root) = serve("root", |made| made.is_ca = IsCa::Ca(BasicConstraints::Unconstrained)).await;
    let table = format!(
        "{good}, {ca}, tls_server_name = 'shop.test' | healthy   | answers 200
        {good}, {ca}                                 | unhealthy | set `tls_server_name`
        {good}, {old_ca}                             | unhealthy | not from a trusted authority
        {old}, {old_ca}                              | unhealthy | expired at 2020-01-02
        {old}, tls_skip_verify = true                | healthy   | answers 200
        {root}, {root_ca}                            | unhealthy | self-signed"
    );
    expect_results(&lab, &table).await;
}

#[tokio::test]
async fn a_check_alerts_by_its_own_settings_after_a_second_run_and_no_client_changes_that() {
    let lab = Lab::default();
    let (hiccup, seldom) = (lab.write("hiccup", ""), "interval_ms = '1h', grace_ms = 100");
    let config = format!(
        "alerting.service_after_ms = '1h'
        checks.a_hiccup = {{command = ['sh', '-c', 'rm $0 && exit 2; sleep 3', {hiccup:?}], timeout_ms = '1m', {seldom}}}
        checks.db = {{command = ['false'], degraded_is_unhealthy = true, severity = 'critical', {seldom}}}
        checks.patient = {{command = ['false'], interval_ms = 500}}
        checks.redis = {{command = ['false'], {seldom}}}"
    );
    let a = lab
        .node("a")
        .config(&lab.write("a.toml", &config))
        .with_integration()
        .start()
        .await;
    let alerts = async || {
        let all: Vec<Value> = a.client().await.list("/v1/alerts?state=all").await;
        let line = |alert: &Value| {
            ["key", "severity", "state", "count"]
                .map(|field| alert[field].to_string())
                .join(" ")
        };
        Vec::from_iter(
            all.iter()
                .map(|alert| line(alert).replace('"', ""))
                .filter(|line| line.starts_with("service_")),
        )
    };
    let expected = [
        "service_health_failure:db critical open 1",
        "service_degraded:redis warning open 1",
    ];
    patiently("the alerts", async || alerts().await.len() >= 2).await;
    for call in [
        r#"health_update {"component":"db","status":"healthy"}"#,
        r#"system_lifecycle {"event":"stopped","system_name":"db","version":"1"}"#,
    ] {
        a.run(&format!("broadcast {call}")).await.expect(0, &[]);
    }
    a.run("services db --forget")
        .await
        .expect(1, &["removed from the configuration"]);
    a.run("services db").await.expect(1, &["db is unhealthy on a"]);
    patiently("the second run", async || {
        a.run("services a_hiccup").await.code == Some(0)
    })
    .await;
    assert_eq!(alerts().await, expected);
}

#[tokio::test]
async fn a_check_in_a_container_is_killed_first_and_leaves_no_process() {
    const CONTAINER: &str = "unshare --pid --mount-proc --kill-child";
    let tried = std::process::Command::new("sh")
        .args(["-c", &format!("{CONTAINER} true")])
        .output();
    if !tried.unwrap().status.success() {
        return skip("a namespace for processes needs root");
    }
    let (lab, program) = (Lab::default(), find_built("bellwether"));
    let wrapper = lab.write("contained", &format!("#!/bin/sh\nexec {CONTAINER} {program:?} \"$@\""));
    fs::set_permissions(&wrapper, PermissionsExt::from_mode(0o700)).unwrap();
    let config = "[checks.hangs]
        command = ['sh', '-c', '(setsid sleep 600 &); env -i timeout 600 sleep 600 | cat']
        timeout_ms = 1000
        interval_ms = '1h'
        [checks.score]
        command = ['sh', '-c', 'until grep -x 1000 /proc/self/oom_score_adj; do :; done']
        interval_ms = '1h'";
    let a = lab
        .node("a")
        .program(&wrapper)
        .config(&lab.write("a.toml", config))
        .start()
        .await;
    a.run("services --run-checks score").await.expect(0, &[]);
    a.run("services --run-checks hangs")
        .await
        .expect(1, &["hangs is unhealthy"]);
    until("only the node and its guard are left", || {
        let entries = fs::read_dir(format!("/proc/{}/root/proc", a.pid())).unwrap().flatten();
        entries
            .filter(|entry| entry.file_name().to_string_lossy().parse::<u32>().is_ok())
            .count()
            == 2
    })
    .await;
}
