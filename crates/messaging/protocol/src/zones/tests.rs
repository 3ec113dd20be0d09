use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use bellwether_message::{Epoch, NodeId, ZoneName};

use super::*;
use crate::member::MemberState;
use crate::testing::source;

fn zone(name: &str) -> ZoneName {
    ZoneName::new(name).unwrap()
}

fn node(name: &str) -> NodeId {
    NodeId::new(name).unwrap()
}

fn at(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn listing(nodes: &[(&str, u64, ListedState)]) -> Listing {
    let mut listing = Listing::default();
    listing.line.state = LineState::Up;
    for (name, epoch, state) in nodes {
        let listed = Listed {
            state: *state,
            address: "10.0.0.1:7946".to_owned(),
            ..Listed::left(Epoch(*epoch))
        };
        listing.nodes.insert(node(name), listed);
    }
    listing
}

fn states(members: &RemoteMembers) -> Vec<MemberState> {
    members.members().map(|(member, _)| member.state).collect()
}

#[test]
fn the_second_relay_takes_the_place_of_the_first() {
    let members: Vec<NodeId> = (0..50).map(|number| node(&format!("a{number}"))).collect();
    for other in (0..20).map(|number| zone(&format!("z{number}"))) {
        let chosen = relays(&other, &members, RELAYS);
        let rest = members.iter().filter(|member| **member != chosen[0]);
        assert_eq!(relays(&other, rest, 1), chosen[1..]);
    }
}

#[test]
fn a_zone_is_forgotten_after_a_day_although_nodes_keep_telling_each_other_of_it() {
    let address: SocketAddr = "10.0.0.1:7946".parse().unwrap();
    let (mut one, mut other) = (Directory::default(), Directory::default());
    assert!(one.on_contact(&zone("b"), address, at(0)));
    assert!(other.merge(&one.known(at(0)), at(0)));
    for hour in 1..=25 {
        let now = at(hour * 3_600);
        one.merge(&other.known(now), now);
        other.merge(&one.known(now), now);
        one.expire(now);
        other.expire(now);
        assert_eq!(other.zones().count(), usize::from(hour < 24), "{hour}");
    }
}

#[test]
fn the_changes_of_a_listing_turn_the_earlier_one_into_it() {
    let mut before = listing(&[("a", 1, ListedState::Alive), ("b", 1, ListedState::Alive)]);
    let mut after = listing(&[("b", 1, ListedState::Alive), ("c", 1, ListedState::Alive)]);
    after.calls = vec![node("c")];
    let complete: Vec<bool> = after
        .changes(&before)
        .into_iter()
        .map(|frame| before.apply(frame))
        .collect();
    assert_eq!((complete, before), (vec![false, false, false, true], after));
}

#[test]
fn the_other_half_of_a_zone_adds_only_the_nodes_that_it_knows_better() {
    use ListedState::{Alive, Down, Left};
    let mut one = listing(&[
        ("a", 1, Alive),
        ("b", 1, Down),
        ("c", 2, Down),
        ("d", 1, Left),
        ("e", 1, Down),
    ]);
    let other = listing(&[
        ("a", 1, Down),
        ("b", 1, Alive),
        ("c", 1, Alive),
        ("d", 1, Alive),
        ("e", 1, Left),
        ("f", 1, Alive),
    ]);
    assert_eq!(one.add_half(&other), BTreeSet::from([node("b"), node("f")]));
    let joined = listing(&[
        ("a", 1, Alive),
        ("b", 1, Alive),
        ("c", 2, Down),
        ("d", 1, Left),
        ("e", 1, Left),
        ("f", 1, Alive),
    ]);
    assert_eq!(one, joined);
    assert!(one.add_half(&other).is_empty());
}

#[test]
fn a_member_that_no_listing_names_is_suspect_then_down_then_forgotten() {
    let mut members = RemoteMembers::default();
    members.on_listing(&listing(&[("a", 1, ListedState::Alive)]), at(0));
    assert_eq!(states(&members), [MemberState::Alive]);
    members.on_listing(&listing(&[]), at(1));
    assert_eq!(states(&members), [MemberState::Suspect]);
    members.tick(at(4));
    assert_eq!(states(&members), [MemberState::Down]);
    members.tick(at(304));
    assert_eq!(members.take_departures(), [Departure::Forgotten(source("a", 1))]);
    assert!(!members.has_stopped());
}

#[test]
fn an_older_listing_neither_brings_back_nor_ends_a_newer_epoch() {
    let mut members = RemoteMembers::default();
    members.on_listing(&listing(&[("a", 2, ListedState::Alive)]), at(0));
    members.on_listing(&listing(&[("a", 1, ListedState::Alive)]), at(0));
    assert_eq!(members.stale(), [(source("a", 1), Epoch(2))]);
    members.on_listing(&listing(&[("a", 1, ListedState::Left)]), at(0));
    assert_eq!(members.take_departures(), []);
    members.on_listing(&listing(&[("a", 2, ListedState::Left)]), at(0));
    assert_eq!(members.take_departures(), [Departure::Left(source("a", 2))]);
    assert!(members.has_stopped());
}

/// A relay would add it to the request for a hole, whose answer then lacks all other topics, without a gap.
#[test]
fn the_request_for_a_spool_stays_in_its_zone() {
    let request = bellwether_broker::Consumer::stream("orders", 7).request();
    assert!(!crosses_zones(&request));
}
