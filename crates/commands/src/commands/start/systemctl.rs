//! Asks systemd about one unit.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, ensure};
use rustix::time::{ClockId, clock_gettime};
use tokio::process::Command;

const OF_UNIT: &str = "--property=LoadState,ActiveState,SubState,UnitFileState,Result,NRestarts,Job,StatusText,ActiveEnterTimestampMonotonic";

/// What `systemctl show` prints: lines of `NAME=VALUE`.
#[derive(Debug)]
pub(super) struct Properties(pub(super) String);

impl Properties {
    /// It has no time limit. Cancelling it kills `systemctl`.
    pub(super) async fn of_unit(unit: &str) -> anyhow::Result<Self> {
        Self::show(&[OF_UNIT, "--", unit]).await
    }

    async fn show(arguments: &[&str]) -> anyhow::Result<Self> {
        let mut command = Command::new("systemctl");
        // It needs neither the secret nor the socket for notifications.
        command
            .env_clear()
            .envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
        command
            .arg("show")
            .args(arguments)
            .stdin(Stdio::null())
            .kill_on_drop(true);
        let output = command.output().await.context("cannot run `systemctl`")?;
        // In a chroot, it prints no property and succeeds.
        ensure!(
            output.status.success() && output.stdout.contains(&b'='),
            "cannot ask systemd: {}",
            String::from_utf8_lossy(&output.stderr).trim()
        );
        Ok(Self(String::from_utf8_lossy(&output.stdout).into_owned()))
    }

    /// Empty if the unit has no such property.
    pub(super) fn get(&self, name: &str) -> &str {
        let mut lines = self.0.lines();
        lines
            .find_map(|line| line.strip_prefix(name)?.strip_prefix('='))
            .unwrap_or_default()
    }

    /// As `systemctl is-active` means it.
    pub(super) fn is_active(&self) -> bool {
        matches!(self.get("ActiveState"), "active" | "reloading" | "refreshing")
    }

    /// How often systemd has restarted the unit since somebody last started it.
    pub(super) fn restarts(&self) -> u32 {
        self.get("NRestarts").parse().unwrap_or(0)
    }

    /// When the unit last became active, by the clock of [`since_boot`].
    pub(super) fn started_at(&self) -> Duration {
        Duration::from_micros(self.get("ActiveEnterTimestampMonotonic").parse().unwrap_or(0))
    }
}

/// Whether the host is shutting down.
pub(super) async fn is_host_stopping() -> anyhow::Result<bool> {
    Ok(Properties::show(&["--property=SystemState"]).await?.get("SystemState") == "stopping")
}

/// The monotonic clock of systemd.
pub(super) fn since_boot() -> Duration {
    clock_gettime(ClockId::Monotonic).try_into().unwrap_or_default()
}
