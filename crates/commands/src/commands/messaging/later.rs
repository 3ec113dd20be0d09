//! `bellwether later`: lists or cancels the messages that nodes publish later.

use bellwether_client::Path;
use bellwether_message::LaterId;
use clap::{Args, Subcommand};

use crate::ask::{Method, NodeOptions};
use crate::failure::Failure;
use crate::table::Columns;

const PATH: &str = "/v1/later";
const COLUMNS: Columns = Columns("ID DUE INSTANCE TOPIC EVENT BYTES=payload_bytes PUBLISHER NODE");

/// List or cancel the messages that nodes publish later
#[derive(Debug, Args)]
pub(crate) struct Later {
    #[command(subcommand)]
    action: Option<Action>,
    #[command(flatten)]
    node: NodeOptions,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List the messages that wait, the next one first; the default command
    List,
    /// Cancel a message before it is published
    Cancel {
        /// ID that `bellwether pub` has printed
        id: LaterId,
    },
}

impl Later {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self.action {
            None | Some(Action::List) => self.node.print_list(PATH, COLUMNS),
            Some(Action::Cancel { id }) => {
                let path = Path::new(PATH).segment(&id.to_string());
                let answer = self.node.ask(Method::Delete, &path, "")?;
                answer.print_as(format_args!("cancelled {id}"))
            }
        }
    }
}
