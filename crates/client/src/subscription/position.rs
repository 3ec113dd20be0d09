//! The position of a subscription. This module does no I/O.

use std::collections::BTreeMap;

use bellwether_bus::Cursor;
use bytes::Bytes;

use crate::beginning::Beginning;
use crate::delivery::Continuation;
use crate::events::Event;

/// Feeds whose position is kept while there is no resume token. A mesh has fewer; messages of further ones may be
/// repeated when a replay starts again.
const MAX_FEEDS: usize = 16_384;

/// The position after the last item that was returned.
#[derive(Debug)]
pub(super) struct Position {
    /// Whether the subscription began with new messages, not with a replay.
    began_live: bool,
    cursor: Option<Cursor>,
    /// While there is no resume token: the last seq returned of each feed, by the feed's part of message ids. A feed
    /// arrives in order, so everything up to that seq has been returned.
    seen: BTreeMap<String, u64>,
}

impl Position {
    pub(super) fn new(beginning: &Beginning) -> Self {
        Self {
            began_live: *beginning == Beginning::Live,
            cursor: match beginning {
                Beginning::Cursor(cursor) => Some(cursor.clone()),
                _ => None,
            },
            seen: BTreeMap::new(),
        }
    }

    pub(super) fn cursor(&self) -> Option<&Cursor> {
        self.cursor.as_ref()
    }

    /// The content of an event to return; `None` if it was returned before.
    pub(super) fn accept(&mut self, event: Event) -> Option<Bytes> {
        match event.id.and_then(Cursor::new) {
            Some(cursor) => {
                let is_first = self.cursor.replace(cursor).is_none();
                let is_new = !is_first || self.is_new(&event.data);
                self.seen.clear();
                is_new.then_some(event.data)
            }
            // The stream began at a resume token, and has not sent a new one yet.
            None if self.cursor.is_some() => Some(event.data),
            None => self.is_new(&event.data).then_some(event.data),
        }
    }

    /// Moves to the resume token of a heartbeat, if there was one.
    pub(super) fn on_heartbeat(&mut self, id: Option<Bytes>) {
        if let Some(cursor) = id.and_then(Cursor::new) {
            self.cursor = Some(cursor);
        }
    }

    /// The point from which a subscription continues after the connection was lost.
    pub(super) fn continuation(&self) -> Continuation {
        match (&self.cursor, self.began_live) {
            (Some(_), _) => Continuation::Resumed,
            (None, false) => Continuation::Anew,
            (None, true) => Continuation::Live,
        }
    }

    /// Whether a message comes after those that were returned of its feed. Other items are always new.
    fn is_new(&mut self, json: &[u8]) -> bool {
        let Some((feed, seq)) = feed_and_seq(json) else {
            return true;
        };
        if let Some(last) = self.seen.get_mut(feed) {
            let is_new = seq > *last;
            *last = seq.max(*last);
            return is_new;
        }
        if self.seen.len() < MAX_FEEDS {
            self.seen.insert(feed.to_owned(), seq);
        }
        true
    }
}

/// The feed and seq in the id of a message: `alerts/a/1` and 7 for `{"id":"alerts/a/1/7"`.
fn feed_and_seq(json: &[u8]) -> Option<(&str, u64)> {
    let text = json.strip_prefix(b"{\"id\":\"")?;
    let end = text.iter().position(|byte| *byte == b'"')?;
    let id = std::str::from_utf8(text.get(..end)?).ok()?;
    let (feed, seq) = id.rsplit_once('/')?;
    Some((feed, seq.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(feed: &str, seq: u64, id: Option<&'static str>) -> Event {
        Event {
            id: id.map(Bytes::from),
            data: format!("{{\"id\":\"{feed}/{seq}\",\"rest\":1}}").into(),
        }
    }

    fn marker(id: Option<&'static str>) -> Event {
        Event {
            id: id.map(Bytes::from),
            data: Bytes::from_static(b"{\"live\":{}}"),
        }
    }

    #[test]
    fn the_cursor_follows_the_returned_items() {
        let mut position = Position::new(&Beginning::Live);
        assert_eq!((position.cursor(), position.continuation()), (None, Continuation::Live));
        assert!(position.accept(marker(Some("one"))).is_some());
        assert!(position.accept(message("alerts/a/1", 1, Some("two"))).is_some());
        assert_eq!(position.cursor().map(Cursor::as_str), Some("two"));
        assert_eq!(position.continuation(), Continuation::Resumed);
        // Ids that could not be sent back are ignored.
        assert!(position.accept(message("alerts/a/1", 2, Some(""))).is_some());
        assert_eq!(position.cursor().map(Cursor::as_str), Some("two"));
    }

    #[test]
    fn a_repeated_replay_returns_no_duplicates() {
        let mut position = Position::new(&Beginning::Last(5));
        assert!(position.accept(marker(None)).is_some());
        assert!(position.accept(message("alerts/a/1", 3, None)).is_some());
        assert!(position.accept(message("alerts/b/1", 1, None)).is_some());
        assert_eq!(position.continuation(), Continuation::Anew);
        // The connection was lost, and the replay starts again.
        assert!(position.accept(marker(None)).is_some());
        assert!(position.accept(message("alerts/a/1", 3, None)).is_none());
        assert!(position.accept(message("alerts/a/1", 4, None)).is_some());
        assert!(position.accept(message("alerts/a/2", 1, None)).is_some());
        assert!(position.accept(message("alerts/b/1", 1, Some("one"))).is_none());
        assert_eq!(position.continuation(), Continuation::Resumed);
        assert!(position.seen.is_empty());
        assert!(position.accept(message("alerts/b/1", 2, Some("two"))).is_some());
    }

    #[test]
    fn a_subscription_that_begins_at_a_cursor_has_it_from_the_first() {
        let mut position = Position::new(&Beginning::Cursor("zero".parse().unwrap()));
        assert_eq!(position.continuation(), Continuation::Resumed);
        assert!(position.accept(message("alerts/a/1", 3, None)).is_some());
        assert_eq!(position.cursor().map(Cursor::as_str), Some("zero"));
    }

    #[test]
    fn only_messages_have_a_feed() {
        assert_eq!(feed_and_seq(br#"{"id":"alerts/a/1/7","x":1}"#), Some(("alerts/a/1", 7)));
        for json in [
            &b"{\"gap\":{}}"[..],
            b"{\"id\":7}",
            b"{\"id\":\"",
            b"{\"id\":\"a/b\"}",
            b"",
        ] {
            assert_eq!(feed_and_seq(json), None);
        }
    }
}
