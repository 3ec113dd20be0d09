//! `bellwether token block`, `unblock` and `blocked`: the names that no node serves.

use bellwether::team::BlockChange;
use bellwether_access::{ClaimsError, Principal};
use bellwether_client::Path;
use clap::Args;

use crate::ask::{Method, NodeOptions};
use crate::failure::Failure;
use crate::output::listed;
use crate::table::Columns;

const PATH: &str = "/v1/blocked";
const COLUMNS: Columns = Columns("NAME SINCE=blocked_at BY=blocked_by");

#[derive(Debug, Args)]
pub(super) struct Named {
    /// Name in the tokens, exactly as `token new --name` got it; user:NAME for the user of an application
    #[arg(value_parser = principal)]
    name: String,
    #[command(flatten)]
    node: NodeOptions,
}

impl Named {
    pub(super) fn block(self) -> Result<(), Failure> {
        self.change(Method::Put, "blocked")
    }

    pub(super) fn unblock(self) -> Result<(), Failure> {
        self.change(Method::Delete, "unblocked")
    }

    /// Fails unless all nodes have stored the change.
    fn change(&self, method: Method, done: &str) -> Result<(), Failure> {
        let answer = self.node.ask(method, &Path::new(PATH).segment(&self.name), "")?;
        answer.print_as(format_args!("{done} {}", self.name))?;
        let change: BlockChange = answer.parse()?;
        match listed(&change.missing) {
            Some(nodes) => Err(Failure::new(format!(
                "not stored by {nodes}: a node that is away learns of the change when it is back. Repeat the command to check"
            ))),
            None => Ok(()),
        }
    }
}

pub(super) fn list(node: &NodeOptions) -> Result<(), Failure> {
    node.print_list(PATH, COLUMNS)
}

fn principal(text: &str) -> Result<String, ClaimsError> {
    Principal::check_name_to_block(text).map(|()| text.to_owned())
}
