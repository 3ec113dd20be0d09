//! The link to one origin: sends requests and answers, and receives jobs.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use crate::tasks::LOG_TARGET;
use bellwether_lock::Mutex;
use bellwether_mesh::{Lane, Mesh, WorkReader, WorkStream, WorkStreamClosed, WorkWriter};
use bellwether_message::{NodeId, Opener, StreamHeader};
use bellwether_streams::StreamId;
use bytes::{Bytes, BytesMut};
use tokio::sync::Notify;

use super::{Call, Reply, Request};
use crate::rules::calls::Calls;
use crate::rules::dispatcher::{HandedOut, JobRef};
use crate::rules::frame::{self, Frames, FromOrigin, FromTaker, HELD_PER_FRAME, WireOutcome};
use crate::rules::{GroupName, Now, place_of};
use crate::tasks::group::{Group, State};
use crate::tasks::groups::Groups;

/// Pause before a link is tried again whose stream was lost or cannot be opened.
const RETRY_AFTER: Duration = Duration::from_millis(100);
/// Frames are written once they have this many bytes.
const WRITE_BYTES: usize = 64 * 1024;

/// The messages to one origin, on one lane.
#[derive(Debug)]
pub(crate) struct OriginLink {
    node: NodeId,
    lane: Lane,
    outgoing: Mutex<Outgoing>,
    /// Notified when there is something to send.
    ready: Notify,
}

#[derive(Debug, Default)]
struct Outgoing {
    calls: Calls<Call>,
    /// How many jobs to ask for.
    requests: BTreeMap<GroupName, usize>,
    /// Groups by their number on the present stream.
    numbers: Vec<GroupName>,
    has_task: bool,
    is_up: bool,
    /// Whether the node has left the mesh.
    is_over: bool,
}

impl OriginLink {
    pub(super) fn new(node: NodeId, lane: Lane) -> Self {
        Self {
            node,
            lane,
            outgoing: Mutex::default(),
            ready: Notify::new(),
        }
    }

    /// Asks for jobs.
    pub(crate) fn ask(&self, group: &GroupName, count: usize) {
        *self.outgoing.lock().requests.entry(group.clone()).or_default() += count;
        self.ready.notify_one();
    }

    /// Adds a call, which is sent soon.
    pub(crate) fn call(&self, call: Call) {
        let mut outgoing = self.outgoing.lock();
        if outgoing.is_over {
            return;
        }
        if call.reply.is_some() {
            // If the reply is no longer awaited, only outcomes still have an effect.
            let is_awaited = |call: &Call| call.reply.as_ref().is_some_and(|reply| !reply.is_closed());
            let is_needed = |call: &Call| matches!(call.request, Request::Outcome(..)) || is_awaited(call);
            outgoing.calls.remove_unsent(is_needed);
        }
        let refused = outgoing.calls.push(call).err();
        drop(outgoing);
        match refused {
            None => self.ready.notify_one(),
            Some(call) => {
                tracing::debug!(target: LOG_TARGET, origin = %self.node, group = %call.group, "too many answers wait for a node that is away: this one is dropped");
            }
        }
    }

    /// Whether the link has no task yet. The caller starts one.
    pub(super) fn needs_task(&self) -> bool {
        !std::mem::replace(&mut self.outgoing.lock().has_task, true)
    }

    /// Whether the origin can be reached, and has not replied to all calls yet.
    pub(super) fn has_calls(&self) -> bool {
        let outgoing = self.outgoing.lock();
        outgoing.is_up && !outgoing.calls.is_empty()
    }

    /// Keeps a stream to the origin, as long as there is something to exchange.
    pub(super) async fn run(self: Arc<Self>, groups: Groups, mesh: Mesh) {
        let mut changes = groups.changes();
        let mut members = mesh.watch_members();
        loop {
            changes.borrow_and_update();
            members.borrow_and_update();
            let (is_over, has_calls) = {
                let outgoing = self.outgoing.lock();
                (outgoing.is_over, !outgoing.calls.is_empty())
            };
            if is_over {
                return;
            }
            if !has_calls && groups.with_workers(self.lane).is_empty() {
                tokio::select! {
                    _ = changes.changed() => {}
                    () = self.ready.notified() => {}
                }
                continue;
            }
            let opened = mesh.unless_away(&self.node, mesh.open_work_stream(&self.node, self.lane));
            if let Some(Some(stream)) = opened.await {
                self.outgoing.lock().is_up = true;
                // Workers would otherwise keep their capacity for jobs that were requested from a dead node.
                mesh.unless_away(&self.node, pin!(self.serve(&groups, &mesh, stream)))
                    .await;
                self.on_closed(&groups);
            }
            tokio::select! {
                _ = members.changed() => {}
                () = tokio::time::sleep(RETRY_AFTER), if !mesh.is_away(&self.node) => {}
            }
        }
    }

    async fn serve(&self, groups: &Groups, mesh: &Mesh, stream: WorkStream) {
        let WorkStream {
            peer, writer, reader, ..
        } = stream;
        tracing::debug!(target: LOG_TARGET, %peer, lane = self.lane.name(), "work stream is up");
        let ended = tokio::select! {
            ended = self.write(groups, writer) => ended.map_err(|WorkStreamClosed| "the link is lost"),
            ended = self.read(groups, mesh, reader) => ended,
        };
        if let Err(reason) = ended {
            tracing::debug!(target: LOG_TARGET, %peer, lane = self.lane.name(), reason, "work stream is down");
        }
    }

    /// Sends frames as they come.
    async fn write(&self, groups: &Groups, mut writer: WorkWriter) -> Result<(), WorkStreamClosed> {
        let mut changes = groups.changes();
        let mut joined: BTreeMap<GroupName, Arc<Group>> = BTreeMap::new();
        let mut has_changed = true;
        loop {
            let mut out = BytesMut::new();
            let mut joining = Vec::new();
            if std::mem::take(&mut has_changed) {
                changes.borrow_and_update();
                let working = groups.with_workers(self.lane);
                // Compare by identity: a group that was deleted and created again under its name has to join again.
                let is_same = |name: &GroupName, group: &Arc<Group>| {
                    working.get(name).is_some_and(|present| Arc::ptr_eq(present, group))
                };
                for (name, _) in joined.extract_if(.., |name, group| !is_same(name, group)) {
                    let number = self.number(&name, &mut out);
                    frame::put(&FromTaker::Leave(number), &[], &mut out);
                }
                // List the held jobs now, and send the lists after the calls. So the origin has the answer to a job
                // before it finds the job missing from a list, and does not hand it out again.
                let new = working
                    .into_iter()
                    .filter(|(name, group)| joined.insert(name.clone(), group.clone()).is_none());
                joining.extend(new.map(|(name, group)| (name, group.lock().pool.held_of(&self.node))));
            }
            while self.put_calls(&mut out) && !joining.is_empty() {
                writer.write(out.split().freeze()).await?;
            }
            for (name, held) in joining {
                let number = self.number(&name, &mut out);
                for held in held.chunks(HELD_PER_FRAME) {
                    frame::put(&FromTaker::Held(number, held.to_vec()), &[], &mut out);
                }
                frame::put(&FromTaker::Join(number), &[], &mut out);
            }
            let requests = std::mem::take(&mut self.outgoing.lock().requests);
            for (name, count) in requests {
                let number = self.number(&name, &mut out);
                let count = u32::try_from(count).unwrap_or(u32::MAX);
                frame::put(&FromTaker::Take(number, count), &[], &mut out);
            }
            if !out.is_empty() {
                writer.write(out.freeze()).await?;
                continue;
            }
            tokio::select! {
                () = self.ready.notified() => {}
                changed = changes.changed() => {
                    // Without a sender, the node is stopping.
                    changed.map_err(|_| WorkStreamClosed)?;
                    has_changed = true;
                }
            }
        }
    }

    /// Appends the calls that were not sent yet, up to a limit. Returns whether there are more.
    fn put_calls(&self, out: &mut BytesMut) -> bool {
        let mut outgoing = self.outgoing.lock();
        let Outgoing { calls, numbers, .. } = &mut *outgoing;
        while out.len() < WRITE_BYTES {
            let Some((call, is_repeated)) = calls.next_to_send() else {
                return false;
            };
            let number = number(numbers, &call.group, out);
            let (head, body): (_, &[u8]) = match &call.request {
                Request::Outcome(job, outcome) => {
                    let (outcome, reason) = WireOutcome::of(outcome);
                    (FromTaker::Outcome(number, *job, outcome, is_repeated), reason)
                }
                Request::SendAgain(place) => (FromTaker::SendAgain(number, *place), &[]),
                Request::Metrics => (FromTaker::Metrics(number), &[]),
            };
            frame::put(&head, body, out);
        }
        true
    }

    fn number(&self, name: &GroupName, out: &mut BytesMut) -> u32 {
        number(&mut self.outgoing.lock().numbers, name, out)
    }

    /// Receives jobs and replies.
    async fn read(&self, groups: &Groups, mesh: &Mesh, mut reader: WorkReader) -> Result<(), &'static str> {
        let mut frames = Frames::default();
        let mut openers: BTreeMap<u32, Opener> = BTreeMap::new();
        loop {
            let bytes = reader.read().await.map_err(|WorkStreamClosed| "the link is lost")?;
            frames.push(&bytes);
            let mut jobs: BTreeMap<u32, Vec<HandedOut>> = BTreeMap::new();
            while let Some((frame, body)) = frames.next_frame().map_err(|_| "a frame is malformed")? {
                match frame {
                    FromOrigin::Header(number, header) => {
                        let header = StreamHeader::decode(&header).filter(|header| {
                            header.source.node == self.node || StreamId::of_writer(&header.source.node).is_some()
                        });
                        let opener = header.and_then(|header| mesh.opener(&header).ok());
                        openers.insert(number, opener.ok_or("messages are signed with an unknown key")?);
                    }
                    FromOrigin::Job(group, header, delivery, pending) => {
                        let opener = openers.get_mut(&header).ok_or("a header is missing")?;
                        let job = received(opener, &body, delivery, pending);
                        let job = job.ok_or("a message cannot be verified")?;
                        jobs.entry(group).or_default().push(job);
                    }
                    FromOrigin::Ready(group) => self.change(groups, group, |state, _| state.pool.on_ready(&self.node)),
                    FromOrigin::Empty(group, credit) => {
                        self.deliver(groups, &mut jobs);
                        let credit = credit as usize;
                        self.change(groups, group, |state, _| state.pool.on_empty(&self.node, credit));
                    }
                    FromOrigin::Answered(group, job, goes_on) => {
                        // The answered job may have arrived in the same read, so pass the jobs to the pool first.
                        self.deliver(groups, &mut jobs);
                        self.change(groups, group, |state, now| match goes_on {
                            true => state.pool.extend(&self.node, job, state.dispatcher.ack_wait(), now),
                            false => drop(state.pool.release(&self.node, job, now)),
                        });
                    }
                    FromOrigin::Done(calls) => (0..calls).for_each(|_| self.on_reply(Ok(None))),
                    FromOrigin::Refused(refusal) => self.on_reply(Err(refusal)),
                    FromOrigin::Metrics(json) => {
                        let metrics = serde_json::from_slice(&json).map_err(|_| "metrics are malformed")?;
                        self.on_reply(Ok(Some(metrics)));
                    }
                }
            }
            self.deliver(groups, &mut jobs);
        }
    }

    fn deliver(&self, groups: &Groups, jobs: &mut BTreeMap<u32, Vec<HandedOut>>) {
        for (group, jobs) in std::mem::take(jobs) {
            self.change(groups, group, |state, now| {
                state.pool.on_jobs(&self.node, jobs, state.dispatcher.ack_wait(), now);
            });
        }
    }

    /// Changes the state of the group with this number, if it still exists.
    fn change(&self, groups: &Groups, number: u32, change: impl FnOnce(&mut State, Now)) {
        let name = self.outgoing.lock().numbers.get(number as usize).cloned();
        if let Some(group) = name.and_then(|name| groups.get(&name).ok()) {
            group.change(change);
        }
    }

    fn on_reply(&self, reply: Reply) {
        let call = self.outgoing.lock().calls.on_reply();
        if let Some(waiting) = call.and_then(|call| call.reply) {
            // The caller may have given up.
            let _ = waiting.send(reply);
        }
    }

    /// The stream is lost. Calls are repeated on the next one, and requested jobs do not come.
    fn on_closed(&self, groups: &Groups) {
        let mut outgoing = self.outgoing.lock();
        outgoing.is_up = false;
        outgoing.calls.on_closed();
        outgoing.numbers.clear();
        drop(outgoing);
        for group in groups.all() {
            if Lane::of(group.instance) == self.lane {
                group.change(|state, _| state.pool.on_lost(&self.node));
            }
        }
        self.outgoing.lock().requests.clear();
    }

    /// The node has left the mesh.
    pub(super) fn end(&self) {
        let mut outgoing = self.outgoing.lock();
        outgoing.is_over = true;
        outgoing.calls = Calls::default();
        drop(outgoing);
        self.ready.notify_one();
    }
}

/// Returns the number of a group on the present stream. If it has none yet, it gets the next one.
fn number(numbers: &mut Vec<GroupName>, name: &GroupName, out: &mut BytesMut) -> u32 {
    let known = numbers.iter().position(|known| known == name);
    let number = known.unwrap_or_else(|| {
        frame::put(&FromTaker::Group(name.to_string()), &[], out);
        numbers.push(name.clone());
        numbers.len() - 1
    });
    u32::try_from(number).unwrap_or(u32::MAX)
}

/// Verifies a job's message.
fn received(opener: &mut Opener, body: &Bytes, delivery: u32, pending: u64) -> Option<HandedOut> {
    let verified = opener.open(body).ok()?;
    let envelope = opener.envelope(verified, body);
    let place = place_of(&envelope);
    Some(HandedOut {
        job: JobRef { place, delivery },
        pending,
        envelope,
    })
}
