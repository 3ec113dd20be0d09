//! Hours in the life of a small fleet with services and an on-call service. The test knows what is really wrong. Whenever the
//! mesh has had time to notice, each real problem is shown at every node, has paged once if its severity pages, and has an
//! open incident. Nothing else is shown or has paged.

mod checks;
mod layout;
mod outages;
mod pager;
mod senders;
mod silences;
mod stage;
mod story;
mod thresholds;
mod truth;

use bellwether_message::planted::{Planted, plant};

use self::checks::{Place, Violation};
use self::layout::Layout;
use self::story::Step::{self, *};
use self::story::Trouble::*;
use crate::fleet::hosts;

const HOSTS: usize = 5;

fn play(layout: Layout, hosts: usize, story: &[Step]) -> Result<(), Violation> {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().start_paused(true).build().unwrap();
    runtime.block_on(stage::play(layout, hosts, story))
}

fn holds(hosts: usize, story: &[Step]) {
    holds_in(Layout::OneNetwork, hosts, story);
}

fn holds_in(layout: Layout, hosts: usize, story: &[Step]) {
    if let Err(Violation { place, words }) = play(layout, hosts, story) {
        panic!("FLEET_SEED={}: {place:?}: {words}", hosts::seed());
    }
}

/// `FLEET_SEED=7 FLEET_HOURS=48` plays another and longer story.
fn lives_through_a_random_story(layout: Layout, hosts: usize, hours: u64) {
    let hours = std::env::var("FLEET_HOURS").map_or(hours, |hours| hours.parse().unwrap());
    holds_in(layout, hosts, &story::random(hosts::seed(), layout, hosts, 60 * hours));
}

#[test]
fn a_fleet_lives_through_a_random_story() {
    lives_through_a_random_story(Layout::OneNetwork, HOSTS, 3);
}

#[test]
fn two_zones_live_through_a_random_story() {
    lives_through_a_random_story(Layout::TwoZones, 6, 1);
}

/// In a random story, a zone of three soon loses its majority, and from then on less is checked.
#[test]
fn problems_in_one_of_two_zones_page_once_and_are_shown_in_both() {
    holds_in(
        Layout::TwoZones,
        6,
        &[CutOff(2), Fail("db", 1), Heal, Kill(3), Blackout, Replace(3)],
    );
}

#[test]
fn a_site_of_which_one_host_returns_is_not_called_over() {
    holds_in(Layout::TwoZones, 4, &[KillBoth(2, 4), Start(2), Wait(15)]);
}

#[test]
fn guests_live_through_a_random_story() {
    lives_through_a_random_story(Layout::Guests { carriers: 2 }, HOSTS, 1);
}

#[test]
fn acknowledged_problems_outlast_an_hour_and_a_restart_of_all_nodes() {
    let failures = [PayoutFails, RaidFails, Fail("db", 1), Kill(3)];
    let acknowledgements = [Payout, Raid, Service("db"), Lost(3)].map(Acknowledge);
    let ends = [
        Wait(62),
        RestartAll,
        Resolve(Payout),
        Resolve(Service("db")),
        RaidWorks,
        Start(3),
    ];
    holds(3, &[&failures[..], &acknowledgements, &ends].concat());
}

#[test]
fn a_stopped_host_is_reported_again_after_a_resolution() {
    holds(HOSTS, &[Stop(3), Resolve(Stopped(3)), Start(3)]);
}

#[test]
fn the_only_host_that_returns_after_a_power_cut_pages_for_the_others_and_for_its_services() {
    holds(
        3,
        &[OnlyOneReturns(2), Fail("db", 2), Repair("db", 2), Start(1), AllReturn],
    );
}

#[test]
fn a_node_that_restarts_beside_its_dead_peer_pages() {
    holds(2, &[Kill(1), Restart(2), Fail("db", 2), RaidFails, AllReturn]);
}

/// Each end of the link may raise the alert, and take itself for the sender.
#[test]
fn a_cut_between_any_two_hosts_pages_once_and_once_more_after_a_resolution() {
    let cuts = [(1, 2), (1, 3), (2, 3)].map(|(one, other)| [CutPair(one, other), Resolve(Unlinked), Heal]);
    holds(3, cuts.as_flattened());
}

#[test]
fn the_checks_find_the_planted_bugs() {
    let stories: [(&[Step], Place); 4] = [
        (&[Kill(3), Acknowledge(Lost(3)), Wait(62)], Place::Pager),
        (&[Kill(3), Acknowledge(Lost(3)), Wait(5)], Place::Judge),
        (&[PayoutFails], Place::Pager),
        (&[OnlyOneReturns(2)], Place::Pager),
    ];
    for (bug, (story, place)) in Planted::PROBLEMS.into_iter().zip(stories) {
        plant(Some(bug));
        let played = play(Layout::OneNetwork, 3, story);
        plant(None);
        assert_eq!(played.map_err(|found| found.place), Err(place), "{bug:?}");
    }
}
