//! Asks a node for the facts that the judge needs.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use bellwether_client::{CallError, Client, Path};
use bellwether_message::Timestamp;
use bellwether_message::views::report::ListedSubscription;
use bellwether_message::views::roster::{ListedMember, Lives, Seed, own_row};
use bellwether_problems::{Check, Lists, Roster};
use serde::Deserialize;
use serde::de::DeserializeOwned;

/// Asks for the members, present and absent.
pub(crate) async fn roster(client: &Client) -> Result<Roster, CallError> {
    roster_of(client, client.get("/v1/members").await?).await
}

/// Completes an answer of `/v1/members`.
pub(crate) async fn roster_of(client: &Client, members: Vec<ListedMember>) -> Result<Roster, CallError> {
    Ok(Roster {
        lives: Lives {
            all: if_joined(client, "/v1/lives").await?,
            zone: own_row(&members).and_then(|own| own.zone.clone()),
            at: Timestamp::now(),
        },
        joining: if_joined(client, "/v1/joining").await?,
        seeds: if_joined(client, "/v1/seeds").await?,
        members,
    })
}

/// Describes the seeds to which the node has no link. People are not told that the seed of an absent member is silent,
/// because the advice about the member is all that they need.
pub(crate) fn seed_problems(seeds: &[Seed], lives: &Lives, is_for_people: bool) -> Vec<String> {
    let is_explained = |seed: &Seed| {
        let absent = lives.near().filter(|life| life.is_absent());
        let mut addresses = absent.filter_map(|life| life.address.parse::<SocketAddr>().ok());
        seed.reason.as_deref() == Some("no_answer") && addresses.any(|address| seed.addresses.contains(&address))
    };
    let told = seeds.iter().filter(|seed| !(is_for_people && is_explained(seed)));
    told.filter_map(Seed::problem).collect()
}

/// Asks for all lists, and notes which could not be read. One after the other, since a client may have few connections.
pub(crate) async fn lists(client: &Client) -> Lists {
    let mut lists = Lists::default();
    lists.instances = lists.or_unread(Check::Storage, client.instances().await);
    lists.streams = lists.or_unread(Check::Streams, if_joined(client, "/v1/streams").await);
    lists.processes = lists.or_unread(Check::Processes, if_joined(client, "/v1/processes").await);
    lists.endpoints = lists.or_unread(Check::Endpoints, if_joined(client, "/v1/endpoints").await);
    let services = if lists.may_have_unrouted() {
        "/v1/services"
    } else {
        "/v1/services?brief"
    };
    lists.services = lists.or_unread(Check::Services, if_joined(client, services).await);
    let subscriptions = subscriptions(client, &mut lists).await;
    lists.subscriptions = lists.or_unread(Check::Subscriptions, subscriptions);
    let alerts = client.get_available("/v1/alerts?state=all").await;
    if alerts.as_ref().is_ok_and(|(_, is_complete)| !is_complete) {
        lists.note_withheld(Check::Alerts);
    }
    lists.alerts = lists.or_unread(Check::Alerts, alerts.map(|(alerts, _)| alerts));
    lists
}

/// The subscriptions of each store that has degraded or failed subscriptions.
async fn subscriptions(
    client: &Client,
    lists: &mut Lists,
) -> Result<BTreeMap<String, Vec<ListedSubscription>>, CallError> {
    #[derive(Deserialize)]
    struct Summary {
        store: String,
        degraded: u64,
        failed: u64,
    }
    #[derive(Deserialize)]
    struct Store {
        subscriptions: Vec<ListedSubscription>,
    }

    let (summaries, mut all): (Vec<Summary>, _) =
        (if_joined(client, "/v1/subscription_health").await?, BTreeMap::new());
    for summary in summaries.into_iter().filter(|of| of.degraded > 0 || of.failed > 0) {
        let path = Path::new("/v1/subscription_health").segment(&summary.store);
        let (store, is_complete): (Store, _) = client.get_available(&path).await?;
        if !is_complete {
            lists.note_withheld(Check::Subscriptions);
        }
        all.insert(summary.store, store.subscriptions);
    }
    Ok(all)
}

/// Empty if the node has not joined its mesh, which is a problem of its own.
async fn if_joined<T: DeserializeOwned + Default>(client: &Client, path: &str) -> Result<T, CallError> {
    match client.get(path).await {
        Err(err) if err.reason() == Some("not_joined") => Ok(T::default()),
        answer => answer,
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::time::Duration;

    use serde_json::json;

    use super::*;

    /// Members given as `NAME STATE`, followed by any of `ephemeral`, `overdue`, `zone=NAME` and `domain=NAME`. The node that
    /// was asked is in the zone `here`. A state other than `alive` is three minutes old.
    pub(crate) fn lives(members: &[&str]) -> Lives {
        let at = Timestamp::from_millis(1_800_000_000_000);
        let minutes = |count: u64| Duration::from_secs(60 * count);
        let life = |member: &&str| {
            let words: Vec<&str> = member.split(' ').collect();
            let value = |key: &str| words.iter().find_map(|word| word.strip_prefix(key));
            let back_by = match words.contains(&"overdue") {
                true => at.before(minutes(2)),
                false => at.after(minutes(7)),
            };
            let row = json!({
                "node": words[0], "epoch": 1, "address": "10.0.0.1:7400", "state": words[1],
                "since": (words[1] != "alive").then(|| at.before(minutes(3))),
                "back_by": words[1].starts_with("stop").then_some(back_by),
                "zone": value("zone="), "domain": value("domain="), "ephemeral": words.contains(&"ephemeral"),
            });
            serde_json::from_value(row).unwrap()
        };
        let (all, zone) = (members.iter().map(life).collect(), Some("here".to_owned()));
        Lives { all, zone, at }
    }

    #[test]
    fn people_are_not_told_that_the_seed_of_an_absent_member_is_silent() {
        for (member, address, reason, is_told) in [
            ("b down", "10.0.0.1:7400", "no_answer", false),
            ("b stopped", "10.0.0.1:7400", "no_answer", false),
            ("b alive", "10.0.0.1:7400", "no_answer", true),
            ("b down", "10.0.0.9:7400", "no_answer", true),
            ("b down", "10.0.0.1:7400", "other_secret", true),
        ] {
            let seed = json!({"seed": "b:7400", "problem": "why", "addresses": [address], "reason": reason});
            let seeds: [Seed; 1] = [serde_json::from_value(seed).unwrap()];
            let problems = |is_for_people| seed_problems(&seeds, &lives(&[member]), is_for_people);
            assert_eq!(
                problems(true).len(),
                usize::from(is_told),
                "{member} {address} {reason}"
            );
            assert_eq!(problems(false), ["b:7400: why"]);
        }
    }

    #[test]
    fn only_lasting_members_that_are_down_or_overdue_are_missed() {
        for (member, is_missed, expectation) in [
            ("a alive", false, None),
            ("a stopping overdue", false, None),
            ("a stopped", false, Some("due back in 7m")),
            ("a stopped overdue", true, Some("overdue by 2m")),
            ("a down", true, None),
            ("a down ephemeral", false, Some("ephemeral, not expected back")),
        ] {
            let Lives { all, at, .. } = lives(&[member]);
            let found = all[0].expectation(at);
            assert_eq!(
                (all[0].is_missed(at), found.as_deref()),
                (is_missed, expectation),
                "{member}"
            );
        }
    }
}
