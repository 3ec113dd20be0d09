//! Answers the client's pings, once everything before them has taken effect.

use std::task::{Context, Poll};

use super::{Client, Hold, Outcome, Storing};
use crate::confirmations::Wait;

/// Pings that wait for their `PONG`. When there are this many, no further input is read.
pub(super) const MAX_PINGS: usize = 64;

/// A ping that is not answered yet.
pub(super) struct Ping {
    /// The messages published before the ping, until they are stored, and in their stream.
    storing: Option<Storing>,
    /// The confirmations by other nodes of the subscriptions before the ping.
    wait: Option<Wait>,
    /// Whether the deliveries that come before the answer are marked.
    is_marked: bool,
}

impl Client {
    pub(super) fn on_ping(&mut self) -> Outcome {
        if self.pings.len() >= MAX_PINGS {
            return Outcome::Retry(Hold::Pings);
        }
        let unstored = std::mem::take(&mut self.unstored);
        let stored = (!unstored.is_empty()).then(|| self.store(unstored));
        let storing = match (stored, self.wait_for_captured()) {
            (stored, None) => stored,
            (stored, Some(captured)) => Some(Box::pin(async move {
                if let Some(stored) = stored {
                    stored.await?;
                }
                captured.await;
                Ok(())
            }) as Storing),
        };
        self.pings.push_back(Ping {
            storing,
            wait: self.confirmations.wait_for_pong(),
            is_marked: false,
        });
        Outcome::Done
    }

    /// Answers the pings that are due: other nodes have confirmed the subscriptions that began before the ping, what
    /// the client had published is stored, and everything that had arrived for it is in front of the answer. Returns
    /// whether it has answered one or finished a subscription.
    pub(crate) fn poll_pings(&mut self, context: &mut Context<'_>) -> bool {
        let before = self.pings.len();
        let mut has_progress = self.finish_left(context);
        while let Some(first) = self.pings.front_mut() {
            if self.has_lost_message {
                // Only the end of the connection makes a flush fail. Until a flush, the client's other traffic goes on.
                self.pings.clear();
                self.leave();
                break;
            }
            if !first.is_marked {
                if let Some(wait) = &mut first.wait
                    && wait.poll(&mut self.confirmations, context).is_pending()
                {
                    break;
                }
                if let Some(storing) = &mut first.storing {
                    let Poll::Ready(stored) = storing.as_mut().poll(context) else {
                        break;
                    };
                    first.storing = None;
                    if let Err(err) = stored {
                        self.on_not_stored(&err);
                        continue;
                    }
                }
                first.is_marked = true;
                has_progress |= self.finish_left(context);
                self.subscriptions.mark();
            }
            if !self.subscriptions.has_delivered_marked() {
                break;
            }
            self.pings.pop_front();
            self.output.tail().extend_from_slice(b"PONG\r\n");
            if self.has_connected && !std::mem::replace(&mut self.has_had_pong, true) && self.must_resend_info {
                self.on_info_changed();
            }
        }
        has_progress || self.pings.len() < before
    }
}
