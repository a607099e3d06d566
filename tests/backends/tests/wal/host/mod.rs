//! The store of a host.

mod adoption;
mod conformance;
mod corruption;
mod hosts;
mod model;
mod scale;
mod segments;
mod shared_log;
