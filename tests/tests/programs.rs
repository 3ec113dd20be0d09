//! Tests that start real processes. They are one program, since each program compiles parts of the node again.

/// Meshes of mostly three nodes: normal operation, nodes that come and go, the last release, and stored data.
// With the attribute, clippy treats the shared code of the tests as test code.
#[cfg(test)]
mod processes {
    mod accounts;
    mod alerts;
    mod bad_input;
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
    mod last_release;
    mod locks;
    mod logs;
    mod member_watch;
    mod membership;
    mod networks;
    mod operators;
    mod orders;
    #[cfg(target_os = "linux")]
    mod problems;
    mod publishing;
    mod reporting;
    mod resuming;
    mod revoked_tokens;
    mod rolling_upgrade;
    #[cfg(target_os = "linux")]
    mod secret;
    mod service_manager;
    mod services;
    mod silences;
    mod storage;
    mod stored;
    mod streams;
    mod team;
    mod too_old;
    mod trends;
    mod unauthenticated_peers;
    mod user_names;
    mod zones;
}

/// Fault scenarios: real processes under load, with an injected fault. Each writes a history, which the checker verifies.
#[cfg(test)]
mod scenarios {
    mod crash;
    mod crowd;
    mod flood;
    mod load;
    mod one_way;
    mod outages;
    mod partition;
    mod pause;
    mod slow_client;
    mod slow_subscriber;
    mod stop;
}
