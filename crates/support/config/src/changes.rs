//! Differences between two configurations, and which of them a running node can apply.

use bellwether_message::Instance;
use serde::Serialize;

use super::Config;
use super::definition::Definition;
use super::instance::{INSTANCE, instance_key};
use super::integration::INTEGRATION;
use super::integration::store_monitoring::STORES;
use super::layer::NODE;
use super::limits::LIMITS;

/// The settings that differ between two configurations, by dotted key as in the file. The tables `access`, `checks`,
/// `endpoints`, `health_monitoring.stores`, `resources`, `tags` and `thresholds` count as one setting each. Secrets and the contents of
/// referenced files are not compared.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Changes {
    /// Changed settings that a running node applies.
    pub live: Vec<String>,
    /// Changed settings that need a restart.
    pub at_restart: Vec<String>,
    /// Number of settings that are equal.
    pub unchanged: usize,
}

impl Changes {
    /// Adds the settings of a table, in their old and new state.
    fn add_table<T>(&mut self, definitions: &[Definition<T>], old: &T, new: &T, key: impl Fn(&str) -> String) {
        for definition in definitions {
            let differs = definition.read(old) != definition.read(new);
            self.add(key(definition.key), differs, definition.options.at_restart);
        }
    }

    fn add(&mut self, key: impl Into<String>, differs: bool, at_restart: bool) {
        match (differs, at_restart) {
            (false, _) => self.unchanged += 1,
            (true, false) => self.live.push(key.into()),
            (true, true) => self.at_restart.push(key.into()),
        }
    }
}

impl Config {
    /// Returns the settings that differ in `newer`.
    pub fn changes(&self, newer: &Self) -> Changes {
        let mut changes = Changes::default();
        // Switching TLS on or off needs a restart, another certificate does not.
        let toggles_tls = self.tls.is_some() != newer.tls.is_some();
        for definition in NODE.iter().filter(|definition| definition.key != "secret_file") {
            let differs = self.shown(definition) != newer.shown(definition)
                || definition.key == "listen" && self.toggles_listen(newer);
            let at_restart = definition.options.at_restart || definition.key.starts_with("tls_") && toggles_tls;
            changes.add(definition.key, differs, at_restart);
        }
        changes.add("access", self.access != newer.access, false);
        changes.add_table(LIMITS, &self.limits.whole(), &newer.limits.whole(), str::to_owned);
        for (instance, (old, new)) in Instance::ALL
            .into_iter()
            .zip(self.instances.iter().zip(&newer.instances))
        {
            changes.add_table(INSTANCE, old, new, |key| instance_key(instance, key));
        }
        let (old, new) = (&self.integration, &newer.integration);
        changes.add_table(INTEGRATION, old, new, str::to_owned);
        if !old.store_monitoring.is_empty() || !new.store_monitoring.is_empty() {
            changes.add(STORES, old.store_monitoring != new.store_monitoring, false);
        }
        if !old.resources.is_empty() || !new.resources.is_empty() {
            changes.add("resources", old.resources != new.resources, false);
        }
        if !old.tags.is_empty() || !new.tags.is_empty() {
            changes.add("tags", old.tags != new.tags, false);
        }
        if !self.checks.is_empty() || !newer.checks.is_empty() {
            changes.add("checks", self.checks != newer.checks, false);
        }
        changes.add("endpoints", self.endpoints != newer.endpoints, false);
        changes.add("thresholds", old.thresholds != new.thresholds, false);
        changes
    }

    /// Returns the configuration in force after a running node has applied the live settings of `newer`; all other
    /// settings, and the secrets, keep their values. Validate the result with [`check`](Self::check): two valid
    /// configurations can have an invalid combination.
    #[must_use]
    pub fn taking_over(&self, newer: &Self) -> Self {
        let mut applied = newer.clone();
        keep(NODE, &mut applied, self);
        applied.on_localhost.clone_from(&self.on_localhost);
        applied.choices.clone_from(&self.choices);
        for (applied, current) in applied.instances.iter_mut().zip(&self.instances) {
            keep(INSTANCE, applied, current);
        }
        if self.tls.is_some() != newer.tls.is_some() {
            applied.tls.clone_from(&self.tls);
        }
        keep(INTEGRATION, &mut applied.integration, &self.integration);
        applied
    }
}

/// Keeps the current values of the settings that need a restart.
fn keep<T>(definitions: &[Definition<T>], applied: &mut T, current: &T) {
    for definition in definitions.iter().filter(|definition| definition.options.at_restart) {
        (definition.copy)(applied, current);
    }
}
