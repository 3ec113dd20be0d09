//! Writes and learns the records among the notices, and acts on those about this node and its members.

use std::collections::BTreeSet;
use std::sync::Arc;

use bellwether_message::{Timestamp, ZoneName};
use bellwether_protocol::life::{Life, Parting, Standing};
use bellwether_protocol::member::row_of;

use super::{Entry, notice_entry};
use crate::linking::update::update;
use crate::records::register::Record;
use crate::shared::Shared;

/// Writes the values of keys, or removes them. Of two changes that do not know of each other, the one with the later time `at`
/// counts. Returns the new records.
pub(super) fn write_entries(shared: &Shared, entries: impl IntoIterator<Item = Entry>, at: Timestamp) -> Vec<Record> {
    write_timed(shared, entries.into_iter().map(|entry| (at, entry)))
}

/// Like [`write_entries`], each with its own time.
pub(super) fn write_timed(shared: &Shared, entries: impl Iterator<Item = (Timestamp, Entry)>) -> Vec<Record> {
    let records = shared.lives.register.write().set(&shared.own.node, entries);
    if !records.is_empty() {
        shared.lives.has_written.notify_one();
        on_notices_changed(shared);
    }
    records
}

pub(super) fn learn_notices(shared: &Shared, records: Vec<Record>) {
    let mut state = shared.lives.register.write();
    let outranking = Vec::from_iter(records.iter().filter_map(|record| state.outranking(record)));
    if !state.register.learn_all(records) {
        return;
    }
    // Under the same lock, so that nothing acts on a notice that does not count.
    let at = Timestamp::from_millis(0);
    let has_written = !state
        .set(&shared.own.node, outranking.into_iter().map(|entry| (at, entry)))
        .is_empty();
    if has_written {
        shared.lives.has_written.notify_one();
    } else {
        state.read_values();
    }
    drop(state);
    on_notices_changed(shared);
}

/// Whoever follows the members looks at their lives again.
fn on_notices_changed(shared: &Shared) {
    shared.lives.register.notify();
    shared.members.notify_watchers();
}

/// Replaces a notice about this node that it does not want: it is from an earlier epoch, or from behind a cut.
pub(super) fn correct_own_notice(shared: &Shared) {
    let own = shared.own.node.clone();
    let intent = shared.lives.intent.lock().clone();
    if shared.lives.notice_of(&own) != intent {
        write_entries(shared, [notice_entry((own, intent))], shared.broker.timestamp());
    }
}

pub(super) fn stops_with_all(shared: &Shared) -> bool {
    let notice = shared.lives.notice_of(&shared.own.node);
    notice.is_some_and(|notice| (notice.epoch, notice.parting) == (shared.own.epoch, Parting::StopsWithAll))
}

/// Stops listing the members that have stopped or are forgotten, and stops dialing the forgotten ones.
pub(super) fn drop_parted(shared: &Arc<Shared>) {
    let mut missing = Vec::from_iter(shared.members.remembered().missing().cloned());
    let is_forgotten = |zone: &ZoneName| shared.lives.is_zone_forgotten(zone);
    missing.retain(|far| far.zone.as_ref().is_some_and(is_forgotten));
    for far in missing {
        shared.members.on_forgotten(&far.node);
    }
    let remembered = shared.members.remembered().members().into_iter();
    let mut known: BTreeSet<_> = remembered.map(|member| (member.node, member.epoch)).collect();
    let members = shared.members.in_zone().clone();
    known.extend(members.iter().map(|member| (member.node.clone(), member.epoch)));
    for (node, epoch) in known {
        let notice = shared.lives.notice_of(&node);
        let row = row_of(&members, &node);
        match Standing::of(row, notice.as_ref(), Some(epoch)).map(|standing| standing.life) {
            Some(Life::Forgotten) => {
                shared.members.on_forgotten(&node);
                update(shared, |roster, _| roster.forget(&node));
                shared.links.on_left_for_good(&node);
            }
            Some(Life::Stopped) if row.is_some() => update(shared, |roster, _| roster.forget(&node)),
            _ => {}
        }
    }
}
