//! Which streams there are: all nodes know all of them, and who creates one asks first whether its name is free.

use std::sync::Arc;
use std::time::Duration;

use bellwether_mesh::records::agreement::{Part, Parts, SharedRecords, Summary};
use bellwether_mesh::records::listing::Listing;
use bellwether_mesh::{Mesh, on_disk};
use bellwether_message::{Digest, NodeId};
use bellwether_problems::Kind;
use tokio::time::Instant;

use super::Directory;
use crate::context::JOINED_WITHIN;
use crate::questions::{Find, KeptBy, Known, Reserve, WasHome};
use crate::requests::StreamError;
use crate::rules::{Definition, StreamId, StreamName};

/// Name of the list of definitions.
const STREAMS: &str = "streams";
/// How long a name is kept for a node that is about to create a stream.
const RESERVED_FOR: Duration = Duration::from_secs(10);

/// Number of members that an empty node asks for its streams. One of them may be empty, too.
const ASKED_AT_START: usize = 2;

/// The definitions, as the nodes exchange them. Each change is published at once. While there are no streams, nothing
/// is published.
struct Sharing(Arc<Directory>);

impl SharedRecords for Sharing {
    const TOPIC: &'static str = "$bw:streams";
    const EVENT: &'static str = "streams_known";
    const WAITS: bool = true;

    fn summary(&self) -> Summary {
        self.0.with_table(|table| {
            let mut digest = Digest::default();
            // A deleted stream may be forgotten by some nodes.
            for known in table.definitions.present() {
                digest.number(known.id.0);
                digest.number(known.term);
                digest.number(known.change);
                // Two nodes may have taken over the stream at the same time. Then only the home tells their definitions
                // apart.
                if known.term > 1 {
                    digest.text(known.home.as_str());
                }
            }
            Summary {
                digest: digest.value(),
                count: table.definitions.all().count(),
            }
        })
    }

    fn list(&self, listing: &mut Listing<'_>) {
        self.0
            .with_table(|table| listing.add_by_json(STREAMS, table.definitions.all()));
    }

    fn learn_part(&self, part: &mut Part) {
        self.0.learn(part.take(STREAMS));
    }

    async fn changed(&self, mut parts: Parts) -> Vec<Part> {
        loop {
            let changed = self.0.with_table(|table| std::mem::take(&mut table.to_publish));
            if !changed.is_empty() {
                parts.add(STREAMS, changed);
                return parts.finish();
            }
            self.0.changed_here.notified().await;
        }
    }
}

impl Directory {
    /// Applies the definitions of another node.
    pub(crate) fn learn(self: &Arc<Self>, definitions: impl IntoIterator<Item = Definition>) {
        let own = self.node.own();
        let (learned, renamed) = self.with_table(|table| {
            let mut definitions = Vec::from_iter(definitions);
            for next in &mut definitions {
                if let Some(known) = table.definitions.by_id(next.id) {
                    next.mark_if_abandoned(known, own);
                }
            }
            let learned = table.learn(definitions);
            let created = &table.definitions;
            // A stream may be deleted before this node has learned of its creation. That also ends its reservation.
            let is_learned = |id: StreamId| learned.iter().any(|known| known.id == id);
            table
                .reserved
                .retain(|name, (id, ..)| created.get(name).is_none() && !is_learned(*id));
            (learned, table.definitions.renamed(own))
        });
        if learned.is_empty() && renamed.is_empty() {
            return;
        }
        self.changed.send_replace(());
        self.node.stored.send_replace(());
        let this = self.clone();
        self.node.supervisor.spawn("store streams", async move {
            let home = this.clone();
            if let Err(err) = on_disk(&*this.node.disk, move || home.store_all(learned)).await {
                tracing::warn!(%err, "the streams of other nodes cannot be stored: after a restart, this node asks for them again");
            }
            for renamed in renamed {
                this.rename(renamed).await;
            }
        });
    }

    /// Tells all nodes of a definition that another node has stored, and cannot publish.
    pub(crate) fn publish(&self, definition: Definition) {
        self.with_table(|table| table.to_publish.push(definition));
        self.changed_here.notify_one();
    }

    /// Gives a stream of this node another name, because an older one has the same.
    async fn rename(self: &Arc<Self>, renamed: Definition) {
        let name = renamed.name.clone();
        match self.store(renamed).await {
            Ok(true) => {
                tracing::error!(stream = %name, "two nodes have created a stream of the same name while the mesh was divided: the one of this node has this name from now on");
                let message = format!(
                    "a stream was created on both sides of a partition: that of {} is now {name}",
                    self.node.own()
                );
                self.node.host().on_event(name.problem(Kind::StreamRenamed, message));
            }
            // The stream was changed meanwhile. The next exchange of definitions finds the clash of names again.
            Ok(false) => {}
            Err(err) => tracing::warn!(stream = %name, %err, "cannot give a stream its new name"),
        }
    }

    /// Whether a node is or was the home of a stream with this name. If it cannot say, that is assumed.
    pub(crate) async fn was_home(self: &Arc<Self>, node: &NodeId, name: &StreamName) -> bool {
        if self.with_table(|table| table.definitions.was_home(node, name)) {
            return true;
        }
        if node == self.node.own() {
            return false;
        }
        // After a partition, the messages of a node may arrive before its definitions, so the node itself is asked.
        self.node.ask_once(node, WasHome(name.clone())).await.unwrap_or(true)
    }

    /// The latest definition of a stream that any member knows.
    pub(crate) async fn latest(self: &Arc<Self>, id: StreamId) -> Result<Definition, StreamError> {
        self.node.joined(JOINED_WITHIN).await;
        let mut asked = self.node.ask_others(Known(id));
        while let Some((_, known)) = asked.next().await {
            self.learn(known);
        }
        self.present_definition(id)
    }

    /// The definition of a stream. If this node does not know it, another one may have created it just now.
    pub(crate) async fn find(self: &Arc<Self>, name: &StreamName) -> Result<Definition, StreamError> {
        // Read before the members are asked: their answers prove that there is no such stream only if this node had
        // already joined, and so has asked all of them.
        let had_joined = self.node.has_joined();
        if let Some(found) = self.look_for(name).await? {
            return Ok(found);
        }
        if !had_joined {
            let joined = self.node.await_join().await;
            if let Some(found) = self.look_for(name).await? {
                return Ok(found);
            }
            joined?;
        }
        Err(StreamError::Unknown { name: name.clone() })
    }

    /// The definition of a stream, if this node or a member knows one with this name.
    async fn look_for(self: &Arc<Self>, name: &StreamName) -> Result<Option<Definition>, StreamError> {
        if let Some(known) = self.known(name)? {
            return Ok(Some(known));
        }
        let mut asked = self.node.ask_others(Find(name.clone()));
        while let Some((_, answer)) = asked.next().await {
            if let Some(found) = answer {
                self.learn([found.clone()]);
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// Asks for the name of a new stream, at the node that all nodes ask for this name. Returns the home of the stream if
    /// another node has it, or is about to create it.
    pub(crate) async fn reserve(self: &Arc<Self>, name: &StreamName, id: StreamId) -> Option<NodeId> {
        let mesh = self.node.mesh.as_ref()?;
        for node in mesh.ranked_for(name.as_str()) {
            if node == *self.node.own() {
                return self.on_reserve(name, id, node);
            }
            let question = Reserve(name.clone(), id, self.node.own().clone());
            // A node that does not answer is skipped. Other nodes skip it, too, so all ask the same next node.
            if let Ok(taken) = self.node.ask_once(&node, question).await {
                return taken;
            }
        }
        None
    }

    /// Answers a node that wants to create a stream: the home of the stream, if another node was faster.
    pub(crate) fn on_reserve(&self, name: &StreamName, id: StreamId, home: NodeId) -> Option<NodeId> {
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

    /// Asks the first members that this node meets which streams it is to have, because its disk may be new. The exchange of
    /// definitions begins only after the first join, when the node would be called ready.
    pub(crate) async fn ask_what_is_kept_here(self: Arc<Self>, mesh: Mesh) {
        let (mut members, mut asked) = (mesh.watch_members(), Vec::new());
        while asked.len() < ASKED_AT_START {
            let is_new = |node: &NodeId| !asked.contains(node) && self.node.is_linked(node);
            let linked = members.borrow_and_update().clone().into_iter();
            let next = linked
                .filter(|member| member.outbound)
                .map(|member| member.node)
                .find(is_new);
            match next {
                Some(node) => {
                    let kept = self.node.ask_once(&node, KeptBy(self.node.own().clone())).await;
                    self.learn(kept.unwrap_or_default());
                    asked.push(node);
                }
                None => tokio::select! {
                    _ = members.changed() => {}
                    () = mesh.joined() => return,
                },
            }
        }
    }

    /// Exchanges definitions with other nodes, forever.
    pub(crate) async fn share(self: Arc<Self>, mesh: Mesh) {
        mesh.share(&Sharing(self)).await;
    }
}
