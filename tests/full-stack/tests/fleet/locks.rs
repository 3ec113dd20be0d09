//! Programs contend for a lock, on hosts whose clocks differ by an hour: one works at a time, a failover ends no work, and a lost
//! holder is replaced in time.

use std::sync::Arc;
use std::time::Duration;

use bellwether::Bus;
use bellwether::bus::Error;
use bellwether::streams::Bucket;
use bellwether_full_stack::rng::Rng;
use bellwether_full_stack::workloads::Copies;
use bellwether_lock::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::fleet::hosts::{Fleet, HEALED_WITHIN, number, seed};
use crate::fleet::requests::fleet_with_wrong_clocks;

/// The 20 s of a key, and the pause of a contender.
const REPLACED_WITHIN: Duration = Duration::from_secs(21);

/// One time that a program has worked under the lock.
#[derive(Debug, Clone, Copy)]
struct Turn {
    host: usize,
    revision: u64,
    began: Instant,
    ended: Option<Instant>,
}

#[derive(Clone, Default)]
struct Turns(Arc<Mutex<Vec<Turn>>>);

/// Notes the end of a turn when its work is dropped.
struct Working(Turns, usize);

impl Drop for Working {
    fn drop(&mut self) {
        self.0.0.lock()[self.1].ended = Some(Instant::now());
    }
}

impl Turns {
    /// Works for this long whenever it gets the lock, until the result is dropped.
    fn contend(&self, host: usize, bus: Bus, time: Duration) -> JoinSet<()> {
        let turns = self.clone();
        let mut task = JoinSet::new();
        task.spawn(async move {
            loop {
                let work = |revision| {
                    let working = turns.begin(host, revision);
                    async move {
                        sleep(time).await;
                        drop(working);
                    }
                };
                let outcome = bus.with_lock("scheduler", "test", work).await;
                if let Err(Error::Failed(cause)) = outcome {
                    return println!("n{host} ends: {cause}");
                }
                sleep(Duration::from_secs(1)).await;
            }
        });
        task
    }

    fn begin(&self, host: usize, revision: u64) -> Working {
        let mut turns = self.0.lock();
        turns.push(Turn {
            host,
            revision,
            began: Instant::now(),
            ended: None,
        });
        Working(self.clone(), turns.len() - 1)
    }

    /// All turns, which must follow one after the other.
    fn checked(&self) -> Vec<Turn> {
        let turns = self.0.lock().clone();
        for pair in turns.windows(2) {
            assert!(pair[0].ended.is_some_and(|end| end <= pair[1].began), "{pair:?}");
            assert!(pair[0].revision < pair[1].revision, "{pair:?}");
        }
        turns
    }
}

async fn fleet_with_locks(hosts: usize) -> Fleet {
    let fleet = fleet_with_wrong_clocks(&vec![""; hosts]).await;
    let bucket = Bucket::new("locks").unwrap();
    let created = Copies::Default.create(fleet.node(1), bucket.stream(), bucket.settings(1).unwrap());
    created.await.unwrap();
    sleep(HEALED_WITHIN).await;
    fleet
}

fn home_at(fleet: &Fleet, host: usize) -> usize {
    let bucket = Bucket::new("locks").unwrap();
    number(&fleet.node(host).streams().get(bucket.stream()).unwrap().home)
}

/// Ends the node of the home, whose next one has another clock.
async fn end_home(fleet: &mut Fleet, home: usize, is_clean: bool) {
    match is_clean {
        true => fleet.stop(home).await,
        false => fleet.lose_power(&[home]).await,
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_home_with_another_clock_ends_no_work() {
    let mut fleet = fleet_with_locks(3).await;
    for round in 0..6 {
        let home = home_at(&fleet, 1);
        let others = Vec::from_iter((1..=3).filter(|host| *host != home));
        let turns = Turns::default();
        let contend = |host: &usize| turns.contend(*host, fleet.node(*host).bus(), Duration::from_hours(1));
        let contenders = Vec::from_iter(others.iter().map(contend));
        sleep(Duration::from_secs(5)).await;
        end_home(&mut fleet, home, round % 2 == 0).await;
        sleep(Duration::from_secs(40)).await;
        assert_ne!(home_at(&fleet, others[0]), home);
        let all = turns.checked();
        assert!(matches!(all[..], [Turn { ended: None, .. }]), "round {round}: {all:?}");
        drop(contenders);
        fleet.start(home).await;
        sleep(REPLACED_WITHIN.max(HEALED_WITHIN)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_holder_that_is_lost_with_the_home_is_replaced_when_its_key_has_expired() {
    let mut fleet = fleet_with_locks(3).await;
    for round in 0..6 {
        let home = home_at(&fleet, 1);
        let turns = Turns::default();
        let contend = |host: usize| turns.contend(host, fleet.node(host).bus(), Duration::from_hours(1));
        let holder = contend(home);
        sleep(Duration::from_secs(5)).await;
        let contenders = Vec::from_iter((1..=3).filter(|host| *host != home).map(contend));
        drop(holder);
        let lost = Instant::now();
        end_home(&mut fleet, home, round % 2 == 1).await;
        sleep(Duration::from_secs(30)).await;
        let all = turns.checked();
        assert_eq!((all.len(), all[0].host), (2, home), "round {round}: {all:?}");
        // Its last renewal was at most 2 s before.
        let expected = Duration::from_secs(17)..=REPLACED_WITHIN;
        let waited = all[1].began - lost;
        assert!(expected.contains(&waited), "round {round}: {waited:?}");
        drop(contenders);
        fleet.start(home).await;
        sleep(REPLACED_WITHIN.max(HEALED_WITHIN)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn one_program_works_at_a_time_through_cuts_stops_and_power_failures() {
    let mut fleet = fleet_with_locks(4).await;
    let mut rng = Rng::new(seed());
    let turns = Turns::default();
    let contend = |fleet: &Fleet, host: usize| {
        let time = Duration::from_secs([1, 8, 25, 50][host - 1]);
        turns.contend(host, fleet.node(host).bus(), time)
    };
    let mut contenders = Vec::from_iter((1..=4).map(|host| contend(&fleet, host)));
    for _ in 0..12 {
        sleep(Duration::from_millis(rng.within(15_000, 30_000))).await;
        let last_holder = turns.checked().last().unwrap().host;
        let host = *rng.pick(&[last_holder, home_at(&fleet, last_holder)]);
        let outage = Duration::from_millis(rng.within(1_000, 40_000));
        if rng.in_thousand(500) {
            let cut = fleet.cut(&[host], &Vec::from_iter((1..=4).filter(|other| *other != host)));
            sleep(outage).await;
            fleet.net.lift(cut);
        } else {
            contenders[host - 1].shutdown().await;
            end_home(&mut fleet, host, rng.in_thousand(500)).await;
            sleep(outage).await;
            fleet.start(host).await;
            contenders[host - 1] = contend(&fleet, host);
        }
    }
    let healed = Instant::now();
    sleep(Duration::from_secs(90)).await;
    assert!(turns.checked().last().unwrap().began > healed);
    let have_ended = contenders.iter_mut().filter_map(JoinSet::try_join_next);
    assert_eq!(have_ended.count(), 0, "a contender has given up");
}
