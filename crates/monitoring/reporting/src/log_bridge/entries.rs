//! Log entries that programs publish themselves, without a bridge: the published filters apply to them, and summaries
//! count them.

use std::borrow::Cow;
use std::time::Duration;

use bellwether_broker::PublishError;
use bellwether_catalogue::Message;
use bellwether_catalogue::families::logging::LogEntry;
use bellwether_lock::Mutex;
use bellwether_message::Draft;
use serde::Deserialize;
use tokio::time::Instant;

use super::admission::Admission;
use super::filters_file::{self, FiltersFile};
use super::published_filters::{self, PublishedFilters};
use super::publisher::summary;
use super::settings::LogBridgeSettings;
use crate::context::ticks::every;
use crate::log_bridge::LogsPart;
use crate::rules::log_filter::Admit;
use crate::rules::log_level::LogLevel;
use crate::rules::log_record::LogRecord;

/// Interval of the summaries; none is published for an interval without entries.
const SUMMARY_INTERVAL: Duration = Duration::from_secs(60);

/// The log filters of a node, for its bridges and for the entries of its programs.
#[derive(Debug)]
pub(crate) struct LogsState {
    pub(crate) published_filters: PublishedFilters,
    pub(super) filters_file: FiltersFile,
    /// Filters and counts the entries of programs.
    admission: Mutex<Admission>,
    started: Instant,
}

impl LogsState {
    pub(crate) fn new() -> Self {
        Self {
            published_filters: PublishedFilters::default(),
            filters_file: FiltersFile::default(),
            admission: Mutex::new(Admission::new(&LogBridgeSettings::default())),
            started: Instant::now(),
        }
    }
}

/// Keeps the published filters up to date, applies and stores them, and publishes the summaries.
pub(crate) async fn run(node: LogsPart) {
    let filters = published_filters::follow(node.clone(), |filters| node.state.admission.lock().follow(filters));
    let messages = published_filters::read_own_messages(&node);
    let summaries = async {
        let mut ticks = every(SUMMARY_INTERVAL);
        loop {
            ticks.tick().await;
            let totals = node.state.admission.lock().tally.close(node.state.started.elapsed());
            if let Some(totals) = totals {
                // A failed broadcast has already been logged.
                let _ = node.integration().publish(|| summary(totals));
            }
        }
    };
    tokio::join!(filters, messages, filters_file::keep(&node), summaries);
}

impl LogsPart {
    /// Asks the log filters about a message in `logging`.
    pub(crate) fn admit_to_logging(&self, draft: &Draft) -> Result<(), PublishError> {
        #[derive(Deserialize)]
        struct Fields<'a> {
            #[serde(borrow)]
            level: Cow<'a, str>,
            #[serde(borrow, default)]
            message: Cow<'a, str>,
            #[serde(borrow, default)]
            module: Cow<'a, str>,
            #[serde(borrow)]
            node: Option<Cow<'a, str>>,
        }

        let is_entry = draft.event == LogEntry::TYPE.tag && draft.content_type.is_json();
        if !is_entry || !self.integration().enabled() {
            return Ok(());
        }
        let fields: Option<Fields<'_>> = serde_json::from_slice(&draft.payload).ok();
        let level = |fields: &Fields<'_>| LogLevel::from_name(&fields.level.to_ascii_lowercase());
        // An entry without a known level matches no filter.
        let Some((fields, level)) = fields.and_then(|fields| level(&fields).map(|level| (fields, level))) else {
            return Ok(());
        };
        let record = LogRecord {
            level,
            module: &fields.module,
            message: &fields.message,
            node: fields.node.as_deref().unwrap_or(self.id().as_str()),
        };
        let state = &self.state;
        match state.admission.lock().admit_entry(&record, state.started.elapsed()) {
            Admit::Yes => Ok(()),
            Admit::Excluded(filter) | Admit::Limited(filter) => Err(PublishError::Excluded { filter }),
        }
    }
}
