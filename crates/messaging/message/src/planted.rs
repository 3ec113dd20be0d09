//! Planted bugs, which the simulation and the tests of feeds on disk must find. They exist only in builds with the
//! feature `planted`, which nothing else asks for; there one of them at a time is put in force at run time.

#[cfg(feature = "planted")]
use std::sync::atomic::{AtomicUsize, Ordering};

macro_rules! planted {
    ($($(#[doc = $doc:literal])+ $name:ident,)+) => {
        /// A realistic bug in one of the rules.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Planted {
            $($(#[doc = $doc])+ $name,)+
        }

        impl Planted {
            /// All planted bugs.
            pub const ALL: &'static [Self] = &[$(Self::$name,)+];
        }
    };
}

planted! {
    /// The backlog moves past a link, and no gap is reported.
    GapMarkNotSent,
    /// A resume asks for the last message again, and accepts it.
    DuplicateAfterResume,
    /// Two messages of a batch are swapped.
    SwappedInBatch,
    /// The previous epoch of a node is still accepted after a newer one has begun.
    OldEpochAccepted,
    /// A link that comes back continues with the newest message.
    ResumeForgotten,
    /// The count of an exact gap is one too high.
    GapCountOff,
    /// A gap begins one seq too early.
    GapTooWide,
    /// A buffer that is not read grows without limit.
    QueueUnbounded,
    /// A backlog grows without limit.
    BacklogUnbounded,
    /// After a resume, patterns are live from that moment instead of from where they were.
    LiveFromIgnored,
    /// The end of a crashed node's epoch is not reported.
    EndNotReported,
    /// A clean end names a last message that never existed.
    EndTooHigh,
    /// An end that is reported again breaks the link.
    RepeatedEndRefused,
    /// Messages that have not arrived are acknowledged.
    AckAhead,
    /// Only the first pattern of a subscription is routed.
    SecondPatternForgotten,
    /// Unsubscribing removes the pattern for all other subscriptions too.
    SharedPatternRemoved,
    /// A suspect is down without having been pinged.
    SuspectNotPinged,
    /// A change of interest is not announced.
    InterestChangeLost,
    /// A queue group chooses a peer in addition to one of its own subscriptions.
    QueueChoosesTwo,
    /// A peer that has left a queue group can still be chosen.
    QueueSeatKept,
    /// The confirmation of a pattern also counts for the same pattern when it is subscribed again.
    StaleConfirmation,
    /// Messages signed with an older key are sent as the backlog has them.
    OldSignatureKept,
    /// A new key signs, and peers are not notified.
    NewKeyNotAnnounced,
    /// A message counts as stored before its file is synced.
    StoredBeforeSync,
    /// A failed sync counts as a successful one.
    SyncErrorIgnored,
    /// After a failed write, the next group is written behind its remains.
    AppendedBehindPartial,
    /// The messages of a damaged group count as read, because its record lists them.
    RecordTrusted,
    /// Unknown files are deleted.
    UnknownFileDeleted,
    /// The name of a new file is not synced.
    FolderNotSynced,
    /// A damaged record of a small state takes the other records of its file with it.
    DamageTakesFile,
    /// A node reports that a part of a copy is on its disk before it is synced.
    CopyReportedBeforeSync,
    /// A part of a copy that could not be written counts as written.
    CopyErrorIgnored,
    /// While a node is away, its messages are not read from copies.
    CopiesNotRead,
    /// A lane whose connection was lost is not dialed again while its link is up.
    LostLaneKept,
    /// The messages of a node that does not answer a replay never follow.
    SilentNodeForgotten,
    /// A node that starts does not ask the copies for what its disk lacks.
    CopiesNotCompared,
    /// A node gets back whole later epochs from copies, but not the rest of the last feed that it has.
    CutFeedNotContinued,
    /// A damaged part of a file counts as missing, although copies have it.
    DamageNotMended,
    /// While a job waits to be handed out again, the next one with its key is handed out.
    JobKeyFreedByRetry,
    /// A job counts as done on disk once it is handed out.
    JobDoneWhenHandedOut,
    /// A job that has failed too often is dropped, and no dead letter is published.
    DeadLetterSkipped,
    /// Jobs that were asked for on a lost link are still waited for.
    JobCreditLeaked,
    /// A job whose pause is over is not handed out again.
    JobRetryForgotten,
    /// The home of a stream adds what it has published itself.
    OwnMessageCaptured,
    /// After a restart, the home of a stream adds what its log has already.
    CapturedAgain,
    /// An append is answered before a copy of its stream has it.
    AnsweredBeforeCopied,
    /// The home of a stream that has lost its disk fetches no messages from the copies.
    NumbersFromOneAgain,
    /// The home of a stream commits by the old list of holders while it stores a new one.
    CommittedWhileListing,
    /// The home of a stream lists holders that lack committed messages.
    ListedWhileBehind,
    /// A stream is restored although most of its holders are away.
    RestoredFromMinority,
    /// A stream is restored from the first copy that answers, not from the longest.
    RestoredFromAnyCopy,
    /// The condition of an append does not count the messages that are stored together with it.
    NewestMissingInCheck,
    /// The home of a stream stores how far it has read its topics before these messages are in the log.
    PositionBeforeMessages,
    /// After a restart, the home of a stream knows no idempotency keys, and takes that for all there were.
    RetryAppendedTwice,
    /// A stream whose index is made again forgets its purges.
    PurgeUndoneByIndex,
    /// A relay reports a pattern as live before the origin has confirmed it.
    TapLiveTooEarly,
    /// After a change of the relay, the messages in between are not requested.
    HoleForgotten,
    /// A relay does not pass a gap on.
    GapNotPassedOn,
    /// A read of a stream leaves out the messages that were replaced while it ran, and their successors too.
    ReadAcrossWrite,
    /// A start ignores the spools, and so drops the waiting messages of an instance in memory.
    WaitingWorkDropped,
    /// A start applies the last rewind of a work group again.
    RewindRepeated,
    /// Workers in another zone do not ask the home of a stream for jobs again after its restart.
    FarHomeForgotten,
    /// A node creates a stream although it has not joined its mesh.
    CreatedBeforeJoin,
    /// The winner of an election takes the longest log, whatever its term.
    LongestLogWins,
    /// The home of a stream changes its voters without a majority.
    VotersChangedAlone,
    /// The home of a stream adds one voter and removes another one in one step.
    TwoVotersAtOnce,
    /// A candidate with an earlier definition gets a vote.
    EarlierDefinitionGetsVote,
    /// A copy that was begun again counts as the voter that it was.
    EmptiedCopyKeepsId,
    /// A holder stores that it has caught up in a term before it has the messages.
    TermBeforeMessages,
    /// A holder counts before it has stored that it has caught up in the term.
    CountsBeforeTerm,
    /// A vote is given before it is on disk.
    VoteNotSynced,
    /// The home answers a read without asking whether it still is the home.
    ReadNotConfirmed,
    /// A node that confirms a subscription after its answer sends only the messages from then on.
    LateNodeBeginsAnew,
    /// An epoch that began and ended without a link is neither fetched nor reported.
    MissedEpochForgotten,
    /// A peer loses its seats in queue groups with its link, and is not told what it misses.
    AbsentSeatDropped,
    /// A relay that is dead, or no longer read, is still chosen by queue groups, and no member is told.
    DeadRelayKeepsTurns,
    /// A voter that has lost the end of its log counts as if it had never had it.
    LostTailCounts,
    /// A home whose disk refuses writes keeps its streams.
    FailedDiskKeepsStreams,
    /// A home whose disk is full keeps its streams.
    FullDiskKeepsStreams,
    /// A home whose disk hangs keeps its streams.
    HangingDiskKeepsStreams,
    /// A replay knows only the present members.
    AbsentMemberSkipped,
    /// A resume ignores the earlier epochs of nodes that its token does not name.
    UnnamedNodeSkipped,
    /// A resume token moves only with deliveries.
    CursorStaysAtDelivery,
    /// An alert ends an hour after its acknowledgement, although its cause lasts.
    AcknowledgedAlertEnds,
    /// A lost host is no problem any more once the roster has dropped it and its alert is acknowledged.
    AcknowledgedLossIsWell,
    /// A host that goes ends the alerts that programs have raised through it.
    HostEndsForeignAlerts,
    /// A node sends nothing to on-call services until it has joined its mesh.
    PagesWaitForJoin,
}

impl Planted {
    /// The bugs of files on disk, which the tests of `bellwether_store` must find.
    pub const STORAGE: [Self; 7] = [
        Self::StoredBeforeSync,
        Self::SyncErrorIgnored,
        Self::AppendedBehindPartial,
        Self::RecordTrusted,
        Self::UnknownFileDeleted,
        Self::FolderNotSynced,
        Self::DamageTakesFile,
    ];

    /// The bugs of copies that the simulation of whole nodes must find.
    pub const COPIES: [Self; 5] = [
        Self::CopyReportedBeforeSync,
        Self::CopiesNotRead,
        Self::CopiesNotCompared,
        Self::CutFeedNotContinued,
        Self::DamageNotMended,
    ];

    /// The bugs of recovering after an outage that the simulation of whole nodes must find.
    pub const OUTAGES: [Self; 2] = [Self::LostLaneKept, Self::SilentNodeForgotten];

    /// The bugs of relays between zones that the simulation of whole nodes must find.
    pub const ZONES: [Self; 4] = [
        Self::TapLiveTooEarly,
        Self::HoleForgotten,
        Self::GapNotPassedOn,
        Self::DeadRelayKeepsTurns,
    ];

    /// The bugs that lose messages around a cut, which both simulations must find.
    pub const CUTS: [Self; 3] = [
        Self::LateNodeBeginsAnew,
        Self::MissedEpochForgotten,
        Self::AbsentSeatDropped,
    ];

    /// The bugs of replays and resumes, which the simulation of whole nodes must find.
    pub const READERS: [Self; 3] = [
        Self::AbsentMemberSkipped,
        Self::UnnamedNodeSkipped,
        Self::CursorStaysAtDelivery,
    ];

    /// The bugs that take silence for good news, which the simulation of hours must find.
    pub const PROBLEMS: [Self; 4] = [
        Self::AcknowledgedAlertEnds,
        Self::AcknowledgedLossIsWell,
        Self::HostEndsForeignAlerts,
        Self::PagesWaitForJoin,
    ];

    /// The bugs of work groups.
    pub const WORK: [Self; 5] = [
        Self::JobKeyFreedByRetry,
        Self::JobDoneWhenHandedOut,
        Self::DeadLetterSkipped,
        Self::JobCreditLeaked,
        Self::JobRetryForgotten,
    ];

    /// The bugs of streams with a home that the simulation of whole nodes must find.
    pub const STREAMS: [Self; 9] = [
        Self::OwnMessageCaptured,
        Self::CapturedAgain,
        Self::StoredBeforeSync,
        Self::AnsweredBeforeCopied,
        Self::NumbersFromOneAgain,
        Self::NewestMissingInCheck,
        Self::PositionBeforeMessages,
        Self::RetryAppendedTwice,
        Self::PurgeUndoneByIndex,
    ];

    /// The bugs that the simulation of replication must find.
    pub const REPLICATION: [Self; 5] = [
        Self::AnsweredBeforeCopied,
        Self::CommittedWhileListing,
        Self::ListedWhileBehind,
        Self::RestoredFromMinority,
        Self::RestoredFromAnyCopy,
    ];

    /// The bugs of elections.
    pub const ELECTIONS: [Self; 9] = [
        Self::LongestLogWins,
        Self::VotersChangedAlone,
        Self::TwoVotersAtOnce,
        Self::EarlierDefinitionGetsVote,
        Self::EmptiedCopyKeepsId,
        Self::TermBeforeMessages,
        Self::CountsBeforeTerm,
        Self::VoteNotSynced,
        Self::ReadNotConfirmed,
    ];

    /// The bugs of elections with damaged logs, which only the model of elections must find.
    pub const DAMAGED_VOTERS: [Self; 1] = [Self::LostTailCounts];

    /// The bugs of homes with a broken disk, which the simulation of whole nodes must find.
    pub const BROKEN_DISKS: [Self; 3] = [
        Self::FailedDiskKeepsStreams,
        Self::FullDiskKeepsStreams,
        Self::HangingDiskKeepsStreams,
    ];

    /// The bugs that give a wrong answer or lose work in silence, which the simulation of whole nodes must find.
    pub const SILENT: [Self; 5] = [
        Self::ReadAcrossWrite,
        Self::WaitingWorkDropped,
        Self::RewindRepeated,
        Self::FarHomeForgotten,
        Self::CreatedBeforeJoin,
    ];
}

/// Whether `bug` is in force: never in a build without the feature `planted`.
#[cfg(not(feature = "planted"))]
#[inline(always)]
pub const fn is_planted(_bug: Planted) -> bool {
    false
}

/// The bug in force, counted from 1; 0 is none.
#[cfg(feature = "planted")]
static IN_FORCE: AtomicUsize = AtomicUsize::new(0);

/// Whether `bug` is in force.
#[cfg(feature = "planted")]
#[inline]
pub fn is_planted(bug: Planted) -> bool {
    IN_FORCE.load(Ordering::Relaxed) == bug as usize + 1
}

/// Puts a bug in force for the whole process, in place of any other.
#[cfg(feature = "planted")]
pub fn plant(bug: Option<Planted>) {
    IN_FORCE.store(bug.map_or(0, |bug| bug as usize + 1), Ordering::Relaxed);
}
