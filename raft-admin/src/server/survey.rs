//! A *survey* asks all nodes of a group for their views, and assesses the group's health from them.
//!
//! The leader alone does not know enough, such as whose disk is full. A node that does not answer
//! gets a view with the error and its last known details.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::http::Method;
use futures_util::future::BoxFuture;
use raft_cluster::internal::previous_release::add_condition_events;
use raft_core::node::Status;
use tokio::time::Instant;

use super::replica::ReplicaApi;
use super::state::BackupMeter;
use super::urls::Location;
use crate::api::{ConditionKind, NodeCondition, NodeView, now};
use crate::cluster::Directory;
use crate::erased::join_all;
use crate::health::{ClusterReport, set_strangers_apart};

/// The time that each node has to answer.
pub(super) const ANSWER_WITHIN: Duration = Duration::from_millis(1_500);
/// The age up to which a survey counts as recent.
const RECENT: Duration = Duration::from_secs(30);

pub(super) async fn own_view(api: &ReplicaApi) -> NodeView {
    let id = api.node.id().get();
    let status = api.node.status().await;
    let (report, error) = match &status {
        Ok(status) => (Some(api.report_of(status)), None),
        Err(reason) => (None, Some(format!("the node has stopped: {reason}"))),
    };
    let group = api.node.identity().group;
    let meter = api.lone().map(|admin| admin.backups.borrow().clone());
    // A directory that is not ready moves nothing.
    let is_placing =
        |directory: &Directory| directory.places(group) && directory.ready_id().is_some();

    let mut view = NodeView {
        id,
        address: api.node.local_address().unwrap_or_default().to_owned(),
        url: api.url(id),
        error,
        events: api
            .lone()
            .map(|admin| admin.recent.all())
            .unwrap_or_default(),
        group: api.lone().is_none().then_some(group.get()),
        is_placed: api.directory.as_ref().is_some_and(is_placing),
        conditions: conditions(api, status.as_ref().ok()),
        cluster_name: api.cluster_name.clone(),
        version: Some(api.version.clone()),
        engine: api.engine.clone(),
        migration_failure: api.migration_failures.of(group),
        edited_migration: api.migration_failures.edit_of(group),
        bootstrap_id: report
            .as_ref()
            .and_then(|report| report.bootstrap_id.clone()),
        restore: report.as_ref().and_then(|report| report.restore.clone()),
        backups: meter.as_ref().map(BackupMeter::of_one_group),
        backup_interval: meter
            .and_then(|meter| meter.every)
            .map(|every| every.as_secs()),
        task_panic: api.lone().and_then(|admin| admin.recent.task_panic()),
        report,
        ..NodeView::default()
    };
    add_condition_events(&mut view);
    view
}

/// `status` is `None` if the node has stopped.
fn conditions(api: &ReplicaApi, status: Option<&Status>) -> Vec<NodeCondition> {
    let snapshot = status.and_then(snapshot_condition);
    let unknown = status
        .and_then(|status| status.unknown_entry.clone())
        .map(|reason| NodeCondition::new(ConditionKind::UnknownEntry, reason));
    let unmigrated = api
        .unmigrated()
        .map(|reason| NodeCondition::new(reason.kind(), format!("this node {reason}")));

    [api.tls_rejection(), snapshot, unknown, unmigrated]
        .into_iter()
        .flatten()
        .collect()
}

fn snapshot_condition(status: &Status) -> Option<NodeCondition> {
    let kind = match status.unloadable_snapshot {
        Some(_) => ConditionKind::SnapshotUnloadable,
        None => ConditionKind::SnapshotFailed,
    };
    Some(NodeCondition::new(kind, status.snapshot_failure.clone()?))
}

/// Asks all nodes at the same time.
///
/// The future is boxed, because the compiler would prove again for each route and task that all of it is `Send`.
pub(super) fn survey(api: &ReplicaApi) -> BoxFuture<'_, ClusterReport> {
    Box::pin(ask_all(api))
}

async fn ask_all(api: &ReplicaApi) -> ClusterReport {
    let own = own_view(api).await;
    let members = own.report.iter().flat_map(|report| &report.members);
    let mut ids: BTreeSet<u64> = members.map(|member| member.id).collect();
    // A lone node also asks known non-members, which may be waiting to be added. A host does not,
    // because most hosts have nothing to do with this group.
    if api.replicas.is_lone() {
        ids.extend(api.urls.nodes());
    }
    ids.remove(&own.id);
    let others = join_all(ids.into_iter().map(|id| view_of(api, id))).await;
    let last = Some((Instant::now(), others.clone()));
    api.surveys.last.send_replace(last);

    judge(api, others, own)
}

fn judge(api: &ReplicaApi, mut others: Vec<NodeView>, mut own: NodeView) -> ClusterReport {
    set_strangers_apart(&mut own, &mut others, &api.urls.others);
    others.push(own);
    ClusterReport::new(others)
}

/// As [`survey`], but takes the views of the other nodes from a recent survey, if there is one. The view of this node is
/// current, so a leader still notices a silent follower at once.
pub(super) async fn recent_survey(api: &ReplicaApi) -> ClusterReport {
    let last = api.surveys.last.borrow().clone();
    match last.filter(|(at, _)| at.elapsed() < RECENT) {
        Some((_, others)) => judge(api, others, own_view(api).await),
        None => survey(api).await,
    }
}

async fn view_of(api: &ReplicaApi, id: u64) -> NodeView {
    let url = api.url(id);
    let asked = match &url {
        Some(url) => ask_for_view(api, id, &Location::from(url.clone())).await,
        None => Err("this node has not announced the URL of its admin API".into()),
    };

    asked.unwrap_or_else(|error| {
        let group = api.node.identity().group.get();
        let known = api.surveys.known.borrow().get(&id).cloned();
        NodeView {
            error: Some(error),
            id,
            url,
            group: api.urls.is_host(id, group).then_some(group),
            ..known.unwrap_or_default()
        }
    })
}

/// Asks node `id` for its view, and remembers its version and its clock. The error is a
/// human-readable message.
async fn ask_for_view(api: &ReplicaApi, id: u64, node: &Location) -> Result<NodeView, String> {
    let sent = now();
    let mut view: NodeView = api
        .ask(node, (Method::GET, "/node"), &(), ANSWER_WITHIN)
        .await?;
    view.clock_ahead = view
        .now
        .take()
        .and_then(|clock| clock_ahead(clock, sent, now()));

    let own = api.node.identity();
    if api.is_rival(own.group, view.bootstrap_id.as_deref()) {
        return Err(
            "its replica is not of the group that the cluster directory has recorded".into(),
        );
    }
    // A former member's machine may now run a cluster with a different name. Do not report that as
    // a split brain.
    if let Some(report) = &view.report
        && report.bootstrap_id.is_some()
        && (report.cluster != own.cluster.to_string() || report.group != own.group.get())
    {
        return Err(format!(
            "a node of group {} of cluster {} answers at its URL",
            report.group, report.cluster
        ));
    }
    if view.id != id {
        return Err(format!("node {} answers at its URL", view.id));
    }

    let known = NodeView {
        address: String::new(),
        report: None,
        events: Vec::new(),
        conditions: Vec::new(),
        restore: None,
        reserved: false,
        ..view.clone()
    };
    api.surveys
        .known
        .send_modify(|all| drop(all.insert(id, known)));
    Ok(view)
}

/// How far a remote `clock` is ahead of the local one, by which the request was `sent` and the
/// response `received`. Only the part that the round trip cannot explain counts, so clocks that
/// agree give `None`.
fn clock_ahead(clock: u64, sent: u64, received: u64) -> Option<i64> {
    let ahead = i128::from(clock) - i128::from(clock.max(sent).min(received));
    i64::try_from(ahead).ok().filter(|ahead| *ahead != 0)
}

#[cfg(test)]
mod tests {
    use raft_core::memory::{MemoryStores, Network};
    use raft_core::node::Node;

    use super::*;
    use crate::replicas::Replicas;
    use crate::server::state::Admin;
    use crate::server::tasks::membership::tests::Nothing;
    use raft_http::access::Access;

    #[test]
    fn a_clock_differs_by_what_the_round_trip_does_not_explain() {
        let ahead = [40, 105, 170, u64::MAX].map(|clock| clock_ahead(clock, 100, 110));
        assert_eq!(ahead, [Some(-60), None, Some(60), None]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_survey_is_reused_while_it_is_recent() {
        let (stores, network) = (MemoryStores::new().open(), Network::new());
        let node = Node::builder(1, stores, network.transport(1), Nothing).start();
        let node = node.await.unwrap();
        let admin = Admin::new(Replicas::Lone(node.clone()), &Access::Loopback.into());
        let api = ReplicaApi::new(&admin, node);
        let surveyed_at = || api.surveys.last.borrow().as_ref().unwrap().0;
        survey(&api).await;
        for (passes, is_reused) in [(RECENT / 2, true), (RECENT / 2, false), (RECENT / 2, true)] {
            let before = surveyed_at();
            tokio::time::advance(passes).await;
            assert_eq!(recent_survey(&api).await.nodes.len(), 1);
            assert_eq!(surveyed_at() == before, is_reused);
        }
    }
}
