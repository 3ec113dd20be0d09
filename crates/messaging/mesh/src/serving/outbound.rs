//! Outbound links: dialed by this node, to publish to one peer.

use std::sync::Arc;
use std::time::Duration;

use bellwether_message::Instance;
use bellwether_protocol::backoff::Backoff;
use bellwether_protocol::carrying::{StandIn, WayChoice};
use bellwether_protocol::lane::Lane;
use bellwether_protocol::roster::Direction;
use quinn::ConnectionError;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::on_left;
use crate::linking::dial::{LinkError, answers_directly, dial};
use crate::linking::dial_limits::Dial;
use crate::linking::duplicate::fail_as_duplicate;
use crate::linking::links::{Command, Link};
use crate::linking::peer_zone::other_zone_of;
use crate::linking::session::{ControlLoop, Session};
use crate::linking::set_back::{check_received, on_closed};
use crate::linking::update::update;
use crate::network::close::Close;
use crate::network::identity::certified_features;
use crate::serving::admission::admit;
use crate::shared::Shared;
use crate::zones;

/// A link that was up for this long is dialed again with the shortest delay when it is lost.
const STABLE_AFTER: Duration = Duration::from_secs(5);

/// Dials, serves, and dials again, until the link is stopped.
pub(crate) async fn run(shared: Arc<Shared>, link: Arc<Link>, mut commands: mpsc::Receiver<Command>) {
    let mut backoff = Backoff::default();
    let mut way = WayChoice::default();
    let mut was_up = false;
    loop {
        let ended = tokio::select! {
            () = link.stop.cancelled() => return,
            ended = serve(&shared, &link, &mut way, &mut commands) => ended,
        };
        match ended {
            Ended::Lost { after } => {
                was_up = true;
                // Do not dial twenty times a second if the link is lost at once again and again.
                if after >= STABLE_AFTER {
                    backoff.reset();
                }
            }
            Ended::NotUp => {}
            Ended::Own => {
                let is_of_host = shared.endpoints.on_own_dial(link.address);
                shared.links.mark_own(link.address, is_of_host);
                return;
            }
            Ended::OtherZone => return shared.links.forget(&link),
            Ended::Refused => was_up = false,
        }
        // A node without any other has to reach its seeds soon, which are busy while a large mesh starts all at once.
        // A seed that returns with an empty disk waits only some seconds to be found.
        let is_needed = shared.members.is_alone() || shared.members.has_seed_at(link.address);
        let is_urgent = is_needed && link.may_answer_soon();
        let is_known = was_up || link.expected().is_some();
        let wait = backoff.next(is_known || is_urgent, rand::random());
        tokio::select! {
            () = link.stop.cancelled() => return,
            () = link.dial_now.notified() => {}
            () = link.dial_again.notified() => {}
            () = tokio::time::sleep(wait), if !link.dials_once() => {}
        }
    }
}

/// Result of one attempt to link.
enum Ended {
    /// The link was up for this long.
    Lost { after: Duration },
    /// The link never came up.
    NotUp,
    /// The address is this node's own.
    Own,
    /// The node at the address is in another zone.
    OtherZone,
    /// The peer has stopped cleanly, or has refused the link.
    Refused,
}

/// Waits until the link may dial.
async fn turn<'a>(shared: &'a Shared, link: &Link) -> Dial<'a> {
    let limits = &shared.dial_limits;
    loop {
        if link.is_absent(shared.members.is_alone()) {
            tokio::select! {
                biased;
                dial = limits.begin_absent() => return dial,
                () = link.dial_now.notified() => {}
            }
        } else {
            let dial = limits.begin().await;
            // When many nodes die, their links all get here before the nodes are found down.
            if !link.is_absent(shared.members.is_alone()) {
                return dial;
            }
        }
    }
}

async fn serve(
    shared: &Arc<Shared>,
    link: &Arc<Link>,
    way: &mut WayChoice,
    commands: &mut mpsc::Receiver<Command>,
) -> Ended {
    let turn = turn(shared, link).await;
    let number = shared.links.next_attempt();
    // Once a node is gone, another member may get its address.
    let expected = link.expected().filter(|node| shared.members.roster().is_running(node));
    let switch = &shared.carrying.switch;
    let stand_in = way.next(switch.node_at(link.address, link.expected().as_ref()));
    let dialed = match dial(
        shared,
        (link, stand_in.map_or(link.address, StandIn::address)),
        expected.as_ref(),
        Lane::Urgent,
        number,
        turn,
    )
    .await
    {
        Ok(dialed) => dialed,
        Err(err) => return refused(shared, link, &err),
    };
    let Some((peer, program_version)) = dialed.peer(expected.as_ref()) else {
        Close::BadHello.close(&dialed.connection);
        if shared.members.may_log_trouble() {
            tracing::warn!(address = %link.address, "the node at this address has another name than expected");
        }
        return Ended::NotUp;
    };
    if let Some(zone) = other_zone_of(shared, &dialed.connection) {
        zones::on_dialed(shared, (&zone, &peer), link.address, &dialed.connection).await;
        return Ended::OtherZone;
    }
    let (joined, features) = (dialed.welcome.joined, certified_features(&dialed.connection));
    let origin = switch
        .origin_of(dialed.connection.remote_address())
        .unwrap_or(link.address);
    if let Err(close) = admit(shared, &peer, origin, joined, features).await {
        Close::Gone.close(&dialed.connection);
        tracing::debug!(%peer, address = %link.address, reason = close.name(), "dropped a link");
        return Ended::NotUp;
    }
    for (instance, next) in Instance::ALL.into_iter().zip(&dialed.welcome.next) {
        check_received(shared, &peer.node, instance, next.saturating_sub(1));
    }
    if shared.broker.is_spoilt() {
        Close::Gone.close(&dialed.connection);
        return Ended::Refused;
    }
    let up_at = Instant::now();
    let session = Arc::new(Session::new(shared, link.clone(), peer, number, &dialed));
    let peer = &session.peer;
    let now = shared.started.elapsed();
    shared.lives.on_linked(peer, link.address, &dialed.connection, now);
    shared.links.on_link_up(&session);
    update(shared, |roster, now| {
        roster.on_linked(Direction::Out, peer, link.address, &program_version, now);
        roster.on_round_trip(peer, session.round_trip());
    });
    shared
        .carrying
        .on_linked(Direction::Out, peer, link.address, &dialed.connection);
    way.on_up(stand_in);
    tracing::debug!(%peer, address = %link.address, is_carried = session.is_carried(), "outbound link is up");
    let guard = DownGuard {
        shared,
        session: &session,
    };
    let ended = tokio::select! {
        ended = ControlLoop::new(shared, &session).run(dialed.send, dialed.recv, commands) => ended,
        () = session.redial.cancelled() => Err(LinkError::Redial),
        () = answers_directly(shared, link, &peer.node), if stand_in.is_some() => {
            way.on_probe_answered();
            Ok(())
        }
    };
    let reason = dialed.connection.close_reason();
    if reason == Some(ConnectionError::Reset) {
        update(shared, |roster, _| roster.on_reset(peer));
    }
    on_closed(shared, &dialed.connection);
    drop(guard);
    if let Err(err) = &ended {
        tracing::debug!(%peer, err = err as &dyn std::error::Error, "outbound link is down");
    }
    match reason.as_ref().and_then(Close::of) {
        Some(Close::Leaving) => {
            on_left(shared, peer, reason.as_ref());
            Ended::Refused
        }
        Some(close @ (Close::DuplicateNodeId | Close::StaleEpoch)) => refused(shared, link, &LinkError::Closed(close)),
        _ => Ended::Lost { after: up_at.elapsed() },
    }
}

/// On drop, closes the connections and reports to the roster that the link is down. So this happens however the session
/// ends, even if its task is dropped.
struct DownGuard<'a> {
    shared: &'a Arc<Shared>,
    session: &'a Session,
}

impl Drop for DownGuard<'_> {
    fn drop(&mut self) {
        self.session.close(if self.shared.supervisor.is_stopping() {
            Close::Leaving
        } else {
            Close::Gone
        });
        self.session.link.on_down();
        // A newer link to the same epoch, at another address, may have replaced this link.
        let peer = &self.session.peer;
        let other = self.shared.links.to_node(&peer.node);
        if other.is_none_or(|other| other.peer != *peer) {
            self.shared.links.keep_interest(self.session);
            update(self.shared, |roster, now| roster.on_unlinked(Direction::Out, peer, now));
        }
    }
}

fn refused(shared: &Shared, link: &Link, err: &LinkError) -> Ended {
    link.on_failure(err.failure(&shared.cluster));
    match err.close() {
        Some(Close::OwnDial) => Ended::Own,
        Some(close @ (Close::DuplicateNodeId | Close::StaleEpoch)) => {
            fail_as_duplicate(shared, close, link.address);
            Ended::Refused
        }
        Some(close) => {
            tracing::debug!(address = %link.address, reason = close.name(), "dial refused");
            Ended::Refused
        }
        None => {
            tracing::debug!(address = %link.address, err = err as &dyn std::error::Error, "dial failed");
            Ended::NotUp
        }
    }
}
