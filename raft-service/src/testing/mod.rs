//! Runs a [`Service`](crate::Service) as a whole cluster inside a test. Start at [`TestCluster`].

mod build;
mod cluster;
mod http;
mod site;

pub use build::Build;
pub use cluster::TestCluster;
#[cfg(test)]
#[cfg(all(unix, feature = "wal", feature = "tcp"))]
pub(crate) use site::Site;
