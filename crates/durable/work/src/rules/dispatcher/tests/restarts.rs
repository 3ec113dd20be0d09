//! What a dispatcher knows from its records, after a restart or at another home.

use super::*;
use crate::rules::record::Record;

const HOUR: Duration = Duration::from_secs(3_600);
const SECOND: Duration = Duration::from_secs(1);

/// The moment at which a node starts again, `away` later by the wall clock.
fn start_after(away: Duration) -> Now {
    let time = NOW.time.after(away);
    Now { time, ..NOW }
}

/// A dispatcher with the settings of `before` that has only these records.
fn restored(before: &Dispatcher, records: Vec<Record>) -> Dispatcher {
    let settings = before.settings().clone();
    let selection = Selection::new(&settings.patterns);
    let mut after = Dispatcher::new(settings, selection);
    after.record_changes();
    after.restore(Restored::read(records, 1).unwrap());
    after
}

/// The deliveries that are handed out `passed` after a start.
fn deliveries_after(dispatcher: &mut Dispatcher, start: Now, passed: Duration) -> Vec<u32> {
    let (elapsed, time) = (start.elapsed + passed, start.time.after(passed));
    let (now, mut jobs) = (Now { elapsed, time }, Vec::new());
    dispatcher.tick(now);
    dispatcher.hand_out(&source("c"), usize::MAX, now, &mut jobs);
    jobs.iter().map(|handed_out| handed_out.job.delivery).collect()
}

/// Checks that the second delivery comes `left` after a start, and no earlier.
#[track_caller]
fn assert_due(dispatcher: &mut Dispatcher, start: Now, left: Duration) {
    assert_eq!(deliveries_after(dispatcher, start, left - SECOND), [0; 0]);
    assert_eq!(deliveries_after(dispatcher, start, left), [2]);
}

#[test]
fn a_retry_waits_for_the_rest_of_its_pause_and_never_longer_than_all_of_it() {
    let (messages, mut before) = ([Feed::new().message("jobs:1")], dispatcher(None));
    before.record_changes();
    before.take_changes();
    let mut appended = before.all_records(1);
    before.on_read(&messages, NOW);
    let job = hand_out(&mut before, "b")[0];
    assert!(before.on_outcome(job, retry(HOUR, ""), NOW));
    appended.extend(before.take_changes().unwrap());
    let time = NOW.time.before(24 * HOUR);
    for records in [appended, before.all_records(1)] {
        for (start, left) in [(start_after(HOUR / 4), HOUR / 4 * 3), (Now { time, ..NOW }, HOUR)] {
            // Another restart comes before the message is read.
            let mut after = restored(&before, restored(&before, records.clone()).all_records(1));
            after.on_read(&messages, start);
            assert!(!after.has_jobs());
            assert_due(&mut after, start, left);
        }
        let (mut after, start) = (restored(&before, records), start_after(2 * HOUR));
        after.on_read(&messages, start);
        assert_eq!(deliveries_after(&mut after, start, Duration::ZERO), [2]);
    }
}

#[test]
fn a_retry_keeps_its_pause_if_it_arrives_before_its_message_is_read() {
    let (messages, mut before) = ([Feed::new().message("jobs:1")], dispatcher(None));
    before.on_read(&messages, NOW);
    let job = hand_out(&mut before, "b")[0];
    let mut after = restored(&before, before.all_records(1));
    after.take_changes();
    assert!(after.on_outcome(job, retry(HOUR, ""), NOW));
    assert!(after.has_changes());
    after.on_read(&messages, NOW);
    assert_due(&mut after, NOW, HOUR);
}

#[test]
fn a_retry_keeps_its_pause_behind_another_job_with_its_key() {
    let (mut feed, mut before) = (Feed::new(), dispatcher(None));
    let messages = [feed.message("jobs:1"), feed.message("jobs:1")];
    before.on_read(&messages, NOW);
    let jobs = hand_out(&mut before, "b");
    assert!(before.on_outcome(jobs[1], retry(HOUR, ""), NOW));
    let mut after = restored(&dispatcher(Some(OrderKey::TopicLevel(2))), before.all_records(1));
    after.on_read(&messages, NOW);
    assert!(after.on_outcome(jobs[0], Outcome::Answered(Answer::Done), NOW));
    assert_eq!(hand_out(&mut after, "b"), []);
    assert_due(&mut after, NOW, HOUR);
}

#[test]
fn a_time_for_one_delivery_goes_on_although_the_node_of_the_worker_is_gone() {
    for holder in ["a", "b"] {
        let (messages, mut before) = ([Feed::new().message("jobs:1")], dispatcher(None));
        (before.settings.ack_wait, before.settings.later_ack_waits) = (HOUR, vec![2 * HOUR]);
        before.on_read(&messages, NOW);
        hand_out(&mut before, holder);
        let (mut after, start) = (restored(&before, before.all_records(1)), start_after(HOUR / 2));
        after.hand_back_from(|_| true, start);
        after.on_read(&messages, start);
        after.hand_back_from(|_| true, start);
        assert_due(&mut after, start, HOUR / 2);
    }
}

#[test]
fn a_release_that_skips_the_pauses_still_has_the_deliveries() {
    let (messages, mut before) = ([Feed::new().message("jobs:1")], dispatcher(None));
    before.on_read(&messages, NOW);
    let job = hand_out(&mut before, "b")[0];
    assert!(before.on_outcome(job, retry(HOUR, ""), NOW));
    let mut records = before.all_records(1);
    records.retain(|record| !matches!(record, Record::Due(..)));
    let mut after = restored(&before, records);
    after.on_read(&messages, NOW);
    assert_eq!(deliveries_after(&mut after, NOW, Duration::ZERO), [2]);
}

#[test]
fn the_ends_of_steps_are_stored_with_the_progress_until_the_log_has_them() {
    let (mut feed, mut before) = (Feed::new(), dispatcher(None));
    before.settings.is_step = true;
    before.record_changes();
    before.take_changes();
    let mut appended = before.all_records(1);
    before.on_read(&[(); 3].map(|()| feed.message("jobs:1")), NOW);
    let jobs = hand_out(&mut before, "b");
    let reason = "declined".to_owned();
    let given_up = JobEnd::GivenUp(reason.clone());
    assert!(before.on_outcome(jobs[0], Outcome::Answered(Answer::Done), NOW));
    assert!(before.on_outcome(jobs[1], Outcome::Answered(Answer::GiveUp { reason }), NOW));
    // The third job is done late, while another worker has it.
    assert!(before.on_outcome(jobs[2], Outcome::Dropped, NOW));
    assert_eq!(hand_out(&mut before, "c").len(), 1);
    assert!(before.on_outcome(jobs[2], Outcome::Answered(Answer::Done), NOW));
    appended.extend(before.take_changes().unwrap());
    let ends = |dispatcher: &Dispatcher| [1, 2, 3].map(|number| dispatcher.end_of(number));
    for records in [appended, before.all_records(1)] {
        let mut after = restored(&before, records);
        assert_eq!(ends(&after), [JobEnd::Done, given_up.clone(), JobEnd::Done].map(Some));
        after.forget_ends(|number| number < 3);
        assert_eq!(
            ends(&restored(&before, after.all_records(1))),
            [None, None, Some(JobEnd::Done)]
        );
    }
}

#[test]
fn only_a_state_that_says_what_was_left_out_tells_a_queue_what_is_done() {
    let stream = bellwether_streams::StreamName::new("jobs").unwrap();
    let before = Dispatcher::new(GroupSettings::of_stream(stream), Selection::default());
    let earlier_release = vec![Record::Begin(1, Place::FIRST), Record::Done(Place::FIRST.epoch, 1, 5)];
    let present = [earlier_release.clone(), vec![Record::LeftOutLast(2)]].concat();
    for (records, expected) in [(earlier_release, vec![]), (present, vec![(3, 5)])] {
        let once = restored(&before, records);
        let twice = restored(&before, once.all_records(1));
        for dispatcher in [once, twice] {
            let claim = dispatcher.claim((1, 9), false);
            assert_eq!(Vec::from_iter(claim.worked.iter()), expected);
            assert_eq!(Vec::from_iter(claim.open.iter()), [(6, 9)]);
        }
    }
}
