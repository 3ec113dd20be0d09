//! The table of problems. The name of a kind is the type of its alert, and must not change.

use bellwether_message::Severity::{Critical, Error, Warning};
use bellwether_message::named;

use crate::About::{Client, Member, Mesh, OwnNode};
use crate::Course::{Condition, Event};
use crate::Row;

/// The kinds that say that nodes cannot be reached.
const LOSSES: &[Kind] = &[
    Kind::NodeCutOff,
    Kind::NodeFailure,
    Kind::LinkMissing,
    Kind::ZoneUnreachable,
];

macro_rules! table {
    ($($(#[$words:meta])* $kind:ident = $name:tt: $row:expr;)+) => {
        named! {
            /// A kind of problem.
            pub enum Kind {
                $($(#[$words])* $kind = $name,)+
            }
        }

        impl Kind {
            /// What the table says about it.
            pub const fn row(self) -> Row {
                match self {
                    $(Self::$kind => $row,)+
                }
            }
        }
    };
}

table! {
    /// A member is down, and no node reaches it.
    NodeFailure = "node_failure": Row::new(Condition, Member, Critical, "epoch").after_seconds(5)
        .explained_by(&[Kind::NodesLost])
        .remedy("bellwethermemberdown", "start the node; if it is gone for good, run `bellwether forget NODE`");
    /// Nodes have lost most of the mesh.
    NodeCutOff = "node_cut_off": Row::new(Condition, Mesh, Critical, "node").after_seconds(5)
        .remedy("the-alert-node_cut_off", "check their network, and whether the other nodes run");
    /// More than five members were lost together.
    NodesLost = "nodes_lost": Row::new(Condition, Mesh, Critical, "remedy").after_seconds(5)
        .remedy("bellwethermanynodesdown", "start them; if they are gone for good, run `bellwether forget --down`");
    /// A member has stopped cleanly, and is overdue.
    NodeStopped = "node_stopped": Row::new(Condition, Member, Warning, "node").after_seconds(600)
        .remedy("bellwethernodeoverdue", "start the node, or run `bellwether forget NODE`");
    /// A member has crashed three times within ten minutes.
    NodeCrashing = "node_crashing": Row::new(Condition, Member, Error, "node")
        .remedy("bellwethernoderestarts", "see its log, and the kernel's for a lack of memory");
    /// A second node tries to join with the name of a member.
    DuplicateNodeId = "duplicate_node_id": Row::new(Condition, Member, Error, "address")
        .remedy("the-alert-duplicate_node_id", "stop the second node, or give it another name");
    /// Running nodes have no link with each other.
    LinkMissing = "link_missing": Row::new(Condition, Mesh, Critical, "nodes").after_seconds(10)
        .explained_by(&[Kind::NodeCutOff])
        .remedy("bellwetherlinkdown", "allow UDP between them");
    /// A running node does not confirm the subscriptions of another node.
    BusInstanceUnavailable = "bus_instance_unavailable": Row::new(Condition, Member, Critical, "rule").after_seconds(10)
        .explained_by(LOSSES)
        .remedy("bellwetherinterestunconfirmed", "see its log, and check its load and its network");
    /// Nodes of another mesh have joined.
    MeshesJoined = "meshes_joined": Row::new(Condition, Mesh, Error, "nodes").after_seconds(60)
        .remedy("bellwethermeshesjoined", "stop them, and give their mesh a secret of its own");
    /// A zone that was reached before does not answer.
    ZoneUnreachable = "zone_unreachable": Row::new(Condition, Mesh, Critical, "from").after_seconds(10)
        .explained_by(&[Kind::NodeCutOff])
        .remedy("the-alerts-about-zones", "check its relays, and the network between the zones");
    /// The line from a zone is too slow for its messages.
    ZoneSlow = "zone_slow": Row::new(Condition, Mesh, Warning, "from")
        .remedy("the-alerts-about-zones", "subscribe to less of that zone, or get a faster line");
    /// Nodes in two zones have the same name.
    ZoneDuplicateNames = "zone_duplicate_names": Row::new(Condition, Mesh, Error, "from")
        .remedy("the-alerts-about-zones", "give one of the nodes another name");
    /// Processors, memory or disk of a host are getting scarce.
    ResourceWarning = "resource_warning": Row::new(Condition, OwnNode, Warning, "threshold").after_seconds(60)
        .remedy("the-alerts-resource_critical-and-resource_warning", "find what uses the resource, or give the host more");
    /// Processors, memory or disk of a host are used up.
    ResourceCritical = "resource_critical": Row::new(Condition, OwnNode, Critical, "threshold").after_seconds(60)
        .remedy("the-alerts-resource_critical-and-resource_warning", "find what uses the resource, or give the host more");
    /// The disk with the data directory takes no writes.
    DiskFailing = "disk_failing": Row::new(Condition, OwnNode, Error, "node")
        .remedy("bellwetherdiskfails", "make space, or check the disk");
    /// Writes to the data directory take seconds.
    DiskSlow = "disk_slow": Row::new(Condition, OwnNode, Warning, "node")
        .remedy("bellwetherdiskslow", "find what else uses the disk, or move the data directory");
    /// A node could not write its data directory at its start, and keeps stored instances in memory.
    DataDirUnwritable = "data_dir_unwritable": Row::new(Condition, OwnNode, Error, "instances")
        .remedy("bellwethernotstored", "let the node's user write its data directory, and restart the node");
    /// A data directory has data of a former name of its node.
    FormerName = "former_name": Row::new(Condition, OwnNode, Warning, "former_names")
        .remedy("the-alert-former_name", "start the node with its former name, or delete that data");
    /// The clock of a node differs from the clocks of most nodes.
    ClockDrift = "clock_drift": Row::new(Condition, OwnNode, Warning, "ahead_ms").after_seconds(30)
        .remedy("bellwetherclockdrifts", "synchronise the clock of its host");
    /// The certificate of a node's listeners expires soon.
    CertificateExpiring = "certificate_expiring": Row::new(Condition, OwnNode, Warning, "expires_at")
        .remedy("bellwethercertificateexpires", "renew the certificate");
    /// A token that is in use expires soon.
    TokenExpiring = "token_expiring": Row::new(Condition, Client, Warning, "expires_at")
        .remedy("bellwethertokenexpires", "give the client a new token");
    /// An instance carries far more messages than usual.
    BusVolumeHigh = "bus_volume_high": Row::new(Condition, OwnNode, Warning, "rule")
        .remedy("the-alert-bus_volume_high", "find the publisher, or raise `volume_floor` in `[alerting]`");
    /// Many attempts to publish fail.
    BusPublicationsFailed = "bus_publications_failed": Row::new(Condition, OwnNode, Error, "rule")
        .remedy("bellwetherpublishrefused", "see the errors that the publishers get");
    /// The buffer of a subscription stays nearly full, or overflows.
    BusConsumerLagging = "bus_consumer_lagging": Row::new(Condition, OwnNode, Warning, "rule").after_seconds(10)
        .remedy("bellwetherslowsubscriber", "let the client read faster, or subscribe to less");
    /// Subscriptions were ended because they read too slowly.
    BusConsumerDisconnected = "bus_consumer_disconnected": Row::new(Condition, OwnNode, Warning, "rule")
        .remedy("bellwethersubscriptionsdisconnected", "let the client read faster, or subscribe to less");
    /// A service is unhealthy or silent.
    ServiceHealthFailure = "service_health_failure": Row::new(Condition, Client, Error, "status").after_seconds(30)
        .remedy("the-alert-service_health_failure", "repair it; if it is gone for good, run `bellwether services NAME --forget`");
    /// A metric is beyond the critical limit of a threshold.
    MetricCritical = "metric_critical": Row::new(Condition, Client, Critical, "rule")
        .remedy("the-alert-metric_critical", "look at the program that publishes it, or change the threshold");
    /// A circuit breaker refuses calls.
    CircuitBreakerOpen = "circuit_breaker_open": Row::new(Condition, OwnNode, Warning, "service")
        .remedy("bellwetherbreakeropen", "repair the service that the breaker protects");
    /// A named subscription has failed, and its deliveries wait.
    SubscriptionFailed = "subscription_failed": Row::new(Condition, Mesh, Error, "event")
        .remedy("bellwethersubscriptionfailed", "start the subscriber again; if it is gone for good, resolve the alert");
    /// A named subscriber has disconnected, and stays away.
    SubscriberAbsent = "subscriber_absent": Row::new(Condition, Mesh, Warning, "subscription_name").after_seconds(60)
        .explained_by(LOSSES)
        .remedy("the-alert-subscriber_absent", "start the subscriber again; if it is gone for good, resolve the alert");
    /// Jobs wait, and their work group has no worker.
    WorkersAbsent = "workers_absent": Row::new(Condition, Mesh, Error, "pending").after_seconds(60)
        .explained_by(LOSSES)
        .remedy("bellwethergroupidle", "start a worker; if the work is no longer needed, delete the group");
    /// Retention has deleted messages before their work group was done with them.
    JobsDeleted = "jobs_deleted": Row::new(Event, Mesh, Error, "deleted")
        .remedy("bellwethergrouplosesmessages", "publish them again; to prevent it, start more workers, or keep more messages");
    /// A node has lost jobs that waited in its memory, or has left with them.
    WorkLost = "work_lost": Row::new(Event, Mesh, Critical, "groups")
        .remedy("the-alert-work_lost", "publish them again");
    /// Runs of a process wait for a person.
    ProcessStuck = "process_stuck": Row::new(Condition, Mesh, Error, "stream")
        .remedy("the-alert-process_stuck", "see `bellwether processes runs PROCESS --stuck`");
    /// Requests to a webhook or an on-call service fail.
    EndpointFailing = "endpoint_failing": Row::new(Condition, Mesh, Error, "endpoint")
        .remedy("the-alerts-endpoint_failing-and-endpoint_disabled", "see `bellwether endpoints`, and repair the receiver");
    /// A node has given up on an endpoint.
    EndpointDisabled = "endpoint_disabled": Row::new(Condition, Mesh, Error, "endpoint")
        .remedy("the-alerts-endpoint_failing-and-endpoint_disabled", "repair the receiver, and enable the endpoint");
    /// The home of a stream has none of its files, and too few copies can be reached.
    StreamLost = "stream_lost": Row::new(Condition, Mesh, Critical, "stream").after_seconds(15)
        .remedy("bellwetherstreamlost", "start the nodes that have copies, or restore a backup");
    /// The home of a stream cannot open its files.
    StreamFailed = "stream_failed": Row::new(Condition, Mesh, Error, "stream").after_seconds(15)
        .remedy("bellwetherstreamlost", "check the disk of its home");
    /// The home of a stream does not answer.
    StreamAway = "stream_away": Row::new(Condition, Mesh, Error, "stream").after_seconds(15)
        .explained_by(LOSSES)
        .remedy("bellwetherstreamaway", "start its home");
    /// Most voters of a stream are away.
    StreamNoMajority = "stream_no_majority": Row::new(Condition, Mesh, Error, "stream").after_seconds(15)
        .explained_by(LOSSES)
        .remedy("bellwetherstreamnomajority", "start its voters");
    /// Messages of a stream are damaged, and no copy has them.
    StreamDamaged = "stream_damaged": Row::new(Condition, Mesh, Critical, "stream")
        .remedy("bellwetherstreamdamaged", "start a node that has a copy, or restore a backup");
    /// The streams of a home are near their common limit, or near the end of the disk.
    StreamLowSpace = "stream_low_space": Row::new(Condition, Mesh, Warning, "stream")
        .remedy("bellwetherstreamslowonspace", "purge, limit or move the largest streams");
    /// A stream is near a limit at which it refuses appends.
    StreamNearLimit = "stream_near_limit": Row::new(Condition, Mesh, Warning, "stream")
        .remedy("bellwetherstreamnearlimit", "raise the limit, or remove messages");
    /// A stream has fewer copies than it should.
    StreamCopiesMissing = "stream_copies_missing": Row::new(Condition, Mesh, Error, "stream").after_seconds(60)
        .explained_by(LOSSES)
        .remedy("bellwetherstreamcopiesmissing", "start the nodes that keep them, or add a node");
    /// A stream has gone on without messages that one node had.
    StreamBranched = "stream_branched": Row::new(Event, Mesh, Error, "stream")
        .remedy("the-alerts-stream_branched-and-stream_renamed", "read the branch, append what is missing, and delete the branch");
    /// Both sides of a cut have created a stream of the same name.
    StreamRenamed = "stream_renamed": Row::new(Event, Mesh, Error, "stream")
        .remedy("the-alerts-stream_branched-and-stream_renamed", "read the renamed stream, append what is missing, and delete it");
}
