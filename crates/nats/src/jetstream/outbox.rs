//! The way from the requests and consumers of a client to its connection, and the memory that they may take together.
//!
//! A message is read, waits as a frame, and is written. Each of the first two steps has a budget in bytes, and waits for
//! room in the next step. So a client that reads nothing holds at most `queued_bytes`, however much it has asked for.
//! Pages and frames also count towards the node's budget for clients. While that is used up, messages go one by one.

use std::sync::Arc;

use bellwether::Holding;
use bellwether::streams::Page;
use bellwether_delivery::read_ahead;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use crate::jetstream::frames::Frame;

/// Frames on the way to the connection. When full, their senders wait.
const MAX_FRAMES: usize = 256;
/// Frames up to this size do not count towards the budget for clients.
const FREE_FRAME_BYTES: usize = 512;
/// Frames up to this size are only bounded by their number.
const SMALL_FRAME_BYTES: usize = 16 * 1024;
/// Size of the larger frames together. One frame may exceed it.
const LARGE_FRAMES_BYTES: usize = 4 * 1024 * 1024;
/// What `queued_bytes` leaves for reads is at least this.
const MIN_READS_BYTES: usize = 16 * 1024 * 1024;
/// A page of a stream ends with the message that reaches this size.
const PAGE_BYTES: usize = 4 * 1024 * 1024;
/// Memory of a message beside its payload: at most, and usually.
const HEAD_BYTES: usize = 8 * 1024;
const USUAL_HEAD_BYTES: usize = 1024;

/// Bytes of a budget. Dropping it gives them back.
pub(crate) type Reserved = Option<OwnedSemaphorePermit>;

/// The end of the tasks. Clones share the budgets.
#[derive(Clone)]
pub(crate) struct Outbox {
    frames: mpsc::Sender<(Frame, Reserved, Option<Holding>)>,
    large_frames: Arc<Semaphore>,
    reads: Arc<Semaphore>,
    /// Size of the budget for reads.
    reads_bytes: usize,
    /// Size of the largest message.
    message_bytes: usize,
}

/// The end of the connection.
pub(crate) struct Frames(mpsc::Receiver<(Frame, Reserved, Option<Holding>)>);

/// Room for one read of a stream.
pub(crate) struct Room {
    reserved: Reserved,
    holding: Option<Holding>,
    /// Otherwise it is for one message.
    pub(crate) is_for_page: bool,
}

impl Outbox {
    pub(crate) fn new() -> (Self, Frames) {
        let (frames, receiver) = mpsc::channel(MAX_FRAMES);
        let this = Self {
            frames,
            large_frames: Arc::new(Semaphore::new(LARGE_FRAMES_BYTES)),
            reads: Arc::new(Semaphore::new(0)),
            reads_bytes: 0,
            message_bytes: 0,
        };
        (this, Frames(receiver))
    }

    /// The outbox for a new task, with the limits that apply now. After a change, earlier tasks keep the earlier budget.
    pub(crate) fn within(&mut self, queued_bytes: usize, payload_bytes: usize) -> Self {
        let of_frames = LARGE_FRAMES_BYTES + MAX_FRAMES * SMALL_FRAME_BYTES;
        let reads_bytes = queued_bytes.saturating_sub(of_frames);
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
        let reserved = match bytes {
            ..=SMALL_FRAME_BYTES => None,
            bytes => reserve(&self.large_frames, bytes.min(LARGE_FRAMES_BYTES)).await,
        };
        let holding = (bytes > FREE_FRAME_BYTES).then(|| read_ahead(bytes)).flatten();
        if holding.as_ref().is_some_and(Holding::is_full) {
            // Until the connection has taken all other frames.
            drop(self.frames.reserve_many(MAX_FRAMES).await);
        }
        self.frames.send((make(), reserved, holding)).await.is_ok()
    }

    /// Waits for room for one message, or for a request whose parsed JSON takes `request_bytes`.
    pub(crate) async fn room_for_message(&self, request_bytes: usize) -> Room {
        let bytes = self.message_bytes.max(request_bytes).min(self.reads_bytes / 2);
        Room {
            reserved: reserve(&self.reads, bytes).await,
            holding: read_ahead(0),
            is_for_page: false,
        }
    }

    /// Room for a page, if there is some now. Consumers keep their pages until the client asks for the messages, which may be
    /// never. So pages leave half of the budget to single messages, which are read only when they can be sent.
    pub(crate) fn room_for_page(&self) -> Option<Room> {
        let bytes = PAGE_BYTES + self.message_bytes;
        let is_free = self.reads.available_permits() >= bytes + self.reads_bytes / 2;
        let holding = read_ahead(bytes);
        let is_free = is_free && !holding.as_ref().is_some_and(Holding::is_full);
        let bytes = u32::try_from(bytes).ok().filter(|_| is_free)?;
        Some(Room {
            reserved: Some(self.reads.clone().try_acquire_many_owned(bytes).ok()?),
            holding,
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
    /// Gives back what a page does not need.
    pub(crate) fn shrink_to(&mut self, page: &Page) {
        let messages = page.messages.iter();
        let needed: usize = messages
            .map(|message| message.envelope.payload().len() + USUAL_HEAD_BYTES)
            .sum();
        self.holding.iter_mut().for_each(|holding| holding.set(needed));
        if let Some(reserved) = &mut self.reserved {
            drop(reserved.split(reserved.num_permits().saturating_sub(needed)));
        }
    }
}

async fn reserve(budget: &Arc<Semaphore>, bytes: usize) -> Reserved {
    let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
    // No budget is ever closed.
    budget.clone().acquire_many_owned(bytes).await.ok()
}
