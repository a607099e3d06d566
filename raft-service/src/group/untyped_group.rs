//! The untyped part of a `Group`: finds the replica for each read, and submits each write to the group's queue.
//!
//! A read needs a local replica, which may be starting or being repaired. So it waits and retries until the handle's
//! timeout.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_admin::cluster::RecordState;
use raft_admin::server::Problem;
use raft_core::host::GroupState;
use raft_core::id::GroupId;
use raft_core::node::{Node, ReadError, ReadMode, ReadPoint};
use raft_core::sessions::{NamedLimits, Proposer as _};
use raft_http::Retry;
use tokio::time::{Instant, sleep};

use super::finder::GroupFinder;
use super::link::{ReplicaWithView, ServiceLink, Stage};
use crate::boxed::Boxed;
use crate::call::replicas::Replicas;
use crate::call::{Call, CallError, CallFuture, Finder, Route};

/// A [`Group`](super::Group) without its types.
#[derive(Clone)]
pub(super) struct UntypedGroup {
    pub(super) group: GroupId,
    /// `None` for a node that no service runs.
    pub(super) link: Option<Arc<ServiceLink>>,
    /// The only replica that the handle uses: that of a leader task, or a node that no service runs.
    pub(super) pinned: Option<ReplicaWithView>,
    finder: Arc<dyn Finder>,
    pub(super) timeout: Duration,
    pub(super) limits: NamedLimits,
}

enum ReplicaLocation {
    Here(ReplicaWithView),
    /// This host runs no replica of the group.
    Elsewhere(Replicas),
}

impl UntypedGroup {
    pub(super) fn in_service(link: Arc<ServiceLink>, group: GroupId) -> Self {
        let finder = GroupFinder {
            link: Arc::clone(&link),
            group,
            pinned: None,
        };

        Self {
            group,
            finder: Arc::new(finder),
            link: Some(link),
            pinned: None,
            timeout: Retry::TIMEOUT,
            limits: NamedLimits::default(),
        }
    }

    pub(super) fn pinned(local: ReplicaWithView) -> Self {
        Self {
            group: local.replica.node().identity().group,
            link: None,
            finder: local.replica.local().clone(),
            timeout: local.replica.timeout(),
            pinned: Some(local),
            limits: NamedLimits::default(),
        }
    }

    /// The handle of a leader task, which uses only this replica.
    pub(super) fn pinned_to(&self, local: ReplicaWithView) -> Self {
        let group = local.replica.node().identity().group;
        let replica = Arc::clone(local.replica.local());
        let finder: Arc<dyn Finder> = match self.link.clone() {
            Some(link) => Arc::new(GroupFinder {
                link,
                group,
                pinned: Some(replica),
            }),
            None => replica,
        };

        Self {
            group,
            pinned: Some(local),
            finder,
            ..self.clone()
        }
    }

    /// A call that begins now.
    pub(super) fn call(&self, command: Bytes) -> Call {
        let mut call = Call::new(Arc::clone(&self.finder), command, self.timeout);
        call.limits = self.limits;
        call
    }

    /// Puts a call into the queue of the group.
    pub(super) fn submit(&self, call: Call) -> CallFuture {
        match (&self.link, &self.pinned) {
            (Some(link), _) => link.queues.submit(self.group, call),
            (None, Some(local)) => local.replica.submit(call),
            (None, None) => unreachable!("a handle has a service or a replica"),
        }
    }

    /// The problem of a call that has failed.
    pub(super) fn explain(&self, error: CallError) -> Boxed<'_, Problem> {
        Box::pin(async move {
            match Arc::clone(&self.finder).find() {
                Ok(Route::Local(local)) => local.explain(error).await.into(),
                Ok(Route::Remote(_)) | Err(_) => error.into(),
            }
        })
    }

    fn may_get_replica(&self) -> bool {
        self.pinned.is_none() && !matches!(self.stage(), Stage::Ended)
    }

    /// The local replica, once it is as recent as `mode` requires.
    pub(super) fn read_point(
        &self,
        mode: ReadMode,
    ) -> Boxed<'_, Result<(ReplicaWithView, ReadPoint), Problem>> {
        Box::pin(self.read_point_with_retries(mode))
    }

    async fn read_point_with_retries(
        &self,
        mut mode: ReadMode,
    ) -> Result<(ReplicaWithView, ReadPoint), Problem> {
        let began = Instant::now();
        let retry = Retry::within(self.timeout);
        loop {
            let mut local = self.local(retry).await?;
            // A timeout of zero means one attempt without a deadline of the caller.
            let least = self.timeout.min(Duration::from_millis(1));
            let left = self.timeout.saturating_sub(began.elapsed()).max(least);
            local.replica = local.replica.into_timeout(left);
            let error = match local.replica.read_point(mode).await {
                Ok(point)
                    if !matches!(mode, ReadMode::Linearizable | ReadMode::Timed { .. })
                        && self.precedes_restore(&point) =>
                {
                    mode = ReadMode::Linearizable;
                    continue;
                }
                Ok(point) => return Ok((local, point)),
                Err(error) => error,
            };
            drop(local);
            let may_restart = matches!(error, ReadError::Stopped(_) | ReadError::Repairing);
            if !may_restart || !self.may_get_replica() || !retry.pause().await {
                return Err(error.into());
            }
        }
    }

    /// Whether the replica lags behind the group's last restore, and so may still have the empty state of a new group.
    fn precedes_restore(&self, point: &ReadPoint) -> bool {
        let Stage::Host(hosted) = self.stage() else {
            return false;
        };
        let restored_at = hosted
            .replicas
            .directory()
            .restores()
            .restored_at(self.group);
        restored_at.is_some_and(|index| point.index.get() < index)
    }

    /// Waits while a restore has reserved the group.
    pub(super) async fn until_restored(&self) {
        const LOOK_EVERY: Duration = Duration::from_millis(100);
        let is_reserved = || match self.stage() {
            Stage::Host(hosted) => hosted
                .replicas
                .directory()
                .restores()
                .check(self.group)
                .is_err(),
            _ => false,
        };

        while is_reserved() {
            sleep(LOOK_EVERY).await;
        }
    }

    /// The node of [`Self::local`].
    pub(super) fn node(&self) -> Boxed<'_, Result<Node, Problem>> {
        Box::pin(async {
            let local = self.local(Retry::within(self.timeout)).await?;
            Ok(local.replica.node().clone())
        })
    }

    /// The local replica. Waits while it is created, starts or is repaired.
    async fn local(&self, retry: Retry) -> Result<ReplicaWithView, Problem> {
        loop {
            match self.place() {
                Ok(ReplicaLocation::Here(local)) => return Ok(local),
                Ok(ReplicaLocation::Elsewhere(replicas)) => {
                    Box::pin(self.await_replica(&replicas, retry)).await?;
                }
                Err(_) if self.may_get_replica() && retry.pause().await => {}
                Err(problem) => return Err(problem),
            }
        }
    }

    /// Pauses if this host is about to run a replica. Otherwise it fails with the reason why there is none.
    async fn await_replica(&self, replicas: &Replicas, retry: Retry) -> Result<(), Problem> {
        let own = replicas.host().id().get();
        let record = replicas.directory().cached(self.group);
        // A group is live when a quorum has it, so the replica of a further voter may not exist yet.
        let is_voter = record.is_some_and(|record| {
            record.state == RecordState::Live && record.voters.contains(&own)
        });
        let summary = replicas.host().group(self.group).await?;
        let is_starting = summary.is_some_and(|summary| summary.state == GroupState::Starting);
        if (is_voter || is_starting) && retry.pause().await {
            return Ok(());
        }
        replicas.find(self.group).await?;
        // It has started meanwhile.
        match retry.pause().await {
            true => Ok(()),
            false => Err(Stage::Starting.problem()),
        }
    }

    fn place(&self) -> Result<ReplicaLocation, Problem> {
        if let Some(pinned) = &self.pinned {
            return Ok(ReplicaLocation::Here(pinned.clone()));
        }
        match self.stage() {
            Stage::Lone(local) if !local.replica.node().is_gone() => {
                Ok(ReplicaLocation::Here(local))
            }
            Stage::Host(hosted) => {
                hosted.replicas.directory().restores().check(self.group)?;
                Ok(match hosted.local(self.group) {
                    Some(local) => ReplicaLocation::Here(local),
                    None => ReplicaLocation::Elsewhere(hosted.replicas),
                })
            }
            stage => Err(stage.problem()),
        }
    }

    fn stage(&self) -> Stage {
        self.link
            .as_deref()
            .map_or(Stage::Unused, ServiceLink::stage)
    }
}
