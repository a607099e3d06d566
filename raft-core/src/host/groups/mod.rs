//! All replicas of a host, and every decision about them. This code has no threads, timers or I/O:
//! a [`Driver`] provides those, and is either the event loop or the simulator. The driver works in
//! *turns*, each of which handles all waiting input:
//!
//! ```text
//! set_time
//! inputs: receive, report, input, create, ...
//! wake
//! settle, and again after any further report
//! end_turn
//! until there is a stop_reason, come back by the deadline
//! ```
//!
//! A host may have 100,000 groups, so no turn visits all replicas. A change that concerns many,
//! such as a link that goes down, is a *host change*. A *sweep* passes it to them one *slice* (a
//! bounded number of replicas) per turn, and a replica that gets input earlier is told first.
//!
//! The files use these further terms:
//!
//! - A *neighbor* is a host that shares a group with this one. The two have a *link*, which carries
//!   heartbeats and *notices*: small reliable messages about single groups.
//! - A follower *delegates* when it stops its election timer, and relies on the link.
//! - A replica's *origin* is what it was created from, and a *tombstone* says why it was deleted.
//!   The host's *catalog* stores one of the two for each group.
//! - A deleted replica is *set aside* if the host keeps a copy of it.
//! - The *internal* group stores the cluster directory, and is hidden from users.
//!
//! | file | decides |
//! |---|---|
//! | `turn` | the order of the work in a turn |
//! | `inputs` | the replica that an input belongs to |
//! | `links` | when hosts send heartbeats, and which links exist |
//! | `delegation` | when a follower delegates its election timer to the link |
//! | `relay` | which commit indexes travel in the link's heartbeats |
//! | `lifecycle/` | how a replica is created, started, stopped, repaired and deleted |
//! | `deletion` | whether a replica is deleted, and what becomes of its data |
//! | `pacing` | when an election, a creation or a retry has its turn |
//! | `overload` | how a host waits longer and begins less while messages queue up |
//! | `handover` | which host should lead a group |
//! | `health` | the health verdict of each replica |
//! | `layer` | what a cluster's directory learns about the replicas |
//! | `budget` | each group's share of memory and bandwidth |
//! | `space` | when logs are purged and disk space is reclaimed |

mod agenda;
mod budget;
mod comparisons;
mod copy_index;
mod delegation;
mod deletion;
mod driver;
mod handover;
mod health;
mod inputs;
mod layer;
mod lifecycle;
mod links;
mod neighbor;
mod overload;
mod pacing;
mod permits;
mod queries;
mod relay;
mod slots;
mod space;
mod state;
mod turn;
mod verdicts;

pub use driver::{Driver, Parts};
pub use layer::{FormerReplica, Holding, ReplicaView, Survey};
pub use lifecycle::callers::{Awaited, HostAnswer, HostCallers};
pub(super) use state::MEMBERS_MAX;
pub use state::{Groups, Settings};
