//! The order of related jobs: the line in which they wait.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use bellwether_message::Place;

/// Jobs with a key, each behind the earlier ones with the same key.
#[derive(Debug, Default)]
pub(crate) struct Lines(HashMap<Arc<str>, Line>);

/// Jobs with the same key.
#[derive(Debug)]
struct Line {
    /// The job that is handed out, or will be next.
    first: Place,
    behind: BTreeSet<Place>,
}

impl Lines {
    /// Adds a job. Returns whether it is the first one with its key.
    pub(crate) fn add(&mut self, key: &Arc<str>, place: Place) -> bool {
        match self.0.get_mut(key) {
            Some(line) => {
                line.behind.insert(place);
                false
            }
            None => {
                let behind = BTreeSet::new();
                self.0.insert(key.clone(), Line { first: place, behind });
                true
            }
        }
    }

    /// Removes a job. Returns the new first job if the removed job was first.
    pub(crate) fn remove(&mut self, key: &Arc<str>, place: Place) -> Option<Place> {
        let line = self.0.get_mut(key)?;
        if line.first != place {
            line.behind.remove(&place);
            return None;
        }
        match line.behind.pop_first() {
            Some(next) => line.first = next,
            None => drop(self.0.remove(key)),
        }
        self.0.get(key).map(|line| line.first)
    }
}
