//! Searches the logs for the lines that pages quote.
//!
//! The search for a page begins as soon as the page is due, so the pages of one moment wait together. Its result also serves
//! further tries, and the repetitions for Alertmanager.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bellwether::access::{Access, Credentials};
use bellwether::alerts::Level;
use bellwether::{Node, NodeId};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use crate::rules::Kind;
use crate::rules::incident::{Event, Incident, Notice};
use crate::rules::quote::{Evidence, Logged, for_page};
use crate::sending::Sending;

/// A page goes out without a quote if its lines are not found within this time.
const FOUND_WITHIN: Duration = Duration::from_millis(1750);
/// The least time for a page that may have become due during the wait for other pages. In all, it waits up to two seconds.
const AT_LEAST: Duration = Duration::from_millis(250);
/// Pages of one endpoint whose lines are searched for at once. Further pages wait, and that counts towards [`FOUND_WITHIN`].
const SEARCHES_AT_ONCE: usize = 8;

/// The lines of a quote; `None` while the search runs.
type Found = watch::Receiver<Option<Vec<String>>>;

/// The quotes of one endpoint. Dropping it ends the searches.
pub(super) struct Quotes {
    /// By the id of each incident that is due or known: the escalation level and the host of its notice, and the
    /// lines once they are found.
    of_incidents: BTreeMap<String, ((Level, NodeId), Found)>,
    searches: JoinSet<()>,
    permits: Arc<Semaphore>,
    /// How long the last request has waited for its quotes. No new page was noticed in that time.
    waited: Duration,
}

impl Default for Quotes {
    fn default() -> Self {
        Self {
            of_incidents: BTreeMap::new(),
            searches: JoinSet::new(),
            permits: Arc::new(Semaphore::new(SEARCHES_AT_ONCE)),
            waited: Duration::ZERO,
        }
    }
}

impl Quotes {
    /// Begins the searches for new pages, and forgets the quotes of incidents that are over.
    pub(super) fn on_due(&mut self, sending: &Sending, due: &[Notice], known: &[Incident]) {
        if !sending.endpoint.quote_logs {
            return;
        }
        while self.searches.try_join_next().is_some() {}
        let repeated = known.iter().filter(|_| is_repeated(sending));
        let needed = due.iter().map(|notice| &notice.incident).chain(repeated);
        let needed = BTreeSet::from_iter(needed.map(|incident| &incident.id));
        self.of_incidents.retain(|id, _| needed.contains(id));
        for notice in with_leads(sending, due, known) {
            self.ask(sending, &notice);
        }
        self.waited = Duration::ZERO;
    }

    /// Copies notices, and adds their leads and quotes. `None` if this node has to stop sending during the wait.
    pub(super) async fn added_to(
        &mut self,
        sending: &Sending,
        notices: &[Notice],
        known: &[Incident],
    ) -> Option<Vec<Notice>> {
        let mut notices = with_leads(sending, notices, known);
        let asked = Vec::from_iter(notices.iter().map(|notice| self.ask(sending, notice)));
        let began = Instant::now();
        for (notice, found) in notices.iter_mut().zip(asked) {
            let mut lines = None;
            if let Some(mut found) = found {
                let waited = sending
                    .stop
                    .run_until_cancelled(found.wait_for(Option::is_some))
                    .await?;
                lines = waited.ok().and_then(|lines| lines.clone());
            }
            notice.incident.set_quote(&lines.unwrap_or_default());
        }
        self.waited = began.elapsed();
        Some(notices)
    }

    /// The result of the search for a notice, which begins now unless it has begun. `None` if the notice quotes nothing.
    fn ask(&mut self, sending: &Sending, notice: &Notice) -> Option<Found> {
        let Notice { event, incident } = notice;
        let has_quote = notice.tells_of_failure() || (is_repeated(sending) && *event != Event::Resolve);
        if !sending.endpoint.quote_logs || !has_quote {
            return None;
        }
        let evidence = evidence_of(incident)?;
        let purpose = (incident.level(), evidence.host.clone());
        if let Some((_, found)) = self.of_incidents.get(&incident.id).filter(|(of, _)| *of == purpose) {
            return Some(found.clone());
        }
        let (result, found) = watch::channel(None);
        let deadline = Instant::now() + FOUND_WITHIN.saturating_sub(self.waited).max(AT_LEAST);
        let (node, permits, is_one_of_several) = (
            sending.node.clone(),
            self.permits.clone(),
            incident.failing_nodes().len() > 1,
        );
        self.searches.spawn(async move {
            let quote = find(&node, &evidence, &permits, deadline).await.unwrap_or_default();
            result.send_replace(Some(for_page(&quote, is_one_of_several.then_some(&evidence.host))));
        });
        self.of_incidents.insert(incident.id.clone(), (purpose, found.clone()));
        Some(found)
    }
}

fn with_leads(sending: &Sending, notices: &[Notice], known: &[Incident]) -> Vec<Notice> {
    let alerts = sending.node.alerts();
    let copy = |notice: &Notice| notice.with_lead(known, |keys| alerts.with_keys(keys));
    notices.iter().map(copy).collect()
}

/// Alertmanager replaces the annotations of an alert with those of each repetition.
fn is_repeated(sending: &Sending) -> bool {
    sending.endpoint.kind == Kind::Alertmanager
}

/// `None` if logs do not show the cause of an incident.
fn evidence_of(incident: &Incident) -> Option<Evidence> {
    let lead = incident.lead();
    Evidence::of(&incident.key, lead.host.parse().ok()?, &lead.details, lead.failed_at).filter(Evidence::shows_cause)
}

/// The quote, from the records that are found until the `deadline`.
async fn find(node: &Node, evidence: &Evidence, permits: &Semaphore, deadline: Instant) -> Option<Vec<Logged>> {
    let _permit = timeout_at(deadline, permits.acquire()).await.ok()?;
    // The rights were checked when the endpoint was defined.
    let caller = Access::open().authenticate(Credentials::Anonymous, node.internals().timestamp());
    Some(evidence.find(node, &caller.ok()?, None, deadline).await.0)
}
