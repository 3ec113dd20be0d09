//! Which hosts an incident names, and its update when a failure spreads or shrinks.
//!
//! In a stored [`Incident`], reserved fields of its context hold that state, and what else its later notices need.

use std::collections::{BTreeMap, BTreeSet};

use bellwether::alerts::{AffectedNode, AlertState, AlertView, Level, Verdict, named};
use bellwether::catalogue::alert::{PAGED_AS, is_one_for_all_nodes};
use bellwether_message::Timestamp;
use bellwether_problems::Kind;
use bellwether_text::shortened;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::{Incident, MAX_TEXT_BYTES, Recipient};
use crate::rules::sequel::Sequel;

/// The failing hosts that the service knows. Without it, that is the node of the incident.
const FAILING: &str = "$bw:failing";
/// The hosts that the service was told of, and that no longer fail.
const RECOVERED: &str = "$bw:recovered";
/// When the problem was over. Only in the end of an incident.
const ENDED: &str = "$bw:ended";
/// Present from the first update on.
const UPDATED: &str = "$bw:updated";
/// The [`Thread`] of an incident that was sent by mail.
const THREAD: &str = "$bw:thread";
/// Present in the end of an incident whose problem goes on: true if it has another incident, else the words for it.
const REPLACED: &str = "$bw:replaced";
/// The highest escalation level for which a person was called, unless that is the first level.
const LEVEL: &str = "$bw:level";
/// The common cause of the alerts for which an incident stands, and the id of each alert by its key.
const CAUSE: &str = "$bw:cause";
const PARTS: &str = "$bw:parts";
/// The link to the story. Only in the copy of a notice that is being sent, since the linked node may stop.
const STORY: &str = "$bw:story";
/// The lines that a page quotes. Only in the copy of a notice that is being sent, since incidents are shared and stored.
const QUOTE: &str = "$bw:quote";
/// The host that a notice [leads to](Incident::lead). Only in the copy of a notice that is being sent.
pub(super) const LEAD: &str = "$bw:lead";

/// The mail that has opened an incident.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Thread {
    /// Its `Message-ID`, without the domain.
    pub(crate) id: String,
    /// Its subject, unless it was about several incidents.
    pub(crate) subject: Option<String>,
}

impl Incident {
    pub(crate) fn set_thread(&mut self, thread: &Thread) {
        self.context.insert(THREAD.to_owned(), json!(thread));
    }

    pub(crate) fn thread(&self) -> Option<Thread> {
        Thread::deserialize(self.context.get(THREAD)?).ok()
    }

    pub(crate) fn set_sequel(&mut self, sequel: Option<Sequel>) {
        match sequel {
            Some(Sequel::Paged) => self.context.insert(REPLACED.to_owned(), true.into()),
            Some(Sequel::Unpaged(words)) => self.context.insert(REPLACED.to_owned(), words.into()),
            None => self.context.remove(REPLACED),
        };
    }

    pub(crate) fn sequel(&self) -> Option<Sequel> {
        let words = self.context.get(REPLACED)?.as_str();
        Some(words.map_or(Sequel::Paged, |words| Sequel::Unpaged(words.to_owned())))
    }

    /// The escalation level at which it has last called a person.
    pub(crate) fn level(&self) -> Level {
        let name = self.context.get(LEVEL).and_then(Value::as_str);
        name.and_then(Level::from_name).unwrap_or(Level::Level1)
    }

    /// Makes its trigger a page at this escalation level.
    pub(super) fn ring_at(&mut self, level: Level) {
        self.context.remove(UPDATED);
        self.context
            .extend((level > Level::Level1).then(|| (LEVEL.to_owned(), level.name().into())));
    }

    pub(crate) fn cause(&self) -> Option<&str> {
        self.context.get(CAUSE)?.as_str()
    }

    /// The ids of the alerts for which it stands, by their keys.
    pub(crate) fn parts(&self) -> BTreeMap<&str, &str> {
        match self.context.get(PARTS) {
            Some(Value::Object(parts)) => parts
                .iter()
                .filter_map(|(key, id)| Some((&**key, id.as_str()?)))
                .collect(),
            _ => [(&*self.key, self.alert_id())].into(),
        }
    }

    /// Makes it stand for these alerts with one `cause`. It takes the key and the details of the first, and keeps its id.
    pub(super) fn set_parts(&mut self, cause: &str, parts: &[&AlertView], title: &str) {
        let Some(first) = parts.first() else { return };
        (self.key, self.node, self.raised_at) = (first.key.clone(), first.affected_node.clone(), first.raised_at);
        self.of_alert = (self.id != first.alert_id).then(|| first.alert_id.clone());
        self.context.retain(|name, _| is_reserved(name));
        self.context.extend(without_reserved(&first.context));
        self.context.remove(PAGED_AS);
        let ids = parts
            .iter()
            .map(|part| (part.key.clone(), part.alert_id.as_str().into()));
        self.context.insert(PARTS.to_owned(), Map::from_iter(ids).into());
        self.context.insert(CAUSE.to_owned(), cause.into());
        let hosts = BTreeSet::from_iter(parts.iter().map(|part| part.affected_node.as_str()));
        self.set_failing(Vec::from_iter(hosts), title);
    }

    pub(super) fn set_updated(&mut self) {
        self.context.insert(UPDATED.to_owned(), true.into());
    }

    pub(crate) fn set_story(&mut self, link: Option<String>) {
        self.context.remove(STORY);
        self.context.extend(link.map(|link| (STORY.to_owned(), link.into())));
    }

    pub(crate) fn story(&self) -> Option<&str> {
        self.context.get(STORY)?.as_str()
    }

    pub(crate) fn set_quote(&mut self, lines: &[String]) {
        self.context.insert(QUOTE.to_owned(), lines.into());
    }

    pub(crate) fn quote(&self) -> Vec<&str> {
        let lines = self.context.get(QUOTE).and_then(Value::as_array);
        lines.into_iter().flatten().filter_map(Value::as_str).collect()
    }

    /// False if the title may have lost its end.
    pub(crate) fn has_whole_title(&self) -> bool {
        self.title.len() + char::MAX.len_utf8() <= MAX_TEXT_BYTES
    }

    pub(crate) fn failing_nodes(&self) -> Vec<&str> {
        match self.context.get(FAILING) {
            Some(Value::Array(nodes)) => nodes.iter().filter_map(Value::as_str).collect(),
            _ => vec![&self.node],
        }
    }

    pub(crate) fn recovered_nodes(&self) -> Vec<&str> {
        let nodes = self.context.get(RECOVERED).and_then(Value::as_array);
        nodes.into_iter().flatten().filter_map(Value::as_str).collect()
    }

    /// Notes the hosts of its `earlier` form that have recovered. One for which `goes_on` has another incident now.
    pub(super) fn note_recovered(&mut self, earlier: &Self, goes_on: impl Fn(&str) -> bool) {
        let (failing, mut nodes) = (BTreeSet::from_iter(self.failing_nodes()), earlier.recovered_nodes());
        nodes.extend(earlier.failing_nodes());
        nodes.retain(|node| !failing.contains(node) && !goes_on(node));
        self.context.remove(RECOVERED);
        self.context
            .extend((!nodes.is_empty()).then(|| (RECOVERED.to_owned(), nodes.into())));
    }

    pub(crate) fn set_ended_at(&mut self, time: Timestamp) {
        self.context.insert(ENDED.to_owned(), time.as_millis().into());
    }

    pub(crate) fn ended_at(&self) -> Option<Timestamp> {
        self.context.get(ENDED)?.as_i64().map(Timestamp::from_millis)
    }

    pub(crate) fn is_updated(&self) -> bool {
        self.context.contains_key(UPDATED)
    }

    /// The context without the reserved fields.
    pub(crate) fn details(&self) -> Map<String, Value> {
        without_reserved(&self.context)
    }

    fn set_failing(&mut self, nodes: Vec<&str>, title: &str) {
        self.context.insert(FAILING.to_owned(), nodes.into());
        shortened(title, MAX_TEXT_BYTES).clone_into(&mut self.title);
    }

    /// `None` if the service knows these nodes already.
    fn updated(&self, nodes: Vec<&str>, title: &str) -> Option<Self> {
        if BTreeSet::from_iter(&nodes) == BTreeSet::from_iter(&self.failing_nodes()) {
            return None;
        }
        let mut update = self.clone();
        update.set_failing(nodes, title);
        update.note_recovered(self, |_| false);
        update.set_updated();
        Some(update)
    }
}

/// Whether the alert with this key stands for the alerts about members that were lost together.
pub(crate) fn is_about_lost_nodes(key: &str) -> bool {
    key.split(':').next() == Some(Kind::NodesLost.name())
}

/// The context of a new incident.
pub(super) fn context_at(alert: &AlertView, node: &AffectedNode) -> Map<String, Value> {
    let mut context = without_reserved(&node.context);
    if let Some(lost) = alert.context.get("nodes").filter(|_| is_about_lost_nodes(&alert.key)) {
        context.insert(FAILING.to_owned(), lost.clone());
    }
    context
}

/// The title of an alert at one node. It names no other host, which may be silenced or have recovered.
pub(super) fn title_at(alert: &AlertView, node: &AffectedNode) -> String {
    match alert.key.split_once(':') {
        // The book has the texts of 16 hosts, and gives the first title to all further hosts.
        Some((_, service)) if is_one_for_all_nodes(&alert.key) && node.context.is_empty() => {
            format!("{service} fails on {}", node.node)
        }
        _ if node.title.is_empty() => alert.title.clone(),
        _ => node.title.clone(),
    }
}

/// Makes a new incident stand for all these hosts of a service.
pub(super) fn name_hosts(incident: &mut Incident, alert: &AlertView, failing: &[&AffectedNode]) {
    incident.set_failing(names(failing), &title(alert, incident, failing));
}

/// The update of an incident that stands for several hosts of a service. `is_named`: whether any incident names a host.
pub(super) fn of_service(
    alert: &AlertView,
    incident: &Incident,
    failing: &[&AffectedNode],
    is_named: impl Fn(&AffectedNode) -> bool,
) -> Option<Incident> {
    let own = BTreeSet::from_iter(incident.failing_nodes());
    // A host of which only the previous sender has heard has not recovered.
    let is_behind = !own.is_subset(&alert.nodes.iter().map(|node| node.node.as_str()).collect());
    if is_behind && incident.alert_id() == alert.alert_id && failing.iter().all(|node| is_named(node)) {
        return None;
    }
    let mut failing = failing.to_vec();
    // A host that fails after an acknowledgement has to call somebody, which takes a new incident.
    if incident.acknowledged_by.is_some() {
        failing.retain(|node| {
            own.contains(node.node.as_str()) || (alert.state == AlertState::Acknowledged && !is_named(node))
        });
    }
    let mut update = incident.updated(names(&failing), &title(alert, incident, &failing))?;
    // The details, such as the output of a check, are those of the host in the title.
    if let Some(first) = failing.first() {
        update.context.retain(|name, _| is_reserved(name));
        update.context.extend(without_reserved(&first.context));
    }
    Some(update)
}

/// Gives an incident the present words of its alert.
pub(super) fn retitle(incident: &mut Incident, alert: &AlertView) {
    let hosts = BTreeSet::from_iter(incident.failing_nodes());
    let failing = Vec::from_iter(alert.nodes.iter().filter(|node| hosts.contains(node.node.as_str())));
    if !failing.is_empty() && !is_about_lost_nodes(&alert.key) {
        incident.title = shortened(&title(alert, incident, &failing), MAX_TEXT_BYTES).to_owned();
    }
}

/// The update of an incident about one node, or about members that were lost together.
pub(super) fn of_other(
    alert: &AlertView,
    node: &AffectedNode,
    incident: &Incident,
    to: &Recipient<'_>,
) -> Option<Incident> {
    if is_about_lost_nodes(&alert.key) {
        return of_lost_nodes(incident, to);
    }
    if node.has_recovered {
        return incident.updated(Vec::new(), &title(alert, incident, &[]));
    }
    let relapse = incident.updated(vec![&incident.node], &title_at(alert, node));
    relapse.filter(|_| (to.verdict)(alert, node) == Verdict::Page)
}

fn of_lost_nodes(incident: &Incident, to: &Recipient<'_>) -> Option<Incident> {
    let (failures, known) = ((to.lost)(), BTreeSet::from_iter(incident.failing_nodes()));
    let mut lost = BTreeSet::new();
    for failure in &failures {
        let is_part = failure.context.get(PAGED_AS).is_some_and(|key| *key == incident.key);
        for node in failure.nodes.iter().filter(|node| is_part && !node.has_recovered) {
            if known.contains(node.node.as_str()) || (to.verdict)(failure, node) == Verdict::Page {
                lost.insert(node.node.as_str());
            }
        }
    }
    // Without any, the alert is about to end.
    let lost = Some(Vec::from_iter(lost)).filter(|lost| !lost.is_empty())?;
    let title = format!("Nodes were lost together, {} missing now: {}", lost.len(), named(&lost));
    incident.updated(lost, &title)
}

fn title(alert: &AlertView, incident: &Incident, failing: &[&AffectedNode]) -> String {
    match failing {
        [] => format!(
            "Over on {}, but not on other hosts: {}",
            named(&incident.failing_nodes()),
            incident.title
        ),
        [only] => title_at(alert, only),
        [first, further @ ..] => format!(
            "{}, and also fails on {}",
            title_at(alert, first),
            named(&names(further))
        ),
    }
}

fn names<'a>(nodes: &[&'a AffectedNode]) -> Vec<&'a str> {
    nodes.iter().map(|node| node.node.as_str()).collect()
}

fn is_reserved(name: &str) -> bool {
    [
        FAILING, RECOVERED, ENDED, UPDATED, THREAD, REPLACED, LEVEL, CAUSE, PARTS, STORY, QUOTE, LEAD,
    ]
    .contains(&name)
}

pub(super) fn without_reserved(context: &Map<String, Value>) -> Map<String, Value> {
    let mut context = context.clone();
    context.retain(|name, _| !is_reserved(name));
    context
}
