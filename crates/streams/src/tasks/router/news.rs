//! How far the streams of other nodes are, for readers that wait for new messages: one question to each home, for all
//! streams that are followed at this node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bellwether_message::NodeId;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::rules::{Definition, StreamId};
use crate::tasks::questions::{AWAY_WITHIN, Changes, News, RETRY_AFTER};
use crate::tasks::router::Router;
use crate::tasks::stream::Stored;

/// Longest wait for news at the home, so that a reader that has gone is noticed.
const WAIT: Duration = Duration::from_secs(60);

/// The streams of other nodes that are followed.
#[derive(Debug, Default)]
pub(super) struct Followed {
    /// By home, with what is known of each stream.
    homes: BTreeMap<NodeId, BTreeMap<StreamId, watch::Sender<Stored>>>,
}

impl Router {
    /// How far a stream of another node is, from now on. At first nothing is known.
    pub(crate) fn follow_elsewhere(self: &Arc<Self>, stream: &Definition) -> watch::Receiver<Stored> {
        let (receiver, is_first) = {
            let mut followed = self.followed.lock();
            let is_first = !followed.homes.contains_key(&stream.home);
            let of_home = followed.homes.entry(stream.home.clone()).or_default();
            (of_home.entry(stream.id).or_default().subscribe(), is_first)
        };
        match is_first {
            true => {
                let asking = self.clone().ask_for_news(stream.home.clone());
                self.node.supervisor.spawn("news of streams", asking);
            }
            false => self.newly_followed.notify_waiters(),
        }
        receiver
    }

    /// Asks a home for news as long as one of its streams is followed.
    async fn ask_for_news(self: Arc<Self>, home: NodeId) {
        let mut lost_at: Option<Instant> = None;
        loop {
            // Before the list is made: what is followed after that must not be missed.
            let more = self.newly_followed.notified();
            let Some(known) = self.still_followed(&home) else {
                return;
            };
            let answer = tokio::select! {
                answer = self.ask_with(&home, News(known), &[]) => answer,
                () = more => continue,
            };
            match answer {
                Ok(news) => {
                    lost_at = None;
                    self.on_news(&home, &news);
                }
                Err(_) => {
                    if lost_at.get_or_insert_with(Instant::now).elapsed() >= AWAY_WITHIN {
                        self.on_away(&home);
                    }
                    sleep(RETRY_AFTER).await;
                }
            }
        }
    }

    /// The streams of a home that are still followed, with their last messages. `None` without any: then the next one
    /// needs a new task.
    fn still_followed(&self, home: &NodeId) -> Option<Vec<(StreamId, u64)>> {
        let mut followed = self.followed.lock();
        let of_home = followed.homes.get_mut(home)?;
        of_home.retain(|_, news| news.receiver_count() > 0);
        if of_home.is_empty() {
            followed.homes.remove(home);
            return None;
        }
        let known = of_home.iter().map(|(id, news)| {
            let news = news.borrow();
            // No stream has this number, so a home that was away answers at once.
            (*id, if news.is_away { u64::MAX } else { news.last })
        });
        Some(known.collect())
    }

    fn on_news(&self, home: &NodeId, news: &Changes) {
        let mut followed = self.followed.lock();
        let Some(of_home) = followed.homes.get_mut(home) else {
            return;
        };
        for (id, last, has_ended) in news {
            if let Some(known) = of_home.get(id) {
                known.send_replace(Stored {
                    last: *last,
                    has_ended: *has_ended,
                    is_away: false,
                });
            }
            if *has_ended {
                of_home.remove(id);
            }
        }
    }

    fn on_away(&self, home: &NodeId) {
        let followed = self.followed.lock();
        for known in followed.homes.get(home).into_iter().flat_map(BTreeMap::values) {
            known.send_if_modified(|known| !std::mem::replace(&mut known.is_away, true));
        }
    }

    /// Answers a node whose readers know these streams up to these messages.
    pub(crate) async fn wait_for_news(self: &Arc<Self>, known: Vec<(StreamId, u64)>) -> Changes {
        let mut stored = self.node.stored.subscribe();
        let last_known: BTreeMap<StreamId, u64> = known.into_iter().collect();
        let news = async {
            loop {
                stored.mark_unchanged();
                let news = self.news_since(&last_known);
                if !news.is_empty() || stored.changed().await.is_err() {
                    return news;
                }
            }
        };
        timeout(WAIT, news).await.unwrap_or_default()
    }

    fn news_since(&self, known: &BTreeMap<StreamId, u64>) -> Changes {
        let present = known.iter().map(|(id, last)| {
            let stored = self.homed.opened(*id).map(|stream| *stream.stored.borrow());
            // A stream that is not open yet has news once it is. A home that stops is away, and its streams go on.
            let is_gone =
                self.directory.home_of(*id).as_ref() != Some(self.node.own()) && !self.directory.is_stopping();
            (*id, stored.map_or(*last, |stored| stored.last), is_gone)
        });
        present
            .zip(known.values())
            .filter(|((_, present, is_gone), last)| present != *last || *is_gone)
            .map(|(news, _)| news)
            .collect()
    }
}
