//! Reads one feed from the pieces of its history, wherever these lie.

use std::collections::VecDeque;
use std::sync::Arc;

use bellwether_broker::{Delivery, Gap};
use bellwether_message::{Instance, NodeId, Pattern, Source};
use bellwether_protocol::history::Route;
use bellwether_protocol::replay::{Query, ReplayStart};

use crate::feeds::replay::{Part, Replay, Replays};
use crate::shared::Mesh;

/// A feed while it is read. If a holder fails, the other pieces are read; what none of them has is a gap, or an unknown end.
pub(crate) struct PieceReader {
    mesh: Mesh,
    pub(crate) source: Arc<Source>,
    instance: Instance,
    patterns: Vec<Pattern>,
    query: Option<Query>,
    route: Route,
    /// The last seq of the feed, if it is known.
    end: Option<u64>,
    piece: Option<Replay>,
    /// The node that was last asked for a piece.
    pub(crate) holder: Option<NodeId>,
}

impl PieceReader {
    pub(crate) fn new(
        mesh: &Mesh,
        node: NodeId,
        (instance, patterns, query): (Instance, Vec<Pattern>, Option<Query>),
        route: Route,
    ) -> Self {
        let source = Arc::new(Source {
            node,
            epoch: route.epoch,
        });
        let mut this = Self {
            mesh: mesh.clone(),
            source,
            instance,
            patterns,
            query,
            end: route.end(),
            route,
            piece: None,
            holder: None,
        };
        // At once, so that the feeds of a round are requested side by side.
        this.request_next();
        this
    }

    /// The holder reports the hole before its piece, like any other that it has.
    fn request_next(&mut self) {
        self.piece = self.route.take_next().map(|(piece, holder)| {
            self.holder = Some(holder.clone());
            let start = self
                .route
                .since
                .map_or(ReplayStart::Seq(self.route.seen + 1), ReplayStart::Time);
            self.mesh.replay(
                &self.source,
                self.instance,
                (&self.patterns, self.query.as_ref()),
                (piece.epoch, start),
                piece.last,
                Replays::PieceAt(holder),
            )
        });
    }

    pub(crate) async fn read(&mut self) -> Part {
        while let Some(piece) = &mut self.piece {
            match piece.recv().await {
                Some(Ok(part)) if part.source == self.source => return self.take(part),
                _ => self.request_next(),
            }
        }
        self.part(VecDeque::new())
    }

    /// See [`Replay::rewind`]. Returns false, and does nothing, if the piece of these messages is no longer read.
    pub(crate) fn rewind(&mut self, from: Option<u64>) -> bool {
        let Some(piece) = &mut self.piece else {
            return from.is_none();
        };
        piece.rewind(from);
        self.route.seen = from.map_or(self.route.seen, |seq| seq - 1);
        true
    }

    fn take(
        &mut self,
        Part {
            mut deliveries,
            mut seen,
            is_last,
            ..
        }: Part,
    ) -> Part {
        // A search by time begins where the holder's files do, and other pieces may show that these messages are too old.
        let next = self.route.seen + 1;
        deliveries.retain(|delivery| delivery.extent().is_none_or(|(_, _, last)| last >= next));
        if let Some(Delivery::Gap(gap)) = deliveries.front_mut()
            && gap.first < next
        {
            *gap = Gap::up_to(self.source.clone(), self.instance, next, gap.last, gap.cause);
        }
        let first_gap = deliveries.iter().enumerate().find_map(|(at, delivery)| match delivery {
            Delivery::Gap(gap) => Some((at, gap.first)),
            _ => None,
        });
        if let Some((at, first)) = first_gap.filter(|_| self.route.stops_at_gap) {
            deliveries.truncate(at);
            (seen, self.piece) = (Some(first - 1), None);
        }
        if let Some(seen) = seen.filter(|seen| *seen >= next) {
            self.route.seen = seen;
            self.route.since.take_if(|_| is_last || !deliveries.is_empty());
        }
        self.part(deliveries)
    }

    fn part(&self, deliveries: VecDeque<Delivery>) -> Part {
        Part {
            source: self.source.clone(),
            deliveries,
            seen: self.route.since.is_none().then_some(self.route.seen),
            is_last: self.piece.is_none(),
            is_cut: self.end.is_none_or(|end| self.route.seen < end),
        }
    }
}
