//! Asks the other hosts which replicas they expect here, until this host has entered service.
//!
//! The links tell that too. But an empty host dials nobody, so it cannot tell a peer that expects nothing from one that has
//! not reached it. And a peer of an older release tells it only here.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Weak;
use std::time::Duration;

use axum::http::Method;
use futures_util::future::join_all;
use raft_core::id::NodeId;
use tokio::time::sleep;

use crate::api::HostReport;
use crate::health::host_readiness::Answers;
use crate::server::directory::Location;
use crate::server::host_state::{Expectations, HostShared, other_urls};
use crate::server::survey::ANSWER_WITHIN;

const ASK_EVERY: Duration = Duration::from_secs(1);

/// Runs until the host is in service or has stopped, or the API is dropped.
pub(crate) async fn enter_service(api: Weak<HostShared>) {
    while let Some(api) = api.upgrade() {
        let Some(expectations) = api.while_running(Box::pin(ask_all(&api))).await else {
            return;
        };
        api.expectations.send_replace(expectations);
        // The report checks the readiness, which must not depend on how often a client probes.
        if api.report().await.is_err() || api.readiness().is_in_service() {
            return;
        }
        drop(api);
        sleep(ASK_EVERY).await;
    }
}

async fn ask_all(api: &HostShared) -> Expectations {
    let urls = other_urls(api);
    let answers = join_all(urls.iter().map(|url| ask_all_at(api, url))).await;
    let own = api.id.get();
    let others = answers.iter().flatten().filter(|host| host.id != own);
    let mut groups = BTreeMap::new();
    let mut named = BTreeSet::new();
    let mut is_complete = answers.iter().all(|hosts| !hosts.is_empty());
    for host in others {
        let shared = host.peers.iter().find(|peer| peer.id == own);
        groups.insert(NodeId::new(host.id), shared.map_or(0, |it| it.groups));
        named.extend(host.peers.iter().map(|peer| NodeId::new(peer.id)));
        // A replica knows its members only when it runs.
        is_complete &= host.groups.starting == 0;
    }
    is_complete &= named
        .iter()
        .all(|id| *id == api.id || groups.contains_key(id));
    let answers = match (is_complete, groups.is_empty()) {
        (true, true) => Answers::NobodyToAsk,
        (true, false) => Answers::All,
        (false, true) => Answers::Nobody,
        (false, false) => Answers::Some,
    };
    Expectations { answers, groups }
}

/// The reports of this cluster's hosts behind a URL, as far as they answer.
async fn ask_all_at(api: &HostShared, url: &str) -> Vec<HostReport> {
    let hosts = Location::all_of(url).await.unwrap_or_default();
    let ask = |host| api.ask::<HostReport>(host, (Method::GET, "/host"), &(), ANSWER_WITHIN);
    let reports = join_all(hosts.iter().map(ask)).await.into_iter().flatten();
    let cluster = api.cluster.to_string();
    reports.filter(|it| it.cluster == cluster).collect()
}
