//! Messages that keep their order, and are sent without a wait for each answer: those of a sender, or of a batch.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use bellwether_bus::Failures;
use bellwether_lock::Mutex;
use bellwether_message::socket::RunOptions;
use bellwether_message::{Draft, Instance};
use tokio::sync::{Semaphore, SemaphorePermit};

use super::run::{Message, Outcome, Recipient};
use super::{FLOW_WINDOW, LANE_OF_TOPIC, cost_of};
use crate::assurance::Assurance;
use crate::bus_adapter::bus_error;
use crate::client::Client;

/// The lane of the next flow.
static NEXT_LANE: AtomicU32 = AtomicU32::new(0);

pub(crate) struct Flow {
    client: Client,
    lane: u32,
    options: RunOptions,
    shared: Arc<Shared>,
}

/// What a flow shares with its runs.
#[derive(Debug)]
pub(super) struct Shared {
    window: Semaphore,
    /// That of all flows.
    common_window: Arc<Semaphore>,
    pub(super) extra_wait: Duration,
    report: Report,
}

#[derive(Debug)]
enum Report {
    /// A sender waits for its node, learns only of failures, and goes on after them.
    Sender(Arc<Failures>),
    /// A batch fails at once without a node, and ends where the first message is given up.
    Batch(Mutex<Outcomes>),
}

/// What has become of the messages of a batch.
#[derive(Debug, Default)]
pub(crate) struct Outcomes {
    /// With the number of each message.
    pub(crate) known: Vec<(u64, Outcome)>,
    /// The number of the first message that was given up.
    pub(crate) given_up_from: Option<u64>,
}

impl Flow {
    pub(crate) fn of_sender(client: &Client, assurance: &Assurance, failures: Arc<Failures>) -> Self {
        Self::new(client, assurance, true, Report::Sender(failures))
    }

    pub(crate) fn of_batch(client: &Client, assurance: &Assurance) -> Self {
        let slows_down = client.settings().options.slows_down;
        Self::new(client, assurance, slows_down, Report::Batch(Mutex::default()))
    }

    fn new(client: &Client, assurance: &Assurance, slows_down: bool, report: Report) -> Self {
        Self {
            client: client.clone(),
            lane: NEXT_LANE.fetch_add(1, Ordering::Relaxed) % LANE_OF_TOPIC,
            options: assurance.run_options(slows_down),
            shared: Arc::new(Shared {
                window: Semaphore::new(FLOW_WINDOW as usize),
                common_window: client.outbox().flows_window.clone(),
                extra_wait: assurance.extra_wait(),
                report,
            }),
        }
    }

    /// Takes a message if there is room.
    pub(crate) fn try_send(&self, instance: Instance, draft: &Draft) -> bool {
        let cost = cost_of(draft, FLOW_WINDOW);
        let Ok(own) = self.shared.window.try_acquire_many(cost) else {
            return false;
        };
        let common = self.shared.common_window.try_acquire_many(cost);
        common
            .map(|common| self.enqueue(instance, draft, cost, [own, common]))
            .is_ok()
    }

    /// Waits for room, and takes a message. Cancel safe.
    pub(crate) async fn send(&self, instance: Instance, draft: &Draft) {
        let cost = cost_of(draft, FLOW_WINDOW);
        let own = self.shared.window.acquire_many(cost).await;
        let common = self.shared.common_window.acquire_many(cost).await;
        // The semaphores are never closed.
        self.enqueue(instance, draft, cost, [own, common].into_iter().flatten());
    }

    fn enqueue<'a>(
        &self,
        instance: Instance,
        draft: &Draft,
        cost: u32,
        room: impl IntoIterator<Item = SemaphorePermit<'a>>,
    ) {
        // The run returns them.
        room.into_iter().for_each(SemaphorePermit::forget);
        let message = Message {
            lane: self.lane,
            instance,
            options: self.options,
            draft,
            cost,
        };
        self.client.enqueue(&message, Recipient::Flow(self.shared.clone()));
    }

    /// Waits until all its messages are answered. Cancel safe.
    pub(crate) async fn flush(&self) {
        drop(self.shared.window.acquire_many(FLOW_WINDOW).await);
    }

    /// Whether it is a batch that has ended early.
    pub(crate) fn has_ended(&self) -> bool {
        self.shared.has_ended()
    }

    /// Takes the outcomes of a batch.
    pub(crate) fn take_outcomes(&self) -> Outcomes {
        match &self.shared.report {
            Report::Sender(_) => Outcomes::default(),
            Report::Batch(outcomes) => std::mem::take(&mut *outcomes.lock()),
        }
    }
}

impl Shared {
    pub(super) fn needs_ids(&self) -> bool {
        matches!(self.report, Report::Batch(_))
    }

    /// Whether it waits for a node that is away before its first attempt.
    pub(super) fn is_patient(&self) -> bool {
        matches!(self.report, Report::Sender(_))
    }

    /// Whether none of its messages may be sent any more.
    pub(super) fn has_ended(&self) -> bool {
        matches!(&self.report, Report::Batch(outcomes) if outcomes.lock().given_up_from.is_some())
    }

    pub(super) fn record(&self, number: u64, outcome: Outcome) {
        match (&self.report, outcome) {
            (Report::Sender(_), Ok(_)) => {}
            (Report::Sender(failures), Err(err)) => failures.record(bus_error(err)),
            (Report::Batch(outcomes), outcome) => outcomes.lock().known.push((number, outcome)),
        }
    }

    pub(super) fn on_given_up(&self, number: u64) {
        if let Report::Batch(outcomes) = &self.report {
            outcomes.lock().given_up_from.get_or_insert(number);
        }
    }

    /// Makes room for further messages.
    pub(super) fn release(self: Arc<Self>, cost: usize) {
        self.window.add_permits(cost);
        let common_window = self.common_window.clone();
        // First: `close` waits for the window, and then reports the failures that dropped senders have left.
        drop(self);
        common_window.add_permits(cost);
    }
}
