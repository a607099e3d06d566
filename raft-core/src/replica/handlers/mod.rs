//! The methods of [`Replica`](super::Replica), one subject in each file.

mod addresses;
mod admission;
pub(super) mod bootstrap;
mod builds;
pub(crate) mod dispatch;
mod execute;
mod first_state;
mod healing;
mod hosted;
mod inputs;
mod lineage;
mod outdated;
mod peer_requests;
mod program;
mod remedies;
mod requests;
mod restoring;
mod schedule;
mod snapshots;
mod subscribers;
mod verifying;
