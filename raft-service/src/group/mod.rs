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
mod many;
mod names;
mod one;
mod subscription;
mod target;

pub use engine::Engine;
pub use key::IdempotencyKey;
pub(crate) use link::{Attachment, ServiceLink};
pub use many::Groups;
pub use one::Group;
pub use subscription::Subscription;
