//! Chooses the replica for each attempt of a handle's commands.
//!
//! The replica may have restarted or moved since the last attempt, so the choice follows the service's current
//! [`Stage`]. A host without a usable replica sends the commands to the other hosts.

use std::sync::Arc;

use raft_admin::server::Problem;
use raft_core::id::{GroupId, Term};
use raft_core::sessions::Proposer as _;
use tokio::runtime::Handle;

use super::link::{ServiceLink, Stage};
use crate::call::{CallError, Finder, LocalReplica, Route};

/// The [`Finder`] for one group of a service.
pub(super) struct GroupFinder {
    pub(super) link: Arc<ServiceLink>,
    pub(super) group: GroupId,
    /// Set for the handle of a leader task, which uses only the replica that leads.
    pub(super) pinned: Option<Arc<LocalReplica>>,
}

impl GroupFinder {
    fn route(&self, stage: &Stage) -> Result<Route, Problem> {
        let local = match (&self.pinned, stage) {
            (Some(pinned), _) => Arc::clone(pinned),
            (None, Stage::Lone(lone)) if !lone.replica.node().is_gone() => {
                // Such a replica's response would be wrong or late.
                if !lone.replica.node().is_fit_to_serve() {
                    return Err(Problem::unavailable(
                        &"this node waits for an upgrade, or its state has diverged or is being repaired: ask a different node",
                    ));
                }
                Arc::clone(lone.replica.local())
            }
            (None, Stage::Host(hosted)) => {
                let replicas = &hosted.replicas;
                replicas.directory().restores().check(self.group)?;

                let running = replicas.running(self.group);
                let Some(replica) = running.filter(|replica| replica.node().is_fit_to_serve())
                else {
                    let remote = replicas.remote(self.group);
                    return Ok(Route::Remote(Box::new(remote)));
                };
                Arc::clone(replica.local())
            }
            (None, stage) => return Err(stage.problem()),
        };

        self.check_fence(stage)?;
        Ok(Route::Local(local))
    }

    /// Fails if the replica is fenced against writes. The HTTP middleware checks that too, but not every command comes
    /// from a request.
    fn check_fence(&self, stage: &Stage) -> Result<(), Problem> {
        match stage {
            Stage::Lone(local) => local.replica.fence().check(),
            Stage::Host(hosted) => hosted.replicas.admin().fence(self.group).check(),
            Stage::Unused | Stage::Starting | Stage::Ended => Ok(()),
        }
    }
}

impl Finder for GroupFinder {
    fn find(self: Arc<Self>) -> Result<Route, CallError> {
        Ok(self.link.with_stage(|stage| self.route(stage))?)
    }

    fn may_retry(&self) -> bool {
        let is_open =
            |stage: &Stage| !matches!(stage, Stage::Ended) && self.check_fence(stage).is_ok();
        self.link.with_stage(is_open)
            && self.pinned.as_deref().is_none_or(LocalReplica::may_recover)
    }

    fn runtime(&self) -> Option<Handle> {
        self.link.runtime()
    }

    fn term(&self) -> Option<Term> {
        self.pinned.as_ref()?.term
    }
}
