//! The driver: runs a seed's world, injects the planned faults, and lets the mesh come to rest.

use std::sync::Arc;
use std::time::Duration;

use bellwether_history::Kind;
use tokio::sync::MutexGuard;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::clock;
use crate::fault::{Damage, Fault, FaultPlan, REPLACEMENT};
use crate::net::{Condition, HostSockets, Hosts, Impairment, address_of};
use crate::plan::{PROBE_TOPIC, PROBES, name};
use crate::subscriber::Pace;
use crate::world::{NodeSlot, World};
use crate::{elections, outage, scenes, streams};

/// Time after the last fault within which all nodes must agree on the membership.
pub(crate) const VIEWS_WITHIN: Duration = Duration::from_secs(10);
/// The limit if a node has not joined by then: it retries seeds that never answered every 15 s.
const FOUND_WITHIN: Duration = Duration::from_secs(17);
/// Extra time, since the views are only sampled.
pub(crate) const SPARE: Duration = Duration::from_millis(500);
/// Time after the last publish within which everything due has been delivered.
const LAST_MESSAGES: Duration = Duration::from_secs(5);
/// Time after which the probes, published on all nodes at once, must have been delivered.
const PROBES_DELIVERED: Duration = Duration::from_secs(3);
/// Highest number of tasks per pair of nodes when all is quiet, whatever failed before. With three lanes each way there
/// are about 25, and nearly 30 with the jobs of a stream. Some more end by a time-out, up to two minutes after the last fault.
const TASKS_PER_PAIR: u64 = 32;
/// Highest number of tasks of a node by itself, such as publishing later messages, each with the task that supervises
/// it.
const TASKS_PER_NODE: u64 = 80;
/// Highest number of tasks of a stream with its copies and branches, of the clients that use it, and of their jobs at each node.
const TASKS_PER_STREAM: u64 = 64;
/// Highest number of tasks of a workload at each node: its streams, work groups, clients and workers.
const TASKS_PER_WORKLOAD: u64 = 24;
/// Highest number of tasks for a copy of a node's messages: at that node, at the one that keeps it, and for looking
/// after all of them.
const TASKS_PER_COPY: u64 = 10;
/// Highest number of tasks of a node for each zone: as a reader, as a relay, and for the relays of that zone.
const TASKS_PER_ZONE: u64 = 48;
/// Highest number of tasks for a node in a mesh with two carriers: three endpoints, and both ends of three tunnels to each.
const TASKS_PER_GUEST: u64 = 25;
/// Time within which the tasks of stopped and killed nodes end. quinn keeps a closing connection for three probe
/// time-outs, which have grown if the peer did not answer.
const TASKS_END_WITHIN: Duration = Duration::from_secs(60);
/// Time after which any fault counts as stuck.
const STUCK: Duration = Duration::from_secs(600);
/// The same for a scene. One with a broken disk has dozens of faults, one after the other.
const SCENE_STUCK: Duration = Duration::from_secs(1_800);
/// Shortest and longest time, in milliseconds, for which a node runs between two kills of a crash loop.
const LOOP_UPTIME: (u64, u64) = (50, 1500);
/// Time within which a second node with the same id must be refused.
const REFUSED_WITHIN: Duration = Duration::from_secs(4);

/// Carries out the plan of a world. Returns the time within which all nodes must agree on the membership after the last
/// fault.
pub async fn run(world: &Arc<World>) -> Duration {
    let mut starting = JoinSet::new();
    let newcomer = world.plan.workloads.as_ref().and_then(|plan| plan.newcomer);
    for node in world.plan.nodes.iter().filter(|node| Some(node.number) != newcomer) {
        let (world, number, after) = (world.clone(), node.number, node.starts_after);
        starting.spawn(async move {
            tokio::time::sleep(after).await;
            world.start(number).await;
        });
    }
    tokio::time::sleep(world.plan.warm_up).await;
    if let Some(workloads) = &world.workloads {
        workloads.set_up(world).await;
    }
    let load_ends = Instant::now() + world.plan.load;
    let is_last = |plan: &FaultPlan| {
        matches!(
            plan.fault,
            Fault::LostDisk { .. } | Fault::DamagedDisk { .. } | Fault::LostHome { .. }
        )
    };
    let (last, others): (Vec<_>, Vec<_>) = world.plan.faults.iter().cloned().partition(is_last);
    let mut faults = JoinSet::new();
    for plan in &last {
        if let Fault::DamagedDisk {
            damaged,
            damage: Damage::OldBackup,
            ..
        } = plan.fault
        {
            let (world, after) = (world.clone(), plan.after);
            faults.spawn(async move {
                tokio::time::sleep(after).await;
                world.back_up(damaged).await;
            });
        }
    }
    for fault in others {
        let world = world.clone();
        faults.spawn(async move {
            tokio::time::sleep(fault.after).await;
            run_fault(&world, fault).await;
        });
    }
    let all = async {
        while faults.join_next().await.is_some() {}
        while starting.join_next().await.is_some() {}
        elections::run(world).await;
        scenes::run(world).await;
        for fault in last {
            tokio::time::sleep(FOUND_WITHIN + SPARE).await;
            run_fault(world, fault).await;
        }
    };
    let stuck = world.plan.scene.map_or(STUCK, |_| SCENE_STUCK);
    if tokio::time::timeout(stuck, all).await.is_err() {
        world
            .record
            .violation("a fault has not ended: a start, kill or stop is stuck");
    }
    tokio::time::sleep_until(load_ends).await;
    finish(world).await
}

/// Ends the load, lets everything arrive, and checks with probes that every subscription gets every message.
async fn finish(world: &Arc<World>) -> Duration {
    world.restart_stale().await;
    let mut all_joined = true;
    world
        .for_each_node(|process| all_joined &= process.node.readiness().ready)
        .await;
    let views_within = if all_joined { VIEWS_WITHIN } else { FOUND_WITHIN };
    if let Some(plan) = world.plan.outage.clone() {
        outage::run(world, plan).await;
    }
    tokio::time::sleep(views_within + SPARE).await;
    world.for_each_node(|process| process.record_sizes()).await;
    world.load.send_replace(false);
    world.for_each_node(|process| process.set_pace(Pace::Full)).await;
    world.read_all(None).await;
    world.record_restored().await;
    tokio::time::sleep(LAST_MESSAGES).await;
    world.check_stream().await;
    if let Some(workloads) = &world.workloads {
        workloads.finish(world).await;
    }
    world.for_each_node(|process| process.record_changes()).await;
    world.for_each_node(|process| process.record_sizes()).await;
    let (nodes, copies) = (world.plan.nodes.len() as u64, world.plan.copies as u64);
    let workloads = world.plan.workloads.as_ref().map_or(0, |plan| plan.kinds.len() as u64);
    world.record.driver_event(Kind::Size {
        what: "tasks of all nodes".into(),
        value: tasks(),
        bound: TASKS_PER_PAIR * nodes.pow(2)
            + (TASKS_PER_NODE + TASKS_PER_COPY * copies) * nodes
            + TASKS_PER_ZONE * nodes * world.plan.zones.len() as u64
            + TASKS_PER_GUEST * nodes * u64::from(!world.plan.carriers().is_empty())
            + TASKS_PER_WORKLOAD * workloads * nodes
            + TASKS_PER_STREAM * u64::from(world.plan.stream.is_some() || world.plan.scene.is_some()),
    });
    world.record.driver_event(Kind::Quiet {});
    world
        .for_each_node(|process| {
            // A refusal is in the history, too.
            let _ = process.publisher.publish(PROBES, PROBE_TOPIC, 16);
        })
        .await;
    tokio::time::sleep(PROBES_DELIVERED).await;
    // Shows the checker that the history covers the probes' deadline.
    world.record.driver_event(Kind::Quiet {});
    stop_all(world).await;
    views_within
}

/// Stops all nodes at once. No task of them, or of nodes killed before, may be left.
async fn stop_all(world: &Arc<World>) {
    let mut stopping = JoinSet::new();
    for number in world.numbers() {
        let world = world.clone();
        stopping.spawn(async move {
            let mut slot = world.slot(number).await;
            world.stop_in(&mut slot).await;
        });
    }
    while stopping.join_next().await.is_some() {}
    tokio::time::sleep(TASKS_END_WITHIN).await;
    world.record.driver_event(Kind::Size {
        what: "tasks after all nodes have stopped".into(),
        value: tasks(),
        bound: 1,
    });
}

/// Number of tasks of the whole simulation, including the network's one.
fn tasks() -> u64 {
    tokio::runtime::Handle::current().metrics().num_alive_tasks() as u64
}

/// Carries out a fault, from beginning to end.
pub(crate) async fn run_fault(world: &Arc<World>, plan: FaultPlan) {
    let (fault, nodes) = (plan.fault.name(), world.plan.affected_by(&plan.fault));
    let names: Vec<Arc<str>> = nodes.iter().map(|node| name(*node).into()).collect();
    world.record.driver_event(Kind::FaultBegin {
        fault: fault.into(),
        nodes: names.clone(),
    });
    let conditions = plan.fault.conditions();
    if let Fault::Partition { left } = &plan.fault {
        create_twice(world, left);
    }
    match plan.fault {
        Fault::Flapping { each, .. } => {
            let until = Instant::now() + plan.duration;
            while Instant::now() < until {
                let imposed = world.net.impose(conditions.clone());
                tokio::time::sleep(each).await;
                world.net.lift(imposed);
                tokio::time::sleep(each).await;
            }
        }
        Fault::Crash { nodes } => crash(world, &nodes, plan.duration).await,
        Fault::Replace { node, clock_ms } => replace(world, node, clock_ms, plan.duration).await,
        Fault::LostDisk { lost, nodes, clock_ms } => {
            let mut killed = kill(world, &nodes).await;
            tokio::time::sleep(plan.duration).await;
            killed.retain(|(node, _)| *node != lost);
            start_again(world, killed).await;
            tokio::time::sleep(VIEWS_WITHIN + SPARE).await;
            world.read_all(Some(lost)).await;
            replace(world, lost, clock_ms, Duration::ZERO).await;
        }
        Fault::DamagedDisk { damaged, nodes, damage } => {
            let mut killed = kill(world, &nodes).await;
            tokio::time::sleep(plan.duration).await;
            for (_, slot) in killed.iter_mut().filter(|(node, _)| *node == damaged) {
                world.damage_in(slot, damage);
            }
            let (first, later) = killed.into_iter().partition(|(node, _)| *node == damaged);
            start_again(world, first).await;
            tokio::time::sleep(plan.duration).await;
            start_again(world, later).await;
            tokio::time::sleep(VIEWS_WITHIN + SPARE).await;
            world.read_all(None).await;
        }
        Fault::LostHome {
            node,
            loses_files,
            successor,
        } => lose_home(world, node, (loses_files, successor), plan.duration).await,
        Fault::Emptied { node } => {
            let mut killed = kill(world, &[node]).await;
            for (_, slot) in &mut killed {
                let folder = world.data_dir(slot.host()).join("streams");
                slot.lose_files(&folder);
            }
            world.record.reached("voter started without its files");
            tokio::time::sleep(plan.duration).await;
            start_again(world, killed).await;
        }
        Fault::StartInCut { node, is_clean } => {
            let imposed = world.net.impose(conditions);
            tokio::time::sleep(plan.duration / 2).await;
            restart(world, node, is_clean).await;
            tokio::time::sleep(plan.duration / 2).await;
            world.net.lift(imposed);
        }
        Fault::CrashLoop { node, times } => {
            for turn in 0..times {
                let (shortest, longest) = LOOP_UPTIME;
                let uptime = shortest + (longest - shortest) * (turn % 4) / 3;
                crash(world, &[node], Duration::from_millis(20)).await;
                tokio::time::sleep(Duration::from_millis(uptime)).await;
            }
        }
        Fault::Clock { node, by_ms, restart } => {
            let host = world.slot(node).await.host();
            clock::set(host, by_ms);
            tokio::time::sleep(plan.duration / 2).await;
            if restart {
                crash(world, &[node], Duration::from_millis(300)).await;
            }
            tokio::time::sleep(plan.duration / 2).await;
            clock::set(host, -by_ms);
        }
        Fault::Duplicate { node } => duplicate(world, node).await,
        Fault::NoReading { node } => {
            world.set_pace(node, Pace::Stopped).await;
            tokio::time::sleep(plan.duration).await;
            world.set_pace(node, Pace::Planned).await;
        }
        Fault::FullDisk { node } => {
            let disk = world.slot(node).await.disk().clone();
            disk.set_full(true);
            tokio::time::sleep(plan.duration).await;
            disk.set_full(false);
        }
        Fault::Stop { nodes } => {
            for node in nodes {
                let mut slot = world.slot(node).await;
                world.stop_in(&mut slot).await;
                tokio::time::sleep(plan.duration).await;
                if !slot.is_running() {
                    world.start_in(node, &mut slot).await;
                }
                drop(slot);
                tokio::time::sleep(plan.duration).await;
            }
        }
        Fault::Rotate { each } => world.rotate(each).await,
        Fault::Lane { node, lane } => {
            let host = world.slot(node).await.host();
            let port = world.net.dialing_ports(host).get(lane).copied();
            let cut = Condition {
                port,
                ..Condition::new(Hosts::ALL, Hosts::ALL, Impairment::Cut)
            };
            // Without such a lane, there is nothing to cut.
            let imposed = world.net.impose(port.map(|_| cut).into_iter().collect());
            tokio::time::sleep(plan.duration).await;
            world.net.lift(imposed);
        }
        Fault::Rough(_)
        | Fault::Narrow { .. }
        | Fault::Partition { .. }
        | Fault::Between { .. }
        | Fault::OneWay { .. }
        | Fault::Pair { .. }
        | Fault::Suspend { .. } => {
            let imposed = world.net.impose(conditions);
            tokio::time::sleep(plan.duration).await;
            world.net.lift(imposed);
        }
    }
    world.record.driver_event(Kind::FaultEnd {
        fault: fault.into(),
        nodes: names,
    });
}

/// Has a stream created on each side of a partition that begins now.
fn create_twice(world: &World, left: &[usize]) {
    // Such a stream has no copy.
    let loses_files = |plan: &FaultPlan| matches!(plan.fault, Fault::LostHome { loses_files: true, .. });
    let right = world.numbers().into_iter().find(|number| !left.contains(number));
    if let Some((left, right)) = left.first().zip(right)
        && !world.plan.faults.iter().any(loses_files)
        && world.plan.elections.is_empty()
    {
        world.twice.ask([name(*left), name(right)]);
    }
}

/// Kills nodes at the same time, and starts them again after `away`.
async fn crash(world: &Arc<World>, nodes: &[usize], away: Duration) {
    let killed = kill(world, nodes).await;
    if away.is_zero() {
        world.record.reached("restart at once");
    }
    tokio::time::sleep(away).await;
    start_again(world, killed).await;
}

/// Stops or kills a node if it is running, and starts it.
async fn restart(world: &Arc<World>, node: usize, is_clean: bool) {
    let mut slot = world.slot(node).await;
    match is_clean {
        true => world.stop_in(&mut slot).await,
        false => world.kill_in(&mut slot),
    }
    world.start_in(node, &mut slot).await;
}

/// The numbers of killed nodes, and their slots, without which they cannot be started.
type Killed<'a> = Vec<(usize, MutexGuard<'a, NodeSlot>)>;

async fn kill<'a>(world: &'a World, nodes: &[usize]) -> Killed<'a> {
    let mut killed = Vec::new();
    for node in nodes {
        let mut slot = world.slot(*node).await;
        world.kill_in(&mut slot);
        killed.push((*node, slot));
    }
    killed
}

async fn start_again(world: &Arc<World>, killed: Killed<'_>) {
    for (node, mut slot) in killed {
        world.start_in(node, &mut slot).await;
    }
}

/// Kills the home of the stream, after its copies have taken nothing for the time `stalled`.
async fn lose_home(
    world: &Arc<World>,
    home: usize,
    (loses_files, successor): (bool, Option<usize>),
    stalled: Duration,
) {
    let Some((node, _)) = world.node(home).await else {
        return;
    };
    let Some(holders) = world.stream.bring_home(&node, &world.record).await else {
        return;
    };
    let mut disks = Vec::new();
    for holder in world
        .numbers()
        .into_iter()
        .filter(|number| holders.contains(&name(*number)))
    {
        disks.push(world.slot(holder).await.disk().clone());
    }
    disks.iter().for_each(|disk| disk.set_full(true));
    tokio::time::sleep(stalled).await;
    drop(node);
    let mut killed = kill(world, &[home]).await;
    disks.iter().for_each(|disk| disk.set_full(false));
    for (_, slot) in killed.iter_mut().filter(|_| loses_files) {
        let folder = world.data_dir(slot.host()).join("streams");
        slot.lose_files(&folder);
        world.record.reached("home of a stream started without its files");
    }
    if let Some(successor) = successor
        && let Some((successor, _)) = world.node(successor).await
    {
        streams::take_over(&successor, &world.record).await;
    }
    start_again(world, killed).await;
}

async fn replace(world: &Arc<World>, node: usize, clock_ms: i64, away: Duration) {
    let mut slot = world.slot(node).await;
    world.kill_in(&mut slot);
    tokio::time::sleep(away).await;
    world.move_to_other_host(&mut slot);
    let host = slot.host();
    clock::set(host, clock_ms);
    world.start_in(node, &mut slot).await;
    clock::set(host, -clock_ms);
}

/// Starts a second node with the same id on another host. It must be refused, without any effect on the first.
async fn duplicate(world: &Arc<World>, node: usize) {
    let slot = world.slot(node).await;
    // Of two nodes that have not joined, the one with the lower epoch gives way; and without peers the first could not
    // report the second.
    if !slot.has_peers() {
        return;
    }
    let (host, sockets) = (node + REPLACEMENT, HostSockets::new(&world.net));
    let builder = world.builder(host, &slot, &sockets);
    drop(slot);
    // Not at the address of the node's replacement, which would then be refused until an operator forgets the node.
    let mut address = address_of(host);
    address.set_port(address.port() + 1);
    let second = builder
        .listen(address)
        .seed(address_of(node).to_string())
        .data_dir(world.data_dir(host))
        .start()
        .await;
    let second = match second {
        Ok(second) => second,
        Err(err) => {
            return world
                .record
                .violation(format!("a second {} cannot start: {err}", name(node)));
        }
    };
    match tokio::time::timeout(REFUSED_WITHIN, second.failed()).await {
        Ok(reason) if reason.starts_with("duplicate_node_id") => world.record.reached("duplicate id refused"),
        Ok(reason) => world
            .record
            .violation(format!("a second {} failed for another reason: {reason}", name(node))),
        Err(_) => world
            .record
            .violation(format!("a second {} was not refused in {REFUSED_WITHIN:?}", name(node))),
    }
    sockets.kill();
    second.shutdown().await;
}
