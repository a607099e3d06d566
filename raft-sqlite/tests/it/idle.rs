//! The databases of a host, which are closed and opened again.

use std::cell::Cell;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, SystemTime};

use raft_conformance::directory;
use raft_core::host::{GroupInfo, StateMachines as _};
use raft_core::id::GroupId;
use raft_core::{StateMachine, StateMachineError};
use raft_sqlite::rusqlite::{Connection, OpenFlags};
use raft_sqlite::{Database, Databases, Error};

use crate::fixture::{FILL, SUM, Script, apply, foreign_file, meta, number, options, written};

const FILES_MAX: usize = 64;
/// More than can be open.
const TENANTS: u64 = 24;
pub(crate) const INCREMENT: &str = "UPDATE t SET n = n + 1";
pub(crate) const NEVER: Duration = Duration::MAX;

thread_local! {
    /// The number of connections that this thread has opened.
    static CONNECTIONS: Cell<usize> = const { Cell::new(0) };
}

pub(crate) struct Tenant {
    id: GroupId,
    pub(crate) machine: Box<dyn StateMachine>,
    databases: Databases<Script>,
}

impl Tenant {
    pub(crate) fn open(databases: &Databases<Script>, id: u64) -> Self {
        let id = GroupId::new(id);
        Self {
            id,
            machine: databases.open(&GroupInfo::new(id, "")).unwrap(),
            databases: databases.clone(),
        }
    }

    /// Its sum is its id.
    pub(crate) fn create(databases: &Databases<Script>, id: u64) -> Self {
        let mut tenant = Self::open(databases, id);
        tenant
            .run(&format!("CREATE TABLE t AS SELECT {id} AS n"))
            .unwrap();
        tenant
    }

    pub(crate) fn run(&mut self, script: &str) -> Result<(), StateMachineError> {
        assert_eq!(apply(self.machine.as_mut(), &[script])?, [Ok(())]);
        Ok(())
    }

    pub(crate) fn sum(&self) -> Result<i64, Error> {
        let reader = self.databases.reader(self.id).unwrap();
        reader.blocking_read(|sql| number(sql, SUM))
    }

    pub(crate) fn applied(&self) -> u64 {
        self.machine.last_applied().map_or(0, |id| id.index.get())
    }
}

pub(crate) fn host(place: &Path, idle_timeout: Duration) -> Databases<Script> {
    let mut options = options();
    options.open_files_max = Some(FILES_MAX);
    options.idle_timeout = idle_timeout;
    options.on_connect = |_| {
        CONNECTIONS.set(CONNECTIONS.get() + 1);
        Ok(())
    };
    Databases::new(place, options)
}

/// The first three are closed, with a WAL.
fn create_all(databases: &Databases<Script>) -> Vec<Tenant> {
    (0..TENANTS)
        .map(|id| Tenant::create(databases, id))
        .collect()
}

fn file(place: &Path, id: u64, suffix: &str) -> PathBuf {
    place.join(format!("{id}/sqlite.db{suffix}"))
}

/// Reads a closed database as a viewer would. Closing the last connection that can write
/// checkpoints it.
fn view(place: &Path, id: u64, flags: OpenFlags) -> i64 {
    let viewer = Connection::open_with_flags(file(place, id, ""), flags).unwrap();
    number(&viewer, SUM).unwrap()
}

/// Runs `action`, and then puts back the content that these files had before it.
fn undoing(files: &[PathBuf], action: impl FnOnce()) {
    let contents = Vec::from_iter(files.iter().map(|path| fs::read(path).unwrap()));
    action();
    for (path, content) in files.iter().zip(contents) {
        fs::write(path, content).unwrap();
    }
}

#[cfg(target_os = "linux")]
#[test]
fn commands_reads_digests_snapshots_and_restores_stay_within_the_open_files() {
    let place = directory();
    let root = place.path().canonicalize().unwrap();
    let open_files = || {
        fs::read_dir("/proc/self/fd")
            .unwrap()
            .filter_map(|descriptor| fs::read_link(descriptor.ok()?.path()).ok())
            .filter(|path| path.starts_with(&root) && path.parent() != Some(&root))
            .count()
    };
    let mut tenants = create_all(&host(&root, NEVER));
    assert_eq!(open_files(), 63);

    for (sum, tenant) in (1..).zip(&mut tenants) {
        tenant.run(INCREMENT).unwrap();
        assert_eq!(tenant.sum().unwrap(), sum);
        let digest = tenant.machine.digest_view().unwrap().unwrap();
        let snapshot = tenant.machine.snapshot().unwrap();
        assert!(open_files() <= FILES_MAX);

        digest.compute().unwrap();
        let bytes = written(snapshot).unwrap();
        tenant
            .machine
            .restore(&meta(&bytes), &mut &bytes[..])
            .unwrap();
        assert_eq!(tenant.sum().unwrap(), sum);
        assert!(open_files() <= FILES_MAX);
    }

    drop(tenants);
    assert_eq!(open_files(), 0);
}

#[test]
fn concurrent_tenants_see_their_own_writes_while_databases_are_closed() {
    for idle_timeout in [Duration::ZERO, NEVER] {
        let place = directory();
        let tenants = create_all(&host(place.path(), idle_timeout));

        thread::scope(|scope| {
            for (id, mut tenant) in (0..).zip(tenants) {
                scope.spawn(move || {
                    for round in 1..=5 {
                        let first = tenant.machine.snapshot().unwrap();
                        let second = tenant.machine.snapshot().unwrap();
                        tenant.run(INCREMENT).unwrap();
                        assert!(written(first).unwrap() == written(second).unwrap());
                        assert_eq!(tenant.sum().unwrap(), id + round);
                    }
                });
            }
        });
    }
}

#[test]
fn an_idle_database_has_no_scratch_directory_until_its_next_restore() {
    let place = directory();
    let mut tenant = Tenant::create(&host(place.path(), Duration::ZERO), 7);
    let import = foreign_file("CREATE TABLE t AS SELECT 1 AS n");

    for _ in 0..2 {
        tenant
            .machine
            .restore(&meta(&import), &mut &import[..])
            .unwrap();
        while file(place.path(), 7, "-scratch").exists() {
            thread::yield_now();
        }

        tenant.run(INCREMENT).unwrap();
        assert_eq!(tenant.sum().unwrap(), 2);
    }
}

#[test]
fn a_closing_keeps_only_a_short_wal_that_ends_with_a_commit() {
    let place = directory();
    let databases = host(place.path(), NEVER);
    let main = |id| fs::read(file(place.path(), id, "")).unwrap();
    let wal = |id| fs::read(file(place.path(), id, "-wal")).ok();

    Tenant::create(&databases, 1);
    let (main_before, wal_before) = (main(1), wal(1).unwrap());
    Tenant::open(&databases, 1).run(INCREMENT).unwrap();
    assert!(main(1) == main_before, "there was a checkpoint");
    assert!(wal(1).unwrap().starts_with(&wal_before));

    let with_remains = [wal(1).unwrap(), vec![7; 5_000]].concat();
    fs::write(file(place.path(), 1, "-wal"), with_remains).unwrap();
    assert_eq!(Tenant::open(&databases, 1).sum().unwrap(), 2);
    assert!(wal(1).is_none());

    Tenant::open(&databases, 2).run(FILL).unwrap();
    assert!(wal(2).is_none());
}

#[test]
fn a_backup_closes_the_database_that_it_has_opened() {
    let place = directory();
    let mut tenants = create_all(&host(place.path(), NEVER));

    let was_closed = [0, 23].map(|id| {
        let tenant = &mut tenants[id];
        // The node does this first if its log ends with the entry of a new leader.
        tenant.machine.advance_to(meta(&[]).id()).unwrap();
        written(tenant.machine.snapshot().unwrap()).unwrap();

        CONNECTIONS.set(0);
        tenant.machine.snapshot_for_purge().unwrap();
        CONNECTIONS.get() > 0
    });
    assert_eq!(was_closed, [true, false]);
}

#[cfg(unix)]
#[test]
fn starts_and_stops_open_no_closed_database() {
    let place = directory();
    let databases = host(place.path(), NEVER);
    let tenants = create_all(&databases);

    CONNECTIONS.set(0);
    drop(tenants);
    for _ in 0..2 {
        let tenants = Vec::from_iter((0..TENANTS).map(|id| Tenant::open(&databases, id)));
        assert!(tenants.iter().all(|tenant| tenant.applied() == 1));
    }
    assert_eq!(CONNECTIONS.get(), 0);

    let cache = || fs::read(place.path().join("sqlite.cache")).unwrap();
    let before = cache();
    assert_eq!(Tenant::open(&databases, 5).sum().unwrap(), 5);
    assert!(cache() == before, "a read needs no fsync and no new entry");
}

#[test]
fn a_start_takes_the_position_from_files_that_differ_from_the_cache() {
    /// A stopped host has tenant 1 with one command, and tenant 2 with two.
    fn applied_after(change: impl FnOnce(&Path, &Databases<Script>)) -> u64 {
        let place = directory();
        let databases = host(place.path(), NEVER);
        Tenant::create(&databases, 1);
        Tenant::create(&databases, 2).run(INCREMENT).unwrap();

        change(place.path(), &databases);
        Tenant::open(&databases, 1).applied()
    }

    let stopped_during_a_copy = applied_after(|place, databases| {
        let mut tenant = Tenant::open(databases, 1);
        // The view prevents the checkpoint, so the main file stays as the cache knows it.
        let _view = tenant.machine.snapshot().unwrap();
        tenant
            .run("CREATE TABLE large AS SELECT zeroblob(300000)")
            .unwrap();
        drop(tenant);
        assert!(file(place, 1, "-wal").exists());
    });
    assert_eq!(stopped_during_a_copy, 2);

    let entry_lost = applied_after(|place, databases| {
        undoing(&[place.join("sqlite.cache")], || {
            Tenant::open(databases, 1).run(INCREMENT).unwrap();
        });
    });
    assert_eq!(entry_lost, 2);

    let older_file = applied_after(|place, databases| {
        undoing(&[file(place, 1, "-wal")], || {
            Tenant::open(databases, 1).run(INCREMENT).unwrap();
        });
    });
    assert_eq!(older_file, 1);

    let written_without_cache = applied_after(|place, _| {
        let database = Database::<Script>::open(file(place, 1, ""), options()).unwrap();
        let mut machine = raft_core::typed::Durable::open(database).unwrap();
        apply(&mut machine, &[INCREMENT]).unwrap();
    });
    assert_eq!(written_without_cache, 2);

    for suffix in ["", "-new"] {
        let replaced = applied_after(|place, _| {
            view(place, 2, OpenFlags::default());
            if suffix.is_empty() {
                fs::remove_file(file(place, 1, "-wal")).unwrap();
            }
            fs::copy(file(place, 2, ""), file(place, 1, suffix)).unwrap();
        });
        assert_eq!(replaced, 2);
    }

    // Its WAL is still there.
    let removed = applied_after(|place, _| fs::remove_file(file(place, 1, "")).unwrap());
    assert_eq!(removed, 0);
}

#[test]
fn a_power_cut_leaves_a_closed_database_at_a_batch_not_before_its_fsync() {
    let place = directory();
    let databases = host(place.path(), NEVER);
    let mut tenant = Tenant::create(&databases, 100);
    tenant.machine.snapshot_for_purge().unwrap();
    let wal = || fs::read(file(place.path(), 100, "-wal")).unwrap();
    let durable_bytes = wal().len();

    tenant.run(INCREMENT).unwrap();
    tenant.run(INCREMENT).unwrap();
    let _others = create_all(&databases);
    let wal = wal();

    let mut states = Vec::new();
    for bytes in (durable_bytes..wal.len()).step_by(3_000).chain([wal.len()]) {
        let disk = directory();
        fs::create_dir(disk.path().join("100")).unwrap();
        fs::copy(file(place.path(), 100, ""), file(disk.path(), 100, "")).unwrap();
        fs::write(file(disk.path(), 100, "-wal"), &wal[..bytes]).unwrap();

        let survivor = Tenant::open(&host(disk.path(), NEVER), 100);
        states.push((survivor.applied(), survivor.sum().unwrap()));
    }
    states.dedup();
    assert_eq!(states, [(1, 100), (2, 101), (3, 102)]);
}

#[test]
fn a_database_that_is_removed_or_swapped_while_idle_is_corrupt() {
    let changes: [fn(&Path); 4] = [
        |place| fs::remove_file(file(place, 1, "")).unwrap(),
        |place| fs::remove_dir_all(place.join("1")).unwrap(),
        |place| fs::remove_file(file(place, 1, "-wal")).unwrap(),
        |place| fs::rename(file(place, 2, "-wal"), file(place, 1, "-wal")).unwrap(),
    ];

    for change in changes {
        let place = directory();
        let databases = host(place.path(), NEVER);
        Tenant::create(&databases, 1);
        Tenant::create(&databases, 2).run(INCREMENT).unwrap();
        let mut tenant = Tenant::open(&databases, 1);
        change(place.path());

        assert!(matches!(tenant.sum(), Err(Error::Corrupt(_))));
        let digest = tenant.machine.digest_view().unwrap().unwrap();
        assert!(digest.compute().unwrap_err().is_corruption());
        let error = tenant.run(INCREMENT).unwrap_err();
        assert!(
            error.corrupt_paths().unwrap()[0].exists(),
            "a repair moves it aside"
        );
    }
}

#[test]
fn a_closed_database_may_be_read_and_touched_by_a_different_program() {
    let visits: [fn(&Path); 3] = [
        |place| assert_eq!(view(place, 1, OpenFlags::default()), 1),
        |place| assert_eq!(view(place, 1, OpenFlags::SQLITE_OPEN_READ_ONLY), 1),
        |place| {
            let main = File::options().write(true).open(file(place, 1, ""));
            main.unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        },
    ];

    for first in visits {
        for second in visits {
            let place = directory();
            let databases = host(place.path(), NEVER);
            Tenant::create(&databases, 1);
            let mut tenant = Tenant::open(&databases, 1);

            first(place.path());
            second(place.path());
            tenant.run(INCREMENT).unwrap();
            assert_eq!(tenant.sum().unwrap(), 2);
        }
    }
}

#[test]
fn the_cache_takes_no_database_that_has_changed_since_it_was_closed() {
    let place = directory();
    let databases = host(place.path(), NEVER);
    let tenants = create_all(&databases);

    fs::remove_file(file(place.path(), 1, "-wal")).unwrap();
    drop(tenants);
    assert_eq!(Tenant::open(&databases, 1).applied(), 0);
}

#[test]
fn two_sets_share_a_directory_but_not_a_group() {
    let place = directory();
    let _first = Tenant::create(&host(place.path(), NEVER), 1);
    let second = Tenant::create(&host(place.path(), NEVER), 2);

    // A different path stands for a different process.
    for databases in [second.databases, host(&place.path().join("1/.."), NEVER)] {
        let error = databases
            .open(&GroupInfo::new(GroupId::new(1), ""))
            .err()
            .unwrap();
        assert!(error.to_string().contains("in use"), "{error}");
    }
}
