//! Large meshes: what each node sends and raises when all start, restart in turn, and lose many at once.
//!
//! `scripts/soak crowd` runs the first test with 256 nodes.

use std::time::Duration;

use bellwether::status::MemberState;
use bellwether::{Instance, Pattern};
use tokio::time::{Instant, sleep};

use crate::fleet::{Fleet, HEALED_WITHIN, Machine};

const MINUTE: Duration = Duration::from_secs(60);
/// Bytes a second for dials to nodes that are away, however many these are: four at a time, each with some packets of 1,200 B.
const DIALS_TO_ABSENT: f64 = 20_000.0;
/// The same after eight minutes, when only a few remembered members are still dialed.
const DIALS_TO_REMEMBERED: f64 = 900.0;

/// The number of nodes: `FLEET_NODES`, or 24.
fn size() -> usize {
    std::env::var("FLEET_NODES").map_or(24, |nodes| nodes.parse().unwrap())
}

/// What the nodes have sent up to a moment.
struct Meter {
    began: Instant,
    bytes: Vec<(usize, u64)>,
}

impl Fleet {
    fn meter(&self) -> Meter {
        let packets = self.net.packets();
        let bytes = self
            .hosts
            .iter()
            .map(|(host, machine)| (*host, packets.bytes_from(machine.at)));
        Meter {
            began: Instant::now(),
            bytes: bytes.collect(),
        }
    }

    /// The most that a running node has sent since then, in bytes, and the seconds that have passed.
    fn most_since(&self, meter: &Meter) -> (f64, f64) {
        let (packets, running) = (self.net.packets(), self.running());
        let sent = meter.bytes.iter().filter(|(host, _)| running.contains(host));
        let sent = sent.map(|(host, before)| packets.bytes_from(self.hosts[host].at) - before);
        (sent.max().unwrap() as f64, meter.began.elapsed().as_secs_f64())
    }

    /// The most that a node sends in the time that follows, in bytes a second.
    async fn rate_for(&self, time: Duration) -> f64 {
        let meter = self.meter();
        sleep(time).await;
        let (bytes, seconds) = self.most_since(&meter);
        bytes / seconds
    }

    /// The most alerts that a running node knows, also those that are over.
    fn most_alerts(&self) -> usize {
        let counts = self
            .running()
            .into_iter()
            .map(|host| self.node(host).alerts().all().len());
        counts.max().unwrap()
    }

    /// Whether no node has sent more since `meter` than at its `idle` rate and `per_pair` bytes for each pair of
    /// nodes. The busiest node, such as the seed, tells each node about all others.
    fn has_sent_at_most(&self, what: &str, meter: &Meter, idle: f64, per_pair: f64) -> bool {
        let (bytes, seconds) = self.most_since(meter);
        let beyond = (bytes - idle * seconds) / (self.hosts.len() - 1) as f64;
        let alerts = self.most_alerts();
        println!(
            "{what}: a node has sent up to {bytes:.0} bytes in {seconds:.0} s, {beyond:.0} for each peer beyond idling; alerts: {alerts}"
        );
        beyond <= per_pair * self.hosts.len() as f64
    }

    /// Hosts join in groups of ten, and lose their power.
    async fn pass_through(&mut self, count: usize, is_ephemeral: bool) {
        let hosts = Vec::from_iter(self.hosts.len() + 1..=self.hosts.len() + count);
        for group in hosts.chunks(10) {
            for at in group.iter().copied() {
                let machine = Machine {
                    at,
                    seed: Some(1),
                    is_ephemeral,
                    ..Machine::default()
                };
                self.hosts.insert(at, machine);
                self.start(at).await;
            }
            sleep(Duration::from_secs(3)).await;
            self.lose_power(group).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_crowd_starts_together_restarts_in_turn_and_loses_half_at_once() {
    let mut fleet = Fleet::plan(&vec![""; size()]);
    let (hosts, meter) = (fleet.numbers(), fleet.meter());
    fleet.start_all().await;
    fleet.is_one_mesh_after("the first start").await;
    sleep(HEALED_WITHIN).await;
    let idle = fleet.rate_for(Duration::from_secs(6)).await;
    println!("{} idle nodes send up to {idle:.0} bytes a second", hosts.len());
    assert!(idle <= 5_000.0 + 150.0 * hosts.len() as f64);
    let start = fleet.has_sent_at_most("start", &meter, idle, 2_500.0);
    assert_eq!(fleet.most_alerts(), 0);

    let meter = fleet.meter();
    // A large fleet is rolled out in waves. One by one, 256 nodes would take more than an hour to simulate.
    for wave in hosts.chunks((hosts.len() / 16).max(1)) {
        fleet.terminate(wave).await;
        for host in wave {
            fleet.start(*host).await;
        }
        for host in wave {
            fleet.ready(*host).await;
        }
    }
    fleet.is_one_mesh_after("the restarts").await;
    let restarts = fleet.has_sent_at_most("restarts", &meter, idle, 8_000.0);
    assert_eq!(fleet.most_alerts(), 0);

    let (meter, lost) = (fleet.meter(), &hosts[..hosts.len() / 2]);
    fleet.lose_power(lost).await;
    sleep(MINUTE).await;
    for host in fleet.running() {
        let members = fleet.node(host).members();
        let down = members.iter().filter(|member| member.state == MemberState::Down);
        assert_eq!((members.len(), down.count()), (hosts.len(), lost.len()), "at n{host}");
    }
    // With 256 nodes, 1,280 bytes were measured.
    let per_pair = if hosts.len() > 128 { 1_500.0 } else { 1_000.0 };
    let loss = fleet.has_sent_at_most("loss", &meter, idle + DIALS_TO_ABSENT, per_pair);
    assert!(fleet.most_alerts() <= lost.len() + 2);
    // At the end, so that a long run prints all its figures.
    assert_eq!([start, restarts, loss], [true; 3]);
}

#[tokio::test(start_paused = true)]
async fn dead_members_delay_no_living_one_and_their_traffic_ends() {
    for is_ephemeral in [false, true] {
        let mut fleet = Fleet::of(&[""; 3]).await;
        let idle = fleet.rate_for(MINUTE).await;
        fleet.pass_through(200, is_ephemeral).await;
        sleep(HEALED_WITHIN).await;
        let subscribing = fleet.node(2).subscribe(Instance::Events, [Pattern::new("t").unwrap()]);
        let report = subscribing.await.unwrap().1;
        assert_eq!(report.live, 3, "{report:?}");
        let soon = fleet.rate_for(MINUTE).await;
        sleep(7 * MINUTE).await;
        let later = fleet.rate_for(2 * MINUTE).await;
        println!(
            "ephemeral: {is_ephemeral}; bytes a second: {idle:.0} before, {soon:.0} soon after, {later:.0} in the end"
        );
        assert!(soon <= idle + DIALS_TO_ABSENT);
        assert!(later <= idle + if is_ephemeral { idle / 10.0 } else { DIALS_TO_REMEMBERED });
        for host in fleet.running() {
            assert_eq!(fleet.node(host).members().len(), 3);
        }
    }
}
