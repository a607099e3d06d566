//! The files of a database, and its connections.

pub(crate) mod files;
pub(crate) mod frozen;
pub(crate) mod writer;
