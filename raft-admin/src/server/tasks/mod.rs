//! The background tasks of the admin API. Each ends when the API is dropped or its node stops.

pub(super) mod announce;
pub(super) mod autopilot;
pub(super) mod backup;
pub(super) mod host;
pub(super) mod join;
mod recovered;
