//! Carries out the purges that clients ask for, and has replays leave out their messages.

use std::sync::Arc;
use std::time::Duration;

use bellwether_catalogue::spelling::patterns_of_names;
use bellwether_message::{Envelope, Epoch, Pattern, Place};
use tokio::time::{sleep, timeout};

use super::Serving;
use crate::log::{Erase, Stream, origin_of};
use crate::requests::{PurgeError, ReadStream};
use crate::rules::purged::{Purged, Spans};
use crate::rules::{Hiding, MAX_STREAM_PATTERNS, Purge};

/// Longest wait for the bridge to publish the messages of a purge. It is only behind while a disk or a spool is.
const PUBLISHED_WITHIN: Duration = Duration::from_secs(1);
const LOOK_EVERY: Duration = Duration::from_millis(1);
/// After all places of a node.
const NO_END: Place = Place {
    epoch: Epoch(u64::MAX),
    seq: u64::MAX,
};

impl Serving {
    /// Removes messages of a stream of this node.
    pub(crate) async fn purge(
        &self,
        stream: &Arc<Stream>,
        mut purge: Purge,
        hiding: Hiding,
    ) -> Result<u64, PurgeError> {
        if stream.settings().process.is_some() {
            return Err(self.directory.belongs_to_process(&stream.name()).into());
        }
        let protections = stream.with_state(|state| state.protections);
        protections.check_purge(&purge).map_err(|rule| stream.refusal(rule))?;
        let mut appended = None;
        if hiding != Hiding::Nothing {
            purge.through = last_up_to(stream, purge.through).await?;
            appended = Some(places_of_appended(stream, purge.through).await);
        }
        // The ids of captured messages, by which the bridge knows what it has captured already, are deleted with their
        // files. So the bridge's positions in the feeds have to be on disk first.
        stream.bridge.store().await;
        let instance = stream.settings().instance;
        let patterns = match &purge.pattern {
            Some(pattern) => patterns_of_names(instance, pattern).into_iter().map(Some).collect(),
            None => vec![None],
        };
        let mut count = 0;
        for pattern in patterns {
            let purge = Purge {
                pattern,
                ..purge.clone()
            };
            let hidden = match &appended {
                Some(appended) => describe(stream, &purge, appended.clone(), hiding).await,
                None => None,
            };
            count += stream.purge(purge, Erase::Now).await?;
            if let Some(hidden) = hidden {
                self.purged.hide(&self.node, hidden, hiding);
                self.purged.store().await;
            }
        }
        Ok(count)
    }
}

/// The last number of a purge. It is fixed before the purge, so that exactly the removed messages are hidden.
async fn last_up_to(stream: &Arc<Stream>, through: u64) -> Result<u64, PurgeError> {
    if through > stream.stored.borrow().last {
        // An empty purge is answered after the appends that its client has sent before. It may delete the files of an empty stream.
        stream.bridge.store().await;
        stream.purge(Purge::all_through(0), Erase::Later).await?;
    }
    Ok(through.min(stream.stored.borrow().last))
}

/// Where the homes of a stream have published its appended messages, up to a number.
async fn places_of_appended(stream: &Stream, through: u64) -> Spans {
    let (node, bridge) = (&stream.node, &stream.bridge);
    let publishing = async {
        while bridge.progress.lock().published < through {
            sleep(LOOK_EVERY).await;
        }
    };
    let last = match timeout(PUBLISHED_WITHIN, publishing).await {
        Ok(()) => Place {
            epoch: node.broker.source().epoch,
            seq: node.broker.head(stream.settings().instance),
        },
        Err(_) => NO_END,
    };
    let mut spans = Spans::default();
    spans.add(node.own(), bridge.publishes_from, last);
    let running = node.running();
    let positions = bridge.progress().feeds.filter(|_| *bridge.has_caught_up.borrow());
    for (home, _) in &stream.copying.definition.borrow().earlier_homes {
        // The bridge has passed all that a former home has published, unless that is away with the rest.
        let position = positions
            .iter()
            .flatten()
            .find(|feed| feed.node == *home && running.contains(home));
        let last_there = position.map_or(NO_END, |feed| Place {
            epoch: feed.epoch,
            seq: feed.seq,
        });
        spans.add(
            home,
            Place::default(),
            if home == node.own() { last } else { last_there },
        );
    }
    spans
}

/// Says where the messages of a purge are in the feeds. Call it before the purge. `None` if it removes nothing.
async fn describe(stream: &Arc<Stream>, purge: &Purge, appended: Spans, hiding: Hiding) -> Option<Purged> {
    let settings = stream.settings();
    let numbers = (purge.from.unwrap_or(1), purge.through);
    let mut purged = Purged {
        instance: settings.instance,
        stream: stream.name(),
        id: stream.copying.definition.borrow().id,
        pattern: purge.pattern.clone(),
        topics: settings.patterns.clone(),
        numbers,
        appended,
        captured: Spans::default(),
        shows_captured: false,
    };
    let is_single = purge.from == Some(purge.through);
    // Other clients do not wait for a whole stream to be read.
    let is_of_one_topic = is_single || purge.pattern.as_ref().is_some_and(Pattern::is_literal);
    if hiding == Hiding::All || is_of_one_topic {
        for_each_message(stream, purge, |message| {
            if let Some(id) = origin_of(message) {
                let place = Place {
                    epoch: id.epoch,
                    seq: id.seq,
                };
                purged.captured.add(&id.node, place, place);
                purged.shows_captured = hiding != Hiding::All;
            }
            let topic = || Pattern::new(message.topic()).ok();
            let is_on_former_topic = || !purged.topics.iter().any(|own| own.receives(message.topic()));
            if is_single {
                purged.pattern = topic();
            } else if purged.topics.len() < 2 * MAX_STREAM_PATTERNS && is_on_former_topic() {
                purged.topics.extend(topic());
            }
        })
        .await;
    }
    if purged.pattern.as_ref().is_some_and(Pattern::is_literal) {
        purged.topics.clear();
    }
    let is_gone_already = is_single && purged.pattern.is_none();
    (numbers.0 <= numbers.1 && !is_gone_already).then_some(purged)
}

/// Reads the messages that a purge is about to remove. Damage must not prevent the purge, which is its remedy.
async fn for_each_message(stream: &Arc<Stream>, purge: &Purge, mut visit: impl FnMut(&Envelope)) {
    let mut read = ReadStream::new(purge.pattern.clone());
    read.after = purge.from.unwrap_or(1).saturating_sub(1);
    read.until = purge.through;
    read.is_stale = true;
    while read.after < read.until {
        match stream.page(&read).await {
            Ok(page) => {
                page.messages.iter().for_each(|message| visit(&message.envelope));
                read.after = if page.is_end { read.until } else { page.through };
            }
            Err(err) => {
                tracing::warn!(stream = %stream.name(), %err, "cannot read what a purge removes: replays may still have some of it");
                return;
            }
        }
    }
}
