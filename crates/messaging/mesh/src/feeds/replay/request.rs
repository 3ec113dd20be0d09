//! Turns what a subscription wants into the request for a replay.

use std::sync::Arc;

use bellwether_message::{Epoch, Instance, Pattern, Source};
use bellwether_protocol::control;
use bellwether_protocol::replay::{AppendedQuery, Query, ReplayRequest, ReplayStart};

use crate::feeds::replay::{Replay, Replays};
use crate::shared::Mesh;

impl Mesh {
    /// Requests the first feed of an instance that a source has of epoch `from` or later: all messages that match any
    /// of the patterns and the query, from `start` on. A feed of the present epoch is read up to the seq `through`, or to the newest
    /// message at present.
    pub(crate) fn replay(
        &self,
        source: &Arc<Source>,
        instance: Instance,
        (patterns, query): (&[Pattern], Option<&Query>),
        (from, start): (Epoch, ReplayStart),
        through: u64,
        replays: Replays,
    ) -> Replay {
        let mut request = ReplayRequest {
            instance: instance.index() as u8,
            epoch: from.0,
            patterns: patterns.iter().map(Pattern::to_string).collect(),
            start,
            through,
            query: AppendedQuery(query.cloned().map(Box::new)),
        };
        let encoded = match replays.for_history(source, &request) {
            Some(request) => control::encode(&request),
            None => control::encode(&request),
        };
        if encoded.is_none() {
            // More patterns than fit into a frame: request every message, and leave the selection to the caller.
            request.patterns = vec!["*".to_owned()];
            if let Some(query) = &mut request.query.0 {
                // The source must not count, but still send all in one round.
                (query.last, query.until) = (None, query.until.or(query.last.map(|_| i64::MAX)));
            }
            if matches!(start, ReplayStart::Last(_)) {
                request.start = ReplayStart::Seq(1);
            }
        }
        Replay::start(self, source, request, replays)
    }
}
