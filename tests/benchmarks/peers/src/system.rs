//! The measured systems.

use std::fmt;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use tokio::runtime::{Builder, Runtime};

use crate::version;

/// A system that delivers messages between processes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ValueEnum)]
pub(crate) enum System {
    Bellwether,
    ZenohTcp,
    ZenohQuic,
}

impl System {
    /// The name of the system in tables.
    pub(crate) fn title(self) -> &'static str {
        match self {
            Self::Bellwether => "Bellwether, three nodes",
            Self::ZenohTcp => "Zenoh, three peers, TCP",
            Self::ZenohQuic => "Zenoh, three peers, QUIC",
        }
    }

    /// Version and settings of the system, for readers of the report.
    pub(crate) fn settings(self) -> String {
        let zenoh = format!(
            "Zenoh {}: scouting off, each peer connects to those before it; reliable, congestion control `block`, not \
             express, subscribers are callbacks; the rest by default",
            version::of("zenoh")
        );
        match self {
            Self::Bellwether => {
                "embedded in the three processes, on one thread each; QUIC, mutually authenticated and encrypted; every \
                 message signed once and verified twice; defaults"
                    .to_owned()
            }
            Self::ZenohTcp => format!("embedded; not encrypted, not signed. {zenoh}"),
            Self::ZenohQuic => format!("embedded; encrypted, the listener authenticated; not signed. {zenoh}"),
        }
    }

    /// Creates the runtime of a measured process. Systems may start threads of their own in addition.
    pub(crate) fn runtime(self) -> std::io::Result<Runtime> {
        match self {
            Self::Bellwether => Builder::new_current_thread().enable_all().build(),
            // Zenoh does not support single-threaded runtimes.
            Self::ZenohTcp | Self::ZenohQuic => Builder::new_multi_thread().worker_threads(1).enable_all().build(),
        }
    }
}

/// Formats the name of the system as on the command line.
impl fmt::Display for System {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = self.to_possible_value();
        f.write_str(value.as_ref().map_or("", |value| value.get_name()))
    }
}
