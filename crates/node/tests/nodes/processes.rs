//! Processes: runs whose steps are all done or undone, with workers on any node.

use std::time::Duration;

use bellwether::Node;
use bellwether::alerts::AlertState;
use bellwether::processes::{
    Continuation, PROCESS_RUN, PROCESS_TOPIC, Period, ProcessBegin, ProcessError, ProcessSettings, Run, RunState, Step,
    Undo,
};
use bellwether::streams::{Append, Expect, StreamName, StreamSettings};
use bellwether::work::{Answer, GroupBegin, GroupError, GroupName, Job};
use bellwether::{Draft, Instance};
use bellwether_tests::deadline::{SOON, eventually, soon, until};
use bellwether_tests::embedded::*;

use crate::streams::elections::voter;

fn name(text: &str) -> StreamName {
    StreamName::new(text).unwrap()
}

fn checkout() -> StreamName {
    name("checkout")
}

fn group(task: &str) -> GroupName {
    GroupName::new(&format!("checkout-{task}")).unwrap()
}

fn undoable(name: &str) -> Step {
    Step::new(name).undo(Undo::ByWorker)
}

fn settings(steps: impl IntoIterator<Item = Step>) -> ProcessSettings {
    ProcessSettings::new(name("orders"), "placed", steps)
}

async fn create_orders(node: &Node) {
    let orders = StreamSettings::new(Instance::Events, [pattern("orders:*")]);
    node.streams().set(&name("orders"), orders).await.unwrap();
}

async fn create(node: &Node, steps: impl IntoIterator<Item = Step>) {
    create_orders(node).await;
    node.processes().set(&checkout(), settings(steps)).await.unwrap();
}

async fn append(node: &Node, event: Draft) -> u64 {
    let (streams, orders) = (node.streams(), name("orders"));
    streams
        .append(&orders, Append::new(event, Expect::Any))
        .await
        .unwrap()
        .last
}

async fn place(node: &Node, order: u64) -> u64 {
    append(
        node,
        json_draft(&format!("orders:{order}"), "placed", order.to_string()),
    )
    .await
}

/// Takes the next job of a step. It is handed out again if it is dropped.
async fn take(node: &Node, task: &str) -> Job {
    let mut worker = eventually("the node knows the group", async || node.work(&group(task)).ok()).await;
    let job = soon(task, worker.next()).await.unwrap();
    // The worker keeps the job, and gets no other.
    worker.set_capacity(0);
    std::mem::forget(worker);
    job
}

/// Waits until a run has ended or is stuck.
async fn settled(node: &Node, run: u64) -> Run {
    node.processes().run(&checkout(), run, SOON).await.unwrap()
}

async fn until_state(node: &Node, run: u64, state: RunState) -> Run {
    eventually(&format!("run {run} is {state:?}"), async || {
        let run = node.processes().run(&checkout(), run, Duration::ZERO).await.ok()?;
        (run.state == state).then_some(run)
    })
    .await
}

fn story(run: &Run) -> String {
    let attempts = run.history.iter().map(|attempt| {
        let outcome = attempt
            .outcome
            .map_or("open".to_owned(), |outcome| format!("{outcome:?}"));
        format!("{}{} {outcome}", if attempt.undo { "-" } else { "" }, attempt.step)
    });
    format!("{:?}: {}", run.state, attempts.collect::<Vec<_>>().join(", ")).to_lowercase()
}

#[tokio::test]
async fn a_run_is_done_or_undone_by_workers_on_any_node() {
    let lab = Lab::default();
    let [a, b, c] = lab.three_embedded().await;
    create_orders(&a).await;
    place(&a, 0).await;
    let steps = [undoable("reserve"), undoable("charge"), Step::new("ship")];
    assert!(b.processes().set(&checkout(), settings(steps)).await.unwrap());
    assert_eq!(c.processes().find(&checkout()).await.unwrap().log.home, *a.id());

    append(&c, json_draft("orders:6", "viewed", "{}")).await;
    let mut event = json_draft("orders:7", "placed", r#"{"total":12}"#);
    event.headers.push("Tenant", "north").unwrap();
    let shipped = append(&c, event).await;
    let job = take(&b, "reserve").await;
    let head = job.envelope().head();
    let headers = [PROCESS_RUN, PROCESS_TOPIC, "Tenant"].map(|name| head.headers().get(name).unwrap());
    assert_eq!((head.event, headers), ("reserve", ["3", "orders:7", "north"]));
    assert_eq!(job.envelope().payload(), br#"{"total":12}"#);
    job.done();
    take(&c, "charge").await.done();
    take(&a, "ship").await.done();
    assert_eq!(
        story(&settled(&c, shipped).await),
        "done: reserve done, charge done, ship done"
    );

    let cancelled = place(&b, 8).await;
    take(&c, "reserve").await.done();
    take(&b, "charge").await.give_up("declined");
    take(&b, "charge-undo").await.done();
    take(&c, "reserve-undo").await.done();
    let run = settled(&b, cancelled).await;
    assert_eq!(
        story(&run),
        "undone: reserve done, charge failed, -charge done, -reserve done"
    );
    assert_eq!(run.reason.unwrap(), "`charge`: declined");
    assert_eq!(
        c.processes().run_on(&checkout(), &topic("orders:8")).await.unwrap(),
        cancelled
    );
    // After the last round.
    assert_eq!(c.processes().runs(&checkout(), None, 0, 10).await.unwrap(), []);
    let figures = c.processes().figures(&checkout()).await.unwrap();
    assert_eq!((figures.done, figures.undone, figures.running), (1, 1, 0));
    assert_eq!(a.group_figures()[&group("charge")].dead, 0, "it must not be sent again");
}

#[tokio::test]
async fn a_step_that_is_done_after_its_time_is_undone_once_more() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    create(&a, [undoable("reserve").within(Duration::from_secs(3_600))]).await;
    let run = place(&a, 7).await;
    let hanging = take(&b, "reserve").await;
    b.processes()
        .continue_run(&checkout(), run, Continuation::Undo, "ops")
        .await
        .unwrap();
    take(&a, "reserve-undo").await.done();
    assert_eq!(story(&settled(&b, run).await), "undone: reserve unknown, -reserve done");
    hanging.done();
    take(&b, "reserve-undo").await.done();
    let again = "undone: reserve unknown, -reserve done, -reserve done";
    eventually("it is undone again", async || story(&settled(&b, run).await) == again).await;
}

#[tokio::test]
async fn a_job_whose_time_is_over_reaches_no_worker_also_after_a_restart() {
    let lab = Lab::default();
    let a = lab.start("a", &[]).await;
    create(&a, [undoable("reserve").within(Duration::from_millis(1))]).await;
    let overdue = place(&a, 7).await;
    let run = until_state(&a, overdue, RunState::Undoing).await;
    assert_eq!(run.reason.unwrap(), "`reserve`: not done within 1ms");
    a.processes()
        .set(&checkout(), settings([undoable("reserve")]))
        .await
        .unwrap();
    a.shutdown().await;
    // The work groups have lost all that they knew.
    std::fs::remove_dir_all(lab.folder().join("a/groups")).unwrap();

    let a = lab.start("a", &[]).await;
    place(&a, 8).await;
    assert_eq!(take(&a, "reserve").await.envelope().payload(), b"8");
    assert_eq!(take(&a, "reserve-undo").await.envelope().payload(), b"7");
}

#[tokio::test]
async fn what_cannot_be_undone_waits_for_a_person_with_an_alert() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    a.integration().enable();
    b.integration().enable();
    create(&a, [undoable("charge"), Step::new("ship"), Step::new("mail")]).await;
    let alert = || {
        let mut alerts = b.alerts().all().into_iter();
        alerts.find(|alert| alert.key == "process_stuck:checkout" && alert.state != AlertState::Cleared)
    };
    let run = place(&b, 7).await;
    take(&b, "charge").await.done();
    take(&b, "ship").await.done();
    take(&b, "mail").await.give_up("no address");
    let stuck = settled(&b, run).await;
    assert_eq!(
        stuck.reason.unwrap(),
        "`mail`: no address; `ship` is done and cannot be undone"
    );
    until("there is an alert", || alert().is_some()).await;
    assert!(
        alert()
            .unwrap()
            .title
            .contains("run 1 of the process checkout waits for a person at the step mail")
    );
    let processes = b.processes();
    let listed = processes.runs(&checkout(), Some(RunState::Stuck), 0, 10).await.unwrap();
    assert_eq!(listed[0].step.as_deref(), Some("mail"));
    let deleted = processes.delete(&checkout(), false).await;
    assert!(matches!(deleted, Err(ProcessError::HasRuns { run: 1 })), "{deleted:?}");

    let go_on = async |with| processes.continue_run(&checkout(), run, with, "ops").await;
    go_on(Continuation::Retry).await.unwrap();
    let refused = go_on(Continuation::Skip).await.unwrap_err().to_string();
    assert!(refused.contains("it is not stuck"), "{refused}");
    take(&b, "mail").await.give_up("still none");
    settled(&b, run).await;
    go_on(Continuation::Undo).await.unwrap();
    take(&b, "charge-undo").await.give_up("the card is closed");
    assert_eq!(
        settled(&b, run).await.reason.unwrap(),
        "cannot undo `charge`: the card is closed"
    );
    go_on(Continuation::Skip).await.unwrap();
    let expected = "undone: charge done, ship done, mail failed, mail failed, -charge failed, -charge skipped";
    assert_eq!(story(&settled(&b, run).await), expected);
    until("the alert has ended", || alert().is_none()).await;
    let refused = go_on(Continuation::Retry).await.unwrap_err().to_string();
    assert!(refused.contains("it has ended"), "{refused}");

    processes.delete(&checkout(), false).await.unwrap();
    until("its groups are gone", || a.groups().is_empty() && b.groups().is_empty()).await;
    b.processes()
        .set(&checkout(), settings([Step::new("ship")]))
        .await
        .unwrap();
    place(&b, 8).await;
    assert_eq!(take(&b, "ship").await.envelope().payload(), b"8");
}

#[tokio::test]
async fn runs_keep_their_definition_over_a_change_a_restart_and_a_move() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    create(&a, [undoable("reserve"), Step::new("post")]).await;
    let earlier = place(&a, 7).await;
    until_state(&a, earlier, RunState::Running).await;
    let mut courier = Step::new("courier");
    courier.ack_wait = Some(Period(Duration::from_secs(77)));
    assert!(!b.processes().set(&checkout(), settings([courier])).await.unwrap());
    let later = place(&b, 8).await;
    assert_eq!(until_state(&b, later, RunState::Running).await.version, 2);
    assert_eq!(b.group(&group("courier")).unwrap().ack_wait, Duration::from_secs(77));

    a.shutdown().await;
    let a = lab.start("a", &[&b]).await;
    wait_until_linked([&a, &b]).await;
    take(&b, "reserve").await.done();
    let is_posted = async || {
        b.processes()
            .run(&checkout(), earlier, Duration::ZERO)
            .await
            .unwrap()
            .history
            .len()
            == 2
    };
    eventually("the next step is begun", is_posted).await;
    a.streams().move_to(&checkout(), b.id()).await.unwrap();
    take(&a, "post").await.done();
    take(&a, "courier").await.done();
    assert_eq!(story(&settled(&a, earlier).await), "done: reserve done, post done");
    assert_eq!(story(&settled(&a, later).await), "done: courier done");
    until("only the groups of the definition are left", || b.groups().len() == 1).await;
    // Its events now come from another node.
    let last = place(&a, 9).await;
    take(&b, "courier").await.done();
    assert_eq!(settled(&a, last).await.state, RunState::Done);
}

#[tokio::test]
async fn answers_that_the_log_has_not_got_count_after_a_restart() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    create_orders(&a).await;
    let mut copied = settings([Step::new("ship")]);
    copied.copies = 1;
    a.processes().set(&checkout(), copied).await.unwrap();
    let mut worker = a.work(&group("ship")).unwrap();
    let mut jobs = Vec::new();
    for order in 1..=3 {
        place(&a, order).await;
        jobs.push(soon("a job", worker.next()).await.unwrap().detach());
    }
    // Without the copy, the process waits for its next append, and takes no further ends.
    b.shutdown().await;
    let reason = "no address".to_owned();
    for (job, answer) in jobs.iter().zip([Answer::Done, Answer::Done, Answer::GiveUp { reason }]) {
        a.answer_job(&group("ship"), job, answer).await.unwrap();
        // Lets the process begin to append the first end alone. If it is slower, the test only proves less.
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    a.shutdown().await;

    let a = lab.start("a", &[]).await;
    let _b = lab.start("b", &[&a]).await;
    for run in [1, 2] {
        assert_eq!(story(&until_state(&a, run, RunState::Done).await), "done: ship done");
    }
    let failed = until_state(&a, 3, RunState::Undone).await;
    assert_eq!(failed.reason.unwrap(), "`ship`: no address");
}

#[tokio::test]
async fn steps_that_are_confirmed_during_a_move_stay_done() {
    const RUNS: u64 = 100;
    let lab = Lab::default();
    let a = voter(&lab, "a", &[]).await;
    let (b, c) = (voter(&lab, "b", &[&a]).await, voter(&lab, "c", &[&a]).await);
    let [a, b, c] = linked([a, b, c]).await;
    create_orders(&a).await;
    let mut copied = settings([Step::new("ship")]);
    copied.copies = 2;
    a.processes().set(&checkout(), copied).await.unwrap();
    let votes = || c.streams().get(&checkout()).is_some_and(|log| log.voters.len() == 3);
    until("the log has failover", votes).await;
    let ship = group("ship");
    let mut worker = eventually("c knows the group", async || c.work(&ship).ok()).await;
    let mut jobs = Vec::new();
    for order in 1..=RUNS {
        let run = place(&a, order).await;
        jobs.push((run, soon("a job", worker.next()).await.unwrap().detach()));
    }
    drop(worker);
    let answering = async {
        let mut confirmed = Vec::new();
        for (run, job) in &jobs {
            match c.answer_job(&ship, job, Answer::Done).await {
                Ok(()) => confirmed.push(*run),
                Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
            }
        }
        confirmed
    };
    let moving = async {
        for to in [b.id(), a.id(), b.id()] {
            let moved = async || c.streams().move_to(&checkout(), to).await.ok();
            eventually("the log moves", moved).await;
        }
    };
    let (confirmed, ()) = tokio::join!(answering, moving);
    assert!(!confirmed.is_empty());
    for run in confirmed {
        assert_eq!(story(&until_state(&c, run, RunState::Done).await), "done: ship done");
    }
}

#[tokio::test]
async fn events_wait_in_their_stream_while_enough_runs_are_open() {
    let lab = Lab::default();
    let a = lab.start("a", &[]).await;
    create_orders(&a).await;
    for order in 1..=3 {
        place(&a, order).await;
    }
    let mut limited = settings([Step::new("ship")]);
    (limited.begin, limited.max_running) = (ProcessBegin::Earliest, 1);
    a.processes().set(&checkout(), limited).await.unwrap();
    let first = take(&a, "ship").await;
    assert_eq!(a.processes().runs(&checkout(), None, 0, 10).await.unwrap().len(), 1);
    first.done();
    take(&a, "ship").await.done();
    take(&a, "ship").await.done();
    assert_eq!(settled(&a, 3).await.state, RunState::Done);

    // A new stream of the same name counts from 1 again, but runs do not.
    a.streams().delete(&name("orders")).await.unwrap();
    create_orders(&a).await;
    assert_eq!(place(&a, 4).await, 1);
    take(&a, "ship").await.done();
    assert_eq!(settled(&a, 1_000_000_001).await.topic, topic("orders:4"));
    assert_eq!(
        a.processes().run_on(&checkout(), &topic("orders:4")).await.unwrap(),
        1_000_000_001
    );
}

#[tokio::test]
async fn the_number_of_an_append_never_finds_the_run_of_another_event() {
    let lab = Lab::default();
    let a = lab.start("a", &[]).await;
    create(&a, [Step::new("ship"), Step::new("mail")]).await;
    let (processes, checkout) = (a.processes(), checkout());
    place(&a, 1).await;
    take(&a, "ship").await.done();
    take(&a, "mail").await.give_up("no address");
    until_state(&a, 1, RunState::Stuck).await;
    until_state(&a, place(&a, 2).await, RunState::Running).await;
    a.streams().delete(&name("orders")).await.unwrap();
    until_state(&a, 2, RunState::Running).await;
    create_orders(&a).await;
    until_state(&a, 2, RunState::Running).await;

    for order in [11, 12] {
        let number = place(&a, order).await;
        let refused = processes.run(&checkout, number, Duration::ZERO).await;
        let Err(ProcessError::AmbiguousRun { of_event, .. }) = refused else {
            panic!("{refused:?}");
        };
        let new = until_state(&a, of_event, RunState::Running).await;
        let earlier = processes.exact_run(&checkout, number, Duration::ZERO).await.unwrap();
        let topics = [order, number].map(|order| topic(&format!("orders:{order}")));
        assert_eq!([new.topic, earlier.topic], topics);
    }
    // No earlier run has this number.
    let new = until_state(&a, place(&a, 13).await, RunState::Running).await;
    assert_eq!(new.topic, topic("orders:13"));

    let refused = processes.continue_run(&checkout, 2, Continuation::Undo, "ops").await;
    assert!(matches!(refused, Err(ProcessError::AmbiguousRun { .. })), "{refused:?}");
    processes
        .continue_exact_run(&checkout, 2, Continuation::Undo, "ops")
        .await
        .unwrap();
    processes
        .continue_run(&checkout, 1, Continuation::Skip, "ops")
        .await
        .unwrap();
    let skipped = processes.exact_run(&checkout, 1, Duration::ZERO).await.unwrap();
    assert_eq!(skipped.state, RunState::Done);
}

#[tokio::test]
async fn runs_are_removed_once_they_have_ended_and_open_ones_stay() {
    let lab = Lab::default();
    let mut a = lab.start("a", &[]).await;
    create_orders(&a).await;
    let mut forgetful = settings([Step::new("ship")]);
    forgetful.keep = Period(Duration::ZERO);
    a.processes().set(&checkout(), forgetful).await.unwrap();
    place(&a, 1).await;
    take(&a, "ship").await.done();
    settled(&a, 1).await;
    // Each start begins a file, and looks for what can go.
    for order in 2..=3 {
        a.shutdown().await;
        a = lab.start("a", &[]).await;
        until_state(&a, place(&a, order).await, RunState::Running).await;
    }
    a.shutdown().await;
    let a = lab.start("a", &[]).await;
    let is_trimmed = async || a.streams().figures(&checkout()).await.unwrap().first > 1;
    eventually("the first run is removed", is_trimmed).await;
    let removed = a.processes().run(&checkout(), 1, Duration::ZERO).await;
    assert!(
        matches!(removed, Err(ProcessError::UnknownRun { run: 1 })),
        "{removed:?}"
    );
    until_state(&a, 2, RunState::Running).await;
    assert_eq!(a.processes().figures(&checkout()).await.unwrap().done, 1);
}

#[tokio::test]
async fn only_its_process_changes_a_log_and_selects_the_jobs() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    create(&a, [Step::new("ship")]).await;
    let forged = || json_draft("processes:checkout:do:ship", "ship", "666");
    for node in [&a, &b] {
        let (streams, log) = (node.streams(), node.processes().find(&checkout()).await.unwrap().log);
        let mut limited = StreamSettings::new(Instance::Events, log.settings.patterns.clone());
        limited.max_messages = Some(1);
        let refusals = [
            streams
                .append(&checkout(), Append::new(forged(), Expect::Any))
                .await
                .unwrap_err()
                .to_string(),
            streams.purge(&checkout(), None, None).await.unwrap_err().to_string(),
            streams.set(&checkout(), limited).await.unwrap_err().to_string(),
            streams.delete(&checkout()).await.unwrap_err().to_string(),
        ];
        assert!(
            refusals.iter().all(|words| words.contains("is the log of a process")),
            "{refusals:#?}"
        );
        node.publish(Instance::Events, &forged()).unwrap();
    }
    let mut ship = a.group(&group("ship")).unwrap();
    (ship.ack_wait, ship.is_step) = (Duration::from_secs(5), false);
    a.set_group(&group("ship"), ship.clone()).unwrap();
    ship.after = Some(100);
    assert!(matches!(
        a.set_group(&group("ship"), ship),
        Err(GroupError::OfProcess { .. })
    ));
    assert!(matches!(
        a.rewind_group(&group("ship"), GroupBegin::Now),
        Err(GroupError::OfProcess { .. })
    ));
    a.delete_group(&group("ship"));
    place(&a, 7).await;
    assert_eq!(take(&a, "ship").await.envelope().payload(), b"7");
}
