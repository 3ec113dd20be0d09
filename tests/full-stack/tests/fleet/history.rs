//! History: what clients can read of hosts that have died, and what that costs the others.
//!
//! `scripts/soak crowd` runs the last test with more ephemeral hosts.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bellwether::Instance::{Audit, Logging};
use bellwether::status::MemberState;
use bellwether::subscriptions::{FeedPosition, SubscribeOptions};
use bellwether::{Delivery, Draft, Instance, MessageId, Pattern, ReplayFrom, Subscription, Timestamp, Topic};
use bellwether_full_stack::clock;
use bellwether_full_stack::rng::Rng;
use bellwether_message::Source;
use bellwether_store::Disk;
use bellwether_store::recorded_disk::{DiskFault, Operation, RecordedDisk};
use tokio::time::{sleep, timeout};

use crate::fleet::{Fleet, HEALED_WITHIN, Machine, SIX_MINUTES, id};

const MIB: usize = 1024 * 1024;
const SECOND: Duration = Duration::from_secs(1);
/// Longer than logs stay in the backlog.
const EVICTED_AFTER: Duration = Duration::from_secs(125);
pub(crate) const ALL: ReplayFrom = ReplayFrom::Time(Timestamp::from_millis(0));

impl Fleet {
    pub(crate) async fn with_history(zones: &[&'static str]) -> Self {
        let mut fleet = Self::plan(zones);
        fleet.hosts.values_mut().for_each(|host| host.history_bytes = 1 << 30);
        fleet.start_all().await;
        fleet.is_one_mesh_after("the first start").await;
        fleet
    }

    fn write(&self, host: usize, instance: Instance, text: &str) -> MessageId {
        let draft = Draft::new(Topic::new("t").unwrap(), "e").text(text.to_owned());
        self.node(host).publish(instance, &draft).unwrap()
    }

    /// Publishes a line, and lets a second pass.
    pub(crate) async fn log(&self, host: usize, text: &str) -> MessageId {
        let id = self.write(host, Logging, text);
        sleep(SECOND).await;
        id
    }

    async fn open(&self, host: usize, instance: Instance, from: ReplayFrom) -> Subscription {
        let mut options = SubscribeOptions::default();
        (options.from, options.reads_history) = (from, true);
        self.node(host)
            .subscribe_with(instance, [Pattern::new("t").unwrap()], options)
            .await
            .unwrap()
            .0
    }

    pub(crate) async fn logs(&self, host: usize, from: ReplayFrom) -> String {
        replayed(&mut self.open(host, Logging, from).await).await
    }

    /// The files of a host below `history/`, with their sizes.
    fn history_files(&self, host: usize, below: &str) -> Vec<(String, usize)> {
        let files = self.hosts[&host].disk.files().into_iter();
        files
            .filter(|(name, _)| name.contains(&format!("/history/{below}")))
            .map(|(name, bytes)| (name, bytes.len()))
            .collect()
    }

    pub(crate) fn holder_of(&self, writer: usize) -> usize {
        let holds =
            |host: &usize| *host != writer && !self.history_files(*host, &format!("logging/n{writer}/")).is_empty();
        self.running().into_iter().find(holds).unwrap()
    }

    pub(crate) async fn restart(&mut self, hosts: &[usize]) {
        self.terminate(hosts).await;
        for host in hosts {
            self.start(*host).await;
        }
        sleep(2 * HEALED_WITHIN).await;
    }
}

/// The deliveries up to the end of a replay, a word for each. `cut` is an end after which messages may be missing.
async fn replayed(subscription: &mut Subscription) -> String {
    let mut words = Vec::new();
    loop {
        words.push(
            match timeout(SIX_MINUTES, subscription.next()).await.unwrap().unwrap() {
                Delivery::Message(message) => String::from_utf8(message.payload().to_vec()).unwrap(),
                Delivery::Gap(gap) => format!("gap:{}-{}", gap.first, gap.last),
                Delivery::EpochEnded(end) => if end.tail_unknown { "cut" } else { "end" }.to_owned(),
                Delivery::Live(live) => {
                    words.extend(live.incomplete.iter().map(|node| format!("lacks:{node}")));
                    return words.join(" ");
                }
                other => panic!("{other:?}"),
            },
        );
    }
}

fn after(
    MessageId {
        instance,
        node,
        epoch,
        seq,
    }: MessageId,
) -> ReplayFrom {
    ReplayFrom::Resume(vec![FeedPosition {
        instance,
        source: Arc::new(Source { node, epoch }),
        seq,
    }])
}

fn now() -> ReplayFrom {
    ReplayFrom::Time(clock::of(1)())
}

#[tokio::test(start_paused = true)]
async fn a_stopped_host_that_has_published_nothing_in_a_period_is_not_missed() {
    for zones in [["", "", ""], ["far", "near", "near"]] {
        let mut fleet = Fleet::with_history(&zones).await;
        fleet.log(3, "a").await;
        let later = now();
        fleet.restart(&[3]).await;
        fleet.terminate(&[3]).await;
        sleep(SIX_MINUTES).await;
        for step in ["stopped", "restarted", "forgotten"] {
            match step {
                "restarted" => fleet.restart(&[1, 2]).await,
                "forgotten" => drop(fleet.node(2).forget(&id(3)).await.unwrap()),
                _ => {}
            }
            sleep(HEALED_WITHIN).await;
            for host in [1, 2] {
                for from in [ALL, ReplayFrom::Earliest] {
                    assert_eq!(replayed(&mut fleet.open(host, Audit, from).await).await, "", "{step}");
                }
                assert_eq!(fleet.logs(host, later.clone()).await, "", "{step}");
                assert_eq!(fleet.logs(host, ALL).await, "a end", "{step}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_stopped_host_is_missed_if_an_earlier_epoch_has_messages_without_a_copy() {
    for crashes in [false, true] {
        let mut fleet = Fleet::with_history(&["", ""]).await;
        fleet.write(2, Instance::Events, "order");
        match crashes {
            true => fleet.lose_power(&[2]).await,
            false => _ = fleet.terminate(&[2]).await,
        }
        fleet.start(2).await;
        sleep(2 * HEALED_WITHIN).await;
        fleet.terminate(&[2]).await;
        sleep(HEALED_WITHIN).await;
        for (instance, expected) in [(Instance::Events, "lacks:n2"), (Audit, "")] {
            assert_eq!(
                replayed(&mut fleet.open(1, instance, ALL).await).await,
                expected,
                "{instance} {crashes}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_dead_host_is_read_in_any_zone_after_all_others_have_restarted_and_once_it_is_forgotten() {
    for zones in [["", "", ""], ["far", "near", "near"]] {
        let mut fleet = Fleet::with_history(&zones).await;
        let first = fleet.log(3, "a").await;
        fleet.restart(&[3]).await;
        let (second, later) = (fleet.log(3, "b").await, now());
        fleet.write(3, Audit, "record");
        fleet.log(3, "c").await;
        fleet.lose_power(&[3]).await;
        assert_eq!(fleet.logs(1, ALL).await, "a end b c lacks:n3");
        sleep(SIX_MINUTES).await;
        fleet.restart(&[1, 2]).await;
        for host in [1, 2] {
            assert_eq!(fleet.logs(host, ALL).await, "a end b c lacks:n3");
            for from in [later.clone(), after(second.clone()), ReplayFrom::After(second.clone())] {
                assert_eq!(fleet.logs(host, from.clone()).await, "c lacks:n3", "{from:?}");
            }
            assert_eq!(
                replayed(&mut fleet.open(host, Audit, later.clone()).await).await,
                "record lacks:n3"
            );
        }
        fleet.node(2).forget(&id(3)).await.unwrap();
        sleep(HEALED_WITHIN).await;
        assert_eq!(fleet.logs(1, ALL).await, "a end b c cut");
        assert_eq!(fleet.logs(1, after(first)).await, "end b c cut");
    }
}

/// The reader has just started, and has no gossip of the lost host yet. So its link ends seconds before that host is down.
#[tokio::test(start_paused = true)]
async fn a_lost_host_is_read_from_its_copy_at_any_time_before_it_is_found_down() {
    let mut was_asked_without_link = false;
    for seconds in 0..8 {
        let mut fleet = Fleet::with_history(&[""; 3]).await;
        fleet.log(3, "a").await;
        fleet.stop(1).await;
        fleet.start(1).await;
        let lost = || fleet.node(1).members().into_iter().find(|member| member.node == id(3));
        while !lost().is_some_and(|member| member.inbound && member.outbound) {
            sleep(SECOND / 100).await;
        }
        fleet.cut(&[1, 2], &[3]);
        sleep(seconds * SECOND).await;
        was_asked_without_link |= lost().is_some_and(|member| !member.outbound && member.state != MemberState::Down);
        assert_eq!(fleet.logs(1, ALL).await, "a lacks:n3", "after {seconds} s");
    }
    assert!(was_asked_without_link);
}

#[tokio::test(start_paused = true)]
async fn a_node_without_history_that_is_asked_during_a_cut_reads_the_history_of_others_afterwards() {
    let mut fleet = Fleet::plan(&[""; 2]);
    fleet.host(2).history_bytes = 1 << 30;
    fleet.start_all().await;
    fleet.is_one_mesh_after("the first start").await;
    fleet.log(2, "a").await;
    let cut = fleet.cut(&[1], &[2]);
    sleep(EVICTED_AFTER).await;
    let mut logs = fleet.open(1, Logging, ALL).await;
    assert_eq!(replayed(&mut logs).await, "lacks:n2");
    fleet.net.lift(cut);
    assert_eq!(replayed(&mut logs).await, "a");
}

#[tokio::test(start_paused = true)]
async fn only_replays_by_time_and_resumes_of_clients_read_history() {
    let fleet = Fleet::with_history(&[""; 2]).await;
    let first = fleet.log(2, "a").await;
    fleet.log(2, "b").await;
    sleep(EVICTED_AFTER).await;
    fleet.write(2, Logging, "c");
    for host in [1, 2] {
        assert_eq!(fleet.logs(host, ALL).await, "a b c");
        assert_eq!(fleet.logs(host, after(first.clone())).await, "b c");
        assert_eq!(fleet.logs(host, ReplayFrom::Earliest).await, "gap:1-2 c");
        assert_eq!(fleet.logs(host, ReplayFrom::Last(9)).await, "c");
        let own = fleet
            .node(host)
            .subscribe_from(Logging, [Pattern::new("t").unwrap()], ALL);
        assert_eq!(replayed(&mut own.await.unwrap().0).await, "gap:1-2 c");
        assert!(!fleet.node(host).is_on_disk(Logging));
    }
}

#[tokio::test(start_paused = true)]
async fn pieces_at_several_holders_are_joined_and_an_absent_piece_is_a_gap() {
    let mut fleet = Fleet::with_history(&[""; 3]).await;
    fleet.log(3, "a").await;
    sleep(EVICTED_AFTER).await;
    fleet.log(3, "b").await;
    let (first, second) = (fleet.holder_of(3), 3 - fleet.holder_of(3));
    fleet.stop(first).await;
    fleet.log(3, "c").await;
    fleet.lose_power(&[3]).await;
    sleep(HEALED_WITHIN).await;
    assert_eq!(
        fleet.logs(second, ALL).await,
        format!("gap:1-1 b c lacks:n{first} lacks:n3")
    );
    fleet.start(first).await;
    sleep(2 * HEALED_WITHIN).await;
    assert_eq!(fleet.logs(second, ALL).await, "a b c lacks:n3");

    let (file, bytes) = fleet.history_files(second, "logging/n3/").pop().unwrap();
    fleet.host(second).disk.flip(&file, bytes - 1);
    assert_eq!(fleet.logs(first, ALL).await, "a b lacks:n3");
}

/// No disk has taken the second line, so the copy has a hole, at which the resume waits.
#[tokio::test(start_paused = true)]
async fn a_resume_reads_the_rest_of_a_copy_once_the_writer_cannot_fill_its_hole() {
    for is_forgotten in [false, true] {
        let mut fleet = Fleet::with_history(&[""; 2]).await;
        let first = fleet.log(2, "a").await;
        for host in [1, 2] {
            fleet.host(host).disk.set_full(true);
        }
        fleet.log(2, "b").await;
        sleep(EVICTED_AFTER).await;
        fleet.host(1).disk.set_full(false);
        fleet.log(2, "c").await;
        sleep(HEALED_WITHIN).await;
        fleet.lose_power(&[2]).await;
        sleep(HEALED_WITHIN).await;
        let mut resumed = fleet.open(1, Logging, after(first)).await;
        assert_eq!(replayed(&mut resumed).await, "lacks:n2");
        if is_forgotten {
            fleet.node(1).forget(&id(2)).await.unwrap();
        } else {
            fleet.host(2).disk = RecordedDisk::default();
            fleet.start(2).await;
        }
        assert_eq!(replayed(&mut resumed).await, "gap:2-2 c cut", "{is_forgotten}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_resume_waits_for_a_member_instead_of_skipping_a_hole_in_its_copy() {
    let mut fleet = Fleet::with_history(&[""; 2]).await;
    let first = fleet.log(2, "a").await;
    fleet.log(2, "b").await;
    fleet.host(1).disk.set_full(true);
    let in_hole = now();
    fleet.log(2, "c").await;
    // The writer cannot read its disk to fill the hole.
    fleet.host(2).disk.fail_reads(Some(1));
    sleep(EVICTED_AFTER).await;
    fleet.host(1).disk.set_full(false);
    fleet.log(2, "d").await;
    sleep(HEALED_WITHIN).await;
    let cut = fleet.cut(&[1], &[2]);
    fleet.host(2).disk.fail_reads(None);
    sleep(HEALED_WITHIN).await;
    fleet.log(2, "e").await;
    let (mut resumed, mut by_time) = (
        fleet.open(1, Logging, after(first)).await,
        fleet.open(1, Logging, in_hole).await,
    );
    assert_eq!(replayed(&mut resumed).await, "b lacks:n2");
    assert_eq!(replayed(&mut by_time).await, "gap:3-3 d lacks:n2");
    fleet.net.lift(cut);
    assert_eq!(replayed(&mut resumed).await, "c d e");
    assert_eq!(replayed(&mut by_time).await, "e");
}

#[tokio::test(start_paused = true)]
async fn the_copy_gets_the_newest_lines_of_a_cut_first_and_then_the_others() {
    // Beyond the burst of the copy, and beyond the age of the backlog.
    for (megabytes, cut_for, is_quiet) in [
        (10, 20 * SECOND, false),
        (1, EVICTED_AFTER, false),
        (0, EVICTED_AFTER, true),
    ] {
        let mut fleet = Fleet::with_history(&[""; 2]).await;
        fleet.log(2, "before").await;
        let cut = fleet.cut(&[1], &[2]);
        sleep(HEALED_WITHIN).await;
        fleet.log(2, "cause").await;
        let noise = Draft::new(Topic::new("noise").unwrap(), "e").text("x".repeat(MIB / 16));
        for _ in 0..16 * megabytes {
            fleet.node(2).publish(Logging, &noise).unwrap();
        }
        sleep(cut_for).await;
        if !is_quiet {
            fleet.log(2, "newest").await;
        }
        fleet.net.lift(cut);
        fleet.is_one_mesh_after("the cut").await;
        sleep(20 * SECOND).await;
        fleet.terminate(&[2]).await;
        let expected = if is_quiet {
            "before cause end"
        } else {
            "before cause newest end"
        };
        assert_eq!(fleet.logs(1, ALL).await, expected, "{megabytes} MiB");
        let operations = fleet.host(1).disk.operations();
        let written_at = |text: &str| {
            operations.iter().position(|operation| {
                matches!(operation, Operation::Write { file, bytes, .. }
                    if file.contains("/logging/n2/") && String::from_utf8_lossy(bytes).contains(text))
            })
        };
        assert!(written_at("newest") < written_at("cause"));
    }
}

#[tokio::test(start_paused = true)]
async fn the_copy_has_what_a_failing_disk_has_not_taken() {
    for fault in [DiskFault::Full, DiskFault::ReadOnly, DiskFault::Hangs(10 * SIX_MINUTES)] {
        let mut fleet = Fleet::with_history(&[""; 2]).await;
        fleet.log(2, "a").await;
        fleet.host(2).disk.break_after(0, fault);
        fleet.log(2, "b").await;
        sleep(EVICTED_AFTER).await;
        fleet.host(2).disk.mend();
        fleet.log(2, "c").await;
        assert_eq!(fleet.problem(), None, "{fault:?}");
        assert!(fleet.logs(1, ALL).await.starts_with("a b c"), "{fault:?}");
        timeout(3 * SECOND, fleet.stop(2)).await.unwrap();
        fleet.host(2).disk = RecordedDisk::default();
        fleet.start(2).await;
        sleep(HEALED_WITHIN).await;
        fleet.log(2, "d").await;
        for host in [1, 2] {
            assert_eq!(fleet.logs(host, ALL).await, "a b c end d", "{fault:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn files_that_power_failures_have_emptied_hide_no_copy_and_no_loss() {
    for (hosts, all, second) in [(2, "a cut b cut", "b cut"), (1, "cut cut", "cut")] {
        let mut fleet = Fleet::with_history(&[""; 2][..hosts]).await;
        let mut since = ALL;
        for text in ["a", "b"] {
            since = now();
            fleet.log(hosts, text).await;
            let (file, _) = fleet.history_files(hosts, &format!("logging/n{hosts}/")).pop().unwrap();
            fleet.lose_power(&[hosts]).await;
            let (disk, file) = (&fleet.host(hosts).disk, Path::new(&file));
            disk.create_folder(file.parent().unwrap()).unwrap();
            disk.create(file).unwrap();
            disk.sync_folder(file.parent().unwrap()).unwrap();
            fleet.start(hosts).await;
            sleep(2 * HEALED_WITHIN).await;
        }
        for host in 1..=hosts {
            assert_eq!(fleet.logs(host, ALL).await, all);
            assert_eq!(fleet.logs(host, since.clone()).await, second);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_clean_stop_that_no_peer_has_seen_is_not_taken_for_a_crash() {
    for zones in [["", "", ""], ["far", "near", "near"]] {
        let mut fleet = Fleet::with_history(&zones).await;
        fleet.terminate(&[1, 2]).await;
        fleet.restart(&[3]).await;
        fleet.terminate(&[3]).await;
        for host in 1..=3 {
            fleet.start(host).await;
        }
        sleep(2 * HEALED_WITHIN).await;
        fleet.log(3, "a").await;
        fleet.lose_power(&[3]).await;
        sleep(SIX_MINUTES).await;
        assert_eq!(fleet.logs(2, ALL).await, "a lacks:n3");
        fleet.restart(&[1, 2]).await;
        for host in [1, 2] {
            assert_eq!(fleet.logs(host, ALL).await, "a lacks:n3");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_damaged_block_is_read_from_the_copy_while_the_writer_runs() {
    let mut fleet = Fleet::with_history(&[""; 2]).await;
    let noise = Draft::new(Topic::new("noise").unwrap(), "e").text("x".repeat(MIB / 4));
    for text in ["a", "b", "c", "d", "e"] {
        fleet.node(2).publish(Logging, &noise).unwrap();
        fleet.log(2, text).await;
    }
    fleet.restart(&[2]).await;
    fleet.log(2, "f").await;
    let mut with_damage = async |host| {
        let (file, bytes) = fleet.history_files(host, "logging/n2/").remove(0);
        fleet.host(host).disk.flip(&file, bytes / 2);
        [fleet.logs(1, ALL).await, fleet.logs(2, ALL).await]
    };
    assert_eq!(with_damage(2).await, ["a b c d e end f"; 2]);
    for found in with_damage(1).await {
        assert!(found.contains("gap:") && found.ends_with("e end f"), "{found}");
    }
}

#[tokio::test(start_paused = true)]
async fn packed_history_holds_more_than_its_size_at_writer_and_holder() {
    let mut fleet = Fleet::plan(&[""; 2]);
    fleet
        .hosts
        .values_mut()
        .for_each(|host| host.history_bytes = MIB as u64);
    fleet.start_all().await;
    fleet.is_one_mesh_after("the first start").await;
    let noise = Draft::new(Topic::new("noise").unwrap(), "e").text("x".repeat(MIB / 10));
    for _ in 0..20 {
        fleet.node(2).publish(Logging, &noise).unwrap();
        fleet.log(2, "a").await;
    }
    fleet.terminate(&[2]).await;
    assert_eq!(fleet.logs(1, ALL).await, "a ".repeat(20) + "end");
    assert_eq!(fleet.history_files(2, "logging/n2/").len(), 20);
}

#[tokio::test(start_paused = true)]
async fn what_no_history_has_is_reported() {
    let mut fleet = Fleet::with_history(&[""]).await;
    fleet.log(1, "a").await;
    for (bytes, text) in [(0, "unwritten"), (1 << 30, "b")] {
        fleet.host(1).history_bytes = bytes;
        fleet.restart(&[1]).await;
        fleet.log(1, text).await;
    }
    fleet.host(1).disk.set_full(true);
    let in_hole = now();
    fleet.log(1, "refused").await;
    sleep(EVICTED_AFTER).await;
    assert_eq!(fleet.logs(1, in_hole.clone()).await, "gap:2-2");
    fleet.host(1).disk.set_full(false);
    fleet.log(1, "c").await;
    sleep(EVICTED_AFTER).await;
    assert_eq!(fleet.logs(1, in_hole).await, "gap:2-2 c");
    assert_eq!(fleet.logs(1, ALL).await, "a end gap:1-1 end b gap:2-2 c");
    let last = fleet.log(1, "d").await;
    fleet.stop(1).await;
    let (file, _) = fleet.history_files(1, "logging/").pop().unwrap();
    // Without the mark of the end, and the last byte of `d`.
    let at = fleet
        .host(1)
        .disk
        .operations()
        .into_iter()
        .rev()
        .find_map(|operation| match operation {
            Operation::Write { file: written, at, .. } if written == file => Some(at),
            _ => None,
        });
    fleet.host(1).disk.cut(&file, at.unwrap() - 1);
    fleet.start(1).await;
    assert_eq!(
        fleet.logs(1, after(MessageId { seq: 2, ..last })).await,
        "c gap:4-4 end"
    );
}

#[tokio::test(start_paused = true)]
async fn a_stolen_host_is_read_with_a_new_secret_at_a_node_without_history_or_its_holder_is_named() {
    let mut fleet = Fleet::plan(&[""; 3]);
    for host in [2, 3] {
        fleet.host(host).history_bytes = 1 << 30;
    }
    fleet.host(3).is_ephemeral = true;
    fleet.start_all().await;
    fleet.is_one_mesh_after("the first start").await;
    fleet.log(3, "a").await;
    fleet.lose_power(&[3]).await;
    sleep(SIX_MINUTES).await;
    for host in [1, 2] {
        fleet.host(host).secret = Some("the secret after the theft, which is long enough");
    }
    fleet.restart(&[1, 2]).await;
    for host in [1, 2] {
        assert_eq!(fleet.logs(host, ALL).await, "a cut");
    }
    fleet.lose_power(&[2]).await;
    sleep(HEALED_WITHIN).await;
    assert!(fleet.logs(1, ALL).await.ends_with("lacks:n2"));
}

/// The hosts, `FLEET_NODES` or 12, run at the same time. n4 floods, and other programs fill the disks of n3 and n5.
#[tokio::test(start_paused = true)]
async fn ephemeral_hosts_a_flood_and_full_disks_keep_all_bounds_and_only_warn_of_the_disk() {
    let count: usize = std::env::var("FLEET_NODES").map_or(12, |nodes| nodes.parse().unwrap());
    let (hosts, capacity) = (Vec::from_iter(4..4 + count), (16 + count / 4) * MIB);
    let mut fleet = Fleet::with_history(&[""; 3]).await;
    for at in hosts.iter().copied() {
        fleet.hosts.insert(
            at,
            Machine {
                at,
                seed: Some(1),
                is_ephemeral: true,
                history_bytes: 1 << 30,
                ..Machine::default()
            },
        );
        fleet.start(at).await;
    }
    fleet.hosts.values().for_each(|host| host.disk.show_capacity(capacity));
    fleet.is_one_mesh_after("the start of the hosts").await;
    let used = |fleet: &Fleet, host| {
        fleet
            .history_files(host, "")
            .iter()
            .map(|(_, bytes)| bytes)
            .sum::<usize>()
    };
    // Random, because history packs its files before it deletes any.
    let mut rng = Rng::new(1);
    let mut flood = || {
        let text = String::from_iter((0..8 * 1024).map(|_| char::from(rng.within(32, 126) as u8)));
        Draft::new(Topic::new("flood").unwrap(), "e").text(text)
    };
    let sent_before = fleet.net.packets().bytes_from(4);
    for second in 0..8 {
        for host in [3, 5].into_iter().filter(|_| second == 1) {
            fleet.host(host).disk.create_folder(Path::new("/")).unwrap();
            let other = fleet.host(host).disk.create(Path::new("/other")).unwrap();
            other.write_at(&vec![0; capacity * 3 / 4], 0).unwrap();
        }
        for _ in 0..512 {
            fleet.node(4).publish(Logging, &flood()).unwrap();
        }
        for host in &hosts {
            fleet.write(*host, Logging, &format!("{host}.{second}"));
        }
        sleep(SECOND).await;
        for host in 1..=6 {
            assert!(used(&fleet, host) <= capacity / 10, "n{host}");
        }
    }
    let sent = fleet.net.packets().bytes_from(4) - sent_before;
    assert!(sent < 19 * MIB as u64, "{sent} bytes for a flood of 32 MiB");
    // The floor, rounded up by one file.
    assert!(used(&fleet, 3).max(used(&fleet, 5)) <= capacity / 80 + MIB / 3);
    for host in &hosts {
        assert!(
            fleet
                .history_files(*host, "")
                .iter()
                .all(|(name, _)| name.contains(&format!("/n{host}/")))
        );
    }

    fleet.lose_power(&hosts).await;
    sleep(SIX_MINUTES).await;
    for host in 1..=3 {
        let keys = Vec::from_iter(fleet.node(host).alerts().all().into_iter().map(|alert| alert.key));
        assert_eq!(keys, ["history_no_room:n3"]);
    }
    fleet.restart(&[1, 2, 3]).await;
    let logs = fleet.logs(3, ALL).await;
    let times = |word: &str| logs.split(' ').filter(|found| *found == word).count();
    for host in &hosts[1..] {
        assert!(
            (0..8).all(|second| times(&format!("{host}.{second}")) == 1),
            "n{host}: {logs}"
        );
    }
    assert_eq!((times("4.0"), times("4.7"), times("cut")), (0, 1, count), "{logs}");
}
