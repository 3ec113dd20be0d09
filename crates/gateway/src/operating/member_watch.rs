//! `GET /v1/watch/members`: the selected members, at once and after each change. WebSockets use the same watch.

use axum::http::HeaderMap;
use axum::response::Response;
use bellwether::member_lists::Newest;
use bellwether_delivery::Refusal;
use bellwether_message::views::member_list::{MemberList, changes_between};
use serde::Deserialize;

use crate::api::Api;
use crate::http::request::Call;
use crate::operating::list_watch::{self, Selection};
use crate::operating::views::HostSelection;
use crate::routes::list_routes;

list_routes! {
    /// Watch the members
    /// An endless stream of JSON lines, or of server-sent events `members`. Each item has the whole list, with the members
    /// that have stopped or are down. While `cut_off` is true, the node cannot tell who runs: do not act on the list.
    /// ?tags text (role=web) - only hosts with all of these tags, separated by commas
    /// ?hosts text (web-7) - only these hosts, separated by commas
    /// ?format 'ndjson'|'sse' - default: by Accept
    /// 200 application/x-ndjson MemberList - the present list, then one after each change, and after 15 s without one
    /// 200 text/event-stream any - the present list, then one after each change
    /// MemberList = {members: {node address: text, epoch: count, state: 'alive'|'stopping'|'stopped'|'down'|'retiring',
    ///   zone?: text (fra1), ephemeral: boolean, tags: {*: text}}[], cut_off: boolean, changes: {node: text,
    ///   change: 'joined'|'back'|'stopping'|'stopped'|'down'|'retiring'|'gone'|'address'|'tags'}[]}
    GET "/v1/watch/members" watch_members = watch_members, is staying, errors BadQuery LimitExceeded;
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct WatchQuery {
    tags: Option<String>,
    hosts: Option<String>,
    format: Option<String>,
}

async fn watch_members(Call { api, client, query }: Call<WatchQuery>, headers: HeaderMap) -> Result<Response, Refusal> {
    let format = list_watch::format(query.format.as_deref(), &headers)?;
    let selection = HostSelection::parse(query.hosts.as_deref(), query.tags.as_deref())?;
    list_watch::respond(&api, &client, selection, format)
}

impl Selection for HostSelection {
    type List = MemberList;

    const EVENT: &str = "members";

    fn subscribe(api: &Api) -> Newest<MemberList> {
        api.member_lists.subscribe(&api.node)
    }

    fn select(&self, all: &MemberList) -> MemberList {
        let members = all.members.iter().filter(|it| self.has(&it.node, &it.tags));
        MemberList::new(members.cloned().collect(), all.cut_off)
    }

    fn news(before: &MemberList, mut list: MemberList) -> Option<MemberList> {
        list.changes = changes_between(&before.members, &list.members);
        (!list.changes.is_empty() || list.cut_off != before.cut_off).then_some(list)
    }
}
