//! Keeps a new build of the program from silently changing the results of old commands.
//!
//! A new build may apply a command differently, so a replica that replays its log after an upgrade
//! could diverge from the others. A log entry is *foreign* to a replica if it was in the log when
//! the current build first started. Replicas avoid replaying such entries:
//!
//! | situation | remedy |
//! |---|---|
//! | an orderly stop | a snapshot of each changed state in memory, so that the next build replays nothing |
//! | a replica without a log or a state | a snapshot from the leader, in place of the foreign entries |
//!
//! The [schedule](super::verification::schedule) of comparisons finds the differences that remain.
//!
//! `ledger` has the records of a whole process, `tracker` those of one replica, and
//! `replica/handlers/builds.rs` acts on them. `raft-service` stores the ledger, and takes the
//! snapshots. A node without a ledger does none of this.

pub(crate) mod executable;
pub(crate) mod ledger;
pub(crate) mod message;
pub(crate) mod tracker;
