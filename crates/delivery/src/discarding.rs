//! Which changes of a definition discard messages. An ordinary account may define, but these need the right to administer.

use bellwether::processes::ProcessSettings;
use bellwether::streams::{StreamSettings, WhenDone, WhenFull};
use bellwether::work::GroupSettings;
use bellwether::{Instance, Pattern};
use bellwether_access::{Caller, covers_all};

use crate::refusal::Refusal;

/// Settings that can be replaced by ones that keep less.
pub trait Keeping {
    /// The first setting by which these keep less than the `present` ones.
    fn keeps_less(&self, present: &Self) -> Option<&'static str>;
}

/// Fails if the new settings keep less than the present ones, and the client may not administer.
///
/// # Errors
/// [`Refusal`]
pub fn may_replace<T: Keeping>(caller: &Caller, new: &T, present: Option<&T>) -> Result<(), Refusal> {
    let Some(setting) = present.and_then(|present| new.keeps_less(present)) else {
        return Ok(());
    };
    caller.may_administer().map_err(|denied| {
        Refusal::from(denied).map_words(|words| format!("this change of `{setting}` may discard messages, and {words}"))
    })
}

impl Keeping for StreamSettings {
    fn keeps_less(&self, present: &Self) -> Option<&'static str> {
        let removes_when_full = |stream: &Self| stream.when_full == WhenFull::RemoveOldest;
        let removes_when_done = |stream: &Self| stream.when_done != WhenDone::Keep;
        first([
            (
                "patterns",
                !covers_all(self.instance, &self.patterns, &present.patterns),
            ),
            ("max_age_ms", is_lower(self.max_age, present.max_age)),
            ("max_bytes", is_lower(self.max_bytes, present.max_bytes)),
            ("max_messages", is_lower(self.max_messages, present.max_messages)),
            (
                "max_messages_per_topic",
                is_lower(self.max_messages_per_topic, present.max_messages_per_topic),
            ),
            ("when_full", removes_when_full(self) && !removes_when_full(present)),
            ("when_done", removes_when_done(self) && !removes_when_done(present)),
            ("copies", self.copies < present.copies),
        ])
    }
}

/// A group of a stream has no patterns if it works on all its messages.
impl Keeping for GroupSettings {
    fn keeps_less(&self, present: &Self) -> Option<&'static str> {
        first([
            (
                "patterns",
                selects_less(self.instance, &self.patterns, &present.patterns),
            ),
            ("after", self.after > present.after),
            ("newest_through", self.newest_through > present.newest_through),
        ])
    }
}

impl Keeping for ProcessSettings {
    fn keeps_less(&self, present: &Self) -> Option<&'static str> {
        first([
            ("start", self.start != present.start),
            ("keep", self.keep.0 < present.keep.0),
            ("copies", self.copies < present.copies),
        ])
    }
}

fn first<const N: usize>(settings: [(&'static str, bool); N]) -> Option<&'static str> {
    settings
        .into_iter()
        .find_map(|(name, keeps_less)| keeps_less.then_some(name))
}

/// `None` is no limit.
fn is_lower<T: Ord>(new: Option<T>, present: Option<T>) -> bool {
    new.is_some_and(|new| present.is_none_or(|present| new < present))
}

/// No pattern selects everything.
fn selects_less(instance: Instance, new: &[Pattern], present: &[Pattern]) -> bool {
    !new.is_empty() && (present.is_empty() || !covers_all(instance, new, present))
}
