//! `bellwether context`: manages named connections to nodes.

use clap::{Args, Subcommand};
use serde::Serialize;

use crate::arguments;
use crate::connect::{ConnectOptions, Context};
use crate::contexts::{ContextName, Contexts};
use crate::failure::Failure;
use crate::output::{self, Format, Output, OutputOptions};
use crate::runtime::block_on;
use crate::table::{self, Columns};

const COLUMNS: Columns = Columns("CONTEXT SELECTED NODE DESCRIPTION");

/// Manage named connections to nodes
#[derive(Debug, Args)]
pub(crate) struct ContextCommand {
    #[command(subcommand)]
    action: Action,
    #[command(flatten)]
    node: ConnectOptions,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Save `--node`, `--token-file` or `--token`, and `--ca` as a context, replacing one of the same name
    Add {
        /// Name of the context: a-z, 0-9, `-` and `_`
        name: ContextName,
        /// Description to show with the context
        #[arg(long, value_name = "TEXT")]
        description: Option<String>,
    },
    /// List all contexts and which one is selected
    List(OutputOptions),
    /// Show a context without its token
    Show {
        /// Context to show [default: the selected one]
        name: Option<ContextName>,
        #[command(flatten)]
        output: OutputOptions,
    },
    /// Use a context from now on for all commands that name no other node
    Select {
        /// Context to select
        name: ContextName,
    },
    /// Delete a context
    Remove {
        /// Context to delete
        name: ContextName,
    },
    /// Check that one or all contexts are usable
    Validate {
        /// Context to check [default: all]
        name: Option<ContextName>,
        /// Also connect to the node
        #[arg(long)]
        connect: bool,
    },
}

/// A context as it is shown, without its token.
#[derive(Serialize)]
struct ContextJson {
    context: String,
    selected: bool,
    node: Option<String>,
    /// `token`, the path of the token file, or none.
    identity: Option<String>,
    ca: Option<String>,
    description: Option<String>,
}

impl ContextCommand {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let contexts = Contexts::of_user()?;
        match self.action {
            Action::Add { name, description } => {
                let given = self.node.given;
                if given.node.is_none() {
                    return Err(arguments::error("a context needs a node: name it with `--node`"));
                }
                let context = Context {
                    token_file: given.token_file.map(absolute).transpose()?,
                    ca: given.ca.map(absolute).transpose()?,
                    description,
                    ..given
                };
                contexts.add(&name, &context)
            }
            Action::List(output) => list(&contexts, output.format),
            Action::Show { name, output } => show(&contexts, name, output.format),
            Action::Select { name } => contexts.select(&name),
            Action::Remove { name } => contexts.remove(&name),
            Action::Validate { name, connect } => validate(&contexts, name, connect),
        }
    }
}

/// Makes a path absolute, since a context is used from any directory.
fn absolute(path: std::path::PathBuf) -> Result<std::path::PathBuf, Failure> {
    let path = bellwether_text::expand_home(&path).map_err(Failure::usage)?;
    std::path::absolute(&path).map_err(|err| Failure::from(anyhow::Error::new(err)))
}

fn context_json(contexts: &Contexts, name: &ContextName) -> Result<ContextJson, Failure> {
    let context = contexts.read(name)?;
    Ok(ContextJson {
        context: name.to_string(),
        selected: contexts.selected()?.as_ref() == Some(name),
        node: context.node.map(|node| node.to_string()),
        identity: match context.token {
            Some(_) => Some("token".to_owned()),
            None => context.token_file.map(|path| path.display().to_string()),
        },
        ca: context.ca.map(|path| path.display().to_string()),
        description: context.description,
    })
}

fn list(contexts: &Contexts, format: Format) -> Result<(), Failure> {
    let names = contexts.names()?;
    let all = names
        .iter()
        .map(|name| context_json(contexts, name))
        .collect::<Result<Vec<_>, _>>()?;
    table::print_rows(&all, COLUMNS, format)
}

fn show(contexts: &Contexts, name: Option<ContextName>, format: Format) -> Result<(), Failure> {
    let context = context_json(contexts, &name_or_selected(contexts, name)?)?;
    if format == Format::Json {
        return output::print_json(&context);
    }
    let mut output = Output::stdout();
    for (title, value) in [
        ("context", Some(&context.context)),
        ("description", context.description.as_ref()),
        ("node", context.node.as_ref()),
        ("identity", context.identity.as_ref()),
        ("ca", context.ca.as_ref()),
    ] {
        if let Some(value) = value {
            output.line(format!("{title:<12} {}", output::printable(value)))?;
        }
    }
    output.flush()
}

fn validate(contexts: &Contexts, name: Option<ContextName>, connect: bool) -> Result<(), Failure> {
    let names = match name {
        Some(name) => vec![name],
        None => contexts.names()?,
    };
    let mut invalid = 0_u64;
    for name in &names {
        match check(contexts, name, connect) {
            Ok(()) => output::print(format!("{name}: ok"))?,
            Err(ended @ (Failure::StdoutClosed | Failure::Interrupted | Failure::Reported { .. })) => {
                return Err(ended);
            }
            Err(Failure::Failed { error, .. } | Failure::Usage(error)) => {
                invalid += 1;
                output::print(format!("{name}: {}", output::printable(&format!("{error:#}"))))?;
            }
        }
    }
    match invalid {
        0 => Ok(()),
        invalid => Err(Failure::new(format!(
            "{invalid} of {} contexts cannot be used",
            names.len()
        ))),
    }
}

fn check(contexts: &Contexts, name: &ContextName, connect: bool) -> Result<(), Failure> {
    let context = contexts.read(name)?;
    for path in context.token_file.iter().chain(&context.ca) {
        bellwether_text::expand_home(path)
            .map_err(std::io::Error::from)
            .and_then(std::fs::File::open)
            .map_err(|err| anyhow::Error::new(err).context(format!("cannot read {}", path.display())))?;
    }
    if !connect {
        return Ok(());
    }
    block_on(async {
        context.connect().await?.members().await?;
        Ok(())
    })
}

fn name_or_selected(contexts: &Contexts, name: Option<ContextName>) -> Result<ContextName, Failure> {
    match name {
        Some(name) => Ok(name),
        None => contexts.selected()?.ok_or_else(|| {
            Failure::new("no context is selected").hint("Name one, or select one with `bellwether context select`.")
        }),
    }
}
