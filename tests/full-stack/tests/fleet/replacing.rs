//! A fleet grows, has all its hosts replaced, shrinks and loses a domain, while programs use it. Nobody types a remedy.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bellwether::Node;
use bellwether_full_stack::plan::WorkloadKind;
use bellwether_full_stack::record::Record;
use bellwether_full_stack::rng::Rng;
use bellwether_full_stack::workloads::{Client, Copies, Kill, Workloads};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::fleet::ledger::Ledger;
use crate::fleet::{Fleet, HEALED_WITHIN, Machine, number, seed};

const SIZE: usize = 12;
const ROUNDS: usize = 3;
const DOMAINS: usize = 3;
/// The workloads whose data is in streams.
const IN_STREAMS: [WorkloadKind; 6] = [
    WorkloadKind::Registers,
    WorkloadKind::Lock,
    WorkloadKind::Queue,
    WorkloadKind::JobsOfStream,
    WorkloadKind::CapturedFromMemory,
    WorkloadKind::Runs,
];
/// The workloads whose data is at the node that has published it.
const AT_PUBLISHERS: [WorkloadKind; 5] = [
    WorkloadKind::JobsOnDisk,
    WorkloadKind::JobsInMemory,
    WorkloadKind::CapturedFromDisk,
    WorkloadKind::Delayed,
    WorkloadKind::DelayedInMemory,
];
/// Time for a program to end its request, and for its workers to begin.
const PROGRAMS_END_WITHIN: Duration = Duration::from_millis(500);

/// How hosts go.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Way {
    Sigterm,
    Retiring,
}

/// The programs on one host.
struct Programs {
    /// Whether the clients of [`IN_STREAMS`] send requests.
    in_streams: watch::Sender<bool>,
    /// Whether the clients of [`AT_PUBLISHERS`] send requests.
    at_publishers: watch::Sender<bool>,
    tasks: JoinSet<()>,
}

struct Run {
    fleet: Fleet,
    way: Way,
    rng: Rng,
    record: Record,
    in_streams: Workloads,
    at_publishers: Workloads,
    ledgers: Vec<Ledger>,
    programs: BTreeMap<usize, Programs>,
    /// Number of hosts so far.
    added: usize,
}

impl Run {
    /// One lone node, with all workloads.
    async fn begin(way: Way) -> Self {
        let hosts = SIZE * (ROUNDS + 1);
        let mut run = Self {
            fleet: Fleet::plan(&[]),
            way,
            rng: Rng::of(seed(), "replacing"),
            record: Record::default(),
            in_streams: Workloads::of_fleet(&IN_STREAMS, hosts),
            at_publishers: Workloads::of_fleet(&AT_PUBLISHERS, hosts),
            ledgers: Vec::new(),
            programs: BTreeMap::new(),
            added: 0,
        };
        run.add(1).await;
        run.in_streams.set_up_at(run.fleet.node(1), &[], &run.record).await;
        // What these leave on the disk of a host goes with it, unless it retires.
        if way == Way::Retiring {
            run.at_publishers.set_up_at(run.fleet.node(1), &[], &run.record).await;
        }
        run
    }

    fn nodes(&self) -> Vec<Node> {
        let running = self.fleet.running().into_iter();
        running.map(|host| self.fleet.node(host).clone()).collect()
    }

    fn newest(&self) -> &Node {
        self.fleet.node(*self.fleet.running().last().unwrap())
    }

    /// Starts hosts with new names and empty disks, and waits until they are ready.
    async fn add(&mut self, count: usize) {
        let (seed, new) = (
            self.fleet.running().last().copied(),
            self.added + 1..=self.added + count,
        );
        self.added += count;
        for at in new.clone() {
            let machine = Machine {
                at,
                seed,
                domain: Some(format!("d{}", at % DOMAINS)),
                stores_messages: true,
                ..Machine::default()
            };
            let delays = (0..31).map(|_| Duration::from_millis(self.rng.within(0, 5)));
            machine.disk.set_delays(delays);
            self.fleet.hosts.insert(at, machine);
            self.fleet.start(at).await;
        }
        for host in new {
            self.fleet.ready(host).await;
            self.start_programs(host);
        }
    }

    fn start_programs(&mut self, host: usize) {
        let node = self.fleet.node(host);
        let mut programs = Programs {
            in_streams: watch::Sender::new(true),
            at_publishers: watch::Sender::new(true),
            tasks: JoinSet::new(),
        };
        for (workloads, load) in [
            (&self.in_streams, programs.in_streams.subscribe()),
            (&self.at_publishers, programs.at_publishers.subscribe()),
        ] {
            let client = Client::new(node.clone(), self.record.clone(), Rng::new(self.rng.next()));
            programs.tasks.spawn(workloads.clone().run_at(host, client, load));
        }
        if host.is_multiple_of(4) {
            for ledger in &self.ledgers {
                programs.tasks.spawn(ledger.clone().write(node.clone()));
            }
        }
        self.programs.insert(host, programs);
    }

    async fn add_ledger(&mut self, name: &str, copies: Copies) {
        let ledger = Ledger::create(self.fleet.node(1), name, copies).await;
        self.ledgers.push(ledger);
    }

    /// The hosts go at the same moment, and never return.
    async fn remove(&mut self, hosts: &[usize]) {
        let left = match self.way {
            Way::Sigterm => self.fleet.terminate(hosts).await,
            Way::Retiring => {
                // A node cannot finish its own jobs while its programs keep giving it new ones.
                for host in hosts {
                    self.programs[host].at_publishers.send_replace(false);
                }
                sleep(PROGRAMS_END_WITHIN).await;
                let retire = async |node: Node| {
                    if let Err(err) = node.retire().await {
                        panic!("{} does not retire: {err}", node.id());
                    }
                    node.leave().await;
                };
                self.fleet.stop_with(hosts, retire).await
            }
        };
        assert!(left.is_empty(), "{hosts:?} have left behind {left:#?}");
        for host in hosts {
            self.programs.remove(host);
            self.fleet.hosts.remove(host);
        }
    }

    /// Takes two to four of the hosts out of the list, or the last one.
    fn draw(&mut self, hosts: &mut Vec<usize>) -> Vec<usize> {
        let count = hosts.len().min(self.rng.within(2, 4) as usize);
        let mut draw_one = || hosts.swap_remove(self.rng.within(0, hosts.len() as u64 - 1) as usize);
        (0..count).map(|_| draw_one()).collect()
    }

    async fn check_ledgers(&self, event: &str) {
        for ledger in &self.ledgers {
            ledger.check(self.newest(), event).await;
        }
        let (_, violations, _) = self.record.take();
        assert!(violations.is_empty(), "after {event}: {violations:#?}");
    }

    /// Each stream with default copies has three voters, which run, each in another domain.
    fn check_spread(&self, event: &str) {
        let mut streams = self.newest().streams().list();
        streams.retain(|stream| stream.has_default_copies);
        assert!(streams.len() >= 8, "{streams:#?}");
        for stream in streams {
            let voters = stream.voters.iter().map(number);
            let running = voters.filter(|host| self.fleet.hosts.contains_key(host));
            let domains: BTreeSet<usize> = running.map(|host| host % DOMAINS).collect();
            assert_eq!(domains.len(), DOMAINS, "after {event}: {stream:?}");
        }
    }

    async fn settle(&self, workloads: &Workloads, event: &str) {
        sleep(HEALED_WITHIN).await;
        if let Err(err) = workloads.settle_at(&self.nodes(), &self.record).await {
            panic!("after {event}: {err:#}");
        }
    }
}

async fn live_through_replacements(way: Way) {
    let mut run = Run::begin(way).await;
    run.add_ledger("first", Copies::Default).await;
    if way == Way::Retiring {
        run.add_ledger("no_copy", Copies::Chosen(0)).await;
    }
    run.add(1).await;
    run.add_ledger("one_copy", Copies::Chosen(1)).await;
    for count in [1, 2, 3, 4] {
        run.add(count).await;
        sleep(Duration::from_secs(1)).await;
    }
    run.check_ledgers("growing").await;
    run.check_spread("growing");

    for round in 1..=ROUNDS {
        let mut old = run.fleet.running();
        while !old.is_empty() {
            let hosts = run.draw(&mut old);
            // Some supervisors start the new hosts first, and others stop the old ones first.
            if run.rng.in_thousand(500) {
                run.add(hosts.len()).await;
                run.remove(&hosts).await;
            } else {
                run.remove(&hosts).await;
                run.add(hosts.len()).await;
            }
        }
        run.check_ledgers(&format!("round {round}")).await;
    }

    let mut surplus = run.fleet.running();
    surplus.truncate(SIZE - DOMAINS);
    while !surplus.is_empty() {
        let hosts = run.draw(&mut surplus);
        run.remove(&hosts).await;
    }
    run.check_ledgers("shrinking").await;
    match way {
        // Voters that have stopped are replaced after a minute.
        Way::Sigterm => sleep(Duration::from_secs(60) + HEALED_WITHIN).await,
        Way::Retiring => {
            for programs in run.programs.values() {
                programs.at_publishers.send_replace(false);
            }
            run.settle(&run.at_publishers, "shrinking").await;
            assert_eq!(run.newest().member_lives().len(), DOMAINS);
        }
    }
    run.check_spread("shrinking");

    // A stream with fewer than two copies has no failover.
    run.ledgers.truncate(1);
    let lost = number(&run.ledgers[0].info(run.newest()).home);
    run.in_streams.on_kill(run.fleet.node(lost), Kill::PowerCut);
    run.programs.remove(&lost);
    run.fleet.lose_power(&[lost]).await;
    sleep(HEALED_WITHIN).await;
    for programs in run.programs.values() {
        programs.in_streams.send_replace(false);
    }
    run.settle(&run.in_streams, "the loss of a domain").await;
    run.check_ledgers("the loss of a domain").await;
}

#[tokio::test(start_paused = true)]
async fn streams_with_copies_lose_nothing_when_all_hosts_are_replaced_by_sigterm() {
    live_through_replacements(Way::Sigterm).await;
}

#[tokio::test(start_paused = true)]
async fn nothing_is_lost_when_all_hosts_are_replaced_by_retiring() {
    live_through_replacements(Way::Retiring).await;
}
