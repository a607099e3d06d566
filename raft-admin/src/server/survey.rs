//! Collects the reports of all nodes.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::Instant;

use super::replica::Api;
use super::urls::Location;
use crate::api::{About, EventReport, NodeView, now};
use crate::erased::join_all;
use crate::health::{ClusterReport, SNAPSHOT_UNLOADABLE, UNKNOWN_ENTRY};

/// The time that each node has to answer.
pub(super) const ANSWER_WITHIN: Duration = Duration::from_millis(1_500);
/// The age up to which a survey counts as recent.
const RECENT: Duration = Duration::from_secs(30);

pub(super) async fn own_view(api: &Api) -> NodeView {
    let id = api.node.id().get();
    let status = api.node.status().await;
    let (report, error) = match &status {
        Ok(status) => (Some(api.report_of(status)), None),
        Err(reason) => (None, Some(format!("the node has stopped: {reason}"))),
    };
    let mut events = api.lone().map(|it| it.recent.all()).unwrap_or_default();
    let status = status.ok();
    let unloadable = status
        .as_ref()
        .and_then(|status| status.unloadable_snapshot.clone())
        .map(|reason| unloadable_snapshot(id, reason, &events));
    let unknown = status
        .and_then(|status| status.unknown_entry)
        .map(|reason| lasting_fact(id, UNKNOWN_ENTRY, reason, &events));
    let unmigrated = api
        .unmigrated()
        .map(|it| lasting_fact(id, it.event_kind(), format!("this node {it}"), &events));
    for lasting in [api.tls_rejection(), unloadable, unknown, unmigrated]
        .into_iter()
        .flatten()
    {
        let earlier = events.partition_point(|event| event.at <= lasting.at);
        events.insert(earlier, lasting);
    }
    NodeView {
        id,
        address: api.node.local_address().unwrap_or_default().to_owned(),
        url: api.url(id),
        report,
        error,
        events,
    }
}

/// Takes the time of the last failed snapshot, so that those who follow the events do not see a new one with each view.
fn unloadable_snapshot(node: u64, reason: String, recent: &[EventReport]) -> EventReport {
    let failure = recent.iter().rfind(|event| event.kind == "snapshot_failed");
    EventReport {
        at: failure
            .or(recent.first())
            .map_or_else(now, |event| event.at),
        node,
        kind: SNAPSHOT_UNLOADABLE.into(),
        text: reason,
    }
}

/// Takes the time of the oldest event, for the same reason.
fn lasting_fact(node: u64, kind: &str, text: String, recent: &[EventReport]) -> EventReport {
    EventReport {
        at: recent.first().map_or_else(now, |event| event.at),
        node,
        kind: kind.into(),
        text,
    }
}

/// Asks all nodes at the same time.
///
/// The future is boxed, because the compiler would prove again for each route and task that all of it is `Send`.
pub(super) fn survey(api: &Api) -> BoxFuture<'_, ClusterReport> {
    Box::pin(ask_all(api))
}

async fn ask_all(api: &Api) -> ClusterReport {
    let own = own_view(api).await;
    let members = own.report.iter().flat_map(|report| &report.members);
    let mut ids: BTreeSet<u64> = members.map(|member| member.id).collect();
    // The other nodes that a lone node knows wait to be added. Most hosts have nothing to do with this group.
    if api.replicas.is_lone() {
        ids.extend(api.urls.nodes());
    }
    ids.remove(&own.id);
    let others = join_all(ids.into_iter().map(|id| view_of(api, id))).await;
    let last = Some((Instant::now(), others.clone()));
    api.surveys.last.send_replace(last);

    judge(api, others, own).await
}

async fn judge(api: &Api, others: Vec<NodeView>, own: NodeView) -> ClusterReport {
    let views = others.into_iter().chain([own]).collect();
    let abouts = api.abouts().await;
    About::add_troubles(About::report_of(views, &abouts), &abouts)
}

/// As [`survey`], but takes the views of the other nodes from a recent survey, if there is one. The view of this node is
/// current, so a leader still notices a silent follower at once.
pub(super) async fn recent_survey(api: &Api) -> ClusterReport {
    let last = api.surveys.last.borrow().clone();
    match last.filter(|(at, _)| at.elapsed() < RECENT) {
        Some((_, others)) => judge(api, others, own_view(api).await).await,
        None => survey(api).await,
    }
}

async fn view_of(api: &Api, id: u64) -> NodeView {
    let url = api.url(id);
    let asked = match &url {
        Some(url) => {
            let node = Location::from(url.clone());
            api.ask_for_view(id, &node, ANSWER_WITHIN).await
        }
        None => Err("this node has not announced the URL of its admin API".into()),
    };
    let error = match asked {
        Ok(view) if view.id == id => return view,
        Ok(view) => format!("node {} answers at its URL", view.id),
        Err(error) => error,
    };
    NodeView {
        error: Some(error),
        id,
        url,
        ..NodeView::default()
    }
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

    #[tokio::test(start_paused = true)]
    async fn a_survey_is_reused_while_it_is_recent() {
        let (stores, network) = (MemoryStores::new().open(), Network::new());
        let node = Node::builder(1, stores, network.transport(1), Nothing).start();
        let node = node.await.unwrap();
        let admin = Admin::new(Replicas::Lone(node.clone()), &Access::Loopback.into());
        let api = Api::new(&admin, node);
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
