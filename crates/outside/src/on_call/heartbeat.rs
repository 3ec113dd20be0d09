//! Calls the heartbeat URL while paging works. The service behind it calls a person when these requests stop.

use std::time::Duration;

use sha2::{Digest, Sha256};
use tokio::task::JoinSet;

use crate::client::Client;
use crate::endpoints::Inner;
use crate::rules::Url;
use crate::rules::address::Reach;
use crate::rules::heartbeat::{Beat, caller, reporter};

const CALL_EVERY: Duration = Duration::from_mins(1);
/// A node that becomes the caller waits this long: the others learn of that meanwhile, and nodes that fail one after the other
/// stay within the rate of the service.
const TAKES_OVER_AFTER: Duration = Duration::from_secs(15);

#[derive(Debug, Default)]
pub(crate) struct Heartbeat {
    url: Option<Url>,
    /// `None` at a node without an on-call service.
    pub(crate) own: Option<Beat>,
    /// `None` while this node is not the caller.
    due_at: Option<Duration>,
    /// At most one request. It ends with `None` if the service has ignored it, because others call, too.
    calling: JoinSet<Option<Result<(), String>>>,
    /// Why the last request of this node has failed.
    reason: String,
    /// What is wrong, if this node has to report that.
    pub(crate) problem: Option<String>,
    /// Whether the last request of the caller was accepted, or this node has nothing to call.
    pub(crate) is_well: bool,
}

impl Heartbeat {
    /// Begins a request if that is due. Call it about once a second. `can_page` is `None` at a node without an on-call service.
    pub(crate) fn tick(&mut self, inner: &Inner, can_page: Option<bool>) {
        let (node, url) = (&inner.node, inner.node.integration().heartbeat_url());
        if url != self.url || can_page.is_none() {
            *self = Self { url, ..Self::default() };
        }
        let fingerprint = self.url.as_ref().map(fingerprint).unwrap_or_default();
        let mut beats = inner.shared.heartbeats();
        // A node that has not told its URL yet may have the same.
        beats.retain(|(_, beat)| beat.as_ref().is_none_or(|beat| beat.url == fingerprint));
        self.own = can_page.map(|can_page| Beat {
            url: fingerprint,
            can_page,
            ..self.own.take().unwrap_or_default()
        });
        let (Some(url), Some(own)) = (&self.url, &mut self.own) else {
            let words = format!(
                "is never called: no node with that URL has an on-call service. To do: add one at {}, or remove the URL there",
                node.id()
            );
            self.problem = (self.url.is_some() && beats.is_empty()).then_some(words);
            self.is_well = true;
            return;
        };
        if let Some(Ok(Some(result))) = self.calling.try_join_next() {
            (own.is_well, own.failures) = (result.is_ok(), own.failures.saturating_add(1));
            self.reason = result.err().unwrap_or_default();
        }
        let others = beats.into_iter().filter_map(|(node, beat)| Some((node, beat?)));
        let beats = Vec::from_iter(others.chain([(node.id().clone(), own.clone())]));
        let is_caller = caller(&beats).is_some_and(|(caller, _)| caller == node.id());
        self.is_well = caller(&beats).is_some_and(|(_, beat)| beat.is_well);
        own.is_well &= is_caller;
        own.failures = if self.is_well { 0 } else { own.failures };
        self.problem = (!self.is_well && reporter(&beats) == Some(node.id())).then(|| {
            format!(
                "fails: {}. To do: check `alerting.heartbeat_url` at {}",
                self.reason,
                node.id()
            )
        });

        let now = node.uptime();
        self.due_at = is_caller.then(|| self.due_at.unwrap_or(now + TAKES_OVER_AFTER));
        if let Some(due_at) = self.due_at.filter(|due_at| now >= *due_at && self.calling.is_empty()) {
            // A late tick does not delay the next request.
            self.due_at = Some(due_at.max(now.saturating_sub(Duration::from_secs(1))) + CALL_EVERY);
            self.calling
                .spawn(call(Client::new(inner.transport.clone(), url.clone(), Reach::Anywhere)));
        }
    }
}

async fn call(client: Client) -> Option<Result<(), String>> {
    // Uptime Kuma 1 takes no POST.
    let answer = match client.get().await {
        Ok(answer) => answer,
        Err(err) => return Some(Err(err.to_string())),
    };
    // Healthchecks has the status 200 for these two.
    match (answer.status, answer.text.trim()) {
        (200, "OK (rate limited)") => None,
        (200, "OK (not found)") => Some(Err("the service knows no check with that URL".to_owned())),
        (200..300, _) => Some(Ok(())),
        (status, _) => Some(Err(format!("status {status}"))),
    }
}

fn fingerprint(url: &Url) -> String {
    let digest = Sha256::digest(url.origin() + url.path());
    digest.iter().take(8).map(|byte| format!("{byte:02x}")).collect()
}
