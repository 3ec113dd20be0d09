//! The messages that a client publishes by its [socket](crate::socket), until they are answered.
//!
//! Each has a number, which makes its idempotency key. What a lost socket has left unanswered is sent again on the next one, in
//! order, within [`Options::repeat_within`](crate::Options::repeat_within). Windows bound its memory.

mod flow;
mod run;
mod state;

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bellwether_lock::Mutex;
use bellwether_message::socket::{Answers, RunOptions};
use bellwether_message::{Draft, Instance};
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{Instant, sleep};

pub(crate) use self::flow::{Flow, Outcomes};
pub(crate) use self::run::Outcome;
use self::run::{Message, Recipient};
use self::state::State;
use crate::client::Client;
use crate::error::CallError;
use crate::options::Settings;
use crate::publish::{PublishError, Published};
use crate::socket::Socket;

/// Unanswered bytes of all single publishes, of all flows, and of one flow. A larger message takes a whole window. Together they stay
/// below what a node holds for a socket, so it never stops reading.
const CALLS_WINDOW: u32 = 4 << 20;
const FLOWS_WINDOW: u32 = 3 << 20;
const FLOW_WINDOW: u32 = 2 << 20;
/// What a message counts for beside its payload. So a window has fewer messages than a node remembers keys of one series.
const MESSAGE_BYTES: usize = 320;
/// Marks the lanes of single publishes, which are named after their topics. The others are those of flows.
const LANE_OF_TOPIC: u32 = 1 << 31;

pub(crate) struct Outbox {
    settings: Arc<Settings>,
    state: Mutex<State>,
    calls_window: Arc<Semaphore>,
    flows_window: Arc<Semaphore>,
}

impl Client {
    /// Publishes a message by the socket. It waits for a node that is away, also if that was so before.
    pub(crate) async fn publish_by_socket(&self, instance: Instance, draft: &Draft) -> Result<Published, PublishError> {
        let window = &self.outbox().calls_window;
        let cost = cost_of(draft, CALLS_WINDOW);
        // The semaphore is never closed. The run returns the permits.
        if let Ok(room) = window.acquire_many(cost).await {
            room.forget();
        }
        let mut hasher = DefaultHasher::new();
        draft.topic.as_str().hash(&mut hasher);
        let message = Message {
            // One that waits for the stream of its topic then holds up no other topic.
            lane: LANE_OF_TOPIC | hasher.finish() as u32,
            instance,
            options: RunOptions::default(),
            draft,
            cost,
        };
        let (caller, outcome) = oneshot::channel();
        self.enqueue(&message, Recipient::caller(caller, window));
        let dropped = |_| CallError::closed(self.node());
        outcome.await.map_err(dropped)?
    }

    fn enqueue(&self, message: &Message<'_>, recipient: Recipient) {
        let outbox = self.outbox();
        let mut state = outbox.state.lock();
        state.push(message, recipient);
        // The messages are still delivered if the program drops its client.
        state.owner.get_or_insert_with(|| self.clone());
        outbox.go_on(state);
    }
}

fn cost_of(draft: &Draft, window: u32) -> u32 {
    let bytes = MESSAGE_BYTES + draft.payload.len() + draft.headers.view().as_str().len();
    u32::try_from(bytes).map_or(window, |bytes| bytes.min(window))
}

impl Outbox {
    pub(crate) fn new(settings: Arc<Settings>) -> Self {
        Self {
            settings,
            state: Mutex::new(State::new()),
            calls_window: Arc::new(Semaphore::new(CALLS_WINDOW as usize)),
            flows_window: Arc::new(Semaphore::new(FLOWS_WINDOW as usize)),
        }
    }

    /// Waits until all that flows have sent so far is answered.
    pub(crate) async fn flush(&self) {
        drop(self.flows_window.acquire_many(FLOWS_WINDOW).await);
    }

    /// Ready if this socket has messages to send.
    pub(crate) fn poll_unsent(&self, socket: &Arc<Socket>, context: &Context<'_>) -> Poll<()> {
        self.state.lock().poll_unsent(socket, context)
    }

    /// The next frame for this socket. Without one, its task is woken when there is.
    pub(crate) fn take_frame(&self, socket: &Arc<Socket>, context: &Context<'_>) -> Option<Vec<u8>> {
        let mut state = self.state.lock();
        let frame = state.take_frame(socket, context);
        self.go_on(state);
        frame
    }

    pub(crate) fn on_answers(&self, socket: &Arc<Socket>, answers: Answers<'_>) {
        self.change(socket, |state| {
            answers.for_each(|answer| state.on_answer(answer, &socket.hello))
        });
    }

    pub(crate) fn on_receipt(&self, socket: &Arc<Socket>, number: u32, outcome: Result<Published, CallError>) {
        self.change(socket, |state| state.on_receipt(number, outcome));
    }

    /// Gives the messages up if the node has not answered any for too long.
    pub(crate) fn on_tick(&self, socket: &Arc<Socket>, tick: Duration) {
        self.change(socket, |state| {
            if let Some(waited) = state.on_tick(tick, self.settings.options.answer_timeout) {
                let node = self.settings.node.clone();
                socket.retire();
                state.detach(&CallError::Silent { node, waited }, false, Duration::ZERO);
            }
        });
    }

    /// Lets a socket go, unless it has unanswered messages. Then its task is woken by their answers.
    pub(crate) fn release(&self, socket: &Arc<Socket>, context: &Context<'_>) -> bool {
        let mut state = self.state.lock();
        let _ = state.poll_unsent(socket, context);
        let is_released = state.release(socket);
        self.go_on(state);
        is_released
    }

    /// `is_certain`: the node has said that what is not answered was not published.
    pub(crate) fn on_lost(&self, socket: &Arc<Socket>, loss: CallError, is_certain: bool) {
        self.change(socket, |state| {
            state.detach(&loss, is_certain, self.settings.options.repeat_within)
        });
    }

    /// Changes the state if this is the socket that it uses.
    fn change(&self, socket: &Arc<Socket>, change: impl FnOnce(&mut State)) {
        let mut state = self.state.lock();
        if state.uses(socket) {
            change(&mut state);
            if let Some(stop) = state.take_stop() {
                socket.retire();
                state.detach(&stop, true, self.settings.options.repeat_within);
            }
            self.go_on(state);
        }
    }

    /// Ends each change of the state: finds a socket if messages need one, and lets go of the client if there are none.
    fn go_on(&self, mut state: std::sync::MutexGuard<'_, State>) {
        if state.is_empty() {
            let owner = state.owner.take();
            drop(state);
            return drop(owner);
        }
        let Some(client) = state.begin_dialing() else { return };
        drop(state);
        let dialing = Dialing(Some(client));
        if let Ok(runtime) = Handle::try_current() {
            runtime.spawn(dialing.run());
        }
    }
}

impl std::fmt::Debug for Outbox {
    /// Never shows the messages.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Outbox").finish_non_exhaustive()
    }
}

/// Finds a socket for the messages. Without a client, it is done.
struct Dialing(Option<Client>);

impl Dialing {
    async fn run(mut self) {
        while let Some(client) = &self.0 {
            let outbox = client.outbox();
            let within = outbox.settings.options.repeat_within;
            let pause = outbox.state.lock().next_pause(within);
            if !pause.is_zero() {
                sleep(pause).await;
            }
            let began = Instant::now();
            let opened = client.socket().await;
            let mut state = outbox.state.lock();
            match opened {
                Ok(socket) => state.attach(socket),
                Err(err) => state.on_unreachable(&err, began, within),
            }
            if state.end_dialing() {
                outbox.go_on(state);
                self.0 = None;
            }
        }
    }
}

impl Drop for Dialing {
    /// Its runtime has ended. Callers on another one must not wait for ever.
    fn drop(&mut self) {
        let Some(client) = self.0.take() else { return };
        let mut state = client.outbox().state.lock();
        let words = "the runtime of its connection has ended".to_owned();
        let node = client.node().clone();
        state.on_unreachable(&CallError::Lost { node, words }, Instant::now(), Duration::ZERO);
        state.end_dialing();
        client.outbox().go_on(state);
    }
}
