//! Nodes whose databases are sets of rows, and the operator's steps on them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::Read;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use raft_core::change::MembershipChange;
use raft_core::internal::states::place_database;
use raft_core::node::{ChangeMembershipError, Node, RoleName};
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::DigestView;
use raft_core::typed::{Batch, Durable, DurableError, DurableStateMachine, Records};
use raft_core::{Membership, ReadMode, SnapshotView, codec};
use raft_test_support::{Cluster, Disk, GROUP, add_voter, is_hosted, soon, succeeds, until};
use tempfile::TempDir;
use tokio::time::timeout;

pub(super) type Rows = BTreeSet<u64>;

/// The choices of the program that owns the databases.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Program {
    /// Whether all snapshots have one size, as files with free pages do.
    pub(super) pads: bool,
    pub(super) has_digest: bool,
    /// It declines snapshots until it has this many rows.
    pub(super) bulk_load: usize,
}

#[derive(Debug, Default)]
pub(super) struct Tables {
    pub(super) rows: Rows,
    pub(super) records: BTreeMap<u64, Vec<u8>>,
    /// Whether it declines snapshots once it has records. So the other members wait, as for a long
    /// export.
    pub(super) is_slow: bool,
}

/// Inserts each command as a row. Clones share the tables.
#[derive(Clone)]
struct Database {
    program: Program,
    tables: Arc<Mutex<Tables>>,
    /// Whether a service would know that it began with its replica.
    is_new: bool,
}

pub(super) struct Site {
    pub(super) cluster: Cluster,
    program: Program,
    databases: BTreeMap<u64, Database>,
    /// Has the data directory of each node, with its copies.
    folder: TempDir,
}

/// The time after which a step counts as one that does not happen.
pub(super) const STEP_WITHIN: Duration = Duration::from_secs(3);

impl Site {
    /// Starts the initial voters on databases with these rows.
    pub(super) async fn start(program: Program, initial: &[Rows]) -> Self {
        let mut site = Self::prepare(program, initial);
        site.bootstrap().await;
        site
    }

    pub(super) fn prepare(program: Program, initial: &[Rows]) -> Self {
        let mut site = Self {
            cluster: Cluster::unstarted(initial.len() as u64),
            program,
            databases: BTreeMap::new(),
            folder: tempfile::tempdir().unwrap(),
        };
        for (id, rows) in (1..).zip(initial) {
            site.put_database(id, rows.clone());
        }
        site
    }

    pub(super) async fn bootstrap(&mut self) {
        let voters = self.ids();
        for id in voters.clone() {
            self.start_with(id, &voters).await;
        }

        // The fixture would wait until the group is idle, which one that cannot begin never is.
        if let Some(host) = self.cluster.host_of(1) {
            succeeds(host.create(GROUP, membership_of(&voters)).into_future()).await;
        } else if voters.len() == 1 {
            succeeds(self.cluster.node(1).found()).await;
        }
        self.cluster.bootstrapped().await;
    }

    /// Gives a stopped node a database without records.
    pub(super) fn put_database(&mut self, id: u64, rows: Rows) {
        let tables = Tables {
            rows,
            ..Tables::default()
        };
        let database = Database {
            program: self.program,
            tables: Arc::new(Mutex::new(tables)),
            is_new: false,
        };
        self.databases.insert(id, database);
    }

    /// Lets the database of a stopped node count as new.
    pub(super) fn mark_new(&mut self, id: u64) {
        self.databases.get_mut(&id).unwrap().is_new = true;
    }

    /// Starts a node on its disk, without an initial membership.
    pub(super) async fn restart(&mut self, id: u64) {
        self.start_with(id, &[]).await;
    }

    /// `voters` is the initial membership of a lone node.
    pub(super) async fn start_with(&mut self, id: u64, voters: &[u64]) {
        let machine = Durable::open(self.databases[&id].clone()).unwrap();
        place_database(
            &machine,
            &self.data_directory(id),
            self.databases[&id].is_new,
        );

        let build = |cluster: &Cluster, _| {
            let builder = cluster.builder_that_joins(id, machine);
            match voters.is_empty() || is_hosted() {
                true => builder,
                false => builder.initial_membership(membership_of(voters)),
            }
        };
        self.cluster.start_by(id, build).await;
    }

    pub(super) async fn crash(&mut self, id: u64) {
        self.cluster.network.isolate(id);
        self.cluster.disks[&id].crash();

        // It may have stopped already, and may fail at a last write.
        let member = self.cluster.members.remove(&id).unwrap();
        match self.cluster.host_of(id) {
            Some(host) => drop(soon(host.shutdown()).await),
            None => drop(soon(member.node().shutdown()).await),
        }
        self.cluster.network.heal();
    }

    /// Starts a node on an empty disk, and adds it if the group can do so.
    pub(super) async fn join(&mut self, id: u64) {
        self.cluster.disks.insert(id, Disk::default());
        self.restart(id).await;
        self.change(add_voter(id)).await;
    }

    /// `None` if the group has no leader, or if the change does not end.
    pub(super) async fn change(
        &self,
        change: MembershipChange,
    ) -> Option<Result<(), ChangeMembershipError>> {
        let attempt = async || self.leader().await.change_membership(change.clone()).await;
        let is_decided = |result: &Result<_, ChangeMembershipError>| {
            use raft_core::node::ChangeRefusal::{NotLeader, NotReady};
            !matches!(
                result,
                Err(ChangeMembershipError::Refused(NotReady | NotLeader(_)))
            )
        };
        let result = timeout(STEP_WITHIN, until(attempt, is_decided)).await;
        Some(result.ok()?.map(drop))
    }

    /// Returns whether the row is acknowledged.
    pub(super) async fn insert(&self, row: u64) -> bool {
        let command = codec::encode("command", &row).unwrap();
        let attempt = async || self.leader().await.propose(command.clone()).await;
        timeout(STEP_WITHIN, until(attempt, Result::is_ok))
            .await
            .is_ok()
    }

    /// The answer of a linearizable read. `None` if the node does not serve.
    pub(super) async fn served(&self, id: u64) -> Option<Rows> {
        let read = async || {
            self.node(id)?
                .read_barrier(ReadMode::Linearizable)
                .await
                .ok()
        };
        timeout(STEP_WITHIN, until(read, Option::is_some))
            .await
            .ok()?;
        Some(self.tables(id).rows.clone())
    }

    pub(super) async fn leader(&self) -> Node {
        let find = async || {
            let mut nodes = self.cluster.members.keys().filter_map(|id| self.node(*id));
            nodes.find(|node| node.leadership().role == RoleName::Leader)
        };
        until(find, Option::is_some).await.unwrap()
    }

    /// Waits until the leader reports a reason with these words why the group cannot begin, and
    /// returns it.
    pub(super) async fn obstacle(&self, words: &str) -> String {
        let look = async || self.leader().await.status().await.ok()?.start_obstacle;
        let has_words =
            |text: &Option<String>| text.as_ref().is_some_and(|text| text.contains(words));
        until(look, has_words).await.unwrap()
    }

    pub(super) fn node(&self, id: u64) -> Option<Node> {
        let member = self.cluster.members.get(&id)?;
        match self.cluster.host_of(id) {
            Some(host) => host.node(GROUP),
            None => Some(member.node().clone()),
        }
    }

    pub(super) fn ids(&self) -> Vec<u64> {
        self.databases.keys().copied().collect()
    }

    pub(super) fn tables(&self, id: u64) -> MutexGuard<'_, Tables> {
        self.databases[&id].tables()
    }

    pub(super) fn data_directory(&self, id: u64) -> PathBuf {
        self.folder.path().join(id.to_string())
    }

    /// The rows of each copy that a node has kept.
    pub(super) fn copies(&self, id: u64) -> BTreeSet<Rows> {
        let folder = self.data_directory(id).join("replaced");
        let folders = [folder.join(format!("g{}.new", GROUP.get())), folder];
        let files = folders.into_iter().flat_map(fs::read_dir).flatten();
        files
            .map(|file| file.unwrap().path())
            .filter(|path| path.is_file())
            .filter(|path| path.extension().is_some_and(|name| name != "tmp"))
            .map(|path| serde_json::from_slice(&fs::read(path).unwrap()).unwrap())
            .collect()
    }

    /// The rows that are in any database or copy.
    pub(super) fn kept_rows(&self) -> Rows {
        let ids = self.ids().into_iter();
        let stored = ids.clone().map(|id| self.tables(id).rows.clone());
        let copied = ids.flat_map(|id| self.copies(id));
        stored.chain(copied).flatten().collect()
    }
}

fn membership_of(voters: &[u64]) -> Membership {
    Membership::of_voters(voters.iter().map(|id| (*id, format!("memory:{id}")))).unwrap()
}

impl Database {
    fn tables(&self) -> MutexGuard<'_, Tables> {
        self.tables.lock()
    }
}

impl Tables {
    fn store(&mut self, records: Records) {
        for (key, value) in records {
            match value {
                Some(value) => self.records.insert(key, value),
                None => self.records.remove(&key),
            };
        }
    }
}

impl DurableStateMachine for Database {
    type Command = u64;
    type Response = ();

    fn apply(&mut self, batch: Batch<'_, Self>) -> Result<(), DurableError> {
        let mut tables = self.tables();
        let records = batch.run(|_, row| {
            tables.rows.insert(row);
            Ok(())
        })?;
        tables.store(records);
        Ok(())
    }

    fn records(&self) -> Result<Vec<(u64, Vec<u8>)>, DurableError> {
        Ok(self.tables().records.clone().into_iter().collect())
    }

    fn snapshot(&mut self) -> Result<SnapshotView, DurableError> {
        let tables = self.tables();
        let is_exporting = tables.is_slow && !tables.records.is_empty();
        if is_exporting || tables.rows.len() < self.program.bulk_load {
            return Ok(SnapshotView::declined("it is busy"));
        }

        let json = serde_json::to_string(&tables.rows)?;
        let width = if self.program.pads { 512 } else { 0 };
        Ok(SnapshotView::of_bytes(format!("{json:width$}")))
    }

    fn digest_view(&mut self) -> Result<Option<DigestView>, DurableError> {
        let rows = self.tables().rows.clone();
        let view = DigestView::new(move |hasher| {
            rows.iter()
                .try_for_each(|row| hasher.add(&[&row.to_le_bytes()]))
        });
        Ok(self.program.has_digest.then_some(view))
    }

    fn restore(
        &mut self,
        _: &SnapshotMeta,
        from: &mut dyn Read,
        records: Records,
    ) -> Result<(), DurableError> {
        let rows = serde_json::from_reader(from)?;
        let mut tables = self.tables();
        tables.rows = rows;
        tables.records.clear();
        tables.store(records);
        Ok(())
    }
}
