//! Reports, problems and snapshots.

pub(crate) mod disk_alerts;
pub(crate) mod os_process;
pub(crate) mod problems;
pub(crate) mod reporting;
pub(crate) mod snapshot;
