//! `GET /v1/series`: the series of all hosts, with their last values and their courses.

use axum::response::Response;
use bellwether::trends::{SeriesFilter, Steps};
use bellwether::{Instance, Pattern, Timestamp};
use bellwether_delivery::Refusal;
use bellwether_message::views::trends::MAX_POINTS;
use bellwether_text::{excerpt, quantity};
use serde::Deserialize;

use crate::http::request::Call;
use crate::http::response::large_json;
use crate::monitoring::services::{MAX_ITEMS, wanted_tags};
use crate::operating::metrics::may_see;
use crate::routes::list_routes;

list_routes! {
    /// The series of all hosts, with their last values and their courses
    /// Asks all nodes. Lists are separated by commas. In names, hosts, components and labels, a backslash before a comma or
    /// a backslash makes that a part of the item.
    /// ?names text (queue_depth) - only series with one of these names; `*` at the end matches any rest
    /// ?hosts text (web-1,web-2) - only series of these hosts
    /// ?components text (shop) - only series of these components
    /// ?labels text (queue=mail) - only series with all of these labels
    /// ?tags text (role=web) - only series that were reported through nodes with all of these tags
    /// ?since text (24h) - add the courses from this time on, for up to a week: how long ago, or RFC 3339
    /// ?until text (1h) - with `since`: the end of the courses, by default now
    /// ?points 2..2100 - with `since`: the most steps of a course
    /// 200 {series: Series[], now: time, from?: time, step_s?: count, missing too_old unreached_zones?: text[],
    ///   withheld? truncated? joining?: boolean} - the series by name and host, the start and length of their steps, the nodes
    ///   that have not answered or have no series in their version, the zones that this node does not reach,
    ///   whether series were left out because the client may not
    ///   see them or because they are too many, and whether this node has yet to join its mesh
    /// Series = {name component host topic reporting_node unit: text, labels: {*: text}, value: number|null,
    ///   last_report: time|null, min? mean? max?: (number|null)[]}
    GET "/v1/series" series = list, is building(32), errors BadQuery NoRoom;
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SeriesQuery {
    names: Option<String>,
    hosts: Option<String>,
    components: Option<String>,
    labels: Option<String>,
    tags: Option<String>,
    since: Option<String>,
    until: Option<String>,
    points: Option<String>,
}

async fn list(Call { api, client, query }: Call<SeriesQuery>) -> Result<Response, Refusal> {
    if let Some(all) = Pattern::new("*").ok().filter(|_| !client.has_look_permission()) {
        client.may_subscribe(Instance::Metrics, &all)?;
    }
    let trends = api.node.internals().trends();
    let (filter, tags, steps) = (
        query.filter()?,
        wanted_tags(query.tags.as_deref())?,
        query.steps(trends.now())?,
    );
    let mut list = trends.list(filter, tags, steps).await;
    let found = list.series.len();
    list.series.retain(|series| may_see(client.caller(), &series.topic));
    list.has_withheld = list.series.len() < found;
    Ok(large_json(move || list).await)
}

impl SeriesQuery {
    fn filter(&self) -> Result<SeriesFilter, Refusal> {
        let label = |item: String| match item.split_once('=') {
            Some((name, value)) => Ok((name.to_owned(), value.to_owned())),
            None => Err(Refusal::bad_query(format!(
                "`{}` is not a label; write NAME=VALUE, such as `queue=mail`",
                excerpt(&item)
            ))),
        };
        Ok(SeriesFilter {
            names: items("names", self.names.as_deref())?,
            hosts: items("hosts", self.hosts.as_deref())?,
            components: items("components", self.components.as_deref())?,
            labels: items("labels", self.labels.as_deref())?
                .into_iter()
                .map(label)
                .collect::<Result<_, _>>()?,
        })
    }

    fn steps(&self, now: Timestamp) -> Result<Steps, Refusal> {
        let Some(since) = &self.since else {
            return match self.until.is_some() || self.points.is_some() {
                true => Err(Refusal::bad_query(
                    "`until` and `points` need `since`, such as `since=24h`",
                )),
                false => Ok(Steps::default()),
            };
        };
        let since = time("since", since, now)?;
        let until = self.until.as_ref().map(|until| time("until", until, now)).transpose()?;
        if until.is_some_and(|until| until <= since) {
            return Err(Refusal::bad_query("`until` must be later than `since`"));
        }
        if since > now {
            return Err(Refusal::bad_query(format!(
                "`since` is in the future: the node's clock shows {now}"
            )));
        }
        match self.points.as_deref().map_or(Ok(MAX_POINTS), str::parse) {
            Ok(points @ 2..=MAX_POINTS) => Ok(Steps::covering(since, until, points, now)),
            _ => Err(Refusal::bad_query(format!(
                "`points` must be a number from 2 to {MAX_POINTS}"
            ))),
        }
    }
}

fn time(name: &str, text: &str, now: Timestamp) -> Result<Timestamp, Refusal> {
    let ago = quantity::duration(text).map(|ago| now.before(ago));
    let time = ago.or_else(|| text.parse().ok()).or((text == "now").then_some(now));
    time.map(|time| time.max(Timestamp::from_millis(0))).ok_or_else(|| {
        Refusal::bad_query(format!(
            "`{name}` is `{}`; write how long ago, such as `24h`, or a time such as `2026-12-23T22:00:00Z`",
            excerpt(text)
        ))
    })
}

/// Programs may put any text into names and labels, so items are not trimmed, and may have commas.
fn items(name: &str, text: Option<&str>) -> Result<Vec<String>, Refusal> {
    let Some(text) = text else { return Ok(Vec::new()) };
    let (mut items, mut item, mut rest) = (Vec::new(), String::new(), text.chars().peekable());
    while let Some(next) = rest.next() {
        match next {
            ',' => items.push(std::mem::take(&mut item)),
            '\\' => item.push(rest.next_if(|escaped| matches!(escaped, ',' | '\\')).unwrap_or(next)),
            _ => item.push(next),
        }
    }
    items.push(item);
    match items.len() > MAX_ITEMS || items.iter().any(String::is_empty) {
        true => Err(Refusal::bad_query(format!(
            "`{name}` must have 1 to {MAX_ITEMS} items, none of them empty"
        ))),
        false => Ok(items),
    }
}
