//! The routes that report the state of one host or of all hosts, and that move a host's
//! leaderships.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::{Method, StatusCode};
use futures_util::future::join;
use serde::Serialize;

use super::probes::{Answer, unavailable};
use crate::actions::{WithMessage, results};
use crate::api::{Drained, HostReport, HostView, Problem, Rebalanced};
use crate::erased::join_all;
use crate::health::{HostsReport, set_strange_hosts_apart};
use crate::server::history::HistoryReport;
use crate::server::host_state::{HostAdminState, HostApi};
use crate::server::survey::ANSWER_WITHIN;
use crate::server::urls::Location;
use crate::server::usage::UsageReport;

/// The response to `POST /hosts/rebalance`.
#[derive(Serialize)]
pub(super) struct AllRebalanced {
    hosts: Vec<Rebalanced>,
    /// The hosts that were skipped, because they do not answer.
    silent: Vec<u64>,
}

pub(super) async fn status(State(api): State<HostApi>) -> Result<Json<HostReport>, Problem> {
    Ok(Json(api.report().await?))
}

pub(super) async fn all(State(api): State<HostApi>) -> Result<Json<HostsReport>, Problem> {
    Ok(Json(survey_hosts(&api).await?))
}

/// Asks all known hosts at the same time.
pub(super) async fn survey_hosts(api: &HostAdminState) -> Result<HostsReport, Problem> {
    let own = api.report().await?;
    let mut ids: BTreeSet<u64> = own.peers.iter().map(|peer| peer.id).collect();
    ids.extend(api.urls.hosts());
    ids.extend(api.other_hosts());
    ids.insert(own.id);
    let views = ids.into_iter().map(|id| view_of(api, &own, id));
    let (mut views, directory) = join(join_all(views), api.directory_report()).await;
    set_strange_hosts_apart(&own, directory.as_ref(), &mut views);
    Ok(HostsReport::new(views, directory))
}

pub(super) async fn history(State(api): State<HostApi>) -> Json<HistoryReport> {
    Json(api.history.report())
}

pub(super) async fn usage(State(api): State<HostApi>) -> Result<Json<UsageReport>, Problem> {
    Ok(Json(api.usage.report(&api.host, &api).await?))
}

async fn view_of(api: &HostAdminState, own: &HostReport, id: u64) -> HostView {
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

pub(super) async fn drain(
    State(api): State<HostApi>,
) -> Result<Json<WithMessage<Drained>>, Problem> {
    let (node, leading) = (api.id.get(), api.host.drain().await?);
    let result = Drained { node, leading };

    let mut lines = vec![results::host_drained(node)];
    lines.extend(results::still_leading(result));
    let message = lines.join("\n");
    Ok(Json(WithMessage { result, message }))
}

pub(super) async fn resume(
    State(api): State<HostApi>,
) -> Result<Json<WithMessage<Drained>>, Problem> {
    api.host.resume().await?;
    let (node, leading) = (api.id.get(), api.host.status().await?.groups.leader);
    let result = Drained { node, leading };
    let message = results::host_resumed(node);
    Ok(Json(WithMessage { result, message }))
}

pub(super) async fn rebalance(State(api): State<HostApi>) -> Result<Json<Rebalanced>, Problem> {
    let (node, transfers) = (api.id.get(), api.host.rebalance().await?);
    Ok(Json(Rebalanced { node, transfers }))
}

pub(super) async fn rebalance_all(
    State(api): State<HostApi>,
) -> Result<Json<WithMessage<AllRebalanced>>, Problem> {
    let views = survey_hosts(&api).await?.hosts;
    let (answering, silent): (Vec<_>, Vec<_>) =
        views.iter().partition(|host| host.report.is_some());

    let each = join_all(answering.iter().map(|host| rebalance_at(&api, host.id))).await;
    let result = AllRebalanced {
        hosts: each.into_iter().collect::<Result<_, _>>()?,
        silent: silent.iter().map(|host| host.id).collect(),
    };

    let mut lines = vec![results::rebalanced(&result.hosts)];
    lines.extend(result.silent.iter().copied().map(results::host_skipped));
    let message = lines.join("\n");
    Ok(Json(WithMessage { result, message }))
}

async fn rebalance_at(api: &HostAdminState, node: u64) -> Result<Rebalanced, Problem> {
    if node == api.id.get() {
        let transfers = api.host.rebalance().await?;
        return Ok(Rebalanced { node, transfers });
    }

    let route = (Method::POST, "/rebalance");
    api.request(&api.location_of_host(node)?, route, &(), REBALANCED_WITHIN)
        .await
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

/// The timeout for one host's rebalance, in case it has frozen. The transfers of a working host
/// continue after it.
const REBALANCED_WITHIN: Duration = Duration::from_secs(600);
/// A probe needs no credentials, so it does not tell the reason.
const HAS_STOPPED: &str = "the host has stopped: its log has the reason";
