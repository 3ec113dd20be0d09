//! The services of the mesh and the tags of its hosts, as several commands show them.

use bellwether_client::{Client, MemberWatch, Service};
use bellwether_message::views::Tags;
use clap::Args;

use crate::failure::Failure;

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
    pub(crate) async fn watch_members(&self, client: &Client, hosts: &[String]) -> Result<MemberWatch, Failure> {
        let hosts = (!hosts.is_empty()).then(|| hosts.join(","));
        Ok(client
            .watch_members(hosts.as_deref(), self.parameter().as_deref())
            .await?)
    }

    /// Whether a host with these tags is selected.
    pub(crate) fn select(&self, tags: &Tags) -> bool {
        let wanted = self.tags.iter().flat_map(|tags| tags.split(','));
        let mut wanted = wanted.filter_map(|tag| tag.split_once('='));
        wanted.all(|(name, value)| tags.get(name.trim()).is_some_and(|own| own == value.trim()))
    }
}

fn tag(text: &str) -> Result<String, String> {
    match text.split_once('=') {
        Some((name, _)) if !name.trim().is_empty() => Ok(text.to_owned()),
        _ => Err("write NAME=VALUE, such as role=web".to_owned()),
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
