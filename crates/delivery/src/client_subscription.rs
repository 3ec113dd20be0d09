//! A subscription as a client asks for it: to patterns in one or more instances, read as one.

mod cursor;
mod open_subscription;
mod report;

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bellwether::catalogue::severity::Severity;
use bellwether::presence::Update;
use bellwether::status::ZoneName;
use bellwether::subscriptions::{ResumeToken, Search, SubscriptionScope};
use bellwether::{Delivery, Instance, LiveReport, Node, NodeId, Pattern};
use bellwether_access::{Caller, Denied, Session};
use serde::Serialize;

use self::open_subscription::OpenSubscription;
use crate::beginning::Beginning;
use crate::client_presence::PresenceRequest;
use crate::refusal::Refusal;

/// Maximum number of patterns that the warning names.
const MAX_WARNINGS: usize = 4;

/// One subscription of a client, and its position. Dropping it unsubscribes.
pub struct ClientSubscription(State);

type Opened = Result<(ClientSubscription, Subscribed), Refusal>;

enum State {
    Opening(Pin<Box<dyn Future<Output = Opened> + Send>>),
    Open(Box<OpenSubscription>),
}

/// The nodes on which a subscription is live. Its JSON has the fields of the [`LiveReport`], and the others if they say
/// anything.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Subscribed {
    /// The nodes.
    #[serde(flatten)]
    pub report: LiveReport,
    /// A text about patterns with wildcards of other systems, such as `orders.*`, with their right forms. Only in the
    /// first report.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
    /// Number of all known nodes, if some of them are unreached. The report leaves out those that are down.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub known: Option<usize>,
    /// The first 64 of the known nodes from which nothing arrives at present.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unreached: Vec<NodeId>,
    /// Whether the node reaches no other.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub cut_off: bool,
    /// Zones of the mesh from which no messages arrive at present.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unreached_zones: Vec<ZoneName>,
}

/// An item of a [`ClientSubscription`].
#[derive(Debug)]
pub enum SubscriptionEvent {
    /// The nodes on which it is live. Comes when it has begun, and again when nodes or zones are lost, are back, or
    /// have confirmed it.
    Live(Subscribed),
    /// The [resume token](ClientSubscription::token) has moved since the listener last took it.
    Heartbeat,
    /// A message, a gap, or another delivery.
    Delivery(Delivery),
    /// Who is in its room, or has come and gone. It needs no credit, and does not move the resume token.
    Presence(Arc<Update>),
    /// The subscription was refused. The last event.
    Refused(Refusal),
    /// The subscription has ended, because the client read too slowly, the node stops, or its search is over. The last event.
    Ended(Refusal),
}

/// Limits a subscription to some of the messages that match its patterns. By default it gets all.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SubscriptionFilter {
    /// Only messages of at least this severity.
    pub severity: Option<Severity>,
    /// Only messages of these nodes.
    pub scope: SubscriptionScope,
    /// Only messages that the nodes have without their history.
    pub skips_history: bool,
    /// Whether it begins before other nodes have confirmed it.
    pub answers_at_once: bool,
    /// Not the messages of its own connection. The listener [leaves these out](ClientSubscription::skips_own).
    pub skips_own: bool,
    /// Only the matches of this search.
    pub search: Option<Box<Search>>,
    /// The room that it enters or watches, besides.
    pub presence: Option<Box<PresenceRequest>>,
}

impl ClientSubscription {
    /// Subscribes, if the client has the permission, to the messages that pass `filter`, and waits until every known
    /// node has confirmed it or the time for that is over. `has_tokens`: there are [resume tokens](Self::token). Cancel
    /// safe.
    ///
    /// # Errors
    /// [`Refusal`]
    pub async fn open(
        node: Node,
        session: Arc<Session>,
        patterns: BTreeMap<Instance, Vec<Pattern>>,
        from: Beginning,
        filter: SubscriptionFilter,
        has_tokens: bool,
    ) -> Result<(Self, Subscribed), Refusal> {
        let warning = pattern_warning(patterns.values().flatten());
        let (mut open, report) = OpenSubscription::open(&node, &session, patterns, &from, filter).await?;
        if has_tokens {
            open.track_position(&node, &from);
        }
        Ok((Self(State::Open(Box::new(open))), Subscribed { warning, ..report }))
    }

    /// Subscribes while it is polled. Its first event is the outcome.
    pub fn opening(
        node: &Node,
        session: &Arc<Session>,
        patterns: BTreeMap<Instance, Vec<Pattern>>,
        from: Beginning,
        filter: SubscriptionFilter,
    ) -> Self {
        let opening = Self::open(node.clone(), session.clone(), patterns, from, filter, true);
        Self(State::Opening(Box::pin(opening)))
    }

    /// The next event. Deliveries are only taken if `may_deliver`; otherwise they wait in the buffers of the instances.
    /// Must not be called after the last event.
    pub fn poll_event(&mut self, context: &mut Context<'_>, may_deliver: bool) -> Poll<SubscriptionEvent> {
        match &mut self.0 {
            State::Open(open) => open.poll_event(context, may_deliver),
            State::Opening(opening) => Poll::Ready(match ready!(opening.as_mut().poll(context)) {
                Ok((open, report)) => {
                    *self = open;
                    SubscriptionEvent::Live(report)
                }
                Err(refusal) => SubscriptionEvent::Refused(refusal),
            }),
        }
    }

    /// The nodes on which the subscription is live now, for a heartbeat; `None` before its first event. The listener has to
    /// send the report, because no event repeats the changes in it.
    pub fn next_report(&mut self) -> Option<Subscribed> {
        match &mut self.0 {
            State::Opening(_) => None,
            State::Open(open) => Some(open.next_report()),
        }
    }

    /// Takes no new messages from now on. False if it is not open yet, and so has none to deliver.
    pub fn drain(&mut self) -> bool {
        match &mut self.0 {
            State::Opening(_) => return false,
            State::Open(open) => open.drain(),
        }
        true
    }

    /// Whether it has delivered all that was meant for it before [`drain`](Self::drain). Ask before each event.
    pub fn is_drained(&mut self, context: &mut Context<'_>) -> bool {
        match &mut self.0 {
            State::Opening(_) => false,
            State::Open(open) => open.is_drained(context),
        }
    }

    /// Whether the client does not want the messages that it has published itself.
    pub fn skips_own(&self) -> bool {
        matches!(&self.0, State::Open(open) if open.skips_own)
    }

    /// Whether the client has entered a room or watches it.
    pub fn has_room(&self) -> bool {
        matches!(&self.0, State::Open(open) if open.presence.is_some())
    }

    /// Fails if the client has lost access to everything in one of the instances, or to its room.
    ///
    /// # Errors
    /// [`Denied`]
    pub fn check_access(&self, caller: &Caller) -> Result<(), Denied> {
        match &self.0 {
            State::Opening(_) => Ok(()),
            State::Open(open) => open.check_access(caller),
        }
    }

    /// The resume token after the last delivery. `None` if this position has no token, or positions are not tracked. Take it
    /// only to send it: no heartbeat follows for a token that was taken.
    pub fn token(&mut self) -> Option<&mut ResumeToken> {
        match &mut self.0 {
            State::Opening(_) => None,
            State::Open(open) => open.token(),
        }
    }

    /// The text of the [resume token](Self::token).
    pub fn cursor(&mut self) -> Option<String> {
        let mut text = Vec::new();
        self.token()?.write(&mut text);
        String::from_utf8(text).ok()
    }
}

/// The warning about patterns with wildcards of other systems, which match next to nothing. `None` if there are none.
pub fn pattern_warning<'a>(patterns: impl IntoIterator<Item = &'a Pattern>) -> Option<String> {
    let warnings = patterns.into_iter().filter_map(Pattern::wildcard_warning);
    let warnings: Vec<String> = warnings.take(MAX_WARNINGS).collect();
    (!warnings.is_empty()).then(|| warnings.join("; "))
}
