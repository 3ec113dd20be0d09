//! Hosts that return from a cut. Their checks of other hosts have failed meanwhile, so their alerts about services may be false.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bellwether_message::NodeId;

/// Time in which a host that is back checks its services again, and ends the alerts of those that are well.
const CHECKS_AGAIN_WITHIN: Duration = Duration::from_secs(45);
/// Maximum number of absent hosts. When full, they are forgotten.
const MAX_ABSENT: usize = 8_192;

/// By this node's own elapsed time.
#[derive(Debug, Default)]
pub(crate) struct Returns {
    /// The hosts that were linked at the previous look. This node's host is among them while any other is.
    linked: BTreeSet<NodeId>,
    absent: BTreeSet<NodeId>,
    back_at: BTreeMap<NodeId, Duration>,
}

impl Returns {
    /// Takes the living members, with this node. Call it about once a second.
    pub(crate) fn on_living(&mut self, mut living: BTreeSet<NodeId>, now: Duration) {
        if living.len() == 1 {
            living.clear();
        }
        if self.absent.len() >= MAX_ABSENT {
            self.absent.clear();
        }
        self.absent.extend(self.linked.difference(&living).cloned());
        let back = self.absent.extract_if(.., |host| living.contains(host));
        self.back_at.extend(back.map(|host| (host, now)));
        self.back_at.retain(|_, at| now < *at + CHECKS_AGAIN_WITHIN);
        self.linked = living;
    }

    /// Records that this node could not connect to an on-call service. If it is alone, too, its network is down. That may be back
    /// some seconds before the other members are.
    pub(crate) fn on_no_connection(&mut self, own: &NodeId, now: Duration) {
        if self.absent.contains(own) {
            self.back_at.insert(own.clone(), now);
        }
    }

    /// Whether a host has yet to check again what it has raised an alert about, `age` ago.
    pub(crate) fn has_yet_to_check(&self, host: &str, age: Duration, now: Duration) -> bool {
        let back_at = NodeId::new(host).ok().and_then(|host| self.back_at.get(&host).copied());
        back_at.is_some_and(|at| now.saturating_sub(at) < age.min(CHECKS_AGAIN_WITHIN))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_alert_from_before_the_return_of_its_host_waits_and_not_for_long() {
        let (mut returns, at) = (Returns::default(), Duration::from_secs);
        let living = |names: &str| BTreeSet::from_iter(names.split(' ').map(|name| NodeId::new(name).unwrap()));
        for (second, names) in [(0, "a b c"), (10, "a b"), (100, "a b c d")] {
            returns.on_living(living(names), at(second));
        }
        let waits = |host, age, now| returns.has_yet_to_check(host, at(age), at(now));
        assert!(waits("c", 20, 110) && !waits("c", 5, 110) && !waits("c", 90, 145));
        assert!(!waits("b", 20, 110) && !waits("d", 20, 110));

        let own = NodeId::new("a").unwrap();
        returns.on_no_connection(&own, at(200));
        returns.on_living(living("a"), at(201));
        assert!(
            !returns.has_yet_to_check("a", at(20), at(202)),
            "the last node pages at once"
        );
        returns.on_no_connection(&own, at(210));
        assert!(returns.has_yet_to_check("a", at(20), at(211)));
    }
}
