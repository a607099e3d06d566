//! The transport of this crate keeps the contract.

#[path = "../../../../raft-transport-tcp/tests/it/conformance/backend.rs"]
mod backend;
#[path = "../../../../raft-transport-tcp/tests/it/conformance/chance.rs"]
mod chance;
#[path = "../../../../raft-transport-tcp/tests/it/conformance/rough.rs"]
mod rough;
mod router;

use raft_transport_quic::QuicTransport;

/// The transport under test.
pub(crate) type Carrier = QuicTransport;

mod quic {
    use std::io;

    use raft_core::Identity;
    use raft_core::units::HumanDuration;
    use raft_transport_quic::{QuicTransport, TransportConfig};

    use super::backend::Carried;
    use super::rough::Rough;
    use super::router::route;

    raft_conformance::transport_conformance!(Carried(bind), Rough::new(bind_impatient, route));

    fn bind(local: Identity, listen: &str, config: TransportConfig) -> io::Result<QuicTransport> {
        QuicTransport::bind(
            listen,
            config,
            crate::quic::authority::any_cluster(local.node),
        )
    }

    /// Detects lost datagrams quickly, because silence is the only sign of them.
    fn bind_impatient(
        local: Identity,
        listen: &str,
        mut config: TransportConfig,
    ) -> io::Result<QuicTransport> {
        config.keepalive = HumanDuration::from_millis(1_000);
        config.idle_timeout = HumanDuration::from_millis(5_000);
        bind(local, listen, config)
    }
}
