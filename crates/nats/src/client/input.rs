//! Reads the operations of a client, and holds its input back while one has to wait.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bellwether::event_types::Checked;
use bellwether::status::NotStored;
use bytes::{Buf, BytesMut};

use super::Client;
use super::pongs::MAX_PINGS;
use crate::confirmations::Wait;
use crate::fault::Fault;
use crate::jetstream::error::ApiError;
use crate::operation::Operation;
use crate::parser::{ParseError, Parsed, parse};

/// Ready when published messages are stored, or cannot be.
pub(super) type Storing = Pin<Box<dyn Future<Output = Result<(), NotStored>> + Send>>;

/// The newest seq of this node when the last message on a subject was the message that a publisher expects.
pub(super) type LastChecked = Result<u64, ApiError>;

/// The reason why the input waits.
pub(super) enum Hold {
    /// The last message is acknowledged once it is stored.
    Stored(Storing),
    /// Capacity, or the rate limit.
    Until(Pin<Box<dyn Future<Output = ()> + Send>>),
    /// Other nodes have to confirm the interest in a reply.
    Confirmed(Wait),
    /// [`MAX_PINGS`] are unanswered.
    Pings,
    /// Ended subscriptions that still count towards the limit.
    Finishing,
    /// Requests to JetStream: there are as many as may be open.
    Calls,
    /// The same for an append, which also waits until the earlier requests have begun.
    Append,
    /// The last message on a subject is looked up.
    Last(Pin<Box<dyn Future<Output = LastChecked> + Send>>),
    /// The message is checked against its event type on another thread.
    Verdict(Pin<Box<dyn Future<Output = Checked> + Send>>),
}

/// The result of an operation.
pub(super) enum Outcome {
    Done,
    /// Nothing was done; the operation is tried again when the hold is over.
    Retry(Hold),
}

impl Client {
    /// Input has arrived.
    pub(crate) fn on_read(&mut self) {
        self.input_at = self.server.now();
        self.own_pings.on_input(self.input_at);
    }

    /// Carries out the operations in `input`. Ready with the length of the last one when that is incomplete; pending
    /// while the client has to wait, or when its turn is over.
    pub(crate) fn poll_input(&mut self, context: &mut Context<'_>, input: &mut BytesMut) -> Poll<usize> {
        let mut used = 0;
        let needed = self.poll_operations(context, input, &mut used);
        self.pass_on_done();
        input.advance(used);
        needed
    }

    /// Carries out the operations, and adds their lengths to `at`. Returns the length of the incomplete one at the end.
    fn poll_operations(&mut self, context: &mut Context<'_>, input: &[u8], at: &mut usize) -> Poll<usize> {
        loop {
            if self.hold.is_some() {
                ready!(self.poll_hold(context));
            }
            if self.is_closing || self.is_leaving || self.turn.is_over() || self.has_unread_answers() {
                return Poll::Pending;
            }
            if self.is_in_run {
                let used = self.publish_following(input.get(*at..).unwrap_or_default());
                *at += used;
                if used > 0 || self.hold.is_some() {
                    continue;
                }
            }
            match parse(input.get(*at..).unwrap_or_default(), self.announced_payload) {
                Ok(Parsed::Operation { operation, used }) => {
                    self.is_in_run = false;
                    let is_ping = operation == Operation::Ping;
                    match self.on_operation(operation) {
                        Ok(Outcome::Done) => {}
                        Ok(Outcome::Retry(hold)) => {
                            self.hold = Some(hold);
                            continue;
                        }
                        Err(fault) => self.fail(fault),
                    }
                    self.turn.count(used);
                    *at += used;
                    if is_ping {
                        self.poll_pings(context);
                    }
                    *at += self.publish_following(input.get(*at..).unwrap_or_default());
                }
                Ok(Parsed::Incomplete { needed }) => return Poll::Ready(needed),
                Err(ParseError::Payload) => self.fail(Fault::Payload(self.max_payload)),
                Err(err) => self.fail(Fault::Parse(err)),
            }
        }
    }

    /// Whether the client has left so much output unread that its further operations have to wait: their answers would
    /// add to it.
    pub(super) fn has_unread_answers(&self) -> bool {
        !(self.output.place()).may_answer(self.output.bytes(), self.rights.limits.queued_bytes.saturating_add(1))
    }

    fn poll_hold(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let is_over = match &mut self.hold {
            None => true,
            Some(Hold::Stored(storing)) => {
                match ready!(storing.as_mut().poll(context)) {
                    Ok(()) => drop(self.acknowledge()),
                    Err(err) => self.on_not_stored(&err),
                }
                true
            }
            Some(Hold::Until(pause)) => pause.as_mut().poll(context).is_ready(),
            Some(Hold::Confirmed(wait)) => wait.poll(&mut self.confirmations, context).is_ready(),
            Some(Hold::Last(checking)) => {
                self.last_checked = Some(ready!(checking.as_mut().poll(context)));
                true
            }
            Some(Hold::Verdict(checking)) => {
                self.verdict = ready!(checking.as_mut().poll(context));
                true
            }
            // These end with deliveries, after which this is polled again.
            Some(Hold::Calls) => self.jetstream.as_ref().is_none_or(|jetstream| jetstream.may_call()),
            Some(Hold::Append) => self.jetstream().may_append(),
            Some(Hold::Pings) => self.pings.len() < MAX_PINGS,
            Some(Hold::Finishing) => !self.subscriptions.is_finishing(),
        };
        if !is_over {
            return Poll::Pending;
        }
        self.hold = None;
        // The rate limit needs to know how long the client has waited.
        self.input_at = self.server.now();
        Poll::Ready(())
    }

    fn on_operation(&mut self, operation: Operation<'_>) -> Result<Outcome, Fault> {
        let is_answer =
            || matches!(&operation, Operation::Publish(message) if message.subject.starts_with(b"$JS.ACK."));
        if self.jetstream.is_some() && !is_answer() {
            self.pass_on_done();
        }
        if let Operation::Connect(json) = operation {
            return self.on_connect(json);
        }
        if self.session.is_none() {
            self.authenticate(None, "")?;
        }
        match operation {
            Operation::Publish(message) => self.on_publish(&message),
            Operation::Subscribe { subject, queue, sid } => self.on_subscribe(subject, queue, sid),
            Operation::Unsubscribe { sid, max } => {
                self.on_unsubscribe(sid, max);
                Ok(self.acknowledge())
            }
            Operation::Ping => Ok(self.on_ping()),
            Operation::Pong | Operation::Connect(_) => Ok(Outcome::Done),
        }
    }

    /// The operation was carried out: sends `+OK` if the client wants it.
    pub(super) fn acknowledge(&mut self) -> Outcome {
        if self.options.verbose {
            self.output.tail().extend_from_slice(b"+OK\r\n");
        }
        Outcome::Done
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::task::Waker;

    use bellwether::{Delivery, Instance, Node, NodeId, Pattern};
    use bellwether_access::{Access, Limits, Policy};
    use bellwether_message::{BatchBuilder, Piece};
    use bellwether_sha256::Kernel;
    use tokio::sync::watch;

    use super::*;
    use crate::listener::NatsSettings;
    use crate::server_context::ServerContext;

    fn client_of(node: Node, limits: Limits) -> Client {
        let access = Access::new(Policy::open().with_limits(limits), None);
        let address = "127.0.0.1:4222".parse().unwrap();
        let (_urls, urls) = watch::channel(Arc::default());
        let server = ServerContext::new(node, access, NatsSettings::new(address), address, urls);
        Client::new(Arc::new(server), 1, address, None).unwrap()
    }

    /// The messages that share memory were hashed together. Only the first message is checked and published alone, although
    /// the input pauses, within a message or between two, and the capacity is checked several times.
    #[tokio::test]
    async fn messages_that_have_arrived_fill_all_lanes() {
        const FOLLOWING: usize = 96;
        for (bytes, begun) in [(6_000, 100), (16_384, 100), (16_384, 0)] {
            let folder = tempfile::tempdir().unwrap();
            let builder = Node::builder(NodeId::new("a").unwrap()).data_dir(folder.path());
            let node = builder.start().await.unwrap();
            let subscribing = node.subscribe(Instance::Events, [Pattern::new("t").unwrap()]);
            let (mut subscription, _) = subscribing.await.unwrap();
            let mut client = client_of(node.clone(), Limits::default());
            client.announced_payload = bytes;
            let message = format!("PUB events.t {bytes}\r\n{}\r\n", "x".repeat(bytes));
            let text = format!("CONNECT {{\"verbose\":false}}\r\n{}", message.repeat(1 + FOLLOWING));
            let (first, second) = text.split_at(text.len() - FOLLOWING / 2 * message.len() + begun);
            let mut input = BytesMut::new();
            for part in [first, second] {
                input.extend_from_slice(part.as_bytes());
                std::future::poll_fn(|context| client.poll_input(context, &mut input)).await;
            }
            let pieces = std::iter::from_fn(|| subscription.try_next()).filter_map(|delivery| match delivery {
                Delivery::Message(message) => Some(message.piece()),
                _ => None,
            });
            let (pieces, lanes) = (Vec::from_iter(pieces.skip(1)), BatchBuilder::lanes());
            let batches = Vec::from_iter(pieces.chunk_by(Piece::eq).map(<[_]>::len));
            let passes: usize = batches.iter().map(|messages| messages.div_ceil(lanes)).sum();
            assert_eq!(
                (pieces.len(), passes * lanes),
                (FOLLOWING, FOLLOWING),
                "{bytes} bytes: {batches:?}"
            );
        }
        Kernel::repeat_test_with_each("client::input::tests::messages_that_have_arrived_fill_all_lanes");
    }

    #[tokio::test]
    async fn a_client_that_reads_no_answers_is_not_read_itself() {
        const OPERATIONS: usize = 900;
        let node = Node::builder(NodeId::new("a").unwrap()).start().await.unwrap();
        let mut limits = Limits::default();
        limits.queued_bytes = 1000;
        let mut client = client_of(node, limits);
        let mut context = Context::from_waker(Waker::noop());
        let mut input = BytesMut::from("CONNECT {\"verbose\":true}\r\n");
        input.extend_from_slice("UNSUB 1\r\n".repeat(OPERATIONS).as_bytes());
        let mut answers = 0;
        for _ in 0..OPERATIONS {
            let is_done = client.poll_input(&mut context, &mut input).is_ready();
            assert!(client.output.bytes() <= 1000 + "+OK\r\n".len());
            answers += client.output.pop().unwrap_or_default().len() / "+OK\r\n".len();
            if is_done {
                break;
            }
        }
        assert_eq!(answers, OPERATIONS + 1);
    }
}
