//! The alerts of the mesh on one node: raised, acknowledged, escalated and cleared, with the same result on every node.

mod collection;
mod file;
mod keeper;
pub(crate) mod silences;

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::context::{LivingMembers, Part};
#[doc(inline)]
pub use crate::rules::alert_book::{AffectedNode, AlertState, AlertView, Level, MAX_ALERT_ID_BYTES, Severity};
use crate::rules::alert_book::{AlertBook, AlertSettings, KEEP_ENDS, Ongoing, SharedRecord, is_node_failure};
use bellwether_catalogue::alert::{NODE_FAILURE, PAGED_AS, is_one_for_all_nodes, key};
use bellwether_catalogue::families::alerts::AlertAck;
use bellwether_config::Alerting;
use bellwether_lock::Mutex;
use bellwether_mesh::records::listing::Listing;
use bellwether_message::token_bucket::TokenBucket;
#[doc(inline)]
pub use bellwether_message::views::{NewSilence, Selector, Silence, SilenceChange, SilenceState};
use bellwether_message::{Epoch, NodeId, Source};
use bellwether_problems::{Kind, is_part_of};
use tokio::time::Instant;

use self::collection::apply_own;
pub(crate) use self::collection::{apply_unstored, run};
use self::keeper::Kept;
pub(crate) use self::keeper::{Audience, NODE_RECOVERED};
#[doc(hidden)]
pub use self::keeper::{Keeper, OpenAlert};
use self::silences::MergedHosts;
pub use self::silences::Silences;
use crate::integration::PublishTypedError;
use crate::register::Records;
#[doc(hidden)]
pub use crate::rules::alert_book::named;
use crate::rules::common_cause::mark_followers;
#[doc(hidden)]
pub use crate::rules::common_cause::{COMMON_CAUSE, common_cause, full_pool, precedence};
#[doc(hidden)]
pub use crate::rules::paging::{Paging, Verdict};
#[doc(hidden)]
pub use crate::rules::peer_troubles::turn;
pub use crate::rules::silences::SilenceError;

/// Name of the list of alerts among the records that nodes share.
pub(crate) const SHARED_AS: &str = "alerts";
/// Records of alerts that a node gets from others: 100 in a second. Beyond that, it takes and says nothing for a
/// while. Without a budget, the alerts about an overload would add to it.
const SHARING: TokenBucket = TokenBucket::one_in(Duration::from_millis(10), 0);
/// Longest pause of sharing. What other nodes send also uses the budget, and must not silence this node for ever.
const MAX_SHARING_PAUSE: Duration = Duration::from_secs(300);
/// Records of alerts that the disk has refused, which a node sends at once: as many as one request of Prometheus has, then ten
/// in a second. Further records follow when the nodes compare their digests.
const SHARING_UNSTORED: TokenBucket = TokenBucket::one_in(Duration::from_millis(100), 257);

/// The alerts known to a node, collected from the instance `alerts` of the whole mesh. Collection begins when the
/// integration is first enabled, and includes earlier alerts that other nodes know or still keep.
///
/// Alerts with the same key are combined into one, with a count. The key is the alert's type and subject, such as
/// `node_failure:b`. See [`alert`](bellwether_catalogue::alert) for that, and for the end of an alert.
#[derive(Debug, Clone)]
pub struct Alerts {
    node: AlertsPart,
}

pub(crate) type AlertsPart = Part<AlertsState, Records>;

/// State of the alerts, kept while the node runs.
#[derive(Debug)]
pub(crate) struct AlertsState {
    book: Mutex<AlertBook>,
    /// Locked before `book`.
    own: Mutex<OwnMessages>,
    sharing: Mutex<TokenBucket>,
    sharing_unstored: Mutex<TokenBucket>,
    /// Locked before `book`.
    merged: Mutex<MergedHosts>,
    /// What the [`Keeper`] knows. Locked before `own`.
    kept: Mutex<BTreeMap<Kind, Kept>>,
    /// The routes of all on-call services.
    routes: Mutex<Vec<Selector>>,
    /// False if the settings at the start keep the book empty.
    are_collected: bool,
    started_at: Instant,
}

/// How the messages that this node publishes itself get into the book.
#[derive(Debug, Clone, Copy, Default)]
enum OwnMessages {
    /// Not at all: alerts are not collected, or not yet.
    #[default]
    Ignored,
    /// They come with the replay of all messages.
    Replayed,
    /// In the order of the feed, from this seq on, and each after everything that the book knew before.
    Followed { next: u64 },
}

impl AlertsState {
    pub(crate) fn new(alerting: &Alerting) -> Self {
        Self {
            book: Mutex::new(AlertBook::new(book_settings(alerting))),
            own: Mutex::default(),
            sharing: Mutex::new(SHARING),
            sharing_unstored: Mutex::new(SHARING_UNSTORED),
            kept: Mutex::default(),
            merged: Mutex::default(),
            routes: Mutex::default(),
            are_collected: alerting.enabled,
            started_at: Instant::now(),
        }
    }

    /// Applies new settings for repetition and escalation.
    pub(crate) fn configure(&self, alerting: &Alerting) {
        self.book.lock().set_settings(book_settings(alerting));
    }

    /// Time since long before the start: records of other nodes are older.
    fn now(&self) -> Duration {
        KEEP_ENDS.saturating_mul(2).saturating_add(self.started_at.elapsed())
    }

    /// Whether an alert with this key is known and not cleared.
    pub(crate) fn is_raised(&self, key: &str) -> bool {
        self.book.lock().is_raised(key)
    }

    /// Whether an alert with this key, listed or not, is not over at this node.
    pub(crate) fn fails_at(&self, key: &str, node: &str) -> bool {
        self.book.lock().awaits_recovery(key, node)
    }

    /// What `read` returns for the alerts of a type that are not over.
    pub(crate) fn of_type<T>(&self, alert_type: &str, read: impl Fn(Ongoing<'_>) -> Option<T>) -> Vec<T> {
        let (book, prefix) = (self.book.lock(), key(alert_type, ""));
        book.ongoing_from(&prefix).filter_map(read).collect()
    }

    /// Whether an alert about missing links names the node.
    pub(crate) fn lacks_links(&self, node: &NodeId) -> bool {
        let names = |alert: Ongoing<'_>| {
            let mut nodes = alert.context.get("nodes")?.as_array()?.iter();
            nodes.any(|named| named == node.as_str()).then_some(())
        };
        !self.of_type(Kind::LinkMissing.name(), names).is_empty()
    }

    /// The alerts of a kind that are not over on some host that `is_meant`.
    pub(crate) fn failing_on(&self, kind: Kind, is_meant: impl Fn(&str) -> bool) -> Vec<AlertView> {
        self.book.lock().failing_on(kind, is_meant)
    }

    /// Everything that this node knows, for others.
    pub(crate) fn share(&self) -> Vec<SharedRecord> {
        self.book.lock().share(self.now())
    }

    /// Lists the records for other nodes.
    pub(crate) fn list(&self, listing: &mut Listing<'_>) {
        let now = self.now();
        let book = self.book.lock();
        for (key, version) in book.versions() {
            listing.add(SHARED_AS, version, || book.share_one(key, now));
        }
    }

    fn pay_for(&self, records: &[SharedRecord], now: Duration) {
        let mut sharing = self.sharing.lock();
        sharing.spend(records.len() as u64, now);
        sharing.fill_within(MAX_SHARING_PAUSE, now);
    }

    /// Whether the records that this node has received are paid for.
    pub(crate) fn may_share(&self) -> bool {
        self.sharing.lock().has(1, self.now())
    }

    /// Adds the records of another node, or of the file. The latter count for the budget, too: when all nodes start
    /// together, each then hears the records of the first before it would send its own.
    pub(crate) fn learn(&self, records: Vec<SharedRecord>) {
        let now = self.now();
        self.pay_for(&records, now);
        let mut book = self.book.lock();
        for record in records {
            book.learn(record, now);
        }
    }

    /// A digest of the part on which all nodes must agree, and the number of records.
    pub(crate) fn digest(&self) -> (u64, usize) {
        let book = self.book.lock();
        (book.digest(), book.len())
    }

    /// Rises with each change of an alert; and the number of records.
    pub(crate) fn version(&self) -> (u64, usize) {
        let book = self.book.lock();
        (book.version(), book.len())
    }

    /// See [`AlertBook::shared_id`]; for the failure of a member.
    pub(crate) fn id_of_failure(&self, node: &NodeId, epoch: Epoch) -> Option<u64> {
        let book = self.book.lock();
        book.shared_id(&key(NODE_FAILURE, node.as_str()), &format!("{node}/{epoch}"))
    }

    /// The members whose failure was reported and is not over.
    pub(crate) fn failed_members(&self) -> Vec<(NodeId, Epoch)> {
        self.of_type(NODE_FAILURE, |alert| alert.failed_member())
    }

    /// The [failed members](Self::failed_members), each with the node that has reported it.
    pub(crate) fn reported_failures(&self) -> Vec<((NodeId, Epoch), NodeId)> {
        self.of_type(NODE_FAILURE, |alert| {
            Some((alert.failed_member()?, alert.reporter.clone()))
        })
    }

    /// Whether the alert about the failure of an epoch was acknowledged with a resolution.
    pub(crate) fn is_retired(&self, Source { node, epoch }: &Source) -> bool {
        let (key, observed) = (key(NODE_FAILURE, node.as_str()), format!("{node}/{epoch}"));
        self.book.lock().is_resolved(&key, &observed)
    }

    /// Whether the alerts that other nodes know have been read.
    pub(crate) fn is_up_to_date(&self) -> bool {
        matches!(*self.own.lock(), OwnMessages::Followed { .. })
    }
}

fn book_settings(alerting: &Alerting) -> AlertSettings {
    AlertSettings {
        dedupe_for: alerting.dedupe_for,
        escalate_after: alerting.escalate_after,
    }
}

impl AlertsPart {
    pub(crate) fn missing_nodes(&self) -> Vec<NodeId> {
        let members = LivingMembers::of(self);
        let failed = self.state.failed_members().into_iter();
        let missing = failed.map(|(node, _)| node).chain(self.standing.missed());
        let missing: BTreeSet<NodeId> = missing.filter(|node| !members.has_node(node)).collect();
        missing.into_iter().collect()
    }

    pub(crate) fn absent_after(&self) -> Duration {
        self.integration.settings.borrow().alerting.absent_after
    }

    pub(crate) fn keeper(&self) -> Keeper {
        Keeper { node: self.clone() }
    }

    pub(crate) fn alerts(&self) -> Alerts {
        Alerts { node: self.clone() }
    }
}

impl<S> Part<S, AlertsPart> {
    pub(crate) fn keeper(&self) -> Keeper {
        self.uses.keeper()
    }

    pub(crate) fn known_alerts(&self) -> &AlertsState {
        &self.uses.state
    }
}

/// Whether an alert reports lost members, or has that cause. Programs report failures of their own nodes without an epoch.
#[doc(hidden)]
pub fn is_about_loss(alert: &AlertView) -> bool {
    let kind = Kind::of_alert(&alert.key, alert.node.as_str(), &alert.context);
    matches!(kind, Some(Kind::NodeFailure | Kind::NodeCutOff | Kind::NodesLost))
        || (alert.context.contains_key(PAGED_AS) && common_cause(alert).is_none())
}

impl Alerts {
    /// Alerts that are neither acknowledged nor cleared, the most severe first.
    pub fn open(&self) -> Vec<AlertView> {
        let open = self.state().book.lock().open();
        self.with_followers(open)
    }

    /// All known alerts, oldest first: at most 4,096. Cleared alerts are kept for an hour, and so are the warnings and
    /// acknowledged alerts of programs.
    pub fn all(&self) -> Vec<AlertView> {
        let all = self.state().book.lock().all();
        self.with_followers(all)
    }

    /// The silences of the mesh.
    pub fn silences(&self) -> Silences {
        Silences {
            node: self.node.clone(),
        }
    }

    /// What decides at present which alerts on-call services get.
    #[doc(hidden)]
    pub fn paging(&self) -> Paging {
        self.node.paging()
    }

    /// The keys of the alerts that have changed after `version`, which is then set to the present version. `None` if that
    /// was too long ago: any alert may have changed.
    #[doc(hidden)]
    pub fn changed_since(&self, version: &mut u64) -> Option<BTreeSet<String>> {
        let book = self.state().book.lock();
        book.changed_since(std::mem::replace(version, book.version()))
    }

    /// The known alerts with these keys, oldest first.
    #[doc(hidden)]
    pub fn with_keys(&self, keys: &BTreeSet<String>) -> Vec<AlertView> {
        self.state().book.lock().with_keys(keys)
    }

    /// The known alerts whose keys begin with `prefix`, oldest first.
    #[doc(hidden)]
    pub fn with_prefix(&self, prefix: &str) -> Vec<AlertView> {
        self.state().book.lock().with_prefix(prefix)
    }

    /// The alerts that nodes have raised themselves, and that are not over: the key and the severity of each, and the key of
    /// the alert that pages in its place.
    #[doc(hidden)]
    pub fn of_nodes(&self) -> Vec<(String, Severity, Option<String>)> {
        let read = |alert: Ongoing<'_>| {
            let cause = alert.context.get(PAGED_AS).and_then(|key| key.as_str());
            alert
                .kind()
                .map(|_| (alert.key.to_owned(), alert.severity, cause.map(str::to_owned)))
        };
        let kinds = Kind::ALL.into_iter();
        kinds.flat_map(|kind| self.state().of_type(kind.name(), read)).collect()
    }

    /// Whether this key is among the alerts [of nodes](Self::of_nodes).
    #[doc(hidden)]
    pub fn is_of_node(&self, key: &str) -> bool {
        self.state()
            .book
            .lock()
            .ongoing_of(key)
            .any(|alert| alert.kind().is_some())
    }

    /// The time by the clocks of most nodes.
    #[doc(hidden)]
    pub fn mesh_time(&self) -> bellwether_message::Timestamp {
        self.node.mesh_time()
    }

    /// Whether this node has read the alerts that the nodes still keep. Before that, and while the integration has
    /// never been enabled, alerts may be missing.
    pub fn is_up_to_date(&self) -> bool {
        self.state().is_up_to_date()
    }

    /// Number of the alerts above `info` that are not over; `None` unless this node is [up to date](Self::is_up_to_date).
    #[doc(hidden)]
    pub fn count_ongoing(&self) -> Option<usize> {
        self.is_up_to_date().then(|| {
            let book = self.state().book.lock();
            book.ongoing_from("")
                .filter(|alert| alert.severity > Severity::Info)
                .count()
        })
    }

    /// Whether an alert with this key is known that is not over.
    pub fn is_raised(&self, key: &str) -> bool {
        self.state().is_raised(key)
    }

    /// Returns the alert with this id, or else the latest alert with this key.
    pub fn one(&self, alert_id: &str) -> Option<AlertView> {
        self.state().book.lock().find(alert_id)
    }

    /// See [`AlertBook::unlisted`].
    #[doc(hidden)]
    pub fn unlisted(&self, id_or_key: &str) -> Option<AlertView> {
        self.state().book.lock().unlisted(id_or_key)
    }

    /// Whether an id or key names an alert `node_failure`; `None` if this node does not know the alert.
    #[doc(hidden)]
    pub fn is_node_failure(&self, id_or_key: &str) -> Option<bool> {
        let alert = self.one(id_or_key).or_else(|| self.unlisted(id_or_key))?;
        Some(is_node_failure(&alert.key))
    }

    /// See [`AlertBook::has_ended`].
    #[doc(hidden)]
    pub fn has_ended(&self, key: &str, alert_id: &str, node: &str, raised_at: bellwether_message::Timestamp) -> bool {
        self.state().book.lock().has_ended(key, alert_id, node, raised_at)
    }

    /// Acknowledges an alert on every node by publishing an `AlertAck`. The alert is named by its id, or by a key that this
    /// node knows. An id need not be known to this node, since another node may know it. Open alerts that page
    /// in one incident with it are acknowledged, too, but never resolved.
    ///
    /// # Errors
    /// [`PublishTypedError`]; nothing was published.
    pub fn acknowledge(
        &self,
        alert_id: &str,
        by: &str,
        note: Option<&str>,
        resolution: Option<&str>,
    ) -> Result<(), PublishTypedError> {
        let mut ack = AlertAck::new(alert_id, by);
        (ack.ack_note, ack.resolution) = (note.map(str::to_owned), resolution.map(str::to_owned));
        self.publish_acknowledgement(ack)
    }

    /// Like [`acknowledge`](Self::acknowledge), with the fields of the message.
    #[doc(hidden)]
    pub fn publish_acknowledgement(&self, ack: AlertAck) -> Result<(), PublishTypedError> {
        let publish = |ack: &AlertAck| {
            let id = self.node.publish_typed(ack, None)?;
            apply_own(&self.node, id.seq);
            Ok(())
        };
        let (known, mut ack) = (self.one(&ack.alert_id), ack.node(self.node.id()));
        if let Some(by_key) = known.as_ref().filter(|alert| alert.key == ack.alert_id) {
            ack.alert_id.clone_from(&by_key.alert_id);
        }
        publish(&ack)?;
        (ack.resolution, ack.proposed_resolution) = (None, None);
        for other in known.iter().flat_map(|alert| self.paged_with(alert)) {
            ack.alert_id = other.alert_id;
            // If this fails, the alert stays open, as everybody can see.
            let _: Result<(), PublishTypedError> = publish(&ack);
        }
        Ok(())
    }

    /// Notes the routes of all on-call services of the mesh.
    #[doc(hidden)]
    pub fn on_routes(&self, routes: Vec<Selector>) {
        *self.state().routes.lock() = routes;
    }

    /// The open alerts in the incident of the open `alert` that are no more severe, and do not page only other services.
    /// Nobody was told of silenced alerts.
    fn paged_with(&self, alert: &AlertView) -> Vec<AlertView> {
        if alert.state != AlertState::Open || !(common_cause(alert).is_some() || is_one_for_all_nodes(&alert.key)) {
            return Vec::new();
        }
        let (paging, mut open, routes) = (self.paging(), self.open(), self.state().routes.lock().clone());
        let takes = |route: &Selector, alert: &AlertView| {
            let mut nodes = alert.nodes.iter();
            nodes.any(|node| paging.verdict(alert, node, route) != Verdict::NotRouted)
        };
        open.retain(|other| {
            let mut paged = routes.iter().filter(|route| takes(route, other)).peekable();
            let has_cause = common_cause(other).is_some_and(|cause| common_cause(alert) == Some(cause));
            other.severity <= alert.severity
                && other.key != alert.key
                && (has_cause || is_part_of(&other.key, &alert.key, alert.unrecovered_nodes()))
                && paging.silenced(other).is_empty()
                && (paged.peek().is_none() || paged.any(|route| takes(route, alert)))
        });
        open
    }

    fn with_followers(&self, mut alerts: Vec<AlertView>) -> Vec<AlertView> {
        let paging = LazyCell::new(|| self.paging());
        mark_followers(&mut alerts, |alert| !paging.silenced(alert).is_empty());
        alerts
    }

    fn state(&self) -> &AlertsState {
        &self.node.state
    }
}
