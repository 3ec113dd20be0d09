//! Serves the nodes that take jobs from this node.

use std::pin::pin;
use std::sync::Arc;

use bellwether_broker::Broker;
use bellwether_mesh::{Supervisor, WorkStream, WorkStreamClosed};
use bellwether_message::planted::{Planted, is_planted};
use bellwether_message::{Envelope, Instance, KeyId, Sealer, Source};
use bytes::BytesMut;
use tokio::sync::{Notify, mpsc};

use super::LOG_TARGET;
use super::SendAgainError;
use super::group::{Group, ToTaker};
use super::groups::Groups;
use crate::rules::GroupName;
use crate::rules::demand::Notice;
use crate::rules::dispatcher::{HandedOut, JobRef};
use crate::rules::frame::{self, Frames, FromOrigin, FromTaker, Refusal};

/// Jobs are written once they have this many bytes. More are handed out when the node has taken them.
const WRITE_BYTES: usize = 128 * 1024;
/// Maximum number of jobs that are handed out at once, before their size is checked.
const JOBS_AT_ONCE: usize = 32;
/// Maximum number of headers that are in use on a stream at a time: one for each epoch, instance and key.
const HEADERS: usize = 16;

/// Serves all streams that peers open.
pub(super) async fn run(groups: Groups, mut streams: mpsc::Receiver<WorkStream>, supervisor: Supervisor) {
    while let Some(stream) = streams.recv().await {
        let groups = groups.clone();
        supervisor.spawn("work of a taker", async move {
            let peer = stream.peer.clone();
            let serving = pin!(serve(&groups, stream));
            // Jobs for a dead node would be late by their time for an answer. A taker that is away already has just shown that
            // it runs: this node may be the one that does not see its zone.
            let served = match groups.origins().filter(|origins| !origins.mesh.is_away(&peer.node)) {
                Some(origins) => origins.mesh.unless_away(&peer.node, serving).await,
                None => Some(serving.await),
            };
            if let Err(reason) = served.unwrap_or(Err("it is down")) {
                tracing::debug!(target: LOG_TARGET, %peer, reason, "a node takes no more jobs");
            }
        });
    }
    // The channel has closed because the mesh is stopping. Do not return: this task must run as long as the node.
    std::future::pending().await
}

/// A node that takes jobs.
struct Taker {
    source: Arc<Source>,
    is_in_other_zone: bool,
    /// Set only by [`Planted::FarHomeForgotten`]: the taker gets no jobs of streams.
    is_forgotten: bool,
    /// Notified when a group has jobs.
    signal: Arc<Notify>,
    groups: Vec<Taken>,
    jobs: JobWriter,
    /// Number of calls that have succeeded since the last reply.
    done: u32,
    out: BytesMut,
}

/// A group, as its taker knows it.
struct Taken {
    name: GroupName,
    /// `None` while this node does not know the group.
    group: Option<Arc<Group>>,
    held: Vec<JobRef>,
    /// Whether it has had workers since the stream began.
    is_joined: bool,
}

async fn serve(groups: &Groups, stream: WorkStream) -> Result<(), &'static str> {
    let WorkStream {
        peer,
        is_in_other_zone,
        mut writer,
        mut reader,
        ..
    } = stream;
    let is_forgotten = is_planted(Planted::FarHomeForgotten)
        && is_in_other_zone
        && (groups.origins()).is_some_and(|origins| origins.mesh.features(&peer.node).is_none());
    let mut taker = Taker {
        source: Arc::new(peer),
        is_in_other_zone,
        is_forgotten,
        signal: Arc::default(),
        groups: Vec::new(),
        jobs: JobWriter::new(groups.broker().clone()),
        done: 0,
        out: BytesMut::new(),
    };
    let mut changes = groups.changes();
    let mut frames = Frames::default();
    let lost = |WorkStreamClosed| "the link is lost";
    loop {
        taker.hand_out();
        if !taker.out.is_empty() {
            writer.write(taker.out.split().freeze()).await.map_err(lost)?;
            continue;
        }
        tokio::select! {
            read = reader.read() => {
                frames.push(&read.map_err(lost)?);
                while let Some((frame, body)) = frames.next_frame().map_err(|_| "a frame is malformed")? {
                    taker.on_frame(groups, frame, &body).await?;
                }
                taker.put_done();
            }
            () = taker.signal.notified() => {}
            changed = changes.changed() => {
                changed.map_err(|_| "the node is stopping")?;
                taker.find_groups(groups);
            }
        }
    }
}

impl Taker {
    async fn on_frame(&mut self, groups: &Groups, frame: FromTaker, body: &[u8]) -> Result<(), &'static str> {
        const NO_GROUP: &str = "a group has no number";
        match frame {
            FromTaker::Group(name) => {
                let name = GroupName::new(&name).map_err(|_| "the name of a group is invalid")?;
                self.groups.push(Taken {
                    group: group_for(groups, &name, self.is_forgotten),
                    name,
                    held: Vec::new(),
                    is_joined: false,
                });
            }
            FromTaker::Held(number, jobs) => {
                let taken = self.groups.get_mut(number as usize).ok_or(NO_GROUP)?;
                taken.held.extend(jobs);
            }
            FromTaker::Join(number) => {
                let taken = self.groups.get_mut(number as usize).ok_or(NO_GROUP)?;
                taken.is_joined = true;
                taken.join(&self.source, self.is_in_other_zone, &self.signal);
            }
            FromTaker::Leave(number) => {
                let taken = self.groups.get_mut(number as usize).ok_or(NO_GROUP)?;
                if let Some(group) = &taken.group {
                    group.on_leave(&self.signal);
                }
            }
            FromTaker::Take(number, jobs) => {
                let taken = self.groups.get_mut(number as usize).ok_or(NO_GROUP)?;
                if let Some(group) = &taken.group {
                    group.on_take(&self.signal, jobs as usize);
                }
            }
            FromTaker::Outcome(number, job, outcome, is_repeated) => {
                let taken = self.groups.get(number as usize).ok_or(NO_GROUP)?;
                let outcome = outcome.with_body(body);
                let done = taken.group.as_ref().map(|group| {
                    let is_waiting = group.on_call(&self.source, job, outcome, is_repeated);
                    is_waiting.then_some(()).ok_or(Refusal::NotThere)
                });
                self.reply(done);
            }
            FromTaker::SendAgain(number, place) => {
                let taken = self.groups.get(number as usize).ok_or(NO_GROUP)?;
                let sent = match &taken.group {
                    Some(group) => Some(group.send_dead_letter_again(place).await),
                    None => None,
                };
                self.reply(sent.map(|sent| sent.map_err(|_: SendAgainError| Refusal::NotThere)));
            }
            FromTaker::Metrics(number) => {
                let taken = self.groups.get(number as usize).ok_or(NO_GROUP)?;
                let metrics = taken.group.as_ref().map(|group| group.metrics());
                match metrics.and_then(|metrics| serde_json::to_vec(&metrics).ok()) {
                    Some(json) => {
                        self.put_done();
                        frame::put(&FromOrigin::Metrics(json), &[], &mut self.out);
                    }
                    None => self.reply(None),
                }
            }
        }
        Ok(())
    }

    /// Replies to a call; `None` if the group is not known.
    fn reply(&mut self, reply: Option<Result<(), Refusal>>) {
        match reply.unwrap_or(Err(Refusal::UnknownGroup)) {
            Ok(()) => self.done += 1,
            Err(refusal) => {
                self.put_done();
                frame::put(&FromOrigin::Refused(refusal), &[], &mut self.out);
            }
        }
    }

    fn put_done(&mut self) {
        if self.done > 0 {
            frame::put(&FromOrigin::Done(std::mem::take(&mut self.done)), &[], &mut self.out);
        }
    }

    /// Looks again for groups that were not known, or were deleted.
    fn find_groups(&mut self, groups: &Groups) {
        for (number, taken) in self.groups.iter_mut().enumerate() {
            let group = group_for(groups, &taken.name, self.is_forgotten);
            let is_same = match (&group, &taken.group) {
                (Some(one), Some(other)) => Arc::ptr_eq(one, other),
                (None, None) => true,
                _ => false,
            };
            if !is_same {
                taken.group = group;
                if taken.is_joined {
                    // The jobs that the taker has requested from the previous group of this name will not come. `Empty`
                    // cancels all those requests.
                    frame::put(&FromOrigin::Empty(number as u32, u32::MAX), &[], &mut self.out);
                    taken.join(&self.source, self.is_in_other_zone, &self.signal);
                }
            }
        }
    }

    /// Hands out the requested jobs, as far as there are any, and up to a limit in bytes.
    fn hand_out(&mut self) {
        for (number, taken) in self.groups.iter().enumerate().filter(|(_, taken)| taken.is_joined) {
            let Some(group) = &taken.group else { continue };
            let number = number as u32;
            while self.out.len() < WRITE_BYTES {
                let ToTaker { answered, jobs, notice } = group.hand_out_to(&self.signal, JOBS_AT_ONCE);
                for (job, goes_on) in answered {
                    frame::put(&FromOrigin::Answered(number, job, goes_on), &[], &mut self.out);
                }
                jobs.iter().for_each(|job| self.jobs.put(number, job, &mut self.out));
                match notice {
                    Some(Notice::Ready) => frame::put(&FromOrigin::Ready(number), &[], &mut self.out),
                    Some(Notice::Empty(credit)) => {
                        let credit = u32::try_from(credit).unwrap_or(u32::MAX);
                        frame::put(&FromOrigin::Empty(number, credit), &[], &mut self.out);
                    }
                    None if jobs.is_empty() => break,
                    None => {}
                }
            }
        }
    }
}

/// The group with this name, unless it is of a stream and a planted bug has the taker forgotten.
fn group_for(groups: &Groups, name: &GroupName, is_forgotten: bool) -> Option<Arc<Group>> {
    let group = groups.get(name).ok();
    group.filter(|group| !is_forgotten || group.stream().is_none())
}

impl Taken {
    /// The taker has workers. Jobs that it does not have are handed out again.
    fn join(&mut self, taker: &Arc<Source>, is_in_other_zone: bool, signal: &Arc<Notify>) {
        let held = std::mem::take(&mut self.held);
        if let Some(group) = &self.group {
            group.on_join(taker, is_in_other_zone, signal, &held);
        }
    }
}

impl Drop for Taker {
    fn drop(&mut self) {
        let groups = self.groups.iter().filter_map(|taken| taken.group.as_ref());
        groups.for_each(|group| group.on_gone(&self.signal));
    }
}

/// Writes messages as their origin has signed them.
struct JobWriter {
    broker: Broker,
    /// The sealer for each header, by its number.
    sealers: Vec<Arc<Sealer>>,
    /// The header that is replaced next when there are too many.
    oldest: usize,
}

impl JobWriter {
    fn new(broker: Broker) -> Self {
        Self {
            broker,
            sealers: Vec::new(),
            oldest: 0,
        }
    }

    fn put(&mut self, group: u32, job: &HandedOut, out: &mut BytesMut) {
        let envelope = &job.envelope;
        let present = self.broker.sealer(envelope.instance());
        let header = self
            .header(envelope, present.key(), envelope.instance())
            .unwrap_or_else(|| {
                let sealer = match envelope.source() == self.broker.source() {
                    true => present,
                    false => Arc::new(present.for_source(envelope.source().clone())),
                };
                self.add(sealer, out)
            });
        if let Some(sealer) = self.sealers.get(header) {
            let head = FromOrigin::Job(group, header as u32, job.job.delivery, job.pending);
            frame::put(&head, &sealer.body_of(envelope), out);
        }
    }

    /// The number of the header under which a message is sent, if it has one.
    fn header(&self, envelope: &Envelope, key: Option<KeyId>, instance: Instance) -> Option<usize> {
        let fits = |sealer: &Arc<Sealer>| {
            let header = sealer.header();
            sealer.source() == envelope.source()
                && sealer.key() == key
                && header.is_some_and(|header| header.instance == instance)
        };
        self.sealers.iter().position(fits)
    }

    fn add(&mut self, sealer: Arc<Sealer>, out: &mut BytesMut) -> usize {
        let header = sealer.header().map(|header| header.encode()).unwrap_or_default();
        let number = match self.sealers.len() {
            HEADERS => {
                self.oldest = (self.oldest + 1) % HEADERS;
                self.oldest
            }
            next => next,
        };
        match self.sealers.get_mut(number) {
            Some(replaced) => *replaced = sealer,
            None => self.sealers.push(sealer),
        }
        frame::put(&FromOrigin::Header(number as u32, header), &[], out);
        number
    }
}
