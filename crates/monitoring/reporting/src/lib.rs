//! Reports of a node about itself and its mesh, and the workflows on it: typed broadcasts, alerts, thresholds, the
//! health of subscriptions, the emitters of event stores and a bridge for logs.
//!
//! The [rules] have no I/O, tasks or clock. This crate observes a node, asks the rules
//! and publishes the results. It uses the [broker](bellwether_broker) and the [mesh](bellwether_mesh) of the node
//! through a [`ReportingNode`]; the package `bellwether` has its methods on `Node`.

pub mod alerts;
#[doc(hidden)]
pub mod audit;
mod context;
pub mod emitters;
pub mod integration;
pub mod log_bridge;
pub mod metrics;
mod node;
#[doc(hidden)]
pub mod register;
mod reporters;
pub mod rules;
pub mod services;
pub mod subscription_health;
pub mod subsystems;
#[doc(hidden)]
pub mod systemctl;
#[doc(hidden)]
pub mod trends;

pub use self::context::InstanceInfo;
pub use self::node::ReportingNode;
#[doc(hidden)]
pub use self::reporters::health::usable_memory;
