//! Starts a host from its builder's parts, and runs it to its end. Read this file from top to
//! bottom:
//!
//! 1. [`start`] gives the host a thread, and waits for the first handles.
//! 2. [`run`] picks the runtime, and reads the stores.
//! 3. [`serve`] runs the event loop there, and tells the caller.
//! 4. Before that, [`assemble`] starts the transport and the threads, and makes the event loop.
//! 5. [`Ended::join`] waits for the threads, and reports that the host has stopped or did not
//!    start.

use std::sync::{Arc, OnceLock};
use std::{io, thread};

use parking_lot::{Mutex, RwLock};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use tokio::task::AbortHandle;
use tracing::Instrument;

use super::blocking_sync::{RuntimeLoan, SharedRuntime};
use super::common::HandleState;
use super::disk_space::{DiskSpace, host_snapshot_room};
use super::event_loop::{Calls, EventLoop};
use super::executor::{Executor, RUNTIME_END_MAX};
use super::log_thread::Log;
use super::pool::{Pool, PoolSize};
use super::sources::Sources;
use super::spin::Spin;
use super::threads::Threads;
use super::timer::Timer;
use super::workers::{Pools, Shell};
use crate::config::Config;
use crate::host::catalog::Catalog;
use crate::host::groups::{Groups, HostCallers, Settings};
use crate::host::limits::HostLimits;
use crate::host::log::HostLog;
use crate::host::machines::StateMachines;
use crate::host::set_aside::listing::StoredCopies;
use crate::host::snapshot_gate::{GateGuard, SnapshotGate};
use crate::host::work::Report;
use crate::id::NodeId;
use crate::membership::Peer;
use crate::node::handle::HostShared;
use crate::node::{Node, SessionMeter, StartError, StopReason};
use crate::replica::api::error::panic_message;
use crate::replica::api::events::Signals;
use crate::replica::builds::ledger::BuildLedger;
use crate::replica::clock::Clock;
use crate::replica::program::HookSlot;
use crate::replica::requests::call_batch::BatchReceiver;
use crate::replica::requests::check_config::inbox_bytes_max;
use crate::replica::requests::loss_hook::LossHookSlot;
use crate::replica::requests::reply_queue::ReplyQueues;
use crate::replica::requests::request::Requests;
use crate::replica::startup::stores::Recovered;
use crate::store::rng::entropy;
use crate::store::{HostStore, SnapshotStore};
use crate::transport::{HostIdentity, Inbox, InboxReceiver, Transport};

/// Everything needed to start a host, once its stores have been read.
pub(in crate::host) struct Launch {
    pub(in crate::host) identity: HostIdentity,
    pub(in crate::host) config: Config,
    pub(in crate::host) transport: Arc<dyn Transport>,
    /// `Some` if the transport is started already.
    pub(in crate::host) reception: Option<Reception>,
    pub(in crate::host) contents: LoadedStores,
}

/// Both ends of the transport's inbox.
pub(in crate::host) struct Reception {
    pub(super) inbox: Inbox,
    pub(super) inbound: InboxReceiver,
    /// The transport's access to a lone node's snapshot store (see `snapshot_gate`). `None` on a
    /// host, where each replica has its own.
    lone_gate: Option<GateGuard>,
}

impl Reception {
    pub(super) fn lone(config: &Config, snapshots: Arc<dyn SnapshotStore>) -> Self {
        let gate = SnapshotGate::around(snapshots);
        let (inbox, inbound) = Inbox::new(inbox_bytes_max(config), Arc::clone(&gate) as _);
        Self {
            inbox,
            inbound,
            lone_gate: Some(GateGuard(gate)),
        }
    }

    fn of_host(config: &Config) -> Self {
        let (inbox, inbound) = Inbox::for_host(inbox_bytes_max(config));
        Self {
            inbox,
            inbound,
            lone_gate: None,
        }
    }
}

pub(in crate::host) enum LoadedStores {
    Lone {
        recovered: Box<Recovered>,
        /// The addresses in the initial membership, which may be newer than the stored ones.
        configured: Vec<Peer>,
        session_meter: Option<SessionMeter>,
    },
    Host {
        catalog: Catalog,
        copies: Box<StoredCopies>,
        store: Box<dyn HostStore>,
        machines: Arc<dyn StateMachines>,
        limits: HostLimits,
        ledger: Option<Arc<BuildLedger>>,
    },
}

/// The part of the [`LoadedStores`] that the replicas start from.
enum Stored {
    Lone {
        recovered: Box<Recovered>,
        configured: Vec<Peer>,
    },
    Host {
        catalog: Catalog,
        copies: Box<StoredCopies>,
    },
}

/// The handles and channels that the caller of `start` gets.
pub(in crate::host) struct Started {
    pub(in crate::host) common: Arc<HandleState>,
    pub(in crate::host) requests: Requests,
    pub(in crate::host) calls: Calls,
    /// The handle of a lone node's only replica. `None` for a host.
    pub(in crate::host) lone: Option<Node>,
}

/// Returns the first handles to the caller of [`start`], or the error.
type Caller = oneshot::Sender<Result<Started, StartError>>;

const READERS: PoolSize = PoolSize::fixed(4);
const APPLIERS: PoolSize = PoolSize::elastic(64);
const SNAPSHOT_THREADS: PoolSize = PoolSize::elastic(2);
const LIFECYCLE_THREADS: PoolSize = PoolSize::elastic(4);

/// Starts a host on `runtime`, or on a thread of its own. `load` reads its stores, and may block.
/// Returns the first handles as soon as the event loop is about to run.
pub(in crate::host) async fn start(
    node: NodeId,
    runtime: Option<Handle>,
    load: impl FnOnce(&Executor) -> Result<Launch, StartError> + Send + 'static,
) -> Result<Started, StartError> {
    let (caller, outcome) = oneshot::channel();
    // This thread ends last, after it has joined the others, so no thread can join it.
    thread::Builder::new()
        .name(format!("raft-{node}"))
        .spawn(move || run(runtime, load, caller))
        .map_err(StartError::Thread)?;
    outcome.await.unwrap_or(Err(StartError::Panicked))
}

/// Starts a host whose event loop also does the work of the pools, for a simulation.
pub(in crate::host) fn start_in_place(
    launch: Launch,
    seed: u64,
) -> Result<(Started, AbortHandle), StartError> {
    let node = launch.identity.node;
    let span = tracing::info_span!("raft", %node);
    let (mut threads, reports) = Threads::new(node, span.clone());
    threads.are_simulated = true;
    let (started, event_loop) =
        assemble(launch, None, Timer::of_runtime(), &threads, reports, seed)?;
    let notifier = StopNotifier(Arc::clone(&started.common));
    let task = tokio::spawn(async move {
        let reason = event_loop.run().instrument(span).await;
        notifier.0.announce_end(&reason);
        drop(notifier);
    });
    Ok((started, task.abort_handle()))
}

/// Runs the host to its end. Blocks.
fn run(
    runtime: Option<Handle>,
    load: impl FnOnce(&Executor) -> Result<Launch, StartError>,
    caller: Caller,
) {
    let executor = match Executor::new(runtime) {
        Ok(executor) => executor,
        Err(error) => {
            drop(load);
            return fail_start(caller, error);
        }
    };
    match load(&executor) {
        Ok(launch) => run_on(executor, launch, caller),
        Err(error) => {
            executor.shut_down();
            fail_start(caller, error);
        }
    }
}

fn run_on(executor: Executor, launch: Launch, caller: Caller) {
    match executor {
        Executor::Given(runtime) => {
            runtime.spawn(async move {
                let ended = serve(launch, None, Timer::of_runtime, caller).await;
                // If the runtime ends first, the threads end by themselves.
                let _ = tokio::task::spawn_blocking(|| ended.join()).await;
            });
        }
        Executor::Own(own) => {
            let own = SharedRuntime::new(own);
            let loan = own.loan_for(&launch.config);
            let host = serve(launch, loan, Timer::of_system, caller);
            own.run(host, RUNTIME_END_MAX).join();
        }
    }
}

/// Makes the host, and runs its event loop to the end.
async fn serve(
    launch: Launch,
    loan: Option<RuntimeLoan>,
    timer: fn() -> Timer,
    caller: Caller,
) -> Ended {
    let (node, transport) = (launch.identity.node, Arc::clone(&launch.transport));
    let span = match &launch.contents {
        LoadedStores::Lone { recovered, .. } => {
            tracing::info_span!("raft", %node, group = %recovered.identity.group)
        }
        LoadedStores::Host { .. } => tracing::info_span!("raft", %node),
    };
    let (threads, reports) = Threads::new(node, span.clone());

    let assembled = span.in_scope(|| assemble(launch, loan, timer(), &threads, reports, entropy()));
    let (started, event_loop) = match assembled {
        Ok(assembled) => assembled,
        Err(error) => {
            // Do not stop a transport that failed to start: it may be a clone of one that serves a
            // different node.
            if !matches!(error, StartError::Transport { .. }) {
                transport.stop();
            }
            let outcome = Err((caller, error));
            return Ended { threads, outcome };
        }
    };

    let notifier = StopNotifier(Arc::clone(&started.common));
    // If the caller no longer waits, the last handle is dropped here, and the host shuts down.
    let _ = caller.send(Ok(started));
    let ended = tokio::spawn(event_loop.run().instrument(span)).await;

    transport.stop();
    notifier.0.close();

    let reason = ended.unwrap_or_else(|error| match error.try_into_panic() {
        Ok(panic) => StopReason::Panicked {
            place: "event loop",
            message: panic_message(panic.as_ref()),
        },
        Err(_) => StopReason::RuntimeGone,
    });
    let outcome = Ok((notifier, reason));
    Ended { threads, outcome }
}

/// Starts the transport and the threads, and makes the first handles and the event loop. Called on
/// the runtime that will run the event loop.
fn assemble(
    mut launch: Launch,
    loan: Option<RuntimeLoan>,
    timer: Timer,
    threads: &Threads,
    reports: mpsc::UnboundedReceiver<Report>,
    seed: u64,
) -> Result<(Started, EventLoop), StartError> {
    let reception = match launch.reception.take() {
        Some(started) => started,
        None => start_transport(&launch)?,
    };
    let clock = Clock::start_for_reads(timer.is_of_system());
    let (common, transport) = (common(&launch, &reception), launch.transport);
    let (pools, disk) =
        start_threads(&launch.contents, &launch.config, threads).map_err(StartError::Thread)?;

    let (log, machines, session_meter, stored) = match launch.contents {
        LoadedStores::Lone {
            recovered,
            configured,
            session_meter,
        } => (
            HostLog::lone(),
            None,
            session_meter,
            Stored::Lone {
                recovered,
                configured,
            },
        ),
        LoadedStores::Host {
            catalog,
            copies,
            store,
            machines,
            limits,
            ..
        } => (
            HostLog::new(store, limits.log_bytes_max),
            Some(machines),
            None,
            Stored::Host { catalog, copies },
        ),
    };

    let written = disk.as_ref().map(DiskSpace::written_bytes);
    let log = match pools.readers {
        Some(_) => Log::on_thread(log, clock.clone(), written, loan, threads)
            .map_err(StartError::Thread)?,
        None => Log::InPlace(log),
    };

    let now = clock.now();
    let shell = Shell {
        common: Arc::clone(&common),
        clock,
        transport: Arc::clone(&transport),
        inbox: reception.inbox,
        lone_gate: reception.lone_gate,
        reports: threads.reports.clone(),
        log,
        pools,
        machines,
        session_meter,
        disk,
        spin: Spin::new(launch.config.spin_timeout),
        done: Vec::new(),
        spare_jobs: Vec::new(),
        callers: HostCallers::new(common.settings.limits.call_timeout),
        conditions: Vec::new(),
        internal: Vec::new(),
    };
    let mut groups = Groups::new(shell, common.settings.clone(), seed, now);

    let ((requests, requested), (calls, called)) =
        (mpsc::unbounded_channel(), mpsc::unbounded_channel());
    let lone = match stored {
        Stored::Host { catalog, copies } => {
            groups.open_copies(*copies);
            groups.open(catalog);
            None
        }
        Stored::Lone {
            recovered,
            configured,
        } => {
            let group = recovered.identity.group;
            let members = groups.run_alone(*recovered);
            transport.set_members(&members);
            transport.set_fallback_addresses(&configured);
            let requests = Requests::clone(&requests);
            common
                .replica(group)
                .map(|shared| Node { shared, requests })
        }
    };

    let sources = Sources::new(
        reception.inbound,
        reports,
        requested,
        BatchReceiver::new(common.surroundings.batch.clone().unwrap_or_default()),
        lone.is_none().then_some(called),
        timer,
    );
    let started = Started {
        common,
        requests,
        calls,
        lone,
    };
    Ok((started, EventLoop::new(groups, sources)))
}

fn start_transport(launch: &Launch) -> Result<Reception, StartError> {
    let transport = &launch.transport;
    let reception = match &launch.contents {
        LoadedStores::Lone { recovered, .. } => {
            let reception = Reception::lone(&launch.config, Arc::clone(&recovered.snapshots) as _);
            // A snapshot may arrive before the first turn.
            if let Some(founding) = recovered.recovery.founding() {
                reception.inbox.admit_snapshots(Some(founding));
            }
            reception
        }
        LoadedStores::Host { .. } => Reception::of_host(&launch.config),
    };
    let inbox = reception.inbox.clone();
    let started = match &launch.contents {
        LoadedStores::Lone { recovered, .. } => transport.start(recovered.identity, inbox),
        LoadedStores::Host { .. } => transport.start_host(launch.identity, inbox),
    };
    started.map_err(|source| StartError::Transport {
        address: transport.local_address(),
        source,
    })?;
    Ok(reception)
}

fn common(launch: &Launch, reception: &Reception) -> Arc<HandleState> {
    let transport = &launch.transport;
    let (limits, directory, ledger) = match &launch.contents {
        LoadedStores::Lone { .. } => (HostLimits::default(), None, None),
        LoadedStores::Host {
            store,
            limits,
            ledger,
            ..
        } => (limits.clone(), store.directory(), ledger.clone()),
    };
    let hooks = HookSlot::default();

    Arc::new(HandleState {
        is_hidden: OnceLock::new(),
        settings: Settings {
            hooks: hooks.clone(),
            address_form: transport.address_form(),
            stated_address: transport.stated_address(),
            ledger,
            ..Settings::new(launch.identity, launch.config.clone(), limits)
        },
        surroundings: Arc::new(HostShared {
            address: transport.local_address(),
            transport: Some(Arc::downgrade(transport)),
            is_new_to_network: reception.inbox.is_new_to_network(),
            replies: ReplyQueues::new(),
            batch: Some(Arc::default()),
            hooks,
            loss_hook: LossHookSlot::default(),
            links_heard: Mutex::default(),
        }),
        directory,
        signals: Signals::new(),
        replicas: RwLock::default(),
    })
}

/// Starts the threads for the work that may block, except that of the log.
fn start_threads(
    contents: &LoadedStores,
    config: &Config,
    threads: &Threads,
) -> io::Result<(Pools, Option<DiskSpace>)> {
    let reserve = config.disk_reserve;
    let (disk, [store_blocks, machine_blocks, lifecycle_blocks]) = match contents {
        LoadedStores::Lone { recovered, .. } => {
            let snapshots = Arc::clone(&recovered.snapshots);
            let data = snapshots.data_directory();
            let disk = DiskSpace::watch(move || snapshots.free_bytes(), data, reserve, threads)?;
            let store_blocks = recovered.log.may_block() || recovered.stable.may_block();
            (disk, [store_blocks, recovered.applier.may_block(), false])
        }
        LoadedStores::Host {
            store, machines, ..
        } => {
            let directory = store.directory();
            let meter = store.space_meter();
            let data = directory.clone().filter(|_| meter.is_none());
            let measure = move || match &meter {
                Some(meter) => meter().map(Some),
                None => directory.as_deref().map_or(Ok(None), host_snapshot_room),
            };
            let disk = DiskSpace::watch(measure, data, reserve, threads)?;
            (
                disk,
                [
                    store.may_block(),
                    true,
                    store.may_block() || machines.may_block(),
                ],
            )
        }
    };

    let is_lone = matches!(contents, LoadedStores::Lone { .. });
    let pool = |name, size| {
        let size = if is_lone { PoolSize::fixed(1) } else { size };
        Pool::start(name, size, threads)
    };
    let pools = Pools {
        snapshots: pool("snapshots", SNAPSHOT_THREADS)?,
        readers: store_blocks.then(|| pool("reader", READERS)).transpose()?,
        appliers: machine_blocks
            .then(|| pool("apply", APPLIERS))
            .transpose()?,
        lifecycle: lifecycle_blocks
            .then(|| pool("open", LIFECYCLE_THREADS))
            .transpose()?,
    };
    Ok((pools, disk))
}

/// Returns an error to the caller of [`start`]. The stores and the transport must be dropped
/// before, because the caller may open and bind them again at once.
fn fail_start(caller: Caller, error: StartError) {
    tracing::error!(%error, "node not started");
    // Fails if the caller has gone.
    let _ = caller.send(Err(error));
}

/// A host whose event loop has ended.
struct Ended {
    threads: Threads,
    /// The reason for the end; or the caller of [`start`] and its error, if the event loop never
    /// ran.
    outcome: Result<(StopNotifier, StopReason), (Caller, StartError)>,
}

impl Ended {
    /// Waits for the threads, then reports the end. Blocks.
    fn join(self) {
        self.threads.join();
        match self.outcome {
            Ok((notifier, reason)) => notifier.0.announce_end(&reason),
            Err((caller, error)) => fail_start(caller, error),
        }
    }
}

/// Reports that the host has stopped if its runtime ends first.
struct StopNotifier(Arc<HandleState>);

impl Drop for StopNotifier {
    fn drop(&mut self) {
        if self.0.signals.stop_reason().is_none() {
            self.0.announce_end(&StopReason::RuntimeGone);
        }
    }
}
