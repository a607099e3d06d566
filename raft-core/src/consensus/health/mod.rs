//! The health of a group: the rules, and the facts that one core has for them. Nothing here changes the state.

mod evidence;
pub(crate) mod verdict;
