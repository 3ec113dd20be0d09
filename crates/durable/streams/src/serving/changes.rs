//! Creates, changes and deletes the streams of a node, with their definitions and files.

use std::sync::Arc;

use bellwether_mesh::on_disk;
use tokio::time::timeout;

use super::Serving;
use crate::context::new_id;
use crate::questions::{AWAY_WITHIN, Wanted};
use crate::requests::{SetOutcome, SetStreamError, StreamError};
use crate::rules::election::FIRST_TERM;
use crate::rules::placement::Placement;
use crate::rules::{Bucket, Definition, Protections, StreamId, StreamName, StreamSettings};

impl Serving {
    /// Creates a stream of this node with this id, or changes the settings of one.
    pub(crate) async fn set_here(
        self: &Arc<Self>,
        name: &StreamName,
        id: Option<StreamId>,
        wanted: Wanted,
    ) -> Result<SetOutcome, SetStreamError> {
        let (this, name) = (self.clone(), name.clone());
        // Runs to its end even if the caller goes away. Otherwise a new stream could be stored but not opened, and
        // would not capture its topics until somebody uses it.
        self.node
            .complete(async move { this.set_to_end(&name, id, &wanted).await })
            .await
    }

    async fn set_to_end(
        self: &Arc<Self>,
        name: &StreamName,
        id: Option<StreamId>,
        wanted: &Wanted,
    ) -> Result<SetOutcome, SetStreamError> {
        // Repeated if another caller was faster.
        loop {
            let known = self.directory.with_table(|table| {
                table.check_running()?;
                table.definitions.check(name, &wanted.settings)?;
                Ok::<_, SetStreamError>(table.definitions.get(name).cloned())
            })?;
            let before = known.as_ref().and_then(|known| known.settings.clone());
            // Only the number of the nodes matters here, not their order for a certain stream.
            let placement = self.node.placement(StreamId(0));
            let settings = match &before {
                Some(before) => next_settings(self, name, wanted, before)?,
                None => first_settings(&placement, wanted),
            };
            let (copies, nodes) = (settings.copies, placement.max_copies(known.as_ref()));
            if copies > nodes && copies > before.as_ref().map_or(0, |before| before.copies) {
                return Err(SetStreamError::TooFewNodes { copies, nodes });
            }
            let is_set = match known {
                Some(known) => {
                    let stream = self.open(&known).await?;
                    let mut next = known.changed(Some(settings.clone()));
                    let keeps_copies = |before| wanted.keeps.keeps_copies(&wanted.settings, before);
                    next.has_default_copies &= before.as_ref().is_some_and(keeps_copies);
                    let is_same = next.settings == before && next.has_default_copies == known.has_default_copies;
                    is_same || stream.change(next).await?
                }
                None => {
                    let id = id.unwrap_or_else(|| new_id(name));
                    self.create(name, id, &settings, wanted.has_default_copies).await?
                }
            };
            if is_set {
                let is_new = before.is_none();
                return Ok(SetOutcome {
                    is_new,
                    before,
                    settings,
                });
            }
        }
    }

    /// Returns false if the name is no longer free.
    async fn create(
        self: &Arc<Self>,
        name: &StreamName,
        id: StreamId,
        settings: &StreamSettings,
        has_default_copies: bool,
    ) -> Result<bool, SetStreamError> {
        let new = Definition::new(name.clone(), id, self.node.own().clone(), self.node.broker.timestamp());
        let mut new = new.changed(Some(settings.clone()));
        new.has_default_copies = has_default_copies;
        let has_voters = self.node.placement(id).begins_with_voters(&new);
        if has_voters {
            new = new.in_term(FIRST_TERM);
        }
        if !self.directory.store(new.clone()).await? {
            return Ok(false);
        }
        // Waits for the bridge's subscription, so that the stream captures all that is published after this call
        // returns.
        let stream = match self.open(&new).await {
            Err(err @ StreamError::Storage { .. }) => {
                // Otherwise a stream that nobody can use would stay, and keep its name and topics from other nodes. If
                // this fails too, an alert names the stream.
                let _ = self.delete_here(id, false).await;
                return Err(err.into());
            }
            opened => opened?,
        };
        stream.bridge.live().await;
        if has_voters {
            // Waits for the voters, so that the stream survives the loss of its home once this call returns. If a node
            // is slow, the stream is created all the same, and its figures show a missing copy.
            let _ = timeout(AWAY_WITHIN, stream.copying.wait_until(|rule, _| rule.is_settled())).await;
        }
        Ok(true)
    }

    /// Has a bucket of this node end its values at their own ages. Returns its definition then.
    pub(crate) async fn allow_ages(self: &Arc<Self>, id: StreamId) -> Result<Definition, SetStreamError> {
        loop {
            let known = self.directory.own_definition(id)?;
            let Some(mut settings) = known.settings.clone().filter(|has| !has.additions.removes_expired) else {
                return Ok(known);
            };
            settings.additions.removes_expired = true;
            self.open(&known).await?.change(known.changed(Some(settings))).await?;
        }
    }

    /// Deletes a stream by its definition, and the files if they are here. Unless its home `is_gone`, this node must be that.
    pub(crate) async fn delete_here(self: &Arc<Self>, id: StreamId, is_gone: bool) -> Result<bool, StreamError> {
        let this = self.clone();
        let deleting = async move {
            loop {
                let definition = match this.directory.present_definition(id) {
                    Err(StreamError::Unknown { .. }) => return Ok(false),
                    known => known?,
                };
                if definition.home != *this.node.own() && !is_gone {
                    return Err(StreamError::HomeAway { home: definition.home });
                }
                let mut deleted = definition.changed(None);
                if may_be_elsewhere(&this, &definition) {
                    deleted.abandoned = definition.abandoned_by(Some(this.node.own().clone()));
                }
                let is_bucket = |settings| Bucket::of(&definition.name, settings).is_some();
                let bucket = match definition.settings.as_ref().is_some_and(is_bucket) {
                    true => this.open(&definition).await.ok(),
                    false => None,
                };
                // Once this definition is stored, the stream is deleted, even if the node stops before removing its
                // files.
                let stored = match bucket {
                    // The deletion of a bucket records its last revision, which only the writer of the stream knows.
                    Some(bucket) => bucket.change(deleted.clone()).await,
                    None => this.directory.store(deleted.clone()).await,
                };
                match stored {
                    Err(SetStreamError::Stream(err)) => return Err(err),
                    // Another caller has changed or deleted the stream at the same time, so its definition is read
                    // again.
                    Ok(false) => {}
                    _ => {
                        tokio::join!(this.end(&deleted), this.elections.tell_voters(id));
                        return Ok(true);
                    }
                }
            }
        };
        self.node.complete(deleting).await
    }

    /// Ends a deleted stream, and deletes its files. Those of an abandoned stream are saved first, in the background.
    pub(super) async fn end(self: &Arc<Self>, deleted: &Definition) {
        // The cell stays in `open` until the stream has ended, so that another caller that deletes the stream at the
        // same time waits, too.
        let cell = self.open.lock().get(&deleted.id).cloned();
        let stream = match cell {
            // Waits if the stream is being opened, but never opens it.
            Some(cell) => cell.get_or_try_init(async || Err(())).await.ok().cloned(),
            None => None,
        };
        if let Some(stream) = stream {
            stream.stop();
            stream.ended().await;
            drop(stream.claim.lock().take());
        }
        self.open.lock().remove(&deleted.id);
        if deleted.is_saved_by(self.node.own()) {
            self.copies.save_abandoned(deleted.clone());
            return self.node.on_stored();
        }
        let (this, id) = (self.clone(), deleted.id);
        let removed = on_disk(&*self.node.disk, move || {
            this.copies.close(id, || this.copies.remove_files(id))
        });
        if let Err(err) = removed.await {
            let folder = self.node.folder_of(id);
            tracing::warn!(folder = %folder.display(), %err, "the files of a deleted stream cannot be deleted: the next start tries again");
        }
        self.copies.forget(id);
        self.node.on_stored();
    }
}

/// Whether a stream that this node is about to delete may be in use, or intact, at nodes that it does not reach.
fn may_be_elsewhere(serving: &Serving, stream: &Definition) -> bool {
    let node = &serving.node;
    if stream.home != *node.own() {
        return stream.has_elections() || !node.has_stopped(&stream.home);
    }
    // A home that lacks its majority or its files may be the home only by name.
    (stream.has_elections() && node.check_voters(stream).is_err()) || serving.outages.has(stream.id)
}

fn first_settings(placement: &Placement, wanted: &Wanted) -> StreamSettings {
    let mut settings = wanted.settings.clone();
    if wanted.has_default_copies {
        settings.copies = placement.default_copies();
    }
    settings
}

/// The settings that a stream has after a request, with all that stays as it was `before`.
fn next_settings(
    serving: &Serving,
    name: &StreamName,
    wanted: &Wanted,
    before: &StreamSettings,
) -> Result<StreamSettings, StreamError> {
    let mut settings = wanted.settings.clone();
    wanted.keeps.apply(&mut settings, before);
    settings.additions = match settings.extra {
        Some(_) => settings.additions.following(&before.additions),
        None => before.additions.clone(),
    };
    keep_process(serving, name, &mut settings, before)?;
    if settings.extra.is_none() {
        // A client that sends no `extra` does not know this setting of another protocol, so the stream keeps it.
        settings.extra.clone_from(&before.extra);
    }
    let checked = Protections::check_change(before, &settings);
    checked.map_err(|rule| serving.directory.refusal(name, rule.to_string()))?;
    Ok(settings)
}

/// Lets new settings keep the process of a stream. Whoever does not set the process can only change the copies.
fn keep_process(
    serving: &Serving,
    name: &StreamName,
    settings: &mut StreamSettings,
    before: &StreamSettings,
) -> Result<(), StreamError> {
    match (&before.process, &settings.process) {
        (None, Some(_)) => Err(serving.directory.refusal(
            name,
            format!("`{name}` is a stream: choose another name for the process"),
        )),
        (Some(_), None) => {
            let mut kept = before.clone();
            (kept.copies, settings.process) = (settings.copies, before.process.clone());
            match *settings == kept {
                true => Ok(()),
                false => Err(serving.directory.belongs_to_process(name)),
            }
        }
        _ => Ok(()),
    }
}
