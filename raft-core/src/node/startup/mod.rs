//! Starts a node from the builder's parts, and runs it to its end. Read this file from top to bottom:
//!
//! 1. [`start`] gives the node a thread, and waits for the first handle.
//! 2. [`run`] prepares the stores and the state machine (`node/startup/stores.rs`), and picks the runtime.
//! 3. [`serve`] runs the event loop there, and tells the caller.
//! 4. Before that, [`assemble`] makes the transport, replica, threads, handle and event loop.
//! 5. [`Ended::join`] waits for the threads, and reports that the node has stopped or did not start.

pub(super) mod builder;
mod scan;
pub(crate) mod stores;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread;
use std::time::Duration;

use tokio::runtime::{self, Handle};
use tokio::sync::{broadcast, mpsc, oneshot, watch};
use tracing::Instrument;

use self::stores::{Recovered, Who, check_initial_addresses, join_later_epoch, recover};
use super::check_config::inbox_bytes_max;
use super::clock::Clock;
use super::error::{StartError, StopReason, panic_message};
use super::event_loop::{EventLoop, Sources, Timer};
use super::events::{EVENTS_MAX, NodeEvent};
use super::handle::{Node, Shared};
use super::replica::Replica;
use super::replica::peers::peers_of;
use super::requests::reply_queue::ReplyQueues;
use super::requests::request::ProposalLimit;
use super::restore::InitialState;
use super::results::ReadPoint;
use super::status::SessionMeter;
use super::workers::Workers;
use super::workers::blocking_sync::{RuntimeLoan, SharedRuntime};
use super::workers::completion::Completion;
use super::workers::log_writer::LogWriter;
use super::workers::snapshot_worker::SnapshotWorker;
use super::workers::threads::Threads;
use crate::config::Config;
use crate::hard_state::Identity;
use crate::membership::Peer;
use crate::state_machine::StateMachine;
use crate::store::Stores;
use crate::store::rng::entropy;
use crate::transport::{Inbox, Transport};

/// The parts of a node, as its builder has collected them.
pub(super) struct NodeParts {
    pub(super) who: Who,
    pub(super) config: Config,
    pub(super) stores: Stores,
    pub(super) machine: Box<dyn StateMachine>,
    pub(super) initial_state: Option<InitialState>,
    pub(super) surroundings: Surroundings,
}

/// The parts that a node needs only after its stores are prepared.
pub(super) struct Surroundings {
    pub(super) transport: Arc<dyn Transport>,
    /// The addresses in the initial membership, which may be newer than the stored ones.
    pub(super) configured: Vec<Peer>,
    pub(super) session_meter: Option<SessionMeter>,
}

/// Returns the first handle to the caller of [`start`], or the error.
type Started = oneshot::Sender<Result<Node, StartError>>;

/// The time that the node's own runtime waits for remaining tasks of the transport after everything has
/// stopped.
const RUNTIME_END_MAX: Duration = Duration::from_secs(5);

/// Starts a node on `runtime`, or on a thread of its own. Returns its first handle as soon as the event
/// loop is about to run.
pub(super) async fn start(parts: NodeParts, runtime: Option<Handle>) -> Result<Node, StartError> {
    let (started, outcome) = oneshot::channel();
    // This thread ends last, after it has joined the others, so no thread can join it.
    thread::Builder::new()
        .name(format!("raft-{}", parts.who.node))
        .spawn(move || run(parts, runtime, started))
        .map_err(StartError::Thread)?;
    outcome.await.unwrap_or(Err(StartError::Panicked))
}

/// Prepares the stores and the state machine, then runs the node to its end. Blocks.
fn run(parts: NodeParts, runtime: Option<Handle>, started: Started) {
    let NodeParts {
        who,
        config,
        mut stores,
        machine,
        initial_state,
        surroundings,
    } = parts;
    let recovered = check_initial_addresses(&who, &stores, surroundings.transport.address_form())
        .and_then(|()| join_later_epoch(&who, &mut stores))
        .and_then(|()| recover(&who, &config, stores, machine, initial_state));
    let recovered = match recovered {
        Ok(recovered) => recovered,
        Err(error) => {
            drop(surroundings);
            return refuse(started, error);
        }
    };
    let sync_timeout = config.blocking_sync_timeout;
    let node = |loan, timer: fn() -> Timer, started| {
        serve(recovered, config, surroundings, loan, timer, started)
    };
    if let Some(runtime) = runtime {
        let node = node(None, Timer::of_runtime, started);
        runtime.spawn(async move {
            let ended = node.await;
            // If the runtime ends first, the threads end by themselves.
            let _ = tokio::task::spawn_blocking(|| ended.join()).await;
        });
        return;
    }
    match runtime::Builder::new_current_thread().enable_all().build() {
        Ok(own) => {
            let own = SharedRuntime::new(own);
            let loan = sync_timeout.map(|timeout| own.loan(timeout));
            let node = node(loan, Timer::of_system, started);
            own.run(node, RUNTIME_END_MAX).join();
        }
        Err(error) => {
            drop(node);
            refuse(started, StartError::Thread(error));
        }
    }
}

/// Makes the node, and runs its event loop to the end.
async fn serve(
    recovered: Recovered,
    config: Config,
    surroundings: Surroundings,
    loan: Option<RuntimeLoan>,
    timer: fn() -> Timer,
    started: Started,
) -> Ended {
    let identity = recovered.identity;
    let span = tracing::info_span!("raft", node = %identity.node, group = %identity.group);
    let (mut threads, completions) = Threads::new(identity.node, span.clone(), loan);
    let stop_notifier = StopNotifier::new();
    let assembled = assemble(
        recovered,
        config,
        &surroundings,
        &mut threads,
        completions,
        timer(),
        &stop_notifier,
    );
    let (transport, mut failed_start) = (surroundings.transport, None);
    let reason = match assembled {
        Ok((node, event_loop)) => {
            // If the caller no longer waits, the last handle is dropped here, and the node shuts down.
            let _ = started.send(Ok(node));
            let ended = tokio::spawn(event_loop.run().instrument(span)).await;
            transport.stop();
            match ended {
                Ok(reason) => reason,
                Err(error) => match error.try_into_panic() {
                    Ok(panic) => StopReason::Panicked {
                        place: "event loop",
                        message: panic_message(panic.as_ref()),
                    },
                    Err(_) => StopReason::RuntimeGone,
                },
            }
        }
        Err(error) => {
            // A transport that did not start may be a clone of one that serves a different node.
            if !matches!(error, StartError::Transport { .. }) {
                transport.stop();
            }
            failed_start = Some((started, error));
            StopReason::Shutdown
        }
    };
    threads.stop();
    Ended {
        reason,
        failed_start,
        threads,
        stop_notifier,
    }
}

/// Starts the transport and the threads, and makes the first handle and the event loop. Called on the
/// runtime that will run the event loop.
fn assemble(
    recovered: Recovered,
    config: Config,
    surroundings: &Surroundings,
    threads: &mut Threads,
    completions: mpsc::UnboundedReceiver<Completion>,
    timer: Timer,
    stop_notifier: &StopNotifier,
) -> Result<(Node, EventLoop), StartError> {
    let (identity, transport) = (recovered.identity, &surroundings.transport);
    let (inbox, inbound) = Inbox::new(
        inbox_bytes_max(&config),
        Arc::clone(&recovered.snapshots) as _,
    );
    start_transport(transport.as_ref(), identity, &inbox)?;
    let clock = Clock::start_for_reads(timer.is_of_system());
    let setup = recovered.setup(&config, entropy());
    let (index, time) = (recovered.applied, recovered.applier.position.time);
    let mut replica = Replica::new(
        identity,
        setup,
        recovered.recovery,
        ReadPoint { index, time },
        recovered.newest_snapshot,
        clock.now(),
    );
    replica.set_addressing(transport.address_form(), transport.stated_address());
    transport.set_members(&peers_of(&replica.raft().membership()));
    transport.set_fallback_addresses(&surroundings.configured);
    let snapshots = SnapshotWorker {
        snapshots: Arc::clone(&recovered.snapshots),
        transport: Arc::clone(transport),
        stopping: threads.stopping(),
        node: identity.node,
        events: stop_notifier.events.clone(),
    };
    let spools_backups = recovered.applier.spools();
    let workers = Workers::start(
        LogWriter::new(recovered.log, recovered.stable),
        recovered.reader,
        recovered.applier,
        snapshots,
        config.disk_reserve,
        clock.clone(),
        threads,
    );
    let shared = Arc::new(Shared {
        identity,
        address: transport.local_address(),
        published: Arc::clone(&replica.published),
        clock,
        restore_check: recovered.restore_check,
        command_versions: recovered.command_versions,
        session_meter: surroundings.session_meter.clone(),
        restores: AtomicBool::new(false),
        spools_backups,
        snapshots: recovered.snapshots,
        transport: Arc::downgrade(transport),
        proposals_failed: AtomicU64::new(0),
        gate: ProposalLimit::new(&config),
        config: watch::Sender::new(config),
        replies: ReplyQueues::new(),
        events: stop_notifier.events.clone(),
        stopped: stop_notifier.stopped.subscribe(),
    });
    let (requests, requested) = mpsc::unbounded_channel();
    let leadership = replica.leadership.subscribe();
    let event_loop = EventLoop::new(
        Arc::clone(&shared),
        replica,
        Sources::new(inbox, inbound, completions, requested, timer),
        workers.map_err(StartError::Thread)?,
        Arc::clone(transport),
    );
    let node = Node {
        shared,
        requests,
        leadership,
    };
    Ok((node, event_loop))
}

fn start_transport(
    transport: &dyn Transport,
    identity: Identity,
    inbox: &Inbox,
) -> Result<(), StartError> {
    let started = transport.start(identity, inbox.clone());
    started.map_err(|source| StartError::Transport {
        address: transport.local_address(),
        source,
    })
}

/// Returns an error to the caller of [`start`]. The stores and the transport must be dropped before, because the
/// caller may open and bind them again at once.
fn refuse(started: Started, error: StartError) {
    tracing::error!(%error, "node not started");
    // Fails if the caller has gone.
    let _ = started.send(Err(error));
}

/// A node whose event loop has ended.
struct Ended {
    reason: StopReason,
    /// The caller of [`start`] and its error, if the event loop never ran.
    failed_start: Option<(Started, StartError)>,
    threads: Threads,
    stop_notifier: StopNotifier,
}

impl Ended {
    /// Waits for the threads, then reports the end. Blocks.
    fn join(self) {
        self.threads.join();
        if let Some((started, error)) = self.failed_start {
            refuse(started, error);
        }
        self.stop_notifier.say(self.reason);
    }
}

/// Reports that the node has stopped, in whatever way it ends.
struct StopNotifier {
    stopped: watch::Sender<Option<StopReason>>,
    events: broadcast::Sender<NodeEvent>,
}

impl StopNotifier {
    fn new() -> Self {
        Self {
            stopped: watch::Sender::new(None),
            events: broadcast::Sender::new(EVENTS_MAX),
        }
    }

    fn say(&self, reason: StopReason) {
        // Fails if there is no listener.
        let _ = self.events.send(NodeEvent::Stopped(reason.clone()));
        self.stopped.send_replace(Some(reason));
    }
}

impl Drop for StopNotifier {
    fn drop(&mut self) {
        if self.stopped.borrow().is_none() {
            self.say(StopReason::RuntimeGone);
        }
    }
}
