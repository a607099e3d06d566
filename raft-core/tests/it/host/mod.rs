//! Tests of whole hosts, with stores in memory and a network within the process. Time passes only
//! when all tasks and threads wait, except in `isolation` and `threads`.

mod addresses;
mod comparisons;
mod creation;
mod deletion;
mod failures;
mod handover;
mod health;
mod identity;
mod idle;
mod isolation;
mod limits;
mod pacing;
mod passing_errors;
mod queries;
mod removal;
mod repair;
mod revisions;
mod set_aside;
mod start;
mod threads;
mod turns;
