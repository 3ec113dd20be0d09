//! Request and reply: a message that names the topic for its reply.

use std::time::Duration;

use bellwether_message::{Draft, Instance, Pattern, RequestTerms, Topic, TopicError};
use tokio::time::{Instant, timeout_at};

use crate::client::Client;
use crate::delivery::Delivery;
use crate::message::Message;
use crate::publish::PublishError;
use crate::subscription::{StreamError, SubscribeError, Subscription};

/// Instance and first level of the topics for replies. Not below `$`: those topics belong to the mesh, and programs may
/// not publish there.
const INBOX_INSTANCE: Instance = Instance::Events;
const INBOX_LEVEL: &str = "_inbox";
/// Reason code of a node that knows of no subscriber for a request.
pub(crate) const NO_RESPONDERS: &str = "no_responders";

impl Client {
    /// Publishes a request, and returns the first reply.
    ///
    /// This opens an [inbox](Self::inbox) for a single request; a program that sends many should keep one open. The
    /// reply is published by another program, anywhere in the mesh, to the topic in [`Message::reply_to`].
    ///
    /// ```no_run
    /// use std::time::Duration;
    ///
    /// use bellwether_client::{Client, Draft, Instance, RequestError, Topic};
    ///
    /// # async fn run(client: Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let question = Draft::new(Topic::new("prices:eur")?, "price_wanted").json(r#"{"sku":7}"#);
    /// match client.request(Instance::Events, &question, Duration::from_secs(2)).await {
    ///     Ok(answer) => println!("{}", answer.text()?),
    ///     Err(RequestError::NoResponders) => println!("no responders"),
    ///     Err(err) => return Err(err.into()),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`RequestError`] if the request fails, or there is no reply within the time.
    pub async fn request(
        &self,
        instance: Instance,
        question: &Draft,
        within: Duration,
    ) -> Result<Message, RequestError> {
        let deadline = Instant::now() + within;
        let mut question = question.clone();
        let terms = RequestTerms {
            time_limit: Some(within),
            ..RequestTerms::default()
        };
        // Headers that leave no room for it are sent as they are.
        let _ = terms.write(&mut question.headers);
        let asking = async {
            let mut inbox = self.inbox().await.map_err(|source| RequestError::Inbox { source })?;
            let asked = inbox.ask(instance, &question).await?;
            inbox.answer(&asked, within).await
        };
        match timeout_at(deadline, asking).await {
            Ok(answered) => answered,
            Err(_) => Err(RequestError::TimedOut { waited: within }),
        }
    }

    /// Opens an inbox: a topic for replies to this program, `events/_inbox:<random>:<number>`, subscribed on every
    /// node. Where access is restricted, a program that sends requests needs the permission `subscribe` for `_inbox:*`
    /// of `events`, and one that replies needs `publish`.
    ///
    /// # Errors
    /// [`SubscribeError`] if the subscription fails.
    pub async fn inbox(&self) -> Result<Inbox, SubscribeError> {
        let name = format!("{INBOX_LEVEL}:{:032x}", rand::random::<u128>());
        let pattern = Pattern::new(&format!("{name}:*")).map_err(|_| SubscribeError::NoPattern)?;
        let mut subscribe = self.subscribe([(INBOX_INSTANCE, pattern)]);
        // Most nodes take no part in a request.
        subscribe.waits_for_nodes = false;
        let answers = subscribe.open().await?;
        Ok(Inbox {
            client: self.clone(),
            name,
            answers,
            questions: 0,
        })
    }
}

/// Receives the replies to a program's requests, one request after the other. Dropping it unsubscribes.
#[derive(Debug)]
pub struct Inbox {
    client: Client,
    /// The levels with which the topics of all replies begin.
    name: String,
    answers: Subscription,
    /// Number of requests so far. Each has its own topic for replies.
    questions: u64,
}

/// A request that was published, to wait for its replies.
#[derive(Debug)]
pub struct Asked {
    topic: String,
}

impl Inbox {
    /// Publishes a request whose replies are expected in this inbox.
    ///
    /// # Errors
    /// [`RequestError::Publish`], or [`RequestError::NoResponders`] if the node knows of no subscriber for the request.
    pub async fn ask(&mut self, instance: Instance, question: &Draft) -> Result<Asked, RequestError> {
        self.questions += 1;
        let topic = format!("{}:{}", self.name, self.questions);
        let question = question.clone().reply_to(format!("{INBOX_INSTANCE}/{topic}"));
        match self.client.publish(instance, &question).await {
            Ok(_) => Ok(Asked { topic }),
            Err(err) if err.call().and_then(|call| call.reason()) == Some(NO_RESPONDERS) => {
                Err(RequestError::NoResponders)
            }
            Err(source) => Err(RequestError::Publish { source }),
        }
    }

    /// The next reply to a request; replies to earlier requests are skipped. Call it again for further replies. Cancel
    /// safe.
    ///
    /// # Errors
    /// [`RequestError::TimedOut`], or [`RequestError::Answers`] if the subscription of the inbox ends.
    pub async fn answer(&mut self, asked: &Asked, within: Duration) -> Result<Message, RequestError> {
        let deadline = Instant::now() + within;
        loop {
            match timeout_at(deadline, self.answers.next()).await {
                Err(_) => return Err(RequestError::TimedOut { waited: within }),
                Ok(Some(Ok(Delivery::Message(answer)))) if answer.topic.as_str() == asked.topic => return Ok(answer),
                Ok(Some(Ok(_))) => {}
                Ok(Some(Err(source))) => return Err(RequestError::Answers { source }),
                Ok(None) => return Err(RequestError::Closed),
            }
        }
    }
}

impl Message {
    /// The draft of a reply to this message, still without a payload, and the instance to publish it in. It names this
    /// message as its cause.
    ///
    /// ```no_run
    /// use bellwether_client::{Client, Delivery, Instance, Pattern};
    ///
    /// # async fn run(client: Client) -> Result<(), Box<dyn std::error::Error>> {
    /// // Each request goes to one program of this group, anywhere in the mesh.
    /// let prices = Pattern::new("prices:*")?.in_queue("price-list")?;
    /// let mut questions = client.subscribe([(Instance::Events, prices)]).open().await?;
    /// while let Some(delivery) = questions.next().await {
    ///     if let Delivery::Message(question) = delivery?
    ///         && let Ok((instance, answer)) = question.reply("price")
    ///     {
    ///         client.publish(instance, &answer.json(r#"{"cents":995}"#)).await?;
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`ReplyError`] if the message expects no reply, or its reply address is invalid.
    pub fn reply(&self, event: impl Into<std::borrow::Cow<'static, str>>) -> Result<(Instance, Draft), ReplyError> {
        let address = self.reply_to.as_deref().ok_or(ReplyError::NotWanted)?;
        let (instance, topic) = address.split_once('/').ok_or(ReplyError::Malformed)?;
        let instance = instance.parse().map_err(|_| ReplyError::Malformed)?;
        let topic = Topic::new(topic).map_err(|source| ReplyError::Topic { source })?;
        let mut draft = Draft::new(topic, event).causation_id(self.id.to_string());
        draft.correlation_id.clone_from(&self.correlation_id);
        Ok((instance, draft))
    }
}

/// Why there is no reply to a request.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RequestError {
    /// The inbox could not be opened; the request was not published.
    #[error("cannot open an inbox for the reply")]
    Inbox {
        /// The cause.
        source: SubscribeError,
    },
    /// Publishing the request failed; [`PublishError`] shows whether it may be published nevertheless.
    #[error(transparent)]
    Publish {
        /// The cause.
        source: PublishError,
    },
    /// No program in the mesh subscribes to the topic of the request.
    #[error("no responders: no program subscribes to this topic")]
    NoResponders,
    /// No reply came in time. The request may have been received.
    #[error("no answer within {} ms", waited.as_millis())]
    TimedOut {
        /// How long the reply was waited for.
        waited: Duration,
    },
    /// The subscription of the inbox has ended. The request may have been received.
    #[error("the reply cannot be received")]
    Answers {
        /// The cause.
        source: StreamError,
    },
    /// The subscription of the inbox had ended before.
    #[error("the inbox is closed")]
    Closed,
}

/// Why there can be no reply to a message.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReplyError {
    /// The message expects no reply.
    #[error("the message has no reply address (`reply_to`)")]
    NotWanted,
    /// The reply address does not have the form `instance/topic`.
    #[error("the reply address does not have the form `instance/topic`")]
    Malformed,
    /// The topic of the reply address is invalid.
    #[error("the topic of the reply address is invalid")]
    Topic {
        /// Why it is invalid.
        source: TopicError,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(reply_to: &str) -> Message {
        let json = format!(
            "{{\"id\":\"alerts/a/1/7\",\"instance\":\"alerts\",\"topic\":\"t\",\"event\":\"e\",\"originating_node\":\"b\",\
             \"reporting_node\":\"a\",\"timestamp\":\"2026-11-21T10:57:54.123Z\",\"correlation_id\":\"story\",\
             \"causation_id\":null,\"schema_version\":1,\"content_type\":\"text/plain\",\"signed\":true,{reply_to}\"payload\":\"\"}}"
        );
        Message::from_json(&json.into()).unwrap()
    }

    #[test]
    fn a_reply_goes_to_the_reply_address_and_names_its_cause() {
        let question = message("\"reply_to\":\"events/_inbox:x:1\",");
        let (instance, answer) = question.reply("answer").unwrap();
        assert_eq!((instance, answer.topic.as_str()), (Instance::Events, "_inbox:x:1"));
        assert_eq!(answer.correlation_id.as_deref(), Some("story"));
        assert_eq!(answer.causation_id.as_deref(), Some("alerts/a/1/7"));
    }

    #[test]
    fn a_message_without_a_valid_reply_address_gets_no_reply() {
        let refused = |reply_to: &str| message(reply_to).reply("answer").unwrap_err();
        assert_eq!(refused(""), ReplyError::NotWanted);
        for address in ["nowhere", "nothing/t"] {
            assert_eq!(
                refused(&format!("\"reply_to\":\"{address}\",")),
                ReplyError::Malformed,
                "{address}"
            );
        }
        assert!(matches!(
            refused("\"reply_to\":\"events/a::b\","),
            ReplyError::Topic { .. }
        ));
    }
}
