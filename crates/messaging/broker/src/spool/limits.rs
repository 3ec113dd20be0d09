//! *Rules*: how much a spool may hold, and what happens to a publisher at a limit.

use bellwether_message::Instance;

use crate::settings::InstanceSettings;

/// No limit on disk is below this number of backlogs.
const MIN_BACKLOGS: u64 = 4;
/// All spools together take at most this part of their disk.
const DISK_PARTS: u64 = 10;
/// The unwritten messages of an instance may take the size of its backlog, and at least this many bytes.
const MIN_UNWRITTEN_BYTES: u64 = 16 * 1024 * 1024;
/// A segment ends at this size in bytes. A read takes its whole file.
const MAX_SEGMENT_BYTES: u64 = 1024 * 1024;
/// A full spool has at least this number of segments.
const MIN_SEGMENTS: u64 = 16;
/// A spool that has begun to miss messages takes further ones below this share of its limit. Each change costs two files.
const TAKES_AGAIN_BELOW: f64 = 0.95;

/// Who publishes a message. That decides what happens when a spool has no room for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Publisher {
    /// The node itself. It never waits and is never refused, so a full spool misses the message.
    Node,
    /// A client that gets no answer. It waits for a disk or a stream that is behind, and a full spool misses the message.
    Unanswered,
    /// A client that gets an answer. On `events` a full spool refuses it; elsewhere it is [unanswered](Self::Unanswered).
    Answered,
    /// A part of the node that keeps the message, and tries again. A full spool refuses it on every instance.
    Patient,
    /// Like [`Patient`](Self::Patient), for a message that was appended to a stream. That stream needs no further copy.
    Appended,
}

impl Publisher {
    /// Whether a full spool refuses the message. Otherwise it misses it.
    pub(super) fn is_refused_in(self, instance: Instance) -> bool {
        match self {
            Self::Node | Self::Unanswered => false,
            Self::Answered => instance == Instance::Events,
            Self::Patient | Self::Appended => true,
        }
    }
}

/// How the home of a stream gets on with the messages of this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Progressing {
    /// It takes them. A flood stays only a little ahead of it.
    Steadily,
    /// It has taken none for some seconds. The spool grows, and at its limit publishers wait.
    Haltingly,
    /// It is away, or has taken none for long. At the limit, the spool is full. A work group is always in this state.
    Not,
}

/// Whether a spool has room for a further message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Room {
    Free,
    /// It takes the message, but publishers that can wait do so.
    Scarce,
    /// It takes none until the disk or the stream has caught up.
    Behind,
    /// It takes none until somebody acts.
    Full,
}

/// The limits of the spools of one instance, in bytes.
#[derive(Debug, Clone, Copy)]
pub(super) struct Limits {
    /// For one spool.
    spool: u64,
    /// For the messages of all spools that are not written yet.
    unwritten: u64,
    /// A flood waits once it is this far ahead of its stream. The backlog then still has all that the link has to send.
    pub(super) lead: u64,
    /// The least for the spools of all instances together.
    least_total: u64,
}

/// What one spool holds, and all spools together, in bytes.
#[derive(Debug, Clone, Copy)]
pub(super) struct Usage {
    pub(super) bytes: u64,
    pub(super) total_bytes: u64,
    pub(super) unwritten: u64,
    /// Of the spools of the instance.
    pub(super) total_unwritten: u64,
    /// Number of the spools that hold anything.
    pub(super) spools: u64,
    /// Size of the disk, if it is known.
    pub(super) disk_bytes: Option<u64>,
    pub(super) is_disk_broken: bool,
    /// Whether the spool has missed the last message on its topics.
    pub(super) is_missing: bool,
}

impl Limits {
    pub(super) fn of(settings: &InstanceSettings) -> Self {
        let backlog = settings.backlog_bytes as u64;
        let least = backlog.saturating_mul(MIN_BACKLOGS);
        Self {
            spool: settings.retain_bytes.max(least),
            unwritten: backlog.max(MIN_UNWRITTEN_BYTES),
            lead: backlog / 2,
            least_total: least,
        }
    }

    pub(super) fn segment_bytes(&self) -> u64 {
        MAX_SEGMENT_BYTES.min(self.spool / MIN_SEGMENTS)
    }

    /// No publisher is held back while the spools have fewer bytes.
    pub(super) fn least_held(&self) -> u64 {
        self.lead.min(self.unwritten / 2)
    }

    /// Whether the writer may fetch further messages from the backlog.
    pub(super) fn may_fill(&self, total_unwritten: u64) -> bool {
        total_unwritten < self.unwritten / 4
    }

    /// The used share of the limit that a spool will reach first.
    pub(super) fn used(&self, usage: &Usage) -> f64 {
        let own = usage.bytes as f64 / self.spool as f64;
        let of_disk = usage.disk_bytes.map_or(0.0, |disk| {
            let limit = self.least_total.max(disk / DISK_PARTS);
            used_of_shared(limit, usage.bytes, usage.total_bytes, usage.spools)
        });
        let of_memory = match usage.is_disk_broken {
            true => self.used_of_memory(usage),
            false => 0.0,
        };
        own.max(of_disk).max(of_memory)
    }

    /// `paced_from`: the size of a stream's spool from which on floods wait.
    pub(super) fn room(&self, usage: &Usage, progressing: Progressing, paced_from: u64) -> Room {
        if self.is_at_limit(usage) {
            return match progressing {
                Progressing::Not => Room::Full,
                Progressing::Steadily | Progressing::Haltingly => Room::Behind,
            };
        }
        let of_memory = match usage.is_disk_broken {
            true => 0.0,
            false => self.used_of_memory(usage),
        };
        let is_ahead = progressing == Progressing::Steadily && usage.bytes >= paced_from.max(self.lead);
        // Publishers that have waited go on together, and must all find room.
        let is_near_limit = progressing != Progressing::Not && self.used(usage) >= TAKES_AGAIN_BELOW;
        if of_memory >= 1.0 {
            Room::Behind
        } else if of_memory >= 0.5 || is_ahead || is_near_limit {
            Room::Scarce
        } else {
            Room::Free
        }
    }

    /// Whether a spool misses a message that cannot wait.
    pub(super) fn overflows(&self, usage: &Usage) -> bool {
        self.is_at_limit(usage) || self.used_of_memory(usage) >= 2.0
    }

    fn is_at_limit(&self, usage: &Usage) -> bool {
        self.used(usage) >= if usage.is_missing { TAKES_AGAIN_BELOW } else { 1.0 }
    }

    fn used_of_memory(&self, usage: &Usage) -> f64 {
        used_of_shared(self.unwritten, usage.unwritten, usage.total_unwritten, usage.spools)
    }
}

/// The used share of a limit that several spools have together. A spool below its equal share goes on when the others have
/// taken the rest, so that one dead consumer does not stop all topics.
fn used_of_shared(limit: u64, own: u64, total: u64, spools: u64) -> f64 {
    total.min(own.saturating_mul(spools)) as f64 / limit as f64
}
