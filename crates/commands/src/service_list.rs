//! The services of the mesh and the tags of its hosts, as several commands show them.

use bellwether_client::{Client, ListWatch, Path, Service};
use bellwether_message::Hosts;
use bellwether_message::views::Tags;
use bellwether_message::views::member_list::MemberList;
use clap::Args;

use crate::failure::{Failure, print_warnings};

/// Hosts that are named in the row of a service. Further hosts are counted.
const MAX_NAMED: usize = 5;

/// The option that selects hosts by their tags.
#[derive(Debug, Args)]
pub(crate) struct TagOptions {
    /// Only hosts with this tag; repeatable
    #[arg(long = "tag", value_name = "NAME=VALUE", value_parser = tag)]
    tags: Vec<String>,
}

impl TagOptions {
    /// The value of the parameter `tags`, if there are any.
    pub(crate) fn parameter(&self) -> Option<String> {
        (!self.tags.is_empty()).then(|| self.tags.join(","))
    }

    /// Watches the members with these tags; if there are `hosts`, only those.
    pub(crate) async fn watch_members(
        &self,
        client: &Client,
        hosts: &[String],
    ) -> Result<ListWatch<MemberList>, Failure> {
        let mut query = Path::new("/v1/watch/members").query();
        query.add_given("hosts", (!hosts.is_empty()).then(|| hosts.join(",")).as_deref());
        query.add_given("tags", self.parameter().as_deref());
        Ok(client.watch_list(&query).await?)
    }

    /// The hosts with these tags; if there are `names`, only those.
    pub(crate) fn among(&self, names: &[String]) -> Hosts {
        let named = names.iter().fold(Hosts::all(), |hosts, name| hosts.named(name));
        let tags = self.tags.iter().flat_map(|tags| tags.split(','));
        let tags = tags.filter_map(|tag| tag.split_once('='));
        tags.fold(named, |hosts, (name, value)| hosts.with_tag(name, value))
    }
}

fn tag(text: &str) -> Result<String, String> {
    let is_tag = |tag: &str| tag.split_once('=').is_some_and(|(name, _)| !name.trim().is_empty());
    match text.split(',').all(is_tag) {
        true => Ok(text.to_owned()),
        false => Err("write NAME=VALUE, such as role=web".to_owned()),
    }
}

/// Warns of each name, and of the tags, that select none of these members: a typing error would look like an empty list.
pub(crate) fn warn_of_unmatched(hosts: &Hosts, selected: &[&str]) {
    let with = hosts
        .tags_text()
        .map(|tags| format!(" with {tags}"))
        .unwrap_or_default();
    let unmatched = hosts.names().iter().filter(|name| !selected.contains(&name.as_str()));
    print_warnings(unmatched.map(|name| format!("no member{with} is named `{name}`")));
    if hosts.names().is_empty() && selected.is_empty() {
        print_warnings(hosts.tags_text().map(|tags| format!("no member has {tags}")));
    }
}

/// Tags as `dc=fra1,role=web`; `None` without any.
pub(crate) fn tags_text(tags: &Tags) -> Option<String> {
    let tags: Vec<String> = tags.iter().map(|(name, value)| format!("{name}={value}")).collect();
    (!tags.is_empty()).then(|| tags.join(","))
}

/// The hosts on which a service has its worst status, unless it is healthy: `a, b and 7 more`.
pub(crate) fn worst_hosts(service: &Service) -> Option<String> {
    let worst = service.hosts.iter().filter(|host| host.status == service.status);
    let worst = worst.filter(|host| host.status != bellwether_client::ServiceStatus::Healthy);
    let hosts: Vec<&str> = worst.map(|host| host.node.as_str()).collect();
    let (named, more) = hosts.split_at(hosts.len().min(MAX_NAMED));
    match more.len() {
        _ if named.is_empty() => None,
        0 => Some(named.join(", ")),
        more => Some(format!("{} and {more} more", named.join(", "))),
    }
}

/// A line for each service that fails on some host: `web is unhealthy on a, b`.
pub(crate) fn failures(services: &[Service]) -> Vec<String> {
    let failing = services.iter().filter(|service| service.status.is_failing());
    let line = |service: &Service| {
        let hosts = worst_hosts(service).unwrap_or_default();
        format!("{} is {} on {hosts}", service.service, service.status)
    };
    failing.map(line).collect()
}
