//! Finds free ports for local clusters.
//!
//! Binding to port 0 is not enough: the nodes must know each other's ports beforehand, and a node
//! that restarts needs the same port again. Tests also run in parallel. So each process reserves
//! blocks of ports below the ephemeral range.

use std::collections::VecDeque;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::process;
use std::sync::LazyLock;

use parking_lot::Mutex;
use raft_admin::failure::Failure;

const FIRST: u16 = 12_000;
const PORTS: u16 = 20_000;
const BLOCK_PORTS: u16 = 100;

/// The most blocks that one process keeps reserved: a quarter of all, so that a long-lived process
/// leaves some to the others.
const RESERVATIONS_MAX: usize = 50;

/// Returns `count` free ports of the loopback address.
///
/// A node that is down must find its port free when it comes back. So the ports are below those
/// that the system gives to outgoing connections, and no other process gets them from this function
/// while the caller runs. That reservation covers the caller's last 50 blocks of 100 ports. A
/// process gets no port twice until it has used all.
///
/// # Errors
/// [`Failure`] if there are not so many, or if other processes have reserved all 200 blocks.
pub fn free_ports(count: usize) -> Result<Vec<u16>, Failure> {
    static ALLOCATOR: LazyLock<Mutex<Allocator>> =
        LazyLock::new(|| Mutex::new(Allocator::new(process::id())));

    let mut allocator = ALLOCATOR.lock();
    allocator.take(count)
}

/// Gives out the ports of the blocks that it has reserved.
struct Allocator {
    /// The next port to try, counted from [`FIRST`].
    offset: u16,
    /// Whether this process has reserved the block that contains `offset`.
    has_reserved_block: bool,
    /// A socket on the first port of a block reserves the block. The system releases it however the
    /// process ends.
    reservations: VecDeque<UdpSocket>,
}

impl Allocator {
    /// Starts at a block that depends on the process ID, because the children of a process that has
    /// ended may still use its ports.
    fn new(process_id: u32) -> Self {
        let block = process_id % u32::from(PORTS / BLOCK_PORTS);
        Self {
            offset: u16::try_from(block).unwrap_or_default() * BLOCK_PORTS,
            has_reserved_block: false,
            reservations: VecDeque::new(),
        }
    }

    fn take(&mut self, count: usize) -> Result<Vec<u16>, Failure> {
        let candidates = (0..PORTS).filter_map(|_| self.try_next());
        let ports: Vec<u16> = candidates.take(count).collect();

        if ports.len() < count {
            return Err(Failure::new(format!(
                "there are no {count} free ports from {FIRST} to {} on this machine",
                FIRST + PORTS
            )));
        }
        Ok(ports)
    }

    /// Advances by one port, and returns it if it can be given out.
    fn try_next(&mut self) -> Option<u16> {
        let port = FIRST + self.offset;
        let begins_block = self.offset.is_multiple_of(BLOCK_PORTS);
        self.offset = (self.offset + 1) % PORTS;

        if begins_block {
            self.has_reserved_block = self.reserve(port);
            return None;
        }

        (self.has_reserved_block && is_free(port)).then_some(port)
    }

    fn reserve(&mut self, first_port: u16) -> bool {
        let Ok(socket) = UdpSocket::bind((Ipv4Addr::LOCALHOST, first_port)) else {
            return false;
        };

        if self.reservations.len() == RESERVATIONS_MAX {
            self.reservations.pop_front();
        }
        self.reservations.push_back(socket);
        true
    }
}

/// Whether the port is free for both TCP and UDP. A node may outlive the process that reserved its
/// port, and a node that uses QUIC listens only on UDP.
fn is_free(port: u16) -> bool {
    let address = (Ipv4Addr::LOCALHOST, port);
    TcpListener::bind(address).is_ok() && UdpSocket::bind(address).is_ok()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn ports_are_given_out_once() {
        let mut ports = free_ports(4).unwrap();
        ports.extend(free_ports(4).unwrap());
        ports.sort_unstable();
        ports.dedup();
        assert_eq!(ports.len(), 8);
    }

    #[test]
    fn processes_that_begin_at_one_block_share_no_port_although_nothing_listens() {
        let mut processes = [Allocator::new(7), Allocator::new(7)];

        let mut ports = BTreeSet::new();
        for turn in 0..6 {
            ports.extend(processes[turn % 2].take(70).unwrap());
        }

        assert_eq!(ports.len(), 6 * 70);
    }

    #[test]
    fn a_port_that_is_in_use_for_tcp_or_udp_is_left_out() {
        let mut allocator = Allocator::new(process::id());
        let ports = allocator.take(3).unwrap();
        let _tcp = TcpListener::bind((Ipv4Addr::LOCALHOST, ports[0])).unwrap();
        let _udp = UdpSocket::bind((Ipv4Addr::LOCALHOST, ports[1])).unwrap();

        allocator.offset = ports[0] - FIRST;

        assert_eq!(allocator.take(1).unwrap(), [ports[2]]);
    }

    #[test]
    fn a_process_reserves_a_limited_number_of_blocks() {
        let mut allocator = Allocator::new(process::id());

        let count = (RESERVATIONS_MAX + 1) * usize::from(BLOCK_PORTS);
        allocator.take(count).unwrap();

        assert_eq!(allocator.reservations.len(), RESERVATIONS_MAX);
    }
}
