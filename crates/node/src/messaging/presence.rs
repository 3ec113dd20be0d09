//! Presence: who is in a room, on all nodes.
//!
//! A node keeps only its own clients (`own_clients`). While a client watches a room, its node asks every node for changes
//! (`questions`), and puts the answers together (`views`). A node on which nobody watches or leaves runs no task.

mod entry;
mod own_clients;
mod questions;
mod update;
mod view;
mod views;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bellwether_lock::Mutex;
use bellwether_mesh::{BoxFuture, Lane, Mesh, NoAnswer, Subject, Supervisor};
use bellwether_message::{NodeId, Source};
use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout_at};

pub use self::entry::{Data, DataError, MAX_DATA_BYTES, Room};
use self::own_clients::{MAX_PLACES_OF_USER, OwnClients};
use self::questions::{Answer, Question};
pub use self::update::Update;
pub use self::view::Watcher;
use self::views::Views;
use crate::internals::Internals;

/// Changes are collected for this long, between nodes and for clients.
const BATCH: Duration = Duration::from_millis(200);
/// A client stays in its room for this long after its connection has ended, so that it can connect again unnoticed. With the
/// batches, others still see it leave within two seconds.
const STAYS_FOR: Duration = Duration::from_millis(1_200);
/// A client whose token has expired stays for this long, since it has to fetch a new token first.
const STAYS_FOR_RENEWAL: Duration = Duration::from_secs(5);
/// A question is answered after this time even if nothing has changed.
const ANSWER_AFTER: Duration = Duration::from_secs(10);

/// On the urgent lane, whose loss is noticed, and which is open anyway.
const CHANGES: Subject<Question, Answer> = Subject::new("presence", Lane::Urgent).within(Duration::from_secs(30));

/// The rooms of a node. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Presence(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    own: Source,
    mesh: Option<Mesh>,
    supervisor: Supervisor,
    /// The runtime of the node. Clients are served on other threads.
    runtime: Handle,
    started: Instant,
    clients: Mutex<OwnClients>,
    clients_changed: watch::Sender<()>,
    views: Mutex<Views>,
    has_new_room: Notify,
}

/// A limit of presence is reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Full {
    /// The clients of this node in one room.
    #[error("this room is full at this node; enter with less data, or at another node")]
    Room,
    /// The clients of this node in all rooms.
    #[error("the rooms of this node are full; enter with less data, or at another node")]
    Node,
    /// The entries of one user in one room.
    #[error(
        "this user is in the room {MAX_PLACES_OF_USER} times at this node, which is the maximum; close a connection"
    )]
    User,
    /// The rooms that the clients of this node watch.
    #[error("the clients of this node watch too many rooms; watch fewer, or use another node")]
    Watched,
}

impl<'n> Internals<'n> {
    /// Who is in which room.
    pub fn presence(self) -> &'n Presence {
        &self.node.messaging().presence
    }
}

impl Presence {
    /// Answers other nodes from now on.
    pub(crate) fn new(own: Source, mesh: Option<Mesh>, supervisor: Supervisor) -> Self {
        let this = Self(Arc::new(Inner {
            clients: Mutex::new(OwnClients::new(&own)),
            own,
            mesh,
            supervisor,
            runtime: Handle::current(),
            started: Instant::now(),
            clients_changed: watch::Sender::default(),
            views: Mutex::default(),
            has_new_room: Notify::new(),
        }));
        if let Some(mesh) = &this.0.mesh {
            let answering = this.clone();
            mesh.answer(&CHANGES, move |question| answering.clone().answer(question));
        }
        this
    }

    /// Enters a room with one connection of the person `name`.
    ///
    /// # Errors
    /// [`Full`]
    pub fn enter(&self, room: Room, name: &str, data: Data) -> Result<Entered, Full> {
        let number = self.0.clients.lock().enter(&room, name, data);
        self.entered(room, number.map(|number| (number, 0)))
    }

    /// Like [`enter`](Self::enter), for an application's user, whose places in a room are limited, and who gets only its
    /// [share](bellwether_message::user_share) of the other limits.
    ///
    /// # Errors
    /// [`Full`]
    pub fn enter_as_user(&self, room: Room, name: &str, data: Data) -> Result<Entered, Full> {
        let entered = self.0.clients.lock().enter_as_user(&room, name, data);
        self.entered(room, entered)
    }

    fn entered(&self, room: Room, entered: Result<(u64, usize), Full>) -> Result<Entered, Full> {
        self.0.clients_changed.send_replace(());
        let (number, update_bytes) = entered?;
        Ok(Entered {
            number,
            update_bytes,
            presence: self.clone(),
            room,
            stays_for: STAYS_FOR,
        })
    }

    /// Watches a room on all nodes. For an application's user, `rooms_of_user` is the number that it watches with this room.
    ///
    /// # Errors
    /// [`Full::Watched`]
    pub fn watch(&self, room: &Room, rooms_of_user: Option<usize>) -> Result<Watcher, Full> {
        let (was_idle, watcher) = {
            let mut views = self.0.views.lock();
            (views.is_empty(), views.watch(room, rooms_of_user, self.now())?)
        };
        match was_idle {
            true => self.spawn("watch rooms", Box::pin(self.clone().follow_nodes())),
            false => self.0.has_new_room.notify_one(),
        }
        Ok(watcher)
    }

    fn spawn(&self, name: &'static str, task: BoxFuture<'static, ()>) {
        let _runtime = self.0.runtime.enter();
        self.0.supervisor.spawn(name, task);
    }

    fn now(&self) -> Duration {
        self.0.started.elapsed()
    }

    /// Keeps one question open at each node, until no room is watched.
    async fn follow_nodes(self) {
        let mesh = self.0.mesh.as_ref();
        let mut ticks = mesh.map_or_else(|| interval(BATCH), |mesh| mesh.interval(BATCH));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        let mut changes = mesh.map(|mesh| (mesh.watch_members(), mesh.watch_reach()));
        let (mut asking, mut open) = (JoinSet::new(), BTreeMap::<NodeId, AbortHandle>::new());
        self.list_nodes();
        loop {
            let questions = self.0.views.lock().take_questions(self.now());
            for (node, serial, question) in questions {
                let (this, asked) = (self.clone(), node.clone());
                let task = asking.spawn(async move { (this.ask(&asked, question).await, asked, serial) });
                if let Some(replaced) = open.insert(node, task) {
                    replaced.abort();
                }
            }
            tokio::select! {
                biased;
                _ = ticks.tick() => {
                    if let Some((members, reach)) = &mut changes
                        && (members.has_changed().unwrap_or(false) || reach.has_changed().unwrap_or(false))
                    {
                        members.mark_unchanged();
                        reach.mark_unchanged();
                        self.list_nodes();
                        open.retain(|_, task| !task.is_finished());
                    }
                    if self.0.views.lock().tick(self.now()).is_break() {
                        return;
                    }
                }
                Some(ended) = asking.join_next() => {
                    if let Ok((answer, node, serial)) = ended {
                        self.0.views.lock().on_answer(&node, serial, answer, self.now());
                    }
                }
                () = self.0.has_new_room.notified() => {}
            }
        }
    }

    fn list_nodes(&self) {
        let Inner { own, mesh, views, .. } = &*self.0;
        let (mut living, mut others) = (BTreeMap::from([(own.node.clone(), own.epoch)]), Vec::new());
        if let Some(mesh) = mesh {
            living.extend(mesh.living().iter().cloned());
            others = mesh.others();
        }
        views.lock().set_nodes(&living, others);
    }

    async fn ask(self, node: &NodeId, question: Question) -> Result<Answer, NoAnswer> {
        match self.0.mesh.as_ref().filter(|_| *node != self.0.own.node) {
            Some(mesh) => mesh.ask(&CHANGES, node, &question).await,
            None => self.answer(question).await.ok_or(NoAnswer::Refused),
        }
    }

    /// `None` if the question is for another epoch of this node.
    async fn answer(self, mut question: Question) -> Option<Answer> {
        if question.epoch != self.0.own.epoch {
            return None;
        }
        let (mut changes, deadline) = (self.0.clients_changed.subscribe(), Instant::now() + ANSWER_AFTER);
        loop {
            let answer = self.0.clients.lock().answer(&question);
            if !question.waits || !answer.is_empty() || timeout_at(deadline, changes.changed()).await.is_err() {
                return Some(answer);
            }
            question.since = Some(answer.version);
        }
    }

    /// Removes the clients whose time to stay is over, until no client is leaving.
    async fn remove_leavers(self) {
        loop {
            sleep(BATCH / 2).await;
            let is_done = self.0.clients.lock().remove_leavers(self.now()).is_break();
            self.0.clients_changed.send_replace(());
            if is_done {
                return;
            }
        }
    }
}

/// One connection in a room. It leaves a moment after this is dropped.
#[derive(Debug)]
#[must_use = "the connection leaves the room when this is dropped"]
pub struct Entered {
    /// For an application's user: the bytes that each watcher of the room receives because of this entry.
    pub update_bytes: usize,
    presence: Presence,
    room: Room,
    number: u64,
    stays_for: Duration,
}

impl Entered {
    /// Leaves later than usual, because the client has to fetch a new token before it can come back.
    pub fn leave_for_renewal(mut self) {
        self.stays_for = STAYS_FOR_RENEWAL;
    }
}

impl Drop for Entered {
    fn drop(&mut self) {
        let presence = &self.presence;
        let until = presence.now() + self.stays_for;
        let needs_task = presence.0.clients.lock().leave(&self.room, self.number, until);
        if needs_task {
            presence.spawn("leave rooms", Box::pin(presence.clone().remove_leavers()));
        }
    }
}

#[cfg(test)]
mod tests;
