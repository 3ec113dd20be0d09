//! Calls the heartbeat URL while paging works. The service behind it calls a person when these requests stop.

use std::time::Duration;

use tokio::task::JoinSet;

use crate::client::Client;
use crate::endpoints::Inner;
use crate::rules::Url;
use crate::rules::address::Reach;

const CALL_EVERY: Duration = Duration::from_mins(1);
/// Failures in a row that are a problem. A service that has never been called may not notice that itself.
const MAX_FAILURES: u32 = 3;

#[derive(Debug, Default)]
pub(crate) struct Heartbeat {
    url: Option<Url>,
    due_at: Duration,
    /// At most one request.
    calling: JoinSet<Result<(), String>>,
    /// `None` until a request has ended.
    last: Option<Result<(), String>>,
    failures: u32,
}

impl Heartbeat {
    /// Begins a request if that is due. Call it about once a second.
    pub(crate) fn tick(&mut self, inner: &Inner, url: Option<Url>, can_page: bool) {
        if url != self.url {
            *self = Self { url, ..Self::default() };
        }
        if let Some(Ok(result)) = self.calling.try_join_next() {
            self.failures = if result.is_ok() {
                0
            } else {
                self.failures.saturating_add(1)
            };
            self.last = Some(result);
        }
        let now = inner.node.uptime();
        if let Some(url) = self
            .url
            .as_ref()
            .filter(|_| can_page && now >= self.due_at && self.calling.is_empty())
        {
            // A late tick does not delay the next request.
            self.due_at = self.due_at.max(now.saturating_sub(Duration::from_secs(1))) + CALL_EVERY;
            let client = Client::new(inner.transport.clone(), url.clone(), Reach::Anywhere);
            self.calling.spawn(async move {
                // Uptime Kuma 1 takes no POST.
                match client.get().await.map_err(|err| err.to_string())?.status {
                    200..300 => Ok(()),
                    status => Err(format!("status {status}")),
                }
            });
        }
    }

    /// Why the requests keep failing.
    pub(crate) fn failure(&self) -> Option<&String> {
        self.last
            .as_ref()?
            .as_ref()
            .err()
            .filter(|_| self.failures >= MAX_FAILURES)
    }

    /// Whether the last request was accepted, or there is no URL.
    pub(crate) fn is_well(&self) -> bool {
        self.url.is_none() || self.last == Some(Ok(()))
    }
}
