//! Implements `while_leader`: runs the application's task for each group that this process leads.
//!
//! The task starts with each leadership and is dropped at its end. To know the leaders, this follows the service
//! through its restarts, and on a host the events of all replicas.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;

use raft_core::StopReason;
use raft_core::host::{GroupQuery, GroupState, HostEvent};
use raft_core::id::{GroupId, Term};
use raft_core::node::RoleName;
use raft_core::sessions::Proposer as _;
use tokio::task::JoinSet;

use super::link::{ReplicaWithView, RunningHost, Stage};
use super::untyped_group::UntypedGroup;
use crate::boxed::Boxed;

pub(super) type Work = Boxed<'static, ()>;

/// One call of `while_leader`.
#[derive(Clone)]
pub(super) struct LeaderTask {
    /// The handle on which `while_leader` was called. The tasks' handles inherit its settings.
    pub(super) origin: UntypedGroup,
    /// The only group for which to run the task. `None` stands for all groups.
    pub(super) only: Option<GroupId>,
    pub(super) start: Arc<dyn Fn(UntypedGroup) -> Work + Send + Sync>,
}

/// The task of one group on a host. Only leaders have one, so that a follower costs nothing.
struct LedGroup {
    node: raft_core::Node,
    /// Dropping it ends the task.
    _task: JoinSet<()>,
}

impl LeaderTask {
    /// Ends when the service has stopped, or the pinned replica.
    pub(super) fn run(self) -> Work {
        Box::pin(async move {
            match self.origin.pinned.clone() {
                Some(local) => self.on_replica(local).await,
                None => self.on_service().await,
            }
        })
    }

    async fn on_service(&self) {
        let Some(link) = &self.origin.link else {
            return;
        };
        let mut stages = link.stages();
        loop {
            let stage = stages.borrow_and_update().clone();
            let until_ended = async {
                match stage {
                    Stage::Lone(local) => self.clone().on_replica(local).await,
                    // If the host has stopped, the next stage follows.
                    Stage::Host(hosted) => drop(self.on_host(&hosted).await),
                    Stage::Unused | Stage::Starting => {}
                    Stage::Ended => return,
                }
                pending::<()>().await;
            };
            tokio::select! {
                () = until_ended => return,
                _ = stages.changed() => {}
            }
        }
    }

    async fn on_host(&self, hosted: &RunningHost) -> Result<(), StopReason> {
        let mut events = hosted.replicas.host().events();
        let mut missed = None;
        let mut led = BTreeMap::new();
        loop {
            if missed != Some(events.missed()) {
                missed = Some(events.missed());
                self.find_leaders(hosted, &mut led).await?;
            }
            match events.next().await {
                Some(HostEvent::LeadershipChanged { group, leadership })
                    if leadership.role == RoleName::Leader =>
                {
                    self.begin(hosted, group, &mut led);
                }
                Some(HostEvent::Started(group)) if leads(hosted, group) => {
                    self.begin(hosted, group, &mut led);
                }
                // The event may be older than the current leadership.
                Some(
                    HostEvent::LeadershipChanged { group, .. }
                    | HostEvent::Stopped { group, .. }
                    | HostEvent::Deleted(group),
                ) if !leads(hosted, group) => drop(led.remove(&group)),
                Some(_) => {}
                None => return Ok(()),
            }
        }
    }

    async fn find_leaders(
        &self,
        hosted: &RunningHost,
        led: &mut BTreeMap<GroupId, LedGroup>,
    ) -> Result<(), StopReason> {
        led.retain(|group, _| leads(hosted, *group));
        let mut query = GroupQuery::default();
        query.state = Some(GroupState::Leader);
        loop {
            let page = hosted.replicas.host().groups(query.clone()).await?;
            for group in page.groups {
                self.begin(hosted, group.info.id, led);
            }
            query.after = page.next;
            if query.after.is_none() {
                return Ok(());
            }
        }
    }

    fn begin(&self, hosted: &RunningHost, group: GroupId, led: &mut BTreeMap<GroupId, LedGroup>) {
        let is_running = led.get(&group).is_some_and(|known| !known.node.is_gone());
        if is_running || self.only.is_some_and(|only| only != group) {
            return;
        }
        if let Some(local) = hosted.local(group) {
            let node = local.replica.node().clone();
            let mut task = JoinSet::new();
            task.spawn(self.clone().on_replica(local));
            led.insert(group, LedGroup { node, _task: task });
        }
    }

    /// Ends when the replica has stopped.
    async fn on_replica(self, local: ReplicaWithView) {
        let node = local.replica.node();
        let _stopped = node.while_leader(|term| self.in_term(&local, term)).await;
    }

    /// Never ends, so that a task which has ended starts again only with the next leadership.
    async fn in_term(&self, local: &ReplicaWithView, term: Term) {
        let group = local.replica.node().identity().group;
        let fenced = ReplicaWithView {
            replica: local.replica.leading(term),
            view: Arc::clone(&local.view),
        };
        let target = self.origin.pinned_to(fenced);
        target.until_restored().await;

        let start = Arc::clone(&self.start);
        // In a task of its own, so that a panic concerns no other group or term.
        let mut task = JoinSet::new();
        task.spawn(async move { start(target).await });
        if let Some(Err(error)) = task.join_next().await {
            tracing::error!(%error, "the leader task of group {group} has failed; the next leader starts it again");
        }
        pending::<()>().await;
    }
}

fn leads(hosted: &RunningHost, group: GroupId) -> bool {
    let node = hosted.replicas.host().node(group);
    node.is_some_and(|node| node.watch().borrow().role == RoleName::Leader)
}
