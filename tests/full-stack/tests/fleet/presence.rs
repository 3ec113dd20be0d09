//! People enter and leave rooms while hosts fail. After each fault, what every watcher knows is compared with the truth.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bellwether::presence::{Data, Entered, Room, Watcher};
use bellwether::status::MemberState;
use bellwether::{Instance, Topic};
use bellwether_full_stack::rng::Rng;
use bellwether_lock::Mutex;
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::fleet::hosts::{Fleet, id, seed};

/// Time from the moment at which the nodes have learned of an event until all lists are right.
const RIGHT_WITHIN: Duration = Duration::from_secs(2);
const ROOMS: usize = 2;
const NAMES: [&str; 5] = ["ann", "bob", "cem", "dan", "eve"];

fn room(number: usize) -> Room {
    Room::new(Instance::Events, &Topic::new(&format!("room:{number}")).unwrap())
}

/// What a client knows of a room: the numbers of each person's tabs, and the missing nodes.
#[derive(Debug, Clone, Default, PartialEq)]
struct Known {
    people: BTreeMap<String, BTreeSet<u64>>,
    missing: Value,
}

impl Known {
    fn apply(&mut self, json: &str) {
        let update: Value = serde_json::from_str(json).unwrap();
        if update["present"].is_array() {
            self.people.clear();
        }
        let all = |key: &str| update[key].as_array().into_iter().flatten();
        for key in ["present", "joined", "changed"] {
            for person in all(key) {
                let tabs = person["data"].as_array().unwrap().iter();
                let tabs = tabs.map(|data| data["tab"].as_u64().unwrap()).collect();
                let before = self.people.insert(person["name"].as_str().unwrap().to_owned(), tabs);
                assert_eq!(before.is_some(), key == "changed", "{update}");
            }
        }
        for name in all("left") {
            assert!(self.people.remove(name.as_str().unwrap()).is_some(), "{update}");
        }
        self.missing = update["missing"].clone();
    }
}

/// A client that follows a room until it is dropped.
struct Following {
    known: Arc<Mutex<(Known, usize)>>,
    _task: JoinSet<()>,
}

impl Following {
    fn new(mut watcher: Watcher) -> Self {
        let (known, mut task) = (Arc::new(Mutex::new((Known::default(), 0))), JoinSet::new());
        let shared = known.clone();
        task.spawn(async move {
            loop {
                let update = watcher.next().await;
                let (known, updates) = &mut *shared.lock();
                known.apply(update.by_person().get());
                *updates += 1;
            }
        });
        Self { known, _task: task }
    }

    fn known(&self) -> Known {
        self.known.lock().0.clone()
    }

    fn updates(&self) -> usize {
        self.known.lock().1
    }
}

struct Tab {
    host: usize,
    room: usize,
    name: String,
    number: u64,
    _entered: Entered,
}

struct Story {
    fleet: Fleet,
    rng: Rng,
    tabs: Vec<Tab>,
    last_tab: u64,
    /// By host and room.
    watchers: BTreeMap<(usize, usize), Following>,
    /// The hosts that are cut off from the others.
    apart: Vec<usize>,
}

impl Story {
    async fn begin(zones: &[&'static str]) -> Self {
        let mut this = Self {
            fleet: Fleet::of(zones).await,
            rng: Rng::of(seed(), "presence"),
            tabs: Vec::new(),
            last_tab: 0,
            watchers: BTreeMap::new(),
            apart: Vec::new(),
        };
        this.fleet.numbers().into_iter().for_each(|host| this.watch(host));
        this
    }

    fn watch(&mut self, host: usize) {
        for number in 0..ROOMS {
            let watcher = self
                .fleet
                .node(host)
                .internals()
                .presence()
                .watch(&room(number), None)
                .unwrap();
            self.watchers.insert((host, number), Following::new(watcher));
        }
    }

    fn enter(&mut self, host: usize, number: usize, name: &str) {
        self.last_tab += 1;
        let data = Data::parse(&json!({"tab": self.last_tab}).to_string()).unwrap();
        let entered = self
            .fleet
            .node(host)
            .internals()
            .presence()
            .enter(room(number), name, data);
        self.tabs.push(Tab {
            host,
            room: number,
            name: name.to_owned(),
            number: self.last_tab,
            _entered: entered.unwrap(),
        });
    }

    /// Closes some tabs, and opens one at each host.
    fn come_and_go(&mut self) {
        self.tabs.retain(|_| self.rng.in_thousand(600));
        for host in self.fleet.running() {
            let (room, name) = (self.rng.within(0, ROOMS as u64 - 1), *self.rng.pick(&NAMES));
            self.enter(host, room as usize, name);
        }
    }

    fn lose_clients(&mut self, host: usize) {
        self.tabs.retain(|tab| tab.host != host);
        self.watchers.retain(|(at, _), _| *at != host);
    }

    fn reached_by(&self, host: usize) -> Vec<usize> {
        let mut running = self.fleet.running();
        running.retain(|other| self.apart.contains(other) == self.apart.contains(&host));
        running
    }

    /// Whether the members that a node does not take for down are those that it can reach.
    fn has_learned(&self, host: usize) -> bool {
        let members = self.fleet.node(host).members().into_iter();
        let living = members.filter(|member| member.state != MemberState::Down);
        let reached = self.reached_by(host).into_iter();
        living
            .map(|member| (member.node, member.epoch))
            .eq(reached.map(|other| (id(other), self.fleet.node(other).epoch())))
    }

    fn truth(&self, host: usize, room: usize) -> Known {
        let (reached, mut truth) = (self.reached_by(host), Known::default());
        for tab in self
            .tabs
            .iter()
            .filter(|tab| tab.room == room && reached.contains(&tab.host))
        {
            truth.people.entry(tab.name.clone()).or_default().insert(tab.number);
        }
        let missing = self
            .fleet
            .numbers()
            .into_iter()
            .filter(|other| !reached.contains(other));
        truth.missing = json!(Vec::from_iter(missing.map(id)));
        truth
    }

    /// Tabs come and go right after the event, before any node has noticed it.
    async fn check_after(&mut self, event: &str) {
        self.come_and_go();
        let deadline = Instant::now() + Duration::from_secs(60);
        while !self.fleet.running().into_iter().all(|host| self.has_learned(host)) {
            assert!(Instant::now() < deadline, "the nodes have not learned of {event}");
            sleep(Duration::from_millis(20)).await;
        }
        sleep(RIGHT_WITHIN).await;
        for ((host, number), following) in &self.watchers {
            let truth = self.truth(*host, *number);
            assert_eq!(following.known(), truth, "room {number} at n{host} after {event}");
            let mut asking = self
                .fleet
                .node(*host)
                .internals()
                .presence()
                .watch(&room(*number), None)
                .unwrap();
            let mut listed = Known::default();
            listed.apply(asking.next().await.by_person().get());
            assert_eq!(listed, truth, "a new list of room {number} at n{host} after {event}");
        }
    }

    /// Each host in turn has each kind of fault.
    async fn play(mut self) {
        self.check_after("the start").await;
        for host in self.fleet.numbers() {
            self.lose_clients(host);
            self.fleet.lose_power(&[host]).await;
            if self.rng.in_thousand(700) {
                self.check_after(&format!("the crash of n{host}")).await;
            }
            self.start(host).await;

            let partner = *self.rng.pick(&self.fleet.numbers());
            let (apart, rest): (Vec<_>, Vec<_>) =
                (self.fleet.numbers().into_iter()).partition(|other| [host, partner].contains(other));
            let cut = self.fleet.cut(&apart, &rest);
            self.come_and_go();
            sleep(Duration::from_millis(500)).await;
            self.fleet.net.lift(cut);
            self.check_after(&format!("a short cut of {apart:?}")).await;

            let cut = self.fleet.cut(&apart, &rest);
            self.apart = apart;
            self.check_after(&format!("the cut of {:?}", self.apart)).await;
            self.fleet.net.lift(cut);
            let apart = std::mem::take(&mut self.apart);
            self.check_after(&format!("the healing of {apart:?}")).await;

            self.lose_clients(host);
            self.fleet.stop(host).await;
            self.check_after(&format!("the stop of n{host}")).await;
            self.start(host).await;
        }
    }

    async fn start(&mut self, host: usize) {
        self.fleet.start(host).await;
        self.watch(host);
        self.check_after(&format!("the start of n{host}")).await;
    }
}

#[tokio::test(start_paused = true)]
async fn all_lists_are_right_two_seconds_after_each_fault() {
    Story::begin(&[""; 4]).await.play().await;
}

#[tokio::test(start_paused = true)]
async fn all_lists_are_right_two_seconds_after_each_fault_in_zones() {
    Story::begin(&["x", "x", "y", "y"]).await.play().await;
}

#[tokio::test(start_paused = true)]
async fn a_person_who_connects_again_at_another_node_never_leaves() {
    let mut story = Story::begin(&["x", "x", "y"]).await;
    story.enter(1, 0, "ann");
    for host in [2, 3, 1, 3, 2, 1] {
        story.tabs.clear();
        for step in 0..300 {
            sleep(Duration::from_millis(10)).await;
            if step == 50 {
                story.enter(host, 0, "ann");
            }
            for at in 1..=3 {
                let is_first = story.last_tab == 1;
                assert!(
                    is_first || story.watchers[&(at, 0)].known().people.contains_key("ann"),
                    "at n{at}"
                );
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_thousand_people_enter_one_room_in_a_few_batches() {
    let mut story = Story::begin(&[""; 3]).await;
    for person in 0..1_000 {
        story.enter(1 + person % 3, 0, &format!("p{person}"));
        sleep(Duration::from_millis(2)).await;
    }
    sleep(RIGHT_WITHIN).await;
    for host in 1..=3 {
        let following = &story.watchers[&(host, 0)];
        assert_eq!(following.known(), story.truth(host, 0));
        assert!(following.updates() <= 20, "{} updates", following.updates());
    }
}
