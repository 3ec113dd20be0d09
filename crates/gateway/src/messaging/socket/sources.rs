//! What a socket delivers from: its subscriptions, workers and watches.

use std::collections::HashMap;
use std::task::{Context, Poll};

use bellwether::work::Job;
use bellwether_access::Caller;
use bellwether_delivery::{ClientSubscription, ClientWorker, ReadySet, Refusal, ResumeToken, SubscriptionEvent};
use bellwether_message::views::backends::BackendList;
use bellwether_message::views::member_list::MemberList;

use super::message_frame::MessageFrame;
use crate::operating::backends::BackendSelection;
use crate::operating::list_watch::ListWatch;
use crate::operating::views::HostSelection;

/// The sources of one socket, by the ids that its client has given them.
#[derive(Default)]
pub(super) struct Sources {
    pub(super) ready: ReadySet<(String, Source)>,
    keys: HashMap<Box<str>, u64>,
}

impl Sources {
    pub(super) fn insert(&mut self, id: String, source: Source) {
        let name = id.as_str().into();
        self.keys.insert(name, self.ready.insert((id, source)));
    }

    pub(super) fn remove(&mut self, id: &str) {
        if let Some(key) = self.keys.remove(id) {
            self.ready.remove(key);
        }
    }

    /// Removes the sources for which this does not hold.
    pub(super) fn retain(&mut self, mut keep: impl FnMut(&str, &Source) -> bool) {
        self.ready.retain(|(id, source)| {
            let is_kept = keep(id, source);
            if !is_kept {
                self.keys.remove(id.as_str());
            }
            is_kept
        });
    }

    pub(super) fn find(&mut self, id: &str) -> Option<&mut Source> {
        self.ready.get_mut(*self.keys.get(id)?).map(|(_, source)| source)
    }

    /// Has a source polled again.
    pub(super) fn wake(&self, id: &str) {
        if let Some(key) = self.keys.get(id) {
            self.ready.wake_item(*key);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ready.is_empty()
    }
}

/// A subscription, a worker of a work group, or a watch of a list. They share the ids that the client has given them.
pub(super) enum Source {
    Subscription(ClientSubscription),
    Worker(Box<ClientWorker>),
    Members(Box<ListWatch<HostSelection>>),
    Backends(Box<ListWatch<BackendSelection>>),
}

/// An event of a [`Source`] for the client.
pub(super) enum SourceEvent {
    Subscription(SubscriptionEvent),
    /// In `bellwether.v2`: several messages of a subscription.
    Messages(MessageFrame),
    /// A subscription that takes no new messages has delivered the last one.
    Drained,
    /// A job; after an error, there are no more.
    Job(Result<Job, Refusal>),
    /// A list of members; after an error, there are no more.
    Members(Result<MemberList, Refusal>),
    /// A list of backends; after an error, there are no more.
    Backends(Result<BackendList, Refusal>),
}

impl Source {
    /// The next event. Jobs need no credit: the capacity of the worker limits them.
    pub(super) fn poll_event(&mut self, context: &mut Context<'_>, has_credit: bool) -> Poll<SourceEvent> {
        match self {
            Self::Subscription(subscription) => match subscription.is_drained(context) {
                true => Poll::Ready(SourceEvent::Drained),
                false => (subscription.poll_event(context, has_credit)).map(SourceEvent::Subscription),
            },
            Self::Worker(worker) => worker.poll_job(context).map(SourceEvent::Job),
            Self::Members(watch) => watch.poll_list(context).map(SourceEvent::Members),
            Self::Backends(watch) => watch.poll_list(context).map(SourceEvent::Backends),
        }
    }

    /// Fails if the client may no longer receive anything from it.
    pub(super) fn check_access(&self, caller: &Caller) -> Result<(), Refusal> {
        match self {
            Self::Subscription(subscription) => Ok(subscription.check_access(caller)?),
            Self::Worker(worker) => worker.check_access(caller),
            Self::Members(_) | Self::Backends(_) => Ok(caller.may_look()?),
        }
    }

    /// The position after the last delivery of a subscription.
    pub(super) fn token(&mut self) -> Option<&mut ResumeToken> {
        match self {
            Self::Subscription(subscription) => subscription.token(),
            Self::Worker(_) | Self::Members(_) | Self::Backends(_) => None,
        }
    }

    /// The text of the [token](Self::token).
    pub(super) fn cursor(&mut self) -> Option<String> {
        match self {
            Self::Subscription(subscription) => subscription.cursor(),
            Self::Worker(_) | Self::Members(_) | Self::Backends(_) => None,
        }
    }
}
