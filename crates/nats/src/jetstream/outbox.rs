//! The way from the requests and consumers of a client to its connection, and the memory that they may take together.
//!
//! A message is read, waits as a frame, and is written. Before it is read, it has room within the client's `queued_bytes`, and in
//! the node's pool. While the pool is not ample, messages go one by one.

use std::sync::Arc;

use bellwether::streams::Page;
use bellwether::{ReadRoom, ReaderKind, Reservation};
use bellwether_delivery::{PAGE_BYTES, Place, hold_payload, keeps_page};
use bytes::Bytes;
use tokio::sync::{Mutex, OwnedMutexGuard, OwnedSemaphorePermit, Semaphore, mpsc};

use crate::jetstream::frames::Frame;

/// Frames on the way to the connection. When full, their senders wait.
const MAX_FRAMES: usize = 256;
/// A larger frame waits until the connection has taken all others.
const SMALL_FRAME_BYTES: usize = 32 * 1024;
/// What `queued_bytes` leaves for reads is at least this.
const MIN_READS_BYTES: usize = 16 * 1024 * 1024;
/// Memory of a message beside its payload: at most, and usually.
const HEAD_BYTES: usize = 8 * 1024;
const USUAL_HEAD_BYTES: usize = 1024;

/// A frame, its memory, and what counts a large payload that it shares.
type Counted = (Frame, Reservation, Option<Bytes>);

/// The end of the tasks. Clones share the budgets.
#[derive(Clone)]
pub(crate) struct Outbox {
    frames: mpsc::Sender<Counted>,
    place: Arc<Place>,
    /// One read of a client at a time waits for the pool or is on trial, so that clients take turns.
    turn: Arc<Mutex<()>>,
    reads: Arc<Semaphore>,
    /// Size of the budget for reads.
    reads_bytes: usize,
    /// Size of the largest message.
    message_bytes: usize,
}

/// The end of the connection.
pub(crate) struct Frames(mpsc::Receiver<Counted>);

/// Room for one read of a stream, in the budget of the client and in the pool.
pub(crate) struct Room {
    of_client: Option<OwnedSemaphorePermit>,
    of_pool: Option<ReadRoom>,
    /// Held while the read is on trial.
    turn: Option<OwnedMutexGuard<()>>,
    /// Otherwise it is for one message.
    pub(crate) is_for_page: bool,
}

impl Outbox {
    /// For the connection of the present task.
    pub(crate) fn new() -> (Self, Frames) {
        let (frames, receiver) = mpsc::channel(MAX_FRAMES);
        let this = Self {
            frames,
            place: Place::current(),
            turn: Arc::default(),
            reads: Arc::new(Semaphore::new(0)),
            reads_bytes: 0,
            message_bytes: 0,
        };
        (this, Frames(receiver))
    }

    /// The outbox for a new task, with the limits that apply now. After a change, earlier tasks keep the earlier budget.
    pub(crate) fn within(&mut self, queued_bytes: usize, payload_bytes: usize) -> Self {
        let reads_bytes = queued_bytes.saturating_sub(MAX_FRAMES * SMALL_FRAME_BYTES);
        let reads_bytes = reads_bytes.clamp(MIN_READS_BYTES, Semaphore::MAX_PERMITS);
        if reads_bytes != self.reads_bytes {
            (self.reads, self.reads_bytes) = (Arc::new(Semaphore::new(reads_bytes)), reads_bytes);
        }
        self.message_bytes = payload_bytes + HEAD_BYTES;
        self.clone()
    }

    /// Waits for room, and passes a frame to the connection. Returns false if the client is gone.
    pub(crate) async fn send(&self, frame: Frame) -> bool {
        self.send_made(frame.bytes(), || frame).await
    }

    /// Sends a frame of this size, which is only made once it has room. So a payload does not wait beside its copy.
    pub(crate) async fn send_made(&self, bytes: usize, make: impl FnOnce() -> Frame) -> bool {
        let may_join_others = bytes <= SMALL_FRAME_BYTES && self.place.pool().is_ample();
        let places = self.frames.reserve_many(if may_join_others { 1 } else { MAX_FRAMES });
        let Some(place) = places.await.ok().and_then(|mut places| places.next()) else {
            return false;
        };
        let frame = make();
        let shared = match &frame {
            Frame::Message(message) => hold_payload(&message.envelope),
            _ => None,
        };
        let reserved = self
            .place
            .pool()
            .count(USUAL_HEAD_BYTES + if shared.is_some() { 0 } else { bytes });
        place.send((frame, reserved, shared));
        true
    }

    /// Waits for room for a request whose parsed JSON takes `request_bytes`. It may read a message, but keeps none.
    pub(crate) async fn room_for_request(&self, request_bytes: usize) -> Room {
        let bytes = self.message_bytes.max(request_bytes).min(self.reads_bytes / 2);
        let reserving = self
            .reads
            .clone()
            .acquire_many_owned(bytes.try_into().unwrap_or(u32::MAX));
        Room {
            // No budget is ever closed.
            of_client: reserving.await.ok(),
            of_pool: None,
            turn: None,
            is_for_page: false,
        }
    }

    /// Like [`room_for_request`](Self::room_for_request), for a message that goes to the client.
    pub(crate) async fn room_for_message(&self, request_bytes: usize, kind: ReaderKind) -> Room {
        let mut room = self.room_for_request(request_bytes).await;
        let turn = self.turn.clone().lock_owned().await;
        let reserving = ReadRoom::reserve(self.place.pool(), self.message_bytes, self.place.pace(), kind);
        let of_pool = room.of_pool.insert(reserving.await);
        room.turn = of_pool.is_on_trial().then_some(turn);
        room
    }

    /// Room for a page, if there is some now. Consumers keep their pages until the client asks for the messages, which may be
    /// never. So pages leave half of the client's budget to single messages, which are read only when they can be sent.
    pub(crate) fn room_for_page(&self) -> Option<Room> {
        let bytes = PAGE_BYTES + self.message_bytes;
        let is_free = self.reads.available_permits() >= bytes + self.reads_bytes / 2;
        let permits = u32::try_from(bytes).ok().filter(|_| is_free)?;
        Some(Room {
            of_pool: Some(ReadRoom::for_speed(self.place.pool(), bytes)?),
            of_client: Some(self.reads.clone().try_acquire_many_owned(permits).ok()?),
            turn: None,
            is_for_page: true,
        })
    }
}

impl Frames {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn next(&mut self) -> Option<Frame> {
        self.0.try_recv().ok().map(|(frame, ..)| frame)
    }
}

impl Room {
    /// The size of the largest answer that it [keeps](Self::keeps) at present. `None`: any size.
    pub(crate) fn max_kept(&self) -> Option<usize> {
        self.of_pool.as_ref()?.max_kept()
    }

    /// Whether an answer of this size may wait for the client. If not, read it again after [`end_trial`](Self::end_trial).
    pub(crate) fn keeps(&mut self, bytes: usize) -> bool {
        let is_kept = self.of_pool.as_mut().is_none_or(|room| room.keeps(bytes));
        self.turn.take_if(|_| is_kept);
        is_kept
    }

    /// Like [`keeps`](Self::keeps), for a page.
    pub(crate) fn keeps_page(page: &Page, this: &mut Self) -> bool {
        let is_kept = this.of_pool.as_mut().is_none_or(|room| keeps_page(page, room));
        this.turn.take_if(|_| is_kept);
        is_kept
    }

    /// Waits until the answer that was not kept may be read, or else a message of any size.
    pub(crate) async fn end_trial(&mut self) {
        // Small reads of the client go first meanwhile.
        self.turn = None;
        if let Some(room) = &mut self.of_pool {
            room.end_trial().await;
        }
    }

    /// Gives back what a page does not need.
    pub(crate) fn shrink_to(&mut self, page: &Page) {
        let messages = page.messages.iter();
        let needed: usize = messages
            .map(|message| message.envelope.payload().len() + USUAL_HEAD_BYTES)
            .sum();
        self.of_pool.iter_mut().for_each(|room| room.reserved.set(needed));
        if let Some(reserved) = &mut self.of_client {
            drop(reserved.split(reserved.num_permits().saturating_sub(needed)));
        }
    }
}
