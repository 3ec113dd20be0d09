//! Reads the retained messages of a view, to describe it or to find one message.

use bellwether::{Delivery, Envelope, Instance, Node, Pattern, ReplayFrom};
use tokio::time::{Instant, timeout_at};

use super::View;
use crate::jetstream::error::ApiError;

/// The messages to read.
#[derive(Debug, Clone)]
pub(super) struct Selection {
    pub(super) instance: Instance,
    pub(super) patterns: Vec<Pattern>,
    pub(super) from: ReplayFrom,
    /// Nothing is read after this time.
    pub(super) until: Instant,
}

impl View {
    /// Selects all messages of the view.
    pub(super) fn selection(&self, until: Instant) -> Selection {
        Selection {
            instance: self.instance,
            patterns: self.patterns(),
            from: self.begin().map_or(ReplayFrom::Earliest, ReplayFrom::Time),
            until,
        }
    }
}

/// The result of reading.
#[derive(Debug, Default)]
pub(super) struct Survey {
    pub(super) messages: u64,
    pub(super) bytes: u64,
    pub(super) first: Option<Envelope>,
    pub(super) last: Option<Envelope>,
}

/// Counts the messages that are kept, up to `most`.
pub(super) async fn count(
    node: &Node,
    selection: Selection,
    most: u64,
    is_counted: impl Fn(&Envelope) -> bool,
) -> Result<Survey, ApiError> {
    let mut survey = Survey::default();
    read(node, selection, |envelope| {
        if is_counted(&envelope) {
            survey.messages += 1;
            survey.bytes += envelope.payload().len() as u64;
            survey.first.get_or_insert_with(|| envelope.clone());
            survey.last = Some(envelope);
        }
        survey.messages < most
    })
    .await?;
    Ok(survey)
}

/// The newest message, if all nodes could be asked.
pub(super) async fn newest(node: &Node, selection: Selection) -> Result<Option<Envelope>, ApiError> {
    let mut newest = None;
    let from = ReplayFrom::Last(1);
    let is_complete = read(node, Selection { from, ..selection }, |envelope| {
        newest = Some(envelope);
        true
    })
    .await?;
    match is_complete {
        true => Ok(newest),
        false => Err(ApiError::unavailable(
            "a node of the mesh does not answer, so the last message is unknown",
        )),
    }
}

/// Passes the messages that are kept to `next`, until that returns false. Returns whether these were all messages of all
/// nodes.
pub(super) async fn read(
    node: &Node,
    selection: Selection,
    mut next: impl FnMut(Envelope) -> bool,
) -> Result<bool, ApiError> {
    let Selection {
        instance,
        patterns,
        from,
        until,
    } = selection;
    let reading = async {
        let (mut subscription, _) = node.subscribe_from(instance, patterns, from).await?;
        while let Some(delivery) = subscription.next().await {
            let goes_on = match delivery {
                Delivery::Message(envelope) => next(envelope),
                Delivery::Live(live) => return Ok(live.incomplete.is_empty()),
                _ => true,
            };
            if !goes_on {
                break;
            }
        }
        Ok(false)
    };
    // After a timeout, messages may be missing.
    timeout_at(until, reading).await.unwrap_or(Ok(false))
}
