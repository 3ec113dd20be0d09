//! Replay of the nodes' backlogs, merged, before a subscription continues with new messages.
//!
//! The [`Plan`] decides which feeds are read where, and what is lost. `locate` gives it the facts, and `run` takes its steps.
//!
//! A replay works in rounds: each asks every source for the messages published since the previous round, while nothing
//! is buffered here. Once a round brings few messages, the live subscription begins, and a last round asks for exactly
//! the messages in between, so that none is lost or repeated. Nodes that do not answer are read later, in the same way.

mod after_message;
mod feed;
mod last_matches;
mod last_messages;
mod locate;
mod memory;
mod run;
mod searching;
mod withheld;

use std::collections::BTreeMap;
use std::sync::Arc;

use bellwether_broker::{Delivery, Live, Position, Reservation, Subscription};
use bellwether_message::planted::{Planted, is_planted};
use bellwether_message::{NodeId, Pattern, Source};
use bellwether_protocol::replay::plan::{Coverage, Owed, Plan, Request};
use tokio::sync::{mpsc, oneshot};

pub(super) use self::locate::Locator;
use self::run::Run;
use super::live_on_some::LeftOut;
use super::replay_from::TokenTimes;
use super::search::Wanted;
use super::{MessageSelection, ReplayFrom};

/// Deliveries read ahead of the subscriber. When full, the sources wait; messages that leave their backlogs meanwhile
/// become a gap.
pub(super) const READ_AHEAD: usize = 256;

/// An item that a replay sends to its subscription.
#[derive(Debug)]
pub(super) enum Item {
    /// With what counts a large message until the subscriber takes it. From then on, the connection of the client counts it.
    Delivery(Delivery, Box<[Reservation]>),
    /// The replay has ended.
    Live(Box<Handover>),
    /// The subscription, which is live on some nodes, must be handed back. Then it gets it again as
    /// [`Live`](Self::Live).
    Pause(oneshot::Sender<Paused>),
}

/// A live subscription that is not read while the last messages before its next ones are replayed.
#[derive(Debug)]
pub(super) struct Paused {
    pub(super) live: Subscription,
    /// Nodes whose live messages were left out.
    pub(super) left_out: Vec<LeftOut>,
}

impl Paused {
    /// For each source whose live messages arrive, the last seq before the next live message of the subscription.
    fn before_live(&self) -> BTreeMap<Arc<Source>, u64> {
        let last_before = |position: Position| {
            let left_out = self
                .left_out
                .iter()
                .filter_map(|left_out| left_out.last_of(&position.source));
            let last = (position.live_from? - 1).max(left_out.max().unwrap_or(0));
            Some((position.source, last))
        };
        self.live.positions().into_iter().filter_map(last_before).collect()
    }
}

/// The transition from a replay to new messages.
#[derive(Debug)]
pub(super) struct Handover {
    /// The end of the replay, as it is reported; `None` if nothing more was read.
    pub(super) live: Option<Live>,
    /// The live subscription with which to continue.
    pub(super) subscription: Subscription,
    /// Nodes that did not answer. Their live messages are left out, because the replay goes on with them later.
    pub(super) left_out: Vec<LeftOut>,
    /// Feeds that the replay has read further than the link had brought them, each with the last seq read: a source
    /// replays from its own backlog, which can overtake the link that carries the same feed.
    pub(super) ahead: Vec<(Arc<Source>, u64)>,
    /// Feeds that were read from a copy, each with the last seq read, whose end was reported as unknown. Their writers
    /// may come back and continue them.
    pub(super) cut: Vec<(Arc<Source>, u64)>,
    /// Nodes whose feeds were read up to the present epoch, so that the ends of earlier ones were reported.
    pub(super) read: Vec<NodeId>,
}

/// The subscription for which a replay runs.
pub(super) struct Subscriber {
    pub(super) patterns: Vec<Pattern>,
    pub(super) selection: Option<Arc<dyn MessageSelection>>,
    pub(super) wanted: Option<Arc<Wanted>>,
    pub(super) items: mpsc::Sender<Item>,
}

/// Runs a replay, and hands over to the live subscription in place of the `anchor`.
pub(super) async fn run(
    (mut locator, mut coverage): (Locator, Coverage),
    subscriber: Subscriber,
    (from, times): (ReplayFrom, Option<TokenTimes>),
    reported_ends: Vec<(Arc<Source>, u64)>,
    anchor: Option<Subscription>,
) {
    let (is_resume, wanted) = (
        matches!(from, ReplayFrom::After(_) | ReplayFrom::Resume(_)),
        subscriber.wanted.as_ref(),
    );
    let dated = (locator.mesh.as_ref().zip(times)).filter(|_| !is_planted(Planted::UnnamedNodeSkipped));
    let request = Request {
        hosts: wanted.map(|wanted| wanted.hosts.clone()).unwrap_or_default(),
        is_of_program: locator.broker.catches_up(),
        reads_history: locator.broker.reads_history() && (is_resume || matches!(from, ReplayFrom::Time(_))),
        is_resume,
        takes_one_round: wanted.is_some_and(|wanted| wanted.query.takes_one_round()),
        owed: dated.map(|(mesh, times)| Owed::Unnamed(mesh.by_own_clock(times.written))),
        unplaced_since: dated.and_then(|(mesh, times)| mesh.surely_by_own_clock(times.wanted_since?)),
        ..Request::new(locator.instance)
    };
    let replay = async {
        if request.reads_history {
            locator.find_pieces(&mut coverage).await;
        }
        let plan = Plan::new(request, coverage, &reported_ends);
        Run::new(&locator, &subscriber, plan).run(from, anchor).await
    };
    // An error means that the subscriber is gone, and there is no one to report to. A search may run for long without
    // sending anything, and would not notice that.
    tokio::select! {
        biased;
        _ = replay => {}
        () = subscriber.items.closed(), if wanted.is_some() => {}
    }
}
