//! Tests with real processes, mostly three nodes: normal operation, nodes that come and go, publishing with
//! confirmations, resumed subscriptions, and unauthenticated peers.

// With the attribute, clippy treats the shared code of the tests as test code.
#[cfg(test)]
mod processes {
    mod alerts;
    mod checks;
    mod client_threads;
    mod config_reload;
    mod copies;
    mod data_directory;
    mod draining;
    mod endpoints;
    mod event_types;
    mod exactness;
    mod hosts;
    mod idle_streams;
    mod jobs;
    mod joining;
    mod logs;
    mod membership;
    mod networks;
    mod orders;
    #[cfg(target_os = "linux")]
    mod problems;
    mod publishing;
    mod reporting;
    mod resuming;
    mod rolling_upgrade;
    mod service_manager;
    mod services;
    mod silences;
    mod storage;
    mod streams;
    mod team;
    mod trends;
    mod unauthenticated_peers;
    mod zones;
}
