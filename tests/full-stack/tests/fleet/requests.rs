//! Requests across cuts and restarts, between hosts whose clocks differ by an hour: none is delivered late, and none in time is withheld.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bellwether::bus::{Cursor, Error, Hosts, LifeState, Unanswered};
use bellwether::members::Life;
use bellwether::{Bus, Draft, Instance, Topic};
use bellwether_full_stack::clock;
use bellwether_full_stack::rng::Rng;
use bellwether_lock::Mutex;
use bellwether_message::RequestTerms;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::fleet::hosts::{Fleet, HEALED_WITHIN, SIX_MINUTES, seed};

const HOUR_MS: i64 = 3_600_000;
const SHORT: Duration = Duration::from_secs(2);
const LONG: Duration = Duration::from_secs(3_000);
/// A link survives a cut of this length, and then delivers what was written to it.
const TOLERATED: Duration = Duration::from_secs(6);

/// Hosts whose clocks are right, an hour behind, an hour ahead, and so on.
pub(super) async fn fleet_with_wrong_clocks(zones: &[&'static str]) -> Fleet {
    let mut fleet = Fleet::plan(zones);
    for host in fleet.numbers() {
        fleet.host(host).own_clock = Some(host);
        clock::set(host, [HOUR_MS, 0, -HOUR_MS][host % 3]);
    }
    fleet.start_all().await;
    sleep(HEALED_WITHIN).await;
    fleet
}

/// What a responder has got over all its runs: the numbers of the requests with the time of their arrival, and its last cursor.
#[derive(Clone, Default)]
struct Responder(Arc<Mutex<Got>>);

#[derive(Default)]
struct Got {
    requests: Vec<(usize, Instant)>,
    cursor: Option<Cursor>,
}

impl Responder {
    /// Runs until the result is dropped.
    async fn start(&self, bus: Bus) -> JoinSet<()> {
        let cursor = self.0.lock().cursor.clone();
        let bus = cursor.map_or(bus.clone(), |cursor| bus.after(cursor));
        let mut requests = bus.subscribe::<usize>("deploy").await.unwrap();
        let got = self.0.clone();
        let mut task = JoinSet::new();
        task.spawn(async move {
            while let Some(item) = requests.next().await {
                if let Ok(request) = item {
                    got.lock().requests.push((request.payload, Instant::now()));
                    got.lock().cursor = requests.cursor();
                    // Its node may be stopping.
                    let _ = request.reply(&true).await;
                }
            }
        });
        task
    }
}

/// Publishes requests at n1, whether or not it knows of a responder.
#[derive(Default)]
struct Asker {
    /// By number: when each was sent, and its time limit.
    sent: Vec<(Instant, Duration)>,
    must_arrive: BTreeSet<usize>,
}

impl Asker {
    async fn ask(&mut self, fleet: &Fleet, time: Duration, is_healthy: bool) {
        let end = Instant::now() + time;
        while Instant::now() < end {
            for limit in [SHORT, LONG] {
                let number = self.sent.len();
                let draft = Draft::new(Topic::new("deploy").unwrap(), "e").json_of(&number).unwrap();
                let mut request = draft.reply_to("events/_inbox:nobody");
                let terms = RequestTerms {
                    time_limit: Some(limit),
                    ..RequestTerms::default()
                };
                terms.write(&mut request.headers).unwrap();
                fleet.node(1).publish(Instance::Events, &request).unwrap();
                self.sent.push((Instant::now(), limit));
                self.must_arrive.extend((is_healthy || limit == LONG).then_some(number));
            }
            sleep(Duration::from_millis(700)).await;
        }
    }

    fn check(&self, responder: &Responder, event: &str) {
        let requests = &responder.0.lock().requests;
        for (number, arrived) in requests {
            let (sent, limit) = self.sent[*number];
            let age = *arrived - sent;
            assert!(age <= limit + TOLERATED, "{event}: {number} came after {age:?}");
        }
        let arrived = BTreeSet::from_iter(requests.iter().map(|(number, _)| *number));
        let lacking = Vec::from_iter(self.must_arrive.difference(&arrived));
        assert!(
            lacking.is_empty(),
            "{event}: {lacking:?} of {} are withheld",
            self.sent.len()
        );
    }
}

#[tokio::test(start_paused = true)]
async fn no_request_is_late_and_none_in_time_is_withheld() {
    for zones in [[""; 5], ["x", "x", "y", "y", "y"]] {
        let mut fleet = fleet_with_wrong_clocks(&zones).await;
        let mut rng = Rng::new(seed());
        let mut asker = Asker::default();
        let responders: [Responder; 5] = Default::default();
        let mut running = Vec::new();
        for (host, responder) in (1..).zip(&responders) {
            running.push(responder.start(fleet.node(host).bus()).await);
        }
        asker.ask(&fleet, SHORT, true).await;
        for round in 0..12 {
            let host = rng.within(2, 5) as usize;
            let length = Duration::from_secs(*rng.pick(&[4, 15, 30]));
            let side = match round % 6 {
                0 => vec![host],
                1 => vec![3, 4, 5],
                _ => vec![1],
            };
            let event = format!("round {round} in {zones:?}: n{host}, {length:?}");
            if round % 6 < 3 {
                let others = Vec::from_iter((1..=5).filter(|other| !side.contains(other)));
                let cut = fleet.cut(&side, &others);
                asker.ask(&fleet, length, false).await;
                fleet.net.lift(cut);
            } else {
                running[host - 1].shutdown().await;
                match round % 6 {
                    3 => fleet.stop(host).await,
                    4 => fleet.lose_power(&[host]).await,
                    // Only the program is away.
                    _ => {}
                }
                asker.ask(&fleet, length, false).await;
                if round % 6 < 5 {
                    fleet.start(host).await;
                }
                running[host - 1] = responders[host - 1].start(fleet.node(host).bus()).await;
            }
            asker.ask(&fleet, 3 * HEALED_WITHIN, false).await;
            // No time that the node has told before may count for its later requests.
            clock::set(1, -HOUR_MS);
            asker.ask(&fleet, SHORT, true).await;
            sleep(SHORT).await;
            for (host, responder) in (1..).zip(&responders) {
                asker.check(responder, &format!("at n{host}, {event}"));
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_host_that_was_called_down_does_not_run_the_request_if_it_returns_in_time() {
    let fleet = fleet_with_wrong_clocks(&[""; 3]).await;
    let responders: [Responder; 2] = Default::default();
    let _running = [
        responders[0].start(fleet.node(2).bus()).await,
        responders[1].start(fleet.node(3).bus()).await,
    ];
    let cut = fleet.cut(&[3], &[1, 2]);
    sleep(2 * HEALED_WITHIN).await;
    let bus = fleet.node(2).bus().with_timeout(SIX_MINUTES);
    let named = Hosts::all().named("n2").named("n3");
    let answers = bus.request_all::<bool>(&named, "deploy", &1).await.unwrap();
    assert_eq!(answers.unanswered["n3"], Unanswered::Away(LifeState::Down));
    let bus = bus.with_timeout(Duration::from_secs(60));
    let asking = tokio::spawn(async move { bus.request_all::<bool>(&Hosts::all(), "deploy", &2).await });
    sleep(SHORT).await;
    fleet.net.lift(cut);
    let unanswered = Vec::from_iter(asking.await.unwrap().unwrap().unanswered.into_values());
    assert_eq!(unanswered, [Unanswered::Silent, Unanswered::Away(LifeState::Down)]);
    assert_eq!(responders.map(|responder| responder.0.lock().requests.len()), [2, 0]);
    assert_eq!(fleet.node(3).counters(Instance::Events).withheld_requests.value(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_request_to_all_at_a_node_that_has_just_restarted_reaches_the_selected_hosts() {
    let mut fleet = Fleet::of(&[""; 3]).await;
    let responder = Responder::default();
    let _running = responder.start(fleet.node(2).bus()).await;
    sleep(2 * HEALED_WITHIN).await;
    fleet.stop(3).await;
    fleet.start(3).await;
    let named = Hosts::all().named("n2");
    let answers = fleet
        .node(3)
        .bus()
        .request_all::<bool>(&named, "deploy", &1)
        .await
        .unwrap();
    assert!(answers.is_complete() && answers.replies.len() == 1, "{answers:?}");
}

#[tokio::test(start_paused = true)]
async fn a_member_that_a_restarted_node_cannot_reach_is_listed_as_down() {
    let mut fleet = Fleet::of(&[""; 3]).await;
    sleep(2 * HEALED_WITHIN).await;
    fleet.cut(&[1], &[3]);
    fleet.stop(3).await;
    fleet.start(3).await;
    sleep(2 * HEALED_WITHIN).await;
    let lives = fleet.node(3).member_lives().into_iter().map(|member| member.life);
    assert_eq!(Vec::from_iter(lives), [Life::Down, Life::Alive, Life::Alive]);
    assert!(fleet.node(3).forget_down().await.unwrap().is_empty(), "others reach it");
}

#[tokio::test(start_paused = true)]
async fn a_request_is_delivered_or_refused_while_its_responder_joins() {
    let mut fleet = Fleet::plan(&[""; 2]);
    fleet.start(1).await;
    let bus = fleet.node(1).bus();
    let asking = tokio::spawn(async move {
        loop {
            match bus.request::<bool>("deploy", &0).await {
                Err(Error::NoResponders) => sleep(Duration::from_millis(1)).await,
                outcome => return outcome,
            }
        }
    });
    fleet.start(2).await;
    let _running = Responder::default()
        .start(fleet.node(2).bus().in_queue("deployers"))
        .await;
    assert!(asking.await.unwrap().unwrap());
}
