//! Gives work groups the streams of this node.

use std::io;
use std::sync::Arc;

use async_trait::async_trait;
use bellwether_message::{Envelope, NodeId, Pattern, Timestamp};
use bellwether_streams::{Ranges, StreamId, StreamName, StreamSettings};
use bellwether_work::{GroupStates, StreamPart, Streams};
use tokio::sync::watch;

use crate::streams::{Home, StreamFeed};

#[derive(Debug)]
pub(super) struct HomeStreams(pub(super) Arc<Home>);

#[async_trait]
impl Streams for HomeStreams {
    async fn feed(&self, id: StreamId, term: u64) -> io::Result<Option<Box<dyn bellwether_work::StreamFeed>>> {
        let feed = self.0.feed(id, term).await.map_err(io::Error::other)?;
        Ok(feed.map(|feed| Box::new(feed) as _))
    }

    fn home_of(&self, id: StreamId) -> Option<NodeId> {
        self.0.home_of(id)
    }

    fn term_here(&self, id: StreamId) -> Option<u64> {
        self.0.term_here(id)
    }

    fn copied_states(&self, id: StreamId) -> GroupStates {
        self.0.copied_groups(id)
    }

    fn on_progress(&self, id: StreamId) {
        self.0.on_group_progress(id);
    }

    fn former_home_of(&self, id: StreamId) -> Option<NodeId> {
        self.0.former_home_of(id)
    }

    fn changes(&self) -> watch::Receiver<()> {
        self.0.changes()
    }

    fn find_by_name(&self, name: &StreamName) -> Option<(StreamId, StreamSettings)> {
        self.0.find_by_name(name)
    }

    fn settings_of(&self, id: StreamId) -> Option<(StreamName, StreamSettings)> {
        self.0.settings_of(id)
    }

    fn last_number(&self, id: StreamId) -> Option<u64> {
        self.0.last_number(id)
    }

    fn limit_used(&self, id: StreamId, message: &Envelope) -> f64 {
        self.0.limit_used(id, message)
    }
}

#[async_trait]
impl bellwether_work::StreamFeed for StreamFeed {
    async fn read(
        &mut self,
        next: u64,
        max: usize,
        patterns: &[Pattern],
        newest_through: u64,
    ) -> io::Result<Option<StreamPart>> {
        let read = Self::read(self, next, max, patterns, newest_through).await;
        read.map_err(io::Error::other)
    }

    async fn count(&self, next: u64, patterns: &[Pattern], newest_through: u64) -> io::Result<(u64, u64)> {
        let counted = Self::count(self, next, patterns, newest_through).await;
        counted.map_err(io::Error::other)
    }

    async fn number_at(&self, time: Timestamp) -> u64 {
        Self::number_at(self, time).await
    }

    fn has_ended(&self) -> bool {
        Self::has_ended(self)
    }

    fn removes_done(&self) -> bool {
        Self::removes_done(self)
    }

    async fn remove(&self, done: &Ranges) -> io::Result<()> {
        Self::remove(self, done).await.map_err(io::Error::other)
    }

    fn has_removed(&mut self) -> bool {
        Self::has_removed(self)
    }

    fn is_removed(&self, message: &Envelope) -> bool {
        Self::is_removed(self, message)
    }

    async fn changed(&mut self) {
        Self::changed(self).await;
    }
}
