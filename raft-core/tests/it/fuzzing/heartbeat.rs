//! Fuzzes the link between hosts. The input is the heartbeats that host 2 sends to host 1. Host 1
//! leads group 1, and group 2 waits for its first election.
//!
//! ```text
//! for each heartbeat: | hundredths of a second since the one before (1) | length (2) | bytes |
//! ```
//!
//! A receiver's boot ID of zero is replaced by the right one, without which no notice is handled.

use std::ops::Range;
use std::time::Duration;

use raft_core::host::GroupInfo;
use raft_core::id::{GroupId, NodeId};
use raft_core::membership::Membership;
use raft_core::memory::MemoryHostStores;
use raft_core::transport::Inbound;

use super::host::{pass, start};

/// The position of the receiver's boot ID. A heartbeat begins with that of its sender.
const HEARS: Range<usize> = 25..33;
/// The position of the number of acknowledged notices.
const ACKNOWLEDGED: Range<usize> = 33..41;

/// Returns whether the host has acknowledged a notice.
pub(crate) fn run(mut input: &[u8]) -> bool {
    let stores = MemoryHostStores::new();
    let mut host = start(stores.open()).unwrap();
    let led = Membership::new([(1, "a")], [(2, "b")]).unwrap();
    let waiting = Membership::of_voters([(1, "a"), (2, "b")]).unwrap();
    for (group, members) in [(1, led), (2, waiting)] {
        host.create(GroupInfo::new(GroupId::new(group), ""), members)
            .unwrap();
    }
    pass(&mut host, Duration::ZERO);
    while let Some(([pause, low, high], rest)) = input.split_first_chunk() {
        let length = usize::from(u16::from_le_bytes([*low, *high])).min(rest.len());
        let mut data = rest[..length].to_vec();
        input = &rest[length..];
        pass(&mut host, Duration::from_millis(10 * u64::from(*pause)));
        if data.get(HEARS) == Some(&[0; 8]) {
            data[HEARS].copy_from_slice(&host.driver.heartbeat[..8]);
        }
        host.receive(Inbound::HostMessage {
            from: NodeId::new(2),
            data: data.into(),
        });
        pass(&mut host, Duration::ZERO);
    }
    let has_acknowledged = host.driver.heartbeat[ACKNOWLEDGED] != [0; 8];
    drop(host);
    start(stores.open()).expect("a host starts on what it has stored");
    has_acknowledged
}
