//! All replicas of a host, without threads, timers or I/O. Its driver is the event loop or the simulator. A turn is:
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
//! No turn visits all replicas. A change that concerns many, such as the end of a link, is a *host change*. A *sweep* tells it to
//! them in slices, and a replica that gets input earlier is told first.
//!
//! | file | decides |
//! |---|---|
//! | `turn` | the order of the work in a turn |
//! | `inputs` | the replica that an input belongs to |
//! | `links` | when hosts send heartbeats, and which links exist |
//! | `delegation` | when a follower delegates its election timer to the link |
//! | `relay` | which commits the link tells |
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
