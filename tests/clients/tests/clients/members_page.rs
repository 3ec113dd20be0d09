//! Runs the recipes of the page "Act on the members" as they are printed, with other folders and ports, and a real nginx.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;

use bellwether_tests::deadline::patiently;
use bellwether_tests::program::{Finished, find_installed, shell, spawn};
use bellwether_tests::{Lab, Process, port, wait_until_linked};
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::process::{Child, Command};

use crate::live_pages::block;

const PAGE: &str = concat!(
    include_str!("../../../../crates/manual/members.md"),
    include_str!("../../../../crates/manual/reference/members.md"),
);
const WEB: &str = "[tags]\nrole = 'web'";

/// A real nginx as the page sets it up for an upstream. It also plays the shops of web1 and web2, which fail while `NAME.down` exists.
struct Balancer {
    site: SocketAddr,
    port: u16,
    folder: PathBuf,
    nginx: String,
    _running: Group,
}

impl Balancer {
    async fn start(lab: &Lab, lb: &Process, upstream: &str) -> Self {
        let (hosts, site) = ([lab.host(1), lab.host(2)], lab.free_address());
        let port = port::free_on(&hosts);
        let folder = &lab.folder().display().to_string();
        let local = |text: String| text.replace("web", upstream).replace("/etc/nginx", folder);
        let placeholder = local(printed("127.0.0.1:1 down").replace("sudo ", ""));
        Finished::of(&mut shell(&placeholder)).await.expect(0, &[]);
        let folders = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|of| format!("{of}_temp_path {of};"));
        let shops = [1, 2].map(|nth| {
            let failing = format!("if (-f {folder}/web{nth}.down) {{ return 500; }}");
            format!(
                "server {{ listen {}:{port}; {failing} return 200 web{nth}; }}",
                hosts[nth - 1]
            )
        });
        // As root, its workers would run as `nobody`, who may not look into the folder.
        let config = format!(
            "daemon off; user root; pid nginx.pid; events {{}} http {{ access_log off; {} {} {}\n\
             server {{ listen {site}; location / {{ proxy_pass http://{upstream}; }} }} }}",
            folders.concat(),
            shops.concat(),
            local(block("members.md", "nginx")),
        );
        let nginx = format!(
            "{} -p . -e nginx.log -c {}",
            find_installed("nginx").expect("it is installed").display(),
            lab.write("nginx.conf", &config).display()
        );
        Self {
            site,
            port,
            folder: lab.folder().to_owned(),
            _running: Group::start(lab, lb, &nginx),
            nginx,
        }
    }

    /// A script of the page, for this nginx.
    fn script(&self, text: &str) -> String {
        let script = printed(text).replace("8080", &self.port.to_string());
        let script = script.replace("/etc/nginx", &self.folder.display().to_string());
        script.replace("nginx -s", &format!("{} -s", self.nginx))
    }

    /// Prints the host that has answered, or `none`.
    fn request(&self) -> String {
        format!("curl -sf --noproxy '*' http://{} || printf none; echo", self.site)
    }

    async fn serves(&self, expected: &[&str]) {
        let curl = format!("for _ in 1 2 3 4; do {}; done", self.request());
        patiently(&format!("nginx uses {expected:?}"), async || {
            let answers = Finished::of(&mut shell(&curl)).await.stdout;
            BTreeSet::from_iter(answers.lines()).iter().eq(expected)
        })
        .await;
    }

    fn read(&self, file: &str) -> String {
        std::fs::read_to_string(self.folder.join(file)).unwrap_or_default()
    }
}

#[tokio::test]
async fn nginx_follows_a_crash_a_return_and_a_stop_and_keeps_its_last_host() {
    let lab = Lab::default();
    let [lb, mut web1, mut web2] = fleet(&lab).await;
    let balancer = Balancer::start(&lab, &lb, "web").await;
    lab.write("recipe.sh", &balancer.script("web.new"));
    lab.write("upstreams.sh", "tee list | sh recipe.sh && cp list handled");
    let _watch = Group::start(&lab, &lb, &unit("sh upstreams.sh"));
    balancer.serves(&["web1", "web2"]).await;
    web1.kill().await;
    balancer.serves(&["web2"]).await;
    let web1 = web(&lab, 1, &lb).await;
    balancer.serves(&["web1", "web2"]).await;
    web2.terminate().await;
    balancer.serves(&["web1"]).await;
    lab.write("web1.toml", "[tags]\nrole = 'db'");
    web1.run("reload").await.expect(0, &[]);
    patiently("a run without web1", async || {
        let handled = balancer.read("handled");
        handled.contains("web2") && !handled.contains("web1")
    })
    .await;
    balancer.serves(&["web1"]).await;
    assert_eq!(balancer.read("web.servers").lines().count(), 1);
}

#[tokio::test]
async fn nginx_follows_the_checks_and_loses_no_request_to_a_deploy_or_a_restart_of_all_nodes() {
    let lab = Lab::default();
    let mut lb = lab.node("lb").start().await;
    let balancer = Balancer::start(&lab, &lb, "shop").await;
    let start_web = async |number: u8, seed: &Process| {
        let url = format!("http://{}:{}/", lab.host(number), balancer.port);
        let config = format!("{WEB}\n[checks.shop]\nhttp = '{url}'\ninterval_ms = 500");
        web_with(&lab, number, seed, &config).await
    };
    let (mut web1, mut web2) = tokio::join!(start_web(1, &lb), start_web(2, &lb));
    lab.write("backends.sh", &balancer.script("shop.new"));
    let _watch = Group::start(&lab, &lb, &unit("sh backends.sh"));
    balancer.serves(&["web1", "web2"]).await;
    let failing = lab.write("web2.down", "");
    balancer.serves(&["web1"]).await;
    let listed = Finished::of(&mut at(&lab, &lb, &printed("services shop --backends\n"))).await;
    assert!(listed.code == Some(0) && listed.stdout.contains("out"), "{listed:?}");
    std::fs::remove_file(failing).unwrap();
    balancer.serves(&["web1", "web2"]).await;

    let load = format!("while sleep 0.02; do {}; done >answers", balancer.request());
    let load = Group::start(&lab, &lb, &load);
    let urls = format!("web1={} web2={}", web1.url(), web2.url());
    program(
        &lab,
        "ssh",
        &format!("{urls}; export HOST=$1; eval BELLWETHER_NODE=\\$$1; shift; exec \"$@\""),
    )
    .await;
    program(
        &lab,
        "systemctl",
        "touch $HOST.down; echo $HOST >>deployed; sleep 1; rm $HOST.down",
    )
    .await;
    let deploy = format!("PATH=.:$PATH\n{}", balancer.script("systemctl restart"));
    Finished::of(&mut at(&lab, &lb, &deploy)).await.expect(0, &[]);
    assert_eq!(balancer.read("deployed"), "web1\nweb2\n");

    let servers = balancer.read("shop.servers");
    tokio::join!(lb.terminate(), web1.terminate(), web2.terminate());
    let lb = lab.node("lb").listen(lb.mesh()).http(lb.http()).start().await;
    let (_web1, mut web2) = tokio::join!(start_web(1, &lb), start_web(2, &lb));
    let read = printed("/v1/backends");
    patiently("the list is trusted again", async || {
        let list = Finished::of(&mut at(&lab, &lb, &read)).await.stdout;
        list.contains(r#""cut_off":false"#) && list.matches(r#""state":"in""#).count() == 2
    })
    .await;
    assert_eq!(balancer.read("shop.servers"), servers);
    drop(load);
    let answers = balancer.read("answers");
    assert!(answers.contains("web2") && !answers.contains("none"), "{answers}");

    web2.kill().await;
    balancer.serves(&["web1"]).await;
}

#[tokio::test]
async fn a_script_runs_when_a_host_joins_or_fails() {
    let lab = Lab::default();
    let [lb, mut web1, _web2] = fleet(&lab).await;
    program(&lab, "on-change", "echo \"$@\" >>calls").await;
    // The first list shows that the watch has begun.
    let recipe = printed("./on-change").replace("| while", "| tee lines | while");
    let _loop = Group::start(&lab, &lb, &recipe);
    let read = |file: &str| std::fs::read_to_string(lab.folder().join(file)).unwrap_or_default();
    patiently("the first list", async || read("lines").contains("listed web2")).await;
    let _web3 = web(&lab, 3, &lb).await;
    patiently("a call for the join", async || read("calls") == "joined web3\n").await;
    web1.kill().await;
    patiently("a call for the crash", async || {
        read("calls").ends_with("\ndown web1\n")
    })
    .await;
}

#[tokio::test]
async fn the_command_of_a_bucket_gets_all_its_values_and_is_repeated_after_a_failure() {
    let lab = Lab::default();
    let node = lab.node("a").start().await;
    node.run("kv create settings").await.expect(0, &[]);
    let apply = "test -e failed || { touch failed; exit 1; }; jq -c 'map({(.key): .message.payload}) | add' >applied";
    program(&lab, "apply", apply).await;
    let _watch = Group::start(&lab, &node, "bellwether kv watch settings --command ./apply");
    for (change, expected) in [
        ("list", "null"),
        ("set settings ui.theme dark", r#"{"ui.theme":"dark"}"#),
        ("set settings ui.size big", r#"{"ui.theme":"dark","ui.size":"big"}"#),
        ("unset settings ui.theme", r#"{"ui.size":"big"}"#),
    ] {
        node.run(&format!("kv {change}")).await.expect(0, &[]);
        patiently(&format!("a run with {expected}"), async || {
            std::fs::read_to_string(lab.folder().join("applied")).is_ok_and(|applied| applied.trim() == expected)
        })
        .await;
    }
}

#[tokio::test]
async fn all_web_hosts_tell_their_version() {
    let lab = Lab::default();
    let [_lb, web1, web2] = fleet(&lab).await;
    program(&lab, "shop", "echo shop 2.4.1").await;
    let request = printed("web:version");
    let _replies = [&web1, &web2].map(|node| Group::start(&lab, node, &unit("web:version")));
    patiently("both hosts answer", async || {
        let asked = Finished::of(&mut at(&lab, &web1, &request)).await;
        let lines = BTreeSet::from_iter(asked.stdout.lines());
        asked.code == Some(0) && lines == ["web1: shop 2.4.1", "web2: shop 2.4.1"].into()
    })
    .await;
}

#[tokio::test]
async fn a_program_is_listed_with_its_port_while_it_runs() {
    let lab = Lab::default();
    let [lb, web1, _web2] = fleet(&lab).await;
    program(&lab, "shop", "sleep 1000").await;
    let host = Finished::of(&mut shell("hostname")).await;
    let lists = async |expected: &str| {
        patiently(&format!("the list is `{expected}`"), async || {
            let listed = Finished::of(&mut at(&lab, &lb, &printed("/v1/presence"))).await;
            listed.code == Some(0) && listed.stdout == expected
        })
        .await;
    };
    let service = Group::start(&lab, &web1, &printed("exec ./shop"));
    lists(&format!("{}:8080\n", host.last_line())).await;
    drop(service);
    lists("").await;

    let watch = printed("/v1/watch/members").replace("-sSfN", "-sSfN --max-time 3");
    let watched = Finished::of(&mut at(&lab, &lb, &watch)).await;
    assert!(
        watched.stdout.contains(r#"{"node":"web2","state":"alive""#),
        "{watched:?}"
    );
}

/// The shell block of the page that has this text, for the host on which it runs.
fn printed(text: &str) -> String {
    let mut blocks = PAGE.split("```").filter_map(|block| block.strip_prefix("sh\n"));
    let block = blocks.find(|code| code.contains(text)).expect(text);
    block.replace("ssh db1 ", "")
}

/// The command of the page's unit that has this text.
fn unit(text: &str) -> String {
    let mut commands = PAGE.lines().filter_map(|line| line.strip_prefix("ExecStart=/usr/bin/"));
    commands.find(|command| command.contains(text)).expect(text).to_owned()
}

async fn fleet(lab: &Lab) -> [Process; 3] {
    let lb = lab.node("lb").start().await;
    let (web1, web2) = tokio::join!(web(lab, 1, &lb), web(lab, 2, &lb));
    let nodes = [lb, web1, web2];
    wait_until_linked(&nodes).await;
    nodes
}

async fn web(lab: &Lab, number: u8, seed: &Process) -> Process {
    web_with(lab, number, seed, WEB).await
}

async fn web_with(lab: &Lab, number: u8, seed: &Process, config: &str) -> Process {
    let name = format!("web{number}");
    let node = lab.node(&name).config(&lab.write(&format!("{name}.toml"), config));
    let node = node.listen(SocketAddr::new(lab.host(number), 0));
    node.seed(seed.mesh()).start().await
}

async fn program(lab: &Lab, name: &str, code: &str) {
    let file = lab.write(name, &format!("#!/bin/sh\n{code}\n"));
    Finished::of(Command::new("chmod").arg("+x").arg(file))
        .await
        .expect(0, &[]);
}

/// A script as it is run on the host of a node.
fn at(lab: &Lab, node: &Process, script: &str) -> Command {
    let mut command = shell(&script.replace("http://127.0.0.1:7480", &node.url()));
    command.current_dir(lab.folder());
    command.env("BELLWETHER_NODE", node.url()).env("no_proxy", "*");
    command
}

/// A script that ends with all its processes when this is dropped, as a service does.
struct Group(Child);

impl Group {
    fn start(lab: &Lab, node: &Process, script: &str) -> Self {
        Self(spawn(at(lab, node, script).process_group(0)))
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        if let Some(group) = self.0.id().and_then(|id| Pid::from_raw(id.try_into().ok()?)) {
            let _ = kill_process_group(group, Signal::KILL);
        }
    }
}
