//! Reports the state of a host and of the other hosts, and moves its leaderships.

use std::collections::BTreeSet;

use axum::Json;
use axum::extract::State;
use axum::http::{Method, StatusCode};
use futures_util::future::join;

use super::probes::{Answer, unavailable};
use crate::api::{Drained, HostReport, HostView, Problem, Rebalanced};
use crate::erased::join_all;
use crate::health::HostsReport;
use crate::server::history::HistoryReport;
use crate::server::host_state::{HostApi, HostShared};
use crate::server::survey::ANSWER_WITHIN;
use crate::server::urls::Location;
use crate::server::usage::UsageReport;

pub(super) async fn status(State(api): State<HostApi>) -> Result<Json<HostReport>, Problem> {
    Ok(Json(api.report().await?))
}

/// Asks all known hosts at the same time.
pub(super) async fn all(State(api): State<HostApi>) -> Result<Json<HostsReport>, Problem> {
    let own = api.report().await?;
    let mut ids: BTreeSet<u64> = own.peers.iter().map(|peer| peer.id).collect();
    ids.extend(api.urls.hosts());
    ids.extend(api.other_hosts());
    ids.insert(own.id);
    let views = ids.into_iter().map(|id| view_of(&api, &own, id));
    let (views, directory) = join(join_all(views), api.directory_report()).await;
    Ok(Json(HostsReport::new(views, directory)))
}

pub(super) async fn history(State(api): State<HostApi>) -> Json<HistoryReport> {
    Json(api.history.report())
}

pub(super) async fn usage(State(api): State<HostApi>) -> Result<Json<UsageReport>, Problem> {
    Ok(Json(api.usage.report(&api.host, &api).await?))
}

async fn view_of(api: &HostShared, own: &HostReport, id: u64) -> HostView {
    let url = api.url_of_host(id);
    let is_lone = api.urls.known().get(&id).is_some_and(|it| !it.is_host);
    let asked = match url.clone().map(Location::from) {
        _ if id == own.id => Ok(own.clone()),
        Some(_) if is_lone => Err("it is a lone node".into()),
        Some(host) => (api.ask(&host, (Method::GET, "/host"), &(), ANSWER_WITHIN)).await,
        None => Err("it has not announced the URL of its admin API".into()),
    };
    let (report, error) = match asked {
        Ok(report) if (report.id, &report.cluster) == (id, &own.cluster) => (Some(report), None),
        Ok(HostReport { id, cluster, .. }) => {
            let text = format!("host {id} of cluster {cluster} answers at its URL");
            (None, Some(text))
        }
        Err(error) => (None, Some(error)),
    };

    let mut view = HostView::default();
    view.id = id;
    view.url = url;
    view.report = report;
    view.error = error;
    view
}

pub(super) async fn drain(State(api): State<HostApi>) -> Result<Json<Drained>, Problem> {
    let (node, leading) = (api.id.get(), api.host.drain().await?);
    Ok(Json(Drained { node, leading }))
}

pub(super) async fn resume(State(api): State<HostApi>) -> Result<Json<Drained>, Problem> {
    api.host.resume().await?;
    let (node, leading) = (api.id.get(), api.host.status().await?.groups.leader);
    Ok(Json(Drained { node, leading }))
}

pub(super) async fn rebalance(State(api): State<HostApi>) -> Result<Json<Rebalanced>, Problem> {
    let (node, transfers) = (api.id.get(), api.host.rebalance().await?);
    Ok(Json(Rebalanced { node, transfers }))
}

pub(super) async fn is_running(State(api): State<HostApi>) -> Answer {
    match api.host.status().await {
        Ok(_) => (StatusCode::OK, "ok".into()),
        Err(_) => unavailable(HAS_STOPPED.into()),
    }
}

pub(super) async fn is_ready(State(api): State<HostApi>) -> Answer {
    let Ok(status) = api.host.status().await else {
        return unavailable(HAS_STOPPED.into());
    };
    match api.verdict(&status).unready {
        Some(reason) => unavailable(reason),
        None => (StatusCode::OK, "ready".into()),
    }
}

/// A probe needs no credentials, so it does not tell the reason.
const HAS_STOPPED: &str = "the host has stopped: its log has the reason";
