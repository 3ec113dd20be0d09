//! The hosts of the mesh, with the use of their processors, their memory and their fullest file system.

use bellwether_message::NodeId;
use bellwether_message::views::HostInfo;

use super::super::cell::Cell;
use super::super::mesh::Mesh;
use super::members::{problems_of, summary};
use super::{Health, Row};
use crate::service_list::tags_text;

pub(in crate::commands::operating::top) fn rows(mesh: &Mesh) -> Vec<Row> {
    let (list, unknown) = (&mesh.hosts, HostInfo::default());
    let without_tags = list.missing.iter().filter(|node| !list.hosts.contains_key(*node));
    let all = list.hosts.iter().chain(without_tags.map(|node| (node, &unknown)));
    all.map(|(node, host)| row(mesh, node, host)).collect()
}

fn row(mesh: &Mesh, node: &NodeId, host: &HostInfo) -> Row {
    let problems = problems_of(mesh, node);
    let cells = vec![
        Cell::text(node.as_str()),
        Cell::text(if mesh.hosts.missing.contains(node) {
            "missing"
        } else {
            "alive"
        }),
        Cell::percent(host.cpu_percent),
        Cell::percent(host.memory_percent),
        Cell::percent(host.disk_percent),
        Cell::text(host.disk_mount.as_deref().unwrap_or_default()),
        Cell::text(&summary(&problems)),
        Cell::text(&tags_text(&host.tags).unwrap_or_default()),
    ];
    Row {
        cells,
        health: Health::of(problems),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_has_its_figures_or_is_named_as_missing() {
        let list = r#"{"missing": ["b", "c"], "hosts": {"b": {"tags": {"role": "db"}},
            "a": {"cpu_percent": 12.2, "memory_percent": 40, "disk_percent": 91, "disk_mount": "/srv"}}}"#;
        let mut mesh = Mesh::default();
        mesh.hosts = serde_json::from_str(list).unwrap();
        let shown = |row: Row| Vec::from_iter(row.cells.into_iter().map(|cell| cell.text)).join(" ");
        assert_eq!(
            Vec::from_iter(rows(&mesh).into_iter().map(shown)),
            [
                "a alive 12 % 40 % 91 % /srv - -",
                "b missing - - - - - role=db",
                "c missing - - - - - -"
            ]
        );
    }
}
