//! Waits for host names in the configuration that have no address yet.

use std::time::Duration;

use bellwether::Config;
use bellwether::config::ConfigError;
use tokio::time::{Instant, sleep};

use crate::failure::Failure;
use crate::runtime::{self, StopSignals};
use crate::settings::Settings;
use crate::systemd::Systemd;

/// Delay before the second attempt to resolve the names. It doubles with every further one, up to the maximum.
const RETRY_AFTER: Duration = Duration::from_secs(1);
const MAX_RETRY_AFTER: Duration = Duration::from_secs(15);
/// Interval at which a name that still has no address is logged again.
const LOG_AGAIN_AFTER: Duration = Duration::from_secs(600);

/// The configuration to start with.
pub(super) struct Resolved {
    pub(super) config: Config,
    /// The signals since the wait for a name has begun; `None` if there was no need to wait. One that arrived during
    /// the last look-up is still in there.
    pub(super) signals: Option<StopSignals>,
}

/// Resolves the settings. If a host name in them has no address, waits until it has one: when a host boots, its name
/// servers may answer later than the node starts. Returns `None` if the program is asked to stop meanwhile.
pub(super) fn resolve(settings: &Settings) -> Result<Option<Resolved>, Failure> {
    resolve_with(|| settings.resolve())
}

fn resolve_with(mut resolve: impl FnMut() -> Result<Config, Failure>) -> Result<Option<Resolved>, Failure> {
    runtime::block_on(async {
        let mut signals = None;
        let mut wait = RETRY_AFTER;
        let mut logged: Option<Instant> = None;
        loop {
            // May block for seconds, which holds up nothing: no node runs yet.
            let failure = match resolve() {
                Ok(config) => return Ok(Some(Resolved { config, signals })),
                Err(failure) if is_unresolved(&failure) => failure,
                // Not an error of usage, so that a service manager tries again: a VPN may come up later.
                Err(Failure::Usage(error)) if matches!(error.downcast_ref(), Some(ConfigError::UnknownName { .. })) => {
                    return Err(error.into());
                }
                Err(failure) => return Err(failure),
            };
            let signals = match &mut signals {
                Some(signals) => signals,
                None => signals.insert(StopSignals::new()?),
            };
            if logged.is_none_or(|at| at.elapsed() >= LOG_AGAIN_AFTER) {
                let reason = format!("{:#}", failure.into_error());
                tracing::warn!(
                    reason,
                    "waiting for the address of a name before the start; will keep trying"
                );
                Systemd::from_environment().status(&format!("waiting for a name: {reason}"));
                logged = Some(Instant::now());
            }
            tokio::select! {
                _ = signals.next() => return Ok(None),
                () = sleep(wait) => {}
            }
            wait = (wait * 2).min(MAX_RETRY_AFTER);
        }
    })
}

fn is_unresolved(failure: &Failure) -> bool {
    let Failure::Usage(error) = failure else { return false };
    matches!(error.downcast_ref(), Some(ConfigError::Unresolved { .. }))
}

#[cfg(test)]
mod tests {
    use bellwether::NodeId;
    use bellwether::config::Setting;
    use rustix::process::{Signal, getpid, kill_process};

    use super::*;

    #[test]
    fn a_signal_during_the_last_look_up_is_not_lost() {
        let mut look_ups = 0;
        let resolved = resolve_with(|| {
            look_ups += 1;
            let config = Config::new(NodeId::new("a").unwrap());
            if look_ups == 1 {
                return Err(Failure::usage(ConfigError::Unresolved {
                    setting: Setting {
                        key: "listen".to_owned(),
                        origin: config.origin("listen"),
                    },
                    address: "b:7400".to_owned(),
                    source: std::io::ErrorKind::NotFound.into(),
                }));
            }
            kill_process(getpid(), Signal::TERM).unwrap();
            Ok(config)
        });
        let signals = resolved.unwrap().unwrap().signals;
        runtime::block_on(async {
            assert_eq!(signals.unwrap().next().await, "SIGTERM");
            Ok(())
        })
        .unwrap();
    }
}
