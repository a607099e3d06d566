//! Runs one transport test. It gets a new single-threaded runtime, as a node has, and a
//! [`TestNetwork`] on which it starts and restarts nodes.

use raft_core::id::NodeId;
use tokio::runtime::{Builder, Runtime};

use super::backend::{Heal, TransportBackend, Verdict};
use super::receiving::ReceivedSnapshots;
use super::test_node::{Ledger, Setup, TestNode, TimeLimit};
use super::throttle::Throttle;

/// Starts the nodes of one test on the backend, and holds the ledger that they share.
pub(crate) struct TestNetwork<'a> {
    pub(crate) backend: &'a mut dyn TransportBackend,
    ledger: Ledger,
}

/// A runtime whose drop does not wait for threads that a failed test has left blocked.
struct TestRuntime(Option<Runtime>);

/// Runs `test` on a new runtime. Panics if the test is skipped although the backend claims to lack
/// nothing.
pub(crate) fn run(
    backend: &mut dyn TransportBackend,
    test: impl AsyncFnOnce(&mut TestNetwork<'_>) -> Verdict,
) -> Verdict {
    let lacks_nothing = backend.lacks_nothing();
    let verdict = run_if_applicable(backend, test);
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
    test: impl AsyncFnOnce(&mut TestNetwork<'_>) -> Verdict,
) -> Verdict {
    run_if_applicable(backend, async |net| {
        if !net.backend.serves_hosts() {
            return Verdict::Skipped("Transport::start_host");
        }
        test(net).await
    })
}

/// As [`run`], for a property that only some kinds of transport have. Any backend may skip it.
pub(super) fn run_if_applicable(
    backend: &mut dyn TransportBackend,
    test: impl AsyncFnOnce(&mut TestNetwork<'_>) -> Verdict,
) -> Verdict {
    let runtime = Builder::new_current_thread().enable_all().build();
    let running = TestRuntime(Some(runtime.expect("a runtime")));
    let mut net = TestNetwork {
        backend,
        ledger: Ledger::default(),
    };
    match &running.0 {
        Some(runtime) => runtime.block_on(test(&mut net)),
        None => Verdict::Skipped("runtime"),
    }
}

impl TestNetwork<'_> {
    /// Starts a node with the default settings.
    pub(super) fn node(&mut self, node: u64) -> TestNode {
        self.start(Setup::of(node))
    }

    /// Starts nodes 1 and 2. Node 2 pauses after `open_to` bytes of a snapshot until the throttle
    /// is moved on.
    pub(super) fn pair_with_throttle(&mut self, open_to: u64) -> (Throttle, TestNode, TestNode) {
        let (snapshot_store, throttle) = ReceivedSnapshots::keeping(open_to);
        let receiver = Setup::of(2).with_snapshot_store(snapshot_store);
        (throttle, self.node(1), self.start(receiver))
    }

    /// Starts a node.
    pub(super) fn start(&mut self, setup: Setup) -> TestNode {
        let endpoint = self.backend.open(setup.local, setup.listen.as_deref());
        TestNode::start(setup, endpoint, self.ledger.clone(), self.time_limit())
    }

    /// Stops a node, and starts it again at the same address.
    pub(super) async fn restart(&mut self, node: TestNode) -> TestNode {
        node.stop().await;
        let mut setup = Setup::as_before(&node);
        setup.listen = Some(node.address());
        drop(node);
        self.start(setup)
    }

    /// Restarts all these nodes. They stop at the same time.
    pub(super) async fn restart_all(&mut self, nodes: Vec<TestNode>) -> Vec<TestNode> {
        for node in &nodes {
            node.begin_to_stop();
        }
        let mut again = Vec::new();
        for node in nodes {
            again.push(self.restart(node).await);
        }
        again
    }

    pub(super) fn time_limit(&self) -> TimeLimit {
        TimeLimit(self.backend.patience())
    }

    pub(super) fn cut(&mut self, one: u64, other: u64) -> Option<Heal> {
        self.backend.cut(NodeId::new(one), NodeId::new(other))
    }
}

impl Drop for TestRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}
