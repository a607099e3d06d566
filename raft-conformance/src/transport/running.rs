//! Runs one transport test. It gets a new single-threaded runtime, as a node has, and a
//! [`TestNetwork`] on which it starts and restarts nodes.

use raft_core::id::NodeId;
use tokio::runtime::{Builder, Runtime};

use super::backend::{Heal, TransportBackend, Verdict};
use super::receiving::Shelf;
use super::test_node::{End, Ledger, Patience, Setup};
use super::throttle::Valve;

/// Starts the nodes of one test on the backend, and holds the ledger that they share.
pub(crate) struct Net<'a> {
    pub(crate) backend: &'a mut dyn TransportBackend,
    ledger: Ledger,
}

/// A runtime whose drop does not wait for threads that a failed test has left blocked.
struct Running(Option<Runtime>);

/// Runs `test` on a new runtime. Panics if the test is skipped although the backend claims to lack
/// nothing.
pub(crate) fn run(
    backend: &mut dyn TransportBackend,
    story: impl AsyncFnOnce(&mut Net<'_>) -> Verdict,
) -> Verdict {
    let lacks_nothing = backend.lacks_nothing();
    let verdict = run_if_applicable(backend, story);
    if let Verdict::Skipped(want) = verdict {
        assert!(
            !lacks_nothing,
            "skipped because there is no {want}, although the backend claims to lack nothing"
        );
    }
    verdict
}

/// As [`run_if_applicable`], for a property of hosts.
pub(crate) fn run_with_hosts(
    backend: &mut dyn TransportBackend,
    story: impl AsyncFnOnce(&mut Net<'_>) -> Verdict,
) -> Verdict {
    run_if_applicable(backend, async |net| {
        if !net.backend.serves_hosts() {
            return Verdict::Skipped("Transport::start_host");
        }
        story(net).await
    })
}

/// As [`run`], for a property that only some kinds of transport have. Any backend may skip it.
pub(super) fn run_if_applicable(
    backend: &mut dyn TransportBackend,
    story: impl AsyncFnOnce(&mut Net<'_>) -> Verdict,
) -> Verdict {
    let runtime = Builder::new_current_thread().enable_all().build();
    let running = Running(Some(runtime.expect("a runtime")));
    let mut net = Net {
        backend,
        ledger: Ledger::default(),
    };
    match &running.0 {
        Some(runtime) => runtime.block_on(story(&mut net)),
        None => Verdict::Skipped("runtime"),
    }
}

impl Net<'_> {
    /// Starts a node with the default settings.
    pub(super) fn end(&mut self, node: u64) -> End {
        self.start(Setup::of(node))
    }

    /// Starts nodes 1 and 2. Node 2 pauses after `open_to` bytes of a snapshot until the throttle
    /// is moved on.
    pub(super) fn pair_with_valve(&mut self, open_to: u64) -> (Valve, End, End) {
        let (shelf, valve) = Shelf::keeping(open_to);
        let receiver = Setup::of(2).with_shelf(shelf);
        (valve, self.end(1), self.start(receiver))
    }

    /// Starts a node.
    pub(super) fn start(&mut self, setup: Setup) -> End {
        let endpoint = self.backend.open(setup.local, setup.listen.as_deref());
        End::start(setup, endpoint, self.ledger.clone(), self.patience())
    }

    /// Stops a node, and starts it again at the same address.
    pub(super) async fn restart(&mut self, end: End) -> End {
        end.stop().await;
        let mut setup = Setup::as_before(&end);
        setup.listen = Some(end.address());
        drop(end);
        self.start(setup)
    }

    /// Restarts all these nodes. They stop at the same time.
    pub(super) async fn restart_all(&mut self, ends: Vec<End>) -> Vec<End> {
        for end in &ends {
            end.begin_to_stop();
        }
        let mut again = Vec::new();
        for end in ends {
            again.push(self.restart(end).await);
        }
        again
    }

    pub(super) fn patience(&self) -> Patience {
        Patience(self.backend.patience())
    }

    pub(super) fn cut(&mut self, one: u64, other: u64) -> Option<Heal> {
        self.backend.cut(NodeId::new(one), NodeId::new(other))
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}
