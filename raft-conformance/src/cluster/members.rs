//! The fixture of the cluster tests: three real nodes or hosts on the backends under test. It
//! records every acknowledged write, so that a test can check that no replica has lost one.

#![expect(
    clippy::indexing_slicing,
    clippy::panic,
    reason = "a property that fails panics"
)]

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use raft_core::config::Config;
use raft_core::host::{GroupInfo, Host};
use raft_core::id::GroupId;
use raft_core::node::{Node, ReadMode};
use raft_core::store::{HostStore, Stores};
use raft_core::{Membership, StopReason};
use tokio::runtime::Handle;
use tokio::time::{Instant, interval, timeout, timeout_at};

use super::machine::Numbers;
use super::shared_transport::SharedTransport;
use crate::transport::{Endpoint, TransportBackend, identity};

pub(super) const IDS: [u64; 3] = [1, 2, 3];

/// A member's open store. Its kind decides whether the member is a lone node or a host.
pub(super) enum Store {
    Lone(Stores),
    Host(Box<dyn HostStore>),
}

pub(super) struct Cluster<'a> {
    pub(super) network: &'a mut dyn TransportBackend,
    open: &'a mut dyn FnMut(u64) -> Store,
    addresses: BTreeMap<u64, String>,
    running: BTreeMap<u64, Member>,
    groups: Vec<GroupId>,
    /// The acknowledged writes of each group.
    pub(super) acknowledged: BTreeMap<GroupId, BTreeSet<u64>>,
    last_number: u64,
    /// The fault that is being tested, for failure messages.
    pub(super) phase: &'static str,
}

struct Member {
    process: Process,
    endpoint: Endpoint,
    machines: BTreeMap<GroupId, Numbers>,
}

enum Process {
    Lone(Node),
    Host(Host),
}

impl<'a> Cluster<'a> {
    pub(super) async fn bootstrap(
        network: &'a mut dyn TransportBackend,
        open: &'a mut dyn FnMut(u64) -> Store,
        groups: &[GroupId],
    ) -> Self {
        let endpoints = IDS.map(|id| (id, network.open(identity(id), None)));
        let addresses = endpoints
            .iter()
            .map(|(id, endpoint)| (*id, address_of(*id, endpoint)))
            .collect();
        let mut cluster = Self {
            network,
            open,
            addresses,
            running: BTreeMap::new(),
            groups: groups.to_vec(),
            acknowledged: BTreeMap::new(),
            last_number: 0,
            phase: "the bootstrap",
        };
        for (id, endpoint) in endpoints {
            cluster.start_on(id, endpoint).await;
        }

        if let Process::Host(host) = &cluster.running[&1].process {
            for &group in groups {
                let create = async || host.create(group, cluster.membership()).if_absent().await;
                cluster.retry("a group is created", create).await;
            }
        }
        cluster
    }

    /// Starts a stopped member at its former address.
    pub(super) async fn start(&mut self, id: u64) {
        let endpoint = self.network.open(identity(id), Some(&self.addresses[&id]));
        self.start_on(id, endpoint).await;
    }

    async fn start_on(&mut self, id: u64, endpoint: Endpoint) {
        let local = identity(id);
        let transport = Box::new(SharedTransport(Arc::clone(endpoint.transport())));
        let machines: BTreeMap<_, _> = self
            .groups
            .iter()
            .map(|group| (*group, Numbers::default()))
            .collect();

        let started = match (self.open)(id) {
            Store::Lone(stores) => {
                let machine = Box::new(machines[&local.group].clone());
                Node::builder_boxed(id, stores, transport, machine)
                    .cluster(local.cluster)
                    .group(local.group)
                    .config(config())
                    .runtime(Handle::current())
                    .initial_membership(self.membership())
                    .start()
                    .await
                    .map(Process::Lone)
            }
            Store::Host(store) => {
                let machines = machines.clone();
                let machine = move |group: &GroupInfo| Ok(machines[&group.id].clone());
                Host::builder_boxed(id, store, transport, Box::new(machine))
                    .cluster(local.cluster)
                    .config(config())
                    .runtime(Handle::current())
                    .start()
                    .await
                    .map(Process::Host)
            }
        };

        let process = started
            .unwrap_or_else(|error| panic!("{}: node {id} does not start: {error}", self.phase));
        self.running.insert(
            id,
            Member {
                process,
                endpoint,
                machines,
            },
        );
    }

    /// Stops a member's transport while the member keeps running.
    pub(super) fn isolate(&self, id: u64) {
        self.running[&id].endpoint.transport().stop();
    }

    pub(super) async fn stop(&mut self, id: u64) {
        let member = self.running.remove(&id).expect("a running member");
        let stopping = async {
            let outcome = match &member.process {
                Process::Lone(node) => node.shutdown().await,
                Process::Host(host) => host.shutdown().await,
            };
            if let Some(ended) = member.endpoint.end() {
                ended.await;
            }
            outcome
        };

        let outcome = timeout(self.network.patience(), stopping).await;
        assert!(
            matches!(outcome, Ok(Ok(()))),
            "{}: node {id} does not stop cleanly: {outcome:?}",
            self.phase
        );
    }

    /// The running replicas of a group.
    pub(super) fn replicas(&self, group: GroupId) -> impl Iterator<Item = Node> {
        self.running
            .values()
            .filter_map(move |member| member.replica(group))
    }

    /// Retries an idempotent request at the current leader until it succeeds.
    pub(super) async fn at_leader<T, E: fmt::Display>(
        &self,
        group: GroupId,
        what: &str,
        request: impl AsyncFn(Node) -> Result<T, E>,
    ) -> T {
        let attempt = async || {
            let leader = self
                .replicas(group)
                .find(|node| node.watch().borrow().leader == Some(node.id()))
                .ok_or("there is no leader")?;
            request(leader).await.map_err(|error| error.to_string())
        };
        self.retry(what, attempt).await
    }

    /// Commits `count` new numbers in each group.
    pub(super) async fn write(&mut self, count: usize) {
        for group in self.groups.repeat(count) {
            self.last_number += 1;
            let command = Numbers::command(self.last_number);
            self.at_leader(group, "a write commits", async |leader| {
                leader.propose(command.clone()).await
            })
            .await;
            self.acknowledged
                .entry(group)
                .or_default()
                .insert(self.last_number);
        }
    }

    /// Checks that each replica has exactly the acknowledged writes.
    pub(super) async fn verify(&self) {
        for (id, member) in &self.running {
            for (group, expected) in &self.acknowledged {
                let read = async || {
                    let replica = member.replica(*group).ok_or("the replica is not running")?;
                    replica
                        .read_barrier(ReadMode::Linearizable)
                        .await
                        .map_err(|error| error.to_string())
                };
                self.retry(&format!("node {id} catches up in group {group}"), read)
                    .await;

                let found = member.machines[group].lock().clone();
                assert_eq!(
                    found, *expected,
                    "{}: the writes of group {group} at node {id}",
                    self.phase
                );
            }
        }
    }

    /// Repeats `attempt` until it succeeds. Panics after the backend's timeout, or if a member has stopped.
    pub(super) async fn retry<T, E: fmt::Display>(
        &self,
        what: &str,
        attempt: impl AsyncFn() -> Result<T, E>,
    ) -> T {
        let deadline = Instant::now() + self.network.patience();
        let mut attempts = interval(Duration::from_millis(10));
        loop {
            attempts.tick().await;
            let error = match timeout_at(deadline, attempt()).await {
                Ok(Ok(value)) => return value,
                Ok(Err(error)) => error.to_string(),
                Err(_) => "there is no answer".to_owned(),
            };

            for (id, member) in &self.running {
                if let Err(reason) = member.check().await {
                    panic!("{}: node {id} has stopped: {reason}", self.phase);
                }
            }
            assert!(
                Instant::now() < deadline,
                "{}: timed out waiting until {what}: {error}",
                self.phase
            );
        }
    }

    fn membership(&self) -> Membership {
        Membership::of_voters(self.addresses.clone()).expect("three voters")
    }
}

impl Member {
    fn replica(&self, group: GroupId) -> Option<Node> {
        match &self.process {
            Process::Lone(node) => Some(node.clone()),
            Process::Host(host) => host.node(group),
        }
    }

    async fn check(&self) -> Result<(), StopReason> {
        match &self.process {
            Process::Lone(node) => node.status().await.map(drop),
            Process::Host(host) => host.status().await.map(drop),
        }
    }
}

/// A membership needs addresses, even if the transport finds nodes by their ids.
fn address_of(id: u64, endpoint: &Endpoint) -> String {
    let address = endpoint.address();
    if address.is_empty() {
        format!("node-{id}")
    } else {
        address
    }
}

fn config() -> Config {
    let mut config = Config::default();
    // A snapshot purges the whole log, so a member that was away needs the snapshot.
    config.trailing_entries = 0;
    config.catch_up_bytes = 0;
    // These fit a transport with a small limit, and a small or slow temporary directory.
    config.entry_bytes_max = 256 << 10;
    config.append_bytes_max = 256 << 10;
    config.disk_reserve = 0;
    config.disk_stall_timeout = Duration::from_secs(60);
    config
}
