//! The state machine on RocksDB, over TCP: the bytes that purging and catching up cost.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::sessions::Sessions;
use raft_core::store::SnapshotStore;
use raft_core::typed::{Durable, DurableStateMachine as _, TypedNode};
use raft_core::{Config, Membership, MembershipChange, MemoryStores, ReadMode};
use raft_examples::rocks::Rocks;
use raft_transport_tcp::{TcpTransport, TransportConfig};
use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64;
use tokio::time::timeout;

const VALUE_BYTES: u64 = 16 << 10;
const VALUES_A_COMMAND: usize = 32;
const PATIENCE: Duration = Duration::from_secs(600);

struct Member {
    node: TypedNode<Sessions<Durable<Rocks>>>,
    rocks: Rocks,
    snapshots: Arc<dyn SnapshotStore>,
    transport: TcpTransport,
    address: String,
}

/// Node 1 is the sole voter, so that no election can disturb the counts.
async fn start(id: u64, stores: &MemoryStores, path: &Path) -> Member {
    let mut network = TransportConfig::default();
    network.snapshot_chunk.0 = 256 << 10;
    (network.idle_timeout.0, network.write_timeout.0) = (PATIENCE, PATIENCE);
    let transport = TcpTransport::bind_plaintext("127.0.0.1:0", network).unwrap();
    let address = transport.listen_address().to_string();
    let mut config = Config::default();
    (config.snapshot_entries, config.trailing_entries) = (1, 0);
    (config.snapshots_retained, config.disk_stall_timeout) = (1, PATIENCE);
    let rocks = Rocks::open_with(path, without_compactions).unwrap();
    let machine = Durable::open(rocks.clone()).unwrap();
    let stores = stores.open();
    let snapshots = Arc::clone(&stores.snapshots);
    let mut builder = TypedNode::builder(id, stores, transport.clone(), machine).config(config);
    if id == 1 {
        builder = builder.initial_membership(Membership::of_voters([(1, &address)]).unwrap());
    }
    Member {
        node: builder.start().await.unwrap(),
        rocks,
        snapshots,
        transport,
        address,
    }
}

/// Each comparison of the members flushes a file, so the speed of the machine would decide whether a compaction changes the counts.
fn without_compactions() -> rocksdb::Options {
    let mut options = rocksdb::Options::default();
    options.set_disable_auto_compactions(true);
    options
}

fn value(key: u64, round: u64) -> Vec<u8> {
    let mut value = vec![0; usize::try_from(VALUE_BYTES).unwrap()];
    Pcg64::seed_from_u64(2 * key + round).fill_bytes(&mut value);
    value
}

/// Writes the keys, and waits until the log is purged.
async fn write(leader: &Member, keys: Vec<u64>, round: u64) {
    for keys in keys.chunks(VALUES_A_COMMAND) {
        let change = |key: &u64| {
            let name = Bytes::copy_from_slice(&key.to_be_bytes());
            (name, Some(value(*key, round).into()))
        };
        let command = keys.iter().map(change).collect();
        leader.node.propose(&command).await.unwrap();
    }
    let status = || async { leader.node.status().await.unwrap().raft };
    let (mut events, last) = (leader.node.events(), status().await.last.index);
    while status().await.purged < last {
        timeout(PATIENCE, events.next()).await.unwrap();
    }
}

/// Adds node 2, and returns the bytes that it has received when it has caught up.
async fn catch_up(leader: &Member, member: &Member) -> u64 {
    let change = MembershipChange::new().add_learner(2, &member.address);
    leader.node.change_membership(change).await.unwrap();
    let read = ReadMode::AtLeast(leader.node.status().await.unwrap().raft.last.index);
    let caught_up = async { while member.node.read_barrier(read).await.is_err() {} };
    timeout(PATIENCE, caught_up).await.unwrap();
    member.transport.stats().bytes_received
}

/// The sizes of all files, by inode, so that hard links count once.
fn files(path: &Path) -> BTreeMap<u64, u64> {
    let items = fs::read_dir(path).into_iter().flatten().flatten();
    let found = items.flat_map(|item| match item.metadata() {
        Ok(found) if found.is_file() => BTreeMap::from([(found.ino(), found.len())]),
        _ => files(&item.path()),
    });
    found.collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_lags_receives_little_more_than_what_changed() {
    // `bench --large-state` measures more.
    let state = 48 << 20;
    let (keys, root) = (0..state / VALUE_BYTES, tempfile::tempdir().unwrap());
    let (stores, path) = ([(); 2].map(|()| MemoryStores::new()), root.path());
    let leader = start(1, &stores[0], &path.join("1")).await;
    leader.node.found().await.unwrap();
    write(&leader, keys.clone().collect(), 0).await;
    let purging = leader.snapshots.list().unwrap()[0].size;

    let member = start(2, &stores[1], &path.join("2")).await;
    let when_empty = catch_up(&leader, &member).await;
    let change = MembershipChange::new().remove(2);
    leader.node.change_membership(change).await.unwrap();
    member.node.shutdown().await.unwrap();
    drop(member);
    write(&leader, keys.clone().step_by(100).collect(), 1).await;
    let member = start(2, &stores[1], &path.join("2")).await;
    let when_lagging = catch_up(&leader, &member).await;

    let disk = ["1", "2"].map(|node| files(&path.join(node)).values().sum::<u64>());
    println!("bytes: state {state}, to purge {purging}, to an empty member {when_empty},");
    println!("to a lagging member {when_lagging}, on the disks {disk:?}");
    for key in keys {
        let expected = value(key, u64::from(key % 100 == 0));
        assert!(member.rocks.get(&key.to_be_bytes()).unwrap() == Some(expected));
    }
    assert!(purging < 100 && when_empty > state);
    // The bytes that are on their way when the member reports its files: at most the buffers of both sockets.
    assert!(when_lagging < state / 20 + (32 << 20));
    assert!(disk[1] < state + state / 5);
}

#[test]
fn a_checkpoint_that_fails_is_declined_and_the_next_one_succeeds() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("state");
    let away = root.path().join("away");
    let mut rocks = Rocks::open(&path).unwrap();

    fs::rename(&path, &away).unwrap();
    fs::write(&path, "no checkpoint can be made below a file").unwrap();
    let declined = rocks.snapshot().unwrap().write(&mut Vec::new());
    assert!(declined.unwrap_err().to_string().contains("declines"));

    fs::remove_file(&path).unwrap();
    fs::rename(&away, &path).unwrap();
    rocks.snapshot().unwrap().write(&mut Vec::new()).unwrap();
}
