//! Clients that look back or resume while hosts come and go: each is told what it lacks, and of no other loss.

mod history;
mod resuming;
mod story;

use std::task::{Context, Poll, Waker};

use bellwether::subscriptions::ResumeToken;
use bellwether_delivery::SubscriptionEvent;
use bellwether_full_stack::randomness;
use bellwether_full_stack::rng::Rng;
use bellwether_history::{Checker, Invariant, Rules, Violation};
use bellwether_message::planted::{Planted, plant};

use self::story::{Played, play, subscribe};
use crate::returns::*;

const ONE_MESH: [&str; 3] = [""; 3];
const TWO_ZONES: [&str; 3] = ["hub", "shop", "hub"];
/// Seconds that are longer than every timer of the mesh: the longest are those of backlogs and of overdue members.
const LONG: u64 = 660;

/// Plays a story, and returns the violations in its history, too.
fn check(zones: &[&'static str], story: &str) -> (Played, Vec<Violation>) {
    randomness::seed_this_thread(1);
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let played = runtime
        .enable_all()
        .start_paused(true)
        .build()
        .unwrap()
        .block_on(play(zones, story));
    let rules = Rules {
        complete_feeds: false,
        liveness: false,
        calm: false,
        ..Rules::default()
    };
    let checked = Checker::new(rules).check(&played.events).err();
    let mut violations: Vec<Violation> = checked.iter().flat_map(|all| all.iter().cloned()).collect();
    // Clocks that differ may cause needless reports.
    let may_be_needless = [Invariant::I4, Invariant::I8, Invariant::I20];
    violations.retain(|found| !(story.contains("clock") && may_be_needless.contains(&found.invariant)));
    (played, violations)
}

fn holds(zones: &[&'static str], story: &str) -> Played {
    let (played, violations) = check(zones, story);
    assert!(
        violations.is_empty(),
        "{story} in {zones:?}: {:#?}\n{violations:#?}",
        played.got
    );
    for comparison in &played.comparisons {
        assert!(comparison.agrees(), "{story} in {zones:?}: {comparison}");
    }
    played
}

/// Asserts what the client gets in an instance in memory, and in one on disk.
fn gets(story: &str, expected: [&str; 2]) {
    for zones in [ONE_MESH, TWO_ZONES] {
        assert_eq!(holds(&zones, story).got, expected, "{story} in {zones:?}");
    }
}

#[test]
fn a_replay_names_a_member_that_is_stopped_or_long_dead_and_reads_it_when_it_is_back() {
    gets(
        "sell 2, stop 2, replay 1 60, wait 30, start 2",
        ["| live:n2 gap:1 end live", "| live:n2 1 end live"],
    );
    let story = "sell 2, kill 2, wait 330, restart 1, replay 1 3600, wait 330, start 2";
    assert_eq!(
        holds(&ONE_MESH, story).got,
        ["| live:n2 end? live", "| live:n2 1 end live"]
    );
}

#[test]
fn a_replay_does_not_name_a_member_that_had_stopped_before_its_period() {
    gets(
        "sell 2, stop 2, wait 20, replay 1 10, start 2, wait 10, sell 2",
        ["| live 2"; 2],
    );
}

#[test]
fn a_forgotten_member_is_reported_for_its_time_and_makes_no_later_replay_incomplete() {
    let story = "sell 2, stop 2, replay 1 60, forget 2, wait 5, replay 3 60, wait 10, replay 3 5";
    gets(story, ["| live:n2 end? live:n2 | end? live | live"; 2]);
}

#[test]
fn each_epoch_of_a_forgotten_member_is_reported() {
    let runs = "open 1, close, sell 2, restart 2, wait 5, sell 2, kill 2, start 2, wait 10, sell 2";
    let expected = ["| | gap:1 end end? end? live"; 2];
    gets(&format!("{runs}, stop 2, forget 2, open 3"), expected);
    // Other zones list a crashed member for five minutes, even if it is forgotten.
    // A node tells its clean stops to its own zone, so nobody knows them after the crash of a zone's only member.
    let untold = ["| | end? end? end? live"; 2];
    for (zones, listed_for, expected) in [(ONE_MESH, 2, expected), (TWO_ZONES, 300, untold)] {
        let story = format!("{runs}, kill 2, wait 30, forget 2, wait {listed_for}, replay 3 600");
        assert_eq!(holds(&zones, &story).got, expected, "{story}");
    }
}

#[test]
fn the_epochs_of_a_forgotten_member_outlast_the_nodes_that_have_seen_them() {
    let (begin, rollout) = (
        "open 1, close, sell 2, restart 2",
        "restart 1, wait 5, restart 3, wait 5",
    );
    for (zones, end) in [
        (TWO_ZONES, format!("stop 2, {rollout}, forget 2")),
        (ONE_MESH, format!("kill 2, wait 30, {rollout}, forget 2")),
        (ONE_MESH, format!("kill 2, wait 8, forget 2, {rollout}")),
    ] {
        // The second resume is told nothing of the member again.
        let story = format!("{begin}, {rollout}, {end}, wait 2, open 3, wait 60, open 1");
        assert_eq!(
            holds(&zones, &story).got,
            ["| | gap:1 end end? live | live"; 2],
            "{story}"
        );
    }
}

#[test]
fn a_forgotten_member_is_not_reported_for_epochs_before_the_period() {
    let story = "sell 2, restart 2, wait 40, open 1, close, stop 2, forget 2, open 3, replay 3 20";
    // The node has said at its stop that its last epoch has added nothing to its disk.
    gets(story, ["| | end? live | end? live", "| | live | live"]);
}

#[test]
fn an_epoch_that_the_copies_of_a_forgotten_member_lack_is_reported() {
    let story = "copies, restart 1, restart 2, restart 3, wait 40, open 1, close, sell 2, wait 5, restart 2, wait 5, \
                 cut 2, sell 2, kill 2, heal, wait 30, forget 2, wait 2, open 3";
    assert_eq!(
        holds(&ONE_MESH, story).got,
        ["| | gap:1 end end? live", "| | 1 end end? live"]
    );
}

#[test]
fn a_forgotten_member_that_was_started_last_is_not_reported_at_every_resume() {
    let story = "open 1, close, sell 3, restart 3, stop 3, forget 3, open 1, wait 60, open 1";
    assert_eq!(holds(&ONE_MESH, story).got, ["| | gap:1 end end? live | live"; 2]);
}

#[test]
fn epochs_are_reported_that_their_node_has_lost_with_its_data_directory() {
    let story = "open 1, close, sell 2, restart 2, wait 5, sell 2, stop 2, wipe 2, start 2, wait 10, open 3";
    gets(story, ["| | end? end? live"; 2]);
}

#[test]
fn a_clean_restart_is_reported_only_for_messages_that_may_be_wanted() {
    gets(
        "open 1, close, restart 2, restart 2, restart 3, restart 1, wait 10, open 3",
        ["| | live"; 2],
    );
    gets("sell 2, wait 60, restart 2, wait 10, replay 1 30", ["| live"; 2]);
}

#[test]
fn a_resume_reports_the_epochs_of_a_node_that_its_token_does_not_name() {
    let story = "open 1, close, sell 2, restart 2, sell 2, kill 2, start 2, wait 10, sell 2, open 3";
    gets(story, ["| | gap:1 end end? 3 live", "| | 1 end 2 end 3 live"]);
}

#[test]
fn a_node_without_a_secret_reports_its_earlier_epochs() {
    for reader in ["open 1", "replay 1 60"] {
        let story = format!("open 1, close, sell 1, restart 1, restart 1, sell 1, kill 1, start 1, {reader}, open 1");
        assert_eq!(
            holds(&WITHOUT_SECRET, &story).got,
            ["| | gap:1 end end? live | live", "| | 1 end 2 end live | live"]
        );
    }
}

#[test]
fn a_node_that_was_away_stays_owed_over_further_resumes() {
    let story =
        "open 1, close, sell 2, restart 2, wait 10, sell 2, stop 2, open 3, wait 60, close, start 2, wait 10, open 1";
    gets(
        story,
        [
            "| | live:n2 | gap:1 end gap:1 end live",
            "| | live:n2 | 1 end 2 end live",
        ],
    );
}

#[test]
fn a_subscriber_that_has_missed_nothing_is_told_nothing() {
    gets(
        &format!("open 1, sell 2, chat 2, chat 3, chat 1, wait {LONG}, open 3"),
        ["| 1 | live"; 2],
    );
    gets(
        "restart 2, wait 10, open 1, restart 1, wait 10, open 3",
        ["| | live"; 2],
    );
    gets(
        "open 1, sell 2, stop 2, open 3, start 2, wait 10, open 1",
        ["| 1 end | live | live"; 2],
    );
}

#[test]
fn a_token_stops_naming_nodes_that_are_back_or_forgotten() {
    let played = holds(
        &ONE_MESH,
        "open 1, sell 2, sell 3, restart 2, stop 3, forget 3, wait 70, open 2",
    );
    assert_eq!(played.got, ["| 1 2 end end | live"; 2]);
    let named = played.cursors.map(|token| ResumeToken::parse(&token).unwrap().len());
    assert_eq!(named, [0, 2]);
}

#[test]
fn a_clock_that_is_an_hour_off_hides_nothing() {
    for (host, seconds) in (1..=3).flat_map(|host| [(host, 3600), (host, -3600)]) {
        let begin = format!("clock {host} {seconds}, restart {host}, wait 35");
        holds(
            &ONE_MESH,
            &format!("{begin}, open 1, kill 1, sell 2, restart 2, restart 3, open 3"),
        );
        holds(&ONE_MESH, &format!("{begin}, sell 2, stop 2, restart 3, replay 3 30"));
    }
    holds(
        &ONE_MESH,
        "clock 2 -3600, restart 2, wait 35, sell 2, restart 2, stop 2, forget 2, restart 3, replay 3 30",
    );
}

/// A listener takes no token for a message that its client may not receive.
#[tokio::test(start_paused = true)]
async fn messages_that_are_withheld_from_a_client_cause_heartbeats() {
    let hosts = Hosted::linked(&WITHOUT_SECRET).await;
    let (mut subscription, _) = subscribe(hosts.node(1), Instance::Events, "live").await;
    let mut heartbeats = Vec::new();
    for second in 1..=70 {
        if second <= 20 {
            hosts.node(1).publish(Instance::Events, &sale(second)).unwrap();
        }
        sleep(Duration::from_secs(1)).await;
        while let Poll::Ready(event) = subscription.poll_event(&mut Context::from_waker(Waker::noop()), true) {
            if let SubscriptionEvent::Heartbeat = event {
                heartbeats.extend(subscription.token().unwrap().feeds().map(|feed| feed.seq));
            }
        }
    }
    assert_eq!(heartbeats, [15, 20]);
}

/// A story of three hosts, one of which is absent for [`LONG`]. In the end all run, and the client is connected.
fn random_story(seed: u64) -> String {
    let mut rng = Rng::of(seed, "readers");
    let mut below = |limit: u64| rng.next() % limit;
    let (mut runs, mut cut, mut steps) = ([true; 3], None, Vec::new());
    let has_wrong_clock = seed.is_multiple_of(5);
    if has_wrong_clock {
        steps.push(format!(
            "clock {} {}, wait 35",
            1 + below(3),
            [3600, -3600][below(2) as usize]
        ));
    }
    steps.push("open 1".to_owned());
    let mut long_from = Some(below(40));
    for step in 0..60 {
        let index = below(3) as usize;
        let (host, is_last) = (index + 1, runs.iter().filter(|runs| **runs).count() == 1);
        steps.push(match below(20) {
            choice if choice < 8 && !runs[index] => {
                runs[index] = true;
                format!("start {host}")
            }
            _ if !runs[index] => format!("wait {}", below(40)),
            0..4 => format!("sell {host}"),
            4..7 => format!("chat {host}"),
            choice if choice < 9 && !is_last => {
                runs[index] = false;
                format!("{} {host}", ["stop", "kill"][below(2) as usize])
            }
            7..11 => format!("restart {host}"),
            11..14 => format!("open {host}"),
            // A period is by the clock of each publisher.
            choice if choice < 15 && !has_wrong_clock => format!("replay {host} {}, wait 10", below(1000)),
            14..17 => "close".to_owned(),
            _ if cut.take().is_some() => "heal".to_owned(),
            17 => format!("cut {}", cut.insert(host)),
            _ => format!("wait {}", below(40)),
        });
        if long_from
            .take_if(|from| step >= *from && (runs.contains(&false) || cut.is_some()))
            .is_some()
        {
            steps.push(format!("wait {LONG}"));
        }
    }
    steps.extend(cut.map(|_| "heal".to_owned()));
    steps.extend(
        (1..=3)
            .filter(|host| !runs[host - 1])
            .map(|host| format!("start {host}")),
    );
    steps.push(format!("open {}, wait 30", 1 + below(3)));
    steps.join(", ")
}

/// `READER_SEEDS=7..100` runs other seeds.
fn reader_seeds() -> std::ops::Range<u64> {
    let seeds = std::env::var("READER_SEEDS").unwrap_or_else(|_| "1..6".to_owned());
    let (first, end) = seeds.split_once("..").expect("READER_SEEDS is FIRST..END");
    first.parse().unwrap()..end.parse().unwrap()
}

/// Prints what the client gets, so that two versions can be compared.
fn hold_for_seeds(story: impl Fn(u64) -> String) {
    for seed in reader_seeds() {
        print!("seed {seed}: ");
        let played = holds(if seed % 4 == 0 { &TWO_ZONES } else { &ONE_MESH }, &story(seed));
        println!("{:?}", played.got);
    }
}

#[test]
fn random_stories_keep_the_guarantees() {
    hold_for_seeds(random_story);
}

#[test]
fn the_checker_finds_the_planted_bugs() {
    let stories = [
        ("sell 2, kill 2, wait 330, replay 1 3600".to_owned(), Invariant::I19),
        ("open 1, close, sell 2, restart 2, open 1".to_owned(), Invariant::I19),
        (format!("open 1, chat 2, wait {LONG}, open 1"), Invariant::I20),
    ];
    for (bug, (story, invariant)) in Planted::READERS.into_iter().zip(stories) {
        plant(Some(bug));
        let (_, violations) = check(&ONE_MESH[..2], &story);
        plant(None);
        assert!(
            violations.iter().any(|found| found.invariant == invariant),
            "{bug:?}: {violations:?}"
        );
    }
}
