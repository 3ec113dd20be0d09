//! Gives work groups the streams of this node, and connects the groups of steps with their process.

use std::io;
use std::sync::Arc;

use async_trait::async_trait;
use bellwether_message::{Envelope, NodeId, Pattern, Timestamp};
use bellwether_streams::{Home, Ranges, StreamFeed, StreamId, StreamName, StreamSettings};
use bellwether_work::rules::dispatcher::{JobEnd, Removals};
use bellwether_work::{GroupStates, StreamPart, Streams};
use tokio::sync::watch;

use crate::processes::Desks;

#[derive(Debug)]
pub(super) struct HomeStreams(pub(super) Arc<Home>, pub(super) Arc<Desks>);

/// A stream as a group reads it.
#[derive(Debug)]
struct Feed {
    stream: StreamFeed,
    /// If the stream is the log of a process: where its desk is found.
    desk: Option<(Arc<Desks>, StreamId)>,
}

#[async_trait]
impl Streams for HomeStreams {
    async fn feed(&self, id: StreamId, term: u64) -> io::Result<Option<Box<dyn bellwether_work::StreamFeed>>> {
        let feed = self.0.feed(id, term).await.map_err(io::Error::other)?;
        let is_log = self
            .0
            .settings_of(id)
            .is_some_and(|(_, settings)| settings.process.is_some());
        Ok(feed.map(|stream| {
            let desk = is_log.then(|| (self.1.clone(), id));
            Box::new(Feed { stream, desk }) as _
        }))
    }

    fn on_ends(&self, id: StreamId, ends: Vec<(u64, JobEnd)>) {
        self.1.of(id).on_ends(ends);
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
impl bellwether_work::StreamFeed for Feed {
    async fn read(
        &mut self,
        next: u64,
        max: usize,
        patterns: &[Pattern],
        newest_through: u64,
    ) -> io::Result<Option<StreamPart>> {
        let read = self.stream.read(next, max, patterns, newest_through).await;
        let mut part = read.map_err(io::Error::other)?;
        if let (Some((desks, log)), Some(StreamPart::Messages(messages, _))) = (&self.desk, &mut part) {
            desks.of(*log).keep_open_jobs(messages).await?;
        }
        Ok(part)
    }

    async fn count(&self, next: u64, patterns: &[Pattern], newest_through: u64) -> io::Result<(u64, u64)> {
        let counted = self.stream.count(next, patterns, newest_through).await;
        counted.map_err(io::Error::other)
    }

    async fn number_at(&self, time: Timestamp) -> u64 {
        self.stream.number_at(time).await
    }

    fn has_ended(&self) -> bool {
        self.stream.has_ended()
    }

    fn removes_done(&self) -> bool {
        self.stream.removes_done()
    }

    fn has_copies(&self) -> bool {
        self.stream.has_copies()
    }

    async fn remove(&self, done: &Ranges) -> io::Result<()> {
        self.stream.remove(done).await.map_err(io::Error::other)
    }

    fn has_removed(&mut self) -> bool {
        self.stream.has_removed()
    }

    fn removals(&self) -> Box<dyn Removals> {
        self.stream.removals()
    }

    async fn changed(&mut self) {
        self.stream.changed().await;
    }
}
