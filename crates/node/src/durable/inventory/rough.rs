//! *Rules*: the rough inventory, which names new work at once and otherwise seldom changes. Every node of the mesh has to store
//! each change.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Item;
use crate::durable::kept::KeptKind;

/// While a number moves, it is replaced only if it has doubled or halved, beyond this difference.
const SMALL: u64 = 8;

/// Has up to two entries for each work group, and a few more.
#[derive(Debug, Default)]
pub(super) struct Rough(BTreeMap<(KeptKind, String), Entry>);

#[derive(Debug)]
struct Entry {
    /// The item as it is shared; `None` while it is left out.
    shared: Option<Item>,
    /// When the shared item was last about right.
    fitted_at: Duration,
    /// The numbers of the waiting and of the ended jobs at the previous count.
    counted: (u64, u64),
}

impl Rough {
    /// Takes the `exact` items, and returns the items to share. Work that has shrunk or ended stays as it is for `hold`.
    pub(super) fn update(&mut self, exact: Vec<Item>, hold: Duration, now: Duration) -> Vec<Item> {
        let mut before = std::mem::take(&mut self.0);
        for item in exact {
            let key = (item.kind, item.name.clone());
            let mut entry = before.remove(&key).unwrap_or(Entry {
                shared: None,
                fitted_at: now,
                counted: (0, 0),
            });
            entry.update(item, hold, now);
            self.0.insert(key, entry);
        }
        before.retain(|_, entry| now < entry.fitted_at + hold);
        self.0.extend(before);
        self.0.values().filter_map(|entry| entry.shared.clone()).collect()
    }
}

impl Entry {
    fn update(&mut self, item: Item, hold: Duration, now: Duration) {
        let counted = (item.count, item.ended);
        let rests = std::mem::replace(&mut self.counted, counted) == counted;
        let is_held = now < self.fitted_at + hold;
        if rests && item.count == 0 {
            self.shared.take_if(|_| !is_held);
            return;
        }
        let is_far_above = |one: u64, other: u64| one > other.saturating_mul(2).saturating_add(SMALL);
        let is_replaced = match &self.shared {
            None => true,
            Some(shared) if is_far_above(shared.count, item.count) && is_held => return,
            Some(shared) => {
                rests
                    || is_far_above(item.count, shared.count)
                    || is_far_above(shared.count, item.count)
                    || (item.in_memory > 0 && shared.in_memory == 0)
            }
        };
        self.fitted_at = now;
        if is_replaced {
            self.shared = Some(item);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The shared number after each second, for these numbers of waiting and of ended jobs.
    fn shared(seconds: &[(u64, u64)]) -> String {
        let mut rough = Rough::default();
        let after = |(second, &(count, ended)): (u64, &(u64, u64))| {
            let item = Item {
                ended,
                ..Item::new(KeptKind::Jobs, "mail", count)
            };
            let exact = Vec::from_iter((count + ended > 0).then_some(item));
            let items = rough.update(exact, Duration::from_secs(3), Duration::from_secs(second));
            items.first().map_or("-".to_owned(), |item| item.count.to_string())
        };
        Vec::from_iter((0..).zip(seconds).map(after)).join(" ")
    }

    #[test]
    fn a_busy_group_changes_nothing() {
        assert_eq!(shared(&[(3, 10), (0, 20), (9, 30), (0, 40), (1, 50)]), "3 3 3 3 3");
    }

    #[test]
    fn jobs_that_are_done_between_two_counts_are_listed_until_no_more_come() {
        assert_eq!(
            shared(&[(0, 0), (0, 1), (0, 1), (0, 1), (0, 1), (0, 1), (0, 2)]),
            "- 0 0 0 - - 0"
        );
    }

    #[test]
    fn a_number_rises_at_once_falls_late_and_is_exact_at_rest() {
        let counts = [5, 100, 120, 120, 9, 8, 7, 0, 0, 0].map(|count| (count, 0));
        assert_eq!(shared(&counts), "5 100 100 120 120 120 7 7 7 -");
    }
}
