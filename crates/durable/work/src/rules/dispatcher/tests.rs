mod restarts;
mod unloading;

use bellwether_message::{Batch, Draft, GroupName, Instance, OrderKey, Pattern, Sealer, Topic};

use super::reading::MAX_WAITING;
use super::*;
use crate::rules::dead_letter::dead_letter;
use crate::rules::job::Answer;
use crate::rules::now::Now;
use crate::rules::record::Restored;

const NOW: Now = Now {
    elapsed: Duration::ZERO,
    time: Timestamp::from_millis(1_000),
};

fn source(node: &str) -> Arc<Source> {
    Arc::new(Source::new(node, 1).unwrap())
}

/// Seals messages of one node, in order.
struct Feed(Sealer, u64);

impl Feed {
    fn new() -> Self {
        Self(Sealer::new("c", None, source("a"), Instance::Events), 0)
    }

    fn seal(&mut self, draft: &Draft) -> Envelope {
        self.1 += 1;
        self.0.seal_one(draft, self.1, NOW.time).unwrap()
    }

    fn message(&mut self, topic: &str) -> Envelope {
        self.seal(&Draft::new(Topic::new(topic).unwrap(), "e"))
    }
}

fn dispatcher(order_by: Option<OrderKey>) -> Dispatcher {
    let patterns = [Pattern::new("jobs:*").unwrap()];
    let mut settings = GroupSettings::new(Instance::Events, patterns.clone());
    settings.order_by = order_by;
    Dispatcher::new(settings, Selection::new(&patterns))
}

fn hand_out(dispatcher: &mut Dispatcher, to: &str) -> Vec<JobRef> {
    let mut jobs = Vec::new();
    dispatcher.hand_out(&source(to), usize::MAX, NOW, &mut jobs);
    jobs.into_iter().map(|handed_out| handed_out.job).collect()
}

fn retry(after: Duration, reason: &str) -> Outcome {
    let reason = reason.to_owned();
    Outcome::Answered(Answer::Retry { after, reason })
}

/// A crash has cost it its last records.
#[test]
fn an_origin_learns_from_the_workers_what_it_had_handed_out() {
    let mut feed = Feed::new();
    let messages = [feed.message("jobs:1"), feed.message("jobs:1"), feed.message("jobs:1")];
    let mut before = dispatcher(None);
    before.on_read(&messages, NOW);
    let jobs = hand_out(&mut before, "b");

    let mut after = dispatcher(None);
    // One was read before the node with workers has come back, the others were not.
    after.on_read(&messages[..1], NOW);
    after.on_held(&source("b"), &jobs[..2], NOW);
    after.on_read(&messages[1..], NOW);
    assert_eq!(hand_out(&mut after, "c"), jobs[2..]);
    for job in jobs {
        assert!(after.on_outcome(job, Outcome::Answered(Answer::Done), NOW));
        assert!(after.is_done(job.place));
    }
}

#[test]
fn a_late_answer_counts_for_a_job_that_waits_behind_another() {
    let mut feed = Feed::new();
    let messages = [feed.message("jobs:1"), feed.message("jobs:1"), feed.message("jobs:1")];
    let mut dispatcher = dispatcher(Some(OrderKey::TopicLevel(2)));
    dispatcher.on_read(&messages, NOW);
    let second = JobRef {
        place: Place::of(&messages[1]),
        delivery: 1,
    };
    assert!(dispatcher.on_outcome(second, Outcome::Answered(Answer::Done), NOW));
    for message in [&messages[0], &messages[2]] {
        let jobs = hand_out(&mut dispatcher, "b");
        assert_eq!((jobs.len(), jobs[0].place), (1, Place::of(message)));
        assert!(dispatcher.on_outcome(jobs[0], Outcome::Answered(Answer::Done), NOW));
    }
    assert_eq!(dispatcher.metrics().pending, 0);
}

/// The work would count for nothing if the other worker failed.
#[test]
fn a_late_answer_counts_although_another_worker_has_the_job() {
    let (mut feed, mut dispatcher) = (Feed::new(), dispatcher(Some(OrderKey::TopicLevel(2))));
    dispatcher.on_read(&[feed.message("jobs:1"), feed.message("jobs:1")], NOW);
    let first = hand_out(&mut dispatcher, "b")[0];
    let later = Now {
        elapsed: dispatcher.ack_wait(),
        ..NOW
    };
    dispatcher.tick(later);
    let second = hand_out(&mut dispatcher, "c")[0];
    assert_eq!((second.place, second.delivery), (first.place, 2));
    assert!(dispatcher.on_outcome(first, Outcome::Answered(Answer::Done), later));
    let next = hand_out(&mut dispatcher, "b");
    assert_eq!(next, [], "the key is free once the other worker is through");
    assert!(dispatcher.on_outcome(second, Outcome::Dropped, later));
    assert!(dispatcher.is_done(first.place));
    assert_eq!(hand_out(&mut dispatcher, "b").len(), 1);
    assert_eq!(dispatcher.metrics().acknowledged, 1);
}

#[test]
fn each_job_without_an_answer_is_handed_out_again_after_its_own_time() {
    let (mut feed, mut dispatcher) = (Feed::new(), dispatcher(None));
    let at = |seconds| Now {
        elapsed: Duration::from_secs(seconds),
        ..NOW
    };
    let wait = dispatcher.ack_wait().as_secs();
    let mut jobs = Vec::new();
    for second in 0..4 {
        dispatcher.on_read(&[feed.message("jobs:1")], at(second));
        dispatcher.hand_out(&source("b"), 1, at(second), &mut jobs);
    }
    let [working, done, third, fourth] = [0, 1, 2, 3].map(|index| jobs[index].job);
    assert!(dispatcher.on_outcome(working, Outcome::Answered(Answer::Working), at(5)));
    assert!(dispatcher.on_outcome(done, Outcome::Answered(Answer::Done), at(5)));
    let mut again = Vec::new();
    while let Some(due) = dispatcher.next_due() {
        assert!(again.len() < 3, "{again:?}");
        let now = Now { elapsed: due, ..NOW };
        dispatcher.tick(now);
        while let Some((place, ())) = dispatcher.ready.pop_first() {
            again.push((place, due.as_secs()));
        }
    }
    let expected = [(third, wait + 2), (fourth, wait + 3), (working, wait + 5)];
    assert_eq!(again, expected.map(|(job, second)| (job.place, second)));
}

/// The program may have gone on with its work, and connect again to answer.
#[test]
fn an_answer_counts_after_its_worker_was_lost_although_another_one_has_the_job() {
    let (mut feed, mut dispatcher) = (Feed::new(), dispatcher(None));
    dispatcher.on_read(&[feed.message("jobs:1")], NOW);
    let first = hand_out(&mut dispatcher, "b")[0];
    assert!(dispatcher.on_outcome(first, Outcome::Dropped, NOW));
    let second = hand_out(&mut dispatcher, "c")[0];
    assert_eq!((second.place, second.delivery), (first.place, 2));
    assert!(dispatcher.on_outcome(first, Outcome::Answered(Answer::Done), NOW));
    assert!(dispatcher.on_outcome(second, retry(Duration::ZERO, "no connection"), NOW));
    assert!(dispatcher.is_done(first.place));
}

#[test]
fn a_late_answer_survives_a_restart_while_another_worker_has_the_job() {
    let (mut feed, mut before) = (Feed::new(), dispatcher(None));
    before.record_changes();
    before.on_read(&[feed.message("jobs:1")], NOW);
    let job = hand_out(&mut before, "b")[0];
    assert!(before.on_outcome(job, Outcome::Dropped, NOW));
    assert_eq!(hand_out(&mut before, "c").len(), 1);
    assert!(before.on_outcome(job, Outcome::Answered(Answer::Done), NOW));
    let mut after = dispatcher(None);
    after.restore(Restored::read(before.all_records(1), 1).unwrap());
    assert!(after.is_done(job.place));
}

/// A node that stops waits only for jobs that can be done in time.
#[test]
fn a_later_retry_is_no_work_before_its_time_nor_is_what_waits_behind_it() {
    let (mut feed, mut dispatcher) = (Feed::new(), dispatcher(Some(OrderKey::TopicLevel(2))));
    let [before, after] = [10, 11].map(Duration::from_secs);
    assert!(!dispatcher.has_work_before(after));
    dispatcher.on_read(&[feed.message("jobs:1"), feed.message("jobs:1")], NOW);
    assert!(dispatcher.has_work_before(before), "a job can be handed out");
    let jobs = hand_out(&mut dispatcher, "b");
    assert!(dispatcher.has_work_before(before), "a worker has it");
    assert!(dispatcher.on_outcome(jobs[0], retry(before, ""), NOW));
    assert!(!dispatcher.has_work_before(before) && dispatcher.has_work_before(after));
    dispatcher.on_read(&[feed.message("jobs:2")], NOW);
    assert!(dispatcher.has_work_before(before), "another job can be handed out");
}

#[test]
fn a_dead_letter_has_the_reason_of_the_last_failure() {
    for (given, expected) in [("no connection", "no connection"), ("", "the workers have failed")] {
        let (mut feed, mut dispatcher) = (Feed::new(), dispatcher(None));
        dispatcher.on_read(&[feed.message("jobs:1")], NOW);
        for reason in ["1", "2", "3", "4", given] {
            assert!(dispatcher.take_dead().is_none());
            let jobs = hand_out(&mut dispatcher, "b");
            assert!(dispatcher.on_outcome(jobs[0], retry(Duration::ZERO, reason), NOW));
        }
        assert_eq!(dispatcher.take_dead().unwrap().reason, expected);
    }
}

#[test]
fn expired_messages_are_left_out_unless_they_are_sent_again() {
    let mut feed = Feed::new();
    let mut draft = Draft::new(Topic::new("jobs:1").unwrap(), "e");
    draft.headers.push("expires-at", &NOW.time.to_string()).unwrap();
    let expired = feed.seal(&draft);
    let letter = feed.seal(&dead_letter(
        &GroupName::new("g").unwrap(),
        &expired,
        "it has failed",
        5,
    ));
    let mut dispatcher = dispatcher(None);
    dispatcher.on_read(&[expired], NOW);
    assert_eq!(hand_out(&mut dispatcher, "b"), []);
    dispatcher.send_again(letter, NOW);
    assert_eq!(hand_out(&mut dispatcher, "b").len(), 1);
}

/// After a restart, they would be handed out.
#[test]
fn nothing_is_stored_while_older_messages_are_left_out() {
    let (mut feed, mut dispatcher) = (Feed::new(), dispatcher(None));
    let messages = [feed.message("jobs:1"), feed.message("jobs:2"), feed.message("jobs:3")];
    dispatcher.record_changes();
    let last = Place::of(&messages[1]);
    dispatcher.rewind(Start::since(Timestamp::from_millis(2_000), Some(last)));
    dispatcher.on_read(&messages[..2], NOW);
    assert!(!dispatcher.has_changes());
    dispatcher.on_read(&messages[2..], NOW);
    assert!(dispatcher.has_changes());
    assert_eq!(hand_out(&mut dispatcher, "b").len(), 1);
}

/// Whether a message belongs to the beginning follows from its place, as if all had been read.
#[test]
fn messages_that_do_not_match_are_passed_without_being_read() {
    let (mut feed, mut dispatcher) = (Feed::new(), dispatcher(None));
    let messages: Vec<Envelope> = (0..6).map(|_| feed.message("jobs:1")).collect();
    let at = |index: usize| Place::of(&messages[index]);
    dispatcher.rewind(Start::since(Timestamp::from_millis(2_000), Some(at(1))));
    dispatcher.on_read(&messages[..2], NOW);
    dispatcher.count_ahead(&messages[2..4]);
    assert!(dispatcher.is_beginning() && dispatcher.metrics().pending == 2);
    dispatcher.pass_others(at(2), at(3).seq);
    assert!(!dispatcher.is_beginning() && dispatcher.metrics().pending == 0);
    assert_eq!(dispatcher.next_to_read(at(2)), at(4));
    dispatcher.on_read(&messages[4..], NOW);
    assert_eq!(hand_out(&mut dispatcher, "b").len(), 2);
    assert_eq!(
        dispatcher.on_deleted(at(0).epoch, 1, at(3).seq),
        0,
        "nothing was missed"
    );
}

/// Dead letters are on a topic that their group does not match.
#[test]
fn a_dead_letter_that_is_worked_on_again_is_not_passed() {
    let (mut feed, mut before) = (Feed::new(), dispatcher(None));
    before.record_changes();
    let message = feed.message("jobs:1");
    let letter = dead_letter(&GroupName::new("g").unwrap(), &message, "it has failed", 5);
    let [earlier, letter, later] = [feed.message("other"), feed.seal(&letter), feed.message("other")];
    let places = [&earlier, &letter, &later].map(Place::of);
    before.send_again(letter, NOW);
    before.pass_others(places[0], places[2].seq);
    assert_eq!(places.map(|place| before.is_done(place)), [true, false, true]);
    let mut after = dispatcher(None);
    after.restore(Restored::read(before.all_records(1), 1).unwrap());
    assert_eq!(after.unread_dead_letters(), [places[1]]);
}

#[test]
fn the_newest_dead_letters_that_were_sent_again_are_known_after_a_restart() {
    let mut feed = Feed::new();
    let mut before = dispatcher(None);
    before.record_changes();
    before.take_changes();
    let mut journal = before.all_records(1);
    let draft = dead_letter(
        &GroupName::new("g").unwrap(),
        &feed.message("jobs:1"),
        "it has failed",
        5,
    );
    let letters = Vec::from_iter((0..1_001).map(|_| feed.seal(&draft)));
    for letter in &letters {
        before.send_again(letter.clone(), NOW);
        before.finish(Place::of(letter));
        journal.extend(before.take_changes().unwrap());
    }
    let newest = Vec::from_iter(letters[1..].iter().map(Place::of));
    for records in [journal, before.all_records(1)] {
        let mut after = dispatcher(None);
        after.restore(Restored::read(records, 1).unwrap());
        assert_eq!(Vec::from_iter(after.sent_again()), newest);
        assert_eq!(after.unread_dead_letters(), []);
    }
}

/// The clock of the node that has created the group may be ahead.
#[test]
fn a_group_that_begins_earlier_leaves_out_nothing_that_it_had() {
    let mut feed = Feed::new();
    let messages = [feed.message("jobs:1"), feed.message("jobs:2"), feed.message("jobs:3")];
    let [_, second, last] = messages.each_ref().map(Place::of);
    let mut dispatcher = dispatcher(None);
    let (place, since) = (second, None);
    dispatcher.rewind(Start { place, since });
    dispatcher.begin_earlier(Start::since(Timestamp::from_millis(2_000), Some(last)));
    dispatcher.on_read(&messages, NOW);
    let places: Vec<Place> = hand_out(&mut dispatcher, "b").iter().map(|job| job.place).collect();
    assert_eq!(places, [second, last]);
}

/// Reads as the group's task does.
#[test]
fn what_waits_takes_no_memory() {
    let (mut feed, mut dispatcher) = (Feed::new(), dispatcher(None));
    let mut read = 0;
    for _ in 0..200 {
        let part: Vec<Envelope> = (0..500).map(|_| feed.message("jobs:1")).collect();
        match dispatcher.wants_messages() {
            true => {
                read += part.len() as u64;
                dispatcher.on_read(&part, NOW);
            }
            false => dispatcher.count_ahead(&part),
        }
    }
    assert_eq!(dispatcher.metrics().pending, 100_000);
    assert_eq!(dispatcher.jobs.len() as u64, read);
    assert!(read < 2 * MAX_WAITING as u64, "{read}");
    assert_eq!(dispatcher.progress, Progress::new(Place::FIRST));
}

#[test]
fn fewer_messages_are_read_ahead_if_they_are_large() {
    for (bytes, expected) in [(100, MAX_WAITING), (2_000, MAX_WAITING / 2)] {
        let (mut feed, mut dispatcher) = (Feed::new(), dispatcher(None));
        let draft = Draft::new(Topic::new("jobs:1").unwrap(), "e").text("x".repeat(bytes));
        while dispatcher.capacity() > 0 {
            dispatcher.on_read(&[feed.seal(&draft)], NOW);
        }
        assert_eq!(dispatcher.jobs.len(), expected, "{bytes} bytes");
    }
}

#[test]
fn without_room_a_group_waits_only_for_its_own_jobs() {
    let (mut feed, mut dispatcher) = (Feed::new(), dispatcher(None));
    let to_read = |dispatcher: &Dispatcher| [Room::Short(100), Room::Share(100)].map(|room| dispatcher.to_read(room));
    assert_eq!(to_read(&dispatcher), [Some(1); 2]);
    let draft = Draft::new(Topic::new("jobs:1").unwrap(), "e").text("x".repeat(20_000));
    dispatcher.on_read(&[feed.seal(&draft)], NOW);
    assert_eq!(to_read(&dispatcher), [None; 2]);
    assert_eq!(dispatcher.to_read(Room::Ample), Some(MAX_WAITING / 2 - 1));
    assert_eq!(hand_out(&mut dispatcher, "b").len(), 1);
    assert_eq!(to_read(&dispatcher), [Some(3), None]);
}

/// A message that is not copied keeps the memory of all that were published with it.
#[test]
fn few_messages_of_many_are_copied() {
    let (mut feed, mut dispatcher) = (Feed::new(), dispatcher(None));
    for _ in 0..100 {
        let mut part: Vec<Envelope> = (0..99).map(|_| feed.message("other")).collect();
        part.push(feed.message("jobs:1"));
        let part: Vec<Envelope> = Batch::copied(&part).unwrap().envelopes().collect();
        dispatcher.on_read(&part, NOW);
    }
    let pieces: BTreeSet<usize> = dispatcher.jobs.values().map(|job| job.envelope.piece().begin).collect();
    assert!(dispatcher.jobs.len() == 100 && pieces.len() <= 2, "{pieces:?}");
}

#[test]
fn a_paused_group_hands_out_nothing_until_its_time() {
    let (mut feed, mut dispatcher) = (Feed::new(), dispatcher(None));
    let mut settings = dispatcher.settings().clone();
    settings.paused_until = Some(NOW.time.after(Duration::from_secs(60)));
    settings.ack_wait = Duration::from_secs(1);
    settings.later_ack_waits = vec![Duration::from_secs(5), Duration::from_secs(9)];
    let selection = Selection::new(&settings.patterns);
    dispatcher.change_settings(settings.clone(), selection, Place::FIRST);
    dispatcher.on_read(&[feed.message("jobs:1")], NOW);
    assert_eq!(hand_out(&mut dispatcher, "b"), []);
    assert!(!dispatcher.has_jobs());
    let mut now = NOW;
    let pass = |now: &mut Now, seconds| {
        now.elapsed += Duration::from_secs(seconds);
        now.time = now.time.after(Duration::from_secs(seconds));
    };
    pass(&mut now, 60);
    assert_eq!(dispatcher.next_due(), Some(now.elapsed));
    dispatcher.tick(now);
    // Each delivery has its own time for an answer.
    for seconds in [1, 5, 9, 9] {
        let mut jobs = Vec::new();
        dispatcher.hand_out(&source("b"), 1, now, &mut jobs);
        assert_eq!(jobs.len(), 1, "{seconds}");
        pass(&mut now, seconds);
        assert_eq!(dispatcher.next_due(), Some(now.elapsed));
        dispatcher.tick(now);
    }
}

/// A NATS client may answer for many messages at once.
#[test]
fn an_answer_for_all_before_it_counts_after_its_time() {
    let (mut feed, mut dispatcher) = (Feed::new(), dispatcher(None));
    let messages: Vec<Envelope> = (0..4).map(|_| feed.message("jobs:1")).collect();
    dispatcher.on_read(&messages, NOW);
    let mut jobs = Vec::new();
    dispatcher.hand_out(&source("b"), 3, NOW, &mut jobs);
    let late = Now {
        elapsed: dispatcher.ack_wait(),
        ..NOW
    };
    dispatcher.tick(late);
    assert!(dispatcher.on_outcome(jobs[1].job, Outcome::DoneThrough, late));
    let left: Vec<u64> = hand_out(&mut dispatcher, "b").iter().map(|job| job.place.seq).collect();
    assert_eq!(left, [3, 4]);
}

#[test]
fn a_job_takes_the_time_until_its_answer_or_the_end_of_its_time() {
    let (mut feed, mut dispatcher) = (Feed::new(), dispatcher(None));
    let at = |ms| Now {
        elapsed: Duration::from_millis(ms),
        ..NOW
    };
    for topic in ["jobs:1", "jobs:2", "jobs:3", "jobs:4"] {
        dispatcher.on_read(&[feed.message(topic)], NOW);
    }
    let jobs = hand_out(&mut dispatcher, "b");
    dispatcher.on_outcome(jobs[0], Outcome::Answered(Answer::Done), at(5));
    dispatcher.on_outcome(jobs[1], Outcome::Answered(Answer::Working), at(6));
    dispatcher.on_outcome(jobs[1], retry(Duration::from_secs(999), ""), at(700));
    dispatcher.on_outcome(jobs[2], Outcome::Unseen, at(800));
    dispatcher.tick(at(60_000));
    let times = dispatcher.times();
    assert_eq!(
        Vec::from_iter(times.at_most()),
        [0, 1, 1, 1, 1, 1, 1, 1, 2, 2, 2, 2, 2, 3, 3, 3, 3]
    );
    assert_eq!(times.sum(), Duration::from_millis(60_705));
}
