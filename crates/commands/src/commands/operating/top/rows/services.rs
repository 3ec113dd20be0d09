//! The services of the mesh.

use bellwether_client::Service;
use bellwether_problems::Check;

use super::super::cell::Cell;
use super::super::mesh::Mesh;
use super::{Health, Row};
use crate::service_list::worst_hosts;

pub(in crate::commands::operating::top) fn row(mesh: &Mesh, service: &Service) -> Row {
    let counts = service.counts;
    let mut cells = vec![Cell::text(&service.service), Cell::text(service.status.name())];
    let numbers = [
        counts.unhealthy + counts.silent,
        counts.degraded,
        counts.unknown,
        counts.healthy,
    ];
    cells.extend(numbers.map(Cell::count));
    cells.push(Cell::text(&worst_hosts(service).unwrap_or_default()));
    let health = Health::of(
        mesh.problems()
            .filter(|problem| problem.check == Check::Services && problem.subject == service.service),
    );
    Row { cells, health }
}
