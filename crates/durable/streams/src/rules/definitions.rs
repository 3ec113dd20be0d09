//! The streams that a node knows.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use bellwether_message::{Digest, Epoch, Instance, NodeId, Pattern, Timestamp, Topic, string_conversions};
use serde::{Deserialize, Serialize};

use crate::rules::election::{FIRST_TERM, Voter};
use crate::rules::name::{MAX_STREAM_NAME_BYTES, StreamName};
use crate::rules::owners::Owners;
use crate::rules::settings::{SettingsError, StreamSettings, is_default};

/// Maximum number of streams.
pub const MAX_STREAMS: usize = 1_000;
/// Maximum number of earlier homes that a definition names. Of more, the first is forgotten.
const MAX_EARLIER_HOMES: usize = 8;
/// The deletion of a stream with voters leaves out this many terms, so that no election undoes it. A restore from a backup
/// still finds a later one.
const TERMS_OF_DELETION: u64 = FIRST_TERM;
/// Hexadecimal digits of a [`StreamId`].
const ID_DIGITS: usize = 16;
/// Beginning of the name that stands for a stream in the ids of its messages, in the place of a node.
const WRITER: &str = "stream-";

/// A random number that a stream gets when it is created. It stays when the stream gets another name or home, and a
/// stream that is created again under the name of a deleted one has another. Written as 16 hexadecimal digits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct StreamId(pub u64);

impl fmt::Display for StreamId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl FromStr for StreamId {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, &'static str> {
        // In one pass: this is done several times for each job of a stream.
        let add = |number: u64, digit: &u8| match digit {
            b'0'..=b'9' => Some(number << 4 | u64::from(digit - b'0')),
            b'a'..=b'f' => Some(number << 4 | u64::from(digit - b'a' + 10)),
            _ => None,
        };
        let digits = <&[u8; ID_DIGITS]>::try_from(text.as_bytes()).ok();
        let number = digits.and_then(|digits| digits.iter().try_fold(0, add));
        number.map(Self).ok_or("the id of a stream has 16 hexadecimal digits")
    }
}

string_conversions!(StreamId);

impl StreamId {
    /// Stands for the stream in the ids of its messages, in the place of a node.
    pub fn writer(self) -> NodeId {
        NodeId::new(&format!("{WRITER}{self}")).expect("letters, digits and `-` are a node id")
    }

    /// The stream that a name stands for in the id of a message, if it is not a node.
    pub fn of_writer(writer: &NodeId) -> Option<Self> {
        writer.as_str().strip_prefix(WRITER)?.parse().ok()
    }
}

/// A stream as nodes store and share it. Only its home changes it. Once that is gone, its voters elect another one, or
/// an operator deletes the stream or gives it another home.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Definition {
    /// Name of the stream.
    pub name: StreamName,
    /// What tells it from earlier streams of the same name.
    pub id: StreamId,
    /// Node that keeps the stream.
    pub home: NodeId,
    /// Rises when the stream gets another home, and when its home has restored it from copies. A higher one replaces a
    /// lower one.
    pub term: u64,
    /// Number of changes to the definition. The highest counts.
    pub change: u64,
    /// When the stream was created, by the clock of its first home.
    pub created_at: Timestamp,
    /// The settings; `None` if the stream is deleted.
    pub settings: Option<StreamSettings>,
    /// The nodes whose copies count, sorted; see [`Holders`](crate::Holders).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub holders: Vec<NodeId>,
    /// The nodes that elect its home, the home among them, sorted. Empty before [`FIRST_TERM`], and in a definition that
    /// a release without elections has stored.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub voters: Vec<Voter>,
    /// Nodes that were its home, each with the last number that it may have published on a topic.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier_homes: Vec<(NodeId, u64)>,
    /// Whether it has what one node alone had of another stream. The topics belong to that stream.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_branch: bool,
    /// Of a deleted bucket: its last revision. `None` if its home was lost, or of an earlier release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_at: Option<u64>,
    /// Of a stream that was restored from a backup after its deletion: the term of that deletion. Otherwise 0.
    #[serde(default, skip_serializing_if = "is_default")]
    pub deleted_in: u64,
    /// Whether nobody has chosen the number of its copies, so that it follows the size of the mesh.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_default_copies: bool,
    /// Of a stream that was deleted without its home.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub abandoned: Option<Box<Abandoned>>,
}

/// A deletion without a working home. The stream may have gone on behind a cut, so its other nodes save their logs as branches.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Abandoned {
    /// The node that got the order, if it is known. It saves nothing.
    by: Option<NodeId>,
    /// The settings of the branches.
    branch: StreamSettings,
}

impl Definition {
    /// A stream before its first [change](Self::changed), which gives it its settings.
    pub fn new(name: StreamName, id: StreamId, home: NodeId, created_at: Timestamp) -> Self {
        Self {
            name,
            id,
            home,
            term: 1,
            change: 0,
            created_at,
            settings: None,
            holders: Vec::new(),
            voters: Vec::new(),
            earlier_homes: Vec::new(),
            is_branch: false,
            ended_at: None,
            deleted_in: 0,
            has_default_copies: false,
            abandoned: None,
        }
    }

    /// The definition of the next term. The stream ends at the number `last`; `u64::MAX` if that is not known before the
    /// new home has restored it.
    #[must_use]
    pub fn moved(&self, home: NodeId, mut holders: Vec<NodeId>, last: u64) -> Self {
        let mut earlier_homes = self.earlier_homes.clone();
        earlier_homes.retain(|(node, _)| *node != self.home);
        earlier_homes.push((self.home.clone(), last));
        earlier_homes.drain(..earlier_homes.len().saturating_sub(MAX_EARLIER_HOMES));
        earlier_homes
            .iter_mut()
            .for_each(|(_, known)| *known = last.min(*known));
        holders.sort_unstable();
        let moved = Self {
            home,
            holders,
            earlier_homes,
            ..self.changed(self.settings.clone())
        };
        moved.in_term(self.term + 1)
    }

    /// The same in another term, in which the home has no other voters.
    #[must_use]
    pub fn in_term(self, term: u64) -> Self {
        let node = self.home.clone();
        let voters = Vec::from_iter((term >= FIRST_TERM).then_some(Voter { node, copy: 0 }));
        Self { term, voters, ..self }
    }

    /// The definition of the term that `home` has won. The stream ends at the number `last`.
    #[must_use]
    pub fn elected(&self, home: NodeId, term: u64, last: u64) -> Self {
        let mut holders = self.holders.clone();
        holders.push(self.home.clone());
        holders.retain(|holder| *holder != home);
        Self {
            term,
            voters: self.voters.clone(),
            ..self.moved(home, holders, last)
        }
    }

    /// Whether its home is elected. If not, only an operator gives it another one.
    pub fn has_elections(&self) -> bool {
        self.voters.len() > 1
    }

    /// A node as a voter, if it is one.
    pub fn voter(&self, node: &NodeId) -> Option<&Voter> {
        self.voters.iter().find(|voter| voter.node == *node)
    }

    /// The voters beside the home, sorted.
    pub fn other_voters(&self) -> Vec<NodeId> {
        let nodes = self.voters.iter().map(|voter| &voter.node);
        nodes.filter(|node| **node != self.home).cloned().collect()
    }

    /// Number of voters that its copies call for. Two would stand still when either one fails.
    pub fn wanted_voters(&self) -> usize {
        match self.copies() {
            0 | 1 => 1,
            copies => copies + 1,
        }
    }

    /// Whether a voter has been added before another one is removed.
    pub(crate) fn has_extra_voter(&self) -> bool {
        self.voters.len() > self.wanted_voters()
    }

    /// How much of the stream's `bytes` counts towards the limit of a node. Voters have equal shares, so that an election
    /// makes none of them refuse appends.
    pub fn share_of(&self, node: &NodeId, bytes: u64) -> u64 {
        match self.has_elections() {
            true if self.voter(node).is_some() => bytes / self.voters.len() as u64,
            false if self.home == *node => bytes,
            _ => 0,
        }
    }

    /// The term as operators see it: it begins with 1, and again when the stream gets voters.
    pub fn shown_term(&self) -> u64 {
        self.term % FIRST_TERM + u64::from(self.term >= FIRST_TERM)
    }

    /// Whether a release without elections has stored it, and has dropped the voters.
    fn lacks_voters(&self) -> bool {
        self.term >= FIRST_TERM && self.voters.is_empty() && self.settings.is_some()
    }

    /// Whether both name the same home in the same term.
    pub fn has_term_of(&self, other: &Self) -> bool {
        (self.term, &self.home) == (other.term, &other.home)
    }

    /// Whether this is the change after `known`, by the same home in the same term.
    pub fn is_next_in_term_of(&self, known: &Self) -> bool {
        self.has_term_of(known) && self.change == known.change + 1
    }

    /// Whether a node that has `known` may store this as its own change: no other change has come between.
    pub fn follows(&self, known: &Self) -> bool {
        self.change == known.change + 1 && (self.has_term_of(known) || self.term > known.term)
    }

    /// Whether this counts instead of another definition of the same stream.
    pub fn replaces(&self, other: &Self) -> bool {
        other.order() < self.order()
    }

    /// The epoch in which its home writes, which has the epoch `node` itself, after the `newest` one in the files. Logs are
    /// compared by their epochs, so no two writers of a stream with copies may choose the same one. It is raised by up to a
    /// minute, so that its last digits stand for the term. Without voters, two nodes may begin the same term: there they
    /// also stand for the home and its start.
    ///
    /// After a restore or a lost home, the files may lack whole epochs, whose readers learn only from a higher epoch that
    /// numbers are given again. So it is also no earlier than `now` and a lead that grows with each term.
    pub fn next_epoch(&self, node: Epoch, newest: Epoch, now: Timestamp) -> Epoch {
        const TERMS: u64 = 16;
        const STARTS: u64 = 4_096;
        let lowest = node.0.max(newest.0.saturating_add(1));
        if self.term == 1 && self.copies() == 0 {
            return Epoch(lowest);
        }
        let now = u64::try_from(now.as_millis()).ok().filter(|_| self.term > 1);
        let lowest = lowest.max(now.map_or(0, |now| now + self.lead_of_term()));
        let start = Digest::of(self.home.as_str().bytes()).wrapping_add(node.0);
        let mark = match self.has_elections() {
            true => self.term % (TERMS * STARTS),
            false => self.term % TERMS * STARTS + start % STARTS,
        };
        Epoch(lowest.saturating_add(mark.wrapping_sub(lowest) % (TERMS * STARTS)))
    }

    /// Milliseconds by which the epochs of this term are ahead of the clock. Each term adds the minute by which an epoch may be
    /// raised, and a minute by which the clocks of two homes may differ. So a later term has a higher epoch.
    fn lead_of_term(&self) -> u64 {
        const PER_TERM: u64 = 2 * 65_536;
        // The first election and a deletion leave out 2^32 terms. That counts as 1,024.
        let terms = (self.term & 0xffff_ffff) + (self.term >> 32) * 1_024;
        // Epochs stay below 2^53, for readers of JSON.
        terms.min(1 << 32) * PER_TERM
    }

    /// Number of copies that the settings ask for.
    pub fn copies(&self) -> usize {
        self.settings.as_ref().map_or(0, |settings| settings.copies)
    }

    /// Whether it matters to the stream which members there are: it has copies, or may get some.
    pub(crate) fn follows_members(&self) -> bool {
        self.copies() > 0 || self.has_default_copies
    }

    /// The definition with the next number.
    #[must_use]
    pub fn changed(&self, settings: Option<StreamSettings>) -> Self {
        let is_final = settings.is_none() && self.term >= FIRST_TERM;
        Self {
            term: self.term.saturating_add(if is_final { TERMS_OF_DELETION } else { 0 }),
            change: self.change + 1,
            settings,
            ..self.clone()
        }
    }

    /// What a deletion of this stream without its home has to carry.
    pub(crate) fn abandoned_by(&self, by: Option<NodeId>) -> Option<Box<Abandoned>> {
        let branch = self.settings_of_branch()?;
        Some(Box::new(Abandoned { by, branch }))
    }

    /// Marks a deletion that `node` learns of as [`Abandoned`] if the present home cannot have made it. Released versions
    /// do not mark theirs, nor does a home that was replaced without its knowledge.
    pub(crate) fn mark_if_abandoned(&mut self, known: &Self, node: &NodeId) {
        let has_missed_term = known.term >= FIRST_TERM && self.term < known.term.saturating_add(TERMS_OF_DELETION);
        let is_of_other_node = self.home == *node || self.change <= known.change;
        let is_without_home = has_missed_term || (known.has_elections() && is_of_other_node);
        if self.settings.is_none() && self.abandoned.is_none() && is_without_home {
            self.abandoned = known.abandoned_by(None);
        }
    }

    /// Whether the stream is deleted, and `node` has to save its log if it has one.
    pub(crate) fn is_saved_by(&self, node: &NodeId) -> bool {
        self.abandoned
            .as_ref()
            .is_some_and(|abandoned| abandoned.by.as_ref() != Some(node))
    }

    /// A branch has the topics of its stream, and no limits. `None` if the home has deleted the stream.
    pub(crate) fn settings_of_branch(&self) -> Option<StreamSettings> {
        match &self.settings {
            Some(settings) => Some(StreamSettings::new(settings.instance, settings.patterns.clone())),
            None => Some(self.abandoned.as_ref()?.branch.clone()),
        }
    }

    /// Of two definitions of a stream, the later one counts. A deletion is not undone by a change at the same time. If two
    /// nodes have begun the same term, their names decide.
    fn order(&self) -> (u64, &NodeId, u64, bool) {
        (self.term, &self.home, self.change, self.settings.is_none())
    }

    /// Of two streams with the same name, the older one keeps it.
    fn age(&self) -> (Timestamp, StreamId) {
        (self.created_at, self.id)
    }
}

/// The streams of a mesh, as far as a node knows them, and those that were deleted.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Definitions {
    all: BTreeMap<StreamId, Definition>,
    /// The streams that are not deleted, by name.
    names: BTreeMap<StreamName, StreamId>,
    /// Whether a stream is not in `names`, because an older one has its name.
    has_unnamed: bool,
    owners: Owners,
}

impl Definitions {
    /// Checks whether a stream can have these settings beside the others.
    ///
    /// # Errors
    /// [`DefinitionError`]
    pub fn check(&self, name: &StreamName, settings: &StreamSettings) -> Result<(), DefinitionError> {
        settings.check()?;
        match self.settings(name) {
            Some(known) if known.instance != settings.instance => {
                return Err(DefinitionError::OtherInstance {
                    name: name.clone(),
                    instance: known.instance,
                });
            }
            None if self.names.len() >= MAX_STREAMS => return Err(DefinitionError::TooMany),
            _ => {}
        }
        if self.get(name).is_some_and(|known| known.is_branch) {
            return Ok(());
        }
        let others = self.in_instance(settings.instance).filter(|(other, _)| *other != name);
        for (stream, known) in others {
            if let Some((pattern, other)) = settings.overlap_with(known) {
                return Err(DefinitionError::Overlap {
                    pattern: pattern.clone(),
                    stream: stream.clone(),
                    other: other.clone(),
                });
            }
        }
        Ok(())
    }

    /// Whether a definition would be [learned](Self::learn).
    pub fn is_new(&self, definition: &Definition) -> bool {
        let known = self.all.get(&definition.id);
        !definition.lacks_voters() && known.is_none_or(|known| definition.replaces(known))
    }

    /// Adds definitions, in place of earlier ones of the same streams. Returns those that were new.
    pub fn learn(&mut self, definitions: impl IntoIterator<Item = Definition>) -> Vec<Definition> {
        let (mut learned, mut needs_indexes) = (Vec::new(), false);
        for definition in definitions {
            if self.is_new(&definition) {
                let before = self.all.insert(definition.id, definition.clone());
                // The indexes are rebuilt only if a field that they depend on has changed. An election changes none of
                // these fields, and a thousand streams may have elections at once.
                needs_indexes |= before.is_none_or(|before| {
                    (before.age(), before.is_branch, &before.name, &before.settings)
                        != (
                            definition.age(),
                            definition.is_branch,
                            &definition.name,
                            &definition.settings,
                        )
                });
                learned.push(definition);
            }
        }
        if needs_indexes {
            self.forget_deleted();
            self.names.clear();
            self.owners = Owners::default();
            let mut present: Vec<&Definition> = self.all.values().filter(|known| known.settings.is_some()).collect();
            present.sort_unstable_by_key(|known| known.age());
            for known in &present {
                self.names.entry(known.name.clone()).or_insert(known.id);
            }
            self.has_unnamed = self.names.len() < present.len();
        }
        learned
    }

    /// Forgets the oldest deleted streams if there are too many. If a node still has one as present, it is there again.
    fn forget_deleted(&mut self) {
        let deleted = self.all.values().filter(|known| known.settings.is_none());
        let mut deleted: Vec<_> = deleted.map(Definition::age).collect();
        if deleted.len() > MAX_STREAMS {
            deleted.sort_unstable();
            for (_, id) in deleted.iter().take(deleted.len() - MAX_STREAMS) {
                self.all.remove(id);
            }
        }
    }

    /// The streams of a node whose name belongs to an older one, because both were created while the mesh was divided.
    /// Each is returned with the name under which it goes on: that of its home is appended.
    pub fn renamed(&self, home: &NodeId) -> Vec<Definition> {
        if !self.has_unnamed {
            return Vec::new();
        }
        let all = self
            .all
            .values()
            .filter(|known| known.home == *home && known.settings.is_some());
        let unnamed = all.filter(|known| self.names.get(&known.name) != Some(&known.id));
        let renamed = unnamed.filter_map(|known| {
            let name = self.free_name(&known.name, home)?;
            let changed = known.changed(known.settings.clone());
            Some(Definition { name, ..changed })
        });
        renamed.collect()
    }

    /// `NAME-HOME`, or with a number if that is taken, too.
    pub fn free_name(&self, name: &StreamName, home: &NodeId) -> Option<StreamName> {
        let text = name_at(name, home);
        let numbers = (1..=MAX_STREAMS).map(|number| match number {
            1 => String::new(),
            _ => format!("-{number}"),
        });
        let mut names = numbers.filter_map(|number| {
            let space = MAX_STREAM_NAME_BYTES - number.len();
            StreamName::new(&format!("{}{number}", text.get(..space).unwrap_or(&text))).ok()
        });
        names.find(|name| !self.names.contains_key(name))
    }

    /// Whether a node is or was the home of a stream that has or had this name.
    pub fn was_home(&self, node: &NodeId, name: &StreamName) -> bool {
        let renamed = name_at(name, node);
        // Only the beginning of the new name is compared: `free_name` may have cut off its end to fit a number.
        let renamed = renamed.get(..MAX_STREAM_NAME_BYTES - "-1000".len()).unwrap_or(&renamed);
        let mut all = self.all.values();
        all.any(|known| {
            let was_home = known.home == *node || known.earlier_homes.iter().any(|(home, _)| home == node);
            was_home && (known.name == *name || known.name.as_str().starts_with(renamed))
        })
    }

    /// The deleted streams that had this name, each with its [last number](Definition::ended_at).
    pub fn deleted(&self, name: &StreamName) -> Vec<(StreamId, Option<u64>)> {
        let all = self.all.values();
        let deleted = all.filter(|known| known.name == *name && known.settings.is_none());
        deleted.map(|known| (known.id, known.ended_at)).collect()
    }

    /// The definition of a stream, if there is one with this name.
    pub fn get(&self, name: &StreamName) -> Option<&Definition> {
        self.all.get(self.names.get(name)?)
    }

    /// The definition of a stream, also if it is deleted.
    pub fn by_id(&self, id: StreamId) -> Option<&Definition> {
        self.all.get(&id)
    }

    /// The settings of a stream, if there is one with this name.
    pub fn settings(&self, name: &StreamName) -> Option<&StreamSettings> {
        self.get(name)?.settings.as_ref()
    }

    /// The stream that has a topic, if there is one.
    pub fn stream_of(&self, instance: Instance, topic: &Topic) -> Option<&StreamName> {
        self.owners.find(self.with_topics(), instance, topic)
    }

    /// All streams, by name.
    pub fn present(&self) -> impl Iterator<Item = &Definition> {
        self.names.values().filter_map(|id| self.all.get(id))
    }

    /// All streams and those that were deleted, by id.
    pub fn all(&self) -> impl Iterator<Item = &Definition> {
        self.all.values()
    }

    fn in_instance(&self, instance: Instance) -> impl Iterator<Item = (&StreamName, &StreamSettings)> {
        let all = self.with_topics();
        all.filter(move |(_, settings)| settings.instance == instance)
    }

    /// The streams to which the topics of their patterns belong.
    fn with_topics(&self) -> impl Iterator<Item = (&StreamName, &StreamSettings)> {
        let all = self.present().filter(|definition| !definition.is_branch);
        all.filter_map(|definition| Some((&definition.name, definition.settings.as_ref()?)))
    }
}

/// `NAME-HOME`, with the characters that the name of a stream may have.
fn name_at(name: &StreamName, home: &NodeId) -> String {
    let is_allowed = |character: char| character.is_ascii_alphanumeric() || matches!(character, '_' | '-');
    format!(
        "{name}-{}",
        home.as_str().replace(|character| !is_allowed(character), "-")
    )
}

/// Why a stream cannot be created or changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DefinitionError {
    /// The settings are invalid.
    #[error(transparent)]
    Settings(#[from] SettingsError),
    /// Another stream has some of the topics.
    #[error(
        "`{pattern}` matches topics that the stream `{stream}` has by `{other}`, and a topic belongs to one stream: \
         choose other patterns, or change that stream first"
    )]
    Overlap {
        /// The refused pattern.
        pattern: Pattern,
        /// The other stream.
        stream: StreamName,
        /// Its pattern.
        other: Pattern,
    },
    /// The stream exists in another instance.
    #[error("the stream `{name}` is in `{instance}`, which cannot be changed: delete it first, or choose another name")]
    OtherInstance {
        /// The name.
        name: StreamName,
        /// Instance of the stream.
        instance: Instance,
    },
    /// The maximum number of streams is reached.
    #[error("there are {MAX_STREAMS} streams already, which is the limit: delete one that is not needed")]
    TooMany,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(text: &str) -> StreamName {
        StreamName::new(text).unwrap()
    }

    fn settings(instance: Instance, pattern: &str) -> StreamSettings {
        StreamSettings::new(instance, [Pattern::new(pattern).unwrap()])
    }

    fn definition(text: &str, settings: Option<StreamSettings>) -> Definition {
        let home = NodeId::new("a").unwrap();
        Definition::new(name(text), StreamId(7), home, Timestamp::from_millis(0)).changed(settings)
    }

    /// Stored on disk.
    #[test]
    fn the_json_form_is_fixed() {
        let deleted = definition("orders", None);
        let text = r#"{"name":"orders","id":"0000000000000007","home":"a","term":1,"change":1,"created_at":"1970-01-01T00:00:00.000Z","settings":null}"#;
        assert_eq!(serde_json::to_string(&deleted).unwrap(), text);
        assert_eq!(serde_json::from_str::<Definition>(text).unwrap(), deleted);
        for id in ["7", "000000000000000G", "+000000000000007", "000000000000000A"] {
            assert!(id.parse::<StreamId>().is_err(), "{id}");
        }
    }

    #[test]
    fn a_voter_recognises_an_unmarked_deletion_that_the_home_cannot_have_made() {
        let [a, b] = ["a", "b"].map(|node| NodeId::new(node).unwrap());
        let mut first = definition("orders", Some(settings(Instance::Events, "orders:*"))).in_term(FIRST_TERM);
        first.voters.push(Voter {
            node: b.clone(),
            copy: 1,
        });
        let second = first.elected(b.clone(), FIRST_TERM + 1, 0);
        let alone = first.moved(b.clone(), Vec::new(), 0).in_term(FIRST_TERM + 1_000);
        for (deleted, known, node, is_saved) in [
            (&first, &alone, &b, true),
            (&first, &first, &a, true),
            (&first, &first, &b, false),
            (&first, &second, &b, true),
            (&second, &first, &a, false),
        ] {
            let mut deletion = deleted.changed(None);
            deletion.mark_if_abandoned(known, node);
            let stored: Definition = serde_json::from_str(&serde_json::to_string(&deletion).unwrap()).unwrap();
            assert_eq!(stored.is_saved_by(node), is_saved, "{stored:?} at {node}");
        }
    }

    #[test]
    fn all_nodes_agree_on_one_of_two_new_homes() {
        let orders = definition("orders", Some(settings(Instance::Events, "orders:*")));
        let [b, c] = ["b", "c"].map(|home| orders.moved(NodeId::new(home).unwrap(), Vec::new(), u64::MAX));
        let changed_at_b = b.changed(b.settings.clone());
        for known in [[&changed_at_b, &c, &orders], [&c, &orders, &changed_at_b]] {
            let mut all = Definitions::default();
            all.learn(known.map(Definition::clone));
            assert_eq!(all.get(&name("orders")), Some(&c));
        }
        let restored = c.moved(c.home.clone(), vec![b.home], 12);
        let writers = [(&c, 7), (&c, 8), (&restored, 7), (&changed_at_b, 7)];
        let (newest, now) = (1_800_000_000_000, Timestamp::from_millis(0));
        let epochs = writers.map(|(stream, node)| stream.next_epoch(Epoch(node), Epoch(newest), now).0 - newest);
        assert!(epochs.iter().all(|epoch| (1..=65_536).contains(epoch)), "{epochs:?}");
        assert_eq!(std::collections::BTreeSet::from(epochs).len(), 4, "{epochs:?}");
        let text = serde_json::to_string(&restored).unwrap();
        assert!(
            text.ends_with(r#""holders":["b"],"earlier_homes":[["a",12],["c",12]]}"#),
            "{text}"
        );
    }

    #[test]
    fn readers_notice_a_new_home_whose_files_lack_their_epoch() {
        const HOUR: i64 = 3_600_000;
        let (started, c) = (Epoch(1_800_000_000_000), NodeId::new("c").unwrap());
        let at = |millis| Timestamp::from_millis(started.0.cast_signed() + millis);
        let orders = definition("orders", Some(settings(Instance::Events, "orders:*")));
        let moved = orders.moved(NodeId::new("b").unwrap(), Vec::new(), u64::MAX);
        let restarted = Epoch(started.0 + 24 * HOUR.cast_unsigned());
        // The old home has just got the stream, or was restarted a day later.
        for (old, node, now) in [(&moved, started, 0), (&orders, restarted, 24 * HOUR)] {
            let (stream, epoch) = (old.id, old.next_epoch(node, started, at(now)));
            let reader = crate::rules::Lineage { stream, epoch };
            for behind in [0, 60_000] {
                let new = old.moved(c.clone(), Vec::new(), 10);
                let next = new.next_epoch(started, started, at(now - behind));
                assert_eq!(reader.agreed_with(&[(started, 1), (next, 11)], 50), 10);
            }
        }
    }

    #[test]
    fn each_topic_belongs_to_one_stream() {
        let mut all = Definitions::default();
        let orders = definition("orders", Some(settings(Instance::Events, "orders:*")));
        all.learn([orders.clone()]);
        let check = |all: &Definitions, stream, instance, pattern| {
            let checked = all.check(&name(stream), &settings(instance, pattern));
            checked.map_err(|err| err.to_string())
        };
        let err = check(&all, "eu", Instance::Events, "orders:eu").unwrap_err();
        assert!(
            err.contains("`orders:eu` matches topics that the stream `orders` has by `orders:*`"),
            "{err}"
        );
        assert_eq!(check(&all, "eu", Instance::Audit, "orders:eu"), Ok(()));
        assert_eq!(check(&all, "orders", Instance::Events, "orders:eu"), Ok(()));
        let err = check(&all, "orders", Instance::Audit, "orders:eu").unwrap_err();
        assert!(err.contains("is in `events`"), "{err}");
        let topic = Topic::new("orders:eu").unwrap();
        assert_eq!(all.stream_of(Instance::Events, &topic), Some(&name("orders")));
        assert_eq!(all.stream_of(Instance::Audit, &topic), None);

        assert_eq!(all.learn([orders.changed(None)]).len(), 1);
        assert_eq!(all.learn([orders]), [], "it stays deleted");
        assert_eq!(all.stream_of(Instance::Events, &topic), None);
        assert_eq!(check(&all, "eu", Instance::Events, "orders:eu"), Ok(()));
        for nth in 0..MAX_STREAMS {
            let text = format!("s{nth}");
            let id = StreamId(100 + nth as u64);
            let stream = definition(&text, Some(settings(Instance::Events, &text)));
            all.learn([Definition { id, ..stream }]);
        }
        assert!(check(&all, "eu", Instance::Events, "orders:eu").is_err());
        assert_eq!(check(&all, "s1", Instance::Events, "s1:x"), Ok(()));
    }

    #[test]
    fn of_two_streams_with_one_name_the_older_keeps_it() {
        let created = |home: &str, id, at| Definition {
            home: NodeId::new(home).unwrap(),
            id: StreamId(id),
            created_at: Timestamp::from_millis(at),
            ..definition("orders", Some(settings(Instance::Events, "orders:*")))
        };
        let both = [created("b.example", 1, 20), created("a", 2, 10)];
        let (mut one, mut other) = (Definitions::default(), Definitions::default());
        one.learn(both.clone());
        other.learn(both.into_iter().rev());
        assert_eq!(one, other);
        assert_eq!(one.get(&name("orders")).unwrap().id, StreamId(2));
        assert_eq!(one.renamed(&NodeId::new("a").unwrap()), []);
        let renamed = one.renamed(&NodeId::new("b.example").unwrap());
        assert_eq!(
            renamed.iter().map(|stream| stream.name.as_str()).collect::<Vec<_>>(),
            ["orders-b-example"]
        );
        one.learn(renamed);
        assert_eq!(one.present().count(), 2);
        let was_home = |node| one.was_home(&NodeId::new(node).unwrap(), &name("orders"));
        assert_eq!(["a", "b.example", "b"].map(was_home), [true, true, false]);
        assert_eq!(one.renamed(&NodeId::new("b.example").unwrap()), []);
    }

    #[test]
    fn the_oldest_deleted_streams_are_forgotten() {
        let mut all = Definitions::default();
        all.learn((0..MAX_STREAMS as u64 + 5).map(|nth| Definition {
            id: StreamId(nth),
            created_at: Timestamp::from_millis(nth as i64),
            ..definition("orders", None)
        }));
        assert_eq!((all.all().count(), all.by_id(StreamId(4))), (MAX_STREAMS, None));
    }
}
