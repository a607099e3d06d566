//! Matches a client's URL with a server's listening address on the same machine. The two may
//! differ, as `localhost`, `127.0.0.1` and `0.0.0.0` do, but both sides must derive the same
//! channel name for the local token.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use axum::http::Uri;
use tokio::net::lookup_host;

use crate::connector::host_and_port;

/// The loopback addresses of a URL, in the order in which a client tries them. No name but
/// `localhost` counts as local.
pub(crate) async fn loopback_addresses(url: &Uri) -> Vec<SocketAddr> {
    let Ok((host, port)) = host_and_port(url) else {
        return Vec::new();
    };
    let all = match host.parse::<IpAddr>() {
        // A connection to the unspecified address reaches this machine.
        Ok(IpAddr::V4(Ipv4Addr::UNSPECIFIED)) => vec![(Ipv4Addr::LOCALHOST, port).into()],
        Ok(IpAddr::V6(Ipv6Addr::UNSPECIFIED)) => vec![(Ipv6Addr::LOCALHOST, port).into()],
        Ok(ip) => vec![(ip, port).into()],
        Err(_) if host.eq_ignore_ascii_case("localhost") => {
            let found = lookup_host((host, port)).await;
            found.map(Vec::from_iter).unwrap_or_default()
        }
        Err(_) => Vec::new(),
    };

    all.into_iter()
        .map(canonical)
        .filter(|address| address.ip().is_loopback())
        .collect()
}

pub(super) fn canonical(address: SocketAddr) -> SocketAddr {
    (address.ip().to_canonical(), address.port()).into()
}

/// The addresses at which a server may listen for the connections to `address`.
pub(super) fn listeners_for(address: SocketAddr) -> [SocketAddr; 2] {
    [address, wildcard(address)]
}

/// The address of a server that listens at this port on all addresses of the same family.
pub(super) fn wildcard(address: SocketAddr) -> SocketAddr {
    match address {
        SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, address.port()).into(),
        SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, address.port()).into(),
    }
}
