//! The typed handle of a group, and that of all groups of a cluster.
//!
//! Only `one`, `many`, `state` and `subscription` know the types of the application. The rest works on bytes, so that it is
//! compiled once.

mod contact;
mod engine;
mod finder;
mod key;
mod leader;
mod link;
mod machines;
mod many;
mod names;
mod new_database;
mod one;
mod outlived;
mod remote;
mod state;
mod subscription;
mod target;

pub use engine::Engine;
pub use key::IdempotencyKey;
pub(crate) use link::{Attachment, Link};
pub use machines::Opening;
pub(crate) use machines::{Machines, STATES, state_bytes};
pub use many::Groups;
pub use one::Group;
pub(crate) use outlived::set_aside_outlived;
pub(crate) use remote::routes as remote_routes;
pub use state::{Machine, OnDisk, TypedState};
pub use subscription::Subscription;
