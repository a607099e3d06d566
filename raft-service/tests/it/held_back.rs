//! A command that waits for an upgrade: its error at the deadline, and its place among the calls of its task.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use raft_core::internal::program::{Admission, LastVersions, ProgramHooks, hooks_of_node};
use raft_core::sessions::{Sessions, machine_command};
use raft_core::{NodeId, Outcome, ProposeError, TypedAdapter};
use raft_service::{EntryMeta, Group, IdempotencyKey, InMemory, Replicated};
use raft_test_support::{Cluster, assert_says, cluster_test, fails, found_if_new, soon, succeeds};

#[derive(serde::Serialize, serde::Deserialize)]
struct Nothing<const IDEMPOTENT: bool>;

impl<const IDEMPOTENT: bool> Replicated for Nothing<IDEMPOTENT> {
    type Command = u64;
    type Response = ();

    const IDEMPOTENT: bool = IDEMPOTENT;

    fn apply(&mut self, _: EntryMeta, _: u64) {}
}

/// Rejects the first attempt, and does not decide on the next one in time.
#[derive(Default)]
struct SlowGate {
    has_rejected: AtomicBool,
}

const TOO_NEW: ProposeError = ProposeError::TooNew {
    version: 1,
    member: NodeId::new(2),
    known: Some(0),
};

impl ProgramHooks for SlowGate {
    fn hear(&self, _: NodeId, _: Vec<u8>) {}

    fn admit(
        &self,
        payload: &Bytes,
        _: &dyn Fn() -> Option<u16>,
        within: Option<Duration>,
    ) -> Option<Admission> {
        machine_command(payload).ok()??;
        let has_rejected = self.has_rejected.swap(true, Ordering::Relaxed);

        Some(Box::pin(async move {
            if !has_rejected {
                return Err(TOO_NEW);
            }
            tokio::time::sleep(within.unwrap()).await;
            Err(ProposeError::TimedOut { appended: None })
        }))
    }

    fn last_versions(&self) -> Arc<LastVersions> {
        Arc::default()
    }
}

async fn names_the_upgrade(state: impl Replicated<Command = u64, Response = ()>) {
    let cluster = Cluster::unstarted(1);
    let state = InMemory::new(state);
    let node = cluster
        .start_machine(1, Sessions::new(TypedAdapter(state.share())))
        .await;
    found_if_new(&node).await;
    let group = Group::of_node(node.clone(), &state);
    succeeds(group.execute(1)).await;

    hooks_of_node(&node).set(Arc::new(SlowGate::default()));
    let problem = fails(group.execute(2)).await;
    assert_eq!(problem.outcome(), Outcome::NeverApplied);
    assert_says(problem, &TOO_NEW.to_string());
}

#[cluster_test(start_paused = true)]
async fn a_last_attempt_that_runs_out_of_time_does_not_hide_the_cause() {
    names_the_upgrade(Nothing::<false>).await;
    names_the_upgrade(Nothing::<true>).await;
}

/// The applied numbers. Odd ones need an upgrade.
#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Numbers(Vec<u8>);

impl Replicated for Numbers {
    type Command = u8;
    type Response = ();

    fn apply(&mut self, _: EntryMeta, number: u8) {
        self.0.push(number);
    }
}

struct OddNumbersWait;

impl ProgramHooks for OddNumbersWait {
    fn hear(&self, _: NodeId, _: Vec<u8>) {}

    fn admit(
        &self,
        payload: &Bytes,
        _: &dyn Fn() -> Option<u16>,
        _: Option<Duration>,
    ) -> Option<Admission> {
        let is_odd = machine_command(payload).ok()??.first()? % 2 == 1;
        is_odd.then(|| Box::pin(async { Err(TOO_NEW) }) as Admission)
    }

    fn last_versions(&self) -> Arc<LastVersions> {
        Arc::default()
    }
}

#[cluster_test(start_paused = true)]
async fn a_held_command_and_its_fallback_keep_their_place_and_fail_no_later_call() {
    let cluster = Cluster::unstarted(1);
    let state = InMemory::new(Numbers::default());
    let machine = Sessions::new(TypedAdapter(state.share()));
    let node = cluster.start_machine(1, machine).await;
    found_if_new(&node).await;
    hooks_of_node(&node).set(Arc::new(OddNumbersWait));
    let group = Group::of_node(node, &state);

    let fallback = |number| move || (number != 3).then_some(number + 101);
    let execute = |number| group.execute_or(IdempotencyKey::default(), number, fallback(number));
    let results = soon(join_all((0..7).map(execute))).await;

    let failed = Vec::from_iter(results.iter().map(Result::is_err));
    assert_eq!(failed, [false, false, false, true, false, false, false]);
    let applied = succeeds(group.read(|numbers| numbers.0.clone())).await;
    assert_eq!(applied, [0, 102, 2, 4, 106, 6]);
}
