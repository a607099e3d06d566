//! Hosts bound their logs, and they and lone nodes free a full disk on every store, without further writes.

#![cfg(all(feature = "redb", feature = "wal"))]

use std::path::Path;

use raft_backends::{StoreConfig, StoreKind};
use raft_core::Config;
use raft_core::host::{GroupInfo, Host, HostLimits};
use raft_core::id::{GroupId, LogIndex};
use raft_core::memory::Network;
use raft_core::store::{DirectoryPerGroup, HostStore};
use raft_core::units::ByteSize;

use crate::common::{Last, until, voters};

const IDLE: u64 = 1;
/// Each has less than the MiB for which a lone node takes a snapshot on a full disk.
const BUSY: [u64; 6] = [2, 3, 4, 5, 6, 7];
const COMMAND_BYTES: usize = 100 << 10;
const MIB: u64 = 1 << 20;

fn store(kind: StoreKind, directory: &Path) -> StoreConfig {
    let mut store = StoreConfig::new(kind, directory);
    store.wal.segment = ByteSize(256 << 10);
    store
}

async fn start(store: Box<dyn HostStore>, log_bytes_max: u64, disk_reserve: u64) -> Host {
    let mut limits = HostLimits::default();
    limits.log_bytes_max = log_bytes_max;
    let mut config = Config::default();
    config.disk_reserve = disk_reserve;
    let transport = Box::new(Network::new().transport(1));
    let machines = Box::new(|_: &GroupInfo| Ok(Last::default()));
    let host = Host::builder_boxed(1, store, transport, machines);
    host.limits(limits).config(config).start().await.unwrap()
}

/// Writes about 5 MiB of logs for states of one byte.
async fn fill(store: Box<dyn HostStore>) {
    let host = start(store, u64::MAX, 0).await;
    host.create(GroupId::new(IDLE), voters(1)).await.unwrap();
    for group in BUSY {
        let node = host.create(GroupId::new(group), voters(1)).await.unwrap();
        for bytes in [COMMAND_BYTES; 8].into_iter().chain([1]) {
            until(
                async || node.propose("x".repeat(bytes)).await,
                Result::is_ok,
            )
            .await
            .unwrap();
        }
    }
    host.shutdown().await.unwrap();
}

async fn has_purged(host: &Host, group: u64) -> bool {
    let Some(node) = host.node(GroupId::new(group)) else {
        return false;
    };
    node.status().await.unwrap().raft.purged > LogIndex::ZERO
}

async fn the_long_logs_are_purged_above_the_limit(open: impl Fn(&Path) -> Box<dyn HostStore>) {
    let directory = raft_conformance::directory();
    fill(open(directory.path())).await;
    let host = start(open(directory.path()), MIB / 2, 0).await;
    for group in BUSY {
        until(async || has_purged(&host, group).await, |it| *it).await;
    }
    assert!(!has_purged(&host, IDLE).await);
    host.shutdown().await.unwrap();
}

#[tokio::test]
async fn the_long_logs_are_purged_above_the_limit_in_redb() {
    let open = |path: &Path| store(StoreKind::Redb, path).open_host().unwrap();
    the_long_logs_are_purged_above_the_limit(open).await;
}

#[cfg(feature = "rocksdb")]
#[tokio::test]
async fn the_long_logs_are_purged_above_the_limit_in_rocksdb() {
    let open = |path: &Path| store(StoreKind::Rocksdb, path).open_host().unwrap();
    the_long_logs_are_purged_above_the_limit(open).await;
}

#[tokio::test]
async fn the_long_logs_are_purged_above_the_limit_in_directories_of_groups() {
    let open_group = |path: &Path| Ok(store(StoreKind::Wal, path).open().unwrap());
    the_long_logs_are_purged_above_the_limit(|path| {
        Box::new(DirectoryPerGroup::new(path, open_group).unwrap())
    })
    .await;
}

/// Only Linux tells the free space.
#[cfg(target_os = "linux")]
mod a_full_disk_is_freed_after_a_restart_beside_an_idle_group {
    use super::*;

    pub(super) fn size(path: &Path) -> u64 {
        match std::fs::read_dir(path) {
            Ok(items) => items.flatten().map(|item| size(&item.path())).sum(),
            Err(_) => path.metadata().map_or(0, |file| file.len()),
        }
    }

    async fn check(kind: StoreKind) {
        let directory = raft_conformance::directory();
        let store = store(kind, directory.path());
        let main = directory.path().join(format!("raft.{kind}"));
        fill(store.open_host().unwrap()).await;
        assert!(size(&main) > 4 * MIB);
        let host = start(store.open_host().unwrap(), u64::MAX, 1 << 60).await;
        until(async || size(&main), |bytes| *bytes < MIB).await;
        host.shutdown().await.unwrap();
        drop(host);
        let host = start(store.open_host().unwrap(), u64::MAX, 0).await;
        for group in [IDLE, BUSY[0]].map(GroupId::new) {
            until(
                async || host.node(group)?.propose("after").await.ok(),
                Option::is_some,
            )
            .await;
        }
        host.shutdown().await.unwrap();
    }

    #[tokio::test]
    async fn in_a_wal() {
        check(StoreKind::Wal).await;
    }

    #[tokio::test]
    async fn in_redb() {
        check(StoreKind::Redb).await;
    }

    #[cfg(feature = "rocksdb")]
    #[tokio::test]
    async fn in_rocksdb() {
        check(StoreKind::Rocksdb).await;
    }
}

#[cfg(target_os = "linux")]
mod a_store_of_one_group_gives_its_space_back_to_a_full_disk {
    use raft_test_support::{found_if_new, leads, lone, succeeds};

    use super::a_full_disk_is_freed_after_a_restart_beside_an_idle_group::size;
    use super::*;

    async fn check(kind: StoreKind) {
        let directory = raft_conformance::directory();
        let main = directory.path().join(format!("raft.{kind}"));
        let stores = store(kind, directory.path()).open().unwrap();
        let mut config = Config::default();
        config.disk_reserve = 0;
        let node = succeeds(
            lone(1, stores, Last::default())
                .initial_membership(voters(1))
                .config(config.clone())
                .start(),
        )
        .await;
        found_if_new(&node).await;
        leads(&node).await;

        for _ in 0..50 {
            succeeds(node.propose("x".repeat(COMMAND_BYTES))).await;
        }
        assert!(size(&main) > 4 * MIB);

        config.disk_reserve = 1 << 60;
        succeeds(node.set_config(config)).await;
        until(async || size(&main), |bytes| *bytes < MIB).await;
        succeeds(node.shutdown()).await;
    }

    #[tokio::test]
    async fn in_a_wal() {
        check(StoreKind::Wal).await;
    }

    #[tokio::test]
    async fn in_redb() {
        check(StoreKind::Redb).await;
    }

    #[cfg(feature = "rocksdb")]
    #[tokio::test]
    async fn in_rocksdb() {
        check(StoreKind::Rocksdb).await;
    }

    #[tokio::test]
    async fn in_directories_of_groups() {
        let directory = raft_conformance::directory();
        let open_group = |path: &Path| Ok(store(StoreKind::Redb, path).open().unwrap());
        let open = || Box::new(DirectoryPerGroup::new(directory.path(), open_group).unwrap());
        let main = directory.path().join("groups/2/raft.redb");
        fill(open()).await;
        let before = size(&main);

        let host = start(open(), u64::MAX, 1 << 60).await;
        until(async || size(&main), |bytes| *bytes < before / 4).await;
        host.shutdown().await.unwrap();
    }
}
