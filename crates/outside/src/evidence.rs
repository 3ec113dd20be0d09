//! Searches the logs for the records among which the [rule](crate::rules::quote) chooses the cause of an alert.

use std::time::Duration;

use bellwether::access::Caller;
use bellwether::catalogue::log_record::LogRecord;
use bellwether::subscriptions::{Query, Search, SubscribeOptions};
use bellwether::{Delivery, Instance, Node, Pace, Pattern, ReplayFrom};
use bellwether_message::{Severity, Timestamp};
use tokio::time::{Instant, timeout_at};

use crate::rules::quote::{Evidence, Found, Logged, Source};

/// The last errors and warnings that a search takes. The journal has a record for each line of a traceback.
const SEVERE_RECORDS: u32 = 256;
/// The last records of any level that a search takes, for the end of a program.
const LAST_RECORDS: u32 = 64;
/// The errors and warnings of this time before a failure show what is routine.
const ROUTINE_WITHIN: Duration = Duration::from_hours(1);

impl Evidence {
    /// The lines that show the cause, oldest first. It takes the records up to `until` that the caller may receive, and that are
    /// found by the `deadline`. Also returns whether all records of the host were searched.
    pub async fn find(
        &self,
        node: &Node,
        caller: &Caller,
        until: Option<Timestamp>,
        deadline: Instant,
    ) -> (Vec<Logged>, bool) {
        let query = |last| Query {
            services: self.services.clone(),
            since: Some(self.since.as_millis()),
            until: Some(until.map_or(i64::MAX, Timestamp::as_millis)),
            last: Some(last),
            by_own_time: true,
            skips_summaries: true,
            ..Query::default()
        };
        let of_routine = Query {
            since: Some(self.since.before(ROUTINE_WITHIN).as_millis()),
            until: Some(self.since.as_millis()),
            ..query(SEVERE_RECORDS)
        };
        let of_kernel = Query {
            services: vec!["kernel".to_owned()],
            text: self
                .services
                .last()
                .map(|name| name.trim_end_matches(".service").to_owned())
                .unwrap_or_default(),
            ..query(LAST_RECORDS)
        };
        let search = |is_needed: bool, query, severity| async move {
            if !is_needed {
                return (None, true);
            }
            let searching = Box::pin(self.search(node, caller, query, severity));
            let (found, is_whole) = timeout_at(deadline, searching).await.ok().flatten().unzip();
            (found, is_whole == Some(true))
        };
        let (is_service, is_host) = (self.source == Source::Service, self.source == Source::Host);
        let least = Some(if is_service { Severity::Warning } else { Severity::Error });
        let (severe, last, routine, of_kernel) = tokio::join!(
            search(!is_host, query(SEVERE_RECORDS), least),
            search(is_service || is_host, query(LAST_RECORDS), None),
            search(is_service, of_routine, least),
            search(is_service, of_kernel, None),
        );
        let chosen = self.choose(&Found {
            severe: severe.0.unwrap_or_default(),
            last: last.0.unwrap_or_default(),
            routine: routine.0,
            of_kernel: of_kernel.0.unwrap_or_default(),
        });
        (chosen, severe.1 && last.1 && routine.1 && of_kernel.1)
    }

    /// The records of the host from this `severity` on, oldest first, and whether no more may exist.
    async fn search(
        &self,
        node: &Node,
        caller: &Caller,
        query: Query,
        severity: Option<Severity>,
    ) -> Option<(Vec<Logged>, bool)> {
        let mut options = SubscribeOptions::default();
        let from = ReplayFrom::Time(Timestamp::from_millis(query.since?));
        (options.from, options.severity, options.reads_history) = (from, severity, true);
        let search = Search {
            query,
            hosts: [self.host.clone()].into(),
            ..Search::default()
        };
        let (all, search) = (Pattern::new("*").ok()?, Some((search, caller.clone())));
        let opened =
            node.internals()
                .subscribe_without_report(Instance::Logging, [all], options, search, None, Pace::default());
        let (mut subscription, mut found) = (opened.await.ok()?, Vec::new());
        loop {
            match subscription.next().await? {
                Delivery::Message(message) => {
                    let record = LogRecord::read(message.topic(), message.payload());
                    found.push(Logged::new(record, message.timestamp()));
                }
                Delivery::Live(live) => return Some((found, live.incomplete.is_empty())),
                _ => {}
            }
        }
    }
}
