//! The protocol state of one client. [`input`] reads its operations one after the other, and has them carried out by the
//! other modules.
//!
//! Nothing here touches a socket; [`crate::connection`] does.

mod access;
mod delivering;
pub(crate) mod info;
mod input;
mod jetstream;
mod pongs;
mod publishing;
mod subscribing;
mod traces;

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;

use bellwether::event_types::Checked;
use bellwether::streams::StreamName;
use bellwether::{Instance, MessageId, Node, Topic};
use bellwether_access::{LocalAccount, PolicyWatch, Session};
use bellwether_delivery::{LogThrottle, Output, OwnMessages, Turn};

use self::access::Rights;
use self::input::{Hold, LastChecked, Outcome, Storing};
use self::jetstream::ClientJetStream;
use self::pongs::Ping;
use crate::confirmations::Confirmations;
use crate::connect::ConnectOptions;
use crate::draft_builder::DraftBuilder;
use crate::fault::Fault;
use crate::jetstream::home::publishing::Targets;
use crate::message_encoder::MessageEncoder;
use crate::pings::{Due, Pings};
use crate::server_context::ServerContext;
use crate::subscriptions::Subscriptions;

/// Runs of its own messages that a client without echo can be behind.
const OWN_RANGES: usize = 16_384;
/// Messages of one client, sent or received, before other clients have their turn.
const TURN_MESSAGES: usize = 1024;
/// After this many messages or bytes from a client, the mesh is checked for free capacity.
const CHECK_MESSAGES: usize = 256;
const CHECK_BYTES: usize = 256 * 1024;
/// How long the client is paused at each check. Then it goes on, as with a NATS server: a slow subscriber must not stop
/// a publisher.
const MAX_WAIT: Duration = Duration::from_millis(10);

pub(crate) struct Client {
    server: Arc<ServerContext>,
    id: u64,
    peer: SocketAddr,
    account: Option<Arc<LocalAccount>>,
    /// The options of its last `CONNECT`.
    options: ConnectOptions,
    has_connected: bool,
    /// Whether it got a `PONG` after `CONNECT`. Client libraries take nothing else before it.
    has_had_pong: bool,
    /// `INFO` has changed, but the client cannot take a new one yet.
    must_resend_info: bool,
    /// Whether a token is required: the policy does not serve anonymous clients.
    must_authenticate: bool,
    session: Option<Arc<Session>>,
    rights: Rights,
    /// Detects when subscriptions may have lost their permission.
    policy: PolicyWatch,
    /// Headers and payload that the client may publish now, in bytes.
    max_payload: usize,
    /// The largest of the limits that the client was sent: it may not know of a lower one.
    announced_payload: usize,
    subscriptions: Subscriptions,
    pub(crate) turn: Turn,
    confirmations: Confirmations,
    /// The last message published in each instance, if it may not be on disk yet.
    unstored: Vec<MessageId>,
    /// Whether the node has failed to keep something that the client has sent. No `PONG` may follow that.
    has_lost_message: bool,
    /// The last message published on the topics of each stream with a home, if it may not be there yet.
    uncaptured: Vec<(StreamName, MessageId)>,
    targets: Targets,
    /// Pings that are not answered yet.
    pings: VecDeque<Ping>,
    /// The reason why the input waits.
    hold: Option<Hold>,
    capacity: CapacityCheck,
    /// Whether the last messages were published together. The next ones may then join them, also after a pause in the input.
    is_in_run: bool,
    drafts: DraftBuilder,
    own_messages: OwnMessages<OWN_RANGES>,
    /// `None` as long as the client does not use JetStream.
    jetstream: Option<Box<ClientJetStream>>,
    /// The result of the last check for a message that expects a certain previous message.
    last_checked: Option<LastChecked>,
    /// The verdict of its event type on the message that is being published.
    verdict: Checked,
    /// The version of the streams and consumers that the client's subscriptions were compared with.
    definitions_seen: u64,
    /// The additions of awaited readers that its subscriptions were compared with.
    awaited_seen: u64,
    encoder: MessageEncoder,
    pub(crate) output: Output,
    own_pings: Pings,
    /// The messages that it has lost as a slow subscriber. It gets an error whenever their number has doubled.
    dropped: LogThrottle,
    opened_at: Duration,
    /// When the current input was read: one clock reading for many messages.
    input_at: Duration,
    /// When the client last took output, or had none pending.
    progress_at: Duration,
    /// Whether output was written since the last check.
    has_written: bool,
    is_draining: bool,
    /// Whether the connection ends after the pending deliveries. No more input is read.
    is_leaving: bool,
    is_closing: bool,
}

impl Client {
    pub(crate) fn new(
        server: Arc<ServerContext>,
        id: u64,
        peer: SocketAddr,
        account: Option<Arc<LocalAccount>>,
    ) -> Option<Self> {
        let now = server.now();
        let mut this = Self {
            id,
            peer,
            account,
            options: ConnectOptions::default(),
            has_connected: false,
            has_had_pong: false,
            must_resend_info: false,
            must_authenticate: !server.access.serves_anonymous(),
            session: None,
            rights: Rights::default(),
            policy: PolicyWatch::default(),
            max_payload: 0,
            announced_payload: 0,
            subscriptions: Subscriptions::default(),
            turn: Turn::new(TURN_MESSAGES),
            confirmations: Confirmations::default(),
            unstored: Vec::new(),
            has_lost_message: false,
            uncaptured: Vec::new(),
            targets: Targets::new(&server),
            pings: VecDeque::new(),
            hold: None,
            capacity: CapacityCheck::default(),
            is_in_run: false,
            drafts: DraftBuilder::new(server.naming)?,
            own_messages: OwnMessages::default(),
            jetstream: None,
            last_checked: None,
            verdict: Checked::default(),
            definitions_seen: 0,
            awaited_seen: server.awaited.additions(),
            encoder: MessageEncoder::new(server.naming),
            output: Output::current(),
            own_pings: Pings::new(server.settings.ping_interval, now),
            dropped: LogThrottle::default(),
            opened_at: now,
            input_at: now,
            progress_at: now,
            has_written: false,
            is_draining: false,
            is_leaving: false,
            is_closing: false,
            server,
        };
        this.max_payload = this.payload_limit();
        Some(this)
    }

    /// Whether the connection is ending, once the pending output is written.
    pub(crate) fn is_closing(&self) -> bool {
        self.is_closing
    }

    /// Ends the connection after the pending deliveries.
    pub(crate) fn leave(&mut self) {
        self.is_leaving = true;
    }

    /// The client has taken some of the pending output.
    pub(crate) fn on_written(&mut self) {
        self.progress_at = self.server.now();
        self.has_written = true;
    }

    /// The session of a client that needs [ticks](Self::on_tick) only for its pings, and when access or the listener has changed.
    pub(crate) fn idle_session(&self) -> Option<&Arc<Session>> {
        let has_calls = self.jetstream.as_ref().is_some_and(|jetstream| jetstream.has_calls());
        let waits = self.hold.is_some() || has_calls || !self.confirmations.is_empty() || self.is_leaving;
        self.session
            .as_ref()
            .filter(|_| !waits && self.output.is_empty() && !self.has_written)
    }

    pub(crate) fn until_ping(&self) -> Duration {
        self.own_pings.due_at().saturating_sub(self.server.now())
    }

    /// The client was idle until now, so its time to read begins only now.
    pub(crate) fn on_active(&mut self) {
        self.progress_at = self.server.now();
    }

    /// Checks timeouts, permissions and pings. While the client's input is held back, its silence means nothing.
    pub(crate) fn on_tick(&mut self, context: &mut Context<'_>) {
        let now = self.server.now();
        if self.hold.is_some() || self.has_unread_answers() {
            self.own_pings.on_input(now);
        }
        if let Err(fault) = self.check_authentication(now) {
            return self.fail(fault);
        }
        self.session.iter().for_each(|session| self.rights.refresh(session));
        self.end_denied_subscriptions();
        self.check_definitions();
        self.check_awaited();
        self.confirmations.poll(context);
        self.update_payload_limit();
        if self.output.is_empty() {
            (self.progress_at, self.has_written) = (now, false);
        } else if now.saturating_sub(self.progress_at) >= self.server.settings.write_deadline {
            return self.fail(Fault::SlowConsumer);
        }
        match self.own_pings.on_tick(now) {
            Due::Nothing => {}
            Due::Ping => self.output.tail().extend_from_slice(b"PING\r\n"),
            Due::Stale => self.fail(Fault::Stale),
        }
    }

    /// Sends the error to the client, and ends the connection if the fault requires it.
    pub(crate) fn fail(&mut self, fault: Fault) {
        if self.is_closing {
            return;
        }
        if fault == Fault::SlowConsumer {
            self.on_too_slow();
            self.output.drop_unstarted();
            self.output.place().give_up();
        }
        if let Some(line) = fault.line() {
            self.output.tail().extend_from_slice(line.as_bytes());
        }
        self.has_lost_message |= matches!(fault, Fault::NotStored | Fault::Stopping);
        tracing::debug!(client = self.options.name(), %fault, "NATS client error");
        self.is_closing = fault.closes_connection();
    }
}

/// Messages published since the last check.
#[derive(Default)]
struct CapacityCheck {
    messages: usize,
    bytes: usize,
}

impl CapacityCheck {
    /// Whether the mesh has to be checked before the next message.
    fn is_due(&self) -> bool {
        self.messages >= CHECK_MESSAGES || self.bytes >= CHECK_BYTES
    }

    /// Counts a message before which no check is due.
    fn add(&mut self, bytes: usize) {
        self.messages += 1;
        self.bytes += bytes;
    }

    /// Counts a message, or checks the mesh in its place if that is due. Returns a short pause if the mesh has no
    /// capacity for more on the topic.
    fn add_or_check(&mut self, node: &Node, (instance, topic): (Instance, &Topic), bytes: usize) -> Option<Hold> {
        if !self.is_due() {
            self.add(bytes);
            return None;
        }
        self.check(node, (instance, topic))
    }

    /// Returns a short pause if the mesh has no capacity for more on the topic, or a wait for its disk or stream.
    fn check(&mut self, node: &Node, (instance, topic): (Instance, &Topic)) -> Option<Hold> {
        *self = Self::default();
        let (node, topic) = (node.clone(), topic.clone());
        let mut capacity = Box::pin(async move {
            node.internals().spool_room(instance, &topic).await;
            node.room(instance, topic.as_str(), MAX_WAIT).await;
        });
        let is_free = capacity
            .as_mut()
            .poll(&mut Context::from_waker(Waker::noop()))
            .is_ready();
        (!is_free).then_some(Hold::Until(capacity))
    }
}
