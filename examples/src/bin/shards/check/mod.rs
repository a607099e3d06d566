//! Clients that write and read all the time, and the check of their results.

pub(crate) mod history;
pub(crate) mod load;
