//! `bellwether config`: checks and shows the configuration that a node would start with.

use bellwether::config::EXAMPLE;
use clap::{Args, Subcommand};

use crate::commands::start::check_files;
use crate::failure::{Failure, print_warnings};
use crate::output;
use crate::settings::Settings;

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
                let config = settings.resolve()?;
                check_files(&config).map_err(Failure::Usage)?;
                print_warnings(config.warnings());
                "ok\n".to_owned()
            }
            Action::Show { example: true, .. } => EXAMPLE.to_owned(),
            Action::Show { settings, .. } => settings.resolve()?.to_toml(),
        };
        output::write(text)
    }
}
