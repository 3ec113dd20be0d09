//! Markers: rare situations. Some seed must reach each, or the simulation does not cover them.

use std::fmt;

macro_rules! markers {
    ($($(#[doc = $doc:literal])+ $name:ident => $description:literal,)+) => {
        /// A rare situation.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Marker {
            $($(#[doc = $doc])+ $name,)+
        }

        impl Marker {
            /// All markers.
            pub const ALL: &'static [Self] = &[$(Self::$name,)+];

            /// The marker's description in a report.
            pub const fn description(self) -> &'static str {
                match self {
                    $(Self::$name => $description,)+
                }
            }
        }
    };
}

markers! {
    /// A link was established again and resumed a feed at a seq above 1.
    Resumed => "feed resumed",
    /// Messages left the backlog before a link that was down had sent them.
    BacklogOverrun => "backlog overrun",
    /// Messages left the backlog before a link that was up had sent them.
    LinkOverrun => "link overrun",
    /// A subscriber read too slowly.
    SlowSubscriber => "slow subscriber gap",
    /// A newer epoch of a node replaced an older one whose end had not been reported.
    EpochBump => "epoch bump",
    /// A second node with the same id was refused.
    DuplicateNodeId => "duplicate id",
    /// An older epoch of a node was pinged.
    OlderEpochPinged => "older epoch pinged",
    /// A node stopped cleanly while others published, and all peers had confirmed everything.
    DrainedUnderLoad => "drain under load",
    /// A drain timed out before all peers had confirmed everything.
    DrainDeadline => "drain deadline",
    /// More interest changes than the log holds: the whole interest was sent again.
    InterestOverflow => "interest log overflow, whole interest sent",
    /// A lane was opened after its link was up.
    LateLane => "late lane",
    /// A lane was lost, which ended its link.
    LaneLost => "lane lost alone",
    /// A frame arrived in pieces.
    CutFrame => "frame in pieces",
    /// A newer link replaced one that was up.
    Replaced => "link replaced",
    /// A connection ended because the peer's process did not know it.
    Reset => "reset",
    /// A connection ended after nothing was received for too long.
    IdleTimeout => "idle time-out",
    /// A suspect answered a ping.
    SuspectAnswered => "suspect answered",
    /// A member was considered down.
    MemberDown => "member down",
    /// A member left the view after five minutes down.
    MemberExpired => "member expired",
    /// A node came back after its end had been reported.
    CameBack => "node back after its end",
    /// Unwanted messages were reported as skipped.
    Skipped => "skip mark",
    /// A node confirmed a subscription after the subscribe call had returned.
    LateConfirmation => "late confirmation",
    /// A subscription got messages from before a late confirmation.
    MissedFetched => "missed messages fetched",
    /// A subscription got messages of an earlier epoch of a node that was away.
    MissedEpochFetched => "missed epoch fetched from disk",
    /// Messages of a node that was away were reported, not delivered.
    Unreachable => "gap of a node that was away",
    /// A clean end of a feed was reported.
    CleanEnd => "clean end",
    /// An end with an unknown tail was reported.
    UnknownEnd => "unknown tail",
    /// A writer waited for capacity on its stream.
    WindowFull => "window full",
    /// The power of a host failed while a group of messages was written to its disk.
    PowerFailure => "power failure during a write",
    /// A disk was full, or had failed to sync.
    NotStored => "messages not stored",
    /// A link was sent messages from disk, since the backlog had dropped them.
    SentFromDisk => "link behind, sent from disk",
    /// A node read its feed of an earlier epoch.
    EarlierEpochRead => "earlier epoch read from disk",
    /// A copy could not be written, because the disk has failed to sync.
    CopyNotWritten => "copy not written",
    /// A copy was deleted, because those that are to keep it had everything.
    CopyDeleted => "copy taken over by others",
    /// A copy was read in place of its original.
    CopyRead => "copy read",
    /// A node that had lost its disk got its messages back from copies.
    Restored => "feeds restored from copies",
    /// A stream continued with another key.
    KeyReplaced => "key rotation mid-stream",
    /// The writer of a stream waited too long for its copies.
    CommitOverdue => "commit of a stream overdue",
    /// The copy of a stream had messages that were never committed.
    StreamCopyCut => "copy of a stream cut",
    /// A node deleted a copy of a stream that was no longer needed.
    StreamCopyGivenUp => "copy of a stream given up",
    /// A home handed its stream over.
    StreamHandedOver => "stream handed over",
    /// A node took a stream over from a lost home.
    StreamTakenOver => "stream taken over",
    /// A home fetched its stream from the copies.
    StreamRestored => "stream restored",
}

/// How often each marker was reached.
#[derive(Debug, Clone)]
pub struct Markers([u64; Marker::ALL.len()]);

impl Default for Markers {
    fn default() -> Self {
        Self([0; Marker::ALL.len()])
    }
}

impl Markers {
    /// Counts a marker.
    pub fn reach(&mut self, marker: Marker) {
        self.0[marker as usize] += 1;
    }

    /// Adds the counts of another run.
    pub fn add(&mut self, other: &Self) {
        self.0.iter_mut().zip(other.0).for_each(|(all, more)| *all += more);
    }

    /// The markers that were never reached.
    pub fn missing(&self) -> Vec<Marker> {
        Marker::ALL
            .iter()
            .copied()
            .filter(|marker| self.0[*marker as usize] == 0)
            .collect()
    }
}

impl fmt::Display for Markers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for marker in Marker::ALL {
            writeln!(f, "{:>12}  {}", self.0[*marker as usize], marker.description())?;
        }
        Ok(())
    }
}
