//! A clean stop, towards other zones. Relays keep nothing for sure, so the node that stops asks each member there
//! whether it has everything, and answers its replays until then.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bellwether_message::{Instance, NodeId, Source};
use bellwether_protocol::lane::Lane;
use bellwether_protocol::zones::{ZONE_REQUEST, ZoneRequest, crosses_zones};
use quinn::SendStream;
use tokio::io::AsyncReadExt;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::{Zones, in_other_zone, next_result};
use crate::linking::requests::{AnswerError, finish};
use crate::linking::sources::Upstream;
use crate::network::control_stream;
use crate::shared::Shared;

/// Interval at which the ends of the feeds are looked for.
const POLL: Duration = Duration::from_millis(10);
/// Time after which a node is asked again, perhaps through other relays.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(100);

/// Ends this node's feeds in the zone streams, and records the members of other zones that have everything. Never
/// returns.
pub(crate) async fn leave(shared: &Arc<Shared>) {
    let Some(zones) = &shared.zones else {
        return std::future::pending().await;
    };
    zones.is_leaving.send_replace(true);
    let (mut asked, mut asking) = (BTreeSet::new(), JoinSet::new());
    let mut members = shared.members.watch_all();
    loop {
        let others: Vec<NodeId> = zones.others.lock().keys().cloned().collect();
        for node in others.into_iter().filter(|node| asked.insert(node.clone())) {
            asking.spawn(ask_until_drained(shared.clone(), zones.clone(), node));
        }
        tokio::select! {
            Ok(()) = members.changed() => {}
            () = next_result(&mut asking) => {}
        }
    }
}

async fn ask_until_drained(shared: Arc<Shared>, zones: Arc<Zones>, node: NodeId) {
    let ask = || async {
        let other = in_other_zone(&shared, &node)?;
        let (_, mut send, mut recv) = other.open(&shared, &node, Lane::Urgent).await?;
        let request = (ZONE_REQUEST, ZoneRequest::Leaving);
        control_stream::write(&mut send, &request).await.ok()?;
        recv.read_u8().await.ok()
    };
    while ask().await.is_none() {
        sleep(ASK_AGAIN_AFTER).await;
    }
    zones.drained.lock().insert(node);
}

/// Answers a node that stops, once its feeds have ended here. It gets no answer while its epoch is not read here.
pub(super) async fn answer(shared: &Shared, leaving: &Source, mut send: SendStream) -> Result<(), AnswerError> {
    let Some(upstream) = shared.sources.find(leaving) else {
        return Ok(());
    };
    let arrived = async {
        while is_awaited(shared, &upstream) {
            sleep(POLL).await;
        }
    };
    tokio::select! {
        () = arrived => {}
        _ = send.stopped() => return Ok(()),
    }
    if !upstream.takes_relayed() {
        return Ok(());
    }
    // Not earlier: from now on, a short loss of the line ends its epoch here.
    if let Some(other) = in_other_zone(shared, &leaving.node) {
        other.remote.members.lock().on_leaving(leaving);
    }
    send.write_all(&[1]).await?;
    finish(&mut send).await;
    Ok(())
}

/// Whether a subscription here waits for more of a source.
fn is_awaited(shared: &Shared, upstream: &Upstream) -> bool {
    let is_open = |instance: Instance| {
        let has_ended = upstream.feed(instance).has_ended();
        let live = || shared.broker.live_patterns(upstream.slot, instance);
        !has_ended && live().iter().any(|(pattern, ..)| crosses_zones(pattern))
    };
    upstream.takes_relayed() && Instance::ALL.into_iter().any(is_open)
}
