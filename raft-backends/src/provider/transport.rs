//! [`TransportProvider`], the trait by which a program adds its own transport, and the options that
//! it gets from the configuration.

use std::io;

use raft_core::transport::Transport;
use raft_transport_stream::TransportConfig;

use crate::address::Address;
use crate::sections::TlsSection;

/// Binds one kind of transport. [Register](crate::register_transport) it, and `transport = "NAME"`
/// selects it. The value holds the transport's own settings, which are read from the section of
/// that name.
pub trait TransportProvider: Send + Sync + 'static {
    /// Begins to listen for the other nodes. Called within a tokio runtime, at each start of a node
    /// or host.
    ///
    /// # Errors
    /// Any reason why the address or a setting cannot be used.
    fn bind(&self, options: &BindOptions<'_>) -> io::Result<Box<dyn Transport>>;

    /// Checks the form of an address in a configuration, without any I/O. The default accepts
    /// `HOST:PORT`. An address has 1 to 4,096 bytes and no control characters, which the caller has
    /// checked.
    ///
    /// # Errors
    /// A sentence that says what to write instead.
    fn check_address(&self, address: &str) -> Result<(), String> {
        match address.parse::<Address>() {
            Ok(_) => Ok(()),
            Err(error) => Err(error.to_string()),
        }
    }

    /// Whether the configuration must have a section `tls`, for [`BindOptions::tls`]. The default
    /// is `false`.
    fn needs_certificate(&self) -> bool {
        false
    }

    /// Whether outsiders can neither read nor forge messages. If not, a service warns when it
    /// starts. By default only a transport that needs a certificate is secure.
    fn is_secure(&self) -> bool {
        self.needs_certificate()
    }
}

/// The settings that all transports share.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct BindOptions<'a> {
    /// The address to listen on.
    pub listen: &'a str,
    /// The address at which the other nodes reach this one. Empty if the configuration does not
    /// tell.
    pub advertise: &'a str,
    /// The section `network`. Its own `advertise` is empty unless that has the form `HOST:PORT`.
    pub network: &'a TransportConfig,
    /// The section `tls`, if there is one.
    pub tls: Option<&'a TlsSection>,
}

impl<'a> BindOptions<'a> {
    /// Options without a certificate.
    pub fn new(listen: &'a str, network: &'a TransportConfig) -> Self {
        Self {
            listen,
            advertise: &network.advertise,
            network,
            tls: None,
        }
    }
}
