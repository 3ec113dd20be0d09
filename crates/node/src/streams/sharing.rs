//! Which streams there are: all nodes know all of them, and who creates one asks first whether its name is free.

use std::sync::Arc;
use std::time::Duration;

use bellwether_mesh::records::agreement::{Part, Parts, SharedRecords};
use bellwether_mesh::{Mesh, living, on_disk};
use bellwether_message::{Digest, NodeId, Source};
use bellwether_streams::{Definition, StreamId, StreamName, StreamSettings};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::home::{Home, new_id};
use super::questions::{AWAY_WITHIN, Question, RETRY_AFTER};
use super::refused::Refused;
use super::{SetStreamError, StreamError};

/// Name of the list of definitions.
const STREAMS: &str = "streams";
/// How long a name is kept for a node that is about to create a stream.
const RESERVED_FOR: Duration = Duration::from_secs(10);
/// Longest wait for the first join of this node, before it creates a stream. Without others, nobody can object.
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
        match self.store(renamed, None).await {
            Ok(true) => {
                tracing::error!(stream = %name, "two nodes have created a stream of the same name while the mesh was divided: the one of this node has this name from now on");
                let message = format!(
                    "a stream was created on both sides of a partition: that of {} is now {name}",
                    self.own()
                );
                self.raise_alert("stream_renamed", &name, &message);
            }
            // The next exchange of definitions finds it again.
            Ok(false) => {}
            Err(err) => tracing::warn!(stream = %name, %err, "cannot give a stream its new name"),
        }
    }

    /// Creates a stream, or changes its settings. Returns whether it is new.
    pub(super) async fn set(
        self: &Arc<Self>,
        name: &StreamName,
        settings: StreamSettings,
    ) -> Result<bool, SetStreamError> {
        let (began, mut has_asked) = (Instant::now(), false);
        loop {
            let known = self.with_table(|table| {
                table.check_running()?;
                table.definitions.check(name, &settings)?;
                Ok::<_, SetStreamError>(table.definitions.get(name).map(|known| known.home.clone()))
            })?;
            let (home, is_known) = match known {
                Some(home) => (home, true),
                None => {
                    // This node may be its home, and have lost its disk.
                    self.joined().await;
                    if !std::mem::replace(&mut has_asked, true) && self.find(name).await.is_ok() {
                        continue;
                    }
                    let id = new_id(name);
                    match self.reserve(name, id).await {
                        None => return self.set_here(name, Some(id), settings).await,
                        Some(home) => (home, false),
                    }
                }
            };
            let set = match home == *self.own() {
                true => self.set_here(name, None, settings.clone()).await,
                false => {
                    self.set_at(&home, name, &Question::Set(name.clone(), settings.clone(), is_known))
                        .await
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

    /// Has a node create or change a stream. Returns whether it is new.
    pub(super) async fn set_at(
        self: &Arc<Self>,
        node: &NodeId,
        name: &StreamName,
        question: &Question,
    ) -> Result<bool, SetStreamError> {
        let set: Result<(bool, Option<Definition>), Refused> = self.ask_home(node, question).await?;
        let (is_new, definition) = set.map_err(|refused| refused.of_set(name, node))?;
        self.learn(definition);
        Ok(is_new)
    }

    /// The latest definition of a stream that any member knows.
    pub(super) async fn latest(self: &Arc<Self>, id: StreamId) -> Result<Definition, StreamError> {
        self.joined().await;
        let mut asked = self.ask_others(|| Question::Known(id));
        while let Some(answer) = asked.join_next().await {
            self.learn(answer.ok().flatten());
        }
        self.present_definition(id)
    }

    /// Asks all other members for a definition.
    fn ask_others(self: &Arc<Self>, question: impl Fn() -> Question) -> JoinSet<Option<Definition>> {
        let members = living(self.surroundings().members()).into_iter();
        let mut asked = JoinSet::new();
        for (node, _) in members.filter(|(node, _)| node != self.own()) {
            let (this, question) = (self.clone(), question());
            asked.spawn(async move { this.ask_once(&node, &question).await.ok().flatten() });
        }
        asked
    }

    /// Waits for the first join of this node, some seconds at most.
    async fn joined(&self) {
        if let Some(mesh) = &self.surroundings().mesh {
            let _ = timeout(JOINED_WITHIN, mesh.joined()).await;
        }
    }

    /// The definition of a stream. If this node does not know it, another one may have created it just now.
    pub(super) async fn find(self: &Arc<Self>, name: &StreamName) -> Result<Definition, StreamError> {
        if let Some(known) = self.known(name)? {
            return Ok(known);
        }
        let mut asked = self.ask_others(|| Question::Find(name.clone()));
        while let Some(answer) = asked.join_next().await {
            if let Ok(Some(found)) = answer {
                self.learn([found.clone()]);
                return Ok(found);
            }
        }
        Err(StreamError::Unknown { name: name.clone() })
    }

    /// Asks for the name of a new stream, at the node that all nodes ask for this name. Returns the home of the stream if
    /// another node has it, or is about to create it.
    async fn reserve(self: &Arc<Self>, name: &StreamName, id: StreamId) -> Option<NodeId> {
        let mesh = self.surroundings().mesh.as_ref()?;
        for node in mesh.ranked_for(name.as_str()) {
            if node == *self.own() {
                return self.on_reserve(name, id, node);
            }
            let question = Question::Reserve(name.clone(), id, self.own().clone());
            // A node that does not answer, or is of an earlier release, is left out by the others, too.
            if let Ok(taken) = self.ask_once(&node, &question).await {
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
