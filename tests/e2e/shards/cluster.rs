//! Hosts in memory, which crash.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::pending;
use std::ops::RangeInclusive;
use std::time::Duration;

use futures_util::FutureExt as _;
use raft_core::id::GroupId;
use raft_core::memory::MemoryHostStores;
use raft_core::{Config, Host, Network, NodeId};
use tokio::sync::Notify;

use super::store::api::{Error, Reply, Request};
use super::store::client::{Client, Hosts};
use super::store::range::Key;
use super::store::replicas::Replicas;
use super::store::server::Server;

#[derive(Default)]
pub(super) struct Cluster {
    pub(super) network: Network,
    stores: RefCell<BTreeMap<NodeId, MemoryHostStores>>,
    servers: RefCell<BTreeMap<NodeId, Server>>,
    /// The requests so far that have created a group, or have proposed a step of a split.
    pub(super) steps: RefCell<Vec<Request>>,
    /// The caller of the step with this number gets no answer.
    last_step: Cell<Option<(usize, Moment)>>,
    has_reached_last_step: Notify,
}

/// The moment of a step at which its caller is stopped.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Moment {
    /// The host has taken the request, and works on it.
    During,
    After,
}

impl Cluster {
    pub(super) async fn start(&self, id: u64) {
        let id = NodeId::new(id);
        let store = self.stores.borrow_mut().entry(id).or_default().open();
        let mut config = Config::default();
        config.election_timeout = Duration::from_millis(150);
        config.heartbeat_interval = Duration::from_millis(25);
        // So that restarts and moves use snapshots too.
        (config.snapshot_entries, config.trailing_entries) = (16, 4);
        let replicas = Replicas::default();
        let builder = Host::builder(id, store, self.network.transport(id), replicas.clone());
        let host = builder.config(config).start().await.unwrap();
        self.servers
            .borrow_mut()
            .insert(id, Server { host, replicas });
    }

    /// Cuts the power of these hosts at the same time.
    pub(super) async fn crash(&self, ids: &[u64]) {
        let mut crashed = Vec::new();
        for id in ids.iter().copied().map(NodeId::new) {
            self.network.isolate(id);
            self.stores.borrow()[&id].crash();
            crashed.extend(self.servers.borrow_mut().remove(&id));
        }
        for server in crashed {
            // Fails if the host has noticed the crash.
            let _ = server.host.shutdown().await;
        }
        self.network.heal();
    }

    /// Runs `work` up to its step with this number, from 1 on, and drops it there.
    pub(super) async fn interrupt(&self, step: usize, moment: Moment, work: impl Future) {
        let step = self.steps.borrow().len() + step;
        self.last_step.set(Some((step, moment)));
        tokio::select! {
            _ = work => panic!("the work has ended before the step"),
            () = self.has_reached_last_step.notified() => self.last_step.set(None),
        }
    }

    /// The keys that a range serves now, by a linearizable read. `None` also if no host has it.
    pub(super) async fn served_by(&self, range: Key) -> Option<RangeInclusive<Key>> {
        let has_it = |server: &Server| server.host.node(GroupId::new(range)).is_some();
        if !self.servers.borrow().values().any(has_it) {
            return None;
        }
        let client = Client::new(self);
        client.describe(range).await.unwrap().keys
    }
}

pub(super) fn member(id: u64) -> (NodeId, String) {
    (NodeId::new(id), format!("host-{id}"))
}

impl Hosts for &Cluster {
    fn ids(&self) -> Vec<NodeId> {
        self.stores.borrow().keys().copied().collect()
    }

    async fn call(&self, mut host: NodeId, request: &Request) -> Result<Reply, Error> {
        let mut placed = request.clone();
        // These hosts have no directory, so host 1 creates every range on the first three.
        if let Request::Create { voters, .. } = &mut placed {
            host = NodeId::new(1);
            voters.extend([1, 2, 3].map(member));
        }
        let server = self.servers.borrow().get(&host).cloned();
        let server = server.ok_or_else(|| Error::rejected("the host is down"))?;
        let mut answer = Box::pin(server.answer(placed));
        if !matches!(request, Request::Create { .. } | Request::Propose { .. }) {
            return answer.await;
        }
        let step = self.steps.borrow().len() + 1;
        if self.last_step.get() == Some((step, Moment::During)) {
            let _ = answer.as_mut().now_or_never();
            // The host runs on a thread of its own, and gets about as far as its first messages.
            let _ = server.host.status().await;
        } else {
            let reply = answer.await?;
            if self.last_step.get() != Some((step, Moment::After)) {
                self.steps.borrow_mut().push(request.clone());
                return Ok(reply);
            }
        }
        self.steps.borrow_mut().push(request.clone());
        self.has_reached_last_step.notify_one();
        pending().await
    }
}
