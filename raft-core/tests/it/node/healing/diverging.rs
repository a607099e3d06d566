//! A group whose program makes chosen members diverge.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use raft_core::internal::cluster::{BuildId, BuildLedger};
use raft_core::node::{Healed, NodeEvent, Status, Verification};
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::DigestView;
use raft_core::store::Stores;
use raft_core::{Committed, Config, SnapshotView, StateMachine, StateMachineError};
use raft_test_support::{
    Backend, Book, Cluster, Disk, Gate, Recorder, Variant, snapshots_in, succeeds, until,
};

/// The nodes whose ids follow this record a line of their own. The others record [`COMMON`].
const DIFFER_ON: &str = "differ on ";
pub(super) const COMMON: &str = "common";

/// The behaviour of one node's program, which a test sets and observes. It outlasts restarts.
#[derive(Default)]
pub(super) struct Quirks {
    /// Snapshots and copies pass it before they are written.
    pub(super) gate: Gate,
    pub(super) declines_snapshots: bool,
    /// Whether the digest depends on the node's id.
    pub(super) has_salt: bool,
    /// Each state that a snapshot has replaced, unless it was empty.
    pub(super) replaced: Vec<Vec<String>>,
}

struct Program {
    book: Book,
    node: u64,
    quirks: Arc<Mutex<Quirks>>,
}

impl StateMachine for Program {
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        let mut batch = batch.to_vec();
        for committed in &mut batch {
            let command = str::from_utf8(&committed.command).unwrap();
            committed.command = match command.strip_prefix(DIFFER_ON) {
                Some(ids) if ids.contains(&self.node.to_string()) => own_line(self.node).into(),
                Some(_) => COMMON.into(),
                None => continue,
            };
        }
        self.book.apply(&batch)
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        let quirks = self.quirks.lock();
        if quirks.declines_snapshots {
            return Ok(SnapshotView::declined("told to decline"));
        }

        let gate = quirks.gate.clone();
        Ok(self.book.snapshot()?.checked(move || {
            gate.pass();
            Ok(())
        }))
    }

    fn restore(
        &mut self,
        meta: &SnapshotMeta,
        from: &mut dyn Read,
    ) -> Result<(), StateMachineError> {
        let former = Some(self.book.lines()).filter(|lines| !lines.is_empty());
        self.quirks.lock().replaced.extend(former);
        self.book.restore(meta, from)
    }

    fn digest_view(&mut self) -> Result<Option<DigestView>, StateMachineError> {
        let salt = self.quirks.lock().has_salt.then_some(self.node);
        let salt = salt.unwrap_or_default().to_le_bytes();
        let view = self.book.digest_view()?.unwrap();
        Ok(Some(view.and(move |hasher| hasher.add(&[&salt]))))
    }

    fn may_block(&self) -> bool {
        false
    }
}

/// Three nodes, each with a data directory. They are bare nodes unless [`Diverging::builds`] names
/// them.
pub(super) struct Diverging {
    cluster: Cluster,
    pub(super) builds: BTreeMap<u64, &'static str>,
    pub(super) healings: Recorder<Healed>,
    ledgers: BTreeMap<u64, Arc<BuildLedger>>,
    quirks: BTreeMap<u64, Arc<Mutex<Quirks>>>,
}

impl Diverging {
    pub(super) fn unstarted() -> Self {
        let mut cluster = Cluster::unstarted(3);
        cluster.config.disk_reserve = 1 << 20;
        Self {
            cluster,
            builds: BTreeMap::new(),
            healings: Recorder::new(|event| match event {
                NodeEvent::Healed(healed) => Some(healed),
                _ => None,
            }),
            ledgers: BTreeMap::new(),
            quirks: (1..=3).map(|node| (node, Arc::default())).collect(),
        }
    }

    /// Node 1 leads, and these nodes have each applied the first command in their own way.
    pub(super) async fn differing(nodes: &str) -> Self {
        Self::unstarted().and_differing(nodes).await
    }

    pub(super) async fn and_differing(mut self, nodes: &str) -> Self {
        self.start_all().await;
        self.bootstrapped().await;
        self.make_leader(1).await;
        self.differ_on(nodes).await;
        self.all_have(1).await;
        self
    }

    pub(super) async fn start_all(&mut self) {
        for node in 1..=3 {
            self.launch(node).await;
        }
        self.healings.watch_all(&self.cluster).await;
    }

    pub(super) async fn restart(&mut self, node: u64) {
        self.stop_node(node).await;
        self.launch(node).await;
        self.healings.watch(self.node(node));
    }

    async fn launch(&mut self, node: u64) {
        let ledger = self.builds.get(&node).map(|build| {
            let build = BuildId::of(build.as_bytes());
            Arc::new(match self.ledgers.get(&node) {
                Some(former) => BuildLedger::decode(build, &former.encode()).unwrap(),
                None => BuildLedger::for_new_directory(build),
            })
        });
        self.ledgers.extend(ledger.clone().map(|new| (node, new)));

        let quirks = Arc::clone(&self.quirks[&node]);
        let builder = |cluster: &Cluster, book| {
            let builder = cluster.builder(node, Program { book, node, quirks });
            let builder = builder.stores(with_data_directory(&cluster.disks[&node]));
            match &ledger {
                Some(ledger) => builder.ledger(ledger),
                None => builder,
            }
        };
        self.cluster.start_by(node, builder).await;
    }

    pub(super) fn quirks(&self, node: u64) -> impl DerefMut<Target = Quirks> {
        self.quirks[&node].lock()
    }

    pub(super) async fn differ_on(&self, nodes: &str) {
        let leader = self.node(self.leader().await);
        succeeds(leader.propose(differ_on(nodes))).await;
    }

    pub(super) async fn verify(&self) -> Verification {
        let within = Duration::from_secs(60);
        let attempt = async || self.node(self.leader().await).verify(within).await;
        until(attempt, Result::is_ok).await.unwrap()
    }

    pub(super) async fn set_config(&mut self, change: impl FnOnce(&mut Config)) {
        change(&mut self.config);
        for member in self.members.values() {
            succeeds(member.node().set_config(self.config.clone())).await;
        }
    }

    pub(super) async fn status(&self, node: u64) -> Status {
        succeeds(self.node(node).status()).await
    }

    #[track_caller]
    pub(super) fn shows(
        &self,
        node: u64,
        wanted: impl Fn(&Status) -> bool,
    ) -> impl Future<Output = Status> {
        succeeds(self.node(node).wait_for(wanted))
    }

    /// Waits until every running node reports this number of healings, and doubts no state. Returns
    /// the report.
    pub(super) async fn all_report(&self, count: usize) -> Vec<Healed> {
        let mut reports = Vec::new();
        for node in self.members.keys() {
            let is_settled = |status: &Status| {
                status.healed.len() == count
                    && status.diverged.is_empty()
                    && status.disputed.is_empty()
            };
            reports.push(self.shows(*node, is_settled).await.healed);
        }

        reports.dedup();
        assert_eq!(reports.len(), 1, "{reports:?}");
        reports.remove(0)
    }

    /// The paths of the files in a node's folder of copies.
    pub(super) fn copies(&self, node: u64) -> BTreeSet<String> {
        let files = std::fs::read_dir(self.disks[&node].directory().join("replaced"));
        let paths = files.into_iter().flatten().map(|file| file.unwrap().path());
        paths.map(|path| path.display().to_string()).collect()
    }
}

impl Deref for Diverging {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.cluster
    }
}

impl DerefMut for Diverging {
    fn deref_mut(&mut self) -> &mut Cluster {
        &mut self.cluster
    }
}

/// Stores in memory have no data directory, so they get their snapshots as files.
pub(super) fn with_data_directory(disk: &Disk) -> impl Fn(Stores) -> Stores + use<> {
    let (in_files, disk) = (snapshots_in(disk.directory()), disk.clone());
    move |stores| match Variant::current().backend {
        Backend::Memory => disk.watch(in_files(stores)),
        Backend::Wal | Backend::Redb => stores,
    }
}

pub(super) fn own_line(node: u64) -> String {
    format!("only on {node}")
}

pub(super) fn differ_on(nodes: &str) -> String {
    format!("{DIFFER_ON}{nodes}")
}

/// The state in the copy that a healing names.
pub(super) fn lines_in_copy(healed: &Healed) -> Vec<String> {
    let text = std::fs::read_to_string(&healed.copy).unwrap();
    text.lines().map(str::to_owned).collect()
}
