//! The table of problems. The name of a kind is the type of its alert, and must not change.

use bellwether_message::Severity::{Critical, Error, Info, Warning};
use bellwether_message::named;

use crate::About::{Client, Member, Mesh, OwnNode};
use crate::Course::{Condition, Event};
use crate::{Check, Level, Row};

/// The kinds that say that nodes cannot be reached.
const LOSSES: &[Kind] = &[
    Kind::NodeCutOff,
    Kind::NodeFailure,
    Kind::LinkMissing,
    Kind::ZoneUnreachable,
];

// Reasons why a kind has no alert.
const PASSES: &str = "it is normal for a while after a node has started or joined";
const SETUP: &str = "it follows from how an operator has set up the mesh";
const WORKS: &str = "its subject still works, and has an alert when it fails";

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
        .doctor(Check::Members, Level::Warning,
            "messages published there do not arrive here, and what only those disks have is missing")
        .prometheus(&["NodeDown", "MemberDown", "NodeMissing"])
        .remedy("bellwethermemberdown", "start the host, or its node; if it is gone for good, run `bellwether forget NODE`");
    /// Nodes have lost most of the mesh.
    NodeCutOff = "node_cut_off": Row::new(Condition, Mesh, Critical, "node").after_seconds(5)
        .doctor(Check::Members, Level::Warning, "what the other nodes publish does not arrive there")
        .prometheus(&["ViewsDiffer"])
        .remedy("the-alert-node_cut_off", "check their network, and whether the other hosts run");
    /// More than five members were lost together.
    NodesLost = "nodes_lost": Row::new(Condition, Mesh, Critical, "remedy").after_seconds(5)
        .doctor(Check::Members, Level::Warning,
            "messages published there do not arrive here, and what only those disks have is missing")
        .prometheus(&["ManyNodesDown"])
        .remedy("bellwethermanynodesdown", "start them; if they are gone for good, run `bellwether forget --down`");
    /// A member has stopped cleanly, and is overdue.
    NodeStopped = "node_stopped": Row::new(Condition, Member, Warning, "node").after_seconds(600)
        .doctor(Check::Members, Level::Warning,
            "what only its disk has is missing: messages, and jobs of work groups that wait")
        .prometheus(&["NodeOverdue"])
        .remedy("bellwethernodeoverdue", "start the host, or its node; if it is gone for good, run `bellwether forget NODE`");
    /// A member has crashed three times within ten minutes.
    NodeCrashing = "node_crashing": Row::new(Condition, Member, Error, "node")
        .prometheus(&["NodeRestarts"])
        .remedy("bellwethernoderestarts", "see its log, and the kernel's for a lack of memory");
    /// A second node tries to join with the name of a member.
    DuplicateNodeId = "duplicate_node_id": Row::new(Condition, Member, Error, "address")
        .doctor(Check::Names, Level::Critical, "the second node with a name cannot join the mesh, and ends")
        .remedy("the-alert-duplicate_node_id",
            "stop the second node, or give it another name; if it replaces the first, `bellwether forget NODE` lets it in once that is gone");
    /// Nodes run a release before 0.9.0, and are refused.
    NodeTooOld = "node_too_old": Row::new(Condition, Mesh, Error, "refused")
        .doctor(Check::Versions, Level::Critical, "no messages are exchanged between these nodes and the upgraded ones")
        .remedy("the-alert-node_too_old", "upgrade all nodes to 0.9.0 first, or stop all and upgrade them together");
    /// Running nodes have no link with each other.
    LinkMissing = "link_missing": Row::new(Condition, Mesh, Critical, "nodes").after_seconds(10)
        .explained_by(&[Kind::NodeCutOff])
        .doctor(Check::Links, Level::Critical, "without a link no messages are exchanged, although both nodes are alive")
        .prometheus(&["LinkDown", "LinkHalfUp"])
        .remedy("bellwetherlinkdown",
            "allow UDP between them, or start the seeds with --carry and allow TCP to them; can others dial the address in \
             `advertise`, and is the secret the same on both?");
    /// A running node does not confirm the subscriptions of another node.
    BusInstanceUnavailable = "bus_instance_unavailable": Row::new(Condition, Member, Critical, "rule").after_seconds(10)
        .explained_by(LOSSES)
        .prometheus(&["InterestUnconfirmed"])
        .remedy("bellwetherinterestunconfirmed", "see its log, and check its load and its network");
    /// Nodes of another mesh have joined.
    MeshesJoined = "meshes_joined": Row::new(Condition, Mesh, Error, "nodes").after_seconds(60)
        .prometheus(&["MeshesJoined"])
        .remedy("bellwethermeshesjoined",
            "give the nodes of one mesh another `cluster`, restart them together, and run `bellwether doctor \
             --remove-foreign`");
    /// A zone that was reached before does not answer.
    ZoneUnreachable = "zone_unreachable": Row::new(Condition, Mesh, Critical, "from").after_seconds(10)
        .explained_by(&[Kind::NodeCutOff])
        .doctor(Check::Zones, Level::Critical,
            "messages of that zone do not arrive; they follow once it is back, as far as its nodes retain them")
        .remedy("the-alerts-about-zones",
            "start its nodes, or allow UDP from all nodes of one zone to all nodes of the other; is the secret the same \
             there? If it is gone for good, run `bellwether forget --zone ZONE`");
    /// The line from a zone is too slow for its messages.
    ZoneSlow = "zone_slow": Row::new(Condition, Mesh, Warning, "from")
        .doctor(Check::Zones, Level::Warning, "messages of that zone arrive late, or not at all")
        .remedy("the-alerts-about-zones", "subscribe to less of that zone, or get a faster line");
    /// Nodes in two zones have the same name.
    ZoneDuplicateNames = "zone_duplicate_names": Row::new(Condition, Mesh, Error, "from")
        .doctor(Check::Zones, Level::Warning, "messages of these nodes do not arrive")
        .remedy("the-alerts-about-zones", "give one of the nodes another name");
    /// Processors, memory or disk of a host are getting scarce.
    ResourceWarning = "resource_warning": Row::new(Condition, OwnNode, Warning, "threshold").after_seconds(60)
        .remedy("the-alerts-resource_critical-and-resource_warning", "find what uses the resource, or give the host more");
    /// Processors, memory or disk of a host are used up.
    ResourceCritical = "resource_critical": Row::new(Condition, OwnNode, Critical, "threshold").after_seconds(60)
        .remedy("the-alerts-resource_critical-and-resource_warning", "find what uses the resource, or give the host more");
    /// A unit of systemd has failed, or keeps restarting.
    UnitFailing = "unit_failing": Row::new(Condition, OwnNode, Warning, "unit").after_seconds(60)
        .remedy("the-alert-unit_failing", "read the logs of the units that `systemctl --failed` lists on that host");
    /// A node cannot measure a file system, or cannot ask systemd.
    HostUnwatched = "host_unwatched": Row::new(Condition, OwnNode, Warning, "part").after_seconds(60)
        .remedy("the-alert-host_unwatched", "try `df` and `systemctl --failed` on that host, as the user of the node");
    /// The disk with the data directory takes no writes.
    DiskFailing = "disk_failing": Row::new(Condition, OwnNode, Error, "node")
        .doctor(Check::Disks, Level::Critical,
            "that node stores nothing; its streams go to other voters, and streams without voters refuse appends")
        .prometheus(&["DiskFails"])
        .remedy("bellwetherdiskfails",
            "make room if the disk is full (`df -h`), or else look for its errors (`dmesg`); the node tries it again every five seconds");
    /// Writes to the data directory take seconds.
    DiskSlow = "disk_slow": Row::new(Condition, OwnNode, Warning, "node")
        .doctor(Check::Disks, Level::Warning,
            "appends and publishers wait for it; a write that takes five seconds moves the streams of that node away")
        .prometheus(&["DiskSlow"])
        .remedy("bellwetherdiskslow",
            "look for other programs that use the disk (`iostat -x 1`), and check it (`dmesg`, `smartctl`)");
    /// The disk with the data directory has too little free space for history.
    HistoryNoRoom = "history_no_room": Row::new(Condition, OwnNode, Warning, "node").after_seconds(30)
        .doctor(Check::Disks, Level::Warning, "that node keeps neither its new logs nor copies of those of other hosts")
        .remedy("the-alert-history_no_room", "make space on the disk with `data_dir`, or set `history_bytes = 0` on that node");
    /// A node could not write its data directory at its start, and keeps stored instances in memory.
    DataDirUnwritable = "data_dir_unwritable": Row::new(Condition, OwnNode, Error, "instances")
        .doctor(Check::Storage, Level::Warning, "what the node has published there is lost when it stops")
        .prometheus(&["NotStored"])
        .remedy("bellwethernotstored",
            "let the node's user write its data directory, and restart the node; or set `storage = \"memory\"` for these \
             instances");
    /// A data directory has data of a former name of its node.
    FormerName = "former_name": Row::new(Condition, OwnNode, Warning, "former_names")
        .doctor(Check::Names, Level::Warning,
            "messages, work groups and streams are stored under the name of their node, and its name has changed")
        .remedy("the-alert-former_name",
            "start the node with its former name, or move the folders with that name out of its data directory");
    /// The clock of a node differs from the clocks of most nodes.
    ClockDrift = "clock_drift": Row::new(Condition, OwnNode, Warning, "ahead_ms").after_seconds(30)
        .prometheus(&["ClockDrifts"])
        .remedy("bellwetherclockdrifts", "synchronise the clock of its host");
    /// The certificate of a node's listeners expires soon.
    CertificateExpiring = "certificate_expiring": Row::new(Condition, OwnNode, Warning, "expires_at")
        .prometheus(&["CertificateExpires"])
        .remedy("bellwethercertificateexpires", "renew the certificate");
    /// The certificate of a site that a node checks expires soon.
    SiteCertificateExpiring = "site_certificate_expiring": Row::new(Condition, Client, Warning, "expires_at")
        .doctor(Check::Services, Level::Warning, "clients refuse a site whose certificate has expired")
        .remedy("the-alert-site_certificate_expiring", "renew the certificate, and reload the server that shows it");
    /// A node has refused to reload its configuration.
    ReloadRefused = "reload_refused": Row::new(Condition, OwnNode, Warning, "node")
        .doctor(Check::Alerts, Level::Warning, "the changes do not apply, and the node may not start again")
        .remedy("the-alert-reload_refused", "correct the error that the node's log names, and reload again");
    /// The key file of a node differs from the keys that the node uses.
    KeysNotLoaded = "keys_not_loaded": Row::new(Condition, OwnNode, Warning, "node")
        .doctor(Check::Alerts, Level::Warning, "the node trusts its former keys, and may be refused after its next start")
        .remedy("the-alert-keys_not_loaded", "finish the step with `bellwether keys` on that host, or reload its node");
    /// The unit that ships the journal of a host is stopped, or its records are refused.
    JournalNotShipped = "journal_not_shipped": Row::new(Condition, OwnNode, Warning, "unit").after_seconds(30)
        .doctor(Check::Alerts, Level::Warning, "`bellwether logs` lacks the new records of that host")
        .remedy("the-alert-journal_not_shipped", "see `systemctl status bellwether-journal` on that host");
    /// A node refuses clients, or takes messages or connections from clients that stall, for lack of room.
    ClientsLimited = "clients_limited": Row::new(Condition, OwnNode, Warning, "node")
        .remedy("the-alert-clients_limited", "find the clients that stall with `bellwether subscribers`, or raise `client_memory_bytes`, or the limits of connections, memory and files");
    /// A node without access control serves requests that a proxy has forwarded.
    OpenToProxy = "open_to_proxy": Row::new(Condition, OwnNode, Warning, "node")
        .doctor(Check::Alerts, Level::Warning, "whoever reaches that proxy can read all messages, and stop the node")
        .remedy("the-alert-open_to_proxy", "point the proxy at `team_url`, or add `[access]`; if it has a login of its own, set `forwarded_requests = false` in `[alerting]`");
    /// A token that is in use expires soon.
    TokenExpiring = "token_expiring": Row::new(Condition, Client, Warning, "expires_at")
        .prometheus(&["TokenExpires"])
        .remedy("bellwethertokenexpires", "give the client a new token");
    /// An instance carries far more messages than usual.
    BusVolumeHigh = "bus_volume_high": Row::new(Condition, OwnNode, Warning, "rule")
        .remedy("the-alert-bus_volume_high", "find the publisher, or raise `volume_floor` in `[alerting]`");
    /// Many attempts to publish fail.
    BusPublicationsFailed = "bus_publications_failed": Row::new(Condition, OwnNode, Error, "rule")
        .prometheus(&["PublishRefused"])
        .remedy("bellwetherpublishrefused", "see the errors that the publishers get");
    /// The buffer of a subscription stays nearly full, or overflows.
    BusConsumerLagging = "bus_consumer_lagging": Row::new(Condition, OwnNode, Warning, "rule").after_seconds(10)
        .doctor(Check::Subscriptions, Level::Warning, "a subscriber loses messages when its buffer is full, or memory for clients is short")
        .prometheus(&["QueueNearlyFull"])
        .remedy("bellwetherslowsubscriber", "let the client read faster, or subscribe to less");
    /// Subscriptions were ended because they read too slowly.
    BusConsumerDisconnected = "bus_consumer_disconnected": Row::new(Condition, OwnNode, Warning, "rule")
        .prometheus(&["SubscriptionsDisconnected"])
        .remedy("bellwethersubscriptionsdisconnected", "let the client read faster, or subscribe to less");
    /// A service is unhealthy or silent.
    ServiceHealthFailure = "service_health_failure": Row::new(Condition, Client, Error, "status").after_seconds(30)
        .doctor(Check::Services, Level::Warning, "it has reported so, has stopped to report, or its check fails")
        .remedy("the-alert-service_health_failure", "read its logs with `bellwether logs --host=HOST --service=UNIT -n 50`");
    /// A service works, but not well, or its check exits with 1.
    ServiceDegraded = "service_degraded": Row::new(Condition, Client, Warning, "grace_ms").after_seconds(30)
        .doctor(Check::Services, Level::Warning, "it has reported so, or its check has")
        .remedy("the-alert-service_degraded", "see `bellwether services NAME`");
    /// A service runs nowhere, because its hosts were shut down and are overdue.
    ServiceStopped = "service_stopped": Row::new(Condition, Mesh, Error, "stopped_at").after_seconds(600)
        .doctor(Check::Services, Level::Warning, "no host that runs has this service")
        .remedy("the-alert-service_stopped",
            "start one of its hosts; if they are gone for good, run `bellwether forget NODE`");
    /// A metric is beyond the critical limit of a threshold.
    MetricCritical = "metric_critical": Row::new(Condition, Client, Critical, "rule")
        .remedy("the-alert-metric_critical", "look at the program or host that it is about, or change the threshold");
    /// A metric is beyond the warning limit of a threshold.
    MetricWarning = "metric_warning": Row::new(Condition, Client, Warning, "rule")
        .remedy("the-alert-metric_warning", "look at the program or host that it is about, or change the threshold");
    /// A node leaves out series, numbers or labels.
    SeriesLimit = "series_limit": Row::new(Condition, OwnNode, Warning, "metric_name").after_seconds(60)
        .remedy("the-alert-series_limit", "take ids and long texts out of the names and tags of that metric");
    /// A circuit breaker refuses calls.
    CircuitBreakerOpen = "circuit_breaker_open": Row::new(Condition, OwnNode, Warning, "service")
        .doctor(Check::Subscriptions, Level::Warning, "programs are told not to call the service")
        .prometheus(&["BreakerOpen"])
        .remedy("bellwetherbreakeropen", "repair the service that the breaker protects");
    /// A named subscription has failed, and its deliveries wait.
    SubscriptionFailed = "subscription_failed": Row::new(Condition, Mesh, Error, "event")
        .doctor(Check::Subscriptions, Level::Warning, "its messages are held back")
        .prometheus(&["SubscriptionFailed"])
        .remedy("bellwethersubscriptionfailed", "start the subscriber again; if it is gone for good, resolve the alert");
    /// A named subscriber has disconnected, and stays away.
    SubscriberAbsent = "subscriber_absent": Row::new(Condition, Member, Warning, "subscription_name").after_seconds(60)
        .explained_by(LOSSES)
        .remedy("the-alert-subscriber_absent", "start the subscriber again; if it is gone for good, resolve the alert");
    /// Jobs wait, and their work group has no worker.
    WorkersAbsent = "workers_absent": Row::new(Condition, Mesh, Error, "pending").after_seconds(60)
        .explained_by(LOSSES)
        .doctor(Check::Groups, Level::Warning, "the messages pile up, until their publishers are refused or retention deletes them")
        .prometheus(&["GroupIdle"])
        .remedy("bellwethergroupidle", "start a worker; if the work is no longer needed, delete the group");
    /// A node keeps half as many messages for a stream or work group as it may.
    SpoolFilling = "spool_filling": Row::new(Condition, OwnNode, Error, "consumer")
        .doctor(Check::Groups, Level::BySeverity,
            "at the limit, publishers on `events` are refused, and on other instances new messages are lost")
        .remedy("the-alert-spool_filling",
            "start the workers or the stream's home, or repair the webhook's receiver; delete what nobody needs");
    /// Retention has deleted messages before their work group was done with them.
    JobsDeleted = "jobs_deleted": Row::new(Event, Mesh, Error, "deleted")
        .doctor(Check::Groups, Level::Warning,
            "retention has deleted them, their spool was full, or its file is damaged")
        .prometheus(&["GroupLosesMessages"])
        .remedy("bellwethergrouplosesmessages",
            "publish them again; to prevent it, start more workers, or keep more messages");
    /// A node has lost messages that were still needed, or has left with them.
    WorkLost = "work_lost": Row::new(Event, Mesh, Critical, "groups")
        .doctor(Check::Groups, Level::Warning, "these jobs are never worked on")
        .remedy("the-alert-work_lost",
            "if the node had stopped cleanly, start it with its data directory, and the work goes on; otherwise publish \
             the messages again. Then end the alert with `bellwether ack KEY --resolution done`");
    /// Runs of a process wait for a person.
    ProcessStuck = "process_stuck": Row::new(Condition, Mesh, Error, "stream")
        .doctor(Check::Processes, Level::Warning, "these runs are neither done nor undone")
        .remedy("the-alert-process_stuck", "see `bellwether processes runs PROCESS --stuck`");
    /// Requests to a webhook or an on-call service fail.
    EndpointFailing = "endpoint_failing": Row::new(Condition, Mesh, Error, "endpoint")
        .doctor(Check::Endpoints, Level::Warning, "the receiver gets no messages or alerts")
        .remedy("the-alerts-endpoint_failing-and-endpoint_disabled", "see `bellwether endpoints`, and repair the receiver");
    /// A node has given up on an endpoint.
    EndpointDisabled = "endpoint_disabled": Row::new(Condition, Mesh, Error, "endpoint")
        .doctor(Check::Endpoints, Level::Warning, "the receiver gets no messages or alerts")
        .remedy("the-alerts-endpoint_failing-and-endpoint_disabled", "repair the receiver, and enable the endpoint");
    /// The home of a stream has none of its files, and too few copies can be reached.
    StreamLost = "stream_lost": Row::new(Condition, Mesh, Critical, "stream").after_seconds(15)
        .doctor(Check::Streams, Level::Critical, "requests to it fail")
        .prometheus(&["StreamLost"])
        .remedy("bellwetherstreamlost", "start the nodes that have copies, or restore a backup");
    /// The home of a stream cannot open its files.
    StreamFailed = "stream_failed": Row::new(Condition, Mesh, Error, "stream").after_seconds(15)
        .doctor(Check::Streams, Level::BySeverity, "requests to it fail")
        .prometheus(&["StreamLost"])
        .remedy("bellwetherstreamlost", "check the disk of its home");
    /// The home of a stream does not answer.
    StreamAway = "stream_away": Row::new(Condition, Mesh, Error, "stream").after_seconds(15)
        .explained_by(LOSSES)
        .doctor(Check::Streams, Level::BySeverity, "requests to it fail")
        .prometheus(&["StreamAway"])
        .remedy("bellwetherstreamaway", "start its home");
    /// Most voters of a stream are away.
    StreamNoMajority = "stream_no_majority": Row::new(Condition, Mesh, Error, "stream").after_seconds(15)
        .explained_by(LOSSES)
        .doctor(Check::Streams, Level::Critical, "requests to it fail")
        .prometheus(&["StreamNoMajority"])
        .remedy("bellwetherstreamnomajority", "start its voters");
    /// Messages of a stream are damaged, and no copy has them.
    StreamDamaged = "stream_damaged": Row::new(Condition, Mesh, Critical, "stream")
        .doctor(Check::Streams, Level::Critical, "requests to it fail")
        .prometheus(&["StreamDamaged"])
        .remedy("bellwetherstreamdamaged", "start a node that has a copy, or restore a backup");
    /// The streams of a home are near their common limit, or near the end of the disk.
    StreamLowSpace = "stream_low_space": Row::new(Condition, Mesh, Warning, "stream")
        .doctor(Check::Streams, Level::BySeverity, "appends fail at the limit")
        .prometheus(&["StreamsLowOnSpace", "StreamsOutOfSpace"])
        .remedy("bellwetherstreamslowonspace", "purge, limit or move the largest streams");
    /// A stream is near a limit at which it refuses appends.
    StreamNearLimit = "stream_near_limit": Row::new(Condition, Mesh, Warning, "stream")
        .doctor(Check::Streams, Level::BySeverity, "appends fail at the limit")
        .prometheus(&["StreamNearLimit", "StreamFull"])
        .remedy("bellwetherstreamnearlimit", "raise the limit, or remove messages");
    /// A stream has fewer copies than it should.
    StreamCopiesMissing = "stream_copies_missing": Row::new(Condition, Mesh, Error, "stream").after_seconds(90)
        .explained_by(LOSSES)
        .doctor(Check::Streams, Level::Warning, "appends may fail, and it may not survive the loss of its home")
        .prometheus(&["StreamCopiesMissing"])
        .remedy("bellwetherstreamcopiesmissing", "start the nodes that keep them, or add a node");
    /// A stream has gone on without messages that one node had.
    StreamBranched = "stream_branched": Row::new(Event, Mesh, Error, "stream")
        .remedy("the-alerts-stream_branched-and-stream_renamed",
            "read the branch, append what is missing, and delete the branch");
    /// Both sides of a cut have created a stream of the same name.
    StreamRenamed = "stream_renamed": Row::new(Event, Mesh, Error, "stream")
        .remedy("the-alerts-stream_branched-and-stream_renamed",
            "read the renamed stream, append what is missing, and delete it");

    // Only the judge finds the following kinds.

    /// The alert of a program, or a problem that only a later release knows.
    Other = "other": Row::without_alert(Mesh, Warning, "its alert has a type of its own")
        .prometheus(&["AlertsOpen"])
        .remedy("bellwetheralertsopen",
            "`bellwether alerts --details` has the context; `bellwether ack KEY --resolution done` ends an alert");
    /// A list of facts could not be read, or not completely.
    NotChecked = "not_checked": Row::without_alert(Mesh, Warning, "it concerns one request")
        .doctor(Check::Node, Level::Unknown, "there may be further problems")
        .remedy("problems-without-an-alert", "try again, on another host, or with a token that may see everything");
    /// The host of the node that was asked lacks the node's address.
    AddressLost = "address_lost": Row::without_alert(OwnNode, Critical, "the other nodes raise `node_failure`")
        .doctor(Check::Address, Level::Critical,
            "other hosts cannot reach the node, and it cannot reach them: they are not at fault")
        .remedy("bellwethernodenotready",
            "compare `ip address` and `ip route` with `listen`; that may also be an interface (eth0), a subnet, or \
             0.0.0.0:7400, with which the node follows its host");
    /// A node has not joined its mesh yet.
    NodeNotReady = "node_not_ready": Row::without_alert(Member, Warning, PASSES)
        .doctor(Check::Node, Level::Warning,
            "messages from other nodes may not reach it, and its messages may not reach them")
        .prometheus(&["NodeNotReady"])
        .remedy("bellwethernodenotready",
            "correct what keeps it from its seeds, or wait some seconds if it has just started");
    /// A member is suspected to be down, or sends no snapshots.
    NodeSilent = "node_silent": Row::without_alert(Member, Warning, "`node_failure` follows if the member is down")
        .doctor(Check::Members, Level::Warning, "its problems are not known, and its messages may not arrive")
        .remedy("bellwethermemberdown",
            "check its host: does the node run (`systemctl status bellwether`), and what is in its log?");
    /// Nodes run different versions.
    VersionsDiffer = "versions_differ": Row::without_alert(Mesh, Info, "every upgrade causes it")
        .doctor(Check::Versions, Level::Warning,
            "nodes of different versions work together, but the features of the newer version do not work on all of \
             them")
        .prometheus(&["VersionsDiffer"])
        .remedy("bellwetherversionsdiffer", "finish the upgrade, one host after the other");
    /// NATS listeners read the same subject differently.
    NatsSubjectsDiffer = "nats_subjects_differ": Row::without_alert(Mesh, Warning, SETUP)
        .doctor(Check::Nats, Level::Warning,
            "clients of these nodes do not hear each other on subjects such as `metrics.cpu` or `events.new`")
        .remedy("problems-without-an-alert",
            "give `nats_own_subjects` the same value on all nodes, and restart the nodes that you change");
    /// Paths between nodes carry only the smallest packets.
    PacketsSmall = "packets_small": Row::without_alert(Mesh, Info, SETUP)
        .doctor(Check::Mtu, Level::Warning,
            "only the smallest packets that QUIC needs get through, so the same messages take more packets")
        .remedy("problems-without-an-alert",
            "allow larger UDP packets on that path (tunnels, VPN, firewalls that drop ICMP), or raise its MTU");
    /// Links between other nodes depend on one carrier.
    SingleCarrier = "single_carrier": Row::without_alert(Mesh, Warning, SETUP)
        .doctor(Check::Links, Level::Warning, "while that carrier is away, these nodes get no messages of each other")
        .remedy("problems-without-an-alert", "start a second seed with --carry, and allow TCP to its port");
    /// Two zones know each other only from a third.
    ZonesApart = "zones_apart": Row::without_alert(Mesh, Warning, SETUP)
        .doctor(Check::Zones, Level::Warning, "subscriptions, searches and work groups in one of them lack the other")
        .remedy("problems-without-an-alert",
            "let UDP into one of the two, or make them one zone; `bellwether forget --zone ZONE` removes a zone that is gone");
    /// Members of a mesh with zones have no zone.
    ZoneNotSet = "zone_not_set": Row::without_alert(Mesh, Warning, SETUP)
        .doctor(Check::Zones, Level::Warning,
            "these nodes exchange messages only with the nodes that they are linked with themselves")
        .remedy("problems-without-an-alert", "update them, and set `zone` there");
    /// A node cannot write or read the messages of instances on disk.
    NotStored = "not_stored": Row::without_alert(OwnNode, Error,
            "`disk_failing` or `bus_publications_failed` tells of refused writes")
        .doctor(Check::Storage, Level::BySeverity, "publishers are refused, or replays wait")
        .prometheus(&["NotStored"])
        .remedy("bellwethernotstored",
            "see the node's log for the error, and check the disk with `data_dir`; the node then continues by itself");
    /// The size limit of history deletes logs that are younger than a day.
    HistoryCutShort = "history_cut_short": Row::without_alert(OwnNode, Warning, "new logs are still kept, and nothing else fails")
        .doctor(Check::History, Level::Warning, "the earlier logs of all services of that host are deleted, too")
        .remedy("problems-without-an-alert",
            "make that service log less, or raise `history_bytes`; history takes at most a tenth of its disk");
    /// Files of an instance are damaged.
    FilesDamaged = "files_damaged": Row::without_alert(OwnNode, Warning, "copies mend them, and otherwise readers get a gap")
        .doctor(Check::Storage, Level::Warning,
            "replays report the damaged messages in them as a gap, unless another node has a copy")
        .remedy("problems-without-an-alert",
            "check the disk (`dmesg`); `bellwether store verify` lists the damaged messages");
    /// The folder of an instance has files that the node does not understand.
    FilesUnknown = "files_unknown": Row::without_alert(OwnNode, Warning, SETUP)
        .doctor(Check::Storage, Level::Warning, "messages in them are not read, and they are never deleted")
        .remedy("problems-without-an-alert",
            "the node's log names their folder and the reason; upgrade the node if they are of a later version, \
             otherwise move them away");
    /// A node fetches messages that its disk lacks from their copies.
    Restoring = "restoring": Row::without_alert(OwnNode, Warning, PASSES)
        .doctor(Check::Storage, Level::Warning,
            "the disk lacks messages that other nodes have; until they are back, replays read them there")
        .remedy("problems-without-an-alert", "keep the other hosts running; if it stays so, start the hosts that are down");
    /// Instances on disk have fewer complete copies than they should.
    CopiesMissing = "copies_missing": Row::without_alert(OwnNode, Warning, PASSES)
        .doctor(Check::Storage, Level::Warning, "messages that exist on one disk only are lost with it")
        .prometheus(&["CopiesMissing"])
        .remedy("bellwethercopiesmissing",
            "wait some minutes; if it stays so, start more hosts or lower `copies`, and set the same `copies` on all \
             hosts");
    /// A node has dropped or refused messages within the last minute.
    MessagesDropped = "messages_dropped": Row::without_alert(OwnNode, Warning,
            "subscribers get a gap, and publishers an error")
        .doctor(Check::Messages, Level::AtMostWarning, "subscribers have not got these messages")
        .prometheus(&["SlowSubscriber", "LinkLosesMessages", "Unverified"])
        .remedy("problems-without-an-alert", "see `bellwether top --view instances`, and the node's log");
    /// The oldest job of a work group has used much of its retention.
    JobsAtRisk = "jobs_at_risk": Row::without_alert(Mesh, Warning,
            "`workers_absent` and `jobs_deleted` tell of its usual cause, and of its result")
        .doctor(Check::Groups, Level::BySeverity, "at the limit, retention deletes jobs, or their spool takes no more")
        .prometheus(&["GroupBehind"])
        .remedy("bellwethergroupbehind",
            "start more workers, or raise `retain_bytes` of the instance, and `retain_age_s` if it is on disk");
    /// A work group has dead letters.
    DeadLetters = "dead_letters": Row::without_alert(Mesh, Warning,
            "each dead letter is a message to which programs can subscribe")
        .doctor(Check::Groups, Level::Warning, "workers could not finish these messages")
        .prometheus(&["DeadLetters"])
        .remedy("bellwetherdeadletters", "see `bellwether groups dead GROUP`, and then give their ids to `bellwether groups again GROUP`");
    /// Messages wait for an endpoint that is paused, or to which no node can send.
    EndpointHeld = "endpoint_held": Row::without_alert(Mesh, Warning, SETUP)
        .doctor(Check::Endpoints, Level::Warning, "the receiver gets no messages or alerts")
        .remedy("problems-without-an-alert",
            "see `bellwether endpoints`; enable the endpoint, or start a node that has its definition");
    /// The mesh has on-call services, and none of them takes the alerts of some services.
    ServicesUnrouted = "services_unrouted": Row::without_alert(Mesh, Warning, SETUP)
        .doctor(Check::Endpoints, Level::Warning, "nobody is called when these services fail")
        .remedy("problems-without-an-alert",
            "add them to the `services` or `tags` of an on-call service with the `severity` \"error\", or define one \
             without a route");
    /// A process cannot go on.
    ProcessHalted = "process_halted": Row::without_alert(Mesh, Warning, "the stream that it cannot use has the alert")
        .explained_by(LOSSES)
        .doctor(Check::Processes, Level::Warning, "its runs wait")
        .remedy("problems-without-an-alert", "check its log and the stream with its events: `bellwether streams`");
    /// The node that keeps the health of a service does not answer.
    ServiceUnknown = "service_unknown": Row::without_alert(Mesh, Warning, "the absent node has the alert")
        .explained_by(LOSSES)
        .doctor(Check::Services, Level::Warning, "the service may have gone with its host")
        .remedy("bellwethermemberdown", "start the host, or its node; if it is gone for good, run `bellwether forget NODE`");
    /// Some deliveries to a named subscription fail.
    SubscriptionDegraded = "subscription_degraded": Row::without_alert(Mesh, Warning, WORKS)
        .doctor(Check::Subscriptions, Level::Warning, "its messages may be slowed down")
        .remedy("bellwethersubscriptionfailed", "see `bellwether health STORE SUBSCRIPTION`");
    /// Streams could have failover, and have not got their default copies.
    StreamUnprotected = "stream_unprotected": Row::without_alert(Mesh, Warning, PASSES)
        .doctor(Check::Streams, Level::Warning, "they cannot be used while their home is away")
        .remedy("problems-without-an-alert",
            "wait if the copies are being filled. Otherwise check that three nodes are up to date and have \
             `stream_votes` on, or choose a number, which may also be 0");
    /// Streams have most of their voters in one domain.
    StreamVotersCrowded = "stream_voters_crowded": Row::without_alert(Mesh, Warning, SETUP)
        .doctor(Check::Streams, Level::Warning,
            "if that domain fails, the other voters cannot elect a home, and appends fail")
        .remedy("problems-without-an-alert",
            "add a node in another domain, so that there are at least three domains; the mesh spreads the voters by \
             itself where it can");
}
