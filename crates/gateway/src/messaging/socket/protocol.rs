//! The protocol state of one socket: its subscriptions and their credit.
//!
//! Pure rules: the caller carries out the frames.

use std::collections::BTreeMap;

use bellwether::work::GroupName;
use bellwether_delivery::{Reason, Refusal};

use super::client_frame::{ClientFrame, RequestError, RequestId, StartWork};

/// Maximum number of subscriptions and workers on one socket. A program that speaks `bellwether.v2` has the limit of its principal.
pub(crate) const MAX_SUBSCRIPTIONS: usize = 1024;
/// Maximum credit of one subscription.
const MAX_CREDIT: u32 = 1 << 30;

/// The state of one socket's protocol.
#[derive(Debug)]
pub(crate) struct ProtocolState {
    max_subscriptions: usize,
    /// Remaining credit by subscription id. `None`: unlimited. The last delivery may have overdrawn it.
    credits: BTreeMap<String, Option<i32>>,
    /// The groups that the client works on, by the ids of its workers.
    workers: BTreeMap<String, GroupName>,
}

/// Parses arbitrary bytes as the frames of one socket, one per line, for fuzzers. Never panics.
pub fn check_socket_frames(bytes: &[u8]) {
    let mut state = ProtocolState::default();
    for frame in bytes.split(|byte| *byte == b'\n') {
        let Ok(text) = std::str::from_utf8(frame) else {
            continue;
        };
        // An error is a valid result.
        drop(state.on_frame(text));
    }
}

impl Default for ProtocolState {
    fn default() -> Self {
        Self::new(MAX_SUBSCRIPTIONS)
    }
}

impl ProtocolState {
    pub(crate) fn new(max_subscriptions: usize) -> Self {
        Self {
            max_subscriptions,
            credits: BTreeMap::new(),
            workers: BTreeMap::new(),
        }
    }

    /// Parses a text frame and applies it to the state. The caller carries it out and answers it. The id of a new
    /// subscription is in use from now on; the id of a subscription that ends is free again.
    pub(crate) fn on_frame<'a>(&mut self, text: &'a str) -> Result<ClientFrame<'a>, RequestError> {
        let frame = ClientFrame::parse(text)?;
        let (id, applied) = match &frame {
            ClientFrame::Subscribe(subscribe) => {
                (&subscribe.id, self.add_subscription(&subscribe.id, subscribe.credit))
            }
            ClientFrame::WatchMembers { id, .. } | ClientFrame::WatchBackends { id, .. } => {
                (id, self.add_subscription(id, None))
            }
            ClientFrame::Credit { id, credit } => (id, self.add_credit(id, *credit)),
            ClientFrame::Drain { id } => (id, self.credits.get(id).map(drop).ok_or_else(|| unknown(id))),
            ClientFrame::Unsubscribe { id } => (id, self.end(id)),
            ClientFrame::Work(work) => (&work.id, self.add_worker(work)),
            ClientFrame::Capacity { id, .. } => (id, self.check_worker(id)),
            ClientFrame::Answer(answered) => (&answered.id, self.check_worker(&answered.id)),
            ClientFrame::Publish(_) | ClientFrame::Ping { .. } => return Ok(frame),
        };
        match applied {
            Ok(()) => Ok(frame),
            Err(err) => {
                let request = match &frame {
                    ClientFrame::Answer(answered) => answered.request(),
                    _ => RequestId::subscription(id),
                };
                Err(RequestError { request, err })
            }
        }
    }

    /// The credit that a subscription has left.
    pub(crate) fn credit(&self, id: &str) -> usize {
        match self.credits.get(id) {
            Some(Some(credit)) => usize::try_from(*credit).unwrap_or(0),
            Some(None) => usize::MAX,
            None => 0,
        }
    }

    /// Whether a subscription waits for credit.
    pub(crate) fn lacks_credit(&self) -> bool {
        self.credits.values().flatten().any(|credit| *credit <= 0)
    }

    /// Whether a frame gives credit to a present subscription. Its effect does not depend on the frames before it.
    pub(crate) fn is_credit(&self, text: &str) -> bool {
        ClientFrame::credited(text).is_some_and(|id| self.credits.contains_key(&id))
    }

    pub(crate) fn use_credit(&mut self, id: &str, used: usize) {
        if let Some(Some(credit)) = self.credits.get_mut(id) {
            *credit = credit.saturating_sub(i32::try_from(used).unwrap_or(i32::MAX));
        }
    }

    /// Removes a subscription or worker that has ended or could not start, and frees its id.
    pub(crate) fn remove(&mut self, id: &str) {
        self.credits.remove(id);
        self.workers.remove(id);
    }

    fn end(&mut self, id: &str) -> Result<(), Refusal> {
        match self.credits.remove(id).is_some() || self.workers.remove(id).is_some() {
            true => Ok(()),
            false => Err(unknown(id)),
        }
    }

    /// The group that a worker belongs to.
    pub(crate) fn group_of(&self, id: &str) -> Option<&GroupName> {
        self.workers.get(id)
    }

    fn add_worker(&mut self, work: &StartWork) -> Result<(), Refusal> {
        self.check_new(&work.id)?;
        self.workers.insert(work.id.clone(), work.group.clone());
        Ok(())
    }

    fn check_worker(&self, id: &str) -> Result<(), Refusal> {
        match self.workers.contains_key(id) {
            true => Ok(()),
            false => {
                let words = format!("this socket has no work `{}`", id.escape_debug());
                Err(Refusal::new(Reason::UnknownId, words))
            }
        }
    }

    fn check_new(&self, id: &str) -> Result<(), Refusal> {
        if id.is_empty() {
            return Err(Refusal::new(Reason::BadId, "`id` is empty"));
        }
        if self.credits.contains_key(id) || self.workers.contains_key(id) {
            let words = "`id` is already in use by another subscription; unsubscribe that one, or choose another id";
            return Err(Refusal::new(Reason::BadId, words));
        }
        let most = self.max_subscriptions;
        if self.credits.len() + self.workers.len() >= most {
            let words = format!("this socket already has {most} subscriptions, which is the maximum");
            return Err(Refusal::new(Reason::LimitExceeded, words));
        }
        Ok(())
    }

    fn add_subscription(&mut self, id: &str, credit: Option<u32>) -> Result<(), Refusal> {
        self.check_new(id)?;
        if credit.is_some_and(|credit| credit > MAX_CREDIT) {
            return Err(too_much());
        }
        self.credits.insert(id.to_owned(), credit.map(u32::cast_signed));
        Ok(())
    }

    fn add_credit(&mut self, id: &str, more: u32) -> Result<(), Refusal> {
        let credit = self.credits.get_mut(id).ok_or_else(|| unknown(id))?;
        let Some(credit) = credit else {
            let words = "the subscription was created without `credit`, so its deliveries are unlimited";
            return Err(Refusal::bad_field(words));
        };
        let sum = (credit.checked_add_unsigned(more)).filter(|sum| *sum <= MAX_CREDIT.cast_signed());
        *credit = sum.ok_or_else(too_much)?;
        Ok(())
    }
}

fn too_much() -> Refusal {
    let words =
        format!("a subscription can have at most {MAX_CREDIT} credit; leave `credit` out for unlimited deliveries");
    Refusal::bad_field(words)
}

fn unknown(id: &str) -> Refusal {
    let words = format!("this socket has no subscription `{}`", id.escape_debug());
    Refusal::new(Reason::UnknownId, words)
}

#[cfg(test)]
mod tests;
