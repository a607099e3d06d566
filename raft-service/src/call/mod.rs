//! The write path: applies the commands of each task exactly once and in order, through elections, restarts and
//! overload.
//!
//! The group recognises a retried command, but applies commands in log order. So a command must never enter the log
//! before an earlier one of its task that may still be sent again. Two rules ensure that:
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
//! Different tasks share only the session, so in an overload the node decides whose commands it accepts.
//!
//! | module | job |
//! |---|---|
//! | `replica`, `replicas` | the public handles for commands as bytes, on which `Group` and `Groups` are built |
//! | `route`, `response`, `error` | a call, its future, and its error |
//! | `queue`, `lane`, `pending` | the retry loop, the calls of one task, and the retry state of one call |
//! | `attempt`, `session` | one attempt, and the ID by which the group recognises a retry |
//! | `local`, `remote` | propose in this process, or at a different host |
//! | `endpoint` | the HTTP route that serves `remote` |
//! | `previous_release` | the same exchange with a host of 0.1.8 |
//! | `request` | the HTTP request on whose behalf a call is made |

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
