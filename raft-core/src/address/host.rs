//! Parses the host in `HOST:PORT`, which is an IP address or a DNS name. Listen addresses and
//! members' addresses share this one rule.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// The host of an address in the form `HOST:PORT`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AddressHost<'a> {
    /// An IP address, without the zone that an IPv6 address may have.
    Ip(IpAddr),
    /// A DNS name. It may have underscores, as those of Docker Compose do, and a trailing dot.
    Name(&'a str),
}

impl<'a> AddressHost<'a> {
    /// Checks an address at which a server may listen, and returns its host. For the address of a
    /// member, use [`AddressForm::check`](super::AddressForm::check), which also rejects a
    /// wildcard.
    ///
    /// # Errors
    /// The reason, as a clause such as "it has no port".
    pub fn of(address: &'a str) -> Result<Self, &'static str> {
        if address.len() > ADDRESS_BYTES_MAX {
            return Err("it is longer than 255 bytes");
        }
        if address.contains("://") {
            return Err("it is a URL; leave out the scheme and the path");
        }

        let (host, port) = address.rsplit_once(':').ok_or("it has no port")?;
        if !matches!(port.parse::<u16>(), Ok(1..)) {
            return Err("its port is not a number from 1 to 65535");
        }

        match ip_address(host) {
            Some(ip) => Ok(Self::Ip(ip)),
            None if is_dns_name(host) => Ok(Self::Name(host)),
            None if host.parse::<Ipv6Addr>().is_ok() => Err("an IPv6 host needs brackets"),
            None => Err("its host is neither an IP address nor a DNS name"),
        }
    }

    /// Whether a server listens there on all addresses of its machine, as at `0.0.0.0`.
    pub fn is_wildcard(self) -> bool {
        matches!(self, Self::Ip(ip) if ip.to_canonical().is_unspecified())
    }

    /// Whether the host is a loopback address, or `localhost`. No other name is looked up.
    pub fn is_loopback(self) -> bool {
        match self {
            Self::Ip(ip) => ip.is_loopback(),
            Self::Name(name) => name == "localhost",
        }
    }
}

fn ip_address(host: &str) -> Option<IpAddr> {
    let Some(bracketed) = host.strip_prefix('[') else {
        return host.parse::<Ipv4Addr>().ok().map(IpAddr::V4);
    };

    let inner = bracketed.strip_suffix(']')?;
    let ip = match inner.split_once('%') {
        Some((ip, zone)) if zone.split('.').all(is_label) => ip,
        Some(_) => return None,
        None => inner,
    };
    ip.parse::<Ipv6Addr>().ok().map(IpAddr::V6)
}

fn is_dns_name(host: &str) -> bool {
    let labels = || host.strip_suffix('.').unwrap_or(host).split('.');
    // Reject a name of numbers only, because the system's resolver reads it as an IP address:
    // `127.0.0.010` as 127.0.0.8, and `10.1` as 10.0.0.1.
    let is_numeric = labels().all(is_number) && !is_container_id(host);
    labels().all(is_label) && !is_numeric
}

fn is_label(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    !text.is_empty() && text.bytes().all(is_allowed)
}

fn is_number(label: &str) -> bool {
    match label.strip_prefix("0x").or(label.strip_prefix("0X")) {
        Some(digits) => digits.bytes().all(|byte| byte.is_ascii_hexdigit()),
        None => label.bytes().all(|byte| byte.is_ascii_digit()),
    }
}

/// Whether `host` looks like Docker's default host name, which has 12 hexadecimal digits. In one of
/// 280 containers all of them happen to be decimal, so such a name must be accepted.
fn is_container_id(host: &str) -> bool {
    host.len() == 12 && host.bytes().all(|byte| byte.is_ascii_digit())
}

/// The longest address that fits into the handshake message in which a node states its address.
const ADDRESS_BYTES_MAX: usize = 255;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_is_an_ip_address_or_a_dns_name() {
        let with_port = |host| format!("{host}:7001");

        for name in [
            "a",
            "orders_kv_1",
            "kv-0.kv.default.svc.cluster.local.",
            "node.1",
            "10.0.0.1.example",
            "3f4a9c01be77",
            "304719285566",
        ] {
            let address = with_port(name);
            assert_eq!(AddressHost::of(&address), Ok(AddressHost::Name(name)));
        }

        for ip in ["10.0.0.1", "[::1]", "[fe80::1%2]", "[fe80::1%eth0.7]"] {
            let address = with_port(ip);
            let host = AddressHost::of(&address);
            assert!(matches!(host, Ok(AddressHost::Ip(_))), "{ip}: {host:?}");
        }

        for neither in [
            "",
            ".",
            "$(POD_IP)",
            "${HOST}",
            "%H",
            "{{ip}}",
            "<host>",
            "*",
            "a b",
            "a,b",
            "user@a",
            "a..b",
            ".kv",
            "bücher",
            "127.0.0.010",
            "127.0.0.1.",
            "256.0.0.1",
            "10.1",
            "0",
            "2130706433",
            "0x7f.0.0.1",
            "[a]",
            "[10.0.0.1]",
            "[::1",
            "[fe80::1%]",
            "[fe80::1%$(ZONE)]",
        ] {
            assert_eq!(
                AddressHost::of(&with_port(neither)),
                Err("its host is neither an IP address nor a DNS name"),
                "{neither}"
            );
        }
    }
}
