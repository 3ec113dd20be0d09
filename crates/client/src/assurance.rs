//! Options of a publish: capacity, confirmations, a lifetime.

use std::time::Duration;

use bellwether_message::Confirm;
use bellwether_message::socket::RunOptions;

use crate::query::Query;

/// How long a node waits for confirmations by default.
const CONFIRM_WITHIN: Duration = Duration::from_secs(10);

/// The conditions on which a node publishes a message, and the message's lifetime. By default it waits for nothing.
///
/// ```
/// use bellwether_client::{Assurance, Confirm};
/// use std::time::Duration;
///
/// // Wait for capacity, so that no slower peer loses anything; then for two peers that hold the message.
/// let assurance = Assurance::default()
///     .wait(Duration::from_secs(30))
///     .confirm(Confirm::Peers(2));
/// # let _ = assurance;
/// ```
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Assurance {
    wait: Option<Duration>,
    confirm: Option<Confirm>,
    within: Option<Duration>,
    ttl: Option<Duration>,
}

impl Assurance {
    /// Waits for capacity before the message is published, so that no peer or subscriber loses messages because this
    /// publisher is too fast. If none becomes free within this time, the message is not published. The time is rounded
    /// up to whole seconds; a node accepts up to 30 s.
    #[must_use]
    pub fn wait(mut self, longest: Duration) -> Self {
        self.wait = Some(longest);
        self
    }

    /// Waits until these peers hold the message, after it is published.
    #[must_use]
    pub fn confirm(mut self, confirm: Confirm) -> Self {
        self.confirm = Some(confirm);
        self
    }

    /// Longest wait for the confirmations of peers. Rounded up to whole seconds; a node accepts 1 to 60 s. Default:
    /// 10 s.
    #[must_use]
    pub fn within(mut self, longest: Duration) -> Self {
        self.within = Some(longest);
        self
    }

    /// How long the message may wait for a worker. After that, work groups skip it. Rounded up to whole seconds, up to
    /// a year. Default: no limit.
    #[must_use]
    pub fn ttl(mut self, time: Duration) -> Self {
        self.ttl = Some(time);
        self
    }

    pub(crate) fn add_to(&self, query: &mut Query) {
        let seconds = |time: Duration| whole_seconds(time).to_string();
        query.add_given("wait", self.wait.map(seconds).as_deref());
        query.add_given("confirm", self.confirm.map(|confirm| confirm.to_string()).as_deref());
        query.add_given("confirm_within", self.within.map(seconds).as_deref());
        query.add_given("ttl", self.ttl.map(seconds).as_deref());
    }

    /// The same options for a run of messages on a socket.
    pub(crate) fn run_options(&self, slows_down: bool) -> RunOptions {
        RunOptions {
            wait: self.wait.map(whole_seconds),
            confirm: self.confirm,
            confirm_within: self.within.map(whole_seconds),
            ttl: self.ttl.map(whole_seconds),
            slows_down,
        }
    }

    /// How much longer than usual the node may take to answer.
    pub(crate) fn extra_wait(&self) -> Duration {
        let confirming = match self.confirm {
            Some(Confirm::All | Confirm::Peers(_)) => self.within.unwrap_or(CONFIRM_WITHIN),
            _ => Duration::ZERO,
        };
        self.wait.unwrap_or_default() + confirming
    }
}

fn whole_seconds(time: Duration) -> u64 {
    time.as_secs() + u64::from(time.subsec_nanos() > 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::Path;

    #[test]
    fn waits_are_sent_in_whole_seconds() {
        let query_of = |assurance: Assurance| {
            let mut query = Path::new("").query();
            assurance.add_to(&mut query);
            query.as_str().to_owned()
        };
        assert_eq!(query_of(Assurance::default()), "");
        let all = Assurance::default()
            .wait(Duration::from_millis(4001))
            .confirm(Confirm::Peers(2))
            .within(Duration::from_secs(3))
            .ttl(Duration::from_secs(60));
        assert_eq!(query_of(all), "?wait=5&confirm=2&confirm_within=3&ttl=60");
        assert_eq!(all.extra_wait(), Duration::from_millis(7001));
        assert_eq!(Assurance::default().confirm(Confirm::All).extra_wait(), CONFIRM_WITHIN);
        assert_eq!(
            Assurance::default().confirm(Confirm::Local).extra_wait(),
            Duration::ZERO
        );
    }
}
