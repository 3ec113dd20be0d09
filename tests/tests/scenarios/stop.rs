//! F13: nodes are stopped under load, all in turn.

use std::time::Duration;

use bellwether::Instance;
use bellwether_tests::environment::is_soak;
use bellwether_tests::{
    Participant, Process, ProgramRecorder, RecordingPublisher, RecordingSubscriber, Scenario, wait_until_linked,
};

use super::load::{all_stop_publishing, endless, run_for};

const NORMAL_LOAD: Duration = Duration::from_secs(1);
/// Time between two messages of an HTTP client.
const EVERY: Duration = Duration::from_millis(2);

#[tokio::test]
async fn a_rolling_restart_under_load_loses_nothing() {
    let scenario = Scenario::on_loopback();
    let mut nodes = scenario.nodes(["a", "b", "c"], |_| {}).await;
    let mut subs = Vec::new();
    for node in &mut nodes {
        subs.push(subscribe_and_publish(node).await);
    }
    for round in 0..rounds() * nodes.len() {
        let index = round % nodes.len();
        run_for(NORMAL_LOAD / 2).await;
        // A subscription that was confirmed late asks the origin what it has missed. An origin that stops before it answers leaves
        // a gap, rightly. Its first message arrives after that answer.
        let leaving = nodes[index].name().to_owned();
        for (node, sub) in nodes.iter_mut().zip(&subs) {
            node.wait_for_seq(*sub, &leaving, 1).await;
        }
        nodes[index].terminate().await;
        nodes = scenario.restart(nodes, &[index]).await;
        subs[index] = subscribe_and_publish(&mut nodes[index]).await;
    }
    run_for(NORMAL_LOAD / 2).await;
    let published = all_stop_publishing(&mut nodes).await;
    for (node, sub) in nodes.iter_mut().zip(&subs) {
        for (origin, published) in &published {
            let feed = node.wait_for_seq(*sub, origin, published.last_seq).await;
            assert_eq!((feed.disordered, feed.missing()), (0, 0), "{feed:?}");
        }
    }
    let subs: Vec<(usize, u64)> = subs.into_iter().enumerate().collect();
    println!("{}", scenario.finish(nodes, &subs).await);
}

/// Subscribes to the load of all nodes, and then begins to publish.
async fn subscribe_and_publish(node: &mut Participant) -> u64 {
    let sub = node.subscribe(Instance::Events, "load:*").await;
    node.publish(endless(Instance::Events, 3_000)).await;
    sub
}

/// Runs the program as users do, with clients that publish and subscribe over HTTP.
#[tokio::test]
async fn a_rolling_restart_of_the_program_under_load_loses_nothing() {
    let scenario = Scenario::on_loopback();
    let history = scenario.program_recorder();
    let a = scenario.program("a").start().await;
    let b = scenario.program("b").seed(a.mesh()).start().await;
    let c = scenario.program("c").seed(a.mesh()).start().await;
    let mut nodes = vec![a, b, c];
    wait_until_linked(&nodes).await;
    let mut clients = Vec::new();
    for node in &nodes {
        history.record_start(node).await;
        clients.push(Clients::of(node, &history).await);
    }
    for round in 0..rounds() * nodes.len() {
        let index = round % nodes.len();
        run_for(NORMAL_LOAD / 2).await;
        let mut node = nodes.remove(index);
        history.stop(&mut node).await;
        let Clients { publisher, subscriber } = clients.remove(index);
        publisher.stop().await;
        subscriber.ended().await;
        let restart = scenario.program(node.name()).listen(node.mesh()).http(node.http());
        nodes.insert(index, restart.seed(nodes[0].mesh()).start().await);
        history.record_start(&nodes[index]).await;
        wait_until_linked(&nodes).await;
        clients.insert(index, Clients::of(&nodes[index], &history).await);
    }
    run_for(NORMAL_LOAD / 2).await;
    let mut published = Vec::new();
    let mut subscribers = Vec::new();
    for (node, Clients { publisher, subscriber }) in nodes.iter().zip(clients) {
        published.push((node.name(), publisher.stop().await));
        subscribers.push(subscriber);
    }
    for subscriber in &subscribers {
        for (origin, published) in &published {
            let feed = subscriber.wait_for_seq(origin, published.last_seq).await;
            assert_eq!((feed.disordered, feed.missing()), (0, 0), "{feed:?}");
        }
    }
    for subscriber in subscribers {
        subscriber.unsubscribe().await;
    }
    for node in &nodes {
        history.record_view(node).await;
    }
    scenario.quiet();
    for node in &mut nodes {
        history.stop(node).await;
    }
    println!("{}", scenario.check());
}

/// A publishing and a subscribing client of one node.
struct Clients {
    publisher: RecordingPublisher,
    subscriber: RecordingSubscriber,
}

impl Clients {
    async fn of(node: &Process, history: &ProgramRecorder) -> Self {
        let subscriber = RecordingSubscriber::over_http(node, history.recorder(), Instance::Events, "load:*").await;
        let publisher = RecordingPublisher::begin(node, history.recorder(), Instance::Events, "load:all", EVERY).await;
        Self { publisher, subscriber }
    }
}

fn rounds() -> usize {
    if is_soak() { 5 } else { 1 }
}
