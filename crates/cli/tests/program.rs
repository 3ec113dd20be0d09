//! Runs the program as a user does, and checks exit codes, stdout and stderr.

// `cfg(test)` makes clippy treat the code that the tests share as test code.
#[cfg(test)]
mod program {
    mod alerts;
    mod backup;
    mod catalogue;
    mod config;
    mod contexts;
    mod demo;
    mod doctor;
    mod fake_node;
    mod healthcheck;
    mod history;
    mod keys;
    mod kv;
    mod log;
    mod metrics;
    mod node;
    mod publish;
    mod request;
    mod run;
    mod screen;
    mod shell;
    mod shipping;
    mod store;
    mod stream_problems;
    mod streams;
    mod subscribe;
    mod tail;
    mod token;
    mod top;
    mod trace;
    mod traces;
    mod typed;
    mod usage;
    mod version;
    mod work;
}
