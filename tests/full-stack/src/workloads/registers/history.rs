//! Checks that the keys of a bucket behave as registers: each request takes effect at one moment between its call and its
//! answer.
//!
//! Revisions give the order of all values, so no search is needed. A request must find at least the revisions that any
//! client was told before its call, and must not pass over a value that any client learns of later.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};

/// A revision for each key that has a value.
pub(super) type Revisions = BTreeMap<String, u64>;

/// A value that was read.
#[derive(Debug, Clone)]
pub(super) struct Value {
    pub(super) key: String,
    pub(super) revision: u64,
    pub(super) text: String,
}

/// All requests for a bucket whose keys are never removed.
#[derive(Debug, Default)]
pub(super) struct History {
    /// By their text, which no other has.
    sets: BTreeMap<String, Set>,
    /// The values that a client was told of, by revision.
    values: BTreeMap<u64, Value>,
    /// The highest revisions among them.
    newest: Revisions,
    /// What each read of all keys has returned.
    lists: Vec<Revisions>,
}

/// A request to set a key.
#[derive(Debug)]
struct Set {
    key: String,
    expected: Option<u64>,
    /// The newest revisions at its call.
    before: Revisions,
    revision: Option<u64>,
    is_refused: bool,
}

impl History {
    /// The highest revisions that any client was told so far.
    pub(super) fn newest(&self) -> Revisions {
        self.newest.clone()
    }

    /// A client asks to set a key, if it has the `expected` revision; 0: no value. Without an answer, it may do so or not.
    pub(super) fn begin_set(&mut self, key: &str, text: &str, expected: Option<u64>) {
        let set = Set {
            key: key.to_owned(),
            expected,
            before: self.newest(),
            revision: None,
            is_refused: false,
        };
        self.sets.insert(text.to_owned(), set);
    }

    /// A client is told the revision of a value: the client that has set it, or a reader.
    pub(super) fn on_set(&mut self, text: &str, revision: u64) -> Result<()> {
        let set = self.sets.get_mut(text);
        let set = set.with_context(|| format!("nobody has set `{text}`"))?;
        ensure!(!set.is_refused, "`{text}` was refused, and has revision {revision}");
        let first = *set.revision.get_or_insert(revision);
        ensure!(first == revision, "`{text}` has the revisions {first} and {revision}");
        ensure!(
            set.before.values().all(|before| *before < revision),
            "`{text}` has revision {revision}, and was set after {:?}",
            set.before
        );
        let value = self.values.entry(revision).or_insert_with(|| Value {
            key: set.key.clone(),
            revision,
            text: text.to_owned(),
        });
        ensure!(
            value.text == text,
            "revision {revision} is `{}` and `{text}`",
            value.text
        );
        let newest = self.newest.entry(set.key.clone()).or_default();
        *newest = revision.max(*newest);
        Ok(())
    }

    /// A client is told that nothing was set. If its condition is the reason, it has `found` that revision.
    pub(super) fn on_refused(&mut self, text: &str, found: Option<u64>) -> Result<()> {
        let set = self.sets.get_mut(text).context("no such request")?;
        set.is_refused = true;
        ensure!(set.revision.is_none(), "`{text}` was refused, and has been read");
        let Some(found) = found else { return Ok(()) };
        ensure!(
            set.expected.is_some_and(|expected| expected != found) && found >= revision_of(&set.before, &set.key),
            "`{text}` was refused because of revision {found}: {set:?}"
        );
        Ok(())
    }

    /// A read of one key, or of all, returns `values`. `before` were the [newest](Self::newest) revisions at its call.
    pub(super) fn on_read(&mut self, before: &Revisions, only: Option<&str>, values: &[Value]) -> Result<()> {
        let is_asked = |key: &str| only.is_none_or(|only| only == key);
        let mut read = Revisions::new();
        for Value { key, revision, text } in values {
            self.on_set(text, *revision)?;
            let is_of_key = self.sets.get(text).is_some_and(|set| set.key == *key);
            ensure!(is_of_key && is_asked(key), "`{text}` is read as the value of `{key}`");
            ensure!(read.insert(key.clone(), *revision).is_none(), "`{key}` is read twice");
        }
        for (key, known) in before.iter().filter(|(key, _)| is_asked(key)) {
            let found = read.get(key);
            let found =
                found.with_context(|| format!("`{key}` is missing, and had revision {known} before the read"))?;
            ensure!(
                found >= known,
                "`{key}` is read at revision {found}, and had {known} before"
            );
        }
        self.lists.extend(only.is_none().then_some(read));
        Ok(())
    }

    /// Checks what can only be known in the end: no condition and no list has passed over a value.
    pub(super) fn check(&self) -> Result<()> {
        for (text, set) in &self.sets {
            if let Some((expected, revision)) = set.expected.zip(set.revision) {
                let found = revision_of(&self.state_at(revision - 1), &set.key);
                ensure!(
                    found == expected,
                    "`{text}` has expected revision {expected}, and replaced {found}"
                );
            }
        }
        for list in &self.lists {
            let state = self.state_at(list.values().copied().max().unwrap_or(0));
            ensure!(*list == state, "a list has {list:?}, but the bucket had {state:?} then");
        }
        Ok(())
    }

    /// The revisions of all keys when the bucket had this one as its last.
    fn state_at(&self, revision: u64) -> Revisions {
        let mut state = Revisions::new();
        for value in self.values.range(..=revision).map(|(_, value)| value).rev() {
            if !state.contains_key(&value.key) {
                state.insert(value.key.clone(), value.revision);
            }
            if state.len() == self.newest.len() {
                break;
            }
        }
        state
    }
}

/// The revision of a key; 0 if it has no value.
fn revision_of(revisions: &Revisions, key: &str) -> u64 {
    revisions.get(key).copied().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Key `a` has had the revisions 1 and 3, and `b` has 2. Their texts are `v1`, `v3` and `v2`.
    fn history() -> History {
        let mut history = History::default();
        for (key, revision) in [("a", 1), ("b", 2), ("a", 3)] {
            history.begin_set(key, &format!("v{revision}"), None);
            history.on_set(&format!("v{revision}"), revision).unwrap();
        }
        history
    }

    fn values(read: &[(&str, u64)]) -> Vec<Value> {
        let value = |(key, revision): &(&str, u64)| Value {
            key: (*key).to_owned(),
            revision: *revision,
            text: format!("v{revision}"),
        };
        read.iter().map(value).collect()
    }

    fn reason(checked: Result<()>) -> String {
        checked.unwrap_err().to_string()
    }

    #[test]
    fn a_read_after_the_writes_must_find_the_newest_values() {
        let read = |found: &[(&str, u64)]| history().on_read(&history().newest(), None, &values(found));
        read(&[("b", 2), ("a", 3)]).unwrap();
        assert!(reason(read(&[("b", 2)])).contains("`a` is missing"));
        assert!(reason(read(&[("a", 1), ("b", 2)])).contains("and had 3 before"));
        assert!(reason(read(&[("b", 2), ("a", 4)])).contains("nobody has set"));
        assert!(reason(read(&[("a", 2), ("b", 3)])).contains("as the value of"));
        assert!(reason(read(&[("a", 1), ("b", 2), ("a", 3)])).contains("twice"));
    }

    #[test]
    fn a_list_beside_the_writes_must_be_one_state() {
        let list = |found: &[(&str, u64)]| {
            let mut history = history();
            history.on_read(&Revisions::new(), None, &values(found)).unwrap();
            history.check()
        };
        list(&[]).unwrap();
        list(&[("a", 1), ("b", 2)]).unwrap();
        assert!(reason(list(&[("a", 3)])).contains("a list has"));
    }

    #[test]
    fn a_conditional_set_replaces_the_revision_that_it_expects() {
        let set = |expected, answer: fn(&mut History) -> Result<()>| {
            let mut history = history();
            history.begin_set("a", "v4", Some(expected));
            answer(&mut history).and_then(|()| history.check())
        };
        set(3, |history| history.on_set("v4", 4)).unwrap();
        set(1, |history| history.on_refused("v4", Some(3))).unwrap();
        assert!(reason(set(1, |history| history.on_set("v4", 4))).contains("and replaced 3"));
        assert!(reason(set(3, |history| history.on_set("v4", 3))).contains("was set after"));
        assert!(reason(set(3, |history| history.on_refused("v4", Some(3)))).contains("was refused"));
        assert!(reason(set(3, |history| history.on_refused("v4", Some(1)))).contains("was refused"));
    }
}
