//! Tells a client that sends and receives in turns from one that only publishes, or only subscribes.

use std::cell::Cell;

/// A client no longer converses once this many of its polls have had traffic in one direction, and none in the other.
const ONE_WAY_POLLS: u8 = 3;

thread_local! {
    /// Of the client that is being polled on this thread.
    static HAS_READ: Cell<bool> = const { Cell::new(false) };
    static HAS_WRITTEN: Cell<bool> = const { Cell::new(false) };
}

/// Notes that input of the client that is being polled was read.
pub(crate) fn on_read() {
    HAS_READ.set(true);
}

/// Notes that output for that client was written.
pub(crate) fn on_written() {
    HAS_WRITTEN.set(true);
}

/// The recent traffic of one client, counted in polls.
#[derive(Debug, Default)]
pub(super) struct Conversation {
    /// Polls in a row with traffic in only one direction.
    one_way_polls: u8,
    /// That direction.
    is_input: bool,
}

impl Conversation {
    /// Call it after each poll of the client. Returns whether it converses.
    pub(super) fn on_poll(&mut self) -> bool {
        match (HAS_READ.take(), HAS_WRITTEN.take()) {
            (true, true) => *self = Self::default(),
            (false, false) => {}
            (is_input, _) if is_input == self.is_input => self.one_way_polls = self.one_way_polls.saturating_add(1),
            (is_input, _) => {
                self.is_input = is_input;
                self.one_way_polls = 1;
            }
        }
        self.one_way_polls < ONE_WAY_POLLS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// For polls that read (`r`), write (`w`), do both (`b`) or neither (`-`): a `y` after each in which the client converses.
    fn converses(polls: &str) -> String {
        let mut conversation = Conversation::default();
        let poll = |traffic| {
            if matches!(traffic, 'r' | 'b') {
                on_read();
            }
            if matches!(traffic, 'w' | 'b') {
                on_written();
            }
            if conversation.on_poll() { 'y' } else { 'n' }
        };
        polls.chars().map(poll).collect()
    }

    #[test]
    fn only_traffic_in_both_directions_is_a_conversation() {
        assert_eq!(converses("rwr-wbbwwr"), "yyyyyyyyyy");
        assert_eq!(converses("rrr-rwrw"), "yynnnyyy");
        assert_eq!(converses("wwwwb"), "yynny");
    }
}
