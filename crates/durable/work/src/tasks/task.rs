//! The task of a group: reads its messages, publishes dead letters, and takes the steps that are due.

use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::Broker;
use bellwether_mesh::{READ_AGAIN_AFTER, Supervisor};
use bellwether_message::{Draft, Envelope, MessageId, Place};
use tokio::time::sleep_until;

use super::LOG_TARGET;
use super::group::{Group, Task};
use super::source::Source;
use crate::rules::dead_letter;
use crate::rules::dispatcher::{Dead, Start};

/// Interval at which messages are counted that are not read yet.
const COUNT_INTERVAL: Duration = Duration::from_millis(100);

/// Serves a group until it is over.
pub(super) async fn run(group: Arc<Group>, broker: Broker, supervisor: Supervisor) {
    let begin = |start: Start| Source::new(&group, start.place);
    let mut source = begin(Start::FIRST);
    // While lost messages of this node may still come back from copies, the group must not forget what is done in
    // earlier epochs: once the messages are back, it reads those epochs again.
    let mut may_get_more = false;
    let mut has_started = false;
    loop {
        // Before anything is read, so that later messages wake this task.
        group.watch.clear();
        source.drop_removed(&group);
        source.reopen(&group).await;
        group.pass_on_candidates();
        let mut is_behind = true;
        match group.next_task() {
            Task::End => return group.release_all(),
            Task::Start(start, keeps_done) => {
                // After a rewind or with other patterns, the group may need fewer messages than before.
                if std::mem::replace(&mut has_started, true) {
                    group.release_all();
                }
                source = begin(start);
                let (may_get_earlier, may_get_later) = source.may_get_more();
                if let Some(since) = start.since {
                    source = source.seek(&group, since.time).await;
                }
                // Begin at the place that `seek` has found, not earlier: the time is not stored with the progress, so
                // after a restart every message from the beginning on is handed out unless it is done.
                may_get_more = group.begin(start, keeps_done, source.next(), may_get_earlier) || may_get_later;
                let next = group.lock().dispatcher.next_to_read(Place::FIRST);
                source.skip_to(next);
                resume_dead_letters(&group, may_get_more).await;
                continue;
            }
            Task::Bury(dead) => {
                supervisor.spawn("dead letters", bury(group.clone(), broker.clone(), dead));
                continue;
            }
            Task::Read(count) => {
                if !may_get_more {
                    group.lock().dispatcher.forget_done(source.next());
                }
                let (next, matching) = group.next_to_read(source.next());
                source.skip_to(next);
                let read;
                (source, read) = source.read(&group, count.min(matching)).await;
                match read {
                    Ok(parts) if parts.is_empty() => is_behind = false,
                    Ok(parts) => {
                        parts.into_iter().for_each(|part| group.on_read(part));
                        tokio::task::yield_now().await;
                        continue;
                    }
                    Err(_) => {
                        tokio::time::sleep(READ_AGAIN_AFTER).await;
                        continue;
                    }
                }
            }
            Task::ReadAgain(places) => {
                match source.read_again(&group, &places).await {
                    Ok(()) => tokio::task::yield_now().await,
                    Err(_) => tokio::time::sleep(READ_AGAIN_AFTER).await,
                }
                continue;
            }
            Task::Rest => {}
        }
        if is_behind {
            let is_complete;
            (source, is_complete) = source.count(&group).await;
            if !is_complete {
                tokio::task::yield_now().await;
                continue;
            }
        }
        let Some(rest) = group.rest(source.next(), is_behind) else {
            continue;
        };
        let due = async {
            match rest.until {
                Some(until) => sleep_until(group.instant(until)).await,
                None => std::future::pending().await,
            }
        };
        let published = async {
            source.changed(&group).await;
            if is_behind {
                tokio::time::sleep(COUNT_INTERVAL).await;
            }
        };
        tokio::select! {
            () = group.wake.notified() => {}
            () = due => {}
            () = published => {}
        }
    }
}

/// Reads the dead letters that were sent again before a restart, and are not done.
async fn resume_dead_letters(group: &Group, may_get_more: bool) {
    let unread = group.lock().dispatcher.unread_dead_letters();
    for place in unread {
        // This fails if the dead letter has been deleted since. A lost letter may still come back from a copy.
        if group.send_dead_letter_again(place).await.is_err() && !may_get_more {
            group.change(|state, _| state.dispatcher.forget_dead_letter(place));
        }
    }
}

/// Publishes dead letters. Their messages are done once these are stored.
async fn bury(group: Arc<Group>, broker: Broker, dead: Vec<Dead>) {
    let (mut published, mut letters, mut is_logged) = (Vec::new(), Vec::new(), false);
    for Dead {
        place,
        envelope,
        reason,
        deliveries,
    } in dead
    {
        let draft = dead_letter(&group.name, &envelope, &reason, deliveries);
        match broker.publish(envelope.instance(), &draft) {
            Ok(id) => {
                if broker.store(id.instance).is_none() {
                    letters.extend(letter_of(&broker, &id, &draft));
                }
                published.push((place, id));
            }
            Err(err) => {
                // The usual cause is a full disk. Each failed letter is tried again every second, so only the first
                // failure of the batch is logged.
                if !std::mem::replace(&mut is_logged, true) {
                    tracing::warn!(target: LOG_TARGET, group = %group.name, message = %envelope.id(), err = &err as &dyn std::error::Error, "cannot publish dead letters: they are tried again");
                }
                group.change(|state, now| state.dispatcher.on_buried(place, false, now));
            }
        }
    }
    group.keep_letters(letters).await;
    for (place, id) in published {
        let is_stored = broker.stored(&id).await.is_ok();
        group.change(|state, now| {
            if is_stored && broker.store(id.instance).is_some() {
                let (epoch, seq) = (id.epoch, id.seq);
                state.dispatcher.on_stored_letter(Place { epoch, seq });
            }
            state.dispatcher.on_buried(place, is_stored, now);
        });
    }
}

/// A dead letter that was published just now, in memory of its own.
fn letter_of(broker: &Broker, id: &MessageId, draft: &Draft) -> Option<Envelope> {
    let mut read = Vec::new();
    broker.read_feed(id.instance, id.seq, 1, &mut read);
    // The published letter is read only for its timestamp. Newer messages may have pushed it out of the backlog, and
    // then the present time is used.
    let found = read.first().filter(|letter| letter.seq() == id.seq);
    let time = found.map_or_else(|| broker.timestamp(), Envelope::timestamp);
    broker.sealer(id.instance).seal_one(draft, id.seq, time).ok()
}
