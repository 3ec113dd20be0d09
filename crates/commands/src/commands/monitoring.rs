//! Commands for health, logs, metrics, alerts and pages.

pub(crate) mod alerts;
pub(crate) mod breaker;
pub(crate) mod broadcast;
pub(crate) mod endpoints;
pub(crate) mod health;
pub(crate) mod integration;
pub(crate) mod logs;
pub(crate) mod metrics;
pub(crate) mod run;
pub(crate) mod services;
pub(crate) mod silence;
pub(crate) mod subsystems;
pub(crate) mod thresholds;
