//! The place of a connection at its node: its output counts towards the [budget for clients](ClientMemory).
//!
//! Protocols [charge](Charge) what they have rendered, and render more only while there is [room](Room). While memory is short, a
//! connection is closed if its client does not read, or does not finish a large message.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bellwether::{ClientMemory, ClientTask, Held, Holding};
use tokio::time::{Sleep, sleep};

/// While memory is short, a client has this long to read its output, or to finish its input. Requests wait longer for room.
const READ_WITHIN: Duration = Duration::from_secs(2);
/// One charge counts for at most this part of the budget, so that a single large answer holds nobody up.
const CHARGE_PARTS: usize = 4;
/// Unfinished input up to this size does not count. A connection has room for one read anyway.
const FREE_INPUT_BYTES: usize = 16 * 1024;

tokio::task_local! {
    static PLACE: Arc<Place>;
}

/// What the parts that serve one connection share.
#[derive(Debug)]
pub(crate) struct Place {
    pub(crate) memory: Arc<ClientMemory>,
    /// Bytes of output and unfinished input that were ever charged, and that were released again.
    charged: AtomicU64,
    released: AtomicU64,
}

impl Place {
    /// The place of the connection that the present task serves. `None` in other tasks.
    pub(crate) fn current() -> Option<Arc<Self>> {
        PLACE.try_with(Arc::clone).ok()
    }

    /// Serves a connection until it ends, or has to make room.
    pub(crate) async fn serve(memory: Arc<ClientMemory>, serving: Pin<Box<impl Future<Output = ()>>>) {
        let (charged, released) = Default::default();
        let this = Arc::new(Self {
            memory,
            charged,
            released,
        });
        let (mut serving, mut awaited) = (pin!(PLACE.scope(this.clone(), serving)), None);
        let serving = poll_fn(|context| match serving.as_mut().poll(context) {
            Poll::Pending => this.poll_stalled(&mut awaited, context),
            ended => ended,
        });
        ClientTask::run(serving, || this.released.load(Relaxed) < this.charged.load(Relaxed)).await;
    }

    fn on_changed(&self, before: usize, bytes: usize) {
        let total = if bytes > before { &self.charged } else { &self.released };
        total.fetch_add(bytes.abs_diff(before) as u64, Relaxed);
    }

    /// What one charge of this size counts for.
    pub(crate) fn counted(&self, bytes: usize) -> usize {
        bytes.min(self.memory.limit() / CHARGE_PARTS)
    }

    /// Ready if memory is short, and the client has not read in time. `awaited` is the output that it has to read, and the timer.
    fn poll_stalled(&self, awaited: &mut Option<(u64, Pin<Box<Sleep>>)>, context: &mut Context<'_>) -> Poll<()> {
        loop {
            let (charged, released) = (self.charged.load(Relaxed), self.released.load(Relaxed));
            if awaited.is_none() && released >= charged {
                return Poll::Pending;
            }
            let (up_to, timer) = awaited.get_or_insert_with(|| (charged, Box::pin(sleep(READ_WITHIN))));
            ready!(timer.as_mut().poll(context));
            if released < *up_to && self.memory.is_short() {
                self.memory.closed.add(1);
                tracing::debug!("closing a connection that stalls, to make room for other clients");
                return Poll::Ready(());
            }
            *awaited = None;
        }
    }
}

/// Output that counts until this is dropped. Outside the task of a connection, it counts nothing.
#[derive(Debug)]
pub struct Charge {
    place: Option<Arc<Place>>,
    bytes: usize,
}

impl Charge {
    /// Counts bytes for the connection of the present task.
    pub fn new(bytes: usize) -> Self {
        let place = Place::current();
        let mut this = Self { place, bytes: 0 };
        this.set(bytes);
        this
    }

    /// Says how many bytes wait now. What is less than before counts as read.
    pub fn set(&mut self, bytes: usize) {
        let Some(place) = self.place.as_ref().filter(|_| bytes != self.bytes) else {
            return;
        };
        let bytes = place.counted(bytes);
        let before = std::mem::replace(&mut self.bytes, bytes);
        place.on_changed(before, bytes);
        match bytes > before {
            true => place.memory.add_output(bytes - before),
            false => place.memory.remove_output(before - bytes),
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// Counts messages that were read for the connection of the present task, and are not rendered yet. `None` in other tasks.
pub fn read_ahead(bytes: usize) -> Option<Holding> {
    let mut holding = Holding::new(Place::current()?.memory.clone(), Held::ReadAhead);
    holding.set(bytes);
    Some(holding)
}

/// The beginning of a message that a client is sending. Outside the task of a connection, it counts nothing.
#[derive(Debug)]
pub struct UnfinishedInput {
    place: Option<(Arc<Place>, Holding)>,
    bytes: usize,
}

impl UnfinishedInput {
    /// For the connection of the present task.
    pub fn current() -> Self {
        let holding = |place: Arc<Place>| (place.clone(), Holding::new(place.memory.clone(), Held::Input));
        let place = Place::current().map(holding);
        Self { place, bytes: 0 }
    }

    /// Says how many bytes have arrived of the message. Returns whether more may be read. If not, the task is woken within
    /// two seconds.
    pub fn set(&mut self, bytes: usize) -> bool {
        let bytes = if bytes > FREE_INPUT_BYTES { bytes } else { 0 };
        let before = std::mem::replace(&mut self.bytes, bytes);
        let Some((place, holding)) = self.place.as_mut().filter(|_| before + bytes > 0) else {
            return true;
        };
        place.on_changed(before, bytes);
        holding.set(bytes);
        bytes == 0 || !holding.is_full()
    }
}

/// Tells a connection whether it may render more.
pub struct Room {
    place: Option<Arc<Place>>,
    waiting: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
}

impl Room {
    /// For the connection of the present task. In other tasks, there is always room.
    pub fn current() -> Self {
        Self {
            place: Place::current(),
            waiting: None,
        }
    }

    /// Whether connections that do not read have to make room.
    pub fn is_short(&self) -> bool {
        self.place.as_ref().is_some_and(|place| place.memory.is_short())
    }

    /// Ready while there is room.
    pub fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        while let Some(place) = self.place.as_ref().filter(|place| place.memory.is_full()) {
            let waiting = self.waiting.get_or_insert_with(|| {
                let memory = place.memory.clone();
                Box::pin(async move { memory.room().await })
            });
            ready!(waiting.as_mut().poll(context));
            self.waiting = None;
        }
        Poll::Ready(())
    }
}

#[cfg(test)]
mod tests {
    use tokio::task::JoinSet;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn connections_that_do_not_read_make_room_for_those_that_wait_and_only_as_many_as_needed() {
        let memory = Arc::new(ClientMemory::default());
        memory.set_limit(1_600);
        let mut connections = JoinSet::new();
        for _ in 0..8 {
            let stall = async {
                let _unread = Charge::new(100);
                std::future::pending().await
            };
            connections.spawn(Place::serve(memory.clone(), Box::pin(stall)));
        }
        sleep(READ_WITHIN / 2).await;
        assert!(memory.is_full());
        let read = async {
            let mut room = Room::current();
            for _ in 0..10 {
                poll_fn(|context| room.poll(context)).await;
                let _unread = Charge::new(1);
                sleep(READ_WITHIN / 2).await;
            }
        };
        let began = tokio::time::Instant::now();
        Place::serve(memory.clone(), Box::pin(read)).await;
        assert!(
            began.elapsed() >= READ_WITHIN * 11 / 2,
            "it has waited, and was not closed"
        );
        assert_eq!(memory.closed.value(), 3);
    }
}
