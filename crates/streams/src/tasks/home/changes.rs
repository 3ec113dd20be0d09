//! Creates, changes and deletes the streams of a node, with their definitions and files.

use std::io;
use std::sync::Arc;

use crate::rules::{Bucket, Definition, Protections, StreamId, StreamName, StreamSettings};
use bellwether_mesh::on_disk;
use bellwether_store::Journal;
use bellwether_store::states::StateFolder;
use tokio::sync::oneshot;

use super::{Home, new_id};
use crate::tasks::definitions::DefinitionFile;
use crate::tasks::opening::TOPICS;
use crate::tasks::questions::{Delete, Wanted};
use crate::tasks::{SetOutcome, SetStreamError, StreamError};

impl Home {
    /// Creates a stream of this node with this id, or changes the settings of one.
    pub(in crate::tasks) async fn set_here(
        self: &Arc<Self>,
        name: &StreamName,
        id: Option<StreamId>,
        wanted: Wanted,
    ) -> Result<SetOutcome, SetStreamError> {
        let (this, name) = (self.clone(), name.clone());
        // Otherwise a new stream would not read its topics until somebody uses it.
        self.complete(async move { this.set_to_end(&name, id, &wanted).await })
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
            let known = {
                let table = self.table.lock();
                table.check_running()?;
                table.definitions.check(name, &wanted.settings)?;
                table.definitions.get(name).cloned()
            };
            let before = known.as_ref().and_then(|known| known.settings.clone());
            let settings = match &before {
                Some(before) => self.next_settings(name, wanted, before)?,
                None => wanted.settings.clone(),
            };
            let (copies, nodes) = (settings.copies, self.candidates(StreamId(0)).len());
            if copies > nodes && copies > before.as_ref().map_or(0, |before| before.copies) {
                return Err(SetStreamError::TooFewNodes { copies, nodes });
            }
            let is_set = match known {
                Some(known) => {
                    let stream = self.open(&known).await?;
                    before.as_ref() == Some(&settings) || stream.change(known.changed(Some(settings.clone()))).await?
                }
                None => self.create(name, id.unwrap_or_else(|| new_id(name)), &settings).await?,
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

    /// The settings that a stream has after a request, with all that stays as it was `before`.
    fn next_settings(
        &self,
        name: &StreamName,
        wanted: &Wanted,
        before: &StreamSettings,
    ) -> Result<StreamSettings, StreamError> {
        let mut settings = wanted.settings.clone();
        wanted.keeps.unwrap_or_default().apply(&mut settings, before);
        settings.additions = match settings.extra {
            Some(_) => settings.additions.following(&before.additions),
            None => before.additions.clone(),
        };
        self.keep_process(name, &mut settings, before)?;
        if settings.extra.is_none() {
            // A client that does not know it keeps it.
            settings.extra.clone_from(&before.extra);
        }
        let checked = Protections::check_change(before, &settings);
        checked.map_err(|rule| self.refusal(name, rule.to_string()))?;
        Ok(settings)
    }

    /// Returns false if the name is no longer free.
    async fn create(
        self: &Arc<Self>,
        name: &StreamName,
        id: StreamId,
        settings: &StreamSettings,
    ) -> Result<bool, SetStreamError> {
        let new = Definition::new(name.clone(), id, self.own().clone(), self.node.broker.timestamp());
        let new = new.changed(Some(settings.clone()));
        if !self.store(new.clone()).await? {
            return Ok(false);
        }
        // From then on, nothing that is published on its topics is missing.
        self.open(&new).await?.exchange.live().await;
        Ok(true)
    }

    /// Has a bucket of this node end its values at their own ages. Returns its definition then.
    pub(in crate::tasks) async fn allow_ages(self: &Arc<Self>, id: StreamId) -> Result<Definition, SetStreamError> {
        loop {
            let known = self.own_definition(id)?;
            let Some(mut settings) = known.settings.clone().filter(|has| !has.additions.removes_expired) else {
                return Ok(known);
            };
            settings.additions.removes_expired = true;
            self.open(&known).await?.change(known.changed(Some(settings))).await?;
        }
    }

    /// Stores a definition. Returns false, and does nothing, if the stream was changed since.
    pub(in crate::tasks) async fn store(self: &Arc<Self>, definition: Definition) -> Result<bool, SetStreamError> {
        let this = self.clone();
        on_disk(&*self.node.disk, move || this.store_now(definition)).await
    }

    /// Like [`store`](Self::store), on a thread that may block.
    pub(in crate::tasks) fn store_now(&self, definition: Definition) -> Result<bool, SetStreamError> {
        let mut file = self.file.lock();
        {
            let table = self.table.lock();
            let known = table.definitions.by_id(definition.id);
            let is_next = known.map_or(0, |known| known.change) + 1 == definition.change
                && known.is_none_or(|known| known.has_term_of(&definition) || known.term < definition.term);
            let is_free = known.is_some() || table.definitions.get(&definition.name).is_none();
            if !is_next || !is_free {
                return Ok(false);
            }
            // A stream that only gets another name keeps its topics, also if an older one has them.
            let has_changed = known.map_or(!definition.is_branch, |known| known.settings != definition.settings);
            if let Some(settings) = definition.settings.as_ref().filter(|_| has_changed) {
                table.definitions.check(&definition.name, settings)?;
            }
        }
        let has_folder = match definition.change {
            // Without its folder, a stream counts as lost.
            1 => self.node.disk.create_folder(&self.node.folder_of(definition.id)),
            _ => Ok(()),
        };
        let name = definition.name.clone();
        has_folder
            .and_then(|()| usable(&mut file))
            .and_then(|file| file.store([definition.clone()]))
            .map_err(|source| StreamError::Storage { name, source })?;
        let mut table = self.table.lock();
        table.definitions.learn([definition.clone()]);
        // Under the lock: an open stream with another definition than the table is opened again.
        if let Some(stream) = table.open.get(&definition.id).and_then(|cell| cell.get()) {
            stream.on_definition(&definition);
        }
        table.to_publish.push(definition);
        drop(table);
        self.changed_here.notify_one();
        self.changed.send_replace(());
        Ok(true)
    }

    /// Stores the definitions of other nodes.
    pub(in crate::tasks) fn store_all(&self, definitions: Vec<Definition>) -> io::Result<()> {
        usable(&mut self.file.lock())?.store(definitions)
    }

    /// Deletes a stream, at its home. If the home is gone, it deletes its files when it returns. Returns whether there was
    /// one.
    pub(in crate::tasks) async fn delete(self: &Arc<Self>, name: &StreamName) -> Result<bool, StreamError> {
        let stream = match self.find(name).await {
            Err(StreamError::Unknown { .. }) => return Ok(false),
            found => found?,
        };
        let is_gone = !self.node.members().iter().any(|member| member.node == stream.home);
        if is_gone && stream.home != *self.own() {
            return self.delete_here(stream.id, true).await;
        }
        let deleted = self.ask_home(&stream.home, Delete(stream.id)).await?;
        let deleted = deleted.map_err(|refused| refused.of_stream(name, &stream.home))?;
        let was_there = deleted.is_some();
        self.learn(deleted);
        Ok(was_there)
    }

    /// Deletes a stream by its definition, and the files if they are here. Unless its home `is_gone`, this node must be that.
    pub(in crate::tasks) async fn delete_here(
        self: &Arc<Self>,
        id: StreamId,
        is_gone: bool,
    ) -> Result<bool, StreamError> {
        let this = self.clone();
        let deleting = async move {
            loop {
                let definition = match this.present_definition(id) {
                    Err(StreamError::Unknown { .. }) => return Ok(false),
                    known => known?,
                };
                if definition.home != *this.own() && !is_gone {
                    return Err(StreamError::HomeAway { home: definition.home });
                }
                let deleted = definition.changed(None);
                let is_bucket = |settings| Bucket::of(&definition.name, settings).is_some();
                let bucket = match definition.settings.as_ref().is_some_and(is_bucket) {
                    true => this.open(&definition).await.ok(),
                    false => None,
                };
                // From here on it is gone, also if the node ends before its files are.
                let stored = match bucket {
                    // Only its writer knows its last revision.
                    Some(bucket) => bucket.change(deleted.clone()).await,
                    None => this.store(deleted.clone()).await,
                };
                match stored {
                    Err(SetStreamError::Stream(err)) => return Err(err),
                    // It was changed or deleted at the same time.
                    Ok(false) => {}
                    _ => {
                        this.end(&deleted).await;
                        return Ok(true);
                    }
                }
            }
        };
        self.complete(deleting).await
    }

    /// Completes `work` even if the caller goes away.
    pub(in crate::tasks) async fn complete<T: Send + 'static, E: From<StreamError> + Send + 'static>(
        &self,
        work: impl Future<Output = Result<T, E>> + Send + 'static,
    ) -> Result<T, E> {
        let (answer, answered) = oneshot::channel();
        self.node
            .supervisor
            .spawn("files of a stream", async move { drop(answer.send(work.await)) });
        answered.await.unwrap_or_else(|_| Err(StreamError::Stopping.into()))
    }

    /// Ends a deleted stream, and deletes its files.
    pub(in crate::tasks) async fn end(self: &Arc<Self>, deleted: &Definition) {
        // It stays there, so that whoever deletes the stream at the same time waits, too.
        let cell = self.table.lock().open.get(&deleted.id).cloned();
        let stream = match cell {
            // Waits while it is being opened.
            Some(cell) => cell.get_or_try_init(async || Err(())).await.ok().cloned(),
            None => None,
        };
        if let Some(stream) = stream {
            stream.stop();
            stream.ended().await;
        }
        self.table.lock().open.remove(&deleted.id);
        let (this, id) = (self.clone(), deleted.id);
        let removed = on_disk(&*self.node.disk, move || {
            this.holdings.close(id, || this.remove_files(id))
        });
        if let Err(err) = removed.await {
            let folder = self.node.folder_of(id);
            tracing::warn!(folder = %folder.display(), %err, "the files of a deleted stream cannot be deleted: the next start tries again");
        }
        self.holdings.forget(id);
        self.node.on_stored();
    }

    /// Deletes the files of a stream, if there are any. Its folder goes last: it shows that something is left.
    pub(in crate::tasks) fn remove_files(&self, id: StreamId) -> io::Result<()> {
        for states in StateFolder::of_streams(&self.node.folder) {
            let (journal, _) = Journal::open_if_there(self.node.disk.clone(), states, &id.to_string(), |_| Some(()))?;
            journal.delete()?;
        }
        let folder = self.node.folder_of(id);
        self.node.remove_folder(&folder.join(TOPICS))?;
        self.node.remove_folder(&folder)
    }
}

/// The file with the definitions, unless it could not be read.
fn usable(file: &mut io::Result<DefinitionFile>) -> io::Result<&mut DefinitionFile> {
    file.as_mut().map_err(|err| io::Error::new(err.kind(), err.to_string()))
}
