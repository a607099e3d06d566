//! The providers of the transports `tls`, `quic`, `grpc` and `tcp`. Each binds its adapter crate's
//! transport with the options from the configuration.

use std::io;

use raft_core::transport::Transport;

use crate::provider::{BindOptions, TransportProvider};

#[cfg(feature = "tls")]
pub(super) struct Tls;

#[cfg(feature = "tls")]
impl TransportProvider for Tls {
    fn bind(&self, options: &BindOptions<'_>) -> io::Result<Box<dyn Transport>> {
        let network = options.network.clone();
        let transport =
            raft_transport_tcp::TcpTransport::bind(options.listen, network, certificate(options)?)?;
        Ok(Box::new(transport))
    }

    fn needs_certificate(&self) -> bool {
        true
    }
}

#[cfg(feature = "quic")]
pub(super) struct Quic;

#[cfg(feature = "quic")]
impl TransportProvider for Quic {
    fn bind(&self, options: &BindOptions<'_>) -> io::Result<Box<dyn Transport>> {
        let network = options.network.clone();
        let transport = raft_transport_quic::QuicTransport::bind(
            options.listen,
            network,
            certificate(options)?,
        )?;
        Ok(Box::new(transport))
    }

    fn needs_certificate(&self) -> bool {
        true
    }
}

/// Mounted in the service if there is one, and otherwise on a port of its own.
#[cfg(feature = "grpc")]
pub(crate) struct Grpc(pub(crate) Option<raft_transport_grpc::RaftService>);

#[cfg(feature = "grpc")]
impl TransportProvider for Grpc {
    fn bind(&self, options: &BindOptions<'_>) -> io::Result<Box<dyn Transport>> {
        use raft_transport_grpc::GrpcTransport;

        let network = options.network.clone();
        let tls = certificate(options)?;
        let transport = match &self.0 {
            Some(service) => GrpcTransport::mounted(service, options.listen, network, tls)?,
            None => GrpcTransport::bind(options.listen, network, tls)?,
        };
        Ok(Box::new(transport))
    }

    fn needs_certificate(&self) -> bool {
        true
    }
}

#[cfg(feature = "tcp")]
pub(super) struct Tcp;

#[cfg(feature = "tcp")]
impl TransportProvider for Tcp {
    fn bind(&self, options: &BindOptions<'_>) -> io::Result<Box<dyn Transport>> {
        let network = options.network.clone();
        let transport = raft_transport_tcp::TcpTransport::bind_plaintext(options.listen, network)?;
        Ok(Box::new(transport))
    }
}

#[cfg(any(feature = "tls", feature = "quic"))]
fn certificate(options: &BindOptions<'_>) -> io::Result<crate::sections::TlsSection> {
    let missing = || io::Error::new(io::ErrorKind::InvalidInput, "the section [tls] is missing");
    options.tls.cloned().ok_or_else(missing)
}
