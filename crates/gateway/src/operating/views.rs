//! Read-only views of the node: members, zones, seeds, keys, instances, subscribers.

use std::collections::BTreeMap;

use axum::extract::State;
use axum::response::Response;
use bellwether::{Member, Node, NodeId, Timestamp};
use bellwether_access::TokenOfKey;
use bellwether_delivery::Refusal;
use bellwether_message::Hosts;
use bellwether_message::views::Tags;
use bellwether_message::views::roster::ListedMember;
use serde::{Deserialize, Serialize};

use crate::api::Api;
use crate::http::client::Client;
use crate::http::request::{Call, parse_instance, parse_topic};
use crate::http::response::json;
use crate::monitoring::alerts::may_hide_some;
use crate::monitoring::services::{items, wanted_tags};
use crate::routes::list_routes;

list_routes! {
    /// The members that this node knows, including itself
    /// ?tags text (role=web) - only hosts with all of these tags, separated by commas
    /// ?hosts text (web-7) - only these hosts, separated by commas
    /// 200 Member[] - all that run, or have been down for less than five minutes; one that this node has never reached is
    ///   `down`, with an empty `version`
    /// Member = {node address version: text, epoch: count, state: 'self'|'alive'|'suspect'|'down', in out: boolean,
    ///   zone?: text (fra1), tags?: {*: text}, duplicate?: text (192.0.2.7:7400),
    ///   problems?: text (92 % of disk is used on a)[]}
    GET "/v1/members" members = members, errors BadQuery;

    /// The state of each member, also of those that have stopped or have been down for long
    /// They are listed until they are forgotten.
    /// 200 MemberLife[] - all of them, by name
    /// MemberLife = {node address: text, epoch: count, state: 'alive'|'stopping'|'stopped'|'down'|'retiring',
    ///   since? back_by?: time, zone?: text (fra1), domain?: text (eu-central-1a), ephemeral: boolean,
    ///   carries?: boolean, carried_by?: text[]}
    GET "/v1/lives" lives = lives;

    /// The other zones, and the lines to them
    /// 200 OtherZone[] - all of them; none if the node has no zone
    /// OtherZone = {zone: text (fra1), state: 'up'|'connecting'|'unreachable'|'stopped', never_reached: boolean,
    ///   away_ms nodes nodes_up round_trip_us: count, relay remote_relay: text|null, received_bytes: {*: count},
    ///   slow: Instance[], duplicates: text[], reason: text (no_answer)|null, problem: text}
    GET "/v1/zones" zones = zones;

    /// The configured seeds, and why there is no link to one
    /// 200 Seed[] - all of them
    /// Seed = {seed: text (node-1:7400), addresses: text[], reason: text (no_answer)|null, problem: text}
    GET "/v1/seeds" seeds = seeds;

    /// What keeps the node from its mesh, beside its seeds
    /// 200 {address_problem: text|null, missing_members: {node address: text, zone? problem?: text}[]} - why other hosts
    ///   cannot reach it, and the remembered members that it looks for
    GET "/v1/joining" joining = joining;

    /// The ten instances, their counters and limits
    /// 200 InstanceInfo[] - all of them
    /// InstanceInfo = {instance: Instance, purpose overflow: text,
    ///   published delivered forwarded received subscriptions: count, dropped: {*: count},
    ///   queue_messages deepest_queue_messages queue_limit_messages queue_limit_bytes: count,
    ///   fullest_queue_percent: 0..100,
    ///   backlog_messages backlog_bytes backlog_limit_messages backlog_limit_bytes max_payload_bytes: count,
    ///   storage: text (disk), storage_problem: text|null,
    ///   stored_bytes sync_us copies_wanted copies copied_bytes: count, stored_since: time|null,
    ///   unknown_files damaged_files copies_behind: text[], is_restoring: boolean}
    GET "/v1/instances" instances = instances;

    /// Local and remote subscriptions
    /// ?instance Instance - only those in this instance
    /// ?topic text<240> - only those that match this topic
    /// 200 Subscriber[] - local subscriptions, and those that peers have announced
    /// Subscriber = {node: text, instance: Instance, patterns: text[], queue_messages queue_bytes: count|null,
    ///   own: boolean, client?: ClientInfo}
    /// ClientInfo = {address: text (10.0.0.7:51234), user: text, program?: text (curl/8.5.0),
    ///   session?: text (main/billing)}
    GET "/v1/subscribers" subscribers = subscribers, errors BadInstance BadTopic;

    /// Ids of the keys on this node and on the other members
    /// 200 {keys: Key[], members: {node: text, state: 'alive'|'suspect'|'down', keys: Key[]|null}[],
    ///   tokens?: {id principal key: text, used_at: time}[]} - each list of keys starts with the signing key; null while there
    ///   is no link from the member. `tokens` are those that clients of this node use
    /// Key = {id: text (0123456789abcdef), signs: boolean}
    GET "/v1/keys" keys = keys;
}

/// Other parameters are ignored, as in all releases.
#[derive(Debug, Deserialize)]
pub(crate) struct MembersQuery {
    tags: Option<String>,
    hosts: Option<String>,
}

pub(crate) async fn members(Call { api, client, query }: Call<MembersQuery>) -> Result<Response, Refusal> {
    client.may_look()?;
    let selection = HostSelection::parse(query.hosts.as_deref(), query.tags.as_deref())?;
    let mut rows = member_rows(&api.node);
    rows.retain(|row| selection.has(&row.member.node, &row.tags));
    if may_hide_some(&client) {
        rows.iter_mut().for_each(|row| row.problems.clear());
    }
    Ok(json(&rows))
}

/// The hosts that the parameters `hosts` and `tags` select; all, if neither is given.
#[derive(Debug)]
pub(crate) struct HostSelection(pub(super) Hosts);

impl HostSelection {
    pub(crate) fn parse(hosts: Option<&str>, tags: Option<&str>) -> Result<Self, Refusal> {
        let mut selected = Hosts::all();
        for (name, value) in wanted_tags(tags)? {
            selected = selected.with_tag(&name, &value);
        }
        for name in items("hosts", hosts, "web-1,web-2")? {
            selected = selected.named(&name);
        }
        Ok(Self(selected))
    }

    pub(crate) fn has(&self, node: &NodeId, tags: &Tags) -> bool {
        self.0.has(node.as_str(), tags)
    }
}

pub(crate) fn member_rows(node: &Node) -> Vec<ListedMember<Member>> {
    let duplicates: BTreeMap<_, _> = node.duplicates().into_iter().collect();
    let (mut problems, services) = (node.problems(), node.services());
    let mut members = node.members();
    members.extend(
        node.internals()
            .mesh()
            .into_iter()
            .flat_map(|mesh| mesh.unreached_members()),
    );
    members.sort_by(|one, other| one.node.cmp(&other.node));
    let members = members.into_iter().map(|member| ListedMember {
        zone: node.zone_of(&member.node).map(|zone| zone.to_string()),
        tags: services.tags_of(&member.node),
        duplicate: duplicates.get(&member.node).copied(),
        problems: problems.remove(&member.node).unwrap_or_default(),
        member,
    });
    members.collect()
}

pub(crate) async fn lives(State(api): State<Api>, client: Client) -> Result<Response, Refusal> {
    client.may_look()?;
    Ok(json(&api.node.member_lives()))
}

pub(crate) async fn zones(State(api): State<Api>, client: Client) -> Result<Response, Refusal> {
    client.may_look()?;
    Ok(json(&api.node.other_zones()))
}

pub(crate) async fn seeds(State(api): State<Api>, client: Client) -> Result<Response, Refusal> {
    client.may_look()?;
    Ok(json(&api.node.seeds()))
}

pub(crate) async fn joining(State(api): State<Api>, client: Client) -> Result<Response, Refusal> {
    client.may_look()?;
    Ok(json(&joining_of(&api.node)))
}

pub(crate) fn joining_of(node: &Node) -> serde_json::Value {
    serde_json::json!({"address_problem": node.internals().address_problem(), "missing_members": node.missing_members()})
}

/// The keys on this node and on the other members, by ids that reveal nothing about the secrets.
pub(crate) async fn keys(State(api): State<Api>, client: Client) -> Result<Response, Refusal> {
    client.may_look()?;
    let (keys, mut tokens) = (api.node.keys(), api.access.tokens_of_keys(Timestamp::now()));
    tokens.retain(|token| keys.keys.iter().any(|key| key.id == token.key));
    Ok(json(&KeysAndTokens { keys, tokens }))
}

#[derive(Serialize)]
struct KeysAndTokens<K> {
    #[serde(flatten)]
    keys: K,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    tokens: Vec<TokenOfKey>,
}

pub(crate) async fn instances(State(api): State<Api>, client: Client) -> Result<Response, Refusal> {
    client.may_look()?;
    Ok(json(&api.node.instances()))
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SubscribersQuery {
    instance: Option<String>,
    topic: Option<String>,
}

/// Local subscriptions and the interest of peers: all, only those in one instance, or only those that match one topic.
pub(crate) async fn subscribers(Call { api, client, query }: Call<SubscribersQuery>) -> Result<Response, Refusal> {
    client.may_look()?;
    let instance = query.instance.as_deref().map(parse_instance).transpose()?;
    let topic = query.topic.as_deref().map(parse_topic).transpose()?;
    Ok(json(&api.node.subscribers(instance, topic.as_ref())))
}
