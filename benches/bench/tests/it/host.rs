//! A write on a host. The allocations are those of the caller, and of all three event loops with their transports.

use std::path::Path;
use std::time::Duration;

use raft_core::config::Config;
use raft_core::host::{GroupInfo, Host};
use raft_core::id::GroupId;
use raft_core::membership::Membership;
use raft_kv::kv::{Change, Command, KvMachine};
use raft_store_wal::{WalConfig, open_host};
use raft_transport_tcp::{TcpTransport, TransportConfig};
use tokio::runtime::Handle;

use crate::costs::{
    CALLS, Costs, Counters, Meter, PAYLOAD_BYTES, WRITE_BYTES, assert_costs, directory_on_disk,
};

const GROUP: GroupId = GroupId::new(7);
/// No stall of the machine lasts this long.
const LONG: Duration = Duration::from_secs(60);

/// Three hosts, of which the first leads the group.
async fn start(directory: &Path) -> Vec<Host> {
    let mut config = Config::default();
    config.heartbeat_interval = Duration::from_secs(1);
    config.election_timeout = LONG;
    config.disk_stall_timeout = 2 * LONG;
    let mut hosts = Vec::new();
    let mut voters = Vec::new();
    for id in 1..=3_u64 {
        let store = open_host(directory.join(id.to_string()), &WalConfig::default()).unwrap();
        let transport =
            TcpTransport::bind_plaintext("127.0.0.1:0", TransportConfig::default()).unwrap();
        voters.push((id, transport.listen_address().to_string()));
        let host = Host::builder(id, store, transport, |_: &GroupInfo| {
            Ok(KvMachine::default())
        });
        let host = host.config(config.clone()).runtime(Handle::current());
        hosts.push(host.start().await.unwrap());
    }
    let voters = Membership::of_voters(voters).unwrap();
    let creation = hosts.first().unwrap().create(GROUP, voters);
    creation.within(LONG).await.unwrap();
    hosts
}

#[test]
fn a_write_on_a_host_costs_no_more_than_before() {
    let directory = directory_on_disk();
    let meter = Meter::new();
    let hosts = meter.runtime.block_on(start(directory.path()));
    let leader = hosts[0].node(GROUP).unwrap();
    let command = Command(vec![Change::put("key", vec![7; PAYLOAD_BYTES])]);
    let command = command.encode().unwrap();
    let counters = async || {
        let mut all = Counters::default();
        for host in &hosts {
            let counters = host.status().await.unwrap().counters;
            all.messages += counters.messages_sent;
            all.fsyncs += counters.commits;
        }
        all
    };
    let writes = async || {
        for _ in 0..CALLS {
            leader.propose(command.clone()).await.unwrap();
        }
    };
    let expected = Costs {
        allocations: 23.0,
        messages: 4.0,
        fsyncs: 3.0,
        bytes_written: WRITE_BYTES,
    };
    assert_costs("a write", expected, || meter.round(counters, writes()));
}
