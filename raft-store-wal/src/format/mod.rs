//! The bytes on disk. A segment file holds commits, a commit holds frames, and each commit begins
//! at a block boundary.

pub(crate) mod blocks;
pub(crate) mod frame;
pub(crate) mod segment;
