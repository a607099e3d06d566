//! The handles through which an application uses its data: [`Group`] and [`Groups`].
//!
//! A handle is made before its service starts, and must keep working while replicas restart and move. So it looks its
//! replica up for each call. Only `one`, `many` and `subscription` know the application's types. The rest works on
//! bytes, so that it is compiled once.
//!
//! | module | job |
//! |---|---|
//! | `one`, `untyped_group` | `Group`, and its untyped part |
//! | `many`, `untyped_groups` | `Groups`, and its untyped part |
//! | `link`, `finder` | what the service currently runs, and the replica for a write |
//! | `key` | idempotency keys |
//! | `leader` | tasks that run only on the leader |
//! | `subscription`, `contact` | the stream of applied commands, and its check that a leader is heard |
//! | `engine` | what `raft-sqlite` attaches to a handle |

mod contact;
mod engine;
mod finder;
mod key;
mod leader;
mod link;
mod many;
mod one;
mod subscription;
mod untyped_group;
mod untyped_groups;

pub use engine::Engine;
pub use key::IdempotencyKey;
pub(crate) use link::{Attachment, ServiceLink};
pub use many::Groups;
pub use one::Group;
pub use subscription::Subscription;
