//! How a published message enters its spools, or is refused.

use std::ops::RangeInclusive;
use std::sync::Arc;

use bellwether_message::{Envelope, Instance};

use super::Spools;
use super::consumer::ConsumerKind;
use super::limits::{Publisher, Room};
use super::record::Run;
use super::table::{Entry, SpoolId, Table};
use crate::broker::{PublishError, StorageProblem};

/// The messages of one publisher that are about to enter the same spools. It is empty whenever its instance is unlocked.
#[derive(Debug, Default)]
pub(crate) struct OpenRun(Option<(Arc<[SpoolId]>, Publisher, Run)>);

impl OpenRun {
    /// Adds the newest message, which is for these spools.
    pub(crate) fn add(&mut self, spools: &Spools, ids: &Arc<[SpoolId]>, publisher: Publisher, message: &Envelope) {
        match &mut self.0 {
            // Routes share equal sets.
            Some((open, _, run)) if Arc::ptr_eq(open, ids) && run.last + 1 == message.seq() => run.push(message),
            _ => {
                self.finish(spools, message.instance());
                self.0 = Some((ids.clone(), publisher, Run::of(message)));
            }
        }
    }

    /// Passes the messages to their spools.
    #[inline]
    pub(crate) fn finish(&mut self, spools: &Spools, instance: Instance) {
        if let Some((ids, publisher, run)) = self.0.take() {
            spools.change(|table| table.add(instance, &ids, publisher, run));
        }
    }
}

impl Table {
    /// Fails unless all these spools have room for a message, or may miss it.
    pub(crate) fn admit(&self, ids: &[SpoolId], publisher: Publisher) -> Result<(), PublishError> {
        if publisher == Publisher::Node {
            return Ok(());
        }
        let mut admitted = Ok(());
        for (_, entry) in self.wanting(ids, publisher) {
            match (self.room(entry), &entry.consumer) {
                (Room::Full, Some(consumer)) if publisher.is_refused_in(entry.instance) => {
                    return Err(PublishError::SpoolFull {
                        consumer: consumer.to_string().into(),
                        remedy: consumer.remedy().into(),
                    });
                }
                (Room::Behind, _) => admitted = Err(PublishError::Storage(StorageProblem::Behind)),
                _ => {}
            }
        }
        admitted
    }

    /// Whether a publisher that can wait should do so, for a disk or a stream that is behind.
    pub(crate) fn holds_back(&self, ids: &[SpoolId], publisher: Publisher) -> bool {
        let mut wanting = self.wanting(ids, publisher);
        wanting.any(|(_, entry)| matches!(self.room(entry), Room::Scarce | Room::Behind))
    }

    /// Whether the answer for a message with one of these seqs has to wait for the disk.
    pub(super) fn awaits_write(&self, instance: Instance, seqs: RangeInclusive<u64>) -> bool {
        let runs = &self.instances[instance.index()].runs;
        let first = runs.partition_point(|(of_run, _)| of_run.end() < seqs.start());
        let mut among = runs
            .range(first..)
            .take_while(|(of_run, _)| of_run.start() <= seqs.end());
        !self.is_disk_broken() && among.any(|(_, run)| run.strong_count() > 0)
    }

    /// Forgets the oldest runs that are written or done.
    pub(super) fn forget_written(&mut self, instance: Instance) {
        let is_disk_broken = self.is_disk_broken();
        let runs = &mut self.instances[instance.index()].runs;
        while runs
            .pop_front_if(|(_, run)| is_disk_broken || run.strong_count() == 0)
            .is_some()
        {}
    }

    fn add(&mut self, instance: Instance, ids: &[SpoolId], publisher: Publisher, run: Run) {
        let limits = self.limits(instance);
        let misses = |entry: &Entry| match publisher {
            Publisher::Node => limits.overflows(&self.usage(entry)),
            // It was admitted a moment ago.
            _ if publisher.is_refused_in(instance) => false,
            _ => self.room(entry) == Room::Full,
        };
        let verdicts: smallvec::SmallVec<[(SpoolId, bool); 4]> =
            (self.wanting(ids, publisher).map(|(id, entry)| (id, misses(entry)))).collect();
        let run = run.share(&self.instances[instance.index()].unwritten_bytes);
        for (id, misses) in verdicts {
            self.append(id, &run, misses);
        }
        self.forget_written(instance);
        let waited_for = (run.first..=run.last, Arc::downgrade(&run));
        self.instances[instance.index()].runs.push_back(waited_for);
    }

    /// Those of these spools that need the messages of this publisher.
    fn wanting<'a>(&'a self, ids: &'a [SpoolId], publisher: Publisher) -> impl Iterator<Item = (SpoolId, &'a Entry)> {
        let entries = ids.iter().filter_map(|id| Some((*id, self.spools.get(id)?)));
        entries.filter(move |(_, entry)| publisher != Publisher::Appended || entry.kind() != Some(ConsumerKind::Stream))
    }
}
