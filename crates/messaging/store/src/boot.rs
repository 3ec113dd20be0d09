//! Tells one boot of the host from another.

/// Identifies the present boot of the host, also in containers; `None` on other systems than Linux.
pub fn boot_id() -> Option<String> {
    let id = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    Some(id.trim().to_owned())
}
