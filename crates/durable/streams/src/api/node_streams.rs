//! The parts with which a node keeps streams, and how they are joined.

use std::sync::{Arc, Weak};

use bellwether_lock::Mutex;
use bellwether_message::Draft;
use bellwether_store::states::StateFolder;

use super::Streams;
use super::adopting::Views;
use super::served::ServedStreams;
use crate::backup::Restores;
use crate::context::{Host, NodeContext, NodeParts};
use crate::copies::Copies;
use crate::directory::Directory;
use crate::purged::PurgedMessages;
use crate::requests::{Append, AppendError, StreamError};
use crate::router::Router;
use crate::rules::{Definition, Expect, StreamName, StreamSettings};
use crate::serving::Serving;

/// The streams of a node. Without any, it has no thread or file.
#[derive(Debug)]
pub struct NodeStreams {
    pub(super) node: Arc<NodeContext>,
    pub(super) directory: Arc<Directory>,
    served: ServedStreams,
    pub(super) serving: Arc<Serving>,
    pub(super) router: Arc<Router>,
    pub(super) restores: Arc<Restores>,
    /// The listener for NATS clients, if there is one.
    pub(super) views: Mutex<Option<Weak<dyn Views>>>,
}

impl NodeStreams {
    /// Reads which streams there are.
    pub fn new(parts: NodeParts<'_>) -> Arc<Self> {
        let folder = StateFolder::streams(parts.data_dir, &parts.broker.source().node);
        let purged = PurgedMessages::open(parts.disk.clone(), parts.data_dir);
        let node = Arc::new(NodeContext::new(parts, folder.path.clone()));
        let directory = Arc::new(Directory::open(&node, folder));
        let serving = Serving::new(&directory, purged);
        Arc::new(Self {
            restores: Arc::new(Restores::open(&serving)),
            node,
            directory,
            served: ServedStreams(serving.clone()),
            router: Arc::new(Router::new(&serving)),
            serving,
            views: Mutex::default(),
        })
    }

    /// Opens the streams of this node, and exchanges with other nodes which streams there are.
    pub fn start(&self) {
        // Of two streams with one name, the younger is renamed by its home whenever definitions are learned. A crash may
        // have come between learning and renaming, so that is checked once without any new definition.
        self.directory.learn([]);
        if let Some(mesh) = &self.node.mesh {
            self.router.answer_nodes(mesh);
            self.router.answer_about_copies(mesh);
            let sharing = self.directory.clone().share(mesh.clone());
            self.node.supervisor.spawn_forever("definitions of streams", sharing);
            let succeeding = self.serving.elections.clone().succeed_lost_homes();
            self.node.supervisor.spawn_forever("elections of streams", succeeding);
            let directory = self.directory.clone();
            let telling = self
                .node
                .clone()
                .share_impairments(mesh.clone(), move || directory.keepers_of(|_| true));
            self.node.supervisor.spawn_forever("impairments of voters", telling);
            if mesh.zone().is_some() {
                let directory = self.directory.clone();
                let asking = self.node.clone().ask_other_zones(mesh.clone(), move |running| {
                    directory.keepers_of(|known| !running.contains(&known.home))
                });
                self.node.supervisor.spawn_forever("homes in other zones", asking);
            }
            if !mesh.has_joined() && self.directory.list().is_empty() {
                let asking = self.directory.clone().ask_what_is_kept_here(mesh.clone());
                self.node.supervisor.spawn("streams of an empty node", asking);
            }
        }
        let following = self.serving.clone().follow_definitions();
        self.node.supervisor.spawn_forever("homes of streams", following);
        let keeping = self.serving.purged.clone().keep(self.node.clone());
        self.node.supervisor.spawn_forever("purged messages", keeping);
    }

    /// A stream whose files this node is still getting since its start, as long as that makes progress.
    pub fn filling(&self) -> Option<StreamName> {
        self.serving.filling()
    }

    /// Refuses further requests, and ends all streams once the earlier requests are served.
    pub async fn stop(&self) {
        self.serving.stop().await;
    }

    /// Which streams there are.
    pub fn directory(&self) -> &Directory {
        &self.directory
    }

    /// The streams whose home is this node.
    pub fn served(&self) -> &ServedStreams {
        &self.served
    }

    /// The messages that the replays of programs leave out.
    pub fn purged(&self) -> Arc<PurgedMessages> {
        self.serving.purged.clone()
    }

    /// The copies that this node keeps.
    pub fn copies(&self) -> &Copies {
        &self.serving.copies
    }

    /// The event types and the alerts of the node.
    pub fn host(&self) -> &dyn Host {
        self.node.host()
    }

    /// Appends for a process, if the log still ends with the number `last`.
    pub async fn append_to_log(
        self: &Arc<Self>,
        name: &StreamName,
        drafts: Vec<Draft>,
        last: u64,
    ) -> Result<(), AppendError> {
        let mut drafts = drafts.into_iter();
        let Some(first) = drafts.next() else { return Ok(()) };
        let mut append = drafts.fold(Append::new(first, Expect::Any), |all, next| all.and(next, Expect::Any));
        (append.expect_last, append.is_of_process) = (Some(last), true);
        self.router.append(name, append).await.map(drop)
    }

    /// Gives a log of this node other settings, with a chosen number of copies. Returns false if its definition is no longer
    /// the `known` one, if there are too few nodes, or if the log cannot be changed at present.
    pub async fn change_log(&self, known: &Definition, settings: StreamSettings) -> bool {
        if settings.copies
            > known
                .copies()
                .max(self.node.placement(known.id).max_copies(Some(known)))
        {
            return false;
        }
        let Some(log) = self.serving.opened(known.id) else {
            return false;
        };
        let mut next = known.changed(Some(settings));
        next.has_default_copies = false;
        log.change(next).await.unwrap_or(false)
    }

    /// Deletes a log, which [`Streams::delete`](super::Streams::delete) refuses.
    pub async fn delete_log(self: &Arc<Self>, name: &StreamName) -> Result<(), StreamError> {
        self.router.delete(name).await.map(drop)
    }

    /// The streams of the mesh, for programs.
    pub fn streams(self: &Arc<Self>) -> Streams {
        Streams(self.clone())
    }
}
