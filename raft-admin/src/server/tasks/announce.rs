//! Each node announces the URL of its admin API to all nodes that it knows, and learns theirs from the answers, so
//! a node that joins later is soon known to all.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::{Arc, Weak};
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::{Method, StatusCode};
use futures_util::future::{join, join_all};
use raft_core::host::{GroupQuery, LinkState, PeerHost};
use raft_core::id::GroupId;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::recovered::{self, set_fence};
use crate::api::Problem;
use crate::server::endpoint::Endpoint;
use crate::server::host_state::{HostApi, HostShared};
use crate::server::replica::{Api, Shared};
use crate::server::urls::{Entry, Location};

/// The message with which nodes tell each other what they know.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Announcement {
    /// The node that says this.
    from: u64,
    cluster: String,
    /// The group of a lone node. Absent between hosts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    group: Option<u64>,
    known: BTreeMap<u64, Entry>,
    /// The sender's recovery epoch. Absent if its group was never recovered, or if the sender is too old to tell.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    recovery_epoch: Option<u64>,
    /// Between hosts: the recovery epochs of the sender's recovered groups.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    recovered: BTreeMap<u64, u64>,
}

/// The pause between two rounds while the URL of a member is unknown, this node is new or it seems to be given up, and
/// after news, which others may lack.
const SEARCH_EVERY: Duration = Duration::from_secs(1);
/// The pause between two rounds otherwise.
const ANNOUNCE_EVERY: Duration = Duration::from_secs(30);
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// A lone node or a host.
pub(super) trait Announcer: Deref<Target = Endpoint> + Sync {
    fn announcement(&self) -> impl Future<Output = Announcement> + Send;
    fn record(&self, news: Announcement) -> impl Future<Output = ()> + Send;
}

impl Announcer for Shared {
    async fn announcement(&self) -> Announcement {
        let identity = self.node.identity();
        let mut known = self.urls.known().clone();
        // While this node asks to join, a member may have its id. The URL of that member counts.
        if self.joins && self.is_new().await {
            known.remove(&self.id.get());
        }
        Announcement {
            from: self.id.get(),
            cluster: identity.cluster.to_string(),
            group: Some(identity.group.get()),
            known,
            recovery_epoch: Some(identity.epoch.get()).filter(|epoch| *epoch > 0),
            recovered: BTreeMap::new(),
        }
    }

    async fn record(&self, news: Announcement) {
        let Ok(own) = self.report().await else {
            return;
        };
        let epoch = news.recovery_epoch.unwrap_or(0);
        if self.epochs.learn(news.from, epoch, &own) {
            self.urls.learn(news.known);
        }
    }
}

/// A host towards other hosts.
pub(super) struct AsHost<'a>(pub(super) &'a HostApi);

impl Deref for AsHost<'_> {
    type Target = Endpoint;

    fn deref(&self) -> &Endpoint {
        self.0
    }
}

impl Announcer for AsHost<'_> {
    async fn announcement(&self) -> Announcement {
        Announcement {
            from: self.id.get(),
            cluster: self.cluster.to_string(),
            group: None,
            known: self.urls.known().clone(),
            recovery_epoch: None,
            recovered: self.0.recoveries.announced().clone(),
        }
    }

    async fn record(&self, mut news: Announcement) {
        if recovered::hear(self.0, news.from, news.recovered).await {
            // The sender may be a recovered copy, whose URL would replace that of a member.
            news.known.retain(|node, _| self.urls.url(*node).is_none());
        }
        self.urls.learn(news.known);
    }
}

/// A host in the role of its replica of one group, which is all that a lone node understands.
struct AsReplica {
    host: HostApi,
    api: Api,
    group: u64,
}

impl AsReplica {
    async fn of(host: HostApi, group: GroupId) -> Result<Self, Problem> {
        let (api, group) = (host.replica(group).await?, group.get());
        Ok(Self { host, api, group })
    }
}

impl Deref for AsReplica {
    type Target = Endpoint;

    fn deref(&self) -> &Endpoint {
        &self.host
    }
}

impl Announcer for AsReplica {
    async fn announcement(&self) -> Announcement {
        let mut own = self.api.announcement().await;
        for entry in own.known.values_mut() {
            *entry = entry.for_group(self.group);
        }
        own
    }

    async fn record(&self, news: Announcement) {
        let Ok(own) = self.api.report().await else {
            return;
        };
        let epoch = news.recovery_epoch.unwrap_or(0);
        // The URLs of a recovered copy would replace those of the members.
        if epoch == own.recovery_epoch {
            let known = news.known.into_iter();
            let known = known.map(|(node, entry)| (node, entry.for_host(self.group)));
            self.urls.learn(known.collect());
        }
        recovered::learn(&self.host, news.from, epoch, own);
    }
}

impl Announcement {
    /// Fails unless `news` is of the same cluster and group.
    fn check(&self, news: &Self) -> Result<(), Problem> {
        if (&news.cluster, news.group) == (&self.cluster, self.group) {
            return Ok(());
        }
        let [own, other] = [self, news].map(|it| match it.group {
            Some(group) => format!("group {group} of cluster {}", it.cluster),
            None => format!("a host of cluster {}", it.cluster),
        });
        let text = format!("this is {own}, and not {other}");
        Err(Problem::new(StatusCode::CONFLICT, "refused", &text))
    }
}

/// Answers an announcement with everything that this node knows.
pub(crate) async fn answer(
    api: Api,
    Json(news): Json<Announcement>,
) -> Result<Json<Announcement>, Problem> {
    api.announcement().await.check(&news)?;
    api.record(news).await;
    Ok(Json(api.announcement().await))
}

/// As [`answer`]. To a lone node, as during a rolling upgrade, the host answers as its replica of that node's group.
pub(crate) async fn answer_as_host(
    State(api): State<HostApi>,
    Json(news): Json<Announcement>,
) -> Result<Json<Announcement>, Problem> {
    let Some(group) = news.group else {
        let api = AsHost(&api);
        api.announcement().await.check(&news)?;
        api.record(news).await;
        return Ok(Json(api.announcement().await));
    };
    let replica = AsReplica::of(api, GroupId::new(group)).await?;
    replica.announcement().await.check(&news)?;
    replica.record(news).await;
    Ok(Json(replica.announcement().await))
}

/// Announces the host to the lone nodes among its `peers`. They would notice a new host only in their own next round.
async fn announce_to_lone_nodes(api: &HostApi, peers: &[PeerHost]) {
    let mut groups = BTreeSet::new();
    for peer in peers.iter().filter(|peer| peer.link == LinkState::Lone) {
        let mut query = GroupQuery::default();
        (query.member, query.limit) = (Some(peer.id), 1);
        let page = api.host.groups(query).await.unwrap_or_default();
        groups.extend(page.groups.first().map(|group| group.info.id));
    }
    for group in groups {
        if let Ok(replica) = AsReplica::of(Arc::clone(api), group).await {
            // Hosts without this group reject it, so errors are normal.
            replica.api.while_running(announce_once(&replica)).await;
        }
    }
}

/// As [`run`], once for all groups of a host.
pub(crate) async fn run_on_host(api: Weak<HostShared>) {
    let mut last = String::new();
    while let Some(api) = api.upgrade() {
        let before = api.urls.nodes();
        let Ok(status) = api.host.status().await else {
            return;
        };
        recovered::find_own(&api).await;
        announce_to_lone_nodes(&api, &status.peers).await;
        let Some((_, errors)) = api.while_running(announce_once(&AsHost(&api))).await else {
            return;
        };
        warn_once(&api, &errors, &mut last);
        let has_url = |peer: &PeerHost| api.urls.url(peer.id.get()).is_some();
        // Without a group, no peer shows that a configured host is still missing.
        let is_complete =
            status.peers.iter().all(has_url) && (errors.is_empty() || !status.peers.is_empty());
        // A replica that is starting may turn out to be recovered.
        let is_complete = is_complete && status.groups.starting == 0;
        let is_settled = is_complete && api.urls.nodes() == before;
        drop(api);
        sleep(if is_settled {
            ANNOUNCE_EVERY
        } else {
            SEARCH_EVERY
        })
        .await;
    }
}

/// Logs the errors of a round, unless they are the `last` ones.
fn warn_once(api: &Endpoint, errors: &[String], last: &mut String) {
    let error = errors.join("; ");
    if !error.is_empty() && error != *last {
        tracing::warn!(node = %api.id, %error, "some admin APIs do not answer");
    }
    *last = error;
}

/// Tells the other nodes the URL of this one, and learns theirs, until the API is dropped.
pub(crate) async fn run(api: Weak<Shared>) {
    let (mut last, mut was_current) = (String::new(), true);
    while let Some(api) = api.upgrade() {
        let (before, was_new) = (api.urls.nodes(), api.is_new().await);
        let Some((_, errors)) = api.while_running(announce_once(&*api)).await else {
            return;
        };
        warn_once(&api, &errors, &mut last);
        let Ok(own) = api.report().await else {
            return;
        };
        let mut members = own.members.iter();
        let is_complete = members.all(|member| api.urls.url(member.id).is_some());
        let is_current = set_fence(&api, &own, &mut was_current);
        let is_settled = is_complete && is_current && !was_new && api.urls.nodes() == before;
        let epochs = Arc::clone(&api.epochs);
        drop(api);
        tokio::select! {
            () = sleep(if is_settled { ANNOUNCE_EVERY } else { SEARCH_EVERY }) => {}
            () = epochs.newer.notified() => {}
        }
    }
}

/// Announces this node once. Returns the other nodes that have answered, and the reasons why some have not.
pub(super) async fn announce_once(api: &impl Announcer) -> (Vec<Location>, Vec<String>) {
    let own = &api.announcement().await;
    // A lone node does not understand a host's announcement. See `announce_to_lone_nodes`.
    let known = (own.known.iter())
        .filter(|(node, entry)| **node != own.from && entry.is_host == own.group.is_none());
    let known = known.map(|(_, entry)| tell(api, own, Location::from(entry.url.clone())));
    let is_new = |url: &&String| own.known.values().all(|entry| entry.url != **url);
    let others = api.urls.others.iter().filter(is_new);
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
    api: &impl Announcer,
    own: &Announcement,
    node: Location,
) -> Result<Option<Location>, String> {
    let request = (Method::POST, "/nodes");
    let answer = api.ask::<Announcement>(&node, request, own, ANSWER_WITHIN);
    let answer = answer.await?;
    let is_other = answer.from != own.from;
    api.record(answer).await;
    Ok(is_other.then_some(node))
}

/// Tells all nodes behind a configured URL. Fails if none of them answers.
async fn tell_all_at(
    api: &impl Announcer,
    own: &Announcement,
    url: &str,
) -> Result<Vec<Location>, String> {
    let nodes = Location::all_of(url).await?;
    let told = join_all(nodes.into_iter().map(|node| tell(api, own, node))).await;
    if told.iter().any(Result::is_ok) {
        return Ok(told.into_iter().flatten().flatten().collect());
    }
    let last = told.into_iter().rev().find_map(Result::err);
    Err(last.unwrap_or_else(|| format!("{url}: the name has no address")))
}
