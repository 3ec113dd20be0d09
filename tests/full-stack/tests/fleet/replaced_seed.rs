//! The host that all name as their seed starts with an empty disk.

use std::time::Duration;

use bellwether_full_stack::workloads::Copies;
use bellwether_store::recorded_disk::RecordedDisk;
use tokio::time::sleep;

use crate::fleet::Fleet;
use crate::fleet::ledger::Ledger;

#[tokio::test(start_paused = true)]
async fn a_seed_with_an_empty_disk_is_ready_only_with_its_members() {
    let mut fleet = Fleet::plan(&[""; 3]);
    fleet.host(1).seed = Some(1);
    fleet.start_all().await;
    fleet.is_one_mesh_after("the first start").await;
    for turn in 0..6 {
        match turn % 3 {
            0 => fleet.lose_power(&[1]).await,
            1 => fleet.stop(1).await,
            _ => {
                fleet.node(1).retire().await.unwrap();
                fleet.stop(1).await;
            }
        }
        fleet.host(1).disk = RecordedDisk::default();
        std::fs::remove_dir_all(fleet.folder.path().join("1")).unwrap();
        // At another moment between two dials each time, and long enough for the longest pauses.
        sleep(Duration::from_millis(45_000 + 1_700 * turn)).await;
        fleet.start(1).await;
        fleet.ready(1).await;
        assert_eq!(fleet.node(1).members().len(), 3, "in turn {turn}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_seed_of_a_new_mesh_creates_a_stream_after_its_wait_and_does_not_wait_again() {
    let mut fleet = Fleet::plan(&[""]);
    fleet.host(1).seed = Some(1);
    fleet.start(1).await;
    sleep(Duration::from_secs(1)).await;
    assert!(fleet.node(1).readiness().waiting_for.contains("its own seed"));
    Ledger::create(fleet.node(1), "orders", Copies::Default).await;
    fleet.stop(1).await;
    fleet.start(1).await;
    sleep(Duration::from_secs(1)).await;
    assert!(fleet.node(1).readiness().ready);
}
