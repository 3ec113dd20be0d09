//! The place of a connection at its node: its output counts towards the [budget for clients](ClientMemory).
//!
//! Protocols [charge](Charge) what they have rendered, and render more only while there is [room](Room). While memory is short, a
//! connection is closed if its client does not read.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bellwether::ClientMemory;
use bellwether_lock::Mutex;
use bytes::{Buf, Bytes};
use tokio::io::AsyncWrite;
use tokio::time::{Sleep, sleep};

/// While memory is short, a client has this long to read the output that it has. Requests wait longer for room.
const READ_WITHIN: Duration = Duration::from_secs(2);
/// One charge counts for at most this part of the budget, so that a single large answer holds nobody up.
const CHARGE_PARTS: usize = 4;

tokio::task_local! {
    static PLACE: Arc<Place>;
}

/// What the parts that serve one connection share.
#[derive(Debug)]
pub struct Place {
    pub(crate) memory: Arc<ClientMemory>,
    /// Bytes of output so far: all, and those that are written or dropped.
    charged: AtomicU64,
    released: AtomicU64,
    /// The rest of a frame that is [written directly](Self::write_directly), and whether there is any.
    direct: Mutex<VecDeque<Bytes>>,
    has_direct: AtomicBool,
}

impl Place {
    /// The place of the connection that the present task serves. `None` in other tasks.
    pub fn current() -> Option<Arc<Self>> {
        PLACE.try_with(Arc::clone).ok()
    }

    /// Serves a connection until it ends, or has to make room.
    pub(crate) async fn serve(memory: Arc<ClientMemory>, serving: Pin<Box<impl Future<Output = ()>>>) {
        let (charged, released, direct, has_direct) = Default::default();
        let this = Arc::new(Self {
            memory,
            charged,
            released,
            direct,
            has_direct,
        });
        let (mut serving, mut awaited) = (pin!(PLACE.scope(this.clone(), serving)), None);
        poll_fn(|context| match serving.as_mut().poll(context) {
            Poll::Pending => this.poll_stalled(&mut awaited, context),
            ended => ended,
        })
        .await;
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
                tracing::debug!("closing a connection that does not read, to make room for other clients");
                return Poll::Ready(());
            }
            *awaited = None;
        }
    }

    /// Has these bytes written before anything else, by [`poll_direct`](Self::poll_direct). The library for WebSockets would
    /// copy a large frame into a buffer that never shrinks.
    pub(crate) fn write_directly(&self, parts: [Bytes; 4]) {
        self.direct
            .lock()
            .extend(parts.into_iter().filter(|part| !part.is_empty()));
        self.has_direct.store(true, Relaxed);
    }

    /// Writes what bypasses the protocol. The socket of the connection calls this before each write and flush.
    pub fn poll_direct(
        &self,
        mut socket: Pin<&mut impl AsyncWrite>,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        if self.has_direct.load(Relaxed) {
            let mut direct = self.direct.lock();
            while let Some(part) = direct.front_mut() {
                match ready!(socket.as_mut().poll_write(context, part))? {
                    0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                    written => part.advance(written),
                }
                direct.pop_front_if(|part| part.is_empty());
            }
            self.has_direct.store(false, Relaxed);
        }
        Poll::Ready(Ok(()))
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
        if bytes > before {
            place.charged.fetch_add((bytes - before) as u64, Relaxed);
            place.memory.add_output(bytes - before);
        } else {
            place.released.fetch_add((before - bytes) as u64, Relaxed);
            place.memory.remove_output(before - bytes);
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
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
