//! Readers of history: a replay from a time, a search and a resume get the same messages at every node. So nothing is called
//! lost that a running node has.

use std::collections::BTreeSet;
use std::fmt;
use std::future::poll_fn;

use bellwether::Timestamp;
use bellwether::subscriptions::Search;
use bellwether_delivery::SubscriptionFilter;

use super::story::subscribe_with;
use super::*;
use crate::returns::subscribers::describe;

/// Seconds after which logs have left the backlog.
const EVICTED: u64 = 125;

/// The beginning of a story in one instance.
pub(super) struct Origin {
    instance: Instance,
    time: Timestamp,
    /// A resume token of each host. What it names depends on the storage there.
    tokens: Vec<String>,
}

/// What each reader has got, up to the end of its replay.
pub(super) struct Comparison(Vec<(String, Vec<Delivery>)>);

impl Origin {
    pub(super) async fn now(hosts: &Hosted, instance: Instance) -> Self {
        let mut tokens = Vec::new();
        for host in 1..=hosts.zones.len() {
            tokens.push(subscribe(hosts.node(host), instance, "live").await.0.cursor().unwrap());
        }
        let time = clock::of(0)();
        Self { instance, time, tokens }
    }

    pub(super) async fn compare(&self, hosts: &Hosted) -> Comparison {
        let since = format!("time:{}", self.time);
        let mut ways = vec![("replay".to_owned(), since.clone(), None)];
        ways.push(("search".to_owned(), since, Some(search_of(&[]))));
        for (token, host) in self.tokens.iter().zip(1..) {
            ways.push((format!("resume from n{host}"), format!("id:{token}"), None));
        }
        let mut readers = Vec::new();
        for (node, _) in hosts.running.iter().flatten() {
            for (way, from, search) in &ways {
                let got = read(node, self.instance, from, search.clone()).await;
                readers.push((format!("{way} of {} at {}", self.instance, node.id()), got));
            }
        }
        Comparison(readers)
    }
}

fn search_of(hosts: &[&str]) -> Box<Search> {
    let mut search = Box::<Search>::default();
    search.query.until = Some(clock::of(0)().as_millis());
    search.hosts = hosts.iter().map(|host| NodeId::new(host).unwrap()).collect();
    search
}

async fn read(node: &Node, instance: Instance, from: &str, search: Option<Box<Search>>) -> Vec<Delivery> {
    let filter = SubscriptionFilter {
        search,
        ..SubscriptionFilter::default()
    };
    let (mut subscription, mut got) = (subscribe_with(node, instance, from, filter).await.0, Vec::new());
    while !matches!(got.last(), Some(Delivery::Live(_))) {
        let next = timeout(WITHIN, poll_fn(|context| subscription.poll_event(context, true)));
        if let SubscriptionEvent::Delivery(delivery) = next.await.unwrap() {
            got.push(delivery);
        }
    }
    got
}

fn messages(got: &[Delivery]) -> impl Iterator<Item = (&NodeId, u64)> {
    got.iter().filter_map(|delivery| match delivery {
        Delivery::Message(message) => Some((&message.source().node, number(message))),
        _ => None,
    })
}

impl Comparison {
    fn found(&self) -> BTreeSet<(&NodeId, u64)> {
        self.0.iter().flat_map(|(_, got)| messages(got)).collect()
    }

    /// Whether each reader has each message once. Only a resume may wait for a member, which it names.
    pub(super) fn agrees(&self) -> bool {
        self.0.iter().all(|(reader, got)| {
            let is_named = |node| matches!(got.last(), Some(Delivery::Live(live)) if live.incomplete.contains(node));
            self.found().into_iter().all(|message| {
                let times = messages(got).filter(|of| *of == message).count();
                times == 1 || times == 0 && reader.starts_with("resume") && is_named(message.0)
            })
        })
    }
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (self.0.iter()).try_for_each(|(reader, got)| write!(f, "\n{reader}: {}", describe(got)))
    }
}

/// Host 2 sells in two epochs, and meets its fate. Nobody stores logs, or only a reader, or only the writer.
fn all_is_read_after(fate: &str) {
    for storing in ["", " 1", " 2"] {
        let story = format!("history{storing}, sell 2, restart 2, wait 5, sell 2, wait 2, {fate}, compare");
        for comparison in holds(&ONE_MESH, &story).comparisons {
            assert_eq!(comparison.found().len(), 2, "{story}: {comparison}");
        }
    }
}

#[test]
fn a_writer_that_runs_is_read_whatever_the_reader_stores() {
    all_is_read_after(&format!("wait {EVICTED}"));
}

#[test]
fn a_writer_that_has_crashed_is_read() {
    all_is_read_after("kill 2, start 2, wait 10");
}

#[test]
fn a_writer_that_has_stopped_is_read_also_once_it_is_forgotten() {
    all_is_read_after("stop 2, wait 15, compare, forget 2, wait 5");
}

#[test]
fn a_writer_that_has_died_is_read_also_once_it_is_forgotten() {
    all_is_read_after("kill 2, wait 30, compare, restart 3, wait 10, compare, forget 2, wait 5");
}

#[test]
fn a_writer_that_has_lost_its_disk_is_read() {
    all_is_read_after("kill 2, wipe 2, start 2, wait 10, compare, restart 2, wait 10");
}

#[test]
fn random_stories_with_history_keep_the_guarantees() {
    hold_for_seeds(|seed| {
        let storing = ["", " 1", " 2 3"][seed as usize % 3];
        let story = format!("history{storing}, {}", random_story(seed));
        // A period is by the clock of each publisher.
        match story.contains("clock") {
            true => story,
            false => format!("{story}, compare, kill 2, wait 30, compare, wipe 2, start 2, wait 30, compare"),
        }
    });
}

#[tokio::test(start_paused = true)]
async fn a_search_of_a_reinstalled_host_names_the_holder_that_is_down() {
    let mut hosts = Hosted::new(&ONE_MESH);
    hosts.has_history = true;
    let mut hosts = hosts.link().await;
    let since = format!("time:{}", clock::of(0)());
    for host in 1..=3 {
        hosts.node(host).publish(Instance::Logging, &sale(7)).unwrap();
    }
    sleep(Duration::from_secs(2)).await;
    let is_first = (hosts.disks[0].files().into_iter()).any(|(name, _)| name.contains("logging/n3/"));
    let (holder, other) = if is_first { (1, 2) } else { (2, 1) };
    hosts.end(3, true).await;
    hosts.wipe(3);
    hosts.start(3).await;
    sleep(Duration::from_secs(10)).await;
    hosts.end(holder, true).await;
    sleep(Duration::from_secs(30)).await;
    for (wanted, expected) in [(3, format!("end? live:n{holder}")), (other, "7 live".to_owned())] {
        let search = Some(search_of(&[&format!("n{wanted}")]));
        let got = read(hosts.node(other), Instance::Logging, &since, search).await;
        assert_eq!(describe(&got), expected);
    }
}

#[test]
fn a_period_that_begins_in_an_outage_lacks_no_earlier_message() {
    for outage in [60, 400] {
        let story =
            format!("history, watch 1, sell 2, wait 5, kill 2, wait {outage}, start 2, wait 10, sell 2, replay 1 40");
        assert_eq!(holds(&ONE_MESH, &story).got, ["| end? 2 live", "| 2 live"], "{story}");
    }
}
