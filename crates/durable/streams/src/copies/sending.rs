//! The home of a stream sends it to a holder, in one session after the other.

use std::fmt::Debug;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bellwether_mesh::{Member, MemberState, Mesh, on_disk};
use bellwether_message::planted::{Planted, is_planted};
use bellwether_message::{Epoch, NodeId};
use bellwether_store::StreamScan;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::groups::GroupProgress;
use super::indexing::is_worth_indexing;
use super::rewriting::Orders;
use super::{CopyError, CopyUpdate, OwnStreams, Rewrite, SENT_BYTES, Survey, Update, ask_about_copy};
use crate::context::{NodeContext, new_copy};
use crate::directory::Directory;
use crate::log::{Issued, Progress, Stream};
use crate::questions::RETRY_AFTER;
use crate::rules::replication::{Event, Sender};
use crate::rules::{Cut, Written};

/// The progress of the bridge and of work groups is sent this long after it has changed. What they do meanwhile is done
/// again after the loss of the home.
const PROGRESS_AFTER: Duration = Duration::from_secs(1);
/// With elections, the work groups that have changed are sent after this time, or at once for a confirmation.
const GROUPS_AFTER: Duration = Duration::from_millis(50);
/// A sender closes its file when it has had nothing to send for this long.
const IDLE_AFTER: Duration = Duration::from_secs(2);
/// Longest pause before a holder that has failed is tried again. Any change of the members ends it.
const MAX_PAUSE: Duration = Duration::from_secs(10);

/// Sends the streams of this node to their holders.
#[derive(Debug)]
pub(crate) struct Senders {
    node: Arc<NodeContext>,
    directory: Arc<Directory>,
    groups: Arc<GroupProgress>,
    own_streams: Weak<dyn OwnStreams>,
}

impl Senders {
    pub(crate) fn new(
        directory: &Arc<Directory>,
        groups: &Arc<GroupProgress>,
        own_streams: Weak<dyn OwnStreams>,
    ) -> Self {
        Self {
            node: directory.node.clone(),
            directory: directory.clone(),
            groups: groups.clone(),
            own_streams,
        }
    }

    /// Sends a stream to a node until the guard is dropped.
    pub(crate) fn spawn(self: &Arc<Self>, stream: &Arc<Stream>, sender: Sender) -> DropGuard {
        let (token, sending) = (CancellationToken::new(), self.clone().send_to(stream.clone(), sender));
        let guard = token.clone().drop_guard();
        self.node.supervisor.spawn("copy of a stream", async move {
            token.run_until_cancelled(sending).await;
        });
        guard
    }

    async fn send_to(self: Arc<Self>, stream: Arc<Stream>, sender: Sender) {
        // Sending waits until the bridge has its positions in the feeds. Without them, the next home would not know
        // from where to capture the topics.
        if !stream.bridge.progress().has_position() && !stream.copying.definition.borrow().has_elections() {
            stream.bridge.live().await;
        }
        let (mut pause, mut members) = (RETRY_AFTER, self.node.mesh.as_ref().map(Mesh::watch_members));
        loop {
            let to = &sender.to;
            let err = tokio::select! {
                biased;
                // The session ends as soon as the holder stops or restarts. Its link seems to be up for some seconds
                // more, and it may return with an empty disk.
                () = ends_or_starts(&mut members, to) => CopyError::failed("the node has stopped"),
                Err(err) = self.send_session(&stream, &sender) => err,
            };
            if matches!(err, CopyError::Promised(_)) {
                self.reopen(&stream);
            }
            if !stream.copying.with_rule(|rule, now| rule.is_away(to, now)) {
                tracing::info!(stream = %stream.name(), node = %to, %err, "a stream cannot be copied to a node at present");
                pause = RETRY_AFTER;
            }
            stream.copying.on(Event::Away(sender.clone()));
            pause = tokio::select! {
                () = sleep(pause) => MAX_PAUSE.min(pause * 2),
                () = changed(&mut members) => RETRY_AFTER,
            };
        }
    }

    /// Sends whatever changes, until that fails.
    async fn send_session(
        self: &Arc<Self>,
        stream: &Arc<Stream>,
        sender: &Sender,
    ) -> Result<std::convert::Infallible, CopyError> {
        let (copying, to) = (&stream.copying, &sender.to);
        let mut written = copying.written.subscribe();
        let mut progressed = copying.progressed.subscribe();
        let (mut rounds, mut confirmed) = (copying.round.subscribe(), 0);
        let mut session = Session::begin(self, stream, to).await?;
        if session.copy != 0 {
            copying.on(Event::Surveyed(sender.clone(), session.copy));
        }
        let (mut progress_at, mut issued) = (Some(Instant::now()), stream.rewriting.order.subscribe());
        let (mut groups_at, mut changed_groups) = (None, copying.changed_groups.subscribe());
        loop {
            session.are_groups_due = groups_at.take_if(|at| *at <= Instant::now()).is_some();
            let with_progress = progress_at.take_if(|at| *at <= Instant::now()).is_some();
            // The round is read before the update is made: an update confirms a round only if it has all that was
            // written before that round.
            let round = *rounds.borrow_and_update();
            let has = session.send_next(with_progress, None).await?;
            copying.on(Event::Acked(sender.clone(), has));
            if has.is_some() && std::mem::replace(&mut confirmed, round) != round {
                copying.on(Event::Confirmed(sender.clone(), round));
            }
            let mut idle_at = Some(Instant::now() + IDLE_AFTER);
            while let Some(has) = has {
                let order = issued.borrow_and_update().clone();
                let order = order.filter(|issued| issued.order.horizon.last <= has.last);
                let ask_at = session.pass_on(order).await?;
                let last_change = changed_groups.borrow_and_update().last();
                groups_at = match session.groups.is_some_and(|sent| sent < last_change) {
                    true => groups_at.or_else(|| Some(Instant::now() + GROUPS_AFTER)),
                    false => None,
                };
                if !has.covers(*written.borrow_and_update()) || *rounds.borrow_and_update() > round {
                    break;
                }
                tokio::select! {
                    _ = written.changed() => {}
                    _ = rounds.changed() => {}
                    _ = issued.changed() => {}
                    _ = progressed.changed(), if progress_at.is_none() => {
                        progress_at = Some(Instant::now() + PROGRESS_AFTER);
                    }
                    () = at(progress_at) => break,
                    _ = changed_groups.changed(), if groups_at.is_none() && session.groups.is_some() => {}
                    () = at(groups_at) => break,
                    () = at(ask_at) => {}
                    () = at(idle_at) => {
                        session.scan.iter_mut().for_each(StreamScan::close);
                        idle_at = None;
                    }
                }
            }
            if progress_at.is_none() && progressed.has_changed().unwrap_or_default() {
                progressed.mark_unchanged();
                progress_at = Some(Instant::now() + PROGRESS_AFTER);
            }
        }
    }

    /// Ends a stream whose holder is ahead of it. It is opened again if this node is still its home.
    fn reopen(&self, stream: &Arc<Stream>) {
        if let Some(own_streams) = self.own_streams.upgrade() {
            own_streams.reopen(stream);
        }
    }
}

/// A session of the home with one holder.
pub(crate) struct Session<'a> {
    senders: &'a Senders,
    stream: &'a Arc<Stream>,
    to: &'a NodeId,
    number: u64,
    /// `None` while it is read.
    scan: Option<StreamScan>,
    /// What the holder keeps of its log, until that is sent.
    cut: Option<Cut>,
    /// The id of the copy; 0 for a stream without voters.
    copy: u64,
    /// Whether the copy is yet to get that id.
    is_new_copy: bool,
    /// What was sent last: the number of the definition's change, the number of purges, the progress of the bridge.
    change: u64,
    purges: Option<u64>,
    progress: Option<Progress>,
    /// The same for the round of forgotten purges.
    forgotten: u64,
    /// The last number in the snapshot that was sent last, and the bytes that were sent since.
    counted: (u64, u64),
    /// The last change of the work groups that was sent; `None` before all were, and without elections.
    groups: Option<u64>,
    are_groups_due: bool,
    orders: Orders,
}

impl<'a> Session<'a> {
    pub(crate) async fn begin(
        senders: &'a Senders,
        stream: &'a Arc<Stream>,
        to: &'a NodeId,
    ) -> Result<Self, CopyError> {
        let definition = stream.copying.definition.borrow().clone();
        let (change, is_listed) = (definition.change, definition.holders.contains(to));
        let (term, has_voters, has_elections) = (
            definition.term,
            !definition.voters.is_empty(),
            definition.has_elections(),
        );
        let (surveyed, _) = ask_about_copy(&senders.directory, to, Survey(Box::new(definition)), &[]).await?;
        // What limits have removed is stored before the holder hears of it. Otherwise, after a crash, the copy would
        // know of removals that the home does not. An error is ignored: at worst, the home then has to restore the
        // stream.
        let noting = stream.clone();
        let _ = on_disk(&*stream.node.disk, move || noting.note_removed()).await;
        let (removed, erasures) = stream.with_state(|state| (state.removed.through(), state.removed.erasures));
        // If the copy last caught up in an earlier term, an election has decided against any messages that only it has.
        // They are cut off, and do not mean that the home has lost something.
        let is_of_term = !has_elections || surveyed.standing.copied_in >= term;
        let Some(mut cut) = Cut::of_copy(
            &surveyed.log,
            is_listed && surveyed.is_whole && is_of_term,
            &stream.outline(),
            removed,
        ) else {
            senders.reopen(stream);
            return Err(CopyError::failed("it has more than the home"));
        };
        cut.empties |= !surveyed
            .rewritten
            .fits(&surveyed.log, cut, stream.outline().last, erasures);
        stream.rewriting.erased.lock().remove(to);
        let (own, has) = (stream.log.rewrites(), surveyed.rewritten);
        let is_behind = has.is_unfinished || has.erased < own.erased || has.through < own.through;
        if is_behind && !surveyed.log.epochs.is_empty() && stream.rewriting.order.borrow().is_none() {
            // The holder has missed orders from before the stream was opened, and there is no order to pass on yet. A
            // new pass issues one.
            stream.rewriting.schedule.lock().want();
            senders.node.wake_keeper();
        }
        let is_new_copy = has_voters && (cut.empties || surveyed.standing.copy == 0);
        Ok(Self {
            copy: if is_new_copy {
                new_copy(stream.id)
            } else {
                surveyed.standing.copy
            },
            is_new_copy,
            senders,
            stream,
            to,
            number: surveyed.session,
            scan: Some(StreamScan::new(
                stream.log.clone(),
                if cut.empties { 1 } else { cut.last + 1 },
            )),
            cut: Some(cut),
            change,
            purges: None,
            progress: None,
            forgotten: 0,
            counted: (0, 0),
            groups: None,
            are_groups_due: false,
            orders: Orders::default(),
        })
    }

    /// Passes the last order on, or asks whether the holder has completed one. Returns when to do that again.
    async fn pass_on(&mut self, latest: Option<Arc<Issued>>) -> Result<Option<Instant>, CopyError> {
        let orders = &mut self.orders;
        let Some(latest) = latest.filter(|latest| orders.is_behind(latest)) else {
            return Ok(None);
        };
        if orders.next_at.is_some_and(|at| Instant::now() < at) {
            return Ok(orders.next_at);
        }
        let (directory, id, order) = (&self.senders.directory, self.stream.id, orders.to_send(&latest));
        if order.is_some() {
            // The holder first gets the progress of the bridge, because the pass removes the ids of captured messages
            // that this progress covers.
            let update = CopyUpdate {
                progress: Some(self.progress.insert(self.stream.bridge.progress()).clone()),
                ..CopyUpdate::default()
            };
            ask_about_copy(directory, self.to, Update(id, self.number, Box::new(update)), &[]).await?;
        }
        let (has, _) = ask_about_copy(directory, self.to, Rewrite(id, self.number, order), &[]).await?;
        orders.on_answer(&latest, has);
        self.stream.rewriting.erased.lock().insert(self.to.clone(), has.erased);
        Ok(orders.next_at)
    }

    /// Sends the next update. Returns what the holder has then; `None` if more follows. Once it has everything, it is the
    /// home in the term `home_in`.
    pub(crate) async fn send_next(
        &mut self,
        with_progress: bool,
        home_in: Option<u64>,
    ) -> Result<Option<Written>, CopyError> {
        let stream = self.stream;
        let last = stream.copying.written.borrow().last;
        let scan = self
            .scan
            .take()
            .ok_or_else(|| CopyError::failed("the session is over"))?;
        // `erased` is read before the files are, so the batches are erased at least up to that round.
        let (from, erased) = (scan.next_number(), stream.log.rewrites().erased);
        let (scan, batches, is_whole) = read_batches(stream, scan, from, last).await?;
        let ((purges, count), erasures, rewritten, snapshot) = stream.with_state(|state| {
            let known = self
                .purges
                .filter(|_| state.removed.erasures.forgotten == self.forgotten);
            (
                state.purges_since(known),
                state.removed.erasures,
                state.rewritten,
                state.snapshot(),
            )
        });
        self.counted.1 += batches.len() as u64;
        let has_changed = self.purges != Some(count) || self.forgotten != erasures.forgotten;
        let has_grown = is_worth_indexing(snapshot.last.saturating_sub(self.counted.0), self.counted.1);
        let snapshot = (has_changed || has_grown).then_some(snapshot);
        self.counted = snapshot.map_or(self.counted, |sent| (sent.last, 0));
        let rewritten = (from <= rewritten).then_some(rewritten);
        let progress = stream.bridge.progress();
        // The ids of captured messages show how far the bridge has read the topics, but purges and rewriting remove
        // them. So an update with either also carries the bridge's positions, if these have changed.
        let is_needed =
            |sent: &Progress| (!purges.is_empty() || rewritten.is_some()) && !sent.has_position_of(&progress);
        let is_due = self
            .progress
            .as_ref()
            .is_none_or(|sent| is_needed(sent) || with_progress && *sent != progress);
        let definition = {
            let present = stream.copying.definition.borrow();
            (std::mem::replace(&mut self.change, present.change) != present.change).then(|| present.clone())
        };
        let term = stream.copying.definition.borrow().term;
        let has_term = (is_whole || is_planted(Planted::TermBeforeMessages)) && !is_planted(Planted::CountsBeforeTerm);
        let has_rounds = stream.copying.quorum().has_rounds();
        let mut update = CopyUpdate {
            definition,
            cut: self.cut.map(|cut| cut.last),
            erased: self.cut.map(|_| erased),
            empties: self.cut.take().is_some_and(|cut| cut.empties),
            first: stream.log.first_in_files().unwrap_or(u64::MAX),
            purges,
            snapshot,
            erasures,
            rewritten,
            progress: is_due.then(|| self.progress.insert(progress).clone()),
            groups: (with_progress && !has_rounds)
                .then(|| self.senders.groups.states(stream.id, term))
                .flatten(),
            is_whole,
            home_in: home_in.filter(|_| is_whole),
            copy: std::mem::take(&mut self.is_new_copy).then_some(self.copy),
            copied_in: (self.copy != 0 && has_term).then_some(term),
            ..CopyUpdate::default()
        };
        let sent = (self.groups.take(), self.are_groups_due || with_progress);
        if has_rounds {
            self.groups = Some(self.senders.groups.add_to_update(stream, sent, &mut update).await?);
        }
        let ages = stream.with_state(|state| state.ages);
        if ages.has_own {
            update.clocks = ages.clocks.to_tell(stream.node.broker.timestamp());
        }
        let question = Update(stream.id, self.number, Box::new(update));
        ask_about_copy(&self.senders.directory, self.to, question, &batches).await?;
        (self.scan, self.purges, self.forgotten) = (Some(scan), Some(count), erasures.forgotten);
        Ok(is_whole.then_some(Written {
            last,
            purges: count,
            change: self.change,
        }))
    }
}

/// Reads the next batches of a scan that stands at the number `from`. Also returns whether they reach the number `last`.
async fn read_batches(
    stream: &Stream,
    mut scan: StreamScan,
    from: u64,
    last: u64,
) -> Result<(StreamScan, Vec<u8>, bool), CopyError> {
    let mut batches = Vec::new();
    let mut is_whole = Ok(true);
    // A holder that keeps up gets the newest batch from memory, which needs no thread for the disk.
    scan.copy_newest(&mut batches, last);
    if scan.next_number() <= last {
        (scan, batches, is_whole) = on_disk(&*stream.node.disk, move || {
            let is_whole = scan.copy_next(&mut batches, SENT_BYTES, last);
            (scan, batches, is_whole)
        })
        .await;
    }
    let is_whole = is_whole?;
    let holes = stream.holes();
    let mut holes = holes.within(from, scan.next_number() - 1);
    if let Some(hole) = holes.find(|hole| !stream.damage.is_lost(*hole)) {
        // The home's files lack these messages, so the copy would lack them, too. The keeper has to mend them
        // first.
        stream.node.hurry_keeper();
        return Err(CopyError::failed(bellwether_text::with_causes(stream.damaged(hole))));
    }
    Ok((scan, batches, is_whole))
}

/// Waits until a time; forever without one.
pub(crate) async fn at(time: Option<Instant>) {
    match time {
        Some(time) => sleep_until(time).await,
        None => std::future::pending().await,
    }
}

/// Waits for a change of the members; forever without a mesh.
pub(crate) async fn changed(members: &mut Option<watch::Receiver<Vec<Member>>>) {
    if let Some(members) = members
        && members.changed().await.is_ok()
    {
        return;
    }
    std::future::pending().await
}

/// Waits until a node is down, or runs in another epoch.
async fn ends_or_starts(members: &mut Option<watch::Receiver<Vec<Member>>>, node: &NodeId) {
    let epoch = epoch_of(members, node);
    while epoch_of(members, node) == epoch {
        changed(members).await;
    }
}

/// The epoch of a node, unless it is down.
fn epoch_of(members: &mut Option<watch::Receiver<Vec<Member>>>, node: &NodeId) -> Option<Epoch> {
    let members = members.as_mut()?.borrow_and_update();
    let member = members.iter().find(|member| member.node == *node)?;
    (member.state != MemberState::Down).then_some(member.epoch)
}
