//! `bellwether config`: checks and shows the configuration that a node would start with.

use std::fs::File;
use std::io::ErrorKind;

use bellwether::config::EXAMPLE;
use clap::{Args, Subcommand};

use crate::commands::operating::start::check_files;
use crate::failure::{Failure, print_stderr, print_warnings};
use crate::output;
use crate::settings::{SERVICE_CONFIG, Settings};

/// Check or show the configuration that a node would start with
#[derive(Debug, Args)]
pub(crate) struct ConfigCommand {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Print `ok`, or the error and where it is (exit code 2)
    Check(Settings),

    /// Print the effective configuration as TOML, each value with its origin, without secrets
    Show {
        /// Print an example file that explains every setting instead
        #[arg(long)]
        example: bool,
        #[command(flatten)]
        settings: Settings,
    },
}

impl ConfigCommand {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let text = match self.action {
            Action::Check(settings) => {
                match settings.has_flags() || settings.file().is_some() {
                    true => check(&settings)?,
                    false => check_service(&settings)?,
                }
                "ok\n".to_owned()
            }
            Action::Show { example: true, .. } => EXAMPLE.to_owned(),
            Action::Show { settings, .. } => settings.resolve()?.to_toml(),
        };
        output::write(text)
    }
}

/// Checks as much of the service's configuration as this user may read. Without a service, checks the environment.
fn check_service(settings: &Settings) -> Result<(), Failure> {
    if let Err(err) = File::open(SERVICE_CONFIG) {
        let exists = err.kind() != ErrorKind::NotFound;
        print_warnings(exists.then(|| format!("{SERVICE_CONFIG} is not checked: {err}; run this with sudo")));
        return check(settings);
    }
    print_stderr(format_args!("checking {SERVICE_CONFIG}"));
    let with_secret = settings.clone().or_of_service();
    if with_secret.file().is_some() {
        return check(&with_secret);
    }
    print_warnings(
        settings
            .with_file_of_service()
            .with_random_secret()
            .resolve()?
            .warnings(),
    );
    print_warnings(["the secret and the other files that it names are not checked; run this with sudo".to_owned()]);
    Ok(())
}

fn check(settings: &Settings) -> Result<(), Failure> {
    let config = settings.resolve()?;
    check_files(&config).map_err(Failure::Usage)?;
    print_warnings(config.warnings());
    Ok(())
}
