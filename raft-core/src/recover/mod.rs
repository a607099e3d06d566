//! Disaster recovery for a group that has permanently lost its quorum. This is unsafe by nature:
//! read all of this first.
//!
//! A group whose majority is gone cannot commit. That is correct as long as the majority may come
//! back. If its disks are lost, only an operator can know it. This module then rewrites the
//! membership of one survivor, offline:
//!
//! 1. Stop every node. Make a [`plan`] on each survivor's stores, a dry run that changes nothing
//!    ([`plan_read_only`]: not even a file), and compare what they hold. Choose the survivor whose
//!    last entry is the greatest (first by term, then by index). The plan says what may be lost. It
//!    also names the nodes that could form a quorum without the recovered one: those must stay off.
//! 2. Call [`force_membership`] on its stores. It begins a new recovery epoch and appends the new
//!    membership in a new term. Keep the plan: the other members need the same one.
//! 3. Other survivors keep their data and [`follow`] the plan. New nodes [`join`] it with empty
//!    stores, or start with its epoch
//!    ([`NodeBuilder::recovery_epoch`](crate::node::NodeBuilder::recovery_epoch)).
//! 4. Start every voter of the new membership.
//!
//! If the members that keep their data are a majority by themselves, nothing is lost, and the plan
//! is rejected ([`RecoverError::NotLost`]): start them together. If they cannot elect a leader
//! because one of their disks was replaced, name that member ([`RecoveryPlan::with_new_disks`]).
//!
//! # Corrupt logs
//!
//! If the logs of a majority are corrupt, each entry may still be intact somewhere. `raftctl` reads
//! the intact parts of several data directories, joins them by their checksum chain, lists what is
//! missing, and writes the result to one node's stores. That node is then the survivor of step 2.
//! `docs/reference/rare-failures.md` has the command.
//!
//! # The fence against the old majority
//!
//! A node whose data was given up may come back. Its entries, votes and membership contradict the
//! recovered group, so the members must not listen to it. Therefore the epoch is part of every
//! node's [`Identity`](crate::Identity), and nodes of different epochs reject each other in the
//! handshake like nodes of different clusters. Give such a node empty stores, and add it as a new
//! member.
//!
//! The fence keeps the old nodes out of the new group. It does not stop the old nodes. If they are
//! a majority of the old membership ([`RecoveryPlan::lost_can_decide`]), they continue as the old
//! group, and acknowledge the writes of clients that reach them. Tell your clients the epoch with
//! every answer ([`Status`](crate::node::Status) has it), and let them reject answers of an epoch
//! that is lower than one they have seen.
//!
//! # No elections by the old membership
//!
//! The epoch's number is the term of the forced membership, and greater than every earlier term. So
//! each node can tell from its own log whether it has that entry yet. Until it has, it ignores the
//! memberships in its log: it does not campaign, and it votes only for a node that has the entry.
//! Without this rule, followers that are a majority of the old membership could elect each other,
//! and a follower whose disk had once been replaced would have no vote.
//!
//! # Possible losses
//!
//! Entries that the lost nodes had committed and the survivor had not received are lost, although
//! clients were told that these commands are applied. All entries that the survivor has received
//! stay, including those that were never committed. So commands may be applied whose clients never
//! got an answer.
//!
//! # Crashes
//!
//! A crash between any two steps leaves a node that commits nothing. It can be recovered again by
//! the same plan or by a new one. The order is: the epoch, which isolates the node, then term and
//! vote, then the entry.

mod chain;
mod error;
mod file;
mod force;
mod joined;
mod open_jump;
mod plan;
mod print;
mod remains;
pub(crate) mod scan;
mod snapshots;
mod strays;
mod survey;
mod undo_restore;

pub use error::RecoverError;
#[doc(hidden)]
pub use file::{FileMember, MembershipFile};
pub use force::{follow, force_membership, join};
#[doc(hidden)]
pub use joined::JoinedLog;
pub use plan::{RecoveryPlan, plan, plan_read_only};
#[doc(hidden)]
pub use remains::Remains;
pub use survey::{Found, Uncertain};
#[doc(hidden)]
pub use undo_restore::undo_restore;
