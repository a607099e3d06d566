//! Nodes add stamps and migrations to the commands, also while the members run different programs.

use std::collections::BTreeMap;
use std::io::Cursor;
use std::time::Duration;

use raft_conformance::directory;
use raft_core::id::{LogId, LogIndex, Term};
use raft_core::node::{BackupDescription, Outcome, ProposeError, ProposeOptions, RestoreError};
use raft_core::sessions::{Sessions, machine_command};
use raft_core::time::ClusterTime;
use raft_core::typed::Durable;
use raft_core::{Committed, EntryMeta, Node, ReadMode, StateMachine, codec};
use raft_sqlite::rusqlite::Connection;
use raft_sqlite::{Command, Database, Error, Migrations, Reader, Rejection, migrate};
use raft_test_support::{Book, Cluster, cluster_test, known_leader, soon, succeeds, until};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use crate::fixture::{
    Machine, Member, REPAIR, Script, encoded, foreign_file, list, number, options,
};
use crate::log::{Log, extended, start};

const CREATE: &str = "CREATE TABLE t(n, at DEFAULT (unixepoch()), token DEFAULT (random()))";
const UNIQUE: &str = "CREATE UNIQUE INDEX by_n ON t(n)";
const INSERT: &str = "INSERT INTO t(n) VALUES (1)";
const RECORDED: &str = "SELECT count(*) FROM _raft_migrations";
const WITHIN: Duration = Duration::from_secs(60);

struct Members {
    readers: BTreeMap<u64, Reader>,
    cluster: Cluster,
    place: TempDir,
}

impl Members {
    /// Starts the first `count` of three members.
    async fn start(count: u64, migrations: &[&str]) -> Self {
        let mut members = Self {
            readers: BTreeMap::new(),
            cluster: Cluster::unstarted(3),
            place: directory(),
        };
        for id in 1..=count {
            members.restart(id, migrations).await;
        }
        members
    }

    async fn restart(&mut self, id: u64, migrations: &[&str]) {
        self.restart_with(id, list(migrations)).await;
    }

    async fn restart_with(&mut self, id: u64, migrations: Migrations) {
        if self.cluster.members.contains_key(&id) {
            self.cluster.stop_node(id).await;
        }

        let machine = self.open(id, migrations);
        self.cluster
            .start_by(id, |cluster, _| cluster.builder(id, machine))
            .await;
    }

    fn open(&mut self, id: u64, migrations: Migrations) -> Machine {
        let mut options = options();
        options.migrations = migrations;
        let database =
            Database::<Script>::open(self.place.path().join(id.to_string()), options).unwrap();
        self.readers.insert(id, database.reader());

        Durable::open(database).unwrap()
    }

    /// Waits until the member follows a running leader, and has all its commands.
    async fn caught_up(&self, id: u64) -> &Node {
        let node = self.cluster.node(id);
        let barrier = async || node.read_barrier(ReadMode::Linearizable).await;
        until(barrier, Result::is_ok).await.unwrap();
        node
    }

    async fn propose(&self, id: u64, script: &str) -> Result<Vec<u8>, ProposeError> {
        let node = self.caught_up(id).await;
        let applied =
            soon(node.propose_with(encoded(script), ProposeOptions::new().forward())).await?;
        Ok(applied.response.into())
    }

    async fn run(&self, id: u64, script: &str) -> Result<(), String> {
        codec::decode("response", &self.propose(id, script).await.unwrap()).unwrap()
    }

    async fn number(&self, id: u64, query: &'static str) -> i64 {
        self.caught_up(id).await;
        succeeds(
            self.readers
                .get(&id)
                .unwrap()
                .read(|sql| number(sql, query)),
        )
        .await
    }
}

#[cluster_test(start_paused = true)]
async fn every_member_gets_the_proposers_date_seed_and_migrations() {
    let mut members = Members::start(3, &[CREATE]).await;
    members.run(1, INSERT).await.unwrap();
    members
        .restart(2, &[CREATE, "ALTER TABLE t ADD added DEFAULT 7"])
        .await;
    members.run(2, INSERT).await.unwrap();
    members.run(3, INSERT).await.unwrap();

    let token = members.number(1, "SELECT max(token) FROM t").await;
    for id in 1..=3 {
        assert_eq!(members.number(id, "SELECT max(token) FROM t").await, token);
        let recent =
            "SELECT count(DISTINCT token) FROM t WHERE added = 7 AND abs(at - unixepoch()) < 3600";
        assert_eq!(members.number(id, recent).await, 3);
    }
}

#[cluster_test(start_paused = true)]
async fn a_failed_migration_keeps_commands_out_of_the_log_and_an_edited_one_does_not() {
    let mut members = Members::start(3, &[CREATE]).await;
    members
        .run(1, "INSERT INTO t(n) VALUES (2), (2)")
        .await
        .unwrap();

    members.restart(1, &[CREATE, UNIQUE]).await;
    let error = members.propose(1, INSERT).await.unwrap_err();
    assert_eq!(error.outcome(), Outcome::NeverApplied);
    let reason = error.to_string();
    assert_eq!(
        reason,
        "migration 2 has failed, and has changed nothing: statement 1: UNIQUE constraint failed: t.n"
    );
    assert_eq!(
        succeeds(migrate(members.cluster.node(1), WITHIN))
            .await
            .unwrap_err()
            .to_string(),
        reason
    );

    members
        .run(1, &format!("{REPAIR} DELETE FROM t"))
        .await
        .unwrap();
    members.run(1, INSERT).await.unwrap();
    assert!(
        members
            .run(2, INSERT)
            .await
            .unwrap_err()
            .starts_with("UNIQUE")
    );

    members
        .restart(1, &[CREATE, "CREATE INDEX by_n ON t(n)"])
        .await;
    let reason = members.run(1, INSERT).await.unwrap_err();
    assert!(reason.starts_with("UNIQUE"), "{reason}");
}

#[cluster_test(start_paused = true)]
async fn every_member_runs_a_script_past_its_comments_and_none_runs_one_with_a_nul() {
    let first = format!(
        "-- A title\n-- Up\n-- Migrate: downloads get a table\n{CREATE};\n-- Down\nDROP TABLE t;"
    );
    let mut members = Members::start(3, &[&first]).await;
    members.run(1, INSERT).await.unwrap();

    members.restart(1, &[&first, "DELETE FROM t;\0"]).await;
    let reason = members.propose(1, INSERT).await.unwrap_err().to_string();
    assert!(reason.contains("line 1 has a NUL"), "{reason}");

    for id in 1..=3 {
        assert_eq!(members.number(id, "SELECT count(*) FROM t").await, 1);
    }
}

#[cluster_test(start_paused = true)]
async fn a_restored_database_is_migrated_again() {
    let members = Members::start(3, &[CREATE]).await;
    members.run(1, INSERT).await.unwrap();

    let file = foreign_file("CREATE TABLE other(n)");
    let description = BackupDescription::of_raw(file.as_slice(), LogIndex::new(20)).unwrap();
    let leader = known_leader(members.cluster.node(1)).await.get();
    succeeds(
        members
            .cluster
            .node(leader)
            .restore_backup(description, Cursor::new(file)),
    )
    .await;

    succeeds(migrate(members.caught_up(1).await, WITHIN))
        .await
        .unwrap();
    assert_eq!(members.number(1, "SELECT count(*) FROM t").await, 0);
}

#[cluster_test(start_paused = true)]
async fn an_import_gets_the_leaders_baseline_on_every_member() {
    let mut members = Members::start(0, &[]).await;
    for id in 1..=3_u8 {
        let migrations = list([CREATE, INSERT, INSERT]);
        members
            .restart_with(id.into(), migrations.baseline(id.into()))
            .await;
    }
    members.run(1, INSERT).await.unwrap();

    let file = foreign_file(CREATE);
    let description = BackupDescription::of_raw(file.as_slice(), LogIndex::new(20)).unwrap();
    let leader = known_leader(members.cluster.node(1)).await.get();
    let node = members.cluster.node(leader);

    // The checksum of the rewritten file must not hide a fault of the upload.
    let changed = Cursor::new(foreign_file(&format!("{CREATE}; {INSERT}")));
    let result = soon(node.restore_backup(description.clone(), changed)).await;
    assert!(matches!(result, Err(RestoreError::Data(_))), "{result:?}");

    succeeds(node.restore_backup(description, Cursor::new(file))).await;
    for id in 1..=3 {
        assert_eq!(members.number(id, RECORDED).await.unsigned_abs(), leader);
    }
}

#[cluster_test(start_paused = true, lone = "a hosted group has no initial state")]
async fn an_import_as_the_initial_state_gets_its_history_too() {
    let mut members = Members::start(0, &[]).await;
    let file = foreign_file(&format!("PRAGMA journal_mode = WAL; {CREATE}"));

    for id in 1..=3 {
        let machine = members.open(id, list([CREATE, INSERT]).baseline(1));
        let description = BackupDescription::of_raw(file.as_slice(), LogIndex::new(20)).unwrap();
        let meta = description.into_meta_for(&machine).unwrap();
        let data = Cursor::new(file.clone());

        members
            .cluster
            .start_by(id, |cluster, _| {
                cluster.builder(id, machine).initial_state(meta, data)
            })
            .await;
    }

    for id in 1..=3 {
        assert_eq!(members.number(id, RECORDED).await, 1);
    }
}

#[cluster_test(start_paused = true)]
async fn commands_have_no_stamps_and_migrations_wait_while_a_member_may_not_know_them() {
    let count = "SELECT count(*) FROM sqlite_schema WHERE name != '_raft'";
    let mut members = Members::start(2, &[]).await;
    // A machine without stamps reports only the version of its commands.
    members
        .cluster
        .start_by(3, |cluster, book| cluster.builder(3, Sessions::new(book)))
        .await;

    members.propose(1, "CREATE TABLE a(n)").await.unwrap();
    members
        .propose(2, "CREATE TABLE b AS SELECT random()")
        .await
        .unwrap();
    assert_eq!(members.number(1, count).await, 1);

    // The next leader does not hear that member's version.
    members.cluster.stop_node(3).await;
    members.restart(1, &[]).await;
    members.restart(2, &[CREATE]).await;
    members.run(1, "INSERT INTO a VALUES (1)").await.unwrap();
    let error = members.propose(2, INSERT).await.unwrap_err();
    assert!(
        matches!(error, ProposeError::TooNew { .. }) && error.outcome() == Outcome::NeverApplied,
        "{error}"
    );

    members.restart(3, &[]).await;
    assert_eq!(
        members.number(3, count).await,
        1,
        "the replay rejects the command too"
    );
    members.run(2, INSERT).await.unwrap();
}

/// With this many versions, a program reports to its leader that it knows only the first format.
#[derive(Serialize, Deserialize)]
struct OfFirstFormat(Script);

impl Command for OfFirstFormat {
    type Response = ();

    const LATEST_VERSION: u16 = 10_000;

    fn apply(&self, sql: &mut Connection, entry: EntryMeta) -> Result<(), Error> {
        self.0.apply(sql, entry)
    }
}

#[cluster_test(start_paused = true)]
async fn entries_have_the_first_format_while_a_member_may_not_know_the_second() {
    let version = async |members: &Members| {
        let status = succeeds(members.caught_up(1).await.status()).await;
        status.raft.command_version
    };
    let mut members = Members::start(2, &[CREATE]).await;
    let file = members.place.path().join("3");
    let old = Durable::open(Database::<OfFirstFormat>::open(file, options()).unwrap()).unwrap();
    members
        .cluster
        .start_by(3, |cluster, _| cluster.builder(3, old))
        .await;

    succeeds(migrate(members.caught_up(1).await, WITHIN))
        .await
        .unwrap();
    members.run(2, INSERT).await.unwrap();
    members.run(3, INSERT).await.unwrap();
    assert_eq!(version(&members).await, 30_000);

    // The next leader does not hear that member's version.
    members.cluster.stop_node(3).await;
    members.restart(1, &[CREATE, "DELETE FROM t"]).await;
    members.restart(2, &[CREATE]).await;
    members.run(1, INSERT).await.unwrap();
    assert_eq!(version(&members).await, 30_000);

    members.restart(3, &[CREATE]).await;
    assert_eq!(members.number(3, "SELECT count(*) FROM t").await, 1);
    let write = async || {
        members.run(1, "SELECT 1").await.unwrap();
        version(&members).await
    };
    until(write, |version| *version == 60_000).await;
}

#[test]
fn the_second_format_is_pinned() {
    // The function `shout` with one argument, the collation `backwards`, and the module
    // `generate_series`.
    let program =
        b"\x02\x12\x00\x70\x2f\xf0\x88\x01\x00\x8c\xc3\x96\x57\xff\xff\xa7\xf6\x8b\xea\xff\xff"
            .as_slice();
    let magic = b"\xf9\xca\xdd\x19\x41\x3a\x15\x3d\x02".as_slice();
    let moment = [86_400_000_u64.to_le_bytes().as_slice(), &[0; 32]].concat();
    let script = |number: i64, sql| {
        let number = number.to_le_bytes();
        [
            number.as_slice(),
            &encoded("name"),
            &encoded("checksum"),
            &[0],
            &encoded(sql),
        ]
        .concat()
    };
    let plan = [
        magic,
        &[8],
        program,
        &0xe12e_f9d2_eb86_ceeb_u64.to_le_bytes(),
        &1_u64.to_le_bytes(),
        &script(4, ""),
        &1_u64.to_le_bytes(),
        &moment,
        &script(5, CREATE),
    ]
    .concat();
    let stamped = [
        magic,
        &[7, 73, 0, 0, 0],
        program,
        &moment,
        &[1, 0, 0, 0],
        &5_i64.to_le_bytes(),
        &encoded("INSERT INTO t(n) SELECT shout('a') COLLATE backwards FROM generate_series(1, 1) ORDER BY 1"),
    ]
    .concat();

    let mut log = Log::new();
    let mut member = start(extended(options()));
    let version = member
        .machine
        .command_versions()
        .of(&stamped.clone().into());
    assert_eq!(version, Some(60_000));

    log.append(&mut member, plan);
    log.append(&mut member, stamped);
    assert_eq!(
        member.text("SELECT format('%s %d %x', n, at, token) FROM t"),
        "A 86400 903df1a0ade0b876"
    );
    assert_eq!(
        member.text("SELECT group_concat(number || ':' || has_run) FROM _raft_migrations"),
        "4:0,5:1"
    );
}

#[test]
fn the_format_is_pinned_and_one_batch_may_mix_all_forms() {
    let magic = b"\xf9\xca\xdd\x19\x41\x3a\x15\x3d\x02".as_slice();
    let moment = [[1].as_slice(), &86_400_000_u64.to_le_bytes(), &[0; 32]].concat();
    let five = 5_i64.to_le_bytes();
    let migration = [
        magic,
        &[8],
        &moment,
        &five,
        &encoded("name"),
        &encoded("checksum"),
        &[0],
        &encoded(CREATE),
    ]
    .concat();
    let stamped = [
        magic,
        &[7, 53, 0, 0, 0],
        &moment,
        &[1, 0, 0, 0],
        &five,
        &encoded(INSERT),
    ]
    .concat();

    let payloads = [&stamped, &migration, &encoded(INSERT), &migration, &stamped];
    let batch: Vec<_> = (1..)
        .zip(payloads)
        .map(|(index, payload)| Committed {
            id: LogId::new(Term::new(1), LogIndex::new(index)),
            time: ClusterTime::ZERO,
            command: payload.clone().into(),
        })
        .collect();
    let mut member = Member::open(directory(), options());
    let responses = member.machine.apply(&batch).unwrap();

    let response =
        |at: usize| codec::decode::<Result<(), Rejection>>("response", &responses[at]).unwrap();
    assert!(
        response(0)
            .unwrap_err()
            .to_string()
            .contains("does not have migration 5")
    );
    assert!(
        response(2)
            .unwrap_err()
            .to_string()
            .contains("differs between nodes")
    );
    // The token is the start of ChaCha20's stream for a key of zeros.
    assert_eq!(
        member.text("SELECT format('%d %x', at, token) FROM t"),
        "86400 903df1a0ade0b876"
    );

    let stamped = &batch[0].command;
    assert_eq!(machine_command(stamped).unwrap().unwrap(), encoded(INSERT));
    assert_eq!(machine_command(&batch[1].command), Ok(None));
    assert_eq!(member.machine.command_versions().of(stamped), Some(30_000));
    assert_eq!(
        member.machine.command_versions().of(&stamped.slice(..20)),
        None
    );
    assert_eq!(
        Sessions::new(Book::default())
            .command_versions()
            .of(stamped),
        None
    );
}
