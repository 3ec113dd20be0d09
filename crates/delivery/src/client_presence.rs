//! A client in a [room](bellwether::presence): its rights, its name, and the updates that it is sent.

use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bellwether::catalogue::spelling::canonical_topic;
use bellwether::presence::{Data, Entered, Full, Room, Update, Watcher};
use bellwether::{Instance, Node, Pattern, Timestamp, Topic};
use bellwether_access::{Action, AuthenticateError, Caller, Denied, Held, Session};
use bellwether_text::excerpt;
use tokio_util::sync::ReusableBoxFuture;

use crate::refusal::{Reason, Refusal};
use crate::user_share::wait_to_subscribe;

/// What a client wants in the room of a topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PresenceRequest {
    instance: Instance,
    topic: Topic,
    watches: bool,
    pub(crate) enters: Option<Data>,
}

impl PresenceRequest {
    /// The request of a subscription whose first pattern is `pattern`. `enters` is the JSON of the client's data, or `true` for
    /// none. Returns `None` if the client neither watches nor enters.
    ///
    /// # Errors
    /// [`Refusal`] if the pattern is no single topic, or the data is invalid.
    pub fn new(
        (instance, pattern): (Instance, &Pattern),
        watches: bool,
        enters: Option<&str>,
    ) -> Result<Option<Box<Self>>, Refusal> {
        let enters = match enters {
            None | Some("false") => None,
            Some("true") => Some(Ok(Data::default())),
            Some(json) => Some(Data::parse(json)),
        };
        let refused = |err| Refusal::bad_field(format!("`enter` is wrong: {err}"));
        let enters = enters.transpose().map_err(refused)?;
        if !watches && enters.is_none() {
            return Ok(None);
        }
        let topic = Topic::new(pattern.as_str()).ok().filter(|_| pattern.queue().is_none());
        let topic = topic.ok_or_else(|| {
            let words = format!(
                "`{}` is no room: for presence, the first pattern must be one topic, without wildcards or a queue group",
                excerpt(pattern.as_str())
            );
            Refusal::new(Reason::BadPattern, words)
        })?;
        Ok(Some(Box::new(Self {
            instance,
            topic,
            watches,
            enters,
        })))
    }
}

/// The place of one subscription in its room. Dropping it leaves the room.
pub(crate) struct ClientPresence {
    caller: Caller,
    instance: Instance,
    topic: Topic,
    entered: Option<Entered>,
    next: Option<ReusableBoxFuture<'static, (Arc<Update>, Watcher)>>,
    /// Counts the room among those that a user watches.
    _watched: Option<Held>,
}

impl ClientPresence {
    /// Enters under the name of the client's principal, which no client can choose.
    pub(crate) fn open(node: &Node, session: &Session, request: PresenceRequest) -> Result<Self, Refusal> {
        let (caller, instance, topic) = (session.caller(), request.instance, request.topic);
        may_see(caller, instance, &topic)?;
        let (presence, room) = (node.internals().presence(), Room::new(instance, &topic));
        let watcher = request.watches.then(|| watch(node, session, &room)).transpose()?;
        let user = session.user().filter(|_| request.watches);
        let entered = request.enters.map(|data| match caller.user_name() {
            Some(_) => presence.enter_as_user(room, caller.name(), data),
            None => presence.enter(room, caller.name(), data),
        });
        let entered = entered.transpose()?;
        if let Some(entered) = &entered {
            session.spend_afterwards(entered.update_bytes, node.uptime());
        }
        Ok(Self {
            caller: caller.clone(),
            instance,
            topic,
            entered,
            next: watcher.map(|watcher| ReusableBoxFuture::new(next_update(watcher))),
            _watched: user.and_then(|user| user.rooms.hold(1, usize::MAX)),
        })
    }

    pub(crate) fn check_access(&self, caller: &Caller) -> Result<(), Denied> {
        may_see(caller, self.instance, &self.topic)
    }

    pub(crate) fn poll_update(&mut self, context: &mut Context<'_>) -> Poll<Arc<Update>> {
        let Some(next) = &mut self.next else {
            return Poll::Pending;
        };
        let (update, watcher) = ready!(next.poll(context));
        next.set(next_update(watcher));
        Poll::Ready(update)
    }
}

impl Drop for ClientPresence {
    fn drop(&mut self) {
        let has_expired = self.caller.expires_in(Timestamp::now()) == Some(Duration::ZERO);
        let needs_token = has_expired || self.caller.check_blocks() == Err(AuthenticateError::Ended);
        if let Some(entered) = self.entered.take().filter(|_| needs_token) {
            entered.leave_for_renewal();
        }
    }
}

async fn next_update(mut watcher: Watcher) -> (Arc<Update>, Watcher) {
    (watcher.next().await, watcher)
}

/// Watches a room for a client that has no subscription.
///
/// # Errors
/// [`Refusal`] if the client may not subscribe to the topic, or too many rooms are watched.
pub async fn watch_room(node: &Node, session: &Session, instance: Instance, topic: &Topic) -> Result<Watcher, Refusal> {
    wait_to_subscribe(node, session, false).await;
    may_see(session.caller(), instance, topic)?;
    Ok(watch(node, session, &Room::new(instance, topic))?)
}

fn watch(node: &Node, session: &Session, room: &Room) -> Result<Watcher, Full> {
    let rooms_of_user = session.user().map(|user| user.rooms.sum() + 1);
    node.internals().presence().watch(room, rooms_of_user)
}

/// A room needs the right to subscribe to its topic, under the name that the topic has inside the mesh.
fn may_see(caller: &Caller, instance: Instance, topic: &Topic) -> Result<(), Denied> {
    let topic = canonical_topic(instance, topic);
    caller.may_subscribe(instance, &Pattern::from(Topic::clone(&topic)))?;
    // A subscription can cover further topics, of which one is enough for it.
    match caller.may_receive(instance, topic.as_str()) {
        true => Ok(()),
        false => Err(Denied {
            action: Action::Subscribe,
            instance: Some(instance),
            topic: Some(topic.as_str().to_owned()),
            principal: caller.name().to_owned(),
        }),
    }
}

impl From<Full> for Refusal {
    fn from(full: Full) -> Self {
        Self::new(Reason::LimitExceeded, full.to_string())
    }
}
