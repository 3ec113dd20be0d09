//! Tests of the dashboard in a browser, and others whose programs order restarts of the nodes. Screenshots are saved in
//! `target/screenshots`.

use std::collections::BTreeMap;
use std::path::Path;

use bellwether_tests::deadline::eventually;
use bellwether_tests::program::{Finished, bellwether};
use bellwether_tests::{Lab, Process, WebhookReceiver};

use crate::program::node_js_with_orders;

/// The configuration with which the order `restart` starts a node.
const CONFIG: &str = "bellwether.toml";

/// The nodes of a test. The browser program can order them to be suspended, killed and restarted.
struct NodeController {
    lab: Lab,
    running: BTreeMap<String, Process>,
    killed: BTreeMap<String, Process>,
}

impl NodeController {
    fn new(lab: Lab, nodes: impl IntoIterator<Item = Process>) -> Self {
        let running = nodes.into_iter().map(|node| (node.name().to_owned(), node)).collect();
        let killed = BTreeMap::new();
        Self { lab, running, killed }
    }

    /// Runs a program of `programs/` until it exits. Its arguments are the URLs of all nodes, followed by `more`.
    async fn run_program(mut self, program: &str, more: &[&str]) {
        let urls = self.running.values().map(Process::url);
        let arguments: Vec<String> = urls.chain(more.iter().map(|&word| word.to_owned())).collect();
        node_js_with_orders(program, &arguments, async |verb, node| self.execute(verb, node).await).await;
    }

    async fn execute(&mut self, verb: &str, name: &str) {
        match verb {
            "kill" => {
                let mut node = self.running.remove(name).expect("the node is running");
                node.kill().await;
                self.killed.insert(name.to_owned(), node);
            }
            "start" => {
                let killed = self.killed.remove(name).expect("the node was killed");
                let seed = self.running.values().next().expect("another node is running");
                let node = self.lab.restart(&killed, seed).await;
                self.running.insert(name.to_owned(), node);
            }
            "suspend" => self.running[name].pause(),
            "resume" => self.running[name].resume(),
            "copied" => {
                // The last messages of the story are its alert, a log line, and a report of health.
                for (instance, text, times) in [
                    ("alerts", "disk_errors", 1),
                    ("logging", "I/O error", 1),
                    ("health", r#""db""#, 4),
                ] {
                    let holders = || self.running.keys().filter(|holder| *holder != name);
                    let has_it = |holder: &String| {
                        let folder = self.lab.folder().join(format!("{holder}/history/{instance}/{name}"));
                        let files = folder.read_dir().into_iter().flatten();
                        let bytes = Vec::from_iter(
                            files
                                .flatten()
                                .flat_map(|file| std::fs::read(file.path()).unwrap_or_default()),
                        );
                        String::from_utf8_lossy(&bytes).matches(text).count() >= times
                    };
                    eventually(text, async || holders().any(has_it)).await;
                }
            }
            "restart" => {
                let mut node = self.running.remove(name).expect("the node is running");
                assert_eq!(node.terminate().await, 0);
                let again = self
                    .lab
                    .node(name)
                    .listen(node.mesh())
                    .http(node.http())
                    .with_integration();
                let config = self.lab.folder().join(CONFIG);
                self.running
                    .insert(name.to_owned(), again.config(&config).start().await);
            }
            _ => panic!("unknown order `{verb} {name}`"),
        }
    }
}

async fn start_three() -> NodeController {
    let lab = Lab::default();
    let nodes = lab.three().await;
    NodeController::new(lab, nodes)
}

async fn start_a_and_b() -> NodeController {
    let lab = Lab::default();
    let nodes = lab.two().await;
    NodeController::new(lab, nodes)
}

/// The table of a webhook in a configuration file.
fn webhook(name: &str, receiver: &WebhookReceiver, secrets: &Path) -> String {
    format!(
        "[[endpoints]]\nname = '{name}'\nkind = 'webhook'\nurl = '{}'\nsecret_file = '{}'\npatterns = ['events/*']\n",
        receiver.url("/in"),
        secrets.display()
    )
}

#[tokio::test]
async fn the_dashboard_shows_the_numbers_of_the_metrics() {
    start_three().await.run_program("dashboard_metrics.mjs", &[]).await;
}

#[tokio::test]
async fn the_dashboard_shows_restarts_and_reconnects_to_its_node() {
    start_three().await.run_program("dashboard_restarts.mjs", &[]).await;
}

#[tokio::test]
async fn the_dashboard_acts_on_the_chosen_host_and_tells_the_truth_while_nodes_fail() {
    let lab = Lab::default();
    let failing = "[checks.shop]\ncommand = ['sh', '-c', 'exit 2']\ngrace_ms = 100\ninterval_ms = 300";
    let failing = lab.write("failing.toml", failing);
    let mut nodes = vec![lab.node("a").with_integration().start().await];
    for name in ["b", "c"] {
        let node = lab.node(name).config(&failing).with_integration();
        nodes.push(node.seed(nodes[0].mesh()).start().await);
    }
    NodeController::new(lab, nodes)
        .run_program("dashboard_outages.mjs", &[])
        .await;
}

#[tokio::test]
async fn the_dashboard_shows_lost_hosts_also_once_they_are_acknowledged() {
    let lab = Lab::default();
    let mut nodes = vec![lab.node("a").with_integration().start().await];
    for name in ["b", "c", "d", "e"] {
        nodes.push(lab.node(name).with_integration().seed(nodes[0].mesh()).start().await);
    }
    NodeController::new(lab, nodes)
        .run_program("dashboard_losses.mjs", &[])
        .await;
}

#[tokio::test]
async fn the_dashboard_tells_the_story_of_a_dead_host_after_all_others_have_restarted() {
    let (lab, receiver) = (Lab::default(), WebhookReceiver::start().await);
    let on_call = format!(
        "[[endpoints]]\nname = 'on-call'\nkind = 'slack'\nurl = '{}'",
        receiver.url("/in")
    );
    let config = lab.write(CONFIG, &on_call);
    // A seed on a free port would not remember its members.
    let nodes = lab
        .three_with(|node| node.listen(lab.free_address()).config(&config).with_integration())
        .await;
    NodeController::new(lab, nodes)
        .run_program("dashboard_story.mjs", &[])
        .await;
}

#[tokio::test]
async fn the_link_of_a_page_shows_the_cause_on_the_first_screen() {
    let lab = Lab::default();
    let nodes = lab.three_with(|node| node.with_integration()).await;
    NodeController::new(lab, nodes)
        .run_program("dashboard_moment.mjs", &[])
        .await;
}

#[tokio::test]
async fn the_dashboard_names_a_zone_that_is_unreachable() {
    let lab = Lab::default();
    let node = |name| lab.node(name).option("--zone", name).with_integration();
    let mut nodes = vec![node("a").start().await];
    for name in ["b", "c"] {
        nodes.push(node(name).seed(nodes[0].mesh()).start().await);
    }
    let controller = NodeController::new(lab, nodes);
    controller.run_program("dashboard_zones.mjs", &[]).await;
}

#[tokio::test]
async fn the_dashboard_shows_services_first_with_three_nodes_and_with_a_hundred() {
    let lab = Lab::default();
    let config = lab.write("tags.toml", "[tags]\nrole = 'web'");
    let nodes = lab.three_with(|node| node.config(&config).with_integration()).await;
    NodeController::new(lab, nodes)
        .run_program("dashboard_services.mjs", &[])
        .await;
}

#[tokio::test]
async fn the_dashboard_works_behind_a_proxy_with_a_login() {
    start_a_and_b().await.run_program("dashboard_proxy.mjs", &[]).await;
}

#[tokio::test]
async fn the_dashboard_is_short_on_a_phone_while_nothing_happens() {
    start_a_and_b().await.run_program("dashboard_phone.mjs", &[]).await;
}

#[tokio::test]
async fn several_dashboards_of_a_node_work_in_one_browser() {
    let lab = Lab::default();
    let nodes = [lab.node("a").start().await];
    let controller = NodeController::new(lab, nodes);
    controller.run_program("dashboard_windows.mjs", &[]).await;
}

#[tokio::test]
async fn the_tail_can_be_filtered_and_paused_and_escapes_html() {
    start_a_and_b().await.run_program("dashboard_tail.mjs", &[]).await;
}

#[tokio::test]
async fn a_polyfill_of_event_source_loses_nothing_while_its_node_restarts() {
    start_a_and_b()
        .await
        .run_program("event_source_polyfill.mjs", &[])
        .await;
}

#[tokio::test]
async fn an_alert_can_be_acknowledged_in_the_dashboard() {
    start_a_and_b().await.run_program("dashboard_alerts.mjs", &[]).await;
}

#[tokio::test]
async fn a_silence_can_be_made_and_ended_in_the_dashboard() {
    start_a_and_b().await.run_program("dashboard_silences.mjs", &[]).await;
}

#[tokio::test]
async fn dead_letters_can_be_sent_again_and_dismissed_in_the_dashboard() {
    start_a_and_b()
        .await
        .run_program("dashboard_dead_letters.mjs", &[])
        .await;
}

#[tokio::test]
async fn a_webhook_can_be_tested_and_paused_in_the_dashboard() {
    let (lab, receiver) = (Lab::default(), WebhookReceiver::start().await);
    let failing = WebhookReceiver::answering(503.try_into().expect("it is a status")).await;
    let made = Finished::of(bellwether().args(["endpoints", "secret"])).await;
    let secrets = lab.write("secrets", &made.stdout);
    let config = webhook("shop", &receiver, &secrets) + &webhook("broken", &failing, &secrets);
    let config = lab.write("bellwether.toml", &config);
    let node = lab.node("a").config(&config).start().await;
    NodeController::new(lab, [node])
        .run_program("dashboard_endpoints.mjs", &[])
        .await;
}

#[tokio::test]
async fn the_dashboard_shows_streams_with_their_copies() {
    let lab = Lab::default();
    let nodes = lab.two().await;
    NodeController::new(lab, nodes)
        .run_program("dashboard_streams.mjs", &[])
        .await;
}

#[tokio::test]
async fn a_stuck_run_is_shown_as_a_tree_and_continued_in_the_dashboard() {
    start_a_and_b().await.run_program("dashboard_processes.mjs", &[]).await;
}

#[tokio::test]
async fn the_dashboard_asks_for_a_token_when_the_node_requires_one() {
    let lab = Lab::default();
    let policy = lab.write("policy.toml", "[access]\n");
    let node = lab.node("a").config(&policy).start().await;
    let mut command = bellwether();
    command.args(["token", "new", "--name", "web", "--look", "--expires", "1h"]);
    command.args(["--allow-subscribe", "*", "--allow-publish", "alerts:*"]);
    command.env("SECRET_KEY_BASE", lab.secret());
    let made = Finished::of(&mut command).await;
    made.expect(0, &[]);
    let controller = NodeController::new(lab, [node]);
    controller
        .run_program("dashboard_token.mjs", &[made.stdout.trim()])
        .await;
}

#[tokio::test]
async fn the_dashboard_searches_the_logs_of_all_hosts() {
    start_a_and_b().await.run_program("dashboard_logs.mjs", &[]).await;
}

#[tokio::test]
async fn the_dashboard_plots_series_with_their_thresholds() {
    let lab = Lab::default();
    let nodes = lab.three_with(|node| node.with_integration()).await;
    NodeController::new(lab, nodes)
        .run_program("dashboard_series.mjs", &[])
        .await;
}

#[tokio::test]
async fn colleagues_sign_in_by_a_link_and_act_as_their_roles_allow() {
    let lab = Lab::default();
    let url = format!("https://{}", lab.free_address());
    let receiver = WebhookReceiver::start().await;
    let made = Finished::of(bellwether().args(["endpoints", "secret"])).await;
    let config = lab.write(CONFIG, &webhook("shop", &receiver, &lab.write("secrets", &made.stdout)));
    let node = lab
        .node("a")
        .config(&config)
        .option("--team-url", &url)
        .with_integration()
        .start()
        .await;
    let link = async |name: &str, role: &str| {
        let mut command = bellwether();
        command.args(["token", "new", "--name", name, "--role", role, "--link", &url]);
        let made = Finished::of(command.env("SECRET_KEY_BASE", lab.secret())).await;
        made.expect(0, &[]);
        made.stdout
    };
    let (operator, viewer) = (link("ann", "operator").await, link("bob", "viewer").await);
    NodeController::new(lab, [node])
        .run_program("dashboard_team.mjs", &[operator.trim(), viewer.trim()])
        .await;
}
