//! `GET /v1/backends` and `GET /v1/watch/backends`: where services can be reached. WebSockets use the same watch.

use std::future::poll_fn;

use axum::http::HeaderMap;
use axum::response::Response;
use bellwether::member_lists::Newest;
use bellwether_delivery::Refusal;
use bellwether_message::views::backends::BackendList;
use serde::Deserialize;

use crate::api::Api;
use crate::http::request::Call;
use crate::http::response::json;
use crate::monitoring::services::items;
use crate::operating::list_watch::{self, ListWatch, Selection};
use crate::operating::views::HostSelection;
use crate::routes::list_routes;

list_routes! {
    /// Where services can be reached
    /// Each service with a port, on each of its hosts. A balancer uses those whose state is `in`. While `cut_off` is true, the
    /// node cannot tell who runs: do not act on the list.
    /// ?services text (shop) - only these services, separated by commas
    /// ?tags text (role=web) - only hosts with all of these tags, separated by commas
    /// ?hosts text (web-7) - only these hosts, separated by commas
    /// 200 BackendList - by service and host
    /// BackendList = {backends: {service node address: text, port: count, tags: {*: text},
    ///   state: 'in'|'out'|'maintenance'|'lost'}[], cut_off: boolean}
    GET "/v1/backends" backends = list, errors BadQuery LimitExceeded Stopping;

    /// Watch where services can be reached
    /// An endless stream of JSON lines, or of server-sent events `backends`. Each item has the whole list.
    /// ?services text (shop) - only these services, separated by commas
    /// ?tags text (role=web) - only hosts with all of these tags, separated by commas
    /// ?hosts text (web-7) - only these hosts, separated by commas
    /// ?format 'ndjson'|'sse' - default: by Accept
    /// 200 application/x-ndjson BackendList - the present list, then one after each change, and after 15 s without one
    /// 200 text/event-stream any - the present list, then one after each change
    GET "/v1/watch/backends" watch_backends = watch, is staying, errors BadQuery LimitExceeded;
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct ListQuery {
    services: Option<String>,
    tags: Option<String>,
    hosts: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct WatchQuery {
    services: Option<String>,
    tags: Option<String>,
    hosts: Option<String>,
    format: Option<String>,
}

async fn list(Call { api, client, query }: Call<ListQuery>) -> Result<Response, Refusal> {
    let selection = BackendSelection::parse(query.services.as_deref(), query.hosts.as_deref(), query.tags.as_deref())?;
    let mut watch = ListWatch::open(&api, client.session(), selection)?;
    Ok(json(&poll_fn(|context| watch.poll_list(context)).await?))
}

async fn watch(Call { api, client, query }: Call<WatchQuery>, headers: HeaderMap) -> Result<Response, Refusal> {
    let format = list_watch::format(query.format.as_deref(), &headers)?;
    let selection = BackendSelection::parse(query.services.as_deref(), query.hosts.as_deref(), query.tags.as_deref())?;
    list_watch::respond(&api, &client, selection, format)
}

#[derive(Debug)]
pub(crate) struct BackendSelection {
    services: Vec<String>,
    hosts: HostSelection,
}

impl BackendSelection {
    pub(crate) fn parse(services: Option<&str>, hosts: Option<&str>, tags: Option<&str>) -> Result<Self, Refusal> {
        Ok(Self {
            services: items("services", services, "shop,db")?,
            hosts: HostSelection::parse(hosts, tags)?,
        })
    }
}

impl Selection for BackendSelection {
    type List = BackendList;

    const EVENT: &str = "backends";

    fn subscribe(api: &Api) -> Newest<BackendList> {
        api.backend_lists.subscribe(&api.node, &api.member_lists)
    }

    fn select(&self, all: &BackendList) -> BackendList {
        all.select(&self.services, &self.hosts.0)
    }

    fn news(before: &BackendList, list: BackendList) -> Option<BackendList> {
        (list != *before).then_some(list)
    }
}
