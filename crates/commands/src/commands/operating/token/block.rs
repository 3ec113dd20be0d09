//! `bellwether token block`, `unblock` and `blocked`: the names that no node serves.

use bellwether::alerts::team::BlockChange;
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
        let change = self.change(Method::Put, "blocked")?;
        let earlier = listed(&change.earlier_nodes).map(|nodes| {
            format!(
                "nodes of release 0.5.0 or earlier still serve `{}`: {nodes}. Upgrade them, or use `bellwether token revoke` there",
                self.name
            )
        });
        fail_for(unconfirmed(&change).into_iter().chain(earlier))
    }

    /// Nodes of earlier releases have never refused the name, so they are no failure here.
    pub(super) fn unblock(self) -> Result<(), Failure> {
        fail_for(unconfirmed(&self.change(Method::Delete, "unblocked")?))
    }

    fn change(&self, method: Method, done: &str) -> Result<BlockChange, Failure> {
        let answer = self.node.ask(method, &Path::new(PATH).segment(&self.name), "")?;
        answer.print_as(format_args!("{done} {}", self.name))?;
        answer.parse()
    }
}

pub(super) fn list(node: &NodeOptions) -> Result<(), Failure> {
    node.print_list(PATH, COLUMNS)
}

fn principal(text: &str) -> Result<String, ClaimsError> {
    Principal::check_name_to_block(text).map(|()| text.to_owned())
}

fn unconfirmed(change: &BlockChange) -> Option<String> {
    listed(&change.missing).map(|nodes| {
        format!("not stored by {nodes}: a node that is away learns of the change when it is back. Repeat the command to check")
    })
}

fn fail_for(problems: impl IntoIterator<Item = String>) -> Result<(), Failure> {
    let problems = Vec::from_iter(problems);
    match problems.is_empty() {
        true => Ok(()),
        false => Err(Failure::new(problems.join("; "))),
    }
}
