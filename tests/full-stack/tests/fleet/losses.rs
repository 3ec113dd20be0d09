//! However a host goes, the work that only it had comes back with its disk, or an alert names it.

use std::time::Duration;

use bellwether::later::Due;
use bellwether::members::Kept;
use bellwether::work::{GroupBegin, GroupName, GroupSettings};
use bellwether::{Draft, Instance, Node, Pattern, Topic};
use bellwether_full_stack::workloads::{Copies, Kill};
use bellwether_store::recorded_disk::RecordedDisk;
use tokio::time::{sleep, timeout};

use crate::fleet::ledger::Ledger;
use crate::fleet::{Fleet, HEALED_WITHIN, id};

/// Time in which the members know of new work.
pub(crate) const SHARED_WITHIN: Duration = Duration::from_secs(3);

pub(crate) fn mail() -> GroupName {
    GroupName::new("mail").unwrap()
}

/// Gives a node 20 jobs without a worker, and 3 messages that are due in an hour.
pub(crate) async fn give_work(node: &Node) {
    let settings = GroupSettings::new(Instance::Events, [Pattern::new("letters").unwrap()]);
    node.set_group(&mail(), settings).unwrap();
    let draft = Draft::new(Topic::new("letters").unwrap(), "new");
    for _ in 0..20 {
        node.publish(Instance::Events, &draft).unwrap();
    }
    node.all_stored(Instance::Events).await.unwrap();
    for _ in 0..3 {
        let due = Due::After(Duration::from_hours(1));
        node.publish_later(Instance::Events, &draft, due).await.unwrap();
    }
}

/// The texts of the alerts `work_lost` about a host, one on each line.
pub(crate) fn losses(node: &Node, host: usize) -> String {
    let alerts = node.alerts().with_prefix(&format!("work_lost:n{host}:"));
    Vec::from_iter(alerts.into_iter().map(|alert| alert.title)).join("\n")
}

pub(crate) fn replace_disk(fleet: &mut Fleet, host: usize) {
    fleet.host(host).disk = RecordedDisk::default();
    std::fs::remove_dir_all(fleet.folder.path().join(host.to_string())).unwrap();
}

#[track_caller]
fn assert_one_alert(fleet: &Fleet, host: usize, words: &[&str]) {
    let text = losses(fleet.node(1), host);
    assert!(!text.contains("(at n"), "the title names the reporter: {text}");
    assert!(
        text.lines().count() == 1 && words.iter().all(|word| text.contains(word)),
        "{words:?}: {text}"
    );
}

/// Does jobs of the work group until none comes any more, and returns their number.
async fn do_all_jobs(node: &Node) -> usize {
    let mut worker = node.work(&mail()).unwrap();
    let mut done = 0;
    while let Ok(job) = timeout(HEALED_WITHIN, worker.next()).await {
        job.unwrap().done();
        done += 1;
    }
    done
}

/// Three hosts that have the work group on their disks.
async fn fleet_with_group() -> Fleet {
    let fleet = Fleet::of(&[""; 3]).await;
    let settings = GroupSettings::new(Instance::Events, [Pattern::new("letters").unwrap()]);
    fleet.node(1).set_group(&mail(), settings).unwrap();
    sleep(SHARED_WITHIN).await;
    fleet
}

fn counts(all: &[Kept]) -> String {
    Vec::from_iter(all.iter().map(|kept| format!("{} {}", kept.count, kept.kind))).join(", ")
}

#[tokio::test(start_paused = true)]
async fn a_check_a_stop_and_forget_name_the_same_work_also_after_a_restart_of_all() {
    let mut fleet = Fleet::of(&[""; 3]).await;
    let (node, couriers) = (fleet.node(3).clone(), GroupName::new("couriers").unwrap());
    let mut group = GroupSettings::of_stream(Ledger::create(&node, "parcels", Copies::Default).await.name);
    group.begin = GroupBegin::Earliest;
    node.set_group(&couriers, group).unwrap();
    node.work(&couriers)
        .unwrap()
        .next()
        .await
        .unwrap()
        .give_up("there is no such address");
    give_work(&node).await;
    sleep(SHARED_WITHIN).await;

    let work = "1 dead_letters, 20 jobs, 3 delayed";
    assert_eq!(counts(&node.check_retiring()), format!("1 stream, {work}"));
    assert_eq!(counts(&fleet.terminate(&[3]).await), work);
    fleet.terminate(&[1, 2]).await;
    for host in [1, 2] {
        fleet.start(host).await;
    }
    sleep(2 * HEALED_WITHIN).await;
    assert_eq!(losses(fleet.node(1), 3), "");
    assert_eq!(counts(&fleet.node(2).forget(&id(3)).await.unwrap()), work);
    sleep(HEALED_WITHIN).await;
    assert_one_alert(
        &fleet,
        3,
        &["not done: 20", "not published: 3", "groups rewind couriers"],
    );
    assert_eq!(fleet.node(1).forget(&id(3)).await.unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn work_that_was_kept_done_or_deleted_raises_no_alert() {
    let mut fleet = Fleet::of(&[""; 3]).await;
    give_work(fleet.node(3)).await;
    fleet.stop(3).await;
    fleet.start(3).await;
    fleet.is_one_mesh_after("a restart with work").await;
    let mut worker = fleet.node(1).work(&mail()).unwrap();
    for _ in 0..20 {
        worker.next().await.unwrap().done();
    }
    drop(worker);
    give_work(fleet.node(2)).await;
    for node in [2, 3].map(|host| fleet.node(host)) {
        for message in node.later() {
            node.cancel_later(message.id).await.unwrap();
        }
    }
    sleep(HEALED_WITHIN).await;
    fleet.lose_power(&[3]).await;
    sleep(HEALED_WITHIN).await;
    fleet.node(1).forget(&id(3)).await.unwrap();
    assert_eq!(counts(&fleet.terminate(&[2]).await), "20 jobs");
    assert!(fleet.node(1).delete_group(&mail()));
    sleep(SHARED_WITHIN).await;
    fleet.node(1).forget(&id(2)).await.unwrap();
    fleet.is_one_mesh_after("forgetting").await;
}

#[tokio::test(start_paused = true)]
async fn a_crash_right_after_the_answer_loses_no_work_and_raises_no_alert() {
    let mut fleet = fleet_with_group().await;
    give_work(fleet.node(2)).await;
    fleet.kill(&[2], Kill::Crash).await;
    fleet.start(2).await;
    fleet.is_one_mesh_after("a crash").await;
    assert_eq!(fleet.node(2).later().len(), 3);
    assert_eq!(do_all_jobs(fleet.node(1)).await, 20);
}

#[tokio::test(start_paused = true)]
async fn a_power_cut_of_a_quiet_host_loses_no_work_and_raises_no_alert() {
    let mut fleet = fleet_with_group().await;
    give_work(fleet.node(2)).await;
    sleep(Duration::from_secs(60)).await;
    fleet.lose_power(&[2]).await;
    fleet.start(2).await;
    fleet.is_one_mesh_after("a power cut").await;
    assert_eq!(fleet.node(2).later().len(), 3);
    assert_eq!(do_all_jobs(fleet.node(1)).await, 20);
}

#[tokio::test(start_paused = true)]
async fn what_a_crash_has_left_unsynced_survives_a_later_power_cut() {
    let mut fleet = fleet_with_group().await;
    give_work(fleet.node(2)).await;
    fleet.kill(&[2], Kill::Crash).await;
    fleet.start(2).await;
    sleep(SHARED_WITHIN).await;
    fleet.lose_power(&[2]).await;
    fleet.start(2).await;
    sleep(HEALED_WITHIN).await;
    assert_eq!(fleet.node(2).later().len(), 3);
    assert_eq!(do_all_jobs(fleet.node(1)).await, 20);
}

#[tokio::test(start_paused = true)]
async fn a_delayed_message_survives_a_power_cut_right_after_it_was_due() {
    let mut fleet = fleet_with_group().await;
    let node = fleet.node(2);
    let draft = Draft::new(Topic::new("letters").unwrap(), "new");
    let delay = Duration::from_secs(60);
    let publish_later = async |delay| {
        node.publish_later(Instance::Events, &draft, Due::After(delay))
            .await
            .unwrap()
    };
    publish_later(delay).await;
    let other = publish_later(2 * delay).await;
    sleep(delay + Duration::from_millis(100)).await;
    // This syncs the journal of the delayed messages, long before the next sync of the spools.
    node.cancel_later(other.id).await.unwrap();
    fleet.lose_power(&[2]).await;
    fleet.start(2).await;
    assert_ne!(do_all_jobs(fleet.node(1)).await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_restarted_node_reports_what_a_power_cut_or_a_new_disk_has_cost() {
    let mut fleet = Fleet::of(&[""; 3]).await;
    give_work(fleet.node(2)).await;
    // Less than the intervals at which work is synced and counted.
    sleep(Duration::from_millis(20)).await;
    fleet.lose_power(&[2]).await;
    fleet.start(2).await;
    give_work(fleet.node(3)).await;
    fleet.stop(3).await;
    replace_disk(&mut fleet, 3);
    fleet.start(3).await;
    sleep(HEALED_WITHIN).await;
    assert_one_alert(&fleet, 2, &["work groups and delays", "in the last second"]);
    assert_one_alert(&fleet, 3, &["former data directory", "not done: 20"]);
}

#[tokio::test(start_paused = true)]
async fn the_members_report_a_crashed_ephemeral_node_and_a_node_that_was_forgotten_elsewhere() {
    let mut fleet = Fleet::plan(&[""; 5]);
    for host in [4, 5] {
        fleet.host(host).is_ephemeral = true;
    }
    fleet.start_all().await;
    fleet.is_one_mesh_after("the first start").await;
    Ledger::create(fleet.node(3), "t", Copies::Chosen(0)).await;
    for host in [3, 4] {
        give_work(fleet.node(host)).await;
    }
    sleep(SHARED_WITHIN).await;
    fleet.lose_power(&[3]).await;
    fleet.publish(4, "for a stream whose home is away");
    sleep(HEALED_WITHIN).await;
    fleet.lose_power(&[4, 5]).await;
    // As a node of an earlier release does it, which knows no inventories.
    fleet.node(2).internals().mesh().unwrap().forget(&id(3)).await.unwrap();
    sleep(3 * HEALED_WITHIN).await;
    assert_one_alert(&fleet, 3, &["is forgotten", "about 20"]);
    assert_eq!(losses(fleet.node(1), 4), "", "it may still come back");
    sleep(Duration::from_secs(300)).await;
    assert_one_alert(&fleet, 4, &["is gone", "about 20", "about 3", "captured: up to 1"]);
    assert_eq!(losses(fleet.node(1), 5), "");
}

#[tokio::test(start_paused = true)]
async fn a_dead_letter_on_disk_is_reported_and_does_not_keep_a_node_from_retiring() {
    let mut fleet = Fleet::of(&[""; 2]).await;
    let node = fleet.node(2);
    node.internals().keep_on_disk(Instance::Events).await.unwrap();
    let settings = GroupSettings::new(Instance::Events, [Pattern::new("t").unwrap()]);
    node.set_group(&mail(), settings).unwrap();
    fleet.publish(2, "a letter");
    node.work(&mail())
        .unwrap()
        .next()
        .await
        .unwrap()
        .give_up("there is no such address");
    sleep(SHARED_WITHIN).await;
    node.retire().await.unwrap();
    fleet.stop(2).await;
    sleep(HEALED_WITHIN).await;
    assert_one_alert(&fleet, 2, &["has left", "dead letters of the work group mail: 1"]);
}
