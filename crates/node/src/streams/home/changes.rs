//! Creates, changes and deletes the streams of a node, with their definitions and files.

use std::io;
use std::sync::Arc;

use bellwether_mesh::on_disk;
use bellwether_store::Journal;
use bellwether_store::states::StateFolder;
use bellwether_streams::{Definition, StreamId, StreamName, StreamSettings};
use tokio::sync::oneshot;

use super::{Home, new_id};
use crate::streams::definitions::DefinitionFile;
use crate::streams::opening::TOPICS;
use crate::streams::questions::Question;
use crate::streams::queue::Request;
use crate::streams::refused::Refused;
use crate::streams::stream::Stream;
use crate::streams::{SetStreamError, StreamError};

impl Home {
    /// Creates a stream of this node with this id, or changes the settings of one. Returns whether it is new.
    pub(in crate::streams) async fn set_here(
        self: &Arc<Self>,
        name: &StreamName,
        id: Option<StreamId>,
        settings: StreamSettings,
    ) -> Result<bool, SetStreamError> {
        let (this, name) = (self.clone(), name.clone());
        // Otherwise a new stream would not read its topics until somebody uses it.
        self.complete(async move { this.set_to_end(&name, id, settings).await })
            .await
    }

    async fn set_to_end(
        self: &Arc<Self>,
        name: &StreamName,
        id: Option<StreamId>,
        mut settings: StreamSettings,
    ) -> Result<bool, SetStreamError> {
        loop {
            let known = {
                let table = self.table.lock();
                table.check_running()?;
                table.definitions.check(name, &settings)?;
                table.definitions.get(name).cloned()
            };
            let before = known.as_ref().and_then(|known| known.settings.as_ref());
            if let Some(before) = before {
                settings.additions = match settings.extra {
                    Some(_) => settings.additions.with_beginning_of(&before.additions),
                    None => before.additions.clone(),
                };
                self.keep_process(name, &mut settings, before)?;
            }
            if settings.extra.is_none() {
                // Who does not know it keeps it.
                settings.extra = before.and_then(|before| before.extra.clone());
            }
            let limit = before.and_then(|before| before.max_messages_per_topic);
            if let Some(limit) = limit.filter(|limit| settings.max_messages_per_topic.is_none_or(|new| new > *limit)) {
                let name = name.clone();
                return Err(SetStreamError::MoreOnEachTopic { name, limit });
            }
            let (copies, nodes) = (settings.copies, self.candidates(StreamId(0)).len());
            if copies > nodes && copies > before.map_or(0, |before| before.copies) {
                return Err(SetStreamError::TooFewNodes { copies, nodes });
            }
            let stream = match &known {
                Some(known) => Some(self.open(known).await?),
                None => None,
            };
            let definition = known.unwrap_or_else(|| {
                let (id, now) = (id.unwrap_or_else(|| new_id(name)), self.node.broker.timestamp());
                Definition::new(name.clone(), id, self.own().clone(), now)
            });
            let changed = definition.changed(Some(settings.clone()));
            if !self.store(changed.clone(), stream.clone()).await? {
                // Another caller was faster.
                continue;
            }
            let Some(stream) = stream else {
                // From then on, nothing that is published on its topics is missing.
                self.open(&changed).await?.exchange.live().await;
                return Ok(true);
            };
            let (answer, answered) = oneshot::channel();
            stream.ask(Request::Change { settings, answer });
            // If the stream was deleted meanwhile, this was the last change before that. If it has moved, it is opened with
            // these settings.
            answered.await.unwrap_or(Ok(()))?;
            return Ok(false);
        }
    }

    /// Stores a definition, and before that what `stream` has removed by its limits so far. Returns false, and does
    /// nothing, if the stream was changed since.
    pub(in crate::streams) async fn store(
        self: &Arc<Self>,
        definition: Definition,
        stream: Option<Arc<Stream>>,
    ) -> Result<bool, SetStreamError> {
        let this = self.clone();
        on_disk(&*self.node.disk, move || {
            let mut file = this.file.lock();
            {
                let table = this.table.lock();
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
            let (disk, folder) = (&this.node.disk, this.node.folder_of(definition.id));
            let noted = match (stream, definition.change) {
                (Some(stream), _) => stream.note_removed(),
                // Without its folder, a stream counts as lost.
                (None, 1) => disk.create_folder(&folder),
                (None, _) => Ok(()),
            };
            let name = definition.name.clone();
            let storage = |source| StreamError::Storage { name, source };
            noted
                .and_then(|()| usable(&mut file))
                .and_then(|file| file.store([definition.clone()]))
                .map_err(storage)?;
            let mut table = this.table.lock();
            table.definitions.learn([definition.clone()]);
            // Under the lock: an open stream with another definition than the table is opened again.
            if let Some(stream) = table.open.get(&definition.id).and_then(|cell| cell.get()) {
                stream.on_definition(&definition);
            }
            table.to_publish.push(definition);
            drop(table);
            this.changed_here.notify_one();
            this.changed.send_replace(());
            Ok(true)
        })
        .await
    }

    /// Stores the definitions of other nodes.
    pub(in crate::streams) fn store_all(&self, definitions: Vec<Definition>) -> io::Result<()> {
        usable(&mut self.file.lock())?.store(definitions)
    }

    /// Deletes a stream, at its home. If the home is gone, it deletes its files when it returns. Returns whether there was
    /// one.
    pub(crate) async fn delete(self: &Arc<Self>, name: &StreamName) -> Result<bool, StreamError> {
        let stream = match self.find(name).await {
            Err(StreamError::Unknown { .. }) => return Ok(false),
            found => found?,
        };
        let is_gone = !self.node.members().iter().any(|member| member.node == stream.home);
        if is_gone && stream.home != *self.own() {
            return self.delete_here(stream.id, true).await;
        }
        let question = Question::Delete(stream.id);
        let deleted: Result<Option<Definition>, Refused> = self.ask_home(&stream.home, &question).await?;
        let deleted = deleted.map_err(|refused| refused.of_stream(name, &stream.home))?;
        let was_there = deleted.is_some();
        self.learn(deleted);
        Ok(was_there)
    }

    /// Deletes a stream by its definition, and the files if they are here. Unless its home `is_gone`, this node must be that.
    pub(in crate::streams) async fn delete_here(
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
                // From here on it is gone, also if the node ends before its files are.
                match this.store(deleted.clone(), None).await {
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
    pub(in crate::streams) async fn complete<T: Send + 'static, E: From<StreamError> + Send + 'static>(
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
    pub(in crate::streams) async fn end(self: &Arc<Self>, deleted: &Definition) {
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
    pub(in crate::streams) fn remove_files(&self, id: StreamId) -> io::Result<()> {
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
