//! The channels of one socket: handles the client's frames and tracks which channels are joined.
//!
//! Rules only: no socket and no node. The caller carries out the effects and reports their results.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use bellwether_delivery::{Beginning, Message, Reason, Refusal, SubscriptionFilter};

use crate::messaging::phoenix::frame::{self, ClientFrame, Payload};
use crate::messaging::phoenix::join;
use crate::messaging::phoenix::payload::ChannelEvent;
use crate::messaging::phoenix::topic::ChannelTopic;

/// Maximum number of channels on one socket, including those still joining. Further joins are refused.
const MAX_CHANNELS: usize = 100;
/// Maximum number of pushes on one socket that wait for capacity or confirmations. Further pushes are refused.
const MAX_OUTSTANDING: usize = 64;

/// The topic of heartbeats; no channel can have it.
const PHOENIX: &str = "phoenix";

/// Identifies one join of a channel. Never reused on a socket, so a late result of an earlier join finds no channel.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct ChannelId(u64);

/// The channels of one socket, at most one per topic.
#[derive(Debug, Default)]
pub(crate) struct Channels {
    channels: BTreeMap<ChannelId, Channel>,
    by_topic: HashMap<Arc<str>, ChannelId>,
    next_id: u64,
    outstanding: usize,
}

#[derive(Debug)]
struct Channel {
    /// The topic as the client wrote it; every frame to the client must repeat it exactly.
    topic: Arc<str>,
    join_ref: Option<Box<str>>,
    /// While the join is unanswered: the ref that its answer repeats.
    joining: Option<Option<Box<str>>>,
    parsed_topic: Arc<ChannelTopic>,
}

/// An action for the caller. Effects must be carried out in order.
#[derive(Debug)]
pub(crate) enum Effect<'a> {
    /// Write this frame to the client.
    Write(Message),
    /// Subscribe, then report the result by [`Channels::joined`] or [`Channels::refused`].
    Subscribe {
        channel: ChannelId,
        topic: Arc<ChannelTopic>,
        from: Beginning,
        filter: SubscriptionFilter,
    },
    /// Unsubscribe the channel, or cancel its pending subscribe.
    Unsubscribe(ChannelId),
    /// Publish, then answer the push.
    Publish {
        answer: ReplyAddress,
        /// The topic of the channel.
        topic: Arc<ChannelTopic>,
        event: String,
        payload: Payload<'a>,
    },
}

/// Addresses the answer to a push. A push without a ref gets no answer.
#[derive(Debug)]
pub(crate) struct ReplyAddress {
    join_ref: Option<Box<str>>,
    reference: Option<Box<str>>,
    topic: Arc<str>,
}

impl ReplyAddress {
    /// The answer with a response, which is JSON, or a refusal.
    pub(crate) fn reply(&self, response: Result<&str, &Refusal>) -> Option<Message> {
        let reference = Some(self.reference.as_deref()?);
        let join_ref = self.join_ref.as_deref();
        Some(frame::reply(join_ref, reference, &self.topic, response))
    }
}

impl Channels {
    /// Handles a frame from the client.
    pub(crate) fn on_frame<'a>(&mut self, frame: ClientFrame<'a>) -> Vec<Effect<'a>> {
        if frame.topic == PHOENIX && frame.event == "heartbeat" {
            return vec![reply(&frame, Ok("{}"))];
        }
        let known = self.by_topic.get(&*frame.topic).copied();
        match (&*frame.event, known) {
            ("phx_join", _) => self.on_join(&frame, known),
            ("phx_leave", None) => vec![reply(&frame, Ok("{}"))],
            (_, None) => {
                let words = "no channel with this topic is joined on this socket; join it first";
                vec![reply(&frame, Err(&Refusal::new(Reason::UnmatchedTopic, words)))]
            }
            (_, Some(channel)) if !self.is_current(channel, &frame) => Vec::new(),
            ("phx_leave", Some(channel)) => self.on_leave(&frame, channel),
            (_, Some(channel)) => self.on_push(frame, channel),
        }
    }

    /// Answers a join whose subscription is live. `response` is JSON. `None` if the channel no longer exists.
    pub(crate) fn joined(&mut self, channel: ChannelId, response: &str) -> Option<Message> {
        let found = self.channels.get_mut(&channel)?;
        let reference = found.joining.take()?;
        Some(found.reply(reference.as_deref(), Ok(response)))
    }

    /// Answers a join that failed, and removes the channel.
    pub(crate) fn refused(&mut self, channel: ChannelId, refusal: &Refusal) -> Option<Message> {
        let mut found = self.remove(channel)?;
        let reference = found.joining.take()?;
        Some(found.reply(reference.as_deref(), Err(refusal)))
    }

    /// The frame of an event. `None` if the channel no longer exists, or a text is too long for a binary frame.
    pub(crate) fn push(&self, channel: ChannelId, event: &ChannelEvent<'_>) -> Option<Message> {
        let Channel { topic, join_ref, .. } = self.channels.get(&channel)?;
        let join_ref = join_ref.as_deref();
        match event {
            ChannelEvent::Json { event, payload } => Some(frame::text_frame(join_ref, None, topic, event, payload)),
            ChannelEvent::Bytes { event, data } => {
                frame::binary_frame(&[join_ref.unwrap_or_default(), topic, event], data)
            }
        }
    }

    /// Removes a channel that cannot continue. Its client receives `phx_error` and joins again after a delay.
    pub(crate) fn failed(&mut self, channel: ChannelId) -> Option<Message> {
        let found = self.remove(channel)?;
        Some(found.end("phx_error"))
    }

    /// Removes all channels, each with `phx_error`.
    pub(crate) fn all_failed(&mut self) -> Vec<Message> {
        self.by_topic.clear();
        let all = std::mem::take(&mut self.channels);
        all.into_values().map(|channel| channel.end("phx_error")).collect()
    }

    /// Reserves a place for a push that has to wait. Call [`release_push`](Self::release_push) when it is finished.
    pub(crate) fn reserve_push(&mut self) -> Result<(), Refusal> {
        if self.outstanding >= MAX_OUTSTANDING {
            let words =
                format!("{MAX_OUTSTANDING} pushes on this socket are waiting, which is the maximum; try again later");
            return Err(Refusal::new(Reason::Busy, words));
        }
        self.outstanding += 1;
        Ok(())
    }

    /// Releases the place of a push that has finished waiting.
    pub(crate) fn release_push(&mut self) {
        self.outstanding = self.outstanding.saturating_sub(1);
    }

    fn on_join<'a>(&mut self, frame: &ClientFrame<'a>, known: Option<ChannelId>) -> Vec<Effect<'a>> {
        let mut effects = Vec::new();
        // The first join ends even if the second one fails.
        if let Some(channel) = known
            && let Some(first) = self.remove(channel)
        {
            effects.push(Effect::Write(first.end("phx_close")));
            effects.push(Effect::Unsubscribe(channel));
        }
        match self.add_channel(frame) {
            Ok(subscribe) => effects.push(subscribe),
            Err(refusal) => effects.push(reply(frame, Err(&refusal))),
        }
        effects
    }

    fn add_channel<'a>(&mut self, frame: &ClientFrame<'a>) -> Result<Effect<'a>, Refusal> {
        let parsed_topic =
            ChannelTopic::parse(&frame.topic).map_err(|err| Refusal::new(Reason::UnmatchedTopic, err.to_string()))?;
        if self.channels.len() >= MAX_CHANNELS {
            let words = format!("a socket has at most {MAX_CHANNELS} channels; use wildcards, or a second socket");
            return Err(Refusal::new(Reason::TooManyChannels, words));
        }
        let (from, filter) = join::parse(&parsed_topic, frame.payload)?;
        let id = ChannelId(self.next_id);
        self.next_id += 1;
        let topic: Arc<str> = (&*frame.topic).into();
        let parsed_topic = Arc::new(parsed_topic);
        let channel = Channel {
            topic: topic.clone(),
            join_ref: frame.join_ref.as_deref().map(Into::into),
            joining: Some(frame.reference.as_deref().map(Into::into)),
            parsed_topic: parsed_topic.clone(),
        };
        self.channels.insert(id, channel);
        self.by_topic.insert(topic, id);
        Ok(Effect::Subscribe {
            channel: id,
            topic: parsed_topic,
            from,
            filter,
        })
    }

    fn on_leave<'a>(&mut self, frame: &ClientFrame<'a>, channel: ChannelId) -> Vec<Effect<'a>> {
        let Some(found) = self.remove(channel) else {
            return Vec::new();
        };
        vec![
            Effect::Write(found.reply(frame.reference.as_deref(), Ok("{}"))),
            Effect::Write(found.end("phx_close")),
            Effect::Unsubscribe(channel),
        ]
    }

    fn on_push<'a>(&mut self, frame: ClientFrame<'a>, channel: ChannelId) -> Vec<Effect<'a>> {
        let Some(found) = self.channels.get(&channel) else {
            return Vec::new();
        };
        vec![Effect::Publish {
            answer: ReplyAddress {
                join_ref: found.join_ref.clone(),
                reference: frame.reference.as_deref().map(Into::into),
                topic: found.topic.clone(),
            },
            topic: found.parsed_topic.clone(),
            event: frame.event.into_owned(),
            payload: frame.payload,
        }]
    }

    /// Whether a frame belongs to the current join of its topic: its `join_ref` matches or is missing.
    fn is_current(&self, channel: ChannelId, frame: &ClientFrame<'_>) -> bool {
        let found = self.channels.get(&channel);
        let current = found.and_then(|channel| channel.join_ref.as_deref());
        frame.join_ref.is_none() || frame.join_ref.as_deref() == current
    }

    fn remove(&mut self, channel: ChannelId) -> Option<Channel> {
        let found = self.channels.remove(&channel)?;
        self.by_topic.remove(&found.topic);
        Some(found)
    }
}

impl Channel {
    fn reply(&self, reference: Option<&str>, response: Result<&str, &Refusal>) -> Message {
        frame::reply(self.join_ref.as_deref(), reference, &self.topic, response)
    }

    /// The end of the channel, `phx_close` or `phx_error`. Both refs are the join's.
    fn end(&self, event: &str) -> Message {
        let join_ref = self.join_ref.as_deref();
        frame::text_frame(join_ref, join_ref, &self.topic, event, "{}")
    }
}

/// An answer to a frame that belongs to no channel.
fn reply<'a>(frame: &ClientFrame<'_>, response: Result<&str, &Refusal>) -> Effect<'a> {
    let (join_ref, reference) = (frame.join_ref.as_deref(), frame.reference.as_deref());
    Effect::Write(frame::reply(join_ref, reference, &frame.topic, response))
}

#[cfg(test)]
mod tests;
