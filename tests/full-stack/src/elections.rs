//! Voters of streams fail, in one round after the other, and nobody moves anything.
//!
//! The clients of the [stream](crate::streams) and of the bucket check their answers. What is checked here: a majority that
//! is connected serves within ten seconds, all voters come back, and no election leaves a branch.

use std::sync::Arc;
use std::time::Duration;

use bellwether::Node;
use bellwether::status::MemberState;
use bellwether::streams::{ReadStream, StreamInfo};
use tokio::time::{sleep, timeout};

use crate::driver::run_fault;
use crate::fault::{Fault, FaultPlan};
use crate::plan::name;
use crate::rng::Rng;
use crate::world::World;

/// Time within which a majority that is connected serves a stream.
const SERVED_WITHIN: Duration = Duration::from_secs(10);
/// Time in a sound mesh within which all streams have three voters that have caught up.
const SETTLED_WITHIN: Duration = Duration::from_secs(40);
/// Pause between two looks at a condition.
const PAUSE: Duration = Duration::from_millis(200);
/// Number of streams: the one with appends and purges, and the bucket.
const STREAMS: usize = 2;

/// One fault of a voter, and perhaps one of another voter at the same time.
#[derive(Debug, Clone)]
pub struct Round {
    /// The place of the stream among all, by name.
    stream: usize,
    first: Failure,
    second: Option<Failure>,
}

#[derive(Debug, Clone, Copy)]
struct Failure {
    /// 0 for the home at the beginning of the round, 1 and 2 for the other voters.
    voter: usize,
    fault: fn(usize) -> Fault,
    after: Duration,
    duration: Duration,
}

impl Round {
    /// Draws a round. At most one disk is emptied in it.
    pub(crate) fn draw(rng: &mut Rng) -> Self {
        let faults: [fn(usize) -> Fault; 5] = [
            |node| Fault::Crash { nodes: vec![node] },
            |node| Fault::Suspend { node },
            |node| Fault::Partition { left: vec![node] },
            |node| Fault::Stop { nodes: vec![node] },
            |node| Fault::Emptied { node },
        ];
        let first = Failure {
            voter: *rng.pick(&[0, 0, 0, 1, 2]),
            fault: *rng.pick(&faults),
            after: Duration::from_millis(rng.within(0, 1_000)),
            duration: Duration::from_millis(*rng.pick(&[0, 500, 4_000, 12_000, 12_000])),
        };
        // Often in the middle of the election.
        let second = rng.in_thousand(600).then(|| Failure {
            voter: (first.voter + *rng.pick(&[1, 2])) % 3,
            fault: *rng.pick(&faults[..4]),
            after: Duration::from_millis(rng.within(0, 4_000)),
            duration: Duration::from_millis(*rng.pick(&[0, 500, 3_000])),
        });
        let stream = *rng.pick(&[0, 1]);
        Self { stream, first, second }
    }
}

/// Carries out the rounds of the plan.
pub(crate) async fn run(world: &Arc<World>) {
    for round in &world.plan.elections {
        let Some(streams) = settled(world).await else { return };
        let stream = &streams[round.stream];
        let others = stream.voters.iter().filter(|voter| **voter != stream.home);
        let voters = [&stream.home].into_iter().chain(others);
        let number = |node: &str| world.numbers().into_iter().find(|number| name(*number) == node);
        let voters: Vec<usize> = voters.filter_map(|voter| number(voter.as_str())).collect();
        let fail = |failure: Failure| {
            let (world, Failure { after, duration, .. }) = (world.clone(), failure);
            let fault = (failure.fault)(voters[failure.voter]);
            tokio::spawn(async move {
                sleep(after).await;
                run_fault(&world, FaultPlan { after, duration, fault }).await;
            })
        };
        let (first, second) = (fail(round.first), round.second.map(fail));
        sleep(round.first.after).await;
        if let Some(second) = second {
            second.await.expect("a fault does not panic");
        }
        expect_service(world, Some(voters[round.first.voter])).await;
        first.await.expect("a fault does not panic");
        expect_service(world, None).await;
    }
    if !world.plan.elections.is_empty() {
        settled(world).await;
    }
}

/// The nodes beside the one that is `away`.
async fn nodes_beside(world: &World, away: Option<usize>) -> Vec<Node> {
    let mut nodes = Vec::new();
    for number in world.numbers().into_iter().filter(|number| Some(*number) != away) {
        nodes.extend(world.node(number).await.map(|(node, _)| node));
    }
    nodes
}

/// Once the nodes beside `away` are linked, the stream must take a message, and both streams confirm a read.
async fn expect_service(world: &World, away: Option<usize>) {
    let nodes = nodes_beside(world, away).await;
    let is_linked = |one: &Node, other: &Node| {
        let mut members = one.members().into_iter();
        one.id() == other.id()
            || members.any(|member| {
                let is_up = member.state == MemberState::Alive && member.inbound && member.outbound;
                (&member.node, member.epoch) == (other.id(), other.epoch()) && is_up
            })
    };
    let linking = async {
        while !nodes.iter().all(|one| nodes.iter().all(|other| is_linked(one, other))) {
            sleep(PAUSE).await;
        }
    };
    let linked = timeout(SETTLED_WITHIN, linking).await;
    let Some(node) = nodes.first().filter(|_| linked.is_ok()) else {
        return world.record.violation("the nodes do not link after a fault");
    };
    let (streams, newest) = (node.streams(), ReadStream::new([]).last_per_topic());
    let mut last_error = String::new();
    let serving = async {
        while let Err(err) = world.stream.append_any(node).await {
            last_error = err.to_string();
            sleep(PAUSE).await;
        }
        for stream in streams.list() {
            while let Err(err) = streams.read(&stream.name, &newest).await {
                last_error = err.to_string();
                sleep(PAUSE).await;
            }
        }
    };
    if timeout(SERVED_WITHIN, serving).await.is_err() {
        let (node, away) = (node.id(), away.map(name));
        let text = format!("{node} is not served in {SERVED_WITHIN:?}, without {away:?}: {last_error}");
        world.record.violation(text);
    }
}

/// Waits until each stream has three voters that have caught up, so that one of them may lose its disk.
async fn settled(world: &World) -> Option<Vec<StreamInfo>> {
    let nodes = world.running_nodes().await;
    let streams = nodes.first()?.streams();
    let is_settled = async |all: &[StreamInfo]| {
        let mut is_settled = all.len() >= STREAMS && nodes.iter().all(|node| node.streams().list() == all);
        for stream in all.iter().filter(|stream| stream.settings.copies > 0) {
            let figures = streams.figures(&stream.name).await;
            is_settled &= stream.voters.len() == 3 && figures.is_ok_and(|figures| figures.missing_copies == 0);
        }
        is_settled && streams.list() == all
    };
    let settling = async {
        loop {
            let all = streams.list();
            if is_settled(&all).await {
                return all;
            }
            sleep(PAUSE).await;
        }
    };
    let violation = match timeout(SETTLED_WITHIN, settling).await {
        Ok(all) if all.len() == STREAMS => {
            if nodes.iter().any(|node| node.streams().elections_won() > 0) {
                world.record.reached("home of a stream elected");
            }
            return Some(all);
        }
        Ok(_) => "an election has left a branch",
        Err(_) => "the streams do not get all their voters",
    };
    let shown = |stream: StreamInfo| format!("{} at {} with {:?}", stream.name, stream.home, stream.voters);
    let all: Vec<String> = streams.list().into_iter().map(shown).collect();
    world.record.violation(format!("{violation}: {all:?}"));
    None
}
