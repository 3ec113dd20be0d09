//! Finds messages of a stream with a home, and where its consumers begin.

use bellwether::streams::{Page, ReadStream, StreamError, StreamMessage, StreamName};
use bellwether::{Pattern, Timestamp};
use serde::{Deserialize, Serialize};

use crate::jetstream::config::{ConsumerConfig, DeliverPolicy};
use crate::jetstream::error::ApiError;
use crate::jetstream::view::sequence::{sequence, time_of};
use crate::server_context::ServerContext;

/// Messages that are read together to find one of them.
pub(super) const PAGE: usize = 1_000;

/// The beginning of a consumer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HomeStart {
    /// Messages up to this number are left out.
    pub(crate) after: u64,
    /// Of the messages up to this number, only the newest on each subject is delivered.
    pub(crate) newest_through: Option<u64>,
}

impl ServerContext {
    /// The first message after a number. Without patterns, any.
    pub(super) async fn next_after(
        &self,
        name: &StreamName,
        after: u64,
        patterns: &[Pattern],
    ) -> Result<Option<StreamMessage>, ApiError> {
        let mut read = ReadStream::new(patterns.iter().cloned())
            .after(after)
            .max(1)
            .looking_up();
        loop {
            let page = self.node.streams().read(name, &read).await;
            let page = page.map_err(ApiError::of_stream)?;
            read.after = page.through;
            match page.messages.into_iter().next() {
                None if !page.is_end => {}
                found => return Ok(found),
            }
        }
    }

    /// The newest message on these topics.
    pub(super) async fn last_of(
        &self,
        name: &StreamName,
        patterns: &[Pattern],
    ) -> Result<Option<StreamMessage>, ApiError> {
        Ok(self.last_page_of(name, patterns, None).await?.messages.pop())
    }

    /// A page with only the last message that these patterns select, unless a message was [not loaded](ReadStream::loading_up_to).
    pub(super) async fn last_page_of(
        &self,
        name: &StreamName,
        patterns: &[Pattern],
        max_loaded: Option<usize>,
    ) -> Result<Page, ApiError> {
        let mut read = ReadStream::new(patterns.iter().cloned())
            .last_per_topic()
            .max(PAGE)
            .loading_up_to(max_loaded)
            .looking_up();
        let mut last = None;
        loop {
            let page = self.node.streams().read(name, &read).await;
            let mut page = page.map_err(ApiError::of_stream)?;
            if page.unloaded_bytes().is_some() {
                return Ok(page);
            }
            read.after = page.through;
            last = page.messages.pop().or(last);
            if page.is_end {
                page.messages = Vec::from_iter(last);
                return Ok(page);
            }
        }
    }

    /// Finds where a consumer with these topics begins. Without patterns, it has all of the stream.
    pub(crate) async fn start_of(
        &self,
        name: &StreamName,
        config: &ConsumerConfig,
        patterns: &[Pattern],
    ) -> Result<HomeStart, ApiError> {
        let figures = async || {
            let figures = self.node.streams().figures(name).await;
            figures.map_err(ApiError::of_stream)
        };
        let after = match config.deliver_policy {
            DeliverPolicy::All => 0,
            DeliverPolicy::New => figures().await?.last,
            DeliverPolicy::Last => match self.last_of(name, patterns).await? {
                Some(last) => last.number - 1,
                None => figures().await?.last,
            },
            DeliverPolicy::ByStartSequence => {
                self.number_before_start(name, config.opt_start_seq.unwrap_or_default())
                    .await?
            }
            DeliverPolicy::ByStartTime => {
                let (time, figures) = (
                    config.opt_start_time.unwrap_or(Timestamp::from_millis(0)),
                    figures().await?,
                );
                self.number_before(name, time, (figures.first - 1, figures.last))
                    .await?
            }
            DeliverPolicy::LastPerSubject => {
                return Ok(HomeStart {
                    after: 0,
                    newest_through: Some(figures().await?.last),
                });
            }
        };
        Ok(HomeStart {
            after,
            newest_through: None,
        })
    }

    /// Number after which a consumer begins that names its `first` message. If the stream was a view, a client may still
    /// have a number from then, which stands for a time.
    async fn number_before_start(&self, name: &StreamName, first: u64) -> Result<u64, ApiError> {
        let streams = self.node.streams();
        let view_created = streams.get(name).and_then(|info| info.settings.additions.captures_from);
        if view_created.is_none_or(|created| first < sequence(created, 0)) {
            return Ok(first.saturating_sub(1));
        }
        // The messages of several nodes were not captured in the order of their times.
        let is_reached = |message: &StreamMessage| message.envelope.timestamp() >= time_of(first);
        let found = self.number_before_first(name, ReadStream::new([]), is_reached).await;
        found.map_err(ApiError::of_stream)
    }

    /// The number before the first message that a read wants. If it wants no stored message, the last number of the stream.
    pub(super) async fn number_before_first(
        &self,
        name: &StreamName,
        read: ReadStream,
        is_wanted: impl Fn(&StreamMessage) -> bool,
    ) -> Result<u64, StreamError> {
        let mut read = read.max(PAGE);
        loop {
            let page = self.node.streams().read(name, &read).await?;
            match page.messages.iter().find(|message| is_wanted(message)) {
                Some(found) => return Ok(found.number - 1),
                None if page.is_end => return Ok(page.through),
                None => read.after = page.through,
            }
        }
    }

    /// Number after which the messages of this time or later come. They are between `before` and `last`.
    pub(super) async fn number_before(
        &self,
        name: &StreamName,
        time: Timestamp,
        (mut before, mut last): (u64, u64),
    ) -> Result<u64, ApiError> {
        while before < last {
            let middle = before + (last - before) / 2;
            match self.next_after(name, middle, &[]).await? {
                Some(found) if found.envelope.timestamp() < time => before = found.number,
                _ => last = middle,
            }
        }
        Ok(before)
    }
}
