//! A cluster of `kv serve` processes on this machine, for the demonstration and for tests.

mod certificates;
mod cluster;
mod ports;
mod process;
#[cfg(feature = "tcp")]
mod remote;

pub use certificates::{certified, preferred_transport};
pub use cluster::LocalCluster;
pub use ports::free_ports;
pub use process::NodeProcess;
#[cfg(feature = "tcp")]
pub use remote::RemoteServer;
