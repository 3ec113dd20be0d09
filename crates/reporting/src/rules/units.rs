//! Which units of systemd have failed or keep restarting, and when they are well again.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::wildcard::Wildcard;

/// A unit keeps restarting if systemd has restarted it this often within [`RESTARTS_WITHIN`].
pub const RESTARTS: u32 = 3;
pub const RESTARTS_WITHIN: Duration = Duration::from_mins(10);
/// A unit that kept restarting is well once it has been seen to run for this long, and for as long as those restarts took.
const STEADY_AFTER: Duration = Duration::from_secs(50);

/// What systemd says about a unit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum UnitState {
    Failed,
    Running,
    /// It was stopped or removed, or has done its work.
    Stopped,
    /// It starts, stops, or waits for its next start.
    Changing,
}

/// What is wrong with a unit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum UnitTrouble {
    Failed,
    /// With the time for which it must run to be well.
    Restarting(Duration),
}

/// Follows the units that are in trouble, or were restarted lately.
#[derive(Debug, Default)]
pub(crate) struct UnitWatch {
    units: BTreeMap<String, Followed>,
}

#[derive(Debug, Default)]
struct Followed {
    trouble: Option<UnitTrouble>,
    /// The restarts that systemd has counted. A start by a person or a timer sets that to 0.
    count: Option<u32>,
    /// When the last [`RESTARTS`] were noticed.
    restarts: VecDeque<Duration>,
    running_since: Option<Duration>,
}

impl UnitWatch {
    /// Takes over the trouble of an alert from before the start of this watch.
    pub(crate) fn recall(&mut self, name: &str, trouble: UnitTrouble) {
        self.units
            .entry(name.to_owned())
            .or_default()
            .trouble
            .get_or_insert(trouble);
    }

    /// Takes the state of a unit, with systemd's count of its restarts if that was asked for.
    pub(crate) fn on_state(&mut self, name: &str, state: UnitState, count: Option<u32>, now: Duration) {
        let unit = self.units.entry(name.to_owned()).or_default();
        // A login prompt restarts after each session.
        if let Some(count) = count.filter(|_| !name.contains("getty")) {
            unit.on_count(count, now);
        }
        unit.running_since = (state == UnitState::Running).then(|| unit.running_since.unwrap_or(now));
        let has_run = |time| unit.running_since.is_some_and(|since| now >= since + time);
        let is_well = match unit.trouble {
            _ if state == UnitState::Stopped => true,
            Some(UnitTrouble::Restarting(steady_after)) => has_run(steady_after),
            // If it has crashed again since its repair, it may only be between two crashes.
            Some(UnitTrouble::Failed) if count > Some(0) => has_run(STEADY_AFTER),
            Some(UnitTrouble::Failed) => state == UnitState::Running,
            None => false,
        };
        if state == UnitState::Failed {
            unit.trouble = Some(UnitTrouble::Failed);
        } else if is_well {
            unit.trouble = None;
            unit.restarts.clear();
        }
    }

    /// Forgets the units that are not `wanted`, and those without trouble or a recent restart.
    pub(crate) fn retain(&mut self, wanted: impl Fn(&str) -> bool, now: Duration) {
        let is_recent = |at: &Duration| now < *at + RESTARTS_WITHIN;
        self.units.retain(|name, unit| {
            (unit.trouble.is_some() || unit.restarts.back().is_some_and(is_recent)) && wanted(name)
        });
    }

    pub(crate) fn troubles(&self) -> impl Iterator<Item = (&str, UnitTrouble)> {
        self.units
            .iter()
            .filter_map(|(name, unit)| Some((name.as_str(), unit.trouble?)))
    }
}

impl Followed {
    fn on_count(&mut self, count: u32, now: Duration) {
        let new = match self.count.replace(count) {
            Some(before) if before == count => return,
            Some(before) => count.checked_sub(before).unwrap_or(count),
            // The earlier restarts may be months old.
            None => count.min(1),
        };
        self.running_since = None;
        self.restarts
            .extend(std::iter::repeat_n(now, new.min(RESTARTS) as usize));
        self.restarts
            .drain(..self.restarts.len().saturating_sub(RESTARTS as usize));
        let took = now.saturating_sub(self.restarts.front().copied().unwrap_or(now));
        if new > 0 && self.restarts.len() == RESTARTS as usize && took <= RESTARTS_WITHIN {
            self.trouble = Some(UnitTrouble::Restarting(took.max(STEADY_AFTER)));
        }
    }
}

/// Whether a pattern means a unit. `*` stands for any text, and `.service` may be left out.
pub(crate) fn is_meant(pattern: &str, unit: &str) -> bool {
    // No name has a slash, so slashes tie the pattern to both ends.
    let pattern = Wildcard::new(&format!("/{pattern}/"));
    [unit, unit.trim_end_matches(".service")]
        .iter()
        .any(|name| pattern.occurs_in(&format!("/{name}/")))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes a state every 30 s, as its first letter and the count of restarts. Returns the first letter of each trouble.
    fn troubles(watch: &mut UnitWatch, states: &str) -> String {
        let after = |(step, word): (u64, &str)| {
            let ((letter, count), now) = (word.split_at(1), Duration::from_secs(30 * step));
            let state = match letter {
                "f" => UnitState::Failed,
                "r" => UnitState::Running,
                "s" => UnitState::Stopped,
                _ => UnitState::Changing,
            };
            watch.on_state("shop.service", state, count.parse().ok(), now);
            watch.retain(|_| true, now);
            match watch.troubles().next() {
                None => '-',
                Some((_, UnitTrouble::Failed)) => 'F',
                Some(_) => 'R',
            }
        };
        (0..).zip(states.split(' ')).map(after).collect()
    }

    #[test]
    fn trouble_lasts_until_the_unit_is_seen_to_be_well() {
        for (states, expected, story) in [
            ("f f r0", "FF-", "repaired"),
            (
                "f c0 c0 c0 f c0 s0",
                "FFFFFF-",
                "a job runs again, and succeeds the second time",
            ),
            ("f r2 r8", "FFR", "started, but not repaired"),
            (
                "r6 r12 r18 r0 r0 r0",
                "-RRRR-",
                "crashes every five seconds, and is repaired",
            ),
            ("r6 r12 r3 r9 s0", "-RRR-", "restarted in vain, and stopped"),
            ("r1 r4 c4 c4 c4 c4 f", "-RRRRRF", "waits long for its next start"),
            ("r1 r1 r1 r2 r2 r2 r3 r3 r3 r4", "------RRRR", "crashes every 90 s"),
            ("r40 r40 r41 r41", "----", "has crashed often over the months"),
            ("r0 s0 r0 s0 r0 r0", "------", "started by a timer"),
        ] {
            assert_eq!(troubles(&mut UnitWatch::default(), states), expected, "{story}");
        }
    }

    #[test]
    fn a_restart_of_the_node_ends_no_trouble() {
        let mut watch = UnitWatch::default();
        watch.recall("shop.service", UnitTrouble::Restarting(Duration::from_secs(120)));
        assert_eq!(troubles(&mut watch, "r7 r7 r7 r8 r8 r8 r8 r8"), "RRRRRRR-");
    }

    #[test]
    fn a_pattern_means_whole_names() {
        let meant = |pattern| ["shop.service", "shop@a.service", "myshop.timer"].map(|unit| is_meant(pattern, unit));
        assert_eq!(meant("shop"), [true, false, false]);
        assert_eq!(meant("shop*"), [true, true, false]);
        assert_eq!(meant("*.timer"), [false, false, true]);
    }
}
