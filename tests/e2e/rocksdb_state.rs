//! The state machine on RocksDB passes the conformance suite, and notices corrupt files and unusable backups.

use std::fs;
use std::io::Cursor;
use std::path::Path;

use bytes::Bytes;
use raft_conformance::{TestedMachine, directory};
use raft_core::checkpoint::StateDirectory;
use raft_core::id::{LogId, LogIndex, Term};
use raft_core::node::BackupDescription;
use raft_core::sessions::Sessions;
use raft_core::time::ClusterTime;
use raft_core::typed::Durable;
use raft_core::{Committed, SnapshotView, StateMachine, codec};
use raft_examples::rocks::Rocks;
use raft_test_support::{
    Cluster, cluster_test, fails, found_if_new, known_leader, sampled, succeeds,
};

type Machine = Sessions<Durable<Rocks>>;

struct Tested;

impl TestedMachine for Tested {
    type Machine = Machine;

    fn open(&self, directory: &Path) -> Machine {
        Durable::open(Rocks::open(directory).unwrap()).unwrap()
    }

    fn command(&self, number: u64) -> Vec<u8> {
        let text = |number: u64| Bytes::from(number.to_string());
        let changes = vec![
            (text(number % 7), None),
            (text(number % 11), Some(text(number))),
        ];
        codec::encode("command", &changes).unwrap()
    }

    fn state(&self, machine: &mut Machine) -> Vec<u8> {
        let rocks = machine.machine().machine();
        let values = (0..11).map(|key| rocks.get(key.to_string().as_bytes()).unwrap());
        format!("{:?}", Vec::from_iter(values)).into()
    }

    fn kills(&self) -> u64 {
        sampled(4, 200)
    }
}

raft_conformance::state_machine_conformance!(Tested);

/// Applies a command as the next entry, and returns the digest after it.
fn apply(machine: &mut Machine, number: u64) -> u128 {
    let index = machine.last_applied().map_or(0, |id| id.index.get()) + 1;
    let entry = Committed {
        id: LogId::new(Term::new(1), LogIndex::new(index)),
        time: ClusterTime::ZERO,
        command: Tested.command(number).into(),
    };
    machine.apply(&[entry]).unwrap();
    machine.digest_view().unwrap().unwrap().compute().unwrap()
}

#[test]
fn the_digest_depends_only_on_the_keys_and_values() {
    let place = directory();
    let mut machine = Tested.open(place.path());
    let digest = apply(&mut machine, 0);
    assert_ne!(apply(&mut machine, 11), digest);
    assert_eq!(apply(&mut machine, 0), digest);
}

#[test]
fn a_corrupt_file_reaches_no_snapshot() {
    let place = directory();
    apply(&mut Tested.open(place.path()), 0);
    // A new database would meet the corruption earlier, when it reads its records again.
    let mut machine = Tested.open(place.path());
    for file in fs::read_dir(machine.state_directory().unwrap().current()).unwrap() {
        let path = file.unwrap().path();
        if path.extension().is_some_and(|extension| extension == "sst") {
            let mut bytes = fs::read(&path).unwrap();
            bytes[5] ^= 1;
            fs::write(path, bytes).unwrap();
        }
    }
    let error = machine
        .snapshot()
        .unwrap()
        .write(&mut Vec::new())
        .unwrap_err();
    assert_eq!(error.corrupt_paths().unwrap(), [place.path()]);
    assert!(
        machine
            .digest_view()
            .unwrap()
            .unwrap()
            .compute()
            .unwrap_err()
            .is_corruption()
    );
}

#[cluster_test(start_paused = true)]
async fn the_checkpoint_of_a_different_machine_is_rejected() {
    let place = directory();
    let cluster = Cluster::unstarted(1);
    let node = cluster
        .start_machine(1, Tested.open(&place.path().join("own")))
        .await;
    found_if_new(&node).await;
    known_leader(&node).await;
    let other = StateDirectory::open(place.path().join("other"), |_| false).unwrap();
    let without_database = other.checkpoint(|path| fs::create_dir(path));
    let with_other_keys =
        other.checkpoint(|path| rocksdb::DB::open_default(path)?.put("zebra", ""));
    for (checkpoint, reason) in [
        (without_database, "CURRENT"),
        (with_other_keys, "different application"),
    ] {
        let mut backup = Vec::new();
        SnapshotView::from(checkpoint.unwrap())
            .write(&mut backup)
            .unwrap();
        let description = BackupDescription::of_raw(backup.as_slice(), LogIndex::FIRST).unwrap();
        let error = fails(node.restore_backup(description, Cursor::new(backup))).await;
        assert!(error.to_string().contains(reason), "{error}");
        succeeds(node.propose(Tested.command(0))).await;
    }
    succeeds(node.shutdown()).await;
}
