//! The errors of a node's methods, and the reasons why a node stops.

use std::any::Any;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use super::backup::{BackupRejection, ForeignBackup};
use crate::change::ChangeError;
use crate::config::ConfigError;
use crate::consensus::Refusal;
use crate::hard_state::Identity;
use crate::id::{LogId, LogIndex, NodeId, Term};
use crate::remedy::{KEEP_DIRECTORY, ON_A_HOST};
use crate::report::{ChangeRefusal, Fault, RecoveryError, TransferError};
use crate::state_machine::StateMachineError;
use crate::store::StoreError;

/// The reason why a node has stopped. A stopped node never resumes: start a new one.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
#[doc(alias = "Fatal")]
pub enum StopReason {
    /// [`Node::shutdown`](crate::node::Node::shutdown) was called, or every handle was dropped.
    #[error("the node was shut down")]
    Shutdown,
    /// The node has found a contradiction in the protocol's state, and continuing would have lost
    /// data.
    #[error("the node stopped to protect its data: {0}")]
    Fault(Fault),
    /// A store failed. It is unknown whether the failed operation took effect, so it is never
    /// retried.
    #[error("the node stopped because its store failed: {0}")]
    Store(Arc<StoreError>),
    /// The state machine failed or panicked.
    #[error("the node stopped because its state machine failed: {0}")]
    StateMachine(Arc<StateMachineError>),
    /// The log has commands of a later version that this program's state machine does not know. The data is
    /// intact.
    #[error(
        "the node stopped before entry {entry}: from there on the group uses commands of version {needed}, and \
         this program knows them through version {known}; start the newer program on this node"
    )]
    ProgramTooOld {
        /// The first entry that this program must not apply, or the last entry of a snapshot that it cannot
        /// use.
        entry: LogId,
        /// The version that the entry needs ([`CommandVersions`](crate::state_machine::CommandVersions)).
        needed: u16,
        /// The latest version that this program knows.
        known: u16,
    },
    /// A part of the node panicked; a store or a transport may have caused it.
    #[error("the node stopped because its {place} panicked: {message}")]
    Panicked {
        /// The part of the node.
        place: &'static str,
        /// The message of the panic.
        message: String,
    },
    /// The runtime that the builder was given ended before the node did.
    #[error("the node stopped because its runtime was shut down")]
    RuntimeGone,
    /// In a host: the replica was removed from its group, or the group was destroyed.
    #[error("the replica is deleted, because it was removed from its group, or by an operator")]
    Deleted,
}

/// The reason why [`Node::found`](crate::node::Node::found) or [`Node::bootstrap`](crate::node::Node::bootstrap) did not bootstrap a
/// group.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
#[doc(alias("BootstrapError", "InitializeError"))]
pub enum FoundError {
    /// The group exists already.
    #[error("the group exists already: there is nothing to bootstrap")]
    Exists,
    /// The initial membership has other voters too.
    #[error(
        "this node is not the only initial voter ({membership}): several initial voters bootstrap automatically when all of \
         them are running, and any other node joins an existing group"
    )]
    NotAlone {
        /// The membership in force.
        membership: String,
    },
    /// The node has stopped.
    #[error(transparent)]
    Stopped(#[from] StopReason),
    /// The membership cannot be the initial one of this node.
    #[error("the initial membership cannot be used: {0}")]
    InvalidMembership(String),
}

/// Whether a write that returned an error may still take effect. It decides whether a retry is
/// safe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The command is in no log and never will be. It is safe to propose it again.
    NeverApplied,
    /// The command may have been applied, may still be applied, or may never be applied.
    Unknown,
}

/// The reason why a proposal failed. The command may still have been applied: see
/// [`ProposeError::outcome`].
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
#[doc(alias = "ClientWriteError")]
pub enum ProposeError {
    /// This node is not the leader. Propose the command at the leader, or here again later. The
    /// sole voter of a new group leads only after [`Node::found`](crate::Node::found).
    #[error("this node is not the leader{}", hint(.leader))]
    #[doc(alias("ErrNotLeader", "ForwardToLeader"))]
    NotLeader {
        /// The node that may lead.
        leader: Option<NodeId>,
    },
    /// Leadership is being transferred to another node. Propose the command there, or here a little later.
    #[error("leadership is being transferred to node {to}")]
    Transferring {
        /// The target of the transfer.
        to: NodeId,
    },
    /// Too many proposals are waiting, or the deadline passed while the command
    /// [waited for its turn](crate::Node::propose). A leader also returns this while it loads a
    /// [restored backup](crate::Node::restore_backup) that is far ahead of its log. Retry with
    /// backoff.
    #[error("the node is overloaded: too many proposals are waiting; retry with backoff")]
    #[doc(alias = "backpressure")]
    Overloaded,
    /// The running voters that have space on their disks do not form a quorum. Propose the command again later.
    #[error(
        "no quorum has disk space: free some on node {node} or on the other voters whose disks are nearly full, \
         or start the voters that are down"
    )]
    DiskFull {
        /// A voter whose disk is nearly full, or the leader if the command was forwarded to it.
        node: NodeId,
    },
    /// The command is larger than [`crate::config::Config::entry_bytes_max`].
    #[error(
        "the command has {bytes} bytes, the limit is {bytes_max}: split it, or raise entry_bytes_max on \
         every node"
    )]
    TooLarge {
        /// The size of the command, in bytes.
        bytes: usize,
        /// The limit, in bytes.
        bytes_max: usize,
    },
    /// A member may run a program that is too old for this command. Upgrade every member, and
    /// propose the command again. See [`CommandVersions`](crate::state_machine::CommandVersions).
    #[error(
        "the command is of version {version}, and node {member} {}: start the newer program on every member first",
        knows(.known)
    )]
    TooNew {
        /// The version of the command.
        version: u16,
        /// The member that may not know it.
        member: NodeId,
        /// The latest version that the member supports. `None` if it has not reported one to the
        /// current leader.
        known: Option<u16>,
    },
    /// The state machine of this node does not know the command.
    #[error(
        "this node's program does not know the command: upgrade it before clients propose such commands"
    )]
    UnknownCommand,
    /// The node lost its leadership before the command was applied.
    #[error("leadership was lost after entry {appended} was appended; it may still commit")]
    LeadershipLost {
        /// The entry of the command.
        appended: LogId,
    },
    /// The node is not in the term that
    /// [`ProposeOptions::expected_term`](crate::node::ProposeOptions::expected_term) requires.
    #[error(
        "the command was to be proposed in term {expected}, and it is term {current}: read the state again before \
         you retry"
    )]
    TermChanged {
        /// The required term.
        expected: Term,
        /// The node's term.
        current: Term,
    },
    /// A different entry has replaced the command, so it will never be applied.
    #[error("entry {appended} was replaced by another leader's: propose the command again")]
    Overwritten {
        /// The entry that the command had.
        appended: LogId,
    },
    /// The command was forwarded to the leader, which did not answer.
    ///
    /// A follower returns this as soon as it knows a new leader, if its connection to the old
    /// leader has broken or has been silent for an election timeout. Without a new leader, it waits
    /// for two election timeouts. Its waiting reads go to a new leader at once.
    #[error("the command was sent to the leader, and no answer came: it may or may not be applied")]
    ForwardLost,
    /// The command may have been applied, but its response is not available here: this node got the
    /// entry as part of a snapshot, or the leader's answer came too late.
    #[error("entry {appended} may be applied, but its response is not known here")]
    ResponseLost {
        /// The entry of the command.
        appended: LogId,
    },
    /// The deadline passed.
    #[error("the deadline passed before the command was {}", progress(.appended))]
    TimedOut {
        /// The entry of the command, if it was appended. It may still be committed.
        appended: Option<LogId>,
    },
    /// The node has stopped.
    #[error("{reason}")]
    Stopped {
        /// The reason why the node stopped.
        reason: StopReason,
        /// Whether the command may have been appended.
        outcome: Outcome,
    },
    /// The command is the first to use an enum variant, or a field in `ByName`, and a member's
    /// program may not know it yet. Upgrade every member, and propose the command again. Only a
    /// node that `raft-service` runs checks this.
    #[error(
        "the command uses {variant}, and node {member} may not know it: start the newer program on every member first"
    )]
    NewVariant {
        /// The variant's name, such as `Command::Split`, or a list of several.
        variant: Box<str>,
        /// The member or host that may not know it.
        member: NodeId,
    },
    /// A schema migration of `raft-sqlite` has failed, so the command was not proposed. Propose it
    /// again when an operator has fixed the migration.
    #[error("{reason}")]
    Unprepared {
        /// A message that names the migration and its error.
        reason: Box<str>,
    },
}

/// The reason why a restore failed. The backup may still have replaced the state: see
/// [`RestoreError::outcome`].
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    /// This node is not the leader. Restore the backup at the leader, or here again later.
    #[error("this node is not the leader{}", hint(.leader))]
    NotLeader {
        /// The node that may lead.
        leader: Option<NodeId>,
    },
    /// Leadership is being transferred. Restore the backup on the new leader, or here if the transfer
    /// fails.
    #[error("leadership is being transferred to node {to}")]
    Transferring {
        /// The target of the transfer.
        to: NodeId,
    },
    /// A different backup is being restored.
    #[error("a different restore is in progress on this node: wait until it has ended")]
    InProgress,
    /// The backup belongs to a different cluster.
    #[error(transparent)]
    Foreign(#[from] ForeignBackup),
    /// The backup is intact, but this group's state machine, programs or disks cannot take it.
    #[error(transparent)]
    Rejected(#[from] BackupRejection),
    /// The backup cannot be read, or differs from its description.
    #[error("the backup cannot be used: {0}")]
    Data(String),
    /// The state machine could not restore the backup, according to its
    /// [check](crate::state_machine::StateMachine::restore_check).
    #[error("the state machine cannot restore the backup: {0}; the state is unchanged")]
    Unreadable(String),
    /// Leadership was lost.
    #[error("leadership was lost before the backup {}", ended(.end))]
    LeadershipLost {
        /// The entry that ends the restore, if it was appended. It may still be committed.
        end: Option<LogId>,
    },
    /// The deadline passed.
    #[error("the deadline passed before the backup {}", ended(.end))]
    TimedOut {
        /// The entry that ends the restore, if it was appended. It may still be committed.
        end: Option<LogId>,
    },
    /// The log does not hold the whole backup in order and in one term.
    #[error("the backup was not completely written to the log: {0}")]
    Incomplete(String),
    /// The caller has dropped the future.
    #[error("the caller cancelled the restore")]
    Cancelled,
    /// The node rejected an entry of the restore. [`ProposeError::DiskFull`] names a member that has no room for the
    /// backup.
    #[error("the node rejected the backup's entries: {}", for_restore(.0))]
    Refused(ProposeError),
    /// The node has stopped.
    #[error("{reason}")]
    Stopped {
        /// The reason why the node stopped.
        reason: StopReason,
        /// Whether the entry that ends the restore may have been appended.
        outcome: Outcome,
    },
}

/// The reason why a read barrier failed. Nothing was changed, so every read may be tried again.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// No leader is known, or it changed meanwhile.
    #[error("no leader confirmed the read{}", hint(.leader))]
    NotLeader {
        /// The node that may lead.
        leader: Option<NodeId>,
    },
    /// Too many reads are waiting.
    #[error("the node is overloaded: too many reads are waiting; retry with backoff")]
    Overloaded,
    /// The leader did not confirm the read in time.
    #[error("the read was not confirmed in time")]
    TimedOut,
    /// A [bounded read](crate::ReadMode::Bounded) failed, because no leader confirmed in time that
    /// this node's state is recent enough.
    #[error("no leader confirmed that this node lags at most {lag:?} behind; {}", known(.behind))]
    TooStale {
        /// The largest permitted age.
        lag: Duration,
        /// The largest possible age of this node's state, if it is known.
        behind: Option<Duration>,
    },
    /// The `lag` of a [bounded read](crate::ReadMode::Bounded) was zero. Use a linearizable read
    /// instead.
    #[error("a bounded read needs a lag of more than zero: for no lag, use a linearizable read")]
    ZeroLag,
    /// The node has stopped, or did so meanwhile.
    #[error("{0}")]
    Stopped(StopReason),
    /// A [verification](crate::node::Node::verify) has found that this node's state differs from that of a majority.
    #[error(
        "this node's state has diverged from the majority: read at a different member until this one is healed"
    )]
    Diverged,
    /// This node's state is corrupt or lost, and the node waits for a snapshot from the leader.
    #[error("this node's state is being repaired: read at a different member, or try again later")]
    Repairing,
    /// This node's program is too old to understand a committed entry, and waits for an upgrade.
    /// Only a node that `raft-service` runs does that.
    #[error(
        "this node waits for an upgrade: read at a different member, and start the program that its status names"
    )]
    Outdated,
}

/// The reason why a [subscription](crate::node::Node::subscribe) has ended. It has returned every command before that point.
///
/// | error | what to do |
/// |---|---|
/// | `Stopped` | subscribe again from `next_index` |
/// | `Purged`, `TooSlow`, `Unreadable` | try a different member, which may still have the commands; otherwise resynchronize |
/// | `Restored` | resynchronize |
///
/// To resynchronize, make a `Local` read on the member that reported the error. Copy the state
/// together with the index of its last command. Then subscribe after that index or the
/// `ReadPoint`'s, whichever is greater. Only a member that still has a restore's entries reports
/// `Restored`, so `Purged` may hide a restore.
///
/// Also resynchronize after a [recovery](crate::recover). It may drop committed entries and reuse their indexes, and no error reports
/// that. [`Node::identity`](crate::node::Node::identity) has a new epoch then.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SubscriptionError {
    /// This node no longer has the entries, or the snapshot before them that a state machine with
    /// sessions needs. Either they were removed before the subscription began, or the node has
    /// installed a snapshot from its leader, or a restore has made the log skip ahead.
    #[error(
        "this node has no commands from index {next} on, only from {first} on: subscribe on a different member, or \
         load the current state and subscribe after it"
    )]
    #[non_exhaustive]
    Purged {
        /// The first index that the subscription has not covered.
        next: LogIndex,
        /// The first index from which this node can serve a subscription at the moment.
        first: LogIndex,
    },
    /// The subscriber was too slow: it kept old data from being removed beyond its limit, or while
    /// the disk was nearly full.
    #[error(
        "the subscription fell behind at index {next}, and the node keeps at most {held_bytes_max} bytes for it, or \
         none on a full disk: subscribe on a different member, or load the current state and subscribe after it"
    )]
    #[non_exhaustive]
    TooSlow {
        /// The first index that the subscription has not covered.
        next: LogIndex,
        /// The limit, in bytes.
        held_bytes_max: u64,
    },
    /// A [backup](crate::node::Node::restore_backup) has replaced the state, so earlier commands no longer describe it.
    #[error(
        "a backup has replaced the state at entry {at}: load the current state, and subscribe after it"
    )]
    #[non_exhaustive]
    Restored {
        /// The entry at which the backup replaced the state, on every member.
        at: LogId,
    },
    /// The session table in a snapshot, or a command of a session, cannot be read.
    #[error("the subscription cannot replay the sessions: {0}; subscribe on a different member")]
    Unreadable(String),
    /// The node has stopped.
    #[error(transparent)]
    Stopped(#[from] StopReason),
    /// The node has had no leader for much longer than an election takes, or it waits for an upgrade. It may be removed or cut off,
    /// so the group may have commands that it does not get. Only the subscriptions of `raft-service` report this.
    ///
    /// Unlike the other errors, it does not end the subscription.
    #[error(
        "this node gets no commands, because it hears no leader or waits for an upgrade: subscribe on a different member"
    )]
    OutOfTouch,
}

/// The reason why a membership change failed. Unless it was rejected or aborted, it may still
/// complete.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ChangeMembershipError {
    /// The change was rejected, and nothing has changed.
    #[error(transparent)]
    Refused(ChangeRefusal),
    /// The change began, and then this node lost its leadership and did not see the change end
    /// within ten election timeouts. If the entry is committed, the next leader continues the
    /// change: check the membership there.
    #[error(
        "leadership was lost after the change had begun with entry {begun}; the next leader continues the change \
         if that entry commits"
    )]
    LeadershipLost {
        /// The first entry of the change.
        begun: LogId,
    },
    /// The change was aborted: by a different call, by the removal of a dead node, or at its deadline. Nodes that had joined already are learners.
    #[error("the change was aborted; the membership is that of entry {at}")]
    Aborted {
        /// The entry of the membership in force.
        at: LogId,
    },
    /// The node has stopped. The next leader continues a change that had begun.
    #[error("{0}")]
    Stopped(StopReason),
    /// The change was aborted, because a new voter has the data of a separately bootstrapped group. It stays a learner that gets
    /// no entries, and keeps its data.
    #[error(
        "the change was aborted, because node {node} belongs to a different group, which was bootstrapped separately: remove \
         that learner, or move its data aside, start it without a bootstrap of its own, and promote it"
    )]
    #[non_exhaustive]
    DifferentGroup {
        /// The new voter.
        node: NodeId,
    },
}

impl ChangeMembershipError {
    /// Whether the same change may succeed if it is requested again, here later or at the leader. Repeat it with
    /// [`ensure_membership`](crate::node::Node::ensure_membership), because a change that has begun may be complete by then.
    ///
    /// `false` if the change itself is wrong, if it was aborted, or if somebody must act first, for example by starting a voter.
    pub fn is_retryable(&self) -> bool {
        use ChangeError::{InProgress, Joint};
        matches!(
            self,
            Self::LeadershipLost { .. }
                | Self::Stopped(_)
                | Self::Refused(
                    ChangeRefusal::NotLeader(_)
                        | ChangeRefusal::NotReady
                        | ChangeRefusal::Invalid(InProgress { .. } | Joint)
                )
        )
    }
}

/// The reason why a leadership transfer failed, or has an unknown result.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TransferLeadershipError {
    /// The transfer failed, or was rejected.
    #[error(transparent)]
    Failed(TransferError),
    /// The node has stopped, or did so meanwhile.
    #[error("{0}")]
    Stopped(StopReason),
}

/// The reason why no snapshot was taken.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SnapshotError {
    /// The state machine has applied nothing yet.
    #[error("there is nothing to take a snapshot of: no entry was applied yet")]
    NothingApplied,
    /// A backup is being restored. No snapshot can be taken until that ends, which may take long.
    #[error("a backup is being restored: retry when the restore has ended")]
    Restoring,
    /// The snapshot could not be written. The node continues, and the log still holds everything.
    #[error("the snapshot could not be written: {0}")]
    Failed(String),
    /// The node has stopped, or did so meanwhile.
    #[error("{0}")]
    Stopped(StopReason),
    /// A [verification](crate::node::Node::verify) has found that this node's state differs from that of a majority.
    #[error(
        "this node's state has diverged from the majority, so it gives no backups or snapshots: use a different \
         member. It keeps a copy of its state before it is healed"
    )]
    Diverged,
    /// The caller's deadline has passed. A snapshot that has begun goes on.
    #[error(
        "the snapshot was not complete by its deadline: check whether the state machine or the disk hangs"
    )]
    TimedOut,
}

/// The reason why a node did not start. A failed start loses no stored data.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The configuration contradicts itself.
    #[error("invalid configuration: {0}")]
    Config(#[from] ConfigError),
    /// The initial membership does not contain the node.
    #[error(
        "node {node} is not in its own initial membership ({membership}): add it, or give no \
         initial membership to a node that joins a running group"
    )]
    NotAMember {
        /// The node.
        node: NodeId,
        /// The initial membership.
        membership: String,
    },
    /// The stores hold the data of another node, group or cluster.
    #[error(
        "the stores belong to {found}, not to {expected}: give this node its own stores, or start \
         it under the name they belong to"
    )]
    WrongIdentity {
        /// The owner of the data.
        found: Box<Identity>,
        /// The node that was to be started.
        expected: Box<Identity>,
    },
    /// The stores hold data, but the record of their owner is missing.
    #[error(
        "the stores hold data ({what}) but no identity record, so their owner is unknown; keep them for \
         inspection and bring the node back with empty stores as a new member. {ON_A_HOST}"
    )]
    NoIdentity {
        /// The data that was found.
        what: String,
    },
    /// A store failed, is in use, or is corrupt. The error names the place.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The stores are corrupt: their contents contradict each other.
    #[error(
        "the stores are corrupt: {0}{KEEP_DIRECTORY}, and do not start the node on it: bring \
         the node back with an intact copy, or as a new member with an empty directory. {ON_A_HOST}"
    )]
    Damaged(#[from] RecoveryError),
    /// The state machine has applied an entry that is not in the log.
    #[error(
        "the state machine has applied entry {machine}, which the log (through {last}) does not \
         hold: the two do not belong together, or the log has lost entries; keep the machine's \
         files, which may be the only copy of the state. If this replica is new and other members \
         have the state, give it an empty database"
    )]
    MachineAhead {
        /// The last entry that the machine has applied.
        machine: LogId,
        /// The last entry of the log.
        last: LogId,
    },
    /// The initial state belongs to a different cluster.
    #[error(transparent)]
    ForeignState(#[from] ForeignBackup),
    /// The initial state cannot be read, or differs from its description.
    #[error("the initial state cannot be used: {0}; make a new backup, or start without it")]
    InitialState(String),
    /// The state machine could not restore the initial state, according to its
    /// [check](crate::state_machine::StateMachine::restore_check).
    #[error(
        "the state machine cannot restore the initial state: {0}; the stores are still empty: start with a backup \
         that this kind of machine has written, or without it"
    )]
    UnreadableState(String),
    /// The state machine could not load its snapshot.
    #[error("snapshot {snapshot} could not be restored: {reason}")]
    Restore {
        /// The last entry of the snapshot.
        snapshot: LogId,
        /// The error of the store or the state machine.
        reason: StopReason,
    },
    /// The state machine failed or panicked when it was told the membership.
    #[error("{0}")]
    StateMachine(StopReason),
    /// The transport could not start: its address may be in use.
    #[error("the transport{} could not start: {source}", at(.address))]
    Transport {
        /// The address that it was to listen at.
        address: Option<String>,
        /// The error of the system.
        source: io::Error,
    },
    /// The system could not start a thread or a runtime.
    #[error("the node could not start its threads: {0}")]
    Thread(io::Error),
    /// A store, the transport or the state machine panicked during the start.
    #[error("the node panicked while it started")]
    Panicked,
    /// In a host: [`StateMachines::open`](crate::host::StateMachines::open) has failed.
    #[error("the state machine could not be opened: {0}")]
    MachineNotOpened(StateMachineError),
    /// The host stopped while it started its replicas.
    #[error(transparent)]
    Stopped(StopReason),
}

impl StopReason {
    /// The files of the state machine, if it has reported that its state is [corrupt](StateMachineError::corrupt).
    pub fn corrupt_paths(&self) -> Option<&[PathBuf]> {
        match self {
            Self::StateMachine(error) => error.corrupt_paths(),
            _ => None,
        }
    }

    /// Whether stored data is corrupt. If so, the stores can be [rebuilt](crate::store::Rebuild), and the
    /// node started again. If the state machine has reported the corruption, move
    /// [its files](Self::corrupt_paths) aside first.
    #[doc(alias = "is_corrupt")]
    pub fn is_damage(&self) -> bool {
        matches!(self, Self::Store(error) if error.is_damage()) || self.corrupt_paths().is_some()
    }
}

impl StartError {
    /// As [`StopReason::corrupt_paths`].
    pub fn corrupt_paths(&self) -> Option<&[PathBuf]> {
        match self {
            Self::Restore { reason, .. } | Self::StateMachine(reason) => reason.corrupt_paths(),
            Self::MachineNotOpened(error) => error.corrupt_paths(),
            _ => None,
        }
    }

    /// Whether stored data is corrupt. If so, the stores can be [rebuilt](crate::store::Rebuild), and the
    /// node started again.
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Store(error) => error.is_damage(),
            Self::Damaged(_) | Self::NoIdentity { .. } => true,
            Self::Restore { reason, .. } | Self::StateMachine(reason) => reason.is_damage(),
            Self::MachineNotOpened(error) => error.is_corruption(),
            // No stored data is corrupt, or it belongs to a different node.
            Self::Config(_)
            | Self::NotAMember { .. }
            | Self::WrongIdentity { .. }
            | Self::MachineAhead { .. }
            | Self::ForeignState(_)
            | Self::InitialState(_)
            | Self::UnreadableState(_)
            | Self::Transport { .. }
            | Self::Thread(_)
            | Self::Stopped(_)
            | Self::Panicked => false,
        }
    }
}

impl ProposeError {
    /// Whether the command may have been applied, or may still be.
    pub fn outcome(&self) -> Outcome {
        match self {
            Self::NotLeader { .. }
            | Self::Transferring { .. }
            | Self::Overloaded
            | Self::DiskFull { .. }
            | Self::TermChanged { .. }
            | Self::Overwritten { .. }
            | Self::TooNew { .. }
            | Self::NewVariant { .. }
            | Self::Unprepared { .. }
            | Self::UnknownCommand
            | Self::TooLarge { .. } => Outcome::NeverApplied,
            Self::TimedOut { appended: None } => Outcome::NeverApplied,
            Self::TimedOut { appended: Some(_) }
            | Self::LeadershipLost { .. }
            | Self::ForwardLost
            | Self::ResponseLost { .. } => Outcome::Unknown,
            Self::Stopped { outcome, .. } => *outcome,
        }
    }

    /// Whether the same command may be accepted if it is proposed again, here later or at the leader.
    ///
    /// If the [outcome](Self::outcome) is unknown, a second proposal may apply the command twice.
    pub fn is_retryable(&self) -> bool {
        !matches!(
            self,
            Self::TooLarge { .. }
                | Self::TermChanged { .. }
                | Self::UnknownCommand
                | Self::Unprepared { .. }
        )
    }

    /// Whether the command was rejected until a member is upgraded.
    #[doc(hidden)]
    pub fn is_held_back(&self) -> bool {
        matches!(self, Self::TooNew { .. } | Self::NewVariant { .. })
    }

    /// The cause to report for this attempt and the `earlier` one. The last attempt may have had no time to learn the cause again.
    #[doc(hidden)]
    #[must_use]
    pub fn after(self, earlier: Option<Self>) -> Self {
        let is_cut_short = matches!(self, Self::TimedOut { appended: None });
        earlier
            .filter(|earlier| is_cut_short && earlier.is_held_back())
            .unwrap_or(self)
    }

    pub(crate) fn refused(reason: &Refusal) -> Self {
        match *reason {
            Refusal::NotLeader(leader) => Self::NotLeader { leader },
            Refusal::Overloaded => Self::Overloaded,
            Refusal::TooLarge { bytes, bytes_max } => Self::TooLarge { bytes, bytes_max },
            // Only a read can be too stale.
            Refusal::TimedOut | Refusal::TooStale { .. } => Self::TimedOut { appended: None },
            Refusal::Transferring(to) => Self::Transferring { to },
            Refusal::DiskFull(node) => Self::DiskFull { node },
            Refusal::TermChanged { expected, current } => Self::TermChanged { expected, current },
            Refusal::TooNew {
                version,
                member,
                known,
            } => Self::TooNew {
                version,
                member,
                known,
            },
        }
    }
}

impl RestoreError {
    /// Whether the backup may have become the state, or may still.
    pub fn outcome(&self) -> Outcome {
        match self {
            Self::LeadershipLost { end: Some(_) } | Self::TimedOut { end: Some(_) } => {
                Outcome::Unknown
            }
            Self::Stopped { outcome, .. } => *outcome,
            Self::NotLeader { .. }
            | Self::Transferring { .. }
            | Self::InProgress
            | Self::Foreign(_)
            | Self::Rejected(_)
            | Self::Unreadable(_)
            | Self::Data(_)
            | Self::LeadershipLost { end: None }
            | Self::TimedOut { end: None }
            | Self::Incomplete(_)
            | Self::Cancelled
            | Self::Refused(_) => Outcome::NeverApplied,
        }
    }
}

fn hint(leader: &Option<NodeId>) -> String {
    match leader {
        Some(leader) => format!("; try node {leader}"),
        None => "; no leader is known".to_owned(),
    }
}

fn known(behind: &Option<Duration>) -> String {
    match behind {
        Some(behind) => format!("it may be {behind:?} behind"),
        None => "it is not known to have caught up since it started".into(),
    }
}

fn knows(known: &Option<u16>) -> String {
    match known {
        Some(known) => format!("knows commands through version {known}"),
        None => "has not reported its command version since the leader was elected".into(),
    }
}

fn progress(appended: &Option<LogId>) -> String {
    match appended {
        Some(id) => format!("applied; entry {id} may still commit"),
        None => "appended".into(),
    }
}

fn ended(end: &Option<LogId>) -> String {
    match end {
        Some(end) => format!("was applied; entry {end} may still make it the state"),
        None => "was completely in the log; the state is unchanged".into(),
    }
}

fn at(address: &Option<String>) -> String {
    match address {
        Some(address) => format!(" on {address}"),
        None => String::new(),
    }
}

impl ReadError {
    pub(crate) fn refused(reason: &Refusal) -> Self {
        match *reason {
            Refusal::NotLeader(leader) => Self::NotLeader { leader },
            Refusal::Overloaded | Refusal::TooLarge { .. } => Self::Overloaded,
            // Only proposals require a term or room on a disk, or have a version.
            Refusal::TimedOut
            | Refusal::TermChanged { .. }
            | Refusal::TooNew { .. }
            | Refusal::DiskFull(_) => Self::TimedOut,
            Refusal::TooStale { lag, behind } => Self::TooStale { lag, behind },
            Refusal::Transferring(to) => Self::NotLeader { leader: Some(to) },
        }
    }
}

/// The text of a rejection during a restore. `DiskFull` gets its own, because a backup, unlike a
/// command, needs room on every member.
fn for_restore(error: &ProposeError) -> String {
    match error {
        ProposeError::DiskFull { node } => format!(
            "node {node} has too little disk space for the backup and its disk_reserve: free some space there, or \
             lower disk_reserve"
        ),
        other => other.to_string(),
    }
}

/// The message of a panic.
pub(crate) fn panic_message(panic: &(dyn Any + Send)) -> String {
    if let Some(text) = panic.downcast_ref::<&str>() {
        (*text).to_owned()
    } else if let Some(text) = panic.downcast_ref::<String>() {
        text.clone()
    } else {
        "no message".to_owned()
    }
}
