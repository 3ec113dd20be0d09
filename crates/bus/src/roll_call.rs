//! The account of a request to many hosts: who is asked, who has answered, and who is silent. This module does no I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use bellwether_message::{Hosts, NodeId, RequestTerms};

use crate::{LifeState, MemberList};

/// The most bytes for the names of hosts that are left out of a request. The rest of the headers is the program's.
const MAX_EXCEPT_BYTES: usize = 2048;

/// Why a selected host has no answer.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Unanswered {
    /// It runs, but has not replied in time. It may have received the request.
    Silent,
    /// It has stopped or is down. The request is not meant for it, even if it returns in time.
    Away(LifeState),
    /// Its responder has failed, for this reason.
    Failed(String),
    /// No member has this name.
    NotAMember,
    /// It was named, but lacks one of the tags.
    LacksTag,
}

impl fmt::Display for Unanswered {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Silent => f.write_str("no reply"),
            Self::Away(state) => write!(f, "{state}"),
            Self::Failed(reason) => f.write_str(reason),
            Self::NotAMember => f.write_str("not a member"),
            Self::LacksTag => f.write_str("not a member with these tags"),
        }
    }
}

/// Expects one reply from each selected member.
#[derive(Debug)]
pub struct RollCall {
    hosts: Hosts,
    /// The selected hosts without an answer so far.
    pub unanswered: BTreeMap<String, Unanswered>,
    /// The hosts that have replied although the request was not meant for them.
    pub unselected: BTreeSet<NodeId>,
    /// The number of hosts that should answer.
    pub expected: usize,
    /// Whether the node may not know all hosts that are selected.
    pub may_lack_hosts: bool,
    /// The hosts that have not replied, and whose reply is waited for.
    awaited: BTreeSet<NodeId>,
    /// The hosts that the request is meant for.
    meant: BTreeSet<NodeId>,
    /// The selected hosts that do not run, the lasting ones first.
    away: Vec<String>,
}

impl RollCall {
    /// Whether a list shows who is selected. That of a node that is cut off or still joins may lack members and their tags.
    pub fn is_enough(hosts: &Hosts, list: &MemberList) -> bool {
        let is_only_by_name = !hosts.names().is_empty() && hosts.tags_text().is_none();
        let runs = |name: &String| list.members.iter().any(|it| it.node.as_str() == name && it.runs());
        !list.cut_off || (is_only_by_name && hosts.names().iter().all(runs))
    }

    /// Nobody expects an ephemeral member, unless it is named, or runs and is selected by a tag. `None` if nobody is selected.
    pub fn new(hosts: &Hosts, list: &MemberList) -> Option<Self> {
        let is_by_name = !hosts.names().is_empty();
        let is_by_tag = hosts.tags_text().is_some();
        let named = hosts.names().iter().map(|name| (name.clone(), Unanswered::NotAMember));
        let mut this = Self {
            hosts: hosts.clone(),
            unanswered: named.collect(),
            unselected: BTreeSet::new(),
            expected: 0,
            may_lack_hosts: list.cut_off && !is_by_name,
            awaited: BTreeSet::new(),
            meant: BTreeSet::new(),
            away: Vec::new(),
        };
        let mut members = Vec::from_iter(&list.members);
        members.sort_by_key(|member| member.ephemeral);
        for member in members {
            let name = member.node.to_string();
            if !hosts.has(&name, &member.tags) {
                this.unanswered
                    .entry(name)
                    .and_modify(|why| *why = Unanswered::LacksTag);
            } else if member.runs() {
                this.meant.insert(member.node.clone());
                if !member.ephemeral || is_by_name || is_by_tag {
                    this.awaited.insert(member.node.clone());
                    this.unanswered.insert(name, Unanswered::Silent);
                }
            } else {
                this.away.push(name.clone());
                if !member.ephemeral || is_by_name {
                    this.unanswered.insert(name, Unanswered::Away(member.state));
                }
            }
        }
        this.expected = this.unanswered.len();
        (this.expected > 0).then_some(this)
    }

    /// The terms of the request; `None` if no host could answer it, so that it must not be sent. They leave out the hosts that are
    /// away: the asker is told so at once, and does not wait for the time limit.
    pub fn terms(&self, time_limit: Duration) -> Option<RequestTerms> {
        let mut terms = RequestTerms {
            time_limit: Some(time_limit),
            ..RequestTerms::default()
        };
        if self.hosts.names().is_empty() {
            let mut bytes = 0;
            let fitting = self.away.iter().take_while(|name| {
                bytes += name.len() + 1;
                bytes <= MAX_EXCEPT_BYTES
            });
            terms.except = fitting.cloned().collect();
            terms.hosts = self.hosts.clone();
        } else {
            terms.hosts = (self.meant.iter()).fold(Hosts::all(), |hosts, node| hosts.named(node.as_str()));
        }
        self.is_waiting().then_some(terms)
    }

    /// Whether a reply is still waited for.
    pub fn is_waiting(&self) -> bool {
        !self.awaited.is_empty()
    }

    /// Also waits for a host that the request is not meant for, because its node withholds nothing.
    pub fn watch(&mut self, node: &NodeId) {
        if !self.meant.contains(node) {
            self.awaited.insert(node.clone());
        }
    }

    /// Takes a reply, with its reason if the responder has failed. Returns whether it is the first of a host that should answer.
    pub fn on_reply(&mut self, node: &NodeId, failure: Option<String>) -> bool {
        let is_first = self.awaited.remove(node);
        if !self.meant.contains(node) {
            // A host that has joined a moment ago is in no list, but a request to all is meant for it.
            let is_new = self.hosts == Hosts::all() && !self.unanswered.contains_key(node.as_str());
            if !is_new {
                self.unselected.insert(node.clone());
            }
            return false;
        }
        if is_first {
            match failure {
                Some(reason) => self.unanswered.insert(node.to_string(), Unanswered::Failed(reason)),
                None => self.unanswered.remove(node.as_str()),
            };
        }
        is_first
    }
}

#[cfg(test)]
mod tests {
    use bellwether_message::Epoch;
    use bellwether_message::views::Tags;

    use super::*;
    use crate::WatchedMember;

    const LIMIT: Duration = Duration::from_secs(1);

    fn node(name: &str) -> NodeId {
        NodeId::new(name).unwrap()
    }

    fn roll_call(hosts: &Hosts) -> Option<RollCall> {
        RollCall::new(hosts, &list(false))
    }

    fn list(cut_off: bool) -> MemberList {
        let member = |(name, state, role): (&str, _, &str)| {
            let tags = Tags::from([("role".to_owned(), role.to_owned())]);
            let mut member = WatchedMember::new(node(name), state, ([10, 0, 0, 1], 7400).into(), Epoch(1), tags);
            member.ephemeral = role == "laptop";
            member
        };
        let members = [
            ("a", LifeState::Alive, "db"),
            ("ann", LifeState::Alive, "laptop"),
            ("b", LifeState::Alive, "web"),
            ("bob", LifeState::Down, "laptop"),
            ("c", LifeState::Down, "web"),
        ];
        MemberList::new(members.map(member).into(), cut_off)
    }

    fn account(call: &RollCall) -> Vec<String> {
        Vec::from_iter(call.unanswered.iter().map(|(host, why)| format!("{host}: {why}")))
    }

    #[test]
    fn the_list_of_a_node_that_is_cut_off_is_enough_only_for_named_hosts_that_run() {
        let named = |name| Hosts::all().named(name);
        let selections = [
            named("b"),
            named("c"),
            named("new"),
            named("b").with_tag("role", "web"),
            Hosts::all(),
        ];
        let enough = |cut_off| selections.each_ref().map(|it| RollCall::is_enough(it, &list(cut_off)));
        assert_eq!(enough(false), [true; 5]);
        assert_eq!(enough(true), [true, false, false, false, false]);
    }

    #[test]
    fn a_request_to_all_expects_the_lasting_hosts_and_leaves_out_those_that_are_away() {
        let mut call = roll_call(&Hosts::all()).unwrap();
        assert_eq!(account(&call), ["a: no reply", "b: no reply", "c: down"]);
        assert_eq!(call.terms(LIMIT).unwrap().except, ["c", "bob"]);
        let replies = [
            ("ann", None),
            ("new", None),
            ("a", None),
            ("a", Some("late")),
            ("b", Some("full")),
        ];
        let counted = replies.map(|(host, failure)| call.on_reply(&node(host), failure.map(str::to_owned)));
        assert_eq!(counted, [false, false, true, false, true]);
        assert_eq!(account(&call), ["b: full", "c: down"]);
        assert!(!call.is_waiting() && call.unselected.is_empty());
    }

    #[test]
    fn only_named_hosts_that_run_are_asked() {
        let hosts = Hosts::all().named("a").named("b").named("c").named("a,c");
        let mut call = roll_call(&hosts.with_tag("role", "web")).unwrap();
        assert_eq!(
            account(&call),
            [
                "a: not a member with these tags",
                "a,c: not a member",
                "b: no reply",
                "c: down"
            ]
        );
        assert_eq!(call.terms(LIMIT).unwrap().hosts, Hosts::all().named("b"));
        call.watch(&node("a"));
        assert!(call.on_reply(&node("b"), None) && call.is_waiting());
        assert!(!call.on_reply(&node("a"), None) && !call.is_waiting());
        assert_eq!(call.unselected, BTreeSet::from([node("a")]));
    }

    #[test]
    fn no_request_is_sent_that_nobody_could_answer() {
        assert!(roll_call(&Hosts::all().with_tag("role", "typo")).is_none());
        for name in ["c", "typo", ""] {
            assert_eq!(roll_call(&Hosts::all().named(name)).unwrap().terms(LIMIT), None);
        }
    }
}
