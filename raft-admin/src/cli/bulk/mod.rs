//! Work on many groups: their selection, and the one account of progress, reasons and exit code.
//!
//! A command resumes by being repeated. For each group it looks at what is there, and finds [`Outcome::Already`] if an earlier
//! run has done the work.

mod selection;
mod tally;

pub(super) use selection::{SELECTION_HELP, Selection, Selector};
pub(super) use tally::{Outcome, Summary, Tally};

pub(super) use crate::group_ref::some_of;
