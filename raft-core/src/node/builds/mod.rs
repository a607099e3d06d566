//! Keeps a new build of the program from changing the results of old commands unnoticed (rules 248 to 253).
//!
//! A build may apply a command differently than the one before it. A log entry is *foreign* to a replica if it was in the log
//! when the current build first started.
//!
//! | situation | remedy |
//! |---|---|
//! | an orderly stop | a snapshot of each changed state in memory, so that the next build replays nothing |
//! | a replica without a log or a state | a snapshot from the leader, in place of the foreign entries |
//! | a replica has foreign entries, or meets a member of a different build | one verification, which only warns |
//! | a service with one group has used a new command | a further one |
//!
//! Such a verification waits until all members run the same build, because two builds may have different digests of equal states.
//! For a state on disk it also waits for a command, so that idle databases stay closed.
//!
//! `ledger` has the records of a whole process, `tracker` those of one replica, and `replica/builds.rs` acts on them.
//! `raft-service` stores the ledger, and paces the snapshots and verifications. A node without a ledger does none of this.

pub(crate) mod ledger;
pub(crate) mod message;
pub(crate) mod tracker;
