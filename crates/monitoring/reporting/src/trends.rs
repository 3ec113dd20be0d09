//! Keeps the trends of this node's series, and lists the series of all nodes.
//!
//! A list takes up to two rounds. First each node gives its own series, and says which records these cover and which copies it holds.
//! Then the holders are asked for the records that no writer has covered: those of a dead host, or of a lost or full disk.

mod answering;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bellwether_lock::Mutex;
use bellwether_mesh::{BoxFuture, Mesh, NodeHistory, Stretch};
use bellwether_message::views::trends::SeriesList;
use bellwether_message::{NodeId, Timestamp};
use tokio::time::sleep;

use self::answering::{Answer, COURSES, LAST_VALUES, Question, answer};
use crate::context::Part;
use crate::metrics::MetricsPart;
use crate::rules::series::Series;
use crate::rules::services::names_one_host;
use crate::rules::trends::course::Courses;
pub use crate::rules::trends::course::{SeriesFilter, Steps};
use crate::rules::trends::{Hour, until_next_minute};
use crate::services::Services;

/// Most series in a list, and most steps of all its series together. Further series are left out, and the list says so.
const MAX_SERIES: usize = 10_000;
const MAX_STEPS: usize = 500_000;
/// The answers of all nodes together may be this many times as large as a list, since some nodes have more series than others.
const MAX_ANSWERED: usize = 8;

/// Keeps the task from spinning if the wall clock is slower than the timers.
const LEAST_PAUSE: Duration = Duration::from_millis(100);

pub(crate) type TrendsPart = Part<TrendsState, MetricsPart>;

#[derive(Debug, Default)]
pub(crate) struct TrendsState {
    hour: Mutex<Hour>,
    /// Empty if trends are only in memory.
    history: OnceLock<Arc<NodeHistory>>,
}

pub(crate) fn start(node: &TrendsPart, history: Option<Arc<NodeHistory>>) {
    if let Some(history) = history.filter(|history| history.keeps_trends()) {
        node.state.history.get_or_init(|| history);
    }
    answering::answer_nodes(node);
}

pub(crate) async fn run(node: TrendsPart) {
    loop {
        node.take_values(&mut node.state.hour.lock());
        sleep(until_next_minute(node.now()).max(LEAST_PAUSE)).await;
    }
}

impl TrendsPart {
    /// Stores the period that has begun, because the node stops.
    pub(crate) fn store_last(&self) {
        let mut hour = self.state.hour.lock();
        self.take_values(&mut hour);
        self.store(hour.end_period());
    }

    fn take_values(&self, hour: &mut Hour) {
        let values = self.uses.take_summaries().into_iter();
        let values = values.map(|(series, summary)| (self.with_clear_host(series), summary));
        self.store(hour.add(values.collect(), self.now()));
    }

    /// Replaces a host such as `localhost` by this node. Otherwise the series of all such hosts would be listed as one.
    fn with_clear_host(&self, mut series: Series) -> Series {
        if !names_one_host(&series.id.host) {
            Arc::make_mut(&mut series.id).host = self.id().to_string();
        }
        series
    }

    /// The hour must be locked, so that the records get their seqs in its order.
    fn store(&self, records: Vec<Vec<u8>>) {
        if let Some(history) = self.state.history.get() {
            records
                .into_iter()
                .for_each(|record| history.add_trend(record, self.uptime()));
        }
    }
}

/// The series of the mesh, as one node finds them.
#[derive(Debug, Clone)]
pub struct Trends {
    pub(crate) node: TrendsPart,
    pub(crate) services: Services,
}

impl Trends {
    /// The time by this node's clock.
    pub fn now(&self) -> Timestamp {
        self.node.now()
    }

    /// The selected series of the nodes that have all `tags`, with their courses if there are `steps`.
    pub fn list(&self, filter: SeriesFilter, tags: Vec<(String, String)>, steps: Steps) -> BoxFuture<'_, SeriesList> {
        Box::pin(async move {
            let is_joining = self.node.mesh().is_some_and(|mesh| !mesh.has_joined());
            let (writers, mut missing) = self.nodes_with(&tags).await;
            let lives = self.node.mesh().into_iter().flat_map(Mesh::lives);
            let running = lives.filter(|member| member.life.runs()).count();
            let sources = match filter.hosts.len() {
                0 => writers.as_ref().map_or(running, BTreeSet::len),
                hosts => hosts,
            };
            let mut courses = Courses::new(filter.clone(), steps, max_series(steps, 1));
            let question = Question {
                filter,
                steps,
                writers,
                max_series: max_series(steps, sources),
                copies: Vec::new(),
            };
            let subject = if steps.count() == 0 { LAST_VALUES } else { COURSES };
            let asking = self.services.ask_others(&subject, &question);
            let ((mut answers, silent), own) = tokio::join!(asking, answer(self.node.clone(), question.clone()));
            answers.insert(self.node.id().clone(), own);
            let (of_copies, silent_holders) = self.ask_holders(uncovered(&answers), &question).await;
            missing.extend(silent.into_iter().chain(silent_holders));
            for (node, Answer(found)) in answers.into_iter().chain(of_copies) {
                missing.extend(found.is_disk_unread.then_some(node));
                courses.is_truncated |= found.is_truncated;
                found
                    .series
                    .into_iter()
                    .for_each(|(id, course)| courses.add_course(&id, course));
                tokio::task::yield_now().await;
            }
            SeriesList {
                is_truncated: courses.is_truncated,
                series: courses.into_list(),
                now: self.now(),
                from: steps.start(),
                step_s: steps.seconds(),
                missing: missing.into_iter().collect(),
                unreached_zones: self.node.mesh().map(Mesh::unreached_zones).unwrap_or_default(),
                too_old: Vec::new(),
                has_withheld: false,
                is_joining,
            }
        })
    }

    /// The nodes with these tags, absent nodes included, or `None` for all. Also returns the nodes that have not answered.
    async fn nodes_with(&self, tags: &[(String, String)]) -> (Option<BTreeSet<NodeId>>, BTreeSet<NodeId>) {
        if tags.is_empty() {
            return Default::default();
        }
        let mut list = self.services.hosts().await;
        list.hosts
            .retain(|_, host| tags.iter().all(|(name, value)| host.tags.get(name) == Some(value)));
        (
            Some(list.hosts.into_keys().collect()),
            list.missing.into_iter().collect(),
        )
    }

    /// Returns the answers, and the holders without one.
    async fn ask_holders(
        &self,
        mut wanted: BTreeMap<NodeId, Vec<Stretch>>,
        question: &Question,
    ) -> (BTreeMap<NodeId, Answer>, Vec<NodeId>) {
        let max_series = max_series(question.steps, wanted.len());
        let about = |copies| Question {
            copies,
            max_series,
            ..question.clone()
        };
        let here = wanted.remove(self.node.id());
        let asked = self.node.mesh().map(|mesh| {
            mesh.ask_each(Vec::from_iter(wanted.keys().cloned()), |holder| {
                let (mesh, question) = (mesh.clone(), about(wanted.remove(&holder).unwrap_or_default()));
                async move { mesh.ask(&COURSES, &holder, &question).await }
            })
        });
        let mut answers = BTreeMap::new();
        if let Some(copies) = here {
            answers.insert(self.node.id().clone(), answer(self.node.clone(), about(copies)).await);
        }
        let (of_others, missing) = asked.unwrap_or_default().all().await;
        answers.extend(of_others);
        (answers, missing.into_keys().collect())
    }
}

/// How many series each of a number of nodes may give.
fn max_series(steps: Steps, nodes: usize) -> usize {
    let of_list = MAX_SERIES.min(MAX_STEPS / steps.count().max(1));
    (of_list * MAX_ANSWERED).div_ceil(nodes.max(MAX_ANSWERED))
}

/// The records that only copies have, by their holders. A record that several holders have is taken from one.
fn uncovered(answers: &BTreeMap<NodeId, Answer>) -> BTreeMap<NodeId, Vec<Stretch>> {
    let mut covered = BTreeMap::from_iter(
        answers
            .iter()
            .map(|(node, Answer(found))| (node, found.covered.clone())),
    );
    let mut wanted: BTreeMap<NodeId, Vec<Stretch>> = BTreeMap::new();
    for (holder, Answer(found)) in answers {
        for held in &found.held {
            let covered = covered.entry(&held.writer).or_default();
            for part in held.clone().without(covered) {
                covered.push(part.clone());
                wanted.entry(holder.clone()).or_default().push(part);
            }
        }
    }
    wanted
}
