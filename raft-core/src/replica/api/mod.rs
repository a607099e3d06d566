//! The errors, results, status and events that a replica gives to its callers. [`crate::node`] exports them.

pub(crate) mod backup;
pub(crate) mod error;
pub(crate) mod events;
pub(crate) mod latency;
pub(crate) mod results;
pub(crate) mod status;
pub(crate) mod verification;
pub(crate) mod watched;
