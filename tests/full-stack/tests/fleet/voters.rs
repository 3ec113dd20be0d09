//! Streams get voters that can write and can reach each other, and processes get the copies of their streams.

use std::collections::BTreeSet;

use bellwether::processes::{ProcessSettings, Step};
use bellwether::streams::{Keeps, SetOptions, StreamName};
use bellwether_full_stack::workloads::Copies;
use bellwether_store::recorded_disk::DiskFault;
use tokio::time::sleep;

use crate::fleet::ledger::Ledger;
use crate::fleet::{Fleet, HEALED_WITHIN};

/// Four hosts, and a stream at n1 to which nobody writes. Also returns its holders.
async fn quiet_stream() -> (Fleet, Ledger, [usize; 2]) {
    let mut fleet = Fleet::plan(&[""; 4]);
    fleet.hosts.values().for_each(|host| host.disk.show_capacity(1 << 30));
    fleet.start_all().await;
    fleet.is_one_mesh_after("the first start").await;
    let ledger = Ledger::create(fleet.node(1), "orders", Copies::Default).await;
    sleep(HEALED_WITHIN).await;
    let keepers = Vec::from_iter(ledger.keepers(fleet.node(1)));
    (fleet, ledger, [keepers[1], keepers[2]])
}

#[tokio::test(start_paused = true)]
async fn a_quiet_stream_leaves_a_disk_that_another_program_has_filled() {
    let (fleet, ledger, [full, _]) = quiet_stream().await;
    let disk = &fleet.hosts[&full].disk;
    disk.show_capacity(disk.used());
    sleep(HEALED_WITHIN).await;
    let others = BTreeSet::from_iter((1..=4).filter(|host| *host != full));
    assert_eq!(ledger.keepers(fleet.node(1)), others);
}

#[tokio::test(start_paused = true)]
async fn a_stop_does_not_count_on_a_voter_whose_disk_has_just_failed() {
    for (fault, stops_home) in [DiskFault::ReadOnly, DiskFault::Full]
        .into_iter()
        .flat_map(|fault| [(fault, false), (fault, true)])
    {
        let (mut fleet, ledger, [broken, sound]) = quiet_stream().await;
        fleet.host(broken).disk.break_after(0, fault);
        let stopping = if stops_home { 1 } else { sound };
        let left = fleet.terminate(&[stopping]).await;
        assert!(left.is_empty(), "{left:?}");
        ledger
            .check(fleet.node(broken), &format!("{fault:?} and the stop of n{stopping}"))
            .await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_host_with_a_read_only_disk_creates_streams_elsewhere_and_retires() {
    let (mut fleet, old, _) = quiet_stream().await;
    fleet.host(1).disk.break_after(0, DiskFault::ReadOnly);
    // The file is on the real disk, which refuses to remove a folder in its place.
    let members = fleet.folder.path().join("1/members.json");
    std::fs::remove_file(&members).unwrap();
    std::fs::create_dir(&members).unwrap();
    let new = Ledger::create(fleet.node(1), "invoices", Copies::Default).await;
    fleet.node(1).retire().await.unwrap();
    fleet.remove(1).await;
    for ledger in [old, new] {
        ledger.check(fleet.node(2), "the retiring").await;
        assert_eq!(ledger.keepers(fleet.node(2)), [2, 3, 4].into());
    }
}

#[tokio::test(start_paused = true)]
async fn streams_survive_a_server_although_two_branch_hosts_have_no_link() {
    for is_cut_first in [true, false] {
        let (mut fleet, mut ledgers) = (Fleet::of(&[""; 5]).await, Vec::new());
        if is_cut_first {
            fleet.cut(&[4], &[5]);
            sleep(2 * HEALED_WITHIN).await;
        }
        for nth in 0..24 {
            ledgers.push(Ledger::create(fleet.node(1), &format!("s{nth}"), Copies::Default).await);
        }
        fleet.cut(&[4], &[5]);
        sleep(2 * HEALED_WITHIN).await;
        fleet.lose_power(&[1]).await;
        for ledger in ledgers {
            ledger.check(fleet.node(2), "the loss of n1").await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_process_follows_the_copies_of_its_stream_until_somebody_chooses_its_own() {
    for first in [Copies::Default, Copies::Chosen(0)] {
        let fleet = Fleet::of(&[""; 4]).await;
        let (streams, processes) = (fleet.node(2).streams(), fleet.node(2).processes());
        let orders = Ledger::create(fleet.node(1), "orders", first).await.name;
        let names = ["follows", "defined", "changed"].map(|name| StreamName::new(name).unwrap());
        let define = async |name: &StreamName, copies: Option<usize>| {
            let mut settings = ProcessSettings::new(orders.clone(), "placed", [Step::new("ship")]);
            let mut keeps = Keeps::default();
            (settings.copies, keeps.copies) = (copies.unwrap_or(0), copies.is_none());
            processes.set_with(name, settings, keeps).await.unwrap();
        };
        let set_copies = async |name: &StreamName, copies: usize| {
            let mut settings = streams.get(name).unwrap().settings;
            (settings.copies, settings.process) = (copies, None);
            streams.set_with(name, settings, SetOptions::default()).await.unwrap();
            sleep(HEALED_WITHIN).await;
        };
        for name in &names {
            define(name, None).await;
        }
        define(&names[1], Some(1)).await;
        set_copies(&names[2], 1).await;
        for copies in [3, 2] {
            set_copies(&orders, copies).await;
            let found = names
                .each_ref()
                .map(|name| processes.get(name).unwrap().settings.copies);
            assert_eq!(found, [copies, 1, 1], "{first:?}");
            for name in &names {
                define(name, None).await;
            }
        }
        assert_eq!(processes.get(&names[0]).unwrap().version, 1);
    }
}
