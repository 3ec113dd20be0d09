//! The register that all nodes share and keep on disk: silences, the profiles of hosts, thresholds, blocked names, ended
//! tokens and the URLs of team listeners. Each kind has keys of its own.
//!
//! Its topic and its folder are named `silences`. Released nodes know them by that name, and expect one digest for all kinds.

pub mod team;

use std::collections::BTreeMap;
use std::convert::identity;
use std::path::Path;
use std::sync::{Arc, RwLockReadGuard};
use std::time::Duration;

use bellwether_mesh::records::agreement::{Part, SharedRecords, Summary};
use bellwether_mesh::records::listing::Listing;
use bellwether_mesh::records::register::{Record, Register};
use bellwether_mesh::{Lane, NoAnswer, RegisterState, StoredRegister, Subject, Wire};
use bellwether_message::Timestamp;
use bellwether_message::views::Silence;
use bellwether_store::Disk;
use bellwether_store::states::StateFolder;
use serde_json::{Value, json};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use self::team::BlockChange;
use crate::context::Context;
use crate::rules::paging::Profile;

/// Longest wait of a client for the disk. A silence is needed most when something is broken.
const STORED_WITHIN: Duration = Duration::from_secs(1);
/// Gives a node changed records. It answers whether it has stored them.
const KEEP: Subject<Vec<Record>, bool> = Subject::new("silences", Lane::Urgent).within(Duration::from_secs(2));
/// Like [`KEEP`], for the records of other rules.
const ENFORCE: Subject<Vec<Record>, bool> = Subject::new("rules", Lane::Urgent).within(Duration::from_secs(2));
/// Like [`ENFORCE`], for the end of a user's tokens. The answer also has the node's clock.
const END: Subject<Vec<Record>, (bool, Timestamp)> =
    Subject::new("end_tokens", Lane::Urgent).within(Duration::from_secs(2));
/// Shortest time between two writes that no client waits for, such as those of the profiles of a fleet that starts.
const PAUSE: Duration = Duration::from_secs(2);
/// First parts of the keys.
const SILENCES: &str = "silence/";
const PROFILES: &str = "host/";

/// The records of one node. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Records {
    register: Arc<StoredRegister<Known>>,
    has_journal: bool,
    may_block: bool,
}

/// The register with its parsed values. A silence that this release cannot read is passed on, and holds nothing back.
#[derive(Debug, Default)]
pub(crate) struct Known {
    register: Register,
    pub(crate) silences: Vec<Silence>,
    pub(crate) profiles: Arc<BTreeMap<String, Profile>>,
}

impl Records {
    /// Reads the records of earlier epochs. Without a `data_dir` that can be written, they are only kept in memory.
    pub(crate) fn open(disk: Arc<dyn Disk>, data_dir: &Path, is_writable: bool) -> Self {
        let may_block = disk.may_block();
        let register = StoredRegister::new(Known::default(), disk, StateFolder::silences(data_dir));
        let warn = |err: &std::io::Error| tracing::warn!(%err, "cannot read the silences: they hold once other nodes have sent them");
        let has_journal = is_writable && register.load_if_there().inspect_err(warn).is_ok();
        Self {
            register,
            has_journal,
            may_block,
        }
    }

    /// Stores the last changes. Nothing is written afterwards: the data directory may belong to another node then.
    pub(crate) async fn close(&self) {
        let (register, is_empty) = (self.register.clone(), self.read().register.is_empty());
        if !is_empty
            && self.has_journal
            && let Err(err) = register.store().await
        {
            tracing::warn!(%err, "the last changes of silences cannot be stored");
        }
        match self.may_block && !is_empty {
            true => drop(spawn_blocking(move || register.close()).await),
            false => register.close(),
        }
    }

    /// No other lock is taken while this lock is held.
    pub(crate) fn read(&self) -> RwLockReadGuard<'_, Known> {
        self.register.read()
    }

    /// Answers other nodes from now on. The future shares and stores the records, and never ends.
    pub(crate) fn serve(&self, node: &Context) -> impl Future<Output = ()> + use<> {
        let (this, mesh) = (self.clone(), node.mesh().cloned());
        if let Some(mesh) = &mesh {
            for subject in [&KEEP, &ENFORCE] {
                let answering = self.clone();
                mesh.answer(subject, move |records| {
                    let this = answering.clone();
                    this.change(|known| known.learn(records));
                    async move { Some(this.store().await) }
                });
            }
            let (answering, broker) = (self.clone(), node.broker().clone());
            mesh.answer(&END, move |records| {
                answering.change(|known| known.learn(records));
                let (this, now) = (answering.clone(), broker.timestamp());
                async move { Some((this.store().await, now)) }
            });
        }
        async move {
            tokio::select! {
                biased;
                () = this.keep_stored(), if this.has_journal => {}
                Some(()) = async {
                    mesh?.share(&this).await;
                    Some(())
                } => {}
                else => std::future::pending().await,
            }
        }
    }

    /// Changes the records of this node, which are stored soon.
    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut Known) -> T) -> T {
        let changed = change(&mut self.register.write());
        self.register.notify();
        changed
    }

    /// Sets or removes the value of a key. Returns its record even if nothing has changed, so that a repeated request reaches
    /// the nodes that have missed the first. `None` if the key has never had a value.
    pub(crate) fn put(&self, key: &str, value: Option<Value>, node: &Context) -> Option<Record> {
        self.change(|known| {
            known.set(key, value, node);
            known.register.record(key).cloned()
        })
    }

    /// Has all nodes store the record of a rule. This node is among the missing nodes if its own disk fails.
    pub(crate) async fn enforce(&self, record: Record, node: &Context) -> BlockChange {
        self.store_while(ask_all(node, &ENFORCE, vec![record], identity), node)
            .await
    }

    /// Has all nodes store that a user's tokens end `at` a time. Also returns the latest of their clocks.
    pub(crate) async fn end_tokens(&self, key: &str, at: Timestamp, node: &Context) -> (BlockChange, Timestamp) {
        let changed = Vec::from_iter(self.change(|Known { register, .. }| {
            // The version is the time of the end, so the latest end wins. The value only has to differ from the previous value.
            let replaced = register.record(key).map_or(0, |record| record.version);
            register.set(key, Some(json!(replaced)), node.id(), at)
        }));
        self.publish(changed.clone(), node);
        let mut latest = at;
        let asking = ask_all(node, &END, changed, |(is_stored, clock)| {
            latest = latest.max(clock);
            is_stored
        });
        (self.store_while(asking, node).await, latest)
    }

    async fn store_while(&self, asking: impl Future<Output = BlockChange>, node: &Context) -> BlockChange {
        let (is_stored, mut unconfirmed) = tokio::join!(self.store(), asking);
        unconfirmed.missing.extend((!is_stored).then(|| node.id().clone()));
        unconfirmed.missing.sort();
        unconfirmed
    }

    /// Sends changed records to the other nodes, without waiting for them.
    pub(crate) fn publish(&self, changed: Vec<Record>, node: &Context) {
        if let Some(mesh) = node.mesh().filter(|_| !changed.is_empty()) {
            mesh.publish_changed(self, Known::LIST, changed);
        }
    }

    /// Returns whether all changes are on disk.
    pub(crate) async fn store(&self) -> bool {
        matches!(timeout(STORED_WITHIN, self.register.store()).await, Ok(Ok(())))
    }

    /// Retries after an error, which the health of the disk reports.
    async fn keep_stored(&self) {
        let (mut changes, mut stored) = (self.register.changes(), 0);
        loop {
            let present = self.read().register.changes();
            if present == stored {
                // The register has the sender.
                let _ = changes.changed().await;
                continue;
            }
            if self.register.store().await.is_ok() {
                stored = present;
            }
            sleep(PAUSE).await;
        }
    }
}

pub(crate) async fn send_to_all(node: &Context, records: Vec<Record>) -> BlockChange {
    ask_all(node, &KEEP, records, identity).await
}

async fn ask_all<A: Wire + Send + 'static>(
    node: &Context,
    subject: &Subject<Vec<Record>, A>,
    records: Vec<Record>,
    mut is_stored: impl FnMut(A) -> bool,
) -> BlockChange {
    let mut unconfirmed = BlockChange::default();
    let Some(mesh) = node.mesh() else { return unconfirmed };
    let (answers, failures) = mesh.ask_all(subject, mesh.others(), &records).all().await;
    for (other, answer) in answers {
        unconfirmed.missing.extend((!is_stored(answer)).then_some(other));
    }
    for (other, why) in failures {
        match why {
            NoAnswer::Away if mesh.is_ephemeral(&other) => {}
            _ => unconfirmed.missing.push(other),
        }
    }
    unconfirmed
}

impl Known {
    pub(crate) fn set_silence(&mut self, silence: &Silence, node: &Context) -> Option<Record> {
        self.set(&format!("{SILENCES}{}", silence.id), Some(json!(silence)), node)
    }

    pub(crate) fn remove_silences(&mut self, ids: &[String], node: &Context) -> Vec<Record> {
        ids.iter()
            .filter_map(|id| self.set(&format!("{SILENCES}{id}"), None, node))
            .collect()
    }

    pub(crate) fn set_profile(&mut self, host: &str, profile: Option<&Profile>, node: &Context) -> Option<Record> {
        self.set(
            &format!("{PROFILES}{host}"),
            profile.map(|profile| json!(profile)),
            node,
        )
    }

    pub(crate) fn set(&mut self, key: &str, value: Option<Value>, node: &Context) -> Option<Record> {
        let record = self.register.set(key, value, node.id(), node.now())?;
        self.on_changed(key);
        Some(record)
    }
}

impl RegisterState for Known {
    const JOURNAL: &'static str = "silences";
    const LIST: &'static str = "records";

    fn register(&self) -> &Register {
        &self.register
    }

    fn register_mut(&mut self) -> &mut Register {
        &mut self.register
    }

    /// Brings the parsed value of a key up to date.
    fn on_changed(&mut self, key: &str) {
        if let Some(id) = key.strip_prefix(SILENCES) {
            self.silences.retain(|silence| silence.id != id);
            self.silences.extend(self.register.get::<Silence>(key));
        } else if let Some(host) = key.strip_prefix(PROFILES) {
            let profiles = Arc::make_mut(&mut self.profiles);
            match self.register.get(key) {
                Some(profile) => profiles.insert(host.to_owned(), profile),
                None => profiles.remove(host),
            };
        }
    }
}

impl SharedRecords for Records {
    const TOPIC: &'static str = "$bw:silences";
    const EVENT: &'static str = "silences_known";

    fn summary(&self) -> Summary {
        self.register.summary()
    }

    fn list(&self, listing: &mut Listing<'_>) {
        self.register.list(listing);
    }

    fn learn_part(&self, part: &mut Part) {
        self.change(|known| known.learn(part.take(Known::LIST)));
    }
}
