//! A host rejects the heartbeats and notices of a host that is too old (revision 0 of the link).
//! Host 2 sends them to host 1.

use std::time::Duration;

use raft_core::codec;
use raft_core::host::{GroupInfo, LinkState};
use raft_core::id::{LogId, LogIndex, Term};
use raft_core::internal::sim::Groups;
use raft_core::memory::MemoryHostStores;
use raft_core::transport::Inbound;
use raft_test_support::{cluster_test, group, id, members};

use crate::fuzzing::host::{Io, pass, start};
use crate::node::load_progress::Log;

/// The end of a heartbeat: three flags, and the revision if the sender has that field.
const REVISION_0: &[u8] = &[1, 1, 0];
const REVISION_1: &[u8] = &[1, 1, 0, 1];

const REMEDY: &str = "upgrade to 0.1.8 first";

/// Host 1, whose group 1 waits for the vote of host 2.
fn waiting_host() -> Groups<Io> {
    let mut host = start(MemoryHostStores::new().open()).unwrap();
    host.create(GroupInfo::new(group(1), ""), members(2))
        .unwrap();
    pass(&mut host, Duration::ZERO);
    host
}

/// Delivers a heartbeat with one encoded notice. It names the receiver's boot ID, so it is valid
/// but for its revision.
fn deliver(host: &mut Groups<Io>, round: u64, notice: &[u8], end: &[u8]) {
    let boot: u64 = codec::decode("boot id", &host.driver.heartbeat[..8]).unwrap();
    let boot_generation_round = [5, 0, round];
    let acknowledged_first_count = [0_u64, 0, 1];
    let head = (boot_generation_round, Some(boot), acknowledged_first_count);
    let head = codec::encode("heartbeat", &head).unwrap();

    host.receive(Inbound::HostMessage {
        from: id(2),
        data: [&head, notice, end].concat().into(),
    });
    pass(host, Duration::from_millis(10));
}

/// The notice that creates group 2.
fn invitation() -> Vec<u8> {
    let since = LogId::new(Term::new(1), LogIndex::FIRST);
    let origin = codec::encode("origin", &("", 0_u64, since, Some(members(2)))).unwrap();
    codec::encode("notice", &(2_u64, 3_u32, origin)).unwrap()
}

#[cluster_test(
    host = "only hosts have links",
    memory = "it needs only a process with its own log"
)]
async fn a_host_of_revision_0_is_reported_once_and_gets_no_link_until_its_upgrade() {
    let log = Log::collect();
    let mut host = waiting_host();

    for round in 1..=200 {
        deliver(&mut host, round, &invitation(), REVISION_0);
        assert_eq!(host.status().peers[0].link, LinkState::Down);
    }
    assert!(host.summary(group(2)).is_none());
    assert_eq!(log.lines_with(REMEDY).len(), 1);

    deliver(&mut host, 201, &invitation(), REVISION_1);
    assert_eq!(host.status().peers[0].link, LinkState::Up);
    assert!(host.summary(group(2)).is_some());
    assert_eq!(log.lines_with(REMEDY).len(), 1);

    // A rollback is reported again.
    deliver(&mut host, 202, &invitation(), REVISION_0);
    assert_eq!(log.lines_with(REMEDY).len(), 2);
}

#[test]
fn the_retired_notice_of_a_destruction_erases_nothing() {
    let mut host = waiting_host();
    let destroyed = codec::encode("notice", &(1_u64, 7_u32, None::<u64>, 0_u64)).unwrap();

    deliver(&mut host, 1, &destroyed, REVISION_1);

    assert_eq!(host.status().peers[0].link, LinkState::Up);
    assert!(host.replica(group(1)).is_some());
}
