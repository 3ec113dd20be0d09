//! Streams, work groups and processes, and the work that a node leaves behind.

#[doc(hidden)]
pub mod backup;
pub(crate) mod inventory;
pub(crate) mod kept;
pub mod processes;
pub(crate) mod retiring;
pub(crate) mod spool_alerts;
pub mod streams;
pub(crate) mod uncaptured;
pub mod work;

use std::sync::Arc;

use bellwether_mesh::WorkStream;
use bellwether_message::Instance;
use bellwether_processes::{Inboxes, Processes};
use bellwether_reporting::ReportingNode;
use bellwether_store::states::StateFolder;
use bellwether_streams::{NodeParts, NodeStreams};
use bellwether_work::Groups;
use tokio::sync::{Semaphore, mpsc};

use self::inventory::Inventories;
use self::streams::HostOfStreams;
use self::uncaptured::StreamSpools;
use crate::messaging::Messaging;
use crate::node::Node;

/// The streams, work groups and processes of a node.
#[derive(Debug)]
pub(crate) struct Durable {
    inventories: Arc<Inventories>,
    /// Has one permit, for whoever has the node retire.
    retiring_turn: Semaphore,
    groups: Groups,
    streams: Arc<NodeStreams>,
    stream_spools: StreamSpools,
    processes: Processes,
}

impl Durable {
    pub(crate) fn start(bus: &Messaging, reporting: &ReportingNode, work_streams: mpsc::Receiver<WorkStream>) -> Self {
        let (broker, mesh, supervisor, data_dir) = (&bus.broker, bus.mesh.as_ref(), &bus.supervisor, &*bus.data_dir);
        let files = (bus.disk().clone(), bus.was_writable.then_some(data_dir));
        let inventories = Inventories::start(files, (broker, mesh), supervisor);
        let streams = NodeStreams::new(NodeParts {
            cluster: &bus.cluster,
            disk: bus.disk().clone(),
            disk_health: bus.disk_health.clone(),
            data_dir,
            broker,
            mesh,
            supervisor,
            host: Box::new(HostOfStreams {
                event_types: bus.event_types.clone(),
                reporting: reporting.clone(),
                spans: bus.spans.publish_observer(),
                with_history: Vec::from_iter(
                    Instance::ALL
                        .into_iter()
                        .filter(|instance| bus.may_read_history(*instance)),
                ),
            }),
        });
        // Before the streams of this node read their topics.
        let stream_spools = StreamSpools::open(bus, &streams);
        streams.start();
        let inboxes = Arc::new(Inboxes::default());
        let messages = work::messages(bus, &streams, &inboxes);
        let folder = (bus.disk().clone(), StateFolder::groups(data_dir, &broker.source().node));
        let groups = Groups::start(broker, mesh, work_streams, supervisor, folder, messages);
        streams.served().set_groups(groups.states());
        let parts = bellwether_processes::NodeParts {
            broker: broker.clone(),
            mesh: mesh.cloned(),
            supervisor: supervisor.clone(),
            home: streams.clone(),
            groups: groups.clone(),
            inboxes,
        };
        Self {
            inventories,
            retiring_turn: Semaphore::new(1),
            groups,
            streams,
            stream_spools,
            processes: parts.into_processes(),
        }
    }
}

/// # Processes
impl Node {
    /// The processes of the mesh.
    pub fn processes(&self) -> Processes {
        self.durable().processes.clone()
    }

    pub(crate) fn inventories(&self) -> &Inventories {
        &self.durable().inventories
    }

    pub(crate) fn groups_state(&self) -> &Groups {
        &self.durable().groups
    }

    pub(crate) fn stream_spools(&self) -> &StreamSpools {
        &self.durable().stream_spools
    }

    pub(crate) fn streams_state(&self) -> &Arc<NodeStreams> {
        &self.durable().streams
    }
}
