//! Keeps a changed program from misreading commands and responses.
//!
//! Commands are stored by position, without names, so a moved variant or a changed type would silently decode as
//! something else. A program's *shape* says what each position means, and is read from the types' `Deserialize`. A node
//! records its shape, and does not start with a program whose shape conflicts with it. During a rolling upgrade, a
//! command with a new variant waits until every member knows it.
//!
//! A name inside `ByName` counts as a variant here.
//!
//! | module | job |
//! |---|---|
//! | `types` | the [`Shape`], and the comparison of two shapes |
//! | `program` | the shape, the command version and the retired fields of a program |
//! | `record`, `file` | what a node knows and stores: its program, the variants in use, and its peers' programs |
//! | `startup` | compares a starting program with that record, or else with the peers |
//! | `gate` | holds back a command with a variant that was never used, or that a host lacks |
//! | `exchange` | announces the program to the peers, and opens the gate when a group's members know a variant |
//! | `sampled`, `sampler` | the part of the shape that only real commands reveal |
//! | `watched` | connects a state machine with the sampler, and with the fields that its commands may lose |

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

pub(crate) use exchange::{ClusterGroup, ProgramExchange};
pub(crate) use program::Program;
pub(crate) use sampler::Sampler;
pub(crate) use startup::StoredShapes;
pub use types::Shape;
pub(crate) use watched::watch;
