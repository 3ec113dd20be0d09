//! The story of the demo: a check fails, its alert is silenced, the host dies, and its last logs are read. All that is told has
//! been seen to happen.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use anyhow::{Context, bail};
use bellwether::streams::ORIGIN;
use bellwether_client::Client;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::ledger::Ledger;
use super::nodes::{Database, Nodes};
use crate::failure::print_stderr;

/// Index of the node that is killed, `c`.
pub(super) const KILLED: usize = 2;
/// Time to read one step.
const PAUSE: Duration = Duration::from_secs(2);
/// What the database logs before its host dies: level and text.
const LAST_LOGS: [(&str, &str); 2] = [("warning", "a write took 8.2 s"), ("error", "I/O error on /dev/sda")];
/// Time limit for each thing that is waited for.
const SEEN_WITHIN: Duration = Duration::from_secs(60);
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// What the story shares with the loop that publishes and prints.
#[derive(Debug)]
pub(super) struct Progress {
    pub(super) ledger: Ledger,
    /// Ids of the orders that the work group has not finished; `None` until it exists.
    pub(super) unbilled: Option<BTreeSet<String>>,
    /// From the kill until the node's subscriber has caught up.
    pub(super) is_killed: bool,
    pub(super) is_told: bool,
}

/// Tells the story up to the `closing` words, and then goes on working on orders. Returns only an error.
pub(super) async fn play(nodes: &mut Nodes, progress: &RefCell<Progress>, closing: &str) -> anyhow::Result<Infallible> {
    let [_, b, c] = nodes.clients.clone();
    until("c to join", async || c.get_bytes("/readyz").await.ok()).await?;
    c.put::<Value>(
        "/v1/streams/orders",
        r#"{"instance":"events","patterns":["orders:*"],"copies":2}"#,
    )
    .await?;
    c.put::<Value>("/v1/groups/billing", r#"{"stream":"orders","begin":"earliest"}"#)
        .await?;
    c.put::<Value>("/v1/kv/settings", r#"{"copies":2}"#).await?;
    c.bucket("settings").set("shipping", "free").await?;
    progress.borrow_mut().unbilled = Some(BTreeSet::new());
    let story = async {
        fail_check(nodes).await?;
        kill_and_start(nodes, progress).await?;
        print_stderr(format_args!("\n{}\n{closing}", progress.borrow().ledger));
        progress.borrow_mut().is_told = true;
        std::future::pending().await
    };
    tokio::select! {
        failed = story => failed,
        failed = bill(&b, progress) => failed,
    }
}

async fn fail_check(nodes: &mut Nodes) -> anyhow::Result<()> {
    let [a, _, c] = nodes.clients.clone();
    sleep(PAUSE).await;
    tell("Node c checks the database of its host. Now the database fails.");
    for (level, message) in LAST_LOGS {
        let record = json!({"service": "db", "level": level, "message": message});
        c.post::<Value>("/v1/publish/logging/logs:c", record.to_string())
            .await?;
    }
    nodes.database.stop();
    let title = alert(&a, "service_health_failure:db").await?;
    show(nodes, "services", "unhealthy").await?;
    sleep(PAUSE).await;
    tell(format_args!(
        "An alert is open, and would notify: {title}. A silence holds its notifications back."
    ));
    show(nodes, "silence add --service db --for 1h --reason repair", "").await?;
    sleep(PAUSE).await;
    Ok(())
}

async fn kill_and_start(nodes: &mut Nodes, progress: &RefCell<Progress>) -> anyhow::Result<()> {
    let a = nodes.clients[0].clone();
    let is_all_done = async || {
        let progress = progress.borrow();
        let is_billed = progress.unbilled.as_ref().is_some_and(BTreeSet::is_empty);
        (progress.ledger.missing() == 0 && is_billed).then_some(())
    };
    // `events` is in memory: a message that has not left c would end with it.
    until("all messages to arrive", is_all_done).await?;
    progress.borrow_mut().is_killed = true;
    nodes.kill(KILLED).await;
    let killed = Instant::now();
    tell("Node c was killed with SIGKILL. a and b go on publishing.");

    let title = alert(&a, "node_failure:c").await?;
    let seconds = killed.elapsed().as_secs_f64();
    tell(format_args!(
        "After {seconds:.1} s, an alert is open: {title}. Another node has its last logs."
    ));
    show(nodes, "logs --host c --service db", LAST_LOGS[1].1).await?;
    sleep(PAUSE).await;

    let value = until("the bucket", async || a.bucket("settings").get("shipping").await.ok()).await?;
    let value = value.context("the bucket has lost its value")?;
    let bucket: Value = a.get("/v1/kv/settings").await?;
    tell(format_args!(
        "c also kept a stream of orders, and a bucket. That has a new home, {}, and still says shipping = {}.",
        bucket["home"].as_str().unwrap_or("unknown"),
        value.message.text()?
    ));
    sleep(PAUSE).await;

    let missed = progress.borrow().ledger.missing();
    nodes.database = Database::start()?;
    nodes.start(KILLED)?;
    until("the subscriber of c to catch up", is_all_done).await?;
    progress.borrow_mut().is_killed = false;
    tell(format_args!(
        "Node c is back. Its subscriber has got the {missed} messages that it missed, and a worker has done every order."
    ));
    Ok(())
}

/// Runs a command at node `a` until it prints `expected`, and shows it as in a terminal.
async fn show(nodes: &Nodes, arguments: &str, expected: &str) -> anyhow::Result<()> {
    let has_expected = |printed: &String| !printed.is_empty() && printed.contains(expected);
    let printing = async || nodes.run(arguments).await.ok().filter(has_expected);
    let printed = until(&format!("`bellwether {arguments}`"), printing).await?;
    print_stderr(format_args!("$ bellwether {arguments}\n{}", printed.trim_end()));
    Ok(())
}

/// Waits for the alert with this key, and returns its title.
async fn alert(client: &Client, key: &str) -> anyhow::Result<String> {
    // The reader may acknowledge it in the dashboard.
    let title = async || {
        let alerts: Vec<Value> = client.get("/v1/alerts?state=all").await.ok()?;
        let alert = alerts.iter().find(|alert| alert["key"] == key)?;
        Some(alert["title"].as_str()?.to_owned())
    };
    until(&format!("the alert {key}"), title).await
}

async fn bill(client: &Client, progress: &RefCell<Progress>) -> anyhow::Result<Infallible> {
    let mut worker = client.work("billing").open().await?;
    while let Some(job) = worker.next().await {
        let job = job?;
        if let Some(unbilled) = &mut progress.borrow_mut().unbilled
            && let Some(id) = job.message().headers.view().values(ORIGIN).next()
        {
            unbilled.remove(id);
        }
        job.done();
    }
    bail!("the work group `billing` has ended")
}

async fn until<T>(what: &str, check: impl AsyncFn() -> Option<T>) -> anyhow::Result<T> {
    let deadline = Instant::now() + SEEN_WITHIN;
    while Instant::now() < deadline {
        if let Some(seen) = check().await {
            return Ok(seen);
        }
        sleep(CHECK_INTERVAL).await;
    }
    bail!("the demo has waited {} s for {what}", SEEN_WITHIN.as_secs())
}

/// Prints the next step.
pub(super) fn tell(words: impl std::fmt::Display) {
    print_stderr(format_args!("\n==> {words}"));
}
