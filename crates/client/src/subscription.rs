//! A subscription that survives the loss of its connections.
//!
//! Data is read from the node only while the program waits for the next item. Everything else waits in the node's own
//! bounded buffer, which reports dropped messages as a gap. The client holds at most one chunk and one incomplete item.

mod position;

use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bellwether_bus::Cursor;
use bellwether_message::{Instance, Pattern, Severity, SubscriptionScope};
use bytes::Bytes;
use futures_core::Stream;
use hyper::Request;
use hyper::header::HeaderName;

use self::position::Position;
use crate::NodeAddress;
use crate::beginning::Beginning;
use crate::client::Client;
use crate::delivery::{Delivery, Reconnected, Subscribed, is_message};
use crate::error::CallError;
use crate::event_stream::{EventStream, Loss};
use crate::lasting_stream::{Change, LastingStream};
use crate::query::Path;

/// Header with the cursor of an earlier stream.
const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");

impl Client {
    /// Subscribes to patterns, each in an instance. The pattern of a queue group ([`Pattern::in_queue`]) must be the
    /// only one. Each message then goes to one of all the subscriptions in the mesh with this pattern, and there is no
    /// replay.
    ///
    /// ```no_run
    /// use bellwether_client::{Beginning, Client, Delivery, Instance, Pattern};
    ///
    /// # async fn run(client: Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let mut orders = client
    ///     .subscribe([(Instance::Events, Pattern::new("orders:*")?)])
    ///     .from(Beginning::Earliest)
    ///     .open()
    ///     .await?;
    /// while let Some(delivery) = orders.next().await {
    ///     match delivery? {
    ///         Delivery::Message(message) => println!("{}: {:?}", message.topic, message.text()),
    ///         Delivery::Gap(gap) => println!("{} messages of {} are missing: {}", gap.count, gap.node, gap.cause),
    ///         Delivery::Lost(loss) => println!("{loss}; waiting for it"),
    ///         Delivery::Reconnected(again) => println!("back: {}", again.how),
    ///         _ => {}
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn subscribe(&self, wanted: impl IntoIterator<Item = (Instance, Pattern)>) -> Subscribe {
        Subscribe {
            client: self.clone(),
            wanted: wanted.into_iter().collect(),
            beginning: Beginning::Live,
            severity: None,
            scope: SubscriptionScope::Mesh,
            parameters: Vec::new(),
            reconnects: true,
            tells_of_lost_nodes: false,
            waits_for_nodes: true,
            is_replay_only: false,
        }
    }
}

/// A subscription that is not open yet.
#[derive(Debug, Clone)]
#[must_use = "nothing is subscribed before `open`"]
pub struct Subscribe {
    client: Client,
    wanted: Vec<(Instance, Pattern)>,
    beginning: Beginning,
    severity: Option<Severity>,
    scope: SubscriptionScope,
    parameters: Vec<(&'static str, String)>,
    reconnects: bool,
    tells_of_lost_nodes: bool,
    /// Whether it waits for the other nodes to confirm it. If not, their messages follow all the same.
    pub(crate) waits_for_nodes: bool,
    is_replay_only: bool,
}

impl Subscribe {
    /// Sets where the subscription begins. Default: [`Beginning::Live`].
    pub fn from(mut self, beginning: Beginning) -> Self {
        self.beginning = beginning;
        self
    }

    /// Receives only messages of this severity or a higher one, and none without a severity. The node selects them; an
    /// older one that cannot refuses the subscription.
    pub fn severity(mut self, minimum: Severity) -> Self {
        self.severity = Some(minimum);
        self
    }

    /// Sets the nodes whose messages it receives. Default: the whole mesh.
    pub fn scope(mut self, scope: SubscriptionScope) -> Self {
        self.scope = scope;
        self
    }

    /// Also returns a [`Delivery::Subscribed`] whenever a node or zone is lost, or is back. A cache needs that.
    pub fn with_lost_nodes(mut self) -> Self {
        self.tells_of_lost_nodes = true;
        self
    }

    /// Adds a parameter of `GET /v1/subscribe`, once for each value.
    #[doc(hidden)]
    pub fn parameter(mut self, name: &'static str, values: impl IntoIterator<Item: fmt::Display>) -> Self {
        self.parameters
            .extend(values.into_iter().map(|value| (name, value.to_string())));
        self
    }

    /// Says whether the caller stops reading at the [`Delivery::Live`] of each instance. A node that has no place for more
    /// subscribers still serves such a search.
    #[doc(hidden)]
    pub fn replay_only(mut self, is_replay_only: bool) -> Self {
        self.is_replay_only = is_replay_only;
        self
    }

    /// Ends the subscription when the node is lost, instead of reconnecting.
    pub fn without_reconnect(mut self) -> Self {
        self.reconnects = false;
        self
    }

    /// Opens the subscription. Returns once every known node has confirmed it, or after 7 s, the node's limit for that.
    /// Messages that are published from then on are received. Cancel safe: if the future is dropped, there is no
    /// subscription.
    ///
    /// # Errors
    /// [`SubscribeError`] if the first attempt fails; it is not repeated.
    pub async fn open(self) -> Result<Subscription, SubscribeError> {
        if self.wanted.is_empty() {
            return Err(SubscribeError::NoPattern);
        }
        let stream = connect(self.clone(), None).await?;
        Ok(Subscription {
            position: Position::new(&self.beginning),
            request: self,
            stream: LastingStream::new(stream),
            is_too_slow: false,
            last_report: None,
        })
    }
}

/// A [`Stream`] of deliveries, in the order of each feed.
///
/// When the connection breaks or the node restarts, the subscription reconnects, with delays from 200 ms to 5 s and no
/// limit on attempts. It goes on after the last item that it has returned: nothing that the nodes retain is lost,
/// nothing is repeated, and lost messages are reported as a [`Gap`](crate::Gap). [`Delivery::Lost`] and
/// [`Delivery::Reconnected`] report the interruption.
///
/// The stream ends only after an error. Dropping it unsubscribes.
#[must_use = "nothing is received unless it is polled; dropping it unsubscribes"]
pub struct Subscription {
    request: Subscribe,
    position: Position,
    stream: LastingStream,
    /// The node has announced that it ends the stream, because this program reads too slowly.
    is_too_slow: bool,
    /// The report that was returned last on this connection.
    last_report: Option<Subscribed>,
}

/// An item of a subscription that is not parsed yet.
#[derive(Debug)]
#[non_exhaustive]
pub enum Item {
    /// A message or another item, as the node sent it. [`Delivery::of`] parses it.
    Json(Bytes),
    /// The connection to the node is lost, and is tried again until the node is back.
    Lost(Loss),
    /// The node is back, and the subscription goes on.
    Reconnected(Reconnected),
}

impl From<Item> for Delivery {
    fn from(item: Item) -> Self {
        match item {
            Item::Json(json) => Self::of(&json),
            Item::Lost(loss) => Self::Lost(loss),
            Item::Reconnected(again) => Self::Reconnected(again),
        }
    }
}

impl Subscription {
    /// The next delivery; `None` after the end. Cancel safe.
    ///
    /// # Errors
    /// [`StreamError`], once, as the last item.
    pub async fn next(&mut self) -> Option<Result<Delivery, StreamError>> {
        let item = self.next_item().await?;
        Some(item.map(Delivery::from))
    }

    /// The next delivery in the form it was received, for programs that pass JSON on. Cancel safe.
    ///
    /// # Errors
    /// [`StreamError`], once, as the last item.
    pub async fn next_item(&mut self) -> Option<Result<Item, StreamError>> {
        poll_fn(|context| self.poll_item(context)).await
    }

    /// An item that was received already, if there is one: for programs that write out everything they have before they
    /// wait.
    pub fn received_item(&mut self) -> Option<Item> {
        while let Some(event) = self.stream.received() {
            let mut is_wanted = true;
            match (!is_message(&event.data)).then(|| Delivery::of(&event.data)) {
                Some(Delivery::Gap(gap)) => self.is_too_slow |= gap.is_disconnection(),
                Some(Delivery::Subscribed(report)) if !self.request.tells_of_lost_nodes => {
                    self.last_report.take_if(|last| last.is_outdated_by(&report));
                    is_wanted = self.last_report.is_none();
                    self.last_report.get_or_insert(report);
                }
                _ => {}
            }
            if let Some(json) = self.position.accept(event).filter(|_| is_wanted) {
                return Some(Item::Json(json));
            }
        }
        self.position.on_heartbeat(self.stream.take_lone_id());
        None
    }

    /// The cursor after the last item that was returned. A later subscription to the same patterns that begins at
    /// [`Beginning::Cursor`] goes on from there, on this node or another one of the mesh.
    ///
    /// Store it once that item is processed. `None` until the node has sent one: it does so with the first item, but in
    /// a replay of the last messages, or of those since a time or a message, only at its end. While you wait for
    /// the next item, it moves past the messages that do not match, so store it once more before you stop.
    pub fn cursor(&self) -> Option<&Cursor> {
        self.position.cursor()
    }

    /// The address of the node.
    pub fn node(&self) -> &NodeAddress {
        self.request.client.node()
    }

    fn poll_item(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Item, StreamError>>> {
        loop {
            if let Some(item) = self.received_item() {
                self.stream.on_progress();
                return Poll::Ready(Some(Ok(item)));
            }
            let change = self.stream.poll(context, || {
                Box::pin(connect(self.request.clone(), self.position.cursor().cloned()))
            });
            let item = match ready!(change) {
                None => return Poll::Ready(None),
                Some(Change::Received) => continue,
                Some(Change::Lost(loss)) => self.on_lost(loss),
                Some(Change::Reconnected { tries }) => Ok(Item::Reconnected(Reconnected {
                    how: self.position.continuation(),
                    tries,
                })),
                Some(Change::Failed(source)) => Err(StreamError::Lost { loss: source.into() }),
                Some(Change::NotResumed(source)) => Err(StreamError::NotResumed { source }),
            };
            return Poll::Ready(Some(item));
        }
    }

    fn on_lost(&mut self, loss: Loss) -> Result<Item, StreamError> {
        self.last_report = None;
        let was_too_slow = std::mem::take(&mut self.is_too_slow);
        let loss = match loss {
            Loss::Ended { node } if was_too_slow => Loss::TooSlow { node },
            Loss::Call { source } if was_too_slow && matches!(source, CallError::Lost { .. }) => {
                let node = self.node().clone();
                Loss::TooSlow { node }
            }
            loss => loss,
        };
        if self.request.reconnects {
            return Ok(Item::Lost(loss));
        }
        self.stream.end();
        Err(StreamError::Lost { loss })
    }
}

impl Stream for Subscription {
    type Item = Result<Delivery, StreamError>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let item = self.poll_item(context);
        item.map(|item| item.map(|item| item.map(Delivery::from)))
    }
}

impl fmt::Debug for Subscription {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subscription")
            .field("node", self.node())
            .field("wanted", &self.request.wanted)
            .finish_non_exhaustive()
    }
}

/// Opens a stream at the cursor if there is one, and else at the beginning that was asked for.
async fn connect(subscribe: Subscribe, cursor: Option<Cursor>) -> Result<EventStream, CallError> {
    let mut query = Path::new("/v1/subscribe").query();
    query.add("format", "sse");
    for (instance, pattern) in &subscribe.wanted {
        query.add("pattern", &format!("{instance}/{pattern}"));
    }
    query.add_given("severity", subscribe.severity.map(Severity::name));
    if subscribe.scope != SubscriptionScope::Mesh {
        query.add("scope", subscribe.scope.name());
    }
    for (name, value) in &subscribe.parameters {
        query.add(name, value);
    }
    let is_replay_only = subscribe.is_replay_only && !matches!(subscribe.beginning, Beginning::Live);
    let given = match subscribe.beginning {
        // A cursor may be too long for a query, and is sent in a header.
        Beginning::Cursor(cursor) => Some(cursor),
        Beginning::Live => None,
        beginning => {
            query.add("from", &beginning.to_string());
            None
        }
    };
    let mut request = Request::get(query.as_str());
    if let Some(cursor) = cursor.or(given) {
        request = request.header(LAST_EVENT_ID, cursor.as_str());
    }
    if !subscribe.waits_for_nodes {
        // Unlike a parameter, a header does no harm at a node that does not know it.
        request = request.header("prefer", "wait=0");
    }
    if is_replay_only {
        request = request.header("prefer", "replay-only");
    }
    EventStream::open(&subscribe.client, request).await
}

/// Why a subscription could not be opened.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SubscribeError {
    /// No pattern was given.
    #[error("no pattern is given")]
    NoPattern,
    /// The node could not be reached, or refused the subscription.
    #[error(transparent)]
    Call {
        /// The cause.
        #[from]
        source: CallError,
    },
}

/// Why a subscription has ended.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StreamError {
    /// The connection was lost, and the subscription does not reconnect, or the other end is not a node.
    #[error("{loss}")]
    Lost {
        /// How it was lost.
        loss: Loss,
    },
    /// The connection was lost, and the node refuses to resume: it no longer accepts the access token or the resume
    /// token.
    #[error("the subscription cannot be resumed")]
    NotResumed {
        /// The cause.
        source: CallError,
    },
}
