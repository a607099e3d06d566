//! The handles of single kinds of service, which [`Group`](crate::Group) and [`Groups`](crate::Groups) combine.

mod durable_replica;
mod typed_replica;
mod typed_replicas;

pub use durable_replica::DurableReplica;
pub use typed_replica::TypedReplica;
pub use typed_replicas::TypedReplicas;
