//! Reports of runs without violations.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::AddAssign;
use std::sync::Arc;

macro_rules! report {
    ($($(#[doc = $doc:literal])+ $field:ident,)+) => {
        /// Counters of the events in a run. Tests use them to assert that a run exercised what it is meant to test.
        ///
        /// Reports of several runs can be added up.
        #[derive(Clone, Debug, Default, PartialEq, Eq)]
        pub struct Report {
            $($(#[doc = $doc])+ pub $field: u64,)+
            /// Reported gaps, by cause.
            pub gaps: BTreeMap<Arc<str>, u64>,
        }

        impl AddAssign<&Self> for Report {
            fn add_assign(&mut self, other: &Self) {
                $(self.$field += other.$field;)+
                for (cause, count) in &other.gaps {
                    *self.gaps.entry(cause.clone()).or_default() += count;
                }
            }
        }

        /// Prints one line per counter that is not zero.
        impl fmt::Display for Report {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                $(if self.$field != 0 {
                    writeln!(f, "{:>12}  {}", self.$field, stringify!($field).replace('_', " "))?;
                })+
                for (cause, count) in &self.gaps {
                    writeln!(f, "{count:>12}  gaps: {cause}")?;
                }
                Ok(())
            }
        }
    };
}

report! {
    /// Events in the history.
    events,
    /// Node starts.
    starts,
    /// Clean node stops.
    stops,
    /// Nodes killed.
    kills,
    /// Faults that began.
    faults,
    /// Publish calls.
    published,
    /// Publish calls that were acknowledged.
    acked,
    /// Publish calls that were refused.
    refused,
    /// Subscribe calls that returned.
    subscriptions,
    /// Subscriptions that resumed an earlier one.
    resumed,
    /// Messages replayed to subscribers, as their `live` events count them.
    replayed,
    /// Messages delivered.
    delivered,
    /// Missing messages reported by gaps, exact or not.
    reported_missing,
    /// Clean ends of feeds that were reported.
    clean_ends,
    /// Ends of feeds with an unknown tail that were reported.
    unknown_ends,
    /// Expected deliveries: pairs of a message and a subscription that had to get it or a gap.
    due,
    /// Expected deliveries that were made.
    due_delivered,
    /// Expected deliveries that were reported in a gap instead.
    due_in_gaps,
    /// Messages of dead nodes after the last that was delivered. They are not expected, since no other node can know of
    /// them.
    beyond_tail,
    /// Messages that had to reach a member of a queue group, or be counted in a gap.
    queue_due,
    /// Stored messages that a replay from the earliest message on had to bring.
    stored_due,
    /// Times a node considered a member down.
    downs,
    /// Times a node considered a healthy member down.
    false_downs,
    /// Membership views compared at `quiet`.
    views_agreed,
    /// Expected deliveries of probes.
    probes_due,
    /// Expected deliveries of probes that were made.
    probes_delivered,
    /// Jobs of work groups that workers have begun with.
    jobs,
    /// Messages of work groups that were published.
    jobs_due,
    /// Messages of work groups that became dead letters.
    dead_letters,
    /// Levels compared with their bounds.
    sizes,
    /// Levels compared with their values before the load.
    idles,
    /// Number of `quiet` events. Not zero if the run came to rest.
    quiets,
}
