//! Which streams there are: all nodes know all of them, and who creates one asks first whether its name is free.

use std::sync::Arc;
use std::time::Duration;

use crate::rules::{Bucket, Definition, StreamId, StreamName};
use bellwether_mesh::records::agreement::{Part, Parts, SharedRecords};
use bellwether_mesh::{Feature, Mesh, living, on_disk};
use bellwether_message::planted::{Planted, is_planted};
use bellwether_message::{Digest, NodeId, Source};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::home::{Home, new_id};
use super::questions::{
    AWAY_WITHIN, Asks, Deleted, Find, Known, OrRefused, Question, RETRY_AFTER, Reserve, Set, SetAnswer, Wanted, WasHome,
};
use super::{SetOutcome, SetStreamError, StreamError};

/// Name of the list of definitions.
const STREAMS: &str = "streams";
/// How long a name is kept for a node that is about to create a stream.
const RESERVED_FOR: Duration = Duration::from_secs(10);
/// Longest wait for the first join of this node, before it says what it knows of a stream.
const JOINED_WITHIN: Duration = Duration::from_secs(5);

/// The definitions, as the nodes exchange them: each change at once, and everything with nodes whose digest differs.
/// While there are no streams, nothing is published.
pub(super) struct Sharing(pub(super) Arc<Home>);

impl SharedRecords for Sharing {
    const TOPIC: &'static str = "$bw:streams";
    const EVENT: &'static str = "streams_known";
    const GREETS: bool = true;
    const WAITS: bool = true;

    fn digest(&self) -> (u64, bool) {
        self.0.with_table(|table| {
            let mut digest = Digest::default();
            // A deleted stream may be forgotten by some nodes.
            for known in table.definitions.present() {
                digest.number(known.id.0);
                digest.number(known.term);
                digest.number(known.change);
                // Two nodes may have taken it over at the same time.
                if known.term > 1 {
                    digest.text(known.home.as_str());
                }
            }
            (digest.value(), table.definitions.all().next().is_none())
        })
    }

    fn add_all(&self, parts: &mut Parts) -> u64 {
        self.0.with_table(|table| parts.add(STREAMS, table.definitions.all()));
        self.digest().0
    }

    fn on_part(&self, part: &mut Part, _from: &Source) -> u64 {
        self.0.learn(part.take(STREAMS));
        self.digest().0
    }

    async fn changed(&self, mut parts: Parts) -> Vec<Part> {
        loop {
            let changed = self.0.with_table(|table| std::mem::take(&mut table.to_publish));
            if !changed.is_empty() {
                parts.add(STREAMS, changed);
                return parts.finish(None, self.digest().0);
            }
            self.0.changed_here.notified().await;
        }
    }
}

impl Home {
    /// Applies the definitions of another node.
    pub(super) fn learn(self: &Arc<Self>, definitions: impl IntoIterator<Item = Definition>) {
        let own = self.own();
        let (learned, renamed) = self.with_table(|table| {
            let learned = table.definitions.learn(definitions);
            let created = &table.definitions;
            table.reserved.retain(|name, _| created.get(name).is_none());
            (learned, table.definitions.renamed(own))
        });
        if learned.is_empty() && renamed.is_empty() {
            return;
        }
        self.changed.send_replace(());
        self.surroundings().stored.send_replace(());
        let this = self.clone();
        self.surroundings().supervisor.spawn("store streams", async move {
            let home = this.clone();
            if let Err(err) = on_disk(&*this.surroundings().disk, move || home.store_all(learned)).await {
                tracing::warn!(%err, "the streams of other nodes cannot be stored: after a restart, this node asks for them again");
            }
            for renamed in renamed {
                this.rename(renamed).await;
            }
        });
    }

    /// Gives a stream of this node another name, because an older one has the same.
    async fn rename(self: &Arc<Self>, renamed: Definition) {
        let name = renamed.name.clone();
        match self.store(renamed).await {
            Ok(true) => {
                tracing::error!(stream = %name, "two nodes have created a stream of the same name while the mesh was divided: the one of this node has this name from now on");
                let message = format!(
                    "a stream was created on both sides of a partition: that of {} is now {name}",
                    self.own()
                );
                self.host().raise_alert("stream_renamed", &name, &message);
            }
            // The next exchange of definitions finds it again.
            Ok(false) => {}
            Err(err) => tracing::warn!(stream = %name, %err, "cannot give a stream its new name"),
        }
    }

    /// Creates a stream, or changes its settings. Only if a user has named this node as the home, it creates a stream
    /// before it has joined.
    pub(super) async fn set(
        self: &Arc<Self>,
        name: &StreamName,
        mut wanted: Wanted,
        is_named: bool,
    ) -> Result<SetOutcome, SetStreamError> {
        let (mut began, mut has_asked) = (Instant::now(), false);
        loop {
            let known = self.with_table(|table| {
                table.check_running()?;
                table.definitions.check(name, &wanted.settings)?;
                Ok::<_, SetStreamError>(table.definitions.get(name).map(|known| known.home.clone()))
            })?;
            let (home, is_known) = match known {
                Some(home) => (home, true),
                None => {
                    // This node may be its home, and have lost its disk.
                    if !std::mem::replace(&mut has_asked, true) {
                        let found = self.find(name).await;
                        began = Instant::now();
                        match found {
                            Ok(_) => continue,
                            Err(StreamError::Unknown { .. }) => {}
                            Err(StreamError::NotJoined { .. }) if is_named => {}
                            Err(err) => return Err(err.into()),
                        }
                    }
                    self.continue_revisions(name, &mut wanted).await;
                    let id = new_id(name);
                    match self.reserve(name, id).await {
                        None => return self.set_here(name, Some(id), wanted).await,
                        Some(home) => (home, false),
                    }
                }
            };
            let set = match home == *self.own() {
                true => self.set_here(name, None, wanted.clone()).await,
                false => {
                    let question = |wanted| Set(name.clone(), wanted, is_known);
                    self.set_at(&home, name, wanted.clone(), question).await
                }
            };
            match set {
                // The home is about to create the stream, has deleted it, or hands it over.
                Err(SetStreamError::Stream(StreamError::Unknown { .. } | StreamError::HomeAway { .. }))
                    if began.elapsed() < AWAY_WITHIN =>
                {
                    sleep(RETRY_AFTER).await;
                }
                set => return set,
            }
        }
    }

    /// Lets a new bucket begin above the revisions of deleted ones with its name, so that none of their ETags matches.
    /// NATS clients expect theirs to begin with 1.
    async fn continue_revisions(self: &Arc<Self>, name: &StreamName, wanted: &mut Wanted) {
        let settings = &mut wanted.settings;
        if settings.extra.is_some() || Bucket::of(name, settings).is_none() {
            return;
        }
        // A node that has joined after the deletion may not know of it.
        let asked = self.ask_others(Deleted(name.clone()));
        let others = asked.join_all().await.into_iter().flatten().flatten();
        let own = self.with_table(|table| table.definitions.deleted(name));
        let now = self.surroundings().broker.timestamp();
        settings.additions.begins_after = Bucket::begins_after(others.chain(own), now);
    }

    /// Has another node create or change a stream.
    pub(super) async fn set_at<Q: Asks<Question, Answer = OrRefused<SetAnswer>>>(
        self: &Arc<Self>,
        node: &NodeId,
        name: &StreamName,
        mut wanted: Wanted,
        question: impl FnOnce(Wanted) -> Q,
    ) -> Result<SetOutcome, SetStreamError> {
        // A home of an earlier release takes the settings as they come, and does not say what they were.
        let known = self.get(name).map(|known| known.settings);
        if let Some((keeps, known)) = wanted.keeps.zip(known.as_ref()) {
            keeps.apply(&mut wanted.settings, known);
        }
        let sent = wanted.settings.clone();
        let set = self.ask_home(node, question(wanted)).await?;
        let SetAnswer(is_new, definition, before) = set.map_err(|refused| refused.of_set(name, node))?;
        let settings = definition.as_ref().and_then(|stream| stream.settings.clone());
        self.learn(definition);
        Ok(SetOutcome {
            is_new,
            before: before.or(known).filter(|_| !is_new),
            settings: settings.unwrap_or(sent),
        })
    }

    /// Whether a node is or was the home of a stream with this name. If it cannot say, that is assumed.
    pub(super) async fn was_home(self: &Arc<Self>, node: &NodeId, name: &StreamName) -> bool {
        if self.with_table(|table| table.definitions.was_home(node, name)) {
            return true;
        }
        if node == self.own() {
            return false;
        }
        // After a partition, its messages may arrive before its definitions.
        if self.lacks(node, Feature::KeyAges) {
            let found = self.ask_once(node, Find(name.clone())).await;
            return found.is_ok_and(|found| found.is_some_and(|found| found.home == *node));
        }
        self.ask_once(node, WasHome(name.clone())).await.unwrap_or(true)
    }

    /// The latest definition of a stream that any member knows.
    pub(super) async fn latest(self: &Arc<Self>, id: StreamId) -> Result<Definition, StreamError> {
        self.joined(JOINED_WITHIN).await;
        let mut asked = self.ask_others(Known(id));
        while let Some(answer) = asked.join_next().await {
            self.learn(answer.ok().flatten().flatten());
        }
        self.present_definition(id)
    }

    /// Asks all other members. `None` stands for one that does not answer.
    fn ask_others<Q: Asks<Question> + Clone + Send + 'static>(
        self: &Arc<Self>,
        question: Q,
    ) -> JoinSet<Option<Q::Answer>> {
        let members = living(self.surroundings().members()).into_iter();
        let mut asked = JoinSet::new();
        for (node, _) in members.filter(|(node, _)| node != self.own()) {
            let (this, question) = (self.clone(), question.clone());
            asked.spawn(async move { this.ask_once(&node, question).await.ok() });
        }
        asked
    }

    /// Waits for the first join of this node. Returns false if that takes longer.
    async fn joined(&self, within: Duration) -> bool {
        match &self.surroundings().mesh {
            Some(mesh) => timeout(within, mesh.joined()).await.is_ok(),
            None => true,
        }
    }

    /// The definition of a stream. If this node does not know it, another one may have created it just now.
    pub(super) async fn find(self: &Arc<Self>, name: &StreamName) -> Result<Definition, StreamError> {
        // Read first: the members that are asked must be all.
        let had_joined = self.has_joined();
        if let Some(found) = self.look_for(name).await? {
            return Ok(found);
        }
        if !had_joined {
            let joined = self.await_join().await;
            if let Some(found) = self.look_for(name).await? {
                return Ok(found);
            }
            joined?;
        }
        Err(StreamError::Unknown { name: name.clone() })
    }

    fn has_joined(&self) -> bool {
        self.surroundings().mesh.as_ref().is_none_or(Mesh::has_joined) || is_planted(Planted::CreatedBeforeJoin)
    }

    /// Waits for a first join that is under way. A node that has been alone for a while fails at once.
    pub(super) async fn await_join(&self) -> Result<(), StreamError> {
        let node = self.surroundings();
        let has_joined = self.joined(JOINED_WITHIN.saturating_sub(node.uptime())).await
            || (node.members().len() > 1 && self.joined(JOINED_WITHIN).await);
        match has_joined {
            true => Ok(()),
            false => Err(StreamError::NotJoined {
                node: self.own().clone(),
            }),
        }
    }

    /// The definition of a stream, if this node or a member knows one with this name.
    async fn look_for(self: &Arc<Self>, name: &StreamName) -> Result<Option<Definition>, StreamError> {
        if let Some(known) = self.known(name)? {
            return Ok(Some(known));
        }
        let mut asked = self.ask_others(Find(name.clone()));
        while let Some(answer) = asked.join_next().await {
            if let Ok(Some(Some(found))) = answer {
                self.learn([found.clone()]);
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// Asks for the name of a new stream, at the node that all nodes ask for this name. Returns the home of the stream if
    /// another node has it, or is about to create it.
    async fn reserve(self: &Arc<Self>, name: &StreamName, id: StreamId) -> Option<NodeId> {
        let mesh = self.surroundings().mesh.as_ref()?;
        for node in mesh.ranked_for(name.as_str()) {
            if node == *self.own() {
                return self.on_reserve(name, id, node);
            }
            let question = Reserve(name.clone(), id, self.own().clone());
            // A node that does not answer, or is of an earlier release, is left out by the others, too.
            if let Ok(taken) = self.ask_once(&node, question).await {
                return taken;
            }
        }
        None
    }

    /// Answers a node that wants to create a stream: the home of the stream, if another node was faster.
    pub(super) fn on_reserve(&self, name: &StreamName, id: StreamId, home: NodeId) -> Option<NodeId> {
        self.with_table(|table| {
            if let Some(known) = table.definitions.get(name) {
                return Some(known.home.clone());
            }
            table.reserved.retain(|_, (.., at)| at.elapsed() < RESERVED_FOR);
            match table.reserved.get(name) {
                Some((reserved, home, _)) if *reserved != id => Some(home.clone()),
                _ => {
                    table.reserved.insert(name.clone(), (id, home, Instant::now()));
                    None
                }
            }
        })
    }

    /// Exchanges definitions with other nodes, forever.
    pub(super) async fn share(self: Arc<Self>, mesh: Mesh) {
        mesh.share(&Sharing(self)).await;
    }
}
