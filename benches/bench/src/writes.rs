//! Writes at the leader.

use std::time::Duration;

use bytes::Bytes;
use raft_admin::failure::{Failure, OrFail};
use raft_core::codec;
use raft_core::entry::HEADER_BYTES;
use raft_core::node::{Node, ProposeError};
use raft_core::sessions::{SessionClient, SessionError, SessionLimits};
use raft_service::Replica;
use tokio::sync::Mutex;

use super::cluster::{Cluster, Machine, Shape, applied, counts};
use super::load::{CallError, Counts, Load, Measured, Operation, measure};
use super::options::{BenchOptions, Work};
use super::process::{LEADER, NodeProcess};
use super::report::Subject;
use super::restart::fill;
use super::rows::{Row, WriteRows};
use super::setting::Setting;

/// One write at the leader.
pub(super) struct Write {
    leader: Node,
    through: Through,
    nodes: Vec<Node>,
    /// The nodes that do not run in this process.
    processes: Mutex<Vec<NodeProcess>>,
    payload: Bytes,
}

/// The API that a write takes.
enum Through {
    Node,
    Batch(u16),
    Session(SessionClient<Node>),
    Replica(Replica),
}

/// The writes that the options ask for.
pub(super) fn subjects(options: &BenchOptions) -> Vec<Subject> {
    let of = |setting, nodes, payload, load| Subject {
        calls: "writes",
        kind: String::new(),
        setting,
        nodes,
        payload,
        processes: options.processes,
        load,
    };
    let can_use = |setting: Setting| setting.has_network() || !options.processes;
    let loads: Vec<Load> = match (options.rate.as_slice(), options.writers.as_slice()) {
        ([], []) => WRITERS.map(Load::Callers).to_vec(),
        ([], writers) => writers.iter().copied().map(Load::Callers).collect(),
        (rates, _) => rates.iter().copied().map(Load::Rate).collect(),
    };

    let mut subjects = Vec::new();
    for setting in options.settings(can_use) {
        for &nodes in &options.nodes {
            for &payload in &options.payload {
                let subjects_here = loads.iter().map(|load| of(setting, nodes, payload, *load));
                subjects.extend(subjects_here);
            }
        }
    }

    if !options.work.contains(&Work::All) {
        return subjects;
    }

    let varied = options.settings(|setting| VARIED.contains(&setting) && can_use(setting));
    let payloads = [16, 4096, 65_536];
    for setting in varied {
        subjects.push(of(setting, 3, 256, Load::Rate(10_000)));
        subjects.extend(payloads.map(|payload| of(setting, 3, payload, Load::Callers(64))));
        subjects.extend([5, 7].map(|nodes| of(setting, nodes, 256, Load::Callers(64))));
        if setting.has_network() && !options.processes {
            subjects.extend([1, 64, 1024].map(|writers| Subject {
                processes: true,
                ..of(setting, 3, 256, Load::Callers(writers))
            }));
        }
    }
    subjects
}

/// The rows in which these writes are measured.
pub(super) fn rows_of(subject: &Subject, options: &BenchOptions, rows: &WriteRows) -> Vec<Row> {
    let has_other_store = rows.other_store().is_some() && subject.setting.is_durable();
    let other_transports = rows
        .other_transports()
        .filter(|_| subject.setting.has_network());
    let batch = rows.batch();
    let mut rows = rows.of(subject.setting);
    rows.extend(has_other_store.then_some(Row::OtherStore));
    rows.extend(other_transports);
    rows.extend(batch);
    // Without `--processes`, the Go libraries run all nodes and the writer on one scheduler. That matters most to a single writer.
    let is_single = subject.load == Load::Callers(1);
    if options.peers && is_single && subject.setting.has_network() && !subject.processes {
        rows.push(Row::SharedRuntime);
    }
    rows
}

/// Measures one run of writes.
pub(super) async fn measure_writes(
    subject: &Subject,
    row: Row,
    options: &BenchOptions,
    rows: &WriteRows,
) -> Result<Measured, Failure> {
    let mut shape = Shape {
        shares_runtime: row == Row::SharedRuntime,
        machine: match row {
            Row::Session | Row::Execute => Machine::SinkInSessions,
            Row::State => Machine::Customers,
            Row::Plain
            | Row::Aged
            | Row::SharedRuntime
            | Row::OtherStore
            | Row::OtherTransport(_)
            | Row::Batch(_) => Machine::Sink,
        },
        ..Shape::new(subject.setting, subject.nodes, options).with_delay(rows.delay())
    };
    if row == Row::State {
        shape.state_bytes = rows.state_mib() << 20;
    }
    if let Row::OtherTransport(name) = row {
        shape.other_transport = Some(name);
    }
    if row == Row::OtherStore {
        shape.other_store = rows.other_store().map(str::to_owned);
    }

    let (cluster, processes) = match subject.processes && subject.nodes > 1 {
        true => start_processes(shape).await?,
        false => (Cluster::start(shape).await?, Vec::new()),
    };
    let mut write = Write {
        through: Through::of(row, cluster.leader().await?).await?,
        processes: Mutex::new(processes),
        ..Write::at_leader(&cluster, subject.payload).await?
    };

    if row == Row::State {
        let command = codec::encode("command", &write.payload);
        write.payload = command.or_fail(|| "the payload".into())?.into();
        take_first_snapshots(&write).await?;
    }
    if (options.aged || row == Row::Aged) && subject.setting.is_durable() {
        age(&write.leader, write.payload.clone()).await?;
    }

    let measured = measure(write, subject.load, options.time()).await;
    cluster.stop().await?;
    measured.map_err(Failure::new)
}

/// Nodes that have grown a large state have a snapshot of it, and know its size.
async fn take_first_snapshots(write: &Write) -> Result<(), Failure> {
    let last = fill(write.leader.clone(), 1, write.payload.clone()).await?;
    for node in &write.nodes {
        applied(node, last).await?;
        node.snapshot()
            .await
            .or_fail(|| "the first snapshot".into())?;
    }
    Ok(())
}

/// Writes the entries of several snapshots, so that the files of the store have reached their size.
pub(super) async fn age(leader: &Node, payload: Bytes) -> Result<(), Failure> {
    let config = leader.config();
    let by_size = config.snapshot_bytes / (HEADER_BYTES + payload.len()) as u64;
    let between_snapshots = config.snapshot_entries.min(by_size);
    fill(leader.clone(), between_snapshots * AGE_SNAPSHOTS, payload).await?;
    Ok(())
}

/// Starts the future leader in this process, and each of the others in a process of its own.
async fn start_processes(shape: Shape) -> Result<(Cluster, Vec<NodeProcess>), Failure> {
    let others = LEADER + 1..=u64::from(shape.nodes);
    let mut cluster = Cluster::prepare(shape)?;
    cluster.start_node(LEADER).await?;
    let processes = others.map(|id| NodeProcess::start(&cluster.place(id)?));
    let processes = processes.collect::<Result<_, _>>()?;
    cluster.elect().await;
    Ok((cluster, processes))
}

impl Write {
    pub(super) async fn at_leader(cluster: &Cluster, payload: usize) -> Result<Self, Failure> {
        Ok(Self {
            leader: cluster.leader().await?,
            through: Through::Node,
            nodes: cluster.nodes(),
            processes: Mutex::default(),
            payload: Bytes::from(vec![0x5a; payload]),
        })
    }
}

impl Through {
    async fn of(row: Row, leader: Node) -> Result<Self, Failure> {
        Ok(match row {
            Row::Session => {
                let opened = SessionClient::open(leader, SessionLimits::default(), SESSION_TIMEOUT);
                Self::Session(opened.await.or_fail(|| "cannot open a session".into())?)
            }
            Row::Execute => Self::Replica(Replica::new(leader)),
            Row::Batch(commands) => Self::Batch(commands),
            Row::Plain
            | Row::Aged
            | Row::State
            | Row::SharedRuntime
            | Row::OtherStore
            | Row::OtherTransport(_) => Self::Node,
        })
    }
}

pub(super) fn call_error(error: &ProposeError) -> CallError {
    match error.is_retryable() {
        true => CallError::Retryable(error.to_string()),
        false => CallError::Final(error.to_string()),
    }
}

impl Operation for Write {
    async fn call(&self) -> Result<(), CallError> {
        let command = self.payload.clone();
        let executed = match &self.through {
            Through::Node => {
                let proposed = self.leader.propose(command).await;
                return proposed.map(drop).map_err(|error| call_error(&error));
            }
            Through::Batch(commands) => {
                let commands = vec![command; (*commands).into()];
                let results = self.leader.propose_many(commands).await;
                let error = results.iter().find_map(|result| result.as_ref().err());
                return error.map_or(Ok(()), |error| Err(call_error(error)));
            }
            Through::Session(session) => session.execute(command, SESSION_TIMEOUT).await,
            Through::Replica(replica) => replica.execute(command).await,
        };
        match executed {
            Ok(_) => Ok(()),
            Err(SessionError::Unanswered { cause, .. }) => Err(call_error(&cause)),
            Err(error) => Err(CallError::Final(error.to_string())),
        }
    }

    fn batch(&self) -> u16 {
        match self.through {
            Through::Batch(commands) => commands,
            Through::Node | Through::Session(_) | Through::Replica(_) => 1,
        }
    }

    async fn counts(&self) -> Result<Counts, String> {
        let mut all = counts(&self.nodes).await;
        for process in self.processes.lock().await.iter_mut() {
            let one = process.counts();
            let one = one.map_err(|error| format!("the process of a node has failed: {error}"))?;
            all.syncs += one.syncs;
            all.messages += one.messages;
            all.other_processes = all.other_processes.with(one.other_processes);
        }
        Ok(all)
    }
}

const SESSION_TIMEOUT: Duration = Duration::from_secs(60);
const AGE_SNAPSHOTS: u64 = 6;
const WRITERS: [u16; 5] = [1, 16, 64, 256, 1024];
/// The settings in which everything is measured also with other payloads and larger groups.
const VARIED: [Setting; 2] = [Setting::MemoryTwoThreads, Setting::Wal];
