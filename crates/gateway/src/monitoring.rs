//! The routes of health, logs, metrics, alerts and pages, and the dashboard.

pub(crate) mod alerts;
pub(crate) mod broadcast;
pub(crate) mod cause;
pub(crate) mod circuit_breaker;
pub(crate) mod dashboard;
pub(crate) mod endpoints;
pub(crate) mod integration;
pub(crate) mod otlp;
pub(crate) mod problems;
pub(crate) mod series;
pub(crate) mod services;
pub(crate) mod silences;
pub(crate) mod subscription_health;
pub(crate) mod subsystems;
pub(crate) mod team;
pub(crate) mod thresholds;
