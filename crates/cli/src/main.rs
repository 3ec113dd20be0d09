//! The `bellwether` program. Its code is the package `bellwether-commands`, which is optimised for size. This package
//! only links it, optimised for speed, and is all that a new commit has to build again.

use std::process::ExitCode;

use bellwether_cli::Build;

fn main() -> ExitCode {
    bellwether_cli::run(Build {
        version: env!("BUILD_VERSION"),
        commit_seconds: env!("BUILD_TIME").parse().unwrap_or_default(),
    })
}
