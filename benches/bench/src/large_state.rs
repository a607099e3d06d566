//! The cost of purging and of catching up with a large state on disk, and the writes meanwhile.
//!
//! A sole voter and one learner run over TCP, on the write-ahead log.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use raft_admin::failure::{Failure, OrFail};
use raft_admin::terminal::complain;
use raft_backends::{StoreConfig, StoreKind};
use raft_core::sessions::Sessions;
use raft_core::store::SnapshotStore;
use raft_core::typed::{Durable, DurableError, DurableStateMachine, TypedNode};
use raft_core::{Config, Membership, MembershipChange, ReadMode};
use raft_transport_tcp::{TcpTransport, TransportConfig};
use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::cluster::{Shape, applied};
use super::load::{CallError, Operation};
use super::options::BenchOptions;
use super::report::Report;
use super::setting::Setting;
use super::side_load::SideLoad;

/// A key-value state machine whose command is a list of keys with their new values.
pub trait KeyValues: DurableStateMachine<Command = Changes, Response = ()> {}

impl<M: DurableStateMachine<Command = Changes, Response = ()>> KeyValues for M {}

type Changes = Vec<(Bytes, Option<Bytes>)>;
/// Opens or creates the state machine in a directory.
pub(super) type Open<M> = fn(&Path) -> Result<M, DurableError>;

/// Fills the leader's state with `mib` MiB, and lets a member catch up twice: empty, and after 1 % has changed.
pub(super) async fn large_state<M: KeyValues>(
    (mib, open): (u64, Open<M>),
    options: &BenchOptions,
    report: &mut Report,
) -> Result<(), Failure> {
    let mut runs = Vec::new();
    for _ in 0..options.runs {
        runs.push(one_run((mib << 20, open), options).await?);
    }
    let about = format!("state of {mib} MiB on disk, {}", SideLoad::of(options));
    let figures = [
        ("stored to purge the log", "bytes"),
        ("time of a plain copy", "s"),
        ("time to fill an empty member", "s"),
        ("its speed against the plain copy", "%"),
        ("sent to a lagging member", "% of the state"),
        ("time for the lagging member", "s"),
        ("largest state directory", "times the state"),
        ("growth of the process's memory", "MiB"),
        ("p99 of writes before", "ms"),
        ("p99 of writes with the plain copy", "ms"),
        ("p99 of writes with the empty member", "ms"),
        ("p99 of writes with the lagging member", "ms"),
        ("failed writes", ""),
    ];
    report.add_facts(&about, Setting::Wal, figures, &runs);
    Ok(())
}

async fn one_run<M: KeyValues>(
    (state, open): (u64, Open<M>),
    options: &BenchOptions,
) -> Result<[f64; 13], Failure> {
    let root = tempfile::tempdir().or_fail(|| "no temporary directory".into())?;
    let mut config = Shape::new(Setting::Wal, 1, options).config;
    // A change of 1 % is enough to purge the log, so that the member needs a checkpoint again.
    config.snapshot_bytes = config.snapshot_bytes.min(state / 200);
    (config.trailing_entries, config.snapshots_retained) = (0, 1);
    let start = |id| Member::start(id, root.path(), &config, open);
    let (load, keys) = (SideLoad::of(options), 0..state / VALUE_BYTES as u64);

    complain(format_args!("filling the state ..."));
    let leader = start(LEADER).await?;
    leader.node.found().await.or_fail(|| "the group".into())?;
    leader.write(keys.clone().collect(), 0).await?;
    let snapshots = leader.snapshots.list().or_fail(|| "the snapshots".into())?;
    let purge = snapshots.iter().map(|snapshot| snapshot.size).max();
    let write = || Write(leader.node.clone(), load.payload());
    let before = load.alone(write()).await?;

    complain(format_args!("copying its files ..."));
    let (from, to) = (leader.state.clone(), root.path().join("copy"));
    let copied = load.beside(write(), async {
        let copied = spawn_blocking(move || plain_copy(&from, &to)).await;
        copied
            .or_fail(|| "the copy".into())?
            .or_fail(|| "the copy".into())
    });
    let (copying, to_copy) = copied.await?;
    fs::remove_dir_all(root.path().join("copy")).or_fail(|| "the copy".into())?;

    complain(format_args!("adding an empty member ..."));
    let (memory, mut peaks) = (anonymous_bytes(), Peaks::default());
    let member = start(LEARNER).await?;
    let (empty, to_fill) = load
        .beside(write(), leader.add(&member, &mut peaks))
        .await?;
    leader.remove(member).await?;

    complain(format_args!(
        "changing 1 %, and adding the member again ..."
    ));
    leader.write(keys.step_by(100).collect(), 1).await?;
    let member = start(LEARNER).await?;
    let (lagging, to_catch_up) = load
        .beside(write(), leader.add(&member, &mut peaks))
        .await?;
    let received = member.transport.stats().bytes_received;
    leader.remove(member).await?;
    let stopped = leader.node.shutdown().await;
    stopped.or_fail(|| "the leader failed".into())?;
    Ok([
        purge.unwrap_or_default() as f64,
        to_copy.as_secs_f64(),
        to_fill.as_secs_f64(),
        100.0 * to_copy.as_secs_f64() / to_fill.as_secs_f64(),
        100.0 * received as f64 / state as f64,
        to_catch_up.as_secs_f64(),
        peaks.disk as f64 / state as f64,
        (peaks.memory.saturating_sub(memory) >> 20) as f64,
        before.p99.as_secs_f64() * 1e3,
        copying.p99.as_secs_f64() * 1e3,
        empty.p99.as_secs_f64() * 1e3,
        lagging.p99.as_secs_f64() * 1e3,
        (before.failed + copying.failed + empty.failed + lagging.failed) as f64,
    ])
}

struct Member<M> {
    node: TypedNode<Sessions<Durable<M>>>,
    snapshots: Arc<dyn SnapshotStore>,
    transport: TcpTransport,
    /// The state machine's directory, with its checkpoints.
    state: PathBuf,
}

/// The largest sizes that were seen while a member caught up, in bytes.
#[derive(Default)]
struct Peaks {
    disk: u64,
    memory: u64,
}

impl<M: KeyValues> Member<M> {
    async fn start(id: u64, root: &Path, config: &Config, open: Open<M>) -> Result<Self, Failure> {
        let failed = || format!("node {id} cannot start");
        let bound = TcpTransport::bind_plaintext("127.0.0.1:0", TransportConfig::default());
        let transport = bound.or_fail(failed)?;
        let stores = StoreConfig::new(StoreKind::Wal, root.join(format!("log-{id}")));
        let stores = stores.open().or_fail(failed)?;
        let snapshots = Arc::clone(&stores.snapshots);
        let state = root.join(format!("state-{id}"));
        let machine = open(&state).map_err(|error| Failure::new(error.to_string()))?;
        let machine = Durable::open(machine).or_fail(failed)?;
        let mut builder = TypedNode::builder(id, stores, transport.clone(), machine);
        if id == LEADER {
            let members = Membership::of_voters([(id, transport.listen_address().to_string())]);
            builder = builder.initial_membership(members.or_fail(failed)?);
        }
        let node = builder.config(config.clone()).start().await;
        Ok(Self {
            node: node.or_fail(failed)?,
            snapshots,
            transport,
            state,
        })
    }

    /// Gives the keys values that cannot be compressed, and waits until the database has stopped merging its files.
    async fn write(&self, keys: Vec<u64>, round: u64) -> Result<(), Failure> {
        let change = |key: &u64| {
            let mut value = vec![0; VALUE_BYTES];
            Pcg64::seed_from_u64(2 * key + round).fill_bytes(&mut value);
            (key.to_be_bytes().to_vec().into(), Some(value.into()))
        };
        let writes = stream::iter(keys.chunks(VALUES_A_COMMAND)).map(|keys| async move {
            let written = self.node.propose(&keys.iter().map(change).collect()).await;
            written.map(drop).or_fail(|| "a write".into())
        });
        writes.buffered(4).try_collect::<()>().await?;
        let mut last = BTreeMap::new();
        loop {
            let now = files(&self.state);
            if std::mem::replace(&mut last, now) == last {
                return Ok(());
            }
            sleep(SETTLED_AFTER).await;
        }
    }

    /// Adds a learner, and waits until it has applied all that was committed before, and then all that was committed meanwhile.
    async fn add(&self, learner: &Self, peaks: &mut Peaks) -> Result<(), Failure> {
        let address = learner.transport.listen_address().to_string();
        let change = MembershipChange::new().add_learner(LEARNER, address);
        let changed = self.node.change_membership(change).await;
        changed.or_fail(|| "the new member".into())?;
        for _ in 0..2 {
            let committed = self.node.read_barrier(ReadMode::Linearizable).await;
            let committed = committed.or_fail(|| "the last write".into())?;
            let mut applied = Box::pin(applied(&learner.node, committed));
            loop {
                let ended = timeout(SAMPLE_EVERY, &mut applied).await;
                let size = |member: &Self| files(&member.state).values().map(|file| file.1).sum();
                peaks.disk = peaks.disk.max(size(self)).max(size(learner));
                peaks.memory = peaks.memory.max(anonymous_bytes());
                if let Ok(ended) = ended {
                    break ended?;
                }
            }
        }
        Ok(())
    }

    async fn remove(&self, learner: Self) -> Result<(), Failure> {
        let change = MembershipChange::new().remove(LEARNER);
        let changed = self.node.change_membership(change).await;
        changed.or_fail(|| "the removal".into())?;
        let stopped = learner.node.shutdown().await;
        stopped.or_fail(|| "the member failed".into())
    }
}

/// Overwrites one small value.
struct Write<M>(TypedNode<Sessions<Durable<M>>>, Bytes);

impl<M: KeyValues> Operation for Write<M> {
    async fn call(&self) -> Result<(), CallError> {
        let command = vec![(Bytes::from_static(b"small"), Some(self.1.clone()))];
        let written = self.0.propose(&command).await;
        written
            .map(drop)
            .map_err(|error| CallError::Retryable(error.to_string()))
    }
}

/// The paths and sizes of all files below `path`. Hard links of one file are listed once.
fn files(path: &Path) -> BTreeMap<u64, (PathBuf, u64)> {
    let items = fs::read_dir(path).into_iter().flatten().flatten();
    let found = items.flat_map(|item| match item.metadata() {
        #[cfg(unix)]
        Ok(found) if found.is_file() => {
            let inode = std::os::unix::fs::MetadataExt::ino(&found);
            BTreeMap::from([(inode, (item.path(), found.len()))])
        }
        _ => files(&item.path()),
    });
    found.collect()
}

/// The resident memory of this process without mapped files. Zero on other systems than Linux.
fn anonymous_bytes() -> u64 {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix("RssAnon:"));
    let kib = line.and_then(|line| line.trim_end_matches("kB").trim().parse::<u64>().ok());
    kib.unwrap_or_default() << 10
}

/// Sends the files below `from` through a TCP connection, and stores each of them durably in `to`.
fn plain_copy(from: &Path, to: &Path) -> io::Result<()> {
    // The database may remove a file at any time, so all are opened first.
    let open = |(path, size): (PathBuf, u64)| Some((File::open(path).ok()?, size));
    let files: Vec<(File, u64)> = files(from).into_values().filter_map(open).collect();
    fs::create_dir(to)?;
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let mut sender = TcpStream::connect(listener.local_addr()?)?;
    let (receiver, _) = listener.accept()?;
    thread::scope(|scope| {
        let files = &files;
        let sending = scope.spawn(move || {
            let send = |(file, size): &(File, u64)| io::copy(&mut file.take(*size), &mut sender);
            files.iter().map(send).try_for_each(|sent| sent.map(drop))
        });
        // Owned here, so that an error closes the connection and ends the sender.
        let receiver = receiver;
        for (number, (_, size)) in files.iter().enumerate() {
            let mut file = File::create(to.join(number.to_string()))?;
            io::copy(&mut (&receiver).take(*size), &mut file)?;
            file.sync_all()?;
        }
        sending.join().map_err(|_| io::Error::other("a panic"))?
    })
}

const LEADER: u64 = 1;
const LEARNER: u64 = 2;
const VALUE_BYTES: usize = 16 << 10;
const VALUES_A_COMMAND: usize = 32;
const SETTLED_AFTER: Duration = Duration::from_secs(2);
const SAMPLE_EVERY: Duration = Duration::from_millis(200);
