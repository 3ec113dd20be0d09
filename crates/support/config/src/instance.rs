//! The tables `instances`, one for each instance.

use bellwether_broker::{InstanceSettings, Overflow, Storage};
use bellwether_message::{Instance, MAX_PAYLOAD_BYTES};

use super::definition::{Given, layer, within};
use super::error::ConfigError;
use super::origin::Origins;

const MESSAGES_MAX: u64 = 16_777_216;
/// Smallest buffer or backlog: enough for more than a few small messages.
const BYTES_MIN: u64 = 64 << 10;
const BYTES_MAX: u64 = 16 << 30;
/// One year. The limits in messages and bytes are reached long before.
const AGE_S_MAX: u64 = 31_536_000;
/// Smallest size of the files of an instance: 16 files of 1 MiB, of which whole ones are deleted.
const RETAIN_BYTES_MIN: u64 = 16 << 20;
/// 1 PiB, and more messages than that holds.
const RETAIN_MAX: u64 = 1 << 50;
/// More copies would be written more often than read.
const COPIES_MAX: u64 = 16;

layer! {
    /// The settings of one instance, as one layer gave them. `None`: not given in this layer. `bellwether config show`
    /// prints the defaults of each instance.
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    pub struct InstanceLayer(INSTANCE, INSTANCE_EXAMPLE, InstanceSettings) {}

    /// The backlog holds this node's messages for peers that fall behind or reconnect, and for replay. When any of its
    /// three limits is reached, the oldest messages are dropped. Messages in the backlog, 1 to 16777216:
    backlog_messages: u64 = 262144 => backlog_messages { range: within(1, MESSAGES_MAX, "messages"), };

    /// Bytes in the backlog, 65536 to 17179869184 (16 GiB), and at least max_payload_bytes.
    backlog_bytes: u64 = 67108864 => backlog_bytes { range: within(BYTES_MIN, BYTES_MAX, "bytes"), };

    /// Seconds that a message stays in the backlog, 1 to 31536000 (a year).
    backlog_age_s: u64 = 600 => backlog_age { range: within(1, AGE_S_MAX, "seconds"), };

    /// Unread messages that one subscription may buffer, 1 to 16777216. See overflow for what happens beyond that.
    queue_messages: u64 = 32768 => queue_messages { range: within(1, MESSAGES_MAX, "messages"), };

    /// Unread bytes that one subscription may buffer, 65536 to 17179869184 (16 GiB), and at least max_payload_bytes.
    queue_bytes: u64 = 16777216 => queue_bytes { range: within(BYTES_MIN, BYTES_MAX, "bytes"), };

    /// Largest payload that may be published, in bytes, 1 to 16777216 (16 MiB).
    max_payload_bytes: u64 = 1048576 => max_payload_bytes { range: within(1, MAX_PAYLOAD_BYTES as u64, "bytes"), };

    /// What happens when the buffer of a subscription is full. "drop_oldest": the oldest messages are dropped and
    /// reported as a gap. "disconnect": the gap is reported and the subscription ends, so that the client can resume
    /// from the backlogs.
    overflow: String = "drop_oldest" => overflow {};

    /// Where the messages that this node publishes are kept. "memory": in the backlog, and lost in a restart. What a
    /// stream, work group or webhook still needs also waits in a spool in data_dir, and survives a crash.
    /// "disk": in data_dir too. They survive a restart, a publish is acknowledged once its message is synced to the
    /// disk, and the node does not start if data_dir cannot be written. By default alerts, audit and security are on
    /// disk, or in memory if data_dir cannot be written, and all others in memory, until a NATS client creates a stream
    /// on disk there. Use the same on all nodes.
    storage: String = "memory" => storage {
        at_restart: true,
        unset: "disk, or memory if data_dir cannot be written",
    };

    /// Bytes of the files on disk, 16777216 to 1125899906842624 (16 MiB to 1 PiB). Beyond that the oldest are deleted.
    /// With storage = "memory": bytes of each spool, but at least four times backlog_bytes. A full spool takes no more.
    retain_bytes: u64 = 536870912 => retain_bytes { range: within(RETAIN_BYTES_MIN, RETAIN_MAX, "bytes"), };

    /// Seconds after which messages on disk may be deleted, 0 to 3153600000 (a hundred years). 0: only the size
    /// decides.
    retain_age_s: u64 = 0 => retain_age { range: within(0, 100 * AGE_S_MAX, "seconds"), };

    /// Number of newer messages after which those on disk may be deleted, 0 to 1125899906842624. 0: only the size
    /// decides.
    retain_messages: u64 = 0 => retain_messages { range: within(0, RETAIN_MAX, "messages"), };

    /// Number of other nodes that keep a copy on disk of what this node has there, 0 to 16. A node that has lost its
    /// disk gets its messages back from them, and they are read while it is away. Implies storage = "disk". Use the
    /// same on all nodes.
    copies: u64 = 0 => copies {
        range: within(0, COPIES_MAX, "nodes"),
        at_restart: true,
    };
}

/// Returns the dotted key of an instance's setting: `instances.events.queue_bytes`.
pub(super) fn instance_key(instance: Instance, key: &str) -> String {
    format!("instances.{}.{key}", instance.name())
}

impl InstanceLayer {
    /// Validates the settings and stores them in the settings of the instance.
    pub(super) fn resolve(
        self,
        instance: Instance,
        settings: &mut InstanceSettings,
        origins: &Origins,
    ) -> Result<(), ConfigError> {
        let setting = |key: &str| origins.setting(&instance_key(instance, key));
        self.apply(INSTANCE, settings, setting)?;
        if let Some(given) = self.overflow {
            settings.overflow = Overflow::from_name(&given).ok_or_else(|| ConfigError::Overflow {
                setting: setting("overflow"),
                given,
            })?;
        }
        if let Some(given) = self.storage {
            settings.storage = Storage::from_name(&given).ok_or_else(|| ConfigError::Storage {
                setting: setting("storage"),
                given,
            })?;
        } else if settings.copies > 0 {
            settings.storage = Storage::Disk;
        }
        Ok(())
    }
}
