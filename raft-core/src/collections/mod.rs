//! Small collections that use less memory than those of the standard library, because a host has
//! many for each group.

pub(crate) mod node_map;
pub(crate) mod queue;
