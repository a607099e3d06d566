//! Keeps a changed program from misreading commands and responses (rules 254 to 259).
//!
//! A name inside `ByName` counts as a variant here.
//!
//! | module | job |
//! |---|---|
//! | `program` | the [`Shape`] and the command version of a program, and the rules by which two are compared |
//! | `record` | what a node knows: its program, the variants that are in use, and the programs of its peers |
//! | `file` | stores the record in the data directory |
//! | `sampled` | the part of the shape that only real commands show, which `sampler` takes from them |
//! | `watched` | connects a state machine with the sampler, and with the fields that its commands may lose |
//! | `startup` | compares a starting program with that file, or else with the peers |
//! | `gate` | holds back a command with a variant that was never used, or that a host lacks |
//! | `exchange` | exchanges programs with the peers, and opens the gate when the members of a group know a variant |

mod exchange;
mod file;
mod gate;
mod program;
mod record;
mod sampled;
mod sampler;
mod startup;
#[cfg(test)]
mod tests;
mod types;
mod watched;
#[cfg(test)]
mod year;

pub(crate) use exchange::{ClusterGroup, ProgramExchange};
pub(crate) use program::Program;
pub(crate) use sampler::Sampler;
pub(crate) use startup::StoredShapes;
pub use types::Shape;
pub(crate) use watched::watch;
