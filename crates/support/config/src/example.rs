//! The example file, put together from the definitions of the keys.

use super::checks::CHECK_EXAMPLE;
use super::endpoints::ENDPOINT_EXAMPLE;
use super::instance::INSTANCE_EXAMPLE;
use super::integration::INTEGRATION_EXAMPLE;
use super::integration::resources::RESOURCE_EXAMPLE;
use super::integration::store_monitoring::STORE_EXAMPLE;
use super::layer::NODE_EXAMPLE;
use super::limits::LIMITS_EXAMPLE;
use super::thresholds::THRESHOLD_EXAMPLE;

const INTRODUCTION: &str = "\
# Bellwether configuration: every key, with its default where it has one.
#
# Everything here is commented out, so this file changes nothing. Remove the `#` before a key to set it. Environment
# variables (BELLWETHER_LISTEN for `listen`, and so on) override this file, and flags (--listen) override both. Check
# your changes with `bellwether config check`; see the result with `bellwether config show`.
#
# Durations and sizes may have a unit, in quotes: \"10s\", \"2m\", \"64MiB\". `~` at the beginning of a path is the home
# directory.

";

const INSTANCES: &str = "\
# Settings of one instance. There are ten: events, system, health, metrics, lifecycle, alerts, audit, diagnostics,
# security and logging, each with a table like this one and its own defaults, which `bellwether config show` prints. The
# environment variables contain the name of the instance: BELLWETHER_EVENTS_QUEUE_MESSAGES.
#[instances.events]

";

const RESOURCES: &str = "\
# Limits of one resource: cpu, memory, disk or inodes. Or of the space and inodes of one mount: [resources.\"/srv/data\"].
# A mount takes missing keys from the resource, and a resource from [reporters]. They can only be set in this file.
#[resources.memory]

";

const STORES: &str = "\
# Settings of the health monitoring for one store, here `orders`. Keys that are left out are taken from the table
# [health_monitoring]. They can only be set in this file, not by variables.
#[health_monitoring.stores.orders]

";

const TAGS_AND_CHECKS: &str = "\
# Tags of this host. `members` and `services` show and filter by them, and its alerts carry them. At most 16, with 512
# bytes together. They can only be set in this file, not by variables. Default: none.
#[tags]
#role = \"web\"

# A check of a service that reports nothing itself, here `shop`. It has exactly one of the keys `http`, `tcp`,
# `command`, `unit` and `every_ms`. At most 256. They can only be set in this file, not by variables. Default: none.
#[checks.shop]

";

const THRESHOLDS: &str = "\
# A threshold rule: a metric is compared with limits, and an alert is raised when it crosses one. Each rule has its own
# table, at most 256. They can only be set in this file, not by variables. Default: none.
#[[thresholds]]

# Only series with all of these labels, such as { queue = \"mail\" }. Default: all series.
#labels = {}

";

const ENDPOINTS: &str = "\
# A system outside the mesh that is sent messages (a webhook) or alerts. Each has its own table, at most 256.
# They can only be set in this file, not by variables. Default: none.
#[[endpoints]]

";

const PARTS: [&str; 17] = [
    INTRODUCTION,
    NODE_EXAMPLE,
    INSTANCES,
    INSTANCE_EXAMPLE,
    INTEGRATION_EXAMPLE,
    RESOURCES,
    RESOURCE_EXAMPLE,
    STORES,
    STORE_EXAMPLE,
    TAGS_AND_CHECKS,
    CHECK_EXAMPLE,
    THRESHOLDS,
    THRESHOLD_EXAMPLE,
    ENDPOINTS,
    ENDPOINT_EXAMPLE,
    LIMITS_EXAMPLE,
    include_str!("access_example.toml"),
];

/// An example configuration file that documents every key with its unit, range and default. All keys are commented out,
/// so the file as it is changes nothing.
pub const EXAMPLE: &str = match std::str::from_utf8(&TEXT) {
    Ok(text) => text,
    Err(_) => panic!("the parts are UTF-8"),
};

#[expect(clippy::large_const_arrays, reason = "it is used once, by reference")]
const TEXT: [u8; BYTES] = joined();

const BYTES: usize = {
    let (mut bytes, mut part) = (0, 0);
    while part < PARTS.len() {
        bytes += PARTS[part].len();
        part += 1;
    }
    bytes
};

/// The parts one after the other. `concat!` accepts no constants.
const fn joined() -> [u8; BYTES] {
    let mut text = [0; BYTES];
    let (mut end, mut part) = (0, 0);
    while part < PARTS.len() {
        let bytes = PARTS[part].as_bytes();
        text.split_at_mut(end)
            .1
            .split_at_mut(bytes.len())
            .0
            .copy_from_slice(bytes);
        end += bytes.len();
        part += 1;
    }
    text
}
