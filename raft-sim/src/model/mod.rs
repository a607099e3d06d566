//! A bounded model checker for the consensus core. It tries every interleaving of events within its bounds.
//!
//! The simulator follows a few long runs. The model check searches all short ones. It visits the states of
//! a group of consensus cores breadth first, tries every possible action in each
//! state, visits each state once, and checks every property at every step. So it reports a violation with a
//! shortest counterexample. `docs/internals/model-check.md` describes what is searched.

mod action;
mod bounds;
mod facts;
mod fingerprint;
mod network;
mod node;
mod report;
mod search;
mod start;
mod table;
mod turns;
mod world;

pub use bounds::{Bounds, NODES_MAX, Start};
pub use report::{Progress, Report, SearchEnd, Violation};

use search::Search;

use super::check::Broken;

/// Searches all traces within `bounds`, and calls `tell` regularly with the progress.
///
/// # Errors
/// The [`Violation`] with the shortest trace.
pub fn check(bounds: &Bounds, tell: &mut dyn FnMut(Progress)) -> Result<Report, Box<Violation>> {
    let search = Search::new(bounds).map_err(|broken| {
        let Broken { property, detail } = broken;
        let trace = Vec::new();
        Box::new(Violation {
            property,
            detail,
            trace,
        })
    })?;
    search.run(tell)
}
