//! Scenes: faults of voters in an exact order, each of which needs one rule of elections. Random faults hardly ever come in
//! such an order.
//!
//! A seed chooses the scene, and as always the times and the network. What is checked: no number is answered twice, all that
//! was answered is there in the end, and a confirmed read has all that was answered before it.

mod stage;

use std::sync::Arc;
use std::time::Duration;

use bellwether_history::Kind;
use bellwether_store::recorded_disk::DiskFault;
use tokio::time::{sleep, timeout};

use self::stage::Stage;
use crate::plan::name;
use crate::world::World;

/// The node at which the stream is created.
const HOME: usize = 1;
/// Time in which a majority elects a home.
const ELECTED_WITHIN: Duration = Duration::from_secs(15);
/// Time in which a home replaces two voters that are away, if it may.
const REPLACED_WITHIN: Duration = Duration::from_secs(100);
/// Time for which work hangs on a disk. Another home must not have to wait for its end.
const HANGS_FOR: Duration = Duration::from_secs(30);

/// An order of faults.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scene {
    /// A home that was cut off has the longest log, and meets a voter of the next term.
    LongerOldLog,
    /// A client goes on reading at a home that is cut off.
    ReadAtOldHome,
    /// A holder has a part of the messages from a new home, and meets one that has all from the term before.
    HalfFilledHolder,
    /// A voter loses power right after its vote, and meets the old home.
    PowerFailsAfterVote,
    /// Two voters meet that were replaced one after the other.
    FormerVotersMeet,
    /// The home is cut off from its voters, together with two nodes that could replace them.
    HomeAmongSpares,
    /// The mesh is divided at the moment at which the home replaces a voter.
    CutDuringChange,
    /// A voter that has lost its files meets one that is behind.
    EmptiedVoter,
    /// The disk of the home turns read-only, at one operation after the other.
    DiskFails,
    /// The disk of the home fills up, at one write after the other.
    DiskFills,
    /// The disk of the home hangs, at one piece of work after the other.
    DiskHangs,
}

impl Scene {
    /// All scenes. Seeds take them in turn.
    pub const ALL: [Self; 11] = [
        Self::LongerOldLog,
        Self::ReadAtOldHome,
        Self::HalfFilledHolder,
        Self::PowerFailsAfterVote,
        Self::FormerVotersMeet,
        Self::HomeAmongSpares,
        Self::CutDuringChange,
        Self::EmptiedVoter,
        Self::DiskFails,
        Self::DiskFills,
        Self::DiskHangs,
    ];

    /// Number of its nodes.
    pub(crate) fn nodes(self) -> usize {
        match self {
            Self::FormerVotersMeet | Self::HomeAmongSpares => 5,
            Self::CutDuringChange => 4,
            _ => 3,
        }
    }

    /// Fails with what has not happened in time.
    async fn play(self, stage: &mut Stage) -> Result<(), String> {
        let voters = stage.create(HOME).await?;
        match self {
            Self::LongerOldLog => longer_old_log(stage, voters).await,
            Self::ReadAtOldHome => read_at_old_home(stage, voters).await,
            Self::HalfFilledHolder => half_filled_holder(stage, voters).await,
            Self::PowerFailsAfterVote => power_fails_after_vote(stage, voters).await,
            Self::FormerVotersMeet => former_voters_meet(stage, voters).await,
            Self::HomeAmongSpares => home_among_spares(stage, voters).await,
            Self::CutDuringChange => cut_during_change(stage, voters).await,
            Self::EmptiedVoter => emptied_voter(stage, voters).await,
            Self::DiskFails => disk_breaks(stage, DiskFault::ReadOnly).await,
            Self::DiskFills => disk_breaks(stage, DiskFault::Full).await,
            Self::DiskHangs => disk_breaks(stage, DiskFault::Hangs(HANGS_FOR)).await,
        }
    }
}

/// Plays the scene of the plan, if it has one.
pub(crate) async fn run(world: &Arc<World>) {
    let Some(scene) = world.plan.scene else { return };
    let nodes: Vec<Arc<str>> = world.numbers().into_iter().map(|node| name(node).into()).collect();
    world.record.driver_event(Kind::FaultBegin {
        fault: "scene".into(),
        nodes: nodes.clone(),
    });
    let mut stage = Stage::new(world.clone());
    let played = scene.play(&mut stage).await;
    stage.end_faults().await;
    let fault = "scene".into();
    world.record.driver_event(Kind::FaultEnd { fault, nodes });
    if let Err(missing) = played.and(stage.check().await) {
        world.record.violation(format!("{scene:?}: {missing}"));
    }
}

async fn longer_old_log(stage: &mut Stage, [one, other]: [usize; 2]) -> Result<(), String> {
    stage.divide(&[HOME]);
    stage.try_append(HOME, (50, 1)).await;
    stage.append(one).await?;
    let winner = stage.home_at(one).await?;
    stage.kill(&[HOME, winner]).await;
    stage.join();
    stage.start(&[HOME]).await;
    stage.append(one + other - winner).await
}

async fn read_at_old_home(stage: &mut Stage, [one, _]: [usize; 2]) -> Result<(), String> {
    stage.divide(&[HOME]);
    stage.append(one).await?;
    stage.read_newest(HOME).await
}

async fn half_filled_holder(stage: &mut Stage, [whole, behind]: [usize; 2]) -> Result<(), String> {
    const MESSAGES: usize = 12;
    const BYTES: usize = 500_000;
    stage.kill(&[behind]).await;
    sleep(ELECTED_WITHIN).await;
    for _ in 0..MESSAGES {
        stage.try_append(HOME, (1, BYTES)).await;
    }
    stage.kill(&[HOME, whole]).await;
    stage.start(&[HOME, behind]).await;
    stage.until_disk_grows(behind, 2 * BYTES).await?;
    stage.kill(&[HOME]).await;
    stage.start(&[whole]).await;
    stage.append(whole).await
}

async fn power_fails_after_vote(stage: &mut Stage, [one, other]: [usize; 2]) -> Result<(), String> {
    stage.divide(&[HOME]);
    let winner = stage.winner_of([one, other]).await?;
    let voter = one + other - winner;
    stage.kill(&[voter]).await;
    stage.divide(&[winner]);
    // What the winner has sent is lost.
    sleep(Duration::from_secs(1)).await;
    stage.start(&[voter]).await;
    stage.append(HOME).await?;
    stage.divide(&[HOME]);
    stage.append(voter).await
}

async fn former_voters_meet(stage: &mut Stage, voters: [usize; 2]) -> Result<(), String> {
    for voter in voters {
        stage.kill(&[voter]).await;
        stage.until_removed(HOME, voter).await?;
        stage.settled(HOME).await?;
        stage.append(HOME).await?;
    }
    stage.divide(&voters);
    stage.start(&voters).await;
    sleep(ELECTED_WITHIN).await;
    stage.try_append(voters[0], (1, 1)).await;
    Ok(())
}

async fn home_among_spares(stage: &mut Stage, voters: [usize; 2]) -> Result<(), String> {
    stage.divide(&voters);
    stage.append(voters[0]).await?;
    sleep(REPLACED_WITHIN).await;
    stage.try_append(HOME, (1, 1)).await;
    Ok(())
}

async fn cut_during_change(stage: &mut Stage, [staying, replaced]: [usize; 2]) -> Result<(), String> {
    stage.kill(&[replaced]).await;
    stage.until_removed(HOME, replaced).await?;
    stage.kill(&[staying]).await;
    stage.divide(&[staying, replaced]);
    sleep(Duration::from_secs(1)).await;
    stage.start(&[staying, replaced]).await;
    sleep(ELECTED_WITHIN).await;
    for node in [staying, HOME] {
        stage.try_append(node, (1, 1)).await;
    }
    Ok(())
}

async fn emptied_voter(stage: &mut Stage, [emptied, behind]: [usize; 2]) -> Result<(), String> {
    stage.kill(&[behind]).await;
    stage.append(HOME).await?;
    stage.kill(&[HOME, emptied]).await;
    stage.lose_files(emptied).await;
    stage.start(&[emptied, behind]).await;
    sleep(ELECTED_WITHIN).await;
    stage.try_append(behind, (1, 1)).await;
    Ok(())
}

/// Breaks the disk of the present home at the first operation of some requests, then that of the next home at the second,
/// and so on, until the requests end before the fault.
async fn disk_breaks(stage: &mut Stage, fault: DiskFault) -> Result<(), String> {
    let mut home = HOME;
    for operations in 0.. {
        let (disk, client) = (stage.disk(home).await, home % 3 + 1);
        disk.break_after(operations, fault);
        if !stage.write_until_broken(client, &disk).await {
            disk.mend();
            break;
        }
        let appended = timeout(ELECTED_WITHIN, stage.append(client)).await;
        let broken = std::mem::replace(&mut home, stage.home_at(client).await?);
        if !matches!(appended, Ok(Ok(()))) || home == broken {
            return Err(format!("no other home takes a message after {operations} operations"));
        }
        // What has failed to sync is only lost if the power fails, too.
        if operations % 2 == 0 {
            disk.mend();
        } else {
            stage.kill(&[broken]).await;
            stage.start(&[broken]).await;
        }
        stage.until_disk_works(broken).await?;
        stage.append(broken).await?;
        home = stage.home_at(broken).await?;
        stage.settled(home).await?;
    }
    Ok(())
}
