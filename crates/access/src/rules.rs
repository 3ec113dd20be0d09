//! The permissions of one principal, and the function that evaluates them.

use bellwether_catalogue::Message;
use bellwether_catalogue::alert::{SeveritySelection, severity_topics};
use bellwether_catalogue::families::audit::DataChange;
use bellwether_catalogue::families::logging::LogSummary;
use bellwether_catalogue::spelling::{canonical_patterns, canonical_topic, patterns_of_names};
use bellwether_catalogue::store_health::StoreHealthSelection;
use bellwether_message::Envelope;
use bellwether_message::copy::named_topics;
use bellwether_message::copy::{ANY_TOPIC, PROCESSES};
use bellwether_message::{Instance, Pattern, Topic};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use crate::coverage::{Coverage, Selected, Wildcards, allowed_part, allows, coverage};
use crate::permission::Permission;

/// Prefix of the patterns of queue groups: `$queue:NAME:PATTERN`.
const QUEUE: &str = "$queue:";

/// Permissions as they are written in a policy or a token. Only what is named is allowed, and a denial overrides every
/// allowance.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Grant {
    /// Topics that the holder may publish to.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "Permission::deserialize_allowed")]
    pub allow_publish: Vec<Permission>,
    /// Topics that the holder may receive.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "Permission::deserialize_allowed")]
    pub allow_subscribe: Vec<Permission>,
    /// Topics that the holder may not publish to.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub deny_publish: Vec<Permission>,
    /// Topics that the holder may not receive.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub deny_subscribe: Vec<Permission>,
    /// Whether the holder may see members, instances, subscribers, alerts and metrics.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub look: bool,
    /// Whether the holder may administer the node.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub administer: bool,
    /// Whether the holder may change endpoints, which send messages to systems outside the mesh.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub administer_endpoints: bool,
}

impl Grant {
    /// Combines two grants: what either allows, without what either denies.
    #[must_use]
    pub fn with(mut self, other: &Self) -> Self {
        self.allow_publish.extend_from_slice(&other.allow_publish);
        self.allow_subscribe.extend_from_slice(&other.allow_subscribe);
        self.deny_publish.extend_from_slice(&other.deny_publish);
        self.deny_subscribe.extend_from_slice(&other.deny_subscribe);
        self.look |= other.look;
        self.administer |= other.administer;
        self.administer_endpoints |= other.administer_endpoints;
        self
    }
}

/// An action to check.
#[derive(Debug, Clone, Copy)]
pub enum AccessRequest<'a> {
    /// To publish to a topic, under any of its names.
    Publish(Instance, &'a str),
    /// To subscribe to a pattern, under any names of its topics, in a queue group or not.
    Subscribe(Instance, &'a Pattern),
    /// To receive a message that was published to a topic, given by its canonical name.
    Receive(Instance, &'a str),
    /// To receive a message of `alerts`. The first topic is its own, the second stands for its severity.
    ReceiveAlert([&'a str; 2]),
    /// To receive a message of `health`. The first topic is its own, the second the topic of subscribers to the health
    /// of subscriptions.
    ReceiveHealth([&'a str; 2]),
    /// To see the state of the node and its mesh.
    Look,
    /// To administer the node.
    Administer,
    /// To change endpoints.
    AdministerEndpoints,
}

/// A [`Grant`], prepared for checks. A permission for an alias applies to the topic that it stands for.
#[derive(Debug, Clone)]
pub struct Rules {
    publish: [InstanceRules; Instance::COUNT],
    subscribe: [InstanceRules; Instance::COUNT],
    look: bool,
    administer: bool,
    administer_endpoints: bool,
    are_of_user: bool,
    are_of_account: bool,
}

/// The permissions and denials of one instance.
#[derive(Debug, Clone, Default)]
struct InstanceRules {
    allow: Vec<Pattern>,
    deny: Vec<Pattern>,
}

impl Rules {
    /// Prepares a grant for checks.
    pub fn new(grant: &Grant) -> Self {
        let instance_rules = |allow: &[Permission], deny: &[Permission], alias_use: AliasUse| {
            Instance::ALL.map(|instance| InstanceRules {
                allow: covered_patterns(instance, allow, alias_use),
                // A denial covers everything that its text can mean.
                deny: covered_patterns(instance, deny, AliasUse::Either),
            })
        };
        Self {
            publish: instance_rules(&grant.allow_publish, &grant.deny_publish, AliasUse::Publish),
            subscribe: instance_rules(&grant.allow_subscribe, &grant.deny_subscribe, AliasUse::Subscribe),
            look: grant.look,
            administer: grant.administer,
            administer_endpoints: grant.administer_endpoints,
            are_of_user: false,
            are_of_account: false,
        }
    }

    /// Says whether these are the rules of an application's user, whose [wildcards](Wildcards) cover less.
    pub(crate) fn of_user(self, are_of_user: bool) -> Self {
        Self { are_of_user, ..self }
    }

    /// Makes these the rules of a local account, which may also define. No token or principal can give that right.
    pub(crate) fn of_account(self) -> Self {
        Self {
            are_of_account: true,
            ..self
        }
    }

    /// Whether the holder may define streams, work groups and the like, but not discard what they have.
    pub(crate) fn only_define(&self) -> bool {
        self.are_of_account && !self.administer
    }

    pub(crate) fn are_of_account(&self) -> bool {
        self.are_of_account
    }

    /// Decides whether an action is permitted; `None` if it is not. [`Coverage::Partial`] is only given for patterns,
    /// and means that each message must be checked.
    pub fn evaluate(&self, request: AccessRequest<'_>) -> Option<Coverage> {
        let is_allowed = match request {
            AccessRequest::Publish(instance, topic) => match Topic::new(topic) {
                Ok(topic) => self.permits(&self.publish, instance, &[canonical_topic(instance, &topic).as_str()]),
                // An invalid topic is rejected later; this only decides which error the client gets.
                Err(_) => self.permits(&self.publish, instance, &[topic]),
            },
            AccessRequest::Receive(instance, topic) => self.permits(&self.subscribe, instance, &[topic]),
            AccessRequest::ReceiveAlert(topics) => self.permits(&self.subscribe, Instance::Alerts, &topics),
            AccessRequest::ReceiveHealth(topics) => self.permits(&self.subscribe, Instance::Health, &topics),
            AccessRequest::Subscribe(instance, pattern) => {
                return self.coverage(instance, pattern, Selected::Matching);
            }
            AccessRequest::Look => self.look,
            AccessRequest::Administer => self.administer,
            AccessRequest::AdministerEndpoints => self.administer_endpoints,
        };
        is_allowed.then_some(Coverage::All)
    }

    /// The part of an instance's topics that may be published to.
    pub(crate) fn publish_coverage(&self, instance: Instance) -> Option<Coverage> {
        let InstanceRules { allow, deny } = self.publish.get(instance.index())?;
        let everything = Pattern::new("*").ok()?;
        coverage(self.wildcards(instance), (&everything, Selected::Matching), allow, deny)
    }

    /// The part of a stream's topics with this pattern that may be published to.
    pub(crate) fn append_coverage(&self, instance: Instance, pattern: &Pattern) -> Option<Coverage> {
        let InstanceRules { allow, deny } = self.publish.get(instance.index())?;
        coverage(self.wildcards(instance), (pattern, Selected::Work), allow, deny)
    }

    /// For each permission to receive, the part of a pattern that it allows. Denials do not count: a pattern has no exceptions.
    pub(crate) fn allowed_parts(&self, instance: Instance, pattern: &Pattern) -> Vec<Pattern> {
        let (wildcards, allow) = (self.wildcards(instance), &self.subscribe[instance.index()].allow);
        Vec::from_iter(
            allow
                .iter()
                .filter_map(|permission| allowed_part(wildcards, permission, pattern)),
        )
    }

    /// The first pattern in an instance that other rules allow, and these rules do not allow as a whole. Denials do not count.
    pub(crate) fn first_lacking<'a>(&self, other: &'a Self, instance: Instance) -> Option<&'a Pattern> {
        let pairs = [(&self.publish, &other.publish), (&self.subscribe, &other.subscribe)];
        pairs.into_iter().find_map(|(own, other)| {
            let (own, other) = (&own[instance.index()].allow, &other[instance.index()].allow);
            let is_lacking =
                |wanted: &&Pattern| coverage(instance, (wanted, Selected::Work), own, &[]) != Some(Coverage::All);
            other.iter().find(is_lacking)
        })
    }

    /// Adds the denials of an instance to a grant.
    pub(crate) fn add_denials(&self, instance: Instance, grant: &mut Grant) {
        for (rules, denials) in [
            (&self.publish, &mut grant.deny_publish),
            (&self.subscribe, &mut grant.deny_subscribe),
        ] {
            let patterns = rules[instance.index()].deny.iter().cloned();
            denials.extend(patterns.map(|pattern| Permission::new(instance, pattern)));
        }
    }

    /// The patterns of the topics that must not be received.
    pub(crate) fn denials(&self, instance: Instance) -> &[Pattern] {
        self.subscribe.get(instance.index()).map_or(&[], |rules| &rules.deny)
    }

    /// Whether a denial covers a topic, which may be [`ANY_TOPIC`].
    pub(crate) fn denies(&self, instance: Instance, topic: &str) -> bool {
        let covers = |denial: &Pattern| topic == ANY_TOPIC || denial.matches(topic);
        self.denials(instance).iter().any(covers)
    }

    /// Whether any topic of any instance must not be received.
    pub(crate) fn has_denials(&self) -> bool {
        self.subscribe.iter().any(|rules| !rules.deny.is_empty())
    }

    /// Whether a message is a record on `audit` that [names](named_topics) a denied topic.
    pub(crate) fn denies_named_topic(&self, message: &Envelope) -> bool {
        // The wildcards of a name count as words: `orders:*` gives away nothing that a denial of `orders:7` hides.
        named_topics(message).any(|(instance, name)| self.denials(instance).iter().any(|denial| denial.matches(name)))
    }

    /// Whether a message is a summary of logs that quotes errors. It does not say on which topics these were, so every denial
    /// on `logging` applies.
    pub(crate) fn denies_quoted_errors(&self, message: &Envelope, topic: &str) -> bool {
        #[derive(Deserialize)]
        struct Summary {
            top_errors: Vec<IgnoredAny>,
        }

        message.instance() == Instance::Logging
            && topic == LogSummary::TYPE.topic
            && !self.denials(Instance::Logging).is_empty()
            && serde_json::from_slice::<Summary>(message.payload()).is_ok_and(|summary| !summary.top_errors.is_empty())
    }

    /// Whether a denial covers some topic of a stream with this pattern.
    pub(crate) fn denies_part(&self, instance: Instance, pattern: &Pattern) -> bool {
        coverage(instance, (pattern, Selected::Work), self.denials(instance), &[]).is_some()
    }

    /// The part of a work group's messages for a pattern that may be received.
    pub(crate) fn work_coverage(&self, instance: Instance, pattern: &Pattern) -> Option<Coverage> {
        self.coverage(instance, pattern, Selected::Work)
    }

    /// Like [`work_coverage`](Self::work_coverage), for receivers whose messages are not checked one by one. So denials
    /// that depend on the payload count, too: of a severity of alerts, and of the health of subscriptions. Denials of
    /// topics on which the pattern selects messages by their payload count as well, and any denial where the pattern
    /// matches copies of other messages, the records of purges, or the summaries of logs.
    pub(crate) fn forward_coverage(&self, instance: Instance, pattern: &Pattern) -> Option<Coverage> {
        let by_topic = self.work_coverage(instance, pattern)?;
        let InstanceRules { deny, .. } = self.subscribe.get(instance.index())?;
        let patterns = std::slice::from_ref(pattern);
        let overlap = |wanted: &[Pattern], denied: &[Pattern]| {
            let is_denied = |wanted| coverage(instance, (wanted, Selected::Work), denied, &[]).is_some();
            wanted.iter().any(is_denied)
        };
        let may_be_denied = match instance {
            Instance::Alerts => {
                let is_denied = |topic: &String| deny.iter().any(|denied| denied.matches(topic));
                let by_severity = SeveritySelection::of(instance, patterns);
                severity_topics().iter().any(is_denied)
                    || by_severity.is_some_and(|selection| overlap(selection.received(), deny))
            }
            Instance::Health => {
                let wanted: Vec<Pattern> = match StoreHealthSelection::of(instance, patterns) {
                    Some(selection) => selection.received().to_vec(),
                    None => canonical_patterns(instance, pattern),
                };
                overlap(&wanted, deny)
                    || StoreHealthSelection::of(instance, deny)
                        .is_some_and(|denied| overlap(&wanted, denied.received()))
            }
            Instance::Audit => pattern.matches(DataChange::TYPE.topic) && self.has_denials(),
            Instance::Logging => pattern.matches(LogSummary::TYPE.topic) && !deny.is_empty(),
            _ => false,
        };
        let may_match_copies = matches!(pattern.levels().next(), Some(PROCESSES | Topic::NATS | "+" | "*"));
        let may_be_denied = may_be_denied || (may_match_copies && !deny.is_empty());
        Some(if may_be_denied { Coverage::Partial } else { by_topic })
    }

    fn coverage(&self, instance: Instance, pattern: &Pattern, selected: Selected) -> Option<Coverage> {
        let InstanceRules { allow, deny } = self.subscribe.get(instance.index())?;
        let inner = pattern.without_queue();
        // A queue group cannot contain another.
        if pattern.queue().is_some() && inner.as_str().starts_with(QUEUE) {
            return None;
        }
        let wanted = canonical_patterns(instance, &inner);
        let parts: Vec<Option<Coverage>> = wanted
            .iter()
            .map(|wanted| coverage(self.wildcards(instance), (wanted, selected), allow, deny))
            .collect();
        match parts.iter().all(|part| *part == Some(Coverage::All)) {
            true => (!parts.is_empty()).then_some(Coverage::All),
            false => parts.iter().any(Option::is_some).then_some(Coverage::Partial),
        }
    }

    /// Whether one of the topics by which a message is delivered is allowed, and none is denied.
    fn permits(&self, rules: &[InstanceRules; Instance::COUNT], instance: Instance, topics: &[&str]) -> bool {
        let Some(InstanceRules { allow, deny }) = rules.get(instance.index()) else {
            return false;
        };
        let wildcards = self.wildcards(instance);
        let is_allowed = |topic: &&str| allow.iter().any(|pattern| allows(wildcards, pattern, topic));
        let is_denied = |topic: &&str| deny.iter().any(|pattern| pattern.matches(topic));
        topics.iter().any(is_allowed) && !topics.iter().any(is_denied)
    }

    fn wildcards(&self, instance: Instance) -> Wildcards {
        let are_of_user = self.are_of_user;
        Wildcards { instance, are_of_user }
    }
}

/// The meaning of an alias in a permission.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum AliasUse {
    /// The topic that a message to the alias goes to.
    Publish,
    /// The topics that a subscription to the alias receives.
    Subscribe,
    /// The topics of both.
    Either,
}

/// The patterns that permissions cover in an instance, by canonical names. A subscription with the same pattern may
/// also receive other topics, for compatibility with ExESDB Gater; these need a permission of their own.
fn covered_patterns(instance: Instance, permissions: &[Permission], alias_use: AliasUse) -> Vec<Pattern> {
    let mut all = Vec::new();
    let is_about = |permission: &&Permission| match alias_use {
        AliasUse::Either => permission.is_denial_in(instance),
        _ => permission.is_about(instance),
    };
    let written = permissions.iter().filter(is_about).map(Permission::pattern);
    // A denial with wildcards of another system would otherwise deny nothing.
    let meant = written.clone().filter(|_| alias_use == AliasUse::Either);
    let meant: Vec<Pattern> = meant.filter_map(Pattern::meant).collect();
    for pattern in written.chain(&meant) {
        // A pattern without wildcards may be an alias.
        let target = Topic::new(pattern.as_str())
            .ok()
            .filter(|_| pattern.is_literal())
            .map(|topic| Pattern::from(canonical_topic(instance, &topic).into_owned()));
        match (alias_use, target) {
            (AliasUse::Publish, Some(target)) => all.push(target),
            (AliasUse::Either, Some(target)) => {
                all.push(target);
                all.extend(patterns_of_names(instance, pattern));
            }
            (AliasUse::Subscribe, _) | (_, None) => {
                all.push(pattern.clone());
                all.extend(patterns_of_names(instance, pattern));
            }
        }
    }
    all.sort();
    all.dedup();
    all
}

#[cfg(test)]
mod tests;
