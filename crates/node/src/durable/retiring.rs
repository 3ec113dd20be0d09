//! A node passes on what it keeps, and goes on serving meanwhile.

use std::io;
use std::time::Duration;

use bellwether_mesh::{BoxFuture, Mesh, Parting};
use tokio::time::{Instant, sleep};

use crate::durable::kept::{Fate, Kept};
use crate::node::Node;

/// A node gives up retiring when nothing has moved or got done for this long.
const PROGRESS_WITHIN: Duration = Duration::from_secs(10);
/// Pause between two looks at what is left.
const LOOK_AFTER: Duration = Duration::from_millis(50);
/// Number of items that an error names.
const NAMED: usize = 10;

/// Why a node has not retired. It goes on running.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RetireError {
    /// The node keeps things that it cannot pass on.
    #[error("{}", listed(.0))]
    Blocked(Vec<Kept>),
    /// These things have neither moved nor got done for ten seconds.
    #[error("nothing has moved or got done for {PROGRESS_WITHIN:?}: {}", listed(.0))]
    Stuck(Vec<Kept>),
    /// The file with the remembered members cannot be removed, although the disk works.
    #[error("it cannot remove `members.json` from its data directory")]
    Storage(#[source] io::Error),
}

fn listed(items: &[Kept]) -> String {
    let mut named: Vec<String> = items.iter().take(NAMED).map(|kept| kept.words.clone()).collect();
    if items.len() > NAMED {
        named.push(format!("and {} more", items.len() - NAMED));
    }
    named.join("; ")
}

/// When an attempt ends without success, also because it is dropped, the node no longer retires.
struct Attempt<'a>(&'a Mesh);

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        self.0.cancel_retiring();
    }
}

/// # Retire
impl Node {
    /// Passes the streams and copies of this node to others, and waits while its jobs get done. Then it makes the coming
    /// [stop](Self::leave) one for good, like [`forget_members`](Self::forget_members). A node that reaches no member can
    /// pass on nothing. After the stop, [`left_behind`](Self::left_behind) names what it has taken along.
    ///
    /// If the future is dropped, the node goes on as a member. What has moved stays where it is.
    ///
    /// # Errors
    /// [`RetireError`]: at once if something [blocks](Fate::Blocks), and otherwise after ten seconds without progress.
    pub async fn retire(&self) -> Result<(), RetireError> {
        self.retire_if(false).await
    }

    /// Like [`retire`](Self::retire), but takes along what cannot be passed on. Jobs among that raise the alert `work_lost`.
    ///
    /// # Errors
    /// None at present.
    pub async fn retire_by_force(&self) -> Result<(), RetireError> {
        self.retire_if(true).await
    }

    fn retire_if(&self, is_forced: bool) -> BoxFuture<'_, Result<(), RetireError>> {
        Box::pin(async move {
            // A second caller must not end the attempt of the first one.
            let _turn = self.durable().retiring_turn.acquire().await;
            let mut blocking = self.check_retiring();
            blocking.retain(|kept| kept.fate == Fate::Blocks);
            if !blocking.is_empty() && !is_forced {
                return Err(RetireError::Blocked(blocking));
            }
            let Some(mesh) = self.mesh() else { return Ok(()) };
            let _attempt = Attempt(mesh);
            let gives_up_at_once = is_forced && self.is_alone();
            if !gives_up_at_once {
                mesh.announce_parting(Parting::Retires, None).await;
                let stuck = self.pass_on(is_forced).await;
                if !stuck.is_empty() && !is_forced {
                    return Err(RetireError::Stuck(stuck));
                }
            }
            if let Err(err) = self.forget_members().await {
                // A broken disk is a reason to retire.
                let is_broken = self
                    .internals()
                    .disk_trouble()
                    .is_some_and(|trouble| trouble.stops_writes());
                if !is_forced && !is_broken && err.kind() != io::ErrorKind::ReadOnlyFilesystem {
                    return Err(RetireError::Storage(err));
                }
                tracing::warn!(%err, "cannot remove `members.json`: if this node is started again, it joins as a new member");
                mesh.forget_members(true);
            }
            mesh.announce_parting(Parting::Retired, None).await;
            Ok(())
        })
    }

    /// Returns what is left when there is no more progress. Whatever blocks meanwhile may pass, as during a restart of
    /// another node, so only a node that `is_forced` does not wait for it.
    async fn pass_on(&self, is_forced: bool) -> Vec<Kept> {
        let (mut departure, mut progress_at) = (self.streams_state().departure(), Instant::now());
        let (mut least, mut copied_before) = (u64::MAX, 0);
        loop {
            let of_streams = departure.pass_on().await;
            let copied = of_streams.wrapping_add(self.mesh().map_or(0, Mesh::copied_to_others));
            let mut left = self.check_retiring();
            left.retain(|kept| kept.fate != Fate::Stays && !(is_forced && kept.fate == Fate::Blocks));
            let count: u64 = left.iter().map(|kept| kept.count).sum();
            if count < least || copied != copied_before {
                (least, copied_before, progress_at) = (count.min(least), copied, Instant::now());
            }
            if left.is_empty() || progress_at.elapsed() >= PROGRESS_WITHIN {
                return left;
            }
            sleep(LOOK_AFTER).await;
        }
    }
}
