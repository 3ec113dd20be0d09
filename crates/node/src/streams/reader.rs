//! Follows a stream, at its home or from another node.

use std::collections::VecDeque;
use std::sync::Arc;

use bellwether_mesh::on_disk;
use bellwether_streams::Definition;
use tokio::sync::watch;
use tokio::time::sleep;

use super::home::Home;
use super::questions::RETRY_AFTER;
use super::reading::Found;
use super::stream::{Stored, Stream};
use super::{Page, ReadStream, StreamError, StreamMessage};

/// Number of topics whose newest messages a reader finds at once: each time, it goes through all topics.
const TOPICS_AT_ONCE: usize = 65_536;

/// Where a stream is read.
#[derive(Debug, Clone)]
pub(super) enum Place {
    Here(Arc<Stream>),
    Elsewhere(Arc<Home>, Box<Definition>),
}

impl Place {
    /// Reads a page.
    pub(super) async fn page(&self, read: &ReadStream) -> Result<Page, StreamError> {
        match self {
            Self::Here(stream) => stream.page(read).await,
            Self::Elsewhere(home, stream) => home.page_of((stream.id, &stream.name), &stream.home, read).await,
        }
    }

    /// The streams of this node, and the definition by which the place was found. `None` once the node has ended.
    fn origin(&self) -> Option<(Arc<Home>, Definition)> {
        match self {
            Self::Here(stream) => Some((stream.home.upgrade()?, stream.copying.definition.borrow().clone())),
            Self::Elsewhere(home, stream) => Some((home.clone(), Definition::clone(stream))),
        }
    }

    /// Notified of new messages.
    fn watch(&self) -> watch::Receiver<Stored> {
        match self {
            Self::Here(stream) => stream.stored.subscribe(),
            Self::Elsewhere(home, stream) => home.follow_elsewhere(stream),
        }
    }
}

/// Reads a stream and follows it. To continue later or at another node, read after the [last number](Self::through).
#[derive(Debug)]
pub struct StreamReader {
    place: Place,
    read: ReadStream,
    ready: VecDeque<StreamMessage>,
    /// Newest messages of topics that are not read yet.
    found: Found,
    through: u64,
    /// Whether the last page has come to the end.
    is_at_end: bool,
    stored: watch::Receiver<Stored>,
}

impl StreamReader {
    pub(super) fn new(place: Place, read: ReadStream) -> Self {
        Self {
            stored: place.watch(),
            through: read.after,
            place,
            read,
            ready: VecDeque::new(),
            found: Found::default(),
            is_at_end: false,
        }
    }

    /// Waits for the next message. `None` once the stream is deleted or this node stops. Cancel safe.
    ///
    /// # Errors
    /// [`StreamError::Storage`], and [`StreamError::HomeAway`] if the home does not answer for some seconds. It can be
    /// called again later.
    pub async fn next(&mut self) -> Result<Option<StreamMessage>, StreamError> {
        loop {
            if let Some(message) = self.ready.pop_front() {
                self.through = message.number;
                return Ok(Some(message));
            }
            self.through = self.read.after;
            let Some(stored) = self.present().await? else {
                return Ok(None);
            };
            match self.page_of(stored).await? {
                Some(page) => self.ready.extend(page.messages),
                // Ends with the stream.
                None if self.stored.changed().await.is_err() => return Ok(None),
                None => {}
            }
        }
    }

    /// Waits for the next page. At the end of the stream, returns an empty one once, and then waits for new messages.
    /// `None` once the stream is deleted or this node stops.
    ///
    /// # Errors
    /// As for [`next`](Self::next).
    pub async fn next_page(&mut self) -> Result<Option<Page>, StreamError> {
        loop {
            let Some(stored) = self.present().await? else {
                return Ok(None);
            };
            if let Some(page) = self.page_of(stored).await? {
                self.is_at_end = page.is_end;
                return Ok(Some(page));
            }
            // Of a stream elsewhere, it is not known at first how far it is.
            if !self.is_at_end {
                let page = self.place.page(&self.read).await?;
                self.read.after = page.through;
                self.is_at_end = page.is_end;
                return Ok(Some(page));
            }
            if self.stored.changed().await.is_err() {
                return Ok(None);
            }
        }
    }

    /// How far the stream is, wherever its home is by now. `None` once it is deleted or this node stops.
    async fn present(&mut self) -> Result<Option<Stored>, StreamError> {
        loop {
            let stored = *self.stored.borrow_and_update();
            if !stored.has_ended && !stored.is_away {
                return Ok(Some(stored));
            }
            let Some((home, before)) = self.place.origin() else {
                return Ok(None);
            };
            let known = home.by_id(before.id).filter(|known| known.settings.is_some());
            let Some(known) = known.filter(|_| !home.is_stopping()) else {
                return Ok(None);
            };
            if known.home == before.home {
                if stored.is_away {
                    return Err(StreamError::HomeAway { home: known.home });
                }
                // Its next definition is on its way, or it is opened again.
                sleep(RETRY_AFTER).await;
            }
            self.place = home.place_of(known).await?;
            (self.stored, self.found) = (self.place.watch(), Found::default());
        }
    }

    /// Reads on without waiting. `None` if nothing was appended since.
    pub(super) async fn page(&mut self, max: usize) -> Result<Option<Page>, StreamError> {
        let stored = *self.stored.borrow_and_update();
        self.read.max = max;
        self.page_of(stored).await
    }

    /// All messages up to this number were read.
    pub(super) fn after(&self) -> u64 {
        self.read.after
    }

    async fn page_of(&mut self, stored: Stored) -> Result<Option<Page>, StreamError> {
        if stored.last <= self.read.after {
            return Ok(None);
        }
        if self.read.last_per_topic {
            // First the newest of each topic, as they are now, and then everything.
            self.read.until = self.read.until.min(stored.last);
            if self.read.after >= self.read.until {
                (self.read.last_per_topic, self.read.until) = (false, u64::MAX);
            }
        }
        let page = match &self.place {
            Place::Here(stream) if self.read.last_per_topic => {
                let stream = stream.clone();
                self.next_newest(stream).await?
            }
            place => place.page(&self.read).await?,
        };
        self.read.after = page.through;
        Ok(Some(page))
    }

    /// Waits for a change of the stream since the last page.
    pub(super) async fn changed(&mut self) {
        if self.stored.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Everything selected up to this number was returned.
    pub fn through(&self) -> u64 {
        self.through
    }

    /// Reads the next of the newest messages of all topics.
    async fn next_newest(&mut self, stream: Arc<Stream>) -> Result<Page, StreamError> {
        let (reading, read) = (stream.clone(), self.read.clone());
        let mut found = std::mem::take(&mut self.found);
        let next = move || {
            if found.rows.is_empty() {
                found = reading.newest_of_topics(&read, read.until, TOPICS_AT_ONCE)?;
                found.pending = if read.counts { reading.count(&read)? } else { 0 };
            }
            let mut page = reading.read_found(&mut found, read.max, read.until)?;
            found.pending = found.pending.saturating_sub(page.messages.len() as u64);
            page.pending = found.pending;
            Ok((page, found))
        };
        let next = on_disk(&*stream.node.disk, next).await;
        let (page, found) = next.map_err(|err| stream.storage_error(err))?;
        self.found = found;
        Ok(page)
    }
}
