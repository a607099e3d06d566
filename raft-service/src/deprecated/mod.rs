//! The predecessors of [`Group`](crate::Group) and [`Groups`](crate::Groups). Programs that use them still work.

#![expect(deprecated, reason = "the deprecated items use each other")]

mod constructors;
mod durable_replica;
mod typed_replica;
mod typed_replicas;

pub use durable_replica::DurableReplica;
pub use typed_replica::TypedReplica;
pub use typed_replicas::TypedReplicas;
