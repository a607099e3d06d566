//! Methods of the handle with their options and results, one subject in each file.

mod caught_up;
mod found;
mod leader;
mod members;
pub(super) mod propose;
mod stamped;
pub(super) mod subscription;
mod verify;
