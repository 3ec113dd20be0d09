//! Waits until a node knows the members that a request to many hosts is meant for.

use std::pin::pin;
use std::time::Duration;

use bellwether_message::Hosts;
use futures_util::{Stream, StreamExt};
use tokio::time::{Instant, timeout_at};

use crate::{MemberList, RollCall};

/// A node that has just started knows its members and their tags within this time, if it reaches them.
const KNOWN_WITHIN: Duration = Duration::from_secs(5);

/// The first list that [suffices](RollCall::is_enough) for a request to these hosts, or the newest one if none does in time.
pub async fn known_members<E>(
    hosts: &Hosts,
    first: MemberList,
    later: impl Stream<Item = Result<MemberList, E>>,
    time_limit: Duration,
) -> MemberList {
    let deadline = Instant::now() + time_limit.min(KNOWN_WITHIN);
    let mut later = pin!(later);
    let mut list = first;
    // If the node is lost, the request itself reports that.
    while !RollCall::is_enough(hosts, &list)
        && let Ok(Some(Ok(next))) = timeout_at(deadline, later.next()).await
    {
        list = next;
    }
    list
}
