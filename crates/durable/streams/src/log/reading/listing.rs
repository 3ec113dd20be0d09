//! Keeps the newest messages of many topics from one page to the next. To find them, a search goes through all topics, so
//! a search for each page would take quadratic time.

use std::collections::VecDeque;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bellwether_lock::Mutex;
use bellwether_message::Pattern;
use bellwether_store::Row;
use tokio::time::sleep;

use super::Found;
use crate::log::moment::Moment;
use crate::requests::{Page, ReadStream};
use crate::rules::{Lineage, Removed};

/// Maximum number of listings of a node, and of their rows together, each 32 bytes. When full, the oldest listing goes.
const MAX_LISTINGS: usize = 64;
const MAX_ROWS: usize = 1024 * 1024;
/// A search keeps this many times as many rows as the reader has just used up: a page, or the previous listing. So a
/// reader that stops early leaves little behind.
const GROWTH: usize = 16;
/// A listing that was not used for this long is dropped.
const UNUSED_FOR: Duration = Duration::from_secs(30);

/// The listings of all streams of a node, the newest last.
#[derive(Debug, Default)]
pub(crate) struct Listings(Mutex<VecDeque<Arc<Listing>>>);

/// The newest message of each selected topic at one moment, as far as it is between two numbers.
#[derive(Debug)]
struct Listing {
    lineage: Lineage,
    patterns: Vec<Pattern>,
    /// As in the [`Moment`] of the search.
    last: u64,
    removed: Arc<Removed>,
    passes: u64,
    after: u64,
    through: u64,
    /// In the order of their numbers.
    rows: Vec<Row>,
    is_used: AtomicBool,
}

impl Moment<'_> {
    /// Reads a further page of the newest messages of all selected topics. It is shorter by those that were replaced or
    /// removed since the search.
    pub(super) fn page_of_listing(&self, read: &ReadStream) -> io::Result<Page> {
        let (mut read, end) = (read.clone(), self.end(read));
        loop {
            let listing = self.listing(&read)?;
            let rest = listing.rows.partition_point(|row| row.number <= read.after);
            let rows = listing.rows.iter().skip(rest).take(read.max.saturating_add(1));
            let rows = rows.take_while(|row| row.number <= end).copied().collect();
            let mut found = Found::of(rows, read.max, listing.through.min(end), end);
            let mut page = self.read_found(&read, &mut found)?;
            if listing.last != self.last || !Arc::ptr_eq(&listing.removed, &self.removed) {
                for message in std::mem::take(&mut page.messages) {
                    if self.newest(message.envelope.topic())?.number == message.number {
                        page.messages.push(message);
                    }
                }
            }
            if page.is_end || !page.messages.is_empty() || page.removed.is_some() || page.unloaded.is_some() {
                return Ok(page);
            }
            read.after = page.through;
        }
    }

    /// A listing that has the next messages of a read. Searches if there is none.
    fn listing(&self, read: &ReadStream) -> io::Result<Arc<Listing>> {
        let (listings, lineage) = (&self.stream.listings, self.stream.lineage);
        let known = listings.of(lineage, &read.patterns);
        if let Some(listing) = known.iter().rfind(|listing| listing.serves(self, read.after)) {
            listing.is_used.store(true, Ordering::Relaxed);
            return Ok(listing.clone());
        }
        let previous = known.iter().rfind(|listing| listing.through == read.after);
        let used_up = previous.map_or(0, |listing| listing.rows.len()).max(read.max);
        let wanted = used_up.saturating_mul(GROWTH).min(MAX_ROWS / 2).max(read.max);
        // While the index lacks the rows of damaged messages, the listing is not kept: it would still lack them after
        // they are mended.
        let is_complete = self.stream.with_state(|state| state.blind.is_empty());
        let found = self.newest_of_topics(read, wanted)?;
        let listing = Arc::new(Listing {
            lineage,
            patterns: read.patterns.clone(),
            last: self.last,
            removed: self.removed.clone(),
            passes: self.passes,
            after: read.after,
            through: found.through,
            rows: found.rows.into(),
            is_used: AtomicBool::new(false),
        });
        if is_complete && listing.rows.len() > read.max {
            listings.add(listing.clone());
            let dropping = drop_unused(listings.clone(), Arc::downgrade(&listing));
            self.stream.node.supervisor.spawn("listing of a stream", dropping);
        }
        Ok(listing)
    }
}

impl Listing {
    /// Whether it has the newest messages that follow a number at a moment, perhaps among others.
    fn serves(&self, moment: &Moment<'_>, after: u64) -> bool {
        // The removal of a single message makes an earlier one the newest, if its topic can have several. A pass
        // may forget that removal.
        let has_all = || {
            moment.settings.max_messages_per_topic == Some(1)
                || Arc::ptr_eq(&self.removed, &moment.removed)
                || (self.passes == moment.passes && self.removed.single() == moment.removed.single())
        };
        (self.after..self.through).contains(&after) && self.last <= moment.last && has_all()
    }
}

impl Listings {
    fn of(&self, lineage: Lineage, patterns: &[Pattern]) -> Vec<Arc<Listing>> {
        let is_it = |listing: &&Arc<Listing>| listing.lineage == lineage && listing.patterns == patterns;
        self.0.lock().iter().filter(is_it).cloned().collect()
    }

    fn add(&self, listing: Arc<Listing>) {
        let mut all = self.0.lock();
        all.push_back(listing);
        while all.len() > MAX_LISTINGS || all.iter().map(|listing| listing.rows.len()).sum::<usize>() > MAX_ROWS {
            all.pop_front();
        }
    }
}

async fn drop_unused(listings: Arc<Listings>, listing: Weak<Listing>) {
    loop {
        sleep(UNUSED_FOR).await;
        let Some(listing) = listing.upgrade() else { return };
        if !listing.is_used.swap(false, Ordering::Relaxed) {
            return listings.0.lock().retain(|known| !Arc::ptr_eq(known, &listing));
        }
    }
}
