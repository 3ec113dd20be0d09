//! `GET /v1/presence/{instance}/{topic}`: who is in a room.

use std::time::Duration;

use axum::response::Response;
use bellwether_delivery::{Reason, Refusal, watch_room};
use tokio::time::timeout;

use crate::http::request::{Call, InPath, parse_instance, parse_topic};
use crate::http::response::json;
use crate::routes::list_routes;

/// The list comes within about a second, unless the node has stopped.
const LIST_WITHIN: Duration = Duration::from_secs(30);

list_routes! {
    /// Who is in a room, on all nodes
    /// Needs the right to subscribe to the topic. Clients enter by `enter` when they subscribe.
    /// {instance} Instance - the instance of the topic
    /// {topic} text<240> (board:1) - levels joined by `:`, without wildcards
    /// 200 Presence - the people, sorted by name, with the data of each of their connections; and the first 64 nodes whose
    ///   clients are unknown
    /// Presence = {topic: text (events/board:1), present: {name: text, data: object[]}[], missing: text[]}
    GET "/v1/presence/{instance}/{*topic}" presence = presence, is for_programs for_users, errors BadInstance BadTopic Stopping;
}

async fn presence(Call { api, client, .. }: Call, path: InPath<2>) -> Result<Response, Refusal> {
    let [instance, topic] = path.all()?;
    let (instance, topic) = (parse_instance(&instance)?, parse_topic(&topic)?);
    let mut watcher = watch_room(&api.node, client.session(), instance, &topic).await?;
    let list = timeout(LIST_WITHIN, watcher.next()).await;
    let list = list.map_err(|_| Refusal::new(Reason::Stopping, "the node is shutting down"))?;
    Ok(json(&list.by_person()))
}
