//! The errors of a recovery.

use crate::codec::CodecError;
use crate::hard_state::Identity;
use crate::id::{LogId, LogIndex, NodeId, RecoveryEpoch};
use crate::remedy::ON_A_HOST;
use crate::report::RecoveryError;
use crate::store::StoreError;

/// The reason why a recovery plan was rejected, or was not carried out completely. It is safe to
/// repeat the call.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RecoverError {
    /// The node was never started on these stores.
    #[error(
        "the stores are empty: there is nothing to recover; start the node with an initial membership"
    )]
    Empty,
    /// The stores hold data, but the record of their owner is missing.
    #[error(
        "the stores hold data but no identity record, so their owner is unknown: use a different survivor"
    )]
    NoIdentity,
    /// No membership was ever stored: the node had not joined the group yet.
    #[error(
        "the stores hold no membership: node {0} had not joined the group; use a different survivor"
    )]
    NoMembership(NodeId),
    /// The new membership does not contain the node whose data is recovered.
    #[error(
        "node {node} is not a voter of the new membership ({membership}): its data would be lost, name it as a voter"
    )]
    NotAVoter {
        /// The owner of the stores.
        node: NodeId,
        /// The requested membership.
        membership: String,
    },
    /// The members that keep their data form a quorum.
    #[error(
        "the group is not lost if nodes {kept} have their data, because they are a majority: start them together; \
         if one of their disks is lost or was replaced, name that node"
    )]
    NotLost {
        /// Those members, with their addresses.
        kept: String,
    },
    /// The new membership is a joint one, or an intermediate step of a membership change.
    #[error("the new membership ({0}) is part of an unfinished change: name the final members")]
    Unsettled(String),
    /// The node was stopped while a backup was being restored, so it cannot send a snapshot to the
    /// other voters of the new membership.
    #[error(
        "a backup was being restored, and node {0} can send no snapshot until a quorum has ended that restore: \
         recover it as the only voter, and add the others afterwards"
    )]
    WithinRestore(NodeId),
    /// The stores have changed since the plan was made, or it was made on other stores.
    #[error(
        "the plan is for different stores or is out of date: it was made on {planned}, and the stores now have \
         {found}; make a new plan"
    )]
    Overtaken {
        /// The last entry that the plan found.
        planned: String,
        /// The last entry that is there now.
        found: String,
    },
    /// A later recovery has taken place.
    #[error(
        "the plan begins epoch {planned}, the stores are of epoch {found} already: make a new plan"
    )]
    OlderEpoch {
        /// The epoch of the plan.
        planned: RecoveryEpoch,
        /// The epoch of the stores.
        found: RecoveryEpoch,
    },
    /// The stores belong to a different group or cluster than the plan.
    #[error("the stores belong to {found}, the plan is of {planned}")]
    Stranger {
        /// The identity in the plan.
        planned: Box<Identity>,
        /// The identity in the stores.
        found: Box<Identity>,
    },
    /// The node is to join with empty stores, but has data.
    #[error("node {0} has data of the group: let it follow the plan with that data")]
    NotEmpty(NodeId),
    /// The node is to [follow](super::follow) the plan, but has more entries than the node that was
    /// recovered.
    #[error(
        "node {node} holds entries through {last}, the plan only through {planned}: recover node {node} instead, or move \
         its directory aside and start it on an empty one. {ON_A_HOST}"
    )]
    Ahead {
        /// The owner of the stores.
        node: NodeId,
        /// Its last entry.
        last: LogId,
        /// The last entry that the plan found.
        planned: LogId,
    },
    /// A directory does not have the same history as the others whose logs are to be joined.
    #[error("{directory} does not fit the other directories: {reason}; leave it out")]
    NotJoinable {
        /// The directory.
        directory: String,
        /// The difference.
        reason: String,
    },
    /// The directories have neither an intact snapshot nor the first entry, so no state can be
    /// computed from them.
    #[error(
        "no intact snapshot was found, and neither was the first entry: add the directories of other members, or \
         restore a backup"
    )]
    NoBeginning,
    /// The stores cannot go back to the state before a restore.
    #[error("no restore was undone at entry {end}: {reason}")]
    #[non_exhaustive]
    NotUndone {
        /// The index that was given as the end of the restore.
        end: LogIndex,
        /// The obstacle and the remedy, as human-readable text.
        reason: &'static str,
    },
    /// A store failed, is in use, or is corrupt. The error names the place.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The stored parts do not fit together.
    #[error("the stores are corrupt: {0}; use a different survivor")]
    Damaged(#[from] RecoveryError),
    /// The new membership is too large to be stored.
    #[error(transparent)]
    Codec(#[from] CodecError),
}
