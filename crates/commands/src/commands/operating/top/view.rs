//! The views of `bellwether top`: their columns, their order, and which rows they have. Pure.

use bellwether_client::Snapshot;
use bellwether_message::named;
use bellwether_message::views::roster::LifeState;
use bellwether_problems::MemberCount;
use tokio::time::Instant;

use super::cell::Cell;
use super::mesh::Mesh;
use super::rows::{Row, groups, hosts, instances, members, services, streams, subscribers, text_columns};
use super::state::Sort;
use crate::output::printable;
use crate::table::TextColumn;

/// The columns that hold text; all others hold numbers.
const TEXT_COLUMNS: [&str; 18] = [
    "NODE", "STATE", "PROBLEMS", "VERSION", "INSTANCE", "PATTERNS", "CLIENT", "GROUP", "NAME", "KIND", "HOME",
    "COPIES", "SERVICE", "STATUS", "WHERE", "HOST", "MOUNT", "TAGS",
];
/// The columns that only terminals get: scripts know the other columns by their place.
const FOR_PEOPLE: [&str; 2] = ["PROBLEMS", "CLIENT"];

named! {
    #[derive(clap::ValueEnum)]
    pub(crate) enum View {
        /// The nodes of the mesh
        Members = "members",
        /// The ten instances, summed over the mesh
        Instances = "instances",
        /// The subscriber that is furthest behind, for each node and instance
        Subscribers = "subscribers",
        /// The work groups, summed over the mesh
        Groups = "groups",
        /// The streams and buckets, those with problems first
        Streams = "streams",
        /// The health of the services, those that fail first
        Services = "services",
        /// The hosts, with the use of their processors, memory and fullest disk
        Hosts = "hosts",
    }
}

impl View {
    /// The column titles. Rates are per second.
    pub(crate) fn titles(self) -> Vec<&'static str> {
        let titles = match self {
            Self::Members => {
                "NODE,STATE,PROBLEMS,UPTIME,PUBLISHED/s,RECEIVED/s,DELIVERED/s,DROPPED/s,LINKS,RTT,LOST/s,CPU,MEMORY,\
                 FILES,ALERTS,VERSION"
            }
            Self::Instances => {
                "INSTANCE,NODE,PUBLISHED/s,DELIVERED/s,FORWARDED/s,RECEIVED/s,DROPPED/s,DROPPED,SUBSCRIPTIONS,QUEUED,\
                 DEEPEST,BACKLOG,BYTES,ON DISK,REACHES BACK"
            }
            Self::Subscribers => "NODE,INSTANCE,PATTERNS,WAITING,OF,FULL,CLIENT,ALL QUEUED,SUBSCRIPTIONS,DROPPED/s",
            Self::Groups => "GROUP,NODE,PENDING,UNANSWERED,DONE/s,REPEATED/s,DEAD,OLDEST,RETENTION,WORKERS",
            Self::Streams => "NAME,KIND,HOME,STATE,COPIES,MESSAGES,BYTES,FILES,LIMIT",
            Self::Services => "SERVICE,STATUS,FAILING,DEGRADED,UNKNOWN,HEALTHY,WHERE",
            Self::Hosts => "HOST,STATE,CPU,MEMORY,DISK,MOUNT,PROBLEMS,TAGS",
        };
        titles.split(',').collect()
    }

    /// The table of these rows, as text.
    pub(super) fn table(self, rows: &[Row], is_terminal: bool) -> Vec<TextColumn> {
        let titles = self.titles();
        let columns = text_columns(titles.iter().map(|title| (*title).to_owned()), rows);
        let shown = columns
            .into_iter()
            .zip(titles)
            .filter(|(_, title)| is_terminal || !FOR_PEOPLE.contains(title));
        shown.map(|(column, _)| column).collect()
    }

    /// The default sort order.
    pub(crate) fn default_sort(self) -> Sort {
        let (column, descending) = match self {
            Self::Members | Self::Hosts => (0, false),
            Self::Instances => (2, true),
            Self::Subscribers => (5, true),
            Self::Groups | Self::Services => (2, true),
            Self::Streams => (3, false),
        };
        Sort { column, descending }
    }

    /// The order by the column with this title, ignoring case: numbers in descending order, text from a to z.
    pub(crate) fn sort_by(self, title: &str) -> Option<Sort> {
        let titles = self.titles();
        let column = titles.iter().position(|known| known.eq_ignore_ascii_case(title))?;
        let descending = !TEXT_COLUMNS.contains(&titles[column]);
        Some(Sort { column, descending })
    }

    /// The rows, unsorted. Instances and groups are summed over the mesh or, if `per_node` is set, listed for each
    /// node.
    pub(super) fn rows(self, mesh: &Mesh, per_node: bool, now: Instant) -> Vec<Row> {
        let nodes: Vec<_> = mesh.reporting(now).collect();
        match self {
            Self::Members => members::rows(mesh, now),
            Self::Hosts => hosts::rows(mesh),
            Self::Instances => instances::rows(&nodes, per_node),
            Self::Subscribers => nodes.into_iter().flat_map(subscribers::rows).collect(),
            Self::Groups => groups::rows(mesh, &nodes, per_node),
            Self::Streams => mesh.facts.lists.streams.iter().flatten().map(streams::row).collect(),
            Self::Services => mesh
                .facts
                .lists
                .services
                .services
                .iter()
                .map(|service| services::row(mesh, service))
                .collect(),
        }
    }
}

/// A summary of the mesh: the number of nodes, their publish rate, how many are silent, stopped or down, and the
/// services that fail.
pub(super) fn summary(mesh: &Mesh, now: Instant) -> String {
    let nodes = match mesh.judgement.members {
        MemberCount { up, all } if up < all => format!("{up} of {all}"),
        _ => mesh.present(now).count().to_string(),
    };
    let silent = mesh.present(now).filter(|known| known.is_silent(now)).count() + mesh.unreported().len();
    let published = mesh
        .reporting(now)
        .filter_map(|known| known.rate(|snapshot: &Snapshot| snapshot.instances.iter().map(|of| of.published).sum()));
    let published = Cell::rate(published.reduce(|one, other| one + other));
    let mut text = format!("{nodes} nodes, {} published/s", published.text);
    let lasting = || mesh.absent().filter(|life| !life.is_ephemeral);
    let absent = |state: LifeState| (lasting().filter(|life| life.state == state).count(), state.name());
    for (count, state) in [(silent, "silent"), absent(LifeState::Stopped), absent(LifeState::Down)] {
        if count > 0 {
            text += &format!(", {count} {state}");
        }
    }
    let failing = mesh
        .facts
        .lists
        .services
        .services
        .iter()
        .filter(|service| service.status.is_failing());
    match Vec::from_iter(failing.map(|service| printable(&service.service)))[..] {
        [] => text,
        [ref only] => format!("{text}, the service {only} fails"),
        ref several => format!("{text}, {} services fail", several.len()),
    }
}
