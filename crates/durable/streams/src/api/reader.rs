//! Follows a stream, at its home or from another node.

use std::collections::VecDeque;
use std::sync::Weak;

use tokio::sync::watch;
use tokio::time::sleep;

use crate::log::{Found, Stored, StreamWatch};
use crate::questions::RETRY_AFTER;
use crate::requests::{Page, ReadStream, StreamError, StreamMessage};
use crate::router::{Place, Router};
use crate::rules::{Lineage, Removal};

/// Number of topics whose newest messages a reader finds at once: each time, it goes through all topics.
const TOPICS_AT_ONCE: usize = 65_536;

/// What a reader finds in a stream.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum StreamItem {
    /// The next message.
    Message(StreamMessage),
    /// Messages were removed before the reader came to them.
    Removed(Removal),
    /// The stream ends before the number after which the reader has begun, so that number may be of another stream.
    /// Messages up to it are left out.
    BeyondEnd {
        /// Number of the last message.
        last: u64,
    },
}

/// Reads a stream and follows it. To continue later or at another node, read after the [last number](Self::through).
#[derive(Debug)]
pub struct StreamReader {
    /// Finds the stream again when it has moved.
    router: Weak<Router>,
    place: Place,
    read: ReadStream,
    ready: VecDeque<StreamItem>,
    /// Newest messages of topics that are not read yet.
    found: Found,
    through: u64,
    /// Whether the last page has come to the end.
    is_at_end: bool,
    stored: watch::Receiver<Stored>,
    /// With it, the reader waits for its topics only.
    watch: Option<StreamWatch>,
    /// How far the stream was said to be when that was last looked at. `None` before the first page.
    seen: Option<u64>,
}

impl StreamReader {
    pub(super) fn new(router: Weak<Router>, place: Place, read: ReadStream) -> Self {
        let mut this = Self::for_pages(place, read);
        this.router = router;
        this.watch_place();
        this
    }

    /// A reader that is only asked for [pages](Self::page). It does not follow its stream to another home.
    pub(super) fn for_pages(place: Place, read: ReadStream) -> Self {
        Self {
            router: Weak::new(),
            watch: None,
            stored: place.watch().0,
            through: read.after,
            place,
            read,
            ready: VecDeque::new(),
            found: Found::default(),
            is_at_end: false,
            seen: None,
        }
    }

    /// Waits for the next message, and passes over those that are removed: [`next_item`](Self::next_item) also tells of
    /// these. `None` once the stream is deleted or this node stops. Cancel safe.
    ///
    /// # Errors
    /// [`StreamError::Storage`], and [`StreamError::HomeAway`] if the home does not answer for some seconds; it can be
    /// called again later. [`StreamError::OtherLineage`] if the stream was set back to a backup.
    pub async fn next(&mut self) -> Result<Option<StreamMessage>, StreamError> {
        while let Some(item) = self.next_item().await? {
            if let StreamItem::Message(message) = item {
                return Ok(Some(message));
            }
        }
        Ok(None)
    }

    /// Waits for the next message, or for a notice about messages that the reader does not get. `None` once the stream is
    /// deleted or this node stops. Cancel safe.
    ///
    /// # Errors
    /// As for [`next`](Self::next).
    pub async fn next_item(&mut self) -> Result<Option<StreamItem>, StreamError> {
        loop {
            if let Some(item) = self.ready.pop_front() {
                if let StreamItem::Message(message) = &item {
                    self.through = message.number;
                }
                return Ok(Some(item));
            }
            self.through = self.read.after;
            let Some(stored) = self.present().await? else {
                return Ok(None);
            };
            self.through = self.read.after;
            match self.watch_page(stored).await? {
                Some(page) => {
                    self.ready
                        .extend(page.beyond_end().map(|last| StreamItem::BeyondEnd { last }));
                    self.ready.extend(page.removed.map(StreamItem::Removed));
                    self.ready.extend(page.messages.into_iter().map(StreamItem::Message));
                }
                // There is nothing to read now. The reader waits for more, and ends if nothing more can come.
                None if !self.changed().await => return Ok(None),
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
        let max = self.read.max;
        let page = self
            .next_page_in(|_| std::future::ready((max, ())), |()| None, |_, ()| true)
            .await?;
        Ok(page.map(|(page, ())| page))
    }

    /// Like [`next_page`](Self::next_page), for a caller with limited memory. Before each read, `room` is awaited for the
    /// number of messages, and for a reservation that is returned with the page. None is held while the reader waits for
    /// new messages. A page that the caller does not `keep` is read again, and `room` then gets its reservation. The caller must not
    /// keep a page whose message was [not loaded](ReadStream::loading_up_to), because it exceeds `max_loaded`.
    #[doc(hidden)]
    pub async fn next_page_in<T, F: Future<Output = (usize, T)>>(
        &mut self,
        room: impl Fn(Option<T>) -> F,
        max_loaded: impl Fn(&T) -> Option<usize>,
        keep: impl Fn(&Page, &mut T) -> bool,
    ) -> Result<Option<(Page, T)>, StreamError> {
        let mut refused = None;
        loop {
            let Some(stored) = self.present().await? else {
                return Ok(None);
            };
            // Unless the last page has reached the end, the next page is read whatever `stored` says: if the home is
            // another node, the news of how far the stream is may not have arrived yet.
            self.seen.take_if(|_| !self.is_at_end);
            if self.may_have_more(stored) {
                let mut reservation;
                (self.read.max, reservation) = room(refused.take()).await;
                self.read.max_loaded = max_loaded(&reservation);
                let before = (self.read.clone(), self.seen);
                if let Some(page) = self.watch_page(stored).await? {
                    if !keep(&page, &mut reservation) {
                        ((self.read, self.seen), self.found, refused) = (before, Found::default(), Some(reservation));
                        continue;
                    }
                    self.is_at_end = page.is_end;
                    return Ok(Some((page, reservation)));
                }
            }
            refused = None;
            if !self.changed().await {
                return Ok(None);
            }
        }
    }

    /// How far the stream is, wherever its home is by now. `None` once it is deleted or this node stops.
    async fn present(&mut self) -> Result<Option<Stored>, StreamError> {
        loop {
            self.read.after = self.passed();
            let stored = *self.stored.borrow_and_update();
            if !stored.has_ended && !stored.is_away {
                return Ok(Some(stored));
            }
            let Some(router) = self.router.upgrade() else {
                return Ok(None);
            };
            let before = self.place.definition();
            let known = router
                .directory
                .by_id(before.id)
                .filter(|known| known.settings.is_some());
            let Some(known) = known.filter(|_| !router.directory.is_stopping()) else {
                return Ok(None);
            };
            if known.home == before.home {
                if stored.is_away {
                    return Err(router.directory.away(known.id, known.home));
                }
                // The stream has ended at its home, but no other home is known. Either the definition with the next
                // home is on its way, or the same home is opening the stream again.
                sleep(RETRY_AFTER).await;
            }
            self.read.after = self.passed();
            self.place = router.place_of(known).await?;
            self.found = Found::default();
            self.watch_place();
            // A reader with a watch reads a page at once, to learn the lineage of the new home. Without that lineage,
            // the watch lets it skip no messages.
            self.seen.take_if(|_| self.watch.is_some());
        }
    }

    /// The number up to which the reader has read, or need not read because nothing is on its topics.
    fn passed(&self) -> u64 {
        match self.watch.as_ref().zip(self.read.lineage) {
            Some((watch, lineage)) if !self.read.last_per_topic => watch.pass_in(lineage, self.read.after),
            _ => self.read.after,
        }
    }

    /// Follows the stream at its place: only the selected topics, unless these are all.
    fn watch_place(&mut self) {
        let watches;
        (self.stored, watches) = self.place.watch();
        self.watch = (!self.read.patterns.is_empty()).then(|| watches.watch(&self.read.patterns));
    }

    /// Reads on without waiting. `None` if nothing was appended since.
    pub(super) async fn page(&mut self, max: usize) -> Result<Option<Page>, StreamError> {
        let stored = *self.stored.borrow_and_update();
        (self.read.max, self.seen) = (max, Some(stored.last));
        self.page_of(stored).await
    }

    /// All messages up to this number were read.
    pub(super) fn after(&self) -> u64 {
        self.read.after
    }

    /// Reads on for a reader that follows the stream, not for a work group.
    async fn watch_page(&mut self, stored: Stored) -> Result<Option<Page>, StreamError> {
        let page = match self.page_of(stored).await {
            // The stream has ended at this home. The caller finds the next home, and reads the page there.
            Err(StreamError::HomeAway { .. }) if self.stored.borrow().has_ended => return Ok(None),
            page => page?,
        };
        self.read.is_watching |= page.as_ref().is_some_and(|page| page.is_end);
        Ok(page)
    }

    /// Whether the home has to be asked for a page.
    fn may_have_more(&mut self, stored: Stored) -> bool {
        // If the stream seems to end before the reader's position, it was set back, or the news from its home are late.
        // Only the home knows which, so it is asked once for each such last number.
        let is_known = |seen: u64| seen == stored.last || (seen < stored.last && stored.last == self.read.after);
        let has_all = stored.last <= self.read.after && self.seen.is_some_and(is_known);
        if has_all {
            self.seen = Some(stored.last);
        }
        !has_all
    }

    async fn page_of(&mut self, stored: Stored) -> Result<Option<Page>, StreamError> {
        if !self.may_have_more(stored) {
            return Ok(None);
        }
        let seen = self.seen.filter(|_| stored.last <= self.read.after);
        let page = match &self.place {
            Place::Here(stream) if self.read.last_per_topic => {
                let found = std::mem::take(&mut self.found);
                let page;
                (page, self.found) = stream.page_of_newest(&self.read, found, TOPICS_AT_ONCE).await?;
                page
            }
            place => place.page(&self.read).await?,
        };
        let were_news_late = seen.is_some() && page.last == Some(self.read.after);
        (self.read.after, self.seen) = (page.through, Some(stored.last));
        // Only the first page has to be confirmed by a majority of the voters: committed messages never change.
        self.read.is_stale = true;
        if page.beyond_end().is_none() {
            self.read.lineage = page.lineage;
        }
        if self.read.last_per_topic {
            // The reader first gets the newest message of each topic, as of its first page, and then all later
            // messages.
            let last = page.last.or((stored.last > 0).then_some(stored.last));
            if let Some(last) = last.filter(|_| self.read.until == u64::MAX) {
                (self.read.until, self.read.is_as_of_until) = (last, true);
            }
            if page.is_end || page.through >= self.read.until {
                (self.read.last_per_topic, self.read.is_as_of_until) = (false, false);
                self.read.until = u64::MAX;
            }
        }
        Ok(Some(page).filter(|_| !were_news_late))
    }

    /// Waits until there may be something to read since the last page. Returns false if there will be nothing more.
    async fn changed(&mut self) -> bool {
        if self.stored.borrow().has_ended {
            return true;
        }
        // A reader whose position is beyond the end of the stream is told so after each new message. So it waits for
        // any message, not only for those on its topics.
        let is_within = self.read.after <= self.stored.borrow().last;
        match self.watch.as_ref().filter(|_| is_within) {
            Some(watch) => watch.changed().await,
            None => return self.stored.changed().await.is_ok(),
        }
        true
    }

    /// Everything selected up to this number was returned.
    pub fn through(&self) -> u64 {
        match self.ready.is_empty() && self.through == self.read.after {
            true => self.passed(),
            false => self.through,
        }
    }

    /// The lineage of the messages that were returned, to be kept with the position. `None` before the first page.
    pub fn lineage(&self) -> Option<Lineage> {
        self.read.lineage
    }
}
