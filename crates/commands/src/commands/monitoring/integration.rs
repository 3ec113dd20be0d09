//! `bellwether integration`: shows, enables or disables a node's broadcast helpers and reporters; lists log filters.

use clap::{Args, Subcommand};

use crate::ask::{Method, NodeOptions};
use crate::failure::Failure;
use crate::table::Columns;

const COLUMNS: Columns = Columns(
    "ENABLED PUBLISHED FAILED HEALTH_EVERY_MS=health_broadcast_interval METRICS_EVERY_MS=metrics_broadcast_interval",
);
const FILTERS: Columns = Columns(
    "FILTER=filter_id TYPE=filter_type VALUE=filter_value ACTION PER_SECOND=metadata/per_second SINCE=timestamp",
);

/// Show, enable or disable a node's broadcast helpers and reporters
#[derive(Debug, Args)]
pub(crate) struct Integration {
    #[command(subcommand)]
    action: Action,
    #[command(flatten)]
    node: NodeOptions,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Show whether helpers and reporters are enabled, the report intervals, and how many broadcasts were published
    Status,
    /// Enable helpers and reporters until the node stops
    Enable,
    /// Disable helpers and reporters until the node stops
    Disable,
    /// List the log filters that are in force in the mesh
    Filters,
}

impl Integration {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let (method, body) = match self.action {
            Action::Status => (Method::Get, ""),
            Action::Enable => (Method::Put, r#"{"enabled":true}"#),
            Action::Disable => (Method::Put, r#"{"enabled":false}"#),
            Action::Filters => return self.node.print_list("/v1/log_filters", FILTERS),
        };
        self.node.ask(method, "/v1/integration", body)?.print_row(COLUMNS)
    }
}
