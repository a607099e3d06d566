//! No group's code, old handle or input delays or stops a different group. These hosts have all
//! their threads.

use std::io::Read;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::change::ChangeError;
use raft_core::checkpoint::StateDirectory;
use raft_core::host::{GroupError, GroupInfo, HostLimits, StateMachines};
use raft_core::memory::MemoryHostStores;
use raft_core::node::{ChangeMembershipError, ChangeRefusal, FoundError, SnapshotError};
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::{
    Committed, RestoreCheck, SnapshotView, StateMachine, StateMachineError,
};
use raft_core::{Host, MembershipChange, Network, Node};
use raft_test_support::{
    Gate, assert_matches, fails, group, leads, members, succeeds, until, write,
};
use tokio::sync::Semaphore;

/// More than any pool uses for work that does not hang.
const HANGING: u32 = 70;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Call {
    Open,
    Apply,
    Freeze,
    WriteSnapshot,
    Drop,
    Restore,
    Delete,
}

/// Makes one call hang, in every group except group 0.
#[derive(Clone)]
struct Trap {
    call: Call,
    gate: Gate,
    caught: Arc<Semaphore>,
}

/// A machine without state.
struct Machine {
    before: Arc<dyn Fn(Call) + Send + Sync>,
    directory: Option<StateDirectory>,
}

impl Trap {
    fn pass(&self, info: &GroupInfo, call: Call) {
        if call == self.call && info.id != group(0) {
            self.caught.add_permits(1);
            self.gate.pass();
        }
    }
}

impl StateMachines for Trap {
    fn open(&self, info: &GroupInfo) -> Result<Box<dyn StateMachine>, StateMachineError> {
        self.pass(info, Call::Open);
        let trap = self.clone();
        let info = info.clone();
        Ok(Box::new(Machine {
            before: Arc::new(move |call| trap.pass(&info, call)),
            directory: None,
        }))
    }

    fn delete(&self, info: &GroupInfo) -> Result<(), StateMachineError> {
        self.pass(info, Call::Delete);
        Ok(())
    }
}

impl StateMachine for Machine {
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        (self.before)(Call::Apply);
        Ok(vec![Bytes::new(); batch.len()])
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        (self.before)(Call::Freeze);
        let before = Arc::clone(&self.before);
        Ok(SnapshotView::new(move |_| {
            before(Call::WriteSnapshot);
            Ok(())
        }))
    }

    fn restore(&mut self, _: &SnapshotMeta, _: &mut dyn Read) -> Result<(), StateMachineError> {
        (self.before)(Call::Restore);
        Ok(())
    }

    fn state_directory(&self) -> Option<StateDirectory> {
        self.directory.clone()
    }

    fn restore_check(&self) -> Option<RestoreCheck> {
        let directory = self.directory.clone()?;
        Some(RestoreCheck::new(move |_, from| {
            Ok(directory.restore(from).map(drop)?)
        }))
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        (self.before)(Call::Drop);
    }
}

async fn start(machines: impl StateMachines) -> Host {
    let store = MemoryHostStores::new().open();
    succeeds(Host::builder(1, store, Network::new().transport(1), machines).start()).await
}

/// A host whose machines each lock a directory, which takes a file descriptor.
async fn start_with_directories() -> Host {
    let place = tempfile::tempdir().unwrap();
    let machines = move |info: &GroupInfo| {
        let path = place.path().join(info.id.to_string());
        Ok(Machine {
            before: Arc::new(drop),
            directory: Some(StateDirectory::open(path, |_| false)?),
        })
    };
    start(machines).await
}

async fn create(host: &Host, number: u64) -> Node {
    succeeds(host.create(group(number), members(1)).into_future()).await
}

/// Takes a group through every [`Call`].
async fn create_use_and_destroy(host: Host, number: u64) {
    let node = create(&host, number).await;
    write(&node, 0..1).await;
    succeeds(node.snapshot()).await;
    leads(&succeeds(host.restart(group(number))).await).await;
    succeeds(host.destroy(group(number))).await;
}

#[tokio::test]
async fn a_group_is_served_while_many_others_hang_in_any_call() {
    for call in [
        Call::Open,
        Call::Apply,
        Call::Freeze,
        Call::WriteSnapshot,
        Call::Drop,
        Call::Restore,
        Call::Delete,
    ] {
        let trap = Trap {
            call,
            gate: Gate::default(),
            caught: Arc::new(Semaphore::new(0)),
        };
        trap.gate.close();
        let host = start(trap.clone()).await;
        let hang = |number| tokio::spawn(create_use_and_destroy(host.clone(), number));
        let hanging = Vec::from_iter((1..=HANGING.into()).map(hang));
        succeeds(trap.caught.acquire_many(HANGING)).await.forget();

        create_use_and_destroy(host.clone(), 0).await;

        trap.gate.open();
        for task in hanging {
            succeeds(task).await;
        }
        succeeds(host.shutdown()).await;
    }
}

#[tokio::test]
async fn a_call_ends_by_its_deadline_while_the_machine_hangs_and_its_work_goes_on() {
    const DEADLINE: Duration = Duration::from_millis(20);
    for call in [Call::Freeze, Call::WriteSnapshot] {
        let trap = Trap {
            call,
            gate: Gate::default(),
            caught: Arc::new(Semaphore::new(0)),
        };
        trap.gate.close();
        let mut limits = HostLimits::default();
        limits.call_timeout = DEADLINE;
        let store = MemoryHostStores::new().open();
        let builder = Host::builder(1, store, Network::new().transport(1), trap.clone());
        let host = succeeds(builder.limits(limits).start()).await;
        let node = create(&host, 1).await;
        write(&node, 0..1).await;

        assert_matches!(
            fails(node.snapshot_within(DEADLINE)).await,
            SnapshotError::TimedOut
        );
        succeeds(trap.caught.acquire()).await.forget();
        assert_matches!(fails(host.restart(group(1))).await, GroupError::TimedOut(_));
        assert_matches!(fails(host.discard(group(1))).await, GroupError::TimedOut(_));
        assert_matches!(fails(host.destroy(group(1))).await, GroupError::TimedOut(_));

        trap.gate.open();
        until(
            async || succeeds(host.group(group(1))).await,
            Option::is_none,
        )
        .await;
        succeeds(host.shutdown()).await;
    }
}

#[tokio::test]
async fn old_handles_do_not_keep_the_state_directory_locked() {
    let host = start_with_directories().await;
    let old = create(&host, 1).await;
    write(&old, 0..1).await;
    let _backup = succeeds(old.create_backup()).await;
    let new = succeeds(host.restart(group(1))).await;
    leads(&new).await;
    write(&new, 1..2).await;
    fails(old.snapshot()).await;
    succeeds(host.shutdown()).await;
}

#[tokio::test]
async fn a_membership_beyond_the_limit_is_rejected_before_the_host_dials_it() {
    let host = start_with_directories().await;
    let node = create(&host, 1).await;
    for last in [1_025, 40_000] {
        let add =
            |change: MembershipChange, id: u64| change.add_learner(id, format!("memory:{id}"));
        let change = (2..=last).fold(MembershipChange::new(), add);
        assert_matches!(
            fails(node.change_membership(change)).await,
            ChangeMembershipError::Refused(ChangeRefusal::Invalid(
                ChangeError::TooManyMembers { .. }
            ))
        );
    }
    let rejected = fails(node.bootstrap(members(1_025))).await;
    assert_matches!(rejected, FoundError::InvalidMembership(_));
    assert!(succeeds(host.status()).await.peers.is_empty());
    succeeds(host.shutdown()).await;
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn state_machines_leave_file_descriptors_for_the_host() {
    const IS_LIMITED: &str = "OPEN_FILES_ARE_LIMITED";
    if std::env::var_os(IS_LIMITED).is_none() {
        let script = r#"ulimit -n 100 && exec "$0" state_machines_leave_file_descriptors"#;
        let mut child = std::process::Command::new("sh");
        child.args(["-c", script]).env(IS_LIMITED, "1");
        let output = child.arg(std::env::current_exe().unwrap()).output();
        let text = String::from_utf8(output.unwrap().stdout).unwrap();
        return assert!(text.contains("ok. 1 passed"), "{text}");
    }
    let host = start_with_directories().await;
    let mut number = 0;
    let error = loop {
        match host.create(group(number), members(1)).await {
            Ok(_) => number += 1,
            Err(error) => break error.to_string(),
        }
    };
    assert!(
        number > 50 && error.contains("ulimit -n"),
        "group {number}: {error}"
    );
    drop([(); 16].map(|()| tempfile::tempfile().unwrap()));
    succeeds(host.destroy(group(0))).await;
    create(&host, number).await;
    succeeds(host.shutdown()).await;
}
