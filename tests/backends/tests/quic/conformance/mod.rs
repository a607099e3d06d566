//! The transport of this crate keeps the contract.

#[path = "../../tcp/conformance/backend.rs"]
mod backend;
#[path = "../../tcp/conformance/chance.rs"]
mod chance;
#[path = "../../tcp/conformance/rough.rs"]
mod rough;
mod router;

use std::io;

use raft_core::Identity;
use raft_core::units::HumanDuration;

use self::backend::Carried;
use self::rough::Rough;
use self::router::route;
use crate::quic::kind::{Carrier, TransportConfig, bind};
use crate::quic::unhurried;

raft_conformance::full_transport_conformance!(
    Carried(bind),
    rough = Rough::new(bind_impatient, route),
    hosts = Carried(|at, config, local| bind(at, unhurried(config), local))
);

/// Detects lost datagrams quickly, because silence is the only sign of them.
fn bind_impatient(at: &str, mut config: TransportConfig, local: Identity) -> io::Result<Carrier> {
    config.keepalive = HumanDuration::from_millis(1_000);
    config.idle_timeout = HumanDuration::from_millis(5_000);
    bind(at, config, local)
}
