//! Hints for keys that are unknown or in the wrong table.

use bellwether_message::Instance;

use crate::access::{ACCESS_KEYS, PRINCIPAL_KEYS};
use crate::definition::Definition;
use crate::endpoints::ENDPOINT;
use crate::error::hint;
use crate::instance::INSTANCE;
use crate::integration::{INTEGRATION, is_table, tables};
use crate::layer::NODE;
use crate::origin::without_index;
use crate::thresholds::THRESHOLD;

/// Returns the instance with this name, else a hint. Prefixed names such as `ex_esdb_audit` are refused, so that a file
/// cannot contain the same instance twice.
pub(super) fn instance(name: &str) -> Result<Instance, String> {
    let meant = match name.parse::<Instance>() {
        Ok(instance) if instance.name() == name => return Ok(instance),
        Ok(instance) => Some(instance),
        Err(error) => error.meant(),
    };
    Err(match meant {
        Some(instance) => format!("did you mean `{instance}`?"),
        None => format!("the instances are {}", Instance::ALL.map(Instance::name).join(", ")),
    })
}

/// Hint for a key outside all tables.
pub(super) fn above_the_tables(key: &str) -> String {
    if let Ok(instance) = key.parse::<Instance>() {
        let table = format!("the table of that instance is `instances.{instance}`");
        return match keys_named(key).as_slice() {
            [] => table,
            keys => format!("{table}, and its reporter is {}", keys.join(" or ")),
        };
    }
    let rest = [
        "instances",
        "tags",
        "checks",
        "endpoints",
        "thresholds",
        "access",
        "limits",
        "resources",
    ]
    .into_iter()
    .chain(tables());
    elsewhere(key).unwrap_or_else(|| hint("", key, NODE.iter().map(Definition::name).chain(rest)))
}

/// Hint for a key of the table at `path`, which has the keys `known`.
pub(super) fn in_table<'a>(path: &str, key: &str, known: impl Iterator<Item = &'a str>) -> String {
    // Other programs have checks with `interval = "10s"`.
    if path.starts_with("checks.") && ["interval", "timeout"].contains(&key) {
        return format!("write `{key}_ms`, which also takes a unit: {key}_ms = \"10s\"");
    }
    elsewhere(key).unwrap_or_else(|| hint(&format!("{}.", without_index(path)), key, known))
}

/// Hint for a key of the table `access`.
pub(super) fn in_access(key: &str) -> String {
    if PRINCIPAL_KEYS.contains(&key) {
        return format!("`{key}` belongs in a table [[access.principals]]");
    }
    elsewhere(key).unwrap_or_else(|| hint("access.", key, ACCESS_KEYS))
}

/// Hint for a key of a principal.
pub(super) fn in_principal(key: &str) -> String {
    elsewhere(key).unwrap_or_else(|| hint("access.principals.", key, PRINCIPAL_KEYS))
}

/// Names the table to which a key belongs, if it is valid there.
fn elsewhere(key: &str) -> Option<String> {
    if is_key(NODE, key) {
        return Some(format!("`{key}` belongs above the first [table] of the file"));
    }
    if is_table(key) || key == "tags" {
        return Some(format!("[{key}] is a top-level table"));
    }
    if is_key(INSTANCE, key) {
        return Some(format!(
            "it belongs in the table of an instance, such as `instances.events.{key}`"
        ));
    }
    if is_key(THRESHOLD, key) {
        return Some(format!("`{key}` belongs in a table [[thresholds]]"));
    }
    if is_key(ENDPOINT, key) {
        return Some(format!("`{key}` belongs in a table [[endpoints]]"));
    }
    match keys_named(key).as_slice() {
        [] => None,
        keys => Some(format!("there is {}", keys.join(" and "))),
    }
}

fn is_key<T>(definitions: &[Definition<T>], key: &str) -> bool {
    definitions.iter().any(|definition| definition.key == key)
}

/// The dotted keys of all settings with this name, in backticks.
fn keys_named(name: &str) -> Vec<String> {
    let named = INTEGRATION.iter().filter(|definition| definition.name() == name);
    named.map(|definition| format!("`{}`", definition.key)).collect()
}
