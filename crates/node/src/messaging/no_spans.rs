//! Replaces `spans` in builds without the feature `otel`: trace contexts are carried, but no spans are made.

use std::sync::Arc;

use bellwether_broker::{NotPublished, PublishObserver};
use bellwether_mesh::DeliveryObserver;
use bellwether_message::{Draft, Epoch, Instance, NodeId};

use crate::messaging::span_counts::SpanCounts;

#[derive(Debug, Clone)]
pub(crate) struct Spans;

impl Spans {
    pub(crate) const NONE: Self = Self;

    pub(crate) fn global(_node: &NodeId) -> Self {
        Self
    }

    #[inline]
    pub(crate) fn publish(
        &self,
        _feed: (Instance, Epoch),
        draft: &Draft,
        publish: impl FnOnce(&Draft) -> Result<u64, Box<NotPublished>>,
    ) -> Result<u64, Box<NotPublished>> {
        publish(draft)
    }

    pub(crate) fn publish_observer(&self) -> Option<Arc<dyn PublishObserver>> {
        None
    }

    pub(crate) fn observer(&self) -> Option<Arc<dyn DeliveryObserver>> {
        None
    }

    pub(crate) fn counts(&self) -> Option<SpanCounts> {
        None
    }
}
