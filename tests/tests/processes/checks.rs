//! The settings of checks, their alerts and their processes.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use bellwether_message::Timestamp;
use bellwether_tests::deadline::{patiently, soon, until};
use bellwether_tests::environment::skip;
use bellwether_tests::program::{Finished, address, find_built, shell, spawn};
use bellwether_tests::{Lab, Process};
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, date_time_ymd};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream, UnixDatagram};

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

/// A server with TLS, whose certificates last for 90 days.
pub(crate) struct Site {
    /// The check `shop` of this site, as a line of a configuration.
    pub(crate) check: String,
    key: KeyPair,
    _server: Process,
}

impl Site {
    pub(crate) async fn start(lab: &Lab, days_left: u64) -> Self {
        let key = KeyPair::generate().unwrap();
        let (pem, key_file) = (
            Self::issue(lab, &key, days_left),
            lab.write("site.key", &key.serialize_pem()),
        );
        let file = lab.write(
            "site.toml",
            &format!("tls_certificate = {pem:?}\ntls_key = {key_file:?}"),
        );
        let server = lab.node("site").config(&file).start().await;
        let listener = address(&server.log().text(), "http=\"https://").unwrap();
        let tls = format!("tls_ca_file = {pem:?}, tls_server_name = 'shop.test'");
        let check = format!("checks.shop = {{http = 'https://{listener}/healthz', interval_ms = 1000, {tls}}}");
        Self {
            check,
            key,
            _server: server,
        }
    }

    pub(crate) fn renew(&self, lab: &Lab, days_left: u64) {
        Self::issue(lab, &self.key, days_left);
    }

    fn issue(lab: &Lab, key: &KeyPair, days_left: u64) -> PathBuf {
        let mut made = CertificateParams::new(["shop.test".to_owned()]).unwrap();
        let now = date_time_ymd(1970, 1, 1) + Timestamp::now().since(Timestamp::from_millis(0));
        made.not_after = now + Duration::from_hours(24 * days_left);
        made.not_before = made.not_after - Duration::from_hours(24 * 90);
        lab.write("site.pem", &made.self_signed(key).unwrap().pem())
    }
}

/// Returns a `PATH` whose `systemctl show` prints the file of the lab that is named after the unit.
pub(crate) fn mock_systemctl(lab: &Lab) -> PathBuf {
    let script = "#!/bin/sh\nif [ -z \"$4\" ]; then echo SystemState=running; else /bin/cat \"$PATH/$4\"; fi";
    fs::set_permissions(lab.write("systemctl", script), PermissionsExt::from_mode(0o700)).unwrap();
    lab.folder().to_owned()
}

/// Waits until the alert with this key is open with this severity, or with `None`, until it is not open.
async fn until_alert(node: &Process, key: &str, severity: Option<&str>) {
    patiently(&format!("{key} is {severity:?}"), async || {
        let all: Vec<Value> = node.client().await.list("/v1/alerts").await;
        let open = all.iter().find(|alert| alert["key"] == key && alert["state"] == "open");
        open.and_then(|alert| alert["severity"].as_str()) == severity
    })
    .await;
}

async fn may_mount() -> bool {
    Finished::of(&mut shell("unshare --mount true")).await.code == Some(0)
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
        {at}/200', headers = ['X-Name: Müller']            | healthy   | answers 200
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
async fn exit_code_1_is_unhealthy_unless_a_plugin_warns_or_the_check_decides() {
    let table = "command = ['false']                                                     | unhealthy | exit code 1
        command = ['false'], degraded_is_unhealthy = false                        | degraded  | exit code 1
        command = ['sh', '-c', 'echo WARNING; exit 1']                            | degraded  | WARNING
        command = ['sh', '-c', 'echo WARNING >&2; exit 1']                        | unhealthy | WARNING
        command = ['sh', '-c', 'echo WARNING; exit 2']                            | unhealthy | WARNING
        command = ['sh', '-c', 'echo WARN; exit 1'], degraded_is_unhealthy = true | unhealthy | WARN";
    expect_results(&Lab::default(), table).await;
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
        checks.redis = {{command = ['false'], degraded_is_unhealthy = false, {seldom}}}"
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
    until("only the first process, the node and its guard are left", || {
        let entries = fs::read_dir(format!("/proc/{}/root/proc", a.pid())).unwrap().flatten();
        entries
            .filter(|entry| entry.file_name().to_string_lossy().parse::<u32>().is_ok())
            .count()
            == 3
    })
    .await;
}

#[tokio::test]
async fn the_alert_about_a_certificate_follows_its_end_and_goes_with_its_check() {
    const KEY: &str = "site_certificate_expiring:a:shop";
    let lab = Lab::default();
    let site = Site::start(&lab, 1).await;
    let a = lab
        .node("a")
        .config(&lab.write("a.toml", &site.check))
        .with_integration()
        .start()
        .await;
    until_alert(&a, KEY, Some("error")).await;
    a.run("services shop").await.expect(0, &[]);
    site.renew(&lab, 10);
    until_alert(&a, KEY, Some("warning")).await;
    lab.write("a.toml", "");
    a.run("reload").await.expect(0, &[]);
    until_alert(&a, KEY, None).await;
}

#[tokio::test]
async fn the_alerts_of_hosts_that_check_one_certificate_page_as_one_whatever_their_checks_are_called() {
    let lab = Lab::default();
    let site = Site::start(&lab, 1).await;
    let a = lab.node("a").config(&lab.write("a.toml", &site.check));
    let a = a.with_integration().start().await;
    let renamed = site.check.replace("checks.shop", "checks.store");
    let b = lab.node("b").config(&lab.write("b.toml", &renamed));
    let _b = b.with_integration().seed(a.mesh()).start().await;
    patiently("one alert pages for the other", async || {
        let all: Vec<Value> = a.client().await.list("/v1/alerts").await;
        let of_b = all
            .iter()
            .find(|alert| alert["key"] == "site_certificate_expiring:b:store");
        of_b.is_some_and(|alert| alert["context"]["paged_as"] == "site_certificate_expiring:a:shop")
    })
    .await;
}

#[tokio::test]
async fn a_unit_that_has_failed_pages_until_it_is_active() {
    let lab = Lab::default();
    lab.write(
        "nginx.service",
        "Result=signal\nLoadState=loaded\nActiveState=failed\nSubState=failed",
    );
    let config = lab.write(
        "a.toml",
        "checks.web = {unit = 'nginx', interval_ms = 300, grace_ms = 300}",
    );
    let a = lab
        .node("a")
        .config(&config)
        .variable("PATH", mock_systemctl(&lab))
        .with_integration()
        .start()
        .await;
    until_alert(&a, "service_health_failure:web", Some("error")).await;
    let listed = a.run("services web").await.stdout;
    assert!(
        listed.contains("has failed (signal); see `journalctl -u nginx.service`"),
        "{listed}"
    );
    lab.write(
        "nginx.service",
        "Result=success\nLoadState=loaded\nActiveState=active\nSubState=running",
    );
    until_alert(&a, "service_health_failure:web", None).await;
}

#[tokio::test]
async fn a_declared_job_pages_if_it_never_runs_or_fails_and_runs_without_a_node() {
    const KEY: &str = "service_health_failure:backup";
    let lab = Lab::default();
    let config = "alerting.service_after_ms = '1h'
        checks.backup = {every_ms = '1h', grace_ms = '10m'}
        checks.forgotten = {every_ms = 500, grace_ms = 500, severity = 'critical'}";
    let mut a = lab
        .node("a")
        .config(&lab.write("a.toml", config))
        .with_integration()
        .start()
        .await;
    until_alert(&a, "service_health_failure:forgotten", Some("critical")).await;
    until_alert(&a, KEY, None).await;
    for (command, code) in [("-- false", 1), ("/no/such --node", 127)] {
        a.run(&format!("run backup {command}")).await.expect(code, &[]);
        until_alert(&a, KEY, Some("error")).await;
        let good = a.run("run backup -- true").await;
        assert_eq!(
            (good.code, &*good.stdout, &*good.stderr),
            (Some(0), "", ""),
            "cron mails all output"
        );
        until_alert(&a, KEY, None).await;
    }
    a.terminate().await;
    let alone = a.run("run backup -- echo saved").await;
    alone.expect(0, &["the result of backup is not reported"]);
    assert_eq!(alone.stdout, "saved\n");
}

#[tokio::test]
async fn a_failed_job_logs_its_last_errors_and_its_alert_has_only_the_exit_code() {
    let lab = Lab::default();
    let config = lab.write("a.toml", "checks.backup = {every_ms = '1h'}");
    let a = lab.node("a").config(&config).with_integration().start().await;
    let run = async |script: &str| Finished::of(a.command("run backup -- sh -c").arg(script)).await;
    run("echo harmless >&2").await.expect(0, &["harmless"]);
    let failed = run("echo rows; seq 50000 >&2; printf 'no\\tspace' >&2; exit 3").await;
    let written = String::from_iter((1..=50_000).map(|number| format!("{number}\n"))) + "no\tspace";
    assert!(failed.code == Some(3) && failed.stdout == "rows\n" && failed.stderr == written);
    until_alert(&a, "service_health_failure:backup", Some("error")).await;
    let alerts = a.run("alerts --format json").await.stdout;
    assert!(alerts.contains("exit code 3") && !alerts.contains("space"), "{alerts}");
    run("kill -9 $$").await.expect(137, &[]);
    let services = a.run("services backup --format json").await.stdout;
    assert!(services.contains("exit_code") && services.contains("137"), "{services}");
    let logs = a.run("logs -u backup --format json").await.stdout;
    let [first, second] = Vec::from_iter(logs.lines())[..] else {
        panic!("{logs}")
    };
    assert!(
        first.contains(r"50000\nno\tspace") && !first.contains("49900"),
        "{first}"
    );
    assert!(second.contains("ended by signal 9"), "{second}");
}

#[tokio::test]
async fn a_job_keeps_its_terminal_and_the_order_of_both_outputs_in_one_file() {
    let lab = Lab::default();
    let a = lab.node("a").with_integration().start().await;
    let run = async |job: &str, redirections: &str| {
        let line = format!(
            "bellwether --node {} run backup -- sh -c '{job}' {redirections}",
            a.url()
        );
        Finished::of(shell(&line).current_dir(lab.folder())).await
    };
    let job = "for n in $(seq 200); do echo $n; echo no$n >&2; done; exit 3";
    run(job, ">>both 2>&1").await.expect(3, &[]);
    let in_order = String::from_iter((1..=200).map(|number| format!("{number}\nno{number}\n")));
    assert_eq!(fs::read_to_string(lab.folder().join("both")).unwrap(), in_order);
    run(job, ">output 2>errors").await.expect(3, &[]);
    let logs = a.run("logs -u backup --format json").await.stdout;
    let [shared, apart] = Vec::from_iter(logs.lines())[..] else {
        panic!("{logs}")
    };
    assert!(shared.contains("not quoted") && apart.contains("no200"), "{logs}");
    // Each opening of this file makes a new terminal.
    run("test -t 2", "2>/dev/ptmx").await.expect(0, &[]);
}

#[tokio::test]
async fn run_ends_with_its_job_and_a_child_of_the_job_goes_on_writing() {
    let lab = Lab::default();
    let a = lab.node("a").with_integration().start().await;
    let script = "exec 3<&0; (read line <&3; echo $line >&2; echo alive) & echo started >&2";
    let mut run = spawn(a.command("run backup -- sh -c").arg(script).stdin(Stdio::piped()));
    let mut stdin = run.stdin.take().unwrap();
    assert!(soon("run ends", run.wait()).await.unwrap().success());
    stdin.write_all(b"later\n").await.unwrap();
    let output = Finished::from_child(run).await;
    assert_eq!((&*output.stdout, &*output.stderr), ("alive\n", "started\nlater\n"));
}

#[tokio::test]
async fn a_check_passes_over_an_address_that_does_not_answer() {
    if !may_mount().await {
        return skip("names of the test's own need root");
    }
    let (lab, program) = (Lab::default(), find_built("bellwether"));
    // The resolver sorts the addresses, so each is once the silent address.
    let (ips, mut config, mut sockets) = ([lab.host(2), lab.host(3)], String::new(), Vec::new());
    for [silent, living] in [ips, [ips[1], ips[0]]] {
        let (port, socket) = (bellwether_tests::port::free_on(&ips), TcpSocket::new_v4().unwrap());
        socket.bind((silent, port).into()).unwrap();
        // Linux drops the packets for a listener whose queue is full.
        let full = (
            socket.listen(0).unwrap(),
            TcpStream::connect((silent, port)).await.unwrap(),
        );
        sockets.push((full, TcpListener::bind((living, port)).await.unwrap()));
        config += &format!("checks.at{port}.tcp = 'shop.test:{port}'\n");
    }
    let hosts = lab.write("hosts", &ips.map(|ip| format!("{ip} shop.test\n")).concat());
    let inner = format!("mount --bind {hosts:?} /etc/hosts; exec \"$0\" \"$@\"");
    let wrapper = lab.write(
        "named",
        &format!("#!/bin/sh\nRESOLV_MULTI=on exec unshare --mount sh -ec '{inner}' {program:?} \"$@\""),
    );
    fs::set_permissions(&wrapper, PermissionsExt::from_mode(0o700)).unwrap();
    let a = lab
        .node("a")
        .program(&wrapper)
        .config(&lab.write("a.toml", &config))
        .start()
        .await;
    a.run("services --run-checks").await.expect(0, &[]);
}

#[tokio::test]
async fn config_check_without_arguments_checks_the_file_of_the_service() {
    if !may_mount().await {
        return skip("a folder /etc of the test's own needs root");
    }
    // Without its capabilities, root may not read a file with the mode 0.
    const AS_USER: &str = "setpriv --bounding-set=-all --inh-caps=-all bellwether config check";
    let (lab, right, wrong) = (
        Lab::default(),
        "secret_file = '/etc/bellwether/secret'",
        "checks.db.tpc = 'db:1'",
    );
    for (text, command, code, words) in [
        (
            right,
            "bellwether config check",
            0,
            "checking /etc/bellwether/bellwether.toml",
        ),
        (wrong, "bellwether config check", 2, "bellwether.toml:1: unknown key"),
        (wrong, "bellwether config check --name a", 0, ""),
        (
            right,
            &*format!("chmod 0 secret; {AS_USER}"),
            0,
            "the secret and the other files",
        ),
        (
            wrong,
            &*format!("chmod 0 secret; {AS_USER}"),
            2,
            "bellwether.toml:1: unknown key",
        ),
        (
            wrong,
            &*format!("chmod 0 *; {AS_USER}"),
            0,
            "bellwether.toml is not checked",
        ),
    ] {
        let file = lab.write("bellwether.toml", text);
        let line = format!(
            "unshare --mount sh -ec 'mount -n -t tmpfs none /etc; mkdir /etc/bellwether; cd /etc/bellwether
            cp {file:?} .; umask 077; bellwether secret new >secret; {command}'"
        );
        Finished::of(&mut shell(&line)).await.expect(code, &[words]);
    }
}

#[tokio::test]
async fn the_shipper_of_the_journal_tells_systemd_while_it_is_refused() {
    let lab = Lab::default();
    let a = lab
        .node("a")
        .config(&lab.write("a.toml", "access.anonymous = ['look']"))
        .start()
        .await;
    // It ends when the shipper has closed the pipe.
    let journalctl = lab.write(
        "journalctl",
        "#!/bin/sh\nwhile echo '{\"MESSAGE\":\"hello\"}'; do /bin/sleep 1; done",
    );
    fs::set_permissions(journalctl, PermissionsExt::from_mode(0o700)).unwrap();
    let socket = lab.folder().join("notify");
    let systemd = UnixDatagram::bind(&socket).unwrap();
    let variables = [
        ("PATH", lab.folder()),
        ("STATE_DIRECTORY", lab.folder()),
        ("NOTIFY_SOCKET", &*socket),
    ];
    let _shipper = spawn(a.command("pub --journal").envs(variables));
    let until_status = async |status: &str| {
        let mut text = [0; 1024];
        loop {
            let length = systemd.recv(&mut text).await.unwrap();
            if String::from_utf8_lossy(&text[..length]).contains(status) {
                break;
            }
        }
    };
    soon("the shipper has connected", until_status("STATUS=shipping")).await;
    soon("it is refused", until_status("STATUS=not shipping: ")).await;
    lab.write("a.toml", "");
    a.send_sighup();
    soon("it ships", until_status("STATUS=shipping")).await;
}
