//! Coverage points. A simulation that finds nothing proves little unless it has reached the rare
//! paths, so each run counts the situations listed here.

use std::collections::BTreeMap;
use std::fmt;

/// A situation's text for people: the second text if there is one, and otherwise its JSON key,
/// which must not change.
macro_rules! words {
    ($text:literal) => {
        $text
    };
    ($text:literal, $words:literal) => {
        $words
    };
}

macro_rules! situations {
    ($($name:ident = $text:literal $(=> $words:literal)?,)*) => {
        /// A coverage point: a rare situation that a long simulation should reach.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Situation {
            $(
                #[doc = words!($text $(, $words)?)]
                $name,
            )*
        }

        impl Situation {
            /// All situations.
            pub const ALL: &'static [Self] = &[$(Self::$name,)*];

            /// The situation's key in JSON output. Unlike its `Display` text, it never changes.
            pub const fn text(self) -> &'static str {
                match self {
                    $(Self::$name => $text,)*
                }
            }
        }

        impl fmt::Display for Situation {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(match self {
                    $(Self::$name => words!($text $(, $words)?),)*
                })
            }
        }
    };
}

situations! {
    LeaderCrashedWithUncommitted = "a leader crashes with entries that are not committed",
    LeaderCrashedUnsynced = "a leader crashes with entries on their way to its disk",
    FollowerCrashedUnsynced = "a follower crashes with entries on their way to its disk",
    CrashedBetweenVoteAndSync = "a node crashes with its vote on the way to the disk",
    CandidateCrashed = "a candidate crashes",
    LeaderCrashedInJoint = "a leader crashes in a joint membership",
    LeaderCrashedInTransfer = "a leader crashes while it hands over",
    CrashedWhileRestoring = "a node crashes before a received snapshot is restored",
    CrashedWhilePaused = "a paused node crashes",
    WriteTorn = "a crash tears a write between two entries",
    UnsyncedWriteSurvived = "a write that was not synced survives a crash",
    UnsyncedWriteLost = "a crash takes writes that were not synced",
    HardStateAheadOfEntries = "a crash leaves term and vote, but not the entries before them",
    BackWithReplacedTail = "a node crashes while it replaces its tail, and is back within a heartbeat interval",
    MajorityDown = "a majority of all nodes is down",
    EveryoneDown = "every node is down",
    StartedFromSnapshot = "a node starts from a snapshot",
    StartedBehindSnapshot = "a node starts with a snapshot that its log does not reach",
    StartedAsStranger = "a node without a membership starts",
    MemberMoved = "a member comes back at another address",
    MovedWhileAnotherIsAway = "a member moves while another is away",
    SuffixTruncated = "a follower truncates a conflicting suffix",
    SuffixOfTermsTruncated = "a truncated suffix spans more than one term",
    MembershipTruncated = "a truncated suffix held a membership",
    UnsyncedSuffixTruncated = "a suffix is truncated that never reached the disk",
    LeaderElected = "a leader is elected",
    TwoLeaders = "a leader is elected while an older one still leads",
    LedTwiceWithinSync = "a node is elected again before another node's disk has ended one sync",
    ElectedWhileForwarding = "a leader is elected while a write waits that was sent on to another",
    ElectedWithInheritance = "a leader inherits entries that are not committed",
    ElectedInJoint = "a leader is elected in a joint membership",
    ElectedAlone = "a single voter elects itself",
    CandidateDefeated = "a candidate is refused, or follows another"
        => "a candidate is rejected, or follows another",
    CandidateTimedOut = "a candidate's election ends without a winner",
    PreCandidateDefeated = "a pre-candidate gives up",
    DeposedByTerm = "a leader is deposed by a later term",
    SteppedDownAlone = "a leader steps down in its own term",
    DiskStalledLeader = "a leader steps down because its disk stands still",
    LeaderWithFullDisk = "the disk of a leader is nearly full",
    PreVoteRefused = "a pre-vote is refused"
        => "a pre-vote is rejected",
    VoteRefused = "a vote is refused"
        => "a vote is rejected",
    VoteIgnored = "a request for a vote is ignored under a live leader",
    InheritanceCommitted = "an entry of an earlier term is committed with one of the leader's own",
    CommittedInJoint = "a leader commits in a joint membership",
    OldAppend = "an append of an earlier term arrives",
    OldAcknowledgement = "an acknowledgement of an earlier term arrives",
    OldVoteReply = "a vote of an earlier term arrives",
    OldTimeoutNow = "an order to campaign of an earlier term arrives",
    LateTimeoutNow = "an order to campaign arrives when its sender has given up the transfer and leads on",
    AppendRejected = "an append is rejected",
    AppendOfMany = "an append carries several entries",
    MessageOutlivedSender = "a message arrives from a node that is down",
    MessageToTheDead = "a message arrives at a node that is down",
    MessageToStranger = "a message arrives at a node that does not belong to its own membership",
    FetchedForPeer = "entries for a follower are read from disk",
    FetchedForMachine = "entries for the state machine are read from disk",
    FetchPurged = "entries are wanted that are purged",
    SnapshotSent = "a snapshot is sent",
    SnapshotLost = "a snapshot is lost on its way",
    StreamCut = "the stream of a snapshot breaks when some of it has arrived",
    StreamResumed = "the stream of a snapshot goes on where it broke",
    StreamResumedAfterRestart = "the stream of a snapshot goes on after its receiver was restarted",
    StreamResumedByAnother = "the stream of a snapshot goes on from another leader",
    StreamTorn = "a crash tears the part of a snapshot that has arrived",
    StreamEndedAsStale = "the stream of a snapshot is ended, for it is of an earlier term or brings nothing",
    SnapshotToTheDead = "a snapshot arrives at a node that is down",
    SnapshotInstalled = "a received snapshot replaces a log",
    SnapshotReplacedConflict = "a received snapshot replaces entries, some of them beyond its end",
    SnapshotUnneeded = "a snapshot arrives that brings nothing",
    SnapshotOfOldTerm = "a snapshot of an earlier term arrives",
    SnapshotTakenInJoint = "a snapshot is taken in a joint membership",
    LeaderRead = "a read is answered by the leader",
    FollowerRead = "a read is answered by a follower",
    LearnerRead = "a read is answered by a node without a vote",
    ReadAcrossLeaders = "a read outlives the term in which it began",
    ReadFailed = "a read fails",
    AwaitedEntryRead = "a read waits for an entry, and reflects it",
    AwaitedEntryMissed = "a read waits in vain for an entry",
    LocalReadLags = "a local read reflects less than is known elsewhere",
    LocalReadWithoutLeader = "a local read is answered by a node that knows no leader",
    WriteOverloaded = "a write is refused as overload"
        => "a write is rejected as overload",
    WriteInTransfer = "a write is refused during a transfer"
        => "a write is rejected during a transfer",
    WriteLostItsLeader = "a write is appended, and its leader is deposed",
    WriteInAnotherTerm = "a write is refused, for the term is another than it was meant for"
        => "a write is rejected because it was meant for a different term",
    DeadlinePassed = "the deadline of a write passes after it was appended",
    ForwardOverwritten = "a write that was sent on is replaced by another leader's entry",
    ForwardLeftToSnapshot = "a write that was sent on may be in a snapshot that its node got",
    JointEntered = "a joint membership begins",
    SeveralReplaced = "a joint membership changes more than two votes at once",
    LeaderInOldHalfOnly = "a leader belongs to the old half only",
    ChangeInherited = "a change is led to its end by another leader than began it",
    ChangeRefused = "a change of membership is refused"
        => "a change of membership is rejected",
    ChangeSettled = "a change of membership is settled",
    LeaderVotedOut = "a leader without a vote retires",
    VotedOutCampaigned = "a node campaigns that its own newest membership gives no vote",
    TransferSucceeded = "a transfer of leadership succeeds",
    TransferFailed = "a transfer of leadership fails",
    LeaderPaused = "a leader is paused",
    ResumedLeaderAsked = "a leader is asked the moment it goes on after a pause",
    SeveralPaused = "several nodes are paused at once",
    LeaderCutOff = "a leader is cut off from a majority of nodes",
    OneWayCut = "a link is cut in one direction only",
    DiskStalled = "a disk stands still for longer than a leader may",
    StoppedByFullDisk = "a node stops because its disk is full",
    StoppedByFailedWrite = "a node stops because a write failed",
    LeaderStoppedByFailedSync = "a leader stops because a sync failed",
    SnapshotWithoutRoom = "a snapshot is given up because the disk is full",
    DamageFoundWhileRunning = "a node reads damage and stops"
        => "a node reads corrupt data and stops",
    DamageFoundAtStart = "a node finds damage when it starts, and does not start"
        => "a node finds corruption when it starts, and does not start",
    ForeignDiskFound = "a node finds an old image of its disk, or another node's, and does not start",
    StartedPastDamagedSnapshot = "a node starts from an older snapshot than its newest, which is damaged"
        => "a node starts from an older snapshot than its newest, which is corrupt",
    SnapshotUnreadable = "a leader cannot read the snapshot that it owes",
    LeaderLostItsDisk = "a leader loses its disk",
    DiskLostBesideDeposed = "a disk is lost while a deposed leader still has entries that nobody else has",
    EveryMachineReplaced = "the last of the machines that a group began with is replaced by an empty one",
    LostNodeReplaced = "a lost node is replaced by a new one",
    DamagedVoterBack = "a node with a damaged disk became a voter again by itself"
        => "a node with a corrupt disk became a voter again by itself",
    WipedNodeBack = "a node that came back empty is removed, added again, and has its vote",
    DamagedDuringRepair = "a node finds damage again before it is a voter again"
        => "a node finds corruption again before it is a voter again",
    StateReplacedByBackup = "a backup replaces the state of a node",
    LeaderLostInRestoration = "a leader is lost before it has ended a restoration"
        => "a leader is lost before it has ended a restore",
    SnapshotDelayed = "a snapshot waits for the end of a restoration"
        => "a snapshot waits for the end of a restore",
    RestorationLeftToSnapshot = "a snapshot is installed in the middle of a restoration"
        => "a snapshot is installed in the middle of a restore",
    CommandTooNew = "a command is refused because a member does not know it"
        => "a command is rejected because a member does not know it",
    NewCommandsUsed = "a group begins to use the commands of a newer program",
    TimeRead = "a read tells the group's time",
    ProgramTooOld = "a node joins with an old program, and stops at a command that this does not know",
    LeadersClockJumped = "a leader's clock jumps",
}

/// How often each situation has occurred.
#[derive(Clone, Debug, Default)]
pub struct Situations(BTreeMap<Situation, u64>);

impl Situations {
    pub(crate) fn cover(&mut self, situation: Situation) {
        *self.0.entry(situation).or_default() += 1;
    }

    pub(crate) fn add(&mut self, other: &Self) {
        for (situation, count) in &other.0 {
            *self.0.entry(*situation).or_default() += count;
        }
    }

    /// All situations with the number of their occurrences, which may be zero.
    pub fn counts(&self) -> impl Iterator<Item = (Situation, u64)> {
        let count = |situation: &Situation| self.0.get(situation).copied().unwrap_or(0);
        Situation::ALL
            .iter()
            .map(move |situation| (*situation, count(situation)))
    }

    /// The situations that never occurred.
    pub fn unmet(&self) -> Vec<Situation> {
        let counts = self.counts();
        counts
            .filter_map(|(situation, count)| (count == 0).then_some(situation))
            .collect()
    }
}
