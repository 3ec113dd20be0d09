//! The definitions of streams on disk, in `streams/NODE/definitions-N.journal`.

use std::io;
use std::sync::Arc;

use bellwether_store::states::StateFolder;
use bellwether_store::{Disk, Journal};

use crate::rules::{Definition, Definitions};

const NAME: &str = "definitions";

/// The journal of all streams: also streams of other homes, and deleted ones.
#[derive(Debug)]
pub(super) struct DefinitionFile {
    journal: Journal,
    all: Definitions,
}

impl DefinitionFile {
    /// Reads the definitions, if there are any.
    ///
    /// # Errors
    /// Any error of the file system, and files of a later program.
    pub(super) fn open(disk: Arc<dyn Disk>, folder: StateFolder) -> io::Result<Self> {
        let understand = |record: &[u8]| serde_json::from_slice::<Definition>(record).ok();
        let (journal, records) = Journal::open_if_there(disk, folder, NAME, understand)?;
        let mut all = Definitions::default();
        all.learn(records);
        Ok(Self { journal, all })
    }

    /// All definitions.
    pub(super) fn all(&self) -> &Definitions {
        &self.all
    }

    /// Stores new definitions and changes. After an error, also without any, it writes all of them again.
    ///
    /// # Errors
    /// Any error of the file system. The changes may be there after a restart.
    pub(super) fn store(&mut self, definitions: impl IntoIterator<Item = Definition>) -> io::Result<()> {
        let mut definitions = definitions.into_iter().peekable();
        while definitions
            .next_if(|next| self.all.by_id(next.id) == Some(next))
            .is_some()
        {}
        if definitions.peek().is_none() && !self.journal.wants_rewrite() {
            return Ok(());
        }
        let before = self.all.clone();
        let changed = self.all.learn(definitions);
        self.write(&changed).inspect_err(|_| self.all = before)
    }

    fn write(&mut self, changed: &[Definition]) -> io::Result<()> {
        let encode = |definition: &Definition| serde_json::to_vec(definition).ok();
        let definitions: Vec<&Definition> = match self.journal.wants_rewrite() {
            // One damaged record would otherwise hide a whole stream, so all are there twice.
            true => self.all.all().chain(self.all.all()).collect(),
            false => changed.iter().collect(),
        };
        self.journal.store(definitions.into_iter().filter_map(encode))
    }
}
