//! The path of every write: gets the commands of each task applied exactly once, and in their order.
//!
//! The group recognises a repeated command, but applies commands in the order of its log. So a command must never enter the log before
//! an earlier one of its task that may still be sent again. Two rules ensure that:
//!
//! - A task's calls wait in one [lane], which has one attempt under way at a time.
//! - An attempt proposes the lane's first calls together, and the log takes a prefix of them. The others stay at the head of the lane.
//!
//! ```text
//! caller --> Queue --> lane of its task --> attempt --> Route::Local  --> Node
//!              |                               |    \-> Route::Remote --> a host with a replica --> Node
//!              '--- the group's session -------'
//! ```
//!
//! Different tasks share only the session, so the node decides between them in an overload.

mod attempt;
pub(crate) mod endpoint;
mod error;
mod lane;
mod local;
mod pending;
mod previous_release;
mod queue;
mod remote;
pub(crate) mod replica;
pub(crate) mod replicas;
pub(crate) mod request;
mod response;
mod route;
mod session;

pub(crate) use error::CallError;
pub(crate) use local::LocalReplica;
pub(crate) use queue::Queues;
pub(crate) use response::{CallFailure, CallFuture, FallbackSlot};
pub(crate) use route::{Call, Finder, Route};
