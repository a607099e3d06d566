//! Spreads the URLs of the nodes' admin APIs by gossip.
//!
//! The membership has only Raft addresses, but forwarding and surveys need URLs. So each node
//! periodically announces all URLs that it knows to all nodes that it knows, and learns theirs from
//! the responses. Announcements also carry recovery epochs, by which a node learns that it must be
//! fenced.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::{Arc, Weak};
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::{Method, StatusCode};
use futures_util::future::join;
use raft_core::host::{GroupQuery, Host, LinkState, PeerHost};
use raft_core::id::GroupId;
use raft_core::membership::Peer;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::known_members::recall;
use super::recovered;
use crate::api::Problem;
use crate::erased::{IntoTree as _, join_all};
use crate::replicas::Replicas;
use crate::server::host_state::HostApi;
use crate::server::replica::ReplicaApi;
use crate::server::state::Admin;
use crate::server::urls::{Location, UrlEntry};

/// The message with which nodes tell each other what they know.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Announcement {
    /// The sender.
    from: u64,
    cluster: String,
    /// The group of a lone node. Absent between hosts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    group: Option<u64>,
    known: BTreeMap<u64, UrlEntry>,
    /// The sender's recovery epoch. Absent if its group was never recovered, or if the sender is too old to tell.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    recovery_epoch: Option<u64>,
    /// The Raft address of a lone node. If all members move at once, one that has joined has no other way to find them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    address: Option<String>,
    /// Between hosts: the recovery epochs of the sender's recovered groups.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    recovered: BTreeMap<u64, u64>,
    /// The sender's version of this library. A receiver takes a sender without it for an unsupported release.
    library: Option<String>,
}

/// The pause between rounds while there is something to find out or spread: a member's URL is
/// unknown, this node is new or seems to be left out by a recovery, or it has just learned of a
/// node.
const SEARCH_EVERY: Duration = Duration::from_secs(1);
/// The pause between two rounds otherwise.
const ANNOUNCE_EVERY: Duration = Duration::from_secs(30);
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// The role in which this process announces itself.
#[derive(Clone, Copy)]
pub(super) enum Announcer<'a> {
    /// A lone node, or a host that speaks to lone nodes, which understand only their own group.
    Replica(&'a ReplicaApi),
    /// A host that speaks to other hosts.
    Host(&'a Arc<Admin>),
}

/// The result of a round of announcements.
struct Round {
    /// The reasons why some nodes have not answered.
    errors: Vec<String>,
    /// Whether there is nothing left to find out.
    is_complete: bool,
}

impl Announcer<'_> {
    async fn announcement(self) -> Announcement {
        let mut own = Announcement {
            from: self.id.get(),
            cluster: self.cluster.to_string(),
            group: None,
            known: self.urls.known().clone(),
            recovery_epoch: None,
            address: None,
            recovered: BTreeMap::new(),
            library: Some(env!("CARGO_PKG_VERSION").to_owned()),
        };
        let Self::Replica(api) = self else {
            own.recovered.clone_from(&self.recoveries.announced());
            return own;
        };
        let identity = api.node.identity();
        own.group = Some(identity.group.get());
        own.recovery_epoch = Some(identity.epoch.get()).filter(|epoch| *epoch > 0);
        for entry in own.known.values_mut() {
            *entry = entry.for_group(identity.group.get());
        }
        // While this node is asking to join, a member may already have its id. Do not overwrite
        // that member's URL.
        if api.joins && api.is_new().await {
            own.known.remove(&own.from);
        } else {
            own.address = api.transport().and_then(|it| it.stated_address());
        }
        own
    }

    async fn record(self, mut news: Announcement) {
        self.unsupported_peers
            .check(news.from, news.library.as_deref());

        match self {
            Self::Replica(api) => record_of_group(api, news).await,
            Self::Host(admin) => {
                if recovered::hear(admin, news.from, news.recovered).await {
                    // The sender may be a recovered copy, whose URL would replace that of a member.
                    news.known.retain(|node, _| admin.urls.url(*node).is_none());
                }
                admin.urls.learn(news.known);
            }
        }
    }

    async fn answer(self, news: Announcement) -> Result<Json<Announcement>, Problem> {
        self.announcement().await.check(&news)?;
        self.record(news).await;
        Ok(Json(self.announcement().await))
    }
}

impl Deref for Announcer<'_> {
    type Target = Admin;

    fn deref(&self) -> &Admin {
        match self {
            Self::Replica(api) => api,
            Self::Host(admin) => admin,
        }
    }
}

async fn record_of_group(api: &ReplicaApi, news: Announcement) {
    let Ok(own) = api.report().await else {
        return;
    };
    let group = own.group;
    let epoch = news.recovery_epoch.unwrap_or(0);
    let is_own_epoch = epoch == own.recovery_epoch;

    if is_own_epoch
        && own.members.iter().any(|member| member.id == news.from)
        && let Some(address) = news.address
        && let Some(transport) = api.transport()
    {
        let id = news.from.into();
        transport.set_fallback_addresses(&[Peer { id, address }]);
    }

    let urls_count = recovered::learn(&api.admin, news.from, epoch, own);
    match api.replicas {
        Replicas::Lone(_) if urls_count => api.urls.learn(news.known),
        // All groups of a host share the URLs, so the recovery of one group must not replace them.
        Replicas::Hosted(_) if is_own_epoch => {
            let known = news.known.into_iter();
            let known = known.map(|(node, entry)| (node, entry.for_host(group)));
            api.urls.learn(known.into_map());
        }
        Replicas::Lone(_) | Replicas::Hosted(_) => {}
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
    api: ReplicaApi,
    Json(news): Json<Announcement>,
) -> Result<Json<Announcement>, Problem> {
    Announcer::Replica(&api).answer(news).await
}

/// As [`answer`]. To a lone node, as during a rolling upgrade, the host answers as its replica of that node's group.
pub(crate) async fn answer_as_host(
    State(api): State<HostApi>,
    Json(news): Json<Announcement>,
) -> Result<Json<Announcement>, Problem> {
    let Some(group) = news.group else {
        return Announcer::Host(&api.admin).answer(news).await;
    };
    let replica = api.replica(GroupId::new(group)).await?;
    Announcer::Replica(&replica).answer(news).await
}

/// Announces the host to the lone nodes among its `peers`. They would notice a new host only in their own next round.
async fn announce_to_lone_nodes(admin: &Arc<Admin>, host: &Host, peers: &[PeerHost]) {
    let mut groups = BTreeSet::new();
    for peer in peers.iter().filter(|peer| peer.link == LinkState::Lone) {
        let mut query = GroupQuery::default();
        (query.member, query.limit) = (Some(peer.id), 1);
        let page = host.groups(query).await.unwrap_or_default();
        groups.extend(page.groups.first().map(|group| group.info.id));
    }
    for group in groups {
        if let Some(replica) = ReplicaApi::of_group(admin, group) {
            // Hosts without this group reject it, so errors are normal.
            replica
                .while_running(announce_once(Announcer::Replica(&replica)))
                .await;
        }
    }
}

/// Tells the other nodes the URL of this one, and learns theirs.
pub(super) async fn run(admin: Weak<Admin>) {
    let mut last_error = String::new();
    while let Some(admin) = admin.upgrade() {
        let before = admin.urls.nodes();
        let round = async {
            match &admin.replicas {
                Replicas::Lone(node) => {
                    round_of_lone_node(&ReplicaApi::new(&admin, node.clone())).await
                }
                Replicas::Hosted(host) => round_of_host(&admin, host).await,
            }
        };
        let Some(Some(round)) = admin.while_running(Box::pin(round)).await else {
            return;
        };
        let error = round.errors.join("; ");
        if !error.is_empty() && error != last_error {
            tracing::warn!(node = %admin.id, %error, "some admin APIs do not answer");
        }
        last_error = error;
        let is_settled = round.is_complete && admin.urls.nodes() == before;
        let news = Arc::clone(&admin.recoveries.news);
        let changed = Arc::clone(&admin.membership_changed);
        drop(admin);
        tokio::select! {
            () = sleep(if is_settled { ANNOUNCE_EVERY } else { SEARCH_EVERY }) => {}
            () = news.notified() => {}
            () = changed.notified() => {}
        }
    }
}

/// `None` if the node has stopped.
async fn round_of_lone_node(api: &ReplicaApi) -> Option<Round> {
    let was_new = api.is_new().await;
    let membership = api.node.status().await.ok()?.raft.membership;
    recall(api, membership.members().keys().map(|id| id.get()));

    let (_, errors) = announce_once(Announcer::Replica(api)).await;
    let own = api.report().await.ok()?;
    let has_urls = own
        .members
        .iter()
        .all(|member| api.urls.is_announced(member.id));
    let is_current = api.recoveries.newest_epoch(&own) <= own.recovery_epoch;
    Some(Round {
        errors,
        is_complete: has_urls && is_current && !was_new,
    })
}

/// `None` if the host has stopped.
async fn round_of_host(admin: &Arc<Admin>, host: &Host) -> Option<Round> {
    let status = host.status().await.ok()?;
    recall(admin, status.peers.iter().map(|peer| peer.id.get()));
    recovered::find_own(admin, host).await;
    announce_to_lone_nodes(admin, host, &status.peers).await;
    let (_, errors) = announce_once(Announcer::Host(admin)).await;
    let has_url = |peer: &PeerHost| admin.urls.is_announced(peer.id.get());
    // A host without groups has no peers, so only an error shows that a configured host is still
    // missing.
    let has_urls =
        status.peers.iter().all(has_url) && (errors.is_empty() || !status.peers.is_empty());
    Some(Round {
        errors,
        // A replica that is starting may turn out to be recovered.
        is_complete: has_urls && status.groups.starting == 0,
    })
}

/// Announces this node once. Returns the other nodes that have answered, and the reasons why some have not.
pub(super) async fn announce_once(api: Announcer<'_>) -> (Vec<Location>, Vec<String>) {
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

/// Sends the announcement to one node, and records its response. Returns that node, or `None` if it
/// is this one.
async fn tell(
    api: Announcer<'_>,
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
    api: Announcer<'_>,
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
