use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use bellwether_lock::Mutex;
use bellwether_message::Instance::{Events, Logging};
use bellwether_message::{Epoch, Instance, Pattern, Place, Source};
use proptest::prelude::*;

use super::*;
use crate::{Attempt, Broker, InstanceSettings, NeededFrom, NotPublished, PublishError, StorageProblem, samples};

const KIB: usize = 1024;

/// Files in memory, each with its records.
#[derive(Debug, Default)]
struct Files(Mutex<BTreeMap<SpoolFile, Vec<Vec<u8>>>>);

impl SpoolFiles for Files {
    fn records(&self, file: &SpoolFile) -> io::Result<SpoolRecords> {
        let intact = self.0.lock().get(file).cloned().ok_or(io::ErrorKind::NotFound)?;
        let damaged_parts = 0;
        Ok(SpoolRecords { intact, damaged_parts })
    }

    fn may_block(&self) -> bool {
        false
    }
}

/// One epoch of a node, whose backlogs have 16 KiB and whose spools 64 KiB.
struct Node {
    broker: Broker,
    files: Arc<Files>,
}

impl Node {
    fn start(epoch: u64, files: Arc<Files>) -> Self {
        let settings = Instance::ALL.map(|instance| InstanceSettings {
            backlog_bytes: 16 * KIB,
            retain_bytes: 0,
            ..InstanceSettings::default_for(instance)
        });
        let broker = Broker::new("test", Source::new("a", epoch).unwrap(), None, &settings);
        let found = Vec::from_iter(files.0.lock().iter().map(|(file, records)| FoundFile {
            file: file.clone(),
            bytes: records.iter().map(|record| record.len() as u64).sum(),
        }));
        broker.spools().attach(files.clone(), &Instance::ALL, found);
        Self { broker, files }
    }

    fn new() -> Self {
        Self::start(1, Arc::default())
    }

    fn group(&self, instance: Instance, name: &str) -> Spool {
        let patterns = [Pattern::new(name).unwrap()];
        self.broker.spool_for(instance, Consumer::work_group(name), &patterns)
    }

    fn stream(&self, name: &str) -> Spool {
        let patterns = [Pattern::new(name).unwrap()];
        self.broker.spool_for(Events, Consumer::stream(name, name), &patterns)
    }

    fn publish(
        &self,
        publisher: Publisher,
        instance: Instance,
        topic: &str,
        bytes: usize,
    ) -> Result<u64, PublishError> {
        let draft = samples::draft(topic, &vec![7; bytes]);
        self.broker.publish_as(publisher, instance, &draft).map(|id| id.seq)
    }

    /// Publishes until that is refused. Returns the seqs, and the refusal.
    fn fill(&self, topic: &str, bytes: usize) -> (Vec<u64>, PublishError) {
        let mut seqs = Vec::new();
        loop {
            match self.publish(Publisher::Answered, Events, topic, bytes) {
                Ok(seq) => seqs.push(seq),
                Err(err) => return (seqs, err),
            }
            assert!(seqs.len() < 10_000, "there is no limit");
        }
    }

    /// Does all that the writer has to do.
    fn write(&self) {
        loop {
            let has_filled = self.broker.fill_spools();
            let round = self.broker.spools().take_writes();
            let mut files = self.files.0.lock();
            round.deleted.iter().for_each(|(file, _)| drop(files.remove(file)));
            if round.writes.is_empty() && !has_filled {
                return;
            }
            for write in &round.writes {
                files.entry(write.file.clone()).or_default().extend(write.record());
            }
            let written = round.writes.into_iter().map(|write| (write, 1)).collect();
            self.broker.spools().on_written(written, false);
        }
    }
}

/// The places of all messages of a spool, and whether it reports any loss.
fn read_all(spool: &Spool) -> (Vec<Place>, bool) {
    let mut places = Vec::new();
    let mut has_loss = false;
    let mut next = Place::FIRST;
    while let Some(part) = spool.read(next, 3).unwrap() {
        next = Place::after(part.first.epoch, part.last);
        match part.content {
            SpoolContent::Messages(messages) => places.extend(messages.iter().map(Place::of)),
            SpoolContent::Missed | SpoolContent::Lost => has_loss = true,
        }
    }
    (places, has_loss)
}

fn seqs_in(spool: &Spool) -> Vec<u64> {
    read_all(spool).0.iter().map(|place| place.seq).collect()
}

fn release_through(spool: &Spool, seq: u64) {
    spool.release(|first| first.max(Place::after(Epoch(1), seq)));
}

#[test]
fn only_a_spooled_message_waits_for_the_disk_and_only_while_that_works() {
    let node = Node::new();
    node.group(Events, "jobs");
    let spools = node.broker.spools();
    let publish = |topic| node.publish(Publisher::Answered, Events, topic, 10).unwrap();
    let seqs = [publish("jobs"), publish("other"), publish("jobs")];
    let unwritten = || seqs.map(|seq| spools.is_unwritten(Events, seq));
    assert_eq!(unwritten(), [true, false, true]);
    spools.set_disk_hangs(true);
    assert_eq!(unwritten(), [false; 3]);
    spools.set_disk_hangs(false);
    assert_eq!(unwritten(), [true, false, true]);
    node.write();
    assert_eq!(unwritten(), [false; 3]);
}

#[test]
fn a_full_spool_refuses_its_topics_before_a_seq_or_a_key_is_used() {
    let node = Node::new();
    let spool = node.group(Events, "jobs");
    let (accepted, refusal) = node.fill("jobs", KIB);
    assert!(refusal.to_string().contains("the work group jobs"), "{refusal}");
    assert_eq!(seqs_in(&spool), accepted);

    let attempt = Attempt {
        key: Some("k"),
        first_sent: None,
    };
    let once = || (node.broker).publish_once(Publisher::Answered, Events, &samples::draft("jobs", b""), attempt);
    assert!(matches!(
        *once().unwrap_err(),
        NotPublished::Refused(PublishError::SpoolFull { .. })
    ));
    let next = accepted.len() as u64 + 1;
    assert_eq!(node.publish(Publisher::Answered, Events, "other", 1).unwrap(), next);
    release_through(&spool, 10);
    assert_eq!(once().unwrap(), next + 1);
}

#[test]
fn what_a_full_spool_misses_is_counted_exactly_and_noted_on_disk() {
    let node = Node::new();
    let spool = node.group(Logging, "lines");
    for _ in 0..100 {
        node.publish(Publisher::Answered, Logging, "lines", KIB).unwrap();
        node.publish(Publisher::Answered, Logging, "other", 1).unwrap();
    }
    let refused = node.publish(Publisher::Patient, Logging, "lines", 1);
    assert!(matches!(refused, Err(PublishError::SpoolFull { .. })));
    let (kept, has_loss) = read_all(&spool);
    assert!(has_loss && kept.len() > 50);
    assert_eq!(spool.figures().unwrap().missed, 100 - kept.len() as u64);
    node.write();
    let spool = Node::start(2, node.files).group(Logging, "lines");
    assert_eq!(read_all(&spool), (kept, true));
}

#[test]
fn a_flood_waits_for_its_stream_and_is_refused_only_once_that_has_stopped() {
    let node = Node::new();
    let spool = node.stream("orders");
    let is_held = |topic| node.broker.is_held_by_spools(Events, topic);
    let mut published = 0;
    while !is_held("orders") {
        published = node.publish(Publisher::Answered, Events, "orders", KIB).unwrap();
    }
    assert_eq!(published, 8, "half a backlog");
    assert!(!is_held("other"));
    spool.set_progressing(Progressing::Haltingly);
    assert!(!is_held("orders"));
    let (_, refusal) = node.fill("orders", KIB);
    assert!(matches!(refusal, PublishError::Storage(StorageProblem::Behind)));
    assert!(is_held("orders"));
    spool.set_progressing(Progressing::Not);
    assert!(!is_held("orders"));
    assert!(matches!(node.fill("orders", KIB).1, PublishError::SpoolFull { .. }));

    // Publishers go on while the stream works off a large spool.
    spool.set_progressing(Progressing::Steadily);
    release_through(&spool, 20);
    assert!(!is_held("orders"));
    node.publish(Publisher::Appended, Events, "orders", 100 * KIB).unwrap();
    assert!(!is_held("orders"), "the stream has what was appended to it");
}

#[test]
fn a_dead_consumer_does_not_take_the_share_of_another() {
    let node = Node::new();
    node.broker.spools().set_disk_bytes(1);
    node.group(Events, "dead");
    node.group(Events, "alive");
    let dead = node.fill("dead", KIB).0.len();
    let alive = node.fill("alive", KIB).0.len();
    assert_eq!(alive, dead.div_ceil(2));
}

#[test]
fn with_a_broken_disk_messages_flow_through_memory_and_are_written_later() {
    let node = Node::new();
    let spool = node.group(Events, "jobs");
    node.broker.spools().on_written(Vec::new(), true);
    for _ in 0..1_000 {
        let seq = node.publish(Publisher::Answered, Events, "jobs", 20 * KIB).unwrap();
        assert_eq!(seqs_in(&spool), [seq]);
        release_through(&spool, seq);
    }
    let last = node.publish(Publisher::Answered, Events, "jobs", 1).unwrap();
    assert_eq!(spool.figures().unwrap().unwritten, 1);
    node.write();
    assert!(!node.broker.spools().is_disk_broken());
    assert_eq!(seqs_in(&Node::start(2, node.files).group(Events, "jobs")), [last]);
}

#[test]
fn one_open_job_keeps_only_its_own_file() {
    let node = Node::new();
    let spool = node.group(Events, "jobs");
    let stuck = node.publish(Publisher::Answered, Events, "jobs", KIB).unwrap();
    for _ in 0..1_000 {
        let seq = node.publish(Publisher::Answered, Events, "jobs", KIB).unwrap();
        spool.release(|first| {
            if first.seq <= stuck {
                first
            } else {
                Place::after(first.epoch, seq)
            }
        });
        node.write();
    }
    assert_eq!(seqs_in(&spool)[0], stuck);
    assert!(node.files.0.lock().len() <= 2);
}

#[test]
fn a_late_consumer_gets_what_the_backlog_has_and_learns_of_the_rest() {
    let node = Node::new();
    let time = node.broker.timestamp();
    for _ in 0..40 {
        node.publish(Publisher::Answered, Events, "orders", KIB).unwrap();
    }
    let oldest = node.broker.backlog_extent(Events).oldest;
    let spool = node.stream("orders");
    node.publish(Publisher::Answered, Events, "orders", 1).unwrap();
    node.broker.fill_spool(&spool, NeededFrom::Time(time));
    node.write();
    assert!(oldest > 1 && read_all(&spool).1);
    assert_eq!(seqs_in(&spool), Vec::from_iter(oldest..=41));
}

#[test]
fn a_deleted_consumer_loses_its_files_and_holds_nobody() {
    let node = Node::new();
    node.group(Events, "jobs");
    node.fill("jobs", KIB);
    node.write();
    node.broker.delete_spools(&Consumer::work_group("jobs"), None);
    node.publish(Publisher::Answered, Events, "jobs", KIB).unwrap();
    node.write();
    assert!(node.files.0.lock().is_empty() && node.broker.spools().figures().is_empty());
}

#[derive(Debug, Clone)]
enum Step {
    Publish(bool, usize),
    Write,
    /// The consumer is done with this many of its oldest messages.
    Finish(usize),
    /// It begins again with the oldest message of the backlog.
    Rewind,
    Restart,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        12 => (any::<bool>(), 0..2 * KIB).prop_map(|(matches, bytes)| Step::Publish(matches, bytes)),
        2 => Just(Step::Write),
        2 => (0..8_usize).prop_map(Step::Finish),
        1 => Just(Step::Rewind),
        1 => Just(Step::Restart),
    ]
}

proptest! {
    #[test]
    fn a_spool_has_each_open_message_once_and_in_order(steps in prop::collection::vec(step(), 0..150)) {
        let mut node = Node::new();
        let mut spool = node.group(Events, "jobs");
        let mut open = BTreeSet::new();
        let mut all = BTreeSet::new();
        for step in steps {
            let epoch = node.broker.source().epoch;
            match step {
                Step::Publish(false, bytes) => drop(node.publish(Publisher::Answered, Events, "other", bytes)),
                Step::Publish(true, bytes) => {
                    let place = node.publish(Publisher::Answered, Events, "jobs", bytes).ok().map(|seq| Place { epoch, seq });
                    open.extend(place);
                    all.extend(place);
                }
                Step::Write => node.write(),
                Step::Finish(count) => {
                    for _ in 0..count {
                        open.pop_first();
                    }
                    let next = open.first().copied().unwrap_or(Place::after(epoch, node.broker.head(Events)));
                    spool.release(|first| first.max(next));
                }
                Step::Rewind => {
                    let seq = node.broker.backlog_extent(Events).oldest;
                    open.extend(all.range(Place { epoch, seq }..));
                    let next = open.first().copied().unwrap_or(Place::FIRST);
                    node.broker.fill_spool(&spool, NeededFrom::Oldest);
                    spool.release(|first| first.max(next));
                    node.write();
                }
                Step::Restart => {
                    node.write();
                    node = Node::start(epoch.0 + 1, node.files);
                    spool = node.group(Events, "jobs");
                }
            }
            let (places, _) = read_all(&spool);
            prop_assert!(places.is_sorted_by(|one, next| one < next), "{places:?}");
            prop_assert!(places.iter().all(|place| all.contains(place)));
            prop_assert!(open.iter().all(|place| places.contains(place)), "{open:?} in {places:?}");
        }
    }
}
