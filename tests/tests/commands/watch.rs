//! Follows the page "Watch a fleet". Each host is a folder with a loopback address, and the first line of a block says where it
//! is typed. The test stands in for apt, systemd and cron; `scripts/check-deploy` checks the package and its units.

use std::net::Ipv4Addr;
use std::time::Duration;

use bellwether_tests::deadline::patiently;
use bellwether_tests::program::{Finished, shell};
use bellwether_tests::{Lab, Process, WebhookReceiver, port};

use super::markdown::{Example, Page};
use super::pages::root;
use super::reader::quotation;

const HOSTS: [&str; 3] = ["web1", "web2", "web3"];
/// The programs that need root or another host. Each accepts only the form that the page uses.
const STAND_INS: &str = r#"
sudo() { "$@"; }
ssh() { (cd "../$1" && shift && "$@"); }
apt() { mkdir -p etc/bellwether && (umask 077 && bellwether secret new >etc/bellwether/secret); }
install() { [ "$3 $4" = '-g bellwether' ] && command install "$1" "$2" "$5" "$6"; }
systemctl() { [ "$*" = 'enable --now bellwether-journal' ] && bellwether pub logging journal:host '{"MESSAGE":"Started"}'; }
"#;

#[tokio::test]
async fn the_page_for_operators_leads_to_a_watched_fleet() {
    let mut fleet = Fleet::new();
    let (shop, phone, heartbeat) = tokio::join!(
        WebhookReceiver::start(),
        WebhookReceiver::start(),
        WebhookReceiver::start()
    );
    let text = std::fs::read_to_string(root().join("crates/manual/watch.md"))
        .unwrap()
        .replace("127.0.0.1:80\"", shop.url("\"").trim_start_matches("http://"))
        .replace("http://127.0.0.1:8080", &shop.url(""))
        .replace("https://ntfy.sh", &phone.url(""))
        .replace("https://hc-ping.com", &heartbeat.url(""))
        .replace("/usr/local/bin/backup", "true");
    let mut link = String::new();
    for block in Page::parse(&text).blocks {
        let hosts: &[&str] = match (block.language.as_str(), block.code.lines().next().unwrap()) {
            ("toml", _) => {
                fleet.configure(&block.code);
                continue;
            }
            ("text", crontab) => {
                fleet
                    .run("web3", crontab.splitn(6, ' ').last().unwrap())
                    .await
                    .expect(0, &[]);
                fleet.until("web1", "bellwether services backup", " healthy").await;
                continue;
            }
            (_, "# On each host:") => &HOSTS,
            (_, "# On web1:" | "# On your computer:") => &["web1"],
            (_, "# On web2:") => &["web2"],
            (_, other) => panic!("where is this typed? {other}"),
        };
        for host in hosts {
            for example in block.examples() {
                if example.command.ends_with("--link") {
                    let printed = fleet.run(host, &example.command).await;
                    printed.expect(0, &[]);
                    assert!(printed.stderr.contains("\nhttps://web2.test:"), "{}", printed.stderr);
                    link = printed.stdout;
                    fleet.visit(&link).await.expect(0, &[]);
                } else {
                    fleet.enter(host, &example).await;
                }
            }
        }
    }
    fleet.visit(&link).await.expect(1, &["blocked"]);
    patiently("the phone gets a page with a link to web2", async || {
        let mut pages = phone.received().into_iter();
        pages.any(|page| page.body.to_string().contains("/dashboard#story?host=web2"))
    })
    .await;
    for (service, hosts) in [
        ("shop", " 3 healthy"),
        ("nginx", " 3 healthy"),
        ("backup", " 2 healthy"),
    ] {
        fleet
            .until("web3", &format!("bellwether services | grep {service}"), hosts)
            .await;
    }
    patiently("a heartbeat", async || !heartbeat.received().is_empty()).await;
}

struct Fleet {
    nodes: Vec<Process>,
    lab: Lab,
    mesh_port: u16,
    team_port: u16,
}

impl Fleet {
    fn new() -> Self {
        let lab = Lab::default();
        for host in HOSTS {
            std::fs::create_dir(lab.folder().join(host)).unwrap();
        }
        let ips = [1, 2, 3].map(|number| lab.host(number));
        Self {
            nodes: Vec::new(),
            lab,
            mesh_port: port::free_on(&ips),
            team_port: port::free_on(&ips),
        }
    }

    /// Gives each host the file, and the first two hosts their own `team_url`.
    fn configure(&self, file: &str) {
        let mesh = |number| format!("{}:{}", self.lab.host(number), self.mesh_port);
        for (number, host) in (1..).zip(HOSTS) {
            let folder = self.lab.folder().join(host).display().to_string();
            let team = match host {
                // No page links to an address on loopback. With a name, the node listens on all addresses.
                "web2" => format!("web2.test:{}", port::free_on(&[Ipv4Addr::UNSPECIFIED.into()])),
                _ => format!("{}:{}", self.lab.host(number), self.team_port),
            };
            let file = file
                .replace("team_url =", if host == "web3" { "# team_url =" } else { "team_url =" })
                .replace("10.0.0.1:7400", &mesh(1))
                .replace("10.0.0.2:7400", &mesh(2))
                .replace("10.0.0.1:7443", &team)
                .replace("/etc/", &format!("{folder}/etc/"))
                .replace("/var/lib/bellwether", &folder);
            self.lab.write(
                &format!("{host}/node.toml"),
                &format!("listen = '{}'\n{file}", mesh(number)),
            );
        }
    }

    /// Types a command. A command with a quotation is repeated until it prints that.
    async fn enter(&mut self, host: &str, example: &Example) {
        if example.command == "sudo systemctl restart bellwether" {
            let node = self.lab.node(host).without_secret().without_listen().with_integration();
            let file = self.lab.folder().join(host).join("node.toml");
            self.nodes.push(node.config(&file).start().await);
        } else if quotation(example).is_empty() {
            self.run(host, &example.command).await.expect(0, &[]);
        } else {
            self.until(host, &example.command, quotation(example)).await;
        }
    }

    async fn until(&self, host: &str, command: &str, expected: &str) -> String {
        patiently(command, async || {
            // Each attempt starts a process.
            tokio::time::sleep(Duration::from_millis(200)).await;
            Some(self.run(host, command).await.stdout).filter(|printed| printed.contains(expected))
        })
        .await
    }

    /// Asks for the alerts as the holder of a sign-in link.
    async fn visit(&self, link: &str) -> Finished {
        let (url, token) = link
            .trim()
            .split_once("/dashboard#token=")
            .expect("a link that signs in");
        self.lab.write("web1/token", token);
        self.run(
            "web1",
            &format!("bellwether alerts --node {url} --ca team.pem --token-file token"),
        )
        .await
    }

    async fn run(&self, host: &str, command: &str) -> Finished {
        let folder = self.lab.folder().join(host);
        let mut shell = shell(&format!("{STAND_INS}{}", command.replace(" /etc/", " etc/")));
        shell.current_dir(&folder).env("HOME", &folder).env("USER", "ops");
        shell.env("BELLWETHER_CONFIG", folder.join("node.toml"));
        let node = self.nodes.iter().find(|node| node.name() == host);
        shell.envs(node.map(|node| ("BELLWETHER_NODE", node.url())));
        let finished = Finished::of(&mut shell).await;
        println!("{host}$ {command}\n{}{}", finished.stdout, finished.stderr);
        finished
    }
}
