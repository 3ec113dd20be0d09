//! Finds copies of feeds, here and on other nodes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bellwether_message::{Instance, NodeId};
use bellwether_protocol::control::MAX_FRAME;
use bellwether_protocol::copies::{COPY_REQUEST, CopyRequest, Holding};
use bellwether_protocol::feature::Feature;
use bellwether_protocol::lane::Lane;
use bellwether_protocol::member::{Member, MemberState};
use quinn::{ReadError, ReadExactError, RecvStream, SendStream};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::blocking::blocking;
use crate::linking::dial::LinkError;
use crate::network::control_stream::{self, ControlError};
use crate::questions::{NoAnswer, ask_each};
use crate::shared::Shared;

/// Time limit for a node to report its copies. Copies of a node that exceeds it are not read.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);
/// Shortest and longest interval at which nodes are asked, beside each change of the members. It doubles.
const ASK_EVERY: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(60));

/// A copy of a node's feeds.
#[derive(Debug, Clone)]
pub(crate) struct Found {
    /// The node that has the copy. It may be this node.
    pub(crate) holder: NodeId,
    pub(crate) holding: Holding,
}

/// The answers of all nodes to a question for copies.
#[derive(Debug, Default)]
pub(super) struct Answers {
    /// The copies that were found.
    pub(super) found: Vec<Found>,
    /// The linked nodes that have answered, or cannot have copies, and this node.
    pub(super) answered: BTreeSet<NodeId>,
    /// The nodes that were asked, and have not answered.
    pub(super) silent: BTreeSet<NodeId>,
    /// Members that a node which has answered considers down. This node may not know them, if it was started later.
    pub(super) down: BTreeSet<NodeId>,
}

/// Finds the copies of the feeds of `writer`, or of all nodes. The one with the newest messages is first.
pub(crate) async fn find_copies(shared: &Arc<Shared>, instance: Instance, writer: Option<&NodeId>) -> Vec<Found> {
    let mut found = ask_all(shared, instance, writer).await.found;
    // This node's own copy first among equals.
    found.sort_by_key(|found| (std::cmp::Reverse(found.holding.end), found.holder != shared.own.node));
    found
}

/// Asks all nodes for copies of the feeds of `writer`, or of all nodes.
pub(super) async fn ask_all(shared: &Arc<Shared>, instance: Instance, writer: Option<&NodeId>) -> Answers {
    // First, so that the copies of other nodes are at least as new.
    let own = find_here(shared, instance, writer).await;
    let found_at = |holder: &NodeId, holdings: Vec<Holding>| {
        let holder = holder.clone();
        holdings.into_iter().map(move |holding| Found {
            holder: holder.clone(),
            holding,
        })
    };
    let mut answers = Answers {
        found: found_at(&shared.own.node, own).collect(),
        answered: BTreeSet::from([shared.own.node.clone()]),
        ..Answers::default()
    };
    let linked = shared.links.sessions().into_iter();
    // An ephemeral node keeps no copies.
    let (unable, able): (Vec<_>, Vec<_>) = linked.partition(|session| session.features.has(Feature::Ephemeral));
    answers
        .answered
        .extend(unable.iter().map(|session| session.peer.node.clone()));
    let asked = ask_each(shared, able.iter().map(|session| session.peer.node.clone()), |node| {
        let (shared, writer) = (shared.clone(), writer.cloned());
        async move {
            match timeout(ANSWER_WITHIN, ask(&shared, &node, instance, writer.as_ref())).await {
                Ok(Ok(answer)) => Ok(answer),
                // It keeps no copies.
                Ok(Err(err)) if is_refusal(&err) => Ok(Default::default()),
                _ => Err(NoAnswer::Lost),
            }
        }
    });
    let (answered, missing) = asked.all().await;
    for (node, (holdings, down)) in answered {
        answers.found.extend(found_at(&node, holdings));
        answers.down.extend(down);
        answers.answered.insert(node);
    }
    let silent = missing.into_iter().filter(|(_, reason)| *reason != NoAnswer::Away);
    answers.silent = silent.map(|(node, _)| node).collect();
    answers
}

/// The members that are down, or about to be. They are remembered for five minutes.
pub(super) fn down_members(shared: &Shared) -> Vec<NodeId> {
    shared
        .members
        .names_where(|member| matches!(member.state, MemberState::Suspect | MemberState::Down))
}

/// The copies that this node has of the feeds of `writer`, or of all other nodes.
pub(super) async fn find_here(shared: &Arc<Shared>, instance: Instance, writer: Option<&NodeId>) -> Vec<Holding> {
    let Some(copies) = &shared.copies else {
        return Vec::new();
    };
    let (here, of) = (shared.clone(), writer.cloned());
    let found = blocking(&*copies.settings.disk, move || {
        let copies = here.copies.as_ref();
        copies.map(|copies| copies.holdings(instance, of.as_ref()))
    });
    found.await.unwrap_or_default()
}

/// Whether a node has refused a question, because it keeps no copies.
fn is_refusal(err: &LinkError) -> bool {
    let LinkError::Control(ControlError::Read(err)) = err else {
        return false;
    };
    matches!(err, ReadExactError::ReadError(ReadError::Reset(_)))
}

/// Asks a node for its copies, and the members that are down.
async fn ask(
    shared: &Shared,
    node: &NodeId,
    instance: Instance,
    writer: Option<&NodeId>,
) -> Result<(Vec<Holding>, Vec<NodeId>), LinkError> {
    let question = CopyRequest::Holdings {
        instance: instance.index() as u8,
        node: writer.map(NodeId::to_string).unwrap_or_default(),
    };
    // Every link has this lane. A question must not open another one.
    let (_send, mut recv) = request(shared, node, Lane::Urgent, question).await?;
    let mut holdings = Vec::new();
    loop {
        let part: Vec<Holding> = control_stream::read(&mut recv, MAX_FRAME).await?;
        if part.is_empty() {
            break;
        }
        holdings.extend(part);
    }
    let down: Vec<String> = control_stream::read(&mut recv, MAX_FRAME).await?;
    let down = down.iter().filter_map(|node| NodeId::new(node).ok());
    Ok((holdings, down.collect()))
}

/// Sends a request for copies to a node, on a stream of its own.
pub(super) async fn request(
    shared: &Shared,
    node: &NodeId,
    lane: Lane,
    request: CopyRequest,
) -> Result<(SendStream, RecvStream), LinkError> {
    let session = shared.links.to_node(node).filter(|_| !shared.members.is_away(node));
    let connection = session.ok_or(LinkError::NoAnswer)?.lane(shared, lane).await?;
    let (mut send, recv) = connection.open_bi().await?;
    control_stream::write(&mut send, &(COPY_REQUEST, request)).await?;
    Ok((send, recv))
}

/// Spaces out the questions of one task.
pub(super) struct Questions {
    members: watch::Receiver<Vec<Member>>,
    ask_after: Duration,
}

impl Questions {
    pub(super) fn new(shared: &Shared) -> Self {
        Self {
            members: shared.members.watch_zone(),
            ask_after: ASK_EVERY.0,
        }
    }

    /// Waits until a node joins, leaves or changes.
    pub(super) async fn await_change(&mut self) {
        // An error would mean that this node is gone.
        let _ = self.members.changed().await;
        self.ask_after = ASK_EVERY.0;
    }

    pub(super) async fn pause(&mut self) {
        let (shortest, longest) = ASK_EVERY;
        self.ask_after = match timeout(self.ask_after, self.members.changed()).await {
            Ok(_) => shortest,
            Err(_) => (2 * self.ask_after).min(longest),
        };
    }
}
