//! The application and the handles of a service with many groups.

mod app;
mod in_memory;
mod replicas;

pub use app::HostApp;
pub use in_memory::TypedReplicas;
pub(crate) use replicas::IS_WRITE;
pub use replicas::Replicas;
