//! The home of a stream sends it to its holders: one task decides who these are and what may be answered, and one sends to
//! each of them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bellwether_lock::Mutex;
use bellwether_mesh::{Member, MemberState, Mesh, on_disk};
use bellwether_message::{Epoch, NodeId};
use bellwether_store::StreamScan;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{CopyError, CopyUpdate, SENT_BYTES, Survey, Update};
use crate::rules::{Definition, Holders, LogOutline, StreamId, Written};
use crate::tasks::exchange::Progress;
use crate::tasks::homed::Homed;
use crate::tasks::questions::RETRY_AFTER;
use crate::tasks::stream::Stream;

/// The progress of the exchange and of work groups is sent this long after it has changed. What they do meanwhile is done
/// again after the loss of the home.
const PROGRESS_AFTER: Duration = Duration::from_secs(1);
/// Longest pause before a holder that has failed is tried again. Any change of the members ends it.
const MAX_PAUSE: Duration = Duration::from_secs(10);
/// Pause before a list of holders is stored again after an error.
const STORE_AGAIN_AFTER: Duration = Duration::from_secs(1);
/// Type of the alert about missing copies.
const MISSING: &str = "stream_copies_missing";
/// It is raised when they have been missing this long: by then, a holder that is away has been replaced.
const REPORT_AFTER: Duration = Duration::from_secs(90);

/// Whether copies of a stream are missing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Shortage {
    None,
    Since(Instant),
    Reported,
}

/// What the tasks that copy a stream share with the stream.
#[derive(Debug)]
pub(crate) struct Copying {
    /// The definition of the stream in the term in which it was opened.
    pub(in crate::tasks) definition: watch::Sender<Definition>,
    /// What the disk of the home has, answered or not.
    pub(in crate::tasks) written: watch::Sender<Written>,
    /// Notified when the exchange or a work group has made progress.
    pub(in crate::tasks) progressed: watch::Sender<()>,
    /// Wakes the task that decides.
    pub(in crate::tasks) wake: Notify,
    pub(super) holders: Mutex<Holders>,
    /// The node to which the stream is being moved.
    pub(super) successor: Mutex<Option<NodeId>>,
    /// The nodes to which it is sent. Notified whenever one of them has answered or failed.
    pub(super) targets: watch::Sender<Vec<NodeId>>,
}

impl Copying {
    pub(in crate::tasks) fn new(definition: Definition) -> Self {
        Self {
            definition: watch::Sender::new(definition),
            written: watch::Sender::default(),
            progressed: watch::Sender::new(()),
            wake: Notify::new(),
            holders: Mutex::default(),
            successor: Mutex::default(),
            targets: watch::Sender::default(),
        }
    }

    /// Takes a definition that this node has stored, if it follows the present one in the same term.
    pub(crate) fn on_definition(&self, next: &Definition) {
        let applies = |known: &Definition| next.has_term_of(known) && next.change == known.change + 1;
        if applies(&self.definition.borrow()) && next.settings.is_some() {
            self.definition.send_replace(next.clone());
            self.written.send_modify(|written| written.change = next.change);
        }
    }

    /// Whether answers wait for copies.
    pub(in crate::tasks) fn is_awaited(&self) -> bool {
        let definition = self.definition.borrow();
        definition.copies() > 0 || !definition.holders.is_empty()
    }

    /// Number of the listed holders that have everything.
    pub(in crate::tasks) fn complete(&self) -> usize {
        let written = *self.written.borrow();
        self.count(|holders, node| holders.has(node, written))
    }

    /// Number of the copies that the settings ask for whose holders are missing, away, or still catching up.
    pub(in crate::tasks) fn missing(&self) -> usize {
        let copies = self.definition.borrow().copies();
        copies.saturating_sub(self.count(Holders::is_current))
    }

    fn count(&self, counts: impl Fn(&Holders, &NodeId) -> bool) -> usize {
        let listed = self.definition.borrow().holders.clone();
        let holders = self.holders.lock();
        listed.iter().filter(|node| counts(&holders, node)).count()
    }
}

impl Homed {
    /// Keeps the copies of a stream until it ends. Only this task lets answers go and changes the list of holders, so the
    /// two never overlap.
    pub(crate) async fn copy(self: Arc<Self>, stream: Arc<Stream>) {
        let (node, copying) = (&self.node, &stream.copying);
        let mut members = node.mesh.as_ref().map(Mesh::watch_members);
        let mut definition = copying.definition.subscribe();
        let mut senders: BTreeMap<NodeId, DropGuard> = BTreeMap::new();
        let (mut candidates, mut shortage) = (None, Shortage::Since(Instant::now()));
        while !stream.stored.borrow().has_ended {
            let known = definition.borrow_and_update().clone();
            let (copies, written, now) = (known.copies(), *copying.written.borrow(), node.uptime());
            // A sender that was cancelled may have reported once more.
            copying.holders.lock().keep_only(|node| senders.contains_key(node));
            let next = copying.holders.lock().next_list(&known.holders, copies, written);
            let is_list_stale = next.is_some();
            if let Some(holders) = next
                && self.list_holders(&known, holders).await
            {
                continue;
            }
            let (are_enough, mut targets) = {
                let candidates = candidates.get_or_insert_with(|| self.node.candidates(stream.id));
                let holders = copying.holders.lock();
                let targets = holders.targets(&known.holders, copies, candidates, now);
                (holders.are_enough(&known.holders, copies, written), targets)
            };
            if are_enough && !is_list_stale {
                stream.on_copied(written);
            }
            let overdue_at = stream.check_wait();

            targets.extend(copying.successor.lock().clone().filter(|to| !targets.contains(to)));
            senders.retain(|node, _| targets.contains(node));
            copying.holders.lock().keep_only(|node| senders.contains_key(node));
            for target in &targets {
                if !senders.contains_key(target) {
                    senders.insert(target.clone(), self.spawn_sender(&stream, target));
                }
            }
            let again_in = copying.holders.lock().next_due(now).map(|due| due - now);
            let again_in = again_in
                .into_iter()
                .chain(is_list_stale.then_some(STORE_AGAIN_AFTER))
                .min();
            let again_at = again_in.map(|time| Instant::now() + time);
            let is_used = copies > 0 || !targets.is_empty();
            copying.targets.send_replace(targets);

            let alert_at = self.report_shortage(&stream, &mut shortage);
            let due = [overdue_at, again_at, alert_at].into_iter().flatten().min();
            tokio::select! {
                () = copying.wake.notified() => {}
                _ = definition.changed() => candidates = None,
                () = changed(&mut members), if is_used => candidates = None,
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {}
            }
        }
        if shortage == Shortage::Reported && self.directory.home_of(stream.id).is_none() {
            self.node
                .host()
                .end_alert(MISSING, &stream.name(), "the stream is deleted");
        }
    }

    /// Raises an alert if copies are missing for long, and ends it. Returns when it is due.
    fn report_shortage(&self, stream: &Stream, shortage: &mut Shortage) -> Option<Instant> {
        let missing = stream.copying.missing();
        match (missing, *shortage) {
            (0, Shortage::None) | (1.., Shortage::Reported) => {}
            (0, _) => {
                // An earlier home or epoch may have raised it.
                let name = stream.name();
                self.node
                    .host()
                    .end_alert(MISSING, &name, &format!("the stream {name} has all its copies"));
                *shortage = Shortage::None;
            }
            (_, Shortage::Since(since)) if since.elapsed() >= REPORT_AFTER => {
                let (name, home) = (stream.name(), self.node.own());
                let message = format!("{missing} of the copies of the stream {name} on {home} are missing or behind");
                self.node.host().raise_alert(MISSING, &name, &message);
                *shortage = Shortage::Reported;
            }
            (_, Shortage::Since(_)) => {}
            (_, Shortage::None) => *shortage = Shortage::Since(Instant::now()),
        }
        match shortage {
            Shortage::Since(since) => Some(*since + REPORT_AFTER),
            _ => None,
        }
    }

    /// Stores another list of holders. Returns whether that has succeeded.
    async fn list_holders(self: &Arc<Self>, known: &Definition, holders: Vec<NodeId>) -> bool {
        let changed = Definition {
            holders,
            ..known.changed(known.settings.clone())
        };
        let stored = self.directory.store(changed.clone()).await;
        match &stored {
            Ok(true) => {
                tracing::info!(stream = %known.name, holders = ?changed.holders, "other nodes keep the copies of a stream")
            }
            Ok(false) => {}
            Err(err) => {
                tracing::warn!(stream = %known.name, %err, "cannot store which nodes keep the copies of a stream")
            }
        }
        matches!(stored, Ok(true))
    }

    /// Sends a stream to a node until the guard is dropped.
    fn spawn_sender(self: &Arc<Self>, stream: &Arc<Stream>, to: &NodeId) -> DropGuard {
        let (token, sending) = (
            CancellationToken::new(),
            self.clone().send_to(stream.clone(), to.clone()),
        );
        let guard = token.clone().drop_guard();
        self.node.supervisor.spawn("copy of a stream", async move {
            token.run_until_cancelled(sending).await;
        });
        guard
    }

    async fn send_to(self: Arc<Self>, stream: Arc<Stream>, to: NodeId) {
        // Without a position, the next home would not know from where to read the topics.
        if !stream.exchange.progress().has_position() {
            stream.exchange.live().await;
        }
        let (mut pause, mut members) = (RETRY_AFTER, self.node.mesh.as_ref().map(Mesh::watch_members));
        loop {
            let Err(err) = self.send_session(&stream, &to).await;
            let now = self.node.uptime();
            let was_away = {
                let mut holders = stream.copying.holders.lock();
                let was_away = holders.away_for(&to, now).is_some();
                holders.on_away(&to, now);
                was_away
            };
            if !was_away {
                tracing::info!(stream = %stream.name(), node = %to, %err, "a stream cannot be copied to a node at present");
                pause = RETRY_AFTER;
            }
            stream.copying.wake.notify_one();
            pause = tokio::select! {
                () = sleep(pause) => MAX_PAUSE.min(pause * 2),
                () = changed(&mut members) => RETRY_AFTER,
            };
        }
    }

    /// Sends whatever changes, until that fails or the node is restarted.
    async fn send_session(
        self: &Arc<Self>,
        stream: &Arc<Stream>,
        to: &NodeId,
    ) -> Result<std::convert::Infallible, CopyError> {
        let copying = &stream.copying;
        let mut members = self.node.mesh.as_ref().map(Mesh::watch_members);
        let epoch = epoch_of(&mut members, to);
        let mut written = copying.written.subscribe();
        let mut progressed = copying.progressed.subscribe();
        let mut session = Session::begin(self, stream, to).await?;
        let mut progress_at = Some(Instant::now());
        loop {
            let with_progress = progress_at.take_if(|at| *at <= Instant::now()).is_some();
            let has = session.send_next(with_progress, None).await?;
            copying.holders.lock().on_answer(to, has);
            copying.wake.notify_one();
            while has.is_some_and(|has| has.covers(*written.borrow_and_update())) {
                tokio::select! {
                    _ = written.changed() => {}
                    _ = progressed.changed(), if progress_at.is_none() => {
                        progress_at = Some(Instant::now() + PROGRESS_AFTER);
                    }
                    () = sleep_until(progress_at.unwrap_or_else(Instant::now)), if progress_at.is_some() => break,
                    // It may return with an empty disk.
                    () = changed(&mut members) => if epoch_of(&mut members, to) != epoch {
                        return Err(CopyError::failed("the node has stopped"));
                    },
                }
            }
            if progress_at.is_none() && progressed.has_changed().unwrap_or_default() {
                progressed.mark_unchanged();
                progress_at = Some(Instant::now() + PROGRESS_AFTER);
            }
        }
    }

    /// Answers a node that has files of a stream and is not listed.
    pub(crate) fn on_compare(&self, id: StreamId, node: &NodeId, log: &LogOutline) -> Result<(u64, bool), CopyError> {
        let stream = self.opened(id).filter(|stream| !stream.is_ending());
        let stream = stream.ok_or_else(|| CopyError::failed("the stream is not open at its home"))?;
        // A copy that is behind is better than none, until there are enough others.
        let is_needed = stream.copying.missing() > 0 || stream.copying.targets.borrow().contains(node);
        Ok((stream.outline().agreed_with(log), is_needed))
    }
}

/// A session of the home with one holder.
pub(super) struct Session<'a> {
    home: &'a Arc<Homed>,
    stream: &'a Arc<Stream>,
    to: &'a NodeId,
    number: u64,
    /// `None` while it is read.
    scan: Option<StreamScan>,
    /// The end of what the holder has in common with the home, until it is sent.
    cut: Option<u64>,
    /// Whether the copy is begun again then.
    empties: bool,
    /// What was sent last: the number of the definition's change, the number of purges, the progress of the exchange.
    change: u64,
    purges: Option<u64>,
    progress: Option<Progress>,
}

impl<'a> Session<'a> {
    pub(super) async fn begin(
        home: &'a Arc<Homed>,
        stream: &'a Arc<Stream>,
        to: &'a NodeId,
    ) -> Result<Self, CopyError> {
        let definition = stream.copying.definition.borrow().clone();
        let (change, is_listed) = (definition.change, definition.holders.contains(to));
        let (surveyed, _) = home.directory.ask_about_copy(to, Survey(definition), &[]).await?;
        // Otherwise the copy would know of removals that the home does not, after a crash. If it fails, that costs a restore.
        let noting = stream.clone();
        let _ = on_disk(&*stream.node.disk, move || noting.note_removed()).await;
        let own = stream.outline();
        let agreed = own.agreed_with(&surveyed.log);
        if is_listed && surveyed.is_whole && surveyed.log.last > agreed {
            // A listed holder gets only what the home has synced. So the home has lost that, and restores it.
            home.reopen(stream);
            return Err(CopyError::failed("it has more than the home"));
        }
        let empties = surveyed
            .log
            .lacks_beginning_of(&own, stream.with_state(|state| state.removed.through()));
        Ok(Self {
            home,
            stream,
            to,
            number: surveyed.session,
            scan: Some(StreamScan::new(
                stream.log.clone(),
                if empties { 1 } else { agreed + 1 },
            )),
            cut: Some(agreed),
            empties,
            change,
            purges: None,
            progress: None,
        })
    }

    /// Sends the next update. Returns what the holder has then; `None` if more follows. Once it has everything, it is the
    /// home in the term `home_in`.
    pub(super) async fn send_next(
        &mut self,
        with_progress: bool,
        home_in: Option<u64>,
    ) -> Result<Option<Written>, CopyError> {
        let stream = self.stream;
        let last = stream.copying.written.borrow().last;
        let mut scan = self
            .scan
            .take()
            .ok_or_else(|| CopyError::failed("the session is over"))?;
        let mut groups = Vec::new();
        let mut is_whole = Ok(true);
        if scan.next_number() <= last {
            (scan, groups, is_whole) = on_disk(&*stream.node.disk, move || {
                let is_whole = scan.copy_next(&mut groups, SENT_BYTES, last);
                (scan, groups, is_whole)
            })
            .await;
        }
        let is_whole = is_whole?;
        let (purges, count) = stream.with_state(|state| state.purges_since(self.purges));
        let progress = stream.exchange.progress();
        // Purged messages no longer show how far the topics were read.
        let is_needed = |sent: &Progress| !purges.is_empty() && !sent.has_position_of(&progress);
        let is_due = self
            .progress
            .as_ref()
            .is_none_or(|sent| is_needed(sent) || with_progress && *sent != progress);
        let definition = {
            let present = stream.copying.definition.borrow();
            (std::mem::replace(&mut self.change, present.change) != present.change).then(|| present.clone())
        };
        let term = stream.copying.definition.borrow().term;
        let update = CopyUpdate {
            definition,
            cut: self.cut.take(),
            empties: std::mem::take(&mut self.empties),
            first: stream.log.first_in_files().unwrap_or(u64::MAX),
            purges,
            progress: is_due.then(|| self.progress.insert(progress).clone()),
            groups: with_progress.then(|| self.home.group_states(stream.id, term)).flatten(),
            is_whole,
            home_in: home_in.filter(|_| is_whole),
        };
        let question = Update(stream.id, self.number, update);
        self.home.directory.ask_about_copy(self.to, question, &groups).await?;
        (self.scan, self.purges) = (Some(scan), Some(count));
        Ok(is_whole.then_some(Written {
            last,
            purges: count,
            change: self.change,
        }))
    }
}

impl Stream {
    fn outline(&self) -> LogOutline {
        LogOutline {
            last: self.copying.written.borrow().last,
            epochs: self.log.epochs(),
        }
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

/// The epoch of a node, unless it is down.
fn epoch_of(members: &mut Option<watch::Receiver<Vec<Member>>>, node: &NodeId) -> Option<Epoch> {
    let members = members.as_mut()?.borrow_and_update();
    let member = members.iter().find(|member| member.node == *node)?;
    (member.state != MemberState::Down).then_some(member.epoch)
}
