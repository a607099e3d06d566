//! The same code works on a state in memory and on disk, with one group and with many.

use std::future::{Ready, ready};

use axum::Router;
use raft_core::id::{LogIndex, NodeId};
use raft_core::node::TransferTarget;
use raft_core::typed::DurableError;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::JoinSet;

use super::application::{Application, Counter, CounterFile};
use super::{Cluster, DEADLINE, until};
use crate::{Group, Groups, IdempotencyKey, InMemory, Opening, Service, TypedState};

/// Three nodes with a replica of one group.
struct Members<S> {
    applications: Vec<Application>,
    groups: Vec<Group<S>>,
    /// The handle of each leader task that starts.
    leaders: UnboundedReceiver<Group<S>>,
    tasks: JoinSet<()>,
    _cluster: Cluster,
}

#[tokio::test]
async fn one_group_in_memory_has_every_call() {
    let members = Members::lone(|| Group::in_memory(Counter::default)).await;
    members.check(|counter| counter.0).await;
}

#[tokio::test]
async fn one_group_on_disk_has_every_call() {
    let members = Members::lone(|| Group::on_disk(CounterFile::open)).await;
    members.check(|path| CounterFile::count(path)).await;
}

#[tokio::test]
async fn many_groups_in_memory_have_every_call() {
    let members = Members::hosted(|| Groups::in_memory(|_| Counter(0))).await;
    members.check(|counter| counter.0).await;
}

#[tokio::test]
async fn many_groups_on_disk_have_every_call() {
    let members = Members::hosted(|| Groups::on_disk(CounterFile::open)).await;
    members.check(|path| CounterFile::count(path)).await;
}

#[tokio::test]
async fn one_group_with_a_typed_machine_has_every_call() {
    let members = Members::lone(|| Group::of_machine(typed_machine)).await;
    members.check(|machine| machine.read().0).await;
}

#[tokio::test]
async fn many_groups_with_typed_machines_have_every_call() {
    let members = Members::hosted(|| Groups::of_machine(typed_machine)).await;
    members.check(|machine| machine.read().0).await;
}

fn typed_machine(_: Opening<'_>) -> Result<(InMemory<Counter>, InMemory<Counter>), DurableError> {
    let machine = InMemory::new(Counter(0));
    Ok((machine.share(), machine))
}

impl<S: TypedState<Command = u64, Response = u64>> Members<S> {
    async fn lone(make: fn() -> Group<S>) -> Self {
        let cluster = Cluster::with_elections(3, "");
        let (started, leaders) = unbounded_channel();
        let mut tasks = JoinSet::new();
        let mut applications = Vec::new();
        let mut groups = Vec::new();
        for id in 1..=3 {
            let group = make().with_timeout(DEADLINE);
            tasks.spawn(group.while_leader(reporting_to(started.clone())));
            groups.push(group.clone());
            let service = Service::one_group("test-counter", group, Router::new());
            applications.push(cluster.embed(id, service).await);
        }
        Self {
            applications,
            groups,
            leaders,
            tasks,
            _cluster: cluster,
        }
    }

    async fn hosted(make: fn() -> Groups<S>) -> Self {
        let cluster = Cluster::with_elections(3, "");
        let (started, leaders) = unbounded_channel();
        let mut tasks = JoinSet::new();
        let mut applications = Vec::new();
        let hosts = [(); 3].map(|()| make().with_timeout(DEADLINE));
        for (id, host) in (1..).zip(&hosts) {
            tasks.spawn(host.while_leader(reporting_to(started.clone())));
            let service = Service::many_groups("test-counters", host.clone(), Router::new());
            applications.push(cluster.embed(id, service).await);
        }
        let mut groups = Vec::new();
        for host in hosts {
            let group = host.get_or_create("orders").await.unwrap();
            // A host that was silent at the creation becomes a voter later.
            until(async || group.node().await.is_ok()).await;
            groups.push(group);
        }
        Self {
            applications,
            groups,
            leaders,
            tasks,
            _cluster: cluster,
        }
    }

    async fn check(mut self, count: fn(&S::View) -> u64) {
        let first = self.groups[0].clone();
        assert_eq!(first.execute(40).await.unwrap(), 40);
        let key = IdempotencyKey::new("order-17");
        for group in &self.groups {
            assert_eq!(group.execute_keyed(key, 2).await.unwrap(), 42);
            assert_eq!(group.read(count).await.unwrap(), 42);
        }
        assert_eq!(first.execute_keyed(key, 3).await.unwrap_err().status(), 422);
        let status = first.node().await.unwrap().status().await.unwrap();
        // The first command has a random name, unless its node has not known the group's time yet.
        let usage = status.sessions.unwrap();
        assert_eq!(usage.sessions + usage.named_requests, 2);

        self.check_leader_tasks().await;
        assert_eq!(first.execute(8).await.unwrap(), 57);
        let mut commands = first.subscribe(LogIndex::FIRST, 1 << 20).await.unwrap();
        for expected in [40, 2, 7, 8] {
            let (entry, amount) = commands.next().await.unwrap();
            assert_eq!(amount, expected);
            assert_eq!(commands.next_index(), entry.id.index.next());
        }

        for application in &self.applications {
            application.service.shutdown().await.unwrap();
        }
        self.tasks.join_all().await;
        assert_eq!(first.execute(1).await.unwrap_err().code, "stopped");
    }

    /// Adds 7 through a leader task, and nothing through one of an earlier term.
    async fn check_leader_tasks(&mut self) {
        let deposed = self.leaders.recv().await.unwrap();
        let node = deposed.node().await.unwrap();
        let successor = NodeId::new(node.id().get() % 3 + 1);
        // The node leads again afterwards, so that only the term tells its tasks apart.
        for leader in [successor, node.id()] {
            until(async || {
                for group in &self.groups {
                    let member = group.node().await.unwrap();
                    drop(
                        member
                            .transfer_leadership(TransferTarget::Node(leader))
                            .await,
                    );
                }
                node.watch().borrow().leader == Some(leader)
            })
            .await;
            let problem = deposed.execute(100).await.unwrap_err();
            assert_eq!(problem.outcome(), crate::Outcome::NeverApplied);
        }
        loop {
            let leader = self.leaders.recv().await.unwrap();
            assert!(leader.term() > deposed.term());
            if leader
                .execute_keyed(IdempotencyKey::new("task"), 7)
                .await
                .is_ok()
            {
                return;
            }
        }
    }
}

/// A leader task that hands its handle to the test.
fn reporting_to<S>(started: UnboundedSender<Group<S>>) -> impl Fn(Group<S>) -> Ready<()> {
    move |leader| {
        drop(started.send(leader));
        ready(())
    }
}
