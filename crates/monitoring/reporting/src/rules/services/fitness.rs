//! Whether a service is fit to get requests, and at which port.

use std::collections::BTreeMap;

use bellwether_message::views::ServiceStatus;
use serde_json::{Map, Value};

use super::{Entry, ServiceTable};

/// What the results of a service in this epoch say.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Fitness {
    /// There is no result yet.
    #[default]
    Unchecked,
    /// The last result was bad.
    Unfit,
    /// Its check has passed once since it failed. A service that fails now and then stays out.
    Recovering,
    /// It is healthy or degraded.
    Fit,
}

/// The port that the details of a report name, as a number or as text.
pub(super) fn port_in(details: &Map<String, Value>) -> Option<u16> {
    let port = details.get("port")?;
    let number = port.as_u64().or_else(|| port.as_str()?.trim().parse().ok())?;
    u16::try_from(number).ok().filter(|port| *port > 0)
}

impl Entry {
    /// Its port and fitness, if it has a port.
    pub fn as_backend(&self) -> Option<(u16, Fitness)> {
        self.port.map(|port| (port, self.fitness))
    }

    /// Call it before the entry gets this status. A program knows best whether it is ready, and may say so only once.
    pub(super) fn note_fitness(&mut self, status: ServiceStatus, is_check: bool) {
        self.fitness = match status {
            ServiceStatus::Healthy | ServiceStatus::Degraded if is_check && self.status.is_failing() => {
                Fitness::Recovering
            }
            ServiceStatus::Healthy | ServiceStatus::Degraded => Fitness::Fit,
            _ => Fitness::Unfit,
        };
    }
}

impl ServiceTable {
    /// The services on this host that have a port, each with that and its fitness.
    pub fn ports(&self, host: &str) -> BTreeMap<String, (u16, Fitness)> {
        let of_entry = |entry: &Entry| {
            // Before the program has named its checks, the stored port holds.
            let port = self.check(&entry.key()).map_or(entry.port, |check| check.port)?;
            Some((entry.service.clone(), (port, entry.fitness)))
        };
        self.entries()
            .filter(|entry| entry.node == host)
            .filter_map(of_entry)
            .collect()
    }
}
