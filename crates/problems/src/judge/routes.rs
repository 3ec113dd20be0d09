//! Services whose failure no on-call service would be told of.

use bellwether_message::views::report::ListedEndpoint;
use bellwether_message::views::{Service, Tags};

use crate::words::shortened;
use crate::{Facts, Kind, Problem};

pub(super) fn find(facts: &Facts, found: &mut Vec<Problem>) {
    let endpoints = &facts.lists.endpoints;
    let filters = Vec::from_iter(endpoints.iter().filter_map(|endpoint| endpoint.takes.as_ref()));
    // A mesh without an on-call service is watched in another way.
    if filters.is_empty() || endpoints.iter().any(ListedEndpoint::may_take_anything) {
        return;
    }
    let severity = Kind::ServiceHealthFailure.row().severity;
    let routes = Vec::from_iter(
        filters
            .iter()
            .filter(|filter| filter.severity <= severity)
            .map(|filter| &filter.route),
    );
    let unrouted = |Service { service, hosts, .. }: &Service| {
        let is_taken = |tags: &Tags| {
            routes
                .iter()
                .any(|route| route.matches_services([service.as_str()]) && route.matches_tags(tags))
        };
        let missed = Vec::from_iter(hosts.iter().filter(|host| !is_taken(&host.tags)).map(|host| &host.node));
        match missed.len() {
            _ if is_taken(&Tags::new()) => None,
            count if count == hosts.len() => Some(service.clone()),
            0 => None,
            _ => Some(format!("{service} (on {})", shortened(missed, ", "))),
        }
    };
    let names = shortened(facts.lists.services.services.iter().filter_map(unrouted), ", ");
    if names.is_empty() {
        return;
    }
    let problem = Problem::new(
        Kind::ServicesUnrouted,
        "mesh",
        format!("no on-call service would be told of a failure of {names}"),
    );
    found.push(match routes.is_empty() {
        true => problem.remedy(format!(
            "give an on-call service the `severity` \"{severity}\", which these alerts have"
        )),
        false => problem,
    });
}
