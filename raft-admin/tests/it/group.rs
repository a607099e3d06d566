//! A group in this process whose leader changes only on request, however slow the machine is.

use std::time::Duration;

use axum::Router;
use futures_util::future::join_all;
use raft_admin::http::HttpServer;
use raft_admin::server::{Access, AdminOptions, router};
use raft_core::config::Config;
use raft_core::consensus::TransferTarget;
use raft_core::id::ClusterId;
use raft_core::memory::Network;
use raft_core::node::Node;
use tokio::time::{Instant, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::common::{Last, in_memory, listen};

/// Nodes of the cluster `orders`, with ids from 1. Node 2 has the version `v2` and the address `b:1`.
pub(crate) struct Group {
    nodes: Vec<Node>,
    /// The URLs of the admin APIs.
    pub(crate) urls: Vec<String>,
    servers: Vec<Option<DropGuard>>,
}

impl Group {
    /// Starts the voters, and spare nodes that wait to be added. Node 1 leads, unless it is the only voter: then it
    /// waits to be bootstrapped.
    pub(crate) async fn start(voters: u64, spares: u64, access: &Access) -> Self {
        let network = Network::new();
        let mut config = Config::default();
        config.election_timeout = Duration::from_secs(600);
        config.disk_stall_timeout = config.election_timeout;
        let listening = (0..voters + spares).map(|_| listen("http", "/raft"));
        let (listeners, urls): (Vec<_>, Vec<_>) = join_all(listening).await.into_iter().unzip();
        let (mut nodes, mut servers) = (Vec::new(), Vec::new());
        for ((id, listener), url) in (1..).zip(listeners).zip(&urls) {
            let builder = in_memory(&network, id, voters, Last::default()).config(config.clone());
            let builder = builder.cluster(ClusterId::from_name("orders"));
            let node = builder.start().await.unwrap();
            let options = AdminOptions::new(access.clone())
                .cluster_name("orders")
                .version(format!("v{id}"))
                .url(url)
                .others(&urls);
            let api = Router::new().nest("/raft", router(node.clone(), options));
            let closed = CancellationToken::new();
            servers.push(Some(closed.clone().drop_guard()));
            tokio::spawn(HttpServer::new(listener).serve(api, closed.cancelled_owned()));
            nodes.push(node);
        }
        if voters > 1 {
            elect(&nodes[0]).await;
        }
        Self {
            nodes,
            urls,
            servers,
        }
    }

    pub(crate) fn node(&self, id: usize) -> &Node {
        &self.nodes[id - 1]
    }

    /// Repeats the request, because the leader may be busy with a transfer of its own.
    pub(crate) async fn transfer(&self, from: usize, to: usize) {
        let (began, to) = (Instant::now(), self.node(to));
        while to.watch().borrow().leader != Some(to.id()) {
            let target = TransferTarget::Node(to.id());
            let done = self.node(from).transfer_leadership(target).await;
            assert!(began.elapsed() < Duration::from_secs(60), "{done:?}");
        }
    }

    pub(crate) fn close_api(&mut self, id: usize) {
        self.servers[id - 1] = None;
    }
}

/// A campaign fails until the initial members have heard each other.
async fn elect(node: &Node) {
    let (began, mut leadership) = (Instant::now(), node.watch());
    loop {
        node.campaign();
        let leads = leadership.wait_for(|now| now.leader.is_some());
        let retry_after = Duration::from_millis(50) + began.elapsed();
        if timeout(retry_after, leads).await.is_ok() {
            return;
        }
        assert!(began.elapsed() < Duration::from_secs(60), "no leader");
    }
}
