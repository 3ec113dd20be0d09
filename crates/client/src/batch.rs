//! Publishes many messages, and returns the outcome of each.

use bellwether_message::{Draft, Instance};

use crate::assurance::Assurance;
use crate::client::Client;
use crate::error::CallError;
use crate::outbox::{Flow, Outcome, Outcomes};
use crate::publish::{PublishError, Published};

/// The result of a batch.
#[derive(Debug)]
#[non_exhaustive]
pub struct Batch {
    /// The outcome of each message, in order, as far as they are known.
    pub outcomes: Vec<Result<Published, PublishError>>,
    /// Why the other outcomes are unknown. For the messages that `outcomes` does not cover, this error shows whether
    /// they may have been published. `None` if all were answered.
    pub failure: Option<PublishError>,
}

impl Client {
    /// Publishes messages in order, and returns once the node has answered for all of them. A message
    /// that is refused does not stop the others.
    ///
    /// Each message costs a small part of a call of [`publish`](Self::publish). They go by the WebSocket of the client's
    /// [bus](Self::bus), and so need a node of release 0.10.0 or later. The node accepts them one after the other. If the
    /// connection is lost, the messages without an answer are sent again, and published only once, as by
    /// [`publish`](Self::publish). If the future is dropped, any of the messages may or may not be published.
    ///
    /// ```no_run
    /// use bellwether_client::{Assurance, Client, Draft, Instance, Topic};
    ///
    /// # async fn run(client: Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let topic = Topic::new("orders:new")?;
    /// let drafts = (1..=100).map(|n| Draft::new(topic.clone(), "order").json(format!(r#"{{"n":{n}}}"#)));
    /// let orders: Vec<(Instance, Draft)> = drafts.map(|draft| (Instance::Events, draft)).collect();
    /// let batch = client.publish_batch(&orders, &Assurance::default()).await;
    /// let published = batch.outcomes.iter().filter(|outcome| outcome.is_ok()).count();
    /// println!("{published} of {}", orders.len());
    /// # Ok(())
    /// # }
    /// ```
    pub async fn publish_batch(&self, messages: &[(Instance, Draft)], assurance: &Assurance) -> Batch {
        let flow = Flow::of_batch(self, assurance);
        let mut invalid = Vec::new();
        for (index, (instance, draft)) in messages.iter().enumerate() {
            match draft.check(usize::MAX) {
                Err(err) => invalid.push((index, err)),
                Ok(()) if flow.try_send(*instance, draft) => {}
                Ok(()) if flow.has_ended() => break,
                Ok(()) => flow.send(*instance, draft).await,
            }
        }
        flow.flush().await;
        let (sent, failure) = in_order(flow.take_outcomes());
        let mut sent = sent.into_iter();
        let mut invalid = invalid.into_iter().peekable();
        let outcomes = (0..).map_while(|index| match invalid.next_if(|(its, _)| *its == index) {
            Some((_, err)) => Some(Err(err.into())),
            None => sent.next(),
        });
        let outcomes = outcomes.collect();
        Batch { outcomes, failure }
    }
}

/// The outcomes of the messages before the first that was given up, and the failure of the rest.
fn in_order(
    Outcomes {
        mut known,
        given_up_from,
    }: Outcomes,
) -> (Vec<Outcome>, Option<PublishError>) {
    known.sort_by_key(|(number, _)| *number);
    let answered = known.partition_point(|(number, _)| given_up_from.is_none_or(|from| *number < from));
    let rest = known
        .split_off(answered)
        .into_iter()
        .filter_map(|(_, outcome)| outcome.err());
    let is_ambiguous = |err: &PublishError| matches!(err, PublishError::Ambiguous { .. });
    let failure = rest.reduce(|first, next| {
        if is_ambiguous(&next) && !is_ambiguous(&first) {
            next
        } else {
            first
        }
    });
    (
        known
            .into_iter()
            .map(|(_, outcome)| outcome.map_err(as_of_batch))
            .collect(),
        failure,
    )
}

/// The status of a refusal says that only this message of a batch was refused.
fn as_of_batch(mut err: PublishError) -> PublishError {
    if let PublishError::NotPublished { source } | PublishError::Ambiguous { source } = &mut err
        && let CallError::Refused { reason, words, .. } | CallError::Unavailable { reason, words } = source
    {
        *source = CallError::refused_line(reason, words);
    }
    err
}
