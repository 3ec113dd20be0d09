//! A stream with a home, used from all nodes while these fail: clients read, decide and append, publish on its topics, remove
//! messages, work on it and move it.
//!
//! In the end, its numbers are 1, 2, 3, …, and so are the versions of each topic. What was appended is there unless it was
//! removed, each message found the version that it expected, and nothing is there twice or differs from what was read
//! before. A published message is there once if its node still has it. Each message was worked on, and if
//! that is asked for, only after all earlier ones on its topic. The work group never exceeds its limit of jobs.

mod twice;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bellwether::streams::{Append, AppendError, Expect, MoveError, ORIGIN, ReadStream, StreamName, StreamSettings};
use bellwether::work::{GroupBegin, GroupName, GroupSettings, Job, OrderKey};
use bellwether::{Draft, Node, Pattern, Topic};
use bellwether_lock::Mutex;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

pub use self::twice::Twice;
use crate::plan::StreamPlan;
use crate::record::Record;
use crate::rng::Rng;

/// Topics of the stream.
const TOPICS: [&str; 3] = ["kept:a", "kept:b", "kept:eu:c"];
const PATTERN: &str = "kept:*";
/// Pause after an error.
const PAUSE: Duration = Duration::from_millis(300);
/// How long a slow job takes.
const SLOW_JOB: Duration = Duration::from_millis(150);
/// Time after the last fault within which all messages are worked on.
const DONE_WITHIN: Duration = Duration::from_secs(120);
/// Time in a sound mesh within which a stream has moved and has all its copies.
const MOVED_WITHIN: Duration = Duration::from_secs(30);

/// What the clients of a run know of the stream. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct Known(Arc<Mutex<Inner>>);

#[derive(Debug, Default)]
struct Inner {
    /// All messages that were sent, by their text.
    sent: BTreeMap<String, Sent>,
    /// What was read, by number.
    read: BTreeMap<u64, String>,
    /// Numbers of the messages that workers have done.
    done: BTreeSet<u64>,
    /// Messages that a worker has got and none has done, by number, with their topics.
    open: BTreeMap<u64, String>,
    /// The highest number of each topic that a worker has got.
    handed_out: BTreeMap<String, u64>,
    /// Messages that clients have asked to remove, by number: the topic, and whether that was answered.
    removed: BTreeMap<u64, (&'static str, bool)>,
    /// Whether clients leave the stream where it is.
    stays: bool,
    /// Whether the call that creates the stream has returned.
    is_created: bool,
}

/// The outcome of a message.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Sent {
    /// There is no answer, or it leaves that open.
    Unknown,
    Appended {
        number: u64,
        version: u64,
        expected: Option<u64>,
    },
    /// Nothing was appended.
    Refused(String),
    /// Published on its topic, at this node and epoch.
    Published(String),
}

/// A client of the stream, at one node.
pub struct Client {
    /// The node.
    pub node: Node,
    /// The plan of the stream.
    pub plan: StreamPlan,
    /// Whether it creates the stream.
    pub creates: bool,
    /// What all clients know.
    pub known: Known,
    /// The stream that is created on both sides of a partition.
    pub twice: Twice,
    /// Records violations.
    pub record: Record,
    /// Decides what the client does.
    pub rng: Rng,
}

fn name() -> StreamName {
    StreamName::new("kept").expect("a valid name")
}

pub(crate) fn pattern(text: &str) -> Pattern {
    Pattern::new(text).expect("a valid pattern")
}

/// Whether an append may have taken effect, in spite of this error.
pub(crate) fn may_be_stored(err: &AppendError) -> bool {
    match err {
        AppendError::UnknownOutcome | AppendError::HomeLost { .. } | AppendError::NotStored(_) => true,
        AppendError::TooFewCopies(too_few) => too_few.may_be_stored,
        _ => false,
    }
}

impl Client {
    /// Appends, publishes and reads until the load ends.
    pub async fn run(mut self, mut load: watch::Receiver<bool>) {
        let streams = self.node.streams();
        let mut settings = StreamSettings::new(self.plan.instance, [pattern(PATTERN)]);
        settings.copies = self.plan.copies;
        if self.creates {
            while streams.set(&name(), settings.clone()).await.is_err() {
                sleep(PAUSE).await;
            }
            self.known.0.lock().is_created = true;
        }
        while streams.find(&name()).await.is_err() {
            sleep(PAUSE).await;
        }
        let (node, known, record) = (self.node.clone(), self.known.clone(), self.record.clone());
        let working = work(node.clone(), known.clone(), record.clone(), self.plan);
        let (twice, instance) = (self.twice.clone(), self.plan.instance);
        let creating = twice.create_when_asked(node.clone(), instance);
        let moves = self.plan.moves.then(|| Rng::of(self.rng.next(), "moves"));
        let moving = move_around(node.clone(), known.clone(), record.clone(), moves);
        let writing = async {
            for nth in 0.. {
                sleep(Duration::from_millis(self.rng.within(20, 250))).await;
                self.send(nth).await;
            }
        };
        tokio::select! {
            () = writing => {}
            () = follow(node, known, record) => {}
            () = working => {}
            () = moving => {}
            () = creating => {}
            _ = load.wait_for(|goes_on| !goes_on) => {}
        }
    }

    async fn send(&mut self, nth: u64) {
        let (node, epoch) = (self.node.id(), self.node.epoch());
        let (text, topic) = (format!("{node}/{epoch}/{nth}"), *self.rng.pick(&TOPICS));
        let draft = Draft::new(Topic::new(topic).expect("a valid topic"), "kept").text(text.clone());
        // Without an answer, nothing is known of it.
        self.known.set(&text, Sent::Unknown);
        if self.rng.in_thousand(300) {
            // Another zone may know the stream seconds before its home reads that zone.
            let is_due = self.known.0.lock().is_created || self.node.zone_of(node).is_none();
            if self.node.publish(self.plan.instance, &draft).is_ok() && is_due {
                self.known.set(&text, Sent::Published(format!("{node}/{epoch}")));
            }
            return;
        }
        let streams = self.node.streams();
        let newest = ReadStream::new([pattern(topic)]).last_per_topic();
        let expected = match self.rng.in_thousand(500) {
            true => match streams.read(&name(), &newest).await {
                Ok(page) => Some(page.messages.first().map_or(0, |newest| newest.version)),
                Err(_) => return,
            },
            false => None,
        };
        let append = Append::new(draft, expected.map_or(Expect::Any, Expect::Version));
        let outcome = match streams.append(&name(), append).await {
            Ok(appended) => Sent::Appended {
                number: appended.last,
                version: appended.version,
                expected,
            },
            Err(err) if may_be_stored(&err) => {
                self.record.reached("outcome of an append unknown");
                Sent::Unknown
            }
            Err(err) => {
                if matches!(err, AppendError::WrongVersion(_)) {
                    self.record.reached("append at the wrong version refused");
                }
                Sent::Refused(err.to_string())
            }
        };
        self.known.set(&text, outcome.clone());
        // Not the first one: once all up to the last message of a topic are removed, its versions begin again.
        if let Sent::Appended {
            number: number @ 2.., ..
        } = outcome
            && self.rng.in_thousand(50)
        {
            self.known.0.lock().removed.insert(number, (topic, false));
            let is_answered = streams.remove_message(&name(), number).await.is_ok();
            self.known.0.lock().removed.insert(number, (topic, is_answered));
        }
    }
}

/// Moves the stream to the node every now and then, as long as that runs. Does nothing without `rng`.
async fn move_around(node: Node, known: Known, record: Record, mut rng: Option<Rng>) {
    while let Some(rng) = &mut rng {
        sleep(Duration::from_millis(rng.within(1_000, 40_000))).await;
        if !known.0.lock().stays && node.streams().move_to(&name(), node.id()).await.is_ok() {
            record.reached("stream moved");
        }
    }
    std::future::pending().await
}

/// Makes a node the home of the stream, as soon as it has noticed that the old one is lost.
pub async fn take_over(node: &Node, record: &Record) {
    let taking = async {
        loop {
            match node.streams().move_lost_to(&name(), node.id()).await {
                Err(MoveError::HomeIsRunning { .. }) => sleep(PAUSE).await,
                moved => return moved,
            }
        }
    };
    match timeout(MOVED_WITHIN, taking).await {
        Ok(Ok(())) => record.reached("stream taken over from a lost home"),
        failed => record.violation(format!("{} does not take the stream over: {failed:?}", node.id())),
    }
}

/// Reads the stream as long as the node runs.
async fn follow(node: Node, known: Known, record: Record) {
    let mut after = 0;
    loop {
        if let Ok(mut reader) = node.streams().follow(&name(), ReadStream::new([]).after(after)).await {
            while let Ok(Some(message)) = reader.next().await {
                let text = String::from_utf8_lossy(message.envelope.payload()).into_owned();
                after = message.number;
                if let Some(before) = known.0.lock().read.insert(after, text.clone())
                    && before != text
                {
                    record.violation(format!("number {after} was `{before}`, and then `{text}`"));
                }
            }
        }
        sleep(PAUSE).await;
    }
}

fn group() -> GroupName {
    GroupName::new("kept-work").expect("a valid name")
}

/// Works on the stream as long as the node runs.
async fn work(node: Node, known: Known, record: Record, plan: StreamPlan) {
    let mut settings = GroupSettings::of_stream(name());
    (settings.begin, settings.max_deliveries) = (GroupBegin::Earliest, 0);
    settings.order_by = plan.is_ordered.then_some(OrderKey::TopicLevel(2));
    settings.max_unacknowledged = plan.max_unacknowledged.unwrap_or(settings.max_unacknowledged);
    if plan.is_ordered || plan.max_unacknowledged.is_some() {
        // A job that is lost with its worker holds up others for this long.
        settings.ack_wait = Duration::from_secs(2);
    }
    loop {
        if node.set_group(&group(), settings.clone()).is_ok()
            && let Ok(mut worker) = node.work(&group())
        {
            while let Some(job) = worker.next().await {
                known.on_job(&job, plan, &record);
                // Two in a row, so that further jobs would overtake both.
                if job.number().is_some_and(|number| number % 32 < 2) {
                    sleep(SLOW_JOB).await;
                }
                known.answer(job).await;
            }
        }
        sleep(PAUSE).await;
    }
}

impl Known {
    /// Moves the stream to a node of a sound mesh for good, and waits until it has all its copies. Returns their nodes.
    pub async fn bring_home(&self, node: &Node, record: &Record) -> Option<Vec<String>> {
        self.0.lock().stays = true;
        // Moves that have begun come to an end.
        sleep(Duration::from_secs(5)).await;
        let (streams, name) = (node.streams(), name());
        let moving = async {
            streams.move_to(&name, node.id()).await?;
            while streams.figures(&name).await?.missing_copies > 0 {
                sleep(PAUSE).await;
            }
            Ok::<_, MoveError>(streams.find(&name).await?.holders)
        };
        match timeout(MOVED_WITHIN, moving).await {
            Ok(Ok(holders)) => return Some(holders.iter().map(ToString::to_string).collect()),
            failed => record.violation(format!("the stream does not move to {}: {failed:?}", node.id())),
        }
        None
    }

    /// Appends a message without a condition.
    pub(crate) async fn append_any(&self, node: &Node) -> Result<(), AppendError> {
        let text = format!("probe {}", self.0.lock().sent.len());
        self.set(&text, Sent::Unknown);
        let draft = Draft::new(Topic::new(TOPICS[0]).expect("a valid topic"), "kept").text(text.clone());
        let appended = node.streams().append(&name(), Append::new(draft, Expect::Any)).await?;
        let (number, version, expected) = (appended.last, appended.version, None);
        self.set(
            &text,
            Sent::Appended {
                number,
                version,
                expected,
            },
        );
        Ok(())
    }

    /// Checks that a job may be handed out beside the open ones.
    ///
    /// A worker cannot know whether the home has taken its job back. But the home hands out the lowest numbers first, so
    /// while it hands out one job, each earlier one that is open counts for the limit, whatever has failed.
    fn on_job(&self, job: &Job, plan: StreamPlan, record: &Record) {
        let Some(number) = job.number() else { return };
        let known = &mut *self.0.lock();
        let is_needed = |number: &u64| !known.done.contains(number) && !known.removed.contains_key(number);
        let earlier: Vec<_> = known.open.range(..number).filter(|(open, _)| is_needed(open)).collect();
        if let Some(limit) = plan.max_unacknowledged.map(|limit| limit as usize) {
            if earlier.len() >= limit {
                record.violation(format!(
                    "job {number} was handed out beside {earlier:?}, with a limit of {limit}"
                ));
            } else if earlier.len() + 1 == limit {
                record.reached("work group of a stream at its limit");
            }
        }
        let highest = known.handed_out.get(job.topic()).copied().unwrap_or_default();
        let of_topic = earlier.iter().find(|(_, topic)| *topic == job.topic());
        let overtaken = match of_topic {
            Some((open, _)) => Some((number, **open)),
            None => (number < highest && is_needed(&number)).then_some((highest, number)),
        };
        if let Some((later, open)) = overtaken.filter(|_| plan.is_ordered) {
            record.violation(format!(
                "job {later} was handed out before {open} of its topic was done"
            ));
        }
        if is_needed(&number) {
            known.open.insert(number, job.topic().to_owned());
        }
        known.handed_out.insert(job.topic().to_owned(), number.max(highest));
    }

    /// Reports a job as done. Each seventh delivery is dropped.
    async fn answer(&self, job: Job) {
        let Some(number) = job.number() else { return };
        if (number + u64::from(job.delivery())) % 7 == 0 {
            return;
        }
        {
            let mut known = self.0.lock();
            known.open.remove(&number);
            known.done.insert(number);
        }
        // If the answer is lost, the job comes again.
        let _ = job.done_confirmed().await;
    }

    /// Works on what is left, and checks that nothing was left out.
    pub async fn finish_work(&self, node: &Node, plan: StreamPlan, record: &Record) {
        let Ok(mut worker) = node.work(&group()) else { return };
        let all = async {
            loop {
                let figures = node.mesh_group_figures(&group()).await;
                if figures.is_ok_and(|(left, silent)| left.pending + left.unacknowledged == 0 && silent.is_empty()) {
                    return;
                }
                while let Ok(Some(job)) = timeout(PAUSE, worker.next()).await {
                    self.on_job(&job, plan, record);
                    self.answer(job).await;
                }
            }
        };
        if timeout(DONE_WITHIN, all).await.is_err() {
            return record.violation("messages of the stream are still not worked on".to_owned());
        }
        let last = node.streams().figures(&name()).await.map_or(0, |figures| figures.last);
        let known = self.0.lock();
        let is_open = |number: &u64| !known.done.contains(number) && !known.removed.contains_key(number);
        if let Some(missing) = (1..=last).find(is_open) {
            record.violation(format!("message {missing} of {last} in the stream was never worked on"));
        }
        record.reached("stream worked on");
    }

    fn set(&self, text: &str, outcome: Sent) {
        self.0.lock().sent.insert(text.to_owned(), outcome);
    }

    /// Checks the stream as a node sees it in the end. `running` are all nodes, each with its epoch.
    pub async fn check(&self, node: &Node, running: &[String], record: &Record) {
        let violation = |text: String| record.violation(format!("stream at {}: {text}", node.id()));
        let (mut found, mut versions) = (BTreeMap::new(), BTreeMap::<String, u64>::new());
        let (mut read, mut before) = (ReadStream::new([]).max(100), 0);
        let removed = self.0.lock().removed.clone();
        loop {
            let page = match node.streams().read(&name(), &read).await {
                Ok(page) => page,
                Err(err) => return violation(format!("cannot be read: {err}")),
            };
            for message in &page.messages {
                let text = String::from_utf8_lossy(message.envelope.payload()).into_owned();
                while let Some((topic, _)) = removed.get(&(before + 1)).filter(|_| before + 1 < message.number) {
                    *versions.entry((*topic).to_owned()).or_default() += 1;
                    before += 1;
                }
                let version = versions.entry(message.envelope.topic().to_owned()).or_default();
                *version += 1;
                let number = message.number;
                if number != before + 1 || message.version != *version {
                    violation(format!("{number}, version {}, comes after {before}", message.version));
                }
                if removed.get(&number).is_some_and(|(_, is_answered)| *is_answered) {
                    violation(format!("{number} was removed, and is there"));
                }
                before = number;
                if let Some((first, _)) = found.insert(text.clone(), (message.number, message.version)) {
                    let head = message.envelope.head();
                    let origin = head.headers().get(ORIGIN).unwrap_or("an append");
                    return violation(format!("`{text}` is {first} and {}, from {origin}", message.number));
                }
            }
            read.after = page.through;
            if page.is_end {
                break;
            }
        }
        let known = self.0.lock();
        for (number, text) in &known.read {
            if found.get(text).is_none_or(|(present, _)| present != number) && !removed.contains_key(number) {
                violation(format!("{number} was read as `{text}`, and is not there"));
            }
        }
        for (text, sent) in &known.sent {
            let present = found.remove(text);
            let is_right = match sent {
                Sent::Unknown => true,
                Sent::Appended { number, .. } if present.is_none() && removed.contains_key(number) => true,
                Sent::Appended {
                    number,
                    version,
                    expected,
                } => present == Some((*number, *version)) && expected.is_none_or(|expected| expected + 1 == *version),
                Sent::Refused(_) => present.is_none(),
                Sent::Published(at) => present.is_some() || !running.contains(at),
            };
            if !is_right {
                violation(format!("`{text}` is at {present:?}, but was {sent:?}"));
            }
        }
        if let Some((text, _)) = found.first_key_value() {
            violation(format!("nobody has sent `{text}`"));
        }
        if node
            .streams()
            .list()
            .iter()
            .any(|stream| stream.name.as_str().starts_with("kept-"))
        {
            record.reached("stream with a branch");
        }
        record.reached("stream complete at a node");
    }
}
