//! Gives the server one interface to a running node or host: its background work, its reload and its shutdown.

use std::sync::Arc;

use raft_admin::failure::{Failure, OrFail};
use raft_admin::reload::{Reloaded, reload};
use raft_core::id::GroupId;
use raft_core::internal::cluster::StateRepair;
use raft_core::node::TransferTarget;
use raft_core::{Config, Node, ReadMode, StopReason};

use super::repair::{NodeExit, corrupt_state_or, corrupt_stores_or};
use super::tuning::Tuning;
use crate::call::replicas::Replicas;
use crate::config::ServiceConfig;
use crate::edits::shape::{ClusterGroup, ProgramExchange};

/// The lone node or the host of one start.
#[derive(Clone)]
pub(super) enum Instance {
    Node(Node),
    Host(Replicas, Arc<Tuning>),
}

/// The reason why the server stops serving an instance.
pub(super) enum StopCause {
    /// The service was told to stop, or its host has stopped.
    Stop,
    NodeStopped(StopReason),
    /// A peer has shown that this program misreads the data.
    WrongProgram(Failure),
}

impl Instance {
    /// Does the background work until the instance cannot go on.
    pub(super) async fn run(&self, exchange: Option<&mut ProgramExchange>) -> StopCause {
        let Some(exchange) = exchange else {
            return self.watch().await;
        };

        let cluster = match self {
            Self::Node(node) => ClusterGroup::OfNode(node.clone()),
            Self::Host(replicas, _) => ClusterGroup::OfHost(replicas.clone()),
        };
        tokio::select! {
            cause = self.watch() => cause,
            failure = exchange.run(&cluster) => StopCause::WrongProgram(failure),
        }
    }

    async fn watch(&self) -> StopCause {
        match self {
            Self::Node(node) => StopCause::NodeStopped(node.stopped().await),
            Self::Host(replicas, tuning) => {
                // Both end with the host.
                tokio::select! {
                    () = replicas.forget_stopped() => {}
                    () = Box::pin(tuning.follow_starts()) => {}
                }
                StopCause::Stop
            }
        }
    }

    /// The running replica of a group. A lone node has only one.
    pub(super) fn node(&self, group: GroupId) -> Option<Node> {
        match self {
            Self::Node(node) => Some(node.clone()),
            Self::Host(replicas, _) => replicas.host().node(group),
        }
    }

    /// Transfers the leaderships, as far as other members can take them.
    pub(super) async fn hand_over(&self) {
        match self {
            Self::Node(node) => drop(node.transfer_leadership(TransferTarget::Best).await),
            Self::Host(replicas, _) => drop(replicas.host().drain().await),
        }
    }

    /// As [`Self::hand_over`]. A lone node then waits for the first entry of its successor, which has connected by then.
    pub(super) async fn hand_over_and_follow(&self) {
        let Self::Node(node) = self else {
            return self.hand_over().await;
        };

        if node.transfer_leadership(TransferTarget::Best).await.is_ok() {
            // The shutdown continues even if this fails.
            let _ = node.read_barrier(ReadMode::Linearizable).await;
        }
    }

    /// Transfers the leaderships and closes the stores. Without an error, the service stops too.
    pub(super) async fn stop(
        self,
        cause: StopCause,
        config: &ServiceConfig,
    ) -> Result<(), NodeExit> {
        if let StopCause::NodeStopped(reason) = &cause {
            let stopped = Failure::new(format!("node {}: {}", config.id, Failure::of(reason)));
            return Err(match StateRepair::after_stop(reason) {
                Some(repair) => corrupt_state_or(config, repair, stopped),
                None if matches!(reason, StopReason::StateMachine(_)) => {
                    NodeExit::MachineFailed(stopped)
                }
                None => corrupt_stores_or(config, reason.is_damage(), stopped),
            });
        }

        tracing::info!("node {} stops", config.id);
        let stopped = match self {
            Self::Node(node) => node.shutdown().await,
            Self::Host(replicas, _) => {
                let stopped = replicas.host().shutdown().await;
                replicas.forget_all();
                stopped
            }
        };
        stopped.or_fail(|| format!("node {} did not stop cleanly", config.id))?;

        match cause {
            StopCause::WrongProgram(failure) => Err(NodeExit::Failed(failure)),
            StopCause::Stop | StopCause::NodeStopped(_) => Ok(()),
        }
    }

    pub(super) async fn reload(&self, file: &Config) -> Result<Reloaded, Failure> {
        match self {
            Self::Node(node) => reload(node, file)
                .await
                .map_err(|error| Failure::of(&error)),
            Self::Host(_, tuning) => tuning.reload(file).await,
        }
    }

    pub(super) fn set_snapshot_rate(&self, bytes_per_second: Option<u64>) {
        match self {
            Self::Node(node) => node.set_snapshot_rate(bytes_per_second),
            Self::Host(replicas, _) => replicas.host().set_snapshot_rate(bytes_per_second),
        }
    }
}
