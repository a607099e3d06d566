//! The transports of this crate keep the contract.

mod backend;
mod chance;
mod relay;
mod rough;

use raft_transport_tcp::TcpTransport;

/// The transport under test.
pub(crate) type Carrier = TcpTransport;

mod plaintext {
    use std::io;

    use raft_core::Identity;
    use raft_transport_tcp::{TcpTransport, TransportConfig};

    use super::backend::Carried;
    use super::relay::relay;
    use super::rough::Rough;

    raft_conformance::transport_conformance!(Carried(bind), Rough::new(bind, relay));

    fn bind(_: Identity, listen: &str, config: TransportConfig) -> io::Result<TcpTransport> {
        TcpTransport::bind_plaintext(listen, config)
    }
}

#[cfg(feature = "tls")]
mod tls {
    use std::io;

    use raft_core::Identity;
    use raft_transport_tcp::{TcpTransport, TransportConfig};

    use super::backend::Carried;
    use super::relay::relay;
    use super::rough::Rough;

    raft_conformance::transport_conformance!(Carried(bind), Rough::new(bind, relay));

    fn bind(local: Identity, listen: &str, config: TransportConfig) -> io::Result<TcpTransport> {
        TcpTransport::bind(
            listen,
            config,
            crate::secure::authority::any_cluster(local.node),
        )
    }
}
