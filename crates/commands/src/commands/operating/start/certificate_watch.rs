//! Notices when a certificate of the listeners is replaced on disk, as certbot and cert-manager do.

use std::time::Duration;

use bellwether::config::TlsFiles;
use tokio::time::{Interval, MissedTickBehavior, interval};

use super::files::{Stamp, stamp};

/// Interval between checks of the files.
const PERIOD: Duration = Duration::from_millis(500);

/// The certificates and their keys, each `None` if it does not exist.
type Stamps = Vec<Option<Stamp>>;

/// Compares the files with how they were before.
pub(super) struct CertificateWatch {
    ticks: Interval,
    /// At the previous check.
    last: Option<Stamps>,
    /// When they were last reported as replaced.
    reported: Option<Stamps>,
}

impl CertificateWatch {
    /// Starts watching. Must be called on a tokio runtime.
    pub(super) fn new() -> Self {
        let mut ticks = interval(PERIOD);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self {
            ticks,
            last: None,
            reported: None,
        }
    }

    /// Waits until the files may have been replaced. Also returns once at the beginning, for a change since the node
    /// has read them. Waits forever without files. Cancel safe.
    pub(super) async fn replaced(&mut self, files: Vec<&TlsFiles>) {
        if files.is_empty() {
            return std::future::pending().await;
        }
        loop {
            self.ticks.tick().await;
            let paths = Vec::from_iter(
                files
                    .iter()
                    .flat_map(|files| [files.certificate.clone(), files.key.clone()]),
            );
            let stamp_of = |path| std::fs::metadata(path).ok().map(|metadata| stamp(&metadata));
            let Ok(found) =
                tokio::task::spawn_blocking(move || Stamps::from_iter(paths.into_iter().map(stamp_of))).await
            else {
                continue;
            };
            // The files are written one after the other, so wait until neither has changed for one period.
            let is_at_rest = self.last.replace(found.clone()).as_ref() == Some(&found);
            if is_at_rest && self.reported != self.last {
                self.reported = Some(found);
                return;
            }
        }
    }
}
