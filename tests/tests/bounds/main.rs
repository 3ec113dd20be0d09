//! No operation of any protocol escapes the guards: for memory, for the right to a present definition, and for cost.
//!
//! The node runs in the process of the test, whose allocator counts. Each test needs a process of its own, as `cargo nextest`
//! gives it.

#![expect(clippy::unwrap_used, reason = "a failed set-up fails the test")]

mod bodies;
mod clients;
mod crowd;
mod full_node;
mod labels;
mod limited;
mod many_subjects;
#[path = "../away/nowhere.rs"]
mod nowhere;
mod origins;
mod paces;
mod queue_members;
mod redefining;
mod retrying;
mod senders;
mod server;
mod shippers;
mod steady_crowd;
mod unread;
mod users;

use std::time::Duration;

use peak_alloc::PeakAlloc;
use tokio::time::sleep;

#[global_allocator]
static ALLOCATOR: PeakAlloc = PeakAlloc;

const MIB: usize = 1024 * 1024;

/// The most memory that the process has had during `work`, beyond what it had before.
async fn peak_of<T>(work: impl Future<Output = T>) -> (usize, T) {
    let before = ALLOCATOR.current_usage();
    ALLOCATOR.reset_peak_usage();
    let result = work.await;
    (ALLOCATOR.peak_usage().saturating_sub(before), result)
}

/// Waits until the memory of the process has stopped growing.
async fn settled() {
    let mut before = 0;
    while ALLOCATOR.peak_usage() > before + MIB {
        before = ALLOCATOR.peak_usage();
        sleep(Duration::from_secs(1)).await;
    }
}
