//! Proposes commands at a replica in this process, once and without retries.
//!
//! It also reads the [`Facts`] about the group that are needed to encode a command.

use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use bytes::Bytes;
use raft_admin::cluster::Directory;
use raft_admin::server::Problem;
use raft_core::id::{ClusterId, FoundingId, RecoveryEpoch, Term};
use raft_core::internal::batches::in_batch;
use raft_core::internal::calls::{founding_of, in_order, read_time};
use raft_core::internal::stamps::{Stamper, stamper_of};
use raft_core::node::{Applied, Node, Outcome, ProposeError, ProposeOptions, RoleName};
use raft_core::sessions::{Proposer as _, SessionLimits};
use raft_core::time::ClusterTime;
use serde::{Deserialize, Serialize};
use smallvec::{SmallVec, smallvec};
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout};

use super::error::{CallError, Kind};

/// A running replica in this process. A replica that restarts gets a new value.
#[derive(Debug)]
pub(crate) struct LocalReplica {
    pub(crate) node: Node,
    /// The term of a leader task. Without one, a follower forwards the commands.
    pub(crate) term: Option<Term>,
    pub(super) sessions: SessionLimits,
    /// The service's runtime. `None` for a node that no service runs.
    pub(super) runtime: Option<Handle>,
    /// `None` on a lone node.
    directory: Option<Directory>,
    /// The latest command version that was seen in the node's log.
    log_version: AtomicU16,
}

/// What a client must know about its group before it encodes a request.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Facts {
    pub(super) lineage: Lineage,
    /// An upper bound of the group's current time, from which the expiry of a command's name is computed. `None` if it
    /// is unknown.
    pub(super) time: Option<ClusterTime>,
    /// The log has had a command of this version, so every member knows the version, and none can be rolled back to an
    /// earlier one.
    pub(super) log_version: u16,
}

/// The [`Facts`] that an attempt must wait for, if they are not known yet.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Needs {
    pub(super) log_version: u16,
    /// Set if the time is needed: how far it may be ahead of the group's.
    pub(super) time_within: Option<Duration>,
    /// Whether an estimate of the time has turned out too early, as after a restore.
    pub(super) distrusts_estimate: bool,
}

/// Identifies a log, across recoveries and new bootstraps. A session's ID is a log index, so it is valid only in the
/// log that opened the session.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Lineage {
    cluster: ClusterId,
    epoch: RecoveryEpoch,
    founding: Option<FoundingId>,
}

/// Most attempts have one command, and take no allocation for these.
pub(super) type Payloads = SmallVec<[Bytes; 1]>;
pub(super) type Results = SmallVec<[Result<Applied, CallError>; 1]>;

impl LocalReplica {
    pub(crate) fn new(
        node: Node,
        sessions: SessionLimits,
        directory: Option<Directory>,
        runtime: Option<Handle>,
    ) -> Self {
        Self {
            node,
            term: None,
            sessions,
            runtime,
            directory,
            log_version: AtomicU16::default(),
        }
    }

    /// The same replica, whose commands enter the log only while it leads `term`.
    pub(crate) fn leading(&self, term: Term) -> Self {
        Self {
            term: Some(term),
            ..Self::new(
                self.node.clone(),
                self.sessions,
                self.directory.clone(),
                self.runtime.clone(),
            )
        }
    }

    /// Whether this replica may still take a command.
    pub(crate) fn may_recover(&self) -> bool {
        let now = self.node.leadership();
        let leads = |term| now.term == term && now.role == RoleName::Leader;
        let group = self.node.identity().group;
        let is_in_service = |directory: &Directory| directory.restores().check(group).is_ok();

        !self.node.is_gone()
            && self.term.is_none_or(leads)
            && self.directory.as_ref().is_none_or(is_in_service)
    }

    pub(super) fn lineage(&self) -> Lineage {
        let identity = self.node.identity();
        Lineage {
            cluster: identity.cluster,
            epoch: identity.epoch,
            founding: founding_of(&self.node),
        }
    }

    /// The facts that are known without asking the node or the leader.
    pub(super) fn known_facts(&self) -> Facts {
        Facts {
            lineage: self.lineage(),
            time: self.node.estimated_time(),
            log_version: self.log_version.load(Ordering::Relaxed),
        }
    }

    pub(super) async fn read_facts(
        &self,
        needs: Needs,
        deadline: Instant,
    ) -> Result<Facts, CallError> {
        if self.log_version.load(Ordering::Relaxed) < needs.log_version {
            let status = self.node.status().await.map_err(|reason| {
                let outcome = Outcome::NeverApplied;
                ProposeError::Stopped { reason, outcome }
            })?;
            let latest = status.raft.command_version;
            self.log_version.fetch_max(latest, Ordering::Relaxed);
        }

        let mut facts = self.known_facts();
        if let Some(within) = needs.time_within
            && !facts.has_time_for(needs)
        {
            facts.time = Some(read_time(&self.node, within, deadline).await?);
        }
        Ok(facts)
    }

    /// Proposes the payloads once, so that the log takes a prefix of them. If the future is dropped, none that still waits before the
    /// log is applied, and none is applied after a later proposal of this replica.
    pub(super) async fn propose(&self, mut payloads: Payloads, within: Duration) -> Results {
        let options = in_batch(ProposeOptions::new().deadline(within));
        let options = match self.term {
            Some(term) => options.expected_term(term),
            None => options.forward(),
        };

        if let [payload] = &mut payloads[..] {
            let result = self.node.propose_with(std::mem::take(payload), options);
            return smallvec![result.await.map_err(CallError::from)];
        }
        // Boxed, so that it does not enlarge the future of a single command.
        let results = Box::pin(
            self.node
                .propose_many_with(payloads.into_vec(), in_order(options)),
        )
        .await;
        Results::from_iter(results.into_iter().map(|result| Ok(result?)))
    }

    /// Replaces a vague error by its cause, such as a full disk, if the state machine cannot prepare commands. The node
    /// itself reports that as a missing leader, so that the caller retries.
    pub(crate) async fn explain(&self, error: CallError) -> CallError {
        /// The caller's timeout may have passed already.
        const WITHIN: Duration = Duration::from_millis(250);

        if !matches!(error.kind, Kind::Passing | Kind::Late)
            || error.outcome() == Outcome::Unknown
            || stamper_of(&self.node).is_none_or(Stamper::is_prepared)
        {
            return error;
        }

        // The task keeps the machine's future, which is not `Sync`, out of the future of each command.
        let node = self.node.clone();
        let failure = tokio::spawn(async move {
            let next = stamper_of(&node)?.next_preparation();
            timeout(WITHIN, next).await.ok()?.err()
        });

        match failure.await {
            Ok(Some(cause)) => CallError::from(Problem::unavailable(&format!(
                "this node cannot prepare the command, so fix it or ask a different node: {cause}"
            ))),
            Ok(None) | Err(_) => error,
        }
    }
}

impl Facts {
    pub(super) fn meet(&self, needs: Needs) -> bool {
        self.log_version >= needs.log_version && self.has_time_for(needs)
    }

    fn has_time_for(&self, needs: Needs) -> bool {
        needs.time_within.is_none() || (self.time.is_some() && !needs.distrusts_estimate)
    }
}

impl Lineage {
    /// Whether both are the same log. A new replica does not know the bootstrap ID yet, and then matches any.
    pub(super) fn matches(&self, other: &Self) -> bool {
        let foundings = self.founding.zip(other.founding);
        (self.cluster, self.epoch) == (other.cluster, other.epoch)
            && foundings.is_none_or(|(own, other)| own == other)
    }
}
