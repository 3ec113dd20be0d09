//! Messages that the node publishes later.

use bellwether_message::views::LaterMessage;
use bellwether_message::{Draft, Due, Instance, LaterId, MessageId, Timestamp};

use crate::assurance::Assurance;
use crate::client::Client;
use crate::error::CallError;
use crate::publish::PublishError;
use crate::query::Path;

const PATH: &str = "/v1/later";

/// The node's answer to a message that it is to publish later.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PublishedLater {
    /// The message waits for its time.
    Waiting {
        /// Id by which it can be cancelled.
        id: LaterId,
        /// When it is due, by the clock of the node's host.
        due: Timestamp,
        /// Whether the node had it already from an earlier attempt with the same idempotency key.
        duplicate: bool,
    },
    /// The node had it already from an earlier attempt with the same idempotency key, and has published it.
    Published(MessageId),
}

#[derive(serde::Deserialize)]
struct Answer {
    id: Option<MessageId>,
    later: Option<LaterId>,
    due: Option<Timestamp>,
    #[serde(default)]
    duplicate: bool,
}

impl Client {
    /// Has the node publish a message later. If the instance is on disk there, so is the message when this returns.
    ///
    /// ```no_run
    /// use bellwether_client::{Assurance, Client, Draft, Due, Instance, PublishedLater, Topic};
    /// use std::time::Duration;
    ///
    /// # async fn run(client: Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let reminder = Draft::new(Topic::new("reminders:7")?, "reminder").text("pay");
    /// let tomorrow = Due::After(Duration::from_secs(24 * 60 * 60));
    /// let published = client.publish_later(Instance::Events, &reminder, tomorrow, &Assurance::default()).await?;
    /// if let PublishedLater::Waiting { id, .. } = published {
    ///     client.cancel_later(id).await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`PublishError`], except [`Unconfirmed`](PublishError::Unconfirmed). An [`Assurance`] that waits for capacity or
    /// peers is refused.
    pub async fn publish_later(
        &self,
        instance: Instance,
        draft: &Draft,
        due: Due,
        assurance: &Assurance,
    ) -> Result<PublishedLater, PublishError> {
        draft.check(usize::MAX)?;
        let mut query = Path::new("/v1/publish").query();
        match due {
            Due::At(time) => query.add("deliver_at", &time.to_string()),
            Due::After(delay) => query.add("delay", &format!("{}ms", delay.as_millis())),
        }
        let answer = self.publish_as_line(instance, draft, query, assurance).await?;
        let answer: Answer = serde_json::from_slice(&answer).map_err(|_| self.unexpected_json())?;
        match (answer.later, answer.due, answer.id) {
            (Some(id), Some(due), _) => {
                let duplicate = answer.duplicate;
                Ok(PublishedLater::Waiting { id, due, duplicate })
            }
            (_, _, Some(id)) => Ok(PublishedLater::Published(id)),
            _ => Err(self.unexpected_json().into()),
        }
    }

    /// The messages that all nodes publish later, the next one first: the messages of this program's principal, or all
    /// if the principal may see the state of the node.
    ///
    /// # Errors
    /// [`CallError`] if the request fails.
    pub async fn later(&self) -> Result<Vec<LaterMessage>, CallError> {
        self.get(PATH).await
    }

    /// Cancels a message that any node would publish later, and returns it.
    ///
    /// # Errors
    /// [`CallError`] if the request fails; its [reason](CallError::reason) is `unknown_later` if the message is
    /// published, or was cancelled, and `unreachable` if its node does not answer.
    pub async fn cancel_later(&self, id: LaterId) -> Result<LaterMessage, CallError> {
        self.delete(Path::new(PATH).segment(&id.to_string()).as_str()).await
    }
}
