//! The links that sign a person in to the dashboard. A browser keeps a token for one address, so each host has its own.

use std::time::Duration;

use anyhow::anyhow;
use bellwether::config::TeamUrl;
use bellwether_access::Grant;
use serde::Deserialize;
use tokio::time::timeout;

use crate::connect::ConnectOptions;
use crate::failure::{Failure, print_stderr};
use crate::output::{self, printable};
use crate::runtime::block_on;

/// Longest wait for the node. A token is made without one.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// A browser sends nothing behind `#`, so the token is in no log.
const BEFORE_TOKEN: &str = "#token=";

/// Prints the link for `url`, or else for the first host that has a `team_url`, and on standard error those for the other
/// hosts.
pub(super) fn print(token: &str, url: Option<TeamUrl>, node: &ConnectOptions) -> Result<(), Failure> {
    let link = |url: &TeamUrl| format!("{url}/dashboard{BEFORE_TOKEN}{token}");
    let urls = team_urls(token, node);
    let url = url.or_else(|| urls.as_ref().ok()?.first().cloned());
    let url = url.ok_or_else(no_url)?;
    output::print(link(&url))?;
    match urls {
        Ok(urls) => {
            let others = Vec::from_iter(urls.iter().filter(|other| **other != url).map(link));
            if !others.is_empty() {
                print_stderr(
                    "note: a notification may also lead to another host. To be signed in there, open its link, too:",
                );
                print_stderr(others.join("\n"));
            }
        }
        Err(failure) => print_stderr(format_args!(
            "note: no links for other hosts with a `team_url`: {}",
            printable(&failure.into_error().to_string())
        )),
    }
    Ok(())
}

/// Asks with the new token, so that a node with access control needs no other credentials.
fn team_urls(token: &str, node: &ConnectOptions) -> Result<Vec<TeamUrl>, Failure> {
    #[derive(Deserialize)]
    struct Me {
        team_urls: Option<Vec<String>>,
    }

    block_on(async {
        let client = node.client_with(|options| options.token(token).repeat_within(Duration::ZERO))?;
        let answer = timeout(ANSWER_WITHIN, client.get::<Me>("/v1/me")).await;
        let me = answer.map_err(|_| anyhow!("the node has not answered in time"))??;
        let urls = me
            .team_urls
            .ok_or_else(|| anyhow!("the node is older than this program"))?;
        Ok(urls.iter().filter_map(|url| url.parse().ok()).collect())
    })
}

fn no_url() -> Failure {
    Failure::usage(anyhow!(
        "--link needs the `team_url` of a node, but these settings have none; name that node's file with --config, or \
         write --link https://HOST:PORT"
    ))
}

/// The warning about a link whose token allows nothing.
pub(super) fn warning(name: &str, grant: &Grant) -> Option<String> {
    let has_topics = !grant.allow_publish.is_empty() || !grant.allow_subscribe.is_empty();
    (!(has_topics || grant.look || grant.administer || grant.administer_endpoints)).then(|| {
        format!(
            "this link gives no rights, so the dashboard shows nothing unless the nodes' configuration has rights for \
             `{name}`; add `--role viewer` or `--role operator`"
        )
    })
}

/// The token in the first link of a text; the whole text if it has no link.
pub(super) fn token_in(text: &str) -> &str {
    let rest = text.split_once(BEFORE_TOKEN).map(|(_, rest)| rest);
    rest.and_then(|rest| rest.split_whitespace().next()).unwrap_or(text)
}
