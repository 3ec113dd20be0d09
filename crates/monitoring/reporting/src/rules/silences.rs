//! The bounds of silences, and how long ended silences are kept.

use std::cmp::Reverse;
use std::time::Duration;

use bellwether_message::Timestamp;
use bellwether_message::views::{NewSilence, Selector, Silence, SilenceState};

/// Maximum number of silences that hold or begin later. A node refuses further silences; each side of a cut counts its own.
const MAX_SILENCES: usize = 256;
/// Maximum number of ended silences. The silence that ended first is removed first.
const MAX_ENDED: usize = 256;
/// How long an ended silence is listed, so that people can find out why nobody was called.
const KEEP_ENDED: Duration = Duration::from_hours(5 * 24);
/// Longest duration of a silence, and longest time until it begins.
const MAX_DURATION: Duration = Duration::from_hours(30 * 24);
const MAX_REASON_BYTES: usize = 512;

/// Why a silence was not made or ended. Nothing has changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SilenceError {
    /// A part of the request is invalid.
    #[error("{problem}")]
    Invalid {
        /// Name of the field in an HTTP request.
        field: &'static str,
        /// What is wrong with it.
        problem: String,
    },
    /// The maximum number of silences is reached.
    #[error("there are {MAX_SILENCES} silences already, which is the limit; end one first")]
    TooMany,
    /// The node knows no silence with the id.
    #[error("this node knows no silence with that id; `bellwether silence list` has the ids")]
    Unknown,
}

/// Checks whether a silence may be added to the `known` silences.
pub(crate) fn admit(new: &NewSilence, known: &[Silence], now: Timestamp) -> Result<(), SilenceError> {
    let starts_at = new.starts_at.unwrap_or(now);
    let (field, problem) = if new.select.is_empty() {
        (
            "select",
            "a silence must select a service, a host, a tag or a key".to_owned(),
        )
    } else if let Err(problem) = new.select.check() {
        ("select", problem)
    } else if new.maintenance && !selects_backends(&new.select) {
        let problem = "maintenance must select a host or a tag, and no key";
        ("select", problem.to_owned())
    } else if !(Duration::from_secs(1)..=MAX_DURATION).contains(&new.duration) {
        ("for", "a silence lasts from 1 second to 30 days".to_owned())
    } else if new.reason.trim().is_empty() || new.reason.len() > MAX_REASON_BYTES {
        (
            "reason",
            format!("a silence needs a reason of 1 to {MAX_REASON_BYTES} bytes"),
        )
    } else if starts_at > now.after(MAX_DURATION) {
        ("starts_at", "a silence must begin within 30 days".to_owned())
    } else if starts_at.after(new.duration) <= now {
        (
            "starts_at",
            format!("this silence would be over already: the time is {now}"),
        )
    } else if known
        .iter()
        .filter(|silence| silence.state_at(now) != SilenceState::Ended)
        .count()
        >= MAX_SILENCES
    {
        return Err(SilenceError::TooMany);
    } else {
        return Ok(());
    };
    Err(SilenceError::Invalid { field, problem })
}

/// A service alone would be taken out on all its hosts at once, and a key selects alerts, but no backends.
fn selects_backends(select: &Selector) -> bool {
    select.keys.is_empty() && !(select.hosts.is_empty() && select.tags.is_empty())
}

/// The ids of the ended silences that are no longer kept.
pub(crate) fn outdated(known: &[Silence], now: Timestamp) -> Vec<String> {
    let mut ended = Vec::from_iter(
        known
            .iter()
            .filter(|silence| silence.state_at(now) == SilenceState::Ended),
    );
    ended.sort_by_key(|silence| Reverse(silence.ends_at));
    let recent = ended.partition_point(|silence| now.since(silence.ends_at) < KEEP_ENDED);
    ended
        .iter()
        .skip(recent.min(MAX_ENDED))
        .map(|silence| silence.id.clone())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp::from_millis(1_800_000_000_000);
    const HOUR: Duration = Duration::from_hours(1);

    fn of_db(duration: Duration) -> NewSilence {
        NewSilence::new(Selector::default().service("db"), duration, "deploy")
    }

    #[test]
    fn a_silence_is_limited_and_has_a_selection_and_a_reason() {
        let (all, selecting) = (Selector::default, |select| NewSilence::new(select, HOUR, "deploy"));
        let hosts = |count: usize| (0..count).fold(all(), |select, host| select.host(host.to_string()));
        for (new, expected) in [
            (selecting(all()), "must select"),
            (selecting(all().host("")), "is empty"),
            (selecting(all().host("a\r")), "control character"),
            (selecting(all().host("web-*")), "no wildcards"),
            (selecting(all().host("a,b")), "comma"),
            (selecting(all().tag("", "web")), "NAME=VALUE"),
            (selecting(all().key("k".repeat(4_097))), "at most"),
            (selecting(hosts(65)), "at most"),
            (of_db(HOUR).for_maintenance(), "a host or a tag"),
            (selecting(hosts(1).key("k")).for_maintenance(), "no key"),
            (of_db(Duration::ZERO), "lasts from"),
            (of_db(MAX_DURATION + HOUR), "lasts from"),
            (NewSilence::new(hosts(1), HOUR, " "), "reason"),
            (NewSilence::new(hosts(1), HOUR, "r".repeat(513)), "reason"),
            (of_db(HOUR).starting_at(NOW.before(HOUR)), "over already"),
            (of_db(HOUR).starting_at(NOW.after(MAX_DURATION + HOUR)), "begin within"),
        ] {
            let refusal = admit(&new, &[], NOW).unwrap_err().to_string();
            assert!(refusal.contains(expected), "{new:?}: {refusal}");
        }
        let largest = NewSilence::new(hosts(64), MAX_DURATION, "r".repeat(512));
        assert_eq!(admit(&largest.starting_at(NOW.after(MAX_DURATION)), &[], NOW), Ok(()));
    }

    #[test]
    fn only_ended_silences_make_room_and_are_removed() {
        let silence = |id: u32| Silence::new(id.to_string(), of_db(HOUR + id * Duration::from_secs(1)), "ann", NOW);
        let known = Vec::from_iter((0..=256).map(silence));
        assert_eq!(admit(&of_db(HOUR), &known[..255], NOW), Ok(()));
        assert_eq!(admit(&of_db(HOUR), &known[..256], NOW), Err(SilenceError::TooMany));
        assert_eq!(admit(&of_db(HOUR), &known[..256], NOW.after(HOUR)), Ok(()));
        assert!(outdated(&known, NOW).is_empty());
        assert_eq!(outdated(&known, NOW.after(2 * HOUR)), ["0"]);
        assert_eq!(outdated(&known, NOW.after(2 * HOUR + KEEP_ENDED)).len(), 257);
    }

    #[test]
    fn a_clock_that_is_behind_delays_only_a_planned_start() {
        let mut at_once = Silence::new("a".to_owned(), of_db(HOUR), "ann", NOW);
        assert_eq!(at_once.state_at(NOW.before(HOUR)), SilenceState::Active);
        at_once.ended_by = Some("ann".to_owned());
        assert_eq!(at_once.state_at(NOW.before(HOUR)), SilenceState::Ended);
        let planned = Silence::new("b".to_owned(), of_db(HOUR).starting_at(NOW.after(HOUR)), "ann", NOW);
        let states = [0, 1, 2].map(|hours| planned.state_at(NOW.after(HOUR * hours)).name());
        assert_eq!(states, ["pending", "active", "ended"]);
    }
}
