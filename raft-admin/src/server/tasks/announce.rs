//! Each node announces the URL of its admin API to all nodes that it knows, and learns theirs from the answers, so
//! a node that joins later is soon known to all.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::{Method, StatusCode};
use futures_util::future::{join, join_all};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::api::Problem;
use crate::server::directory::{Entry, Location};
use crate::server::state::{Api, Shared};

/// The message with which nodes tell each other what they know.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Announcement {
    /// The node that says this.
    from: u64,
    cluster: String,
    group: u64,
    known: BTreeMap<u64, Entry>,
    /// The sender's recovery epoch. Absent if its group was never recovered, or if the sender is too old to tell.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    recovery_epoch: Option<u64>,
}

/// The pause between two rounds while the URL of a member is unknown, this node is new or it seems to be given up, and
/// after news, which others may lack.
const SEARCH_EVERY: Duration = Duration::from_secs(1);
/// The pause between two rounds otherwise.
const ANNOUNCE_EVERY: Duration = Duration::from_secs(30);
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

impl Announcement {
    async fn of(api: &Shared) -> Self {
        let identity = api.node.identity();
        let mut known = api.directory.known().clone();
        // While this node asks to join, a member may have its id. The URL of that member counts.
        if api.joins && api.is_new().await {
            known.remove(&api.node.id().get());
        }
        Self {
            from: api.node.id().get(),
            cluster: identity.cluster.to_string(),
            group: identity.group.get(),
            known,
            recovery_epoch: Some(identity.epoch.get()).filter(|epoch| *epoch > 0),
        }
    }

    async fn record(self, api: &Shared) {
        let Ok(own) = api.report().await else {
            return;
        };
        let epoch = self.recovery_epoch.unwrap_or(0);
        if api.directory.learn_epoch(self.from, epoch, &own) {
            api.directory.learn(self.known);
        }
    }
}

/// Answers an announcement with everything that this node knows.
pub(crate) async fn answer(
    State(api): State<Api>,
    Json(news): Json<Announcement>,
) -> Result<Json<Announcement>, Problem> {
    let own = Announcement::of(&api).await;
    if (&news.cluster, news.group) != (&own.cluster, own.group) {
        let text = format!(
            "this is group {} of cluster {}, and not group {} of cluster {}",
            own.group, own.cluster, news.group, news.cluster
        );
        return Err(Problem::new(StatusCode::CONFLICT, "refused", &text));
    }
    news.record(&api).await;
    Ok(Json(Announcement::of(&api).await))
}

/// Tells the other nodes the URL of this one, and learns theirs, until the API is dropped.
pub(crate) async fn run(api: Weak<Shared>) {
    let (mut last, mut was_current) = (String::new(), true);
    while let Some(api) = api.upgrade() {
        let (before, was_new) = (api.directory.nodes(), api.is_new().await);
        let Some((_, errors)) = api.while_running(announce_once(&api)).await else {
            return;
        };
        let error = errors.join("; ");
        if !error.is_empty() && error != last {
            tracing::warn!(node = %api.node.id(), %error, "some admin APIs do not answer");
        }
        last = error;
        let Ok(own) = api.report().await else {
            return;
        };
        let mut members = own.members.iter();
        let is_complete = members.all(|member| api.directory.url(member.id).is_some());
        let is_current = api.directory.newest_epoch(&own) <= own.recovery_epoch;
        // Only a whole round after the news tells a recovery from a recovered copy.
        api.fence.set(!is_current && !was_current);
        was_current = is_current;
        let is_settled = is_complete && is_current && !was_new && api.directory.nodes() == before;
        let newer_epoch = Arc::clone(&api.directory.newer_epoch);
        drop(api);
        tokio::select! {
            () = sleep(if is_settled { ANNOUNCE_EVERY } else { SEARCH_EVERY }) => {}
            () = newer_epoch.notified() => {}
        }
    }
}

/// Announces this node once. Returns the other nodes that have answered, and the reasons why some have not.
pub(super) async fn announce_once(api: &Shared) -> (Vec<Location>, Vec<String>) {
    let own = &Announcement::of(api).await;
    let known = own.known.iter().filter(|(node, _)| **node != own.from);
    let known = known.map(|(_, entry)| tell(api, own, Location::from(entry.url.clone())));
    let is_new = |url: &&String| own.known.values().all(|entry| entry.url != **url);
    let others = api.directory.others.iter().filter(is_new);
    let others = others.map(|url| tell_all_at(api, own, url));
    let (known, others) = join(join_all(known), join_all(others)).await;
    let known = known.into_iter().map(|answer| answer.map(Vec::from_iter));
    let (mut nodes, mut errors) = (Vec::new(), Vec::new());
    for answers in known.chain(others) {
        match answers {
            Ok(found) => nodes.extend(found),
            Err(error) => errors.push(error),
        }
    }
    (nodes, errors)
}

/// Returns the node that has answered. `None` if that is this one.
async fn tell(
    api: &Shared,
    own: &Announcement,
    node: Location,
) -> Result<Option<Location>, String> {
    let request = (Method::POST, "/nodes");
    let answer = api.ask::<Announcement>(&node, request, own, ANSWER_WITHIN);
    let answer = answer.await?;
    let is_other = answer.from != own.from;
    answer.record(api).await;
    Ok(is_other.then_some(node))
}

/// Tells all nodes behind a configured URL. Fails if none of them answers.
async fn tell_all_at(api: &Shared, own: &Announcement, url: &str) -> Result<Vec<Location>, String> {
    let nodes = Location::all_of(url).await?;
    let told = join_all(nodes.into_iter().map(|node| tell(api, own, node))).await;
    if told.iter().any(Result::is_ok) {
        return Ok(told.into_iter().flatten().flatten().collect());
    }
    let last = told.into_iter().rev().find_map(Result::err);
    Err(last.unwrap_or_else(|| format!("{url}: the name has no address")))
}
