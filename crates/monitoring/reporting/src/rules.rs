//! Monitoring rules: node failures, alerts, thresholds, health, circuit breakers.
//!
//! Pure and synchronous: no sockets, no tasks, no clock. Time is passed in as the [`Duration`](std::time::Duration)
//! since some fixed moment, and the actions are returned. Nothing here publishes. Event names and default limits follow
//! ExESDB Gater, the PubSub system of the Elixir event store ExESDB, where it defines them.
//!
//! In reading order:
//!
//! - [`cluster_watch`]: nodes that join, leave, fail and recover, and which node announces it.
//! - [`losses`]: members that are lost together, and which side of a cut reports what.
//! - [`peer_troubles`]: missing links and other trouble with peers that run.
//! - [`lateness`]: when a node doubts itself, and reports nothing about others.
//! - [`mesh_identity`]: whether two meshes were joined by mistake.
//! - [`bus_rules`]: alerts about an instance's publishers, consumers and message volume.
//! - [`resources`]: alerts about the host's CPU, memory and file systems.
//! - `mounts`, `units`: which file systems count, and which units of systemd are in trouble.
//! - [`series`]: the last value of each metric, by its labels.
//! - `look_alikes`: warnings about messages that look like reports, and have no effect.
//! - [`threshold`]: configurable limits on metrics.
//! - [`alert_book`]: the life cycle of alerts.
//! - [`keeping`]: when a node publishes a problem as an alert.
//! - `silences`, `paging`: the bounds of silences, and which alerts they and the routes of on-call services select.
//! - `common_cause`: the alerts that page as one incident.
//! - [`breaker`]: a circuit breaker.
//! - [`subscription_health`]: the health of store subscriptions, from the events that their proxies report.
//! - [`store_settings`]: the settings by which each store is monitored.
//! - [`absences`]: named subscribers that have disconnected and stay away.
//! - [`services`]: the last health of each service of a node, and when it is due for an alert.
//! - `trends`: the last hour and the stored periods of series, and their courses.
//! - [`subsystems`]: which subsystems are ready.
//! - [`emission`]: whether and how fast events are delivered to a subscription, given its health, and the queue of
//!   those held back.
//! - [`log_level`], [`log_record`]: the severity and the parts of a log entry.
//! - [`log_filter`]: which log entries are published.
//! - [`log_summary`]: log counts and the most frequent errors of a period.

// Input from other processes must never make this one panic.
#![cfg_attr(not(test), deny(clippy::indexing_slicing, clippy::panic, clippy::string_slice))]

pub mod backends;
pub mod cluster_watch;
pub mod lateness;
pub mod losses;
pub mod mesh_identity;
pub mod peer_troubles;

pub mod bus_rules;
pub(crate) mod mounts;
pub mod resources;
pub mod series;
pub mod stale_failures;
pub mod threshold;
#[doc(hidden)]
pub mod units;

pub mod alert_book;
pub(crate) mod common_cause;
#[doc(hidden)]
pub mod keeping;
pub(crate) mod paging;
pub(crate) mod silences;

pub mod absences;
pub mod breaker;
pub mod emission;
pub mod log_filter;
pub mod log_level;
pub mod log_record;
pub mod log_summary;
#[doc(hidden)]
pub mod look_alikes;
#[doc(hidden)]
pub mod services;
pub mod store_settings;
pub mod subscription_health;
pub mod subsystems;
#[doc(hidden)]
pub mod trends;

mod truncated;
mod wildcard;
