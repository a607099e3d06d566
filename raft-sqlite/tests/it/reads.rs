//! The pool for reads, and the size of the WAL.

use std::num::NonZeroUsize;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Barrier;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use raft_conformance::directory;
use raft_sqlite::Error;

use crate::fixture::{FILL, Member, SUM, foreign_file, number, options};

const WAL_BYTES_MAX: u64 = 1 << 20;
const INCREMENT: &str = "UPDATE t SET n = n + 1";

fn with_small_wal(read_grace: Duration) -> Member {
    let mut options = options();
    options.wal_bytes_max = WAL_BYTES_MAX;
    options.read_grace = read_grace;
    let mut member = Member::open(directory(), options);
    member.run(FILL);
    member
}

fn wal_bytes(member: &Member) -> u64 {
    member.path("db-wal").metadata().unwrap().len()
}

#[test]
fn reads_share_a_bounded_number_of_connections() {
    static CONNECTIONS: AtomicUsize = AtomicUsize::new(0);
    let mut options = options();
    options.readers_max = NonZeroUsize::new(2).unwrap();
    options.on_connect = |_| {
        CONNECTIONS.fetch_add(1, Ordering::Relaxed);
        Ok(())
    };
    let member = Member::open(directory(), options);
    CONNECTIONS.store(0, Ordering::Relaxed);

    let pair = Barrier::new(2);
    thread::scope(|scope| {
        for _ in 0..32 {
            scope.spawn(|| member.reader.blocking_read(|_| Ok(pair.wait())).unwrap());
        }
    });
    assert_eq!(CONNECTIONS.load(Ordering::Relaxed), 2);
}

#[test]
fn a_read_leaves_nothing_behind_for_the_next_one() {
    let member = Member::with(FILL);
    for sql in [
        INCREMENT,
        "CREATE TABLE temp.t(n)",
        "PRAGMA case_sensitive_like = ON",
    ] {
        let result = member
            .reader
            .blocking_read(|reader| Ok(reader.execute_batch(sql)?));
        assert!(matches!(result, Err(Error::Rejected(_))), "{result:?}");
    }
    for _ in 0..options().readers_max.get() {
        let read = || {
            member
                .reader
                .blocking_read::<()>(|_| panic!("a bug in a read"))
        };
        catch_unwind(AssertUnwindSafe(read)).unwrap_err();
    }
    assert_eq!(member.number(SUM), 100);
}

#[test]
fn a_pooled_connection_sees_the_current_schema() {
    let mut member = Member::with("");
    let reader = member.reader.clone();
    // Neither call runs a statement.
    let columns = || {
        reader.blocking_read(|sql| {
            if !sql.table_exists(None, "t")? {
                return Ok(0);
            }
            Ok(sql.prepare("SELECT * FROM t")?.column_count())
        })
    };

    for (change, expected) in [
        ("", 0),
        ("CREATE TABLE t(a)", 1),
        ("ALTER TABLE t ADD b", 2),
        ("DROP TABLE t", 0),
    ] {
        member.run(change);
        assert_eq!(columns().unwrap(), expected, "{change}");
    }
}

#[test]
fn a_read_sees_one_state_through_commands_and_restores() {
    let mut member = Member::with(FILL);
    let reader = member.reader.clone();
    let sum = reader.blocking_read(|sql| {
        number(sql, "SELECT min(id) FROM t")?;
        member.run(INCREMENT);
        member.restore(&foreign_file("CREATE TABLE t AS SELECT 7 AS n"));
        member.run(INCREMENT);
        number(sql, SUM)
    });
    assert_eq!(sum.unwrap(), 100);
    assert!(
        wal_bytes(&member) > 0,
        "the old connection spares the new WAL"
    );
    assert_eq!(member.number(SUM), 8);

    let member = Member::open(member.stop(), options());
    assert_eq!(member.number(SUM), 8);
    let error = reader.blocking_read(|sql| number(sql, SUM)).unwrap_err();
    assert!(error.to_string().contains("has stopped"), "{error}");
}

#[test]
fn overlapping_reads_succeed_and_do_not_grow_the_wal() {
    let mut member = with_small_wal(Duration::from_secs(600));
    let reader = member.reader.clone();
    thread::scope(|scope| {
        let read = || loop {
            if let Err(error) =
                reader.blocking_read(|sql| number(sql, "SELECT sum(t.n) FROM t, t AS u"))
            {
                return error.to_string();
            }
        };
        let readers = [(); 3].map(|()| scope.spawn(read));
        for _ in 0..20 {
            member.run(INCREMENT);
            assert!(wal_bytes(&member) <= WAL_BYTES_MAX);
        }
        let _place = member.stop();
        for reader in readers {
            let error = reader.join().unwrap();
            assert!(error.contains("has stopped"), "{error}");
        }
    });
}

#[test]
fn an_endless_read_is_interrupted_when_the_wal_is_full() {
    const ENDLESS: &str =
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i FROM n) SELECT count(*) FROM n";
    let mut member = with_small_wal(Duration::ZERO);
    let reader = member.reader.clone();
    let error = thread::scope(|scope| {
        let read = scope.spawn(|| {
            reader.blocking_read(|sql| number(sql, SUM).and_then(|_| number(sql, ENDLESS)))
        });
        while !read.is_finished() {
            member.run(INCREMENT);
        }
        read.join().unwrap().unwrap_err()
    });
    assert!(
        matches!(error, Error::Failed(_)),
        "a retry may succeed: {error}"
    );
}

#[test]
fn a_blocked_read_does_not_stop_commands_and_the_wal_shrinks_after_it() {
    let mut member = with_small_wal(Duration::ZERO);
    let read = member.reader.clone().blocking_read(|sql| {
        number(sql, SUM)?;
        while wal_bytes(&member) <= WAL_BYTES_MAX {
            member.run(INCREMENT);
        }
        Ok(())
    });
    read.unwrap();
    for _ in 0..3 {
        member.run(INCREMENT);
    }
    assert!(wal_bytes(&member) <= WAL_BYTES_MAX);
}
