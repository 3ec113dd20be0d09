//! The filters that were published in the mesh. For each id, the last publication counts. So nodes with the same
//! knowledge have the same filters in force, in whatever order they received them.

use std::collections::BTreeMap;

use bellwether_message::Digest;
use serde::{Deserialize, Serialize};

use super::{LogRule, LogRuleError, MAX_RULES};
use crate::rules::alert_book::Moment;

/// Maximum number of removed filters remembered, so that a node that was cut off does not bring them back. When full,
/// the one removed first is forgotten.
pub const MAX_REMOVED: usize = 256;

/// The published filters that one node knows of.
#[derive(Debug, Clone, Default)]
pub struct FilterBook {
    /// By id: at most [`MAX_RULES`] that are in force, and [`MAX_REMOVED`] others.
    filters: BTreeMap<String, PublishedFilter>,
}

/// The last publication of a filter. The nodes share and store it as this JSON: a new field needs a default, and none may be
/// renamed.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PublishedFilter {
    /// When it was published.
    pub at: Moment,
    /// The filter; not enabled if it was removed.
    #[serde(flatten)]
    pub rule: LogRule,
}

impl FilterBook {
    /// Applies a filter that was published at this moment. An enabled filter replaces the filters with the same
    /// condition and action. A disabled filter removes the filter with its id or, if there is none, the filters with
    /// its condition and action. Returns the changes, for other nodes.
    ///
    /// # Errors
    /// [`LogRuleError`]; nothing has changed.
    pub fn publish(&mut self, rule: LogRule, at: Moment) -> Result<Vec<PublishedFilter>, LogRuleError> {
        rule.check()?;
        let is_known = self.filters.get(&rule.id).is_some_and(|known| known.rule.enabled);
        let is_replaced = |known: &&PublishedFilter| {
            known.rule.enabled && known.at < at && known.rule.id != rule.id && known.rule.is_equivalent(&rule)
        };
        let mut changes: Vec<PublishedFilter> = match is_known && !rule.enabled {
            true => Vec::new(),
            false => self.filters.values().filter(is_replaced).cloned().collect(),
        };
        if rule.enabled && !is_known && self.count(true) - changes.len() >= MAX_RULES {
            return Err(LogRuleError::TooMany);
        }
        for replaced in &mut changes {
            (replaced.at, replaced.rule.enabled) = (at, false);
        }
        changes.push(PublishedFilter { at, rule });
        changes.retain(|change| self.learn(change.clone()));
        Ok(changes)
    }

    /// The moment of a message that this node itself has just published: after everything that the book knows, even if
    /// the clock of another node is ahead.
    pub fn after_known(&self, at: Moment) -> Moment {
        let latest = self.filters.values().map(|filter| filter.at).max();
        latest.filter(|latest| *latest >= at).map_or(at, Moment::next)
    }

    /// Adds the filter of another node. Returns false if it is invalid or changes nothing.
    pub fn learn(&mut self, filter: PublishedFilter) -> bool {
        let id = filter.rule.id.clone();
        let is_news = self.filters.get(&id).is_none_or(|known| *known < filter);
        if !is_news || filter.rule.check().is_err() {
            return false;
        }
        self.filters.insert(id, filter);
        self.evict();
        true
    }

    /// Everything that this node knows, for others.
    pub fn share(&self) -> Vec<PublishedFilter> {
        self.filters.values().cloned().collect()
    }

    /// The filters in force, in the order in which they were published.
    pub fn in_force(&self) -> Vec<PublishedFilter> {
        let mut in_force: Vec<&PublishedFilter> = self.filters.values().filter(|known| known.rule.enabled).collect();
        in_force.sort_unstable();
        // Two nodes may have published the same at the same time, with different ids.
        let is_last = |(nth, filter): &(usize, &&PublishedFilter)| {
            let mut later = in_force.iter().skip(nth + 1);
            !later.any(|later| later.rule.is_equivalent(&filter.rule))
        };
        let last = in_force.iter().enumerate().filter(is_last);
        last.map(|(_, filter)| PublishedFilter::clone(filter)).collect()
    }

    /// A digest of the filters in force; 0 without any.
    pub fn digest(&self) -> u64 {
        if self.count(true) == 0 {
            return 0;
        }
        let mut digest = Digest::default();
        for PublishedFilter { at, rule } in self.filters.values().filter(|known| known.rule.enabled) {
            digest.text(&rule.id);
            at.add_to(&mut digest);
        }
        digest.value()
    }

    /// Whether nothing was ever published.
    pub fn is_empty(&self) -> bool {
        self.filters.is_empty()
    }

    fn count(&self, enabled: bool) -> usize {
        let filters = self.filters.values();
        filters.filter(|known| known.rule.enabled == enabled).count()
    }

    /// Keeps to the limits after a filter was added. Which one goes does not depend on the order of adding.
    fn evict(&mut self) {
        let of = |enabled| self.filters.values().filter(move |known| known.rule.enabled == enabled);
        let surplus = match (self.count(true) > MAX_RULES, self.count(false) > MAX_REMOVED) {
            (true, _) => of(true).max(),
            (_, true) => of(false).min(),
            _ => None,
        };
        if let Some(id) = surplus.map(|filter| filter.rule.id.clone()) {
            self.filters.remove(&id);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::{RuleAction, RuleBy};
    use super::*;

    fn rule(id: &str, value: &str, enabled: bool) -> LogRule {
        LogRule {
            id: id.to_owned(),
            by: RuleBy::Module,
            value: value.to_owned(),
            action: RuleAction::Exclude,
            enabled,
        }
    }

    fn at(time_ms: i64) -> Moment {
        Moment { time_ms, seq: 1 }
    }

    fn ids(book: &FilterBook) -> Vec<String> {
        book.in_force().into_iter().map(|filter| filter.rule.id).collect()
    }

    #[test]
    fn a_filter_is_removed_by_id_or_by_condition_and_action() {
        let mut book = FilterBook::default();
        for (time, id, value, enabled, in_force) in [
            (1, "1", "a", true, &["1"][..]),
            (2, "2", "b", true, &["1", "2"]),
            (3, "2", "a", false, &["1"]), // the id takes precedence
            (4, "9", "b", false, &["1"]),
            (5, "9", "a", false, &[]),
            (6, "3", "a", true, &["3"]),
            (7, "4", "a", true, &["4"]), // an equal one is replaced
        ] {
            book.publish(rule(id, value, enabled), at(time)).unwrap();
            assert_eq!(ids(&book), in_force, "{time}");
        }
        assert!(book.publish(rule("", "a", true), at(8)).is_err());
        assert_eq!(ids(&book), ["4"], "what is refused changes nothing");
    }

    #[test]
    fn a_removal_counts_even_if_the_clock_of_its_node_is_behind() {
        let mut book = FilterBook::default();
        book.publish(rule("1", "a", true), at(1000)).unwrap();
        let removed_at = book.after_known(at(5));
        assert_eq!(book.publish(rule("1", "a", false), removed_at).unwrap().len(), 1);
        assert!(ids(&book).is_empty());
        assert!(
            !book.learn(PublishedFilter {
                at: at(1000),
                rule: rule("1", "a", true)
            }),
            "it stays removed"
        );
    }

    #[test]
    fn a_full_book_refuses_further_filters_until_one_is_removed() {
        let mut book = FilterBook::default();
        let name = |nth: usize| format!("f{nth}");
        for nth in 0..MAX_RULES {
            book.publish(rule(&name(nth), &name(nth), true), at(nth as i64))
                .unwrap();
        }
        let further = || rule("further", "further", true);
        assert_eq!(book.publish(further(), at(999)), Err(LogRuleError::TooMany));
        book.publish(rule("f7", "f7", false), at(1000)).unwrap();
        assert_eq!(book.publish(further(), at(1001)).unwrap().len(), 1);
        for nth in 0..MAX_REMOVED + 10 {
            book.publish(rule(&format!("gone{nth}"), "gone", false), at(2000 + nth as i64))
                .unwrap();
        }
        assert_eq!((book.count(true), book.count(false)), (MAX_RULES, MAX_REMOVED));
    }

    proptest! {
        #[test]
        fn nodes_that_know_the_same_agree(
            published in prop::collection::vec(("[abc]", "[xy]", any::<bool>(), 0..20_i64), 1..12),
            order in any::<prop::sample::Index>(),
        ) {
            let (mut one, mut other) = (FilterBook::default(), FilterBook::default());
            let mut changes = Vec::new();
            for (id, value, enabled, time) in published {
                changes.extend(one.publish(rule(&id, &value, enabled), one.after_known(at(time))).unwrap());
            }
            let split = order.index(changes.len() + 1);
            changes.rotate_left(split);
            changes.iter().rev().for_each(|change| { other.learn(change.clone()); });
            prop_assert_eq!(one.in_force(), other.in_force());
            prop_assert_eq!((one.digest(), one.share()), (other.digest(), other.share()));
            let json = serde_json::to_string(&one.share()).unwrap();
            prop_assert_eq!(serde_json::from_str::<Vec<PublishedFilter>>(&json).unwrap(), one.share());
        }
    }
}
