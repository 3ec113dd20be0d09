//! The checks that are the same for all scenes.

use std::collections::BTreeSet;
use std::thread;
use std::time::Duration;

use bellwether_message::Severity;
use bellwether_problems::{About, Course, Kind};
use bellwether_tests::Process;
use serde::Deserialize;
use serde_json::{Map, Value};
use tokio::time::{Instant, sleep};

use super::stage::{POLL_INTERVAL, Stage, WITNESS, require, wait_for};

/// How long alerts are watched after a reload or a repair: longer than the 5 s between two checks of most sources.
const ONE_CHECK: Duration = Duration::from_secs(7);
/// How long alerts are watched after a restart. Sources take up to three checks to decide that a problem is over.
const THREE_CHECKS: Duration = Duration::from_secs(20);
/// What a remedy must not have in place of a name.
const PLACEHOLDERS: [&str; 8] = [
    " NODE", " ZONE", " NAME", " GROUP", " PROCESS", " STORE", " STREAM", "ack KEY",
];
const PERSON: &str = "ann";

/// Checks the problems of a scene from their beginning to their end. `keys` has a key for each row of the scene, separated by
/// white space. `repair` removes the causes.
pub(super) async fn check(stage: &mut Stage, keys: &str, repair: impl AsyncFnOnce(&mut Stage)) {
    let shown = Shown::everywhere(stage, keys).await;
    shown.outlast_reload(stage).await;
    shown.outlast_restart(stage).await;
    repair(stage).await;
    shown.end(stage).await;
}

/// Problems that were shown everywhere, and are acknowledged.
pub(super) struct Shown {
    keys: Vec<String>,
    /// The alerts as they were raised. Some rows have none.
    alerts: Vec<Alert>,
    began: Instant,
}

impl Shown {
    pub(super) async fn everywhere(stage: &Stage, keys: &str) -> Self {
        let (keys, began) = (
            Vec::from_iter(keys.split_whitespace().map(str::to_owned)),
            Instant::now(),
        );
        let kinds = BTreeSet::from_iter(keys.iter().map(|key| kind_of(key)));
        assert_eq!(Vec::from_iter(kinds), stage.kinds, "the rows of the scene");
        let mut alerts = Vec::new();
        for key in keys.iter().filter(|key| has_alert(key)) {
            let alert = Alert::raised(stage.node(WITNESS), key).await;
            alert.expect_own();
            alerts.push(alert);
        }
        let shown = Self { keys, alerts, began };
        shown.expect_in_views(stage, None).await;
        for Alert { key, .. } in &shown.alerts {
            stage.run(WITNESS, &format!("ack {key} --by {PERSON}")).await;
        }
        shown.expect_in_views(stage, Some(PERSON)).await;
        shown
    }

    async fn outlast_reload(&self, stage: &mut Stage) {
        for reporter in self.reporters(stage) {
            stage.reload(reporter).await;
        }
        expect_unchanged(stage, &self.alerts, ONE_CHECK, "a reload").await;
    }

    async fn outlast_restart(&self, stage: &mut Stage) {
        for reporter in self.reporters(stage) {
            stage.restart(reporter).await;
        }
        expect_unchanged(stage, &self.alerts, THREE_CHECKS, "a restart").await;
        self.expect_in_views(stage, Some(PERSON)).await;
    }

    /// With their causes removed, conditions end by themselves, and events only when they are resolved.
    pub(super) async fn end(self, stage: &Stage) {
        let mut events = self.alerts.clone();
        events.retain(|alert| kind_of(&alert.key).row().course == Course::Event);
        if !events.is_empty() {
            expect_unchanged(stage, &events, ONE_CHECK, "the repair").await;
        }
        for Alert { key, .. } in &events {
            stage.run(WITNESS, &format!("ack {key} --resolution repaired")).await;
        }
        let witness = stage.node(WITNESS);
        for Alert { key, .. } in &self.alerts {
            Alert::ended(witness, key).await;
        }
        until_all_views(witness, |problems| {
            // A node that sends no status has no problems in any view.
            let is_left = |problem: &&Value| {
                problem["kind"] == "node_silent" || self.keys.iter().any(|key| problem["key"] == *key)
            };
            problems
                .iter()
                .find(is_left)
                .map_or(Ok(()), |left| Err(format!("still shows {left}")))
        })
        .await;
        self.note_end();
    }

    /// Asks at the witness. If that has reported a problem itself, also asks at another node.
    async fn expect_in_views(&self, stage: &Stage, acknowledged_by: Option<&str>) {
        let asked = if self.reporters(stage).contains(WITNESS) { 2 } else { 1 };
        for node in stage.running().rev().take(asked) {
            until_all_views(node, |problems| {
                for key in &self.keys {
                    let problem = problems.iter().find(|problem| problem["key"] == *key);
                    let problem = problem.ok_or_else(|| format!("lacks {key}: {}", Value::from(problems)))?;
                    let by = acknowledged_by.filter(|_| has_alert(key));
                    let has_text = |field| problem[field].as_str().is_some_and(|text| !text.is_empty());
                    let is_right = problem["kind"] == kind_of(key).name()
                        && ["words", "remedy"].into_iter().all(has_text)
                        && !PLACEHOLDERS
                            .iter()
                            .any(|word| problem["remedy"].to_string().contains(word))
                        && has_text("alert_id") == has_alert(key)
                        && problem["acknowledged_by"].as_str() == by;
                    require(is_right, || {
                        format!("is wrong about a problem acknowledged by {by:?}: {problem}")
                    })?;
                }
                Ok(())
            })
            .await;
        }
    }

    /// The nodes that have raised the alerts. Without alerts, the node a has the problems, if the scene has that node.
    fn reporters(&self, stage: &Stage) -> BTreeSet<&str> {
        if self.alerts.is_empty() && stage.running().any(|node| node.name() == "a") {
            return ["a"].into();
        }
        self.alerts.iter().map(|alert| alert.reporter.as_str()).collect()
    }

    /// Prints how long the scene took, for a run that is slow. In one line, so that the message of a scene that fails stays in sight.
    fn note_end(&self) {
        let seconds = self.began.elapsed().as_secs();
        println!("{}: over, at {seconds} s", thread::current().name().unwrap_or_default());
    }
}

/// Watches for some time that acknowledged alerts neither end nor are raised anew.
async fn expect_unchanged(stage: &Stage, alerts: &[Alert], time: Duration, after: &str) {
    let began = Instant::now();
    while began.elapsed() < time {
        sleep(POLL_INTERVAL).await;
        let listed = Alert::all(stage.node(WITNESS)).await;
        for alert in alerts {
            let now = listed.iter().find(|listed| listed.key == alert.key);
            let is_same = now.is_some_and(|now| now.alert_id == alert.alert_id && now.state == "acknowledged");
            assert!(is_same, "{:?} after {after}, {alert:?} is {now:?}", began.elapsed());
        }
    }
}

/// Waits until the problems at a node meet a condition: at the route, in `doctor` and in `top`.
async fn until_all_views(node: &Process, condition: impl Fn(&[Value]) -> Result<(), String>) {
    let meets = |view: &str, answer: Value| {
        let problems = answer["problems"]
            .as_array()
            .ok_or_else(|| format!("{view} has no problems: {answer}"))?;
        if view == "doctor" {
            problems.iter().try_for_each(|problem| has_finding(&answer, problem))?;
        }
        condition(problems).map_err(|err| format!("{view} at {} {err}", node.name()))
    };
    wait_for(async || meets("the route", node.client().await.get("/v1/problems").await.json())).await;
    let command = |name| wait_for(async move || meets(name, node.run(&format!("{name} --format json")).await.json()));
    tokio::join!(command("doctor"), command("top"));
}

/// `doctor` also has to tell people of each problem, unless that only follows from another problem or is harmless.
fn has_finding(report: &Value, problem: &Value) -> Result<(), String> {
    let words = problem["words"].as_str().unwrap();
    let mut findings = report["findings"].as_array().unwrap().iter();
    let is_told =
        findings.any(|finding| finding["verdict"] != "ok" && finding["found"].as_str().unwrap().contains(words));
    require(
        is_told || problem["follows"].is_string() || problem["severity"] == "info",
        || format!("no finding has `{words}`: {report}"),
    )
}

fn kind_of(key: &str) -> Kind {
    key.split(':').next().and_then(Kind::from_name).unwrap_or(Kind::Other)
}

/// A problem of the kind `other` has the alert of a program.
fn has_alert(key: &str) -> bool {
    kind_of(key).row().no_alert.is_none() || kind_of(key) == Kind::Other
}

/// An alert, as a node lists it.
#[derive(Debug, Clone, Deserialize)]
pub(super) struct Alert {
    alert_id: String,
    key: String,
    state: String,
    severity: Severity,
    title: String,
    reporter: String,
    context: Map<String, Value>,
}

impl Alert {
    /// Waits until a node has the open alert with this key.
    pub(super) async fn raised(node: &Process, key: &str) -> Self {
        wait_for(async || {
            let all = Self::all(node).await;
            let open = all.iter().find(|alert| alert.key == key && alert.state == "open");
            open.cloned().ok_or_else(|| format!("{key} is not raised: {all:?}"))
        })
        .await
    }

    /// Waits until an alert has become critical, which replaces its milder form.
    pub(super) async fn critical(node: &Process, key: &str) {
        wait_for(async || {
            let alert = Self::raised(node, key).await;
            require(alert.severity == Severity::Critical, || {
                format!("{alert:?} is not critical")
            })
        })
        .await;
    }

    /// Waits until a node lists the alert with this key as over.
    pub(super) async fn ended(node: &Process, key: &str) {
        wait_for(async || {
            let alert = Self::all(node).await.into_iter().find(|alert| alert.key == key);
            let is_over = alert.as_ref().is_some_and(|alert| alert.state == "cleared");
            require(is_over, || format!("{key} has not ended: {alert:?}"))
        })
        .await;
    }

    async fn all(node: &Process) -> Vec<Self> {
        node.client().await.list("/v1/alerts?state=all").await
    }

    /// Panics unless the table recognises the alert, and an alert about its reporter has the tags of that node.
    fn expect_own(&self) {
        let kind = kind_of(&self.key);
        assert_eq!(
            Kind::of_alert(&self.key, &self.reporter, &self.context).unwrap_or(Kind::Other),
            kind,
            "{self:?}"
        );
        if kind.row().about == About::OwnNode && self.severity >= Severity::Error {
            let mut words = self.title.split(|letter: char| !letter.is_alphanumeric());
            assert!(
                words.any(|word| word == self.reporter),
                "a pager shows only the title: {self:?}"
            );
        }
        let names_reporter = self.context.get("node").is_some_and(|node| *node == self.reporter);

        if names_reporter || matches!(kind.row().about, About::OwnNode | About::Client) || kind == Kind::WorkLost {
            let tag = self.context.get("tags").and_then(|tags| tags["host"].as_str());
            assert_eq!(tag, Some(&*self.reporter), "{self:?}");
        }
    }
}
