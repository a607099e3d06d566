//! What the commands that work on many groups have in common: selecting the groups, showing
//! progress, and summarizing the outcomes.
//!
//! Such a command is resumed by repeating it. It checks the state of each group, and reports
//! [`Outcome::Already`] if an earlier run has done the work.

mod selection;
mod tally;

pub(super) use selection::{SELECTION_HELP, Selection, Selector};
pub(super) use tally::{Outcome, Summary, Tally};

pub(super) use crate::group_ref::some_of;
