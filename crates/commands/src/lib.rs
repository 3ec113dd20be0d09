//! The commands of the `bellwether` program, which runs a node, or is a client of one.
//!
//! Contains no delivery logic: `start` and `demo` use [`bellwether::Node`], the other commands call a node's HTTP
//! gateway.

mod arguments;
mod ask;
mod commands;
mod connect;
mod contexts;
mod duration;
mod facts;
mod failure;
mod input;
mod key_socket;
mod lock_notes;
mod logging;
mod message_line;
mod output;
mod own_rights;
mod past;
mod program;
mod runtime;
mod service_list;
mod settings;
mod snapshots;
mod stderr;
mod stream_list;
mod systemd;
mod table;
mod theme;
mod traces;
mod version;
mod watcher;

use std::process::ExitCode;

pub use self::version::Build;

/// Runs the program with the arguments of this process.
pub fn run(build: Build) -> ExitCode {
    let arguments = Vec::from_iter(std::env::args_os());
    if let Some(code) = program::serve_if_meant_to(&arguments) {
        return code;
    }
    build.set_current();
    // Dropped last, also if this thread panics.
    let _last_lines = stderr::LastLines;
    let command = arguments::parse(arguments).unwrap_or_else(|err| err.exit());
    match logging::start(command.default_log_filter()).and_then(|()| command.run()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(),
    }
}
