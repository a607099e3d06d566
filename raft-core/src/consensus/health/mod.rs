//! The health of a group: `verdict` has the rules, and `evidence` collects a core's facts for them.
//! Nothing here changes the state.

mod evidence;
pub(crate) mod verdict;
