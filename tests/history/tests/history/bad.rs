//! Bad histories are rejected for the right reason. Each is a good one with one line changed.

use std::time::Duration;

use bellwether_history::{Checker, Invariant, Rules};

use crate::notation::history;
use crate::samples::{self, CRASH, DISK, PLAIN};

/// The bad histories: the violated invariant, the good sample and the mistake; then the lines of the sample that are
/// replaced, and their replacement. A `;` separates lines.
const BAD: &str = "
form PLAIN: a pattern is empty
    b/1 subscribed 1 x,y:* => b/1 subscribed 1 x,y:*,
form PLAIN: an ack without a call
    a/1 publish 2 z => a/1 ack 9 2
form PLAIN: a publish before the start
    b/1 start => c/1 publish 1 x; b/1 start
form PLAIN: a delivery without a subscriber
    b/1 got 1 a/1 5 x => b/1 got 1 a/1 5 x; b/1 got 9 a/1 5 x
form SPLIT: a fault ends that never began
    driver fault cut a b => driver fault cut a b; driver heal cut a
I21 SPLIT: confirmed without a node that is cut off
    a/1 would_confirm x b => a/1 would_confirm x
I2 QUEUE: to two members of a queue group
    c/1 got 2 a/1 2 x => c/1 got 2 a/1 2 x; b/1 got 1 a/1 2 x
I2 QUEUE: twice to one member of a queue group
    c/1 got 2 a/1 2 x => c/1 got 2 a/1 2 x; c/1 got 2 a/1 2 x
I12 QUEUE: to no member of a queue group
    b/1 got 1 a/1 3 x =>
I1 QUEUE: to a member of a queue group, not matching
    a/1 publish 2 x => a/1 publish 2 y
form WORK: a job of a group that is not there
    driver group g x:* 10000 =>
I17 WORK: a job that is never done
    b/1 done g a/1 3 1 =>
I17 WORK: a job that has failed for good, without a dead letter
    a/1 dead g 1 4 =>
I18 WORK: two workers with one job
    b/1 failed g a/1 2 1 =>
I18 WORK: two jobs with one key at the same time
    c/1 done g a/1 2 2 => b/1 job g a/1 3 1 k; c/1 done g a/1 2 2
I18 WORK: jobs with one key out of order
    b/1 failed g a/1 2 1 => b/1 failed g a/1 2 1; b/1 job g a/1 3 1 k; b/1 failed g a/1 3 1
I1 PLAIN: invented
    b/1 got 1 a/1 5 x => b/1 got 1 a/1 5 x; b/1 got 1 a/1 6 x
I1 PLAIN: altered
    b/1 got 1 a/1 1 x => b/1 got 1 a/1 1 x 77
I1 PLAIN: on another topic
    b/1 got 1 a/1 3 y:new => b/1 got 1 a/1 3 y:old
I1 PLAIN: on another instance
    b/1 got 1 a/1 5 x => b/1 got 1 a/1 5 x; b/1 got 1 a/1@alerts 5 x
I1 PLAIN: from another node
    b/1 got 1 a/1 5 x => b/1 got 1 a/1 5 x; b/1 got 1 b/1 1 x
I1 PLAIN: not subscribed to
    a/1 publish 3 y:new => a/1 publish 3 y:new; b/1 got 1 a/1 2 z
I1 PLAIN: before its publish
    a/1 publish 1 x; b/1 got 1 a/1 1 x => b/1 got 1 a/1 1 x; a/1 publish 1 x
I1 CRASH: under another seq than acked
    b/1 got 1 a/1 2 x => b/1 got 1 a/1 2 x 3
I1 PLAIN: two under one seq
    a/1 publish 2 z => a/1 publish 2 z; a/1 call 9 z; a/1 ack 9 2
I1 CRASH: refused, yet delivered
    b/1 got 1 a/1 2 x => b/1 got 1 a/1 2 x; a/1 fail 2
I2 PLAIN: twice
    b/1 got 1 a/1 4 x => b/1 got 1 a/1 4 x; b/1 got 1 a/1 4 x
I2 SPLIT: out of order
    b/1 got 1 a/1 3 x; b/1 got 1 a/1 4 x => b/1 got 1 a/1 4 x; b/1 got 1 a/1 3 x
I2 RESUME: again after a resume
    b/1 got 2 a/1 4 x => b/1 got 2 a/1 3 x; b/1 got 2 a/1 4 x
I3 PLAIN: a hole
    b/1 got 1 a/1 3 y:new =>
I3 PLAIN: the last one missing
    b/1 got 1 a/1 4 x =>
I3 GAPS: a gap not reported
    b/1 gap 1 a/1 2-4 2 exact slow_subscriber =>
I3 CUT: of a node that was away at the subscribe
    b/1 got 1 a/3 1 x =>
I3 CUT: an epoch that was cut off at the subscribe, not reported
    b/1 end 1 a/1 1 unknown =>
I3 CUT: an epoch without any link, not reported
    b/1 end 1 a/2 0 unknown =>
I3 CUT: dropped by a queue group, not reported
    b/1 gap 2 a/3 2-3 2 bound unreachable =>
I3 CUT: dropped by a queue group, not counted
    2-3 2 bound => 2-3 1 bound
I3 QUEUE: to no member, although all stay
    c/1 got 2 a/1 2 x =>
I3 RESUME: missing before a late confirmation
    b/1 got 1 a/1 1 x =>
I3 RESUME: missing after a confirmation
    b/1 got 1 a/1 2 x =>
I3 RESUME: a hole over a resume
    b/1 got 2 a/1 4 x =>
I3 RESUME: a later source from its second message
    b/1 got 2 c/1 1 x =>
I3 REPLAY: a message of a node that answers late, and then without it
    b/1 got 1 a/1 2 x =>
I3 CRASH: the end of a dead epoch not reported
    b/1 end 1 a/1 2 unknown =>
I3 STOP: the end of a clean epoch not reported
    b/1 end 1 a/1 2 =>
I3 PLAIN: a gap in calm
    b/1 got 1 a/1 4 x => b/1 gap 1 a/1 4-4 1 exact link_overrun
I3 CRASH: below the last seq that an end reports
    b/1 got 1 a/1 1 x; a/1 call 2 x => a/1 call 2 x; b/1 gap 1 a/1 1-1 1 exact storage
I4 GAPS: counted one too few
    1 a/1 2-4 2 exact => 1 a/1 2-4 1 exact
I4 GAPS: counted one too many
    1 a/1 2-4 2 exact => 1 a/1 2-4 3 exact
I4 GAPS: counted those that do not match
    1 a/1 6-7 2 bound => 1 a/1 6-7 2 exact
I4 GAPS: an upper bound too low
    1 a/1 2-4 2 exact => 1 a/1 2-4 1 bound
I4 GAPS: a gap over what came before
    1 a/1 2-4 2 exact => 1 a/1 1-4 3 exact
I4 GAPS: a gap over what comes later
    1 a/1 6-7 2 bound => 1 a/1 6-8 2 bound
I4 GAPS: gaps that overlap
    b/1 got 1 a/1 8 x => b/1 gap 1 a/1 7-7 1 bound link_overrun; b/1 got 1 a/1 8 x
I4 GAPS: a gap of nothing
    b/1 got 1 a/1 8 x => b/1 got 1 a/1 8 x; b/1 gap 1 a/1 9-9 0 bound storage
I4 GAPS: a gap backwards
    b/1 got 1 a/1 8 x => b/1 got 1 a/1 8 x; b/1 gap 1 a/1 9-8 1 bound storage
I5 STOP: acked before a clean stop, lost
    b/1 got 1 a/1 2 x; b/1 end 1 a/1 2 => b/1 end 1 a/1 1 unknown
I5 SPLIT: lost in the tail of one that lives
    b/1 gap 1 a/1 2-2 1 exact link_overrun =>
I6 DISK: the last stored one lost
    b/1 got 1 a/1 3 x; b/1 end 1 a/1 3 => b/1 end 1 a/1 1 unknown
I6 DISK: stored, but in a gap
    b/1 got 1 a/1 1 x => b/1 gap 1 a/1 1-1 1 exact storage
I6 DISK: a stored epoch forgotten
    b/1 got 1 a/1 1 x; b/1 got 1 a/1 3 x; b/1 end 1 a/1 3 =>
I7 PLAIN: the first after the subscribe
    b/1 got 1 a/1 1 x =>
I7 STOP: all after the subscribe
    b/1 got 1 a/1 1 x; a/1 publish 2 x; b/1 got 1 a/1 2 x; b/1 end 1 a/1 2 => a/1 publish 2 x
I8 CRASH: an epoch that falls
    wait 1000 => c/7 start; c/7 kill; c/6 start; c/6 kill
I8 CRASH: an epoch that stays
    wait 1000 => c/7 start; c/7 kill; c/7 start; c/7 kill
I8 CRASH: of a dead epoch after one of the next
    wait 1000 => b/1 got 1 a/1 3 x; b/1 end 1 a/1 3 unknown
I8 STOP: after a clean end
    b/1 got 1 a/1 2 x; b/1 end 1 a/1 2 => b/1 end 1 a/1 2; b/1 got 1 a/1 2 x
I8 STOP: a clean end too early
    a/1 publish 2 x; b/1 got 1 a/1 2 x; b/1 end 1 a/1 2 => a/1 publish 2 z; b/1 end 1 a/1 1
I8 STOP: a clean end too late
    b/1 end 1 a/1 2 => b/1 end 1 a/1 3
I8 STOP: two clean ends
    b/1 end 1 a/1 2 => b/1 end 1 a/1 2; b/1 end 1 a/1 2
I8 CRASH: an end below what came
    b/1 end 1 a/1 2 unknown => b/1 end 1 a/1 1 unknown
I8 SPLIT: back from below its end
    b/1 end 1 a/1 1 unknown => b/1 end 1 a/1 3 unknown
I11 PLAIN: above its bound
    a/1 size queue 9 10 => a/1 size queue 11 10
I11 PLAIN: not back to idle
    a/1 idle tasks 50 51 0 => a/1 idle tasks 50 52 0
I11 PLAIN: beyond its slack
    a/1 idle descriptors 10 13 4 => a/1 idle descriptors 10 15 4
I12 CRASH: a member not seen
    b/1 up a/2 =>
I12 SPLIT: seen too late
    wait 9000 => wait 9000; b/1 left a/1; b/1 up a/1
I12 CRASH: a probe not received
    b/1 got 1 a/2 2 x =>
I12 CRASH: a probe received too late
    b/1 got 1 a/2 2 x => wait 2500; b/1 got 1 a/2 2 x
I13 PLAIN: a false down in calm
    b/1 got 1 a/1 1 x => b/1 got 1 a/1 1 x; wait 8000; b/1 down a/1; b/1 up a/1; wait 8000
I13 SPLIT: a false down of 11 s beside a fault
    driver fault cut a b => driver fault slow c; b/1 down a/1; wait 11000; b/1 up a/1; wait 8000; \
        driver heal slow c; driver fault cut a b
I13 SPLIT: down for long after the fault
    wait 3000; b/1 up a/1 => wait 12000; driver fault slow c; wait 4500; driver heal slow c; b/1 up a/1
I14 PLAIN: a panic
    wait 1000 => b/1 panicked
I14 PLAIN: an exit code
    a/1 exit 0 => a/1 exit 101
I14 STOP: ended by a signal
    a/1 exit 0 => a/1 exit signal
";

/// Returns the violated invariant, the mistake, and the history of each.
fn all_bad() -> Vec<(&'static str, &'static str, String)> {
    let lines: Vec<&str> = BAD.lines().skip(1).collect();
    let parse = |[title, change]: &[&'static str; 2]| {
        let (violated, wrong) = title.split_once(": ")?;
        let (invariant, name) = violated.split_once(' ')?;
        let (_, good) = samples::ALL.iter().find(|(known, _)| *known == name)?;
        // Without the indentation of the sample.
        let good = good.lines().map(str::trim).collect::<Vec<_>>().join("\n");
        let (replaced, instead) = change.split_once("=>")?;
        let [replaced, instead] = [replaced, instead].map(|lines| lines.trim().replace("; ", "\n"));
        let is_clear = good.matches(&replaced).count() == 1;
        is_clear.then(|| (invariant, wrong, good.replace(&replaced, &instead)))
    };
    let changes = lines.as_chunks::<2>().0.iter();
    let parse = |change| parse(change).unwrap_or_else(|| panic!("not one line of a sample: {change:?}"));
    changes.map(parse).collect()
}

#[test]
fn each_bad_history_violates_exactly_its_invariant() {
    let mut mistakes = Vec::new();
    for (invariant, wrong, bad) in all_bad() {
        match Checker::new(Rules::default()).check(&history(&bad)) {
            Ok(_) => mistakes.push(format!("{wrong}: the violation of {invariant} was not found")),
            Err(found) if found.iter().any(|violation| violation.invariant.name() != invariant) => {
                mistakes.push(format!("{wrong}: expected a violation of {invariant}, found\n{found}"));
            }
            Err(_) => {}
        }
    }
    assert!(mistakes.is_empty(), "{}", mistakes.join("\n\n"));
}

#[test]
fn each_invariant_has_several_bad_histories() {
    use Invariant::*;
    let all = all_bad();
    for invariant in [Form, I1, I2, I3, I4, I5, I6, I7, I8, I11, I12, I13, I14] {
        let count = all.iter().filter(|bad| bad.0 == invariant.name()).count();
        assert!(count >= 2, "{invariant} has {count} bad histories");
    }
}

#[test]
fn a_violation_describes_the_subscription_the_feed_and_what_was_expected() {
    for (line, instead, words) in [
        (
            "b/1 got 1 a/1 3 y:new",
            "",
            "I3 at event 11 (0.008000 s): subscription 1 on b, feed a/1 events: seq 3 was neither delivered nor in a \
             gap, and is not beyond an unknown tail",
        ),
        (
            "b/1 got 1 a/1 1 x",
            "b/1 got 1 a/1 1 x 77",
            "I1 at event 8 (0.006000 s): subscription 1 on b, feed a/1 events: seq 1 was delivered with payload hash \
             0x4d, but published with 0x1",
        ),
        (
            "a/1 size queue 9 10",
            "a/1 size queue 11 10",
            "I11 at event 17 (0.012000 s): queue of a is 11: at most 10 is allowed",
        ),
    ] {
        let violations = Checker::new(Rules::default()).check(&history(&PLAIN.replace(line, instead)));
        assert_eq!(violations.unwrap_err().to_string(), words);
    }
}

#[test]
fn a_clean_end_before_a_stored_message_is_a_violation_besides_the_loss() {
    let (end, too_early) = ("b/1 got 1 a/1 3 x\n    b/1 end 1 a/1 3", "b/1 end 1 a/1 1");
    assert!(DISK.contains(end));
    let violations = Checker::new(Rules::default()).check(&history(&DISK.replace(end, too_early)));
    let found: Vec<_> = violations.unwrap_err().iter().map(|found| found.invariant).collect();
    assert_eq!(found, [Invariant::I6, Invariant::I8]);
}

#[test]
fn the_end_of_a_node_that_is_given_up_must_be_reported() {
    let gone = CRASH.split("a/2 start").next().unwrap().to_owned() + "wait 400000\n driver quiet";
    assert!(Checker::new(Rules::default()).check(&history(&gone)).is_ok());
    let rules = Rules {
        gone_after: Some(Duration::from_secs(300)),
        ..Rules::default()
    };
    let violations = Checker::new(rules).check(&history(&gone)).unwrap_err();
    assert_eq!(violations.first().invariant, Invariant::I3);
}

#[test]
fn the_earliest_violation_comes_first() {
    let bad = PLAIN
        .replace("a/1 size queue 9 10", "a/1 size queue 11 10")
        .replace("b/1 got 1 a/1 1 x", "b/1 got 1 a/1 1 x 77");
    let violations = Checker::new(Rules::default()).check(&history(&bad)).unwrap_err();
    assert_eq!(violations.first().invariant, Invariant::I1);
    assert_eq!(violations.iter().count(), 2);
}
