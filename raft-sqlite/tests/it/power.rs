//! A loss of power at any system call, while a host creates, closes and opens a database.

use std::fs::{self, File};
use std::path::Path;

use raft_conformance::disk::{EVERY_CALL, lose_power_during};
use raft_core::store::sync_directory;
use raft_test_support::sampled;

use crate::idle::{INCREMENT, NEVER, Tenant, host};

/// The sum of this tenant equals its applied index.
const TENANT: u64 = 1;
const CREATE: &str = "CREATE TABLE t AS SELECT 1 AS n";

/// `test` is the name of the caller, which runs `work` again in a child process.
fn lose_power(test: &str, work: fn(&Path), runs: usize) {
    let test = format!("{}::{test}", module_path!());
    let judge = |(): &(), place: &Path| {
        continue_after_loss(place);
        Ok(())
    };
    lose_power_during(&test, &[()], |(), _| (), work, judge, runs);
}

/// Notes durably that the host relies on the database to have this entry.
fn rely_on(place: &Path, index: u64) {
    File::create(place.join(format!("relies-on-{index}"))).unwrap();
    sync_directory(place).unwrap();
}

fn continue_after_loss(place: &Path) {
    let relied_on = fs::read_dir(place)
        .unwrap()
        .filter_map(|item| {
            let name = item.unwrap().file_name();
            name.to_str()?.strip_prefix("relies-on-")?.parse().ok()
        })
        .max();

    let mut tenant = Tenant::open(&host(place, NEVER), TENANT);
    let applied = tenant.applied();
    assert!(Some(applied) >= relied_on, "{applied} of {relied_on:?}");

    tenant
        .run(if applied == 0 { CREATE } else { INCREMENT })
        .unwrap();
    assert_eq!(tenant.sum().unwrap().unsigned_abs(), applied + 1);
}

#[test]
fn a_creation_never_leaves_a_corrupt_database() {
    let work = |place: &Path| drop(Tenant::create(&host(place, NEVER), TENANT));
    lose_power(
        "a_creation_never_leaves_a_corrupt_database",
        work,
        EVERY_CALL,
    );
}

#[test]
fn closing_and_opening_lose_nothing_that_the_log_or_the_cache_relies_on() {
    let work = |place: &Path| {
        let databases = host(place, NEVER);
        let mut tenant = Tenant::create(&databases, TENANT);
        tenant.machine.snapshot_for_purge().unwrap();
        rely_on(place, 1);
        drop(tenant);

        // The WAL grows.
        Tenant::open(&databases, TENANT).run(INCREMENT).unwrap();
        rely_on(place, 2);

        // Remains at its end make the next closing a checkpoint, as a long WAL would.
        let wal = place.join(format!("{TENANT}/sqlite.db-wal"));
        let wal = File::options().write(true).open(wal).unwrap();
        wal.set_len(wal.metadata().unwrap().len() + 20_000).unwrap();
        Tenant::open(&databases, TENANT).run(INCREMENT).unwrap();
        rely_on(place, 3);

        // A new WAL begins.
        Tenant::open(&databases, TENANT).run(INCREMENT).unwrap();
        rely_on(place, 4);
    };
    lose_power(
        "closing_and_opening_lose_nothing_that_the_log_or_the_cache_relies_on",
        work,
        sampled(300, EVERY_CALL),
    );
}
