//! `bellwether services --backends`: where services can be reached.

use bellwether_client::Client;
use bellwether_message::Timestamp;
use bellwether_message::views::backends::{Backend, BackendFollower, BackendList};
use serde_json::{Value, json};

use super::Services;
use crate::ask::print_table;
use crate::failure::{Failure, print_stderr, print_warnings};
use crate::output::{self, Format};
use crate::service_list::tags_text;
use crate::table::Columns;
use crate::watcher::{next_list, with_list_command};

const COLUMNS: Columns = Columns("SERVICE NODE ADDRESS STATE TAGS");
const CUT_OFF: &str = "the node is cut off, or does not know its mesh yet";
const NONE_LISTED: &str = "no selected service has a port; check the names, and give each check a `port`";

impl Services {
    /// Fails unless some backend is in.
    pub(super) async fn list_backends(&self, client: &Client) -> Result<(), Failure> {
        let list: BackendList = client.get(&self.selecting("/v1/backends", "services")).await?;
        self.print_backends(&list)?;
        match list.backends.iter().any(Backend::is_in) {
            _ if list.cut_off => Err(Failure::new(format!("{CUT_OFF}, so the list may be wrong"))),
            true => Ok(()),
            false if list.backends.is_empty() => Err(Failure::new(NONE_LISTED)),
            false => Err(Failure::new("no backend is in")),
        }
    }

    pub(super) async fn watch_backends(&self, client: &Client) -> Result<(), Failure> {
        let mut lists = client
            .watch_list(&self.selecting("/v1/watch/backends", "services"))
            .await?;
        with_list_command::<Backend>(self.command.as_deref(), async |trusted| {
            print_stderr("watching; the list is printed again whenever it changes");
            let mut follower = BackendFollower::default();
            loop {
                let Some(list) = follower.on_list(next_list(&mut lists).await?) else {
                    continue;
                };
                self.print_change(&list)?;
                let is_empty = list.backends.is_empty();
                if !list.cut_off && trusted.replace(list.backends) {
                    print_warnings(is_empty.then(|| NONE_LISTED.to_owned()));
                }
            }
        })
        .await
    }

    fn print_change(&self, list: &BackendList) -> Result<(), Failure> {
        match self.node.format() {
            Format::Json => {}
            Format::Text if list.cut_off => return output::print(format!("{}  {CUT_OFF}", Timestamp::now())),
            Format::Text => output::print(Timestamp::now().to_string())?,
        }
        self.print_backends(list)
    }

    fn print_backends(&self, list: &BackendList) -> Result<(), Failure> {
        match self.node.format() {
            Format::Json => output::print_json(list),
            Format::Text => print_table(COLUMNS, &Vec::from_iter(list.backends.iter().map(row))),
        }
    }
}

fn row(backend: &Backend) -> Value {
    let mut row = json!(backend);
    row["tags"] = tags_text(&backend.tags).into();
    row
}
