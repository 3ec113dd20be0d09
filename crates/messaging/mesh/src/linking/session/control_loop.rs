//! The control loop of a session: serves a link while it is up.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bellwether_broker::MAX_PATTERNS;
use bellwether_message::Instance;
use bellwether_protocol::control::{Ack, FromAcceptor, FromDialer, InterestFrame};
use bellwether_protocol::frame::STREAM_GOSSIP;
use bellwether_protocol::gossip_changes::LastMessage;
use bellwether_protocol::interest::{InterestCollector, InterestError, PeerInterestChange};
use bellwether_protocol::lane::Lane;
use quinn::{RecvStream, SendStream};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use super::Session;
use crate::linking::dial::LinkError;
use crate::linking::links::Command;
use crate::linking::set_back::check_received;
use crate::linking::writer::FeedWriter;
use crate::network::close::Close;
use crate::network::control_stream;
use crate::shared::Shared;

/// Maximum number of pings in flight on one link. A further one counts as unanswered.
const PINGS: usize = 16;

pub(crate) struct ControlLoop<'a> {
    shared: &'a Arc<Shared>,
    session: &'a Arc<Session>,
    writers: JoinSet<Result<(), LinkError>>,
    pings: Vec<(u64, oneshot::Sender<()>)>,
    next_ping: u64,
    interest: InterestCollector,
    /// Whether a lane could not be dialed at the last change of the dials.
    lacks_lane: bool,
    /// The last acknowledgement of each instance that has no feed yet: a peer in a zone sends its capacity first.
    early_acks: [Option<Ack>; Instance::COUNT],
}

impl<'a> ControlLoop<'a> {
    pub(crate) fn new(shared: &'a Arc<Shared>, session: &'a Arc<Session>) -> Self {
        Self {
            shared,
            session,
            writers: JoinSet::new(),
            pings: Vec::new(),
            next_ping: 0,
            interest: InterestCollector::default(),
            lacks_lane: false,
            early_acks: [None; Instance::COUNT],
        }
    }

    /// Serves the link until it is lost.
    pub(crate) async fn run(
        mut self,
        mut send: SendStream,
        recv: RecvStream,
        commands: &mut mpsc::Receiver<Command>,
    ) -> Result<(), LinkError> {
        let (sender, mut inbox) = control_stream::inbox();
        let mut pump = std::pin::pin!(control_stream::pump::<FromAcceptor>(recv, sender));
        let mut keyring = self.shared.keyring.subscribe();
        self.on_keyring(&mut send).await?;
        self.writers
            .spawn(send_gossip(self.shared.clone(), self.session.clone()));
        let (shared, session) = (self.shared.clone(), self.session.clone());
        self.writers
            .spawn(async move { session.open_needed_lanes(&shared).await });
        let mut dials = self.session.dials.subscribe();
        dials.mark_changed();
        loop {
            tokio::select! {
                ended = &mut pump => return ended.map_err(LinkError::Control),
                Some(frame) = inbox.recv() => self.on_frame(frame)?,
                Ok(()) = keyring.changed() => self.on_keyring(&mut send).await?,
                Ok(()) = dials.changed() => self.on_dials(&mut send).await?,
                Some(command) = commands.recv() => self.on_command(command, &mut send).await?,
                Some(writer) = self.writers.join_next() => match writer {
                    Ok(ended) => ended?,
                    Err(err) if err.is_panic() => std::panic::resume_unwind(err.into_panic()),
                    Err(_) => {}
                },
                reason = self.session.connection.closed() => return Err(reason.into()),
            }
        }
    }

    /// Applies a new keyring: closes the link if the peer has authenticated with a key that is no longer in it,
    /// otherwise reports the new keys to the peer.
    async fn on_keyring(&mut self, send: &mut SendStream) -> Result<(), LinkError> {
        if !self.session.is_trusted(self.shared) {
            self.session.close(Close::KeyRemoved);
            return Err(LinkError::KeyRemoved);
        }
        let keys = self.shared.keyring.borrow().ids().map(|id| id.0).collect();
        control_stream::write(send, &FromDialer::Keys(keys)).await?;
        Ok(())
    }

    /// Tells the peer when a lane cannot be dialed, and when all can again.
    async fn on_dials(&mut self, send: &mut SendStream) -> Result<(), LinkError> {
        let lacks_lane = self.session.lacks_lane();
        let has_changed = std::mem::replace(&mut self.lacks_lane, lacks_lane) != lacks_lane;
        if has_changed {
            control_stream::write(send, &FromDialer::LacksLane(lacks_lane)).await?;
        }
        Ok(())
    }

    fn on_frame(&mut self, frame: FromAcceptor) -> Result<(), LinkError> {
        match frame {
            FromAcceptor::Interest(frame) => self.on_interest(frame)?,
            FromAcceptor::Pong(nonce) => {
                if let Some(at) = self.pings.iter().position(|(asked, _)| *asked == nonce) {
                    let _ = self.pings.swap_remove(at).1.send(());
                }
            }
            FromAcceptor::Ack(acks) => {
                for ack in acks {
                    let Some(instance) = Instance::from_index(ack.instance) else {
                        continue;
                    };
                    // The end of a feed counts as one more. The peer may have got the end on an earlier link, so the
                    // state of this link says nothing about it.
                    let may_have_end = self.shared.is_leaving.load(Ordering::Acquire);
                    let last = ack.seq.saturating_sub(may_have_end.into());
                    check_received(self.shared, &self.session.peer.node, instance, last);
                    if let Some(feed) = self.session.feed(instance) {
                        feed.on_ack(&ack);
                    } else if let Some(early) = self.early_acks.get_mut(usize::from(ack.instance)) {
                        *early = Some(ack).filter(|_| self.session.shares_zone);
                    }
                }
                self.shared.links.acknowledgements.send_replace(());
            }
            FromAcceptor::QueueMembers(size) => {
                if let Some(feed) = Instance::from_index(size.instance).and_then(|instance| self.session.feed(instance))
                {
                    feed.lock().on_queue_members(&size);
                }
            }
            FromAcceptor::Welcome(_) => return Err(LinkError::Unexpected),
        }
        Ok(())
    }

    fn on_interest(&mut self, frame: InterestFrame) -> Result<(), LinkError> {
        let is_whole = frame.whole && !frame.more;
        for (instance, change) in self.interest.on_frame(frame)? {
            match &change {
                PeerInterestChange::Replace(wants) if wants.is_empty() && self.session.feed(instance).is_none() => {
                    continue;
                }
                PeerInterestChange::Add(..) if self.session.pattern_count() >= MAX_PATTERNS => {
                    return Err(InterestError::TooMany.into());
                }
                _ => {}
            }
            let feed = self.feed(instance);
            feed.change(&self.shared.broker, |feed, head| feed.change_interest(change, head));
        }
        if is_whole {
            self.session.interest_known.store(true, Ordering::Release);
            self.shared.broker.remove_lost_seats(&self.session.peer);
        }
        Ok(())
    }

    /// Returns the feed of an instance. When it is first wanted, its writer starts and its lane opens.
    fn feed(&mut self, instance: Instance) -> Arc<FeedWriter> {
        let mut feeds = self.session.feeds.lock();
        if let Some(feed) = feeds.get(instance.index()).cloned().flatten() {
            return feed;
        }
        let next = self.session.next.get(instance.index()).copied().unwrap_or(0);
        let feed = Arc::new(FeedWriter::new(
            &self.shared.broker,
            instance,
            next,
            Arc::new(self.session.peer.clone()),
        ));
        feed.change(&self.shared.broker, |feed, head| {
            // While the whole interest arrives, its patterns follow in a moment. The writer, which may run before, must
            // not pass messages of an earlier link as unwanted.
            if self.session.is_interest_known() {
                feed.replace_patterns(Vec::new(), head);
            }
            if self.session.leaving.load(Ordering::Acquire) {
                feed.end();
            }
        });
        if let Some(ack) = self.early_acks.get_mut(instance.index()).and_then(Option::take) {
            feed.on_ack(&ack);
        }
        if let Some(slot) = feeds.get_mut(instance.index()) {
            *slot = Some(feed.clone());
        }
        let (shared, session, writing) = (self.shared.clone(), self.session.clone(), feed.clone());
        self.writers.spawn(async move {
            let connection = session.open_lane(&shared, Lane::of(instance)).await?;
            writing
                .write(&shared.broker, &connection)
                .await
                .map_err(LinkError::Send)
        });
        feed
    }

    async fn on_command(&mut self, command: Command, send: &mut SendStream) -> Result<(), LinkError> {
        match command {
            Command::Ping(source, answer) => {
                // Remove pings whose answer is no longer awaited.
                self.pings.retain(|(_, answer)| !answer.is_closed());
                // A ping that was queued across a restart must not be answered by the newer epoch.
                if source == self.session.peer && self.pings.len() < PINGS {
                    self.next_ping += 1;
                    self.pings.push((self.next_ping, answer));
                    control_stream::write(send, &FromDialer::Ping(self.next_ping)).await?;
                }
            }
            Command::Leave => control_stream::write(send, &FromDialer::Leaving).await?,
            Command::AwaitAcks => control_stream::write(send, &FromDialer::AwaitsAcks).await?,
        }
        Ok(())
    }
}

/// Sends the gossip of a link on a stream of its own, as long as the session lasts. A task of its own does this,
/// because the control loop would check everything else that it waits for after each message.
async fn send_gossip(shared: Arc<Shared>, session: Arc<Session>) -> Result<(), LinkError> {
    let link = &session.link;
    // Not before there is some: a peer that accepts streams in order would wait for the first byte of this stream.
    link.gossip_ready.notified().await;
    let mut stream = session.connection.open_uni().await?;
    stream.set_priority(100).ok();
    let mut last = LastMessage::default();
    let mut batch = vec![STREAM_GOSSIP];
    loop {
        while let Some(message) = link.next_gossip() {
            let message = last.encode(message);
            let Ok(len) = u32::try_from(message.len()) else {
                continue;
            };
            batch.extend_from_slice(&len.to_le_bytes());
            batch.extend_from_slice(&message);
            shared.gossip.lock().sent += 1;
        }
        let written = stream.write_all(&std::mem::take(&mut batch)).await;
        written.map_err(|err| LinkError::Send(err.into()))?;
        link.gossip_ready.notified().await;
    }
}
