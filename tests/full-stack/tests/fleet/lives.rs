//! The life of members: stopped, down, crashing, forgotten and ephemeral nodes.

use std::time::Duration;

use bellwether::members::{ForgetError, Life};
use bellwether::streams::{StreamName, StreamSettings};
use bellwether::{Instance, Pattern};
use bellwether_full_stack::workloads::Copies;
use tokio::time::sleep;

use crate::fleet::ledger::Ledger;
use crate::fleet::{Fleet, HEALED_WITHIN, id, number};

const MINUTE: Duration = Duration::from_secs(60);
/// Time within which all nodes act on a notice.
const AT_ONCE: Duration = Duration::from_secs(3);

impl Fleet {
    /// Checks how all running nodes list a host, and which alerts they have.
    #[track_caller]
    pub(super) fn all_see(&self, host: usize, life: Option<Life>, alerts: &[&str]) {
        for at in self.running() {
            let mut lives = self.node(at).member_lives().into_iter();
            let listed = lives.find(|member| member.node == id(host));
            assert_eq!(listed.map(|member| member.life), life, "at n{at}");
            assert_eq!(self.open_alerts(at), alerts, "at n{at}");
        }
    }

    /// Lasting hosts, and a last one that is ephemeral.
    async fn with_ephemeral(lasting: usize) -> Self {
        let mut fleet = Self::plan(&vec![""; lasting + 1]);
        fleet.host(lasting + 1).is_ephemeral = true;
        fleet.start_all().await;
        fleet.is_one_mesh_after("the first start").await;
        fleet
    }
}

#[tokio::test(start_paused = true)]
async fn a_stopped_node_stays_listed_and_has_an_alert_until_it_is_forgotten() {
    let mut fleet = Fleet::of(&[""; 3]).await;
    fleet.stop(3).await;
    sleep(9 * MINUTE).await;
    fleet.all_see(3, Some(Life::Stopped), &[]);
    sleep(MINUTE + AT_ONCE).await;
    fleet.all_see(3, Some(Life::Stopped), &["node_stopped:n3"]);

    // Both at once, so that only their disks know it.
    fleet.terminate(&[1, 2]).await;
    for host in [1, 2] {
        fleet.start(host).await;
    }
    sleep(HEALED_WITHIN).await;
    fleet.all_see(3, Some(Life::Stopped), &["node_stopped:n3"]);

    fleet.node(2).forget(&id(3)).await.unwrap();
    sleep(AT_ONCE).await;
    fleet.all_see(3, None, &[]);
    fleet.start(3).await;
    fleet.is_one_mesh_after("the return of the forgotten node").await;
    fleet.all_see(3, Some(Life::Alive), &[]);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_announced_its_return_is_missed_only_after_that_time() {
    let mut fleet = Fleet::of(&[""; 3]).await;
    for (host, away) in [(1, 15 * MINUTE), (3, MINUTE)] {
        fleet.node(host).announce_stop(away).await;
        fleet.stop(host).await;
        sleep(away - AT_ONCE).await;
        fleet.all_see(host, Some(Life::Stopped), &[]);
        sleep(2 * AT_ONCE).await;
        fleet.all_see(host, Some(Life::Stopped), &[&format!("node_stopped:n{host}")]);
        fleet.start(host).await;
        fleet.is_one_mesh_after("its return").await;
        fleet.all_see(host, Some(Life::Alive), &[]);
    }
}

#[tokio::test(start_paused = true)]
async fn forgetting_a_node_ends_its_alerts_and_replaces_its_copies_at_once() {
    for loses_power in [true, false] {
        let mut fleet = Fleet::of(&[""; 4]).await;
        let ledger = Ledger::create(fleet.node(1), "orders", Copies::Default).await;
        sleep(AT_ONCE).await;
        let gone = *ledger.keepers(fleet.node(1)).last().unwrap();
        let refused = fleet.node(1).forget(&id(gone)).await;
        assert_eq!(refused, Err(ForgetError::Runs { node: id(gone) }));
        match loses_power {
            true => fleet.lose_power(&[gone]).await,
            false => fleet.stop(gone).await,
        }
        sleep(HEALED_WITHIN).await;
        match loses_power {
            true => fleet.all_see(gone, Some(Life::Down), &[&format!("node_failure:n{gone}")]),
            false => fleet.all_see(gone, Some(Life::Stopped), &[]),
        }
        assert!(ledger.keepers(fleet.node(1)).contains(&gone));

        fleet.node(fleet.running()[2]).forget(&id(gone)).await.unwrap();
        sleep(AT_ONCE).await;
        fleet.all_see(gone, None, &[]);
        assert_eq!(ledger.keepers(fleet.node(1)), fleet.running().into_iter().collect());
        sleep(MINUTE).await;
        fleet.all_see(gone, None, &[]);

        fleet.start(gone).await;
        fleet.is_one_mesh_after("the return of the forgotten node").await;
        fleet.all_see(gone, Some(Life::Alive), &[]);
        ledger.check(fleet.node(gone), "its return").await;
    }
}

#[tokio::test(start_paused = true)]
async fn three_crashes_raise_an_alert_but_three_restarts_do_not() {
    let mut fleet = Fleet::of(&[""; 3]).await;
    for loses_power in [false, false, false, true, true, true] {
        fleet.all_see(1, Some(Life::Alive), &[]);
        match loses_power {
            true => fleet.lose_power(&[1]).await,
            false => fleet.stop(1).await,
        }
        fleet.start(1).await;
        sleep(HEALED_WITHIN).await;
    }
    fleet.all_see(1, Some(Life::Alive), &["node_crashing:n1"]);
    sleep(10 * MINUTE).await;
    fleet.all_see(1, Some(Life::Alive), &[]);
}

#[tokio::test(start_paused = true)]
async fn an_ephemeral_node_keeps_no_stream() {
    let mut fleet = Fleet::with_ephemeral(2).await;
    let mut ledgers = Vec::new();
    for (name, copies) in [
        ("a", Copies::Default),
        ("b", Copies::Chosen(0)),
        ("c", Copies::Chosen(1)),
    ] {
        ledgers.push(Ledger::create(fleet.node(3), name, copies).await);
    }
    sleep(HEALED_WITHIN).await;
    let copies = ledgers.iter().map(|ledger| ledger.info(fleet.node(3)).settings.copies);
    assert_eq!(Vec::from_iter(copies), [0, 0, 1]);

    // Not even when no other node is there to take the copy.
    let home = number(&ledgers[2].info(fleet.node(3)).home);
    fleet.stop(3 - home).await;
    sleep(2 * MINUTE).await;
    fleet.stop(home).await;
    for ledger in &ledgers {
        assert!(!ledger.keepers(fleet.node(3)).contains(&3) && !ledger.disks(&fleet).contains(&3));
    }
    let (name, streams) = (StreamName::new("d").unwrap(), fleet.node(3).streams());
    let settings = StreamSettings::new(Instance::Events, [Pattern::new("d").unwrap()]);
    let refused = streams.set(&name, settings).await.unwrap_err().to_string();
    assert!(
        refused.contains("ephemeral") && streams.get(&name).is_none(),
        "{refused}"
    );
}

#[tokio::test(start_paused = true)]
async fn an_ephemeral_node_goes_without_a_trace_and_returns_without_a_seed() {
    let mut fleet = Fleet::with_ephemeral(2).await;
    fleet.host(3).seed = None;
    for loses_power in [false, true] {
        match loses_power {
            true => fleet.lose_power(&[3]).await,
            false => fleet.stop(3).await,
        }
        sleep(HEALED_WITHIN).await;
        fleet.all_see(3, loses_power.then_some(Life::Down), &[]);
        sleep(11 * MINUTE).await;
        fleet.all_see(3, None, &[]);
        for host in [1, 2] {
            assert_eq!(fleet.node(host).missing_members(), []);
            let alerts = fleet.node(host).alerts().all();
            assert!(alerts.is_empty(), "{alerts:?}");
        }
        fleet.start(3).await;
        fleet.is_one_mesh_after("its return").await;
        fleet.all_see(3, Some(Life::Alive), &[]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_without_seeds_that_has_stopped_cleanly_is_ready_alone_but_creates_no_second_stream() {
    let mut fleet = Fleet::of(&[""; 3]).await;
    fleet.stop(1).await;
    let ledger = Ledger::create(fleet.node(2), "orders", Copies::Chosen(1)).await;
    let cut = fleet.cut(&[1], &[2, 3]);
    fleet.start(1).await;
    assert!(!fleet.node(1).readiness().ready);
    sleep(Duration::from_secs(5)).await;
    assert!(fleet.node(1).readiness().ready, "{:?}", fleet.node(1).readiness());

    let (streams, settings) = (fleet.node(1).streams(), ledger.info(fleet.node(2)).settings);
    let created = Copies::Chosen(0).create(fleet.node(1), &ledger.name, settings).await;
    assert!(created.is_err() && streams.get(&ledger.name).is_none(), "{created:?}");
    fleet.net.lift(cut);
    sleep(HEALED_WITHIN).await;
    fleet.is_one_mesh_after("the end of the cut").await;
    ledger.check(fleet.node(1), "the end of the cut").await;
}

#[tokio::test(start_paused = true)]
async fn the_version_of_an_absent_member_is_known_however_it_has_gone_and_to_hosts_that_never_saw_it() {
    let check = |fleet: &Fleet, absent: &[usize]| {
        for host in fleet.running() {
            let mesh = fleet.node(host).internals().mesh().unwrap();
            assert_eq!(
                Vec::from_iter(mesh.absent_members().iter().map(number)),
                absent,
                "at n{host}"
            );
            for member in mesh.lives() {
                let version = mesh.version_of(&member.node, member.epoch);
                assert_eq!(
                    version.as_deref(),
                    Some(env!("CARGO_PKG_VERSION")),
                    "{member:?} at n{host}"
                );
            }
        }
    };
    let mut fleet = Fleet::plan(&["fra", "fra", "fra", "nyc", "fra"]);
    for host in 1..=4 {
        fleet.start(host).await;
    }
    fleet.is_one_mesh_after("the first start").await;
    fleet.stop(2).await;
    fleet.lose_power(&[3, 4]).await;
    sleep(6 * MINUTE).await;
    fleet.start(5).await;
    sleep(MINUTE).await;
    check(&fleet, &[2, 3, 4]);
    // Nobody is left to write a notice about n5.
    fleet.lose_power(&[1, 5]).await;
    fleet.start(1).await;
    sleep(MINUTE).await;
    check(&fleet, &[2, 3, 4, 5]);
}
