//! Files that a state machine writes for a snapshot keep the disk reserve, and outlive neither a
//! failure nor a crash.

use std::fs;
use std::io::{self, Read};
use std::mem::ManuallyDrop;
use std::path::Path;

use bytes::Bytes;
use raft_core::checkpoint::{ScratchDirectory, StateDirectory};
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::{Committed, SnapshotView, StateMachine, StateMachineError};
use raft_test_support::{Cluster, assert_says, cluster_test, fails, found_if_new, succeeds};
use tempfile::TempDir;

const FILE_BYTES: u64 = 2 << 20;

/// Has no state but a file of zeros.
enum Exporter {
    Scratch(ScratchDirectory),
    Checkpoint(StateDirectory),
}

impl StateMachine for Exporter {
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        Ok(vec![Bytes::new(); batch.len()])
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        Ok(match self {
            Self::Scratch(directory) => {
                SnapshotView::through_file(directory, FILE_BYTES, |path| Ok(export(path)?))
            }
            Self::Checkpoint(directory) => directory.checkpoint(export_into)?.into(),
        })
    }

    fn restore(&mut self, _: &SnapshotMeta, from: &mut dyn Read) -> Result<(), StateMachineError> {
        io::copy(from, &mut io::sink())?;
        Ok(())
    }

    fn state_directory(&self) -> Option<StateDirectory> {
        match self {
            Self::Scratch(_) => None,
            Self::Checkpoint(directory) => Some(directory.clone()),
        }
    }
}

fn export(path: &Path) -> io::Result<()> {
    fs::File::create_new(path)?.set_len(FILE_BYTES)
}

fn export_into(directory: &Path) -> io::Result<()> {
    fs::create_dir(directory)?;
    export(&directory.join("database"))
}

fn count(place: &TempDir, prefix: &str) -> usize {
    let names = fs::read_dir(place)
        .unwrap()
        .map(|it| it.unwrap().file_name());
    names
        .filter(|it| it.to_string_lossy().starts_with(prefix))
        .count()
}

async fn start(cluster: &mut Cluster, machine: Exporter) {
    cluster.disks[&1].set_free_bytes(1 << 40);
    cluster.start_by(1, |it, _| it.builder(1, machine)).await;
    found_if_new(cluster.node(1)).await;
    cluster.leader().await;
    succeeds(cluster.node(1).propose("command")).await;
}

#[cluster_test(start_paused = true)]
async fn an_export_needs_room_for_its_file_and_for_the_snapshot() {
    let place = TempDir::new().unwrap();
    let directory = ScratchDirectory::open(place.path()).unwrap();
    let mut cluster = Cluster::unstarted(1);
    start(&mut cluster, Exporter::Scratch(directory)).await;
    cluster.disks[&1].set_free_bytes(cluster.config.disk_reserve + 2 * FILE_BYTES - 1);
    assert_says(fails(cluster.node(1).snapshot()).await, "disk_reserve");
    cluster.disks[&1].set_free_bytes(cluster.config.disk_reserve + 2 * FILE_BYTES);
    assert_eq!(succeeds(cluster.node(1).snapshot()).await.size, FILE_BYTES);
    assert_eq!(count(&place, ""), 0);
}

#[cluster_test(start_paused = true)]
async fn a_checkpoint_whose_copies_have_taken_the_reserve_is_removed() {
    let place = TempDir::new().unwrap();
    let directory = StateDirectory::open(place.path(), |_| false).unwrap();
    let mut cluster = Cluster::unstarted(1);
    start(&mut cluster, Exporter::Checkpoint(directory)).await;
    cluster.disks[&1].set_free_bytes(1);
    assert_says(fails(cluster.node(1).snapshot()).await, "disk_reserve");
    assert_eq!(count(&place, "checkpoint-"), 0);
}

#[cluster_test(start_paused = true)]
async fn a_start_removes_the_checkpoint_that_a_crash_has_interrupted() {
    let place = TempDir::new().unwrap();
    let directory = StateDirectory::open(place.path(), |_| false).unwrap();
    let mut cluster = Cluster::unstarted(1);
    start(&mut cluster, Exporter::Checkpoint(directory.clone())).await;
    succeeds(cluster.node(1).snapshot()).await;
    cluster.stop_node(1).await;
    let interrupted = place.path().join("checkpoint-0000000000000007");
    export_into(&interrupted).unwrap();
    start(&mut cluster, Exporter::Checkpoint(directory)).await;
    assert!(!interrupted.exists());
    assert_eq!(count(&place, "checkpoint-"), 1);
}

#[test]
fn a_failed_export_leaves_neither_its_file_nor_a_journal() {
    let place = TempDir::new().unwrap();
    let directory = ScratchDirectory::open(place.path()).unwrap();
    let view = SnapshotView::through_file(&directory, 0, |path| {
        export(path)?;
        export(&path.with_extension("journal"))?;
        Err(StateMachineError::new("interrupted"))
    });
    assert_says(view.write(&mut io::sink()).unwrap_err(), "interrupted");
    assert_eq!(count(&place, ""), 0);
}

#[test]
fn a_start_removes_scratch_files_and_no_others() {
    let place = TempDir::new().unwrap();
    fs::create_dir(place.path().join("scratch-1")).unwrap();
    let directory = ScratchDirectory::open(place.path()).unwrap();
    let left = ManuallyDrop::new(directory.copy_of(&mut "state".as_bytes()).unwrap());
    assert_eq!(fs::read(left.path()).unwrap(), b"state");
    ScratchDirectory::open(place.path()).unwrap();
    assert!(!left.path().exists());
    assert_eq!(count(&place, ""), 1);
}
