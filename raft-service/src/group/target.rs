//! Finds the replica for each call of a handle, and follows it through restarts and moves.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use bytes::Bytes;
use raft_admin::cluster::RecordState;
use raft_admin::http::Retry;
use raft_admin::server::Problem;
use raft_core::host::GroupState;
use raft_core::id::GroupId;
use raft_core::internal::program::{hooks_of_host, hooks_of_node};
use raft_core::node::{Node, ReadError, ReadMode, ReadPoint};
use raft_core::sessions::{NamedLimits, Proposer as _};
use tokio::time::{Instant, sleep};

use super::link::{Link, Local, Stage};
use super::remote;
use crate::boxed::Boxed;
use crate::replicas::Replicas;
use crate::request::note_effect;
use crate::submission::{Failed, Submission, is_unknown, of_both};

/// A handle without its types.
#[derive(Clone)]
pub(super) struct Target {
    pub(super) group: GroupId,
    /// `None` for a node that no service runs.
    pub(super) link: Option<Arc<Link>>,
    /// The only replica that the handle uses: that of a leader task, or a node that no service runs.
    pub(super) pinned: Option<Local>,
    pub(super) timeout: Duration,
    pub(super) limits: NamedLimits,
}

enum Place {
    Here(Local),
    /// This host runs no replica of the group.
    Elsewhere(Replicas),
}

impl Target {
    pub(super) fn in_service(link: Arc<Link>, group: GroupId) -> Self {
        Self {
            group,
            link: Some(link),
            pinned: None,
            timeout: Retry::TIMEOUT,
            limits: NamedLimits::default(),
        }
    }

    pub(super) fn pinned(local: Local) -> Self {
        Self {
            group: local.replica.node().identity().group,
            link: None,
            timeout: local.replica.timeout(),
            pinned: Some(local),
            limits: NamedLimits::default(),
        }
    }

    /// Applies a command. A replica retries through elections by itself; this goes on when the replica is gone.
    pub(super) fn submit(&self, submission: Submission) -> Boxed<'_, Result<Bytes, Failed>> {
        Box::pin(self.submit_with_retries(submission))
    }

    async fn submit_with_retries(&self, mut submission: Submission) -> Result<Bytes, Failed> {
        let began = Instant::now();
        let mut left = self.timeout;
        let mut earlier = None;

        loop {
            let failed = match self.attempt(&mut submission, left).await {
                Ok(response) => {
                    note_effect();
                    return Ok(response);
                }
                Err(failed) => failed,
            };

            let is_passing =
                self.is_passing(&failed.problem) && !failed.needs_fallback && !failed.is_lasting;
            // A fallback is a different command, so nothing would recognise it as a repetition.
            let is_in_doubt = earlier.as_ref().is_some_and(is_unknown);
            let problem = of_both(earlier, failed.problem);

            let time_for_retries = match is_unknown(&problem) {
                // A name protects a repetition only while the group remembers it.
                true if submission.is_repeatable() => self.timeout.min(self.limits.lifetime / 2),
                true => Duration::ZERO,
                false => self.timeout,
            };
            let retry = Retry::within(time_for_retries.saturating_sub(began.elapsed()));
            if !is_passing || !retry.pause().await {
                return Err(Failed {
                    problem,
                    needs_fallback: failed.needs_fallback && !is_in_doubt,
                    is_lasting: failed.is_lasting,
                    declined: None,
                });
            }

            left = retry.left();
            earlier = Some(problem);
        }
    }

    async fn attempt(&self, submission: &mut Submission, left: Duration) -> Result<Bytes, Failed> {
        match self.place_for_commands()? {
            Place::Here(Local { replica, view }) => {
                // A reader may keep a database from opening again.
                drop(view);
                self.check_fence()?;
                submission.adapt(hooks_of_node(replica.node()));
                submission.apply(replica, left).await
            }
            Place::Elsewhere(replicas) => {
                let hooks = hooks_of_host(replicas.host());
                submission.adapt(hooks);
                if let Some(objection) = hooks.objection(&submission.command) {
                    return Err(Failed {
                        needs_fallback: submission.has_fallback,
                        ..Failed::from(objection)
                    });
                }
                Box::pin(remote::submit(&replicas, self.group, submission, left)).await
            }
        }
    }

    /// Whether the call may succeed with the next replica.
    fn is_passing(&self, problem: &Problem) -> bool {
        let is_unavailable = problem.status() >= StatusCode::BAD_GATEWAY;
        is_unavailable && self.may_get_replica() && self.check_fence().is_ok()
    }

    fn may_get_replica(&self) -> bool {
        self.pinned.is_none() && !matches!(self.stage(), Stage::Ended)
    }

    /// Not every command comes from a request, so the check of the routes does not suffice.
    fn check_fence(&self) -> Result<(), Problem> {
        match self.stage() {
            Stage::Lone(local) => local.replica.fence().check(),
            Stage::Host(hosted) => hosted.replicas.admin().fence(self.group).check(),
            Stage::Unused | Stage::Starting | Stage::Ended => Ok(()),
        }
    }

    /// The local replica, once it is as recent as `mode` requires.
    pub(super) fn read_point(
        &self,
        mode: ReadMode,
    ) -> Boxed<'_, Result<(Local, ReadPoint), Problem>> {
        Box::pin(self.read_point_with_retries(mode))
    }

    async fn read_point_with_retries(
        &self,
        mut mode: ReadMode,
    ) -> Result<(Local, ReadPoint), Problem> {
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
    async fn local(&self, retry: Retry) -> Result<Local, Problem> {
        loop {
            match self.place() {
                Ok(Place::Here(local)) => return Ok(local),
                Ok(Place::Elsewhere(replicas)) => {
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
        let is_voter =
            record.is_some_and(|it| it.state == RecordState::Live && it.voters.contains(&own));
        let summary = replicas.host().group(self.group).await?;
        let is_starting = summary.is_some_and(|it| it.state == GroupState::Starting);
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

    /// As [`Self::place`], but avoids a replica whose response would be wrong or late.
    fn place_for_commands(&self) -> Result<Place, Problem> {
        match self.place()? {
            Place::Here(local)
                if self.pinned.is_none() && !local.replica.node().is_fit_to_serve() =>
            {
                match self.stage() {
                    Stage::Host(hosted) => Ok(Place::Elsewhere(hosted.replicas)),
                    _ => Err(Problem::unavailable(
                        &"this node waits for an upgrade, or its state has diverged or is being repaired: ask a different node",
                    )),
                }
            }
            place => Ok(place),
        }
    }

    fn place(&self) -> Result<Place, Problem> {
        if let Some(pinned) = &self.pinned {
            return Ok(Place::Here(pinned.clone()));
        }
        match self.stage() {
            Stage::Lone(local) if !local.replica.node().is_gone() => Ok(Place::Here(local)),
            Stage::Host(hosted) => {
                hosted.replicas.directory().restores().check(self.group)?;
                Ok(match hosted.local(self.group) {
                    Some(local) => Place::Here(local),
                    None => Place::Elsewhere(hosted.replicas),
                })
            }
            stage => Err(stage.problem()),
        }
    }

    fn stage(&self) -> Stage {
        self.link.as_deref().map_or(Stage::Unused, Link::stage)
    }
}
