//! Agreement of the nodes on shared records: when a node says what it knows, and when it takes what it lacks.
//!
//! Each change is published at once. A node that was restarted or cut off, or has lost messages, knows less than others. So the
//! nodes publish a [`Summary`] of their records. A node that hears another summary than its own compares its records with that
//! node's, and takes those that it lacks: [`Differences`] says when. [`Agreement`] says when a node publishes its summary:
//!
//! - **After a change**, once the summary has been the same for one tick, and every [`INTERVAL`]. Nodes that have received an
//!   equal summary since do not repeat it.
//! - **As an answer** to a newcomer, and to a different summary, so that the other node can take what it lacks. The node with
//!   the first tick answers; nodes with the same summary do not repeat it. In a large mesh, all would have answered before the
//!   first answer arrived, so only eight nodes answer at the same tick.
//! - **A new zone** may begin to read this zone seconds after it was greeted, and says nothing while it knows nothing. So the
//!   relay to that zone repeats its summary, at doubling intervals.
//!
//! If an answer or a transfer changes nothing, the next one waits longer, up to [`MAX_PAUSE`]: nodes with different settings never
//! agree.
//!
//! A node of 0.9.0 cannot compare. It answers a different digest by publishing all its records, and is answered in the same way.
//!
//! Messages are JSON: each has a [`Part`]. `Mesh::share` does this for all [`SharedRecords`].

mod differences;
mod part;

use std::future::pending;
use std::time::Duration;

use bellwether_message::{Draft, NodeId, Source};
use serde::{Deserialize, Serialize};

pub use self::differences::{Differences, Taken, Transfer};
pub use self::part::{Part, Parts};
use super::listing::Listing;
use crate::member_set::MemberSet;

/// Interval of the ticks: how long nodes differ, within a small factor.
pub const TICK: Duration = Duration::from_secs(1);
/// Interval at which one node repeats its summary, for nodes that have lost messages since.
pub const INTERVAL: Duration = Duration::from_secs(60);
/// Longest pause between two answers, or two transfers, that change nothing.
pub const MAX_PAUSE: Duration = Duration::from_secs(300);
/// Number of nodes that may answer at the same tick. The next ones, by their ids, do so one tick later.
pub const TOGETHER: usize = 8;
/// How often a newcomer asks if no node answers: links to other nodes may still be coming up.
const QUESTIONS: u32 = 3;
/// How often [`INTERVAL`] is halved for a new zone: the first repeat comes after two ticks.
const HALVINGS: u32 = 5;

/// What a node knows, in short. Nodes with the same summary agree.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Summary {
    /// A digest of the records. Nodes of different versions compare it.
    pub digest: u64,
    /// Number of records, with the removed ones that the digest may leave out.
    pub count: usize,
}

/// Why a node publishes its summary.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Statement {
    /// To tell it.
    Digest,
    /// To ask for the summaries of the other nodes.
    Question,
    /// It follows all records of the node. Only from and for nodes of 0.9.0.
    Everything,
}

/// Decides when one node publishes which statement.
#[derive(Debug, Default)]
pub struct Agreement {
    /// This node's summary at the last tick, and the linked members.
    own: Option<Summary>,
    members: MemberSet,
    has_newcomer: bool,
    /// Whether newcomers are answered without asking.
    greets: bool,
    /// How often this node has asked; [`QUESTIONS`] if it need not ask.
    questions: u32,
    /// Whether another node has asked.
    is_asked: bool,
    /// Whether another node knows something else.
    is_different: bool,
    /// Whether a node of 0.9.0 knows something else.
    owes_everything: bool,
    /// Number of ticks without a change for which an answer has waited for answers of other nodes.
    waited: usize,
    /// When this node's summary is due.
    digest_at: Duration,
    /// How often the interval after the next summary is halved.
    halvings: u32,
    /// For answers to a different summary.
    backoff: Backoff,
}

impl Agreement {
    /// For records whose summary a newcomer is told without asking.
    pub fn without_questions() -> Self {
        Self {
            greets: true,
            questions: QUESTIONS,
            ..Self::default()
        }
    }

    /// Records that this node has begun to read another zone as a relay.
    pub fn on_new_zone(&mut self) {
        self.halvings = HALVINGS;
        self.digest_at = Duration::ZERO;
    }

    /// Records the statement in a message of another node. `own` is the summary of this node after learning from the message.
    /// `is_far`: the other node is in another zone, and this node is not alone in its zone.
    pub fn on_statement(&mut self, part: &Part, own: Summary, is_far: bool, now: Duration) {
        let Some(statement) = part.statement else { return };
        let is_equal = part.digest == own.digest && part.count.is_none_or(|count| count == own.count);
        let is_answer = statement != Statement::Question;
        // The nodes of this zone should take their records from a node of this zone.
        let answers_for_this_node = is_answer && !is_far;
        if is_answer && self.questions > 0 {
            self.questions = QUESTIONS;
        }
        self.is_asked |= !is_answer;
        if answers_for_this_node && (is_equal || part.count >= Some(own.count)) {
            // If this node knows more all the same, the summaries differ.
            self.is_asked = false;
        }
        if !is_equal {
            self.is_different = true;
            self.owes_everything |= part.count.is_none();
            return;
        }
        // All others have received the summary as well: this node need not repeat it soon.
        self.digest_at = now.saturating_add(INTERVAL / (1 << self.halvings));
        self.is_different &= !answers_for_this_node;
        self.owes_everything &= statement != Statement::Everything;
    }

    /// Returns the statement that the node `id` publishes now. Call it every [`TICK`], with the summary of the node's records,
    /// and the linked members with their epochs.
    pub fn tick(&mut self, own: Summary, id: &NodeId, members: MemberSet, now: Duration) -> Option<Statement> {
        let is_empty = own.count == 0;
        self.has_newcomer = self.own.is_some() && members != self.members && !members.is_subset(&self.members);
        self.is_asked |= self.greets && self.has_newcomer && !is_empty;
        self.members = members;
        let has_changed = self.own.replace(own) != Some(own) || self.has_newcomer;
        if has_changed {
            self.digest_at = now;
            self.backoff = Backoff::default();
        }
        if self.questions < QUESTIONS {
            self.questions += 1;
            // All nodes get the answer to the question of another. In a large mesh, that answer takes several ticks.
            if self.questions == 1 || !self.is_asked || self.members.len() <= TOGETHER {
                return Some(Statement::Question);
            }
        }
        // While messages are on their way, or nodes still find each other, summaries differ only for a moment.
        let is_settled = self.is_asked || !has_changed;
        let is_different = self.is_different || self.owes_everything;
        let must_answer = self.is_asked || (is_different && self.backoff.is_over(now));
        self.waited = match must_answer {
            // A change only prolongs the wait. In a large mesh, there is one every few seconds.
            true => self.waited + usize::from(is_settled),
            false => 0,
        };
        let rank = || self.members.iter().filter(|(node, _)| node < id).count();
        if is_settled && must_answer && self.waited > rank() / TOGETHER {
            return Some(self.answer(now));
        }
        if is_empty || has_changed || self.digest_at > now {
            return None;
        }
        self.digest_at = now.saturating_add(INTERVAL / (1 << self.halvings));
        self.halvings = self.halvings.saturating_sub(1);
        Some(Statement::Digest)
    }

    /// Whether a member has appeared between the last two ticks.
    pub fn has_newcomer(&self) -> bool {
        self.has_newcomer
    }

    fn answer(&mut self, now: Duration) -> Statement {
        self.waited = 0;
        self.is_asked = false;
        self.is_different = false;
        // For a node that has missed the answer, because it did not listen yet.
        self.digest_at = now.saturating_add(TICK.saturating_mul(2));
        self.backoff.prolong(now);
        match std::mem::take(&mut self.owes_everything) {
            true => Statement::Everything,
            false => Statement::Digest,
        }
    }
}

/// Pauses that double, from one [`TICK`] to [`MAX_PAUSE`].
#[derive(Debug, Default)]
struct Backoff {
    until: Duration,
    pause: Duration,
}

impl Backoff {
    fn prolong(&mut self, now: Duration) {
        self.pause = self.pause.saturating_mul(2).clamp(TICK, MAX_PAUSE);
        self.until = now.saturating_add(self.pause);
    }

    fn is_over(&self, now: Duration) -> bool {
        self.until <= now
    }
}

/// Records that all nodes have, and exchange by the rules of [`agreement`](crate::records::agreement).
pub trait SharedRecords: Sync {
    /// A node publishes on `TOPIC:NODE`, on `system`. Also the subject of the questions by which nodes compare.
    const TOPIC: &'static str;
    /// Event of these messages.
    const EVENT: &'static str;
    /// Whether a newcomer is told the summary once there is a link to it. Otherwise, it asks.
    const GREETS: bool = true;
    /// Whether the exchange begins after the node's first join, instead of at once.
    const WAITS: bool = false;

    /// The summary of everything that this node knows.
    fn summary(&self) -> Summary;

    /// Lists every record that this node knows.
    fn list(&self, listing: &mut Listing<'_>);

    /// Adds the records of another node.
    fn learn_part(&self, part: &mut Part);

    /// Applies a message that another node has published.
    fn on_message(&self, part: &mut Part, _from: &Source) {
        self.learn_part(part);
    }

    /// Called when this node has taken all that it lacked of another node's records.
    fn on_taken(&self) {}

    /// Waits until this node has changed records that are to be published, and returns these. Cancel safe.
    fn changed(&self, _parts: Parts) -> impl Future<Output = Vec<Part>> + Send {
        pending()
    }

    /// Adds further content to the node's messages; called at each tick. `has_newcomer`: a member has appeared.
    fn announce(&self, _parts: &mut Parts, _has_newcomer: bool) {}

    /// Whether there is anything to agree on. Until then, the node publishes no summary, and begins no comparison.
    fn is_used(&self) -> bool {
        true
    }

    /// Encrypts a message that clients must not read. `None` if that is not possible. Clients see no questions between nodes.
    fn seal(&self, draft: Draft) -> Option<Draft> {
        Some(draft)
    }

    /// Reads a message of another node.
    fn open(&self, payload: &[u8]) -> Option<Part> {
        serde_json::from_slice(payload).ok()
    }
}
