//! Fences the replicas of groups that were recovered without them.
//!
//! A host announces the epochs of its recovered groups. A replica that hears of a later epoch than
//! its own starts a task, which polls the other members and keeps its fence up to date.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use axum::http::Method;
use raft_core::host::{GroupQuery, Host};
use raft_core::id::GroupId;
use tokio::time::sleep;

use crate::api::NodeReport;
use crate::erased::join_all;
use crate::server::replica::ReplicaApi;
use crate::server::state::Admin;
use crate::server::survey::ANSWER_WITHIN;
use crate::server::urls::Location;

/// The maximum number of recovered groups in one announcement. It bounds the work of a host that
/// was left out, which polls the members of each.
const ANNOUNCED_MAX: usize = 1000;
const ASK_EVERY: Duration = Duration::from_secs(1);

/// Notes the recovered groups of this host for its announcements.
pub(super) async fn find_own(api: &Admin, host: &Host) {
    let (mut query, mut epochs) = (GroupQuery::default(), BTreeMap::new());
    query.is_recovered = true;
    while epochs.len() < ANNOUNCED_MAX {
        query.limit = ANNOUNCED_MAX - epochs.len();
        let page = host.groups(query.clone()).await.unwrap_or_default();
        for group in page.groups.iter().map(|it| it.info.id) {
            let node = host.node(group);
            epochs.extend(node.map(|it| (group.get(), it.identity().epoch.get())));
        }
        query.after = page.next;
        if page.next.is_none() {
            break;
        }
    }
    *api.recoveries.announced() = epochs;
}

/// Records the epochs that the host `node` has announced. Returns whether one is later than that of a replica here.
pub(super) async fn hear(api: &Arc<Admin>, node: u64, epochs: BTreeMap<u64, u64>) -> bool {
    let mut has_later = false;
    for (group, epoch) in epochs.into_iter().take(ANNOUNCED_MAX) {
        if let Some(replica) = ReplicaApi::of_group(api, GroupId::new(group))
            && epoch > replica.node.identity().epoch.get()
            && let Ok(own) = replica.report().await
        {
            has_later = true;
            learn(api, node, epoch, own);
        }
    }
    has_later
}

/// Records the epoch that `node` has announced to the replica with the report `own`. Returns
/// whether to accept the URLs in that announcement.
pub(super) fn learn(api: &Arc<Admin>, node: u64, epoch: u64, own: NodeReport) -> bool {
    let learnt = api.recoveries.learn(node, epoch, &own);
    if learnt.is_new {
        api.spawn("fence", api, move |api| watch_recovery(api, own.clone()));
    }
    learnt.urls_count
}

/// Keeps the fence of the replica with the report `own` up to date, while a node announces a later recovery epoch.
async fn watch_recovery(api: Weak<Admin>, mut own: NodeReport) {
    let group = GroupId::new(own.group);
    while let Some(api) = api.upgrade() {
        // A replica that restarts must stay fenced.
        if let Some(replica) = ReplicaApi::of_group(&api, group)
            && let Ok(report) = replica.report().await
        {
            own = report;
            replica.while_running(ask_for_epochs(&replica, &own)).await;
            api.recoveries.end_round(&own);
        }
        if api.recoveries.forget_if_over(group, own.recovery_epoch) {
            return;
        }
        drop(api);
        sleep(ASK_EVERY).await;
    }
}

/// Asks the members whether they still run the old epoch, which a host does not announce.
async fn ask_for_epochs(api: &ReplicaApi, own: &NodeReport) {
    let others = own.members.iter().filter(|member| member.id != own.id);
    let asked = others.map(async |member| {
        let (node, request) = (
            Location::from(api.url(member.id)?),
            (Method::GET, "/status"),
        );
        let report: NodeReport = api.ask(&node, request, &(), ANSWER_WITHIN).await.ok()?;
        let is_member =
            (report.id, report.group, &report.cluster) == (member.id, own.group, &own.cluster);
        is_member.then(|| api.recoveries.learn(report.id, report.recovery_epoch, own))
    });
    join_all(asked).await;
}
