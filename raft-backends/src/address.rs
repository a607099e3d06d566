//! A node's address in a configuration. Its form is checked when the configuration is read, so that
//! a typo is reported before the node starts.

use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;

use raft_core::address::AddressHost;
use serde::de::{Deserialize, Deserializer, Error as _};
use serde::ser::{Serialize, Serializer};

/// `HOST:PORT`. The host may be a name, which is looked up when the address is used.
///
/// The address for other nodes may instead have the [form of a registered
/// transport](crate::TransportName::address).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address(String);

/// A text that is not an address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not an address ({why}): write HOST:PORT, for example \"127.0.0.1:7001\"")]
pub struct InvalidAddress {
    text: String,
    why: &'static str,
}

impl Address {
    /// An address that its transport has accepted.
    pub(crate) fn checked(text: &str) -> Self {
        Self(text.to_owned())
    }

    /// The text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The host. `None` if the address has the form of a registered transport.
    pub fn host(&self) -> Option<AddressHost<'_>> {
        AddressHost::of(&self.0).ok()
    }

    /// Logs the address that a server for `callers` has bound, if this address is a host name.
    /// Warns if the name unexpectedly resolves to a loopback address.
    #[doc(hidden)]
    pub fn log_binding(&self, callers: &str, bound: SocketAddr) {
        match self.host() {
            Some(host @ AddressHost::Name(name))
                if bound.ip().is_loopback() && !host.is_loopback() =>
            {
                tracing::warn!(
                    "listening for {callers} only on the loopback address {bound}, which different machines cannot reach, \
                     because {name} resolves to it here, as a machine's own name does in Debian's /etc/hosts: listen on \
                     0.0.0.0 or on the machine's IP address, or correct that entry"
                );
            }
            Some(AddressHost::Name(_)) => {
                tracing::info!("listening for {callers} on {bound}, the address of {self}");
            }
            Some(AddressHost::Ip(_)) | None => {}
        }
    }
}

impl FromStr for Address {
    type Err = InvalidAddress;

    /// Checks the form: an IP address or a DNS name, a colon, a port from 1 to 65535, at most 255
    /// bytes.
    fn from_str(text: &str) -> Result<Self, InvalidAddress> {
        let text = text.to_owned();
        match AddressHost::of(&text) {
            Ok(_) => Ok(Self(text)),
            Err(why) => Err(InvalidAddress { text, why }),
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for Address {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        text.parse().map_err(D::Error::custom)
    }
}

impl Serialize for Address {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_has_a_host_and_a_port() {
        for good in [
            "127.0.0.1:7001",
            "db-1.example:80",
            "[::1]:9000",
            "0.0.0.0:7001",
        ] {
            assert_eq!(good.parse::<Address>().unwrap().as_str(), good);
        }
        for bad in [
            "",
            "127.0.0.1",
            ":7001",
            "host:",
            "host:0",
            "host:70000",
            "::1:80",
            "a b:1",
            "$(POD_IP):1",
        ] {
            let error = bad.parse::<Address>().unwrap_err().to_string();
            assert!(error.contains("write HOST:PORT"), "{error}");
        }
        let error = "http://a:1".parse::<Address>().unwrap_err().to_string();
        assert!(error.contains("it is a URL"), "{error}");
    }
}
