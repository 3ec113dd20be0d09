//! The messages of a sender that have failed, until it reports them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bellwether_lock::Mutex;

use crate::Error;

/// What is not reported when this is dropped goes to the bus, for its `close`.
#[derive(Debug, Default)]
pub struct Failures {
    /// Spares each message the lock.
    has_any: AtomicBool,
    tally: Mutex<Option<Tally>>,
    of_bus: Option<Arc<Self>>,
}

#[derive(Debug)]
struct Tally {
    refused: u64,
    uncertain: u64,
    first: Error,
}

impl Failures {
    pub(crate) fn of_sender(of_bus: Arc<Self>) -> Self {
        Self {
            has_any: AtomicBool::new(false),
            tally: Mutex::default(),
            of_bus: Some(of_bus),
        }
    }

    /// Counts a message that has failed.
    pub fn record(&self, err: Error) {
        let uncertain = u64::from(err.may_be_published());
        self.add(Tally {
            refused: 1 - uncertain,
            uncertain,
            first: err,
        });
    }

    fn add(&self, further: Tally) {
        match &mut *self.tally.lock() {
            Some(tally) => {
                tally.refused += further.refused;
                tally.uncertain += further.uncertain;
            }
            none => *none = Some(further),
        }
        self.has_any.store(true, Ordering::Release);
    }

    pub(crate) fn has_any(&self) -> bool {
        self.has_any.load(Ordering::Acquire)
    }

    /// Fails with all failures since the last report, if there are any.
    pub(crate) fn report(&self) -> Result<(), Error> {
        self.has_any.store(false, Ordering::SeqCst);
        let Some(tally) = self.tally.lock().take() else {
            return Ok(());
        };
        Err(Error::NotSent {
            refused: tally.refused,
            uncertain: tally.uncertain,
            first: Box::new(tally.first),
        })
    }
}

impl Drop for Failures {
    fn drop(&mut self) {
        let unreported = self.tally.lock().take();
        if let Some((of_bus, tally)) = self.of_bus.as_ref().zip(unreported) {
            of_bus.add(tally);
        }
    }
}
